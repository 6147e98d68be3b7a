//! A standalone database on disk, which survives the end of its process and a power cut.
//!
//! ```text
//!   transaction --> queue --> the keeper:      certify, one write, one sync, apply, answer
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
mod keeper;
mod keys;
mod losers;
mod losses;
mod pace;
mod path;
#[cfg(feature = "planted-bugs")]
mod planted;
mod recovery;
mod refused;
mod renewal;
mod restore;
mod schedule;
mod schema;
mod trouble;

use std::path::PathBuf;
use std::time::Duration;

use quorate_engine::{EvolveError, ImageError, OpenError};
use quorate_log::{Key, LogError, Params};
use quorate_planted::plant;
use thiserror::Error;

pub use backup::{
    Backup, BackupError, BackupInfo, RestoreError, backup, backup_giving_way, backup_since,
};
pub use checkpoint::{load_pieces, pieces_of};
pub use keeper::Keeper;
pub use keys::{BEFORE_RECOVERY, change_key, check_key, stored_schema};
pub use losses::{FILES_ARE_GONE, FileWatch, Inspect};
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
    /// The folder, which belongs to this database alone. It is created if it is missing.
    pub folder: PathBuf,
    /// When a commit counts as done.
    pub mode: Mode,
    /// A checkpoint is written whenever the log has grown by this many bytes. The log takes a few
    /// times as much room, more while checkpoints fail, and opening replays the log after the
    /// checkpoint. A checkpoint is written slowly, so that commits hardly notice, and faster the
    /// more the log grows meanwhile.
    ///
    /// While this has its default of 256 MiB, checkpoints come in proportion to the data instead:
    /// see [`Durability::follows_data`].
    pub checkpoint_bytes: u64,
    /// The program has called [`Durability::checkpoint_bytes()`].
    has_interval: bool,
    /// The program reads no field by position; default false. See [`Durability::fields_by_name()`].
    pub fields_by_name: bool,
    /// The key of an encrypted folder; default none. See [`Durability::with_key`].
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

    /// True unless the program set `checkpoint_bytes`. A checkpoint is then due when the log has
    /// grown by the length of the last one: by 4 MiB at least on a node, and by 256 MiB in a
    /// database alone. While many records are inserted it waits until the load calms down or the
    /// database closes. On a disk that is short of room the interval is 256 MiB at most.
    pub fn follows_data(&self) -> bool {
        !self.has_interval && self.checkpoint_bytes == CHECKPOINT_BYTES
    }

    /// Writes a checkpoint whenever the log has grown by `bytes`, whatever the size of the data.
    #[must_use]
    pub fn checkpoint_bytes(mut self, bytes: u64) -> Durability {
        (self.checkpoint_bytes, self.has_interval) = (bytes, true);
        self
    }

    /// Encrypts the folder's records and schema. A new folder gets this key. An existing one must
    /// have it: a plain folder is refused until `change_key` has converted it.
    #[must_use]
    pub fn with_key(mut self, key: Key) -> Durability {
        self.key = Some(key);
        self
    }

    /// If the folder still has this key, opening changes it to that of [`Durability::with_key`].
    #[must_use]
    pub fn with_former_key(mut self, key: Key) -> Durability {
        self.former_key = Some(key);
        self
    }

    /// Declares that the program uses fields by name only, as derived types do.
    ///
    /// Such a program also opens a folder in which a newer schema moved its fields, which is
    /// otherwise [`DurableError::FieldMoved`]. `Record::field` and `Record::view` then have the
    /// positions of the folder's schema. A cluster's node ignores this.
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
    /// The folder cannot be used: it is a file, its disk is read-only, another process has it open
    /// ([`DurableError::holder`]), and so on.
    #[error("{}", refused::told(folder, source))]
    Folder {
        /// The folder that causes the error: that of the database, a parent or a subfolder.
        folder: PathBuf,
        /// The system's error; of the kind `WouldBlock` if a process has the folder open.
        source: std::io::Error,
    },
    /// The log or a checkpoint cannot be read.
    #[error(transparent)]
    Log(#[from] LogError),
    /// Stored data cannot be read any more. [`doctor`] reports the damage and salvages the rest.
    #[error(
        "the log in {0}: {error}; `quorate doctor {0}` shows how much can be saved",
        folder.display()
    )]
    Damaged {
        /// The folder of the database.
        folder: PathBuf,
        /// The file, the offset, and the last transaction before the damage.
        error: LogError,
    },
    /// The checkpoints are damaged, and the log does not reach back to the beginning.
    #[error("no checkpoint is whole, and the log begins at {first} only: {why}; restore a backup")]
    NoCheckpoint {
        /// The first log index in the log.
        first: u64,
        /// Why the checkpoints cannot be used.
        why: String,
    },
    /// The schema change from the folder's schema to the given one is impossible for the stored
    /// records; or the given schema is the older one.
    #[error(transparent)]
    Evolve(#[from] EvolveError),
    /// The program is older than the folder's schema, which has one of its fields at another
    /// position.
    #[error(
        "the folder's newer schema has {within}.{behind} before {within}.{field}, so this program \
         would read other fields by position; no data was changed, open it with the newer schema, \
         or once with that schema's new fields moved to the end, or, if the program uses fields by \
         name only, with Durability::fields_by_name()"
    )]
    #[non_exhaustive]
    FieldMoved {
        /// The class or struct.
        within: String,
        /// The program's first field that has another position.
        field: String,
        /// The field that has its position in the folder.
        behind: String,
    },
    /// The folder belongs to a cluster's node, and was to be opened as a standalone database.
    #[error(
        "the folder is that of a cluster's node, not of a database alone; no data was changed, \
         open it with the parameters of its cluster, and have the data elsewhere by a backup of \
         that"
    )]
    OfNode,
    /// The folder belongs to a standalone database, and was to be opened as a cluster's node.
    #[error(
        "the folder is that of a database alone, not that of a cluster's node; no data was \
         changed, give the node another folder; a cluster can begin with a backup of this one"
    )]
    OfDatabase,
    /// A newer release wrote the folder in a format that this release does not know.
    #[error(
        "a newer release of Quorate wrote the data in the folder, in a form that this one does not \
         know; no data was changed, open it with that release"
    )]
    Newer,
    /// The folder is encrypted with another key.
    #[error("the folder is encrypted with another key; no data was changed, give its own key")]
    WrongKey,
    /// The folder is encrypted, and no key was given.
    #[error("the folder is encrypted, and no key was given; no data was changed, give its key")]
    KeyNeeded,
    /// The key is not taken for new data.
    #[error(transparent)]
    UnfitKey(#[from] quorate_log::KeyError),
    /// A key was given, but the folder or one of its logs is plain.
    #[error(
        "a key was given, but the folder or a part of it is not encrypted; no data was changed; if \
         it never was, encrypt it with `quorate key change`, else its files were replaced"
    )]
    NotEncrypted,
    /// The folder is encrypted, and all copies of its data key are lost.
    #[error(
        "the folder is encrypted, and all three files `state`, which hold its data key, are \
         damaged or missing; no data was changed, restore a backup, or give a node a new folder"
    )]
    KeyLost,
    /// Encrypting or decrypting the folder was interrupted.
    #[error(
        "encrypting or decrypting the folder was interrupted; no data is lost, repeat `quorate key \
         change` with the same key. If nobody began that, its files were replaced"
    )]
    HalfConverted,
    /// The folder was to be encrypted, but holds a log that was set aside, which would stay plain.
    #[error(
        "{} was set aside after damage, and would stay unencrypted; no data was changed, move it \
         out of the folder or remove it, and try again",
        .0.display()
    )]
    PlainRemains(PathBuf),
    /// The schema of the stored data is unknown.
    #[error(
        "the file log/schema is damaged or missing, and the data is not of the schema given; open \
         it with the newest one it was opened with, or put the file back from a copy"
    )]
    NoSchema,
    /// A restore into the folder did not finish.
    #[error("a backup was not restored to its end here; restore it again into this folder")]
    Unfinished,
    /// The data on disk is intact but does not fit into the database: the segment may be too small.
    #[error("the data on disk cannot be taken in: {why}")]
    Unfit {
        /// Why.
        why: String,
    },
}

impl From<ImageError> for DurableError {
    fn from(error: ImageError) -> DurableError {
        DurableError::Unfit { why: error.to_string() }
    }
}
