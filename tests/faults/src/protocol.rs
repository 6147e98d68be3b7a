//! The fault tests' part of the messages between the conductor and a process. The clients'
//! operations are not sent here but written to files, which survive a killed process.

use std::path::PathBuf;

use serde::{Deserialize, Serialize};

/// A process's configuration.
pub type Setup = quorate_harness::protocol::Setup<Life>;

/// The clients' part of a [`Setup`].
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct Life {
    /// Which process of this node: 0 for the first.
    pub life: usize,
    /// The folder for the clients' histories.
    pub directory: PathBuf,
    /// Ahead of the conductor's monotonic clock, nanoseconds: the offset of a time namespace.
    pub clock_ahead_ns: i64,
    /// The conductor's monotonic clock when it wrote this, nanoseconds.
    pub conductor_ns: u64,
    /// The planted flaw, if any.
    pub flaw: Option<Flaw>,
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

/// A command for a node's clients.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub enum Order {
    /// Insert the work's records. Answered by the newest visible log index, as all orders are.
    Prepare(Work),
    /// Start the clients.
    Work(Work),
    /// Start the clients of the scenario of [current reads](crate::current).
    ReadCurrent,
    /// Wait until an operation that began after this command is acknowledged, and the probe has
    /// committed too.
    Progress,
    /// Read everything at the end, as one more client. These lists were ever used.
    Audit(Vec<u64>),
    /// Begin a commit that fills several packets. Its outcome does not matter.
    CommitLarge,
    /// Let the clients finish their operations, and start no more.
    Rest,
}

/// A node's view of the cluster. The node reports each change by itself, because a node that is
/// stopped or waits for progress cannot be asked.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct View {
    /// The leader it follows, if it knows one.
    pub leader: Option<usize>,
    /// Its term.
    pub term: u64,
    /// All zero, unless the node is one of a pair.
    pub pair: PairView,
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
