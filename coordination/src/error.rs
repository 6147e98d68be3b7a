//! Errors: the codes of ZooKeeper's protocol, and the failures around them.

use std::{fmt, io};

macro_rules! codes {
    ($($name:ident = $number:literal, $text:literal;)*) => {
        /// The reason for a refusal, with its number in ZooKeeper's protocol.
        #[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
        #[non_exhaustive]
        pub enum ErrorCode {
            $(#[doc = concat!("Code ", $number, ": ", $text, ".")] $name = $number,)*
        }

        impl ErrorCode {
            /// The code with this number, if there is one.
            pub fn from_number(number: i32) -> Option<Self> {
                match number {
                    $($number => Some(Self::$name),)*
                    _ => None,
                }
            }
        }

        impl fmt::Display for ErrorCode {
            fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
                f.write_str(match self { $(Self::$name => $text,)* })
            }
        }
    };
}

codes! {
    SystemError = -1, "the server failed; its log has the reason";
    RolledBack = -2, "an earlier operation of the same multi failed";
    ConnectionLoss = -4, "the connection was lost";
    Marshalling = -5, "the request cannot be read, or its reply is too large";
    Unimplemented = -6, "the operation is unknown or switched off";
    OperationTimeout = -7, "the operation took too long";
    BadArguments = -8, "the path or another argument is not valid";
    UnknownSession = -12, "the server does not know the session";
    NewConfigNoQuorum = -13, "the new members have no quorum; start them first";
    ReconfigInProgress = -14, "another membership change is in progress; retry later";
    NoNode = -101, "the znode or its parent does not exist";
    NoAuth = -102, "the ACL does not permit the operation";
    BadVersion = -103, "the znode has a different version; read it again";
    NoChildrenForEphemerals = -108, "an ephemeral znode cannot have children";
    NodeExists = -110, "the znode already exists";
    NotEmpty = -111, "the znode has children; delete them first";
    SessionExpired = -112, "the session has ended; open a new one";
    InvalidAcl = -114, "the ACL is empty, too long or has an invalid entry";
    AuthFailed = -115, "the credentials were not accepted";
    SessionMoved = -118, "another connection has taken over the session";
    NotReadOnly = -119, "the server has no quorum and serves reads only";
    EphemeralOnLocalSession = -120, "a local session cannot own ephemeral znodes";
    NoWatcher = -121, "there is no such watch";
    ReconfigDisabled = -123, "reconfiguration is disabled on this port";
    AuthRequired = -124, "the server requires authentication first";
    QuotaExceeded = -125, "a quota, a session limit or the memory limit is exceeded";
    Throttled = -127, "the server is overloaded; try again later";
}

impl ErrorCode {
    /// The number on the wire.
    pub fn number(self) -> i32 {
        self as i32
    }

    /// A refusal of an operation on `path`.
    pub fn at(self, path: &str) -> Error {
        Error::Refused { code: self, path: path.to_owned() }
    }
}

/// The reason why an operation on the znode tree failed.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum Error {
    /// The znode tree refused the operation as ZooKeeper would. The operation changed nothing.
    #[error("{path:?}: {code} (nothing was changed)")]
    Refused {
        /// The reason.
        code: ErrorCode,
        /// The path that the operation named.
        path: String,
    },
    /// The database's schema lacks the classes of the znode tree, or a guest's node has not
    /// attached it.
    #[error(
        "the database has no ZooKeeper tree. Open it on every node with \
         quorate_coordination::with_tree(&dictionary), or coordination=True in Python"
    )]
    NoTree,
    /// The lock behind a fencing token is no longer held.
    #[error(
        "the lock {path:?} with the fencing token {token} is lost. Roll the transaction back and \
         acquire the lock again"
    )]
    Fenced {
        /// The znode of the lock's holder.
        path: String,
        /// The token.
        token: i64,
    },
    /// A fencing token was checked in a transaction whose reads are not certified.
    #[error("only a serializable transaction can check a fencing token; begin it as serializable")]
    NotSerializable,
    /// The journal no longer holds all changes that were asked for.
    #[error(
        "the journal no longer has all changes after zxid {zxid:#x}. Read the znodes again and \
         watch from the zxid of that read"
    )]
    TooOld {
        /// The last zxid that the watcher has seen.
        zxid: i64,
    },
    /// A watch has ended because its queue was full.
    #[error(
        "the watch stopped because its queue was full. It delivered all events up to zxid \
         {zxid:#x}. Watch again from that zxid"
    )]
    Lagged {
        /// The last zxid whose events were delivered.
        zxid: i64,
    },
    /// An operation of a `multi` was refused, so none was done.
    #[error("operation {index} of the multi, on {path:?}: {code} (nothing was changed)")]
    MultiFailed {
        /// The place of the operation, from 0.
        index: usize,
        /// The reason.
        code: ErrorCode,
        /// The path that the operation named.
        path: String,
    },
    /// A session's write has no answer. After a `sync`, reads show whether it was done.
    #[error(
        "the write to {path:?} got no answer and may have been applied. Call sync and read the \
         znode before retrying"
    )]
    InDoubt {
        /// The path that the write named.
        path: String,
    },
    /// The leader has done or refused a session's write, and reads show the result already.
    #[error(
        "the leader has handled the write to {path:?}, but its answer was lost. Read the znode to \
         see the result"
    )]
    AnswerLost {
        /// The path that the write named.
        path: String,
    },
    /// A recipe's `cancel` has ended a wait. The waiter has left its place.
    #[error("the wait at {path:?} was cancelled")]
    Cancelled {
        /// The recipe's path.
        path: String,
    },
    /// A recipe's arguments are wrong, or do not fit the data at its path.
    #[error("{path:?}: {reason} (nothing was changed)")]
    Recipe {
        /// The recipe's path.
        path: String,
        /// The fault, and the remedy if there is one.
        reason: String,
    },
    /// The leader did not run a session's request: it has not attached the znode tree, for example.
    #[error(transparent)]
    Call(Box<quorate::CallError>),
    /// The records of the znode tree contradict each other.
    #[error(
        "the znode tree is damaged: {0}. Applications must not write its classes directly. Restore \
         a backup, which loses the writes made since"
    )]
    Damaged(String),
    /// An option cannot work. Nothing was started.
    #[error("nothing was started: {0}")]
    Options(String),
    /// A key store or a trust store cannot be used. Nothing was started.
    #[error("cannot use {path:?} for TLS: {reason}")]
    KeyStore {
        /// The store's file.
        path: std::path::PathBuf,
        /// The fault, and the remedy if there is one.
        reason: String,
    },
    /// The operating system refused a socket, a thread or random bits.
    #[error("{doing}: {source}")]
    Io {
        /// The step that failed.
        doing: String,
        /// The system's error.
        source: io::Error,
    },
    /// The database failed.
    #[error(transparent)]
    Database(Box<quorate::Error>),
}

impl Error {
    /// ZooKeeper's code, if the error is a refusal.
    pub fn code(&self) -> Option<ErrorCode> {
        match self {
            Self::Refused { code, .. } | Self::MultiFailed { code, .. } => Some(*code),
            _ => None,
        }
    }

    /// Tells a refusal, which is an ordinary reply, from a failure, which ends the whole call.
    pub(crate) fn into_code(self) -> Result<ErrorCode, Error> {
        self.code().ok_or(self)
    }

    pub(crate) fn io(doing: impl Into<String>) -> impl FnOnce(io::Error) -> Error {
        |source| Self::Io { doing: doing.into(), source }
    }

    pub(crate) fn database(error: impl Into<quorate::Error>) -> Error {
        Self::Database(Box::new(error.into()))
    }
}

impl From<quorate::Error> for Error {
    fn from(error: quorate::Error) -> Self {
        Self::database(error)
    }
}

/// Lets `?` pass an error of the tree out of a procedure or the body of `transact`.
impl From<Error> for quorate::Error {
    fn from(error: Error) -> Self {
        match error {
            Error::Database(error) => *error,
            other => quorate::Error::application(other),
        }
    }
}
