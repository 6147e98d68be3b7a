//! Statements that write, each as a whole or not at all: under a savepoint inside `BEGIN`, and as a
//! transaction of its own outside.

use std::time::Duration;

use quorate::Access;

use crate::change::{Change, Changed, run_to_end};
use crate::context::Counters;
use crate::prepare::{Action, Cache};
use crate::rowid::LastRow;
use crate::session::Done;
use crate::shape::OnViolation;
use crate::transaction::engine;
use crate::{Error, ErrorKind, Session, SqlValue, StatementKind};

impl Session {
    pub(crate) fn write_temporary(&mut self, values: &[SqlValue<'_>]) -> Result<Done, Error> {
        let prepared = self.cache.current_mut();
        let defines = prepared.description.kind == StatementKind::Schema;
        let Action::Temporary { statement, is_insert } = &mut prepared.action else {
            unreachable!("the caller has looked at the action")
        };
        let (rows, is_insert) = (run_to_end(&self.context, statement, values), *is_insert);
        self.leave();
        let rows = rows?;
        if defines {
            self.is_stale = true;
            self.explicit.iter_mut().for_each(|explicit| explicit.has_defined_temporary = true);
            return Ok((rows, None));
        }
        let changed_rows = self.main.connection.changes();
        if is_insert && changed_rows > 0 {
            self.context.rowids.last.set(LastRow::Known(self.main.connection.last_insert_rowid()));
        }
        self.count(changed_rows);
        Ok((rows, Some(changed_rows)))
    }

    /// Runs an INSERT, UPDATE or DELETE as a whole or not at all, and commits outside of `BEGIN`.
    pub(crate) fn change(&mut self, values: &[SqlValue<'_>]) -> Result<Done, Error> {
        if let Some(error) = self.explicit.as_ref().and_then(|it| it.cannot_write.clone()) {
            self.leave();
            return Err(engine(error));
        }
        let rowid_before = self.context.rowids.last.get();
        let mut result = self.change_atomically(values);
        if self.explicit.is_none() {
            result = result.and_then(|(changed, failure)| {
                self.commit_change(values, changed).map(|changed| (changed, failure))
            });
            self.rollback_engine();
        }
        let (changed, failure) = result.inspect_err(|_| {
            self.context.rowids.last.set(rowid_before);
            self.count(0);
        })?;
        self.count(changed.rows);
        failure.map_or(Ok((changed.returned, Some(changed.rows))), Err)
    }

    /// Gives the error of `OR FAIL` beside the result, as the rows before that error stay.
    fn change_atomically(
        &mut self,
        values: &[SqlValue<'_>],
    ) -> Result<(Changed, Option<Error>), Error> {
        let open = self.context.use_open()?;
        self.catch_up_savepoints(&open);
        let savepoint = self.explicit.is_some().then(|| open.transaction().savepoint());
        let change = current_change(&mut self.cache);
        let (changed, result) = change.run(&self.context, values, self.explicit.is_none());
        let violated = |on_violation| {
            changed.on_violation == on_violation
                && result.as_ref().is_err_and(|error| error.kind() == ErrorKind::Constraint)
        };
        let (stays, ends) =
            (result.is_ok() || violated(OnViolation::Fail), violated(OnViolation::Rollback));
        if let Some(savepoint) = savepoint {
            if !stays {
                open.transaction().rollback_to(&savepoint)?;
            }
            open.transaction().release(savepoint)?;
        }
        drop(open);
        if ends && self.explicit.is_some() {
            self.end(false)?;
        }
        match result {
            Err(error) if !stays => Err(error),
            result => Ok((changed, result.err())),
        }
    }

    fn commit_change(
        &mut self,
        values: &[SqlValue<'_>],
        mut changed: Changed,
    ) -> Result<Changed, Error> {
        let Some(committed) = self.commit_engine()? else { return Ok(changed) };
        // RETURNING runs again with the numbers that the commit gave. The statement has committed,
        // so if that fails, the rows of the first run stand.
        if current_change(&mut self.cache).resolve(&mut changed, &committed)
            && self.enter(Access::ReadOnly).unwrap_or(false)
        {
            let change = current_change(&mut self.cache);
            let _ = change.evaluate_returning(&self.context, values, &mut changed);
        }
        Ok(changed)
    }

    fn count(&self, changed_rows: u64) {
        let Counters { changes, total_changes, .. } = &*self.context.counters;
        changes.set(Some(changed_rows as i64));
        total_changes.set(Some(total_changes.get().unwrap_or(0) + changed_rows as i64));
    }

    /// Lets other writers go first, for longer after each attempt, or gives up.
    pub(crate) fn wait_after_conflict(&self, attempts: u32, error: Error) -> Result<(), Error> {
        const EAGER_ATTEMPTS: u32 = 4;
        if attempts >= self.database.params().transact_attempts {
            return Err(match error.into_engine()? {
                quorate::Error::Commit(last) => {
                    engine(quorate::Error::Exhausted { attempts, last })
                }
                other => other.into(),
            });
        }
        match attempts.checked_sub(EAGER_ATTEMPTS + 1) {
            None => std::thread::yield_now(),
            // From 50 microseconds to about 6 milliseconds, which is a few commits of a cluster.
            Some(more) => std::thread::park_timeout(Duration::from_micros(50 << more.min(7))),
        }
        if self.context.interrupt.is_due() { Err(Error::interrupted()) } else { Ok(()) }
    }
}

fn current_change(cache: &mut Cache) -> &mut Change {
    match &mut cache.current_mut().action {
        Action::Change(change) => change,
        _ => unreachable!("the caller has looked at the action"),
    }
}
