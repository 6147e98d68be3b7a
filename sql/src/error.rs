//! The error of every operation, with a kind for applications and a message for people.

use std::ffi::c_int;
use std::fmt;

use quorate::message::{Advice, Worded as _, in_rust};
use quorate::{BeginError, CommitError, ValueError};

/// The note on a refusal of something that SQLite has for its own tables.
pub(crate) const IN_FILES: &str =
    "A SQLite file in the database supports this (quorate shell --file NAME)";

/// The cause of an [`Error`].
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
#[non_exhaustive]
pub enum ErrorKind {
    /// The statement cannot be compiled: wrong syntax, or an unknown table, column or function.
    Statement,
    /// The parameters do not fit the statement.
    Parameter,
    /// A unique key, `NOT NULL` or a reference would be violated.
    Constraint,
    /// A value does not fit its column, or an expression cannot be evaluated.
    Value,
    /// Quorate does not offer this: `ATTACH`, a `CHECK` constraint, a write to an internal class.
    Refused,
    /// The statement does not fit the state of the transaction, as `COMMIT` without `BEGIN`.
    Transaction,
    /// A concurrent transaction was first. Nothing was written; run the transaction again.
    Conflict,
    /// The cluster has no quorum, or the data is not known to be fresh enough. Nothing was written.
    NoQuorum,
    /// The commit may have happened or happen yet. [`Error::engine`] has a transaction's id.
    InDoubt,
    /// The statement was interrupted.
    Interrupted,
    /// The engine refused a change of the schema; `source` has its reason.
    Schema,
    /// Another error of the engine, such as reaching the memory limit; see [`Error::engine`].
    Engine,
    /// A defect of this library was caught.
    Internal,
    /// The statement needs more memory than `PRAGMA memory_limit` allows.
    Memory,
}

/// Why a statement failed.
///
/// A statement that fails changes nothing, unless it says `OR FAIL` or the kind is
/// [`ErrorKind::InDoubt`]. [`Session::in_transaction`](crate::Session::in_transaction) tells
/// whether its transaction continues.
#[derive(Debug)]
pub struct Error(Box<Details>);

#[derive(Debug)]
struct Details {
    kind: ErrorKind,
    message: String,
    offset: Option<usize>,
    sqlite_code: Option<c_int>,
    source: Option<Box<dyn std::error::Error + Send + Sync>>,
}

impl Error {
    pub(crate) fn new(kind: ErrorKind, message: impl Into<String>) -> Error {
        Error(Box::new(Details {
            kind,
            message: message.into(),
            offset: None,
            sqlite_code: None,
            source: None,
        }))
    }

    pub(crate) fn refused(message: impl Into<String>) -> Error {
        Error::new(ErrorKind::Refused, message)
    }

    pub(crate) fn only_in_files(message: impl Into<String>) -> Error {
        Error::refused(message).with_note(IN_FILES)
    }

    pub(crate) fn with_sqlite_code(mut self, code: c_int) -> Error {
        self.0.sqlite_code = Some(code);
        self
    }

    /// SQLite's result code, if the message is SQLite's.
    #[doc(hidden)]
    pub fn sqlite_code(&self) -> Option<c_int> {
        self.0.sqlite_code
    }

    /// The error of a statement that was interrupted.
    #[doc(hidden)]
    pub fn interrupted() -> Error {
        Error::new(ErrorKind::Interrupted, "the statement was interrupted and changed nothing")
    }

    pub(crate) fn at(mut self, offset: Option<usize>) -> Error {
        self.0.offset = offset;
        self
    }

    /// For the error of a statement that starts at `start` of the user's text.
    pub(crate) fn moved_by(self, start: usize) -> Error {
        let offset = start + self.offset().unwrap_or(0);
        self.at(Some(offset))
    }

    pub(crate) fn instead_of(mut self, from: ErrorKind, to: ErrorKind) -> Error {
        if self.0.kind == from {
            self.0.kind = to;
        }
        self
    }

    /// Appends the note as a new sentence.
    pub(crate) fn with_note(mut self, note: &str) -> Error {
        let mut letters = note.chars();
        self.0.message.push_str(". ");
        self.0.message.extend(letters.next().map(|first| first.to_ascii_uppercase()));
        self.0.message.push_str(letters.as_str());
        self
    }

    /// Adds to "no such table" which SQLite file has that table, if one does.
    pub(crate) fn with_file(self, database: &quorate::Database) -> Error {
        let table = self.0.message.strip_prefix("no such table: ");
        let table = table.map(|name| name.strip_prefix("main.").unwrap_or(name));
        match table.and_then(|table| quorate_sqlite::file_with_table(database, table)) {
            Some(file) => self.with_note(&format!(
                "the table is in the SQLite file {file:?}, but this statement ran on the classes. \
                 Connect to that file (in the shell, with --file or .open)"
            )),
            None => self,
        }
    }

    pub(crate) fn caused_by(
        mut self,
        source: impl std::error::Error + Send + Sync + 'static,
    ) -> Error {
        self.0.source = Some(Box::new(source));
        self
    }

    /// The cause.
    pub fn kind(&self) -> ErrorKind {
        self.0.kind
    }

    /// The place of the mistake, in bytes from the start of the text that was given, if known.
    pub fn offset(&self) -> Option<usize> {
        self.0.offset
    }

    /// The engine's error, if the engine refused. It is the `source` of this error too.
    pub fn engine(&self) -> Option<&quorate::Error> {
        self.0.source.as_ref()?.downcast_ref()
    }

    /// As [`Error::engine`], by value. Gives this error back if the engine had no part in it.
    pub fn into_engine(mut self) -> Result<quorate::Error, Error> {
        match self.0.source.take().map(|source| source.downcast()) {
            Some(Ok(engine)) => return Ok(*engine),
            Some(Err(other)) => self.0.source = Some(other),
            None => {}
        }
        Err(self)
    }
}

impl fmt::Display for Error {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.0.message)
    }
}

impl std::error::Error for Error {
    fn source(&self) -> Option<&(dyn std::error::Error + 'static)> {
        self.0.source.as_deref().map(|source| source as _)
    }
}

impl From<quorate::Error> for Error {
    fn from(error: quorate::Error) -> Error {
        use quorate::Error as Engine;
        let kind = match &error {
            Engine::Commit(last) | Engine::Exhausted { last, .. } => match last {
                CommitError::NoQuorum { .. } => ErrorKind::NoQuorum,
                CommitError::InDoubt(_) => ErrorKind::InDoubt,
                last if last.is_retryable() => ErrorKind::Conflict,
                _ => ErrorKind::Engine,
            },
            Engine::Begin(BeginError::NotFresh { .. } | BeginError::TooOld { .. }) => {
                ErrorKind::NoQuorum
            }
            Engine::UniqueViolation { .. }
            | Engine::Gone(_)
            | Engine::Value(ValueError::NotNullable { .. }) => ErrorKind::Constraint,
            Engine::Value(_) | Engine::AutoidRefused { .. } => ErrorKind::Value,
            Engine::ReadOnlyTransaction | Engine::MixedTransaction { .. } => ErrorKind::Transaction,
            _ => ErrorKind::Engine,
        };
        Error::new(kind, error.worded(in_sql)).caused_by(error)
    }
}

fn in_sql(advice: Advice<'_>) -> String {
    match advice {
        Advice::ReadLocally => "set PRAGMA freshness = local".into(),
        other => in_rust(other),
    }
}

pub(crate) fn engine(error: impl Into<quorate::Error>) -> Error {
    error.into().into()
}
