//! The rules by which records expire: `expires` and `keep`.
//!
//! A class has at most one rule of each kind. Rules are part of the stored text, and so of the
//! digest. `ddl::rules` checks them, and `change::rules` says which one holds if programs differ.

use std::time::Duration;

use crate::{ClassId, Dictionary, FieldId, IndexId};

/// The longest time of a rule, ns: about 292 years, as far as a `datetime` reaches from 1970.
const MAX_NANOS: u64 = i64::MAX as u64;

/// The units of time, the greatest first, in nanoseconds. The first name of each is printed.
const UNITS: &[(&[&str], u64)] = &[
    (&["d", "day", "days"], 86_400_000_000_000),
    (&["h", "hour", "hours"], 3_600_000_000_000),
    (&["min", "minute", "minutes"], 60_000_000_000),
    (&["s", "sec", "second", "seconds"], 1_000_000_000),
    (&["ms", "msec"], 1_000_000),
    (&["us", "usec"], 1_000),
    (&["ns"], 1),
];

/// `expires<field> after 30 s`: a record is deleted once the time in its field is that long ago.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Expires {
    /// A `datetime`. A record that has null there never expires.
    pub field: FieldId,
    /// A tree whose first part is the field, ascending.
    pub index: IndexId,
    /// Zero without `after`; at most `i64::MAX` nanoseconds.
    pub after: Duration,
    /// True for `TTL_clock_time`: the field is hidden, and the database sets it at the insert.
    pub is_stamped: bool,
}

/// `keep 100 by<field>`: the records with the greatest values stay, and the others are deleted.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Keep {
    /// The field that orders the records.
    pub field: FieldId,
    /// A tree whose first part is the field, ascending.
    pub index: IndexId,
    /// How many records stay; at least one.
    pub count: u64,
}

/// Why a text is not a valid duration for `expires`.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum DurationError {
    /// It is not a whole number with a unit.
    #[error(
        "a duration must be a whole number and a unit (ns, us, ms, s, min, h or d), as in `30 s`"
    )]
    Malformed,
    /// It is longer than a `datetime` reaches.
    #[error(
        "a duration can be at most 292 years. To keep a record for ever, set its expiry field to \
         null"
    )]
    TooLong,
}

/// The rules of one class.
#[derive(Clone, Copy, Debug, Default, PartialEq)]
pub(crate) struct Rules {
    pub(crate) expires: Option<Expires>,
    pub(crate) keep: Option<Keep>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum RuleKind {
    Expires,
    Keep,
}

/// A rule of either kind, in a form that two dictionaries can compare.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Rule<'d> {
    pub(crate) kind: RuleKind,
    pub(crate) field: &'d str,
    /// Nanoseconds or records. The greater it is, the less is deleted.
    pub(crate) limit: u64,
}

impl RuleKind {
    pub(crate) const ALL: [RuleKind; 2] = [RuleKind::Expires, RuleKind::Keep];

    pub(crate) fn word(self) -> &'static str {
        match self {
            RuleKind::Expires => "expires",
            RuleKind::Keep => "keep",
        }
    }
}

impl Dictionary {
    /// The class's `expires` or `TTL_clock_time`.
    #[inline]
    pub fn expires(&self, class: ClassId) -> Option<&Expires> {
        self.rules.get(class.0 as usize)?.expires.as_ref()
    }

    /// The class's `keep` or `TTL_count`.
    #[inline]
    pub fn keep(&self, class: ClassId) -> Option<&Keep> {
        self.rules.get(class.0 as usize)?.keep.as_ref()
    }

    /// True if a class has a rule of expiry. It takes constant time.
    #[inline]
    pub fn has_expiry(&self) -> bool {
        !self.rules.is_empty()
    }

    pub(crate) fn rule(&self, class: ClassId, kind: RuleKind) -> Option<Rule<'_>> {
        let (field, limit) = match kind {
            RuleKind::Expires => self.expires(class).map(|it| (it.field, nanos(it.after)))?,
            RuleKind::Keep => self.keep(class).map(|it| (it.field, it.count))?,
        };
        Some(Rule { kind, field: &self.class(class)?.fields[field.0 as usize].name, limit })
    }

    pub(crate) fn rules_of(&self, class: ClassId) -> impl Iterator<Item = Rule<'_>> {
        RuleKind::ALL.into_iter().filter_map(move |kind| self.rule(class, kind))
    }
}

/// Parses a duration as it follows `after` in a schema, such as `30 s` or `500ms`.
///
/// # Errors
///
/// [`DurationError`], which names the units.
pub fn parse_duration(text: &str) -> Result<Duration, DurationError> {
    let text = text.trim();
    let digits = text.find(|char: char| !char.is_ascii_digit()).filter(|count| *count > 0);
    let (count, unit) = text.split_at(digits.ok_or(DurationError::Malformed)?);
    let count = count.parse().map_err(|_| DurationError::TooLong)?;
    nanos_of(count, unit.trim_start()).map(Duration::from_nanos)
}

pub(crate) fn nanos_of(count: u64, unit: &str) -> Result<u64, DurationError> {
    let found = UNITS.iter().find(|(names, _)| names.contains(&unit));
    let nanos = count.saturating_mul(found.ok_or(DurationError::Malformed)?.1);
    if nanos <= MAX_NANOS { Ok(nanos) } else { Err(DurationError::TooLong) }
}

pub(crate) fn nanos(time: Duration) -> u64 {
    u64::try_from(time.as_nanos()).unwrap_or(u64::MAX)
}

/// A time in the greatest unit that divides it, so that equal times give equal digests.
pub fn time_text(nanos: u64) -> String {
    let unit = UNITS.iter().find(|(_, unit)| nanos.is_multiple_of(*unit));
    let (names, unit) = unit.expect("the last unit is 1");
    format!("{} {}", nanos / unit, names[0])
}
