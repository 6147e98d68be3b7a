//! Finding the one record of a key in a single index, without an iterator between.

use xxhash_rust::xxh3::xxh3_64_with_seed;

use super::Reader;
use crate::rows::Stored;

impl<'s> Reader<'s> {
    /// The record with this key in a single index, and its id. An index by hash knows no keys, so
    /// it asks `has_key` about the bytes of each candidate.
    #[inline(always)]
    pub fn find(
        &self,
        table: usize,
        position: usize,
        key: &[u8],
        has_key: impl Fn(&[u8]) -> bool,
    ) -> Option<(u64, Stored<'s>)> {
        let index = self.index(table, position);
        debug_assert!(index.shape.is_single, "records with equal keys have an order to be kept");
        if index.shape.is_ordered {
            return Some(self.with_record(table, index.tree.get(self.segment, key)?.into()));
        }
        if index.tree.is_empty() {
            let hash = (xxh3_64_with_seed(key, self.seed) >> 32) as u32;
            let first = self.with_record(table, index.trie.first(self.segment, hash)?.into());
            if has_key(first.1.image) {
                return Some(first);
            }
        }
        self.find_among_all(table, position, key, &has_key)
    }

    /// For a key that shares its hash with another one, or an index whose buckets overflowed.
    #[cold]
    fn find_among_all(
        &self,
        table: usize,
        position: usize,
        key: &[u8],
        has_key: &dyn Fn(&[u8]) -> bool,
    ) -> Option<(u64, Stored<'s>)> {
        let mut candidates = self.ids(table, position, key).map(|id| self.with_record(table, id));
        candidates.find(|(_, stored)| has_key(stored.image))
    }

    #[inline(always)]
    fn with_record(&self, table: usize, id: u64) -> (u64, Stored<'s>) {
        (id, self.record(table, id).expect("entries are of live records"))
    }
}
