//! Running one statement for many rows of parameters.

use quorate::Handle;

use crate::memory::WRITTEN_ROW_BYTES;
use crate::rowid::LastRow;
use crate::session::compile::prepare::Action;
use crate::syntax::OnViolation;
use crate::uncommitted::Uncommitted;
use crate::write::{NewRow, Target, Writing};
use crate::{Error, Session, SqlValue};

/// So many rows go to the engine at once. The next ones reuse the memory of their values.
const GROUP_ROWS: usize = 32;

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
        let fill = |row: &mut NewRow, values: &[SqlValue<'_>]| {
            (values.len() == prepared.description.parameters.len()).then_some(())?;
            writing.make_row(row, direct.plain_row(values)?).ok().map(drop)
        };
        let columns = (table.visible * size_of::<SqlValue<'_>>()) as u64;
        let bytes_of = |row: &NewRow| WRITTEN_ROW_BYTES + columns + row.given_bytes;

        let mut uncommitted = self.context.uncommitted.borrow_mut();
        let names: Vec<&str> = class.fields.iter().map(|field| field.name.as_str()).collect();
        let first = transaction.next_id();
        let mut group = Vec::new();
        group.resize_with(GROUP_ROWS.min(rows.len()), NewRow::default);
        let mut count = 0;
        let mut key = None;
        for chunk in rows.chunks(GROUP_ROWS) {
            let bytes = uncommitted.bytes();
            let mut made = 0;
            while made < chunk.len()
                && self.context.interrupt.at_step(count + made).is_ok()
                && fill(&mut group[made], &chunk[made]).is_some()
                && uncommitted.meter.add(bytes_of(&group[made])).is_ok()
            {
                made += 1;
            }
            let writes = transaction.writes();
            let values = group[..made].iter().map(|row| &row.values);
            // The row that fails runs again by itself, and so does one that needs a number.
            let _ = transaction.insert_many(&class.name, &names, values);
            let inserted = &group[..transaction.writes() - writes];
            count += inserted.len();
            key = inserted.last().map_or(key, |row| target.row_key(&row.values));
            if inserted.len() < chunk.len() {
                uncommitted.lower_to(bytes + inserted.iter().map(bytes_of).sum::<u64>());
                break;
            }
        }

        let last = count.checked_sub(1)?;
        let (id, creation) = (first + last as u64, quorate::Reference::PROVISIONAL);
        let handle = Handle::from_reference(table.class, quorate::Reference { id, creation });
        rowids.note_insert(key.map_or(LastRow::Awaited(handle), LastRow::Known));
        self.count(count as u64);
        self.context.counters.changes.set(Some(1));
        Some(count)
    }
}
