//! Statements that write, each as a whole or not at all: under a savepoint inside `BEGIN`, and as a
//! transaction of its own outside.

use quorate::{Access, Committed, Index, Isolation};

use crate::context::Counters;
use crate::error::engine;
use crate::rowid::LastRow;
use crate::session::Done;
use crate::session::compile::prepare::{Action, Cache};
use crate::session::run::attempts::Attempts;
use crate::session::run::change::{Change, Changed, run_to_end};
use crate::syntax::OnViolation;
use crate::{Error, ErrorKind, Session, SqlValue, StatementKind};

impl Session {
    pub(crate) fn write_temporary(&mut self, values: &[SqlValue<'_>]) -> Result<Done, Error> {
        self.has_temporary = true;
        self.explicit.iter_mut().for_each(|explicit| explicit.has_written_temporary = true);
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
    ///
    /// `may_be_stale` says that it has begun the engine's transaction on a node that may lag. None
    /// if it wrote nothing and the node did lag; the node has caught up then.
    pub(crate) fn change(
        &mut self,
        values: &[SqlValue<'_>],
        may_be_stale: bool,
    ) -> Result<Option<Done>, Error> {
        if let Some(error) = self.explicit.as_ref().and_then(|it| it.cannot_write.clone()) {
            self.leave();
            return Err(engine(error));
        }
        let rowid_before = self.context.rowids.last.get();
        let mut result = self.change_atomically(values);
        if may_be_stale && let Some(snapshot) = self.unchecked_snapshot(result.as_ref().err()) {
            match self.is_behind(snapshot) {
                Ok(false) => {}
                Ok(true) => {
                    self.context.rowids.last.set(rowid_before);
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
        failure.map_or(Ok(Some((changed.returned, Some(changed.rows)))), Err)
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

    /// Gives the error of `OR FAIL` beside the result, as the rows before that error stay.
    pub(crate) fn change_atomically(
        &mut self,
        values: &[SqlValue<'_>],
    ) -> Result<(Changed, Option<Error>), Error> {
        let open = self.context.use_open()?;
        self.catch_up_savepoints(&open);
        if let Some((rows, returned)) = self.write_directly(open.transaction(), values) {
            let returned = Vec::from_iter(returned);
            return Ok((Changed { rows, returned, ..Changed::default() }, None));
        }
        self.note_read();
        self.join_sqlite()?;
        let savepoint = self.explicit.is_some().then(|| open.transaction().savepoint());
        let change = current_change(&mut self.cache);
        self.context.uncommitted.borrow_mut().begin_statement(open.transaction().writes());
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
            self.context.uncommitted.borrow_mut().end_statement(open.transaction().writes());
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
        if let Some(committed) = self.commit_engine()? {
            self.return_again(values, &mut changed, &committed);
        }
        Ok(changed)
    }

    /// Runs `RETURNING` again with the numbers that the commit gave. The statement has committed,
    /// so if that fails, the rows of the first run stand. The caller ends the transaction.
    pub(crate) fn return_again(
        &mut self,
        values: &[SqlValue<'_>],
        changed: &mut Changed,
        committed: &Committed,
    ) {
        if current_change(&mut self.cache).resolve(changed, committed)
            && self
                .enter(Access::ReadOnly, Isolation::Snapshot, &mut Attempts::default())
                .unwrap_or(false)
        {
            let change = current_change(&mut self.cache);
            // A time limit must not cost a committed statement its numbers.
            let check = self.context.interrupt.set_check(None);
            let _ = change.evaluate_returning(&self.context, values, changed);
            self.context.interrupt.set_check(check);
        }
    }

    pub(crate) fn count(&self, changed_rows: u64) {
        let Counters { changes, total_changes, .. } = &*self.context.counters;
        changes.set(Some(changed_rows as i64));
        total_changes.set(Some(total_changes.get().unwrap_or(0) + changed_rows as i64));
    }
}

fn current_change(cache: &mut Cache) -> &mut Change {
    match &mut cache.current_mut().action {
        Action::Change(change) => change,
        _ => unreachable!("the caller has looked at the action"),
    }
}
