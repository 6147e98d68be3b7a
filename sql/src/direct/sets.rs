//! The assignments that need no SQLite: a value, or the sum or difference of two.

use quorate::schema::Type;
use quorate::{Record, Value};

use super::{Term, shown};
use crate::SqlValue;
use crate::memory::length;
use crate::tables::{Table, TableColumn};

/// The engine's sums saturate in silence. Within these bounds that would take 2^30 additions
/// between a snapshot and its commit.
const ADDEND_MAX: u64 = 1 << 32;
const SUM_MAX: u64 = 1 << 62;

/// `column = first`, or `column = first + sign * second`. A sum has only columns of numbers.
pub(super) struct Set {
    pub(super) column: usize,
    pub(super) first: Operand,
    pub(super) second: Option<(i8, Operand)>,
}

pub(super) enum Operand {
    Term(Term),
    /// The value that the column has.
    Old,
    /// A column of the row that an upsert has proposed.
    Excluded(usize),
}

/// What the operands of one row's assignments stand for.
#[derive(Clone, Copy)]
pub(super) struct Operands<'a> {
    pub(super) table: &'a Table,
    pub(super) values: &'a [SqlValue<'a>],
    pub(super) record: &'a Record<'a>,
    pub(super) excluded: &'a [Value],
}

/// The length of a value that a column can take without SQLite. Only that knows the digits of a
/// real number, and it takes NaN for NULL.
#[inline]
pub(super) fn plain_length(column: &TableColumn, value: &SqlValue<'_>) -> Option<u64> {
    match value {
        SqlValue::Real(number) if number.is_nan() || column.is_text() => None,
        value => Some(length(value)),
    }
}

impl Set {
    /// The length of its terms. None if SQLite must convert one of them.
    #[inline]
    pub(super) fn length(&self, table: &Table, values: &[SqlValue<'_>]) -> Option<u64> {
        let length = |operand: &Operand| match operand {
            Operand::Term(term) => match term.of(values) {
                SqlValue::Text(_) | SqlValue::Blob(_) if self.second.is_some() => None,
                value => plain_length(&table.columns[self.column], value),
            },
            Operand::Old | Operand::Excluded(_) => Some(0),
        };
        Some(length(&self.first)? + self.second.as_ref().map_or(Some(0), |it| length(&it.1))?)
    }

    /// The column with its new value.
    #[inline(always)]
    pub(super) fn evaluate<'a>(&'a self, operands: Operands<'a>) -> (usize, SqlValue<'a>) {
        let first = self.value(&self.first, operands);
        match &self.second {
            None => (self.column, first),
            Some((sign, second)) => {
                (self.column, sum(&first, *sign, &self.value(second, operands)))
            }
        }
    }

    #[inline(always)]
    fn value<'a>(&self, operand: &'a Operand, operands: Operands<'a>) -> SqlValue<'a> {
        let Operands { table, values, record, excluded } = operands;
        match operand {
            Operand::Term(term) => term.of(values).borrowed(),
            Operand::Old => shown(table, record, self.column),
            Operand::Excluded(at) => table.shown_among(*at, excluded),
        }
    }

    /// False if [`Set::addend`] never has a number for it.
    pub(super) fn may_add(&self, table: &Table) -> bool {
        matches!((&self.first, &self.second), (Operand::Old, Some((_, Operand::Term(_)))))
            && matches!(table.columns[self.column].ty, Type::Signed(8) | Type::Unsigned(8))
            && !table.is_indexed(self.column)
    }

    /// The number to add without a conflict, if concurrent additions cannot overflow the column.
    /// [`Set::may_add`] must hold.
    #[inline]
    pub(super) fn addend(&self, operands: Operands<'_>) -> Option<(usize, i64)> {
        let Operands { table, values, record, .. } = operands;
        let Some((sign, Operand::Term(term))) = &self.second else { return None };
        let SqlValue::Integer(number) = term.of(values) else { return None };
        let addend = number.checked_mul((*sign).into())?;
        let is_wide = table.columns[self.column].ty == Type::Signed(8) || addend > 0;
        let is_far = |old| matches!(old, SqlValue::Integer(old) if old.unsigned_abs() <= SUM_MAX);
        // A program adds 0 only for the sake of the conflict.
        let is_safe = is_wide
            && (1..=ADDEND_MAX).contains(&addend.unsigned_abs())
            && is_far(shown(table, record, self.column));
        is_safe.then_some((self.column, addend))
    }
}

/// As SQLite calculates it: with real numbers if the integers overflow, and NULL for NaN.
#[inline(always)]
fn sum(first: &SqlValue<'_>, sign: i8, second: &SqlValue<'_>) -> SqlValue<'static> {
    if let (SqlValue::Integer(a), SqlValue::Integer(b)) = (first, second)
        && let Some(exact) = if sign > 0 { a.checked_add(*b) } else { a.checked_sub(*b) }
    {
        return exact.into();
    }
    let sum = real(first) + f64::from(sign) * real(second);
    if sum.is_nan() { SqlValue::Null } else { sum.into() }
}

#[inline(always)]
fn real(value: &SqlValue<'_>) -> f64 {
    match value {
        SqlValue::Integer(number) => *number as f64,
        SqlValue::Real(number) => *number,
        // A `uint8` from 2^63 on.
        SqlValue::Text(digits) => digits.parse().unwrap_or(f64::NAN),
        _ => f64::NAN,
    }
}
