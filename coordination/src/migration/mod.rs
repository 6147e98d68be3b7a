//! Moving a tree from ZooKeeper's files into a database, and back.
//!
//! [`import`] reads the newest sound snapshot into a plain map, replays the transaction logs on
//! that map, checks the result, and only then fills a new database in memory. A backup of that
//! database begins a cluster through [`Database::restore`](quorate::Database::restore). [`export`]
//! writes the znode tree of a database as one snapshot.
//!
//! ZooKeeper's files are only ever opened for reading. Memory is taken for bytes that have been
//! read, never for a length that a file claims.

mod error;
mod export;
mod folder;
mod image;
mod import;
mod log;
mod password;
mod snappy;
mod snapshot;
#[cfg(test)]
mod tests;
mod transaction;

pub use error::MigrationError;
pub use export::export;
pub use import::{ImportOptions, import};

use crate::tree::Totals;

/// The result of an import or an export.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct Report {
    /// The size of the znode tree that was moved.
    pub totals: Totals,
    /// The zxid of the last write before the move.
    pub last_zxid: i64,
    /// The zxid after which writes continue, in a new epoch.
    pub new_zxid: i64,
    /// Facts that the operator should read. They may hold names of files and znodes.
    pub notes: Vec<String>,
}

/// The folder in `dataDir` and `dataLogDir` that holds ZooKeeper's files.
const VERSION_FOLDER: &str = "version-2";

/// The files in which a server of an ensemble keeps its epochs, as decimal numbers.
const EPOCH_FILES: [&str; 2] = ["acceptedEpoch", "currentEpoch"];

/// The first zxid after a move. One whole epoch is skipped: another server may have begun it, and
/// the journal takes a distance of 2^32 for a history that it does not hold.
fn new_epoch(zxid: i64) -> Result<i64, MigrationError> {
    let next = ((zxid >> 32) + 2).checked_mul(1 << 32);
    next.filter(|next| *next < i64::MAX - (1 << 40)).ok_or(MigrationError::NoEpoch { zxid })
}
