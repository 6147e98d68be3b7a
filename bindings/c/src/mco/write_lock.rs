//! The writers of a standalone database take turns, because their programs have no retry loops.
//!
//! The threads of this process queue here. If the database is shared, the first of them then takes
//! the write lock that all processes have in common, also those in Python.

use std::sync::OnceLock;
use std::time::Duration;

use quorate::forks::locks::{Condvar, Mutex};
use quorate::{ConnectionSlot, Database, OwnerSlots, SlotError, SlotRequest, SlotTable};

use super::codes::{E_NOINSTANCE, E_TRANSACT, refused};
use crate::results::{Answer, Failure};

/// How long a process that detaches waits until the owner knows that it holds no lock.
const LAST_WORDS: Duration = Duration::from_secs(1);

thread_local! {
    static THREAD: u8 = const { 0 };
}

pub(super) struct WriteLock {
    pub(super) is_used: bool,
    /// The address of its thread's `THREAD`.
    holder: Mutex<Option<usize>>,
    passed: Condvar,
    /// Serves all connections of this process. It is not counted, since each process in C has its
    /// own limit of connections.
    slot: OnceLock<ConnectionSlot>,
}

impl WriteLock {
    pub(super) fn new(is_used: bool) -> WriteLock {
        WriteLock {
            is_used,
            holder: Mutex::new(None),
            passed: Condvar::new(),
            slot: OnceLock::new(),
        }
    }

    pub(super) fn at_owner(database: &Database) -> Answer<WriteLock> {
        match OwnerSlots::of(database).map(|slots| slots.take(false)) {
            Some(Ok((slot, welcome))) if welcome.has_write_lock => {
                Ok(WriteLock { slot: slot.into(), ..WriteLock::new(true) })
            }
            None | Some(Ok(_) | Err(SlotError::NoTable)) => Ok(WriteLock::new(false)),
            Some(Err(why)) => Err(lost(&why)),
        }
    }

    pub(super) fn offer(&self, database: &Database) {
        if !database.is_private() {
            let table = SlotTable::new(usize::MAX, true);
            table.offer(database, None);
            self.slot.get_or_init(|| table.take(false).expect("a new table has room").0);
        }
    }

    /// Waits for the write lock. False if this database has none.
    pub(super) fn take(&self) -> Answer<bool> {
        if !self.is_used {
            return Ok(false);
        }
        let this = Some(THREAD.with(|own| std::ptr::from_ref(own).addr()));
        let mut holder = self.holder.lock();
        while holder.is_some() {
            if *holder == this {
                let text = "this thread has a write transaction on another connection";
                return Err(refused(E_TRANSACT, text).advise("Commit or roll it back first"));
            }
            self.passed.wait(&mut holder);
        }
        *holder = this;
        drop(holder);
        if self.slot.get().is_some_and(|slot| !slot.lock()) {
            self.pass();
            return Err(lost(&SlotError::Lost));
        }
        Ok(true)
    }

    /// Does nothing unless the write lock is taken.
    pub(super) fn pass(&self) {
        let mut holder = self.holder.lock();
        if holder.take().is_some() {
            if let Some(slot) = self.slot.get() {
                slot.ask(SlotRequest::Unlock); // the next `take` reports a lost owner
            }
            self.passed.notify_one();
        }
    }

    /// Comes before the database is dropped. An owner that missed the last `pass` would let the
    /// next writer wait, as after a kill.
    pub(super) fn flush(&self) {
        if let Some(slot) = self.slot.get() {
            slot.flush(LAST_WORDS);
        }
    }
}

fn lost(why: &SlotError) -> Failure {
    refused(E_NOINSTANCE, format_args!("the database's owner is gone ({why})"))
        .advise("Close all connections and connect again")
}
