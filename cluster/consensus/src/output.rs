//! The inputs and outputs of the core: the whole interface between the rules and the driver.

use crate::quorum::ConfigError;
use crate::types::{
    Arbitration, Config, Entry, EntryIndex, HardState, Identity, LogEnd, Member, Message, Payload,
    Term, Ticks,
};

/// A node's role in its term.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum Role {
    /// Stores and acknowledges a leader's entries, or waits for a leader.
    Follower,
    /// Asks whether it could win an election, without disturbing other nodes.
    PreCandidate,
    /// Asks for votes.
    Candidate,
    /// Orders the log.
    Leader,
}

/// An event that the driver passes to the core.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub enum Input {
    /// Time has passed. Deadlines are absolute, so extra or late ticks only shift by their delay.
    Tick {
        /// Fresh random bits for the jitter of election deadlines.
        random: u64,
    },
    /// A message arrived; the driver vouches for the sender's identity and that it is meant for
    /// this node's present incarnation. The content is not trusted.
    Receive {
        /// The sender.
        from: Identity,
        /// The message.
        message: Message,
    },
    /// Put a window into the log. Answered at once by [`Output::Appended`] (no promise yet: only
    /// [`Output::Commit`] is one) or [`Output::ProposalRefused`].
    Propose {
        /// The log index of the window's first transaction; opaque here.
        first_index: u64,
        /// How many transactions it holds, at least 1.
        count: u32,
        /// Their bytes.
        payload: Payload,
    },
    /// Make these the members. The core decides whether one step is safe (total difference of
    /// ranks at most 1) or a joint configuration is needed, and leaves a joint one by itself once
    /// it is committed. Answered like [`Input::Propose`].
    ProposeConfig {
        /// All members, in any order.
        members: Vec<Member>,
    },
    /// Give a pair this arbiter, in a new generation, or take its arbiter away. Answered like
    /// [`Input::Propose`].
    ProposeArbiter {
        /// See [`Arbitration::register`].
        register: Option<u64>,
    },
    /// The arbiter's register holds this, and the driver wants this node to go on alone. Ignored
    /// unless [`crate::Core::has_won`].
    Won {
        /// The register's content.
        record: Arbitration,
    },
    /// All [`Output::Persist`] up to this sequence are durable. In memory mode the driver says so
    /// at once after each step.
    Persisted {
        /// The newest durable sequence.
        sequence: u64,
    },
    /// There is a working connection with this identity.
    PeerUp {
        /// The connected peer.
        peer: Identity,
    },
    /// The connection with this identity broke. If it is the leader, suspicion starts at once.
    PeerDown {
        /// The disconnected peer.
        peer: Identity,
    },
    /// Forget entries up to here, which the driver holds in an image or no longer needs. Never
    /// reaches beyond the committed and durable entries.
    Compact {
        /// The newest entry to forget.
        upto: EntryIndex,
    },
    /// The answer to [`Output::NeedEntries`].
    OldEntries {
        /// The follower.
        to: Identity,
        /// Forgotten entries without gaps, from the wanted one on; none if they cannot be had.
        entries: Vec<Entry>,
    },
    /// A follower confirmed that it installed an image; its appends continue after the image.
    ImageSent {
        /// The follower.
        to: Identity,
        /// The newest entry that the image covers.
        last: EntryIndex,
    },
    /// The driver installed an image of committed state: the log restarts after it, and commit
    /// moves to `last` without an [`Output::Commit`]. Ignored unless the image is ahead of commit.
    InstallImage {
        /// The newest entry that the image covers.
        last: EntryIndex,
        /// Its term.
        last_term: Term,
        /// The configuration as of `last`.
        config: Config,
    },
    /// Hand leadership to this member, as soon as its log is complete; given up after
    /// [`crate::Core::election_time`]. Ignored unless leader.
    TransferLeadership {
        /// The next leader.
        to: Identity,
    },
    /// The user's veto. While on, a leader steps down and the node does not campaign; it still
    /// stores, votes and acknowledges.
    Veto {
        /// Whether it is in force.
        on: bool,
    },
    /// The node's disk may have been restored from a copy, losing votes and entries that other
    /// nodes rely on. It enters `term` with its vote spent, and votes as if its log reached to
    /// `bound`. Only for a follower.
    Forgot {
        /// The end of the newest log that the node may have had.
        bound: LogEnd,
        /// The newest term in which it may have voted.
        term: Term,
    },
    /// Asks for the entry that a fresh read must wait for. Answered by [`Output::ReadReady`] once a
    /// quorum has confirmed this leader after the request, or by [`Output::ReadRefused`].
    ReadIndex {
        /// Chosen by the driver, repeated in the answer.
        token: u64,
    },
}

/// An action or a notice for the driver. Outputs must be carried out in order.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub enum Output {
    /// Make this durable, in this order: truncate, append, hard state (or all at once). Answer with
    /// [`Input::Persisted`]. A crash may leave any prefix of the sequences, at least up to the
    /// newest one answered.
    Persist {
        /// Counts from 1 without gaps in one run of a core.
        sequence: u64,
        /// The new hard state, when it changed.
        hard: Option<HardState>,
        /// Drop entries from here on.
        truncate_from: Option<EntryIndex>,
        /// First and last of the entries now in the log, to be appended. Read them with
        /// [`crate::Core::entries_from`].
        append: Option<(EntryIndex, EntryIndex)>,
    },
    /// Send a message. The protocol tolerates loss, delay and duplication.
    Send {
        /// The receiver.
        to: Identity,
        /// The message.
        message: Message,
        /// It may leave only once [`Input::Persisted`] reached this sequence (0: at once).
        after: u64,
    },
    /// Entries up to here are committed: they can be applied, in order.
    Commit {
        /// The newest of them.
        upto: EntryIndex,
        /// Whether this follower proved the commit itself, before the leader announced it.
        early: bool,
    },
    /// Answer to a proposal: it has this index, as long as the term lasts.
    Appended {
        /// The index of the new entry.
        index: EntryIndex,
        /// The leader's term.
        term: Term,
    },
    /// Answer to a proposal: it did not enter the log, here or anywhere.
    ProposalRefused {
        /// Why.
        reason: Refusal,
    },
    /// The role, the term or its known leader changed. Last of the outputs of its step.
    Role {
        /// This node's role.
        role: Role,
        /// The current term.
        term: Term,
        /// The leader of the term, if known.
        leader: Option<Identity>,
    },
    /// Entries from here on were removed from the log; none of them was committed.
    Truncated {
        /// The first removed entry.
        from: EntryIndex,
    },
    /// The leader has committed another entry than this node has. That takes disks that lost
    /// promises. The append was dropped, and the driver must stop the node: it may hold the only
    /// copy of committed entries.
    Contradicted {
        /// The leader.
        by: Identity,
        /// The logs differ here, and may differ earlier.
        at: EntryIndex,
    },
    /// The newest configuration in the log changed, by an append, a truncation or an image. It is
    /// in force from now on, committed or not.
    ConfigInForce {
        /// The entry that holds it, or the end of the image it came with.
        index: EntryIndex,
        /// The configuration.
        config: Config,
    },
    /// This follower needs entries that are forgotten here: read some of them again, and answer
    /// with [`Input::OldEntries`]. Only after [`crate::Core::ask_for_old_entries`].
    NeedEntries {
        /// The follower.
        to: Identity,
        /// The first of them.
        from: EntryIndex,
        /// They do not continue the entries of the last answer.
        is_first: bool,
    },
    /// This follower needs entries that are forgotten here: send it an image, then report
    /// [`Input::ImageSent`]. Repeated only after that, or when the peer went down or up.
    NeedImage {
        /// The follower.
        to: Identity,
    },
    /// This node was leader and is no longer.
    SteppedDown {
        /// Why.
        reason: StepDown,
    },
    /// A read that waits until `index` is applied sees everything committed before it was asked.
    ReadReady {
        /// From the input.
        token: u64,
        /// Apply up to here first.
        index: EntryIndex,
    },
    /// This node cannot vouch for the freshness of a read.
    ReadRefused {
        /// From the input.
        token: u64,
        /// Why.
        reason: Refusal,
    },
}

/// Why a proposal did not enter the log. Nothing of it will ever be committed.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
#[non_exhaustive]
pub enum Refusal {
    /// This node does not lead; try the named one, if any.
    NotLeader {
        /// The leader, when known.
        leader: Option<Identity>,
    },
    /// The user's veto is on at this node.
    Vetoed,
    /// The previous change of members is not finished; try again when it is committed.
    ConfigPending,
    /// The leader has not yet committed an entry of its own term; try again shortly.
    NotReady,
    /// Leadership is being handed over; try again at the next leader.
    Transferring,
    /// The members form no valid configuration, or the one already in force.
    InvalidConfig(ConfigError),
    /// The window is empty or its indexes overflow.
    InvalidWindow,
    /// The payload is larger than `Settings::max_entry_bytes`, or the log's indexes are used up.
    TooLarge,
}

impl std::fmt::Display for Refusal {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        match self {
            Self::NotLeader { leader: Some(leader) } => {
                write!(f, "not logged: the leader is node {}", leader.node)
            }
            Self::NotLeader { leader: None } => {
                write!(f, "not logged: no leader is known")
            }
            Self::Vetoed => write!(f, "not logged: the quorum callback forbids commits"),
            Self::ConfigPending => write!(f, "a change of members is pending; retry after it"),
            Self::NotReady => write!(f, "the new leader is not ready yet; retry shortly"),
            Self::Transferring => write!(f, "a leadership transfer is in progress; retry shortly"),
            Self::InvalidConfig(error) => write!(f, "members refused: {error}"),
            Self::InvalidWindow => write!(f, "the batch is empty or its indexes overflow"),
            Self::TooLarge => write!(f, "the batch is larger than the limit; split it"),
        }
    }
}

/// Why a leader stopped leading.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
#[non_exhaustive]
pub enum StepDown {
    /// Another node is in a higher term.
    HigherTerm,
    /// It no longer hears from, or is connected with, a quorum.
    LostQuorum,
    /// The user's veto.
    Vetoed,
    /// It is not a ranked member of the configuration it has committed.
    NoRank,
    /// Its disk has stored nothing for a long time, while other nodes have committed without it.
    NotStored,
}

/// A leader's view of a follower.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub struct PeerProgress {
    /// The newest entry known to match and to be durable there.
    pub matched: EntryIndex,
    /// The newest entry known to have arrived there, stored or not.
    pub held: EntryIndex,
    /// The next entry to send.
    pub next: EntryIndex,
    /// Whether it waits for an image.
    pub needs_image: bool,
    /// When it last answered in this term.
    pub last_heard: Ticks,
}
