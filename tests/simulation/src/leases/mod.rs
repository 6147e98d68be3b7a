//! Current reads under read leases, in a third of the seeds.
//!
//! `readers` come and go, so that leases are granted, renewed and released beside all faults.
//! `staleness` judges every moment at which a reader could begin, and `answers` how long a node
//! holds back a report of a commit. In the other seeds no lease may show anywhere.

mod answers;
mod readers;
mod staleness;

use quorate_kit::Random;
use quorate_replica::epoch::Epoch;
use quorate_replica::replica::{Input, LEASE_MS, LeaseMessage, Output, PeerMessage};

use crate::bugs::Planted;
use crate::options::{Mix, Options};
use crate::rng::seeded;
use crate::world::World;
use answers::Awaited;
use readers::Demand;
use staleness::{Shown, Staleness};

/// One in this many seeds has current readers.
const ONE_IN: u64 = 3;

/// Half of the restarts and recoveries take at most this long, ms, so that they meet the leases of
/// the dead.
const HURRY_MS: u64 = 40;

/// One in this many renewals finds its holder paused, in seeds with pauses.
const PAUSED_EACH: u64 = 100;

/// The current readers of a run, and their judge. They have random numbers of their own.
pub(crate) struct Leases {
    rng: Random,
    demand: Demand,
    /// Mean time for which a process has readers, ms.
    spell_ms: u64,
    staleness: Staleness,
}

/// What the judges know of one process.
#[derive(Default)]
pub(crate) struct Reading {
    /// Until then it has readers, in the world's time.
    readers_until: u64,
    /// When its readers come back; none while they are there.
    back_at: Option<u64>,
    shown: Option<Shown>,
    awaited: Awaited,
}

impl Leases {
    /// Fits the mix to leases if the seed has them. The budgets of the other planted bugs are those
    /// of runs without them.
    pub(crate) fn of(seed: u64, mix: &mut Mix, options: &Options) -> Option<Self> {
        let mut rng = seeded(seed.rotate_left(44));
        let is_drawn = rng.below(ONE_IN) == 0;
        if !options.leases && !options.bug.map_or(is_drawn, Planted::needs_leases) {
            return None;
        }
        // Otherwise most seeds of its budget would have no recovery.
        if options.bug == Some(Planted::RecoveryIgnoresLeases) {
            mix.lose_majority();
        }
        // Expiry has a bound of its own on the rates of clocks.
        mix.fit_clocks_to_leases(rng.below(2) == 0 && !options.expiry);
        let spell_ms = *rng.pick(&[300, 1_500, 10_000]);
        Some(Self { rng, demand: Demand::Changing, spell_ms, staleness: Staleness::default() })
    }
}

impl World {
    /// The wait before a restart or a recovery.
    pub(crate) fn hurried(&mut self, wait_ms: u64) -> u64 {
        let Some(leases) = &mut self.leases else { return wait_ms };
        if leases.rng.below(2) == 0 { leases.rng.between(1, HURRY_MS) } else { wait_ms }
    }

    /// Precedes each step of a process.
    pub(crate) fn note_input(&mut self, slot: usize, input: &Input) {
        if let (Some(_), Some(process)) = (&self.leases, &mut self.nodes[slot]) {
            process.reading.awaited.note(input, process.clock.local(self.now));
        }
    }

    /// Follows each step of a process, before its outputs are carried out.
    pub(crate) fn attend_leases(
        &mut self,
        slot: usize,
        is_iteration_over: bool,
        out: &mut Vec<Output>,
    ) -> Result<(), String> {
        if self.leases.is_none() {
            return self.check_no_lease(slot, out);
        }
        self.judge_staleness(slot, out)?;
        self.judge_answers(slot, is_iteration_over, out)?;
        out.iter().for_each(|output| self.pause_at_renewal(output));
        out.retain(|output| !readers::is_for_reporter(output));
        self.check_grants_ended(slot, out)
    }

    /// Pauses a holder whose renewal is on its way, so that this is out of date when it is read.
    fn pause_at_renewal(&mut self, output: &Output) {
        let Output::Send { to, message: PeerMessage::Lease(LeaseMessage::Renewed { .. }) } = output
        else {
            return;
        };
        let slot = to.node.0 as usize;
        let is_spared = self.calm || self.mix.pause_every_ms == 0 || self.in_core(slot);
        if !is_spared
            && !self.is_paused(slot)
            && let Some(leases) = &mut self.leases
            && leases.rng.below(PAUSED_EACH) == 0
        {
            let length = leases.rng.between(LEASE_MS / 2, 2 * LEASE_MS);
            self.pause_for(slot, length);
        }
    }

    /// A cluster without current readers pays nothing, except for the wait of a new epoch.
    fn check_no_lease(&self, slot: usize, out: &[Output]) -> Result<(), String> {
        let Some(process) = &self.nodes[slot] else { return Ok(()) };
        // A survivor that restarts from its epoch's first checkpoint waits again, under any leader.
        let may_wait = process.stamp.epoch != Epoch::default() && self.mix.disks;
        let is_wait = |said: &LeaseMessage| {
            matches!(
                said,
                LeaseMessage::Report { is_waiting: true, .. } | LeaseMessage::Covered { .. }
            )
        };
        let is_of_leases = |output: &&Output| match output {
            Output::Send { message: PeerMessage::Lease(said), .. } => !(may_wait && is_wait(said)),
            Output::Lease { .. } => true,
            Output::Checkpoint(checkpoint) => !checkpoint.head.holders.is_empty(),
            _ => false,
        };
        if let Some(output) = out.iter().find(is_of_leases) {
            return Err(format!("no node has current readers, and {slot} says {output:?}"));
        }
        let is_new = |output: &Output| matches!(output, Output::Stamp { .. });
        let is_first = process.stamp.epoch == Epoch::default() && !out.iter().any(is_new);
        let replica = &process.replica;
        if is_first && replica.core().is_some() && replica.acknowledged() < replica.applied() {
            return Err(format!("no node has current readers, and {slot} waits for a lease"));
        }
        Ok(())
    }
}
