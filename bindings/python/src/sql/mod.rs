//! SQL: a database's pool of sessions for single statements, and sessions that a program holds.
//!
//! A session of `quorate-sql` keeps its database alive, and does not hinder `close`. So:
//!
//! * a statement, and a transaction between statements, holds one of the database's connections as
//!   a token. `close` is refused meanwhile, as it is during any other transaction;
//! * a session is taken from its place only with a token, and is back before the token is. So a
//!   `close` that succeeds finds every session, and ends it. A ticket counts as a token.

mod cursor;
mod deferred;
mod errors;
mod held;
mod running;
mod session;
mod shape;
mod values;

use std::sync::Weak;

use pyo3::prelude::*;
use pyo3::sync::PyOnceLock;
use quorate::Freshness;
use quorate::forks::locks::Mutex;

pub(crate) use self::cursor::SqlCursor;
pub(crate) use self::deferred::Statement;
pub(crate) use self::held::HeldRows;
pub(crate) use self::running::Interrupter;
use self::running::{Job, Watched};
use self::session::Held;
pub(crate) use self::session::SqlSession;
use self::shape::Kind;
pub(crate) use self::values::Answer;
use self::values::Given;
use crate::callers::is_greenlet;
use crate::database::Database;
use crate::errors::error;
use crate::procedures::is_one_running;
use crate::transaction::Transaction;

/// How many sessions a pool keeps: as many as `quorate.aio` runs at once.
const IDLE_MAX: usize = 32;

/// How many sessions of closed connections are kept.
const SPARE_MAX: usize = 4;

/// The sessions of one database. No Python runs under these locks.
#[derive(Default)]
pub(crate) struct Sessions {
    #[allow(clippy::vec_box, reason = "a session is large, and moves twice for each statement")]
    idle: Mutex<Vec<Box<Watched>>>,
    held: Mutex<Vec<Weak<Mutex<Held>>>>,
    /// For new connections. Making a session takes as long as a hundred short queries.
    #[allow(clippy::vec_box, reason = "as above")]
    spare: Mutex<Vec<Box<Watched>>>,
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
        // Last, because a connection could give its session until now.
        let spare = std::mem::take(&mut *self.spare.lock());
        drop((taken, spare));
    }

    /// Takes the session of a connection that closes without writes, if another can use it.
    fn keep_spare(&self, place: &mut Option<Box<Watched>>) {
        if place.as_mut().is_some_and(|watched| watched.session.renew()) {
            let mut spare = self.spare.lock();
            if spare.len() < SPARE_MAX {
                spare.extend(place.take());
            }
        }
    }

    /// Lends the place of a session. The caller's token keeps the node alive, so no drop waits.
    #[inline]
    fn lend<R>(&self, work: impl FnOnce(&mut Option<Box<Watched>>) -> R) -> R {
        let mut session = self.idle.lock().pop();
        let result = work(&mut session);
        let mut idle = self.idle.lock();
        if idle.len() < IDLE_MAX {
            idle.extend(session.take());
        }
        result
    }
}

/// Runs one statement as a transaction of its own, on a session of the pool.
pub(crate) fn run_pooled<'py>(
    database: &Bound<'py, Database>,
    statement: &str,
    parameters: &Bound<'py, PyAny>,
    freshness: Option<Freshness>,
) -> PyResult<Answer<'py>> {
    let py = parameters.py();
    if database.get().has_slow_commits && is_greenlet(py)? {
        return deferred::run_on_hub(database, statement, parameters, freshness);
    }
    let given = Given::new(parameters)?;
    let job = Job { statement, given, is_pooled: true, freshness, ..Job::default() };
    run_job(py, database.get(), job)
}

#[inline]
fn run_job<'py>(py: Python<'py>, database: &Database, job: Job<'_>) -> PyResult<Answer<'py>> {
    let statement = job.statement;
    let token = database.take(py)?;
    let outcome = database.sessions.lend(|place| {
        let watched = Watched::at(py, database, place)?;
        watched.session.set_freshness(job.freshness);
        let shape = watched.compile(py, statement)?;
        let thing = match shape.kind {
            Kind::Query | Kind::Write | Kind::Schema => {
                return running::run(py, database, place, &shape, job);
            }
            Kind::Temporary => "temporary table or view",
            Kind::Freshness => {
                let message = "nothing was run: db.sql() runs each statement by itself, so this \
                               pragma would have no effect. Pass freshness= to each call";
                return Err(error(py, "SqlRefusedError", message));
            }
            _ => "transaction",
        };
        let message = format!(
            "nothing was run: db.sql() runs each statement by itself, so it cannot keep a {thing}. \
             Use quorate.dbapi.connect(db)"
        );
        Err(error(py, "SqlRefusedError", message))
    });
    database.give_back(token);
    outcome?.into_python(py)
}

/// Runs one statement in a transaction of objects, and gives its `Result`.
pub(crate) fn run_in<'py>(
    transaction: &Bound<'py, Transaction>,
    statement: &str,
    parameters: Option<&Bound<'py, PyAny>>,
) -> PyResult<Bound<'py, PyAny>> {
    static RESULT: PyOnceLock<Py<PyAny>> = PyOnceLock::new();
    let (py, database) = (transaction.py(), transaction.get().database.get());
    let given = parameters.map(Given::new).transpose()?.unwrap_or_default();
    // An open transaction stands in for the token, unless it is a procedure's.
    transaction.get().inside(py, |_| ())?;
    let token = is_one_running().then(|| database.take(py)).transpose()?;
    let outcome = database.sessions.lend(|it| running::run_in(transaction, it, statement, given));
    token.into_iter().for_each(|token| database.give_back(token));
    RESULT.import(py, "quorate._results", "Result")?.call1(outcome?.into_python(py)?)
}
