//! The request to end, shared between threads.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};
use std::thread;
use std::time::Duration;

use super::failure::Failure;

/// How often waiting threads look for a change.
pub(super) const POLL: Duration = Duration::from_millis(50);

#[derive(Clone, Debug, Default)]
pub(super) struct Stop(pub(super) Arc<AtomicBool>);

impl Stop {
    pub(super) fn set(&self) {
        self.0.store(true, Relaxed);
    }

    pub(super) fn is_set(&self) -> bool {
        self.0.load(Relaxed)
    }

    /// Sleeps for a moment, and fails with [`Failure::Stopped`] once the end is requested.
    pub(super) fn pause(&self) -> Result<(), Failure> {
        thread::sleep(POLL);
        if self.is_set() { Err(Failure::Stopped) } else { Ok(()) }
    }
}
