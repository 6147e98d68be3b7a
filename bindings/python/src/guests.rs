//! Guests: their options from Python, their status, and why a visit did not begin.

use std::time::Duration;

use pyo3::prelude::*;
use pyo3::types::{PyBool, PyDict};
use quorate::{AdminClientError, Canceller, Credentials, GuestError, GuestOptions, GuestStatus};

use crate::errors::{Raise, error};
use crate::options::{self, hidden, take};
use crate::waiting::limit_of;

/// The options of a visit; `params` are those of the copy, as for `open`.
pub(crate) fn options(
    given: &Bound<'_, PyDict>,
    params: &Bound<'_, PyDict>,
    canceller: Canceller,
) -> PyResult<GuestOptions> {
    let py = given.py();
    for name in [
        "checkpoint_bytes",
        "cluster",
        "coordination",
        "durable",
        "fields_by_name",
        "former_key",
        "key",
        "shared",
        "sweeping",
    ] {
        if params.contains(name)? {
            return Err(error(py, "ParameterError", format!("a guest has no parameter {name}")));
        }
    }
    let mut options = GuestOptions::default().with_database(options::parse(params)?.database);
    let mut credentials = Credentials::default();
    for (name, value) in given.iter().filter(|(_, value)| !value.is_none()) {
        let name: String = name.extract()?;
        match name.as_str() {
            "secret" if value.is(PyBool::new(py, true)) => {
                credentials = credentials.with_secret(quorate::user_secret());
            }
            "secret" => credentials = credentials.with_secret(hidden(&name, &value)?),
            "tls" => credentials = credentials.with_tls(options::tls(&value)?),
            "classes" => options = options.with_classes(take::<Vec<String>>(&name, &value)?),
            "addresses" => options = options.with_addresses(take::<Vec<String>>(&name, &value)?),
            "read_only" => options = options.with_read_only(take(&name, &value)?),
            "timeout" => options = options.with_timeout(limit_of(py, take(&name, &value)?)?),
            name => return Err(options::unknown(py, name)),
        }
    }
    Ok(options.with_credentials(credentials).with_canceller(canceller))
}

pub(crate) fn status<'py>(py: Python<'py>, status: &GuestStatus) -> PyResult<Bound<'py, PyDict>> {
    let told = PyDict::new(py);
    told.set_item("node_id", status.node.map(|node| node.0))?;
    told.set_item("addr", &status.address)?;
    told.set_item("index", status.index.0)?;
    told.set_item("age", status.age.as_ref().map(Duration::as_secs_f64))?;
    told.set_item("problem", status.problem.as_deref())?;
    Ok(told)
}

impl Raise for GuestError {
    fn raise(self, py: Python<'_>) -> PyErr {
        match self {
            GuestError::Database(inner) => quorate::OpenError::from(inner).raise(py),
            GuestError::UnknownClass { .. } => error(py, "UnknownNameError", self),
            GuestError::Connect(AdminClientError::Address { .. } | AdminClientError::Params(_)) => {
                error(py, "ParameterError", self)
            }
            _ => error(py, "OpenError", self),
        }
    }
}
