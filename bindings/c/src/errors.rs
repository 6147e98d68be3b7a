//! Gives the errors of opening and of the services their results, and C's words.

use std::ffi::c_int;

use quorate::message::{Advice, Worded, in_rust};
use quorate::{
    AdminClientError, CallError, CloseError, ClusterError, DurableError, EngineOpenError,
    FreshError, GuestError, OpenError, OutcomeError,
};

use crate::results::*;

/// The library starts the event loop itself, so there is no step to advise.
const NOT_LISTENING: &str = "the event loop is not running";

const LOCALLY: &str = "with QUORATE_LOCAL and without quorate_fresh";

#[cold]
pub(crate) fn worded(code: c_int, why: &dyn Worded) -> Failure {
    let failure = Failure::new(code, why.worded(in_c));
    match code {
        QUORATE_FULL => failure.or_in_mco(why.worded(in_mco_when_full)),
        QUORATE_SNAPSHOT_ENDED => failure.or_in_mco(why.worded(in_mco)),
        _ => failure,
    }
}

fn in_c(advice: Advice<'_>) -> String {
    match advice {
        Advice::ClusterParameter(name) | Advice::TlsParameter(name) => format!("the option {name}"),
        Advice::ListenAddress => "the option listen".into(),
        Advice::FieldsByName => "the option fields_by_name".into(),
        Advice::CheckNodes => "Check that all nodes are running".into(),
        Advice::ReadLocally => "pass QUORATE_LOCAL".into(),
        other => in_rust(other),
    }
}

/// `mco.h` derives the memory limit from the devices.
pub(crate) fn in_mco(advice: Advice<'_>) -> String {
    const SIZE: &str = "memory device size (on disk: disk_max_database_size)";
    match advice {
        Advice::RaiseMemoryLimit => format!("reopen with a greater {SIZE}"),
        Advice::LowerMemoryLimit => format!("Open it with a smaller {SIZE}"),
        other => in_rust(other),
    }
}

fn in_mco_when_full(advice: Advice<'_>) -> String {
    match advice {
        Advice::RaiseMemoryLimit => in_mco(advice) + ". Alternatively, call mco_db_extend_dev",
        other => in_mco(other),
    }
}

impl From<CloseError> for Failure {
    fn from(error: CloseError) -> Failure {
        let CloseError::ConnectionsOpen { open } = error else {
            return Failure::new(QUORATE_BUSY, error);
        };
        let text = format!(
            "{open} connections are still open, so the database stays open: call \
             quorate_disconnect or quorate_sql_close first"
        );
        Failure::new(QUORATE_BUSY, text)
    }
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
        worded(code, &error)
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
        worded(code, &error)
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
        match error {
            ClusterError::Alone => {
                Failure::new(code, "the database is standalone, and this call needs a cluster")
                    .advise("Open it with quorate_options_node")
            }
            ClusterError::NotListening => Failure::new(code, NOT_LISTENING),
            other => Failure::new(code, other),
        }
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
        let why = match error {
            FreshError::NoQuorum { reason } => format!("{reason}. Possibly stale data can be read"),
            FreshError::TimedOut { limit_ms, visible } => format!(
                "it did not arrive within {limit_ms} ms, and this node is at index {visible}. \
                 Retry, or read possibly stale data"
            ),
            FreshError::Stopped => "the node is stopped. Its last state can be read".to_owned(),
            FreshError::NotListening => return Failure::new(code, NOT_LISTENING),
            other => return Failure::new(code, other),
        };
        Failure::new(code, format_args!("cannot read fresh data: {why} {LOCALLY}"))
    }
}

impl From<OutcomeError> for Failure {
    fn from(error: OutcomeError) -> Failure {
        let code = match error {
            OutcomeError::NoQuorum { .. } => QUORATE_NO_QUORUM,
            OutcomeError::Denied => QUORATE_DENIED,
            OutcomeError::NoSuchId(_) => QUORATE_BAD_VALUE,
            OutcomeError::Stopped => QUORATE_STOPPED,
            OutcomeError::NotListening => return Failure::new(QUORATE_STOPPED, NOT_LISTENING),
            _ => QUORATE_IN_DOUBT,
        };
        Failure::new(code, error)
    }
}

impl From<CallError> for Failure {
    fn from(error: CallError) -> Failure {
        let code = match &error {
            CallError::Failed { .. } | CallError::Panicked { .. } => QUORATE_PROCEDURE_FAILED,
            CallError::UnknownProcedure { .. } => QUORATE_UNKNOWN_NAME,
            CallError::TimedOut { limit_ms } => {
                let text = format!(
                    "call not committed: the procedure ran for more than {limit_ms} ms. Do less \
                     work per call, or raise limit_ms"
                );
                return Failure::new(QUORATE_TIMED_OUT, text);
            }
            CallError::TooLarge { .. } => QUORATE_TOO_LARGE,
            CallError::Conflict => QUORATE_CONFLICT,
            CallError::ResultLost { .. } => QUORATE_REPLY_LOST,
            CallError::InDoubt(_) => QUORATE_IN_DOUBT,
            CallError::NoQuorum { .. } => QUORATE_NO_QUORUM,
            CallError::Commit(error) => return worded(commit_code(error), error),
            CallError::Stopped => QUORATE_STOPPED,
            CallError::NotListening => return Failure::new(QUORATE_STOPPED, NOT_LISTENING),
            CallError::Busy { .. } => QUORATE_BUSY,
            _ => QUORATE_REJECTED,
        };
        Failure::new(code, error)
    }
}
