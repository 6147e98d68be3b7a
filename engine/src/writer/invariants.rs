//! The writer's invariants as code. No check here may take time linear in the data: they run after
//! every change.

use super::Writer;

impl Writer {
    /// Panics if an invariant is broken. Call it at the end of each change, when the histories
    /// have caught up with the root. Release builds compare only the log indexes.
    #[inline]
    pub(super) fn assert_invariants(&self) {
        assert_eq!(self.base.last(), self.root.index, "the history is not at the working state");
        assert_eq!(self.local_base.last(), self.root.local_index, "the local history is behind");
        if cfg!(debug_assertions) {
            self.assert_parts();
        }
    }

    fn assert_parts(&self) {
        let (applied, oldest) = (self.root.index, self.store.oldest());
        assert!(!self.is_applying, "a write set was applied in part");
        assert!(self.renewed <= applied, "a schema change at {}, after {applied}", self.renewed);
        assert!(oldest.index <= applied, "a version at {}, after {applied}", oldest.index);
        assert!(oldest.local_index <= self.root.local_index, "local {}", oldest.local_index);
        self.base.assert_invariants();
        self.local_base.assert_invariants();
        self.exactly_once.assert_invariants();
        self.large.assert_invariants();
        self.feed.assert_invariants(applied);
        self.taps.assert_invariants(applied);
    }
}
