//! The transport's side of the handshake: which nodes are welcome.
//!
//! The dialled side judges a hello by the rules of the [module above](super); the dialler checks
//! that it reached the node that it dialled. Nothing here reads or writes a socket.

use std::cmp::Ordering;

use mio::Token;
use quorate_consensus::{Identity, NodeId, Ticks};
use tracing::{info, warn};

use super::connection::Ended;
use super::link::{Link, Place, slot};
use super::state::{Peer, Route, State};
use super::{LinkEvent, Transport};
use crate::error::RejectReason;
use crate::tls::Who;
use crate::wire::{
    Card, FrameWriter, Hello, Kind, LEVEL_0_4, READS, READS_KEY_SUFFIXES, VERSION,
    VERSION_KEY_SUFFIXES, VERSION_MIN, VERSION_SCHEMA_FEATURES, Welcome, encode_reject, reject_for,
    seen_from_here,
};

impl Transport {
    /// Says which capability the schema needs. The links to nodes without it end.
    pub(crate) fn need_capability(&mut self, needed: Option<u64>) {
        if std::mem::replace(&mut self.needed_capability, needed) == needed {
            return;
        }
        for node in (0..self.links.len() as u32).map(NodeId) {
            if self.is_up(node) && self.is_too_old(self.reads(node)) {
                self.break_link(node, &Ended::Older);
            }
        }
    }

    pub(crate) fn is_up(&self, node: NodeId) -> bool {
        self.links.get(node.0 as usize).is_some_and(|link| link.up)
    }

    /// A node of another cluster that keeps dialling this one as its peer, and is not listed here.
    pub(crate) fn foreign_caller(&self) -> Option<NodeId> {
        let (node, at) = self.foreign_call?;
        (self.now < at + 10 * self.longest_pause()).then_some(node)
    }

    fn is_too_old(&self, reads: u64) -> bool {
        self.needed_capability.is_some_and(|needed| reads & needed == 0)
    }

    /// The protocol version that stands for the needed capability.
    fn demanded_version(&self) -> Option<u16> {
        self.needed_capability.map(|needed| match needed {
            READS_KEY_SUFFIXES => VERSION_KEY_SUFFIXES,
            _ => VERSION_SCHEMA_FEATURES,
        })
    }

    /// The hello in a form that a node refuses if it is too old, so that it learns the reason.
    pub(super) fn demanding(&self, mut hello: Hello) -> Hello {
        if let Some(version) = self.demanded_version() {
            (hello.version_min, hello.version_max) = (version, version);
        }
        hello
    }

    pub(super) fn answer(&mut self, token: Token, hello: &Hello) {
        let node = hello.card.identity.node;
        let judged = if !self.is_certified(token, Who::Node(node)) {
            Err(RejectReason::OtherCertificate) // the rest of the hello is not trusted
        } else if self.is_revoked_node(&self.connections[&token]) {
            Err(RejectReason::Revoked)
        } else {
            self.judge(hello)
        };
        match judged {
            // Every release knows this reason, and none stops because of it.
            Ok(_) if self.shuns(&hello.card) => self.refuse(token, RejectReason::ShuttingDown),
            Ok(version) => self.welcome(token, hello, version),
            // An inquiry, which has nothing to learn here.
            Err(told @ RejectReason::WrongDirection) if hello.reads & LEVEL_0_4 != 0 => {
                self.refuse(token, told);
            }
            Err(told) => {
                let is_superseded = self.is_superseded(&hello.card, told);
                if (node.0 as usize) < self.links.len() {
                    self.note_refusal(node, seen_from_here(told, hello));
                } else if matches!(told, RejectReason::OtherCluster { .. }) {
                    self.foreign_call = Some((node, self.now));
                }
                self.refuse(token, if is_superseded { RejectReason::Removed } else { told });
            }
        }
    }

    /// Whether a caller of an older epoch has no place in this one: it was removed or revoked, or
    /// another process has its id. It must stop, and not give up its data for a rejoin that fails.
    fn is_superseded(&self, theirs: &Card, refusal: RejectReason) -> bool {
        let ours = &self.settings.card;
        let is_older = theirs.cluster_id == ours.cluster_id
            && theirs.epoch.compare(ours.epoch) == Some(Ordering::Less);
        let link = self.links.get(theirs.identity.node.0 as usize);
        let is_gone = link.is_some_and(|link| {
            let has_other = link.up && link.peer.is_some_and(|(_, nonce)| nonce != theirs.nonce);
            // A silent one may be the caller's own predecessor.
            let is_replaced = has_other && self.now < self.heard_on(link) + self.settings.alive_ms;
            is_replaced || link.place == Place::Removed
        });
        match refusal {
            RejectReason::Revoked => is_older,
            RejectReason::OtherEpoch { .. } => is_older && is_gone,
            _ => false,
        }
    }

    /// Tells the log and the status why this node refuses a listed one, if that is news.
    fn note_refusal(&mut self, node: NodeId, reason: RejectReason) {
        let link = &mut self.links[node.0 as usize];
        if link.up || link.refusal.replace(reason) == Some(reason) {
            return;
        }
        if self.stranger_log.allows(self.now) {
            warn!(node = node.0, %reason, "refused a connection");
        }
        self.events.push_back(LinkEvent::Refused { node, reason, by_us: true });
    }

    /// Queues a refusal. The connection closes once the refusal is sent.
    pub(super) fn refuse(&mut self, token: Token, reason: RejectReason) {
        let connection = self.connection(token);
        (connection.state, connection.pass) = (State::Refused, None);
        let mut frame = FrameWriter::new();
        encode_reject(&reject_for(connection.reads, reason), frame.writer());
        self.queue(token, Kind::Reject, frame);
    }

    /// Decides whether to accept a hello, and returns the protocol version to speak.
    fn judge(&mut self, hello: &Hello) -> Result<u16, RejectReason> {
        let ours = &self.settings.card;
        let theirs = &hello.card;
        let Some(version) = hello.common_version() else {
            return Err(RejectReason::VersionUnsupported { min: VERSION_MIN, max: VERSION });
        };
        if let Some(demanded) = self.demanded_version().filter(|_| self.is_too_old(hello.reads)) {
            return Err(RejectReason::VersionUnsupported { min: demanded, max: demanded });
        }
        if theirs.identity == ours.identity && theirs.nonce == ours.nonce {
            return Err(RejectReason::SelfConnection);
        }
        if hello.to != ours.identity.node {
            return Err(RejectReason::WrongNode { node: ours.identity.node });
        }
        let own = ours.identity.node;
        self.judge_cluster(theirs)?;
        self.judge_place(theirs)?;
        if theirs.identity.node == own {
            self.note_own_claim(theirs.nonce);
            return Err(RejectReason::DuplicateNode);
        }
        if theirs.identity.node < own {
            return Err(RejectReason::WrongDirection);
        }
        self.ensure_link(theirs.identity.node);
        self.judge_duplicate((theirs.identity, theirs.nonce))?;
        Ok(version)
    }

    /// A second process under the id of a live node has to wait until the first is gone.
    fn judge_duplicate(&mut self, theirs: (Identity, u128)) -> Result<(), RejectReason> {
        let node = theirs.0.node;
        let link = &self.links[node.0 as usize];
        if link.peer.is_none_or(|peer| peer == theirs) {
            return Ok(());
        }
        let heard = self.heard_on(link);
        if self.now < heard + self.settings.alive_ms {
            self.note_claim(node, theirs.1, heard);
            return Err(RejectReason::DuplicateNode);
        }
        Ok(())
    }

    fn heard_on(&self, link: &Link) -> Ticks {
        let tokens = link.tokens.iter().flatten();
        tokens.map(|token| self.connections[token].heard).max().unwrap_or(0)
    }

    /// A hello may be a replay of an earlier one, so it changes no link yet. The caller must first
    /// answer with the connection epoch, which only this welcome reveals.
    fn welcome(&mut self, token: Token, hello: &Hello, version: u16) {
        let epoch = self.next_random();
        let card = self.settings.card;
        let (reads, provenance) = (READS, Some(self.provenance));
        let (connection_epoch, segment_bytes) = (epoch, self.segment_bytes);
        let welcome = Welcome { version, card, connection_epoch, reads, provenance, segment_bytes };
        let mut frame = FrameWriter::new();
        welcome.encode(frame.writer());
        self.queue(token, Kind::Welcome, frame);
        let Hello {
            card: Card { identity, nonce, .. }, channel, provenance, segment_bytes, ..
        } = *hello;
        let peer = Peer { identity, nonce, channel, provenance, segment_bytes };
        let connection = self.connection(token);
        connection.state = State::AwaitProof(peer);
        (connection.reads, connection.epoch) = (hello.reads, epoch);
    }

    /// The caller received the welcome, so its hello was no replay: adds the connection to a link.
    pub(super) fn proved(&mut self, token: Token, peer: Peer) {
        if let Some(why) = self.distrust(&self.connections[&token]) {
            return self.end(token, &Ended::Distrusted(why));
        }
        if self.is_too_old(self.connections[&token].reads) {
            return self.end(token, &Ended::Older);
        }
        // Another process may have connected since the hello.
        if let Err(reason) = self.judge_duplicate(peer.process()) {
            return self.end(token, &Ended::Refused(reason));
        }
        let node = peer.identity.node;
        let link = &self.links[node.0 as usize];
        let other = link.peer.is_some_and(|known| known != peer.process());
        if other || link.tokens[slot(peer.channel)].is_some() {
            // A new process, or the same process dials again. Its first connection may still look
            // alive from here, but the caller knows better.
            self.break_link(node, &Ended::Replaced);
        }
        let link = &mut self.links[node.0 as usize];
        if link.is_idle() {
            link.since = self.now;
        }
        link.tokens[slot(peer.channel)] = Some(token);
        self.open(token, peer);
    }

    /// Handles the welcome on a dialled connection.
    pub(super) fn welcomed(&mut self, token: Token, route: Route, welcome: &Welcome) {
        let Welcome { card: Card { identity, nonce, .. }, provenance, segment_bytes, .. } =
            *welcome;
        let peer = Peer { identity, nonce, channel: route.channel, provenance, segment_bytes };
        let known = self.links[route.node.0 as usize].peer;
        if identity.node != route.node || known.is_some_and(|known| known != peer.process()) {
            return self.end(token, &Ended::OtherNode);
        }
        if self.is_revoked_node(&self.connections[&token]) {
            self.note_refusal(route.node, RejectReason::Revoked);
        }
        if let Some(why) = self.distrust(&self.connections[&token]) {
            return self.end(token, &Ended::Distrusted(why));
        }
        if self.is_too_old(welcome.reads) {
            return self.end(token, &Ended::Older);
        }
        // This node may have changed its cluster or epoch since it sent the hello.
        if self.judge_cluster(&welcome.card).is_err() || self.shuns(&welcome.card) {
            return self.end(token, &Ended::OtherLife);
        }
        let connection = self.connection(token);
        (connection.reads, connection.epoch) = (welcome.reads, welcome.connection_epoch);
        self.open(token, peer);
        self.queue(token, Kind::Ping, FrameWriter::new()); // proves that the welcome arrived
    }

    fn open(&mut self, token: Token, peer: Peer) {
        let connection = self.connection(token);
        (connection.state, connection.called) = (State::Open(peer), None);
        let identity = peer.identity;
        let link = &mut self.links[identity.node.0 as usize];
        (link.provenance, link.segment_bytes) = (peer.provenance, Some(peer.segment_bytes));
        if link.opened(peer.channel, peer.process()) {
            self.unread.extend(link.tokens.into_iter().flatten());
            info!(node = identity.node.0, ?identity, "connected to a node");
            self.events.push_back(LinkEvent::Up(identity));
        }
    }

    /// Handles a refusal by the dialled node.
    pub(super) fn refused(&mut self, token: Token, node: NodeId, reason: RejectReason) {
        // A revoked node must not make this one give up its data, or stop.
        if self.is_revoked_node(&self.connections[&token]) {
            self.note_refusal(node, RejectReason::Revoked);
            return self.end(token, &Ended::Refused(RejectReason::Revoked));
        }
        match reason {
            RejectReason::OtherEpoch { epoch } | RejectReason::ForkedEpoch { epoch } => {
                self.note_epoch(node, epoch);
            }
            _ => {}
        }
        let link = &mut self.links[node.0 as usize];
        if link.refusal != Some(reason) {
            link.refusal = Some(reason);
            match reason {
                RejectReason::Starting => info!(node = node.0, %reason, "not connected yet"),
                _ => warn!(node = node.0, %reason, "refused by the other node"),
            }
            self.events.push_back(LinkEvent::Refused { node, reason, by_us: false });
        }
        self.end(token, &Ended::Refused(reason));
    }

    /// xorshift64*: connection epochs only have to differ from each other.
    pub(super) fn next_random(&mut self) -> u64 {
        let mut x = self.settings.random | 1;
        x ^= x >> 12;
        x ^= x << 25;
        x ^= x >> 27;
        self.settings.random = x;
        x.wrapping_mul(0x2545_F491_4F6C_DD1D).max(1)
    }
}
