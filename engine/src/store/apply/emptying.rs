//! Emptying a class: it gets a new table, and the survivors are copied there under their ids.
//!
//! Its places then end with the last survivor. Position p of the free list has the place p + 1,
//! which takes no memory. Where that is a survivor's, the free places beyond the list's length
//! stand in, in ascending order.
//!
//! The digest of the old table is not computed here: see `Tallies::take_digests`.

use quorate_schema::ClassId;
use quorate_schema::bytes::Malformed;

use super::{Step, refused};
use crate::certify::Emptying;
use crate::digest::free_digest;
use crate::elements::keys_of;
use crate::keys::record_bytes;
use crate::store::ClassView;
use crate::store::large::LARGE_BYTES;

const OTHER_RECORDS: &str = "an emptying of other records than its class has";

impl Step<'_, '_> {
    /// The region must be in an attempt.
    #[cold]
    pub(super) fn empty(&mut self, emptying: &Emptying) -> Result<(), Malformed> {
        let (class, before) = (emptying.class, self.byte_delta);
        self.enter(class);
        let survivors = self.count_class_out(emptying)?;
        self.region.empty(class.0 as usize);
        self.free_places_between(class, &survivors)?;
        survivors.into_iter().try_for_each(|id| self.copy_survivor(class, id))?;
        if before - self.byte_delta != emptying.bytes as i64 {
            return Err(refused(OTHER_RECORDS));
        }
        self.view(class).assert_invariants(self.dictionary, self.class(class));
        Ok(())
    }

    /// Takes the bytes of the whole class out of the sum, and gives the survivors in order.
    fn count_class_out(&mut self, emptying: &Emptying) -> Result<Vec<u64>, Malformed> {
        let (class, mut survivors) = (self.class(emptying.class), Vec::new());
        let view = ClassView::new(self.region.reader(), class.id);
        self.byte_delta -= view.indexes_bytes(class) as i64;
        for (id, record) in view.all() {
            self.byte_delta -= record_bytes(record.image);
            if record.image.len() >= LARGE_BYTES {
                self.touched.gone.push((class.id, id));
            }
            if record.creation > emptying.as_of {
                survivors.try_reserve(1).map_err(|_| Malformed::NO_MEMORY)?;
                survivors.push(id);
            }
        }
        let is_right = view.records() - survivors.len() as u64 == emptying.records;
        is_right.then_some(survivors).ok_or(refused(OTHER_RECORDS))
    }

    fn free_places_between(&mut self, class: ClassId, survivors: &[u64]) -> Result<(), Malformed> {
        let Some(&last) = survivors.last() else { return Ok(()) };
        let (table, free) = (class.0 as usize, last - survivors.len() as u64);
        self.region.set_places(table, last + 1, free);
        let beyond = (free + 1..last).filter(|id| survivors.binary_search(id).is_err());
        for (survivor, id) in survivors.iter().zip(beyond) {
            self.secure(class, 0, 0)?;
            self.region.replace_free(table, survivor - 1, id);
        }
        let places = (0..).zip(self.view(class).free_from(0));
        let digests = places.map(|(position, id)| free_digest(class, position, id));
        self.digest = digests.fold(self.digest, u128::wrapping_add);
        Ok(())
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
