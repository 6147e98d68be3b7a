//! An operator's requests to a node of a running cluster, and the node's answers.
//!
//! The same types serve a call inside the process and an admin connection from outside. `wire`
//! encodes them, and the replica carries them out.

use quorate_consensus::NodeId;
use quorate_engine::Index;
use thiserror::Error;

use crate::epoch::Epoch;
use crate::rights::{Denied, Revoked, UserRole};
use crate::shortfall::Shortfall;
use crate::status::ClusterStatus;

/// An operator's request to a node of a running cluster.
///
/// Any member accepts a change, and passes it to the leader, which logs it. Only one change is
/// under way at a time.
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
    /// Give a node a new address on all nodes. A link that is up stays up; the next link is made to
    /// the new address.
    SetAddress {
        /// The node to change.
        node: NodeId,
        /// The address at which it listens, or will listen.
        addr: String,
    },
    /// Let another node lead.
    TransferLeadership {
        /// The new leader.
        to: NodeId,
    },
    /// Form the cluster again from this node, because a majority of rank is lost for good: in a new
    /// epoch, with this node's state and the nodes it is connected to.
    Recover,
    /// Refuse these certificates on all nodes from now on, and close their connections.
    Revoke(Revoked),
    /// Take a revocation back.
    Reinstate(Revoked),
    /// Set the time of procedures back to that of the nodes' clocks, after those were ahead.
    ResetClock,
    /// The same request without the check of the quorum that it leaves. A removal or a rank is
    /// logged, and takes effect when enough nodes are back. A revocation takes effect at once.
    Forced(Box<AdminRequest>),
}

impl AdminRequest {
    /// The least role that may make this request.
    pub fn needs(&self) -> UserRole {
        match self {
            Self::Status => UserRole::Monitor,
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
    pub(crate) fn unforced(&self) -> (&Self, bool) {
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
    /// The other node leads now.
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
    #[error("no quorum: {reason}; nothing was changed, ask again when there is one")]
    NoQuorum {
        /// Why there is no quorum.
        reason: String,
    },
    /// There is no leader at the moment, or another node is.
    #[error(
        "this node does not lead{}; nothing was changed, ask the leader, or again in a moment",
        match leader { Some(node) => format!(" (node {node} does)"), None => String::new() }
    )]
    NotLeader {
        /// The leader, if it is known.
        leader: Option<NodeId>,
    },
    /// The node holds no state yet.
    #[error("this node is not a member yet; nothing was changed, ask one that is")]
    NotMember,
    /// The list has no such node.
    #[error("there is no node {node}; nothing was changed, see the member list")]
    UnknownNode {
        /// The id asked for.
        node: NodeId,
    },
    /// Without this node's rank there would be no rank left.
    #[error(
        "node {node} holds all the rank there is; nothing was changed, give another node a rank \
         first, or stop the cluster"
    )]
    LastVoter {
        /// The node.
        node: NodeId,
    },
    /// The list is full.
    #[error("the list holds {limit} nodes, the most there can be; nothing was changed")]
    TooManyNodes {
        /// The most nodes that a list can hold.
        limit: usize,
    },
    /// The address belongs to another node.
    #[error("node {node} has the address {addr:?} already; nothing was changed")]
    AddressTaken {
        /// The address.
        addr: String,
        /// The node that has the address.
        node: NodeId,
    },
    /// Another change is under way.
    #[error("another change is under way; nothing was changed, ask again when it is done")]
    Busy,
    /// The node cannot lead.
    #[error("node {node} cannot lead: {reason}; the leader is the same as before")]
    CannotLead {
        /// The node.
        node: NodeId,
        /// Why not.
        reason: String,
    },
    /// The cluster can still agree, so there is nothing to recover from.
    #[error("the cluster has a quorum; nothing was changed, use the member commands")]
    StillQuorum,
    /// The request makes no sense.
    #[error("{what}; nothing was changed")]
    Invalid {
        /// The mistake in the request.
        what: String,
    },
    /// The node's program knows the request but cannot serve it.
    #[error("this node cannot do that: {what}; nothing was changed")]
    Unsupported {
        /// The feature that is missing.
        what: String,
    },
    /// The request was begun, but did not finish within the node's time limit.
    #[error("not done within {limit_ms} ms; it may still happen, look at the status")]
    TimedOut {
        /// How long the node waited, milliseconds.
        limit_ms: u64,
    },
    /// The node is stopping, or has stopped.
    #[error("the node has left the cluster or is leaving it; the request may still be carried out")]
    Stopped,
    /// No thread runs the listener, so the request cannot be answered.
    #[error("no listener is running; call listen() in a thread, or spawn_listener(), first")]
    NotListening,
    /// The caller's role does not allow the request.
    #[error("{0}; nothing was changed")]
    Denied(Denied),
    /// The working nodes would be no quorum after the request.
    #[error("nothing was changed, because {0}; make sure that all other nodes work first")]
    WouldLoseQuorum(Shortfall),
}
