//! State transfer: images on their way from a leader to a node that its log does not reach.
//!
//! ```text
//!   leader                                                    receiver
//!   pins its state: O(1)
//!   makes a piece, when there is room  -- Image(piece) ----->  adds it, beside its own state
//!   forgets it                         <---- Received(n) ----
//!        ...                                                   ...
//!   the log goes on behind the image   <---- Installed ------  switches, in one step
//! ```
//!
//! Each step produces or consumes at most one piece, so a commit waits for one piece at most.
//! Pieces have their own connection, so no heartbeat or window waits for them. While nothing is
//! committed, steps follow each other at once. The pieces in flight are bounded in number and
//! bytes: a slow receiver does not affect other nodes.
//!
//! A transfer survives a broken link for a while: the leader keeps the pinned state and the
//! unconfirmed pieces, and the receiver keeps its partial image. When the two are linked again, the
//! leader asks (`AskImage`) how many pieces arrived, and continues from there. Another leader, or
//! one that forgot the transfer, starts over with a newer image.
//!
//! The parts: `sending` and `receiving` are the two sides of one image, `pace` says when a piece
//! may be made, `tail` how much of the log is kept meanwhile. `old_log` spares a node the image if
//! the leader's disk has the entries that it lacks.

mod old_log;
mod pace;
mod receiving;
mod sending;
mod tail;
#[cfg(test)]
mod tests;

use std::collections::BTreeMap;

use quorate_consensus::{EntryIndex, Identity, Input as CoreInput, Ticks};
use quorate_engine::MemoryBudget;

use super::super::api::NEVER;
use super::super::message::{ImageHead, ImageId, ImagePiece, PeerMessage};
use super::super::node::Node;
use super::super::sample::sample;
use super::Member;
use crate::error::ClusterError;
use crate::event::ClusterEvent;

use pace::Pace;
pub(in super::super) use receiving::{ReceivedImage, Receiving, receive_piece};
pub(crate) use sending::KEEP_MS;
use sending::{Due, PieceLimits, Sending, Word};
pub(super) use tail::Hold;
use tail::Tail;

/// The images that a member sends, and the one it gets.
#[derive(Default)]
pub(super) struct Transfers {
    sending: BTreeMap<Identity, Sending>,
    /// The log that each receiver needs, from the start of its image until it has caught up.
    tails: BTreeMap<Identity, Tail>,
    reads: old_log::Reads,
    receiving: Option<Receiving>,
    /// The sequence of the write that stores the image installed last.
    installed_with: u64,
    /// How many images this node has begun; numbers them.
    begun: u64,
    pace: Pace,
    /// The receiver of the newest piece.
    last_served: Option<Identity>,
}

impl Transfers {
    /// Drops all outgoing transfers: only a leader sends images.
    pub(super) fn stop_sending(&mut self) {
        self.sending.clear();
        self.tails.clear();
        self.reads = old_log::Reads::default();
    }

    /// True if a linked receiver waits for the rest of an image.
    pub(super) fn is_helping(&self, node: &Node) -> bool {
        self.sending.keys().any(|receiver| node.is_linked(*receiver))
    }

    /// A window was applied.
    pub(super) fn note_commit(&mut self, now: Ticks) {
        if !self.tails.values().any(Tail::is_pressed) {
            self.pace.note_commit(now);
        }
    }

    pub(super) fn is_receiving(&self) -> bool {
        self.receiving.is_some()
    }

    /// True if there is periodic work to do.
    pub(super) fn is_busy(&self) -> bool {
        !self.sending.is_empty()
            || !self.tails.is_empty()
            || !self.reads.is_empty()
            || self.receiving.is_some()
    }

    /// When a piece can be sent next.
    pub(super) fn next_piece_at(&self, node: &Node) -> Ticks {
        if self.sending.is_empty() && !self.reads.has_put_off() {
            return NEVER;
        }
        let limits = limits(node);
        let opens_at = self.pace.next_at(node.now, node.settings.image_rate_bytes_per_s);
        let next = self.sending.values().map(|sending| {
            if sending.has_unsent() {
                node.now
            } else if sending.has_room(limits) {
                opens_at
            } else {
                NEVER
            }
        });
        next.chain(self.reads.has_put_off().then_some(opens_at)).min().unwrap_or(NEVER)
    }

    /// The next receiver that has room, round-robin in order of identity.
    fn next_receiver(&self, limits: PieceLimits) -> Option<Identity> {
        let has_room = |(_, sending): &(&Identity, &Sending)| sending.has_room(limits);
        let behind = self.sending.iter().filter(has_room);
        let after = behind
            .clone()
            .find(|(who, _)| self.last_served.is_none_or(|last_served| **who > last_served));
        after.or_else(|| behind.clone().next()).map(|(who, _)| *who)
    }

    pub(super) fn assert_invariants(&self, node: &Node, applied: EntryIndex, is_leading: bool) {
        let (installed, persisting) = (self.installed_with, node.persisting);
        assert!(installed <= persisting, "an image is in write {installed}, of {persisting}");
        debug_assert!(is_leading || self.tails.is_empty(), "a follower holds {:?}", self.tails);
        for (peer, sending) in sample(&self.sending) {
            sending.assert_invariants(node.is_linked(*peer));
            let id = sending.id();
            debug_assert!(self.tails.contains_key(peer), "no log is held for {id:?} to {peer:?}");
            debug_assert!(id.number <= self.begun, "{id:?} of {} images", self.begun);
            debug_assert!(id.last <= applied, "{id:?} reaches beyond applied {applied:?}");
        }
        if let Some(receiving) = &self.receiving {
            receiving.assert_invariants();
        }
    }
}

fn limits(node: &Node) -> PieceLimits {
    PieceLimits {
        objects: node.settings.image_piece_objects,
        bytes: node.settings.image_piece_bytes,
    }
}

impl Member {
    /// Sends the state as it is applied here now.
    pub(super) fn start_image(&mut self, node: &mut Node, to: Identity) {
        if !node.is_linked(to) || self.transfers.sending.contains_key(&to) {
            return;
        }
        if self.puts_off_image(node, to) {
            return;
        }
        let mut stream = node.applier.image_stream();
        // As a leader, an older release would overlook the conflicts with an emptying.
        if stream.has_emptying()
            && node.linked_without(crate::capabilities::READS_EMPTYINGS).is_some()
        {
            stream = stream.without_history();
        }
        let last = self.applied_entry;
        let head = self.image_head(node);
        debug_assert_ne!(to, node.identity(), "a node sends an image to itself");
        self.transfers.begun += 1;
        let id = ImageId { term: self.core.term(), number: self.transfers.begun, last };
        let sending = Sending::new(id, head, stream, node.now);
        let before = self.transfers.tails.get(&to);
        let tail = Tail::new(last, sending.total_bytes(), before);
        let tail = tail.within(node.applier.memory_budget(), node.applier.segment_size_bytes());
        // If the disk has not served behind the last image, the memory has to.
        let is_on_disk = before.is_none() && node.sends_old_log_to(to);
        let tail = if is_on_disk { tail.on_disk(self.kept.total_bytes) } else { tail };
        self.transfers.tails.insert(to, tail);
        self.transfers.sending.insert(to, sending);
        node.counters.images_sent += 1;
    }

    fn restart_image(&mut self, node: &mut Node, to: Identity) {
        self.transfers.sending.remove(&to);
        self.start_image(node, to);
    }

    /// See [`Replica::has_piece_due`](crate::replica::Replica::has_piece_due).
    pub(in super::super) fn has_piece_due(&self, node: &Node, now: Ticks) -> bool {
        self.transfers.next_piece_at(node) <= now
    }

    /// Sends the pieces that are ready, and makes one more if there is room.
    pub(super) fn pump_images(&mut self, node: &mut Node) {
        if self.transfers.reads.has_put_off() {
            self.resume_old_log(node);
        }
        if self.digests.is_disputed() {
            return; // a state that may be wrong is not sent
        }
        for (to, sending) in &mut self.transfers.sending {
            while let Some(piece) = sending.take_unsent() {
                node.send(*to, PeerMessage::Image(piece));
            }
        }
        let (limits, rate) = (limits(node), node.settings.image_rate_bytes_per_s);
        if self.transfers.pace.next_at(node.now, rate) > node.now {
            return;
        }
        let Some(to) = self.transfers.next_receiver(limits) else { return };
        let Some(sending) = self.transfers.sending.get_mut(&to) else { return };
        self.transfers.last_served = Some(to);
        if let Some(piece) = sending.make_piece(limits, node.now) {
            self.transfers.pace.made(piece, node.now, rate);
            node.counters.pieces_sent += 1;
        } else {
            tell_progress(node, to, sending);
        }
        if let Some(piece) = sending.take_unsent() {
            node.send(to, PeerMessage::Image(piece));
        }
    }

    /// Periodic work: asks receivers again, drops those that stay away, and restarts outdated
    /// images.
    pub(super) fn look_at_images(&mut self, node: &mut Node) {
        self.look_at_receiving(node);
        if !self.is_leading() {
            return;
        }
        self.look_at_old_log(node);
        let first_kept = self.core.first();
        let peers: Vec<Identity> = self.transfers.sending.keys().copied().collect();
        for peer in peers {
            let Some(sending) = self.transfers.sending.get_mut(&peer) else { continue };
            let id = sending.id();
            if self.core.progress(peer).is_none() {
                self.transfers.sending.remove(&peer); // not a member any more
                continue;
            }
            let tail = self.transfers.tails.get(&peer);
            let is_on_disk =
                tail.is_some_and(|it| it.fits_disk(self.kept.total_bytes, node.log_keep_bytes()));
            let is_outrun = first_kept > id.last.next() && !is_on_disk;
            if is_outrun {
                sending.release_state();
            }
            match sending.due(node.now) {
                // The log after the image is gone, so the image is useless however much of it
                // arrived. A silent receiver gets no new one: its disk may be full.
                Due::Nothing if node.is_linked(peer) && is_outrun && sending.is_answered() => {
                    self.restart_image(node, peer);
                }
                Due::Nothing => {}
                Due::Ask => node.send(peer, PeerMessage::AskImage { image: id }),
                Due::Restart => self.restart_image(node, peer),
                Due::Forget => {
                    self.transfers.sending.remove(&peer);
                }
            }
        }
        self.drop_tails(node);
    }

    /// Stops holding the log for a receiver once the entries that it still needs are kept anyway.
    fn drop_tails(&mut self, node: &Node) {
        let oldest = self.kept.oldest_within(node.log_keep_bytes());
        let oldest = oldest.unwrap_or(self.applied_entry.next());
        let (core, sending) = (&self.core, &self.transfers.sending);
        self.transfers.tails.retain(|peer, tail| {
            let Some(progress) = core.progress(*peer) else { return false };
            if sending.contains_key(peer) {
                return true;
            }
            let caught_up = !progress.needs_image && progress.next >= oldest;
            !caught_up && !tail.is_given_up(node.now, node.is_linked(*peer))
        });
    }

    /// The part of the log that must be kept for current and recent receivers of images, and for
    /// linked followers.
    pub(super) fn log_hold(&self, node: &Node) -> Option<Hold> {
        if !self.is_leading() {
            return None;
        }
        let keep_bytes = node.log_keep_bytes();
        let mut hold = None;
        // A receiver can begin again, but a leader whose allocation fails would abort.
        let in_memory = self.transfers.tails.iter().filter(|(_, tail)| !tail.is_on_disk());
        let tails = in_memory.filter(|_| !MemoryBudget::is_nearly_spent(0));
        for (peer, tail) in tails {
            let matched = self.core.progress(*peer).map_or(EntryIndex(0), |p| p.matched);
            hold = Some(tail.hold(matched, keep_bytes).and(hold));
        }
        for link in node.links.values() {
            let progress = self.core.progress(link.identity);
            if let Some(progress) = progress.filter(|p| p.matched > EntryIndex(0)) {
                let follower = Hold::of_follower(progress.matched, keep_bytes, node);
                hold = Some(follower.and(hold));
            }
        }
        hold
    }

    /// Drops an incoming image if this node has caught up without it, or its sender stays away.
    fn look_at_receiving(&mut self, node: &mut Node) {
        let applied = self.applied_entry;
        let leader = self.core.leader();
        let Some(receiving) = &mut self.transfers.receiving else { return };
        let may_go_on = node.is_linked(receiving.from()) && leader == Some(receiving.from());
        if receiving.id().last <= applied || receiving.is_given_up(node.now, may_go_on) {
            self.transfers.receiving = None;
        }
    }

    pub(super) fn image_link_up(&mut self, node: &mut Node, peer: Identity) {
        // Another incarnation of that node has none of the old one's pieces.
        self.transfers.sending.retain(|who, _| who.node != peer.node || *who == peer);
        if let Some(sending) = self.transfers.sending.get_mut(&peer) {
            sending.linked_again(node.now);
            node.send(peer, PeerMessage::AskImage { image: sending.id() });
        }
    }

    pub(super) fn image_link_broke(&mut self, node: &Node, peer: Identity) {
        if let Some(sending) = self.transfers.sending.get_mut(&peer) {
            sending.cut(node.now);
        }
    }

    /// A receiver reports how much of an image it holds.
    pub(super) fn image_received(
        &mut self,
        node: &mut Node,
        from: Identity,
        image: ImageId,
        pieces: u64,
    ) {
        self.stalls.excuse(from);
        let Some(sending) = self.transfers.sending.get_mut(&from) else { return };
        if sending.id() != image {
            return;
        }
        match sending.receiver_holds(pieces, node.now) {
            Word::GoOn { resumed } => {
                node.counters.transfers_resumed += u64::from(resumed);
                tell_progress(node, from, sending);
            }
            Word::Forgotten => self.restart_image(node, from),
            Word::Nothing => {}
        }
    }

    /// True if the state that this member received last still waits for its disk. While the disk is
    /// full, the leader's log goes on, and the leader would send one image after another, none of
    /// which could be stored. So this member stays silent, and its leader asks less and less often.
    pub(in super::super) fn waits_for_disk(&self, node: &Node) -> bool {
        node.persisted < self.persisted_before.max(self.transfers.installed_with)
    }

    /// A leader asks how much of an image is here.
    pub(super) fn image_asked(&mut self, node: &mut Node, from: Identity, image: ImageId) {
        if self.waits_for_disk(node) {
            return;
        }
        if image.last <= self.applied_entry {
            self.promise(node, from, PeerMessage::Installed { last: image.last });
        } else if !self.is_leading() {
            let receiving = self.transfers.receiving.as_ref();
            let pieces = receiving.map_or(0, |receiving| receiving.pieces_of(from, image));
            node.send(from, PeerMessage::Received { image, pieces });
        }
    }

    /// A receiver installed an image.
    pub(super) fn image_installed(&mut self, node: &mut Node, from: Identity, last: EntryIndex) {
        if self.transfers.sending.get(&from).is_some_and(|sending| sending.id().last == last) {
            self.transfers.sending.remove(&from);
        }
        let standing = self.standing(node);
        if let Some(link) = node.links.get_mut(&from.node) {
            link.standing = Some(standing); // the peer's own `Standing` may be lost
        }
        self.drive(node, CoreInput::ImageSent { to: from, last });
        self.admit(node);
    }

    /// A piece of an image for a member that fell behind the leader's log.
    pub(super) fn image_piece(&mut self, node: &mut Node, from: Identity, piece: ImagePiece) {
        let cluster_id = self.genesis.cluster_id;
        if piece.head.as_ref().is_some_and(|head| head.genesis.cluster_id != cluster_id) {
            return;
        }
        if self.waits_for_disk(node) {
            return;
        }
        let last = piece.id.last;
        if last <= self.applied_entry {
            // The image is already applied; unless told, the leader would send it for ever.
            self.promise(node, from, PeerMessage::Installed { last });
            return;
        }
        if self.is_leading() {
            return; // no other node can have a newer state
        }
        match receive_piece(node, &mut self.transfers.receiving, from, piece) {
            Ok(None) => {}
            Ok(Some(image)) => self.install_image(node, image),
            // Nothing changed here, and another copy would not fit better.
            Err(error) => self.end = Some(Err(ClusterError::Image(error))),
        }
    }

    fn install_image(&mut self, node: &mut Node, image: ReceivedImage) {
        debug_assert!(!self.is_leading(), "a leader installs {:?}", image.id);
        debug_assert!(image.built.is_complete(), "{:?} is installed in part", image.id);
        let ReceivedImage { from, id, head, built } = image;
        let last = id.last;
        if last <= self.core.commit() {
            return;
        }
        if let Err(error) = node.applier.adopt_built(built) {
            self.end = Some(Err(ClusterError::Image(error)));
            return;
        }
        node.counters.images_installed += 1;
        let ImageHead {
            last_term, config, stopped, member_list, time_ms, lineage, holders, ..
        } = head;
        node.logged_time_ms = time_ms;
        node.lineage = lineage;
        self.applied_entry = last;
        self.applied_term = last_term;
        self.applied_config = config.clone();
        self.announced.are_members_current = false;
        self.kept.clear();
        self.digests.replaced();
        self.membership.installed(&config, stopped);
        self.adopt_member_list(node, member_list);
        self.leases.adopt_holders(node, holders);
        self.membership.note_end(&self.applied_config);
        self.drive(node, CoreInput::InstallImage { last, last_term, config });
        self.transfers.installed_with = node.persisting;
        self.promise(node, from, PeerMessage::Installed { last });
        self.answer_from_image(node);
        self.answer_reads(node);
        self.notify_apply_watchers(node);
        self.forget_former_members();
    }
}

fn tell_progress(node: &mut Node, to: Identity, sending: &mut Sending) {
    if sending.is_news(node.now) {
        let (done_bytes, total_bytes) = sending.progress();
        node.event(ClusterEvent::StateTransfer { node: to.node, done_bytes, total_bytes });
    }
}
