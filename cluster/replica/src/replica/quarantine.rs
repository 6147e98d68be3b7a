//! Carries out the effects of `rollback`: links a peer or keeps it in quarantine, and stores what
//! this node knows about disks.

use quorate_consensus::{Identity, NodeId};

use super::api::Output;
use super::message::PeerMessage;
use super::rollback::{Context, Effect, Provenance, Trust, disk_report};
use super::{Replica, Stage};
use crate::logging::{info, warn};

/// The [`Context`] of a replica. Unlike a method, it leaves the protocol's state free to be
/// borrowed mutably.
macro_rules! context {
    ($replica:ident) => {
        Context {
            settings: &$replica.node.settings,
            now: $replica.node.now,
            links: &$replica.node.links,
            peers: &$replica.node.peers,
            member_list: &$replica.node.member_list,
            record: $replica.node.register.own(),
            is_held: $replica.stage.member().is_some_and(|it| it.is_held()),
            is_outdated: $replica.stage.member().is_some_and(|it| it.is_outdated()),
            awaited_voters: &$replica.node.awaited_voters,
            core: $replica.stage.member().map(|it| it.core()),
            is_joining: matches!($replica.stage, Stage::Joining(_)),
            has_arrived: $replica.stage.member().is_some_and(|it| it.has_arrived()),
            waits_for_disk: ($replica.stage.member())
                .is_some_and(|it| it.waits_for_disk(&$replica.node)),
        }
    };
}

impl Replica {
    /// The newest [`Output::Remember`] is on disk, and does not make this node suspect. A
    /// cleared node is not ready before that.
    pub fn end_of_doubt_is_stored(&mut self) {
        self.node.rollback.end_of_doubt_is_stored();
    }

    /// Starts a node that restored its state from its disk.
    pub(super) fn come_back(&mut self) {
        let effects = self.node.rollback.start(&context!(self));
        self.obey_rollback(effects);
    }

    /// A peer has connected.
    pub(super) fn meet(&mut self, peer: Identity, says: Option<Provenance>) {
        assert!(peer.node != self.node.identity().node, "a link to itself");
        if let Some(old) = self.node.links.get(&peer.node).map(|link| link.identity) {
            self.link_broke(old);
        }
        let effects = self.node.rollback.meet(&context!(self), peer, says);
        self.obey_rollback(effects);
    }

    /// Handles messages about disks, and those of peers that are not linked. Returns false if the
    /// caller must handle the message.
    pub(super) fn hear_of_disks(&mut self, from: Identity, message: &PeerMessage) -> bool {
        let is_of_disks = matches!(
            message,
            PeerMessage::AskDisk | PeerMessage::Disk(_) | PeerMessage::Holds { .. }
        );
        if !is_of_disks && self.node.is_linked(from) {
            return false;
        }
        let effects = self.node.rollback.receive(&context!(self), from, message);
        self.obey_rollback(effects);
        true
    }

    pub(super) fn attend_rollback(&mut self) {
        let effects = self.node.rollback.attend(&context!(self));
        if !effects.is_empty() {
            self.obey_rollback(effects);
        }
    }

    pub(super) fn unheard_peers(&self) -> Vec<NodeId> {
        self.node.rollback.unheard_peers(&context!(self))
    }

    pub(super) fn remember(&mut self) {
        let node = &mut self.node;
        if let Some(memory) = node.rollback.take_memory(&node.settings, &node.member_list, node.now)
        {
            node.output(Output::Remember(memory));
        }
    }

    /// Clears this node: nothing that it may lack can do harm. Does nothing unless it is
    /// suspect.
    pub(super) fn be_cleared(&mut self) {
        if !self.node.rollback.is_suspect() {
            return;
        }
        info!("this node is taking part again, and is fetching any log entries that it lacks");
        self.trust(Trust::Cleared);
        self.hold_back(false);
    }

    fn obey_rollback(&mut self, effects: Vec<Effect>) {
        for effect in effects {
            match (effect, &mut self.stage) {
                (Effect::Send(to, message), _) => self.node.output(Output::send(to, message)),
                (Effect::Report(to), _) => self.report_log(to),
                (Effect::Remember, _) => self.remember(),
                (Effect::Announce(says), _) => self.node.output(Output::Provenance(says)),
                (Effect::Link(peer, says), _) => self.link_up(peer, says),
                (Effect::Unlink(peer), _) => self.link_broke(peer),
                (Effect::Relink, _) => {
                    self.break_links();
                    self.node.output(Output::Relink);
                }
                (Effect::Trust(trust), _) => self.trust(trust),
                (Effect::HoldBack, _) => self.hold_back(true),
                (Effect::Clear, _) => self.be_cleared(),
                (Effect::Rejoin, _) => self.rejoin(),
                (Effect::AcceptLoss, _) => self.accept_loss(),
                (Effect::StoreCommit, Stage::Member(member)) => {
                    member.persist_commit(&mut self.node)
                }
                (Effect::LogWasCut(end), Stage::Member(member)) => member.log_was_cut(end),
                (Effect::Restored(input), Stage::Member(member)) => {
                    member.disk_was_restored(&mut self.node, *input);
                }
                (Effect::StoreCommit | Effect::LogWasCut(_) | Effect::Restored(_), _) => {}
            }
        }
    }

    fn report_log(&mut self, peer: Identity) {
        debug_assert!(self.node.rollback.is_quarantined(peer.node), "a report for linked {peer:?}");
        let message = match self.core() {
            Some(core) => PeerMessage::Disk(disk_report(core)),
            None => PeerMessage::Standing(self.standing()), // it says that there is no log
        };
        self.node.output(Output::send(peer, message));
    }

    fn rejoin(&mut self) {
        match &self.stage {
            Stage::Member(member) => self.be_reborn(member.genesis().clone(), self.node.epoch),
            Stage::Joining(joining) => self.be_reborn(joining.genesis.clone(), self.node.epoch),
            Stage::Blank(_) | Stage::Ended => {
                self.break_links();
                self.take_new_identity();
            }
        }
    }

    fn accept_loss(&mut self) {
        let Stage::Member(member) = &mut self.stage else { return };
        warn!(
            after_index = self.node.applier.applied().0,
            "acknowledged commits may be lost: accept_loss_after has expired, so this node \
             continues without the nodes that may have its missing log entries"
        );
        member.accept_loss(&self.node);
    }

    /// A node that takes no part must not lead either, regardless of its rank.
    fn hold_back(&mut self, on: bool) {
        let on = on || self.node.vetoed;
        if let Stage::Member(member) = &mut self.stage {
            member.veto(&mut self.node, on);
        }
    }

    /// Changes this node's trust, and reconnects to all peers with the new provenance.
    fn trust(&mut self, trust: Trust) {
        self.break_links();
        let says = self.node.rollback.set_trust(trust);
        self.remember();
        self.node.output(Output::Provenance(says));
        self.node.output(Output::Relink);
    }

    /// Drops all links, so that no further message on the existing connections counts.
    fn break_links(&mut self) {
        let peers: Vec<Identity> = self.node.links.values().map(|link| link.identity).collect();
        peers.into_iter().for_each(|peer| self.link_broke(peer));
        debug_assert!(self.node.links.is_empty(), "links are left: {:?}", self.node.links);
        self.node.rollback.all_connections_broke();
    }
}
