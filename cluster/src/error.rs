//! The errors of the cluster's public API, one enum per operation.
//!
//! Each message names the event, the state of the data and the next step. Errors of transactions
//! (`Conflict`, `NoQuorum`, `InDoubt`, ...) are the engine's.

use std::io;

use quorate_consensus::NodeId;
use quorate_engine::{CommitError, EvolveError, ImageError, Index, TransactionId};
use thiserror::Error;

use crate::address::NetworkType;
use crate::epoch::Epoch;
use crate::rights::{Denied, UserRole};
use crate::shortfall::Shortfall;

/// [`ClusterParams`](crate::ClusterParams) that cannot work. Nothing was opened.
#[derive(Clone, Debug, PartialEq, Eq, Error)]
#[non_exhaustive]
pub enum ParamsError {
    /// `nodes` is empty.
    #[error("ClusterParams.nodes is empty; list every node of the cluster, this one included")]
    NoNodes,
    /// `nodes` is too long.
    #[error("ClusterParams.nodes has {nodes} nodes but at most {limit} are supported")]
    TooManyNodes {
        /// How many are listed.
        nodes: usize,
        /// The most that may be listed.
        limit: usize,
    },
    /// `node_id` is not a position in `nodes`.
    #[error(
        "ClusterParams.node_id is {node_id}, outside the list of {nodes} nodes; \
         it is this node's position in ClusterParams.nodes, from 0"
    )]
    NodeIdOutsideList {
        /// The id given.
        node_id: u32,
        /// How many nodes are listed.
        nodes: usize,
    },
    /// An address cannot be parsed.
    #[error(
        "ClusterParams.nodes[{node}].addr is {addr:?}: {why}; \
         give host:port, [ipv6]:port or unix:/path; over MPI mpi:/rank, or nothing"
    )]
    MalformedAddress {
        /// The node with this address.
        node: NodeId,
        /// The address given.
        addr: String,
        /// The mistake in it.
        why: &'static str,
    },
    /// A node's address belongs to another kind of network.
    #[error("ClusterParams.nodes[{node}].addr is {addr:?}, which does not go with {nw_type:?}")]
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
    #[error("ClusterParams.nodes[{second}].addr is {addr:?}, which node {first} has already")]
    DuplicateAddress {
        /// The address.
        addr: String,
        /// The first node with this address.
        first: NodeId,
        /// The second node with it.
        second: NodeId,
    },
    /// Plain TCP would leave this machine.
    #[error(
        "ClusterParams.nodes[{node}].addr is {addr:?}, beyond loopback, where plain TCP is open to \
         anyone; give ClusterParams.tls, or set ClusterParams.insecure if the network is trusted"
    )]
    InsecureAddress {
        /// The node with this address.
        node: NodeId,
        /// The address given.
        addr: String,
    },
    /// This node cannot use the address given to `with_listen`.
    #[error("the address to listen at is {addr:?}: {why}")]
    Listen {
        /// The address given.
        addr: String,
        /// The mistake in it.
        why: String,
    },
    /// The TLS parameters cannot work.
    #[error("TlsParams.{field} is {value:?}: {why}")]
    Tls {
        /// The field.
        field: &'static str,
        /// Its value, or that of the file it names.
        value: String,
        /// The mistake in the value, or in that file.
        why: String,
    },
    /// TLS without certificates, but not `insecure`.
    #[error(
        "TlsParams.verify_mode is None, so anyone who can reach the address could take part; set \
         ClusterParams.insecure too if the network is trusted, or leave it at Mutual"
    )]
    Unverified,
    /// A secret is too short, or too long.
    #[error(
        "ClusterParams.{field} has {bytes} bytes, but {min} to {max} are needed; \
         `openssl rand -hex 32` makes a good one"
    )]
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
    #[error("the secret of the role {role} {why}")]
    RoleSecret {
        /// The role.
        role: UserRole,
        /// What is wrong, and the remedy.
        why: String,
    },
    /// All ranks are zero.
    #[error("ClusterParams.nodes: every qrank is 0, so no quorum can exist; give one node a rank")]
    NoRank,
    /// The ranks add up to too much.
    #[error("ClusterParams.nodes: the ranks add up to {total}, more than {limit}; lower them")]
    RankOverflow {
        /// Their sum.
        total: u64,
        /// The limit.
        limit: u64,
    },
    /// A number is outside its range.
    #[error("ClusterParams.{field} is {value}, outside {min} to {max}")]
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
    #[error("ClusterParams.{field} is {value} but must be at least {min}: {why}")]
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
    #[error("the arbiter's address is {addr:?}: {why}")]
    Arbiter {
        /// The address given.
        addr: String,
        /// The mistake in it.
        why: String,
    },
}

/// Why MPI cannot be used. Nothing was opened.
#[derive(Clone, Debug, PartialEq, Eq, Error)]
#[non_exhaustive]
pub enum MpiError {
    /// The library was built without MPI.
    #[error("this program was built without MPI: build it with the feature `mpi` of quorate")]
    NotBuilt,
    /// The program has to initialise MPI, and did not.
    #[error("MPI is not initialised; the program has to do that first, with MPI_THREAD_MULTIPLE")]
    NotInitialized,
    /// MPI was finalised already.
    #[error("MPI was finalised; stop the node before that")]
    Finalized,
    /// MPI does not allow calls from several threads.
    #[error(
        "MPI allows too few threads to call it: initialise it with MPI_Init_thread and \
         MPI_THREAD_MULTIPLE; if that gives less, this MPI was built without it"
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
    #[error("no quorum: {reason}; the outcome stays open, ask again")]
    NoQuorum {
        /// Why, for people.
        reason: String,
    },
    /// The request timed out. Its fence may still be logged; a transaction that has not committed
    /// by then never will.
    #[error("the outcome is not known in time; the transaction may still commit, ask again")]
    TimedOut,
    /// The cluster already remembers the most outcomes allowed for that transaction's origin.
    #[error(
        "{reason}; the outcome stays open: ask again when that node has committed other \
         transactions"
    )]
    Refused {
        /// Why, for people.
        reason: String,
    },
    /// The database is a guest that may not write.
    #[error(
        "this needs the role writer, as the question can keep a transaction from committing; the \
         outcome stays open, ask with a certificate or a secret of that role"
    )]
    Denied,
    /// No transaction has such an id.
    #[error("no transaction has the id {0}")]
    NoSuchId(TransactionId),
    /// No thread runs the listener, so the other nodes cannot be asked.
    #[error("no listener is running; call listen() in a thread, or spawn_listener(), first")]
    NotListening,
    /// The node is stopped.
    #[error("the node is stopped; ask another node, or this one when it takes part again")]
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
            other => Self::Refused { reason: other.to_string() },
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
    #[error("it speaks protocol versions {min} to {max}; update the older program")]
    VersionUnsupported {
        /// The oldest version the other side speaks.
        min: u16,
        /// The newest.
        max: u16,
    },
    /// It belongs to another cluster.
    #[error(
        "it belongs to cluster {cluster_id:032x}, not to ours; check the addresses, and that no \
         node was opened with the folder of another cluster"
    )]
    OtherCluster {
        /// The other side's cluster.
        cluster_id: u128,
    },
    /// It belongs to another epoch of the cluster.
    #[error("it is in epoch {epoch} of the cluster; the older one takes the state of the newer")]
    OtherEpoch {
        /// The other side's epoch.
        epoch: Epoch,
    },
    /// It is in another epoch of the same count: the cluster was formed again twice.
    #[error(
        "it is in epoch {epoch} of the cluster, which is another than ours though counted the \
         same: the cluster was formed again from two survivors, and the two never meet; choose \
         one, and start the nodes of the other anew without state"
    )]
    ForkedEpoch {
        /// The other side's epoch.
        epoch: Epoch,
    },
    /// It was opened with another schema.
    #[error(
        "its dictionary differs (digest {digest:032x}); a cluster begins with one dictionary, so \
         open all nodes with the same; a newer one can follow while the cluster runs"
    )]
    OtherDictionary {
        /// The digest of the other side's schema.
        digest: u128,
    },
    /// Another process with the same node id is connected and alive.
    #[error("another process takes part under this node id; stop one of the two")]
    DuplicateNode,
    /// The node id is not a position in the node list.
    #[error("its list has {nodes} nodes, which leaves out this node id; check the node lists")]
    UnknownNode {
        /// Length of the other side's list.
        nodes: u32,
    },
    /// The node was removed from the cluster.
    #[error("the node was removed from the cluster; add it again, and open it under its new id")]
    Removed,
    /// The certificate shown in the handshake is not that of the node id that was claimed.
    #[error(
        "the certificate shown is not that of this node id; give each node its own, with \
         node-<id>.quorate as a name in it"
    )]
    OtherCertificate,
    /// The caller's certificate has no role that the node knows. A node of a release without roles
    /// knows only the operator's.
    #[error(
        "the certificate shown is not an operator's, and has no other role that the node knows; \
         make one with `quorate cert operator` or `quorate cert user`"
    )]
    NoOperator,
    /// The caller's role does not let it be a guest.
    #[error("{0}")]
    Denied(Denied),
    /// The certificate shown was revoked.
    #[error("the certificate shown was revoked; ask the cluster's operator for a new one")]
    Revoked,
    /// There is no encrypted connection.
    #[error(
        "there is no TLS connection: one side does not take the other's certificate, or only one \
         of them uses TLS; the logs of both say why"
    )]
    NoTls,
    /// The two sides have no secret in common, and one demands it.
    #[error(
        "the two have no secret in common: one has none, or another than the cluster's; give every \
         node the same secret, and commands --secret-file or QUORATE_SECRET"
    )]
    NoSecret,
    /// The node lists differ in length.
    #[error("its list has {nodes} nodes; give all nodes the same list")]
    NodesDiffer {
        /// Length of the other side's list.
        nodes: u32,
    },
    /// The address leads to another node than the list says.
    #[error("the address dialled leads to node {node}; check the addresses in the node lists")]
    WrongNode {
        /// The node that was reached, which is the refusing side.
        node: NodeId,
    },
    /// The address leads back to the caller.
    #[error("the address leads back to this node itself; check the node list")]
    SelfConnection,
    /// The node with the higher id dials the lower; this connection was dialled the other way.
    #[error("a node dials only lower ids; check that every node has its own id")]
    WrongDirection,
    /// The refusing side is shutting down.
    #[error("it is shutting down")]
    ShuttingDown,
    /// The limit of admin connections is reached, and all of them wait for an answer.
    #[error("{limit} admin connections wait for answers already; try again in a moment")]
    TooManyConnections {
        /// The limit.
        limit: u32,
    },
}

impl RejectReason {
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
            | RejectReason::TooManyConnections { .. } => false,
        }
    }
}

/// Why a node did not take new certificates and secrets, or another arbiter. It goes on with the
/// previous ones.
#[derive(Clone, Debug, PartialEq, Eq, Error)]
#[non_exhaustive]
pub enum ReloadError {
    /// A file, a secret or an address cannot be used.
    #[error("{0}; the node keeps its previous {kept}", kept = kept_after(.0))]
    Params(#[from] ParamsError),
    /// The new parameters change something that a running node cannot change.
    #[error(
        "{what} changes only with a restart; the node keeps its previous certificates and secrets"
    )]
    NeedsRestart {
        /// The setting.
        what: &'static str,
    },
    /// No thread runs the listener, or the node has ended.
    #[error("the node has ended, or no listener is running; nothing was changed")]
    NotListening,
}

fn kept_after(error: &ParamsError) -> &'static str {
    match error {
        ParamsError::Arbiter { .. } => "arbiter",
        _ => "certificates and secrets",
    }
}

/// Why the cluster part of a node ended, or a call to it failed.
#[derive(Clone, Debug, PartialEq, Eq, Error)]
#[non_exhaustive]
pub enum ClusterError {
    /// The database was opened without `ClusterParams`.
    #[error("the database is not part of a cluster; open it with ClusterParams")]
    Alone,
    /// Another thread runs the listener.
    #[error("the listener runs already; one thread is enough")]
    AlreadyListening,
    /// No thread runs the listener, so the call cannot be answered.
    #[error("no listener is running; call listen() in a thread, or spawn_listener(), first")]
    NotListening,
    /// The listener has ended, by stop, detach, an error, or because the database was dropped.
    #[error("the node has left the cluster; its data is still readable, reopen to take part again")]
    Ended,
    /// The node lists of two nodes differ.
    #[error(
        "the node lists differ: node {peer} disagrees about node {node} (its rank, or whether it \
         exists); give every node the same list; nothing was formed"
    )]
    NodesDiffer {
        /// The node that sent the other list.
        peer: NodeId,
        /// The node on which the lists differ.
        node: NodeId,
    },
    /// A cluster was to start from a backup, but it exists already.
    #[error(
        "node {peer} belongs to a cluster that runs already, so none can begin with this backup; \
         nothing was changed; open this node without it, or stop the others first"
    )]
    Running {
        /// The member of the running cluster that answered.
        peer: NodeId,
    },
    /// Two nodes were given different backups for one cluster.
    #[error(
        "node {peer} was given another backup (up to index {index}) than this node (up to index \
         {own_index}), and a cluster begins with one; nothing was restored; give all nodes the \
         same backup, or give it to one node only"
    )]
    BackupsDiffer {
        /// The other node.
        peer: NodeId,
        /// The newest transaction in its backup.
        index: Index,
        /// The newest transaction in this node's backup.
        own_index: Index,
    },
    /// The orderly end could not be agreed on in time.
    #[error(
        "no quorum within the time limit: the other nodes may go on without this one; its data \
         can still be read, and the database can be closed"
    )]
    NoQuorum,
    /// The node holds all of the cluster's rank: without it no node could commit.
    #[error(
        "this node holds all the rank of the cluster, which could not go on without it; nothing \
         was changed, stop the cluster instead"
    )]
    LastVoter,
    /// The other working nodes would be no quorum after this node has detached.
    #[error("this node stays a member, because {0}; bring that node back or remove it first")]
    WouldLoseQuorum(Shortfall),
    /// An operator took the node out of the cluster.
    #[error(
        "this node was removed from the cluster; its data can still be read; to take part again it \
         has to be added under a new id"
    )]
    Removed,
    /// The cluster's data does not fit this program's schema.
    #[error("this node does not take part, and the cluster is as it was: {0}")]
    Schema(#[source] EvolveError),
    /// This program's schema has words, such as `expires` or `nocase`, that a member cannot read.
    #[error(
        "node {node} runs an older release, which cannot read this schema's rules of expiry or its \
         nocase, vector, prefix or spatial indexes; nothing was changed; upgrade all nodes first, \
         and then the schema"
    )]
    OlderMember {
        /// The member.
        node: NodeId,
    },
    /// An image does not fit this node.
    #[error("the cluster's state cannot be taken over: {0}")]
    Image(#[source] ImageError),
    /// The log holds a window that this node cannot apply.
    #[error(
        "the log holds a window that cannot be applied ({what}); the node stopped before its \
         state could differ; restart it to take the state from the others"
    )]
    CorruptWindow {
        /// The fault in the window.
        what: &'static str,
    },
    /// This node's state differs from the state that a quorum of other nodes built from the same
    /// log.
    #[error(
        "the state of this node behind index {index} differs from that of a quorum of the nodes, \
         by a fault of its memory or of its program; it left the cluster, and what it holds can be \
         read but may be wrong; restart it without state, then it takes the others' (a node on \
         disk drops its state by itself)"
    )]
    Diverged {
        /// The log index at which the nodes compared. The cause lies before it, usually not far.
        index: Index,
    },
    /// The cluster has committed other transactions in the place of some that this node committed.
    /// That takes a lost or rolled-back disk beyond the cases that the cluster can detect.
    #[error(
        "node {leader} leads a history that contradicts commits of this node up to index {index}: \
         the other nodes have lost acknowledged commits; this node left the cluster, and its data \
         and folder are unchanged and may be the only copy of them; make a backup if it is still \
         open, or else with `quorate backup save FOLDER FILE`; keep its folder, and open it with a \
         new one to take the others' state"
    )]
    Contradicted {
        /// The node that leads the other history.
        leader: NodeId,
        /// The newest log index of this node. The histories differ at or before it.
        index: Index,
    },
    /// This node can store nothing more.
    #[error(
        "the disk failed: {reason}; this node left the cluster, which has all that it \
         acknowledged; its data can still be read, open it again when the disk is mended"
    )]
    Disk {
        /// How the disk failed.
        reason: String,
    },
    /// A peer refused this node in the handshake, for good.
    #[error("node {node} refuses this node: {reason}")]
    Rejected {
        /// The peer that refused.
        node: NodeId,
        /// Its reason.
        reason: RejectReason,
    },
    /// The listener's thread panicked, because of a bug or faulty memory.
    #[error("the listener panicked; this node left the cluster, restart its process")]
    Panicked,
    /// The operating system failed.
    #[error("{doing}: {kind}; this node left the cluster, its data is still readable")]
    Io {
        /// The operation that failed.
        doing: &'static str,
        /// How it failed.
        kind: io::ErrorKind,
    },
    /// A worker's owner has not stopped its node, or has not said so.
    #[error("the owner's node may still run: {why}")]
    #[non_exhaustive]
    Owner {
        /// The owner's error, or why it did not answer.
        why: String,
    },
}
