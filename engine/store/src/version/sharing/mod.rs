//! Versions that other processes read in place. The writer's process is the *owner*, and the others
//! are *workers*.
//!
//! ```text
//!   written by the owner                              written by each worker
//!   board     the newest version's word, a notice     slots   the words that its readers pin
//!   roots     a block for each version, and notes     life    nothing: it is only mapped
//!   regions   records and indexes
//! ```
//!
//! A *word* names a version: the address of its block, and its *era*. Workers pin words as local
//! readers pin addresses (`pins`). The owner only compares the content of a slot, so nonsense there
//! can at most delay freeing. No lock is shared, and no death needs a recovery.
//!
//! An era is one set of files for roots and regions. Their descriptors wait in a socket, a *chute*,
//! into which all workers peek. Two chutes take turns: the owner fills one, publishes the first
//! word of the era, and empties the other. So the files of the newest word can always be had, also
//! from an owner that is frozen or dead.
//!
//! A worker maps only as much of each file as versions reach (`windows`). If it cannot, or the
//! owner had no memory for a block, it gets a version without records that says why.
//!
//! A worker's pins count until it has unmapped its life page, which it does last, or by its end.
//! A closed socket proves nothing: the process may still read.
//!
//! Workers trust the owner's memory as their own.

mod exhibit;
mod layout;
mod mirror;
mod windows;

pub(super) use exhibit::Exhibit;
pub use exhibit::{Life, WorkerPins};
pub use layout::{Board, MetaWords, SESSIONS_MAX, layout};
pub use mirror::Mirror;
