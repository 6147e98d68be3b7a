//! Records from the columns of a pandas frame, which `quorate/_foreign.py` prepares.
//!
//! The frame's own stream would need pyarrow, have the index as a column, and turn NaN into null.
//! Here each value is stored as it would be by itself.

use arrow_array::cast::AsArray;
use arrow_array::{Array, LargeStringArray};
use pyo3::prelude::*;
use pyo3::types::{PyBytes, PyList, PyString};
use quorate::Value;
use quorate::schema::{ClassDef, Dictionary, Type};

use super::{AT_ONCE, Frame, Insert, checked, expect_distinct, set_text};
use crate::errors::error;
use crate::values::from_python;
use crate::waiting::yield_gil;

/// numpy's `NaT`.
const NO_MOMENT: i64 = i64::MIN;

#[derive(FromPyObject)]
enum Given<'py> {
    Numbers(Bound<'py, PyBytes>),
    Objects(Bound<'py, PyList>),
    Texts(#[pyo3(from_py_with = texts)] LargeStringArray),
}

fn texts(table: &Bound<'_, PyAny>) -> PyResult<LargeStringArray> {
    let batch = Frame::read(table)?.next(table.py())?;
    let texts = batch.and_then(|batch| batch.columns().first()?.as_string_opt().cloned());
    texts.ok_or_else(|| {
        error(table.py(), "UsageError", "cannot read a text column of the data frame")
    })
}

enum Column<'a, 'py> {
    /// In the form that [`kind`] asks for.
    Numbers(&'a Type, &'a [[u8; 8]]),
    Objects(&'a Type, &'a Bound<'py, PyList>),
    Texts(&'a LargeStringArray),
    /// The engine reports the field.
    Unknown,
}

fn kind(ty: &Type) -> Option<&'static str> {
    match ty {
        Type::Signed(_) | Type::Unsigned(_) => Some("integer"),
        Type::Double => Some("double"),
        Type::Date => Some("date"),
        Type::DateTime => Some("datetime"),
        Type::String | Type::Char(_) => Some("text"),
        _ => None,
    }
}

/// After an error the rows before the wrong one are inserted.
pub(super) fn load(
    frame: &Bound<'_, PyAny>,
    schema: &Dictionary,
    class: &ClassDef,
    insert: Insert<'_>,
) -> PyResult<usize> {
    let py = frame.py();
    let names: Vec<String> = frame.try_iter()?.map(|it| it?.extract()).collect::<PyResult<_>>()?;
    expect_distinct(py, &names)?;
    let names: Vec<&str> = names.iter().map(String::as_str).collect();
    let types: Vec<_> = names.iter().map(|name| class.field(name).map(|it| &it.1.ty)).collect();
    let kinds: Vec<_> = types.iter().map(|ty| ty.and_then(kind)).collect();
    let (mut values, mut count, width) = (Vec::new(), 0, names.len());
    for piece in
        py.import("quorate._foreign")?.call_method1("pieces", (frame, kinds))?.try_iter()?
    {
        let (rows, given): (usize, Vec<Given<'_>>) = piece?.extract()?;
        let columns = types.iter().zip(&given).map(|pair| match pair {
            (Some(ty), Given::Numbers(bytes)) => {
                Column::Numbers(ty, bytes.as_bytes().as_chunks().0)
            }
            (Some(ty), Given::Objects(list)) => Column::Objects(ty, list),
            (Some(_), Given::Texts(texts)) => Column::Texts(texts),
            (None, _) => Column::Unknown,
        });
        let columns: Vec<_> = columns.collect();
        for start in (0..rows).step_by(AT_ONCE) {
            let rows = AT_ONCE.min(rows - start);
            values.resize(rows * width, Value::Null);
            let mut done = 0;
            let read = (0..rows).try_for_each(|row| {
                for (column, value) in columns.iter().zip(&mut values[row * width..]) {
                    column.read(py, schema, start + row, value)?;
                }
                done += 1;
                Ok::<_, PyErr>(())
            });
            if done > 0 {
                count += insert(&names, &mut (0..done).map(|row| &values[row * width..][..width]))?;
            }
            read?;
            yield_gil(py)?;
        }
    }
    Ok(count)
}

impl Column<'_, '_> {
    #[inline]
    fn read(
        &self,
        py: Python<'_>,
        schema: &Dictionary,
        row: usize,
        to: &mut Value,
    ) -> PyResult<()> {
        match self {
            Column::Numbers(ty, all) => {
                *to = match (ty, i64::from_ne_bytes(all[row])) {
                    (Type::Double, _) => Value::Double(f64::from_ne_bytes(all[row])),
                    (Type::Date | Type::DateTime, NO_MOMENT) => Value::Null,
                    (Type::Date, days) => Value::Date(days as i32),
                    (Type::DateTime, ns) => Value::DateTime(ns),
                    (Type::Unsigned(_), number @ 0..) => Value::Unsigned(number as u64),
                    (_, number) => Value::Signed(number),
                }
            }
            Column::Objects(ty, all) => {
                let value = all.get_item(row)?;
                if matches!(ty, Type::String | Type::Char(_))
                    && let Ok(Ok(text)) = value.cast_exact::<PyString>().map(|it| it.to_str())
                {
                    set_text(to, text);
                } else {
                    *to = from_python(schema, ty, &value)?;
                }
            }
            Column::Texts(all) if all.is_null(row) => *to = Value::Null,
            Column::Texts(all) => {
                set_text(to, checked(all.value(row)).map_err(|it| error(py, "FieldError", it))?);
            }
            Column::Unknown => {}
        }
        Ok(())
    }
}
