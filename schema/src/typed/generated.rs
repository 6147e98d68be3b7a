//! The functions that derived code calls to write defaults and to read and write fields.

use super::{Field, FieldPlace};
use crate::ddl::quoted;
use crate::{ClassDef, Dictionary, FieldId, RecordRef, Value, ValueError};

/// A value as DDL writes it, for a default that is a constant or enum member of the application.
/// For generated code. A value that has no literal becomes text that the parser refuses.
pub fn literal<T: Field>(value: &T) -> String {
    match value.to_value() {
        Value::Null => "null".to_owned(),
        Value::Boolean(value) => value.to_string(),
        Value::Signed(number) | Value::DateTime(number) => number.to_string(),
        Value::Unsigned(number) | Value::Time(number) => number.to_string(),
        Value::Date(number) | Value::Enum(number) => number.to_string(),
        Value::Float(number) => format!("{number:?}"),
        Value::Double(number) => format!("{number:?}"),
        Value::Text(text) => quoted(&text),
        Value::Bytes(bytes) => quoted(&String::from_utf8_lossy(&bytes)),
        other @ (Value::Struct(_) | Value::List(_) | Value::Ref(_)) => {
            format!("[{}]", other.describe())
        }
    }
}

/// Reads the field of a record that is expected at this place under this name. For generated code.
///
/// Inlined, so that the name is a constant, which is compared without a call.
#[inline(always)]
pub fn read_field<T: Field<K>, K>(
    record: &RecordRef<'_>,
    position: u32,
    name: &str,
) -> Result<T, ValueError> {
    let id = match record.class().fields.get(position as usize) {
        Some(field) if field.name == name => FieldId(position),
        _ => field_named(record.class(), name)?,
    };
    match T::read_in_place(&FieldPlace::new(record.layout(), id), record.image()) {
        Some(value) => Ok(value),
        None => read_value(record, id),
    }
}

pub(super) fn field_named(class: &ClassDef, name: &str) -> Result<FieldId, ValueError> {
    let unknown = || ValueError::UnknownField { class: class.name.clone(), field: name.to_owned() };
    class.field(name).map(|(id, _)| id).ok_or_else(unknown)
}

/// Reads a field of any type through a [`Value`].
#[inline(never)]
pub(super) fn read_value<T: Field<K>, K>(
    record: &RecordRef<'_>,
    id: FieldId,
) -> Result<T, ValueError> {
    let (class, mut value) = (record.class(), record.value(id));
    if T::HAS_STRUCTS {
        value = T::from_data(value, &class.fields[id.0 as usize].ty, record.dictionary());
    }
    T::from_value(value)
        .map_err(|value| not_in_program(class, id, std::any::type_name::<T>(), &value))
}

/// The error for a field whose value the program's type cannot hold.
#[cold]
pub(super) fn not_in_program(
    class: &ClassDef,
    id: FieldId,
    expected: &'static str,
    value: &Value,
) -> ValueError {
    let place = format!("{}.{}", class.name, class.fields[id.0 as usize].name);
    if class.autoid == Some(id) && value.is_null() {
        return ValueError::AutoidUnassigned { place };
    }
    ValueError::NotInProgram { place, expected, got: value.describe() }
}

/// The value of the field of this name for a record of `class`. For generated code.
pub fn value_for<T: Field<K>, K>(
    value: &T,
    name: &str,
    class: &ClassDef,
    dictionary: &Dictionary,
) -> Value {
    match class.field(name).filter(|_| T::HAS_STRUCTS) {
        Some((_, field)) => T::for_data(value.to_value(), &field.ty, dictionary),
        None => value.to_value(),
    }
}

/// Takes the next field of a struct. For generated code.
pub fn next_field<T: Field<K>, K>(values: &mut impl Iterator<Item = Value>) -> Result<T, Value> {
    T::from_value(values.next().unwrap_or(Value::Null))
}
