//! Reading records by their places alone, which SQL shows as rowids.

use std::ops::Bound;

use quorate_schema::ClassDef;

use super::overlay::RecordKey;
use super::{Record, Transaction};
use crate::{Error, Handle};

impl<'c> Transaction<'c> {
    /// The committed record at a place, unless this transaction has deleted it. A serializable
    /// transaction that finds a place empty conflicts with inserts and deletes in the class, since
    /// any insert may take that place.
    #[doc(hidden)]
    pub fn record_at(
        &self,
        class: &ClassDef,
        place: u64,
    ) -> Result<Option<(Handle, Record<'_>)>, Error> {
        self.expect_snapshot()?;
        self.shared.chosen.expect(class)?;
        let Some(stored) = self.table(class).place(place) else {
            self.note_class(class);
            return Ok(None);
        };
        let handle = Handle { class: class.id, id: place, creation: stored.creation };
        Ok(self.record(handle)?.map(|record| (handle, record)))
    }

    /// The part of a [scan](Self::scan) from `first` to `last`, with both. It runs backwards if
    /// `last` comes earlier. Of each handle only the `id` counts, and whether it is provisional.
    #[doc(hidden)]
    pub fn scan_between<'t>(
        &'t self,
        class: &'c ClassDef,
        first: Handle,
        last: Handle,
    ) -> Result<impl Iterator<Item = (Handle, Record<'t>)> + use<'t, 'c>, Error> {
        self.expect_snapshot()?;
        self.shared.chosen.expect(class)?;
        self.note_class(class);
        let (first, last) = (RecordKey::of(first), RecordKey::of(last));
        let mut from = Bound::Included(first);
        Ok(std::iter::from_fn(move || {
            let next = match first <= last {
                true => self.first_record(class, from).filter(|next| *next <= last)?,
                false => self.last_record(class, from).filter(|next| *next >= last)?,
            };
            from = Bound::Excluded(next);
            Some(self.at_record(class, next))
        }))
    }
}
