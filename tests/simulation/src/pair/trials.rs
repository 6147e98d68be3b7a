//! After the storm, a pair that is ready meets one fault at a time, under load.
//!
//! * After one fault a node commits again within a second, plus the delays of network and disks.
//! * Without its arbiter the pair goes on under the same leader, and both nodes warn.
//! * After each trial both nodes become voters again, and the arbiter is armed for them.

use quorate_consensus::{Core, NodeId};
use quorate_replica::admin::AdminRequest;
use quorate_replica::replica::{Input, Phase};

use super::arbiter::CALL_LIMIT_MS;
use crate::disks::Loss;
use crate::faults::SILENCE_MS;
use crate::gray::{Gray, LATE_MS, STALL_MS};
use crate::node::Process;
use crate::upgrades::Release;
use crate::world::{Event, World};

const TRIALS: usize = 3;

/// The storm has planned nothing, such as the end of a partition, for later than this, ms.
const AFTERMATH_MS: u64 = 6_000;

/// The promised time until a node commits again, by the slowest clock, ms.
pub(super) const FAILOVER_MS: u64 = 1_000;

/// A stalled follower probes the arbiter, and leaves the claim to its leader for a moment, ms.
const FOLLOWER_MS: u64 = 500;

/// The messages and the syncs that may follow each other until then.
const HOPS: u64 = 10;

/// How long a disk may give no answer before its node counts as stuck, ms.
const OVERDUE_MS: u64 = 2_000;

/// The same at most, for a disk that has just been as slow: three times its last write, ms.
const OVERDUE_AGAIN_MS: u64 = 9_000;

/// How long a node that has started waits for the other one, ms.
const START_MS: u64 = 1_000;

/// How long a whole pair may take until it is ready, ms.
pub(super) const READY_MS: u64 = 10_000;

/// One fault of a voter.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Blow {
    Kill,
    /// It is killed, and starts again at once.
    Restart,
    /// It is told to stop, and killed while it waits for the other one.
    Stop,
    /// Both are killed, and only the other one starts again.
    Blackout,
    Pause,
    /// The link between the voters breaks, and stays down.
    Cut,
    /// Nothing passes between them, and no end is told.
    Silence,
    /// Nothing passes from this voter to the other.
    OneWay,
    /// Its disk refuses writes.
    FullDisk,
    /// Its disk gives no answer.
    HungDisk,
    /// The same, right after a slow write.
    HungAgain,
    /// Its machine is half broken.
    Gray(Gray),
}

const OF_LINKS: [Blow; 3] = [Blow::Cut, Blow::Silence, Blow::OneWay];

impl World {
    /// Runs the trials, if the run has a pair and its operators have left two nodes.
    pub(crate) fn try_pair(&mut self) -> Result<(), String> {
        if self.pair.is_none() {
            return Ok(());
        }
        self.run_for(AFTERMATH_MS, AFTERMATH_MS)?;
        self.become_whole()?;
        self.end_faults();
        self.pair_mut().is_on_trial = true;
        // Clients are quick, so that a gap is the pair's and not theirs.
        let usual_ms = std::mem::replace(&mut self.mix.transaction_every_ms, 5);
        for slot in 0..self.nodes.len() {
            self.set_arbiter(slot, Some(0))?;
        }
        for done in 0..=TRIALS {
            let Some(mut voters) = self.make_pair()? else { break };
            self.become_ready(voters)?;
            if done < TRIALS {
                voters.rotate_left(self.pair_mut().rng.index(2));
                self.try_once(voters)?;
            }
        }
        self.mix.transaction_every_ms = usual_ms;
        self.pair_mut().is_on_trial = false;
        Ok(())
    }

    pub(crate) fn start_clients(&mut self) {
        self.rolling.begin_load(self.report.acknowledged);
        for slot in 0..self.nodes.len() {
            self.after(1, Event::Client { slot, life: self.lives[slot] });
        }
    }

    fn try_once(&mut self, voters: [usize; 2]) -> Result<(), String> {
        self.start_clients();
        self.run_for(20, 500)?;
        let are_synced = self.mix.is_sync && voters.iter().all(|slot| self.has_disk(*slot));
        let oldest = self.release_between(voters[0], voters[1]);
        self.report.upgrades.mixed_trials += u64::from(oldest < Release::Current);
        match self.pair_mut().rng.below(23) {
            20.. if oldest == Release::Current && !self.mix.harsh => self.drop_one_way(voters)?,
            17 if !self.mix.harsh => self.pass_slow_entry(voters)?,
            18..=19 if oldest >= Release::Fifth => self.revoke(voters)?,
            0 => self.do_without_arbiter(voters)?,
            1 => self.restore_after_win(voters)?,
            2..=3 => self.meddle(voters)?,
            4..=5 => self.overrule(voters)?,
            6 if are_synced => self.damage_survivor(voters)?,
            7 => self.recover_both(voters)?,
            8 if are_synced => self.recover_after_damage(voters)?,
            9 if are_synced => self.restore_winner(voters)?,
            10 if are_synced => self.restore_early_winner(voters)?,
            _ => self.fail_over(voters)?,
        }
        self.end_faults();
        self.rolling.is_on = false;
        self.become_whole()
    }

    /// One voter fails, and sometimes again while it gets its rank back.
    fn fail_over(&mut self, voters: [usize; 2]) -> Result<(), String> {
        let blow = self.choose_blow(voters);
        self.survive(blow, voters)?;
        self.run_for(0, 1_500)?;
        let Some([winner, loser]) = self.winner_first(voters) else { return Ok(()) };
        match self.pair_mut().rng.below(4) {
            0 if self.has_disk(winner) => return self.survive(Blow::Restart, [winner, loser]),
            0..=1 => return Ok(()),
            _ => {}
        }
        self.end_faults();
        let returns = |world: &World| world.core_at(winner).and_then(|it| it.config().pair());
        self.run_until(self.now + READY_MS, |world| returns(world).is_some())?;
        if returns(self).is_none() {
            return Ok(()); // some images take longer
        }
        self.run_for(0, 4 * self.mix.delay_ms)?;
        self.report.pairs.failed_at_return += 1;
        let second = self.choose_blow([loser, winner]);
        // A write that was refused for a while has taken that long, too.
        let was_slow = matches!(blow, Blow::HungDisk | Blow::FullDisk);
        let hangs_again = was_slow && second == Blow::HungDisk;
        self.survive(if hangs_again { Blow::HungAgain } else { second }, [loser, winner])
    }

    fn choose_blow(&mut self, [victim, other]: [usize; 2]) -> Blow {
        let mut blows = vec![Blow::Kill, Blow::Restart, Blow::Stop, Blow::Pause];
        blows.extend(OF_LINKS);
        // Surviving a half-broken machine needs tentative claims and reports of progress.
        if self.release_between(victim, other) >= Release::Fifth {
            blows.extend(Gray::OLDER.map(Blow::Gray));
        }
        blows.extend(self.has_disk(other).then_some(Blow::Blackout));
        blows.extend(self.has_disk(victim).then_some(Blow::HungDisk));
        blows.extend((self.has_disk(victim) && self.mix.is_sync).then_some(Blow::FullDisk));
        *self.pair_mut().rng.pick(&blows)
    }

    /// Strikes the first voter.
    ///
    /// # Errors
    /// No transaction that began afterwards was acknowledged in time.
    pub(super) fn survive(&mut self, blow: Blow, voters: [usize; 2]) -> Result<(), String> {
        let own_ms = match blow {
            Blow::HungDisk => FAILOVER_MS + OVERDUE_MS,
            Blow::HungAgain => FAILOVER_MS + OVERDUE_AGAIN_MS,
            Blow::Blackout => FAILOVER_MS + START_MS,
            // A winner whose packets are late hears the arbiter late too.
            Blow::Restart => {
                FAILOVER_MS + self.gray.lateness_ms(voters[0]) + self.backlog_ms(voters, 0)
            }
            Blow::Gray(Gray::Mute) => FAILOVER_MS,
            Blow::Gray(Gray::Late) => FAILOVER_MS + 4 * LATE_MS + self.backlog_ms(voters, LATE_MS),
            Blow::Gray(_) => FAILOVER_MS + STALL_MS + FOLLOWER_MS,
            _ => FAILOVER_MS,
        };
        let delays_ms = HOPS * (self.mix.delay_ms + self.mix.sync_ms);
        let limit_ms = own_ms * 1_000 / (1_000 - self.mix.drift) + delays_ms;
        self.deal(blow, voters, limit_ms)?;
        let took_ms = self.commit_within(limit_ms).map_err(|what| format!("{blow:?}: {what}"))?;
        let counts = &mut self.report.pairs;
        counts.failovers += 1;
        counts.over_half_a_second += u64::from(took_ms > 500);
        Ok(())
    }

    /// How long the link may take for the entries that the first voter lacks. A voter that is back
    /// at once stays in the pair, and commits wait for those as they would have without its fault.
    /// So does one whose bytes are late by `late_ms`, since it still makes progress.
    fn backlog_ms(&self, voters: [usize; 2], late_ms: u64) -> u64 {
        let [own, other] = voters.map(|slot| self.core_at(slot).map_or(0, |core| core.last().0.0));
        let round_trip_ms = 2 * self.mix.delay_ms + self.mix.sync_ms + late_ms;
        let is_narrow = self.mix.append_bytes == 1; // one entry for each round trip
        if is_narrow { other.saturating_sub(own) * round_trip_ms } else { 0 }
    }

    pub(super) fn deal(
        &mut self,
        blow: Blow,
        [victim, other]: [usize; 2],
        length_ms: u64,
    ) -> Result<(), String> {
        self.note(|| format!("trial: {blow:?} of {victim}"));
        match blow {
            Blow::Kill => self.kill(victim),
            Blow::Restart => {
                self.kill(victim);
                self.dead.remove(&victim);
                self.restart(victim)?;
            }
            Blow::Stop => {
                self.step(victim, Input::Stop)?;
                self.run_for(0, 200)?;
                self.kill(victim);
            }
            Blow::Blackout => {
                self.kill(victim);
                self.crash(other, Loss::Killed);
                self.restart(other)?;
            }
            Blow::Pause => self.pause_for(victim, length_ms),
            Blow::Gray(gray) => {
                self.half_break(victim, gray);
                let (until, pair) = (self.now + 4 * SILENCE_MS, self.pair_mut());
                pair.troubled_until = pair.troubled_until.max(until);
            }
            Blow::FullDisk => self.refuse_writes(victim),
            Blow::HungDisk | Blow::HungAgain => self.machines[victim].hangs_until = u64::MAX,
            Blow::Cut | Blow::Silence | Blow::OneWay => {
                self.network.wall(victim, other);
                if blow != Blow::OneWay {
                    self.network.wall(other, victim);
                }
                let limit_ms = if blow == Blow::Cut { 1 } else { 4 * SILENCE_MS };
                self.break_link_within(victim, other, limit_ms);
                let (until, pair) = (self.now + limit_ms, self.pair_mut());
                pair.troubled_until = pair.troubled_until.max(until);
            }
        }
        Ok(())
    }

    /// The node stays dead until the trial ends.
    fn kill(&mut self, slot: usize) {
        let loss = self.loss_of(slot).unwrap_or(Loss::Killed);
        self.dead.insert(slot);
        self.crash(slot, loss);
    }

    /// Waits until a transaction is acknowledged that has not begun yet. Returns the time, ms.
    pub(crate) fn commit_within(&mut self, limit_ms: u64) -> Result<u64, String> {
        self.rolling.begin_load(self.report.acknowledged);
        let (since, first) = (self.now, self.history.count());
        let commits = |world: &World| world.history.has_acknowledged_from(first);
        self.run_until(since + limit_ms, commits)?;
        if commits(self) {
            return Ok(self.now - since);
        }
        Err(format!("nothing is committed for {limit_ms} ms: {}", self.describe()))
    }

    fn do_without_arbiter(&mut self, voters: [usize; 2]) -> Result<(), String> {
        let terms = |world: &World| voters.map(|slot| world.core_at(slot).map(Core::term));
        let before = terms(self);
        self.crash_arbiter(0, u64::MAX);
        // A node reads once a second.
        self.run_for(2 * CALL_LIMIT_MS, 2 * CALL_LIMIT_MS)?;
        self.commit_within(FAILOVER_MS)?;
        let warns = |slot: &usize| {
            let status = self.nodes[*slot].as_ref().and_then(|it| it.replica.status().arbiter);
            status.is_some_and(|status| !status.is_ready && status.trouble.is_some())
        };
        if terms(self) == before && voters.iter().all(warns) {
            return Ok(());
        }
        Err(format!("without its arbiter a pair elects, or does not warn: {}", self.describe()))
    }

    /// The arbiter forgets a win that both nodes have seen. The loser must not win as well, not
    /// even by a claim that arrives only then.
    fn restore_after_win(&mut self, voters: [usize; 2]) -> Result<(), String> {
        self.copy_record(0);
        let pair = self.pair_mut();
        pair.held_up = (pair.rng.below(2) == 0).then_some((voters[0], None));
        self.survive(Blow::Cut, voters)?;
        self.run_for(200, 1_500)?;
        self.restore_record(0);
        if let Some((_, Some(call))) = self.pair_mut().held_up.take() {
            self.serve(call)?;
        }
        self.run_for(1_500, 2_500)
    }

    /// An operator asks a voter for a change, just before or after the link fails.
    fn meddle(&mut self, voters: [usize; 2]) -> Result<(), String> {
        let rng = &mut self.pair_mut().rng;
        let (blow, is_link_first) = (*rng.pick(&OF_LINKS), rng.below(2) == 0);
        let (asked, node) = (*rng.pick(&voters), NodeId(*rng.pick(&voters) as u32));
        let (kind, rank) = (rng.below(4), rng.below(4) as u32);
        if is_link_first {
            self.deal(blow, voters, 0)?;
            self.run_for(0, 600)?;
        }
        match kind {
            0 => self.ask_as(asked, AdminRequest::SetRank { node, rank }, rank % 2 == 0)?,
            1 => self.ask(asked, AdminRequest::TransferLeadership { to: node })?,
            _ => self.step(asked, Input::Detach)?,
        }
        if !is_link_first {
            self.run_for(0, 5 * (self.mix.delay_ms + self.mix.sync_ms))?;
            self.deal(blow, voters, 0)?;
        }
        self.report.pairs.requests_at_cut += 1;
        self.run_for(500, 2_500)
    }

    /// A power cut damages the end of one log, and the other node starts only later.
    fn damage_survivor(&mut self, [damaged, dead]: [usize; 2]) -> Result<(), String> {
        self.dead.insert(dead);
        self.crash(dead, Loss::Power);
        self.crash(damaged, Loss::End);
        self.restart(damaged)?;
        self.run_for(1_500, 2_500)
    }

    pub(super) fn end_faults(&mut self) {
        self.heal_arbiters();
        for machine in &mut self.machines {
            machine.heal();
            machine.hangs_until = 0;
        }
        for slot in std::mem::take(&mut self.dead) {
            self.after(1, Event::Restart { slot });
        }
        self.after(0, Event::Heal);
    }

    /// The slots of the two voters. An operator first sets the ranks, if they are not a pair's.
    fn make_pair(&mut self) -> Result<Option<[usize; 2]>, String> {
        let running: Vec<usize> =
            (0..self.nodes.len()).filter(|slot| self.nodes[*slot].is_some()).collect();
        let [one, other, ..] = running[..] else { return Ok(None) };
        if let Some(voters) = self.core_at(one).and_then(|core| core.config().pair()) {
            return Ok(Some(voters.map(|voter| voter.node.0 as usize)));
        }
        // A link that breaks late would get these requests refused.
        self.run_until(self.pair().troubled_until + FAILOVER_MS, |_| false)?;
        self.become_whole()?;
        for slot in running {
            let (node, rank) = (NodeId(slot as u32), u32::from(slot <= other));
            self.ask(one, AdminRequest::SetRank { node, rank })?;
            self.become_whole()?;
        }
        Ok(Some([one, other]))
    }

    /// Waits until the arbiter is armed for these voters, and both say so.
    pub(super) fn become_ready(&mut self, voters: [usize; 2]) -> Result<(), String> {
        let is_ready = |world: &World| {
            let (pair, status) = (world.pair(), |it: &Process| it.replica.status().arbiter);
            let says_so = |slot: &usize| {
                let process = world.nodes[*slot].as_ref();
                let process = process.filter(|it| it.replica.phase() == Phase::Member);
                process.and_then(status).is_some_and(|it| it.is_ready && it.alone.is_none())
            };
            world.now > pair.troubled_until
                && world.has_settled(voters)
                && voters.iter().all(|slot| says_so(slot) && world.can_pair_lose(*slot))
        };
        self.run_until(self.now + READY_MS, is_ready)?;
        if is_ready(self) {
            return Ok(());
        }
        let record = self.pair().arbiters[0].record();
        Err(format!("the pair is not ready again, at {record:?}: {}", self.describe()))
    }

    /// Whether no election is due. A pair is ready even between a broken link and its election.
    fn has_settled(&self, [one, other]: [usize; 2]) -> bool {
        let is_linked = |slot: usize, peer| {
            let end = self.nodes[slot].as_ref().and_then(|it| it.up.get(&self.node_of(peer)));
            end.is_some_and(|end| self.network.is_up(end.link))
        };
        let is_settled = |slot, peer| is_linked(slot, peer) && self.leader_of(slot).is_some();
        is_settled(one, other) && is_settled(other, one)
    }

    /// The voters in the order of winner and loser, if one is alone.
    pub(super) fn winner_first(&self, [one, other]: [usize; 2]) -> Option<[usize; 2]> {
        let is_alone = |core: &Core| core.config().sole_voter() == Some(core.identity());
        [[one, other], [other, one]]
            .into_iter()
            .find(|it| self.core_at(it[0]).is_some_and(is_alone))
    }

    pub(crate) fn core_at(&self, slot: usize) -> Option<&Core> {
        self.nodes[slot].as_ref()?.replica.core()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::Options;

    #[test]
    fn a_trial_waits_for_the_election_that_an_earlier_fault_has_caused() -> Result<(), String> {
        let mut world = World::new(1, &Options { pair: true, ..Options::default() });
        world.calm_down();
        for slot in [0, 1] {
            world.restart(slot)?;
            world.set_arbiter(slot, Some(0))?;
        }
        world.become_ready([0, 1])?;
        world.break_link(0, 1, 20);
        world.become_ready([0, 1])?;
        world.start_clients();
        world.do_without_arbiter([0, 1])
    }

    mod slow {
        use super::*;

        /// Both nodes die just after one was given its rank. The winner has not applied that change
        /// when it begins to lead, and its peer's disk hangs as it returns.
        #[test]
        fn a_winner_keeps_the_arbiter_for_a_rank_that_it_has_only_logged() {
            let options = Options { pair: true, disks: true, upgrades: true, ..Options::default() };
            let (_, failure) = crate::run(10_029_466, &options);
            assert!(failure.is_none(), "{}", failure.unwrap());
        }
    }
}
