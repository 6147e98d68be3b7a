//! Finding the record next to an id, in the order of ids. An empty place must never end the search.

use super::{PLACES, Rows, Spot, Stored, head};
use crate::segment::{Address, Segment};

impl Rows {
    /// The first record from `id` on.
    pub(crate) fn next_from<'s>(&self, segment: &'s Segment, id: u64) -> Option<(u64, Stored<'s>)> {
        if self.bundles.are_used() {
            return self.bundles.next_from(segment, id);
        }
        let (mut number, mut places) = (id / PLACES as u64, u8::MAX << (id % PLACES as u64));
        loop {
            let (found, page) = self.pages.next_from(segment, number)?;
            let places_there = if found == number { places } else { u8::MAX };
            let held = head(segment, Address(page)).held & places_there;
            if held != 0 {
                return self.with_id(segment, found, Address(page), held.trailing_zeros());
            }
            (number, places) = (found + 1, u8::MAX);
        }
    }

    /// The last record up to `id`.
    pub(crate) fn last_to<'s>(&self, segment: &'s Segment, id: u64) -> Option<(u64, Stored<'s>)> {
        if self.bundles.are_used() {
            return self.bundles.last_to(segment, id);
        }
        let above = u8::MAX << (id % PLACES as u64) << 1;
        let (mut number, mut places) = (id / PLACES as u64, !above);
        loop {
            let (found, page) = self.pages.last_to(segment, number)?;
            let places_there = if found == number { places } else { u8::MAX };
            let held = head(segment, Address(page)).held & places_there;
            if held != 0 {
                return self.with_id(segment, found, Address(page), held.ilog2());
            }
            (number, places) = (found.checked_sub(1)?, u8::MAX);
        }
    }

    fn with_id<'s>(
        &self,
        segment: &'s Segment,
        number: u64,
        page: Address,
        place: u32,
    ) -> Option<(u64, Stored<'s>)> {
        let stored = self.at(segment, Spot { page, place: place as u8 })?;
        Some((number * PLACES as u64 + u64::from(place), stored))
    }
}
