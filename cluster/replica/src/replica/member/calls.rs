//! Calls of procedures at the leader: collected, run as batches, certified, logged.
//!
//! ```text
//!   waiting --Output::Run--> running --Input::Ran--> certified --> in the log, with the answers
//!      ^                                                |
//!      +-------------- lost against the tail <----------+
//! ```
//!
//! Each queue runs one batch at a time, and the next begins when the previous one is applied. Calls
//! collect meanwhile, so batches grow with the load. A batch that lost is retried when the winner
//! is applied, so it never loses to the same transaction twice; if it loses often, its records are
//! reserved for it. Batches of different queues conflict like any two transactions.
//!
//! Calls belong to one term: a leader that steps down hands all its calls back, and ignores the
//! result of a running batch. While its state is disputed (`digests`) nothing runs or is logged,
//! and all calls are refused.
//!
//! Invariant: a call is in only one of `waiting`, `running` and the log, since `take_call` checks
//! all three.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::sync::Arc;

use quorate_consensus::{Identity, Payload, Term, Ticks};
use quorate_engine::{
    CommitError, DecodedWriteSet, Index, Outcome, Refusal, Reservations, TransactionId,
};
use quorate_planted::plant;

use super::super::api::{Output, is_of};
use super::super::calls::Line;
use super::super::job::Asked;
use super::super::message::{RefusalReason, Request};
use super::super::node::{Ending, Node};
use super::super::pending::{CommitWait, RequestKind};
use super::super::sample::sample;
use super::super::verdict::reason;
use super::super::window::{Item, is_transaction};
use super::Member;
use super::deferred::{Certifying, Deferred};
use super::leading::Leading;
use crate::procedure::{BatchContext, CallAnswer, CallBatch, CallRequest, QueueId, RanBatch};

/// The longest pause after a conflict, ms.
const PAUSE_MAX_MS: Ticks = 10;

/// A batch that lost this often is refused, so that its callers can decide how to go on.
const ATTEMPTS_MAX: u16 = 64;

/// The calls of one leader. See the module.
#[derive(Debug, Default)]
pub(super) struct Calls {
    queues: BTreeMap<QueueId, Queue>,
    /// The calls that wait or run in any queue.
    ids: BTreeSet<TransactionId>,
    /// The newest logged time, ms.
    time_ms: u64,
    /// The batches up to this number began before the clock was reset, and must run again.
    reset_after: u64,
}

#[derive(Debug, Default)]
struct Queue {
    waiting: VecDeque<Waiting>,
    running: Option<Running>,
    /// The next batch begins when this log index is applied ...
    behind: Index,
    /// ... and not before this time: the records may be reserved for other transactions for a
    /// while.
    not_before: Ticks,
    /// How often the first calls of `waiting` lost.
    attempts: u16,
    /// This many of the first calls must run alone, because together they did not fit the segment.
    alone: usize,
}

#[derive(Debug)]
struct Running {
    number: u64,
    calls: Vec<Waiting>,
}

#[derive(Clone, Debug)]
struct Waiting {
    from: Identity,
    id: TransactionId,
    request: Arc<CallRequest>,
}

impl Calls {
    pub(super) fn new(time_ms: u64) -> Self {
        Self { time_ms, ..Self::default() }
    }

    /// Notes the time of a logged batch. Only after a reset is it less than the last.
    pub(super) fn note_time(&mut self, time_ms: u64) {
        self.time_ms = time_ms;
    }

    /// The same calls, with the newest batch time that `others` noted.
    pub(super) fn behind_those(mut self, others: &Self) -> Self {
        self.time_ms = self.time_ms.max(others.time_ms);
        self
    }

    /// True if this call waits or runs.
    pub(super) fn has(&self, id: TransactionId) -> bool {
        self.ids.contains(&id)
    }

    /// The sender and id of every waiting or running call.
    pub(super) fn into_requests(self) -> impl Iterator<Item = (Identity, TransactionId)> {
        let calls = self.queues.into_values().flat_map(|queue| {
            queue.running.into_iter().flat_map(|running| running.calls).chain(queue.waiting)
        });
        calls.map(|call| (call.from, call.id))
    }

    /// The earliest future time at which a paused queue may run.
    pub(super) fn next_run(&self, now: Ticks) -> Option<Ticks> {
        let waits = |queue: &&Queue| !queue.waiting.is_empty() && queue.not_before > now;
        self.queues.values().filter(waits).map(|queue| queue.not_before).min()
    }

    fn queue(&mut self, id: QueueId) -> &mut Queue {
        self.queues.entry(id).or_default()
    }

    /// The queue that runs this batch.
    fn running(&self, number: u64) -> Option<QueueId> {
        let runs = |queue: &Queue| queue.running.as_ref().is_some_and(|out| out.number == number);
        self.queues.iter().find(|(_, queue)| runs(queue)).map(|(id, _)| *id)
    }

    /// A queue whose next batch may begin.
    fn due(&self, node: &Node) -> Option<QueueId> {
        let is_due = |queue: &Queue| {
            queue.running.is_none()
                && !queue.waiting.is_empty()
                && node.now >= queue.not_before
                && node.applier.applied() >= queue.behind
        };
        self.queues.iter().find(|(_, queue)| is_due(queue)).map(|(id, _)| *id)
    }

    /// These calls were logged or refused.
    fn forget(&mut self, calls: &[Waiting]) {
        for call in calls {
            assert!(self.ids.remove(&call.id), "call {} left its queue twice", call.id);
        }
    }

    pub(super) fn assert_invariants(&self, node: &Node) {
        for (id, queue) in sample(&self.queues) {
            debug_assert!(queue.attempts < ATTEMPTS_MAX, "{id:?} lost {} times", queue.attempts);
            if let Some(Running { number, calls }) = &queue.running {
                debug_assert!(!calls.is_empty(), "batch {number} runs without calls");
                debug_assert!(*number <= node.newest_batch, "batch {number} was never begun");
            }
            for call in sample(queue.calls()) {
                debug_assert!(self.ids.contains(&call.id), "queued call {} is unknown", call.id);
                debug_assert!(
                    is_of(call.id.origin, call.from),
                    "{:?} sent call {}",
                    call.from,
                    call.id
                );
            }
        }
        debug_assert_eq!(
            self.queues.values().map(Queue::len).sum::<usize>(),
            self.ids.len(),
            "each call is in exactly one queue"
        );
    }
}

impl Queue {
    /// The running calls, then the waiting ones.
    fn calls(&self) -> impl Iterator<Item = &Waiting> {
        self.running.iter().flat_map(|running| &running.calls).chain(&self.waiting)
    }

    fn len(&self) -> usize {
        self.running.as_ref().map_or(0, |running| running.calls.len()) + self.waiting.len()
    }

    /// Puts calls back at the front of the queue.
    fn again(&mut self, calls: Vec<Waiting>) {
        for call in calls.into_iter().rev() {
            self.waiting.push_front(call);
        }
    }
}

impl Member {
    /// A local client calls a procedure.
    pub(in super::super) fn call(
        &mut self,
        node: &mut Node,
        sequence: u64,
        request: Arc<CallRequest>,
        limit_ms: Option<u64>,
    ) {
        let kind = RequestKind::Call(None);
        if node.ending != Ending::No {
            return node.complete(sequence, kind, Err(CommitError::Stopped));
        }
        if let Some(error) = self.lack_of_memory() {
            return node.complete(sequence, kind, Err(error));
        }
        if !self.may_commit(node) {
            node.counters.no_quorum += 1;
            let error = self.no_quorum(node);
            return node.complete(sequence, kind, Err(error));
        }
        let id = node.transaction_id(sequence);
        if self.is_fenced(node, sequence) {
            return node.complete(sequence, kind, Err(CommitError::Fenced(id)));
        }
        let deadline = node.now.saturating_add(limit_ms.unwrap_or(node.settings.commit_limit_ms));
        let wait = CommitWait { deadline, everywhere: false };
        node.pending.insert(sequence, Request::Call(request), kind, wait);
        if limit_ms.is_none() {
            node.pending.be_patient(sequence);
        }
        self.give_waiting(node);
    }

    /// The leader queues a call, unless it already has it.
    pub(super) fn take_call(
        &mut self,
        node: &mut Node,
        from: Identity,
        term: Term,
        id: TransactionId,
        request: Arc<CallRequest>,
    ) -> Result<(), RefusalReason> {
        self.check_term(node, term)?;
        let foreign = !is_of(id.origin, from);
        if foreign || !is_transaction(id) || request.low_water > id.sequence {
            return Err(RefusalReason::Malformed);
        }
        let leading = self.leading.as_mut().ok_or(RefusalReason::WrongTerm)?;
        if leading.knows(node, id) != Outcome::Unknown || leading.calls.has(id) {
            node.counters.duplicates += 1;
            return Ok(()); // the log decides the outcome, as for the first copy
        }
        let is_lacking = !node.settings.has_program && !node.procedures.has(&request);
        if request.is_clock_reset() {
            leading.calls.time_ms = 0;
            leading.calls.reset_after = node.newest_batch;
        } else if is_lacking && node.lists_fitter_voter() {
            return Err(RefusalReason::WrongTerm); // it waits for the next leader: see `succession`
        }
        leading.calls.ids.insert(id);
        let queue = leading.calls.queue(node.procedures.queue_of(&request));
        queue.waiting.push_back(Waiting { from, id, request });
        Ok(())
    }

    /// Starts a batch in each queue that is idle and has the log applied as far as it needs.
    pub(in super::super) fn run_calls(&mut self, node: &mut Node) {
        if node.applier.is_lent() {
            return;
        }
        if self.digests.is_disputed() {
            return self.refuse_waiting_calls(node);
        }
        let Some(leading) = &mut self.leading else { return };
        if leading.barrier.index.is_some() {
            return;
        }
        while let Some(queue) = leading.calls.due(node) {
            leading.begin_batch(node, queue);
        }
    }

    /// The context of a running batch.
    pub(in super::super) fn batch_context(&self, node: &Node, number: u64) -> Option<BatchContext> {
        let leading = self.leading.as_ref()?;
        let queue = leading.calls.running(number)?;
        // A batch from before the reset must not pass its time on to later ones.
        let reset_after = Some(leading.calls.reset_after).filter(|it| *it < number).unwrap_or(0);
        Some(BatchContext { queue, epoch: node.epoch.counter, term: leading.term().0, reset_after })
    }

    /// Refuses waiting calls during a dispute. A call that was fenced meanwhile gets its outcome
    /// from the fence.
    fn refuse_waiting_calls(&mut self, node: &mut Node) {
        debug_assert!(self.digests.is_disputed(), "calls are refused without a dispute");
        let Some(leading) = &mut self.leading else { return };
        let term = leading.term();
        let mut calls = Vec::new();
        for queue in leading.calls.queues.values_mut() {
            calls.extend(queue.waiting.drain(..));
            (queue.attempts, queue.alone) = (0, 0);
        }
        leading.calls.forget(&calls);
        calls.retain(|call| leading.knows(node, call.id) == Outcome::Unknown);
        for call in calls {
            self.refuse(node, call.from, call.id, term, RefusalReason::Disputed);
        }
    }

    /// A batch has run.
    pub(in super::super) fn ran(&mut self, node: &mut Node, ran: RanBatch) {
        self.take_in_order(node, Deferred::Batch(ran));
    }

    /// Certifies and logs a batch in its turn. `large` is the estimate of its work, if that needs a
    /// job.
    pub(super) fn take_batch(&mut self, node: &mut Node, ran: RanBatch, large: Option<u64>) {
        let Some(leading) = &mut self.leading else { return };
        let Some(queue) = leading.calls.running(ran.number) else {
            return; // the batch belongs to a past term
        };
        let mut calls = leading.calls.queue(queue).running.take().expect("it was just found").calls;
        assert!(
            (1..=calls.len()).contains(&ran.answers.len()),
            "a batch of {} was answered {} times",
            calls.len(),
            ran.answers.len()
        );
        let rest = calls.split_off(ran.answers.len());
        leading.calls.queue(queue).again(rest);
        let given_up = |call: &Waiting| leading.knows(node, call.id) != Outcome::Unknown;
        let is_closed_off =
            leading.barrier.index.is_some() || ran.number <= leading.calls.reset_after;
        if calls.iter().any(given_up) || self.digests.is_disputed() || is_closed_off {
            return leading.calls.queue(queue).again(calls);
        }
        let RanBatch { number, time_ms, answers, submission } = ran;
        let Some(mut submission) = submission else {
            return leading.calls.queue(queue).again(calls);
        };
        submission.attempts = leading.calls.queue(queue).attempts;
        submission.series = CALLS_SERIES - queue.0;
        let lines = (calls.iter().zip(answers))
            .map(|(call, answer)| Line { id: call.id, low_water: call.request.low_water, answer })
            .collect::<Vec<_>>();
        let time_ms = time_ms.max(leading.calls.time_ms);
        if let Some(effort_us) = large {
            leading.calls.queue(queue).running = Some(Running { number, calls });
            let asked = Asked::Batch { submission, time_ms, lines };
            return self.certify_beside(
                node,
                (Certifying::Batch(queue, time_ms), asked),
                effort_us,
            );
        }
        let Leading { tail, reservations, .. } = leading;
        let (applier, now) = (&node.applier, node.now);
        let decoded = applier.decode(&submission.write_set).ok();
        let certified = match &decoded {
            Some(set) => applier.certify_decoded(tail, (&submission, set), reservations, now),
            // The batch only read, or it wrote under an older dictionary.
            None => applier.certify_batch(tail, &submission, reservations, now).map(drop),
        };
        plant!(node.settings, LostBatchLogged, certified = Ok(()));
        if let Err(refusal) = certified {
            return self.batch_lost(node, queue, calls, refusal);
        }
        let write_set = Some(&*submission.write_set).filter(|bytes| !bytes.is_empty());
        let item = Item::Calls { time_ms, lines, write_set };
        leading.observe_calls(node, &item, decoded).expect("this process made it a moment ago");
        leading.log_calls(node, &item, queue, &calls);
        self.close_full_window(node);
    }

    /// A job has its verdict on a large batch.
    pub(super) fn batch_certified(
        &mut self,
        node: &mut Node,
        verdict: Result<Payload, Refusal>,
        reservations: Reservations,
    ) {
        let Some((Certifying::Batch(id, time_ms), effort_us, _)) = self.certified(reservations)
        else {
            return;
        };
        let Some(leading) = &mut self.leading else { return };
        let queue = leading.calls.queue(id);
        let calls = queue.running.take().expect("it runs until it has its verdict").calls;
        match verdict {
            Ok(_) if self.digests.is_disputed() => queue.again(calls),
            Ok(payload) => {
                (queue.attempts, queue.behind) = (0, leading.tail.next());
                leading.calls.forget(&calls);
                leading.calls.note_time(time_ms);
                let requests = calls.iter().map(|call| (call.from, call.id)).collect();
                self.log_large(node, (payload, effort_us), requests);
            }
            Err(refusal) => self.batch_lost(node, id, calls, refusal),
        }
    }

    fn batch_lost(
        &mut self,
        node: &mut Node,
        queue: QueueId,
        calls: Vec<Waiting>,
        refusal: Refusal,
    ) {
        debug_assert!(!calls.is_empty(), "an empty batch of {queue:?} lost: {refusal:?}");
        let Some(leading) = &mut self.leading else { return };
        node.counters.batches_lost += 1;
        let queue = leading.calls.queue(queue);
        let full = matches!(refusal, Refusal::SegmentFull { .. } | Refusal::DiskFull);
        if full && calls.len() > 1 {
            queue.alone = calls.len();
            return queue.again(calls);
        }
        queue.attempts += 1;
        if !full && queue.attempts < ATTEMPTS_MAX {
            queue.behind = leading.tail.last();
            let pause = Ticks::from(queue.attempts).min(PAUSE_MAX_MS);
            queue.not_before = node.now + pause;
            return queue.again(calls);
        }
        queue.attempts = 0;
        leading.calls.forget(&calls);
        let (term, reason) = (leading.term(), reason(refusal));
        for call in calls {
            self.refuse(node, call.from, call.id, term, reason);
        }
    }

    /// Records the answers of an applied batch for this node's callers.
    pub(super) fn calls_applied(
        &mut self,
        node: &mut Node,
        time_ms: u64,
        lines: Vec<Line>,
        index: Index,
        done: &mut Vec<super::requests::Done>,
    ) {
        node.logged_time_ms = time_ms;
        node.counters.calls += lines.len() as u64;
        for Line { id, answer, .. } in lines {
            if id.origin != node.origin() {
                continue;
            }
            let result = match &answer {
                CallAnswer::Done(_) => Ok(index),
                CallAnswer::Failed(_) => Err(CommitError::Fenced(id)),
            };
            node.pending.note_answer(id.sequence, answer);
            done.push((id.sequence, result));
        }
    }
}

/// Each queue has its own series, counted down from here. Series of transactions count from 1.
const CALLS_SERIES: u64 = u64::MAX;

impl Leading {
    /// Afterwards the queue has a running batch, or is empty.
    fn begin_batch(&mut self, node: &mut Node, id: QueueId) {
        let queue = self.calls.queue(id);
        debug_assert!(queue.running.is_none(), "{id:?} runs two batches at once");
        let limit = if queue.alone > 0 { 1 } else { node.procedures.options(id).batch_calls };
        queue.alone = queue.alone.saturating_sub(1);
        let mut batch = Vec::with_capacity(queue.waiting.len().min(limit));
        while batch.len() < limit {
            let Some(call) = self.calls.queue(id).waiting.pop_front() else { break };
            match self.knows(node, call.id) {
                Outcome::Unknown => batch.push(call),
                _ => self.calls.forget(&[call]), // fenced meanwhile: the fence gives its outcome
            }
        }
        if batch.is_empty() {
            return;
        }
        node.newest_batch += 1;
        let (number, time_floor_ms) = (node.newest_batch, self.calls.time_ms);
        let requests = batch.iter().map(|call| (call.id, Arc::clone(&call.request))).collect();
        self.calls.queue(id).running = Some(Running { number, calls: batch });
        node.output(Output::Run(CallBatch { number, time_floor_ms, calls: requests }));
    }

    /// Gives the next log index to a batch that this leader or an earlier one logged. `decoded` is
    /// its write set, if this leader certified it.
    pub(super) fn observe_calls(
        &mut self,
        node: &Node,
        item: &Item<'_>,
        decoded: Option<DecodedWriteSet>,
    ) -> Result<(), quorate_schema::bytes::Malformed> {
        let Item::Calls { time_ms, lines, write_set } = item else {
            unreachable!("only batches are passed here");
        };
        let next = self.tail.next();
        match (decoded, write_set) {
            (Some(decoded), _) => self.observe(decoded),
            (None, Some(bytes)) => {
                let write_set = quorate_engine::WriteSet::decode(bytes, node.applier.dictionary())?;
                self.tail.observe(next, &write_set.footprint(node.applier.dictionary()));
            }
            (None, None) => self.tail.skip(next),
        }
        lines.iter().for_each(|line| self.tail.settles(line.settled()));
        self.calls.note_time(*time_ms);
        Ok(())
    }

    fn log_calls(&mut self, node: &Node, item: &Item<'_>, queue: QueueId, calls: &[Waiting]) {
        self.calls.forget(calls);
        let queue = self.calls.queue(queue);
        debug_assert!(queue.running.is_none(), "a batch began before the previous one was logged");
        (queue.attempts, queue.behind) = (0, self.tail.last());
        self.opened(node.now);
        self.open.push(item);
        self.open_requests.extend(calls.iter().map(|call| (call.from, call.id)));
    }
}
