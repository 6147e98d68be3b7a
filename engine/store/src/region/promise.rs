//! Promises of memory: a change that has its worst case cannot fail.

use super::{Index, IndexShape, Region, Table};

impl Region {
    /// Makes sure that there is memory to change the given number of records in each table, with
    /// all their entries, and to roll that back. `bytes` is the length of the new images and of all
    /// keys added and removed. False: there is no room, and nothing was changed.
    ///
    /// The promise holds until the next call.
    #[inline(always)]
    pub fn ensure(&mut self, changes: &[(usize, u64)], bytes: u64) -> bool {
        self.ensure_with(changes, bytes, 0)
    }

    /// The most memory that adding or removing `count` entries of one index can take, with the
    /// rollback. `key_bytes` is the length of their keys.
    pub fn entries_bytes(
        &self,
        (table, position): (usize, usize),
        count: u64,
        key_bytes: u64,
    ) -> u64 {
        // A long key has an object with a header, and may be stored again as a separator.
        self.index_growth_bytes(&self.indexes_of(table)[position], count) + 4 * key_bytes
    }

    /// [`Region::ensure`] for records with several entries in one index: `more` is the sum of their
    /// [`Region::entries_bytes`].
    #[inline(always)]
    pub fn ensure_with(&mut self, changes: &[(usize, u64)], bytes: u64, more: u64) -> bool {
        more == 0 && self.has_ample(changes, bytes, 0) || self.promise(changes, bytes, more, None)
    }

    /// [`Region::ensure_with`], but also false if the worst case would cost much more than the
    /// change will use, or would not leave `headroom_bytes`. An attempt may then succeed.
    #[inline(always)]
    pub fn ensure_cheaply(
        &mut self,
        changes: &[(usize, u64)],
        (bytes, more): (u64, u64),
        headroom_bytes: u64,
    ) -> bool {
        more == 0 && self.has_ample(changes, bytes, headroom_bytes)
            || self.promise(changes, bytes, more, Some(headroom_bytes))
    }

    /// The quick way for one short record.
    #[inline(always)]
    fn has_ample(&mut self, changes: &[(usize, u64)], bytes: u64, headroom_bytes: u64) -> bool {
        if let [(table, 1)] = changes
            && let Some(ample) = self.ample_bytes(*table, bytes)
            && self.space.has_fresh(ample + headroom_bytes)
        {
            // Debug builds promise the exact amount, so that the slab checks it.
            if !cfg!(debug_assertions) {
                return self.space.ensure(ample);
            }
            assert!(self.growth_bytes(changes, bytes, 0) <= ample, "{ample} bytes are not ample");
        }
        false
    }

    /// More than the change of one short record can take, and much quicker to compute than
    /// [`Region::growth_bytes`].
    #[inline]
    fn ample_bytes(&self, table: usize, bytes: u64) -> Option<u64> {
        /// A run of pages, and the ways to a page and to a free place.
        const RECORD_BYTES: u64 = 96 << 10;
        /// The buckets of a trie, or the nodes of a tree beside those of its levels.
        const INDEX_BYTES: u64 = 32 << 10;
        if self.is_clustered(table) || bytes > RECORD_BYTES {
            return None;
        }
        let mut ample_bytes = RECORD_BYTES + 2 * bytes;
        for index in self.indexes_of(table) {
            ample_bytes += INDEX_BYTES + index.tree.way_bytes();
        }
        Some(ample_bytes)
    }

    /// With `headroom_bytes`, as [`Region::ensure_cheaply`].
    #[inline(never)]
    fn promise(
        &mut self,
        changes: &[(usize, u64)],
        bytes: u64,
        more: u64,
        headroom_bytes: Option<u64>,
    ) -> bool {
        let worst = self.worst_case_bytes(changes, bytes, more, true);
        if let Some(headroom_bytes) = headroom_bytes {
            let all = worst.saturating_add(headroom_bytes);
            let has_all =
                self.space.has_fresh(all) || self.space.is_cheap(all) && self.space.ensure(all);
            return has_all && self.space.ensure(worst);
        }
        let has_bundles = changes.iter().any(|(table, _)| self.is_clustered(*table));
        self.space.ensure(worst)
            || has_bundles && {
                let worst = self.worst_case_bytes(changes, bytes, more, false);
                self.space.ensure(worst)
            }
    }

    /// [`Region::growth_bytes`], after clustered tables were told whether to make tight bundles.
    #[inline(always)]
    pub(super) fn worst_case_bytes(
        &mut self,
        changes: &[(usize, u64)],
        bytes: u64,
        more: u64,
        is_tight: bool,
    ) -> u64 {
        for (table, _) in changes {
            self.tables[*table].records.bundles.begin_promise(is_tight);
        }
        self.growth_bytes(changes, bytes, more)
    }

    fn growth_bytes(&self, changes: &[(usize, u64)], bytes: u64, more: u64) -> u64 {
        /// The headers of a record and of its long keys.
        const HEADERS_BYTES: u64 = 64;
        let add = u64::saturating_add;
        let growth = |(table, changes): &(usize, u64)| {
            let Table { records, free, live, .. } = &self.tables[*table];
            let pages = records.growth_bytes(*changes, bytes, *live);
            let places = add(pages, free.growth_bytes(*changes));
            let headers = changes.saturating_mul(HEADERS_BYTES);
            let indexes = self.indexes_of(*table).iter();
            let indexes = indexes.map(|index| self.index_growth_bytes(index, *changes));
            indexes.fold(add(places, headers), add)
        };
        let growth = changes.iter().map(growth).fold(more, add);
        add(growth, bytes.saturating_mul(2))
    }

    fn index_growth_bytes(&self, index: &Index, changes: u64) -> u64 {
        let IndexShape { is_ordered, is_single } = index.shape;
        let in_tree = index.tree.growth_bytes(changes, self.workshop.entries_max);
        if is_ordered || !is_single {
            return in_tree;
        }
        // The tree holds the entries that the trie refuses, which are very rare.
        let in_tree = if index.tree.is_empty() { 0 } else { in_tree };
        in_tree.saturating_add(index.trie.growth_bytes(changes, self.bucket_max))
    }
}
