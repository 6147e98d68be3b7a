//! The ports for clients and for the AdminServer, and the addresses at which they listen.

use std::net::{TcpListener, ToSocketAddrs as _};

use quorate_coordination::ensemble::{Endpoint, ServerSpec, WILDCARD};
use quorate_coordination::{AdminOptions, ClientTls, Port};
use tracing::{info, warn};

use super::failure::{Failure, refuse};
use super::properties::Properties;
use super::security;

#[derive(Clone, Debug)]
pub(super) struct Ports {
    pub(super) plain: Option<Endpoint>,
    secure: Option<(Endpoint, ClientTls)>,
    pub(super) admin: Option<AdminOptions>,
    is_insecure: bool,
    is_linearizable: bool,
    /// The last line that `reconfig` gave this server. Each is tried once.
    followed: Option<ServerSpec>,
}

impl Ports {
    pub(super) fn new(from: &Properties, own: Option<&ServerSpec>) -> Result<Self, Failure> {
        let is_insecure = from.is_on("quorate.insecure")?;
        let plain = endpoint(from, "clientPort", own.and_then(|own| own.client.as_ref()))?;
        let secure = own.and_then(|own| own.secure_client.as_ref());
        let secure = match endpoint(from, "secureClientPort", secure)? {
            Some(endpoint) => Some((endpoint, security::client_tls(from)?)),
            None if plain.is_none() => return refuse("clientPort is missing. Add clientPort=2181"),
            None => None,
        };
        if let Some(plain) = plain.as_ref().filter(|_| !is_insecure) {
            expect_loopback("client port", plain)?;
        }
        let is_linearizable = from.is_on("quorate.linearizableReads")?;
        Ok(Self {
            followed: None,
            plain,
            secure,
            admin: admin(from, is_insecure)?,
            is_insecure,
            is_linearizable,
        })
    }

    /// Moves the ports to the addresses in a server's line. True if that changes any.
    pub(super) fn follow(&mut self, own: &ServerSpec) -> bool {
        if self.followed.replace(own.clone()).as_ref() == Some(own) {
            return false;
        }
        let secure = self.secure.as_mut().map(|(endpoint, _)| endpoint);
        let mut has_moved = false;
        let plain = (self.plain.as_mut(), &own.client, self.is_insecure);
        for (old, new, may_be_open) in [plain, (secure, &own.secure_client, true)] {
            if let (Some(old), Some(new)) = (old, new) {
                let host = if new.is_wildcard() { &old.host } else { &new.host };
                let new = Endpoint::new(host, new.port);
                if *old == new {
                    continue;
                }
                match probe(&new, old, may_be_open) {
                    Ok(()) => (*old, has_moved) = (new, true),
                    Err(error) => tracing::warn!(%error, "cannot move the client port to {new}"),
                }
            }
        }
        has_moved
    }

    /// Takes back a move that has failed, which is not tried again.
    pub(super) fn go_back_to(&mut self, before: Self) {
        *self = Self { followed: self.followed.take(), ..before };
    }

    /// The lines that `zoo.cfg` needs beside this line of the server, so that the next start has
    /// the present ports. None if the line has a port to which the server could not move.
    pub(super) fn lines_beside(&self, own: &ServerSpec) -> Option<Vec<String>> {
        let mut lines = Vec::new();
        for (name, used, listed) in [
            ("clientPort", self.plain.as_ref(), &own.client),
            ("secureClientPort", self.secure.as_ref().map(|it| &it.0), &own.secure_client),
        ] {
            match (used, listed) {
                (None, None) => continue,
                (Some(used), Some(listed)) if used == listed => continue,
                (Some(used), Some(listed)) if listed.is_wildcard() && used.port == listed.port => {}
                (Some(used), None) => lines.push(format!("{name}={}", used.port)),
                (_, Some(_)) => return None,
            }
            let host = used.filter(|used| !used.is_wildcard()).map(|used| &used.host);
            lines.extend(host.map(|host| format!("{name}Address={host}")));
        }
        Some(lines)
    }

    pub(super) fn reload_certificates(&self) {
        match self.secure.as_ref().map(|(_, tls)| tls.reload()) {
            None => {}
            Some(Ok(())) => info!("reloaded the key store and the trust store"),
            Some(Err(error)) => {
                warn!(%error, "reload failed, so the previous certificates stay in use")
            }
        }
    }

    /// The addresses of all client ports.
    pub(super) fn addresses(&self) -> Vec<String> {
        self.for_clients().into_iter().map(|port| port.address).collect()
    }

    pub(super) fn plain_addresses(&self) -> Vec<String> {
        self.plain.iter().flat_map(|plain| plain.listen_addresses(self.is_insecure)).collect()
    }

    pub(super) fn for_clients(&self) -> Vec<Port> {
        let mut ports: Vec<_> = self.plain_addresses().into_iter().map(Port::new).collect();
        if let Some((endpoint, tls)) = &self.secure {
            let secure = endpoint.listen_addresses(true).into_iter();
            ports.extend(secure.map(|address| Port::new(address).tls(tls.clone())));
        }
        ports.iter_mut().for_each(|port| port.is_linearizable = self.is_linearizable);
        ports
    }
}

/// Tries a new address before the old one is given up. A port that this server holds is not tried.
fn probe(new: &Endpoint, old: &Endpoint, may_be_open: bool) -> std::io::Result<()> {
    let tried = Endpoint::new(&new.host, if new.port == old.port { 0 } else { new.port });
    for address in tried.listen_addresses(may_be_open) {
        if !TcpListener::bind(address)?.local_addr()?.ip().is_loopback() && !may_be_open {
            return Err(std::io::Error::other(
                "an address other than loopback needs quorate.insecure=true",
            ));
        }
    }
    Ok(())
}

fn endpoint(
    from: &Properties,
    name: &str,
    listed: Option<&Endpoint>,
) -> Result<Option<Endpoint>, Failure> {
    let host = from.text(&format!("{name}Address"));
    // The address in the server's line narrows a wildcard, as in ZooKeeper.
    let host = host.filter(|host| listed.is_none() || !Endpoint::new(host, 0).is_wildcard());
    let host = host.or(listed.map(|listed| listed.host.as_str())).unwrap_or(WILDCARD);
    match (from.number(name, 0..=u16::MAX)?, listed.map(|listed| listed.port)) {
        (Some(port @ 1..), Some(other)) if port != other => refuse(format!(
            "{name} is {port}, but this server's server.N line has port {other}. Remove one of them"
        )),
        (port, listed) => Ok(listed.or(port).map(|port| Endpoint::new(host, port))),
    }
}

fn expect_loopback(what: &str, endpoint: &Endpoint) -> Result<(), Failure> {
    if endpoint.is_wildcard() {
        warn!(
            "the {what} {} has no TLS, so it listens on loopback only. To open it to a trusted \
             network, set quorate.insecure=true",
            endpoint.port
        );
        return Ok(());
    }
    if is_loopback(what, endpoint)? {
        return Ok(());
    }
    refuse(format!(
        "the {what} {endpoint} has no TLS and would be reachable from other machines. Use a \
         loopback address or, for clients, secureClientPort. If the network is trusted, set \
         quorate.insecure=true"
    ))
}

pub(super) fn is_loopback(what: &str, endpoint: &Endpoint) -> Result<bool, Failure> {
    let found = (endpoint.to_string().to_socket_addrs())
        .or_else(|error| refuse(format!("cannot resolve the {what} {endpoint}: {error}")))?;
    Ok(quorate_monitor::net::are_loopback(found.as_slice()))
}

fn admin(from: &Properties, is_insecure: bool) -> Result<Option<AdminOptions>, Failure> {
    let port = from.number("admin.serverPort", 0..=u16::MAX)?;
    let (host, host_names) = (from.text("admin.serverAddress"), from.list("quorate.adminHosts"));
    if !from.flag("admin.enableServer")?.unwrap_or(port.is_some() || host.is_some()) {
        return Ok(None);
    }
    for name in ["admin.forceHttps", "admin.portUnification", "admin.needClientAuth"] {
        if from.is_on(name)? {
            return security::unsupported(name);
        }
    }
    let endpoint = Endpoint::new(host.unwrap_or(WILDCARD), port.unwrap_or(8080));
    if !is_insecure {
        expect_loopback("admin port", &endpoint)?;
    }
    let mut options = AdminOptions::new(endpoint.listen_addresses(is_insecure).swap_remove(0));
    options.host_names = host_names;
    if let Some(url) = from.text("admin.commandURL") {
        options.command_url = url.to_owned();
    }
    Ok(Some(options))
}
