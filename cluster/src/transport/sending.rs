//! Frames out: messages are queued on a connection of their link, and written as sockets take them.
//!
//! Nothing here waits for a peer. If too much is queued for a peer, its link ends.

use mio::Token;
use quorate_consensus::{Identity, NodeId};
use tracing::warn;

use super::admin::AdminState;
use super::connection::{Connection, Ended};
use super::link::slot;
use super::offload::Unsealed;
use super::posts::LETTER;
use super::state::State;
use super::{Transport, protocol};
use crate::codec::Wire;
use crate::leader_locks::Letter;
use crate::replica::{Channel, PeerMessage};
use crate::wire::{
    Card, Checkup, FrameWriter, Kind, LONG_PAYLOAD_BYTES, PAYLOAD_BYTES_MAX, READS_COMPRESSED,
    READS_HEALTH, Stamp, encode_for, is_sent_to,
};

/// A message begins with this much room, so that a small commit needs no second allocation.
const MESSAGE_BYTES: usize = 896;

impl Transport {
    /// Queues a message, if the link to exactly this process is up; else it is lost, as it could be
    /// on any network.
    pub(crate) fn send(&mut self, to: Identity, message: &PeerMessage) {
        let Some(link) = self.links.get(to.node.0 as usize) else { return };
        let linked = link.up && link.peer.is_some_and(|(identity, _)| identity == to);
        let mut way = link.tokens[slot(message.channel())];
        if message.is_acknowledgement() && link.acknowledges_by_bulk(self.now) {
            let bulk = link.tokens[slot(Channel::Bulk)];
            way = bulk.filter(|bulk| self.is_taken_by_socket(*bulk)).or(way);
        }
        let Some(token) = way.filter(|_| linked) else { return };
        let connection = &self.connections[&token];
        if !is_sent_to(connection.reads, message) {
            return;
        }
        // While entries still wait here, there is no need to ask whether they have arrived.
        if message.is_question() && !self.is_taken_by_socket(token) {
            return;
        }
        let mut frame = FrameWriter::with_capacity(MESSAGE_BYTES);
        encode_for(connection.reads, message, &mut frame);
        if frame.payload_bytes() > PAYLOAD_BYTES_MAX {
            warn!(to = to.node.0, bytes = frame.payload_bytes(), "dropped an oversized message");
            return;
        }
        if self.is_overflowing(connection) {
            return self.end(token, &Ended::Overflow);
        }
        let plain_bytes = frame.payload_bytes();
        let is_long = self.settings.compress_from_bytes.is_some_and(|from| plain_bytes >= from);
        let may_wait = message.channel() != Channel::Control;
        let compresses = is_long && may_wait && connection.reads & READS_COMPRESSED != 0;
        let is_offloaded = plain_bytes >= LONG_PAYLOAD_BYTES || !connection.sealing.is_empty();
        if compresses && !is_offloaded {
            frame.compress();
        }
        if self.settings.traces_messages {
            protocol::sent(to, message, plain_bytes, frame.payload_bytes());
        }
        if message.channel() == Channel::Bulk {
            self.links[to.node.0 as usize].bulk_sent(frame.payload_bytes(), self.now);
        }
        if !is_offloaded {
            return self.queue(token, Kind::Message, frame);
        }
        let stamp = self.stamp_of(self.connections[&token].epoch);
        self.connection(token).sealing.push(Unsealed { frame, compresses, stamp });
    }

    fn is_overflowing(&self, connection: &Connection) -> bool {
        let settings = &self.settings;
        // An idle connection is pinged more often than this.
        let is_stalled = self.now >= connection.sent + settings.silence_ms / 3;
        let limit = if is_stalled { settings.send_limit_bytes } else { settings.send_burst_bytes };
        connection.outgoing.backlog_bytes() + connection.sealing.waiting_bytes() > limit
    }

    /// The peers for which a long message is being compressed and sealed.
    pub(crate) fn encoding(&self) -> impl Iterator<Item = Identity> {
        self.connections.values().filter_map(|connection| match connection.state {
            State::Open(peer) if !connection.sealing.is_empty() => Some(peer.identity),
            _ => None,
        })
    }

    /// Records that almost nothing from this node is in flight to `node` on the bulk connection.
    pub(crate) fn bulk_is_free(&mut self, node: NodeId) {
        if let Some(link) = self.links.get_mut(node.0 as usize) {
            link.bulk_is_free();
        }
    }

    /// Queues a question or an answer about health. False if the node is not connected, or is of a
    /// release that cannot read it.
    pub(crate) fn send_checkup(&mut self, to: NodeId, checkup: &Checkup) -> bool {
        let link = self.links.get(to.0 as usize).filter(|link| link.up);
        let token = link.and_then(|link| link.tokens[slot(Channel::Control)]);
        let Some(token) = token.filter(|token| self.connections[token].reads & READS_HEALTH != 0)
        else {
            return false;
        };
        // Do not pile up health checks for a node that is not reading.
        if self.is_taken_by_socket(token) {
            let mut frame = FrameWriter::new();
            checkup.encode(frame.writer());
            self.queue(token, Kind::Health, frame);
        }
        true
    }

    /// Queues a letter, unless the node is not connected. It is lost only with the link.
    pub(crate) fn send_letter(&mut self, to: NodeId, letter: &Letter) -> bool {
        let link = self.links.get(to.0 as usize).filter(|link| link.up);
        let Some(token) = link.and_then(|link| link.tokens[slot(Channel::Control)]) else {
            return false;
        };
        if self.is_overflowing(&self.connections[&token]) {
            self.end(token, &Ended::Overflow);
            return false;
        }
        let mut frame = FrameWriter::new();
        frame.writer().u8(LETTER);
        letter.encode(frame.writer());
        self.queue(token, Kind::Ping, frame);
        true
    }

    /// True if nothing waits on this connection but frames queued in this iteration.
    pub(super) fn is_taken_by_socket(&self, token: Token) -> bool {
        let Connection { outgoing, sealing, .. } = &self.connections[&token];
        sealing.is_empty() && (outgoing.is_empty() || self.unsent.contains(&token))
    }

    /// Queues a frame; it leaves at the next flush. The caller has checked its length.
    pub(super) fn queue(&mut self, token: Token, kind: Kind, mut frame: FrameWriter) {
        let connection = self.connections.get_mut(&token).expect("queued for the living");
        if let Some(called) = &connection.called
            && matches!(kind, Kind::Welcome | Kind::Reject | Kind::AdminWelcome)
            && let Some(seal) = called.seal(frame.short_payload())
        {
            frame.writer().raw(&seal);
        }
        let Card { cluster_id, epoch, .. } = self.settings.card;
        let stamp = Stamp { cluster_id, epoch, connection_epoch: connection.epoch };
        if connection.outgoing.is_empty() {
            self.unsent.push(token);
        }
        connection.outgoing.finish_and_push(frame, kind, stamp).expect("its length was checked");
    }

    /// Writes all queued frames, as far as the sockets take them.
    pub(crate) fn flush(&mut self) {
        while let Some(token) = self.unsent.pop() {
            self.write(token);
        }
        self.assert_invariants();
    }

    /// Handles a writable socket. A connection that was being dialled sends its hello first.
    pub(super) fn writable(&mut self, token: Token) {
        let Some(connection) = self.connections.get(&token) else { return };
        if let State::Connecting(route) = connection.state {
            match connection.socket.connected() {
                Ok(true) => self.say_hello(token, route),
                Ok(false) => return,
                Err(error) => return self.end(token, &error.into()),
            }
        }
        self.write(token);
    }

    /// Writes one connection's queued frames, as far as its socket takes them.
    pub(super) fn write(&mut self, token: Token) {
        let Some(connection) = self.connections.get_mut(&token) else { return };
        if matches!(connection.state, State::Parting) {
            return self.part(token);
        }
        match connection.write(self.now) {
            Ok(true) if !self.unwritten.contains(&token) => self.unwritten.push(token),
            Ok(_) => {}
            Err(ended) => return self.end(token, &ended),
        }
        if connection.has_unsent() {
            return;
        }
        match connection.state {
            State::Refused => self.end(token, &Ended::Closed),
            // The operator's next request may have arrived meanwhile, and waits unread.
            State::Admin(AdminState::Idle { .. }) => self.unread.push_back(token),
            _ => {}
        }
    }

    /// Pings idle connections, so that the other side knows that this node is alive.
    pub(super) fn ping_idle(&mut self) {
        let (now, ping_ms) = (self.now, self.settings.ping_ms);
        let idle = self.connections.values().filter(|connection| {
            connection.state.is_open()
                && connection.outgoing.is_empty()
                && now >= connection.sent + ping_ms
        });
        for token in idle.map(|connection| connection.token).collect::<Vec<_>>() {
            self.queue(token, Kind::Ping, FrameWriter::new());
        }
    }
}
