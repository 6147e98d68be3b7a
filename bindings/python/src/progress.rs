//! Tells that something has changed, without making Python objects of the changes.

use std::task::{Context, Poll};

use pyo3::gc::{PyTraverseError, PyVisit};
use pyo3::prelude::*;
use quorate::forks::locks::Mutex;
use quorate::{Freshness, Index, Subscription};

use crate::database::Database;
use crate::events::Events;
use crate::freshness;
use crate::waiting::let_go;
use crate::wakeups::Bell;

/// Takes over a subscription, and drops its changes.
#[pyclass(frozen, module = "quorate._native")]
pub(crate) struct Progress {
    database: Py<Database>,
    /// No Python runs under the lock.
    seen: Mutex<Seen>,
}

struct Seen {
    /// Taken only by `drop`.
    subscription: Option<Subscription>,
    index: Index,
    steps: u64,
}

/// Tells a cache whether it is still good for reads of one freshness.
#[pyclass(frozen, module = "quorate._native")]
pub(crate) struct Position {
    database: Py<Database>,
    /// Only in a guest or worker.
    gaps: Option<Py<Progress>>,
    freshness: Option<Freshness>,
}

#[pymethods]
impl Position {
    #[new]
    fn new(
        database: Py<Database>,
        gaps: Option<Py<Progress>>,
        freshness: Option<&Bound<'_, PyAny>>,
    ) -> PyResult<Self> {
        Ok(Self { database, gaps, freshness: freshness::parse(freshness)? })
    }

    /// A number that stays while the data does. It waits until the data is fresh enough.
    #[getter]
    fn index(&self, py: Python<'_>) -> PyResult<u64> {
        let index = self.database.get().fresh_index(py, self.freshness)?;
        Ok(self.gaps.as_ref().map_or(index, |gaps| gaps.get().steps_at(Index(index))))
    }

    /// Lets the garbage collector see the database, whose procedures may refer to a shared object.
    fn __traverse__(&self, visit: PyVisit<'_>) -> Result<(), PyTraverseError> {
        visit.call(&self.database)
    }
}

#[pymethods]
impl Progress {
    #[new]
    fn new(py: Python<'_>, events: &Events) -> PyResult<Self> {
        let seen = Seen { subscription: Some(events.take(py)?), index: Index(0), steps: 0 };
        Ok(Self { database: events.database.clone_ref(py), seen: Mutex::new(seen) })
    }

    /// Rings the bell once: at the next change or gap, or when the database is closed.
    fn ring_at_next(&self, py: Python<'_>, bell: &Bell) -> PyResult<()> {
        self.database.get().process.check(py)?;
        let (waker, seen) = (bell.waker(), &mut *self.seen.lock());
        while let Some(subscription) = &mut seen.subscription
            && let Poll::Ready(Some(_)) = subscription.poll_next(&mut Context::from_waker(&waker))
        {
            seen.steps += 1;
        }
        Ok(())
    }
}

impl Progress {
    /// Stands in for the visible log index, with a number that never names two states. An owner
    /// that starts again may have other data under the same index, but its subscribers get a gap.
    fn steps_at(&self, index: Index) -> u64 {
        let seen = &mut *self.seen.lock();
        let taken = std::iter::from_fn(|| seen.subscription.as_mut()?.try_next()).count();
        if taken > 0 || index != seen.index {
            (seen.index, seen.steps) = (index, seen.steps + 1);
        }
        seen.steps
    }
}

impl Drop for Progress {
    fn drop(&mut self) {
        let_go(self.seen.get_mut().subscription.take(), self.database.get().process);
    }
}
