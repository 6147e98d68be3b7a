//! Ports: their settings, and the sockets that listen at them.

use std::net::{SocketAddr, ToSocketAddrs};

use quorate_monitor::net::{Listener, are_loopback};

use super::tls::ClientTls;
use crate::error::Error;
use crate::options::ServerOptions;

/// All clients of a dead node arrive at once. The system may allow fewer.
pub(super) const BACKLOG: i32 = 4096;

/// An address at which clients connect, with its own settings.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct Port {
    /// `HOST:PORT`. A name stands for all its addresses.
    pub address: String,
    /// Whether each read sees all writes that any node acknowledged before it, as if the client had
    /// sent `sync` first; default false. Waiting reads share one commit.
    pub is_linearizable: bool,
    /// Makes it a secure port (`secureClientPort`); default none.
    pub tls: Option<ClientTls>,
}

impl Port {
    /// A plain port with ZooKeeper's local reads.
    pub fn new(address: impl Into<String>) -> Self {
        Self { address: address.into(), is_linearizable: false, tls: None }
    }

    /// The same port with linearizable reads.
    #[must_use]
    pub fn linearizable(mut self) -> Self {
        self.is_linearizable = true;
        self
    }

    /// The same port with TLS. It refuses plain connections.
    #[must_use]
    pub fn tls(mut self, tls: ClientTls) -> Self {
        self.tls = Some(tls);
        self
    }

    pub(super) fn bind(&self, options: &ServerOptions) -> Result<Vec<Listener>, Error> {
        let failed = || Error::io(format!("cannot listen at {:?}", self.address));
        let addresses: Vec<_> = self.address.to_socket_addrs().map_err(failed())?.collect();
        if !are_loopback(&addresses) && self.tls.is_none() {
            self.expect_protection(options)?;
        }
        Listener::bind_all(&addresses, BACKLOG).map_err(failed())
    }

    fn expect_protection(&self, options: &ServerOptions) -> Result<(), Error> {
        let address = &self.address;
        if !options.insecure {
            return Err(Error::Options(format!(
                "other machines could reach the port {address:?} without TLS. Use a loopback \
                 address or TLS, or set insecure if the network is trusted"
            )));
        }
        tracing::warn!(?address, "insecure: traffic on this port is not encrypted");
        Ok(())
    }
}

impl From<&str> for Port {
    fn from(address: &str) -> Self {
        Self::new(address)
    }
}

impl From<String> for Port {
    fn from(address: String) -> Self {
        Self::new(address)
    }
}

impl From<SocketAddr> for Port {
    fn from(address: SocketAddr) -> Self {
        Self::new(address.to_string())
    }
}

/// One listener of a client port.
pub(super) struct Acceptor {
    pub(super) listener: Listener,
    pub(super) port: Port,
    /// Connections may wait to be accepted.
    pub(super) is_ready: bool,
}

impl Acceptor {
    pub(super) fn new(listener: Listener, port: &Port) -> Self {
        Self { listener, port: port.clone(), is_ready: true }
    }
}
