//! The share of a collection that `assert_invariants` checks after each step.
//!
//! A release build checks only the O(1) conditions that are purely local. A debug build also checks
//! the entries of collections, but only the first few: a step must not take time linear in the
//! number of waiting clients.

/// Enough for all entries in most tests and simulations.
const ENTRIES_MAX: usize = if cfg!(debug_assertions) { 16 } else { 0 };

/// The first entries of a collection in a debug build, and none in a release build.
pub(super) fn sample<C: IntoIterator>(entries: C) -> impl Iterator<Item = C::Item> {
    entries.into_iter().take(ENTRIES_MAX)
}
