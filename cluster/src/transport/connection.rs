//! One connection: a socket, its received bytes and its send queue.
//!
//! A connection decodes frames and handshake messages. It does not decide which callers are
//! welcome.

use std::io;
use std::sync::Arc;

use mio::Token;
use quorate_consensus::{Identity, NodeId, Ticks};
use quorate_engine::message::Message;
use quorate_forks::Unshared;
use quorate_schema::bytes::{Malformed, Reader};
use thiserror::Error;

use super::admin::AdminState;
use super::endpoint::is_arbiter_greeting;
use super::offload::{Offloaded, Sealing};
use super::posts::LETTER;
use super::rights::Pass;
use super::room::Caller;
use super::secrets::Visitor;
use super::socket::Socket;
use super::state::{Peer, Route, State};
use crate::admin::AdminRequest;
use crate::codec::Wire;
use crate::error::RejectReason;
use crate::leader_locks::Letter;
use crate::replica::{Channel, PeerMessage};
use crate::secret::{Called, Proved};
use crate::wire::{
    self, ADMIN_REQUEST_BYTES_MAX, AdminHello, FrameError, HANDSHAKE_BYTES_MAX, Hello, Incoming,
    Kind, LONG_PAYLOAD_BYTES, Misplaced, Outgoing, PAYLOAD_BYTES_MAX, Proof, Stamp, Welcome,
};

/// One connection.
#[derive(Debug)]
pub(super) struct Connection {
    pub(super) token: Token,
    /// `None` over MPI, which has no descriptors.
    _unshared: Option<Unshared>,
    pub(super) socket: Socket,
    pub(super) state: State,
    /// The caller's address, if the connection was accepted.
    pub(super) caller: Caller,
    /// The other side's capabilities, from its handshake.
    pub(super) reads: u64,
    /// The challenge sent on an accepted connection: checks the proofs, then seals the answer.
    pub(super) called: Option<Box<Called>>,
    /// The secret that the other side has proved, if one was demanded.
    pub(super) secret: Option<Proved>,
    /// The rights of a user, from its hello on.
    pub(super) pass: Option<Arc<Pass>>,
    /// The connection epoch agreed in the handshake; 0 before.
    pub(super) epoch: u64,
    pub(super) born: Ticks,
    pub(super) heard: Ticks,
    pub(super) sent: Ticks,
    /// The operating system reported an error, or that the other side sends no more.
    pub(super) is_ending: bool,
    pub(super) outgoing: Outgoing,
    /// Messages on their way into `outgoing`.
    pub(super) sealing: Sealing,
    incoming: Incoming,
    /// A long message that comes before the frames in `incoming`.
    pub(super) decoding: Option<Offloaded<Result<Received, Ended>>>,
    finishing: bool,
}

/// A decoded frame, with the facts from the connection's state that its handler needs.
#[derive(Debug)]
pub(super) enum Received {
    /// A hello, and its bytes.
    Hello(Visitor, Vec<u8>),
    /// The dialled node sent a challenge, and these proofs answer it.
    Challenge(Vec<Proof>),
    /// A visitor's answer to this node's challenge.
    Proofs(Visitor, Vec<Proof>),
    Welcome(Route, Welcome),
    Reject(NodeId, RejectReason),
    /// A welcome or a refusal that lacks the required proof of the secret.
    Unproven(NodeId),
    /// With its payload, which is empty or a post.
    Ping(NodeId, Vec<u8>),
    /// The peer received the welcome.
    Proof(Peer),
    /// Another process claims the receiver's id.
    Duplicate,
    Message(Identity, Channel, PeerMessage),
    Checkup(NodeId, wire::Checkup),
    Letter(NodeId, Letter),
    AdminRequest(AdminRequest),
}

impl Received {
    fn of_ping(from: NodeId, payload: &[u8]) -> Result<Self, Malformed> {
        Ok(match payload {
            [LETTER, letter @ ..] => Self::Letter(from, Letter::decode(&mut Reader::new(letter))?),
            _ => Self::Ping(from, payload.to_vec()),
        })
    }
}

/// How much of a connection's received data was handled.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Heard {
    /// All whole frames were handled.
    All,
    /// The iteration is over; there may be more.
    Part,
    /// The connection must not be read now: it has ended or is still connecting, its link is not up
    /// yet, a long message is being decoded, or an operator has to wait for an answer.
    Blocked,
}

/// Why a connection ended.
#[derive(Debug, Error)]
pub(super) enum Ended {
    #[error("{0}")]
    Io(#[from] io::Error),
    #[error("the other side closed the connection")]
    Closed,
    #[error("{}", self.message())]
    Older,
    #[error("invalid frame: {0}")]
    Frame(#[from] FrameError),
    #[error("invalid message: {0}")]
    Message(#[from] Malformed),
    #[error("received an unexpected frame")]
    OutOfPlace,
    #[error(transparent)]
    Misplaced(#[from] Misplaced),
    #[error("a different node answered at this address")]
    OtherNode,
    #[error("{}", self.message())]
    Arbiter,
    #[error("timed out waiting for the other side")]
    Silence,
    #[error("the send queue is full")]
    Overflow,
    #[error("refused: {0}")]
    Refused(RejectReason),
    #[error("too many connections have not completed their handshake")]
    Crowded,
    #[error("replaced by a newer connection")]
    Replaced,
    #[error("the node's address has changed")]
    Moved,
    #[error("this node belongs to another cluster or epoch now")]
    OtherLife,
    #[error("{0}")]
    Distrusted(&'static str),
}

impl Ended {
    pub(super) fn message(&self) -> Message {
        match self {
            Self::Older => Message::new("it runs an older release, which cannot read the schema")
                .advise("Upgrade it"),
            Self::Arbiter => Message::new("this is the address of an arbiter, not of a node")
                .advise("Remove it from the node list"),
            other => other.to_string().into(),
        }
    }

    /// True if the other side ended the connection; that arrives as a reset if bytes were unread
    /// there. An end within the handshake of TLS does not count, since wrong settings can cause it.
    pub(super) fn is_hang_up(&self) -> bool {
        use io::ErrorKind::{BrokenPipe, ConnectionReset};
        match self {
            Self::Io(error) => matches!(error.kind(), BrokenPipe | ConnectionReset),
            other => matches!(other, Self::Closed),
        }
    }
}

impl Connection {
    pub(super) fn new(token: Token, socket: Socket, state: State, now: Ticks) -> Self {
        Self {
            token,
            _unshared: socket.unshared(),
            socket,
            state,
            caller: Caller::Neighbour(None),
            reads: 0,
            called: None,
            secret: None,
            pass: None,
            epoch: 0,
            born: now,
            heard: now,
            sent: now,
            is_ending: false,
            outgoing: Outgoing::new(),
            sealing: Sealing::default(),
            incoming: Incoming::new(),
            decoding: None,
            finishing: false,
        }
    }

    /// The socket, the received bytes and the send queue.
    pub(super) fn into_parts(self) -> (Socket, Incoming, Outgoing) {
        (self.socket, self.incoming, self.outgoing)
    }

    /// Reads once into `scratch` and buffers the bytes. Returns their cost against the iteration's
    /// budget, or `Ok(0)` if nothing is available.
    pub(super) fn read(&mut self, scratch: &mut [u8], now: Ticks) -> Result<usize, Ended> {
        loop {
            return match self.socket.read(scratch) {
                Ok(0) => Err(Ended::Closed),
                Ok(count) => {
                    self.heard = now;
                    self.incoming.feed(&scratch[..count]);
                    Ok(self.socket.cost_bytes(count))
                }
                Err(error) if error.kind() == io::ErrorKind::Interrupted => continue,
                Err(error) if error.kind() == io::ErrorKind::WouldBlock => Ok(0),
                Err(error) => Err(error.into()),
            };
        }
    }

    /// Whether a message is not complete yet, and has made progress after this time.
    pub(super) fn is_arriving(&self, since: Ticks) -> bool {
        self.decoding.is_some() || self.incoming.has_part() && self.heard > since
    }

    /// True if a read of `count` bytes into a buffer of `room` bytes emptied the socket. The
    /// operating system reports new data, so another read would only cost a system call per message
    /// (epoll(7), on streams). There are two exceptions: an end that was already reported must
    /// still be read, and a short TLS read proves nothing, because TLS returns only whole records.
    pub(super) fn is_drained(&self, count: usize, room: usize) -> bool {
        count < room && !self.is_ending && !matches!(self.socket, Socket::Tls(_))
    }

    /// Decodes the next frame, if a whole one has arrived. `ours` is this node's stamp. The
    /// uncompressed length of the payload is subtracted from `left`, down to 0. A long message is
    /// left in `decoding` instead, and is the result of a call after that has finished.
    pub(super) fn next(
        &mut self,
        ours: Stamp,
        left: &mut usize,
    ) -> Result<Option<Received>, Ended> {
        let ours = Stamp { connection_epoch: self.epoch, ..ours };
        if let State::Open(peer) = self.state {
            if self.decoding.is_none()
                && let Some(long) = self.incoming.split_long(PAYLOAD_BYTES_MAX)
            {
                self.decoding = Some(Offloaded::start((long, peer, ours), decode_long));
            }
            if self.decoding.is_some() {
                return self.decoding.take_if(|it| it.is_done()).map(Offloaded::wait).transpose();
            }
        }
        let open = self.state.is_open();
        let limit = match self.state {
            State::Open(_) => PAYLOAD_BYTES_MAX,
            State::Admin(_) => ADMIN_REQUEST_BYTES_MAX,
            _ => HANDSHAKE_BYTES_MAX,
        };
        let Some((header, payload)) = self.incoming.next_frame(limit)? else { return Ok(None) };
        *left = left.saturating_sub(payload.len());
        header.stamp.check(ours, open)?;
        let (payload, is_believed) = match &self.state {
            State::AwaitWelcome(_, calling) => {
                self.secret = calling.proved_by(payload);
                calling.open(payload)
            }
            _ => (payload, true),
        };
        let reader = &mut Reader::new(payload);
        let received = match (&mut self.state, header.kind) {
            (State::AwaitHello, Kind::Hello) => {
                Received::Hello(Visitor::Node(Hello::decode(reader)?), payload.to_vec())
            }
            (State::AwaitHello, Kind::AdminHello) => {
                Received::Hello(Visitor::Operator(AdminHello::decode(reader)?), payload.to_vec())
            }
            (State::AwaitSecret(visitor), Kind::Proof) => {
                Received::Proofs(**visitor, wire::decode_proofs(reader)?)
            }
            (State::AwaitWelcome(_, calling), Kind::Challenge) => {
                Received::Challenge(calling.prove(reader.u128()?).ok_or(Ended::OutOfPlace)?)
            }
            (State::AwaitWelcome(route, _), Kind::Welcome | Kind::Reject) if !is_believed => {
                Received::Unproven(route.node)
            }
            (State::AwaitWelcome(route, _), Kind::Welcome) => {
                Received::Welcome(*route, Welcome::decode(reader)?)
            }
            (State::AwaitWelcome(route, _), Kind::Reject) => {
                Received::Reject(route.node, wire::decode_reject(reader)?)
            }
            (State::AwaitWelcome(..), kind) if is_arbiter_greeting(kind, payload) => {
                return Err(Ended::Arbiter);
            }
            (State::Admin(AdminState::Idle { .. }), Kind::AdminRequest) => {
                Received::AdminRequest(wire::decode_admin_request(payload)?)
            }
            (State::AwaitProof(peer), Kind::Ping) => Received::Proof(*peer),
            (State::Open(peer), Kind::Ping) => Received::of_ping(peer.identity.node, payload)?,
            (State::Open(_), Kind::Duplicate) => Received::Duplicate,
            (State::Open(peer), Kind::Health) => {
                Received::Checkup(peer.identity.node, wire::Checkup::decode(reader)?)
            }
            (State::Open(peer), Kind::Message) => {
                Received::Message(peer.identity, peer.channel, wire::decode(payload)?)
            }
            _ => return Err(Ended::OutOfPlace),
        };
        Ok(Some(received))
    }

    /// Writes as much of the queue as the socket takes, for one iteration. True if the iteration
    /// ended first, so that no readiness event will announce the rest.
    pub(super) fn write(&mut self, now: Ticks) -> Result<bool, Ended> {
        let mut written = 0;
        while !self.outgoing.is_empty() {
            if written >= LONG_PAYLOAD_BYTES {
                return Ok(true);
            }
            let result = self.socket.write(&self.outgoing.inline_slices());
            match result {
                Ok(0) => return Err(Ended::Closed),
                Ok(count) => {
                    self.sent = now;
                    self.outgoing.advance(count);
                    written += count;
                }
                Err(error) if error.kind() == io::ErrorKind::Interrupted => {}
                Err(error) if error.kind() == io::ErrorKind::WouldBlock => return Ok(false),
                Err(error) => return Err(error.into()),
            }
        }
        match self.socket.flush() {
            Err(error) if error.kind() != io::ErrorKind::WouldBlock => Err(error.into()),
            _ => Ok(false),
        }
    }

    /// True if [`Connection::next`] has nothing to do.
    pub(super) fn has_decoded_all(&self) -> bool {
        self.incoming.is_idle() && self.decoding.is_none()
    }

    /// False if a writable socket is no news. Nearly every readiness event reports one.
    pub(super) fn awaits_writable(&self) -> bool {
        !self.state.is_open() || !self.outgoing.is_empty() || matches!(self.socket, Socket::Tls(_))
    }

    /// True if another thread works on a message of this connection.
    pub(super) fn has_offloaded_work(&self) -> bool {
        self.decoding.is_some() && self.state.is_open() || !self.sealing.is_empty()
    }

    /// Whether something waits to be sent, here or in the socket's TLS session.
    pub(super) fn has_unsent(&self) -> bool {
        !self.outgoing.is_empty() || self.socket.is_full()
    }

    /// Closes the sending side once the queue is sent.
    pub(super) fn finish(&mut self) {
        self.finishing = true;
        self.sealing.finish(&mut self.outgoing);
        if self.outgoing.is_empty() {
            self.socket.finish();
        }
    }

    /// For a finishing connection: sends the queue and discards input, for one iteration of `left`
    /// bytes.
    pub(super) fn discard(
        &mut self,
        scratch: &mut [u8],
        mut left: usize,
        now: Ticks,
    ) -> Result<Heard, Ended> {
        if self.has_unsent() {
            if self.write(now)? {
                return Ok(Heard::Part);
            }
            if self.finishing && self.outgoing.is_empty() {
                self.socket.finish();
            }
        }
        while left > 0 {
            match self.socket.read(scratch) {
                Ok(0) => return Err(Ended::Closed),
                Ok(count) => left = left.saturating_sub(self.socket.cost_bytes(count)),
                Err(error) if error.kind() == io::ErrorKind::WouldBlock => return Ok(Heard::All),
                Err(error) if error.kind() == io::ErrorKind::Interrupted => {}
                Err(error) => return Err(error.into()),
            }
        }
        Ok(Heard::Part)
    }
}

/// Checks and decodes the result of [`Incoming::split_long`].
fn decode_long((mut long, peer, ours): (Incoming, Peer, Stamp)) -> Result<Received, Ended> {
    let (header, payload) = long.next_frame(PAYLOAD_BYTES_MAX)?.expect("it has arrived whole");
    header.stamp.check(ours, true)?;
    Ok(Received::Message(peer.identity, peer.channel, wire::decode(payload)?))
}
