//! Clustered tables: the entries of one index decide where records stand (`rows::bundles`).
//!
//! Clustering must never change an id, a record or an entry.

use std::num::NonZeroU32;

use super::Region;
use crate::tree::Cursor;

impl Region {
    /// Keeps the records of a table in the order of one of its indexes from now on.
    ///
    /// A record and its entry may come in either order. A record that comes first is moved when its
    /// entry comes, so a table is filled quickest with each entry just before its record.
    ///
    /// # Panics
    ///
    /// If the index is not ordered, or the table is not empty or is clustered already.
    pub fn cluster(&mut self, table: usize, position: usize) {
        let is_empty =
            self.tables[table].live == 0 && self.indexes_of(table)[position].entries == 0;
        assert!(is_empty && !self.is_clustered(table), "table {table} is in use already");
        let index = self.index_of(table, position);
        assert!(self.indexes[index].shape.is_ordered, "an index by hash has no order");
        self.indexes[index].clusters = NonZeroU32::new(table as u32 + 1);
        self.tables[table].records.bundles.limit_rows(self.workshop.entries_max);
    }

    /// True after [`Region::cluster`] of this table.
    #[inline]
    pub fn is_clustered(&self, table: usize) -> bool {
        self.tables[table].records.bundles.are_used()
    }

    /// Moves the row of `id` after a clustering index has got or lost the entry in `self.key`.
    pub(super) fn follow_entry(&mut self, index: usize, table: usize, id: u32, is_new: bool) {
        let bundles = &mut self.tables[table].records.bundles;
        if !is_new {
            return bundles.unlist(&mut self.space, id);
        }
        let mut cursor = Cursor::new(self.space.segment(), self.indexes[index].tree);
        cursor.seek_back(&self.key, false);
        let before = cursor.value();
        bundles.list(&mut self.space, id, before);
    }
}
