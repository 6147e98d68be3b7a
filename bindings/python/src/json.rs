//! JSON for the usual arguments and results of procedures.
//!
//! Python's `json` builds an encoder for each value, which takes longer than a commit. This module
//! writes the same bytes. It leaves all errors, escapes and subclasses to `json`.

use std::io::Write;

use pyo3::prelude::*;
use pyo3::types::{PyBool, PyFloat, PyInt, PyList, PyString, PyTuple};

/// In a longer list or text, building the encoder hardly counts.
const ITEMS_MAX: usize = 32;
const TEXT_BYTES_MAX: usize = 1024;

/// The JSON of a scalar, or of a short list or tuple of scalars; None if `json` has to write it.
#[pyfunction]
pub(crate) fn plain_json(value: &Bound<'_, PyAny>) -> Option<Vec<u8>> {
    let mut json = Vec::with_capacity(64);
    if let Ok(tuple) = value.cast_exact::<PyTuple>() {
        write_array(tuple.iter(), &mut json)?;
    } else if let Ok(list) = value.cast_exact::<PyList>() {
        write_array(list.iter(), &mut json)?;
    } else {
        write_scalar(value, &mut json)?;
    }
    Some(json)
}

fn needs_escape(byte: u8) -> bool {
    matches!(byte, ..b' ' | b'"' | b'\\' | 0x7f..)
}

fn write_array<'py>(
    items: impl ExactSizeIterator<Item = Bound<'py, PyAny>>,
    json: &mut Vec<u8>,
) -> Option<()> {
    if items.len() > ITEMS_MAX {
        return None;
    }
    json.push(b'[');
    for (position, item) in items.enumerate() {
        if position > 0 {
            json.extend_from_slice(b", ");
        }
        write_scalar(&item, json)?;
    }
    json.push(b']');
    Some(())
}

fn write_scalar(value: &Bound<'_, PyAny>, json: &mut Vec<u8>) -> Option<()> {
    let written = if value.is_none() {
        json.write_all(b"null")
    } else if value.is_exact_instance_of::<PyInt>() {
        write!(json, "{}", value.extract::<i64>().ok()?)
    } else if let Ok(truth) = value.cast_exact::<PyBool>() {
        write!(json, "{}", truth.is_true())
    } else if value.cast_exact::<PyFloat>().is_ok_and(|real| real.value().is_finite()) {
        json.write_all(value.repr().ok()?.to_str().ok()?.as_bytes())
    } else {
        let text = value.cast_exact::<PyString>().ok()?.to_str().ok()?;
        if text.len() > TEXT_BYTES_MAX || text.bytes().any(needs_escape) {
            return None;
        }
        write!(json, "\"{text}\"")
    };
    written.ok()
}
