//! SQLite files as a program uses them, with the SQLite that is compiled in.
#![allow(clippy::unwrap_used)]

mod files;
mod lock;
mod model;
mod moves;
mod pragmas;
mod reads;
mod support;
mod writers;
