//! The ends of certificates, and from when they need an operator. Reading them is TLS's job.

use std::fmt;

use crate::wall_clock::unix_ms;

const DAY_S: u64 = 86_400;

/// The end of a certificate is a problem from this long before, seconds.
const WARNING_S: u64 = 30 * DAY_S;

/// A certificate with a shorter life is taken to be renewed by a tool, seconds.
const SHORT_LIFE_S: u64 = 2 * DAY_S;

/// The time in which one of a node's certificates is valid.
///
/// The methods compare it with the clock of the machine that calls them.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Expiry {
    /// Whether it is the certificate of the node's CA, and not the node's own.
    pub is_ca: bool,
    /// The start of its validity, in seconds since the Unix epoch.
    pub begins_unix_s: u64,
    /// Its expiry, in seconds since the Unix epoch.
    pub ends_unix_s: u64,
}

impl Expiry {
    #[doc(hidden)]
    pub fn new(is_ca: bool, begins_unix_s: u64, ends_unix_s: u64) -> Self {
        Self { is_ca, begins_unix_s, ends_unix_s }
    }

    /// A stable name, for JSON and labels: `node` or `ca`.
    pub fn name(&self) -> &'static str {
        if self.is_ca { "ca" } else { "node" }
    }

    /// The whole days until it expires; negative once it has expired.
    pub fn days_left(&self) -> i64 {
        self.seconds_left().div_euclid(DAY_S as i64)
    }

    /// Whether no new connection can be made with it.
    pub fn has_expired(&self) -> bool {
        self.seconds_left() < 0
    }

    /// Whether it is time to renew it: in its last 30 days. One that lives for less than two days
    /// is due in its last quarter, since the tools that issue those renew when a third is left.
    pub fn is_due(&self) -> bool {
        let life_s = self.ends_unix_s.saturating_sub(self.begins_unix_s);
        let warning_s = if life_s < SHORT_LIFE_S { life_s / 4 } else { WARNING_S };
        self.seconds_left() <= warning_s as i64
    }

    fn seconds_left(&self) -> i64 {
        let signed = |seconds| i64::try_from(seconds).unwrap_or(i64::MAX);
        signed(self.ends_unix_s) - signed(unix_ms() / 1_000)
    }

    /// The symptom and the next step, for a certificate of `owner`, such as "node 1".
    #[doc(hidden)]
    pub fn advice(&self, owner: &str) -> String {
        let (what, step) = if self.is_ca {
            ("CA certificate", "Add a new CA beside it on all nodes, then issue new certificates")
        } else {
            ("certificate", "Replace it, for example with `quorate cert renew`")
        };
        let effect = if self.has_expired() { "so" } else { "after which" };
        format!("the {what} of {owner} {self}, {effect} new connections fail. {step}")
    }
}

/// As "expires in 12 days" or "expired 3 minutes ago".
impl fmt::Display for Expiry {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let left = self.seconds_left();
        let (count, unit) = match left.unsigned_abs() {
            seconds @ ..120 => (seconds, "s"),
            seconds @ ..7_200 => (seconds / 60, "minutes"),
            seconds @ ..172_800 => (seconds / 3_600, "hours"),
            seconds => (seconds / DAY_S, "days"),
        };
        if left < 0 {
            write!(f, "expired {count} {unit} ago")
        } else {
            write!(f, "expires in {count} {unit}")
        }
    }
}

#[cfg(test)]
impl Expiry {
    /// A node's certificate with a life of so many hours, of which so many and a half are left.
    #[doc(hidden)]
    pub fn in_hours(life: u64, left: i64) -> Self {
        let ends_unix_s = (unix_ms() / 1_000).saturating_add_signed(3_600 * left + 1_800);
        Self { is_ca: false, begins_unix_s: ends_unix_s - 3_600 * life, ends_unix_s }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_long_life_is_due_in_its_last_month_and_a_short_one_in_its_last_quarter() {
        let is_due = |life, left| Expiry::in_hours(life, left).is_due();
        assert!(!is_due(365 * 24, 30 * 24) && is_due(365 * 24, 30 * 24 - 1));
        assert!(is_due(90 * 24, 29 * 24) && is_due(10 * 24, 9 * 24));
        assert!(!is_due(24, 23) && !is_due(24, 7) && is_due(24, 5) && is_due(24, -1));
    }

    #[test]
    fn any_end_has_words() {
        let [soon, past] = [12 * 24, -6].map(|left| Expiry::in_hours(9_000, left));
        assert_eq!((soon.to_string(), soon.days_left()), ("expires in 12 days".into(), 12));
        assert_eq!((past.to_string(), past.days_left()), ("expired 5 hours ago".into(), -1));
        let never = Expiry { is_ca: true, begins_unix_s: u64::MAX, ends_unix_s: u64::MAX };
        assert!(!never.is_due() && Expiry { ends_unix_s: 0, ..never }.has_expired());
    }
}
