//! The limit on a transaction's own memory: a write is refused once the transaction holds more
//! than any commit could store.
//!
//! Only the earlier writes count. So the write that goes beyond the limit succeeds, and a program
//! with one large record learns of it from the commit.

use std::sync::atomic::Ordering;

use quorate_schema::ClassDef;

use super::Transaction;
use crate::keys::record_bytes;
use crate::reserve::reserve_bytes;
use crate::room::{local_part, replicated_part};
use crate::write_set::MAX_WRITE_SET_BYTES;
use crate::{CommitError, Error};

/// So much fits into every database.
const FEW_BYTES: u64 = 64 << 10;

/// A number of records, and the length of their images.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) struct Size {
    pub(super) records: u64,
    pub(super) image_bytes: u64,
}

impl Size {
    pub(super) const NOTHING: Size = Size { records: 0, image_bytes: 0 };

    #[inline]
    pub(super) fn add(&mut self, image: &[u8]) {
        self.add_length(image.len());
    }

    #[inline]
    pub(super) fn add_length(&mut self, image_bytes: usize) {
        self.records += 1;
        self.image_bytes += image_bytes as u64;
    }

    #[inline]
    pub(super) fn remove(&mut self, image: &[u8]) {
        self.records -= 1;
        self.image_bytes -= image.len() as u64;
    }

    /// The least that they take of a segment: their index entries are not counted.
    #[inline]
    fn stored_bytes(self) -> u64 {
        self.records * record_bytes(&[]) as u64 + self.image_bytes
    }
}

impl Transaction<'_> {
    /// Refuses a further write of `class` if the transaction cannot commit for its size. A binding
    /// that keeps new `records` with values of `value_bytes` to itself has them counted too.
    #[doc(hidden)]
    #[inline]
    pub fn expect_room(
        &self,
        class: &ClassDef,
        records: u64,
        value_bytes: u64,
    ) -> Result<(), Error> {
        let own = self.state.borrow().overlay.size();
        let all =
            Size { records: own.records + records, image_bytes: own.image_bytes + value_bytes };
        if all.stored_bytes() <= FEW_BYTES { Ok(()) } else { self.expect_room_for(class, all) }
    }

    #[inline(never)]
    fn expect_room_for(&self, class: &ClassDef, size: Size) -> Result<(), Error> {
        self.expect_writable(class)?;
        let overlay = &self.state.borrow().overlay;
        // A body must not fail for the writes of another. A batch that is too large is divided.
        if overlay.has_several_bodies() {
            return Ok(());
        }
        // Of a record that was only added to, the write set has no image.
        if !overlay.has_added {
            super::commit::expect_at_most(size.image_bytes as usize, MAX_WRITE_SET_BYTES)?;
        }
        if self.shared.attached.is_some() {
            return Ok(()); // a worker does not know its owner's size
        }
        let (root, needed_bytes) = (&self.snapshot.meta, size.stored_bytes());
        let segment_bytes = self.shared.largest_segment_bytes.load(Ordering::Relaxed);
        let (used_bytes, allowed_bytes) = match class.local {
            true => (root.used_local_bytes, local_part(segment_bytes)),
            false => (root.used_bytes, replicated_part(segment_bytes)),
        };
        // The transaction may yet delete all other records. And a database that is beyond its limit
        // takes any commit that does not add to it.
        if needed_bytes <= used_bytes.max(allowed_bytes + reserve_bytes(allowed_bytes)) {
            return Ok(());
        }
        Err(CommitError::SegmentFull { used_bytes, needed_bytes, allowed_bytes }.into())
    }
}
