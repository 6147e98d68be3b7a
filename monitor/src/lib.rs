//! Metrics, a health check and a status page for a database, served over HTTP.
//!
//! | path | content |
//! | --- | --- |
//! | `/` | the status page |
//! | `/metrics` | OpenMetrics, or Prometheus' text format |
//! | `/health` | 200 while the node can commit, else 503 |
//! | `/ready` | 200 while it can commit and its vote counts, else 503 |
//! | `/status.json` | the figures of the page |
//!
//! `docs/operating/monitoring.md` is the reference. No request changes anything, and no reply holds
//! a record, a key or a file name.
//!
//! ```
//! use quorate::{Database, Dictionary, Options};
//! use quorate_monitor::{MonitorOptions, serve};
//!
//! let dictionary = Dictionary::parse("declare database shop; class A { unsigned<4> x; list; };")?;
//! let database = Database::open("shop", dictionary, Options::default())?;
//! let monitor = serve(&database, "127.0.0.1:0", MonitorOptions::default())?;
//! println!("the status page is at http://{}/", monitor.address());
//! # Ok::<(), Box<dyn std::error::Error>>(())
//! ```
//!
//! A node may wait long for its cluster. With [`open`] the port is there before the database, and
//! says what the node waits for.
//!
//! A monitor has two threads. The *server* owns the sockets and never waits for the database. The
//! *sampler* asks the database and never waits for a socket. So a slow reader cannot delay a
//! commit, and a node that hangs is reported instead of hanging its health check too.

mod arbiter;
mod document;
mod facts;
#[doc(hidden)]
pub mod http;
mod metrics;
#[doc(hidden)]
pub mod net;
mod page;
mod sampler;
mod server;
mod source;
#[cfg(test)]
mod tests;

use std::net::{SocketAddr, ToSocketAddrs as _};
use std::sync::{Arc, mpsc};
use std::thread::JoinHandle;
use std::{fmt, io, process};

use quorate::forks::Thread;
use quorate::{Database, Progress};

#[doc(hidden)]
pub use crate::arbiter::ArbiterMonitor;
use crate::http::{Hosts, Server, Signal};
use crate::net::Listener;
use crate::sampler::End;
use crate::source::Source;

/// A caller that finds the backlog full tries again only after a second.
const BACKLOG: i32 = 4096;

/// The text of `/status.json`, without a port. Waits for the node's answer.
pub fn status_json(database: &Database) -> String {
    document::whole(&facts::Facts::of(database, std::time::Duration::ZERO)).to_string()
}

/// The settings of [`serve`] and [`open`].
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct MonitorOptions {
    /// Allows an address beyond loopback; default false. The port has neither TLS nor passwords, so
    /// every machine that reaches it can read the nodes' addresses and figures.
    pub insecure: bool,
    /// The names that a request's `Host` may have, besides IP addresses, `localhost` and the host
    /// of the address; default none.
    pub host_names: Vec<String>,
}

impl MonitorOptions {
    /// The same options with another [`insecure`](Self::insecure).
    #[must_use]
    pub fn with_insecure(mut self, insecure: bool) -> Self {
        self.insecure = insecure;
        self
    }

    /// The same options with one more of the [`host_names`](Self::host_names).
    #[must_use]
    pub fn with_host_name(mut self, name: impl Into<String>) -> Self {
        self.host_names.push(name.into());
        self
    }
}

/// Why a port was not opened, or a database is not served. The database is as it was.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum Error {
    /// The address is beyond loopback, and [`MonitorOptions::insecure`] is not set.
    #[error(
        "cannot serve the status page at {address:?}: other machines could reach it, and it has no \
         TLS or password. Use a loopback address, or set insecure if the network is trusted"
    )]
    NotLoopback {
        /// The address as it was given.
        address: String,
    },
    /// The address is not `HOST:PORT`, is in use, or is none of this machine.
    #[error(
        "cannot serve the status page at {address:?}: {source}. Use a free HOST:PORT of this \
         machine, such as 127.0.0.1:9464"
    )]
    Listen {
        /// The address as it was given.
        address: String,
        /// The system's reason.
        source: io::Error,
    },
    /// The database is closed.
    #[error("cannot serve the status page: the database is closed")]
    Closed,
    /// The system gave no thread or descriptor.
    #[error("cannot start the status page: {0}. Check the limits on threads and open files")]
    Io(#[from] io::Error),
}

/// Serves the status of a database at `HOST:PORT` until the [`Monitor`] is dropped or the database
/// is closed. With port 0 the system chooses a port.
///
/// The monitor holds the database as a clone does, but uses none of its connections and does not
/// hinder `close`. It releases the database within a quarter of a second after `close`, and
/// immediately when dropped.
///
/// # Errors
///
/// See [`Error`].
pub fn serve(
    database: &Database,
    address: &str,
    options: MonitorOptions,
) -> Result<Monitor, Error> {
    if source::is_closed(database) {
        return Err(Error::Closed);
    }
    let source = Source::new();
    source.set_database(Some(database.clone()));
    start(address, options, source, End::WithDatabase)
}

/// Opens a status port that has no database yet, and keeps it open until the [`Monitor`] is
/// dropped. Without a database `/` answers 200 and `/health` 503, both with the reason, and the
/// metrics say that there is no quorum. Its threads sleep until a request comes.
///
/// ```no_run
/// use quorate::{ClusterParams, Database, Dictionary, Progress};
/// use quorate_monitor::MonitorOptions;
///
/// # fn run(schema: Dictionary, params: ClusterParams) -> Result<(), Box<dyn std::error::Error>> {
/// let monitor = quorate_monitor::open("127.0.0.1:9464", MonitorOptions::default())?;
/// let progress = Progress::default();
/// monitor.follow(&progress);
/// let database = Database::open("shop", schema, params.with_progress(&progress))?;
/// database.spawn_listener()?;
/// monitor.attach(&database)?;
/// # Ok(())
/// # }
/// ```
///
/// # Errors
///
/// See [`Error`].
pub fn open(address: &str, options: MonitorOptions) -> Result<Monitor, Error> {
    start(address, options, Source::new(), End::Never)
}

fn start(
    address: &str,
    options: MonitorOptions,
    source: Source,
    end: End,
) -> Result<Monitor, Error> {
    let listeners = listen(address, &options)?;
    let (source, hosts) = (Arc::new(source), Hosts::new(address, options.host_names));
    let address = listeners[0].address;
    let server = Server::new(listeners, server::site(hosts, Arc::clone(&source)))?;
    let (signal, owner) = (Arc::clone(&server.signal), process::id());
    let mut monitor = Monitor { address, source, signal, threads: Vec::new(), owner };
    let ((to_sampler, requests), (to_server, samples)) = (mpsc::channel(), mpsc::channel());
    let named = |name: &str| Thread::named(name);
    let source = Arc::clone(&monitor.source);
    monitor.threads.push(named("quorate-monitor").spawn(move || {
        if let Err(error) = server::run(server, &source, &to_sampler, &samples) {
            tracing::error!(%error, "the status page and the metrics have stopped");
        }
    })?);
    let (source, signal) = (Arc::clone(&monitor.source), Arc::clone(&monitor.signal));
    let sample = move || sampler::run((&source, end), &requests, &to_server, &signal);
    monitor.threads.push(named("quorate-sampler").spawn(sample)?);
    Ok(monitor)
}

fn listen(address: &str, options: &MonitorOptions) -> Result<Vec<Listener>, Error> {
    let failed = |source| Error::Listen { address: address.to_owned(), source };
    let found: Vec<_> = address.to_socket_addrs().map_err(failed)?.collect();
    if !net::are_loopback(&found) {
        if !options.insecure {
            return Err(Error::NotLoopback { address: address.to_owned() });
        }
        tracing::warn!(
            address,
            "insecure: anyone on the network can read the status page and metrics"
        );
    }
    Listener::bind_all(&found, BACKLOG).map_err(failed)
}

/// A running monitor. Dropping it closes the port and releases the database; that waits for the
/// node's event loop if a request to it is in progress.
#[must_use = "the monitor stops when it is dropped"]
pub struct Monitor {
    address: SocketAddr,
    source: Arc<Source>,
    signal: Arc<Signal>,
    threads: Vec<JoinHandle<()>>,
    /// The id of the process that has the threads.
    owner: u32,
}

impl Monitor {
    /// The address at which it listens.
    pub fn address(&self) -> SocketAddr {
        self.address
    }

    /// Sets the reason that is given while there is no database and no `open` is in progress, such
    /// as "it waits for its own name to resolve"; default "it is starting". Every caller can read
    /// it.
    pub fn set_reason(&self, reason: &str) {
        self.source.set_reason(reason);
    }

    /// Takes the reason from `progress` whenever that has an `open` in progress.
    pub fn follow(&self, progress: &Progress) {
        self.source.follow(progress);
    }

    /// Serves this database from now on, in place of an earlier one. The monitor holds it as a
    /// clone does, until [`detach`](Self::detach), its drop, or the first request after `close`.
    ///
    /// # Errors
    ///
    /// [`Error::Closed`].
    pub fn attach(&self, database: &Database) -> Result<(), Error> {
        if source::is_closed(database) {
            return Err(Error::Closed);
        }
        self.source.set_database(Some(database.clone()));
        Ok(())
    }

    /// Releases the database, and gives this [reason](Self::set_reason) from now on. The port stays
    /// open. Waits for the node's event loop if a request to it is in progress.
    pub fn detach(&self, reason: &str) {
        self.source.set_reason(reason);
        self.source.set_database(None);
    }
}

impl Drop for Monitor {
    fn drop(&mut self) {
        if process::id() != self.owner {
            // A forked child has none of the threads, so it must neither join nor detach them.
            let _ = std::mem::ManuallyDrop::new(std::mem::take(&mut self.threads));
            return;
        }
        self.signal.stop();
        for thread in self.threads.drain(..) {
            let _ = thread.join(); // a panic there was reported when it happened
        }
    }
}

impl fmt::Debug for Monitor {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Monitor").field("address", &self.address).finish_non_exhaustive()
    }
}
