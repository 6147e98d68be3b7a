//! Waiting for other threads and processes. A test never sleeps for a guessed time: it polls.

use std::panic::resume_unwind;
use std::thread;
use std::time::{Duration, Instant};

/// How long a test waits for an expected event before it fails. This bounds a broken run; no test
/// passes or fails by speed.
pub const PATIENCE: Duration = Duration::from_secs(60);

const PAUSE: Duration = Duration::from_millis(5);

/// Waits until the condition holds. `what` names it in the failure.
///
/// # Panics
///
/// After [`PATIENCE`].
#[track_caller]
pub fn eventually(what: &str, mut holds: impl FnMut() -> bool) {
    assert!(poll(PATIENCE, || holds().then_some(())).is_some(), "waited in vain: {what}");
}

/// [`eventually`] for a condition that explains itself: the failure names the caller's line.
#[track_caller]
pub fn until(holds: impl FnMut() -> bool) {
    eventually("the condition holds", holds);
}

/// Repeats `attempt` until it finds something. Returns `None` once `limit` has passed.
pub fn poll<T>(limit: Duration, mut attempt: impl FnMut() -> Option<T>) -> Option<T> {
    retry(limit, PAUSE, || attempt().ok_or(())).ok()
}

/// Repeats `attempt`, with pauses between, until it succeeds. Makes one attempt at least.
///
/// # Errors
///
/// The last attempt's, once `limit` has passed.
pub fn retry<T, E>(
    limit: Duration,
    pause: Duration,
    mut attempt: impl FnMut() -> Result<T, E>,
) -> Result<T, E> {
    let start = Instant::now();
    loop {
        match attempt() {
            Err(_) if start.elapsed() < limit => thread::sleep(pause),
            result => return result,
        }
    }
}

/// Runs `work` on all items at once, each in a thread, and returns the results in the items' order.
/// Nodes need that to open and to stop, because each waits for the others.
pub fn side_by_side<I: Send, T: Send>(
    items: impl IntoIterator<Item = I>,
    work: impl Fn(I) -> T + Sync,
) -> Vec<T> {
    thread::scope(|scope| {
        let work = &work;
        let threads: Vec<_> = items.into_iter().map(|item| scope.spawn(|| work(item))).collect();
        let results = threads.into_iter().map(|thread| thread.join());
        results.map(|result| result.unwrap_or_else(|panic| resume_unwind(panic))).collect()
    })
}
