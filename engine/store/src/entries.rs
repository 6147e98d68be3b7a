//! Walking an ordered index with the records of its entries.
//!
//! Records are stored by id, not in the order of an index. So each record is a cache miss, and so
//! may be its slot in the page table. A walk therefore looks ahead, across leaves, and prefetches
//! in two steps:
//!
//! ```text
//!   entry:     here ............ near ............ far
//!                |                 |                |
//!              read       its page is known,   its id is known,
//!                         the record asked for the place of its page asked for
//! ```
//!
//! The walk prefetches one or two more records for each record that it reads, not many at once: a
//! processor whose load buffers are full drops further prefetches.
//!
//! The records of a clustered table stand in bundles: a [`Walk`] finds them, and looks ahead only
//! along the clustering index.

use std::ops::ControlFlow;

use crate::region::Index;
use crate::rows::{Rows, Spot, Stored, Walk};
use crate::segment::{Address, Segment};
use crate::tree::{Ahead, Cursor};

/// A place among the entries of an ordered index, in the order of keys, then ids.
#[derive(Clone)]
pub struct Entries<'s> {
    cursor: Cursor<'s>,
    is_single: bool,
    key: Vec<u8>,
    segment: &'s Segment,
    records: &'s Rows,
    foreseen: Foreseen<'s>,
    /// The walk of a clustered table, which needs no look-ahead by id.
    walk: Option<Walk<'s>>,
    is_clustering: bool,
}

/// How many records are prefetched before they are read.
const NEAR: usize = 8;

/// How many entries more are known by their ids.
const FAR: usize = 4;

/// How many entries are kept: a power of two, and no fewer than are foreseen.
const KEPT: usize = (NEAR + FAR).next_power_of_two();

/// The records of the next entries, which are counted from where the walk began.
///
/// Invariant: `near <= far`, and if anything is foreseen, `far <= here + KEPT`.
#[derive(Clone)]
struct Foreseen<'s> {
    ahead: Ahead<'s>,
    here: usize,
    near: usize,
    far: usize,
    /// By the number of the entry, modulo [`KEPT`]: the id, and its page, or from `near` on the
    /// node that names the page.
    seen: [(u32, Address); KEPT],
    /// The walk goes back, where nothing is foreseen.
    is_back: bool,
}

impl<'s> Entries<'s> {
    /// Nowhere, if the cursor is.
    pub(crate) fn new(
        segment: &'s Segment,
        cursor: Cursor<'s>,
        index: &Index,
        records: &'s Rows,
    ) -> Entries<'s> {
        let foreseen = Foreseen {
            ahead: Ahead::NOTHING,
            here: 0,
            near: 0,
            far: 0,
            seen: [(0, Address::NONE); KEPT],
            is_back: false,
        };
        let (is_single, is_clustering) = (index.shape.is_single, index.clusters.is_some());
        let (key, walk) = (Vec::new(), records.bundles.are_used().then(Walk::default));
        Entries { cursor, is_single, key, segment, records, foreseen, walk, is_clustering }
    }

    /// The record here, with its id. Cheapest at one entry after another, forward.
    ///
    /// # Panics
    ///
    /// If it is nowhere.
    #[inline]
    pub fn record(&mut self) -> (u64, Stored<'s>) {
        if self.walk.is_some() {
            return self.bundled_record();
        }
        self.catch_up();
        self.foreseen_record(self.foreseen.here)
    }

    /// Shows the records behind the entry here, leaf by leaf, while their keys are less than
    /// `high`. After a break it is at the entry shown last; else it is past the range or nowhere.
    #[inline]
    pub fn each<B>(
        &mut self,
        high: Option<&[u8]>,
        mut see: impl FnMut(u64, Stored<'s>) -> ControlFlow<B>,
    ) -> ControlFlow<B> {
        // The rows name their ids then, so only the first line of a leaf is read, and its keys
        // only for `high`. The number of lines decides how long a walk takes.
        let follows_rows = self.is_clustering && self.records.bundles.mirror_index();
        let is_skimming = follows_rows && high.is_none();
        while self.step(is_skimming) {
            let positions = self.cursor.rest_of_leaf(high);
            if positions.is_empty() {
                break;
            }
            let first = self.foreseen.here;
            if self.walk.is_some() {
                self.cursor.prefetch_next_leaf(is_skimming);
            }
            for (position, here) in positions.zip(first..) {
                self.cursor.stand_at(position);
                let (id, stored) = match self.walk {
                    None => self.paged_record(here),
                    Some(_) if follows_rows && here > first => self.following_record(),
                    Some(_) => self.bundled_record(),
                };
                see(id, stored)?;
            }
        }
        ControlFlow::Continue(())
    }

    /// Moves over at most so many entries whose keys are less than `high`, and returns their
    /// number. If there are fewer, it is past the range or nowhere.
    pub fn skip(&mut self, high: Option<&[u8]>, most: u64) -> u64 {
        self.forget(false);
        let mut left = most;
        while left > 0 && self.cursor.step(high.is_none()) {
            let positions = self.cursor.rest_of_leaf(high);
            let count = left.min(positions.len() as u64);
            if count == 0 {
                break;
            }
            self.cursor.stand_at(positions.start + count as usize - 1);
            left -= count;
        }
        most - left
    }

    #[inline(always)]
    fn bundled_record(&mut self) -> (u64, Stored<'s>) {
        let id = self.cursor.value().expect("an entry that is nowhere has no record");
        let looks_ahead = || self.is_clustering && !self.foreseen.is_back;
        let table = (&self.records.bundles, self.segment);
        let record = self.walk.as_mut().and_then(|walk| walk.record(table, id, looks_ahead));
        (id.into(), record.expect("entries are of records that are there"))
    }

    /// [`Entries::record`] in the row behind the one read last.
    #[inline(always)]
    fn following_record(&mut self) -> (u64, Stored<'s>) {
        let walk = self.walk.as_mut().expect("the table is clustered");
        let (id, record) = walk.next((&self.records.bundles, self.segment));
        debug_assert_eq!(Some(id), self.cursor.value(), "rows are in the order of entries");
        (id.into(), record.expect("entries are of records that are there"))
    }

    /// [`Entries::record`] in a page, with the usual step of looking ahead in line.
    #[inline(always)]
    fn paged_record(&mut self, here: usize) -> (u64, Stored<'s>) {
        self.foreseen.here = here;
        if self.foreseen.near == here + NEAR - 1 {
            self.find_page();
            self.find_id();
        } else {
            self.catch_up();
        }
        self.foreseen_record(here)
    }

    #[inline(always)]
    fn foreseen_record(&self, here: usize) -> (u64, Stored<'s>) {
        let (id, page) = self.foreseen.seen[here % KEPT];
        let record = self.records.listed_at(self.segment, Spot::of(page, id.into()));
        (id.into(), record.expect("entries are of records that are there"))
    }

    /// Foresees the entry here, and more if it is not far ahead yet.
    #[inline]
    fn catch_up(&mut self) {
        let Foreseen { here, near, .. } = self.foreseen;
        if here >= near {
            self.look_anew();
        } else if near < here + NEAR {
            self.look_further();
        }
    }

    /// Foresees the entry here and, on the way forward, some behind it.
    #[inline(never)]
    fn look_anew(&mut self) {
        let id = self.cursor.value().expect("an entry that is nowhere has no record");
        let Foreseen { ahead, here, near, far, seen, is_back } = &mut self.foreseen;
        if *is_back {
            let spot = self.records.spot(self.segment, id.into());
            self.records.prefetch_listed(self.segment, spot);
            seen[*here % KEPT] = (id, spot.page);
            *ahead = Ahead::NOTHING;
            (*near, *far) = (*here + 1, *here + 1);
            return;
        }
        (*ahead, *near, *far) = (self.cursor.ahead(), *here, *here);
        (0..FAR).for_each(|_| self.find_id());
        (0..FAR).for_each(|_| self.find_page());
        (0..FAR).for_each(|_| self.find_id());
    }

    /// Looks one entry further, or two if it is not far ahead yet.
    #[inline(never)]
    fn look_further(&mut self) {
        self.find_page();
        self.find_id();
        if self.foreseen.near < self.foreseen.here + NEAR {
            self.find_page();
            self.find_id();
        }
    }

    /// Reads the id of one more entry, and prefetches its slot in the page table.
    #[inline(always)]
    fn find_id(&mut self) {
        let Entries { segment, records, foreseen, .. } = self;
        let Some(id) = foreseen.ahead.next(segment) else { return };
        foreseen.seen[foreseen.far % KEPT] = (id, records.prefetch_spot(segment, id.into()));
        foreseen.far += 1;
    }

    /// Finds the page of one more entry, and prefetches its record.
    #[inline(always)]
    fn find_page(&mut self) {
        let Entries { segment, records, foreseen, .. } = self;
        if foreseen.near < foreseen.far {
            let (id, at) = &mut foreseen.seen[foreseen.near % KEPT];
            let spot = records.spot_in(segment, *at, (*id).into());
            records.prefetch_listed(segment, spot);
            *at = spot.page;
            foreseen.near += 1;
        }
    }

    /// Drops the look-ahead, because the walk begins elsewhere.
    fn forget(&mut self, is_back: bool) {
        self.foreseen.near = self.foreseen.here;
        self.foreseen.is_back = is_back;
    }

    /// True if the key here is less than `high`. Cheap, if it is asked at one entry after another.
    #[inline]
    pub fn is_below(&mut self, high: &[u8]) -> bool {
        self.cursor.is_below(high)
    }

    /// True if the key here is not less than `low`. Cheap like [`Entries::is_below`].
    #[inline]
    pub fn is_from(&mut self, low: &[u8]) -> bool {
        self.cursor.is_from(low)
    }

    /// Moves to the first entry from (`key`, `id`) on, itself included or not. False, and nowhere,
    /// if there is none.
    ///
    /// With id 0, which no record has, `key` may be any bytes, also the beginning of keys.
    pub fn seek(&mut self, key: &[u8], id: u64, is_included: bool) -> bool {
        self.forget(false);
        if !self.is_single && id == 0 {
            return self.cursor.seek(key, is_included);
        }
        if !self.is_single {
            self.put_key(key, id);
            return self.cursor.seek(&self.key, is_included);
        }
        if !self.cursor.seek(key, true) {
            return false;
        }
        let is_before = |found: u64| found < id || found == id && !is_included;
        if (id > 0 || !is_included) && self.id().is_some_and(is_before) && self.is_at(key) {
            return self.cursor.next();
        }
        true
    }

    /// Moves to the last entry up to (`key`, `id`), itself included or not. False, and nowhere, if
    /// there is none.
    pub fn seek_back(&mut self, key: &[u8], id: u64, is_included: bool) -> bool {
        self.forget(true);
        if !self.is_single {
            self.put_key(key, id);
            return self.cursor.seek_back(&self.key, is_included);
        }
        if !self.cursor.seek_back(key, true) {
            return false;
        }
        let is_behind = |found: u64| found > id || found == id && !is_included;
        if self.id().is_some_and(is_behind) && self.is_at(key) {
            return self.cursor.prev();
        }
        true
    }

    /// Moves to the first entry from these bytes on, which is probably close by. False, and
    /// nowhere, if there is none.
    #[inline]
    pub fn jump(&mut self, bytes: &[u8]) -> bool {
        self.forget(false);
        self.cursor.jump(bytes, false)
    }

    /// [`Entries::jump`] to the last entry before these bytes.
    #[inline]
    pub fn jump_before(&mut self, bytes: &[u8]) -> bool {
        self.forget(true);
        self.cursor.jump(bytes, true)
    }

    /// Prefetches the record here for [`Reader::listed`](crate::Reader::listed), in a walk that
    /// reads only some records, and later.
    #[inline]
    pub fn prefetch_record(&self) {
        if let (Some(id), None) = (self.id(), &self.walk) {
            self.records.prefetch_listed(self.segment, self.records.spot(self.segment, id));
        }
    }

    /// The key here without a copy, if it is short: the start of a big-endian number, and its
    /// length. The other bytes of the number mean nothing.
    #[inline(always)]
    pub fn short_key(&self) -> Option<(u128, usize)> {
        let (key, length) = self.cursor.short_key()?;
        Some((key, if self.is_single { length } else { length - 4 }))
    }

    fn put_key(&mut self, key: &[u8], id: u64) {
        self.key.clear();
        self.key.extend_from_slice(key);
        if id > 0 {
            let id = u32::try_from(id).unwrap_or(u32::MAX);
            self.key.extend_from_slice(&id.to_be_bytes());
        }
    }

    fn is_at(&mut self, key: &[u8]) -> bool {
        self.cursor.key(&mut self.key);
        self.key == key
    }

    /// Moves to the first entry of all; false if there is none.
    pub fn first(&mut self) -> bool {
        self.forget(false);
        self.cursor.first()
    }

    /// Moves to the last entry of all; false if there is none.
    pub fn last(&mut self) -> bool {
        self.forget(true);
        self.cursor.last()
    }

    /// Moves to the next entry; false, and nowhere, behind the last.
    #[inline]
    #[allow(clippy::should_implement_trait)] // it moves both ways, and borrows what it shows
    pub fn next(&mut self) -> bool {
        self.step(false)
    }

    #[inline]
    fn step(&mut self, is_skimming: bool) -> bool {
        self.foreseen.here += 1;
        self.foreseen.is_back = false;
        self.cursor.step(is_skimming)
    }

    /// Moves to the entry before; false, and nowhere, before the first.
    pub fn prev(&mut self) -> bool {
        self.forget(true);
        self.cursor.prev()
    }

    /// The id of the record here; none if it is nowhere.
    #[inline]
    pub fn id(&self) -> Option<u64> {
        self.cursor.value().map(u64::from)
    }

    /// The key here.
    ///
    /// # Panics
    ///
    /// If it is nowhere.
    pub fn key(&mut self) -> &[u8] {
        self.cursor.key(&mut self.key);
        let id_bytes = if self.is_single { 0 } else { 4 };
        &self.key[..self.key.len() - id_bytes]
    }
}
