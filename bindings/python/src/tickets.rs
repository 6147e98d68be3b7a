//! Requests under way, which a task awaits on its event loop's descriptor: commits, calls, fresh
//! reads and waits for a connection. A ticket needs no thread and no connection.

use std::pin::Pin;
use std::sync::atomic::Ordering;
use std::task::{Context, Poll};

use pyo3::IntoPyObjectExt;
use pyo3::prelude::*;
use quorate::forks::locks::Mutex;

use crate::database::Database;
use crate::errors::error;
use crate::waiting::let_go;
use crate::wakeups::{Bell, ReadyQueue};

type Polled = Poll<PyResult<Py<PyAny>>>;

/// Gives the outcome, or arranges for the waker to be woken when it is worth asking again.
type Look = Box<dyn FnMut(Python<'_>, &mut Context<'_>) -> Polled + Send>;

/// A request under way, for one waiter. It gives its outcome once, and that is never None. The
/// database cannot be closed until then.
#[pyclass(frozen, module = "quorate._native")]
pub(crate) struct Ticket {
    database: Py<Database>,
    /// None during a look, which may run Python, and after the outcome.
    look: Mutex<Option<Look>>,
}

#[pymethods]
impl Ticket {
    /// The outcome, or None. After None, `queue` gets `token` when it is worth asking again.
    fn poll(&self, py: Python<'_>, queue: &ReadyQueue, token: u64) -> PyResult<Option<Py<PyAny>>> {
        match self.look(py, &mut Context::from_waker(&queue.waker(token))) {
            Poll::Ready(outcome) => outcome.map(Some),
            Poll::Pending => Ok(None),
        }
    }

    /// Blocks until the outcome is known.
    fn wait(&self, py: Python<'_>) -> PyResult<Py<PyAny>> {
        self.wait_or_interrupt(py)?
    }

    /// Gives up the wait. A commit or call goes on.
    fn discard(&self) {
        let process = self.database.get().process;
        let taken = self.look.lock().take();
        if let Some(look) = taken {
            let_go(look, process);
            self.database.get().tickets.fetch_sub(1, Ordering::SeqCst);
        }
    }
}

impl Ticket {
    pub(crate) fn new(
        database: Py<Database>,
        look: impl FnMut(Python<'_>, &mut Context<'_>) -> Polled + Send + 'static,
    ) -> Ticket {
        database.get().tickets.fetch_add(1, Ordering::SeqCst);
        Ticket { database, look: Mutex::new(Some(Box::new(look))) }
    }

    /// A ticket whose outcome `finish` makes of the output of `future`.
    pub(crate) fn of<F, T>(
        database: Py<Database>,
        mut future: F,
        finish: impl FnOnce(Python<'_>, F::Output) -> PyResult<T> + Send + 'static,
    ) -> Ticket
    where
        F: Future + Unpin + Send + 'static,
        T: for<'py> IntoPyObject<'py>,
    {
        let mut finish = Some(finish);
        Ticket::new(database, move |py, context| {
            Pin::new(&mut future).poll(context).map(|output| {
                let finish = finish.take().expect("a ticket gives its outcome once");
                finish(py, output)?.into_py_any(py)
            })
        })
    }

    /// The outer error is that of [`Bell::until`], and the inner one is the request's.
    pub(crate) fn wait_or_interrupt(&self, py: Python<'_>) -> PyResult<PyResult<Py<PyAny>>> {
        let outcome = Bell::new().until(py, None, |context| self.look(py, context))?;
        Ok(outcome.expect("the wait has no limit"))
    }

    fn look(&self, py: Python<'_>, context: &mut Context<'_>) -> Polled {
        let database = self.database.get();
        database.process.check(py)?;
        let taken = self.look.lock().take();
        let Some(mut look) = taken else {
            let message = "the result of this request has already been retrieved";
            return Poll::Ready(Err(error(py, "UsageError", message)));
        };
        let polled = look(py, context);
        if polled.is_pending() {
            *self.look.lock() = Some(look);
        } else {
            drop(look); // while the ticket keeps the database open, so that nothing waits
            database.tickets.fetch_sub(1, Ordering::SeqCst);
        }
        polled
    }
}

impl Drop for Ticket {
    fn drop(&mut self) {
        self.discard();
    }
}
