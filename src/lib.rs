//! Quorate: an embedded, replicated, in-memory database engine.
//!
//! This crate is the front door: it re-exports what programs use and holds no logic. The parts are
//! [`schema`] (what data looks like), `quorate-engine` (one node's transactions) and
//! `quorate-cluster` (many nodes).
//!
//! # Where to begin
//!
//! * What data looks like: [`Dictionary::parse`] for schema text, [`Class`] with
//!   [`Dictionary::builder`] for Rust structs; [`schema_language`] lists types and indexes.
//! * Opening, alone or in a cluster: [`Database::open`], [`Options`], [`DatabaseParams`],
//!   [`ClusterParams`].
//! * Keeping the data on disk: [`Options::durable`], [`Durability`]; with a newer schema, see
//!   [below](#a-newer-schema). Backups, full and incremental, while it is used: `backup` and
//!   `backup_since` of a [`Database`]; [`Database::restore`]. What is damaged in a folder, and
//!   saving the rest: [`doctor`].
//! * Running a node: [`Database::spawn_listener`] or [`Connection::listen`]; [`Connection::stop`],
//!   [`Connection::detach`]; [`Database::cluster`] and [`ClusterEvent`] tell how it is.
//! * Changing data: `transact` of a [`Database`] or a [`Connection`], which tries again after
//!   conflicts; else `begin`, the methods of [`Transaction`], [`Transaction::commit`].
//! * Taking some writes back: [`Transaction::attempt`], [`Transaction::savepoint`].
//! * Procedures, which the leader runs: [`Database::register`], [`Database::register_in`],
//!   [`Connection::call`], [`Database::call_async`].
//! * Reading: [`Transaction::find`], [`Transaction::get`], [`Transaction::cursor`]; by name
//!   [`Transaction::find_record`], [`Transaction::record`].
//! * Reading quickly: [`Lookup`], [`Transaction::look_up_by`], [`View`], [`Accessor`]; the page
//!   [`speed`] shows them.
//! * Hearing of changes: `subscribe` and `observe` of a [`Database`], with an [`Interest`].
//! * Reading and writing a running cluster's data without being a member: [`Database::visit`].
//! * Asking a node from outside, as the `quorate` command does: [`AdminClient`].
//! * What went wrong: [`Error`], [`CommitError`], [`OpenError`], [`ClusterError`].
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
//! # A newer schema
//!
//! Data on disk is opened with the schema that the program has now. New classes and indexes, and
//! fields that have a default or may be null, are applied to the records that exist; what would
//! lose or guess a value is refused with a list of what changed ([`EvolveError`]).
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
//! `quorate schema diff OLD NEW` tells beforehand, and [`Dictionary::diff`] in a program; that has
//! the rules.
//!
//! A cluster need not be stopped for that: restart its nodes one after the other. The first that
//! brings a newer schema gives it to all nodes. Those that run on with the older program find
//! everything by the names they know, and new fields of records that they insert get their default.
//! If the schemas do not fit, `open` says why ([`ClusterError::Schema`]), and the cluster stays as
//! it is.
//!
//! # How a commit can end
//!
//! * `Ok`: held by a quorum by rank, applied on this node, visible to the next transaction here.
//! * [`CommitError::Conflict`], [`CommitError::SnapshotTooOld`]: nothing was written; run it again,
//!   as `transact` does. What begins after the answer sees what was quicker.
//! * [`CommitError::NoQuorum`], on disk [`CommitError::NotStored`]: it entered no log and never
//!   will commit.
//! * [`CommitError::InDoubt`]: a leader had it, and how it ended was not known within the commit
//!   limit. It may commit yet; `database.outcome(id)` makes sure and tells. If it was the disk of a
//!   database alone that failed, only opening it again tells.
#![cfg_attr(doctest, doc = include_str!("../README.md"))]

/// The page `docs/schema.md`: a module without code, which only the documentation has.
///
/// [changes]: #changes "docs/schema-changes.md of the sources has more"
/// [exdb]: #events "docs/extremedb.md of the sources has more"
/// [values]: #types "docs/python.md of the sources has more"
#[cfg(doc)]
#[doc = include_str!("../docs/schema.md")]
pub mod schema_language {}

/// The page `docs/speed.md`: a module without code, which only the documentation has.
#[cfg(any(doc, doctest))]
#[doc = include_str!("../docs/speed.md")]
pub mod speed {}

pub use quorate_cluster::doctor;
#[doc(inline)]
pub use quorate_cluster::forks;
#[cfg(feature = "mpi")]
pub use quorate_cluster::mpi;
#[doc(inline)]
pub use quorate_schema as schema;
pub use quorate_schema::{
    Class, Dictionary, Enum, KeyValue, KeyValues, Ref, Reference, SchemaErrors, Struct, Value,
    ValueError, View,
};

pub use quorate_engine::{
    Access, Accessor, Acknowledge, BeginError, CloseError, CommitError, CommitHandle,
    CommitOptions, Committed, ConnectError, Cursor, Damage, DatabaseParams, DeliveryError, Error,
    Event, EventKind, EvolveError, Handle, Index, Interest, Isolation, Lagged, Lookup, Observer,
    ObserverPanicked, Outcome, Position, Record, Rows, Savepoint, SchemaChangeError, Statistics,
    Subscription, Transaction, TransactionId, Viewer,
};

pub use quorate_cluster::{
    AdminAnswer, AdminClient, AdminClientError, AdminError, AdminRequest, Backup, BackupError,
    BackupInfo, CALL_BYTES_CEILING, CALL_BYTES_MAX, CallContext, CallError, CallHandle,
    CallOptions, CallResult, Canceller, Cluster, ClusterError, ClusterEvent, ClusterMember,
    ClusterNodeParams, ClusterParams, ClusterStatus, Connection, Counters, Credentials, Database,
    Durability, DurabilityMode, DurableError, Epoch, FreshError, Freshness, GuestError,
    GuestOptions, GuestStatus, Latency, ListenerHandle, MpiError, NetworkType, NewFile, NodeHealth,
    NodeId, NodeInfo, OpenError, Options, OutcomeError, ParamsError, Phase, Problem, ProblemKind,
    QueueOptions, QuorumReason, Recovery, RejectReason, RestoreError, Role, StoppedNode,
    StorageState, TlsParams, VerifyMode, WaitingFor, printable, user_secret,
};
