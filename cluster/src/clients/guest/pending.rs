//! One request of the program, and how it is answered: by the node, or without it.

use std::sync::Arc;
use std::time::{Duration, Instant};

use quorate_engine::released_texts::UNANSWERED;
use quorate_engine::{CommitError, Index, SchemaChangeError};

use super::calls::Call;
use super::commits::{Commit, Stage};
use crate::calls;
use crate::error::OutcomeError;
use crate::fresh::FreshError;
use crate::procedure::CallError;
use crate::reason::QuorumReason;
use crate::slot::{FreshSlot, OutcomeSlot, Slot};
use crate::wire::guest::worker::Report;
use crate::wire::guest::{Answer, Request};

/// One request, and the thread or task that waits for it.
pub(super) struct Pending {
    /// A commit and a call choose each of their requests when that is sent.
    pub(super) request: Request,
    pub(super) reply: Reply,
    /// The end of its timeout. A commit or call is not sent anew after that.
    pub(super) patience: Instant,
    /// When it is given up. That is put off while the node is at work on it.
    pub(super) deadline: Instant,
    pub(super) progress: Progress,
}

/// Where a thread waits.
pub(super) enum Reply {
    Commit(Box<Commit>),
    Fresh {
        limit_ms: u64,
        slot: Arc<FreshSlot>,
    },
    Outcome(Arc<OutcomeSlot>),
    Change {
        /// An earlier node got the request, and its answer was lost.
        is_repeated: bool,
        slot: Arc<Slot<Result<Index, SchemaChangeError>>>,
    },
    Call(Call),
    Service(calls::Reply),
    /// The error says why no report came.
    Report(Arc<Slot<Result<Report, String>>>),
}

pub(super) enum Progress {
    /// To be sent from this moment on.
    Unsent(Instant),
    /// With the end of its message in the stream.
    Sent(u64),
    /// To be passed on when this index is visible.
    Answered(Index, Answer),
}

/// Each lane has its own room on the node, so that slow procedures delay no commit, and neither
/// delays the heartbeats that a service carries.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Lane {
    Commits,
    Calls,
    Services,
    /// A worker's waits for log indexes, which cost its owner next to nothing.
    Waits,
    Others,
}

impl Pending {
    pub(super) fn new(request: Request, reply: Reply, limit: Duration) -> Self {
        let now = Instant::now();
        let deadline = now + limit;
        Self { request, reply, patience: deadline, deadline, progress: Progress::Unsent(now) }
    }

    /// A reader that sends no request, and waits until `index` is visible.
    pub(super) fn for_index(index: Index, reply: Reply, limit: Duration) -> Self {
        let progress = Progress::Answered(index, Answer::Fresh(Ok(())));
        Self { progress, ..Self::new(Request::Fresh { limit_ms: 0 }, reply, limit) }
    }

    /// Answers as well as possible without the node. `trouble` is why the client's data may be old.
    pub(super) fn give_up(self, visible: Index, trouble: Option<&str>) {
        let is_sent = !matches!(self.progress, Progress::Unsent(_));
        let is_answered = matches!(self.progress, Progress::Answered(..));
        let reason = trouble.unwrap_or("the node or owner did not answer in time").to_owned();
        match (self.reply, self.progress) {
            (Reply::Commit(commit), progress) => {
                let error = match progress {
                    Progress::Answered(_, Answer::Commit(Err(error))) => error,
                    Progress::Answered(_, Answer::Commit(Ok(done))) => {
                        CommitError::NotEverywhere { index: done.index, missing: vec![] }
                    }
                    _ => commit.unanswered(reason),
                };
                commit.finish(Err(error));
            }
            (Reply::Fresh { slot, .. }, _) if !is_answered && trouble.is_some() => {
                slot.fill(Err(no_quorum(reason)));
            }
            (Reply::Fresh { limit_ms, slot }, _) => {
                slot.fill(Err(FreshError::TimedOut { limit_ms, visible }));
            }
            (Reply::Outcome(slot), Progress::Answered(_, Answer::Outcome(told))) => slot.fill(told),
            (Reply::Outcome(slot), _) if is_sent => slot.fill(Err(OutcomeError::TimedOut)),
            (Reply::Outcome(slot), _) => slot.fill(Err(OutcomeError::NoQuorum { reason })),
            (Reply::Change { is_repeated, slot }, _) => slot.fill(Err(if is_repeated || is_sent {
                SchemaChangeError::InDoubt { reason }
            } else {
                SchemaChangeError::Unavailable { reason }
            })),
            (Reply::Call(call), Progress::Answered(_, Answer::Call(Err(error))))
                if !matches!(error, CallError::ResultLost { .. }) =>
            {
                call.reply.send(Err(error));
            }
            // Also a call that is done: its result would promise that its writes are visible.
            (Reply::Call(call), _) => {
                let error = call.unanswered(reason);
                call.reply.send(Err(error));
            }
            (Reply::Service(reply), _) => {
                let why = trouble.map_or(" in time".to_owned(), |trouble| format!(": {trouble}"));
                reply.send(Err(CallError::NoQuorum { reason: format!("{UNANSWERED}{why}") }));
            }
            (Reply::Report(slot), _) => slot.fill(Err(reason)),
        }
    }

    pub(super) fn pass_on(self, visible: Index) {
        let Progress::Answered(_, answer) = self.progress else {
            return self.give_up(visible, None);
        };
        match (self.reply, answer) {
            (Reply::Commit(commit), Answer::Commit(result)) => commit.finish(result),
            (Reply::Fresh { slot, .. }, Answer::Fresh(result)) => {
                slot.fill(result.map(|()| visible).map_err(no_quorum));
            }
            (Reply::Fresh { limit_ms, slot }, Answer::Behind) => {
                slot.fill(Err(FreshError::TimedOut { limit_ms, visible }));
            }
            (Reply::Outcome(slot), Answer::Outcome(result)) => slot.fill(result),
            // This node did nothing, but the earlier one may have.
            (
                Reply::Change { is_repeated: true, slot },
                Answer::Change(Err(
                    SchemaChangeError::Unavailable { reason }
                    | SchemaChangeError::Unsupported { reason }
                    | SchemaChangeError::Denied { reason },
                )),
            ) => slot.fill(Err(SchemaChangeError::InDoubt { reason })),
            (Reply::Change { slot, .. }, Answer::Change(result)) => slot.fill(result),
            (Reply::Call(Call { reply, .. }) | Reply::Service(reply), Answer::Call(result)) => {
                reply.send(result);
            }
            (Reply::Report(slot), Answer::Report(report)) => slot.fill(Ok(report)),
            // An answer of the wrong kind counts as no answer.
            (reply, _) => {
                Self { reply, progress: Progress::Sent(0), ..self }.give_up(visible, None);
            }
        }
    }

    /// True while the request takes room on the node: one with an id does until it is passed on.
    pub(super) fn is_under_way(&self) -> bool {
        matches!(self.progress, Progress::Sent(_)) || self.id().is_some()
    }

    /// The id that a node has reserved or given for it.
    pub(super) fn id(&self) -> Option<quorate_engine::TransactionId> {
        match &self.reply {
            Reply::Commit(commit) => commit.id(),
            Reply::Call(call) => call.id,
            _ => None,
        }
    }

    pub(super) fn lane(&self) -> Lane {
        match self.reply {
            Reply::Commit(_) => Lane::Commits,
            Reply::Call(_) => Lane::Calls,
            Reply::Service(_) => Lane::Services,
            _ if matches!(self.request, Request::Reach { .. }) => Lane::Waits,
            _ => Lane::Others,
        }
    }

    /// False for a request that fails at once without a node, as its caller has its own way to go
    /// on. Also false once the caller's own limit is over, unless a node may have the request.
    pub(super) fn waits_for_next_node(&self, now: Instant) -> bool {
        let until = match &self.reply {
            Reply::Commit(commit) => commit.until,
            Reply::Call(call) => call.until,
            Reply::Service(_) | Reply::Report(_) => return false,
            _ => return !matches!(self.request, Request::Reach { index: Index(0), .. }),
        };
        self.is_in_doubt() || until.is_none_or(|until| now < until)
    }

    /// True for a commit, a call or a schema change that some node may have.
    pub(super) fn is_in_doubt(&self) -> bool {
        match &self.reply {
            Reply::Commit(commit) => matches!(commit.stage, Stage::InDoubt(_)),
            Reply::Change { is_repeated, .. } => *is_repeated,
            Reply::Call(call) => call.is_sent,
            _ => false,
        }
    }
}

pub(super) fn no_quorum(why: String) -> FreshError {
    FreshError::NoQuorum { reason: QuorumReason::Guest { why } }
}
