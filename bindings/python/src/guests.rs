//! Guests: their options from Python, their status, and why a visit did not begin.

use std::time::Duration;

use pyo3::prelude::*;
use pyo3::types::PyDict;
use quorate::message::Worded;
use quorate::settings::{Given, Interface, Way};
use quorate::{AdminClientError, Canceller, GuestError, GuestOptions, GuestStatus};

use crate::errors::{OrRaise, Raise, error, worded};
use crate::options::{self, Place};

pub(crate) fn options(
    keywords: &Bound<'_, PyDict>,
    canceller: Canceller,
) -> PyResult<GuestOptions> {
    let mut given = Given::default();
    options::read(&mut given, Place::Visit, keywords)?;
    given.fill(Interface::Python, Way::Guest);
    Ok(given.guest().or_raise(keywords.py())?.with_canceller(canceller))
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
                worded(py, "ParameterError", |wording| self.worded(wording))
            }
            _ => error(py, "OpenError", self),
        }
    }
}
