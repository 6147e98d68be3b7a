//! Passes the numbers that new records got from the applier to the waiting transaction.

use foldhash::HashMap;
use quorate_forks::locks::Mutex;

use crate::store::Given;
use crate::write_set::stamp;
use crate::{Database, Submission, TransactionId};

/// The waiting commits of this node, with the numbers that the applier assigned.
///
/// Invariant: an id is here exactly from `expect` to `take`, so its size is bounded by the number
/// of commits that connections wait for and of commit handles that live.
#[derive(Debug, Default)]
pub(crate) struct Pending(Mutex<State>);

#[derive(Debug, Default)]
struct State {
    waiting: HashMap<TransactionId, Waiting>,
    /// A guest's provisional ids, by the ids that its node gave.
    provisional: HashMap<TransactionId, TransactionId>,
}

#[derive(Debug, Default)]
struct Waiting {
    given: Option<Vec<Given>>,
    /// Its key in `provisional`.
    renamed_to: Option<TransactionId>,
}

impl Pending {
    pub(crate) fn expect(&self, id: TransactionId) {
        self.0.lock().waiting.insert(id, Waiting::default());
    }

    /// Keeps `given` if a commit of this node waits for it.
    pub(crate) fn fill(&self, id: TransactionId, given: Vec<Given>) {
        let State { waiting, provisional } = &mut *self.0.lock();
        if let Some(waiting) = waiting.get_mut(provisional.get(&id).unwrap_or(&id)) {
            waiting.given = Some(given);
        }
    }

    /// The assigned numbers; None if the transaction arrived in an image.
    pub(crate) fn take(&self, id: TransactionId) -> Option<Vec<Given>> {
        let mut state = self.0.lock();
        let waiting = state.waiting.remove(&id)?;
        if let Some(real) = waiting.renamed_to {
            state.provisional.remove(&real);
        }
        waiting.given
    }

    fn rename(&self, id: TransactionId, real: TransactionId) {
        let State { waiting, provisional } = &mut *self.0.lock();
        let Some(waiting) = waiting.get_mut(&id) else { return };
        if let Some(earlier) = waiting.renamed_to.replace(real) {
            provisional.remove(&earlier);
        }
        provisional.insert(real, id);
    }
}

impl Database {
    /// A guest's submission, which has a provisional id, under the id that its node has reserved.
    #[doc(hidden)]
    pub fn renamed(
        &self,
        submission: &Submission,
        id: TransactionId,
        low_water: u64,
    ) -> Submission {
        self.shared.pending.rename(submission.id, id);
        let mut renamed = Submission { id, low_water, ..submission.clone() };
        stamp(std::sync::Arc::make_mut(&mut renamed.write_set), id, low_water);
        renamed
    }
}
