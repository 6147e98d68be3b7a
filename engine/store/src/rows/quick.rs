//! The common writes of rows, which need no decision about the size of a page: a new record like
//! its neighbours, a whole page of new records, and a new image of the old length.

use super::{
    Head, INLINE_MAX, PLACES, ROW_HEADER_BYTES, Rows, Spot, Stored, bytes_of, edit, fill_row, head,
    is_too_long, rounded, row_header,
};
use crate::segment::Segment;
use crate::space::Space;

impl Rows {
    /// The number of records that [`Rows::put_page`] takes.
    pub(crate) const PAGE: usize = PLACES;

    /// Puts a short record above the mark. False, and nothing changes, for any other, and if it
    /// would not fill its row. So it adds no waste for [`Rows::tidy`] to remove.
    #[inline(always)]
    pub(crate) fn append(
        &mut self,
        space: &mut Space,
        id: u64,
        creation: u64,
        image: &[u8],
    ) -> bool {
        if id < self.end || self.bundles.are_used() || image.len() > INLINE_MAX {
            return false;
        }
        let spot = self.spot_for(space.segment(), id);
        if spot.page.is_none() {
            self.write(space, id, creation, image.len() as u32, image);
            return true;
        }
        let head = head(space.segment(), spot.page);
        let fits = space.writes_in_place()
            && head.rows == PLACES
            && head.row_bytes == rounded(ROW_HEADER_BYTES + image.len());
        if fits {
            self.write_in_place(space, id, (spot, head), creation, image.len() as u32, image);
        }
        fits
    }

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
            fill_row(row, creation, image.len() as u32, image);
        }
        self.end = self.end.max(first + PLACES as u64);
        true
    }

    /// Gives a record another image, if `agrees` says so after it has seen the old record and its
    /// row. False, and nothing happens, unless the record stands in its page with an image of this
    /// length.
    #[inline(always)]
    pub(crate) fn overwrite(
        &mut self,
        space: &mut Space,
        id: u64,
        image: &[u8],
        agrees: impl FnOnce(Stored<'_>, &[u8]) -> bool,
    ) -> bool {
        let Spot { page, place } = self.spot(space.segment(), id);
        if page.is_none() {
            return false;
        }
        let head = head(space.segment(), page);
        if !head.holds(place.into()) || ROW_HEADER_BYTES + image.len() > head.row_bytes {
            return false;
        }
        let start = head.start(place.into());
        let row = bytes_of(space.segment(), page, start, ROW_HEADER_BYTES + image.len());
        let (creation, length, is_outer) = row_header(row);
        let old = Stored { creation, image: &row[ROW_HEADER_BYTES..] };
        if is_outer || length != image.len() || !agrees(old, row) {
            return false;
        }
        let page = self.own(space, id, page, head);
        edit(space, page, head)[start + ROW_HEADER_BYTES..][..length].copy_from_slice(image);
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

    /// [`Rows::get_again`], and prefetches the memory that a change of this record will copy: its
    /// page, and the node that names the page.
    #[inline(always)]
    pub(crate) fn get_to_change<'s>(&self, segment: &'s Segment, id: u64) -> Option<Stored<'s>> {
        /// The lines of a node of the page table, wherever it starts.
        const NODE_LINES: usize = 9;
        /// Prefetching a few lines too many costs less than counting them.
        const LINES_AT_ONCE: usize = 4;
        let node = self.node_of(segment, id);
        let spot = self.spot_in(segment, node, id);
        if spot.page.is_none() {
            return self.get(segment, id);
        }
        (0..NODE_LINES).for_each(|line| segment.prefetch(node, 64 * line));
        let (mut start, end) = (0, head(segment, spot.page).bytes());
        while start < end {
            (0..LINES_AT_ONCE)
                .for_each(|line| segment.prefetch(spot.page, start + 64 * (line + 1)));
            start += 64 * LINES_AT_ONCE;
        }
        self.at(segment, spot)
    }
}
