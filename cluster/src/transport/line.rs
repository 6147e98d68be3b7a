//! A guest's connection, at either end, once the handshake of an admin connection is over.
//!
//! The node's transport hands the connection over, so a guest never takes time from the listener.
//! Nothing here blocks: a [`Watch`](super::Watch) does the waiting. This module does not interpret
//! payloads.

use std::cell::RefCell;
use std::io::{self, ErrorKind};
use std::os::fd::RawFd;
use std::sync::Arc;
use std::time::{Duration, Instant};

use mio::{Interest, Token};
use quorate_forks::Unshared;
use rustls::ClientConnection;
use tracing::info;

use super::Transport;
use super::rights::Pass;
use super::socket::Socket;
use super::tls::TlsSocket;
use crate::error::RejectReason;
use crate::rights::{Caller, UserRole};
use crate::wire::{
    AdminWelcome, FrameWriter, Incoming, Kind, Outgoing, PAYLOAD_BYTES_MAX, READS_GUESTS, Stamp,
};

/// How much is read at once, bytes.
const READ_BYTES: usize = 256 << 10;

/// The buffer space that a line keeps while nothing arrives.
const IDLE_BYTES: usize = 16 << 10;

thread_local! {
    /// One for all lines of a thread, so that an idle line takes little memory.
    static SCRATCH: RefCell<Vec<u8>> = const { RefCell::new(Vec::new()) };
}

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
    written_bytes: u64,
    /// The socket has not taken all of the last flush.
    is_blocked: bool,
    /// The last read has not filled the buffer.
    was_read_short: bool,
    /// What a watch reports of it.
    pub(super) watched: Option<Interest>,
    /// For now the watch reports only its end.
    pub(super) is_muted: bool,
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
        Self {
            _unshared: socket.unshared(),
            socket,
            connection_epoch,
            incoming,
            outgoing,
            written_bytes: 0,
            is_blocked: false,
            was_read_short: false,
            watched: None,
            is_muted: false,
            heard: Instant::now(),
            pass: None,
        }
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
        let mut read = |scratch: &mut Vec<u8>| {
            scratch.resize(READ_BYTES, 0);
            self.socket.read(scratch).inspect(|count| self.incoming.feed(&scratch[..*count]))
        };
        // A thread that is ending may have lost its buffer already.
        let with_buffer = SCRATCH.try_with(|scratch| read(&mut scratch.borrow_mut()));
        let read = with_buffer.unwrap_or_else(|_| read(&mut Vec::new()));
        self.was_read_short = matches!(read, Ok(..READ_BYTES));
        match read {
            Ok(0) => Err(io::Error::other("the other side closed the connection")),
            Ok(_) => {
                self.heard = Instant::now();
                Ok(true)
            }
            Err(error) if error.kind() == ErrorKind::Interrupted => Ok(true),
            Err(error) if error.kind() != ErrorKind::WouldBlock => Err(error),
            Err(_) if self.silent_for() < SILENCE => {
                self.incoming.shrink_to(IDLE_BYTES);
                Ok(false)
            }
            Err(_) => Err(io::Error::other(format!("nothing arrived for {SILENCE:?}"))),
        }
    }

    /// True if the last read has taken all bytes that had arrived. The connection's end may still
    /// be unread, and a watch that has reported those bytes does not report it again.
    pub(crate) fn is_drained(&self) -> bool {
        self.was_read_short && matches!(self.socket, Socket::Unix(_))
    }

    /// The payload of the next frame that was read whole.
    pub(crate) fn next_payload(&mut self) -> io::Result<Option<&[u8]>> {
        self.check_rights()?;
        let frame = self.incoming.next_frame(PAYLOAD_BYTES_MAX).map_err(io::Error::other)?;
        let Some((header, payload)) = frame else { return Ok(None) };
        if header.kind != Kind::Guest || header.stamp.connection_epoch != self.connection_epoch {
            return Err(io::Error::other("received an unexpected frame"));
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
        self.is_blocked = true;
        while !self.outgoing.is_empty() {
            let result = self.socket.write(&self.outgoing.inline_slices());
            match result {
                Ok(0) => return Err(ErrorKind::WriteZero.into()),
                Ok(count) => {
                    self.outgoing.advance(count);
                    self.written_bytes += count as u64;
                }
                Err(error) if error.kind() == ErrorKind::Interrupted => {}
                Err(error) if error.kind() == ErrorKind::WouldBlock => return Ok(()),
                Err(error) => return Err(error),
            }
        }
        match self.socket.flush() {
            Err(error) if error.kind() != ErrorKind::WouldBlock => Err(error),
            flushed => {
                self.is_blocked = flushed.is_err();
                Ok(())
            }
        }
    }

    /// How many bytes the socket has taken so far.
    pub(crate) fn written_bytes(&self) -> u64 {
        self.written_bytes
    }

    /// The socket's descriptor.
    pub(crate) fn descriptor(&self) -> RawFd {
        self.socket.descriptor().expect("no line runs over MPI")
    }

    /// The events that are of use now.
    pub(super) fn interest(&self) -> Interest {
        if self.is_blocked { Interest::READABLE | Interest::WRITABLE } else { Interest::READABLE }
    }

    /// Ends the connection. What has arrived can still be read.
    pub(crate) fn shut(&mut self) {
        self.socket.shut();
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
        info!(caller = %name, from, %role, serial, "a guest connected");
        Some(line)
    }

    /// The role of a guest that is not released yet; `None` if its connection has ended.
    pub(crate) fn role_of_guest(&self, token: Token) -> Option<UserRole> {
        Some(self.connections.get(&token)?.pass.as_ref()?.caller.role)
    }

    /// Refuses a guest because the node has reached its `limit` of guests.
    pub(crate) fn refuse_guest(&mut self, token: Token, limit: u32) {
        if self.connections.contains_key(&token) {
            self.refuse_admin(token, RejectReason::TooManyConnections { limit });
        }
    }
}
