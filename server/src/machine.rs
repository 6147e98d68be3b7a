//! This machine: its name, its addresses, and which addresses of a list lead to it.

use std::io::{self, ErrorKind};
use std::net::{IpAddr, SocketAddr, TcpListener, ToSocketAddrs as _, UdpSocket};

/// The entry of a list that keeps the place of a removed node.
pub(crate) const REMOVED: &str = "removed";

/// What a node knows about its machine.
#[derive(Debug)]
pub(crate) struct Machine {
    pub(crate) name: String,
    pub(crate) addresses: Vec<IpAddr>,
    /// Asks a name server for the IP addresses of `HOST:PORT`.
    pub(crate) resolves: fn(&str) -> Vec<SocketAddr>,
}

impl Machine {
    pub(crate) fn this() -> Self {
        let name =
            nix::sys::utsname::uname().map(|it| it.nodename().to_string_lossy().to_lowercase());
        let interfaces = nix::ifaddrs::getifaddrs().into_iter().flatten();
        let addresses = interfaces.filter_map(|interface| {
            let address = interface.address?;
            let short = address.as_sockaddr_in().map(|it| IpAddr::from(it.ip()));
            short.or(address.as_sockaddr_in6().map(|it| it.ip().into()))
        });
        Self { name: name.unwrap_or_default(), addresses: addresses.collect(), resolves: resolve }
    }

    /// Whether the address has the machine's name or one of its IP addresses. Asks no name server.
    /// Names may differ in their domain: the pod `quorate-1` is `quorate-1.quorate`.
    pub(crate) fn is_named_in(&self, address: &str) -> bool {
        let Some((host, _)) = host_and_port(address) else { return address.starts_with("unix:") };
        if let Ok(ip) = host.parse::<IpAddr>() {
            return self.has(ip);
        }
        let (host, own) = (format!("{}.", host.to_lowercase()), format!("{}.", self.name));
        host == "localhost." || host.starts_with(&own) || own.starts_with(&host)
    }

    /// Whether a name server says that the address is this machine's. Blocks meanwhile.
    pub(crate) fn is_found_at(&self, address: &str) -> bool {
        (self.resolves)(address).iter().any(|found| self.has(found.ip()))
    }

    fn has(&self, ip: IpAddr) -> bool {
        ip.is_loopback() || self.addresses.contains(&ip)
    }
}

/// The parts of `HOST:PORT`, the host without the brackets of IPv6.
pub(crate) fn host_and_port(address: &str) -> Option<(&str, u16)> {
    let (host, port) = address.rsplit_once(':').filter(|_| !address.starts_with("unix:"))?;
    let bracketed = host.strip_prefix('[').and_then(|host| host.strip_suffix(']'));
    let is_name = |c: char| c.is_ascii_alphanumeric() || "-_.".contains(c);
    let host = bracketed.or(Some(host).filter(|host| host.chars().all(is_name)))?;
    Some((host, port.parse().ok()?)).filter(|(host, port)| !host.is_empty() && *port != 0)
}

/// Whether the address stands for all addresses of a machine.
pub(crate) fn is_wildcard(address: &str) -> bool {
    address.parse::<SocketAddr>().is_ok_and(|address| address.ip().is_unspecified())
}

/// Whether no other machine can reach the address.
pub(crate) fn is_loopback(address: &str) -> bool {
    host_and_port(address).is_none_or(|(host, _)| {
        host.parse::<IpAddr>().map_or(host.eq_ignore_ascii_case("localhost"), |ip| ip.is_loopback())
    })
}

/// Why this machine cannot listen at an address yet: its name is unknown, or no interface has it.
/// May ask a name server.
pub fn lacks(address: &str) -> Option<String> {
    host_and_port(address)?;
    match address.to_socket_addrs() {
        Ok(found) => own(found)
            .next()
            .is_none()
            .then(|| "no interface of this machine has that address".into()),
        Err(error) => Some(error.to_string()),
    }
}

/// Fails if the port is taken or forbidden.
pub(crate) fn expect_free(address: &str) -> io::Result<()> {
    own(resolve(address).into_iter()).try_for_each(|address| TcpListener::bind(address).map(drop))
}

fn resolve(address: &str) -> Vec<SocketAddr> {
    address.to_socket_addrs().into_iter().flatten().collect()
}

fn own(found: impl Iterator<Item = SocketAddr>) -> impl Iterator<Item = SocketAddr> {
    found.filter(|address| {
        let mut any_port = *address;
        any_port.set_port(0);
        UdpSocket::bind(any_port).err().is_none_or(|it| it.kind() != ErrorKind::AddrNotAvailable)
    })
}
