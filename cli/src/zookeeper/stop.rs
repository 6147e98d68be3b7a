//! The requests to end and to read certificates again, shared between threads.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};
use std::thread;
use std::time::Duration;

use super::failure::Failure;

/// How often waiting threads look for a change.
pub(super) const POLL: Duration = Duration::from_millis(50);

#[derive(Clone, Debug, Default)]
pub(super) struct Stop {
    is_set: Arc<AtomicBool>,
    wants_reload: Arc<AtomicBool>,
}

impl Stop {
    pub(super) fn set(&self) {
        self.is_set.store(true, Relaxed);
    }

    pub(super) fn is_set(&self) -> bool {
        self.is_set.load(Relaxed)
    }

    pub(super) fn ask_for_reload(&self) {
        self.wants_reload.store(true, Relaxed);
    }

    /// True once for each request.
    pub(super) fn take_reload(&self) -> bool {
        self.wants_reload.swap(false, Relaxed)
    }

    /// Sleeps for a moment, and fails with [`Failure::Stopped`] once the end is requested.
    pub(super) fn pause(&self) -> Result<(), Failure> {
        thread::sleep(POLL);
        if self.is_set() { Err(Failure::Stopped) } else { Ok(()) }
    }
}
