//! What befalls the arbiters in the storm. Must never take a record that a node needs because its
//! peer has lost its data: only `recover` would help then.

use quorate_replica::replica::Record;

use super::PairEvent;
use crate::world::{Event, World};

/// One kind of fault, and the mean time between two of them, ms.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Mishap {
    kind: Kind,
    every_ms: u64,
}

#[derive(Clone, Copy, Debug)]
enum Kind {
    /// It crashes, and comes back with its record.
    Crash,
    /// One node cannot reach it for a while.
    Cut,
    /// It loses its record.
    Loss,
    /// Its record is copied, or restored from the copy.
    Copy,
    /// One node or all get another arbiter, or none.
    Setting,
}

/// Each kind with the bounds of its mean time, ms.
const KINDS: [(Kind, u64, u64); 5] = [
    (Kind::Crash, 1_000, 5_000),
    (Kind::Cut, 1_000, 5_000),
    (Kind::Loss, 1_500, 8_000),
    (Kind::Copy, 200, 1_500),
    (Kind::Setting, 1_000, 6_000),
];

impl World {
    /// Switches each kind on in half of the seeds.
    pub(crate) fn plan_mishaps(&mut self) {
        for (kind, low_ms, high_ms) in KINDS {
            if let Some(pair) = &mut self.pair
                && pair.rng.below(2) == 0
            {
                let every_ms = pair.rng.between(low_ms, high_ms);
                self.plan_mishap(Mishap { kind, every_ms });
            }
        }
    }

    /// The arbiters are up, and all nodes reach them.
    pub(crate) fn heal_arbiters(&mut self) {
        let Some(pair) = &mut self.pair else { return };
        pair.arbiters.iter_mut().for_each(|arbiter| arbiter.down_until = 0);
        pair.ways.iter_mut().for_each(|way| way.cut_until = 0);
    }

    pub(super) fn befall(&mut self, mishap: Mishap) -> Result<(), String> {
        if self.calm {
            return Ok(());
        }
        self.plan_mishap(mishap);
        let is_record_needed = self.is_record_needed();
        let (now, count, pair) = (self.now, self.mix.ranks.len(), self.pair_mut());
        let (slot, until) = (pair.rng.index(count), now + pair.rng.between(20, 2_500));
        let at = pair.ways[slot].arbiter.unwrap_or(0);
        match mishap.kind {
            Kind::Crash => self.crash_arbiter(at, until),
            Kind::Cut => self.cut_from_arbiter(slot, until),
            Kind::Loss | Kind::Copy | Kind::Setting if is_record_needed => {}
            Kind::Loss => self.lose_record(at),
            Kind::Copy if pair.rng.below(3) == 0 => self.copy_record(at),
            Kind::Copy => self.restore_record(at),
            Kind::Setting => {
                let arbiter = *pair.rng.pick(&[Some(0), Some(0), Some(1), None]);
                let slots = if pair.rng.below(2) == 0 { slot..slot + 1 } else { 0..count };
                return slots.into_iter().try_for_each(|slot| self.set_arbiter(slot, arbiter));
            }
        }
        Ok(())
    }

    pub(super) fn crash_arbiter(&mut self, at: usize, until: u64) {
        self.pair_mut().arbiters[at].down_until = until;
        self.report.pairs.arbiter_crashes += 1;
        self.note(|| format!("arbiter {at} is down until {until}"));
    }

    pub(super) fn cut_from_arbiter(&mut self, slot: usize, until: u64) {
        self.pair_mut().ways[slot].cut_until = until;
        self.report.pairs.arbiter_cuts += 1;
        self.note(|| format!("node {slot} reaches no arbiter until {until}"));
    }

    pub(super) fn lose_record(&mut self, at: usize) {
        self.pair_mut().arbiters[at].content.clear();
        self.report.pairs.records_lost += 1;
        self.note(|| format!("arbiter {at} loses its record"));
    }

    pub(super) fn copy_record(&mut self, at: usize) {
        let arbiter = &mut self.pair_mut().arbiters[at];
        arbiter.copy = arbiter.content.clone();
    }

    /// Restores an earlier round of the present register. Only the processes that have seen the
    /// present round can notice that.
    pub(super) fn restore_record(&mut self, at: usize) {
        let arbiter = &self.pair().arbiters[at];
        let copy = Record::parse(&arbiter.copy).ok();
        let (Some(old), Some(new)) = (copy, arbiter.record()) else { return };
        // Marks come and go within a round, so no node could miss one.
        let is_same_round = (old.epoch, old.round) == (new.epoch, new.round);
        if old.round.register != new.round.register || is_same_round || arbiter.is_restored() {
            return;
        }
        let knows = |slot: &usize| {
            self.nodes[*slot].as_ref().is_some_and(|it| it.asking.seen == Some(new.round))
        };
        let knowing = (0..self.nodes.len()).filter(knows).map(|slot| (slot, self.lives[slot]));
        let restored = Some((new.round.register, knowing.collect()));
        let arbiter = &mut self.pair_mut().arbiters[at];
        (arbiter.content, arbiter.restored) = (arbiter.copy.clone(), restored);
        self.report.pairs.records_restored += 1;
        self.note(|| format!("arbiter {at} is restored to {:?}", old.round));
    }

    fn plan_mishap(&mut self, mishap: Mishap) {
        let wait = 1 + self.pair_mut().rng.below(2 * mishap.every_ms);
        self.after(wait, Event::Pair(PairEvent::Strike(mishap)));
    }
}
