//! Trials in which the wrong node must not go on: a slow entry, large packets that are dropped in
//! one direction, and a revocation.

use quorate_consensus::{Core, NodeId, Role};
use quorate_replica::replica::Input;

use super::arbiter::CALL_LIMIT_MS;
use super::slips::WATCH_MS;
use super::trials::{Blow, FAILOVER_MS};
use crate::gray::{Gray, STALL_MS};
use crate::health::ANSWER_MS;
use crate::world::World;

/// How long the sound node cannot reach the arbiter after a revocation, ms. It would lose a race.
const DISADVANTAGE_MS: u64 = 1_500;

/// How long the sound node may take to write to the arbiter after a revocation, ms.
const RECORD_MS: u64 = DISADVANTAGE_MS + CALL_LIMIT_MS + 2 * FAILOVER_MS;

impl World {
    /// One entry takes longer to arrive than a stall may last. The pair must stay as it is.
    pub(super) fn pass_slow_entry(&mut self, voters: [usize; 2]) -> Result<(), String> {
        let leads = |slot: &usize| self.core_at(*slot).is_some_and(|it| it.role() == Role::Leader);
        let Some(leader) = voters.into_iter().find(leads) else { return Ok(()) };
        let round = |world: &World| world.pair().arbiters[0].record().map(|it| it.round);
        let before = round(self);
        self.gray.slow_down_next_entry(leader);
        self.run_for(2 * STALL_MS, 2 * STALL_MS)?;
        self.report.pairs.slow_entries += 1;
        if round(self) != before {
            return Err(format!("a slow entry was taken for a stall: {}", self.describe()));
        }
        self.commit_within(FAILOVER_MS).map(drop)
    }

    /// The first voter's machine cannot send or receive large packets. The other one must commit.
    pub(super) fn drop_one_way(&mut self, [sick, sound]: [usize; 2]) -> Result<(), String> {
        let gray = *self.pair_mut().rng.pick(&Gray::ONE_WAY);
        let usual_ms = std::mem::replace(&mut self.mix.transaction_every_ms, 30);
        self.deal(Blow::Gray(gray), [sick, sound], 0)?;
        self.go_on(ANSWER_MS + 2 * STALL_MS)?;
        self.mix.transaction_every_ms = usual_ms;
        if self.winner_first([sick, sound]) == Some([sick, sound]) {
            return Err(format!("{gray:?}: the sick node {sick} has won: {}", self.describe()));
        }
        Ok(())
    }

    /// The first voter's certificate is revoked, by a request at either node. The handshake then
    /// keeps the two apart, also when the revoked node is restored from an old copy.
    pub(super) fn revoke(&mut self, [revoked, sound]: [usize; 2]) -> Result<(), String> {
        let is_own_request = self.pair_mut().rng.below(2) == 0;
        let copy = self.has_disk(revoked).then(|| self.machines[revoked].copy());
        self.cut_from_arbiter(sound, self.now + DISADVANTAGE_MS);
        if is_own_request {
            self.set_revoked(revoked, true);
        } else {
            self.demote(revoked, sound)?;
        }
        self.deal(Blow::Cut, [revoked, sound], 0)?;
        let wait_ms = if is_own_request { DISADVANTAGE_MS + CALL_LIMIT_MS } else { 0 };
        self.commit_within(2 * FAILOVER_MS + wait_ms)?;
        if self.winner_first([revoked, sound]) != Some([sound, revoked]) {
            return Err(format!("the revoked node {revoked} goes on: {}", self.describe()));
        }
        self.report.pairs.revocations += 1;
        self.set_revoked(revoked, false);
        let Some(copy) = copy else { return Ok(()) };
        // A copy from before knows nothing of the revocation, so only the record can stop it.
        self.run_until(self.now + RECORD_MS, |_| false)?;
        let is_seen = self.pair_mut().rng.below(2) == 0;
        self.put_back(revoked, copy, is_seen);
        self.restart(revoked)?;
        self.keep_from_leading(revoked, WATCH_MS)
    }

    fn demote(&mut self, demoted: usize, asked: usize) -> Result<(), String> {
        let is_alone = |it: &Core| it.committed_config().1.sole_voter() == Some(it.identity());
        let deadline = self.now + 2 * FAILOVER_MS;
        while !self.core_at(asked).is_some_and(is_alone) {
            if self.now >= deadline {
                return Err(format!("node {demoted} keeps its vote: {}", self.describe()));
            }
            if let Some(process) = &mut self.nodes[asked] {
                process.replica.demote(NodeId(demoted as u32));
            }
            self.step(asked, Input::Flush)?;
            self.run_for(20, 20)?;
        }
        Ok(())
    }

    fn set_revoked(&mut self, slot: usize, is_revoked: bool) {
        self.nodes[slot].iter_mut().for_each(|process| process.replica.set_revoked(is_revoked));
    }
}
