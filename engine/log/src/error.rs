//! The log's errors, and the state of the log after each. Only this module decides which disk
//! errors are temporary (they *pass*) and which are permanent (they *last*):
//!
//! | system error | meaning | |
//! | --- | --- | --- |
//! | `ENOSPC`, `EDQUOT` | no room, or a quota is used up | passes |
//! | `EMFILE`, `ENFILE`, `ENOMEM`, `EAGAIN` | the process or the machine is at a limit | passes |
//! | `EIO`, `ETIMEDOUT`, `ESTALE`, `EINTR`, network errors | the disk is briefly away | passes |
//! | `EROFS`, `EACCES`, `EPERM` | an operator has to allow writing again | passes |
//! | `ENOENT`, `EBADF`, `EINVAL`, end of file | the files have changed | lasts |
//! | none: the error is the program's own | a limit, or a mistake | lasts |
//!
//! An error that is not in the table passes. A retry does no harm: nothing is acknowledged before
//! it is stored, and any write that may be torn is repeated.

use std::collections::TryReserveError;
use std::io::{self, ErrorKind};
use std::sync::Arc;

use nix::errno::Errno;
use thiserror::Error;

/// Why an operation on a log failed.
#[derive(Clone, Debug, Error)]
#[non_exhaustive]
pub enum LogError {
    /// The disk failed permanently. Data synced earlier is untouched; the log accepts nothing more
    /// and must be reopened.
    #[error("{what} failed: {error}. Check the disk, then open the database again")]
    Disk {
        /// The operation that failed.
        what: &'static str,
        /// The system's error.
        error: Arc<io::Error>,
    },
    /// The disk is full. Nothing was written, and the log continues once there is space, or once
    /// [`Log::release`](crate::Log::release) has freed some.
    #[error("out of disk space: {error}. Free disk space, then retry")]
    Full {
        /// The system's error, or a note that the log's own limit is reached.
        error: Arc<io::Error>,
    },
    /// The disk has a temporary fault. Nothing was written, and the log continues once the fault is
    /// over.
    #[error("{what} failed temporarily: {error}. Check the disk, then retry")]
    Away {
        /// The operation that failed.
        what: &'static str,
        /// The system's error.
        error: Arc<io::Error>,
    },
    /// The disk has a temporary fault, and the appended entries may or may not be on stable
    /// storage. The log keeps them and writes them again with the next
    /// [`Log::sync`](crate::Log::sync). Until a sync succeeds, only reopening the log would show
    /// whether they are stored.
    #[error("{what} failed temporarily: {error}. The write is retried until the disk responds")]
    Unsure {
        /// The operation that failed.
        what: &'static str,
        /// The system's error.
        error: Arc<io::Error>,
    },
    /// The entries do not fit into one batch. Nothing was written, and the log continues.
    #[error(
        "nothing was written: {bytes} bytes do not fit into one log batch. Write less at a time"
    )]
    TooLarge {
        /// The size of the entries.
        bytes: u64,
    },
    /// An earlier error made the log unusable.
    #[error("the log is unusable after an earlier error. Open the database again")]
    Ended,
    /// Synced data cannot be read any more.
    #[error(
        "{file} is damaged at byte {offset}: entries up to {last_good} are good, later data was \
         on disk and cannot be read"
    )]
    Damaged {
        /// The file, by its name in its directory.
        file: String,
        /// Where, in bytes; 0 if the place is not known.
        offset: u64,
        /// The last entry before the damage; 0 if there is none.
        last_good: u64,
    },
    /// A newer release wrote the log, in a format that this release does not know. Nothing was
    /// changed.
    #[error(
        "the log was written by a newer release of Quorate, in a format that this release cannot \
         read. Nothing was changed. Open it with the newer release"
    )]
    Newer,
    /// The log is encrypted, and its disk has no key. Nothing was changed.
    #[error("the log is encrypted, and no key was given. Nothing was changed. Pass its key")]
    KeyNeeded,
    /// The new entries would leave a gap after the end of the log.
    #[error("cannot append entry {first}: the log ends at entry {last}")]
    Gap {
        /// The first entry that was given.
        first: u64,
        /// The last entry in the log.
        last: u64,
    },
}

impl LogError {
    /// For `map_err`: classifies the error of a failed disk operation.
    pub fn disk(what: &'static str) -> impl Fn(io::Error) -> LogError {
        move |error| {
            let trouble = Trouble::of(&error);
            let error = Arc::new(error);
            match trouble {
                Trouble::NoRoom => LogError::Full { error },
                Trouble::Passes => LogError::Away { what, error },
                Trouble::Lasts => LogError::Disk { what, error },
            }
        }
    }

    pub(crate) fn no_memory(_: TryReserveError) -> LogError {
        LogError::disk("reading the log")(ErrorKind::OutOfMemory.into())
    }

    /// True if memory was lacking, which says nothing about the files.
    #[doc(hidden)]
    pub fn is_no_memory(&self) -> bool {
        matches!(self, LogError::Away { error, .. } if error.kind() == ErrorKind::OutOfMemory)
    }

    /// The same error, for an operation that may or may not have taken effect.
    pub(crate) fn unsure(self) -> LogError {
        match self {
            LogError::Full { error } => LogError::Unsure { what: "storing a batch", error },
            LogError::Away { what, error } => LogError::Unsure { what, error },
            error => error,
        }
    }

    /// True if the error is temporary: a retry can succeed without reopening the log.
    pub fn passes(&self) -> bool {
        matches!(self, LogError::Full { .. } | LogError::Away { .. } | LogError::Unsure { .. })
    }
}

/// The remedy for a system error.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Trouble {
    /// An operator has to make room.
    NoRoom,
    /// It may be over at any moment.
    Passes,
    /// Only reopening the files can help.
    Lasts,
}

impl Trouble {
    /// Classifies an error by the table at the top of this module.
    fn of(error: &io::Error) -> Trouble {
        match error.kind() {
            ErrorKind::StorageFull | ErrorKind::QuotaExceeded => Trouble::NoRoom,
            ErrorKind::NotFound
            | ErrorKind::AlreadyExists
            | ErrorKind::InvalidInput
            | ErrorKind::InvalidData
            | ErrorKind::NotADirectory
            | ErrorKind::IsADirectory
            | ErrorKind::UnexpectedEof
            | ErrorKind::WriteZero
            | ErrorKind::Unsupported
            | ErrorKind::Other => Trouble::Lasts,
            _ if error.raw_os_error() == Some(Errno::EBADF as i32) => Trouble::Lasts,
            _ => Trouble::Passes,
        }
    }
}

/// True if the file's handle is stale, though the file may still exist under its name.
pub(crate) fn is_stale(error: &io::Error) -> bool {
    error.kind() == ErrorKind::StaleNetworkFileHandle
}

/// True if a failed read may mean damage; false if the error names another cause.
pub(crate) fn may_be_damage(error: &io::Error) -> bool {
    !matches!(
        error.kind(),
        ErrorKind::TimedOut
            | ErrorKind::StaleNetworkFileHandle
            | ErrorKind::Interrupted
            | ErrorKind::WouldBlock
            | ErrorKind::OutOfMemory
            | ErrorKind::PermissionDenied
            | ErrorKind::HostUnreachable
            | ErrorKind::NetworkUnreachable
            | ErrorKind::NetworkDown
            | ErrorKind::NotConnected
            | ErrorKind::ConnectionReset
            | ErrorKind::ConnectionAborted
    )
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn errors_of_a_system_pass_or_last_as_the_table_says() {
        let trouble = |errno: Errno| Trouble::of(&io::Error::from(errno));
        for no_room in [Errno::ENOSPC, Errno::EDQUOT] {
            assert_eq!(trouble(no_room), Trouble::NoRoom, "{no_room}");
        }
        for passing in [
            Errno::EMFILE,
            Errno::ENFILE,
            Errno::ENOMEM,
            Errno::EAGAIN,
            Errno::EIO,
            Errno::ETIMEDOUT,
            Errno::ESTALE,
            Errno::EINTR,
            Errno::EHOSTDOWN,
            Errno::ENOTCONN,
            Errno::EROFS,
            Errno::EACCES,
            Errno::EPERM,
            Errno::ENODEV,
        ] {
            assert_eq!(trouble(passing), Trouble::Passes, "{passing}");
        }
        for lasting in [Errno::ENOENT, Errno::EBADF, Errno::EINVAL, Errno::ENOTDIR] {
            assert_eq!(trouble(lasting), Trouble::Lasts, "{lasting}");
        }
        assert_eq!(Trouble::of(&io::Error::other("a program's own")), Trouble::Lasts);
    }
}
