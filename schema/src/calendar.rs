//! The Gregorian calendar, for the crates that convert between days and dates.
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

/// The days of the years 1 to 9999, from 1970-01-01.
pub const PLAIN_DAYS: std::ops::RangeInclusive<i64> = -719_162..=2_932_896;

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

/// The year, month and day of a day in [`PLAIN_DAYS`], which needs no 64-bit division.
#[inline]
pub fn plain_date_parts(days: i64) -> Option<(u32, u32, u32)> {
    PLAIN_DAYS.contains(&days).then(|| parts_since_march((days + EPOCH_DAYS) as u32))
}

/// The year, month and day, so many days after 0000-03-01.
#[inline]
fn parts_since_march(days: u32) -> (u32, u32, u32) {
    // In quarters of days, an average century and an average year have whole lengths.
    let quarters = 4 * days + 3;
    let century = quarters / ERA_DAYS as u32;
    let of_century = (quarters % ERA_DAYS as u32) | 3;
    // Five months have 153 days.
    let fifths = 5 * (of_century % 1461 / 4) + 2;
    let month = (fifths / 153 + 2) % 12 + 1;
    let day = fifths % 153 / 5 + 1;
    (100 * century + of_century / 1461 + u32::from(month <= 2), month, day)
}

/// `2024-02-29`. A year outside of 0 to 9999 has a sign.
pub fn date_text(days: i32) -> String {
    let days = i64::from(days) + EPOCH_DAYS;
    let (year, month, day) = parts_since_march(days.rem_euclid(ERA_DAYS) as u32);
    match i64::from(year) + 400 * days.div_euclid(ERA_DAYS) {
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

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_plain_day_has_the_date_from_which_it_is_computed() {
        for number in PLAIN_DAYS {
            let (year, month, day) = plain_date_parts(number).expect("in range");
            assert_eq!(days(year.into(), month.into(), day.into()), Some(number));
        }
        assert_eq!(plain_date_parts(*PLAIN_DAYS.start()), Some((1, 1, 1)));
        assert_eq!(plain_date_parts(*PLAIN_DAYS.end()), Some((9999, 12, 31)));
        assert_eq!(plain_date_parts(PLAIN_DAYS.end() + 1), None);
    }

    #[test]
    fn years_beyond_the_plain_ones_have_a_sign() {
        let texts = [i32::MIN, -719_529, -719_469, 19_782, i32::MAX].map(date_text);
        let expected =
            ["-5877641-06-23", "-0001-12-31", "0000-02-29", "2024-02-29", "+5881580-07-11"];
        assert_eq!(texts, expected);
    }
}
