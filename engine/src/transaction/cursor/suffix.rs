//! Walking an index whose keys end with the record's integer key.
//!
//! New records with a pending autoid stand last among equal values, and move back when they get
//! their numbers. The application has changed no key that it knows of, so a cursor that stands
//! among them goes on as if they were still pending.

use std::ops::Bound;

use quorate_schema::prefix_end;

use super::{At, Cursor};
use crate::store::KeyBytes;
use crate::transaction::Record;
use crate::transaction::overlay::{EntryKey, RecordKey};
use crate::{Handle, keys};

/// The suffix of a record whose autoid is pending.
const PENDING: [u8; 8] = [0xFF; 8];

impl<'t> Cursor<'t> {
    /// The same cursor, whose bounds may have one more value: for the index's suffix, if any.
    #[doc(hidden)]
    #[must_use]
    #[inline]
    pub fn with_suffix(mut self) -> Self {
        self.index = self.transaction.dictionary().stored_index(self.index);
        self
    }

    /// The first record whose key begins with these bytes.
    #[inline(never)]
    pub(in crate::transaction) fn first_with_prefix(
        mut self,
        prefix: &[u8],
    ) -> Option<(Handle, Record<'t>)> {
        (self.low, self.high) = (prefix.to_vec(), prefix_end(prefix));
        self.first()
    }

    /// The record of an entry, unless it is gone or more than its suffix has changed.
    pub(super) fn with_declared_parts(
        &self,
        (key, record): &EntryKey,
    ) -> Option<(Handle, Record<'t>)> {
        let (transaction, dictionary) = (self.transaction, self.transaction.dictionary());
        transaction.first_record(self.class, Bound::Included(*record)).filter(|it| it == record)?;
        let found = transaction.at_record(self.class, *record);
        let now = keys::key_of(dictionary, self.index, found.1.image()).bytes;
        now.starts_with(dictionary.split_key(self.index, key).0).then_some(found)
    }

    /// True if the entry ends with a pending autoid, and the transaction has given out numbers.
    #[inline]
    pub(super) fn may_be_renumbered(&self, (key, record): &EntryKey) -> bool {
        record.committed().is_none()
            && self.class.autoid.is_some()
            && self.transaction.dictionary().key_suffix(self.index) == self.class.autoid
            && key.ends_with(&PENDING)
            && !self.transaction.state.borrow().overlay.numbering.is_unused()
    }

    /// The entry that the record of a pending one has now, unless its declared parts have changed.
    pub(super) fn present_entry(&self, (key, record): &EntryKey) -> Option<EntryKey> {
        let RecordKey::Provisional(number) = *record else { return None };
        let image = self.transaction.state.borrow().overlay.new_image(self.class.id, number)?;
        let now = keys::key_of(self.transaction.dictionary(), self.index, &image).bytes;
        now.starts_with(key.strip_suffix(&PENDING)?).then(|| (KeyBytes::from(&now[..]), *record))
    }

    /// Steps to the next new record with equal values that has its number, or else as usual.
    #[cold]
    pub(super) fn forward_from_pending(&mut self, here: EntryKey) -> Option<(Handle, Record<'t>)> {
        let (state, index) = (&self.transaction.state, self.index.id);
        let group = KeyBytes::from(&here.0[..here.0.len() - PENDING.len()]);
        let mut last = self.present_entry(&here).unwrap_or((group, RecordKey::MIN));
        loop {
            let next = state.borrow_mut().overlay.own_from(index, &Bound::Excluded(last));
            let Some(next) = next.filter(|next| next.0 < here.0) else {
                return self.forward(Bound::Excluded(here));
            };
            if next.1 > here.1 && self.is_inside(&next.0) && !self.was_given(&next) {
                return self.arrive(Some((here.0, next.1)), At::End);
            }
            last = next;
        }
    }
}
