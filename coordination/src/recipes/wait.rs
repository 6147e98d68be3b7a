//! Waiting for several watches at once, until a deadline or a cancellation.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering::SeqCst};
use std::task::{Context, Wake, Waker};
use std::time::{Duration, Instant};

use quorate::forks::locks::{Condvar, Mutex};

#[derive(Clone, Copy, Debug)]
pub(super) struct Deadline(Option<Instant>);

impl Deadline {
    pub(super) const NEVER: Self = Self(None);

    /// A limit beyond the range of the clock is no limit.
    pub(super) fn after(limit: Duration) -> Self {
        Self(Instant::now().checked_add(limit))
    }

    pub(super) fn has_passed(self) -> bool {
        self.left().is_zero()
    }

    pub(super) fn left(self) -> Duration {
        self.0.map_or(Duration::MAX, |at| at.saturating_duration_since(Instant::now()))
    }
}

/// The result of a wait without a deadline.
pub(super) fn unlimited<T>(result: Option<T>) -> T {
    result.expect("only a deadline ends a wait without a result")
}

/// Wakes all threads that wait on one recipe. A watch keeps one waker only, so the threads that
/// share a watch must share a bell.
#[derive(Debug, Default)]
pub(super) struct Bell {
    /// Never held during a call of the session, which rings under its own lock.
    rings: Mutex<u64>,
    rung: Condvar,
    is_cancelled: AtomicBool,
}

impl Bell {
    /// Whether `is_ready` held before the deadline and before a cancellation.
    pub(super) fn wait(
        self: &Arc<Self>,
        deadline: Deadline,
        mut is_ready: impl FnMut(&mut Context<'_>) -> bool,
    ) -> bool {
        let waker = Waker::from(Arc::clone(self));
        loop {
            let seen = *self.rings.lock();
            if self.is_cancelled() {
                return false;
            }
            if is_ready(&mut Context::from_waker(&waker)) {
                return true;
            }
            if deadline.has_passed() {
                return false;
            }
            let is_silent = |rings: &mut u64| *rings == seen;
            self.rung.wait_while_for(&mut self.rings.lock(), is_silent, deadline.left());
        }
    }

    pub(super) fn cancel(&self) {
        self.is_cancelled.store(true, SeqCst);
        self.ring();
    }

    pub(super) fn is_cancelled(&self) -> bool {
        self.is_cancelled.load(SeqCst)
    }

    fn ring(&self) {
        *self.rings.lock() += 1;
        self.rung.notify_all();
    }
}

impl Wake for Bell {
    fn wake(self: Arc<Self>) {
        self.ring();
    }
}
