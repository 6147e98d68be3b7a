//! The Gregorian calendar, for the crates that read and write dates as text.
//!
//! It covers the whole range of the type `date`, which is wider than that of calendar libraries.
//! Years begin in March in the arithmetic, so that the leap day is the last one.

/// The nanoseconds of a second.
pub const SECOND_NS: i64 = 1_000_000_000;
/// The nanoseconds of a day.
pub const DAY_NS: i64 = 86_400 * SECOND_NS;
/// The days from 0000-03-01 to 1970-01-01, and the days of 400 years.
const EPOCH_DAYS: i64 = 719_468;
const ERA_DAYS: i64 = 146_097;

/// The days since 1970-01-01; none if there is no such date. The year has at most seven digits.
pub fn days(year: i64, month: i64, day: i64) -> Option<i64> {
    let is_leap = year % 4 == 0 && (year % 100 != 0 || year % 400 == 0);
    let last = match month {
        2 => 28 + i64::from(is_leap),
        4 | 6 | 9 | 11 => 30,
        1..=12 => 31,
        _ => return None,
    };
    let year = year - i64::from(month <= 2);
    let (era, of_era) = (year.div_euclid(400), year.rem_euclid(400));
    let of_year = (153 * ((month + 9) % 12) + 2) / 5 + day - 1;
    let days = era * ERA_DAYS + of_era * 365 + of_era / 4 - of_era / 100 + of_year - EPOCH_DAYS;
    (1..=last).contains(&day).then_some(days)
}

/// `2024-02-29`. A year outside of 0 to 9999 has a sign.
pub fn date_text(days: i32) -> String {
    let days = i64::from(days) + EPOCH_DAYS;
    let (era, of_era) = (days.div_euclid(ERA_DAYS), days.rem_euclid(ERA_DAYS));
    let year = (of_era - of_era / 1460 + of_era / 36_524 - of_era / 146_096) / 365;
    let of_year = of_era - (365 * year + year / 4 - year / 100);
    let from_march = (5 * of_year + 2) / 153;
    let day = of_year - (153 * from_march + 2) / 5 + 1;
    let month = (from_march + 2) % 12 + 1;
    match year + era * 400 + i64::from(month <= 2) {
        year @ 0..=9999 => format!("{year:04}-{month:02}-{day:02}"),
        year => format!("{year:+05}-{month:02}-{day:02}"),
    }
}

/// `13:05:00`, with six or nine more digits if they are needed.
pub fn time_text(time_ns: u64) -> String {
    let (seconds, fraction_ns) = (time_ns / SECOND_NS as u64, time_ns % SECOND_NS as u64);
    let (hour, minute, second) = (seconds / 3600, seconds / 60 % 60, seconds % 60);
    if fraction_ns == 0 {
        format!("{hour:02}:{minute:02}:{second:02}")
    } else if fraction_ns % 1000 == 0 {
        format!("{hour:02}:{minute:02}:{second:02}.{:06}", fraction_ns / 1000)
    } else {
        format!("{hour:02}:{minute:02}:{second:02}.{fraction_ns:09}")
    }
}
