//! The two ends of a call under way: the caller's handle, and the reply that completes it.
//!
//! A waker is the program's code, so a reply is never completed under a lock that a call needs.

use std::panic::{AssertUnwindSafe, catch_unwind};
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll, Waker};

use quorate_engine::TransactionId;
use quorate_forks::locks::{Condvar, Mutex};
use tracing::warn;

use crate::procedure::{CallError, CallResult, Called, Permit};

/// A call in progress, from [`Database::call_async`](crate::Database::call_async).
///
/// It is a [`Future`] that needs no runtime: the thread that completes the call wakes the waker
/// itself. That is usually the event loop, so a waker must return quickly and must not wait for the
/// database. Dropping the handle lets the call continue unobserved.
#[must_use = "the outcome of the call is only available through this handle"]
pub struct CallHandle {
    /// None once a poll has returned the outcome.
    meeting: Option<Arc<Meeting>>,
    pub(crate) id: Option<TransactionId>,
}

/// The end that completes a call. If it is dropped unsent, the call ends with `Stopped`.
#[derive(Debug)]
pub(crate) struct Reply {
    meeting: Arc<Meeting>,
    permit: Option<Permit>,
    outcome: Option<Called>,
}

#[derive(Debug, Default)]
struct Meeting {
    state: Mutex<State>,
    done: Condvar,
}

#[derive(Debug, Default)]
struct State {
    outcome: Option<Called>,
    waker: Option<Waker>,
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
        let meeting = self.meeting.as_ref().expect(TAKEN);
        let mut state = meeting.state.lock();
        loop {
            match state.outcome.take() {
                Some(outcome) => return outcome,
                None => meeting.done.wait(&mut state),
            }
        }
    }

    /// True once the outcome is known.
    pub fn is_done(&self) -> bool {
        self.meeting.as_ref().is_none_or(|meeting| meeting.state.lock().outcome.is_some())
    }

    /// As [`CallHandle::is_done`], after waiting up to `limit` for the outcome.
    pub(crate) fn is_done_within(&self, limit: std::time::Duration) -> bool {
        self.meeting.as_ref().is_none_or(|meeting| {
            let mut state = meeting.state.lock();
            meeting.done.wait_while_for(&mut state, |state| state.outcome.is_none(), limit);
            state.outcome.is_some()
        })
    }

    /// The call's id; only a node assigns one, unless it refuses the call immediately. Asking for
    /// its [outcome](crate::Database::outcome) withdraws a call that is not done yet: the handle
    /// then gives [`CallError::NotDone`].
    pub fn id(&self) -> Option<TransactionId> {
        self.id
    }

    pub(crate) fn pending(permit: Option<Permit>) -> (Self, Reply) {
        let meeting = Arc::<Meeting>::default();
        let handle = Self { meeting: Some(Arc::clone(&meeting)), id: None };
        (handle, Reply { meeting, permit, outcome: None })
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
        let mut state = self.meeting.as_ref().expect(TAKEN).state.lock();
        let Some(outcome) = state.outcome.take() else {
            if !state.waker.as_ref().is_some_and(|known| known.will_wake(context.waker())) {
                state.waker = Some(context.waker().clone());
            }
            return Poll::Pending;
        };
        drop(state);
        self.meeting = None;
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
        // The waker may keep a whole task alive.
        drop(self.meeting.take().and_then(|meeting| meeting.state.lock().waker.take()));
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
        let mut state = self.meeting.state.lock();
        state.outcome = Some(self.outcome.take().unwrap_or(Err(CallError::Stopped)));
        let waker = state.waker.take();
        drop(state);
        self.meeting.done.notify_one();
        if waker.is_some_and(|waker| catch_unwind(AssertUnwindSafe(|| waker.wake())).is_err()) {
            warn!("the waker of a call panicked");
        }
    }
}
