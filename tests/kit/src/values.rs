//! Strategies for property tests: records and values of every type.

#![allow(clippy::unwrap_used, reason = "only tests use it")]

use proptest::prelude::*;
use quorate_schema::{ClassDef, Dictionary, FieldDef, Reference, Type, Value};

/// Values equal to the last bit, not-a-number counting as one value.
pub fn same(a: &[Value], b: &[Value]) -> bool {
    format!("{a:?}") == format!("{b:?}")
}

/// Values for each field of a class, its autoid null.
pub fn record(dictionary: &Dictionary, class: &ClassDef) -> BoxedStrategy<Vec<Value>> {
    let fields: Vec<_> = class.fields.iter().map(|field| field_value(dictionary, field)).collect();
    fields.boxed()
}

/// Values of a field, null among them if the field accepts it.
pub fn field_value(dictionary: &Dictionary, field: &FieldDef) -> BoxedStrategy<Value> {
    let some = value(dictionary, &field.ty);
    if field.accepts_null() { prop_oneof![1 => Just(Value::Null), 3 => some].boxed() } else { some }
}

/// Values of a type, the awkward ones among them.
pub fn value(dictionary: &Dictionary, ty: &Type) -> BoxedStrategy<Value> {
    match ty {
        Type::Boolean => any::<bool>().prop_map(Value::Boolean).boxed(),
        Type::Signed(bytes) => {
            let shift = 64 - 8 * u32::from(*bytes);
            let near = (-2_i64..3).boxed();
            prop_oneof![near, any::<i64>().prop_map(move |n| n >> shift), Just(i64::MAX >> shift)]
                .prop_map(Value::Signed)
                .boxed()
        }
        Type::Unsigned(bytes) => {
            let shift = 64 - 8 * u32::from(*bytes);
            prop_oneof![0_u64..3, any::<u64>().prop_map(move |n| n >> shift)]
                .prop_map(Value::Unsigned)
                .boxed()
        }
        Type::Float => prop_oneof![
            any::<u32>().prop_map(f32::from_bits),
            prop::sample::select(vec![0.0, -0.0, 1.0, -1.0, f32::NAN, f32::INFINITY, f32::MIN]),
        ]
        .prop_map(Value::Float)
        .boxed(),
        Type::Double => prop_oneof![
            any::<u64>().prop_map(f64::from_bits),
            prop::sample::select(vec![0.0, -0.0, 1.0, -1.0, f64::NAN, f64::NEG_INFINITY, 5e-324]),
        ]
        .prop_map(Value::Double)
        .boxed(),
        Type::Char(limit) => {
            let limit = *limit as usize;
            text().prop_map(move |text| Value::Text(cut(text, limit))).boxed()
        }
        Type::String => text().prop_map(Value::Text).boxed(),
        Type::Binary(limit) => {
            let limit = limit.map_or(20, |limit| limit as usize);
            prop::collection::vec(byte(), 0..=limit.min(20)).prop_map(Value::Bytes).boxed()
        }
        Type::Blob => prop::collection::vec(any::<u8>(), 0..50).prop_map(Value::Bytes).boxed(),
        Type::Date => prop_oneof![-1_i32..2, any::<i32>()].prop_map(Value::Date).boxed(),
        Type::Time => (0..86_400_000_000_000_u64).prop_map(Value::Time).boxed(),
        Type::DateTime => prop_oneof![-1_i64..2, any::<i64>()].prop_map(Value::DateTime).boxed(),
        Type::Enum(id) => {
            let members = &dictionary.enumeration(*id).unwrap().members;
            let numbers: Vec<i32> = members.iter().map(|(_, number)| *number).collect();
            prop::sample::select(numbers).prop_map(Value::Enum).boxed()
        }
        Type::Struct(id) => {
            let fields = &dictionary.structure(*id).unwrap().fields;
            let fields: Vec<_> =
                fields.iter().map(|field| field_value(dictionary, field)).collect();
            fields.prop_map(Value::Struct).boxed()
        }
        Type::Ref(_) => (0..3_u64, prop_oneof![0..3_u64, Just(Reference::PROVISIONAL)])
            .prop_map(|(id, creation)| Value::Ref(Reference { id, creation }))
            .boxed(),
        Type::Autoid => Just(Value::Null).boxed(),
        Type::Vector(item) => {
            prop::collection::vec(value(dictionary, item), 0..4).prop_map(Value::List).boxed()
        }
        Type::Array(item, count) => prop::collection::vec(value(dictionary, item), *count as usize)
            .prop_map(Value::List)
            .boxed(),
    }
}

/// Texts that often share prefixes, with NUL, non-ASCII and astral characters.
pub fn text() -> BoxedStrategy<String> {
    let char = prop::sample::select(vec!['a', 'b', '\0', '\u{1}', '\u{ff}', 'é', '\u{10ffff}']);
    prop::collection::vec(char, 0..6).prop_map(|chars| chars.into_iter().collect()).boxed()
}

fn byte() -> BoxedStrategy<u8> {
    prop_oneof![Just(0_u8), Just(1), Just(0xFE), Just(0xFF), any::<u8>()].boxed()
}

fn cut(mut text: String, limit: usize) -> String {
    while text.len() > limit {
        text.pop();
    }
    text
}
