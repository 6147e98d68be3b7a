//! The requests that guests and workers have in common, on their way to the node and back.
//!
//! A guest's commit has an id of this node, since leaders accept no others. The guest gets the id
//! first, so that it can ask any node for the outcome if the answer is lost. The cluster remembers
//! that outcome until the guest has received it, or for some seconds after the guest is gone.
//! The same holds for a call.
//!
//! Each request is checked against the client's role before anything else is done with it.

use std::collections::BTreeMap;
use std::io;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll, Waker};
use std::time::{Duration, Instant};

use quorate_engine::{
    Acknowledge, CommitError, CommitOptions, Index, SchemaChangeError, Submission, TransactionId,
    dictionary_digest,
};
use quorate_forks::locks::Mutex;
use quorate_schema::Dictionary;
use tracing::info;

use super::checker::Backlog;
use super::{Common, Jobs};
use crate::UserRole;
use crate::calls::{CallHandle, Client, Departure};
use crate::client_id::ClientId;
use crate::clients::Dated;
use crate::clients::{GRACE, RESERVED};
use crate::error::OutcomeError;
use crate::fresh::{FreshError, Freshness};
use crate::limits::LIMIT_MAX;
use crate::procedure::{CallError, CallRequest};
use crate::rights::{AUDIT, Caller, Denied, REVOKED_CLASS, described_change};
use crate::slot::{CommitSlot, FreshSlot, Slot};
use crate::transport::Line;
use crate::wire::guest::{Answer, Change, FromGuest, FromNode, Request};

/// A client with more requests under way is dropped. With more reserved ids it loses the oldest.
const REQUESTS_MAX: usize = 2048;

/// How often a client is told that its requests wait for work that goes on.
pub(super) const TICK: Duration = Duration::from_millis(500);

const NO_WORKER: &str = "the guest sent a request that only workers may send";

/// The reserved ids, by sequence.
type Reserved = Mutex<BTreeMap<u64, Reservation>>;

/// The requests of one channel. Dropping it tells the services that the client has left.
pub(super) struct Requests {
    common: Arc<Common>,
    caller: Caller,
    client: Arc<Client>,
    /// Distinguishes a guest from the node's other guests.
    number: u64,
    /// Wakes the channel's task.
    waker: Waker,
    /// The requests under way, with their tokens.
    under_way: Vec<(u64, Awaited)>,
    /// Shared with the checker, which submits a commit even if its guest has left meanwhile.
    reserved: Arc<Reserved>,
    pub(super) backlog: Arc<Backlog>,
    ping: Option<(u64, Arc<Slot<Dated>>)>,
    /// Only a client's first refusal is logged, so that it cannot flood the log.
    was_denied: bool,
    /// The node's progress when the client was last told of it, and the time then.
    told: (u64, Instant),
    pub(super) departure: Departure,
    /// False for a guest that has the schema without its key suffixes.
    pub(super) knows_key_suffixes: bool,
}

enum Awaited {
    Known(Answer),
    Commit(Arc<CommitSlot>),
    Fresh(Freshness, Arc<FreshSlot>),
    Call(CallHandle),
    Job(Arc<Slot<Answer>>),
}

struct Reservation {
    id: TransactionId,
    low_water: u64,
    is_used: bool,
}

impl Requests {
    pub(super) fn new(
        common: Arc<Common>,
        caller: Caller,
        client: Client,
        number: u64,
        waker: Waker,
    ) -> Self {
        Self {
            told: (common.node.progress(), Instant::now()),
            common,
            caller,
            client: Arc::new(client),
            number,
            backlog: Backlog::new(waker.clone()),
            waker,
            under_way: Vec::new(),
            reserved: Arc::default(),
            ping: None,
            was_denied: false,
            departure: Departure::Disconnected,
            knows_key_suffixes: true,
        }
    }

    pub(super) fn client_id(&self) -> ClientId {
        self.client.id
    }

    pub(super) fn hear(&mut self, message: FromGuest) -> io::Result<()> {
        match message {
            FromGuest::Visit(_) => {
                return Err(io::Error::other("the client repeated its handshake"));
            }
            FromGuest::Wish(_) | FromGuest::Piece(_) | FromGuest::WantsLease => {
                return Err(io::Error::other(NO_WORKER));
            }
            FromGuest::Ping(at_ms) if self.ping.is_none() => {
                let slot = self.slot();
                self.common.node.standing(Arc::clone(&slot));
                self.ping = Some((at_ms, slot));
            }
            FromGuest::Ping(_) => {}
            FromGuest::StaleReads(count) => self.common.node.count_stale_reads(count),
            FromGuest::Identify(id) => Arc::make_mut(&mut self.client).id = ClientId(id),
            FromGuest::Goodbye => {
                self.departure = Departure::Ended;
                return Err(io::Error::other("the client closed its database"));
            }
            FromGuest::Heard(id) => {
                let mut reserved = self.reserved.lock();
                if reserved.get(&id.sequence).is_some_and(|reservation| reservation.id == id) {
                    reserved.remove(&id.sequence);
                    self.release(id.sequence, None);
                }
            }
            FromGuest::Ask(token, request) => {
                self.expect_room()?;
                let awaited = match self.caller.require(request.needs()) {
                    Ok(()) => self.begin(request)?,
                    Err(denied) => match self.change_for_writer(&request) {
                        Some(change) => change,
                        None => Awaited::Known(self.deny(token, &request, denied)),
                    },
                };
                self.under_way.push((token, awaited));
            }
        }
        Ok(())
    }

    /// Looks for a goodbye after a write has failed: the client may have closed its end since the
    /// last read. Its other requests stay undone, as they can get no answer.
    pub(super) fn look_for_goodbye(&mut self, line: &mut Line, failure: &io::Error) {
        // A client that has shut only its reading side could send for ever.
        const READS_MAX: usize = 16;
        for _ in 0..READS_MAX {
            if failure.kind() != io::ErrorKind::BrokenPipe || !matches!(line.read(), Ok(true)) {
                return;
            }
            while let Ok(Some(payload)) = line.next_payload() {
                match FromGuest::decode(payload) {
                    Ok(FromGuest::Identify(id)) => {
                        Arc::make_mut(&mut self.client).id = ClientId(id)
                    }
                    Ok(FromGuest::Goodbye) => self.departure = Departure::Ended,
                    _ => {}
                }
            }
        }
    }

    /// Answers a worker's request with the result of blocking work, or else with `refusal`.
    pub(super) fn answer_by_job(
        &mut self,
        token: u64,
        jobs: &Jobs,
        work: impl FnOnce() -> Answer + Send + 'static,
        refusal: Answer,
    ) -> io::Result<()> {
        self.expect_room()?;
        self.under_way.push((token, self.in_job(jobs, work, refusal)));
        Ok(())
    }

    /// The answers that are there.
    pub(super) fn answers(&mut self) -> Vec<FromNode> {
        let mut answers = Vec::new();
        if self.told.1.elapsed() >= TICK {
            let progress = self.common.node.progress();
            if progress != self.told.0 || !self.backlog.is_empty() {
                self.told = (progress, Instant::now());
                answers.push(FromNode::Receiving);
            }
        }
        if let Some((at_ms, slot)) = &self.ping
            && let Some(Dated { standing, lag_ms }) = slot.try_wait()
        {
            // The client takes this for the time at which the node's data was current.
            answers.push(FromNode::Pong(at_ms.saturating_sub(lag_ms), standing));
            self.ping = None;
        }
        self.under_way.retain_mut(|(token, awaited)| {
            let Some(answer) = awaited.answer(&self.waker) else { return true };
            // The node answers only when the commit, or the commit that it lost to, is visible.
            let visible = self.common.applier.database().visible_index();
            let after = if matches!(answer, Answer::Reserved(..)) { Index(0) } else { visible };
            answers.push(FromNode::Answer { token: *token, after, answer });
            false
        });
        answers
    }

    fn expect_room(&self) -> io::Result<()> {
        if self.under_way.len() >= REQUESTS_MAX {
            return Err(io::Error::other("the client has too many requests in progress"));
        }
        Ok(())
    }

    /// The one change that a writer may make: a field that it drops becomes nullable, since its
    /// inserts need that. None for any other request.
    fn change_for_writer(&self, request: &Request) -> Option<Awaited> {
        let Request::Change(change) = request else { return None };
        self.caller.require(UserRole::Writer).ok()?;
        let data = self.common.applier.database().dictionary();
        if dictionary_digest(data) != change.from {
            return Some(Awaited::Known(Answer::Change(Err(SchemaChangeError::Stale))));
        }
        let wanted = Dictionary::parse(&change.ddl).ok()?;
        data.is_only_loosened_in(&wanted).then(|| self.change_schema(change.clone()))
    }

    fn deny(&mut self, token: u64, request: &Request, denied: Denied) -> Answer {
        if !std::mem::replace(&mut self.was_denied, true) {
            self.caller.audit(&format!("refused a request that needs the role {}", denied.needs));
        }
        let reason = denied.to_string();
        match request {
            // This answer has no room for an error. The id is no node's, and its commit is refused.
            Request::Reserve => {
                Answer::Reserved(TransactionId { origin: u128::MAX, sequence: token }, 0)
            }
            Request::Submit { .. } | Request::Commit { .. } => {
                Answer::Commit(Err(CommitError::Denied { reason }))
            }
            Request::Call { .. } | Request::Service(_) => {
                Answer::Call(Err(CommitError::Denied { reason }.into()))
            }
            Request::Fresh { .. }
            | Request::Current { .. }
            | Request::Reach { .. }
            | Request::Report(_) => Answer::Fresh(Err(reason)),
            Request::Outcome(_) => Answer::Outcome(Err(OutcomeError::Denied)),
            Request::Change(_) => Answer::Change(Err(SchemaChangeError::Denied { reason })),
        }
    }

    fn begin(&mut self, request: Request) -> io::Result<Awaited> {
        let started = |call: Result<_, _>| {
            call.map_or_else(|error| Awaited::Known(Answer::Call(Err(error))), Awaited::Call)
        };
        Ok(match request {
            Request::Reserve => Awaited::Known(self.reserve()?),
            Request::Submit { submission, limit_ms, everywhere } => {
                Awaited::Commit(self.submit(submission, commit_options(limit_ms, everywhere)))
            }
            Request::Fresh { limit_ms } => self.confirm(Freshness::Linearizable, limit_ms),
            Request::Current { .. } if self.has_lease() => Awaited::Known(Answer::Fresh(Ok(()))),
            Request::Current { limit_ms } => self.confirm(Freshness::Current, limit_ms),
            Request::Commit { .. } | Request::Reach { .. } | Request::Report(_) => {
                Awaited::Known(Answer::Fresh(Err(NO_WORKER.into())))
            }
            Request::Outcome(id) => self.ask_outcome(id),
            Request::Change(change) => self.change_schema(change),
            Request::Call { id, limit_ms, request } => {
                let limit = limit_ms.map(Duration::from_millis);
                started(self.call(id, Arc::unwrap_or_clone(request), limit))
            }
            Request::Service(request) => {
                let Common { services, applier, .. } = &*self.common;
                let request = Arc::unwrap_or_clone(request);
                started(services.ask(request, &self.client, applier.database()))
            }
        })
    }

    /// The answer names a log index that is read after this, so it covers what the lease promises.
    fn has_lease(&self) -> bool {
        self.common.applier.database().connect_internal().is_ok_and(|it| it.has_lease())
    }

    fn confirm(&self, freshness: Freshness, limit_ms: u64) -> Awaited {
        let slot = self.slot();
        let limit_ms = limit_ms.clamp(1, LIMIT_MAX.as_millis() as u64);
        self.common.node.fresh(freshness, limit_ms, Arc::clone(&slot));
        Awaited::Fresh(freshness, slot)
    }

    fn reserve(&self) -> io::Result<Answer> {
        let ids = self.common.node.reservations();
        let ids = ids.ok_or_else(|| {
            io::Error::other("the client sent a cluster request to a standalone database")
        })?;
        let mut reserved = self.reserved.lock();
        if reserved.len() >= REQUESTS_MAX
            && let Some((oldest, _)) = reserved.pop_first()
        {
            ids.release(oldest, None);
        }
        let (id, low_water) = ids.reserve(Instant::now() + RESERVED);
        reserved.insert(id.sequence, Reservation { id, low_water, is_used: false });
        Ok(Answer::Reserved(id, low_water))
    }

    fn release(&self, sequence: u64, at: Option<Instant>) {
        if let Some(ids) = self.common.node.reservations() {
            ids.release(sequence, at);
        }
    }

    fn call(
        &self,
        id: Option<TransactionId>,
        request: CallRequest,
        limit: Option<Duration>,
    ) -> Result<CallHandle, CallError> {
        if request.is_clock_reset() {
            return Err(CallError::UnknownProcedure { name: request.name });
        }
        let Common { node, procedures, budget, .. } = &*self.common;
        let reserved = id.map(|id| {
            let reason = "the reservation of the call's id has expired. Retry the call".into();
            let low_water = spend(&self.reserved, id).ok_or(CallError::NoQuorum { reason });
            low_water.map(|low_water| (id, low_water))
        });
        let permit = budget.take(procedures.queue_of(&request), request.args.len())?;
        node.call(reserved.transpose()?, request, limit, permit)
    }

    fn submit(&self, encoded: Arc<[u8]>, mut options: CommitOptions) -> Arc<CommitSlot> {
        let slot = self.slot();
        let answer = Arc::clone(&slot);
        let node = Arc::clone(&self.common.node);
        let applier = self.common.applier.clone();
        let reserved = Arc::clone(&self.reserved);
        let number = self.number;
        let knows_key_suffixes = self.knows_key_suffixes;
        let since = Instant::now();
        self.common.checker.add(&self.backlog, encoded.len(), move || {
            let encoded =
                if knows_key_suffixes { encoded } else { applier.add_key_suffixes(encoded) };
            let tried = applier.try_out_without(&encoded, &[REVOKED_CLASS]);
            options.limit = options.limit.map(|limit| limit.saturating_sub(since.elapsed()));
            match (tried.and_then(|tried| adopt(tried, &reserved, number)), node.reservations()) {
                (Ok(submission), Some(ids)) => ids.submit(submission, options, answer),
                (refused, _) => answer.fill(Err(refused.err().unwrap_or(CommitError::Stopped))),
            }
        });
        slot
    }

    /// The job settles the id of the question even if the client is gone by then.
    fn ask_outcome(&self, id: TransactionId) -> Awaited {
        let database = self.common.applier.database().clone();
        let node = Arc::clone(&self.common.node);
        let ask = move || Answer::Outcome(node.outcome(&database, id));
        self.in_job(&self.common.outcomes, ask, Answer::Outcome(Err(OutcomeError::TimedOut)))
    }

    fn change_schema(&self, change: Change) -> Awaited {
        let caller = self.caller.clone();
        let node = Arc::clone(&self.common.node);
        let database = self.common.applier.database().clone();
        let knows_key_suffixes = self.knows_key_suffixes;
        let work = move || {
            let before = database.dictionary();
            let change =
                if knows_key_suffixes { change } else { with_key_suffixes(change, before) };
            let changed = node.change_schema(&database, &change);
            let (from, serial) = (&caller.address, &caller.serial);
            match &changed {
                // Another node has made the change, and logged it.
                Ok(_) if std::ptr::eq(before, database.dictionary()) => {}
                Ok(_) => {
                    let change = described_change(before, database.dictionary());
                    info!(target: AUDIT, %caller, from, serial, change, "changed the schema");
                }
                Err(SchemaChangeError::InDoubt { .. }) => {
                    info!(target: AUDIT, %caller, from, serial, "may have changed the schema");
                }
                Err(_) => {}
            }
            Answer::Change(changed)
        };
        let reason = "the node has too many requests in progress".to_owned();
        let busy = Answer::Change(Err(SchemaChangeError::Unavailable { reason }));
        self.in_job(&self.common.changes, work, busy)
    }

    fn in_job(
        &self,
        jobs: &Jobs,
        work: impl FnOnce() -> Answer + Send + 'static,
        refusal: Answer,
    ) -> Awaited {
        let slot = self.slot();
        let answer = Arc::clone(&slot);
        let is_taken = jobs.run(move || answer.fill(work()));
        if is_taken { Awaited::Job(slot) } else { Awaited::Known(refusal) }
    }

    fn slot<T>(&self) -> Arc<Slot<T>> {
        Slot::waking(self.waker.clone())
    }
}

impl Drop for Requests {
    fn drop(&mut self) {
        self.common.services.announce(self.client.id, self.departure);
        let until = Instant::now() + GRACE;
        // Also the unused ids: the guest cannot know whether its commit has arrived.
        for sequence in self.reserved.lock().keys() {
            self.release(*sequence, Some(until));
        }
    }
}

impl Awaited {
    fn answer(&mut self, waker: &Waker) -> Option<Answer> {
        match self {
            Self::Known(answer) => Some(answer.clone()),
            Self::Commit(slot) => slot.try_wait().map(Answer::Commit),
            Self::Fresh(freshness, slot) => Some(Answer::Fresh(match slot.try_wait()? {
                Ok(_) => Ok(()),
                // The connection is about to end, and the client then asks the next node.
                Err(FreshError::Stopped) => return None,
                Err(why) if *freshness == Freshness::Current && why.is_only_behind() => {
                    return Some(Answer::Behind);
                }
                Err(FreshError::NoQuorum { reason }) => Err(reason.to_string()),
                Err(other) => Err(format!("the guest's node reports: {other}")),
            })),
            Self::Call(handle) => match Pin::new(handle).poll(&mut Context::from_waker(waker)) {
                Poll::Ready(result) => Some(Answer::Call(result)),
                Poll::Pending => None,
            },
            Self::Job(slot) => slot.try_wait(),
        }
    }
}

pub(super) fn commit_options(limit_ms: Option<u64>, everywhere: bool) -> CommitOptions {
    let mut options = CommitOptions::default();
    options.limit = limit_ms.map(|limit| Duration::from_millis(limit).min(LIMIT_MAX));
    if everywhere {
        options.acknowledge = Acknowledge::AllLive;
    }
    options
}

/// The change of a guest that has `data` without its key suffixes, as a change of `data` itself.
fn with_key_suffixes(mut change: Change, data: &Dictionary) -> Change {
    if !data.has_key_suffixes() {
        return change;
    }
    if change.from == dictionary_digest(&data.without_key_suffixes()) {
        change.from = dictionary_digest(data);
    }
    // Also if the schema has moved on: the guest may repeat a change that was made.
    if let Ok(wanted) = Dictionary::parse(&change.ddl) {
        change.ddl = wanted.keeping_suffixes_of(data).to_ddl();
    }
    change
}

/// Marks a reserved id as used, and returns its low water. `None` if it is not to be had.
fn spend(reserved: &Reserved, id: TransactionId) -> Option<u64> {
    let mut reserved = reserved.lock();
    let unused = reserved.get_mut(&id.sequence).filter(|one| !one.is_used && one.id == id)?;
    unused.is_used = true;
    Some(unused.low_water)
}

/// Makes the submission of the guest with this number one of this node.
fn adopt(
    mut submission: Submission,
    reserved: &Reserved,
    number: u64,
) -> Result<Submission, CommitError> {
    if spend(reserved, submission.id) != Some(submission.low_water) {
        let reason = "the guest's node changed, or the commit took too long to arrive";
        return Err(CommitError::NoQuorum { reason: reason.into() });
    }
    if submission.series != 0 {
        // Reservations of keys go by origin and series, and the origin is this node's.
        submission.series = 1 << 63 | number << 32 | submission.series & 0xffff_ffff;
    }
    Ok(submission)
}
