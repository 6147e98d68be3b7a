//! The transport's sockets without its links, for the arbiter and its client.
//!
//! They have the options, the TLS and the checks of a node's sockets. No forked child keeps one.

use std::io::{self, ErrorKind, IoSlice};
use std::net::{IpAddr, SocketAddr};
use std::os::fd::AsFd as _;
use std::path::Path;
use std::time::{Duration, Instant};

use mio::{Registry, Token};
use nix::errno::Errno;
use nix::poll::{PollFd, PollFlags, PollTimeout, poll};
use quorate_forks::Unshared;
use rustls::pki_types::CertificateDer;

use super::listener::Listener;
use super::options::{SocketOptions, Told};
use super::socket::{Socket, Target};
use super::tls::TlsSocket;
use super::users::check_peer;
use crate::address::Address;
use crate::wire::Kind;

/// The first bytes of an arbiter's answer to any hello.
pub(crate) const ARBITER_GREETING: &[u8] = b"QUORARB1";

/// Whether this answer to a hello is an arbiter's.
pub(crate) fn is_arbiter_greeting(kind: Kind, payload: &[u8]) -> bool {
    kind == Kind::Ping && payload.starts_with(ARBITER_GREETING)
}

/// A listening socket that never blocks.
#[derive(Debug)]
pub(crate) struct Port {
    listener: Listener,
    options: SocketOptions,
}

impl Port {
    /// Binds an address, and registers for an event when a connection waits. May ask a name server.
    pub(crate) fn bind(address: &Address, registry: &Registry, token: Token) -> io::Result<Self> {
        let options = options();
        let mut listener = Listener::bind(address, &options)?;
        listener.register(registry, token)?;
        Ok(Self { listener, options })
    }

    /// The next connection, and the caller's address. `WouldBlock` if none is waiting.
    pub(crate) fn accept(&mut self) -> io::Result<(Stream, Option<IpAddr>)> {
        let (socket, from) = self.listener.accept()?;
        socket.prepare(&self.options);
        Ok((Stream::new(socket), from))
    }
}

/// A connection that blocks only where a deadline is given.
#[derive(Debug)]
pub(crate) struct Stream {
    _unshared: Option<Unshared>,
    socket: Socket,
}

impl Stream {
    fn new(socket: Socket) -> Self {
        Self { _unshared: socket.unshared(), socket }
    }

    pub(crate) fn dial_tcp(address: SocketAddr, deadline: Instant) -> io::Result<Self> {
        Self::dial(&Target::Tcp(address), deadline)
    }

    pub(crate) fn dial_unix(path: &Path, deadline: Instant) -> io::Result<Self> {
        Self::dial(&Target::Unix(path.to_owned()), deadline)
    }

    fn dial(target: &Target, deadline: Instant) -> io::Result<Self> {
        let stream = Self::new(Socket::connect(target, &options())?);
        while !stream.socket.connected()? {
            wait(&stream.socket, PollFlags::POLLOUT, deadline)?;
        }
        Ok(stream)
    }

    /// The same connection under TLS. Reading drives the handshake.
    pub(crate) fn secured(self, session: impl Into<rustls::Connection>) -> Self {
        let socket = Socket::Tls(Box::new(TlsSocket::new(self.socket, session.into())));
        Self { socket, ..self }
    }

    /// The certificates that the other end showed, its own first.
    pub(crate) fn chain(&self) -> &[CertificateDer<'static>] {
        self.socket.chain()
    }

    /// Refuses another user at the other end of a unix socket.
    pub(crate) fn check_user(&self) -> io::Result<()> {
        if let Socket::Unix(stream) = &self.socket { check_peer(stream) } else { Ok(()) }
    }

    /// Registers for read and write readiness.
    pub(crate) fn register(&mut self, registry: &Registry, token: Token) -> io::Result<()> {
        self.socket.register(registry, token)
    }

    /// The address or user at the other end, described for the log.
    pub(crate) fn whence(&self) -> String {
        self.socket.whence()
    }

    /// Reads the available bytes; `None` if there are none. The end is `UnexpectedEof`.
    pub(crate) fn read(&mut self, bytes: &mut [u8]) -> io::Result<Option<usize>> {
        read(&mut self.socket, bytes)
    }

    /// As [`Stream::read`], but drops the bytes, and works after TLS has failed. False if there
    /// were none.
    pub(crate) fn discard(&mut self, scratch: &mut [u8]) -> io::Result<bool> {
        let raw = match &mut self.socket {
            Socket::Tls(tls) => &mut tls.raw,
            plain => plain,
        };
        Ok(read(raw, scratch)?.is_some())
    }

    /// Writes as much of `unsent` as fits, and removes that from it.
    pub(crate) fn write(&mut self, unsent: &mut Vec<u8>) -> io::Result<()> {
        while !unsent.is_empty() {
            match unless_blocked(|| self.socket.write(&[IoSlice::new(unsent)]))? {
                Some(0) => return Err(ErrorKind::WriteZero.into()),
                Some(count) => drop(unsent.drain(..count)),
                None => break,
            }
        }
        unless_blocked(|| self.socket.flush()).map(drop)
    }

    /// Waits until bytes arrive, or until more of the output fits. `TimedOut` at the deadline.
    pub(crate) fn wait(&self, has_unsent: bool, deadline: Instant) -> io::Result<()> {
        let mut flags = PollFlags::POLLIN;
        flags.set(PollFlags::POLLOUT, has_unsent || self.socket.is_full());
        wait(&self.socket, flags, deadline)
    }

    /// Closes the sending side.
    pub(crate) fn finish(&mut self) {
        self.socket.finish();
    }
}

fn options() -> SocketOptions {
    SocketOptions {
        send_buffer_bytes: None,
        recv_buffer_bytes: None,
        keep_alive: Duration::from_secs(10),
        keep_alive_probes: 3,
        user_timeout: Duration::from_secs(10),
        told: Told::default(),
    }
}

fn read(socket: &mut Socket, bytes: &mut [u8]) -> io::Result<Option<usize>> {
    match unless_blocked(|| socket.read(bytes))? {
        Some(0) => Err(ErrorKind::UnexpectedEof.into()),
        count => Ok(count),
    }
}

fn wait(socket: &Socket, flags: PollFlags, deadline: Instant) -> io::Result<()> {
    let descriptor = match socket {
        Socket::Tcp(stream) => stream.as_fd(),
        Socket::Unix(stream) => stream.as_fd(),
        Socket::Tls(tls) => return wait(&tls.raw, flags, deadline),
        Socket::Mpi(_) => return Err(ErrorKind::Unsupported.into()),
    };
    let left = deadline.saturating_duration_since(Instant::now());
    if left.is_zero() {
        return Err(ErrorKind::TimedOut.into());
    }
    let timeout = left.as_micros().div_ceil(1000).try_into().unwrap_or(PollTimeout::MAX);
    match poll(&mut [PollFd::new(descriptor, flags)], timeout) {
        Ok(_) | Err(Errno::EINTR) => Ok(()),
        Err(error) => Err(error.into()),
    }
}

fn unless_blocked<T>(mut call: impl FnMut() -> io::Result<T>) -> io::Result<Option<T>> {
    loop {
        match call() {
            Err(error) if error.kind() == ErrorKind::Interrupted => {}
            Err(error) if error.kind() == ErrorKind::WouldBlock => return Ok(None),
            other => return other.map(Some),
        }
    }
}
