//! Locks in the leader's memory, or in that of a standalone database. They cost no log entry.
//!
//! ```text
//!   client --service--> its node --letter--> the leader's table
//! ```
//!
//! A lock only decides whose turn it is. A deposed leader may still grant it, and a holder may not
//! know yet that it has lost it. So its users guard their commits by a record, and pass the right
//! to use that record from holder to holder as a *baton*. A holder that gets no baton must fence
//! all earlier holders by a commit.
//!
//! Invariant: a baton reaches at most one later holder. Its holder returns it under the number of
//! one grant, which only one table knows, and accepts only once. No clock is involved in that.
//!
//! A client repeats its wish every [`BEAT_MS`]. The table keeps the newest request until it has
//! news or the next one comes. So it needs no timer, and a new leader learns all from the clients.

mod messages;
mod table;

pub use messages::LockHolder;
pub use messages::{Answer, Asker, Grant, Letter, Name, Request, Step, Wish};
pub use table::Table;

/// The name of the service by which clients ask.
pub const LOCK_SERVICE: &str = "quorate.locks.1";

/// How often a client that holds or awaits a lock repeats its wish.
pub const BEAT_MS: u64 = 250;

/// A client that is silent for this long loses its lock, or its place in the queue.
pub const SILENCE_MS: u64 = 3_000;
