//! A standalone database on disk, which survives the end of its process and a power cut.
//!
//! ```text
//!   transaction --> queue --> the log writer:  certify, one write, one sync, apply, answer
//!                                   |                              |
//!                                   v                              v now and then
//!                                  log                     checkpoint 0 or 1: an image
//!
//!   opening: newest intact checkpoint, then the log after it
//! ```
//!
//! Opening with a newer schema first performs the schema change: see [`open`].
//!
//! All waiting commits are certified, written and synced together, so many threads share one sync.
//! No commit is visible before it is stored as the [`Mode`] requires.
//!
//! This crate puts the engine's commit path on a log. It must never know the content of a write
//! set, nor the log's format on disk.

mod backup;
mod checkpoint;
mod checkpoints;
pub mod doctor;
mod keys;
mod log_writer;
mod losers;
mod losses;
mod pace;
mod path;
#[cfg(feature = "planted-bugs")]
mod planted;
mod recovery;
mod refused;
mod restore;
mod schedule;
mod schema;
mod schema_change;
mod trouble;

use std::path::PathBuf;
use std::time::Duration;

use quorate_engine::message::{Advice, Worded, Wording, in_rust};
use quorate_engine::{EvolveError, ImageError, Malformed, OpenError};
use quorate_log::{Key, LogError, Params};
use quorate_planted::plant;
use thiserror::Error;

pub use backup::{
    Backup, BackupError, BackupInfo, Increment, RestoreError, backup, backup_giving_way,
    backup_of_tap, backup_since,
};
pub use checkpoint::{load_pieces, pieces_of};
pub use keys::{BEFORE_RECOVERY, change_key, check_key, stored_schema};
pub use log_writer::LogWriter;
pub use losses::{FileWatch, Inspect};
pub use pace::Pace;
pub use path::Fate;
#[cfg(feature = "planted-bugs")]
pub use planted::Bug;
pub use recovery::{Disks, LOG, PARTS, is_of_database, open, open_on, open_read_only};
pub use restore::{restore, restore_on};
pub use schedule::Schedule;
pub use trouble::Pauses;

/// How a database is kept on disk. `local` classes are not stored.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Durability {
    /// The data directory, which only this database may use. It is created if it is missing.
    pub folder: PathBuf,
    /// When a commit counts as done.
    pub mode: Mode,
    /// A checkpoint is written whenever the log has grown by this many bytes. The log takes a few
    /// times as much disk space, more while checkpoints fail, and opening replays the log after the
    /// checkpoint. A checkpoint is written slowly, so that commits hardly notice, and faster the
    /// more the log grows meanwhile.
    ///
    /// While this has its default of 256 MiB, checkpoints come in proportion to the data instead:
    /// see [`Durability::follows_data`].
    pub checkpoint_bytes: u64,
    /// The program has called [`Durability::checkpoint_bytes()`].
    has_interval: bool,
    /// The application reads no field by position; default false. See
    /// [`Durability::fields_by_name()`].
    pub fields_by_name: bool,
    /// The key of an encrypted data directory; default none. See [`Durability::with_key`].
    pub key: Option<Key>,
    /// See [`Durability::with_former_key`].
    pub former_key: Option<Key>,
    /// The planted bug to switch on.
    #[cfg(feature = "planted-bugs")]
    pub bug: Option<Bug>,
}

/// When a commit counts as done.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub enum Mode {
    /// When it is on stable storage, in a cluster on that of a quorum. A power cut loses no
    /// acknowledged commit.
    #[default]
    Sync,
    /// When it is written. Killing the process loses nothing; a power cut may lose the commits
    /// acknowledged within the last `every`, the newest first. In a cluster, a node that lost power
    /// comes back as a new member, which needs a quorum of the other nodes.
    Async {
        /// The longest time between a commit and its sync.
        every: Duration,
    },
}

const CHECKPOINT_BYTES: u64 = 256 << 20;

impl Durability {
    /// Keeps a database in `folder`; acknowledged means on stable storage.
    pub fn sync(folder: impl Into<PathBuf>) -> Durability {
        Durability {
            folder: folder.into(),
            mode: Mode::Sync,
            checkpoint_bytes: CHECKPOINT_BYTES,
            has_interval: false,
            fields_by_name: false,
            key: None,
            former_key: None,
            #[cfg(feature = "planted-bugs")]
            bug: None,
        }
    }

    /// Keeps a database in `folder`; a power cut may lose the commits acknowledged within the time
    /// `every` before it.
    pub fn every(folder: impl Into<PathBuf>, every: Duration) -> Durability {
        Durability { mode: Mode::Async { every }, ..Durability::sync(folder) }
    }

    /// The log's parameters, with a file length that suits `checkpoint_bytes`.
    #[doc(hidden)]
    pub fn log_params(&self) -> Params {
        let file_bytes = (self.checkpoint_bytes / 4).clamp(1 << 16, 64 << 20);
        let params = Params { file_bytes: file_bytes.next_multiple_of(4096), ..Params::default() };
        plant!(self, Log(bug), params = Params { bug: Some(bug), ..params });
        params
    }

    /// True unless the application set `checkpoint_bytes`. A checkpoint is then due when the log
    /// has grown by the length of the last one: by 4 MiB at least on a node, and by 256 MiB in a
    /// standalone database. While many records are inserted it waits until the load calms down or
    /// the database closes. On a disk that is nearly full the interval is 256 MiB at most.
    pub fn follows_data(&self) -> bool {
        !self.has_interval && self.checkpoint_bytes == CHECKPOINT_BYTES
    }

    /// Writes a checkpoint whenever the log has grown by `bytes`, whatever the size of the data.
    #[must_use]
    pub fn checkpoint_bytes(mut self, bytes: u64) -> Durability {
        (self.checkpoint_bytes, self.has_interval) = (bytes, true);
        self
    }

    /// Encrypts the data directory's records and schema. A new data directory gets this key. An
    /// existing one must have it: an unencrypted data directory is refused until `change_key` has
    /// converted it.
    #[must_use]
    pub fn with_key(mut self, key: Key) -> Durability {
        self.key = Some(key);
        self
    }

    /// If the data directory still has this key, opening changes it to that of
    /// [`Durability::with_key`].
    #[must_use]
    pub fn with_former_key(mut self, key: Key) -> Durability {
        self.former_key = Some(key);
        self
    }

    /// Declares that the application uses fields by name only, as derived types do.
    ///
    /// Such an application also opens a data directory in which a newer schema moved its fields,
    /// which is otherwise [`DurableError::FieldMoved`]. `Record::field` and `Record::view` then
    /// have the positions of the data directory's schema. A cluster's node ignores this.
    #[must_use]
    pub fn fields_by_name(mut self) -> Durability {
        self.fields_by_name = true;
        self
    }
}

/// Why a database on disk was not opened. No data was changed on disk.
#[derive(Debug, Error)]
#[non_exhaustive]
pub enum DurableError {
    /// The database parameters are invalid.
    #[error(transparent)]
    Open(#[from] OpenError),
    /// The data directory cannot be used: it is a file, its disk is read-only, another process has
    /// it open ([`DurableError::holder`]), and so on.
    #[error("{}", refused::told(folder, source))]
    Folder {
        /// The directory that causes the error: the data directory, a parent or a subdirectory.
        folder: PathBuf,
        /// The system's error; of the kind `WouldBlock` if a process has the data directory open.
        source: std::io::Error,
    },
    /// The log or a checkpoint cannot be read.
    #[error(transparent)]
    Log(LogError),
    /// Stored data cannot be read any more. [`doctor`] reports the damage and salvages the rest.
    #[error(
        "cannot read the log in {0}: {error}. Run `quorate doctor {0}` to see how much can be \
         saved",
        folder.display()
    )]
    Damaged {
        /// The data directory.
        folder: PathBuf,
        /// The file, the offset, and the last transaction before the damage.
        error: LogError,
    },
    /// The checkpoints are damaged, and the log does not reach back to the beginning.
    #[error(
        "no checkpoint can be loaded ({why}), and the log only starts at index {first}. Run \
         `quorate doctor` on the data directory"
    )]
    NoCheckpoint {
        /// The first log index in the log.
        first: u64,
        /// Why the checkpoints cannot be used.
        why: String,
    },
    /// The schema change from the data directory's schema to the given one is impossible for the
    /// stored records; or the given schema is the older one.
    #[error(transparent)]
    Evolve(#[from] EvolveError),
    /// The application is older than the data directory's schema, which has one of its fields at
    /// another position.
    #[error("{}", self.worded(in_rust))]
    #[non_exhaustive]
    FieldMoved {
        /// The class or struct.
        within: String,
        /// The application's first field that has another position.
        field: String,
        /// The field that has its position in the data directory.
        behind: String,
    },
    /// The data directory belongs to a cluster's node, and was to be opened as a standalone
    /// database.
    #[error(
        "the data directory belongs to a cluster node, not to a standalone database. No data was \
         changed. Open it with its cluster parameters, or restore a backup of the cluster into a \
         new directory"
    )]
    OfNode,
    /// The data directory belongs to a standalone database, and was to be opened as a cluster's
    /// node.
    #[error(
        "the data directory belongs to a standalone database, not to a cluster node. No data was \
         changed. Give the node a new data directory, and restore a backup there if it needs this \
         data"
    )]
    OfDatabase,
    /// A newer release wrote the data directory in a format that this release does not know.
    #[error(
        "the data directory was written by a newer release of Quorate, in a format that this \
         release cannot read. No data was changed. Open it with the newer release"
    )]
    Newer,
    /// The data directory is encrypted with another key.
    #[error(
        "the data directory is encrypted with another key. No data was changed. Pass the correct \
         key"
    )]
    WrongKey,
    /// The data directory is encrypted, and no key was given.
    #[error(
        "the data directory is encrypted, and no key was given. No data was changed. Pass its key"
    )]
    KeyNeeded,
    /// The key is not accepted for new data.
    #[error(transparent)]
    UnfitKey(#[from] quorate_log::KeyError),
    /// A key was given, but the data directory or one of its logs is plain.
    #[error(
        "a key was given, but all or part of the data directory is not encrypted. No data was \
         changed. If it never was encrypted, run `quorate key change`. Otherwise its files have \
         been replaced"
    )]
    NotEncrypted,
    /// The data directory is encrypted, and all copies of its data key are lost.
    #[error(
        "cannot decrypt the data directory: all three `state` files, which hold its data key, are \
         damaged or missing. No data was changed. Restore a backup (losing later commits), or give \
         a cluster node a new data directory"
    )]
    KeyLost,
    /// Encrypting or decrypting the data directory was interrupted.
    #[error(
        "encrypting or decrypting the data directory was interrupted. No data is lost. Run \
         `quorate key change` again with the same key. If nobody ran that command, the files have \
         been replaced"
    )]
    HalfConverted,
    /// The data directory was to be encrypted, but holds a log that was set aside, which would stay
    /// plain.
    #[error(
        "nothing was encrypted: {} was set aside earlier and would stay unencrypted. Move it out \
         of the data directory, then retry",
        .0.display()
    )]
    PlainRemains(PathBuf),
    /// The schema of the stored data is unknown.
    #[error(
        "the file log/schema is damaged or missing, and the data does not match the given schema. \
         Open the database with the newest schema it has used, or restore that file from a copy"
    )]
    NoSchema,
    /// A restore into the data directory did not finish.
    #[error("a restore into this data directory did not finish. Restore the backup into it again")]
    Unfinished,
    /// The files are intact, but the database cannot use their content.
    #[error("cannot load the data on disk: {why}")]
    Unfit {
        /// Why.
        why: String,
    },
    /// The system refused the memory for the data, or the memory limit is far too low.
    #[error(
        "cannot load the data on disk: out of memory. No data was changed. Allow this process more \
         memory (`ulimit -v`, `ulimit -d`), or raise the database's memory limit"
    )]
    Memory,
}

impl DurableError {
    /// True if memory was lacking, which says nothing about the files.
    #[doc(hidden)]
    pub fn is_no_memory(&self) -> bool {
        matches!(self, Self::Memory | Self::Open(OpenError::Memory { .. }))
    }

    /// The error for a log entry that was not applied.
    #[doc(hidden)]
    pub fn of_entry(index: u64, error: Malformed) -> DurableError {
        match error.is_no_memory() {
            true => DurableError::Memory,
            false => DurableError::Unfit { why: format!("log entry {index}: {error}") },
        }
    }
}

impl Worded for DurableError {
    fn worded(&self, wording: Wording) -> String {
        match self {
            Self::Open(error) => error.worded(wording),
            Self::FieldMoved { within, field, behind } => format!(
                "the data directory's newer schema has {within}.{behind} before {within}.{field}, \
                 so reading by position would return the wrong fields. No data was changed. Use \
                 the newer schema, or {} if the application only accesses fields by name",
                wording(Advice::FieldsByName)
            ),
            other => other.to_string(),
        }
    }
}

impl From<ImageError> for DurableError {
    fn from(error: ImageError) -> DurableError {
        match error {
            ImageError::Memory => DurableError::Memory,
            error => DurableError::Unfit { why: error.to_string() },
        }
    }
}

impl From<LogError> for DurableError {
    fn from(error: LogError) -> DurableError {
        if error.is_no_memory() { DurableError::Memory } else { DurableError::Log(error) }
    }
}
