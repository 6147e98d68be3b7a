//! Who belongs to the cluster. The operators' member list says who should, and the configuration of
//! consensus who does.
//!
//! * `admission` takes a new incarnation in, first as a learner and then with its rank.
//! * `reconciling` brings the configuration into line with the member list.
//! * `farewell` lets one node detach, or all nodes stop.
//! * `guard` refuses a request that would leave no quorum.
//!
//! They only propose configurations. The consensus core decides whether one is safe.

mod admission;
mod farewell;
mod guard;
mod reconciling;

use std::collections::BTreeMap;

use quorate_consensus::{Config, Identity, Member as ConfigMember};

use super::message::{PeerMessage, Request};
use super::node::Node;
use super::sample::sample;
use super::view::View;
use crate::error::ClusterError;
use crate::event::{ClusterEvent, NodeInfo};
use admission::{Joiner, tell_outsiders};
use farewell::Farewell;

pub(super) use admission::has_less_rank;
pub(super) use farewell::Prospects;
pub(super) use guard::check_change;

/// See the module.
#[derive(Debug)]
pub(crate) struct Membership {
    /// Linked incarnations that asked to be admitted, or to get their rank.
    joiners: BTreeMap<Identity, Joiner>,
    farewell: Farewell,
    /// The configuration changed, so joiners may take their next step.
    is_config_new: bool,
}

/// What the membership asks its member to do.
#[derive(Debug)]
pub(crate) enum Effect {
    Send(Identity, PeerMessage),
    Broadcast(PeerMessage),
    /// Send this request to the leader, which may be this node.
    Ask(Request),
    Propose(Vec<ConfigMember>),
    LogDeparture(Identity),
    SendImage(Identity),
    /// Give the runtime the nodes to dial and to admit.
    ListNodes(Vec<Option<NodeInfo>>),
    Event(ClusterEvent),
    /// Fail this node's detach.
    Stay(ClusterError),
    End(Result<(), ClusterError>),
}

impl Membership {
    /// `stopped` are the members that have stopped or departed in the applied log.
    pub(super) fn new(stopped: Vec<Identity>) -> Self {
        Self { joiners: BTreeMap::new(), farewell: Farewell::new(stopped), is_config_new: false }
    }

    /// Handles a peer's message about leaving, and ignores all others.
    pub(super) fn receive(
        &mut self,
        view: &View<'_>,
        from: Identity,
        message: &PeerMessage,
    ) -> Vec<Effect> {
        let mut out = Vec::new();
        match *message {
            PeerMessage::Leave => self.remove_member(view, from, &mut out),
            PeerMessage::Stay(shortfall) => self.told_to_stay(view, from, shortfall, &mut out),
            PeerMessage::Left { entry, term } => self.told_left(view, entry, term, &mut out),
            PeerMessage::Removed => out.extend(self.removed(view)),
            PeerMessage::Goodbye => self.farewell.goodbye_from(from),
            _ => {}
        }
        out
    }

    /// Repeats the messages of admission that can be lost.
    pub(super) fn round(&mut self, view: &View<'_>) -> Vec<Effect> {
        let mut out = Vec::new();
        self.farewell.note_links(view.node);
        self.ask_for_rank(view, &mut out);
        tell_outsiders(view, &mut out);
        out
    }

    /// True while something may have to be repeated.
    pub(super) fn is_busy(&self, view: &View<'_>) -> bool {
        !self.joiners.is_empty() || !self.farewell.is_quiet() || self.wants_rank(view)
    }

    /// True once after each change of the applied configuration.
    pub(super) fn take_new_config(&mut self) -> bool {
        std::mem::take(&mut self.is_config_new)
    }

    pub(super) fn link_up(&mut self, peer: Identity) {
        self.farewell.linked(peer);
    }

    pub(super) fn link_broke(&mut self, peer: Identity) {
        self.joiners.remove(&peer);
        self.farewell.link_broke(peer);
    }

    /// Applies a member's stop or departure.
    pub(super) fn stopped(&mut self, member: Identity) {
        self.farewell.stopped(member);
    }

    /// Applies a member's return.
    pub(super) fn returned(&mut self, member: Identity) {
        self.farewell.returned(member);
    }

    /// An image replaced a prefix of the log.
    pub(super) fn installed(&mut self, config: &Config, stopped: Vec<Identity>) {
        self.farewell.installed(config, stopped);
        // The skipped entries may have admitted these joiners and removed them again. A joiner that
        // still waits asks again.
        self.joiners.clear();
    }

    /// Who has stopped or left.
    pub(super) fn farewell(&self) -> &Farewell {
        &self.farewell
    }

    /// True if this node was taken out of the cluster, and knows it.
    pub(super) fn is_removed(&self) -> bool {
        self.farewell.is_removed
    }

    pub(super) fn assert_invariants(&self, node: &Node, applied: &Config) {
        for joiner in sample(self.joiners.keys()) {
            debug_assert!(node.is_linked(*joiner), "joiner {joiner:?} is not linked");
        }
        self.farewell.assert_invariants(node, applied);
    }

    /// The cluster goes on without this node.
    fn removed(&mut self, view: &View<'_>) -> Option<Effect> {
        self.farewell.is_removed = true;
        (!view.has_ended).then_some(Effect::End(Err(ClusterError::Removed)))
    }
}

/// The message that tells a peer that the applied configuration does not include it.
fn left(view: &View<'_>) -> PeerMessage {
    PeerMessage::Left { entry: view.applied_entry, term: view.applied_term }
}
