//! Passing the rows of a direct source to the actions that write.

use std::rc::Rc;

use quorate::{Handle, Record, Value};
use smallvec::SmallVec;

use super::query::{Query, Run};
use super::sets::{Operands, Set, plain_length};
use super::{Action, Direct, ROW_BYTES_MAX, Source, Term};
use crate::context::Context;
use crate::filter::Check;
use crate::memory::Meter;
use crate::rowid::LastRow;
use crate::syntax::OnViolation;
use crate::walk::{Found, passes};
use crate::write::{NewRow, Target, Writing};
use crate::{Error, ErrorKind, SqlValue};

/// What the result of a write tells the program about the rows that were there.
pub(crate) enum Wrote {
    /// It may rely on what the statement has read.
    AfterReading,
    /// Nothing: the statement has inserted one row.
    Inserted,
    /// Nothing: the statement has added to this row without a conflict.
    Added(Handle),
}

impl Direct {
    /// Runs a write. An INSERT fills `row`, and `conflicts` are the unique indexes of its
    /// `ON CONFLICT`. None declines, and nothing was written.
    #[inline(always)]
    pub(crate) fn write(
        &self,
        (context, writing): (&Context, &mut Writing<'_>),
        values: &[SqlValue<'_>],
        (row, conflicts): (&mut NewRow, &[Vec<usize>]),
        may_add: bool,
    ) -> Option<Result<Wrote, Error>> {
        self.length(values)?;
        match &self.source {
            Source::Values(rows) => Some(self.insert(writing, rows, values, (row, conflicts))),
            Source::Key(key) => {
                let Some((handle, record)) = key.choose(context, writing.target, values)? else {
                    return Some(Ok(Wrote::AfterReading));
                };
                if !self.columns.is_empty() && record.view().image().len() as u64 > ROW_BYTES_MAX {
                    return None;
                }
                if may_add
                    && self.only_adds
                    && let Some(addends) = self.addends(&record, values)
                {
                    return Some(writing.add(handle, &addends).map(|()| Wrote::Added(handle)));
                }
                if matches!(self.action, Action::Delete)
                    && context.rowids.last.get() == LastRow::Awaited(handle)
                    && let Err(error) = writing.keep_autoid(handle, true)
                    && error.kind() == ErrorKind::Interrupted
                {
                    return Some(Err(error));
                }
                Some(self.act(writing, (handle, &record), values).map(|()| Wrote::AfterReading))
            }
            Source::Search(query) => {
                let written = self.write_found((context, writing), query, values)?;
                Some(written.map(|()| Wrote::AfterReading))
            }
        }
    }

    /// The terms of its only row, if it is a plain INSERT.
    pub(crate) fn plain_row<'v>(
        &'v self,
        values: &'v [SqlValue<'v>],
    ) -> Option<impl Fn(usize) -> Option<SqlValue<'v>>> {
        let (Source::Values(rows), Action::Insert) = (&self.source, &self.action) else {
            return None;
        };
        let [terms] = &rows[..] else { return None };
        (self.columns.is_empty() && self.length(values).is_some()).then(|| given(terms, values))
    }

    /// The length of the values that it writes. None if SQLite must look at them.
    #[inline(always)]
    pub(crate) fn length(&self, values: &[SqlValue<'_>]) -> Option<u64> {
        let mut length = 0;
        if let Source::Values(rows) = &self.source {
            for row in rows {
                for (term, column) in row.iter().zip(&self.table.columns) {
                    if let Some(term) = term {
                        length += plain_length(column, term.of(values))?;
                    }
                }
            }
        }
        for set in self.sets() {
            length += set.length(&self.table, values)?;
        }
        (length <= ROW_BYTES_MAX).then_some(length)
    }

    #[inline]
    fn sets(&self) -> &[Set] {
        if let Action::Update(sets) | Action::Upsert(sets) = &self.action { sets } else { &[] }
    }

    #[inline]
    fn addends(
        &self,
        record: &Record<'_>,
        values: &[SqlValue<'_>],
    ) -> Option<SmallVec<[(usize, i64); 2]>> {
        let operands = Operands { table: &self.table, values, record, excluded: &[] };
        let mut addends = SmallVec::new();
        for set in self.sets() {
            addends.push(set.addend(operands)?);
        }
        Some(addends)
    }

    /// Updates or deletes a row.
    #[inline]
    fn act(
        &self,
        writing: &mut Writing<'_>,
        row: (Handle, &Record<'_>),
        values: &[SqlValue<'_>],
    ) -> Result<(), Error> {
        match self.action {
            Action::Delete => writing.delete(row.0),
            _ => self.update(writing, row, values, &[]),
        }
    }

    fn update(
        &self,
        writing: &mut Writing<'_>,
        (handle, record): (Handle, &Record<'_>),
        values: &[SqlValue<'_>],
        excluded: &[Value],
    ) -> Result<(), Error> {
        let operands = Operands { table: &self.table, values, record, excluded };
        writing.update(handle, self.sets().iter().map(|set| set.evaluate(operands)))
    }

    fn insert(
        &self,
        writing: &mut Writing<'_>,
        rows: &[Vec<Option<Term>>],
        values: &[SqlValue<'_>],
        (row, conflicts): (&mut NewRow, &[Vec<usize>]),
    ) -> Result<Wrote, Error> {
        let mut is_blind = rows.len() == 1
            && self.columns.is_empty()
            && conflicts.is_empty()
            && writing.on_violation != OnViolation::Replace;
        if rows.len() > 1 {
            writing.set_savepoint();
        }
        for (step, terms) in rows.iter().enumerate() {
            writing.interrupt.at_step(step)?;
            if !writing.make_row(row, given(terms, values))? {
                continue;
            }
            is_blind &= writing.target.given_autoid(&row.values).is_none();
            if conflicts.is_empty() {
                writing.insert(row)?;
                continue;
            }
            writing.upsert(row, conflicts, |writing, _, holder, excluded| {
                if self.sets().is_empty() {
                    return Ok(());
                }
                self.update(writing, (holder.0, &holder.1), values, excluded)
            })?;
        }
        Ok(if is_blind && writing.changed_rows > 0 { Wrote::Inserted } else { Wrote::AfterReading })
    }

    #[inline(never)]
    fn write_found(
        &self,
        (context, writing): (&Context, &mut Writing<'_>),
        query: &Rc<Query>,
        values: &[SqlValue<'_>],
    ) -> Option<Result<(), Error>> {
        if matches!(self.action, Action::Delete) && query.has_all_rows() && self.columns.is_empty()
        {
            return Some(delete_all(writing));
        }
        let mut run = Run::new(query, (context, writing.target.transaction), values)?;
        if !query.is_point() {
            writing.set_savepoint();
            writing.allow_exchanges();
        }
        // A search could meet a row again behind its new key, and deletes would slow it down.
        let gathers = !query.is_point()
            && (matches!(self.action, Action::Delete)
                || self.sets().iter().any(|set| self.table.is_indexed(set.column)));
        if let (Action::Update(sets), false) = (&self.action, gathers)
            && let Some(checks) = run.checks_of_scan()
        {
            return Some(self.update_scanned((context, writing), (sets, checks), values));
        }
        let mut act = |row: Found<'_>| self.act(writing, (row.0, &row.1), values);
        Some(match gathers {
            false => run.each(context, act),
            true => gathered(&mut run, context).and_then(|(rows, _meter)| {
                let mut rows = rows.into_iter().enumerate();
                rows.try_for_each(|(step, row)| {
                    context.interrupt.at_step(step)?;
                    act(row)
                })
            }),
        })
    }

    /// Updates the rows of the whole table that pass the checks, each where the scan stands.
    #[inline(never)]
    fn update_scanned(
        &self,
        (context, writing): (&Context, &mut Writing<'_>),
        (sets, checks): (&[Set], &[(usize, Check)]),
        values: &[SqlValue<'_>],
    ) -> Result<(), Error> {
        let table = &*self.table;
        let mut rows = writing.target.transaction.scan_to_edit(&table.class().name)?;
        let mut steps = 0;
        while let Some((handle, record)) = rows.next() {
            context.interrupt.at_step(steps)?;
            context.rows_read.update(|read| read + 1);
            steps += 1;
            if passes(checks, table, &record) {
                let operands = Operands { table, values, record: &record, excluded: &[] };
                let assignments = sets.iter().map(
                    #[inline(always)]
                    |set| set.evaluate(operands),
                );
                writing.update_by(
                    handle,
                    assignments,
                    #[inline(always)]
                    |changes| rows.edit(handle, changes),
                )?;
            }
        }
        Ok(())
    }
}

#[inline]
fn given<'v>(
    terms: &'v [Option<Term>],
    values: &'v [SqlValue<'v>],
) -> impl Fn(usize) -> Option<SqlValue<'v>> {
    move |column| Some(terms[column].as_ref()?.of(values).borrowed())
}

fn gathered<'t>(run: &mut Run<'t>, context: &Context) -> Result<(Vec<Found<'t>>, Meter), Error> {
    let mut rows = Vec::new();
    let mut meter = Meter::default();
    run.each(context, |row| {
        rows.push(row);
        meter.add(size_of::<Found<'_>>() as u64)
    })?;
    Ok((rows, meter))
}

/// The engine keeps a few bits for each of these rows, so they do not count as SQL's memory.
fn delete_all(writing: &mut Writing<'_>) -> Result<(), Error> {
    let Target { table, transaction, rowids } = writing.target;
    let name = &table.class().name;
    if let LastRow::Awaited(row) = rowids.last.get()
        && row.class == table.class
        && table.class().autoid.is_some()
    {
        // `last_insert_rowid()` cannot ask a deleted row for its autoid.
        writing.interrupt.begin_long_work()?;
        if transaction.give_autoids(name).is_ok()
            && let Ok(Some(autoid)) = transaction.autoid(row)
        {
            rowids.last.set(LastRow::Known(autoid as i64));
        }
    }
    writing.set_savepoint();
    for (step, (handle, _)) in transaction.scan(name)?.enumerate() {
        writing.interrupt.at_step(step)?;
        if handle.is_provisional() {
            rowids.touch(handle);
        }
        transaction.delete(handle)?;
        writing.changed_rows += 1;
    }
    rowids.emptied.set(Some(table.class));
    Ok(())
}
