//! The arbiter of a pair: a server's address, or the program's tie-breaker.
//!
//! A tie-breaker runs in a thread of the library. Its exceptions and wrong results become the
//! trouble in the node's status. It is not called once the interpreter is shutting down.

use std::io;

use pyo3::prelude::*;
use pyo3::types::{PyBool, PyBytes, PyString, PyType};
use quorate::message::Worded as _;
use quorate::{Arbiter, ReloadError, TieBreaker};

use crate::database::Database;
use crate::errors::{NOT_LISTENING, OrRaise, Raise, error, worded};
use crate::members::cluster_of;
use crate::shortcuts::call_unwinding;
use crate::waiting::{attached, patiently};

/// The methods of the program's object.
struct Methods {
    read: Py<PyAny>,
    compare_and_swap: Py<PyAny>,
}

/// Gives a running node another arbiter, or none.
#[pyfunction]
pub(crate) fn set_arbiter(database: &Database, arbiter: &Bound<'_, PyAny>) -> PyResult<()> {
    let py = arbiter.py();
    let (cluster, arbiter) = (cluster_of(py, database)?, parse(arbiter)?);
    patiently(py, move || cluster.set_arbiter(arbiter))?.or_raise(py)
}

/// None, an address, or an object with the methods of `quorate.options.TieBreaker`.
pub(crate) fn parse(value: &Bound<'_, PyAny>) -> PyResult<Option<Arbiter>> {
    if value.is_none() {
        return Ok(None);
    }
    if let Ok(address) = value.cast::<PyString>() {
        return Ok(Some(address.to_str()?.into()));
    }
    let method = |name: &str| {
        let found = value.getattr_opt(name)?.filter(|method| method.is_callable());
        let Some(method) = found.filter(|_| !value.is_instance_of::<PyType>()) else {
            let why = format!(
                "arbiter must be a \"host:port\" address or an object with the methods read() and \
                 compare_and_swap(expected, new), not {value}"
            );
            return Err(error(value.py(), "ParameterError", why));
        };
        let functions = value.py().import("quorate._functions")?;
        let role = format!("the tie-breaker's {name}");
        Ok(functions.call_method1("plain", (method, role))?.unbind())
    };
    let methods = Methods { read: method("read")?, compare_and_swap: method("compare_and_swap")? };
    Ok(Some(Arbiter::tie_breaker(methods)))
}

impl TieBreaker for Methods {
    fn read(&self) -> io::Result<Vec<u8>> {
        in_interpreter("read", |py| {
            let result = call_unwinding(self.read.bind(py), ()).map_err(raised)?;
            let content = result.cast::<PyBytes>().map_err(|_| wrong(&result, "bytes"))?;
            Ok(content.as_bytes().to_vec())
        })
    }

    fn compare_and_swap(&self, expected: &[u8], new: &[u8]) -> io::Result<bool> {
        in_interpreter("compare_and_swap", |py| {
            let arguments = (PyBytes::new(py, expected), PyBytes::new(py, new));
            let result = call_unwinding(self.compare_and_swap.bind(py), arguments);
            let result = result.map_err(raised)?;
            // A merely true value, such as a coroutine or a failed response, must not win.
            Ok(result.cast::<PyBool>().map_err(|_| wrong(&result, "True or False"))?.is_true())
        })
    }
}

/// The error of `call` is the rest of a sentence about the method.
fn in_interpreter<T>(
    method: &str,
    call: impl FnOnce(Python<'_>) -> Result<T, String>,
) -> io::Result<T> {
    let result = attached(call)
        .unwrap_or_else(|| Err("was not called because Python is shutting down".to_owned()));
    result.map_err(|why| io::Error::other(format!("{method}() {why}")))
}

fn raised(exception: impl std::fmt::Display) -> String {
    format!("raised {exception}")
}

fn wrong(result: &Bound<'_, PyAny>, right: &str) -> String {
    format!("returned a value of type {}, but must return {right}", result.get_type())
}

impl Raise for ReloadError {
    fn raise(self, py: Python<'_>) -> PyErr {
        match self {
            ReloadError::NotListening => error(py, "NotListeningError", NOT_LISTENING),
            _ => worded(py, "ParameterError", |wording| self.worded(wording)),
        }
    }
}
