//! An UPDATE or DELETE without WHERE. SQLite would first copy every row into a temporary table.

use super::{Direct, Work};
use crate::SqlValue;
use crate::context::Context;
use crate::rowid::LastRow;
use crate::write::Target;

impl Direct {
    /// Updates or deletes each row, and returns their number. If it gives up,
    /// its writes are undone.
    pub(super) fn write_all(
        &self,
        (target, context): (Target<'_>, &Context),
        values: &[SqlValue<'_>],
    ) -> Option<u64> {
        let Target { table, transaction, rowids } = target;
        // `last_insert_rowid()` has rules of its own for a row that awaits its number.
        if matches!(rowids.last.get(), LastRow::Awaited(row) if row.class == table.class) {
            return None;
        }
        let (row_bytes, mut uncommitted) = (self.bytes(values)?, context.uncommitted.borrow_mut());
        let (bytes, records) = (uncommitted.bytes(), transaction.writes());
        let (mut changes, mut rows) = (Vec::new(), 0);
        let mut write = || {
            for (handle, record) in transaction.scan(&table.class().name).ok()? {
                context.interrupt.at_step(rows).ok()?;
                uncommitted.meter.add(row_bytes).ok()?;
                rowids.touch(handle);
                match &self.work {
                    Work::UpdateAll(sets) => {
                        changes.clear();
                        self.put_changes(sets, &record, values, &mut changes)?;
                        transaction.update_fields(handle, &changes).ok()?;
                    }
                    _ => transaction.delete(handle).ok()?,
                }
                rows += 1;
            }
            Some(())
        };
        let written = transaction.attempt(|| write().ok_or(()));
        // A row that is written again takes its memory once.
        let new = transaction.writes().saturating_sub(records) as u64;
        uncommitted.lower_to(bytes + new * row_bytes);
        written.ok().map(|()| rows as u64)
    }
}
