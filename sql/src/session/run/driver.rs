//! What a driver for another language needs to be fast: a statement in one call, and notes that
//! stay with its compiled form. None of it is public interface.

use std::any::Any;

use quorate::Transaction;
use quorate::forks::floats::with_standard_floats;

use crate::direct::Direct;
use crate::session::compile::prepare::Prepared;
use crate::{Batch, Carried, Description, Error, ErrorKind, Params, Rows, Session};

/// What the session keeps beside a compiled statement.
#[derive(Default)]
pub(crate) struct Kept {
    pub(crate) direct: Option<Direct>,
    /// Its last run went beyond the budget, so the next one is not tried.
    pub(crate) was_long: bool,
    note: Option<Box<dyn Any + Send + Sync>>,
}

impl Kept {
    #[cold]
    fn make_note<T: Any + Send + Sync>(&mut self, make: impl FnOnce() -> T) {
        self.note = Some(Box::new(make()));
    }
}

/// How [`Session::call`] runs a statement.
#[derive(Clone, Copy, Debug, Default)]
pub struct Call<'t> {
    /// Without this the statement is tried, with a budget of some hundred rows and a small commit.
    pub may_block: bool,
    /// A query stops after about so many rows, and [`Session::resume`] gives the others.
    pub most: Option<usize>,
    /// The application's transaction, as for [`Session::query_in`].
    pub lent: Option<&'t Transaction<'t>>,
}

/// A statement that [`Session::call`] has run.
#[derive(Clone, Copy, Debug)]
#[non_exhaustive]
pub struct Ran {
    /// As [`Rows::changed_rows`].
    pub changed_rows: Option<u64>,
    /// [`Session::last_insert_rowid`] is that of a row which this statement has inserted.
    pub has_inserted: bool,
    /// The query may have more rows.
    pub goes_on: bool,
}

#[doc(hidden)]
impl Session {
    /// Makes a statement the current one, if that needs no compiling.
    #[inline]
    pub fn select(&mut self, sql: &str) -> bool {
        self.finish();
        !self.is_stale && self.has_current_tables() && self.cache.select(sql)
    }

    /// Runs the statement that was just selected or described, and puts its rows in place of those
    /// in `rows`. The driver has waited for the session's freshness.
    ///
    /// None if the statement was tried and needs more than its budget. Nothing was done then.
    #[inline]
    pub fn call(
        &mut self,
        sql: &str,
        params: Params<'_>,
        call: Call<'_>,
        rows: &mut Batch,
    ) -> Result<Option<Ran>, Error> {
        let ran = self.within_budget(call.may_block, |session| {
            let changed_rows = match call.lent {
                Some(transaction) => session.borrow(transaction, sql, params)?,
                None => session.run(sql, params, true)?,
            };
            let goes_on = session.gather(call.most, true)?;
            rows.take_from(&mut session.rows);
            let has_inserted = session.context.rowids.is_last_new.get() && changed_rows.is_some();
            Ok(Ran { changed_rows, has_inserted, goes_on })
        });
        self.rows.clear();
        self.context.pause();
        self.pass_on_warning();
        ran
    }

    /// Says that a small commit waits for no disk and no other process, so a budget covers it.
    pub fn set_quick_commits(&mut self) {
        self.has_quick_commits = true;
    }

    /// The note of the statement that was just selected, described or run.
    #[inline]
    pub fn note<T: Any + Send + Sync>(
        &mut self,
        make: impl FnOnce(&Description, &quorate::Dictionary) -> T,
    ) -> &T {
        let Prepared { kept, description, .. } = self.cache.current_mut();
        if kept.note.is_none() {
            kept.make_note(|| make(description, self.database.dictionary()));
        }
        kept.note.as_ref().and_then(|note| note.downcast_ref()).expect("a session has one driver")
    }

    /// Rolls back a transaction that has only read, and forgets all but the compiled statements.
    /// False if a new session would still differ from it.
    pub fn renew(&mut self) -> bool {
        self.finish();
        self.isolation = None;
        self.last_commit = None;
        // A statement may warn only when it is compiled.
        !self.has_warned
            && !self.has_temporary
            && self.wants_foreign_keys
            && (self.explicit.is_none() || self.end(false).is_ok())
            && self.take_over(Carried::default()).is_ok()
    }

    /// How many rows the session's statements have read, for tests of the planner.
    pub fn rows_read(&self) -> u64 {
        self.context.rows_read.get()
    }

    /// True while a query runs without SQLite's machine, for tests.
    pub fn is_running_directly(&self) -> bool {
        self.running.is_some()
    }

    /// The rows that [`Rows::into_batch`] has left. Any other statement ends them.
    pub fn resume(&mut self) -> Result<Rows<'_>, Error> {
        if !self.is_streaming {
            return Err(Error::new(ErrorKind::Internal, "the query has ended; run it again"));
        }
        Ok(Rows::new(self, None))
    }

    /// Has the wait for a commit call `check` every 20 ms. True leaves the commit in doubt.
    pub fn set_commit_check(&mut self, check: impl FnMut() -> bool + Send + 'static) {
        self.commit_check = Some(Box::new(check));
    }
}

impl Session {
    /// Does the work of the current statement. None if that was tried, and has given up.
    #[inline]
    pub(crate) fn within_budget<R>(
        &mut self,
        may_block: bool,
        work: impl FnOnce(&mut Session) -> Result<R, Error>,
    ) -> Result<Option<R>, Error> {
        if !may_block && self.cache.current().kept.was_long {
            return Ok(None);
        }
        self.context.interrupt.begin_budget(!may_block);
        let result = with_standard_floats(|| work(self));
        let was_trying = self.context.interrupt.stop_trying();
        if let Some(prepared) = self.cache.current_if_any() {
            prepared.kept.was_long = self.context.interrupt.is_long();
        }
        match result {
            Err(error) if was_trying && error.kind() == ErrorKind::Interrupted => {
                self.finish();
                self.leave();
                Ok(None)
            }
            result => result.map(Some),
        }
    }
}

#[doc(hidden)]
impl Error {
    /// A driver's refusal of a parameter.
    pub fn parameter(message: String) -> Error {
        Error::new(ErrorKind::Parameter, message)
    }
}
