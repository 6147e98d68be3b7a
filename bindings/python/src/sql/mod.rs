//! SQL: a database's pool of sessions for single statements, and sessions that a program holds.
//!
//! A session of `quorate-sql` keeps its database alive, and does not hinder `close`. So:
//!
//! * a statement, and a transaction between statements, holds one of the database's connections as
//!   a token. `close` is refused meanwhile, as it is during any other transaction;
//! * a session is taken from its place only with a token, and is back before the token is. So a
//!   `close` that succeeds finds every session, and ends it. A ticket counts as a token.

mod cursor;
mod database;
mod deferred;
mod errors;
mod held;
mod result;
mod running;
mod session;
mod shape;
mod values;

use std::sync::Weak;

use pyo3::prelude::*;
use quorate::Freshness;
use quorate::forks::locks::Mutex;

pub(crate) use self::cursor::SqlCursor;
pub(crate) use self::database::DatabaseBase;
pub(crate) use self::deferred::Statement;
pub(crate) use self::held::HeldRows;
pub(crate) use self::result::ResultBase;
pub(crate) use self::running::Interrupter;
use self::running::{Job, Watched};
use self::session::Held;
pub(crate) use self::session::SqlSession;
use self::shape::Kind;
use self::values::{Given, Outcome};
use crate::callers::is_greenlet;
use crate::database::Database;
use crate::errors::error;
use crate::procedures::is_one_running;
use crate::shortcuts::Exclusive;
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
    /// The place for the result of a statement, until it has become Python's.
    outcome: Exclusive<Outcome>,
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

    /// Makes the `Result` of a statement that `run` runs. No session is held by then.
    #[inline(always)]
    fn result<'py>(
        &self,
        py: Python<'py>,
        run: impl FnOnce(&mut Outcome) -> PyResult<()>,
    ) -> PyResult<Bound<'py, PyAny>> {
        let (mut shared, mut own) = (self.outcome.take(py), None);
        let outcome = shared.as_deref_mut().unwrap_or_else(|| own.insert(Outcome::default()));
        let result = run(outcome).and_then(|()| ResultBase::of(py, outcome));
        outcome.rows.clear();
        result
    }

    /// Lends the place of a session. The caller's token keeps the node alive, so no drop waits.
    #[inline(always)]
    fn lend<R>(&self, work: impl FnOnce(&mut Option<Box<Watched>>) -> R) -> R {
        let mut session = self.idle.lock().pop();
        let result = work(&mut session);
        let mut idle = self.idle.lock();
        if let Some(session) = session.take_if(|_| idle.len() < IDLE_MAX) {
            idle.push(session);
        }
        result
    }
}

/// Runs one statement as a transaction of its own, on a session of the pool.
#[inline]
fn run_pooled<'py>(
    database: &Bound<'py, Database>,
    statement: &str,
    parameters: Option<&Bound<'py, PyAny>>,
    freshness: Option<Freshness>,
) -> PyResult<Bound<'py, PyAny>> {
    let py = database.py();
    let mut given = Given::default();
    given.read(parameters)?;
    if database.get().has_slow_commits && is_greenlet(py)? {
        return deferred::run_on_hub(database, statement, given.to_owned(), freshness);
    }
    let job = Job { statement, is_pooled: true, freshness, ..Job::default() };
    run_job(py, database.get(), job, &mut given)
}

#[inline(always)]
fn run_job<'py>(
    py: Python<'py>,
    database: &Database,
    job: Job<'_>,
    given: &mut Given<'_>,
) -> PyResult<Bound<'py, PyAny>> {
    database.sessions.result(py, |outcome| {
        let token = database.take(py)?;
        let ran = database.sessions.lend(|place| {
            let watched = Watched::at(py, database, place)?;
            watched.session.set_freshness(job.freshness);
            let kind = watched.compile(py, job.statement)?.kind;
            if !matches!(kind, Kind::Query | Kind::Write | Kind::Schema) {
                return Err(needs_connection(py, kind));
            }
            running::run(py, database, place, (&Job { kind, ..job }, given), outcome)
        });
        database.give_back(token);
        ran
    })
}

/// The refusal of a statement whose effect would stay with a session of the pool.
#[cold]
fn needs_connection(py: Python<'_>, kind: Kind) -> PyErr {
    let why = match kind {
        Kind::Freshness => "this pragma would have no effect. Pass freshness= to each call",
        Kind::Temporary => {
            "it cannot keep a temporary table or view. Use quorate.dbapi.connect(db)"
        }
        _ => "it cannot keep a transaction. Use quorate.dbapi.connect(db)",
    };
    let message = format!("nothing was run: db.sql() runs each statement by itself, so {why}");
    error(py, "SqlRefusedError", message)
}

/// Runs one statement in a transaction of objects, and gives its `Result`.
pub(crate) fn run_in<'py>(
    transaction: &Bound<'py, Transaction>,
    statement: &str,
    parameters: Option<&Bound<'py, PyAny>>,
) -> PyResult<Bound<'py, PyAny>> {
    let (py, database) = (transaction.py(), transaction.get().database.get());
    let mut given = Given::default();
    given.read(parameters)?;
    // An open transaction stands in for the token, unless it is a procedure's.
    transaction.get().inside(py, |_| ())?;
    database.sessions.result(py, |outcome| {
        let token = is_one_running().then(|| database.take(py)).transpose()?;
        let run =
            |place: &mut _| running::run_in(transaction, place, statement, &mut given, outcome);
        let ran = database.sessions.lend(run);
        token.into_iter().for_each(|token| database.give_back(token));
        ran
    })
}
