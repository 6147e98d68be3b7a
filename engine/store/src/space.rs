//! The writer's side of a segment: objects are made, copied before they are changed, and freed when
//! the last snapshot that can see them is gone.
//!
//! Versions are numbered. An object is *born* in the version that is being made when it is
//! allocated, and *dies* in the one whose making removes it; every version in `birth..death` can
//! see it. So no reader sees an object born in the version being made, and it is changed in place.
//! Any other object is copied first and dies, unless it is only added to: see `mark`.
//!
//! Reclamation is exact, without reference counts and grace periods. A dead object is needed as
//! long as a live snapshot `s` has `birth <= s < death`. It waits in the list of the newest such
//! snapshot; when that ends, it moves to the next older one that needs it, or is free:
//!
//! ```text
//!   live snapshots        3 ......... 7 ... 9           object born in 2, died in 8:
//!   lists of the dead     [..]        [x]   [..]        waits for 7, then for 3, then is free
//! ```
//!
//! That is constant work for each object and snapshot. (Dead lists: the snapshots of ZFS; exact
//! bounds: Ben-David et al., SPAA 2021, "Space and time bounded multiversion garbage collection".)
//!
//! `addresses` gets the memory from the system, and `trimming` gives it back.
//!
//! Invariants:
//! 1. no byte that a frozen version can return changes;
//! 2. an object is freed once, when no live snapshot can see it;
//! 3. only the owner of the space allocates, copies, or frees.
#![allow(unsafe_code)]

mod addresses;
mod attempt;
mod trimming;

use std::collections::BTreeMap;
use std::io;
use std::sync::Arc;

use quorate_planted::plant;

use crate::machine::counts_promises;
use crate::segment::{Address, Object, Segment, UNIT_BYTES};
use crate::slab::{Slab, taken_by};
use addresses::{first_huge_unit, units_in};
use attempt::Attempt;

/// Any process can promise this much without using it.
const CHEAP_UNITS: u64 = (2 << 20) / UNIT_BYTES as u64;

/// A list of waiting objects grows in parts of this length, so that no allocation is large.
const WAITING_PART: usize = 4096;

/// Numbers of a region's memory, bytes.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Memory {
    /// In objects, those of old versions included.
    pub used_bytes: u64,
    /// In objects that only snapshots older than the newest version can see.
    pub retired_bytes: u64,
    /// In dropped tables that no reader is known to need, and that are still to be freed. It is an
    /// estimate, like the share of such tables in `retired_bytes`.
    pub dropped_bytes: u64,
    /// The most that was ever in use: about the most that the system ever gave.
    pub touched_bytes: u64,
}

impl Memory {
    /// In the objects of the newest version.
    #[inline]
    pub fn live_bytes(self) -> u64 {
        self.used_bytes.saturating_sub(self.retired_bytes + self.dropped_bytes)
    }
}

/// An object that no version from `death` on can see.
#[derive(Clone, Copy, Debug)]
struct Dead {
    at: Address,
    units: u32,
    birth: u64,
    death: u64,
}

/// See the module.
#[derive(Debug)]
pub(crate) struct Space {
    segment: Arc<Segment>,
    /// The size of the largest segment that it may move to.
    most_units: u64,
    /// The most live bytes that [`Space::room_bytes`] has seen.
    most_live_bytes: u64,
    /// The version in which it moved last.
    moved_in: Option<u64>,
    slab: Slab,
    /// In shared memory, objects that end beyond this unit need more huge pages first.
    huge_units: u64,
    /// The version that is being made.
    version: u64,
    /// No snapshot before this version can see the space.
    floor: u64,
    /// The writer that numbers the versions; 0 before a writer adopts the space.
    writer: u64,
    /// Died since the live snapshots were looked at.
    retired: Vec<Dead>,
    /// The units of the objects in `retired`.
    new_retired_units: u64,
    /// By the newest live snapshot that needs them.
    waiting: BTreeMap<u64, Vec<Vec<Dead>>>,
    /// The lists of ended snapshots, whose objects are still to be moved or freed.
    unsettled: Vec<(u64, Vec<Dead>)>,
    retired_units: u64,
    /// True while pages that were released must not become parts of huge pages again.
    has_small_pages: bool,
    attempt: Option<Box<Attempt>>,
    #[cfg(feature = "planted-bugs")]
    pub(crate) bug: Option<crate::Bug>,
}

/// The units to ask the slab for, which rounds sizes up.
#[inline]
fn units_for(bytes: u64) -> u64 {
    bytes.div_ceil(UNIT_BYTES as u64).saturating_mul(2)
}

impl Space {
    /// An empty one of at most `bytes`; less if the system gives less.
    pub(crate) fn new(bytes: u64, is_shared: bool) -> io::Result<Space> {
        let (segment, slab) = addresses::begin(bytes, is_shared)?;
        Ok(Space {
            slab,
            segment: Arc::new(segment),
            most_units: units_in(bytes),
            most_live_bytes: 0,
            moved_in: None,
            huge_units: first_huge_unit(is_shared),
            version: 1,
            floor: 0,
            writer: 0,
            retired: Vec::new(),
            new_retired_units: 0,
            waiting: BTreeMap::new(),
            unsettled: Vec::new(),
            retired_units: 0,
            has_small_pages: false,
            attempt: None,
            #[cfg(feature = "planted-bugs")]
            bug: None,
        })
    }

    pub(crate) fn segment(&self) -> &Arc<Segment> {
        &self.segment
    }

    /// Makes sure that objects of `bytes` together can be made; false if there is no room. It may
    /// move to another segment for that.
    pub(crate) fn ensure(&mut self, bytes: u64) -> bool {
        self.ensure_units(units_for(bytes))
    }

    /// [`Space::ensure`] for one object of about `object_bytes`, and for others of `bytes`.
    pub(crate) fn ensure_object(&mut self, object_bytes: u64, bytes: u64) -> bool {
        // The slab rounds a size up by an eighth at most.
        let units = (object_bytes + object_bytes / 8) / UNIT_BYTES as u64 + units_for(bytes);
        // A trial of the same change has left its memory in free places.
        units > CHEAP_UNITS && self.slab.ensure(units) || self.ensure_units(units)
    }

    /// True if [`Space::ensure`] of this much costs little, even if most of it is never used.
    pub(crate) fn is_cheap(&self, bytes: u64) -> bool {
        let units = units_for(bytes);
        let unopened_units = self.segment.units() - self.slab.opened_units();
        units <= CHEAP_UNITS.max(self.slab.used_units() / 8)
            || units <= unopened_units && !counts_promises()
    }

    #[inline(always)]
    fn ensure_units(&mut self, units: u64) -> bool {
        if self.slab.fresh_units() < units {
            self.open_for(units);
        }
        self.slab.ensure(units)
    }

    /// True if [`Space::ensure`] has this much without opening or joining anything.
    #[inline]
    pub(crate) fn has_fresh(&self, bytes: u64) -> bool {
        self.slab.fresh_units() >= units_for(bytes)
    }

    /// Everything there is now is seen by `version - 1` and changes only above the mark.
    pub(crate) fn begin_version(&mut self, version: u64) {
        assert!(version > self.version, "version {version} behind {}", self.version);
        self.version = version;
    }

    /// The version that is being made.
    pub(crate) fn version(&self) -> u64 {
        self.version
    }

    /// Lets objects be born and die in `version`, and gives the version to return to. Until then
    /// the caller must touch only objects that no version from `version` on can see.
    pub(crate) fn work_in(&mut self, version: u64) -> u64 {
        std::mem::replace(&mut self.version, version)
    }

    /// Says whether the next objects are the copy of a table, whose original will be freed.
    pub(crate) fn set_copying(&mut self, is_copying: bool) {
        self.slab.set_copying(is_copying);
    }

    /// The space was filled where no snapshot saw it, and is seen from `version` of `writer` on.
    ///
    /// # Panics
    ///
    /// If a writer had it before: snapshots may see it, numbered in another way.
    pub(crate) fn adopt(&mut self, writer: u64, version: u64) {
        assert!(self.writer == 0, "a region that belonged to a writer cannot come to one again");
        (self.writer, self.version, self.floor) = (writer, version, version);
    }

    /// The writer whose versions decide when objects are freed here.
    pub(crate) fn writer(&self) -> u64 {
        self.writer
    }

    /// A new object like `object`, born now.
    pub(crate) fn create<T: Object>(&mut self, object: &T) -> Address {
        let at = self.take(T::UNITS);
        // SAFETY: the slab gave this place out just now, and it is large enough. `object`
        // is plain data, and no other thread has it.
        unsafe { std::ptr::copy_nonoverlapping(object, self.segment.get_mut(at), 1) };
        self.set_birth(at);
        at
    }

    /// A new object of `parts`, one behind the other; the first 8 bytes of the first are its birth.
    pub(crate) fn create_from(&mut self, parts: [&[u8]; 2]) -> Address {
        let bytes = parts[0].len() + parts[1].len();
        let units = u32::try_from(bytes.div_ceil(UNIT_BYTES)).expect("less than any segment has");
        let at = self.take(units);
        // SAFETY: as in `create`.
        let place = unsafe { self.segment.bytes_mut(at, 0, bytes) };
        let (first, second) = place.split_at_mut(parts[0].len());
        first.copy_from_slice(parts[0]);
        second.copy_from_slice(parts[1]);
        self.set_birth(at);
        at
    }

    /// A new object of this number of units, born now; its other bytes keep their old content.
    pub(crate) fn create_bytes(&mut self, units: u32) -> Address {
        let at = self.take(units);
        self.set_birth(at);
        at
    }

    /// Room for `count` objects of this size, one behind the other: see [`Slab::take_run`].
    pub(crate) fn cut_run(&mut self, units: u32, count: u32) -> Option<Address> {
        self.slab.take_run(units, count).inspect(|at| self.open(*at, units, count))
    }

    /// Makes an unused place of a run an object, born now.
    pub(crate) fn create_in_run(&mut self, at: Address) {
        self.set_birth(at);
    }

    /// # Panics
    ///
    /// If [`Space::ensure`] did not promise it and there is none.
    #[inline(always)]
    fn take(&mut self, units: u32) -> Address {
        let at = self.slab.take(units).unwrap_or_else(|| self.take_unpromised(units));
        self.open(at, units, 1);
        at
    }

    #[inline(always)]
    fn open(&mut self, at: Address, units: u32, count: u32) {
        if let Some(attempt) = &mut self.attempt {
            attempt.note_taken(at, units, count);
        }
        let units = u64::from(units * count);
        let end = at.unit() + units;
        debug_assert!(end <= self.slab.touched_units(), "a move would lose this object");
        if end > self.huge_units {
            self.add_huge_pages(end);
        }
        self.segment.open(at, units);
    }

    #[cold]
    fn take_unpromised(&mut self, units: u32) -> Address {
        self.grow(2 * u64::from(units));
        self.slab.take(units).expect("memory for an object was made sure of before")
    }

    fn set_birth(&mut self, at: Address) {
        // SAFETY: an object begins with its birth, and this one was made just now.
        let birth = unsafe { self.segment.bytes_mut(at, 0, 8) };
        birth.copy_from_slice(&self.version.to_ne_bytes());
    }

    /// The version in which the live object at `at` was born.
    #[inline]
    pub(crate) fn birth(&self, at: Address) -> u64 {
        // SAFETY: an object begins with its birth, which does not change.
        let birth = unsafe { self.segment.bytes(at, 0, 8) };
        u64::from_ne_bytes(birth.try_into().expect("eight bytes were asked for"))
    }

    /// True if the live object at `at` was born in the version that is being made.
    pub(crate) fn is_own(&self, at: Address) -> bool {
        self.birth(at) == self.version
    }

    /// The object at `at`, or a copy in its place, that may be changed: see [`Space::edit`].
    ///
    /// # Safety
    ///
    /// There is a live object of this type.
    #[inline(always)]
    pub(crate) unsafe fn own<T: Object>(&mut self, at: Address) -> Address {
        // SAFETY: it is of this type, says the caller, and so as long.
        unsafe { self.own_units(at, T::UNITS) }
    }

    /// [`Space::own`] of an object of this size.
    ///
    /// # Safety
    ///
    /// There is a live object of this size.
    #[inline(always)]
    pub(crate) unsafe fn own_units(&mut self, at: Address, units: u32) -> Address {
        if self.birth(at) == self.version {
            return at;
        }
        plant!(self, NewestEdited, {
            if self.birth(at) + 1 == self.version {
                self.set_birth(at);
                return at;
            }
        });
        let copy = self.take(units);
        // SAFETY: the source is a live object that does not change; the target was taken just now.
        unsafe { self.segment.copy(at, copy, units) };
        self.set_birth(copy);
        self.retire(at, units);
        copy
    }

    /// The object at `at`, which was born in this version.
    ///
    /// # Safety
    ///
    /// There is a live object of this type, made or owned in this version.
    pub(crate) unsafe fn edit<T: Object>(&mut self, at: Address) -> &mut T {
        debug_assert_eq!(self.birth(at), self.version, "an older version would change");
        // SAFETY: no version that can see it is frozen, so only the owner of the space refers to
        // it, and the result borrows the space.
        unsafe { self.segment.get_mut(at) }
    }

    /// The first bytes of the object at `at`, which was born in this version.
    ///
    /// # Safety
    ///
    /// There is a live object, at least so long, made or owned in this version.
    pub(crate) unsafe fn edit_bytes(&mut self, at: Address, bytes: usize) -> &mut [u8] {
        debug_assert_eq!(self.birth(at), self.version, "an older version would change");
        // SAFETY: as in `edit`.
        unsafe { self.segment.bytes_mut(at, 0, bytes) }
    }

    /// `length` bytes from `start` on of an object that frozen versions may share.
    ///
    /// # Safety
    ///
    /// There is a live object, long enough. These bytes are above the mark: see `mark`.
    #[inline]
    pub(crate) unsafe fn above_mark(
        &mut self,
        at: Address,
        start: usize,
        length: usize,
    ) -> &mut [u8] {
        // SAFETY: no reader refers to them, and the result borrows the space.
        unsafe { self.segment.bytes_mut(at, start, length) }
    }

    /// Copies bytes from one place of an object to a place of another, which was born in this
    /// version.
    ///
    /// # Safety
    ///
    /// There are two live objects, long enough, the second made or owned in this version.
    pub(crate) unsafe fn copy_bytes(
        &mut self,
        from: (Address, usize),
        to: (Address, usize),
        bytes: usize,
    ) {
        debug_assert_eq!(self.birth(to.0), self.version, "an older version would change");
        // SAFETY: the first is at rest, and only the owner of the space refers to the second.
        let (source, target) = unsafe {
            (self.segment.bytes(from.0, from.1, bytes), self.segment.bytes_mut(to.0, to.1, bytes))
        };
        target.copy_from_slice(source);
    }

    /// The object at `at`, of `units`, is in no version from this one on.
    #[inline(always)]
    pub(crate) fn retire(&mut self, at: Address, units: u32) {
        let birth = self.birth(at).max(self.floor);
        if birth >= self.version {
            return self.free(at, units);
        }
        self.retired_units += u64::from(taken_by(units));
        self.new_retired_units += u64::from(taken_by(units));
        self.retired.push(Dead { at, units, birth, death: self.version });
    }

    #[inline(never)]
    fn free(&mut self, at: Address, units: u32) {
        if self.attempt.as_mut().is_none_or(|attempt| attempt.note_freed(at, units)) {
            poison(&self.segment, at, units);
            self.slab.give(at, units);
        }
    }

    /// True if `objects` have died, or enough else to make a reclaim worthwhile.
    #[inline]
    pub(crate) fn wants_reclaim(&self, objects: usize) -> bool {
        const UNITS: u64 = (1 << 20) / UNIT_BYTES as u64;
        let is_much = self.retired.len() >= objects || self.new_retired_units >= UNITS;
        is_much || !self.unsettled.is_empty() || self.moved_in == Some(self.version - 1)
    }

    /// Frees the objects that none of the `live` snapshots, in ascending order, can see. The newest
    /// version counts as live if a reader can still pin it.
    ///
    /// At most `most` objects of ended snapshots are looked at, plus two for each object that died
    /// since the last call. Otherwise large changes would leave more behind than is freed.
    /// `is_pressed`: the space has more memory than it should.
    pub(crate) fn reclaim(&mut self, live: &[u64], most: usize, is_pressed: bool) {
        let used_units = self.slab.used_units();
        self.free_unseen(live, most);
        self.trim_after(used_units - self.slab.used_units(), is_pressed);
    }

    /// [`Space::reclaim`] for very many objects, without a list of them all. `retire` retires the
    /// next ones, or returns false.
    pub(crate) fn free_in_slices(
        &mut self,
        live: &[u64],
        mut retire: impl FnMut(&mut Space) -> bool,
    ) {
        let used_units = self.slab.used_units();
        while retire(self) {
            self.free_unseen(live, 0);
        }
        self.trim_after(used_units - self.slab.used_units(), false);
    }

    fn free_unseen(&mut self, live: &[u64], most: usize) {
        /// The list of one very large change must not keep its memory for good.
        const KEPT_OBJECTS: usize = 1 << 16;
        self.new_retired_units = 0;
        let mut retired = std::mem::take(&mut self.retired);
        let mut left = most.saturating_add(2 * retired.len());
        // Mostly no reader is older than the newest death, and nothing has to wait.
        let (oldest, mut freed) = (live.first().copied().unwrap_or(u64::MAX), 0);
        let unseen = retired.iter().take_while(|dead| dead.death <= oldest).map(|dead| {
            poison(&self.segment, dead.at, dead.units);
            freed += 1;
            (dead.at, dead.units)
        });
        self.retired_units -= self.slab.give_all(unseen);
        for dead in &retired[freed..] {
            self.settle(*dead, live, dead.death);
        }
        retired.clear();
        retired.shrink_to(KEPT_OBJECTS);
        self.retired = retired;
        let is_over = |snapshot: &u64| live.binary_search(snapshot).is_err();
        let over: Vec<u64> = self.waiting.keys().copied().filter(is_over).collect();
        for snapshot in over {
            let parts = self.waiting.remove(&snapshot).expect("its key was just read");
            self.unsettled.extend(parts.into_iter().map(|dead| (snapshot, dead)));
        }
        plant!(self, FreedEarly, live = &[]);
        while let Some((snapshot, mut dead)) = self.unsettled.pop() {
            let now = dead.len().saturating_sub(left);
            for dead in dead.drain(now..) {
                self.settle(dead, live, snapshot);
                left -= 1;
            }
            if !dead.is_empty() {
                self.unsettled.push((snapshot, dead));
                break;
            }
        }
        self.slab.limit_stacks();
    }

    /// Lets an object wait for the newest live snapshot before `before` that needs it.
    fn settle(&mut self, dead: Dead, live: &[u64], before: u64) {
        let older = live.partition_point(|snapshot| *snapshot < before);
        match older.checked_sub(1).map(|at| live[at]).filter(|newest| *newest >= dead.birth) {
            Some(snapshot) => {
                let parts = self.waiting.entry(snapshot).or_default();
                match parts.last_mut() {
                    Some(part) if part.len() < WAITING_PART => part.push(dead),
                    _ => parts.push(vec![dead]),
                }
            }
            None => {
                self.retired_units -= u64::from(taken_by(dead.units));
                self.free(dead.at, dead.units);
            }
        }
    }

    /// The dead objects after a complete reclaim: the newest live snapshot that needs each, its
    /// birth and its bytes.
    pub(crate) fn waiting(&self) -> impl Iterator<Item = (u64, u64, u64)> {
        let bytes = |dead: &Dead| u64::from(taken_by(dead.units)) * UNIT_BYTES as u64;
        self.waiting.iter().flat_map(move |(snapshot, parts)| {
            parts.iter().flatten().map(move |dead| (*snapshot, dead.birth, bytes(dead)))
        })
    }

    /// The first version that can see the space.
    pub(crate) fn floor(&self) -> u64 {
        self.floor
    }

    /// True while ended snapshots have left objects that further reclaims will free.
    pub(crate) fn is_unsettled(&self) -> bool {
        !self.unsettled.is_empty()
    }

    /// The memory of the segment's objects and free places.
    #[inline]
    pub(crate) fn resident_bytes(&self) -> u64 {
        self.slab.resident_units() * UNIT_BYTES as u64
    }

    /// The memory of its lists of free places and dead objects. Takes time linear in the readers.
    pub(crate) fn list_bytes(&self) -> u64 {
        let unsettled = self.unsettled.iter().map(|(_, dead)| dead);
        let lists = self.waiting.values().flatten().chain(unsettled).chain([&self.retired]);
        let dead: usize = lists.map(Vec::capacity).sum();
        (dead * size_of::<Dead>()) as u64 + self.slab.own_bytes()
    }

    #[inline]
    pub(crate) fn memory(&self) -> Memory {
        let bytes = |units: u64| units * UNIT_BYTES as u64;
        Memory {
            used_bytes: bytes(self.slab.used_units()),
            retired_bytes: bytes(self.retired_units),
            dropped_bytes: 0,
            touched_bytes: bytes(self.slab.touched_units()),
        }
    }
}

/// Makes a later read of an object show, in the builds that check. No version can see it any more.
#[inline(always)]
fn poison(segment: &Segment, at: Address, units: u32) {
    if cfg!(debug_assertions) {
        // SAFETY: nothing refers to the object, and it is that long.
        unsafe { segment.bytes_mut(at, 0, units as usize * UNIT_BYTES) }.fill(POISON);
    }
    segment.close(at, units.into());
}

/// The byte that fills freed memory when debug assertions are on, so that a wrong read shows.
const POISON: u8 = 0xDD;
