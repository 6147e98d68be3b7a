//! Running a procedure of a standalone database in its caller's thread.
//!
//! Handing a call to another thread and back takes several times as long as a short procedure. But
//! a procedure holds the turn of all calls, so none of the caller's other code may run in the
//! middle of it. These callers therefore still hand their calls over:
//!
//! | caller | reason |
//! | --- | --- |
//! | any, once gevent or eventlet is imported | a sleep could switch to another greenlet |
//! | a thread that runs an event loop | the procedure could not run a loop of its own |
//! | the main thread, with a signal handler of the program | the handler could wait for a call |
//! | the main thread, if the call may wait | Ctrl-C could not end the wait |
//!
//! Python's own handler of Ctrl-C raises inside the procedure, which ends it without its writes.

use std::cell::Cell;

use pyo3::exceptions::PyKeyboardInterrupt;
use pyo3::intern;
use pyo3::prelude::*;
use pyo3::sync::PyOnceLock;
use pyo3::types::{PyDict, PyInt};
use quorate::forks::locks::Mutex;
use scoped_tls_hkt::scoped_thread_local;

use crate::callers::is_main_thread;
use crate::shortcuts::unary_builtin;
use crate::waiting::has_interpreter_ended;

/// A thread that runs its own call.
struct Caller {
    is_main: bool,
    interrupt: Cell<Option<PyErr>>,
}

scoped_thread_local!(static CALLER: Caller);

/// Runs `call` in its turn, while other threads run. `None` if another thread has to run it.
/// `may_wait` says that it can wait for a disk, or for the call of a worker.
///
/// # Errors
/// The `KeyboardInterrupt` that has ended the procedure.
pub(crate) fn run<T: Send>(
    py: Python<'_>,
    turn: &Mutex<()>,
    may_wait: bool,
    call: impl FnOnce() -> T + Send,
) -> PyResult<Option<T>> {
    let is_main = is_main_thread(py)?;
    if has_interpreter_ended() || has_tasks(py)? || is_main && (may_wait || has_handlers(py)?) {
        return Ok(None);
    }
    let (called, interrupt) = py.detach(|| {
        let turn = if is_main { turn.try_lock() } else { Some(turn.lock()) };
        let caller = Caller { is_main, interrupt: Cell::new(None) };
        (turn.map(|_turn| CALLER.set(&caller, call)), caller.interrupt.take())
    });
    let Some(interrupt) = interrupt else { return Ok(called) };
    interrupt.add_note(py, "the interrupted procedure has written nothing")?;
    Err(interrupt)
}

/// True within [`run`].
pub(crate) fn is_running() -> bool {
    CALLER.is_set()
}

/// Within [`run`]: gives `procedure` the method `run` of an empty `contextvars.Context`. As in a
/// cluster, it must neither see nor change such settings of its caller as those of `decimal`.
pub(crate) fn isolated<'py, T>(
    py: Python<'py>,
    procedure: impl FnOnce(&Bound<'py, PyAny>) -> PyResult<T>,
) -> PyResult<T> {
    static CONTEXT: PyOnceLock<Py<PyAny>> = PyOnceLock::new();
    let run = || {
        let context = CONTEXT.import(py, "contextvars", "Context")?.call0()?;
        procedure(&context.getattr(intern!(py, "run"))?)
    };
    CALLER.with(|caller| {
        // An interrupted procedure does not run again, whatever its transaction's outcome.
        caller.interrupt.take().map_or_else(run, Err).inspect_err(|raised| {
            if caller.is_main && raised.is_instance_of::<PyKeyboardInterrupt>(py) {
                caller.interrupt.set(Some(raised.clone_ref(py)));
            }
        })
    })
}

/// True if this thread may have greenlets, or runs a loop of asyncio.
fn has_tasks(py: Python<'_>) -> PyResult<bool> {
    static MODULES: PyOnceLock<Py<PyDict>> = PyOnceLock::new();
    let modules = MODULES.import(py, "sys", "modules")?;
    if modules.contains(intern!(py, "gevent"))? || modules.contains(intern!(py, "eventlet"))? {
        return Ok(true);
    }
    let Some(asyncio) = modules.get_item(intern!(py, "asyncio"))? else { return Ok(false) };
    // It is missing while another thread imports asyncio.
    let Ok(running_loop) = asyncio.getattr(intern!(py, "_get_running_loop")) else {
        return Ok(true);
    };
    Ok(!running_loop.call0()?.is_none())
}

/// True if a signal may run code of the program. It can set a handler at any time, so the answer is
/// not kept.
fn has_handlers(py: Python<'_>) -> PyResult<bool> {
    static GETSIGNAL: PyOnceLock<Py<PyAny>> = PyOnceLock::new();
    static CTRL_C: PyOnceLock<Py<PyAny>> = PyOnceLock::new();
    static SIGNALS: PyOnceLock<Vec<Py<PyInt>>> = PyOnceLock::new();
    // The module `signal` wraps this function in Python, which would take longer than the call.
    let Some(handler_of) = unary_builtin(GETSIGNAL.import(py, "_signal", "getsignal")?) else {
        return Ok(true);
    };
    let ctrl_c = CTRL_C.import(py, "_signal", "default_int_handler")?;
    let signals = SIGNALS.get_or_try_init(py, || {
        let end: u32 = py.import("_signal")?.getattr("NSIG")?.extract()?;
        Ok::<_, PyErr>((1..end).map(|number| PyInt::new(py, number).unbind()).collect())
    })?;
    for signal in signals {
        let handler = handler_of(signal.bind(py))?;
        if !(handler.is_exact_instance_of::<PyInt>() || handler.is_none() || handler.is(ctrl_c)) {
            return Ok(true);
        }
    }
    Ok(false)
}
