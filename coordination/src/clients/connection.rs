//! One connection: its stages from the first bytes to its end, and the ways of its requests.
//!
//! ```text
//!   Greeting --> (Unproved) --> Admitting --> Open --> Closing
//!       +------> ReadOnly ---------------------------->+
//!       +------> Word -------------------------------->+
//! ```

use std::net::SocketAddr;
use std::time::Duration;

use quorate::{Database, Index};

use super::inbox::{Inbox, Opening, Queued, Route};
use super::login::Login;
use super::outbox::Outbox;
use super::traffic::{LastReply, Traffic};
use super::{Common, ConnectionId, Errand, Service};
use crate::acl::Acl;
use crate::error::{Error, ErrorCode};
use crate::leader::writes::{self, Answer, CALL_BYTES, ENDING};
use crate::liveness::Sign;
use crate::options::Reconfig;
use crate::path::CONFIG_PATH;
use crate::tree::{Caller, Tree};
use crate::wire::connect::{Connect, Password};
use crate::wire::jute::{Reader, Writer};
use crate::wire::request::Request;
use crate::wire::{op, reply};

/// A sign of life is passed on at most this often.
const REPORT_MS: u64 = 10;

/// The most requests of one connection that are answered before the others have their turn.
const TURN_REQUESTS: usize = 256;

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
    arrived: usize,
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
    fresh: usize,
    /// The first request is a `reconfig` that another thread carries out.
    is_parked: bool,
    /// The session has ended or moved. The replies of the call under way are still due.
    pub(super) is_superseded: bool,
    /// The first request is a `Close`, and the session is ending in pieces.
    is_leaving: bool,
    /// The snapshot in which its last piece was first seen to be gone, and when.
    pub(super) left_at: Option<(Index, u64)>,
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
            left_at: None,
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

    fn takes_requests(&self) -> bool {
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
                    b"GET " | b"POST" | b"PUT " | b"HEAD" | b"OPTI" | b"Host" => {
                        "it sent an HTTP request"
                    }
                    [0x16, 3, ..] => "it uses TLS on a port without TLS",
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

    fn tell_session(&mut self, common: &mut Common) {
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
                let reason = format!(
                    "a request of {length} bytes is outside the range that jute.maxbuffer allows"
                );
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

/// These can take long and have a short reply, so each ends its connection's turn.
const SLOW: [i32; 3] = [op::COUNT_DESCENDANTS, op::WATCH_SINCE, op::GET_SUBTREE];

/// The requests that a node answers by itself: reads, watches and logins.
impl Connection {
    /// Whether the first request needs a call: as a write, or as a read that must be linearizable.
    fn first_needs_leader(&self, common: &Common) -> bool {
        let needs_leader = |first: &Queued| {
            first.route == Route::Leader
                || self.is_linearizable && self.fresh == 0 && first.op != op::PING
        };
        matches!(self.stage, Stage::Open { .. })
            && self.inbox.queue.front().is_some_and(needs_leader)
            && self.login.is_sufficient(&common.options)
    }

    fn is_free(&self) -> bool {
        self.flight.is_none() && !self.is_parked && !self.is_leaving && !self.outbox.has_backlog()
    }

    fn can_answer_here(&self, common: &Common) -> bool {
        self.takes_requests()
            && self.is_free()
            && self.queued() > 0
            && !self.first_needs_leader(common)
    }

    /// Answers requests from the front of the queue, and returns their number.
    fn answer_here(&mut self, tree: &Tree<'_>, common: &mut Common) -> usize {
        let mut count = 0;
        while count < TURN_REQUESTS && self.can_answer_here(common) && !self.park(tree, common) {
            let request = self.pop(common.follower.zxid(), common);
            self.reply(&request, tree, common);
            count += if SLOW.contains(&request.op) { TURN_REQUESTS } else { 1 };
        }
        count
    }

    fn reply(&mut self, request: &Queued, tree: &Tree<'_>, common: &mut Common) {
        // A client takes the zxid of a reply as seen, and sends it with its next `setWatches`. The
        // login comes before its watches are back, so those replies have none, as in ZooKeeper.
        let is_login = matches!(request.op, op::AUTH | op::SASL);
        let zxid = if is_login { 0 } else { common.follower.zxid() };
        let (mut out, mut missed) = (std::mem::take(&mut self.outbox.bytes), Vec::new());
        let start = out.len();
        let result = out.frame(|out| {
            self.body(request, tree, common, out.int(request.xid).long(zxid).int(0), &mut missed)
        });
        let code = result.err().map(|error| {
            error.into_code().unwrap_or_else(|error| {
                common.complaints.add(self.address, &error.to_string(), common.now_ms);
                ErrorCode::SystemError
            })
        });
        if let Some(code) = code {
            out.truncate(start);
            reply::refusal(&mut out, request.xid, zxid, code);
        }
        if !missed.is_empty() {
            out.splice(start..start, missed);
        }
        self.outbox.bytes = out;
        match code {
            Some(code @ (ErrorCode::AuthFailed | ErrorCode::AuthRequired)) => {
                common.failed_logins += 1;
                self.is_muted = request.op == op::SASL;
                self.complain(common, &code.to_string());
            }
            Some(ErrorCode::Unimplemented) => {
                self.complain(common, "it requested an unknown operation")
            }
            Some(ErrorCode::SystemError) => self.close(common),
            _ if request.op == op::CLOSE => self.close(common),
            _ if self.stage == Stage::Unproved && self.login.is_sufficient(&common.options) => {
                self.stage = Stage::Admitting { is_new: true, is_told: true };
            }
            _ => {}
        }
    }

    fn body(
        &mut self,
        queued: &Queued,
        tree: &Tree<'_>,
        common: &mut Common,
        out: &mut Vec<u8>,
        missed: &mut Vec<u8>,
    ) -> Result<(), Error> {
        let (options, refuse) = (&common.options, |code: ErrorCode| code.at(""));
        if !matches!(queued.op, op::AUTH | op::SASL) && !self.login.is_sufficient(options) {
            return Err(refuse(ErrorCode::AuthRequired));
        }
        match queued.route {
            Route::Nowhere => return Err(refuse(ErrorCode::BadArguments)),
            Route::Leader if queued.op == op::CLOSE => return Ok(()),
            Route::Leader => return Err(refuse(ErrorCode::NotReadOnly)),
            Route::Here | Route::Either => {}
        }
        match Request::decode(&queued.bytes)? {
            Request::Auth { scheme, credentials } => {
                self.login.authenticate(scheme, credentials, options).map_err(refuse)?;
            }
            Request::Sasl { token } => {
                _ = out.text(&self.login.sasl(token, options).map_err(refuse)?)
            }
            Request::WhoAmI => {
                out.list(&self.login.ids, |out, id| out.text(&id.scheme).text(id.user()));
            }
            // A permitted one was parked, and never comes here.
            Request::Reconfig { joining, leaving, members, from_config } => {
                let [joining, leaving, members] = [joining, leaving, members].map(String::from);
                let change = Reconfig { joining, leaving, members, from_config };
                if let Some(membership) = &options.membership {
                    membership.check(&change).map_err(|code| code.at(CONFIG_PATH))?;
                }
                self.expect_reconfig(tree, common)?;
            }
            request => {
                let missed = |kind, path: &str| reply::event(missed, -1, kind, path);
                common.watches.answer(
                    self.id,
                    &tree.seen_by(self.caller()),
                    &request,
                    out,
                    missed,
                )?;
            }
        }
        Ok(())
    }

    pub(super) fn caller(&self) -> Caller<'_> {
        Caller { session: self.connect.session, ids: &self.login.ids }
    }

    fn expect_reconfig(&self, tree: &Tree<'_>, common: &Common) -> Result<(), Error> {
        if self.stage == Stage::ReadOnly {
            return Err(ErrorCode::NotReadOnly.at(CONFIG_PATH));
        }
        if common.options.membership.is_none() {
            return Err(ErrorCode::ReconfigDisabled.at(CONFIG_PATH));
        }
        tree.seen_by(self.caller()).open(CONFIG_PATH, Acl::WRITE)?;
        if common.is_reconfiguring {
            return Err(ErrorCode::ReconfigInProgress.at(CONFIG_PATH));
        }
        Ok(())
    }

    /// Hands the first request to the server, if it is a permitted `reconfig`.
    fn park(&mut self, tree: &Tree<'_>, common: &mut Common) -> bool {
        if let Some(first) = self.inbox.queue.front().filter(|first| first.op == op::RECONFIG)
            && let Ok(Request::Reconfig { joining, leaving, members, from_config }) =
                Request::decode(&first.bytes)
            && self.login.is_sufficient(&common.options)
            && self.expect_reconfig(tree, common).is_ok()
        {
            let [joining, leaving, members] = [joining, leaving, members].map(String::from);
            let change = Reconfig { joining, leaving, members, from_config };
            tracing::info!(client = %self.address, ids = ?self.login.ids, ?change, "reconfig");
            common.errands.push(Errand::Reconfig(self.id, change));
            (self.is_parked, common.is_reconfiguring) = (true, true);
        }
        self.is_parked
    }

    pub(super) fn unpark(
        &mut self,
        outcome: Result<(), ErrorCode>,
        tree: &Tree<'_>,
        common: &mut Common,
    ) {
        if !std::mem::take(&mut self.is_parked) || self.stage == Stage::Closing {
            return;
        }
        let zxid = common.follower.zxid();
        let xid = self.pop(zxid, common).xid;
        let out = &mut self.outbox.bytes;
        match outcome.and_then(|()| tree.get(CONFIG_PATH).map_err(|_| ErrorCode::SystemError)) {
            Ok((data, stat)) => out.frame(|out| {
                out.int(xid).long(zxid).int(0).buffer(data.as_deref()).stat(&stat);
            }),
            Err(code) => reply::refusal(out, xid, zxid, code),
        }
    }
}

/// The requests that a connection sends to the leader, and their way back.
impl Connection {
    pub(super) fn wants_call(&self, common: &Common) -> bool {
        self.is_free()
            && (matches!(self.stage, Stage::Admitting { .. }) || self.first_needs_leader(common))
    }

    /// Adds the connect, or at most `limit` requests, to a call. Returns the number of answers due.
    pub(super) fn join_call(&mut self, args: &mut Vec<u8>, limit: usize) -> usize {
        let answers = match self.stage {
            Stage::Admitting { is_new, .. } => {
                writes::put_connect(args, &self.connect, is_new);
                1
            }
            Stage::Open { owner } => {
                let count = self.sendable(args.len(), limit);
                if count > 0 {
                    let requests = self.inbox.queue.range(..count).map(|it| &*it.bytes);
                    writes::put_requests(args, self.caller(), owner, requests);
                }
                count
            }
            stage => unreachable!("a connection in the stage {stage:?} wants no call"),
        };
        self.flight = Some(Flight { answers, arrived: self.queued() });
        answers
    }

    /// The requests up to the last write that no read of this node stands before.
    fn sendable(&self, mut bytes: usize, limit: usize) -> usize {
        let mut count = 0;
        for (number, request) in (1..=limit).zip(&self.inbox.queue) {
            match request.route {
                Route::Leader => count = number,
                Route::Either => {}
                Route::Here | Route::Nowhere => break,
            }
            bytes += request.bytes.len();
            if request.op == op::CLOSE || bytes >= CALL_BYTES {
                break;
            }
        }
        count
    }

    /// Writes the replies of a completed call, each after the events up to its zxid.
    pub(super) fn land(&mut self, answers: &[Answer<'_>], tree: &Tree<'_>, common: &mut Common) {
        let flight = self.flight.take().expect("only a connection in flight lands");
        assert!(answers.len() <= flight.answers, "{} answers for {flight:?}", answers.len());
        self.fresh = flight.arrived;
        for answer in answers {
            match self.stage {
                Stage::Admitting { is_told, .. } => self.admitted(answer, is_told, tree, common),
                Stage::Open { .. } => self.pass_on(answer, common),
                _ => return,
            }
        }
        if self.stage != Stage::Closing {
            self.outbox.release(i64::MAX);
        }
    }

    /// The call was certainly not done, so its requests can go again.
    pub(super) fn turn_back(&mut self) {
        self.flight = None;
        self.outbox.release(i64::MAX);
    }

    fn pass_on(&mut self, answer: &Answer<'_>, common: &mut Common) {
        let code = ErrorCode::from_number(answer.code);
        if matches!(code, Some(ErrorCode::SessionExpired | ErrorCode::SessionMoved)) {
            return self.close(common);
        }
        self.outbox.release(answer.zxid);
        if answer.body == ENDING && self.inbox.queue.front().is_some_and(|it| it.op == op::CLOSE) {
            self.is_leaving = true;
            return;
        }
        let request = self.pop(answer.zxid, common);
        self.outbox.bytes.frame(|out| {
            out.int(request.xid).long(answer.zxid).int(answer.code).raw(answer.body);
        });
        if request.op == op::CLOSE {
            self.close(common);
        }
    }

    /// Answers the `Close` of a large session once its last piece is gone, also for the current
    /// readers of other nodes.
    pub(super) fn leave(&mut self, tree: &Tree<'_>, common: &mut Common) {
        if self.stage == Stage::Closing || !matches!(tree.session(self.connect.session), Ok(None)) {
            return;
        }
        let (index, since_ms) = *self.left_at.get_or_insert((tree.index(), common.now_ms));
        let waited = Duration::from_millis(common.now_ms - since_ms);
        if index <= common.acknowledged || waited > Database::LEASE_WAIT {
            self.pass_on(&Answer { zxid: common.follower.zxid(), code: 0, body: &[] }, common);
        }
    }

    /// Notes whether the session has ended or moved, where the journal cannot have told.
    pub(super) fn check_owner(&mut self, owner: i64, tree: &Tree<'_>) {
        let stored = tree.session(self.connect.session).ok().flatten();
        self.is_superseded = stored.is_none_or(|stored| stored.owner != owner);
    }

    fn admitted(
        &mut self,
        answer: &Answer<'_>,
        is_told: bool,
        tree: &Tree<'_>,
        common: &mut Common,
    ) {
        match (ErrorCode::from_number(answer.code), Reader(answer.body).long()) {
            (None, Ok(owner)) => {
                self.stage = Stage::Open { owner };
                common.sessions.insert((self.connect.session, self.id));
                // The journal was followed before this connection knew its owner.
                self.check_owner(owner, tree);
                self.give_sign(common);
                if !is_told {
                    self.tell_session(common);
                }
            }
            (Some(ErrorCode::SessionExpired), _) => {
                let expired = Connect { read_only: self.connect.read_only, ..Connect::default() };
                expired.encode_reply(&mut self.outbox.bytes);
                self.close(common);
            }
            // The session is ending in pieces. The client hears of that at a later attempt.
            (Some(ErrorCode::SessionMoved), _) => self.close(common),
            (Some(ErrorCode::BadVersion), _) => self.complain(
                common,
                "it has seen a zxid that this cluster never issued. Restart the client",
            ),
            _ => self.complain(common, "the cluster has reached max_sessions"),
        }
    }
}
