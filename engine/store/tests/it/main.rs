//! The store's tests, in one program because that builds sooner. Two files stand apart: `pins.rs`
//! is also built for loom, and `promises.rs` limits the memory of its whole process.

#![allow(clippy::unwrap_used)]

mod assembly;
mod bulk;
mod clustered;
mod history;
mod marks;
mod memory;
mod misuse;
mod model;
mod numbers;
#[cfg(feature = "planted-bugs")]
mod planted;
mod support;
mod threads;
