//! The one interface through which clients reach the database that serves them.

use std::sync::Arc;
use std::time::{Duration, Instant};

use quorate_engine::{
    CommitOptions, Database, Index, Outcome, SchemaChangeError, Submission, TransactionId,
};

use crate::calls::CallHandle;
use crate::error::{ClusterError, OutcomeError};
use crate::fresh::Freshness;
use crate::procedure::{CallError, CallRequest, Permit};
use crate::slot::{CommitSlot, FreshSlot, Slot};
use crate::wire::guest::{Change, Standing};

/// How long an id is reserved. Meanwhile no outcome of this node's later commits is forgotten.
pub(crate) const RESERVED: Duration = Duration::from_secs(30);

/// How long a client that is gone has to ask another node for the outcomes of its commits.
pub(crate) const GRACE: Duration = Duration::from_secs(10);

/// A node of a cluster, or a standalone database that has workers.
///
/// Only the methods that say so may block. The others run in threads that serve many clients.
pub(crate) trait Node: Send + Sync {
    /// True once it has stopped for good.
    fn has_ended(&self) -> bool;

    /// True until it has first caught up with its cluster.
    fn is_opening(&self) -> bool;

    /// True if its data directory has a key.
    fn is_encrypted(&self) -> bool;

    /// Changes while it is at work on something that keeps requests waiting.
    fn progress(&self) -> u64;

    /// Fills the slot with its present standing, unless it has ended.
    fn standing(&self, slot: Arc<Slot<Dated>>);

    /// Fills the slot once everything that was committed before now is visible, unless it has
    /// ended. A current read also asks for a lease.
    fn fresh(&self, freshness: Freshness, limit_ms: u64, slot: Arc<FreshSlot>);

    /// Counts a client's reads that fell back to its local copy.
    fn count_stale_reads(&self, _count: u32) {}

    /// `None` for a standalone database, which has no guests and gives its calls no ids.
    fn reservations(&self) -> Option<&dyn Reservations>;

    /// Starts a call, under a reserved id with its low water if one is given.
    fn call(
        &self,
        reserved: Option<(TransactionId, u64)>,
        request: CallRequest,
        limit: Option<Duration>,
        permit: Permit,
    ) -> Result<CallHandle, CallError>;

    /// Blocks until the outcome is final.
    fn outcome(&self, database: &Database, id: TransactionId) -> Result<Outcome, OutcomeError>;

    /// Blocks until the schema is changed.
    fn change_schema(
        &self,
        database: &Database,
        change: &Change,
    ) -> Result<Index, SchemaChangeError>;

    /// Blocks until the node has stopped, as a worker has asked.
    fn stop(&self) -> Result<(), ClusterError>;
}

/// Ids that a client gets before it sends a commit or call. So it can ask any node for the outcome
/// if the answer is lost.
pub(crate) trait Reservations {
    /// Reserves an id, and returns it with its low water. Until `until` the client may use the id,
    /// and the cluster does not forget the outcome.
    fn reserve(&self, until: Instant) -> (TransactionId, u64);

    /// Ends a reservation at `at` at the latest, or now.
    fn release(&self, sequence: u64, at: Option<Instant>);

    /// Submits a commit with a reserved id. The slot gets the answer.
    fn submit(&self, submission: Submission, options: CommitOptions, slot: Arc<CommitSlot>);
}

/// A node's standing, and for how long its data has lacked commits that it knows of.
#[derive(Debug, Default)]
pub(crate) struct Dated {
    pub(crate) standing: Standing,
    pub(crate) lag_ms: u64,
}
