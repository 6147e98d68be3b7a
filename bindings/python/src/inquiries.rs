//! Questions that a worker asks its owner for an event loop, which must not stand still with it.
//!
//! Released methods such as `status()` are not awaited, so the caller waits a moment. If the owner
//! takes longer, the question goes on in its thread, and no other is asked until that has ended.

use std::sync::{Arc, Weak};
use std::time::{Duration, Instant};

use pyo3::prelude::*;
use quorate::Statistics;
use quorate::forks::locks::Mutex;

use crate::errands::Errand;

/// A working owner answers within a millisecond, and a busy machine adds some time slices.
const MOMENT: Duration = Duration::from_millis(100);

/// The state of one worker's questions.
#[derive(Default)]
pub(crate) struct Inquiries {
    /// Alive while a question is overdue.
    overdue: Mutex<Weak<()>>,
    /// The last statistics that had the owner's figures.
    last: Mutex<Option<Statistics>>,
}

impl Inquiries {
    /// The answer, if it comes within a moment.
    pub(crate) fn ask<R: Send + 'static>(
        &self,
        py: Python<'_>,
        question: impl FnOnce() -> R + Send + 'static,
    ) -> PyResult<Option<R>> {
        if self.overdue.lock().strong_count() > 0 {
            py.detach(move || drop(question)); // it may own the last handle of the database
            return Ok(None);
        }
        let running = Arc::new(());
        let watched = Arc::downgrade(&running);
        let mut errand = Errand::start(move || {
            let _running = running;
            question()
        })?;
        let answer = errand.wait_until(py, Some(Instant::now() + MOMENT))?;
        if answer.is_none() {
            *self.overdue.lock() = watched;
        }
        answer.transpose()
    }

    pub(crate) fn remember(&self, statistics: &Statistics) {
        *self.last.lock() = Some(statistics.clone());
    }

    /// The worker's own figures of now, and the owner's as they were last.
    pub(crate) fn statistics_without_owner(&self, worker: &quorate::Database) -> Statistics {
        let mut statistics = worker.own_statistics();
        if let Some(last) = &*self.last.lock() {
            statistics.allowed_bytes = last.allowed_bytes;
            statistics.memory_bytes = last.memory_bytes;
            statistics.commits = last.commits;
            statistics.conflicts = last.conflicts;
            statistics.failures = last.failures;
            statistics.expired = last.expired;
            statistics.expiry_lag_ms = last.expiry_lag_ms;
        }
        statistics
    }
}
