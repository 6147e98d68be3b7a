//! The settings, inputs and outputs of a replica.

use std::sync::Arc;

use quorate_consensus::{Identity, NodeId, Role, Settings, Term, Ticks};
use quorate_engine::{
    Acknowledged, CommitError, CommitOptions, DecodedWriteSet, Index, Outcome, Submission,
    TransactionId,
};

use super::job::{Job, Worked};
use super::message::PeerMessage;
use super::preparation::{Preparation, Prepared};
use super::rollback::{Memory, Provenance};
use super::stored::{Checkpoint, Persist};
use crate::admin::{AdminAnswer, AdminRequest};
use crate::epoch::Epoch;
use crate::error::{ClusterError, OutcomeError};
use crate::event::{ClusterEvent, NodeInfo};
use crate::fresh::{FreshError, Freshness};
use crate::health::ArbiterStatus;
use crate::phase::Phase;
use crate::procedure::{CallBatch, CallError, CallRequest, CallResult, RanBatch};

/// The settings with which a replica is created. Times are in milliseconds.
#[derive(Clone, Debug)]
pub struct ReplicaSettings {
    /// This node's id and incarnation.
    pub identity: Identity,
    /// A number for this process, random if earlier processes used the same incarnation: see
    /// [`ReplicaSettings::origin`].
    pub run: u32,
    /// Promises to other nodes must be on disk before they are sent: see [`Output::Persist`].
    pub is_durable: bool,
    /// The node may form a cluster with other blank nodes. False if the node has lost its state: it
    /// then waits for a node that still has the state.
    pub may_form: bool,
    /// False for a node that lacks the schema and the procedures of the cluster's applications.
    pub has_program: bool,
    /// False for a node that asks for no read lease, so that no commit waits for it.
    pub takes_leases: bool,
    /// The configured quorum rank of every node, by node id.
    pub ranks: Vec<u32>,
    /// Where every node listens, by node id; replicated from the node that forms the cluster. It
    /// is empty for a removed node.
    pub addresses: Vec<String>,
    /// Consensus timing and sizes.
    pub core: Settings,
    /// An open window closes when it holds this many bytes ...
    pub window_bytes: usize,
    /// ... or this many transactions ...
    pub window_transactions: u32,
    /// ... or is this old. With 0 it stays open only while another window is in flight.
    pub window_timeout_ms: u64,
    /// How long a commit may wait for its outcome.
    pub commit_limit_ms: u64,
    /// A member still counts as live for this long after its link broke, ms.
    pub silence_ms: u64,
    /// How long an orderly stop may wait for a quorum.
    pub stop_limit_ms: u64,
    /// While others stop, a member silent for this long counts as departed.
    pub departed_after_ms: u64,
    /// How long a quorum waits for members that may hold commits which it lost, ms; 0 for ever.
    pub accept_loss_after_ms: u64,
    /// The approximate size limit of one piece of an image, in bytes ...
    pub image_piece_bytes: usize,
    /// ... and in objects.
    pub image_piece_objects: usize,
    /// The rate at which images are produced, in bytes per second; 0 for as fast as commits allow.
    pub image_rate_bytes_per_s: u64,
    /// How many bytes of applied entries are kept for followers that fall behind.
    pub log_keep_bytes: usize,
    /// A fault to plant, for tests that prove the simulator finds it.
    #[cfg(feature = "planted-bugs")]
    pub bug: Option<super::ReplicaBug>,
}

impl ReplicaSettings {
    /// The origin of this node's transactions. No other process has the same origin.
    pub fn origin(&self) -> u128 {
        origin_of(self.identity, self.run)
    }
}

/// The origin of the transactions of a node in one of its runs.
///
/// Each run has its own origin, so sequences can start again without being stored.
pub fn origin_of(identity: Identity, run: u32) -> u128 {
    identity.incarnation.0.wrapping_add(run.into())
}

/// Whether transactions with this origin belong to this node, in any of its runs.
pub(super) fn is_of(origin: u128, identity: Identity) -> bool {
    u32::try_from(origin.wrapping_sub(identity.incarnation.0)).is_ok()
}

/// A local transaction in the form in which it travels to the leader. Its client makes it, since
/// that takes long for a large one.
#[derive(Debug)]
pub struct Submitted {
    /// The transaction's id.
    pub id: TransactionId,
    pub(super) bytes: Arc<[u8]>,
    /// The same, decoded: it spares a leader that work for its own clients.
    pub(super) decoded: Option<Box<(Submission, DecodedWriteSet)>>,
}

impl Submitted {
    /// `decoded` spares a local leader the decoding of the write set.
    pub fn new(submission: Submission, decoded: Option<DecodedWriteSet>) -> Self {
        let encoded = Self::from(&submission);
        Self { decoded: decoded.map(|decoded| Box::new((submission, decoded))), ..encoded }
    }
}

impl From<&Submission> for Submitted {
    fn from(submission: &Submission) -> Self {
        Self { id: submission.id, bytes: submission.encoded(), decoded: None }
    }
}

/// An event that a replica handles.
#[derive(Debug)]
pub enum Input {
    /// Time passed; `random` feeds election jitter.
    Tick {
        /// 64 random bits.
        random: u64,
    },
    /// The link to a peer is up: all channels are connected and the handshake is done. There is at
    /// most one link per node.
    PeerUp {
        /// The peer.
        peer: Identity,
        /// The peer's account of the state that it started with, if its release sends one.
        provenance: Option<Provenance>,
        /// The capabilities in its handshake; `None` if the link ended before they were looked at.
        reads: Option<u64>,
    },
    /// The link broke. Messages in flight on it may or may not have arrived.
    PeerDown {
        /// The peer.
        peer: Identity,
    },
    /// A message from a peer arrived.
    Receive {
        /// The sender, as identified by the link's handshake.
        from: Identity,
        /// The message.
        message: PeerMessage,
    },
    /// All [`Output::Persist`] up to this one are on stable storage.
    Persisted {
        /// The sequence of the newest stored request.
        sequence: u64,
    },
    /// The node's disk currently refuses writes, for this reason; `None` when it works again.
    DiskTrouble(Option<String>),
    /// The answer to an [`Output::ReadLog`].
    LogRead {
        /// From the request.
        token: u64,
        /// Entries without gaps, from the wanted one on; none if they cannot be had.
        entries: Vec<quorate_consensus::Entry>,
    },
    /// A checkpoint is due. Answered by [`Output::Checkpoint`], unless the node holds no state or
    /// its state may be wrong.
    Checkpoint,
    /// A local transaction asks to be committed.
    Submit(Submitted, CommitOptions),
    /// The job of an [`Output::Work`] is done.
    Worked(Worked),
    /// A local client calls a procedure.
    Call {
        /// Identifies the call, also in the log.
        id: TransactionId,
        /// The procedure and its arguments.
        request: Arc<CallRequest>,
        /// How long the caller waits; `None` for the commit time limit.
        limit_ms: Option<u64>,
    },
    /// The batch of an [`Output::Run`] has run. A batch of a past term is ignored.
    Ran(RanBatch),
    /// The work of an [`Output::Prepare`] is done. The result of an outdated one is ignored.
    Prepared(Prepared),
    /// A local client needs the final outcome of a transaction.
    Outcome {
        /// Identifies the query; drawn from the same sequence as this node's transaction ids.
        id: TransactionId,
        /// The transaction in question, of any origin.
        wanted: TransactionId,
        /// How long the client waits.
        limit_ms: u64,
    },
    /// A local reader asks for a state of the given freshness.
    Fresh {
        /// Identifies the reader in the answer; unique among waiting readers.
        token: u64,
        /// How fresh the state must be.
        freshness: Freshness,
        /// How long the reader waits.
        limit_ms: u64,
    },
    /// A local thread is about to report a commit that is visible here. Answered like a reader,
    /// once all read leases show it. After an error the thread has to wait them out itself.
    Acknowledge {
        /// As for a reader.
        token: u64,
        /// The commit.
        index: Index,
    },
    /// No more input is ready, so batched work is sent: the open window, the readers' query and the
    /// next batch of calls. The driver gives this after other inputs, before it sleeps.
    Flush,
    /// Begin the orderly stop, which completes when every live node has begun it.
    Stop,
    /// Leave the cluster, which goes on without this node.
    Detach,
    /// The user's quorum callback forbids commits on this node, or allows them again.
    Veto {
        /// True forbids.
        on: bool,
    },
    /// The answer to an [`Output::AskArbiter`].
    Arbiter(ArbiterAnswer),
    /// An operator asks for something other than the status.
    Admin {
        /// Identifies the request in its answer; never reused.
        token: u64,
        /// The request.
        request: AdminRequest,
        /// A transaction id of this node, used if the request enters the log.
        id: TransactionId,
        /// Sequences of this node below this are settled.
        low_water: u64,
        /// 64 random bits for the new epoch, if the request begins one.
        random: u64,
    },
    /// A node of this cluster is in a newer epoch, according to its handshake, so no link to it is
    /// possible. Repeated for each attempt to link.
    NewerEpoch {
        /// Which node.
        node: NodeId,
        /// Its epoch.
        epoch: Epoch,
    },
    /// A node refused the handshake because its cluster removed this node.
    TurnedAway {
        /// Which node.
        node: NodeId,
    },
}

/// An action that a replica asks its driver to take.
#[derive(Clone, Debug)]
pub enum Output {
    /// Send this message to the peer if its link is up; otherwise drop it.
    Send {
        /// The receiver.
        to: Identity,
        /// The message.
        message: PeerMessage,
    },
    /// Put this on stable storage, then answer. Only if [`ReplicaSettings::is_durable`].
    Persist(Persist),
    /// Read these entries from the stored log, then answer. Only if
    /// [`ReplicaSettings::is_durable`].
    ReadLog(super::LogRead),
    /// Put this on stable storage when convenient, replacing the previous [`Memory`].
    Remember(Memory),
    /// From now on handshakes carry this account of the state that the node started with.
    Provenance(Provenance),
    /// Close all connections to other nodes, and reconnect.
    Relink,
    /// Put this on stable storage when convenient. The stored log up to the checkpoint is then no
    /// longer needed.
    Checkpoint(Checkpoint),
    /// The outcome of an [`Input::Submit`], once for each. `Ok` comes after the commit is visible.
    Complete {
        /// The transaction.
        id: TransactionId,
        /// Its log index, or the reason why it has none.
        result: Result<Acknowledged, CommitError>,
    },
    /// The transaction is committed and visible here, and waits for other nodes only
    /// (`Acknowledge::AllLive`): the answer is still to come.
    Through {
        /// The transaction.
        id: TransactionId,
    },
    /// The transaction has lost, and waits in line at a hot record: the answer is still to come. It
    /// must not count as under way, or the line could keep out the commit that it waits for.
    Queued {
        /// The transaction.
        id: TransactionId,
    },
    /// Run these calls concurrently with other work, for as long as they take, and answer with
    /// [`Input::Ran`]. Batches of one queue must run in the order of their numbers.
    Run(CallBatch),
    /// Run this job concurrently with other work, and answer with [`Input::Worked`] in a later
    /// iteration. One job runs at a time, and none before [`take_jobs`](super::Replica::take_jobs).
    Work(Job),
    /// Prepare a schema change concurrently with other work, in place of any earlier preparation,
    /// and answer with [`Input::Prepared`].
    Prepare(Preparation),
    /// Cancel the preparation, and then call `Applier::abandon_schema_change`.
    EndPreparation,
    /// The outcome of an [`Input::Call`], once for each. `Ok` comes after its writes are visible.
    Called {
        /// The call.
        id: TransactionId,
        /// The procedure's result, or the error.
        result: Result<CallResult, CallError>,
    },
    /// The answer to an [`Input::Outcome`], once for each. Never `Unknown`.
    Outcome {
        /// The query.
        id: TransactionId,
        /// The transaction's outcome, or the reason why it is not known.
        result: Result<Outcome, OutcomeError>,
    },
    /// The answer to an [`Input::Fresh`], once for each. `Ok` holds the visible log index: a
    /// transaction that begins from now on has the requested freshness.
    Fresh {
        /// The reader.
        token: u64,
        /// The visible log index, or the reason why the node cannot confirm freshness.
        result: Result<Index, FreshError>,
    },
    /// Until this time the visible state has every acknowledged commit. Readers must see that
    /// before any later message leaves.
    Lease {
        /// The end of the read lease; 0 ends it at once.
        until: Ticks,
    },
    /// A transaction that was answered with `InDoubt` now has an outcome and may be forgotten.
    Settled {
        /// The transaction.
        id: TransactionId,
        /// Its log index, if it committed.
        committed: Option<Index>,
    },
    /// Ask the arbiter, concurrently with other work, and answer once with [`Input::Arbiter`], also
    /// after a failure. Only after [`set_arbiter`](super::Replica::set_arbiter).
    AskArbiter(ArbiterRequest),
    /// An event for the application or an operator.
    Event(ClusterEvent),
    /// From now on the node belongs to this cluster in this epoch: stamp and check frames with
    /// them. A cluster id of 0 makes the node blank again.
    Stamp {
        /// The cluster.
        cluster_id: u128,
        /// Its epoch.
        epoch: Epoch,
    },
    /// From now on the cluster consists of these nodes, by id, including this node. `None` marks a
    /// removed node. All addresses can be parsed.
    Nodes(Vec<Option<NodeInfo>>),
    /// The node has a new identity, because it joins a new epoch of its cluster or lost its
    /// promises. The driver must close all links and reconnect under this identity. The node's old
    /// data stays readable until it holds the cluster's.
    Reborn {
        /// The new identity.
        identity: Identity,
    },
    /// The answer to an [`Input::Admin`]; once for each.
    AdminAnswer {
        /// The token of the request.
        token: u64,
        /// The answer.
        answer: AdminAnswer,
    },
    /// The requested stop or detach is impossible; the node goes on as before.
    EndRefused(ClusterError),
    /// The event loop ends. The replica takes no further part in the cluster.
    Finished(Result<(), ClusterError>),
}

/// A read of the pair's register, or a compare-and-swap.
#[derive(Clone, Debug)]
pub struct ArbiterRequest {
    /// Identifies the request in its answer.
    pub token: u64,
    /// The cluster whose register is meant.
    pub cluster_id: u128,
    /// The expected content and the new one. A swap must run at most once.
    pub swap: Option<(Vec<u8>, Vec<u8>)>,
    /// Before the read, large packets are to be sent to the arbiter and back.
    pub is_probe: bool,
}

/// What became of the large packets of a probe.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Probe {
    /// They came back.
    Passed,
    /// Nothing came back in time.
    Failed,
    /// The arbiter is of an older release, or the application's own.
    Unsupported,
}

/// The outcome of an [`ArbiterRequest`].
#[derive(Clone, Debug)]
pub struct ArbiterAnswer {
    /// The token of the request.
    pub token: u64,
    /// The register's content after the request, or why that is not known.
    pub content: Result<Vec<u8>, String>,
    /// Present if the request was a probe.
    pub probe: Option<Probe>,
    /// The time of day, which only operators see.
    pub unix_ms: u64,
    /// 64 random bits, in case the register needs a new identity.
    pub random: u64,
}

/// A node's current view of its cluster.
#[derive(Clone, Debug)]
pub struct Status {
    /// The node's phase.
    pub phase: Phase,
    /// Its role in consensus.
    pub role: Role,
    /// Its term.
    pub term: Term,
    /// The leader it follows, if it knows one.
    pub leader: Option<NodeId>,
    /// Whether the node and its connected peers form a quorum, and no veto is in force.
    pub quorum: bool,
    /// All nodes of the member list.
    pub members: Vec<MemberStatus>,
    /// The reasons why `ready` is false, and the nodes with a disk that currently refuses writes.
    pub waiting_for: Vec<(NodeId, String)>,
    /// The node holds the state as of its current term, has its rank, and can commit.
    pub ready: bool,
    /// The pair's arbiter, if this node or its configuration has one.
    pub arbiter: Option<ArbiterStatus>,
}

/// A node's view of one member, which may be itself.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct MemberStatus {
    /// The node.
    pub node: NodeId,
    /// Its address, if an operator set one; otherwise the node list applies.
    pub addr: Option<String>,
    /// The rank that the member list assigns to it.
    pub wanted_rank: u32,
    /// Its rank in the configuration in force; 0 if it is not in it.
    pub rank: u32,
    /// Whether the configuration holds it.
    pub joined: bool,
    /// Whether its link is up (always, for the node itself).
    pub connected: bool,
}

/// The progress of a node that waits for the cluster's state.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Headway {
    /// How many images it began to receive.
    pub images: u64,
    /// How many pieces of images it processed.
    pub pieces: u64,
    /// The newest applied transaction, until the node has caught up. Later commits of other nodes
    /// are not progress towards the awaited state.
    pub applied: Index,
    /// How many schema changes it applied.
    pub dictionaries: u64,
    /// When it last knew of the preparation of a schema change.
    pub preparing_at: Option<Ticks>,
}

impl Output {
    /// Shorthand for [`Output::Send`].
    pub(super) fn send(to: Identity, message: PeerMessage) -> Self {
        Self::Send { to, message }
    }
}

/// A deadline that never comes.
pub(super) const NEVER: Ticks = Ticks::MAX;
