//! Trimming: free memory goes back to the system.
//!
//! A trim moves all free places into the pool, and then releases the pages that are free as a
//! whole. That goes in steps, while the slab stays in use. Taking a page again costs a page fault,
//! so a trim begins only once the region has shrunk to a third, unless its user needs the memory.

use std::ops::Range;

use super::{MIB_UNITS, Slab};
use crate::segment::UNIT_BYTES;

/// A region that has shrunk returns no less than this.
const WORTH_UNITS: u64 = 32 * MIB_UNITS;

/// Nor does any region return less than this, or than a sixteenth of its objects.
const LEAST_UNITS: u64 = 2 * MIB_UNITS;

/// The state of trimming.
#[derive(Debug, Default)]
pub(super) struct Trim {
    stage: Stage,
    /// The least that was idle since the last trim. It lies between objects, or is used again.
    kept_units: u64,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
enum Stage {
    #[default]
    Over,
    /// The memory that is freed next is not likely to be used again.
    Asked,
    Draining,
    Releasing {
        page: u64,
    },
}

/// The most work of one step.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Effort {
    pub(crate) places: usize,
    pub(crate) pages: usize,
}

impl Slab {
    /// Makes the next [`Slab::begin_trim_if_due`] as strict as under pressure.
    pub(crate) fn ask_for_trim(&mut self) {
        if self.trim.stage != Stage::Draining {
            let is_under_way = self.is_trimming();
            self.trim.stage = if is_under_way { Stage::Draining } else { Stage::Asked };
        }
    }

    /// True while a trim needs further steps.
    #[inline]
    pub(crate) fn is_trimming(&self) -> bool {
        !matches!(self.trim.stage, Stage::Over | Stage::Asked)
    }

    /// True if a trim is under way now. `is_pressed`: the region has more memory than it should.
    #[inline]
    pub(crate) fn begin_trim_if_due(&mut self, is_pressed: bool) -> bool {
        if self.is_trimming() {
            return true;
        }
        let idle_units = self.idle_units();
        self.trim.kept_units = self.trim.kept_units.min(idle_units);
        let least_units = match is_pressed || self.trim.stage == Stage::Asked {
            true => LEAST_UNITS.max(self.used_units / 16),
            false => WORTH_UNITS.max(2 * self.used_units),
        };
        let is_due = idle_units - self.trim.kept_units >= least_units;
        self.trim.stage = if is_due { Stage::Draining } else { Stage::Over };
        is_due
    }

    /// Takes a step of a trim. It shows ranges of whole pages, in bytes, that hold no object, and
    /// `release` says whether the system took their memory.
    #[cold]
    pub(crate) fn trim(
        &mut self,
        page_bytes: usize,
        effort: Effort,
        mut release: impl FnMut(Range<usize>) -> bool,
    ) {
        if self.trim.stage == Stage::Draining && self.drain(effort.places) < effort.places {
            self.trim.stage = Stage::Releasing { page: 0 };
            self.trim.kept_units = self.idle_units();
        }
        let Stage::Releasing { page } = self.trim.stage else { return };
        let page_units = (page_bytes / UNIT_BYTES) as u32;
        let pages = self.touched / u64::from(page_units);
        let end = page.saturating_add(effort.pages as u64).min(pages);
        let before = self.pool.released_units();
        self.pool.release(page..end, page_units, |units| {
            release(units.start as usize * UNIT_BYTES..units.end as usize * UNIT_BYTES)
        });
        // The places that were freed since the pages were begun are for the next trim.
        let released_units = self.pool.released_units() - before;
        self.trim.kept_units = self.trim.kept_units.saturating_sub(released_units);
        self.trim.stage = if end == pages { Stage::Over } else { Stage::Releasing { page: end } };
    }

    /// The units that have memory and no object.
    fn idle_units(&self) -> u64 {
        self.resident_units().saturating_sub(self.used_units)
    }
}

#[cfg(test)]
#[allow(clippy::unwrap_used)]
mod tests {
    use std::collections::BTreeMap;

    use super::*;
    use crate::segment::Address;
    use crate::slab::taken_by;

    const PAGE_BYTES: usize = 4096;
    const ALL: u64 = 256 * MIB_UNITS;
    const SHORT: Effort = Effort { places: 500, pages: 500 };
    const WHOLE: Effort = Effort { places: usize::MAX, pages: usize::MAX };

    fn take(slab: &mut Slab, objects: &mut BTreeMap<u64, u32>, units: u32) {
        assert!(slab.ensure(2 * u64::from(units)));
        objects.insert(slab.take(units).unwrap().unit(), units);
    }

    /// About 137 MiB of objects.
    fn filled() -> (Slab, BTreeMap<u64, u32>) {
        let (mut slab, mut objects) = (Slab::new(ALL), BTreeMap::new());
        slab.open(ALL);
        (0..90_000).for_each(|_| take(&mut slab, &mut objects, 100));
        (slab, objects)
    }

    #[test]
    #[cfg_attr(miri, ignore = "too many objects")]
    fn only_pages_without_objects_are_released_while_small_changes_go_on() {
        let (mut slab, mut objects) = filled();
        let gone = objects.extract_if(.., |at, _| at / 100 % 1000 != 0);
        slab.give_all(gone.map(|(at, units)| (Address::of_unit(at), units)));
        let (mut released, mut steps) = (0, 0);
        while slab.begin_trim_if_due(false) {
            slab.trim(PAGE_BYTES, SHORT, |bytes| {
                assert!(bytes.start % PAGE_BYTES == 0 && bytes.end % PAGE_BYTES == 0);
                let before = objects.range(..(bytes.end / UNIT_BYTES) as u64).next_back();
                let end = before.map_or(0, |(at, units)| at + u64::from(taken_by(*units)));
                assert!(end as usize * UNIT_BYTES <= bytes.start, "{bytes:?} has an object");
                released += bytes.len();
                true
            });
            take(&mut slab, &mut objects, 1 + steps % 200);
            steps += 1;
        }
        assert!(steps > 50 && released > 130 << 20, "{released} bytes in {steps} steps");
        assert!(slab.resident_units() < 7 * MIB_UNITS);
        let touched = slab.touched_units();
        (0..80_000).for_each(|_| take(&mut slab, &mut objects, 100));
        assert_eq!(slab.touched_units(), touched, "released pages are used again");
        assert!(slab.resident_units() >= slab.used_units());
    }

    #[test]
    #[cfg_attr(miri, ignore = "too many objects")]
    fn memory_that_is_freed_during_a_trim_goes_back_with_the_next() {
        let (mut slab, objects) = filled();
        let (late, early): (Vec<_>, Vec<_>) = objects.keys().zip(0..).partition(|it| it.1 % 4 == 0);
        early.into_iter().for_each(|(at, _)| slab.give(Address::of_unit(*at), 100));
        assert!(slab.begin_trim_if_due(false));
        slab.trim(PAGE_BYTES, Effort { pages: 10, ..WHOLE }, |_| true);
        late.into_iter().for_each(|(at, _)| slab.give(Address::of_unit(*at), 100));
        slab.trim(PAGE_BYTES, WHOLE, |_| true);
        assert!(slab.begin_trim_if_due(false));
        slab.trim(PAGE_BYTES, WHOLE, |_| true);
        assert!(slab.resident_units() < MIB_UNITS && !slab.begin_trim_if_due(true));
    }

    #[test]
    #[cfg_attr(miri, ignore = "too many objects")]
    fn a_half_goes_back_only_if_it_is_asked_for() {
        let (mut slab, objects) = filled();
        slab.give_all(objects.keys().take(45_000).map(|at| (Address::of_unit(*at), 100)));
        assert!(!slab.begin_trim_if_due(false));
        slab.ask_for_trim();
        assert!(slab.begin_trim_if_due(false));
        slab.trim(PAGE_BYTES, WHOLE, |_| true);
        assert!(slab.resident_units() < slab.used_units() + MIB_UNITS);
    }
}
