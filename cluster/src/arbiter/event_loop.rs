//! The thread that owns all of an arbiter's sockets. It answers reads itself, and hands swaps to
//! the writer. It never waits for the disk, and no connection keeps it for more than an iteration.
//!
//! Connections that are not admitted have a limit of their own. When it is reached, the address
//! with the most of them loses its oldest. So a flood neither displaces a node nor keeps one out.

use std::collections::{BTreeMap, BTreeSet};
use std::io::{self, ErrorKind};
use std::net::{IpAddr, Ipv6Addr};
use std::sync::Arc;
use std::time::{Duration, Instant};

use crossbeam_channel::{Receiver, Sender};
use mio::{Events, Poll, Token};
use quorate_forks::Unshared;
use quorate_forks::locks::Mutex;
use rustls::pki_types::UnixTime;
use tracing::{debug, warn};

use super::connection::{Connection, State};
use super::params::{Admission, Limits};
use super::register::Register;
use super::wire::{self, Answer, Request, Verdict};
use super::writer::{DISK_HANGS, Swap};
use crate::tls::{Tls, TlsError};
use crate::transport::{Port, StrangerLogLimit, Stream};
use crate::wire::Kind;

pub(super) const PORT: Token = Token(0);
pub(super) const WAKER: Token = Token(1);

/// How often deadlines and the files of TLS are checked.
const TICK: Duration = Duration::from_millis(if cfg!(test) { 20 } else { 1_000 });

/// How many connections are accepted, and how often one is read, before the others get their turn.
const ACCEPTS_PER_ITERATION: usize = 16;
const READS_PER_ITERATION: usize = 4;

const READ_BYTES: usize = 4_096;

const OUTDATED: &str = "the connection needs a new handshake";

/// What other threads send to the event loop.
pub(super) enum Message {
    Answers(Vec<(Token, Answer)>),
    Reload(Box<Admission>),
    Stop,
}

pub(super) struct EventLoop {
    _unshared: Unshared,
    poll: Poll,
    port: Port,
    admission: Admission,
    limits: Limits,
    register: Arc<Mutex<Register>>,
    swaps: Sender<Swap>,
    /// Tokens only rise, so a late answer never reaches another connection.
    connections: BTreeMap<Token, Box<Connection>>,
    last_token: Token,
    /// The connections that are not admitted, with their networks.
    strangers: BTreeMap<Token, Option<IpAddr>>,
    /// The sockets that may have more to read or accept.
    ready: BTreeSet<Token>,
    stranger_log: StrangerLogLimit,
    started: Instant,
}

impl EventLoop {
    pub(super) fn new(
        poll: Poll,
        port: Port,
        admission: Admission,
        limits: Limits,
        register: Arc<Mutex<Register>>,
        swaps: Sender<Swap>,
    ) -> Self {
        Self {
            _unshared: Unshared::new(&poll),
            poll,
            port,
            admission,
            limits,
            register,
            swaps,
            connections: BTreeMap::new(),
            last_token: WAKER,
            strangers: BTreeMap::new(),
            ready: BTreeSet::new(),
            stranger_log: StrangerLogLimit::default(),
            started: Instant::now(),
        }
    }

    /// Serves until [`Message::Stop`].
    pub(super) fn run(mut self, messages: &Receiver<Message>) -> io::Result<()> {
        let mut events = Events::with_capacity(256);
        let mut scratch = [0; READ_BYTES];
        let mut next_tick = Instant::now() + TICK;
        loop {
            let left = next_tick.saturating_duration_since(Instant::now());
            let timeout = if self.ready.is_empty() { left } else { Duration::ZERO };
            match self.poll.poll(&mut events, Some(timeout)) {
                Err(error) if error.kind() == ErrorKind::Interrupted => continue,
                polled => polled?,
            }
            self.ready.extend(events.iter().map(|event| event.token()));
            for message in messages.try_iter() {
                match message {
                    Message::Answers(answers) => self.deliver(answers),
                    Message::Reload(admission) => {
                        self.admission = *admission;
                        self.outdate_all();
                    }
                    Message::Stop => return Ok(()),
                }
            }
            // The port comes last, so that a new connection is read before it can be displaced.
            for token in std::mem::take(&mut self.ready).into_iter().rev() {
                if token == PORT {
                    self.accept();
                } else if let Err(error) = self.serve(token, &mut scratch) {
                    self.fail(token, &error);
                }
            }
            if Instant::now() >= next_tick {
                self.tick();
                next_tick = Instant::now() + TICK;
            }
        }
    }

    fn accept(&mut self) {
        for _ in 0..ACCEPTS_PER_ITERATION.min(self.limits.strangers) {
            match self.port.accept() {
                Ok((stream, from)) => {
                    let whence = stream.whence();
                    if let Err(error) = self.adopt(stream, from) {
                        self.note_refusal(&whence, &error.to_string());
                    }
                }
                Err(error) if error.kind() == ErrorKind::WouldBlock => return,
                Err(error) if error.kind() == ErrorKind::ConnectionAborted => {}
                Err(error) => {
                    if self.may_log() {
                        warn!(%error, "cannot accept a connection");
                    }
                    return; // the next tick tries again
                }
            }
        }
        self.ready.insert(PORT);
    }

    fn adopt(&mut self, stream: Stream, from: Option<IpAddr>) -> io::Result<()> {
        let connection = self.with_admission(|admission| Connection::new(stream, admission));
        let mut connection = Box::new(connection?);
        self.last_token.0 += 1;
        connection.stream.register(self.poll.registry(), self.last_token)?;
        self.connections.insert(self.last_token, connection);
        self.strangers.insert(self.last_token, from.map(network));
        if self.strangers.len() > self.limits.strangers {
            let mut counts = BTreeMap::new();
            for (token, network) in &self.strangers {
                counts.entry(*network).or_insert((0, std::cmp::Reverse(*token))).0 += 1;
            }
            if let Some((_, oldest)) = counts.into_values().max() {
                self.close(oldest.0, "too many connections have not completed the handshake");
            }
        }
        Ok(())
    }

    /// Reads and writes a connection for one iteration.
    fn serve(&mut self, token: Token, scratch: &mut [u8]) -> io::Result<()> {
        for _ in 0..READS_PER_ITERATION {
            let Some(connection) = self.connections.get_mut(&token) else { return Ok(()) };
            connection.flush()?;
            if !connection.read(scratch)? {
                return Ok(());
            }
            while let Some((kind, payload)) = self.connection(token).next_frame()? {
                match self.connection(token).state {
                    State::Idle if kind == Kind::AdminRequest => self.request(token, &payload)?,
                    State::Idle if kind == Kind::Ping => {
                        self.connection(token).send(kind, &payload)
                    }
                    State::AwaitHello | State::AwaitProof(_) => {
                        self.greet(token, kind, &payload)?
                    }
                    _ => return Err(io::Error::other("the client sent an unexpected frame")),
                }
            }
        }
        self.ready.insert(token);
        Ok(())
    }

    fn greet(&mut self, token: Token, kind: Kind, payload: &[u8]) -> io::Result<()> {
        let has_room = self.connections.len() - self.strangers.len() < self.limits.nodes;
        let connection = self.connections.get_mut(&token).expect("it has just been read");
        if connection.is_outdated {
            return Err(io::Error::other("the arbiter's credentials changed during the handshake"));
        }
        let Some(verdict) = connection.greet(kind, payload, &self.admission, has_room) else {
            return Ok(());
        };
        let whence = connection.stream.whence();
        let why = match verdict {
            Verdict::Welcome => {
                debug!(from = whence, "a node has connected");
                connection.state = State::Idle;
                self.strangers.remove(&token);
                self.register.lock().callers.insert(token, (None, whence.into()));
                return Ok(());
            }
            Verdict::OtherProtocol => {
                "the client expected a node at this address, or runs an incompatible version"
            }
            refusal => refusal.advice(),
        };
        self.note_refusal(&whence, why);
        self.connection(token).refuse()
    }

    fn request(&mut self, token: Token, payload: &[u8]) -> io::Result<()> {
        let Request { pair, swap } = Request::decode(payload).map_err(io::Error::other)?;
        let connection = self.connections.get_mut(&token).expect("it has just been read");
        connection.since = Instant::now();
        let mut register = self.register.lock();
        register.callers.entry(token).and_modify(|(named, _)| *named = Some(pair));
        let record = register.read(pair);
        let answer = match swap {
            None => {
                register.counters.reads += 1;
                Ok(record)
            }
            Some((expected, _)) if expected != record => {
                register.counters.mismatched_swaps += 1;
                Ok(record)
            }
            Some(_) if register.is_disk_hung() || self.swaps.len() >= self.limits.nodes => {
                register.counters.refused_swaps += 1;
                Err(DISK_HANGS.to_owned())
            }
            Some((_, new)) => {
                connection.state = State::Swapping;
                let (new, arrived) = (new.to_vec(), connection.since);
                let swap = Swap { token, pair, expected: record, new, arrived };
                return self
                    .swaps
                    .send(swap)
                    .map_err(|_| io::Error::other("the arbiter's writer thread has stopped"));
            }
        };
        drop(register);
        connection.send(Kind::AdminAnswer, &wire::encode_answer(&answer));
        Ok(())
    }

    fn deliver(&mut self, answers: Vec<(Token, Answer)>) {
        for (token, answer) in answers {
            let Some(connection) = self.connections.get_mut(&token) else { continue };
            connection.state = State::Idle;
            connection.send(Kind::AdminAnswer, &wire::encode_answer(&answer));
            match connection.flush() {
                Err(error) => self.fail(token, &error),
                Ok(()) if connection.is_outdated => self.close(token, OUTDATED),
                Ok(()) => {}
            }
        }
    }

    fn tick(&mut self) {
        self.ready.insert(PORT);
        self.with_admission(|admission| {
            if let Some(tls) = &mut admission.tls {
                tls.refresh(UnixTime::now());
            }
        });
        let Limits { handshake, silence, .. } = self.limits;
        let now = Instant::now();
        self.close_all("the connection timed out", |connection| {
            now - connection.since >= if connection.is_admitted() { silence } else { handshake }
        });
    }

    /// Runs a step that may load new files of TLS, as accepting a connection does.
    fn with_admission<R>(&mut self, step: impl FnOnce(&mut Admission) -> R) -> R {
        let before = self.admission.tls.as_ref().map(Tls::generation);
        let result = step(&mut self.admission);
        if self.admission.tls.as_ref().map(Tls::generation) != before {
            self.outdate_all();
        }
        result
    }

    /// Makes all nodes connect again, and so prove that the new credentials admit them.
    fn outdate_all(&mut self) {
        self.connections.values_mut().for_each(|connection| connection.is_outdated = true);
        self.close_all(OUTDATED, |connection| matches!(connection.state, State::Idle));
    }

    fn close_all(&mut self, why: &str, is_due: impl Fn(&Connection) -> bool) {
        let due = self.connections.iter().filter(|(_, connection)| is_due(connection));
        for token in due.map(|(token, _)| *token).collect::<Vec<_>>() {
            self.close(token, why);
        }
    }

    fn fail(&mut self, token: Token, error: &io::Error) {
        use ErrorKind::{BrokenPipe, ConnectionReset, UnexpectedEof};
        let Some(connection) = self.connections.get_mut(&token) else { return };
        if connection.is_admitted() || matches!(connection.state, State::Refused) {
            return self.close(token, &error.to_string());
        }
        // A check of the port hangs up, which is no news.
        if matches!(error.kind(), BrokenPipe | ConnectionReset | UnexpectedEof)
            || TlsError::is_cut_off(error)
        {
            connection.state = State::Refused;
            return self.close(token, "the client disconnected");
        }
        let whence = connection.stream.whence();
        if connection.refuse().is_err() {
            self.close(token, "the client disconnected");
        } else {
            self.ready.insert(token);
        }
        self.note_refusal(&whence, &error.to_string());
    }

    fn close(&mut self, token: Token, why: &str) {
        let Some(connection) = self.connections.remove(&token) else { return };
        self.strangers.remove(&token);
        if connection.is_admitted() {
            let from = self.register.lock().callers.remove(&token).map(|(_, from)| from);
            debug!(from = from.as_deref(), why, "closed a node's connection");
        } else if !matches!(connection.state, State::Refused) {
            self.note_refusal(&connection.stream.whence(), why);
        }
    }

    fn note_refusal(&mut self, from: &str, why: &str) {
        self.register.lock().counters.refused_connections += 1;
        if self.may_log() {
            warn!(from, "refused a connection: {why}");
        }
    }

    fn may_log(&mut self) -> bool {
        self.stranger_log.allows(self.started.elapsed().as_millis() as u64)
    }

    fn connection(&mut self, token: Token) -> &mut Connection {
        self.connections.get_mut(&token).expect("it has just been read")
    }
}

/// One host can use all 2^64 addresses of its IPv6 network.
fn network(address: IpAddr) -> IpAddr {
    match address.to_canonical() {
        IpAddr::V6(long) => Ipv6Addr::from_bits(long.to_bits() >> 64 << 64).into(),
        short @ IpAddr::V4(_) => short,
    }
}
