//! The states of a connection, each with the facts that are known in it.
//!
//! ```text
//!   dialled:   Connecting --> AwaitWelcome -------------------> Open --> Parting
//!                                                                ^
//!   accepted:  AwaitHello --> [AwaitSecret] --+--> AwaitProof ---+
//!                                             +--> Admin
//!                                             +--> Refused
//! ```
//!
//! A connection may be closed in any state.

use std::fmt;

use quorate_consensus::{Identity, NodeId};

use super::admin::AdminState;
use super::secrets::Visitor;
use crate::replica::{Channel, Provenance};
use crate::secret::Calling;

/// The progress of a connection.
pub(super) enum State {
    /// Dialled; the socket is not connected yet.
    Connecting(Route),
    /// Dialled, and the hello is queued. [`Calling`] proves that this node knows the secret.
    AwaitWelcome(Route, Box<Calling>),
    /// Accepted; no hello has arrived yet.
    AwaitHello,
    /// Accepted and challenged; the visitor has to prove that it knows the secret.
    AwaitSecret(Box<Visitor>),
    /// Accepted and welcomed; the peer has to show that it received the welcome.
    AwaitProof(Peer),
    /// The handshake is complete, and messages flow.
    Open(Peer),
    /// Refused; closes once the refusal is sent.
    Refused,
    /// The peer was removed; closes once the queue is sent and the peer has closed its side.
    Parting,
    /// An operator or a guest passed the handshake's checks.
    Admin(AdminState),
}

/// A connection's place among the links.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Route {
    pub(super) node: NodeId,
    pub(super) channel: Channel,
    /// It only asks, and is no part of the link; see [`inquiry`](super::inquiry).
    pub(super) is_inquiry: bool,
}

impl Route {
    pub(super) fn of_link(node: NodeId, channel: Channel) -> Self {
        Self { node, channel, is_inquiry: false }
    }
}

/// The node at the other end of a connection, as its hello or welcome described it.
#[derive(Clone, Copy, Debug)]
pub(super) struct Peer {
    pub(super) identity: Identity,
    /// Distinguishes two processes that claim the same identity.
    pub(super) nonce: u128,
    pub(super) channel: Channel,
    /// The state that the node started with; the first release does not send it.
    pub(super) provenance: Option<Provenance>,
    /// The size limit of the node's segment, bytes; 0 if the node did not send it.
    pub(super) segment_bytes: u64,
}

impl State {
    /// The connection's link and channel; `None` if it belongs to no link.
    pub(super) fn route(&self) -> Option<Route> {
        match self {
            Self::Connecting(route) | Self::AwaitWelcome(route, _) => {
                Some(*route).filter(|route| !route.is_inquiry)
            }
            Self::Open(peer) => Some(Route::of_link(peer.identity.node, peer.channel)),
            Self::AwaitHello | Self::AwaitSecret(_) | Self::AwaitProof(_) => None,
            Self::Refused | Self::Parting | Self::Admin(_) => None,
        }
    }

    /// The node that the connection inquires after, if it is an inquiry.
    pub(super) fn inquired(&self) -> Option<NodeId> {
        let (Self::Connecting(route) | Self::AwaitWelcome(route, _)) = self else { return None };
        route.is_inquiry.then_some(route.node)
    }

    pub(super) fn is_open(&self) -> bool {
        matches!(self, Self::Open(_))
    }
}

/// The state's name without handshake data, which does not belong in the log.
impl fmt::Debug for State {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Connecting(_) => "Connecting",
            Self::AwaitWelcome(..) => "AwaitWelcome",
            Self::AwaitHello => "AwaitHello",
            Self::AwaitSecret(_) => "AwaitSecret",
            Self::AwaitProof(_) => "AwaitProof",
            Self::Open(_) => "Open",
            Self::Refused => "Refused",
            Self::Parting => "Parting",
            Self::Admin(admin) => return write!(f, "Admin({admin:?})"),
        })
    }
}

impl Peer {
    /// The identity and the nonce, which together name one process.
    pub(super) fn process(&self) -> (Identity, u128) {
        (self.identity, self.nonce)
    }
}
