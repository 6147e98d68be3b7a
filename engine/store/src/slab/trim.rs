//! Trimming: the memory of a region that has shrunk goes back to the system.
//!
//! A trim begins once the region has shrunk to a third. It takes all free places out of use, counts
//! how much of each page they cover, and releases the pages that are free as a whole. That goes in
//! steps, each in proportion to the work that its caller has just done. A region that grows again
//! gets its places back at once.
//!
//! Invariant: no object is made in a place that a trim holds.

use std::ops::Range;

use super::{CLASSES, Slab, units_of};
use crate::segment::UNIT_BYTES;

const MIB_UNITS: u64 = (1 << 20) / UNIT_BYTES as u64;

/// Less than this is not worth the page faults of taking it again.
const WORTH_UNITS: u64 = 32 * MIB_UNITS;

/// A region that grows by this much during a trim needs its free places.
const GROWTH_UNITS: u64 = 4 * MIB_UNITS;

/// A trim that is under way.
#[derive(Debug)]
pub(super) struct Trim {
    /// The free places, as in the slab, and their units.
    held: Vec<Vec<u32>>,
    held_units: u64,
    /// The units in objects when it began.
    used_units: u64,
    /// The class and the position of the next place to count.
    next_place: (usize, usize),
    /// For each page that was ever used, how many of its units the counted places cover.
    covered: Vec<u32>,
    /// The next page to look at, once all places are counted.
    next_page: usize,
}

impl Slab {
    /// True if a trim is under way, or should begin.
    #[inline]
    pub(crate) fn is_trim_due(&self) -> bool {
        // The peak is that since the last trim, so memory that went back is not counted again.
        let shrunk_units = self.peak_units - self.used_units;
        self.trim.is_some() || shrunk_units >= WORTH_UNITS.max(2 * self.used_units)
    }

    /// Takes a step of a trim. It looks at about `effort` places or pages, and shows ranges of
    /// whole pages, in bytes, that hold no object.
    #[cold]
    pub(crate) fn trim(
        &mut self,
        page_bytes: usize,
        effort: usize,
        mut release: impl FnMut(Range<usize>),
    ) {
        let page_units = page_bytes / UNIT_BYTES;
        let fresh = self.next as usize..self.end.min(self.touched) as usize;
        let trim = self.trim.get_or_insert_with(|| {
            Box::new(Trim {
                held: std::mem::replace(&mut self.free, vec![Vec::new(); CLASSES]),
                held_units: std::mem::take(&mut self.free_units),
                used_units: self.used_units,
                next_place: (0, 0),
                covered: vec![0; self.touched as usize / page_units],
                next_page: 0,
            })
        });
        let effort = trim.count(page_units, effort);
        let is_free = |page: &usize| {
            let (start, end) = (page * page_units, (page + 1) * page_units);
            trim.covered[*page] as usize == page_units || fresh.start <= start && end <= fresh.end
        };
        let end = trim.next_page.saturating_add(effort).min(trim.covered.len());
        let mut free = (trim.next_page..end).filter(is_free).peekable();
        while let Some(first) = free.next() {
            let mut last = first;
            while let Some(next) = free.next_if_eq(&(last + 1)) {
                last = next;
            }
            release(first * page_units * UNIT_BYTES..(last + 1) * page_units * UNIT_BYTES);
        }
        trim.next_page = end;
        if end == trim.covered.len() {
            // The places that were freed since it began are for the next trim.
            self.peak_units = trim.used_units.max(self.used_units);
            self.end_trim();
        }
    }

    /// Ends a trim if a promise of `units` may need the places that it holds.
    #[inline]
    pub(crate) fn end_trim_for(&mut self, units: u64) {
        if self.trim.is_some() && u64::from(self.fresh_units()) < units {
            self.end_trim();
        }
    }

    #[inline]
    pub(super) fn end_trim_if_grown(&mut self) {
        if self.trim.as_ref().is_some_and(|trim| self.used_units > trim.used_units + GROWTH_UNITS) {
            self.end_trim();
        }
    }

    #[cold]
    fn end_trim(&mut self) {
        let Some(trim) = self.trim.take() else { return };
        self.free_units += trim.held_units;
        for (free, held) in self.free.iter_mut().zip(trim.held) {
            // The places that were freed meanwhile have their memory, so they are used first.
            let newer = std::mem::replace(free, held);
            free.extend(newer);
        }
    }
}

impl Trim {
    /// Counts places, and returns the effort that is left once all are counted.
    fn count(&mut self, page_units: usize, mut effort: usize) -> usize {
        while let (class, position) = self.next_place
            && class < CLASSES
        {
            let Some(start) = self.held[class].get(position) else {
                self.next_place = (class + 1, 0);
                continue;
            };
            if effort == 0 {
                return 0;
            }
            let (start, end) = (*start as usize, (*start + units_of(class)) as usize);
            for page in start / page_units..end.div_ceil(page_units).min(self.covered.len()) {
                let part = end.min((page + 1) * page_units) - start.max(page * page_units);
                self.covered[page] += part as u32;
            }
            (self.next_place, effort) = ((class, position + 1), effort - 1);
        }
        effort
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
    const ALL: u32 = (256 * MIB_UNITS) as u32;

    fn take(slab: &mut Slab, objects: &mut BTreeMap<u32, u32>, units: u32) {
        slab.end_trim_for(2 * u64::from(units));
        assert!(slab.ensure(2 * u64::from(units)));
        objects.insert(slab.take(units).unwrap().0, units);
    }

    /// About 48 MiB of objects, of which each thousandth stays.
    fn shrunk() -> (Slab, BTreeMap<u32, u32>) {
        let (mut slab, mut objects) = (Slab::new(ALL), BTreeMap::new());
        slab.open(ALL);
        (0..30_000).for_each(|number| take(&mut slab, &mut objects, 1 + number % 200));
        let mut number = 0;
        objects.retain(|at, units| {
            number += 1;
            number % 1000 == 0 || {
                slab.give(Address(*at), *units);
                false
            }
        });
        (slab, objects)
    }

    #[test]
    #[cfg_attr(miri, ignore = "too many objects")]
    fn only_pages_without_objects_are_released_while_small_changes_go_on() {
        let (mut slab, mut objects) = shrunk();
        let (mut released, mut steps) = (0, 0);
        while slab.is_trim_due() {
            slab.trim(PAGE_BYTES, 500, |bytes| {
                assert!(bytes.start % PAGE_BYTES == 0 && bytes.end % PAGE_BYTES == 0);
                let before = objects.range(..(bytes.end / UNIT_BYTES) as u32).next_back();
                let end = before.map_or(0, |(at, units)| at + taken_by(*units));
                assert!(end as usize * UNIT_BYTES <= bytes.start, "{bytes:?} has an object");
                released += bytes.len();
            });
            take(&mut slab, &mut objects, 1 + steps % 200);
            steps += 1;
        }
        assert!(steps > 50 && released > 44 << 20, "{released} bytes in {steps} steps");
    }

    #[test]
    #[cfg_attr(miri, ignore = "too many objects")]
    fn memory_that_is_freed_during_a_trim_goes_back_with_the_next() {
        let (mut slab, mut objects) = (Slab::new(ALL), BTreeMap::new());
        slab.open(ALL);
        (0..90_000).for_each(|_| take(&mut slab, &mut objects, 100));
        let (late, early): (Vec<_>, Vec<_>) = objects.keys().zip(0..).partition(|it| it.1 % 4 == 0);
        early.into_iter().for_each(|(at, _)| slab.give(Address(*at), 100));
        slab.trim(PAGE_BYTES, 10, |_| {});
        slab.end_trim_for(16 * MIB_UNITS);
        assert!(slab.trim.is_some(), "a large promise alone is no growth");
        late.into_iter().for_each(|(at, _)| slab.give(Address(*at), 100));
        slab.trim(PAGE_BYTES, usize::MAX, |_| {});
        assert!(slab.is_trim_due());
        let mut released = 0;
        slab.trim(PAGE_BYTES, usize::MAX, |bytes| released += bytes.len());
        assert!(released > 136 << 20 && !slab.is_trim_due(), "{released} bytes");
    }

    #[test]
    #[cfg_attr(miri, ignore = "too many objects")]
    fn a_region_that_grows_during_a_trim_uses_its_free_places() {
        let (mut slab, mut objects) = shrunk();
        let touched = u64::from(slab.touched_units());
        slab.trim(PAGE_BYTES, 10, |_| {});
        assert!(slab.trim.is_some());
        (0..10_000).for_each(|number| take(&mut slab, &mut objects, 1 + number % 200));
        assert!(u64::from(slab.touched_units()) <= touched + 2 * GROWTH_UNITS);
    }
}
