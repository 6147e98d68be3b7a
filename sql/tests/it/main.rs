//! The tests of SQL, in one program.
#![allow(clippy::unwrap_used)] // a test that fails panics

mod cluster;
mod decimals;
mod declarations;
mod derived;
mod direct;
mod everyday;
mod executor;
mod expiry;
mod isolation;
mod keys;
mod logic;
mod lookups;
mod manual;
mod names;
mod planner;
mod queues;
mod random;
mod session;
mod spellings;
mod support;
mod values;
