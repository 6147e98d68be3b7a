//! Brings the wall clock to the replica, and the cluster's time to procedures, the sweeper and the
//! status.

use std::sync::Arc;
use std::time::Instant;

use quorate_consensus::Role;
use quorate_engine::Database;
use quorate_forks::Thread;

use super::command::Command;
use super::{Runtime, Shared};
use crate::admin::{AdminAnswer, AdminError};
use crate::health::Warning;
use crate::problem_kind::ProblemKind;
use crate::procedure::{CallBatch, CallError, CallRequest};
use crate::sweeper::{Order, Sweeper, Sweeping};
use crate::wire::READS_CLOCKS;

/// A clock that is further off is a problem, ms.
const SKEW_MAX_MS: u64 = 5_000;

#[derive(Debug, Default)]
pub(super) struct Timing {
    /// This node's clock at the last comparison, ms since the Unix epoch.
    own_ms: u64,
    /// The cluster's time then, if the clocks of a quorum were known.
    cluster_ms: Option<u64>,
    /// No quorum of the clocks agreed, so this one may be the right one.
    is_disputed: bool,
    /// The batches that wait for the cluster's time.
    waiting: Vec<CallBatch>,
}

impl Shared {
    /// Gives this node its sweeper, before it serves anybody.
    pub(crate) fn sweeper(self: &Arc<Self>, engine: &Database, options: Sweeping) -> Arc<Sweeper> {
        let node = Arc::downgrade(self);
        let ask = move || node.upgrade().into_iter().for_each(|it| it.tell(Command::AskClocks));
        let sweeper = Sweeper::of(engine, Order::Cluster(Box::new(ask)), options);
        self.post.get_or_init(|| Arc::clone(&sweeper.post));
        sweeper
    }
}

impl Runtime {
    #[inline(never)]
    pub(super) fn compare_clocks(&mut self) {
        let Some(post) = self.shared.post.get() else { return };
        let read_at = Instant::now();
        let (now, unix_ns) = (self.now(), post.options.clock.unix_ns());
        let time = self.replica.compare_clocks(now, unix_ns, &mut self.outputs);
        post.show(time, read_at);
        self.timing.own_ms = u64::try_from(unix_ns / 1_000_000).unwrap_or(0);
        self.timing.cluster_ms = time.about_ns.and(time.now_ms());
        let spread_ns = time.about_ns.zip(time.stamp_ns).map_or(0, |(a, b)| a.abs_diff(b));
        self.timing.is_disputed = spread_ns / 1_000_000 > SKEW_MAX_MS;
        self.timing.waiting.retain(|batch| self.replica.batch_context(batch.number).is_some());
        // This node's own clock counts only beside a release that tells none. A leader that hears
        // no quorum could not commit the batch now anyway, but might later, with a wrong time.
        if self.timing.waiting.is_empty() || time.now_ns.is_none() && self.do_all_tell_clocks() {
            return;
        }
        let now_ms = time.now_ms().unwrap_or(self.timing.own_ms);
        for mut batch in self.timing.waiting.drain(..) {
            if let Some(context) = self.replica.batch_context(batch.number) {
                batch.time_floor_ms = batch.time_floor_ms.max(now_ms);
                self.runner.run(context, batch);
            }
        }
    }

    /// Runs a batch of calls at the cluster's time. Right after a start it waits for that.
    pub(super) fn run_batch(&mut self, batch: CallBatch) {
        self.timing.waiting.push(batch);
        self.compare_clocks();
        if !self.timing.waiting.is_empty() {
            self.replica.want_clocks();
            self.compare_clocks();
        }
    }

    fn do_all_tell_clocks(&self) -> bool {
        let Some(transport) = &self.transport else { return false };
        self.connected.iter().all(|node| transport.reads(*node) & READS_CLOCKS != 0)
    }

    pub(super) fn clock_warnings(&self) -> Vec<Warning> {
        let Timing { own_ms, cluster_ms: Some(cluster_ms), .. } = self.timing else {
            return Vec::new();
        };
        let mut found = Vec::new();
        if own_ms.abs_diff(cluster_ms) > SKEW_MAX_MS {
            found.push(format!(
                "has a clock that is {} {} {}",
                in_words(own_ms.abs_diff(cluster_ms)),
                if own_ms > cluster_ms { "ahead of" } else { "behind" },
                match self.timing.is_disputed {
                    true =>
                        "another node's, and no majority agrees on the time. Check the clocks of \
                         all machines",
                    false =>
                        "the cluster's time. Compare the machines' clocks and correct the wrong \
                         one",
                }
            ));
        }
        let ahead_ms = self.replica.logged_time_ms().saturating_sub(cluster_ms);
        let leads = self.replica.core().is_some_and(|core| core.role() == Role::Leader);
        if leads && ahead_ms > SKEW_MAX_MS {
            found.push(format!(
                "has frozen the time that procedures see, because the log is {} ahead of the \
                 clocks. Check the clocks, then run `quorate member reset-clock`",
                in_words(ahead_ms)
            ));
        }
        found.into_iter().map(|text| Warning::new(ProblemKind::Clock, text)).collect()
    }

    /// Carries out `AdminRequest::ResetClock`. It travels to the leader as a call.
    pub(super) fn begin_clock_reset(&self, token: u64) -> Result<(), AdminError> {
        if !self.do_all_tell_clocks() {
            let what =
                "a node runs an older release that cannot reset the clock. Upgrade all nodes"
                    .to_owned();
            return Err(AdminError::Unsupported { what });
        }
        let (shared, node) = (Arc::clone(&self.shared), self.own);
        let reset = move || {
            let answer = match shared
                .call(CallRequest::clock_reset(), None, None)
                .and_then(|call| call.wait())
            {
                Ok(done) => AdminAnswer::Changed { index: done.index, node },
                Err(CallError::NoQuorum { reason }) => {
                    AdminAnswer::Refused(AdminError::NoQuorum { reason })
                }
                Err(CallError::Stopped) => AdminAnswer::Refused(AdminError::Stopped),
                Err(_) => return, // the request then reaches its time limit, with an open outcome
            };
            shared.tell(Command::AdminDone(token, answer));
        };
        let started = Thread::named("quorate-change").spawn(reset);
        started.map(drop).map_err(|why| AdminError::Unsupported {
            what: format!("cannot start a thread: {why}"),
        })
    }
}

fn in_words(time_ms: u64) -> String {
    let units = [(86_400_000, "days"), (3_600_000, "hours"), (60_000, "minutes")];
    let (unit_ms, name) =
        units.into_iter().find(|(unit_ms, _)| time_ms >= 2 * unit_ms).unwrap_or((1_000, "s"));
    format!("{} {name}", time_ms.saturating_add(unit_ms / 2) / unit_ms)
}
