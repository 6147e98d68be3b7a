//! A load: the newest inserts of a transaction, all of one class, kept in two flat buffers.
//!
//! Most transactions never read the records that they insert. So these records become objects with
//! index entries of their own only when the transaction looks at them (`Overlay::unpack_load`).
//!
//! A load only filters unique keys: a possible duplicate takes the ordinary insert path, which
//! decides. Invariant: the records have consecutive provisional numbers.

use std::collections::HashSet;
use std::hash::BuildHasherDefault;
use std::ops::Range;

use quorate_schema::{ClassDef, ClassId, IndexId, Key};

use crate::hashing::{MultiplyHasher, hash};

/// A buffer that took more than this is not kept for the next transaction.
pub(super) const KEPT_BYTES: usize = 2 << 20;

/// New records of one class: their images one after another, and their keys likewise.
#[derive(Debug, Default)]
pub(super) struct NewRecords {
    pub(super) images: Vec<u8>,
    /// Where each image ends.
    pub(super) ends: Vec<usize>,
    /// For each record one key per index.
    pub(super) keys: Vec<Key>,
}

impl NewRecords {
    pub(super) const fn new() -> NewRecords {
        NewRecords { images: Vec::new(), ends: Vec::new(), keys: Vec::new() }
    }

    #[inline]
    pub(super) fn len(&self) -> usize {
        self.ends.len()
    }

    #[inline]
    pub(super) fn image(&self, row: usize) -> &[u8] {
        let start = row.checked_sub(1).map_or(0, |before| self.ends[before]);
        &self.images[start..self.ends[row]]
    }

    /// In debug builds, panics if the buffers disagree, for a class with `indexes` indexes.
    #[inline]
    fn assert_invariants(&self, indexes: usize) {
        debug_assert_eq!(self.keys.len(), self.len() * indexes, "a record lacks a key");
        debug_assert_eq!(self.ends.last().map_or(0, |end| *end), self.images.len(), "stray bytes");
    }

    /// The keys of a record in a class with `indexes` indexes.
    #[inline]
    pub(super) fn keys(&self, row: usize, indexes: usize) -> &[Key] {
        &self.keys[row * indexes..][..indexes]
    }

    #[inline(always)]
    pub(super) fn clear(&mut self) {
        let lists =
            self.ends.capacity() * size_of::<usize>() + self.keys.capacity() * size_of::<Key>();
        if self.images.capacity() + lists > KEPT_BYTES {
            *self = NewRecords::new();
        }
        self.images.clear();
        self.ends.clear();
        self.keys.clear();
    }
}

/// The newest inserts of a transaction, packed.
#[derive(Debug)]
pub(super) struct Load {
    pub(super) class: ClassId,
    /// The ids of the indexes of the class; none while the load is empty.
    pub(super) indexes: Range<u32>,
    /// The provisional number of the first record.
    pub(super) first: u64,
    pub(super) records: NewRecords,
    /// By the position of the index.
    seen: Vec<Seen>,
}

/// The keys of a load in one unique index.
#[derive(Debug, Default)]
struct Seen {
    /// Empty as long as the keys ascend, since a greater key is then known to be new.
    hashes: HashSet<u64, BuildHasherDefault<MultiplyHasher>>,
}

impl Default for Load {
    fn default() -> Load {
        Load::new()
    }
}

impl Load {
    pub(super) const fn new() -> Load {
        let records = NewRecords::new();
        Load { class: ClassId(0), indexes: 0..0, first: 0, records, seen: Vec::new() }
    }

    #[inline]
    pub(super) fn is_empty(&self) -> bool {
        self.records.ends.is_empty()
    }

    /// In debug builds, panics if the buffers disagree with the indexes.
    #[inline]
    pub(super) fn assert_invariants(&self) {
        self.records.assert_invariants(self.indexes.len());
        debug_assert!(!self.is_empty() || self.indexes.is_empty(), "an empty load has indexes");
    }

    /// True if the load has entries for this index.
    #[inline]
    pub(super) fn touches(&self, index: IndexId) -> bool {
        self.indexes.contains(&index.0)
    }

    /// The image of the record with this provisional number.
    pub(super) fn image(&self, class: ClassId, number: u64) -> Option<&[u8]> {
        let row = usize::try_from(number.checked_sub(self.first)?).ok()?;
        (class == self.class && row < self.records.len()).then(|| self.records.image(row))
    }

    /// Each record with its provisional number and keys.
    #[inline]
    pub(super) fn iter(&self) -> impl Iterator<Item = (u64, &[u8], &[Key])> {
        let (records, indexes) = (&self.records, self.indexes.len());
        let row =
            move |row| (self.first + row as u64, records.image(row), records.keys(row, indexes));
        (0..records.len()).map(row)
    }

    /// Notes the keys of `new` in one unique index. False if a key may be a duplicate; the load
    /// must be unpacked then.
    #[inline(always)]
    pub(super) fn admits(&mut self, new: &NewRecords, position: usize, indexes: usize) -> bool {
        debug_assert!(position < indexes, "index {position} of {indexes}");
        debug_assert!(self.is_empty() || self.indexes.len() == indexes, "a load of another class");
        self.is_empty() && new.len() == 1 || self.admits_further(new, position, indexes)
    }

    #[inline(never)]
    fn admits_further(&mut self, new: &NewRecords, position: usize, indexes: usize) -> bool {
        if self.seen.len() <= position {
            self.seen.resize_with(position + 1, Seen::default);
        }
        let hashes = &mut self.seen[position].hashes;
        let old = self.records.keys.iter().skip(position).step_by(indexes);
        let new = new.keys.iter().skip(position).step_by(indexes);
        if hashes.is_empty() {
            let keys = old.clone().next_back().into_iter().chain(new.clone());
            if keys.is_sorted_by(|a, b| is_before(&a.bytes, &b.bytes)) {
                return true;
            }
            hashes.extend(old.map(|key| hash(&key.bytes)));
        }
        // A key with a null part equals no other one, and an autoid is yet to be given out.
        let mut unique = new.filter(|key| !super::insert::is_always_free(key));
        let are_new = unique.all(|key| hashes.insert(hash(&key.bytes)));
        // The set also says that the keys stopped ascending, so it must not stay empty.
        hashes.insert(0);
        are_new
    }

    /// Appends all records of `new`. `number` is the provisional number of the first of them.
    #[inline(always)]
    pub(super) fn take(&mut self, class: &ClassDef, number: u64, new: &mut NewRecords) {
        const SWAPPED_BYTES: usize = 4096;
        debug_assert!(new.len() > 0, "an empty group would leave indexes of {} here", class.name);
        new.assert_invariants(class.indexes.len());
        if self.is_empty() {
            let first_index = class.indexes.first().map_or(0, |index| index.id.0);
            self.indexes = first_index..first_index + class.indexes.len() as u32;
            (self.class, self.first) = (class.id, number);
            // A large buffer stays here, or the thread would come to keep two.
            if self.records.images.capacity() <= SWAPPED_BYTES {
                return std::mem::swap(&mut self.records, new);
            }
        }
        let records = &mut self.records;
        assert_eq!((self.class, self.first + records.len() as u64), (class.id, number));
        let start = records.images.len();
        records.images.append(&mut new.images);
        records.ends.extend(new.ends.drain(..).map(|end| start + end));
        records.keys.append(&mut new.keys);
    }

    pub(super) fn clear(&mut self) {
        const KEPT_HASHES: usize = 8192;
        self.indexes = 0..0;
        self.records.clear();
        if self.seen.iter().any(|seen| seen.hashes.capacity() > KEPT_HASHES) {
            self.seen.clear();
        }
        self.seen.iter_mut().for_each(|seen| seen.hashes.clear());
    }
}

/// `a < b`. Most keys differ in their first eight bytes, which are compared as one number.
#[inline]
pub(super) fn is_before(a: &[u8], b: &[u8]) -> bool {
    match (a.first_chunk(), b.first_chunk()) {
        (Some(a), Some(b)) if a != b => u64::from_be_bytes(*a) < u64::from_be_bytes(*b),
        _ => a < b,
    }
}
