//! The `Dictionary` class: a parsed schema.

use std::collections::BTreeMap;
use std::path::PathBuf;
use std::sync::Arc;

use pyo3::prelude::*;
use pyo3::types::{PyDict, PyList, PyString};
use quorate::schema::{
    ClassDef, Dictionary as Schema, EventKind, FieldId, IndexDef, IndexForm, IndexKind, IndexPart,
    Type,
};

use crate::errors::{OrRaise, in_schema};

/// A database's schema, parsed from schema text.
#[pyclass(frozen, weakref, module = "quorate")]
pub(crate) struct Dictionary {
    pub(crate) schema: Arc<Schema>,
    pub(crate) text: String,
}

#[pymethods]
impl Dictionary {
    #[new]
    fn new(py: Python<'_>, text: &str) -> PyResult<Dictionary> {
        let schema = Schema::parse(text).or_raise(py)?;
        Ok(Dictionary { schema: Arc::new(schema), text: text.to_owned() })
    }

    #[staticmethod]
    #[pyo3(name = "_of_file")]
    fn of_file(py: Python<'_>, text: &str, path: PathBuf) -> PyResult<Dictionary> {
        let refused = move |errors| in_schema(py, &errors, &path.to_string_lossy());
        let schema = Schema::parse(text).map_err(refused)?;
        Ok(Dictionary { schema: Arc::new(schema), text: text.to_owned() })
    }

    /// The name in `declare database`.
    #[getter]
    fn name(&self) -> &str {
        self.schema.name()
    }

    /// The schema text it was made from.
    #[getter]
    fn text(&self) -> &str {
        &self.text
    }

    /// Every class: its name, fields and indexes. If parts of keys ignore case or index a vector's
    /// elements, `nocase` and `elements` list them for each such index.
    fn describe<'py>(&self, py: Python<'py>) -> PyResult<Bound<'py, PyList>> {
        let classes = PyList::empty(py);
        for class in self.schema.live_classes() {
            let described = PyDict::new(py);
            described.set_item("name", &class.name)?;
            described.set_item("local", class.local)?;
            let is_shown = |field: &FieldId| !self.schema.is_hidden(class, *field);
            let autoid =
                class.autoid.filter(is_shown).map(|field| &class.fields[field.0 as usize].name);
            described.set_item("autoid", autoid)?;
            let fields = self.schema.shown_fields(class).map(|(id, field)| {
                let word = self.schema.text_type(class.id, id).map(|it| it.word().to_owned());
                let ty = word.unwrap_or_else(|| field.ty.display(&self.schema));
                (&field.name, ty, field.accepts_null())
            });
            described.set_item("fields", fields.collect::<Vec<_>>())?;
            let indexes = class.indexes.iter().filter(|index| is_shown(&index.parts[0].path[0]));
            let indexes = indexes.map(|index| {
                let kind = match (self.schema.index_form(index), index.kind) {
                    (IndexForm::Prefix, _) => "prefix",
                    (IndexForm::Spatial, _) => "spatial",
                    (_, IndexKind::Tree) => "tree",
                    (_, IndexKind::Hash) => "hash",
                };
                let parts = index.parts.iter().map(|part| self.path(class, part));
                (&index.name, kind, index.unique, parts.collect::<Vec<_>>())
            });
            described.set_item("indexes", indexes.collect::<Vec<_>>())?;
            for (name, parts) in [
                ("nocase", self.parts(class, Schema::is_nocase)),
                ("elements", self.parts(class, Schema::is_element_part)),
            ] {
                if !parts.is_empty() {
                    described.set_item(name, parts)?;
                }
            }
            let events = self.schema.declared_events(class).map(|event| {
                let kind = match event.kind {
                    EventKind::New => "insert".to_owned(),
                    EventKind::Update => "update".to_owned(),
                    EventKind::Delete => "delete".to_owned(),
                    EventKind::Field(field) => class.fields[field.0 as usize].name.clone(),
                };
                (&event.name, matches!(event.kind, EventKind::Field(_)), kind)
            });
            described.set_item("events", events.collect::<Vec<_>>())?;
            classes.append(described)?;
        }
        Ok(classes)
    }

    fn __repr__(&self) -> String {
        format!("<quorate.Dictionary {} of {} classes>", self.name(), self.schema.classes().len())
    }

    fn __reduce__<'py>(
        slf: &Bound<'py, Self>,
    ) -> PyResult<(Bound<'py, PyAny>, (Bound<'py, PyString>,))> {
        let text = PyString::new(slf.py(), &slf.get().text);
        Ok((slf.get_type().into_any(), (text,)))
    }
}

impl Dictionary {
    fn path(&self, class: &ClassDef, part: &IndexPart) -> String {
        let (mut fields, mut names) = (&class.fields, Vec::new());
        for FieldId(step) in &part.path {
            let field = &fields[*step as usize];
            names.push(&*field.name);
            let item = match &field.ty {
                Type::Vector(item) | Type::Array(item, _) => item,
                other => other,
            };
            if let Type::Struct(id) = item {
                fields = &self.schema.structs()[id.0 as usize].fields;
            }
        }
        names.join(".")
    }

    /// By the names of indexes, their parts of a kind, if they have such.
    fn parts<'c>(
        &self,
        class: &'c ClassDef,
        is_of_kind: fn(&Schema, &IndexDef, usize) -> bool,
    ) -> BTreeMap<&'c str, Vec<String>> {
        let all = class.indexes.iter().map(|index| {
            let parts = (0..index.parts.len()).filter(|at| is_of_kind(&self.schema, index, *at));
            (&*index.name, parts.map(|at| self.path(class, &index.parts[at])).collect::<Vec<_>>())
        });
        all.filter(|(_, parts)| !parts.is_empty()).collect()
    }
}

/// The types of the parts of an index's key.
pub(crate) fn key_types<'s>(
    schema: &'s Schema,
    index: &'s IndexDef,
) -> impl ExactSizeIterator<Item = &'s Type> {
    let fields = &schema.classes()[index.class.0 as usize].fields;
    index.parts.iter().map(move |part| match &fields[part.path[0].0 as usize].ty {
        Type::Struct(_) | Type::Vector(_) | Type::Array(..) => schema.part_type(index, part).0,
        plain => plain,
    })
}
