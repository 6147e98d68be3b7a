//! A region: tables with their indexes in one segment, and the only way to change them.
//!
//! A table has records by id, a stack of free places, counters, and indexes. The region holds all
//! tables of one segment. Its user knows the meaning of records, their keys, and which changes are
//! allowed.
//!
//! A change of several steps is made between [`Region::begin`] and [`Region::commit`] or
//! [`Region::rollback`], which takes all its steps back. Replaced objects are freed only at the
//! end, so a rollback needs no copies of records. Its memory is secured first: see `promise`, and
//! for a large change `attempt`.
//!
//! The list of tables can change while versions are read: see `drafts` and `assembly`.
//!
//! ```text
//!   index            equal keys are possible        at most one record a key
//!   ordered          tree: key, id                  tree: key
//!   by hash          tree: 64 bits of hash, id      trie: 32 bits of hash (rest as on the left)
//! ```
//!
//! Indexes by hash give candidates: their user compares the records. The hash is keyed by a seed
//! that only this region knows, so a user cannot choose keys that collide.

mod ahead;
mod assembly;
mod attempt;
mod bulk;
mod cluster;
mod drafts;
mod emptying;
mod promise;

use std::io;
use std::mem::take;
use std::num::NonZeroU32;

use xxhash_rust::xxh3::xxh3_64_with_seed;

use crate::numbers::Numbers;
use crate::reader::Reader;
use crate::rows::{Rows, outer_of};
use crate::rubble::Rubble;
use crate::space::{Memory, Space};
use crate::tracked::Tracked;
use crate::tree::{Tree, Workshop};
use crate::trie::{BUCKET_MAX, Trie};
use drafts::Aside;

pub use assembly::{Assembly, Origin};
pub use drafts::Drafts;

/// The kind of an index.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[repr(C)]
pub struct IndexShape {
    /// The index can be walked in the order of its keys; else it finds equal keys only.
    pub is_ordered: bool,
    /// The user never adds a key that the index has already.
    pub is_single: bool,
}

/// A table, as the root of a version holds it.
#[derive(Clone, Copy, Debug)]
#[repr(C)]
pub(crate) struct Table {
    pub(crate) records: Rows,
    pub(crate) live: u64,
    /// Places of removed records by position in the stack: see [`Table::free_place`].
    pub(crate) free: Numbers,
    pub(crate) free_count: u64,
    pub(crate) next_id: u64,
    pub(crate) next_autoid: u64,
    /// The position of its first index in the list of all indexes.
    pub(crate) first_index: u32,
}

impl Table {
    /// The place at a position of the stack that has this value. Without a value it follows from
    /// the position, so the places of an emptied table need no nodes.
    #[inline]
    pub(crate) fn free_place(position: u64, value: u32) -> u64 {
        if value == 0 { position + 1 } else { value.into() }
    }

    pub(crate) fn empty(first_index: u32) -> Table {
        let (records, free) = (Rows::default(), Numbers::default());
        Table { records, live: 0, free, free_count: 0, next_id: 1, next_autoid: 1, first_index }
    }
}

/// An index, as the root of a version holds it.
#[derive(Clone, Copy, Debug)]
#[repr(C)]
pub(crate) struct Index {
    pub(crate) shape: IndexShape,
    pub(crate) tree: Tree,
    pub(crate) trie: Trie,
    pub(crate) entries: u64,
    /// The length of the keys of all entries.
    pub(crate) key_bytes: u64,
    /// One more than the number of its table, if the records stand in the order of this index.
    pub(crate) clusters: Option<NonZeroU32>,
}

impl Index {
    /// Counts an entry that was added or removed.
    #[inline]
    fn count(&mut self, key: &[u8], is_new: bool) {
        let (entries, key_bytes) = (self.entries, self.key_bytes);
        (self.entries, self.key_bytes) = match is_new {
            true => (entries + 1, key_bytes.wrapping_add(key.len() as u64)),
            false => (entries - 1, key_bytes.wrapping_sub(key.len() as u64)),
        };
    }
}

/// One step of a change, with the data needed to undo it.
#[derive(Debug)]
enum Step {
    /// `old` is where the row that stood there was kept, if there was one.
    Record {
        table: usize,
        id: u64,
        old: Option<usize>,
        is_removed: bool,
    },
    /// As `Record`, for a short row that adds no waste to its page.
    Row {
        table: usize,
        id: u64,
        old: Option<usize>,
    },
    /// A whole page of new records.
    Page {
        table: usize,
        first: u64,
    },
    PlaceFreed {
        table: usize,
    },
    PlaceTaken {
        table: usize,
        id: u64,
    },
    PlacesAdded {
        table: usize,
        count: u64,
    },
    AutoidsGiven {
        table: usize,
        old_next: u64,
    },
    EntryAdded {
        index: usize,
        key: usize,
        id: u64,
    },
    /// Each entry was kept as its key, followed by its id in four bytes.
    EntriesAdded {
        index: usize,
        start: usize,
        end: usize,
    },
    EntryRemoved {
        index: usize,
        key: usize,
        id: u64,
    },
}

/// Steps of the change under way.
#[derive(Debug, Default)]
struct Undo {
    is_on: bool,
    steps: Vec<Step>,
    /// Keys of entries and old rows, one behind the other; each starts where its step says.
    kept: Vec<u8>,
}

/// See the module.
#[derive(Debug)]
pub struct Region {
    space: Space,
    tables: Tracked<Table>,
    indexes: Tracked<Index>,
    aside: Aside,
    rubble: Rubble,
    /// The version of the last schema change, until all that older ones had is freed and trimmed.
    trim_from: Option<u64>,
    seed: u64,
    workshop: Workshop,
    bucket_max: usize,
    /// A buffer for a key followed by its id.
    key: Vec<u8>,
    undo: Undo,
    saved: Option<Box<attempt::Saved>>,
}

impl Region {
    /// Empty tables, each with such indexes, in a segment of at most `bytes`.
    ///
    /// `seed` keys the hashes; give an unpredictable number.
    ///
    /// # Errors
    ///
    /// If the system gives no addresses.
    pub fn new(tables: &[Vec<IndexShape>], bytes: u64, seed: u64) -> io::Result<Region> {
        Ok(Region::in_space(tables, Space::new(bytes, false)?, seed))
    }

    /// As [`Region::new`], in memory that workers can map: see
    /// [`Writer::share`](crate::Writer::share).
    ///
    /// # Errors
    ///
    /// If the system gives no addresses or no shared memory.
    pub fn shared(tables: &[Vec<IndexShape>], bytes: u64, seed: u64) -> io::Result<Region> {
        Ok(Region::in_space(tables, Space::new(bytes, true)?, seed))
    }

    fn in_space(tables: &[Vec<IndexShape>], space: Space, seed: u64) -> Region {
        let mut region = Region {
            space,
            tables: Tracked::default(),
            indexes: Tracked::default(),
            aside: Aside::default(),
            rubble: Rubble::default(),
            trim_from: None,
            seed,
            workshop: Workshop::default(),
            bucket_max: BUCKET_MAX,
            key: Vec::new(),
            undo: Undo::default(),
            saved: None,
        };
        for shapes in tables {
            push_table(&mut region.tables, &mut region.indexes, shapes);
        }
        region
    }

    /// From now on its segment may have up to `bytes`, if that is more than before.
    pub fn raise_limit(&mut self, bytes: u64) {
        self.space.raise_limit(bytes);
    }

    /// Moves to all the addresses that its limit allows, if it is large and has fewer than `bytes`.
    /// That copies it, which [`Region::ensure`] would else do when it has more data.
    pub fn take_addresses(&mut self, bytes: u64) {
        self.space.take_addresses(bytes);
    }

    /// Lets nodes and buckets have few entries, at least 2, so that small tests see large trees.
    pub fn limit_entries(&mut self, most: usize) {
        assert!(most >= 2, "a node divides into two");
        self.workshop.entries_max = most;
        self.bucket_max = most;
        for table in 0..self.tables.len() {
            if self.is_clustered(table) {
                self.tables[table].records.bundles.limit_rows(most);
            }
        }
    }

    /// Makes a mistake from now on, on purpose.
    #[cfg(feature = "planted-bugs")]
    pub fn plant(&mut self, bug: crate::Bug) {
        self.space.bug = Some(bug);
    }

    /// A reader of the current state, unpublished changes included.
    pub fn reader(&self) -> Reader<'_> {
        Reader::new(self.space.segment(), &self.tables, &self.indexes, self.seed)
    }

    /// The memory it takes. Drafts do not count as used.
    #[inline]
    pub fn memory(&self) -> Memory {
        let memory = self.space.memory();
        let used_bytes = memory.used_bytes - self.aside.used_bytes;
        Memory {
            used_bytes,
            retired_bytes: memory.retired_bytes + self.rubble.waiting_bytes(),
            dropped_bytes: self.rubble.dropped_bytes(),
            ..memory
        }
    }

    /// All memory that it holds: objects, drafts, free places, and its lists of those.
    pub fn resident_bytes(&self) -> u64 {
        self.space.resident_bytes() + self.space.list_bytes()
    }

    /// How much more its tables may take before a hard limit of the process is near: `ulimit -d`,
    /// `ulimit -v` or a cgroup's. None without such a limit. Asks the system.
    pub fn room_bytes(&mut self) -> Option<u64> {
        self.space.room_bytes()
    }

    fn is_changing(&self) -> bool {
        self.undo.is_on || self.is_in_attempt()
    }

    fn indexes_of(&self, table: usize) -> &[Index] {
        indexes_in(&self.tables, &self.indexes, table)
    }

    /// Begins a change that can be taken back.
    pub fn begin(&mut self) {
        assert!(!self.is_changing(), "one change at a time");
        self.undo.is_on = true;
    }

    /// Ends the change.
    pub fn commit(&mut self) {
        assert!(self.undo.is_on, "no change was begun");
        self.undo.is_on = false;
        let (mut steps, mut kept) = (take(&mut self.undo.steps), take(&mut self.undo.kept));
        let mut untidy: Option<(usize, u64, bool)> = None;
        for step in steps.drain(..) {
            let Step::Record { table, id, old, is_removed } = step else { continue };
            if let Some((outer, units)) = old.and_then(|old| outer_of(kept_at(&kept, old))) {
                self.space.retire(outer, units);
            }
            // New records are neighbours: once is enough for all of a page.
            let before = untidy.replace((table, id, is_removed));
            let Some((other_table, other, was_removed)) = before else { continue };
            if other_table == table && Rows::are_neighbours(other, id) {
                untidy = Some((table, id, is_removed || was_removed));
            } else {
                self.tables[other_table].records.tidy(&mut self.space, other, was_removed);
            }
        }
        if let Some((table, id, is_removed)) = untidy {
            self.tables[table].records.tidy(&mut self.space, id, is_removed);
        }
        kept.clear();
        // The steps of one very large change must not keep their memory for good.
        steps.shrink_to(1 << 16);
        kept.shrink_to(2 << 20);
        (self.undo.steps, self.undo.kept) = (steps, kept);
    }

    /// Takes the change back: everything is as it was when it began.
    pub fn rollback(&mut self) {
        assert!(self.undo.is_on, "no change was begun");
        self.undo.is_on = false;
        let (steps, kept) = (take(&mut self.undo.steps), take(&mut self.undo.kept));
        steps.iter().rev().for_each(|step| self.take_back(step, &kept));
        // Pages are tidied only now: an earlier step may refill a page that undoing a later step
        // emptied.
        for step in &steps {
            if let Step::Record { table, id, .. }
            | Step::Row { table, id, .. }
            | Step::Page { table, first: id } = step
            {
                self.tables[*table].records.tidy(&mut self.space, *id, true);
            }
        }
    }

    fn take_back(&mut self, step: &Step, kept: &[u8]) {
        match *step {
            Step::Record { table, id, old, .. } | Step::Row { table, id, old } => {
                let Region { space, tables, .. } = self;
                let Table { records, live, .. } = &mut tables[table];
                let new = records.row(space.segment(), id);
                let (is_there, outer) = (new.is_some(), new.and_then(outer_of));
                match old {
                    Some(old) => records.restore(space, id, kept_at(kept, old)),
                    None if is_there => records.remove(space, id),
                    None => {}
                }
                *live = *live + u64::from(old.is_some()) - u64::from(is_there);
                if let Some((outer, units)) = outer {
                    space.retire(outer, units);
                }
            }
            Step::Page { table, first } => {
                for id in (first..first + Rows::PAGE as u64).rev() {
                    self.take_back(&Step::Row { table, id, old: None }, kept);
                }
            }
            Step::PlaceFreed { table } => {
                let table = &mut self.tables[table];
                table.free_count -= 1;
                table.free.set(&mut self.space, table.free_count, 0);
            }
            Step::PlaceTaken { table, id } => self.push_free(table, id),
            Step::PlacesAdded { table, count } => self.tables[table].next_id -= count,
            Step::AutoidsGiven { table, old_next } => self.tables[table].next_autoid = old_next,
            Step::EntryAdded { index, key, id } => {
                self.change_entry(index, kept_at(kept, key), id, false);
            }
            Step::EntriesAdded { index, mut start, end } => {
                while start < end {
                    let key = kept_at(kept, start);
                    start += size_of::<usize>() + key.len() + size_of::<u32>();
                    let id = kept[..start].last_chunk().expect("it stands behind the key");
                    self.change_entry(index, key, u32::from_ne_bytes(*id).into(), false);
                }
            }
            Step::EntryRemoved { index, key, id } => {
                self.change_entry(index, kept_at(kept, key), id, true);
            }
        }
    }

    #[inline(always)]
    fn note(&mut self, step: Step) {
        if self.undo.is_on {
            self.undo.steps.push(step);
        }
    }

    /// Puts a record in its place, instead of the one there if there is one.
    pub fn put_record(&mut self, table: usize, id: u64, creation: u64, image: &[u8]) {
        let Table { records, live, .. } = &mut self.tables[table];
        if !records.append(&mut self.space, id, creation, image) {
            return self.change_record(table, id, Some((creation, image)));
        }
        *live += 1;
        self.note(Step::Row { table, id, old: None });
    }

    /// Takes a record away; its place stays unused until [`Region::push_free`].
    pub fn remove_record(&mut self, table: usize, id: u64) {
        self.change_record(table, id, None);
    }

    #[inline(never)]
    fn change_record(&mut self, table: usize, id: u64, new: Option<(u64, &[u8])>) {
        let Region { space, tables, undo, .. } = self;
        let Table { records, live, .. } = &mut tables[table];
        let old = records.row(space.segment(), id);
        let (was_there, outer) = (old.is_some(), old.and_then(outer_of));
        if undo.is_on {
            let old = old.map(|row| keep(&mut undo.kept, row));
            undo.steps.push(Step::Record { table, id, old, is_removed: new.is_none() });
        }
        *live = *live + u64::from(new.is_some()) - u64::from(was_there);
        match new {
            Some((creation, image)) => records.put(space, id, creation, image),
            None if was_there => records.remove(space, id),
            None => return,
        }
        if undo.is_on {
            return; // it may come back
        }
        if let Some((outer, units)) = outer {
            space.retire(outer, units);
        }
        records.tidy(space, id, new.is_none());
    }

    /// Puts a place on the stack of free ones.
    pub fn push_free(&mut self, table: usize, id: u64) {
        let place = u32::try_from(id).expect("places are counted in 32 bits");
        let head = &mut self.tables[table];
        head.free.set(&mut self.space, head.free_count, place);
        head.free_count += 1;
        self.note(Step::PlaceFreed { table });
    }

    /// How many more records a table can get. Its ids have 32 bits.
    #[inline]
    pub fn places_left(&self, table: usize) -> u64 {
        let Table { next_id, free_count, .. } = &self.tables[table];
        u64::from(u32::MAX).saturating_sub(*next_id) + free_count
    }

    /// A place for a new record: the one freed last, else a new one.
    #[inline(always)]
    pub fn take_place(&mut self, table: usize) -> u64 {
        let head = &mut self.tables[table];
        let Some(top) = head.free_count.checked_sub(1) else {
            let id = head.next_id;
            head.next_id += 1;
            match self.undo.steps.last_mut() {
                Some(Step::PlacesAdded { table: last, count }) if *last == table => *count += 1,
                _ => self.note(Step::PlacesAdded { table, count: 1 }),
            }
            return id;
        };
        head.free_count = top;
        let id = Table::free_place(top, head.free.set(&mut self.space, top, 0));
        self.note(Step::PlaceTaken { table, id });
        id
    }

    /// The next autoid.
    pub fn take_autoid(&mut self, table: usize) -> u64 {
        let autoid = self.tables[table].next_autoid;
        self.set_next_autoid(table, autoid + 1);
        autoid
    }

    /// Passes over the autoids below `next`.
    pub fn set_next_autoid(&mut self, table: usize, next: u64) {
        let old_next = std::mem::replace(&mut self.tables[table].next_autoid, next);
        debug_assert!(old_next <= next, "the autoids from {next} would be given twice");
        self.note(Step::AutoidsGiven { table, old_next });
    }

    /// Sets the counters of a table that is being filled from elsewhere.
    pub fn set_counters(&mut self, table: usize, next_id: u64, next_autoid: u64) {
        let table = &mut self.tables[table];
        (table.next_id, table.next_autoid) = (next_id, next_autoid);
    }

    #[inline(always)]
    fn index_of(&self, table: usize, position: usize) -> usize {
        self.tables[table].first_index as usize + position
    }

    /// The kind of an index of a table.
    #[inline]
    pub fn shape(&self, table: usize, position: usize) -> IndexShape {
        self.indexes[self.index_of(table, position)].shape
    }

    /// Adds the entry of a record to an index of its table.
    ///
    /// # Panics
    ///
    /// If it is there, or if the index is single and has the key.
    #[inline(always)]
    pub fn add_entry(&mut self, table: usize, position: usize, key: &[u8], id: u64) {
        let added = self.try_add_entry(table, position, key, id);
        assert!(added, "record {id} of table {table} has its entry in index {position} twice");
    }

    /// [`Region::add_entry`], but false, and nothing changes, if it is there, or if the index is
    /// single and ordered and has the key.
    #[inline(always)]
    pub fn try_add_entry(&mut self, table: usize, position: usize, key: &[u8], id: u64) -> bool {
        let index = self.index_of(table, position);
        let added = self.change_entry(index, key, id, true);
        if added && self.undo.is_on {
            let key = keep(&mut self.undo.kept, key);
            self.undo.steps.push(Step::EntryAdded { index, key, id });
        }
        added
    }

    /// Takes an entry away; false if it is not there.
    pub fn remove_entry(&mut self, table: usize, position: usize, key: &[u8], id: u64) -> bool {
        let index = self.index_of(table, position);
        let removed = self.change_entry(index, key, id, false);
        if removed && self.undo.is_on {
            let key = keep(&mut self.undo.kept, key);
            self.undo.steps.push(Step::EntryRemoved { index, key, id });
        }
        removed
    }

    fn change_entry(&mut self, number: usize, key: &[u8], id: u64, is_new: bool) -> bool {
        let value = u32::try_from(id).expect("places are counted in 32 bits");
        let Region { space, workshop, indexes, .. } = self;
        let index = &mut indexes[number];
        let IndexShape { is_ordered, is_single } = index.shape;
        let hash = if is_ordered { 0 } else { xxh3_64_with_seed(key, self.seed) };
        if !is_ordered && is_single {
            let hash = (hash >> 32) as u32;
            let done = if is_new {
                index.trie.insert(space, hash, value, self.bucket_max)
            } else {
                index.trie.remove(space, hash, value)
            };
            if done {
                index.count(key, is_new);
                return true;
            }
        }
        let entry = if is_ordered && is_single && index.clusters.is_none() {
            key
        } else {
            self.key.clear();
            let hash = hash.to_be_bytes();
            self.key.extend_from_slice(if is_ordered { key } else { &hash });
            if !(is_ordered && is_single) {
                self.key.extend_from_slice(&value.to_be_bytes());
            }
            &self.key
        };
        let done = if is_new {
            index.tree.insert(space, workshop, entry, value)
        } else {
            index.tree.remove(space, workshop, entry).is_some()
        };
        if done {
            index.count(key, is_new);
            if let Some(table) = index.clusters {
                self.follow_entry(number, table.get() as usize - 1, value, is_new);
            }
        }
        done
    }

    /// The roots that a frozen version copies: see `version`.
    pub(crate) fn roots(&self) -> (&Tracked<Table>, &Tracked<Index>) {
        (&self.tables, &self.indexes)
    }

    /// See [`Space::adopt`].
    pub(crate) fn adopt(&mut self, writer: u64, version: u64) {
        self.space.adopt(writer, version);
        self.tables.adopt(version);
        self.indexes.adopt(version);
    }

    /// See [`Space::begin_version`].
    #[inline]
    pub(crate) fn begin_version(&mut self, version: u64) {
        self.space.begin_version(version);
        self.tables.begin_version(version);
        self.indexes.begin_version(version);
    }

    pub(crate) fn space(&self) -> &Space {
        &self.space
    }

    pub(crate) fn space_mut(&mut self) -> &mut Space {
        &mut self.space
    }

    pub(crate) fn seed(&self) -> u64 {
        self.seed
    }
}

/// Appends an empty table with such indexes, and gives its number.
fn push_table(
    tables: &mut Tracked<Table>,
    indexes: &mut Tracked<Index>,
    shapes: &[IndexShape],
) -> usize {
    tables.push(Table::empty(indexes.len() as u32));
    for shape in shapes {
        let (tree, trie) = (Tree::default(), Trie::default());
        indexes.push(Index { shape: *shape, tree, trie, entries: 0, key_bytes: 0, clusters: None });
    }
    tables.len() - 1
}

fn indexes_in<'i>(tables: &[Table], indexes: &'i [Index], table: usize) -> &'i [Index] {
    let start = tables[table].first_index as usize;
    let end = tables.get(table + 1).map(|next| next.first_index as usize);
    &indexes[start..end.unwrap_or(indexes.len())]
}

/// Appends some bytes and their number; gives where they start.
fn keep(kept: &mut Vec<u8>, bytes: &[u8]) -> usize {
    let start = kept.len();
    kept.extend_from_slice(&bytes.len().to_ne_bytes());
    kept.extend_from_slice(bytes);
    start
}

fn kept_at(kept: &[u8], start: usize) -> &[u8] {
    let (length, rest) = kept[start..].split_first_chunk().expect("their number stands before");
    &rest[..usize::from_ne_bytes(*length)]
}
