//! Writers that outrun the sweeps wait for them.
//!
//! While a class is far behind, each new record is paid for by two expired ones, so the backlog
//! shrinks. A slow writer never waits, however many records fall due at once. A commit that finds
//! no room also waits, as long as anything is due. Every node sees the sweeps in its own state, so
//! this needs no message.

use std::sync::atomic::Ordering::Relaxed;
use std::sync::atomic::{AtomicBool, AtomicI64};
use std::time::Duration;

use quorate_schema::Dictionary;

use super::{Backlog, has_rule};
use crate::clock;
use crate::database::Shared;
use crate::write_set::{Insert, Kind};

/// The longest wait of one commit. Guests and workers must not take their node for silent.
const WAIT_MAX: Duration = Duration::from_millis(250);
const PAUSE: Duration = Duration::from_millis(1);

/// A class is far behind beyond this lag, or this many records over its `keep`.
const LAG_MAX_MS: u64 = 1000;
const SURPLUS_MAX: u64 = 10_000;

/// The credit that sweeps can save up, and the credit between two looks at the backlogs.
const CREDIT_MAX: i64 = 10_000;
const CREDIT_FREE: i64 = 200;

/// Compares the writers of one kind of classes with their sweeps. Races only blur the figures.
#[derive(Default)]
pub(super) struct Account {
    credit: AtomicI64,
    free_bytes: AtomicI64,
    /// A commit has waited in vain, and no sweep has come since.
    is_stalled: AtomicBool,
}

impl Account {
    pub(super) fn note(&self, expired: u64, used_bytes: u64, allowed_bytes: u64) {
        // The margin is for commits that are under way.
        let limit_bytes = allowed_bytes - allowed_bytes / 128;
        self.free_bytes.store(limit_bytes as i64 - used_bytes as i64, Relaxed);
        if expired > 0 {
            self.credit.fetch_add(expired as i64, Relaxed);
            self.credit.fetch_min(CREDIT_MAX, Relaxed);
            self.is_stalled.store(false, Relaxed);
        }
    }
}

impl Shared {
    /// True if [`Shared::await_sweeps`] may delay a commit of about this size.
    pub(crate) fn may_await_sweeps(&self, kind: Kind, inserts: usize, bytes: usize) -> bool {
        let Some(time) = self.expiry.timekeeper.get() else { return false };
        let is_local = kind == Kind::Local;
        let account = &self.expiry.accounts[usize::from(is_local)];
        // Index entries take room too.
        let lacks_room = 2 * bytes as i64 > account.free_bytes.load(Relaxed);
        let owes = 2 * inserts as i64 > account.credit.load(Relaxed);
        (owes || lacks_room) && self.is_sweeping_behind(time.now_ns(is_local), is_local, lacks_room)
    }

    /// Delays a commit with these inserts and this growth, by half of its `limit` at most.
    pub(crate) fn await_sweeps(
        &self,
        dictionary: &Dictionary,
        (kind, inserts, byte_delta): (Kind, &[Insert<'_>], i64),
        limit: Option<Duration>,
    ) {
        let Some(time) = self.expiry.timekeeper.get() else { return };
        let is_local = kind == Kind::Local;
        let account = &self.expiry.accounts[usize::from(is_local)];
        let new = inserts.iter().filter(|insert| has_rule(dictionary, insert.class)).count();
        account.credit.fetch_sub(2 * new as i64, Relaxed);
        let paid_at = self.expiry.expired.load(Relaxed) + 2 * new as u64;
        let must_wait = || {
            // A small commit does not wait for the debt of a large one.
            let owes =
                account.credit.load(Relaxed) < 0 && self.expiry.expired.load(Relaxed) < paid_at;
            let lacks_room = byte_delta > account.free_bytes.load(Relaxed).max(0);
            if !owes && !lacks_room {
                return false;
            }
            if lacks_room {
                self.expiry.pauses.end_all();
            }
            let waits = self.is_sweeping_behind(time.now_ns(is_local), is_local, lacks_room)
                && !account.is_stalled.load(Relaxed)
                && time.hurry(is_local);
            if !waits {
                account.credit.fetch_max(CREDIT_FREE, Relaxed);
            }
            waits
        };
        let mut began = None;
        while must_wait() {
            let expired = self.expiry.expired.load(Relaxed);
            let (start, before) = *began.get_or_insert_with(|| (clock::now(), expired));
            let waited = start.elapsed();
            if waited >= limit.map_or(WAIT_MAX, |limit| WAIT_MAX.min(limit / 2)) {
                return account.is_stalled.store(waited >= WAIT_MAX && expired == before, Relaxed);
            }
            std::thread::park_timeout(PAUSE);
        }
    }

    /// True if a class is far behind, or has anything due while a commit lacks room.
    fn is_sweeping_behind(&self, now_ns: i64, is_local: bool, lacks_room: bool) -> bool {
        let mut backlogs = self.backlogs();
        backlogs.retain(|it| it.is_local == is_local && !it.is_paused && it.has_work(Some(now_ns)));
        let is_far = |it: &Backlog| it.surplus > SURPLUS_MAX || it.lag_ms(now_ns) > LAG_MAX_MS;
        backlogs.iter().any(|it| lacks_room || is_far(it))
    }
}
