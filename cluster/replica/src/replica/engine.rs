//! The replica's hold on its engine, which it lends out for long work.
//!
//! The thread that steps the replica also sends the heartbeats, so it must not work for long, nor
//! wait for the engine's lock. Work that takes longer than a limit becomes a [`Job`](super::Job)
//! for another thread, and so does the rest of an iteration that has done that much in small steps.
//! Until the job is done the engine is *lent*: the replica takes part in consensus as always, and
//! knows its state only as it was when the job began.
//!
//! Invariant: the replica does not use a lent engine. Debug builds and the simulator assert it.

use std::ops::{Deref, Range};

use quorate_consensus::Ticks;
use quorate_engine::{Applier, Index};

/// Work is overdue after this long, ms, and [`SLOWER_MAX`] times its estimate.
const OVERDUE_MS: Ticks = 5_000;

/// A machine that takes this many times as long as estimated is taken to make no progress.
const SLOWER_MAX: u64 = 20;

/// See the module.
#[derive(Debug)]
pub(super) struct Engine {
    applier: Applier,
    loan: Option<Loan>,
    /// The most work of one step, us; no limit if the driver takes no jobs.
    limit_us: u64,
    /// The work of this iteration so far, us.
    spent_us: u64,
}

#[derive(Debug)]
struct Loan {
    applied: Index,
    used_bytes: u64,
    /// From the beginning of the work until it is overdue; none for a mere rest.
    time: Option<Range<Ticks>>,
    /// The driver gets no job before this time.
    pause_end: Option<Ticks>,
}

/// The time within which work of this estimate that begins now has to end.
pub(super) fn time_for(now: Ticks, effort_us: u64) -> Range<Ticks> {
    now..now.saturating_add(OVERDUE_MS + effort_us / 1_000 * SLOWER_MAX)
}

impl Engine {
    pub(super) fn new(applier: Applier) -> Self {
        Self { applier, loan: None, limit_us: u64::MAX, spent_us: 0 }
    }

    /// Sets the most work of one step, and returns the limit before.
    pub(super) fn limit(&mut self, limit_us: u64) -> u64 {
        std::mem::replace(&mut self.limit_us, limit_us)
    }

    /// The newest log index that the replica knows to be applied. Between steps it is visible too.
    pub(super) fn applied(&self) -> Index {
        self.loan.as_ref().map_or_else(|| self.applier.applied(), |loan| loan.applied)
    }

    /// [`Applier::used_bytes`] at that log index.
    pub(super) fn used_bytes(&self) -> u64 {
        self.loan.as_ref().map_or_else(|| self.applier.used_bytes(), |loan| loan.used_bytes)
    }

    pub(super) fn is_lent(&self) -> bool {
        self.loan.is_some()
    }

    /// From the beginning of the engine's long work until that is overdue.
    pub(super) fn time_of_work(&self) -> Option<Range<Ticks>> {
        self.loan.as_ref()?.time.clone()
    }

    /// Whether the driver runs jobs.
    pub(super) fn takes_jobs(&self) -> bool {
        self.limit_us < u64::MAX
    }

    /// Whether this much work is too long for a step.
    pub(super) fn is_long(&self, effort_us: u64) -> bool {
        effort_us > self.limit_us
    }

    /// Whether the iteration has done enough work, and should end.
    pub(super) fn needs_rest(&self) -> bool {
        self.spent_us > self.limit_us
    }

    /// Counts work of this iteration.
    pub(super) fn spend(&mut self, effort_us: u64) {
        self.spent_us = self.spent_us.saturating_add(effort_us);
    }

    pub(super) fn end_iteration(&mut self) {
        self.spent_us = 0;
    }

    /// Lends the engine for work of this estimate, or for a rest.
    pub(super) fn lend(&mut self, now: Ticks, effort_us: Option<u64>) {
        assert!(!self.is_lent(), "the engine is lent twice");
        let (applied, used_bytes) = (self.applied(), self.used_bytes());
        let time = effort_us.map(|effort_us| time_for(now, effort_us));
        self.loan = Some(Loan { applied, used_bytes, time, pause_end: None });
    }

    /// Leaves the engine alone for this long. A rest must follow.
    pub(super) fn pause(&mut self, now: Ticks, pause_ms: Ticks) {
        self.lend(now, None);
        self.loan.as_mut().expect("it was just lent").pause_end = Some(now + pause_ms);
    }

    pub(super) fn pause_end(&self) -> Option<Ticks> {
        self.loan.as_ref()?.pause_end
    }

    /// True once for each pause that is over.
    pub(super) fn end_pause(&mut self, now: Ticks) -> bool {
        self.loan.as_mut().is_some_and(|loan| loan.pause_end.take_if(|end| now >= *end).is_some())
    }

    pub(super) fn take_back(&mut self) {
        assert!(self.loan.take().is_some(), "an engine that was not lent comes back");
        self.end_iteration();
    }
}

impl Deref for Engine {
    type Target = Applier;

    fn deref(&self) -> &Applier {
        debug_assert!(!self.is_lent(), "the replica would wait for its lent engine");
        &self.applier
    }
}
