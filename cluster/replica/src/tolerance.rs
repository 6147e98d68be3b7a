//! How many failures a cluster tolerates, counted from a status. The status, the health checks and
//! the check of a revocation all use this count.
//!
//! It counts the ranks in force, so also that of a removed node that still votes.

use std::time::Duration;

use quorate_consensus::NodeId;

use crate::health::StorageState;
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

    /// Whether it is connected, answers, and can write to its disk, if only to the reserve.
    fn responds(&self) -> bool {
        let storage = self.health.as_ref().map(|health| &health.storage);
        let is_stuck =
            |it: &StorageState| matches!(it, StorageState::Stuck { .. }) && !it.is_on_reserve();
        self.connected && !self.is_silent() && !storage.is_some_and(is_stuck)
    }

    /// Whether its vote can be counted on. A node that stops votes until all have stopped.
    fn works(&self) -> bool {
        let phase = self.health.as_ref().map(|health| health.phase);
        self.responds() && !matches!(phase, Some(Phase::Joining | Phase::Ended))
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
    /// cannot continue now. A node that is silent or stores nothing counts as failed.
    pub fn can_lose(&self) -> Option<u32> {
        if !self.quorum || self.members.is_empty() || self.shortfall_now().is_some() {
            return None;
        }
        if self.is_covered_pair() {
            return Some(1);
        }
        let rank = |member: &ClusterMember| u64::from(member.rank);
        let total: u64 = self.members.iter().map(rank).sum();
        let working = self.members.iter().filter(|it| it.works() && !it.is_full());
        let mut ranks: Vec<u64> = working.map(rank).collect();
        ranks.sort_unstable();
        // The greatest ranks may be the ones to fail, so the smallest must make the quorum.
        let mut held = 0;
        let needed = ranks.iter().position(|rank| {
            held += rank;
            2 * held > total
        });
        // `quorum` is newer than a peer's report that it is still joining.
        Some(needed.map_or(0, |needed| (ranks.len() - needed - 1) as u32))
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
        let members = self.members.iter().filter(|member| member.rank > 0);
        let lost_voters = members.clone().filter(|it| lost.contains(&it.info.node_id)).count();
        if lost_voters <= 1 && self.is_covered_pair() {
            return None;
        }
        let voters = members.clone().map(|it| (it.voter(it.works()), it.is_full())).collect();
        let without = |it: Voter| Voter { works: it.works && !lost.contains(&it.node), ..it };
        let now = with_full_disks(voters).into_iter().map(without);
        let soon =
            now.clone().zip(members).map(|(voter, it)| Voter { rank: it.info.qrank, ..voter });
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

    /// Whether there are two working voters, each of which the arbiter would let go on.
    fn is_covered_pair(&self) -> bool {
        let is_covered = |member: &ClusterMember| {
            let arbiter = member.health.as_ref().and_then(|health| health.arbiter.as_ref());
            member.works() && !member.is_full() && arbiter.is_some_and(|it| it.is_ready)
        };
        let voters = self.members.iter().filter(|member| member.rank > 0);
        voters.clone().count() == 2 && voters.into_iter().all(is_covered)
    }

    fn shortfall_now(&self) -> Option<Shortfall> {
        Shortfall::of(self.members.iter().map(|member| member.voter(member.responds())))
    }
}
