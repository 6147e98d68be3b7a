//! Statements that write, each as a whole or not at all: under a savepoint inside `BEGIN`, and as a
//! transaction of its own outside.

use quorate::{Access, Committed, Index, Isolation};

use crate::context::Counters;
use crate::direct::{Direct, Wrote};
use crate::error::engine;
use crate::rowid::LastRow;
use crate::session::Done;
use crate::session::compile::prepare::{Action, Cache};
use crate::session::run::attempts::Attempts;
use crate::session::run::change::{Change, Changed, Returned, Situation, run_to_end};
use crate::syntax::OnViolation;
use crate::{Batch, Error, ErrorKind, Session, SqlValue, StatementKind};

impl Session {
    pub(crate) fn write_temporary(&mut self, values: &[SqlValue<'_>]) -> Result<Done, Error> {
        self.has_temporary = true;
        self.explicit.iter_mut().for_each(|explicit| explicit.has_written_temporary = true);
        let prepared = self.cache.current_mut();
        let defines = prepared.description.kind == StatementKind::Schema;
        let Action::Temporary { statement, is_insert, is_upsert } = &mut prepared.action else {
            unreachable!("the caller has looked at the action")
        };
        let (is_insert, is_upsert) = (*is_insert, *is_upsert);
        let rowid_before = self.main.connection.last_insert_rowid();
        let result = run_to_end(&self.context, statement, values, &mut self.rows);
        self.leave();
        result?;
        if defines {
            self.is_stale = true;
            self.explicit.iter_mut().for_each(|explicit| explicit.has_defined_temporary = true);
            return Ok(None);
        }
        let changed_rows = self.main.connection.changes();
        let rowid = self.main.connection.last_insert_rowid();
        if is_insert && changed_rows > 0 && (!is_upsert || rowid != rowid_before) {
            self.context.rowids.note_insert(LastRow::Known(rowid));
        }
        self.count(changed_rows);
        Ok(Some(changed_rows))
    }

    /// Runs an INSERT, UPDATE or DELETE as a whole or not at all, and commits outside of `BEGIN`.
    ///
    /// `may_be_stale` says that it has begun the engine's transaction on a node that may lag. None
    /// if it wrote nothing and the node did lag; the node has caught up then.
    pub(crate) fn change(
        &mut self,
        values: &[SqlValue<'_>],
        may_be_stale: bool,
    ) -> Result<Option<u64>, Error> {
        if let Some(error) = self.explicit.as_ref().and_then(|it| it.cannot_write.clone()) {
            self.leave();
            return Err(engine(error));
        }
        let rowid_before = self.context.rowids.last.get();
        let mut changed = Changed::default();
        let mut result = self.change_atomically(values, &mut changed);
        if may_be_stale && let Some(snapshot) = self.unchecked_snapshot(result.as_ref().err()) {
            match self.is_behind(snapshot) {
                Ok(false) => {}
                Ok(true) => {
                    self.context.rowids.restore(rowid_before);
                    self.rollback_engine();
                    return Ok(None);
                }
                Err(error) => {
                    self.rollback_engine();
                    result = result.and(Err(error));
                }
            }
        }
        if self.explicit.is_none() {
            result = result.and_then(|()| self.commit_change(values, &mut changed));
            self.rollback_engine();
        }
        if let Err(error) = result {
            self.context.rowids.restore(rowid_before);
            // A statement that gives up runs again, and may ask for `changes()`.
            if !self.context.interrupt.is_trying() || error.kind() != ErrorKind::Interrupted {
                self.count(0);
            }
            return Err(self.end_if_interrupted(error));
        }
        self.count(changed.rows);
        changed.failure.map_or(Ok(Some(changed.rows)), Err)
    }

    /// The snapshot of a statement whose result depends on rows, and that no commit will check.
    pub(crate) fn unchecked_snapshot(&self, error: Option<&Error>) -> Option<Index> {
        let open = self.context.open.borrow();
        let transaction = open.as_ref()?.transaction();
        let is_unchecked = match error {
            Some(error) => error.kind() == ErrorKind::Constraint,
            None => transaction.writes() == 0,
        };
        is_unchecked.then(|| transaction.snapshot())
    }

    /// Runs the current write in the open transaction. After an error none of its rows is written,
    /// or else the transaction is a single statement's, which the caller rolls back.
    pub(crate) fn change_atomically(
        &mut self,
        values: &[SqlValue<'_>],
        changed: &mut Changed,
    ) -> Result<(), Error> {
        let open = self.context.use_open()?;
        let transaction = open.transaction();
        self.catch_up_savepoints(&open);
        let situation = Situation {
            context: &self.context,
            transaction,
            is_inside: self.explicit.is_some(),
            may_add: self.explicit.as_ref().is_none_or(|explicit| explicit.may_add()),
        };
        let (change, direct) = current_change(&mut self.cache);
        let result = change.run(direct, situation, values, (changed, &mut self.rows));
        if let Some(explicit) = &mut self.explicit {
            match result {
                Ok(Wrote::Inserted) => {}
                Ok(Wrote::Added(handle)) => explicit.added.push(handle),
                Ok(Wrote::AfterReading) | Err(_) => explicit.has_read = true,
            }
        }
        drop(open);
        let Err(error) = result else { return Ok(()) };
        match changed.on_violation {
            _ if error.kind() != ErrorKind::Constraint => Err(error),
            OnViolation::Fail => {
                changed.failure = Some(error);
                Ok(())
            }
            OnViolation::Rollback if self.explicit.is_some() => self.end(false).and(Err(error)),
            _ => Err(error),
        }
    }

    #[inline]
    fn commit_change(
        &mut self,
        values: &[SqlValue<'_>],
        changed: &mut Changed,
    ) -> Result<(), Error> {
        self.commit_engine(|session, committed| {
            if let Some(written) = &mut changed.written {
                session.context.interrupt.stop_trying();
                session.return_again(values, written, committed);
            }
        })
    }

    /// Runs `RETURNING` again with the numbers that the commit gave. The statement has committed,
    /// so if that fails, the rows of the first run stand. The caller ends the transaction.
    #[inline(never)]
    pub(crate) fn return_again(
        &mut self,
        values: &[SqlValue<'_>],
        written: &mut Returned,
        committed: &Committed,
    ) {
        let (change, direct) = current_change(&mut self.cache);
        let needs_sqlite = direct.is_none();
        if !change.resolve(written, committed) {
            return;
        }
        let mut enter =
            || self.enter(Access::ReadOnly, Isolation::Snapshot, &mut Attempts::default());
        if needs_sqlite && !enter().unwrap_or(false) {
            return;
        }
        let (change, direct) = current_change(&mut self.cache);
        // A time limit must not cost a committed statement its numbers.
        let check = self.context.interrupt.set_check(None);
        let mut rows = Batch::default();
        if change.evaluate_returning(direct, &self.context, values, (written, &mut rows)).is_ok() {
            self.rows = rows;
        }
        self.context.interrupt.set_check(check);
    }

    #[inline]
    pub(crate) fn count(&self, changed_rows: u64) {
        let Counters { changes, total_changes, .. } = &*self.context.counters;
        changes.set(Some(changed_rows as i64));
        total_changes.set(Some(total_changes.get().unwrap_or(0) + changed_rows as i64));
    }
}

#[inline]
fn current_change(cache: &mut Cache) -> (&mut Change, Option<&Direct>) {
    let prepared = cache.current_mut();
    match &mut prepared.action {
        Action::Change(change) => (change, prepared.kept.direct.as_ref()),
        _ => unreachable!("the caller has looked at the action"),
    }
}
