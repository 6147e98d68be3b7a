//! The results of all functions, and the thread's last message. A number never changes.

use std::cell::{Cell, RefCell};
use std::ffi::{CString, c_char, c_int};
use std::fmt::Display;

use quorate::{BeginError, CommitError, ConnectError, Error};

/// Success.
pub const QUORATE_OK: c_int = 0;
/// There is no such record.
pub const QUORATE_NOT_FOUND: c_int = 1;
/// There are no more records, rows or changes.
pub const QUORATE_END: c_int = 2;
/// Nothing arrived within the time limit. Call again.
pub const QUORATE_PENDING: c_int = 3;
/// A feed has dropped changes that were not read in time. Read the data again.
pub const QUORATE_LAGGED: c_int = 4;
/// A null pointer, a closed object, an unknown flag, or a call at the wrong time.
pub const QUORATE_MISUSE: c_int = -1;
/// No transaction is open, or that of a record or cursor has ended.
pub const QUORATE_NO_TRANSACTION: c_int = -2;
/// There is no class, field, index or procedure of this name.
pub const QUORATE_UNKNOWN_NAME: c_int = -3;
/// A value has the wrong type, is out of range, or is text that is not UTF-8.
pub const QUORATE_BAD_VALUE: c_int = -4;
/// A unique index has this key already.
pub const QUORATE_DUPLICATE: c_int = -5;
/// The record was deleted.
pub const QUORATE_GONE: c_int = -6;
/// The transaction or the database is read-only.
pub const QUORATE_READ_ONLY: c_int = -7;
/// Not committed, because of a concurrent transaction. Run it again.
pub const QUORATE_CONFLICT: c_int = -8;
/// Not committed, because too much has changed since it began. Run it again.
pub const QUORATE_SNAPSHOT_TOO_OLD: c_int = -9;
/// The database has no more memory.
pub const QUORATE_FULL: c_int = -10;
/// The transaction was open for longer than `transaction_limit_ms`.
pub const QUORATE_EXPIRED: c_int = -11;
/// Old transactions hold too much memory. End them.
pub const QUORATE_SNAPSHOT_ENDED: c_int = -12;
/// Something is over its limit.
pub const QUORATE_TOO_LARGE: c_int = -13;
/// Not done, because too few nodes are reachable, or a worker has no owner.
pub const QUORATE_NO_QUORUM: c_int = -14;
/// Not committed, because the disk has failed or is full.
pub const QUORATE_NOT_STORED: c_int = -15;
/// It may have committed, or may still commit. Call `quorate_outcome` before you run it again.
pub const QUORATE_IN_DOUBT: c_int = -16;
/// It has committed, but not all nodes show it yet. Do not run it again.
pub const QUORATE_NOT_EVERYWHERE: c_int = -17;
/// Not committed, because its outcome was queried before it could commit.
pub const QUORATE_FENCED: c_int = -18;
/// Not done: the cluster has refused it.
pub const QUORATE_REJECTED: c_int = -19;
/// The node has stopped, or the database is closed.
pub const QUORATE_STOPPED: c_int = -20;
/// The secret, certificate or role does not allow this.
pub const QUORATE_DENIED: c_int = -21;
/// All connections are in use, or something that must be closed first is open.
pub const QUORATE_BUSY: c_int = -22;
/// The object belongs to the parent process.
pub const QUORATE_FORKED: c_int = -23;
/// An option is unknown, or has a wrong value.
pub const QUORATE_BAD_OPTION: c_int = -24;
/// The schema has errors, or does not fit the data.
pub const QUORATE_BAD_SCHEMA: c_int = -25;
/// The database was not opened for another reason.
pub const QUORATE_NOT_OPENED: c_int = -26;
/// The system has refused a file, a socket or a thread.
pub const QUORATE_SYSTEM: c_int = -27;
/// This build of the library, or this kind of database, cannot do that.
pub const QUORATE_UNSUPPORTED: c_int = -28;
/// A bug in Quorate. The outcome of a commit with this result is not known.
pub const QUORATE_INTERNAL: c_int = -29;
/// A wait or a procedure has reached its time limit. Nothing was written.
pub const QUORATE_TIMED_OUT: c_int = -30;
/// The outcome of so old a commit is no longer known.
pub const QUORATE_FORGOTTEN: c_int = -31;
/// The procedure did not return 0. Nothing was written.
pub const QUORATE_PROCEDURE_FAILED: c_int = -32;
/// The procedure has committed, but its reply is lost. Do not call it again.
pub const QUORATE_REPLY_LOST: c_int = -33;
/// The statement has wrong syntax, or an unknown name.
pub const QUORATE_BAD_SQL: c_int = -34;
/// The statement would violate a unique key, NOT NULL or a reference.
pub const QUORATE_CONSTRAINT: c_int = -35;
/// Not begun, because the data may lack acknowledged commits. Try again later.
pub const QUORATE_NOT_FRESH: c_int = -36;
/// Not begun, because the data may be older than `max_age_ms`. Try again later.
pub const QUORATE_TOO_OLD: c_int = -37;

/// A longer message is cut. It may quote any of the caller's input.
const MESSAGE_CHARS_MAX: usize = 64 << 10;

thread_local! {
    static LAST: RefCell<(c_int, CString)> = RefCell::default();
    static REPORTED: Cell<u64> = const { Cell::new(0) };
}

/// The message of this thread's last error: what happened, and what to do. It is never null, and
/// valid until the thread's next error.
#[unsafe(no_mangle)]
pub extern "C" fn quorate_message() -> *const c_char {
    let ending = c"no message is available while the thread is exiting".as_ptr();
    LAST.try_with(|last| last.borrow().1.as_ptr()).unwrap_or(ending)
}

/// The result that belongs to `quorate_message`. Like `errno`, success does not reset it.
#[unsafe(no_mangle)]
pub extern "C" fn quorate_last_error() -> c_int {
    LAST.try_with(|last| last.borrow().0).unwrap_or(QUORATE_OK)
}

/// The library's version, such as "0.2.0".
#[unsafe(no_mangle)]
pub extern "C" fn quorate_version() -> *const c_char {
    concat!(env!("CARGO_PKG_VERSION"), "\0").as_ptr().cast()
}

pub(crate) type Answer<T = c_int> = Result<T, Failure>;

/// An error's result and message. The box lets an [`Answer`] travel in registers.
#[derive(Clone, Debug)]
pub(crate) struct Failure(Box<Details>);

#[derive(Clone, Debug)]
struct Details {
    code: c_int,
    message: String,
    /// The message for callers of `mco.h`, if their advice differs.
    in_mco: Option<String>,
}

impl Failure {
    #[cold]
    pub(crate) fn new(code: c_int, message: impl Display) -> Failure {
        Failure(Box::new(Details { code, message: message.to_string(), in_mco: None }))
    }

    pub(crate) fn or_in_mco(mut self, message: String) -> Failure {
        self.0.in_mco = Some(message);
        self
    }

    #[cold]
    pub(crate) fn for_mco(mut self) -> Failure {
        if let Some(message) = self.0.in_mco.take() {
            self.0.message = message;
        }
        self
    }

    #[cold]
    pub(crate) fn misuse(what: impl Display) -> Failure {
        Failure::new(QUORATE_MISUSE, format_args!("{what}; nothing was changed"))
    }

    #[cold]
    pub(crate) fn value(what: impl Display) -> Failure {
        Failure::new(QUORATE_BAD_VALUE, format_args!("{what}; nothing was changed"))
    }

    /// Appends the next step, which is a sentence of its own.
    #[cold]
    pub(crate) fn advise(self, step: impl Display) -> Failure {
        Failure::new(self.code(), format_args!("{}. {step}", self.message()))
    }

    pub(crate) fn code(&self) -> c_int {
        self.0.code
    }

    pub(crate) fn message(&self) -> &str {
        &self.0.message
    }

    /// How many errors this thread has had.
    pub(crate) fn reported() -> u64 {
        REPORTED.get()
    }

    /// The failure behind a callback's result, if the thread had had `errors` before the call.
    pub(crate) fn of_callback(code: c_int, errors: u64) -> Failure {
        let is_ours = code == quorate_last_error() && errors != Failure::reported();
        let ours = LAST.try_with(|last| Failure::new(code, last.borrow().1.to_string_lossy()));
        ours.ok().filter(|_| is_ours).unwrap_or_else(|| {
            Failure::new(code, format_args!("your function returned {code}; nothing was changed"))
        })
    }

    /// Makes it the thread's last error, and returns its result.
    #[cold]
    pub(crate) fn report(self) -> c_int {
        let text = for_c(self.message());
        REPORTED.set(REPORTED.get() + 1);
        let _ = LAST.try_with(|last| last.replace((self.code(), text))); // see `quorate_message`
        self.code()
    }
}

/// Programs print such text, so quoted input must not steer a terminal.
pub(crate) fn for_c(text: &str) -> CString {
    let plain = |one: char| if one.is_control() && one != '\n' { '\u{fffd}' } else { one };
    let text: String = text.chars().take(MESSAGE_CHARS_MAX).map(plain).collect();
    CString::new(text).expect("a zero is a control character")
}

pub(crate) fn commit_code(error: &CommitError) -> c_int {
    match error {
        CommitError::Conflict => QUORATE_CONFLICT,
        CommitError::SnapshotTooOld { .. } => QUORATE_SNAPSHOT_TOO_OLD,
        CommitError::SegmentFull { .. } => QUORATE_FULL,
        CommitError::Expired { .. } => QUORATE_EXPIRED,
        CommitError::SnapshotEnded => QUORATE_SNAPSHOT_ENDED,
        CommitError::TooLarge { .. } => QUORATE_TOO_LARGE,
        CommitError::NoQuorum { .. } => QUORATE_NO_QUORUM,
        CommitError::NotStored { .. } => QUORATE_NOT_STORED,
        CommitError::InDoubt(_) => QUORATE_IN_DOUBT,
        CommitError::NotEverywhere { .. } => QUORATE_NOT_EVERYWHERE,
        CommitError::Fenced(_) => QUORATE_FENCED,
        CommitError::Stopped | CommitError::NotListening => QUORATE_STOPPED,
        CommitError::ReadOnlyGuest => QUORATE_READ_ONLY,
        CommitError::Denied { .. } => QUORATE_DENIED,
        _ => QUORATE_REJECTED,
    }
}

pub(crate) fn code_of(error: &Error) -> c_int {
    match error {
        Error::Commit(error) | Error::Exhausted { last: error, .. } => commit_code(error),
        Error::Begin(BeginError::OldSnapshots) => QUORATE_SNAPSHOT_ENDED,
        Error::Begin(BeginError::Memory { .. }) => QUORATE_FULL,
        Error::Begin(BeginError::Forked) => QUORATE_FORKED,
        Error::Begin(BeginError::NotFresh { .. }) => QUORATE_NOT_FRESH,
        Error::Begin(BeginError::TooOld { .. }) => QUORATE_TOO_OLD,
        Error::Connect(ConnectError::ConnectionLimit { .. }) => QUORATE_BUSY,
        Error::Begin(_) | Error::Connect(_) => QUORATE_STOPPED,
        Error::Value(_) | Error::NotAddable { .. } | Error::NullAddend { .. } => QUORATE_BAD_VALUE,
        Error::UniqueViolation { .. } => QUORATE_DUPLICATE,
        Error::Gone(_) => QUORATE_GONE,
        Error::ReadOnlyTransaction => QUORATE_READ_ONLY,
        Error::AutoidRefused { .. } => QUORATE_REJECTED,
        Error::UnknownClass { .. }
        | Error::UnknownField { .. }
        | Error::UnknownIndex { .. }
        | Error::NotChosen { .. }
        | Error::OtherLookup => QUORATE_UNKNOWN_NAME,
        Error::NoThread { .. } | Error::NotStarted { .. } => QUORATE_SYSTEM,
        _ => QUORATE_MISUSE,
    }
}

impl From<Error> for Failure {
    #[cold]
    fn from(error: Error) -> Failure {
        let code = code_of(&error);
        let Error::Connect(ConnectError::ConnectionLimit { limit }) = error else {
            return crate::errors::worded(code, &error);
        };
        Failure::new(code, format_args!("all {limit} connections are in use"))
            .advise("Disconnect one, or open the database with a greater max_connections")
    }
}

impl From<CommitError> for Failure {
    fn from(error: CommitError) -> Failure {
        Error::from(error).into()
    }
}
