//! The memory of the writes that wait for their commit, counted against the limit of `memory`.

use quorate::CommitError;

use crate::Error;
use crate::error::engine;
use crate::memory::{Meter, WRITE_SET_BYTES};

/// A write set has the class and the length of each new record.
const INSERT_HEAD_BYTES: u64 = 8;

/// An estimate of the memory of a transaction's writes.
#[derive(Default)]
pub(crate) struct Uncommitted {
    pub(crate) meter: Meter,
    /// The bytes and the records of the transaction before the running statement.
    before: (u64, usize),
    /// The rows that the running statement was charged for.
    rows: u64,
    /// Its new records take at least this much of the write set.
    inserted_bytes: u64,
}

impl Uncommitted {
    pub(crate) fn bytes(&self) -> u64 {
        self.meter.bytes
    }

    /// After a rollback to a state that had these bytes.
    #[inline]
    pub(crate) fn lower_to(&mut self, bytes: u64) {
        self.meter.lower_to(bytes);
    }

    /// `records` is the number that the transaction has written so far.
    #[inline]
    pub(crate) fn begin_statement(&mut self, records: usize) {
        self.before = (self.meter.bytes, records);
        self.rows = 0;
        self.inserted_bytes = 0;
    }

    /// Keeps the bytes of the records that are new to the transaction: a row that is written again
    /// and again takes its memory once.
    #[inline]
    pub(crate) fn end_statement(&mut self, records: usize) {
        let (bytes, new) = (self.before.0, records.saturating_sub(self.before.1) as u64);
        if new < self.rows {
            self.meter.lower_to(bytes + self.meter.bytes.saturating_sub(bytes) / self.rows * new);
        }
    }

    /// Counts a row before it is written.
    #[inline]
    pub(crate) fn charge(&mut self, bytes: u64) -> Result<(), Error> {
        self.rows += 1;
        self.meter.add(bytes)
    }

    /// Takes the last charge back, since its row was left out.
    pub(crate) fn refund(&mut self, bytes: u64) {
        self.rows -= 1;
        self.meter.lower_to(self.meter.bytes - bytes);
    }

    /// Ends a statement whose new records are already more than a commit can hold.
    #[inline]
    pub(crate) fn count_inserted(&mut self, stored_bytes: u64) -> Result<(), Error> {
        self.inserted_bytes += INSERT_HEAD_BYTES + stored_bytes;
        if self.inserted_bytes <= WRITE_SET_BYTES {
            return Ok(());
        }
        let bytes = self.inserted_bytes;
        Err(engine(CommitError::TooLarge { bytes, limit_bytes: WRITE_SET_BYTES }))
    }
}
