//! A node of a pair loses its vote before its certificate is revoked. Otherwise the revocation
//! would cut the link between two voters, and the revoked one could win at the arbiter.
//!
//! The leader takes the vote by a joint change, which needs no arbiter. The member list keeps the
//! node's rank, so it gets its vote back by admission: with a valid certificate, or if no
//! revocation follows.

use quorate_consensus::{NodeId, Ticks};
use quorate_planted::plant;

use super::Replica;
use super::message::PeerMessage;

/// How long a node stays without its vote if its link does not end, ms. The revocation has to be
/// committed within this time.
const DEMOTED_MS: Ticks = 10_000;

/// The node that is to have no vote, and until when.
#[derive(Debug, Default)]
pub(super) struct Demotion(Option<(NodeId, Ticks)>);

impl Demotion {
    pub(super) fn begin(&mut self, demoted: NodeId, now: Ticks) {
        self.0 = Some((demoted, now + DEMOTED_MS));
    }

    pub(super) fn concerns(&self, id: NodeId, now: Ticks) -> bool {
        self.0.is_some_and(|(demoted, until)| demoted == id && now < until)
    }

    /// From now on the handshake decides whether the node comes back.
    pub(super) fn link_broke(&mut self, ends: [NodeId; 2]) {
        self.0.take_if(|(demoted, _)| ends.contains(demoted));
    }
}

impl Replica {
    /// Asks the leader to take the vote of a node of a pair. The caller repeats that until the
    /// status shows no rank for it. False if a connected voter is of a release that cannot do it.
    pub fn demote(&mut self, demoted: NodeId) -> bool {
        let node = &mut self.node;
        let voters = node.member_list.iter().filter(|(_, listed)| listed.rank > 0);
        let is_older = |id| node.links.contains_key(&id) && !node.peers.knows_tentative_claims(id);
        if voters.map(|(id, _)| id).any(is_older) {
            return false;
        }
        plant!(node.settings, RevokedNodeKeepsVote, return true);
        // Either node may lead, and this one may be a learner beside them.
        node.broadcast(&PeerMessage::Demote { node: demoted });
        node.demotion.begin(demoted, node.now);
        true
    }
}
