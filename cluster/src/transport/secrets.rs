//! The challenge for the cluster's secret, which precedes the judgement of a hello.
//!
//! A caller without the secret is refused with that reason, and has no other effect: it takes no
//! place in the list, claims no node's id, and learns nothing about the cluster. The dialling side
//! likewise rejects an answer from a node without the secret. [`crate::secret`] describes the
//! proofs.

use mio::Token;
use quorate_consensus::NodeId;
use tracing::warn;

use super::connection::Ended;
use super::state::State;
use super::{LinkEvent, Transport};
use crate::error::RejectReason;
use crate::secret::Greeting;
use crate::wire::{AdminHello, FrameWriter, Hello, Kind, Proof, encode_proofs};

/// A caller, and its hello.
#[derive(Clone, Copy, Debug)]
pub(super) enum Visitor {
    Node(Hello),
    Operator(AdminHello),
}

impl Transport {
    /// Challenges the visitor if a secret is required; `said` holds the hello's bytes.
    pub(super) fn greet(&mut self, token: Token, visitor: Visitor, said: &[u8]) {
        let secrets = &self.settings.secrets;
        let (greeting, reads) = match &visitor {
            Visitor::Node(hello) => (secrets.greet(hello.offer, said), hello.reads),
            Visitor::Operator(hello) => (secrets.greet_user(hello.offer, said), hello.reads),
        };
        self.connection(token).reads = reads;
        match greeting {
            Greeting::Welcome => self.meet(token, &visitor),
            Greeting::Refuse => self.refuse_without_secret(token, &visitor),
            Greeting::Challenge(random, called) => {
                let connection = self.connection(token);
                connection.state = State::AwaitSecret(Box::new(visitor));
                connection.called = Some(called);
                let mut frame = FrameWriter::new();
                frame.writer().u128(random);
                self.queue(token, Kind::Challenge, frame);
            }
        }
    }

    /// The caller answers the challenge.
    pub(super) fn hear_proofs(&mut self, token: Token, visitor: &Visitor, proofs: &[Proof]) {
        let connection = self.connection(token);
        if let Some(called) = &mut connection.called
            && called.is_convinced(proofs)
        {
            connection.secret = called.proved();
            self.meet(token, visitor);
        } else {
            self.refuse_without_secret(token, visitor);
        }
    }

    pub(super) fn meet(&mut self, token: Token, visitor: &Visitor) {
        match visitor {
            _ if self.parked.is_some() => self.meet_while_starting(token, visitor),
            Visitor::Node(hello) => self.answer(token, hello),
            Visitor::Operator(hello) => self.admin_hello(token, hello),
        }
    }

    fn refuse_without_secret(&mut self, token: Token, visitor: &Visitor) {
        let reason = RejectReason::NoSecret;
        let Visitor::Node(hello) = visitor else { return self.refuse_admin(token, reason) };
        let node = hello.card.identity.node;
        if self.is_news_of(node.0, reason) && self.stranger_log.allows(self.now) {
            warn!(node = node.0, %reason, "refused a connection");
        }
        self.refuse(token, reason);
    }

    /// Records the reason for the status, if the claimed node is expected to dial and is not
    /// connected. Returns false if that reason was recorded already.
    fn is_news_of(&mut self, node: u32, reason: RejectReason) -> bool {
        let is_other = node != self.settings.card.identity.node.0;
        let link =
            self.links.get_mut(node as usize).filter(|link| is_other && !link.up && !link.dials);
        link.is_none_or(|link| link.refusal.replace(reason) != Some(reason))
    }

    /// Answers the dialled node's challenge.
    pub(super) fn prove(&mut self, token: Token, proofs: &[Proof]) {
        let mut frame = FrameWriter::new();
        encode_proofs(proofs, frame.writer());
        self.queue(token, Kind::Proof, frame);
    }

    /// The dialled node answered, and did not show that it knows the secret.
    pub(super) fn disbelieve(&mut self, token: Token, node: NodeId) {
        let reason = RejectReason::NoSecret;
        let link = &mut self.links[node.0 as usize];
        if link.refusal.replace(reason) != Some(reason) {
            warn!(node = node.0, %reason, "refused the answer of the other node");
            self.events.push_back(LinkEvent::Refused { node, reason, by_us: true });
        }
        self.end(token, &Ended::Refused(reason));
    }
}
