//! Cooperative waiting: other Python threads and greenlets run meanwhile, Ctrl-C interrupts the
//! wait, and a forked process leaves its parent's resources alone.

use std::cell::Cell;
use std::hint::black_box;
use std::mem::ManuallyDrop;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::thread;
use std::time::{Duration, Instant};

use pyo3::prelude::*;
use pyo3::sync::PyOnceLock;
use quorate::Canceller;

use crate::callers::is_greenlet;
use crate::errands::Errand;
use crate::errors::error;
use crate::forks::Delay;
use crate::logs;

/// The longest time between two checks for Ctrl-C.
pub(crate) const PATIENCE: Duration = Duration::from_millis(20);

/// The note added to the exception that interrupts a wait.
pub(crate) const GOES_ON: &str = "the interrupted operation continues in the background";

/// How often the process was forked on the way to this one, also by code that runs no hooks of
/// Python.
#[pyfunction]
pub(crate) fn forked() -> u32 {
    Process::this().number()
}

/// The seconds to wait before the next attempt, after so many have been lost.
#[pyfunction]
pub(crate) fn retry_pause(losses: u64) -> f64 {
    quorate::retry_pause(u32::try_from(losses).unwrap_or(u32::MAX)).as_secs_f64()
}

/// The process in which something was opened.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Process(u32);

impl Process {
    /// The number of forks that led to the process.
    pub(crate) fn number(self) -> u32 {
        self.0
    }

    #[inline]
    pub(crate) fn this() -> Process {
        Process(quorate::forks::depth())
    }

    #[inline]
    pub(crate) fn is_this(self) -> bool {
        self.0 == Process::this().0
    }

    /// # Errors
    /// `ForkedError` in a child of that process.
    #[inline]
    pub(crate) fn check(self, py: Python<'_>) -> PyResult<()> {
        if self.is_this() { Ok(()) } else { Err(Process::forked(py)) }
    }

    #[cold]
    fn forked(py: Python<'_>) -> PyErr {
        let message = "cannot use this object: it was opened before the fork and belongs to the \
                       parent process. Open it in the child (uWSGI: `lazy-apps`), or start child \
                       processes with the `spawn` method";
        error(py, "ForkedError", message)
    }
}

/// A limit that Python gives in seconds.
pub(crate) fn limit_of(py: Python<'_>, seconds: f64) -> PyResult<Duration> {
    Duration::try_from_secs_f64(seconds).map_err(|problem| {
        error(py, "ParameterError", format!("invalid time limit {seconds}: {problem}"))
    })
}

/// The end of a timeout in seconds. A time too long for the clock means no limit.
pub(crate) fn end_after(timeout: Option<f64>) -> Option<Instant> {
    Instant::now().checked_add(Duration::try_from_secs_f64(timeout?.max(0.0)).ok()?)
}

/// Runs `work`, which seldom takes long, in this thread; for a greenlet, [`patiently`].
pub(crate) fn briefly<T: Send + 'static>(
    py: Python<'_>,
    work: impl FnOnce() -> T + Send + 'static,
) -> PyResult<T> {
    if is_greenlet(py)? { patiently(py, work) } else { Ok(py.detach(work)) }
}

/// Runs `work`, which may take long, in another thread, and waits for it.
///
/// # Errors
/// A signal handler's exception, such as `KeyboardInterrupt`. The work then goes on, as a note on
/// the exception says, and its result is dropped.
pub(crate) fn patiently<T: Send + 'static>(
    py: Python<'_>,
    work: impl FnOnce() -> T + Send + 'static,
) -> PyResult<T> {
    until_cancelled(py, None, work)
}

/// As [`patiently`], but an interrupt cancels the work with `canceller` and waits a while for it to
/// end.
pub(crate) fn until_cancelled<T: Send + 'static>(
    py: Python<'_>,
    canceller: Option<&Canceller>,
    work: impl FnOnce() -> T + Send + 'static,
) -> PyResult<T> {
    let mut errand = Errand::start_or_run(py, work)?;
    errand.wait(py).or_else(|interrupted| {
        let has_ended = canceller.is_some_and(|canceller| {
            canceller.cancel();
            let ended = errand.wait_until(py, Some(Instant::now() + LAST_WORDS));
            let ended = ended.ok().flatten().map(Result::ok);
            ended.map(|result| let_go(result, Process::this())).is_some()
        });
        if !has_ended {
            interrupted.add_note(py, GOES_ON)?;
        }
        Err(interrupted)
    })?
}

/// Lets other Python threads run if they wait for the interpreter, and checks for Ctrl-C. Long
/// calls do this every few hundred records.
///
/// Leaving the interpreter for a moment is not enough: this thread would mostly be back before a
/// waiting thread is awake. A function in Python, however short, runs the check that Python makes
/// between any two instructions: a thread that has waited for `sys.getswitchinterval()` gets the
/// interpreter.
///
/// # Errors
/// A signal handler's exception, such as `KeyboardInterrupt`.
pub(crate) fn yield_gil(py: Python<'_>) -> PyResult<()> {
    static NOTHING: PyOnceLock<Py<PyAny>> = PyOnceLock::new();
    let nothing = NOTHING
        .get_or_try_init(py, || Ok::<_, PyErr>(py.eval(c"lambda: None", None, None)?.unbind()))?;
    nothing.call0(py).map(drop)
}

/// Lets another thread cancel an ``open`` that is waiting for the cluster:
/// ``Cluster(canceller=...)``.
#[pyclass(frozen, name = "Canceller", module = "quorate")]
#[derive(Default)]
pub(crate) struct PyCanceller(pub(crate) Canceller);

#[pymethods]
impl PyCanceller {
    #[new]
    fn new() -> PyCanceller {
        PyCanceller::default()
    }

    /// Makes every unfinished or future ``open`` with this canceller raise an ``OpenError``.
    fn cancel(&self) {
        self.0.cancel();
    }
}

/// How many threads of the library run Python, or are about to. The upper half has the number of
/// their process, because a forked child has none of its parent's threads.
static ATTACHED: AtomicU64 = AtomicU64::new(0);

/// The threads of this process in a value of [`ATTACHED`].
fn attached_here(packed: u64) -> u32 {
    if Process((packed >> 32) as u32).is_this() { packed as u32 } else { 0 }
}

thread_local!(static CALLBACKS: Cell<i32> = const { Cell::new(0) });

/// True within [`attached`].
pub(crate) fn is_in_callback() -> bool {
    CALLBACKS.get() > 0
}

fn count_attached(change: i32) {
    CALLBACKS.set(CALLBACKS.get() + change);
    let process = u64::from(Process::this().number()) << 32;
    let changed = |old| Some(process | u64::from(attached_here(old).saturating_add_signed(change)));
    let _ = ATTACHED.try_update(Ordering::SeqCst, Ordering::SeqCst, changed);
}

/// True once the interpreter ends. A thread that wants to run Python then is ended by force.
static HAS_ENDED: AtomicBool = AtomicBool::new(false);

pub(crate) fn has_interpreter_ended() -> bool {
    HAS_ENDED.load(Ordering::SeqCst)
}

/// How long the interpreter's shutdown waits for running callbacks, and an interrupted call for the
/// work that it cancelled.
const LAST_WORDS: Duration = Duration::from_secs(2);

/// Python up to 3.13 ends a thread that comes back to an interpreter which is gone, by
/// unwinding it, and aborts when that meets a guard of the interpreter's lock. So the thread is
/// parked here instead.
pub(crate) struct Stays;

impl Drop for Stays {
    fn drop(&mut self) {
        if !thread::panicking() {
            sleep_for_good();
        }
    }
}

/// Runs `run` under the guard [`Stays`].
pub(crate) fn staying<F: FnOnce() -> R, R>(run: F) -> R {
    // Python's functions are declared never to unwind. If the code with the guard called them
    // directly, the optimiser would remove the guard, so the call goes through an opaque pointer.
    let call: fn(F) -> R = black_box(|run| run());
    let stays = Stays;
    let result = call(run);
    let _ = ManuallyDrop::new(stays);
    result
}

/// A use of Python that the interpreter's end waits for.
pub(crate) struct Visit(());

impl Visit {
    /// None once the interpreter ends.
    pub(crate) fn begin() -> Option<Visit> {
        count_attached(1);
        let visit = Visit(());
        (!HAS_ENDED.load(Ordering::SeqCst)).then_some(visit)
    }
}

impl Drop for Visit {
    fn drop(&mut self) {
        count_attached(-1);
    }
}

/// Runs Python in a thread of the library; not at all once the interpreter ends.
pub(crate) fn attached<F: FnOnce(Python<'_>) -> R, R>(run: F) -> Option<R> {
    let _visit = Visit::begin()?;
    let delay = Delay::for_new_state();
    Python::try_attach(|py| {
        drop(delay);
        staying(|| run(py))
    })
}

/// Parks a thread until the program ends.
pub(crate) fn sleep_for_good() -> ! {
    loop {
        thread::park();
    }
}

/// Called when the interpreter is about to end: forbids new callbacks, and waits a while for
/// running ones.
#[pyfunction]
pub(crate) fn interpreter_ends(py: Python<'_>) {
    py.detach(|| {
        logs::settle(LAST_WORDS);
        HAS_ENDED.store(true, Ordering::SeqCst);
        let limit = Instant::now() + LAST_WORDS;
        while attached_here(ATTACHED.load(Ordering::SeqCst)) > 0 && Instant::now() < limit {
            thread::sleep(Duration::from_millis(1));
        }
    });
}

/// Drops a value while detached, because its drop may wait for a thread that needs Python. A forked
/// child leaks the value instead: dropping it would send messages to the parent's peers.
pub(crate) fn let_go<T: Send>(thing: T, process: Process) {
    if !process.is_this() {
        let _parents = ManuallyDrop::new(thing);
        return;
    }
    let mut thing = Some(thing);
    Python::try_attach(|py| {
        let thing = thing.take();
        py.detach(move || drop(thing));
    });
}
