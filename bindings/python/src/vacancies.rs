//! Greenlets that wait for a connection. A program may have far more greenlets than connections,
//! and each keeps its connection while it sleeps for a commit.

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};

use pyo3::prelude::*;
use quorate::forks::locks::Mutex;

use crate::wakeups::Bell;

/// A wait fails if no connection came back for so long: their holders may be waiting too.
const STANDSTILL: Duration = Duration::from_secs(10);

#[derive(Default)]
pub(crate) struct Vacancies {
    line: Mutex<Line>,
    /// False until the first wait. A waiter sets it before it looks for a connection.
    is_used: AtomicBool,
}

#[derive(Default)]
struct Line {
    bells: BTreeMap<u64, Bell>,
    arrivals: u64,
    calls: u64,
}

impl Vacancies {
    /// Wakes the first waiter.
    pub(crate) fn announce(&self) {
        if !self.is_used.load(Ordering::SeqCst) {
            return;
        }
        let mut line = self.line.lock();
        if let Some((_, first)) = line.bells.pop_first() {
            line.calls += 1;
            first.ring();
        }
    }

    /// Repeats `take` at this waiter's turns. `None` after a standstill.
    pub(crate) fn wait<T>(
        &self,
        py: Python<'_>,
        take: impl Fn() -> PyResult<Option<T>>,
    ) -> PyResult<Option<T>> {
        self.is_used.store(true, Ordering::SeqCst);
        let (bell, mut line) = (Bell::new(), self.line.lock());
        line.arrivals += 1;
        let place = line.arrivals;
        drop(line);
        let wait = || loop {
            let mut line = self.line.lock();
            line.bells.insert(place, bell.clone());
            let calls = line.calls;
            drop(line);
            if let Some(taken) = take()? {
                return Ok(Some(taken));
            }
            if !bell.sleep(py, Some(Instant::now() + STANDSTILL))?
                && self.line.lock().calls == calls
            {
                return take();
            }
        };
        let taken = wait();
        let was_called = self.line.lock().bells.remove(&place).is_none();
        if was_called || taken.is_err() {
            self.announce(); // the turn is unused, or the database was closed
        }
        taken
    }
}
