//! Carries out the decisions of a pair with an arbiter.

use quorate_consensus::{Identity, Ticks};
use quorate_engine::message::Message;

use super::super::api::NEVER;
use super::super::message::{PairReport, PeerMessage};
use super::super::node::Node;
use super::super::pair::{self, Effect};
use super::{Member, view};
use crate::health::ArbiterStatus;

impl Member {
    /// Runs at the end of each iteration.
    pub(super) fn attend_pair(&mut self, node: &mut Node) {
        if !pair::is_paired(node, &self.core) {
            if let Some(report) = self.pairing.end(node) {
                node.broadcast(&PeerMessage::Pair(report));
            }
            return;
        }
        self.pairing.look(&view!(self, node));
        node.register.note_lateness(node.now);
        self.look_at_hold(node);
        let claims = self.pairing.claims(&self.view(node));
        if let Some(input) = pair::next_input(&self.view(node), claims) {
            self.drive(node, input);
        }
        for effect in self.pairing.settle(&view!(self, node), claims) {
            match effect {
                Effect::AskArbiter(new) => node.ask_arbiter(self.genesis.cluster_id, new),
                Effect::ProbeArbiter => node.probe_arbiter(self.genesis.cluster_id),
                Effect::Report(peer, report) => {
                    let link = node.links.entry(peer.node);
                    link.and_modify(|link| link.pair.note_told(report, node.now));
                    node.send(peer, PeerMessage::Pair(report));
                }
            }
        }
    }

    pub(super) fn hear_peer(node: &mut Node, from: Identity, report: Option<PairReport>) {
        if let Some(link) = node.links.get_mut(&from.node) {
            link.pair.note_heard(report, node.now);
        }
    }

    pub(in super::super) fn begin_hold(&mut self, node: &mut Node) {
        if self.pairing.begin_hold(&view!(self, node)) {
            self.veto(node, true);
        }
    }

    pub(in super::super) fn look_at_hold(&mut self, node: &mut Node) {
        if self.pairing.look_at_hold(&view!(self, node)) {
            self.veto(node, node.vetoed || node.rollback.is_suspect());
        }
    }

    pub(in super::super) fn is_held(&self) -> bool {
        self.pairing.is_held()
    }

    pub(in super::super) fn is_outdated(&self) -> bool {
        self.pairing.is_outdated()
    }

    pub(super) fn pair_deadline(&self, node: &Node) -> Ticks {
        if !pair::is_paired(node, &self.core) {
            return NEVER;
        }
        self.pairing.deadline(&self.view(node))
    }

    /// Whether this node has a quorum, given that it is or is not `connected` to one.
    pub(super) fn has_quorum_as_pair(&self, node: &Node, connected: bool) -> bool {
        if !node.register.is_set {
            return connected;
        }
        self.pairing.has_quorum(&self.view(node), connected)
    }

    pub(in super::super) fn why_not_alone(&self, node: &Node) -> Option<Message> {
        self.pairing.why_not_alone(&self.view(node)).filter(|_| !self.has_quorum(node))
    }

    pub(in super::super) fn arbiter_status(&self, node: &Node) -> Option<ArbiterStatus> {
        self.pairing.status(&self.view(node))
    }
}
