//! A guest's connection, at either end, once the handshake of an admin connection is over.
//!
//! The node's transport hands the connection over, so a guest never takes time from the listener. A
//! thread owns the [`Line`] and waits on it with a [`Watch`]. Only that wait blocks. This module
//! does not interpret payloads.

use std::io::{self, ErrorKind};
use std::sync::Arc;
use std::time::{Duration, Instant};

use mio::{Poll, Registry, Token};
use quorate_forks::Unshared;
use rustls::ClientConnection;
use tracing::info;

use super::poller::Poller;
use super::rights::Pass;
use super::socket::Socket;
use super::tls::TlsSocket;
use super::{Transport, WAKER, Waker};
use crate::error::RejectReason;
use crate::rights::Caller;
use crate::wire::{
    AdminWelcome, FrameWriter, Incoming, Kind, Outgoing, PAYLOAD_BYTES_MAX, READS_GUESTS, Stamp,
};

/// How much is read at once, bytes.
const READ_BYTES: usize = 256 << 10;

/// Either end closes a line on which nothing arrives for this long. Guests ping twice a second.
const SILENCE: Duration = Duration::from_secs(10);

/// One end of a guest's connection.
#[derive(Debug)]
pub(crate) struct Line {
    _unshared: Option<Unshared>,
    socket: Socket,
    connection_epoch: u64,
    incoming: Incoming,
    outgoing: Outgoing,
    scratch: Vec<u8>,
    heard: Instant,
    /// The guest's rights; only the node's end has them.
    pass: Option<Arc<Pass>>,
}

/// A connected socket of a guest.
#[derive(Debug)]
pub(crate) enum Dialled {
    Tcp(std::net::TcpStream),
    Unix(std::os::unix::net::UnixStream),
}

/// Lets a thread wait until its line is ready or another thread wakes it.
pub(crate) struct Watch {
    _unshared: Unshared,
    registry: Registry,
    poller: Poller,
}

impl Line {
    /// The guest's end. `incoming` holds the bytes that arrived after the handshake.
    pub(crate) fn dialled(
        socket: Dialled,
        session: Option<ClientConnection>,
        connection_epoch: u64,
        incoming: Incoming,
    ) -> io::Result<Self> {
        let raw = match socket {
            Dialled::Tcp(stream) => {
                stream.set_nonblocking(true)?;
                Socket::Tcp(mio::net::TcpStream::from_std(stream))
            }
            Dialled::Unix(stream) => {
                stream.set_nonblocking(true)?;
                Socket::Unix(mio::net::UnixStream::from_std(stream))
            }
        };
        let socket = match session {
            Some(session) => Socket::Tls(Box::new(TlsSocket::new(raw, session.into()))),
            None => raw,
        };
        Ok(Self::new(socket, connection_epoch, incoming, Outgoing::new()))
    }

    fn new(socket: Socket, connection_epoch: u64, incoming: Incoming, outgoing: Outgoing) -> Self {
        let (_unshared, scratch, heard) = (socket.unshared(), Vec::new(), Instant::now());
        Self { _unshared, socket, connection_epoch, incoming, outgoing, scratch, heard, pass: None }
    }

    /// The guest. Only the node's end may ask.
    pub(crate) fn caller(&self) -> &Caller {
        &self.pass.as_ref().expect("the node's end has a pass").caller
    }

    /// Fails once the guest's rights have ended. So does every read and every flush.
    fn check_rights(&self) -> io::Result<()> {
        match self.pass.as_ref().and_then(|pass| pass.ended.get()) {
            None => Ok(()),
            Some(why) => Err(io::Error::new(ErrorKind::PermissionDenied, why.clone())),
        }
    }

    /// Reads once. False if nothing is available; the watch reports when that changes.
    pub(crate) fn read(&mut self) -> io::Result<bool> {
        self.check_rights()?;
        self.scratch.resize(READ_BYTES, 0);
        match self.socket.read(&mut self.scratch) {
            Ok(0) => Err(io::Error::other("the other side closed the connection")),
            Ok(count) => {
                self.heard = Instant::now();
                self.incoming.feed(&self.scratch[..count]);
                Ok(true)
            }
            Err(error) if error.kind() == ErrorKind::Interrupted => Ok(true),
            Err(error) if error.kind() != ErrorKind::WouldBlock => Err(error),
            Err(_) if self.silent_for() < SILENCE => Ok(false),
            Err(_) => Err(io::Error::other(format!("nothing arrived for {SILENCE:?}"))),
        }
    }

    /// The payload of the next frame that was read whole.
    pub(crate) fn next_payload(&mut self) -> io::Result<Option<&[u8]>> {
        self.check_rights()?;
        let frame = self.incoming.next_frame(PAYLOAD_BYTES_MAX).map_err(io::Error::other)?;
        let Some((header, payload)) = frame else { return Ok(None) };
        if header.kind != Kind::Guest || header.stamp.connection_epoch != self.connection_epoch {
            return Err(io::Error::other("a frame that does not belong here"));
        }
        Ok(Some(payload))
    }

    /// Queues a frame; it leaves with [`Line::flush`].
    pub(crate) fn send(&mut self, frame: FrameWriter) -> io::Result<()> {
        let stamp = Stamp { connection_epoch: self.connection_epoch, ..Stamp::default() };
        self.outgoing.push(frame.finish(Kind::Guest, stamp).map_err(io::Error::other)?);
        Ok(())
    }

    /// Writes as much as the socket takes.
    pub(crate) fn flush(&mut self) -> io::Result<()> {
        self.check_rights()?;
        while !self.outgoing.is_empty() {
            match self.socket.write(&self.outgoing.slices()) {
                Ok(0) => return Err(ErrorKind::WriteZero.into()),
                Ok(count) => self.outgoing.advance(count),
                Err(error) if error.kind() == ErrorKind::Interrupted => {}
                Err(error) if error.kind() == ErrorKind::WouldBlock => return Ok(()),
                Err(error) => return Err(error),
            }
        }
        match self.socket.flush() {
            Err(error) if error.kind() != ErrorKind::WouldBlock => Err(error),
            _ => Ok(()),
        }
    }

    /// How many bytes wait to be sent.
    pub(crate) fn unsent_bytes(&self) -> usize {
        self.outgoing.bytes()
    }

    /// Counts the other end's silence from now on, as it had nothing to say so far.
    pub(crate) fn excuse_silence(&mut self) {
        self.heard = Instant::now();
    }

    /// For how long nothing has arrived.
    pub(crate) fn silent_for(&self) -> Duration {
        self.heard.elapsed()
    }

    /// The address or user at the other end, described for the log.
    pub(crate) fn whence(&self) -> String {
        self.socket.whence()
    }
}

impl Drop for Line {
    fn drop(&mut self) {
        self.socket.shut();
    }
}

impl Watch {
    /// Creates a watch without a line, and the waker by which other threads end its waits.
    pub(crate) fn new() -> io::Result<(Self, Arc<Waker>)> {
        quorate_forks::reserve_stdio();
        let poll = Poll::new()?;
        let waker = Arc::new(Waker::new(poll.registry(), WAKER)?);
        let registry = poll.registry().try_clone()?;
        let poller = Poller::new(poll, None);
        Ok((Self { _unshared: Unshared::new(&registry), registry, poller }, waker))
    }

    /// Watches this line until it is dropped.
    pub(crate) fn add(&self, line: &mut Line) -> io::Result<()> {
        line.socket.register(&self.registry, Token(WAKER.0 + 1))
    }

    /// Waits until the line can be read or written again, the waker is used or the time is over.
    pub(crate) fn wait(&mut self, timeout: Duration) -> io::Result<()> {
        self.poller.wait(Some(timeout))
    }
}

impl Transport {
    /// Welcomes the guest of a [`LinkEvent::Guest`](super::LinkEvent::Guest), and hands its
    /// connection over; `None` if the connection is refused or has ended meanwhile. `granted`
    /// are further capability bits for the welcome.
    pub(crate) fn release_guest(
        &mut self,
        token: Token,
        version: u16,
        granted: u64,
    ) -> Option<Line> {
        let socket = &self.connections.get(&token)?.socket;
        if socket.unshared().is_none() {
            // Streams over MPI have no descriptor that another thread could wait for.
            self.refuse_guest(token, 0);
            return None;
        }
        let connection_epoch = self.next_random();
        let node = self.settings.card.identity.node;
        let mut frame = FrameWriter::new();
        AdminWelcome { version, node, connection_epoch }.encode(frame.writer());
        AdminWelcome::encode_granted(READS_GUESTS | granted, frame.writer());
        self.queue(token, Kind::AdminWelcome, frame);
        let mut connection = self.connections.remove(&token)?;
        let pass = connection.pass.take()?;
        let (mut socket, incoming, outgoing) = connection.into_parts();
        // If that fails, the listener gets events of a token that it ignores.
        let _ = socket.deregister(&self.registry);
        // Guests and backups have time limits of their own.
        #[cfg(target_os = "linux")]
        socket.allow_pauses(&self.settings.options);
        let mut line = Line::new(socket, connection_epoch, incoming, outgoing);
        line.pass = Some(pass);
        let Caller { name, address: from, role, serial, .. } = line.caller();
        info!(caller = %name, from, %role, serial, "a guest came");
        Some(line)
    }

    /// Refuses a guest because the node has reached its `limit` of guests.
    pub(crate) fn refuse_guest(&mut self, token: Token, limit: u32) {
        if self.connections.contains_key(&token) {
            self.refuse_admin(token, RejectReason::TooManyConnections { limit });
        }
    }
}
