//! The result of a cursor's last statement, and how far it has been read.
//!
//! A query may go on in its session, which gives more rows when they are asked for. Before the
//! session does anything else it puts all the rest aside, so that the cursor loses none.

use std::sync::Arc;

use pyo3::exceptions::PyAttributeError;
use pyo3::gc::{PyTraverseError, PyVisit};
use pyo3::intern;
use pyo3::prelude::*;
use pyo3::types::{PyDict, PyList, PyString, PyTuple};
use quorate::forks::locks::Mutex;
use quorate_sql::Batch;

use super::session::{SqlSession, in_use, misuse};
use super::shape::Shape;
use super::values::{Given, LastId, Outcome, rows_per_turn};
use crate::fast_methods::{Native, speed_up};
use crate::shortcuts::{Exclusive, Slot, Taken};
use crate::waiting::yield_gil;

/// The rows that `execute` makes at once, and the most of a later batch.
const FIRST_ROWS: usize = 16;
const BATCH_ROWS: usize = 4096;

/// The place for the rest of a query that goes on.
pub(super) type Aside = Mutex<Option<PyResult<Batch>>>;

/// The part of a cursor of SQL that holds its rows.
#[pyclass(frozen, subclass, module = "quorate._native")]
#[derive(Default)]
pub(crate) struct SqlCursor {
    fetched: Exclusive<Fetched>,
    connection: Slot<PyAny>,
    /// The connection's `_session`, once a statement has asked for it.
    session: Slot<SqlSession>,
}

#[derive(Default)]
struct Fetched {
    session: Option<Py<SqlSession>>,
    /// Its rows are the present batch.
    outcome: Outcome,
    /// The last statement has succeeded, and is one that gives rows.
    has_rows: bool,
    at: usize,
    /// The batch after this one, if all rows were asked for before its end.
    last: Option<Batch>,
    /// There while more rows may come.
    aside: Option<Arc<Aside>>,
    /// The changed rows, or the rows found so far.
    count: Option<u64>,
    is_closed: bool,
}

#[pymethods]
impl SqlCursor {
    #[new]
    #[pyo3(signature = (*_args, **_named), text_signature = "(*args, **named)")]
    fn new(_args: &Bound<'_, PyTuple>, _named: Option<&Bound<'_, PyDict>>) -> SqlCursor {
        SqlCursor::default()
    }

    /// The connection that has made the cursor.
    #[getter]
    fn connection<'py>(&self, py: Python<'py>) -> PyResult<Bound<'py, PyAny>> {
        let missing = || PyAttributeError::new_err("the cursor has no attribute 'connection'");
        self.connection.get(py).ok_or_else(missing)
    }

    #[setter]
    fn set_connection(&self, connection: Bound<'_, PyAny>) {
        self.session.set(connection.py(), None);
        self.connection.set(connection.py(), Some(connection));
    }

    /// Lets three methods of a subclass run without a frame. Each must only call its native form.
    #[staticmethod]
    fn _speed_up(subclass: &Bound<'_, PyAny>) -> PyResult<()> {
        speed_up::<Execute>(subclass, "execute")?;
        speed_up::<FetchOne>(subclass, "fetchone")?;
        speed_up::<FetchAll>(subclass, "fetchall")
    }

    /// Runs one statement on the session of `connection`.
    #[pyo3(signature = (operation, parameters))]
    #[inline(always)]
    fn _run(
        slf: &Bound<'_, Self>,
        operation: &str,
        parameters: Option<&Bound<'_, PyAny>>,
    ) -> PyResult<()> {
        let session = slf.get().session.get(slf.py()).map_or_else(|| SqlCursor::look(slf), Ok)?;
        let ran = slf.get()._execute(&session, operation, parameters);
        ran.map_err(|raised| SqlCursor::translated(slf, raised))
    }

    #[inline(always)]
    fn _execute(
        &self,
        session: &Bound<'_, SqlSession>,
        statement: &str,
        parameters: Option<&Bound<'_, PyAny>>,
    ) -> PyResult<()> {
        let mut given = Given::default();
        // Converting a parameter may run the program's code, which may use the cursor.
        if let Err(raised) = given.read(parameters) {
            return self._reset(session, None).and(Err(raised));
        }
        let fetched = &mut *self.cleared(session)?;
        let places = (&mut fetched.outcome, &mut fetched.aside);
        let ran = session.get().execute(session.py(), (statement, &mut given), FIRST_ROWS, places);
        match ran {
            Ok(()) => fetched.show(),
            Err(_) => fetched.outcome = Outcome::default(),
        }
        ran
    }

    /// As `_execute`, in a transaction of objects.
    fn _execute_in(
        &self,
        session: &Bound<'_, SqlSession>,
        transaction: &Bound<'_, crate::transaction::Transaction>,
        statement: &str,
        parameters: &Bound<'_, PyAny>,
    ) -> PyResult<()> {
        let mut given = Given::default();
        given.read(Some(parameters))?;
        let mut outcome = Outcome::default();
        session.get().execute_in(transaction, statement, &mut given, &mut outcome)?;
        let mut fetched = self.cleared(session)?;
        fetched.outcome = outcome;
        fetched.show();
        Ok(())
    }

    /// Forgets the last statement, in favour of one that has changed so many rows.
    #[inline(never)]
    fn _reset(&self, session: &Bound<'_, SqlSession>, changes: Option<u64>) -> PyResult<()> {
        let mut fetched = self.cleared(session)?;
        fetched.outcome = Outcome::default();
        fetched.count = changes;
        Ok(())
    }

    fn _description(&self, py: Python<'_>) -> PyResult<Option<Py<PyTuple>>> {
        self.lock(py)?.shape().map(|it| Ok(it.head(py)?[2].clone_ref(py))).transpose()
    }

    fn _rowcount(&self, py: Python<'_>) -> PyResult<i64> {
        let mut fetched = self.lock(py)?;
        if fetched.session.as_ref().is_some_and(|it| it.get().is_closed()) {
            fetched.abandon();
        } else if fetched.aside.is_some() {
            fetched.last = fetched.more(py, None)?;
        }
        Ok(fetched.count.map_or(-1, u64::cast_signed))
    }

    fn _lastrowid(&self, py: Python<'_>) -> PyResult<Option<i64>> {
        let fetched = self.lock(py)?;
        match (&fetched.outcome.last_id, &fetched.session) {
            (Some(LastId::Known(rowid)), _) => Ok(Some(*rowid)),
            (Some(LastId::Awaited(row)), Some(session)) => session.get().rowid_of(py, row),
            _ => Ok(None),
        }
    }

    #[inline(always)]
    fn _one<'py>(slf: &Bound<'py, Self>) -> PyResult<Option<Bound<'py, PyAny>>> {
        SqlCursor::fetch(slf, |fetched| fetched.next(slf.py(), false))
    }

    /// The next rows; with None all that are left.
    fn _take<'py>(slf: &Bound<'py, Self>, count: Option<i64>) -> PyResult<Bound<'py, PyList>> {
        SqlCursor::fetch(slf, |fetched| {
            let (py, rows) = (slf.py(), PyList::empty(slf.py()));
            let turn = fetched.shape().map_or(1, rows_per_turn) as i64;
            for taken in 1..=count.unwrap_or(i64::MAX) {
                let Some(row) = fetched.next(py, count.is_none())? else { break };
                rows.append(row)?;
                if taken % turn == 0 {
                    yield_gil(py)?;
                }
            }
            Ok(rows)
        })
    }

    fn _close(&self, py: Python<'_>) -> PyResult<()> {
        let mut fetched = self.lock(py)?;
        fetched.discard();
        fetched.is_closed = true;
        Ok(())
    }

    fn __iter__(slf: Bound<'_, Self>) -> Bound<'_, Self> {
        slf
    }

    fn __next__<'py>(slf: &Bound<'py, Self>) -> PyResult<Option<Bound<'py, PyAny>>> {
        SqlCursor::_one(slf)
    }

    fn __traverse__(&self, visit: PyVisit<'_>) -> Result<(), PyTraverseError> {
        self.connection.traverse(&visit)?;
        self.session.traverse(&visit)
    }

    fn __clear__(&self, py: Python<'_>) {
        self.connection.set(py, None);
        self.session.set(py, None);
    }
}

impl SqlCursor {
    #[cold]
    fn look<'py>(slf: &Bound<'py, Self>) -> PyResult<Bound<'py, SqlSession>> {
        let py = slf.py();
        let connection = slf.getattr(intern!(py, "connection"))?;
        let session = connection.getattr(intern!(py, "_session"))?.cast_into::<SqlSession>()?;
        slf.get().session.set(py, Some(session.clone()));
        Ok(session)
    }

    #[inline(always)]
    fn lock<'a>(&'a self, py: Python<'a>) -> PyResult<Taken<'a, Fetched>> {
        self.fetched.take(py).ok_or_else(|| in_use(py))
    }

    /// Ends the last statement. The caller replaces its outcome.
    #[inline(always)]
    fn cleared<'a>(&'a self, session: &Bound<'a, SqlSession>) -> PyResult<Taken<'a, Fetched>> {
        let mut fetched = self.lock(session.py())?;
        fetched.expect_open(session.py(), Some(session.get()))?;
        fetched.discard();
        fetched.has_rows = false;
        fetched.count = None;
        if !fetched.session.as_ref().is_some_and(|known| known.is(session)) {
            fetched.session = Some(session.clone().unbind());
        }
        Ok(fetched)
    }

    #[inline(always)]
    fn fetch<R>(
        slf: &Bound<'_, Self>,
        take: impl FnOnce(&mut Fetched) -> PyResult<R>,
    ) -> PyResult<R> {
        let py = slf.py();
        let taken = slf.get().lock(py).and_then(|mut fetched| {
            fetched.expect_open(py, fetched.session.as_ref().map(Py::get))?;
            if !fetched.has_rows {
                let message = "the cursor has no rows to fetch; execute a query first";
                return Err(misuse(py, "ProgrammingError", message));
            }
            take(&mut fetched)
        });
        taken.map_err(|raised| SqlCursor::translated(slf, raised))
    }

    /// The subclass chooses the exception, in its method `_sql_raise`.
    #[cold]
    fn translated(slf: &Bound<'_, Self>, raised: PyErr) -> PyErr {
        slf.call_method1("_sql_raise", (&raised,)).err().unwrap_or(raised)
    }
}

impl Fetched {
    #[inline]
    fn expect_open(&self, py: Python<'_>, session: Option<&SqlSession>) -> PyResult<()> {
        if self.is_closed {
            return Err(misuse(py, "InterfaceError", "the cursor is closed. Create a new one"));
        }
        session.map_or(Ok(()), |session| session.expect_open(py))
    }

    #[inline(always)]
    fn show(&mut self) {
        let Outcome { rows, shape, changes, .. } = &self.outcome;
        self.has_rows = shape.as_ref().is_some_and(|shape| !shape.columns.is_empty());
        self.count = changes.or(self.has_rows.then_some(rows.rows() as u64));
    }

    #[inline]
    fn shape(&self) -> Option<&Shape> {
        self.outcome.shape.as_deref().filter(|_| self.has_rows)
    }

    #[inline(always)]
    fn next<'py>(
        &mut self,
        py: Python<'py>,
        wants_all: bool,
    ) -> PyResult<Option<Bound<'py, PyAny>>> {
        if self.at == self.outcome.rows.rows() {
            if self.aside.is_none() && self.last.is_none() {
                self.outcome.rows.clear();
                self.at = 0;
                return Ok(None);
            }
            if !self.refill(py, wants_all)? {
                return Ok(None);
            }
        }
        self.at += 1;
        let Outcome { rows, shape, .. } = &self.outcome;
        shape.as_ref().map(|shape| shape.row(py, rows, self.at - 1)).transpose()
    }

    /// Replaces a batch that was read to its end. False if no rows are left.
    #[inline(never)]
    fn refill(&mut self, py: Python<'_>, wants_all: bool) -> PyResult<bool> {
        while self.at == self.outcome.rows.rows() {
            // All at once count against the limit on SQL's memory.
            let most = (!wants_all).then_some((self.at * 4).clamp(FIRST_ROWS, BATCH_ROWS));
            self.outcome.rows.clear();
            self.at = 0;
            let Some(batch) = self.more(py, most)? else { return Ok(false) };
            self.outcome.rows = batch;
        }
        Ok(true)
    }

    fn more(&mut self, py: Python<'_>, most: Option<usize>) -> PyResult<Option<Batch>> {
        let (Some(aside), Some(session)) = (&self.aside, &self.session) else {
            return Ok(self.last.take());
        };
        let (batch, goes_on) = session.get().more(py, aside, most)?;
        self.count = self.count.map(|count| count + batch.rows() as u64);
        self.aside.take_if(|_| !goes_on);
        Ok(Some(batch))
    }

    #[inline(always)]
    fn discard(&mut self) {
        self.outcome.rows.clear();
        self.at = 0;
        if self.aside.is_some() || self.last.is_some() {
            self.last = None;
            self.abandon();
        }
    }

    #[inline(never)]
    fn abandon(&mut self) {
        if let (Some(aside), Some(session)) = (self.aside.take(), &self.session) {
            self.count = match &*aside.lock() {
                Some(Ok(rest)) => self.count.map(|count| count + rest.rows() as u64),
                _ => None,
            };
            session.get().abandon(&aside);
        }
    }
}

impl Drop for Fetched {
    fn drop(&mut self) {
        self.abandon();
    }
}

struct Execute;
struct FetchOne;
struct FetchAll;

impl Native for Execute {
    type Class = SqlCursor;

    #[inline(always)]
    fn call<'py>(
        slf: &Bound<'py, SqlCursor>,
        arguments: &[Bound<'py, PyAny>],
    ) -> Option<PyResult<Bound<'py, PyAny>>> {
        let ([operation] | [operation, _]) = arguments else { return None };
        let operation = operation.cast_exact::<PyString>().ok()?.to_str().ok()?;
        let ran = SqlCursor::_run(slf, operation, arguments.get(1));
        Some(ran.map(|()| slf.clone().into_any()))
    }
}

impl Native for FetchOne {
    type Class = SqlCursor;

    #[inline(always)]
    fn call<'py>(
        slf: &Bound<'py, SqlCursor>,
        arguments: &[Bound<'py, PyAny>],
    ) -> Option<PyResult<Bound<'py, PyAny>>> {
        let none = || slf.py().None().into_bound(slf.py());
        arguments.is_empty().then(|| Ok(SqlCursor::_one(slf)?.unwrap_or_else(none)))
    }
}

impl Native for FetchAll {
    type Class = SqlCursor;

    #[inline(always)]
    fn call<'py>(
        slf: &Bound<'py, SqlCursor>,
        arguments: &[Bound<'py, PyAny>],
    ) -> Option<PyResult<Bound<'py, PyAny>>> {
        arguments.is_empty().then(|| SqlCursor::_take(slf, None).map(Bound::into_any))
    }
}
