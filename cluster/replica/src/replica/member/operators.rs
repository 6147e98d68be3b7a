//! Operators' requests to this node: changes of the member list, which travel like transactions,
//! and transfers of leadership.

use quorate_consensus::{Identity, Input as CoreInput, NodeId, Ticks};
use quorate_engine::Index;

use super::super::member_list::MemberListChange;
use super::super::message::{PeerMessage, Request};
use super::super::node::{Ending, Node};
use super::super::operator_request::{OperatorRequest, member_list_change};
use super::super::pending::{CommitWait, RequestKind};
use super::Member;
use crate::admin::{AdminAnswer, AdminError, AdminRequest};

/// The requests of operators that wait for more than the log.
#[derive(Debug, Default)]
pub(super) struct Operators {
    effects: Vec<Effect>,
    handover: Option<Handover>,
}

/// A logged change of the member list that waits to take effect in the configuration.
#[derive(Clone, Debug)]
struct Effect {
    token: u64,
    change: MemberListChange,
    index: Index,
    give_up_at: Ticks,
}

/// A transfer of leadership that an operator waits for.
#[derive(Clone, Copy, Debug)]
struct Handover {
    token: u64,
    to: NodeId,
    asked_at: Ticks,
    give_up_at: Ticks,
}

impl Operators {
    pub(super) fn assert_invariants(&self, node: &Node) {
        if let Some(Handover { to, asked_at, give_up_at, .. }) = self.handover {
            debug_assert!(
                asked_at <= node.now,
                "{to} was asked to lead at {asked_at}, in the future"
            );
            debug_assert!(asked_at <= give_up_at, "{to} was asked to lead after {give_up_at}");
        }
    }
}

impl Member {
    /// An operator's request, other than to recover.
    pub(in super::super) fn operator(
        &mut self,
        node: &mut Node,
        token: u64,
        (sequence, low_water): (u64, u64),
        request: AdminRequest,
    ) {
        debug_assert_ne!(request, AdminRequest::Recover, "the replica recovers, not its member");
        let (request, is_forced) = request.unforced();
        let change = match member_list_change(request.clone()) {
            Ok(change) => change,
            Err(AdminRequest::TransferLeadership { to }) => {
                node.settled(sequence, None);
                return self.begin_handover(node, token, to);
            }
            Err(request) => {
                node.settled(sequence, None);
                let what = format!("{request:?}");
                return node.admin_refused(token, AdminError::Unsupported { what });
            }
        };
        let refused = if node.ending != Ending::No {
            Some(AdminError::Stopped)
        } else if !self.may_commit(node) || self.lack_by_newer_ranks(node).is_some() {
            Some(AdminError::NoQuorum { reason: self.why_no_quorum(node) })
        } else {
            None
        };
        if let Some(error) = refused {
            node.settled(sequence, None);
            return node.admin_refused(token, error);
        }
        let deadline = node.now + node.settings.commit_limit_ms;
        let wait = CommitWait { deadline, everywhere: false };
        let kind = RequestKind::Operator(OperatorRequest { token, change: change.clone() });
        let request = if is_forced {
            Request::Change { low_water, change }
        } else {
            Request::CheckedChange { low_water, change }
        };
        node.pending.insert(sequence, request, kind, wait);
        self.give_waiting(node);
    }

    /// The leader refused a change of the member list.
    pub(super) fn member_list_refused(
        &mut self,
        node: &mut Node,
        sequence: u64,
        error: impl FnOnce(&MemberListChange) -> AdminError,
    ) {
        let Some(ended) = node.pending.remove(sequence) else { return };
        // An operator that already got a timeout is not answered again.
        if let Some(RequestKind::Operator(request)) = ended.kind {
            node.admin_refused(request.token, error(&request.change));
        }
        node.settled(sequence, None);
    }

    /// A change is applied here. Its operator is answered when it takes effect.
    pub(super) fn await_effect(&mut self, node: &mut Node, request: OperatorRequest, index: Index) {
        let OperatorRequest { token, change } = request;
        let give_up_at = node.now + node.settings.stop_limit_ms;
        self.operators.effects.push(Effect { token, change, index, give_up_at });
        self.note_effects(node);
    }

    /// Answers the operators of changes that have taken effect or timed out.
    pub(super) fn note_effects(&mut self, node: &mut Node) {
        let (done, waiting): (Vec<_>, Vec<_>) = std::mem::take(&mut self.operators.effects)
            .into_iter()
            .partition(|effect| self.in_effect(node, &effect.change));
        let limit_ms = node.settings.stop_limit_ms;
        let (late, waiting): (Vec<_>, Vec<_>) =
            waiting.into_iter().partition(|effect| effect.give_up_at <= node.now);
        self.operators.effects = waiting;
        for Effect { token, .. } in late {
            node.admin_refused(token, AdminError::TimedOut { limit_ms });
        }
        self.say_done(node, done);
    }

    fn say_done(&self, node: &mut Node, done: Vec<Effect>) {
        for Effect { token, change, index, .. } in done {
            let about = match &change {
                MemberListChange::Add { addr, .. } => {
                    let mut listed = node.member_list.iter();
                    listed.find(|(_, listed)| listed.addr == *addr).map(|(id, _)| id)
                }
                change => change.node(),
            };
            let answer = match about {
                Some(about) => AdminAnswer::Changed { index, node: about },
                // Added, and taken out again since.
                None => AdminAnswer::Refused(AdminError::UnknownNode {
                    node: node.member_list.next_id(),
                }),
            };
            node.admin_answer(token, answer);
        }
    }

    /// Answers all waiting operators, because the node ends or gives up its identity. Changes that
    /// are not known to have taken effect get `error`.
    pub(in super::super) fn end_operator_requests(&mut self, node: &mut Node, error: &AdminError) {
        self.note_effects(node);
        let own = node.identity().node;
        for effect in std::mem::take(&mut self.operators.effects) {
            // A node that is out of the configuration never receives the entry that says so.
            if self.membership.is_removed()
                && effect.change == (MemberListChange::Remove { node: own })
            {
                self.say_done(node, vec![effect]);
            } else {
                node.admin_refused(effect.token, error.clone());
            }
        }
        if let Some(handover) = self.operators.handover.take() {
            node.admin_refused(handover.token, error.clone());
        }
        debug_assert!(!self.has_operator_requests(), "{:?} is left waiting", self.operators);
    }

    /// True once the applied configuration reflects the change.
    fn in_effect(&self, node: &Node, change: &MemberListChange) -> bool {
        let config = &self.applied_config;
        let members = || config.current.iter().chain(config.next.iter().flatten());
        match change {
            MemberListChange::Add { .. } | MemberListChange::SetAddress { .. } => true,
            MemberListChange::Remove { node } => {
                config.next.is_none() && members().all(|member| member.identity.node != *node)
            }
            MemberListChange::SetRank { node: about, .. } => {
                // An absent node gets its rank when it is back, and a later change may override
                // this one.
                let wanted = node.member_list.rank(*about);
                let away = |who| who != node.identity() && !node.is_linked(who);
                let mut of_node = members().filter(|member| member.identity.node == *about);
                config.next.is_none()
                    && of_node.all(|m| Some(m.rank) == wanted || m.rank == 0 && away(m.identity))
            }
        }
    }

    fn begin_handover(&mut self, node: &mut Node, token: u64, to: NodeId) {
        let error = if node.member_list.rank(to).is_none() {
            Some(AdminError::UnknownNode { node: to })
        } else if self.operators.handover.is_some() {
            Some(AdminError::Busy)
        } else if !self.core.connected_quorum() {
            Some(AdminError::NoQuorum { reason: self.why_no_quorum(node) })
        } else {
            let reason = self.why_ineligible(node, to);
            reason.map(|reason| AdminError::CannotLead { node: to, reason })
        };
        if let Some(error) = error {
            return node.admin_refused(token, error);
        }
        let patience = 4 * self.core.election_time();
        let give_up_at = node.now + patience;
        self.operators.handover = Some(Handover { token, to, asked_at: node.now, give_up_at });
        self.ask_for_handover(node);
        self.note_handover(node);
    }

    /// Why a transfer to this node would fail, and only hold up commits.
    pub(super) fn why_cannot_lead(&self, node: &Node, to: NodeId) -> Option<String> {
        self.why_ineligible(node, to).or_else(|| self.why_unfit(node, to).map(str::to_owned))
    }

    /// The causes that no wait removes.
    fn why_ineligible(&self, node: &Node, to: NodeId) -> Option<String> {
        match self.voter_of(to) {
            Some(_) => self.why_reserve(node, to),
            None => Some("it currently has no vote".to_owned()),
        }
    }

    /// The causes that may pass at any moment, so that an operator's request waits for that.
    fn why_unfit(&self, node: &Node, to: NodeId) -> Option<&'static str> {
        let voter = self.voter_of(to).filter(|voter| self.core.leader() != Some(*voter))?;
        let is_own_disk_hung = voter == node.identity() && self.core.is_disk_overdue();
        let has_trouble = node.disk_troubles().any(|(ill, _)| ill == to);
        if is_own_disk_hung || has_trouble || node.has_hung_disk(to) {
            return Some("its disk is not accepting writes");
        }
        let is_silent = self.is_silent(node, voter);
        is_silent.then_some("it does not answer. Check whether its process is paused")
    }

    fn voter_of(&self, id: NodeId) -> Option<Identity> {
        let mut members = self.core.config().current.iter();
        members.find(|it| it.identity.node == id && it.rank > 0).map(|it| it.identity)
    }

    /// Repeats the request, which may be lost, and answers when the target leads or time is up.
    pub(super) fn note_handover(&mut self, node: &mut Node) {
        let Some(handover) = self.operators.handover else { return };
        let unfit = self.why_unfit(node, handover.to);
        // The leader ignores the request while the target is unfit, so it is repeated sooner.
        let pause = node.settings.core.election_timeout / if unfit.is_some() { 4 } else { 1 };
        if self.core.leader().is_some_and(|leader| leader.node == handover.to) {
            self.operators.handover = None;
            node.admin_answer(handover.token, AdminAnswer::Transferred);
        } else if node.now >= handover.give_up_at {
            self.operators.handover = None;
            let late = "it did not win the election in time, and may be lagging or unreachable";
            let reason = unfit.unwrap_or(late).to_owned();
            node.admin_refused(
                handover.token,
                AdminError::CannotLead { node: handover.to, reason },
            );
        } else if node.now >= handover.asked_at + pause {
            self.operators.handover = Some(Handover { asked_at: node.now, ..handover });
            self.ask_for_handover(node);
        }
    }

    /// An operator wants another node to lead.
    pub(super) fn hand_over(&mut self, node: &mut Node, to: NodeId) {
        if let Some(to) = self.voter_of(to).filter(|_| self.why_cannot_lead(node, to).is_none()) {
            self.drive(node, CoreInput::TransferLeadership { to });
        }
    }

    fn ask_for_handover(&mut self, node: &mut Node) {
        let (Some(Handover { to, .. }), Some(leader)) =
            (self.operators.handover, self.core.leader())
        else {
            return;
        };
        if leader == node.identity() {
            self.hand_over(node, to);
        } else {
            node.send(leader, PeerMessage::Transfer { to });
        }
    }

    /// True while an operator waits for something of this node.
    pub(super) fn has_operator_requests(&self) -> bool {
        self.operators.handover.is_some() || !self.operators.effects.is_empty()
    }
}
