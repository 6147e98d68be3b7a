//! Reading *listed* records: records that an index names, and that therefore are there.
//!
//! The header of a regular page could only confirm that, so it is not read. These functions must
//! never be asked whether a record is there.

use super::{
    Head, PAGE_HEADER_BYTES, PLACES, ROW_HEADER_BYTES, Rows, Spot, Stored, bytes_of, head,
    row_header,
};
use crate::segment::{Address, Segment};

impl Rows {
    pub(super) fn is_regular(&self, head: Head) -> bool {
        head.rows == PLACES && head.row_bytes == self.regular_bytes as usize
    }

    /// Prefetches the row at a spot, if it is as long as those of the page made last.
    #[inline]
    pub(super) fn prefetch_row(&self, segment: &Segment, spot: Spot) {
        let row_bytes = self.usual_bytes as usize;
        let start = PAGE_HEADER_BYTES + usize::from(spot.place) * row_bytes;
        segment.prefetch(spot.page, start);
        segment.prefetch(spot.page, start + row_bytes - 1);
        if row_bytes > 64 {
            segment.prefetch(spot.page, start + 64);
        }
    }

    /// Prefetches the lines that [`Rows::listed_at`] will touch.
    #[inline]
    pub(crate) fn prefetch_listed(&self, segment: &Segment, spot: Spot) {
        if self.irregular > 0 {
            segment.prefetch(spot.page, 0);
        }
        self.prefetch_row(segment, spot);
    }

    /// [`Rows::at`] for a listed record.
    #[inline]
    pub(crate) fn listed_at<'s>(&self, segment: &'s Segment, spot: Spot) -> Option<Stored<'s>> {
        if self.irregular == 0 && !spot.page.is_none() {
            debug_assert!(self.is_regular(head(segment, spot.page)), "a page was not counted");
            let row_bytes = self.regular_bytes as usize;
            let start = PAGE_HEADER_BYTES + usize::from(spot.place) * row_bytes;
            let row = bytes_of(segment, spot.page, start, row_bytes);
            // An address is followed only after the header has confirmed the row.
            if let (creation, length, false) = row_header(row) {
                let image = row[ROW_HEADER_BYTES..].get(..length)?;
                return Some(Stored { creation, image });
            }
        }
        self.at(segment, spot)
    }

    /// The listed records with these ids, and none for the id 0. The lookups go on side by side.
    /// `nodes` are the results of [`Rows::prefetch_spot`].
    pub(crate) fn listed_many<'s, const MOST: usize>(
        &self,
        segment: &'s Segment,
        ids: &[u64; MOST],
        nodes: &[Address; MOST],
        found: &mut [Option<(u64, Stored<'s>)>],
    ) {
        if self.bundles.are_used() {
            return self.bundles.get_many(segment, ids, found);
        }
        let mut spots = [Spot::default(); MOST];
        for ((spot, id), node) in spots.iter_mut().zip(ids).zip(nodes) {
            if *id > 0 {
                *spot = self.spot_in(segment, *node, *id);
                self.prefetch_listed(segment, *spot);
            }
        }
        for (found, (id, spot)) in found.iter_mut().zip(ids.iter().zip(spots)) {
            *found = self.listed_at(segment, spot).map(|record| (*id, record));
        }
    }
}
