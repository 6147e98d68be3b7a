//! A call of the tree's procedures, repeated while it is certain that the leader did not do it.
//!
//! Until its limit the cluster gives a call to leader after leader, and learns its outcome and its
//! answer from the log. Asking by its id afterwards would give the outcome without the answer, so a
//! server's call has a limit that outlasts every stall which the server has to sit out.

use std::pin::Pin;
use std::task::{Context, Poll, Waker};
use std::time::{Duration, Instant};

use quorate::released_texts::Cause;
use quorate::{CallError, CallHandle, CallOptions, CommitError, Database};

use crate::options::REQUEST_BYTES_MAX;
use crate::tree::Rules;

/// Long enough for an election, or for a leader that has just opened to attach the tree.
pub(crate) const PATIENCE: Duration = Duration::from_secs(2);
const PAUSE: Duration = Duration::from_millis(10);

/// A server's call has at least this time, as a commit has by default.
const LIMIT_MIN: Duration = Duration::from_secs(5);

/// The procedures bound their own work. Beside an outsider the largest session ends in one call.
const RUN_LIMIT: Duration = Duration::from_secs(120);

/// See the module.
pub(crate) struct Call {
    name: &'static str,
    rules: Rules,
    args: Vec<u8>,
    began: Instant,
    /// How long it is repeated.
    patience: Duration,
    /// How long it waits for its outcome; `None` for as long as a commit.
    limit: Option<Duration>,
    state: State,
}

enum State {
    Due(Instant),
    Sent(CallHandle),
}

impl Call {
    /// The first poll sends it.
    pub(crate) fn new(name: &'static str, rules: Rules, args: Vec<u8>) -> Self {
        let began = Instant::now();
        Self { name, rules, args, began, patience: PATIENCE, limit: None, state: State::Due(began) }
    }

    /// The same call, which sits out a stall of this length.
    pub(crate) fn outlasting(self, stall: Duration) -> Self {
        Self { patience: stall.max(PATIENCE), limit: Some(stall.max(LIMIT_MIN)), ..self }
    }

    /// Lets the next refusal end the call, since its callers have gone.
    pub(crate) fn give_up(&mut self) {
        self.patience = Duration::ZERO;
    }

    /// The time after which the call must be polled even if the waker was not woken.
    pub(crate) fn pause(&self) -> Option<Duration> {
        match self.state {
            State::Due(at) => Some(at.saturating_duration_since(Instant::now())),
            State::Sent(_) => None,
        }
    }

    /// The outcome, once it is known. The call's writes are visible on this node by then.
    pub(crate) fn poll(
        &mut self,
        database: &Database,
        waker: &Waker,
    ) -> Option<Result<Vec<u8>, CallError>> {
        if self.pause() == Some(Duration::ZERO) {
            let mut args = Vec::with_capacity(32 + self.args.len());
            super::encode_rules(&self.rules, &mut args);
            args.extend_from_slice(&self.args);
            let options = CallOptions::default().run_limit(RUN_LIMIT);
            let mut options = options.max_bytes(2 * REQUEST_BYTES_MAX);
            options.limit = self.limit;
            self.state = State::Sent(database.call_async(self.name, &args, options));
        }
        let State::Sent(handle) = &mut self.state else { return None };
        match Pin::new(handle).poll(&mut Context::from_waker(waker)) {
            Poll::Pending => return None,
            Poll::Ready(Err(CallError::Commit(CommitError::SegmentFull { .. })))
                if !self.rules.is_full =>
            {
                self.rules.is_full = true;
            }
            // The cluster still takes other writes, so waiting would hold up those that make room.
            Poll::Ready(Err(CallError::NoQuorum { reason }))
                if matches!(Cause::of(&reason), Cause::DiskFull(_)) =>
            {
                return Some(Err(CallError::Commit(CommitError::NotStored { reason })));
            }
            Poll::Ready(Err(
                CallError::NoQuorum { .. }
                | CallError::UnknownProcedure { .. }
                | CallError::NotListening
                | CallError::NotDone(_)
                | CallError::Busy { .. }
                | CallError::Conflict,
            )) if self.began.elapsed() < self.patience => {}
            Poll::Ready(result) => return Some(result.map(|done| done.bytes)),
        }
        self.state = State::Due(Instant::now() + PAUSE);
        None
    }
}
