//! `mco_trans_*`.

use std::ffi::c_int;
use std::sync::Arc;

use quorate::{Access, CommitError, Isolation, Outcome};

use super::codes::{E_CONFLICT, E_IN_DOUBT, E_TRANSACT, E_UPGRADE_FAILED, S_OK, call, refused};
use super::sessions::{Session, Trans};
use crate::connection::Tx;
use crate::objects::object;
use crate::pointers::Out;
use crate::results::{Answer, Failure};

const READ_ONLY: c_int = 0;
const READ_WRITE: c_int = 2;
const EXCLUSIVE: c_int = 3;
pub(super) const REPEATABLE_READ: c_int = 2;
const SERIALIZABLE: c_int = 4;

/// The library's own text advises a call that `mco.h` lacks.
const DOUBT: &str = "may or may not commit: the disk or the other nodes did not respond in time. \
                     Once commits succeed again, read its data to see whether it must be repeated";

#[unsafe(no_mangle)]
unsafe extern "C" fn quorate_mco_trans_start_ex(
    db: *mut Session,
    kind: c_int,
    _priority: c_int,
    level: c_int,
    t: *mut Trans,
) -> c_int {
    call(|| {
        // SAFETY: the rules.
        let (db, t) = unsafe { (object(db)?, Out::new(t, "t")?) };
        if !matches!((kind, level), (READ_ONLY..=EXCLUSIVE, 0..=REPEATABLE_READ | SERIALIZABLE)) {
            return Err(Failure::value("unknown transaction type or isolation level"));
        }
        db.with(|session| {
            let access = if kind == READ_ONLY { Access::ReadOnly } else { Access::ReadWrite };
            let level = if level == 0 { session.level } else { level };
            // Writers that take turns are serial anyway.
            let is_certified = (level == SERIALIZABLE || kind == EXCLUSIVE)
                && !session.instance.write_lock.is_used;
            let isolation =
                if is_certified { Isolation::Serializable } else { Isolation::Snapshot };
            t.set(session.begin(access, isolation)?);
            session.kind = kind;
            Ok(S_OK)
        })
    })
}

/// Returns the level of before, or 0 after an error.
#[unsafe(no_mangle)]
unsafe extern "C" fn quorate_mco_trans_set_default_isolation_level(
    db: *mut Session,
    level: c_int,
) -> c_int {
    let mut before = 0;
    call(|| {
        if !matches!(level, 1..=REPEATABLE_READ | SERIALIZABLE) {
            return Err(Failure::value("unknown isolation level"));
        }
        // SAFETY: the rules.
        before = unsafe { object(db) }?.with(|it| Ok(std::mem::replace(&mut it.level, level)))?;
        Ok(S_OK)
    });
    before
}

impl Session {
    #[inline(always)]
    pub(super) fn expect_no_handler(&self) -> Answer<()> {
        let text = "an event handler cannot end its transaction, but it may return an error";
        if self.handlers == 0 { Ok(()) } else { Err(refused(E_TRANSACT, text)) }
    }

    #[inline(never)]
    fn commit(&mut self, t: Trans) -> Answer {
        self.expect_no_handler()?;
        let result = if self.is_on_copy { self.submit_to_copy(t) } else { self.submit(t) };
        self.discard();
        self.failed = result.is_err().then_some(t);
        result
    }

    /// No commit may succeed on a detached node's copy after that was put aside.
    #[cold]
    fn submit_to_copy(&mut self, t: Trans) -> Answer {
        let instance = Arc::clone(&self.instance);
        let _kept = instance.detached.read();
        if self.is_outdated() && self.tx(t)?.access() == Access::ReadWrite {
            return Err(refused(E_CONFLICT, "not committed: the node has attached meanwhile")
                .advise("Retry the transaction"));
        }
        self.submit(t)
    }

    fn submit(&mut self, t: Trans) -> Answer {
        let tx: Tx = self.tx(t)?;
        self.expect_sound()?;
        self.work().drafts.expect_no_refusal()?;
        self.work().drafts.store_all(tx, true)?;
        let has_seen_new = self.work().cursors.have_seen_new;
        match self.end().commit() {
            Ok(committed) if has_seen_new => self.committed = Some(committed),
            Ok(_) => {}
            // A program repeats a conflict, so only a certain failure may look like one.
            Err(CommitError::InDoubt(id)) => {
                match self.instance.original().map(|database| database.outcome(id)) {
                    Ok(Ok(Outcome::Committed(_))) => {}
                    Ok(Ok(Outcome::NotCommitted)) => {
                        let failure = refused(E_CONFLICT, "the commit was lost");
                        return Err(failure.advise("Retry the transaction"));
                    }
                    _ => {
                        return Err(Failure::new(
                            E_IN_DOUBT,
                            format_args!("transaction {id} {DOUBT}"),
                        ));
                    }
                }
            }
            Err(error) => return Err(error.into()),
        }
        Ok(S_OK)
    }
}

#[unsafe(no_mangle)]
unsafe extern "C" fn quorate_mco_trans_commit(t: Trans) -> c_int {
    call(|| {
        t.session(|session| {
            session.tx(t)?;
            if session.work.is_some() {
                return session.commit(t);
            }
            session.discard();
            Ok(S_OK)
        })
    })
}

#[unsafe(no_mangle)]
unsafe extern "C" fn quorate_mco_trans_rollback(t: Trans) -> c_int {
    call(|| {
        t.session(|session| {
            session.expect_no_handler()?;
            match session.tx(t) {
                Ok(_) => session.discard(),
                Err(_) if session.failed.take() == Some(t) => {}
                Err(ended) => return Err(ended),
            }
            Ok(S_OK)
        })
    })
}

#[unsafe(no_mangle)]
unsafe extern "C" fn quorate_mco_trans_checkpoint(t: Trans) -> c_int {
    call(|| {
        t.with(|session, tx| match tx.access() {
            Access::ReadOnly => Ok(S_OK),
            Access::ReadWrite => session.storing(tx, |drafts| drafts.store_all(tx, false)),
        })
    })
}

#[unsafe(no_mangle)]
unsafe extern "C" fn quorate_mco_trans_upgrade(t: Trans) -> c_int {
    let failed = |why: &str| {
        refused(E_UPGRADE_FAILED, format_args!("not upgraded: {why}"))
            .advise("Roll back, and start the transaction with MCO_UPDATE")
    };
    call(|| {
        t.session(|session| {
            session.expect_sound()?;
            if session.tx(t)?.access() == Access::ReadOnly {
                session.holds_write_lock = session
                    .instance
                    .write_lock
                    .take()
                    .map_err(|_| failed("the write lock cannot be acquired"))?;
                if session.holds_write_lock && !session.tx(t)?.is_newest() {
                    session.pass_write_lock();
                    return Err(failed("another transaction has committed since this one began"));
                }
                if !session.upgrade() {
                    return Err(failed(
                        "a read-only serializable transaction does not track its reads",
                    ));
                }
            }
            session.kind = session.kind.max(READ_WRITE);
            Ok(S_OK)
        })
    })
}

#[unsafe(no_mangle)]
unsafe extern "C" fn quorate_mco_trans_type(t: Trans, kind: *mut c_int) -> c_int {
    call(|| {
        // SAFETY: the rules.
        unsafe { Out::new(kind, "type") }?.set(t.with(|session, _| Ok(session.kind))?);
        Ok(S_OK)
    })
}

#[unsafe(no_mangle)]
unsafe extern "C" fn quorate_mco_get_last_error(t: Trans) -> c_int {
    call(|| t.with(|session, _| session.work().spoiled.clone().map_or(Ok(S_OK), Err)))
}
