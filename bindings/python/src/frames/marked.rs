//! Arrow's decimals, integers and UUIDs as the text that a `decimal` or `uuid` field takes.
//!
//! The engine checks that text and gives it the stored spelling. Floats are not converted, because
//! their digits are not exact.

use std::fmt::Display;

use arrow_array::cast::AsArray;
use arrow_array::types::{
    Decimal32Type, Decimal64Type, Decimal128Type, Decimal256Type, Int8Type, Int16Type, Int32Type,
    Int64Type, UInt8Type, UInt16Type, UInt32Type, UInt64Type,
};
use arrow_array::{Array, ArrowPrimitiveType};
use arrow_schema::DataType;
use quorate::Value;
use quorate::schema::{Dictionary, TextType, Type};

use crate::text_types;

/// The values in these rows, which are not null; none for any other field or column.
pub(super) fn read(
    schema: &Dictionary,
    ty: &Type,
    column: &dyn Array,
    rows: &[usize],
) -> Option<Vec<Value>> {
    if *ty != Type::String {
        return None;
    }
    match (text_types::of_field(schema, ty)?, column.data_type()) {
        (TextType::Decimal, _) => decimals(column, rows),
        (TextType::Uuid, DataType::FixedSizeBinary(16)) => {
            let bytes = |row: &usize| column.as_fixed_size_binary().value(*row).try_into().ok();
            let text = |bytes| Value::Text(format!("{:032x}", u128::from_be_bytes(bytes)));
            rows.iter().map(|row| bytes(row).map(text)).collect()
        }
        _ => None,
    }
}

fn decimals(column: &dyn Array, rows: &[usize]) -> Option<Vec<Value>> {
    Some(match *column.data_type() {
        DataType::Decimal32(_, scale) => scaled::<Decimal32Type>(column, rows, scale),
        DataType::Decimal64(_, scale) => scaled::<Decimal64Type>(column, rows, scale),
        DataType::Decimal128(_, scale) => scaled::<Decimal128Type>(column, rows, scale),
        DataType::Decimal256(_, scale) => scaled::<Decimal256Type>(column, rows, scale),
        DataType::Int8 => scaled::<Int8Type>(column, rows, 0),
        DataType::Int16 => scaled::<Int16Type>(column, rows, 0),
        DataType::Int32 => scaled::<Int32Type>(column, rows, 0),
        DataType::Int64 => scaled::<Int64Type>(column, rows, 0),
        DataType::UInt8 => scaled::<UInt8Type>(column, rows, 0),
        DataType::UInt16 => scaled::<UInt16Type>(column, rows, 0),
        DataType::UInt32 => scaled::<UInt32Type>(column, rows, 0),
        DataType::UInt64 => scaled::<UInt64Type>(column, rows, 0),
        _ => return None,
    })
}

fn scaled<T>(column: &dyn Array, rows: &[usize], scale: i8) -> Vec<Value>
where
    T: ArrowPrimitiveType<Native: Display>,
{
    let (numbers, exponent) = (column.as_primitive::<T>(), -i16::from(scale));
    rows.iter().map(|row| Value::Text(format!("{}e{exponent}", numbers.value(*row)))).collect()
}
