//! The guard of a lock, a lease, a leadership or a membership, and its state.

use std::sync::Arc;
use std::time::Duration;

use quorate::forks::locks::Mutex;

use super::claim::Claim;
use super::place::{PAUSE, Place};
use super::wait::Deadline;
use crate::{Error, ErrorCode, Fence, Lease, SessionState, Watch};

/// The state of a [`Guard`], as its own process knows it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum GuardState {
    /// The cluster cannot end the session yet, and no deletion of the guard's znode was seen.
    Held,
    /// The cluster is out of reach, or the session's [`Lease`] has run out, as after a pause of the
    /// process. The cluster may end the session or have ended it. The holder must pause.
    Suspended,
    /// The session has ended, or another client has deleted the znode. This is final.
    Lost,
}

/// A held lock, lease, leadership or membership. It keeps its session open.
///
/// Dropping the guard deletes its znode, and blocks for that one write. While the session is
/// suspended, a thread deletes the znode as soon as the session is connected again.
///
/// # When the session expires
///
/// The znode is deleted and the next contender goes ahead, whether or not this process has noticed.
/// The guard has left [`GuardState::Held`] a third of the session's timeout before that. A process
/// can still be paused between its look and its work, so only a check of [`Guard::fence`] at the
/// guarded resource is safe against pauses.
#[derive(Debug)]
#[must_use = "the guard releases when it is dropped"]
pub struct Guard {
    pub(super) claim: Claim,
    lease: Lease,
    sight: Mutex<Sight>,
}

/// The guard's view of its znode. Many holders never ask, so the watch is set on demand.
#[derive(Clone, Debug)]
enum Sight {
    Unwatched,
    Watched(Arc<Watch>),
    Gone,
}

impl Guard {
    /// A waiter that was paused may have read its turn from a session that has expired since.
    pub(super) fn new(claim: Claim, place: &Place, deadline: Deadline) -> Result<Self, Error> {
        let lease = place.session.lease();
        if lease.is_stale() {
            place.sync(deadline)?;
        }
        Ok(Self { claim, lease, sight: Mutex::new(Sight::Unwatched) })
    }

    /// The guard's znode and its token, for [`Tree::check_fence`](crate::Tree::check_fence).
    ///
    /// No two guards have the same token. Each later holder of an exclusive lock has a greater one.
    pub fn fence(&self) -> &Fence {
        &self.claim.fence
    }

    /// The present state. The first call sets a watch, and later calls do not block.
    pub fn state(&self) -> GuardState {
        match self.seen_state() {
            GuardState::Held if self.lease.left().is_zero() => self.unconfirmed_state(),
            state => state,
        }
    }

    /// Blocks while the guard is in `state`, for at most `limit`, and returns its state then.
    /// [`Duration::MAX`] is no limit.
    pub fn wait_while(&self, state: GuardState, limit: Duration) -> GuardState {
        let (place, deadline) = (&self.claim.place, Deadline::after(limit));
        loop {
            let states = place.session.states();
            let session_state = states.recv().ok();
            let present = self.state();
            if present != state || present == GuardState::Lost || deadline.has_passed() {
                return present;
            }
            // A watch that has fired is renewed only on a connected session.
            let is_suspended = session_state == Some(SessionState::Suspended);
            let (watch, until) = match self.sight.lock().clone() {
                _ if is_suspended => (None, deadline),
                Sight::Watched(watch) if present == GuardState::Held => {
                    (Some(watch), Deadline::after(self.lease.left().min(deadline.left())))
                }
                _ => (None, Deadline::after(PAUSE.min(deadline.left()))),
            };
            place.bell.wait(until, |context| {
                states.poll_ready(context).is_ready()
                    || watch.as_ref().is_some_and(|watch| watch.poll_ready(context).is_ready())
            });
        }
    }

    /// Asks the leader whether the guard is still held. It was, at some moment during this call.
    ///
    /// # Errors
    ///
    /// [`Error::Fenced`] if it is lost.
    pub fn confirm(&self) -> Result<(), Error> {
        if self.claim.exists(self.claim.place.soon())? { Ok(()) } else { Err(self.claim.lost()) }
    }

    /// Deletes the znode, and waits for the cluster if the session is suspended.
    ///
    /// # Errors
    ///
    /// [`Error::Fenced`] if the guard was lost before. If the cluster was not reached, the deletion
    /// continues as after a drop.
    pub fn release(mut self) -> Result<(), Error> {
        if self.claim.delete(self.claim.place.soon())? { Ok(()) } else { Err(self.claim.lost()) }
    }

    fn unconfirmed_state(&self) -> GuardState {
        match self.claim.place.session.state().has_ended() {
            true => GuardState::Lost,
            false => GuardState::Suspended,
        }
    }

    fn seen_state(&self) -> GuardState {
        let (session, mut sight) = (&self.claim.place.session, self.sight.lock());
        match (session.state(), &*sight) {
            (SessionState::Expired | SessionState::Closed, _) | (_, Sight::Gone) => {
                return GuardState::Lost;
            }
            (SessionState::Suspended, _) => return GuardState::Suspended,
            (_, Sight::Watched(watch)) if !watch.is_ready() => return GuardState::Held,
            _ => {}
        }
        let left = self.lease.left();
        if left.is_zero() {
            return self.unconfirmed_state();
        }
        let state;
        (*sight, state) = match session.hurried(left).exists_watched(&self.fence().path) {
            Ok((Some(stat), watch)) if stat.czxid == self.fence().token => {
                (Sight::Watched(Arc::new(watch)), GuardState::Held)
            }
            Err(error) if error.code() != Some(ErrorCode::SessionExpired) => {
                (Sight::Unwatched, GuardState::Suspended)
            }
            _ => (Sight::Gone, GuardState::Lost),
        };
        state
    }
}
