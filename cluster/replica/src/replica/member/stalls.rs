//! Feeds the measure of progress (`stalls`), and acts on it outside of pairs and leases.

use quorate_consensus::{EntryIndex, Identity, Ticks};

use super::super::message::PeerMessage;
use super::super::node::Node;
use super::Member;
use crate::logging::warn;

/// How old the applied state is, by the commits that this node has heard of.
#[derive(Debug)]
pub(super) struct Lag {
    /// All that was known to be committed at this time is applied.
    current_at: Ticks,
    /// The same becomes true of this time once this entry is applied.
    next: (Ticks, EntryIndex),
}

impl Lag {
    pub(super) fn new(now: Ticks) -> Self {
        Self { current_at: now, next: (now, EntryIndex(0)) }
    }

    fn look(&mut self, now: Ticks, applied: EntryIndex, known: EntryIndex) {
        if applied >= self.next.1 {
            self.current_at = if applied >= known { now } else { self.next.0 };
            self.next = (now, known);
        }
    }
}

impl Member {
    pub(super) fn look_at_stalls(&mut self, node: &mut Node) {
        let changes_stand = self.stalls.look(node, &self.core);
        self.lag.look(node.now, self.applied_entry, self.core.known_commit());
        self.exchange_receipts(node);
        self.look_at_slowness(node);
        if !changes_stand {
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

    pub(in super::super) fn lag_ms(&self, now: Ticks) -> Ticks {
        if self.applied_entry >= self.core.known_commit() { 0 } else { now - self.lag.current_at }
    }

    pub(in super::super) fn note_arriving(&mut self, peer: Identity) {
        if self.core.leader() == Some(peer) {
            self.stalls.excuse_entries();
        }
    }

    pub(in super::super) fn note_encoding(&mut self, node: &mut Node, peer: Identity) {
        if self.core.leader() == Some(peer) {
            return self.stalls.excuse_requests();
        }
        self.stalls.excuse(peer);
        node.send(peer, PeerMessage::Encoding);
    }

    /// A follower asks for a receipt. A leader gives one unasked while a long request arrives,
    /// since the question waits behind that.
    fn exchange_receipts(&mut self, node: &mut Node) {
        let Some(leader) = self.core.leader() else { return };
        if !self.is_leading() {
            if self.stalls.takes_turn_to_ask(node.now) {
                node.send(leader, PeerMessage::AskReceipt);
            }
            return;
        }
        let mut senders = Vec::new();
        for link in node.links.values_mut() {
            senders.extend(std::mem::take(&mut link.is_arriving).then_some(link.identity));
        }
        quorate_planted::plant!(node.settings, SlowRequestIsStall, senders.clear());
        for sender in senders {
            self.give_receipt(node, sender);
        }
    }

    fn give_receipt(&self, node: &mut Node, to: Identity) {
        if self.is_leading() && self.view(node).own_stall().is_none() {
            node.send(to, PeerMessage::Receipt);
        }
    }

    /// Takes a message about how fast a peer, or this node's requests, get on.
    pub(super) fn hear_pace(&mut self, node: &mut Node, from: Identity, message: &PeerMessage) {
        match *message {
            PeerMessage::Working => self.told_working(node, from),
            PeerMessage::Encoding => self.note_arriving(from),
            PeerMessage::AskReceipt => self.give_receipt(node, from),
            PeerMessage::Receipt if self.core.leader() == Some(from) => self.stalls.note_receipt(),
            PeerMessage::Slowness(report) => self.hear_slowness(node, from, report),
            _ => {}
        }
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
