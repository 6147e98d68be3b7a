//! Classes as attributes of a transaction, and indexes as attributes of a table.
//!
//! The schema chooses these names, and later releases may add methods. A class or index therefore
//! takes precedence over a method of the same name, so that existing programs keep working. Only
//! the methods of the first release come first.

use std::collections::BTreeMap;

use pyo3::PyTypeInfo;
use pyo3::prelude::*;
use pyo3::types::PyString;

/// The names that a schema gives to attributes of one object.
pub(crate) struct Attributes {
    /// The names with their positions, without those of original methods. They are interned like
    /// the names in a program, and sorted by address.
    interned: Vec<(Py<PyString>, usize)>,
    /// The position of every name, and whether it is among `interned`.
    by_text: BTreeMap<String, (usize, bool)>,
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
        let (mut interned, mut by_text) = (Vec::new(), BTreeMap::new());
        for (position, name) in names.enumerate() {
            let is_attribute = !methods.contains(&name) && !name.starts_with("__");
            by_text.entry(name.to_owned()).or_insert((position, is_attribute));
        }
        for (name, (position, _)) in by_text.iter().filter(|(_, (_, is_attribute))| *is_attribute) {
            let name = PyString::intern(py, name);
            are_methods |= owner.hasattr(&name)?;
            interned.push((name.unbind(), *position));
        }
        interned.sort_unstable_by_key(|(name, _)| name.as_ptr());
        Ok(Attributes { interned, by_text, are_methods })
    }

    /// The position of the class or index with this name, even if a method hides it.
    pub(crate) fn named(&self, name: &str) -> Option<usize> {
        self.by_text.get(name).map(|(position, _)| *position)
    }

    /// The position of the class or index that an attribute names. A name built at run time is not
    /// interned, and is found only if one of the names collides with a method.
    #[inline]
    pub(crate) fn position(&self, name: &Bound<'_, PyAny>) -> Option<usize> {
        match self.interned.binary_search_by_key(&name.as_ptr(), |(known, _)| known.as_ptr()) {
            Ok(at) => Some(self.interned[at].1),
            Err(_) if self.are_methods => {
                let (position, is_attribute) = self.by_text.get(name.extract::<&str>().ok()?)?;
                is_attribute.then_some(*position)
            }
            Err(_) => None,
        }
    }
}
