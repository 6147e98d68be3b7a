//! A SELECT of plain columns without WHERE, for a driver that wants all rows at once. SQLite would
//! make three calls for each value.

use quorate::{Handle, Record};

use super::{Direct, Work};
use crate::calendar::plain_date;
use crate::memory::Meter;
use crate::walk::filter::Key;
use crate::walk::spot::Form;
use crate::{Batch, Error, Session, SqlValue};

impl Session {
    /// All rows of the current query, which has given none yet; none if SQLite must run it.
    pub(crate) fn read_whole_table(&self) -> Result<Option<Batch>, Error> {
        let Some(direct @ Direct { table, work: Work::SelectAll(columns) }) =
            &self.cache.current().kept.direct
        else {
            return Ok(None);
        };
        let open = self.context.use_open()?;
        let (transaction, class) = (open.transaction(), table.class());
        // A new row may have to take its autoid.
        if class.autoid.is_some() && transaction.writes() > 0 {
            return Ok(None);
        }
        let (mut batch, mut meter) = (Batch::with_width(columns.len()), Meter::default());
        let mut push = |(_, record): (Handle, Record<'_>)| {
            self.context.interrupt.at_step(batch.rows())?;
            batch.begin_row(&mut meter)?;
            columns.iter().try_for_each(|at| direct.put(&record, *at, &mut batch, &mut meter))
        };
        // In the order that the planner would choose.
        match table.numbered() {
            Some((index, _)) => {
                transaction.cursor_of(index.lookup()?)?.rows().try_for_each(push)?
            }
            None => transaction.scan(&class.name)?.try_for_each(&mut push)?,
        }
        Ok(Some(batch))
    }
}

impl Direct {
    #[inline]
    fn put(
        &self,
        record: &Record<'_>,
        at: usize,
        batch: &mut Batch,
        meter: &mut Meter,
    ) -> Result<(), Error> {
        let column = &self.table.columns[at];
        let spot = column.spot.as_ref().filter(|_| !column.is_numeric);
        let date;
        let value = match spot.map(|spot| (spot.form, spot.read(record))) {
            Some((Form::Integer, Key::Whole(number))) => Some(SqlValue::Integer(number as i64)),
            Some((Form::Real, Key::Real(number))) => Some(SqlValue::Real(number)),
            Some((Form::Date, Key::Whole(days))) => {
                date = plain_date(days as i32);
                date.as_ref().and_then(|date| str::from_utf8(date).ok()).map(SqlValue::from)
            }
            _ => None,
        };
        batch.put(&value.unwrap_or_else(|| self.column(record, at)), meter)
    }
}
