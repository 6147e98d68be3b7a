//! Values of the schema's types, from and to the data of files.
//!
//! A reference is written as the unique key of its record, because the place of a record means
//! nothing in another database.

use quorate::message::Message;
use quorate::schema::{
    ClassDef, ClassId, FieldDef, FieldId, IndexDef, IndexPart, RecordRef, TextType, Type, calendar,
};
use quorate::{Dictionary, Handle, Reference, Transaction, Value};
use quorate_sql::SqlValue;

use super::dates::{self, Order, Reading};
use super::datum::{Datum, cited};
use super::numbers::{self, Decimal};
use super::{json, listed};
use crate::names;

/// The way in which a column spells its values.
#[derive(Clone, Copy)]
pub(super) struct Style {
    pub(super) decimal: Decimal,
    pub(super) dates: Reading,
    /// For times without an offset.
    pub(super) offset_s: i64,
}

impl Style {
    /// The numbers of JSON have a decimal point, whatever the texts beside them have.
    fn decimal_of(self, datum: &Datum) -> Decimal {
        if matches!(datum, Datum::Number(_)) { Decimal::Point } else { self.decimal }
    }
}

/// The words by which R, spreadsheets and databases say that a number or date is missing.
pub(super) fn means_null(text: &str) -> bool {
    ["na", "n/a", "#n/a", "null", "none", "nat", "-"].iter().any(|w| text.eq_ignore_ascii_case(w))
}

/// Whether a datum holds no value for a field.
pub(super) fn is_empty(field: &FieldDef, datum: &Datum) -> bool {
    match (datum, &field.ty) {
        (Datum::Missing | Datum::Null, _) => true,
        (Datum::Cell { text, is_quoted: false }, _) if text.is_empty() => true,
        (_, Type::String | Type::Char(_) | Type::Ref(_)) => false,
        (Datum::Cell { text, .. } | Datum::Text(text), ty) => {
            text.trim().is_empty() || (!matches!(ty, Type::Enum(_)) && means_null(text.trim()))
        }
        _ => false,
    }
}

/// The value of a field. An error says why the datum does not fit.
pub(super) fn field_value(
    transaction: &Transaction<'_>,
    field: &FieldDef,
    datum: &Datum,
    style: Style,
) -> Result<Value, Message> {
    let is_text = matches!(field.ty, Type::String | Type::Char(_));
    match (datum, &field.default) {
        _ if !is_empty(field, datum) => value(transaction, &field.ty, datum, style),
        (Datum::Missing, Some(_)) => Ok(transaction.dictionary().initial_value(field)),
        _ if field.accepts_null() => Ok(Value::Null),
        (Datum::Cell { .. }, _) if is_text => Ok(Value::Text(String::new())),
        (_, Some(_)) => Ok(transaction.dictionary().initial_value(field)),
        (Datum::Missing, None) if is_text || matches!(field.ty, Type::Vector(_)) => {
            Ok(transaction.dictionary().initial_value(field))
        }
        _ => Err(needs_value(field)),
    }
}

/// The value of an IP address; none for a datum that looks like none. Its points never count as
/// those between thousands.
pub(super) fn address(field: &FieldDef, datum: &Datum) -> Option<Result<Value, Message>> {
    let text = datum.text();
    let wrong = || {
        Message::new(format!("{} is not an IP address that {} can hold", cited(&text), field.name))
    };
    let is_like_one = text.contains(':') || text.matches('.').count() > 1;
    is_like_one.then(|| quorate_sql::address_value(&field.ty, text.trim()).ok_or_else(wrong))
}

/// The value of a `uuid` or `decimal` field. Unlike plain text, it is never the empty text.
pub(super) fn typed_text(
    field: &FieldDef,
    text_type: TextType,
    datum: &Datum,
    style: Style,
) -> Result<Value, Message> {
    let text = datum.text();
    let text = text.trim();
    if text.is_empty() || matches!(datum, Datum::Missing | Datum::Null) || means_null(text) {
        return match &field.default {
            Some(default) if *datum == Datum::Missing || !field.nullable => Ok(default.clone()),
            _ if field.nullable => Ok(Value::Null),
            _ => Err(needs_value(field)),
        };
    }
    let plain = match text_type {
        TextType::Decimal => numbers::plain(text, style.decimal_of(datum)),
        _ => Some(text.to_owned()),
    };
    let wrong = || Message::new(format!("{} is not a {}", cited(text), text_type.word()));
    plain.and_then(|it| text_type.stored(&it)).map(Value::Text).ok_or_else(wrong)
}

fn needs_value(field: &FieldDef) -> Message {
    format!("{} needs a value: it cannot be null and has no default", field.name).into()
}

/// The value of a `NUMERIC` field, unless the datum was rounded to give it.
pub(super) fn exact(
    field: &FieldDef,
    datum: &Datum,
    style: Style,
    value: Value,
) -> Result<Value, Message> {
    if let Some(plain) = numbers::plain(datum.text().trim(), style.decimal_of(datum)) {
        quorate_sql::expect_exact(&SqlValue::Text(plain.into()), &value)
            .map_err(|why| why.after(format_args!("{} ", field.name)))?;
    }
    Ok(value)
}

fn value(
    transaction: &Transaction<'_>,
    ty: &Type,
    datum: &Datum,
    style: Style,
) -> Result<Value, Message> {
    let whole_text = datum.text();
    let text = whole_text.trim();
    let no = |what: &str| Message::new(format!("{} is not {what}", cited(text)));
    match ty {
        Type::Char(limit) | Type::Binary(Some(limit)) => {
            let is_text = matches!(ty, Type::Char(_));
            let any = value(
                transaction,
                if is_text { &Type::String } else { &Type::Blob },
                datum,
                style,
            )?;
            let length =
                if let Value::Bytes(bytes) = &any { bytes.len() } else { whole_text.len() };
            let too_long = || {
                Message::new(format!("{} has {length} bytes, but only {limit} fit", cited(text)))
            };
            if length > *limit as usize { Err(too_long()) } else { Ok(any) }
        }
        Type::String => Ok(Value::Text(whole_text.into_owned())),
        Type::Binary(None) | Type::Blob => {
            bytes(text).map(Value::Bytes).ok_or_else(|| no("bytes in hexadecimal, such as \\x00ff"))
        }
        Type::Boolean => {
            quorate_sql::boolean_word(text).map(Value::Boolean).ok_or_else(|| no("true or false"))
        }
        Type::Signed(_) | Type::Unsigned(_) | Type::Autoid | Type::Float | Type::Double => {
            number(ty, text, style.decimal_of(datum))
        }
        Type::Date | Type::Time | Type::DateTime => temporal(ty, text, style),
        Type::Enum(id) => {
            let members = &transaction.dictionary().enums()[id.0 as usize].members;
            let names: Vec<&str> = members.iter().map(|(name, _)| name.as_str()).collect();
            let numbered = || members.iter().position(|(_, number)| text.parse() == Ok(*number));
            // `In Progress` means `in_progress`, but `A+` and `A-` do not mean `A`.
            let is_words = text
                .split([' ', '_', '-'])
                .all(|word| !word.is_empty() && word.chars().all(quorate::schema::is_name_char));
            let found = names::find(&names, text).filter(|at| is_words || names[*at] == text);
            let found = found.or_else(numbered);
            let all = || no(&format!("one of {}", listed(names.iter().copied())));
            found.map(|at| Value::Enum(members[at].1)).ok_or_else(all)
        }
        Type::Ref(class) => referred(transaction, *class, datum, style),
        Type::Struct(_) | Type::Vector(_) | Type::Array(..) => {
            // JSON inside a cell does not follow the habits of the sheet around it.
            let style = Style { decimal: Decimal::Point, ..style };
            nested(transaction, ty, &structured(datum)?, style)
        }
    }
}

fn structured(datum: &Datum) -> Result<Datum, String> {
    match datum {
        Datum::Cell { text, .. } | Datum::Text(text) => {
            json::parse(text).map_err(|error| format!("{} is not JSON ({error})", cited(text)))
        }
        other => Ok(other.clone()),
    }
}

fn nested(
    transaction: &Transaction<'_>,
    ty: &Type,
    datum: &Datum,
    style: Style,
) -> Result<Value, Message> {
    let style = Style { dates: Reading { order: Order::Ymd, is_chosen: false }, ..style };
    match (ty, datum) {
        (Type::Array(_, count), Datum::List(items)) if items.len() != *count as usize => {
            Err(format!("the list has {} values, but the field needs {count}", items.len()).into())
        }
        (Type::Vector(item) | Type::Array(item, _), Datum::List(items)) => {
            let one = |datum: &Datum| match (datum, &**item) {
                (Datum::Null, Type::Ref(_)) => Ok(Value::Null),
                (Datum::Null, _) => Err(Message::new("a list cannot hold null")),
                _ => value(transaction, item, datum, style),
            };
            items.iter().map(one).collect::<Result<_, _>>().map(Value::List)
        }
        (Type::Struct(id), Datum::Object(members)) => {
            let fields = &transaction.dictionary().structs()[id.0 as usize].fields;
            let names: Vec<&str> = fields.iter().map(|field| field.name.as_str()).collect();
            let mut given = vec![&Datum::Missing; fields.len()];
            for (key, member) in members {
                let unknown = || format!("the struct has no field {}", cited(key));
                let at = names::find(&names, key).ok_or_else(unknown)?;
                if *std::mem::replace(&mut given[at], member) != Datum::Missing {
                    return Err(format!("two keys map to the struct's field {}", names[at]).into());
                }
            }
            let values = fields.iter().zip(given);
            let values = values.map(|(field, datum)| field_value(transaction, field, datum, style));
            values.collect::<Result<_, _>>().map(Value::Struct)
        }
        (Type::Struct(_), _) => {
            Err(format!("{} is not a JSON object", cited(&datum.text())).into())
        }
        _ => Err(format!("{} is not a JSON array", cited(&datum.text())).into()),
    }
}

fn bytes(text: &str) -> Option<Vec<u8>> {
    let digits = text.strip_prefix("\\x").or_else(|| text.strip_prefix("0x"))?.as_bytes();
    let digit = |byte: &u8| char::from(*byte).to_digit(16);
    digits
        .chunks(2)
        .map(|pair| Some((digit(&pair[0])? * 16 + digit(pair.get(1)?)?) as u8))
        .collect()
}

fn number(ty: &Type, text: &str, decimal: Decimal) -> Result<Value, Message> {
    let no = |what: &str| Message::new(format!("{} is not {what}", cited(text)));
    let plain = numbers::plain(text, decimal).ok_or_else(|| match decimal {
        _ if !numbers::is_number(text) => no("a number"),
        Decimal::Point => no("a number with a decimal point (see --decimal)"),
        Decimal::Comma => no("a number with a decimal comma (see --decimal)"),
    })?;
    let has_digits = plain.contains(|char: char| char.is_ascii_digit());
    let (least, most) = match ty {
        Type::Float => {
            let real = plain.parse::<f32>().ok().filter(|real| real.is_finite() || !has_digits);
            return real.map(Value::Float).ok_or_else(|| no("in the range of a float"));
        }
        Type::Double => {
            let real = plain.parse::<f64>().ok().filter(|real| real.is_finite() || !has_digits);
            return real.map(Value::Double).ok_or_else(|| no("in the range of a double"));
        }
        Type::Signed(bytes) => (-1_i128 << (8 * bytes - 1), (1_i128 << (8 * bytes - 1)) - 1),
        Type::Unsigned(bytes) => (0, (1_i128 << (8 * bytes)) - 1),
        _ => (0, u64::MAX.into()),
    };
    match numbers::whole(&plain).filter(|whole| (least..=most).contains(whole)) {
        Some(whole) if least < 0 => Ok(Value::Signed(whole as i64)),
        Some(whole) => Ok(Value::Unsigned(whole as u64)),
        None => Err(no(&format!("a whole number from {least} to {most}"))),
    }
}

fn temporal(ty: &Type, text: &str, style: Style) -> Result<Value, Message> {
    let no = |what: &str| Message::new(format!("{} is not {what}", cited(text)));
    if *ty == Type::Time {
        return dates::time(text).map(Value::Time).ok_or_else(|| no("a time such as 14:30:00"));
    }
    let Some(moment) = dates::moment(text, style.dates) else {
        let chosen = |order| dates::moment(text, Reading { order, is_chosen: true }).is_some();
        return Err(match style.dates.is_chosen {
            true => no("a date in the order set by --dates"),
            false if [Order::Dmy, Order::Mdy].into_iter().any(chosen) => {
                no("an unambiguous date").advise("Pass --dates dmy, mdy or ymd")
            }
            false => no("a date such as 2024-12-31 or 2024-12-31 14:30:00+01:00"),
        });
    };
    if *ty == Type::DateTime {
        let utc = moment.utc_ns(style.offset_s);
        return utc.map(Value::DateTime).ok_or_else(|| no("between the years 1677 and 2262"));
    }
    let days = moment.days.try_into().ok().filter(|_| moment.time_ns.unwrap_or(0) == 0);
    days.map(Value::Date).ok_or_else(|| no("a plain date, and the field cannot hold a time of day"))
}

/// The first unique index whose keys are the same in every database.
pub(crate) fn portable_key<'d>(
    dictionary: &Dictionary,
    class: &'d ClassDef,
) -> Option<&'d IndexDef> {
    let is_portable =
        |part| !matches!(part_type(dictionary, class, part), Type::Ref(_) | Type::Autoid);
    // Its parts must be single values, which a row without elements lacks.
    let is_single = |index: &&IndexDef| {
        let is_list =
            |part| matches!(part_type(dictionary, class, part), Type::Vector(_) | Type::Array(..));
        !index.parts.iter().any(is_list)
    };
    class
        .indexes
        .iter()
        .filter(is_single)
        .find(|index| index.unique && index.parts.iter().all(is_portable))
}

fn part_type<'d>(dictionary: &'d Dictionary, class: &'d ClassDef, part: &IndexPart) -> &'d Type {
    let outer = &class.fields[part.path[0].0 as usize].ty;
    part.path[1..].iter().fold(outer, |ty, field| match ty {
        Type::Struct(id) => &dictionary.structs()[id.0 as usize].fields[field.0 as usize].ty,
        other => other,
    })
}

fn referred(
    transaction: &Transaction<'_>,
    class: ClassId,
    datum: &Datum,
    style: Style,
) -> Result<Value, Message> {
    let dictionary = transaction.dictionary();
    let class = &dictionary.classes()[class.0 as usize];
    let name = &class.name;
    let index = portable_key(dictionary, class).ok_or_else(|| {
        Message::new(format!("cannot refer to a row of {name}: it has no unique key"))
            .advise("Skip the column with --ignore")
    })?;
    let parts = match index.parts.len() {
        1 => vec![datum.clone()],
        count => match structured(datum)? {
            Datum::List(parts) if parts.len() == count => parts,
            _ => {
                return Err(
                    format!("a key of {name} must be a JSON array of {count} values").into()
                );
            }
        },
    };
    let style = Style { dates: Reading { order: Order::Ymd, is_chosen: false }, ..style };
    let style = Style { decimal: Decimal::Point, ..style };
    let key =
        index.parts.iter().zip(&parts).map(|(part, datum)| {
            value(transaction, part_type(dictionary, class, part), datum, style)
        });
    let key: Vec<Value> = key.collect::<Result<_, _>>()?;
    match transaction.find_record(name, &index.name, &key).map_err(|error| error.to_string())? {
        Some((handle, _)) => Ok(Value::Ref(handle.reference())),
        None => Err(format!("no row of {name} has the key {}", cited(&datum.text())).into()),
    }
}

/// A field of a record as files have it.
pub(super) fn field_datum(
    transaction: &Transaction<'_>,
    record: RecordRef<'_>,
    field: FieldId,
) -> Datum {
    let class = record.class();
    match (record.value(field), transaction.dictionary().text_type(class.id, field)) {
        (Value::Text(text), Some(TextType::Decimal)) => Datum::Decimal(text),
        (value, _) => datum(transaction, &class.fields[field.0 as usize].ty, value),
    }
}

/// A value as files have it.
fn datum(transaction: &Transaction<'_>, ty: &Type, value: Value) -> Datum {
    let dictionary = transaction.dictionary();
    match (value, ty) {
        (Value::Boolean(value), _) => Datum::Boolean(value),
        (Value::Signed(number), _) => Datum::Number(number.to_string()),
        (Value::Unsigned(number), _) => Datum::Number(number.to_string()),
        (Value::Float(number), _) => Datum::real(number),
        (Value::Double(number), _) => Datum::real(number),
        (Value::Text(text), _) => Datum::Text(text),
        (Value::Bytes(bytes), _) => Datum::bytes(&bytes),
        (Value::Date(days), _) => Datum::Text(calendar::date_text(days)),
        (Value::Time(time_ns), _) => Datum::Text(dates::time_text(time_ns)),
        (Value::DateTime(utc_ns), _) => Datum::Text(dates::datetime_text(utc_ns)),
        (Value::Enum(number), Type::Enum(id)) => {
            let member = dictionary.enums()[id.0 as usize].member(number);
            member.map_or(Datum::Number(number.to_string()), |name| Datum::Text(name.to_owned()))
        }
        (Value::Struct(values), Type::Struct(id)) => {
            let members = dictionary.structs()[id.0 as usize].fields.iter().zip(values);
            let member = |(field, value): (&FieldDef, _)| {
                (field.name.clone(), datum(transaction, &field.ty, value))
            };
            Datum::Object(members.map(member).collect())
        }
        (Value::List(items), Type::Vector(item) | Type::Array(item, _)) => {
            Datum::List(items.into_iter().map(|value| datum(transaction, item, value)).collect())
        }
        (Value::Ref(reference), Type::Ref(class)) => key(transaction, *class, reference),
        _ => Datum::Null,
    }
}

/// The key of a record; without a portable key its autoid or its place. Null if it is gone.
fn key(transaction: &Transaction<'_>, class: ClassId, reference: Reference) -> Datum {
    let Ok(Some(record)) = transaction.record(Handle::from_reference(class, reference)) else {
        return Datum::Null;
    };
    let (dictionary, class) = (transaction.dictionary(), record.class());
    let Some(index) = portable_key(dictionary, class) else {
        let autoid = class.autoid.map(|field| record.view().value(field));
        return datum(transaction, &Type::Autoid, autoid.unwrap_or(Value::Unsigned(reference.id)));
    };
    let part = |part: &IndexPart| {
        if let [field] = part.path[..] {
            return field_datum(transaction, record.view(), field);
        }
        let inner = |value, field: &FieldId| match value {
            Value::Struct(mut values) => values.swap_remove(field.0 as usize),
            other => other,
        };
        let value = part.path[1..].iter().fold(record.view().value(part.path[0]), inner);
        datum(transaction, part_type(dictionary, class, part), value)
    };
    let mut parts: Vec<Datum> = index.parts.iter().map(part).collect();
    // A key that is null must not pass for no reference.
    if parts.len() == 1 && parts[0] != Datum::Null { parts.remove(0) } else { Datum::List(parts) }
}
