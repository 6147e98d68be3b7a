//! After the storm a share of the seeds meets one gray failure by itself, under load.
//!
//! * Each of the sound nodes commits *while it lasts*, and `health` judges all nodes.
//! * A slow leader hands over to a faster node, and the next one does not within a minute.
//! * Nodes that are equally slow keep their leader.
//! * A request that only takes long to arrive moves no leader.

use quorate_consensus::{Core, NodeId, Role};
use quorate_kit::Random;
use quorate_replica::replica::{Output, PeerMessage, Phase};

use crate::gray::{Gray, LATE_MS, STALL_MS};
use crate::health::ANSWER_MS;
use crate::node::Process;
use crate::rng::seeded;
use crate::world::{Event, World};

/// One in this many seeds has a trial.
const ONE_IN: u64 = 3;

/// The time until the sound nodes commit, beyond [`STALL_MS`]: an election, and leases, ms.
const ELECTION_MS: u64 = 2_000;

/// How long a failure lasts: long enough for `health` to judge, and for a slow leader to go, ms.
const TRIAL_MS: u64 = ANSWER_MS + 4_000;

/// At the end of a trial each sound node has committed within this time, ms.
const RECENT_MS: u64 = 4_000;

/// The least time between two handovers for slowness, ms.
const QUIET_MS: u64 = 60_000;

/// Whether a leader tells its peers that the quiet time begins now.
pub(crate) fn announces_handover(output: &Output) -> bool {
    let Output::Send { message: PeerMessage::Slowness(report), .. } = output else { return false };
    u64::from(report.quiet_ms) == QUIET_MS
}

impl World {
    /// Runs a trial, if the seed says so.
    pub(crate) fn try_gray(&mut self, seed: u64) -> Result<(), String> {
        let mut rng = seeded(seed.rotate_left(28));
        let is_doubled = self.nodes.iter().skip(self.nodes.len() / 2).any(Option::is_some);
        let is_leaving = |process: &Process| process.replica.phase() == Phase::Stopping;
        // Clients run only where there is an application.
        let has_clients = self.mix.bare == 0 && self.pair.is_none();
        if rng.below(ONE_IN) > 0
            || !has_clients
            || is_doubled
            || self.nodes.iter().flatten().any(is_leaving)
        {
            return Ok(());
        }
        // The storm may have planned a partition's end, which would heal everything.
        self.run_until(self.now + 6_000, |_| false)?;
        self.become_whole()?;
        let usual_ms = std::mem::replace(&mut self.mix.transaction_every_ms, 30);
        self.gray.is_on_trial = true;
        self.start_clients();
        match rng.below(12) {
            0 => self.try_slow_request()?,
            1 => self.try_lost_quorum()?,
            2..=3 if self.mix.is_sync => self.try_equal_disks()?,
            4 if self.mix.is_sync => self.try_hung_followers()?,
            _ => self.try_one_machine(&mut rng)?,
        }
        self.report.gray_trials += 1;
        self.gray.is_on_trial = false;
        self.rolling.is_on = false;
        self.mix.transaction_every_ms = usual_ms;
        self.after(0, Event::Heal);
        self.run_until(self.now + 1, |_| false)?;
        self.become_whole()
    }

    fn try_one_machine(&mut self, rng: &mut Random) -> Result<(), String> {
        let is_leader = rng.below(2) == 0;
        let Some(slot) = self.half_breakable(is_leader) else { return Ok(()) };
        let gray = *rng.pick(&Gray::all());
        // The storm may have caused a handover already, and some clocks are slow.
        let is_quiet = self.gray.handed_over_at.is_some_and(|at| self.now < at + 2 * QUIET_MS);
        self.half_break(slot, gray);
        let late_ms = if gray == Gray::Late { 4 * LATE_MS } else { 0 };
        let limit_ms = STALL_MS + ELECTION_MS + late_ms + 20 * self.mix.delay_ms;
        let named = |what| format!("{gray:?} at {slot}: {what}");
        self.commit_within(limit_ms).map_err(named)?;
        self.go_on(TRIAL_MS)?;
        self.expect_commits_without(slot).map_err(named)?;
        let is_voter = |core: &Core| core.config().rank_of(core.identity()) > 0;
        if gray == Gray::SmallPackets && self.core_at(slot).is_some_and(is_voter) {
            self.expect_named_as_stalled(slot)?;
        }
        let is_slow = gray == Gray::Starved || gray == Gray::SlowDisk && self.waits_for_disk(slot);
        if is_leader && is_slow && !is_quiet {
            self.expect_one_handover(slot, gray).map_err(named)?;
        }
        Ok(())
    }

    /// Lets the clients work for this long.
    pub(crate) fn go_on(&mut self, length_ms: u64) -> Result<(), String> {
        let end = self.now + length_ms;
        while self.now < end {
            self.rolling.begin_load(self.report.acknowledged);
            self.run_until(end.min(self.now + 500), |_| false)?;
        }
        Ok(())
    }

    /// Each node but this one has had a commit decided lately.
    pub(crate) fn expect_commits_without(&self, broken: usize) -> Result<(), String> {
        let is_idle = |slot: &usize| {
            let process = self.nodes[*slot].as_ref();
            *slot != broken && process.is_some_and(|it| it.watch.answered_at + RECENT_MS < self.now)
        };
        match (0..self.nodes.len()).find(is_idle) {
            Some(slot) => {
                Err(format!("the sound node {slot} does not commit: {}", self.describe()))
            }
            None => Ok(()),
        }
    }

    fn waits_for_disk(&self, slot: usize) -> bool {
        self.mix.is_sync && self.nodes[slot].as_ref().is_some_and(|it| it.keeping.is_some())
    }

    fn leading_slot(&self) -> Option<usize> {
        let leads = |core: &Core| core.role() == Role::Leader;
        (0..self.nodes.len()).find(|slot| self.core_at(*slot).is_some_and(leads))
    }

    /// The slow node has given up the lead. Its successor becomes slow in its place, and stays.
    fn expect_one_handover(&mut self, slow: usize, gray: Gray) -> Result<(), String> {
        // The others may all be older releases, which do not say how fast they are.
        if self.upgrades.is_some() {
            return Ok(());
        }
        let Some(successor) = self.leading_slot().filter(|leader| *leader != slow) else {
            return Err(format!("the slow node keeps the lead: {}", self.describe()));
        };
        self.report.slow_handovers += 1;
        // Pauses may also cause an election, which no rule limits.
        if gray != Gray::SlowDisk {
            return Ok(());
        }
        self.heal_gray(None);
        self.half_break(successor, gray);
        self.expect_same_leader(TRIAL_MS)
    }

    fn expect_same_leader(&mut self, length_ms: u64) -> Result<(), String> {
        let term = |world: &World| world.core_at(world.leading_slot()?).map(Core::term);
        let before = term(self);
        self.go_on(length_ms)?;
        // A slow follower may keep up, and so could take over, only when the load ends.
        self.rolling.is_on = false;
        self.run_until(self.now + STALL_MS, |_| false)?;
        if before.is_none() || term(self) == before {
            return Ok(());
        }
        Err(format!("the leader of {before:?} had to stay: {}", self.describe()))
    }

    fn try_equal_disks(&mut self) -> Result<(), String> {
        let running: Vec<usize> =
            (0..self.nodes.len()).filter(|slot| self.nodes[*slot].is_some()).collect();
        if !running.iter().all(|slot| self.waits_for_disk(*slot)) {
            return Ok(());
        }
        for slot in running {
            self.half_break(slot, Gray::SlowDisk);
        }
        self.expect_same_leader(TRIAL_MS)
    }

    fn try_slow_request(&mut self) -> Result<(), String> {
        let Some(slot) = self.half_breakable(false).filter(|_| !self.mix.harsh) else {
            return Ok(());
        };
        self.gray.slow_down_next_entry(slot);
        self.expect_same_leader(3 * STALL_MS)
    }

    /// Entries reach no node but the leader. None may go on to call itself ready in vain.
    fn try_lost_quorum(&mut self) -> Result<(), String> {
        let Some(leader) = self.leading_slot() else { return Ok(()) };
        for slot in (0..self.nodes.len() / 2).filter(|slot| *slot != leader) {
            self.half_break(slot, Gray::SmallPackets);
        }
        self.go_on(TRIAL_MS)
    }

    /// The leader stays, since its entries arrive, and commits nothing.
    fn try_hung_followers(&mut self) -> Result<(), String> {
        self.gray.only_sound_disk = self.leading_slot();
        self.go_on(TRIAL_MS)?;
        self.gray.only_sound_disk = None;
        Ok(())
    }

    /// A leader or another node, without which the others are a quorum.
    fn half_breakable(&self, is_leader: bool) -> Option<usize> {
        (0..self.nodes.len()).find(|slot| {
            self.core_at(*slot).is_some_and(|core| (core.role() == Role::Leader) == is_leader)
                && self.can_lose(*slot)
        })
    }

    fn expect_named_as_stalled(&mut self, slot: usize) -> Result<(), String> {
        let node = NodeId(slot as u32);
        let is_named = |world: &World| {
            let mut processes = world.nodes.iter().flatten();
            // The end of a partition of the storm heals everything.
            !world.gray.is(slot, Gray::SmallPackets)
                || processes.any(|process| process.replica.stalled_followers() == [node])
        };
        self.rolling.is_on = false;
        // The stalled node may ask for another leader, which then measures anew.
        self.run_until(self.now + 3 * STALL_MS, is_named)?;
        if is_named(self) {
            return Ok(());
        }
        Err(format!("no leader counts {slot} as stalled: {}", self.describe()))
    }
}
