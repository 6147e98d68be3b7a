//! Quorate: an embedded, replicated, in-memory database engine.
//!
//! This crate is the whole interface: an application needs none of the crates that it re-exports
//! from.
//! SQL, ZooKeeper's protocol and metrics are in `quorate-sql`, `quorate-coordination` and
//! `quorate-monitor`.
//!
//! # Where to begin
//!
//! * Declaring data: [`Dictionary::parse`] for schema text, [`Class`] with
//!   [`Dictionary::builder`] for Rust structs; [`schema_language`] lists types and indexes.
//! * Opening, standalone or in a cluster: [`Database::open`], [`Options`], [`DatabaseParams`],
//!   [`ClusterParams`].
//! * Keeping the data on disk: [`Options::durable`], [`Durability`], and
//!   [schema changes](#schema-changes). [`doctor`] finds damage in a data directory and
//!   saves the rest.
//! * Backups, full and incremental, while the database is in use: [`Database::backup`],
//!   [`Database::backup_since`], [`Database::restore`].
//! * Running a node: [`Database::spawn_listener`] or [`Connection::listen`]; [`Connection::stop`],
//!   [`Connection::detach`]. [`Database::cluster`] and [`ClusterEvent`] report the cluster's state.
//! * Changing data: [`Database::transact`] or [`Connection::transact`], which retry after
//!   conflicts; or [`Connection::begin`], the methods of [`Transaction`], and
//!   [`Transaction::commit`].
//! * Undoing some writes: [`Transaction::attempt`], [`Transaction::savepoint`].
//! * Procedures, which the leader runs: [`Database::register`], [`Database::register_in`],
//!   [`Connection::call`], [`Database::call_async`].
//! * Reading: [`Transaction::find`], [`Transaction::get`], [`Transaction::cursor`]; by name
//!   [`Transaction::find_record`], [`Transaction::record`].
//! * Reading quickly: [`Lookup`], [`Transaction::look_up_by`], [`View`], [`Accessor`]; the page
//!   [`speed`] shows them.
//! * Following changes: [`Database::subscribe`] and [`Database::observe`], with an [`Interest`].
//! * Reading and writing a running cluster's data without being a member: [`Database::visit`].
//! * Operating a node from outside, as the `quorate` command does: [`AdminClient`].
//! * Errors: [`Error`], [`CommitError`], [`OpenError`], [`ClusterError`].
//!
//! # Example
//!
//! ```
//! use quorate::{Access, Class, Database, Dictionary, Isolation, Options};
//!
//! #[derive(Class)]
//! #[class(index(unique, hash(name), name = "by_name"))]
//! struct Counter {
//!     name: String,
//!     value: u64,
//! }
//!
//! let dictionary = Dictionary::builder("counters").class::<Counter>().build()?;
//! let database = Database::open("counters", dictionary, Options::default())?;
//! let mut connection = database.connect()?;
//!
//! connection.transact(Isolation::Snapshot, |transaction| {
//!     transaction.insert(&Counter { name: "visits".into(), value: 0 })
//! })?;
//! for _ in 0..3 {
//!     connection.transact(Isolation::Snapshot, |transaction| {
//!         if let Some((handle, mut counter)) =
//!             transaction.find::<Counter>("by_name", &["visits".into()])?
//!         {
//!             counter.value += 1;
//!             transaction.update(handle, &counter)?;
//!         }
//!         Ok(())
//!     })?;
//! }
//!
//! let transaction = connection.begin(Access::ReadOnly, Isolation::Snapshot)?;
//! let found = transaction.find::<Counter>("by_name", &["visits".into()])?;
//! assert_eq!(found.map(|(_, counter)| counter.value), Some(3));
//! # Ok::<(), Box<dyn std::error::Error>>(())
//! ```
//!
//! # Schema changes
//!
//! An application opens the data on disk with its current schema. New classes and indexes, and
//! fields that have a default or may be null, are applied to the existing records. A change that
//! would lose or guess a value is refused with a list of the differences ([`EvolveError`]).
//!
//! ```
//! use quorate::{Class, Database, Dictionary, Durability, Isolation, Options};
//!
//! # let folder = std::env::temp_dir().join(format!("quorate-newer-{}", std::process::id()));
//! # let options = || Options::default().durable(Durability::sync(&folder));
//! let first = "declare database shop; class Item { string name; hash<name> by_name; };";
//! let database = Database::open("shop", Dictionary::parse(first)?, options())?;
//! let tea = [("name", "tea".into())];
//! database.transact(Isolation::Snapshot, |tx| tx.insert_values("Item", &tea))?;
//! drop(database);
//!
//! #[derive(Class)]
//! #[class(index(hash(name), name = "by_name"), index(tree(price), name = "by_price"))]
//! struct Item {
//!     name: String,
//!     #[class(default = 100)]
//!     price: u32,
//!     note: Option<String>,
//! }
//!
//! let newer = Dictionary::builder("shop").class::<Item>().build()?;
//! let database = Database::open("shop", newer, options())?;
//! let name = ["tea".into()];
//! let tea = database.transact(Isolation::Snapshot, |tx| tx.find::<Item>("by_name", &name))?;
//! assert_eq!(tea.map(|(_, tea)| (tea.price, tea.note)), Some((100, None)));
//! # drop(database);
//! # std::fs::remove_dir_all(folder)?;
//! # Ok::<(), Box<dyn std::error::Error>>(())
//! ```
//!
//! `quorate schema diff OLD NEW` checks a change beforehand. [`Dictionary::diff`] does the same in
//! an application, and documents the rules.
//!
//! A cluster need not stop for a schema change: restart its nodes one after the other. The first
//! node with the new schema gives it to all nodes. Nodes that still run the older application find
//! everything by the names they know, and their inserts get the defaults of new fields. If the
//! schemas do not fit, `open` says why ([`ClusterError::Schema`]), and the cluster stays as it is.
//!
//! # How a commit can end
//!
//! * `Ok`: stored by a majority of the votes, applied on this node, visible to the next
//!   transaction here.
//! * [`CommitError::Conflict`], [`CommitError::SnapshotTooOld`]: nothing was written; run it again,
//!   as `transact` does. After a conflict, the next transaction sees the winner.
//! * [`CommitError::NoQuorum`], on disk [`CommitError::NotStored`]: the transaction entered no log
//!   and will never commit.
//! * [`CommitError::InDoubt`]: a leader had the transaction, and its outcome was not known within
//!   the commit limit. It may commit yet; [`Database::outcome`] gives the final answer. If the
//!   disk of a standalone database has failed permanently, only reopening it can tell.
//!
//! `docs/reference/guarantees.md` in the sources has all guarantees, and `docs/reference/limits.md`
//! the limits.
#![cfg_attr(doctest, doc = include_str!("../README.md"))]
#![cfg_attr(doctest, doc = include_str!("../docs/guides/rust.md"))]

/// The page `docs/reference/schema.md`: a module without code, which only the documentation has.
///
/// [changes]: #changes "docs/guides/schema-changes.md of the sources has more"
/// [exdb]: #events "docs/compatibility/extremedb.md of the sources has more"
/// [values]: #types "docs/guides/python.md of the sources has more"
#[cfg(doc)]
#[doc = include_str!("../docs/reference/schema.md")]
pub mod schema_language {}

/// The page `docs/guides/rust-speed.md`: a module without code, which only the documentation has.
#[cfg(any(doc, doctest))]
#[doc = include_str!("../docs/guides/rust-speed.md")]
pub mod speed {}

#[cfg(doctest)]
#[doc = include_str!("../docs/guides/indexes.md")]
mod indexes {}

pub use quorate_cluster::doctor;
#[doc(inline)]
pub use quorate_cluster::forks;
#[cfg(feature = "mpi")]
pub use quorate_cluster::mpi;
#[doc(inline)]
pub use quorate_schema as schema;
pub use quorate_schema::{
    Class, Dictionary, Enum, KeyValue, KeyValues, Rect, Ref, Reference, SchemaErrors, Struct,
    Value, ValueError, View,
};

pub use quorate_engine::{
    Access, Accessor, Acknowledge, BeginError, ClassStatistics, CloseError, CommitError,
    CommitHandle, CommitOptions, Committed, ConnectError, Cursor, Damage, DatabaseParams,
    DeliveryError, Error, Event, EventKind, EventStream, EvolveError, Handle, ImageError, Index,
    IndexStatistics, Interest, Isolation, Lagged, Lookup, Matches, Observer, ObserverPanicked,
    OpenError as EngineOpenError, Outcome, Position, Record, Rows, Savepoint, Scan,
    SchemaChangeError, Search, Statistics, Subscription, Transaction, TransactionId, Viewer,
    WorkerInfo,
};

#[doc(hidden)]
pub use quorate_cluster::{
    Client, ClientId, Confirmation, Departure, PARTS, RESCUED, ServiceRequest, check_key, settings,
};

pub use quorate_cluster::{
    AdminAnswer, AdminClient, AdminClientError, AdminError, AdminRequest, Arbiter, ArbiterStatus,
    AttachError, AttachOptions, Backup, BackupError, BackupInfo, CALL_BYTES_CEILING,
    CALL_BYTES_MAX, CallContext, CallError, CallHandle, CallOptions, CallResult, Canceller,
    CertificateError, CertificateInfo, Checked, Cluster, ClusterBackup, ClusterError, ClusterEvent,
    ClusterMember, ClusterNodeParams, ClusterParams, ClusterStatus, Connection, Counters,
    Credentials, Database, Denied, Durability, DurabilityMode, DurableError, Epoch, Expiry,
    FreshError, Freshness, GuestError, GuestInfo, GuestOptions, GuestStatus, Hindrance, Hindrances,
    Key, KeyError, Latency, LeaseStatus, ListenerHandle, LogError, MpiError, NetworkType, NewFile,
    NodeHealth, NodeId, NodeInfo, NotifyCallback, OpenError, Opening, OpeningStep, Options,
    OutcomeError, ParamsError, Phase, Problem, ProblemKind, Progress, QueueOptions, QuorumCallback,
    QuorumReason, REVOKED_CLASS, RUN_LIMIT, Recovery, RejectReason, ReloadError, RestoreError,
    Revoked, Role, SettingError, ShareError, Shortfall, StoppedNode, StorageState, TieBreaker,
    TlsParams, UnknownRole, UserRole, VerifyMode, WaitingFor, change_key, stored_schema,
    user_secret,
};

// For the crates that are built on this one.
#[doc(hidden)]
pub use quorate_cluster::{Commit, NodeLog, NodeLogError, ReservedCommit};
#[doc(hidden)]
pub use quorate_cluster::{ConnectionSlot, OwnerSlots, SlotError, SlotRequest, SlotTable, Welcome};
#[doc(hidden)]
pub use quorate_cluster::{LOCK_SERVICE, LeaderLock, LockError, LockHolder, LockStatus};
#[doc(hidden)]
pub use quorate_cluster::{NodePosition, NodeSchema, StatementInfo, arbiter};
#[doc(hidden)]
pub use quorate_engine::{
    GapCount, Remedy, Written, classes_to_read, dictionary_digest, message, pause_before_retry,
    released_texts, retry_pause,
};
#[doc(hidden)]
pub use {
    quorate_cluster::printable, quorate_engine::MemoryBudget, quorate_engine::MultiplyHasher,
    quorate_engine::SearchProgress, quorate_engine::lease_clock_ns,
};
