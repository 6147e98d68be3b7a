//! How many records a class has, and samples of them for query planners.

use std::ops::Bound;

use quorate_schema::ClassDef;
use xxhash_rust::xxh3::xxh3_64;

use super::overlay::RecordKey;
use super::{Record, Transaction};
use crate::Error;

impl<'c> Transaction<'c> {
    /// The number of records that [`scan`](Self::scan) would give. Its time grows with the
    /// transaction's own writes, not with the class. A serializable transaction conflicts with
    /// inserts and deletes in the class, but not with updates.
    pub fn count(&self, class: &str) -> Result<u64, Error> {
        let class = self.class(class)?;
        self.note_class(class);
        Ok(self.count_unnoted(class))
    }

    fn count_unnoted(&self, class: &ClassDef) -> u64 {
        let (table, overlay) = (self.table(class), &self.state.borrow().overlay);
        let deleted = if table.records() < overlay.changed.len() as u64 {
            table.records_from(0).filter(|(id, _)| overlay.has_deleted(class.id, *id)).count()
        } else {
            overlay.changed.deleted_of(class.id)
        };
        table.records() - deleted as u64 + overlay.inserted_count_of(class.id) as u64
    }

    /// The number of records in the snapshot, without the own writes. It is not certified.
    #[doc(hidden)]
    #[inline]
    pub fn count_in_snapshot(&self, class: &ClassDef) -> Result<u64, Error> {
        self.expect_snapshot().map(|()| self.table(class).records())
    }

    /// The number of records, and about `most` different ones, or all. They are spread over the
    /// snapshot and the transaction's new records. Nothing of this is certified.
    #[doc(hidden)]
    pub fn sample(&self, class: &'c ClassDef, most: u64) -> Result<(u64, Vec<Record<'_>>), Error> {
        self.expect_snapshot()?;
        let table = self.table(class);
        let own = self.state.borrow().overlay.inserted_count_of(class.id) as u64;
        let share = |part: u64| (part * most).div_ceil((table.records() + own).max(1)).min(part);
        let mut all = spread(share(table.records()), table.records(), table.next_id(), |from| {
            let (id, stored) = table.record_from(from)?;
            Some((id, Record::of_image(self.dictionary(), class, stored.image)))
        });
        all.extend(spread(share(own), own, self.next_id(), |from| {
            let found = self.first_record(class, Bound::Included(RecordKey::Provisional(from)))?;
            let (handle, record) = self.at_record(class, found);
            Some((handle.id, record))
        }));
        Ok((self.count_unnoted(class), all))
    }
}

/// Picks `wanted` of the `count` items below the place `end`; `from` finds the first at or after a
/// place. The steps are irregular, or they could fall in with a period of the data.
fn spread<T>(wanted: u64, count: u64, end: u64, from: impl Fn(u64) -> Option<(u64, T)>) -> Vec<T> {
    let Some((first, _)) = (wanted > 0).then(|| from(0)).flatten() else { return Vec::new() };
    let (width, mut least) = (if wanted < count { end - first } else { 1 }, first);
    let pick = |turn: u64| {
        let place = first + (turn * width + xxh3_64(&turn.to_le_bytes()) % width) / wanted;
        let (found, item) = from(place.max(least))?;
        least = found + 1;
        Some(item)
    };
    (0..wanted).map_while(pick).collect()
}
