//! The side of a node that acknowledges: it holds back each answer that reports a commit, until all
//! leases show that commit or have run out.
//!
//! The leader says how far all holders have applied the log. So a holder needs a link to the leader
//! only, and a broken link between two followers slows nothing down.

use std::collections::VecDeque;

use quorate_consensus::Ticks;
use quorate_engine::{CommitError, Index, Outcome};
use quorate_planted::plant;

use super::super::super::api::{NEVER, Output};
use super::super::super::holders::LEASE_WAIT_MS;
use super::super::super::message::{LeaseMessage, PeerMessage};
use super::super::super::node::Node;
use super::super::super::pending::{CommitWait, RequestKind};
use super::super::{Member, ROUND_MS};
use crate::error::OutcomeError;
use crate::fresh::FreshError;
use crate::procedure::CallError;

/// See the module. Bounded by the requests that may be under way.
#[derive(Debug, Default)]
pub(in super::super::super) struct Answers {
    /// Oldest first.
    held: VecDeque<Held>,
    /// No caller in `held` has an earlier deadline.
    earliest: Ticks,
    /// The last report to the leader: the applied log index, and whether answers were held.
    reported: Option<(Index, bool)>,
}

#[derive(Debug)]
struct Held {
    index: Index,
    /// By then every lease that lacks the commit has run out.
    safe_at: Ticks,
    /// The caller's time limit.
    deadline: Ticks,
    answer: Answer,
}

#[derive(Debug)]
enum Answer {
    Ready(Box<Output>),
    /// The commit with this sequence, which waits for all live nodes next.
    Everywhere(u64),
}

impl Answers {
    pub(super) fn is_empty(&self) -> bool {
        self.held.is_empty()
    }

    /// The last report may have been lost.
    pub(in super::super) fn report_again(&mut self) {
        self.reported = None;
    }
}

impl Member {
    /// The log index up to which this node may report commits.
    pub(in super::super::super) fn acknowledged(&self, node: &Node) -> Index {
        let (leases, applied) = (&self.leases, node.applier.applied());
        plant!(node.settings, AnswerBeforeHolders, return applied);
        if leases.others(node).next().is_none() && !leases.may_have_unknown(node.now) {
            return applied;
        }
        leases.covered.min(applied)
    }

    /// Answers a request of this node that the item at `index` has settled: now, or once all leases
    /// show that item.
    pub(in super::super) fn acknowledge(
        &mut self,
        node: &mut Node,
        sequence: u64,
        kind: RequestKind,
        index: Index,
        wait: CommitWait,
    ) {
        let is_covered = index <= self.acknowledged(node);
        if wait.everywhere && is_covered {
            return self.await_everywhere(node, (index, sequence), wait.deadline);
        }
        if wait.everywhere {
            return self.hold(node, index, wait.deadline, Answer::Everywhere(sequence));
        }
        if is_covered {
            return node.complete(sequence, kind, Ok(index));
        }
        let Some(answer) = node.answer_to(sequence, kind, Ok(index)) else { return };
        let is_held = reports_commit(&answer);
        plant!(
            node.settings,
            OutcomeNotHeld,
            is_held = is_held && !matches!(answer, Output::Outcome { .. })
        );
        if is_held {
            self.hold(node, index, wait.deadline, Answer::Ready(Box::new(answer)));
        } else {
            node.output(answer);
        }
    }

    /// A local thread is about to report the visible commit at `index`.
    pub(in super::super::super) fn await_leases(&mut self, node: &Node, token: u64, index: Index) {
        let answer = Output::Fresh { token, result: Ok(index) };
        self.hold(node, index, NEVER, Answer::Ready(Box::new(answer)));
    }

    fn hold(&mut self, node: &Node, index: Index, deadline: Ticks, answer: Answer) {
        let answers = &mut self.leases.answers;
        let earliest = if answers.is_empty() { NEVER } else { answers.earliest };
        answers.earliest = earliest.min(deadline);
        let safe_at = node.now + LEASE_WAIT_MS;
        plant!(node.settings, AnswerWaitsTooShort, safe_at = node.now + LEASE_WAIT_MS / 8);
        answers.held.push_back(Held { index, safe_at, deadline, answer });
    }

    /// Gives the answers that need wait no longer.
    pub(super) fn release_answers(&mut self, node: &mut Node) {
        self.leases.covered = self.leases.covered.max(self.acknowledged(node));
        while let Some(first) = self.leases.answers.held.front() {
            if first.index > self.leases.covered && first.safe_at > node.now {
                break;
            }
            let held = self.leases.answers.held.pop_front().expect("it has a first");
            self.leases.covered = self.leases.covered.max(held.index);
            match held.answer {
                Answer::Ready(answer) => node.output(*answer),
                Answer::Everywhere(sequence) => {
                    self.await_everywhere(node, (held.index, sequence), held.deadline);
                }
            }
        }
        if self.leases.answers.earliest <= node.now {
            let now = node.now;
            self.give_up_answers(node, |deadline| deadline <= now);
        }
    }

    /// True while an answer waits for leases, which takes [`LEASE_WAIT_MS`] at most.
    pub(in super::super) fn holds_answers(&self) -> bool {
        !self.leases.answers.is_empty()
    }

    /// Applies the whole log for `recover`, whose survivor may lack the newest grants.
    pub(in super::super::super) fn apply_for_recovery(&mut self, node: &mut Node) {
        self.leases.unknown_until = node.now + LEASE_WAIT_MS;
        self.apply_whole_log(node);
    }

    /// Takes out the answers that a new epoch can give in this one's place.
    pub(in super::super::super) fn take_answers(&mut self) -> Answers {
        let all = std::mem::take(&mut self.leases.answers.held).into_iter();
        let (held, others) = all.partition(|it| matches!(it.answer, Answer::Ready(_)));
        self.leases.answers.held = others;
        Answers { held, earliest: self.leases.answers.earliest, reported: None }
    }

    /// Goes on holding the answers of the epoch before.
    pub(in super::super::super) fn inherit_answers(&mut self, answers: Answers) {
        self.leases.answers = answers;
    }

    /// The node ends or gives up its identity, and waits for no lease.
    pub(in super::super::super) fn end_leases(&mut self, node: &mut Node) {
        self.release_lease(node);
        self.release_answers(node);
        self.give_up_answers(node, |_| true);
    }

    /// Leaves the callers with these deadlines in doubt, since their commits are not acknowledged.
    fn give_up_answers(&mut self, node: &mut Node, is_over: impl Fn(Ticks) -> bool) {
        let all = std::mem::take(&mut self.leases.answers.held).into_iter();
        let (over, held): (VecDeque<_>, VecDeque<_>) = all.partition(|it| is_over(it.deadline));
        self.leases.answers.earliest = held.iter().map(|it| it.deadline).min().unwrap_or(NEVER);
        self.leases.answers.held = held;
        for Held { index, answer, .. } in over {
            match answer {
                Answer::Ready(answer) => leave_in_doubt(node, &answer, index),
                // Not `NotEverywhere`, which reports the commit.
                Answer::Everywhere(sequence) => {
                    let id = node.transaction_id(sequence);
                    leave_in_doubt(node, &Output::Complete { id, result: Ok(index.into()) }, index);
                }
            }
        }
    }

    /// Tells the leader how far a holder has applied, and that answers wait for its word.
    pub(super) fn report_to_leader(&mut self, node: &mut Node) {
        let Some(leader) = self.core.leader().filter(|leader| *leader != node.identity()) else {
            return;
        };
        let (applied, is_waiting) = (node.applier.applied(), !self.leases.answers.is_empty());
        let is_news =
            self.leases.answers.reported.is_none_or(|(reported, was_waiting)| {
                reported < applied || is_waiting && !was_waiting
            });
        if is_news && (is_waiting || self.own_grant(node).is_some()) {
            self.leases.answers.reported = Some((applied, is_waiting));
            let report = LeaseMessage::Report { run: node.settings.run, applied, is_waiting };
            node.send(leader, PeerMessage::Lease(report));
        }
    }

    /// The leader's word may have been lost.
    pub(in super::super) fn repeat_report(&mut self) {
        if !self.leases.answers.is_empty() {
            self.leases.answers.report_again();
        }
    }

    pub(super) fn answer_deadline(&self) -> Ticks {
        let Answers { held, earliest, .. } = &self.leases.answers;
        let due = |first: &Held| first.safe_at.min(*earliest).min(self.last_round + ROUND_MS);
        held.front().map_or(NEVER, due)
    }
}

fn reports_commit(answer: &Output) -> bool {
    matches!(
        answer,
        Output::Complete { result: Ok(_), .. }
            | Output::Called { result: Ok(_) | Err(CallError::ResultLost { .. }), .. }
            | Output::Outcome { result: Ok(Outcome::Committed(_)), .. }
    )
}

/// Answers as if the commit were still under way. Its node knows better at once, and tells
/// `outcome` when the leases allow it.
fn leave_in_doubt(node: &mut Node, answer: &Output, index: Index) {
    let (id, committed, doubt) = match *answer {
        Output::Complete { id, .. } => {
            (id, Some(index), Output::Complete { id, result: Err(CommitError::InDoubt(id)) })
        }
        Output::Called { id, .. } => {
            (id, Some(index), Output::Called { id, result: Err(CallError::InDoubt(id)) })
        }
        Output::Outcome { id, .. } => {
            (id, None, Output::Outcome { id, result: Err(OutcomeError::TimedOut) })
        }
        Output::Fresh { token, .. } => return node.fresh(token, Err(FreshError::Stopped)),
        _ => unreachable!("{answer:?} reports no commit"),
    };
    node.counters.in_doubt += 1;
    node.output(doubt);
    node.settled(id.sequence, committed);
}
