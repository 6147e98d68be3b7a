//! The rows of a large result, before they become Python's. A data frame is built from them by
//! columns, and then needs no Python object for most values.

use std::sync::Arc;

use arrow_array::types::{
    Date32Type, Float64Type, Int64Type, Time64MicrosecondType, TimestampMicrosecondType,
};
use arrow_array::{
    ArrayRef, ArrowPrimitiveType, BooleanArray, LargeBinaryArray, LargeStringArray, PrimitiveArray,
};
use arrow_buffer::{NullBuffer, OffsetBuffer};
use pyo3::prelude::*;
use pyo3::types::PyList;
use quorate::Value;
use quorate::schema::Type;
use quorate_sql::{Batch, Cell, Series, Values, to_value};

use super::shape::Shape;
use super::values::rows_per_turn;
use crate::shortcuts::lent_buffer;
use crate::waiting::yield_gil;

/// Fewer rows become Python's at once.
const ROWS_MIN: usize = 2000;

/// The days of about eleven years.
const DATES_KNOWN: usize = 4096;

/// Python's dates, in days since 1970.
const DAYS: std::ops::RangeInclusive<i32> = -719_162..=2_932_896;

#[pyclass(frozen, module = "quorate._native")]
pub(crate) struct HeldRows {
    shape: Arc<Shape>,
    batch: Batch,
}

#[pymethods]
impl HeldRows {
    fn __len__(&self) -> usize {
        self.batch.rows()
    }

    /// The first rows.
    fn take<'py>(&self, py: Python<'py>, count: usize) -> PyResult<Bound<'py, PyList>> {
        self.list(py, count, |row| self.shape.row(py, &self.batch, row))
    }

    /// The values of one column.
    pub(crate) fn column<'py>(&self, py: Python<'py>, at: usize) -> PyResult<Bound<'py, PyList>> {
        let value = |row| self.shape.value(py, &self.batch, (row, at));
        let Some(series @ Series { values: Values::Dates(days), .. }) =
            self.batch.series(at).map(|it| &**it)
        else {
            return self.list(py, usize::MAX, value);
        };
        // A table has few different dates, so the rows share their objects.
        let mut known: Vec<Option<(i32, Bound<'py, PyAny>)>> = vec![None; DATES_KNOWN];
        self.list(py, usize::MAX, |row| match &mut known[days[row] as usize % DATES_KNOWN] {
            _ if series.is_null(row) => value(row),
            Some((day, date)) if *day == days[row] => Ok(date.clone()),
            slot => Ok(slot.insert((days[row], value(row)?)).1.clone()),
        })
    }
}

impl HeldRows {
    /// A list of the rows, or for many rows this class, which takes the batch.
    #[inline]
    pub(super) fn of<'py>(
        py: Python<'py>,
        shape: &Arc<Shape>,
        batch: &mut Batch,
    ) -> PyResult<Bound<'py, PyAny>> {
        if batch.rows() < ROWS_MIN {
            return Ok(list(py, shape, batch.rows(), |row| shape.row(py, batch, row))?.into_any());
        }
        let rows = HeldRows { shape: Arc::clone(shape), batch: std::mem::take(batch) };
        if (0..shape.columns.len()).any(|at| rows.may_fail(at)) {
            return Ok(rows.take(py, usize::MAX)?.into_any());
        }
        Ok(Bound::new(py, rows)?.into_any())
    }

    /// True if a column may have a date that Python lacks. That is an error of the statement.
    fn may_fail(&self, at: usize) -> bool {
        if let Some(Values::Dates(days)) = self.batch.series(at).map(|series| &series.values) {
            return days.iter().fold(false, |any, day| any | !DAYS.contains(day));
        }
        let is_far = |row| match self.batch.cell(row, at) {
            Cell::Date(days) => !DAYS.contains(&days),
            Cell::Text(text) => *text < b"0001"[..],
            _ => false,
        };
        match self.shape.field(at).map(|(field, _)| &field.ty) {
            // Years beyond 9999 have a sign.
            Some(Type::Date) => (0..self.batch.rows()).any(is_far),
            Some(Type::Struct(_) | Type::Vector(_) | Type::Array(..)) => true,
            _ => false,
        }
    }

    #[inline]
    fn list<'py>(
        &self,
        py: Python<'py>,
        count: usize,
        item: impl FnMut(usize) -> PyResult<Bound<'py, PyAny>>,
    ) -> PyResult<Bound<'py, PyList>> {
        list(py, &self.shape, self.batch.rows().min(count), item)
    }

    fn values(&self, at: usize) -> impl Iterator<Item = Cell<'_>> {
        (0..self.batch.rows()).map(move |row| self.batch.cell(row, at))
    }

    /// A column whose values are all of one plain type. Times are in microseconds, as in Python.
    pub(crate) fn plain(&self, at: usize) -> Option<ArrayRef> {
        let first = self.values(at).find(|value| !matches!(value, Cell::Null))?;
        let field = self.shape.field(at);
        let is_boolean = field.is_some_and(|(field, _)| field.ty == Type::Boolean);
        if let Some(array) = self.batch.series(at).and_then(|it| self.lent(it, is_boolean)) {
            return Some(array);
        }
        let stored = |cell: Cell<'_>| match (cell, field?) {
            (Cell::Date(days), _) => Some(Value::Date(days)),
            (Cell::DateTime(time_ns), _) => Some(Value::DateTime(time_ns)),
            (Cell::Text(_), (field, schema)) => to_value(schema, field, &cell.value()).ok(),
            _ => None,
        };
        Some(match (field.map(|(field, _)| &field.ty), first) {
            (Some(Type::Boolean), _) => {
                let all =
                    self.numbers::<Int64Type>(at, |it| integer(it).filter(|n| (0..2).contains(n)))?;
                Arc::new(BooleanArray::from_unary(&all, |number| number == 1))
            }
            (Some(Type::Date), _) => Arc::new(self.numbers::<Date32Type>(at, |it| {
                if let Value::Date(days) = stored(it)? { Some(days) } else { None }
            })?),
            (Some(Type::Time), _) => Arc::new(self.numbers::<Time64MicrosecondType>(at, |it| {
                if let Value::Time(time_ns) = stored(it)? {
                    Some(time_ns as i64 / 1000)
                } else {
                    None
                }
            })?),
            (Some(Type::DateTime), _) => {
                let all = self.numbers::<TimestampMicrosecondType>(at, |it| match stored(it)? {
                    Value::DateTime(time_ns) => Some(time_ns.div_euclid(1000)),
                    _ => None,
                });
                Arc::new(all?.with_timezone("UTC"))
            }
            (None | Some(Type::Unsigned(_)), Cell::Integer(_)) => {
                Arc::new(self.numbers::<Int64Type>(at, integer)?)
            }
            (None, Cell::Real(_)) => Arc::new(self.numbers::<Float64Type>(at, |it| {
                if let Cell::Real(number) = it { Some(number) } else { None }
            })?),
            (None, Cell::Text(_)) => {
                let (ends, bytes, nulls) = self.bytes(at, true)?;
                Arc::new(LargeStringArray::new(ends, bytes.into(), nulls))
            }
            (None, Cell::Blob(_)) => {
                let (ends, bytes, nulls) = self.bytes(at, false)?;
                Arc::new(LargeBinaryArray::new(ends, bytes.into(), nulls))
            }
            _ => return None,
        })
    }

    /// [`HeldRows::plain`] without a look at each value. Arrow borrows the column's memory.
    fn lent(&self, series: &Arc<Series>, is_boolean: bool) -> Option<ArrayRef> {
        let are_valid = || (0..self.batch.rows()).map(|row| !series.is_null(row)).collect();
        let nulls: Option<NullBuffer> = series.has_null().then(are_valid);
        Some(match &series.values {
            Values::Integers(_) if !is_boolean => {
                let all = lent_buffer(series, |it| {
                    if let Values::Integers(all) = it { Some(all) } else { None }
                })?;
                Arc::new(PrimitiveArray::<Int64Type>::new(all, nulls))
            }
            Values::Reals(_) => {
                let all = lent_buffer(series, |it| {
                    if let Values::Reals(all) = it { Some(all) } else { None }
                })?;
                Arc::new(PrimitiveArray::<Float64Type>::new(all, nulls))
            }
            Values::Dates(_) => {
                let all = lent_buffer(series, |it| {
                    if let Values::Dates(all) = it { Some(all) } else { None }
                })?;
                Arc::new(PrimitiveArray::<Date32Type>::new(all, nulls))
            }
            Values::DateTimes(all) => {
                let all = all.iter().map(|time_ns| time_ns.div_euclid(1000)).collect();
                let all = PrimitiveArray::<TimestampMicrosecondType>::new(all, nulls);
                Arc::new(all.with_timezone("UTC"))
            }
            Values::Texts { .. } => {
                let ends = lent_buffer(series, |it| {
                    if let Values::Texts { ends, .. } = it { Some(ends) } else { None }
                })?;
                let text = lent_buffer(series, |it| {
                    if let Values::Texts { text, .. } = it { Some(text) } else { None }
                })?;
                Arc::new(LargeStringArray::new(OffsetBuffer::new(ends), text.into_inner(), nulls))
            }
            _ => return None,
        })
    }

    fn numbers<T: ArrowPrimitiveType>(
        &self,
        at: usize,
        number: impl Fn(Cell<'_>) -> Option<T::Native>,
    ) -> Option<PrimitiveArray<T>> {
        let (mut all, mut has_null) = (Vec::with_capacity(self.batch.rows()), false);
        for value in self.values(at) {
            let is_null = matches!(value, Cell::Null);
            all.push(if is_null { T::Native::default() } else { number(value)? });
            has_null |= is_null;
        }
        Some(PrimitiveArray::new(all.into(), has_null.then(|| self.nulls(at))))
    }

    fn bytes(
        &self,
        at: usize,
        is_text: bool,
    ) -> Option<(OffsetBuffer<i64>, Vec<u8>, Option<NullBuffer>)> {
        let (mut all, mut has_null) = (Vec::new(), false);
        let mut ends = Vec::with_capacity(self.batch.rows() + 1);
        ends.push(0);
        for value in self.values(at) {
            match value {
                Cell::Text(text) if is_text => all.extend_from_slice(text),
                Cell::Blob(bytes) if !is_text => all.extend_from_slice(bytes),
                Cell::Null => has_null = true,
                _ => return None,
            }
            ends.push(all.len() as i64);
        }
        Some((OffsetBuffer::new(ends.into()), all, has_null.then(|| self.nulls(at))))
    }

    fn nulls(&self, at: usize) -> NullBuffer {
        self.values(at).map(|value| !matches!(value, Cell::Null)).collect()
    }
}

fn integer(value: Cell<'_>) -> Option<i64> {
    if let Cell::Integer(number) = value { Some(number) } else { None }
}

/// A list of so many items. Other threads run while a long one is made.
#[inline]
fn list<'py>(
    py: Python<'py>,
    shape: &Shape,
    count: usize,
    mut item: impl FnMut(usize) -> PyResult<Bound<'py, PyAny>>,
) -> PyResult<Bound<'py, PyList>> {
    let (list, turn) = (PyList::empty(py), rows_per_turn(shape));
    for row in 0..count {
        list.append(item(row)?)?;
        if (row + 1).is_multiple_of(turn) {
            yield_gil(py)?;
        }
    }
    Ok(list)
}
