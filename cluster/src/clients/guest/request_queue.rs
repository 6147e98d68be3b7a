//! The request queue between the program's threads and the receiver. The threads leave requests
//! here, wait for the answers, and read the receiver's view of its node. For the engine this is the
//! commit path.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU32, AtomicU64, Ordering};
use std::task;
use std::time::{Duration, Instant};

use quorate_consensus::NodeId;
use quorate_engine::{
    Access, BeginError, CommitError, CommitOptions, CommitPath, CommitTicket, Index, Outcome,
    SchemaChangeError, Submission, TransactionId,
};
use quorate_forks::locks::{Condvar, Mutex, MutexGuard};

use super::calls::Call;
use super::commits::{Body, Commit, Ticket, Waiting};
use super::error::TooSmall;
use super::pending::{Pending, Reply, no_quorum};
use super::receiver::PATIENCE;
use super::{GuestError, GuestOptions, GuestStatus};
use crate::calls::{CallHandle, random_client_id};
use crate::cancel::Canceller;
use crate::client_id::ClientId;
use crate::error::{OutcomeError, RejectReason};
use crate::fresh::{FreshError, Freshness};
use crate::limits::{LIMIT_MAX, WRITE_SET_BYTES_MAX};
use crate::procedure::{Budget, CallError, CallRequest, QueueId};
use crate::recency::Source;
use crate::replica::LEASE_WAIT_MS;
use crate::slot::{FreshSlot, Slot};
use crate::transport::Waker;
use crate::wire::guest::{Change, FromGuest, Request};

/// Data that may be older than this counts as a problem.
const AGE_MAX: Duration = Duration::from_secs(3);

/// A commit with a limit waits this much longer than its node, whose answer is more informative.
pub(super) const ANSWER_SLACK: Duration = Duration::from_secs(1);

/// The most bytes of arguments of the calls that no thread waits for.
const CALLS_BYTES_MAX: usize = 64 << 20;

/// The origin of the ids that commits have until their node gives them theirs.
const PROVISIONAL: u128 = 0;

/// What the program's threads share with the client's own thread.
pub(crate) struct RequestQueue {
    state: Mutex<State>,
    changed: Condvar,
    waker: Arc<Waker>,
    pub(crate) timeout: Duration,
    pub(crate) read_only: bool,
    pub(crate) client_id: ClientId,
    /// Counts the provisional ids.
    commits: AtomicU64,
    /// Every read lease is known to show the commits up to this log index.
    acknowledged: AtomicU64,
    /// The client has no node or owner, or that has long been silent.
    is_cut_off: AtomicBool,
    /// The reads that fell back to the local copy, and of which no node has been told.
    stale_reads: AtomicU32,
    waiting: Arc<Waiting>,
    budget: Arc<Budget>,
}

/// Invariant: once `has_ended`, no request waits here.
#[derive(Default)]
pub(super) struct State {
    pub(super) requests: Vec<Pending>,
    pub(super) is_leaving: bool,
    pub(super) has_ended: bool,
    /// A worker has a connection to its owner.
    pub(super) has_owner: bool,
    /// See [`RequestQueue::wake_at_loss`].
    at_loss: Vec<task::Waker>,
    pub(super) node: Option<NodeId>,
    pub(super) address: String,
    pub(super) node_takes_emptyings: bool,
    /// Why the guest has no node, or the trouble that its node reports.
    pub(super) trouble: Option<String>,
    /// The guest has no node because its certificate is revoked.
    pub(super) is_revoked: bool,
    /// See [`GuestStatus::age`].
    pub(super) confirmed_at: Option<Instant>,
    pub(super) images: u64,
    /// The most objects received of any one image.
    pub(super) objects: u64,
    /// Why the first connection ended.
    pub(super) first_loss: Option<String>,
    /// Set if the receiver ends for lack of memory.
    pub(super) too_small: Option<TooSmall>,
}

impl RequestQueue {
    pub(super) fn new(waker: Arc<Waker>, options: &GuestOptions) -> Self {
        Self {
            state: Mutex::default(),
            changed: Condvar::new(),
            waker,
            timeout: options.timeout,
            read_only: options.read_only,
            client_id: random_client_id(),
            commits: AtomicU64::new(0),
            acknowledged: AtomicU64::new(0),
            is_cut_off: AtomicBool::new(false),
            stale_reads: AtomicU32::new(0),
            waiting: Arc::default(),
            budget: Budget::new(CALLS_BYTES_MAX),
        }
    }

    pub(super) fn state(&self) -> MutexGuard<'_, State> {
        self.state.lock()
    }

    /// Changes the state, and wakes the threads that wait for a change.
    pub(super) fn announce(&self, change: impl FnOnce(&mut State)) {
        let mut state = self.state.lock();
        change(&mut state);
        let due = if state.has_owner { Vec::new() } else { std::mem::take(&mut state.at_loss) };
        drop(state);
        self.changed.notify_all();
        due.into_iter().for_each(task::Waker::wake);
    }

    /// Wakes `waker` when a worker's present connection ends, and at once if it has none. That is
    /// before the worker attaches again.
    pub(crate) fn wake_at_loss(&self, waker: task::Waker) {
        self.announce(|state| state.at_loss.push(waker));
    }

    pub(super) fn wake(&self) {
        let _ = self.waker.wake(); // else the receiver's next look at the clock finds the work
    }

    pub(super) fn await_first_image(
        &self,
        addr: String,
        canceller: Option<&Canceller>,
    ) -> Result<(), GuestError> {
        let mut state = self.state.lock();
        let (mut objects, mut since) = (0, Instant::now());
        while state.images == 0 {
            if state.objects > objects {
                (objects, since) = (state.objects, Instant::now());
            }
            if let Some(TooSmall { allowed_bytes }) = state.too_small {
                return Err(GuestError::TooSmall { allowed_bytes });
            }
            if let Some(why) = state.first_loss.take() {
                return Err(GuestError::Broken { addr, why });
            }
            if canceller.is_some_and(Canceller::is_cancelled) {
                return Err(GuestError::Cancelled);
            }
            if since.elapsed() >= self.timeout {
                return Err(GuestError::TimedOut { addr, waited_ms: millis(self.timeout) });
            }
            self.changed.wait_for(&mut state, Duration::from_millis(20));
        }
        Ok(())
    }

    /// Ends the receiver, and waits for it a little, so that the connection is closed on return.
    /// Commits that nobody waits for are finished first.
    pub(super) fn leave(&self) {
        self.waiting.await_none(self.timeout + ANSWER_SLACK);
        let mut state = self.state.lock();
        state.is_leaving = true;
        self.wake();
        self.changed.wait_while_for(&mut state, |state| !state.has_ended, Duration::from_secs(2));
    }

    pub(crate) fn status(&self, index: Index) -> GuestStatus {
        let state = self.state.lock();
        let age = state.confirmed_at.map(|at| at.elapsed());
        let problem = state.trouble.clone().or_else(|| match age {
            Some(age) if age <= AGE_MAX => None,
            Some(age) => Some(format!(
                "the data may be {} s old: the database at {} is not responding, or is far ahead",
                age.as_secs(),
                state.address
            )),
            None => Some("the guest has not caught up with a node that has a quorum".to_owned()),
        });
        let (node, address, images) = (state.node, state.address.clone(), state.images);
        GuestStatus { node, address, index, age, problem, images }
    }

    /// See [`Connection::fresh`](crate::Connection::fresh).
    pub(super) fn fresh(&self, freshness: Freshness, limit: Option<Duration>) -> Arc<FreshSlot> {
        let limit = limit.unwrap_or(self.timeout).min(LIMIT_MAX);
        let (limit_ms, slot) = (millis(limit), Slot::new());
        let reply = Reply::Fresh { limit_ms, slot: Arc::clone(&slot) };
        self.ask(match freshness {
            Freshness::AtLeast(index) => Pending::for_index(index, reply, limit),
            Freshness::Current => Pending::new(Request::Current { limit_ms }, reply, limit),
            _ => Pending::new(Request::Fresh { limit_ms }, reply, limit),
        });
        slot
    }

    /// Follows each attempt to read from the node or owner. `pinged_at` is the time of the oldest
    /// ping after which nothing has come.
    pub(super) fn note_silence(&self, pinged_at: Option<Instant>) {
        self.set_cut_off(pinged_at.is_some_and(|at| at.elapsed() >= PATIENCE));
    }

    pub(super) fn set_cut_off(&self, is_cut_off: bool) {
        self.is_cut_off.store(is_cut_off, Ordering::Relaxed);
    }

    /// The message that tells the node of the stale reads since the last one, if there were any.
    pub(super) fn take_stale_reads(&self) -> Option<FromGuest> {
        let count = self.stale_reads.swap(0, Ordering::Relaxed);
        (count > 0).then_some(FromGuest::StaleReads(count))
    }

    /// The slot is filled once a worker's owner has published `index`, and its events have come.
    pub(super) fn reach(&self, index: Index, limit: Option<Duration>) -> Arc<FreshSlot> {
        let limit = limit.unwrap_or(self.timeout).min(LIMIT_MAX);
        let (limit_ms, slot) = (millis(limit), Slot::new());
        let reply = Reply::Fresh { limit_ms, slot: Arc::clone(&slot) };
        self.ask(Pending::new(Request::Reach { index, limit_ms }, reply, limit));
        slot
    }

    /// See [`Database::outcome`](crate::Database::outcome).
    pub(crate) fn outcome(&self, id: TransactionId) -> Result<Outcome, OutcomeError> {
        let slot = Slot::new();
        let reply = Reply::Outcome(Arc::clone(&slot));
        self.ask(Pending::new(Request::Outcome(id), reply, self.timeout));
        slot.wait()
    }

    /// Blocks until every read lease shows a commit that is visible here. The node says so with its
    /// outcome; without that, the leases are waited out.
    pub(crate) fn await_leases(&self, id: TransactionId, index: Index) {
        if index.0 <= self.acknowledged.load(Ordering::Acquire) {
            return;
        }
        let (wait, slot) = (Duration::from_millis(LEASE_WAIT_MS), Slot::new());
        let end = Instant::now() + wait;
        self.ask(Pending::new(Request::Outcome(id), Reply::Outcome(Arc::clone(&slot)), wait));
        while let Some(left) = end.checked_duration_since(Instant::now()) {
            if matches!(slot.wait_for(left), Some(Ok(Outcome::Committed(_)))) {
                break;
            }
        }
        self.acknowledged.fetch_max(index.0, Ordering::Release);
    }

    pub(crate) fn is_read_only(&self) -> bool {
        self.read_only
    }

    /// See [`Database::change_schema`](crate::Database::change_schema).
    pub(crate) fn change(&self, change: Change) -> Result<Index, SchemaChangeError> {
        if self.read_only {
            let reason = "this guest or worker is read-only. Open it without read_only".to_owned();
            return Err(SchemaChangeError::Unsupported { reason });
        }
        let slot = Slot::new();
        let reply = Reply::Change { is_repeated: false, slot: Arc::clone(&slot) };
        self.ask(Pending::new(Request::Change(change), reply, self.timeout));
        slot.wait()
    }

    /// Starts a call, and never blocks. `is_async` says that no thread waits for it.
    pub(crate) fn call(
        &self,
        request: CallRequest,
        limit: Option<Duration>,
        is_async: bool,
    ) -> Result<CallHandle, CallError> {
        self.may_call()?;
        let permit = is_async.then(|| self.budget.take(QueueId::default(), request.args.len()));
        let (handle, reply) = CallHandle::pending(permit.transpose()?);
        let limit = limit.map(|limit| limit.min(LIMIT_MAX));
        let call = Call::new(request, limit.map(|limit| Instant::now() + limit), reply);
        let limit = limit.map_or(self.timeout, |own| own + ANSWER_SLACK);
        self.ask(Pending::new(Request::Reserve, Reply::Call(call), limit));
        Ok(handle)
    }

    /// See [`Database::ask_service`](crate::Database::ask_service).
    pub(crate) fn ask_service(
        &self,
        request: CallRequest,
        limit: Duration,
    ) -> Result<CallHandle, CallError> {
        self.expect_rights()?;
        let (handle, reply) = CallHandle::pending(None);
        let request = Request::Service(Arc::new(request));
        self.ask(Pending::new(request, Reply::Service(reply), limit.min(LIMIT_MAX)));
        Ok(handle)
    }

    fn may_call(&self) -> Result<(), CallError> {
        if self.read_only {
            let message = "call not run: this guest or worker is read-only. Open it without \
                read_only to call procedures";
            return Err(CallError::Refused { message: message.to_owned() });
        }
        self.expect_rights()
    }

    fn expect_rights(&self) -> Result<(), CallError> {
        if self.state.lock().is_revoked {
            return Err(CommitError::Denied { reason: RejectReason::Revoked.to_string() }.into());
        }
        Ok(())
    }

    pub(super) fn ask(&self, pending: Pending) {
        let mut state = self.state.lock();
        if state.has_ended {
            let trouble = state.trouble.clone();
            drop(state); // a waker may ask again
            return pending.give_up(Index(0), trouble.as_deref());
        }
        state.requests.push(pending);
        let is_first = state.requests.len() == 1;
        drop(state);
        if is_first {
            self.wake();
        }
    }

    /// The request for a commit of this many bytes, and its ticket. Blocks only while too many
    /// commits wait for the node.
    pub(super) fn commit(
        &self,
        body: Body,
        bytes: usize,
        options: CommitOptions,
    ) -> Result<(Pending, Arc<Ticket>), CommitError> {
        if self.read_only {
            return Err(CommitError::ReadOnlyGuest);
        }
        if self.state.lock().is_revoked {
            return Err(CommitError::Denied { reason: RejectReason::Revoked.to_string() });
        }
        let limit = options.limit.map_or(self.timeout, |own| own.min(LIMIT_MAX) + ANSWER_SLACK);
        let (commit, ticket) = Commit::new(body, options, self.waiting.enter(bytes, limit)?);
        Ok((Pending::new(Request::Reserve, Reply::Commit(Box::new(commit)), limit), ticket))
    }
}

impl Source for RequestQueue {
    fn ask(&self, freshness: Freshness, limit: Option<Duration>) -> Arc<FreshSlot> {
        self.fresh(freshness, limit)
    }

    fn ask_for_verdict(&self, limit: Option<Duration>) -> Arc<FreshSlot> {
        let limit = limit.unwrap_or(self.timeout);
        let (limit_ms, slot) = (millis(limit), Slot::new());
        let reply = Reply::Fresh { limit_ms, slot: Arc::clone(&slot) };
        self.ask(Pending::new(Request::Current { limit_ms }, reply, limit + ANSWER_SLACK));
        slot
    }

    fn absence(&self) -> Option<FreshError> {
        self.is_cut_off.load(Ordering::Relaxed).then(|| {
            let trouble = self.state().trouble.clone();
            no_quorum(trouble.unwrap_or_else(|| "the node or owner is not responding".to_owned()))
        })
    }

    fn count_stale_read(&self) {
        self.stale_reads.fetch_add(1, Ordering::Relaxed);
    }
}

impl CommitPath for RequestQueue {
    fn admit(&self, _: Access) -> Result<(), BeginError> {
        Ok(())
    }

    fn may_send_emptyings(&self) -> bool {
        self.state().node_takes_emptyings
    }

    fn next_id(&self) -> (TransactionId, u64) {
        let sequence = self.commits.fetch_add(1, Ordering::Relaxed) + 1;
        (TransactionId { origin: PROVISIONAL, sequence }, 0)
    }

    fn submit(
        &self,
        submission: Submission,
        options: CommitOptions,
    ) -> Result<Arc<dyn CommitTicket>, CommitError> {
        let bytes = submission.write_set.len();
        if bytes > WRITE_SET_BYTES_MAX {
            let limit_bytes = WRITE_SET_BYTES_MAX as u64;
            return Err(CommitError::TooLarge { bytes: bytes as u64, limit_bytes });
        }
        let (pending, ticket) = self.commit(Body::Submission(submission), bytes, options)?;
        self.ask(pending);
        Ok(ticket)
    }
}

pub(super) fn millis(duration: Duration) -> u64 {
    u64::try_from(duration.as_millis()).unwrap_or(u64::MAX)
}
