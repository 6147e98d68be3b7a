//! An operator's request on its way through the log, and the translations between the operator's
//! types (`admin`) and the member list's.

use quorate_consensus::Ticks;
use quorate_engine::CommitError;

use super::member_list::{MemberListChange, MemberListError};
use crate::admin::{AdminError, AdminRequest};

/// An operator's request that enters the log.
#[derive(Clone, Debug, PartialEq)]
pub(super) struct OperatorRequest {
    /// Identifies the request in the answer.
    pub(super) token: u64,
    /// The requested change.
    pub(super) change: MemberListChange,
}

/// The change of the member list that `request` asks for. Any other request comes back as the
/// error.
pub(super) fn member_list_change(request: AdminRequest) -> Result<MemberListChange, AdminRequest> {
    match request {
        AdminRequest::AddNode { addr, rank } => Ok(MemberListChange::Add { addr, rank }),
        AdminRequest::RemoveNode { node } => Ok(MemberListChange::Remove { node }),
        AdminRequest::SetRank { node, rank } => Ok(MemberListChange::SetRank { node, rank }),
        AdminRequest::SetAddress { node, addr } => Ok(MemberListChange::SetAddress { node, addr }),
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
pub(super) fn error_of_refusal(error: MemberListError, change: &MemberListChange) -> AdminError {
    match error {
        MemberListError::UnknownNode { node } => AdminError::UnknownNode { node },
        MemberListError::NoRank => match change.node() {
            Some(node) => AdminError::LastVoter { node },
            None => AdminError::Invalid { what: error.to_string() },
        },
        MemberListError::TooManyNodes { limit } => {
            AdminError::TooManyNodes { limit: limit as usize }
        }
        MemberListError::DuplicateAddress { node } => {
            let addr = match change {
                MemberListChange::Add { addr, .. } | MemberListChange::SetAddress { addr, .. } => {
                    addr
                }
                MemberListChange::Remove { .. } | MemberListChange::SetRank { .. } => "",
            };
            AdminError::AddressTaken { addr: addr.to_string(), node }
        }
        other => AdminError::Invalid { what: other.to_string() },
    }
}
