//! Running a compiled statement, and giving its rows to the program.

mod atomic;
pub(super) mod attempts;
pub(super) mod change;
pub(crate) mod deferred;
pub(crate) mod driver;
mod many;
pub(crate) mod rowid;
pub(crate) mod rows;
mod whole_table;
