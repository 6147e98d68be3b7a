//! One node of a Quorate cluster as a state machine, with its messages and its storage. This crate
//! is internal: applications use `quorate`.
//!
//! ```text
//!   storage        the node's log and checkpoints, on a disk that the caller supplies
//!   wire           messages as bytes
//!   replica        the state machine            leader_locks   the leader's table of locks
//!   error, event, status, procedure, ...        types that all layers share
//! ```
//!
//! It opens no socket and starts no thread, and time comes in with the input. So the simulator runs
//! the same code as `quorate-cluster` does. Only reports for operators read a clock, such as the
//! days left of a certificate. `tests/tidy/layering.rs` lists those files.

pub mod address;
pub mod admin;
mod capabilities;
pub mod client_id;
#[doc(hidden)]
pub mod codec;
pub mod counters;
pub mod epoch;
pub mod error;
pub mod event;
pub mod expiry;
pub mod fresh;
pub mod health;
#[doc(hidden)]
pub mod leader_locks;
pub mod limits;
mod logging;
pub mod phase;
#[cfg(feature = "planted-bugs")]
mod planted;
#[doc(hidden)]
pub mod position;
pub mod problem_kind;
pub mod problems;
pub mod procedure;
pub mod reason;
pub mod replica;
pub mod rights;
pub mod shortfall;
pub mod slow;
pub mod status;
pub mod storage;
pub mod text;
mod tolerance;
pub mod wall_clock;
pub mod wire;
