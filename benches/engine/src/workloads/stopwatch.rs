//! Time as a thread would have needed it on a machine of its own.
//!
//! Other programs on the machine make a thread wait for a processor. The kernel counts that wait,
//! and it is left out here; waits for locks, other threads and files are the contender's and stay
//! in. The effect of sharing caches and memory with other programs cannot be left out.

use std::fs;
use std::time::{Duration, Instant};

/// Measures its own thread.
pub(super) struct Stopwatch {
    start: Instant,
    waited: Duration,
}

impl Stopwatch {
    pub(super) fn start() -> Stopwatch {
        let waited = waited();
        Stopwatch { start: Instant::now(), waited }
    }

    pub(super) fn elapsed(&self) -> Duration {
        let elapsed = self.start.elapsed();
        // The two clocks are read one after the other, so the wait can exceed the elapsed time.
        elapsed.saturating_sub(waited() - self.waited).max(Duration::from_nanos(1))
    }
}

/// How long this thread has been runnable but not running: the second number of `schedstat`. Zero
/// if the kernel does not count it.
fn waited() -> Duration {
    let counts = fs::read_to_string("/proc/thread-self/schedstat").unwrap_or_default();
    let wait_ns = counts.split_whitespace().nth(1).and_then(|ns| ns.parse().ok());
    Duration::from_nanos(wait_ns.unwrap_or(0))
}
