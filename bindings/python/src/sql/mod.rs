//! SQL: a database's pool of sessions for single statements, and sessions that a program holds.
//!
//! A session of `quorate-sql` keeps its database alive, and does not hinder `close`. So:
//!
//! * a statement, and a transaction between statements, holds one of the database's connections as
//!   a token. `close` is refused meanwhile, as it is during any other transaction;
//! * a session is taken from its place only with a token, and is back before the token is. So a
//!   `close` that succeeds finds every session, and ends it.

mod errors;
mod running;
mod values;

use std::sync::{Arc, Weak};

use parking_lot::{Mutex, MutexGuard};
use pyo3::prelude::*;
use quorate::Connection;
use quorate_sql::StatementKind;

pub(crate) use self::running::Interrupter;
use self::running::{Job, Watched, first_words};
use self::values::Given;
pub(crate) use self::values::{Answer, AwaitedRow};
use crate::database::Database;
use crate::errors::{OrRaise, error};
use crate::waiting::{briefly, let_go};

/// How many sessions a pool keeps: as many as `quorate.aio` runs at once.
const IDLE_MAX: usize = 32;

/// The sessions of one database. No Python runs under these locks.
#[derive(Default)]
pub(crate) struct Sessions {
    idle: Mutex<Vec<Watched>>,
    held: Mutex<Vec<Weak<Mutex<Held>>>>,
}

impl Sessions {
    /// Ends all sessions of a closed database. Must run without the interpreter: it waits for
    /// locks, and the last session ends the node.
    pub(crate) fn end(&self) {
        let taken = std::mem::take(&mut *self.idle.lock());
        let held = std::mem::take(&mut *self.held.lock());
        for place in held.iter().filter_map(Weak::upgrade) {
            let session = place.lock().session.take();
            drop(session);
        }
        drop(taken);
    }
}

/// Runs one statement as a transaction of its own, on a session of the pool.
pub(crate) fn run_pooled<'py>(
    database: &Database,
    statement: &str,
    parameters: &Bound<'py, PyAny>,
    interrupter: Option<Interrupter>,
) -> PyResult<Answer<'py>> {
    let py = parameters.py();
    let job = Job { statement, given: Given::new(parameters)?, interrupter, is_pooled: true };
    let token = database.take(py)?;
    let mut session = database.sessions.idle.lock().pop();
    let answer = running::run(py, database, &mut session, job);
    let mut idle = database.sessions.idle.lock();
    if idle.len() < IDLE_MAX {
        idle.extend(session.take());
    }
    drop(idle);
    drop(session); // the token keeps the node alive, so this does not wait
    database.give_back(token);
    answer
}

/// A session of one connection of `quorate.dbapi` or `quorate.exdb`.
#[pyclass(frozen, module = "quorate._native")]
pub(crate) struct SqlSession {
    database: Py<Database>,
    /// Locked for a whole statement, so it is never waited for with the interpreter held.
    held: Option<Arc<Mutex<Held>>>,
}

#[derive(Default)]
struct Held {
    /// Made when it is wanted, and again if an interrupted commit has taken it along.
    session: Option<Watched>,
    /// There while a transaction is open.
    token: Option<Connection>,
}

#[pymethods]
impl SqlSession {
    #[new]
    fn new(py: Python<'_>, database: Py<Database>) -> PyResult<SqlSession> {
        let token = database.get().take(py)?;
        let held = Arc::<Mutex<Held>>::default();
        {
            let mut all = database.get().sessions.held.lock();
            all.retain(|place| place.strong_count() > 0);
            all.push(Arc::downgrade(&held));
        }
        database.get().give_back(token);
        Ok(SqlSession { database, held: Some(held) })
    }

    /// True between `BEGIN` and the end of its transaction.
    #[getter]
    fn in_transaction(&self, py: Python<'_>) -> PyResult<bool> {
        Ok(self.lock(py)?.token.is_some())
    }

    /// True for a write that decides by rows of its table that it only reads.
    fn queries_its_table(&self, py: Python<'_>, statement: &str) -> PyResult<bool> {
        self.with_session(py, |place| {
            let session = &mut Watched::at(py, self.database.get(), place)?.session;
            let found = py.detach(|| session.describe(statement).map(|it| it.queries_its_table));
            found.map_err(|error| (error, statement)).or_raise(py)
        })
    }

    /// Compiles a statement, and names its sort: "query", "write", "schema", "temporary",
    /// "savepoint" or "transaction".
    fn kind(&self, py: Python<'_>, statement: &str) -> PyResult<&'static str> {
        self.with_session(py, |place| {
            let session = &mut Watched::at(py, self.database.get(), place)?.session;
            let kind = py.detach(|| session.describe(statement).map(|it| it.kind));
            Ok(match kind.map_err(|error| (error, statement)).or_raise(py)? {
                StatementKind::Write => "write",
                StatementKind::Schema if running::is_temporary(statement) => "temporary",
                StatementKind::Schema => "schema",
                StatementKind::Transaction => {
                    let [first, _] = first_words(statement);
                    if first.eq_ignore_ascii_case("SAVEPOINT") {
                        "savepoint"
                    } else {
                        "transaction"
                    }
                }
                _ => "query",
            })
        })
    }

    /// Runs one statement to its end.
    fn execute<'py>(
        &self,
        statement: &str,
        parameters: &Bound<'py, PyAny>,
    ) -> PyResult<Answer<'py>> {
        let py = parameters.py();
        let job =
            Job { statement, given: Given::new(parameters)?, interrupter: None, is_pooled: false };
        self.with_session(py, |place| running::run(py, self.database.get(), place, job))
    }

    /// The rowid of a row that this session inserted; an autoid is taken now if it must be.
    fn rowid_of(&self, py: Python<'_>, row: &AwaitedRow) -> PyResult<Option<i64>> {
        if let Some(rowid) = row.0.rowid() {
            return Ok(Some(rowid));
        }
        if self.lock(py)?.session.is_none() {
            return Ok(None);
        }
        self.with_session(py, |place| {
            let (Some(watched), row) = (place.take(), row.0.clone()) else { return Ok(None) };
            let (rowid, watched) = briefly(py, move || (watched.session.rowid_of(&row), watched))?;
            *place = Some(watched);
            rowid.map_err(|error| (error, "")).or_raise(py)
        })
    }

    /// Rolls back and forgets all temporary tables. A forked child leaves the session alone.
    fn reset(&self, py: Python<'_>) -> PyResult<()> {
        let process = self.database.get().process;
        if process.is_this() {
            let taken = std::mem::take(&mut *self.lock(py)?);
            let_go(taken, process);
        }
        Ok(())
    }
}

impl SqlSession {
    fn lock(&self, py: Python<'_>) -> PyResult<MutexGuard<'_, Held>> {
        self.database.get().process.check(py)?;
        self.held.as_ref().expect("only the drop takes it").try_lock().ok_or_else(|| {
            let message =
                "another thread uses this connection; nothing was done, give each thread its own";
            error(py, "ThreadError", message)
        })
    }

    fn with_session<R>(
        &self,
        py: Python<'_>,
        work: impl FnOnce(&mut Option<Watched>) -> PyResult<R>,
    ) -> PyResult<R> {
        let (database, mut held) = (self.database.get(), self.lock(py)?);
        let token = match held.token.take() {
            Some(token) => token,
            None => {
                drop(held); // a greenlet may wait for the token, while another closes the database
                let token = database.take(py)?;
                held = self.lock(py)?;
                held.token.take().unwrap_or(token)
            }
        };
        let result = work(&mut held.session);
        if held.session.as_ref().is_some_and(|watched| watched.session.in_transaction()) {
            held.token = Some(token);
        } else {
            drop(held);
            database.give_back(token);
        }
        result
    }
}

impl Drop for SqlSession {
    fn drop(&mut self) {
        let_go(self.held.take(), self.database.get().process);
    }
}
