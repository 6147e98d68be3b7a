//! Frames in: connections are read in turns, and each frame goes to the part that handles it.
//!
//! No connection is read for longer than its share, so a busy peer never keeps the others waiting.

use mio::Token;
use quorate_consensus::{Identity, Ticks};
use tracing::warn;

use super::admin::AdminState;
use super::connection::{Ended, Heard, Received};
use super::state::State;
use super::{LinkEvent, Transport, protocol};
use crate::replica::Channel;
use crate::wire::{Card, Stamp};

impl Transport {
    /// Reads a connection for one iteration. Bytes of an earlier iteration may still wait to be
    /// decoded.
    pub(super) fn read(&mut self, token: Token) {
        if self.connections.get(&token).is_some_and(|c| matches!(c.state, State::Parting)) {
            return self.part(token);
        }
        let (mut left, mut payload_left) =
            (self.settings.iteration_bytes, self.settings.iteration_bytes);
        let mut drained = false;
        loop {
            let heard = self.take_apart(token, &mut payload_left);
            if heard == Heard::Blocked || heard == Heard::All && drained {
                return;
            }
            if heard == Heard::Part || left == 0 {
                self.unread.push_back(token);
                return;
            }
            let connection = self.connections.get_mut(&token).expect("alive, as just seen");
            match connection.read(&mut self.scratch, self.now) {
                Ok(0) => return,
                Ok(count) => {
                    left = left.saturating_sub(count);
                    drained = connection.is_drained(count, self.scratch.len());
                }
                Err(Ended::Closed) => {
                    if self.read_last_words(token) == Heard::Part {
                        self.unread.push_back(token); // the next iteration finds it closed again
                        return;
                    }
                    return self.end(token, &Ended::Closed);
                }
                Err(ended) => return self.end(token, &ended),
            }
        }
    }

    /// Handles received frames until their payloads have used up `left`, the iteration's budget.
    /// The number of bytes read is no bound, because a few compressed bytes can be a long payload.
    /// The accepting side may send on a link before the dialling side has seen all its welcomes;
    /// those messages wait until the link is up here too.
    pub(super) fn take_apart(&mut self, token: Token, left: &mut usize) -> Heard {
        let ours = self.stamp_of(0);
        loop {
            let Some(connection) = self.connections.get_mut(&token) else { return Heard::Blocked };
            match &connection.state {
                State::Connecting(_) => return Heard::Blocked,
                State::Open(peer) if !self.links[peer.identity.node.0 as usize].up => {
                    return Heard::Blocked;
                }
                // One request at a time: the next is read when this one's answer is sent.
                State::Admin(AdminState::Busy) => return Heard::Blocked,
                State::Admin(_) if !connection.outgoing.is_empty() => return Heard::Blocked,
                _ => {}
            }
            if *left == 0 {
                return Heard::Part;
            }
            if connection.has_decoded_all() {
                return Heard::All;
            }
            match connection.next(ours, left) {
                Ok(Some(received)) => self.received(token, received),
                Ok(None) if connection.decoding.is_some() => return Heard::Blocked,
                Ok(None) => return Heard::All,
                Err(ended) => {
                    self.end(token, &ended);
                    return Heard::Blocked;
                }
            }
        }
    }

    fn received(&mut self, token: Token, received: Received) {
        if matches!(received, Received::Welcome(..) | Received::Reject(..) | Received::Unproven(_))
            && let Some(node) = self.connections[&token].state.inquired()
        {
            return self.inquiry_answered(token, node, &received);
        }
        match received {
            Received::Hello(visitor, said) => self.greet(token, visitor, &said),
            Received::Challenge(proofs) => self.prove(token, &proofs),
            Received::Proofs(visitor, proofs) => self.hear_proofs(token, &visitor, &proofs),
            Received::Unproven(node) => self.disbelieve(token, node),
            Received::AdminRequest(request) => self.admin_request(token, request),
            Received::Welcome(route, welcome) => self.welcomed(token, route, &welcome),
            Received::Reject(node, reason) => self.refused(token, node, reason),
            Received::Ping(node, payload) => self.posts.receive(node, &payload),
            Received::Proof(peer) => self.proved(token, peer),
            Received::Duplicate => {
                let node = self.settings.card.identity.node;
                warn!(
                    "a peer reports that another process is using the id of this node. Stop one of \
                     the two"
                );
                self.events.push_back(LinkEvent::Duplicate { node });
            }
            Received::Checkup(node, checkup) => {
                self.events.push_back(LinkEvent::Checkup(node, checkup));
            }
            Received::Letter(node, letter) => {
                self.events.push_back(LinkEvent::Letter(node, letter))
            }
            Received::Message(identity, channel, message) => {
                self.links[identity.node.0 as usize].heard_on = channel;
                if self.settings.traces_messages {
                    protocol::received(identity, &message);
                }
                self.events.push_back(LinkEvent::Message(identity, message));
            }
        }
    }

    /// The peers from which more of a long entry or image has come after this time.
    pub(crate) fn arriving(&self, since: Ticks) -> impl Iterator<Item = Identity> {
        self.connections.values().filter_map(move |connection| match connection.state {
            State::Open(peer)
                if peer.channel != Channel::Control && connection.is_arriving(since) =>
            {
                Some(peer.identity)
            }
            _ => None,
        })
    }

    pub(super) fn stamp_of(&self, connection_epoch: u64) -> Stamp {
        let Card { cluster_id, epoch, .. } = self.settings.card;
        Stamp { cluster_id, epoch, connection_epoch }
    }
}
