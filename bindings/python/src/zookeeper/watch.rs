//! The events of watches, and the states of sessions.

use std::task::Context;
use std::time::{Duration, Instant};

use pyo3::prelude::*;
use quorate_coordination::{self as tree, Error, SessionState, WatchEvent};

use crate::errors::OrRaise;
use crate::waiting::{PATIENCE, Process, let_go, limit_of};
use crate::wakeups::ReadyQueue;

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
    process: Process,
}

#[pymethods]
impl Watch {
    /// The next item, or None after `timeout` seconds.
    fn next(&self, py: Python<'_>, timeout: Option<f64>) -> PyResult<Option<Item>> {
        let (source, began) = (self.get(py)?, Instant::now());
        let limit = timeout.map_or(Ok(Duration::MAX), |seconds| limit_of(py, seconds))?;
        loop {
            let slice = limit.saturating_sub(began.elapsed()).min(PATIENCE);
            let wait =
                || Ok::<_, Error>(either!(source, it => it.recv_timeout(slice)?.map(Item::from)));
            let item = py.detach(wait).or_raise(py)?;
            if item.is_some() || slice < PATIENCE {
                return Ok(item);
            }
            py.check_signals()?;
        }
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
        Self { source: Some(source), process: Process::this() }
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
