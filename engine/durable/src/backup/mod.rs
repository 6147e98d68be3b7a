//! Backups: one file or stream that holds either a database at one log index, or the transactions
//! committed after an earlier backup.
//!
//! ```text
//!   full:       head | pieces of an image ...             | end     all records at log index n
//!   increment:  head | write sets n, n+1, n+2 ... up to m | end     the commits since then
//! ```
//!
//! A full backup is the image that nodes send each other, so a restored database continues exactly
//! like the original: same ids, same outcomes, same decisions. Increments are the log's own write
//! sets.
//!
//! Several databases can share a past: one was restored to an earlier state, or lost its newest
//! commits to a power cut, and continued from there. From the log index where two histories diverge
//! they have no transaction in common. So an increment identifies its history by the ids of its
//! transactions, and it begins with the transaction *at* the log index after which it continues. If
//! the log no longer has that transaction, only its id is stored. A restore refuses an increment of
//! another history at the log index where the two diverge, even if the whole increment lies before
//! the state already reached.
//!
//! Two kinds of increments begin without that id: one that starts at a schema change rather than at
//! a transaction, and one that an older program made of a database directly after restoring it.
//! Their history is checked at their end, by comparing the restored state hash with the original's.
//!
//! A cluster's log also has indexes that are no transactions: calls of procedures, and news of
//! members and leases. Its increments have *items* for them, without ids, and begin with an item
//! that holds the state hash of their base.
//!
//! This module knows the contents of a backup and their order. It must never know where the backup
//! is kept, nor hold more than one frame of it in memory.

mod frame;
mod load;
mod save;
mod sealed;

use std::io;

use quorate_engine::{Damage, ImageError, Index, Malformed, OpenError};
use quorate_log::LogError;
use quorate_schema::SchemaErrors;
use thiserror::Error;

use crate::DurableError;

pub use load::Backup;
pub use save::{Increment, backup, backup_giving_way, backup_of_tap, backup_since};

/// A description of a backup.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct BackupInfo {
    /// The name of the database it was made from.
    pub name: String,
    /// For an increment, the log index after which it continues; `None` for a full backup.
    pub since: Option<Index>,
    /// The newest transaction in it.
    pub index: Index,
    /// The state hash of the database at that log index.
    pub state_hash: u128,
}

impl BackupInfo {
    /// Describes a backup that another process has made.
    #[doc(hidden)]
    pub fn new(name: String, since: Option<Index>, index: Index, state_hash: u128) -> Self {
        Self { name, since, index, state_hash }
    }
}

/// Why no backup was made. Any partial output is refused by a restore; the database is untouched.
#[derive(Debug, Error)]
#[non_exhaustive]
pub enum BackupError {
    /// Writing to the file or stream failed.
    #[error("the backup could not be written: {0}; the partial output cannot be restored")]
    Write(#[from] io::Error),
    /// The database keeps no log.
    #[error(
        "no incremental backup was written: only a database on disk has the log that it needs. \
         Take a full backup"
    )]
    NoLog,
    /// The log no longer has all transactions after the given log index.
    #[error(
        "no incremental backup was written: it must continue after index {since}, but the log only \
         starts at {first}. Take a full backup"
    )]
    TooOld {
        /// The log index after which the increment was to begin.
        since: Index,
        /// The first transaction that the log still has.
        first: Index,
    },
    /// The database has not reached the given log index.
    #[error(
        "no incremental backup was written: it must continue after index {since}, but the database \
         has only reached {newest}. Take a full backup"
    )]
    Ahead {
        /// The log index after which the increment was to begin.
        since: Index,
        /// The newest transaction of the database.
        newest: Index,
    },
    /// The log cannot be read or synced.
    #[error(transparent)]
    Log(#[from] LogError),
}

/// Why a backup was not restored. No database was created.
#[derive(Debug, Error)]
#[non_exhaustive]
pub enum RestoreError {
    /// The file or stream cannot be read.
    #[error("the backup cannot be read: {0}")]
    Read(#[from] io::Error),
    /// The input is not a backup.
    #[error("this is not a Quorate backup")]
    NoBackup,
    /// A newer release wrote the backup.
    #[error(
        "the backup has format version {0}, which this release cannot read. Use a newer release"
    )]
    Version(u32),
    /// The backup is encrypted with another key.
    #[error("the backup is encrypted with another key. Pass the backup's key")]
    WrongKey,
    /// The backup is encrypted, and no key was given.
    #[error("the backup is encrypted, and no key was given. Pass the backup's key")]
    KeyNeeded,
    /// The backup ends too early: it was truncated, or never finished.
    #[error(
        "the backup is incomplete: it ends at byte {offset}, so it was truncated or never \
         finished. Use another copy"
    )]
    Cut {
        /// Its length in bytes.
        offset: u64,
    },
    /// The backup's bytes have changed since it was written.
    #[error("the backup is damaged at byte {offset}: {why}. Use another copy")]
    Damaged {
        /// The offset of the damaged frame.
        offset: u64,
        /// The kind of damage.
        why: &'static str,
    },
    /// This release cannot parse the schema text in the backup.
    #[error("the schema in the backup cannot be read:\n{0}")]
    Schema(#[from] SchemaErrors),
    /// The backup's state snapshot cannot be loaded; the memory limit may be too low.
    #[error("cannot load the backup: {0}")]
    Image(#[from] ImageError),
    /// A write set in the backup cannot be applied; the memory limit may be too low.
    #[error("transaction {index} of the backup cannot be applied: {error}")]
    WriteSet {
        /// The log index of the write set.
        index: Index,
        /// Why.
        error: Malformed,
    },
    /// The backup is undamaged, but the database in it is inconsistent.
    #[error("the database in the backup is inconsistent: {0}. Use another backup")]
    Unsound(#[from] Damage),
    /// Something is wrong with an increment.
    #[error("increment {number}: {error}")]
    Increment {
        /// Its position after the full backup, from 1.
        number: usize,
        /// The error in that increment.
        error: Box<RestoreError>,
    },
    /// An increment was given where a full backup is needed first, or the other way round.
    #[error(
        "the backups are in the wrong order. Pass one full backup first, then its increments from \
         oldest to newest"
    )]
    Order,
    /// Transactions are missing between two backups.
    #[error(
        "an increment is missing: this one continues after index {since}, but the earlier backups \
         end at {index}. Add the increment between them"
    )]
    Gap {
        /// The log index at which the earlier backups end.
        index: Index,
        /// The log index after which the increment continues.
        since: Index,
    },
    /// The schema was changed between two backups.
    #[error(
        "the increment has a different schema than the full backup. Start from a full backup taken \
         after the schema change"
    )]
    OtherSchema,
    /// An increment belongs to another history.
    #[error(
        "the increment diverges from the earlier backups at index {index}: it is from another \
         database, or from one that continued from an older state. Restore up to an earlier index, \
         or use matching increments"
    )]
    OtherHistory {
        /// The log index at which the histories differ.
        index: Index,
    },
    /// The backups do not hold the requested log index.
    #[error("cannot restore to index {wanted}: the backups cover {first} to {last}")]
    NotThere {
        /// The requested log index.
        wanted: Index,
        /// The log index of the full backup.
        first: Index,
        /// The newest log index in the backups.
        last: Index,
    },
    /// The data directory is not empty. Nothing was changed in it.
    #[error(
        "not restored: the data directory already contains a database. Restore into a new directory"
    )]
    NotEmpty,
    /// The data directory cannot be used. If the restore had begun to write, opening the data
    /// directory reports that.
    #[error(transparent)]
    Durable(#[from] DurableError),
    /// The database parameters are invalid.
    #[error(transparent)]
    Open(#[from] OpenError),
}

impl RestoreError {
    /// True if memory was lacking, which says nothing about the backup.
    #[doc(hidden)]
    pub fn is_no_memory(&self) -> bool {
        match self {
            Self::Image(ImageError::Memory) | Self::Open(OpenError::Memory { .. }) => true,
            Self::Read(error) => error.kind() == io::ErrorKind::OutOfMemory,
            Self::WriteSet { error, .. } => error.is_no_memory(),
            Self::Increment { error, .. } => error.is_no_memory(),
            Self::Durable(error) => error.is_no_memory(),
            _ => false,
        }
    }
}

impl From<LogError> for RestoreError {
    fn from(error: LogError) -> RestoreError {
        RestoreError::Durable(error.into())
    }
}
