//! The interface between transactions and the layer that orders them: a submission goes in, and a
//! ticket for its outcome comes back.
//!
//! Only the traits live here. A standalone database needs none of them (see `alone`); a cluster
//! implements them.

use std::sync::Arc;
use std::task::Waker;
use std::time::Duration;

use quorate_forks::tasks::Slot;

use crate::{Access, BeginError, CommitError, DecodedWriteSet, Index, Submission, TransactionId};

/// Orders the commits of replicated classes, in place of a standalone database's built-in order.
///
/// All methods are called from clients' threads, many at once.
pub trait CommitPath: Send + Sync + 'static {
    /// May a transaction begin? Called first in [`Connection::begin`](crate::Connection::begin).
    fn admit(&self, access: Access) -> Result<(), BeginError>;

    /// Submits a transaction. May block while the queue of commits is full, but not for the
    /// outcome, which the ticket reports. The commit continues if the ticket is dropped.
    ///
    /// # Errors
    ///
    /// Any [`CommitError`] that is known at once.
    fn submit(
        &self,
        submission: Submission,
        options: CommitOptions,
    ) -> Result<Arc<dyn CommitTicket>, CommitError>;

    /// True if [`CommitPath::submit`] would block now, or refuse the commit of a client.
    fn is_full(&self) -> bool {
        false
    }

    /// True if this process is likely to certify a write set of this size itself, and to gain by
    /// [`CommitPath::submit_decoded`].
    fn takes_decoded(&self, _write_set: &[u8]) -> bool {
        false
    }

    /// As [`CommitPath::submit`], with a write set that the client's thread has decoded.
    ///
    /// # Errors
    ///
    /// As [`CommitPath::submit`].
    fn submit_decoded(
        &self,
        (submission, _): (Submission, DecodedWriteSet),
        options: CommitOptions,
    ) -> Result<Arc<dyn CommitTicket>, CommitError> {
        self.submit(submission, options)
    }

    /// The id for the next commit, and the low water mark to advertise: all sequences below it are
    /// settled. Each id is passed to [`CommitPath::submit`] or to
    /// [`CommitPath::give_back`] exactly once, right after this.
    fn next_id(&self) -> (TransactionId, u64);

    /// Settles an id whose commit will not be submitted, because its worker is gone.
    fn give_back(&self, _id: TransactionId) {}

    /// True if no other node ever certifies this database's transactions. Certification may then be
    /// more exact than the form that all releases share.
    fn is_alone(&self) -> bool {
        false
    }

    /// True if every reader of the next write set is known to read patches: the changed bytes of a
    /// large record in place of its image. The first release does not read them.
    fn may_send_patches(&self) -> bool {
        false
    }

    /// False if a reader of the next write set is known to refuse reservations of autoids, and new
    /// records that have theirs already. The first two releases refuse them.
    fn may_send_autoids(&self) -> bool {
        true
    }

    /// True if the next write set may empty a class in one operation, which the first four releases
    /// cannot read. Otherwise it has a delete for each record.
    fn may_send_emptyings(&self) -> bool {
        self.is_alone()
    }

    /// Calls `work` once. It keeps the writer's lock for about this many microseconds, so a path
    /// that must not wait so long can prepare for it.
    fn keep_writer(&self, _effort_us: u64, work: &mut dyn FnMut()) {
        work();
    }
}

/// Reports the outcome of one submission. One thread at a time calls it, and no thread calls it
/// again after it has answered.
pub trait CommitTicket: Send + Sync {
    /// Blocks until the outcome is known; if it committed, until it is applied and published here,
    /// so that the caller sees its own writes.
    fn wait(&self) -> Result<Acknowledged, CommitError>;

    /// As [`CommitTicket::wait`], but None while it would block.
    fn try_wait(&self) -> Option<Result<Acknowledged, CommitError>>;

    /// As [`CommitTicket::wait`], but None if it would block for longer than `limit`.
    fn wait_for(&self, limit: Duration) -> Option<Result<Acknowledged, CommitError>>;

    /// Has `task` woken if the outcome comes after this call, in place of any earlier task. The
    /// caller then looks with [`CommitTicket::try_wait`]. The default wakes it at once.
    fn wake_later(&self, task: Waker) {
        task.wake();
    }

    /// The id in the log of the commit that was submitted with `submitted`. A path whose ids are
    /// provisional blocks until it has the real one, and gives `None` if there will be none.
    fn id(&self, submitted: TransactionId) -> Option<TransactionId> {
        Some(submitted)
    }
}

/// The ticket of a submission that another thread answers.
impl CommitTicket for Slot<Result<Acknowledged, CommitError>> {
    fn wait(&self) -> Result<Acknowledged, CommitError> {
        Slot::wait(self)
    }

    fn try_wait(&self) -> Option<Result<Acknowledged, CommitError>> {
        Slot::try_wait(self)
    }

    fn wait_for(&self, limit: Duration) -> Option<Result<Acknowledged, CommitError>> {
        Slot::wait_for(self, limit)
    }

    fn wake_later(&self, task: Waker) {
        Slot::wake_later(self, task);
    }
}

/// The ticket of a submission with an immediate outcome.
impl CommitTicket for Result<Acknowledged, CommitError> {
    fn wait(&self) -> Result<Acknowledged, CommitError> {
        self.clone()
    }

    fn try_wait(&self) -> Option<Result<Acknowledged, CommitError>> {
        Some(self.clone())
    }

    fn wait_for(&self, _: Duration) -> Option<Result<Acknowledged, CommitError>> {
        Some(self.clone())
    }
}

/// A commit path's answer for a transaction that committed.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Acknowledged {
    /// Its log index.
    pub index: Index,
    /// The nodes that have applied it, if that was asked for. See
    /// [`Committed::applied_by`](crate::Committed::applied_by).
    pub applied_by: Option<Vec<u32>>,
}

impl From<Index> for Acknowledged {
    fn from(index: Index) -> Acknowledged {
        Acknowledged { index, applied_by: None }
    }
}

/// The acknowledgement that a commit waits for, and its time limit.
///
/// ```
/// # use quorate_engine as quorate;
/// use std::time::Duration;
/// use quorate::{Acknowledge, CommitOptions};
///
/// let patient = CommitOptions::default().limit(Duration::from_secs(60));
/// let thorough = CommitOptions::default().acknowledge(Acknowledge::AllLive);
/// # assert_eq!((patient.acknowledge, thorough.limit), (Acknowledge::Quorum, None));
/// ```
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct CommitOptions {
    /// The nodes that must have the transaction before the commit returns; default
    /// [`Acknowledge::Quorum`].
    pub acknowledge: Acknowledge,
    /// How long the commit may take; the default, None, uses the cluster's parameters. A standalone
    /// database never waits, and ignores it.
    pub limit: Option<Duration>,
    /// The caller will block for the outcome, so submitting may wait a moment for it, or leave
    /// the work to that wait.
    #[doc(hidden)]
    pub is_awaited: bool,
    /// The thread serves many clients, so a full queue refuses the commit instead of blocking.
    #[doc(hidden)]
    pub is_for_client: bool,
}

impl CommitOptions {
    /// The same options with another acknowledgement.
    #[must_use]
    pub fn acknowledge(mut self, acknowledge: Acknowledge) -> Self {
        self.acknowledge = acknowledge;
        self
    }

    /// The same options with a time limit.
    #[must_use]
    pub fn limit(mut self, limit: Duration) -> Self {
        self.limit = Some(limit);
        self
    }
}

/// The nodes that must have a transaction before its commit returns. It is visible on this node in
/// any case.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash)]
#[non_exhaustive]
pub enum Acknowledge {
    /// A quorum has stored it: it is never lost while a quorum lives.
    #[default]
    Quorum,
    /// Every live node has applied it too: a transaction that begins on any of them sees it.
    AllLive,
}
