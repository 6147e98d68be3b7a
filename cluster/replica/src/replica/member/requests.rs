//! This node's own transactions: given to the leader, answered by the log.

use std::time::Duration;

use quorate_consensus::{Identity, Term, Ticks};
use quorate_engine::{Acknowledge, CommitError, CommitOptions, Index, Outcome, TransactionId};
use quorate_planted::plant;

use super::super::api::{Submitted, is_of};
use super::super::message::{PeerMessage, RefusalReason, Request};
use super::super::node::{Ending, Node};
use super::super::operator_request::error_of_refusal;
use super::super::pending::{Asked, CommitWait, Ended, Freed, RequestKind};
use super::Member;
use crate::admin::AdminError;

/// A local request that an applied item settled, by its sequence.
pub(super) type Done = (u64, Result<Index, CommitError>);

/// How many repeated requests are remembered.
pub(super) const REPEATED_MAX: usize = 1 << 16;

/// The default time limit of a commit grows by the time that it takes to reach the leader at this
/// rate.
const UPLOAD_BYTES_PER_MS: usize = 8 << 10;

/// The reason given for a dispute that only the leader has seen.
const DISPUTED: &str = "the leader's data differs from that of other nodes, and no quorum agrees \
                        on one version. Run `quorate status` on the leader";

impl Member {
    /// A local transaction asks to be committed.
    pub(in super::super) fn submit(
        &mut self,
        node: &mut Node,
        submission: Submitted,
        options: CommitOptions,
    ) {
        debug_assert_eq!(submission.id.origin, node.origin(), "a transaction of another origin");
        let (sequence, kind) = (submission.id.sequence, RequestKind::Transaction);
        if node.ending != Ending::No {
            return node.complete(sequence, kind, Err(CommitError::Stopped));
        }
        if let Some(error) = self.lack_of_memory() {
            return node.complete(sequence, kind, Err(error));
        }
        if !self.may_commit(node) {
            node.counters.no_quorum += 1;
            return node.complete(sequence, kind, Err(self.no_quorum(node)));
        }
        if self.is_fenced(node, sequence) {
            return node.complete(sequence, kind, Err(CommitError::Fenced(submission.id)));
        }
        let upload_ms = (submission.bytes.len() / UPLOAD_BYTES_PER_MS) as Ticks;
        let limit_ms = options.limit.map_or(node.settings.commit_limit_ms + upload_ms, ticks);
        let wait = CommitWait {
            deadline: node.now.saturating_add(limit_ms),
            everywhere: options.acknowledge == Acknowledge::AllLive,
        };
        node.pending.insert(sequence, Request::Transaction(submission.bytes), kind, wait);
        if options.limit.is_none() {
            node.pending.be_patient(sequence);
        }
        self.decoded = submission.decoded;
        self.give_waiting(node);
        self.decoded = None;
    }

    /// Gives the waiting requests to the leader, if there is one.
    pub(super) fn give_waiting(&mut self, node: &mut Node) {
        let Some(leader) = self.core.leader() else { return };
        if !node.pending.has_waiting() || !self.reaches(node, leader) {
            return;
        }
        let term = self.core.term();
        // A request that is refused here waits again, and must not be given again at once.
        for asked in node.pending.ask_all(term) {
            self.give(node, leader, term, asked);
        }
    }

    /// Repeats the requests given to this leader, since a broken link may have lost them; the
    /// leader recognizes duplicates. Then sends the waiting requests.
    pub(super) fn repeat_requests(&mut self, node: &mut Node, leader: Identity) {
        if leader != node.identity() {
            let term = self.core.term();
            for asked in node.pending.ask_again(term) {
                node.counters.repeats += 1;
                self.give(node, leader, term, asked);
            }
        }
        self.give_waiting(node);
    }

    /// Sends a request that needs no id, because logging it twice does no harm.
    pub(super) fn ask_without_id(&mut self, node: &mut Node, request: Request) {
        debug_assert!(
            matches!(request, Request::Stop | Request::Return | Request::SchemaChange(_)),
            "{request:?} needs an id"
        );
        let identity = node.identity();
        let Some(leader) = self.core.leader() else { return };
        let term = self.core.term();
        let id = node.transaction_id(0);
        if leader == identity {
            self.request_from(node, identity, term, id, request);
        } else {
            node.send(leader, PeerMessage::Submit { term, id, copy: 1, request });
        }
    }

    fn give(
        &mut self,
        node: &mut Node,
        leader: Identity,
        term: Term,
        Asked { sequence, copy, request }: Asked,
    ) {
        let id = node.transaction_id(sequence);
        if leader == node.identity() {
            self.note_copy(leader, term, id, copy);
            self.request_from(node, leader, term, id, request);
        } else {
            node.send(leader, PeerMessage::Submit { term, id, copy, request });
        }
    }

    /// Notes the number of a request's newest copy, which a later refusal must name.
    pub(super) fn note_copy(&mut self, from: Identity, term: Term, id: TransactionId, copy: u32) {
        if copy > 1 && is_of(id.origin, from) {
            let newest = self.repeated.entry(id).or_default();
            *newest = copy.max(*newest);
            if self.handed_back.get(&(term, id)).is_some_and(|refused| copy > *refused) {
                self.handed_back.remove(&(term, id)); // its origin waits for an answer again
            }
        }
        if self.repeated.len() > REPEATED_MAX {
            // A refusal of that request then names only the first copy, which frees nothing.
            self.repeated.pop_first();
        }
    }

    pub(super) fn note_handed_back(&mut self, term: Term, id: TransactionId, copy: u32) {
        let refused = self.handed_back.entry((term, id)).or_default();
        *refused = copy.max(*refused);
        if self.handed_back.len() > REPEATED_MAX {
            self.handed_back.pop_first();
        }
    }

    pub(super) fn reaches(&self, node: &Node, leader: Identity) -> bool {
        let itself = leader == node.identity();
        (itself && self.leading.is_some()) || (!itself && node.is_linked(leader))
    }

    /// The leader of `term` did not log a request of this node.
    pub(super) fn refused(
        &mut self,
        node: &mut Node,
        id: TransactionId,
        copy: u32,
        term: Term,
        reason: RefusalReason,
    ) {
        let sequence = id.sequence;
        if id.origin != node.origin() {
            return;
        }
        if !node.pending.is_asked(sequence, term) {
            if let RefusalReason::Lost { to } = reason {
                self.turn_begins(node, sequence, to);
            }
            return;
        }
        let error = match reason {
            RefusalReason::WrongTerm => {
                if node.pending.wait_again(sequence, (term, copy)) == Freed::Settled {
                    node.settled(sequence, None);
                }
                return;
            }
            RefusalReason::Conflict
            | RefusalReason::Lost { .. }
            | RefusalReason::Reserved { .. }
            | RefusalReason::Queued => CommitError::Conflict,
            RefusalReason::SnapshotTooOld { floor } => {
                CommitError::SnapshotTooOld { floor: Index(floor) }
            }
            RefusalReason::DISK_FULL => {
                node.counters.no_quorum += 1;
                let reason = super::super::reserve::refusal(node.disk_reserves());
                CommitError::NoQuorum { reason }
            }
            RefusalReason::SegmentFull { used_bytes, needed_bytes, allowed_bytes } => {
                CommitError::SegmentFull { used_bytes, needed_bytes, allowed_bytes }
            }
            RefusalReason::FencesFull => CommitError::Rejected {
                reason: "too many outcome queries are pending for that node's transactions. Retry \
                         later, after that node has committed other transactions"
                    .into(),
            },
            RefusalReason::Disputed => {
                node.counters.no_quorum += 1;
                CommitError::NoQuorum { reason: DISPUTED.into() }
            }
            RefusalReason::MemberList(error) => {
                return self.member_list_refused(node, sequence, |it| error_of_refusal(error, it));
            }
            RefusalReason::Quorum(lack) => {
                return self
                    .member_list_refused(node, sequence, |_| AdminError::WouldLoseQuorum(lack));
            }
            RefusalReason::Malformed => {
                let reason =
                    "the leader could not decode the request. Run the same version on all nodes";
                CommitError::Rejected { reason: reason.into() }
            }
        };
        self.refused_for_good(node, (sequence, error), term, reason);
    }

    /// Answers local requests, now that the entries that settle them are applied and visible.
    pub(super) fn answer(&mut self, node: &mut Node, done: Vec<Done>) {
        for (sequence, result) in done {
            self.settle_request(node, sequence, result);
        }
    }

    pub(super) fn settle_request(
        &mut self,
        node: &mut Node,
        sequence: u64,
        result: Result<Index, CommitError>,
    ) {
        let Some(Ended { wait, kind }) = node.pending.remove(sequence) else { return };
        let Some(kind) = kind else { return node.settled(sequence, result.ok()) };
        if let (RequestKind::Operator(request), Ok(index)) = (&kind, &result) {
            self.await_effect(node, request.clone(), *index);
        }
        match result {
            Ok(index) => self.acknowledge(node, sequence, kind, index, wait),
            result => node.complete(sequence, kind, result),
        }
    }

    /// An image replaced entries: answers the pending requests from its table of outcomes.
    pub(super) fn answer_from_image(&mut self, node: &mut Node) {
        for sequence in node.pending.sequences() {
            let id = node.transaction_id(sequence);
            let wanted = node.pending.fence(sequence);
            match node.applier.outcome(wanted.unwrap_or(id)) {
                Outcome::Unknown => {}
                _ if wanted.is_some() => {
                    self.settle_request(node, sequence, Ok(node.applier.applied()));
                }
                Outcome::Committed(index) => self.settle_request(node, sequence, Ok(index)),
                Outcome::NotCommitted => {
                    self.settle_request(node, sequence, Err(CommitError::Fenced(id)));
                }
                Outcome::Forgotten => {}
            }
        }
        self.resolve(node);
    }

    /// Frees the requests that an applied entry of a later term left out, for the next leader.
    pub(super) fn resolve(&mut self, node: &mut Node) {
        let term = self.applied_term;
        plant!(node.settings, LostByTermAlone, term = self.core.term());
        let lost = node.pending.resolve(term);
        node.counters.resubmissions += lost.again as u64;
        self.retry_waiting |= lost.again > 0;
        for sequence in lost.settled {
            node.settled(sequence, None);
        }
    }

    pub(super) fn expire(&mut self, node: &mut Node) {
        let expired = node.pending.expire(node.now);
        for (sequence, kind) in expired.refused {
            node.counters.no_quorum += 1;
            let for_call =
                self.why_calls_wait(node).filter(|_| matches!(kind, RequestKind::Call(_)));
            let reason = for_call.unwrap_or_else(|| self.why_no_quorum(node));
            node.complete(sequence, kind, Err(CommitError::NoQuorum { reason }));
        }
        for (sequence, kind) in expired.in_doubt {
            node.counters.in_doubt += 1;
            let id = node.transaction_id(sequence);
            node.complete(sequence, kind, Err(CommitError::InDoubt(id)));
        }
        debug_assert!(
            node.pending.next_deadline().is_none_or(|at| at > node.now),
            "a late request"
        );
    }

    /// Fails the waiting requests if there is no quorum, since no leader can be expected.
    pub(super) fn refuse_without_quorum(&mut self, node: &mut Node) {
        if !node.pending.has_waiting() || self.may_commit(node) {
            return;
        }
        for (sequence, kind) in node.pending.refuse_waiting() {
            node.counters.no_quorum += 1;
            node.complete(sequence, kind, Err(self.no_quorum(node)));
        }
        debug_assert!(!node.pending.has_waiting(), "a request waits without a quorum");
    }

    pub(super) fn no_quorum(&self, node: &Node) -> CommitError {
        CommitError::NoQuorum { reason: self.why_no_quorum(node) }
    }
}

/// A time limit in ticks; the shortest is one.
fn ticks(limit: Duration) -> Ticks {
    Ticks::try_from(limit.as_millis()).unwrap_or(Ticks::MAX).max(1)
}
