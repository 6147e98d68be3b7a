//! The commit path: submissions wait in a queue until the log writer has stored them.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, OnceLock};
use std::task::Waker;
use std::time::{Duration, Instant};

use quorate_engine::{
    Access, Acknowledge, Acknowledged, BeginError, CommitError, CommitOptions, CommitPath,
    CommitTicket, Index, Submission, TransactionId,
};
use quorate_forks::locks::{Condvar, Mutex};
use quorate_forks::tasks::Slot;

use crate::log_writer::StandIn;
use crate::schema_change::SchemaChange;

/// The most commits in the queue; further submissions block.
const WAITING_MAX: usize = 1 << 14;

/// How many of the newest commits that were in doubt are remembered.
const SETTLED_MAX: usize = 1 << 16;

type Outcome = Result<Acknowledged, CommitError>;

/// A submitted commit, with the options of its caller.
#[derive(Debug)]
pub(crate) struct Waiting {
    pub(crate) submission: Submission,
    /// The caller wants the list of nodes that applied the commit.
    pub(crate) wants_nodes: bool,
    /// The caller's deadline for a failing disk, if it set one.
    pub(crate) until: Option<Instant>,
    /// The caller has been answered that the commit is in doubt.
    pub(crate) is_in_doubt: bool,
}

/// Where a caller waits for its commit.
#[derive(Debug)]
pub(crate) struct Ticket {
    outcome: Slot<Outcome>,
    /// The log writer's thread was not woken, so the first wait must use this.
    stand_in: Mutex<Option<StandIn>>,
}

#[derive(Debug, Default)]
struct Queue {
    waiting: Vec<Waiting>,
    schema_changes: Vec<SchemaChange>,
    is_closed: bool,
    /// The log writer's thread has work, even if nothing waits.
    is_called: bool,
    /// Why nothing can be stored any more.
    failure: Option<String>,
    /// Why nothing can be stored for now.
    trouble: Option<String>,
}

impl Queue {
    fn needs_log_writer(&self) -> bool {
        self.is_called || self.is_closed || !self.schema_changes.is_empty()
    }
}

/// The transaction ids issued since the database was opened.
#[derive(Debug, Default)]
struct Ids {
    last: u64,
    /// Issued and not answered; with its ticket once the commit was submitted.
    open: BTreeMap<u64, Option<Arc<Ticket>>>,
    /// Commits that may or may not be on disk, while the log writer retries the sync.
    in_doubt: BTreeSet<u64>,
    /// Commits that were in doubt and then succeeded: the engine forgets answered commits.
    settled: BTreeMap<u64, Index>,
    /// The log writer has stopped, so commits in doubt will stay in doubt.
    has_given_up: bool,
}

/// The log writer's knowledge of a transaction's outcome, since the database was opened.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Fate {
    /// The transaction was in doubt, and then committed.
    Committed(Index),
    /// The transaction was answered, or predates this opening: the engine knows its outcome, if it
    /// is known at all.
    Answered,
    /// The disk has a temporary fault. The outcome will be known when the fault is over.
    Open {
        /// The disk's error.
        trouble: String,
    },
    /// The disk failed: only reopening the database can show the outcome.
    Lost,
}

/// The queue between committing threads and the log writer.
#[derive(Debug)]
pub(crate) struct Path {
    origin: u128,
    ids: Mutex<Ids>,
    has_answered: Condvar,
    queue: Mutex<Queue>,
    has_work: Condvar,
    has_room: Condvar,
    pub(crate) stand_in: OnceLock<StandIn>,
}

impl Path {
    /// `origin` identifies this opening of the database, and must be unique.
    pub(crate) fn new(origin: u128) -> Path {
        Path {
            origin,
            ids: Mutex::default(),
            has_answered: Condvar::new(),
            queue: Mutex::default(),
            has_work: Condvar::new(),
            has_room: Condvar::new(),
            stand_in: OnceLock::new(),
        }
    }

    /// Blocks until the log writer's thread has work; false if `until` has come first.
    pub(crate) fn wait_for_work(&self, until: Option<Instant>) -> bool {
        let mut queue = self.queue.lock();
        while queue.waiting.is_empty() && !queue.needs_log_writer() {
            match until {
                None => self.has_work.wait(&mut queue),
                Some(end) if self.has_work.wait_until(&mut queue, end).timed_out() => return false,
                Some(_) => {}
            }
        }
        true
    }

    /// Takes all waiting commits. `None` once the path is closed and empty.
    pub(crate) fn take(&self) -> Option<Vec<Waiting>> {
        let mut queue = self.queue.lock();
        let was_called = std::mem::take(&mut queue.is_called);
        let is_over = queue.is_closed && queue.waiting.is_empty() && !was_called;
        self.has_room.notify_all();
        (!is_over).then(|| std::mem::take(&mut queue.waiting))
    }

    /// The same for a stand-in. `None` if there are more bytes, or other work.
    pub(crate) fn take_up_to(&self, most_bytes: usize) -> Option<Vec<Waiting>> {
        let mut queue = self.queue.lock();
        let bytes: usize = queue.waiting.iter().map(|it| it.submission.write_set.len()).sum();
        self.has_room.notify_all();
        (bytes <= most_bytes && !queue.needs_log_writer())
            .then(|| std::mem::take(&mut queue.waiting))
    }

    /// Calls the log writer's thread, and gives it the commits that a stand-in could not store.
    pub(crate) fn hand_back(&self, waiting: Vec<Waiting>) {
        let mut queue = self.queue.lock();
        queue.waiting.splice(..0, waiting);
        queue.is_called = true;
        self.wake();
    }

    /// Wakes the log writer's thread. A stand-in may be pausing on the same condition.
    pub(crate) fn wake(&self) {
        self.has_work.notify_all();
    }

    /// Hands a schema change to the log writer. It is dropped if nothing can be stored.
    pub(crate) fn ask_schema_change(&self, schema_change: SchemaChange) {
        let mut queue = self.queue.lock();
        if queue.failure.is_none() && !queue.is_closed {
            queue.schema_changes.push(schema_change);
            self.wake();
        }
    }

    pub(crate) fn take_schema_changes(&self) -> Vec<SchemaChange> {
        std::mem::take(&mut self.queue.lock().schema_changes)
    }

    /// Waits for `time`, or until the database is closed.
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
            ticket.stand_in.lock().take();
            ticket.outcome.fill(outcome);
        }
    }

    /// The log writer has stopped: answers all waiting commits as in doubt.
    pub(crate) fn abandon(&self, reason: String) {
        self.fail(reason);
        self.queue.lock().waiting.clear();
        self.take_schema_changes();
        let is_submitted =
            |(sequence, ticket): (&u64, &Option<_>)| ticket.is_some().then_some(*sequence);
        let left: Vec<u64> = self.ids.lock().open.iter().filter_map(is_submitted).collect();
        for sequence in left {
            let id = TransactionId { origin: self.origin, sequence };
            self.answer(sequence, Err(CommitError::InDoubt(id)));
        }
    }

    /// Waits until a transaction of this opening has an outcome; for one in doubt, at most `limit`.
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

    /// No write transaction begins from now on; waiting commits are still stored.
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
        let sequence = submission.id.sequence;
        // Not here, where the transaction still holds the memory of its snapshot.
        let stand_in = self.stand_in.get().filter(|_| options.is_awaited);
        let ticket =
            Arc::new(Ticket { outcome: Slot::default(), stand_in: Mutex::new(stand_in.cloned()) });
        let mut queue = self.queue.lock();
        let refusal = loop {
            match &queue.failure {
                Some(reason) => break Some(reason.clone()),
                None if queue.is_closed => break Some("the database is closed".to_owned()),
                None if queue.waiting.len() < WAITING_MAX => break None,
                None if options.is_for_client => {
                    self.give_back(submission.id);
                    let cause =
                        format!("{WAITING_MAX} commits are waiting for the disk. Retry later");
                    return Err(CommitError::overloaded(cause));
                }
                None => self.has_room.wait(&mut queue),
            }
        };
        if let Some(reason) = refusal {
            self.give_back(submission.id);
            return Err(CommitError::NotStored { reason });
        }
        self.ids.lock().open.insert(sequence, Some(Arc::clone(&ticket)));
        let wants_nodes = options.acknowledge == Acknowledge::AllLive;
        let until = options.limit.and_then(after);
        queue.waiting.push(Waiting { submission, wants_nodes, until, is_in_doubt: false });
        if stand_in.is_none() {
            self.wake();
        }
        Ok(ticket)
    }

    fn next_id(&self) -> (TransactionId, u64) {
        let mut ids = self.ids.lock();
        ids.last += 1;
        let sequence = ids.last;
        ids.open.insert(sequence, None);
        // A commit in doubt is not settled.
        let open = ids.open.first_key_value().map_or(sequence, |(first, _)| *first);
        let low_water = ids.in_doubt.first().map_or(open, |first| open.min(*first));
        (TransactionId { origin: self.origin, sequence }, low_water)
    }

    fn give_back(&self, id: TransactionId) {
        self.ids.lock().open.remove(&id.sequence);
        self.has_answered.notify_all();
    }

    fn is_full(&self) -> bool {
        self.queue.lock().waiting.len() >= WAITING_MAX
    }

    fn is_alone(&self) -> bool {
        true
    }

    fn may_send_patches(&self) -> bool {
        true
    }
}

impl Ticket {
    fn set_going(&self, may_sync: bool) {
        let stand_in = self.stand_in.lock().take();
        stand_in.iter().for_each(|stand_in| stand_in.store_or_wake(may_sync));
    }
}

impl CommitTicket for Ticket {
    fn wait(&self) -> Outcome {
        self.set_going(true);
        self.outcome.wait()
    }

    fn try_wait(&self) -> Option<Outcome> {
        self.outcome.try_wait()
    }

    fn wait_for(&self, limit: Duration) -> Option<Outcome> {
        self.set_going(false); // a sync may outlast any limit
        self.outcome.wait_for(limit)
    }

    fn wake_later(&self, task: Waker) {
        self.outcome.wake_later(task);
    }
}

/// The instant `wait` from now; `None` on overflow.
pub(crate) fn after(wait: Duration) -> Option<Instant> {
    Instant::now().checked_add(wait)
}
