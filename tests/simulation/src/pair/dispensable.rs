//! When a node of a pair may lose its data: while the other one is sure to go on without it.
//! Otherwise even a correct pair waits for `recover`. Must never ask a node whether it would go on.

use quorate_consensus::{Core, LogEnd};
use quorate_replica::replica::{MemberList, Phase};

use crate::disks::Loss;
use crate::node::Process;
use crate::world::World;

impl World {
    /// Whether an arbiter lets another node go on without this one, whatever is under way.
    pub(crate) fn can_pair_lose(&self, victim: usize) -> bool {
        // A leaving node may have asked for a change of voters, which needs both.
        let is_leaving = |process: &Process| process.replica.phase() == Phase::Stopping;
        self.pair.is_some()
            && !self.nodes.iter().flatten().any(is_leaving)
            && self.operators.ranks_asked(self.now).is_empty()
            && (0..self.nodes.len()).any(|slot| slot != victim && self.is_sure_to_win(slot))
    }

    /// Whether this node's arbiter shows that another node has gone on alone.
    pub(crate) fn has_other_won(&self, slot: usize) -> bool {
        let pair = self.pair();
        let record = pair.ways[slot].arbiter.and_then(|at| pair.arbiters[at].record());
        let winner = record.and_then(|record| record.round.winner);
        winner.is_some_and(|winner| winner.node.0 as usize != self.node_of(slot))
    }

    /// Whether a node has lost its data, or will if it gives up leaving.
    pub(super) fn is_record_needed(&self) -> bool {
        let may_lose_data = |slot: usize| {
            let phase = self.nodes[slot].as_ref().map(|process| process.replica.phase());
            phase == Some(Phase::Stopping) && !self.has_disk(slot)
        };
        !self.pair().bereft.is_empty() || (0..self.nodes.len()).any(may_lose_data)
    }

    /// A process ends in this way.
    pub(crate) fn note_loss(&mut self, slot: usize, loss: Loss) {
        let is_kept = loss == Loss::Killed || loss == Loss::Power && self.mix.is_sync;
        if !is_kept || !self.has_disk(slot) {
            self.note_bereft(slot, true);
        }
    }

    /// A node has lost data, or is ready again.
    pub(crate) fn note_bereft(&mut self, slot: usize, is_bereft: bool) {
        match &mut self.pair {
            Some(pair) if is_bereft => drop(pair.bereft.insert(slot)),
            Some(pair) => drop(pair.bereft.remove(&slot)),
            None => {}
        }
    }

    fn is_sure_to_win(&self, slot: usize) -> bool {
        let Some(process) = &self.nodes[slot] else { return false };
        let (Some(core), Some(member_list)) =
            (process.replica.core(), process.replica.member_list())
        else {
            return false;
        };
        let agrees = |other: &Process| {
            let is_behind = |it: &Core| end_of(it) <= end_of(core) || it.config() == core.config();
            other.replica.core().is_none_or(is_behind)
                && other.replica.member_list().is_none_or(|it| it == member_list)
        };
        let mut ways = self.pair().ways.iter().enumerate();
        !self.copies.needs_peers(slot)
            && !self.pair().bereft.contains(&slot)
            && core.bound().is_none()
            && stays_pair(core, member_list)
            && self.nodes.iter().flatten().all(agrees)
            && ways.all(|(other, way)| other == slot || way.swaps == 0)
            && self.is_record_open_to(slot, core)
    }

    /// Whether the record is armed for this node's configuration, or shows that it is alone.
    fn is_record_open_to(&self, slot: usize, core: &Core) -> bool {
        let (pair, config, own) = (self.pair(), core.config(), Some(core.identity()));
        let arbiter = pair.ways[slot].arbiter.map(|at| &pair.arbiters[at]);
        let record = arbiter.filter(|it| !it.is_restored()).and_then(|it| it.record());
        let (Some(record), Some(logged)) = (record, config.arbitration()) else { return false };
        let found = record.round;
        let is_armed = found.generation == logged.generation && found.winner.is_none();
        let is_left_alone = config.sole_voter() == own || found.generation < logged.generation;
        found.register == logged.register
            && (is_armed || found.winner == own && logged.winner == own && is_left_alone)
    }
}

/// Whether the member list has two equal voters, and the configuration has this node as one of
/// them.
fn stays_pair(core: &Core, member_list: &MemberList) -> bool {
    let (config, own) = (core.config(), core.identity());
    let rank = config.rank_of(own);
    let ranks: Vec<u32> =
        member_list.iter().map(|(_, it)| it.rank).filter(|rank| *rank > 0).collect();
    let mut voters = config.current.iter().filter(|member| member.rank > 0);
    ranks == [rank, rank]
        && member_list.rank(own.node) == Some(rank)
        && voters.all(|voter| member_list.rank(voter.identity.node) == Some(voter.rank))
        && !config.is_joint()
}

fn end_of(core: &Core) -> LogEnd {
    let (last, last_term) = core.last();
    (last_term, last)
}
