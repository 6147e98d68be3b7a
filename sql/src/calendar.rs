//! Dates and times as ISO 8601 text, and the collations that compare such text by its meaning.

use std::borrow::Cow;
use std::cmp::Ordering;

use quorate::schema::calendar::{DAY_NS, SECOND_NS, date_text, days, plain_date_parts, time_text};

const DATE_BYTES: usize = 10;

/// `2024-02-29 13:05:00` in UTC, as SQLite's `datetime()` writes it.
pub(crate) fn datetime_text(time_ns: i64) -> String {
    let (days, of_day_ns) = (time_ns.div_euclid(DAY_NS), time_ns.rem_euclid(DAY_NS));
    let date = plain_date(days as i32).expect("a datetime lies between 1677 and 2262");
    let (seconds, fraction_ns) = ((of_day_ns / SECOND_NS) as u32, (of_day_ns % SECOND_NS) as u32);
    let mut text = b"0000-00-00 00:00:00.000000000".to_vec();
    text[..DATE_BYTES].copy_from_slice(&date);
    put_digits(seconds / 3600, &mut text[11..13]);
    put_digits(seconds / 60 % 60, &mut text[14..16]);
    put_digits(seconds % 60, &mut text[17..19]);
    put_digits(fraction_ns, &mut text[20..29]);
    if fraction_ns % 1000 == 0 {
        text.truncate(if fraction_ns == 0 { 19 } else { 26 });
    }
    String::from_utf8(text).expect("digits are text")
}

/// As [`date_text`] without an allocation, for the years 1 to 9999.
#[inline]
pub(crate) fn plain_date(days: i32) -> Option<[u8; DATE_BYTES]> {
    let (year, month, day) = plain_date_parts(days.into())?;
    let mut text = *b"0000-00-00";
    put_digits(year, &mut text[..4]);
    put_digits(month, &mut text[5..7]);
    put_digits(day, &mut text[8..]);
    Some(text)
}

#[inline(always)]
fn put_digits(mut number: u32, digits: &mut [u8]) {
    for digit in digits.iter_mut().rev() {
        (*digit, number) = (b'0' + (number % 10) as u8, number / 10);
    }
}

/// A date, or a datetime at midnight in UTC.
pub(crate) fn parse_date(text: &str) -> Option<i32> {
    let time_ns = instant_ns(text)?;
    let day_ns = i128::from(DAY_NS);
    i32::try_from(time_ns / day_ns).ok().filter(|_| time_ns % day_ns == 0)
}

pub(crate) fn parse_time(text: &str) -> Option<u64> {
    let mut rest = text.as_bytes();
    let time_ns = take_time(&mut rest)?;
    rest.is_empty().then_some(time_ns as u64)
}

/// A date, then perhaps a space or `T` and a time, then perhaps `Z` or an offset.
pub(crate) fn parse_datetime(text: &str) -> Option<i64> {
    instant_ns(text)?.try_into().ok()
}

/// The order of dates and datetimes. Text that is neither keeps its place by its bytes, so that
/// `'2024-03'` still works as a bound, and the order stays total.
pub(crate) fn compare_instants(a: &str, b: &str) -> Ordering {
    fn key(text: &str) -> (i128, Cow<'_, str>) {
        let Some(time_ns) = instant_ns(text) else { return (0, text.into()) };
        let day_ns = i128::from(DAY_NS);
        let (days, of_day_ns) = (time_ns.div_euclid(day_ns), time_ns.rem_euclid(day_ns));
        // Outside of the years 0 to 9999, text does not sort as time does.
        if !(-719_528..=2_932_896).contains(&days) {
            return (time_ns, "".into());
        }
        let date = date_text(days as i32);
        match of_day_ns {
            0 => (0, date.into()),
            _ => (0, format!("{date} {}", time_text(of_day_ns as u64)).into()),
        }
    }
    match (instant_ns(a), instant_ns(b)) {
        (Some(a), Some(b)) => a.cmp(&b),
        _ => key(a).cmp(&key(b)),
    }
}

/// Two instants around a text in the order of [`compare_instants`]: all that are not before the
/// text are at or behind the first, and all that are not behind it are at or before the second.
pub(crate) fn around(text: &str) -> (Option<i128>, Option<i128>) {
    if let Some(time_ns) = instant_ns(text) {
        return (Some(time_ns), Some(time_ns));
    }
    let mut rest = text.as_bytes();
    let Some(year @ 2..=9998) = take_number(&mut rest, 4).filter(|_| rest.starts_with(b"-")) else {
        return (None, None);
    };
    let new_year = |year| days(year, 1, 1).expect("each year has this day") as i32;
    let date = |day| plain_date(day).expect("the year has four digits");
    // The first day that is not before the text.
    let (mut first, mut last) = (new_year(year), new_year(year + 1));
    while first < last {
        let middle = first.midpoint(last).min(last - 1);
        if date(middle)[..] < *text.as_bytes() { first = middle + 1 } else { last = middle }
    }
    let start_ns = |day: i32| Some(i128::from(day) * i128::from(DAY_NS));
    let is_within_day = text.as_bytes().starts_with(&date(first - 1));
    (start_ns(first - i32::from(is_within_day)), start_ns(first))
}

/// As [`compare_instants`], but the usual forms need no parsing.
#[inline]
pub(crate) fn compare_instant_bytes(a: &[u8], b: &[u8]) -> Ordering {
    // Text up to the length of a date is a plain date or no instant.
    let is_short = |text: &[u8]| text.len() <= DATE_BYTES && text.is_ascii();
    let is_below_date = |text: &[u8]| text.len() < DATE_BYTES && text.is_ascii();
    if is_short(a) && is_short(b)
        || has_seconds(a) && (has_seconds(b) || is_below_date(b))
        || is_below_date(a) && has_seconds(b)
    {
        return a.cmp(b);
    }
    compare_instants(&String::from_utf8_lossy(a), &String::from_utf8_lossy(b))
}

/// True for text of the form `2024-01-31 12:00:00`.
#[inline]
fn has_seconds(text: &[u8]) -> bool {
    const LEAST: &[u8; 19] = b"0000-00-00 00:00:00";
    const GREATEST: &[u8; 19] = b"9999-99-99 99:99:99";
    let fits = |(at, byte): (usize, &u8)| (LEAST[at]..=GREATEST[at]).contains(byte);
    text.len() == LEAST.len() && text.iter().enumerate().all(fits)
}

/// As [`compare_instants`], for times of day.
pub(crate) fn compare_times(a: &str, b: &str) -> Ordering {
    match (parse_time(a), parse_time(b)) {
        (Some(a), Some(b)) => a.cmp(&b),
        (Some(a), None) => time_text(a).as_str().cmp(b),
        (None, Some(b)) => a.cmp(time_text(b).as_str()),
        (None, None) => a.cmp(b),
    }
}

pub(crate) fn instant_ns(text: &str) -> Option<i128> {
    let rest = &mut text.as_bytes();
    let mut time_ns = i128::from(take_date(rest)?) * i128::from(DAY_NS);
    if take(rest, b" Tt").is_some() {
        time_ns += i128::from(take_time(rest)? - take_offset_ns(rest)?);
    }
    rest.is_empty().then_some(time_ns)
}

fn take_date(rest: &mut &[u8]) -> Option<i64> {
    let sign = take(rest, b"+-");
    let digits = if sign.is_some() { count_digits(rest).clamp(4, 7) } else { 4 };
    let year = take_number(rest, digits)? * if sign == Some(b'-') { -1 } else { 1 };
    let month = take(rest, b"-").and_then(|_| take_number(rest, 2))?;
    let day = take(rest, b"-").and_then(|_| take_number(rest, 2))?;
    days(year, month, day)
}

fn take_time(rest: &mut &[u8]) -> Option<i64> {
    let hour = take_number(rest, 2)?;
    let minute = take(rest, b":").and_then(|_| take_number(rest, 2))?;
    let (mut second, mut fraction_ns) = (0, 0);
    if take(rest, b":").is_some() {
        second = take_number(rest, 2)?;
        if take(rest, b".").is_some() {
            let digits = count_digits(rest).clamp(1, 9);
            fraction_ns = take_number(rest, digits)? * 10_i64.pow(9 - digits as u32);
        }
    }
    let time_ns = ((hour * 60 + minute) * 60 + second) * SECOND_NS + fraction_ns;
    (hour < 24 && minute < 60 && second < 60).then_some(time_ns)
}

fn take_offset_ns(rest: &mut &[u8]) -> Option<i64> {
    let sign = match take(rest, b"Zz+-") {
        Some(b'+') => 1,
        Some(b'-') => -1,
        _ => return Some(0),
    };
    let hours = take_number(rest, 2)?;
    let has_minutes = take(rest, b":").is_some() || !rest.is_empty();
    let minutes = if has_minutes { take_number(rest, 2)? } else { 0 };
    (hours < 24 && minutes < 60).then_some(sign * (hours * 60 + minutes) * 60 * SECOND_NS)
}

fn take(rest: &mut &[u8], one_of: &[u8]) -> Option<u8> {
    let (first, after) = rest.split_first().filter(|(first, _)| one_of.contains(first))?;
    *rest = after;
    Some(*first)
}

fn take_number(rest: &mut &[u8], digits: usize) -> Option<i64> {
    let (number, after) = rest.split_at_checked(digits)?;
    *rest = after;
    let add = |sum, digit: &u8| digit.is_ascii_digit().then(|| sum * 10 + i64::from(digit - b'0'));
    number.iter().try_fold(0, add)
}

fn count_digits(bytes: &[u8]) -> usize {
    bytes.iter().take_while(|byte| byte.is_ascii_digit()).count()
}
