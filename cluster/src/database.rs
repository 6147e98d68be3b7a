//! The public [`Database`]: alone, as a node of a cluster, or as a guest.
//!
//! A [`Database`] is an engine's database plus, with [`ClusterParams`](crate::ClusterParams), a
//! node that keeps it equal to the other copies. All methods for data belong to the engine and are
//! reached through `Deref`; only the methods that concern the cluster are here.

use std::fmt;
use std::io;
use std::ops::Deref;
use std::sync::Arc;
use std::thread;
use std::time::Duration;

use parking_lot::Mutex;
use quorate_consensus::NodeId;
use quorate_durable::{Backup, Durability, DurableError, Fate, Keeper, RestoreError};
use quorate_engine::{
    ConnectError, DatabaseParams, Error, Index, Outcome, Transaction, TransactionId,
};
use quorate_schema::Dictionary;

use crate::address::Address;
use crate::admin::{AdminAnswer, AdminRequest};
use crate::cancel::Canceller;
use crate::cluster::Cluster;
use crate::connection::Connection;
use crate::disk;
use crate::error::{ClusterError, MpiError, OutcomeError, ParamsError, RejectReason};
use crate::event::NodeInfo;
use crate::fresh::{FreshError, Freshness};
use crate::guest::Guest;
use crate::params::{Checked, ClusterParams};
use crate::procedure::{
    Alone, CallContext, CallHandle, CallOptions, Procedures, QueueOptions, Route,
};
use crate::replica::{ChangeRequest, Progress};
use crate::runtime::{self, Birth, Kept, Runtime, Shared};
use crate::status::ClusterStatus;
use crate::storage::{Past, Storage};

/// How a database is opened. `Options::default()` is a database alone.
#[derive(Clone, Debug, Default)]
#[non_exhaustive]
pub struct Options {
    /// The engine's parameters.
    pub database: DatabaseParams,
    /// The cluster's parameters; `None` for a database alone.
    pub cluster: Option<ClusterParams>,
    /// Where and how the data is kept on disk; `None` for a database in memory only.
    pub durability: Option<Durability>,
}

impl Options {
    /// The same options with other database parameters.
    pub fn database(mut self, params: DatabaseParams) -> Self {
        self.database = params;
        self
    }

    /// The same options in a cluster.
    pub fn cluster(mut self, params: ClusterParams) -> Self {
        self.cluster = Some(params);
        self
    }

    /// The same options, with the data kept on disk.
    ///
    /// ```
    /// use quorate_cluster::{Database, Durability, Options};
    /// use quorate_schema::Dictionary;
    ///
    /// # let folder = std::env::temp_dir().join(format!("quorate-doc-{}", std::process::id()));
    /// let ddl = "declare database kept; class A { unsigned<4> x; list; };";
    /// let options = Options::default().durable(Durability::sync(&folder));
    /// let db = Database::open("kept", Dictionary::parse(ddl)?, options)?;
    /// # drop(db);
    /// # std::fs::remove_dir_all(folder)?;
    /// # Ok::<(), Box<dyn std::error::Error>>(())
    /// ```
    pub fn durable(mut self, durability: Durability) -> Self {
        self.durability = Some(durability);
        self
    }
}

impl From<DatabaseParams> for Options {
    fn from(database: DatabaseParams) -> Self {
        Self { database, ..Self::default() }
    }
}

impl From<ClusterParams> for Options {
    fn from(cluster: ClusterParams) -> Self {
        Self { cluster: Some(cluster), ..Self::default() }
    }
}

/// A node that `open` was still waiting for when it timed out.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct WaitingFor {
    /// The node.
    pub node: NodeId,
    /// Its address.
    pub addr: String,
    /// Why the node is not ready.
    pub why: String,
}

impl fmt::Display for WaitingFor {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "node {} ({}): {}", self.node, self.addr, self.why)
    }
}

/// Why a database was not opened. Nothing is left behind: sockets are closed again.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum OpenError {
    /// The database parameters cannot work.
    #[error(transparent)]
    Database(#[from] quorate_engine::OpenError),
    /// The cluster parameters cannot work.
    #[error(transparent)]
    Params(#[from] ParamsError),
    /// The data on disk cannot be used.
    #[error(transparent)]
    Durable(#[from] DurableError),
    /// A backup cannot be restored.
    #[error(transparent)]
    Restore(RestoreError),
    /// Another process already listens at this node's address.
    #[error(
        "address {addr} of node {node} is in use; stop the process that has it, or give the node \
         another address in every node list"
    )]
    AddrInUse {
        /// This node.
        node: NodeId,
        /// Its address.
        addr: String,
    },
    /// This node cannot listen at its address.
    #[error("cannot listen at {addr}, the address of node {node}: {source}")]
    Bind {
        /// This node.
        node: NodeId,
        /// Its address.
        addr: String,
        /// The system's error.
        source: io::Error,
    },
    /// Another node refuses this one, or this one had to refuse the other.
    #[error("no connection between this node and node {node} ({addr}): {reason}")]
    Rejected {
        /// The other node.
        node: NodeId,
        /// Its address.
        addr: String,
        /// The reason for the refusal.
        reason: RejectReason,
    },
    /// The cluster was not ready within `connect_timeout_ms`.
    #[error(
        "the cluster was not ready within {waited_ms} ms; waiting for {}; start nodes that do not \
         run, or raise connect_timeout_ms. Every node must call listen() or spawn_listener() once \
         it is open. Where one was never connected, check the addresses, and that all nodes have \
         the same list in the same order, and each its own place in it as node_id",
        list(waiting_for)
    )]
    Timeout {
        /// How long open waited.
        waited_ms: u64,
        /// The nodes that were not ready.
        waiting_for: Vec<WaitingFor>,
    },
    /// [`Canceller::cancel`] was called before the cluster was ready.
    #[error("opening was cancelled before the cluster was ready; nothing was opened")]
    Cancelled,
    /// The cluster part ended while it was being opened.
    #[error(transparent)]
    Cluster(ClusterError),
    /// The operating system failed.
    #[error("{doing}: {source}; nothing was opened")]
    Io {
        /// The operation that failed.
        doing: &'static str,
        /// How it failed.
        source: io::Error,
    },
}

pub(crate) fn list(waiting_for: &[WaitingFor]) -> String {
    waiting_for.iter().map(WaitingFor::to_string).collect::<Vec<_>>().join("; ")
}

/// The node behind a database in a cluster.
///
/// Invariant: the runtime is parked here, or a listener has it, or it has ended.
pub(crate) struct Node {
    shared: Arc<Shared>,
    parked: Mutex<Option<Runtime>>,
}

/// A database, alone or one node of a cluster. It belongs to the process that opened it: a forked
/// child must open its own. Cheap to clone. When the last clone and the last [`Connection`] are
/// dropped, its sockets close without notice to the other nodes; to leave in order, call
/// [`Connection::stop`] or [`Connection::detach`].
///
/// Transactions, statistics and checks are the [engine's](quorate_engine::Database).
///
/// ```
/// use quorate_cluster::{Database, Options};
/// use quorate_schema::Dictionary;
///
/// let dictionary = Dictionary::parse("declare database demo; class A { unsigned<4> x; list; };")?;
/// let db = Database::open("demo", dictionary, Options::default())?;
/// assert_eq!(db.visible_index().0, 0);
/// # Ok::<(), Box<dyn std::error::Error>>(())
/// ```
#[derive(Clone)]
pub struct Database {
    engine: quorate_engine::Database,
    node: Option<Arc<Node>>,
    /// Stores commits, if the data is kept on disk.
    keeper: Option<Arc<Keeper>>,
    procedures: Arc<Procedures>,
    route: Route,
}

impl Database {
    /// Opens an empty database in memory, or with [`Options::durable`] the database in that folder.
    /// In that case `open` blocks until all data is read, and dropping the last clone and the last
    /// [`Connection`] blocks until all data is stored.
    ///
    /// With [`ClusterParams`] it also joins the cluster: it binds this node's address and blocks
    /// until the node holds the cluster's state and has its rank. That takes `connect_timeout_ms`
    /// at most, or longer while more of the state keeps arriving. The cluster forms as soon as all
    /// listed nodes are there; a node that comes back joins while the others go on. After `open`
    /// returns, the node answers no messages until [`Connection::listen`] or
    /// [`Database::spawn_listener`] runs: call one of them at once.
    ///
    /// # Errors
    ///
    /// See [`OpenError`]. A node that is refused for good (another cluster, another node list)
    /// fails at once while the cluster forms, else when the time is over.
    ///
    /// A cluster begins with one schema. Later, opening a node with a newer schema starts a schema
    /// change in the running cluster, and opening it with an older schema leaves the cluster's in
    /// force; see [`Dictionary::diff`]. [`ClusterError::Schema`] reports schemas that do not fit.
    pub fn open(
        name: &str,
        dictionary: Dictionary,
        options: impl Into<Options>,
    ) -> Result<Self, OpenError> {
        let Options { database, cluster, durability } = options.into();
        let (engine, keeper) = match (cluster, durability) {
            (Some(params), durability) => {
                let (checked, durability) = (params.validate()?, durability.as_ref());
                return Self::open_node(name, dictionary, database, &checked, durability, None);
            }
            (None, Some(durability)) => {
                let opened = quorate_durable::open(name, dictionary, database, &durability)?;
                (opened.0, Some(Arc::new(opened.1)))
            }
            (None, None) => (quorate_engine::Database::open(name, dictionary, database)?, None),
        };
        let procedures = Arc::default();
        let alone = Alone::new(engine.clone(), Arc::clone(&procedures), keeper.is_some());
        Ok(Self { engine, node: None, keeper, procedures, route: Route::Alone(Arc::new(alone)) })
    }

    /// Opens a node of a cluster. With a `backup`, the cluster starts from that backup.
    pub(crate) fn open_node(
        name: &str,
        dictionary: Dictionary,
        params: DatabaseParams,
        checked: &Checked,
        durability: Option<&Durability>,
        backup: Option<Backup<'_>>,
    ) -> Result<Self, OpenError> {
        let mut birth = Birth::draw().map_err(|error| OpenError::Io {
            doing: "drawing random bits",
            source: io::Error::other(error.to_string()),
        })?;
        let storage = durability.map(disk::open).transpose()?;
        birth.has_backup = backup.is_some();
        match storage.as_ref().map(Storage::past) {
            None | Some(Past::None) => {}
            Some(_) if birth.has_backup => return Err(RestoreError::NotEmpty.into()),
            // The ids of its transactions must differ from those of all earlier runs, including
            // runs that the folder does not know of because it was restored from a copy.
            Some(Past::Same { incarnation, .. }) => {
                (birth.incarnation, birth.run) = (incarnation, birth.nonce as u32);
            }
            Some(Past::Doubtful | Past::Lost) => {}
        }
        let bound = runtime::bind(checked, params.max_connections, birth);
        let (transport, shared) = bound.map_err(|source| cannot_bind(checked, source))?;
        let path = Arc::clone(&shared);
        let copy = Arc::new(dictionary.clone());
        let engine = quorate_engine::Database::open_with(name, dictionary, params, path)?;
        let applier = engine.applier();
        if let Some(backup) = backup {
            backup.load(&applier)?;
        }
        let disk = match storage.zip(durability) {
            None => None,
            Some((mut storage, durability)) => {
                let stored = storage.load(birth.incarnation, &applier)?;
                Some(Kept { storage, mode: durability.mode, stored })
            }
        };
        let procedures = Arc::<Procedures>::default();
        let (inbox, known) = (Arc::clone(&shared), Arc::clone(&procedures));
        let made = Runtime::new(checked, transport, inbox, applier, copy, known, birth, disk);
        let starting = |source| OpenError::Io { doing: "starting the delivery thread", source };
        let mut runtime = made.map_err(starting)?;
        let limit_ms = checked.params().connect_timeout_ms;
        let canceller = checked.params().canceller.as_ref();
        match runtime.run_until_ready(limit_ms, canceller) {
            Ok(true) => {}
            Ok(false) if canceller.is_some_and(Canceller::is_cancelled) => {
                return Err(OpenError::Cancelled);
            }
            Ok(false) => return Err(not_ready(checked, &runtime)),
            Err(ClusterError::Rejected { node, reason }) => {
                return Err(rejected(checked, node, reason));
            }
            Err(error) => return Err(OpenError::Cluster(error)),
        }
        let route = Route::cluster(Arc::clone(&shared), Arc::clone(&procedures), checked.params());
        let parked = Mutex::new(Some(runtime));
        let node = Arc::new(Node { shared, parked });
        Ok(Self { engine, node: Some(node), keeper: None, procedures, route })
    }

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
    /// begins no transaction. Never blocks.
    ///
    /// # Errors
    ///
    /// [`ConnectError::Closed`].
    pub fn connect_internal(&self) -> Result<Connection, ConnectError> {
        self.engine.connect_internal().map(|engine| self.connection(engine))
    }

    fn connection(&self, engine: quorate_engine::Connection) -> Connection {
        Connection::new(engine, self.node.clone(), self.keeper.clone(), self.route.clone())
    }

    /// Runs the listener in a thread of its own. See [`Connection::listen`].
    ///
    /// # Errors
    ///
    /// [`ClusterError::Alone`], [`ClusterError::AlreadyListening`], [`ClusterError::Ended`] if it
    /// has ended before, [`ClusterError::Io`] if no thread could be started.
    pub fn spawn_listener(&self) -> Result<ListenerHandle, ClusterError> {
        let runtime = self.node()?.take_runtime()?;
        let thread = thread::Builder::new()
            .name("quorate-listener".into())
            .spawn(move || runtime.run())
            .map_err(|error| ClusterError::Io {
                doing: "starting the listener's thread",
                kind: error.kind(),
            })?;
        Ok(ListenerHandle { thread })
    }

    /// Registers a procedure under a name. [`Connection::call`] on any node finds it while this
    /// node leads, so register the same procedures on every node, preferably before it listens. An
    /// earlier procedure of this name is replaced for all calls that have not begun to run.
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
    /// no connection, and does not wait for the network, the disk or the listener. A database alone
    /// in memory runs the call in this thread, in turn with the other calls of its queue.
    ///
    /// A call may fail, or be overtaken after a fault, while a later call succeeds. If one call
    /// depends on another, start it only after the other is answered.
    ///
    /// ```
    /// # use quorate_cluster::{CallOptions, Database, Options};
    /// # let ddl = "declare database demo; class A { unsigned<4> x; list; };";
    /// # let dictionary = quorate_schema::Dictionary::parse(ddl)?;
    /// # let db = Database::open("demo", dictionary, Options::default())?;
    /// db.register_in("quick", "echo", |_, args, _| Ok(args.to_vec()));
    /// let handle = db.call_async("echo", b"hello", CallOptions::default());
    /// assert_eq!(handle.wait()?.bytes, b"hello"); // or handle.await
    /// # Ok::<(), Box<dyn std::error::Error>>(())
    /// ```
    pub fn call_async(&self, name: &str, args: &[u8], options: CallOptions) -> CallHandle {
        self.route.call_async(name, args, options)
    }

    /// Returns the outcome of a transaction of any node, also from before a restart: for a program
    /// that got `InDoubt`, or took over from such a program. The answer is final: a committed
    /// transaction is never reported as not committed, nor the reverse. If the transaction is
    /// unknown, the cluster logs a *fence*, after which it can never commit; if its own node still
    /// waits for it, the commit ends there with `Fenced`. Blocks until the fence is applied here,
    /// at most as long as a commit may take.
    ///
    /// `Forgotten` means that the transaction's node learned the outcome, and has committed
    /// something else since: both other answers may turn into it. A node remembers its own
    /// transactions that were in doubt, so ask that node first.
    ///
    /// A database alone answers at once: by the time a caller can know the id, the transaction has
    /// committed or never will. While the disk accepts no writes, [`OutcomeError::NoQuorum`] gives
    /// the reason. If the disk failed for good, the answer is [`OutcomeError::Stopped`]: open the
    /// database again to find out.
    ///
    /// # Errors
    ///
    /// [`OutcomeError`]: the outcome stays open. Ask again, on any node.
    pub fn outcome(&self, id: TransactionId) -> Result<Outcome, OutcomeError> {
        if !(1..u64::MAX).contains(&id.sequence) {
            return Err(OutcomeError::NoSuchId(id));
        }
        if let Some(guest) = self.guest() {
            return match self.engine.known_outcome(id) {
                known @ Outcome::Committed(_) => Ok(known),
                _ => guest.desk.outcome(id),
            };
        }
        let fate = self.keeper.as_ref().map(|keeper| keeper.fate(id));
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

    /// The status of the cluster, as this node sees it now; `None` if the database is alone. While
    /// a listener runs, this asks the listener and waits for its answer.
    pub fn cluster_status(&self) -> Option<ClusterStatus> {
        self.node.as_ref()?.status()
    }

    /// The operator's interface to the cluster; `None` if the database is alone.
    pub fn cluster(&self) -> Option<Cluster> {
        self.node.clone().map(Cluster::new)
    }

    /// The cluster's nodes, in order of their ids, as this node knows them; empty if the database
    /// is alone.
    pub fn nodes(&self) -> Vec<NodeInfo> {
        self.node.as_ref().map_or_else(Vec::new, |node| node.shared.nodes())
    }

    pub(crate) fn of_guest(engine: quorate_engine::Database, guest: Arc<Guest>) -> Self {
        let (procedures, route) = (Arc::default(), Route::Guest(guest));
        Self { engine, node: None, keeper: None, procedures, route }
    }

    pub(crate) fn guest(&self) -> Option<&Guest> {
        self.route.guest()
    }

    /// The writer that stores commits, if the data is kept on disk.
    pub(crate) fn keeper(&self) -> Option<&Keeper> {
        self.keeper.as_deref()
    }

    pub(crate) fn node(&self) -> Result<&Arc<Node>, ClusterError> {
        self.node.as_ref().ok_or(ClusterError::Alone)
    }
}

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

impl Node {
    /// Runs the listener in this thread.
    pub(crate) fn listen(&self) -> Result<(), ClusterError> {
        self.take_runtime()?.run()
    }

    /// See [`Database::cluster_status`].
    pub(crate) fn status(&self) -> Option<ClusterStatus> {
        loop {
            if let Some(status) = self.shared.status() {
                return Some(status);
            }
            if let Some(runtime) = &*self.parked.lock() {
                return Some(runtime.status());
            }
            if self.shared.ended().is_some() {
                return self.shared.status();
            }
            thread::yield_now(); // a listener takes over at this moment
        }
    }

    /// See [`Shared::admin`].
    pub(crate) fn admin(&self, request: AdminRequest) -> AdminAnswer {
        self.shared.admin(request)
    }

    /// See [`Shared::change`].
    pub(crate) fn change(&self, request: &Arc<ChangeRequest>, asks: bool) -> Option<Progress> {
        self.shared.change(request, asks)
    }

    /// See [`Shared::end_and_wait`].
    pub(crate) fn end_and_wait(&self, orderly: bool) -> Result<(), ClusterError> {
        self.shared.end_and_wait(orderly)
    }

    /// See [`Shared::fresh`].
    pub(crate) fn fresh(
        &self,
        freshness: Freshness,
        limit: Option<Duration>,
    ) -> Result<Index, FreshError> {
        self.shared.fresh(freshness, limit)
    }

    #[cfg(test)]
    pub(crate) fn shared(&self) -> &Arc<Shared> {
        &self.shared
    }

    pub(crate) fn take_runtime(&self) -> Result<Runtime, ClusterError> {
        let mut parked = self.parked.lock();
        match parked.take() {
            Some(runtime) => {
                self.shared.begin_listening();
                Ok(runtime)
            }
            None if self.shared.ended().is_some() => Err(ClusterError::Ended),
            None => Err(ClusterError::AlreadyListening),
        }
    }
}

impl fmt::Debug for Node {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Node").field("nodes", &self.shared.nodes()).finish_non_exhaustive()
    }
}

impl Drop for Node {
    fn drop(&mut self) {
        self.shared.abandon();
    }
}

/// A listener that runs in a thread of its own. Dropping it lets the thread go on.
#[derive(Debug)]
pub struct ListenerHandle {
    thread: thread::JoinHandle<Result<(), ClusterError>>,
}

impl ListenerHandle {
    /// Waits for the listener's end: `Ok` after stop or detach.
    ///
    /// # Errors
    ///
    /// Why it ended otherwise; [`ClusterError::Panicked`] if its thread panicked.
    pub fn join(self) -> Result<(), ClusterError> {
        self.thread.join().unwrap_or(Err(ClusterError::Panicked))
    }

    /// True if the listener has ended.
    pub fn is_finished(&self) -> bool {
        self.thread.is_finished()
    }
}

fn own_address(checked: &Checked) -> (NodeId, String) {
    let own = checked.params().node_id;
    let listed = || checked.params().nodes[own as usize].addr.clone();
    (NodeId(own), checked.listen().map_or_else(listed, Address::to_string))
}

fn cannot_bind(checked: &Checked, source: io::Error) -> OpenError {
    let (node, addr) = own_address(checked);
    match source.kind() {
        io::ErrorKind::AddrInUse => OpenError::AddrInUse { node, addr },
        io::ErrorKind::AddrNotAvailable if checked.listen().is_none() => {
            let text = format!(
                "{source}; if other nodes reach it there through a router or a container's ports, \
                 give the machine's own, or 0.0.0.0, to listen at (ClusterParams::with_listen, \
                 listen= in Python)"
            );
            OpenError::Bind { node, addr, source: io::Error::new(source.kind(), text) }
        }
        _ => match source.downcast::<MpiError>() {
            Ok(error) => ParamsError::from(error).into(),
            Err(source) => OpenError::Bind { node, addr, source },
        },
    }
}

fn rejected(checked: &Checked, node: NodeId, reason: RejectReason) -> OpenError {
    let addr = checked.params().nodes[node.0 as usize].addr.clone();
    OpenError::Rejected { node, addr, reason }
}

fn not_ready(checked: &Checked, runtime: &Runtime) -> OpenError {
    if let Some((node, reason)) = runtime.refusals().into_iter().next() {
        return rejected(checked, node, reason);
    }
    OpenError::Timeout { waited_ms: runtime.waited_ms, waiting_for: runtime.waiting_for() }
}
