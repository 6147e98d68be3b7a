//! How connections begin: accepted if there is room, or dialled, one for each channel of a link.
//!
//! The handshake then decides whether the other side is welcome; see
//! [`admission`](super::admission).

use std::io;

use mio::Token;
use quorate_consensus::{NodeId, Ticks};
use tracing::{debug, warn};

use super::connection::{Connection, Ended};
use super::link::slot;
use super::room::Caller;
use super::socket::{Socket, Target};
use super::state::{Route, State};
use super::trouble::Trouble;
use super::users::check_peer;
use super::{NEVER, Transport};
use crate::replica::Channel;
use crate::secret::Calling;
use crate::wire::{FrameWriter, Hello, Kind};

/// How many connections are accepted before the open ones get their turn. A caller that sends its
/// hello at once is read before enough later callers arrive to displace it.
const ACCEPTS_AN_ITERATION: usize = 16;

/// How long to wait after accepting failed, ms.
const ACCEPT_PAUSE_MS: Ticks = 100;

impl Transport {
    /// Accepts waiting connections, for one iteration.
    pub(super) fn accept(&mut self) {
        self.accept_at = NEVER;
        for _ in 0..ACCEPTS_AN_ITERATION {
            match self.listener.accept() {
                Ok((socket, from)) => {
                    let caller = self.caller(from);
                    self.admit(socket, caller);
                }
                Err(error) if error.kind() == io::ErrorKind::WouldBlock => return,
                Err(error) if error.kind() == io::ErrorKind::Interrupted => {}
                Err(error) if error.kind() == io::ErrorKind::ConnectionAborted => {}
                Err(error) => {
                    // Out of descriptors, say. The readiness event is spent, so come back.
                    warn!(%error, "cannot accept a connection, retrying");
                    self.accept_at = self.now + ACCEPT_PAUSE_MS;
                    return;
                }
            }
        }
        self.accept_at = self.now; // more may wait
    }

    /// Keeps an accepted connection if there is room for it. The cheapest check comes first.
    fn admit(&mut self, socket: Socket, caller: Caller) {
        if !self.has_room(caller) {
            if self.stranger_log.allows(self.now) {
                warn!(?caller, "refused a connection: too many from the same source");
            }
            return;
        }
        if let Err(error) = self.check_user(&socket) {
            self.stranger = Some(Trouble::of_io(&error));
            if self.stranger_log.allows(self.now) {
                warn!(%error, "refused a connection");
            }
            return;
        }
        socket.prepare(&self.settings.options);
        let socket = match self.secure(socket, None) {
            Ok(socket) => socket,
            Err(error) => return debug!(%error, ?caller, "closed a new connection"),
        };
        if let Some(token) = self.adopt(socket, State::AwaitHello) {
            self.connection(token).caller = caller;
            self.make_room(caller);
        }
    }

    /// Refuses another user of the machine, unless the settings let all users in.
    fn check_user(&self, socket: &Socket) -> io::Result<()> {
        match socket {
            Socket::Unix(stream) if !self.settings.takes_all_users => check_peer(stream),
            _ => Ok(()),
        }
    }

    /// Registers a socket as a connection. `None` if the operating system cannot watch it.
    fn adopt(&mut self, mut socket: Socket, state: State) -> Option<Token> {
        let token = Token(self.next_token);
        self.next_token += 1;
        if let Err(error) = socket.register(&self.registry, token) {
            warn!(%error, "closed a connection that cannot be polled");
            return None;
        }
        self.connections.insert(token, Connection::new(token, socket, state, self.now));
        Some(token)
    }

    /// Dials a node once for each channel. If one attempt fails, so does the link.
    pub(super) fn dial(&mut self, node: NodeId, target: &Target) {
        let link = &mut self.links[node.0 as usize];
        link.since = self.now;
        link.dialled = Some(target.clone());
        for channel in Channel::ALL {
            let token = match self.dial_one(Route::of_link(node, channel), target) {
                Ok(token) => token,
                Err(ended) => return self.break_link(node, &ended),
            };
            self.links[node.0 as usize].tokens[slot(channel)] = Some(token);
        }
        // A unix socket is connected already, without any event to come.
        for token in self.links[node.0 as usize].tokens.into_iter().flatten() {
            self.writable(token);
        }
    }

    pub(super) fn dial_one(&mut self, route: Route, target: &Target) -> Result<Token, Ended> {
        let socket = self.listener.dial(target, route.channel, &self.settings.options)?;
        self.check_user(&socket)?;
        let socket = self.secure(socket, Some(route.node))?;
        self.adopt(socket, State::Connecting(route)).ok_or(Ended::Closed)
    }

    /// Queues the hello on a dialled socket that has just connected.
    pub(super) fn say_hello(&mut self, token: Token, route: Route) {
        let secrets = &self.settings.secrets;
        let (offer, provenance) = (secrets.offer(), Some(self.provenance));
        let hello = self.demanding(Hello::new(self.settings.card, route.node, route.channel));
        let hello = Hello { offer, provenance, segment_bytes: self.segment_bytes, ..hello };
        let mut frame = FrameWriter::new();
        hello.encode(frame.writer());
        let calling = Box::new(Calling::new(secrets, frame.short_payload()));
        self.connection(token).state = State::AwaitWelcome(route, calling);
        self.queue(token, Kind::Hello, frame);
    }
}
