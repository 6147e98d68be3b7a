//! The receiver's side of one image.
//!
//! Pieces are added to the image as they come, beside the node's own state; nothing is switched
//! here. An image of a newer term, or a later image of the same leader, replaces the current one.

use std::sync::Arc;

use quorate_consensus::{Identity, Ticks};
use quorate_engine::{ImageBuilder, ImageError};
use quorate_planted::plant;

use super::super::super::message::{ImageHead, ImageId, ImagePiece, PeerMessage};
use super::super::super::node::Node;
use super::sending::KEEP_MS;
use crate::event::ClusterEvent;

/// The least time between two events about one transfer, ms.
pub(super) const EVENT_EVERY_MS: Ticks = 100;

/// An image on its way here.
pub(in super::super::super) struct Receiving {
    from: Identity,
    id: ImageId,
    head: ImageHead,
    builder: ImageBuilder,
    /// How many pieces were added.
    pieces: u64,
    done_bytes: u64,
    /// When progress was last reported to the application.
    said_at: Option<Ticks>,
    /// Since when nothing more can come from the sender.
    stale_since: Option<Ticks>,
}

/// An image that arrived whole, and the position at which the log continues.
pub(in super::super::super) struct ReceivedImage {
    pub(in super::super::super) from: Identity,
    pub(in super::super::super) id: ImageId,
    pub(in super::super::super) head: ImageHead,
    pub(in super::super::super) built: ImageBuilder,
}

/// Adds a piece to an image. Returns `Some` once the image is whole.
///
/// A piece that is out of order is answered with the number of pieces held. The sender continues
/// from there, or starts over if that is less than was confirmed before.
///
/// # Errors
///
/// [`ImageError`]: the sender's image is invalid, or memory is short. The partial image is dropped;
/// the node's own state is untouched.
pub(in super::super::super) fn receive_piece(
    node: &mut Node,
    receiving: &mut Option<Receiving>,
    from: Identity,
    piece: ImagePiece,
) -> Result<Option<ReceivedImage>, ImageError> {
    let id = piece.id;
    if receiving.as_ref().is_some_and(|current| current.id > id) {
        return Ok(None); // from a former leader, or of an abandoned image
    }
    if receiving.as_ref().is_none_or(|current| current.id < id) {
        let Some(head) = piece.head else {
            *receiving = None; // the older image's sender no longer leads, or has abandoned it
            node.send(from, PeerMessage::Received { image: id, pieces: 0 });
            return Ok(None);
        };
        if piece.number != 0 || head.config.validate().is_err() {
            return Ok(None); // no correct node sends that
        }
        node.counters.images_begun += 1;
        *receiving = Some(Receiving::new(node, from, id, *head));
    }
    let Some(current) = receiving.as_mut() else { return Ok(None) };
    if current.from != from {
        return Ok(None); // a term has one leader: no correct node sends that
    }
    current.stale_since = None;
    if current.pieces == piece.number {
        if let Err(error) = current.builder.push(&piece.bytes) {
            *receiving = None;
            return Err(error);
        }
        current.pieces += 1;
        current.done_bytes += piece.bytes.len() as u64;
        node.counters.pieces_received += 1;
        current.tell(node, piece.total_bytes);
    }
    node.send(from, PeerMessage::Received { image: id, pieces: current.pieces });
    if !current.builder.is_complete() {
        return Ok(None);
    }
    plant!(
        node.settings,
        MemberListLostInImage,
        current.head.member_list = node.member_list.clone()
    );
    let whole = receiving.take();
    Ok(whole.map(|Receiving { from, id, head, builder, .. }| ReceivedImage {
        from,
        id,
        head,
        built: builder,
    }))
}

impl Receiving {
    fn new(node: &Node, from: Identity, id: ImageId, head: ImageHead) -> Self {
        let dictionary = Arc::clone(&head.lineage.dictionary);
        Self {
            from,
            id,
            head,
            builder: node.applier.image_builder_of(dictionary),
            pieces: 0,
            done_bytes: 0,
            said_at: None,
            stale_since: None,
        }
    }

    pub(in super::super::super) fn from(&self) -> Identity {
        self.from
    }

    pub(in super::super::super) fn id(&self) -> ImageId {
        self.id
    }

    /// How many pieces of this image are here.
    pub(in super::super::super) fn pieces_of(&self, from: Identity, id: ImageId) -> u64 {
        if self.from == from && self.id == id { self.pieces } else { 0 }
    }

    /// Notes whether the sender can continue. True if it is time to give up on the image.
    pub(in super::super::super) fn is_given_up(&mut self, now: Ticks, may_go_on: bool) -> bool {
        if may_go_on {
            self.stale_since = None;
            return false;
        }
        now >= *self.stale_since.get_or_insert(now) + KEEP_MS
    }

    fn tell(&mut self, node: &mut Node, total_bytes: u64) {
        let whole = self.builder.is_complete();
        let due = self.said_at.is_none_or(|said_at| node.now >= said_at + EVENT_EVERY_MS);
        if !whole && !due {
            return;
        }
        self.said_at = Some(node.now);
        let done_bytes = self.done_bytes;
        let total_bytes = if whole { done_bytes } else { total_bytes.max(done_bytes + 1) };
        node.event(ClusterEvent::StateTransfer { node: self.from.node, done_bytes, total_bytes });
    }

    pub(in super::super::super) fn assert_invariants(&self) {
        debug_assert!(!self.builder.is_complete(), "{:?} is whole and not installed", self.id);
        debug_assert!(self.pieces > 0, "{:?} is kept without its first piece", self.id);
    }
}
