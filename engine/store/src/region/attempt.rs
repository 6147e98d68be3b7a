//! An attempt: a large change that takes its memory step by step, and may run out of it.
//!
//! The worst case of a large change is many times what it uses. An attempt secures only its next
//! step. It begins a version of its own, so it copies every object before it changes it, and it
//! writes nothing above the mark. Taking it back therefore needs no memory of the region: the saved
//! roots return, and the copies are freed.

use super::{Index, Region, Table};
use crate::reader::Reader;
use crate::rubble::Rubble;

/// A longer image has an object of its own, whose size is known.
const SHORT_BYTES: u64 = 4096;

/// The region as it was before an attempt.
#[derive(Debug)]
pub(super) struct Saved {
    tables: Vec<Table>,
    indexes: Vec<Index>,
    rubble: Rubble,
}

impl Region {
    /// See [`Writer::begin_attempt`](crate::Writer::begin_attempt).
    pub(crate) fn begin_attempt(&mut self) {
        assert!(!self.is_changing(), "one change at a time");
        self.space.begin_attempt();
        self.saved = Some(Box::new(Saved {
            tables: self.tables.to_vec(),
            indexes: self.indexes.to_vec(),
            rubble: self.rubble.clone(),
        }));
    }

    /// True from the beginning of an attempt until it is kept or abandoned.
    #[inline(always)]
    pub fn is_in_attempt(&self) -> bool {
        self.saved.is_some()
    }

    /// [`Region::ensure`] for one record of an attempt, with an image and keys of these lengths.
    pub fn ensure_step(&mut self, table: usize, image_bytes: u64, key_bytes: u64) -> bool {
        if !self.space.reserve_lists() {
            return false;
        }
        // A long key may be stored again as a separator.
        let bytes = image_bytes.min(SHORT_BYTES) + 2 * key_bytes;
        if image_bytes <= SHORT_BYTES {
            return self.ensure(&[(table, 1)], bytes);
        }
        let others_bytes = self.worst_case_bytes(&[(table, 1)], bytes, 0, true);
        self.space.ensure_object(image_bytes, others_bytes)
    }

    /// Makes sure that later changes find this much memory.
    pub fn ensure_headroom(&mut self, bytes: u64) -> bool {
        self.space.ensure_headroom(bytes)
    }

    /// A reader of the tables as they were before the attempt.
    pub fn before_attempt(&self) -> Reader<'_> {
        let saved = self.saved.as_ref().expect("an attempt was begun");
        Reader::new(self.space.segment(), &saved.tables, &saved.indexes, self.seed)
    }

    /// Ends the attempt with its changes.
    pub fn keep_attempt(&mut self) {
        self.saved = None;
        self.space.keep_attempt();
    }

    /// Ends the attempt: everything is as it was before. The region keeps the memory that it got.
    pub fn abandon_attempt(&mut self) {
        let saved = self.saved.take().expect("an attempt was begun");
        saved.tables.into_iter().enumerate().for_each(|(at, table)| self.tables[at] = table);
        saved.indexes.into_iter().enumerate().for_each(|(at, index)| self.indexes[at] = index);
        self.rubble = saved.rubble;
        self.space.abandon_attempt();
    }
}
