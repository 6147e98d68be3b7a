//! All connections of one server, as a state machine without sockets, threads or a clock.
//!
//! The server feeds in bytes and the outcome of its call, lets [`Clients::turn`] run on a snapshot,
//! and takes out bytes and the next call. One call is under way at a time. It carries the writes
//! that all connections have gathered since the last, so a busy server has cheap writes.
//!
//! Invariants, which the tests attack with random schedules:
//! * Replies leave in the order of their requests. Each shows the effect of all earlier requests of
//!   its connection, and of no later one.
//! * Events and replies leave in the order of their zxids, the event first. For that, a turn fires
//!   the snapshot's changes before it answers from it, and a connection holds its events back while
//!   it has requests in the call.
//! * A connection that could have missed an event or a reply is closed. Clients know how to go on
//!   from there.

mod complaints;
mod connection;
mod inbox;
mod login;
mod outbox;
mod sasl;
#[cfg(test)]
mod tests;
pub(crate) mod traffic;
pub(crate) mod watches;

use std::collections::{BTreeMap, BTreeSet, VecDeque};

use self::complaints::Complaints;
use self::connection::Stage;
pub(crate) use self::connection::{Connection, Peer, session_id};
use self::inbox::Load;
use self::traffic::Traffic;
use self::watches::Watches;
use crate::acl::{Acl, Id, permits};
use crate::error::{Error, ErrorCode};
use crate::leader::writes::{self, CALL_BYTES};
use crate::liveness::{Patience, Sign};
use crate::options::{Reconfig, ServerOptions};
use crate::tree::Tree;
use crate::tree::journal::{Change, Event, Follower};

/// The most requests of one call. More would only make the other nodes' calls wait longer.
const CALL_REQUESTS: usize = 1024;

/// A connection gives its buffers back after so much silence.
const IDLE_MS: u64 = 500;

/// A failed SASL login is told after this time at the earliest. That slows guessing, and kazoo
/// reports a timeout if the failure overtakes the thread that waits for the connection.
const FAILED_LOGIN_MS: u64 = 50;

/// The name of a connection. None is given twice.
pub(crate) type ConnectionId = u64;

/// How far the node can serve clients.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Service {
    Full,
    ReadOnly,
    None,
}

/// Work that only the server can do.
pub(crate) enum Errand {
    /// Ends with [`Clients::say`].
    Word(ConnectionId, [u8; 4]),
    /// Ends with [`Clients::reconfigured`].
    Reconfig(ConnectionId, Reconfig),
}

/// The end of a call.
pub(crate) enum Outcome {
    Done(Vec<u8>),
    /// The leader did none of it, perhaps because of one request.
    Rejected,
    /// The leader was not reached, or its answer did not come.
    Lost,
}

/// The state that all connections share.
pub(crate) struct Common {
    pub(crate) options: ServerOptions,
    pub(crate) service: Service,
    pub(crate) now_ms: u64,
    /// Every read lease shows the commits up to this log index.
    pub(crate) acknowledged: quorate::Index,
    pub(crate) watches: Watches,
    pub(crate) traffic: Traffic,
    pub(crate) failed_logins: u64,
    pub(crate) complaints: Complaints,
    /// The sessions that gave a sign of life, for the server to take.
    pub(crate) heard: Vec<(i64, Sign)>,
    pub(crate) patience: Patience,
    pub(crate) errands: Vec<Errand>,
    follower: Follower,
    load: Load,
    sessions: BTreeSet<(i64, ConnectionId)>,
    is_reconfiguring: bool,
}

/// See the module.
pub(crate) struct Clients {
    pub(crate) common: Common,
    pub(crate) connections: BTreeMap<ConnectionId, Box<Connection>>,
    /// The connections that the next turn looks at.
    due: Vec<ConnectionId>,
    /// The connections that wait for room among the large requests.
    stalled: BTreeSet<ConnectionId>,
    large_bytes_seen: usize,
    /// The connections that wait for the next call.
    line: VecDeque<ConnectionId>,
    /// The connections of the call under way, each with the number of its answers.
    call: Vec<(ConnectionId, usize)>,
    outcome: Option<Outcome>,
    reconfigured: Option<(ConnectionId, Result<(), ErrorCode>)>,
    /// The number of further calls with a single request, which find the rejected request.
    singles: usize,
}

impl Clients {
    pub(crate) fn new(options: ServerOptions, tree: &Tree<'_>) -> Result<Self, Error> {
        let common = Common {
            watches: Watches::new(options.max_watches),
            options,
            service: Service::Full,
            now_ms: 0,
            acknowledged: quorate::Index(u64::MAX),
            traffic: Traffic::default(),
            failed_logins: 0,
            complaints: Complaints::default(),
            heard: Vec::new(),
            patience: Patience::default(),
            errands: Vec::new(),
            follower: Follower::at(tree)?,
            load: Load::default(),
            sessions: BTreeSet::new(),
            is_reconfiguring: false,
        };
        Ok(Self {
            common,
            connections: BTreeMap::new(),
            due: Vec::new(),
            stalled: BTreeSet::new(),
            large_bytes_seen: 0,
            line: VecDeque::new(),
            call: Vec::new(),
            outcome: None,
            reconfigured: None,
            singles: 0,
        })
    }

    pub(crate) fn get(&self, id: ConnectionId) -> Option<&Connection> {
        self.connections.get(&id).map(|connection| &**connection)
    }

    pub(crate) fn all(&self) -> impl ExactSizeIterator<Item = &Connection> {
        self.connections.values().map(|connection| &**connection)
    }

    /// The number of requests under way.
    pub(crate) fn outstanding(&self) -> usize {
        self.common.load.requests
    }

    /// Whether a turn has work even without new input.
    pub(crate) fn is_due(&self) -> bool {
        !self.due.is_empty() || self.outcome.is_some() || self.reconfigured.is_some()
    }

    /// Changes a connection, if it still exists, and lets the next turn look at it.
    fn with(&mut self, id: ConnectionId, change: impl FnOnce(&mut Connection, &mut Common)) {
        if let Some(connection) = self.connections.get_mut(&id) {
            change(connection, &mut self.common);
            if self.due.last() != Some(&id) {
                self.due.push(id);
            }
        }
    }

    pub(crate) fn accept(&mut self, id: ConnectionId, peer: &Peer) {
        self.connections.insert(id, Box::new(Connection::new(id, peer, &self.common)));
    }

    /// Adds the identity of a verified client certificate, before the connection's first bytes.
    pub(crate) fn certify(&mut self, id: ConnectionId, subject: &str) {
        self.with(id, |connection, common| {
            if connection.login.add(Id::new("x509", subject), &common.options).is_err() {
                connection.complain(common, "the subject of its certificate is too long");
            }
        });
    }

    pub(crate) fn receive(&mut self, id: ConnectionId, bytes: &[u8]) {
        self.with(id, |connection, _| connection.inbox.receive(bytes));
    }

    /// The client sends no more. Its last requests are still done: one may end its session.
    pub(crate) fn hang_up(&mut self, id: ConnectionId) {
        self.with(id, |connection, _| connection.has_hung_up = true);
    }

    /// The socket has taken so many bytes of the output.
    pub(crate) fn sent(&mut self, id: ConnectionId, count: usize) {
        let Some(connection) = self.connections.get_mut(&id) else { return };
        let had_backlog = connection.outbox.has_backlog();
        connection.outbox.advance(count);
        if had_backlog && !connection.outbox.has_backlog() {
            self.due.push(id);
        }
    }

    /// The socket is closed.
    pub(crate) fn remove(&mut self, id: ConnectionId) {
        if let Some(mut connection) = self.connections.remove(&id) {
            connection.close(&mut self.common);
            self.stalled.remove(&id);
            self.wake_stalled();
        }
    }

    /// Sends the answer to a four-letter word.
    pub(crate) fn say(&mut self, id: ConnectionId, text: String) {
        self.with(id, |connection, common| {
            connection.outbox.bytes = text.into_bytes();
            connection.close(common);
        });
    }

    /// The next turn's snapshot must begin after this.
    pub(crate) fn reconfigured(&mut self, id: ConnectionId, outcome: Result<(), ErrorCode>) {
        self.reconfigured = Some((id, outcome));
    }

    /// The next turn's snapshot must begin after this.
    pub(crate) fn complete(&mut self, outcome: Outcome) {
        assert!(!self.call.is_empty() && self.outcome.is_none(), "no call is under way");
        self.outcome = Some(outcome);
    }

    /// Clients learn of a change by losing their connection, as with ZooKeeper.
    pub(crate) fn set_service(&mut self, service: Service) {
        if std::mem::replace(&mut self.common.service, service) != service {
            match service {
                Service::Full => tracing::info!("the node has a quorum and serves all clients"),
                // Scripts wait for ZooKeeper's words.
                Service::ReadOnly => tracing::info!("Read-only server started: there is no quorum"),
                Service::None => tracing::info!("the node has no quorum and serves no clients"),
            }
            self.close_sessions();
        }
    }

    fn close_sessions(&mut self) {
        for (id, connection) in &mut self.connections {
            if !matches!(connection.stage, Stage::Greeting | Stage::Word) {
                connection.close(&mut self.common);
                self.due.push(*id);
            }
        }
    }

    /// This server has stood still for so long. That was no silence of its clients.
    pub(crate) fn pardon(&mut self, pause_ms: u64) {
        let now_ms = self.common.now_ms;
        for connection in self.connections.values_mut() {
            connection.heard_ms = now_ms.min(connection.heard_ms + pause_ms);
            connection.inbox.pardon(pause_ms, now_ms);
        }
    }

    /// Ends overdue connections, and takes the buffers of idle ones.
    pub(crate) fn sweep(&mut self, unconfirmed_ms: u64) {
        for (id, connection) in &mut self.connections {
            if connection.is_muted && self.common.now_ms - connection.heard_ms >= FAILED_LOGIN_MS {
                connection.is_muted = false;
                self.due.push(*id);
            }
            self.due.extend(connection.left_at.map(|_| *id));
            if connection.is_kept_waiting() {
                connection.give_sign(&mut self.common);
            }
            if connection.is_overdue(&self.common, unconfirmed_ms) {
                connection.abort(&mut self.common);
                self.due.push(*id);
            } else if !self.stalled.is_empty() && connection.inbox.is_dawdling(self.common.now_ms) {
                connection
                    .complain(&mut self.common, "its large request is blocking other clients");
                self.due.push(*id);
            } else if self.common.now_ms - connection.heard_ms > IDLE_MS {
                connection.outbox.shrink();
                connection.inbox.queue.shrink_to_fit();
            }
        }
    }

    /// Does all that this snapshot allows. Returns the connections that may have output, may want
    /// input again, or may be finished.
    pub(crate) fn turn(&mut self, tree: &Tree<'_>) -> Vec<ConnectionId> {
        self.follow(tree);
        self.land(tree);
        if let Some((id, outcome)) = self.reconfigured.take() {
            self.common.is_reconfiguring = false;
            self.with(id, |connection, common| connection.unpark(outcome, tree, common));
        }
        self.wake_stalled();
        let mut touched = std::mem::take(&mut self.due);
        touched.sort_unstable();
        touched.dedup();
        for id in &touched {
            let Some(connection) = self.connections.get_mut(id) else { continue };
            if connection.step(tree, &mut self.common) {
                self.due.push(*id);
            }
            if connection.inbox.is_stalled && connection.queued() == 0 {
                self.stalled.insert(*id);
            }
            if !connection.is_in_line && connection.wants_call(&self.common) {
                connection.is_in_line = true;
                self.line.push_back(*id);
            }
            self.wake_stalled();
        }
        touched
    }

    fn wake_stalled(&mut self) {
        let large_bytes = self.common.load.large_bytes;
        if large_bytes < std::mem::replace(&mut self.large_bytes_seen, large_bytes) {
            self.due.extend(std::mem::take(&mut self.stalled));
        }
    }

    fn follow(&mut self, tree: &Tree<'_>) {
        let mut follower = self.common.follower;
        let followed = follower.follow(tree, |change| match change {
            Change::Znode(event) => self.fire(&event),
            Change::Session { id, owner } => self.supersede(id, owner),
        });
        let before = std::mem::replace(&mut self.common.follower, follower);
        match followed {
            Ok(()) => {}
            Err(Error::TooOld { .. }) if follower.is_after(&before) => self.skip_changes(tree),
            Err(_) => {
                if !self.common.sessions.is_empty() {
                    tracing::warn!(
                        "this node skipped changes to the znode tree, so its clients must reconnect"
                    );
                }
                self.close_sessions();
            }
        }
    }

    /// The journal no longer has all changes since the last turn. Only watches can have missed one.
    fn skip_changes(&mut self, tree: &Tree<'_>) {
        if !self.common.watches.is_empty() {
            tracing::warn!(
                "this node skipped changes to the znode tree, so clients with watches must \
                 reconnect. Raise journal_bytes (quorate.journalBytes) to avoid this"
            );
        }
        for id in self.connections.keys().copied().collect::<Vec<_>>() {
            self.with(id, |connection, common| {
                if common.watches.has_watcher(id) {
                    connection.close(common);
                } else if let Stage::Open { owner } = connection.stage {
                    connection.check_owner(owner, tree);
                }
            });
        }
    }

    fn fire(&mut self, event: &Event<'_>) {
        if self.common.watches.is_empty() {
            return;
        }
        for id in self.common.watches.fire(event) {
            self.with(id, |connection, common| {
                if connection.is_superseded || !permits(event.acl, Acl::READ, &connection.login.ids)
                {
                    return;
                }
                let hold = connection.flight.is_some();
                connection.outbox.event(event.zxid, event.kind, event.path, hold);
                connection.traffic.events += 1;
                common.traffic.events += 1;
                if connection.outbox.event_bytes > common.options.max_waiting_event_bytes {
                    connection.complain(common, "it does not read its watch events");
                    connection.abort(common);
                }
            });
        }
    }

    fn supersede(&mut self, session: i64, new_owner: i64) {
        let holders = self.common.sessions.range((session, 0)..=(session, ConnectionId::MAX));
        for id in holders.map(|(_, id)| *id).collect::<Vec<_>>() {
            self.with(id, |connection, _| {
                let is_older =
                    matches!(connection.stage, Stage::Open { owner } if owner < new_owner);
                connection.is_superseded |= is_older;
            });
        }
    }

    fn land(&mut self, tree: &Tree<'_>) {
        let Some(outcome) = self.outcome.take() else { return };
        let call = std::mem::take(&mut self.call);
        let requests: usize = call.iter().map(|(_, count)| (*count).max(1)).sum();
        match outcome {
            Outcome::Done(bytes) => {
                let answers: Vec<_> = writes::answers(&bytes).collect();
                let mut rest = &answers[..];
                for (id, count) in call {
                    let own = rest.split_off(..count.min(rest.len())).unwrap_or_default();
                    self.with(id, |connection, common| connection.land(own, tree, common));
                }
            }
            Outcome::Rejected if requests > 1 => {
                self.singles = requests;
                call.iter().for_each(|(id, _)| self.with(*id, |it, _| it.turn_back()));
            }
            Outcome::Rejected | Outcome::Lost => {
                call.iter().for_each(|(id, _)| self.with(*id, Connection::close));
            }
        }
    }

    /// The arguments of the next call, if none is under way and a connection needs one.
    pub(crate) fn next_call(&mut self) -> Option<Vec<u8>> {
        if !self.call.is_empty() {
            return None;
        }
        let (mut args, mut room) = (Vec::new(), if self.singles > 0 { 1 } else { CALL_REQUESTS });
        while room > 0
            && args.len() < CALL_BYTES
            && let Some(id) = self.line.pop_front()
        {
            let Some(connection) = self.connections.get_mut(&id) else { continue };
            connection.is_in_line = false;
            if connection.wants_call(&self.common) {
                let count = connection.join_call(&mut args, room);
                room -= count.max(1);
                self.call.push((id, count));
            }
        }
        self.call.first()?;
        self.singles = self.singles.saturating_sub(1);
        Some(args)
    }
}
