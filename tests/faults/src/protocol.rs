//! The messages between the conductor and a node process: one JSON object a line, commands on the
//! node's standard input, reports on its standard output. The clients' operations are not sent here
//! but written to files, which survive a killed process.

use std::path::PathBuf;

use serde::{Deserialize, Serialize};

/// A node process's configuration; the first line it reads.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Setup {
    /// This node's position in `addresses`.
    pub node: usize,
    /// Which process of this node: 0 for the first.
    pub life: usize,
    /// Addresses of all nodes.
    pub addresses: Vec<String>,
    /// How long open waits for the cluster, milliseconds.
    pub connect_timeout_ms: u64,
    /// How long a commit waits for its outcome, milliseconds.
    pub commit_limit_ms: u64,
    /// The folder for the clients' histories.
    pub directory: PathBuf,
    /// Ahead of the conductor's monotonic clock, nanoseconds: the offset of a time namespace.
    pub clock_ahead_ns: i64,
    /// The conductor's monotonic clock when it wrote this, nanoseconds.
    pub conductor_ns: u64,
    /// The planted flaw, if any.
    pub flaw: Option<Flaw>,
    /// Whether the node shares its database with a worker.
    pub has_worker: bool,
    /// The arbiter's address, if the nodes are a pair.
    pub arbiter: Option<String>,
    /// The node's data directory; none for a node in memory.
    pub folder: Option<PathBuf>,
}

/// A fault of the node itself, for the judges to find.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, clap::ValueEnum)]
#[serde(rename_all = "snake_case")]
pub enum Flaw {
    /// Answers reads from the state at hand as if they were fresh.
    StaleReads,
    /// Acknowledges every hundredth write without committing it.
    LostWrites,
    /// Runs transactions that should be serializable on a snapshot only.
    WriteSkew,
    /// Calls itself ready although it cannot commit.
    AlwaysReady,
}

/// The clients' workload.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct Work {
    /// One client for each, with a thread and a connection.
    pub loads: Vec<Load>,
    /// How long a client pauses after each operation, microseconds.
    pub pause_us: u64,
    /// How many registers and accounts there are.
    pub keys: u64,
    /// The seed of the clients' random choices.
    pub seed: u64,
    /// The data is in a SQLite file, and not in classes.
    pub sqlite: bool,
    /// Each node also has a probe for the [judge of health](crate::health).
    pub has_probe: bool,
}

/// Kinds of operations.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Load {
    /// Each client overwrites a record of its own, so there are no conflicts.
    Own,
    /// Reads, writes and compare-and-set of single registers, which must be linearizable.
    Registers,
    /// Transactions that read several lists and append to them, serializable.
    Serializable,
    /// The same under snapshot isolation, on the same lists.
    Snapshot,
    /// Transfers between accounts, and totals of all.
    Bank,
    /// Current reads, which wait for the cluster while the node has no lease.
    Current,
    /// Current reads under a lease only, so that a wrong lease meets a reader at once.
    Leased,
}

/// An operator's request to a node.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Errand {
    /// Add a node of rank 1 at this address.
    Add(String),
    /// Take a node out.
    Remove(u32),
    /// Give a node this rank.
    Rank(u32, u32),
    /// Let a node lead.
    Lead(u32),
    /// Form the cluster again from the node that is asked.
    Recover,
    /// The same by mistake, which must be refused.
    RecoverInVain,
}

/// From the conductor to a node.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(tag = "command", rename_all = "snake_case")]
pub enum Command {
    /// Insert the work's records. Answered by [`Report::Done`].
    Prepare(Work),
    /// Start the clients.
    Work(Work),
    /// Start the clients of the scenario of [current reads](crate::current).
    ReadCurrent,
    /// Answered by [`Report::Done`] once an operation that began after this command is
    /// acknowledged, and the probe has committed too.
    Progress,
    /// Read everything at the end, as one more client. Answered by [`Report::Done`].
    Audit {
        /// The lists that were ever used.
        lists: Vec<u64>,
    },
    /// Carry out an operator's request as soon as possible. Answered by [`Report::Done`].
    Operate(Errand),
    /// Begin a commit that fills several packets. Its outcome does not matter.
    CommitLarge,
    /// Let each sync take this much longer, in milliseconds.
    DelaySyncs {
        /// The delay.
        ms: u64,
    },
    /// Let the clients finish their operations, and start no more. Answered by [`Report::Done`].
    Rest,
    /// Wait until this log index is visible. Answered by [`Report::Reached`].
    Reach {
        /// The log index.
        index: u64,
    },
}

/// From a node to the conductor.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(tag = "report", rename_all = "snake_case")]
pub enum Report {
    /// The database is open and the node is a member.
    Ready,
    /// The node's view of the cluster, whenever it changes.
    Status {
        /// The leader it follows, if it knows one.
        leader: Option<usize>,
        /// Its term.
        term: u64,
    },
    /// The state of a node of a pair, at regular times.
    Pair(PairView),
    /// The command is done.
    Done {
        /// The newest visible log index.
        index: u64,
    },
    /// The requested log index is visible.
    Reached {
        /// The visible log index now.
        index: u64,
        /// The state hash there, in hexadecimal.
        state_hash: String,
    },
    /// The node cannot go on, and its process ends.
    Failed {
        /// Why.
        reason: String,
    },
}

/// What a node of a pair says of itself. Times are those of the monotonic clock.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct PairView {
    /// The status was read after this time.
    pub at_ns: u64,
    /// When the newest acknowledged commit of [`Load::Own`] began.
    pub committed_ns: u64,
    /// When the newest read of [`Load::Leased`] began.
    pub leased_ns: u64,
    /// Whether it is connected to the other node.
    pub is_linked: bool,
    /// How many nodes have a rank.
    pub voters: usize,
    /// How many nodes may fail; none without a quorum.
    pub can_lose: Option<u32>,
    /// The node that goes on alone.
    pub alone: Option<usize>,
    /// Whether the status names a problem with the arbiter.
    pub warns_of_arbiter: bool,
    /// How often this process was seen to go on alone.
    pub takeovers: usize,
}
