//! Which parts of a segment are free: a stack of free places for each size class, a pool, and fresh
//! memory that was never used.
//!
//! ```text
//!   0        next         end = opened          units of the segment
//!   | objects | fresh .... | not opened yet ... |      small classes: every 16 bytes up to 1 KiB,
//!                                                      then eight to each doubling
//! ```
//!
//! A freed place goes on the stack of its class, so the place freed last, which is still in the
//! cache, is reused first. A class without places takes some from the `pool`, where neighbours are
//! joined. If the pool has none either, the stacks are drained into it, down to a sixteenth of the
//! used memory. Only then is fresh memory used. So memory follows the data, however its sizes
//! change. All lists are outside of the segment, so free memory is not touched.
//!
//! Only whole pages can go back to the system, so objects that die together should stand together.
//! Hence a class that is still growing keeps its places, nodes of indexes get fresh memory in
//! stretches of their own, and the copy of a table stays out of the gaps of the original.
//!
//! Only fresh memory can be promised. When it runs out, [`Slab::ensure`] uses a range of the pool
//! as fresh memory. `trim` gives free memory back to the system.
//!
//! Invariants: each unit behind the first ones is in exactly one object, one free place, the pool,
//! or fresh; after `ensure(n)` objects of `n` units together can be taken without asking again.

mod pool;
mod trim;
mod zone;

use crate::segment::{Address, UNIT_BYTES};
use pool::Pool;
pub(crate) use trim::Effort;
use trim::Trim;

/// The first units stay empty: address 0 is no object, and the next ones start a cache line.
const FIRST: u64 = 4;

/// A line of the cache, in units.
const LINE: u32 = 4;

/// Objects of whole lines of this size or more start at a line, if there is room for that.
const ALIGNED: u32 = 32;

const SMALL: u32 = 128;
const SMALL_POWER: u32 = SMALL.ilog2();

const MIB_UNITS: u64 = (1 << 20) / UNIT_BYTES as u64;

/// The stacks may always hold this much, which is more than small commits free between reclaims.
const STACKED_UNITS_MIN: u64 = 2 * MIB_UNITS;

/// They never keep more than this, so that they do not grow with the tables.
const STACKED_UNITS_MAX: u64 = 32 * MIB_UNITS;

/// The places that are drained at once: some tens of microseconds.
const DRAINED_PLACES: usize = 256;

/// A class takes places of 8 KiB together from the pool, so that one search serves for many.
const REFILL_UNITS: u32 = 512;

/// A stretch of 256 KiB for nodes of indexes, and the shortest run of the pool that a copy takes.
const STRETCH_UNITS: u32 = 1 << 14;

/// The sizes of the buckets of hash indexes and of the nodes of trees.
const INDEX_UNITS: [u32; 2] = [32, 64];

/// All classes: 128 small ones, and eight to each doubling up to 2^32 units.
const CLASSES: usize = (SMALL + (32 - SMALL_POWER) * 8) as usize;

/// See the module.
#[derive(Debug)]
pub(crate) struct Slab {
    stacks: Vec<Vec<u64>>,
    stacked_units: u64,
    /// The class whose stack is drained next.
    drained_class: usize,
    /// The units that classes without places have asked for, and their sum at each one's last time.
    cut_units: u64,
    cut_at: Vec<u64>,
    /// No class was idle at the last look, so the next waits until `cut_units` is this much.
    drain_from: u64,
    /// Set while a table is copied.
    is_copying: bool,
    pool: Pool,
    used_units: u64,
    /// Fresh memory: all behind the objects that is opened, or later a range from the pool.
    next: u64,
    end: u64,
    /// The number of usable units of the segment.
    opened: u64,
    /// The farthest that was ever given out. A move to another segment copies no more.
    touched: u64,
    /// A promise has failed since memory was last opened. Only fresh memory can be promised, so
    /// any free place comes before it.
    is_short: bool,
    /// The units that `ensure` promised last, and the units taken since then less those given back.
    promised_units: u64,
    drawn_units: u64,
    trim: Trim,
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

/// The first unit from `start` on at which an object of this size should begin.
#[inline]
fn aligned(start: u64, units: u32) -> u64 {
    let is_aligned = units >= ALIGNED && units.is_multiple_of(LINE);
    start.next_multiple_of(if is_aligned { LINE.into() } else { 1 })
}

impl Slab {
    /// A slab for a segment of this number of units, none of which can be used yet.
    pub(crate) fn new(units: u64) -> Slab {
        Slab {
            stacks: vec![Vec::new(); CLASSES],
            stacked_units: 0,
            drained_class: 0,
            cut_units: 0,
            cut_at: vec![0; CLASSES],
            drain_from: 0,
            is_copying: false,
            pool: Pool::default(),
            used_units: 0,
            next: FIRST.min(units),
            end: FIRST.min(units),
            opened: FIRST.min(units),
            touched: FIRST.min(units),
            is_short: false,
            promised_units: 0,
            drawn_units: 0,
            trim: Trim::default(),
        }
    }

    /// Units in objects.
    #[inline]
    pub(crate) fn used_units(&self) -> u64 {
        self.used_units
    }

    /// Units in free places and in the pool.
    pub(crate) fn free_units(&self) -> u64 {
        self.stacked_units + self.pool.units()
    }

    /// Units that were in an object at some time: about the most that the system ever gave.
    #[inline]
    pub(crate) fn touched_units(&self) -> u64 {
        self.touched
    }

    /// Units whose memory went back to the system.
    #[inline]
    pub(crate) fn released_units(&self) -> u64 {
        self.pool.released_units()
    }

    /// Units that have memory, with an object or not.
    #[inline]
    pub(crate) fn resident_units(&self) -> u64 {
        self.touched - self.released_units()
    }

    /// The memory of its own lists.
    pub(crate) fn own_bytes(&self) -> u64 {
        let places: usize = self.stacks.iter().map(Vec::capacity).sum();
        (places * size_of::<u64>() + self.pool.own_bytes()) as u64
    }

    /// Free units that are known to take objects of any size.
    pub(crate) fn joined_units(&mut self) -> u64 {
        u64::from(self.pool.longest()) + self.fresh_units()
    }

    /// Joins all free places with their neighbours, for [`Slab::joined_units`].
    pub(crate) fn join_all(&mut self) {
        self.drain(usize::MAX);
    }

    /// The segment was copied, so all that was touched has memory again.
    pub(crate) fn note_copy(&mut self) {
        if self.released_units() > 0 {
            self.pool.forget_releases();
            self.ask_for_trim();
        }
    }

    /// Units that can be cut without a search.
    #[inline]
    pub(crate) fn fresh_units(&self) -> u64 {
        self.end - self.next
    }

    /// How many units of the segment can be used.
    pub(crate) fn opened_units(&self) -> u64 {
        self.opened
    }

    /// How many of `all` should be, so that there is room for `units`; none if it is there, or
    /// cannot be.
    pub(crate) fn wants_opened(&self, units: u64, all: u64) -> Option<u64> {
        let fresh = self.end - self.next;
        if fresh >= units || self.opened == all {
            return None;
        }
        let start = if self.end == self.opened { self.next } else { self.opened };
        let wanted = start.saturating_add(units);
        // If there are too few behind the others, free places may make up for it.
        let free = self.free_units() + fresh + (all - self.opened);
        let can_be = wanted <= all || free >= units;
        can_be.then_some(wanted.min(all))
    }

    /// From now on this number of units of the segment can be used.
    pub(crate) fn open(&mut self, units: u64) {
        assert!(units >= self.opened, "{units} units, and there were {}", self.opened);
        if self.end != self.opened {
            self.put_free(self.next, self.end - self.next);
            self.next = self.opened;
        }
        (self.end, self.opened) = (units, units);
        self.is_short = false;
    }

    /// Leaves the first `units` of an empty slab unused.
    #[cfg(test)]
    pub(crate) fn skip(&mut self, units: u64) {
        (self.next, self.end, self.opened) = (units, units, units);
    }

    /// A place for an object of `units`; if `ensure` promised it, there is one.
    #[inline(always)]
    pub(crate) fn take(&mut self, units: u32) -> Option<Address> {
        let (class, units) = (class_of(units), taken_by(units));
        let at = match self.stacks[class].pop() {
            Some(at) => {
                self.stacked_units -= u64::from(units);
                self.touch(at + u64::from(units));
                Address::of_unit(at)
            }
            None => self.cut(units)?,
        };
        self.used_units += u64::from(units);
        if cfg!(debug_assertions) {
            // Without this check a wrong promise would go unnoticed while memory is plentiful.
            self.drawn_units += u64::from(units);
            let (drawn, promised) = (self.drawn_units, self.promised_units);
            assert!(drawn <= promised, "{drawn} units taken, {promised} made sure of");
        }
        Some(at)
    }

    /// Places for `count` small objects, one behind the other, which are given back one by one.
    /// None if so much is free in small pieces that it should be used first.
    pub(crate) fn take_run(&mut self, units: u32, count: u32) -> Option<Address> {
        const FEW_UNITS: u64 = 4 * MIB_UNITS;
        assert!(units <= SMALL, "objects of {units} units do not fill their places");
        let all = units * count;
        let start = if let Some(start) = self.find_in_pool(all) {
            self.pool.remove(start..start + u64::from(all));
            self.touch(start + u64::from(all));
            Address::of_unit(start)
        } else if self.is_short
            || !self.is_copying && self.free_units() > FEW_UNITS + self.used_units / 16
        {
            return None;
        } else {
            self.cut_fresh(all)?
        };
        self.note_cut(units, all);
        self.used_units += u64::from(all);
        self.drawn_units += u64::from(all);
        Some(start)
    }

    /// A place for an object of a class without free ones.
    #[inline(never)]
    fn cut(&mut self, units: u32) -> Option<Address> {
        let slack_units = STACKED_UNITS_MIN + self.used_units / 16;
        self.note_cut(units, units);
        if (self.stacked_units > slack_units || self.is_short) && self.pool.longest() < units {
            // The longer the object, the more fresh memory is at stake.
            let most = DRAINED_PLACES.max(units as usize / 4);
            if self.is_short {
                self.drain(most);
            } else if self.cut_units >= self.drain_from && self.drain_idle(most, slack_units) == 0 {
                self.drain_from = self.cut_units + u64::from(STRETCH_UNITS);
            }
        }
        if self.pool.longest() >= units
            && let Some(start) = self.find_in_pool(units)
        {
            return self.refill(start, units);
        }
        if INDEX_UNITS.contains(&units) && self.has_stretch() {
            return self.cut_stretch(units);
        }
        // More than was promised, or the promise is wrong: stopping is worse than looking.
        self.cut_fresh(units)
            .or_else(|| self.make_room(2 * u64::from(units)).then(|| self.cut_fresh(units))?)
    }

    #[inline]
    fn note_cut(&mut self, units: u32, all_units: u32) {
        self.cut_units += u64::from(all_units);
        self.cut_at[class_of(units)] = self.cut_units;
    }

    /// True if a stretch is a small part of the region, and leaves the promised memory.
    fn has_stretch(&self) -> bool {
        let units = u64::from(STRETCH_UNITS);
        self.used_units > 32 * units
            && !self.is_short
            && self.fresh_units() > self.promised_units + 2 * units
    }

    /// Divides a stretch of fresh memory into places of this size, and takes the first.
    #[cold]
    fn cut_stretch(&mut self, units: u32) -> Option<Address> {
        let start = self.cut_fresh(STRETCH_UNITS)?;
        let others =
            (1..STRETCH_UNITS / units).rev().map(|number| start.unit() + u64::from(number * units));
        self.stacks[class_of(units)].extend(others);
        self.stacked_units += u64::from(STRETCH_UNITS - units);
        self.note_cut(units, STRETCH_UNITS);
        Some(start)
    }

    /// Says whether the next objects are the copy of a table. Takes under a millisecond.
    pub(crate) fn set_copying(&mut self, is_copying: bool) {
        self.is_copying = is_copying;
        if is_copying && self.stacked_units > STACKED_UNITS_MIN {
            self.drain(16 * DRAINED_PLACES);
        }
    }

    #[inline]
    fn cut_fresh(&mut self, units: u32) -> Option<Address> {
        let start = aligned(self.next, units);
        let end = Some(start + u64::from(units)).filter(|end| *end <= self.end)?;
        self.put_free(self.next, start - self.next);
        self.next = end;
        self.touch(end);
        Some(Address::of_unit(start))
    }

    /// The lowest place in the pool, unless it would cut fresh memory off from the rest of its run.
    /// A change must fit into the memory that its trial has left, also with its large objects.
    fn find_in_pool(&mut self, units: u32) -> Option<u64> {
        let has_fresh = self.fresh_units() >= u64::from(units) + u64::from(LINE);
        let is_choosy = self.is_copying && has_fresh && !self.is_short;
        let units = if is_choosy { units.max(STRETCH_UNITS) } else { units };
        self.pool.find(units).filter(|start| *start != self.end || !has_fresh)
    }

    /// Moves places for objects of this size from the pool to their empty stack, and takes the
    /// first, which is at `from`.
    #[inline(never)]
    fn refill(&mut self, mut from: u64, units: u32) -> Option<Address> {
        let end = from + u64::from(units) + u64::from(LINE + 4 * REFILL_UNITS);
        let mut wanted = u64::from((REFILL_UNITS / units).max(1));
        let (stack, each) = (&mut self.stacks[class_of(units)], u64::from(units));
        while wanted > 0
            && let Some(run) = self.pool.run_in(from..end)
        {
            let start = Some(aligned(run.start, units)).filter(|start| start + each <= run.end);
            let start = start.unwrap_or(run.start);
            let count = wanted.min((run.end - start) / each);
            self.pool.remove(start..start + count * each);
            stack.extend((0..count).map(|number| start + number * each));
            self.stacked_units += count * each;
            wanted -= count;
            from = run.end;
        }
        stack.reverse();
        self.cut_units += stack.len() as u64 * u64::from(units);
        let at = stack.pop().expect("the pool has found a place");
        self.stacked_units -= u64::from(units);
        self.touch(at + each);
        Some(Address::of_unit(at))
    }

    /// A free place may never have been used: the rest of fresh memory becomes free places too.
    #[inline]
    fn touch(&mut self, end: u64) {
        self.touched = self.touched.max(end);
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
            self.stacks[class_of(units)].push(at.unit());
        }
        self.used_units -= all_units;
        self.stacked_units += all_units;
        self.drawn_units = self.drawn_units.saturating_sub(all_units);
        all_units
    }

    /// Keeps the stacks short. The work is in proportion to the places given since the last call.
    #[inline]
    pub(crate) fn limit_stacks(&mut self) {
        while self.stacked_units > STACKED_UNITS_MAX && self.drain(DRAINED_PLACES) > 0 {}
    }

    /// Makes sure that objects of `units` together can be taken; false if there is no such room.
    /// Whole lines and classes round sizes up: pass twice the sum of the sizes.
    #[inline]
    pub(crate) fn ensure(&mut self, units: u64) -> bool {
        let has_room = self.fresh_units() >= units || self.make_room(units);
        self.is_short |= !has_room;
        self.promised_units = if has_room { units } else { 0 };
        self.drawn_units = 0;
        has_room
    }

    /// While memory is short, makes the longest free range the fresh memory, unless that is ample.
    pub(crate) fn gather_fresh(&mut self) {
        if !self.is_short || self.fresh_units() >= MIB_UNITS {
            return;
        }
        self.drain(usize::MAX);
        if self.pool.add(self.next..self.end) {
            self.end = self.next;
            let longest = u64::from(self.pool.longest());
            self.make_room(longest.clamp(1, MIB_UNITS));
        }
    }

    /// Exchanges the fresh memory for a range of the pool that has `units`, if there is one.
    #[cold]
    fn make_room(&mut self, units: u64) -> bool {
        /// Enough for many promises.
        const MORE_UNITS: u64 = 4 * MIB_UNITS;
        let fresh = self.next..self.end;
        let all = self.free_units() + self.fresh_units();
        let Some(units) = u32::try_from(units).ok().filter(|_| units <= all) else { return false };
        if self.pool.longest() < units {
            self.drain(usize::MAX);
        }
        if !self.pool.add(fresh.clone()) {
            return false;
        }
        let found = self
            .pool
            .find(units)
            .and_then(|start| self.pool.run_in(start..start + u64::from(units) + MORE_UNITS));
        let has_room = found.is_some();
        let fresh = found.unwrap_or(fresh);
        self.next = fresh.start;
        self.end = fresh.end;
        self.pool.remove(fresh);
        has_room
    }

    /// Moves up to `most` free places from the stacks to the pool, and gives their number.
    fn drain(&mut self, most: usize) -> usize {
        self.drain_idle(most, 0)
    }

    /// [`Slab::drain`] of the classes that have had enough places while others asked for `units`.
    #[inline(never)]
    fn drain_idle(&mut self, most: usize, units: u64) -> usize {
        const KEPT_PLACES: usize = 256;
        let (mut drained, mut passed) = (0, 0);
        while drained < most && passed <= CLASSES {
            let is_idle = self.cut_units - self.cut_at[self.drained_class] >= units;
            let stack = &mut self.stacks[self.drained_class];
            let Some(&at) = stack.last().filter(|_| is_idle) else {
                if is_idle {
                    stack.shrink_to(KEPT_PLACES);
                }
                self.drained_class = (self.drained_class + 1) % CLASSES;
                passed += 1;
                continue;
            };
            let units = units_of(self.drained_class);
            let is_far = self.pool.is_far(at);
            if !self.pool.add(at..at + u64::from(units)) {
                break;
            }
            stack.pop();
            self.stacked_units -= u64::from(units);
            // Scattered places could begin hundreds of bitmaps, so one of them ends a short drain.
            if is_far && most != usize::MAX {
                return most;
            }
            drained += 1;
        }
        drained
    }

    /// Divides an unused range into free places, the largest first.
    fn put_free(&mut self, mut start: u64, mut units: u64) {
        /// Longer places would be of no use, and take long to join.
        const LONGEST_UNITS: u64 = 1 << 26;
        while units > 0 {
            let most = units.min(LONGEST_UNITS) as u32;
            let fitting = class_of(most);
            let class = if units_of(fitting) > most { fitting - 1 } else { fitting };
            let taken = u64::from(units_of(class));
            self.stacks[class].push(start);
            self.stacked_units += taken;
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
        let mut slab = Slab::new(1028);
        slab.open(900);
        assert!(slab.ensure(896));
        let [large, _] = [768, 16].map(|units| slab.take(units).unwrap());
        slab.give(large, 768);
        // The large place becomes fresh memory, and the last 112 units go to the pool.
        assert!(slab.ensure(600));
        assert_eq!(slab.take(100), Some(Address::of_unit(788)));
        assert_eq!(slab.touched_units(), 888);
    }

    #[test]
    #[cfg_attr(miri, ignore = "a large bitmap")]
    fn a_short_drain_begins_one_large_bitmap_at_most() {
        let mut slab = Slab::new(1 << 36);
        (1..100).for_each(|zone| slab.put_free((zone << 26) + (1 << 25), 4));
        slab.drain(DRAINED_PLACES);
        assert_eq!(slab.pool.units(), 4);
    }

    /// No place fits an object again by its own size.
    #[test]
    #[cfg_attr(miri, ignore = "too many objects")]
    fn objects_that_grow_take_little_more_than_their_size() {
        const COUNT: usize = 10_000;
        const ALL: u64 = 1 << 28;
        let mut slab = Slab::new(ALL);
        slab.open(ALL);
        let mut objects = vec![None; COUNT];
        for units in (1..240).step_by(4) {
            for at in (0..COUNT).map(|number| number * 7919 % COUNT) {
                assert!(slab.ensure(2 * u64::from(units)));
                let new = (slab.take(units).unwrap(), units);
                slab.give_all(objects[at].replace(new));
            }
        }
        let (touched, used) = (slab.touched_units(), slab.used_units());
        assert!(touched < used + used / 2, "{touched} units for {used}");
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
            const UNITS: u64 = 6000;
            let mut slab = Slab::new(UNITS);
            let mut objects: BTreeMap<u64, u32> = BTreeMap::new();
            for (what, units) in steps {
                if what == 0 {
                    let at = objects.range(u64::from(units) * 20..).next().map(|(at, _)| *at);
                    if let Some(at) = at {
                        slab.give(Address::of_unit(at), objects.remove(&at).unwrap());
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
                let at = slab.take(units).unwrap().unit();
                let end = at + u64::from(taken_by(units));
                prop_assert!(at >= FIRST && end <= slab.opened_units());
                let before = objects.range(..end).next_back();
                let before_end = before.map_or(0, |(at, units)| at + u64::from(taken_by(*units)));
                prop_assert!(before_end <= at);
                objects.insert(at, units);
            }
            let used: u64 = objects.values().map(|units| u64::from(taken_by(*units))).sum();
            prop_assert_eq!(slab.used_units(), used);
            // With everything back there is one place again.
            for (at, units) in objects {
                slab.give(Address::of_unit(at), units);
            }
            slab.open(UNITS);
            prop_assert!(slab.ensure(UNITS - FIRST));
            prop_assert_eq!((slab.next, slab.end), (FIRST, UNITS));
        }
    }
}
