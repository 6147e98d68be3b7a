//! Replicates a database over several nodes: the public API, the node's runtime and its transport.
//!
//! ```text
//!   database       the public API: Database, Connection, Cluster
//!   guest          a copy that follows a node, or a worker that maps its memory; no member
//!   runtime        one readiness loop: owns sockets, time and the replica
//!   sweeper        the thread that deletes expired records
//!   arbiter        the server that breaks the ties of pairs, and a node's client for it
//!   params         ClusterParams, and their validation
//!   transport      links to the other nodes
//!   tls, secret    certificates and secrets, which decide whether a peer is admitted
//! ```
//!
//! A module imports only modules below it; `tests/tidy/modules.rs` holds the complete order. Below
//! all of them is `quorate-replica`: a node's state machine, its messages and its storage.
//!
//! Consensus decides the order of the log, and the engine the effect of a transaction. This crate
//! brings both to several machines, and never looks inside a record.

#[doc(hidden)]
pub mod arbiter;
mod backoff;
mod calls;
mod cancel;
mod client;
mod clients;
mod credentials;
mod database;
mod disk;
mod disk_watch;
mod exdb;
mod inspector;
mod params;
mod progress;
mod recency;
mod runtime;
mod secret;
mod slot;
mod sweeper;
mod tie_breaker;
mod tls;
mod transport;

pub use quorate_replica::{replica, storage, wire};

use quorate_replica::{
    address, admin, client_id, codec, counters, epoch, error, event, expiry, fresh, health,
    leader_locks, limits, phase, position, problem_kind, problems, procedure, reason, rights,
    shortfall, slow, status, text, wall_clock,
};

pub use address::NetworkType;
pub use admin::{AdminAnswer, AdminError, AdminRequest, Recovery};
pub use calls::CallHandle;
#[doc(hidden)]
pub use calls::{Client, Departure, ServiceRequest};
pub use cancel::Canceller;
pub use client::{AdminClient, AdminClientError};
#[doc(hidden)]
pub use client_id::ClientId;
pub use clients::guest::{AttachOptions, ClusterBackup, GuestError, GuestOptions, GuestStatus};
pub use clients::place::{AttachError, ShareError};
pub use counters::Counters;
pub use credentials::Credentials;
#[doc(hidden)]
pub use database::NodeSchema;
pub use database::by_name::SettingError;
pub use database::{
    Cluster, Connection, Database, ListenerHandle, OpenError, Options, StoppedNode,
};
#[doc(hidden)]
pub use database::{Commit, NodeLog, NodeLogError, ReservedCommit};
#[doc(hidden)]
pub use database::{LeaderLock, LockError, LockStatus};
pub use epoch::Epoch;
pub use error::{ClusterError, MpiError, OutcomeError, ParamsError, RejectReason, ReloadError};
pub use event::{ClusterEvent, NodeInfo, NotifyCallback, QuorumCallback};
#[doc(hidden)]
pub use exdb::{ConnectionSlot, OwnerSlots, SlotError, SlotRequest, SlotTable, Welcome};
pub use expiry::Expiry;
pub use fresh::{FreshError, Freshness};
#[doc(hidden)]
pub use health::StatementInfo;
pub use health::{
    ArbiterStatus, GuestInfo, Hindrance, Latency, LeaseStatus, NodeHealth, StorageState,
};
#[doc(hidden)]
pub use leader_locks::{LOCK_SERVICE, LockHolder};
pub use limits::{NODES_MAX, RANK_TOTAL_MAX};
#[cfg(feature = "mpi")]
pub use mpi;
pub use params::{Checked, ClusterNodeParams, ClusterParams};
pub use phase::Phase;
#[doc(hidden)]
pub use position::NodePosition;
pub use problem_kind::ProblemKind;
pub use problems::Problem;
pub use procedure::{
    BatchContext, CALL_BYTES_CEILING, CALL_BYTES_MAX, CallAnswer, CallBatch, CallContext,
    CallError, CallOptions, CallRequest, CallResult, Clock, Hindrances, Procedure, Procedures,
    QueueOptions, RUN_LIMIT, RanBatch,
};
pub use progress::{Opening, OpeningStep, Progress};
pub use quorate_consensus::{NodeId, Role};
pub use quorate_durable::doctor;
pub use quorate_durable::{
    Backup, BackupError, BackupInfo, Durability, DurableError, Mode as DurabilityMode,
    RestoreError, change_key, stored_schema,
};
pub use quorate_forks as forks;
pub use quorate_log::{Key, KeyError, LogError, NewFile};
pub use reason::QuorumReason;
#[doc(hidden)]
pub use recency::Confirmation;
pub use rights::{Denied, REVOKED_CLASS, Revoked, UnknownRole, UserRole};
pub use secret::user_secret;
pub use shortfall::Shortfall;
pub use status::{ClusterMember, ClusterStatus, WaitingFor};
pub use text::printable;
pub use tie_breaker::{Arbiter, TieBreaker};
pub use tls::{CertificateError, CertificateInfo, TlsParams, VerifyMode};
#[doc(hidden)]
pub use {inspector::RESCUED, quorate_durable::PARTS, quorate_durable::check_key};

/// The table of settings, for the crates that take settings by name.
#[doc(hidden)]
pub mod settings {
    pub use crate::database::by_name::{Given, read_secret};
    pub use crate::params::setting::{Interface, Preset, Setting, Way};
    pub use crate::params::table;
    pub use crate::params::value::{Kind, Value};
}
