//! Running one statement while other threads run and Ctrl-C is heard.
//!
//! A statement runs in the caller's thread, and without the interpreter unless it is brief. In the
//! main thread, the only one that Python gives signals to, SQLite's progress callback and the wait
//! for a commit look for them. Other waits for a cluster cannot, so the main thread hands such a
//! statement to a helper thread, and looks for signals meanwhile. A greenlet hands over every one
//! that [`deferred`](super::deferred) does not run.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};

use pyo3::prelude::*;
use quorate::Freshness;
use quorate::forks::locks::Mutex;
use quorate_sql::{Error, ErrorKind, Session};

use super::shape::{Inserts, Kind, Shape};
use super::values::{Given, LastId, Outcome};
use crate::callers::{is_greenlet, is_main_thread};
use crate::database::Database;
use crate::errands::Errand;
use crate::errors::OrRaise;
use crate::freshness;
use crate::row::Written;
use crate::transaction::Transaction;
use crate::waiting::PATIENCE;

/// How long an interrupted caller waits for the helper, so that it can say how the statement ended.
const GRACE: Duration = Duration::from_millis(250);
const COMPLETED: &str = "the statement completed despite the interruption";
pub(super) const COMMIT_GOES_ON: &str =
    "the commit is still in progress and may succeed. Check the data before you retry";

/// Ends one statement from another thread, also if that begins only later.
#[derive(Clone, Default)]
pub(crate) struct Interrupter(Arc<AtomicBool>);

impl Interrupter {
    pub(crate) fn interrupt(&self) {
        self.0.store(true, Ordering::Relaxed);
    }

    pub(super) fn is_asked(&self) -> bool {
        self.0.load(Ordering::Relaxed)
    }
}

#[derive(Default)]
pub(super) struct Job<'s> {
    pub(super) statement: &'s str,
    pub(super) given: Given,
    pub(super) interrupter: Option<Interrupter>,
    /// A query stops after so many rows, to go on later.
    pub(super) most: Option<usize>,
    pub(super) is_pooled: bool,
    /// For a session of the pool.
    pub(super) freshness: Option<Freshness>,
    /// The data was found fresh enough since the statement was given.
    pub(super) is_confirmed: bool,
}

/// A session with the state that its progress callback reads.
pub(super) struct Watched {
    pub(super) session: Session,
    watch: Arc<Mutex<Watch>>,
    schema: Option<(usize, Arc<quorate::Dictionary>)>,
}

#[derive(Default)]
struct Watch {
    interrupter: Option<Interrupter>,
    hears_signals: bool,
    looked: Option<Instant>,
    /// The exception of a signal handler.
    raised: Option<PyErr>,
    warnings: Vec<String>,
}

/// Runs the statement that the session at `place` has just compiled. The caller holds a token of
/// the database.
#[inline]
pub(super) fn run(
    py: Python<'_>,
    database: &Database,
    place: &mut Option<Box<Watched>>,
    shape: &Shape,
    mut job: Job<'_>,
) -> PyResult<Outcome> {
    if !job.given.is_settled() {
        job.given.settle(py, shape)?;
    }
    let watched = place.as_mut().expect("the statement was compiled on it");
    if !job.is_confirmed {
        freshness::wait(py, watched.session.confirm_statement())?;
    }
    if is_greenlet(py)? {
        return by_helper(py, place, shape.inserts, job);
    }
    let (session, Job { statement, given, most, .. }) = (&watched.session, &job);
    let is_brief = matches!(shape.kind, Kind::Begin { .. })
        || given.positional().is_some_and(|values| session.is_brief(values));
    if is_brief {
        let outcome = watched.execute(None, statement, given, shape.inserts, *most);
        return outcome.map_err(|error| (error, *statement)).or_raise(py);
    }
    let (inner, is_inside) = (session.database(), session.in_transaction());
    let waits_deafly = database.has_slow_commits
        && match shape.kind {
            Kind::Schema => true,
            // A guest waits for an id before its commit, and a node may have to catch up.
            Kind::Commit => is_inside && inner.is_guest(),
            Kind::Write => !is_inside && (inner.is_guest() || inner.cluster().is_some()),
            _ => false,
        };
    if waits_deafly && is_main_thread(py)? {
        return by_helper(py, place, shape.inserts, job);
    }
    watched.detached(py, statement, job.interrupter.clone(), |watched| {
        watched.execute(None, statement, given, shape.inserts, *most)
    })
}

/// Runs a statement in a transaction of objects, whose rows then show its writes.
pub(super) fn run_in(
    transaction: &Bound<'_, Transaction>,
    place: &mut Option<Box<Watched>>,
    statement: &str,
    mut given: Given,
) -> PyResult<Outcome> {
    let (py, lender) = (transaction.py(), transaction.get());
    let watched = Watched::at(py, lender.database.get(), place)?;
    // The transaction has its snapshot, so there is nothing to confirm.
    let freshness = watched.session.freshness();
    watched.session.set_freshness(Some(Freshness::Local));
    let shape = watched.compile(py, statement);
    watched.session.set_freshness(freshness);
    let shape = shape?;
    if !given.is_settled() {
        given.settle(py, &shape)?;
    }
    let (given, inserts) = (&given, shape.inserts);
    watched.arm(py, Some(lender.interrupter().clone()))?;
    let result =
        lender.detached(py, |tx| watched.execute(Some(tx), statement, given, inserts, None));
    if let Some(class) = watched.session.take_emptied() {
        lender.written.note_emptied(class);
    }
    let shown = Written::follow(transaction, watched.session.take_touched());
    let outcome = watched.disarm(py, statement, result?)?;
    shown.map(|()| outcome)
}

/// After an interruption the session stays with the helper if the commit is still under way.
fn by_helper(
    py: Python<'_>,
    place: &mut Option<Box<Watched>>,
    inserts: Inserts,
    job: Job<'_>,
) -> PyResult<Outcome> {
    let mut watched = place.take().expect("the statement was compiled on it");
    let interrupter = job.interrupter.unwrap_or_default();
    *watched.watch.lock() = Watch { interrupter: Some(interrupter.clone()), ..Watch::default() };
    let (statement, given) = (job.statement.to_owned(), job.given);
    let mut errand = Errand::start_or_run(py, move || {
        let result = watched.execute(None, &statement, &given, inserts, None);
        watched.watch.lock().interrupter = None;
        (watched, result)
    })?;
    let (ended, interrupted) = match errand.wait(py) {
        Ok(ended) => (ended, None),
        Err(raised) => {
            interrupter.interrupt();
            let Ok(Some(ended)) = errand.wait_until(py, Some(Instant::now() + GRACE)) else {
                raised.add_note(py, COMMIT_GOES_ON)?;
                return Err(raised);
            };
            (ended, Some(raised))
        }
    };
    let (watched, result) = ended?;
    let watched = place.insert(watched);
    let Some(raised) = interrupted else {
        return watched.disarm(py, job.statement, result);
    };
    match result {
        Ok(_) => raised.add_note(py, COMPLETED)?,
        Err(error) if job.is_pooled && error.kind() == ErrorKind::Interrupted => {}
        Err(error) => raised.add_note(py, error.to_string())?,
    }
    Err(raised)
}

impl Watched {
    /// The session at `place`, which is made if it is missing.
    pub(super) fn at<'p>(
        py: Python<'_>,
        database: &Database,
        place: &'p mut Option<Box<Watched>>,
    ) -> PyResult<&'p mut Watched> {
        if let Some(watched) = place {
            return Ok(watched);
        }
        let inner = database.get(py)?;
        let made = py.detach(move || Session::new(&inner));
        let mut session = made.map_err(|error| (error, "")).or_raise(py)?;
        let watch = Arc::<Mutex<Watch>>::default();
        let seen = Arc::clone(&watch);
        session.set_interrupt_check(move || is_due(&seen));
        let told = Arc::clone(&watch);
        session.set_warning_handler(move |text| told.lock().warnings.push(text.to_owned()));
        if database.has_slow_commits && !session.database().is_guest() {
            let seen = Arc::clone(&watch);
            session.set_commit_check(move || is_signalled(&seen));
        }
        Ok(place.insert(Box::new(Watched { session, watch, schema: None })))
    }

    /// Makes a statement the session's current one.
    #[inline]
    pub(super) fn compile(&mut self, py: Python<'_>, statement: &str) -> PyResult<Arc<Shape>> {
        let describe = |watched: &mut Watched, is_confirmed| {
            watched.detached(py, statement, None, |it| {
                it.session.describe_without_waiting(statement, is_confirmed)
            })
        };
        if !self.session.select(statement) && !describe(self, false)? {
            freshness::wait(py, self.session.confirm_transaction())?;
            describe(self, true)?;
        }
        Ok(self.shape(statement))
    }

    #[inline]
    fn shape(&mut self, statement: &str) -> Arc<Shape> {
        self.session.note(|facts, schema| Shape::new(statement, facts, schema, &mut self.schema))
    }

    /// Runs `work` while other threads run and Ctrl-C is heard.
    #[inline]
    pub(super) fn detached<R: Send>(
        &mut self,
        py: Python<'_>,
        statement: &str,
        interrupter: Option<Interrupter>,
        work: impl FnOnce(&mut Watched) -> Result<R, Error> + Send,
    ) -> PyResult<R> {
        self.arm(py, interrupter)?;
        let result = py.detach(|| work(self));
        self.disarm(py, statement, result)
    }

    fn arm(&self, py: Python<'_>, interrupter: Option<Interrupter>) -> PyResult<()> {
        let hears_signals = is_main_thread(py)?;
        *self.watch.lock() = Watch { interrupter, hears_signals, ..Watch::default() };
        Ok(())
    }

    /// Raises what a signal handler raised, or gives the statement's warnings.
    #[inline]
    fn disarm<R>(&self, py: Python<'_>, statement: &str, result: Result<R, Error>) -> PyResult<R> {
        let Watch { raised, warnings, .. } = std::mem::take(&mut *self.watch.lock());
        if let Some(raised) = raised {
            // An error says whether a transaction goes on.
            raised.add_note(py, result.map_or_else(|it| it.to_string(), |_| COMPLETED.into()))?;
            return Err(raised);
        }
        let done = result.map_err(|error| (error, statement)).or_raise(py)?;
        for warning in warnings {
            py.import("quorate._parameters")?.call_method1("warn", (warning,))?;
        }
        Ok(done)
    }

    fn execute(
        &mut self,
        lent: Option<&quorate::Transaction<'_>>,
        statement: &str,
        given: &Given,
        inserts: Inserts,
        most: Option<usize>,
    ) -> Result<Outcome, Error> {
        given.check(&mut self.session, statement)?;
        // Asking for a rowid that is still awaited would reserve autoids.
        let last_row = |session: &Session| match session.awaited_row() {
            Some(row) => Some(LastId::Awaited(row)),
            None => session.last_insert_rowid().map(LastId::Known),
        };
        // The session keeps its last id, which may be that of another caller's statement.
        let id_before = if inserts == Inserts::Some { last_row(&self.session) } else { None };
        let rows = given.with_params(|params| match lent {
            Some(transaction) => self.session.query_in(transaction, statement, params),
            None => self.session.query_confirmed(statement, params),
        })?;
        let (changes, mut last_id) = (rows.changed_rows(), None);
        let (batch, goes_on) = rows.into_batch(most)?;
        if inserts != Inserts::None && changes > Some(0) {
            last_id = last_row(&self.session).filter(|id| Some(id) != id_before.as_ref());
        }
        // The run may have compiled the statement anew, for another schema.
        Ok(Outcome { shape: self.shape(statement), batch, goes_on, changes, last_id })
    }
}

/// The progress callback: true ends the statement.
fn is_due(shared: &Mutex<Watch>) -> bool {
    let mut watch = shared.lock();
    if watch.raised.is_some() || watch.interrupter.as_ref().is_some_and(Interrupter::is_asked) {
        return true;
    }
    if !watch.hears_signals || watch.looked.get_or_insert_with(Instant::now).elapsed() < PATIENCE {
        return false;
    }
    drop(watch);
    is_signalled(shared)
}

/// Runs the handlers of signals at once. True if one has raised.
fn is_signalled(shared: &Mutex<Watch>) -> bool {
    let watch = shared.lock();
    if watch.raised.is_some() || !watch.hears_signals {
        return watch.raised.is_some();
    }
    drop(watch);
    let raised = Python::try_attach(|py| py.check_signals().err()).flatten();
    let mut watch = shared.lock();
    (watch.looked, watch.raised) = (None, raised);
    watch.raised.is_some()
}
