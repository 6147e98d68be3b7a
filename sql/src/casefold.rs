//! `COLLATE CASEFOLD`: text as a `nocase` index compares it. SQLite's `NOCASE` knows only A to Z.
//!
//! An index must not change how its column compares, and SQLite offers a virtual table only orders
//! by a column's own collation. So such an index is on a twin: a hidden column with the same text
//! and this collation. Conditions and `ORDER BY` that name the collation are moved to the twin.

use std::cmp::Ordering;
use std::ops::Bound;

use quorate::schema::{fold_case, fold_char};

use crate::SqlValue;
use crate::bounds::{self, Equal, Span};
use crate::plan::{Condition, Operator};
use crate::sqlite::Argument;
pub(crate) use crate::syntax::constraints::{CASEFOLD, ignores_case};
use crate::tables::Table;

/// The end of a twin's name.
pub(crate) const SUFFIX: &str = ".casefold";

pub(crate) fn compare(a: &str, b: &str) -> Ordering {
    a.chars().map(fold_char).cmp(b.chars().map(fold_char))
}

/// Moves a condition to the twin of its column, if no row is lost there.
pub(crate) fn move_to_twin(table: &Table, condition: &mut Condition) {
    let fits = match condition.operator {
        Operator::Equal | Operator::Is | Operator::In => ignores_case(&condition.collation),
        Operator::Above { .. } | Operator::Below { .. } => condition.collation == CASEFOLD,
        _ => false,
    };
    let mut columns = table.columns.iter();
    if fits && let Some(twin) = columns.position(|it| it.twin_of == Some(condition.column)) {
        (condition.column, condition.collation) = (twin, CASEFOLD.into());
        (condition.literal, condition.is_exact, condition.is_moved) = (None, false, true);
    }
}

/// [`bounds::equal`] for a twin. The key is folded, so that a list has each one once.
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
    let low = fold_case(bounds::literal_pieces(&pattern, operator).next().unwrap_or_default());
    let mut high = low.to_string();
    // The engine folds the bounds too.
    let next = high.pop().and_then(|last| (last..=char::MAX).skip(1).find(|c| fold_char(*c) == *c));
    let high = next.map(|next| Bound::Excluded(format!("{high}{next}").into()));
    Span { low: Bound::Included((&*low).into()), high: high.unwrap_or(Bound::Unbounded) }
}
