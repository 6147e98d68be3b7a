//! Changing a number without reading it: add, min and max.

use super::overlay::RecordKey;
use super::{Transaction, kind_of};
use crate::write_set::{Operation, Operator, operated, refusal};
use crate::{Error, Handle};

impl Transaction<'_> {
    /// Adds `delta` to an integer field, without reading it: any number of transactions can add to
    /// one record at the same time, and all of them commit. The sum saturates at the least and
    /// greatest number of the field's type.
    ///
    /// `delta` is added to the value that the field has when the transaction commits; until then
    /// the transaction sees `delta` added to the value in its snapshot. The addition conflicts with
    /// a transaction that updated or deleted the record after the snapshot. In turn, a transaction
    /// that updates or deletes the record, or has read it under
    /// [`Isolation::Serializable`](crate::Isolation), conflicts with the addition. So a transaction
    /// that reads a counter to decide on the amount is protected as usual, and other transactions
    /// should avoid reading it. If the same transaction also updates the record, the addition is
    /// part of the update.
    ///
    /// # Errors
    ///
    /// Nothing is written: [`Error::NotAddable`] for a field of another type or part of an index,
    /// [`Error::NullAddend`], and as [`Transaction::update_fields`].
    pub fn add(&self, handle: Handle, field: &str, delta: impl Into<i128>) -> Result<(), Error> {
        self.operate(handle, field, Operator::Add, delta.into())
    }

    /// Lowers an integer field to `bound` if it is greater, without reading it: as
    /// [`Transaction::add`].
    pub fn min(&self, handle: Handle, field: &str, bound: impl Into<i128>) -> Result<(), Error> {
        self.operate(handle, field, Operator::Min, bound.into())
    }

    /// Raises an integer field to `bound` if it is less, without reading it: as
    /// [`Transaction::add`].
    pub fn max(&self, handle: Handle, field: &str, bound: impl Into<i128>) -> Result<(), Error> {
        self.operate(handle, field, Operator::Max, bound.into())
    }

    fn operate(
        &self,
        handle: Handle,
        field: &str,
        operator: Operator,
        operand: i128,
    ) -> Result<(), Error> {
        let class = self.class_of(handle)?;
        self.expect_time()?;
        self.expect_writable(class)?;
        let id = self.field(class, field)?;
        let named = || (class.name.clone(), field.to_owned());
        if let Some(why) = refusal(class, id) {
            let (class, field) = named();
            return Err(Error::NotAddable { class, field, why });
        }
        // Success reveals only that the record exists, which certification checks anyway. A failure
        // counts as a read.
        let Some((stored, kept)) = self.version(class, handle) else {
            self.note_sought(handle, false);
            return Err(Error::Gone(handle));
        };
        let operation = Operation::new(id, operator, operand);
        let Some(changes) = operated(self.dictionary(), class, &stored, &[operation]) else {
            self.note_record(handle);
            let (class, field) = named();
            return Err(Error::NullAddend { class, field });
        };
        let new = self.updated(class, handle, (&stored, kept), &changes)?;
        let mut state = self.state.borrow_mut();
        let overlay = &mut state.overlay;
        overlay.kind = Some(kind_of(class));
        overlay.has_added = true;
        overlay.replace(RecordKey::of(handle), new, Some(operation));
        overlay.assert_invariants();
        Ok(())
    }
}
