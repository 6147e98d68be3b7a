//! How often a thread tries a shortcut that may not pay.

use std::time::{Duration, Instant};

/// The most chances that are skipped in a row.
const PASSED_OVER_MAX: u32 = 1023;

/// The longest rest after a late wait. One time slice is lost after each rest.
const REST_MAX: Duration = Duration::from_secs(4);

/// After this many waits in time, the late ones before them are forgiven.
const FORGIVEN_AFTER: u32 = 256;

/// How long a [`Spin`] looks before its thread sleeps.
const SPIN: Duration = Duration::from_micros(100);

/// A spin that took this long has lost the processor to another program.
const LATE: Duration = Duration::from_millis(1);

/// Exponential backoff: after each failed try, twice as many chances are skipped.
#[derive(Debug, Default)]
pub(crate) struct Backoff {
    /// How many chances were to be skipped after the last failed try.
    pause: u32,
    /// How many of them are left.
    left: u32,
}

impl Backoff {
    /// Counts a chance, and returns true if it is to be used.
    pub(crate) fn may_try(&mut self) -> bool {
        let may = self.left == 0;
        self.left = self.left.saturating_sub(1);
        may
    }

    /// A chance was used. One success only halves the pause, since it may be luck.
    pub(crate) fn tried(&mut self, in_vain: bool) {
        let longer = (2 * self.pause + 1).min(PASSED_OVER_MAX);
        (self.pause, self.left) = if in_vain { (longer, longer) } else { (self.pause / 2, 0) };
    }
}

/// Suspends a shortcut while the machine is too busy for it. Each late wait starts a rest four
/// times as long as that wait or the last rest, up to [`REST_MAX`].
#[derive(Debug, Default)]
pub(crate) struct Rest {
    /// The length of the last rest, and its end.
    pub(crate) length: Duration,
    until: Option<Instant>,
    /// How many waits were in time since.
    in_time: u32,
}

impl Rest {
    pub(crate) fn lasts_at(&self, now: Instant) -> bool {
        self.until.is_some_and(|until| now < until)
    }

    /// Records a wait from `start` until `now`. It was late if it took `late` or longer.
    pub(crate) fn waited(&mut self, start: Instant, now: Instant, late: Duration) {
        let took = now - start;
        if took >= late {
            self.length = (4 * self.length.max(took)).min(REST_MAX);
            (self.until, self.in_time) = (Some(now + self.length), 0);
        } else if self.in_time < FORGIVEN_AFTER {
            self.in_time += 1;
        } else {
            self.length = Duration::ZERO;
        }
    }
}

/// Looks for a message of another process for a moment, as long as that pays. Waking two sleeping
/// processors takes longer than a worker's commit itself.
#[derive(Debug, Default)]
pub(crate) struct Spin {
    tries: Backoff,
    rest: Rest,
}

impl Spin {
    /// True if `look` has found the message.
    pub(crate) fn briefly(&mut self, mut look: impl FnMut() -> bool) -> bool {
        let start = Instant::now();
        if self.rest.lasts_at(start) || !self.tries.may_try() {
            return false;
        }
        let mut has_come = false;
        while !has_come && start.elapsed() < SPIN {
            std::thread::yield_now(); // the other end may need this processor
            has_come = look();
        }
        self.tries.tried(!has_come);
        self.rest.waited(start, Instant::now(), LATE);
        has_come
    }
}
