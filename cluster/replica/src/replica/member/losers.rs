//! Local transactions that lost a conflict and wait until the winner is visible on this node.
//!
//! A leader certifies against its whole log, so it refuses a transaction long before the winner is
//! visible anywhere. A caller that was told at once would retry on the state that made it lose, and
//! lose again, until the winner commits. So the refusal names a log index, and the caller is
//! answered when that is applied and published here: its retry then sees the winner. Since the
//! answer is certain anyway, the wait ends sooner:
//!
//! * when an entry of a later term is applied here: a winner that is still missing never committed;
//! * when this node cannot commit: the winner may take any time, and a retry reports the reason;
//! * when the time limit of the commit is over, or the node ends.
//!
//! A loser that waits in line at a hot record learns its log index only when its turn begins
//! (`turns`). It stops waiting when the link to the leader breaks, which may have lost that
//! message, and after half of its time. Its retry keeps its place.
//!
//! Invariant: a transaction that waits here is no longer in `pending`, and its caller has not been
//! answered.

use std::collections::BTreeMap;

use quorate_consensus::{Term, Ticks};
use quorate_engine::{CommitError, Index};
use quorate_planted::plant;

use super::super::api::NEVER;
use super::super::message::RefusalReason;
use super::super::node::Node;
use super::super::pending::{Ended, RequestKind};
use super::super::sample::sample;
use super::Member;

/// The longest wait in line: less than a guest waits after its node has reported progress.
const IN_LINE_MS_MAX: u64 = 2_500;

/// The longest wait for a transaction that has a reservation, ms: it may never come.
const RESERVED_MS: Ticks = 10;

/// In place of the log index of a loser that waits in line.
const IN_LINE: Index = Index(u64::MAX);

/// A transaction that lost.
#[derive(Debug)]
struct Loser {
    kind: RequestKind,
    error: CommitError,
    /// The term of the leader that refused it.
    term: Term,
    deadline: Ticks,
}

/// See the module. Bounded by the commits that may be under way.
#[derive(Debug, Default)]
pub(super) struct Losers {
    /// By the log index that they wait for, and by sequence.
    waiting: BTreeMap<(Index, u64), Loser>,
    /// Lower bounds for the terms and the deadlines of all waiting transactions.
    earliest: (Term, Ticks),
}

impl Losers {
    /// The earliest deadline, or a time before it.
    pub(super) fn next_deadline(&self) -> Ticks {
        if self.waiting.is_empty() { NEVER } else { self.earliest.1 }
    }

    fn insert(&mut self, place: (Index, u64), loser: Loser) {
        let (mut term, mut deadline) = (loser.term, loser.deadline);
        if !self.waiting.is_empty() {
            (term, deadline) = (term.min(self.earliest.0), deadline.min(self.earliest.1));
        }
        self.earliest = (term, deadline);
        let before = self.waiting.insert(place, loser);
        debug_assert!(before.is_none(), "request {} lost twice", place.1);
    }

    /// Removes the transactions that wait for a log index up to `applied`.
    fn take_until(&mut self, applied: Index) -> Vec<(u64, Loser)> {
        let mut over = Vec::new();
        while let Some(first) = self.waiting.first_entry() {
            if first.key().0 > applied {
                break;
            }
            let ((_, sequence), loser) = first.remove_entry();
            over.push((sequence, loser));
        }
        over
    }

    fn take_if(&mut self, is_over: impl Fn(&Loser) -> bool) -> Vec<(u64, Loser)> {
        let mut over = Vec::new();
        for ((index, sequence), loser) in std::mem::take(&mut self.waiting) {
            if is_over(&loser) {
                over.push((sequence, loser));
            } else {
                self.insert((index, sequence), loser);
            }
        }
        over
    }

    pub(super) fn assert_invariants(&self, node: &Node) {
        let (term, deadline) = self.earliest;
        for (&(index, sequence), loser) in sample(&self.waiting) {
            debug_assert!(!node.pending.contains(sequence), "loser {sequence} is still pending");
            debug_assert!(
                index > node.applier.applied(),
                "loser {sequence} waits for applied {index}"
            );
            debug_assert!(term <= loser.term, "{term:?} is no lower bound for {loser:?}");
            debug_assert!(deadline <= loser.deadline, "{deadline} is no lower bound for {loser:?}");
        }
    }
}

impl Member {
    /// The leader of `term` refused a local transaction for good. Its caller is answered now, or
    /// when a retry has a chance.
    pub(super) fn refused_for_good(
        &mut self,
        node: &mut Node,
        (sequence, error): (u64, CommitError),
        term: Term,
        reason: RefusalReason,
    ) {
        let awaited = awaited(node, reason).filter(|(index, _)| *index > node.applier.applied());
        let Some((index, latest)) = awaited else {
            return self.settle_request(node, sequence, Err(error));
        };
        match node.pending.remove(sequence) {
            Some(Ended { kind: None, .. }) => node.settled(sequence, None),
            Some(Ended { wait, kind: Some(kind) }) => {
                let mut deadline = wait.deadline.min(latest);
                if reason == RefusalReason::Queued && kind == RequestKind::Transaction {
                    // A guest or worker must hear in time that its commit is not in doubt.
                    deadline = node.now.midpoint(deadline).min(node.now + IN_LINE_MS_MAX);
                    node.queued(sequence);
                }
                let loser = Loser { kind, error, term, deadline };
                self.losers.insert((index, sequence), loser);
            }
            None => {}
        }
    }

    /// The turn of a loser that waits in line begins once `index` is visible.
    pub(super) fn turn_begins(&mut self, node: &mut Node, sequence: u64, index: Index) {
        let Some(loser) = self.losers.waiting.remove(&(IN_LINE, sequence)) else { return };
        if index > node.applier.applied() {
            return self.losers.insert((index, sequence), loser);
        }
        node.complete(sequence, loser.kind, Err(loser.error));
    }

    /// Answers the losers that wait in line.
    pub(super) fn leave_lines(&mut self, node: &mut Node) {
        for ((_, sequence), loser) in self.losers.waiting.split_off(&(IN_LINE, 0)) {
            node.complete(sequence, loser.kind, Err(loser.error));
        }
    }

    /// Answers the losers that have no more reason to wait.
    pub(super) fn settle_losers(&mut self, node: &mut Node) {
        if self.losers.waiting.is_empty() {
            return;
        }
        let mut over = self.losers.take_until(node.applier.applied());
        let (is_able, applied_term, now) = (self.may_commit(node), self.applied_term, node.now);
        let (term, deadline) = self.losers.earliest;
        if !is_able || term < applied_term || deadline <= now {
            let is_over =
                |loser: &Loser| !is_able || loser.term < applied_term || loser.deadline <= now;
            over.extend(self.losers.take_if(is_over));
        }
        for (sequence, loser) in over {
            node.complete(sequence, loser.kind, Err(loser.error));
        }
    }

    /// Answers all losers, because the node ends or gives up its identity.
    pub(in super::super) fn end_losers(&mut self, node: &mut Node) {
        for (sequence, loser) in self.losers.take_if(|_| true) {
            node.complete(sequence, loser.kind, Err(loser.error));
        }
    }
}

/// The log index that should be visible before a refusal is reported, and a deadline for that wait.
fn awaited(node: &Node, reason: RefusalReason) -> Option<(Index, Ticks)> {
    plant!(node.settings, ConflictToldAtOnce, return None);
    match reason {
        RefusalReason::Lost { to } => Some((to, NEVER)),
        RefusalReason::SnapshotTooOld { floor } => Some((Index(floor), NEVER)),
        RefusalReason::Reserved { next } => Some((next, node.now + RESERVED_MS)),
        RefusalReason::Queued => Some((IN_LINE, NEVER)),
        _ => None,
    }
}
