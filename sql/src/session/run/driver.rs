//! What a driver for another language needs to be fast: notes that stay with a compiled statement,
//! and rows in batches that borrow nothing. None of it is public interface.

use std::any::Any;
use std::sync::Arc;

use crate::direct::Direct;
use crate::memory::{GATHERED_ROW_BYTES, Meter, length};
use crate::{Carried, Description, Error, ErrorKind, Rows, Series, Session, SqlValue};

/// A batch of a limited number of rows also ends at this size.
const BATCH_BYTES: usize = 256 << 10;

/// What the session keeps beside a compiled statement.
#[derive(Default)]
pub(crate) struct Kept {
    pub(crate) direct: Option<Direct>,
    note: Option<Arc<dyn Any + Send + Sync>>,
}

/// Copies of rows. Those of a query share one buffer for their texts.
#[derive(Debug, Default)]
pub struct Batch {
    /// The rows of a statement that was complete, in place of the cells.
    whole: Vec<Vec<SqlValue<'static>>>,
    /// The columns of a whole table, in place of the cells.
    series: Vec<Series>,
    cells: Vec<Cell>,
    texts: String,
    blobs: Vec<u8>,
    width: usize,
    rows: usize,
}

#[derive(Debug)]
enum Cell {
    Null,
    Integer(i64),
    Real(f64),
    /// Its start and its length.
    Text(usize, u32),
    Blob(usize, u32),
}

impl Batch {
    pub(crate) fn of(whole: Vec<Vec<SqlValue<'static>>>) -> Batch {
        Batch { rows: whole.len(), whole, ..Batch::default() }
    }

    pub(crate) fn of_series(series: Vec<Series>, rows: usize) -> Batch {
        Batch { series, rows, ..Batch::default() }
    }

    /// A column, if the batch is kept by columns.
    #[inline]
    pub fn series(&self, column: usize) -> Option<&Series> {
        self.series.get(column)
    }

    /// The number of rows.
    pub fn rows(&self) -> usize {
        self.rows
    }

    /// The value at a row and column, which must exist.
    #[inline]
    pub fn get(&self, row: usize, column: usize) -> SqlValue<'_> {
        if let Some(row) = self.whole.get(row) {
            return row[column].borrowed();
        }
        if let Some(series) = self.series(column) {
            return series.get(row);
        }
        match self.cells[row * self.width + column] {
            Cell::Null => SqlValue::Null,
            Cell::Integer(number) => SqlValue::Integer(number),
            Cell::Real(number) => SqlValue::Real(number),
            Cell::Text(start, bytes) => self.texts[start..start + bytes as usize].into(),
            Cell::Blob(start, bytes) => self.blobs[start..start + bytes as usize].into(),
        }
    }

    /// Copies at most so many rows, or all. True if more may follow.
    pub(crate) fn fill(&mut self, rows: &mut Rows<'_>, most: Option<usize>) -> Result<bool, Error> {
        let mut meter = Meter::default();
        self.width = rows.columns().len();
        self.cells.reserve(32);
        while let Some(row) = rows.next()? {
            meter.add(GATHERED_ROW_BYTES)?;
            row.values().try_for_each(|value| self.put(&value, &mut meter))?;
            self.rows += 1;
            let bytes = self.texts.len() + self.blobs.len() + size_of_val(&self.cells[..]);
            if most.is_some_and(|most| self.rows >= most || bytes >= BATCH_BYTES) {
                return Ok(true);
            }
        }
        Ok(false)
    }

    #[inline(always)]
    fn put(&mut self, value: &SqlValue<'_>, meter: &mut Meter) -> Result<(), Error> {
        meter.add(size_of::<SqlValue<'_>>() as u64 + length(value))?;
        let bytes = || u32::try_from(length(value)).expect("a value has at most 256 MiB");
        self.cells.push(match value {
            SqlValue::Null => Cell::Null,
            SqlValue::Integer(number) => Cell::Integer(*number),
            SqlValue::Real(number) => Cell::Real(*number),
            SqlValue::Text(text) => {
                self.texts.reserve(text.len().max(512));
                self.texts.push_str(text);
                Cell::Text(self.texts.len() - text.len(), bytes())
            }
            SqlValue::Blob(blob) => {
                self.blobs.extend_from_slice(blob);
                Cell::Blob(self.blobs.len() - blob.len(), bytes())
            }
        });
        Ok(())
    }
}

#[doc(hidden)]
impl Session {
    /// Makes a statement the current one, if that needs no compiling.
    #[inline]
    pub fn select(&mut self, sql: &str) -> bool {
        self.finish();
        !self.is_stale && self.has_current_tables() && self.cache.select(sql)
    }

    /// The note of the statement that was just selected, described or run.
    #[inline]
    pub fn note<T: Any + Send + Sync>(
        &mut self,
        make: impl FnOnce(&Description, &quorate::Dictionary) -> T,
    ) -> Arc<T> {
        let prepared = self.cache.current_mut();
        prepared.kept.note.clone().and_then(|note| note.downcast().ok()).unwrap_or_else(|| {
            let note = Arc::new(make(&prepared.description, self.database.dictionary()));
            prepared.kept.note = Some(Arc::<T>::clone(&note));
            note
        })
    }

    /// Rolls back a transaction that has only read, and forgets all but the compiled statements.
    /// False if a new session would still differ from it.
    pub fn renew(&mut self) -> bool {
        self.finish();
        self.isolation = None;
        self.last_commit = None;
        // A statement may warn only when it is compiled.
        !self.has_warned
            && !self.has_temporary
            && self.wants_foreign_keys
            && (self.explicit.is_none() || self.end(false).is_ok())
            && self.take_over(Carried::default()).is_ok()
    }

    /// How many rows the session's statements have read, for tests of the planner.
    pub fn rows_read(&self) -> u64 {
        self.context.rows_read.get()
    }

    /// True while a query runs without SQLite's machine, for tests.
    pub fn is_running_directly(&self) -> bool {
        self.running.is_some()
    }

    /// The rows that [`Rows::into_batch`] has left. Any other statement ends them.
    pub fn resume(&mut self) -> Result<Rows<'_>, Error> {
        if !self.is_streaming {
            return Err(Error::new(ErrorKind::Internal, "the query has ended; run it again"));
        }
        Ok(Rows::new(self, Vec::new(), None))
    }

    /// Has the wait for a commit call `check` every 20 ms. True leaves the commit in doubt.
    pub fn set_commit_check(&mut self, check: impl FnMut() -> bool + Send + 'static) {
        self.commit_check = Some(Box::new(check));
    }
}

#[doc(hidden)]
impl Error {
    /// A driver's refusal of a parameter.
    pub fn parameter(message: String) -> Error {
        Error::new(ErrorKind::Parameter, message)
    }
}
