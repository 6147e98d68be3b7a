//! How much memory the nodes of a cluster have.
//!
//! The leader admits commits that add data, and the other nodes must hold that data. So each node
//! announces how large its segment may become, and a leader whose program gave no size uses the
//! smallest. Nodes of releases that do not announce it count with the default of those releases.
//!
//! A node without a vote does not count: the cluster goes on without it, and a program that joins
//! to read must not stop the others from writing. Nor does a node count that was never connected
//! since this node started: its size is unknown.
//!
//! Each node also reports what its data really takes, and how much it could hold under the hard
//! limits of its process. A follower that cannot apply a commit cannot apply the delete behind it
//! either, so the leader admits only what a quorum can hold. The closer a node is to its limit, the
//! more often it reports.

use std::collections::BTreeMap;

use quorate_consensus::{Config, NodeId};
use quorate_engine::{Index, MemoryReport, Voter};

use super::Runtime;
use crate::event::NodeInfo;
use crate::wire::{Checkup, LEVEL_0_4};

/// A node reports again once its data has changed by this part of the room that it had.
const REPORTS_PER_ROOM: u64 = 8;

/// But not for less than this.
const REPORTED_BYTES_MIN: u64 = 64 << 10;

/// The newest reports.
#[derive(Debug, Default)]
pub(super) struct Memories {
    own: MemoryReport,
    /// The applied log index when this node's data was last compared with its report.
    looked_at: Index,
    /// A report stays while its node is away.
    others: BTreeMap<NodeId, MemoryReport>,
}

impl Runtime {
    /// Called when the node list or the links change, and when a node reports.
    pub(super) fn compare_memory(&self) {
        let Some(transport) = &self.transport else { return };
        if self.is_engine_away() {
            return; // called again when it is back
        }
        let report_of = |node: NodeId| self.memories.others.get(&node).copied();
        let counts = |info: &&NodeInfo| info.qrank > 0 && info.node_id != self.own;
        let voters = self.nodes.iter().flatten().filter(counts).filter_map(|info| {
            let segment_bytes = transport.segment_bytes(info.node_id)?;
            Some(Voter { segment_bytes, report: report_of(info.node_id) })
        });
        // This node asks its own system for each commit that it admits.
        let connected = self.connected.iter().map(|node| {
            (*node, report_of(*node).and_then(|it| it.capacity_bytes).unwrap_or(u64::MAX))
        });
        let capacities = connected.chain([(self.own, u64::MAX)]).collect();
        let config = self.replica.core().map(|core| core.config());
        let quorum_bytes = config.and_then(|config| quorum_bytes(config, &capacities));
        let may_be_older = self.replica.may_have_node_before_0_4();
        self.applier.meet_voters(&Vec::from_iter(voters), quorum_bytes, may_be_older);
    }

    /// Runs in each round of checkups, and when a link comes up.
    pub(super) fn report_memory(&mut self) {
        if !self.is_engine_away() {
            self.memories.own = self.applier.report_memory();
        }
        let Some(transport) = &mut self.transport else { return };
        let memory = Some(self.memories.own);
        let report = Checkup { asked_us: 0, answer: None, has_older_guest: false, memory };
        for node in &self.connected {
            if transport.reads(*node) & LEVEL_0_4 == 0 {
                self.memories.others.remove(node); // it was downgraded
            } else {
                transport.send_checkup(*node, &report);
            }
        }
    }

    /// Reports between the rounds, if the data has changed much beside this node's room.
    #[inline]
    pub(super) fn watch_memory(&mut self) {
        let MemoryReport { used_bytes, capacity_bytes: Some(capacity_bytes), .. } =
            self.memories.own
        else {
            return;
        };
        let applied = self.replica.applied();
        if self.is_engine_away()
            || std::mem::replace(&mut self.memories.looked_at, applied) == applied
        {
            return;
        }
        let step_bytes = REPORTED_BYTES_MIN.max((capacity_bytes - used_bytes) / REPORTS_PER_ROOM);
        if self.applier.used_bytes().abs_diff(used_bytes) >= step_bytes {
            self.report_memory();
        }
    }

    pub(super) fn hear_memory(&mut self, node: NodeId, report: MemoryReport) {
        self.memories.others.insert(node, report);
        self.compare_memory();
    }
}

/// The most that a quorum of the nodes with these capacities can hold. None if that has no limit,
/// or if they are no quorum: other errors say more then.
fn quorum_bytes(config: &Config, capacities: &BTreeMap<NodeId, u64>) -> Option<u64> {
    let is_held = |bytes: &&u64| {
        config.is_quorum(|who| capacities.get(&who.node).is_some_and(|it| it >= bytes))
    };
    capacities.values().filter(is_held).max().copied().filter(|bytes| *bytes < u64::MAX)
}

#[cfg(test)]
mod tests {
    use quorate_consensus::{Identity, Incarnation, Member};

    use super::*;

    #[test]
    fn the_best_connected_quorum_decides() {
        let of = |ranks: &[u32], capacities: &[u64]| {
            let member = |(node, rank): (u32, &u32)| Member {
                identity: Identity { node: NodeId(node), incarnation: Incarnation(1) },
                rank: *rank,
            };
            let config = Config::of((0..).zip(ranks).map(member).collect());
            quorum_bytes(&config, &(0..).map(NodeId).zip(capacities.iter().copied()).collect())
        };
        let any = u64::MAX;
        assert_eq!(of(&[1, 1, 1], &[any, 5, 7]), Some(7));
        assert_eq!(of(&[1, 1, 1], &[any, 5, any]), None);
        assert_eq!(of(&[1, 1, 1], &[any, 5]), Some(5));
        assert_eq!(of(&[1, 1, 1], &[any]), None);
        assert_eq!(of(&[1, 1, 0], &[any, 5, 7]), Some(5));
        assert_eq!(of(&[1, 1, 1, 1, 1], &[any, 5, 7, 9, 3]), Some(7));
    }
}
