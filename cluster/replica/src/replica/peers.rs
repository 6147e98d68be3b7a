//! What each peer's release can do, as its handshakes have said.
//!
//! Only this module decides what a node counts as while it cannot be asked. The record is not
//! stored, so after a restart this node has met nobody.
//!
//! | capability | a node that is down | never met | why |
//! | --- | --- | --- | --- |
//! | patches | lacks it | lacks it | a whole record does as well |
//! | schema features of 0.2 | lacks it | lacks it | their first use shuts older nodes out |
//! | key suffixes | lacks it | lacks it | the same, and SQL can do without |
//! | the level of 0.4 | lacks it | lacks it | it would refuse older guests after a suffix |
//! | leases, pairs | is as it was | lacks it until a grant | they must outlast a node's failure |
//! | emptyings | is as it was | lacks it | single deletes do as well, up to their limit |
//! | tentative claims | is as it was | lacks it | a claim in one step does as well |
//! | early autoids | is as it was | has it | there is no older form to fall back on |
//! | the default `now` | is as it was | has it, with a warning | it is used with a node down |
//! | claims, turns, qualified votes | is as it was | has it | only connected peers matter |
//! | reports of progress, receipts | is as it was | has it | the same |
//!
//! A node that is being removed counts as it was, and unless it was met only for patches.
//!
//! A node that comes back as an older release can therefore meet a write set or a grant that it
//! cannot read. It stops with `CorruptWindow` before it applies any of that.
//!
//! A connection may end before the runtime has looked at its handshake. Its last messages are then
//! answered as those of the oldest release, but the node is not reported as older for that.

use std::collections::BTreeMap;

use quorate_consensus::{Identity, NodeId};
use quorate_planted::plant;

use super::Replica;
use super::node::Node;
use crate::capabilities::{
    LEVEL_0_4, READS_AUTOIDS, READS_CLAIMS, READS_EMPTYINGS, READS_LEASES, READS_PATCHES,
    READS_QUALIFIED_VOTES, READS_TENTATIVE_CLAIMS, READS_TURNS, TELLS_PROGRESS,
};

/// The capabilities of the nodes that this process has met.
#[derive(Debug, Default)]
pub(crate) struct Peers {
    met: BTreeMap<NodeId, Peer>,
    /// The capabilities that any connection has lacked. It spares commits the search in `met`.
    ever_lacked: u64,
    /// A node, perhaps this one, that serves a guest without key suffixes.
    pub(super) host_of_older_guest: Option<NodeId>,
}

#[derive(Debug, Default)]
struct Peer {
    /// The capabilities in its last handshake that was seen.
    reads: Option<u64>,
    /// `reads` is that of its newest connection.
    is_current: bool,
    /// Its connected process. That may have no link yet, while a disk is suspect.
    connected: Option<Identity>,
}

impl Peers {
    pub(super) fn up(&mut self, peer: Identity, reads: Option<u64>) {
        let known = self.met.entry(peer.node).or_default();
        let is_current = reads.is_some();
        *known = Peer { reads: reads.or(known.reads), is_current, connected: Some(peer) };
        self.ever_lacked |= !reads.unwrap_or(0);
    }

    pub(super) fn down(&mut self, peer: Identity) {
        if let Some(known) = self.met.get_mut(&peer.node) {
            known.connected.take_if(|it| *it == peer);
        }
    }

    pub(super) fn reads_claims(&self, id: NodeId) -> bool {
        self.connection_has(id, READS_CLAIMS)
    }

    pub(super) fn reads_turns(&self, id: NodeId) -> bool {
        self.connection_has(id, READS_TURNS)
    }

    pub(super) fn reads_qualified_votes(&self, id: NodeId) -> bool {
        self.connection_has(id, READS_QUALIFIED_VOTES)
    }

    pub(super) fn tells_progress(&self, id: NodeId) -> bool {
        self.connection_has(id, TELLS_PROGRESS)
    }

    pub(super) fn gives_receipts(&self, id: NodeId) -> bool {
        self.connection_has(id, LEVEL_0_4)
    }

    pub(super) fn watches_own_progress(&self, id: NodeId) -> bool {
        self.had(id, LEVEL_0_4) == Some(true)
    }

    pub(super) fn knows_tentative_claims(&self, id: NodeId) -> bool {
        self.had(id, READS_TENTATIVE_CLAIMS) == Some(true)
    }

    fn connection_has(&self, id: NodeId, capability: u64) -> bool {
        let has = |peer: &Peer| peer.is_current && self.had(id, capability) == Some(true);
        self.ever_lacked & capability == 0 || self.met.get(&id).is_none_or(has)
    }

    /// The connected nodes that lack the capability.
    pub(super) fn connected_without(&self, capability: u64) -> impl Iterator<Item = NodeId> {
        self.met.keys().copied().filter(move |id| self.has(*id, capability) == Some(false))
    }

    /// Whether the node had the capability when it last said so; `None` if it never has.
    fn had(&self, id: NodeId, capability: u64) -> Option<bool> {
        Some(self.met.get(&id)?.reads? & capability != 0)
    }

    /// Whether the node has the capability; `None` while it is down.
    pub(super) fn has(&self, id: NodeId, capability: u64) -> Option<bool> {
        let peer = self.met.get(&id).filter(|it| it.is_current && it.connected.is_some())?;
        Some(peer.reads? & capability != 0)
    }
}

impl Replica {
    /// True if this node's write sets may carry only the changed bytes of a large record.
    pub fn may_send_patches(&self) -> bool {
        let mut nodes = self.node.others().chain(self.node.being_removed());
        nodes.all(|id| self.node.peers.has(id, READS_PATCHES) == Some(true))
    }

    /// True if this node's write sets may empty a class in one operation.
    pub fn may_send_emptyings(&self) -> bool {
        self.node.unmet().next().is_none() && self.node.last_seen_without(READS_EMPTYINGS).is_none()
    }

    /// True unless each node has shown this process that it runs 0.4 or later.
    pub fn may_have_node_before_0_4(&self) -> bool {
        self.node.unmet().next().is_some() || self.node.last_seen_without(LEVEL_0_4).is_some()
    }

    /// True if this node's write sets may reserve autoids.
    pub fn may_send_autoids(&self) -> bool {
        self.node.last_seen_without(READS_AUTOIDS).is_none()
    }
}

impl Node {
    /// A listed node that is, or may be, of a release without leases. `was_granted`: this process
    /// has applied a grant, so some leader has seen that all nodes know them.
    pub(super) fn peer_without_leases(&self, was_granted: bool) -> Option<NodeId> {
        plant!(self.settings, LeaseBesideOlderNode, return None);
        let knows = |peer: &Peer| peer.reads.is_some_and(|reads| reads & READS_LEASES != 0);
        let listed = self.others().find(|id| !self.peers.met.get(id).map_or(was_granted, knows));
        listed.or_else(|| self.last_seen_without(READS_LEASES))
    }

    /// A listed node that is linked, and lacks the capability.
    pub(super) fn linked_without(&self, capability: u64) -> Option<NodeId> {
        let mut linked = self.others().filter(|id| self.links.contains_key(id));
        linked.find(|id| self.peers.has(*id, capability) == Some(false))
    }

    /// The same, or else a listed node that is down: it may come back as an older release.
    pub(super) fn possibly_without(&self, capability: u64) -> Option<NodeId> {
        let away = || self.others().find(|id| !self.links.contains_key(id));
        self.linked_without(capability).or_else(away).or_else(|| self.last_seen_without(capability))
    }

    /// A node whose last handshake lacked the capability, even if it is down or being removed.
    pub(super) fn last_seen_without(&self, capability: u64) -> Option<NodeId> {
        if self.peers.ever_lacked & capability == 0 {
            return None;
        }
        let mut nodes = self.others().chain(self.being_removed());
        nodes.find(|id| self.peers.had(*id, capability) == Some(false))
    }

    /// The listed nodes whose release this process has never learned.
    pub(super) fn unmet(&self) -> impl Iterator<Item = NodeId> {
        self.others().filter(|id| self.peers.met.get(id).is_none_or(|peer| peer.reads.is_none()))
    }

    /// The nodes that have left the member list but not yet the configuration. They still apply the
    /// log, and their removal may need their votes.
    fn being_removed(&self) -> impl Iterator<Item = NodeId> {
        let told = self.told_nodes.iter().flatten().map(|info| info.node_id);
        told.filter(|id| *id != self.identity().node && self.member_list.is_removed(*id))
    }

    fn others(&self) -> impl Iterator<Item = NodeId> {
        self.member_list.iter().map(|(id, _)| id).filter(|id| *id != self.identity().node)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_handshake_that_was_not_seen_keeps_the_release_but_allows_no_newer_answer() {
        let (mut peers, peer) = (Peers::default(), Identity::new(1, 1));
        let answers = |peers: &Peers| {
            let id = peer.node;
            (peers.had(id, READS_TURNS), peers.has(id, READS_TURNS), peers.reads_turns(id))
        };
        assert_eq!(answers(&peers), (None, None, true));
        peers.up(peer, Some(0));
        assert_eq!(answers(&peers), (Some(false), Some(false), false));
        peers.up(peer, Some(READS_TURNS));
        peers.down(Identity::new(1, 2));
        assert_eq!(answers(&peers), (Some(true), Some(true), true));
        peers.down(peer);
        assert_eq!(answers(&peers), (Some(true), None, true));
        peers.up(peer, None);
        assert_eq!(answers(&peers), (Some(true), None, false));
    }
}
