//! Fields as descriptors. Python reaches `exdb.Object.__getattr__` only through a hidden exception,
//! so that method gives each field's name a descriptor, which answers from then on.

use pyo3::prelude::*;
use pyo3::types::{PyString, PySuper, PyType};

use super::object::{Object, object_class};

/// Reads the field of this name, in the objects of all classes and databases.
#[pyclass(frozen, module = "quorate._native")]
pub(super) struct Field(Py<PyString>);

impl Field {
    pub(super) fn describe(name: &Bound<'_, PyAny>) -> PyResult<()> {
        let (py, name) = (name.py(), name.cast::<PyString>()?.to_str()?);
        let (base, interned) = (py.get_type::<Object>(), PyString::intern(py, name));
        if name.starts_with("__") || py.get_type::<PyType>().hasattr(&interned)? {
            return Ok(()); // the name has a meaning for Python
        }
        if base.getattr("__dict__")?.contains(&interned)? {
            return Ok(());
        }
        base.setattr(interned.clone(), Field(interned.unbind()))
    }
}

#[pymethods]
impl Field {
    /// For a class, and for the objects of a program's subclass, the descriptor is not there.
    fn __get__<'py>(
        &self,
        of: &Bound<'py, PyAny>,
        class: &Bound<'py, PyAny>,
    ) -> PyResult<Bound<'py, PyAny>> {
        let (py, name) = (of.py(), self.0.bind(of.py()));
        match of.cast::<Object>() {
            Ok(object) if class.is(object_class(py)?) => object.get().value(name),
            found => {
                let of = if found.is_ok() { of } else { class };
                PySuper::new(&py.get_type::<Object>(), of)?.getattr(name)
            }
        }
    }
}
