//! A wall clock for expiry that stands still until the test sets it.

use std::sync::Arc;
use std::sync::atomic::{AtomicI64, Ordering};

/// Begins at the Unix epoch. Clones are the same clock.
#[derive(Clone, Debug, Default)]
pub struct Clock(Arc<AtomicI64>);

impl Clock {
    /// Sets it, in nanoseconds. A sweeper notices that after the next commit, or within a second.
    pub fn set(&self, unix_ns: i64) {
        self.0.store(unix_ns, Ordering::SeqCst);
    }

    /// The argument for `Options::clock`.
    pub fn reader(&self) -> impl Fn() -> i64 + use<> {
        let shown = Arc::clone(&self.0);
        move || shown.load(Ordering::SeqCst)
    }
}
