//! Running one statement for many rows of parameters.

use quorate::Handle;

use crate::memory::WRITTEN_ROW_BYTES;
use crate::rowid::LastRow;
use crate::session::compile::prepare::Action;
use crate::syntax::OnViolation;
use crate::uncommitted::Uncommitted;
use crate::write::{NewRow, Target, Writing};
use crate::{Error, Session, SqlValue};

impl Session {
    /// Runs a statement once for each row of parameters, until one fails, and gives the number of
    /// changed rows. Inside `BEGIN` plain INSERTs are made together, which is faster; outside, each
    /// run commits by itself. Errors as [`Session::query`].
    pub fn execute_many(&mut self, sql: &str, rows: &[Vec<SqlValue<'_>>]) -> Result<u64, Error> {
        let Some((first, rest)) = rows.split_first() else { return Ok(0) };
        let mut changed = self.execute(sql, first)?;
        let together = self.insert_together(rest).unwrap_or(0);
        self.context.pause();
        for row in &rest[together..] {
            if self.context.interrupt.is_due() {
                return Err(
                    Error::interrupted().with_note("its earlier executions were not undone")
                );
            }
            changed += self.execute(sql, row)?;
        }
        Ok(changed + together as u64)
    }

    /// Inserts the rows before the first unusual one, and gives their number.
    fn insert_together(&self, rows: &[Vec<SqlValue<'_>>]) -> Option<usize> {
        let prepared = self.cache.current();
        let direct = prepared.kept.direct.as_ref().filter(|_| self.explicit.is_some())?;
        let (table, class) = (&*direct.table, direct.table.class());
        // A replacement deletes rows, and the engine refuses a duplicate here.
        let Action::Change(change) = &prepared.action else { return None };
        (change.on_violation != OnViolation::Replace && class.autoid.is_none()).then_some(())?;
        let open = self.context.use_open().ok()?;
        let (transaction, rowids) = (open.transaction(), &self.context.rowids);
        let target = Target { table, transaction, rowids };
        let unused = &mut Uncommitted::default();
        let writing = Writing::new(target, &self.context.interrupt, unused, OnViolation::Abort);
        let made = |values: &[SqlValue<'_>]| {
            (values.len() == prepared.description.parameters.len()).then_some(())?;
            let mut row = NewRow::default();
            writing.make_row(&mut row, direct.plain_row(values)?).ok()?;
            Some(row)
        };
        let columns = (table.visible * size_of::<SqlValue<'_>>()) as u64;
        let bytes_of = |row: &NewRow| WRITTEN_ROW_BYTES + columns + row.given_bytes;

        let mut uncommitted = self.context.uncommitted.borrow_mut();
        let (bytes, first) = (uncommitted.bytes(), transaction.next_id());
        let all = rows.iter().enumerate().map_while(|(step, values)| {
            self.context.interrupt.at_step(step).ok()?;
            let row = made(values)?;
            uncommitted.meter.add(bytes_of(&row)).ok().map(|()| row.values)
        });
        let names: Vec<&str> = class.fields.iter().map(|field| field.name.as_str()).collect();
        let writes = transaction.writes();
        // The row that fails runs again by itself, and so does one that needs a number.
        let _ = transaction.insert_many(&class.name, &names, all);
        let count = transaction.writes() - writes;
        if count < rows.len() {
            let kept = rows[..count].iter().filter_map(|row| made(row));
            uncommitted.lower_to(bytes + kept.map(|row| bytes_of(&row)).sum::<u64>());
        }

        let last = count.checked_sub(1)?;
        let key = made(&rows[last]).and_then(|row| target.row_key(&row.values));
        let (id, creation) = (first + last as u64, quorate::Reference::PROVISIONAL);
        let handle = Handle::from_reference(table.class, quorate::Reference { id, creation });
        rowids.note_insert(key.map_or(LastRow::Awaited(handle), LastRow::Known));
        self.count(count as u64);
        self.context.counters.changes.set(Some(1));
        Some(count)
    }
}
