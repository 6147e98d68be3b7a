//! A member whose disk may have lost entries: its inputs to the core, which has the rules, and the
//! explanation while a quorum waits for that reason. Must never decide a vote.

use quorate_consensus::{Input as CoreInput, LogEnd, NodeId};

use super::super::message::Standing;
use super::super::node::{Link, Node};
use super::Member;
use crate::reason::QuorumReason;

impl Member {
    pub(in super::super) fn log_was_cut(&mut self, from: LogEnd) {
        self.core.may_have_had(from);
    }

    pub(in super::super) fn disk_was_restored(&mut self, node: &mut Node, forgotten: CoreInput) {
        self.drive(node, forgotten);
    }

    pub(in super::super) fn accept_loss(&mut self) {
        self.core.accept_loss();
    }

    /// A peer that waits for its first state cannot vote, so no election may wait for it.
    pub(super) fn note_stateless(&mut self, node: &Node) {
        let is_stateless =
            |link: &&Link| !matches!(link.standing, None | Some(Standing::Member(..)));
        let stateless = node.links.values().filter(is_stateless);
        self.core.set_stateless(stateless.map(|link| link.identity).collect());
    }

    /// While some log is in doubt: the connected peer with the newest log, if it is newer than this
    /// node's. A peer that is gone does not count, as an operator must be able to go on without it.
    pub(in super::super) fn peer_with_more(&self, node: &Node) -> Option<NodeId> {
        let is_in_doubt = self.core.bound().is_some() || self.core.blocked_by().is_some();
        let links = node.links.iter().filter(|_| is_in_doubt);
        let linked = links.filter_map(|(id, link)| Some((link.ranks.peers_end()?, *id)));
        let reported = node.witness.reports.iter().map(|(id, report)| (report.end, *id));
        let (end, peer) = linked.chain(reported).max()?;
        let (last, last_term) = self.core.last();
        (end > (last_term, last)).then_some(peer)
    }

    /// [`QuorumReason::CommitsAtRisk`] if lost entries keep a connected quorum from electing.
    pub(in super::super) fn commits_at_risk(&self, node: &Node) -> Option<QuorumReason> {
        let damaged = self.core.blocked_by()?.into_iter().map(|who| who.node).collect();
        let members = self.core.deciding_config().identities().into_iter().map(|who| who.node);
        let is_absent = |id: &NodeId| *id != node.identity().node && !node.links.contains_key(id);
        let mut missing: Vec<NodeId> = members.filter(is_absent).collect();
        missing.dedup();
        Some(self.risk(node, damaged, missing))
    }

    pub(in super::super) fn risk(
        &self,
        node: &Node,
        damaged: Vec<NodeId>,
        missing: Vec<NodeId>,
    ) -> QuorumReason {
        let newest = self.peer_with_more(node).unwrap_or(node.identity().node);
        let recover_at = node.roster.get(newest).map(|it| it.addr.clone()).unwrap_or_default();
        QuorumReason::CommitsAtRisk { damaged, missing, index: node.applier.applied(), recover_at }
    }
}
