//! Opening a database: its options, the steps from parameters to a ready node, and the errors.

use std::io;
use std::sync::Arc;

use quorate_consensus::NodeId;
use quorate_durable::{Backup, Durability, DurableError, RestoreError};
use quorate_engine::{Applier, DatabaseParams, Index};
use quorate_schema::Dictionary;

use super::Database;
use super::node::Node;
use super::route::Route;
use crate::address::Address;
use crate::cancel::Canceller;
use crate::disk;
use crate::error::{ClusterError, MpiError, ParamsError, RejectReason};
use crate::params::{Checked, ClusterParams};
use crate::procedure::{Alone, Procedures};
use crate::replica::Stored;
use crate::runtime::{self, Birth, Kept, Runtime};
use crate::status::{WaitingFor, list};
use crate::storage::DiskWatch;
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
    /// use quorate::{Database, Dictionary, Durability, Options};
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

impl Database {
    /// Opens an empty database in memory, or with [`Options::durable`] the database in that folder.
    /// In that case `open` blocks until all data is read, and dropping the last clone and the last
    /// [`Connection`](crate::Connection) blocks until all data is stored.
    ///
    /// With [`ClusterParams`] it also joins the cluster: it binds this node's address and blocks
    /// until the node holds the cluster's state and has its rank. That takes `connect_timeout_ms`
    /// at most, or longer while more of the state keeps arriving. The cluster forms as soon as all
    /// listed nodes are there; a node that comes back joins while the others go on. After `open`
    /// returns, the node answers no messages until
    /// [`Connection::listen`](crate::Connection::listen) or [`Database::spawn_listener`] runs: call
    /// one of them at once.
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
    pub(super) fn open_node(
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
        let own = NodeId(checked.params().node_id);
        let _under_way = checked.params().progress.as_ref().map(|it| it.begin(name, own));
        let watch = DiskWatch::default();
        let storage = durability.map(|durability| disk::open(durability, &watch)).transpose()?;
        let past = storage.as_ref().map_or(Past::None, Storage::past);
        let (backup, repeated) = match (past, backup) {
            (Past::Same { .. }, Some(backup)) => (None, Some(state_of(backup, name, &params)?)),
            (Past::Doubtful | Past::Lost, Some(_)) => return Err(RestoreError::NotEmpty.into()),
            (_, backup) => (backup, None),
        };
        birth.has_backup = backup.is_some();
        if let Some((incarnation, _)) = past.resumed() {
            // The ids of its transactions must differ from those of all earlier runs, including
            // runs that the folder does not know of because it was restored from a copy.
            (birth.incarnation, birth.run) = (incarnation, birth.nonce as u32);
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
                storage.keep_entries(checked.params().log_keep_bytes);
                let stored = match repeated {
                    None => storage.load(birth.incarnation, &applier)?,
                    Some(state) => Some(load_if_at(state, &mut storage, birth, &applier)?),
                };
                Some(Kept { storage, mode: durability.mode, stored, watch })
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
        let node = Arc::new(Node::new(shared, runtime));
        Ok(Self { engine, node: Some(node), keeper: None, procedures, route })
    }
}

/// The log index and the state hash to which a backup restores.
fn state_of(
    backup: Backup<'_>,
    name: &str,
    params: &DatabaseParams,
) -> Result<(Index, u128), OpenError> {
    let dictionary = backup.dictionary().clone();
    let applier = quorate_engine::Database::open(name, dictionary, params.clone())?.applier();
    Ok((backup.load(&applier)?, applier.state_hash()))
}

/// Loads a folder that holds exactly the state of a backup. An earlier restore got that far before
/// its process ended, and this one goes on from there.
fn load_if_at(
    state: (Index, u128),
    storage: &mut Storage,
    birth: Birth,
    applier: &Applier,
) -> Result<Stored, OpenError> {
    let is_it = |stored: &Stored| {
        stored.has_image_only() && (applier.applied(), applier.state_hash()) == state
    };
    storage.keep_entries(u64::MAX); // the image itself is compared
    let stored = storage.peek(applier).ok().filter(is_it).ok_or(RestoreError::NotEmpty)?;
    Ok(storage.resume(birth.incarnation, stored)?)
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
