//! Reading: tables and indexes of one version, or of a region as it is.
//!
//! Everything here borrows the pin of a version, or the region, which keeps the memory unchanged.
//! So a record is read in place, without a copy and without a reference count.

mod find;

use std::ops::RangeInclusive;

use xxhash_rust::xxh3::xxh3_64_with_seed;

use crate::entries::Entries;
use crate::region::{Index, IndexShape, Table};
use crate::rows::{ByPlace, Stored};
use crate::segment::{Address, Segment};
use crate::tree::Cursor;
use crate::trie::Candidates;

/// See the module.
#[derive(Clone, Copy)]
pub struct Reader<'s> {
    segment: &'s Segment,
    tables: &'s [Table],
    indexes: &'s [Index],
    seed: u64,
}

impl<'s> Reader<'s> {
    pub(crate) fn new(
        segment: &'s Segment,
        tables: &'s [Table],
        indexes: &'s [Index],
        seed: u64,
    ) -> Reader<'s> {
        Reader { segment, tables, indexes, seed }
    }

    /// The record with this id.
    #[inline]
    pub fn record(&self, table: usize, id: u64) -> Option<Stored<'s>> {
        self.tables[table].records.get(self.segment, id)
    }

    /// [`Reader::record`] of an id that an index of this version has. It reads less memory.
    #[inline]
    pub fn listed(&self, table: usize, id: u64) -> Option<Stored<'s>> {
        let records = &self.tables[table].records;
        if records.bundles.are_used() {
            return records.get(self.segment, id);
        }
        records.listed_at(self.segment, records.spot(self.segment, id))
    }

    /// [`Reader::record`], quicker if the record is in the cache and slower if not.
    #[inline]
    pub fn record_again(&self, table: usize, id: u64) -> Option<Stored<'s>> {
        self.tables[table].records.get_again(self.segment, id)
    }

    /// [`Reader::record_again`], and prefetches the memory that a change of it will copy.
    #[inline(always)]
    pub fn record_to_change(&self, table: usize, id: u64) -> Option<Stored<'s>> {
        self.tables[table].records.get_to_change(self.segment, id)
    }

    /// Prefetches the records with these ids, for all at once. Any ids are harmless.
    pub fn prefetch_records(&self, table: usize, ids: &[u64]) {
        self.tables[table].records.prefetch_many(self.segment, ids);
    }

    /// The first record from `id` on.
    pub fn record_from(&self, table: usize, id: u64) -> Option<(u64, Stored<'s>)> {
        self.tables[table].records.next_from(self.segment, id)
    }

    /// For a walk through all records.
    #[inline]
    pub fn by_place(&self, table: usize) -> ByPlace<'s> {
        ByPlace::new(self.segment, &self.tables[table].records)
    }

    /// The last record up to `id`.
    pub fn record_up_to(&self, table: usize, id: u64) -> Option<(u64, Stored<'s>)> {
        self.tables[table].records.last_to(self.segment, id)
    }

    /// How many records there are.
    pub fn records(&self, table: usize) -> u64 {
        self.tables[table].live
    }

    /// How many free places there are.
    pub fn free_places(&self, table: usize) -> u64 {
        self.tables[table].free_count
    }

    /// The free place at a position of the stack, 0 being the one freed first.
    pub fn free_place(&self, table: usize, position: u64) -> u64 {
        Table::free_place(position, self.tables[table].free.get(self.segment, position))
    }

    /// The place behind all ever used.
    pub fn next_id(&self, table: usize) -> u64 {
        self.tables[table].next_id
    }

    /// The autoid that the next record gets.
    pub fn next_autoid(&self, table: usize) -> u64 {
        self.tables[table].next_autoid
    }

    #[inline]
    fn index(&self, table: usize, position: usize) -> &'s Index {
        &self.indexes[self.tables[table].first_index as usize + position]
    }

    /// How many entries an index has.
    pub fn entries(&self, table: usize, position: usize) -> u64 {
        self.index(table, position).entries
    }

    /// The length of the keys of all entries of an index.
    pub fn key_bytes(&self, table: usize, position: usize) -> u64 {
        self.index(table, position).key_bytes
    }

    /// How many nodes an index has: 1 KiB each of an ordered one, half of that by hash.
    pub fn nodes(&self, table: usize, position: usize) -> u64 {
        let index = self.index(table, position);
        u64::from(index.tree.nodes()) + u64::from(index.trie.nodes())
    }

    /// The ids of the records with this key, in ascending order. An index by hash also returns
    /// those of colliding keys, in any order.
    #[inline]
    pub fn ids(&self, table: usize, position: usize, key: &[u8]) -> Ids<'s> {
        let index = self.index(table, position);
        if index.shape.is_single && index.shape.is_ordered {
            return Ids(Found::One(index.tree.get(self.segment, key)));
        }
        if index.shape.is_single && index.tree.is_empty() {
            let hash = xxh3_64_with_seed(key, self.seed);
            return Ids(Found::Hashed(index.trie.candidates(self.segment, (hash >> 32) as u32)));
        }
        self.ids_of(index, key, 0..=u64::MAX, true)
    }

    /// The ids of [`Reader::ids`] from `least` on. The cost does not depend on how many records
    /// have the key.
    pub fn ids_from(&self, table: usize, position: usize, key: &[u8], least: u64) -> Ids<'s> {
        if least == 0 {
            return self.ids(table, position, key);
        }
        self.ids_of(self.index(table, position), key, least..=u64::MAX, true)
    }

    /// The ids of [`Reader::ids`] up to `most`, in descending order; as [`Reader::ids_from`].
    pub fn ids_up_to(&self, table: usize, position: usize, key: &[u8], most: u64) -> Ids<'s> {
        self.ids_of(self.index(table, position), key, 0..=most, false)
    }

    fn ids_of(
        &self,
        index: &'s Index,
        key: &[u8],
        range: RangeInclusive<u64>,
        is_forward: bool,
    ) -> Ids<'s> {
        let IndexShape { is_ordered, is_single } = index.shape;
        let hash = if is_ordered { 0 } else { xxh3_64_with_seed(key, self.seed) };
        let hash_bytes = hash.to_be_bytes();
        if !is_single {
            let key = if is_ordered { key } else { &hash_bytes };
            return self.ids_in_tree(index, key, range, is_forward);
        }
        // One record, or in an index by hash a few with equal hashes.
        let mut ids: Vec<u32> = if is_ordered {
            index.tree.get(self.segment, key).into_iter().collect()
        } else {
            let in_trie = index.trie.candidates(self.segment, (hash >> 32) as u32);
            let in_tree = self.ids_in_tree(index, &hash_bytes, 0..=u64::MAX, true);
            in_trie.chain(in_tree.map(|id| id as u32)).collect()
        };
        ids.retain(|id| range.contains(&u64::from(*id)));
        ids.sort_unstable();
        if !is_forward {
            ids.reverse();
        }
        Ids(Found::Some(ids.into_iter()))
    }

    /// The ids in a tree whose entries are keys followed by ids.
    fn ids_in_tree(
        &self,
        index: &'s Index,
        key: &[u8],
        range: RangeInclusive<u64>,
        is_forward: bool,
    ) -> Ids<'s> {
        let mut cursor = Cursor::new(self.segment, index.tree);
        let start = if is_forward { *range.start() } else { *range.end() };
        let id = u32::try_from(start);
        let mut entry = key.to_vec();
        entry.extend_from_slice(&id.unwrap_or(u32::MAX).to_be_bytes());
        let is_there = if is_forward {
            id.is_ok() && cursor.seek(&entry, true)
        } else {
            cursor.seek_back(&entry, true)
        };
        entry.truncate(key.len());
        let tree = InTree { cursor, is_there, is_forward, key: entry, found: Vec::new() };
        Ids(Found::Tree(Box::new(tree)))
    }

    /// For each key the first record that [`Reader::ids`] names, if any, from a single index. The
    /// lookups go on side by side, so that the processor waits for the memory of all of them at
    /// once.
    ///
    /// # Panics
    ///
    /// If the index is not single, or there are not as many places for records as keys.
    pub fn first_records(
        &self,
        table: usize,
        position: usize,
        keys: &[&[u8]],
        found: &mut [Option<(u64, Stored<'s>)>],
    ) {
        const AT_ONCE: usize = 16;
        assert_eq!(keys.len(), found.len(), "a place for each key");
        let records = &self.tables[table].records;
        for (keys, found) in keys.chunks(AT_ONCE).zip(found.chunks_mut(AT_ONCE)) {
            let mut ids = [0; AT_ONCE]; // which no record has
            let mut nodes = [Address::NONE; AT_ONCE];
            self.first_ids(table, position, keys, |at, id| {
                ids[at] = id.unwrap_or_default().into();
                nodes[at] = records.prefetch_spot(self.segment, ids[at]);
            });
            records.listed_many(self.segment, &ids, &nodes, found);
        }
    }

    fn first_ids(
        &self,
        table: usize,
        position: usize,
        keys: &[&[u8]],
        mut found: impl FnMut(usize, Option<u32>),
    ) {
        let index = self.index(table, position);
        assert!(index.shape.is_single, "records with equal keys have an order to be kept");
        if index.shape.is_ordered {
            index.tree.get_many(self.segment, keys, found);
        } else if index.tree.is_empty() {
            let hash = |key: &&[u8]| (xxh3_64_with_seed(key, self.seed) >> 32) as u32;
            index.trie.first_of(self.segment, keys.iter().map(hash), found);
        } else {
            for (at, key) in keys.iter().enumerate() {
                found(at, self.ids(table, position, key).next().map(|id| id as u32));
            }
        }
    }

    /// Prefetches the nodes that finding or adding these keys will read, for all keys at once.
    pub fn prefetch_keys(&self, table: usize, position: usize, keys: &[&[u8]]) {
        let index = self.index(table, position);
        if index.shape.is_ordered {
            index.tree.prefetch_many(self.segment, keys);
        } else {
            keys.iter().for_each(|key| self.prefetch_key(table, position, key));
        }
    }

    /// True if an index has the entry of this record under this key.
    pub fn has_entry(&self, table: usize, position: usize, key: &[u8], id: u64) -> bool {
        let index = self.index(table, position);
        let (is_ordered, is_single) = (index.shape.is_ordered, index.shape.is_single);
        if is_ordered && is_single {
            return index.tree.get(self.segment, key).map(u64::from) == Some(id);
        }
        let hash = if is_ordered { 0 } else { xxh3_64_with_seed(key, self.seed) };
        let mut entry = if is_ordered { key.to_vec() } else { hash.to_be_bytes().to_vec() };
        entry.extend_from_slice(&(id as u32).to_be_bytes());
        let in_trie = || {
            let mut candidates = index.trie.candidates(self.segment, (hash >> 32) as u32);
            !is_ordered && is_single && candidates.any(|other| u64::from(other) == id)
        };
        index.tree.get(self.segment, &entry).is_some() || in_trie()
    }

    /// A cursor over an ordered index, nowhere yet.
    ///
    /// # Panics
    ///
    /// If the index is not ordered.
    pub fn entries_of(&self, table: usize, position: usize) -> Entries<'s> {
        let index = self.index(table, position);
        assert!(index.shape.is_ordered, "an index by hash has no order");
        let cursor = Cursor::new(self.segment, index.tree);
        Entries::new(self.segment, cursor, index, &self.tables[table].records)
    }

    /// True if the records of a table stand in the order of this index.
    pub fn is_clustered_by(&self, table: usize, position: usize) -> bool {
        self.index(table, position).clusters.is_some()
    }

    /// The id of the first record that does not stand where this index says, or 0 if the damage
    /// belongs to no record. None if all is well, or the table is not clustered by the index.
    pub fn misplaced(&self, table: usize, position: usize) -> Option<u64> {
        let index = self.index(table, position);
        index.clusters?;
        let mut cursor = Cursor::new(self.segment, index.tree);
        cursor.first();
        let listed = std::iter::from_fn(|| cursor.value().inspect(|_| _ = cursor.next()));
        self.tables[table].records.bundles.misplaced(self.segment, listed).map(u64::from)
    }

    /// Prefetches the bucket in which a hash index looks for a key.
    #[inline]
    pub fn prefetch_key(&self, table: usize, position: usize, key: &[u8]) {
        let index = self.index(table, position);
        if !index.shape.is_ordered && index.shape.is_single {
            let hash = xxh3_64_with_seed(key, self.seed);
            index.trie.prefetch(self.segment, (hash >> 32) as u32);
        }
    }
}

/// Ids of records: see [`Reader::ids`].
pub struct Ids<'s>(Found<'s>);

enum Found<'s> {
    /// At most one.
    One(Option<u32>),
    /// The candidates of a bucket.
    Hashed(Candidates<'s>),
    /// The entries of a tree.
    Tree(Box<InTree<'s>>),
    /// Few, collected.
    Some(std::vec::IntoIter<u32>),
}

/// The entries of a tree that start with a key.
struct InTree<'s> {
    cursor: Cursor<'s>,
    is_there: bool,
    is_forward: bool,
    key: Vec<u8>,
    found: Vec<u8>,
}

impl Iterator for Ids<'_> {
    type Item = u64;

    #[inline]
    fn next(&mut self) -> Option<u64> {
        let id = match &mut self.0 {
            Found::One(id) => id.take(),
            Found::Hashed(candidates) => candidates.next(),
            Found::Tree(tree) => tree.next(),
            Found::Some(ids) => ids.next(),
        };
        id.map(u64::from)
    }
}

impl InTree<'_> {
    fn next(&mut self) -> Option<u32> {
        if !self.is_there {
            return None;
        }
        self.cursor.key(&mut self.found);
        if !self.found.starts_with(&self.key) {
            return None;
        }
        let id = self.cursor.value();
        self.is_there = if self.is_forward { self.cursor.next() } else { self.cursor.prev() };
        id
    }
}
