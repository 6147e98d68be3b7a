//! Joining: a node without the cluster's state asks for it, and receives an image.
//!
//! The node repeats its request until an image is installed, which makes it a member. Until then it
//! has no consensus core, so it never votes or acknowledges. The leader's side is in
//! `membership/admission` and `member/transfer`.
//!
//! A joining node can become blank again. Otherwise an epoch that lost its only survivor would hold
//! the node for ever. This is safe, because a joining node has acknowledged nothing.

use quorate_consensus::{EntryIndex, Identity, Ticks};
use quorate_engine::{EvolveError, Index};
use quorate_planted::plant;

use super::api::Output;
use super::lineage::Verdict;
use super::member::{Beginning, Member, ReceivedImage, Receiving, receive_piece};
use super::message::{DeclineReason, Genesis, ImageHead, PeerMessage, Standing};
use super::node::Node;
use super::{Replica, Stage};
use crate::epoch::Epoch;
use crate::error::ClusterError;
use crate::event::ClusterEvent;

/// A node that asked a running cluster for its state.
pub(super) struct Joining {
    pub(super) genesis: Genesis,
    /// The leader said that the member list does not list this node.
    pub(super) unlisted: bool,
    pub(super) receiving: Option<Receiving>,
    last_asked: Ticks,
    /// When a member of that cluster, in this node's epoch, was linked last.
    last_member: Ticks,
}

/// How often a joining node repeats its request, ms.
const JOIN_INTERVAL_MS: Ticks = 50;

impl Joining {
    fn new(genesis: Genesis, now: Ticks) -> Self {
        Self { genesis, unlisted: false, receiving: None, last_asked: now, last_member: now }
    }

    /// When the node repeats its request.
    pub(super) fn next_request(&self) -> Ticks {
        self.last_asked + JOIN_INTERVAL_MS
    }

    /// Discards a partly received image if its sender stays away.
    fn look_at_receiving(&mut self, node: &Node) {
        let Some(receiving) = &mut self.receiving else { return };
        let linked = node.is_linked(receiving.from());
        if receiving.is_given_up(node.now, linked) {
            self.receiving = None;
        }
    }

    /// True if no member that could send the state has been linked for a long time.
    fn is_deserted(&mut self, node: &Node) -> bool {
        let is_member = |standing: &Option<Standing>| match standing {
            Some(Standing::Member(genesis, epoch)) => {
                genesis.cluster_id == self.genesis.cluster_id && *epoch == node.epoch
            }
            _ => false,
        };
        if self.receiving.is_some() || node.links.values().any(|link| is_member(&link.standing)) {
            self.last_member = node.now;
        }
        node.now >= self.last_member + node.settings.departed_after_ms
    }

    pub(super) fn assert_invariants(&self, node: &Node) {
        debug_assert!(self.last_asked <= node.now, "asked at {}, in the future", self.last_asked);
        if let Some(receiving) = &self.receiving {
            receiving.assert_invariants();
        }
    }
}

impl Replica {
    /// Asks the cluster with this genesis for its state.
    pub(super) fn join(&mut self, genesis: Genesis, epoch: Epoch) {
        let cluster_id = genesis.cluster_id;
        self.node.epoch = epoch;
        self.node.output(Output::Stamp { cluster_id, epoch });
        self.node.event(ClusterEvent::Joining);
        self.node.broadcast(&PeerMessage::Standing(Standing::Joining { cluster_id }));
        self.node.broadcast(&PeerMessage::Join { out_as_of: EntryIndex(0) });
        self.stage = Stage::Joining(Box::new(Joining::new(genesis, self.node.now)));
    }

    /// Repeats the request to join, or gives up on a deserted cluster.
    pub(super) fn tick_joining(&mut self) {
        let Stage::Joining(joining) = &mut self.stage else { return };
        if self.node.now < joining.next_request() {
            return;
        }
        joining.last_asked = self.node.now;
        joining.look_at_receiving(&self.node);
        // A reborn node still holds the state that it gave up, so it cannot become blank.
        if self.rebirths == 0 && joining.is_deserted(&self.node) {
            return self.be_blank();
        }
        self.node.broadcast(&PeerMessage::Join { out_as_of: EntryIndex(0) });
    }

    pub(super) fn receive_joining(&mut self, from: Identity, message: PeerMessage) {
        let Stage::Joining(joining) = &mut self.stage else { return };
        let piece = match message {
            PeerMessage::Image(piece) => piece,
            PeerMessage::AskImage { image } => {
                let pieces = joining.receiving.as_ref().map_or(0, |r| r.pieces_of(from, image));
                return self.node.send(from, PeerMessage::Received { image, pieces });
            }
            PeerMessage::Declined { reason: DeclineReason::NotListed } => {
                joining.unlisted = true;
                return;
            }
            PeerMessage::Removed => return self.end(Err(ClusterError::Removed)),
            _ => return,
        };
        let epoch = self.node.epoch;
        let is_other = |head: &ImageHead| head.genesis != joining.genesis || head.epoch != epoch;
        if piece.head.as_deref().is_some_and(is_other) {
            return;
        }
        if let Some(head) = &piece.head {
            self.node.take_name_of(&head.lineage.dictionary);
        }
        let judge = |head: &ImageHead| head.lineage.judge(&self.node.brought);
        if let Some(Verdict::Refused(diff)) = piece.head.as_deref().map(judge) {
            return self.end(Err(ClusterError::Schema(EvolveError::Refused(diff))));
        }
        let received = receive_piece(&mut self.node, &mut joining.receiving, from, piece);
        let installed = received.and_then(|image| {
            let Some(ReceivedImage { from, id, head, built }) = image else { return Ok(None) };
            self.node.applier.adopt_built(built).map(|_| Some((from, id.last, head)))
        });
        match installed {
            Ok(None) => {}
            Ok(Some((from, last, head))) => self.become_member(from, last, head),
            // The leader is behind with applying. It asks what has arrived, and begins a newer one.
            Err(quorate_engine::ImageError::Older { .. }) => {}
            Err(error) => self.end(Err(ClusterError::Image(error))),
        }
    }

    fn become_member(&mut self, from: Identity, last: EntryIndex, head: ImageHead) {
        debug_assert_eq!(head.epoch, self.node.epoch, "an image of another epoch was installed");
        let ImageHead {
            last_term,
            config,
            genesis,
            stopped,
            member_list,
            time_ms,
            lineage,
            holders,
            ..
        } = head;
        self.node.logged_time_ms = time_ms;
        self.node.lineage = lineage;
        self.node.counters.images_installed += 1;
        plant!(self.node.settings, HoldersLostInImage, holders = Default::default());
        let stored = None;
        let is_origin = false;
        let beginning = Beginning {
            genesis,
            last,
            last_term,
            config,
            stopped,
            member_list,
            holders,
            is_origin,
            stored,
        };
        let mut member = Member::new(&mut self.node, beginning);
        member.promise(&mut self.node, from, PeerMessage::Installed { last });
        self.stage = Stage::Member(Box::new(member));
    }

    /// The cluster that this node asked to join is gone or unreachable, and the node holds none of
    /// its state. So it may look for another cluster, or the same one again. It was never a voter
    /// there: that takes an image.
    fn be_blank(&mut self) {
        assert_eq!(self.node.applier.applied(), Index(0), "a node with state is not blank");
        self.node.epoch = Epoch::default();
        self.node.output(Output::Stamp { cluster_id: 0, epoch: Epoch::default() });
        self.stage = Stage::Blank(Box::default());
        self.node.broadcast(&PeerMessage::Standing(self.standing()));
    }
}
