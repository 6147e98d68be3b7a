//! Tells whether the caller is a greenlet, the main thread or another thread.
//!
//! Without monkey patching no Python code runs here: it would slow each commit down, and the end of
//! the interpreter could unwind a daemon thread through our frames.

use std::cell::Cell;

use pyo3::intern;
use pyo3::prelude::*;
use pyo3::sync::PyOnceLock;
use pyo3::types::PyCFunction;

use crate::waiting::{Process, is_in_callback};

fn threads(py: Python<'_>) -> PyResult<&Bound<'_, PyModule>> {
    static MODULE: PyOnceLock<Py<PyModule>> = PyOnceLock::new();
    Ok(MODULE.get_or_try_init(py, || py.import("_thread").map(Bound::unbind))?.bind(py))
}

/// The `Hub` of `_green.py`, if the caller is a greenlet that can sleep. The answer is not kept,
/// because a program may patch at any time.
pub(crate) fn hub(py: Python<'_>) -> PyResult<Option<Bound<'_, PyAny>>> {
    static FIND: PyOnceLock<Py<PyAny>> = PyOnceLock::new();
    let get_ident = threads(py)?.getattr(intern!(py, "get_ident"));
    let is_patched = get_ident.is_ok_and(|it| !it.is_instance_of::<PyCFunction>());
    // The library's own threads have no other greenlets, and should get no event loop.
    if !is_patched || is_in_callback() {
        return Ok(None);
    }
    Ok(Some(FIND.import(py, "quorate._green", "hub")?.call0()?).filter(|hub| !hub.is_none()))
}

/// True if blocking the thread would stop other greenlets.
pub(crate) fn is_greenlet(py: Python<'_>) -> PyResult<bool> {
    Ok(hub(py)?.is_some())
}

/// True in the only thread that Python gives signals to.
pub(crate) fn is_main_thread(py: Python<'_>) -> PyResult<bool> {
    // A fork makes the forking thread the main one, so the answer is kept with the process.
    thread_local!(static KNOWN: Cell<Option<(Process, bool)>> = const { Cell::new(None) });
    if let Some((_, is_main)) = KNOWN.get().filter(|(process, _)| process.is_this()) {
        return Ok(is_main);
    }
    let is_main = if cfg!(target_os = "linux") {
        threads(py)?.call_method0("get_native_id")?.eq(std::process::id())?
    } else {
        let main = py.import("threading")?.call_method0("main_thread")?.getattr("ident")?;
        main.eq(threads(py)?.call_method0("get_ident")?)?
    };
    KNOWN.set(Some((Process::this(), is_main)));
    Ok(is_main)
}
