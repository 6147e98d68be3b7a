//! The errors of the cluster's public API, one enum per operation.
//!
//! Each message names the event, the state of the data and the next step. Errors of transactions
//! (`Conflict`, `NoQuorum`, `InDoubt`, ...) are the engine's.

use std::io;

use quorate_consensus::NodeId;
use quorate_engine::message::{Advice, Message, Worded, Wording, in_rust};
use quorate_engine::released_texts::{Cause, PLAIN_TCP};
use quorate_engine::{CommitError, EvolveError, ImageError, Index, TransactionId};
use thiserror::Error;

use crate::address::NetworkType;
use crate::epoch::Epoch;
use crate::rights::{Denied, UserRole};
use crate::shortfall::Shortfall;

/// `ClusterParams` that cannot work. Nothing was opened.
#[derive(Clone, Debug, PartialEq, Eq, Error)]
#[error("{}", self.worded(in_rust))]
#[non_exhaustive]
pub enum ParamsError {
    /// `nodes` is empty.
    NoNodes,
    /// `nodes` is too long.
    TooManyNodes {
        /// How many are listed.
        nodes: usize,
        /// The most that may be listed.
        limit: usize,
    },
    /// `node_id` is not a position in `nodes`.
    NodeIdOutsideList {
        /// The id given.
        node_id: u32,
        /// How many nodes are listed.
        nodes: usize,
    },
    /// An address cannot be parsed.
    MalformedAddress {
        /// The node with this address.
        node: NodeId,
        /// The address given.
        addr: String,
        /// The mistake in it.
        why: &'static str,
    },
    /// A node's address belongs to another kind of network.
    OtherNetwork {
        /// The node with this address.
        node: NodeId,
        /// The address given.
        addr: String,
        /// `ClusterParams.nw_type`.
        nw_type: NetworkType,
    },
    /// MPI cannot be used.
    #[error(transparent)]
    Mpi(#[from] MpiError),
    /// Two nodes have the same address.
    DuplicateAddress {
        /// The address.
        addr: String,
        /// The first node with this address.
        first: NodeId,
        /// The second node with it.
        second: NodeId,
    },
    /// Plain TCP would leave this machine.
    InsecureAddress {
        /// The node with this address.
        node: NodeId,
        /// The address given.
        addr: String,
    },
    /// This node cannot use the address given to `with_listen`.
    Listen {
        /// The address given.
        addr: String,
        /// The mistake in it.
        why: String,
    },
    /// The TLS parameters cannot work.
    Tls {
        /// The field.
        field: &'static str,
        /// Its value, or that of the file it names.
        value: String,
        /// The mistake in the value, or in that file.
        why: String,
    },
    /// TLS without certificates, but not `insecure`.
    Unverified,
    /// A secret is too short, or too long.
    Secret {
        /// The field.
        field: &'static str,
        /// The length given, without surrounding whitespace.
        bytes: usize,
        /// The shortest length allowed.
        min: usize,
        /// The longest length allowed.
        max: usize,
    },
    /// The secrets of roles do not fit together.
    RoleSecret {
        /// The role.
        role: UserRole,
        /// What is wrong, and the remedy.
        why: String,
    },
    /// All ranks are zero.
    NoRank,
    /// The ranks add up to too much.
    RankOverflow {
        /// Their sum.
        total: u64,
        /// The limit.
        limit: u64,
    },
    /// A number is outside its range.
    OutOfRange {
        /// The field, with its unit.
        field: &'static str,
        /// The value given.
        value: u64,
        /// The smallest value allowed.
        min: u64,
        /// The greatest value allowed.
        max: u64,
    },
    /// Two numbers do not fit together.
    Inconsistent {
        /// The field, with its unit.
        field: &'static str,
        /// The value given.
        value: u64,
        /// The smallest value that fits the other number.
        min: u64,
        /// The reason for that minimum.
        why: &'static str,
    },
    /// This node cannot use the address of its arbiter.
    Arbiter {
        /// The address given.
        addr: String,
        /// The mistake in it.
        why: String,
    },
}

impl Worded for ParamsError {
    fn worded(&self, wording: Wording) -> String {
        let name = |field: &str| wording(Advice::ClusterParameter(field));
        let (list, tls) = (name("nodes"), |field: &str| wording(Advice::TlsParameter(field)));
        let at = |node: &NodeId, addr: &str| format!("{list}[{node}].addr is {addr:?}");
        match self {
            Self::NoNodes => {
                format!("{list} is empty. List every node of the cluster, including this one")
            }
            Self::TooManyNodes { nodes, limit } => {
                format!("{list} has {nodes} nodes but at most {limit} are supported")
            }
            Self::NodeIdOutsideList { node_id, nodes } => format!(
                "{} is {node_id}, outside the list of {nodes} nodes. Set it to this node's \
                 position in {list}, counted from 0",
                name("node_id")
            ),
            Self::MalformedAddress { node, addr, why } => format!(
                "{}: {why}. Use host:port, [ipv6]:port or unix:/path (with MPI: mpi:/rank, or an \
                 empty address)",
                at(node, addr)
            ),
            Self::OtherNetwork { node, addr, nw_type } => {
                format!("{}, which is not valid for the network type {nw_type:?}", at(node, addr))
            }
            Self::Mpi(error) => error.to_string(),
            Self::DuplicateAddress { addr, first, second } => {
                format!("{}, which is already the address of node {first}", at(second, addr))
            }
            Self::InsecureAddress { node, addr } => {
                let (address, step) = (at(node, addr), set_tls(wording));
                format!("{address}, beyond loopback, where plain TCP is open to anyone. {step}")
            }
            Self::Listen { addr, why } => invalid_address("listen", addr, why, wording),
            Self::Arbiter { addr, why } => invalid_address("arbiter", addr, why, wording),
            Self::Tls { field, value, why } => format!("{} is {value:?}: {why}", tls(field)),
            Self::Unverified => format!(
                "{} is None, so anyone who can reach the address could join the cluster. Use the \
                 default verify_mode, or set {} if the network is trusted",
                tls("verify_mode"),
                name("insecure")
            ),
            Self::Secret { field, bytes, min, max } => format!(
                "{} has {bytes} bytes, but {min} to {max} are needed. Generate one with `openssl \
                 rand -hex 32`",
                name(field)
            ),
            Self::RoleSecret { role, why } => format!("the secret of the role {role} {why}"),
            Self::NoRank => format!(
                "{list}: every qrank is 0, so no node can vote. Set at least one qrank to 1 or more"
            ),
            Self::RankOverflow { total, limit } => {
                format!("{list}: the ranks add up to {total}, but the limit is {limit}")
            }
            Self::OutOfRange { field, value, min, max } => {
                format!("{} is {value}, outside {min} to {max}", name(field))
            }
            Self::Inconsistent { field, value, min, why } => {
                format!("{} is {value} but must be at least {min}: {why}", name(field))
            }
        }
    }
}

impl ParamsError {
    /// The `why` of [`Self::Listen`] and [`Self::Arbiter`] for an address that needs TLS.
    #[doc(hidden)]
    pub fn plain_tcp(wording: Wording) -> String {
        format!("{PLAIN_TCP}. {}", set_tls(wording))
    }
}

fn invalid_address(kind: &str, addr: &str, why: &str, wording: Wording) -> String {
    let why =
        if Cause::of(why) == Cause::PlainTcp { &ParamsError::plain_tcp(wording) } else { why };
    format!("invalid {kind} address {addr:?}: {why}")
}

fn set_tls(wording: Wording) -> String {
    let [tls, insecure] = ["tls", "insecure"].map(Advice::ClusterParameter).map(wording);
    format!("Set {tls}, or {insecure} if the network is trusted")
}

/// Why MPI cannot be used. Nothing was opened.
#[derive(Clone, Debug, PartialEq, Eq, Error)]
#[non_exhaustive]
pub enum MpiError {
    /// The library was built without MPI.
    #[error("this application was built without MPI. Rebuild it with the `mpi` feature of quorate")]
    NotBuilt,
    /// The application has to initialise MPI, and did not.
    #[error("MPI is not initialised. Call MPI_Init_thread with MPI_THREAD_MULTIPLE first")]
    NotInitialized,
    /// MPI was finalised already.
    #[error("MPI is already finalised. Stop the node before you finalise MPI")]
    Finalized,
    /// MPI does not allow calls from several threads.
    #[error(
        "MPI does not allow calls from several threads. Call MPI_Init_thread with \
         MPI_THREAD_MULTIPLE, and use an MPI library that supports it"
    )]
    Threads,
    /// This node's address is that of another process.
    #[error("the address is that of rank {rank}, but this process has rank {own}")]
    OtherRank {
        /// The MPI rank in the address.
        rank: u32,
        /// The MPI rank of this process.
        own: u32,
    },
    /// An address names a process that does not exist.
    #[error("there is no rank {rank}: the job has {size} processes")]
    NoSuchRank {
        /// The MPI rank in the address.
        rank: u32,
        /// The number of processes in the job.
        size: u32,
    },
    /// MPI failed.
    #[error("{call} failed: {why}")]
    Call {
        /// The MPI function that failed.
        call: &'static str,
        /// MPI's error text.
        why: String,
    },
}

impl From<MpiError> for io::Error {
    fn from(error: MpiError) -> Self {
        Self::other(error)
    }
}

/// Why the outcome of a transaction is not known. Asking again is always allowed and harmless.
#[derive(Clone, Debug, PartialEq, Eq, Error)]
#[non_exhaustive]
pub enum OutcomeError {
    /// Nothing can be logged now, so nothing can be made final.
    #[error("the outcome is not known yet: {reason}")]
    NoQuorum {
        /// The reason, as text.
        reason: String,
    },
    /// The request timed out. Its fence may still be logged; a transaction that has not committed
    /// by then never will.
    #[error(
        "the outcome is not known yet: the request timed out, and the transaction may still \
         commit. Retry the request"
    )]
    TimedOut,
    /// The cluster already remembers the most outcomes allowed for that transaction's origin.
    #[error("the outcome is not known yet: {reason}")]
    Refused {
        /// The reason, as text.
        reason: String,
    },
    /// The database is a guest that may not write.
    #[error(
        "requesting an outcome needs the role writer, because it can prevent the transaction from \
         committing. Use a certificate or a secret of that role"
    )]
    Denied,
    /// No transaction has such an id.
    #[error("no transaction has the id {0}")]
    NoSuchId(TransactionId),
    /// No thread runs the event loop, so the other nodes cannot be asked.
    #[error("the event loop is not running. Call spawn_listener(), or listen() in a thread, first")]
    NotListening,
    /// The node is stopped.
    #[error(
        "the outcome is not known here: the node is stopped. Request it from another node, or from \
         this one after a restart"
    )]
    Stopped,
}

impl From<CommitError> for OutcomeError {
    /// Translates the failed commit of a fence for the caller that asked for the outcome.
    fn from(error: CommitError) -> Self {
        match error {
            CommitError::NoQuorum { reason } => Self::NoQuorum { reason },
            CommitError::Stopped => Self::Stopped,
            CommitError::NotListening => Self::NotListening,
            CommitError::InDoubt(_) => Self::TimedOut,
            CommitError::Rejected { reason } => Self::Refused { reason },
            // The fence's own "not committed" must not read as the answer.
            other => Self::Refused { reason: format!("{}. Repeat the lookup", other.cause()) },
        }
    }
}

/// Why a peer was refused, or refused us, in the handshake.
///
/// The fields hold the other side's values, no matter which side refused: each side knows its own.
///
/// A refusal closes that connection and changes nothing else. Some reasons pass by themselves (a
/// restarted node is refused until its old process is gone), others never do: see
/// [`RejectReason::is_final`].
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, Error)]
#[non_exhaustive]
pub enum RejectReason {
    /// No common version of the protocol.
    #[error("{}; upgrade the older side", self.cause_text())]
    VersionUnsupported {
        /// The oldest version the other side speaks.
        min: u16,
        /// The newest.
        max: u16,
    },
    /// It belongs to another cluster.
    #[error(
        "{}; check the addresses, and that no node uses another cluster's data directory",
        self.cause_text()
    )]
    OtherCluster {
        /// The other side's cluster.
        cluster_id: u128,
    },
    /// It belongs to another epoch of the cluster.
    #[error(
        "{}; the node in the older epoch must get its state from the newer one",
        self.cause_text()
    )]
    OtherEpoch {
        /// The other side's epoch.
        epoch: Epoch,
    },
    /// It is in another epoch of the same count: the cluster was formed again twice.
    #[error(
        "{}; keep one side and restart the other's nodes without their data, which loses their \
         commits",
        self.cause_text()
    )]
    ForkedEpoch {
        /// The other side's epoch.
        epoch: Epoch,
    },
    /// It was opened with another schema.
    #[error(
        "{}; start all nodes with the same schema, and change it once the cluster is running",
        self.cause_text()
    )]
    OtherDictionary {
        /// The digest of the other side's schema.
        digest: u128,
    },
    /// Another process with the same node id is connected and alive.
    #[error("{}; stop one of the two", self.cause_text())]
    DuplicateNode,
    /// The node id is not a position in the node list.
    #[error("{}; check the node lists", self.cause_text())]
    UnknownNode {
        /// Length of the other side's list.
        nodes: u32,
    },
    /// The node was removed from the cluster.
    #[error("{}; add it again, and start it with its new id", self.cause_text())]
    Removed,
    /// The certificate shown in the handshake is not that of the node id that was claimed.
    #[error("{}; each node needs its own, with the name node-<id>.quorate", self.cause_text())]
    OtherCertificate,
    /// The caller's certificate has no role that the node knows. A node of a release without roles
    /// knows only the operator's.
    #[error(
        "{}; create one with `quorate cert operator` or `quorate cert user`",
        self.cause_text()
    )]
    NoOperator,
    /// The caller's role does not let it be a guest.
    #[error("{0}")]
    Denied(Denied),
    /// The certificate shown was revoked.
    #[error("{}; ask the cluster's operator for a new one", self.cause_text())]
    Revoked,
    /// There is no encrypted connection.
    #[error("{}; check the logs of both", self.cause_text())]
    NoTls,
    /// The two sides have no secret in common, and one demands it.
    #[error(
        "{}; set the same secret on every node, and pass it to commands with --secret-file or \
         QUORATE_SECRET",
        self.cause_text()
    )]
    NoSecret,
    /// The node lists differ in length.
    #[error("{}; use the same node list on all nodes", self.cause_text())]
    NodesDiffer {
        /// Length of the other side's list.
        nodes: u32,
    },
    /// The address leads to another node than the list says.
    #[error("{}; check the addresses in the node lists", self.cause_text())]
    WrongNode {
        /// The node that was reached, which is the refusing side.
        node: NodeId,
    },
    /// The address leads back to the caller.
    #[error("{}; check the node list", self.cause_text())]
    SelfConnection,
    /// The node with the higher id connects to the lower; this connection was opened the other way.
    #[error("{}; check that every node has its own id", self.cause_text())]
    WrongDirection,
    /// The refusing side is shutting down.
    #[error("the peer is shutting down")]
    ShuttingDown,
    /// The limit of admin connections is reached, and all of them wait for an answer.
    #[error("{}; retry in a moment", self.cause_text())]
    TooManyConnections {
        /// The limit.
        limit: u32,
    },
    /// The node is running, and has not finished reading its data directory.
    #[error("the node is starting, and still reading its data")]
    Starting,
}

impl RejectReason {
    /// The message without its outcome and its advice.
    #[doc(hidden)]
    pub fn cause_text(&self) -> String {
        match self {
            Self::VersionUnsupported { min, max } => {
                format!("the peer supports only protocol versions {min} to {max}")
            }
            Self::OtherCluster { cluster_id } => {
                format!("the peer belongs to a different cluster, {cluster_id:032x}")
            }
            Self::OtherEpoch { epoch } => format!("the peer is in a different epoch, {epoch}"),
            Self::ForkedEpoch { epoch } => {
                format!("the peer is in epoch {epoch}, created by a separate `recover`")
            }
            Self::OtherDictionary { digest } => {
                format!("the peer has a different schema (digest {digest:032x})")
            }
            Self::DuplicateNode => "another process is already using this node id".to_owned(),
            Self::UnknownNode { nodes } => {
                format!("the peer's list of {nodes} nodes does not include this node id")
            }
            Self::Removed => "the node was removed from the cluster".to_owned(),
            Self::OtherCertificate => "the certificate does not match the node id".to_owned(),
            Self::NoOperator => {
                "the certificate is not an operator's and has no other role that the node supports"
                    .to_owned()
            }
            Self::Denied(denied) => denied.cause_text(),
            Self::Revoked => "the certificate was revoked".to_owned(),
            Self::NoTls => {
                "the TLS handshake failed: one side rejects the other's certificate, or only one \
                 side uses TLS"
                    .to_owned()
            }
            Self::NoSecret => "the secret is missing or does not match".to_owned(),
            Self::NodesDiffer { nodes } => format!("the peer's list has {nodes} nodes"),
            Self::WrongNode { node } => format!("the address belongs to node {node}"),
            Self::SelfConnection => "the address belongs to this node itself".to_owned(),
            Self::WrongDirection => "a node may only connect to nodes with a lower id".to_owned(),
            Self::TooManyConnections { limit } => {
                format!("the limit of {limit} admin connections is reached")
            }
            Self::ShuttingDown | Self::Starting => self.to_string(),
        }
    }

    /// True if a retry cannot succeed until an operator changes a configuration.
    pub fn is_final(&self) -> bool {
        match self {
            RejectReason::VersionUnsupported { .. }
            | RejectReason::OtherCluster { .. }
            | RejectReason::OtherEpoch { .. }
            | RejectReason::ForkedEpoch { .. }
            | RejectReason::Removed
            | RejectReason::OtherDictionary { .. }
            | RejectReason::UnknownNode { .. }
            | RejectReason::NodesDiffer { .. }
            | RejectReason::WrongNode { .. }
            | RejectReason::SelfConnection
            | RejectReason::OtherCertificate
            | RejectReason::NoOperator
            | RejectReason::Denied(_)
            | RejectReason::Revoked
            | RejectReason::NoSecret
            | RejectReason::WrongDirection => true,
            // The certificate files may be fixed meanwhile, and an attacker on the network path can
            // break a handshake.
            RejectReason::NoTls
            | RejectReason::DuplicateNode
            | RejectReason::ShuttingDown
            | RejectReason::Starting
            | RejectReason::TooManyConnections { .. } => false,
        }
    }
}

/// Why a node did not accept new certificates and secrets, or another arbiter. It continues with
/// the previous ones.
#[derive(Clone, Debug, PartialEq, Eq, Error)]
#[non_exhaustive]
pub enum ReloadError {
    /// A file, a secret or an address cannot be used.
    #[error("{}", self.worded(in_rust))]
    Params(#[from] ParamsError),
    /// The new parameters change something that a running node cannot change.
    #[error(
        "changing {what} requires a restart. The node keeps its previous certificates and secrets"
    )]
    NeedsRestart {
        /// The setting.
        what: &'static str,
    },
    /// No thread runs the event loop, or the node has stopped.
    #[error("nothing was changed: the node has stopped, or its event loop is not running")]
    NotListening,
}

impl Worded for ReloadError {
    fn worded(&self, wording: Wording) -> String {
        let Self::Params(error) = self else { return self.to_string() };
        format!("{}. The node keeps its previous {}", error.worded(wording), kept_after(error))
    }
}

fn kept_after(error: &ParamsError) -> &'static str {
    match error {
        ParamsError::Arbiter { .. } => "arbiter",
        _ => "certificates and secrets",
    }
}

/// Why the cluster part of a node stopped, or a call to it failed.
#[derive(Clone, Debug, PartialEq, Eq, Error)]
#[non_exhaustive]
pub enum ClusterError {
    /// The database was opened without `ClusterParams`.
    #[error(
        "this call needs a node of a cluster, but the database is standalone, a guest or a \
         worker. Open it with ClusterParams"
    )]
    Alone,
    /// Another thread runs the event loop.
    #[error("the event loop is already running in another thread")]
    AlreadyListening,
    /// No thread runs the event loop, so the call cannot be answered.
    #[error("the event loop is not running. Call spawn_listener(), or listen() in a thread, first")]
    NotListening,
    /// The event loop has stopped, by stop, detach, an error, or because the database was dropped.
    #[error(
        "the node has left the cluster. Its data can still be read. Open the database again to \
         rejoin"
    )]
    Ended,
    /// The node lists of two nodes differ.
    #[error(
        "the cluster was not formed: the node lists differ (node {peer} disagrees about the rank \
         or existence of node {node}). Use the same list on every node"
    )]
    NodesDiffer {
        /// The node that sent the other list.
        peer: NodeId,
        /// The node on which the lists differ.
        node: NodeId,
    },
    /// A cluster cannot start from the backup, because it already exists.
    #[error(
        "nothing was restored: node {peer} belongs to a cluster that is already running. Open this \
         node without the backup, or stop the other nodes first"
    )]
    Running {
        /// The member of the running cluster that answered.
        peer: NodeId,
    },
    /// Two nodes were given different backups for one cluster.
    #[error(
        "nothing was restored: node {peer} has a different backup (up to index {index}) from this \
         node (up to index {own_index}). Pass the same backup to all nodes, or to one node only"
    )]
    BackupsDiffer {
        /// The other node.
        peer: NodeId,
        /// The newest transaction in its backup.
        index: Index,
        /// The newest transaction in this node's backup.
        own_index: Index,
    },
    /// The orderly stop could not be agreed on in time.
    #[error(
        "this node has stopped, but no quorum confirmed that in time, so the other nodes may \
         continue without it. You can still read and close the database"
    )]
    NoQuorum,
    /// The node holds all of the cluster's rank: without it no node could commit.
    #[error(
        "this node was not detached: it has all the votes, so the cluster cannot continue without \
         it. Stop the cluster instead"
    )]
    LastVoter,
    /// The other working nodes would be no quorum after this node has detached.
    #[error("this node stays a member, because {0}. Bring that node back or remove it first")]
    WouldLoseQuorum(Shortfall),
    /// An operator took the node out of the cluster, or replaced it after `recover`.
    #[error(
        "this node was removed from the cluster, or replaced after a recovery. Its data can still \
         be read. To rejoin, add it again with a new id"
    )]
    Removed,
    /// The cluster's data does not fit this application's schema.
    #[error("this node did not join, and the cluster is unchanged: {0}")]
    Schema(#[source] EvolveError),
    /// This application's schema has features, such as `expires` or `nocase`, that a member cannot
    /// read.
    #[error(
        "nothing was changed: node {node} runs an older release, which lacks a feature of this \
         schema: the default `now`, expiry, `then`, or nocase, vector, prefix or spatial indexes. \
         Upgrade all nodes, then change the schema"
    )]
    OlderMember {
        /// The member.
        node: NodeId,
    },
    /// A state snapshot does not fit this node.
    #[error("cannot load the cluster's state snapshot: {0}")]
    Image(#[source] ImageError),
    /// The log holds a batch that this node cannot apply.
    #[error(
        "this node has stopped: a batch in the log cannot be applied ({what}). Restart it to get \
         the state from the other nodes"
    )]
    CorruptWindow {
        /// The fault in the batch.
        what: &'static str,
    },
    /// This node's state differs from the state that a quorum of other nodes built from the same
    /// log.
    #[error(
        "this node has stopped: its state after log index {index} differs from that of a quorum \
         (faulty memory or a bug), so its data may be wrong. Restart it to replace its state with \
         that of the other nodes"
    )]
    Diverged {
        /// The log index at which the nodes compared. The cause lies before it, usually not far.
        index: Index,
    },
    /// The cluster has committed other transactions in the place of some that this node committed.
    /// That requires a lost or rolled-back disk beyond the cases that the cluster can detect.
    #[error("this node {}", contradicted(*leader, *index))]
    Contradicted {
        /// The leader of the other history.
        leader: NodeId,
        /// The newest log index of this node. The histories differ at or before it.
        index: Index,
    },
    /// This node can store nothing more.
    #[error(
        "this node has stopped because its disk failed: {reason}. Its data can still be read. \
         Repair the disk, then open the database again"
    )]
    Disk {
        /// How the disk failed.
        reason: String,
    },
    /// A peer refused this node in the handshake, for good.
    #[error("node {node} refused this node: {reason}")]
    Rejected {
        /// The peer that refused.
        node: NodeId,
        /// Its reason.
        reason: RejectReason,
    },
    /// The event loop's thread panicked, because of a bug or faulty memory.
    #[error("this node has stopped: its event loop panicked. Restart the process")]
    Panicked,
    /// The operating system failed.
    #[error("this node has stopped: {doing} failed ({kind}). Its data can still be read")]
    Io {
        /// The operation that failed.
        doing: &'static str,
        /// How it failed.
        kind: io::ErrorKind,
    },
    /// A worker's owner has not stopped its node, or has not said so.
    #[error("the owner's node may still be running: {why}")]
    #[non_exhaustive]
    Owner {
        /// The owner's error, or why it did not answer.
        why: String,
    },
    /// The node could not apply its log at its start or in `recover`. The log is intact.
    #[error(
        "this node has stopped: it ran out of memory while applying its log. Raise the memory \
         limit, `ulimit -v` or `ulimit -d`, then start it again"
    )]
    Memory,
}

impl ClusterError {
    #[doc(hidden)]
    pub fn owner(why: String) -> Self {
        Self::Owner { why }
    }
}

/// The message of [`ClusterError::Contradicted`] without its subject, which is the node.
pub(crate) fn contradicted(leader: NodeId, index: Index) -> Message {
    let cause = format!(
        "has stopped: the log of node {leader} contradicts this node's commits up to index \
         {index}, which may exist only here"
    );
    Message::new(cause).advise(
        "Keep this node's data directory, and save them with a backup before you close the \
         database, or with `quorate backup save FOLDER FILE`",
    )
}
