//! One column of a result, with its values side by side. It is no public interface.

use quorate::schema::calendar::date_text;

use crate::SqlValue;
use crate::calendar::datetime_text;

/// A column of a [`Batch`](crate::Batch).
#[derive(Debug)]
#[non_exhaustive]
pub struct Series {
    /// A NULL is 0 or empty here, except among [`Values::Others`].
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
        /// All values, one behind the other.
        text: String,
        /// 0, and then the end of each value.
        ends: Vec<usize>,
    },
    /// Any other type.
    Others(Vec<SqlValue<'static>>),
}

impl Series {
    pub(crate) fn new(values: Values) -> Series {
        Series { values, nulls: Vec::new() }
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
    pub(crate) fn get(&self, row: usize) -> SqlValue<'_> {
        match &self.values {
            _ if self.is_null(row) => SqlValue::Null,
            Values::Integers(all) => SqlValue::Integer(all[row]),
            Values::Reals(all) => SqlValue::Real(all[row]),
            Values::Dates(all) => date_text(all[row]).into(),
            Values::DateTimes(all) => datetime_text(all[row]).into(),
            Values::Texts { text, ends } => text[ends[row]..ends[row + 1]].into(),
            Values::Others(all) => all[row].borrowed(),
        }
    }
}
