//! How connections and links end: by a timeout, by an error, or with the whole transport.
//!
//! If a connection belongs to a link, the link ends with it. Nothing here dials again: each link
//! plans that itself.

use mio::Token;
use quorate_consensus::{NodeId, Ticks};
use tracing::{debug, info, warn};

use super::connection::Ended;
use super::socket::Socket;
use super::state::{Route, State};
use super::trouble::Trouble;
use super::users::why_closed;
use super::{HANDSHAKE_MS, LinkEvent, Transport};
use crate::tls::TlsError;

/// A node that is refused dials again well within this time.
const STRANGER_STAYS_MS: Ticks = 10_000;

impl Transport {
    /// This process has stood still for `stall_ms`. Its peers may have as well, as on one virtual
    /// machine, so that time does not count as their silence.
    pub(crate) fn excuse_silence(&mut self, stall_ms: Ticks, now: Ticks) {
        for connection in self.connections.values_mut() {
            connection.heard = (connection.heard + stall_ms).min(now);
        }
    }

    /// Ends connections that were silent or in their handshake for too long.
    pub(super) fn end_overdue(&mut self) {
        let (now, silence_ms) = (self.now, self.settings.silence_ms);
        let overdue = self.connections.values().filter(|connection| match connection.state {
            State::Open(_) => now >= connection.heard + silence_ms,
            State::Admin(admin) => now >= admin.deadline(),
            _ => now >= connection.born + HANDSHAKE_MS,
        });
        for token in overdue.map(|connection| connection.token).collect::<Vec<_>>() {
            self.end(token, &Ended::Silence);
        }
    }

    /// Ends the links that did not come up in time.
    pub(super) fn break_overdue_links(&mut self) {
        for node in 0..self.links.len() {
            let link = &self.links[node];
            if !link.up && !link.is_idle() && self.now >= link.since + HANDSHAKE_MS {
                self.break_link(NodeId(node as u32), &Ended::Silence);
            }
        }
    }

    /// Closes a connection, and the link it belongs to.
    pub(super) fn end(&mut self, token: Token, ended: &Ended) {
        if self.end_inquiry(token, ended) {
            return;
        }
        let Some(connection) = self.connections.get(&token) else { return };
        match connection.state.route() {
            Some(Route { node, .. }) => {
                let why = match (&connection.socket, ended, &connection.state) {
                    (
                        Socket::Unix(stream),
                        Ended::Closed | Ended::Io(_),
                        State::AwaitWelcome(..),
                    ) if !self.settings.takes_all_users => why_closed(stream).map(Ended::from),
                    _ => None,
                };
                self.note_distrust(node, ended);
                self.break_link(node, why.as_ref().unwrap_or(ended));
            }
            None => {
                let state = &connection.state;
                let is_stranger = matches!(state, State::AwaitHello);
                match ended {
                    // Log a stranger's connection; a refusal was logged already.
                    _ if matches!(state, State::Refused | State::Parting) => {
                        debug!(%ended, "closed")
                    }
                    Ended::Closed if matches!(state, State::Admin(_)) => debug!(%ended, "closed"),
                    _ if !self.stranger_log.allows(self.now) => {}
                    // A node that stops while it dials hangs up, and so does a check of the port.
                    _ if ended.is_hang_up() => {
                        info!(%ended, ?state, "closed a connection that had not identified itself");
                    }
                    _ => {
                        warn!(%ended, ?state, "closed a connection that had not identified itself")
                    }
                }
                if is_stranger {
                    self.note_stranger(ended);
                }
                self.close(token);
            }
        }
    }

    /// Probes of the port hang up all the time, and must not hide a reason such as a certificate.
    fn note_stranger(&mut self, ended: &Ended) {
        let is_cut_off = matches!(ended, Ended::Io(error) if TlsError::is_cut_off(error));
        if !(is_cut_off || ended.is_hang_up()) {
            self.stranger_stays_until = self.now + STRANGER_STAYS_MS;
        } else if self.now < self.stranger_stays_until {
            return;
        }
        self.stranger = Some(Trouble::of_end(ended, None));
    }

    /// Closes all connections of a link, and reports that it is down if it was up.
    pub(super) fn break_link(&mut self, node: NodeId, ended: &Ended) {
        let interval_ms = self.settings.connect_interval_ms;
        let link = &mut self.links[node.0 as usize];
        let down = link.peer.filter(|_| link.up);
        link.dial_refusal = if let Ended::Refused(reason) = ended { Some(*reason) } else { None };
        if link.dial_refusal.is_none() {
            link.forget_start();
        }
        if down.is_none() {
            let target = link.dialled.as_ref().map(ToString::to_string);
            link.failure = Some(Trouble::of_end(ended, target));
        }
        for token in link.reset(self.now, interval_ms).into_iter().flatten() {
            self.close(token);
        }
        match down {
            Some((identity, _)) => {
                info!(node = node.0, ?identity, %ended, "disconnected from a node");
                self.events.push_back(LinkEvent::Down(identity));
            }
            None => debug!(node = node.0, %ended, "not connected yet"),
        }
    }

    pub(super) fn close(&mut self, token: Token) {
        if let Some(mut connection) = self.connections.remove(&token) {
            // Closing ends the watching too; deregistering first keeps stale events away.
            let _ = connection.socket.deregister(&self.registry);
            connection.socket.shut();
        }
    }

    /// Ends every connection after its queued frames are sent: flushes and closes the sending side
    /// only, so that the other side reads the last messages before it finds the connection gone.
    pub(crate) fn say_goodbye(&mut self) {
        self.flush();
        for connection in self.connections.values_mut() {
            connection.finish();
        }
    }

    /// Sends the remaining frames and discards all input. Drops connections that the other side has
    /// closed.
    pub(crate) fn discard(&mut self, now: Ticks) {
        self.now = now;
        let poller = self.poller();
        poller.ready().for_each(drop); // every connection is visited below
        poller.clear();
        self.unread.clear(); // likewise
        let tokens: Vec<Token> = self.connections.keys().copied().collect();
        tokens.into_iter().for_each(|token| self.part(token));
    }

    /// True if no connection is left.
    pub(crate) fn is_silent(&self) -> bool {
        self.connections.is_empty()
    }
}

impl Drop for Transport {
    fn drop(&mut self) {
        if std::process::id() != self.process {
            return; // a forked child's copy: the parent goes on
        }
        self.listener.shut();
        self.connections.values().for_each(|connection| connection.socket.shut());
    }
}
