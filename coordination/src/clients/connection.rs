//! One connection: its stages, from the first bytes to its end.
//!
//! ```text
//!   Greeting --> (Unproved) --> Admitting --> Open --> Closing
//!       +------> ReadOnly ---------------------------->+
//!       +------> Word -------------------------------->+
//! ```

use std::net::SocketAddr;

use super::inbox::{Inbox, Opening, Queued};
use super::login::Login;
use super::outbox::Outbox;
use super::traffic::{LastReply, Traffic};
use super::{Common, ConnectionId, Errand, Service};
use crate::liveness::Sign;
use crate::tree::Tree;
use crate::wire::connect::{Connect, Password};

/// A sign of life is passed on at most this often.
const REPORT_MS: u64 = 10;

/// The facts about a new connection that only the server knows.
pub(crate) struct Peer {
    pub(crate) address: SocketAddr,
    pub(crate) is_linearizable: bool,
    /// Unpredictable bits for a session's id, its password and a SASL nonce.
    pub(crate) random: [[u8; 16]; 3],
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Stage {
    Greeting,
    /// The server prepares the answer to a four-letter word.
    Word,
    /// The client has been told a session, which is stored only after the demanded login.
    Unproved,
    /// The leader is to open or resume the session.
    Admitting {
        is_new: bool,
        is_told: bool,
    },
    Open {
        owner: i64,
    },
    /// The session exists on this connection only.
    ReadOnly,
    /// The last bytes are being sent.
    Closing,
}

/// A connection's part of the call that is under way.
#[derive(Clone, Copy, Debug)]
pub(super) struct Flight {
    /// The connect, or so many requests from the front of the queue.
    pub(super) answers: usize,
    /// The number of requests that had arrived before the call began.
    pub(super) arrived: usize,
}

pub(crate) struct Connection {
    pub(super) id: ConnectionId,
    pub(crate) address: SocketAddr,
    pub(super) is_linearizable: bool,
    pub(super) stage: Stage,
    pub(super) connect: Connect,
    pub(super) login: Login,
    pub(super) inbox: Inbox,
    pub(super) outbox: Outbox,
    pub(super) flight: Option<Flight>,
    /// The number of queued requests that arrived before a call that has completed.
    pub(super) fresh: usize,
    /// The first request is a `reconfig` that another thread carries out.
    pub(super) is_parked: bool,
    /// The session has ended or moved. The replies of the call under way are still due.
    pub(super) is_superseded: bool,
    /// The first request is a `Close`, and the session is ending in pieces.
    pub(super) is_leaving: bool,
    /// The client has shown the password of the session that it asks to resume.
    is_returning: bool,
    pub(super) has_hung_up: bool,
    /// The output waits for a later sweep, because it ends with a failed SASL login.
    pub(super) is_muted: bool,
    /// The connection is in the line for the next call.
    pub(super) is_in_line: bool,
    pub(crate) accepted_ms: u64,
    pub(super) heard_ms: u64,
    pub(crate) traffic: Traffic,
    pub(crate) last: LastReply,
}

/// A session id has the server's id in its high byte. ZooKeeper's files reserve 0, `i64::MIN` and
/// the high byte 255.
pub(crate) fn session_id(server_id: u8, random: [u8; 16]) -> i64 {
    i64::from(server_id.min(254)) << 56 | (u128::from_be_bytes(random) >> 72).max(1) as i64
}

impl Connection {
    pub(super) fn new(id: ConnectionId, peer: &Peer, common: &Common) -> Self {
        let [session, password, nonce] = peer.random;
        let session = session_id(common.options.server_id.unwrap_or(1), session);
        Self {
            id,
            address: peer.address,
            is_linearizable: peer.is_linearizable,
            stage: Stage::Greeting,
            connect: Connect { session, password: Password(password), ..Connect::default() },
            login: Login::new(peer.address.ip(), u128::from_be_bytes(nonce), &common.options),
            inbox: Inbox::default(),
            outbox: Outbox::default(),
            flight: None,
            fresh: 0,
            is_parked: false,
            is_superseded: false,
            is_leaving: false,
            is_returning: false,
            has_hung_up: false,
            is_muted: false,
            is_in_line: false,
            accepted_ms: common.now_ms,
            heard_ms: common.now_ms,
            traffic: Traffic::default(),
            last: LastReply::default(),
        }
    }

    /// The id and the timeout of its session.
    pub(crate) fn session(&self) -> Option<(i64, i32)> {
        matches!(self.stage, Stage::Open { .. } | Stage::ReadOnly)
            .then_some((self.connect.session, self.connect.timeout_ms))
    }

    pub(crate) fn queued(&self) -> usize {
        self.inbox.queue.len()
    }

    pub(crate) fn wants_input(&self) -> bool {
        (self.stage == Stage::Greeting || self.takes_requests())
            && !self.inbox.is_stalled
            && !self.has_hung_up
    }

    pub(crate) fn output(&self) -> &[u8] {
        if self.is_muted { &[] } else { self.outbox.unsent() }
    }

    /// Whether the socket can be closed.
    pub(crate) fn is_finished(&self) -> bool {
        self.stage == Stage::Closing && self.outbox.unsent().is_empty()
    }

    pub(super) fn takes_requests(&self) -> bool {
        matches!(self.stage, Stage::Unproved | Stage::Open { .. } | Stage::ReadOnly)
    }

    /// Does all that can be done without the leader. Returns whether another step may do more.
    pub(super) fn step(&mut self, tree: &Tree<'_>, common: &mut Common) -> bool {
        if self.is_leaving {
            self.leave(tree, common);
        } else if self.is_superseded && self.flight.is_none() {
            self.close(common);
        }
        if self.stage == Stage::Greeting {
            self.greet(common);
            if matches!(self.stage, Stage::Admitting { is_new: false, .. }) {
                let stored = tree.session(self.connect.session).ok().flatten();
                self.is_returning = stored.is_some_and(|it| it.password == self.connect.password);
            }
        }
        if self.takes_requests() {
            self.take_requests(common);
        }
        let answered = self.answer_here(tree, common);
        let is_waiting =
            self.queued() > 0 || matches!(self.stage, Stage::Word | Stage::Admitting { .. });
        let goes_on = answered > 0 && (self.inbox.is_stalled || self.can_answer_here(common));
        if self.has_hung_up && !is_waiting && !goes_on {
            if matches!(self.stage, Stage::Open { .. }) {
                common.heard.push((self.connect.session, Sign::Left));
            }
            self.close(common);
        }
        goes_on
    }

    fn greet(&mut self, common: &mut Common) {
        match self.inbox.opening() {
            None => {}
            Some(Opening::Word(word)) if word.iter().all(u8::is_ascii_lowercase) => {
                self.stage = Stage::Word;
                common.errands.push(Errand::Word(self.id, word));
            }
            Some(Opening::Word(word)) => self.complain(
                common,
                match &word {
                    b"GET " | b"POST" | b"PUT " | b"HEAD" | b"OPTI" | b"Host" => "it speaks HTTP",
                    [0x16, 3, ..] => "it speaks TLS to a plain port",
                    _ => "its first frame is longer than 1 KiB",
                },
            ),
            Some(Opening::Connect(frame)) => match Connect::decode_request(&frame) {
                Ok(asked) => self.take_connect(asked, common),
                Err(_) => self.complain(common, "its connect request cannot be read"),
            },
        }
    }

    fn take_connect(&mut self, asked: Connect, common: &mut Common) {
        self.count_received(1, common);
        let (options, is_new) = (&common.options, asked.session == 0);
        let Connect { session, password, .. } = if is_new { self.connect } else { asked };
        let timeout_ms =
            asked.timeout_ms.clamp(options.min_session_timeout_ms, options.max_session_timeout_ms);
        let read_only = asked.read_only.map(|_| common.service == Service::ReadOnly);
        self.connect = Connect { session, password, timeout_ms, read_only, ..asked };
        // A node without a quorum cannot keep a stored session alive, so it resumes none.
        let may_read = is_new
            && asked.read_only == Some(true)
            && asked.last_zxid <= common.follower.zxid()
            && !self.is_linearizable;
        self.stage = match common.service {
            Service::Full if is_new && !self.login.is_sufficient(options) => Stage::Unproved,
            Service::Full => Stage::Admitting { is_new, is_told: false },
            Service::ReadOnly if may_read => Stage::ReadOnly,
            Service::ReadOnly | Service::None => return self.close(common),
        };
        if self.takes_requests() {
            self.tell_session(common);
        }
    }

    pub(super) fn tell_session(&mut self, common: &mut Common) {
        self.connect.encode_reply(&mut self.outbox.bytes);
        self.heard_ms = common.now_ms;
        self.traffic.count_reply(common.now_ms - self.accepted_ms);
        common.traffic.count_reply(common.now_ms - self.accepted_ms);
    }

    fn take_requests(&mut self, common: &mut Common) {
        let is_logged_in = self.login.is_sufficient(&common.options);
        match self.inbox.cut(&mut common.load, &common.options, is_logged_in, common.now_ms) {
            Ok(0) => {}
            Ok(count) => {
                self.count_received(count as u64, common);
                if is_logged_in && common.now_ms >= self.heard_ms + REPORT_MS {
                    self.give_sign(common);
                }
            }
            Err(length) => {
                let reason = format!("a request of {length} bytes is not within jute.maxbuffer");
                self.complain(common, &reason);
            }
        }
    }

    pub(super) fn give_sign(&mut self, common: &mut Common) {
        self.heard_ms = common.now_ms;
        if self.is_returning || matches!(self.stage, Stage::Open { .. }) {
            common.heard.push((self.connect.session, Sign::Client));
        }
    }

    /// Whether the client waits for the leader, or for room. Its silence is not its fault then.
    pub(super) fn is_kept_waiting(&self) -> bool {
        let waits_for_room = self.inbox.is_stalled && !self.outbox.has_backlog();
        matches!(self.stage, Stage::Admitting { .. } | Stage::Open { .. })
            && !self.has_hung_up
            && (self.flight.is_some() || self.is_in_line || self.is_leaving || waits_for_room)
    }

    fn count_received(&mut self, count: u64, common: &mut Common) {
        self.traffic.received += count;
        common.traffic.received += count;
    }

    /// Takes the first request out of the queue, as its reply is written.
    pub(super) fn pop(&mut self, zxid: i64, common: &mut Common) -> Queued {
        let request = self.inbox.pop(&mut common.load).expect("a reply has its request");
        assert!(zxid >= self.last.zxid, "a reply at zxid {zxid} after one at {}", self.last.zxid);
        let (at_ms, latency_ms) = (common.now_ms, common.now_ms - request.arrived_ms);
        self.fresh = self.fresh.saturating_sub(1);
        self.traffic.count_reply(latency_ms);
        common.traffic.count_reply(latency_ms);
        self.last = LastReply { op: request.op, xid: request.xid, zxid, at_ms, latency_ms };
        request
    }

    /// Ends the connection after the bytes that are written already. The session lives on.
    pub(super) fn close(&mut self, common: &mut Common) {
        if self.stage != Stage::Closing {
            (self.stage, self.heard_ms) = (Stage::Closing, common.now_ms);
            self.inbox.clear(&mut common.load);
            common.watches.forget(self.id);
            common.sessions.remove(&(self.connect.session, self.id));
        }
    }

    /// Ends the connection at once.
    pub(super) fn abort(&mut self, common: &mut Common) {
        self.close(common);
        self.outbox = Outbox::default();
    }

    pub(super) fn complain(&mut self, common: &mut Common, reason: &str) {
        common.complaints.add(self.address, reason, common.now_ms);
        self.close(common);
    }

    /// Whether the client has been silent for too long, or this node cannot vouch for its session.
    pub(super) fn is_overdue(&self, common: &Common, unconfirmed_ms: u64) -> bool {
        let (silent_ms, timeout_ms) =
            (common.now_ms - self.heard_ms, self.connect.timeout_ms as u64);
        match self.stage {
            Stage::Greeting | Stage::Word | Stage::Closing => {
                silent_ms > common.options.handshake_limit_ms
            }
            Stage::Open { .. } => {
                let unconfirmed_ms = unconfirmed_ms.min(common.now_ms - self.accepted_ms);
                silent_ms > timeout_ms || unconfirmed_ms > common.patience.limit_ms(timeout_ms)
            }
            _ => silent_ms > timeout_ms,
        }
    }
}
