//! A schema as rows need it: the fields of each class, by names that Python compares quickly.

use std::sync::{Arc, OnceLock};

use pyo3::prelude::*;
use pyo3::sync::PyOnceLock;
use pyo3::types::{PyDict, PyString, PyTuple, PyType};
use quorate::schema::{ClassDef, FieldId, IndexForm, TextType, Type};
use quorate::{Dictionary as Schema, Lookup, Value};

use super::attributes::Attributes;
use crate::shortcuts::Exclusive;
use crate::table::Table;
use crate::transaction::Transaction;

/// The original methods of transactions and tables: see `attributes`.
const OF_TRANSACTIONS: &[&str] = &[
    "snapshot",
    "is_open",
    "called_at",
    "committed",
    "table",
    "get",
    "handle",
    "update",
    "add",
    "delete",
    "commit",
    "commit_async",
    "rollback",
];
const OF_TABLES: &[&str] = &["index", "get", "get_many", "all", "insert", "insert_many", "cursor"];

/// A schema as rows need it. A schema change can replace it while the database is open.
pub(crate) struct View {
    /// The address of the engine's `Dictionary`, which never moves.
    place: usize,
    pub(crate) schema: Arc<Schema>,
    /// By class.
    pub(crate) rows: Vec<Arc<RowClass>>,
    /// The names of the classes.
    pub(crate) classes: Attributes,
}

impl View {
    pub(crate) fn new(py: Python<'_>, schema: &Schema) -> PyResult<View> {
        let place = std::ptr::from_ref(schema).addr();
        let schema = Arc::new(schema.clone());
        let rows = RowClass::all(py, &schema)?;
        let names = schema.classes().iter().map(|class| class.name.as_str());
        let classes = Attributes::new::<Transaction>(py, names, OF_TRANSACTIONS)?;
        Ok(View { place, schema, rows, classes })
    }

    pub(crate) fn is_of(&self, schema: &Schema) -> bool {
        self.place == std::ptr::from_ref(schema).addr()
    }
}

/// The data that all rows of a class share.
pub(crate) struct RowClass {
    pub(crate) schema: Arc<Schema>,
    position: usize,
    /// The names of its indexes.
    pub(crate) indexes: Attributes,
    /// The index of a table that names none.
    pub(crate) main_index: Option<usize>,
    /// The name of each field, interned, as names in a program are.
    pub(super) names: Vec<Py<PyString>>,
    /// The positions of the fields that were not dropped.
    pub(crate) live: Vec<usize>,
    pub(super) live_names: Py<PyTuple>,
    /// The values of the last insert, whose memory serves the next one.
    pub(super) spare: Exclusive<Vec<Value>>,
    /// The position of each field, by its name.
    pub(crate) fields: Py<PyDict>,
    /// By position, true for a field that may get its value only at the commit: the autoid, and
    /// references to new records.
    pub(crate) is_settled_later: Vec<bool>,
    /// By position.
    pub(super) text_types: Vec<Option<TextType>>,
    /// The lookup of each index, cached on first use.
    pub(crate) lookups: Vec<OnceLock<Lookup>>,
}

impl RowClass {
    /// One for each class.
    fn all(py: Python<'_>, schema: &Arc<Schema>) -> PyResult<Vec<Arc<RowClass>>> {
        let one = |(position, class): (usize, &ClassDef)| {
            let indexes = class.indexes.iter().map(|index| index.name.as_str());
            let indexes = Attributes::new::<Table>(py, indexes, OF_TABLES)?;
            let (mut names, fields) = (Vec::new(), PyDict::new(py));
            for (position, field) in class.fields.iter().enumerate() {
                let name = PyString::intern(py, &field.name);
                fields.set_item(&name, position)?;
                names.push(name.unbind());
            }
            let is_settled_later =
                class.fields.iter().map(|field| is_settled_later(schema, &field.ty));
            let ids = (0..class.fields.len() as u32).map(FieldId);
            let live: Vec<_> = schema.shown_fields(class).map(|(id, _)| id.0 as usize).collect();
            let live_names = PyTuple::new(py, live.iter().map(|at| &names[*at]))?.unbind();
            Ok(Arc::new(RowClass {
                schema: Arc::clone(schema),
                position,
                indexes,
                main_index: main_index(schema, class),
                names,
                fields: fields.unbind(),
                is_settled_later: is_settled_later.collect(),
                text_types: ids.map(|id| schema.text_type(class.id, id)).collect(),
                lookups: vec![OnceLock::new(); class.indexes.len()],
                live,
                live_names,
                spare: Exclusive::default(),
            }))
        };
        schema.classes().iter().enumerate().map(one).collect()
    }

    #[inline]
    pub(crate) fn class(&self) -> &ClassDef {
        &self.schema.classes()[self.position]
    }

    /// As `position`, but only for a name that is written out in the program.
    #[inline]
    pub(super) fn interned(&self, name: &Bound<'_, PyAny>) -> Option<usize> {
        self.names.iter().position(|known| known.is(name))
    }

    /// The position of the field with this name.
    #[inline]
    pub(crate) fn position(&self, name: &Bound<'_, PyAny>) -> PyResult<Option<usize>> {
        let known = self.interned(name);
        if known.is_some() {
            return Ok(known);
        }
        self.fields.bind(name.py()).get_item(name)?.map(|position| position.extract()).transpose()
    }

    /// The error for a name that is not a field.
    pub(crate) fn unknown(&self, name: &Bound<'_, PyAny>) -> PyErr {
        static ERROR: PyOnceLock<Py<PyType>> = PyOnceLock::new();
        let (py, class) = (name.py(), self.class());
        let known: Vec<&str> = self.live.iter().map(|at| &*class.fields[*at].name).collect();
        let message = format!(
            "class {} has no field {name}. Its fields are {}",
            class.name,
            known.join(", ")
        );
        match ERROR.import(py, "quorate._errors", "UnknownNameError") {
            Ok(error) => PyErr::from_type(error.clone(), message),
            Err(error) => error,
        }
    }
}

/// It must list each record once, and should have keys.
fn main_index(schema: &Schema, class: &ClassDef) -> Option<usize> {
    let whole = class.indexes.iter().enumerate().filter(|(_, it)| !schema.is_by_element(it));
    let is_spatial = |index| schema.index_form(index) == IndexForm::Spatial;
    whole.min_by_key(|&(_, index)| (!index.unique, is_spatial(index))).map(|(at, _)| at)
}

fn is_settled_later(schema: &Schema, ty: &Type) -> bool {
    match ty {
        Type::Autoid | Type::Ref(_) => true,
        Type::Vector(item) | Type::Array(item, _) => is_settled_later(schema, item),
        Type::Struct(id) => {
            let declared = schema.structure(*id).expect("the dictionary is complete");
            declared.fields.iter().any(|field| is_settled_later(schema, &field.ty))
        }
        _ => false,
    }
}
