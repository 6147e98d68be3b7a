//! The values of a result as a driver gets them: one by one, or a column side by side. None of it
//! is public interface.

use quorate::schema::calendar::date_text;

use crate::SqlValue;
use crate::calendar::datetime_text;

/// A value of a [`Batch`](crate::Batch). A driver makes its own dates, so they need no text.
#[derive(Clone, Copy, Debug)]
#[non_exhaustive]
pub enum Cell<'b> {
    /// `NULL`
    Null,
    /// An integer or a boolean.
    Integer(i64),
    /// A double.
    Real(f64),
    /// Days since 1970.
    Date(i32),
    /// Nanoseconds since 1970.
    DateTime(i64),
    /// UTF-8.
    Text(&'b [u8]),
    /// Any bytes.
    Blob(&'b [u8]),
}

impl<'b> Cell<'b> {
    #[inline(always)]
    pub(crate) fn of(value: &'b SqlValue<'_>) -> Cell<'b> {
        match value {
            SqlValue::Null => Cell::Null,
            SqlValue::Integer(number) => Cell::Integer(*number),
            SqlValue::Real(number) => Cell::Real(*number),
            SqlValue::Text(text) => Cell::Text(text.as_bytes()),
            SqlValue::Blob(blob) => Cell::Blob(blob),
        }
    }

    /// The value as SQL has it.
    #[inline]
    pub fn value(self) -> SqlValue<'b> {
        match self {
            Cell::Null => SqlValue::Null,
            Cell::Integer(number) => SqlValue::Integer(number),
            Cell::Real(number) => SqlValue::Real(number),
            Cell::Date(days) => date_text(days).into(),
            Cell::DateTime(time_ns) => datetime_text(time_ns).into(),
            Cell::Text(text) => str::from_utf8(text).expect("text is checked as it comes").into(),
            Cell::Blob(blob) => blob.into(),
        }
    }
}

/// A column of a [`Batch`](crate::Batch).
#[derive(Debug)]
#[non_exhaustive]
pub struct Series {
    /// The value in the place of a NULL means nothing, except among [`Values::Others`].
    pub values: Values,
    /// By row, up to the last NULL.
    nulls: Vec<bool>,
}

/// The values of a [`Series`].
#[derive(Debug)]
#[non_exhaustive]
pub enum Values {
    /// Integers and booleans.
    Integers(Vec<i64>),
    /// Doubles.
    Reals(Vec<f64>),
    /// Days since 1970.
    Dates(Vec<i32>),
    /// Nanoseconds since 1970.
    DateTimes(Vec<i64>),
    /// Text.
    Texts {
        /// The UTF-8 of all values, one behind the other.
        text: Vec<u8>,
        /// 0, and then the end of each value.
        ends: Vec<i64>,
    },
    /// Any other type.
    Others(Vec<SqlValue<'static>>),
}

impl Series {
    pub(crate) fn new(values: Values) -> Series {
        Series { values, nulls: Vec::new() }
    }

    pub(crate) fn len(&self) -> usize {
        match &self.values {
            Values::Integers(all) | Values::DateTimes(all) => all.len(),
            Values::Reals(all) => all.len(),
            Values::Dates(all) => all.len(),
            Values::Texts { ends, .. } => ends.len() - 1,
            Values::Others(all) => all.len(),
        }
    }

    /// Marks a row behind all that are marked.
    pub(crate) fn set_null(&mut self, row: usize) {
        self.nulls.resize(row, false);
        self.nulls.push(true);
    }

    /// True if [`Series::is_null`] holds for any row.
    pub fn has_null(&self) -> bool {
        !self.nulls.is_empty()
    }

    /// True if the value in this row only stands in for NULL.
    #[inline]
    pub fn is_null(&self, row: usize) -> bool {
        self.nulls.get(row) == Some(&true)
    }

    #[inline]
    pub(crate) fn cell(&self, row: usize) -> Cell<'_> {
        match &self.values {
            _ if self.is_null(row) => Cell::Null,
            Values::Integers(all) => Cell::Integer(all[row]),
            Values::Reals(all) => Cell::Real(all[row]),
            Values::Dates(all) => Cell::Date(all[row]),
            Values::DateTimes(all) => Cell::DateTime(all[row]),
            Values::Texts { text, ends } => {
                Cell::Text(&text[ends[row] as usize..ends[row + 1] as usize])
            }
            Values::Others(all) => Cell::of(&all[row]),
        }
    }
}
