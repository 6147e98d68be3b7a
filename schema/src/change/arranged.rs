//! A program's structs in data whose structs have more fields or another order, because other
//! programs use the data too. Their fields are found by name, as the fields of classes are.

use crate::{Dictionary, Type, Value};

/// Turns the value of a field of this type from one arrangement to the other.
pub type Arrange = fn(Value, &Type, &Dictionary) -> Value;

/// A field of a derived struct. For generated code.
#[derive(Clone, Copy, Debug)]
pub struct StructField {
    /// Its name.
    pub name: &'static str,
    /// [`Field::from_data`](crate::typed::Field::from_data) of its type.
    pub from_data: Arrange,
    /// [`Field::for_data`](crate::typed::Field::for_data) of its type.
    pub for_data: Arrange,
}

/// The struct with these fields, made from a struct of the data. If the data's struct lacks one of
/// them, the result is not a valid value of the application's type. For generated code.
pub fn struct_from_data(
    value: Value,
    ty: &Type,
    dictionary: &Dictionary,
    fields: &[StructField],
) -> Value {
    let (Value::Struct(mut values), Type::Struct(id)) = (value, ty) else { return Value::Null };
    let declared = &dictionary.structs()[id.0 as usize].fields;
    let take = |field: &StructField| {
        let at = declared.iter().position(|declared| declared.name == field.name)?;
        let value = std::mem::replace(values.get_mut(at)?, Value::Null);
        Some((field.from_data)(value, &declared[at].ty, dictionary))
    };
    Value::Struct(fields.iter().map(take).collect::<Option<_>>().unwrap_or_default())
}

/// The struct as the data has it, from one with these fields. Fields that the application does not
/// know have the values of a new record. For generated code.
pub fn struct_for_data(
    value: Value,
    ty: &Type,
    dictionary: &Dictionary,
    fields: &[StructField],
) -> Value {
    let (Value::Struct(values), Type::Struct(id)) = (value, ty) else { return Value::Null };
    let declared = &dictionary.structs()[id.0 as usize].fields;
    let mut arranged: Vec<Value> =
        declared.iter().map(|field| dictionary.initial_value(field)).collect();
    for (field, value) in fields.iter().zip(values) {
        let at = declared.iter().position(|declared| declared.name == field.name);
        let Some(at) = at else { return Value::Struct(Vec::new()) };
        arranged[at] = (field.for_data)(value, &declared[at].ty, dictionary);
    }
    Value::Struct(arranged)
}

/// The items of a vector or array, each arranged.
pub(crate) fn items(value: Value, ty: &Type, dictionary: &Dictionary, arrange: Arrange) -> Value {
    match (value, ty) {
        (Value::List(values), Type::Vector(item) | Type::Array(item, _)) => {
            Value::List(values.into_iter().map(|value| arrange(value, item, dictionary)).collect())
        }
        (value, _) => value,
    }
}
