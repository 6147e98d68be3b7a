//! Waiting for commits: at once, or later through a handle.

use std::pin::Pin;
use std::sync::{Arc, OnceLock};
use std::task::Context;
use std::time::{Duration, Instant};

use pyo3::prelude::*;
use quorate::TransactionId;
use quorate::forks::locks::Mutex;

use crate::callers::is_greenlet;
use crate::database::Database;
use crate::errands::Errand;
use crate::errors::OrRaise;
use crate::transaction::{Committed, Transaction};
use crate::waiting::{PATIENCE, briefly, end_after, let_go};
use crate::wakeups::{Bell, Bells};

/// How long an interrupted commit waits for its id, to name it in the exception.
const ID_WAIT: Duration = Duration::from_millis(100);

/// A pending commit, from `Transaction.commit_async`. Waiting for it is optional.
#[pyclass(frozen, module = "quorate")]
pub(crate) struct CommitHandle {
    transaction: Py<Transaction>,
    /// Some until the handle is dropped.
    underway: Option<Underway>,
}

#[pymethods]
impl CommitHandle {
    /// The id to pass to `Database.outcome`; None if the transaction wrote nothing replicated.
    #[getter]
    fn transaction_id(&self, py: Python<'_>) -> PyResult<Option<String>> {
        let underway = self.underway();
        if underway.id.get().is_none() {
            self.transaction.get().database.get().process.check(py)?;
            briefly(py, underway.id_request())?;
        }
        Ok(underway.known_id().map(|id| id.to_string()))
    }

    /// Waits until the commit is final and visible on this node; None if that takes longer than
    /// `timeout` seconds. Raises the same errors as `commit()`.
    #[pyo3(signature = (timeout=None))]
    fn wait(&self, py: Python<'_>, timeout: Option<f64>) -> PyResult<Option<Committed>> {
        self.transaction.get().database.get().process.check(py)?;
        let underway = self.underway();
        let ended = underway.wait(py, end_after(timeout)).map_err(|it| underway.note(py, it))?;
        let Some(ended) = ended else { return Ok(None) };
        self.transaction.get().ended(py, ended.or_raise(py)).map(Some)
    }

    fn __repr__(&self) -> String {
        match self.underway().known_id() {
            Some(id) => format!("<quorate.CommitHandle of {id}>"),
            None => "<quorate.CommitHandle>".to_owned(),
        }
    }
}

impl CommitHandle {
    pub(crate) fn new(transaction: Py<Transaction>, underway: quorate::CommitHandle) -> Self {
        let underway = Underway::new(underway, transaction.get().database.get());
        CommitHandle { transaction, underway: Some(underway) }
    }

    fn underway(&self) -> &Underway {
        self.underway.as_ref().expect("only drop takes it")
    }
}

impl Drop for CommitHandle {
    fn drop(&mut self) {
        let_go(self.underway.take(), self.transaction.get().database.get().process);
    }
}

/// A commit for which any number of threads and greenlets may wait.
pub(crate) struct Underway {
    /// A guest or worker must wait for the id, so there it is only asked for on demand.
    id: Arc<OnceLock<Option<TransactionId>>>,
    id_later: Arc<dyn Fn() -> Option<TransactionId> + Send + Sync>,
    /// Locked only while detached from Python.
    handle: Mutex<quorate::CommitHandle>,
    waiters: Bells,
}

type Outcome = Result<quorate::Committed, quorate::CommitError>;

impl Underway {
    pub(crate) fn new(handle: quorate::CommitHandle, database: &Database) -> Self {
        let id = if database.is_guest { OnceLock::new() } else { OnceLock::from(handle.id()) };
        Self {
            id: Arc::new(id),
            id_later: handle.id_later(),
            handle: Mutex::new(handle),
            waiters: Bells::default(),
        }
    }

    /// Waits for the outcome on behalf of a caller that has no other way to learn the id.
    pub(crate) fn finish(self, py: Python<'_>) -> PyResult<Outcome> {
        let ended = self.wait(py, None).map_err(|interrupted| {
            if self.id.get().is_none() {
                let end = Some(Instant::now() + ID_WAIT);
                // The first exception counts, with or without the id.
                drop(Errand::start(self.id_request()).and_then(|mut it| it.wait_until(py, end)));
            }
            self.note(py, interrupted)
        })?;
        Ok(ended.expect("the wait has no limit"))
    }

    fn known_id(&self) -> Option<TransactionId> {
        *self.id.get()?
    }

    /// Work that blocks until the id is known.
    fn id_request(&self) -> impl FnOnce() + Send + use<> {
        let (known, id_later) = (Arc::clone(&self.id), Arc::clone(&self.id_later));
        move || {
            let id = id_later();
            known.get_or_init(|| id);
        }
    }

    /// Adds to the exception that has ended a wait that the commit goes on.
    fn note(&self, py: Python<'_>, interrupted: PyErr) -> PyErr {
        let id = self.known_id().map_or_else(String::new, |id| format!(" {id}"));
        let note = format!(
            "transaction{id} is still in progress and may commit. Check its outcome before you \
             retry"
        );
        interrupted.add_note(py, note.as_str()).err().unwrap_or(interrupted)
    }

    /// The outcome, or `None` once `end` has passed.
    fn wait(&self, py: Python<'_>, end: Option<Instant>) -> PyResult<Option<Outcome>> {
        if !is_greenlet(py)? {
            // A thread that blocks in the engine may serve the node's sockets, which is faster.
            let left = end.map_or(PATIENCE, |end| end.saturating_duration_since(Instant::now()));
            let ended = py.detach(|| self.handle.lock().wait_for(left.min(PATIENCE)));
            if ended.is_some() {
                return Ok(ended);
            }
        }
        let (bell, all) = (Bell::new(), self.waiters.waker());
        self.waiters.add(&bell);
        let poll = || Pin::new(&mut *self.handle.lock()).poll(&mut Context::from_waker(&all));
        bell.until(py, end, |_| py.detach(poll))
    }
}
