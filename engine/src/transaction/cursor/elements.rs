//! Walking an index by element while the transaction writes to it: see `trail`.

use std::sync::Arc;

use super::Cursor;
use crate::elements::keys_of;
use crate::store::KeyBytes;
use crate::transaction::overlay::{EntryKey, RecordKey};
use crate::transaction::trail::{Trail, Way};

impl Cursor<'_> {
    pub(super) fn is_by_element(&self) -> bool {
        self.transaction.dictionary().is_by_element(self.index)
    }

    /// Begins a pass through a written index at an entry that counts as returned.
    #[inline(never)]
    pub(super) fn begin_at(&mut self, way: Way, here: &EntryKey) {
        self.trail = Trail::new(way, Some(here.clone()), true);
        self.expect_entries_of(here.1);
        self.trail.give(here.1);
    }

    /// True if a record gained this entry after the pass first returned it. Otherwise the caller
    /// must return the entry.
    #[inline(never)]
    pub(super) fn is_late_element(&mut self, entry: &EntryKey) -> bool {
        let (table, (key, record)) = (self.transaction.table(self.class), entry);
        let before = || {
            let stored = record.committed().and_then(|id| table.place(id));
            stored.map_or_else(Vec::new, |stored| self.entries_in_range(*record, stored.image))
        };
        if !self.trail.has_given(*record, before) {
            self.expect_entries_of(*record);
            return false;
        }
        let is_old = record.committed().is_some_and(|id| table.has_entry(self.position, key, id));
        let is_late = !is_old && !self.trail.is_due(entry);
        if is_late {
            self.trail.give(*record); // or its old keys would be made for each new one
        }
        is_late
    }

    fn expect_entries_of(&mut self, record: RecordKey) {
        let (overlay, class) = (&self.transaction.state.borrow().overlay, self.class.id);
        let own = match record {
            RecordKey::Provisional(number) => overlay.new_image(class, number),
            RecordKey::Committed(id) => {
                overlay.changed.get(&(class, id)).and_then(|it| it.image()).map(Arc::from)
            }
        };
        if let Some(image) = own {
            self.trail.expect(self.entries_in_range(record, &image).into_iter());
        }
    }

    fn entries_in_range(&self, record: RecordKey, image: &[u8]) -> Vec<EntryKey> {
        let keys = keys_of(self.transaction.dictionary(), self.index, image);
        let inside = keys.iter().filter(|key| self.is_inside(&key.bytes));
        inside.map(|key| (KeyBytes::from(&key.bytes[..]), record)).collect()
    }
}
