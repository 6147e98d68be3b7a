//! The server: one thread moves bytes between sockets and [`Clients`](crate::clients::Clients).
//! A second thread makes the reports for operators.

mod event_loop;
mod port;
mod reports;
mod socket;
#[cfg(test)]
mod tests;
mod tls;
mod words;

use std::fmt;
use std::net::SocketAddr;
use std::sync::Arc;
use std::thread::JoinHandle;

use quorate::Database;
use quorate::forks::Thread;

use self::event_loop::EventLoop;
use self::port::Acceptor;
pub use self::port::Port;
pub use self::reports::{AdminOptions, ReportPort};
use self::reports::{Reporter, Source};
pub use self::tls::{ClientAuth, ClientTls, KeyStore, TlsOptions};
use crate::coordination::Coordination;
use crate::error::Error;
use crate::options::{ServerOptions, TreeOptions};

/// A running server for ZooKeeper's clients.
///
/// Dropping it closes its ports and connections and waits for its threads. The sessions live on,
/// and their clients can continue at another node.
#[must_use = "the server stops when it is dropped"]
pub struct Server {
    coordination: Coordination,
    addresses: Vec<SocketAddr>,
    source: Arc<Source>,
    admin_address: Option<SocketAddr>,
    threads: Vec<JoinHandle<()>>,
}

impl Coordination {
    /// Serves ZooKeeper's clients on the given ports, from a thread of its own. Does not block.
    ///
    /// # Errors
    ///
    /// [`Error::Io`] if a port cannot be bound. [`Error::Options`], also for a port beyond loopback
    /// with neither TLS nor [`ServerOptions::insecure`].
    pub fn serve(&self, ports: &[Port], mut options: ServerOptions) -> Result<Server, Error> {
        options.validate()?;
        if options.server_id.is_none() {
            let node = self.database().cluster_status().map_or(0, |status| status.node_id.0);
            options.server_id = Some(u8::try_from(node + 1).unwrap_or(u8::MAX));
        }
        let mut acceptors = Vec::new();
        for port in ports {
            acceptors.extend(port.bind(&options)?.into_iter().map(|it| Acceptor::new(it, port)));
        }
        if acceptors.is_empty() {
            return Err(Error::Options("a server needs at least one port".to_owned()));
        }
        let addresses = acceptors.iter().map(|it| it.listener.address).collect();
        let (reporter, reports) = Reporter::new(&options)?;
        let folder = options.folder.clone();
        let (event_loop, remote) = EventLoop::new(&self.node, acceptors, reports, options)?;
        let source = Arc::new(Source { node: Arc::clone(&self.node), remote, folder });
        let mut server = Server {
            coordination: self.clone(),
            addresses,
            source: Arc::clone(&source),
            admin_address: reporter.admin_address(),
            threads: vec![spawn("quorate-clients", || event_loop.run())?],
        };
        server.threads.push(spawn("quorate-reports", move || reporter.run(&source))?);
        Ok(server)
    }
}

fn spawn(name: &str, body: impl FnOnce() + Send + 'static) -> Result<JoinHandle<()>, Error> {
    let thread = Thread::named(name).spawn(body);
    thread.map_err(Error::io("starting the server's threads"))
}

impl Server {
    /// The first address that it listens at, with the port that the system chose for port 0.
    pub fn address(&self) -> SocketAddr {
        self.addresses[0]
    }

    /// All its addresses, in the order of the ports. A host name can stand for several.
    pub fn addresses(&self) -> &[SocketAddr] {
        &self.addresses
    }

    /// The address of the AdminServer, if [`ServerOptions::admin`] has asked for one.
    pub fn admin_address(&self) -> Option<SocketAddr> {
        self.admin_address
    }

    /// The znode tree that it serves.
    pub fn coordination(&self) -> &Coordination {
        &self.coordination
    }

    /// False once a failure has ended one of its threads. The log has the reason.
    pub fn is_running(&self) -> bool {
        !self.threads.iter().any(JoinHandle::is_finished)
    }
}

impl Drop for Server {
    fn drop(&mut self) {
        self.source.remote.run(EventLoop::stop);
        for thread in self.threads.drain(..) {
            let _ = thread.join(); // a panic there was reported when it happened
        }
    }
}

impl fmt::Debug for Server {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Server").field("addresses", &self.addresses).finish_non_exhaustive()
    }
}

/// Gives [`Database`] the method `serve_zookeeper`.
pub trait ServeZooKeeper {
    /// [`Coordination::attach`] with the default options and [`Coordination::serve`] in one step.
    /// Nodes that do not serve must still attach the znode tree.
    fn serve_zookeeper(
        &self,
        address: impl Into<Port>,
        options: ServerOptions,
    ) -> Result<Server, Error>;
}

impl ServeZooKeeper for Database {
    fn serve_zookeeper(
        &self,
        address: impl Into<Port>,
        options: ServerOptions,
    ) -> Result<Server, Error> {
        Coordination::attach(self, TreeOptions::default())?.serve(&[address.into()], options)
    }
}
