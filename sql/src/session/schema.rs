//! Showing the schema, changing it, and undoing such a change.

mod catalog;
mod define;
pub(super) mod undo;
mod views;
