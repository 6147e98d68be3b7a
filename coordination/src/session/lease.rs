//! The time for which a session is certain to live, counted from its last confirmation.
//!
//! The leader ends a session after a whole timeout without a sign of life, and each request that it
//! answers is one. So the session outlives the moment at which such a request was *sent* by its
//! timeout. The arrival of the answer proves nothing: the process may have been paused meanwhile.
//! Neither does a ping, which a server answers without the leader.
//!
//! While a lease exists, the session's link sends a `sync` whenever a confirmation is due. A link
//! within the process first tries the nodes' promises, which need no disk.

use std::fmt;
use std::sync::Arc;
use std::time::{Duration, Instant, SystemTime};

use super::Session;
use super::shared::{Shared, Status};

/// A moment by two clocks, because the steady one stands still while the machine sleeps.
#[derive(Clone, Copy)]
pub(super) struct Moment(Instant, SystemTime);

impl Moment {
    pub(super) fn now() -> Self {
        Self(Instant::now(), SystemTime::now())
    }

    fn age(self) -> Duration {
        self.0.elapsed().max(self.1.elapsed().unwrap_or_default())
    }
}

/// Reports for how long the cluster cannot end a session, and so cannot pass its locks on.
///
/// While it exists, the session asks the leader for a confirmation six times in each timeout. It
/// does not keep the session open.
pub struct Lease(Arc<Shared>);

impl Session {
    /// Begins to keep the session confirmed. Does not block, so an idle session's lease may have no
    /// time left at first; [`Session::sync`] renews it.
    pub fn lease(&self) -> Lease {
        self.0.shared.lock().leases += 1;
        Lease(Arc::clone(&self.0.shared))
    }
}

impl Lease {
    /// The time until two thirds of the session's timeout have passed since the last confirmation.
    /// The last third is for the holder to stop its work. Zero after the end of the session.
    pub fn left(&self) -> Duration {
        let status = self.0.lock();
        match status.state.has_ended() {
            true => Duration::ZERO,
            false => (status.timeout() * 2 / 3).saturating_sub(status.unconfirmed_for()),
        }
    }

    /// Whether a new holder should `sync` first, since the session has not been kept confirmed.
    pub fn is_stale(&self) -> bool {
        let status = self.0.lock();
        status.state.has_ended() || status.unconfirmed_for() > status.timeout() / 4
    }
}

impl Drop for Lease {
    fn drop(&mut self) {
        self.0.lock().leases -= 1;
    }
}

impl fmt::Debug for Lease {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_tuple("Lease").field(&self.left()).finish()
    }
}

impl Status {
    /// Notes that the leader has answered a request that was sent at `asked`.
    pub(super) fn confirm(&mut self, asked: Moment) {
        if self.confirmed.is_none_or(|known| known.0 < asked.0) {
            self.confirmed = Some(asked);
        }
    }

    /// The links look at least six times in each timeout. A session that writes needs no `sync`.
    pub(super) fn is_confirmation_due(&self) -> bool {
        self.leases > 0 && self.unconfirmed_for() >= self.timeout() / 12
    }

    /// As [`Status::confirm`], for promises, which cannot revive a lease that has run out.
    pub(super) fn prolong(&mut self, asked: Moment) {
        if self.unconfirmed_for() < self.timeout() * 2 / 3 {
            self.confirm(asked);
        }
    }

    /// Whether the lease has enough time left to wait for promises.
    pub(super) fn can_wait(&self) -> bool {
        self.unconfirmed_for() < self.timeout() / 3
    }

    fn unconfirmed_for(&self) -> Duration {
        self.confirmed.map_or(Duration::MAX, Moment::age)
    }
}

#[cfg(test)]
impl Session {
    /// Runs `look` as a thread would that wakes first after its process was paused for a timeout.
    pub(crate) fn after_pause<T>(&self, look: impl Fn() -> T) -> T {
        loop {
            let old = Moment(Instant::now(), SystemTime::now() - self.timeout());
            self.0.shared.lock().confirmed = Some(old);
            let seen = look();
            if self.0.shared.lock().confirmed.is_some_and(|it| it.0 == old.0) {
                return seen;
            }
        }
    }

    pub(crate) fn forget_confirmation(&self) {
        self.0.shared.lock().confirmed = None;
    }
}
