//! Keys of prefix indexes as programs give them: objects of `ipaddress`, and tuples of booleans.

use pyo3::intern;
use pyo3::prelude::*;
use pyo3::sync::PyOnceLock;
use pyo3::types::{PyBytes, PyString, PyTuple, PyType};
use quorate::Value;
use quorate::schema::{Dictionary as Schema, IndexDef, Type};

use crate::errors::error;
use crate::schema::key_types;
use crate::values;

/// Subclasses do not count: an interface would lose its network in a field for an address.
fn is_one_of(
    value: &Bound<'_, PyAny>,
    kinds: &[PyOnceLock<Py<PyType>>; 2],
    names: [&str; 2],
) -> PyResult<bool> {
    let kind = |at: usize| kinds[at].import(value.py(), "ipaddress", names[at]);
    Ok(value.is_exact_instance(kind(0)?) || value.is_exact_instance(kind(1)?))
}

/// The value for an IP address; `None` if it is none, or if the type cannot hold it.
pub(crate) fn address(ty: &Type, value: &Bound<'_, PyAny>) -> PyResult<Option<Value>> {
    static KINDS: [PyOnceLock<Py<PyType>>; 2] = [const { PyOnceLock::new() }; 2];
    if !matches!(ty, Type::Unsigned(4) | Type::Binary(_))
        || !is_one_of(value, &KINDS, ["IPv4Address", "IPv6Address"])?
    {
        return Ok(None);
    }
    let packed = value.getattr(intern!(value.py(), "packed"))?;
    let bytes = packed.cast::<PyBytes>()?.as_bytes();
    Ok(match ty {
        Type::Binary(_) => Some(bytes.into()),
        _ => bytes.try_into().ok().map(|four| Value::Unsigned(u32::from_be_bytes(four).into())),
    })
}

/// As [`values::key`]. A network stands for an address and its bits.
pub(crate) fn key(
    schema: &Schema,
    index: &IndexDef,
    given: &Bound<'_, PyAny>,
) -> PyResult<Vec<Value>> {
    static KINDS: [PyOnceLock<Py<PyType>>; 2] = [const { PyOnceLock::new() }; 2];
    let (py, count) = (given.py(), index.parts.len());
    // A row gives a vector as a tuple, which here is not the parts of a key.
    let is_list =
        matches!(key_types(schema, index).next(), Some(Type::Vector(_) | Type::Array(..)));
    let mut parts = match given.cast::<PyTuple>() {
        Ok(tuple) if !is_list => tuple.iter().collect(),
        _ => vec![given.clone()],
    };
    if schema.is_masked(index)
        && parts.len() + 1 == count
        && is_one_of(&parts[count - 2], &KINDS, ["IPv4Network", "IPv6Network"])?
    {
        parts.push(parts[count - 2].getattr(intern!(py, "prefixlen"))?);
        parts[count - 2] = parts[count - 2].getattr(intern!(py, "network_address"))?;
    }
    if schema.is_masked(index)
        && parts.get(count - 2).is_some_and(|it| it.is_instance_of::<PyString>())
    {
        let instead = "For an IP address, pass ipaddress.ip_address(text) or ip_network(text)";
        let message = format!("the index {} needs an address, not a string. {instead}", index.name);
        return Err(error(py, "FieldError", message));
    }
    if parts.len() > count {
        let message = format!("the index key has {count} parts, but {} were passed", parts.len());
        return Err(error(py, "FieldError", message));
    }
    key_types(schema, index)
        .zip(&parts)
        .map(|(ty, it)| values::from_python(schema, ty, it))
        .collect()
}
