//! Dates and times: read as people write them, and written as ISO 8601 has them.

use quorate::schema::calendar::{self, DAY_NS, SECOND_NS};

/// The order of the numbers in a date that does not begin with a year of four digits.
#[derive(Clone, Copy, Debug, PartialEq, Eq, clap::ValueEnum)]
pub(crate) enum Order {
    /// 31/12/2024
    Dmy,
    /// 12/31/2024
    Mdy,
    /// 24/12/31
    Ymd,
}

/// The way in which the dates of a column are read.
#[derive(Clone, Copy)]
pub(super) struct Reading {
    pub(super) order: Order,
    /// True if the user chose the order. Only then may a year have two digits.
    pub(super) is_chosen: bool,
}

/// A date, perhaps with a time of day and an offset from UTC.
#[derive(Clone, Copy, Debug, PartialEq)]
pub(super) struct Moment {
    /// Since 1970-01-01.
    pub(super) days: i64,
    pub(super) time_ns: Option<u64>,
    pub(super) offset_s: Option<i64>,
}

impl Moment {
    /// Nanoseconds since 1970 in UTC, if 64 bits hold them.
    pub(super) fn utc_ns(self, default_offset_s: i64) -> Option<i64> {
        let offset_ns = self.offset_s.unwrap_or(default_offset_s) * SECOND_NS;
        let within = i128::from(self.time_ns.unwrap_or(0)) - i128::from(offset_ns);
        (i128::from(self.days) * i128::from(DAY_NS) + within).try_into().ok()
    }
}

/// Whether the text is a date in either common order.
pub(super) fn is_date(text: &str) -> bool {
    let read = |order| moment(text, Reading { order, is_chosen: false });
    read(Order::Dmy).or_else(|| read(Order::Mdy)).is_some()
}

/// Whether a text that reads as a date is rather a version, a list or a code: `2024.1.2`,
/// `1,2,2024`, `4711-1-2`.
pub(super) fn is_code(text: &str) -> bool {
    let parts: Vec<&str> = text.split(['-', '/', '.', ' ', ',']).collect();
    let is_digits = |part: &&str| part.bytes().all(|byte| byte.is_ascii_digit());
    if text.starts_with(['+', '-']) || !parts.iter().all(is_digits) {
        return false;
    }
    let is_short = parts.iter().any(|part| part.len() == 1);
    let is_far = |part: &&str| part.len() == 4 && !("1000".."2200").contains(part);
    !text.contains(['-', '/', '.'])
        || (is_short && text.contains('.') && !text.contains(' ') && parts[0].len() == 4)
        || (is_short && parts.iter().any(is_far) && !text.contains('/'))
}

/// Reads a date with or without a time.
pub(super) fn moment(text: &str, reading: Reading) -> Option<Moment> {
    let Some(colon) = text.find(':') else {
        return Some(Moment { days: day(text, reading)?, time_ns: None, offset_s: None });
    };
    let date = text[..colon].trim_end_matches(|char: char| char.is_ascii_digit());
    let rest = &text[date.len()..];
    let date = date.strip_suffix(['T', 't', ' '])?.trim_end_matches([' ', ',']);
    let (clock, zone) =
        rest.split_at(rest.find(['Z', 'z', 'U', 'G', '+', '-']).unwrap_or(rest.len()));
    let offset_s = if zone.is_empty() { None } else { Some(offset(zone)?) };
    Some(Moment { days: day(date, reading)?, time_ns: Some(time(clock.trim_end())?), offset_s })
}

/// Seconds east of UTC, from `Z`, `UTC`, `+01:00`, `-0330` or `+01`.
pub(super) fn offset(text: &str) -> Option<i64> {
    let named = ["Z", "z", "UTC", "GMT"].iter().find_map(|name| text.strip_prefix(name));
    if named == Some("") {
        return Some(0);
    }
    let text = named.unwrap_or(text);
    let digits = text.strip_prefix(['+', '-'])?;
    let (hours, minutes) = match digits.split_once(':') {
        Some(parts) => parts,
        None if digits.len() == 4 => digits.split_at_checked(2)?,
        None => (digits, "0"),
    };
    let seconds = 3600 * below(hours, 24)? + 60 * below(minutes, 60)?;
    Some(if text.starts_with('-') { -seconds } else { seconds })
}

/// Nanoseconds since midnight, from `14:30`, `14:30:05.25` or `2:30 PM`.
pub(super) fn time(text: &str) -> Option<u64> {
    let text = text.to_ascii_lowercase();
    let half = [("am", 0), ("pm", 12)].into_iter().find(|(name, _)| text.ends_with(name));
    let clock = text[..text.len() - half.map_or(0, |_| 2)].trim_end();
    let (clock, fraction) = clock.split_once(['.', ',']).unwrap_or((clock, ""));
    let (hours, minutes, seconds) = match clock.split(':').collect::<Vec<_>>()[..] {
        [hours, minutes] if fraction.is_empty() => (hours, minutes, "00"),
        [hours, minutes, seconds] => (hours, minutes, seconds),
        _ => return None,
    };
    let hours = match half {
        Some((_, added)) => below(hours, 13)? % 12 + added,
        None => below(hours, 24)?,
    };
    if minutes.len() != 2 || seconds.len() != 2 || fraction.len() > 9 {
        return None;
    }
    let seconds = 3600 * hours + 60 * below(minutes, 60)? + below(seconds, 60)?;
    Some((seconds * SECOND_NS + below(&format!("{fraction:0<9}"), i64::MAX)?) as u64)
}

fn day(text: &str, reading: Reading) -> Option<i64> {
    if text.len() > 40 {
        return None;
    }
    if let Some(rest) = text.strip_prefix(['+', '-']) {
        let [year, month, day] = rest.split('-').collect::<Vec<_>>()[..] else { return None };
        let sign = if text.starts_with('-') { -1 } else { 1 };
        let year = below(year, 10_000_000).filter(|_| year.len() >= 4)?;
        return calendar::days(sign * year, below(month, 13)?, below(day, 32)?);
    }
    let parts = text.split(['-', '/', '.', ' ', ',']).filter(|part| !part.is_empty());
    let (year, month, day) = match parts.collect::<Vec<_>>()[..] {
        [all] if all.len() == 8 && all.is_ascii() => (&all[..4], &all[4..6], &all[6..]),
        [a, b, c] if month_named(a).is_some() => (c, a, b),
        [a, b, c] if a.len() == 4 || reading.order == Order::Ymd => (a, b, c),
        [a, b, c] if month_named(b).is_some() || reading.order == Order::Dmy => (c, b, a),
        // No country writes the month first with points.
        [a, b, c] if text.contains('.') && !reading.is_chosen => (c, b, a),
        [a, b, c] => (c, a, b),
        _ => return None,
    };
    let year = match (year.len(), below(year, 10_000)?) {
        (4, year) => year,
        // The centuries that POSIX gives.
        (2, year) if reading.is_chosen => year + if year < 69 { 2000 } else { 1900 },
        _ => return None,
    };
    calendar::days(year, month_named(month).or_else(|| below(month, 13))?, below(day, 32)?)
}

fn month_named(text: &str) -> Option<i64> {
    const MONTHS: &str =
        "january february march april may june july august september october november december";
    if text.len() < 3 || !text.starts_with(|char: char| char.is_ascii_alphabetic()) {
        return None;
    }
    let text = text.to_ascii_lowercase();
    MONTHS.split(' ').zip(1..).find(|(name, _)| name.starts_with(&text)).map(|(_, month)| month)
}

fn below(digits: &str, limit: i64) -> Option<i64> {
    let number = digits.parse().ok().filter(|_| digits.bytes().all(|byte| byte.is_ascii_digit()));
    number.filter(|number| *number < limit)
}

/// `13:05:00.25`, with as few digits as it needs.
pub(super) fn time_text(time_ns: u64) -> String {
    let text = calendar::time_text(time_ns);
    if text.contains('.') { text.trim_end_matches('0').to_owned() } else { text }
}

pub(super) fn datetime_text(utc_ns: i64) -> String {
    let (days, time_ns) = (utc_ns.div_euclid(DAY_NS), utc_ns.rem_euclid(DAY_NS));
    format!("{}T{}Z", calendar::date_text(days as i32), time_text(time_ns as u64))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn read(text: &str, order: Order, is_chosen: bool) -> Option<String> {
        moment(text, Reading { order, is_chosen })?.utc_ns(0).map(datetime_text)
    }

    #[test]
    fn each_spelling_gives_the_same_day() {
        for text in
            ["2024-02-01", "2024/2/1", "20240201", "01.02.2024", "1 Feb 2024", "February 1, 2024"]
        {
            for order in [Order::Dmy, Order::Mdy] {
                assert_eq!(read(text, order, false).expect(text), "2024-02-01T00:00:00Z");
            }
        }
        let day = moment("2024-02-01", Reading { order: Order::Dmy, is_chosen: false });
        assert_eq!(day.map(|day| day.days), Some(19_754));
    }

    #[test]
    fn times_and_offsets_come_to_utc() {
        for (text, utc) in [
            ("2/1/2024 12:05 AM", "2024-02-01T00:05:00Z"),
            ("2024-02-01 00:30:00,25 +0100", "2024-01-31T23:30:00.25Z"),
            ("2024-02-01T10:00-03:30", "2024-02-01T13:30:00Z"),
            ("2/1/69 1:00 pm UTC", "1969-02-01T13:00:00Z"),
        ] {
            assert_eq!(read(text, Order::Mdy, true).expect(text), utc);
        }
    }

    #[test]
    fn impossible_and_unclear_dates_are_refused() {
        for text in
            ["2023-02-29", "2024-00-10", "1/2/24", "2024-01-01 24:00", "2024-01-01 10:00 EST", ":"]
        {
            assert_eq!(read(text, Order::Dmy, false), None, "{text}");
        }
    }
}
