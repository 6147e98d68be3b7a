//! An operator's requests to a node of a running cluster, and the node's answers.
//!
//! The same types serve a call inside the process and an admin connection from outside. `wire`
//! encodes them, and the replica carries them out.

use quorate_consensus::NodeId;
use quorate_engine::Index;
use thiserror::Error;

use crate::epoch::Epoch;
use crate::position::NodePosition;
use crate::rights::{Denied, Revoked, UserRole};
use crate::shortfall::Shortfall;
use crate::status::ClusterStatus;

/// An operator's request to a node of a running cluster.
///
/// Any member accepts a change, and passes it to the leader, which logs it. Only one change is in
/// progress at a time.
///
/// `RemoveNode`, `SetRank` and `Revoke` fail with [`AdminError::WouldLoseQuorum`] if the working
/// nodes would be no quorum afterwards, unless they are [`Forced`](Self::Forced).
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum AdminRequest {
    /// Report the status of the cluster, as this node sees it.
    Status,
    /// Add a node to the list, under the next unused id. Start its process afterwards, with the id
    /// from the answer; it then joins like any other node.
    AddNode {
        /// The address at which it will listen: `host:port`, `[ipv6]:port` or `unix:/path`.
        addr: String,
        /// Its quorum rank, which it gets when it has caught up; 0 for none.
        rank: u32,
    },
    /// Remove a node from the configuration and the list. Its connections are refused from then on.
    RemoveNode {
        /// The node to remove.
        node: NodeId,
    },
    /// Give a node another quorum rank.
    SetRank {
        /// The node to change.
        node: NodeId,
        /// Its new rank; 0 leaves it without a vote.
        rank: u32,
    },
    /// Give a node a new address on all nodes. An open connection stays open; the next connection
    /// is made to the new address.
    SetAddress {
        /// The node to change.
        node: NodeId,
        /// The address at which it listens, or will listen.
        addr: String,
    },
    /// Transfer leadership to another node.
    TransferLeadership {
        /// The new leader.
        to: NodeId,
    },
    /// Form the cluster again from this node, because a majority of rank is lost for good: in a new
    /// epoch, with this node's state and the nodes it is connected to. Unless it is
    /// [`Forced`](Self::Forced), it is refused if a node in reach has a quorum or more data.
    Recover,
    /// Refuse these certificates on all nodes from now on, and close their connections.
    Revoke(Revoked),
    /// Undo a revocation.
    Reinstate(Revoked),
    /// Set the time of procedures back to that of the nodes' clocks, after those were ahead.
    ResetClock,
    /// The same request without the check of the quorum that it leaves. A removal or a rank is
    /// logged, and takes effect when enough nodes are back. A revocation takes effect immediately.
    /// A recovery ignores the other nodes, and does not need its arbiter.
    Forced(Box<AdminRequest>),
    /// Report how far this node's data reaches, before `recover` on another node.
    #[doc(hidden)]
    Position,
}

impl AdminRequest {
    /// The least role that may make this request.
    pub fn needs(&self) -> UserRole {
        match self {
            Self::Status | Self::Position => UserRole::Monitor,
            Self::Forced(request) => request.needs(),
            Self::AddNode { .. }
            | Self::RemoveNode { .. }
            | Self::SetRank { .. }
            | Self::SetAddress { .. }
            | Self::TransferLeadership { .. }
            | Self::Revoke(_)
            | Self::Reinstate(_)
            | Self::ResetClock
            | Self::Recover => UserRole::Operator,
        }
    }

    /// The request itself, and whether it is forced.
    #[doc(hidden)]
    pub fn unforced(&self) -> (&Self, bool) {
        match self {
            Self::Forced(request) => (request.unforced().0, true),
            request => (request, false),
        }
    }
}

/// A node's answer to an [`AdminRequest`].
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum AdminAnswer {
    /// The answer to [`AdminRequest::Status`].
    Status(Box<ClusterStatus>),
    /// The change is committed and in force.
    Changed {
        /// The log index of the newest transaction before the change.
        index: Index,
        /// The node that the change concerns; after `AddNode`, the new id.
        node: NodeId,
    },
    /// The other node is now the leader.
    Transferred,
    /// The cluster was formed again.
    Recovered(Recovery),
    /// The request was refused, or its outcome was not known in time.
    Refused(AdminError),
    /// The list of revocations is as requested.
    #[non_exhaustive]
    RightsChanged {
        /// The log index from which it is so.
        index: Index,
        /// The nodes that have not confirmed it. Each enforces it once it has caught up.
        missing: Vec<NodeId>,
    },
    /// The answer to [`AdminRequest::Position`].
    #[doc(hidden)]
    Position(Box<NodePosition>),
}

impl AdminAnswer {
    #[doc(hidden)]
    pub fn rights_changed(index: Index, missing: Vec<NodeId>) -> Self {
        Self::RightsChanged { index, missing }
    }
}

/// How a cluster was formed again from a survivor.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Recovery {
    /// The epoch that began.
    pub epoch: Epoch,
    /// The new epoch's first transaction comes right after this log index.
    pub index: Index,
    /// The newest transaction that the survivor held; the new epoch includes it.
    pub survivor_index: Index,
    /// A description of the acknowledged transactions that the new epoch may lack.
    pub may_be_lost: String,
}

impl Recovery {
    /// Describes a recovery.
    #[doc(hidden)]
    pub fn new(epoch: Epoch, index: Index, survivor_index: Index, may_be_lost: String) -> Self {
        Self { epoch, index, survivor_index, may_be_lost }
    }
}

/// Why a node did not carry out an operator's request. Nothing was changed, unless the variant says
/// otherwise.
#[derive(Clone, Debug, PartialEq, Eq, Error)]
#[non_exhaustive]
pub enum AdminError {
    /// Too little rank is connected to agree on anything.
    #[error("nothing was changed (no quorum): {reason}")]
    NoQuorum {
        /// Why there is no quorum.
        reason: String,
    },
    /// There is no leader at the moment, or another node is.
    #[error(
        "nothing was changed: this node is not the leader{}. Send the request to the leader, or \
         retry in a moment",
        match leader { Some(node) => format!(" (node {node} is)"), None => String::new() }
    )]
    NotLeader {
        /// The leader, if it is known.
        leader: Option<NodeId>,
    },
    /// The node holds no state yet.
    #[error("nothing was changed: this node is not a member yet. Send the request to another node")]
    NotMember,
    /// The list has no such node.
    #[error("nothing was changed: there is no node {node}. Check the member list")]
    UnknownNode {
        /// The id asked for.
        node: NodeId,
    },
    /// Without this node's rank there would be no rank left.
    #[error(
        "nothing was changed: node {node} has all the votes. Give another node a rank first, or \
         stop the cluster"
    )]
    LastVoter {
        /// The node.
        node: NodeId,
    },
    /// The list is full.
    #[error("nothing was changed: the cluster already has the maximum of {limit} nodes")]
    TooManyNodes {
        /// The most nodes that a list can hold.
        limit: usize,
    },
    /// The address belongs to another node.
    #[error("nothing was changed: node {node} already has the address {addr:?}")]
    AddressTaken {
        /// The address.
        addr: String,
        /// The node that has the address.
        node: NodeId,
    },
    /// Another change is in progress.
    #[error("nothing was changed: another change is in progress. Retry when it is done")]
    Busy,
    /// The node cannot become the leader.
    #[error("leadership was not transferred to node {node}: {reason}")]
    CannotLead {
        /// The node.
        node: NodeId,
        /// Why not.
        reason: String,
    },
    /// The cluster can still agree, so there is nothing to recover from.
    #[error(
        "nothing was changed: the cluster has a quorum and needs no recovery. To drop a lost node, \
         remove it from the member list"
    )]
    StillQuorum,
    /// The request makes no sense.
    #[error("{what}; nothing was changed")]
    Invalid {
        /// The mistake in the request.
        what: String,
    },
    /// The node's application knows the request but cannot serve it.
    #[error("nothing was changed, because this node cannot handle the request: {what}")]
    Unsupported {
        /// The feature that is missing.
        what: String,
    },
    /// The request was begun, but did not finish within the node's time limit.
    #[error(
        "the request did not finish within {limit_ms} ms, but may still take effect. Check the \
         status before you retry"
    )]
    TimedOut {
        /// How long the node waited, milliseconds.
        limit_ms: u64,
    },
    /// The node is stopping, or has stopped.
    #[error(
        "the node is stopping or has stopped, but the request may still take effect. Check the \
         status on another node"
    )]
    Stopped,
    /// No thread runs the event loop, so the request cannot be answered.
    #[error("the event loop is not running. Call spawn_listener(), or listen() in a thread, first")]
    NotListening,
    /// The caller's role does not allow the request.
    #[error("nothing was changed: {0}")]
    Denied(Denied),
    /// The working nodes would be no quorum after the request.
    #[error("nothing was changed, because {0}. Make sure that all other nodes are working first")]
    WouldLoseQuorum(Shortfall),
}
