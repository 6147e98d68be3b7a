//! Running one statement while other threads run and Ctrl-C is heard.
//!
//! A statement is first tried with the interpreter held, within the session's budget. If it needs
//! more, it runs again in the caller's thread without the interpreter. In the main thread, the
//! only one that Python gives signals to, SQLite's progress callback and the wait for a commit look
//! for them. Other waits for a cluster cannot, so the main thread hands such a statement to a
//! helper thread, and looks for signals meanwhile. A greenlet hands over every one that
//! [`deferred`](super::deferred) does not run.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};

use pyo3::prelude::*;
use quorate::Freshness;
use quorate::forks::locks::Mutex;
use quorate_sql::{Call, Error, ErrorKind, Session};

use super::shape::{Kind, Shape};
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

#[derive(Clone, Copy, Default)]
pub(super) struct Job<'s> {
    pub(super) statement: &'s str,
    pub(super) kind: Kind,
    pub(super) interrupter: Option<&'s Interrupter>,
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
    /// False if `watch` is as it was made, which spares a short statement its lock.
    is_watch_used: Arc<AtomicBool>,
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
#[inline(always)]
pub(super) fn run(
    py: Python<'_>,
    database: &Database,
    place: &mut Option<Box<Watched>>,
    (job, given): (&Job<'_>, &mut Given<'_>),
    outcome: &mut Outcome,
) -> PyResult<()> {
    let watched = place.as_mut().expect("the statement was compiled on it");
    if !given.is_settled() {
        given.settle(py, &Arc::clone(watched.shape(job.statement)))?;
    }
    if !job.is_confirmed {
        freshness::wait(py, watched.session.confirm_statement())?;
    }
    let call = Call { most: job.most, ..Call::default() };
    match watched.execute(job.statement, given, call, outcome) {
        Ok(false) => run_long(py, database, place, (job, given), outcome),
        result => watched.conclude(py, job.statement, result.map(drop)),
    }
}

/// Runs a statement that needs more than its budget.
#[inline(never)]
fn run_long(
    py: Python<'_>,
    database: &Database,
    place: &mut Option<Box<Watched>>,
    (job, given): (&Job<'_>, &Given<'_>),
    outcome: &mut Outcome,
) -> PyResult<()> {
    if is_greenlet(py)? {
        return by_helper(py, place, (job, given), outcome);
    }
    let watched = place.as_mut().expect("the statement was compiled on it");
    let (inner, is_inside) = (watched.session.database(), watched.session.in_transaction());
    let waits_deafly = database.has_slow_commits
        && match job.kind {
            Kind::Schema => true,
            // A guest waits for an id before its commit, and a node may have to catch up.
            Kind::Commit => is_inside && inner.is_guest(),
            Kind::Write => !is_inside && (inner.is_guest() || inner.cluster().is_some()),
            _ => false,
        };
    if waits_deafly && is_main_thread(py)? {
        return by_helper(py, place, (job, given), outcome);
    }
    let (statement, most) = (job.statement, job.most);
    watched.detached(py, statement, job.interrupter.cloned(), |watched| {
        watched.complete(statement, given, Call { most, ..Call::default() }, outcome)
    })
}

/// Runs a statement in a transaction of objects, whose rows then show its writes.
pub(super) fn run_in(
    transaction: &Bound<'_, Transaction>,
    place: &mut Option<Box<Watched>>,
    statement: &str,
    given: &mut Given<'_>,
    outcome: &mut Outcome,
) -> PyResult<()> {
    let (py, lender) = (transaction.py(), transaction.get());
    let watched = Watched::at(py, lender.database.get(), place)?;
    // The transaction has its snapshot, so there is nothing to confirm.
    let freshness = watched.session.freshness();
    watched.session.set_freshness(Some(Freshness::Local));
    let compiled = watched.compile(py, statement).map(drop);
    watched.session.set_freshness(freshness);
    compiled?;
    if !given.is_settled() {
        given.settle(py, &Arc::clone(watched.shape(statement)))?;
    }
    let tried = lender.inside(py, |tx| {
        watched.execute(statement, given, Call { lent: Some(tx), ..Call::default() }, outcome)
    })?;
    let ran = match tried {
        Ok(false) => {
            watched.arm(py, Some(lender.interrupter().clone()))?;
            let given = &*given;
            lender.detached(py, |tx| {
                watched.complete(
                    statement,
                    given,
                    Call { lent: Some(tx), ..Call::default() },
                    outcome,
                )
            })
        }
        result => Ok(result.map(drop)),
    };
    if let Some(class) = watched.session.take_emptied() {
        lender.written.note_emptied(class);
    }
    let shown = Written::follow(transaction, watched.session.take_touched());
    watched.conclude(py, statement, ran?).and(shown)
}

/// After an interruption the session stays with the helper if the commit is still under way.
fn by_helper(
    py: Python<'_>,
    place: &mut Option<Box<Watched>>,
    (job, given): (&Job<'_>, &Given<'_>),
    outcome: &mut Outcome,
) -> PyResult<()> {
    let mut watched = place.take().expect("the statement was compiled on it");
    let interrupter = job.interrupter.cloned().unwrap_or_default();
    watched.set_watch(Some(interrupter.clone()), false);
    let (statement, given) = (job.statement.to_owned(), given.to_owned());
    let mut errand = Errand::start_or_run(py, move || {
        let mut made = Outcome::default();
        let result = watched.complete(&statement, &given, Call::default(), &mut made);
        watched.watch.lock().interrupter = None;
        (watched, result, made)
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
    let (watched, result, made) = ended?;
    *outcome = made;
    let watched = place.insert(watched);
    let Some(raised) = interrupted else {
        return watched.disarm(py, job.statement, result);
    };
    watched.watch.lock().warnings.clear();
    match result {
        Ok(()) => raised.add_note(py, COMPLETED)?,
        Err(error) if job.is_pooled && error.kind() == ErrorKind::Interrupted => {}
        Err(error) => raised.add_note(py, error.to_string())?,
    }
    Err(raised)
}

impl Watched {
    /// The session at `place`, which is made if it is missing.
    #[inline]
    pub(super) fn at<'p>(
        py: Python<'_>,
        database: &Database,
        place: &'p mut Option<Box<Watched>>,
    ) -> PyResult<&'p mut Watched> {
        match place {
            Some(watched) => Ok(watched),
            None => Ok(place.insert(Watched::new(py, database)?)),
        }
    }

    #[cold]
    fn new(py: Python<'_>, database: &Database) -> PyResult<Box<Watched>> {
        let inner = database.get(py)?;
        let made = py.detach(move || Session::new(&inner));
        let mut session = made.map_err(|error| (error, "")).or_raise(py)?;
        let watch = Arc::<Mutex<Watch>>::default();
        let seen = Arc::clone(&watch);
        session.set_interrupt_check(move || is_due(&seen));
        let is_watch_used = Arc::<AtomicBool>::default();
        let (told, is_used) = (Arc::clone(&watch), Arc::clone(&is_watch_used));
        session.set_warning_handler(move |text| {
            is_used.store(true, Ordering::Relaxed);
            // A statement that was tried before says the same again.
            let warnings = &mut told.lock().warnings;
            if !warnings.iter().any(|known| known == text) {
                warnings.push(text.to_owned());
            }
        });
        if !database.has_slow_commits {
            session.set_quick_commits();
        }
        if database.has_slow_commits && !session.database().is_guest() {
            let seen = Arc::clone(&watch);
            session.set_commit_check(move || is_signalled(&seen));
        }
        Ok(Box::new(Watched { session, watch, is_watch_used, schema: None }))
    }

    /// Makes a statement the session's current one.
    #[inline(always)]
    pub(super) fn compile(&mut self, py: Python<'_>, statement: &str) -> PyResult<&Arc<Shape>> {
        if !self.session.select(statement) {
            self.describe(py, statement)?;
        }
        Ok(self.shape(statement))
    }

    #[cold]
    fn describe(&mut self, py: Python<'_>, statement: &str) -> PyResult<()> {
        let describe = |watched: &mut Watched, is_confirmed| {
            watched.detached(py, statement, None, |it| {
                it.session.describe_without_waiting(statement, is_confirmed)
            })
        };
        if !describe(self, false)? {
            freshness::wait(py, self.session.confirm_transaction())?;
            describe(self, true)?;
        }
        Ok(())
    }

    /// The shape of the session's current statement, which has this text.
    #[inline(always)]
    fn shape(&mut self, statement: &str) -> &Arc<Shape> {
        let copy = &mut self.schema;
        self.session.note(|facts, schema| Arc::new(Shape::new(statement, facts, schema, copy)))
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
        self.set_watch(interrupter, is_main_thread(py)?);
        Ok(())
    }

    /// The warnings of a try stay.
    fn set_watch(&self, interrupter: Option<Interrupter>, hears_signals: bool) {
        let mut watch = self.watch.lock();
        let warnings = std::mem::take(&mut watch.warnings);
        *watch = Watch { interrupter, hears_signals, warnings, ..Watch::default() };
        self.is_watch_used.store(true, Ordering::Relaxed);
    }

    /// As [`Watched::disarm`], which mostly has nothing to do for a statement that was tried.
    #[inline]
    pub(super) fn conclude<R>(
        &self,
        py: Python<'_>,
        statement: &str,
        result: Result<R, Error>,
    ) -> PyResult<R> {
        match result {
            Ok(done) if !self.is_watch_used.load(Ordering::Relaxed) => Ok(done),
            result => self.disarm(py, statement, result),
        }
    }

    /// Raises what a signal handler raised, or gives the statement's warnings.
    #[inline(never)]
    fn disarm<R>(&self, py: Python<'_>, statement: &str, result: Result<R, Error>) -> PyResult<R> {
        self.is_watch_used.store(false, Ordering::Relaxed);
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

    /// Runs the current statement. False if it was tried, and needs more than its budget.
    #[inline(always)]
    pub(super) fn execute(
        &mut self,
        statement: &str,
        given: &Given<'_>,
        call: Call<'_>,
        outcome: &mut Outcome,
    ) -> Result<bool, Error> {
        given.check(&mut self.session, statement)?;
        let (session, rows) = (&mut self.session, &mut outcome.rows);
        let ran = given.with_params(move |params| session.call(statement, params, call, rows))?;
        let session = &mut self.session;
        let Some(ran) = ran else { return Ok(false) };
        outcome.goes_on = ran.goes_on;
        outcome.changes = ran.changed_rows;
        // Asking for a rowid that is still awaited would reserve autoids.
        outcome.last_id = match ran.has_inserted.then(|| session.awaited_row()) {
            Some(Some(row)) => Some(LastId::Awaited(row)),
            Some(None) => session.last_insert_rowid().map(LastId::Known),
            None => None,
        };
        // The run may have compiled the statement anew, for another schema.
        let shape = self.shape(statement);
        if !outcome.shape.as_ref().is_some_and(|known| Arc::ptr_eq(known, shape)) {
            outcome.shape = Some(Arc::clone(shape));
        }
        Ok(true)
    }

    /// The same without a budget.
    #[inline(never)]
    fn complete(
        &mut self,
        statement: &str,
        given: &Given<'_>,
        call: Call<'_>,
        outcome: &mut Outcome,
    ) -> Result<(), Error> {
        let has_run = self.execute(statement, given, Call { may_block: true, ..call }, outcome)?;
        assert!(has_run, "only a statement that is tried gives up");
        Ok(())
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
