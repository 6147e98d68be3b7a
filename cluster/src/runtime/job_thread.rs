//! Long work beside the listener: the replica's jobs, and the work of other threads that keeps the
//! engine's lock for long.
//!
//! A job takes ten milliseconds or more, so each has a thread of its own. Other threads *borrow*
//! the engine: they wait until the replica has lent it, and do their work themselves.

use std::collections::VecDeque;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::Arc;
use std::thread::JoinHandle;

use quorate_consensus::Ticks;
use quorate_engine::Statistics;
use quorate_forks::Thread;
use tracing::warn;

use super::command::Command;
use super::shared::Shared;
use super::{LOG, Runtime};
use crate::replica::{Job, Worked};
use crate::slot::Slot;

/// The most work of one step of the replica, us. An iteration takes a few such steps at most, which
/// leaves room for a machine that is ten times as slow as estimated.
pub(super) const STEP_US: u64 = 10_000;

/// See the module.
#[derive(Default)]
pub(super) struct JobThread {
    thread: Option<JoinHandle<()>>,
    /// The threads that wait for the engine, with the estimates of their work.
    borrowers: VecDeque<(u64, Arc<Slot<bool>>)>,
    /// While the engine's lock may be taken for long: its figures from before.
    statistics: Option<Statistics>,
}

/// Gives a borrowed engine back, also after a panic.
struct Borrowed<'a>(&'a Shared);

impl Drop for Borrowed<'_> {
    fn drop(&mut self) {
        self.0.tell(Command::Worked(Ok(Worked::nothing())));
    }
}

impl Shared {
    /// Does work that takes the engine's lock for about this long, without stopping the listener.
    pub(super) fn with_engine<T>(&self, effort_us: u64, work: impl FnOnce() -> T) -> T {
        if effort_us <= STEP_US {
            return work();
        }
        let is_lent = Slot::new();
        let is_asked = self.tell_listener(Command::Borrow(effort_us, Arc::clone(&is_lent)));
        let _borrowed = (is_asked && is_lent.wait()).then(|| Borrowed(self));
        work()
    }
}

impl JobThread {
    pub(super) fn enqueue(&mut self, effort_us: u64, is_lent: Arc<Slot<bool>>) {
        self.borrowers.push_back((effort_us, is_lent));
    }

    /// Waits for the job that runs, and lets the borrowers go ahead.
    pub(super) fn end(&mut self) {
        if let Some(thread) = self.thread.take() {
            let _ = thread.join(); // it catches its panic
        }
        self.borrowers.drain(..).for_each(|(_, is_lent)| is_lent.fill(false));
    }
}

impl Runtime {
    /// Starts a job of the replica. Its result comes back as a command.
    pub(super) fn start_job(&mut self, job: Job) {
        if job.is_rest() {
            return self.shared.tell(Command::Worked(Ok(job.run(&self.applier))));
        }
        self.job_thread.statistics = Some(self.applier.database().statistics());
        let (applier, shared) = (self.applier.clone(), Arc::clone(&self.shared));
        let work = move || {
            let worked = catch_unwind(AssertUnwindSafe(|| job.run(&applier)));
            shared.tell(Command::Worked(worked));
        };
        match Thread::named("quorate-job").spawn(work.clone()) {
            Ok(thread) => self.job_thread.thread = Some(thread),
            Err(error) => {
                warn!(
                    target: LOG,
                    %error,
                    "cannot start a helper thread: long work runs on the event loop and delays \
                     heartbeats"
                );
                work();
            }
        }
    }

    /// The engine is back from long work.
    pub(super) fn job_ended(&mut self) {
        self.job_thread.thread = None;
        if self.job_thread.statistics.take().is_some() {
            self.compare_memory();
        }
    }

    /// Lends the engine to the next thread that waits for it, unless it is lent.
    pub(super) fn serve_borrowers(&mut self, now: Ticks) {
        // A lack of memory has no time limit, and their work may be what ends it.
        if self.replica.is_paused() {
            self.job_thread.borrowers.drain(..).for_each(|(_, is_lent)| is_lent.fill(false));
        }
        while !self.replica.is_working()
            && let Some((effort_us, slot)) = self.job_thread.borrowers.pop_front()
        {
            let is_lent = self.replica.lend(now, effort_us);
            self.job_thread.statistics = is_lent.then(|| self.applier.database().statistics());
            slot.fill(is_lent);
        }
    }

    /// Whether another thread may have the engine's lock for long.
    pub(super) fn is_engine_away(&self) -> bool {
        self.job_thread.statistics.is_some()
    }

    /// The engine's figures, without waiting for long work.
    pub(super) fn statistics(&self) -> Statistics {
        self.job_thread.statistics.clone().unwrap_or_else(|| self.applier.database().statistics())
    }
}
