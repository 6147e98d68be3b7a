//! The memory of the writes that wait for their commit, counted against the limit of `memory`.

use quorate::CommitError;

use crate::error::engine;
use crate::memory::{Meter, WRITE_SET_BYTES, WRITTEN_ROW_BYTES, length};
use crate::sqlite::Argument;
use crate::syntax::OnViolation;
use crate::write::{Target, Writing};
use crate::{Error, SqlValue};

/// A write set has the class and the length of each new record.
const INSERT_HEAD_BYTES: u64 = 8;

/// An estimate of the memory of a transaction's writes.
#[derive(Default)]
pub(crate) struct Uncommitted {
    pub(crate) meter: Meter,
    /// The bytes and the records of the transaction before the running statement.
    before: (u64, usize),
    /// The rows that the running statement has changed or proposed, at the last look.
    progress: u64,
    /// The rows that it was charged for.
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
        (self.progress, self.rows, self.inserted_bytes) = (0, 0, 0);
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

    /// Counts a row that SQLite has given to a table, with the arguments of that call.
    #[inline]
    pub(crate) fn count(
        &mut self,
        target: Target<'_>,
        writing: &Writing,
        arguments: &[Argument<'_>],
    ) -> Result<(), Error> {
        let progress = writing.changed_rows + writing.proposed.as_ref().map_or(0, Vec::len) as u64;
        let is_ignoring = writing.on_violation == OnViolation::Ignore;
        if std::mem::replace(&mut self.progress, progress) == progress && is_ignoring {
            return Ok(());
        }
        let (table, mut bytes, mut stored) = (target.table, 0, INSERT_HEAD_BYTES);
        for (argument, column) in arguments.iter().skip(2).zip(&table.columns[..table.visible]) {
            let value = argument.value();
            bytes += size_of::<SqlValue<'_>>() as u64 + length(&value);
            // The text of a date or of JSON is longer than the value that is stored.
            if column.is_text() || matches!(value, SqlValue::Blob(_)) {
                stored += length(&value);
            }
        }
        let is_insert = arguments.len() > 1 && arguments[0].value() == SqlValue::Null;
        if is_insert && writing.proposed.is_none() && writing.on_violation != OnViolation::Replace {
            self.inserted_bytes += stored;
        }
        if self.inserted_bytes > WRITE_SET_BYTES {
            let (bytes, limit_bytes) = (self.inserted_bytes, WRITE_SET_BYTES);
            return Err(engine(CommitError::TooLarge { bytes, limit_bytes }));
        }
        self.rows += 1;
        let copies = 1 + u64::from(writing.written.is_some());
        self.meter.add(copies * (WRITTEN_ROW_BYTES + bytes))
    }
}
