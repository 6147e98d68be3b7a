//! How many failures a cluster tolerates, counted from a status. The status, the health checks and
//! the check of a revocation all use this count.
//!
//! It counts the ranks in force, so also that of a removed node that still votes.

use std::time::Duration;

use quorate_consensus::NodeId;

use crate::health::{NodeHealth, StorageState};
use crate::phase::Phase;
use crate::shortfall::{Shortfall, Voter, with_full_disks};
use crate::status::{ClusterMember, ClusterStatus};

/// A connected node that leaves a query unanswered for this long counts as silent.
pub(crate) const SILENT_FROM: Duration = Duration::from_secs(1);

impl ClusterMember {
    /// Whether the node is connected and has left a health query unanswered for a second or more.
    pub fn is_silent(&self) -> bool {
        self.connected && self.silent_for.is_some_and(|time| time >= SILENT_FROM)
    }

    /// The node's health, unless that is an old report of a node that no longer answers.
    pub(crate) fn present_health(&self) -> Option<&NodeHealth> {
        self.health.as_ref().filter(|_| self.connected && !self.is_silent())
    }

    fn is_full(&self) -> bool {
        self.health.as_ref().is_some_and(|health| health.storage.is_on_reserve())
    }

    fn voter(&self, works: bool) -> Voter {
        Voter { node: self.info.node_id, rank: self.rank, works }
    }
}

impl ClusterStatus {
    /// How many more nodes may fail, whichever they are, while commits continue; none if they
    /// cannot continue now. A node that is silent, stalled or stores nothing counts as failed.
    pub fn can_lose(&self) -> Option<u32> {
        if !self.quorum || self.members.is_empty() || self.shortfall_now().is_some() {
            return None;
        }
        if self.is_covered_pair(&[]) {
            return Some(1);
        }
        let working = self.members.iter().filter(|it| self.works(it) && !it.is_full());
        let total = self.members.iter().map(|it| u64::from(it.rank)).sum();
        Some(spare_nodes(working.map(|it| it.rank), total))
    }

    /// How many nodes may fail while all work and have the ranks of the member list.
    #[doc(hidden)]
    pub fn built_to_lose(&self) -> u32 {
        let ranks = self.members.iter().map(|it| it.info.qrank).filter(|rank| *rank > 0);
        let has_arbiter =
            |it: &ClusterMember| it.health.as_ref().is_some_and(|it| it.arbiter.is_some());
        match Vec::from_iter(ranks.clone())[..] {
            [one, other] if one == other && self.members.iter().any(has_arbiter) => 1,
            _ => spare_nodes(ranks.clone(), ranks.map(u64::from).sum()),
        }
    }

    /// Whether the asked node has the vote that the member list gives it, and the others can count
    /// on it. True for a learner.
    #[doc(hidden)]
    pub fn own_vote_counts(&self) -> bool {
        let mut voters = self.working_voters().into_iter().zip(&self.members);
        let own = voters.find(|(voter, _)| voter.node == self.node_id);
        own.is_some_and(|(voter, it)| it.info.qrank == 0 || voter.rank > 0 && voter.works)
    }

    /// Whether the cluster commits now, and its other voters could not without the asked node.
    #[doc(hidden)]
    pub fn quorum_needs_this_node(&self) -> bool {
        let is_other_voter = |it: &ClusterMember| it.rank > 0 && it.info.node_id != self.node_id;
        self.can_lose().is_some()
            && self.members.iter().any(is_other_voter)
            && self.shortfall_without(&[self.node_id]).is_some()
    }

    /// The shortfall if these nodes failed: by the ranks in force, or by those that operators have
    /// asked for.
    #[doc(hidden)]
    pub fn shortfall_without(&self, lost: &[NodeId]) -> Option<Shortfall> {
        if self.is_covered_pair(lost) {
            return None;
        }
        let without = |it: Voter| Voter { works: it.works && !lost.contains(&it.node), ..it };
        let now = self.working_voters().into_iter().map(without);
        let wanted = |(voter, it): (Voter, &ClusterMember)| Voter {
            rank: if voter.rank > 0 { it.info.qrank } else { 0 },
            ..voter
        };
        let soon = now.clone().zip(&self.members).map(wanted);
        Shortfall::of(now).or_else(|| Shortfall::of(soon))
    }

    /// Takes `ready` back if the connected voters are a quorum, but too few of them respond.
    #[doc(hidden)]
    pub fn with_counted_readiness(mut self) -> Self {
        if let Some(shortfall) = self.shortfall_now().filter(|_| self.ready) {
            let why = "its vote, because too few nodes are responding to form a quorum";
            self.waiting_for.insert(0, (shortfall.needed, why.to_owned()));
            self.ready = false;
        }
        self
    }

    /// Whether the leader has reported that the node acknowledges none of its entries.
    pub(crate) fn is_stalled(&self, node: NodeId) -> bool {
        let leader = self.members.iter().find(|it| Some(it.info.node_id) == self.leader);
        leader.and_then(ClusterMember::present_health).is_some_and(|it| it.stalled.contains(&node))
    }

    /// Whether it is connected, answers, gets its entries, and can write to its disk, if only to
    /// the reserve.
    fn responds(&self, member: &ClusterMember) -> bool {
        let storage = member.health.as_ref().map(|health| &health.storage);
        let is_stuck =
            |it: &StorageState| matches!(it, StorageState::Stuck { .. }) && !it.is_on_reserve();
        member.connected
            && !member.is_silent()
            && !self.is_stalled(member.info.node_id)
            && !storage.is_some_and(is_stuck)
    }

    /// Whether its vote can be counted on. A node that stops votes until all have stopped.
    fn works(&self, member: &ClusterMember) -> bool {
        let phase = member.health.as_ref().map(|health| health.phase);
        self.responds(member) && !matches!(phase, Some(Phase::Joining | Phase::Ended))
    }

    /// One for each member, in their order.
    fn working_voters(&self) -> Vec<Voter> {
        let voter = |it: &ClusterMember| (it.voter(self.works(it)), it.is_full());
        with_full_disks(self.members.iter().map(voter).collect())
    }

    /// Whether there are two working voters, and the arbiter would let each that is not `lost` go
    /// on. One of them at most may be lost.
    fn is_covered_pair(&self, lost: &[NodeId]) -> bool {
        let is_ready = |member: &ClusterMember| {
            let arbiter = member.health.as_ref().and_then(|health| health.arbiter.as_ref());
            arbiter.is_some_and(|it| it.is_ready)
        };
        let voters = self.members.iter().filter(|member| member.rank > 0);
        let mut left = voters.clone().filter(|it| !lost.contains(&it.info.node_id)).peekable();
        voters.clone().count() == 2
            && voters.into_iter().all(|it| self.works(it) && !it.is_full())
            && left.peek().is_some()
            && left.all(is_ready)
    }

    fn shortfall_now(&self) -> Option<Shortfall> {
        Shortfall::of(self.members.iter().map(|member| member.voter(self.responds(member))))
    }
}

/// How many nodes with these ranks may fail, whichever they are, while the others have more than
/// half of `total`. It is 0 also if they are no quorum now: `quorum` is newer than a peer's report
/// that it is still joining.
fn spare_nodes(ranks: impl Iterator<Item = u32>, total: u64) -> u32 {
    let mut ranks: Vec<u64> = ranks.map(u64::from).collect();
    ranks.sort_unstable();
    // The greatest ranks may be the ones to fail, so the smallest must make the quorum.
    let mut held = 0;
    let needed = ranks.iter().position(|rank| {
        held += rank;
        2 * held > total
    });
    needed.map_or(0, |needed| (ranks.len() - needed - 1) as u32)
}
