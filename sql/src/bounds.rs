//! From a value that SQL compares with a column to the keys that may pass the comparison.
//!
//! SQLite converts before it compares, by the affinities of both sides, and does not tell a virtual
//! table the affinity of the other side. So each answer here covers every affinity that side may
//! have. Too many keys do no harm, as SQLite checks each row again.

use std::borrow::Cow;
use std::ops::Bound;

use quorate::schema::Type;
use quorate::schema::calendar::DAY_NS;
use quorate::{Dictionary, Value};

use crate::convert::{from_text, integer, integer_range};
use crate::plan::Operator;
use crate::sqlite::Argument;
use crate::tables::Table;
use crate::{Error, SqlValue, calendar, casefold};

/// The values of a column that may equal an argument.
pub(crate) enum Equal {
    None,
    One(Value),
    /// Several: the texts that read as a number ('1', '1.0'), or the integers that round to it.
    Unknown,
}

/// The values of a column that may pass its limits.
#[derive(Clone, Debug)]
pub(crate) struct Span {
    pub(crate) low: Bound<Value>,
    pub(crate) high: Bound<Value>,
}

/// Every text that reads as a number sorts before this one.
const AFTER_NUMBERS: &str = ":";

/// Exact for signed integers, where SQLite does not check again.
#[inline]
pub(crate) fn equal(dictionary: &Dictionary, ty: &Type, argument: Argument<'_>) -> Equal {
    let key = match (ty, compared(ty, argument)) {
        (Type::Char(_) | Type::String, SqlValue::Integer(_) | SqlValue::Real(_)) => {
            return Equal::Unknown;
        }
        (Type::Unsigned(8), SqlValue::Real(number)) if number >= i64::MAX as f64 => {
            return Equal::Unknown;
        }
        // The only number whose text can be the name of a member.
        (Type::Enum(_), SqlValue::Real(f64::INFINITY)) => from_text(dictionary, ty, "Inf"),
        (Type::Float | Type::Double, value) => real(ty, &value),
        (Type::Binary(_) | Type::Blob, SqlValue::Blob(bytes)) => Some(Value::Bytes(bytes.into())),
        (_, SqlValue::Integer(number)) => integer(ty, number.into()),
        (_, SqlValue::Real(number)) if number.fract() == 0.0 => integer(ty, number as i128),
        (Type::Unsigned(8), SqlValue::Text(text)) => text.parse().ok().map(Value::Unsigned),
        (_, SqlValue::Text(text)) => from_text(dictionary, ty, &text),
        _ => None,
    };
    key.map_or(Equal::None, Equal::One)
}

/// [`equal`] for any column that an index has.
#[inline]
pub(crate) fn equal_in(table: &Table, column: usize, argument: Argument<'_>) -> Equal {
    let column = &table.columns[column];
    match column.twin_of {
        Some(_) => casefold::equal(argument),
        None => equal(&table.dictionary, &column.ty, argument),
    }
}

/// The values that may pass an `IN`; none if they are not known, or if it has more than `most`.
pub(crate) fn listed(
    equal: impl Fn(Argument<'_>) -> Equal,
    list: Argument<'_>,
    most: usize,
) -> Result<Option<Vec<Value>>, Error> {
    let (mut keys, mut count, mut are_known) = (Vec::new(), 0, true);
    list.for_each_item(|item| {
        match equal(item) {
            Equal::None => {}
            Equal::One(key) => keys.push(key),
            Equal::Unknown => are_known = false,
        }
        count += 1;
        are_known &= count <= most;
        are_known
    })?;
    Ok(are_known.then_some(keys))
}

pub(crate) fn is_exact_as_real(number: i64) -> bool {
    number.unsigned_abs() < 1 << f64::MANTISSA_DIGITS
}

/// The number behind the text of a `uint8` from 2^63 on.
pub(crate) fn wide_number(value: &SqlValue<'_>) -> Option<u64> {
    let SqlValue::Text(text) = value else { return None };
    text.parse().ok().filter(|number| *number > i64::MAX as u64)
}

impl Span {
    pub(crate) const ALL: Span = Span { low: Bound::Unbounded, high: Bound::Unbounded };

    /// Applies one limit. False if no value can pass.
    ///
    /// `has_numeric_text`: the argument may be text from a column of numeric affinity.
    pub(crate) fn limit(
        &mut self,
        dictionary: &Dictionary,
        ty: &Type,
        (operator, argument): (Operator, Argument<'_>),
        has_numeric_text: bool,
    ) -> bool {
        let value = compared(ty, argument);
        match (operator, &value) {
            (Operator::NotNull, _) => self.low = Bound::Excluded(Value::Null),
            (_, SqlValue::Null) => return false,
            // Such as a month, or a time of day for a date.
            (Operator::Above { .. } | Operator::Below { .. }, SqlValue::Text(text))
                if matches!(ty, Type::Date | Type::DateTime)
                    && from_text(dictionary, ty, text).is_none() =>
            {
                let (low_ns, high_ns) = calendar::around(text);
                match operator {
                    Operator::Above { .. } => self.low = instant(ty, low_ns),
                    _ => self.high = instant(ty, high_ns),
                }
            }
            // The text of a great `uint8` is a number to SQLite, and less than any text.
            (Operator::Above { .. }, _)
                if has_numeric_text
                    && matches!(ty, Type::Char(_) | Type::String)
                    && wide_number(&value).is_some() => {}
            (Operator::Above { is_strict }, _) => {
                self.low = bound(dictionary, ty, &value, is_strict)
            }
            // Then SQLite turns the column's '5' into 5, which is less than any text.
            (Operator::Below { .. }, SqlValue::Text(text))
                if has_numeric_text
                    && matches!(ty, Type::Char(_) | Type::String)
                    && &**text < AFTER_NUMBERS =>
            {
                self.high = Bound::Excluded(AFTER_NUMBERS.into());
            }
            (Operator::Below { is_strict }, _) => {
                self.high = bound(dictionary, ty, &value, is_strict);
            }
            (Operator::Like, SqlValue::Text(pattern)) => {
                let prefix = literal_pieces(pattern, operator).next().unwrap_or_default();
                *self = Span::of_prefixes(prefix.to_ascii_uppercase(), prefix.to_ascii_lowercase());
            }
            (Operator::Glob, SqlValue::Text(pattern)) => {
                let prefix = literal_pieces(pattern, operator).next().unwrap_or_default();
                *self = Span::of_prefixes(prefix.to_owned(), prefix.to_owned());
            }
            _ => {}
        }
        // SQLite compares the greatest unsigned numbers rounded, so a bound there is too exact.
        let rounded_from = i64::MAX as u64 - 1024;
        let is_rounded = |bound: &Bound<Value>| match bound {
            Bound::Included(key) | Bound::Excluded(key) => {
                matches!(key, Value::Unsigned(number) if *number > rounded_from)
            }
            Bound::Unbounded => false,
        };
        if is_rounded(&self.low) {
            self.low = Bound::Included(Value::Unsigned(rounded_from));
        }
        if is_rounded(&self.high) {
            self.high = Bound::Unbounded;
        }
        true
    }

    /// From the texts that start with `low` to those that start with `high`.
    fn of_prefixes(low: String, mut high: String) -> Span {
        let next = high.pop().and_then(|last| (last..=char::MAX).nth(1));
        let high = next.map(|next| Bound::Excluded(Value::Text(format!("{high}{next}"))));
        Span { low: Bound::Included(Value::Text(low)), high: high.unwrap_or(Bound::Unbounded) }
    }
}

/// The argument after the conversion that a column of this type causes.
#[inline]
fn compared<'a>(ty: &Type, argument: Argument<'a>) -> SqlValue<'a> {
    let value = argument.value();
    let SqlValue::Text(text) = &value else { return value };
    let is_wide = *ty == Type::Unsigned(8) && wide_number(&value).is_some();
    let is_number = matches!(ty, Type::Float | Type::Double) || integer_range(ty).is_some();
    if is_number && !is_wide {
        return argument.with_numeric_affinity();
    }
    // Text that is not UTF-8 was changed on its way here. As a blob it sets no bound.
    if matches!(text, Cow::Owned(_)) { SqlValue::Blob(Vec::new().into()) } else { value }
}

/// A bound for either side. One that is not exact is included, which loses no value.
fn bound(
    dictionary: &Dictionary,
    ty: &Type,
    value: &SqlValue<'_>,
    is_strict: bool,
) -> Bound<Value> {
    let whole = |number: i128, is_exact: bool| {
        let range = integer_range(ty)?;
        let nearest = number.clamp(*range.start(), *range.end());
        Some((integer(ty, nearest)?, is_exact && nearest == number))
    };
    let key = match (ty, value) {
        (Type::Double, SqlValue::Real(number)) => Some((Value::Double(*number), true)),
        (Type::Double, SqlValue::Integer(number)) => {
            Some((Value::Double(*number as f64), is_exact_as_real(*number)))
        }
        (Type::Float | Type::Double, value) => real(ty, value).map(|key| (key, false)),
        (Type::Binary(_), SqlValue::Blob(bytes)) if !bytes.is_empty() => {
            Some((Value::Bytes(bytes.to_vec()), true))
        }
        (_, SqlValue::Integer(number)) => whole((*number).into(), true),
        (_, SqlValue::Real(number)) => whole(*number as i128, number.fract() == 0.0),
        (Type::Unsigned(8), SqlValue::Text(text)) => {
            text.parse().ok().and_then(|n| whole(n, false))
        }
        (_, SqlValue::Text(text)) => from_text(dictionary, ty, text).map(|key| (key, true)),
        _ => None,
    };
    match key {
        Some((key, true)) if is_strict => Bound::Excluded(key),
        Some((key, _)) => Bound::Included(key),
        None => Bound::Unbounded,
    }
}

/// The bound of a date or datetime at an instant, or at the nearest one that it can hold.
fn instant(ty: &Type, time_ns: Option<i128>) -> Bound<Value> {
    let Some(time_ns) = time_ns else { return Bound::Unbounded };
    let days = time_ns.div_euclid(DAY_NS.into());
    Bound::Included(match ty {
        Type::Date => Value::Date(days.clamp(i32::MIN.into(), i32::MAX.into()) as i32),
        _ => Value::DateTime(time_ns.clamp(i64::MIN.into(), i64::MAX.into()) as i64),
    })
}

fn real(ty: &Type, value: &SqlValue<'_>) -> Option<Value> {
    let number = match value {
        SqlValue::Integer(number) => *number as f64,
        SqlValue::Real(number) => *number,
        _ => return None,
    };
    Some(if *ty == Type::Float { Value::Float(number as f32) } else { Value::Double(number) })
}

/// The texts between the wildcards of a `LIKE` or `GLOB`, up to its first set of characters.
pub(crate) fn literal_pieces(pattern: &str, operator: Operator) -> impl Iterator<Item = &str> {
    let is_glob = operator == Operator::Glob;
    let wildcards = if is_glob { ['*', '?'] } else { ['%', '_'] };
    // SQLite's patterns end at NUL, and take U+FFFE and U+FFFF for U+FFFD.
    let end = pattern.find(|c| c == '\0' || is_glob && c == '[').unwrap_or(pattern.len());
    pattern[..end].split(move |c| wildcards.contains(&c) || matches!(c, '\u{FFFD}'..='\u{FFFF}'))
}
