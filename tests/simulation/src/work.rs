//! Work takes time: the replica's jobs end after a while, some only after many election timeouts.
//!
//! The simulation's transactions are tiny, so its replicas get a tiny limit for one step. Then some
//! or most transactions go the way of a large one. A job runs either as soon as it is given or just
//! before its result comes back, since a real one changes the engine at any moment in between.
//! Now and then a node has no memory for a while, and its jobs apply nothing.

use quorate_kit::Random;
use quorate_replica::replica::{Input, Job, Worked};

use crate::rng::seeded;
use crate::world::{Event, World};

/// The limits of a step, us. The simulation's write sets are estimated at 5 to 20.
const STEPS_US: [u64; 4] = [8, 14, 40, 10_000];

/// The longest job, ms: five election timeouts.
const LONG_MS: u64 = 1_500;

/// The time of a job that makes no progress, ms. It is overdue after 5 s.
const STUCK_MS: u64 = 7_000;

/// How long the work of one seed takes. It has random numbers of its own.
pub(crate) struct Effort {
    rng: Random,
    pub(crate) step_us: u64,
    /// One job of so many is long.
    long_every: u64,
    /// The slot that last ran out of memory, and until when.
    shortage: (usize, u64),
}

/// A job on its way.
#[derive(Clone, Debug)]
pub(crate) enum Working {
    Due(Job),
    Done(Worked),
}

impl Effort {
    pub(crate) fn new(seed: u64) -> Self {
        let mut rng = seeded(seed.rotate_left(48));
        let step_us = *rng.pick(&STEPS_US);
        // Few jobs are left with the greatest limit: the schema changes.
        let long_every = if step_us > 1_000 { 2 } else { *rng.pick(&[100, 400, 2_000]) };
        Self { rng, step_us, long_every, shortage: (0, 0) }
    }

    fn lacks_memory(&mut self, slot: usize, now: u64) -> bool {
        if self.rng.below(2 * self.long_every) == 0 {
            self.shortage = (slot, now + self.rng.below(LONG_MS));
        }
        self.shortage.0 == slot && now < self.shortage.1
    }

    fn time_of(&mut self, job: &Job, is_calm: bool) -> u64 {
        if job.is_rest() {
            return 0;
        }
        if self.rng.below(self.long_every) > 0 {
            return self.rng.below(3);
        }
        let is_stuck = !is_calm && self.rng.below(10) == 0;
        if is_stuck { STUCK_MS } else { self.rng.between(LONG_MS / 10, LONG_MS) }
    }
}

impl World {
    /// The replica in this slot has a job.
    pub(crate) fn start_job(&mut self, slot: usize, job: Job) {
        let Some(process) = &self.nodes[slot] else { return };
        let wait = self.effort.time_of(&job, self.calm || !self.mix.core.is_empty());
        // The trials of a pair measure the wait for a failover, and no other.
        let wait = if self.is_on_trial() { wait.min(2) } else { wait };
        self.report.jobs += u64::from(!job.is_rest());
        self.report.long_jobs += u64::from(wait >= LONG_MS / 10);
        let may_fail = !self.calm && self.mix.core.is_empty() && !self.is_on_trial();
        let failed =
            job.without_memory().filter(|_| may_fail && self.effort.lacks_memory(slot, self.now));
        self.report.jobs_without_memory += u64::from(failed.is_some());
        let working = match (failed, self.effort.rng.below(2)) {
            (Some(failed), _) => Working::Done(failed),
            (_, 0) => Working::Due(job),
            _ => Working::Done(job.run(&process.database.applier())),
        };
        self.note(|| format!("node {slot} works for {wait} ms"));
        self.after(wait, Event::Worked { slot, life: self.lives[slot], working });
    }

    /// The time of a job is over, unless its process is gone or paused.
    pub(crate) fn end_job(
        &mut self,
        slot: usize,
        life: u64,
        working: Working,
    ) -> Result<(), String> {
        let process = self.nodes[slot].as_ref().filter(|_| self.lives[slot] == life);
        let Some(process) = process else { return Ok(()) };
        if process.paused_until > self.now {
            self.at(process.paused_until, Event::Worked { slot, life, working });
            return Ok(());
        }
        let worked = match working {
            Working::Due(job) => job.run(&process.database.applier()),
            Working::Done(worked) => worked,
        };
        self.step(slot, Input::Worked(worked))
    }
}
