//! The list of servers, as `zoo.cfg`, `reconfig` and `/zookeeper/config` write it.

use std::collections::BTreeMap;
use std::fmt;
use std::net::{IpAddr, Ipv6Addr, UdpSocket};

use serde::{Deserialize, Serialize};

use super::error::{EnsembleError, refuse};
use super::values::{number, wrong_value};

const SERVERS_MAX: usize = 32;
const FORM: &str = "HOST:PORT:PORT[:participant|:observer][;[HOST:]CLIENTPORT]";
const LOOPBACK: &str = "127.0.0.1";
pub const WILDCARD: &str = "0.0.0.0";

/// The number in `myid` and in `server.N`. The cluster numbers its nodes in its own way.
pub type ServerId = u64;

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Endpoint {
    /// Without brackets.
    pub host: String,
    pub port: u16,
}

impl Endpoint {
    pub fn new(host: &str, port: u16) -> Self {
        Self { host: host.trim_matches(['[', ']']).to_owned(), port }
    }

    /// `HOST:PORT`, `[IPV6]:PORT`, or `PORT` for all addresses.
    pub fn parse(text: &str) -> Option<Self> {
        let (host, port) = text.trim().rsplit_once(':').unwrap_or((WILDCARD, text));
        let endpoint = Self::new(host, port.trim().parse().ok()?);
        let is_name = |name: &str| {
            (1..=253).contains(&name.len())
                && name.bytes().all(|byte| byte.is_ascii_alphanumeric() || b".-_".contains(&byte))
        };
        let (ip, zone) = endpoint.host.split_once('%').unwrap_or((&endpoint.host, "0"));
        (is_name(host) || ip.parse::<Ipv6Addr>().is_ok() && is_name(zone)).then_some(endpoint)
    }

    pub fn is_wildcard(&self) -> bool {
        self.host.parse().is_ok_and(|ip: IpAddr| ip.is_unspecified())
    }

    /// A wildcard stands for both versions of IP, as in Java; only for loopback unless `is_open`.
    pub fn listen_addresses(&self, is_open: bool) -> Vec<String> {
        if !self.is_wildcard() {
            return vec![self.to_string()];
        }
        let hosts: &[&str] = match (is_open, UdpSocket::bind("[::1]:0").is_ok()) {
            (true, true) => &["::"],
            (true, false) => &[WILDCARD],
            (false, true) => &[LOOPBACK, "::1"],
            (false, false) => &[LOOPBACK],
        };
        hosts.iter().map(|host| Self::new(host, self.port).to_string()).collect()
    }
}

impl fmt::Display for Endpoint {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { host, port } = self;
        if host.contains(':') { write!(f, "[{host}]:{port}") } else { write!(f, "{host}:{port}") }
    }
}

/// The value of one `server.N`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ServerSpec {
    pub peer: Endpoint,
    /// Only shown: elections use `peer` too.
    pub election_port: u16,
    pub is_observer: bool,
    pub weight: u32,
    pub client: Option<Endpoint>,
    pub secure_client: Option<Endpoint>,
}

impl ServerSpec {
    fn parse(text: &str) -> Option<Self> {
        let mut parts = text.split(';').map(str::trim);
        let peers = parts.next()?.split('|').map(Self::parse_peer).collect::<Option<Vec<_>>>()?;
        let is_observer = peers.iter().any(|peer| peer.is_observer);
        let mut client = || match parts.next() {
            None | Some("") => Some(None),
            Some(part) => Endpoint::parse(part).map(Some),
        };
        let (client, secure_client) = (client()?, client()?);
        let listed = Self { is_observer, client, secure_client, ..peers.into_iter().next()? };
        parts.next().is_none().then_some(listed)
    }

    fn parse_peer(text: &str) -> Option<Self> {
        let (before, role) = text.trim().rsplit_once(':')?;
        let is_observer = role.eq_ignore_ascii_case("observer");
        let has_role = is_observer || role.eq_ignore_ascii_case("participant");
        let (peer, election_port) =
            if has_role { before.rsplit_once(':')? } else { (before, role) };
        let peer = Endpoint::parse(peer).filter(|it| peer.contains(':') && it.port != 0)?;
        let election_port = election_port.parse().ok()?;
        Some(Self {
            peer,
            election_port,
            is_observer,
            weight: 1,
            client: None,
            secure_client: None,
        })
    }

    pub fn rank(&self) -> u32 {
        if self.is_observer { 0 } else { self.weight }
    }
}

impl fmt::Display for ServerSpec {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let role = if self.is_observer { "observer" } else { "participant" };
        write!(f, "{}:{}:{role}", self.peer, self.election_port)?;
        match (&self.client, &self.secure_client) {
            (None, None) => Ok(()),
            (Some(plain), None) => write!(f, ";{plain}"),
            (None, Some(secure)) => write!(f, ";;{secure}"),
            (Some(plain), Some(secure)) => write!(f, ";{plain};{secure}"),
        }
    }
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct ServerList(pub BTreeMap<ServerId, ServerSpec>);

impl ServerList {
    /// Reads the settings with these names. `value` is asked for each that has a meaning here.
    pub fn parse<'a>(
        names: &[&'a str],
        value: impl Fn(&str) -> Option<&'a str>,
    ) -> Result<Self, EnsembleError> {
        let below = |prefix: &str| -> Vec<_> {
            names
                .iter()
                .filter_map(|name| Some((name.strip_prefix(prefix)?, value(name)?)))
                .collect()
        };
        if below("group.").len() > 1 {
            return refuse(
                "quorums of several groups are not supported. Remove the group.N lines, and use \
                 weight.N for a weighted majority",
            );
        }
        let mut servers = Self::default();
        for (id, text) in below("server.") {
            if id.starts_with(char::is_alphabetic) && !text.contains(':') {
                continue; // a property such as `zookeeper.server.realm`
            }
            let Ok(id) = id.parse::<ServerId>() else {
                return wrong_value("the N of server.N", id, "a number");
            };
            let Some(mut listed) = ServerSpec::parse(text) else {
                return wrong_value(&format!("server.{id}"), text, FORM);
            };
            let name = format!("weight.{id}");
            if let Some(weight) = value(&name) {
                listed.weight = number(&name, weight, 0..=1 << 20)?.unwrap_or(1);
            }
            servers.0.insert(id, listed);
        }
        Ok(servers)
    }

    /// Checks the list as that of a whole ensemble.
    pub fn check(&self) -> Result<(), EnsembleError> {
        if self.0.len() > SERVERS_MAX {
            return refuse(format!("an ensemble can have {SERVERS_MAX} servers at most"));
        }
        for (id, ServerSpec { peer, .. }) in &self.0 {
            if let Some((other, _)) = self.0.range(..id).find(|(_, other)| other.peer == *peer) {
                return refuse(format!("server.{other} and server.{id} are both at {peer}"));
            }
        }
        if self.voters().is_empty() {
            return refuse("no server has a vote. List a participant with a weight above 0");
        }
        Ok(())
    }

    pub fn rank(&self, id: ServerId) -> u32 {
        self.0.get(&id).map_or(0, ServerSpec::rank)
    }

    pub fn voters(&self) -> Vec<ServerId> {
        self.0.keys().copied().filter(|id| self.rank(*id) > 0).collect()
    }

    pub fn is_majority(&self, counts: impl Fn(ServerId) -> bool) -> bool {
        let vote = |id: &ServerId| i64::from(self.rank(*id)) * if counts(*id) { 1 } else { -1 };
        self.0.keys().map(vote).sum::<i64>() > 0
    }

    /// The data of `/zookeeper/config`.
    pub fn config(&self, version: i64) -> String {
        let mut lines: Vec<_> = self.0.iter().map(|(id, it)| format!("server.{id}={it}")).collect();
        if self.0.values().any(|listed| listed.weight != 1) {
            let group = self.0.iter().filter(|(_, listed)| !listed.is_observer);
            let ids: Vec<_> = group.clone().map(|(id, _)| id.to_string()).collect();
            lines.push(format!("group.1={}", ids.join(":")));
            lines.extend(group.map(|(id, listed)| format!("weight.{id}={}", listed.weight)));
        }
        lines.push(format!("version={version:x}"));
        lines.join("\n")
    }
}
