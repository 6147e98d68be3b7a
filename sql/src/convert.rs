//! The SQL form of each type of the schema language, in both directions.
//!
//! A value that is read and written again is the same value, but for NaN, which SQL has as NULL.
//! A conversion that would lose something is refused, but for the rounding of real numbers.

pub(crate) mod json;

use std::borrow::Cow;
use std::ops::RangeInclusive;

use quorate::forks::floats::with_standard_floats;
use quorate::schema::calendar::{date_text, time_text};
use quorate::schema::{FieldDef, FieldId, RecordRef, TextType, Type};
use quorate::{Dictionary, Reference, Value};

use crate::{Error, ErrorKind, SqlValue, calendar};

/// The type that SQL shows for a field, as in `PRAGMA table_info`.
pub fn declared_type(ty: &Type) -> Cow<'static, str> {
    Cow::Borrowed(match ty {
        Type::Boolean => "BOOLEAN",
        Type::Signed(8) | Type::Autoid => "INTEGER",
        Type::Signed(bytes) => return format!("SINT{bytes}").into(),
        Type::Unsigned(bytes) => return format!("UINT{bytes}").into(),
        Type::Float => "FLOAT4",
        Type::Double => "REAL",
        Type::Char(bytes) => return format!("VARCHAR({bytes})").into(),
        Type::String | Type::Enum(_) | Type::Ref(_) => "TEXT",
        Type::Binary(_) | Type::Blob => "BLOB",
        Type::Date => "DATE",
        Type::Time => "TIME",
        Type::DateTime => "DATETIME",
        Type::Struct(_) | Type::Vector(_) | Type::Array(..) => "JSON",
    })
}

/// The SQL type of a `uuid` or `decimal`. `UUID` and `DECIMAL` were released with other meanings,
/// and `TEXT` in the name keeps SQLite from making doubles of the values.
pub(crate) fn text_type_name(text_type: TextType) -> &'static str {
    if text_type == TextType::Uuid { "UUID_TEXT" } else { "DECIMAL_TEXT" }
}

/// What a column of this SQL type holds, if it is a `uuid` or `decimal`.
pub fn declared_text_type(declared: &str) -> Option<TextType> {
    let mut all = [TextType::Uuid, TextType::Decimal].into_iter();
    all.find(|it| text_type_name(*it).eq_ignore_ascii_case(declared))
}

/// The SQL form of a value of a field of type `ty`.
pub fn to_sql<'a>(dictionary: &'a Dictionary, ty: &Type, value: &'a Value) -> SqlValue<'a> {
    match value {
        Value::Null => SqlValue::Null,
        Value::Boolean(value) => (*value).into(),
        Value::Signed(number) => (*number).into(),
        Value::Unsigned(number) => (*number).into(),
        Value::Float(number) => real(with_standard_floats(|| widen(*number))),
        Value::Double(number) => real(*number),
        Value::Text(text) => text.as_str().into(),
        Value::Bytes(bytes) => bytes.as_slice().into(),
        Value::Date(days) => date_text(*days).into(),
        Value::Time(time_ns) => time_text(*time_ns).into(),
        Value::DateTime(time_ns) => calendar::datetime_text(*time_ns).into(),
        Value::Enum(number) => member(dictionary, ty, *number),
        Value::Ref(reference) => reference_text(*reference).into(),
        Value::Struct(_) | Value::List(_) => json::text(dictionary, ty, value).into(),
    }
}

/// The value that `field` gets for a SQL value, as by `INSERT`.
///
/// Text is read as a number, date, member or JSON where the field wants one. `NULL` gives
/// [`Value::Null`] for any field: the engine checks that, and lengths, when the record is written.
///
/// # Errors
///
/// [`ErrorKind::Value`], with the field's name and the form that it takes.
pub fn to_value(
    dictionary: &Dictionary,
    field: &FieldDef,
    value: &SqlValue<'_>,
) -> Result<Value, Error> {
    convert(dictionary, &field.ty, value).map_err(|why| misfit(&field.name, &why))
}

pub(crate) fn misfit(place: &str, why: &str) -> Error {
    Error::new(ErrorKind::Value, format!("{place} {why}"))
}

/// As [`to_value`]; the error is a sentence without its subject.
pub(crate) fn convert(
    dictionary: &Dictionary,
    ty: &Type,
    value: &SqlValue<'_>,
) -> Result<Value, String> {
    let converted = match (ty, value) {
        (_, SqlValue::Null) => Some(Value::Null),
        (Type::Struct(_) | Type::Vector(_) | Type::Array(..), SqlValue::Text(text)) => {
            return json::parse(dictionary, ty, text);
        }
        (Type::Boolean, SqlValue::Text(text)) if text.eq_ignore_ascii_case("true") => {
            Some(Value::Boolean(true))
        }
        (Type::Boolean, SqlValue::Text(text)) if text.eq_ignore_ascii_case("false") => {
            Some(Value::Boolean(false))
        }
        (Type::Boolean | Type::Signed(_) | Type::Unsigned(_) | Type::Autoid, value) => {
            whole_number(value).and_then(|number| integer(ty, number))
        }
        (Type::Double, value) => with_standard_floats(|| real_number(value)).map(Value::Double),
        (Type::Float, value) => with_standard_floats(|| {
            real_number(value)
                .filter(|number| (*number as f32).is_finite() == number.is_finite())
                .map(|number| Value::Float(number as f32))
        }),
        (Type::Char(_) | Type::String, SqlValue::Integer(number)) => {
            Some(Value::Text(number.to_string()))
        }
        (Type::Char(_) | Type::String, SqlValue::Real(number)) => {
            Some(Value::Text(format!("{number:?}")))
        }
        (Type::Binary(_) | Type::Blob, SqlValue::Blob(bytes)) => Some(Value::Bytes(bytes.to_vec())),
        (Type::Enum(id), SqlValue::Integer(number)) => i32::try_from(*number)
            .ok()
            .filter(|number| dictionary.enumeration(*id).and_then(|e| e.member(*number)).is_some())
            .map(Value::Enum),
        (_, SqlValue::Text(text)) => from_text(dictionary, ty, text),
        _ => None,
    };
    converted.ok_or_else(|| format!("accepts {}, not {}", form(dictionary, ty), describe(value)))
}

/// The truth value of a word in an imported file. Conditions read the same words.
pub fn boolean_word(text: &str) -> Option<bool> {
    let is_among = |words: &str| words.split(' ').any(|word| word.eq_ignore_ascii_case(text));
    let is_true = is_among("true t yes y on 1 wahr vrai");
    (is_true || is_among("false f no n off 0 falsch faux")).then_some(is_true)
}

/// The value of a type whose SQL form is text, JSON aside.
pub(crate) fn from_text(dictionary: &Dictionary, ty: &Type, text: &str) -> Option<Value> {
    match ty {
        Type::Char(_) | Type::String => Some(Value::Text(text.to_owned())),
        Type::Date => calendar::parse_date(text).map(Value::Date),
        Type::Time => calendar::parse_time(text).map(Value::Time),
        Type::DateTime => calendar::parse_datetime(text).map(Value::DateTime),
        Type::Enum(id) => dictionary.enumeration(*id)?.number(text).map(Value::Enum),
        Type::Ref(_) => parse_reference(text).map(Value::Ref),
        _ => None,
    }
}

/// The SQL form of a field, read in place where the type allows it.
#[inline(always)]
pub(crate) fn read<'a>(record: RecordRef<'a>, field: FieldId, ty: &Type) -> SqlValue<'a> {
    match ty {
        Type::Signed(_) => record.signed(field).into(),
        Type::Unsigned(_) | Type::Autoid => record.unsigned(field).into(),
        Type::Double => record.double(field).map_or(SqlValue::Null, real),
        Type::Char(_) | Type::String => record.text(field).into(),
        Type::Binary(_) | Type::Blob => record.bytes(field).into(),
        Type::Boolean => record.boolean(field).into(),
        Type::Enum(_) => {
            let name = |number| member(record.dictionary(), ty, number);
            record.enumeration(field).map_or(SqlValue::Null, name)
        }
        _ => read_copy(record, field, ty),
    }
}

#[inline(never)]
fn read_copy(record: RecordRef<'_>, field: FieldId, ty: &Type) -> SqlValue<'static> {
    to_sql(record.dictionary(), ty, &record.value(field)).into_owned()
}

/// The numbers of a type that SQL has as integers.
#[inline]
pub(crate) fn integer_range(ty: &Type) -> Option<RangeInclusive<i128>> {
    match ty {
        Type::Boolean => Some(0..=1),
        Type::Signed(bytes) => Some(-(1 << (8 * bytes - 1))..=(1 << (8 * bytes - 1)) - 1),
        Type::Unsigned(bytes) => Some(0..=(1 << (8 * bytes)) - 1),
        Type::Autoid => Some(0..=u64::MAX.into()),
        _ => None,
    }
}

/// The number as a value of an integer type, if it fits.
#[inline]
pub(crate) fn integer(ty: &Type, number: i128) -> Option<Value> {
    integer_range(ty)?.contains(&number).then_some(match ty {
        Type::Boolean => Value::Boolean(number == 1),
        Type::Signed(_) => Value::Signed(number as i64),
        _ => Value::Unsigned(number as u64),
    })
}

/// The double with the same shortest digits, so that a `float` written as 0.1 equals 0.1 in SQL.
pub(crate) fn widen(number: f32) -> f64 {
    let short = format!("{number:e}").parse().ok();
    short.filter(|short: &f64| *short as f32 == number).unwrap_or(number.into())
}

pub(crate) fn reference_text(reference: Reference) -> String {
    match reference.is_provisional() {
        true => format!("{}@new", reference.id),
        false => format!("{}@{}", reference.id, reference.creation),
    }
}

pub(crate) fn parse_reference(text: &str) -> Option<Reference> {
    let (id, creation) = text.split_once('@')?;
    let creation =
        if creation == "new" { Reference::PROVISIONAL } else { creation.parse().ok()? };
    Some(Reference { id: id.parse().ok()?, creation })
}

fn real(number: f64) -> SqlValue<'static> {
    if number.is_nan() { SqlValue::Null } else { SqlValue::Real(number) }
}

fn member<'a>(dictionary: &'a Dictionary, ty: &Type, number: i32) -> SqlValue<'a> {
    let Type::Enum(id) = ty else { return number.into() };
    let name = dictionary.enumeration(*id).and_then(|members| members.member(number));
    name.map_or(number.into(), SqlValue::from)
}

fn whole_number(value: &SqlValue<'_>) -> Option<i128> {
    // From 2^63 on, a real number is most likely a literal that SQLite has rounded.
    let whole = |number: f64| {
        (number.fract() == 0.0 && number.abs() < 2_f64.powi(63)).then_some(number as i128)
    };
    match value {
        SqlValue::Integer(number) => Some((*number).into()),
        SqlValue::Text(text) => text.trim_ascii().parse().ok().or(whole(real_number(value)?)),
        _ => whole(real_number(value)?),
    }
}

pub(crate) fn real_number(value: &SqlValue<'_>) -> Option<f64> {
    match value {
        SqlValue::Integer(number) => Some(*number as f64),
        SqlValue::Real(number) => Some(*number),
        // Rust reads "nan" and "infinity" too, which are words to SQL.
        SqlValue::Text(text) if text.bytes().any(|byte| byte.is_ascii_digit()) => {
            text.trim_ascii().parse().ok()
        }
        _ => None,
    }
}

/// The values that a type takes, for messages.
pub(crate) fn form(dictionary: &Dictionary, ty: &Type) -> String {
    match ty {
        Type::Boolean => "0, 1, 'true' or 'false'".into(),
        Type::Signed(8) => "an integer".into(),
        Type::Unsigned(8) | Type::Autoid => {
            format!("an integer from 0 to {} (as text above {})", u64::MAX, i64::MAX)
        }
        Type::Signed(_) | Type::Unsigned(_) => {
            let range = integer_range(ty).expect("the type is one of integers");
            format!("an integer from {} to {}", range.start(), range.end())
        }
        Type::Float => "a number that fits 32 bits".into(),
        Type::Double => "a number".into(),
        Type::Char(_) | Type::String => "text".into(),
        Type::Binary(_) | Type::Blob => "a blob, such as x'C0FFEE'".into(),
        Type::Date => "a date, such as '2024-02-29'".into(),
        Type::Time => "a time, such as '13:05:00'".into(),
        Type::DateTime => "a datetime from 1677 to 2262, such as '2024-02-29 13:05:00'".into(),
        Type::Enum(id) => {
            const SHOWN: usize = 8;
            let members = &dictionary.enums()[id.0 as usize].members;
            let names: Vec<&str> = members.iter().take(SHOWN).map(|(name, _)| &**name).collect();
            let more = if members.len() > SHOWN { ", ..." } else { "" };
            format!("a member of {} ({}{more})", ty.display(dictionary), names.join(", "))
        }
        Type::Ref(id) => {
            format!("the _ref of a row of {}", dictionary.classes()[id.0 as usize].name)
        }
        Type::Struct(_) => format!("a JSON object with the fields of {}", ty.display(dictionary)),
        Type::Vector(_) | Type::Array(..) => format!("a JSON array ({})", ty.display(dictionary)),
    }
}

pub(crate) fn describe(value: &SqlValue<'_>) -> String {
    match value {
        SqlValue::Null => "NULL".into(),
        SqlValue::Integer(number) => number.to_string(),
        SqlValue::Real(number) => format!("{number:?}"),
        SqlValue::Text(text) if text.len() <= 48 => format!("the text {text:?}"),
        SqlValue::Text(text) => format!("a text of {} bytes", text.len()),
        SqlValue::Blob(bytes) => format!("a blob of {} bytes", bytes.len()),
    }
}
