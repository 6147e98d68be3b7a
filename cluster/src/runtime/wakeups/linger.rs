//! While commits follow each other closely, the listener looks for the next before it sleeps.
//!
//! Waking a thread on a sleeping processor costs both sides more than a commit's work, above all in
//! a virtual machine. A listener that stays awake need not be woken by other nodes or by its
//! clients. So it polls its sockets and its inbox for [`LIMIT`] at most, and yields the processor
//! before each poll: clients, and other nodes on this machine, run first.
//!
//! An awake listener also needs no timer to wait for some microseconds. As a leader it keeps a
//! short window open until the clients of the last window are back, so that all of them share a
//! round trip.
//!
//! Three rules turn this off where it does not pay:
//!
//! * without a commit in the last [`WARM`] the listener sleeps at once, so an idle node stays idle;
//! * after each useless wait, twice as many chances to wait are skipped;
//! * if a yield gave the processor away for [`LATE`], other programs keep the machine busy, and a
//!   thread that sleeps is served sooner. The listener then does not linger for a growing time.

use std::thread;
use std::time::{Duration, Instant};

use crate::backoff::{Backoff, Rest};
use crate::runtime::Runtime;

/// How long the listener looks for work before it sleeps, and how long it keeps a window open.
const LIMIT: Duration = Duration::from_micros(150);

/// Commits follow each other closely if this node applies them within this time.
const WARM: Duration = Duration::from_micros(400);

/// How many iterations must have applied commits in close succession.
const STREAK: u32 = 4;

/// A wait that took this long has lost the processor to a thread that does not give it back.
const LATE: Duration = Duration::from_millis(1);

/// Whether lingering pays. It reads no clock.
#[derive(Debug, Default)]
pub(in crate::runtime) struct Linger {
    /// The listener itself does this iteration, and may linger after it.
    pub(in crate::runtime) is_on: bool,
    /// How many transactions were applied at the last look, and when that number last grew.
    applied: u64,
    applied_at: Option<Instant>,
    streak: u32,
    waits: Backoff,
    rest: Rest,
    /// Since when the open window waits for more commits.
    filling_since: Option<Instant>,
    fills: Backoff,
}

impl Linger {
    /// An iteration begins, and `applied` transactions were applied before it.
    pub(in crate::runtime) fn begin_iteration(&mut self, applied: u64, now: Instant) {
        let is_warm = self.applied_at.is_some_and(|at| now - at <= WARM);
        if std::mem::replace(&mut self.applied, applied) != applied {
            self.applied_at = Some(now);
            self.streak = self.streak.saturating_add(1);
        }
        if !is_warm {
            self.streak = 0;
        }
        self.is_on = self.streak >= STREAK && !self.rest.lasts_at(now) && self.waits.may_try();
    }

    /// The listener lingered from `start` until `now`.
    fn waited(&mut self, start: Instant, now: Instant, in_vain: bool) {
        self.waits.tried(in_vain);
        self.rest.waited(start, now, LATE);
    }

    /// Whether the window stays open at the end of this iteration; `is_short` if it lacks commits.
    fn keeps_window_open(&mut self, is_short: bool, now: impl Fn() -> Instant) -> bool {
        let may = is_short && self.is_on;
        self.filling_since = match self.filling_since {
            None => (may && self.fills.may_try()).then(now),
            Some(since) if may && now() - since < LIMIT => Some(since),
            Some(_) => {
                self.fills.tried(is_short);
                None
            }
        };
        self.filling_since.is_some()
    }
}

impl Runtime {
    /// Tells the replica whether to keep a short window open. Every iteration calls this before its
    /// end.
    pub(in crate::runtime) fn decide_on_window(&mut self) {
        let is_short = self.replica.has_short_window();
        let is_kept = self.linger.keeps_window_open(is_short, Instant::now);
        self.replica.keep_window_open(is_kept);
    }

    /// True while a window is kept open: the listener must not sleep then.
    pub(in crate::runtime) fn is_filling(&self) -> bool {
        self.linger.filling_since.is_some()
    }

    /// Polls for work without sleeping, if that pays. True if there is work: the sockets have then
    /// been polled as by any wait.
    pub(in crate::runtime) fn linger(&mut self) -> bool {
        let is_on = std::mem::take(&mut self.linger.is_on);
        if !is_on || !self.outputs.is_empty() {
            return false;
        }
        let start = Instant::now();
        let end = self.linger.filling_since.unwrap_or(start) + LIMIT;
        loop {
            if !self.transport().is_busy() && !self.shared.has_commands() {
                thread::yield_now();
            }
            // If this wait fails, the next wait fails too, and reports it.
            if self.transport().wait(Some(Duration::ZERO)).is_err() {
                return false;
            }
            let has_work = self.shared.has_commands() || self.transport().has_work();
            let now = Instant::now();
            if has_work || now >= end {
                let has_work = has_work || self.is_filling();
                self.linger.waited(start, now, !has_work);
                return has_work;
            }
        }
    }
}

#[cfg(test)]
#[allow(clippy::unwrap_used)]
mod tests {
    use quorate_engine::{Access, CommitOptions, Isolation};
    use quorate_schema::Value;

    use super::super::idle::tests::alone;
    use super::*;

    /// A listener with a clock of the test's own.
    struct Listener {
        linger: Linger,
        applied: u64,
        now: Instant,
    }

    impl Listener {
        fn new() -> Self {
            Self { linger: Linger::default(), applied: 0, now: Instant::now() }
        }

        /// In how many of these iterations it lingers. Each applies a commit, comes `apart_us`
        /// after the one before, and is followed by a wait that takes `took`.
        fn lingers(
            &mut self,
            iterations: usize,
            apart_us: u64,
            took: Duration,
            in_vain: bool,
        ) -> usize {
            let mut iteration = || {
                self.applied += 1;
                self.now += Duration::from_micros(apart_us);
                self.linger.begin_iteration(self.applied, self.now);
                if self.linger.is_on {
                    self.linger.waited(self.now, self.now + took, in_vain);
                    self.now += took;
                }
                self.linger.is_on
            };
            (0..iterations).filter(|_| iteration()).count()
        }
    }

    #[test]
    fn a_listener_lingers_only_while_commits_follow_each_other_closely() {
        let mut listener = Listener::new();
        assert_eq!(listener.lingers(1_000, 500, Duration::ZERO, false), 0);
        assert!(listener.lingers(1_000, 50, Duration::ZERO, false) > 990);
        listener.linger.begin_iteration(listener.applied, listener.now + 2 * WARM);
        assert!(!listener.linger.is_on, "a heartbeat of an idle cluster");
    }

    #[test]
    fn waits_in_vain_become_rare_until_they_pay_again() {
        let mut listener = Listener::new();
        assert!(listener.lingers(10_000, 200, LIMIT, true) < 25);
        assert!(listener.lingers(10_000, 50, Duration::ZERO, false) > 8_900);
    }

    #[test]
    fn a_busy_machine_costs_one_time_slice_in_some_seconds() {
        let mut listener = Listener::new();
        let slices = listener.lingers(200_000, 100, Duration::from_millis(3), false);
        assert!((5..15).contains(&slices), "{slices} slices were lost in 20 s");
        assert!(listener.lingers(100_000, 100, Duration::ZERO, false) > 59_000);
        listener.lingers(1, 100, LATE, false);
        assert_eq!(listener.linger.rest.length, 4 * LATE, "the earlier ones are forgiven");
    }

    #[test]
    fn a_window_is_kept_open_for_a_bounded_time_and_only_by_a_lingering_listener() {
        let (mut linger, start) = (Linger::default(), Instant::now());
        assert!(!linger.keeps_window_open(true, || start));
        linger.is_on = true;
        assert!(linger.keeps_window_open(true, || start));
        assert!(!linger.keeps_window_open(false, || start), "it is full");
        assert!(linger.keeps_window_open(true, || start));
        assert!(linger.keeps_window_open(true, || start + LIMIT / 2));
        assert!(!linger.keeps_window_open(true, || start + LIMIT));
        assert!(!linger.keeps_window_open(true, || start), "the last wait was in vain");
        assert!(linger.keeps_window_open(true, || start));
        linger.is_on = false;
        assert!(!linger.keeps_window_open(true, || start));
    }

    #[test]
    fn a_leader_does_not_sleep_on_a_window_that_it_keeps_open() {
        let (own, _folder) = alone();
        let mut runtime = own.node().unwrap().take_runtime().unwrap();
        let mut connection = own.connect().unwrap();
        let mut commit = || {
            let tx = connection.begin(Access::ReadWrite, Isolation::Snapshot).unwrap();
            tx.insert_values("A", &[("x", Value::Unsigned(1))]).unwrap();
            tx.commit_async(CommitOptions::default()).unwrap()
        };
        let finish = |runtime: &mut Runtime| {
            while runtime.waiting.has_commits() || runtime.shared.has_commands() {
                runtime.iterate(runtime.now() + 1).unwrap();
            }
        };
        let _together = [commit(), commit()];
        finish(&mut runtime);

        let (mut first_back, windows) = (commit(), runtime.replica.counters().windows);
        runtime.linger.is_on = true;
        runtime.work();
        assert_eq!(runtime.replica.counters().windows, windows, "the second is expected");
        assert_eq!(runtime.prepare_sleep(), 0);
        runtime.linger.is_on = false;
        finish(&mut runtime);
        assert!(first_back.try_wait().unwrap().is_ok());
    }
}
