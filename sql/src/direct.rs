//! Simple statements, run without SQLite's machine: an INSERT of plain values, a query on one
//! table, and an UPDATE or DELETE of all rows or by a unique key, which a query may give.
//!
//! SQLite has compiled each of them too. A run gives up at anything unusual, such as a key of
//! another type or any error, and leaves no write behind. SQLite then runs the statement, so all
//! rules for conversions and all messages stay in one place.

mod all_rows;
mod query;
mod recognise;

use std::rc::Rc;

use quorate::schema::Type;
use quorate::{Handle, Record, Transaction, Value};

use crate::context::Context;
use crate::convert::{integer, read};
use crate::rowid::LastRow;
use crate::syntax::OnViolation;
use crate::tables::Table;
use crate::value::OwnedRow;
use crate::write::{Target, Writing};
use crate::{SqlValue, numeric};
pub(crate) use query::Running;
use query::{Query, Run};
pub(crate) use recognise::Recogniser;

/// The engine's sums saturate in silence. Within these bounds that would take 2^30 additions
/// between a snapshot and its commit.
const ADDEND_MAX: u64 = 1 << 32;
const SUM_MAX: u64 = 1 << 62;
/// The most parts of a key.
const PARTS_MAX: usize = 4;
/// A larger row is left to SQLite, which has the limits on values.
pub(crate) const ROW_BYTES_MAX: u64 = 1 << 20;

pub(crate) struct Direct {
    pub(crate) table: Rc<Table>,
    pub(crate) work: Work,
    /// The columns of `RETURNING`.
    returning: Vec<usize>,
}

pub(crate) enum Work {
    Select(Key, Vec<usize>),
    Query(Rc<Query>),
    Update(Key, Vec<Set>),
    Delete(Key),
    /// None of its columns is in an index, so the order of the rows does not matter.
    UpdateAll(Vec<Set>),
    DeleteAll,
    /// A term for each column that is not omitted.
    Insert(Vec<Option<Term>>, OnViolation),
}

/// A unique index, and a term for each of its parts.
pub(crate) struct Key {
    index: usize,
    terms: Vec<Term>,
    /// Its first value is the only parameter of the terms.
    query: Option<Rc<Query>>,
}

#[derive(Clone, PartialEq)]
pub(crate) enum Term {
    Parameter(usize),
    Literal(SqlValue<'static>),
}

/// `column = term`, or with a sign `column = column + sign * term`.
pub(crate) struct Set {
    column: usize,
    sign: Option<i8>,
    term: Term,
}

/// What a write did.
pub(crate) enum Wrote {
    Nothing,
    Inserted,
    Added(Handle),
    /// With the row of `RETURNING`.
    Changed(Option<OwnedRow>),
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
    /// True if the values have the types of the key's columns, so that SQLite need not convert.
    /// A query must be brief, and on the same table: another may have pending autoids.
    #[inline]
    pub(crate) fn fits(&self, table: &Table, values: &[SqlValue<'_>]) -> bool {
        let Key { index, terms, query } = self;
        if let Some(query) = query {
            return query.table.class == table.class && query.is_brief(values);
        }
        terms.iter().zip(&table.indexes[*index].parts).all(|(term, part)| match term.of(values) {
            SqlValue::Integer(_) => !table.columns[part.0].is_text(),
            SqlValue::Text(_) => table.columns[part.0].is_text(),
            _ => false,
        })
    }
}

impl Direct {
    /// True if it writes the only row that it reads, so that all isolations are alike for it.
    pub(crate) fn is_update(&self) -> bool {
        matches!(self.work, Work::Update(Key { query: None, .. }, _)) && self.returning.is_empty()
    }

    /// The row of a key. The outer none gives up.
    pub(crate) fn find<'t>(
        &self,
        Key { index, terms, .. }: &Key,
        transaction: &'t Transaction<'_>,
        values: &[SqlValue<'_>],
    ) -> Option<Option<(Handle, Record<'t>)>> {
        let (index, mut key) = (&self.table.indexes[*index], [const { Value::Null }; PARTS_MAX]);
        for ((part, term), (column, _)) in key.iter_mut().zip(terms).zip(&index.parts) {
            let column = &self.table.columns[*column];
            *part = match term.of(values) {
                SqlValue::Integer(number) => integer(&column.ty, (*number).into())?,
                SqlValue::Null => return None,
                text if column.text_type.is_some() => {
                    column.convert(&self.table.dictionary, text).ok()?
                }
                SqlValue::Text(text) if column.is_text() => Value::Text((**text).to_owned()),
                _ => return None,
            };
        }
        let found = transaction.look_up(index.lookup().ok()?, &key[..terms.len()]).ok()?;
        let may_lack_autoid = self.table.class().autoid.is_some_and(|autoid| match &found {
            Some((handle, record)) => handle.is_provisional() && record.view().is_null(autoid),
            None => transaction.writes() > 0,
        });
        (!may_lack_autoid).then_some(found)
    }

    /// As [`Direct::find`], also for a key that a query gives.
    #[inline]
    fn choose<'t>(
        &self,
        key: &Key,
        (context, transaction): (&Context, &'t Transaction<'t>),
        values: &[SqlValue<'_>],
    ) -> Option<Option<(Handle, Record<'t>)>> {
        let Some(query) = &key.query else { return self.find(key, transaction, values) };
        let mut run = Run::new(query, (context, transaction), values)?;
        match run.step(context).ok()?.then(|| run.value(0)) {
            None | Some(SqlValue::Null) => Some(None),
            Some(value) => self.find(key, transaction, &[value]),
        }
    }

    #[inline]
    pub(crate) fn copy(&self, record: &Record<'_>, columns: &[usize]) -> OwnedRow {
        columns.iter().map(|at| shown(&self.table, record, *at).into_owned()).collect()
    }

    /// The value that a column stores.
    #[inline]
    fn stored(&self, at: usize, value: &SqlValue<'_>) -> Option<Value> {
        let column = &self.table.columns[at];
        match (&column.ty, value) {
            (Type::Signed(8), SqlValue::Integer(number)) => return Some(Value::Signed(*number)),
            (Type::String, SqlValue::Text(text)) if column.text_type.is_none() => {
                return Some(Value::Text((**text).to_owned()));
            }
            (_, SqlValue::Real(number)) if number.is_nan() || column.is_text() => return None,
            (Type::Double, SqlValue::Real(number)) if !column.is_numeric => {
                return Some(Value::Double(*number));
            }
            _ => {}
        }
        let stored = column.convert(&self.table.dictionary, value).ok()?;
        (!column.is_numeric || numeric::expect_exact(value, &stored).is_ok()).then_some(stored)
    }

    /// A value for each field of a new record.
    pub(crate) fn row(
        &self,
        terms: &[Option<Term>],
        values: &[SqlValue<'_>],
    ) -> Option<Vec<Value>> {
        let table = &*self.table;
        let mut row = Vec::new();
        row.resize_with(table.class().fields.len(), || Value::Null);
        for (at, (term, column)) in terms.iter().zip(&table.columns).enumerate() {
            let value = match term {
                Some(term) => self.stored(at, term.of(values))?,
                None if table.has_default(at) => table.dictionary.initial_value(table.field(at)),
                None => Value::Null,
            };
            if value.is_null() && !column.is_nullable && !table.is_filled_later(at) {
                return None;
            }
            row[column.field()] = value;
        }
        Some(row)
    }

    pub(crate) fn write(
        &self,
        (target, context): (Target<'_>, &Context),
        values: &[SqlValue<'_>],
        may_add: bool,
    ) -> Option<Wrote> {
        let Target { table, transaction, rowids } = target;
        let key = match &self.work {
            Work::Select(..) | Work::Query(_) | Work::UpdateAll(_) | Work::DeleteAll => {
                return None;
            }
            Work::Update(key, _) | Work::Delete(key) => key,
            Work::Insert(terms, on_violation) => {
                let mut writing = Writing { on_violation: *on_violation, ..Writing::default() };
                let row =
                    self.row(terms, values).filter(|row| target.given_autoid(row).is_none())?;
                writing.insert_row(target, row).ok()?;
                return Some(if writing.changed_rows > 0 {
                    Wrote::Inserted
                } else {
                    Wrote::Nothing
                });
            }
        };
        let Some((handle, record)) = self.choose(key, (context, transaction), values)? else {
            return Some(Wrote::Nothing);
        };
        let returns = !self.returning.is_empty();
        if returns && record.view().image().len() as u64 > ROW_BYTES_MAX {
            return None;
        }
        rowids.touch(handle);
        let Work::Update(_, sets) = &self.work else {
            // `last_insert_rowid()` cannot ask a deleted row for its autoid.
            if rowids.last.get() == LastRow::Awaited(handle)
                && let Some(autoid) = transaction.autoid(handle).ok()?
            {
                rowids.last.set(LastRow::Known(autoid as i64));
            }
            transaction.delete(handle).ok()?;
            return Some(Wrote::Changed(returns.then(|| self.copy(&record, &self.returning))));
        };
        let is_blind = may_add && self.is_update();
        if is_blind && sets.iter().all(|set| self.addend(set, &record, values).is_some()) {
            let add = |set: &Set| {
                let addend = self.addend(set, &record, values).ok_or(())?;
                transaction.add(handle, &table.field(set.column).name, addend).map_err(drop)
            };
            let added = match &sets[..] {
                [only] => add(only),
                _ => transaction.attempt(|| sets.iter().try_for_each(add)),
            };
            return added.ok().map(|()| Wrote::Added(handle));
        }
        let mut changes = Vec::with_capacity(sets.len());
        self.put_changes(sets, &record, values, &mut changes)?;
        transaction.update_fields(handle, &changes).ok()?;
        // It fails only if the snapshot has ended, and then the write cannot commit either.
        let written = if returns { transaction.record(handle).ok()? } else { None };
        Some(Wrote::Changed(written.map(|record| self.copy(&record, &self.returning))))
    }

    /// Appends the new values of a row, with the names of their fields.
    #[inline]
    fn put_changes<'d>(
        &'d self,
        sets: &[Set],
        record: &Record<'_>,
        values: &[SqlValue<'_>],
        changes: &mut Vec<(&'d str, Value)>,
    ) -> Option<()> {
        for Set { column, sign, term } in sets {
            let value = match sign {
                Some(sign) => &sum(&shown(&self.table, record, *column), *sign, term.of(values))?,
                None => term.of(values),
            };
            let value = self.stored(*column, value)?;
            if value.is_null() && !self.table.columns[*column].is_nullable {
                return None;
            }
            changes.push((self.table.field(*column).name.as_str(), value));
        }
        Some(())
    }

    /// The number to add without a conflict, if concurrent additions cannot overflow the column.
    fn addend(&self, set: &Set, record: &Record<'_>, values: &[SqlValue<'_>]) -> Option<i64> {
        let (sign, SqlValue::Integer(number)) = (set.sign?, set.term.of(values)) else {
            return None;
        };
        let (addend, ty) = (number.checked_mul(sign.into())?, &self.table.columns[set.column].ty);
        let is_wide = *ty == Type::Signed(8) || *ty == Type::Unsigned(8) && addend > 0;
        let mut parts = self.table.indexes.iter().flat_map(|index| &index.key);
        let is_far = |old| matches!(old, SqlValue::Integer(old) if old.unsigned_abs() <= SUM_MAX);
        // A program adds 0 only for the sake of the conflict.
        let is_safe = is_wide
            && (1..=ADDEND_MAX).contains(&addend.unsigned_abs())
            && is_far(shown(&self.table, record, set.column))
            && parts.all(|part| part.0 != set.column);
        is_safe.then_some(addend)
    }

    /// An estimate of the memory that the row takes until its commit.
    pub(crate) fn bytes(&self, values: &[SqlValue<'_>]) -> Option<u64> {
        let length = |term: &Term| crate::memory::length(term.of(values));
        let given: u64 = match &self.work {
            Work::Insert(terms, _) => terms.iter().flatten().map(length).sum(),
            Work::Update(_, sets) | Work::UpdateAll(sets) => {
                sets.iter().map(|set| length(&set.term)).sum()
            }
            _ => return Some(crate::memory::WRITTEN_ROW_BYTES),
        };
        let columns = (self.table.visible * size_of::<SqlValue<'_>>()) as u64;
        (given <= ROW_BYTES_MAX).then_some(crate::memory::WRITTEN_ROW_BYTES + columns + given)
    }
}

/// The value of a visible column.
#[inline]
pub(crate) fn shown<'r>(table: &Table, record: &'r Record<'_>, at: usize) -> SqlValue<'r> {
    let column = &table.columns[at];
    match column.spot.as_ref().and_then(|spot| spot.number(record)) {
        Some(number) if !column.is_numeric => number,
        _ => table.shown(at, read(record.view(), column.path[0], &column.ty)),
    }
}

fn sum(old: &SqlValue<'_>, sign: i8, term: &SqlValue<'_>) -> Option<SqlValue<'static>> {
    if matches!(old, SqlValue::Null) {
        return Some(SqlValue::Null);
    }
    if let (SqlValue::Integer(old), SqlValue::Integer(term)) = (old, term) {
        return Some(old.checked_add(term.checked_mul(sign.into())?)?.into());
    }
    let real = |value: &SqlValue<'_>| match value {
        SqlValue::Integer(number) => Some(*number as f64),
        SqlValue::Real(number) => Some(*number),
        _ => None,
    };
    Some((real(old)? + f64::from(sign) * real(term)?).into())
}
