//! Tells that something has changed, without making Python objects of the changes.

use std::task::{Context, Poll};

use pyo3::prelude::*;
use quorate::forks::locks::Mutex;
use quorate::{Index, Subscription};

use crate::database::Database;
use crate::events::Events;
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

#[pymethods]
impl Progress {
    #[new]
    fn new(py: Python<'_>, events: &Events) -> PyResult<Self> {
        let seen = Seen { subscription: Some(events.take(py)?), index: Index(0), steps: 0 };
        Ok(Self { database: events.database.clone_ref(py), seen: Mutex::new(seen) })
    }

    /// Stands in for the database's `index`, with a number that never names two states. An owner
    /// that starts again may have other data under the same index, but its subscribers get a gap.
    #[getter]
    fn index(&self, py: Python<'_>) -> PyResult<u64> {
        let index = Index(self.database.get().index(py)?);
        let seen = &mut *self.seen.lock();
        let taken = std::iter::from_fn(|| seen.subscription.as_mut()?.try_next()).count();
        if taken > 0 || index != seen.index {
            (seen.index, seen.steps) = (index, seen.steps + 1);
        }
        Ok(seen.steps)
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

impl Drop for Progress {
    fn drop(&mut self) {
        let_go(self.seen.get_mut().subscription.take(), self.database.get().process);
    }
}
