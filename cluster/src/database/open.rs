//! Opening a database: its options, the steps from parameters to a ready node, and the errors.

use std::io;
use std::panic::RefUnwindSafe;
use std::sync::Arc;
use std::sync::atomic::Ordering;

use quorate_consensus::NodeId;
use quorate_durable::{Backup, Durability, DurableError, LogWriter, RestoreError};
use quorate_engine::message::{Advice, Worded, Wording, in_rust};
use quorate_engine::{Applier, DatabaseParams, Index};
use quorate_schema::Dictionary;
use tracing::{info, warn};

use super::Database;
use super::node::Node;
use super::rename_note::RenameNote;
use super::restore_note::RestoreNote;
use super::route::Route;
use crate::address::{Address, NetworkType};
use crate::calls::{Alone, Services};
use crate::cancel::Canceller;
use crate::clients::place::ShareError;
use crate::disk;
use crate::disk_watch::DiskWatch;
use crate::error::{ClusterError, MpiError, ParamsError, RejectReason};
use crate::fresh::Freshness;
use crate::health::Warning;
use crate::inspector::Inspector;
use crate::params::{Checked, ClusterParams};
use crate::procedure::Procedures;
use crate::replica::{HeldBackup, Stored};
use crate::runtime::{self, Birth, Kept, Runtime};
use crate::status::{WaitingFor, list};
use crate::storage::{Past, Storage};
use crate::sweeper::{Order, Sweeper, Sweeping};
use crate::transport::{Doorman, Waker};

/// How a database is opened. `Options::default()` is a standalone database.
#[derive(Clone, Debug, Default)]
#[non_exhaustive]
pub struct Options {
    /// The engine's parameters.
    pub database: DatabaseParams,
    /// The cluster's parameters; `None` for a standalone database.
    pub cluster: Option<ClusterParams>,
    /// Where and how the data is kept on disk; `None` for a database in memory only.
    pub durability: Option<Durability>,
    /// The name for workers, and whether they must wait to be admitted.
    pub(super) shared: Option<(String, bool)>,
    pub(super) sweeping: Sweeping,
    pub(super) freshness: Freshness,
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

    /// The freshness of the transactions that name none, here and in workers; default
    /// [`Freshness::Local`]. Where it cannot be had, they fail with
    /// [`BeginError::NotFresh`](quorate_engine::BeginError::NotFresh).
    ///
    /// ```
    /// use quorate::{Freshness, Options};
    ///
    /// let options = Options::default().freshness(Freshness::Current);
    /// ```
    pub fn freshness(mut self, freshness: Freshness) -> Self {
        self.freshness = freshness;
        self
    }

    /// With `false` this process deletes no record for `expires` or `keep`, as befits a tool that
    /// inspects or repairs data. In a cluster nothing expires while such a node is the leader.
    pub fn sweeping(mut self, sweeps: bool) -> Self {
        self.sweeping.is_off = !sweeps;
        self
    }

    /// For tests: expiry goes by this clock, in nanoseconds since the Unix epoch.
    #[doc(hidden)]
    pub fn clock(
        mut self,
        unix_ns: impl Fn() -> i64 + Send + Sync + RefUnwindSafe + 'static,
    ) -> Self {
        self.sweeping.clock.0 = Some(Arc::new(unix_ns));
        self
    }

    /// The same options, with the data in memory that other processes of this user can
    /// [attach](Database::attach) to by this name. It needs Linux.
    pub fn shared(mut self, name: &str) -> Self {
        self.shared = Some((name.to_owned(), false));
        self
    }

    /// As [`Options::shared`], but workers find no owner before [`Database::admit_workers`]. So
    /// they call no procedure before the application has registered it.
    pub fn shared_later(mut self, name: &str) -> Self {
        self.shared = Some((name.to_owned(), true));
        self
    }

    pub(super) fn warn_of_ulimit(&self) {
        if let Some(ulimit_bytes) = self.database.exceeded_ulimit_bytes() {
            warn!(
                "commits may be refused before the database is full: its memory limit of {} MiB \
                 exceeds the {} MiB that `ulimit -d` or `ulimit -v` allows this process. Raise \
                 that limit, or lower the memory limit",
                self.database.segment_size_bytes >> 20,
                ulimit_bytes >> 20
            );
        }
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
    /// The database cannot be shared with workers.
    #[error(transparent)]
    Share(#[from] ShareError),
    /// A backup cannot be restored.
    #[error(transparent)]
    Restore(RestoreError),
    /// Another process already listens at this node's address.
    #[error(
        "cannot start node {node}: address {addr} is in use. Stop the process that uses it, or \
         change this node's address in every node list"
    )]
    AddrInUse {
        /// This node.
        node: NodeId,
        /// Its address.
        addr: String,
    },
    /// This node cannot listen at its address.
    #[error("{}", self.worded(in_rust))]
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
    #[error("{}", self.worded(in_rust))]
    Timeout {
        /// How long open waited.
        waited_ms: u64,
        /// The nodes that were not ready.
        waiting_for: Vec<WaitingFor>,
    },
    /// [`Canceller::cancel`] was called before the cluster was ready.
    #[error("opening the database was cancelled before the cluster was ready")]
    Cancelled,
    /// The cluster part stopped while it was being opened.
    #[error(transparent)]
    Cluster(ClusterError),
    /// The operating system failed.
    #[error("cannot open the database: {doing} failed: {source}")]
    Io {
        /// The operation that failed.
        doing: &'static str,
        /// How it failed.
        source: io::Error,
    },
}

impl Worded for OpenError {
    fn worded(&self, wording: Wording) -> String {
        match self {
            Self::Database(error) => error.worded(wording),
            Self::Params(error) => error.worded(wording),
            Self::Durable(error) | Self::Restore(RestoreError::Durable(error)) => {
                error.worded(wording)
            }
            Self::Bind { node, addr, source } => {
                let foreign = source.get_ref().and_then(|it| it.downcast_ref::<ForeignAddress>());
                let why = foreign.map_or_else(|| source.to_string(), |it| it.worded(wording));
                format!("cannot listen at {addr}, the address of node {node}: {why}")
            }
            Self::Timeout { waited_ms, waiting_for } => format!(
                "the cluster was not ready within {waited_ms} ms: waiting for {}",
                advised(waiting_for, wording)
            ),
            other => other.to_string(),
        }
    }
}

impl OpenError {
    /// True if memory was lacking, which says nothing about the data.
    #[doc(hidden)]
    pub fn is_no_memory(&self) -> bool {
        match self {
            Self::Database(quorate_engine::OpenError::Memory { .. })
            | Self::Cluster(
                ClusterError::Memory | ClusterError::Image(quorate_engine::ImageError::Memory),
            ) => true,
            Self::Durable(error) => error.is_no_memory(),
            Self::Restore(error) => error.is_no_memory(),
            Self::Io { source, .. } => source.kind() == io::ErrorKind::OutOfMemory,
            _ => false,
        }
    }

    /// True if this node's own name does not resolve, or its address is not one of this machine.
    /// Both can pass, as while a machine boots or a container's network is set up.
    pub fn is_address_missing(&self) -> bool {
        let Self::Bind { source, .. } = self else { return false };
        source.kind() == io::ErrorKind::AddrNotAvailable
    }
}

impl Database {
    /// Opens an empty database in memory, or with [`Options::durable`] the database in that data
    /// directory. In that case `open` blocks until all data is read, and dropping the last clone
    /// and the last [`Connection`](crate::Connection) blocks until all data is stored.
    ///
    /// With [`ClusterParams`] it also joins the cluster: it binds this node's address and blocks
    /// until the node holds the cluster's state and has its rank. That takes `connect_timeout_ms`
    /// at most, or longer while more of the state keeps arriving. The cluster forms as soon as all
    /// listed nodes are running; a node that comes back joins while the others continue. After
    /// `open` returns, the node answers no messages until
    /// [`Connection::listen`](crate::Connection::listen) or [`Database::spawn_listener`] runs: call
    /// one of them immediately.
    ///
    /// # Errors
    ///
    /// See [`OpenError`]. A node that is refused for good (another cluster, another node list)
    /// fails immediately while the cluster forms, else when the time is over.
    ///
    /// A cluster begins with one schema. Later, opening a node with a newer schema starts a schema
    /// change in the running cluster, and opening it with an older schema leaves the cluster's in
    /// force; see [`Dictionary::diff`]. [`ClusterError::Schema`] reports schemas that do not fit.
    pub fn open(
        name: &str,
        dictionary: Dictionary,
        options: impl Into<Options>,
    ) -> Result<Self, OpenError> {
        Self::sharing(options.into(), |options| Self::open_data(name, dictionary, options))
    }

    pub(super) fn open_data(
        name: &str,
        dictionary: Dictionary,
        options: Options,
    ) -> Result<Self, OpenError> {
        let Options { database, cluster, durability, sweeping, .. } = options;
        let key = durability.as_ref().and_then(|it| it.key.clone());
        let mut inspector = None;
        let (engine, log_writer) = match (cluster, durability) {
            (Some(params), durability) => {
                let (checked, durability) = (params.validate()?, durability.as_ref());
                let opening =
                    Opening { name, dictionary, database, checked: &checked, durability, sweeping };
                return opening.open(Start::Plain).map_err(|failed| *failed.error);
            }
            (None, Some(durability)) => {
                let opened = quorate_durable::open(name, dictionary, database, &durability)?;
                let own =
                    inspector.insert(Arc::new(Inspector::new(&durability, opened.1.file_watch())));
                own.files.add(Arc::<Inspector>::downgrade(own));
                (opened.0, Some(Arc::new(opened.1)))
            }
            (None, None) => (quorate_engine::Database::open(name, dictionary, database)?, None),
        };
        Ok(Self { key, inspector, ..Self::alone(engine, log_writer, sweeping) })
    }

    pub(super) fn alone(
        engine: quorate_engine::Database,
        log_writer: Option<Arc<LogWriter>>,
        sweeping: Sweeping,
    ) -> Self {
        let procedures = Arc::<Procedures>::default();
        let services = Arc::<Services>::default();
        super::leader_lock::serve_standalone(&services);
        let alone = Alone::new(engine.clone(), Arc::clone(&procedures), log_writer.is_some());
        let route = Route::Alone(Arc::new(alone));
        let order = if log_writer.is_some() { Order::Disk } else { Order::Memory };
        let sweeper = Some(Sweeper::of(&engine, order, sweeping));
        Self {
            engine,
            node: None,
            sweeper,
            log_writer,
            key: None,
            inspector: None,
            procedures,
            services,
            route,
            sharing: None,
        }
    }
}

/// The arguments with which a node of a cluster is opened.
#[derive(Clone)]
pub(super) struct Opening<'a> {
    pub(super) name: &'a str,
    pub(super) dictionary: Dictionary,
    pub(super) database: DatabaseParams,
    pub(super) checked: &'a Checked,
    pub(super) durability: Option<&'a Durability>,
    pub(super) sweeping: Sweeping,
}

/// Opens a backup when it is needed.
pub(super) type ReadBackup<'f, 'b> = Box<dyn FnOnce() -> Result<Backup<'b>, RestoreError> + 'f>;

/// The state with which a node is to begin.
pub(super) enum Start<'f, 'b> {
    /// That of its folder or of its cluster, else none.
    Plain,
    /// That of its folder or of its cluster, for which it waits.
    Joining,
    /// That of this backup. Its folder must have no other.
    Backup(Box<Backup<'b>>),
    /// Likewise, of its own last state. As in a plain start, it is not ready without the others.
    LastState(Box<Backup<'b>>),
    /// That of its folder, else that of this backup.
    BackupIfEmpty(ReadBackup<'f, 'b>),
}

/// A log index, and the state hash there.
type State = (Index, u128);

impl<'b> Start<'_, 'b> {
    /// The warning of a node that has no state, because its restore was interrupted.
    fn reminder(
        &self,
        past: Past,
        note: &RestoreNote,
        nodes: usize,
    ) -> Result<Option<Warning>, DurableError> {
        match (past, self) {
            (Past::None | Past::Promised { .. }, Start::Plain) => note.reminder(nodes),
            _ => Ok(None),
        }
    }

    /// The backup to load, or the state that the folder must hold from an earlier restore.
    fn backup_after(
        self,
        past: Past,
        name: &str,
        params: &DatabaseParams,
    ) -> Result<(Option<Backup<'b>>, Option<State>), OpenError> {
        Ok(match (past, self) {
            (Past::Same { .. }, Start::Backup(backup)) => {
                (None, Some(state_of(*backup, name, params)?))
            }
            (Past::Doubtful | Past::Lost, Start::Backup(_)) => {
                return Err(RestoreError::NotEmpty.into());
            }
            (_, Start::Backup(backup) | Start::LastState(backup)) => (Some(*backup), None),
            (Past::None | Past::Promised { .. }, Start::BackupIfEmpty(read)) => {
                (Some(read()?), None)
            }
            (_, Start::BackupIfEmpty(_)) => {
                info!(target: "quorate::audit",
                    "the data directory was used before, so the backup is not restored");
                (None, None)
            }
            (_, Start::Plain | Start::Joining) => (None, None),
        })
    }
}

/// Why a node was not opened, and what it had learned about its backup by then.
pub(super) struct Failed {
    pub(super) error: Box<OpenError>,
    pub(super) backup: Option<HeldBackup>,
}

impl<E: Into<OpenError>> From<E> for Failed {
    fn from(error: E) -> Self {
        Self { error: Box::new(error.into()), backup: None }
    }
}

impl Opening<'_> {
    /// Opens the node, and blocks until it is ready.
    pub(super) fn open(self, start: Start<'_, '_>) -> Result<Database, Failed> {
        let Self { name, dictionary, database: params, checked, durability, sweeping } = self;
        let mut birth = draw_birth()?;
        birth.only_joins = matches!(start, Start::Joining);
        let awaits_voters = matches!(start, Start::LastState(_));
        let ClusterParams { node_id, nodes, progress, .. } = checked.params();
        let _under_way = progress.as_ref().map(|it| it.begin(name, NodeId(*node_id)));
        let early_port = durability.and_then(|_| open_port_early(checked, birth));
        let dictionary = with_judged_drops(dictionary, checked);
        let watch = DiskWatch::default();
        let opened = durability.map(|it| disk::open(it, &watch));
        let (storage, files) = opened.transpose()?.unzip();
        let inspector =
            durability.zip(files).map(|(it, files)| Arc::new(Inspector::new(it, files)));
        let past = storage.as_ref().map_or(Past::None, Storage::past);
        let rename_note = RenameNote::for_start(durability, storage.as_ref(), &dictionary)?;
        let note = RestoreNote::of(durability);
        let reminder = start.reminder(past, &note, nodes.len())?;
        birth.only_joins |= reminder.is_some();
        let (backup, repeated) = start.backup_after(past, name, &params)?;
        if let Some((incarnation, _)) = past.resumed() {
            // The ids of its transactions must differ from those of all earlier runs, including
            // runs that the folder does not know of because it was restored from a copy.
            (birth.incarnation, birth.run) = (incarnation, birth.nonce as u32);
        }
        let (doorman, waker) = early_port.map_or_else(|| open_port(checked, birth), Ok)?;
        let shared = runtime::commit_path(checked, params.max_connections, birth, waker);
        let key = durability.and_then(|it| it.key.clone());
        shared.is_encrypted.store(key.is_some(), Ordering::Relaxed);
        let (path, copy) = (Arc::clone(&shared), Arc::new(dictionary.clone()));
        let engine = quorate_engine::Database::open_with(name, dictionary, params, path)?;
        let applier = engine.applier();
        let of_backup = backup.as_ref().map(|backup| Arc::new(backup.dictionary().clone()));
        backup.map(|backup| note.load(backup, &applier)).transpose()?;
        let disk = match storage.zip(inspector.clone()) {
            None => None,
            Some((mut storage, inspector)) => {
                storage.keep_entries(checked.params().log_keep_bytes);
                let stored = match repeated {
                    None => storage.load(birth.incarnation, &applier)?,
                    Some(state) => Some(load_if_at(state, &mut storage, birth, &applier)?),
                };
                Some(Kept { storage, inspector, stored, watch })
            }
        };
        let made = Runtime::new(checked, doorman, shared.clone(), applier, copy, birth, disk);
        let mut runtime = made.map_err(no_thread)?;
        let (procedures, services) = runtime.handlers();
        super::leader_lock::serve_as_node(&services, &shared);
        if let Some(dictionary) = of_backup {
            runtime.hold_backup(dictionary, awaits_voters);
        }
        runtime.warn_until_ready(reminder);
        let sweeper = shared.sweeper(&engine, sweeping);
        wait_until_ready(checked, &mut runtime)
            .map_err(|error| Failed { backup: runtime.backup(), ..error.into() })?;
        note.clear();
        rename_note.store();
        let route =
            Route::cluster(engine.clone(), shared.clone(), procedures.clone(), checked.params());
        let node = Some(Arc::new(Node::new(shared, runtime, Arc::clone(&sweeper))));
        Ok(Database {
            engine,
            sweeper: Some(sweeper),
            node,
            log_writer: None,
            key,
            inspector,
            procedures,
            services,
            route,
            sharing: None,
        })
    }
}

/// Opens the port before the data directory, so that `recover` never takes a starting node for
/// dead. A failure is left to the second try: if the directory is in use too, that says more.
fn open_port_early(checked: &Checked, birth: Birth) -> Option<(Doorman, Arc<Waker>)> {
    let can_answer = checked.params().nw_type != NetworkType::Mpi;
    can_answer.then(|| open_port(checked, birth).ok()).flatten()
}

fn with_judged_drops(dictionary: Dictionary, checked: &Checked) -> Dictionary {
    match &checked.params().idle_drops {
        Some(find) => dictionary.into_file(find.0()),
        None => dictionary,
    }
}

fn open_port(checked: &Checked, birth: Birth) -> Result<(Doorman, Arc<Waker>), OpenError> {
    let bound = runtime::bind(checked, birth);
    let (transport, waker) = bound.map_err(|source| cannot_bind(checked, source))?;
    Ok((Doorman::start(transport).map_err(no_thread)?, waker))
}

fn no_thread(source: io::Error) -> OpenError {
    OpenError::Io { doing: "starting a thread of the node", source }
}

fn draw_birth() -> Result<Birth, OpenError> {
    Birth::draw().map_err(|error| OpenError::Io {
        doing: "generating random numbers",
        source: io::Error::other(error.to_string()),
    })
}

fn wait_until_ready(checked: &Checked, runtime: &mut Runtime) -> Result<(), OpenError> {
    let params = checked.params();
    let limit_ms = if params.waits_endlessly { u64::MAX } else { params.connect_timeout_ms };
    let canceller = params.canceller.as_ref();
    match runtime.run_until_ready(limit_ms, canceller) {
        Ok(true) => Ok(()),
        Ok(false) if canceller.is_some_and(Canceller::is_cancelled) => Err(OpenError::Cancelled),
        Ok(false) => Err(not_ready(checked, runtime)),
        Err(ClusterError::Rejected { node, reason }) => Err(rejected(checked, node, reason)),
        Err(error) => Err(OpenError::Cluster(error)),
    }
}

/// The log index and the state hash to which a backup restores.
fn state_of(backup: Backup<'_>, name: &str, params: &DatabaseParams) -> Result<State, OpenError> {
    let dictionary = backup.dictionary().clone();
    let applier = quorate_engine::Database::open(name, dictionary, params.clone())?.applier();
    Ok((backup.load(&applier)?, applier.state_hash()))
}

/// Loads a folder that holds exactly the state of a backup. An earlier restore got that far before
/// its process ended, and this one goes on from there.
fn load_if_at(
    state: State,
    storage: &mut Storage,
    birth: Birth,
    applier: &Applier,
) -> Result<Stored, OpenError> {
    let is_it = |stored: &Stored| {
        stored.has_image_only() && (applier.applied(), applier.state_hash()) == state
    };
    storage.keep_entries(u64::MAX); // the image itself is compared
    let stored = match storage.peek(applier) {
        Err(error) if error.is_no_memory() => return Err(error.into()),
        stored => stored.ok().filter(is_it).ok_or(RestoreError::NotEmpty)?,
    };
    Ok(storage.resume(birth.incarnation, stored)?)
}

fn own_address(checked: &Checked) -> (NodeId, String) {
    let own = checked.params().node_id;
    let listed = || checked.params().nodes[own as usize].addr.clone();
    (NodeId(own), checked.listen().map_or_else(listed, Address::to_string))
}

/// The node's listed address is not one of this machine's.
#[derive(Debug, thiserror::Error)]
#[error("{}", self.worded(in_rust))]
struct ForeignAddress {
    error: io::Error,
    /// The application's own name for the listen address.
    setting: Option<&'static str>,
}

impl Worded for ForeignAddress {
    fn worded(&self, wording: Wording) -> String {
        format!(
            "{}. Behind a router or a container's port mapping, listen at the machine's own \
             address or at 0.0.0.0 ({})",
            self.error,
            self.setting.map_or_else(|| wording(Advice::ListenAddress), str::to_owned)
        )
    }
}

fn cannot_bind(checked: &Checked, source: io::Error) -> OpenError {
    let (node, addr) = own_address(checked);
    match source.kind() {
        io::ErrorKind::AddrInUse => OpenError::AddrInUse { node, addr },
        io::ErrorKind::AddrNotAvailable if checked.listen().is_none() => {
            let foreign =
                ForeignAddress { error: source, setting: checked.params().listen_setting };
            OpenError::Bind { node, addr, source: io::Error::new(foreign.error.kind(), foreign) }
        }
        _ => match source.downcast::<MpiError>() {
            Ok(error) => ParamsError::from(error).into(),
            Err(source) if source.raw_os_error().is_none() && listens_at_name(checked) => {
                // The resolver's errors have no kind.
                let source = io::Error::new(io::ErrorKind::AddrNotAvailable, source);
                OpenError::Bind { node, addr, source }
            }
            Err(source) => OpenError::Bind { node, addr, source },
        },
    }
}

fn listens_at_name(checked: &Checked) -> bool {
    let listed = checked.addresses()[checked.params().node_id as usize].as_ref();
    matches!(checked.listen().or(listed), Some(Address::Name(..) | Address::Zoned(..)))
}

fn rejected(checked: &Checked, node: NodeId, reason: RejectReason) -> OpenError {
    // The cluster's list may be longer than the one that this node was opened with.
    let listed = checked.params().nodes.get(node.0 as usize);
    let addr = listed.map_or_else(|| "added later".to_owned(), |listed| listed.addr.clone());
    OpenError::Rejected { node, addr, reason }
}

/// The reasons of a timeout, with general advice unless they have their own.
fn advised(waiting_for: &[WaitingFor], wording: Wording) -> String {
    let (reasons, timeout) = (list(waiting_for), wording(Advice::Setting("connect_timeout_ms")));
    if waiting_for.iter().all(|it| it.signs.seems_down) && !waiting_for.is_empty() {
        return format!("{reasons} with the same list of nodes, or raise {timeout}");
    }
    if waiting_for.iter().any(|it| it.signs.has_advice) {
        return reasons;
    }
    format!("{reasons}. {}, or raise {timeout}", wording(Advice::CheckNodes))
}

fn not_ready(checked: &Checked, runtime: &Runtime) -> OpenError {
    if let Some((node, reason)) = runtime.refusals().into_iter().next() {
        return rejected(checked, node, reason);
    }
    OpenError::Timeout { waited_ms: runtime.waited_ms, waiting_for: runtime.waiting_for() }
}
