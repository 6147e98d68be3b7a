//! One node of Quorate: transactions on snapshots, certification, storage.
//!
//! A [`Database`] holds the records of a [`Dictionary`](quorate_schema::Dictionary) in memory. A
//! [`Transaction`] runs on a snapshot and keeps its writes to itself; its commit turns them into
//! one [`WriteSet`], which is certified against everything ordered before it and applied. A
//! standalone database orders its write sets itself. Otherwise a [`CommitPath`] orders them, and
//! feeds them back through the [`Applier`].
//!
//! ```text
//!   Transaction --write set, reads--> CommitPath (or the built-in one)
//!        ^                                 | certify (pure), give a log index
//!        | snapshot = a pinned version      v
//!      version <--- publish ------ Applier: apply in order, decide nothing
//! ```
//!
//! Invariant: the replicated state after log index n is a function of the write sets and schema
//! changes at 1..=n. Nothing here uses a network or a file; a clock only limits how long a
//! transaction is open, how long a caller waits for events, and how long a read lease lasts.

mod accessor;
mod alone;
mod applier;
mod blocks;
mod budget;
mod certify;
mod clock;
mod commit_path;
mod connection;
mod database;
mod dictionaries;
mod digest;
mod elements;
mod error;
mod events;
mod expiry;
mod guest;
mod hashing;
mod ids;
mod image;
mod keys;
mod lease;
mod lookup;
#[doc(hidden)]
pub mod message;
mod names;
mod open_writers;
mod outcome;
mod params;
mod pending;
#[cfg(feature = "planted-bugs")]
mod planted;
#[doc(hidden)]
pub mod released_texts;
mod reserve;
mod ring;
mod room;
mod schema_change;
mod stages;
mod statistics;
mod store;
mod tasks;
mod transact;
mod transaction;
mod upkeep;
mod workers;
mod write_set;
mod writer;

pub use accessor::{Accessor, Viewer};
pub use applier::{Applier, Certified, DecodedWriteSet, InTurn, Unwritten};
pub use budget::MemoryBudget;
pub use certify::{Footprint, ReadSet, Refusal, Reservations, Tail, Turns};
#[doc(hidden)]
pub use clock::lease_clock_ns;
pub use commit_path::{Acknowledge, Acknowledged, CommitOptions, CommitPath, CommitTicket};
pub use connection::Connection;
pub use database::Database;
pub use digest::dictionary_digest;
pub use error::{
    BeginError, CloseError, CommitError, ConnectError, Damage, Error, EvolveError, ImageError,
    OpenError, SchemaChangeError,
};
pub use events::{
    DeliveryError, Event, EventKind, EventStream, Interest, Lagged, Observer, ObserverPanicked,
    Relay, Subscription,
};
#[doc(hidden)]
pub use expiry::{Backlog, Pace, Swept, Timekeeper};
pub use guest::{Tap, TapEnd, Tapped};
pub use hashing::MultiplyHasher;
pub use ids::{Access, Handle, Index, Isolation, TransactionId};
pub use image::{Image, ImageBuilder, ImageStream};
#[doc(hidden)]
pub use lease::BeginGate;
pub use lookup::Lookup;
pub use outcome::{Outcome, Settled};
pub use params::DatabaseParams;
#[cfg(feature = "planted-bugs")]
pub use planted::Bug;
pub use quorate_schema::bytes::Malformed;
#[cfg(feature = "planted-bugs")]
pub use quorate_store::refuse_memory;
#[doc(hidden)]
pub use reserve::{Remedy, RemedyRule, Written};
pub use ring::Ring;
#[doc(hidden)]
pub use room::{MemoryReport, Voter};
#[doc(hidden)]
pub use schema_change::{GapCount, classes_to_read};
pub use statistics::{ClassStatistics, Counted, IndexStatistics, Statistics};
#[doc(hidden)]
pub use transact::{pause_before_retry, retry_pause};
pub use transaction::{
    Batch, CommitHandle, Committed, Cursor, Failed, Matches, Position, Record, Rows, Savepoint,
    Scan, Search, Transaction, panic_message,
};
#[doc(hidden)]
pub use transaction::{Editor, SearchProgress};
pub use workers::{
    Attachment, Checked, Handover, Life, NamedCommit, Owner, WorkerInfo, Workers, memory_layout,
};
pub use write_set::{Effect, MAX_WRITE_SET_BYTES, Submission, WriteSet, effort_us};
#[doc(hidden)]
pub use writer::Pressure;
