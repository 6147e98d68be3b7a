//! The public [`Database`]: alone, as a node of a cluster, or as a guest.
//!
//! A [`Database`] is an engine's database plus, with [`ClusterParams`](crate::ClusterParams), a
//! node that keeps it equal to the other copies. `data` passes the methods for data on to the
//! engine; the other files have those that concern the cluster or the disk.

// The documentation lists methods in the order of their modules, so the most used come first.
mod open;
mod rename_note;
mod restore_note;

mod data;

mod backup;
pub(crate) mod by_name;
mod cluster;

mod client_schema;
mod connection;
mod leader_lock;
mod node;
mod node_log;
mod on_behalf;
mod reserved;
mod route;
mod schema_change;
mod sharing;
mod stopped;
mod stored_schema;
mod visit;

use std::fmt;
use std::ops::Deref;
use std::sync::Arc;
use std::time::Duration;

use quorate_consensus::Role;
use quorate_durable::{Fate, LogWriter};
use quorate_engine::{ConnectError, Error, Index, Outcome, Statistics, Transaction, TransactionId};
use quorate_forks::Thread;

use crate::calls::{CallHandle, Services};
use crate::clients::guest::{Guest, UNNAMED};
use crate::error::{ClusterError, OutcomeError};
use crate::event::NodeInfo;
use crate::fresh::Freshness;
use crate::health::{NodeHealth, StorageState};
use crate::inspector::Inspector;
use crate::phase::Phase;
use crate::procedure::{CallContext, CallOptions, Procedures, QueueOptions};
use crate::replica::LEASE_WAIT_MS;
use crate::status::ClusterStatus;
use crate::sweeper::Sweeper;
use node::Node;
use route::Route;
use sharing::Sharing;

pub use cluster::Cluster;
pub use connection::Connection;
pub use leader_lock::{LeaderLock, LockError, LockStatus};
pub use node::ListenerHandle;
pub use node_log::{Commit, NodeLog, NodeLogError};
pub use open::{OpenError, Options};
pub use reserved::ReservedCommit;
pub use stopped::StoppedNode;
pub use stored_schema::NodeSchema;

/// A database, standalone or one node of a cluster. It belongs to the process that opened it: a
/// forked child must open its own. Cheap to clone. When the last clone and the last [`Connection`]
/// are dropped, its sockets close without notice to the other nodes; to leave in order, call
/// [`Connection::stop`] or [`Connection::detach`].
///
/// [`open`](Self::open) makes one. [`transact`](Self::transact) changes data; for more control,
/// [`connect`](Self::connect) and [`begin`](Connection::begin) a [`Transaction`].
///
/// ```
/// use quorate::{Access, Class, Database, Dictionary, Isolation, Options};
///
/// #[derive(Class)]
/// #[class(index(unique, hash(icao)), index(tree(elevation)))]
/// struct Airport {
///     icao: String,
///     elevation: i32,
/// }
///
/// let dictionary = Dictionary::builder("air").class::<Airport>().build()?;
/// let db = Database::open("air", dictionary, Options::default())?;
/// db.transact(Isolation::Serializable, |tx| {
///     tx.insert(&Airport { icao: "LOWW".into(), elevation: 600 })?;
///     tx.insert(&Airport { icao: "LOWI".into(), elevation: 1906 })
/// })?;
///
/// let mut con = db.connect()?;
/// let tx = con.begin(Access::ReadOnly, Isolation::Snapshot)?;
/// let (handle, innsbruck) = tx.find::<Airport>("by_icao", &["LOWI".into()])?.ok_or("missing")?;
/// assert_eq!(innsbruck.elevation, 1906);
/// let highest = tx.cursor("Airport", "by_elevation")?.last().map(|(handle, _)| handle);
/// assert_eq!(highest, Some(handle));
/// # Ok::<(), Box<dyn std::error::Error>>(())
/// ```
#[derive(Clone)]
pub struct Database {
    /// First, so that its threads let go of the other parts before this handle does.
    sharing: Option<Arc<Sharing>>,
    /// None in a worker.
    sweeper: Option<Arc<Sweeper>>,
    engine: quorate_engine::Database,
    node: Option<Arc<Node>>,
    /// Stores commits, if the data is kept on disk.
    log_writer: Option<Arc<LogWriter>>,
    /// The key of the folder, for backups.
    key: Option<quorate_log::Key>,
    inspector: Option<Arc<Inspector>>,
    procedures: Arc<Procedures>,
    services: Arc<Services>,
    route: Route,
}

impl Database {
    /// A new connection. Never blocks.
    ///
    /// # Errors
    ///
    /// [`ConnectError`], if as many as allowed are open or the database is closed.
    pub fn connect(&self) -> Result<Connection, ConnectError> {
        self.engine.connect().map(|engine| self.connection(engine))
    }

    /// A connection for the threads of a library; it does not count towards `max_connections`. It
    /// keeps the node alive as any connection does, but does not prevent `close`, after which it
    /// begins no transaction. Its transactions ignore the default freshness and `max_age`. Never
    /// blocks.
    ///
    /// # Errors
    ///
    /// [`ConnectError::Closed`].
    pub fn connect_internal(&self) -> Result<Connection, ConnectError> {
        self.engine.connect_internal().map(|engine| self.connection(engine))
    }

    fn connection(&self, engine: quorate_engine::Connection) -> Connection {
        Connection::new(engine, self)
    }

    /// Runs the event loop in a thread of its own. See [`Connection::listen`].
    ///
    /// # Errors
    ///
    /// [`ClusterError::Alone`], [`ClusterError::AlreadyListening`], [`ClusterError::Ended`] if it
    /// has already stopped, [`ClusterError::Io`] if no thread could be started.
    pub fn spawn_listener(&self) -> Result<ListenerHandle, ClusterError> {
        let runtime = self.node()?.take_runtime()?;
        let thread =
            Thread::named("quorate-listener").spawn(move || runtime.run()).map_err(|error| {
                ClusterError::Io { doing: "starting the event loop thread", kind: error.kind() }
            })?;
        Ok(ListenerHandle { thread })
    }

    /// Registers a procedure under a name. [`Connection::call`] on any node finds it while this
    /// node is the leader, so register the same procedures on every node, preferably before it
    /// listens. An earlier procedure of this name is replaced for all calls that have not begun to
    /// run.
    ///
    /// The procedure runs on a separate thread, one call at a time. It must not call procedures
    /// itself, and should return within its time limit: see [`CallContext::expired`]. It may write
    /// replicated classes only.
    pub fn register(
        &self,
        name: &str,
        procedure: impl Fn(&Transaction<'_>, &[u8], &CallContext<'_>) -> Result<Vec<u8>, Error>
        + Send
        + Sync
        + 'static,
    ) {
        self.procedures.register(name, Arc::new(procedure));
    }

    /// As [`Database::register`], in a named queue; `""` is the queue of `register`.
    ///
    /// Each queue has its own thread and batches, so a slow procedure delays only its own queue.
    /// Batches of different queues conflict like any two transactions, and are run again then: give
    /// procedures that write the same records the same queue.
    pub fn register_in(
        &self,
        queue: &str,
        name: &str,
        procedure: impl Fn(&Transaction<'_>, &[u8], &CallContext<'_>) -> Result<Vec<u8>, Error>
        + Send
        + Sync
        + 'static,
    ) {
        self.procedures.register_in(queue, name, Arc::new(procedure));
    }

    /// Sets the size of the batches in which this node runs a queue's calls from now on.
    pub fn configure_queue(&self, queue: &str, options: QueueOptions) {
        self.procedures.configure_queue(queue, options);
    }

    /// Starts a call as [`Connection::call`] does, and returns a handle for its outcome. It needs
    /// no connection, and does not wait for the network, the disk or the event loop. A standalone
    /// in-memory database runs the call in this thread, in turn with the other calls of its queue.
    ///
    /// A call may fail, or be overtaken after a fault, while a later call succeeds. If one call
    /// depends on another, start it only after the other is answered.
    ///
    /// ```
    /// use quorate::{CallOptions, Database, Dictionary, Options};
    ///
    /// let dictionary = Dictionary::parse("declare database demo;")?;
    /// let db = Database::open("demo", dictionary, Options::default())?;
    /// db.register_in("quick", "echo", |_, args, _| Ok(args.to_vec()));
    /// let handle = db.call_async("echo", b"hello", CallOptions::default());
    /// assert_eq!(handle.wait()?.bytes, b"hello"); // or handle.await
    /// # Ok::<(), Box<dyn std::error::Error>>(())
    /// ```
    pub fn call_async(&self, name: &str, args: &[u8], options: CallOptions) -> CallHandle {
        self.route.call_async(name, args, options)
    }

    /// Returns the outcome of a transaction of any node, also from before a restart: for an
    /// application that got `InDoubt`, or took over from such an application. The answer is final:
    /// a committed transaction is never reported as not committed, nor the reverse. If the
    /// transaction is unknown, the cluster logs a *fence*, after which it can never commit; if its
    /// own node still waits for it, the commit fails there with `Fenced`. Blocks until the fence is
    /// applied here, at most as long as a commit may take.
    ///
    /// `Forgotten` means that the transaction's node learned the outcome, and has committed
    /// something else since: both other answers may turn into it. A node remembers its own
    /// transactions that were in doubt, so ask that node first.
    ///
    /// A standalone database answers immediately: by the time a caller can know the id, the
    /// transaction has committed or never will. While the disk accepts no writes,
    /// [`OutcomeError::NoQuorum`] gives the reason. If the disk failed for good, the answer is
    /// [`OutcomeError::Stopped`]: open the database again to find out.
    ///
    /// # Errors
    ///
    /// [`OutcomeError`]: the outcome stays open. Ask again, on any node.
    pub fn outcome(&self, id: TransactionId) -> Result<Outcome, OutcomeError> {
        if !(1..u64::MAX).contains(&id.sequence) {
            return Err(OutcomeError::NoSuchId(id));
        }
        if id.origin == UNNAMED {
            return Ok(Outcome::Forgotten);
        }
        if let Some(guest) = self.guest() {
            return match self.engine.known_outcome(id) {
                known @ Outcome::Committed(index) => {
                    guest.request_queue.await_leases(id, index);
                    Ok(known)
                }
                _ => guest.request_queue.outcome(id),
            };
        }
        let fate = self.log_writer.as_ref().map(|log_writer| log_writer.fate(id));
        let known = match fate {
            Some(Fate::Committed(index)) => return Ok(Outcome::Committed(index)),
            Some(Fate::Open { trouble: reason }) => return Err(OutcomeError::NoQuorum { reason }),
            _ => self.engine.known_outcome(id),
        };
        if known == Outcome::Unknown && fate == Some(Fate::Lost) {
            return Err(OutcomeError::Stopped);
        }
        let Some(node) = &self.node else {
            let unknown = known == Outcome::Unknown;
            return Ok(if unknown { Outcome::NotCommitted } else { known });
        };
        node.shared.final_outcome(id, known)
    }

    /// The status of the cluster, as this node sees it now; `None` if the database is standalone.
    /// While an event loop runs, this asks the event loop and waits for its answer. A worker asks
    /// its owner, and gives `None` if that does not answer.
    pub fn cluster_status(&self) -> Option<ClusterStatus> {
        if let Some(owner) = self.owner() {
            return owner.status();
        }
        self.node.as_ref()?.status()
    }

    /// The health of this node, or of this standalone database. While an event loop runs, this asks
    /// the event loop and waits for its answer. [`cluster_status`](Self::cluster_status) has the
    /// health of all nodes.
    pub fn health(&self) -> NodeHealth {
        let own = self.cluster_status().and_then(|status| status.health().cloned());
        let mut health = own.unwrap_or_else(|| self.health_from(&self.statistics()));
        // A stopping node still votes, so its status is ready, but it refuses its own commits.
        health.ready &= health.phase != Phase::Stopping;
        health
    }

    /// The health as far as it is known without asking a listener or an owner.
    #[doc(hidden)]
    pub fn health_from(&self, statistics: &Statistics) -> NodeHealth {
        let storage = match self.log_writer().map(LogWriter::trouble) {
            None => StorageState::Memory,
            Some(None) => StorageState::Ok,
            Some(Some(reason)) => StorageState::stuck(None, reason),
        };
        let mut health = NodeHealth::alone(self.name(), statistics, storage);
        if let Some(inspector) = &self.inspector {
            inspector.inspect();
            inspector.describe(&mut health);
        }
        if let Some(guest) = self.guest_status() {
            (health.role, health.ready) = (Role::Follower, guest.problem.is_none());
        } else if self.node().is_ok() {
            // A node that has left the list, or whose listener has panicked.
            (health.phase, health.role, health.ready) = (Phase::Ended, Role::Follower, false);
        }
        health
    }

    /// The freshness of a transaction that names none.
    #[doc(hidden)]
    pub fn default_freshness(&self) -> Freshness {
        self.route.recency().map_or(Freshness::Local, |recency| recency.default_freshness())
    }

    /// How long a library waits at most before it reports a commit that it has only seen in the
    /// data. By then every read lease shows the commit, or has run out.
    #[doc(hidden)]
    pub const LEASE_WAIT: Duration = Duration::from_millis(LEASE_WAIT_MS);

    /// The log index up to which that wait is known to be needless.
    #[doc(hidden)]
    pub fn acknowledged_index(&self) -> Index {
        match &self.route {
            Route::Alone(_) => Index(u64::MAX),
            Route::Cluster { shared, .. } => shared.acknowledged(),
            Route::Guest(_) => Index(0),
        }
    }

    /// The key of its data directory.
    #[doc(hidden)]
    pub fn key(&self) -> Option<&quorate_log::Key> {
        self.key.as_ref()
    }

    /// True if this node's files were deleted, and no other node is known to commit without it.
    #[doc(hidden)]
    pub fn holds_last_copy(&self) -> bool {
        let others_commit = |status: ClusterStatus| {
            status.health().is_some_and(|own| own.storage.has_lost_files())
                && status.can_lose().is_some()
        };
        self.inspector.as_ref().is_some_and(|it| it.files.is_data_lost())
            && !self.cluster_status().is_some_and(others_commit)
    }

    /// Shows in the status why the program's settings would not start this database again.
    #[doc(hidden)]
    pub fn note_unfit_settings(&self, why: Option<String>) {
        if let Some(inspector) = &self.inspector {
            *inspector.unfit_settings.lock() = why;
        }
    }

    /// The cluster's time in milliseconds since the Unix epoch; outside of a node, the machine's.
    #[doc(hidden)]
    pub fn time_ms(&self) -> u64 {
        let known = self.sweeper.as_ref().and_then(|sweeper| sweeper.post.time(false).now_ms());
        known.unwrap_or_else(crate::wall_clock::unix_ms)
    }

    /// Whether `other` is a clone of this database. Another node of the cluster is not.
    pub fn is_same(&self, other: &Self) -> bool {
        Arc::ptr_eq(&self.procedures, &other.procedures)
    }

    /// The operator's interface to the cluster; `None` if the database is standalone.
    pub fn cluster(&self) -> Option<Cluster> {
        self.node.clone().map(Cluster::new)
    }

    /// The cluster's nodes, in order of their ids, as this node knows them; empty if the database
    /// is standalone.
    pub fn nodes(&self) -> Vec<NodeInfo> {
        self.node.as_ref().map_or_else(Vec::new, |node| node.shared.nodes())
    }

    pub(crate) fn guest(&self) -> Option<&Guest> {
        self.route.guest()
    }

    /// The writer that stores commits, if the data is kept on disk.
    fn log_writer(&self) -> Option<&LogWriter> {
        self.log_writer.as_deref()
    }

    pub(crate) fn node(&self) -> Result<&Arc<Node>, ClusterError> {
        self.node.as_ref().ok_or(ClusterError::Alone)
    }
}

// Released programs and the crates beside this one reach the engine's other methods this way.
#[doc(hidden)]
impl Deref for Database {
    type Target = quorate_engine::Database;

    fn deref(&self) -> &Self::Target {
        &self.engine
    }
}

impl fmt::Debug for Database {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let clustered = self.node.is_some();
        f.debug_struct("Database").field("engine", &self.engine).field("node", &clustered).finish()
    }
}
