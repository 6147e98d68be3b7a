//! Feeds the measure of progress (`stalls`), and acts on it outside of pairs and leases.

use quorate_consensus::Identity;

use super::super::message::PeerMessage;
use super::super::node::Node;
use super::Member;
use crate::logging::warn;

impl Member {
    pub(super) fn look_at_stalls(&mut self, node: &mut Node) {
        if !self.stalls.look(node, &self.core) {
            return;
        }
        if self.stalls.stands_back() {
            warn!(
                node = node.identity().node.0,
                "this node gives up the lead, because its heartbeats arrive and its log entries do \
                 not. Check its network for a wrong MTU or a filter"
            );
        }
        self.veto(node, node.vetoed || node.rollback.is_suspect());
    }

    pub(in super::super) fn excuse(&mut self, peer: Identity) {
        self.stalls.excuse(peer);
    }

    /// Tells the leader why this node acknowledges no further entry yet, if it has a good reason.
    /// A disk that hangs is reported in its own way.
    pub(super) fn tell_of_progress(&mut self, node: &mut Node, leader: Identity) {
        let link = node.links.get_mut(&leader.node);
        let is_arriving = link.is_some_and(|link| std::mem::take(&mut link.is_arriving));
        quorate_planted::plant!(node.settings, SlowEntryIsStall, is_arriving = false);
        if is_arriving || self.core.is_far_ahead_of_disk() || self.is_behind_with_work(node) {
            node.send(leader, PeerMessage::Working);
        }
    }
}
