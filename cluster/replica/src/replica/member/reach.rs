//! Why this node cannot commit now, or ask a leader.

use std::collections::BTreeSet;

use quorate_consensus::{Identity, Member as ConfigMember, NodeId, Ticks};

use super::super::node::Node;
use super::super::pair;
use super::super::rollback::loss;
use super::Member;
use crate::reason::{Nodes, QuorumReason};

/// The trouble of a disk that reports no error.
const LEFT_BEHIND: &str = "a write is overdue, and the node has fallen behind the others";

/// A peer is silent when this much of its reports is missing, beyond an election's time, ms.
const SILENT_MS: Ticks = 3 * super::slowness::REPORT_MS;

impl Member {
    /// Why nothing can be committed from here.
    pub(in super::super) fn quorum_reason(&self, node: &Node) -> QuorumReason {
        if node.vetoed {
            return QuorumReason::Vetoed;
        }
        let reach = self.reach(node);
        if matches!(reach, QuorumReason::NotConnected { .. } | QuorumReason::Arbiter { .. }) {
            return reach;
        }
        if !self.can_store(node) {
            let troubles = node.disk_troubles().map(|(node, why)| (node, why.clone()));
            let mut troubles: Vec<_> = troubles.collect();
            if node.disk_trouble.is_none() && self.core.is_left_behind() {
                troubles.push((node.identity().node, LEFT_BEHIND.to_owned()));
            }
            return QuorumReason::Disks { troubles };
        }
        let disputed = |(index, others)| QuorumReason::Disputed { index, others };
        self.digests.dispute().map_or(reach, disputed)
    }

    /// False if too many disks refuse writes for a quorum, or if this node has got as far ahead of
    /// its own disk as it may. The node then makes no progress: a request would rest on old data,
    /// and its caller would never learn the outcome.
    ///
    /// Silent disks of other nodes do not count: they may answer at any moment, so commits wait.
    pub(in super::super) fn can_store(&self, node: &Node) -> bool {
        if self.core.is_left_behind() {
            return false;
        }
        !node.has_disk_reports || self.can_store_despite_reports(node)
    }

    fn can_store_despite_reports(&self, node: &Node) -> bool {
        if node.disk_troubles().next().is_none() || pair::could_go_alone(&self.view(node)) {
            return true;
        }
        let stores = |identity: Identity| {
            reaches(node, identity) && node.disk_troubles().all(|(ill, _)| ill != identity.node)
        };
        let is_full = node.persisted < self.persisted_before || self.core.is_far_ahead_of_disk();
        let is_behind = node.disk_trouble.is_some() && is_full;
        !is_behind && self.core.config().is_quorum(stores)
    }

    /// Whether a linked peer has stopped answering. Its link stays up for seconds longer.
    pub(super) fn is_silent(&self, node: &Node, peer: Identity) -> bool {
        let answered_at = self.core.progress(peer).map(|progress| progress.last_heard);
        let heard_at = answered_at.or(node.slowness_of(peer.node).map(|(_, at)| at));
        heard_at.is_some_and(|at| node.now >= at + SILENT_MS + self.core.election_time())
    }

    /// Whether this node has no leader, and the peers that answer are too few to elect one. A
    /// pair's arbiter decides that for itself.
    pub(in super::super) fn lacks_answers(&self, node: &Node) -> bool {
        let config = self.core.config();
        self.core.leader().is_none()
            && config.arbiter.is_none()
            && !config.is_quorum(|who| reaches(node, who) && !self.is_silent(node, who))
    }

    /// The obstacle between this node and a leader with a quorum.
    pub(super) fn reach(&self, node: &Node) -> QuorumReason {
        let risk = loss::commits_at_risk(node, &self.core);
        let of_pair = self.why_not_alone(node).filter(|_| risk.is_none());
        let of_pair = of_pair.map(|why| QuorumReason::Arbiter { why: why.into() });
        if let Some(lack) = of_pair.or_else(|| self.lack_by_newer_ranks(node)).or(risk) {
            return lack;
        }
        let config = self.core.config();
        let halves = std::iter::once(&config.current).chain(&config.next);
        for half in halves {
            let (connected_rank, total_rank) = ranks(node, half);
            if 2 * connected_rank <= total_rank {
                let missing = missing(node, half);
                return QuorumReason::NotConnected { missing, connected_rank, total_rank };
            }
        }
        let missing = missing(node, &config.current);
        match self.core.leader() {
            None if self.is_stranded() && !missing.is_empty() => {
                QuorumReason::NoLeaderInReach { missing }
            }
            None => QuorumReason::NoLeader { term: self.core.term().0 },
            Some(leader) if !reaches(node, leader) => {
                QuorumReason::LeaderAway { leader: leader.node }
            }
            Some(leader) => QuorumReason::LeaderSilent { leader: leader.node },
        }
    }

    /// The reason as text for people, which also names the missing voters that run without their
    /// data.
    pub(super) fn why_no_quorum(&self, node: &Node) -> String {
        let reason = self.quorum_reason(node);
        let lost = match &reason {
            QuorumReason::NotConnected { .. } => self.without_their_data(node),
            _ => Vec::new(),
        };
        match &reason {
            _ if lost.is_empty() => reason.to_string(),
            // No node is left to start, so the reason's own advice would not help.
            QuorumReason::NotConnected { missing, .. }
                if missing.iter().all(|id| lost.contains(id)) =>
            {
                format!(
                    "the nodes needed for a quorum are running without their data: {}. Restart \
                     them with their data directories. If they have none, use `recover` on this \
                     node, which loses any commits that it lacks",
                    Nodes(&lost)
                )
            }
            _ => format!("{reason}. Already running, but without their data: {}", Nodes(&lost)),
        }
    }

    /// Voters that are connected but do not count, because they lost their state. They are new
    /// incarnations now, and only a quorum could give them a rank.
    pub(in super::super) fn without_their_data(&self, node: &Node) -> Vec<NodeId> {
        let config = self.core.config();
        let voters = config.current.iter().chain(config.next.iter().flatten());
        let is_lost = |voter: &&ConfigMember| {
            let of_node = node.links.get(&voter.identity.node);
            voter.rank > 0 && of_node.is_some_and(|link| link.identity != voter.identity)
        };
        let lost: BTreeSet<NodeId> = voters.filter(is_lost).map(|v| v.identity.node).collect();
        lost.into_iter().collect()
    }

    /// How much of the rank this node reaches, itself included.
    pub(super) fn connected(&self, node: &Node) -> QuorumReason {
        let (connected_rank, total_rank) = ranks(node, &self.core.config().current);
        QuorumReason::Connected { connected_rank, total_rank }
    }
}

fn reaches(node: &Node, identity: Identity) -> bool {
    identity == node.identity() || node.is_linked(identity)
}

/// The voters of one half of a configuration that this node does not reach.
fn missing(node: &Node, half: &[ConfigMember]) -> Vec<NodeId> {
    let absent = |voter: &&ConfigMember| voter.rank > 0 && !reaches(node, voter.identity);
    half.iter().filter(absent).map(|voter| voter.identity.node).collect()
}

/// The reachable rank and the total rank of one half of a configuration.
fn ranks(node: &Node, half: &[ConfigMember]) -> (u64, u64) {
    let sum = |wanted: &dyn Fn(&ConfigMember) -> bool| {
        half.iter().filter(|voter| wanted(voter)).map(|voter| u64::from(voter.rank)).sum()
    };
    (sum(&|voter| reaches(node, voter.identity)), sum(&|_| true))
}
