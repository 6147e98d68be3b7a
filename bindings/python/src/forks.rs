//! Keeps Python usable in a child that is forked while other threads run it.
//!
//! A child has only the forking thread, so a lock that another thread held stays locked for good.
//! The package's threads, in Rust and in Python, may hold or await the interpreter's lock at any
//! time. `os.fork` holds that lock itself, and makes it anew in the child. uWSGI's master does
//! neither, so the C library's fork handlers do it in its place:
//!
//! ```text
//!   before   take the lock, `PyOS_BeforeFork`  -> Python's hooks -> wait for each `Delay`
//!   after    `PyOS_AfterFork_Parent` or `_Child` -> Python's hooks, release the lock
//! ```
//!
//! Holding the lock is not enough: the child would hand it to a waiting thread that it lacks.
//!
//! These forks are left as they are:
//!
//! - The thread holds the lock. That is `os.fork`, or `subprocess`, which must run no hooks.
//! - The thread has no state in Python, so its child does not return there.
//! - The interpreter ends.
//! - The process is not uWSGI's. Elsewhere such a fork is a library's, whose child starts another
//!   program and must not run Python's hooks. Within uWSGI the two look alike, and both run them.
//! - uWSGI has `--py-call-osafterfork`. It then repairs the child too, and a second repair would
//!   free the states of threads that the hooks of the first have started.
//! - The process has had a subinterpreter. Python then cannot tell who holds the lock, and its
//!   repair of the child would delete the subinterpreters.

#![allow(unsafe_code, reason = "fork handlers, which hold Python's lock from one to the next")]

use std::cell::Cell;
use std::ffi::{c_int, c_void};
use std::mem::ManuallyDrop;
use std::sync::OnceLock;
use std::sync::atomic::Ordering::SeqCst;
use std::sync::atomic::{AtomicU32, AtomicU64};
use std::thread;
use std::time::{Duration, Instant};

use nix::libc;
use pyo3::ffi;
use pyo3::prelude::*;
use pyo3::types::{IntoPyDict, PyList};

use crate::waiting::{Process, Visit, staying};

/// Makes forks wait, in a stretch that holds a lock which Python does not renew in a child.
///
/// It has the round in which it was counted, or `None` within another one of its thread.
pub(crate) struct Delay(Option<u32>);

/// The round in the upper half, and its number of delays in the lower. A new round forgets the
/// delays that outlasted a fork's patience, and in a child those of the parent.
static DELAYS: AtomicU64 = AtomicU64::new(0);

/// How many forks are under way. New delays wait for them, so that a busy thread starves no fork.
static FORKS: AtomicU32 = AtomicU32::new(0);

thread_local! {
    /// The round of this thread's delay.
    static OWN: Cell<Option<u32>> = const { Cell::new(None) };
    /// Set while this thread holds the interpreter's lock for a fork. It has no destructor, since
    /// an ending thread may fork too.
    static TAKEN: Cell<Option<Taken>> = const { Cell::new(None) };
}

type Taken = (ManuallyDrop<Visit>, ffi::PyGILState_STATE);

impl Delay {
    /// The caller must not hold the interpreter's lock, which a fork under way needs.
    pub(crate) fn new() -> Delay {
        if OWN.get().is_some() {
            return Delay(None);
        }
        let end = Instant::now() + PATIENCE;
        loop {
            let round = round_of(DELAYS.fetch_add(1, SeqCst));
            let delay = Delay(Some(round));
            if FORKS.load(SeqCst) == 0 || Instant::now() >= end {
                OWN.set(Some(round));
                return delay;
            }
            drop(delay);
            thread::sleep(LOOK_EVERY);
        }
    }

    /// For a thread that is about to get a state in Python. It then locks the list of states
    /// without the interpreter's lock, and a child of Python 3.11 would hang on that list.
    pub(crate) fn for_new_state() -> Option<Delay> {
        (!has_state()).then(Delay::new)
    }
}

impl Drop for Delay {
    fn drop(&mut self) {
        if let Some(round) = self.0 {
            OWN.set(None);
            let without = |all| (round_of(all) == round).then(|| all - 1);
            let _ = DELAYS.try_update(SeqCst, SeqCst, without);
        }
    }
}

/// Registers the handlers with the C library, and the hooks with Python.
pub(crate) fn watch(module: &Bound<'_, PyModule>) -> PyResult<()> {
    let py = module.py();
    // The last hook runs first. That of `logging` takes a lock which a delaying thread needs.
    py.import("logging")?;
    let hooks = [
        ("before", wrap_pyfunction!(fork_begins, module)?),
        ("after_in_parent", wrap_pyfunction!(fork_is_over, module)?),
    ];
    py.import("os")?.call_method("register_at_fork", (), Some(&hooks.into_py_dict(py)?))?;
    let needs_repair = is_uwsgi_without_repair(py);
    HOLDS_LOCK.get_or_init(|| {
        // This registers the engine's handlers first, so Python's hooks see the child as one.
        Process::this();
        // SAFETY: the handlers take no arguments, and Python never unloads this library. The name
        // ends with a zero byte, and is that of a function of this type, or gives null for `None`.
        unsafe {
            libc::pthread_atfork(Some(before), Some(in_parent), Some(in_child));
            let found = libc::dlsym(libc::RTLD_DEFAULT, c"PyGILState_Check".as_ptr());
            std::mem::transmute::<*mut c_void, Option<extern "C" fn() -> c_int>>(found)
                .filter(|_| needs_repair)
        }
    });
    Ok(())
}

fn is_uwsgi_without_repair(py: Python<'_>) -> bool {
    let options = || py.import("sys")?.getattr("modules")?.get_item("uwsgi")?.getattr("opt");
    let Ok(options) = options() else { return false };
    !options.get_item("py-call-osafterfork").is_ok_and(|flag| is_on(&flag))
}

/// uWSGI shows a flag as `True`, as the bytes in its settings file, or as a list if it is repeated.
fn is_on(flag: &Bound<'_, PyAny>) -> bool {
    if let Ok(repeated) = flag.cast::<PyList>() {
        return repeated.iter().next_back().is_some_and(|last| is_on(&last));
    }
    let text = flag.extract::<&[u8]>().unwrap_or_default().to_ascii_lowercase();
    !matches!(&text[..], b"false" | b"off" | b"no" | b"0")
}

/// `PyGILState_Check`, which any thread may call at any time; `None` if forks are left as they are.
/// It is not in Python's stable interface, so the library must load without it.
static HOLDS_LOCK: OnceLock<Option<extern "C" fn() -> c_int>> = OnceLock::new();

fn has_state() -> bool {
    // SAFETY: this only reads a thread-local value, and needs no lock.
    !unsafe { ffi::PyGILState_GetThisThreadState() }.is_null()
}

extern "C" fn before() {
    let Some(visit) = Visit::begin() else { return };
    let lacks_lock = HOLDS_LOCK.get().copied().flatten().is_some_and(|holds| holds() == 0);
    if lacks_lock && has_state() {
        // SAFETY: the interpreter runs, and the first call takes the lock that the second needs.
        let state = staying(|| unsafe {
            let state = ffi::PyGILState_Ensure();
            ffi::PyOS_BeforeFork();
            state
        });
        TAKEN.set(Some((ManuallyDrop::new(visit), state)));
    }
}

/// Also runs after a fork that failed.
extern "C" fn in_parent() {
    after(ffi::PyOS_AfterFork_Parent);
}

extern "C" fn in_child() {
    FORKS.store(0, SeqCst);
    forget_delays();
    after(ffi::PyOS_AfterFork_Child);
}

fn after(repair: unsafe extern "C" fn()) {
    if let Some((visit, state)) = TAKEN.take() {
        // SAFETY: `before` has left this thread with the lock, and these calls pair with its two.
        staying(|| unsafe {
            repair();
            ffi::PyGILState_Release(state);
        });
        drop(ManuallyDrop::into_inner(visit));
    }
}

#[pyfunction]
fn fork_begins(py: Python<'_>) {
    FORKS.fetch_add(1, SeqCst);
    let is_delayed = || {
        let all = DELAYS.load(SeqCst);
        all as u32 > u32::from(OWN.get() == Some(round_of(all)))
    };
    if is_delayed() {
        py.detach(|| {
            let end = Instant::now() + PATIENCE;
            while is_delayed() {
                if Instant::now() >= end {
                    return forget_delays();
                }
                thread::sleep(LOOK_EVERY);
            }
        });
    }
}

#[pyfunction]
fn fork_is_over() {
    // The hooks may have been registered in the middle of this fork.
    let _ = FORKS.try_update(SeqCst, SeqCst, |forks| forks.checked_sub(1));
}

fn round_of(delays: u64) -> u32 {
    (delays >> 32) as u32
}

fn forget_delays() {
    let next = |all| Some(u64::from(round_of(all).wrapping_add(1)) << 32);
    let _ = DELAYS.try_update(SeqCst, SeqCst, next);
}

/// How long a fork and a delay wait for each other. Both run the program's code, which may block.
const PATIENCE: Duration = Duration::from_secs(1);

/// They poll, because a child could inherit the mutex of a condition variable locked.
const LOOK_EVERY: Duration = Duration::from_micros(200);
