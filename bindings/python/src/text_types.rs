//! The values of `uuid` and `decimal` fields, which are `UUID` and `Decimal` in Python.

use pyo3::prelude::*;
use pyo3::sync::PyOnceLock;
use pyo3::types::{PyBool, PyInt, PyType};
use quorate::schema::{FieldId, TextType, Type};
use quorate::{Dictionary as Schema, Value};

use crate::errors::error;

/// `UUID` or `Decimal`.
pub(crate) fn class(py: Python<'_>, text_type: TextType) -> PyResult<&Bound<'_, PyType>> {
    static UUID: PyOnceLock<Py<PyType>> = PyOnceLock::new();
    static DECIMAL: PyOnceLock<Py<PyType>> = PyOnceLock::new();
    match text_type {
        TextType::Uuid => UUID.import(py, "uuid", "UUID"),
        _ => DECIMAL.import(py, "decimal", "Decimal"),
    }
}

/// The object for a stored text, or for None.
pub(crate) fn object(text_type: TextType, text: Bound<'_, PyAny>) -> PyResult<Bound<'_, PyAny>> {
    if text.is_none() { Ok(text) } else { class(text.py(), text_type)?.call1((text,)) }
}

/// The value for an object that is neither text nor None, if `ty` belongs to such a field.
pub(crate) fn value(
    schema: &Schema,
    ty: &Type,
    given: &Bound<'_, PyAny>,
) -> PyResult<Option<Value>> {
    let Some(text_type) = of_field(schema, ty) else { return Ok(None) };
    let class = class(given.py(), text_type)?;
    let is_whole = given.is_instance_of::<PyInt>() && !given.is_instance_of::<PyBool>();
    if given.is_instance(class)? || (is_whole && text_type == TextType::Decimal) {
        return Ok(Some(Value::Text(given.str()?.extract()?)));
    }
    let (class, kind) = (class.name()?, given.get_type().name()?);
    let message = format!("nothing was written: expected a {class}, not {kind}");
    Err(error(given.py(), "FieldTypeError", message))
}

/// Finds the field that owns `ty` by its address.
pub(crate) fn of_field(schema: &Schema, ty: &Type) -> Option<TextType> {
    let address = std::ptr::from_ref(ty).cast();
    let class = schema.classes().iter().find(|it| it.fields.as_ptr_range().contains(&address))?;
    let at = class.fields.iter().position(|field| std::ptr::eq(&field.ty, ty))?;
    schema.text_type(class.id, FieldId(at as u32))
}
