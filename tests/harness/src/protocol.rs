//! The messages between the conductor and a process, as JSON, one a line: the [`Setup`] and then
//! [`Command`]s on its standard input, and [`Report`]s on its standard output.
//! It knows no workload.

use std::path::PathBuf;
use std::time::Duration;

use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use serde_json::Value;

/// Data that can be part of a line.
pub trait Message: Clone + Send + Serialize + DeserializeOwned + 'static {}

impl<T: Clone + Send + Serialize + DeserializeOwned + 'static> Message for T {}

/// A key for encryption, as the byte of which it consists.
pub type KeyByte = u8;

/// What a process opens. A parameter that is `None` keeps the product's default.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct Setup<W> {
    /// Its number among the processes; a node's position in `addresses`.
    pub number: usize,
    /// Its part in the cluster.
    pub role: Role,
    /// The node that a guest visits first, or that a worker attaches to.
    pub host: usize,
    /// The addresses of all nodes.
    pub addresses: Vec<String>,
    /// Where a node listens, if the others reach it through a relay.
    pub listen: Option<String>,
    /// The arbiter's address, if the nodes are a pair.
    pub arbiter: Option<String>,
    /// Whether addresses beyond loopback are allowed without TLS.
    pub is_insecure: bool,
    /// The data directory; none for a database in memory.
    pub folder: Option<PathBuf>,
    /// The sync interval; without it, each commit is synced before its acknowledgement.
    pub sync_every_ms: Option<u64>,
    /// How far the log grows between two checkpoints.
    pub checkpoint_bytes: Option<u64>,
    /// The key of the data directory.
    pub key: Option<KeyByte>,
    /// Its former key.
    pub former_key: Option<KeyByte>,
    /// The memory limit.
    pub segment_bytes: u64,
    /// Where nodes and workers meet. With it, a node shares its database.
    pub share_folder: Option<PathBuf>,
    /// How long a node waits for the others at its start, and a worker for its node.
    pub connect_timeout_ms: Option<u64>,
    /// The pause between two attempts to connect.
    pub connect_interval_ms: Option<u64>,
    /// The election timeout, and the interval of heartbeats.
    pub election_ms: Option<(u64, u64)>,
    /// How long a commit waits for its outcome.
    pub commit_limit_ms: Option<u64>,
    /// The file that the process appends its log to. Without one it logs nothing, and any text on
    /// its standard error is a failure.
    pub log: Option<PathBuf>,
    /// The workload's own parameters.
    pub workload: W,
}

/// A process's part in the cluster.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub enum Role {
    /// A database without a cluster.
    Standalone,
    /// A member of the cluster.
    #[default]
    Node,
    /// A guest of the host.
    Guest,
    /// A worker of the host.
    Worker,
    /// The arbiter of a pair. It has no database, and takes no commands.
    Arbiter,
}

/// From the conductor to a process, which carries out one after another.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub enum Command<C> {
    /// Answered by a [`Status`].
    Status,
    /// Delay each sync by this many milliseconds, also the syncs that wait already.
    DelaySyncs(u64),
    /// Wait until this log index is visible. Answered by a [`State`].
    Reach(u64),
    /// Carry out an operator's request. Refusals that changed nothing are retried for this long.
    Operate(Request, Duration),
    /// A command of the workload.
    Workload(C),
}

impl<C> From<C> for Command<C> {
    fn from(command: C) -> Self {
        Command::Workload(command)
    }
}

/// The line that carries a command.
#[derive(Serialize, Deserialize)]
pub(crate) struct Call<C> {
    pub(crate) command: Command<C>,
    /// Without an answer, an error of the command ends the process.
    pub(crate) wants_answer: bool,
}

/// An operator's request to a node.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub enum Request {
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

/// From a process to the conductor.
#[derive(Debug, Serialize, Deserialize)]
pub enum Report<E> {
    /// The database is open, and the workload has started.
    Opened,
    /// The answer to the oldest command that wants one: its value, or the text of its error.
    Answer(Result<Value, String>),
    /// Something happened that no fault explains.
    Failed(String),
    /// A report of the workload, at any time.
    Event(E),
}

/// A node's view of its cluster.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Status {
    /// Its term.
    pub term: u64,
    /// The leader that it follows, if it knows one.
    pub leader: Option<usize>,
    /// Whether all nodes vote, are connected and report their health, and nothing is wrong.
    pub is_sound: bool,
    /// The nodes whose disks the status names as a problem.
    pub bad_disks: Vec<usize>,
    /// The state snapshots that it has sent.
    pub images_sent: u64,
    /// The state snapshots that it has installed.
    pub images_installed: u64,
}

/// A database at one log index.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct State {
    /// The log index.
    pub index: u64,
    /// The state hash, in hexadecimal.
    pub hash: String,
    /// The result of [`Workload::survey`](crate::Workload::survey).
    pub survey: Value,
}
