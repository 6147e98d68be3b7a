//! The arbiter of pairs: a map from a pair's id to one short record, with read and
//! compare-and-swap. It never looks inside a record, and knows nothing of the nodes' protocol.
//!
//! ```text
//!   client --wire--> event_loop --reads------------------> register
//!                    connection --swaps--> writer --store--^
//!                                          (syncs first)
//! ```
//!
//! Invariants:
//! - A swap is answered, and is visible to a read, only once it is synced.
//! - A swap runs at most once. One that gets an error may still take effect.
//! - A record never goes back. It may be lost, and then reads as empty.

mod client;
mod connection;
mod event_loop;
mod params;
mod register;
mod server;
mod store;
#[cfg(test)]
mod tests;
mod wire;
mod writer;

pub(crate) use client::{ArbiterClient, Trust};
pub use params::{ArbiterError, ArbiterParams};
pub use register::{ArbiterCounters, ArbiterStatus, PairStatus};
pub use server::Arbiter;
