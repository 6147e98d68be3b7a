//! The requests of the program's threads, from the desk to the node and back.
//!
//! ```text
//!   unsent --> sent --> answered --> passed on, once the guest has caught up with the answer
//!      ^---------' the connection is lost, or the node is in doubt: a commit becomes the question
//!                  for its outcome
//! ```
//!
//! Every question is answered once, at its deadline at the latest.

use std::collections::BTreeMap;
use std::io;
use std::sync::Arc;
use std::time::{Duration, Instant};

use quorate_engine::{Acknowledged, CommitError, Index, Outcome, SchemaChangeError, TransactionId};

use super::calls::Call;
use crate::error::OutcomeError;
use crate::fresh::FreshError;
use crate::procedure::{self, CallError};
use crate::reason::QuorumReason;
use crate::runtime::Slot;
use crate::transport::Line;
use crate::wire::guest::{Answer, FromGuest, Request};

/// The most requests that may be under way in each [lane](Question::lane), apart from those whose
/// id is reserved already.
const UNDER_WAY_MAX: [usize; 4] = [64, 256, 272, usize::MAX];

/// The pause before the outcome of a commit is asked for again.
const AGAIN: Duration = Duration::from_millis(100);

/// A busy node says so twice a second, and each time its guest waits at least this much longer.
const EXCUSED: Duration = Duration::from_secs(3);

/// One request, and the thread that waits for it.
pub(super) struct Question {
    request: Request,
    reply: Reply,
    deadline: Instant,
    progress: Progress,
}

/// Where a thread waits.
pub(super) enum Reply {
    /// For an id with its low water.
    Id(Arc<Slot<Option<(TransactionId, u64)>>>),
    Commit {
        id: TransactionId,
        everywhere: bool,
        slot: Arc<Slot<Result<Acknowledged, CommitError>>>,
    },
    Fresh {
        limit_ms: u64,
        slot: Arc<Slot<Result<Index, FreshError>>>,
    },
    Outcome(Arc<Slot<Result<Outcome, OutcomeError>>>),
    Change {
        /// An earlier node got the request, and its answer was lost.
        is_repeated: bool,
        slot: Arc<Slot<Result<Index, SchemaChangeError>>>,
    },
    /// The call chooses each of its requests when that is sent.
    Call(Call),
    Service(procedure::Reply),
}

enum Progress {
    /// To be sent from this moment on.
    Unsent(Instant),
    Sent,
    /// To be passed on when this index is visible.
    Answered(Index, Answer),
}

/// All questions that the follower has taken from the desk, by token.
#[derive(Default)]
pub(super) struct Questions {
    open: BTreeMap<u64, Question>,
    newest: u64,
    /// Reserved ids that the node may forget; the node has not been notified yet.
    heard: Vec<TransactionId>,
    /// Whether the node's release changes the schema for guests.
    pub(super) node_takes_changes: bool,
    /// Whether it takes their calls, and has services.
    pub(super) node_takes_calls: bool,
    /// The other end is a database alone, which reserves no ids for calls.
    pub(super) calls_are_unnamed: bool,
}

impl Question {
    pub(super) fn new(request: Request, reply: Reply, limit: Duration) -> Self {
        let now = Instant::now();
        Self { request, reply, deadline: now + limit, progress: Progress::Unsent(now) }
    }

    /// A reader that sends no request, and waits until `index` is visible.
    pub(super) fn for_index(index: Index, reply: Reply, limit: Duration) -> Self {
        let progress = Progress::Answered(index, Answer::Fresh(Ok(())));
        Self { progress, ..Self::new(Request::Fresh { limit_ms: 0 }, reply, limit) }
    }

    /// Answers as well as possible without the node. `trouble` is why the guest's data may be old.
    pub(super) fn give_up(self, visible: Index, trouble: Option<&str>) {
        let is_sent = !matches!(self.progress, Progress::Unsent(_));
        let is_answered = matches!(self.progress, Progress::Answered(..));
        let reason = trouble.unwrap_or("the guest has no connection to a node").to_owned();
        match (self.reply, self.progress) {
            (Reply::Id(slot), _) => slot.fill(None),
            (Reply::Commit { slot, .. }, Progress::Answered(_, Answer::Commit(Err(error)))) => {
                slot.fill(Err(error));
            }
            (Reply::Commit { slot, .. }, Progress::Answered(_, Answer::Commit(Ok(done)))) => {
                slot.fill(Err(CommitError::NotEverywhere { index: done.index, missing: vec![] }));
            }
            (Reply::Commit { slot, .. }, _) if !is_sent && is_submit(&self.request) => {
                slot.fill(Err(CommitError::NoQuorum { reason }));
            }
            (Reply::Commit { id, slot, .. }, _) => slot.fill(Err(CommitError::InDoubt(id))),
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
            (Reply::Service(reply), _) => reply.send(Err(CallError::NoQuorum { reason })),
        }
    }

    fn pass_on(self, visible: Index) {
        let Progress::Answered(_, answer) = self.progress else {
            return self.give_up(visible, None);
        };
        match (self.reply, answer) {
            (Reply::Id(slot), Answer::Reserved(id, low_water)) => slot.fill(Some((id, low_water))),
            (Reply::Commit { slot, .. }, Answer::Commit(result)) => slot.fill(result),
            (Reply::Fresh { slot, .. }, Answer::Fresh(result)) => {
                slot.fill(result.map(|()| visible).map_err(no_quorum));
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
            // An answer of the wrong kind counts as no answer.
            (reply, _) => Self { reply, progress: Progress::Sent, ..self }.give_up(visible, None),
        }
    }

    /// True while the question takes room on the node: one with an id does until it is passed on.
    fn is_under_way(&self) -> bool {
        matches!(self.progress, Progress::Sent) || self.id().is_some()
    }

    /// The id that a node has reserved for it.
    fn id(&self) -> Option<TransactionId> {
        match &self.reply {
            Reply::Commit { id, .. } => Some(*id),
            Reply::Call(call) => call.id,
            _ => None,
        }
    }

    /// Each lane has its own room, so that slow procedures delay no commit, and neither delays the
    /// signs of life that a service carries.
    fn lane(&self) -> usize {
        match self.reply {
            Reply::Call(_) => 1,
            Reply::Service(_) => 2,
            _ if matches!(self.request, Request::Await { .. } | Request::Reach { .. }) => 3,
            _ => 0,
        }
    }

    /// The answer in place of a node whose release would not understand the request.
    fn refusal(&self, takes_changes: bool, takes_calls: bool) -> Option<Answer> {
        let older = |lack| {
            format!("the guest's node runs a release that {lack} upgrade it, or visit another node")
        };
        match self.reply {
            Reply::Change { .. } if !takes_changes => {
                let reason = older("changes no schema for guests;");
                Some(Answer::Change(Err(SchemaChangeError::Unsupported { reason })))
            }
            Reply::Call(Call { is_sent: false, .. }) | Reply::Service(_) if !takes_calls => {
                let message = older("takes no calls of guests; nothing was written,");
                Some(Answer::Call(Err(CallError::Refused { message })))
            }
            _ => None,
        }
    }

    /// True for a commit, a call or a schema change that some node may have.
    fn is_in_doubt(&self) -> bool {
        matches!(self.reply, Reply::Commit { .. }) && !is_submit(&self.request)
            || matches!(self.reply, Reply::Change { is_repeated: true, .. })
            || matches!(self.reply, Reply::Call(Call { is_sent: true, .. }))
    }
}

impl Questions {
    pub(super) fn add(&mut self, question: Question) {
        self.newest += 1;
        self.open.insert(self.newest, question);
    }

    /// The earliest deadline of an open question.
    pub(super) fn next_deadline(&self) -> Option<Instant> {
        self.open.values().map(|question| question.deadline).min()
    }

    /// Queues the requests that are due, as far as there is room.
    pub(super) fn send(&mut self, line: &mut Line, now: Instant) -> io::Result<()> {
        self.heard.drain(..).try_for_each(|id| line.send(FromGuest::Heard(id).encode()))?;
        let mut under_way = [0; UNDER_WAY_MAX.len()];
        for question in self.open.values().filter(|question| question.is_under_way()) {
            under_way[question.lane()] += 1;
        }
        for (token, question) in &mut self.open {
            if !matches!(question.progress, Progress::Unsent(from) if from <= now) {
                continue;
            }
            let lane = question.lane();
            let has_room = under_way[lane] < UNDER_WAY_MAX[lane]
                || matches!(question.reply, Reply::Commit { .. })
                || matches!(question.reply, Reply::Call(Call { id: Some(_), .. }));
            if let Some(answer) = question.refusal(self.node_takes_changes, self.node_takes_calls) {
                question.progress = Progress::Answered(Index(0), answer);
            } else if has_room {
                if let Reply::Call(call) = &mut question.reply {
                    question.request = call.next_request(self.calls_are_unnamed, now);
                }
                line.send(FromGuest::Ask(*token, question.request.clone()).encode())?;
                question.progress = Progress::Sent;
                under_way[lane] += 1;
            }
        }
        Ok(())
    }

    /// The node is busy with a large commit. Commits and calls without a limit wait for that.
    pub(super) fn excuse(&mut self, now: Instant) {
        for question in self.open.values_mut() {
            let is_patient = match (&question.reply, &question.request) {
                (Reply::Call(call), _) => call.until.is_none(),
                (_, Request::Reserve | Request::Submit { limit_ms: None, .. }) => true,
                _ => false,
            };
            if is_patient {
                question.deadline = question.deadline.max(now + EXCUSED);
            }
        }
    }

    /// A schema change takes as long as the data needs, so it is awaited while the node speaks.
    /// So is a worker's commit without a limit of its own: its owner has one.
    pub(super) fn await_changes_until(&mut self, deadline: Instant) {
        for question in self.open.values_mut() {
            if matches!(
                question.request,
                Request::Change(_) | Request::Await { has_limit: false, .. }
            ) {
                question.deadline = deadline;
            }
        }
    }

    /// Records the node's answer.
    pub(super) fn answered(&mut self, token: u64, after: Index, answer: Answer) {
        let is_sent = |question: &&mut Question| matches!(question.progress, Progress::Sent);
        let Some(question) = self.open.get_mut(&token).filter(is_sent) else {
            if let Answer::Reserved(id, _) = answer {
                self.heard.push(id); // its commit has given up
            }
            return;
        };
        if let Reply::Call(call) = &mut question.reply {
            question.progress = match call.hear(answer) {
                Some(result) => Progress::Answered(after, Answer::Call(result)),
                None if call.is_sent => Progress::Unsent(Instant::now() + AGAIN),
                None => Progress::Unsent(Instant::now()),
            };
            return;
        }
        let Reply::Commit { id, everywhere, .. } = question.reply else {
            question.progress = Progress::Answered(after, answer);
            return;
        };
        let result = match answer {
            Answer::Outcome(Ok(outcome)) => ended(id, everywhere, outcome),
            // The guest, unlike its node, may go on elsewhere.
            Answer::Commit(Err(CommitError::Stopped)) => {
                Err(CommitError::NoQuorum { reason: "the guest's node is stopped".to_owned() })
            }
            Answer::Commit(result) if !matches!(result, Err(CommitError::InDoubt(_))) => result,
            _ => {
                question.request = Request::Outcome(id);
                question.progress = Progress::Unsent(Instant::now() + AGAIN);
                return;
            }
        };
        question.progress = Progress::Answered(after, Answer::Commit(result));
    }

    /// The connection is gone: the questions go to the next node, and a commit becomes a request
    /// for its outcome.
    pub(super) fn lost(&mut self, now: Instant) {
        for question in self.open.values_mut() {
            if !matches!(question.progress, Progress::Answered(..))
                && let Reply::Call(call) = &mut question.reply
                && let Some(error) = call.lose_node()
            {
                question.progress = Progress::Answered(Index(0), Answer::Call(Err(error)));
            }
        }
        for question in self.open.values_mut().filter(|one| matches!(one.progress, Progress::Sent))
        {
            question.progress = Progress::Unsent(now);
            match &mut question.reply {
                Reply::Commit { id, .. } => question.request = Request::Outcome(*id),
                Reply::Change { is_repeated, .. } => *is_repeated = true,
                _ => {}
            }
        }
    }

    /// Passes on the answers whose index is visible, and gives up the questions whose time is over.
    /// If no node can be found (`is_stranded`), only commits in doubt wait for one.
    pub(super) fn settle(&mut self, visible: Index, trouble: Option<&str>, is_stranded: bool) {
        let now = Instant::now();
        for (token, question) in std::mem::take(&mut self.open) {
            match question.progress {
                Progress::Answered(after, _) if after <= visible => {
                    self.heard.extend(question.id());
                    question.pass_on(visible);
                }
                _ if now >= question.deadline => question.give_up(visible, trouble),
                Progress::Unsent(_) if is_stranded && !question.is_in_doubt() => {
                    question.give_up(visible, trouble);
                }
                _ => drop(self.open.insert(token, question)),
            }
        }
    }

    /// The follower ends.
    pub(super) fn give_up(&mut self, visible: Index, why: &str) {
        for question in std::mem::take(&mut self.open).into_values() {
            question.give_up(visible, Some(why));
        }
    }
}

/// The result of a commit that was in doubt, given its outcome.
fn ended(
    id: TransactionId,
    everywhere: bool,
    outcome: Outcome,
) -> Result<Acknowledged, CommitError> {
    match outcome {
        Outcome::Committed(index) if everywhere => {
            Err(CommitError::NotEverywhere { index, missing: Vec::new() })
        }
        Outcome::Committed(index) => Ok(index.into()),
        Outcome::NotCommitted => Err(CommitError::NoQuorum {
            reason: "the guest's node did not get it through".to_owned(),
        }),
        Outcome::Forgotten | Outcome::Unknown => Err(CommitError::InDoubt(id)),
    }
}

fn is_submit(request: &Request) -> bool {
    matches!(request, Request::Submit { .. })
}

fn no_quorum(why: String) -> FreshError {
    FreshError::NoQuorum { reason: QuorumReason::Guest { why } }
}
