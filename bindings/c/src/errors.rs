//! Gives the errors of opening and of the services their results, and C's words.

use std::ffi::c_int;
use std::fmt::Display;

use quorate::{
    AdminClientError, CallError, ClusterError, DurableError, EngineOpenError, FreshError,
    GuestError, OpenError, OutcomeError,
};

use crate::results::*;

/// Advice that names Rust's interface, and what it says in C. `tests/tidy/rewording.rs` checks that
/// the library still has each text.
const WORDS: &[(&str, &str)] = &[
    (" and call listen() or spawn_listener()", ""),
    (". Call spawn_listener(), or listen() in a thread, first", ""),
    ("Open it with ClusterParams", "Open it with quorate_options_node"),
    ("drop them first", "call quorate_disconnect or quorate_sql_close first"),
    ("in use; drop one", "in use. Disconnect one"),
    ("ClusterParams::with_listen", "the option listen"),
    ("ClusterParams.", "the option "),
    ("TlsParams.", "the option "),
    ("Durability::fields_by_name()", "the option fields_by_name"),
    ("CallOptions::run_limit", "limit_ms"),
    (" as Local", " with QUORATE_LOCAL and without quorate_fresh"),
    ("ask for local freshness", "pass QUORATE_LOCAL"),
];

#[cold]
pub(crate) fn worded(code: c_int, why: impl Display) -> Failure {
    Failure::new(code, WORDS.iter().fold(why.to_string(), |text, (rust, c)| text.replace(rust, c)))
}

impl From<OpenError> for Failure {
    fn from(error: OpenError) -> Failure {
        let code = match &error {
            OpenError::Params(_)
            | OpenError::Durable(DurableError::Open(EngineOpenError::InvalidParameter {
                ..
            }))
            | OpenError::Database(EngineOpenError::InvalidParameter { .. }) => QUORATE_BAD_OPTION,
            OpenError::Cluster(ClusterError::Schema(_))
            | OpenError::Durable(DurableError::Evolve(_) | DurableError::FieldMoved { .. }) => {
                QUORATE_BAD_SCHEMA
            }
            OpenError::Timeout { .. } => QUORATE_NO_QUORUM,
            _ => QUORATE_NOT_OPENED,
        };
        worded(code, error)
    }
}

impl From<GuestError> for Failure {
    fn from(error: GuestError) -> Failure {
        let code = match error {
            GuestError::Database(error) => return OpenError::from(error).into(),
            GuestError::UnknownClass { .. } => QUORATE_UNKNOWN_NAME,
            GuestError::Connect(AdminClientError::Address { .. } | AdminClientError::Params(_)) => {
                QUORATE_BAD_OPTION
            }
            _ => QUORATE_NOT_OPENED,
        };
        worded(code, error)
    }
}

impl From<ClusterError> for Failure {
    fn from(error: ClusterError) -> Failure {
        let code = match &error {
            ClusterError::Alone => QUORATE_UNSUPPORTED,
            ClusterError::NoQuorum | ClusterError::Owner { .. } => QUORATE_NO_QUORUM,
            ClusterError::WouldLoseQuorum(_) => QUORATE_NO_QUORUM,
            ClusterError::LastVoter => QUORATE_REJECTED,
            ClusterError::Io { .. } => QUORATE_SYSTEM,
            _ => QUORATE_STOPPED,
        };
        worded(code, error)
    }
}

impl From<FreshError> for Failure {
    fn from(error: FreshError) -> Failure {
        let code = match error {
            FreshError::Begin(error) => return quorate::Error::from(error).into(),
            FreshError::NoQuorum { .. } => QUORATE_NO_QUORUM,
            FreshError::TimedOut { .. } => QUORATE_TIMED_OUT,
            FreshError::NotGivenOut { .. } => QUORATE_BAD_VALUE,
            _ => QUORATE_STOPPED,
        };
        worded(code, error)
    }
}

impl From<OutcomeError> for Failure {
    fn from(error: OutcomeError) -> Failure {
        let code = match error {
            OutcomeError::NoQuorum { .. } => QUORATE_NO_QUORUM,
            OutcomeError::Denied => QUORATE_DENIED,
            OutcomeError::NoSuchId(_) => QUORATE_BAD_VALUE,
            OutcomeError::Stopped | OutcomeError::NotListening => QUORATE_STOPPED,
            _ => QUORATE_IN_DOUBT,
        };
        worded(code, error)
    }
}

impl From<CallError> for Failure {
    fn from(error: CallError) -> Failure {
        let code = match &error {
            CallError::Failed { .. } | CallError::Panicked { .. } => {
                return Failure::new(QUORATE_PROCEDURE_FAILED, error);
            }
            CallError::UnknownProcedure { .. } => QUORATE_UNKNOWN_NAME,
            CallError::TimedOut { .. } => QUORATE_TIMED_OUT,
            CallError::TooLarge { .. } => QUORATE_TOO_LARGE,
            CallError::Conflict => QUORATE_CONFLICT,
            CallError::ResultLost { .. } => QUORATE_REPLY_LOST,
            CallError::InDoubt(_) => QUORATE_IN_DOUBT,
            CallError::NoQuorum { .. } => QUORATE_NO_QUORUM,
            CallError::Commit(error) => commit_code(error),
            CallError::Stopped | CallError::NotListening => QUORATE_STOPPED,
            CallError::Busy { .. } => QUORATE_BUSY,
            _ => QUORATE_REJECTED,
        };
        worded(code, error)
    }
}
