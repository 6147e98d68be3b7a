//! An operator uses `recover` on the loser, while the winner is out of its reach.
//!
//! * It is refused while the winner works and reaches the arbiter, or if the arbiter is down. It
//!   is refused too if the winner has lost the arbiter, but answers the operator.
//! * Otherwise it succeeds, and gives up the commits that the winner made alone.
//! * The winner then stops at its next read of the record. After a restart it never leads.
//! * If no node has won and operators use `recover` on both, at most one succeeds.

use std::cmp::Reverse;

use quorate_consensus::Role;
use quorate_replica::admin::AdminAnswer;

use super::arbiter::CALL_LIMIT_MS;
use super::trials::Blow;
use crate::disks::Loss;
use crate::world::World;

/// How long `recover` may take, ms.
const ANSWER_MS: u64 = 5_000;

/// How often the operator asks: a request to the arbiter may fail.
const TRIES: usize = 3;

impl World {
    pub(super) fn overrule(&mut self, voters: [usize; 2]) -> Result<(), String> {
        self.survive(Blow::Cut, voters)?;
        let [winner, loser] = self.winner_first(voters).ok_or("no node went on alone")?;
        self.wall_in(loser);
        self.run_for(100, 1_500)?;
        match self.pair_mut().rng.below(8) {
            0..=1 => self.recover_in_vain(loser, &[]),
            2 => {
                self.crash_arbiter(0, u64::MAX);
                self.recover_in_vain(loser, &[])
            }
            4..=5 => {
                self.cut_from_arbiter(winner, u64::MAX);
                self.recover_in_vain(loser, &[winner])
            }
            3 => self.recover_behind_back(winner, loser),
            _ => self.recover_after_death(winner, loser),
        }
    }

    /// The arbiter has lost its record as the link fails, so neither node goes on by itself.
    pub(super) fn recover_both(&mut self, mut voters: [usize; 2]) -> Result<(), String> {
        self.lose_record(0);
        voters.into_iter().for_each(|slot| self.wall_in(slot));
        self.run_for(1_500, 2_500)?;
        // The history is judged by what the last one has applied.
        let applied = |slot: &usize| self.nodes[*slot].as_ref().map(|it| it.replica.applied());
        voters.sort_by_key(|slot| Reverse(applied(slot)));
        if self.count_recovered(&voters, &[])? > 1 {
            return Err(format!("`recover` has succeeded on both nodes: {}", self.describe()));
        }
        Ok(())
    }

    /// The operator of a trial is answered.
    pub(crate) fn overruling_answered(
        &mut self,
        slot: usize,
        answer: &AdminAnswer,
    ) -> Result<(), String> {
        self.pair_mut().recoveries.push(answer.clone());
        let AdminAnswer::Recovered(recovery) = answer else { return Ok(()) };
        self.history.lists.begin_anew();
        self.begin_epoch(slot, recovery)
    }

    /// The nodes that are `asked` answer, even if this one has no link to them.
    pub(super) fn recover_in_vain(&mut self, slot: usize, asked: &[usize]) -> Result<(), String> {
        if self.count_recovered(&[slot], asked)? > 0 {
            return Err(format!("`recover` has overruled a node in reach: {}", self.describe()));
        }
        self.report.pairs.recoveries_refused += 1;
        Ok(())
    }

    /// The winner works, but reaches the arbiter only after the recovery.
    fn recover_behind_back(&mut self, winner: usize, loser: usize) -> Result<(), String> {
        self.cut_from_arbiter(winner, u64::MAX);
        self.insist(loser)?;
        self.heal_arbiters();
        self.run_for(2 * CALL_LIMIT_MS, 2 * CALL_LIMIT_MS)?;
        self.keep_from_leading(winner, 2_000)
    }

    /// The winner dies, and starts again after the recovery, perhaps without the arbiter.
    fn recover_after_death(&mut self, winner: usize, loser: usize) -> Result<(), String> {
        self.dead.insert(winner);
        self.crash(winner, Loss::Killed);
        self.insist(loser)?;
        if self.pair_mut().rng.below(2) == 0 {
            self.cut_from_arbiter(winner, u64::MAX);
        }
        self.dead.clear();
        self.restart(winner)?;
        self.keep_from_leading(winner, 2_000)
    }

    pub(super) fn keep_from_leading(&mut self, winner: usize, for_ms: u64) -> Result<(), String> {
        let leads =
            |world: &World| world.core_at(winner).is_some_and(|it| it.role() == Role::Leader);
        self.run_until(self.now + for_ms, leads)?;
        if leads(self) {
            return Err(format!("{winner} leads with outdated data: {}", self.describe()));
        }
        Ok(())
    }

    pub(super) fn insist(&mut self, loser: usize) -> Result<(), String> {
        for _ in 0..TRIES {
            if self.count_recovered(&[loser], &[])? > 0 {
                return Ok(());
            }
            self.run_for(500, 500)?;
        }
        Err(format!("no recovery, but {:?}: {}", self.pair().recoveries, self.describe()))
    }

    /// Uses `recover` on these nodes, shortly after each other. Returns how often it succeeds.
    fn count_recovered(&mut self, slots: &[usize], asked: &[usize]) -> Result<usize, String> {
        self.pair_mut().recoveries.clear();
        for slot in slots {
            self.note_survivor(*slot)?;
            self.ask_to_recover(*slot, asked)?;
            self.run_for(0, 4 * self.mix.delay_ms + 100)?;
        }
        let are_answered = |world: &World| world.pair().recoveries.len() == slots.len();
        self.run_until(self.now + ANSWER_MS, are_answered)?;
        if !are_answered(self) {
            return Err(format!("`recover` gets no answer: {}", self.describe()));
        }
        let answers = self.pair().recoveries.iter();
        Ok(answers.filter(|answer| matches!(answer, AdminAnswer::Recovered(_))).count())
    }

    /// Cuts a node off from a learner too, whose newer log would make it the better survivor.
    fn wall_in(&mut self, slot: usize) {
        for other in (0..self.nodes.len()).filter(|other| *other != slot) {
            self.network.wall(slot, other);
            self.network.wall(other, slot);
            self.break_link(slot, other, 3);
        }
    }
}
