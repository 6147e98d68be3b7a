//! Fresh reads: how a node learns that nothing newer is acknowledged elsewhere.
//!
//! ```text
//!   reader --> next question --AskRead--> leader: index = max(commit, durable), then one round of
//!     ^            (one under way)          |     heartbeats that a quorum answers: it still leads
//!     +-- applied here up to it <-ReadIndex-+
//! ```
//!
//! Why this is linearizable: every write that was acknowledged before the reader came is an entry
//! that was committed before the question left. It was committed either by the leader of some term,
//! or early by a follower, up to the entry that its leader reported as durable.
//!
//! * The read index is taken after the question arrived, so it covers everything that the answering
//!   leader had committed by then, or that its followers had committed early.
//! * An earlier term's commits precede the entry that opens the leader's term, and the leader
//!   answers no question before that entry is committed.
//! * No later term had committed anything: a quorum still followed this leader after the read index
//!   was taken.
//!
//! So the read index covers all these writes, and the reader begins when this node has applied that
//! far. An entry of a later term serves as well, in case the entry at the read index was truncated
//! before it committed.
//!
//! A node with a disputed state (`digests`) refuses these readers, and a disputed leader answers no
//! question: the read index would be right, but the state at that index might not be.
//!
//! A read lease is renewed by such a read, whose question says so (`leases`).
//!
//! Readers that come while a question is in flight share the next one. The leader gathers all
//! questions that come during a round into the next round. A question may be repeated, to any
//! leader: every answer to it reflects a moment after it was first sent.
//!
//! Invariants:
//!
//! * a reader is in `readers` and in `deadlines` until it is answered, which happens once;
//! * at most one question of this node and one round of this leader are under way;
//! * `askers` and `round` are empty while this node does not lead.

use std::collections::{BTreeMap, BTreeSet};

use quorate_consensus::{EntryIndex, Identity, Input as CoreInput, Term, Ticks};
use quorate_engine::Index;
use quorate_planted::plant;

use super::super::holders::Holder;
use super::super::leases::LEASE_READER;
use super::super::message::{LeaseMessage, PeerMessage};
use super::super::node::Node;
use super::super::sample::sample;
use super::arrival::OWN_READER;
use super::{Member, view};
use crate::fresh::{FreshError, Freshness};

/// After how long without an answer a question is repeated, ms. Links do not lose messages while
/// they last; this is for leaders that were not ready to answer.
const ASK_AGAIN_MS: Ticks = 40;

/// A waiting reader.
#[derive(Debug)]
struct Reader {
    deadline: Ticks,
    limit_ms: u64,
    /// The log index that must be visible; `None` for a linearizable read.
    index: Option<Index>,
}

/// The question in flight. It is repeated until it is answered.
#[derive(Debug)]
struct Question {
    number: u64,
    readers: Vec<u64>,
    asked_at: Ticks,
}

/// Readers that have their read index, and wait until this node has applied it.
#[derive(Debug)]
struct Confirmed {
    entry: EntryIndex,
    term: Term,
    readers: Vec<u64>,
}

/// A question as the leader has it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
struct Asked {
    number: u64,
    /// The process that wants its read lease renewed.
    run: Option<u32>,
}

/// The leader's round under way.
#[derive(Debug)]
struct Round {
    number: u64,
    /// The commit index when the round began.
    commit: EntryIndex,
    askers: BTreeMap<Identity, Asked>,
}

/// See the module. Bounded by the connections of this node and by the number of nodes.
#[derive(Debug, Default)]
pub(super) struct Reads {
    readers: BTreeMap<u64, Reader>,
    deadlines: BTreeSet<(Ticks, u64)>,
    at_least: BTreeSet<(Index, u64)>,
    /// Readers that wait for the next question.
    next: Vec<u64>,
    question: Option<Question>,
    confirmed: Vec<Confirmed>,
    questions: u64,
    /// The questions that wait for the next round, by sender.
    askers: BTreeMap<Identity, Asked>,
    round: Option<Round>,
    rounds: u64,
}

impl Reads {
    pub(super) fn next_deadline(&self) -> Option<Ticks> {
        self.deadlines.first().map(|(deadline, _)| *deadline)
    }

    /// True while something may have to be asked again.
    pub(super) fn is_asking(&self) -> bool {
        self.question.is_some() || !self.next.is_empty() || !self.askers.is_empty()
    }

    pub(super) fn waits(&self, token: u64) -> bool {
        self.readers.contains_key(&token)
    }

    /// The peer may come back as another process, whose questions have the same numbers. It must
    /// not get an answer to this one's.
    pub(super) fn link_broke(&mut self, peer: Identity) {
        self.askers.remove(&peer);
        self.round.take_if(|round| round.askers.remove(&peer).is_some() && round.askers.is_empty());
    }

    /// This node no longer leads: the askers will ask its successor.
    pub(super) fn stop_leading(&mut self) {
        self.askers.clear();
        self.round = None;
    }

    fn insert(&mut self, token: u64, reader: Reader) {
        self.deadlines.insert((reader.deadline, token));
        match reader.index {
            Some(index) => {
                self.at_least.insert((index, token));
            }
            None => self.next.push(token),
        }
        let before = self.readers.insert(token, reader);
        assert!(before.is_none(), "reader {token} came twice");
    }

    /// Removes a reader from everything but the lists of tokens, where stale tokens are skipped.
    fn remove(&mut self, token: u64) -> Option<Reader> {
        let reader = self.readers.remove(&token)?;
        self.deadlines.remove(&(reader.deadline, token));
        if let Some(index) = reader.index {
            self.at_least.remove(&(index, token));
        }
        Some(reader)
    }

    /// Forms a question for the waiting readers, unless one is in flight.
    fn form_question(&mut self, now: Ticks) -> Option<u64> {
        if self.question.is_some() || self.next.is_empty() {
            return None;
        }
        self.questions += 1;
        let readers = std::mem::take(&mut self.next);
        self.question = Some(Question { number: self.questions, readers, asked_at: now });
        Some(self.questions)
    }

    /// A peer, or this node, asks this leader. A repeated question that is already in the current
    /// round gets that round's answer.
    fn ask(&mut self, from: Identity, asked: Asked) {
        let in_round = |round: &Round| round.askers.get(&from) == Some(&asked);
        if !self.round.as_ref().is_some_and(in_round) {
            self.askers.insert(from, asked);
        }
    }

    /// The next round, unless one is under way.
    fn form_round(&mut self, commit: EntryIndex) -> Option<u64> {
        if self.round.is_some() || self.askers.is_empty() {
            return None;
        }
        self.rounds += 1;
        let askers = std::mem::take(&mut self.askers);
        self.round = Some(Round { number: self.rounds, commit, askers });
        Some(self.rounds)
    }

    /// True if the question in flight has this number, and renews the read lease.
    fn renews_lease(&self, number: u64) -> bool {
        let question = self.question.as_ref().filter(|question| question.number == number);
        question.is_some_and(|question| question.readers.contains(&LEASE_READER))
    }

    /// The question is answered; stale answers change nothing.
    fn confirm(&mut self, number: u64, entry: EntryIndex, term: Term) {
        let Some(question) = self.question.take_if(|question| question.number == number) else {
            return;
        };
        self.confirmed.push(Confirmed { entry, term, readers: question.readers });
    }

    /// Removes the readers for which this node has applied enough.
    fn take_ready(&mut self, applied: EntryIndex, term: Term, visible: Index) -> Vec<u64> {
        let is_ready =
            |confirmed: &mut Confirmed| confirmed.entry <= applied || confirmed.term < term;
        let mut ready: Vec<u64> =
            self.confirmed.extract_if(.., is_ready).flat_map(|found| found.readers).collect();
        while let Some(&(index, token)) = self.at_least.first() {
            if index > visible {
                break;
            }
            self.at_least.pop_first();
            ready.push(token);
        }
        ready.retain(|token| self.remove(*token).is_some());
        ready
    }

    /// Removes the readers that passed their deadline, each with whether the leader had answered.
    fn take_expired(&mut self, now: Ticks) -> Vec<(u64, Reader, bool)> {
        let mut expired = Vec::new();
        while let Some(&(deadline, token)) = self.deadlines.first() {
            if deadline > now {
                break;
            }
            let reader = self.remove(token).expect("a reader with a deadline waits");
            let holds = |found: &Confirmed| found.readers.contains(&token);
            let confirmed = self.confirmed.iter().any(holds);
            expired.push((token, reader, confirmed));
        }
        if !expired.is_empty() {
            self.forget_gone();
        }
        expired
    }

    /// Removes the readers that need a leader's answer and have none.
    fn take_unconfirmed(&mut self) -> Vec<u64> {
        let asked = self.question.take().map_or(Vec::new(), |question| question.readers);
        let mut tokens: Vec<u64> = asked.into_iter().chain(self.next.drain(..)).collect();
        tokens.retain(|token| self.remove(*token).is_some());
        tokens
    }

    /// Removes the readers of linearizable reads.
    fn take_linearizable(&mut self) -> Vec<u64> {
        let wants = self.readers.iter().filter(|(_, reader)| reader.index.is_none());
        let mut tokens: Vec<u64> = wants.map(|(token, _)| *token).collect();
        if !tokens.is_empty() {
            tokens.retain(|token| self.remove(*token).is_some());
            self.forget_gone();
        }
        tokens
    }

    fn take_all(&mut self) -> Vec<u64> {
        self.deadlines.clear();
        std::mem::take(&mut self.readers).into_keys().collect()
    }

    /// Drops stale tokens, which must not pile up in the lists while no leader answers.
    fn forget_gone(&mut self) {
        let waits = |token: &u64| self.readers.contains_key(token);
        self.next.retain(waits);
        for confirmed in &mut self.confirmed {
            confirmed.readers.retain(waits);
        }
        self.confirmed.retain(|confirmed| !confirmed.readers.is_empty());
        if let Some(question) = &mut self.question {
            question.readers.retain(waits);
        }
        self.question.take_if(|question| question.readers.is_empty());
    }

    pub(super) fn assert_invariants(&self, is_leading: bool) {
        assert_eq!(self.deadlines.len(), self.readers.len(), "each reader has one deadline");
        if let Some(question) = &self.question {
            assert_eq!(question.number, self.questions, "an old question is in flight");
            debug_assert!(
                !question.readers.is_empty(),
                "question {} has no reader",
                question.number
            );
        }
        if let Some(round) = &self.round {
            assert_eq!(round.number, self.rounds, "an old round is in flight");
            debug_assert!(is_leading, "a follower runs round {}", round.number);
            debug_assert!(!round.askers.is_empty(), "round {} has no asker", round.number);
        }
        debug_assert!(is_leading || self.askers.is_empty(), "a follower keeps {:?}", self.askers);
        for (&token, reader) in sample(&self.readers) {
            debug_assert!(
                self.deadlines.contains(&(reader.deadline, token)),
                "reader {token} would never expire"
            );
            let is_listed = |index| self.at_least.contains(&(index, token));
            debug_assert!(
                reader.index.is_none_or(is_listed),
                "reader {token} would never be woken"
            );
        }
        for (_, token) in sample(&self.at_least) {
            debug_assert!(self.waits(*token), "answered reader {token} waits for a log index");
        }
        for confirmed in sample(&self.confirmed) {
            debug_assert!(
                !confirmed.readers.is_empty(),
                "no reader waits for {:?}",
                confirmed.entry
            );
        }
    }
}

impl Member {
    /// A local reader asks for a state of the given freshness.
    pub(in super::super) fn fresh(
        &mut self,
        node: &mut Node,
        token: u64,
        freshness: Freshness,
        limit_ms: u64,
    ) {
        let index = match freshness {
            Freshness::Local => return self.answer_reader(node, token),
            Freshness::AtLeast(index) if index <= node.applier.applied() => {
                return self.answer_reader(node, token);
            }
            Freshness::AtLeast(index) => Some(index),
            Freshness::Linearizable => None,
            // The reader has found no lease.
            Freshness::Current => {
                node.want_lease(node.now);
                node.lease_status.unleased_reads += 1;
                None
            }
        };
        let deadline = node.now.saturating_add(limit_ms);
        self.reads.insert(token, Reader { deadline, limit_ms, index });
    }

    /// A peer asks for a read index. Only the leader can answer; other nodes stay silent, and the
    /// peer asks again. A leader answers members only: the log reaches no other node, and a node on
    /// its way out must not mistake itself for a member.
    pub(super) fn read_asked(&mut self, from: Identity, number: u64, run: Option<u32>) {
        let is_member = from == self.core.identity() || self.core.config().contains(from);
        if self.is_leading() && is_member {
            self.reads.ask(from, Asked { number, run });
            if let Some(run) = run {
                self.leases.asked(Holder { identity: from, run });
            }
        }
    }

    /// The leader's answer to this node's question, with the grant that it has renewed.
    pub(super) fn read_answered(
        &mut self,
        node: &mut Node,
        number: u64,
        (entry, term): (EntryIndex, Term),
        grant: Option<Index>,
    ) {
        if self.reads.renews_lease(number) {
            let effects = self.leases.renewal_answered(&view!(self, node), grant);
            self.obey_leases(node, effects);
        }
        self.reads.confirm(number, entry, term);
        plant!(node.settings, LeaseBeforeApplied, {
            if grant.is_some() && self.reads.remove(LEASE_READER).is_some() {
                self.reads.forget_gone(); // so the next renewal does not wait for the log either
            }
        });
        self.answer_reads(node);
    }

    /// At the end of an iteration: refuses readers without a quorum, and starts the next question
    /// and round.
    pub(super) fn settle_reads(&mut self, node: &mut Node) {
        self.refuse_disputed_reads(node);
        if !self.reads.is_asking() {
            return;
        }
        // After a pause of its own, this node gives its peers time to connect again.
        if self.core.leader().is_none()
            && !node.slowness.is_waking(node.now)
            && !self.has_quorum_as_pair(node, self.core.connected_quorum())
        {
            let reason = self.reach(node);
            for token in self.reads.take_unconfirmed() {
                self.tell_reader(node, token, Err(FreshError::NoQuorum { reason: reason.clone() }));
            }
        }
        let reachable = self.core.leader().filter(|leader| self.reaches(node, *leader));
        if let Some(leader) = reachable
            && let Some(number) = self.reads.form_question(node.now)
        {
            self.ask_leader(node, leader, number);
        }
        self.start_read_round(node);
    }

    /// Refuses linearizable reads while this node's state may be wrong.
    fn refuse_disputed_reads(&mut self, node: &mut Node) {
        if !self.digests.is_disputed() {
            return;
        }
        for token in self.reads.take_linearizable() {
            let reason = self.quorum_reason(node);
            self.tell_reader(node, token, Err(FreshError::NoQuorum { reason }));
        }
    }

    /// Repeats the question to a new leader, or to the same one after a broken link.
    pub(super) fn repeat_question(&mut self, node: &mut Node, leader: Identity) {
        let Some(question) = &mut self.reads.question else { return };
        question.asked_at = node.now;
        let number = question.number;
        self.ask_leader(node, leader, number);
    }

    /// Repeats a question that has long been unanswered.
    pub(super) fn repeat_old_question(&mut self, node: &mut Node) {
        let Some(leader) = self.core.leader() else { return };
        let is_old = |question: &Question| node.now >= question.asked_at + ASK_AGAIN_MS;
        if self.reads.question.as_ref().is_some_and(is_old) {
            self.repeat_question(node, leader);
        }
    }

    fn ask_leader(&mut self, node: &mut Node, leader: Identity, token: u64) {
        let run = self.reads.renews_lease(token).then_some(node.settings.run);
        if leader == node.identity() {
            return self.read_asked(leader, token, run);
        }
        node.counters.reads_asked += 1;
        let lease = run.map(|run| PeerMessage::Lease(LeaseMessage::Ask { token, run }));
        node.send(leader, lease.unwrap_or(PeerMessage::AskRead { token }));
    }

    fn start_read_round(&mut self, node: &mut Node) {
        let disputed = self.digests.is_disputed();
        if !self.is_leading() || !self.core.has_committed_in_term() || disputed {
            return;
        }
        let Some(number) = self.reads.form_round(self.core.commit()) else { return };
        node.counters.read_rounds += 1;
        plant!(node.settings, ReadWithoutQuorum, {
            return self.read_ready(node, number, self.core.last().0);
        });
        self.drive(node, CoreInput::ReadIndex { token: number });
    }

    /// The core confirmed a round: every asker in it gets the read index.
    pub(super) fn read_ready(&mut self, node: &mut Node, number: u64, index: EntryIndex) {
        if self.digests.is_disputed() {
            return self.read_refused(number);
        }
        let Some(round) = self.reads.round.take_if(|round| round.number == number) else { return };
        assert!(index >= round.commit, "read index {index:?} is behind {:?}", round.commit);
        plant!(node.settings, ReadIndexIsCommit, index = round.commit);
        let term = self.core.term();
        for (asker, Asked { number: token, run }) in round.askers {
            let holder = run.map(|run| Holder { identity: asker, run });
            let grant =
                holder.and_then(|holder| self.leases.renew(&view!(self, node), holder, token));
            if asker == node.identity() {
                self.read_answered(node, token, (index, term), grant);
            } else if let Some(grant) = grant {
                let renewed = LeaseMessage::Renewed { token, index, term, grant };
                node.send(asker, PeerMessage::Lease(renewed));
            } else {
                node.send(asker, PeerMessage::ReadIndex { token, index, term });
            }
        }
    }

    /// The core refused this round: its askers wait for the next one.
    pub(super) fn read_refused(&mut self, number: u64) {
        let Some(round) = self.reads.round.take_if(|round| round.number == number) else { return };
        for (asker, asked) in round.askers {
            self.reads.askers.entry(asker).or_insert(asked);
        }
    }

    /// Answers the readers that are ready, after a publication or a confirmation.
    pub(super) fn answer_reads(&mut self, node: &mut Node) {
        if self.reads.readers.is_empty() {
            return;
        }
        self.refuse_disputed_reads(node);
        let visible = node.applier.applied();
        for token in self.reads.take_ready(self.applied_entry, self.applied_term, visible) {
            self.tell_reader(node, token, Ok(visible));
        }
    }

    fn answer_reader(&mut self, node: &mut Node, token: u64) {
        let visible = node.applier.applied();
        self.tell_reader(node, token, Ok(visible));
    }

    fn tell_reader(&mut self, node: &mut Node, token: u64, result: Result<Index, FreshError>) {
        debug_assert!(
            token == OWN_READER || !self.reads.waits(token),
            "answered reader {token} waits"
        );
        if token == OWN_READER {
            self.arrival.is_over |= result.is_ok(); // else it asks again
        } else if token == LEASE_READER {
            if result.is_ok() {
                let effects = self.leases.renewal_applied(&view!(self, node));
                self.obey_leases(node, effects);
            }
        } else {
            node.fresh(token, result);
        }
    }

    pub(super) fn expire_reads(&mut self, node: &mut Node) {
        for (token, reader, confirmed) in self.reads.take_expired(node.now) {
            let error = if confirmed || reader.index.is_some() {
                let visible = node.applier.applied();
                FreshError::TimedOut { limit_ms: reader.limit_ms, visible }
            } else {
                FreshError::NoQuorum { reason: self.reach(node) }
            };
            // The leader may well answer while disks or a veto keep this node out of a quorum.
            let is_out = reader.index.is_none() && (node.vetoed || !self.can_store(node));
            let error = if is_out {
                FreshError::NoQuorum { reason: self.quorum_reason(node) }
            } else {
                error
            };
            self.tell_reader(node, token, Err(error));
        }
    }

    /// Fails all waiting readers, because the node ends or gives up its identity.
    pub(in super::super) fn end_reads(&mut self, node: &mut Node, error: &FreshError) {
        for token in self.reads.take_all() {
            self.tell_reader(node, token, Err(error.clone()));
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const NOBODY: [u64; 0] = [];

    fn asked(number: u64) -> Asked {
        Asked { number, run: None }
    }

    fn reads(tokens: std::ops::Range<u64>) -> Reads {
        let mut reads = Reads::default();
        for token in tokens {
            reads.insert(token, Reader { deadline: 100 + token, limit_ms: 100, index: None });
        }
        reads
    }

    #[test]
    fn readers_that_come_during_a_question_share_the_next() {
        let mut reads = reads(0..3);
        assert_eq!(reads.form_question(0), Some(1));
        reads.insert(7, Reader { deadline: 200, limit_ms: 100, index: None });
        assert_eq!(reads.form_question(0), None, "one is under way");
        reads.confirm(9, EntryIndex(4), Term(1));
        assert_eq!(reads.take_ready(EntryIndex(99), Term(1), Index(9)), NOBODY, "no such question");
        reads.confirm(1, EntryIndex(4), Term(1));
        assert_eq!(reads.take_ready(EntryIndex(3), Term(1), Index(9)), NOBODY);
        assert_eq!(reads.take_ready(EntryIndex(4), Term(1), Index(9)), [0, 1, 2]);
        assert_eq!(reads.form_question(0), Some(2), "for reader 7 alone");
        reads.confirm(1, EntryIndex(1), Term(1));
        assert_eq!(reads.take_ready(EntryIndex(4), Term(1), Index(9)), NOBODY, "an old answer");
        reads.confirm(2, EntryIndex(5), Term(1));
        assert_eq!(reads.take_ready(EntryIndex(3), Term(2), Index(9)), [7], "a later term serves");
        assert!(reads.readers.is_empty() && reads.deadlines.is_empty());
    }

    #[test]
    fn a_restarted_peer_gets_no_answer_from_a_round_of_its_earlier_process() {
        let mut reads = Reads::default();
        let (restarted, other) = (Identity::new(1, 1), Identity::new(2, 2));
        reads.ask(restarted, asked(1));
        reads.ask(other, asked(1));
        reads.form_round(EntryIndex(1));
        reads.link_broke(restarted);
        reads.ask(restarted, asked(1));
        assert!(reads.round.as_ref().is_some_and(|round| round.askers.keys().eq([&other])));
        reads.link_broke(other);
        assert_eq!(reads.form_round(EntryIndex(9)), Some(2));
    }

    #[test]
    fn a_round_takes_all_askers_once_and_the_next_takes_the_later_ones() {
        let mut reads = Reads::default();
        let (first, second) = (Identity::new(1, 1), Identity::new(2, 2));
        reads.ask(first, asked(5));
        reads.ask(first, asked(6));
        assert_eq!(reads.form_round(EntryIndex(1)), Some(1));
        reads.ask(first, asked(6));
        assert!(reads.askers.is_empty(), "its question is in the round under way");
        reads.ask(second, asked(1));
        assert_eq!(reads.form_round(EntryIndex(1)), None, "one is under way");
        let round = reads.round.take().expect("under way");
        assert_eq!(round.askers, BTreeMap::from([(first, asked(6))]));
        assert_eq!(reads.form_round(EntryIndex(1)), Some(2));
        reads.stop_leading();
        assert!(!reads.is_asking());
    }

    #[test]
    fn an_expired_reader_is_removed_from_every_list() {
        let mut reads = reads(0..4);
        reads.form_question(0);
        reads.confirm(1, EntryIndex(9), Term(1));
        reads.insert(8, Reader { deadline: 50, limit_ms: 1, index: Some(Index(3)) });
        reads.insert(9, Reader { deadline: 60, limit_ms: 1, index: None });
        let expired = |reads: &mut Reads, now| {
            let found = reads.take_expired(now).into_iter();
            found.map(|(token, _, confirmed)| (token, confirmed)).collect::<Vec<_>>()
        };
        assert_eq!(expired(&mut reads, 60), [(8, false), (9, false)]);
        assert_eq!(expired(&mut reads, 1_000), [(0, true), (1, true), (2, true), (3, true)]);
        assert!(reads.confirmed.is_empty() && reads.next.is_empty() && reads.at_least.is_empty());
        assert_eq!(reads.take_ready(EntryIndex(9), Term(9), Index(9)), NOBODY);
    }
}
