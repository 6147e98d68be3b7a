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

use crate::error::engine;
use crate::rowid::LastRow;
use crate::session::compile::prepare::Action;
use crate::session::run::attempts::{Attempts, has_read_too_much, unconfirmed};
use crate::session::run::change::Changed;
use crate::value::OwnedRow;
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
    /// Nothing was written: the statement must wait, or the caller refused its commit.
    Declined,
}

/// The result of a statement, without the numbers that its commit gives.
#[derive(Debug)]
pub struct Incomplete {
    changed_rows: u64,
    /// The rows that `RETURNING` reads.
    written: Option<Vec<Written>>,
    returned: Vec<OwnedRow>,
    /// The error of `OR FAIL`, which is reported after the commit.
    failure: Option<Error>,
    last_row: LastRow,
    is_last_row_new: bool,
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
    /// The rowid of the last row that the statement's session has inserted.
    pub last_rowid: Option<i64>,
    /// That rowid differs from the one before the statement.
    pub is_last_rowid_new: bool,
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
    /// given. The caller has waited for the session's freshness.
    ///
    /// # Errors
    ///
    /// As [`Session::query`]; nothing was written. A conflict is not retried.
    pub fn write_deferred(
        &mut self,
        sql: &str,
        params: Params<'_>,
        is_fresh: bool,
        may_submit: impl FnOnce(&Transaction<'_>) -> Option<CommitOptions>,
    ) -> Result<Deferred, Error> {
        self.finish();
        if self.explicit.is_some() || turns::is_queued(&self.database) {
            return Ok(Deferred::Declined);
        }
        self.context.interrupt.clear();
        self.leave();
        let last_row_before = self.context.rowids.last.get();
        let deferred = with_standard_floats(|| self.defer(sql, params, is_fresh, may_submit));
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
        let mut changed = Changed {
            written: statement.written.map(Rc::new),
            returned: statement.returned,
            ..Changed::default()
        };
        let is_same_schema = |session: &Session| address(session) == statement.dictionary;
        if changed.written.is_some()
            && is_same_schema(self)
            && self.describe(sql).is_ok()
            && is_same_schema(self)
            && let Ok(values) = params.in_order(&self.cache.current().description.parameters)
        {
            self.note_statement();
            with_standard_floats(|| self.return_again(&values, &mut changed, committed));
            self.rollback_engine();
        }
        Ok(Completed {
            rows: Batch::of(changed.returned),
            changed_rows: statement.changed_rows,
            last_rowid: self.last_insert_rowid(),
            is_last_rowid_new: statement.is_last_row_new,
        })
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
            let values = self.bind(sql, params)?;
            if !matches!(self.cache.current().action, Action::Change(_)) {
                return Ok(Deferred::Declined);
            }
            let isolation = self.isolation_for(true, &attempts);
            if self.enter(Access::ReadWrite, isolation, &mut attempts)? {
                break values;
            }
        };
        self.follow_data(sql)?;
        let last_row_before = self.context.rowids.last.get();
        let result = self.change_atomically(&values);
        if self.may_miss_commits()
            && !is_fresh
            && self.unchecked_snapshot(result.as_ref().err()).is_some()
            && !self.writes_local_class()
        {
            return Ok(Deferred::Unconfirmed(Unconfirmed(result.err())));
        }
        let (changed, failure) = result?;
        let Some(options) = may_submit(self.context.use_open()?.transaction()) else {
            return Ok(Deferred::Declined);
        };
        let open = self.take_open().expect("the statement has just used it");
        let last_row = self.context.rowids.last.get();
        let statement = Incomplete {
            changed_rows: changed.rows,
            written: changed.written.map(Rc::unwrap_or_clone),
            returned: changed.returned,
            failure,
            last_row,
            is_last_row_new: last_row != last_row_before,
            dictionary: std::ptr::from_ref(open.transaction().dictionary()).addr(),
        };
        let (connection, submitted) = open.end(|it| it.commit_async(options));
        self.connection = Some(connection);
        Ok(Deferred::Submitted(submitted.map_err(engine)?, statement))
    }
}

/// A database keeps all its dictionaries, so no two have the same address.
fn address(session: &Session) -> usize {
    std::ptr::from_ref(session.database.dictionary()).addr()
}
