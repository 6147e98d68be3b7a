//! How far a node's data reaches, and the comparison that must pass before one node's data replaces
//! that of the others. Must never ask a node: the callers gather the positions.
//!
//! A node and the `quorate` command both use it, because each may reach nodes that the other does
//! not.

use std::cmp::Ordering;

use quorate_consensus::{LogEnd, NodeId};
use quorate_engine::Index;
use quorate_engine::message::Message;

use crate::epoch::Epoch;
use crate::phase::Phase;
use crate::status::ClusterStatus;

/// A node's account of its data.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct NodePosition {
    /// Its cluster; 0 unless it is a member.
    pub cluster_id: u128,
    /// The cluster's epoch.
    pub epoch: Epoch,
    /// The node.
    pub node: NodeId,
    /// Whether it can commit without a recovery.
    pub has_quorum: bool,
    /// The nodes of its member list.
    pub listed: Vec<NodeId>,
    /// The newest transaction that it knows to be committed.
    pub committed: Index,
    /// The newest transaction in its log, if that is known.
    pub newest: Option<Index>,
    /// The end of its log. The status of an earlier release does not show it.
    pub log_end: Option<LogEnd>,
}

/// What the other nodes said when they were asked for their positions.
#[derive(Clone, Debug, Default)]
pub struct Survey {
    /// Of those that answered.
    pub positions: Vec<NodePosition>,
    /// The nodes that are still reading their data.
    pub starting: Vec<NodeId>,
}

impl Survey {
    /// What speaks against continuing the cluster from `own`.
    pub fn objection(&self, own: &NodePosition) -> Option<Objection> {
        let starting = self.starting.iter().min().map(|&peer| Objection::Starting { peer });
        own.objection(&self.positions).or(starting)
    }

    /// The nodes of that position's list that gave no answer.
    pub fn silent(&self, own: &NodePosition) -> Vec<NodeId> {
        let has_answered = |node: &NodeId| {
            let mut answered = self.positions.iter().map(|position| position.node);
            *node == own.node || answered.any(|it| it == *node) || self.starting.contains(node)
        };
        own.listed.iter().copied().filter(|node| !has_answered(node)).collect()
    }
}

/// Why one node's data must not replace that of the others.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Objection {
    /// The node was removed, and its cluster continues.
    Removed {
        /// The removed node.
        node: NodeId,
        /// A node with a quorum.
        peer: NodeId,
    },
    /// Another node can commit.
    Quorum {
        /// That node.
        peer: NodeId,
        /// Its commits after this log index would be lost.
        after: Index,
    },
    /// Another node has transactions that this one may lack.
    MoreData {
        /// The node with the newest log.
        peer: NodeId,
        /// Its commits after this log index would be lost.
        after: Index,
        /// The last of them, if that is known.
        newest: Option<Index>,
    },
    /// Another node is running, and cannot say yet how far its data reaches.
    Starting {
        /// That node.
        peer: NodeId,
    },
}

impl NodePosition {
    /// What speaks against continuing the cluster from this position, given those of other nodes.
    pub fn objection(&self, others: &[NodePosition]) -> Option<Objection> {
        // A node of an older epoch has lost its data to an earlier recovery already.
        let counts = |other: &&NodePosition| {
            other.cluster_id == self.cluster_id
                && other.node != self.node
                && other.epoch.compare(self.epoch) != Some(Ordering::Less)
        };
        let (others, after) = (others.iter().filter(counts), self.committed);
        if let Some(other) = others.clone().find(|other| other.has_quorum) {
            let (node, peer) = (self.node, other.node);
            return Some(match other.listed.contains(&node) {
                true => Objection::Quorum { peer, after },
                false => Objection::Removed { node, peer },
            });
        }
        let ahead = others.filter(|other| other.has_more_than(self));
        let other = ahead.max_by_key(|other| (other.epoch.counter, other.log_end, other.newest))?;
        Some(Objection::MoreData { peer: other.node, after, newest: other.newest })
    }

    /// Never true in both directions, so that some node can always be recovered.
    fn has_more_than(&self, own: &NodePosition) -> bool {
        let own_newest = own.newest.unwrap_or(own.committed);
        let ends = self.log_end.zip(own.log_end).filter(|_| self.epoch == own.epoch);
        let Some((end, own_end)) = ends else { return self.committed > own_newest };
        // A log that ends in an earlier term may have other transactions at the same indexes.
        let shared = if end.0 == own_end.0 { own_newest } else { own.committed };
        end > own_end && self.newest.is_none_or(|newest| newest > shared)
    }
}

impl From<&ClusterStatus> for NodePosition {
    /// For a node of an earlier release.
    fn from(status: &ClusterStatus) -> Self {
        let is_member = matches!(status.phase, Phase::Member | Phase::Stopping);
        Self {
            cluster_id: if is_member { status.cluster_id } else { 0 },
            epoch: status.epoch,
            node: status.node_id,
            has_quorum: status.quorum,
            listed: status.members.iter().map(|member| member.info.node_id).collect(),
            committed: status.index,
            newest: None,
            log_end: None,
        }
    }
}

impl Objection {
    /// The cause with the loss, and the safe step.
    pub fn message(&self) -> Message {
        match *self {
            Self::Removed { node, peer } => Message::new(format!(
                "node {node} was removed from its cluster, and node {peer} still has a quorum, so \
                 recovery would create a second cluster"
            ))
            .advise("Stop this node. To reuse its machine, run `quorate member add`"),
            Self::Quorum { peer, after } => Message::new(format!(
                "node {peer} is running and has a quorum, so recovery would create a second \
                 cluster, and lose that node's commits after log index {after}"
            ))
            .advise("Repair the network, so that this node can catch up"),
            Self::MoreData { peer, after, newest } => Message::new(format!(
                "node {peer} has a newer log, so recovery could lose its commits after log index \
                 {after}{}",
                newest.map(|newest| format!(", up to {newest}")).unwrap_or_default()
            ))
            .advise(format!("Use `recover` on node {peer} instead")),
            Self::Starting { peer } => Message::new(format!(
                "node {peer} is starting and still reading its data, so recovery could lose its \
                 commits"
            ))
            .advise("Wait until it has started"),
        }
    }
}

#[cfg(test)]
mod tests {
    use quorate_consensus::{EntryIndex, Term};

    use super::*;

    fn at(node: u32, (term, entry): (u64, u64), committed: u64, newest: u64) -> NodePosition {
        NodePosition {
            cluster_id: 7,
            epoch: Epoch::default(),
            node: NodeId(node),
            has_quorum: false,
            listed: (0..3).map(NodeId).collect(),
            committed: Index(committed),
            newest: Some(Index(newest)),
            log_end: Some((Term(term), EntryIndex(entry))),
        }
    }

    fn objects(other: NodePosition, own: &NodePosition) -> bool {
        own.objection(&[other]).is_some()
    }

    #[test]
    fn only_transactions_that_the_node_may_lack_are_more_data() {
        let own = at(0, (2, 9), 40, 42);
        assert!(!objects(at(1, (2, 9), 42, 42), &own), "it only knows more of the commits");
        assert!(!objects(at(1, (2, 11), 42, 42), &own), "its further entries hold no transaction");
        assert!(!objects(at(1, (1, 30), 40, 90), &own), "a longer log of an earlier term");
        assert!(objects(at(1, (2, 10), 30, 43), &own), "it may have been acknowledged");
        assert!(objects(at(1, (3, 9), 41, 41), &own), "a later leader has replaced the end");
    }

    #[test]
    fn the_objection_names_the_newest_log_unless_a_node_has_a_quorum() {
        let (own, after) = (at(0, (2, 9), 40, 42), Index(40));
        let mut others = [at(1, (2, 10), 43, 43), at(2, (2, 12), 43, 45)];
        let newest = Objection::MoreData { peer: NodeId(2), after, newest: Some(Index(45)) };
        assert_eq!(own.objection(&others), Some(newest));
        others[0].has_quorum = true;
        assert_eq!(own.objection(&others), Some(Objection::Quorum { peer: NodeId(1), after }));
        others[0].listed.remove(0);
        let removed = Objection::Removed { node: NodeId(0), peer: NodeId(1) };
        assert_eq!(own.objection(&others), Some(removed));
    }

    #[test]
    fn a_node_that_is_starting_objects_and_one_without_an_answer_is_named() {
        let own = at(0, (2, 9), 40, 42);
        let survey = Survey { positions: Vec::new(), starting: vec![NodeId(2)] };
        assert_eq!(survey.objection(&own), Some(Objection::Starting { peer: NodeId(2) }));
        assert_eq!(survey.silent(&own), [NodeId(1)]);
    }

    #[test]
    fn other_clusters_and_earlier_epochs_do_not_count() {
        let own = NodePosition { epoch: Epoch { counter: 1, bits: 5 }, ..at(0, (2, 9), 40, 42) };
        let earlier = NodePosition { has_quorum: true, ..at(1, (9, 99), 99, 99) };
        assert!(!objects(
            NodePosition { cluster_id: 8, epoch: own.epoch, ..earlier.clone() },
            &own
        ));
        assert!(!objects(earlier, &own));
    }

    #[test]
    fn an_earlier_release_counts_by_its_commits() {
        let own = at(0, (2, 9), 40, 42);
        let older = |index| NodePosition { log_end: None, newest: None, ..at(1, (0, 0), index, 0) };
        assert!(!objects(older(42), &own) && objects(older(43), &own));
    }
}
