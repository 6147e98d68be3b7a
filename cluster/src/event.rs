//! How a node tells its user about the cluster: the callbacks, and whom they hear of.
//!
//! Only the types live here; who delivers, and on which thread, is the runtime's business.

use std::fmt;
use std::sync::Arc;

use quorate_consensus::NodeId;

use crate::epoch::Epoch;
use crate::reason::QuorumReason;

/// A node as the node list names it.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct NodeInfo {
    /// Its position in the node list.
    pub node_id: NodeId,
    /// Its address, as configured.
    pub addr: String,
    /// Its configured rank.
    pub qrank: u32,
}

/// Called with each event and the node it is about (this node, if it is about none other), on the
/// delivery thread, one at a time and in order. It may block: events then wait, and beyond a bound
/// the oldest are dropped and reported by [`ClusterEvent::Lagged`]. A panic in it is caught, traced
/// and counted.
#[derive(Clone)]
pub struct NotifyCallback(pub(crate) Arc<Notify>);

/// Asked with the connected nodes, this one left out, whenever their set changes: may this node
/// take part in commits? `false` is a veto: the node gives up leadership, does not campaign and
/// refuses to commit; it still votes, stores and acknowledges. It can veto, never force. Until its
/// first answer there is no veto.
#[derive(Clone)]
pub struct QuorumCallback(pub(crate) Arc<AskQuorum>);

type Notify = dyn Fn(&ClusterEvent, &NodeInfo) + Send + Sync;
type AskQuorum = dyn Fn(&[NodeInfo]) -> bool + Send + Sync;

impl fmt::Debug for NotifyCallback {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("NotifyCallback")
    }
}

impl fmt::Debug for QuorumCallback {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("QuorumCallback")
    }
}

/// What notify callbacks and logs hear of.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum ClusterEvent {
    /// The link to this node is up.
    Connected(NodeId),
    /// The link to this node broke.
    Disconnected(NodeId),
    /// This node takes part in a cluster that was formed just now.
    Formed,
    /// This node asks a running cluster for its state.
    Joining,
    /// The node has its state and its rank.
    Joined(NodeId),
    /// The node left the configuration.
    Left(NodeId),
    /// An operator added the node, removed it, or gave it another rank or address; or this node
    /// learned of that only now, with the cluster's state. It is logged, and what counts follows as
    /// soon as it safely can: [`Joined`](Self::Joined), [`Left`](Self::Left),
    /// [`RankChanged`](Self::RankChanged).
    RosterChanged {
        /// Which. Its address comes with the event.
        node: NodeId,
        /// The rank it is to have; none if it is not to be a member any more.
        rank: Option<u32>,
    },
    /// The node's rank, which counts in every quorum, is another now.
    RankChanged {
        /// Which.
        node: NodeId,
        /// Its rank.
        rank: u32,
    },
    /// Another leader, or none.
    LeaderChanged(Option<NodeId>),
    /// This node and those it is connected to have a quorum, with so much of the rank.
    QuorumGained(QuorumReason),
    /// They no longer have, or the quorum callback forbids it: commits are refused here, and why.
    QuorumLost(QuorumReason),
    /// State transfer makes progress (to `node` at the sender, from `node` at the receiver).
    StateTransfer {
        /// The other end.
        node: NodeId,
        /// Bytes confirmed so far.
        done_bytes: u64,
        /// Bytes in all.
        total_bytes: u64,
    },
    /// The node is silent while the others stop; it is no longer waited for.
    Departed(NodeId),
    /// A process claims the id of this node although another one under it is connected and alive
    /// (or the id of this node itself). It is kept out; stop one of the two.
    DuplicateNode(NodeId),
    /// The node's state is not what the same log made of it on a quorum of the others. It takes
    /// part no longer, until it is restarted without state.
    Diverged(NodeId),
    /// The cluster was formed again from a survivor: this is its epoch now.
    EpochChanged(Epoch),
    /// The notify callback was too slow: the oldest waiting events were dropped.
    Lagged {
        /// How many, since the last event delivered.
        dropped: u64,
    },
}

impl ClusterEvent {
    /// The node the event is about, if it is about one.
    pub fn node(&self) -> Option<NodeId> {
        match *self {
            Self::Connected(node)
            | Self::Disconnected(node)
            | Self::Joined(node)
            | Self::Left(node)
            | Self::Departed(node)
            | Self::DuplicateNode(node)
            | Self::Diverged(node)
            | Self::RosterChanged { node, .. }
            | Self::RankChanged { node, .. }
            | Self::StateTransfer { node, .. } => Some(node),
            Self::LeaderChanged(leader) => leader,
            _ => None,
        }
    }
}
