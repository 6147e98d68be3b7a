//! Emptying a table at a cost that does not depend on its size: its roots become `rubble`.

use super::assembly::parts_of;
use super::{Index, Region, Table};
use crate::rows::Stored;
use crate::rubble::{Cause, Part};
use crate::tree::Tree;
use crate::trie::Trie;

impl Region {
    /// Takes all records, entries and places from a table. Its autoids go on. `image_bytes` is
    /// the length of its records, from which their memory is estimated.
    ///
    /// # Panics
    ///
    /// Outside of an attempt: the undo log could not take it back.
    pub fn empty(&mut self, table: usize, image_bytes: u64) {
        assert!(self.is_in_attempt(), "a table is emptied outside of an attempt");
        let parts = self.take_parts(table, image_bytes);
        self.rubble.add(self.space.version(), Cause::Emptying, parts);
    }

    /// The number of the version that is being made.
    pub fn version(&self) -> u64 {
        self.space.version()
    }

    /// Shows each record of a table that was written in `version` or later, and some others, in any
    /// order. The time follows the number of those writes.
    pub fn each_written_since(
        &self,
        table: usize,
        version: u64,
        mut show: impl FnMut(u64, Stored<'_>),
    ) {
        self.tables[table].records.each_written_since(&self.space, version, &mut show);
    }

    /// Leaves a table empty, and gives what it had.
    pub(super) fn take_parts(&mut self, table: usize, image_bytes: u64) -> Vec<Part> {
        let (old, indexes) = (self.tables[table], self.indexes_of(table).to_vec());
        let parts = parts_of(&mut self.space, old, &indexes, image_bytes);
        self.tables[table] =
            Table { next_autoid: old.next_autoid, ..Table::empty(old.first_index) };
        for (position, index) in indexes.into_iter().enumerate() {
            let (tree, trie) = (Tree::default(), Trie::default());
            self.indexes[old.first_index as usize + position] =
                Index { tree, trie, entries: 0, key_bytes: 0, ..index };
            if index.clusters.is_some() {
                self.cluster(table, position);
            }
        }
        parts
    }

    /// Gives an emptied table the places below `next_id`, of which the first `free` are on its
    /// stack, in ascending order. That takes no memory.
    pub fn set_places(&mut self, table: usize, next_id: u64, free: u64) {
        let table = &mut self.tables[table];
        assert!(table.next_id == 1 && free < next_id, "the table has places already");
        (table.next_id, table.free_count) = (next_id, free);
    }

    /// Puts another place at a position of the stack, after [`Region::set_places`].
    pub fn replace_free(&mut self, table: usize, position: u64, id: u64) {
        let place = u32::try_from(id).expect("places are counted in 32 bits");
        self.tables[table].free.set(&mut self.space, position, place);
    }
}
