//! Finding the records that were written since a version, by the births of their objects.
//!
//! A write copies its page and the way to it, so a search passes over all older nodes. Only new
//! highest ids are written in place (see `mark`). They stand in the highest old page or above it.

use super::{PLACES, Rows, Spot, Stored};
use crate::segment::Address;
use crate::space::Space;

impl Rows {
    /// See [`Region::each_written_since`](crate::Region::each_written_since).
    pub(crate) fn each_written_since(
        &self,
        space: &Space,
        version: u64,
        show: &mut impl FnMut(u64, Stored<'_>),
    ) {
        if self.bundles.are_used() {
            return self.bundles.each_written_since(space, version, show);
        }
        let segment = space.segment();
        let top = self.highest_page_before(space, version);
        self.pages.each_set_since(space, version, &mut |number, page| {
            if number < top && space.birth(Address(page)) >= version {
                for id in number * PLACES as u64..(number + 1) * PLACES as u64 {
                    self.at(segment, Spot::of(Address(page), id)).inspect(|it| show(id, *it));
                }
            }
        });
        let mut next = top * PLACES as u64;
        while let Some((id, record)) = self.next_from(segment, next) {
            show(id, record);
            next = id + 1;
        }
    }

    /// The number of the highest page that was born before `version`, or else 0.
    fn highest_page_before(&self, space: &Space, version: u64) -> u64 {
        let mut last = self.end / PLACES as u64;
        while let Some((number @ 1.., page)) = self.pages.last_to(space.segment(), last) {
            if space.birth(Address(page)) < version {
                return number;
            }
            last = number - 1;
        }
        0
    }
}
