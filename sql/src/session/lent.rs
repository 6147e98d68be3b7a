//! Statements in a transaction of the program's, beside its use of records.
#![allow(unsafe_code)] // SQLite's callbacks cannot carry the lifetime of a borrow

use std::rc::Rc;

use quorate::forks::floats::with_standard_floats;
use quorate::{Handle, Transaction};

use crate::context::Open;
use crate::rowid::{LastRow, unless_refused};
use crate::session::Done;
use crate::session::compile::prepare::{Action, Cache};
use crate::session::transaction::Explicit;
use crate::syntax::OnViolation;
use crate::{Error, ErrorKind, Params, Rows, Session};

/// Takes the transaction out of the session again, also after a panic.
struct Loan<'s>(&'s mut Session, Rc<Open>);

impl Drop for Loan<'_> {
    fn drop(&mut self) {
        let Loan(session, open) = self;
        session.finish();
        session.context.open.take();
        if Rc::strong_count(open) > 1 {
            session.cache = Cache::default(); // closes the cursors that a panic has left
        }
        session.explicit = None;
        session.context.uncommitted.borrow_mut().lower_to(0);
        session.context.rowids.with_new_rows.borrow_mut().clear();
        session.context.rowids.settle(None);
        session.context.rowids.notes_touched.set(false);
    }
}

impl Session {
    /// Runs a query, INSERT, UPDATE or DELETE in the application's transaction, and collects its
    /// rows. The statement sees that transaction's writes, and commits or rolls back with it. The
    /// transaction must not be paused.
    ///
    /// # Errors
    ///
    /// As [`Session::query`]; the transaction continues. Other statements are refused, and so is a
    /// session inside `BEGIN`. [`ErrorKind::Conflict`] if the schema has changed since the
    /// transaction began.
    pub fn query_in<'p>(
        &mut self,
        transaction: &Transaction<'_>,
        sql: &str,
        params: impl Into<Params<'p>>,
    ) -> Result<Rows<'_>, Error> {
        let changed_rows = self.borrow(transaction, sql, params.into())?;
        Ok(Rows::new(self, changed_rows))
    }

    /// As [`Session::query_in`], and gives the number of changed rows.
    pub fn execute_in<'p>(
        &mut self,
        transaction: &Transaction<'_>,
        sql: &str,
        params: impl Into<Params<'p>>,
    ) -> Result<u64, Error> {
        Ok(self.borrow(transaction, sql, params.into())?.unwrap_or(0))
    }

    /// The records that the last [`Session::query_in`] may have updated or deleted.
    #[doc(hidden)]
    pub fn take_touched(&mut self) -> Vec<Handle> {
        self.context.rowids.touched.take()
    }

    /// The class that it has emptied. [`Session::take_touched`] has only its new records.
    #[doc(hidden)]
    pub fn take_emptied(&mut self) -> Option<quorate::schema::ClassId> {
        self.context.rowids.emptied.take()
    }

    pub(crate) fn borrow(
        &mut self,
        transaction: &Transaction<'_>,
        sql: &str,
        params: Params<'_>,
    ) -> Result<Done, Error> {
        self.finish();
        self.take_touched();
        self.take_emptied();
        if self.explicit.is_some() {
            let message = "statement not run: the session has its own open transaction. Commit or \
                           roll it back first";
            return Err(Error::new(ErrorKind::Transaction, message));
        }
        self.leave();
        self.refresh()?;
        if !self.tables.are_of(transaction.dictionary()) {
            let message = "statement not run: the schema has changed since the transaction began, \
                           or the transaction belongs to another database. Begin a new transaction";
            return Err(Error::new(ErrorKind::Conflict, message));
        }
        // SAFETY: only the context and the cursors of running statements hold the reference, and
        // `Open::transaction` shortens both lifetimes again. `Loan` ends all of these before this
        // call returns, and the rows are copies.
        let lent = unsafe { &*std::ptr::from_ref(transaction).cast::<Transaction<'static>>() };
        let loan = Loan(self, Rc::new(Open::Lent(lent)));
        loan.0.context.open.replace(Some(Rc::clone(&loan.1)));
        loan.0.explicit = Some(Explicit::lent(transaction.access()));
        with_standard_floats(|| loan.0.run_lent(sql, params))
    }

    fn run_lent(&mut self, sql: &str, params: Params<'_>) -> Result<Done, Error> {
        self.context.is_used.set(true);
        self.context.rowids.notes_touched.set(true);
        self.describe(sql)?;
        let fits = match &self.cache.current().action {
            Action::Change(change) => change.on_violation != OnViolation::Rollback,
            Action::Control(_) | Action::Define | Action::Temporary { .. } => false,
            _ => true,
        };
        if !fits {
            return Err(Error::refused(
                "statement not run: an object transaction accepts only queries, and INSERT, UPDATE \
                 and DELETE on classes without OR ROLLBACK. Run the statement outside the \
                 transaction",
            ));
        }
        let changed_rows = self.run(sql, params, true)?;
        self.gather(None, true)?;
        self.pass_on_warning();
        if let LastRow::Awaited(handle) = self.context.rowids.last.get() {
            // The session never hears of the commit. The row is inserted also without its number.
            if let Err(error) = unless_refused(self.context.early_autoid(handle)) {
                self.warn(&format!("the new row gets its autoid only at the commit: {error}"));
            }
        }
        Ok(changed_rows)
    }
}
