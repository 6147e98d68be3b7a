//! Sizes, times and long sentences, in the forms that the status shows.

use std::time::{Duration, SystemTime, UNIX_EPOCH};

use unicode_width::UnicodeWidthStr as _;

const DAY_MS: u64 = 86_400_000;

pub(super) fn bytes(count: u64) -> String {
    let (mut size, mut unit) = (count as f64, "B");
    for greater in ["KiB", "MiB", "GiB", "TiB"] {
        if size >= 999.5 {
            (size, unit) = (size / 1024.0, greater);
        }
    }
    let decimals = usize::from(size < 9.95 && unit != "B");
    format!("{size:.decimals$} {unit}")
}

pub(super) fn milliseconds(time: Duration) -> String {
    format!("{:.2} ms", time.as_secs_f64() * 1e3)
}

pub(super) fn now_unix_ms() -> u64 {
    SystemTime::now().duration_since(UNIX_EPOCH).map_or(0, |time| time.as_millis() as u64)
}

pub(super) fn clock(unix_ms: u64) -> String {
    let seconds = unix_ms % DAY_MS / 1000;
    format!("{:02}:{:02}:{:02} UTC", seconds / 3600, seconds / 60 % 60, seconds % 60)
}

/// A time of day would mislead after a day.
pub(super) fn since(unix_ms: u64, now_unix_ms: u64) -> String {
    match now_unix_ms.saturating_sub(unix_ms) {
        ..DAY_MS => format!("since {} UTC", &clock(unix_ms)[..5]),
        past_ms => format!("for {} hours", past_ms / 3_600_000),
    }
}

pub(super) fn ago(unix_ms: u64, now_unix_ms: u64) -> String {
    let past_ms = now_unix_ms.saturating_sub(unix_ms);
    let units = [(DAY_MS, "days"), (3_600_000, "hours"), (60_000, "minutes")];
    let unit = units.into_iter().find(|(unit_ms, _)| past_ms >= 2 * unit_ms);
    let (unit_ms, name) = unit.unwrap_or((1_000, "s"));
    format!("{} {name} ago", past_ms / unit_ms)
}

/// Breaks a line at spaces, but not within a command in backticks, which people copy.
pub(super) fn wrap(text: &str, width: usize) -> String {
    let text = quorate::printable(text);
    let mut is_quoted = false;
    let mut words = text.split(|char| {
        is_quoted ^= char == '`';
        char == ' ' && !is_quoted
    });
    let mut wrapped = words.next().unwrap_or_default().to_owned();
    let mut column = wrapped.width();
    for word in words {
        let fits = column + 1 + word.width() <= width;
        wrapped.extend([if fits { " " } else { "\n    " }, word]);
        column = word.width() + if fits { column + 1 } else { 4 };
    }
    wrapped
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn sizes_have_at_most_three_digits() {
        let sizes = [0, 999, 1000, 10_189, 87_241_505, 32 << 30].map(bytes);
        assert_eq!(sizes, ["0 B", "999 B", "1.0 KiB", "10 KiB", "83 MiB", "32 GiB"]);
    }

    #[test]
    fn a_time_of_day_is_shown_only_for_a_day() {
        let then = 20_000 * DAY_MS + 3_490_000;
        assert_eq!([since(then, 0), since(then, then + DAY_MS - 1)], ["since 00:58 UTC"; 2]);
        assert_eq!(since(then, then + DAY_MS), "for 24 hours");
    }

    #[test]
    fn an_age_has_the_greatest_unit_that_fits_twice() {
        let ages = [0, 120_999, 121_000, 2 * DAY_MS, 9 * DAY_MS].map(|now| ago(1_000, now));
        assert_eq!(ages, ["0 s ago", "119 s ago", "2 minutes ago", "47 hours ago", "8 days ago"]);
    }

    #[test]
    fn a_command_stays_on_one_line_and_no_text_begins_its_own() {
        assert_eq!(wrap("  use `quorate recover` now", 23), "  use `quorate recover`\n    now");
        assert_eq!(wrap("use `quorate recover`", 20), "use\n    `quorate recover`");
        assert_eq!(wrap("a\nb", usize::MAX), "a\\nb");
    }
}
