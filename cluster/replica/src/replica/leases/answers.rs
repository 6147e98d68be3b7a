//! The side of a node that acknowledges: it holds back each answer that reports a commit, until all
//! leases show that commit or have run out.
//!
//! The leader says how far all holders have applied the log. So a holder needs a link to the leader
//! only, and a broken link between two followers slows nothing down.

use std::collections::VecDeque;

use quorate_consensus::Ticks;
use quorate_engine::Index;
use quorate_planted::plant;

use super::super::api::{NEVER, Output};
use super::super::holders::LEASE_WAIT_MS;
use super::super::message::LeaseMessage;
use super::super::node::Node;
use super::super::view::View;
use super::{Effect, Leases};

/// See the module. Bounded by the requests that may be under way.
#[derive(Debug, Default)]
pub(crate) struct Answers {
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
pub(crate) enum Answer {
    Ready(Box<Output>),
    /// The commit with this sequence, which waits for all live nodes next.
    Everywhere(u64),
}

impl Answers {
    pub(super) fn is_empty(&self) -> bool {
        self.held.is_empty()
    }

    /// The last report may have been lost.
    pub(super) fn report_again(&mut self) {
        self.reported = None;
    }
}

impl Leases {
    /// The log index up to which this node may report commits.
    pub(crate) fn acknowledged(&self, node: &Node) -> Index {
        let applied = node.applier.applied();
        plant!(node.settings, AnswerBeforeHolders, return applied);
        let has_others = !self.holders.is_empty() && self.others(node).next().is_some();
        if !has_others && !self.may_have_unknown(node.now) {
            return applied;
        }
        self.covered.min(applied)
    }

    /// Holds back an answer that reports the commit at `index`.
    pub(crate) fn hold(&mut self, node: &Node, index: Index, deadline: Ticks, answer: Answer) {
        let answers = &mut self.answers;
        let earliest = if answers.is_empty() { NEVER } else { answers.earliest };
        answers.earliest = earliest.min(deadline);
        let safe_at = node.now + LEASE_WAIT_MS;
        plant!(node.settings, AnswerWaitsTooShort, safe_at = node.now + LEASE_WAIT_MS / 8);
        answers.held.push_back(Held { index, safe_at, deadline, answer });
    }

    /// Gives the answers that need wait no longer.
    pub(super) fn release_answers(&mut self, node: &Node, out: &mut Vec<Effect>) {
        self.covered = self.covered.max(self.acknowledged(node));
        while let Some(first) = self.answers.held.front() {
            if first.index > self.covered && first.safe_at > node.now {
                break;
            }
            let Held { index, deadline, answer, safe_at } =
                self.answers.held.pop_front().expect("it has a first");
            self.covered = self.covered.max(index);
            let held_ms = (node.now + LEASE_WAIT_MS).saturating_sub(safe_at);
            out.push(Effect::Answer { answer, index, deadline, held_ms });
        }
        if self.answers.earliest <= node.now {
            self.give_up_answers(|deadline| deadline <= node.now, out);
        }
    }

    /// True while an answer waits for leases, which takes [`LEASE_WAIT_MS`] at most.
    pub(crate) fn holds_answers(&self) -> bool {
        !self.answers.is_empty()
    }

    /// For the survivor of `recover`, which may lack the newest grants.
    pub(crate) fn expect_unknown(&mut self, now: Ticks) {
        self.unknown_until = now + LEASE_WAIT_MS;
    }

    /// Takes out the answers that a new epoch can give in this one's place.
    pub(crate) fn take_answers(&mut self) -> Answers {
        let all = std::mem::take(&mut self.answers.held).into_iter();
        let (held, others) = all.partition(|it| matches!(it.answer, Answer::Ready(_)));
        self.answers.held = others;
        Answers { held, earliest: self.answers.earliest, reported: None }
    }

    /// Goes on holding the answers of the epoch before.
    pub(crate) fn inherit_answers(&mut self, answers: Answers) {
        self.answers = answers;
    }

    /// The node ends or gives up its identity, and waits for no lease.
    pub(crate) fn end(&mut self, node: &Node) -> Vec<Effect> {
        let mut out = self.release(node);
        self.release_answers(node, &mut out);
        self.give_up_answers(|_| true, &mut out);
        out
    }

    /// Leaves the callers with these deadlines in doubt, since their commits are not acknowledged.
    fn give_up_answers(&mut self, is_over: impl Fn(Ticks) -> bool, out: &mut Vec<Effect>) {
        let all = std::mem::take(&mut self.answers.held).into_iter();
        let (over, held): (VecDeque<_>, VecDeque<_>) = all.partition(|it| is_over(it.deadline));
        self.answers.earliest = held.iter().map(|it| it.deadline).min().unwrap_or(NEVER);
        self.answers.held = held;
        for Held { index, answer, .. } in over {
            out.push(Effect::GiveUp { answer, index });
        }
    }

    /// Tells the leader how far a holder has applied, and that answers wait for its word.
    pub(super) fn report_to_leader(&mut self, view: &View<'_>, out: &mut Vec<Effect>) {
        let View { node, core, .. } = *view;
        let Some(leader) = core.leader().filter(|leader| *leader != node.identity()) else {
            return;
        };
        let (applied, is_waiting) = (node.applier.applied(), !self.answers.is_empty());
        let is_news = self
            .answers
            .reported
            .is_none_or(|(reported, was_waiting)| reported < applied || is_waiting && !was_waiting);
        if is_news && (is_waiting || self.own_grant(node).is_some()) {
            self.answers.reported = Some((applied, is_waiting));
            let report = LeaseMessage::Report { run: node.settings.run, applied, is_waiting };
            out.push(Effect::Send(leader, report));
        }
    }

    /// The leader's word may have been lost.
    pub(crate) fn repeat_report(&mut self) {
        if !self.answers.is_empty() {
            self.answers.report_again();
        }
    }

    pub(super) fn answer_deadline(&self, next_round: Ticks) -> Ticks {
        let Answers { held, earliest, .. } = &self.answers;
        let due = |first: &Held| first.safe_at.min(*earliest).min(next_round);
        held.front().map_or(NEVER, due)
    }
}
