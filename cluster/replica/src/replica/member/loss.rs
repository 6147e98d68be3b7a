//! A member whose disk may have lost entries: its inputs to the core, which has the rules, and the
//! explanation while a quorum waits for that reason. Must never decide a vote.

use std::collections::BTreeSet;

use quorate_consensus::{Identity, Input as CoreInput, LogEnd, NodeId};

use super::super::message::Standing;
use super::super::node::{Link, Node};
use super::super::witness::Trust;
use super::Member;
use crate::reason::QuorumReason;

impl Member {
    pub(in super::super) fn log_was_cut(&mut self, from: LogEnd) {
        self.core.may_have_had(from);
    }

    pub(in super::super) fn disk_was_restored(&mut self, node: &mut Node, forgotten: CoreInput) {
        self.core.keep_newest(&node.witness.reports);
        self.drive(node, forgotten);
    }

    pub(in super::super) fn accept_loss(&mut self, node: &Node) {
        let ends = linked_ends(node).chain(reported_ends(node));
        self.core.accept_loss(ends.map(|(end, _)| end).max().unwrap_or_default());
    }

    pub(super) fn told_diskless(node: &mut Node, from: Identity) {
        node.links.entry(from.node).and_modify(|link| link.is_diskless = true);
    }

    /// Runs before each tick, so that a campaign sees the present links.
    pub(super) fn excuse_voters(&mut self, node: &Node) {
        let excused =
            if self.core.leader().is_none() { self.excused(node) } else { BTreeSet::new() };
        self.core.excuse_voters(excused);
    }

    /// Those that no election waits for: peers without state, which cannot vote, and members whose
    /// node runs as another incarnation, if their log is known to be gone.
    fn excused(&self, node: &Node) -> BTreeSet<Identity> {
        let config = self.core.deciding_config();
        // A voter that merely runs with an empty or damaged directory may still have its log.
        let is_gone = |member: &Identity| {
            let (running, trust, is_diskless) = match node.links.get(&member.node) {
                Some(link) => (link.identity, link.provenance.map(|it| it.trust), link.is_diskless),
                None if member.node != node.identity().node => return false,
                None => (node.identity(), Some(node.witness.trust()), false),
            };
            let is_restored = trust == Some(Trust::Cleared);
            running != *member && (config.rank_of(*member) == 0 || is_diskless || is_restored)
        };
        let is_stateless =
            |link: &&Link| !matches!(link.standing, None | Some(Standing::Member(..)));
        let stateless = node.links.values().filter(is_stateless).map(|link| link.identity);
        config.identities().into_iter().filter(is_gone).chain(stateless).collect()
    }

    /// While some log is in doubt: the connected peer with the newest log, if it is newer than this
    /// node's. A peer that is gone does not count, as an operator must be able to go on without it.
    pub(in super::super) fn peer_with_more(&self, node: &Node) -> Option<NodeId> {
        let is_in_doubt = self.core.bound().is_some() || self.core.blocked_by().is_some();
        let linked = linked_ends(node).filter(|_| is_in_doubt);
        let newest =
            linked.chain(reported_ends(node)).max().filter(|(end, _)| *end > self.log_end());
        // A peer of an earlier release may not have told the end of its log.
        let unwilling = || self.blocked_by(node).and(self.core.unwilling_voters().pop());
        newest.map(|(_, peer)| peer).or_else(|| Some(unwilling()?.node))
    }

    /// The damaged members that keep a connected quorum from electing. `None` beside a peer that
    /// refuses this node without a newer log: it follows a leader, so the cluster works.
    pub(super) fn blocked_by(&self, node: &Node) -> Option<Vec<Identity>> {
        let damaged = self.core.blocked_by()?;
        let is_led = |peer: &Identity| {
            let end = node.links.get(&peer.node).and_then(|link| link.ranks.peers_end());
            end <= Some(self.log_end()) && !node.witness.is_earlier_release(peer.node)
        };
        (!self.core.unwilling_voters().iter().any(is_led)).then_some(damaged)
    }

    pub(super) fn log_end(&self) -> LogEnd {
        let (last, last_term) = self.core.last();
        (last_term, last)
    }

    /// [`QuorumReason::CommitsAtRisk`] if lost entries keep a connected quorum from electing.
    pub(in super::super) fn commits_at_risk(&self, node: &Node) -> Option<QuorumReason> {
        let damaged = self.blocked_by(node)?.into_iter().map(|who| who.node).collect();
        Some(self.risk(node, damaged, self.awaited_members(node)))
    }

    /// The same if this node would have a quorum with the peers whose disks are in question.
    pub(in super::super) fn commits_at_risk_aside(&self, node: &Node) -> Option<QuorumReason> {
        let is_aside = |who: &Identity| node.witness.is_aside(who.node);
        let is_here = |who| who == node.identity() || node.is_linked(who) || is_aside(&who);
        let damaged = self.core.config().identities().into_iter().filter(is_aside);
        let is_blocked = !self.core.connected_quorum() && self.core.config().is_quorum(is_here);
        is_blocked.then(|| {
            self.risk(node, damaged.map(|who| who.node).collect(), self.awaited_members(node))
        })
    }

    /// The members that do not run with their data.
    fn awaited_members(&self, node: &Node) -> Vec<NodeId> {
        let excused = self.excused(node);
        let is_here = |who: &Identity| {
            *who == node.identity() || node.is_linked(*who) || node.witness.is_aside(who.node)
        };
        let members = self.core.deciding_config().identities().into_iter();
        let awaited = members.filter(|who| !is_here(who) && !excused.contains(who));
        BTreeSet::from_iter(awaited.map(|who| who.node)).into_iter().collect()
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

/// The ends of the linked peers' logs, which they tell while they know no leader.
fn linked_ends(node: &Node) -> impl Iterator<Item = (LogEnd, NodeId)> {
    node.links.iter().filter_map(|(id, link)| Some((link.ranks.peers_end()?, *id)))
}

/// The ends that peers have reported while they or this node are in question.
fn reported_ends(node: &Node) -> impl Iterator<Item = (LogEnd, NodeId)> {
    node.witness.reports.iter().map(|(id, report)| (report.end, *id))
}
