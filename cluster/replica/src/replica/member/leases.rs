//! Carries out the effects of the read leases, and passes the answers to clients through them.

use quorate_consensus::{Identity, Ticks};
use quorate_engine::{CommitError, Index, Outcome};
use quorate_planted::plant;

use super::super::api::{NEVER, Output};
use super::super::leases::{Answer, Answers, Effect, LEASE_READER, LogState};
use super::super::message::{LeaseMessage, PeerMessage};
use super::super::node::Node;
use super::super::pending::{CommitWait, RequestKind};
use super::{Member, ROUND_MS, view};
use crate::error::OutcomeError;
use crate::fresh::{FreshError, Freshness};
use crate::procedure::CallError;

impl Member {
    pub(super) fn obey_leases(
        &mut self,
        node: &mut Node,
        effects: impl IntoIterator<Item = Effect>,
    ) {
        for effect in effects {
            match effect {
                Effect::Send(to, message) => node.send(to, PeerMessage::Lease(message)),
                Effect::Broadcast(message) => node.broadcast(&PeerMessage::Lease(message)),
                Effect::Probe(to, index) => node.send(to, PeerMessage::AskApplied { index }),
                Effect::Show { until } => node.output(Output::Lease { until }),
                Effect::Renew => self.fresh(node, LEASE_READER, Freshness::Linearizable, u64::MAX),
                Effect::Answer { answer, index, deadline, held_ms } => {
                    node.lease_status.waits += 1;
                    node.lease_status.wait_ms += held_ms;
                    match answer {
                        Answer::Ready(answer) => node.output(*answer),
                        Answer::Everywhere(sequence) => {
                            self.await_everywhere(node, (index, sequence), deadline);
                        }
                    }
                }
                Effect::GiveUp { answer: Answer::Ready(answer), index } => {
                    leave_in_doubt(node, &answer, index);
                }
                // Not `NotEverywhere`, which reports the commit.
                Effect::GiveUp { answer: Answer::Everywhere(sequence), index } => {
                    let id = node.transaction_id(sequence);
                    leave_in_doubt(node, &Output::Complete { id, result: Ok(index.into()) }, index);
                }
            }
        }
    }

    pub(super) fn hear_of_leases(&mut self, node: &mut Node, from: Identity, said: LeaseMessage) {
        match said {
            LeaseMessage::Ask { token, run } => self.read_asked(from, token, Some(run)),
            LeaseMessage::Renewed { token, index, term, grant } => {
                self.read_answered(node, token, (index, term), Some(grant));
            }
            said => {
                let effects = self.leases.receive(node, from, said);
                self.obey_leases(node, effects);
            }
        }
    }

    /// At the end of an iteration, before its question leaves.
    pub(super) fn prepare_leases(&mut self, node: &mut Node) {
        if !self.leases.is_unused(node) {
            let effects = self.leases.keep(&view!(self, node), self.reads.waits(LEASE_READER));
            self.obey_leases(node, effects);
        }
    }

    /// At the end of an iteration, before its window leaves.
    pub(super) fn log_leases(&mut self, node: &mut Node) {
        let Some(leading) = self.leading.as_ref().filter(|_| !self.leases.is_unused(node)) else {
            return;
        };
        let log = LogState {
            last: leading.tail.last(),
            is_open: !node.applier.is_lent() && leading.barrier.index.is_none(),
            has_room: self.has_room_for_grants(node),
            has_long_work: node.applier.time_of_work().is_some_and(|time| node.now < time.end),
        };
        let mut effects = Vec::new();
        let items = self.leases.items_to_log(&view!(self, node), &log, &mut effects);
        if let Some(leading) = &mut self.leading {
            items.iter().for_each(|item| leading.log_own(node.now, item));
        }
        self.obey_leases(node, effects);
    }

    /// A grant is no remedy (`reserve`), so it needs a quorum whose disks take every write.
    fn has_room_for_grants(&self, node: &Node) -> bool {
        let reports = || node.disk_reserves().chain(node.disk_troubles());
        let has_room = |voter: Identity| {
            (voter == node.identity() || node.is_linked(voter))
                && reports().all(|(ill, _)| ill != voter.node)
        };
        !node.has_disk_reports
            || reports().next().is_none()
            || self.core.config().is_quorum(has_room)
    }

    pub(in super::super) fn holds_lease(&self, node: &Node) -> bool {
        self.leases.is_holder(node)
    }

    pub(super) fn settle_leases(&mut self, node: &mut Node) {
        if !self.leases.is_unused(node) {
            let commit_ms = self.leading.as_ref().map(|it| it.under_way.longest_commit());
            let effects = self.leases.settle(&view!(self, node), commit_ms);
            self.obey_leases(node, effects);
        }
    }

    pub(super) fn lease_deadline(&self, node: &Node) -> Ticks {
        if self.leases.is_unused(node) {
            return NEVER;
        }
        let is_renewing = self.reads.waits(LEASE_READER);
        self.leases.deadline(&self.view(node), self.last_round + ROUND_MS, is_renewing)
    }

    pub(in super::super) fn release_lease(&mut self, node: &mut Node) {
        let effects = self.leases.release(node);
        self.obey_leases(node, effects);
    }

    pub(in super::super) fn end_leases(&mut self, node: &mut Node) {
        let effects = self.leases.end(node);
        self.obey_leases(node, effects);
    }

    pub(in super::super) fn acknowledged(&self, node: &Node) -> Index {
        self.leases.acknowledged(node)
    }

    /// Answers a request of this node that the item at `index` has settled: now, or once all leases
    /// show that item.
    pub(super) fn acknowledge(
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
            return self.leases.hold(node, index, wait.deadline, Answer::Everywhere(sequence));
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
            self.leases.hold(node, index, wait.deadline, Answer::Ready(Box::new(answer)));
        } else {
            node.output(answer);
        }
    }

    /// A local thread is about to report the visible commit at `index`.
    pub(in super::super) fn await_leases(&mut self, node: &Node, token: u64, index: Index) {
        let answer = Output::Fresh { token, result: Ok(index) };
        self.leases.hold(node, index, NEVER, Answer::Ready(Box::new(answer)));
    }

    /// Applies the whole log for `recover`, whose survivor may lack the newest grants.
    pub(in super::super) fn apply_for_recovery(&mut self, node: &mut Node) {
        self.leases.expect_unknown(node.now);
        self.apply_whole_log(node);
    }

    pub(in super::super) fn take_answers(&mut self) -> Answers {
        self.leases.take_answers()
    }

    pub(in super::super) fn inherit_answers(&mut self, answers: Answers) {
        self.leases.inherit_answers(answers);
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
