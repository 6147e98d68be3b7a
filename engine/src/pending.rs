//! Passes the numbers that new records got from the applier to the waiting transaction.

use foldhash::HashMap;
use quorate_forks::locks::Mutex;

use crate::TransactionId;
use crate::store::Given;

/// The waiting commits of this node, with the numbers that the applier assigned.
///
/// Invariant: an id is here exactly from `expect` to `take`, so its size is bounded by the number
/// of commits that connections wait for and of commit handles that live.
#[derive(Debug, Default)]
pub(crate) struct Pending {
    waiting: Mutex<HashMap<TransactionId, Option<Vec<Given>>>>,
}

impl Pending {
    pub(crate) fn expect(&self, id: TransactionId) {
        self.waiting.lock().insert(id, None);
    }

    /// Keeps `given` if a commit of this node waits for it.
    pub(crate) fn fill(&self, id: TransactionId, given: Vec<Given>) {
        if let Some(waiting) = self.waiting.lock().get_mut(&id) {
            *waiting = Some(given);
        }
    }

    /// The assigned numbers; None if the transaction arrived in an image.
    pub(crate) fn take(&self, id: TransactionId) -> Option<Vec<Given>> {
        self.waiting.lock().remove(&id).flatten()
    }
}
