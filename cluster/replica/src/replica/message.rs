//! The messages that nodes exchange after the handshake.

use std::sync::Arc;

use quorate_consensus::{
    Config, EntryIndex, Identity, Member as ConfigMember, Message, MessageBody, NodeId, Payload,
    Term,
};
use quorate_engine::{Index, TransactionId};

use super::holders::Holders;
use super::lineage::Lineage;
use super::member_list::{MemberList, MemberListChange, MemberListError};
use super::rollback::DiskReport;
use crate::epoch::Epoch;
use crate::procedure::CallRequest;
use crate::shortfall::Shortfall;

/// A message between two nodes.
#[derive(Clone, Debug, PartialEq)]
pub enum PeerMessage {
    /// Consensus.
    Core(Message),
    /// The sender's cluster, if any; sent when a link comes up and on every change.
    Standing(Standing),
    /// Forming, step one: promise to start this cluster and no other.
    Form(Genesis),
    /// The promise asked for by [`PeerMessage::Form`].
    Promised {
        /// The cluster promised.
        cluster_id: u128,
    },
    /// The promise is refused, and waiting will not help.
    Declined {
        /// Why.
        reason: DeclineReason,
    },
    /// The sender asks to be admitted: it wants the state or its rank, or it cancels its `Leave`.
    ///
    /// It carries no identity or rank. The link's handshake names the sender and the configuration
    /// has its rank, and the sender's own claims could contradict them.
    Join {
        /// The newest entry as of which the sender knows that it is out of the configuration; 0 if
        /// it knows of none.
        out_as_of: EntryIndex,
    },
    /// The sender asks to be taken out of the configuration.
    Leave,
    /// The leader refuses a [`PeerMessage::Leave`]. Sent only to peers that understand it.
    Stay(Shortfall),
    /// The receiver is out of the configuration as of this committed entry. If it did not ask to
    /// leave, it may ask to be admitted again. The receiver ignores this if a later entry of its
    /// log has it in the configuration.
    Left {
        /// The entry.
        entry: EntryIndex,
        /// Its term.
        term: Term,
    },
    /// The receiver was taken out of the cluster's member list.
    Removed,
    /// The sender's operator asks for a transfer of leadership.
    Transfer {
        /// The node that is to lead.
        to: NodeId,
    },
    /// The leader is busy with a large item, and requests wait for it. Or a follower is still
    /// receiving or working off its entries. Repeated while that lasts.
    Working,
    /// Certify this and put it into the log.
    Submit {
        /// The term in which the sender believes the receiver leads. A leader of another term
        /// refuses the request.
        term: Term,
        /// Identifies the request in the answer.
        id: TransactionId,
        /// The number of this copy of the request, from 1.
        copy: u32,
        /// The request.
        request: Request,
    },
    /// The request was not logged, and neither this copy nor an earlier one ever will be.
    Refused {
        /// Which request.
        id: TransactionId,
        /// The newest copy that had arrived by then.
        copy: u32,
        /// The term of the copy that is refused.
        term: Term,
        /// Why.
        reason: RefusalReason,
    },
    /// A piece of an image (state transfer).
    Image(ImagePiece),
    /// Asks the receiver of an image how many pieces it holds.
    AskImage {
        /// Which image.
        image: ImageId,
    },
    /// The sender holds this much of an image; more may be sent.
    Received {
        /// Which image.
        image: ImageId,
        /// How many pieces it holds, counted from the first.
        pieces: u64,
    },
    /// The sender installed the image that ends at this entry.
    Installed {
        /// The image's last entry.
        last: EntryIndex,
    },
    /// The sender saw the end of the cluster in its log (orderly stop).
    Goodbye,
    /// Asks the leader how far the sender must apply to see everything acknowledged so far. Other
    /// nodes do not answer.
    AskRead {
        /// Identifies the query; greater than the sender's earlier tokens.
        token: u64,
    },
    /// Asks the receiver to report every advance of its applied log index, until it reaches this
    /// one.
    AskApplied {
        /// The log index.
        index: Index,
    },
    /// The sender has applied and published everything up to here.
    Applied {
        /// The log index.
        index: Index,
    },
    /// A digest of the sender's state after it applied this entry. See
    /// [`DIGEST_INTERVAL`](super::DIGEST_INTERVAL).
    Digest {
        /// The entry's epoch; the same number may mean another entry in another epoch.
        epoch: Epoch,
        /// The entry.
        entry: EntryIndex,
        /// Covers the records, counters and member list after the entry, and the entry's term.
        digest: u128,
    },
    /// Asks whether the sender ever had more than its disk has now. See [`Trust`](super::Trust).
    AskDisk,
    /// The answer to [`PeerMessage::AskDisk`], or an unsolicited notice that the receiver had more.
    Disk(DiskReport),
    /// Everything up to this entry is committed and stored at the sender: on its disk, or wherever
    /// else it keeps its log.
    Holds {
        /// The entry.
        entry: EntryIndex,
    },
    /// Answers a pre-vote: the sender has no state and no disk, so the log of its node's earlier
    /// incarnation is gone. Sent only to peers that understand it.
    Diskless,
    /// The sender's disk currently refuses writes, for this reason; `None` when it works again.
    /// Sent only to peers that understand it: see [`READS_DISKS`](crate::wire::READS_DISKS).
    DiskTrouble(Option<String>),
    /// The sender knows no leader, and has these ranks. Sent only to peers that understand it.
    Ranks {
        /// The last entry of the sender's log.
        last: EntryIndex,
        /// Its term.
        term: Term,
        /// The configuration as of that entry.
        config: Config,
    },
    /// How fit the sender is to lead. Sent only to peers that understand it.
    Fitness(Fitness),
    /// Asks for the receiver's wall clock. Sent only to peers that understand it.
    AskClock {
        /// The sender's ticks, which the answer repeats.
        asked_at: u64,
    },
    /// The answer to [`PeerMessage::AskClock`].
    Clock {
        /// As in the question.
        asked_at: u64,
        /// Nanoseconds since the Unix epoch.
        unix_ns: i64,
    },
    /// The answer to [`PeerMessage::AskRead`], confirmed by a quorum after it was asked.
    ReadIndex {
        /// The token of the query.
        token: u64,
        /// The reader must apply up to this entry, or ...
        index: EntryIndex,
        /// ... up to any entry of a later term than this one.
        term: Term,
    },
    /// About read leases. Sent only to peers that understand it.
    Lease(LeaseMessage),
    /// The sender's view of its arbiter. Sent only to peers that understand it.
    Pair(PairReport),
    /// The leader shall take the vote of a node whose certificate is about to be revoked. Sent only
    /// to peers that understand it.
    Demote {
        /// That node, which may be the receiver.
        node: NodeId,
    },
    /// Asks the leader whether the requests before this message have arrived. Sent only to peers
    /// that understand it.
    AskReceipt,
    /// They have, or a long one is still arriving, and the leader's log is not stalled.
    Receipt,
    /// A long entry for the receiver has yet to leave the leader. Sent as `AskReceipt` is.
    Encoding,
    /// How slow the sender's machine is; repeated. Sent only to peers that understand it.
    Slowness(SlownessReport),
}

/// A member's measurements of its own machine.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct SlownessReport {
    /// The mean time of an fsync that commits wait for, in the slowest recent period.
    pub sync_ms: u32,
    /// The same for its process's pauses; 0 unless they take much of its time.
    pub pause_ms: u32,
    /// A write of its log is overdue.
    pub is_disk_hung: bool,
    /// It has handed over for slowness, so no leader shall do that for this much longer.
    pub quiet_ms: u32,
}

/// What one node of a pair tells the other.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct PairReport {
    /// The sender has an arbiter.
    pub is_set: bool,
    /// The identity of the register that it has read there.
    pub register: Option<u64>,
    /// Its disk stores nothing, so the pair commits only if the receiver goes on alone.
    pub is_stuck: bool,
}

/// A message about read leases.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum LeaseMessage {
    /// A [`PeerMessage::AskRead`] that also asks for a lease, or renews it.
    Ask {
        /// Identifies the query.
        token: u64,
        /// The sender's process; see [`Holder`](super::Holder).
        run: u32,
    },
    /// A [`PeerMessage::ReadIndex`] that also renews the lease.
    Renewed {
        /// The token of the query.
        token: u64,
        /// The reader must apply up to this entry, or ...
        index: EntryIndex,
        /// ... up to any entry of a later term than this one.
        term: Term,
        /// The log index of the grant.
        grant: Index,
    },
    /// To the leader, from a holder or from a node that holds back answers.
    Report {
        /// The sender's process.
        run: u32,
        /// It has applied and published everything up to here.
        applied: Index,
        /// It wants to hear when that is covered.
        is_waiting: bool,
    },
    /// Every lease shows the commits up to here, so they may be acknowledged.
    Covered {
        /// The log index.
        index: Index,
    },
    /// The sender no longer reads under this grant, and never will again. From the leader to the
    /// holder it asks for that, which earlier releases ignore.
    Released {
        /// The log index of the grant.
        grant: Index,
    },
    /// To a new leader: how long ago the sender last followed an earlier one.
    Followed {
        /// The new leader's term.
        term: Term,
        /// The time since, ms.
        ago_ms: u64,
    },
}

/// A node's relation to a cluster.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Standing {
    /// It has no state and may promise to start a cluster.
    Blank,
    /// It holds the cluster's state in this epoch, which may still be the initial state.
    Member(Genesis, Epoch),
    /// It has no state yet, but has asked the cluster with this id for it.
    Joining {
        /// The cluster.
        cluster_id: u128,
    },
    /// It is blank, and this bears on the choice of the node that begins the cluster.
    Claiming(Claim),
}

/// How a blank node differs from an application that starts empty.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Claim {
    /// It holds a backup with which the cluster is to begin.
    Backup {
        /// The newest transaction in the backup.
        index: Index,
        /// The hash of its state.
        hash: u128,
    },
    /// It has no application, so the schemas of applications take precedence over its own.
    NoApplication {
        /// The digest of its dictionary.
        dictionary: u128,
    },
    /// It knows of an earlier state, so no cluster may begin without data.
    Lost,
}

impl Claim {
    /// The standing that a node of an earlier release is sent in its place.
    pub fn for_earlier_releases(self) -> Standing {
        match self {
            Self::Backup { .. } => Standing::Joining { cluster_id: 0 },
            Self::NoApplication { .. } | Self::Lost => Standing::Blank,
        }
    }
}

/// The facts by which nodes decide which of them should lead.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Fitness {
    /// The node is part of an application, which may register any procedure.
    pub has_program: bool,
    /// How many procedures it has registered.
    pub procedures: u32,
}

/// How a cluster began: its id and first members. Fixed for ever.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Genesis {
    /// 128 random bits.
    pub cluster_id: u128,
    /// The first members, in node order.
    pub members: Vec<ConfigMember>,
    /// Their addresses according to the node that formed the cluster; one for each member.
    pub addresses: Vec<String>,
    /// Digest of the dictionary with which all of them were opened.
    pub dictionary: u128,
}

/// The request in a [`PeerMessage::Submit`].
#[derive(Clone, Debug, PartialEq)]
pub enum Request {
    /// Commit a transaction: an encoded [`Submission`](quorate_engine::Submission).
    Transaction(Arc<[u8]>),
    /// Log that the sender has stopped.
    Stop,
    /// Log that the sender, which had stopped or was declared departed, is back with its state.
    Return,
    /// Change the member list, whatever quorum that leaves.
    Change {
        /// Sequences of the sender below this are settled.
        low_water: u64,
        /// The change.
        change: MemberListChange,
    },
    /// Change the member list if the working nodes remain a quorum. A leader that does not
    /// understand this is sent a [`Request::Change`].
    CheckedChange {
        /// Sequences of the sender below this are settled.
        low_water: u64,
        /// The change.
        change: MemberListChange,
    },
    /// Log that this transaction never commits, unless it has.
    Fence(TransactionId),
    /// Run a procedure, and log its writes.
    Call(Arc<CallRequest>),
    /// Change the schema to this dictionary, given in DDL, which is newer than the cluster's.
    SchemaChange(Arc<str>),
}

/// Why a node will not promise.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum DeclineReason {
    /// The node lists of the two nodes differ in length or in a rank.
    NodesDiffer {
        /// The first node the lists disagree about.
        node: NodeId,
    },
    /// The two nodes were opened with different dictionaries, and no cluster has one yet.
    OtherDictionary {
        /// Digest of the sender's dictionary.
        digest: u128,
    },
    /// The cluster does not list a node of that id: add it first.
    NotListed,
}

/// Why a request was not put into the log.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum RefusalReason {
    /// The receiver is not the leader of that term; try again at the leader.
    WrongTerm,
    /// Certification: something that the transaction depends on was written after its snapshot.
    /// Only leaders of the first release send this instead of `Lost` or `Reserved`.
    Conflict,
    /// A `Conflict` that names the winner: a retry on a snapshot that includes this log index does
    /// not lose to the same transaction again.
    Lost {
        /// The log index of the newest transaction that it lost to, or a later one.
        to: Index,
    },
    /// A `Conflict` with a reservation: the data was not written yet, but is reserved for a
    /// transaction that lost often.
    Reserved {
        /// The next log index, which that transaction may get.
        next: Index,
    },
    /// A `Conflict` at a hot record. A `Lost` for the same request follows when its turn begins.
    /// Only for a node that reads turns.
    Queued,
    /// Certification: the history does not reach back to its snapshot.
    SnapshotTooOld {
        /// The oldest snapshot that could still be certified.
        floor: u64,
    },
    /// It would exceed the segment's logical limit.
    SegmentFull {
        /// Bytes in use.
        used_bytes: u64,
        /// Additional bytes that the transaction needs.
        needed_bytes: u64,
        /// The limit.
        allowed_bytes: u64,
    },
    /// The bytes are not a submission.
    Malformed,
    /// The limit of remembered fences for the transaction's origin is reached.
    FencesFull,
    /// The member list cannot change like this.
    MemberList(MemberListError),
    /// The working nodes would be no quorum after this [`Request::CheckedChange`].
    Quorum(Shortfall),
    /// The leader's state differs from that of other members, and no quorum has the same.
    Disputed,
}

impl RefusalReason {
    /// The disks' reserves are only for remedies. It has a form that released nodes read, and that
    /// no memory limit gives.
    pub(super) const DISK_FULL: Self =
        Self::SegmentFull { used_bytes: 0, needed_bytes: 0, allowed_bytes: 0 };

    /// This reason as sent to a node of the first release, which knows fewer reasons.
    #[must_use]
    pub fn for_first_release(self) -> Self {
        match self {
            Self::Lost { .. } | Self::Reserved { .. } | Self::Queued => Self::Conflict,
            known => known,
        }
    }
}

/// A piece of an image.
#[derive(Clone, Debug, PartialEq)]
pub struct ImagePiece {
    /// The image it is a piece of.
    pub id: ImageId,
    /// Its place among the pieces, from 0.
    pub number: u64,
    /// The approximate size of all pieces together, bytes.
    pub total_bytes: u64,
    /// The image's metadata; in the first piece only.
    pub head: Option<Box<ImageHead>>,
    /// The piece.
    pub bytes: Payload,
}

/// Identifies an image. A greater id is newer: its leader has a later term, or began it later.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct ImageId {
    /// The term of the leader that sends it.
    pub term: Term,
    /// Which of that leader's images.
    pub number: u64,
    /// The last entry it contains.
    pub last: EntryIndex,
}

/// The part of an image that is not the engine's: the log position and the membership.
#[derive(Clone, Debug, PartialEq)]
pub struct ImageHead {
    /// The term of the image's last entry.
    pub last_term: Term,
    /// The configuration as of that entry.
    pub config: Config,
    /// The cluster's beginning.
    pub genesis: Genesis,
    /// The cluster's epoch.
    pub epoch: Epoch,
    /// The members with an orderly stop or a departure in the log up to that entry.
    pub stopped: Vec<Identity>,
    /// The member list as of that entry.
    pub member_list: MemberList,
    /// The newest time that was given to a procedure, ms since the Unix epoch.
    pub time_ms: u64,
    /// The schema of the data as of that entry.
    pub lineage: Lineage,
    /// The read leases in force as of that entry.
    pub holders: Holders,
}

/// The connections between two nodes. Bulk traffic never delays control messages, and state
/// transfer delays neither.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum Channel {
    /// Heartbeats, votes, acknowledgements, membership.
    Control,
    /// Windows, submissions.
    Bulk,
    /// Pieces of images.
    State,
}

impl Channel {
    /// All of them.
    pub const ALL: [Self; 3] = [Self::Control, Self::Bulk, Self::State];
}

impl PeerMessage {
    /// Whether this message reports how much of the leader's log a follower holds. A newer
    /// acknowledgement implies all older ones, so they may overtake each other and may also travel
    /// on [`Channel::Bulk`].
    pub const fn is_acknowledgement(&self) -> bool {
        matches!(
            self,
            Self::Core(Message { body: MessageBody::AppendAnswer { accepted: true, .. }, .. })
                | Self::Lease(LeaseMessage::Report { .. })
        )
    }

    /// Whether this message asks if the entries sent before it have arrived.
    pub fn is_question(&self) -> bool {
        matches!(self, Self::Core(message) if message.body.is_question())
    }

    /// The connection this message travels on.
    pub fn channel(&self) -> Channel {
        match self {
            PeerMessage::Core(Message { body: MessageBody::Append { entries, .. }, .. })
                if !entries.is_empty() || self.is_question() =>
            {
                Channel::Bulk
            }
            PeerMessage::Submit { .. } | PeerMessage::AskReceipt => Channel::Bulk,
            PeerMessage::Image(_) => Channel::State,
            _ => Channel::Control,
        }
    }
}
