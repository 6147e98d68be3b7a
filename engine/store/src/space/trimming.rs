//! How a space gives free memory back to the system. `slab::trim` says when, and which pages.
#![allow(unsafe_code)]

use super::Space;
use crate::segment::UNIT_BYTES;
use crate::slab::Effort;

/// Places or pages: less than a millisecond.
const LEAST_EFFORT: usize = 2048;

impl Space {
    /// Lets the memory that is freed next go back, even if the space has not shrunk much.
    pub(crate) fn ask_for_trim(&mut self) {
        self.slab.ask_for_trim();
    }

    /// True while further reclaims will give memory back.
    pub(crate) fn is_trimming(&self) -> bool {
        self.slab.is_trimming()
    }

    /// Gives some memory back if that is due, after `freed_units` have become free.
    #[inline]
    pub(super) fn trim_after(&mut self, freed_units: u64, is_pressed: bool) {
        if let Some(page_bytes) = self.segment.released_page_bytes()
            && self.slab.begin_trim_if_due(is_pressed)
        {
            self.trim(page_bytes, freed_units);
        } else if self.has_small_pages && self.slab.released_units() <= self.slab.used_units() / 16
        {
            self.has_small_pages = false;
            self.segment.allow_huge_pages(true, self.slab.touched_units());
        }
    }

    #[cold]
    fn trim(&mut self, page_bytes: usize, freed_units: u64) {
        // Few objects have less than two units, so one large delete pays for the whole trim.
        let freed_pages = freed_units as usize * UNIT_BYTES / page_bytes;
        let effort = Effort {
            places: LEAST_EFFORT + freed_units as usize / 2,
            pages: LEAST_EFFORT + 4 * freed_pages,
        };
        self.has_small_pages = true;
        self.segment.allow_huge_pages(false, self.slab.touched_units());
        // SAFETY: the slab shows only pages of free places, which no version can see.
        let release = |bytes| unsafe { self.segment.release(bytes) };
        self.slab.trim(page_bytes, effort, release);
        // That step may have finished a trim that began before these units were freed.
        if !self.slab.is_trimming() && self.slab.begin_trim_if_due(false) {
            self.slab.trim(page_bytes, effort, release);
        }
    }
}
