//! This node's requests on their way through the cluster.
//!
//! A request is *waiting* while no leader can put a copy of it into a log, and *asked* from the
//! moment a copy was given to the leader of a term. The outcome of an asked request comes from the
//! log alone. Either the request is applied, or an entry of a later term is applied without it. In
//! the second case that copy can never enter the log, and the request is given to the new leader. A
//! refusal by the leader of the asked term proves the same at once, but only if it names the newest
//! copy: a leader that hands over refuses requests that it may accept a moment later, and a refusal
//! may cross with another copy.
//!
//! Invariants:
//!
//! * every id is answered exactly once (`Complete`), and settled exactly once: by its answer,
//!   unless that was `InDoubt`, else by `Settled`;
//! * an id answered `InDoubt` is never given to the leader of another term; the leader that was
//!   asked may get it again after a broken link, which settles it;
//! * `waiting` holds the sequences of the unanswered requests without a term;
//! * `deadlines` holds exactly the unanswered requests.

use std::sync::Arc;

use quorate_consensus::{Term, Ticks};
use quorate_engine::{Ring, TransactionId};
use smallvec::SmallVec;

use super::message::Request;
use super::operator_request::OperatorRequest;
use super::sample::sample;
use crate::procedure::CallAnswer;

/// One request on its way.
#[derive(Debug)]
struct Waiting {
    /// The request for the leader.
    request: Request,
    /// The term of the leader that got a copy which may still enter the log.
    asked: Option<Term>,
    /// How many copies were given to leaders.
    copies: u32,
    /// How the caller waits.
    wait: CommitWait,
    /// `None` once the caller got `InDoubt`.
    kind: Option<RequestKind>,
    /// If long work does not count against its deadline: how much of it the deadline allows for.
    excused_ms: Option<Ticks>,
    /// It is being applied, and `request` has lost its bytes.
    is_committed: bool,
}

/// The kind of a request, with the data that its answer needs. Answering consumes it, so a caller
/// cannot be answered twice.
#[derive(Debug, PartialEq)]
pub(super) enum RequestKind {
    /// The commit of a transaction.
    Transaction,
    /// A call of a procedure, with its answer once that is applied.
    Call(Option<CallAnswer>),
    /// A query for the outcome of this transaction.
    Outcome(TransactionId),
    /// An operator's change of the member list.
    Operator(OperatorRequest),
}

/// How the caller of a request waits for its answer.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct CommitWait {
    /// When the caller must be answered at the latest.
    pub(super) deadline: Ticks,
    /// The caller waits until all live nodes have applied the commit.
    pub(super) everywhere: bool,
}

/// One copy of a request, for a leader.
#[derive(Clone, Debug, PartialEq)]
pub(super) struct Asked {
    pub(super) sequence: u64,
    /// Its number among the copies, from 1.
    pub(super) copy: u32,
    pub(super) request: Request,
}

/// A request that was removed because it has an outcome.
#[derive(Debug)]
pub(super) struct Ended {
    /// How its caller waited.
    pub(super) wait: CommitWait,
    /// `None` if the caller got `InDoubt` before.
    pub(super) kind: Option<RequestKind>,
}

/// All requests of this node, by sequence.
#[derive(Debug, Default)]
pub(super) struct Pending {
    requests: Ring<u64, Waiting>,
    waiting: Ring<u64>,
    /// The unanswered requests, by deadline.
    deadlines: Ring<(Ticks, u64)>,
    /// The newest applied term for which lost requests were resolved.
    resolved: Term,
    /// The time that all long work has taken so far, ms.
    pub(super) excused_ms: Ticks,
}

/// The requests that passed their deadline.
#[derive(Debug, Default, PartialEq)]
pub(super) struct Expired {
    /// Requests that no leader can have logged.
    pub(super) refused: Vec<(u64, RequestKind)>,
    /// Requests that a leader may have logged.
    pub(super) in_doubt: Vec<(u64, RequestKind)>,
}

/// The state of a request after a leader refused a copy of it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Freed {
    /// There is no such copy.
    Unknown,
    /// The request waits for a leader again.
    Waiting,
    /// Its caller already got `InDoubt`; the request is settled now.
    Settled,
}

/// The requests that a later term's entries left out.
#[derive(Debug, Default, PartialEq, Eq)]
pub(super) struct Lost {
    /// How many wait for a leader again.
    pub(super) again: usize,
    /// Requests that were already answered with `InDoubt`; they are settled now.
    pub(super) settled: Vec<u64>,
}

impl Waiting {
    fn another_copy(&mut self, sequence: u64) -> Asked {
        debug_assert!(!self.is_committed, "committed request {sequence} is sent again");
        self.copies += 1;
        Asked { sequence, copy: self.copies, request: self.request.clone() }
    }

    fn assert_invariants(&self, sequence: u64) {
        let Self { request, asked, copies, wait, kind, .. } = self;
        debug_assert!(asked.is_none() || *copies > 0, "{sequence} is asked without a copy");
        debug_assert!(kind.is_some() || asked.is_some(), "{sequence} is in doubt but not asked");
        let is_commit = matches!(request, Request::Transaction(_));
        debug_assert!(is_commit || !wait.everywhere, "{request:?} waits for all live nodes");
        let fits = match (kind, request) {
            (None, _)
            | (Some(RequestKind::Transaction), Request::Transaction(_))
            | (Some(RequestKind::Call(_)), Request::Call(_)) => true,
            (Some(RequestKind::Outcome(wanted)), Request::Fence(fenced)) => wanted == fenced,
            (
                Some(RequestKind::Operator(own)),
                Request::Change { change, .. } | Request::CheckedChange { change, .. },
            ) => own.change == *change,
            _ => false,
        };
        debug_assert!(fits, "{request:?} is answered as {kind:?}");
    }
}

impl Pending {
    /// Adds a waiting request.
    pub(super) fn insert(
        &mut self,
        sequence: u64,
        request: Request,
        kind: RequestKind,
        wait: CommitWait,
    ) {
        let (kind, excused_ms) = (Some(kind), None);
        let waiting = Waiting {
            request,
            asked: None,
            copies: 0,
            wait,
            kind,
            excused_ms,
            is_committed: false,
        };
        let is_new = self.requests.insert(sequence, waiting);
        assert!(is_new, "sequence {sequence} was submitted twice");
        self.waiting.insert(sequence, ());
        self.deadlines.insert((wait.deadline, sequence), ());
    }

    /// Long work does not count against the deadline of this request.
    pub(super) fn be_patient(&mut self, sequence: u64) {
        if let Some(request) = self.requests.get_mut(sequence) {
            request.excused_ms = Some(self.excused_ms);
        }
    }

    /// This transaction is committed, so no leader needs another copy of its bytes.
    pub(super) fn committed(&mut self, sequence: u64) {
        let is_asked = |it: &&mut Waiting| it.asked.is_some();
        if let Some(waiting) = self.requests.get_mut(sequence).filter(is_asked)
            && let Request::Transaction(bytes) = &mut waiting.request
        {
            (*bytes, waiting.is_committed) = (Arc::default(), true);
        }
    }

    /// Long work has kept requests waiting for this much longer.
    pub(super) fn excuse(&mut self, work_ms: Ticks) {
        self.excused_ms += work_ms;
    }

    /// True if all requests together take no more than about `limit_bytes` on the wire. Takes time
    /// linear in the limit, however many requests there are.
    pub(super) fn fits_into(&self, limit_bytes: usize) -> bool {
        const FRAME_BYTES: usize = 128;
        let take = |left: usize, (_, waiting): (u64, &Waiting)| {
            let bytes = match &waiting.request {
                Request::Transaction(bytes) => bytes.len(),
                Request::Call(call) => call.name.len() + call.args.len(),
                Request::SchemaChange(text) => text.len(),
                Request::Stop
                | Request::Return
                | Request::Change { .. }
                | Request::CheckedChange { .. }
                | Request::Fence(_) => 0,
            };
            left.checked_sub(FRAME_BYTES + bytes)
        };
        self.requests.iter().try_fold(limit_bytes, take).is_some()
    }

    pub(super) fn len(&self) -> usize {
        self.requests.len()
    }

    pub(super) fn is_empty(&self) -> bool {
        self.requests.is_empty()
    }

    /// True until the request is settled.
    pub(super) fn contains(&self, sequence: u64) -> bool {
        self.requests.contains(sequence)
    }

    /// True if some request waits for a leader.
    pub(super) fn has_waiting(&self) -> bool {
        !self.waiting.is_empty()
    }

    /// The sequence of the oldest request that a leader was given.
    pub(super) fn oldest_asked(&self) -> Option<u64> {
        self.requests.iter().find(|(_, it)| it.asked.is_some()).map(|(sequence, _)| sequence)
    }

    /// Marks every waiting request as given to the leader of `term`, and returns them.
    pub(super) fn ask_all(&mut self, term: Term) -> SmallVec<[Asked; 1]> {
        let mut asked = SmallVec::new();
        while let Some((sequence, ())) = self.waiting.pop_first() {
            let request = self.requests.get_mut(sequence).expect("waiting requests exist");
            assert!(request.kind.is_some(), "answered request {sequence} waited");
            debug_assert_eq!(request.asked, None, "waiting request {sequence} is asked");
            request.asked = Some(term);
            asked.push(request.another_copy(sequence));
        }
        asked
    }

    /// The requests given to the leader of `term` so far, which get another copy each.
    pub(super) fn ask_again(&mut self, term: Term) -> Vec<Asked> {
        let asked =
            self.requests.iter_mut().filter(|(_, it)| it.asked == Some(term) && !it.is_committed);
        asked.map(|(sequence, request)| request.another_copy(sequence)).collect()
    }

    /// The leader of `term` refused this copy and all earlier ones, so none of them ever enters a
    /// log. A later copy that is in flight still may.
    pub(super) fn wait_again(&mut self, sequence: u64, (term, copy): (Term, u32)) -> Freed {
        let Some(request) = self.requests.get_mut(sequence) else { return Freed::Unknown };
        if request.asked != Some(term) || request.copies != copy {
            return Freed::Unknown;
        }
        if request.kind.is_none() {
            self.requests.remove(sequence);
            return Freed::Settled;
        }
        request.asked = None;
        self.waiting.insert(sequence, ());
        Freed::Waiting
    }

    /// True if a copy of the request is with the leader of `term`.
    pub(super) fn is_asked(&self, sequence: u64, term: Term) -> bool {
        self.requests.get(sequence).is_some_and(|request| request.asked == Some(term))
    }

    /// The transaction that a request fences, if the request is a fence.
    pub(super) fn fence(&self, sequence: u64) -> Option<TransactionId> {
        match self.requests.get(sequence)?.request {
            Request::Fence(fenced) => Some(fenced),
            _ => None,
        }
    }

    /// Keeps the applied answer of a call until its caller is answered.
    pub(super) fn note_answer(&mut self, sequence: u64, answer: CallAnswer) {
        let kind = self.requests.get_mut(sequence).and_then(|request| request.kind.as_mut());
        if let Some(RequestKind::Call(place)) = kind {
            *place = Some(answer);
        }
    }

    /// True if a leader may have a copy.
    pub(super) fn was_asked(&self, sequence: u64) -> bool {
        self.requests.get(sequence).is_some_and(|request| request.asked.is_some())
    }

    /// Ends a request, if it was there.
    pub(super) fn remove(&mut self, sequence: u64) -> Option<Ended> {
        let request = self.requests.remove(sequence)?;
        self.waiting.remove(sequence);
        self.deadlines.remove((request.wait.deadline, sequence));
        Some(Ended { wait: request.wait, kind: request.kind })
    }

    /// All sequences that have not been settled.
    pub(super) fn sequences(&self) -> Vec<u64> {
        self.requests.iter().map(|(sequence, _)| sequence).collect()
    }

    /// Ends every waiting request: without a quorum none can be taken.
    pub(super) fn refuse_waiting(&mut self) -> Vec<(u64, RequestKind)> {
        let waiting = std::mem::take(&mut self.waiting);
        let end = |(sequence, ()): (u64, &())| {
            let kind = self.remove(sequence).and_then(|ended| ended.kind);
            (sequence, kind.expect("waiting requests exist and are unanswered"))
        };
        waiting.iter().map(end).collect()
    }

    /// The log is applied up to an entry of `term`. So requests that were asked in earlier terms
    /// and are still pending can never be applied.
    pub(super) fn resolve(&mut self, term: Term) -> Lost {
        let mut lost = Lost::default();
        if term <= self.resolved {
            return lost;
        }
        self.resolved = term;
        let earlier = |request: &Waiting| request.asked.is_some_and(|asked| asked < term);
        for (sequence, request) in self.requests.iter_mut().filter(|(_, r)| earlier(r)) {
            request.asked = None;
            if request.kind.is_none() {
                lost.settled.push(sequence);
            } else {
                lost.again += 1;
                self.waiting.insert(sequence, ());
            }
        }
        for sequence in &lost.settled {
            self.requests.remove(*sequence); // answered, so neither waiting nor with a deadline
        }
        lost
    }

    /// Takes out the kinds of the requests that passed their deadline, so that their callers can be
    /// answered. A request that a leader may have logged stays until it is settled.
    pub(super) fn expire(&mut self, now: Ticks) -> Expired {
        let mut expired = Expired::default();
        while let Some((deadline, sequence)) = self.deadlines.first() {
            if deadline > now {
                break;
            }
            let request = self.requests.get_mut(sequence).expect("unanswered requests exist");
            if let Some(before) = request.excused_ms.filter(|before| *before < self.excused_ms) {
                request.wait.deadline = deadline + (self.excused_ms - before);
                request.excused_ms = Some(self.excused_ms);
                self.deadlines.pop_first();
                self.deadlines.insert((request.wait.deadline, sequence), ());
                continue;
            }
            let kind = request.kind.take().expect("a request with a deadline is unanswered");
            if request.asked.is_some() {
                self.deadlines.remove((deadline, sequence));
                expired.in_doubt.push((sequence, kind));
            } else {
                self.remove(sequence);
                expired.refused.push((sequence, kind));
            }
        }
        expired
    }

    /// The earliest deadline of an unanswered request.
    pub(super) fn next_deadline(&self) -> Option<Ticks> {
        self.deadlines.first().map(|(deadline, _)| deadline)
    }

    pub(super) fn assert_invariants(&self) {
        let (waiting, unanswered) = (self.waiting.len(), self.deadlines.len());
        assert!(waiting <= unanswered, "{waiting} requests wait, and {unanswered} are unanswered");
        assert!(unanswered <= self.requests.len(), "{unanswered} deadlines for fewer requests");
        for (sequence, request) in sample(self.requests.iter()) {
            request.assert_invariants(sequence);
            let Waiting { asked, wait, kind, .. } = request;
            debug_assert_eq!(self.waiting.contains(sequence), asked.is_none(), "{sequence} waits");
            let has_deadline = self.deadlines.contains((wait.deadline, sequence));
            debug_assert_eq!(has_deadline, kind.is_some(), "request {sequence} has a deadline");
        }
        for (sequence, ()) in sample(self.waiting.iter()) {
            debug_assert!(self.contains(sequence), "settled request {sequence} waits");
        }
        for ((deadline, sequence), ()) in sample(self.deadlines.iter()) {
            let own = self.requests.get(sequence).map(|request| request.wait.deadline);
            debug_assert_eq!(own, Some(deadline), "the deadline of request {sequence}");
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn wait(deadline: Ticks) -> CommitWait {
        CommitWait { deadline, everywhere: false }
    }

    fn empty() -> Request {
        Request::Transaction(Vec::new().into())
    }

    fn expired(refused: &[u64], in_doubt: &[u64]) -> Expired {
        let list = |all: &[u64]| all.iter().map(|one| (*one, RequestKind::Transaction)).collect();
        Expired { refused: list(refused), in_doubt: list(in_doubt) }
    }

    fn pending(sequences: &[u64]) -> Pending {
        let mut pending = Pending::default();
        for &sequence in sequences {
            pending.insert(sequence, empty(), RequestKind::Transaction, wait(100));
        }
        pending
    }

    #[test]
    fn a_later_terms_entry_frees_the_request_for_the_next_leader() {
        let mut pending = pending(&[1]);
        assert_eq!(pending.ask_all(Term(3)).len(), 1);
        assert_eq!(pending.resolve(Term(3)), Lost::default(), "the same term decides nothing");
        assert_eq!(pending.resolve(Term(4)), Lost { again: 1, settled: vec![] });
        assert_eq!(pending.ask_all(Term(4)).len(), 1);
    }

    #[test]
    fn a_request_in_doubt_is_never_asked_again() {
        let mut pending = pending(&[1]);
        pending.ask_all(Term(3));
        assert_eq!(pending.expire(100), expired(&[], &[1]));
        assert_eq!(pending.wait_again(1, (Term(3), 1)), Freed::Settled);
        assert!(pending.ask_all(Term(4)).is_empty());
        let mut pending = self::pending(&[2]);
        pending.ask_all(Term(3));
        pending.expire(100);
        assert_eq!(pending.resolve(Term(4)), Lost { again: 0, settled: vec![2] });
        assert!(!pending.has_waiting());
    }

    #[test]
    fn a_refused_copy_tells_nothing_of_another_on_its_way() {
        let mut pending = pending(&[1]);
        pending.ask_all(Term(3));
        // The refusal of copy 1 left the leader before copy 2 arrived, on either link.
        assert_eq!(pending.ask_again(Term(3)).first().map(|asked| asked.copy), Some(2));
        assert_eq!(pending.wait_again(1, (Term(3), 1)), Freed::Unknown);
        assert_eq!(pending.expire(100), expired(&[], &[1]));
        assert_eq!(pending.wait_again(1, (Term(3), 1)), Freed::Unknown);
        assert_eq!(pending.wait_again(1, (Term(3), 2)), Freed::Settled);
        let mut pending = self::pending(&[2]);
        pending.ask_all(Term(3));
        pending.ask_again(Term(3));
        assert_eq!(pending.wait_again(2, (Term(3), 2)), Freed::Waiting, "it speaks of both");
        assert_eq!(pending.ask_all(Term(3)).first().map(|asked| asked.copy), Some(3));
    }

    #[test]
    fn a_later_sequence_with_an_earlier_deadline_is_answered_in_time() {
        let mut pending = Pending::default();
        pending.insert(6, empty(), RequestKind::Transaction, wait(100));
        pending.insert(5, empty(), RequestKind::Transaction, wait(200));
        assert_eq!(pending.next_deadline(), Some(100));
        assert_eq!(pending.expire(100), expired(&[6], &[]));
        assert_eq!(pending.next_deadline(), Some(200));
    }

    #[test]
    fn long_work_delays_only_the_deadlines_of_patient_requests_that_waited_for_it() {
        let mut pending = pending(&[1, 2]);
        pending.excuse(1_000);
        pending.be_patient(1);
        pending.excuse(30);
        assert_eq!(pending.expire(100), expired(&[2], &[]));
        assert_eq!(pending.next_deadline(), Some(130));
        assert_eq!(pending.expire(130), expired(&[1], &[]));
    }

    #[test]
    fn requests_count_with_their_bytes_until_they_are_settled() {
        let mut pending = pending(&[1, 2]);
        assert!(pending.fits_into(256) && !pending.fits_into(255));
        pending.insert(
            3,
            Request::Transaction(vec![0; 5_000].into()),
            RequestKind::Transaction,
            wait(100),
        );
        assert!(pending.fits_into(6_000) && !pending.fits_into(5_000));
        pending.remove(3);
        assert!(pending.fits_into(256));
    }

    #[test]
    fn a_request_gives_out_its_kind_once() {
        let mut pending = Pending::default();
        let wanted = TransactionId { origin: 7, sequence: 3 };
        pending.insert(1, Request::Fence(wanted), RequestKind::Outcome(wanted), wait(100));
        pending.ask_all(Term(3));
        pending.note_answer(1, CallAnswer::Done(Vec::new()));
        assert_eq!(pending.expire(100).in_doubt, [(1, RequestKind::Outcome(wanted))]);
        assert_eq!(pending.remove(1).map(|ended| ended.kind), Some(None));
    }

    #[test]
    #[should_panic(expected = "2 requests wait, and 1 are unanswered")]
    fn a_waiting_request_without_a_deadline_breaks_the_invariants() {
        let mut pending = pending(&[1, 2]);
        pending.assert_invariants();
        pending.deadlines.pop_first();
        pending.assert_invariants();
    }

    #[test]
    fn time_over_means_refused_only_while_no_leader_has_a_copy() {
        let mut pending = pending(&[1, 2]);
        assert_eq!(pending.expire(99), Expired::default());
        pending.waiting.remove(2);
        pending.requests.get_mut(2).expect("inserted").asked = Some(Term(1));
        assert_eq!(pending.expire(100), expired(&[1], &[2]));
        assert_eq!(pending.sequences(), [2]);
    }
}
