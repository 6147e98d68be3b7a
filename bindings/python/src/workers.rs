//! Workers: their options from Python, their list, and why one did not attach.

use pyo3::prelude::*;
use pyo3::types::PyDict;
use quorate::settings::{Given, Interface, Way};
use quorate::{AttachError, AttachOptions, WorkerInfo};

use crate::errors::{OrRaise, Raise, detailed, error};
use crate::options::{self, Place};

pub(crate) fn options(keywords: &Bound<'_, PyDict>) -> PyResult<AttachOptions> {
    let mut given = Given::default();
    options::read(&mut given, Place::Attach, keywords)?;
    given.fill(Interface::Python, Way::Worker);
    given.worker().or_raise(keywords.py())
}

pub(crate) fn info<'py>(py: Python<'py>, worker: &WorkerInfo) -> PyResult<Bound<'py, PyDict>> {
    let told = PyDict::new(py);
    told.set_item("pid", Some(worker.process).filter(|pid| *pid != 0))?;
    told.set_item("oldest_snapshot", worker.oldest_snapshot.map(|index| index.0))?;
    Ok(told)
}

impl Raise for AttachError {
    fn raise(self, py: Python<'_>) -> PyErr {
        match self {
            AttachError::Database(inner) => quorate::OpenError::from(inner).raise(py),
            AttachError::NotFound { .. } => {
                detailed(py, "OpenError", self, |made| made.setattr("_cause", "no owner"))
            }
            _ => error(py, "OpenError", self),
        }
    }
}
