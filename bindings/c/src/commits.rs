//! Waiting for commits: those of other nodes, those in doubt, and those under way.

use std::ffi::c_int;
use std::pin::Pin;
use std::sync::Arc;
use std::task::Context;
use std::time::Duration;

use quorate::forks::locks::Mutex;
use quorate::{CommitError, CommitHandle, Freshness, Index, Outcome, TransactionId};

use crate::border::border;
use crate::connection::Con;
use crate::database::Db;
use crate::objects::{Object, create, making, object};
use crate::pointers::Out;
use crate::readiness::Readiness;
use crate::results::{Failure, QUORATE_FORGOTTEN, QUORATE_NOT_FOUND, QUORATE_OK, QUORATE_PENDING};
use crate::transactions::{CommitId, Receipt, commit_options};

/// A commit that is in progress.
pub struct Ticket {
    /// Shared with the connection, whose last commit it may be.
    handle: Arc<Mutex<CommitHandle>>,
    /// Made when the program asks for the descriptor.
    readiness: Option<Readiness>,
}

impl Ticket {
    /// Makes the descriptor readable if the commit has its result, and otherwise when it gets it.
    fn arm(&mut self) {
        let Some(readiness) = &self.readiness else { return };
        readiness.clear();
        let mut context = Context::from_waker(readiness.waker());
        if Pin::new(&mut *self.handle.lock()).poll(&mut context).is_ready() {
            readiness.waker().wake_by_ref();
        }
    }
}

/// What a connection knows of its last commit.
pub(crate) enum LastCommit {
    Ended(Receipt),
    /// A guest or worker must wait for a commit's id, so that is only asked for on demand.
    Submitted(Arc<Mutex<CommitHandle>>),
}

impl LastCommit {
    pub(crate) fn receipt(&self) -> Receipt {
        let mut handle = match self {
            LastCommit::Ended(receipt) => return *receipt,
            LastCommit::Submitted(handle) => handle.lock(),
        };
        let id = handle.id().or_else(|| match handle.try_wait()? {
            Err(CommitError::InDoubt(id)) => Some(id),
            _ => None,
        });
        Receipt::new(0, id)
    }
}

impl Object for Ticket {
    const NAME: &'static str = "quorate_ticket";
}

/// A `limit_ms`: 0 is the default.
pub(crate) fn limit(ms: u32) -> Option<Duration> {
    (ms > 0).then(|| Duration::from_millis(ms.into()))
}

/// A `timeout_ms`, as of `poll`: a negative one is longer than any process lives.
pub(crate) fn timeout(ms: c_int) -> Duration {
    ms.try_into().map_or(Duration::from_secs(u32::MAX.into()), Duration::from_millis)
}

/// Between transactions: waits until this node shows the log index of a receipt, or for an `index`
/// of 0 all commits that any node has acknowledged. A `limit_ms` of 0 is the default.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn quorate_fresh(con: *mut Con, index: u64, limit_ms: u32) -> c_int {
    let wanted =
        if index == 0 { Freshness::Linearizable } else { Freshness::AtLeast(Index(index)) };
    border(|| {
        // SAFETY: the rules.
        unsafe { object(con) }?.with(|con| Ok(con.idle()?.fresh(wanted, limit(limit_ms))?))?;
        Ok(QUORATE_OK)
    })
}

/// Settles a commit that was in doubt. 0: it has committed, at `index`, which may be null.
/// `QUORATE_NOT_FOUND`: it has not, and never will. After `QUORATE_IN_DOUBT` or
/// `QUORATE_NO_QUORUM` ask again.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn quorate_outcome(db: *mut Db, id: CommitId, index: *mut u64) -> c_int {
    border(|| {
        // SAFETY: the rules.
        let (db, index) = unsafe { (object(db)?.shared()?, Out::optional(index)) };
        index.set(0);
        let origin = u128::from(id.origin[0]) << 64 | u128::from(id.origin[1]);
        match db.database.outcome(TransactionId { origin, sequence: id.sequence })? {
            Outcome::Committed(at) => index.set(at.0),
            Outcome::NotCommitted => return Ok(QUORATE_NOT_FOUND),
            Outcome::Forgotten | Outcome::Unknown => {
                let text = "the outcome of the commit is no longer known. Read its records to see \
                            whether it took effect";
                return Err(Failure::new(QUORATE_FORGOTTEN, text));
            }
        }
        Ok(QUORATE_OK)
    })
}

/// As `quorate_commit_with`, but gives a ticket instead of waiting for the result. Such commits
/// may take effect in any order. Until then later transactions do not see their writes.
/// `quorate_resolve` does not know their new records.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn quorate_commit_async(
    con: *mut Con,
    flags: u32,
    limit_ms: u32,
    ticket: *mut *mut Ticket,
) -> c_int {
    let submit = |con: &mut Con| {
        let options = con.tx().and(commit_options(flags, limit_ms))?;
        con.set_receipt(Receipt::default());
        let handle = con.end(|tx| tx.commit_async(options))?;
        let handle = handle.inspect_err(|error| con.set_receipt(Receipt::of(Err(error))))?;
        let handle = Arc::new(Mutex::new(handle));
        con.last_commit = LastCommit::Submitted(Arc::clone(&handle));
        Ok(create(|_| Ticket { handle, readiness: None }))
    };
    // SAFETY: the rules.
    unsafe { making(ticket, || object(con)?.with(submit)) }
}

/// Gives the commit's result, as often as you ask, or `QUORATE_PENDING` after `timeout_ms`; -1
/// waits for the result. `receipt` may be null. If it is not, a guest or worker waits for the
/// commit's id even after the timeout.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn quorate_ticket_wait(
    ticket: *mut Ticket,
    timeout_ms: c_int,
    receipt: *mut Receipt,
) -> c_int {
    border(|| {
        let wants_id = !receipt.is_null();
        // SAFETY: the rules.
        let (ticket, receipt) = unsafe { (object(ticket)?, Out::optional(receipt)) };
        ticket.with(|ticket| {
            let mut handle = ticket.handle.lock();
            handle.is_done_within(timeout(timeout_ms));
            let Some(ended) = handle.try_wait() else {
                receipt.set(Receipt::new(0, wants_id.then(|| handle.id()).flatten()));
                drop(handle);
                ticket.arm();
                return Ok(QUORATE_PENDING);
            };
            receipt.set(Receipt::of(ended.as_ref()));
            Ok(ended.map(|_| QUORATE_OK)?)
        })
    })
}

/// Gives a descriptor for `poll` or `epoll`. When it is readable, call `quorate_ticket_wait` with
/// a timeout of 0 and no receipt; after `QUORATE_PENDING` keep watching. Do not read or close it,
/// and stop watching it before `quorate_ticket_free`.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn quorate_ticket_fd(ticket: *mut Ticket, fd: *mut c_int) -> c_int {
    border(|| {
        // SAFETY: the rules.
        let (ticket, fd) = unsafe { (object(ticket), Out::new(fd, "fd")?) };
        fd.set(-1);
        ticket?.with(|ticket| {
            let known = ticket.readiness.take();
            let readiness = known.map_or_else(|| Readiness::new("the commit"), Ok)?;
            fd.set(ticket.readiness.insert(readiness).fd());
            ticket.arm();
            Ok(QUORATE_OK)
        })
    })
}

/// Frees a ticket. Its commit continues.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn quorate_ticket_free(ticket: *mut Ticket) -> c_int {
    // SAFETY: the rules.
    border(|| unsafe { object(ticket) }?.close().map(|_| QUORATE_OK))
}
