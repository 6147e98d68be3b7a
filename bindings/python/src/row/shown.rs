//! The fields of a record as a row shows them.
//!
//! Most fields are read from the record's bytes alone. An inserted record gets its handle at the
//! commit, and its autoid then or when the program asks. The transaction knows them, but the row's
//! bytes do not.

use pyo3::exceptions::PyOverflowError;
use pyo3::prelude::*;
use pyo3::types::PyTuple;
use quorate::schema::{FieldId, RecordRef, Type};
use quorate::{Dictionary as Schema, Handle, Value};

use super::Change;
use super::view::RowClass;
use crate::errors::error;
use crate::transaction::Transaction;
use crate::values;

/// See the module.
pub(super) struct Shown<'a> {
    pub(super) class: &'a RowClass,
    pub(super) handle: &'a Handle,
    pub(super) image: &'a [u8],
    /// The transaction that read or wrote the record; `None` for an event's record.
    pub(super) writer: Option<&'a Transaction>,
}

impl Shown<'_> {
    #[inline]
    fn record(&self) -> RecordRef<'_> {
        RecordRef::new(&self.class.schema, self.class.class(), self.image)
    }

    #[inline]
    pub(super) fn value<'py>(
        &self,
        py: Python<'py>,
        position: usize,
    ) -> PyResult<Bound<'py, PyAny>> {
        let value = if self.class.is_settled_later[position] {
            self.settled_value(py, position)
        } else if let Some(text_type) = self.class.text_types[position] {
            crate::text_types::object(text_type, values::field(py, &self.record(), position)?)
        } else {
            values::field(py, &self.record(), position)
        };
        value.map_err(|error| self.about(py, position, error))
    }

    /// The values of the fields at these positions.
    #[inline]
    pub(super) fn tuple<'py>(
        &self,
        py: Python<'py>,
        fields: &[usize],
    ) -> PyResult<Bound<'py, PyTuple>> {
        // All come first: a conversion may run Python, which must not meet a half-made tuple.
        let mut values = smallvec::SmallVec::<[_; 16]>::with_capacity(fields.len());
        for position in fields {
            values.push(self.value(py, *position)?);
        }
        PyTuple::new(py, values.drain(..))
    }

    /// Explains an overflow: stored dates have a wider range than Python's.
    #[cold]
    fn about(&self, py: Python<'_>, position: usize, wrong: PyErr) -> PyErr {
        if !wrong.is_instance_of::<PyOverflowError>(py) {
            return wrong;
        }
        let class = self.class.class();
        let message = format!(
            "cannot read {}.{}: the date is outside Python's range of years 1 to 9999. Read the \
             other fields by name, or read the records as a data frame",
            class.name, class.fields[position].name
        );
        error(py, "FieldError", message)
    }

    fn settled_value<'py>(&self, py: Python<'py>, position: usize) -> PyResult<Bound<'py, PyAny>> {
        let (class, schema) = (self.class.class(), &self.class.schema);
        let field = &class.fields[position];
        let value = match (self.settled(position), self.writer) {
            (None, Some(writer)) => writer.early_autoid(py, *self.handle).map(Value::Unsigned),
            (value, _) => value,
        };
        let Some(value) = value else {
            let message = format!(
                "{}.{} has no value until the commit. Call tx.autoid(row) to assign it now",
                class.name, field.name
            );
            return Err(error(py, "UsageError", message));
        };
        values::to_python(py, schema, &field.ty, value)
    }

    /// The value of a field as it is once its transaction committed; none for an autoid that only
    /// the open transaction can tell.
    fn settled(&self, position: usize) -> Option<Value> {
        let (class, field) = (self.class.class(), FieldId(position as u32));
        let Some(writer) = self.writer else { return Some(self.record().value(field)) };
        if class.autoid == Some(field) && self.handle.is_provisional() {
            let autoid =
                self.record().unsigned(field).or_else(|| writer.committed_autoid(*self.handle));
            return autoid.map(Value::Unsigned);
        }
        let ty = &class.fields[position].ty;
        Some(settled(&self.class.schema, ty, self.record().value(field), writer, false))
    }

    /// The first field that `change` would overwrite although it no longer has the value shown
    /// here. A delete overwrites every field.
    pub(super) fn overtaken(&self, now: &RecordRef<'_>, change: &Change<'_>) -> Option<&str> {
        if self.image == now.image() {
            return None;
        }
        // Different bytes may hold the same values: after a schema change, or for a new record.
        let is_overtaken = |(position, name): (usize, &str)| {
            let is_written = match change {
                Change::Update(fields) => fields.iter().any(|(written, _)| *written == name),
                Change::Count(..) => false,
                Change::Delete => true,
            };
            let Some(now) = now.value_by_name(name).filter(|_| is_written) else { return false };
            self.settled(position).is_none_or(|shown| shown.key_order(&now).is_ne())
        };
        let mut fields = self.class.class().fields.iter().map(|field| &*field.name).enumerate();
        fields.find(|field| is_overtaken(*field)).map(|(_, name)| name)
    }
}

/// Resolves a value's references to records that `writer` inserted, once it has committed. A
/// reference to a record that it deleted again becomes null.
fn settled(
    schema: &Schema,
    ty: &Type,
    value: Value,
    writer: &Transaction,
    is_in_list: bool,
) -> Value {
    match (ty, value) {
        (Type::Ref(class), Value::Ref(reference)) if reference.is_provisional() => {
            match writer.target(Handle::from_reference(*class, reference)) {
                Some(handle) => Value::Ref(handle.reference()),
                None if is_in_list => Value::Ref(Handle::NOTHING),
                None => Value::Null,
            }
        }
        (Type::Struct(id), Value::Struct(values)) => {
            let declared = schema.structure(*id).expect("the dictionary is complete");
            let each = declared.fields.iter().zip(values);
            let each = each.map(|(field, value)| settled(schema, &field.ty, value, writer, false));
            Value::Struct(each.collect())
        }
        (Type::Vector(item) | Type::Array(item, _), Value::List(values)) => {
            let each = values.into_iter().map(|value| settled(schema, item, value, writer, true));
            Value::List(each.collect())
        }
        (_, value) => value,
    }
}
