//! Basic types: node identity, term, log entry, message.

use std::fmt;
use std::sync::Arc;

/// Time as the driver counts it: milliseconds since any fixed moment, never going back.
pub type Ticks = u64;

/// A node: its position in the cluster's node list.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct NodeId(pub u32);

/// 128 random bits drawn when a node starts without state. A node that lost its state returns as
/// another member. As the same member it could vote twice in a term, or help to elect a leader that
/// lacks an entry which was committed with its acknowledgement.
#[derive(Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Incarnation(pub u128);

/// A participant: a node in one of its incarnations. Votes and acknowledgements count by identity.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Identity {
    /// The node.
    pub node: NodeId,
    /// The node's incarnation.
    pub incarnation: Incarnation,
}

/// A term: at most one leader each.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Term(pub u64);

/// The position of an entry in the log, from 1; 0 is "before the first". Never shown to users:
/// their *log index* counts transactions, and one entry can hold many.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct EntryIndex(pub u64);

/// The term and index of a log's last entry. A greater end belongs to a newer log.
pub type LogEnd = (Term, EntryIndex);

/// The bytes of a window, encoded once and shared by log, sends and apply.
pub type Payload = Arc<[u8]>;

/// One member of a configuration.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub struct Member {
    /// The member's identity.
    pub identity: Identity,
    /// Its weight in quorums; 0 makes it a learner.
    pub rank: u32,
}

/// The members and their ranks. While `next` is set (a joint configuration), a quorum must be a
/// quorum in each of the two halves.
///
/// Invariants: each half sorted by identity without repeats, total rank of each half at least 1.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct Config {
    /// The members now.
    pub current: Vec<Member>,
    /// The members after the pending joint change.
    pub next: Option<Vec<Member>>,
    /// The arbiter of a pair, or of the node that has gone on alone. Boxed, since every entry is as
    /// large as a configuration.
    pub arbiter: Option<Box<Arbitration>>,
}

/// One round of a pair with its arbiter, in a configuration or in the arbiter's register.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub struct Arbitration {
    /// Random bits that were drawn when the register was found empty. So a register that has lost
    /// its content is another one.
    pub register: u64,
    /// The position of the entry that began the round.
    pub generation: LogEnd,
    /// In the register: the node that may go on alone in this round. In a configuration: the node
    /// that is alone, or was until this round began.
    pub winner: Option<Identity>,
}

/// What an arbiter's register holds.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub struct Content {
    /// The round, which never goes back.
    pub round: Arbitration,
    /// The node that has made a tentative claim. That grants nothing, and any node may replace it.
    pub claimant: Option<NodeId>,
}

/// The content of an entry.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub enum Body {
    /// Nothing: a leader's first entry, which commits the entries left by earlier terms.
    Noop,
    /// Certified transactions.
    Window {
        /// The log index of the first transaction in it.
        first_index: u64,
        /// The number of transactions; their log indexes are consecutive.
        count: u32,
        /// Their bytes, opaque here.
        payload: Payload,
    },
    /// A configuration; in force on a node from the moment the entry is in its log.
    Config(Config),
}

/// One entry of the log.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct Entry {
    /// Its position in the log.
    pub index: EntryIndex,
    /// The term of the leader that made it.
    pub term: Term,
    /// Its content.
    pub body: Body,
}

/// The state besides the log that must survive a restart.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, Default)]
pub struct HardState {
    /// The newest term seen.
    pub term: Term,
    /// The candidate that got this node's vote in that term.
    pub vote: Option<Identity>,
}

/// A message between nodes. Every message carries its sender's term.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct Message {
    /// The sender's term; for pre-votes the term it would campaign in.
    pub term: Term,
    /// The content.
    pub body: MessageBody,
}

/// The kinds of messages.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub enum MessageBody {
    /// Would you vote for me in `term`? Changes nothing at the receiver.
    PreVote {
        /// The index of the sender's last entry.
        last: EntryIndex,
        /// The term of that entry.
        last_term: Term,
        /// True on leader transfer: the receiver need not wait for its leader to fall silent.
        transfer: bool,
    },
    /// Answer to [`MessageBody::PreVote`], with the proposed term if granted, else the sender's
    /// own.
    PreVoteAnswer {
        /// Whether the sender would vote for the candidate.
        granted: bool,
    },
    /// Vote for me.
    Vote {
        /// The index of the sender's last entry.
        last: EntryIndex,
        /// The term of that entry.
        last_term: Term,
        /// As in the pre-vote.
        transfer: bool,
    },
    /// Answer to [`MessageBody::Vote`].
    VoteAnswer {
        /// Whether the sender voted for the candidate.
        granted: bool,
    },
    /// Answer to a pre-vote or a vote, from a node that may have lost a newer log than the
    /// candidate's. A grant counts only if every member votes for the candidate.
    QualifiedAnswer {
        /// Whether it answers a pre-vote.
        pre_vote: bool,
        /// The answer by the log that the sender still has.
        granted: bool,
    },
    /// Entries, or a heartbeat without any.
    Append {
        /// The entry before the first of `entries`.
        previous: EntryIndex,
        /// Its term.
        previous_term: Term,
        /// The entries, dense from `previous + 1`.
        entries: Vec<Entry>,
        /// The leader's commit.
        commit: EntryIndex,
        /// The newest entry that is durable on the leader, for early commit.
        durable: EntryIndex,
        /// Echoed in the answer: tells the leader that a quorum answered after a given moment.
        round: u64,
    },
    /// Answer to [`MessageBody::Append`].
    AppendAnswer {
        /// Accepted: the last entry known to match the leader's log and durable here.
        /// Rejected: where the leader should try next (the sender's best guess of the last match).
        matched: EntryIndex,
        /// Rejected: the term at `matched` in the sender's log, to skip whole terms.
        /// Accepted: the same, except in a *receipt*. There it exceeds the message's term by the
        /// number of entries after `matched` that the sender holds in memory only. Leaders of
        /// earlier releases do not read this field of an accepted answer.
        matched_term: Term,
        /// Whether `previous` matched.
        accepted: bool,
        /// From the append.
        round: u64,
    },
    /// Campaign now, without waiting (leader transfer).
    TimeoutNow,
}

impl Identity {
    /// Names a node in an incarnation.
    pub const fn new(node: u32, incarnation: u128) -> Self {
        Self { node: NodeId(node), incarnation: Incarnation(incarnation) }
    }
}

impl MessageBody {
    /// Whether this is an append that only asks if the entries sent before it have arrived. It must
    /// not overtake them, or they would be sent again.
    pub fn is_question(&self) -> bool {
        let Self::Append { previous, entries, commit, durable, .. } = self else { return false };
        entries.is_empty() && previous.0 > 0 && commit.0 == 0 && durable.0 == 0
    }
}

impl EntryIndex {
    /// In the end of a log that was lost: any number of entries.
    pub const UNKNOWN: Self = Self(u64::MAX);

    /// The next index.
    pub const fn next(self) -> Self {
        Self(self.0 + 1)
    }
}

impl fmt::Debug for Incarnation {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:08x}", (self.0 >> 96) as u32)
    }
}

impl fmt::Debug for Identity {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}@{:?}", self.node.0, self.incarnation)
    }
}

impl fmt::Display for NodeId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}", self.0)
    }
}
