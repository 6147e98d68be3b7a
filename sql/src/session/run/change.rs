//! One run of an INSERT, UPDATE or DELETE on a class: its source gives the rows, an action writes
//! each, and `RETURNING` reads copies of them.

use std::rc::Rc;

use quorate::{Committed, Handle, Transaction, Value};

use crate::context::Context;
use crate::convert::reference_text;
use crate::direct::{Direct, Wrote};
use crate::feed::Feed;
use crate::rowid::unless_refused;
use crate::series::Cell;
use crate::sqlite::Statement;
use crate::syntax::{OnViolation, Verb};
use crate::tables::Table;
use crate::write::{NewRow, Returning, Target, Writing, Written};
use crate::{Batch, Error, ErrorKind, SqlValue};

pub(crate) struct Change {
    pub(crate) table: Rc<Table>,
    pub(crate) verb: Verb,
    pub(crate) on_violation: OnViolation,
    /// The source of its rows, unless the direct path has one.
    pub(crate) feed: Feed,
    /// For each `ON CONFLICT`, the unique indexes whose conflicts it takes, in the order in which
    /// it looks at them.
    pub(crate) conflicts: Vec<Vec<usize>>,
    /// For each of them, its `DO UPDATE`.
    pub(crate) upserts: Vec<Option<Upsert>>,
    pub(crate) returning: Option<Statement>,
    /// The positions of the parameters that are the digits of a decimal, each with that of its old
    /// spelling.
    pub(crate) spellings: Vec<(usize, usize)>,
    pub(crate) row: NewRow,
}

pub(crate) struct Upsert {
    /// Its parameters: those of the user, the reference to the row, each of `excluded`.
    pub(crate) feed: Feed,
    /// How many parameters the user's statement has.
    pub(crate) parameters: usize,
    pub(crate) excluded: Vec<usize>,
}

/// The transaction in which a write runs.
#[derive(Clone, Copy)]
pub(crate) struct Situation<'a> {
    pub(crate) context: &'a Context,
    pub(crate) transaction: &'a Transaction<'a>,
    /// It goes on after this statement.
    pub(crate) is_inside: bool,
    /// It has read nothing, so an addition need not conflict.
    pub(crate) may_add: bool,
}

/// The rows that `RETURNING` reads.
pub(crate) type Returned = Rc<Vec<Written>>;

/// The result of one run.
#[derive(Default)]
pub(crate) struct Changed {
    pub(crate) rows: u64,
    /// The rule that held at the end: in the update of an upsert it is always `Abort`.
    pub(crate) on_violation: OnViolation,
    pub(crate) written: Option<Returned>,
    /// The error of `OR FAIL`, before which the rows stay.
    pub(crate) failure: Option<Error>,
}

impl Change {
    /// Runs in the open transaction, and puts the result of `RETURNING` into `rows`. If that
    /// transaction goes on, an error takes the writes back, except under `OR FAIL`.
    #[inline]
    pub(crate) fn run(
        &mut self,
        direct: Option<&Direct>,
        Situation { context, transaction, is_inside, may_add }: Situation<'_>,
        values: &[SqlValue<'_>],
        (changed, rows): (&mut Changed, &mut Batch),
    ) -> Result<Wrote, Error> {
        let table = Rc::clone(&self.table);
        let target = Target { table: &table, transaction, rowids: &context.rowids };
        let uncommitted = &mut *context.uncommitted.borrow_mut();
        uncommitted.begin_statement(transaction.writes());
        let writing = &mut Writing::new(target, &context.interrupt, uncommitted, self.on_violation);
        writing.is_inside = is_inside;
        if self.returning.is_some() {
            writing.set_savepoint();
            let columns = direct.map(|direct| &direct.columns[..]);
            let needs_autoids = context.needs_autoids();
            writing.returning = Some(Returning { rows: Vec::new(), columns, needs_autoids });
        }

        let inserting = (&mut self.row, &self.conflicts[..]);
        let by_direct =
            direct.and_then(|it| it.write((context, writing), values, inserting, may_add));
        let mut result = by_direct.unwrap_or_else(|| self.write_fed(context, writing, values));
        self.row.trim();
        if result.is_ok() {
            result = writing.update_blocked().and(result);
        }
        if let Some(warning) = writing.warning.take() {
            context.warning.replace(Some(warning));
        }
        changed.rows = writing.changed_rows;
        changed.on_violation = writing.on_violation;
        if let Some(mut returning) = writing.returning.take().filter(|_| result.is_ok()) {
            if self.verb == Verb::Delete {
                returning.sort(target);
            }
            let written = changed.written.insert(Rc::new(returning.rows));
            context.returns_again.set(!is_inside);
            result = self.evaluate_returning(direct, context, values, (written, rows)).and(result);
            context.returns_again.set(false);
        }

        if let Some(savepoint) = writing.savepoint.take() {
            let stays = |error: &Error| {
                error.kind() == ErrorKind::Constraint && changed.on_violation == OnViolation::Fail
            };
            if result.as_ref().is_err_and(|error| !stays(error)) {
                transaction.rollback_to(&savepoint)?;
            }
            transaction.release(savepoint)?;
        }
        if is_inside {
            writing.end_statement();
        }
        result
    }

    /// Writes the rows that SQLite computes.
    #[inline(never)]
    fn write_fed(
        &mut self,
        context: &Context,
        writing: &mut Writing<'_>,
        values: &[SqlValue<'_>],
    ) -> Result<Wrote, Error> {
        // One step of SQLite's machine can take any time.
        context.interrupt.begin_long_work()?;
        writing.set_savepoint();
        for (new, old) in &self.spellings {
            if let (SqlValue::Text(new), SqlValue::Text(old)) = (&values[*new], &values[*old])
                && new != old
            {
                writing.spellings.get_or_insert_default().insert(new.to_string(), old.to_string());
            }
        }
        let Change { feed, conflicts, upserts, row, .. } = self;
        match self.verb {
            Verb::Delete => feed.run((context, writing), values, |to, row| row.delete(to))?,
            Verb::Update => {
                writing.allow_exchanges();
                feed.run((context, writing), values, |to, row| row.update(to))?;
            }
            Verb::Insert => feed.run((context, writing), values, |writing, fed| {
                match fed.make_row(writing, row)? {
                    false => Ok(()),
                    true if conflicts.is_empty() => writing.insert(row),
                    true => writing.upsert(row, conflicts, |writing, clause, holder, excluded| {
                        let Some(upsert) = &mut upserts[clause] else { return Ok(()) };
                        upsert.update((context, writing), values, holder.0, excluded)
                    }),
                }
            })?,
        }
        Ok(Wrote::AfterReading)
    }

    pub(crate) fn evaluate_returning(
        &mut self,
        direct: Option<&Direct>,
        context: &Context,
        values: &[SqlValue<'_>],
        (written, rows): (&Returned, &mut Batch),
    ) -> Result<(), Error> {
        if let Some(direct) = direct {
            return copy_columns(context, direct, written, rows);
        }
        let Some(returning) = &mut self.returning else { return Ok(()) };
        let none = context.written.replace(Rc::clone(written));
        let result = run_to_end(context, returning, values, rows);
        context.written.replace(none);
        result
    }

    /// Puts the autoids and places that the commit gave into the written rows. False if there are
    /// none.
    pub(crate) fn resolve(&self, written: &mut Returned, committed: &Committed) -> bool {
        let mut is_changed = false;
        for (handle, values) in Rc::make_mut(written) {
            if let (Some(field), Some(id)) = (self.table.class().autoid, committed.autoid(*handle))
            {
                values[field.0 as usize] = Value::Unsigned(id);
            }
            is_changed |= handle.is_provisional();
            *handle = committed.resolve(*handle).unwrap_or(*handle);
        }
        is_changed
    }
}

impl Upsert {
    fn update(
        &mut self,
        (context, writing): (&Context, &mut Writing<'_>),
        values: &[SqlValue<'_>],
        holder: Handle,
        row: &[Value],
    ) -> Result<(), Error> {
        let (table, statement) = (writing.target.table, &mut self.feed.statement);
        let values = &values[..self.parameters];
        statement.bind(values.len(), &reference_text(holder.reference()).into())?;
        for (position, at) in (values.len() + 1..).zip(&self.excluded) {
            statement.bind(position, &table.shown_among(*at, row))?;
        }
        self.feed.run((context, writing), values, |to, row| row.update(to))
    }
}

/// `RETURNING` of plain columns. A pending autoid is taken now, unless the commit is to give it.
fn copy_columns(
    context: &Context,
    direct: &Direct,
    written: &[Written],
    rows: &mut Batch,
) -> Result<(), Error> {
    let table = &*direct.table;
    let mut filling = rows.fill(direct.columns.len(), &context.interrupt);
    for (handle, fields) in written {
        for at in &direct.columns {
            let mut value = table.shown_among(*at, fields);
            let is_autoid = table.class().autoid.is_some() && table.row_key == Some(*at);
            if is_autoid && value == SqlValue::Null && context.needs_autoids() {
                context.interrupt.begin_long_work()?;
                value = unless_refused(context.early_autoid(*handle))?.into();
            }
            filling.push(Cell::of(&value))?;
        }
        filling.end_row()?;
    }
    Ok(())
}

/// Runs a statement and copies its rows.
pub(crate) fn run_to_end(
    context: &Context,
    statement: &mut Statement,
    values: &[SqlValue<'_>],
    rows: &mut Batch,
) -> Result<(), Error> {
    let width = statement.width();
    let mut filling = rows.fill(width, &context.interrupt);
    let result = statement.bind_all(values).and_then(|()| {
        while statement.step()? {
            filling.push_row((0..width).map(|at| statement.value(at)))?;
        }
        Ok(())
    });
    statement.reset();
    statement.unbind();
    result.map_err(|error| context.cause_of(error))
}
