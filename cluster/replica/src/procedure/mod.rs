//! Procedures: functions that the application registers by name on every node, and the leader runs.
//!
//! A call travels to the leader instead of a write set. There all waiting calls run one after
//! another as one batch, on the newest state. The batch is certified and logged as one transaction,
//! together with each call's answer. So calls do not conflict with each other, and callers need not
//! retry: the leader runs a batch again after a conflict, before it answers.
//!
//! Nodes apply the writes and never run the code: a procedure may read clocks and files, and need
//! not be the same on all nodes. It runs on the leader, on the thread of its queue.
//!
//! A procedure must not wait for another call, which may need the same thread, or run for long,
//! since its queue waits behind it. A procedure that never returns stops its queue while its node
//! leads, and nothing else: commits and other queues go on.

mod batch;
mod hindrance;
mod limits;
mod overruns;
mod queues;

use std::cell::Cell;
use std::fmt;
use std::time::Duration;

use quorate_engine::released_texts::Cause;
use quorate_engine::{CommitError, Error, Index, Transaction, TransactionId};

pub use batch::{BatchContext, CallBatch, Clock, RanBatch};
pub use hindrance::Hindrances;
pub use queues::{Procedures, QueueOptions};

pub use batch::Call;
pub use limits::{Budget, Permit, at_most};
pub use queues::QueueId;

/// The most bytes of a call's arguments, and of its answer, unless [`CallOptions::max_bytes`] sets
/// another limit.
pub const CALL_BYTES_MAX: usize = 1 << 20;

/// The highest limit that [`CallOptions::max_bytes`] can set.
pub const CALL_BYTES_CEILING: usize = 32 << 20;

/// How long a procedure may run unless its caller sets another limit.
pub const RUN_LIMIT: Duration = Duration::from_secs(1);

/// A procedure: reads and writes replicated classes in the given transaction, and returns bytes. If
/// it fails or panics, its writes are undone.
pub type Procedure =
    dyn Fn(&Transaction<'_>, &[u8], &CallContext<'_>) -> Result<Vec<u8>, Error> + Send + Sync;

/// The facts that a procedure gets besides its arguments.
pub struct CallContext<'a> {
    time_ms: u64,
    id: TransactionId,
    batch: BatchContext,
    began: Cell<Duration>,
    limit: Duration,
    elapsed: &'a dyn Fn() -> Duration,
    hindrances: &'a Hindrances,
}

impl CallContext<'_> {
    /// Milliseconds since the Unix epoch, by the clocks of a quorum. Unless an operator resets it,
    /// it is never less than the time of an earlier call of the same queue, or of any call whose
    /// writes this call can see, whichever node led then. All calls of one batch get the same time.
    pub fn time_ms(&self) -> u64 {
        self.time_ms
    }

    /// How often the cluster was recovered by `Cluster::recover`; 0 for
    /// a standalone database. A new epoch may lack calls that an older epoch acknowledged.
    pub fn epoch(&self) -> u64 {
        self.batch.epoch
    }

    /// The term of the leader that runs the call; 0 for a standalone database. Within an epoch it
    /// grows with each election, and the writes of a run are logged in this term or not at all.
    pub fn term(&self) -> u64 {
        self.batch.term
    }

    /// The call's id, which stays the same if the call is run again.
    pub fn id(&self) -> TransactionId {
        self.id
    }

    /// True once the time limit is over. The call's work will be discarded, so it should return.
    pub fn expired(&self) -> bool {
        (self.elapsed)().saturating_sub(self.began.get()) > self.limit
    }

    /// Counts the time limit from now. A binding calls this once it has its interpreter, so that
    /// the wait for it does not count against the procedure.
    #[doc(hidden)]
    pub fn restart_limit(&self) {
        self.began.set((self.elapsed)());
    }

    /// The place to report that something outside of the procedures holds them up.
    pub fn hindrances(&self) -> &Hindrances {
        self.hindrances
    }
}

impl fmt::Debug for CallContext<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { time_ms, id, limit, .. } = self;
        f.debug_struct("CallContext")
            .field("time_ms", time_ms)
            .field("id", id)
            .field("limit", limit)
            .finish_non_exhaustive()
    }
}

/// How long a call may take.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct CallOptions {
    /// How long the caller waits for the outcome; default none: as long as a commit may take. A
    /// standalone database never waits, so it has no use for this.
    pub limit: Option<Duration>,
    /// How long the procedure itself may run; default [`RUN_LIMIT`].
    pub run_limit: Option<Duration>,
    /// The most bytes of the arguments, and of the answer; default [`CALL_BYTES_MAX`].
    pub max_bytes: Option<usize>,
}

impl CallOptions {
    /// The same options with a limit for the outcome.
    #[must_use]
    pub fn limit(mut self, limit: Duration) -> Self {
        self.limit = Some(limit);
        self
    }

    /// The same options with a limit for the procedure.
    #[must_use]
    pub fn run_limit(mut self, limit: Duration) -> Self {
        self.run_limit = Some(limit);
        self
    }

    /// The same options with a limit for arguments and answer. A number above
    /// [`CALL_BYTES_CEILING`] counts as that. A leader of the first release keeps to
    /// [`CALL_BYTES_MAX`]: a larger call ends with [`CallError::TooLarge`] there.
    #[must_use]
    pub fn max_bytes(mut self, bytes: usize) -> Self {
        self.max_bytes = Some(bytes);
        self
    }

    pub(crate) fn run_limit_ms(&self) -> u32 {
        let limit = self.run_limit.unwrap_or(RUN_LIMIT).as_millis();
        u32::try_from(limit).unwrap_or(u32::MAX).max(1)
    }
}

/// How a call has ended.
pub type Called = Result<CallResult, CallError>;

/// A call that is done.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct CallResult {
    /// The procedure's answer.
    pub bytes: Vec<u8>,
    /// The log index of the call; calls of one batch share it. A transaction that begins on this
    /// node from now on sees the call's writes.
    pub index: Index,
}

/// Why a call was not done.
///
/// Unless it says otherwise, nothing of the call is in the database, now or later.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum CallError {
    /// The procedure returned an error.
    #[error("the procedure failed: {message}; nothing was written")]
    Failed {
        /// The error's text.
        message: String,
    },
    /// The procedure panicked.
    #[error("the procedure panicked: {message}; nothing was written")]
    Panicked {
        /// The panic's message.
        message: String,
    },
    /// The leader has no procedure of this name.
    #[error("call not run: the leader has no procedure {name:?}. Register it on every node")]
    UnknownProcedure {
        /// The name.
        name: String,
    },
    /// The procedure ran for too long.
    #[error(
        "call not committed: the procedure ran for more than {limit_ms} ms. Do less work per call, \
         or raise CallOptions::run_limit"
    )]
    TimedOut {
        /// Its limit.
        limit_ms: u32,
    },
    /// The arguments, the answer, or the write set is too large.
    #[error(
        "call not committed: {} is {bytes} bytes, over the limit of {limit_bytes}",
        part_name(what)
    )]
    TooLarge {
        /// The part that is too large.
        what: &'static str,
        /// Its size, bytes.
        bytes: u64,
        /// The limit, bytes.
        limit_bytes: u64,
    },
    /// The leader gave up, since the call conflicted with other transactions each time it ran.
    #[error("call not committed: it repeatedly conflicted with other transactions. Retry the call")]
    Conflict,
    /// A request for the call's outcome fenced it; or it failed, and this node learned of that from
    /// a state snapshot, which does not hold the reason.
    #[error("call {0} was not committed: it was withdrawn, or failed for an unknown reason")]
    NotDone(TransactionId),
    /// The call is done, but its answer is lost: this node learned of it from a state snapshot, or
    /// this guest lost its node meanwhile.
    #[error(
        "the call committed at index {index} and is visible here, but its answer was lost. Do not \
         call it again: read the records that it wrote"
    )]
    ResultLost {
        /// The call's log index.
        index: Index,
    },
    /// The outcome was not known in time. The call may still succeed.
    #[error(
        "the outcome of call {0} is not known: the other nodes did not answer in time. It may have \
         committed or may still commit. Look up its outcome by its id before calling again"
    )]
    InDoubt(TransactionId),
    /// Nothing can be logged now.
    #[error("{}: {reason}", outcome_of(reason))]
    NoQuorum {
        /// Why, for people.
        reason: String,
    },
    /// The commit of the call's writes was refused for another reason.
    #[error(transparent)]
    Commit(CommitError),
    /// A standalone database could not begin or end the call's transaction; or a guest is
    /// read-only, or its node runs a release that accepts no calls from guests.
    #[error("{message}")]
    Refused {
        /// Why.
        message: String,
    },
    /// The node was stopped.
    #[error("call not run: the node is stopped. Call another node")]
    Stopped,
    /// No thread runs the event loop.
    #[error("the event loop is not running. Call spawn_listener(), or listen() in a thread, first")]
    NotListening,
    /// Too many calls of `call_async`, or too many bytes of arguments, are in progress on this
    /// node.
    #[error(
        "call not run: {calls} calls with {bytes} bytes of arguments are already in progress. \
         Retry when some have finished"
    )]
    Busy {
        /// How many calls.
        calls: u64,
        /// The size of their arguments, bytes.
        bytes: u64,
    },
}

/// Counts a call of a node as a commit is counted. A standalone database counts the call's
/// transaction.
pub fn count_call(engine: &quorate_engine::Database, error: Option<&CallError>) {
    use quorate_engine::Counted;
    engine.count_call(match error {
        None | Some(CallError::ResultLost { .. }) => Counted::Commit,
        // The first is the application's own rollback, and the second only tells a caller to wait.
        Some(CallError::Failed { .. } | CallError::Busy { .. }) => return,
        Some(CallError::Conflict) => Counted::Conflict,
        Some(_) => Counted::Failure,
    });
}

impl From<CommitError> for CallError {
    fn from(error: CommitError) -> Self {
        match error {
            CommitError::Conflict | CommitError::SnapshotTooOld { .. } => Self::Conflict,
            CommitError::InDoubt(id) => Self::InDoubt(id),
            CommitError::Fenced(id) => Self::NotDone(id),
            CommitError::NoQuorum { reason } => Self::NoQuorum { reason },
            CommitError::Stopped => Self::Stopped,
            CommitError::NotListening => Self::NotListening,
            CommitError::TooLarge { bytes, limit_bytes } => {
                Self::TooLarge { what: WRITES, bytes, limit_bytes }
            }
            error => Self::Commit(error),
        }
    }
}

/// The arguments, as [`CallError::TooLarge`] names them.
pub const ARGUMENTS: &str = "what is given to the procedure";
/// The answer, as [`CallError::TooLarge`] names it.
pub const ANSWER: &str = "the answer";
pub(crate) const WRITES: &str = "what was written";

/// The parts of a call that can be too large, by their number in messages and in the log.
pub const PARTS: [&str; 3] = [ARGUMENTS, ANSWER, WRITES];

fn outcome_of(reason: &str) -> &'static str {
    if Cause::of(reason) == Cause::Unanswered { "outcome unknown" } else { "call not committed" }
}

/// A part's name in a message. The constants are values of a public field, so they cannot change.
fn part_name(what: &str) -> &str {
    match what {
        ARGUMENTS => "the input",
        WRITES => "the write set",
        other => other,
    }
}

/// A call as it is sent to the leader.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct CallRequest {
    /// Sequences of its origin below this are settled.
    pub low_water: u64,
    /// How long the procedure may run.
    pub run_limit_ms: u32,
    /// The procedure's name, followed by the size limit unless that is the default.
    pub name: String,
    /// Its arguments.
    pub args: Vec<u8>,
}

/// A call's answer; part of the log.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum CallAnswer {
    /// The call succeeded, with this answer.
    Done(Vec<u8>),
    /// The call failed, and will never succeed under its id.
    Failed(CallError),
}

impl CallAnswer {
    /// True if the call's writes are part of the batch.
    pub fn is_done(&self) -> bool {
        matches!(self, Self::Done(_))
    }

    fn bytes(&self) -> usize {
        match self {
            Self::Done(bytes) => bytes.len(),
            Self::Failed(_) => 0, // bounded
        }
    }
}
