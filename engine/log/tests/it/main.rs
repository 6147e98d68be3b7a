//! The log's tests, in one program because that builds sooner.

#![allow(clippy::unwrap_used)]

mod damage;
mod ends;
mod growth;
#[cfg(feature = "planted-bugs")]
mod planted;
mod power;
mod support;
mod trouble;
