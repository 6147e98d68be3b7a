//! An operator's slips after a node has run by itself. The nodes in reach and the arbiter have the
//! evidence against each, so none may cost a commit that a running node holds.
//!
//! * `recover` is refused at a node that has less than a connected one, such as a damaged winner.
//! * An old copy of the winner does not lead while the record is ahead of its log.

use super::trials::READY_MS;
use crate::disks::Loss;
use crate::world::World;

/// How long a winner may take to drop its absent peer, ms. It keeps it for ten seconds.
const FORGET_MS: u64 = 20_000;

/// How long an old copy is watched, ms. It waits two seconds for the listed nodes.
pub(super) const WATCH_MS: u64 = 4_000;

impl World {
    /// The winner's log is damaged. Both nodes start again, and neither can lead.
    pub(super) fn recover_after_damage(
        &mut self,
        [winner, peer]: [usize; 2],
    ) -> Result<(), String> {
        self.kill_with_data(peer);
        self.commit_within(READY_MS)?;
        self.run_for(100, 2_500)?;
        self.kill_with_data(winner);
        let is_whole_file = self.pair_mut().rng.below(2) == 0;
        self.machines[winner].shorten_log(is_whole_file);
        self.dead.clear();
        self.restart(winner)?;
        self.restart(peer)?;
        self.run_for(2_000, 3_000)?;
        let position = |slot: usize| Some((slot, self.nodes[slot].as_ref()?.replica.position()));
        let mut members: Vec<_> = (0..self.nodes.len()).filter_map(position).collect();
        members.retain(|(_, position)| position.log_end.is_some());
        members.sort_by_key(|(_, position)| position.log_end);
        let (best, newest) = members.pop().ok_or("no node has a state")?;
        for (slot, position) in members {
            if position.newest < Some(newest.committed) {
                self.recover_in_vain(slot, &[])?;
            }
        }
        self.insist(best)
    }

    /// The winner's disk is copied while its absent peer is still a learner.
    pub(super) fn restore_early_winner(&mut self, voters: [usize; 2]) -> Result<(), String> {
        self.kill_with_data(voters[1]);
        self.commit_within(READY_MS)?;
        self.copy_and_restore(voters)
    }

    /// The winner's disk is copied once its peer is no member any more.
    pub(super) fn restore_winner(&mut self, [winner, peer]: [usize; 2]) -> Result<(), String> {
        self.kill_with_data(peer);
        let is_forgotten = |world: &World| {
            let config = world.core_at(winner).map(|core| core.committed_config().1);
            config.is_some_and(|it| it.identities().iter().all(|who| who.node.0 as usize != peer))
        };
        self.run_until(self.now + FORGET_MS, is_forgotten)?;
        if !is_forgotten(self) {
            return Ok(());
        }
        self.copy_and_restore([winner, peer])
    }

    /// After the copy the peer returns and fails again, the same node wins again, and then the copy
    /// is put back.
    fn copy_and_restore(&mut self, [winner, peer]: [usize; 2]) -> Result<(), String> {
        self.run_for(1_000, 2_500)?; // until its disk knows that this is committed
        let copy = self.machines[winner].copy();
        self.end_faults();
        self.rolling.is_on = false;
        self.become_whole()?;
        self.become_ready([winner, peer])?;
        self.start_clients();
        self.commit_within(READY_MS)?;
        // It claims, but stores nothing more: no node could keep what it committed by itself.
        self.machines[winner].hangs_until = u64::MAX;
        self.kill_with_data(peer);
        let has_won = |world: &World| {
            world.pair().arbiters[0].record().is_some_and(|it| it.round.winner.is_some())
        };
        self.run_until(self.now + 1_500, has_won)?;
        let is_seen = self.pair_mut().rng.below(2) == 0;
        self.put_back(winner, copy, is_seen);
        self.restart(winner)?;
        self.keep_from_leading(winner, WATCH_MS)
    }

    fn kill_with_data(&mut self, slot: usize) {
        self.dead.insert(slot);
        self.crash(slot, Loss::Killed);
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{Options, Planted};

    type Slip = fn(&mut World, [usize; 2]) -> Result<(), String>;

    /// Makes the slip in a calm pair whose disks sync.
    fn make(slip: Slip, seed: u64, bug: Option<Planted>) -> Result<(), String> {
        let options = Options { pair: true, disks: true, bug, ..Options::default() };
        let mut world = World::new(seed, &options);
        (world.mix.is_sync, world.mix.diskless) = (true, 0);
        world.calm_down();
        let ranks = world.mix.ranks.clone();
        for slot in 0..ranks.len() {
            world.restart(slot)?;
            world.set_arbiter(slot, Some(0))?;
        }
        let first = usize::from(ranks[0] == 0);
        world.become_ready([first, first + 1])?;
        world.pair_mut().is_on_trial = true;
        world.start_clients();
        slip(&mut world, [first, first + 1])?;
        world.end_faults();
        world.rolling.is_on = false;
        world.become_whole()
    }

    #[test]
    fn a_pair_becomes_whole_after_each_slip() {
        let slips: [Slip; 3] =
            [World::recover_after_damage, World::restore_winner, World::restore_early_winner];
        for slip in slips {
            (1..=3).for_each(|seed| assert_eq!(make(slip, seed, None), Ok(()), "seed {seed}"));
        }
    }

    #[cfg(feature = "planted-bugs")]
    #[test]
    fn each_slip_shows_its_planted_bug() {
        let slips: [(Slip, _, _); 2] = [
            (World::recover_after_damage, Planted::RecoveryIgnoresEvidence, "overruled a node"),
            (World::restore_winner, Planted::CopyOfWinnerLeads, "outdated data"),
        ];
        for (slip, bug, words) in slips {
            let shows = |seed| make(slip, seed, Some(bug)).is_err_and(|why| why.contains(words));
            assert!((1..=8).any(shows), "{bug:?}");
        }
    }
}
