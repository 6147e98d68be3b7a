//! Carries out the effects of the membership, and applies changes of the member list.

use quorate_consensus::{EntryIndex, Identity, Input as CoreInput, Member as ConfigMember};

use super::super::api::Output;
use super::super::member_list::{MemberList, MemberListChange};
use super::super::membership::{Effect, Prospects};
use super::super::message::PeerMessage;
use super::super::node::{Ending, Node};
use super::super::window::Item;
use super::{Member, view};

impl Member {
    pub(super) fn obey_membership(
        &mut self,
        node: &mut Node,
        effects: impl IntoIterator<Item = Effect>,
    ) {
        for effect in effects {
            match effect {
                Effect::Send(to, message) => node.send(to, message),
                Effect::Broadcast(message) => node.broadcast(&message),
                Effect::Ask(request) => self.ask_without_id(node, request),
                Effect::Propose(members) => self.propose_config(node, members),
                Effect::LogDeparture(member) => {
                    // Refused only if this node no longer leads; the next leader then logs it.
                    let _ = self.take_mark(node, self.core.term(), &Item::Departed(member));
                }
                Effect::SendImage(to) => self.start_image(node, to),
                Effect::ListNodes(nodes) => {
                    node.told_nodes.clone_from(&nodes);
                    node.output(Output::Nodes(nodes));
                }
                Effect::Event(event) => node.event(event),
                Effect::Stay(why) => {
                    node.ending = Ending::No;
                    node.output(Output::EndRefused(why));
                }
                Effect::End(result) => self.end = Some(result),
            }
        }
    }

    pub(super) fn hear_of_leaving(
        &mut self,
        node: &mut Node,
        from: Identity,
        message: &PeerMessage,
    ) {
        let effects = self.membership.receive(&view!(self, node), from, message);
        self.obey_membership(node, effects);
    }

    pub(super) fn join_asked(&mut self, node: &mut Node, from: Identity, out_as_of: EntryIndex) {
        if self.membership.join_asked(&view!(self, node), from, out_as_of) {
            self.admit(node);
        }
    }

    /// The leader admits the joiners, and brings the configuration into line with the member list.
    pub(super) fn admit(&mut self, node: &mut Node) {
        // A state that may be wrong must get no new supporters.
        let disputed = self.digests.is_disputed();
        if !self.is_leading() || !self.core.has_committed_in_term() || disputed {
            return;
        }
        if self.leases.may_have_unknown(node.now) {
            return;
        }
        for joiner in self.membership.joiners() {
            let effect = self.membership.admit(&view!(self, node), joiner);
            self.obey_membership(node, effect);
        }
        let before = self.core.last();
        for members in self.membership.next_configs(&view!(self, node)) {
            self.propose_config(node, members);
            if self.core.last() != before || !self.is_leading() {
                return;
            }
        }
    }

    fn propose_config(&mut self, node: &mut Node, mut members: Vec<ConfigMember>) {
        debug_assert!(!members.is_empty(), "an empty configuration is proposed");
        members.sort_by_key(|member| member.identity);
        self.drive(node, CoreInput::ProposeConfig { members });
    }

    /// Applies a logged change of the member list. The leader checked it against the member list
    /// after all earlier entries, so it is valid here too. An invalid change has no effect on any
    /// node.
    pub(super) fn change_member_list(&mut self, node: &mut Node, change: &MemberListChange) {
        let before = node.member_list.clone();
        if node.member_list.apply(change).is_ok() {
            self.announced.are_members_current = false;
            let effects = self.membership.member_list_changed(&view!(self, node), &before);
            self.obey_membership(node, effects);
        }
    }

    /// Takes the member list from an image.
    pub(super) fn adopt_member_list(&mut self, node: &mut Node, member_list: MemberList) {
        let before = std::mem::replace(&mut node.member_list, member_list);
        self.announced.are_members_current = false;
        let effects = self.membership.member_list_changed(&view!(self, node), &before);
        self.obey_membership(node, effects);
    }

    /// True if the sender was taken out of the cluster; it is told so.
    pub(super) fn turned_away(&self, node: &mut Node, from: Identity) -> bool {
        let removed = node.member_list.is_removed(from.node) && !self.applied_config.contains(from);
        if removed {
            node.send(from, PeerMessage::Removed);
        }
        removed
    }

    /// The node was asked to end. Takes the first step at once, after the requests that came
    /// earlier.
    pub(in super::super) fn begin_end(&mut self, node: &mut Node) {
        debug_assert_ne!(node.ending, Ending::No, "the end was not asked for");
        self.close_window_if_due(node);
        self.say_farewell(node);
    }

    pub(super) fn say_farewell(&mut self, node: &mut Node) {
        let effects = self.membership.say_farewell(&view!(self, node));
        self.obey_membership(node, effects);
        let effects = self.membership.write_off_silent(&view!(self, node));
        self.obey_membership(node, effects);
    }

    pub(super) fn finish(&mut self, node: &mut Node) {
        if node.ending == Ending::No {
            return;
        }
        let prospects = Prospects {
            is_led: self.may_commit(node) && self.core.leader().is_some(),
            unable_since: self.unable_since,
            is_helping: self.transfers.is_helping(node) || self.oldest_wanted_entry(node).is_some(),
        };
        let effects = self.membership.finish(&view!(self, node), prospects);
        self.obey_membership(node, effects);
    }

    pub(in super::super) fn wants_rank(&self, node: &Node) -> bool {
        self.membership.wants_rank(&self.view(node))
    }

    /// True until the log records that this node is back.
    pub(in super::super) fn has_returned(&self, node: &Node) -> bool {
        node.ending == Ending::No && self.membership.farewell().has(node.identity())
    }
}
