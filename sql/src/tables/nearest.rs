//! `t_nearest(x, y [, count])`: a second, read-only table of a class, with its rows by distance.

use super::TableIndex;

/// The columns behind the fields. SQLite gives a function's arguments to the first hidden ones.
pub(crate) const COLUMNS: [(&str, &str); 6] = [
    ("_x", "HIDDEN"),
    ("_y", "HIDDEN"),
    ("_count", "HIDDEN"),
    ("distance", "REAL"),
    ("_surplus", "HIDDEN"),
    ("_ref", "TEXT HIDDEN"),
];
pub(crate) const DISTANCE: usize = 3;
/// It catches a fourth argument, which SQLite would compare with `_ref`.
pub(crate) const SURPLUS: usize = 4;

/// What such a table has in place of indexes and hidden columns.
pub(crate) struct Function {
    pub(crate) index: TableIndex,
    /// The declaration of [`COLUMNS`].
    pub(crate) columns: String,
}
