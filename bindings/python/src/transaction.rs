//! Transactions. Each holds one of the database's connections, and returns it at its end.
//!
//! A transaction serves one thread at a time. A thread that uses it during another thread's call or
//! commit gets a `ThreadError`.

use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, OnceLock};
use std::thread::{self, ThreadId};
use std::time::Duration;

use pyo3::exceptions::{PyResourceWarning, PyTypeError};
use pyo3::prelude::*;
use pyo3::sync::PyOnceLock;
use pyo3::types::{PyDict, PyString};
use quorate::forks::locks::Mutex;
use quorate::{Access, Acknowledge, CommitOptions, Error, Isolation, TransactionId, Value};
use quorate_sql::ConnectionCell;
use smallvec::SmallVec;

use crate::callers::is_greenlet;
use crate::commits::{CommitHandle, Underway};
use crate::database::Database;
use crate::errors::{OrRaise, Raise, error};
use crate::procedures::in_lent;
use crate::row::{Count, Found, Row, RowClass, View, Written};
use crate::running::{Adopted, Running};
use crate::shortcuts::{Exclusive, Keywords, Taken, own_attribute};
use crate::sql::Interrupter;
use crate::table::Table;
use crate::values::{self, Handle, from_python};
use crate::waiting::{PATIENCE, let_go, limit_of, patiently};

type Submitted = Result<quorate::CommitHandle, quorate::CommitError>;

const RETURNED: &str = "ended when its procedure returned";

enum State {
    Running(Running),
    /// Lent to a procedure that runs in this thread, until `is_over`.
    Lent(ThreadId),
    /// A thread is committing it, rolling it back, or reserving autoids for it.
    Committing,
    /// Ended; the text says how.
    Over(&'static str),
}

/// A view of the database at one moment, and changes that are committed atomically.
///
/// `Database.transaction` begins one. Each class of the schema is an attribute, a `Table`. As a
/// context manager it commits at the end of the block, and rolls back if the block raises an
/// exception. A commit that raises `ConflictError` wrote nothing; `Database.run` tries again.
///
///     >>> import quorate
///     >>> db = quorate.open("demo", "declare database demo; class Note { string text; };")
///     >>> with db.transaction() as tx:
///     ...     note = tx.Note.insert(text="hello")
///     >>> tx.committed.index
///     1
///     >>> db.close()
#[pyclass(frozen, weakref, module = "quorate")]
pub(crate) struct Transaction {
    /// See [`quorate::Transaction::data_id`].
    pub(crate) data_id: Option<u32>,
    /// Such a transaction ends without a wait, and nothing changes under its loops.
    pub(crate) is_read_only: bool,
    pub(crate) database: Py<Database>,
    pub(crate) view: Arc<View>,
    pub(crate) written: Written,
    /// Waited for only once its user has taken the transaction out, or has ended it.
    state: Exclusive<State>,
    /// Mirrors `state`. A mere query must not lock `state`, or the thread that uses the transaction
    /// would get a `ThreadError`.
    is_over: AtomicBool,
    has_failed: AtomicBool,
    committed: OnceLock<quorate::Committed>,
    /// In place of `committed`, the log index of a read-only transaction that has committed.
    read_at: Exclusive<Option<u64>>,
    /// The autoids that rows have shown, by provisional id: for a commit without an outcome.
    early_autoids: Mutex<std::collections::BTreeMap<u64, u64>>,
    /// For a procedure's transaction, the time of the call, ms since the Unix epoch.
    called_at_ms: Option<u64>,
    /// Ends its SQL statements.
    interrupter: OnceLock<Interrupter>,
}

/// A transaction that committed.
#[pyclass(frozen, module = "quorate")]
pub(crate) struct Committed {
    /// The transaction's log index.
    #[pyo3(get)]
    index: u64,
    id: Option<TransactionId>,
}

impl Committed {
    fn new(committed: &quorate::Committed) -> Committed {
        Committed { index: committed.index.0, id: committed.id }
    }
}

#[pymethods]
impl Committed {
    /// The id to pass to `Database.outcome`; None if the transaction wrote nothing replicated.
    #[getter]
    fn transaction_id(&self) -> Option<String> {
        self.id.map(|id| id.to_string())
    }

    fn __repr__(&self) -> String {
        format!("<quorate.Committed at index {}>", self.index)
    }
}

#[pymethods]
impl Transaction {
    /// The log index of the snapshot that the transaction reads.
    #[getter]
    fn snapshot(&self, py: Python<'_>) -> PyResult<u64> {
        self.inside(py, |tx| tx.snapshot().0)
    }

    /// True until it is committed or rolled back.
    #[getter]
    pub(crate) fn is_open(&self) -> bool {
        !self.is_over.load(Ordering::Acquire)
    }

    /// In a procedure, the time of the call: by the leader's clock, but never earlier than a
    /// completed call. None elsewhere.
    #[getter]
    fn called_at<'py>(&self, py: Python<'py>) -> PyResult<Option<Bound<'py, PyAny>>> {
        self.called_at_ms.map(|ms| values::datetime_of_ms(py, ms)).transpose()
    }

    /// The result of `commit()`; None before the commit, and if it failed.
    #[getter]
    fn committed(&self, py: Python<'_>) -> Option<Committed> {
        let read = self.read_at.wait(py).map(|index| Committed { index, id: None });
        self.committed.get().map(Committed::new).or(read)
    }

    /// The znodes, in a database that was opened with `coordination=True`.
    #[getter]
    fn tree<'py>(slf: &Bound<'py, Self>) -> PyResult<Bound<'py, PyAny>> {
        let tree = slf.py().import("quorate.zookeeper")?.call_method0("Tree")?;
        tree.setattr("_transaction", slf)?;
        Ok(tree)
    }

    /// Internal: the caller runs it again after a conflict, so it may wait in line.
    fn _will_retry(&self, py: Python<'_>, series: u64, losses: u32) -> PyResult<u64> {
        self.inside(py, |tx| tx.will_retry(series, losses))
    }

    /// Internal: ends its long SQL statements from another thread, also later ones.
    fn _interrupt(&self) {
        self.interrupter().interrupt();
    }

    /// Internal: true if a rollback would discard a write.
    fn _has_writes(&self, py: Python<'_>) -> bool {
        self.inside(py, |tx| tx.writes() > 0).unwrap_or(false)
    }

    /// Internal: its commit only waits in line, and ends with a conflict when its turn begins.
    fn _ask_for_turn(&self, py: Python<'_>) -> PyResult<u64> {
        self.inside(py, |tx| tx.ask_for_turn())
    }

    /// The records of a class. For a dataclass, a pydantic model or an `Index` of one, type
    /// checkers know the rows and keys. Pass a string if the class has the same name as a method.
    fn table<'py>(slf: &Bound<'py, Self>, name: &Bound<'py, PyAny>) -> PyResult<Bound<'py, PyAny>> {
        static TYPED: PyOnceLock<Py<PyAny>> = PyOnceLock::new();
        match name.cast::<PyString>() {
            Ok(name) => Ok(Bound::new(slf.py(), Table::new(slf, name.to_str()?)?)?.into_any()),
            Err(_) => TYPED.import(slf.py(), "quorate._typed", "table")?.call1((slf, name)),
        }
    }

    /// Classes come first: they are the most frequent lookups, and falling back to `__getattr__`
    /// would cost a hidden exception each time.
    fn __getattribute__<'py>(
        slf: &Bound<'py, Self>,
        name: &Bound<'py, PyAny>,
    ) -> PyResult<Bound<'py, PyAny>> {
        match slf.get().view.classes.position(name) {
            Some(class) => Ok(Bound::new(slf.py(), Table::of(slf, class)?)?.into_any()),
            None => own_attribute(slf.as_any(), name),
        }
    }

    fn __getattr__(slf: &Bound<'_, Self>, name: &str) -> PyResult<Table> {
        Table::new(slf, name)
    }

    /// The record with this handle, or of a row from any transaction, as this transaction sees it.
    /// Returns None if the record is deleted, or if the argument is None, as a null reference is.
    pub(crate) fn get<'py>(
        slf: &Bound<'py, Self>,
        handle: &Bound<'py, PyAny>,
    ) -> PyResult<Option<Bound<'py, PyAny>>> {
        let (py, transaction) = (slf.py(), slf.get());
        if handle.is_none() {
            return Ok(None);
        }
        let handle = match handle.cast::<Row>() {
            Ok(row) if row.get().is_lost_to(transaction) => return Ok(None),
            Ok(row) => row.get().handle(),
            Err(_) => handle.cast::<Handle>()?.get().0,
        };
        let read = |tx: &quorate::Transaction<'_>| {
            Ok::<_, Error>(tx.record(handle)?.map(|record| transaction.found(handle, &record)))
        };
        match transaction.inside(py, read)?.or_raise(py)? {
            Some(found) => Row::make(slf, found),
            None => Ok(None),
        }
    }

    /// A record's permanent handle. A new record's handle becomes permanent once it is committed.
    #[staticmethod]
    fn handle(row: &Bound<'_, Row>) -> Handle {
        Handle(row.get().handle())
    }

    /// The autoid of a record; None if its class has none. A record that this transaction inserted
    /// gets its number now, and keeps it at the commit. That may wait for one commit.
    pub(crate) fn autoid(slf: &Bound<'_, Self>, row: &Bound<'_, Row>) -> PyResult<Option<u64>> {
        let (py, this, handle) = (slf.py(), slf.get(), row.get().handle());
        if handle.is_provisional() && !row.get().is_of(slf) {
            let message =
                "the row was inserted by another transaction. Call autoid() on that transaction";
            return Err(error(py, "UsageError", message));
        }
        let result = if this.called_at_ms.is_some() {
            this.inside(py, |tx| tx.autoid(handle))?
        } else {
            // A reservation is a commit: other threads run meanwhile.
            let is_aside = handle.is_provisional() && this.would_stop_greenlets(py)?;
            let mut running = this.leave(py)?;
            let reserve = move || {
                let result = running.resumed(|tx| tx.autoid(handle));
                (running, result)
            };
            let (running, result) = if is_aside {
                patiently(py, reserve).inspect_err(|_| {
                    this.has_failed.store(true, Ordering::Release);
                    this.end(py, "rolled back");
                })?
            } else {
                py.detach(reserve)
            };
            *this.state.wait(py) = State::Running(running);
            result.or_raise(py)?
        };
        let autoid = result.or_raise(py)?;
        if let Some(autoid) = autoid.filter(|_| handle.is_provisional()) {
            this.early_autoids.lock().insert(handle.id, autoid);
        }
        Ok(autoid)
    }

    /// Changes several fields of a record in one step.
    #[pyo3(signature = (row, /, **fields))]
    fn update(
        slf: &Bound<'_, Self>,
        row: &Bound<'_, Row>,
        fields: Option<&Bound<'_, PyDict>>,
    ) -> PyResult<()> {
        Transaction::assign(slf, row.get(), fields.into_iter().flatten())
    }

    /// Changes several records in one step, given as pairs of a row and a dict of its new values.
    /// Unique keys are checked after the last change, so records can exchange them. All changes are
    /// made, or none.
    fn update_together(slf: &Bound<'_, Self>, changes: &Bound<'_, PyAny>) -> PyResult<()> {
        let (py, this) = (slf.py(), slf.get());
        let (mut rows, mut updates) = (Vec::new(), Vec::new());
        for change in changes.try_iter()? {
            let (row, fields): (Bound<'_, Row>, Bound<'_, PyDict>) = change?.extract()?;
            if !row.get().is_of(slf) {
                let message = "nothing was written: a row belongs to another transaction. Get it \
                               in this transaction with `tx.get(row)`";
                return Err(error(py, "UsageError", message));
            }
            let class = &this.view.rows[row.get().handle().class.0 as usize];
            let own = |(name, value): &mut (&str, Value)| {
                ((*name).to_owned(), std::mem::replace(value, Value::Null))
            };
            let fields =
                with_fields(class, fields.iter(), |all| Ok(all.iter_mut().map(own).unzip()));
            let (names, values): (Vec<_>, Vec<_>) = fields?;
            rows.push((row, names));
            updates.push(values);
        }
        let updates = rows.iter().zip(updates).map(|((row, names), values)| {
            (row.get().handle(), names.iter().map(String::as_str).zip(values).collect::<Vec<_>>())
        });
        let updates: Vec<_> = updates.collect();
        this.inside(py, |tx| tx.update_together(&updates))?.or_raise(py)?;
        // An update of no field makes all rows of the record show its new values.
        rows.iter().try_for_each(|(row, _)| row.get().write(slf, &[]))
    }

    /// Adds a number to an integer field that is in no index. Concurrent additions do not conflict.
    fn add(
        slf: &Bound<'_, Self>,
        row: &Bound<'_, PyAny>,
        field: &str,
        delta: i128,
    ) -> PyResult<()> {
        Row::of(row)?.count(slf, field, Count::Add(delta))
    }

    /// Lowers an integer field to a number if it is greater, without reading it: as `add`.
    fn min(
        slf: &Bound<'_, Self>,
        row: &Bound<'_, PyAny>,
        field: &str,
        bound: i128,
    ) -> PyResult<()> {
        Row::of(row)?.count(slf, field, Count::Min(bound))
    }

    /// Raises an integer field to a number if it is less, without reading it: as `add`.
    fn max(
        slf: &Bound<'_, Self>,
        row: &Bound<'_, PyAny>,
        field: &str,
        bound: i128,
    ) -> PyResult<()> {
        Row::of(row)?.count(slf, field, Count::Max(bound))
    }

    /// Deletes a record. This row can still be read; its other rows raise `GoneError`.
    fn delete(slf: &Bound<'_, Self>, row: &Bound<'_, PyAny>) -> PyResult<()> {
        Row::of(row)?.delete(slf)
    }

    /// Deletes all records of a class, without making their rows.
    #[pyo3(name = "_delete_all")]
    fn delete_all(slf: &Bound<'_, Self>, name: &str) -> PyResult<()> {
        let (mut class, mut new) = (None, Vec::new());
        let delete = |tx: &quorate::Transaction<'_>| {
            tx.attempt(|| {
                tx.scan(name)?.try_for_each(|(record, _)| {
                    class = Some(record.class);
                    new.extend(record.is_provisional().then_some(record));
                    tx.delete(record)
                })
            })
        };
        slf.get().detached(slf.py(), delete)?.or_raise(slf.py())?;
        if let Some(class) = class {
            slf.get().written.note_emptied(class);
        }
        Written::follow(slf, new)
    }

    /// Runs a query, INSERT, UPDATE or DELETE in this transaction, and returns all its rows. SQL
    /// and objects see each other's writes. A statement that fails leaves the transaction open.
    #[pyo3(signature = (statement, parameters=None))]
    fn sql<'py>(
        slf: &Bound<'py, Self>,
        statement: &str,
        parameters: Option<&Bound<'py, PyAny>>,
    ) -> PyResult<Bound<'py, PyAny>> {
        crate::sql::run_in(slf, statement, parameters)
    }

    /// Commits, and waits until the commit is final and visible on this node.
    ///
    /// With `everywhere` it waits until all live nodes show it; `limit` is in seconds.
    #[pyo3(signature = (*, everywhere=false, limit=None))]
    pub(crate) fn commit(
        &self,
        py: Python<'_>,
        everywhere: bool,
        limit: Option<f64>,
    ) -> PyResult<Committed> {
        let options = commit_options(py, everywhere, limit)?;
        if self.is_read_only {
            let mut running = self.leave(py)?;
            let index = running.with(|tx| tx.as_ref().expect("it runs").snapshot().0);
            *self.read_at.wait(py) = Some(index);
            self.end(py, "committed");
            self.give_back(running.end());
            return Ok(Committed { index, id: None });
        }
        let (connection, submitted) = self.submit(py, options, PATIENCE)?;
        let ended = submitted.or_raise(py).and_then(|mut underway| {
            if underway.is_done_within(Duration::ZERO) {
                return underway.wait().or_raise(py);
            }
            Underway::new(underway, self.database.get()).finish(py)?.or_raise(py)
        });
        self.give_back(connection); // not earlier: it blocks `close`
        self.ended(py, ended)
    }

    /// Starts the commit and returns a handle to wait for it later, so one thread can have many
    /// commits pending. A transaction begun meanwhile does not see their writes. Wait for them
    /// before closing the database: `committed` and the rows learn the outcome only from that wait.
    ///
    /// Raises the errors that are known immediately.
    #[pyo3(signature = (*, everywhere=false, limit=None))]
    fn commit_async(
        slf: &Bound<'_, Self>,
        everywhere: bool,
        limit: Option<f64>,
    ) -> PyResult<CommitHandle> {
        let (py, this) = (slf.py(), slf.get());
        let options = commit_options(py, everywhere, limit)?;
        let handle =
            this.hand_over(py, options, |it| CommitHandle::new(slf.clone().unbind(), it))?;
        this.end(py, "handed over to be committed");
        Ok(handle)
    }

    /// Ends the transaction and discards its writes.
    pub(crate) fn rollback(&self, py: Python<'_>) -> PyResult<()> {
        let running = self.leave(py)?;
        let end = move || running.end();
        let connection = if self.is_read_only { end() } else { py.detach(end) };
        self.has_failed.store(true, Ordering::Release);
        self.end(py, "rolled back");
        self.give_back(connection);
        Ok(())
    }

    fn __enter__(slf: Py<Self>) -> Py<Self> {
        slf
    }

    #[pyo3(signature = (exception, _value=None, _traceback=None, /))]
    fn __exit__(
        &self,
        py: Python<'_>,
        exception: &Bound<'_, PyAny>,
        _value: Option<&Bound<'_, PyAny>>,
        _traceback: Option<&Bound<'_, PyAny>>,
    ) -> PyResult<bool> {
        let is_lent = self.called_at_ms.is_some(); // it ends with the procedure
        if is_lent || !self.is_open() || !self.database.get().process.is_this() {
            return Ok(false);
        }
        if exception.is_none() {
            self.commit(py, false, None)?;
        } else {
            self.rollback(py)?;
        }
        Ok(false)
    }

    fn __repr__(&self, py: Python<'_>) -> String {
        let state = (!self.is_open()).then(|| self.state.wait(py));
        let how = match state.as_deref() {
            Some(State::Over(how)) => how,
            Some(State::Lent(_)) => RETURNED,
            _ => "open",
        };
        format!("<quorate.Transaction {how}>")
    }
}

impl Keywords for Transaction {
    const METHOD: &str = "update";

    fn call<'py>(
        slf: &Bound<'py, Self>,
        mut positional: impl ExactSizeIterator<Item = Bound<'py, PyAny>>,
        keywords: impl Iterator<Item = (Bound<'py, PyAny>, Bound<'py, PyAny>)>,
    ) -> PyResult<Bound<'py, PyAny>> {
        let (Some(row), 0) = (positional.next(), positional.len()) else {
            return Err(PyTypeError::new_err(
                "update() takes one row, followed by fields as keyword arguments",
            ));
        };
        Transaction::assign(slf, Row::of(&row)?, keywords)?;
        Ok(slf.py().None().into_bound(slf.py()))
    }
}

impl Transaction {
    /// Writes fields of a row, given as names and values.
    pub(crate) fn assign<'py>(
        slf: &Bound<'_, Self>,
        row: &Row,
        fields: impl Iterator<Item = (Bound<'py, PyAny>, Bound<'py, PyAny>)>,
    ) -> PyResult<()> {
        // A row of another database may have a class that does not exist here; the engine reports
        // that.
        let class = slf.get().view.rows.get(row.handle().class.0 as usize);
        with_fields(class.unwrap_or_else(|| row.class()), fields, |fields| {
            if fields.is_empty() { Ok(()) } else { row.write(slf, fields) }
        })
    }

    /// The caller has made sure that the data is fresh enough.
    #[inline]
    pub(crate) fn begin(
        py: Python<'_>,
        database: Py<Database>,
        mut connection: ConnectionCell,
        (access, isolation): (Access, Isolation),
    ) -> PyResult<Bound<'_, Transaction>> {
        if let Err(error) = connection.begin(access, isolation) {
            database.get().give_back(connection);
            return Err(error).or_raise(py);
        }
        let (data_id, view) = connection.with_transaction(|tx| {
            let begun = tx.as_mut().expect("it was begun");
            let data_id = begun.data_id();
            begun.pause();
            (data_id, database.get().view(py, begun.dictionary()))
        });
        let state = State::Running(Running::Pooled(connection));
        let mut begun = Transaction::new(database, view?, state, None);
        (begun.data_id, begun.is_read_only) = (data_id, access == Access::ReadOnly);
        Bound::new(py, begun)
    }

    /// Wraps `lent`, the transaction of the procedure that runs in this thread, until `take_back`.
    pub(crate) fn lend(
        py: Python<'_>,
        database: Py<Database>,
        lent: &quorate::Transaction<'_>,
        called_at_ms: u64,
    ) -> PyResult<Transaction> {
        let view = database.get().view(py, lent.dictionary())?;
        let state = State::Lent(thread::current().id());
        Ok(Transaction::new(database, view, state, Some(called_at_ms)))
    }

    #[inline(always)]
    fn new(
        database: Py<Database>,
        view: Arc<View>,
        state: State,
        called_at_ms: Option<u64>,
    ) -> Transaction {
        let (state, written) = (Exclusive::new(state), Written::default());
        let (is_over, has_failed, committed, early_autoids) = Default::default();
        Transaction {
            database,
            view,
            written,
            state,
            is_over,
            has_failed,
            read_at: Exclusive::default(),
            committed,
            early_autoids,
            called_at_ms,
            interrupter: OnceLock::new(),
            data_id: None,
            is_read_only: false,
        }
    }

    pub(crate) fn interrupter(&self) -> &Interrupter {
        self.interrupter.get_or_init(Interrupter::default)
    }

    /// The procedure has returned, but Python may still have the transaction.
    pub(crate) fn take_back(&self) {
        // `state` needs the interpreter, whose end may be what unwinds this thread.
        self.is_over.store(true, Ordering::Release);
    }

    /// Runs `work` in the transaction. `work` must run no Python, which could re-enter it.
    ///
    /// Rows are copies, so the transaction is paused between calls: an idle one can lose its
    /// snapshot.
    #[inline]
    pub(crate) fn inside<R>(
        &self,
        py: Python<'_>,
        work: impl FnOnce(&quorate::Transaction<'_>) -> R,
    ) -> PyResult<R> {
        self.database.get().process.check(py)?;
        let Some(mut state) = self.state.take(py) else { return Err(in_use(py)) };
        match &mut *state {
            State::Running(running) => {
                let done = running.resumed(work);
                drop(state); // raising runs Python
                done.or_raise(py)
            }
            State::Lent(thread) if self.is_open() && *thread == thread::current().id() => {
                Ok(in_lent(work))
            }
            _ => Err(refuse(py, state, self.is_open())),
        }
    }

    /// Copies a record that was read in this transaction, for a row.
    #[inline]
    pub(crate) fn found(&self, handle: quorate::Handle, record: &quorate::Record<'_>) -> Found {
        let mut found = Found::new(handle, record);
        found.count = self.written.count(handle);
        found
    }

    /// The current state of a record found earlier; `None` if this transaction deleted it since.
    #[inline]
    pub(crate) fn present(&self, py: Python<'_>, found: Found) -> PyResult<Option<Found>> {
        let handle = found.handle;
        if self.written.count(handle) == found.count || !self.is_open() {
            return Ok(Some(found));
        }
        let read = |tx: &quorate::Transaction<'_>| {
            Ok::<_, Error>(tx.record(handle)?.map(|record| self.found(handle, &record)))
        };
        self.inside(py, read)?.or_raise(py)
    }

    /// As [`Transaction::inside`], while other threads run.
    pub(crate) fn detached<R: Send>(
        &self,
        py: Python<'_>,
        work: impl FnOnce(&quorate::Transaction<'_>) -> R + Send,
    ) -> PyResult<R> {
        if self.called_at_ms.is_some() {
            return self.inside(py, |_| ()).map(|()| py.detach(|| in_lent(work)));
        }
        let mut running = self.leave(py)?;
        let done = py.detach(|| running.resumed(work));
        *self.state.wait(py) = State::Running(running);
        done.or_raise(py)
    }

    /// Takes over a transaction that SQL began.
    pub(crate) fn adopt(
        py: Python<'_>,
        database: Py<Database>,
        own: ConnectionCell,
        token: Option<ConnectionCell>,
    ) -> PyResult<Transaction> {
        let mut running = Running::Adopted(Box::new(Adopted { own, token }));
        let data_id = running.resumed(|tx| tx.data_id()).unwrap_or_default();
        let view = running
            .with(|tx| database.get().view(py, tx.as_ref().expect("it was begun").dictionary()))?;
        let mut adopted = Transaction::new(database, view, State::Running(running), None);
        adopted.data_id = data_id;
        Ok(adopted)
    }

    #[inline]
    fn give_back(&self, connection: ConnectionCell) {
        self.database.get().give_back(connection);
    }

    #[inline]
    fn leave(&self, py: Python<'_>) -> PyResult<Running> {
        self.database.get().process.check(py)?;
        let Some(mut state) = self.state.take(py) else { return Err(in_use(py)) };
        match std::mem::replace(&mut *state, State::Committing) {
            State::Running(running) => Ok(running),
            other => {
                *state = other;
                Err(refuse(py, state, self.is_open()))
            }
        }
    }

    /// Submits the commit without waiting for it, and frees the connection once `keep` has the
    /// commit's handle.
    pub(crate) fn hand_over<R>(
        &self,
        py: Python<'_>,
        options: CommitOptions,
        keep: impl FnOnce(quorate::CommitHandle) -> R,
    ) -> PyResult<R> {
        let (connection, submitted) = self.submit(py, options, Duration::ZERO)?;
        let kept = submitted.map(keep);
        self.give_back(connection);
        kept.map_err(|refused| self.ended(py, Err(refused.raise(py))).err().expect("it is one"))
    }

    /// See [`Database::is_commit_brief`].
    pub(crate) fn is_commit_brief(&self, py: Python<'_>) -> PyResult<bool> {
        self.database.get().process.check(py)?;
        let Some(mut state) = self.state.take(py) else { return Ok(true) };
        // Without a snapshot, and in any other state, the commit fails at once.
        let State::Running(running) = &mut *state else { return Ok(true) };
        Ok(running.resumed(|tx| self.database.get().is_commit_brief(tx)).unwrap_or(true))
    }

    /// Submits the commit, and waits at most `limit` for its outcome. A greenlet does not wait.
    #[inline(always)]
    fn submit(
        &self,
        py: Python<'_>,
        mut options: CommitOptions,
        limit: Duration,
    ) -> PyResult<(ConnectionCell, Submitted)> {
        let is_on_hub = !self.is_read_only && self.would_stop_greenlets(py)?;
        let limit = if is_on_hub { Duration::ZERO } else { limit };
        options.is_awaited = !limit.is_zero();
        let is_aside = is_on_hub && !self.is_commit_brief(py)?;
        let mut running = self.leave(py)?;
        let submit = move || {
            let mut submitted =
                running.with(|tx| tx.take().expect("it runs").commit_async(options));
            if let Ok(underway) = &mut submitted {
                underway.is_done_within(limit);
            }
            (running.end(), submitted)
        };
        if is_aside {
            return patiently(py, submit).inspect_err(|_| self.end(py, "ended by an error"));
        }
        Ok(if self.is_read_only { submit() } else { py.detach(submit) })
    }

    fn would_stop_greenlets(&self, py: Python<'_>) -> PyResult<bool> {
        Ok(self.database.get().has_slow_commits && is_greenlet(py)?)
    }

    #[inline]
    fn end(&self, py: Python<'_>, how: &'static str) {
        *self.state.wait(py) = State::Over(how);
        self.is_over.store(true, Ordering::Release);
    }

    /// Records the outcome of the commit.
    #[inline]
    pub(crate) fn ended(
        &self,
        py: Python<'_>,
        ended: PyResult<quorate::Committed>,
    ) -> PyResult<Committed> {
        let told = ended.map(|committed| {
            let told = Committed::new(&committed);
            let _ = self.committed.set(committed);
            told
        });
        if let Err(error) = &told {
            let is_void = is_certain(py, error);
            self.has_failed.store(is_void, Ordering::Release);
        }
        self.end(py, if told.is_ok() { "committed" } else { "ended by an error" });
        told
    }

    /// True if nothing that it wrote was committed, or will be.
    pub(crate) fn has_failed(&self) -> bool {
        self.has_failed.load(Ordering::Acquire)
    }

    /// A record's lasting handle. An inserted record has one once the transaction has committed.
    pub(crate) fn lasting(&self, handle: quorate::Handle) -> quorate::Handle {
        self.committed.get().and_then(|done| done.resolve(handle)).unwrap_or(handle)
    }

    /// The target of a reference to an inserted record; `None` if that record was deleted again.
    pub(crate) fn target(&self, handle: quorate::Handle) -> Option<quorate::Handle> {
        (!self.written.is_deleted(handle)).then(|| self.lasting(handle))
    }

    pub(crate) fn committed_autoid(&self, handle: quorate::Handle) -> Option<u64> {
        self.committed.get()?.autoid(handle)
    }

    /// The autoid that a new record got before the commit.
    pub(crate) fn early_autoid(&self, py: Python<'_>, handle: quorate::Handle) -> Option<u64> {
        if !self.is_open() {
            let shown = self.early_autoids.lock().get(&handle.id).copied();
            return shown.filter(|_| !self.has_failed());
        }
        let read = |tx: &quorate::Transaction<'_>| {
            let record = tx.record(handle).ok()??;
            record.view().unsigned(record.class().autoid?)
        };
        let autoid = self.inside(py, read).ok()??;
        self.early_autoids.lock().insert(handle.id, autoid);
        Some(autoid)
    }
}

impl Drop for Transaction {
    fn drop(&mut self) {
        let state = std::mem::replace(self.state.get_mut(), State::Over("dropped"));
        let State::Running(running) = state else { return };
        let process = self.database.get().process;
        if !process.is_this() {
            return let_go(running, process); // its snapshot may be in memory that is gone
        }
        self.give_back(running.end());
        Python::try_attach(|py| {
            if PyErr::occurred(py) {
                return; // that exception ended the transaction, and must not be lost
            }
            let kind = py.get_type::<PyResourceWarning>();
            let message = c"a transaction was never committed or rolled back: use it with `with`";
            if let Err(raised) = PyErr::warn(py, &kind, message, 1) {
                raised.write_unraisable(py, None);
            }
        });
    }
}

/// Passes names and values of fields to `body`, as the engine wants them.
#[inline]
fn with_fields<'py, R>(
    class: &RowClass,
    given: impl Iterator<Item = (Bound<'py, PyAny>, Bound<'py, PyAny>)>,
    body: impl FnOnce(&mut [(&str, Value)]) -> PyResult<R>,
) -> PyResult<R> {
    let mut unknown: Option<String> = None;
    let mut fields = SmallVec::<[_; 4]>::new();
    for (name, value) in given {
        if let Some(position) = class.position(&name)? {
            let field = &class.class().fields[position];
            fields.push((&*field.name, from_python(&class.schema, &field.ty, &value)?));
        } else {
            unknown.get_or_insert(name.extract()?);
        }
    }
    if let Some(name) = &unknown {
        fields.push((name, Value::Null)); // the engine's error suggests a field
    }
    body(&mut fields)
}

/// True if an error of a commit says that nothing was written, and nothing will be.
fn is_certain(py: Python<'_>, error: &PyErr) -> bool {
    let errors = py.import("quorate._errors");
    let is = |class| {
        let class = errors.as_ref().ok().and_then(|errors| errors.getattr(class).ok());
        class.is_some_and(|class| error.matches(py, class).unwrap_or(false))
    };
    is("CommitError") && !is("InDoubtError") && !is("NotEverywhereError")
}

#[inline]
pub(crate) fn commit_options(
    py: Python<'_>,
    everywhere: bool,
    limit: Option<f64>,
) -> PyResult<CommitOptions> {
    let mut options = CommitOptions::default();
    if everywhere {
        options = options.acknowledge(Acknowledge::AllLive);
    }
    if let Some(limit) = limit {
        options = options.limit(limit_of(py, limit)?);
    }
    Ok(options)
}

/// The error for a transaction that cannot be used in this state. Building it runs Python, so the
/// state is unlocked first: a thread that holds the interpreter could be waiting for that lock.
fn refuse(py: Python<'_>, state: Taken<'_, State>, is_open: bool) -> PyErr {
    let (how, lender) = match &*state {
        State::Over(how) => (Some(*how), None),
        State::Lent(_) if !is_open => (Some(RETURNED), None),
        State::Lent(thread) => (None, Some(*thread)),
        State::Running(_) | State::Committing => (None, None),
    };
    drop(state);
    match how {
        Some(how) => over(py, how),
        None if lender == Some(thread::current().id()) => {
            let message = "cannot commit or roll back inside a procedure. Return to commit, or \
                           raise an exception to roll back";
            error(py, "UsageError", message)
        }
        None => in_use(py),
    }
}

pub(crate) fn in_use(py: Python<'_>) -> PyErr {
    let message = "nothing was done: another thread is using this transaction. Use a separate \
                   transaction in each thread";
    error(py, "ThreadError", message)
}

fn over(py: Python<'_>, how: &str) -> PyErr {
    let message = format!("the transaction is no longer open: it was {how}. Begin a new one");
    error(py, "TransactionOverError", message)
}
