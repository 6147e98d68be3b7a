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
use quorate_sql::{Batch, SqlValue, to_value};

use super::shape::Shape;
use super::values::rows_per_turn;
use crate::waiting::give_turn;

/// Fewer rows become Python's at once.
const ROWS_MIN: usize = 2000;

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

    /// The first rows, as tuples.
    fn take<'py>(&self, py: Python<'py>, count: usize) -> PyResult<Bound<'py, PyList>> {
        self.list(py, count, |row| Ok(self.shape.tuple(py, &self.batch, row)?.into_any()))
    }

    /// The values of one column.
    pub(crate) fn column<'py>(&self, py: Python<'py>, at: usize) -> PyResult<Bound<'py, PyList>> {
        self.list(py, usize::MAX, |row| self.shape.value(py, at, &self.batch.get(row, at)))
    }
}

impl HeldRows {
    /// A list of tuples, or for many rows this class.
    #[inline]
    pub(super) fn of(
        py: Python<'_>,
        shape: Arc<Shape>,
        batch: Batch,
    ) -> PyResult<Bound<'_, PyAny>> {
        let rows = HeldRows { shape, batch };
        if rows.batch.rows() < ROWS_MIN || (0..rows.shape.columns.len()).any(|at| rows.may_fail(at))
        {
            return Ok(rows.take(py, usize::MAX)?.into_any());
        }
        Ok(Bound::new(py, rows)?.into_any())
    }

    /// True if a column may have a date that Python lacks. That is an error of the statement.
    fn may_fail(&self, at: usize) -> bool {
        let is_far = |value| matches!(value, SqlValue::Text(text) if *text < *"0001");
        match self.shape.field(at).map(|(field, _)| &field.ty) {
            // Years beyond 9999 have a sign.
            Some(Type::Date) => self.values(at).any(is_far),
            Some(Type::Struct(_) | Type::Vector(_) | Type::Array(..)) => true,
            _ => false,
        }
    }

    #[inline]
    fn list<'py>(
        &self,
        py: Python<'py>,
        count: usize,
        item: impl Fn(usize) -> PyResult<Bound<'py, PyAny>>,
    ) -> PyResult<Bound<'py, PyList>> {
        let (list, turn) = (PyList::empty(py), rows_per_turn(&self.shape));
        for row in 0..self.batch.rows().min(count) {
            list.append(item(row)?)?;
            if (row + 1).is_multiple_of(turn) {
                give_turn(py)?;
            }
        }
        Ok(list)
    }

    fn values(&self, at: usize) -> impl Iterator<Item = SqlValue<'_>> {
        (0..self.batch.rows()).map(move |row| self.batch.get(row, at))
    }

    /// A column whose values are all of one plain type. Times are in microseconds, as in Python.
    pub(crate) fn plain(&self, at: usize) -> Option<ArrayRef> {
        let first = self.values(at).find(|value| *value != SqlValue::Null)?;
        let field = self.shape.field(at);
        let stored = |value: &SqlValue<'_>| {
            let (field, schema) = field.filter(|_| matches!(value, SqlValue::Text(_)))?;
            to_value(schema, field, value).ok()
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
            (None | Some(Type::Unsigned(_)), SqlValue::Integer(_)) => {
                Arc::new(self.numbers::<Int64Type>(at, integer)?)
            }
            (None, SqlValue::Real(_)) => Arc::new(self.numbers::<Float64Type>(at, |it| {
                if let SqlValue::Real(number) = it { Some(*number) } else { None }
            })?),
            (None, SqlValue::Text(_)) => {
                let (ends, bytes, nulls) = self.bytes(at, true)?;
                Arc::new(LargeStringArray::new(ends, bytes.into(), nulls))
            }
            (None, SqlValue::Blob(_)) => {
                let (ends, bytes, nulls) = self.bytes(at, false)?;
                Arc::new(LargeBinaryArray::new(ends, bytes.into(), nulls))
            }
            _ => return None,
        })
    }

    fn numbers<T: ArrowPrimitiveType>(
        &self,
        at: usize,
        number: impl Fn(&SqlValue<'_>) -> Option<T::Native>,
    ) -> Option<PrimitiveArray<T>> {
        let (mut all, mut has_null) = (Vec::with_capacity(self.batch.rows()), false);
        for value in self.values(at) {
            let is_null = matches!(value, SqlValue::Null);
            all.push(if is_null { T::Native::default() } else { number(&value)? });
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
                SqlValue::Text(text) if is_text => all.extend_from_slice(text.as_bytes()),
                SqlValue::Blob(bytes) if !is_text => all.extend_from_slice(&bytes),
                SqlValue::Null => has_null = true,
                _ => return None,
            }
            ends.push(all.len() as i64);
        }
        Some((OffsetBuffer::new(ends.into()), all, has_null.then(|| self.nulls(at))))
    }

    fn nulls(&self, at: usize) -> NullBuffer {
        self.values(at).map(|value| !matches!(value, SqlValue::Null)).collect()
    }
}

fn integer(value: &SqlValue<'_>) -> Option<i64> {
    if let SqlValue::Integer(number) = value { Some(*number) } else { None }
}
