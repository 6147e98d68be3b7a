//! The rowid of the last inserted row, also while its transaction is open.
//!
//! An integer key is known at once, and a place only after the commit. An autoid is asked for when
//! the program reads it, so that a program that never does reserves no numbers.

use std::cell::{Cell, RefCell};
use std::sync::{OnceLock, Weak};

use quorate::schema::ClassId;
use quorate::{Committed, Handle};

use crate::Error;

/// The last inserted row of a session.
#[derive(Clone, Copy, Debug, Default, PartialEq)]
pub(crate) enum LastRow {
    #[default]
    None,
    Known(i64),
    /// A record of the open transaction.
    Awaited(Handle),
}

/// See the module.
#[derive(Default)]
pub(crate) struct Rowids {
    pub(crate) last: Cell<LastRow>,
    /// The rows of the open transaction for which the program has an `AwaitedRow`.
    pub(crate) awaited: RefCell<Vec<(Handle, Weak<OnceLock<i64>>)>>,
    /// The records that a statement updates or deletes in a lent transaction.
    pub(crate) touched: RefCell<Vec<Handle>>,
    pub(crate) notes_touched: Cell<bool>,
    /// The class that the statement has emptied. Only its new records are in `touched`.
    pub(crate) emptied: Cell<Option<ClassId>>,
    /// The running statement has set `last`.
    pub(crate) is_last_new: Cell<bool>,
    /// The classes with an autoid into which SQL has inserted in the open transaction.
    pub(crate) with_new_rows: RefCell<Vec<ClassId>>,
}

impl Rowids {
    #[inline]
    pub(crate) fn touch(&self, handle: Handle) {
        if self.notes_touched.get() {
            self.touched.borrow_mut().push(handle);
        }
    }

    #[inline]
    pub(crate) fn note_insert(&self, row: LastRow) {
        self.last.set(row);
        self.is_last_new.set(true);
    }

    /// The statement was undone.
    pub(crate) fn restore(&self, last: LastRow) {
        self.last.set(last);
        self.is_last_new.set(false);
    }

    /// The transaction has ended: with this commit, or without one.
    #[inline]
    pub(crate) fn settle(&self, committed: Option<&Committed>) {
        let lasting = |handle| {
            let place = || committed?.resolve(handle).map(|lasting| lasting.id);
            committed?.autoid(handle).or_else(place).map(|rowid| rowid as i64)
        };
        if let LastRow::Awaited(handle) = self.last.get() {
            self.last.set(lasting(handle).map_or(LastRow::None, LastRow::Known));
        }
        if self.awaited.borrow().is_empty() {
            return;
        }
        for (handle, slot) in self.awaited.take() {
            if let (Some(slot), Some(rowid)) = (slot.upgrade(), lasting(handle)) {
                slot.get_or_init(|| rowid);
            }
        }
    }
}

/// While a node of an older release is in the cluster, a pending autoid reads as NULL, as there.
pub(crate) fn unless_refused<T: Default>(result: Result<T, quorate::Error>) -> Result<T, Error> {
    match result {
        Err(quorate::Error::AutoidRefused { .. }) => Ok(T::default()),
        result => Ok(result?),
    }
}
