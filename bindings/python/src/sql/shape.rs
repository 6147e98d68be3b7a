//! The facts of a statement that stay with its compiled form: its sort, and how its rows look.

use std::sync::Arc;

use pyo3::prelude::*;
use pyo3::sync::PyOnceLock;
use pyo3::types::{PyFloat, PyInt, PyString, PyTuple};
use quorate::Dictionary as Schema;
use quorate::schema::{FieldDef, TextType};
use quorate_sql::{Batch, Cell, Column, Description, StatementKind, declared_text_type};

use super::values::{field_of, plain, typed};
use crate::shortcuts::{TupleClass, tuple_of_class};
use crate::{moments, text_types};

#[derive(Clone, Copy, Default, PartialEq)]
pub(super) enum Kind {
    #[default]
    Query,
    Write,
    Schema,
    Temporary,
    Savepoint,
    /// It sets `PRAGMA freshness`.
    Freshness,
    /// `is_plain` if it says nothing of isolation and access.
    Begin {
        is_plain: bool,
    },
    Rollback,
    /// `COMMIT` or `RELEASE`.
    Commit,
}

/// A parameter that meets text or a decimal.
pub(super) struct AsText {
    pub(super) position: usize,
    pub(super) name: Option<String>,
    /// It is a bound of plain text.
    pub(super) is_ordered: bool,
    /// Set if the session needs a decimal's number too; true if the statement calculates with it.
    pub(super) mixed: Option<bool>,
}

pub(super) struct Shape {
    pub(super) kind: Kind,
    pub(super) queries_its_table: bool,
    pub(super) columns: Vec<Column>,
    /// For each column whose values have another form in Python than in SQL.
    fields: Vec<Option<(FieldDef, Arc<Schema>)>>,
    text_types: Vec<Option<TextType>>,
    /// True for each column that has neither.
    are_plain: Vec<bool>,
    pub(super) as_text: Vec<AsText>,
    head: PyOnceLock<[Py<PyTuple>; 3]>,
    row_type: PyOnceLock<TupleClass>,
}

impl Shape {
    /// `copy` is the session's copy of the schema, with the address of the original.
    pub(super) fn new(
        statement: &str,
        description: &Description,
        schema: &Schema,
        copy: &mut Option<(usize, Arc<Schema>)>,
    ) -> Shape {
        let text = quorate_sql::split(statement).next().map_or("", |(_, text)| text);
        let words = || text.split(|c: char| !c.is_alphanumeric()).filter(|word| !word.is_empty());
        let is = |word: &str, any: &[&str]| any.iter().any(|it| word.eq_ignore_ascii_case(it));
        let has = |at, any: &[&str]| words().nth(at).is_some_and(|word| is(word, any));
        let kind = match description.kind {
            StatementKind::Write => Kind::Write,
            StatementKind::Schema if has(1, &["TEMP", "TEMPORARY"]) => Kind::Temporary,
            StatementKind::Schema => Kind::Schema,
            StatementKind::Transaction if has(0, &["SAVEPOINT"]) => Kind::Savepoint,
            StatementKind::Transaction if has(0, &["ROLLBACK"]) => Kind::Rollback,
            StatementKind::Transaction if has(0, &["BEGIN", "START"]) => Kind::Begin {
                is_plain: words().skip(1).all(|word| is(word, &["DEFERRED", "TRANSACTION"])),
            },
            StatementKind::Transaction => Kind::Commit,
            _ if has(0, &["PRAGMA"])
                && description.columns.is_empty()
                && (has(1, &["freshness"]) || has(2, &["freshness"])) =>
            {
                Kind::Freshness
            }
            _ => Kind::Query,
        };
        let address = std::ptr::from_ref(schema).addr();
        copy.take_if(|copy| copy.0 != address);
        let mut copied =
            || Arc::clone(&copy.get_or_insert_with(|| (address, Arc::new(schema.clone()))).1);
        let columns = description.columns.clone();
        let text_type = |it: &Column| declared_text_type(it.declared_type.as_deref()?);
        let as_text = description.as_text.iter().map(|&(position, is_ordered)| {
            let name = description.parameters.get(position).cloned().flatten();
            let mixed = description.mixed.binary_search_by_key(&position, |it| it.0);
            AsText {
                position,
                name,
                is_ordered,
                mixed: mixed.ok().map(|at| description.mixed[at].1),
            }
        });
        let fields: Vec<_> =
            columns.iter().map(|it| Some((field_of(schema, it)?, copied()))).collect();
        let text_types: Vec<_> = columns.iter().map(text_type).collect();
        let both = fields.iter().zip(&text_types);
        Shape {
            kind,
            are_plain: both
                .map(|(field, text_type)| field.is_none() && text_type.is_none())
                .collect(),
            queries_its_table: description.queries_its_table,
            fields,
            text_types,
            as_text: as_text.collect(),
            columns,
            head: PyOnceLock::new(),
            row_type: PyOnceLock::new(),
        }
    }

    /// The names of the columns, their declared types, and the description of PEP 249.
    pub(super) fn head(&self, py: Python<'_>) -> PyResult<&[Py<PyTuple>; 3]> {
        self.head.get_or_try_init(py, || {
            let (columns, none) = (self.columns.iter(), None::<bool>);
            let names = PyTuple::new(py, columns.clone().map(|column| &column.name))?;
            let types = PyTuple::new(py, columns.map(|it| it.declared_type.as_deref()))?;
            let facts = |(name, ty)| (name, ty, none, none, none, none, none);
            let description = PyTuple::new(py, names.iter().zip(&types).map(facts))?;
            Ok([names, types, description].map(Bound::unbind))
        })
    }

    /// Set for a column whose values have another form in Python than in SQL.
    pub(super) fn field(&self, column: usize) -> Option<&(FieldDef, Arc<Schema>)> {
        self.fields[column].as_ref()
    }

    #[inline(always)]
    pub(super) fn value<'py>(
        &self,
        py: Python<'py>,
        batch: &Batch,
        (row, column): (usize, usize),
    ) -> PyResult<Bound<'py, PyAny>> {
        match (batch.cell(row, column), self.are_plain[column]) {
            (Cell::Integer(number), true) => Ok(PyInt::new(py, number).into_any()),
            (Cell::Real(number), true) => Ok(PyFloat::new(py, number).into_any()),
            (Cell::Text(text), true) => PyString::from_bytes(py, text).map(Bound::into_any),
            (cell, _) => self.converted(py, cell, column),
        }
    }

    #[inline(never)]
    fn converted<'py>(
        &self,
        py: Python<'py>,
        cell: Cell<'_>,
        column: usize,
    ) -> PyResult<Bound<'py, PyAny>> {
        let Some((field, schema)) = self.field(column) else {
            let value = plain(py, &cell.value());
            return match self.text_types[column] {
                Some(text_type) => {
                    Ok(text_types::object(text_type, value.clone()).unwrap_or(value))
                }
                None => Ok(value),
            };
        };
        let moment = match cell {
            Cell::Date(days) => moments::date(py, days).ok(),
            Cell::DateTime(time_ns) => moments::datetime(py, time_ns.div_euclid(1000)).ok(),
            _ => None,
        };
        // Also for a date that Python lacks, where it has the better message.
        moment.map_or_else(|| typed(py, schema, field, &cell.value()), Ok)
    }

    /// A row whose values are attributes too.
    #[inline(always)]
    pub(super) fn row<'py>(
        &self,
        py: Python<'py>,
        batch: &Batch,
        row: usize,
    ) -> PyResult<Bound<'py, PyAny>> {
        static MAKE: PyOnceLock<Py<PyAny>> = PyOnceLock::new();
        let class = self.row_type.get_or_try_init(py, || {
            let make = MAKE.import(py, "quorate._results", "row_type")?;
            TupleClass::new(make.call1((&self.head(py)?[0],))?)
        })?;
        tuple_of_class(class, py, self.columns.len(), |at| self.value(py, batch, (row, at)))
    }
}
