//! An UPDATE or DELETE without WHERE. SQLite would first copy every row into a temporary table.

use quorate::Handle;

use super::{Direct, Work};
use crate::SqlValue;
use crate::context::Context;
use crate::rowid::LastRow;
use crate::write::Target;

impl Direct {
    /// Updates or deletes each row, and returns their number. If it gives up, it writes nothing.
    pub(crate) fn write_all(
        &self,
        (target, context): (Target<'_>, &Context),
        values: &[SqlValue<'_>],
    ) -> Option<u64> {
        let Target { table, transaction, rowids } = target;
        let Work::UpdateAll(sets) = &self.work else { return delete_all(target, context) };
        if awaited_row(target).is_some() {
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

                changes.clear();
                self.put_changes(sets, &record, values, &mut changes)?;
                transaction.update_fields(handle, &changes).ok()?;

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

/// The last inserted row, if it is of this table and has no number yet. `last_insert_rowid()` has
/// rules of its own for it.
fn awaited_row(Target { table, rowids, .. }: Target<'_>) -> Option<Handle> {
    match rowids.last.get() {
        LastRow::Awaited(row) if row.class == table.class => Some(row),
        _ => None,
    }
}

/// The engine keeps a few bits for each of these rows, so they do not count as SQL's memory.
fn delete_all(target: Target<'_>, context: &Context) -> Option<u64> {
    let Target { table, transaction, rowids } = target;
    let name = &table.class().name;
    if let Some(row) = awaited_row(target)
        && table.class().autoid.is_some()
    {
        // As in SQLite's scan, the rows get their numbers before they go.
        transaction.give_autoids(name).ok()?;
        if let Ok(Some(autoid)) = transaction.autoid(row) {
            rowids.last.set(LastRow::Known(autoid as i64));
        }
    }
    let delete = |rows: usize, (handle, _): (Handle, _)| {
        context.interrupt.at_step(rows).ok()?;
        if handle.is_provisional() {
            rowids.touch(handle);
        }
        transaction.delete(handle).ok().map(|()| rows + 1)
    };
    let rows = transaction
        .attempt(|| transaction.scan(name).map_err(drop)?.try_fold(0, delete).ok_or(()))
        .ok()?;
    rowids.emptied.set(Some(table.class));
    Some(rows as u64)
}
