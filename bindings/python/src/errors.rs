//! Maps the library's errors to exceptions. The exceptions are defined in `quorate/_errors.py`,
//! because a class defined in Rust can have only one base.
//!
//! The library's advice is worded here where Python uses another name, or takes the step
//! automatically.

use std::fmt::Display;
use std::io;
use std::path::Path;

use pyo3::exceptions::PyOSError;
use pyo3::prelude::*;
use quorate::message::{Advice, Worded as _, Wording, in_rust};
use quorate::released_texts::{Cause, without_number};
use quorate::schema::{SchemaErrors, ValueError};
use quorate::{
    BackupError, BeginError, CallError, CloseError, ClusterError, CommitError, ConnectError,
    DurableError, Error, EvolveError, FreshError, OpenError, OutcomeError, RestoreError,
    ShareError,
};

/// Mentions `listen()` only for `exdb`, because `quorate.open` starts the listener itself.
pub(crate) const NOT_LISTENING: &str = "the node is not taking part in its cluster because its \
                                        event loop is not running. With quorate.exdb, call \
                                        `listen()` in a thread first";

/// An exception of `quorate`, by the name of its class.
pub(crate) fn error(py: Python<'_>, class: &str, message: impl Display) -> PyErr {
    detailed(py, class, message, |_| Ok(()))
}

/// As [`error`], with attributes that `tell` sets.
pub(crate) fn detailed<'py>(
    py: Python<'py>,
    class: &str,
    message: impl Display,
    tell: impl FnOnce(&Bound<'py, PyAny>) -> PyResult<()>,
) -> PyErr {
    let make = || {
        let class = py.import("quorate._errors")?.getattr(class)?;
        let exception = class.call1((message.to_string(),))?;
        tell(&exception)?;
        Ok(PyErr::from_value(exception))
    };
    make().unwrap_or_else(|error: PyErr| error)
}

/// An exception of opening. `quorate.exdb` names the parameters differently, so its message comes
/// along.
pub(crate) fn worded(py: Python<'_>, class: &str, message: impl Fn(Wording) -> String) -> PyErr {
    detailed(py, class, message(in_python), |made| made.setattr("_in_exdb", message(in_exdb)))
}

/// Tells the package's own code a cause that has no class.
pub(crate) fn with_cause(py: Python<'_>, error: PyErr, cause: &str) -> PyErr {
    error.value(py).setattr("_cause", cause).err().unwrap_or(error)
}

pub(crate) fn no_quorum(py: Python<'_>, reason: &str, message: impl Display) -> PyErr {
    let made = error(py, "NoQuorumError", message);
    if Cause::of(reason) == Cause::NodeStopped { with_cause(py, made, "stopped") } else { made }
}

/// An error that can become a Python exception.
pub(crate) trait Raise: Sized {
    /// The exception for this error.
    fn raise(self, py: Python<'_>) -> PyErr;
}

/// Turns a result's error into its exception.
pub(crate) trait OrRaise<T> {
    fn or_raise(self, py: Python<'_>) -> PyResult<T>;
}

impl<T, E: Raise> OrRaise<T> for Result<T, E> {
    fn or_raise(self, py: Python<'_>) -> PyResult<T> {
        self.map_err(|error| error.raise(py))
    }
}

impl Raise for CommitError {
    fn raise(self, py: Python<'_>) -> PyErr {
        if self == CommitError::NotListening {
            let message = format!("not committed: {NOT_LISTENING}");
            return error(py, "NotListeningError", message);
        }
        let class = match &self {
            CommitError::Conflict | CommitError::SnapshotTooOld { .. } => "ConflictError",
            CommitError::SegmentFull { .. } => "SegmentFullError",
            CommitError::Expired { .. } | CommitError::SnapshotEnded => "ExpiredError",
            CommitError::NoQuorum { .. } if self.is_overloaded() => "OverloadedError",
            CommitError::NoQuorum { reason } => return no_quorum(py, reason, &self),
            CommitError::InDoubt(id) => {
                let id = id.to_string();
                return detailed(py, "InDoubtError", &self, |made| {
                    made.setattr("transaction_id", id)
                });
            }
            CommitError::NotEverywhere { index, missing } => {
                return detailed(py, "NotEverywhereError", &self, |made| {
                    made.setattr("index", index.0)?;
                    made.setattr("missing", missing)
                });
            }
            CommitError::Denied { .. } => "DeniedError",
            CommitError::Stopped => "StoppedError",
            _ => "CommitError",
        };
        error(py, class, self)
    }
}

impl Raise for BeginError {
    fn raise(self, py: Python<'_>) -> PyErr {
        let class = match self {
            BeginError::Closed => "ClosedError",
            BeginError::NotListening => {
                let message = format!("cannot begin a transaction: {NOT_LISTENING}");
                return error(py, "NotListeningError", message);
            }
            BeginError::Forked => "ForkedError",
            BeginError::Stopped => "StoppedError",
            BeginError::Memory { .. } => "SegmentFullError",
            BeginError::OldSnapshots => "BusyError",
            BeginError::NotFresh { .. } => {
                return error(py, "NotFreshError", self.worded(in_python));
            }
            BeginError::TooOld { .. } => "NotFreshError",
            _ => "Error",
        };
        error(py, class, self)
    }
}

impl Raise for ConnectError {
    fn raise(self, py: Python<'_>) -> PyErr {
        match self {
            ConnectError::Closed => error(py, "ClosedError", self),
            ConnectError::ConnectionLimit { limit } => {
                let message = format!(
                    "the limit of {limit} open transactions and calls has been reached. Commit or \
                     roll back a transaction, or open the database with a higher max_connections"
                );
                error(py, "BusyError", message)
            }
            _ => error(py, "BusyError", self),
        }
    }
}

impl Raise for CloseError {
    fn raise(self, py: Python<'_>) -> PyErr {
        let CloseError::ConnectionsOpen { open } = self else {
            return error(py, "BusyError", self);
        };
        let what = if open == 1 { "1 transaction is" } else { &format!("{open} transactions are") };
        let message =
            format!("the database was not closed: {what} still open. Commit or roll back first");
        error(py, "BusyError", message)
    }
}

impl Raise for FreshError {
    fn raise(self, py: Python<'_>) -> PyErr {
        let as_it_is = "Pass freshness=\"local\" to read this node's data, which may be stale";
        let message = match self {
            FreshError::NoQuorum { reason } => {
                format!("cannot read fresh data: {reason}. {as_it_is}")
            }
            FreshError::TimedOut { limit_ms, visible } => format!(
                "cannot read fresh data: it did not arrive within {limit_ms} ms, and this node is \
                 at index {visible}. Retry, or pass freshness=\"local\" to read possibly stale data"
            ),
            FreshError::NotListening => format!("cannot read fresh data: {NOT_LISTENING}"),
            FreshError::Stopped => {
                format!("cannot read fresh data: the node is stopped. {as_it_is}")
            }
            other => other.to_string(),
        };
        error(py, "NotFreshError", message)
    }
}

impl Raise for ValueError {
    fn raise(self, py: Python<'_>) -> PyErr {
        let is_search = matches!(self, ValueError::WrongSearch { .. });
        error(py, if is_search { "UsageError" } else { "FieldError" }, self)
    }
}

impl Raise for Error {
    fn raise(self, py: Python<'_>) -> PyErr {
        match self {
            Error::Begin(error) => error.raise(py),
            Error::Commit(error) => error.raise(py),
            Error::Connect(error) => error.raise(py),
            Error::Value(error) => error.raise(py),
            Error::UniqueViolation { ref class, ref index, ref key } => {
                detailed(py, "UniqueViolation", &self, |made| {
                    made.setattr("class_name", class)?;
                    made.setattr("index", index)?;
                    made.setattr("key", key)
                })
            }
            Error::Gone(_) => error(py, "GoneError", self),
            Error::UnknownClass { .. }
            | Error::UnknownField { .. }
            | Error::UnknownIndex { .. } => error(py, "UnknownNameError", self),
            other => error(py, "UsageError", other),
        }
    }
}

impl Raise for ClusterError {
    fn raise(self, py: Python<'_>) -> PyErr {
        match self {
            ClusterError::NoQuorum | ClusterError::WouldLoseQuorum(_) => {
                error(py, "NoQuorumError", self)
            }
            ClusterError::Ended => error(py, "StoppedError", self),
            ClusterError::NotListening => error(py, "NotListeningError", NOT_LISTENING),
            ClusterError::Alone => {
                let message = "the database is standalone, and this call needs a cluster";
                error(py, "ClusterError", message)
            }
            _ => error(py, "ClusterError", self),
        }
    }
}

impl Raise for OutcomeError {
    fn raise(self, py: Python<'_>) -> PyErr {
        let class = match self {
            OutcomeError::NoQuorum { ref reason } => return no_quorum(py, reason, &self),
            OutcomeError::Denied => "DeniedError",
            OutcomeError::Stopped => "StoppedError",
            OutcomeError::NotListening => return error(py, "NotListeningError", NOT_LISTENING),
            _ => "ClusterError",
        };
        error(py, class, self)
    }
}

impl Raise for CallError {
    fn raise(self, py: Python<'_>) -> PyErr {
        let class = match self {
            CallError::TimedOut { limit_ms } => {
                let message = format!(
                    "call not committed: the procedure ran for more than {limit_ms} ms. Do less \
                     work in each call, or raise the limit with `call(..., run_limit=seconds)`"
                );
                let cause = |made: &Bound<'_, PyAny>| made.setattr("_cause", "run limit");
                return detailed(py, "ProcedureError", message, cause);
            }
            CallError::UnknownProcedure { ref name } => {
                let message = format!(
                    "call not run: the leader has no procedure {name:?}. Open every node \
                     with the same `procedures`"
                );
                let cause = |made: &Bound<'_, PyAny>| made.setattr("_cause", "unknown");
                return detailed(py, "ProcedureError", message, cause);
            }
            CallError::Failed { .. } | CallError::Panicked { .. } => "ProcedureError",
            CallError::Conflict => "ConflictError",
            CallError::InDoubt(id) => {
                return detailed(py, "InDoubtError", &self, |made| {
                    made.setattr("transaction_id", id.to_string())
                });
            }
            CallError::ResultLost { index } => {
                return detailed(py, "AnswerLostError", &self, |made| {
                    made.setattr("index", index.0)
                });
            }
            CallError::NoQuorum { ref reason } => return no_quorum(py, reason, &self),
            CallError::Commit(error) => return error.raise(py),
            CallError::Stopped => "StoppedError",
            CallError::NotListening => {
                let message = format!("call not run: {NOT_LISTENING}");
                return error(py, "NotListeningError", message);
            }
            _ => "CommitError",
        };
        error(py, class, self)
    }
}

impl Raise for BackupError {
    fn raise(self, py: Python<'_>) -> PyErr {
        match self {
            BackupError::Write(error) => error.into(),
            other => error(py, "BackupError", other),
        }
    }
}

impl Raise for OpenError {
    fn raise(self, py: Python<'_>) -> PyErr {
        let made = |class| worded(py, class, |wording| self.worded(wording));
        match self {
            OpenError::Params(_) => made("ParameterError"),
            OpenError::Durable(
                DurableError::WrongKey | DurableError::KeyNeeded | DurableError::NotEncrypted,
            )
            | OpenError::Restore(RestoreError::WrongKey | RestoreError::KeyNeeded) => {
                error(py, "WrongKeyError", self)
            }
            OpenError::Durable(DurableError::Folder { ref folder, ref source }) => {
                let refused = error(py, "OpenError", &self);
                refused.set_cause(py, Some(at(folder, source)));
                refused
            }
            OpenError::Share(ShareError::Taken { .. }) => {
                with_cause(py, made("OpenError"), "taken")
            }
            _ if self.is_no_memory() => with_cause(py, made("OpenError"), "memory"),
            OpenError::Durable(DurableError::Evolve(EvolveError::Refused(_)))
            | OpenError::Cluster(ClusterError::Schema(EvolveError::Refused(_))) => {
                with_cause(py, made("OpenError"), "schema")
            }
            _ => made("OpenError"),
        }
    }
}

impl Raise for SchemaErrors {
    fn raise(self, py: Python<'_>) -> PyErr {
        in_schema(py, &self, "schema")
    }
}

/// `source` is the name that the places of the errors get.
pub(crate) fn in_schema(py: Python<'_>, errors: &SchemaErrors, source: &str) -> PyErr {
    let first = &errors.errors()[0];
    detailed(py, "SchemaError", errors.render_first(source, 10) + SchemaErrors::SEE_ALSO, |made| {
        made.setattr("line", first.line)?;
        made.setattr("column", first.column)?;
        made.setattr("hint", first.hint.as_deref())
    })
}

/// A file system error as Python's `open` raises it: with the class for its errno, and the path.
pub(crate) fn at(path: &Path, error: &io::Error) -> PyErr {
    let Some(number) = error.raw_os_error() else {
        return io::Error::new(error.kind(), format!("{}: {error}", path.display())).into();
    };
    PyOSError::new_err((number, without_number(error), path.as_os_str().to_owned()))
}

/// The library's parameter types are not classes in Python.
fn in_python(advice: Advice<'_>) -> String {
    match advice {
        Advice::ClusterParameter(name) => format!("cluster parameter {name}"),
        Advice::TlsParameter(name) => format!("TLS parameter {name}"),
        Advice::ListenAddress => "cluster parameter listen".into(),
        Advice::FieldsByName => "fields_by_name=True".into(),
        Advice::SetFolder => "Pass durable".into(),
        Advice::CheckNodes => {
            "Check that all nodes are running and, with quorate.exdb, call listen()".into()
        }
        Advice::ReadLocally => "pass freshness=\"local\"".into(),
        other => in_rust(other),
    }
}

fn in_exdb(advice: Advice<'_>) -> String {
    match advice {
        Advice::ClusterParameter("tls") => "nwparams['ssl_params']".into(),
        Advice::ClusterParameter(name @ ("insecure" | "secret")) => format!("nwparams['{name}']"),
        Advice::ClusterParameter(name) => in_python(Advice::ClusterParameter(name_in_exdb(name))),
        Advice::TlsParameter(name) => format!("ssl_params: {}", name_in_exdb(name)),
        Advice::Setting(name) => name_in_exdb(name).into(),
        Advice::ListenAddress => "nwparams['listen']".into(),
        Advice::LowerMemoryLimit => "Raise the process's limits, or lower db_segment_size".into(),
        other => in_python(other),
    }
}

/// Sizes and times are missing, because `quorate.exdb` brings them into range itself.
fn name_in_exdb(name: &str) -> &str {
    match name {
        "connect_timeout_ms" => "connectTimeout",
        "former_secret" => "formerSecret",
        "max_cert_list_bytes" => "max_cert_list",
        "node_id" => "nodeId",
        "nw_type" => "nwtype",
        "secret_optional" => "secretOptional",
        other => other,
    }
}
