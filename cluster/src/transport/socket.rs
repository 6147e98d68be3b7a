//! Sockets: TCP or unix, never blocking, with the options every connection gets; streams over
//! [MPI](super::mpi), which take the place of sockets; and TLS on top of any if the node uses it.
//!
//! Nothing here knows frames or peers.

use std::fmt;
use std::io::{self, IoSlice, Read};
use std::net::{Shutdown, SocketAddr, TcpStream as StdTcpStream, ToSocketAddrs};
use std::path::PathBuf;

use mio::event::Source;
use mio::net::{TcpStream, UnixStream};
use mio::{Interest, Registry, Token};
use quorate_forks::{Unshared, send};
use rustls::pki_types::CertificateDer;
use socket2::{Domain, Protocol, Socket as RawSocket, Type};

use super::mpi;
use super::options::SocketOptions;
use super::tls::TlsSocket;
use super::users;
use crate::address::Address;

/// The operating system's "operation now in progress"; the standard library has no stable name for
/// it.
const EINPROGRESS: i32 = if cfg!(target_os = "linux") { 115 } else { 36 };

/// One connection.
#[derive(Debug)]
pub(super) enum Socket {
    Tcp(TcpStream),
    Unix(UnixStream),
    Mpi(mpi::Stream),
    Tls(Box<TlsSocket>),
}

/// Where to dial, once names are resolved.
#[derive(Clone, Debug)]
pub(super) enum Target {
    Tcp(SocketAddr),
    Unix(PathBuf),
    /// A rank and a port there.
    Mpi(u32, u16),
}

impl Socket {
    pub(super) fn connect(target: &Target, options: &SocketOptions) -> io::Result<Self> {
        quorate_forks::reserve_stdio();
        let address = match target {
            Target::Tcp(address) => *address,
            Target::Unix(path) => return UnixStream::connect(path).map(Socket::Unix),
            Target::Mpi(..) => return Err(io::ErrorKind::Unsupported.into()),
        };
        let raw = RawSocket::new(Domain::for_address(address), Type::STREAM, Some(Protocol::TCP))?;
        raw.set_nonblocking(true)?;
        options.size_buffers(&raw);
        match raw.connect(&address.into()) {
            Ok(()) => {}
            Err(error) if is_in_progress(&error) => {}
            Err(error) => return Err(error),
        }
        let stream = TcpStream::from_std(StdTcpStream::from(raw));
        options.prepare(&stream);
        Ok(Socket::Tcp(stream))
    }

    /// Keeps forked children from holding it open.
    pub(super) fn unshared(&self) -> Option<Unshared> {
        match self {
            Socket::Tcp(stream) => Some(Unshared::new(stream)),
            Socket::Unix(stream) => Some(Unshared::new(stream)),
            Socket::Mpi(_) => None,
            Socket::Tls(tls) => tls.raw.unshared(),
        }
    }

    /// The descriptor, unless it is a stream over MPI.
    pub(super) fn descriptor(&self) -> Option<std::os::fd::RawFd> {
        use std::os::fd::AsRawFd;
        match self {
            Socket::Tcp(stream) => Some(stream.as_raw_fd()),
            Socket::Unix(stream) => Some(stream.as_raw_fd()),
            Socket::Mpi(_) => None,
            Socket::Tls(tls) => tls.raw.descriptor(),
        }
    }

    /// Sets the common options on an accepted connection.
    pub(super) fn prepare(&self, options: &SocketOptions) {
        match self {
            Socket::Tcp(stream) => options.prepare(stream),
            Socket::Unix(_) | Socket::Mpi(_) => {}
            Socket::Tls(tls) => tls.raw.prepare(options),
        }
    }

    /// Keeps the connection open while the other end reads nothing.
    #[cfg(target_os = "linux")]
    pub(super) fn allow_pauses(&self, options: &SocketOptions) {
        match self {
            Socket::Tcp(stream) => options.allow_pauses(stream),
            Socket::Unix(_) | Socket::Mpi(_) => {}
            Socket::Tls(tls) => tls.raw.allow_pauses(options),
        }
    }

    /// The address or user at the other end, described for the log.
    pub(super) fn whence(&self) -> String {
        match self {
            Socket::Tcp(stream) => {
                stream.peer_addr().map_or_else(|error| error.to_string(), |addr| addr.to_string())
            }
            Socket::Unix(stream) => users::named(stream),
            Socket::Mpi(_) => "another process of the job".to_owned(),
            Socket::Tls(tls) => tls.raw.whence(),
        }
    }

    /// The certificates that the other end showed, its own first.
    pub(super) fn chain(&self) -> &[CertificateDer<'static>] {
        if let Socket::Tls(tls) = self { tls.chain() } else { &[] }
    }

    /// Whether the connection attempt has succeeded: `Ok(false)` while it is in progress.
    pub(super) fn connected(&self) -> io::Result<bool> {
        let (error, peer) = match self {
            Socket::Tcp(stream) => (stream.take_error()?, stream.peer_addr().map(|_| ())),
            Socket::Unix(stream) => (stream.take_error()?, stream.peer_addr().map(|_| ())),
            Socket::Mpi(stream) => return stream.connected(),
            Socket::Tls(tls) => return tls.raw.connected(),
        };
        if let Some(error) = error {
            return Err(error);
        }
        match peer {
            Ok(()) => Ok(true),
            Err(error) if error.kind() == io::ErrorKind::NotConnected => Ok(false),
            Err(error) if is_in_progress(&error) => Ok(false),
            Err(error) => Err(error),
        }
    }

    /// Reads the available bytes.
    pub(super) fn read(&mut self, bytes: &mut [u8]) -> io::Result<usize> {
        match self {
            Socket::Tcp(stream) => stream.read(bytes),
            Socket::Unix(stream) => stream.read(bytes),
            Socket::Mpi(stream) => stream.read(bytes),
            Socket::Tls(tls) => tls.read(bytes),
        }
    }

    /// The cost of a read of `count` bytes against an iteration's budget. With TLS, all received
    /// bytes count.
    pub(super) fn cost_bytes(&mut self, count: usize) -> usize {
        if let Socket::Tls(tls) = self { tls.arrived_bytes().max(count) } else { count }
    }

    /// Writes as much as fits.
    pub(super) fn write(&mut self, slices: &[IoSlice<'_>]) -> io::Result<usize> {
        match self {
            Socket::Tcp(stream) => send(stream, slices),
            Socket::Unix(stream) => send(stream, slices),
            Socket::Mpi(stream) => stream.write(slices),
            Socket::Tls(tls) => tls.write(slices),
        }
    }

    /// Sends buffered output, which only a TLS socket has.
    pub(super) fn flush(&mut self) -> io::Result<()> {
        if let Socket::Tls(tls) = self { tls.flush() } else { Ok(()) }
    }

    /// Whether buffered output is waiting.
    pub(super) fn is_full(&self) -> bool {
        matches!(self, Socket::Tls(tls) if tls.is_full())
    }

    /// Closes the sending side.
    pub(super) fn finish(&mut self) {
        // A connection that broke meanwhile shows when it is read.
        let _ = match self {
            Socket::Tcp(stream) => stream.shutdown(Shutdown::Write),
            Socket::Unix(stream) => stream.shutdown(Shutdown::Write),
            Socket::Mpi(stream) => stream.finish(),
            Socket::Tls(tls) => return tls.finish(),
        };
    }

    /// Shuts the connection down. Closing alone would leave it open if a forked process has a copy
    /// of the descriptor.
    pub(super) fn shut(&self) {
        // A connection that broke, or never connected, has ended already.
        let _ = match self {
            Socket::Tcp(stream) => stream.shutdown(Shutdown::Both),
            Socket::Unix(stream) => stream.shutdown(Shutdown::Both),
            Socket::Mpi(_) => Ok(()),
            Socket::Tls(tls) => return tls.raw.shut(),
        };
    }

    /// Registers for read and write readiness.
    pub(super) fn register(&mut self, registry: &Registry, token: Token) -> io::Result<()> {
        let interest = Interest::READABLE | Interest::WRITABLE;
        match self {
            Socket::Tcp(stream) => stream.register(registry, token, interest),
            Socket::Unix(stream) => stream.register(registry, token, interest),
            Socket::Mpi(stream) => stream.register(token),
            Socket::Tls(tls) => tls.raw.register(registry, token),
        }
    }

    /// Stops the readiness events.
    pub(super) fn deregister(&mut self, registry: &Registry) -> io::Result<()> {
        match self {
            Socket::Tcp(stream) => stream.deregister(registry),
            Socket::Unix(stream) => stream.deregister(registry),
            Socket::Mpi(stream) => stream.deregister(),
            Socket::Tls(tls) => tls.raw.deregister(registry),
        }
    }
}

impl Target {
    /// The target's IP address and port, if it has them.
    pub(super) fn socket_addr(self) -> Option<SocketAddr> {
        if let Target::Tcp(address) = self { Some(address) } else { None }
    }
}

impl fmt::Display for Target {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Target::Tcp(address) => write!(f, "{address}"),
            Target::Unix(path) => write!(f, "unix:{}", path.display()),
            Target::Mpi(rank, port) => write!(f, "mpi:/{rank}/{port}"),
        }
    }
}

/// Resolves an address. For a name this asks a name server, and may block.
pub(super) fn resolve(address: &Address) -> io::Result<Vec<Target>> {
    match address {
        Address::Unix(path) => Ok(vec![Target::Unix(path.clone())]),
        Address::Mpi(rank, port) => Ok(vec![Target::Mpi(*rank, *port)]),
        Address::Ip(..) | Address::Zoned(..) | Address::Name(..) => {
            Ok(socket_addrs(address)?.into_iter().map(Target::Tcp).collect())
        }
    }
}

/// Resolves an address to IP addresses; empty for unix sockets and MPI. Blocks like [`resolve`].
pub(crate) fn socket_addrs(address: &Address) -> io::Result<Vec<SocketAddr>> {
    match address {
        Address::Ip(ip, port) => Ok(vec![SocketAddr::new(*ip, *port)]),
        Address::Name(name, port) => Ok((name.as_str(), *port).to_socket_addrs()?.collect()),
        // The system finds the interface's number, without a name server.
        Address::Zoned(ip, zone, port) => {
            let name = format!("{ip}%{zone}");
            let found = (name.as_str(), *port).to_socket_addrs().map_err(|error| {
                io::Error::new(error.kind(), format!("no network interface {zone}: {error}"))
            });
            Ok(found?.collect())
        }
        Address::Unix(_) | Address::Mpi(..) => Ok(Vec::new()),
    }
}

fn is_in_progress(error: &io::Error) -> bool {
    error.kind() == io::ErrorKind::WouldBlock || error.raw_os_error() == Some(EINPROGRESS)
}
