//! An operator's request on its way through the log, and the translations between the operator's
//! types (`admin`) and the roster's.

use quorate_consensus::Ticks;
use quorate_engine::CommitError;

use super::roster::{RosterChange, RosterError};
use crate::admin::{AdminError, AdminRequest};

/// An operator's request that enters the log.
#[derive(Clone, Debug, PartialEq)]
pub(super) struct OperatorRequest {
    /// Identifies the request in the answer.
    pub(super) token: u64,
    /// The requested change.
    pub(super) change: RosterChange,
}

/// The change of the roster that `request` asks for. Any other request comes back as the error.
pub(super) fn roster_change(request: AdminRequest) -> Result<RosterChange, AdminRequest> {
    match request {
        AdminRequest::AddNode { addr, rank } => Ok(RosterChange::Add { addr, rank }),
        AdminRequest::RemoveNode { node } => Ok(RosterChange::Remove { node }),
        AdminRequest::SetRank { node, rank } => Ok(RosterChange::SetRank { node, rank }),
        AdminRequest::SetAddress { node, addr } => Ok(RosterChange::SetAddress { node, addr }),
        other => Err(other),
    }
}

/// Translates a commit's error for an operator.
pub(super) fn error_of_commit(error: CommitError, limit_ms: Ticks) -> AdminError {
    match error {
        CommitError::InDoubt(_) => AdminError::TimedOut { limit_ms },
        CommitError::NoQuorum { reason } => AdminError::NoQuorum { reason },
        CommitError::Stopped => AdminError::Stopped,
        CommitError::NotListening => AdminError::NotListening,
        other => AdminError::Invalid { what: other.to_string() },
    }
}

/// Translates the leader's refusal of `change` for an operator.
pub(super) fn error_of_refusal(error: RosterError, change: &RosterChange) -> AdminError {
    match error {
        RosterError::UnknownNode { node } => AdminError::UnknownNode { node },
        RosterError::NoRank => match change.node() {
            Some(node) => AdminError::LastVoter { node },
            None => AdminError::Invalid { what: error.to_string() },
        },
        RosterError::TooManyNodes { limit } => AdminError::TooManyNodes { limit: limit as usize },
        RosterError::DuplicateAddress { node } => {
            let addr = match change {
                RosterChange::Add { addr, .. } | RosterChange::SetAddress { addr, .. } => addr,
                RosterChange::Remove { .. } | RosterChange::SetRank { .. } => "",
            };
            AdminError::AddressTaken { addr: addr.to_string(), node }
        }
        other => AdminError::Invalid { what: other.to_string() },
    }
}
