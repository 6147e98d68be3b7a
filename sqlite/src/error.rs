//! Why an operation on a file failed. SQLite passes on only a code, so the text is kept aside.

use std::cell::RefCell;
use std::ffi::c_int;

use quorate::{BeginError, CommitError, ConnectError, FreshError, SchemaChangeError};
use rusqlite::ffi;

/// Why an operation on a SQLite file failed. Only after `InDoubt` may it have changed the file.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum Error {
    /// A name or a parameter cannot be used.
    #[error("{0}")]
    Invalid(String),
    /// The database has no file of this name.
    #[error("the database has no SQLite file {0:?}")]
    Missing(String),
    /// A file would be replaced.
    #[error("the database already has a SQLite file {0:?}")]
    Exists(String),
    /// A file cannot be deleted or renamed, since a connection has it open.
    #[error("{user} has {name:?} open. Close it there, then retry")]
    #[non_exhaustive]
    Open {
        /// The file's name.
        name: String,
        /// The process, for people.
        user: String,
    },
    /// Another connection is writing.
    #[error(
        "cannot write: another connection is writing to the file. Retry, or set a longer \
         busy_timeout"
    )]
    Busy,
    /// The transaction has read a state that is no longer the newest, so it cannot write.
    #[error(
        "cannot write: the file changed after this transaction began to read. Close open cursors \
         and retry. To wait for other writers instead, use BEGIN IMMEDIATE with a busy_timeout"
    )]
    Outdated,
    /// This process sent no heartbeats in time, so another writer revoked its write lock.
    #[error(
        "not committed: this process was paused or disconnected, and lost the write lock. Retry \
         the transaction"
    )]
    Evicted,
    /// The caller's role, or a read-only guest, does not allow it.
    #[error("{0}")]
    ReadOnly(String),
    /// The database is full.
    #[error("{0}")]
    Full(String),
    /// No quorum or no node can be reached now.
    #[error("{0}")]
    Unavailable(String),
    /// The outcome of a commit could not be learnt.
    #[error(
        "outcome unknown: the commit may or may not have taken effect, because the disk or the \
         other nodes did not answer. Check the data after BEGIN IMMEDIATE before you retry"
    )]
    InDoubt,
    /// The file was removed while this connection was open.
    #[error("the file was removed after this connection had read it; open a new connection")]
    Removed,
    /// The database is closed.
    #[error("the database that holds the file is closed. Reopen it, then reconnect")]
    Closed,
    /// The connection was inherited through a fork.
    #[error("the connection belongs to the parent process; open a new connection after the fork")]
    Forked,
    /// Any other failure of the database or of SQLite.
    #[error("{0}")]
    Other(String),
}

thread_local! {
    static LAST: RefCell<Option<Error>> = const { RefCell::new(None) };
}

impl Error {
    /// Takes the reason for the newest error that the VFS gave SQLite in this thread.
    pub fn take_last() -> Option<Error> {
        LAST.take()
    }

    pub(crate) fn remember(&self) {
        // SQLite may be called while the thread ends.
        let _ = LAST.try_with(|last| last.replace(Some(self.clone())));
    }

    /// SQLite's code for it; `otherwise` is the I/O error of the operation.
    pub(crate) fn code(&self, otherwise: c_int) -> c_int {
        match self {
            Error::Busy => ffi::SQLITE_BUSY,
            Error::Outdated => ffi::SQLITE_BUSY_SNAPSHOT,
            Error::Full(_) => ffi::SQLITE_FULL,
            Error::InDoubt => ffi::SQLITE_IOERR_FSYNC,
            // Once SQLite has changed pages, only an I/O error or a full disk drops its cache.
            Error::ReadOnly(_) if otherwise == ffi::SQLITE_IOERR_LOCK => ffi::SQLITE_READONLY,
            _ => otherwise,
        }
    }

    /// The same error for a commit that changes nothing in the file, whatever its outcome.
    pub(crate) fn without_doubt(self) -> Error {
        const SILENT: &str = "not committed: the disk or the other nodes did not answer in time. \
                              Retry the transaction";
        if self == Error::InDoubt { Error::Unavailable(SILENT.into()) } else { self }
    }

    /// True if waiting may help.
    pub(crate) fn is_passing(&self) -> bool {
        matches!(self, Error::Busy | Error::Unavailable(_) | Error::Full(_))
    }
}

impl From<CommitError> for Error {
    fn from(error: CommitError) -> Error {
        let text = error.to_string();
        match error {
            CommitError::SegmentFull { .. } => Error::Full(text),
            CommitError::ReadOnlyGuest | CommitError::Denied { .. } => Error::ReadOnly(text),
            CommitError::NoQuorum { .. } | CommitError::Fenced(_) => Error::Unavailable(text),
            CommitError::InDoubt(_) | CommitError::NotEverywhere { .. } => Error::InDoubt,
            _ => Error::Other(text),
        }
    }
}

impl From<BeginError> for Error {
    fn from(error: BeginError) -> Error {
        match error {
            BeginError::Closed => Error::Closed,
            BeginError::Forked => Error::Forked,
            old @ BeginError::TooOld { .. } => Error::Unavailable(old.to_string()),
            BeginError::NotFresh { reason, .. } => {
                Error::Unavailable(format!("this copy of the file may be out of date: {reason}"))
            }
            other => Error::Other(other.to_string()),
        }
    }
}

impl From<ConnectError> for Error {
    fn from(error: ConnectError) -> Error {
        match error {
            ConnectError::Closed => Error::Closed,
            other => Error::Other(other.to_string()),
        }
    }
}

impl From<FreshError> for Error {
    fn from(error: FreshError) -> Error {
        let reason = match error {
            FreshError::NoQuorum { reason } => reason.to_string(),
            FreshError::TimedOut { limit_ms, .. } => {
                format!("no answer within {limit_ms} ms. Retry")
            }
            FreshError::Stopped => "the node is stopped".to_owned(),
            other => other.to_string(),
        };
        Error::Unavailable(format!("this copy of the file may be out of date: {reason}"))
    }
}

impl From<SchemaChangeError> for Error {
    fn from(error: SchemaChangeError) -> Error {
        let text = format!("the first SQLite file adds classes to the database, but {error}");
        match error {
            SchemaChangeError::Denied { .. } => Error::ReadOnly(format!(
                "{text}. Ask an operator to create or import the first file"
            )),
            SchemaChangeError::Unavailable { .. } | SchemaChangeError::InDoubt { .. } => {
                Error::Unavailable(text)
            }
            _ => Error::Other(text),
        }
    }
}

impl From<quorate::Error> for Error {
    fn from(error: quorate::Error) -> Error {
        match error {
            quorate::Error::Commit(error) => error.into(),
            quorate::Error::Begin(error) => error.into(),
            other => Error::Other(other.to_string()),
        }
    }
}
