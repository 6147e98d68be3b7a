//! An operator's end of an admin connection.
//!
//! A program that is not a node connects to a node's cluster address and sends requests. One
//! request is under way at a time, every call blocks for a bounded time, and the client keeps no
//! cluster state. The connection is protected like the links between nodes: with TLS both sides
//! show a certificate, the client an operator's; with a secret both prove that they know it.
//! Otherwise it is plain, and trusted because only loopback, unix sockets or a network declared
//! safe (`insecure`) lead to the node.

use std::io::{self, Read, Write};
use std::net::TcpStream;
use std::os::unix::net::UnixStream;
use std::time::{Duration, Instant};

use quorate_consensus::NodeId;
use quorate_engine::message::{Worded, Wording, in_rust};
use quorate_forks::Sending;
use quorate_schema::bytes::{Malformed, Reader, Writer};
use rustls::{ClientConnection, StreamOwned};
use thiserror::Error;

use crate::address::Address;
use crate::admin::{AdminAnswer, AdminError, AdminRequest};
use crate::credentials::Credentials;
use crate::error::{ParamsError, RejectReason};
use crate::position::{NodePosition, Survey};
use crate::wire::WANTS_NO_WAIT;

mod survey;

use crate::rights::Revoked;
use crate::secret::{Calling, Secrets};
use crate::tls::{Tls, TlsError, TlsParams, Who};
use crate::transport::{self, Dialled, Line, unless_closed};
use crate::wire::{
    ADMIN_ANSWER_BYTES_MAX, ADMIN_TEXT_BYTES_MAX, AdminHello, AdminWelcome, FrameError,
    FrameWriter, HANDSHAKE_BYTES_MAX, Incoming, Kind, PAYLOAD_BYTES_MAX, READS_ROLES, Stamp,
    decode_admin_answer, decode_reject, encode_admin_request, encode_proofs,
};
pub(crate) use survey::survey;

/// The size of one read, bytes.
const READ_BYTES: usize = 16 << 10;

/// Why an operator's application got no answer. A request that the node refuses is not an error
/// here, but an [`AdminAnswer`].
#[derive(Debug, Error)]
#[non_exhaustive]
pub enum AdminClientError {
    /// The address cannot be parsed.
    #[error("{}; use host:port, [ipv6]:port or unix:/path", self.cause_text())]
    Address {
        /// The address given.
        addr: String,
        /// The mistake in it.
        why: &'static str,
    },
    /// The TLS parameters cannot work.
    #[error("{}", self.worded(in_rust))]
    Params(#[from] ParamsError),
    /// The TLS connection failed.
    #[error("{}; no request was sent", self.cause_text())]
    Tls {
        /// The node's address.
        addr: String,
        /// Why it failed.
        why: String,
    },
    /// The address cannot be reached.
    #[error("{}; check the address, and that the node is running", self.cause_text())]
    Connect {
        /// The node's address.
        addr: String,
        /// The system's error.
        source: io::Error,
    },
    /// The node refuses the connection.
    #[error("{addr} refused the connection: {reason}")]
    Rejected {
        /// The node's address.
        addr: String,
        /// The node's reason.
        reason: RejectReason,
    },
    /// The process at the address is not a node, or speaks another version of the protocol.
    #[error("{}; check the address, and whether TLS is used there", self.cause_text())]
    Stranger {
        /// The address that was tried.
        addr: String,
        /// The fault in its messages.
        what: String,
    },
    /// No answer in time.
    #[error(
        "{}; a requested change may still take effect, so check the status before you retry",
        self.cause_text()
    )]
    TimedOut {
        /// The node's address.
        addr: String,
        /// How long the call waited, milliseconds.
        waited_ms: u64,
    },
    /// The connection broke.
    #[error(
        "{}; a requested change may still take effect, so reconnect and check the status",
        self.cause_text()
    )]
    Broken {
        /// The node's address.
        addr: String,
        /// The system's error.
        kind: io::ErrorKind,
    },
}

impl Worded for AdminClientError {
    fn worded(&self, wording: Wording) -> String {
        let Self::Params(error) = self else { return self.to_string() };
        format!("{}; no request was sent", error.worded(wording))
    }
}

impl AdminClientError {
    /// The message without its outcome and its advice.
    pub(crate) fn cause_text(&self) -> String {
        match self {
            Self::Address { addr, why } => format!("invalid address {addr:?}: {why}"),
            Self::Params(error) => error.to_string(),
            Self::Tls { addr, why } => format!("cannot connect to {addr}: {why}"),
            Self::Connect { addr, source } => format!("cannot connect to {addr}: {source}"),
            Self::Rejected { addr, reason } => {
                format!("{addr} refused the connection: {}", reason.cause_text())
            }
            Self::Stranger { addr, what } => {
                format!("{addr} does not speak Quorate's protocol ({what})")
            }
            Self::TimedOut { addr, waited_ms } => {
                format!("no answer from {addr} within {waited_ms} ms")
            }
            Self::Broken { addr, kind } => format!("the connection to {addr} was lost ({kind})"),
        }
    }
}

/// A connection of an operator's application to one node.
#[derive(Debug)]
pub struct AdminClient {
    addr: String,
    stream: Stream,
    incoming: Incoming,
    node: NodeId,
    connection_epoch: u64,
    timeout: Duration,
    /// The capability bits that the node named after its welcome.
    granted: u64,
    /// Set after an error. No further request is sent, since an old answer may still arrive.
    broken: bool,
}

#[derive(Debug)]
enum Stream {
    Plain(Timed),
    Tls(Box<StreamOwned<ClientConnection, Timed>>),
}

/// A socket that blocks until a deadline at most, over any number of reads and writes: a TLS
/// session makes many for one call of its user.
#[derive(Debug)]
struct Timed {
    socket: Socket,
    deadline: Instant,
}

#[derive(Debug)]
enum Socket {
    Tcp(TcpStream),
    Unix(UnixStream),
}

impl AdminClient {
    /// Connects to a node and waits for its welcome. `addr` is `host:port`, `[ipv6]:port` or
    /// `unix:/path`. Blocks for about `timeout` at most, plus the time that the operating system
    /// takes to resolve a name.
    ///
    /// # Errors
    ///
    /// [`AdminClientError`]; nothing was asked.
    pub fn connect(addr: &str, timeout: Duration) -> Result<Self, AdminClientError> {
        Self::connect_as(addr, timeout, &Credentials::default())
    }

    /// As [`AdminClient::connect`], for a cluster that uses TLS; see [`Credentials::with_tls`].
    ///
    /// # Errors
    ///
    /// [`AdminClientError`]; nothing was asked.
    pub fn connect_tls(
        addr: &str,
        timeout: Duration,
        tls: &TlsParams,
    ) -> Result<Self, AdminClientError> {
        Self::connect_as(addr, timeout, &Credentials::default().with_tls(tls.clone()))
    }

    /// As [`AdminClient::connect`], for a cluster that demands a certificate or a secret.
    ///
    /// # Errors
    ///
    /// [`AdminClientError`]; nothing was asked.
    pub fn connect_as(
        addr: &str,
        timeout: Duration,
        credentials: &Credentials,
    ) -> Result<Self, AdminClientError> {
        Self::dial(addr, timeout, credentials, 0)
    }

    pub(crate) fn is_granted(&self, capability: u64) -> bool {
        self.granted & capability != 0
    }

    /// Sends a guest's message, and returns the node's answer.
    pub(crate) fn exchange(&mut self, frame: FrameWriter) -> Result<Vec<u8>, AdminClientError> {
        self.stream.timed().deadline = Instant::now() + self.timeout;
        self.send(Kind::Guest, frame)?;
        self.next_message()
    }

    /// The node's next message to a guest.
    pub(crate) fn next_message(&mut self) -> Result<Vec<u8>, AdminClientError> {
        self.stream.timed().deadline = Instant::now() + self.timeout;
        match self.receive(PAYLOAD_BYTES_MAX)? {
            (Kind::Guest, payload) => Ok(payload),
            _ => Err(self.stranger("unexpected type of reply".to_string())),
        }
    }

    /// Turns the connection into a guest's non-blocking [`Line`].
    pub(crate) fn into_line(self) -> io::Result<Line> {
        let (timed, session) = match self.stream {
            Stream::Plain(timed) => (timed, None),
            Stream::Tls(tls) => (tls.sock, Some(tls.conn)),
        };
        let socket = match timed.socket {
            Socket::Tcp(stream) => Dialled::Tcp(stream),
            Socket::Unix(stream) => Dialled::Unix(stream),
        };
        Line::dialled(socket, session, self.connection_epoch, self.incoming)
    }

    /// Connects with the capability bits `wanted` added to the hello.
    pub(crate) fn dial(
        addr: &str,
        timeout: Duration,
        credentials: &Credentials,
        wanted: u64,
    ) -> Result<Self, AdminClientError> {
        let (tls, secrets) = credentials.load()?;
        Self::dial_with(addr, timeout, (tls, &secrets), wanted)
    }

    /// As [`AdminClient::dial`], with credentials that are loaded, such as a node's own.
    pub(crate) fn dial_with(
        addr: &str,
        timeout: Duration,
        (tls, secrets): (Option<Tls>, &Secrets),
        wanted: u64,
    ) -> Result<Self, AdminClientError> {
        let timeout = timeout.max(Duration::from_millis(1));
        let deadline = Instant::now() + timeout;
        let address = Address::given(addr)
            .map_err(|why| AdminClientError::Address { addr: addr.to_string(), why })?;
        let socket = Socket::connect(&address, timeout)
            .map_err(|source| AdminClientError::Connect { addr: addr.to_string(), source })?;
        let other_user = match &socket {
            Socket::Unix(socket) if tls.is_none() => transport::why_closed(socket),
            _ => None,
        };
        let socket = Timed { socket, deadline };
        let stream = match tls {
            None => Stream::Plain(socket),
            Some(mut tls) => {
                let session = tls.dial(Who::AnyNode).map_err(|error| AdminClientError::Tls {
                    addr: addr.to_string(),
                    why: error.to_string(),
                })?;
                Stream::Tls(Box::new(StreamOwned::new(session, socket)))
            }
        };
        let client = Self {
            addr: addr.to_string(),
            stream,
            incoming: Incoming::new(),
            node: NodeId(0),
            connection_epoch: 0,
            timeout,
            granted: 0,
            broken: false,
        };
        client.welcomed(secrets, other_user, wanted)
    }

    /// Sends the hello, and returns the connection once the node has welcomed it. `other_user` is
    /// the error to report if a unix socket is closed without an answer.
    fn welcomed(
        mut self,
        secrets: &Secrets,
        other_user: Option<io::Error>,
        wanted: u64,
    ) -> Result<Self, AdminClientError> {
        let mut hello = Writer::new();
        let usual = AdminHello::new(secrets.offer());
        AdminHello { reads: usual.reads | wanted, ..usual }.encode(&mut hello);
        let mut calling = Calling::new(secrets, hello.as_slice());
        let greeted = self.greet(hello.as_slice(), &mut calling);
        let (kind, payload) = greeted.map_err(|error| match (error, other_user) {
            (AdminClientError::Broken { addr, .. }, Some(source)) => {
                AdminClientError::Connect { addr, source }
            }
            (AdminClientError::Broken { .. }, None) => {
                self.stranger("it closed the connection".to_string())
            }
            (other, _) => other,
        })?;
        let (plain, is_believed) = calling.open(&payload);
        let mut reader = Reader::new(plain);
        match kind {
            Kind::AdminWelcome | Kind::Reject if !is_believed => {
                Err(AdminClientError::Rejected { addr: self.addr, reason: RejectReason::NoSecret })
            }
            Kind::AdminWelcome => {
                let welcome = self.decoded(AdminWelcome::decode(&mut reader))?;
                if !self.stream.is_certified(Who::Node(welcome.node)) {
                    let why = format!("its certificate is not that of node {}", welcome.node);
                    return Err(AdminClientError::Tls { addr: self.addr, why });
                }
                self.node = welcome.node;
                self.connection_epoch = welcome.connection_epoch;
                self.granted = AdminWelcome::decode_granted(&mut reader);
                Ok(self)
            }
            Kind::Reject => {
                let reason = self.decoded(decode_reject(&mut reader))?;
                Err(AdminClientError::Rejected { addr: self.addr, reason })
            }
            _ if transport::is_arbiter_greeting(kind, plain) => {
                let why = "this is the address of an arbiter, not a node";
                let source = io::Error::new(io::ErrorKind::InvalidData, why);
                Err(AdminClientError::Connect { addr: self.addr, source })
            }
            _ => Err(self.stranger("unexpected reply to the handshake".to_string())),
        }
    }

    /// Sends the hello, proves the secret if the node asks for that, and returns the node's answer.
    fn greet(
        &mut self,
        hello: &[u8],
        calling: &mut Calling,
    ) -> Result<(Kind, Vec<u8>), AdminClientError> {
        let mut frame = FrameWriter::new();
        frame.writer().raw(hello);
        self.send(Kind::AdminHello, frame)?;
        let (kind, payload) = self.receive(HANDSHAKE_BYTES_MAX)?;
        if kind != Kind::Challenge {
            return Ok((kind, payload));
        }
        let challenge = self.decoded(Reader::new(&payload).u128())?;
        let proofs = calling.prove(challenge).unwrap_or_default();
        let mut frame = FrameWriter::new();
        encode_proofs(&proofs, frame.writer());
        self.send(Kind::Proof, frame)?;
        self.receive(HANDSHAKE_BYTES_MAX)
    }

    /// Sets the time limit of each later call.
    pub fn set_timeout(&mut self, timeout: Duration) {
        self.timeout = timeout.max(Duration::from_millis(1));
    }

    /// The node at the other end.
    pub fn node(&self) -> NodeId {
        self.node
    }

    /// Sends a request and blocks until the answer arrives, at most for the timeout given to
    /// `connect` or [`AdminClient::set_timeout`]. A node answers a change within its own
    /// `stop_limit_ms`, so choose a longer timeout than that.
    ///
    /// # Errors
    ///
    /// [`AdminClientError`]; after it, connect again.
    pub fn request(&mut self, request: &AdminRequest) -> Result<AdminAnswer, AdminClientError> {
        if self.broken {
            return Err(self.broke(io::ErrorKind::NotConnected));
        }
        let request = &self.in_its_terms(request);
        if let Some(error) = self.unreadable(request.unforced().0) {
            return Ok(AdminAnswer::Refused(error));
        }
        self.broken = true;
        self.stream.timed().deadline = Instant::now() + self.timeout;
        let mut frame = FrameWriter::new();
        encode_admin_request(request, frame.writer());
        self.send(Kind::AdminRequest, frame)?;
        let (kind, payload) = self.receive(ADMIN_ANSWER_BYTES_MAX)?;
        if kind != Kind::AdminAnswer {
            return Err(self.stranger("unexpected type of reply".to_string()));
        }
        let answer = self.decoded(decode_admin_answer(&payload))?;
        self.broken = false;
        Ok(answer)
    }

    /// Asks all these nodes at once how far their data reaches, before `recover`. Each gets `limit`
    /// for each step, and `patience` for reading its data.
    #[doc(hidden)]
    pub fn survey(
        nodes: Vec<(NodeId, String)>,
        (limit, patience): (Duration, Duration),
        of: &Credentials,
    ) -> Survey {
        let of = of.clone();
        let dial = move |addr: &str| Self::dial(addr, limit, &of, WANTS_NO_WAIT);
        survey(nodes, (3 * limit, patience), dial)
    }

    /// How far the node's data reaches; `None` if it does not say.
    #[doc(hidden)]
    pub fn position(&mut self) -> Option<NodePosition> {
        let is_known = self.is_granted(crate::wire::READS_RECOVERY_CHECKS);
        let request = if is_known { AdminRequest::Position } else { AdminRequest::Status };
        match self.request(&request).ok()? {
            AdminAnswer::Position(position) => Some(*position),
            AdminAnswer::Status(status) => Some(NodePosition::from(&*status)),
            _ => None,
        }
    }

    /// An older node checks no quorum, and revokes a serial number of all issuers.
    fn in_its_terms(&self, request: &AdminRequest) -> AdminRequest {
        if self.is_granted(crate::wire::READS_QUORUM_CHECKS) {
            return request.clone();
        }
        match request.unforced().0 {
            AdminRequest::Revoke(revoked) => AdminRequest::Revoke(revoked.of_any_issuer()),
            AdminRequest::Reinstate(revoked) => AdminRequest::Reinstate(revoked.of_any_issuer()),
            other => other.clone(),
        }
    }

    /// Why the node could not read a request. It would close the connection, and so leave the
    /// caller in doubt.
    fn unreadable(&self, request: &AdminRequest) -> Option<AdminError> {
        let text = match request {
            AdminRequest::AddNode { addr, .. } | AdminRequest::SetAddress { addr, .. } => addr,
            AdminRequest::ResetClock if !self.is_granted(crate::wire::READS_CLOCKS) => {
                let what = "its release cannot reset the clock. Upgrade all nodes".to_owned();
                return Some(AdminError::Unsupported { what });
            }
            AdminRequest::Revoke(revoked) | AdminRequest::Reinstate(revoked) => {
                if !self.is_granted(READS_ROLES) {
                    let what =
                        "its release does not support revocations. Upgrade all nodes".to_owned();
                    return Some(AdminError::Unsupported { what });
                }
                match revoked {
                    Revoked::Issued { issuer, serial } => {
                        std::cmp::max_by_key(issuer, serial, |text| text.len())
                    }
                    other => other.subject(),
                }
            }
            _ => return None,
        };
        let (bytes, limit) = (text.len(), ADMIN_TEXT_BYTES_MAX);
        let what = format!("the address or name has {bytes} bytes, but the limit is {limit}");
        (bytes > limit).then_some(AdminError::Invalid { what })
    }

    fn send(&mut self, kind: Kind, frame: FrameWriter) -> Result<(), AdminClientError> {
        let stamp = Stamp { connection_epoch: self.connection_epoch, ..Stamp::default() };
        let parts = frame.finish(kind, stamp).map_err(|error| self.not_a_frame(&error))?;
        let sent = parts.iter().try_for_each(|part| self.stream.write_all(part.as_slice()));
        sent.and_then(|()| self.stream.flush()).map_err(|error| self.failed(&error))
    }

    fn receive(&mut self, limit: usize) -> Result<(Kind, Vec<u8>), AdminClientError> {
        let mut scratch = vec![0; READ_BYTES];
        loop {
            match self.incoming.next_frame(limit) {
                Ok(Some((header, payload))) => {
                    let payload = payload.to_vec();
                    if header.stamp.connection_epoch != self.connection_epoch {
                        return Err(self.stranger("a frame of another connection".to_string()));
                    }
                    return Ok((header.kind, payload));
                }
                Ok(None) => {}
                Err(error) => return Err(self.not_a_frame(&error)),
            }
            match self.stream.read(&mut scratch) {
                Ok(0) => return Err(self.broke(io::ErrorKind::UnexpectedEof)),
                Ok(count) => self.incoming.feed(&scratch[..count]),
                Err(error) if error.kind() == io::ErrorKind::Interrupted => {}
                Err(error) => return Err(self.failed(&error)),
            }
        }
    }

    fn failed(&self, error: &io::Error) -> AdminClientError {
        let tls = error.get_ref().and_then(|inner| inner.downcast_ref::<rustls::Error>());
        if let Some(error) = tls {
            let why = TlsError::from(error.clone()).to_string();
            return AdminClientError::Tls { addr: self.addr.clone(), why };
        }
        match error.kind() {
            io::ErrorKind::WouldBlock | io::ErrorKind::TimedOut => self.timed_out(),
            kind => self.broke(kind),
        }
    }

    fn broke(&self, kind: io::ErrorKind) -> AdminClientError {
        AdminClientError::Broken { addr: self.addr.clone(), kind }
    }

    fn timed_out(&self) -> AdminClientError {
        let waited_ms = u64::try_from(self.timeout.as_millis()).unwrap_or(u64::MAX);
        AdminClientError::TimedOut { addr: self.addr.clone(), waited_ms }
    }

    fn stranger(&self, what: String) -> AdminClientError {
        AdminClientError::Stranger { addr: self.addr.clone(), what }
    }

    fn not_a_frame(&self, error: &FrameError) -> AdminClientError {
        self.stranger(error.to_string())
    }

    fn decoded<T>(&self, decoded: Result<T, Malformed>) -> Result<T, AdminClientError> {
        decoded.map_err(|malformed| self.stranger(malformed.what.to_string()))
    }
}

impl Stream {
    fn timed(&mut self) -> &mut Timed {
        match self {
            Stream::Plain(socket) => socket,
            Stream::Tls(tls) => &mut tls.sock,
        }
    }

    /// Whether the peer's certificate entitles it to act as `who`; always true without TLS.
    fn is_certified(&self, who: Who) -> bool {
        let Stream::Tls(tls) = self else { return true };
        let shown = tls.conn.peer_certificates().and_then(|chain| chain.first());
        shown.is_some_and(|certificate| who.is_named_by(certificate))
    }
}

impl Read for Stream {
    fn read(&mut self, bytes: &mut [u8]) -> io::Result<usize> {
        match self {
            Stream::Plain(socket) => socket.read(bytes),
            Stream::Tls(tls) => tls.read(bytes),
        }
    }
}

impl Write for Stream {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        match self {
            Stream::Plain(socket) => socket.write(bytes),
            Stream::Tls(tls) => tls.write(bytes),
        }
    }

    fn flush(&mut self) -> io::Result<()> {
        match self {
            Stream::Plain(socket) => socket.flush(),
            Stream::Tls(tls) => tls.flush(),
        }
    }
}

impl Timed {
    /// The time left; never zero, which a socket takes as no limit.
    fn left(&self) -> io::Result<Option<Duration>> {
        let left = self.deadline.saturating_duration_since(Instant::now());
        if left.is_zero() { Err(io::ErrorKind::TimedOut.into()) } else { Ok(Some(left)) }
    }
}

impl Read for Timed {
    fn read(&mut self, bytes: &mut [u8]) -> io::Result<usize> {
        let left = self.left()?;
        match &mut self.socket {
            Socket::Tcp(stream) => {
                unless_closed(stream.set_read_timeout(left)).and_then(|()| stream.read(bytes))
            }
            Socket::Unix(stream) => {
                unless_closed(stream.set_read_timeout(left)).and_then(|()| stream.read(bytes))
            }
        }
    }
}

impl Write for Timed {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        let left = self.left()?;
        match &mut self.socket {
            Socket::Tcp(stream) => unless_closed(stream.set_write_timeout(left))
                .and_then(|()| Sending(stream).write(bytes)),
            Socket::Unix(stream) => unless_closed(stream.set_write_timeout(left))
                .and_then(|()| Sending(stream).write(bytes)),
        }
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(()) // nothing is kept here
    }
}

impl Socket {
    fn connect(address: &Address, timeout: Duration) -> io::Result<Self> {
        quorate_forks::reserve_stdio();
        match address {
            Address::Unix(path) => return UnixStream::connect(path).map(Socket::Unix),
            // Only the job's own processes can reach it, and they ask their own node.
            Address::Mpi(..) => return Err(io::ErrorKind::Unsupported.into()),
            Address::Ip(..) | Address::Zoned(..) | Address::Name(..) => {}
        }
        let deadline = Instant::now() + timeout;
        let mut failure = io::Error::from(io::ErrorKind::NotFound);
        for target in transport::socket_addrs(address)? {
            let left = deadline.saturating_duration_since(Instant::now());
            if left.is_zero() {
                return Err(io::ErrorKind::TimedOut.into());
            }
            match TcpStream::connect_timeout(&target, left) {
                Ok(stream) => {
                    stream.set_nodelay(true)?;
                    return Ok(Socket::Tcp(stream));
                }
                Err(error) => failure = error,
            }
        }
        Err(failure)
    }
}
