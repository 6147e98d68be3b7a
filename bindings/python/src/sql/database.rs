//! The native base of `quorate.Database`, so that `db.sql` is one native call.

use pyo3::gc::{PyTraverseError, PyVisit};
use pyo3::intern;
use pyo3::prelude::*;
use pyo3::types::{PyDict, PyTuple};

use crate::database::Database;
use crate::freshness;
use crate::shortcuts::Slot;

/// The methods of a database that are too frequent for a frame of Python.
#[pyclass(frozen, subclass, module = "quorate._native")]
#[derive(Default)]
pub(crate) struct DatabaseBase {
    /// The value of the subclass's `_native` at the last look.
    native: Slot<Database>,
}

#[pymethods]
impl DatabaseBase {
    #[new]
    #[pyo3(signature = (*_args, **_named), text_signature = "(*args, **named)")]
    fn new(_args: &Bound<'_, PyTuple>, _named: Option<&Bound<'_, PyDict>>) -> DatabaseBase {
        DatabaseBase::default()
    }

    /// Runs one SQL statement as a transaction of its own, and returns all its rows.
    ///
    /// ``parameters`` is a sequence for ``?``, or a mapping for ``:name``. A statement that writes
    /// is retried after a conflict. For several statements use ``tx.sql`` or ``quorate.dbapi``.
    /// ``freshness`` is as for ``transaction``.
    #[pyo3(signature = (statement, parameters=None, *, freshness=None))]
    fn sql<'py>(
        slf: &Bound<'py, Self>,
        statement: &str,
        parameters: Option<&Bound<'py, PyAny>>,
        freshness: Option<&Bound<'py, PyAny>>,
    ) -> PyResult<Bound<'py, PyAny>> {
        let known = slf.get().native.get(slf.py()).filter(|it| it.get().process.is_this());
        let native = known.map_or_else(|| DatabaseBase::look(slf), Ok)?;
        super::run_pooled(&native, statement, parameters, freshness::parse(freshness)?)
    }

    fn __traverse__(&self, visit: PyVisit<'_>) -> Result<(), PyTraverseError> {
        self.native.traverse(&visit)
    }

    fn __clear__(&self, py: Python<'_>) {
        self.native.set(py, None);
    }
}

impl DatabaseBase {
    /// In a forked child this attaches to the parent's database, if that is shared.
    #[cold]
    fn look<'py>(slf: &Bound<'py, Self>) -> PyResult<Bound<'py, Database>> {
        let native = slf.getattr(intern!(slf.py(), "_native"))?.cast_into::<Database>()?;
        slf.get().native.set(slf.py(), Some(native.clone()));
        Ok(native)
    }
}
