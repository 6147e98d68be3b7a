//! The invariants of a [`Transport`], as checks.
//!
//! They relate the transport's own tables to each other. No bytes from the network can break them,
//! so a failure is always a bug in this module.

use quorate_consensus::NodeId;

use super::Transport;
use super::connection::Connection;
use super::link::{Link, slot};
use super::state::{Route, State};
use crate::replica::Channel;

impl Transport {
    /// Checks every invariant, in debug builds only. Called at the end of each step, except for
    /// [`Transport::discard`], which closes connections without updating their links.
    pub(super) fn assert_invariants(&self) {
        if !cfg!(debug_assertions) {
            return;
        }
        for (node, link) in (0..).map(NodeId).zip(&self.links) {
            link.assert_invariants(node);
            for channel in Channel::ALL {
                self.assert_channel(link, Route::of_link(node, channel));
            }
        }
        for (token, connection) in &self.connections {
            assert_eq!(*token, connection.token, "a connection is filed under another token");
            self.assert_connection(connection);
        }
    }

    /// A link's token names a live connection, whose state agrees with the link.
    fn assert_channel(&self, link: &Link, route: Route) {
        let Some(token) = link.tokens[slot(route.channel)] else { return };
        let state = self.connections.get(&token).map(|connection| &connection.state);
        assert_eq!(state.and_then(State::route), Some(route), "{token:?} is {state:?}");
        let process = match state {
            Some(State::Open(peer)) => Some(peer.process()),
            _ => None,
        };
        let expected = link.peer.filter(|_| link.open[slot(route.channel)]);
        assert_eq!(process, expected, "{route:?} is {state:?}, and its link disagrees");
    }

    /// A connection with a route is named by its link, and handshake data lasts no longer than the
    /// handshake needs it.
    fn assert_connection(&self, connection: &Connection) {
        let Connection { token, state, epoch, called, .. } = connection;
        if let Some(route) = state.route() {
            let named = self.links[route.node.0 as usize].tokens[slot(route.channel)];
            assert_eq!(named, Some(*token), "{route:?} is {state:?}, and not in its link");
            assert!(called.is_none(), "{route:?} is {state:?}, and keeps a challenge");
        }
        match state {
            State::Connecting(_) | State::AwaitWelcome(..) | State::AwaitHello => {
                assert_eq!(*epoch, 0, "{token:?} is {state:?}, and has a connection epoch");
            }
            State::AwaitSecret(_) => assert!(called.is_some(), "{token:?} has no challenge"),
            State::AwaitProof(_) => assert_ne!(*epoch, 0, "{token:?} was welcomed without epoch"),
            State::Open(_) | State::Refused | State::Parting | State::Admin(_) => {}
        }
    }
}

impl Link {
    /// Checks the link's own fields: a few comparisons, which every tick makes in all builds.
    pub(super) fn assert_invariants(&self, node: NodeId) {
        let Self { up, open, tokens, peer, .. } = self;
        assert_eq!(*up, !open.contains(&false), "link to {node}: open channels {open:?}");
        let expected = open.contains(&true).then_some(node);
        assert_eq!(peer.map(|(identity, _)| identity.node), expected, "open channels {open:?}");
        let has_tokens = open.iter().zip(tokens).all(|(open, token)| !open || token.is_some());
        assert!(has_tokens, "link to {node}: open channels {open:?}, tokens {tokens:?}");
    }
}
