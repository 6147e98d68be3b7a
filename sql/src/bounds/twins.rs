//! The keys that may pass a comparison with a twin: see `casefold`.

use std::ops::Bound;

use quorate::schema::{fold_case, fold_char};

use super::{Equal, Span, literal_pieces};
use crate::SqlValue;
use crate::access::Operator;
use crate::sqlite::Argument;

/// [`super::equal`] for a twin. The key is folded, so that a list has each one once.
pub(crate) fn equal(argument: Argument<'_>) -> Equal {
    match argument.value() {
        SqlValue::Null | SqlValue::Blob(_) => Equal::None,
        // NOCASE stops comparing at a NUL.
        SqlValue::Text(text) if !text.contains('\0') => Equal::One((&*fold_case(&text)).into()),
        _ => Equal::Unknown,
    }
}

/// The keys of the texts that may pass a `LIKE` or `GLOB`.
pub(crate) fn span_of_pattern((operator, pattern): (Operator, Argument<'_>)) -> Span {
    let SqlValue::Text(pattern) = pattern.value() else { return Span::ALL };
    let low = fold_case(literal_pieces(&pattern, operator).next().unwrap_or_default());
    let mut high = low.to_string();
    // The engine folds the bounds too.
    let next = high.pop().and_then(|last| (last..=char::MAX).skip(1).find(|c| fold_char(*c) == *c));
    let high = next.map(|next| Bound::Excluded(format!("{high}{next}").into()));
    Span { low: Bound::Included((&*low).into()), high: high.unwrap_or(Bound::Unbounded) }
}
