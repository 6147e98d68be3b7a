//! Running one statement while other threads run and Ctrl-C is heard.
//!
//! A statement runs in the caller's thread, without the interpreter. In the main thread, the only
//! one that Python gives signals to, SQLite's progress callback looks for them. A commit has no
//! such callback and may wait for seconds, so the main thread hands a statement that commits to a
//! helper thread, and looks for signals while it waits. A greenlet hands over every statement.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};

use parking_lot::Mutex;
use pyo3::prelude::*;
use quorate_sql::{Error, ErrorKind, Session, StatementKind};

use super::values::{Answer, AwaitedRow, Given, LastId, Outcome};
use crate::callers::{is_greenlet, is_main_thread};
use crate::database::Database;
use crate::errands::Errand;
use crate::errors::{OrRaise, error};
use crate::waiting::PATIENCE;

/// How long an interrupted caller waits for the helper, so that it can say how the statement ended.
const GRACE: Duration = Duration::from_millis(250);

/// Ends one statement from another thread, also if that begins only later.
#[pyclass(frozen, module = "quorate._native")]
#[derive(Clone, Default)]
pub(crate) struct Interrupter(Arc<AtomicBool>);

#[pymethods]
impl Interrupter {
    #[new]
    fn new() -> Interrupter {
        Interrupter::default()
    }

    fn interrupt(&self) {
        self.0.store(true, Ordering::Relaxed);
    }
}

impl Interrupter {
    fn is_asked(&self) -> bool {
        self.0.load(Ordering::Relaxed)
    }
}

pub(super) struct Job<'s> {
    pub(super) statement: &'s str,
    pub(super) given: Given,
    pub(super) interrupter: Option<Interrupter>,
    /// The next statement may get another session, so this one must leave nothing in it.
    pub(super) is_pooled: bool,
}

/// A session with the state that its progress callback reads.
pub(super) struct Watched {
    pub(super) session: Session,
    watch: Arc<Mutex<Watch>>,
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

/// The statements that the caller's thread must not run.
#[derive(Clone, Copy, PartialEq)]
enum HandsOver {
    Nothing,
    Commits,
    All,
}

enum Tried {
    Done(Outcome),
    /// The statement was not run, as it may take too long for this thread.
    WantsHelper,
    /// The statement was not run, as it would leave this in a session of the pool.
    Lasts(&'static str),
}

/// Runs a statement on the session at `place`, which is made if it is missing. The caller holds a
/// token of the database.
pub(super) fn run<'py>(
    py: Python<'py>,
    database: &Database,
    place: &mut Option<Watched>,
    job: Job<'_>,
) -> PyResult<Answer<'py>> {
    let (statement, is_greenlet) = (job.statement, is_greenlet(py)?);
    let hears_signals = !is_greenlet && is_main_thread(py)?;
    let Watched { session, watch } = Watched::at(py, database, place)?;
    *watch.lock() =
        Watch { interrupter: job.interrupter.clone(), hears_signals, ..Watch::default() };
    let hands_over = if is_greenlet {
        HandsOver::All
    } else if hears_signals && database.has_slow_commits {
        HandsOver::Commits
    } else {
        HandsOver::Nothing
    };
    let tried = py.detach(|| attempt(session, &job, hands_over));
    let Watch { raised, mut warnings, .. } = std::mem::take(&mut *watch.lock());
    if let Some(raised) = raised {
        if let Err(error) = &tried {
            raised.add_note(py, error.to_string())?; // it says whether a transaction goes on
        }
        return Err(raised);
    }
    let tried_helper = matches!(tried, Ok(Tried::WantsHelper));
    let outcome = match tried.map_err(|error| (error, statement)).or_raise(py)? {
        Tried::Done(outcome) => outcome,
        Tried::WantsHelper => by_helper(py, place, job)?,
        Tried::Lasts(thing) => {
            let message = format!(
                "db.sql runs each statement by itself, so it keeps no {thing}; nothing was run, \
                 use quorate.dbapi.connect(db)"
            );
            return Err(error(py, "SqlRefusedError", message));
        }
    };
    let Watched { session, watch } =
        place.as_ref().expect("a statement that ends gives its session back");
    if tried_helper {
        warnings = std::mem::take(&mut watch.lock().warnings);
    }
    for warning in warnings {
        py.import("quorate._parameters")?.call_method1("warn", (warning,))?;
    }
    outcome.into_python(py, session.database().dictionary())
}

fn attempt(session: &mut Session, job: &Job<'_>, hands_over: HandsOver) -> Result<Tried, Error> {
    let is_inside = session.in_transaction();
    let commits = match session.describe(job.statement)?.kind {
        StatementKind::Transaction if job.is_pooled => return Ok(Tried::Lasts("transaction")),
        StatementKind::Schema if job.is_pooled && is_temporary(job.statement) => {
            return Ok(Tried::Lasts("temporary table or view"));
        }
        StatementKind::Schema => true,
        StatementKind::Transaction => {
            is_inside && !first_words(job.statement)[0].eq_ignore_ascii_case("ROLLBACK")
        }
        StatementKind::Write => !is_inside,
        _ => false,
    };
    if hands_over == HandsOver::All || (commits && hands_over == HandsOver::Commits) {
        return Ok(Tried::WantsHelper);
    }
    execute(session, job.statement, &job.given).map(Tried::Done)
}

fn execute(session: &mut Session, statement: &str, given: &Given) -> Result<Outcome, Error> {
    // Asking for a rowid that is still awaited would reserve autoids.
    let last_row = |session: &Session| match session.awaited_row() {
        Some(row) => Some(LastId::Awaited(AwaitedRow(row))),
        None => session.last_insert_rowid().map(LastId::Known),
    };
    let id_before = last_row(session);
    let mut outcome = given.with_params(|params| {
        let rows = session.query(statement, params)?;
        let (columns, changes) = (rows.columns().to_vec(), rows.changed_rows());
        Ok::<_, Error>(Outcome { columns, values: rows.into_values()?, changes, last_id: None })
    })?;
    // The session keeps its last id, which may be that of another caller's statement.
    let has_inserted = |id: &LastId| Some(id) != id_before.as_ref() || is_plain_insert(statement);
    if outcome.changes.is_some_and(|changes| changes > 0) {
        outcome.last_id = last_row(session).filter(has_inserted);
    }
    Ok(outcome)
}

/// After an interruption the session stays with the helper if the commit is still under way.
fn by_helper(py: Python<'_>, place: &mut Option<Watched>, job: Job<'_>) -> PyResult<Outcome> {
    let mut watched = place.take().expect("the statement was compiled on it");
    let interrupter = job.interrupter.unwrap_or_default();
    watched.watch.lock().interrupter = Some(interrupter.clone());
    let (statement, given) = (job.statement.to_owned(), job.given);
    let mut errand = Errand::start(move || {
        let result = execute(&mut watched.session, &statement, &given);
        watched.watch.lock().interrupter = None;
        (watched, result)
    })?;
    let (ended, interrupted) = match errand.wait(py) {
        Ok(ended) => (ended, None),
        Err(raised) => {
            interrupter.interrupt();
            let Ok(Some(ended)) = errand.wait_until(py, Some(Instant::now() + GRACE)) else {
                raised
                    .add_note(py, "the commit goes on, and may succeed; look for what it wrote")?;
                return Err(raised);
            };
            (ended, Some(raised))
        }
    };
    let (watched, result) = ended?;
    *place = Some(watched);
    let Some(raised) = interrupted else {
        return result.map_err(|error| (error, job.statement)).or_raise(py);
    };
    match result {
        Ok(_) => raised.add_note(py, "the statement was completed all the same")?,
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
        place: &'p mut Option<Watched>,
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
        Ok(place.insert(Watched { session, watch }))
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
    let raised = Python::try_attach(|py| py.check_signals().err()).flatten();
    let mut watch = shared.lock();
    (watch.looked, watch.raised) = (None, raised);
    watch.raised.is_some()
}

/// The first two words of a statement, behind any comments before it.
pub(super) fn first_words(statement: &str) -> [&str; 2] {
    let text = quorate_sql::split(statement).next().map_or("", |(_, text)| text);
    let mut words = text.split(|c: char| !c.is_alphanumeric()).filter(|word| !word.is_empty());
    [(); 2].map(|()| words.next().unwrap_or_default())
}

pub(super) fn is_temporary(statement: &str) -> bool {
    let [_, second] = first_words(statement);
    ["TEMP", "TEMPORARY"].iter().any(|word| second.eq_ignore_ascii_case(word))
}

/// True if each row that the statement changes is surely an inserted one.
fn is_plain_insert(statement: &str) -> bool {
    let [first, _] = first_words(statement);
    let mut words = statement.split(|c: char| !c.is_alphanumeric());
    ["INSERT", "REPLACE"].iter().any(|word| first.eq_ignore_ascii_case(word))
        && !words.any(|word| word.eq_ignore_ascii_case("UPDATE"))
}
