//! The requests that a leader cannot certify at once, and the way of a large one into the log.
//!
//! A leader defers requests while its engine is lent, and while its barrier is closed: then the log
//! holds an item that the tail does not cover, and nothing can be certified until that is applied.
//! They are taken in the order in which they came.
//!
//! A large request never enters the tail, as that alone would take long:
//!
//! ```text
//!   the barrier closes --> all that was logged is applied --> a job certifies it
//!     --> it is logged in a window of its own --> a job applies it --> the barrier lifts
//! ```
//!
//! Later commits lose little by that, since they would be applied after it anyway.

use std::ops::Range;

use quorate_consensus::{Identity, Payload, Term, Ticks};
use quorate_engine::{Index, Reservations, TransactionId};
use quorate_planted::plant;

use super::super::engine::time_for;
use super::super::job::{Asked, Job, Task};
use super::super::message::{RefusalReason, Request};
use super::super::node::Node;
use super::super::verdict::{self, Loss};
use super::Member;
use super::leading::Leading;
use crate::procedure::{QueueId, RanBatch};

/// A request that waits for its turn. No more wait than the nodes may have in flight.
#[derive(Debug)]
pub(super) enum Deferred {
    Request(Identity, TransactionId, Request),
    Batch(RanBatch),
}

/// The large request that a job certifies.
#[derive(Debug)]
pub(super) enum Certifying {
    Transaction(Identity, TransactionId),
    /// The running batch of this queue, with the time that it is logged with.
    Batch(QueueId, u64),
}

/// Keeps a leader from logging behind an item that its tail does not cover.
#[derive(Debug, Default)]
pub(super) struct Barrier {
    /// Nothing is logged until this log index is applied.
    pub(super) index: Option<Index>,
}

impl Barrier {
    /// True while nothing may be logged.
    pub(super) fn is_closed(&self, _node: &Node) -> bool {
        plant!(_node.settings, DictionaryOvertaken, return false);
        self.index.is_some()
    }
}

impl Deferred {
    fn effort_us(&self) -> u64 {
        match self {
            Self::Request(_, _, Request::Transaction(bytes)) => verdict::effort_us(bytes),
            Self::Request(..) => 0,
            Self::Batch(ran) => ran.submission.as_ref().map_or(0, |submission| {
                verdict::effort_of(&submission.write_set, submission.reads.encoded_bytes())
            }),
        }
    }
}

impl Leading {
    /// Gives the next log index to an item that the tail does not cover. Nothing is logged after it
    /// until it is applied.
    pub(super) fn close_off(&mut self) {
        let index = self.tail.next();
        self.tail.skip(index);
        self.barrier.index = Some(index);
    }

    /// From the moment when a large item was logged until it is overdue; none once it is applied.
    pub(super) fn time_of_large_item(&self) -> Option<Range<Ticks>> {
        self.large_item.clone()
    }

    fn is_open(&self, node: &Node) -> bool {
        !node.applier.is_lent() && !self.barrier.is_closed(node)
    }
}

impl Member {
    /// The leader takes a request of its term, now or after those that wait.
    pub(super) fn take_in_order(&mut self, node: &mut Node, request: Deferred) {
        let Some(leading) = &mut self.leading else { return };
        if leading.deferred.is_empty() && leading.is_open(node) {
            self.take_first(node, request);
            // A window that the core refused has opened the barrier again.
            while let Some(first) = self.next_deferred(node) {
                self.take_first(node, first);
            }
        } else {
            leading.deferred.push_back(request);
        }
    }

    fn next_deferred(&mut self, node: &Node) -> Option<Deferred> {
        self.leading.as_mut().filter(|leading| leading.is_open(node))?.deferred.pop_front()
    }

    /// Lifts the barrier if its item is applied, and takes the deferred requests.
    pub(super) fn take_deferred(&mut self, node: &mut Node) {
        let has_work = |it: &Leading| it.barrier.index.is_some() || !it.deferred.is_empty();
        if !self.leading.as_ref().is_some_and(has_work) {
            return;
        }
        while !node.applier.is_lent() && self.end.is_none() {
            let is_lifted = self.lift_barrier(node);
            // Or a leader that is always busy would never log the end of a dead holder's lease.
            self.log_leases(node);
            if is_lifted {
                self.run_calls(node); // or a series of large commits would leave them no moment
            }
            let Some(first) = self.next_deferred(node) else { return };
            self.take_first(node, first);
        }
    }

    /// Resumes logging if the item at the barrier is applied: the later entries can be read now.
    fn lift_barrier(&mut self, node: &mut Node) -> bool {
        let is_applied = |leading: &mut Leading| {
            leading.barrier.index.is_some_and(|at| at <= node.applier.applied())
        };
        let Some(before) = self.leading.take_if(is_applied) else { return false };
        assert_eq!(before.open.count(), 0, "something was logged behind a barrier");
        let entries = self.core.entries_from(self.applied_entry.next());
        match Leading::rebuild(node, before.term(), entries) {
            Ok(mut leading) => {
                leading.take_over(before);
                self.leading = Some(leading);
            }
            Err(malformed) => self.fail(malformed),
        }
        true
    }

    fn take_first(&mut self, node: &mut Node, request: Deferred) {
        let effort_us = request.effort_us();
        let is_large = node.applier.is_long(effort_us);
        if node.applier.needs_rest() || is_large && !self.has_applied_its_log(node) {
            return self.wait_for_room(node, request, is_large);
        }
        let large = is_large.then_some(effort_us);
        if !is_large {
            node.applier.spend(effort_us);
        }
        self.spare_disk_reserves(node);
        match request {
            Deferred::Request(from, id, request) => self.take(node, from, id, request, large),
            Deferred::Batch(ran) => self.take_batch(node, ran, large),
        }
    }

    fn has_applied_its_log(&self, node: &Node) -> bool {
        self.leading.as_ref().is_some_and(|leading| leading.tail.last() == node.applier.applied())
    }

    /// Keeps the first request until the iteration has ended, or until the tail is empty.
    fn wait_for_room(&mut self, node: &mut Node, request: Deferred, is_large: bool) {
        let Some(leading) = &mut self.leading else { return };
        leading.deferred.push_front(request);
        if !is_large || node.applier.needs_rest() {
            return node.start(Job::rest());
        }
        leading.barrier.index = Some(leading.tail.last());
        if leading.open.count() > 0 {
            self.close_window(node);
        }
    }

    /// Has a job certify a large request. Nothing is logged meanwhile.
    pub(super) fn certify_beside(
        &mut self,
        node: &mut Node,
        (certifying, asked): (Certifying, Asked),
        effort_us: u64,
    ) {
        let Some(leading) = &mut self.leading else { return };
        debug_assert_eq!(leading.tail.last(), node.applier.applied(), "the tail is not empty");
        leading.barrier.index = Some(leading.tail.last());
        leading.certifying = Some((certifying, effort_us));
        let (reservations, now) = (leading.reservations.clone(), node.now);
        node.start(Job::new(Task::Certify { asked, reservations, now }, effort_us));
    }

    /// The request that a job has certified, unless this node has stopped leading since.
    pub(super) fn certified(
        &mut self,
        reservations: Reservations,
    ) -> Option<(Certifying, u64, Term)> {
        let leading = self.leading.as_mut()?;
        let (certifying, effort_us) = leading.certifying.take()?;
        leading.reservations = reservations;
        Some((certifying, effort_us, leading.term()))
    }

    /// A job has its verdict on a large transaction.
    pub(super) fn transaction_certified(
        &mut self,
        node: &mut Node,
        verdict: Result<Payload, Loss>,
        reservations: Reservations,
    ) {
        let Some((Certifying::Transaction(from, id), effort_us, term)) =
            self.certified(reservations)
        else {
            return;
        };
        match verdict {
            Ok(_) if self.digests.is_disputed() => {
                self.refuse(node, from, id, term, RefusalReason::Disputed);
            }
            Ok(payload) => self.log_large(node, (payload, effort_us), vec![(from, id)]),
            Err(Loss::Duplicate) => node.counters.duplicates += 1,
            Err(Loss::Refused(reason)) => self.refuse(node, from, id, term, reason),
        }
    }

    /// Logs the window of one large item, which `requests` asked for.
    pub(super) fn log_large(
        &mut self,
        node: &mut Node,
        (payload, effort_us): (Payload, u64),
        requests: Vec<(Identity, TransactionId)>,
    ) {
        let Some(leading) = &mut self.leading else { return };
        assert_eq!(leading.tail.last(), node.applier.applied(), "an item passed a large one");
        leading.close_off();
        leading.large_item = Some(time_for(node.now, effort_us));
        self.propose(node, (payload, 1), &requests);
    }
}
