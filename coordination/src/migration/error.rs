//! The reasons for which a migration is refused.

use std::io;
use std::path::{Path, PathBuf};

use crate::error::Error;

/// An import or export failed. Its source is unchanged, and no result is left behind.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum MigrationError {
    /// A file or directory cannot be read or written.
    #[error(
        "nothing was migrated: {file:?}: {source}. Check the path, its permissions and its disk"
    )]
    Io {
        /// The file or directory.
        file: PathBuf,
        /// The system's error.
        source: io::Error,
    },
    /// There is no snapshot, and the logs do not begin with the first transaction.
    #[error(
        "nothing was imported: {folder:?} has no ZooKeeper snapshot. Pass the dataDir of a stopped \
         server"
    )]
    NoSnapshot {
        /// The directory that was searched.
        folder: PathBuf,
    },
    /// There is no transaction log, so the newest writes are probably elsewhere.
    #[error(
        "nothing was imported: {folder:?} has no transaction log. Pass the server's dataLogDir \
         with --log-dir. --without-logs imports the snapshot only, and loses any later writes"
    )]
    NoLog {
        /// The directory that was searched.
        folder: PathBuf,
    },
    /// A file holds bytes that ZooKeeper does not write.
    #[error(
        "nothing was imported: {file:?} is damaged at offset {offset}: {reason}. Import the files \
         of another server of the ensemble, or a backup"
    )]
    Damaged {
        /// The snapshot or log.
        file: PathBuf,
        /// The place in bytes; in a compressed snapshot, after decompression.
        offset: u64,
        /// The fault.
        reason: String,
    },
    /// Transactions are missing.
    #[error(
        "nothing was imported: the transactions after zxid {after:#x} are missing ({file:?} has \
         zxid {found:#x} at offset {offset}). Check --log-dir, restore the missing log, or import \
         another server's files"
    )]
    Gap {
        /// The file that shows a later transaction.
        file: PathBuf,
        /// The place in that file, in bytes.
        offset: u64,
        /// The last zxid before the gap.
        after: i64,
        /// The later zxid.
        found: i64,
    },
    /// The znode tree is not the one of which ZooKeeper recorded a digest.
    #[error(
        "nothing was imported: the znode tree differs from ZooKeeper's digest in {file:?} at \
         offset {offset}, so a log may be missing. Import another server's files, or pass \
         --ignore-digest if ZooKeeper reports digest mismatches too"
    )]
    Digest {
        /// The file with the digest.
        file: PathBuf,
        /// The place in that file, in bytes.
        offset: u64,
    },
    /// A znode contradicts the rest of the znode tree, or exceeds a limit.
    #[error(
        "nothing was imported: the znode {path:?} is invalid: {reason}. Change or delete it in \
         ZooKeeper, or import another server's files"
    )]
    Znode {
        /// The first 200 characters of its path.
        path: String,
        /// The fault.
        reason: String,
    },
    /// The znode tree exceeds the limit of memory.
    #[error(
        "nothing was imported: the znode tree needs more than {limit_bytes} bytes. Raise --memory"
    )]
    TooLarge {
        /// The limit.
        limit_bytes: u64,
    },
    /// The zxids are nearly used up.
    #[error(
        "nothing was migrated: no epoch is left after zxid {zxid:#x}. Copy the znodes with a \
         ZooKeeper client instead"
    )]
    NoEpoch {
        /// The greatest zxid of the source.
        zxid: i64,
    },
    /// The target of an export holds files of ZooKeeper already.
    #[error(
        "nothing was exported: {folder:?} is not empty. Move it elsewhere, or choose another \
         directory"
    )]
    Occupied {
        /// The directory `version-2`.
        folder: PathBuf,
    },
    /// The database for an import cannot be opened.
    #[error(transparent)]
    Open(#[from] quorate::OpenError),
    /// The znode tree or its database failed.
    #[error(transparent)]
    Tree(#[from] Error),
}

impl MigrationError {
    pub(super) fn io(file: &Path) -> impl Fn(io::Error) -> Self {
        move |source| Self::Io { file: file.to_owned(), source }
    }

    pub(super) fn damaged(file: &Path, offset: u64, reason: &str) -> Self {
        Self::Damaged { file: file.to_owned(), offset, reason: reason.to_owned() }
    }

    pub(super) fn znode(path: &str, reason: &str) -> Self {
        Self::Znode { path: path.chars().take(200).collect(), reason: reason.to_owned() }
    }
}
