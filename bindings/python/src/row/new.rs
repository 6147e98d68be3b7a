//! Inserting one record. Its values go to the engine by position, so that no names are compared.

use pyo3::prelude::*;
use pyo3::types::PyString;
use quorate::schema::Type;
use quorate::{Error, Value};
use smallvec::{SmallVec, smallvec};

use super::{Found, RowClass};
use crate::errors::OrRaise;
use crate::transaction::Transaction;
use crate::values::from_python;

/// The longest text whose memory a class keeps for its next insert.
const SPARE_MAX_BYTES: usize = 256;

impl RowClass {
    /// Inserts a record, given as names and values, and reads it back.
    pub(crate) fn insert<'py>(
        &self,
        py: Python<'py>,
        transaction: &Transaction,
        fields: impl Iterator<Item = (Bound<'py, PyAny>, Bound<'py, PyAny>)>,
    ) -> PyResult<Option<Found>> {
        // Threads that run side by side would contend for it.
        let spare = || (!cfg!(Py_GIL_DISABLED)).then(|| self.spare.wait(py));
        let mut values = spare().map(|mut spare| std::mem::take(&mut *spare)).unwrap_or_default();
        let (class, unknown) = (self.class(), self.fill(&mut values, fields)?);
        let insert = |tx: &quorate::Transaction<'_>| {
            let handle = match &unknown {
                None => {
                    tx.insert_row(&tx.dictionary().classes()[class.id.0 as usize], &values, None)?
                }
                // The engine's error suggests a field.
                Some(name) => tx.insert_values(&class.name, &[(name, Value::Null)])?,
            };
            Ok::<_, Error>(tx.record(handle)?.map(|record| transaction.found(handle, &record)))
        };
        let found = transaction.inside(py, insert)?.or_raise(py)?;
        for value in &mut values {
            match value {
                Value::Text(text) if text.capacity() <= SPARE_MAX_BYTES => {}
                Value::Signed(_) | Value::Unsigned(_) | Value::Double(_) => {}
                _ => *value = Value::Null,
            }
        }
        if let Some(mut spare) = spare() {
            *spare = values;
        }
        Ok(found)
    }

    /// Overwrites `values` with one for each field. Returns the first name that is no field's.
    fn fill<'py>(
        &self,
        values: &mut Vec<Value>,
        given: impl Iterator<Item = (Bound<'py, PyAny>, Bound<'py, PyAny>)>,
    ) -> PyResult<Option<String>> {
        let (fields, mut unknown) = (&self.class().fields, None);
        if values.is_empty() {
            values.resize(fields.len(), Value::Null);
        }
        let mut are_given: SmallVec<[bool; 32]> = smallvec![false; fields.len()];
        let mut next = 0;
        for (name, value) in given {
            // Programs mostly name the fields in the order of their class.
            let is_next = self.names.get(next).is_some_and(|known| known.is(&name));
            let Some(position) = (if is_next { Some(next) } else { self.position(&name)? }) else {
                unknown.get_or_insert(name.extract()?);
                continue;
            };
            are_given[position] = true;
            next = position + 1;
            let (ty, place) = (&fields[position].ty, &mut values[position]);
            if let (Type::String | Type::Char(_), Value::Text(old)) = (ty, &mut *place)
                && let Ok(Ok(text)) = value.cast_exact::<PyString>().map(|text| text.to_str())
            {
                old.clear();
                old.push_str(text);
            } else {
                *place = from_python(&self.schema, ty, &value)?;
            }
        }
        for ((value, field), is_given) in values.iter_mut().zip(fields).zip(&are_given) {
            if !is_given {
                *value = self.schema.initial_value(field);
            }
        }
        Ok(unknown)
    }
}
