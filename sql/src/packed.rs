//! Several values as one blob.
//!
//! `SET (a, b) = (SELECT ...)` must run its query once, and a result of SQLite has no place for a
//! row value. So the query gives `quorate_row(a, b)`.

use rusqlite::Connection;
use rusqlite::functions::FunctionFlags;
use rusqlite::types::ValueRef;

use crate::series::Cell;

pub(crate) const FUNCTION: &str = "quorate_row";

/// Each value is one of these, a word with its number or its length, and then its bytes.
const NULL: u8 = 0;
const INTEGER: u8 = 1;
const REAL: u8 = 2;
const TEXT: u8 = 3;
const BLOB: u8 = 4;

/// SQLite's limit on the arguments of a call, which is lower than that on columns.
const ARGUMENTS_MAX: usize = 1000;

/// The expression that packs these values.
pub(crate) fn call(values: &[String]) -> String {
    let calls = values.chunks(ARGUMENTS_MAX).map(|it| format!("{FUNCTION}({})", it.join(", ")));
    format!("CAST({} AS BLOB)", Vec::from_iter(calls).join(" || "))
}

pub(crate) fn add_function(connection: &Connection) -> rusqlite::Result<()> {
    connection.create_scalar_function(FUNCTION, -1, FunctionFlags::SQLITE_UTF8, |call| {
        let mut packed = Vec::new();
        for at in 0..call.len() {
            let (tag, word, bytes): (u8, u64, &[u8]) = match call.get_raw(at) {
                ValueRef::Null => (NULL, 0, &[]),
                ValueRef::Integer(number) => (INTEGER, number as u64, &[]),
                ValueRef::Real(number) => (REAL, number.to_bits(), &[]),
                ValueRef::Text(text) => (TEXT, text.len() as u64, text),
                ValueRef::Blob(blob) => (BLOB, blob.len() as u64, blob),
            };
            packed.push(tag);
            packed.extend(word.to_le_bytes());
            packed.extend(bytes);
        }
        Ok(packed)
    })
}

/// Takes the first value off. Behind the last come NULLs. A text may not be UTF-8.
pub(crate) fn take<'p>(packed: &mut &'p [u8]) -> Cell<'p> {
    let Some((&[tag, word @ ..], rest)) = packed.split_first_chunk::<9>() else {
        return Cell::Null;
    };
    let word = u64::from_le_bytes(word);
    let length = if matches!(tag, TEXT | BLOB) { word as usize } else { 0 };
    let (bytes, rest) = rest.split_at(length);
    *packed = rest;
    match tag {
        INTEGER => Cell::Integer(word as i64),
        REAL => Cell::Real(f64::from_bits(word)),
        TEXT => Cell::Text(bytes),
        BLOB => Cell::Blob(bytes),
        _ => Cell::Null,
    }
}
