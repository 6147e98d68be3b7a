//! `COLLATE CASEFOLD`: text as a `nocase` index compares it. SQLite's `NOCASE` knows only A to Z.
//!
//! An index must not change how its column compares, and SQLite offers a virtual table only orders
//! by a column's own collation. So such an index is on a twin: a hidden column with the same text
//! and this collation. Conditions and `ORDER BY` that name the collation are moved to the twin.

use std::cmp::Ordering;

use quorate::schema::fold_char;

pub(crate) use crate::syntax::constraints::{CASEFOLD, ignores_case};

/// The end of a twin's name.
pub(crate) const SUFFIX: &str = ".casefold";

pub(crate) fn compare(a: &str, b: &str) -> Ordering {
    a.chars().map(fold_char).cmp(b.chars().map(fold_char))
}
