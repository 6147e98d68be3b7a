//! The state that a session shares with the callbacks of its virtual tables.

pub(crate) mod functions;

use std::cell::{Cell, OnceCell, RefCell};
use std::rc::Rc;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicI64, Ordering};

use quorate::{Client, Connection, Handle, Transaction};

use crate::connection_cell::ConnectionCell;
use crate::error::engine;
use crate::interrupt::Interrupt;
use crate::rowid::{LastRow, Rowids};
use crate::write::Written;
use crate::{Error, ErrorKind};

/// The transaction in which statements run.
pub(crate) enum Open {
    /// A session keeps this between its transactions, so that it begins one without an allocation.
    Own(ConnectionCell),
    /// The program's, for one statement; see `session::lent`.
    Lent(&'static Transaction<'static>),
}

impl Open {
    /// It has no transaction yet.
    pub(crate) fn new(connection: Connection) -> Rc<Open> {
        Rc::new(Open::Own(ConnectionCell::new(connection)))
    }

    #[inline]
    pub(crate) fn transaction(&self) -> &Transaction<'_> {
        match self {
            Open::Own(own) => own.transaction().expect("only an open transaction is shared"),
            Open::Lent(transaction) => transaction,
        }
    }

    /// The cell, to begin or end its transaction.
    #[inline]
    pub(crate) fn own(open: &mut Rc<Open>) -> &mut ConnectionCell {
        match Rc::get_mut(open).expect("statements are reset before their transaction ends") {
            Open::Own(own) => own,
            Open::Lent(_) => unreachable!("only its lender ends a transaction"),
        }
    }
}

#[derive(Default)]
pub(crate) struct Context {
    /// Set if a node runs the session for one of its clients.
    pub(crate) client: OnceCell<Client>,
    /// By their names, for [`STORED`](crate::tables::STORED).
    pub(crate) tables: RefCell<foldhash::HashMap<String, Rc<crate::tables::Table>>>,
    /// Cursors hold it too, and end before the transaction does.
    pub(crate) open: RefCell<Option<Rc<Open>>>,
    /// True once a statement has read or written a class in the open transaction.
    pub(crate) is_used: Cell<bool>,
    /// The error of a callback. SQLite could only pass on its text.
    pub(crate) failure: RefCell<Option<Error>>,
    /// The rows that `RETURNING` reads.
    pub(crate) written: RefCell<Rc<Vec<Written>>>,
    /// How many rows the cursors have read by scans and by indexes of values.
    pub(crate) rows_read: Rc<Cell<u64>>,
    /// A cursor's warning, which the session gives after the statement.
    pub(crate) warning: Rc<Cell<Option<String>>>,
    /// In the running statement, the right side of an `IN` may have a collation.
    pub(crate) has_collate: Cell<bool>,
    /// A temporary view or table of the session has said `COLLATE`, and any statement may use that.
    pub(crate) has_defined_collate: Cell<bool>,
    /// The running statement may compare text with a column of numeric affinity that holds text.
    pub(crate) has_numeric_text: Cell<bool>,
    /// SQLite has asked for a plan for a class.
    pub(crate) is_planned: Cell<bool>,
    /// Beside a file in UTF-16, SQLite orders text in another way than the indexes do.
    pub(crate) is_utf16: Cell<bool>,
    pub(crate) planning: RefCell<crate::plan::Planning>,
    pub(crate) uncommitted: RefCell<crate::uncommitted::Uncommitted>,
    pub(crate) interrupt: Arc<Interrupt>,
    pub(crate) counters: Arc<Counters>,
    pub(crate) rowids: Rowids,
    /// `RETURNING` is being evaluated, and will be again with the autoids that the commit gives.
    pub(crate) returns_again: Cell<bool>,
    /// The running statement names no autoid. SQLite still asks for rowids to merge an `OR`.
    pub(crate) ignores_autoids: Cell<bool>,
}

impl Context {
    /// True if a pending autoid that the running statement reads must be given now.
    #[inline]
    pub(crate) fn needs_autoids(&self) -> bool {
        !self.returns_again.get() && !self.ignores_autoids.get()
    }

    /// The transaction, for a statement that reads or writes a class.
    #[inline(always)]
    pub(crate) fn use_open(&self) -> Result<Rc<Open>, Error> {
        self.is_used.set(true);
        self.with_idle(|transaction| transaction.resume()).transpose().map_err(engine)?;
        let none = || Error::new(ErrorKind::Internal, "a table was used outside of a transaction");
        self.open.borrow().clone().ok_or_else(none)
    }

    /// The error of a callback, if that has ended a statement of SQLite with this `error`.
    pub(crate) fn cause_of(&self, error: Error) -> Error {
        // Without memory for a value, SQLite gives a callback NULL, which may be refused as such.
        self.failure.take().filter(|_| error.kind() != ErrorKind::Memory).unwrap_or(error)
    }

    /// Lets the database take the snapshot away until a statement uses it again.
    #[inline]
    pub(crate) fn pause(&self) {
        self.with_idle(|transaction| transaction.pause());
    }

    /// Runs `work` on the open transaction, unless a statement is using it.
    #[inline]
    pub(crate) fn with_idle<R>(&self, work: impl FnOnce(&mut Transaction<'_>) -> R) -> Option<R> {
        self.with_own(|transaction| transaction.as_mut().map(work))?
    }

    /// The same with the transaction's place, from which a commit takes it.
    #[inline(always)]
    pub(crate) fn with_own<R>(
        &self,
        work: impl FnOnce(&mut Option<Transaction<'_>>) -> R,
    ) -> Option<R> {
        let mut open = self.open.try_borrow_mut().ok()?;
        let Open::Own(open) = Rc::get_mut(open.as_mut()?)? else { return None };
        Some(open.with_transaction(work))
    }

    /// The autoid of a new record of the open transaction, which takes one now if it must. None if
    /// the record is gone, or its class has no autoid.
    pub(crate) fn early_autoid(&self, handle: Handle) -> Result<Option<i64>, quorate::Error> {
        self.with_idle(|transaction| transaction.resume()).transpose()?;
        let Some(open) = self.open.borrow().clone() else { return Ok(None) };
        let autoid = match open.transaction().autoid(handle) {
            Err(quorate::Error::Gone(_)) => None,
            result => result?.map(|autoid| autoid as i64),
        };
        if let (LastRow::Awaited(last), Some(autoid)) = (self.rowids.last.get(), autoid)
            && last == handle
        {
            self.rowids.last.set(LastRow::Known(autoid));
        }
        Ok(autoid)
    }

    /// The result of the SQL function `last_insert_rowid()`.
    pub(crate) fn last_insert_rowid(&self) -> Result<i64, Error> {
        match self.rowids.last.get() {
            LastRow::None => Ok(0),
            LastRow::Known(rowid) => Ok(rowid),
            LastRow::Awaited(handle) => self.early_autoid(handle)?.ok_or_else(|| {
                Error::refused(
                    "last_insert_rowid() is not known: the last insert was rolled back, or its \
                     table has no integer key, so the rowid is assigned at commit. Declare an \
                     INTEGER PRIMARY KEY, or commit first",
                )
            }),
        }
    }
}

/// The results of the SQL functions with these names.
#[derive(Default)]
pub(crate) struct Counters {
    pub(crate) changes: Counter,
    pub(crate) total_changes: Counter,
}

/// A number or none. Atomic only because SQL functions must be `Send`.
#[derive(Default)]
pub(crate) struct Counter(AtomicI64, AtomicBool);

impl Counter {
    pub(crate) fn get(&self) -> Option<i64> {
        self.1.load(Ordering::Relaxed).then(|| self.0.load(Ordering::Relaxed))
    }

    pub(crate) fn set(&self, value: Option<i64>) {
        self.0.store(value.unwrap_or(0), Ordering::Relaxed);
        self.1.store(value.is_some(), Ordering::Relaxed);
    }
}
