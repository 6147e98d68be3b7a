//! Runs: the pages of a growing table stand one behind another, so their places can be guessed.
//!
//! A read by id waits for the table of pages and then for the page. The table of runs is 64 times
//! smaller and stays in the cache, so a reader prefetches the guessed page while it waits for the
//! true address. A page that was copied has left its run; the guess then costs a few prefetches.
//!
//! A guess must never be read: it is only good for a prefetch.

use super::{Head, PAGE_HEADER_BYTES, PLACES, ROW_MAX};
use crate::radix::Radix;
use crate::rubble::{Piece, Values};
use crate::segment::{Address, Segment};
use crate::space::Space;

/// Pages of a run.
const RUN_PAGES: u32 = 64;

/// A smaller table stays in the cache, and an unused part of a run would be a large share of it.
const FIRST_PAGE: u32 = 16 * RUN_PAGES;

/// See the module.
///
/// Invariant: if `next` is an address, the pages from `end` to the end of its run have room there.
#[derive(Clone, Copy, Debug, Default)]
#[repr(C)]
pub(super) struct Runs {
    /// By the number of a page divided by [`RUN_PAGES`]: the address of the first page of the run.
    starts: Radix,
    /// The size of all pages in runs.
    page_units: u32,
    /// The number behind the highest page that was ever made.
    end: u32,
    /// The place of that page, if its run was cut.
    next: Address,
}

impl Runs {
    /// The most bytes that runs take in this number of changes, besides the pages that are used.
    pub(super) fn growth_bytes(&self, changes: u64) -> u64 {
        if changes.saturating_add(self.end.into()) <= FIRST_PAGE.into() {
            return 0;
        }
        let run_bytes = u64::from(RUN_PAGES) * (PAGE_HEADER_BYTES + PLACES * ROW_MAX) as u64;
        run_bytes.saturating_add(self.starts.growth_bytes(1 + changes / u64::from(RUN_PAGES)))
    }

    /// The probable address of a page; none if it never stood in a run.
    #[inline]
    pub(super) fn guess(&self, segment: &Segment, number: u64) -> Address {
        match self.starts.get(segment, number / u64::from(RUN_PAGES)) {
            0 => Address::NONE,
            start => Address(start + number % u64::from(RUN_PAGES) * u64::from(self.page_units)),
        }
    }

    /// A new object for a page. `is_regular`: the page is as large as all others of its table.
    pub(super) fn create(
        &mut self,
        space: &mut Space,
        number: u64,
        head: Head,
        is_regular: bool,
    ) -> Address {
        let number = u32::try_from(number).expect("places are counted in 32 bits");
        if number < self.end {
            return space.create_bytes(head.units());
        }
        let is_next = number == self.end && is_regular;
        if !is_next {
            self.give_back(space);
        } else if number >= FIRST_PAGE && number.is_multiple_of(RUN_PAGES) {
            self.cut(space, head.units());
        }
        self.end = number + 1;
        let page = self.next;
        if page.is_none() {
            return space.create_bytes(head.units());
        }
        assert_eq!(head.units(), self.page_units, "regular pages have one size");
        let is_last = self.end.is_multiple_of(RUN_PAGES);
        self.next =
            if is_last { Address::NONE } else { Address(page.0 + u64::from(self.page_units)) };
        space.create_in_run(page);
        page
    }

    fn cut(&mut self, space: &mut Space, page_units: u32) {
        let Some(start) = space.cut_run(page_units, RUN_PAGES) else { return };
        self.starts.set(space, (self.end / RUN_PAGES).into(), start.0);
        (self.page_units, self.next) = (page_units, start);
    }

    /// Frees the unused places of a dropped table, and gives the remaining objects as rubble.
    pub(super) fn give_up(mut self, space: &mut Space) -> Option<Piece> {
        self.give_back(space);
        self.starts.piece(Values::Numbers)
    }

    /// Frees the rest of the newest run.
    fn give_back(&mut self, space: &mut Space) {
        let next = std::mem::take(&mut self.next);
        if next.is_none() {
            return;
        }
        for unused in 0..RUN_PAGES - self.end % RUN_PAGES {
            let page = Address(next.0 + u64::from(unused * self.page_units));
            space.create_in_run(page);
            space.retire(page, self.page_units);
        }
    }
}
