//! Copies of rows, in one buffer that serves one statement after another. It is no public
//! interface.

use std::sync::Arc;

use crate::interrupt::Interrupt;
use crate::memory::{GATHERED_ROW_BYTES, Meter};
use crate::series::{Cell, Series};
use crate::{Error, SqlValue};

/// A batch of a limited number of rows also ends at this size, and so does a statement's budget.
const BATCH_BYTES: usize = 256 << 10;

/// An emptied batch keeps buffers up to this size.
const KEPT_BYTES: usize = 32 << 10;

/// Rows that borrow nothing.
#[derive(Debug, Default)]
pub struct Batch {
    /// Row after row.
    cells: Vec<Kept>,
    /// The bytes of all texts and blobs.
    bytes: Vec<u8>,
    /// The columns of a whole table, in place of the cells.
    series: Vec<Arc<Series>>,
    width: usize,
    rows: usize,
}

#[derive(Clone, Copy, Debug)]
enum Kept {
    Null,
    Integer(i64),
    Real(f64),
    Date(i32),
    DateTime(i64),
    /// Its start and its length.
    Text(usize, u32),
    Blob(usize, u32),
}

/// Appends rows to a batch, within the limit on memory and the statement's budget.
pub(crate) struct Filling<'b> {
    batch: &'b mut Batch,
    interrupt: &'b Interrupt,
    meter: Meter,
}

impl Batch {
    pub(crate) fn of_series(series: Vec<Arc<Series>>, rows: usize) -> Batch {
        Batch { width: series.len(), series, rows, ..Batch::default() }
    }

    /// A column, if the batch is kept by columns. It can outlive the others.
    #[inline]
    pub fn series(&self, column: usize) -> Option<&Arc<Series>> {
        self.series.get(column)
    }

    /// The number of rows.
    #[inline]
    pub fn rows(&self) -> usize {
        self.rows
    }

    pub(crate) fn width(&self) -> usize {
        self.width
    }

    /// The value at a row and column, which must exist.
    #[inline(always)]
    pub fn cell(&self, row: usize, column: usize) -> Cell<'_> {
        if let Some(series) = self.series(column) {
            return series.cell(row);
        }
        match self.cells[row * self.width + column] {
            Kept::Null => Cell::Null,
            Kept::Integer(number) => Cell::Integer(number),
            Kept::Real(number) => Cell::Real(number),
            Kept::Date(days) => Cell::Date(days),
            Kept::DateTime(time_ns) => Cell::DateTime(time_ns),
            Kept::Text(start, length) => Cell::Text(&self.bytes[start..][..length as usize]),
            Kept::Blob(start, length) => Cell::Blob(&self.bytes[start..][..length as usize]),
        }
    }

    /// The same as SQL has it.
    #[inline]
    pub fn get(&self, row: usize, column: usize) -> SqlValue<'_> {
        self.cell(row, column).value()
    }

    /// Drops the rows.
    #[inline]
    pub fn clear(&mut self) {
        if !self.is_clear() {
            self.clear_filled();
        }
    }

    #[inline]
    fn is_clear(&self) -> bool {
        self.width == 0 && self.rows == 0
    }

    /// Takes the rows of another batch. The two exchange their buffers, so none is allocated.
    #[inline]
    pub(crate) fn take_from(&mut self, other: &mut Batch) {
        self.clear();
        if !other.is_clear() {
            std::mem::swap(self, other);
        }
    }

    #[inline]
    fn clear_filled(&mut self) {
        let kept_bytes = self.bytes.capacity() + self.cells.capacity() * size_of::<Kept>();
        if kept_bytes > KEPT_BYTES || !self.series.is_empty() {
            self.release();
        }
        self.cells.clear();
        self.bytes.clear();
        self.rows = 0;
        self.width = 0;
    }

    #[cold]
    fn release(&mut self) {
        *self = Batch::default();
    }

    /// Empties it for rows of this width.
    #[inline]
    pub(crate) fn fill<'b>(&'b mut self, width: usize, interrupt: &'b Interrupt) -> Filling<'b> {
        self.clear();
        self.width = width;
        Filling { batch: self, interrupt, meter: Meter::default() }
    }
}

impl Filling<'_> {
    /// Appends the next value of a row. It is counted before it is copied.
    #[inline(always)]
    pub(crate) fn push(&mut self, cell: Cell<'_>) -> Result<(), Error> {
        let kept = match cell {
            Cell::Null => Kept::Null,
            Cell::Integer(number) => Kept::Integer(number),
            Cell::Real(number) => Kept::Real(number),
            Cell::Date(days) => Kept::Date(days),
            Cell::DateTime(time_ns) => Kept::DateTime(time_ns),
            Cell::Text(text) => Kept::Text(self.batch.bytes.len(), self.copy(text)?),
            Cell::Blob(blob) => Kept::Blob(self.batch.bytes.len(), self.copy(blob)?),
        };
        self.batch.cells.push(kept);
        Ok(())
    }

    #[inline]
    pub(crate) fn end_row(&mut self) -> Result<(), Error> {
        let Batch { cells, width, rows, .. } = &mut *self.batch;
        *rows += 1;
        debug_assert_eq!(cells.len(), *rows * *width, "row {rows} has not {width} values");
        self.meter.add(GATHERED_ROW_BYTES + (*width * size_of::<SqlValue<'_>>()) as u64)
    }

    /// Appends a whole row.
    pub(crate) fn push_row<'v>(
        &mut self,
        values: impl IntoIterator<Item = SqlValue<'v>>,
    ) -> Result<(), Error> {
        values.into_iter().try_for_each(|value| self.push(Cell::of(&value)))?;
        self.end_row()
    }

    /// True if it has as many rows as are wanted at once, or has grown large.
    #[inline]
    pub(crate) fn has_enough(&self, most: Option<usize>) -> bool {
        let Batch { cells, bytes, rows, .. } = &*self.batch;
        most.is_some_and(|most| {
            *rows >= most || bytes.len() + size_of_val(&cells[..]) >= BATCH_BYTES
        })
    }

    pub(crate) fn into_meter(self) -> Meter {
        self.meter
    }

    #[inline]
    fn copy(&mut self, bytes: &[u8]) -> Result<u32, Error> {
        if self.batch.bytes.len() + bytes.len() > BATCH_BYTES {
            self.interrupt.begin_long_work()?;
        }
        self.meter.add(bytes.len() as u64)?;
        self.batch.bytes.extend_from_slice(bytes);
        Ok(u32::try_from(bytes.len()).expect("a value has at most 256 MiB"))
    }
}
