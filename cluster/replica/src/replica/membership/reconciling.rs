//! The member list in force: the operators' changes, and the leader's work to bring the
//! configuration of consensus into line with it.
//!
//! A change of the member list is logged like any transaction, and is never undone. The leader
//! derives the configuration from it: it removes nodes that are no longer listed, and moves ranks,
//! one safe step at a time, whenever a quorum of the next configuration is in reach. So a logged
//! change takes effect as soon as it safely can, under any later leader too. Unless it is forced,
//! the leader logs only a change that can take effect now (`guard`).

use quorate_consensus::{Config, EntryIndex, Identity, Member as ConfigMember, NodeId};

use super::super::member::KEEP_MS;
use super::super::member_list::MemberList;
use super::super::message::PeerMessage;
use super::super::view::View;
use super::{Effect, Membership};
use crate::event::{ClusterEvent, NodeInfo};

impl Membership {
    /// An entry or an image has changed the member list.
    pub(crate) fn member_list_changed(
        &mut self,
        view: &View<'_>,
        before: &MemberList,
    ) -> Vec<Effect> {
        let member_list = &view.node.member_list;
        self.joiners.retain(|joiner, _| !member_list.is_removed(joiner.node));
        let mut out = vec![list_nodes(view)];
        for (node, rank) in member_list.changed_from(before) {
            out.push(Effect::Event(ClusterEvent::RosterChanged { node, rank }));
        }
        out
    }

    /// The applied configuration has changed at this entry.
    pub(crate) fn config_changed(
        &mut self,
        view: &View<'_>,
        before: &Config,
        entry: EntryIndex,
    ) -> Vec<Effect> {
        let (config, member_list) = (view.applied_config, &view.node.member_list);
        self.is_config_new = true;
        self.farewell.config_changed(before, (entry, config));
        let mut former = before.identities();
        former.retain(|who| !config.contains(*who));
        // A joiner that has its rank is done; if it needs more, it asks again.
        self.joiners.retain(|who, _| {
            !former.contains(who) && config.rank_of(*who) == 0 && !self.farewell.wants_out(*who)
        });
        // No entry reaches those that are out of the member list too, so they are told.
        former.retain(|who| member_list.is_removed(who.node));
        let own = view.node.identity();
        let peers = former.iter().filter(|who| **who != own);
        let mut out: Vec<Effect> =
            peers.map(|who| Effect::Send(*who, PeerMessage::Removed)).collect();
        if !former.is_empty() {
            out.push(list_nodes(view));
        }
        if member_list.is_removed(own.node) && !config.contains(own) {
            out.extend(self.removed(view));
        }
        out
    }

    /// The configurations that are closer to the member list. The leader proposes them in this
    /// order, until the core accepts one.
    ///
    /// The ranks of voters are changed at once. A member that has no rank yet, or waits for the
    /// state, gets its rank by admission.
    pub(crate) fn next_configs(&mut self, view: &View<'_>) -> Vec<Vec<ConfigMember>> {
        let View { node, core, .. } = *view;
        if !view.is_leading() || !core.has_committed_in_term() || core.pending_config() {
            return Vec::new();
        }
        // Entries that are not applied yet may change the member list again.
        if view.applied_entry < core.commit() {
            return Vec::new();
        }
        let current = core.config().current.clone();
        let is_here = |who: Identity| who == node.identity() || node.is_linked(who);
        // A learner came to replace a silent incarnation of its node, and must itself be gone now
        // that the other incarnation is back.
        let overtaken = |learner: &ConfigMember| {
            let former = |other: &ConfigMember| {
                let other = other.identity;
                other.node == learner.identity.node && other != learner.identity && is_here(other)
            };
            learner.rank == 0 && current.iter().any(former)
        };
        let given_up = self.lost_newcomers(view, &current);
        let wanted = |member: &ConfigMember| {
            let rank = node.member_list.rank(member.identity.node)?;
            if overtaken(member) || given_up.contains(&member.identity) {
                return None;
            }
            let is_demoted = node.demotion.concerns(member.identity.node, node.now);
            let rank = if member.rank == 0 || is_demoted { 0 } else { rank };
            Some(ConfigMember { identity: member.identity, rank })
        };
        let members: Vec<ConfigMember> = current.iter().filter_map(wanted).collect();
        // Try all changes at once, then one by one: a change that has to wait for an absent node
        // must not hold up the others.
        let one_by_one = current.iter().filter(|member| wanted(member).as_ref() != Some(*member));
        let step = |changed: &ConfigMember| {
            let others = current.iter().filter(|member| *member != changed).cloned();
            others.chain(wanted(changed)).collect()
        };
        let steps = std::iter::once(members).chain(one_by_one.map(step));
        steps.filter(|it| *it != current && it.iter().any(|member| member.rank > 0)).collect()
    }

    /// Newcomers that went away before they got their rank. A last voter that wants to leave would
    /// wait for each of them; a newcomer that comes back asks again. A newcomer is kept as long as
    /// its image transfer could resume, since outside the configuration it would have to start
    /// over.
    ///
    /// The failed node of a pair counts as a newcomer too, so it stays a member for 10 s by
    /// default. A survivor that restarts with a torn write from that time waits for it, because it
    /// may have that write.
    fn lost_newcomers(&mut self, view: &View<'_>, current: &[ConfigMember]) -> Vec<Identity> {
        let View { node, core, .. } = *view;
        debug_assert!(view.is_leading(), "a {:?} gives up newcomers", core.role());
        let limit = node.settings.departed_after_ms.max(KEEP_MS);
        let newcomers = current.iter().filter(|member| {
            member.rank == 0
                && node.member_list.rank(member.identity.node).is_some_and(|rank| rank > 0)
        });
        newcomers
            .map(|member| member.identity)
            .filter(|who| *who != node.identity() && self.farewell.silent_for(node, *who) >= limit)
            .collect()
    }
}

/// The node list. A node that was removed from the member list stays in the list until it is
/// out of the configuration too: its vote may be needed for that, and it must be notified.
fn list_nodes(view: &View<'_>) -> Effect {
    let members = view.applied_config.identities();
    let mut nodes = view.node.listed();
    for (id, place) in (0..).map(NodeId).zip(&mut nodes) {
        if place.is_none() && members.iter().any(|member| member.node == id) {
            *place = Some(former_place(view, id));
        }
    }
    Effect::ListNodes(nodes)
}

/// The last known address of a removed node; empty if this node never knew one.
fn former_place(view: &View<'_>, id: NodeId) -> NodeInfo {
    let node = view.node;
    let place = id.0 as usize;
    if let Some(Some(told)) = node.told_nodes.get(place) {
        return NodeInfo { qrank: 0, ..told.clone() };
    }
    let known = node.settings.addresses.get(place).filter(|addr| !addr.is_empty());
    let mut first = view.genesis.members.iter().zip(&view.genesis.addresses);
    let first = first.find(|(member, _)| member.identity.node == id).map(|(_, addr)| addr);
    let addr = known.or(first).cloned().unwrap_or_default();
    NodeInfo { node_id: id, addr, qrank: 0 }
}
