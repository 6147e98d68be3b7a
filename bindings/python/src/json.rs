//! JSON for the usual arguments and results of procedures.
//!
//! Python's `json` builds an encoder for each value, which takes longer than a commit. This module
//! writes the same bytes and reads them. It leaves all errors, escapes and subclasses to `json`.

use std::io::Write;

use pyo3::IntoPyObjectExt;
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

/// The value of a short text of `plain_json` without floats; `...` if `json` has to read it.
#[pyfunction]
pub(crate) fn from_plain_json(py: Python<'_>, json: &[u8]) -> Py<PyAny> {
    let value = match json {
        _ if json.len() > TEXT_BYTES_MAX => None,
        [b'[', items @ .., b']'] => read_array(py, items),
        _ => read_scalar(py, json),
    };
    value.unwrap_or_else(|| py.Ellipsis())
}

fn read_array(py: Python<'_>, items: &[u8]) -> Option<Py<PyAny>> {
    let list = PyList::empty(py);
    // A comma within an item leaves a first part that is no scalar.
    for item in items.split(|byte| *byte == b',').filter(|_| !items.is_empty()) {
        list.append(read_scalar(py, item.strip_prefix(b" ").unwrap_or(item))?).ok()?;
    }
    Some(list.into_any().unbind())
}

fn read_scalar(py: Python<'_>, json: &[u8]) -> Option<Py<PyAny>> {
    match json {
        b"null" => Some(py.None()),
        b"true" | b"false" => (json == b"true").into_py_any(py).ok(),
        b"0" | [b'1'..=b'9', ..] | [b'-', b'1'..=b'9', ..] => {
            str::from_utf8(json).ok()?.parse::<i64>().ok()?.into_py_any(py).ok()
        }
        [b'"', text @ .., b'"'] if !text.iter().copied().any(needs_escape) => {
            str::from_utf8(text).ok()?.into_py_any(py).ok()
        }
        _ => None,
    }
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
