//! Walking all records of a table in the order of their ids.

use super::{PLACES, Rows, Spot, Stored};
use crate::segment::{Address, Segment};

/// Records are prefetched this many ids ahead.
const AHEAD: u64 = 3 * PLACES as u64;

/// Finds the record after an id. It remembers its page for the next step.
pub struct ByPlace<'s> {
    segment: &'s Segment,
    rows: &'s Rows,
    /// The number of `page`.
    number: u64,
    page: Address,
    ahead: Address,
}

impl<'s> ByPlace<'s> {
    #[inline]
    pub(crate) fn new(segment: &'s Segment, rows: &'s Rows) -> ByPlace<'s> {
        ByPlace { segment, rows, number: u64::MAX, page: Address::NONE, ahead: Address::NONE }
    }

    /// The first record with a greater id.
    #[inline(always)]
    pub fn after(&mut self, id: u64) -> Option<(u64, Stored<'s>)> {
        let (id, segment, rows) = (id + 1, self.segment, self.rows);
        // The remembered page may have rows above the mark.
        if id >= rows.end {
            return rows.next_from(segment, id);
        }
        if id / PLACES as u64 != self.number {
            self.number = id / PLACES as u64;
            self.page = rows.spot(segment, id).page;
            self.ahead = rows.spot(segment, id + AHEAD).page;
        }
        rows.prefetch(segment, Spot::of(self.ahead, id));
        match rows.at(segment, Spot::of(self.page, id)) {
            Some(record) => Some((id, record)),
            None => rows.next_from(segment, id),
        }
    }
}

impl std::fmt::Debug for ByPlace<'_> {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("ByPlace").finish_non_exhaustive()
    }
}
