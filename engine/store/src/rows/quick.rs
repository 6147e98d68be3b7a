//! The two common writes of rows that need no decision about the size of a page: a whole page of
//! new records, and a new image of the old length.

use super::{
    Head, INLINE_MAX, PLACES, ROW_HEADER_BYTES, Rows, Spot, Stored, edit, head, is_too_long,
    rounded, row_header,
};
use crate::segment::Segment;
use crate::space::Space;

impl Rows {
    /// The number of records that [`Rows::put_page`] takes.
    pub(crate) const PAGE: usize = PLACES;

    /// Makes the page of the new records from `first` on. False, and nothing changes, if the page
    /// exists or the images do not belong into one page.
    pub(crate) fn put_page(
        &mut self,
        space: &mut Space,
        first: u64,
        creation: u64,
        images: [&[u8]; PLACES],
    ) -> bool {
        let rows = images.map(|image| rounded(ROW_HEADER_BYTES + image.len()));
        let row_bytes = rows.into_iter().fold(0, usize::max);
        if self.bundles.are_used()
            || !first.is_multiple_of(PLACES as u64)
            || row_bytes > ROW_HEADER_BYTES + INLINE_MAX
            || is_too_long(row_bytes, PLACES, rows.iter().sum())
            || !self.spot(space.segment(), first).page.is_none()
        {
            return false;
        }
        let head = Head { row_bytes, held: (1 << PLACES) - 1, rows: PLACES };
        let page = self.create(space, first, head);
        let bytes = edit(space, page, head);
        for (place, image) in images.into_iter().enumerate() {
            let row = &mut bytes[head.start(place)..][..ROW_HEADER_BYTES + image.len()];
            row[..8].copy_from_slice(&creation.to_ne_bytes());
            row[8..ROW_HEADER_BYTES].copy_from_slice(&(image.len() as u32).to_ne_bytes());
            row[ROW_HEADER_BYTES..].copy_from_slice(image);
        }
        true
    }

    /// Gives a record another image, and shows its old row to `keep` first. False, and nothing
    /// happens, unless the record stands in its page with an image of this length.
    pub(crate) fn overwrite(
        &mut self,
        space: &mut Space,
        id: u64,
        image: &[u8],
        keep: impl FnOnce(&[u8]),
    ) -> bool {
        let spot = self.spot(space.segment(), id);
        if spot.page.is_none() {
            return false;
        }
        let Some(row) = self.row_at(space.segment(), spot) else { return false };
        let (_, length, is_outer) = row_header(row);
        if is_outer || length != image.len() {
            return false;
        }
        keep(row);
        let head = head(space.segment(), spot.page);
        let page = self.own(space, id, spot.page, head);
        let start = head.start(spot.place.into()) + ROW_HEADER_BYTES;
        edit(space, page, head)[start..start + length].copy_from_slice(image);
        true
    }

    /// [`Rows::get`] of a record that was read a moment ago, and needs no prefetch.
    #[inline]
    pub(crate) fn get_again<'s>(&self, segment: &'s Segment, id: u64) -> Option<Stored<'s>> {
        if self.bundles.are_used() {
            return self.get(segment, id);
        }
        self.at(segment, self.spot(segment, id))
    }

    /// Prefetches the memory that a change of this record will copy: its page, and the node that
    /// names the page.
    #[inline]
    pub(crate) fn prefetch_change(&self, segment: &Segment, id: u64) {
        /// The lines of a node of the page table, wherever it starts.
        const NODE_LINES: usize = 6;
        let node = self.prefetch_spot(segment, id);
        (0..NODE_LINES).for_each(|line| segment.prefetch(node, 64 * line));
        let Spot { page, .. } = self.spot_in(segment, node, id);
        if !page.is_none() {
            let lines = head(segment, page).bytes().div_ceil(64);
            (1..lines).for_each(|line| segment.prefetch(page, 64 * line));
        }
    }
}
