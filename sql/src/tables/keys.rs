//! The value of a column in a record: as SQL reads it, as a key to compare, and as bytes to hash.

use std::cmp::Ordering;

use quorate::schema::{Type, decimal_key};
use quorate::{Record, Value};

use super::{Table, TableColumn};
use crate::{SqlValue, convert, to_sql};

/// A value in the form in which those of one column compare. It needs no text for a date.
#[derive(Clone, Copy, PartialEq, PartialOrd)]
pub(crate) enum Key<'a> {
    Null,
    Whole(i128),
    Real(f64),
    Bytes(&'a [u8]),
}

impl<'a> Key<'a> {
    /// True if the column has keys.
    #[inline]
    pub(crate) fn fits(column: &TableColumn) -> bool {
        column.has_keys
    }

    #[inline(always)]
    pub(crate) fn read(column: &TableColumn, record: &'a Record<'_>) -> Key<'a> {
        match &column.spot {
            Some(spot) => spot.read(record),
            None => Key::read_slowly(column, record),
        }
    }

    fn read_slowly(column: &TableColumn, record: &'a Record<'_>) -> Key<'a> {
        let (view, field) = (record.view(), column.path[0]);
        let key = match column.ty {
            Type::Signed(_) => view.signed(field).map(Key::whole),
            Type::Unsigned(_) | Type::Autoid => view.unsigned(field).map(Key::whole),
            Type::Boolean => view.boolean(field).map(Key::whole),
            Type::Time => view.time_ns(field).map(Key::whole),
            Type::DateTime => view.datetime_ns(field).map(Key::whole),
            Type::Enum(_) => view.enumeration(field).map(Key::whole),
            Type::Float => view.float(field).map(Key::real),
            _ => view.bytes(field).map(Key::Bytes),
        };
        key.unwrap_or(Key::Null)
    }

    #[inline]
    pub(crate) fn of(value: &'a Value) -> Key<'a> {
        match value {
            Value::Signed(number) | Value::DateTime(number) => Key::whole(*number),
            Value::Unsigned(number) | Value::Time(number) => Key::whole(*number),
            Value::Date(number) | Value::Enum(number) => Key::whole(*number),
            Value::Boolean(value) => Key::whole(*value),
            Value::Float(number) => Key::real(*number),
            Value::Double(number) => Key::real(*number),
            Value::Text(text) => Key::Bytes(text.as_bytes()),
            Value::Bytes(bytes) => Key::Bytes(bytes),
            Value::Null | Value::Ref(_) | Value::Struct(_) | Value::List(_) => Key::Null,
        }
    }

    #[inline]
    fn whole(number: impl Into<i128>) -> Key<'a> {
        Key::Whole(number.into())
    }

    #[inline]
    pub(super) fn real(number: impl Into<f64>) -> Key<'a> {
        let number = number.into();
        if number.is_nan() { Key::Null } else { Key::Real(number) }
    }

    #[inline]
    pub(crate) fn order(self, other: Key<'_>) -> Ordering {
        self.partial_cmp(&other).unwrap_or(Ordering::Equal)
    }
}

/// True if the values of a column can be compared in place, in SQL's order.
pub(crate) fn can_compare(column: &TableColumn) -> bool {
    (Key::fits(column) || column.ty == Type::Autoid || column.is_decimal())
        && column.is_ordered()
        && column.twin_of.is_none()
}

#[inline(always)]
pub(crate) fn read<'a>(column: &TableColumn, record: &'a Record<'_>) -> SqlValue<'a> {
    match column.path[..] {
        [field] => convert::read(record.view(), field, &column.ty),
        _ => read_inside(column, record),
    }
}

#[inline(never)]
fn read_inside(column: &TableColumn, record: &Record<'_>) -> SqlValue<'static> {
    let view = record.view();
    to_sql(view.dictionary(), &column.ty, &column.inside(&view.value(column.path[0]))).into_owned()
}

/// Appends bytes that are equal exactly if two values of one column are.
#[inline(always)]
pub(crate) fn put_column(column: &TableColumn, record: &Record<'_>, bytes: &mut Vec<u8>) {
    match Key::fits(column) {
        true => put_key(Key::read(column, record), bytes),
        false => put_shown(column, &read(column, record), bytes),
    }
}

/// The same for a value that the column may have.
pub(crate) fn put_value(table: &Table, column: &TableColumn, value: &Value, bytes: &mut Vec<u8>) {
    match Key::fits(column) {
        true => put_key(Key::of(value), bytes),
        false => put_shown(column, &to_sql(&table.dictionary, &column.ty, value), bytes),
    }
}

fn put_shown(column: &TableColumn, value: &SqlValue<'_>, bytes: &mut Vec<u8>) {
    let key = match value {
        SqlValue::Text(text) if column.is_decimal() => Key::Bytes(&decimal_key(text.as_bytes())),
        SqlValue::Null => Key::Null,
        SqlValue::Integer(number) => Key::Whole((*number).into()),
        SqlValue::Real(number) => Key::Real(*number),
        SqlValue::Text(text) => Key::Bytes(text.as_bytes()),
        SqlValue::Blob(blob) => Key::Bytes(blob),
    };
    put_key(key, bytes);
}

#[inline(always)]
fn put_key(key: Key<'_>, bytes: &mut Vec<u8>) {
    // Whole words, as the hash reads them: a read across two fresh writes stalls the processor.
    let (tag, number): (u64, u64) = match key {
        Key::Null => (0, 0),
        Key::Whole(number) => (1, number as u64),
        Key::Real(number) => (2, (number + 0.0).to_bits()), // -0 becomes 0
        Key::Bytes(more) => (3, more.len() as u64),
    };
    bytes.extend_from_slice(&tag.to_le_bytes());
    bytes.extend_from_slice(&number.to_le_bytes());
    if let Key::Bytes(more) = key {
        bytes.extend_from_slice(more);
    }
}
