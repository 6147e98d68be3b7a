//! Waiting for commits: at once, or later through a handle.

use std::pin::Pin;
use std::task::Context;
use std::time::Instant;

use pyo3::prelude::*;
use quorate::TransactionId;
use quorate::forks::locks::Mutex;

use crate::callers::is_greenlet;
use crate::errors::OrRaise;
use crate::transaction::{Committed, Transaction};
use crate::waiting::{PATIENCE, end_after, let_go};
use crate::wakeups::{Bell, Bells};

/// A pending commit, from `Transaction.commit_async`. Waiting for it is optional.
#[pyclass(frozen, module = "quorate")]
pub(crate) struct CommitHandle {
    transaction: Py<Transaction>,
    id: Option<TransactionId>,
    /// Some until the handle is dropped.
    underway: Option<Underway>,
}

#[pymethods]
impl CommitHandle {
    /// The id to pass to `Database.outcome`; None if the transaction wrote nothing replicated.
    #[getter]
    fn transaction_id(&self) -> Option<String> {
        self.id.map(|id| id.to_string())
    }

    /// Waits until the commit is certain and visible on this node; None if that takes longer than
    /// `timeout` seconds. Raises the same errors as `commit()`.
    #[pyo3(signature = (timeout=None))]
    fn wait(&self, py: Python<'_>, timeout: Option<f64>) -> PyResult<Option<Committed>> {
        self.transaction.get().database.get().process.check(py)?;
        let underway = self.underway.as_ref().expect("only drop takes it");
        let Some(ended) = underway.wait(py, end_after(timeout))? else { return Ok(None) };
        self.transaction.get().ended(py, ended.or_raise(py)).map(Some)
    }

    fn __repr__(&self) -> String {
        match self.id {
            Some(id) => format!("<quorate.CommitHandle of {id}>"),
            None => "<quorate.CommitHandle>".to_owned(),
        }
    }
}

impl CommitHandle {
    pub(crate) fn new(transaction: Py<Transaction>, underway: quorate::CommitHandle) -> Self {
        CommitHandle { transaction, id: underway.id(), underway: Some(Underway::new(underway)) }
    }
}

impl Drop for CommitHandle {
    fn drop(&mut self) {
        let_go(self.underway.take(), self.transaction.get().database.get().process);
    }
}

/// A commit for which any number of threads and greenlets may wait.
pub(crate) struct Underway {
    id: Option<TransactionId>,
    /// Locked only while detached from Python.
    handle: Mutex<quorate::CommitHandle>,
    waiters: Bells,
}

type Outcome = Result<quorate::Committed, quorate::CommitError>;

impl Underway {
    pub(crate) fn new(handle: quorate::CommitHandle) -> Self {
        Self { id: handle.id(), handle: Mutex::new(handle), waiters: Bells::default() }
    }

    /// The outcome, or `None` once `end` has passed.
    pub(crate) fn wait(&self, py: Python<'_>, end: Option<Instant>) -> PyResult<Option<Outcome>> {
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
        bell.until(py, end, |_| py.detach(poll)).or_else(|interrupted| {
            let id = self.id.map_or_else(String::new, |id| format!(" {id}"));
            let note = format!("transaction{id} goes on, and may commit; ask for its outcome");
            interrupted.add_note(py, note.as_str())?;
            Err(interrupted)
        })
    }
}
