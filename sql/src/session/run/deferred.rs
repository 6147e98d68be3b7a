//! A single write whose commit the caller awaits, for drivers with an event loop. None of it is
//! public interface.
//!
//! The statement runs once, and waits for no other node and no turn. The session is free again as
//! soon as the commit is submitted, and any session of the database completes the statement. So a
//! thousand statements under way need one session. Retries with turns stay with
//! [`Session::query`].

use std::rc::Rc;

use quorate::forks::floats::with_standard_floats;
use quorate::{Access, CommitHandle, CommitOptions, Committed, FreshError, Transaction};

use crate::context::Open;
use crate::error::engine;
use crate::rowid::LastRow;
use crate::session::compile::prepare::Action;
use crate::session::run::attempts::{Attempts, has_read_too_much, unconfirmed};
use crate::session::run::change::Changed;
use crate::write::Written;
use crate::{Batch, Error, Params, Session, turns};

/// The state in which [`Session::write_deferred`] leaves a statement.
#[derive(Debug)]
#[allow(clippy::large_enum_variant, reason = "it is matched at once, and never stored")]
pub enum Deferred {
    /// Its commit is under way. Pass the outcome to [`Session::complete`].
    Submitted(CommitHandle, Incomplete),
    /// It wrote nothing, but this node may lack commits that would change that. Run it again after
    /// a linearizable read.
    Unconfirmed(Unconfirmed),
    /// Nothing was written: the statement must wait or needs more than its budget, or the caller
    /// refused its commit.
    Declined,
}

/// The result of a statement, without the numbers that its commit gives.
#[derive(Debug)]
pub struct Incomplete {
    changed_rows: u64,
    /// The rows that `RETURNING` reads.
    written: Option<Vec<Written>>,
    returned: Batch,
    /// The error of `OR FAIL`, which is reported after the commit.
    failure: Option<Error>,
    last_row: LastRow,
    has_inserted: bool,
    /// The address of the dictionary that `written` belongs to.
    dictionary: usize,
}

/// A statement that has committed.
#[derive(Debug)]
#[non_exhaustive]
pub struct Completed {
    /// The rows of `RETURNING`.
    pub rows: Batch,
    /// How many rows it has changed.
    pub changed_rows: u64,
    /// The rowid of the last row that the statement has inserted.
    pub last_rowid: Option<i64>,
}

/// The violated constraint of a statement that no commit checks, if there is one.
#[derive(Debug)]
pub struct Unconfirmed(Option<Error>);

impl Unconfirmed {
    /// The statement's error if the node could not catch up.
    pub fn into_error(self, why: FreshError) -> Error {
        self.0.unwrap_or_else(|| unconfirmed(why))
    }
}

#[doc(hidden)]
impl Session {
    /// Runs an INSERT, UPDATE or DELETE outside of `BEGIN`, and submits its commit if `may_submit`
    /// gives options for it. `is_fresh` says that the node has caught up since the statement was
    /// given. The caller has selected the statement, and has waited for the session's freshness.
    /// `may_block` is as in a [`Call`](crate::Call).
    ///
    /// # Errors
    ///
    /// As [`Session::query`]; nothing was written. A conflict is not retried.
    pub fn write_deferred(
        &mut self,
        sql: &str,
        params: Params<'_>,
        is_fresh: bool,
        may_block: bool,
        may_submit: impl FnOnce(&Transaction<'_>) -> Option<CommitOptions>,
    ) -> Result<Deferred, Error> {
        self.finish();
        if self.explicit.is_some() || turns::is_queued(&self.database) {
            return Ok(Deferred::Declined);
        }
        self.context.interrupt.clear();
        self.leave();
        let last_row_before = self.context.rowids.last.get();
        self.context.rowids.is_last_new.set(false);
        let deferred =
            self.within_budget(may_block, |it| it.defer(sql, params, is_fresh, may_submit));
        let deferred = deferred.map(|deferred| deferred.unwrap_or(Deferred::Declined));
        self.rows.clear();
        self.rollback_engine();
        self.context.rowids.last.set(last_row_before);
        self.pass_on_warning();
        match deferred {
            // Only `query` falls back to snapshot isolation.
            Err(error) if has_read_too_much(&error) => Ok(Deferred::Declined),
            deferred => deferred.inspect_err(|_| self.count(0)),
        }
    }

    /// Completes a statement of [`Session::write_deferred`] whose commit succeeded.
    ///
    /// # Errors
    ///
    /// The violated constraint of a statement with `OR FAIL`.
    pub fn complete(
        &mut self,
        sql: &str,
        params: Params<'_>,
        statement: Incomplete,
        committed: &Committed,
    ) -> Result<Completed, Error> {
        self.context.rowids.last.set(statement.last_row);
        self.context.rowids.settle(Some(committed));
        self.count(statement.changed_rows);
        if let Some(failure) = statement.failure {
            return Err(failure);
        }
        let last_rowid = self.last_insert_rowid().filter(|_| statement.has_inserted);
        let mut rows = statement.returned;
        let is_same_schema = |session: &Session| address(session) == statement.dictionary;
        if let Some(written) = statement.written
            && is_same_schema(self)
            && self.describe(sql).is_ok()
            && is_same_schema(self)
            && let Ok(values) = params.in_order(&self.cache.current().description.parameters)
        {
            self.note_statement();
            self.rows = rows;
            with_standard_floats(|| self.return_again(&values, &mut Rc::new(written), committed));
            self.rollback_engine();
            rows = std::mem::take(&mut self.rows);
        }
        Ok(Completed { rows, changed_rows: statement.changed_rows, last_rowid })
    }

    fn defer(
        &mut self,
        sql: &str,
        params: Params<'_>,
        is_fresh: bool,
        may_submit: impl FnOnce(&Transaction<'_>) -> Option<CommitOptions>,
    ) -> Result<Deferred, Error> {
        let mut attempts = Attempts::default();
        let values = loop {
            self.prepare_for(sql, params)?;
            let values = self.bind(params)?;
            if !matches!(self.cache.current().action, Action::Change(_)) {
                return Ok(Deferred::Declined);
            }
            let isolation = self.isolation_for(true, &values, &attempts);
            if self.enter(Access::ReadWrite, isolation, &mut attempts)? {
                break values;
            }
        };
        self.follow_data(sql)?;
        let mut changed = Changed::default();
        let result = self.change_atomically(&values, &mut changed);
        if self.may_miss_commits()
            && !is_fresh
            && self.unchecked_snapshot(result.as_ref().err()).is_some()
            && !self.writes_local_class()
        {
            return Ok(Deferred::Unconfirmed(Unconfirmed(result.err())));
        }
        result?;
        let Some(options) = may_submit(self.context.use_open()?.transaction()) else {
            return Ok(Deferred::Declined);
        };
        let mut open = self.take_open().expect("the statement has just used it");
        let statement = Incomplete {
            changed_rows: changed.rows,
            written: changed.written.map(Rc::unwrap_or_clone),
            returned: std::mem::take(&mut self.rows),
            failure: changed.failure,
            last_row: self.context.rowids.last.get(),
            has_inserted: self.context.rowids.is_last_new.get(),
            dictionary: std::ptr::from_ref(open.transaction().dictionary()).addr(),
        };
        let submitted = Open::own(&mut open)
            .with_transaction(|it| it.take().expect("it was open").commit_async(options));
        self.close(open);
        Ok(Deferred::Submitted(submitted.map_err(engine)?, statement))
    }
}

/// A database keeps all its dictionaries, so no two have the same address.
fn address(session: &Session) -> usize {
    std::ptr::from_ref(session.database.dictionary()).addr()
}
