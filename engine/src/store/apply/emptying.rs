//! Emptying a class: it gets a new table, and the survivors are copied there under their ids.
//!
//! Its places then end with the last survivor. Position p of the free list has the place p + 1,
//! which takes no memory. Where that is a survivor's, the free places beyond the list's length
//! stand in, in ascending order.
//!
//! Nothing here takes time in proportion to the old table. Its bytes and its digest are in its
//! tally, and the digests of the free places are left to `large`.

use std::cell::Cell;

use quorate_schema::ClassId;
use quorate_schema::bytes::Malformed;

use super::{Step, refused};
use crate::certify::Emptying;
use crate::digest::free_digest;
use crate::elements::keys_of;
use crate::store::{ClassView, each_written_after};

const OTHER_RECORDS: &str = "an emptying of other records than its class has";

/// What the writer knows of a class that is about to be emptied.
#[derive(Debug)]
pub(crate) struct Emptied {
    /// The size of the class by the logical formula.
    pub(crate) bytes: u64,
    /// See [`Versions::after`](crate::store::Versions::after).
    pub(crate) version: u64,
    /// Set to the number of free places that are missing from the step's digest.
    pub(crate) free_places: Cell<u64>,
}

impl Step<'_, '_> {
    /// The region must be in an attempt.
    #[cold]
    pub(super) fn empty_all(&mut self, all: &[Emptying]) -> Result<(), Malformed> {
        assert_eq!(all.len(), self.emptied.len(), "the writer has not looked at each class");
        all.iter().zip(self.emptied).try_for_each(|(emptying, known)| self.empty(emptying, known))
    }

    fn empty(&mut self, emptying: &Emptying, known: &Emptied) -> Result<(), Malformed> {
        let (class, before) = (emptying.class, self.byte_delta);
        self.enter(class);
        let survivors = self.survivors(emptying, known.version)?;
        let image_bytes = self.view(class).image_bytes(self.class(class), known.bytes);
        self.byte_delta -= known.bytes as i64;
        self.region.empty(class.0 as usize, image_bytes);
        known.free_places.set(self.free_places_between(class, &survivors)?);
        survivors.into_iter().try_for_each(|id| self.copy_survivor(class, id))?;
        if before - self.byte_delta != emptying.bytes as i64 {
            return Err(refused(OTHER_RECORDS));
        }
        self.view(class).assert_invariants(self.dictionary, self.class(class));
        Ok(())
    }

    /// The ids of the records that stay, in order.
    fn survivors(&self, emptying: &Emptying, version: u64) -> Result<Vec<u64>, Malformed> {
        let &Emptying { class, as_of, records, .. } = emptying;
        let count = self.view(class).records().checked_sub(records);
        let count = count.ok_or(refused(OTHER_RECORDS))? as usize;
        let (mut survivors, mut found) = (Vec::new(), 0);
        survivors.try_reserve_exact(count).map_err(|_| Malformed::NO_MEMORY)?;
        each_written_after((self.region, class), (as_of, version), |id, record| {
            if record.creation > as_of {
                found += 1;
                survivors.extend((found <= count).then_some(id));
            }
        });
        survivors.sort_unstable();
        (found == count).then_some(survivors).ok_or(refused(OTHER_RECORDS))
    }

    /// Gives the number of free places. The digest gets only those that stand in for a survivor's.
    fn free_places_between(&mut self, class: ClassId, survivors: &[u64]) -> Result<u64, Malformed> {
        let Some(&last) = survivors.last() else { return Ok(0) };
        let (table, free) = (class.0 as usize, last - survivors.len() as u64);
        self.region.set_places(table, last + 1, free);
        let beyond = (free + 1..last).filter(|id| survivors.binary_search(id).is_err());
        for (survivor, id) in survivors.iter().zip(beyond) {
            let position = survivor - 1;
            self.secure(class, 0, 0)?;
            self.region.replace_free(table, position, id);
            self.digest = self.digest.wrapping_add(free_digest(class, position, id));
            self.digest = self.digest.wrapping_sub(free_digest(class, position, *survivor));
        }
        Ok(free)
    }

    fn copy_survivor(&mut self, class: ClassId, id: u64) -> Result<(), Malformed> {
        let old = ClassView::new(self.region.before_attempt(), class).place(id);
        let (old, mut image) = (old.expect("it was found in this step"), Vec::new());
        image.try_reserve_exact(old.image.len()).map_err(|_| Malformed::NO_MEMORY)?;
        image.extend_from_slice(old.image);
        let creation = old.creation;
        for (position, index) in self.class(class).indexes.iter().enumerate() {
            for key in keys_of(self.dictionary, index, &image) {
                self.put_key(class, position, id, &key, &[], None)?;
            }
        }
        self.secure(class, image.len(), 0)?;
        self.count_record(class, id, creation, &image);
        self.region.put_record(class.0 as usize, id, creation, &image);
        Ok(())
    }
}
