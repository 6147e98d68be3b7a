//! Running the current statement without SQLite, if [`crate::direct`] has a form for it.

use quorate::{Handle, Transaction};

use crate::direct::{Direct, Key, ROW_BYTES_MAX, Running, Work, Wrote};
use crate::rowid::LastRow;
use crate::value::OwnedRow;
use crate::write::Target;
use crate::{Error, Session, SqlValue};

impl Session {
    /// True if the current statement takes microseconds with these values, and waits for nothing.
    #[doc(hidden)]
    pub fn is_brief(&self, values: &[SqlValue<'_>]) -> bool {
        let prepared = self.cache.current();
        let Some(Direct { table, work, .. }) = &prepared.kept.direct else { return false };
        let fits = |key: &Key| key.fits(table, values);
        let is_inside = self.explicit.is_some();
        let may_reserve = is_inside && table.class().autoid.is_some();
        values.len() == prepared.description.parameters.len()
            && !may_reserve
            && prepared.assumptions.is_empty()
            && match work {
                Work::Select(key, _) => fits(key),
                Work::Query(query) => query.is_brief(values),
                Work::UpdateAll(_) | Work::DeleteAll => false,
                _ if !is_inside || self.may_lag => false,
                Work::Update(key, _) | Work::Delete(key) => fits(key),
                Work::Insert(..) => true,
            }
    }

    /// As [`Session::is_brief`], for a write that [`Session::write_deferred`] is to run.
    #[doc(hidden)]
    pub fn is_brief_until_commit(&self, values: &[SqlValue<'_>]) -> bool {
        let prepared = self.cache.current();
        let Some(direct @ Direct { table, work, .. }) = &prepared.kept.direct else { return false };
        values.len() == prepared.description.parameters.len()
            && direct.bytes(values).is_some()
            && prepared.assumptions.is_empty()
            && match work {
                Work::Select(..) | Work::Query(_) | Work::UpdateAll(_) | Work::DeleteAll => false,
                Work::Update(key, _) | Work::Delete(key) => key.fits(table, values),
                // A given autoid may have to be reserved, which is a commit of its own.
                Work::Insert(terms, _) => table.class().autoid.is_none_or(|autoid| {
                    let mut columns = terms.iter().zip(&table.columns);
                    columns.all(|(term, it)| term.is_none() || it.field() != autoid.0 as usize)
                }),
            }
    }

    /// The rows of the current query, unless SQLite must run it.
    #[inline]
    pub(crate) fn read_directly(&self, values: &[SqlValue<'_>]) -> Option<Vec<OwnedRow>> {
        let direct = self.cache.current().kept.direct.as_ref()?;
        let Work::Select(key, columns) = &direct.work else { return None };
        let open = self.context.use_open().ok()?;
        let Some((_, record)) = direct.find(key, open.transaction(), values)? else {
            return Some(Vec::new());
        };
        (record.view().image().len() as u64 <= ROW_BYTES_MAX)
            .then(|| vec![direct.copy(&record, columns)])
    }

    /// A run of the current query, unless SQLite must run it.
    #[inline]
    pub(crate) fn start_directly(&self, values: &[SqlValue<'_>]) -> Option<Running> {
        let Work::Query(query) = &self.cache.current().kept.direct.as_ref()?.work else {
            return None;
        };
        Running::start(query, &self.context, values)
    }

    /// How many rows the current write has changed, and the row that it returns, unless SQLite
    /// must run it.
    pub(crate) fn write_directly(
        &mut self,
        transaction: &Transaction<'_>,
        values: &[SqlValue<'_>],
    ) -> Option<(u64, Option<OwnedRow>)> {
        let direct = self.cache.current().kept.direct.as_ref()?;
        let target = Target { table: &direct.table, transaction, rowids: &self.context.rowids };
        if let Work::UpdateAll(_) | Work::DeleteAll = direct.work {
            self.explicit.iter_mut().for_each(|explicit| explicit.has_read = true);
            return Some((direct.write_all((target, &self.context), values)?, None));
        }
        let bytes = direct.bytes(values)?;
        let wrote = match &mut self.explicit {
            None => direct.write((target, &self.context), values, true)?,
            Some(explicit) => {
                let mut uncommitted = self.context.uncommitted.borrow_mut();
                let before = (uncommitted.bytes(), transaction.writes());
                let has_room = uncommitted.meter.add(bytes).ok();
                let wrote = has_room.and_then(|()| {
                    direct.write((target, &self.context), values, explicit.may_add())
                });
                if transaction.writes() <= before.1 {
                    uncommitted.lower_to(before.0);
                }
                match wrote.as_ref()? {
                    Wrote::Inserted => {}
                    Wrote::Added(handle) => explicit.added.push(*handle),
                    Wrote::Nothing | Wrote::Changed(_) => explicit.has_read = true,
                }
                wrote?
            }
        };
        Some(match wrote {
            Wrote::Nothing => (0, None),
            Wrote::Changed(returned) => (1, returned),
            Wrote::Inserted | Wrote::Added(_) => (1, None),
        })
    }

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
        let Work::Insert(terms, _) = &direct.work else { return None };
        let open = self.context.use_open().ok().filter(|_| class.autoid.is_none())?;
        let (transaction, rowids) = (open.transaction(), &self.context.rowids);
        let mut uncommitted = self.context.uncommitted.borrow_mut();
        let (bytes, first) = (uncommitted.bytes(), transaction.next_id());
        let made = rows.iter().enumerate().map_while(|(step, values)| {
            self.context.interrupt.at_step(step).ok()?;
            (values.len() == prepared.description.parameters.len()).then_some(())?;
            uncommitted.meter.add(direct.bytes(values)?).ok()?;
            direct.row(terms, values)
        });
        let names: Vec<&str> = class.fields.iter().map(|field| field.name.as_str()).collect();
        let writes = transaction.writes();
        // The row that fails runs again by itself, and so does one that needs a number.
        let _ = transaction.insert_many(&class.name, &names, made);
        let count = transaction.writes() - writes;
        if count < rows.len() {
            let kept: u64 = rows[..count].iter().filter_map(|row| direct.bytes(row)).sum();
            uncommitted.lower_to(bytes + kept);
        }
        let last = count.checked_sub(1)?;
        let target = Target { table, transaction, rowids };
        let key = direct.row(terms, &rows[last]).and_then(|row| target.row_key(&row));
        let (id, creation) = (first + last as u64, quorate::Reference::PROVISIONAL);
        let handle = Handle::from_reference(table.class, quorate::Reference { id, creation });
        rowids.last.set(key.map_or(LastRow::Awaited(handle), LastRow::Known));
        self.count(count as u64);
        self.context.counters.changes.set(Some(1));
        Some(count)
    }
}
