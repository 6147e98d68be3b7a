//! A node of a pair loses its vote before its certificate is revoked. Otherwise the revocation
//! would cut the link between two voters, and the revoked one could win at the arbiter.
//!
//! Only the configuration changes, and the member list keeps the node's rank. So the node gets its
//! vote back by admission: when it returns with a valid certificate, or if no revocation follows.

use quorate_consensus::{NodeId, Ticks};
use quorate_planted::plant;

use super::super::message::PeerMessage;
use super::super::node::Node;
use super::super::{Replica, Stage};

/// How long a node stays without its vote if its link does not end, ms. The revocation has to be
/// committed within this time.
const DEMOTED_MS: Ticks = 10_000;

/// The node that is to have no vote, and until when.
#[derive(Debug, Default)]
pub(super) struct Demotion {
    demoted: Option<(NodeId, Ticks)>,
    is_own: bool,
}

impl Demotion {
    pub(super) fn begin(&mut self, node: &Node, demoted: NodeId) {
        plant!(node.settings, RevokedNodeKeepsVote, return);
        self.is_own = demoted == node.identity().node;
        self.demoted = Some((demoted, node.now + DEMOTED_MS));
    }

    pub(super) fn concerns(&self, id: NodeId, now: Ticks) -> bool {
        self.demoted.is_some_and(|(demoted, until)| demoted == id && now < until)
    }

    /// From now on the handshake decides whether the node comes back.
    pub(super) fn link_broke(&mut self, peer: NodeId) {
        self.demoted.take_if(|(demoted, _)| *demoted == peer || self.is_own);
    }
}

impl Replica {
    /// Asks the leader to take a node's vote. The caller repeats that until the status shows no
    /// rank for the node. False if a connected node is of a release that cannot do it.
    pub fn demote(&mut self, demoted: NodeId) -> bool {
        let Stage::Member(member) = &mut self.stage else { return false };
        let node = &mut self.node;
        if !node.links.keys().all(|id| node.peers.knows_tentative_claims(*id)) {
            return false;
        }
        let message = PeerMessage::Demote { node: demoted };
        node.broadcast(&message);
        member.hear_of_leaving(node, node.identity(), &message);
        true
    }
}
