//! The commit path: submissions wait in a queue until the keeper has stored them.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::{Duration, Instant};

use parking_lot::{Condvar, Mutex};
use quorate_engine::{
    Access, Acknowledge, Acknowledged, BeginError, CommitError, CommitOptions, CommitPath,
    CommitTicket, Index, Submission, TransactionId,
};

use crate::renewal::Renewal;

/// More than this wait for room first.
const WAITING_MAX: usize = 1 << 14;

/// So many transactions that were in doubt are remembered, the newest.
const SETTLED_MAX: usize = 1 << 16;

type Outcome = Result<Acknowledged, CommitError>;

/// A commit on its way: what is to be stored, and who waits.
#[derive(Debug)]
pub(crate) struct Waiting {
    pub(crate) submission: Submission,
    /// It wants to hear which nodes have it.
    pub(crate) wants_nodes: bool,
    /// Until when it waits for a disk in trouble, if its program said that.
    pub(crate) until: Option<Instant>,
    /// It has been told that nobody knows whether it is stored.
    pub(crate) is_in_doubt: bool,
}

/// Where the outcome will be.
#[derive(Debug, Default)]
pub(crate) struct Ticket {
    outcome: Mutex<Option<Outcome>>,
    is_there: Condvar,
}

#[derive(Debug, Default)]
struct Queue {
    waiting: Vec<Waiting>,
    renewals: Vec<Renewal>,
    is_closed: bool,
    /// Why nothing can be stored any more.
    failure: Option<String>,
    /// Why nothing can be stored for now.
    trouble: Option<String>,
}

/// The ids of this life of the database.
#[derive(Debug, Default)]
struct Ids {
    last: u64,
    /// Given out and not answered, with who waits if it was submitted.
    open: BTreeMap<u64, Option<Arc<Ticket>>>,
    /// Those that may be on disk or not, as long as that is tried.
    in_doubt: BTreeSet<u64>,
    /// Those that were in doubt and committed: the engine forgets what was answered.
    settled: BTreeMap<u64, Index>,
    /// Nobody will find out what is in doubt.
    has_given_up: bool,
}

/// What is known of a transaction of this life of the database.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Fate {
    /// It was in doubt, and committed.
    Committed(Index),
    /// It was answered, or is of another life: the engine knows what there is to know.
    Answered,
    /// The disk is in trouble, and will tell when that is over.
    Open {
        /// What it says.
        trouble: String,
    },
    /// The disk failed: only opening the database again can tell.
    Lost,
}

/// See the module.
#[derive(Debug)]
pub(crate) struct Path {
    origin: u128,
    ids: Mutex<Ids>,
    has_answered: Condvar,
    queue: Mutex<Queue>,
    has_work: Condvar,
    has_room: Condvar,
}

impl Path {
    /// `origin` names this life of the database: no other has the same.
    pub(crate) fn new(origin: u128) -> Path {
        Path {
            origin,
            ids: Mutex::default(),
            has_answered: Condvar::new(),
            queue: Mutex::default(),
            has_work: Condvar::new(),
            has_room: Condvar::new(),
        }
    }

    /// All that waits, if need be after waiting for it until `until`; None once it is closed and
    /// nothing is left.
    pub(crate) fn take(&self, until: Option<Instant>) -> Option<Vec<Waiting>> {
        let mut queue = self.queue.lock();
        while queue.waiting.is_empty() && queue.renewals.is_empty() && !queue.is_closed {
            match until {
                None => self.has_work.wait(&mut queue),
                Some(until) if self.has_work.wait_until(&mut queue, until).timed_out() => break,
                Some(_) => {}
            }
        }
        let is_over = queue.is_closed && queue.waiting.is_empty();
        self.has_room.notify_all();
        (!is_over).then(|| std::mem::take(&mut queue.waiting))
    }

    /// Hands a change of the dictionary to the keeper. It is dropped if nothing can be stored.
    pub(crate) fn ask_renewal(&self, renewal: Renewal) {
        let mut queue = self.queue.lock();
        if queue.failure.is_none() && !queue.is_closed {
            queue.renewals.push(renewal);
            self.has_work.notify_one();
        }
    }

    pub(crate) fn take_renewals(&self) -> Vec<Renewal> {
        std::mem::take(&mut self.queue.lock().renewals)
    }

    /// Waits for so long, or until the database is closed.
    pub(crate) fn pause(&self, time: Duration) {
        self.pause_until(after(time));
    }

    /// Waits until then, or until the database is closed.
    pub(crate) fn pause_until(&self, until: Option<Instant>) {
        let mut queue = self.queue.lock();
        let Some(until) = until else { return };
        while !queue.is_closed && !self.has_work.wait_until(&mut queue, until).timed_out() {}
    }

    pub(crate) fn answer(&self, sequence: u64, outcome: Outcome) {
        let mut ids = self.ids.lock();
        let ticket = ids.open.remove(&sequence).flatten();
        match &outcome {
            Err(CommitError::InDoubt(_)) => {
                ids.in_doubt.insert(sequence);
            }
            Ok(done) if ids.in_doubt.remove(&sequence) => {
                ids.settled.insert(sequence, done.index);
                if ids.settled.len() > SETTLED_MAX {
                    ids.settled.pop_first();
                }
            }
            _ => {}
        }
        drop(ids);
        self.has_answered.notify_all();
        if let Some(ticket) = ticket {
            *ticket.outcome.lock() = Some(outcome);
            ticket.is_there.notify_all();
        }
    }

    /// Nobody stores anything any more: all who wait hear that they may be on disk or not.
    pub(crate) fn abandon(&self, reason: String) {
        self.fail(reason);
        self.queue.lock().waiting.clear();
        self.take_renewals();
        let is_submitted =
            |(sequence, ticket): (&u64, &Option<_>)| ticket.is_some().then_some(*sequence);
        let left: Vec<u64> = self.ids.lock().open.iter().filter_map(is_submitted).collect();
        for sequence in left {
            let id = TransactionId { origin: self.origin, sequence };
            self.answer(sequence, Err(CommitError::InDoubt(id)));
        }
    }

    /// Waits until a transaction of this life has an outcome; for one that is in doubt not longer
    /// than `limit`.
    pub(crate) fn fate(&self, id: TransactionId, limit: Duration) -> Fate {
        if id.origin != self.origin {
            return Fate::Answered;
        }
        let (mut ids, until) = (self.ids.lock(), after(limit));
        loop {
            if let Some(index) = ids.settled.get(&id.sequence) {
                return Fate::Committed(*index);
            }
            if ids.open.contains_key(&id.sequence) {
                self.has_answered.wait(&mut ids);
            } else if !ids.in_doubt.contains(&id.sequence) {
                return Fate::Answered;
            } else if ids.has_given_up {
                return Fate::Lost;
            } else if let Some(until) = until {
                if self.has_answered.wait_until(&mut ids, until).timed_out() {
                    drop(ids);
                    return Fate::Open { trouble: self.trouble().unwrap_or_default() };
                }
            } else {
                self.has_answered.wait(&mut ids);
            }
        }
    }

    /// True if no commit is under way but these, which are about to be answered.
    pub(crate) fn has_only(&self, answered: &[Waiting]) -> bool {
        let open = answered.iter().filter(|waiting| !waiting.is_in_doubt).count();
        self.ids.lock().open.len() == open
    }

    pub(crate) fn set_trouble(&self, reason: Option<String>) {
        self.queue.lock().trouble = reason;
    }

    pub(crate) fn trouble(&self) -> Option<String> {
        let queue = self.queue.lock();
        queue.failure.as_ref().or(queue.trouble.as_ref()).cloned()
    }

    pub(crate) fn is_closed(&self) -> bool {
        self.queue.lock().is_closed
    }

    /// From now on nothing can be stored.
    pub(crate) fn fail(&self, reason: String) {
        self.ids.lock().has_given_up = true;
        self.has_answered.notify_all();
        self.queue.lock().failure.get_or_insert(reason);
        self.has_room.notify_all();
    }

    /// No transaction begins from now on; what waits is still stored.
    pub(crate) fn close(&self) {
        self.queue.lock().is_closed = true;
        self.has_work.notify_all();
        self.has_room.notify_all();
    }
}

impl CommitPath for Path {
    fn admit(&self, access: Access) -> Result<(), BeginError> {
        let is_closed = access == Access::ReadWrite && self.queue.lock().is_closed;
        if is_closed { Err(BeginError::Closed) } else { Ok(()) }
    }

    fn submit(
        &self,
        submission: Submission,
        options: CommitOptions,
    ) -> Result<Arc<dyn CommitTicket>, CommitError> {
        let (ticket, sequence) = (Arc::<Ticket>::default(), submission.id.sequence);
        let mut queue = self.queue.lock();
        let refusal = loop {
            match &queue.failure {
                Some(reason) => break Some(reason.clone()),
                None if queue.is_closed => break Some("the database is closed".to_owned()),
                None if queue.waiting.len() < WAITING_MAX => break None,
                None => self.has_room.wait(&mut queue),
            }
        };
        if let Some(reason) = refusal {
            self.ids.lock().open.remove(&sequence);
            self.has_answered.notify_all();
            return Err(CommitError::NotStored { reason });
        }
        self.ids.lock().open.insert(sequence, Some(Arc::clone(&ticket)));
        let wants_nodes = options.acknowledge == Acknowledge::AllLive;
        let until = options.limit.and_then(after);
        queue.waiting.push(Waiting { submission, wants_nodes, until, is_in_doubt: false });
        self.has_work.notify_one();
        Ok(ticket)
    }

    fn next_id(&self) -> (TransactionId, u64) {
        let mut ids = self.ids.lock();
        ids.last += 1;
        let sequence = ids.last;
        ids.open.insert(sequence, None);
        // What is in doubt is not settled.
        let open = ids.open.first_key_value().map_or(sequence, |(first, _)| *first);
        let low_water = ids.in_doubt.first().map_or(open, |first| open.min(*first));
        (TransactionId { origin: self.origin, sequence }, low_water)
    }

    fn is_alone(&self) -> bool {
        true
    }

    fn may_send_patches(&self) -> bool {
        true
    }
}

impl CommitTicket for Ticket {
    fn wait(&self) -> Outcome {
        let mut outcome = self.outcome.lock();
        loop {
            match &*outcome {
                Some(outcome) => return outcome.clone(),
                None => self.is_there.wait(&mut outcome),
            }
        }
    }

    fn try_wait(&self) -> Option<Outcome> {
        self.outcome.lock().clone()
    }

    fn wait_for(&self, limit: Duration) -> Option<Outcome> {
        let mut outcome = self.outcome.lock();
        if outcome.is_none() {
            self.is_there.wait_while_for(&mut outcome, |outcome| outcome.is_none(), limit);
        }
        outcome.clone()
    }
}

/// When something that is due after `wait` is.
pub(crate) fn after(wait: Duration) -> Option<Instant> {
    Instant::now().checked_add(wait)
}
