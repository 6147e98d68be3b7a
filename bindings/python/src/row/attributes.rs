//! Classes as attributes of a transaction, and indexes as attributes of a table.
//!
//! The schema chooses these names, and later releases may add methods. A class or index therefore
//! takes precedence over a method of the same name, so that existing programs keep working. Only
//! the methods of the first release come first.

use pyo3::PyTypeInfo;
use pyo3::prelude::*;
use pyo3::types::PyString;

/// The names that a schema gives to attributes of one object.
pub(crate) struct Attributes {
    /// The names by position, interned like the names in a program; `None` where an original method
    /// has the name.
    names: Vec<Option<Py<PyString>>>,
    /// True if a newer method has one of these names.
    are_methods: bool,
}

impl Attributes {
    /// The attributes of objects of type `T`. `methods` are the type's original methods.
    pub(super) fn new<'s, T: PyTypeInfo>(
        py: Python<'_>,
        names: impl Iterator<Item = &'s str>,
        methods: &[&str],
    ) -> PyResult<Attributes> {
        let (owner, mut are_methods) = (py.get_type::<T>(), false);
        let mut intern = |name: &str| {
            if methods.contains(&name) || name.starts_with("__") {
                return Ok(None);
            }
            let interned = PyString::intern(py, name);
            are_methods |= owner.hasattr(&interned)?;
            Ok(Some(interned.unbind()))
        };
        let names = names.map(&mut intern).collect::<PyResult<_>>()?;
        Ok(Attributes { names, are_methods })
    }

    /// The position of the class or index that an attribute names. A name built at run time is not
    /// interned, and is found only if one of the names collides with a method.
    pub(crate) fn position(&self, name: &Bound<'_, PyAny>) -> PyResult<Option<usize>> {
        let known = |known: &Option<Py<PyString>>| known.as_ref().is_some_and(|k| k.is(name));
        let found = self.names.iter().position(known);
        if found.is_some() || !self.are_methods {
            return Ok(found);
        }
        for (position, known) in self.names.iter().enumerate() {
            if let Some(known) = known
                && name.eq(known)?
            {
                return Ok(Some(position));
            }
        }
        Ok(None)
    }
}
