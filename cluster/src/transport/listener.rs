//! The listening socket: on every address of the node's name, on a unix socket, or over MPI.
//!
//! A name may resolve to several addresses, as `localhost` does to `::1` and `127.0.0.1`, and a
//! peer may pick any of them. So a node listens on all of them that this machine has. One
//! successful bind is enough: the other addresses may belong to other machines, or to an IP version
//! that is disabled here.

use std::collections::BTreeSet;
use std::fmt;
use std::io;
use std::net::{IpAddr, Shutdown, SocketAddr};
use std::sync::Arc;

use mio::event::Source;
use mio::net::TcpListener;
use mio::{Interest, Registry, Token};
use quorate_forks::{Unshared, unshared};
use socket2::{Domain, Protocol, SockRef, Socket as RawSocket, Type};
use tracing::{debug, warn};

use super::link::slot;
use super::mpi;
use super::options::SocketOptions;
use super::socket::{Socket, Target, socket_addrs};
use super::unix::{self, FileListener};
use super::waker::Waker;
use crate::address::Address;
use crate::replica::Channel;

/// The accept backlog. The connections of a flood between two iterations of the loop must leave
/// room for nodes, which would otherwise retry only a second later.
pub(super) const BACKLOG: i32 = 1_024;

/// Accepts the connections of other nodes and of operators.
#[derive(Debug)]
pub(super) struct Listener {
    kind: Kind,
    /// The socket to try first next time, so that a flood on one socket does not starve the others.
    next: usize,
}

#[derive(Debug)]
enum Kind {
    /// At least one.
    Tcp(Vec<TcpSocket>),
    Unix(FileListener),
    Mpi(mpi::Listener),
}

/// One TCP socket of a listener.
#[derive(Debug)]
struct TcpSocket {
    address: SocketAddr,
    _unshared: Unshared,
    socket: TcpListener,
}

impl Listener {
    /// Binds an address. May ask a name server.
    ///
    /// # Errors
    ///
    /// `AddrInUse` if another socket has one of the addresses, and none could be bound.
    pub(super) fn bind(address: &Address, options: &SocketOptions) -> io::Result<Self> {
        let kind = match address {
            Address::Unix(path) => Kind::Unix(unix::bind(path)?),
            Address::Mpi(rank, port) => Kind::Mpi(mpi::Listener::bind(*rank, *port)?),
            Address::Ip(..) | Address::Zoned(..) | Address::Name(..) => {
                let found = socket_addrs(address)?.into_iter().collect();
                Kind::Tcp(bind_all(address, found, options)?)
            }
        };
        Ok(Self { kind, next: 0 })
    }

    /// Begins to connect. Whether that worked shows when the socket becomes writable. A node dials
    /// over MPI exactly if it listens there.
    pub(super) fn dial(
        &self,
        target: &Target,
        channel: Channel,
        options: &SocketOptions,
    ) -> io::Result<Socket> {
        match (&self.kind, target) {
            (Kind::Mpi(listener), Target::Mpi(rank, port)) => {
                listener.dial((*rank, *port), slot(channel) as i32).map(Socket::Mpi)
            }
            (Kind::Mpi(_), _) => Err(io::ErrorKind::Unsupported.into()),
            _ => Socket::connect(target, options),
        }
    }

    /// The poller for streams over MPI, if this listener uses MPI; `waker` ends its sleep.
    pub(super) fn mpi_poller(&self, waker: &Arc<Waker>) -> io::Result<Option<mpi::Poller>> {
        match &self.kind {
            Kind::Mpi(listener) => listener.poller(waker).map(Some),
            _ => Ok(None),
        }
    }

    /// Accepts the next connection, without setting options, and returns the caller's address.
    /// `WouldBlock` if none is waiting.
    pub(super) fn accept(&mut self) -> io::Result<(Socket, Option<IpAddr>)> {
        quorate_forks::reserve_stdio();
        let listeners = match &self.kind {
            Kind::Tcp(listeners) => listeners,
            Kind::Unix(listener) => return Ok((Socket::Unix(listener.socket.accept()?.0), None)),
            Kind::Mpi(listener) => return Ok((Socket::Mpi(listener.accept()?), None)),
        };
        for _ in listeners {
            let listener = &listeners[self.next % listeners.len()];
            self.next = self.next.wrapping_add(1);
            match listener.socket.accept() {
                Ok((stream, from)) => return Ok((Socket::Tcp(stream), Some(from.ip()))),
                Err(error) if error.kind() == io::ErrorKind::WouldBlock => {}
                Err(error) => return Err(error),
            }
        }
        Err(io::ErrorKind::WouldBlock.into())
    }

    /// The addresses of sockets that others reach over a network.
    pub(super) fn addresses(&self) -> impl Iterator<Item = SocketAddr> {
        let listeners: &[_] = if let Kind::Tcp(listeners) = &self.kind { listeners } else { &[] };
        listeners.iter().map(|listener| listener.address)
    }

    /// Shuts the sockets down like [`Socket::shut`], so that their addresses become free.
    pub(super) fn shut(&self) {
        if let Kind::Tcp(listeners) = &self.kind {
            for listener in listeners {
                // Some systems refuse; there closing has to do.
                let _ = SockRef::from(&listener.socket).shutdown(Shutdown::Both);
            }
        }
    }

    /// Registers for an event when a connection waits.
    pub(super) fn register(&mut self, registry: &Registry, token: Token) -> io::Result<()> {
        let interest = Interest::READABLE;
        match &mut self.kind {
            Kind::Tcp(listeners) => listeners
                .iter_mut()
                .try_for_each(|listener| listener.socket.register(registry, token, interest)),
            Kind::Unix(listener) => listener.socket.register(registry, token, interest),
            Kind::Mpi(listener) => listener.register(token),
        }
    }
}

impl fmt::Display for Listener {
    /// The addresses that the listener is bound to.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match &self.kind {
            Kind::Tcp(_) => {
                let addresses = self.addresses().map(|address| address.to_string());
                f.write_str(&addresses.collect::<Vec<_>>().join(" and "))
            }
            Kind::Unix(listener) => write!(f, "{listener}"),
            Kind::Mpi(_) => f.write_str("its MPI rank"),
        }
    }
}

/// Binds every address that this machine has, and fails if there is none.
fn bind_all(
    address: &Address,
    addresses: BTreeSet<SocketAddr>,
    options: &SocketOptions,
) -> io::Result<Vec<TcpSocket>> {
    let (mut bound, mut refused) = (Vec::new(), Vec::new());
    for at in addresses {
        match bind_tcp(at, options) {
            Ok(listener) => bound.push(listener),
            Err(error) => refused.push((at, error)),
        }
    }
    if bound.is_empty() {
        // Prefer "address in use": an operator can do something about that.
        let is_taken = |(_, error): &(_, io::Error)| error.kind() == io::ErrorKind::AddrInUse;
        let worst = refused.iter().position(is_taken).unwrap_or(0);
        let none = || io::Error::new(io::ErrorKind::NotFound, "the name resolves to no address");
        return Err(refused.into_iter().nth(worst).map_or_else(none, |(_, error)| error));
    }
    for (at, error) in refused {
        if error.kind() == io::ErrorKind::AddrInUse {
            warn!(
                %address, %at,
                "another process is using one of this node's addresses, so nodes that connect to \
                 that address reach the wrong process"
            );
        } else {
            debug!(%address, %at, %error, "cannot listen on one of this node's addresses");
        }
    }
    Ok(bound)
}

fn bind_tcp(address: SocketAddr, options: &SocketOptions) -> io::Result<TcpSocket> {
    let domain = Domain::for_address(address);
    let (unshared, raw) = unshared(|| RawSocket::new(domain, Type::STREAM, Some(Protocol::TCP)))?;
    // A restarted node must not wait until its previous process's connections are forgotten.
    raw.set_reuse_address(true)?;
    raw.set_nonblocking(true)?;
    options.size_buffers(&raw); // accepted connections inherit them
    options.check_buffers(&raw);
    raw.bind(&address.into())?;
    raw.listen(BACKLOG)?;
    let socket = TcpListener::from_std(raw.into());
    Ok(TcpSocket { address, _unshared: unshared, socket })
}

#[cfg(test)]
#[allow(clippy::unwrap_used)]
mod tests {
    use std::net::{TcpListener as StdTcpListener, TcpStream};
    use std::time::Duration;

    use super::super::options::Told;
    use super::*;

    fn options() -> SocketOptions {
        SocketOptions {
            send_buffer_bytes: None,
            recv_buffer_bytes: None,
            keep_alive: Duration::from_secs(10),
            keep_alive_probes: 3,
            user_timeout: Duration::from_secs(3),
            told: Told::default(),
        }
    }

    /// Listens at addresses that a name could lead to.
    fn listen(at: &[SocketAddr]) -> io::Result<Listener> {
        let name = Address::Name("somewhere".into(), 1);
        let bound = bind_all(&name, at.iter().copied().collect(), &options())?;
        Ok(Listener { kind: Kind::Tcp(bound), next: 0 })
    }

    /// Two addresses of this machine with the same port.
    fn two() -> [SocketAddr; 2] {
        let port = quorate_kit::free_ports(1)[0];
        [SocketAddr::from(([127, 0, 0, 1], port)), SocketAddr::from(([127, 0, 0, 2], port))]
    }

    #[test]
    fn a_node_listens_at_all_addresses_of_its_name_and_hears_each() {
        let at = two();
        let mut listener = listen(&at).unwrap();
        assert_eq!(listener.addresses().collect::<Vec<_>>(), at);
        assert_eq!(listener.accept().unwrap_err().kind(), io::ErrorKind::WouldBlock);
        let _flood: Vec<_> = (0..10).map(|_| TcpStream::connect(at[0]).unwrap()).collect();
        let _caller = TcpStream::connect(at[1]).unwrap();
        let heard: Vec<_> = (0..2).map(|_| listener.accept().unwrap().0).collect();
        let of = |socket: &Socket| match socket {
            Socket::Tcp(stream) => stream.local_addr().unwrap(),
            other => panic!("{other:?}"),
        };
        assert_eq!(heard.iter().map(of).collect::<BTreeSet<_>>(), BTreeSet::from(at));
    }

    #[test]
    fn one_address_that_can_be_bound_is_enough() {
        let [own, taken] = two();
        let elsewhere = SocketAddr::from(([192, 0, 2, 1], own.port()));
        let _other = StdTcpListener::bind(taken).unwrap();
        for others in [taken, elsewhere] {
            let listener = listen(&[own, others]).unwrap();
            assert_eq!(listener.addresses().collect::<Vec<_>>(), [own]);
        }
        let error = listen(&[elsewhere, taken]).unwrap_err();
        assert_eq!(error.kind(), io::ErrorKind::AddrInUse, "the fixable error goes first");
        listen(&[]).unwrap_err();
    }

    #[test]
    fn an_interface_is_found_by_its_name() {
        let address = |text| Address::given(text).unwrap();
        let found = socket_addrs(&address("[fe80::1%lo]:7")).unwrap();
        let [SocketAddr::V6(found)] = found[..] else { panic!("{found:?}") };
        assert!(found.scope_id() > 0 && found.port() == 7, "{found}");
        let error = socket_addrs(&address("[fe80::1%nowhere]:7")).unwrap_err();
        assert!(error.to_string().contains("no network interface nowhere"), "{error}");
    }
}
