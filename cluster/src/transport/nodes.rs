//! The node list that the transport dials and accepts by, and changes to that list.
//!
//! The list belongs to the cluster: nodes are added and removed, and addresses change. The rules:
//!
//! * a link that is up stays up when its node's address changes; the next link uses the new
//!   address;
//! * a removed node is sent its queued messages, then its link ends, and it is refused from then
//!   on;
//! * an id beyond the list is refused, unless the caller belongs to this node's cluster, or belongs
//!   to some cluster while this node has no list from a cluster. Such a caller may have been added
//!   while this node was away. It may even be the leader, and then no other node would announce it.

use std::cmp::Ordering;

use mio::Token;
use quorate_consensus::{Identity, NodeId, Ticks};
use tracing::{debug, error, info, warn};

use super::connection::{Connection, Ended, Heard};
use super::link::{Link, Place};
use super::state::State;
use super::trouble::Trouble;
use super::{LinkEvent, Transport};
use crate::epoch::Epoch;
use crate::error::RejectReason;
use crate::limits::NODE_IDS_MAX;
use crate::replica::Provenance;
use crate::wire::{Card, FrameWriter, Kind};

/// How soon after one claim of a node's id the next is reported, ms.
const CLAIM_PAUSE_MS: Ticks = 1_000;

/// A second process's claim to the id of a live node.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Claim {
    /// The claiming process.
    nonce: u128,
    /// When that process was first refused.
    since: Ticks,
    /// Whether, and when, a claim was reported last.
    told: bool,
    told_at: Option<Ticks>,
}

impl Claim {
    /// Records a refused claim, and returns true if it should be reported. That is the case once
    /// the id's holder was heard after the claimant's first refusal: then both processes are alive,
    /// and the holder is not just a stale connection of the claimant's predecessor.
    fn refused(&mut self, nonce: u128, now: Ticks, heard: Ticks) -> bool {
        if self.nonce != nonce {
            *self = Self { nonce, since: now, told: false, ..*self };
        }
        let paused = self.told_at.is_none_or(|told_at| now >= told_at + CLAIM_PAUSE_MS);
        if self.told || !paused || heard <= self.since {
            return false;
        }
        self.told = true;
        self.told_at = Some(now);
        true
    }
}

impl Transport {
    /// From now on the cluster consists of these nodes. This node's own entry is ignored: the node
    /// keeps listening at its present address.
    pub(crate) fn set_nodes(&mut self, nodes: Vec<Place>) {
        let count = nodes.len() as u32;
        let own = self.settings.card.identity.node;
        self.settings.card.node_count = count;
        self.has_member_list = true;
        self.has_earlier_list = false;
        for (node, place) in (0..).map(NodeId).zip(nodes) {
            self.ensure_link(node);
            if node == own {
                continue;
            }
            if self.links[node.0 as usize].place == place {
                continue;
            }
            info!(node = node.0, ?place, "the node list changed");
            let removed = place == Place::Removed;
            self.links[node.0 as usize].move_to(place, self.now);
            let link = &self.links[node.0 as usize];
            if removed {
                self.part_with(node);
            } else if !link.up && link.dials && !link.is_idle() {
                self.break_link(node, &Ended::Moved); // it was dialled at the old address
            }
        }
        for node in (count..self.links.len() as u32).map(NodeId) {
            self.links[node.0 as usize].move_to(Place::Unlisted, self.now);
        }
        self.assert_invariants();
    }

    /// From now on the node belongs to this cluster and epoch, or with 0 to none: frames and
    /// handshakes say so. Links of another cluster or epoch end.
    pub(crate) fn stamp(&mut self, cluster_id: u128, epoch: Epoch) {
        let card = &mut self.settings.card;
        let before = (card.cluster_id, card.epoch);
        (card.cluster_id, card.epoch) = (cluster_id, epoch);
        if before.0 == 0 || before == (cluster_id, epoch) {
            return;
        }
        self.has_member_list = false; // the list belonged to the previous cluster or epoch
        self.has_earlier_list = true;
        self.break_all_links();
    }

    /// The last refusal in a handshake with `node`, while that node is not connected.
    pub(crate) fn refusal(&self, node: NodeId) -> Option<RejectReason> {
        self.links.get(node.0 as usize).and_then(|link| link.refusal)
    }

    /// Why a node is not connected, as far as this one can tell; `None` if it is.
    pub(crate) fn trouble(&self, node: NodeId) -> Option<Trouble> {
        let link = self.links.get(node.0 as usize).filter(|link| !link.up)?;
        if link.dials {
            return link.failure.clone();
        }
        let listener = self.listener.to_string();
        let any_host = listener.strip_prefix("0.0.0.0:").or(listener.strip_prefix("[::]:"));
        let port = any_host.map(|port| format!("this node's port {port}"));
        Some(Trouble::not_dialled(port.unwrap_or(listener), self.stranger.as_ref()))
    }

    /// From now on this node is another incarnation: all links are made anew.
    pub(crate) fn reborn(&mut self, identity: Identity) {
        assert_eq!(identity.node, self.settings.card.identity.node, "a node keeps its id");
        self.settings.card.identity = identity;
        self.relink();
    }

    /// Sets the provenance that handshakes carry: the state that this node started with.
    pub(crate) fn say(&mut self, provenance: Provenance) {
        self.provenance = provenance;
    }

    /// The provenance from the last handshake of `node`.
    pub(crate) fn provenance(&self, node: NodeId) -> Option<Provenance> {
        self.links.get(node.0 as usize)?.provenance
    }

    /// Sets the size limit of this node's segment that handshakes carry, bytes.
    pub(crate) fn say_segment(&mut self, segment_bytes: u64) {
        self.segment_bytes = segment_bytes;
    }

    /// The segment limit from the last handshake of `node`; 0 if it sent none, `None` if it never
    /// connected.
    pub(crate) fn segment_bytes(&self, node: NodeId) -> Option<u64> {
        self.links.get(node.0 as usize)?.segment_bytes
    }

    /// The capabilities from a node's handshake; 0 while it is not connected.
    pub(crate) fn reads(&self, node: NodeId) -> u64 {
        let link = self.links.get(node.0 as usize).filter(|link| link.up);
        let token = link.and_then(|link| link.tokens[0]);
        token.map_or(0, |token| self.connections[&token].reads)
    }

    /// Closes all links, so that they are made anew. Callers that received a welcome and have not
    /// confirmed it must dial again too.
    pub(crate) fn relink(&mut self) {
        let told = |connection: &&Connection| matches!(connection.state, State::AwaitProof(_));
        let told = self.connections.values().filter(told).map(|connection| connection.token);
        for token in told.collect::<Vec<Token>>() {
            self.end(token, &Ended::OtherLife);
        }
        self.break_all_links();
    }

    fn break_all_links(&mut self) {
        for node in (0..self.links.len() as u32).map(NodeId) {
            if !self.links[node.0 as usize].is_idle() {
                self.break_link(node, &Ended::OtherLife);
            }
        }
        self.assert_invariants();
    }

    /// Grows the table of links to include `node`.
    pub(super) fn ensure_link(&mut self, node: NodeId) {
        let own = self.settings.card.identity.node.0;
        let now = self.now;
        while self.links.len() <= node.0 as usize {
            let dials = (self.links.len() as u32) < own;
            self.links.push(Link::new(dials, now));
        }
    }

    /// Makes no link to the nodes of this cluster and epoch, from which this node was removed. It
    /// still dials them, since one of them may be in a newer epoch by now.
    pub(crate) fn shun(&mut self, stamp: (u128, Epoch)) {
        self.shunned = Some(stamp);
    }

    pub(super) fn shuns(&self, theirs: &Card) -> bool {
        self.shunned == Some((theirs.cluster_id, theirs.epoch))
    }

    /// Checks a caller against the node list.
    pub(super) fn judge_place(&self, theirs: &Card) -> Result<(), RejectReason> {
        let ours = &self.settings.card;
        let node = theirs.identity.node;
        let place = self.links.get(node.0 as usize).map(|link| &link.place);
        match place.unwrap_or(&Place::Unlisted) {
            // The list is that of an earlier epoch, and the caller may belong to the present one.
            // It would remember a removal, so it gets a refusal that is not final.
            Place::Removed if theirs.cluster_id != 0 && self.has_earlier_list => {
                return Err(RejectReason::ShuttingDown);
            }
            Place::Removed => return Err(RejectReason::Removed),
            Place::At(_) => {}
            Place::Unlisted => {
                let same = theirs.cluster_id == ours.cluster_id;
                let may_know_more = theirs.cluster_id != 0 && (same || !self.has_member_list);
                if !may_know_more || node.0 as usize >= NODE_IDS_MAX {
                    return Err(RejectReason::UnknownNode { nodes: ours.node_count });
                }
            }
        }
        // Nodes that form a cluster must agree on its size. A member already has the cluster's
        // list.
        let blank = theirs.cluster_id == 0 && ours.cluster_id == 0;
        if blank && theirs.node_count != ours.node_count {
            return Err(RejectReason::NodesDiffer { nodes: ours.node_count });
        }
        Ok(())
    }

    /// Whether the other side's cluster and epoch allow a link. A greater epoch is reported: the
    /// cluster was formed again without this node.
    pub(super) fn judge_cluster(&mut self, theirs: &Card) -> Result<(), RejectReason> {
        let Card { cluster_id, epoch, .. } = self.settings.card;
        if theirs.cluster_id == 0 || cluster_id == 0 {
            return Ok(());
        }
        if theirs.cluster_id != cluster_id {
            return Err(RejectReason::OtherCluster { cluster_id });
        }
        if theirs.epoch == epoch {
            return Ok(());
        }
        let is_newer = self.settings.card.epoch.compare(theirs.epoch) == Some(Ordering::Less);
        if !is_newer || self.has_asked_back(theirs.identity.node) {
            self.note_epoch(theirs.identity.node, theirs.epoch);
        }
        match epoch.compare(theirs.epoch) {
            Some(_) => Err(RejectReason::OtherEpoch { epoch }),
            None => Err(RejectReason::ForkedEpoch { epoch }),
        }
    }

    /// Handles the news that a node of this cluster is in another epoch.
    pub(super) fn note_epoch(&mut self, node: NodeId, theirs: Epoch) {
        let Card { cluster_id, epoch: ours, .. } = self.settings.card;
        if cluster_id == 0 {
            return;
        }
        let is_removed =
            self.links.get(node.0 as usize).is_some_and(|it| it.place == Place::Removed);
        match ours.compare(theirs) {
            Some(Ordering::Less) if is_removed => {
                if self.stranger_log.allows(self.now) {
                    error!(
                        node = node.0, %theirs, %ours,
                        "the cluster has split: it was recovered from a node that this side has \
                         removed. Stop one of the two sides"
                    );
                }
            }
            Some(Ordering::Less) => {
                warn!(
                    node = node.0, %theirs, %ours,
                    "the cluster was recovered without this node and has a newer epoch"
                );
                self.events.push_back(LinkEvent::NewerEpoch { node, epoch: theirs });
            }
            Some(_) => {}
            None => error!(
                node = node.0, %theirs, %ours,
                "the cluster has split: it was recovered twice, from different survivors. Stop one \
                 half and restart its nodes with empty data directories. This loses all commits \
                 that only that half has"
            ),
        }
    }

    /// A process that claims the id of a connected node was refused.
    pub(super) fn note_claim(&mut self, node: NodeId, nonce: u128, heard: Ticks) {
        let link = &mut self.links[node.0 as usize];
        if !link.claim.refused(nonce, self.now, heard) {
            return;
        }
        warn!(
            node = node.0,
            "another process is using the id of a connected node. Stop one of the two"
        );
        self.events.push_back(LinkEvent::Duplicate { node });
        // Notify the id's holder too.
        let token = link.tokens[0].filter(|_| link.up);
        if let Some(token) = token {
            self.queue(token, Kind::Duplicate, FrameWriter::new());
        }
    }

    /// A process claims this node's own id.
    pub(super) fn note_own_claim(&mut self, nonce: u128) {
        let own = self.settings.card.identity.node;
        // This node is certainly alive right now.
        if self.own_claim.refused(nonce, self.now, Ticks::MAX) {
            warn!("another process is using the id of this node. Stop one of the two");
            self.events.push_back(LinkEvent::Duplicate { node: own });
        }
    }

    /// Ends a link after its queues are sent, so that the other side reads the last messages.
    fn part_with(&mut self, node: NodeId) {
        // Send everything before any connection closes: the other side ends the whole link as soon
        // as it sees one connection end.
        for token in self.links[node.0 as usize].tokens.into_iter().flatten() {
            self.write(token);
        }
        let link = &mut self.links[node.0 as usize];
        let down = link.peer.filter(|_| link.up);
        for token in link.reset(self.now, self.settings.connect_interval_ms).into_iter().flatten() {
            let connection = self.connections.get_mut(&token).expect("a link's tokens are alive");
            if !connection.state.is_open() {
                self.close(token);
                continue;
            }
            connection.state = State::Parting;
            connection.born = self.now;
            connection.finish();
            self.unread.push_back(token);
        }
        if let Some((identity, _)) = down {
            info!(node = node.0, ?identity, "disconnected from a removed node");
            self.events.push_back(LinkEvent::Down(identity));
        }
    }

    /// The other side closed one connection of a link in an orderly way. Its earlier messages on
    /// the link's other connections have arrived, and are still handled. Returns `Part` if that
    /// needs another iteration.
    pub(super) fn read_last_words(&mut self, closed: Token) -> Heard {
        let route = self.connections.get(&closed).and_then(|connection| connection.state.route());
        let link = route.map(|route| &self.links[route.node.0 as usize]);
        let Some(link) = link.filter(|link| link.up) else { return Heard::All };
        let mut all = Heard::All;
        for token in link.tokens.into_iter().flatten().filter(|token| *token != closed) {
            let iteration_bytes = self.settings.iteration_bytes;
            let (mut left, mut payload_left) = (iteration_bytes, iteration_bytes);
            let mut heard = self.take_apart(token, &mut payload_left);
            while heard == Heard::All && left > 0 {
                let connection = self.connections.get_mut(&token).expect("alive, as just seen");
                match connection.read(&mut self.scratch, self.now) {
                    Ok(count) if count > 0 => left = left.saturating_sub(count),
                    _ => break,
                }
                heard = self.take_apart(token, &mut payload_left);
            }
            let is_decoding = self.connections.get(&token).is_some_and(|it| it.decoding.is_some());
            if heard == Heard::Part || is_decoding {
                all = Heard::Part;
            }
        }
        all
    }

    /// Continues to close a connection: sends its queue and discards its input.
    pub(super) fn part(&mut self, token: Token) {
        let Some(connection) = self.connections.get_mut(&token) else { return };
        self.unwritten.retain(|other| *other != token); // `unread` gives it its turns from now on
        match connection.discard(&mut self.scratch, self.settings.iteration_bytes, self.now) {
            Ok(Heard::Part) => self.unread.push_back(token),
            Ok(_) => {}
            Err(ended) => {
                debug!(%ended, "parted");
                self.close(token);
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_claim_is_reported_once_both_processes_are_known_to_live() {
        let mut claim = Claim::default();
        // A process that has just died was heard shortly before its successor called.
        assert!(!claim.refused(1, 1_000, 900));
        assert!(!claim.refused(1, 1_200, 900));
        // The holder is heard again, so there are two processes.
        assert!(claim.refused(1, 1_400, 1_300));
        assert!(!claim.refused(1, 5_000, 4_900), "once a process");
        // Two claimants take turns: at most one report per second.
        assert!(!claim.refused(2, 5_100, 5_099));
        assert!(claim.refused(2, 5_200, 5_150));
        assert!(!claim.refused(1, 5_300, 5_250));
        assert!(!claim.refused(1, 5_400, 5_350));
        assert!(claim.refused(1, 6_200, 6_150));
    }
}
