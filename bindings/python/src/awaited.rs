//! The forms of a database's calls that `quorate.aio` uses. They wait for nothing: each returns a
//! [`Ticket`], or tells the caller to make the blocking call in a thread.

use std::pin::Pin;
use std::task::{Poll, ready};
use std::time::{Duration, Instant};

use pyo3::IntoPyObjectExt;
use pyo3::prelude::*;
use pyo3::types::PyBytes;
use quorate::{Access, CallError, Confirmation, Isolation};

use crate::database::{Database, call_options};
use crate::errors::OrRaise;
use crate::freshness;
use crate::hindrances::HeldUp;
use crate::tickets::Ticket;
use crate::transaction::{Transaction, commit_options};

/// Submits a commit; the ticket gives its `Committed`. None, and the transaction stays open, if
/// submitting could take long and the caller may not block.
#[pyfunction]
#[pyo3(signature = (transaction, may_block, everywhere=false, limit=None))]
pub(crate) fn start_commit(
    transaction: &Bound<'_, Transaction>,
    may_block: bool,
    everywhere: bool,
    limit: Option<f64>,
) -> PyResult<Option<Ticket>> {
    let (py, this) = (transaction.py(), transaction.get());
    let options = commit_options(py, everywhere, limit)?;
    if !may_block && !this.is_commit_brief(py)? {
        return Ok(None);
    }
    let owned = transaction.clone().unbind();
    let finish =
        move |py: Python<'_>, outcome: Result<_, _>| owned.get().ended(py, outcome.or_raise(py));
    let ticket = |underway| Ticket::of(this.database.clone_ref(py), underway, finish);
    this.hand_over(py, options, ticket).map(Some)
}

/// Starts a call of a procedure; the ticket gives its answer, or False if there was no room for it.
/// None for a database without a cluster, which runs a procedure in its caller's thread.
#[pyfunction]
#[pyo3(signature = (database, name, arguments, limit=None, run_limit=None))]
pub(crate) fn start_call(
    database: &Bound<'_, Database>,
    name: &str,
    arguments: &[u8],
    limit: Option<f64>,
    run_limit: Option<f64>,
) -> PyResult<Option<Ticket>> {
    let (py, this) = (database.py(), database.get());
    if this.runs_procedures_in_place() {
        return Ok(None);
    }
    let options = call_options(py, limit, run_limit)?;
    let inner = this.get(py)?;
    let underway = py.detach(move || inner.call_async(name, arguments, options));
    let owned = database.clone().unbind();
    let finish = move |py: Python<'_>, called: Result<quorate::CallResult, _>| match called {
        Ok(result) => PyBytes::new(py, &result.bytes).into_py_any(py),
        Err(CallError::Busy { .. }) => false.into_py_any(py),
        Err(error) => Err(HeldUp::explain(py, &owned.get().get(py)?, error)),
    };
    Ok(Some(Ticket::of(database.clone().unbind(), underway, finish)))
}

/// A ticket that ends once the data is as fresh as asked; None if it is already.
#[pyfunction]
pub(crate) fn start_confirmation(
    database: &Bound<'_, Database>,
    freshness: Option<&Bound<'_, PyAny>>,
) -> PyResult<Option<Ticket>> {
    let confirmation = database.get().confirm(database.py(), freshness::parse(freshness)?)?;
    let finish = |py: Python<'_>, answer: Result<(), _>| answer.or_raise(py).map(|()| true);
    Ok(confirmation.map(|it| Ticket::of(database.clone().unbind(), it, finish)))
}

/// A ticket that gives a transaction and the seconds that its confirmation took, once the data is
/// confirmed and a connection is free. It holds no connection meanwhile. Poll it now and then: it
/// is not woken for the `BusyError` that ends a standstill.
#[cold]
pub(crate) fn start_transaction(
    database: &Bound<'_, Database>,
    mut confirmation: Option<Confirmation>,
    kind: (Access, Isolation),
) -> Ticket {
    let (owned, mut waiter) = (database.clone().unbind(), None);
    let (start, mut waited) = (Instant::now(), Duration::ZERO);
    Ticket::new(database.clone().unbind(), move |py, context| {
        if let Some(pending) = &mut confirmation {
            ready!(Pin::new(pending).poll(context)).or_raise(py)?;
            confirmation = None;
            waited = start.elapsed();
        }
        let waiter = waiter.get_or_insert_with(|| owned.get().connections.waiter());
        let connection = ready!(owned.get().claim(py, waiter, context))?;
        let transaction = Transaction::begin(py, owned.clone_ref(py), connection, kind)?;
        Poll::Ready((transaction, waited.as_secs_f64()).into_py_any(py))
    })
}
