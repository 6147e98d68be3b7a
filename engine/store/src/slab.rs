//! Which parts of a segment are free: size classes with a stack of free places each, and fresh
//! memory from which everything is cut first.
//!
//! ```text
//!   0        next         end = opened          units of the segment
//!   | objects | fresh .... | not opened yet ... |      small classes: every 16 bytes up to 1 KiB,
//!                                                      then eight to each doubling
//! ```
//!
//! The stacks are kept outside of the segment, so free memory is not touched. The place freed last,
//! which is still in the cache, is reused first. A class gives no memory to another class until an
//! eighth of the segment, at most 256 MiB, has been used. From then on, objects are cut from larger
//! free places while more is free than used, and neighbours are joined now and then. Otherwise
//! changing sizes would scatter the live objects over the whole segment, leaving no room for a
//! large one. When fresh memory runs out, [`Slab::ensure`] uses a larger free place as fresh
//! memory, and joins neighbours if there is none.
//!
//! A large draft spares fresh memory from the start. It is often a copy of a table with longer
//! records, and each such copy would leave the memory of the one before unused.
//!
//! A region that has shrunk gives the memory of its free places back: see `trim`.
//!
//! Invariants: each unit behind the first ones is in exactly one object, one free place, or fresh;
//! after `ensure(n)` objects of `n` units together can be taken without asking again.

mod joining;
mod trim;

use crate::segment::{Address, UNIT_BYTES};
use trim::Trim;

/// The first units stay empty: address 0 is no object, and the next ones start a cache line.
const FIRST: u32 = 4;

/// A line of the cache, in units.
const LINE: u32 = 4;

/// Objects of whole lines of this size or more start at a line.
const ALIGNED: u32 = 32;

const SMALL: u32 = 128;
const SMALL_POWER: u32 = SMALL.ilog2();

/// However much there may be, a small database does not go through all of it: 256 MiB.
const SPARING_FROM_MAX: u32 = (256 << 20) / UNIT_BYTES as u32;

/// Sorting more free places than this would stop the writer, so they are joined range by range.
const JOINED_AT_ONCE: usize = 1 << 16;
const JOINED_RANGE: u32 = (16 << 20) / UNIT_BYTES as u32;

/// How many free places may be passed over in joining, for each unit cut from fresh memory.
const PLACES_PER_CUT: usize = 16;

/// All classes: 128 small ones, and eight to each doubling up to 2^32 units.
const CLASSES: usize = (SMALL + (32 - SMALL_POWER) * 8) as usize;

/// See the module.
#[derive(Debug)]
pub(crate) struct Slab {
    free: Vec<Vec<u32>>,
    free_units: u64,
    used_units: u64,
    /// Fresh memory: all behind the objects that is opened, or later a large free place.
    next: u32,
    end: u32,
    /// The number of usable units of the segment.
    opened: u32,
    /// The farthest that was ever given out. A move to another segment copies no more.
    touched: u32,
    /// From here on larger free places come before fresh memory.
    sparing_from: u32,
    /// They do so anyway, unless little is free.
    pub(crate) is_sparing: bool,
    /// The number of places after `joining`, until they are used up. The slab is sparing meanwhile.
    left_by_joining: Option<usize>,
    /// A promise has failed since memory was last opened. Only fresh memory can be promised, so
    /// any free place comes before it.
    is_short: bool,
    /// Units cut from fresh memory since neighbours were joined.
    cut_units: u64,
    /// With more `cut_units` than this, the free places are counted again.
    count_behind: u64,
    /// The start of the next range in which neighbours are joined.
    join_from: u32,
    /// Units given back since joining neighbours did not help; none if it never was in vain.
    given_since_vain: Option<u64>,
    /// The units that `ensure` promised last, and the units taken since then less those given back.
    promised_units: u64,
    drawn_units: u64,
    /// The most units that were used since the last trim.
    peak_units: u64,
    trim: Option<Box<Trim>>,
}

/// The smallest class whose objects have at least this number of units.
#[inline(always)]
fn class_of(units: u32) -> usize {
    debug_assert!(units > 0, "an object has a size");
    if units <= SMALL {
        return units as usize - 1;
    }
    let power = units.ilog2();
    let steps = (units - (1 << power)).div_ceil(1 << (power - 3));
    (SMALL - 1 + (power - SMALL_POWER) * 8 + steps) as usize
}

/// How many units the objects of a class have.
#[inline(always)]
fn units_of(class: usize) -> u32 {
    let class = class as u32;
    if class < SMALL {
        return class + 1;
    }
    let (power, steps) = ((class + 1 - SMALL) / 8 + SMALL_POWER, (class + 1 - SMALL) % 8);
    (1 << power) + (steps << (power - 3))
}

/// The units that an object of this size takes in its class.
#[inline(always)]
pub(crate) fn taken_by(units: u32) -> u32 {
    if units <= SMALL { units } else { units_of(class_of(units)) }
}

/// Ranges of units, by start and length, with neighbours made one.
fn joined(mut places: Vec<(u32, u32)>) -> Vec<(u32, u32)> {
    places.sort_unstable();
    let mut joined: Vec<(u32, u32)> = Vec::new();
    for (start, units) in places.into_iter().filter(|(_, units)| *units > 0) {
        match joined.last_mut() {
            Some((before, length)) if *before + *length == start => *length += units,
            _ => joined.push((start, units)),
        }
    }
    joined
}

impl Slab {
    /// A slab for a segment of this number of units, none of which can be used yet.
    pub(crate) fn new(units: u32) -> Slab {
        Slab {
            free: vec![Vec::new(); CLASSES],
            free_units: 0,
            used_units: 0,
            next: FIRST.min(units),
            end: FIRST.min(units),
            opened: FIRST.min(units),
            touched: FIRST.min(units),
            sparing_from: (units / 8).min(SPARING_FROM_MAX),
            is_sparing: false,
            left_by_joining: None,
            is_short: false,
            cut_units: 0,
            count_behind: 0,
            join_from: 0,
            given_since_vain: None,
            promised_units: 0,
            drawn_units: 0,
            peak_units: 0,
            trim: None,
        }
    }

    /// Units in objects.
    pub(crate) fn used_units(&self) -> u64 {
        self.used_units
    }

    /// Units in free places.
    pub(crate) fn free_units(&self) -> u64 {
        self.free_units
    }

    /// Units that were in an object at some time: about the most that the system ever gave.
    pub(crate) fn touched_units(&self) -> u32 {
        self.touched
    }

    /// Units that can be cut without a search.
    #[inline]
    pub(crate) fn fresh_units(&self) -> u32 {
        self.end - self.next
    }

    /// How many units of the segment can be used.
    pub(crate) fn opened_units(&self) -> u32 {
        self.opened
    }

    /// How many of `all` should be, so that there is room for `units`; none if it is there, or
    /// cannot be.
    pub(crate) fn wants_opened(&self, units: u64, all: u32) -> Option<u32> {
        let fresh = self.end - self.next;
        if u64::from(fresh) >= units || self.opened == all {
            return None;
        }
        let start = if self.end == self.opened { self.next } else { self.opened };
        let wanted = u64::from(start).saturating_add(units);
        // If there are too few behind the others, free places may make up for it.
        let free = self.free_units + u64::from(fresh) + u64::from(all - self.opened);
        let can_be = wanted <= u64::from(all) || free >= units;
        can_be.then(|| u32::try_from(wanted).unwrap_or(all).min(all))
    }

    /// From now on this number of units of the segment can be used.
    pub(crate) fn open(&mut self, units: u32) {
        assert!(units >= self.opened, "{units} units, and there were {}", self.opened);
        if self.end != self.opened {
            self.put_free(self.next, self.end - self.next);
            self.next = self.opened;
        }
        (self.end, self.opened) = (units, units);
        self.is_short = false;
    }

    /// A place for an object of `units`; if `ensure` promised it, there is one.
    #[inline(always)]
    pub(crate) fn take(&mut self, units: u32) -> Option<Address> {
        let (class, units) = (class_of(units), taken_by(units));
        let at = match self.free[class].pop() {
            Some(at) => {
                self.free_units -= u64::from(units);
                self.touch(at + units);
                Address(at)
            }
            None => self.cut(units)?,
        };
        self.used_units += u64::from(units);
        self.peak_units = self.peak_units.max(self.used_units);
        if cfg!(debug_assertions) {
            // Without this check a wrong promise would go unnoticed while memory is plentiful.
            self.drawn_units += u64::from(units);
            let (drawn, promised) = (self.drawn_units, self.promised_units);
            assert!(drawn <= promised, "{drawn} units taken, {promised} made sure of");
        }
        Some(at)
    }

    /// Fresh places for `count` small objects, one behind the other, which are given back one by
    /// one. None if so much is free that it should be used first.
    pub(crate) fn take_run(&mut self, units: u32, count: u32) -> Option<Address> {
        const FEW_UNITS: u64 = (4 << 20) / UNIT_BYTES as u64;
        assert!(units <= SMALL, "objects of {units} units do not fill their places");
        let all = units * count;
        if self.free_units > FEW_UNITS + self.used_units / 16
            || self.is_scattered()
            || self.is_short
        {
            return None;
        }
        self.fresh(all)?;
        self.used_units += u64::from(all);
        self.peak_units = self.peak_units.max(self.used_units);
        self.drawn_units += u64::from(all);
        self.cut(all)
    }

    /// A place for an object of a class without free ones.
    #[inline(never)]
    fn cut(&mut self, units: u32) -> Option<Address> {
        self.end_trim_if_grown();
        if (self.is_short || self.is_scattered())
            && let Some(at) = self.cut_free_place(units)
        {
            return Some(at);
        }
        let (start, end) = match self.fresh(units) {
            Some(place) => place,
            // More than was promised, or the promise is wrong: stopping is worse than looking.
            None => self.make_room(2 * u64::from(units)).then(|| self.fresh(units))??,
        };
        self.cut_units += u64::from(units);
        self.left_by_joining
            .take_if(|_| self.trim.is_none() && self.free_units <= self.used_units / 16);
        self.put_free(self.next, start - self.next);
        self.next = end;
        self.touch(end);
        Some(Address(start))
    }

    /// A free place may never have been used: the rest of fresh memory becomes free places too.
    #[inline]
    fn touch(&mut self, end: u32) {
        self.touched = self.touched.max(end);
    }

    fn is_scattered(&self) -> bool {
        self.touched > self.sparing_from && self.free_units > self.used_units
            || (self.is_sparing || self.left_by_joining.is_some())
                && self.free_units > self.used_units / 16
    }

    /// A place for an object of a class without free ones, at the start of a larger one.
    fn cut_free_place(&mut self, units: u32) -> Option<Address> {
        let mut larger = class_of(units) + 1..CLASSES;
        let class = larger.find(|class| !self.free[*class].is_empty())?;
        let start = self.free[class].pop()?;
        self.free_units -= u64::from(units_of(class));
        self.put_free(start + units, units_of(class) - units);
        self.touch(start + units);
        Some(Address(start))
    }

    /// Where an object would start and end in fresh memory.
    fn fresh(&self, units: u32) -> Option<(u32, u32)> {
        let is_aligned = units >= ALIGNED && units.is_multiple_of(LINE);
        let line = if is_aligned { LINE } else { 1 };
        let start = self.next.checked_next_multiple_of(line)?;
        let end = start.checked_add(units).filter(|end| *end <= self.end)?;
        Some((start, end))
    }

    /// Takes back the place of an object of `units`.
    pub(crate) fn give(&mut self, at: Address, units: u32) {
        self.give_all([(at, units)]);
    }

    /// [`Slab::give`] of many objects. Gives the units that they took.
    #[inline]
    pub(crate) fn give_all(&mut self, objects: impl IntoIterator<Item = (Address, u32)>) -> u64 {
        let mut all_units = 0;
        for (at, units) in objects {
            all_units += u64::from(taken_by(units));
            self.free[class_of(units)].push(at.0);
        }
        self.used_units -= all_units;
        self.free_units += all_units;
        self.drawn_units = self.drawn_units.saturating_sub(all_units);
        if let Some(given) = &mut self.given_since_vain {
            *given += all_units;
        }
        all_units
    }

    /// Makes sure that objects of `units` together can be taken; false if there is no such room.
    /// Whole lines and classes round sizes up: pass twice the sum of the sizes.
    pub(crate) fn ensure(&mut self, units: u64) -> bool {
        if self.is_scattered() && self.cut_units > self.count_behind.min(self.free_units / 4) {
            self.join_if_due();
        }
        let has_room = self.make_room(units);
        self.is_short |= !has_room;
        self.promised_units = if has_room { units } else { 0 };
        self.drawn_units = 0;
        has_room
    }

    fn make_room(&mut self, units: u64) -> bool {
        if u64::from(self.end - self.next) >= units {
            return true;
        }
        let Ok(units) = u32::try_from(units) else { return false };
        if self.use_free_place(units) {
            return true;
        }
        let all = self.free_units + u64::from(self.end - self.next);
        // Joining is slow. After a vain attempt, a sixteenth of the free memory must be newly
        // freed.
        let is_vain = self.given_since_vain.is_some_and(|given| given * 16 < all);
        if all < u64::from(units) || is_vain {
            return false;
        }
        self.join_neighbours();
        let has_room = self.end - self.next >= units;
        self.given_since_vain = (!has_room).then_some(0);
        has_room
    }

    /// Cuts new objects from a large free place from now on.
    fn use_free_place(&mut self, units: u32) -> bool {
        let larger = class_of(units)..CLASSES;
        let Some(class) = larger.into_iter().find(|class| !self.free[*class].is_empty()) else {
            return false;
        };
        let start = self.free[class].pop().expect("looked for one that has some");
        let units = units_of(class);
        self.free_units -= u64::from(units);
        self.put_free(self.next, self.end - self.next);
        (self.next, self.end) = (start, start + units);
        true
    }

    #[cold]
    fn join_if_due(&mut self) {
        let places: usize = self.free.iter().map(Vec::len).sum();
        if places > JOINED_AT_ONCE {
            if self.cut_units > (places / PLACES_PER_CUT) as u64 {
                self.join_next_range();
            }
        } else if self.cut_units > self.free_units / 4 {
            self.join_neighbours();
        }
        self.count_behind = self.cut_units + (JOINED_AT_ONCE / PLACES_PER_CUT) as u64;
    }

    /// Joins the neighbours among the free places that start in the next range.
    fn join_next_range(&mut self) {
        let (start, end) = (self.join_from, self.join_from.saturating_add(JOINED_RANGE));
        let (mut places, mut next) = (Vec::new(), u32::MAX);
        for (class, free) in self.free.iter_mut().enumerate() {
            let inside = free.extract_if(.., |at| {
                next = next.min(if *at < end { u32::MAX } else { *at });
                (start..end).contains(at)
            });
            places.extend(inside.map(|at| (at, units_of(class))));
        }
        (self.join_from, self.cut_units) = (if next == u32::MAX { 0 } else { next }, 0);
        for (start, units) in joined(places) {
            self.free_units -= u64::from(units);
            self.put_free(start, units);
        }
    }

    /// Makes free places as large as they can be, and the largest one fresh memory.
    fn join_neighbours(&mut self) {
        let mut places = vec![(self.next, self.end - self.next)];
        for (class, free) in self.free.iter_mut().enumerate() {
            places.extend(free.drain(..).map(|at| (at, units_of(class))));
        }
        (self.free_units, self.cut_units) = (0, 0);
        let mut joined = joined(places);
        let largest = (0..joined.len()).max_by_key(|at| joined[*at].1);
        let (start, units) = largest.map_or((self.end, 0), |at| joined.swap_remove(at));
        (self.next, self.end) = (start, start + units);
        for (start, units) in joined {
            self.put_free(start, units);
        }
    }

    /// Divides an unused range into free places, the largest first.
    fn put_free(&mut self, mut start: u32, mut units: u32) {
        while units > 0 {
            let fitting = class_of(units);
            let class = if units_of(fitting) > units { fitting - 1 } else { fitting };
            let taken = units_of(class);
            self.free[class].push(start);
            self.free_units += u64::from(taken);
            (start, units) = (start + taken, units - taken);
        }
    }
}

#[cfg(test)]
#[allow(clippy::unwrap_used)]
mod tests {
    use std::collections::BTreeMap;

    use proptest::prelude::*;

    use super::*;

    #[test]
    fn a_free_place_that_was_fresh_memory_counts_as_touched() {
        for is_sparing in [false, true] {
            let mut slab = Slab::new(1028);
            slab.open(1028);
            slab.sparing_from = u32::MAX; // so that no neighbours are joined
            assert!(slab.ensure(1024));
            let large = slab.take(768).unwrap();
            slab.give(large, 768);
            // The large place becomes fresh memory, and the last 256 units a free place.
            assert!(slab.ensure(600));
            slab.is_sparing = is_sparing;
            let units = if is_sparing { 16 } else { 256 };
            assert_eq!(slab.take(units), Some(Address(772)));
            assert_eq!(slab.touched_units(), 772 + units);
        }
    }

    #[test]
    fn a_class_holds_its_sizes_and_wastes_at_most_an_eighth() {
        for units in (1..5000).chain([1 << 20, (1 << 20) + 1, (1 << 31) - 1, 1 << 31]) {
            let taken = taken_by(units);
            assert!(taken >= units && u64::from(taken - units) * 8 <= u64::from(units), "{units}");
            assert_eq!(class_of(taken), class_of(units), "{units}");
        }
        assert!((1..CLASSES - 8).all(|class| units_of(class) > units_of(class - 1)));
    }

    proptest! {
        /// Objects never overlap, and the promised memory can be taken.
        #[test]
        fn each_unit_is_in_one_place(steps in prop::collection::vec((0..4u8, 1..300u32), 1..400)) {
            const UNITS: u32 = 6000;
            let mut slab = Slab::new(UNITS);
            let mut objects: BTreeMap<u32, u32> = BTreeMap::new();
            for (what, units) in steps {
                if what == 0 {
                    let at = objects.range(units * 20..).next().map(|(at, _)| *at);
                    if let Some(at) = at {
                        slab.give(Address(at), objects.remove(&at).unwrap());
                    }
                    continue;
                }
                let promised = u64::from(2 * units);
                if let Some(wanted) = slab.wants_opened(promised, UNITS).filter(|_| what != 1) {
                    slab.open(wanted);
                }
                if !slab.ensure(promised) {
                    let used: u32 = objects.values().map(|units| taken_by(*units)).sum();
                    prop_assert!(used > 0 || what == 1, "an empty slab has room");
                    continue;
                }
                let at = slab.take(units).unwrap().0;
                let end = at + taken_by(units);
                prop_assert!(at >= FIRST && end <= slab.opened_units());
                let before = objects.range(..end).next_back();
                prop_assert!(before.is_none_or(|(at2, units)| at2 + taken_by(*units) <= at));
                objects.insert(at, units);
            }
            let used: u64 = objects.values().map(|units| u64::from(taken_by(*units))).sum();
            prop_assert_eq!(slab.used_units(), used);
            // With everything back there is one place again.
            for (at, units) in objects {
                slab.give(Address(at), units);
            }
            slab.open(UNITS);
            slab.join_neighbours();
            prop_assert_eq!((slab.next, slab.end), (FIRST, UNITS));
        }
    }
}
