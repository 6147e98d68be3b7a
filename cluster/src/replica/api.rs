//! What goes into a replica and what comes out of it.

use std::sync::Arc;

use quorate_consensus::{Identity, NodeId, Role, Settings, Term, Ticks};
use quorate_engine::{
    Acknowledged, CommitError, CommitOptions, Index, Outcome, Submission, TransactionId,
};

use super::message::PeerMessage;
use super::stored::{Checkpoint, Persist};
use super::witness::{Memory, Provenance};
use crate::admin::{AdminAnswer, AdminRequest};
use crate::epoch::Epoch;
use crate::error::{ClusterError, OutcomeError};
use crate::event::{ClusterEvent, NodeInfo};
use crate::fresh::{FreshError, Freshness};
use crate::phase::Phase;
use crate::procedure::{CallBatch, CallError, CallRequest, CallResult, RanBatch};

/// What a replica is told when it is made. Times are milliseconds.
#[derive(Clone, Debug)]
pub struct ReplicaSettings {
    /// This node in this life.
    pub identity: Identity,
    /// A number for this process, random if others lived this life before: see
    /// [`ReplicaSettings::origin`].
    pub run: u32,
    /// What it promises others must be on disk first: [`Output::Persist`].
    pub is_durable: bool,
    /// It may begin a cluster with others that hold nothing. Not so if it held something and lost
    /// it: then it waits for a node that has it still.
    pub may_form: bool,
    /// The configured quorum rank of every node, by node id.
    pub ranks: Vec<u32>,
    /// Where every node listens, by node id; replicated from the node that forms the cluster.
    pub addresses: Vec<String>,
    /// Consensus timing and sizes.
    pub core: Settings,
    /// An open window closes when it holds this many bytes ...
    pub window_bytes: usize,
    /// ... or this many transactions ...
    pub window_transactions: u32,
    /// ... or is this old; 0 leaves it open only while another window is under way.
    pub window_timeout_ms: u64,
    /// How long a commit may wait for its outcome.
    pub commit_limit_ms: u64,
    /// A member whose link broke is taken for live for so long, ms.
    pub silence_ms: u64,
    /// How long an orderly end may wait for a quorum.
    pub stop_limit_ms: u64,
    /// While others stop, a member silent for this long counts as departed.
    pub departed_after_ms: u64,
    /// About how many bytes a piece of an image has at most ...
    pub image_piece_bytes: usize,
    /// ... and how many objects.
    pub image_piece_objects: usize,
    /// How many bytes of images are made in a second; 0 for as many as commits allow.
    pub image_rate_bytes_per_s: u64,
    /// How many bytes of applied entries are kept for followers that fall behind.
    pub log_keep_bytes: usize,
    /// A fault to plant, for tests that prove the simulator finds it.
    #[cfg(feature = "planted-bugs")]
    pub bug: Option<ReplicaBug>,
}

impl ReplicaSettings {
    /// The origin of this node's transactions: none of another process has the same.
    pub fn origin(&self) -> u128 {
        origin_of(self.identity, self.run)
    }
}

/// The origin of the transactions of a node in one of its runs.
pub fn origin_of(identity: Identity, run: u32) -> u128 {
    identity.incarnation.0.wrapping_add(run.into())
}

/// Whether transactions of this origin are of this node, in whichever run.
pub(super) fn is_of(origin: u128, identity: Identity) -> bool {
    u32::try_from(origin.wrapping_sub(identity.incarnation.0)).is_ok()
}

/// Faults that a test can plant in a replica.
#[cfg(feature = "planted-bugs")]
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ReplicaBug {
    /// A window proved by early commit is applied back to front.
    ApplyOutOfOrder,
    /// A commit is taken for lost as soon as a newer term is heard of.
    LostByTermAlone,
    /// The leader accepts requests that were meant for another term's leader.
    AnyTermAccepted,
    /// A leader answers fresh reads with what it committed, although followers may be ahead.
    ReadIndexIsCommit,
    /// A leader answers fresh reads without asking whether it still leads.
    ReadWithoutQuorum,
    /// A fence is logged and answered, and nothing remembers it.
    FenceNotRemembered,
    /// `AllLive` does not wait for one of the live members.
    AllLiveIgnoresOne,
    /// A batch of calls that lost against the log is logged all the same.
    LostBatchLogged,
    /// Who installs an image keeps the roster that it had.
    RosterLostInImage,
    /// A node does not notice that another one is in a newer epoch.
    OldEpochAccepted,
    /// A node with a disk speaks before what it says is stored.
    SpeaksBeforeStored,
    /// A leader goes on logging behind a newer dictionary that it has not applied.
    DictionaryOvertaken,
    /// The item at index 10 is passed over instead of applied.
    LosesTheTenth,
    /// A node that found its state on disk takes that for the cluster's.
    ReadyTooEarly,
    /// A caller hears of a conflict before it can see what it lost to.
    ConflictToldAtOnce,
    /// Nobody notices that a node's disk was put back to an earlier state.
    OlderDiskAccepted,
}

/// What happens to a replica.
#[derive(Clone, Debug)]
pub enum Input {
    /// Time passed; `random` feeds election jitter.
    Tick {
        /// 64 random bits.
        random: u64,
    },
    /// The link to a peer is up: all channels, handshake done. At most one link a node.
    PeerUp {
        /// Who.
        peer: Identity,
        /// What it said of the state that it began with, if it is of a release that does.
        provenance: Option<Provenance>,
    },
    /// The link broke; what was under way on it may or may not have arrived.
    PeerDown {
        /// Who.
        peer: Identity,
    },
    /// A peer said something.
    Receive {
        /// Who: the identity of the link's handshake.
        from: Identity,
        /// What.
        message: PeerMessage,
    },
    /// All [`Output::Persist`] up to this one are on stable storage.
    Persisted {
        /// Its sequence.
        sequence: u64,
    },
    /// The node's disk takes nothing for now, and why; or it does again.
    DiskTrouble(Option<String>),
    /// It is time for another checkpoint. Answered by [`Output::Checkpoint`], unless the node holds
    /// no state, or one that may be wrong.
    Checkpoint,
    /// A local transaction asks to be committed.
    Submit(Submission, CommitOptions),
    /// Somebody here calls a procedure.
    Call {
        /// Names the call, and is its id in the log.
        id: TransactionId,
        /// What is called.
        request: Arc<CallRequest>,
        /// How long the caller waits; none for as long as a commit may take.
        limit_ms: Option<u64>,
    },
    /// What [`Output::Run`] asked for was done. One for a batch of a term that is over changes
    /// nothing.
    Ran(RanBatch),
    /// Somebody here must know what became of a transaction.
    Outcome {
        /// Names the question; of the same sequence as the ids of own transactions.
        id: TransactionId,
        /// The transaction, of whatever origin.
        wanted: TransactionId,
        /// How long it waits.
        limit_ms: u64,
    },
    /// A local reader wants to see at least that, within so many ms.
    Fresh {
        /// Names it in the answer; no two readers that wait have the same.
        token: u64,
        /// What it wants to see.
        freshness: Freshness,
        /// How long it waits.
        limit_ms: u64,
    },
    /// Nothing more is at hand: what waited for company leaves, be it an open window, a question
    /// for readers or a batch of calls. To be given after other inputs, before anybody waits.
    Flush,
    /// Begin the orderly end: returns when every live node has begun it.
    Stop,
    /// Leave the cluster alone.
    Detach,
    /// The user's quorum callback forbids, or allows again, to commit here.
    Veto {
        /// True forbids.
        on: bool,
    },
    /// An operator asks for something other than the status.
    Admin {
        /// Names the request in its answer; never given twice.
        token: u64,
        /// What is asked.
        request: AdminRequest,
        /// An id of this node's, for the log, if the request leads there.
        id: TransactionId,
        /// Sequences of this node below this are settled.
        low_water: u64,
        /// 64 random bits: of a new epoch, if that is asked for.
        random: u64,
    },
    /// A node of this cluster is in a greater epoch: its handshake said so, and no link to it is
    /// possible. Told again each time one is tried.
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

/// What a replica wants done.
#[derive(Clone, Debug)]
pub enum Output {
    /// Give this to the peer if its link is up, else forget it.
    Send {
        /// To whom.
        to: Identity,
        /// What.
        message: PeerMessage,
    },
    /// Put this on stable storage, and answer; if [`ReplicaSettings::is_durable`].
    Persist(Persist),
    /// Put this on stable storage when it suits, in the place of what this said last.
    Remember(Memory),
    /// From now on handshakes say this of the state that the node began with.
    Provenance(Provenance),
    /// Close all connections to other nodes, and make them anew.
    Relink,
    /// Put this on stable storage when it suits. What is stored of the log up to there is then
    /// needed no more.
    Checkpoint(Checkpoint),
    /// The outcome of a [`Input::Submit`]; once for each. `Ok` comes after it became visible.
    Complete {
        /// Which.
        id: TransactionId,
        /// The index it got, or why not.
        result: Result<Acknowledged, CommitError>,
    },
    /// The transaction is committed and visible here, and waits for other nodes only
    /// (`Acknowledge::AllLive`): the answer is still to come.
    Through {
        /// Which.
        id: TransactionId,
    },
    /// Run these calls, beside everything else and for as long as it takes, and answer with
    /// [`Input::Ran`]; those of one queue in the order of their numbers.
    Run(CallBatch),
    /// The outcome of an [`Input::Call`]; once for each. `Ok` comes after it became visible.
    Called {
        /// Which.
        id: TransactionId,
        /// What it answered, or why not.
        result: Result<CallResult, CallError>,
    },
    /// The answer to a [`Input::Outcome`]; once for each. Never `Unknown`.
    Outcome {
        /// Which.
        id: TransactionId,
        /// What became of it, or why that is not known.
        result: Result<Outcome, OutcomeError>,
    },
    /// The answer to a [`Input::Fresh`]; once for each. `Ok` is the visible index: a transaction
    /// begun from now on sees what was asked for.
    Fresh {
        /// Which.
        token: u64,
        /// How far this node is, or why it does not know.
        result: Result<Index, FreshError>,
    },
    /// A transaction answered `InDoubt` before has met its fate and may be forgotten.
    Settled {
        /// Which.
        id: TransactionId,
        /// Its index if it committed.
        committed: Option<Index>,
    },
    /// Something the application or an operator wants to know.
    Event(ClusterEvent),
    /// From now on the node belongs to this cluster in this epoch: stamp and check frames with
    /// them. A cluster id of 0 makes the node blank again.
    Stamp {
        /// The cluster.
        cluster_id: u128,
        /// Its epoch.
        epoch: Epoch,
    },
    /// From now on the cluster consists of these nodes, by id; a place that is `None` belonged to
    /// one that was removed. Own place included. Their addresses can be parsed.
    Nodes(Vec<Option<NodeInfo>>),
    /// The node belongs to a new epoch of its cluster, or forgot what it was: it is somebody else
    /// from now on. All its links are to be closed, and made anew under this identity. Its data can
    /// be read as before until it holds the cluster's.
    Reborn {
        /// Who it is.
        identity: Identity,
    },
    /// The answer to an [`Input::Admin`]; once for each.
    AdminAnswer {
        /// Which.
        token: u64,
        /// The answer.
        answer: AdminAnswer,
    },
    /// The end that was asked for cannot be; the node goes on as before.
    EndRefused(ClusterError),
    /// The listener's end. Nothing comes out of the replica afterwards.
    Finished(Result<(), ClusterError>),
}

/// What a node knows of its cluster at this moment.
#[derive(Clone, Debug)]
pub struct Status {
    /// Where the node stands.
    pub phase: Phase,
    /// Its role in consensus.
    pub role: Role,
    /// Its term.
    pub term: Term,
    /// The leader it follows, if it knows one.
    pub leader: Option<NodeId>,
    /// Whether it and those it is connected to have a quorum and no veto.
    pub quorum: bool,
    /// Everyone configured.
    pub members: Vec<MemberStatus>,
    /// Reasons that keep `ready` from being true, and nodes whose disks take nothing for now.
    pub waiting_for: Vec<(NodeId, String)>,
    /// It holds the state as of its own term, has its rank, and can commit.
    pub ready: bool,
}

/// What a node knows of another (or itself).
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct MemberStatus {
    /// The node.
    pub node: NodeId,
    /// Its address, once an operator set it; else it is as the node list says.
    pub addr: Option<String>,
    /// Its rank by the roster: the one it should have.
    pub wanted_rank: u32,
    /// Its rank in the configuration in force; 0 if it is not in it.
    pub rank: u32,
    /// Whether the configuration holds it.
    pub joined: bool,
    /// Whether its link is up (always, for the node itself).
    pub connected: bool,
}

/// How much of the cluster's state has come to a node that waits for it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Headway {
    /// Images of which it got the first piece.
    pub images: u64,
    /// Pieces of images that it built in.
    pub pieces: u64,
    /// The newest transaction applied there, until the node has caught up: what others commit from
    /// then on brings it nothing that it waits for.
    pub applied: Index,
    /// Newer dictionaries to which it took its state over.
    pub dictionaries: u64,
}

impl Output {
    /// The shortest form of a send.
    pub(super) fn send(to: Identity, message: PeerMessage) -> Self {
        Self::Send { to, message }
    }
}

/// The moment nothing waits for.
pub(super) const NEVER: Ticks = Ticks::MAX;
