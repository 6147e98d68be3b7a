//! The facts of a statement that stay with its compiled form: its sort, and how its rows look.

use std::sync::Arc;

use pyo3::prelude::*;
use pyo3::sync::PyOnceLock;
use pyo3::types::PyTuple;
use quorate::Dictionary as Schema;
use quorate::schema::{FieldDef, TextType};
use quorate_sql::{Batch, Column, Description, StatementKind, Values, declared_text_type};

use super::values::{field_of, plain, typed};
use crate::{moments, text_types};

#[derive(Clone, Copy, PartialEq)]
pub(super) enum Kind {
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

/// Which of the rows that a statement changes are new.
#[derive(Clone, Copy, PartialEq)]
pub(super) enum Inserts {
    None,
    Some,
    All,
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
    pub(super) inserts: Inserts,
    pub(super) queries_its_table: bool,
    pub(super) columns: Vec<Column>,
    /// For each column whose values have another form in Python than in SQL.
    fields: Vec<Option<(FieldDef, Arc<Schema>)>>,
    text_types: Vec<Option<TextType>>,
    pub(super) as_text: Vec<AsText>,
    head: PyOnceLock<[Py<PyTuple>; 3]>,
    row_type: PyOnceLock<Py<PyAny>>,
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
        let inserts = if kind != Kind::Write || has(0, &["UPDATE", "DELETE"]) {
            Inserts::None
        } else if has(0, &["INSERT", "REPLACE"]) && !words().any(|word| is(word, &["UPDATE"])) {
            Inserts::All
        } else {
            Inserts::Some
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
        Shape {
            kind,
            inserts,
            queries_its_table: description.queries_its_table,
            fields: columns.iter().map(|it| Some((field_of(schema, it)?, copied()))).collect(),
            text_types: columns.iter().map(text_type).collect(),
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
        let Some((field, schema)) = self.field(column) else {
            let value = plain(py, &batch.get(row, column));
            return match self.text_types[column] {
                Some(text_type) => {
                    Ok(text_types::object(text_type, value.clone()).unwrap_or(value))
                }
                None => Ok(value),
            };
        };
        let series = batch.series(column).filter(|series| !series.is_null(row));
        let moment = match series.map(|series| &series.values) {
            Some(Values::Dates(days)) => moments::date(py, days[row]).ok(),
            Some(Values::DateTimes(all)) => moments::datetime(py, all[row].div_euclid(1000)).ok(),
            _ => None,
        };
        // Also for a date that Python lacks, where it has the better message.
        moment.map_or_else(|| typed(py, schema, field, &batch.get(row, column)), Ok)
    }

    #[inline]
    pub(super) fn tuple<'py>(
        &self,
        py: Python<'py>,
        batch: &Batch,
        row: usize,
    ) -> PyResult<Bound<'py, PyTuple>> {
        let mut failure = None;
        let values = (0..self.fields.len()).map(|column| {
            self.value(py, batch, (row, column)).unwrap_or_else(|raised| {
                failure.get_or_insert(raised);
                py.None().into_bound(py)
            })
        });
        let tuple = PyTuple::new(py, values);
        failure.map_or(tuple, Err)
    }

    /// A row whose values are attributes too.
    #[inline]
    pub(super) fn named<'py>(
        &self,
        py: Python<'py>,
        batch: &Batch,
        row: usize,
    ) -> PyResult<Bound<'py, PyAny>> {
        static MAKE: PyOnceLock<Py<PyAny>> = PyOnceLock::new();
        let row_type = self.row_type.get_or_try_init(py, || {
            let make = MAKE.import(py, "quorate._results", "row_type")?;
            make.call1((&self.head(py)?[0],)).map(Bound::unbind)
        })?;
        row_type.bind(py).call1((self.tuple(py, batch, row)?,))
    }
}
