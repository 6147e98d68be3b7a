//! The records that may have come into a cursor's range since an earlier transaction. SQL uses them
//! to keep what it has learned about an index.

use std::ops::Bound;

use quorate_schema::{IndexKind, RecordRef};

use super::Cursor;
use crate::transaction::Pinned;

/// The state of an index: the snapshot's log index, and the store's own stamp.
type Stamp = (u64, [u64; 2]);

impl Cursor<'_> {
    /// The state of the index, for [`Cursor::each_newer`]. None if the transaction has changed it.
    #[doc(hidden)]
    pub fn stamp(&self) -> Option<Stamp> {
        let transaction = self.transaction;
        // Only for these does the log index tell which of two states is the later one.
        let is_logged = !self.class.local && matches!(transaction.snapshot, Pinned::Session(_));
        (is_logged && self.index.kind == IndexKind::Tree && self.sees_snapshot())
            .then(|| (transaction.snapshot().0, transaction.table(self.class).stamp(self.position)))
    }

    /// Visits each record of the range whose entry was not there at a stamp of this index, and some
    /// others. Only their keys in unchanged indexes count as read. Returns false as soon as `visit`
    /// does, and if the stamp is of a later state or of other memory.
    #[doc(hidden)]
    pub fn each_newer(&self, since: Stamp, mut visit: impl FnMut(RecordRef<'_>) -> bool) -> bool {
        if self.stamp().is_none_or(|now| now.0 < since.0) {
            return false;
        }
        let (transaction, high) = (self.transaction, self.high.as_deref());
        self.note(&self.low, high.map_or(Bound::Unbounded, Bound::Excluded));
        let table = transaction.table(self.class);
        table.each_newer(self.position, since.1, (&self.low, high), &mut |id| {
            let stored = table.listed(id.into()).expect("an index has only records that exist");
            visit(RecordRef::new(transaction.dictionary(), self.class, stored.image))
        })
    }
}
