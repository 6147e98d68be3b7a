//! The events that a node reports to its application, and the callbacks that receive them.
//!
//! Only the types are here; the runtime delivers the events, on its delivery thread.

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

impl NodeInfo {
    #[doc(hidden)]
    pub fn new(node_id: NodeId, addr: String, qrank: u32) -> Self {
        Self { node_id, addr, qrank }
    }
}

/// Called with each event and the node that it concerns (this node, if it names no other), on the
/// delivery thread, one at a time and in order. It may block: events then wait, and beyond a bound
/// the oldest are dropped and reported by [`ClusterEvent::Lagged`]. A panic in it is caught, traced
/// and counted.
#[derive(Clone)]
pub struct NotifyCallback(#[doc(hidden)] pub Arc<Notify>);

/// Decides whether this node may take part in commits. It is called with the other connected nodes
/// whenever their set changes. `false` is a veto: the node gives up leadership, does not campaign
/// and refuses to commit; it still votes, stores and acknowledges. The callback cannot force a
/// quorum. Until its first answer there is no veto.
#[derive(Clone)]
pub struct QuorumCallback(#[doc(hidden)] pub Arc<AskQuorum>);

type Notify = dyn Fn(&ClusterEvent, &NodeInfo) + Send + Sync;
type AskQuorum = dyn Fn(&[NodeInfo]) -> bool + Send + Sync;

impl NotifyCallback {
    /// Passes an event on, for a callback that wraps this one.
    pub fn call(&self, event: &ClusterEvent, node: &NodeInfo) {
        (self.0)(event, node);
    }
}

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

/// An event that is passed to the notify callback, and logged.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum ClusterEvent {
    /// The connection to this node is up.
    Connected(NodeId),
    /// The connection to this node broke.
    Disconnected(NodeId),
    /// This node takes part in a cluster that was formed just now.
    Formed,
    /// This node asks a running cluster for its state.
    Joining,
    /// The node has its state and its rank.
    Joined(NodeId),
    /// The node left the configuration.
    Left(NodeId),
    /// An operator added the node, removed it, or gave it another rank or address; or this node has
    /// only now learned of that, with the cluster's state. The change is logged, and takes effect
    /// as soon as that is safe: see [`Joined`](Self::Joined), [`Left`](Self::Left) and
    /// [`RankChanged`](Self::RankChanged).
    RosterChanged {
        /// The node. The callback's second argument has its address.
        node: NodeId,
        /// The requested rank; none if the node is being removed.
        rank: Option<u32>,
    },
    /// The node's rank, which counts in every quorum, has changed.
    RankChanged {
        /// The node.
        node: NodeId,
        /// Its new rank.
        rank: u32,
    },
    /// Another leader, or none.
    LeaderChanged(Option<NodeId>),
    /// This node and the nodes connected to it form a quorum; the value gives their rank.
    QuorumGained(QuorumReason),
    /// The quorum is lost, or the quorum callback vetoes it: commits are refused here, for this
    /// reason.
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
    /// A process claims the id of a node that is connected and alive, or this node's own id. It is
    /// kept out; stop one of the two processes.
    DuplicateNode(NodeId),
    /// The node's state differs from the state that a quorum of other nodes built from the same
    /// log. It takes no further part until it is restarted without state.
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
