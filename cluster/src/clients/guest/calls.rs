//! A guest's call of a procedure, from the request queue to its answer.
//!
//! ```text
//!   Reserve --> Call --> the answer
//!      ^---'     '-----> Outcome, if the answer is lost or the node is in doubt
//!   the connection is lost before the call is sent
//! ```
//!
//! A call is sent again only if it is certain that nothing was written. A database alone gives no
//! ids, so there a call skips the first step, and stays in doubt if its answer is lost.

use std::sync::Arc;
use std::time::Instant;

use quorate_engine::{Outcome, TransactionId};

use crate::calls::Reply;
use crate::procedure::{CallError, CallRequest, Called};
use crate::wire::guest::{Answer, Request};

/// The origin in the error of a call that had no id, and whose answer is lost.
pub(crate) const UNNAMED: u128 = u128::MAX - 1;

/// See the module.
pub(super) struct Call {
    request: Arc<CallRequest>,
    /// The end of the caller's own limit.
    pub(super) until: Option<Instant>,
    pub(super) id: Option<TransactionId>,
    /// Some node may have the call.
    pub(super) is_sent: bool,
    /// The last refusal came from a node whose event loop had not started.
    was_early: bool,
    pub(super) reply: Reply,
}

impl Call {
    pub(super) fn new(request: CallRequest, until: Option<Instant>, reply: Reply) -> Self {
        Self {
            request: Arc::new(request),
            until,
            id: None,
            is_sent: false,
            was_early: false,
            reply,
        }
    }

    /// The next request, which counts as sent from now on.
    pub(super) fn next_request(&mut self, is_unnamed: bool, now: Instant) -> Request {
        if self.is_sent {
            return Request::Outcome(self.name());
        }
        if self.id.is_none() && !is_unnamed {
            return Request::Reserve;
        }
        self.is_sent = true;
        let left = self.until.map(|until| until.saturating_duration_since(now));
        let limit_ms = left.map(|left| left.as_millis() as u64);
        Request::Call { id: self.id, limit_ms, request: Arc::clone(&self.request) }
    }

    /// The call's result, or `None` if it needs another request.
    pub(super) fn hear(&mut self, answer: Answer) -> Option<Called> {
        Some(Err(match answer {
            Answer::Reserved(id, _) if !self.is_sent => {
                self.id = Some(id);
                return None;
            }
            Answer::Call(Err(error @ CallError::NotListening))
                if self.until.is_some_and(|until| Instant::now() >= until) =>
            {
                error
            }
            // The guest, unlike its node, may go on elsewhere. And a node admits clients while it
            // opens, a moment before it listens.
            Answer::Call(Err(CallError::Stopped | CallError::NotListening))
            | Answer::Outcome(Ok(Outcome::NotCommitted)) => {
                self.was_early = matches!(answer, Answer::Call(Err(CallError::NotListening)));
                self.id = None;
                self.is_sent = false;
                return None;
            }
            Answer::Call(Err(CallError::InDoubt(_))) | Answer::Outcome(Err(_))
                if self.id.is_some() =>
            {
                return None;
            }
            Answer::Call(result) => return Some(result),
            Answer::Outcome(Ok(Outcome::Committed(index))) => CallError::ResultLost { index },
            _ => self.unanswered("the node sent an invalid response".to_owned()),
        }))
    }

    /// The connection is gone. Returns the call's error if no other node can tell more.
    /// `is_delivered` says that its last request was written whole.
    pub(super) fn lose_node(&mut self, is_delivered: bool) -> Option<CallError> {
        self.was_early = false;
        self.is_sent &= is_delivered || self.id.is_some();
        if !self.is_sent {
            self.id = None; // it was good on that connection only
        }
        (self.is_sent && self.id.is_none()).then(|| CallError::InDoubt(self.name()))
    }

    /// The error of a call that gets no answer.
    pub(super) fn unanswered(&self, reason: String) -> CallError {
        match (self.is_sent, self.was_early) {
            (true, _) => CallError::InDoubt(self.name()),
            (false, true) => CallError::NotListening,
            (false, false) => CallError::NoQuorum { reason },
        }
    }

    fn name(&self) -> TransactionId {
        self.id.unwrap_or(TransactionId { origin: UNNAMED, sequence: 1 })
    }
}
