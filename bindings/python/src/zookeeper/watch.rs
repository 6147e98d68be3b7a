//! The events of watches, and the states of sessions.

use std::task::Context;
use std::time::{Duration, Instant};

use pyo3::prelude::*;
use quorate_coordination::{self as tree, Error, SessionState, WatchEvent};

use crate::errors::OrRaise;
use crate::waiting::{Process, let_go, limit_of};
use crate::wakeups::{Bell, Bells, ReadyQueue};

pub(super) enum Source {
    Events(tree::Watch),
    States(tree::Watch<SessionState>),
}

/// Evaluates the same expression for either kind of source.
macro_rules! either {
    ($source:expr, $watch:ident => $body:expr) => {
        match $source {
            Source::Events($watch) => $body,
            Source::States($watch) => $body,
        }
    };
}

impl Source {
    fn take(&self) -> Result<Option<Item>, Error> {
        Ok(either!(self, it => it.recv_timeout(Duration::ZERO)?.map(Item::from)))
    }
}

#[derive(IntoPyObject)]
enum Item {
    Event(i32, String, i64),
    State(String),
}

impl From<WatchEvent> for Item {
    fn from(event: WatchEvent) -> Self {
        Self::Event(event.kind as i32, event.path, event.zxid)
    }
}

impl From<SessionState> for Item {
    fn from(state: SessionState) -> Self {
        Self::State(state_name(state).into())
    }
}

/// The names are those of kazoo's states.
pub(super) fn state_name(state: SessionState) -> &'static str {
    match state {
        SessionState::Connected => "CONNECTED",
        SessionState::Suspended => "SUSPENDED",
        _ => "LOST",
    }
}

/// The events of a watch, or the states of a session.
#[pyclass(frozen, module = "quorate._native")]
pub(crate) struct Watch {
    /// Taken only by `drop`.
    source: Option<Source>,
    waiters: Bells,
    process: Process,
}

#[pymethods]
impl Watch {
    /// The next item, or None after `timeout` seconds.
    fn next(&self, py: Python<'_>, timeout: Option<f64>) -> PyResult<Option<Item>> {
        let source = self.get(py)?;
        let limit = timeout.map_or(Ok(Duration::MAX), |seconds| limit_of(py, seconds))?;
        let end = Instant::now().checked_add(limit);
        loop {
            let item = source.take().or_raise(py)?;
            if item.is_some() || limit.is_zero() {
                return Ok(item);
            }
            let bell = Bell::new();
            self.ring_when_ready(py, &bell)?;
            if !bell.sleep(py, end)? {
                return Ok(None);
            }
        }
    }

    /// Rings `bell` as soon as `next` would not wait. Any number of bells may wait, but not beside
    /// `wake_when_ready`.
    fn ring_when_ready(&self, py: Python<'_>, bell: &Bell) -> PyResult<()> {
        let (source, all) = (self.get(py)?, self.waiters.waker());
        self.waiters.add(bell);
        if either!(source, it => it.poll_ready(&mut Context::from_waker(&all))).is_ready() {
            bell.ring();
        }
        Ok(())
    }

    /// Puts `token` into `queue` once, as soon as `next` would not wait.
    fn wake_when_ready(&self, py: Python<'_>, queue: &ReadyQueue, token: u64) -> PyResult<()> {
        let waker = queue.waker(token);
        let context = &mut Context::from_waker(&waker);
        if either!(self.get(py)?, it => it.poll_ready(context)).is_ready() {
            waker.wake();
        }
        Ok(())
    }

    fn is_ready(&self, py: Python<'_>) -> PyResult<bool> {
        Ok(either!(self.get(py)?, it => it.is_ready()))
    }

    fn cancel(&self, py: Python<'_>) {
        if let Ok(source) = self.get(py) {
            py.detach(|| either!(source, it => it.cancel()));
        }
    }
}

impl Watch {
    pub(super) fn new(source: Source) -> Self {
        Self { source: Some(source), waiters: Bells::default(), process: Process::this() }
    }

    /// Drops the items that have come, and rings `bell` at the next one.
    pub(super) fn ring_at_next(&self, py: Python<'_>, bell: &Bell) -> PyResult<()> {
        while let Ok(Some(_)) = self.get(py)?.take() {}
        self.ring_when_ready(py, bell)
    }

    fn get(&self, py: Python<'_>) -> PyResult<&Source> {
        self.process.check(py)?;
        Ok(self.source.as_ref().expect("only drop takes it"))
    }
}

impl Drop for Watch {
    fn drop(&mut self) {
        let_go(self.source.take(), self.process);
    }
}
