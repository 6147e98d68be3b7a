//! Writing the records of a class whose index entries are listed (see `elements`).
//!
//! Its versions in the overlay have an empty list of keys, and never join the load. Each write
//! compares two images, and touches only the entries that differ.

use quorate_schema::ClassDef;

use super::Transaction;
use super::insert::is_always_free;
use super::overlay::RecordKey;
use crate::Error;
use crate::elements::Difference;
use crate::store::KeyBytes;
use crate::write_set::{Draft, Rekeyed};

impl<'c> Transaction<'c> {
    /// The listed entries that a write changes; none in a class without such entries.
    #[inline]
    pub(super) fn difference(
        &self,
        class: &ClassDef,
        old: Option<&[u8]>,
        new: Option<&[u8]>,
    ) -> Option<Box<Difference>> {
        let is_listed = self.dictionary.has_element_index(class.id);
        is_listed.then(|| Box::new(Difference::of(self.dictionary, class.id, old, new)))
    }

    /// Refuses a gained key that another record of the view has in a unique index.
    #[inline(never)]
    pub(super) fn check_gained(
        &self,
        class: &'c ClassDef,
        entries: &Difference,
        record: RecordKey,
    ) -> Result<(), Error> {
        let keys = entries.gained.iter().map(|(position, key)| (&class.indexes[*position], key));
        keys.filter(|(index, key)| index.unique && !is_always_free(key))
            .try_for_each(|(index, key)| self.expect_free(class, index, key, record))
    }

    /// Changes the entries of a record in the overlay.
    #[inline(never)]
    pub(super) fn rekey(&self, class: &ClassDef, entries: &Difference, record: RecordKey) {
        let mut state = self.state.borrow_mut();
        for (position, key) in &entries.lost {
            self.take_out(&mut state, (class, &class.indexes[*position]), key, record);
        }
        for (position, key) in &entries.gained {
            state.overlay.add(class.indexes[*position].id, KeyBytes::from(&key.bytes[..]), record);
        }
    }

    /// Completes a draft that has all its changes and inserts.
    #[inline(never)]
    pub(super) fn list_entries(&self, draft: &mut Draft<'_>) {
        let changes = draft.changes.iter().enumerate();
        let listed = changes.filter(|(_, change)| self.dictionary.has_element_index(change.class));
        let changes = listed.map(|(at, change)| {
            let (class, new) = (change.class, change.image);
            let old = self.committed_image(&self.dictionary.classes()[class.0 as usize], change.id);
            Rekeyed { class, at, entries: Difference::of(self.dictionary, class, Some(old), new) }
        });
        draft.list(self.dictionary, changes.collect());
    }
}
