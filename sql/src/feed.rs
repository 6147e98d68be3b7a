//! A query of SQLite as the source of a write. SQLite computes the rows, and writes none.
//!
//! | statement | query |
//! | --- | --- |
//! | `INSERT INTO t SELECT x` | `SELECT x` |
//! | `UPDATE t SET a = x FROM u WHERE y` | `SELECT x, t._written FROM t, u WHERE y` |
//! | `DELETE FROM t WHERE y` | `SELECT t._written FROM t WHERE y` |
//!
//! Each row is written as it comes, unless that could change the rows that follow. Then all rows
//! are gathered first.

mod text;

use std::borrow::Cow;
use std::collections::BTreeMap;

use quorate::Handle;

use crate::batch::{Batch, Filling};
use crate::context::Context;
use crate::convert::misfit;
use crate::series::Cell;
use crate::sqlite::Statement;
use crate::tables::Table;
use crate::tables::keys::read;
use crate::write::{self, NewRow, Writing};
use crate::{Error, SqlValue, packed};
pub(crate) use text::Layout;

pub(crate) struct Feed {
    pub(crate) statement: Statement,
    pub(crate) layout: Layout,
    pub(crate) gathers: bool,
    /// It has `FROM`, so it may give a row several times.
    pub(crate) is_joined: bool,
    pub(crate) rows: Batch,
}

/// One row of the query.
pub(crate) struct Fed<'f> {
    layout: &'f Layout,
    rows: &'f Batch,
    row: usize,
}

impl Feed {
    /// Runs the query, whose other parameters are bound, and passes each row to `act`.
    pub(crate) fn run(
        &mut self,
        (context, writing): (&Context, &mut Writing<'_>),
        values: &[SqlValue<'_>],
        act: impl FnMut(&mut Writing<'_>, Fed<'_>) -> Result<(), Error>,
    ) -> Result<(), Error> {
        let result = self.statement.bind_all(values);
        let result = result.and_then(|()| self.pass_rows(context, writing, act));
        self.statement.reset();
        self.statement.unbind();
        self.rows.clear();
        result
    }

    fn pass_rows(
        &mut self,
        context: &Context,
        writing: &mut Writing<'_>,
        mut act: impl FnMut(&mut Writing<'_>, Fed<'_>) -> Result<(), Error>,
    ) -> Result<(), Error> {
        let Feed { statement, layout, rows, .. } = self;
        let table = writing.target.table;
        let step = |it: &mut Statement| it.step().map_err(|error| context.cause_of(error));
        if !self.gathers {
            while step(statement)? {
                layout.copy(table, statement, &mut rows.fill(layout.width(), writing.interrupt))?;
                act(writing, Fed { layout, rows, row: 0 })?;
            }
            return Ok(());
        }
        let mut filling = rows.fill(layout.width(), writing.interrupt);
        while step(statement)? {
            layout.copy(table, statement, &mut filling)?;
        }
        // The rows count against the limit on memory until they are written.
        let _meter = filling.into_meter();
        let all = (0..rows.rows()).map(|row| Fed { layout, rows, row });
        let mut act = |(step, row): (usize, Fed<'_>)| {
            writing.interrupt.at_step(step)?;
            act(writing, row)
        };
        if !self.is_joined {
            return all.enumerate().try_for_each(act);
        }
        last_of_each(context, table, all)?.into_values().enumerate().try_for_each(&mut act)
    }
}

/// As for SQLite's own tables, the last match of each row counts, in the order of the rowids.
fn last_of_each<'f>(
    context: &Context,
    table: &Table,
    all: impl Iterator<Item = Fed<'f>>,
) -> Result<BTreeMap<i64, Fed<'f>>, Error> {
    let open = context.use_open()?;
    let mut last = BTreeMap::new();
    for (step, row) in all.enumerate() {
        context.interrupt.at_step(step)?;
        let Some(handle) = row.handle(table) else { continue };
        let Some(record) = open.transaction().record(handle)? else { continue };
        let key = table.row_key.map(|key| read(&table.columns[key], &record));
        last.insert(write::rowid(handle, key), row);
    }
    Ok(last)
}

impl Fed<'_> {
    /// False if the row is to be left out.
    pub(crate) fn make_row(&self, writing: &Writing<'_>, row: &mut NewRow) -> Result<bool, Error> {
        let given = |column: usize| Some(self.rows.get(self.row, self.layout.positions[column]?));
        writing.make_row(row, given)
    }

    #[inline]
    pub(crate) fn update(&self, writing: &mut Writing<'_>) -> Result<(), Error> {
        let Some(handle) = self.handle(writing.target.table) else { return Ok(()) };
        let value = |&(column, position): &_| (column, self.rows.get(self.row, position));
        writing.update(handle, self.layout.assigned.iter().map(value))
    }

    #[inline]
    pub(crate) fn delete(&self, writing: &mut Writing<'_>) -> Result<(), Error> {
        self.handle(writing.target.table).map_or(Ok(()), |handle| writing.delete(handle))
    }

    /// None in the row that an aggregate makes of no rows.
    #[inline]
    fn handle(&self, table: &Table) -> Option<Handle> {
        let Cell::Blob(identity) = self.rows.cell(self.row, self.layout.columns.len()) else {
            return None;
        };
        write::handle_of(table, identity)
    }
}

impl Layout {
    /// Copies the statement's current row.
    #[inline]
    fn copy(&self, table: &Table, from: &Statement, to: &mut Filling<'_>) -> Result<(), Error> {
        let mut columns = self.columns.iter().copied();
        for (result, width) in self.widths.iter().enumerate() {
            if *width > 1 {
                unpack(table, &from.value(result), columns.by_ref().take(*width), to)?;
                continue;
            }
            let at = columns.next().expect("each value has a column");
            let value = match from.value(result) {
                SqlValue::Text(Cow::Owned(_)) => return Err(broken_text(table, at)),
                SqlValue::Real(_) if takes_digits(table, at) => {
                    from.argument(result).with_real_as_text()
                }
                value => value,
            };
            to.push(Cell::of(&value))?;
        }
        if self.has_identity {
            to.push(Cell::of(&from.value(self.widths.len())))?;
        }
        to.end_row()
    }
}

fn unpack(
    table: &Table,
    packed: &SqlValue<'_>,
    columns: impl Iterator<Item = usize>,
    to: &mut Filling<'_>,
) -> Result<(), Error> {
    let mut packed: &[u8] = if let SqlValue::Blob(bytes) = packed { bytes } else { &[] };
    for at in columns {
        match packed::take(&mut packed) {
            Cell::Text(text) if str::from_utf8(text).is_err() => {
                return Err(broken_text(table, at));
            }
            cell => to.push(cell)?,
        }
    }
    Ok(())
}

/// True if the column stores a real number in SQLite's own digits, so that the text equals the
/// number in later comparisons.
fn takes_digits(table: &Table, at: usize) -> bool {
    table.columns[at].is_text() && !table.columns[at].is_decimal()
}

/// A cast of a blob can make such text.
#[cold]
fn broken_text(table: &Table, at: usize) -> Error {
    let place = format!("{}.{}", table.name, table.columns[at].name);
    misfit(&place, "does not accept text that is not UTF-8")
}
