//! Single statements of tasks and greenlets, whose commits are tickets.
//!
//! A statement is tried in the event loop's thread, and a long one runs in a thread of the
//! package. Neither waits there for its commit. Whatever must wait before it, such as a change of
//! the schema or a statement that has to take its turn, is left to the blocking form.

use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, OnceLock};

use pyo3::IntoPyObjectExt;
use pyo3::prelude::*;
use quorate::{CommitError, CommitOptions, Committed, Freshness};
use quorate_sql::{Call, Deferred, Error, ErrorKind, Incomplete};

use super::ResultBase;
use super::running::{self, Interrupter, Job, Watched};
use super::shape::{Kind, Shape};
use super::values::{Given, LastId, Outcome};
use crate::database::Database;
use crate::errors::{OrRaise, Raise};
use crate::freshness;
use crate::tickets::Ticket;
use crate::transaction::commit_options;

/// A greenlet starts a statement so often before it leaves it to a thread.
const STARTS_MAX: usize = 3;

/// A statement with its parameters, which may be started again. Its caller waits for its freshness,
/// once for all starts.
#[pyclass(frozen, module = "quorate._native")]
pub(crate) struct Statement {
    database: Py<Database>,
    text: String,
    given: Given<'static>,
    /// In place of `given` if that has decimals, from the first start on.
    settled: OnceLock<Given<'static>>,
    interrupter: Interrupter,
    freshness: Option<Freshness>,
    /// The node has caught up since the statement was given.
    is_fresh: AtomicBool,
}

/// The state of a statement after its run.
enum Ran {
    Query(Outcome),
    Write(Deferred, Arc<Shape>),
    /// It lost a conflict that this node knew of.
    Lost,
    NotHere,
}

#[pymethods]
impl Statement {
    #[new]
    fn new(
        database: Py<Database>,
        text: String,
        parameters: &Bound<'_, PyAny>,
        freshness: Option<&Bound<'_, PyAny>>,
    ) -> PyResult<Self> {
        Ok(Statement::of(
            database,
            text,
            Given::copies_of(parameters)?,
            freshness::parse(freshness)?,
        ))
    }

    /// Ends a run that takes long, also one that begins only later.
    fn interrupt(&self) {
        self.interrupter.interrupt();
    }

    /// True if it only reads. It waits for nothing, so it is false if that cannot be told at once.
    fn is_query(&self, py: Python<'_>) -> bool {
        let database = self.database.get();
        let Ok(Ok(token)) = database.try_take(py) else { return false };
        let kind = database.sessions.lend(|place| {
            let watched = Watched::at(py, database, place)?;
            watched.session.set_freshness(Some(Freshness::Local));
            watched.compile(py, &self.text).map(|shape| shape.kind)
        });
        database.give_back(token);
        kind.is_ok_and(|kind| kind == Kind::Query)
    }

    /// Runs the statement once, and gives its answer or a ticket for it. Either may be False: then
    /// nothing was written, and it is to be started again. None if it cannot be run this way, or
    /// could take long while the caller may not block. `limit` is that of the commit, in seconds.
    fn start(
        slf: &Bound<'_, Self>,
        may_block: bool,
        limit: Option<f64>,
    ) -> PyResult<Option<Py<PyAny>>> {
        let (py, this) = (slf.py(), slf.get());
        let options = commit_options(py, false, limit)?;
        let database = this.database.get();
        let token = if may_block { Some(database.take(py)?) } else { database.try_take(py)?.ok() };
        let Some(token) = token else { return Ok(None) };
        let ran = database.sessions.lend(|place| this.run(py, place, may_block, options));
        let started = ran.and_then(|ran| Statement::go_on(slf, ran));
        database.give_back(token); // not earlier: it blocks `close` until the ticket does
        started
    }

    /// Runs the statement to its end in this thread.
    fn finish<'py>(&self, py: Python<'py>) -> PyResult<Bound<'py, PyAny>> {
        super::run_job(py, self.database.get(), self.job(), &mut self.given().to_owned())
    }
}

impl Statement {
    fn of(
        database: Py<Database>,
        text: String,
        given: Given<'static>,
        freshness: Option<Freshness>,
    ) -> Statement {
        Statement {
            database,
            text,
            given,
            interrupter: Interrupter::default(),
            freshness,
            settled: OnceLock::new(),
            is_fresh: AtomicBool::new(false),
        }
    }

    fn given(&self) -> &Given<'static> {
        self.settled.get().unwrap_or(&self.given)
    }

    fn job(&self) -> Job<'_> {
        Job {
            statement: &self.text,
            kind: Kind::Query,
            interrupter: Some(&self.interrupter),
            is_pooled: true,
            most: None,
            freshness: self.freshness,
            is_confirmed: true,
        }
    }

    fn run(
        &self,
        py: Python<'_>,
        place: &mut Option<Box<Watched>>,
        may_block: bool,
        options: CommitOptions,
    ) -> PyResult<Ran> {
        let database = self.database.get();
        if !may_block && !place.as_mut().is_some_and(|watched| watched.session.select(&self.text)) {
            return Ok(Ran::NotHere);
        }
        let watched = Watched::at(py, database, place)?;
        watched.session.set_freshness(self.freshness);
        let shape = Arc::clone(watched.compile(py, &self.text)?);
        if !self.given().is_settled() {
            let mut settled = self.given.to_owned();
            settled.settle(py, &shape)?;
            self.settled.get_or_init(|| settled);
        }
        let mut outcome = Outcome::default();
        let has_run = match shape.kind {
            Kind::Query if may_block => {
                let job = (&self.job(), &mut self.given().to_owned());
                running::run(py, database, place, job, &mut outcome).map(|()| true)?
            }
            Kind::Query => {
                let tried =
                    watched.execute(&self.text, self.given(), Call::default(), &mut outcome);
                watched.conclude(py, &self.text, tried)?
            }
            Kind::Write => {
                let interrupter = Some(self.interrupter.clone());
                let write = |watched: &mut Watched| self.write(watched, may_block, options);
                let deferred = watched.detached(py, &self.text, interrupter, write)?;
                return Ok(deferred.map_or(Ran::Lost, |deferred| Ran::Write(deferred, shape)));
            }
            _ => false,
        };
        Ok(if has_run { Ran::Query(outcome) } else { Ran::NotHere })
    }

    /// None after a conflict.
    fn write(
        &self,
        watched: &mut Watched,
        may_block: bool,
        options: CommitOptions,
    ) -> Result<Option<Deferred>, Error> {
        self.given.check(&mut watched.session, &self.text)?;
        let is_fresh = self.is_fresh.load(Ordering::Relaxed);
        let may_submit = |tx: &quorate::Transaction<'_>| {
            let is_wanted = !self.interrupter.is_asked();
            (is_wanted && (may_block || self.database.get().is_commit_brief(tx))).then_some(options)
        };
        let deferred = self.given().with_params(|params| {
            watched.session.write_deferred(&self.text, params, is_fresh, may_block, may_submit)
        });
        match deferred {
            Err(error) if error.kind() == ErrorKind::Conflict => Ok(None),
            deferred => deferred.map(Some),
        }
    }

    fn go_on(slf: &Bound<'_, Self>, ran: Ran) -> PyResult<Option<Py<PyAny>>> {
        let (py, owned) = (slf.py(), slf.clone().unbind());
        let database = slf.get().database.clone_ref(py);
        let ticket = match ran {
            Ran::NotHere | Ran::Write(Deferred::Declined, _) => return Ok(None),
            Ran::Lost => return false.into_py_any(py).map(Some),
            Ran::Query(mut outcome) => return Ok(Some(ResultBase::of(py, &mut outcome)?.unbind())),
            Ran::Write(Deferred::Submitted(underway, incomplete), shape) => {
                Ticket::of(database, underway, move |py, outcome| {
                    owned.get().complete(py, incomplete, shape, outcome)
                })
            }
            Ran::Write(Deferred::Unconfirmed(unconfirmed), _) => {
                let fresh = database.get().fresh(py, Freshness::Linearizable)?;
                Ticket::of(database, fresh, move |py, fresh| {
                    let this = owned.get();
                    fresh.map_err(|why| (unconfirmed.into_error(why), &*this.text).raise(py))?;
                    this.is_fresh.store(true, Ordering::Relaxed);
                    Ok(false)
                })
            }
        };
        ticket.into_py_any(py).map(Some)
    }

    /// The ticket stands in for a token.
    fn complete(
        &self,
        py: Python<'_>,
        incomplete: Incomplete,
        shape: Arc<Shape>,
        outcome: Result<Committed, CommitError>,
    ) -> PyResult<Py<PyAny>> {
        let committed = match outcome {
            Err(lost) if lost.is_retryable() => return false.into_py_any(py),
            outcome => outcome.or_raise(py)?,
        };
        let database = self.database.get();
        let completed = database.sessions.lend(|place| {
            let session = &mut Watched::at(py, database, place)?.session;
            let completed = self
                .given()
                .with_params(|params| session.complete(&self.text, params, incomplete, &committed));
            completed.map_err(|error| (error, &*self.text)).or_raise(py)
        })?;
        let mut outcome = Outcome {
            rows: completed.rows,
            shape: Some(shape),
            goes_on: false,
            changes: Some(completed.changed_rows),
            last_id: completed.last_rowid.map(LastId::Known),
        };
        ResultBase::of(py, &mut outcome).map(Bound::unbind)
    }
}

/// Runs a statement for a greenlet, which awaits the commit of a write to one row on its hub.
pub(super) fn run_on_hub<'py>(
    database: &Bound<'py, Database>,
    text: &str,
    given: Given<'static>,
    freshness: Option<Freshness>,
) -> PyResult<Bound<'py, PyAny>> {
    let py = database.py();
    let statement = Statement::of(database.clone().unbind(), text.to_owned(), given, freshness);
    // Not by a ticket, whose interruption is taken for that of a commit.
    freshness::wait(py, database.get().confirm(py, freshness)?)?;
    let statement = Bound::new(py, statement)?;
    for _ in 0..STARTS_MAX {
        let Some(mut answer) = Statement::start(&statement, false, None)? else { break };
        if let Ok(ticket) = answer.bind(py).cast::<Ticket>() {
            answer = ticket.get().wait_or_interrupt(py).or_else(|raised| {
                raised.add_note(py, running::COMMIT_GOES_ON)?;
                Err(raised)
            })??;
        }
        if answer.bind(py).is_instance_of::<ResultBase>() {
            return Ok(answer.into_bound(py));
        }
    }
    statement.get().finish(py)
}
