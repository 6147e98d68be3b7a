//! The request to end, shared between threads.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};
use std::thread;

use quorate_coordination::ensemble::POLL;

use super::failure::Failure;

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
