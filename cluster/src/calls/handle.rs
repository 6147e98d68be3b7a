//! The two ends of a call under way: the caller's handle, and the reply that completes it.
//!
//! A waker is the program's code, so a reply is never completed under a lock that a call needs.

use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll};

use quorate_engine::TransactionId;
use quorate_forks::tasks::Slot;

use crate::procedure::{CallError, CallResult, Called, Permit};

/// A call in progress, from [`Database::call_async`](crate::Database::call_async).
///
/// It is a [`Future`] that needs no runtime: the thread that completes the call wakes the waker
/// itself. That is usually the event loop, so a waker must return quickly and must not wait for the
/// database. Dropping the handle lets the call continue unobserved.
#[must_use = "the outcome of the call is only available through this handle"]
pub struct CallHandle {
    /// None once a poll has returned the outcome.
    slot: Option<Arc<Slot<Called>>>,
    pub(crate) id: Option<TransactionId>,
}

/// The end that completes a call. If it is dropped unsent, the call ends with `Stopped`.
#[derive(Debug)]
pub(crate) struct Reply {
    slot: Arc<Slot<Called>>,
    permit: Option<Permit>,
    outcome: Option<Called>,
}

const TAKEN: &str = "a call's handle is not used after a poll has given its outcome";

impl CallHandle {
    /// Blocks until the outcome is known.
    ///
    /// # Errors
    ///
    /// As [`Connection::call`](crate::Connection::call), and [`CallError::Busy`].
    ///
    /// # Panics
    ///
    /// If a poll has already returned the outcome.
    pub fn wait(self) -> Result<CallResult, CallError> {
        self.slot.as_ref().expect(TAKEN).wait()
    }

    /// True once the outcome is known.
    pub fn is_done(&self) -> bool {
        self.slot.as_ref().is_none_or(|slot| slot.is_filled())
    }

    /// As [`CallHandle::is_done`], after waiting up to `limit` for the outcome.
    pub(crate) fn is_done_within(&self, limit: std::time::Duration) -> bool {
        self.slot.as_ref().is_none_or(|slot| slot.is_filled_within(limit))
    }

    /// The call's id; only a node assigns one, unless it refuses the call immediately. Asking for
    /// its [outcome](crate::Database::outcome) withdraws a call that is not done yet: the handle
    /// then gives [`CallError::NotDone`].
    pub fn id(&self) -> Option<TransactionId> {
        self.id
    }

    pub(crate) fn pending(permit: Option<Permit>) -> (Self, Reply) {
        let slot = Slot::new();
        let handle = Self { slot: Some(Arc::clone(&slot)), id: None };
        (handle, Reply { slot, permit, outcome: None })
    }

    pub(crate) fn done(outcome: Called) -> Self {
        let (handle, reply) = Self::pending(None);
        reply.send(outcome);
        handle
    }
}

impl Future for CallHandle {
    type Output = Result<CallResult, CallError>;

    fn poll(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<Self::Output> {
        let outcome = std::task::ready!(self.slot.as_ref().expect(TAKEN).poll(context));
        self.slot = None;
        Poll::Ready(outcome)
    }
}

/// Leaves out the answer, which may be secret.
impl std::fmt::Debug for CallHandle {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("CallHandle").field("done", &self.is_done()).finish()
    }
}

impl Drop for CallHandle {
    fn drop(&mut self) {
        if let Some(slot) = &self.slot {
            slot.forget_task();
        }
    }
}

impl Reply {
    pub(crate) fn send(mut self, outcome: Called) {
        self.outcome = Some(outcome);
    }
}

impl Drop for Reply {
    fn drop(&mut self) {
        self.permit = None; // first, so that a caller that hears the outcome finds the room free
        self.slot.fill(self.outcome.take().unwrap_or(Err(CallError::Stopped)));
    }
}
