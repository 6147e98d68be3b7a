//! The current readers of each process, and its threads that report commits by themselves.
//!
//! In the storm readers come and go. Once the cluster is calm they stay until every node holds a
//! lease. In half of the seeds they then stop, and every grant must end.

use quorate_replica::replica::{Input, LEASE_WAIT_MS, Output, Phase};

use crate::upgrades::Release;
use crate::world::{Event, World};

/// How long a replica keeps its lease after the last reader, ms.
const IDLE_MS: u64 = 3_000;

/// The longest time between two readers of a process, ms.
const READ_MS: u64 = 60;

/// The longest time for which readers stay away, ms. Some come back before their grant has ended.
const AWAY_MS: [u64; 3] = [100, 500, 2_000];

/// How long a calm cluster may take until every node holds a lease, ms. A holder that was slow gets
/// none for up to 32 s.
const GRANT_LIMIT_MS: u64 = 45_000;

/// How long it may take until every grant has ended, ms: by the slowest clock, and a lost release
/// is waited out.
const END_LIMIT_MS: u64 = (IDLE_MS + 2 * LEASE_WAIT_MS) * 9 / 8 + 500;

/// The tokens of reporting threads begin here, above those of readers.
const REPORTERS: u64 = 1 << 48;

/// Which processes have readers.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Demand {
    Changing,
    All,
    None,
    /// None for so long that every grant must have ended.
    Over,
}

/// True for the answer to an [`Input::Acknowledge`].
pub(super) fn is_for_reporter(output: &Output) -> bool {
    matches!(output, Output::Fresh { token, .. } if *token >= REPORTERS)
}

impl World {
    /// A thread of the process reads or reports, and another comes later.
    pub(crate) fn current_reader(&mut self, slot: usize, life: u64) -> Result<(), String> {
        let is_alive = self.lives[slot] == life && self.nodes[slot].is_some();
        let Some(leases) = self.leases.as_mut().filter(|_| is_alive) else { return Ok(()) };
        let (wait, reports) = (leases.rng.between(1, READ_MS), leases.rng.below(6) == 0);
        self.after(wait, Event::Reader { slot, life });
        let process = self.nodes[slot].as_ref().filter(|it| !it.ended && !self.is_paused(slot));
        let Some(process) = process else { return Ok(()) };
        if self.release_at(slot) < Release::Fourth {
            return Ok(()); // older releases have no current reads
        }
        if reports {
            let (token, index) = (REPORTERS + self.report.events, process.database.visible_index());
            return self.step(slot, Input::Acknowledge { token, index });
        }
        if self.has_readers(slot) { self.read_current(slot) } else { Ok(()) }
    }

    /// Lets the readers of a process come and go.
    fn has_readers(&mut self, slot: usize) -> bool {
        let (Some(leases), Some(process)) = (&mut self.leases, &mut self.nodes[slot]) else {
            return false;
        };
        if leases.demand != Demand::Changing {
            return leases.demand == Demand::All;
        }
        let (reading, now) = (&mut process.reading, self.now);
        if reading.back_at.take_if(|at| *at <= now).is_some() {
            reading.readers_until = now + leases.rng.below(2 * leases.spell_ms);
        }
        if reading.back_at.is_none() && reading.readers_until <= now {
            let longest = *leases.rng.pick(&AWAY_MS);
            reading.back_at = Some(now + leases.rng.below(longest));
            // A storm is too short for many idle times, so the last reader is dated back.
            process.replica.want_lease(process.clock.local(now).saturating_sub(IDLE_MS));
        }
        reading.back_at.is_none()
    }

    fn read_current(&mut self, slot: usize) -> Result<(), String> {
        let (Some(leases), Some(process)) = (&self.leases, &mut self.nodes[slot]) else {
            return Ok(());
        };
        if process.lease(self.now).is_some() {
            self.report.leases.reads_with += 1;
            process.replica.want_lease(process.clock.local(self.now));
            return self.step(slot, Input::Flush);
        }
        self.report.leases.reads_without += 1;
        let read = self.waits.read_current(leases.staleness.newest(self.recoveries.epoch()));
        self.step(slot, read)
    }

    /// Some processes that are about to die release their lease, as a dropped database does.
    pub(crate) fn abandon_sometimes(&mut self, slot: usize) -> Result<(), String> {
        let is_awake = !self.is_paused(slot);
        let (Some(leases), Some(process)) = (&mut self.leases, &mut self.nodes[slot]) else {
            return Ok(());
        };
        if leases.rng.below(4) > 0 || !is_awake {
            return Ok(());
        }
        process.replica.release_lease();
        self.feed(slot, Input::Flush)
    }

    /// From now on every process has readers, so that a lease that is stuck stays so.
    pub(crate) fn keep_readers(&mut self) {
        self.set_demand(Demand::All);
    }

    /// In a calm cluster every node with readers gets a lease, and none keeps one without them.
    pub(crate) fn prove_leases(&mut self) -> Result<(), String> {
        let Some(leases) = &mut self.leases else { return Ok(()) };
        let do_readers_stop = leases.rng.below(2) == 0;
        let lacks_lease = |world: &World| {
            let lacks = |slot: &usize| {
                let process = world.nodes[*slot].as_ref();
                let process = process.filter(|it| it.replica.phase() == Phase::Member);
                process.is_some_and(|it| it.lease(world.now).is_none())
            };
            (0..world.nodes.len()).find(lacks)
        };
        self.run_until(self.now + GRANT_LIMIT_MS, |world| lacks_lease(world).is_none())?;
        if let Some(slot) = lacks_lease(self) {
            return Err(format!("{slot} gets no lease in a calm cluster: {}", self.describe()));
        }
        if do_readers_stop {
            self.set_demand(Demand::None);
            self.run_until(self.now + END_LIMIT_MS, |_| false)?;
            self.set_demand(Demand::Over);
            // Only a checkpoint tells which grants a node knows.
            for slot in 0..self.nodes.len() {
                self.step(slot, Input::Checkpoint)?;
            }
        }
        self.set_demand(Demand::Changing);
        Ok(())
    }

    /// Judges the checkpoints that are made long after the last reader.
    pub(super) fn check_grants_ended(&mut self, slot: usize, out: &[Output]) -> Result<(), String> {
        if self.leases.as_ref().is_none_or(|leases| leases.demand != Demand::Over) {
            return Ok(());
        }
        for output in out {
            let Output::Checkpoint(checkpoint) = output else { continue };
            let holders = &checkpoint.head.holders;
            if !holders.is_empty() {
                return Err(format!("long after the last reader {slot} knows {holders:?}"));
            }
            self.report.leases.seen_ended += 1;
        }
        Ok(())
    }

    fn set_demand(&mut self, demand: Demand) {
        if let Some(leases) = &mut self.leases {
            leases.demand = demand;
        }
    }
}
