//! Questions that a worker asks its owner for an event loop, which must not stand still with it.
//!
//! Released methods such as `status()` are not awaited, so the caller waits a moment. If the owner
//! takes longer, the question goes on in its thread, and no other is asked until that has ended.
//! The status is asked apart from the rest, so that its last answer is always replaced in time.

use std::sync::{Arc, Weak};
use std::time::{Duration, Instant};

use pyo3::prelude::*;
use pyo3::types::PyDict;
use quorate::forks::locks::Mutex;
use quorate::{ClusterStatus, ProblemKind, Statistics};

use crate::errands::Errand;
use crate::waiting::briefly;

/// A working owner answers within a millisecond, and a busy machine adds some time slices.
const MOMENT: Duration = Duration::from_millis(100);

/// The state of one worker's questions.
#[derive(Default)]
pub(crate) struct Inquiries {
    overdue: Overdue,
    overdue_status: Overdue,
    last_status: Arc<Mutex<Option<KnownStatus>>>,
    /// The last statistics that had the owner's figures.
    last: Mutex<Option<Statistics>>,
}

/// Alive while a question is overdue.
#[derive(Default)]
struct Overdue(Mutex<Weak<()>>);

#[derive(Clone)]
struct KnownStatus {
    /// None if the owner is standalone, gone, or was silent for seconds.
    status: Option<ClusterStatus>,
    at: Instant,
}

impl Inquiries {
    /// The answer, if it comes within a moment.
    pub(crate) fn ask<R: Send + 'static>(
        &self,
        py: Python<'_>,
        question: impl FnOnce() -> R + Send + 'static,
    ) -> PyResult<Option<R>> {
        self.overdue.ask(py, question)
    }

    /// The owner's status. If that is late, the previous one, with a problem that gives its age.
    pub(crate) fn status<'py>(
        &self,
        py: Python<'py>,
        worker: quorate::Database,
    ) -> PyResult<Option<Bound<'py, PyDict>>> {
        let last = Arc::clone(&self.last_status);
        let question = move || {
            let known = KnownStatus { status: worker.cluster_status(), at: Instant::now() };
            *last.lock() = Some(known);
        };
        // The first question is awaited, because no earlier answer can stand in for it.
        let is_first = self.last_status.lock().is_none();
        let is_late = if is_first {
            briefly(py, question)?;
            false
        } else {
            self.overdue_status.ask(py, question)?.is_none()
        };
        let known = self.last_status.lock().clone();
        let Some(KnownStatus { status: Some(status), at }) = known else { return Ok(None) };
        let told = crate::status::status(py, &status)?;
        if is_late {
            let age = at.elapsed().as_secs_f64();
            let problem = PyDict::new(py);
            problem.set_item("kind", ProblemKind::Silent.name())?;
            problem.set_item("node_id", status.node_id.0)?;
            let text = format!("this status is {age:.1} s old: the owner is not responding");
            problem.set_item("text", text)?;
            told.as_any().get_item("problems")?.call_method1("insert", (0, problem))?;
        }
        Ok(Some(told))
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
            statistics.resident_bytes = last.resident_bytes;
            statistics.commits = last.commits;
            statistics.conflicts = last.conflicts;
            statistics.failures = last.failures;
            statistics.expired = last.expired;
            statistics.expiry_lag_ms = last.expiry_lag_ms;
        }
        statistics
    }
}

impl Overdue {
    fn ask<R: Send + 'static>(
        &self,
        py: Python<'_>,
        question: impl FnOnce() -> R + Send + 'static,
    ) -> PyResult<Option<R>> {
        if self.0.lock().strong_count() > 0 {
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
            *self.0.lock() = watched;
        }
        answer.transpose()
    }
}
