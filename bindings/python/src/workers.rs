//! Workers: their options from Python, their list, and why one did not attach.

use pyo3::prelude::*;
use pyo3::types::PyDict;
use quorate::{AttachError, AttachOptions, WorkerInfo};

use crate::errors::{Raise, detailed, error};
use crate::options::{take, unknown};
use crate::waiting::limit_of;

pub(crate) fn options(given: &Bound<'_, PyDict>) -> PyResult<AttachOptions> {
    let (py, mut options) = (given.py(), AttachOptions::default());
    for (name, value) in given {
        let name: String = name.extract()?;
        options = match name.as_str() {
            "timeout" => options.with_timeout(limit_of(py, take(&name, &value)?)?),
            "read_only" => options.with_read_only(take(&name, &value)?),
            "max_connections" => options.with_max_connections(take(&name, &value)?),
            "transaction_limit_ms" => options.with_transaction_limit_ms(take(&name, &value)?),
            name => return Err(unknown(py, name)),
        };
    }
    Ok(options)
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
