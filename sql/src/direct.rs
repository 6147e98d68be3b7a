//! Simple statements, run without SQLite's machine. Each is a source of rows and an action.
//!
//! | source | actions |
//! | --- | --- |
//! | the row of a unique key, which a query may give | give its columns, update, delete |
//! | a search on one table | give columns or aggregates, update, delete |
//! | a search, with the rows of other tables that unique keys find | give columns |
//! | rows of plain values | insert, upsert |
//!
//! SQLite has compiled each of these statements too. A source declines anything unusual, such as a
//! key of another type, before the first write. SQLite's query is the source then (see
//! [`crate::feed`]), and the actions are the same (see [`crate::write`]).
//!
//! Expressions, grouping, subqueries and the choice of a join's order stay with SQLite.

mod query;
mod recognise;
mod sets;
mod writes;

use std::rc::Rc;

use quorate::schema::Type;
use quorate::{Record, Transaction, Value};
use smallvec::SmallVec;

use crate::batch::{Batch, Filling};
use crate::context::Context;
use crate::convert::{integer, read};
use crate::rowid::Rowids;
use crate::series::Cell;
use crate::tables::keys;
use crate::tables::spot::Form;
use crate::tables::{Table, TableColumn};
use crate::walk::Found;
use crate::write::Target;
use crate::{Error, SqlValue};
pub(crate) use query::Running;
use query::{Query, Run};
pub(crate) use recognise::Recogniser;
use sets::Set;
pub(crate) use writes::Wrote;

/// The most parts of a key.
const PARTS_MAX: usize = 4;
/// A larger row is left to SQLite, which has the limits on values.
const ROW_BYTES_MAX: u64 = 1 << 20;

pub(crate) struct Direct {
    pub(crate) table: Rc<Table>,
    source: Source,
    action: Action,
    /// The columns of `RETURNING`, or those that a query by key gives. A search has its own.
    pub(crate) columns: Vec<usize>,
    /// It is an update by key whose assignments may all be additions without a conflict.
    only_adds: bool,
}

enum Source {
    Key(Key),
    Search(Rc<Query>),
    /// For each row, a term for each column that is not omitted.
    Values(Vec<Vec<Option<Term>>>),
}

enum Action {
    Give,
    Update(Vec<Set>),
    Delete,
    Insert,
    /// With one `ON CONFLICT` clause. `DO NOTHING` sets no column.
    Upsert(Vec<Set>),
}

/// A unique index, and a term for each of its parts.
struct Key {
    index: usize,
    terms: Vec<Term>,
    /// Its first value is the only parameter of the terms.
    query: Option<Rc<Query>>,
}

#[derive(Clone, PartialEq)]
enum Term {
    Parameter(usize),
    Literal(SqlValue<'static>),
}

impl Term {
    const ONE: Term = Term::Literal(SqlValue::Integer(1));

    #[inline]
    fn of<'a>(&'a self, values: &'a [SqlValue<'a>]) -> &'a SqlValue<'a> {
        match self {
            Term::Parameter(at) => &values[*at],
            Term::Literal(value) => value,
        }
    }
}

impl Key {
    /// The row of the key. The outer none declines.
    #[inline(always)]
    fn find<'t>(
        &self,
        table: &Table,
        (transaction, rowids): (&'t Transaction<'t>, &Rowids),
        values: &[SqlValue<'_>],
    ) -> Option<Option<Found<'t>>> {
        let index = &table.indexes[self.index];
        let found = match &self.terms[..] {
            [only] => match (only.of(values), &table.columns[index.parts[0].0].ty) {
                (SqlValue::Integer(number), Type::Signed(8)) => {
                    transaction.look_up_by(index.lookup().ok()?, (*number,)).ok()?
                }
                _ => self.look_up(table, transaction, values)?,
            },
            _ => self.look_up(table, transaction, values)?,
        };
        let may_lack_autoid = table.class().autoid.is_some_and(|autoid| match &found {
            Some((handle, record)) => handle.is_provisional() && record.view().is_null(autoid),
            None => Target { table, transaction, rowids }.may_await_autoids(),
        });
        (!may_lack_autoid).then_some(found)
    }

    #[inline(never)]
    fn look_up<'t>(
        &self,
        table: &Table,
        transaction: &'t Transaction<'t>,
        values: &[SqlValue<'_>],
    ) -> Option<Option<Found<'t>>> {
        let index = &table.indexes[self.index];
        let mut key = SmallVec::<[Value; PARTS_MAX]>::new();
        for (term, (column, _)) in self.terms.iter().zip(&index.parts) {
            key.push(key_part(table, &table.columns[*column], term.of(values))?);
        }
        transaction.look_up(index.lookup().ok()?, &key).ok()
    }

    /// As [`Key::find`], also for a key that a query gives.
    #[inline]
    fn choose<'t>(
        &self,
        context: &Context,
        target: Target<'t>,
        values: &[SqlValue<'_>],
    ) -> Option<Option<Found<'t>>> {
        let Target { table, transaction, rowids } = target;
        match &self.query {
            None => self.find(table, (transaction, rowids), values),
            Some(query) => self.find_by(query, (context, target), values),
        }
    }

    #[inline(never)]
    fn find_by<'t>(
        &self,
        query: &Rc<Query>,
        (context, Target { table, transaction, rowids }): (&Context, Target<'t>),
        values: &[SqlValue<'_>],
    ) -> Option<Option<Found<'t>>> {
        let mut run = Run::new(query, (context, transaction), values)?;
        match run.step(context).ok()?.then(|| run.value(0)) {
            None | Some(SqlValue::Null) => Some(None),
            Some(value) => self.find(table, (transaction, rowids), &[value]),
        }
    }
}

/// A value as a part of a key. None if SQLite would have to convert it, or no row can have it.
#[inline]
fn key_part(table: &Table, column: &TableColumn, value: &SqlValue<'_>) -> Option<Value> {
    match value {
        SqlValue::Integer(number) if column.ty == Type::Signed(8) => Some(Value::Signed(*number)),
        SqlValue::Integer(number) => integer(&column.ty, (*number).into()),
        SqlValue::Null => None,
        text if column.text_type.is_some() => column.convert(&table.dictionary, text).ok(),
        SqlValue::Text(text) if column.is_text() => Some(Value::Text((**text).to_owned())),
        _ => None,
    }
}

impl Direct {
    fn new(table: Rc<Table>, source: Source, action: Action, columns: Vec<usize>) -> Direct {
        let is_by_key = matches!(source, Source::Key(Key { query: None, .. }));
        let only_adds = is_by_key
            && columns.is_empty()
            && matches!(&action, Action::Update(sets) if sets.iter().all(|it| it.may_add(&table)));
        Direct { table, source, action, columns, only_adds }
    }

    /// True if it writes each row and key that it reads, so that all isolations are alike for it.
    /// `conflicts` are the unique indexes of its `ON CONFLICT`.
    #[inline]
    pub(crate) fn writes_what_it_reads(
        &self,
        values: &[SqlValue<'_>],
        conflicts: &[Vec<usize>],
    ) -> bool {
        let table = &*self.table;
        match (&self.source, &self.action) {
            (Source::Key(Key { query: None, .. }), Action::Update(_)) => self.columns.is_empty(),
            (Source::Values(rows), _) => {
                let has_one_key = match conflicts {
                    [] => true,
                    [indexes] => {
                        matches!(indexes[..], [only] if table.indexes[only].keys.are_values)
                    }
                    _ => false,
                };
                // A generated key depends on the greatest one.
                let is_generated = |(_, column): (_, usize)| {
                    let term = rows[0].get(column).and_then(Option::as_ref);
                    term.is_none_or(|term| matches!(term.of(values), SqlValue::Null))
                };
                rows.len() == 1
                    && has_one_key
                    && !table.numbered().is_some_and(is_generated)
                    // An autoid or a reference depends on other rows.
                    && !table.dictionary.layout(table.class).may_need_patches()
            }
            _ => false,
        }
    }

    #[inline]
    pub(crate) fn is_query_by_key(&self) -> bool {
        matches!((&self.source, &self.action), (Source::Key(_), Action::Give))
    }

    /// The search of a query that is no lookup by key.
    #[inline]
    pub(crate) fn search(&self) -> Option<&Rc<Query>> {
        if let Source::Search(query) = &self.source { Some(query) } else { None }
    }

    /// Copies the row of a query by key. None declines.
    #[inline(always)]
    pub(crate) fn read(
        &self,
        (context, transaction): (&Context, &Transaction<'_>),
        values: &[SqlValue<'_>],
        rows: &mut Batch,
    ) -> Option<Result<(), Error>> {
        let Source::Key(key) = &self.source else { return None };
        let table = &*self.table;
        let found = key.find(table, (transaction, &context.rowids), values)?;
        let Some((_, record)) = found else { return Some(Ok(())) };
        if record.view().image().len() as u64 > ROW_BYTES_MAX {
            return None;
        }
        let mut filling = rows.fill(self.columns.len(), &context.interrupt);
        let copied = self.columns.iter().try_for_each(|at| copy(table, &record, *at, &mut filling));
        Some(copied.and_then(|()| filling.end_row()))
    }
}

/// The value of a visible column.
#[inline(always)]
pub(crate) fn shown<'r>(table: &Table, record: &'r Record<'_>, at: usize) -> SqlValue<'r> {
    let column = &table.columns[at];
    match column.spot.as_ref().and_then(|spot| spot.number(record)) {
        Some(number) if !column.is_numeric => number,
        _ => shown_slowly(table, record, at),
    }
}

#[inline(never)]
fn shown_slowly<'r>(table: &Table, record: &'r Record<'_>, at: usize) -> SqlValue<'r> {
    let column = &table.columns[at];
    table.shown(at, read(record.view(), column.path[0], &column.ty))
}

/// Appends the value of a visible column to a row.
#[inline(always)]
fn copy(table: &Table, record: &Record<'_>, at: usize, to: &mut Filling<'_>) -> Result<(), Error> {
    let column = &table.columns[at];
    let Some(spot) = column.spot.as_ref().filter(|_| !column.is_numeric) else {
        return copy_slowly(table, record, at, to);
    };
    to.push(match (spot.form, spot.read(record)) {
        (_, keys::Key::Null) => Cell::Null,
        (Form::Date, keys::Key::Whole(days)) => Cell::Date(days as i32),
        (Form::DateTime, keys::Key::Whole(time_ns)) => Cell::DateTime(time_ns as i64),
        (_, keys::Key::Whole(number)) => Cell::Integer(number as i64),
        (_, keys::Key::Real(number)) => Cell::Real(number),
        (_, keys::Key::Bytes(text)) => Cell::Text(text),
    })
}

#[inline(never)]
fn copy_slowly(
    table: &Table,
    record: &Record<'_>,
    at: usize,
    to: &mut Filling<'_>,
) -> Result<(), Error> {
    to.push(Cell::of(&shown(table, record, at)))
}
