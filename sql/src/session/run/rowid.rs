//! How a program learns the rowid of an inserted row. [`crate::rowid`] keeps track of it.

use std::sync::{Arc, OnceLock};

use quorate::Handle;

use crate::rowid::{LastRow, unless_refused};
use crate::{Error, Session};

/// A row that has no rowid yet, from [`Session::awaited_row`]. [`Session::rowid_of`] gives that,
/// also after other inserts and after the commit.
#[derive(Clone, Debug)]
pub struct AwaitedRow {
    handle: Handle,
    rowid: Arc<OnceLock<i64>>,
}

impl PartialEq for AwaitedRow {
    fn eq(&self, other: &AwaitedRow) -> bool {
        self.handle == other.handle
    }
}

impl Session {
    /// The rowid of the last inserted row: its integer key or autoid, else its place. None before
    /// any insert, and for a place until the commit. An autoid is taken now if it must be, which
    /// may block for a commit; [`Session::rowid_of`] gives the error if that fails.
    pub fn last_insert_rowid(&self) -> Option<i64> {
        match self.context.rowids.last.get() {
            LastRow::None => None,
            LastRow::Known(rowid) => Some(rowid),
            LastRow::Awaited(handle) => self.idle_autoid(handle).ok()?,
        }
    }

    /// The last inserted row, if it has no rowid yet. Never blocks: it is for a driver that cannot
    /// know whether the application will need the number.
    pub fn awaited_row(&self) -> Option<AwaitedRow> {
        let LastRow::Awaited(handle) = self.context.rowids.last.get() else { return None };
        let (mut awaited, rowid) = (self.context.rowids.awaited.borrow_mut(), Arc::default());
        if awaited.len() == awaited.capacity() {
            awaited.retain(|(_, slot)| slot.strong_count() > 0);
            let kept = awaited.len();
            awaited.reserve(kept); // so that the next pass is as far off as this one was long
        }
        awaited.push((handle, Arc::downgrade(&rowid)));
        Some(AwaitedRow { handle, rowid })
    }

    /// The rowid of a row, as [`Session::last_insert_rowid`] would have given it. None also if the
    /// row was deleted or rolled back before it got one.
    ///
    /// # Errors
    ///
    /// No block of autoids could be reserved. The transaction continues.
    pub fn rowid_of(&self, row: &AwaitedRow) -> Result<Option<i64>, Error> {
        if row.rowid().is_none()
            && let Some(autoid) = unless_refused(self.idle_autoid(row.handle))?
        {
            row.rowid.get_or_init(|| autoid);
        }
        Ok(row.rowid())
    }

    /// [`Context::early_autoid`](crate::context::Context::early_autoid) between statements.
    fn idle_autoid(&self, handle: Handle) -> Result<Option<i64>, quorate::Error> {
        let autoid = self.context.early_autoid(handle);
        self.context.pause();
        autoid
    }
}

impl AwaitedRow {
    /// Its rowid, if the commit or [`Session::rowid_of`] has given it by now.
    pub fn rowid(&self) -> Option<i64> {
        self.rowid.get().copied()
    }
}
