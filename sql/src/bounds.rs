//! From a value that SQL compares with a column to the keys that may pass the comparison.
//!
//! SQLite converts before it compares, by the affinities of both sides, and does not tell a virtual
//! table the affinity of the other side. So each answer here covers every affinity that side may
//! have. Too many keys do no harm, as SQLite checks each row again.

pub(crate) mod twins;

use std::borrow::Cow;
use std::ops::Bound;

use quorate::schema::Type;
use quorate::schema::calendar::DAY_NS;
use quorate::{Dictionary, Value};

use crate::access::Operator;
use crate::convert::{from_text, integer, integer_range};
use crate::sqlite::Argument;
use crate::tables::Table;
use crate::{Error, SqlValue, calendar, to_sql};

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
        Some(_) => twins::equal(argument),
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

/// True if [`Span::limit`] passes no value too many, whatever the argument is. SQLite then need
/// not turn each date into text to compare it.
pub(crate) fn is_exact_limit(ty: &Type, operator: Operator) -> bool {
    matches!(ty, Type::Date | Type::DateTime)
        && matches!(operator, Operator::Above { .. } | Operator::Below { .. })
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
        if is_exact_limit(ty, operator) {
            if let SqlValue::Text(text) = argument.value()
                && let Some(key) = from_text(dictionary, ty, &text)
            {
                self.set(operator, key);
                return true;
            }
            // To SQLite a date is text, which comes after all numbers and before all blobs.
            let is_lower = matches!(operator, Operator::Above { .. });
            return match argument.value() {
                SqlValue::Null => false,
                value if has_numeric_text && wide_number(&value).is_some() => is_lower,
                SqlValue::Integer(_) | SqlValue::Real(_) => is_lower,
                SqlValue::Text(text) => self.limit_by_text(dictionary, ty, operator, &text),
                SqlValue::Blob(_) => !is_lower,
            };
        }
        let value = compared(ty, argument);
        match (operator, &value) {
            (Operator::NotNull, _) => self.low = Bound::Excluded(Value::Null),
            (_, SqlValue::Null) => return false,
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
                *self = Span::in_any_case(prefix);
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

    /// Applies `<`, `<=`, `>` or `>=` with a value that the column can hold.
    #[inline]
    pub(crate) fn set(&mut self, operator: Operator, key: Value) {
        match operator {
            Operator::Above { is_strict: true } => self.low = Bound::Excluded(key),
            Operator::Above { is_strict: false } => self.low = Bound::Included(key),
            Operator::Below { is_strict: true } => self.high = Bound::Excluded(key),
            _ => self.high = Bound::Included(key),
        }
    }

    /// Limits a date or datetime exactly by any text, such as a month. False if no value can pass.
    pub(crate) fn limit_by_text(
        &mut self,
        dictionary: &Dictionary,
        ty: &Type,
        operator: Operator,
        text: &str,
    ) -> bool {
        let is_date = *ty == Type::Date;
        let (unit_ns, end) = if is_date { (DAY_NS.into(), 1 << 31) } else { (1, 1 << 63) };
        let value =
            |at: i128| if is_date { Value::Date(at as i32) } else { Value::DateTime(at as i64) };
        let is_equal_behind = matches!(
            operator,
            Operator::Above { is_strict: false } | Operator::Below { is_strict: true }
        );
        let is_behind = |at| {
            let value = value(at);
            let SqlValue::Text(own) = to_sql(dictionary, ty, &value) else { return false };
            let order = calendar::compare_instant_bytes(own.as_bytes(), text.as_bytes());
            order.is_gt() || order.is_eq() && is_equal_behind
        };
        // The collation keeps the order of time, so halving finds the first value behind the text.
        let (low_ns, high_ns) = calendar::around(text);
        let mut first = low_ns.map_or(-end, |it| it.div_euclid(unit_ns).clamp(-end, end));
        let mut last = high_ns.map_or(end, |it| (it.div_euclid(unit_ns) + 1).clamp(-end, end));
        while first < last {
            let middle = first + (last - first) / 2;
            if is_behind(middle) { last = middle } else { first = middle + 1 }
        }
        match operator {
            Operator::Above { .. } if first == end => return false,
            Operator::Above { .. } => self.low = Bound::Included(value(first)),
            _ if first == end => {}
            _ => self.high = Bound::Excluded(value(first)),
        }
        true
    }

    /// Holds all texts that start with `prefix` in any case of A to Z, and others too.
    pub(crate) fn in_any_case(prefix: &str) -> Span {
        Span::of_prefixes(prefix.to_ascii_uppercase(), prefix.to_ascii_lowercase())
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
