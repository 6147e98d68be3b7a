//! A client's commit, from the request queue to its outcome.
//!
//! ```text
//!   guest    Unwritten --> Reserved --> Submitted --> the answer
//!   worker   Unwritten --> Handed ----> Submitted --> the answer
//!                ^                          '--> InDoubt: the answer is lost, ask for the outcome
//!                '-- whenever it is certain that nothing was written
//! ```
//!
//! A commit is sent again only if nothing was written, and only while its timeout lasts. It then
//! gets a new id. So a commit whose id the program has seen is not sent again.

use std::sync::Arc;
use std::task::Waker;
use std::time::{Duration, Instant};

use quorate_engine::released_texts::NODE_IS_STOPPED;
use quorate_engine::{
    Acknowledge, Acknowledged, CommitError, CommitOptions, CommitTicket, Database, Handover,
    Outcome, Submission, TransactionId,
};
use quorate_forks::locks::{Condvar, Mutex};
use quorate_schema::bytes::Writer;

use super::calls::UNNAMED;
use super::request_queue::millis;
use crate::limits::LIMIT_MAX;
use crate::slot::{CommitResult, CommitSlot, Slot};
use crate::wire::guest::{Answer, Request};

/// The most commits of a client that have no outcome yet, and their bytes. Further ones block.
const WAITING_MAX: usize = 1 << 16;
const WAITING_BYTES_MAX: usize = 256 << 20;

/// One commit. If it is dropped without [`Commit::finish`], its waiter is never answered.
pub(super) struct Commit {
    pub(super) body: Body,
    pub(super) stage: Stage,
    everywhere: bool,
    /// The end of the caller's own limit.
    pub(super) until: Option<Instant>,
    ticket: Arc<Ticket>,
    place: Place,
    /// Why the last try on this connection wrote nothing.
    setback: Option<CommitError>,
}

pub(super) enum Body {
    /// A guest's, with a provisional id.
    Submission(Submission),
    Parcel(Handover),
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Stage {
    Unwritten,
    /// With the low water.
    Reserved(TransactionId, u64),
    /// The owner may have it. If it `is_named`, the owner submits it only after it has sent an id.
    Handed {
        is_named: bool,
    },
    Submitted(TransactionId),
    InDoubt(TransactionId),
}

/// What follows from an answer.
pub(super) enum Heard {
    Ended(CommitResult),
    /// The next request can be sent at once.
    Continues,
    /// The next request is sent after a pause.
    Pauses,
}

/// Where the program waits.
pub(super) struct Ticket {
    pub(super) slot: Arc<CommitSlot>,
    name: Mutex<Name>,
    named: Condvar,
}

#[derive(Default)]
struct Name {
    id: Option<TransactionId>,
    /// The program knows the id, so it must stay.
    is_told: bool,
    has_ended: bool,
}

/// Counts the commits that have no outcome yet.
#[derive(Default)]
pub(super) struct Waiting {
    /// Their number, and their bytes.
    amount: Mutex<(usize, usize)>,
    shrunk: Condvar,
}

/// One commit's part of [`Waiting`].
pub(super) struct Place(Arc<Waiting>, usize);

impl Commit {
    /// True if its transaction runs again after a conflict.
    pub(super) fn is_retry(&self) -> bool {
        match &self.body {
            Body::Submission(submission) => submission.attempts > 0,
            Body::Parcel(handover) => handover.is_retry,
        }
    }

    pub(super) fn new(body: Body, options: CommitOptions, place: Place) -> (Self, Arc<Ticket>) {
        let slot = Slot::new();
        let ticket = Arc::new(Ticket { slot, name: Mutex::default(), named: Condvar::new() });
        let commit = Self {
            body,
            stage: Stage::Unwritten,
            everywhere: options.acknowledge == Acknowledge::AllLive,
            until: options.limit.map(|limit| Instant::now() + limit.min(LIMIT_MAX)),
            ticket: Arc::clone(&ticket),
            place,
            setback: None,
        };
        (commit, ticket)
    }

    /// The next request, which counts as sent from now on. A worker's commit must have its id by
    /// `until_ms` of the owner's clock.
    pub(super) fn next_request(
        &mut self,
        database: &Database,
        owner_names_commits: bool,
        until_ms: u64,
    ) -> Request {
        let left = self.until.map(|until| until.saturating_duration_since(Instant::now()));
        let (limit_ms, everywhere) = (left.map(millis), self.everywhere);
        match (self.stage, &self.body) {
            (Stage::Submitted(id) | Stage::InDoubt(id), _) => Request::Outcome(id),
            (Stage::Reserved(id, low_water), Body::Submission(submission)) => {
                let mut encoded = Writer::new();
                database.renamed(submission, id, low_water).encode(&mut encoded);
                self.name(id);
                Request::Submit { submission: encoded.finish().into(), limit_ms, everywhere }
            }
            (_, Body::Submission(_)) => Request::Reserve,
            (_, Body::Parcel(handover)) => {
                self.stage = Stage::Handed { is_named: owner_names_commits && !handover.is_local };
                let parcel = Arc::clone(&handover.parcel);
                Request::Commit { parcel, limit_ms, everywhere, until_ms }
            }
        }
    }

    /// A node has the commit under this id.
    pub(super) fn name(&mut self, id: TransactionId) {
        self.stage = Stage::Submitted(id);
        self.ticket.name.lock().id = Some(id);
        self.ticket.named.notify_all();
    }

    /// The id that a node has reserved or given.
    pub(super) fn id(&self) -> Option<TransactionId> {
        match self.stage {
            Stage::Reserved(id, _) | Stage::Submitted(id) | Stage::InDoubt(id) => Some(id),
            Stage::Unwritten | Stage::Handed { .. } => None,
        }
    }

    pub(super) fn hear(&mut self, answer: Answer) -> Heard {
        match (answer, self.stage) {
            (Answer::Reserved(id, low_water), Stage::Unwritten) => {
                self.stage = Stage::Reserved(id, low_water);
                Heard::Continues
            }
            // The client, unlike its node, may go on elsewhere.
            (Answer::Commit(Err(CommitError::Stopped)), _) => {
                self.again(no_quorum(NODE_IS_STOPPED))
            }
            (Answer::Commit(Err(error @ CommitError::NotListening)), _) => self.again(error),
            (Answer::Outcome(Ok(Outcome::NotCommitted)), _) => {
                self.again(no_quorum("the node could not commit the transaction"))
            }
            (Answer::Outcome(Ok(Outcome::Committed(index))), _) if self.everywhere => {
                Heard::Ended(Err(CommitError::NotEverywhere { index, missing: Vec::new() }))
            }
            (Answer::Outcome(Ok(Outcome::Committed(index))), _) => Heard::Ended(Ok(index.into())),
            (Answer::Commit(result), _) if !matches!(result, Err(CommitError::InDoubt(_))) => {
                Heard::Ended(result)
            }
            (Answer::Outcome(Ok(_)), _) | (_, Stage::Unwritten | Stage::Handed { .. }) => {
                Heard::Ended(Err(self.unanswered("the node sent an invalid response".to_owned())))
            }
            (_, Stage::Reserved(id, _) | Stage::Submitted(id) | Stage::InDoubt(id)) => {
                self.stage = Stage::InDoubt(id);
                Heard::Pauses
            }
        }
    }

    /// Nothing was written, for this reason.
    fn again(&mut self, reason: CommitError) -> Heard {
        self.stage = Stage::Unwritten;
        let mut name = self.ticket.name.lock();
        if name.is_told {
            return Heard::Ended(Err(reason));
        }
        self.setback = Some(reason);
        name.id = None;
        Heard::Pauses
    }

    /// The connection is gone. `is_delivered` says that the whole request was written, and
    /// `is_read_out` that all which the other end had sent was read. Returns the commit's error if
    /// no other node can tell more.
    pub(super) fn lose_node(
        &mut self,
        is_delivered: bool,
        is_read_out: bool,
    ) -> Option<CommitError> {
        self.setback = None;
        self.stage = match self.stage {
            Stage::Handed { is_named } if is_delivered && !(is_named && is_read_out) => {
                return Some(unnamed_doubt());
            }
            Stage::Submitted(id) | Stage::InDoubt(id) => Stage::InDoubt(id),
            // A reserved id was good on that connection only.
            Stage::Unwritten | Stage::Reserved(..) | Stage::Handed { .. } => Stage::Unwritten,
        };
        None
    }

    /// The error of a commit whose deadline has passed.
    pub(super) fn unanswered(&self, reason: String) -> CommitError {
        match self.stage {
            Stage::Submitted(id) | Stage::InDoubt(id) => CommitError::InDoubt(id),
            Stage::Handed { is_named: false } => unnamed_doubt(),
            _ => self.setback.clone().unwrap_or(CommitError::NoQuorum { reason }),
        }
    }

    pub(super) fn finish(self, result: CommitResult) {
        drop((self.body, self.place)); // first, so that the woken thread finds them gone
        let mut name = self.ticket.name.lock();
        name.has_ended = true;
        if let Err(CommitError::InDoubt(id)) = result {
            name.id = Some(id);
        }
        drop(name);
        self.ticket.named.notify_all();
        self.ticket.slot.fill(result);
    }
}

fn no_quorum(reason: &str) -> CommitError {
    CommitError::NoQuorum { reason: reason.to_owned() }
}

fn unnamed_doubt() -> CommitError {
    CommitError::InDoubt(TransactionId { origin: UNNAMED, sequence: 1 })
}

impl CommitTicket for Ticket {
    fn wait(&self) -> Result<Acknowledged, CommitError> {
        self.slot.wait()
    }

    fn try_wait(&self) -> Option<Result<Acknowledged, CommitError>> {
        self.slot.try_wait()
    }

    fn wait_for(&self, limit: Duration) -> Option<Result<Acknowledged, CommitError>> {
        self.slot.wait_for(limit)
    }

    fn wake_later(&self, task: Waker) {
        self.slot.wake_later(task);
    }

    fn id(&self, _: TransactionId) -> Option<TransactionId> {
        let mut name = self.name.lock();
        self.named.wait_while(&mut name, |name| name.id.is_none() && !name.has_ended);
        name.is_told = true;
        name.id
    }
}

impl Waiting {
    /// Takes a place for a commit. Blocks while there is none, at most for `limit`.
    pub(super) fn enter(
        self: &Arc<Self>,
        bytes: usize,
        limit: Duration,
    ) -> Result<Place, CommitError> {
        let is_full =
            |amount: &mut (usize, usize)| amount.0 >= WAITING_MAX || amount.1 >= WAITING_BYTES_MAX;
        let mut amount = self.amount.lock();
        self.shrunk.wait_while_for(&mut amount, is_full, limit);
        if is_full(&mut amount) {
            return Err(CommitError::overloaded(format_args!(
                "{} commits of this process are waiting for its node. Wait for some to finish, \
                 then retry",
                amount.0
            )));
        }
        amount.0 += 1;
        amount.1 += bytes;
        Ok(Place(Arc::clone(self), bytes))
    }

    /// Blocks until all commits have ended, or none has for `patience`.
    pub(super) fn await_none(&self, patience: Duration) {
        let mut amount = self.amount.lock();
        while amount.0 > 0 && !self.shrunk.wait_for(&mut amount, patience).timed_out() {}
    }
}

impl Drop for Place {
    fn drop(&mut self) {
        let mut amount = self.0.amount.lock();
        amount.0 -= 1;
        amount.1 -= self.1;
        drop(amount);
        self.0.shrunk.notify_all();
    }
}
