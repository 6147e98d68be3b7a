//! Beginning and ending transactions, and savepoints.

use std::ffi::{c_int, c_void};
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};
use std::time::Duration;

use quorate::{
    Access, Acknowledge, CommitError, CommitOptions, Committed, Connection, Error, FreshError,
    Freshness, Isolation, Transaction, TransactionId,
};

use crate::border::border;
use crate::connection::Con;
use crate::objects::object;
use crate::pointers::{Out, expect_flags, null};
use crate::results::{
    Answer, Failure, QUORATE_END, QUORATE_LAGGED, QUORATE_MISUSE, QUORATE_NOT_FOUND, QUORATE_OK,
};

/// The transaction only reads, unless it has `QUORATE_WRITE` too.
pub const QUORATE_READ: u32 = 8;
/// The transaction may write. It has snapshot isolation.
pub const QUORATE_WRITE: u32 = 1;
/// The commit also fails if anything that the transaction has read was changed.
pub const QUORATE_SERIALIZABLE: u32 = 2;
/// The commit waits until all live nodes show it.
pub const QUORATE_EVERYWHERE: u32 = 4;
/// The transaction sees all commits that any node has acknowledged. While this node holds a read
/// lease, that needs no message.
pub const QUORATE_CURRENT: u32 = 64;
/// The transaction sees what this node shows, whatever the option `freshness` says.
pub const QUORATE_LOCAL: u32 = 128;

/// The id of a commit, for `quorate_outcome`. All zeros if it has none.
#[derive(Clone, Copy, Default)]
#[repr(C)]
pub struct CommitId {
    pub(crate) origin: [u64; 2],
    pub(crate) sequence: u64,
}

/// What is known of a commit.
#[derive(Clone, Copy, Default)]
#[repr(C)]
pub struct Receipt {
    /// Its log index, or that of its snapshot if it wrote nothing. 0 unless it has committed.
    pub(crate) index: u64,
    pub(crate) id: CommitId,
}

impl Receipt {
    #[inline]
    pub(crate) fn new(index: u64, id: Option<TransactionId>) -> Receipt {
        let id = id.map(|TransactionId { origin, sequence }| CommitId {
            origin: [(origin >> 64) as u64, origin as u64],
            sequence,
        });
        Receipt { index, id: id.unwrap_or_default() }
    }

    pub(crate) fn of(ended: Result<&Committed, &CommitError>) -> Receipt {
        match ended {
            Ok(committed) => Receipt::new(committed.index.0, committed.id),
            Err(CommitError::InDoubt(id)) => Receipt::new(0, Some(*id)),
            Err(CommitError::NotEverywhere { index, .. }) => Receipt::new(index.0, None),
            Err(_) => Receipt::default(),
        }
    }
}

/// The work of `quorate_transact`. It returns 0 to commit, and any other number to roll back.
pub type Body = Option<unsafe extern "C" fn(con: *mut Con, context: *mut c_void) -> c_int>;

const FRESHNESS: u32 = QUORATE_CURRENT | QUORATE_LOCAL;

/// None for the database's default.
#[inline(always)]
fn freshness(flags: u32) -> Answer<Option<Freshness>> {
    match flags & FRESHNESS {
        0 => Ok(None),
        QUORATE_CURRENT => Ok(Some(Freshness::Current)),
        QUORATE_LOCAL => Ok(Some(Freshness::Local)),
        _ => Err(Failure::misuse("QUORATE_CURRENT and QUORATE_LOCAL cannot be combined")),
    }
}

#[inline(always)]
fn isolation(flags: u32) -> Answer<Isolation> {
    expect_flags(flags, QUORATE_READ | QUORATE_WRITE | QUORATE_SERIALIZABLE | FRESHNESS)?;
    Ok(if flags & QUORATE_SERIALIZABLE == 0 {
        Isolation::Snapshot
    } else {
        Isolation::Serializable
    })
}

pub(crate) fn commit_options(flags: u32, limit_ms: u32) -> Answer<CommitOptions> {
    expect_flags(flags, QUORATE_EVERYWHERE)?;
    let mut options = CommitOptions::default();
    options.limit = (limit_ms > 0).then(|| Duration::from_millis(limit_ms.into()));
    Ok(if flags == 0 { options } else { options.acknowledge(Acknowledge::AllLive) })
}

impl Con {
    #[inline(never)]
    fn commit(&mut self, options: CommitOptions) -> Answer {
        self.tx()?;
        self.set_receipt(Receipt::default());
        let ended = self.end(|tx| tx.commit_with(options))?;
        self.note(ended)
    }

    #[inline(always)]
    fn note(&mut self, ended: Result<Committed, CommitError>) -> Answer {
        self.set_receipt(Receipt::of(ended.as_ref()));
        let committed = ended?;
        if self.scopes.has_new_records() {
            self.inserted = Some((committed, self.scopes));
        }
        Ok(QUORATE_OK)
    }

    fn savepoint_at(&mut self, stamp: u64) -> Answer<usize> {
        let found = self.held().savepoints.binary_search_by_key(&stamp, |(stamp, _)| *stamp);
        found.map_err(|_| Error::NoSavepoint.into())
    }
}

/// Begins a transaction on the newest state that this node shows. It waits for no other
/// transaction. It may wait for the cluster with `QUORATE_CURRENT`, or by the options `freshness`
/// and `max_age_ms`.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn quorate_begin(con: *mut Con, flags: u32) -> c_int {
    border(|| {
        let access = if flags & QUORATE_WRITE == 0 { Access::ReadOnly } else { Access::ReadWrite };
        // SAFETY: the rules.
        unsafe { object(con) }?
            .with(|con| con.begin(access, isolation(flags)?, freshness(flags)?))?;
        Ok(QUORATE_OK)
    })
}

/// Commits, and waits until the commit is replicated and visible here. The transaction ends, even
/// if the commit fails.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn quorate_commit(con: *mut Con) -> c_int {
    border(|| {
        // SAFETY: the rules.
        unsafe { object(con) }?.with(|con| {
            if !con.is_unwritten() {
                return con.commit(CommitOptions::default());
            }
            let index = con.tx()?.snapshot().0;
            let left = con.discard()?;
            con.set_receipt(Receipt::new(if left.is_ok() { index } else { 0 }, None));
            left.map(|()| QUORATE_OK)
        })
    })
}

/// As `quorate_commit`. `flags` is 0 or `QUORATE_EVERYWHERE`; a `limit_ms` of 0 is the default.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn quorate_commit_with(con: *mut Con, flags: u32, limit_ms: u32) -> c_int {
    // SAFETY: the rules.
    border(|| unsafe { object(con) }?.with(|con| con.commit(commit_options(flags, limit_ms)?)))
}

/// Ends the transaction without a trace. Without an open transaction it does nothing, so that an
/// error's message survives the cleaning up.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn quorate_rollback(con: *mut Con) -> c_int {
    border(|| {
        // SAFETY: the rules.
        unsafe { object(con) }?.with(Con::roll_back).map(|()| QUORATE_OK)
    })
}

/// Runs `body` in a transaction, which may write unless `flags` is `QUORATE_READ`, and commits.
/// After a conflict it runs `body` again, so that must have no other effects. If `body` does not
/// return 0, the transaction is rolled back and that number is the result. But `QUORATE_END`
/// after a write gives `QUORATE_MISUSE`, since a loop's last result is easily returned by mistake.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn quorate_transact(
    con: *mut Con,
    flags: u32,
    body: Body,
    context: *mut c_void,
) -> c_int {
    border(|| {
        // SAFETY: the rules.
        let given = unsafe { object(con) }?;
        let (body, isolation) = (body.ok_or_else(|| null("body"))?, isolation(flags)?);
        let freshness = freshness(flags)?;
        let mut said = Ok(QUORATE_OK);
        let run = |tx: &Transaction<'_>| {
            let errors = Failure::reported();
            // SAFETY: the rules.
            said = given.lend(tx, || unsafe { body(con, context) });
            match said {
                Ok(code) if code < 0 => said = Err(Failure::of_callback(code, errors)),
                Ok(code @ QUORATE_NOT_FOUND..=QUORATE_LAGGED) if tx.writes() > 0 => {
                    said = rolled_back(code);
                }
                _ => {}
            }
            if matches!(said, Ok(QUORATE_OK)) { Ok(()) } else { Err(Error::application("")) }
        };
        let only_reads = flags & (QUORATE_READ | QUORATE_WRITE) == QUORATE_READ;
        let access = if only_reads { Access::ReadOnly } else { Access::ReadWrite };
        let ended = given.with_connection(|it| transact(it, access, isolation, freshness, run))?;
        given.with(|con| {
            con.set_receipt(Receipt::default());
            match ended {
                Ok(committed) => con.note(Ok(committed)),
                Err(Error::Commit(error)) => con.note(Err(error)),
                Err(Error::Application(_)) => said,
                Err(error) => Err(Failure::from(error)),
            }
        })
    })
}

/// `freshness` is that of the first run. A later run sees no less, and has the database's default.
fn transact(
    connection: &mut Connection,
    access: Access,
    isolation: Isolation,
    freshness: Option<Freshness>,
    mut run: impl FnMut(&Transaction<'_>) -> Result<(), Error>,
) -> Result<Committed, Error> {
    if access == Access::ReadOnly || freshness.is_some() {
        let may_repeat =
            access == Access::ReadWrite && connection.database().params().transact_attempts > 1;
        let tx = match freshness {
            None => connection.begin(access, isolation)?,
            Some(freshness) => connection
                .begin_fresh(access, isolation, freshness)
                .map_err(FreshError::into_begin_error)?,
        };
        run(&tx)?;
        match tx.commit() {
            Err(lost) if may_repeat && lost.is_retryable() => {}
            ended => return Ok(ended?),
        }
    }
    connection.transact_committed(isolation, run).map(|((), committed)| committed)
}

/// The result for a body that has written, and returns one of the library's positive results.
/// Programs also return 1 to roll back on purpose, so only `QUORATE_END` can be an error.
#[cold]
fn rolled_back(code: c_int) -> Answer {
    static HAS_WARNED: AtomicBool = AtomicBool::new(false);
    let told = |result: &str| {
        format!(
            "nothing was written, because the function passed to quorate_transact returned \
             {result}. Return 0 to commit, or 100 or more to roll back on purpose"
        )
    };
    if code == QUORATE_END {
        return Err(Failure::new(QUORATE_MISUSE, told("QUORATE_END")));
    }
    if !HAS_WARNED.swap(true, Relaxed) {
        tracing::warn!("{}", told(&code.to_string()));
    }
    Ok(code)
}

/// Gives the receipt of the connection's last commit, also after `QUORATE_IN_DOUBT`.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn quorate_last_commit(con: *mut Con, receipt: *mut Receipt) -> c_int {
    border(|| {
        // SAFETY: the rules.
        let (con, receipt) = unsafe { (object(con)?, Out::new(receipt, "receipt")?) };
        receipt.set(con.with(|con| Ok(con.last_commit.receipt()))?);
        Ok(QUORATE_OK)
    })
}

/// Marks the transaction's writes so far.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn quorate_savepoint(con: *mut Con, savepoint: *mut u64) -> c_int {
    border(|| {
        // SAFETY: the rules.
        let (con, savepoint) = unsafe { (object(con)?, Out::new(savepoint, "savepoint")?) };
        con.with(|con| {
            let (mark, stamp) = (con.tx()?.savepoint(), con.shell.advance());
            con.held().savepoints.push((stamp, mark));
            savepoint.set(stamp);
            Ok(QUORATE_OK)
        })
    })
}

/// Takes back all writes since a savepoint. It stays, and later savepoints are gone.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn quorate_rollback_to(con: *mut Con, savepoint: u64) -> c_int {
    border(|| {
        // SAFETY: the rules.
        unsafe { object(con) }?.with(|con| {
            let (tx, at) = (con.writing()?, con.savepoint_at(savepoint)?);
            let savepoints = &mut con.held().savepoints;
            tx.rollback_to(&savepoints[at].1)?;
            savepoints.truncate(at + 1);
            Ok(QUORATE_OK)
        })
    })
}

/// Forgets a savepoint and all later ones. The writes stay.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn quorate_release(con: *mut Con, savepoint: u64) -> c_int {
    border(|| {
        // SAFETY: the rules.
        unsafe { object(con) }?.with(|con| {
            let (tx, at) = (con.tx()?, con.savepoint_at(savepoint)?);
            let savepoints = &mut con.held().savepoints;
            savepoints.truncate(at + 1);
            tx.release(savepoints.remove(at).1)?;
            Ok(QUORATE_OK)
        })
    })
}
