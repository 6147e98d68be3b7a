//! Gives the errors of opening and of the services their results, and C's words.

use std::ffi::c_int;
use std::fmt::Display;

use quorate::{AdminClientError, ClusterError, EngineOpenError, GuestError, OpenError};

use crate::results::*;

/// Advice that names Rust's interface, and what it says in C.
const WORDS: &[(&str, &str)] = &[
    (" Every node must call listen() or spawn_listener() once it is open.", ""),
    ("open it with ClusterParams", "open it with quorate_options_node"),
    ("drop them first", "disconnect them first"),
];

#[cold]
pub(crate) fn worded(code: c_int, why: impl Display) -> Failure {
    Failure::new(code, WORDS.iter().fold(why.to_string(), |text, (rust, c)| text.replace(rust, c)))
}

impl From<OpenError> for Failure {
    fn from(error: OpenError) -> Failure {
        let code = match &error {
            OpenError::Params(_)
            | OpenError::Database(EngineOpenError::InvalidParameter { .. }) => QUORATE_BAD_OPTION,
            OpenError::Cluster(ClusterError::Schema(_)) => QUORATE_BAD_SCHEMA,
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
            ClusterError::LastVoter => QUORATE_REJECTED,
            ClusterError::Io { .. } => QUORATE_SYSTEM,
            _ => QUORATE_STOPPED,
        };
        worded(code, error)
    }
}
