//! A commit that a service makes for a client, under an id that the client hears beforehand.
//!
//! So the client can ask any node for the outcome if this one fails, as a guest does for its own.

use std::sync::Arc;
use std::time::Instant;

use quorate_engine::{CommitError, CommitOptions, Committed, Transaction, TransactionId};

use super::Database;
use crate::clients::{GRACE, RESERVED};
use crate::runtime::Shared;

/// The id of one future commit of this node.
pub struct ReservedCommit {
    shared: Arc<Shared>,
    id: TransactionId,
    low_water: u64,
}

impl Database {
    /// Reserves an id for half a minute. None unless this is a node of a cluster. Never blocks.
    #[doc(hidden)]
    pub fn reserve_commit(&self) -> Option<ReservedCommit> {
        let shared = Arc::clone(&self.node.as_ref()?.shared);
        let (id, low_water) = shared.reserve(Instant::now() + RESERVED);
        Some(ReservedCommit { shared, id, low_water })
    }
}

impl ReservedCommit {
    /// The id for [`Database::outcome`].
    pub fn id(&self) -> TransactionId {
        self.id
    }

    /// As [`Transaction::commit`], for a transaction that has written replicated classes of the
    /// same database. If the reservation has expired, the error is [`CommitError::Fenced`].
    pub fn commit(self, transaction: Transaction<'_>) -> Result<Committed, CommitError> {
        if !self.shared.claim(self.id) {
            return Err(CommitError::Fenced(self.id));
        }
        let submitted = transaction.commit_as((self.id, self.low_water), CommitOptions::default());
        submitted.inspect_err(|_| self.shared.settled(self.id.sequence))?.wait()
    }
}

/// The answer may still get lost, so the cluster keeps the outcome for a while.
impl Drop for ReservedCommit {
    fn drop(&mut self) {
        self.shared.release(self.id.sequence, Some(Instant::now() + GRACE));
    }
}

impl std::fmt::Debug for ReservedCommit {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("ReservedCommit").field("id", &self.id).finish_non_exhaustive()
    }
}
