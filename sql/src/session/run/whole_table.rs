//! A SELECT of plain columns without WHERE, for a driver that wants all rows at once. The result is
//! kept by columns, as a data frame needs it.

use std::ops::ControlFlow;
use std::sync::Arc;

use quorate::Record;
use quorate::schema::Type;

use crate::direct::shown;
use crate::interrupt::{BUDGET_ROWS, Interrupt};
use crate::memory::{GATHERED_ROW_BYTES, Meter, length};
use crate::series::{Series, Values};
use crate::tables::keys::Key;
use crate::tables::spot::{Form, Spot};
use crate::tables::{Table, TableColumn};
use crate::write::Target;
use crate::{Batch, Error, Session, SqlValue};

/// So many records are copied together, column by column, while they are in the cache.
const CHUNK_ROWS: usize = 128;

/// The texts and blobs of a tried statement.
const BUDGET_BYTES: u64 = 256 << 10;

impl Session {
    /// All rows of the current query, which has given none yet; none for another sort of query.
    #[inline]
    pub(crate) fn read_whole_table(&self) -> Result<Option<Batch>, Error> {
        let direct = self.cache.current().kept.direct.as_ref();
        match direct.and_then(|it| Some((&it.table, it.search()?.whole_columns()?))) {
            Some((table, columns)) => self.read_columns(table, &columns),
            None => Ok(None),
        }
    }

    fn read_columns(&self, table: &Table, columns: &[usize]) -> Result<Option<Batch>, Error> {
        let open = self.context.use_open()?;
        let (transaction, class) = (open.transaction(), table.class());
        if (Target { table, transaction, rowids: &self.context.rowids }).may_await_autoids() {
            return Ok(None);
        }
        let expected = transaction.count_in_snapshot(class)? as usize;
        let mut copying = Copying::new(table, columns, expected, &self.context.interrupt)?;
        // In the order that the planner would choose.
        match table.numbered() {
            Some((index, _)) => {
                let push = |_, record| match copying.push(record) {
                    Ok(()) => ControlFlow::Continue(()),
                    Err(error) => ControlFlow::Break(error),
                };
                transaction
                    .cursor_of(index.lookup()?)?
                    .each(push)
                    .break_value()
                    .map_or(Ok(()), Err)?;
            }
            None => transaction.scan(&class.name)?.try_for_each(|row| copying.push(row.1))?,
        }
        copying.finish().map(Some)
    }
}

/// The columns that are being copied.
struct Copying<'a, 't> {
    table: &'a Table,
    interrupt: &'a Interrupt,
    columns: Vec<(usize, Series)>,
    chunk: Vec<Record<'t>>,
    rows: usize,
    /// The number of rows that the columns have room for, and that the meter has counted.
    expected: usize,
    meter: Meter,
}

impl<'a, 't> Copying<'a, 't> {
    fn new(
        table: &'a Table,
        columns: &[usize],
        expected: usize,
        interrupt: &'a Interrupt,
    ) -> Result<Self, Error> {
        if expected >= BUDGET_ROWS {
            interrupt.begin_long_work()?;
        }
        let mut meter = Meter::default();
        meter.add(expected as u64 * row_bytes(columns.len()))?;
        let columns = columns.iter().map(|at| (*at, series(&table.columns[*at], expected)));
        let chunk = Vec::with_capacity(CHUNK_ROWS.min(expected));
        Ok(Copying {
            table,
            interrupt,
            columns: columns.collect(),
            chunk,
            rows: 0,
            expected,
            meter,
        })
    }

    #[inline(always)]
    fn push(&mut self, record: Record<'t>) -> Result<(), Error> {
        self.chunk.push(record);
        if self.chunk.len() < CHUNK_ROWS { Ok(()) } else { self.copy_chunk() }
    }

    #[inline(never)]
    fn copy_chunk(&mut self) -> Result<(), Error> {
        self.rows += self.chunk.len();
        let more = self.rows.saturating_sub(self.expected);
        self.expected += more;
        self.meter.add(more as u64 * row_bytes(self.columns.len()))?;
        let images: Vec<&[u8]> = self.chunk.iter().map(|it| it.view().image()).collect();
        if images.iter().map(|image| image.len() as u64).sum::<u64>() > BUDGET_BYTES {
            self.interrupt.begin_long_work()?;
        }
        for (at, series) in &mut self.columns {
            match self.table.columns[*at]
                .spot
                .filter(|_| !matches!(series.values, Values::Others(_)))
            {
                Some(spot) => extend_in_place(series, spot, &images, &mut self.meter)?,
                None => extend(series, (self.table, *at), &self.chunk, &mut self.meter)?,
            }
        }
        self.chunk.clear();
        self.interrupt.at_step(self.rows.saturating_sub(1))
    }

    fn finish(mut self) -> Result<Batch, Error> {
        self.copy_chunk()?;
        let series = self.columns.into_iter().map(|(_, series)| Arc::new(series));
        Ok(Batch::of_series(series.collect(), self.rows))
    }
}

fn row_bytes(columns: usize) -> u64 {
    GATHERED_ROW_BYTES + (columns * size_of::<SqlValue<'_>>()) as u64
}

/// An empty column with room for so many rows.
fn series(column: &TableColumn, rows: usize) -> Series {
    Series::new(match column.ty {
        _ if column.is_numeric || column.path.len() > 1 => Values::Others(Vec::with_capacity(rows)),
        Type::Signed(_) | Type::Unsigned(..8) | Type::Boolean | Type::Autoid => {
            Values::Integers(Vec::with_capacity(rows))
        }
        Type::Double => Values::Reals(Vec::with_capacity(rows)),
        Type::Date => Values::Dates(Vec::with_capacity(rows)),
        Type::DateTime => Values::DateTimes(Vec::with_capacity(rows)),
        Type::Char(_) | Type::String => {
            let mut ends = Vec::with_capacity(rows + 1);
            ends.push(0);
            Values::Texts { text: Vec::new(), ends }
        }
        _ => Values::Others(Vec::with_capacity(rows)),
    })
}

/// Appends a column of a common type, with one loop for each type.
fn extend_in_place(
    series: &mut Series,
    spot: Spot,
    images: &[&[u8]],
    meter: &mut Meter,
) -> Result<(), Error> {
    let first = series.len();
    let each = images.iter().copied();
    let mut has_nan = false;
    match (&mut series.values, spot.form) {
        (Values::Integers(all) | Values::DateTimes(all), _) => {
            all.extend(each.map(|image| i64::from_le_bytes(spot.fixed(image))));
        }
        (Values::Dates(all), _) => all.extend(each.map(|it| i32::from_le_bytes(spot.fixed(it)))),
        (Values::Reals(all), _) => {
            all.extend(each.map(|image| f64::from_le_bytes(spot.fixed(image))));
            has_nan = all[first..].iter().fold(false, |any, number| any | number.is_nan());
        }
        (Values::Texts { text, ends }, Form::Text { header_bytes, start_at }) => {
            for own in each.map(|image| spot.text(image, header_bytes, start_at)) {
                meter.add(own.len() as u64)?;
                text.extend_from_slice(own);
                ends.push(text.len() as i64);
            }
        }
        _ => unreachable!("the series was made for this column"),
    }
    if has_nan || spot.is_nullable() {
        let nulls = images.iter().enumerate().filter(|(_, it)| spot.read_image(it) == Key::Null);
        nulls.for_each(|(row, _)| series.set_null(first + row));
    }
    Ok(())
}

/// Appends a column of any other type.
fn extend(
    series: &mut Series,
    (table, at): (&Table, usize),
    records: &[Record<'_>],
    meter: &mut Meter,
) -> Result<(), Error> {
    for record in records {
        let row = series.len();
        match (&mut series.values, shown(table, record, at)) {
            (Values::Others(all), value) => {
                meter.add(length(&value))?;
                all.push(value.into_owned());
            }
            (Values::Integers(all), SqlValue::Integer(number)) => all.push(number),
            (Values::Integers(all), _) => {
                all.push(0);
                series.set_null(row);
            }
            _ => unreachable!("a column of the other series has a spot"),
        }
    }
    Ok(())
}
