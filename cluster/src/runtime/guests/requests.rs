//! The requests of one guest, on their way to the listener and back.
//!
//! A guest's commit has an id of this node, since leaders accept no others. The guest gets the id
//! first, so that it can ask any node for the outcome if the answer is lost. The cluster remembers
//! that outcome until the guest has received it, or for some seconds after the guest is gone.
//! The same holds for a call.
//!
//! Each request is checked against the guest's role before anything else is done with it.

use std::collections::{BTreeMap, VecDeque};
use std::io;
use std::pin::Pin;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::task::{self, Context, Poll};
use std::time::{Duration, Instant};

use quorate_engine::{
    Acknowledge, CommitError, CommitOptions, Database, Index, SchemaChangeError, Submission,
    TransactionId,
};
use quorate_forks::Thread;
use tracing::info;

use super::super::command::Command;
use super::super::schema_change::described;
use super::super::shared::LIMIT_MAX;
use super::super::slot::{CommitSlot, FreshSlot, Slot};
use super::super::{Shared, unavailable};
use super::visit::{Host, TICK, UNSENT_BYTES_MAX};
use crate::error::OutcomeError;
use crate::fresh::{FreshError, Freshness};
use crate::procedure::{CallError, CallHandle, CallRequest, Client, ClientId, Departure};
use crate::reason::QuorumReason;
use crate::rights::{AUDIT, Denied, REVOKED_CLASS};
use crate::transport::{Line, task_waker};
use crate::wire::PAYLOAD_BYTES_MAX;
use crate::wire::guest::{Answer, Change, FromGuest, FromNode, Request, Standing};

/// A guest with more requests under way is dropped. With more reserved ids it loses the oldest.
const REQUESTS_MAX: usize = 1024;

/// How many schema changes and questions for outcomes may be under way; each has a thread.
const THREADS_MAX: usize = 16;

/// How long an id is reserved. Meanwhile no outcome of this node's later commits is forgotten.
const RESERVED: Duration = Duration::from_secs(30);

/// How long a guest that is gone has to ask another node for the outcomes of its commits.
const GRACE: Duration = Duration::from_secs(10);

const NO_WORKER: &str = "the guest is no worker";

/// See the module.
pub(crate) struct Requests<'h> {
    host: &'h Host,
    /// The requests under way, with their tokens.
    under_way: VecDeque<(u64, Awaited)>,
    /// Commits that wait for room among those of the node.
    queued: VecDeque<Queued>,
    /// The reserved ids, by sequence.
    reserved: BTreeMap<u64, Reservation>,
    ping: Option<(u64, Arc<Slot<Standing>>)>,
    /// Only a guest's first refusal is logged, so that it cannot flood the log.
    was_denied: bool,
    waker: task::Waker,
    /// The node's count of long work when the guest was last told of it, and the time then.
    worked: (u64, Instant),
    client: Arc<Client>,
    departure: Departure,
}

enum Awaited {
    Known(Answer),
    Commit(Arc<CommitSlot>),
    Fresh(Arc<FreshSlot>),
    Call(CallHandle),
    Thread(Arc<Slot<Answer>>),
}

struct Queued {
    submission: Submission,
    bytes: usize,
    options: CommitOptions,
    since: Instant,
    slot: Arc<CommitSlot>,
}

struct Reservation {
    id: TransactionId,
    low_water: u64,
    is_used: bool,
}

impl<'h> Requests<'h> {
    pub(crate) fn new(host: &'h Host) -> Self {
        let (under_way, queued, reserved) = Default::default();
        let waker = task_waker(&host.waker);
        let worked = (host.shared.excused_ms.load(Ordering::Relaxed), Instant::now());
        let client = Arc::new(Client::guest(ClientId::random(), &host.caller));
        let departure = Departure::Disconnected;
        Self {
            host,
            under_way,
            queued,
            reserved,
            ping: None,
            was_denied: false,
            waker,
            worked,
            client,
            departure,
        }
    }

    /// True if a commit waits for room. This thread is not woken when there is room, so it polls.
    pub(super) fn waits_for_room(&self) -> bool {
        !self.queued.is_empty()
    }

    pub(crate) fn hear(&mut self, message: FromGuest) -> io::Result<()> {
        match message {
            FromGuest::Visit(_) => return Err(io::Error::other("it began a second visit")),
            FromGuest::Wish(_) => return Err(io::Error::other(NO_WORKER)),
            FromGuest::Ping(at_ms) if self.ping.is_none() => {
                let slot = self.slot();
                self.host.shared.tell(Command::Standing(Arc::clone(&slot)));
                self.ping = Some((at_ms, slot));
            }
            FromGuest::Ping(_) => {}
            FromGuest::Identify(id) => {
                let client = Arc::make_mut(&mut self.client);
                client.id = ClientId(id);
                if self.host.number == 0 {
                    client.name.clone_from(&self.host.caller.address);
                }
            }
            FromGuest::Goodbye => self.departure = Departure::Ended,
            FromGuest::Heard(id) => {
                if self.reserved.get(&id.sequence).is_some_and(|reservation| reservation.id == id) {
                    self.reserved.remove(&id.sequence);
                    self.host.shared.release(id.sequence, None);
                }
            }
            FromGuest::Ask(..) if self.under_way.len() >= REQUESTS_MAX => {
                return Err(io::Error::other("it has too many requests under way"));
            }
            FromGuest::Ask(token, request) => {
                let awaited = match self.host.caller.require(request.needs()) {
                    Ok(()) => self.begin(request),
                    Err(denied) => Awaited::Known(self.deny(token, &request, denied)),
                };
                self.under_way.push_back((token, awaited));
            }
        }
        Ok(())
    }

    /// Submits commits that have room now, and queues the answers that are there.
    pub(super) fn answer(&mut self, line: &mut Line) -> io::Result<()> {
        self.submit_queued();
        if line.unsent_bytes() >= UNSENT_BYTES_MAX {
            return Ok(()); // a guest that reads no answers runs into the limit of requests
        }
        self.answers().into_iter().try_for_each(|answer| line.send(answer.encode()))
    }

    /// The answers that are there.
    pub(crate) fn answers(&mut self) -> Vec<FromNode> {
        let mut answers = Vec::new();
        let excused_ms = self.host.shared.excused_ms.load(Ordering::Relaxed);
        if excused_ms != self.worked.0 && self.worked.1.elapsed() >= TICK {
            self.worked = (excused_ms, Instant::now());
            answers.push(FromNode::Receiving); // its commits wait for long work
        }
        if let Some((at_ms, slot)) = &self.ping
            && let Some(standing) = slot.try_wait()
        {
            answers.push(FromNode::Pong(*at_ms, standing));
            self.ping = None;
        }
        for (token, mut awaited) in std::mem::take(&mut self.under_way) {
            let Some(answer) = awaited.answer(&self.waker) else {
                self.under_way.push_back((token, awaited));
                continue;
            };
            // The node answers only when the commit, or the commit that it lost to, is visible.
            let visible = self.host.applier.database().visible_index();
            let after = if matches!(answer, Answer::Reserved(..)) { Index(0) } else { visible };
            let answer = if self.host.knows_roles { answer } else { answer.without_roles() };
            answers.push(FromNode::Answer { token, after, answer });
        }
        answers
    }

    fn deny(&mut self, token: u64, request: &Request, denied: Denied) -> Answer {
        if !std::mem::replace(&mut self.was_denied, true) {
            self.host.audit(&format!("refused a request that needs the role {}", denied.needs));
        }
        let reason = denied.to_string();
        match request {
            // This answer has no room for an error. The id is no node's, and its commit is refused.
            Request::Reserve => {
                Answer::Reserved(TransactionId { origin: u128::MAX, sequence: token }, 0)
            }
            Request::Submit { .. } | Request::Await { .. } => {
                Answer::Commit(Err(CommitError::Denied { reason }))
            }
            Request::Call { .. } | Request::Service(_) => {
                Answer::Call(Err(CommitError::Denied { reason }.into()))
            }
            Request::Fresh { .. } | Request::Reach { .. } => Answer::Fresh(Err(reason)),
            Request::Outcome(_) => Answer::Outcome(Err(OutcomeError::Denied)),
            Request::Change(_) => Answer::Change(Err(SchemaChangeError::Denied { reason })),
        }
    }

    fn begin(&mut self, request: Request) -> Awaited {
        match request {
            Request::Reserve => {
                if self.reserved.len() >= REQUESTS_MAX
                    && let Some((oldest, _)) = self.reserved.pop_first()
                {
                    self.host.shared.release(oldest, None);
                }
                let (id, low_water) = self.host.shared.reserve(Instant::now() + RESERVED);
                self.reserved.insert(id.sequence, Reservation { id, low_water, is_used: false });
                Awaited::Known(Answer::Reserved(id, low_water))
            }
            Request::Submit { submission, limit_ms, everywhere } => {
                let mut options = CommitOptions::default();
                options.limit = limit_ms.map(|limit| Duration::from_millis(limit).min(LIMIT_MAX));
                if everywhere {
                    options.acknowledge = Acknowledge::AllLive;
                }
                let refused = |error| Awaited::Known(Answer::Commit(Err(error)));
                self.queue(&submission, options).map_or_else(refused, Awaited::Commit)
            }
            Request::Fresh { limit_ms } => {
                let limit_ms = limit_ms.clamp(1, LIMIT_MAX.as_millis() as u64);
                let (freshness, slot) = (Freshness::Linearizable, self.slot());
                let command = Command::Fresh { freshness, limit_ms, slot: Arc::clone(&slot) };
                self.host.shared.tell(command);
                Awaited::Fresh(slot)
            }
            Request::Await { .. } | Request::Reach { .. } => {
                Awaited::Known(Answer::Fresh(Err(NO_WORKER.into())))
            }
            Request::Outcome(id) => self.ask_outcome(id),
            Request::Change(change) => self.change_schema(change),
            Request::Call { id, limit_ms, request } => {
                let (request, limit) =
                    (Arc::unwrap_or_clone(request), limit_ms.map(Duration::from_millis));
                let refused = |error| Awaited::Known(Answer::Call(Err(error)));
                self.call(id, request, limit).map_or_else(refused, Awaited::Call)
            }
            Request::Service(request) => {
                let (request, database) =
                    (Arc::unwrap_or_clone(request), self.host.applier.database());
                let asked = self.host.procedures.services.ask(request, &self.client, database);
                asked.map_or_else(|error| Awaited::Known(Answer::Call(Err(error))), Awaited::Call)
            }
        }
    }

    fn call(
        &mut self,
        id: Option<TransactionId>,
        request: CallRequest,
        limit: Option<Duration>,
    ) -> Result<CallHandle, CallError> {
        if request.is_clock_reset() {
            return Err(CallError::UnknownProcedure { name: request.name });
        }
        let Host { shared, procedures, budget, .. } = self.host;
        let reserved = id.map(|id| match self.reserved.get_mut(&id.sequence) {
            Some(one) if !one.is_used && one.id == id => {
                one.is_used = true;
                Ok((id, one.low_water))
            }
            _ => Err(CallError::NoQuorum { reason: "the call's id is reserved no longer".into() }),
        });
        let permit = budget.take(procedures.queue_of(&request), request.args.len())?;
        shared.call_as(reserved.transpose()?, request, limit, Some(permit))
    }

    fn queue(
        &mut self,
        encoded: &[u8],
        options: CommitOptions,
    ) -> Result<Arc<CommitSlot>, CommitError> {
        let bytes = encoded.len();
        if self.queued.iter().map(|queued| queued.bytes).sum::<usize>() + bytes > PAYLOAD_BYTES_MAX
        {
            return Err(self.full());
        }
        let mut submission = self.host.applier.try_out_without(encoded, &[REVOKED_CLASS])?;
        let given = (submission.id, submission.low_water);
        match self.reserved.get_mut(&submission.id.sequence) {
            Some(one) if !one.is_used && (one.id, one.low_water) == given => one.is_used = true,
            _ => {
                let reason = "the guest's node changed, or the commit took too long to arrive";
                return Err(CommitError::NoQuorum { reason: reason.into() });
            }
        }
        if submission.series != 0 {
            // Reservations of keys go by origin and series, and the origin is this node's.
            submission.series = 1 << 63 | self.host.number << 32 | submission.series & 0xffff_ffff;
        }
        let (slot, since) = (self.slot(), Instant::now());
        self.queued.push_back(Queued {
            submission,
            bytes,
            options,
            since,
            slot: Arc::clone(&slot),
        });
        self.submit_queued();
        Ok(slot)
    }

    fn submit_queued(&mut self) {
        let shared = &self.host.shared;
        while let Some(queued) = self.queued.pop_front() {
            let (waited, mut options) = (queued.since.elapsed(), queued.options);
            options.limit = options.limit.map(|limit| limit.saturating_sub(waited));
            let Some(submission) = shared.offer(queued.submission, options, &queued.slot) else {
                continue;
            };
            if waited < shared.limits.wait && options.limit != Some(Duration::ZERO) {
                return self.queued.push_front(Queued { submission, ..queued });
            }
            queued.slot.fill(Err(self.full()));
        }
    }

    fn full(&self) -> CommitError {
        let in_flight = self.host.shared.limits.in_flight;
        CommitError::NoQuorum { reason: QuorumReason::Full { in_flight }.to_string() }
    }

    /// A thread asks as a client of the node does, and settles the id of the question even if the
    /// guest is gone by then.
    fn ask_outcome(&self, id: TransactionId) -> Awaited {
        let asked = self.in_thread("quorate-outcome", move |shared, database| {
            Answer::Outcome(shared.final_outcome(id, database.known_outcome(id)))
        });
        asked.unwrap_or(Awaited::Known(Answer::Outcome(Err(OutcomeError::TimedOut))))
    }

    fn change_schema(&self, change: Change) -> Awaited {
        let caller = self.host.caller.clone();
        let begun = self.in_thread("quorate-change", move |shared, database| {
            let before = database.dictionary();
            let changed = shared.change_schema_for_guest(database, &change);
            let (from, serial) = (&caller.address, &caller.serial);
            match &changed {
                // Another node has made the change, and logged it.
                Ok(_) if std::ptr::eq(before, database.dictionary()) => {}
                Ok(_) => {
                    let change = described(before, database.dictionary());
                    info!(target: AUDIT, %caller, from, serial, change, "changed the schema");
                }
                Err(SchemaChangeError::InDoubt { .. }) => {
                    info!(target: AUDIT, %caller, from, serial, "may have changed the schema");
                }
                Err(_) => {}
            }
            Answer::Change(changed)
        });
        let busy = || unavailable("the guest has too many requests under way".to_owned());
        begun.unwrap_or_else(|| Awaited::Known(Answer::Change(Err(busy()))))
    }

    /// Does blocking work beside the guest's thread; `None` if no thread is to be had.
    fn in_thread(
        &self,
        name: &str,
        work: impl FnOnce(&Shared, &Database) -> Answer + Send + 'static,
    ) -> Option<Awaited> {
        let threads = self.under_way.iter().filter(|(_, one)| matches!(one, Awaited::Thread(_)));
        if threads.count() >= THREADS_MAX {
            return None;
        }
        let (shared, slot) = (Arc::clone(&self.host.shared), self.slot());
        let (database, answer) = (self.host.applier.database().clone(), Arc::clone(&slot));
        let work = move || answer.fill(work(&shared, &database));
        Thread::named(name).spawn(work).ok().map(|_| Awaited::Thread(slot))
    }

    fn slot<T>(&self) -> Arc<Slot<T>> {
        Slot::waking(Arc::clone(&self.host.waker))
    }
}

impl Drop for Requests<'_> {
    fn drop(&mut self) {
        self.host.procedures.services.announce(self.client.id, self.departure);
        let until = Instant::now() + GRACE;
        // Also the unused ids: the guest cannot know whether its commit has arrived.
        for sequence in self.reserved.keys() {
            self.host.shared.release(*sequence, Some(until));
        }
    }
}

impl Awaited {
    fn answer(&mut self, waker: &task::Waker) -> Option<Answer> {
        let why = |error| match error {
            FreshError::NoQuorum { reason } => reason.to_string(),
            FreshError::Stopped => "the guest's node is stopped".to_owned(),
            other => format!("the guest's node says: {other}"),
        };
        match self {
            Self::Known(answer) => Some(answer.clone()),
            Self::Commit(slot) => slot.try_wait().map(Answer::Commit),
            Self::Fresh(slot) => Some(Answer::Fresh(slot.try_wait()?.map(drop).map_err(why))),
            Self::Call(handle) => match Pin::new(handle).poll(&mut Context::from_waker(waker)) {
                Poll::Ready(result) => Some(Answer::Call(result)),
                Poll::Pending => None,
            },
            Self::Thread(slot) => slot.try_wait(),
        }
    }
}
