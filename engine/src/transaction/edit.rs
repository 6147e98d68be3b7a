//! Updating the record that a transaction has just read, for SQL and for C's setters.
//!
//! An update is certified as a read is. So the record's read need not stay beside it, and a
//! statement that updates all that it reads keeps no reads. A rollback turns the update into a read
//! again: see `savepoint`.

use quorate_schema::{ClassDef, FieldId, Value};

use super::versions::is_long;
use super::{Record, Scan, Transaction};
use crate::digest::record_point;
use crate::{Error, Handle};

/// An [`Editor`] looks at the limits on time and memory after so many short records.
const EDITS_PER_CHECK: u64 = 64;

/// After so many updates an [`Editor`] reserves the memory for the rest of its class.
const EDITS_BEFORE_RESERVE: u64 = 16 * EDITS_PER_CHECK;

/// A [`Scan`] that can update the record at which it stands. Such a record needs no second lookup,
/// and its read is never noted.
#[derive(Debug)]
pub struct Editor<'t> {
    scan: Scan<'t>,
    /// The current record, if it is of the snapshot and its read is not noted yet.
    unnoted: Option<(Handle, &'t [u8])>,
    reads: u64,
    edits: u64,
    /// The least creation index among the records that it has updated.
    oldest: u64,
}

impl<'t> Iterator for Editor<'t> {
    type Item = (Handle, Record<'t>);

    #[inline(always)]
    fn next(&mut self) -> Option<(Handle, Record<'t>)> {
        self.note_current();
        self.reads += 1;
        let Scan { transaction, class, places, after } = &mut self.scan;
        self.unnoted = transaction.step_unnoted(class, places, after);
        match self.unnoted {
            Some((handle, image)) => {
                Some((handle, Record::of_image(transaction.dictionary(), class, image)))
            }
            None => self.scan.next_slowly().map(|found| *found),
        }
    }
}

impl Editor<'_> {
    /// As [`Transaction::edit`], and faster for the record that it has just given.
    #[inline(always)]
    pub fn edit(&mut self, handle: Handle, changes: &[(FieldId, Value)]) -> Result<(), Error> {
        let Scan { transaction, class, .. } = self.scan;
        if let Some(old) = self.unnoted.filter(|old| old.0 == handle)
            && !transaction.may_change_references(class, changes)
            && !changes.iter().any(|change| is_long(&change.1))
        {
            if self.edits.is_multiple_of(EDITS_PER_CHECK) {
                self.check()?;
            }
            let state = &mut *transaction.state.borrow_mut();
            let overlay = &mut *state.overlay;
            if !overlay.changed.contains_key(&(class.id, handle.id))
                && transaction.update_unwritten(overlay, class, old, changes)
            {
                self.oldest = self.oldest.min(handle.creation);
                self.unnoted = None;
                self.edits += 1;
                return Ok(());
            }
        }
        self.note_current();
        transaction.edit(handle, changes)
    }

    #[inline(never)]
    fn check(&self) -> Result<(), Error> {
        let Scan { transaction, class, .. } = self.scan;
        transaction.expect_time()?;
        transaction.expect_writable(class)?;
        transaction.expect_room(class, 0, 0)?;
        if self.edits == EDITS_BEFORE_RESERVE {
            let left = transaction.table(class).records().saturating_sub(self.reads);
            let expected = left * self.edits / self.reads;
            transaction.state.borrow_mut().overlay.changed.reserve(expected as usize + 1);
        }
        Ok(())
    }

    #[inline(always)]
    fn note_current(&mut self) {
        if let Some((handle, _)) = self.unnoted.take() {
            self.scan.transaction.note_record(handle);
        }
    }
}

impl Drop for Editor<'_> {
    fn drop(&mut self) {
        self.note_current();
        let Scan { transaction, class, .. } = self.scan;
        if self.edits > 0 && transaction.is_certified() {
            transaction.state.borrow_mut().reads.found().note(class.id, self.oldest);
        }
    }
}

impl Transaction<'_> {
    /// As [`Transaction::scan`], for a loop that updates many of the records.
    #[doc(hidden)]
    pub fn scan_to_edit(&self, class: &str) -> Result<Editor<'_>, Error> {
        Ok(Editor { scan: self.scan(class)?, unnoted: None, reads: 0, edits: 0, oldest: u64::MAX })
    }

    /// As [`Transaction::update_fields`], with the fields by their positions.
    ///
    /// # Panics
    ///
    /// If the record's class has no such field.
    #[doc(hidden)]
    pub fn edit(&self, handle: Handle, changes: &[(FieldId, Value)]) -> Result<(), Error> {
        let class = self.class_of(handle)?;
        if self.update_if_plain(class, handle, changes)? {
            self.let_write_stand_for_read(class, handle);
            return Ok(());
        }
        self.change(class, handle, changes, true)
    }

    /// For a record of the snapshot that was just updated or deleted.
    #[inline]
    pub(super) fn let_write_stand_for_read(&self, class: &ClassDef, handle: Handle) {
        if self.is_certified() {
            let state = &mut *self.state.borrow_mut();
            state.reads_of(class).points.pop_if(|last| *last == record_point(class.id, handle.id));
            state.reads.found().note(class.id, handle.creation);
        }
    }
}
