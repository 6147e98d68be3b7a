//! Sessions. The main thread and greenlets hand an operation that can wait to another thread.

use std::sync::Arc;

use pyo3::prelude::*;
use pyo3::types::PyDict;
use quorate_coordination::{self as tree, Error};

use super::options::session_options;
use super::requests::{self, Answer, Request};
use super::watch::{Source, Watch, state_name};
use super::with_attached;
use crate::callers::{is_greenlet, is_main_thread};
use crate::database::Database;
use crate::errors::{OrRaise, error};
use crate::procedures;
use crate::waiting::{Process, let_go, patiently};
use crate::wakeups::Bell;

/// A session within the process or over TCP. It is closed when it is collected.
#[pyclass(frozen, module = "quorate._native")]
pub(crate) struct Session {
    /// Taken only by `drop`.
    inner: Option<Arc<tree::Session>>,
    changes: Watch,
    is_local: bool,
    process: Process,
}

#[pymethods]
impl Session {
    #[staticmethod]
    fn open(database: &Database, options: &Bound<'_, PyDict>) -> PyResult<Self> {
        let (py, options) = (options.py(), session_options(options)?);
        let coordination = with_attached(py, database, |it| it.coordination.clone())?;
        let inner = Arc::new(waiting(py, move || coordination.session(options))?);
        let weak = Arc::downgrade(&inner);
        let session = Self::new(py, inner, true);
        with_attached(py, database, |attached| {
            attached.sessions.retain(|session| session.strong_count() > 0);
            attached.sessions.push(weak);
        })?;
        Ok(session)
    }

    #[staticmethod]
    fn connect(hosts: String, options: &Bound<'_, PyDict>) -> PyResult<Self> {
        let (py, options) = (options.py(), session_options(options)?);
        let inner = Arc::new(waiting(py, move || tree::Session::connect(&hosts, options))?);
        Ok(Self::new(py, inner, false))
    }

    /// Its id, its timeout in seconds, and its state.
    fn status(&self, py: Python<'_>) -> PyResult<(i64, f64, &'static str)> {
        let it = self.get(py)?;
        Ok(py.detach(|| (it.id(), it.timeout().as_secs_f64(), state_name(it.state()))))
    }

    fn states(&self, py: Python<'_>) -> PyResult<Watch> {
        let session = self.get(py)?;
        Ok(Watch::new(Source::States(py.detach(|| session.states()))))
    }

    /// Rings `bell` at the next change of the state, or at once after the session's end.
    fn ring_on_change(&self, py: Python<'_>, bell: &Bell) -> PyResult<()> {
        self.changes.ring_at_next(py, bell)
    }

    fn lease(&self, py: Python<'_>) -> PyResult<Lease> {
        let session = self.get(py)?;
        Ok(Lease { inner: Some(py.detach(|| session.lease())), process: self.process })
    }

    fn ask(&self, py: Python<'_>, request: Request) -> PyResult<(Answer, Option<Watch>)> {
        let session = Arc::clone(self.get(py)?);
        let (answer, watch) = if self.is_local && request.is_quick() {
            py.detach(|| request.in_session(&session)).or_raise(py)?
        } else {
            waiting(py, move || request.in_session(&session))?
        };
        Ok((answer, watch.map(|watch| Watch::new(Source::Events(watch)))))
    }

    fn multi(&self, py: Python<'_>, requests: Vec<Request>) -> PyResult<Vec<Answer>> {
        let session = Arc::clone(self.get(py)?);
        waiting(py, move || requests::multi(&session, &requests))
    }

    fn add_auth(&self, py: Python<'_>, scheme: String, credential: String) -> PyResult<()> {
        let session = Arc::clone(self.get(py)?);
        waiting(py, move || session.add_auth(&scheme, credential.as_bytes()))
    }

    /// False if the cluster was not reached. A forked child leaves its parent's session alone.
    fn close(&self, py: Python<'_>) -> PyResult<bool> {
        let Ok(session) = self.get(py).cloned() else { return Ok(false) };
        patiently(py, move || session.close().is_ok())
    }
}

impl Session {
    fn new(py: Python<'_>, inner: Arc<tree::Session>, is_local: bool) -> Self {
        let changes = Watch::new(Source::States(py.detach(|| inner.states())));
        Self { inner: Some(inner), changes, is_local, process: Process::this() }
    }

    fn get(&self, py: Python<'_>) -> PyResult<&Arc<tree::Session>> {
        self.process.check(py)?;
        Ok(self.inner.as_ref().expect("only drop takes it"))
    }
}

impl Drop for Session {
    fn drop(&mut self) {
        let_go(self.inner.take(), self.process);
    }
}

/// Keeps its session confirmed until it is collected.
#[pyclass(frozen, module = "quorate._native")]
pub(crate) struct Lease {
    /// Taken only by `drop`.
    inner: Option<tree::Lease>,
    process: Process,
}

#[pymethods]
impl Lease {
    /// The seconds for which a holder may still act.
    fn left(&self, py: Python<'_>) -> PyResult<f64> {
        let lease = self.get(py)?;
        Ok(py.detach(|| lease.left().as_secs_f64()))
    }

    fn is_stale(&self, py: Python<'_>) -> PyResult<bool> {
        let lease = self.get(py)?;
        Ok(py.detach(|| lease.is_stale()))
    }
}

impl Lease {
    fn get(&self, py: Python<'_>) -> PyResult<&tree::Lease> {
        self.process.check(py)?;
        Ok(self.inner.as_ref().expect("only drop takes it"))
    }
}

impl Drop for Lease {
    fn drop(&mut self) {
        let_go(self.inner.take(), self.process);
    }
}

fn waiting<T: Send + 'static>(
    py: Python<'_>,
    work: impl FnOnce() -> Result<T, Error> + Send + 'static,
) -> PyResult<T> {
    if procedures::is_one_running() {
        let message = "nothing was done: a procedure cannot use a session, because that could \
                       deadlock. Use `tx.tree`";
        return Err(error(py, "UsageError", message));
    }
    let may_block = !is_main_thread(py)? && !is_greenlet(py)?;
    let result = if may_block { py.detach(work) } else { patiently(py, work)? };
    result.or_raise(py)
}
