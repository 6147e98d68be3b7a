//! Updating the record that a transaction has just read, for SQL and for C's setters.
//!
//! An update is certified as a read is. So the record's read need not stay beside it, and a
//! statement that updates all that it reads keeps no reads. A rollback turns the update into a read
//! again: see `savepoint`.

use quorate_schema::{ClassDef, FieldId, Value};

use super::Transaction;
use crate::digest::record_point;
use crate::{Error, Handle};

impl Transaction<'_> {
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
