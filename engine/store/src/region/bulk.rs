//! Quick ways to write many records or entries, and to overwrite one record. The result is that of
//! the single calls, and a rollback takes it back like theirs.

use std::ops::Range;

use xxhash_rust::xxh3::xxh3_64_with_seed;

use super::{Region, Step, keep};
use crate::rows::{Rows, Stored, outer_of};

impl Region {
    /// [`Region::put_record`] for a record that is there and has this creation.
    pub fn update_record(&mut self, table: usize, id: u64, creation: u64, image: &[u8]) {
        if !self.overwrite_record(table, id, image, |_| true) {
            self.put_record(table, id, creation, image);
        }
    }

    /// Gives a short record another image of its length, if `agrees` says so after it has seen the
    /// old one. False, and nothing changes, otherwise; `agrees` may not have been asked then.
    #[inline(always)]
    pub fn overwrite_record(
        &mut self,
        table: usize,
        id: u64,
        image: &[u8],
        agrees: impl FnOnce(Stored<'_>) -> bool,
    ) -> bool {
        let Region { space, tables, undo, .. } = self;
        tables[table].records.overwrite(
            space,
            id,
            image,
            #[inline(always)]
            |old, row| {
                let is_agreed = agrees(old);
                if is_agreed && undo.is_on {
                    let old = Some(keep(&mut undo.kept, row));
                    undo.steps.push(Step::Row { table, id, old });
                }
                is_agreed
            },
        )
    }

    /// Gives a long record a new image without another copy of it: `new`, with places of the old
    /// image before some of its offsets, which ascend. False, and nothing changes, if the record
    /// has no object of its own.
    pub fn splice_record(
        &mut self,
        table: usize,
        id: u64,
        new: &[u8],
        splices: &[(usize, Range<usize>)],
    ) -> bool {
        let Region { space, tables, undo, .. } = self;
        let records = &mut tables[table].records;
        let row = records.row(space.segment(), id);
        let Some((row, (outer, units))) = row.zip(row.and_then(outer_of)) else { return false };
        if undo.is_on {
            let old = Some(keep(&mut undo.kept, row));
            undo.steps.push(Step::Record { table, id, old, is_removed: false });
        }
        records.splice(space, id, new, splices);
        if !undo.is_on {
            space.retire(outer, units);
        }
        true
    }

    /// [`Region::put_record`] of each image into its empty place. Neighbours are written as whole
    /// pages.
    pub fn put_new_records<I: AsRef<[u8]>>(
        &mut self,
        table: usize,
        creation: u64,
        mut records: &[(I, u64)],
    ) {
        while let Some(((image, id), rest)) = records.split_first() {
            records = match records.split_first_chunk() {
                Some((page, rest)) if self.put_page(table, creation, page) => rest,
                _ => {
                    self.put_record(table, *id, creation, image.as_ref());
                    rest
                }
            };
        }
    }

    fn put_page<I: AsRef<[u8]>>(
        &mut self,
        table: usize,
        creation: u64,
        page: &[(I, u64); Rows::PAGE],
    ) -> bool {
        let first = page[0].1;
        let are_neighbours = page.iter().zip(first..).all(|((_, id), next)| *id == next);
        let images = page.each_ref().map(|(image, _)| image.as_ref());
        let head = &mut self.tables[table];
        if !are_neighbours || !head.records.put_page(&mut self.space, first, creation, images) {
            return false;
        }
        head.live += Rows::PAGE as u64;
        self.note(Step::Page { table, first });
        true
    }

    /// [`Region::add_entry`] of each key with its id, in a single index by hash. The records are
    /// there already, and `has_key` says whether an image has a key; none if the keys are known to
    /// be free. False if a key is taken: the entries before it are added then, and none after it.
    ///
    /// # Panics
    ///
    /// If the index is of another kind.
    pub fn try_add_hashed<K: AsRef<[u8]>>(
        &mut self,
        table: usize,
        position: usize,
        entries: &[(K, u64)],
        has_key: Option<impl Fn(&[u8], &[u8]) -> bool>,
    ) -> bool {
        /// The buckets of so many keys arrive from memory together.
        const AT_ONCE: usize = 16;
        let (number, shape) = (self.index_of(table, position), self.shape(table, position));
        assert!(shape.is_single && !shape.is_ordered, "an index of {shape:?} has no buckets");
        for entries in entries.chunks(AT_ONCE) {
            let mut hashes = [0; AT_ONCE];
            for (hash, (key, _)) in hashes.iter_mut().zip(entries) {
                *hash = (xxh3_64_with_seed(key.as_ref(), self.seed) >> 32) as u32;
                self.indexes[number].trie.prefetch(self.space.segment(), *hash);
            }
            for (hash, (key, id)) in hashes.into_iter().zip(entries) {
                let key = key.as_ref();
                if let Some(has_key) = &has_key
                    && self
                        .reader()
                        .find(table, position, key, |image| has_key(image, key))
                        .is_some()
                {
                    return false;
                }
                if !self.add_to_trie(number, hash, key, *id) {
                    self.add_entry(table, position, key, *id);
                }
            }
        }
        true
    }

    /// False, and nothing is added, if the bucket is full for good.
    #[inline(always)]
    fn add_to_trie(&mut self, number: usize, hash: u32, key: &[u8], id: u64) -> bool {
        let Region { space, indexes, undo, .. } = self;
        let index = &mut indexes[number];
        let value = u32::try_from(id).expect("places are counted in 32 bits");
        if !index.trie.insert(space, hash, value, self.bucket_max) {
            return false;
        }
        index.count(key, true);
        if undo.is_on {
            let key = keep(&mut undo.kept, key);
            undo.steps.push(Step::EntryAdded { index: number, key, id });
        }
        true
    }

    /// [`Region::try_add_entry`] of each key with its id, in an ordered index. False if one is
    /// refused: the entries before it are added then, and none after it.
    ///
    /// # Panics
    ///
    /// If the index is not ordered.
    pub fn try_add_entries<K: AsRef<[u8]>>(
        &mut self,
        table: usize,
        position: usize,
        entries: &[(K, u64)],
    ) -> bool {
        /// Enough to fill several leaves with one way down, and few enough for the nearest cache.
        const AT_ONCE: usize = 256;
        let index = self.index_of(table, position);
        assert!(self.indexes[index].shape.is_ordered, "an index by hash has no leaves");
        if self.indexes[index].clusters.is_some() {
            let add = |(key, id): &(K, u64)| self.try_add_entry(table, position, key.as_ref(), *id);
            return entries.iter().all(add);
        }
        entries.chunks(AT_ONCE).all(|entries| self.add_some(index, entries))
    }

    fn add_some<K: AsRef<[u8]>>(&mut self, number: usize, entries: &[(K, u64)]) -> bool {
        let Region { space, workshop, indexes, key: buffer, undo, .. } = self;
        let index = &mut indexes[number];
        let value = |id: &u64| u32::try_from(*id).expect("places are counted in 32 bits");
        let mut keys: Vec<_> = entries.iter().map(|(key, id)| (key.as_ref(), value(id))).collect();
        if !index.shape.is_single {
            buffer.clear();
            for (key, id) in &keys {
                buffer.extend_from_slice(key);
                buffer.extend_from_slice(&id.to_be_bytes());
            }
            let mut rest = &buffer[..];
            for (key, _) in &mut keys {
                (*key, rest) = rest.split_at(key.len() + size_of::<u32>());
            }
        }
        let added = index.tree.insert_many(space, workshop, &keys);
        entries[..added].iter().for_each(|(key, _)| index.count(key.as_ref(), true));
        if undo.is_on {
            let start = undo.kept.len();
            for (key, id) in &entries[..added] {
                keep(&mut undo.kept, key.as_ref());
                undo.kept.extend_from_slice(&value(id).to_ne_bytes());
            }
            undo.steps.push(Step::EntriesAdded { index: number, start, end: undo.kept.len() });
        }
        added == entries.len()
    }
}
