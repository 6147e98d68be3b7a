//! The pool: all free memory that is joined with its neighbours, in zones of 1 GiB.
//!
//! Each zone has its own bitmap, which it makes at its first use. So no step takes time or memory
//! in proportion to the segment. A run ends at the end of its zone; no object is nearly as long.

use std::ops::Range;

use super::zone::Zone;

const ZONE_UNITS: u64 = 1 << 26;

/// See the module. All numbers are units from the start of the segment.
#[derive(Debug, Default)]
pub(super) struct Pool {
    zones: Vec<Zone>,
    /// The longest run of each zone, and of all; outdated for the zones in `changed`.
    longest_of: Vec<u32>,
    longest: u32,
    changed: Vec<usize>,
    units: u64,
    released_units: u64,
}

/// The parts of a range, each with the number of its zone and in the units of that.
#[inline]
fn parts(Range { start, end }: Range<u64>) -> impl Iterator<Item = (usize, Range<u32>)> {
    let zones = if start < end { start / ZONE_UNITS..end.div_ceil(ZONE_UNITS) } else { 0..0 };
    zones.map(move |zone| {
        let first = zone * ZONE_UNITS;
        let part = start.saturating_sub(first) as u32..(end - first).min(ZONE_UNITS) as u32;
        (zone as usize, part)
    })
}

fn whole(zone: usize, part: Range<u32>) -> Range<u64> {
    let first = zone as u64 * ZONE_UNITS;
    first + u64::from(part.start)..first + u64::from(part.end)
}

impl Pool {
    /// The free units.
    #[inline]
    pub(super) fn units(&self) -> u64 {
        self.units
    }

    /// The free units that have no memory.
    #[inline]
    pub(super) fn released_units(&self) -> u64 {
        self.released_units
    }

    /// The memory of its own lists.
    pub(super) fn own_bytes(&self) -> usize {
        self.zones.iter().map(Zone::own_bytes).sum::<usize>() + size_of_val(&*self.zones)
    }

    /// Takes a range of unused units. False if the allocator refuses the memory to note it.
    #[inline]
    pub(super) fn add(&mut self, range: Range<u64>) -> bool {
        if !parts(range.clone()).all(|(zone, part)| self.cover(zone, part.end)) {
            return false;
        }
        for (zone, part) in parts(range) {
            self.units += part.len() as u64;
            self.change(zone).add(part);
        }
        true
    }

    /// True if adding this unit would first write a large part of a bitmap. The first zone does not
    /// count: alone it takes a few milliseconds.
    #[inline]
    pub(super) fn is_far(&self, unit: u64) -> bool {
        /// Their bits take half a megabyte.
        const FAR_UNITS: u64 = ZONE_UNITS / 16;
        let zone = || self.zones.get((unit / ZONE_UNITS) as usize);
        unit >= ZONE_UNITS && unit % ZONE_UNITS > zone().map_or(0, Zone::covered_units) + FAR_UNITS
    }

    /// Gives out a range of free units.
    pub(super) fn remove(&mut self, range: Range<u64>) {
        for (zone, part) in parts(range) {
            self.units -= part.len() as u64;
            let zone = self.change(zone);
            let before = zone.released_units();
            zone.remove(part);
            self.released_units -= before - zone.released_units();
        }
    }

    /// The length of the longest run.
    #[inline]
    pub(super) fn longest(&mut self) -> u32 {
        if !self.changed.is_empty() {
            self.refresh();
        }
        self.longest
    }

    /// The lowest unit from which `units` are free.
    pub(super) fn find(&mut self, units: u32) -> Option<u64> {
        if self.longest() < units {
            return None;
        }
        let zone = self.longest_of.iter().position(|longest| *longest >= units)?;
        Some(zone as u64 * ZONE_UNITS + u64::from(self.zones[zone].find(units)?))
    }

    /// The first run within a range, cut off at its ends.
    pub(super) fn run_in(&self, range: Range<u64>) -> Option<Range<u64>> {
        parts(range).find_map(|(zone, part)| Some(whole(zone, self.zones.get(zone)?.run_in(part)?)))
    }

    /// Offers the ranges of these pages that are free and still have their memory. `release` says
    /// whether the system took that.
    pub(super) fn release(
        &mut self,
        pages: Range<u64>,
        page_units: u32,
        mut release: impl FnMut(Range<u64>) -> bool,
    ) {
        let units = pages.start * u64::from(page_units)..pages.end * u64::from(page_units);
        for (number, part) in parts(units) {
            let Some(zone) = self.zones.get_mut(number) else { break };
            let before = zone.released_units();
            let pages = part.start / page_units..part.end / page_units;
            zone.release(pages, page_units, |part| release(whole(number, part)));
            self.released_units += zone.released_units() - before;
        }
    }

    /// All pages have memory again, because the segment was copied.
    pub(super) fn forget_releases(&mut self) {
        self.zones.iter_mut().for_each(Zone::forget_releases);
        self.released_units = 0;
    }

    #[inline]
    fn cover(&mut self, zone: usize, units: u32) -> bool {
        if zone >= self.zones.len() {
            self.zones.resize_with(zone + 1, Zone::default);
            self.longest_of.resize(zone + 1, 0);
        }
        self.zones[zone].covers(units)
    }

    #[inline]
    fn change(&mut self, zone: usize) -> &mut Zone {
        if !std::mem::replace(&mut self.zones[zone].is_changed, true) {
            self.changed.push(zone);
        }
        &mut self.zones[zone]
    }

    #[inline(never)]
    fn refresh(&mut self) {
        for zone in self.changed.drain(..) {
            self.zones[zone].is_changed = false;
            self.longest_of[zone] = self.zones[zone].longest();
        }
        self.longest = self.longest_of.iter().copied().max().unwrap_or(0);
    }
}

#[cfg(all(test, not(miri)))]
mod tests {
    use super::*;

    #[test]
    fn a_range_across_two_zones_is_two_runs_and_other_zones_take_no_memory() {
        const BORDER: u64 = 1 << 36;
        let mut pool = Pool::default();
        assert!(pool.add(BORDER - 512..BORDER + 1024));
        assert_eq!((pool.units(), pool.longest()), (1536, 1024));
        assert_eq!((pool.find(512), pool.find(513)), (Some(BORDER - 512), Some(BORDER)));
        assert!(pool.own_bytes() < 10 << 20, "{} bytes", pool.own_bytes());
        let mut released = Vec::new();
        pool.release(BORDER / 256 - 9..BORDER / 256 + 9, 256, |range| {
            released.push(range);
            true
        });
        assert_eq!(released, [BORDER - 512..BORDER, BORDER..BORDER + 1024]);
        pool.remove(BORDER - 1..BORDER + 1);
        assert_eq!((pool.units(), pool.released_units()), (1534, 1024));
        assert_eq!(pool.run_in(BORDER - 1..BORDER + 9), Some(BORDER + 1..BORDER + 9));
    }
}
