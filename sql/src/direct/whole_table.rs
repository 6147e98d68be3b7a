//! A SELECT of plain columns without WHERE, for a driver that wants all rows at once. SQLite would
//! make three calls for each value. The result is kept by columns, as a data frame needs it.

use quorate::schema::Type;
use quorate::{Handle, Record};

use super::{Direct, Work, shown};
use crate::memory::{GATHERED_ROW_BYTES, Meter, length};
use crate::series::{Series, Values};
use crate::tables::TableColumn;
use crate::walk::filter::Key;
use crate::{Batch, Error, Session, SqlValue};

impl Session {
    /// All rows of the current query, which has given none yet; none if SQLite must run it.
    pub(crate) fn read_whole_table(&self) -> Result<Option<Batch>, Error> {
        let Some(direct @ Direct { table, work: Work::Query(query), .. }) =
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
        let mut all: Vec<Series> = columns.iter().map(|at| series(&table.columns[*at])).collect();
        let row_bytes = GATHERED_ROW_BYTES + (columns.len() * size_of::<SqlValue<'_>>()) as u64;
        let (mut rows, mut meter) = (0, Meter::default());
        let push = |(_, record): (Handle, Record<'_>)| {
            self.context.interrupt.at_step(rows)?;
            for (series, at) in all.iter_mut().zip(columns) {
                meter.add(direct.put(&record, *at, series, rows))?;
            }
            rows += 1;
            meter.add(row_bytes)
        };
        // In the order that the planner would choose.
        match table.numbered() {
            Some((index, _)) => {
                transaction.cursor_of(index.lookup()?)?.rows().try_for_each(push)?
            }
            None => transaction.scan(&class.name)?.try_for_each(push)?,
        }
        Ok(Some(Batch::of_series(all, rows)))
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

impl Direct {
    /// Adds the value of a row, and returns the length of its text or blob.
    #[inline(always)]
    fn put(&self, record: &Record<'_>, at: usize, series: &mut Series, row: usize) -> u64 {
        let column = &self.table.columns[at];
        let whole = || if let Key::Whole(it) = Key::read(column, record) { Some(it) } else { None };
        let (is_null, bytes) = match &mut series.values {
            Values::Integers(all) | Values::DateTimes(all) => {
                (push(all, whole().map(|it| it as i64)), 0)
            }
            Values::Dates(all) => (push(all, whole().map(|it| it as i32)), 0),
            Values::Reals(all) => {
                let real =
                    if let Key::Real(it) = Key::read(column, record) { Some(it) } else { None };
                (push(all, real), 0)
            }
            Values::Texts { text, ends } => {
                let own = record.view().text(column.path[0]);
                text.push_str(own.unwrap_or_default());
                ends.push(text.len());
                (own.is_none(), own.map_or(0, str::len) as u64)
            }
            Values::Others(all) => {
                all.push(shown(&self.table, record, at).into_owned());
                (false, length(&all[row]))
            }
        };
        if is_null {
            series.set_null(row);
        }
        bytes
    }
}

/// Returns true for NULL.
#[inline(always)]
fn push<T: Copy + Default>(all: &mut Vec<T>, value: Option<T>) -> bool {
    all.push(value.unwrap_or_default());
    value.is_none()
}
