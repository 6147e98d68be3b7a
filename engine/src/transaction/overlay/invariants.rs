//! The overlay's invariants as code. No check here may take time linear in the writes: debug builds
//! run them after every write and rollback.

use std::ops::Bound;

use quorate_schema::IndexId;

use super::Overlay;

impl Overlay {
    /// In debug builds, panics if an invariant is broken. Call it at the end of an operation.
    #[inline]
    pub(in crate::transaction) fn assert_invariants(&self) {
        if !cfg!(debug_assertions) {
            return;
        }
        self.load.assert_invariants();
        self.changed.assert_invariants();
        self.undo.assert_invariants();
        assert!(self.is_empty() || self.kind.is_some(), "writes without a kind of classes");
        let marked = self.undo.marks.last().map_or(0, |mark| mark.dependencies);
        assert!(marked <= self.dependencies.len(), "some of {marked} marked dependencies are gone");
        let newest = self.inserted.up_to(&Bound::Unbounded).next().map(|(number, _)| *number);
        assert!(newest < Some(self.next_number), "number {newest:?} was not given out");
        if self.load.is_empty() {
            return;
        }
        let (first, count) = (self.load.first, self.load.records.len() as u64);
        assert!(newest < Some(first), "record {newest:?} is newer than the load at {first}");
        assert_eq!(first + count, self.next_number, "the load is not the newest inserts");
        for index in self.load.indexes.clone().map(IndexId) {
            assert!(self.has_only_loaded(index), "{index:?} has own entries beside the load");
        }
    }
}
