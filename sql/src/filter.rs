//! Conditions that the cursor tests in place, so that SQLite never sees most rows that fail them.
//!
//! A check passes the values that an index would give for the condition: perhaps too many, never
//! too few. The engine has noted each record before it is tested, so a serializable transaction
//! still conflicts with a write that would make it pass.

use std::ops::{Bound, RangeBounds};

use quorate::schema::Type;
use quorate::{Dictionary, Value};

use crate::access::Operator;
use crate::bounds::{self, Equal, Span};
use crate::convert::{from_text, integer};
use crate::sqlite::Argument;
use crate::tables::keys::Key;
use crate::{Error, SqlValue};

/// Longer ones are left to SQLite, as they are copied for each search.
const LIST_ITEMS_MAX: usize = 256;
pub(crate) const PATTERN_BYTES_MAX: usize = 256;

/// The keys that may pass a condition.
#[derive(Clone, Debug)]
pub(crate) enum Check {
    Null,
    /// From the first to the second, with both.
    Wholes(i128, i128),
    Reals(f64, f64),
    Between(Span),
    /// These two are sorted.
    AmongWholes(Vec<i128>),
    OneOf(Vec<Value>),
    /// Any other value but NULL.
    Not(Box<Check>),
    /// The text starts with the first piece and has the others in turn, in any case of A to Z.
    Pieces(Vec<String>),
}

impl Check {
    /// None if any value may pass. `has_numeric_text` as for [`Span::limit`].
    pub(crate) fn new(
        dictionary: &Dictionary,
        ty: &Type,
        (operator, argument): (Operator, Argument<'_>),
        has_numeric_text: bool,
    ) -> Result<Option<Check>, Error> {
        let nothing = Check::OneOf(Vec::new());
        Ok(match operator {
            Operator::Match | Operator::NotNull => None,
            Operator::IsNull => Some(Check::Null),
            Operator::Is if argument.value() == SqlValue::Null => Some(Check::Null),
            Operator::Equal | Operator::Is => match bounds::equal(dictionary, ty, argument) {
                Equal::None => Some(nothing),
                Equal::One(value) => Some(Check::equal(value)),
                Equal::Unknown => None,
            },
            Operator::In => {
                let equal = |item: Argument<'_>| bounds::equal(dictionary, ty, item);
                bounds::listed(equal, argument, LIST_ITEMS_MAX)?.map(Check::among)
            }
            Operator::Above { .. } | Operator::Below { .. } => {
                let mut span = Span::ALL;
                let is_open = span.limit(dictionary, ty, (operator, argument), has_numeric_text);
                Some(if is_open { Check::within(span) } else { nothing })
            }
            Operator::Like | Operator::Glob => match argument.value() {
                SqlValue::Text(text) if text.len() <= PATTERN_BYTES_MAX => {
                    let pieces = bounds::literal_pieces(&text, operator).map(str::to_owned);
                    (!argument.is_broken_text()).then(|| Check::Pieces(pieces.collect()))
                }
                _ => None,
            },
        })
    }

    pub(crate) fn equal(value: Value) -> Check {
        match Key::of(&value) {
            Key::Whole(number) => Check::Wholes(number, number),
            Key::Real(number) => Check::Reals(number, number),
            _ => Check::OneOf(vec![value]),
        }
    }

    pub(crate) fn among(mut all: Vec<Value>) -> Check {
        all.sort_by(|a, b| Key::of(a).order(Key::of(b)));
        let wholes = all.iter().map(|value| match Key::of(value) {
            Key::Whole(number) => Some(number),
            _ => None,
        });
        wholes.collect::<Option<_>>().map_or(Check::OneOf(all), Check::AmongWholes)
    }

    pub(crate) fn within(span: Span) -> Check {
        use Bound::{Excluded, Included, Unbounded};
        match (span.low.as_ref().map(Key::of), span.high.as_ref().map(Key::of)) {
            (Included(Key::Whole(low)), Unbounded) => Check::Wholes(low, i128::MAX),
            (Excluded(Key::Whole(low)), Unbounded) => Check::Wholes(low + 1, i128::MAX),
            (Unbounded, Included(Key::Whole(high))) => Check::Wholes(i128::MIN, high),
            (Unbounded, Excluded(Key::Whole(high))) => Check::Wholes(i128::MIN, high - 1),
            (Included(Key::Real(low)), Unbounded) => Check::Reals(low, f64::INFINITY),
            (Unbounded, Included(Key::Real(high))) => Check::Reals(f64::NEG_INFINITY, high),
            (Excluded(Key::Real(low)), Unbounded) if low.is_finite() => {
                Check::Reals(low.next_up(), f64::INFINITY)
            }
            (Unbounded, Excluded(Key::Real(high))) if high.is_finite() => {
                Check::Reals(f64::NEG_INFINITY, high.next_down())
            }
            _ => Check::Between(span),
        }
    }

    /// True if the check for this literal passes no value too many.
    pub(crate) fn is_exact(
        dictionary: &Dictionary,
        ty: &Type,
        (operator, literal): (Operator, Argument<'_>),
    ) -> bool {
        let is_limit = matches!(operator, Operator::Above { .. } | Operator::Below { .. });
        (is_limit || operator == Operator::Equal)
            && match (ty, literal.value()) {
                (_, SqlValue::Integer(number)) if bounds::is_exact_as_real(number) => {
                    *ty == Type::Double || integer(ty, number.into()).is_some()
                }
                (Type::Double, SqlValue::Real(number)) => bounds::is_exact_as_real(number as i64),
                (Type::Date | Type::Time | Type::DateTime, SqlValue::Text(text)) => {
                    from_text(dictionary, ty, &text).is_some()
                }
                (Type::Char(_) | Type::String, SqlValue::Text(_)) => !is_limit,
                _ => false,
            }
    }

    /// Takes in another check of the same column, if one check can do for both.
    pub(crate) fn absorb(&mut self, other: &Check) -> bool {
        *self = match (&*self, other) {
            (Check::Wholes(a, b), Check::Wholes(c, d)) => Check::Wholes(*a.max(c), *b.min(d)),
            (Check::Reals(a, b), Check::Reals(c, d)) => Check::Reals(a.max(*c), b.min(*d)),
            _ => return false,
        };
        true
    }

    #[inline(always)]
    pub(crate) fn passes(&self, key: Key<'_>) -> bool {
        match (key, self) {
            (Key::Whole(number), Check::Wholes(low, high)) => (*low <= number) & (number <= *high),
            (Key::Real(number), Check::Reals(low, high)) => (*low <= number) & (number <= *high),
            (Key::Whole(number), Check::AmongWholes(all)) => all.binary_search(&number).is_ok(),
            _ => self.passes_slowly(key),
        }
    }

    fn passes_slowly(&self, key: Key<'_>) -> bool {
        match (key, self) {
            (Key::Null, check) => matches!(check, Check::Null),
            (_, Check::Not(other)) => !other.passes(key),
            (_, Check::Between(Span { low, high })) => {
                (low.as_ref().map(Key::of), high.as_ref().map(Key::of)).contains(&key)
            }
            (_, Check::OneOf(all)) if all.len() <= 4 => all.iter().any(|it| Key::of(it) == key),
            (_, Check::OneOf(all)) => all.binary_search_by(|it| Key::of(it).order(key)).is_ok(),
            (Key::Bytes(text), Check::Pieces(pieces)) => has_pieces(text, pieces),
            _ => false,
        }
    }
}

/// For SQLite's patterns a text ends at NUL.
fn has_pieces(text: &[u8], pieces: &[String]) -> bool {
    behind_pieces(text, pieces).is_some_and(|rest| !text[..text.len() - rest.len()].contains(&0))
}

fn behind_pieces<'t>(text: &'t [u8], pieces: &[String]) -> Option<&'t [u8]> {
    let (first, others) = pieces.split_first()?;
    let (start, rest) = text.split_at_checked(first.len())?;
    let rest = start.eq_ignore_ascii_case(first.as_bytes()).then_some(rest)?;
    others.iter().map(String::as_bytes).try_fold(rest, |rest, piece| {
        let Some(head) = piece.first() else { return Some(rest) };
        let is_it = |part: &[u8]| part[0] | 32 == head | 32 && part.eq_ignore_ascii_case(piece);
        Some(&rest[rest.windows(piece.len()).position(is_it)? + piece.len()..])
    })
}
