//! Structs, vectors and arrays as JSON text.
//!
//! Inside of JSON a value has its SQL form, with three exceptions: booleans are `true` and `false`,
//! bytes are hexadecimal text, and numbers that JSON lacks are `"NaN"`, `"inf"` and `"-inf"`.

use std::fmt::Write as _;

use quorate::schema::{FieldDef, Type};
use quorate::{Dictionary, Handle, Value};
use serde_json::Value as Json;

use super::{convert, form, to_sql, widen};
use crate::SqlValue;

pub(crate) fn text(dictionary: &Dictionary, ty: &Type, value: &Value) -> String {
    let mut out = String::new();
    put(dictionary, ty, value, &mut out);
    out
}

/// The error is a sentence without its subject.
pub(crate) fn parse(dictionary: &Dictionary, ty: &Type, text: &str) -> Result<Value, String> {
    let not_json = |error| {
        format!("accepts {}, but the value is not valid JSON: {error}", form(dictionary, ty))
    };
    value(dictionary, ty, &serde_json::from_str(text).map_err(not_json)?)
}

fn put(dictionary: &Dictionary, ty: &Type, value: &Value, out: &mut String) {
    let json: Json = match (ty, value) {
        (Type::Vector(item) | Type::Array(item, _), Value::List(values)) => {
            out.push('[');
            for (at, value) in values.iter().enumerate() {
                out.push_str(if at == 0 { "" } else { "," });
                put(dictionary, item, value, out);
            }
            return out.push(']');
        }
        (Type::Struct(id), Value::Struct(values)) => {
            let fields = &dictionary.structs()[id.0 as usize].fields;
            out.push('{');
            for (at, (field, value)) in fields.iter().zip(values).enumerate() {
                out.extend([if at == 0 { "\"" } else { ",\"" }, &field.name, "\":"]);
                put(dictionary, &field.ty, value, out);
            }
            return out.push('}');
        }
        (_, Value::Struct(_) | Value::List(_) | Value::Ref(Handle::NOTHING)) => Json::Null,
        (_, Value::Boolean(value)) => (*value).into(),
        (_, Value::Unsigned(number)) => (*number).into(),
        (_, Value::Float(number)) => real(widen(*number)),
        (_, Value::Double(number)) => real(*number),
        _ => match to_sql(dictionary, ty, value) {
            SqlValue::Null => Json::Null,
            SqlValue::Integer(number) => number.into(),
            SqlValue::Real(number) => number.into(),
            SqlValue::Text(text) => text.into(),
            SqlValue::Blob(bytes) => hex(&bytes).into(),
        },
    };
    write!(out, "{json}").expect("a string takes all that is written");
}

fn real(number: f64) -> Json {
    if number.is_finite() { number.into() } else { number.to_string().into() }
}

fn value(dictionary: &Dictionary, ty: &Type, json: &Json) -> Result<Value, String> {
    let plain = match (ty, json) {
        (Type::Vector(item) | Type::Array(item, _), Json::Array(items)) => {
            let one = |(at, json)| {
                value(dictionary, item, json).map_err(|why| format!("at [{at}] {why}"))
            };
            return items.iter().enumerate().map(one).collect::<Result<_, _>>().map(Value::List);
        }
        (Type::Struct(id), Json::Object(given)) => {
            let fields = &dictionary.structs()[id.0 as usize].fields;
            if let Some(name) = given.keys().find(|name| fields.iter().all(|f| f.name != **name)) {
                return Err(format!("has no field {name:?}"));
            }
            let one = |field: &FieldDef| match given.get(&field.name) {
                Some(json) => value(dictionary, &field.ty, json)
                    .map_err(|why| format!("at .{} {why}", field.name)),
                None => Ok(dictionary.initial_value(field)),
            };
            return fields.iter().map(one).collect::<Result<_, _>>().map(Value::Struct);
        }
        (_, Json::Array(_)) => {
            return Err(format!("accepts {}, not an array", form(dictionary, ty)));
        }
        (_, Json::Object(_)) => {
            return Err(format!("accepts {}, not an object", form(dictionary, ty)));
        }
        // A great number is text in SQL, which `convert` would bring back here without an end.
        (Type::Struct(_) | Type::Vector(_) | Type::Array(..), Json::Number(number)) => {
            return Err(format!("accepts {}, not {number}", form(dictionary, ty)));
        }
        (Type::Binary(_) | Type::Blob, Json::String(text)) => {
            return from_hex(text).map(Value::Bytes).ok_or("accepts only hexadecimal text".into());
        }
        (Type::Float | Type::Double, Json::String(text)) => {
            text.parse().map_or(text.as_str().into(), SqlValue::Real)
        }
        (_, Json::String(text)) => text.as_str().into(),
        (_, Json::Null) => SqlValue::Null,
        (_, Json::Bool(value)) => (*value).into(),
        (_, Json::Number(number)) => match (number.as_i64(), number.as_u64()) {
            (Some(number), _) => number.into(),
            (_, Some(number)) => number.into(),
            _ => number.as_f64().into(),
        },
    };
    convert(dictionary, ty, &plain)
}

pub(crate) fn hex(bytes: &[u8]) -> String {
    let digit = |half: u8| char::from(b"0123456789ABCDEF"[usize::from(half)]);
    bytes.iter().flat_map(|byte| [digit(byte >> 4), digit(byte & 15)]).collect()
}

fn from_hex(text: &str) -> Option<Vec<u8>> {
    let digit = |byte: &u8| char::from(*byte).to_digit(16);
    let byte = |pair: &[u8]| Some((digit(&pair[0])? << 4 | digit(pair.get(1)?)?) as u8);
    text.as_bytes().chunks(2).map(byte).collect()
}
