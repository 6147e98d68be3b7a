//! A SELECT of plain columns without WHERE, for a driver that wants all rows at once. SQLite would
//! make three calls for each value. The result is kept by columns, as a data frame needs it.

use quorate::Record;
use quorate::schema::Type;

use crate::direct::{Direct, Work, shown};
use crate::memory::{GATHERED_ROW_BYTES, Meter, length};
use crate::series::{Series, Values};
use crate::tables::keys::Key;
use crate::tables::{Table, TableColumn};
use crate::walk::Found;
use crate::{Batch, Error, Session, SqlValue};

/// So many records are copied together, column by column, while they are in the cache.
const CHUNK_ROWS: usize = 128;

impl Session {
    /// All rows of the current query, which has given none yet; none if SQLite must run it.
    pub(crate) fn read_whole_table(&self) -> Result<Option<Batch>, Error> {
        let Some(Direct { table, work: Work::Query(query), .. }) =
            &self.cache.current().kept.direct
        else {
            return Ok(None);
        };
        let Some(columns) = &query.whole_columns() else { return Ok(None) };
        let open = self.context.use_open()?;
        let (transaction, class) = (open.transaction(), table.class());
        // A new row may have to take its autoid.
        if class.autoid.is_some() && transaction.writes() > 0 {
            return Ok(None);
        }
        // In the order that the planner would choose.
        let batch = match table.numbered() {
            Some((index, _)) => {
                self.gather(table, columns, transaction.cursor_of(index.lookup()?)?.rows())
            }
            None => self.gather(table, columns, transaction.scan(&class.name)?),
        };
        batch.map(Some)
    }

    fn gather<'t>(
        &self,
        table: &Table,
        columns: &[usize],
        mut source: impl Iterator<Item = Found<'t>>,
    ) -> Result<Batch, Error> {
        let new =
            |at: &usize| Builder { at: *at, series: series(&table.columns[*at]), text: Vec::new() };
        let mut builders: Vec<Builder> = columns.iter().map(new).collect();
        let row_bytes = GATHERED_ROW_BYTES + (columns.len() * size_of::<SqlValue<'_>>()) as u64;
        let (mut rows, mut meter, mut chunk) = (0, Meter::default(), Vec::new());
        loop {
            for (_, record) in source.by_ref().take(CHUNK_ROWS) {
                self.context.interrupt.at_step(rows + chunk.len())?;
                chunk.push(record);
            }
            meter.add(chunk.len() as u64 * row_bytes)?;
            for builder in &mut builders {
                builder.extend(table, &chunk, &mut meter)?;
            }
            rows += chunk.len();
            if chunk.len() < CHUNK_ROWS {
                return Ok(Batch::of_series(
                    builders.into_iter().map(Builder::finish).collect(),
                    rows,
                ));
            }
            chunk.clear();
        }
    }
}

fn series(column: &TableColumn) -> Series {
    Series::new(match column.ty {
        _ if column.is_numeric || column.path.len() > 1 => Values::Others(Vec::new()),
        Type::Signed(_) | Type::Unsigned(..8) | Type::Boolean | Type::Autoid => {
            Values::Integers(Vec::new())
        }
        Type::Double => Values::Reals(Vec::new()),
        Type::Date => Values::Dates(Vec::new()),
        Type::DateTime => Values::DateTimes(Vec::new()),
        Type::Char(_) | Type::String => Values::Texts { text: String::new(), ends: vec![0] },
        _ => Values::Others(Vec::new()),
    })
}

/// A column that is being copied.
struct Builder {
    at: usize,
    series: Series,
    /// Its text, which is checked for UTF-8 as a whole.
    text: Vec<u8>,
}

impl Builder {
    fn extend(
        &mut self,
        table: &Table,
        records: &[Record<'_>],
        meter: &mut Meter,
    ) -> Result<(), Error> {
        let (column, mut nulls) = (&table.columns[self.at], Vec::new());
        let whole = |key: Key<'_>| if let Key::Whole(it) = key { Some(it as i64) } else { None };
        let real = |key: Key<'_>| if let Key::Real(it) = key { Some(it) } else { None };
        let source = (column, records);
        match &mut self.series.values {
            Values::Integers(all) | Values::DateTimes(all) => copy(source, whole, all, &mut nulls),
            Values::Dates(all) => copy(source, |key| Some(whole(key)? as i32), all, &mut nulls),
            Values::Reals(all) => copy(source, real, all, &mut nulls),
            Values::Texts { ends, .. } => {
                for record in records {
                    if let Key::Bytes(own) = Key::read(column, record) {
                        meter.add(own.len() as u64)?;
                        self.text.extend_from_slice(own);
                    } else {
                        nulls.push(ends.len() - 1);
                    }
                    ends.push(self.text.len());
                }
            }
            Values::Others(all) => {
                for value in records.iter().map(|record| shown(table, record, self.at)) {
                    meter.add(length(&value))?;
                    all.push(value.into_owned());
                }
            }
        }
        nulls.into_iter().for_each(|row| self.series.set_null(row));
        Ok(())
    }

    fn finish(mut self) -> Series {
        if let Values::Texts { text, .. } = &mut self.series.values {
            *text = String::from_utf8(self.text).expect("images are checked before they are read");
        }
        self.series
    }
}

/// Appends a column's numbers to `all`, and the positions of its NULLs to `nulls`.
fn copy<T: Default>(
    (column, records): (&TableColumn, &[Record<'_>]),
    number: impl Fn(Key<'_>) -> Option<T>,
    all: &mut Vec<T>,
    nulls: &mut Vec<usize>,
) {
    for record in records {
        let value = number(Key::read(column, record));
        if value.is_none() {
            nulls.push(all.len());
        }
        all.push(value.unwrap_or_default());
    }
}
