//! Sockets that never block, for the HTTP server and for ZooKeeper's client ports.

use std::io::{self, ErrorKind};
use std::net::SocketAddr;

use mio::net::TcpListener;
use quorate::forks::{Unshared, unshared};
use socket2::{Domain, Socket, Type};

/// A socket that listens. A forked child does not keep it.
pub struct Listener {
    _unshared: Unshared,
    pub socket: TcpListener,
    pub address: SocketAddr,
}

impl Listener {
    /// One listener for each usable address of a host name, all at one port; never none.
    pub fn bind_all(addresses: &[SocketAddr], backlog: i32) -> io::Result<Vec<Self>> {
        let mut listeners = Vec::<Self>::new();
        let mut unusable = io::Error::from(ErrorKind::AddrNotAvailable);
        for mut address in addresses.iter().copied() {
            address.set_port(listeners.first().map_or(address.port(), |it| it.address.port()));
            if listeners.iter().any(|listener| listener.address == address) {
                continue;
            }
            match Self::bind(address, backlog) {
                Ok(listener) => listeners.push(listener),
                Err(error) if error.kind() == ErrorKind::AddrInUse => return Err(error),
                Err(error) => unusable = error, // `localhost` names ::1 even without IPv6
            }
        }
        if listeners.is_empty() { Err(unusable) } else { Ok(listeners) }
    }

    fn bind(address: SocketAddr, backlog: i32) -> io::Result<Self> {
        // One pair, so that an early return drops both in the order that `Unshared` needs.
        let made = unshared(|| Socket::new(Domain::for_address(address), Type::STREAM, None))?;
        made.1.set_reuse_address(true)?;
        made.1.set_nonblocking(true)?;
        made.1.bind(&address.into())?;
        made.1.listen(backlog)?;
        let address = made.1.local_addr()?.as_socket().unwrap_or(address);
        Ok(Self { _unshared: made.0, socket: TcpListener::from_std(made.1.into()), address })
    }
}

/// Whether no other machine can reach any of the addresses.
pub fn are_loopback(addresses: &[SocketAddr]) -> bool {
    addresses.iter().all(|address| address.ip().to_canonical().is_loopback())
}

/// The result of a call, or `None` if it would block. A call that a signal interrupts is repeated.
pub fn unless_blocked<T>(mut call: impl FnMut() -> io::Result<T>) -> io::Result<Option<T>> {
    loop {
        match call() {
            Err(error) if error.kind() == ErrorKind::Interrupted => {}
            Err(error) if error.kind() == ErrorKind::WouldBlock => return Ok(None),
            other => return other.map(Some),
        }
    }
}
