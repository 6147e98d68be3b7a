//! The session of one connection of `quorate.dbapi` or `quorate.exdb`, whose transactions begin by
//! themselves, as PEP 249 has them.

use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Weak};

use pyo3::prelude::*;
use pyo3::types::{PyList, PyTuple};
use quorate::Freshness;
use quorate::forks::locks::{Mutex, MutexGuard};
use quorate_sql::{AwaitedRow, Batch, ConnectionCell};

use super::cursor::Aside;
use super::running::{self, Job, Watched};
use super::shape::{Kind, Shape};
use super::values::{Given, Outcome};
use crate::callers::is_greenlet;
use crate::database::Database;
use crate::errors::{OrRaise, error};
use crate::freshness;
use crate::transaction::Transaction;
use crate::waiting::{briefly, let_go, yield_gil};

/// `executemany` copies so many rows, or bytes, before it runs them.
const CHUNK_ROWS: usize = 512;
const CHUNK_BYTES: usize = 256 << 10;

/// A session of one connection of `quorate.dbapi` or `quorate.exdb`.
#[pyclass(frozen, module = "quorate._native")]
pub(crate) struct SqlSession {
    database: Py<Database>,
    /// Locked for a whole statement, so it is never waited for with the interpreter held.
    held: Option<Arc<Mutex<Held>>>,
    /// A query inside a transaction may outlast its `execute`.
    streams: bool,
    is_closed: AtomicBool,
}

#[derive(Default)]
pub(super) struct Held {
    /// Made when it is wanted, and again if an interrupted commit has taken it along.
    pub(super) session: Option<Box<Watched>>,
    /// That of `session`, for the one that replaces it.
    freshness: Option<Freshness>,
    /// There while a transaction is open.
    token: Option<ConnectionCell>,
    /// There while a query goes on.
    aside: Option<Weak<Aside>>,
    /// The statement that begins its transactions; with none each statement commits by itself.
    begin: Option<Arc<str>>,
    /// The program's own plain `BEGIN` is to be serializable.
    is_serializable: bool,
    /// The program has asked for the transaction, so its rollback must undo a change of the schema.
    is_explicit: bool,
    /// The open transaction began by itself and has only read.
    is_idle: bool,
    /// The open transaction has changed the schema and has written nothing else.
    has_only_defined: bool,
}

#[pymethods]
impl SqlSession {
    #[new]
    fn new(py: Python<'_>, database: Py<Database>, streams: bool) -> PyResult<SqlSession> {
        let token = database.get().take(py)?;
        let session = database.get().sessions.spare.lock().pop();
        let held = Arc::new(Mutex::new(Held { session, ..Held::default() }));
        {
            let mut all = database.get().sessions.held.lock();
            all.retain(|place| place.strong_count() > 0);
            all.push(Arc::downgrade(&held));
        }
        database.get().give_back(token);
        Ok(SqlSession { database, held: Some(held), streams, is_closed: AtomicBool::new(false) })
    }

    /// Says how its next transactions begin.
    #[pyo3(signature = (begin, *, serializable=false, explicit=false))]
    fn choose(
        &self,
        py: Python<'_>,
        begin: Option<&str>,
        serializable: bool,
        explicit: bool,
    ) -> PyResult<()> {
        let mut held = self.lock(py)?;
        held.begin = begin.map(Arc::from);
        (held.is_serializable, held.is_explicit) = (serializable, explicit);
        Ok(())
    }

    /// Gives its next transactions this freshness, in place of the database's default.
    fn set_freshness(&self, freshness: &Bound<'_, PyAny>) -> PyResult<()> {
        let (py, freshness) = (freshness.py(), freshness::parse(Some(freshness))?);
        self.with_held(py, |held| {
            let watched = Watched::at(py, self.database.get(), &mut held.session)?;
            watched.session.set_freshness(freshness);
            Ok(())
        })
    }

    /// True between `BEGIN` and the end of its transaction.
    #[getter]
    fn in_transaction(&self, py: Python<'_>) -> PyResult<bool> {
        Ok(self.lock(py)?.is_inside())
    }

    /// False if ending the open transaction, if there is one, loses nothing.
    #[getter]
    fn may_have_written(&self, py: Python<'_>) -> PyResult<bool> {
        self.lock(py).map(|held| held.is_inside() && !held.is_idle)
    }

    /// True for a write that decides by rows of its table that it only reads.
    fn queries_its_table(&self, py: Python<'_>, statement: &str) -> PyResult<bool> {
        self.with_held(py, |held| Ok(self.shape(py, held, statement)?.queries_its_table))
    }

    /// Compiles a statement, and names its sort: "write", "schema" or "other".
    fn kind(&self, py: Python<'_>, statement: &str) -> PyResult<&'static str> {
        Ok(match self.with_held(py, |held| Ok(self.shape(py, held, statement)?.kind))? {
            Kind::Write => "write",
            Kind::Schema => "schema",
            _ => "other",
        })
    }

    /// Begins the transaction for a write, if they begin by themselves. True if one is open.
    fn prepare_write(&self, py: Python<'_>) -> PyResult<bool> {
        self.with_held(py, |held| self.prepare(py, held, Kind::Write).map(|_| held.is_inside()))
    }

    /// Runs a write for each set of parameters, and counts the changed rows.
    fn repeat(&self, statement: &str, each: &Bound<'_, PyAny>) -> PyResult<u64> {
        let py = each.py();
        // An iterator is the program's code, which may look at the rows that it has given.
        let is_plain =
            each.is_exact_instance_of::<PyList>() || each.is_exact_instance_of::<PyTuple>();
        let may_gather = is_plain && !is_greenlet(py)?;
        // Only a plain INSERT is faster in chunks.
        let mut words =
            statement.split(|c: char| !c.is_alphabetic()).filter(|word| !word.is_empty());
        let is_compared =
            !words.next_back().is_some_and(|word| word.eq_ignore_ascii_case("VALUES"));
        let (mut changes, mut chunk, mut bytes) = (0, Vec::new(), 0);
        for (step, parameters) in each.try_iter()?.enumerate() {
            let given = Given::copies_of(&parameters?).and_then(|mut given| {
                if !given.is_settled() {
                    let shape = self.with_held(py, |it| self.shape(py, it, statement).cloned())?;
                    given.settle(py, &shape)?;
                }
                Ok(given)
            });
            bytes += given.as_ref().map_or(0, Given::bytes);
            let single = match given {
                Ok(given) if may_gather && given.is_plain(is_compared) => {
                    chunk.push(given.values.into_vec());
                    None
                }
                other => Some(other),
            };
            if single.is_some() || chunk.len() == CHUNK_ROWS || bytes >= CHUNK_BYTES {
                changes += self.run_chunk(py, statement, &chunk)?;
                bytes = 0;
                chunk.clear();
            }
            if let Some(given) = single {
                let mut outcome = Outcome::default();
                self.execute(py, (statement, &mut given?), 0, (&mut outcome, &mut None))?;
                changes += outcome.changes.unwrap_or(0);
            }
            if step % CHUNK_ROWS == CHUNK_ROWS - 1 {
                yield_gil(py)?;
            }
        }
        Ok(changes + self.run_chunk(py, statement, &chunk)?)
    }

    /// Ends the open transaction, if there is one, with COMMIT or ROLLBACK.
    fn end(&self, py: Python<'_>, statement: &str) -> PyResult<()> {
        self.expect_open(py)?;
        if !self.in_transaction(py)? {
            return Ok(());
        }
        self.with_held(py, |held| {
            // A transaction that has only read needs no commit, unless its reads are to be checked.
            let is_moot =
                std::mem::take(&mut held.is_idle) && held.begin.as_deref() == Some("BEGIN");
            self.control(py, held, if is_moot { "ROLLBACK" } else { statement })
        })
    }

    /// Turns its transaction into one of objects.
    fn hand_over(&self, py: Python<'_>) -> PyResult<Transaction> {
        self.with_held(py, |held| {
            self.prepare(py, held, Kind::Query)?;
            let session = &mut Watched::at(py, self.database.get(), &mut held.session)?.session;
            freshness::wait(py, session.confirm_transaction())?;
            let running = session.hand_over().map_err(|error| (error, "")).or_raise(py)?;
            Transaction::adopt(py, self.database.clone_ref(py), running, held.token.take())
        })
    }

    /// Rolls back, for good. A forked child leaves the session alone.
    fn close(&self, py: Python<'_>) -> PyResult<()> {
        let process = self.database.get().process;
        if process.is_this() {
            let mut held = self.lock(py)?;
            if held.is_idle || !held.is_inside() {
                self.database.get().sessions.keep_spare(&mut held.session);
            }
            let taken = std::mem::take(&mut *held);
            drop(held);
            let_go(taken, process);
        }
        self.is_closed.store(true, Ordering::Relaxed);
        Ok(())
    }
}

impl SqlSession {
    /// A copy of a record as the open transaction has it, and true if that has written it.
    pub(crate) fn peek<'py>(
        &self,
        py: Python<'py>,
        handle: quorate::Handle,
        data_id: Option<u32>,
    ) -> PyResult<Option<(Bound<'py, PyAny>, bool)>> {
        let read = |tx: &quorate::Transaction<'_>| {
            let is_same = data_id.is_none() || data_id == tx.data_id();
            let record = tx.record(handle).ok()?.filter(|_| is_same)?;
            let view = self.database.get().view(py, tx.dictionary());
            Some((view, crate::row::Found::new(handle, &record), tx.has_written(handle)))
        };
        let seen =
            self.lock(py).ok().and_then(|mut held| held.session.as_mut()?.session.peek(read)?);
        let Some((view, found, is_written)) = seen else { return Ok(None) };
        Ok(Some((crate::row::Row::told(py, &*view?, found)?, is_written)))
    }

    pub(super) fn is_closed(&self) -> bool {
        self.is_closed.load(Ordering::Relaxed)
    }

    #[inline]
    pub(super) fn expect_open(&self, py: Python<'_>) -> PyResult<()> {
        match self.is_closed() {
            true => Err(misuse(py, "InterfaceError", "the connection is closed; connect again")),
            false => Ok(()),
        }
    }

    /// Runs a statement. A query that has more than `first` rows may go on, and then sets `aside`.
    #[inline(always)]
    pub(super) fn execute(
        &self,
        py: Python<'_>,
        (mut statement, given): (&str, &mut Given<'_>),
        first: usize,
        (outcome, aside): (&mut Outcome, &mut Option<Arc<Aside>>),
    ) -> PyResult<()> {
        let mut held = self.enter(py)?;
        let mut run = || {
            let mut kind = self.shape(py, &mut held, statement)?.kind;
            if held.is_serializable && matches!(kind, Kind::Begin { is_plain: true }) {
                statement = "BEGIN SERIALIZABLE";
                kind = self.compile(py, &mut held, statement)?;
            }
            if self.prepare(py, &mut held, kind)? {
                kind = self.compile(py, &mut held, statement)?;
            }
            // Outside of a transaction a half-read cursor must keep no snapshot and no token.
            let most = (self.streams && held.is_inside()).then_some(first);
            let job = (&Job { statement, kind, most, ..Job::default() }, &mut *given);
            running::run(py, self.database.get(), &mut held.session, job, outcome)?;
            if outcome.goes_on {
                held.aside = Some(Arc::downgrade(aside.insert(Arc::default())));
            }
            Ok(())
        };
        let ran = run();
        self.release(held);
        ran
    }

    /// The transaction stands in for the token.
    pub(super) fn execute_in(
        &self,
        transaction: &Bound<'_, Transaction>,
        statement: &str,
        given: &mut Given<'_>,
        outcome: &mut Outcome,
    ) -> PyResult<()> {
        let place = &mut self.lock(transaction.py())?.session;
        running::run_in(transaction, place, statement, given, outcome)
    }

    /// The next rows of a query, and true if it goes on. Its error is given again and again.
    pub(super) fn more(
        &self,
        py: Python<'_>,
        aside: &Aside,
        most: Option<usize>,
    ) -> PyResult<(Batch, bool)> {
        let rest = aside.lock().take();
        let more = match rest {
            // Without the lock: a pool may have given the connection to another thread by now.
            Some(rest) => rest.map(|batch| (batch, false)),
            None => {
                let mut held = self.lock(py)?;
                let more = self.resume(py, &mut held, most);
                self.release(held);
                more
            }
        };
        more.inspect_err(|raised| *aside.lock() = Some(Err(raised.clone_ref(py))))
    }

    /// Ends a query whose rows nobody wants, so that its transaction lies idle.
    pub(super) fn abandon(&self, aside: &Arc<Aside>) {
        if self.database.get().process.is_this()
            && let Some(mut held) = self.held.as_ref().and_then(|held| held.try_lock())
            && held.aside.take_if(|own| own.as_ptr() == Arc::as_ptr(aside)).is_some()
            && let Some(watched) = &mut held.session
        {
            drop(watched.session.resume());
        }
    }

    /// The rowid of a row that this session inserted; an autoid is taken now if it must be.
    pub(super) fn rowid_of(&self, py: Python<'_>, row: &AwaitedRow) -> PyResult<Option<i64>> {
        if row.rowid().is_some() || self.lock(py)?.session.is_none() {
            return Ok(row.rowid());
        }
        self.with_held(py, |Held { session: place, .. }| {
            let (Some(watched), row) = (place.take(), row.clone()) else { return Ok(None) };
            let (rowid, watched) = briefly(py, move || (watched.session.rowid_of(&row), watched))?;
            *place = Some(watched);
            rowid.map_err(|error| (error, "")).or_raise(py)
        })
    }

    fn resume(
        &self,
        py: Python<'_>,
        held: &mut Held,
        most: Option<usize>,
    ) -> PyResult<(Batch, bool)> {
        let aside = held.aside.take();
        let watched = Watched::at(py, self.database.get(), &mut held.session)?;
        let more = watched.detached(py, "", None, |it| it.session.resume()?.into_batch(most))?;
        held.aside = aside.filter(|_| more.1);
        Ok(more)
    }

    /// Puts the rest of the query aside. Its error is its cursor's, unless it concerns the caller.
    #[cold]
    fn drain(&self, py: Python<'_>, held: &mut Held) -> PyResult<()> {
        let Some(aside) = held.aside.take().and_then(|aside| aside.upgrade()) else {
            return Ok(());
        };
        let ours = py.import("quorate._errors")?.getattr("Error")?;
        let rest = self.resume(py, held, None).map(|(batch, _)| batch);
        let raised =
            rest.as_ref().err().filter(|it| !held.is_inside() || !it.is_instance(py, &ours));
        let result = raised.map_or(Ok(()), |raised| Err(raised.clone_ref(py)));
        *aside.lock() = Some(rest);
        result
    }

    fn run_chunk(
        &self,
        py: Python<'_>,
        statement: &str,
        rows: &[Vec<quorate_sql::SqlValue<'_>>],
    ) -> PyResult<u64> {
        if rows.is_empty() {
            return Ok(0);
        }
        self.with_held(py, |held| {
            let watched = Watched::at(py, self.database.get(), &mut held.session)?;
            watched.detached(py, statement, None, |it| it.session.execute_many(statement, rows))
        })
    }

    /// Begins or ends the transaction as a statement needs it. True if that may have run another.
    #[inline(always)]
    fn prepare(&self, py: Python<'_>, held: &mut Held, kind: Kind) -> PyResult<bool> {
        let is_inside = held.is_inside();
        match kind {
            Kind::Freshness => return Ok(false),
            Kind::Schema => return self.prepare_definition(py, held).map(|()| true),
            _ => {}
        }
        held.has_only_defined &=
            is_inside && matches!(kind, Kind::Query | Kind::Temporary | Kind::Savepoint);
        held.is_idle &= matches!(kind, Kind::Query);
        let begins = !is_inside && matches!(kind, Kind::Query | Kind::Write | Kind::Savepoint);
        let Some(begin) = held.begin.as_ref().filter(|_| begins).cloned() else { return Ok(false) };
        self.control(py, held, &begin)?;
        held.is_idle = kind == Kind::Query;
        Ok(true)
    }

    fn prepare_definition(&self, py: Python<'_>, held: &mut Held) -> PyResult<()> {
        if held.is_inside() {
            if held.has_only_defined {
                return Ok(());
            }
            if !held.is_idle {
                let message = "nothing was run: a schema change commits by itself, so it cannot be \
                               part of this transaction. Commit or roll back first";
                return Err(error(py, "SqlRefusedError", message));
            }
            self.control(py, held, "ROLLBACK")?;
        }
        (held.is_idle, held.has_only_defined) = (false, held.is_explicit);
        if held.is_explicit { self.control(py, held, "BEGIN") } else { Ok(()) }
    }

    #[inline(never)]
    fn control(&self, py: Python<'_>, held: &mut Held, statement: &str) -> PyResult<()> {
        let kind = self.shape(py, held, statement)?.kind;
        let job = (&Job { statement, kind, ..Job::default() }, &mut Given::default());
        running::run(py, self.database.get(), &mut held.session, job, &mut Outcome::default())
    }

    #[inline(never)]
    fn compile(&self, py: Python<'_>, held: &mut Held, statement: &str) -> PyResult<Kind> {
        Ok(self.shape(py, held, statement)?.kind)
    }

    #[inline(always)]
    fn shape<'h>(
        &self,
        py: Python<'_>,
        held: &'h mut Held,
        statement: &str,
    ) -> PyResult<&'h Arc<Shape>> {
        Watched::at(py, self.database.get(), &mut held.session)?.compile(py, statement)
    }

    #[inline(always)]
    fn lock(&self, py: Python<'_>) -> PyResult<MutexGuard<'_, Held>> {
        self.database.get().process.check(py)?;
        self.held.as_ref().expect("only the drop takes it").try_lock().ok_or_else(|| in_use(py))
    }

    /// Runs `work` with a token, and with no query going on.
    #[inline]
    fn with_held<R>(
        &self,
        py: Python<'_>,
        work: impl FnOnce(&mut Held) -> PyResult<R>,
    ) -> PyResult<R> {
        let mut held = self.enter(py)?;
        let result = work(&mut held);
        self.release(held);
        result
    }

    /// Locks the session, with a token and with no query going on. [`SqlSession::release`] follows.
    #[inline(always)]
    fn enter(&self, py: Python<'_>) -> PyResult<MutexGuard<'_, Held>> {
        self.expect_open(py)?;
        let mut held = self.lock(py)?;
        if held.token.is_none() {
            held.token = self.database.get().take_idle();
        }
        match &held.session {
            Some(watched) if held.token.is_some() && held.aside.is_none() => {
                held.freshness = watched.session.freshness();
                Ok(held)
            }
            _ => self.enter_slowly(py, held),
        }
    }

    #[cold]
    fn enter_slowly<'s>(
        &'s self,
        py: Python<'_>,
        mut held: MutexGuard<'s, Held>,
    ) -> PyResult<MutexGuard<'s, Held>> {
        if held.token.is_none() {
            drop(held); // a greenlet may wait for the token, while another closes the database
            let token = self.database.get().take(py)?;
            held = self.lock(py)?;
            held.token.get_or_insert(token);
        }
        match self.drain(py, &mut held).and_then(|()| held.keep_freshness(py, self.database.get()))
        {
            Ok(()) => Ok(held),
            Err(raised) => {
                self.release(held);
                Err(raised)
            }
        }
    }

    #[inline(always)]
    fn release(&self, mut held: MutexGuard<'_, Held>) {
        if !held.is_inside()
            && let Some(token) = held.token.take()
        {
            drop(held);
            self.database.get().give_back(token);
        }
    }
}

impl Held {
    /// Notes the session's freshness, or gives it to the successor of a session that is gone.
    fn keep_freshness(&mut self, py: Python<'_>, database: &Database) -> PyResult<()> {
        match &self.session {
            Some(watched) => self.freshness = watched.session.freshness(),
            None if self.freshness.is_none() => {}
            None => {
                Watched::at(py, database, &mut self.session)?.session.set_freshness(self.freshness)
            }
        }
        Ok(())
    }

    #[inline]
    fn is_inside(&self) -> bool {
        self.session.as_ref().is_some_and(|watched| watched.session.in_transaction())
    }
}

impl Drop for SqlSession {
    fn drop(&mut self) {
        let_go(self.held.take(), self.database.get().process);
    }
}

#[cold]
pub(super) fn in_use(py: Python<'_>) -> PyErr {
    let message = "nothing was done: another thread is using this connection. Use a separate \
                   connection in each thread";
    error(py, "ThreadError", message)
}

/// An exception of `quorate.dbapi`.
#[cold]
pub(super) fn misuse(py: Python<'_>, class: &str, message: &str) -> PyErr {
    let made = py.import("quorate.dbapi").and_then(|dbapi| dbapi.call_method1(class, (message,)));
    made.map_or_else(|raised| raised, PyErr::from_value)
}
