//! Waiting for commits: at once, or later through a handle.

use std::time::{Duration, Instant};

use parking_lot::Mutex;
use pyo3::prelude::*;
use quorate::TransactionId;

use crate::errors::OrRaise;
use crate::transaction::{Committed, Transaction};
use crate::waiting::{PATIENCE, let_go};

/// A pending commit, from `Transaction.commit_async`. Waiting for it is optional.
#[pyclass(frozen, module = "quorate")]
pub(crate) struct CommitHandle {
    transaction: Py<Transaction>,
    id: Option<TransactionId>,
    /// Some until the handle is dropped. A waiting thread locks it while detached from Python.
    underway: Mutex<Option<quorate::CommitHandle>>,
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
        let limit = timeout.map(|seconds| Duration::try_from_secs_f64(seconds.max(0.0)));
        let end = limit.and_then(|limit| Instant::now().checked_add(limit.ok()?));
        let is_done_within = |limit| {
            let mut underway = self.underway.lock();
            underway.as_mut().is_some_and(|underway| underway.is_done_within(limit))
        };
        if !is_done(py, self.id, end, is_done_within)? {
            return Ok(None);
        }
        let ended = self.underway.lock().as_mut().and_then(quorate::CommitHandle::try_wait);
        let ended = ended.expect("it is done");
        self.transaction.get().ended(ended.or_raise(py)).map(Some)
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
        CommitHandle { transaction, id: underway.id(), underway: Mutex::new(Some(underway)) }
    }
}

impl Drop for CommitHandle {
    fn drop(&mut self) {
        let_go(self.underway.get_mut().take(), self.transaction.get().database.get().process);
    }
}

/// Waits for a commit until `end`, checking for Ctrl-C; true if its outcome is known.
pub(crate) fn is_done(
    py: Python<'_>,
    id: Option<TransactionId>,
    end: Option<Instant>,
    mut is_done_within: impl FnMut(Duration) -> bool + Send,
) -> PyResult<bool> {
    loop {
        let left = end.map(|end| end.saturating_duration_since(Instant::now()));
        let step = left.map_or(PATIENCE, |left| PATIENCE.min(left));
        let is_done = py.detach(|| is_done_within(step));
        if is_done || left.is_some_and(|left| left <= step) {
            return Ok(is_done);
        }
        if let Err(interrupted) = py.check_signals() {
            let id = id.map_or_else(String::new, |id| format!(" {id}"));
            let note = format!("transaction{id} goes on, and may commit; ask for its outcome");
            interrupted.add_note(py, note.as_str())?;
            return Err(interrupted);
        }
    }
}
