//! Records that a loop has read ahead. They share one buffer, and a row copies its record only when
//! the loop reaches it: the allocator is much faster for one block at a time than for a batch.

use quorate::{Handle, Record};

use crate::row::Found;
use crate::transaction::Transaction;

/// The most records that a loop reads at once.
pub(crate) const AT_ONCE: usize = 64;

/// A longer record gets its own block at once, so that it is copied only once.
const SHARED_MAX_BYTES: usize = 512;

/// See the module.
#[derive(Clone, Default)]
pub(crate) struct Ahead {
    /// Each record with its length in `bytes`, which is 0 if it has its image already.
    records: std::collections::VecDeque<(Found, usize)>,
    bytes: Vec<u8>,
    /// Where the next record begins in `bytes`.
    start: usize,
}

impl Ahead {
    pub(crate) fn len(&self) -> usize {
        self.records.len()
    }

    /// Adds a record of a batch that will have up to `most`.
    #[inline]
    pub(crate) fn push(&mut self, of: &Transaction, at: Handle, record: &Record<'_>, most: usize) {
        if self.records.is_empty() {
            self.bytes.clear();
            self.start = 0;
            self.records.reserve(most.min(16));
        }
        let image = record.view().image();
        if self.records.len() < 4 || most > AT_ONCE || image.len() > SHARED_MAX_BYTES {
            return self.records.push_back((of.found(at, record), 0));
        }
        if self.bytes.capacity() == 0 {
            self.bytes.reserve(2 * SHARED_MAX_BYTES);
        }
        self.bytes.extend_from_slice(image);
        let found = Found { handle: at, image: Box::default(), count: of.written.count(at) };
        self.records.push_back((found, image.len()));
    }
}

impl Iterator for Ahead {
    type Item = Found;

    #[inline]
    fn next(&mut self) -> Option<Found> {
        let (mut found, length) = self.records.pop_front()?;
        if length > 0 {
            found.image = self.bytes[self.start..][..length].into();
            self.start += length;
        }
        Some(found)
    }
}
