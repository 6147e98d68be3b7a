//! Addresses of nodes: `host:port`, `[ipv6]:port`, `unix:/path` or `mpi:/rank`, parsed once.
//!
//! Nothing here asks a name server; names are resolved where they are dialled.
//!
//! There are three parsers, one for each source of an address:
//!
//! * [`Address::parse`] for a change in the cluster's log. Every node checks the change itself, and
//!   all versions must agree, so these rules never change;
//! * [`Address::given`] for an address that a user gives to an application. It refuses control
//!   characters, which would reach other people's terminals;
//! * [`Address::listed`] for the node list of a running cluster. It accepts every address that the
//!   other two ever accepted: a strange address must not keep nodes apart.

use std::fmt;
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr};
use std::path::PathBuf;

use crate::text::printable;

/// The longest path of a unix socket that all systems accept, bytes.
const UNIX_PATH_BYTES_MAX: usize = 100;

/// The longest host name, bytes (RFC 1035).
const HOST_BYTES_MAX: usize = 253;

/// Where a node listens.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Address {
    /// An IP address and a port.
    Ip(IpAddr, u16),
    /// A link-local address, the interface through which this machine reaches it, and a port.
    Zoned(Ipv6Addr, String, u16),
    /// A name, in lower case, and a port.
    Name(String, u16),
    /// A unix socket.
    Unix(PathBuf),
    /// A process of the MPI job, and a port that tells nodes in one process apart.
    Mpi(u32, u16),
}

/// The longest name of a network interface, bytes.
const ZONE_BYTES_MAX: usize = 15;

impl Address {
    /// Parses an address that a user gives; the error describes the mistake.
    pub fn given(text: &str) -> Result<Self, &'static str> {
        if text.contains('\t') || printable(text) != text {
            return Err("it has control characters");
        }
        Self::listed(text)
    }

    /// Parses an address from the node list of a running cluster.
    pub fn listed(text: &str) -> Result<Self, &'static str> {
        let zoned = text.strip_prefix('[').and_then(|rest| rest.split_once('%'));
        match zoned {
            Some((ip, rest)) => parse_zoned(ip, rest),
            None => Self::parse(text),
        }
    }

    /// Parses an address from the cluster's log.
    pub fn parse(text: &str) -> Result<Self, &'static str> {
        if let Some(path) = text.strip_prefix("unix:") {
            return parse_unix(path);
        }
        if let Some(place) = text.strip_prefix("mpi:/") {
            return parse_mpi(place);
        }
        if let Some(rest) = text.strip_prefix('[') {
            let (host, port) = rest.split_once("]:").ok_or("expected [ipv6]:port")?;
            let ip: Ipv6Addr = host.parse().map_err(|_| "no IPv6 address in the brackets")?;
            return Ok(Address::Ip(IpAddr::V6(ip), parse_port(port)?));
        }
        let (host, port) = text.rsplit_once(':').ok_or("expected host:port")?;
        if host.contains(':') {
            return Err("an IPv6 address needs brackets: [ipv6]:port");
        }
        let port = parse_port(port)?;
        if let Ok(ip) = host.parse::<Ipv4Addr>() {
            return Ok(Address::Ip(IpAddr::V4(ip), port));
        }
        check_host(host)?;
        Ok(Address::Name(host.to_ascii_lowercase(), port))
    }

    /// True if both addresses are certainly the same. `localhost` equals either loopback address;
    /// no other name is looked up.
    pub fn is_same(&self, other: &Address) -> bool {
        let loopback = |ip: &IpAddr| *ip == Ipv4Addr::LOCALHOST || *ip == Ipv6Addr::LOCALHOST;
        match (self, other) {
            (Address::Name(name, one), Address::Ip(ip, two))
            | (Address::Ip(ip, two), Address::Name(name, one)) => {
                name == "localhost" && one == two && loopback(ip)
            }
            _ => self == other,
        }
    }

    /// The port, if this is an IP address or a host name.
    pub fn port(&self) -> Option<u16> {
        match self {
            Address::Ip(_, port) | Address::Zoned(_, _, port) | Address::Name(_, port) => {
                Some(*port)
            }
            Address::Unix(_) | Address::Mpi(..) => None,
        }
    }

    /// The kind of network that this address belongs to.
    pub fn network(&self) -> NetworkType {
        match self {
            Address::Ip(..) | Address::Zoned(..) | Address::Name(..) | Address::Unix(_) => {
                NetworkType::Tcp
            }
            Address::Mpi(..) => NetworkType::Mpi,
        }
    }

    /// True if the address cannot be reached from outside.
    pub fn is_local(&self) -> bool {
        match self {
            Address::Ip(ip, _) => ip.is_loopback(),
            Address::Zoned(..) => false,
            Address::Name(name, _) => name == "localhost",
            Address::Unix(_) => true,
            // Only processes that were started together can send there.
            Address::Mpi(..) => true,
        }
    }
}

impl fmt::Display for Address {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Address::Ip(IpAddr::V6(ip), port) => write!(f, "[{ip}]:{port}"),
            Address::Ip(ip, port) => write!(f, "{ip}:{port}"),
            Address::Zoned(ip, zone, port) => write!(f, "[{ip}%{zone}]:{port}"),
            Address::Name(name, port) => write!(f, "{name}:{port}"),
            Address::Unix(path) => write!(f, "unix:{}", path.display()),
            Address::Mpi(rank, 0) => write!(f, "mpi:/{rank}"),
            Address::Mpi(rank, port) => write!(f, "mpi:/{rank}/{port}"),
        }
    }
}

fn parse_zoned(ip: &str, rest: &str) -> Result<Address, &'static str> {
    let ip: Ipv6Addr = ip.parse().map_err(|_| "no IPv6 address in the brackets")?;
    let (zone, port) = rest.split_once("]:").ok_or("expected [ipv6%interface]:port")?;
    if !ip.is_unicast_link_local() {
        return Err("only link-local IPv6 addresses (fe80::) may have an interface after a %");
    }
    let is_name = |byte: u8| byte.is_ascii_graphic() && !b"/%[]".contains(&byte);
    if zone.is_empty() || zone.len() > ZONE_BYTES_MAX || !zone.bytes().all(is_name) {
        return Err("expected the name or number of a network interface after the %");
    }
    Ok(Address::Zoned(ip, zone.to_owned(), parse_port(port)?))
}

fn parse_unix(path: &str) -> Result<Address, &'static str> {
    if !path.starts_with('/') {
        return Err("a unix address needs an absolute path: unix:/path");
    }
    if path.len() > UNIX_PATH_BYTES_MAX {
        return Err("the path of a unix address is limited to 100 bytes");
    }
    if path.contains('\0') {
        return Err("the path contains a zero byte");
    }
    Ok(Address::Unix(PathBuf::from(path)))
}

fn parse_mpi(place: &str) -> Result<Address, &'static str> {
    let what = "an MPI address is a rank, or a rank and a port up to 65535: mpi:/rank/port";
    if !place.bytes().all(|byte| byte.is_ascii_digit() || byte == b'/') {
        return Err(what);
    }
    let (rank, port) = place.split_once('/').unwrap_or((place, "0"));
    match (rank.parse::<i32>(), port.parse()) {
        (Ok(rank), Ok(port)) => Ok(Address::Mpi(rank.unsigned_abs(), port)),
        _ => Err(what),
    }
}

fn parse_port(text: &str) -> Result<u16, &'static str> {
    if text.is_empty() || !text.bytes().all(|byte| byte.is_ascii_digit()) {
        return Err("the port is not a number");
    }
    match text.parse::<u16>() {
        Ok(0) => Err("the port must not be 0"),
        Ok(port) => Ok(port),
        Err(_) => Err("the port is greater than 65535"),
    }
}

fn check_host(host: &str) -> Result<(), &'static str> {
    if host.is_empty() {
        return Err("the host is missing");
    }
    if host.len() > HOST_BYTES_MAX {
        return Err("the host name is longer than 253 bytes");
    }
    for label in host.split('.') {
        let inner = |byte: u8| byte.is_ascii_alphanumeric() || byte == b'-' || byte == b'_';
        if label.is_empty() || label.len() > 63 || !label.bytes().all(inner) {
            return Err("neither an IP address nor a host name");
        }
    }
    let last = host.rsplit('.').next().expect("split gives at least one part");
    if last.bytes().all(|byte| byte.is_ascii_digit()) {
        return Err("not an IPv4 address (four numbers up to 255)");
    }
    Ok(())
}

/// The kind of network between the nodes.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum NetworkType {
    /// TCP, or unix sockets on one machine.
    #[default]
    Tcp,
    /// MPI, between the processes of one job; see
    /// `ClusterParams::under_mpi`.
    Mpi,
}

#[cfg(test)]
#[allow(clippy::unwrap_used)]
mod tests {
    use super::*;

    #[test]
    fn good_addresses_show_as_they_were_given() {
        for text in [
            "127.0.0.1:7000",
            "[::1]:7000",
            "db-1.example.org:7000",
            "unix:/run/q.sock",
            "mpi:/2",
            "mpi:/2/7000",
        ] {
            assert_eq!(Address::parse(text).unwrap().to_string(), text);
        }
        assert_eq!(Address::parse("mpi:2"), Ok(Address::Name("mpi".into(), 2)), "a host");
        assert_eq!(Address::parse("LOCALHOST:1").unwrap().to_string(), "localhost:1");
    }

    #[test]
    fn bad_addresses_are_refused() {
        let long = format!("{}:1", "a.".repeat(130));
        for text in [
            "",
            ":",
            "host",
            "host:",
            ":7000",
            "host:0",
            "host:65536",
            "host:-1",
            "host:+1",
            "host:7 000",
            "::1:7000",
            "[::1]",
            "[::1]7000",
            "[::g]:7000",
            "256.1.1.1:7000",
            "1.2.3:7000",
            "a..b:7000",
            "a b:7000",
            "unix:",
            "unix:relative",
            "mpi:/",
            "mpi:/+1",
            "mpi:/1/",
            "mpi:/1/65536",
            "mpi:/2147483648",
            "[127.0.0.1]:7",
            "host:99999999999999999999",
            "h\u{f6}st:1",
            &long,
        ] {
            assert!(Address::parse(text).is_err(), "{text:?} was accepted");
        }
        assert!(Address::parse(&format!("unix:/{}", "a".repeat(100))).is_err());
    }

    #[test]
    fn a_link_local_address_names_its_interface() {
        for text in ["[fe80::1%eth0]:7700", "[fe80::a:b%2]:1", "[fe80::1%br-lan.7]:7700"] {
            let address = Address::given(text).unwrap();
            assert_eq!(address.to_string(), text);
            assert!(!address.is_local());
            assert_eq!(Address::parse(text), Err("no IPv6 address in the brackets"));
        }
        let long = format!("[fe80::1%{}]:7700", "x".repeat(16));
        for text in [
            "[fe80::1%]:7700",
            "[fe80::1%eth0]",
            "[fe80::1%eth0]:0",
            "[fe80::1%eth0]7700",
            "[fe80::1%e th]:7700",
            "[fe80::1%a%b]:7700",
            "[fe80::1%a/b]:7700",
            "[::1%lo]:7700",
            "[2001:db8::1%eth0]:7700",
            "[127.0.0.1%lo]:7700",
            "fe80::1%eth0:7700",
            "[%eth0]:7700",
            &long,
        ] {
            assert!(Address::given(text).is_err(), "{text:?} was accepted");
        }
    }

    #[test]
    fn control_characters_are_refused_and_stop_no_cluster_that_has_them() {
        for text in [
            "unix:/x\x1b]0;owned\x07",
            "unix:/x\n0  127.0.0.1:1  1  leader",
            "unix:/x\x7f",
            "unix:/x\t0",
            "unix:/x\u{9b}31m",
            "unix:/x\u{202e}gpj",
            "unix:/x\u{2028}y",
        ] {
            assert_eq!(Address::given(text), Err("it has control characters"), "{text:?}");
            assert_eq!(Address::listed(text), Address::parse(text));
            assert!(Address::listed(text).is_ok(), "{text:?}");
        }
        Address::given("unix:/run/m\u{fc}ll/\u{1f600}").unwrap();
    }

    #[test]
    fn localhost_is_the_loopback_address_and_no_other_name_is() {
        let same = |one: &str, two: &str| {
            let (one, two) = (Address::parse(one).unwrap(), Address::parse(two).unwrap());
            assert_eq!(one.is_same(&two), two.is_same(&one));
            one.is_same(&two)
        };
        assert!(same("localhost:7", "127.0.0.1:7"));
        assert!(same("LocalHost:7", "[::1]:7"));
        assert!(same("unix:/a", "unix:/a"));
        assert!(!same("localhost:7", "127.0.0.1:8"));
        assert!(!same("localhost:7", "127.0.0.2:7"));
        assert!(!same("127.0.0.1:7", "[::1]:7"));
        assert!(!same("example.org:7", "127.0.0.1:7"));
        assert!(!same("unix:/a", "localhost:7"));
    }

    #[test]
    fn only_loopback_and_unix_addresses_are_local() {
        for text in ["127.0.0.1:1", "127.9.9.9:1", "[::1]:1", "localhost:1", "unix:/tmp/q"] {
            assert!(Address::parse(text).unwrap().is_local(), "{text}");
        }
        for text in ["10.0.0.1:1", "0.0.0.0:1", "[::]:1", "example.org:1"] {
            assert!(!Address::parse(text).unwrap().is_local(), "{text}");
        }
    }
}
