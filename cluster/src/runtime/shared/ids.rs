//! The ids of this node's own transactions: which are settled, and how those in doubt ended.

use std::collections::BTreeMap;
use std::time::Instant;

use quorate_engine::{Index, Outcome, Ring, TransactionId};

use super::Shared;

/// How many outcomes of transactions once in doubt are remembered on their own node.
pub(super) const OUTCOMES_MAX: usize = 4096;

/// The sequences given out and not settled.
#[derive(Debug)]
pub(super) struct Ids {
    /// The node's incarnation.
    origin: u128,
    next: u64,
    unsettled: Ring<u64>,
    /// Sequences that guests have, and until when: the low water stays below them.
    reserved: BTreeMap<u64, Instant>,
    /// The outcomes of the newest transactions that were in doubt, for clients that ask.
    outcomes: BTreeMap<u64, Option<Index>>,
}

impl Ids {
    pub(super) fn new(origin: u128) -> Self {
        let (unsettled, reserved, outcomes) = Default::default();
        Self { origin, next: 1, unsettled, reserved, outcomes }
    }

    /// Gives out the next id, and the lowest sequence that is not settled.
    pub(super) fn give_out(&mut self) -> (TransactionId, u64) {
        let sequence = self.next;
        self.next += 1;
        self.unsettled.insert(sequence, ());
        let mut low_water = self.unsettled.first().expect("the new sequence is in it");
        while let Some(oldest) = self.reserved.first_entry() {
            if Instant::now() < *oldest.get() {
                low_water = low_water.min(*oldest.key());
                break;
            }
            oldest.remove();
        }
        (TransactionId { origin: self.origin, sequence }, low_water)
    }

    /// A guest's commit or call is submitted. False if the low water may have passed its id.
    pub(super) fn claim(&mut self, id: TransactionId) -> bool {
        let is_reserved = id.origin == self.origin && self.reserved.contains_key(&id.sequence);
        is_reserved && self.unsettled.insert(id.sequence, ())
    }

    pub(super) fn settle(&mut self, sequence: u64) {
        self.unsettled.remove(sequence);
    }
}

impl Shared {
    /// Reserves an id for a guest, and returns it with its low water. Until `until` the guest may
    /// submit a commit with the id, and the cluster does not forget the outcome.
    pub(crate) fn reserve(&self, until: Instant) -> (TransactionId, u64) {
        let mut ids = self.ids.lock();
        let (id, low_water) = ids.give_out();
        ids.settle(id.sequence);
        ids.reserved.insert(id.sequence, until);
        (id, low_water)
    }

    /// See [`Ids::claim`].
    pub(crate) fn claim(&self, id: TransactionId) -> bool {
        self.ids.lock().claim(id)
    }

    /// Ends a reservation at `at` at the latest, or now.
    pub(crate) fn release(&self, sequence: u64, at: Option<Instant>) {
        let mut ids = self.ids.lock();
        match (ids.reserved.get_mut(&sequence), at) {
            (Some(until), Some(at)) => *until = at.min(*until),
            _ => drop(ids.reserved.remove(&sequence)),
        }
    }

    /// The id of an own transaction.
    pub(in super::super) fn transaction_id(&self, sequence: u64) -> TransactionId {
        TransactionId { origin: self.ids.lock().origin, sequence }
    }

    /// The node is another incarnation from now on; sequences go on. Only the cluster can tell how
    /// transactions of the old incarnation ended.
    pub(in super::super) fn reborn(&self, origin: u128) {
        let mut ids = self.ids.lock();
        ids.origin = origin;
        ids.unsettled = Ring::default();
        ids.reserved.clear();
        ids.outcomes.clear();
    }

    /// A request has its outcome, and no client will ask for it any more.
    pub(crate) fn settled(&self, sequence: u64) {
        self.ids.lock().settle(sequence);
    }

    /// A transaction that was in doubt has its outcome. The cluster may forget it from now on; the
    /// client that was left in doubt can still ask here.
    pub(in super::super) fn doubt_settled(&self, sequence: u64, committed: Option<Index>) {
        let mut ids = self.ids.lock();
        ids.settle(sequence);
        ids.outcomes.insert(sequence, committed);
        if ids.outcomes.len() > OUTCOMES_MAX {
            ids.outcomes.pop_first();
        }
    }

    /// How an own transaction that was in doubt ended, if it has.
    pub(crate) fn own_outcome(&self, id: TransactionId) -> Option<Outcome> {
        let ids = self.ids.lock();
        if id.origin != ids.origin {
            return None;
        }
        let outcome = *ids.outcomes.get(&id.sequence)?;
        Some(outcome.map_or(Outcome::NotCommitted, Outcome::Committed))
    }

    /// The outcome that the cluster reported, unless this node knows better: while the request was
    /// under way, an own transaction that was in doubt may have been settled, after which the
    /// cluster may forget it.
    pub(crate) fn remembered(&self, id: TransactionId, told: Outcome) -> Outcome {
        match told {
            Outcome::Forgotten => self.own_outcome(id).unwrap_or(told),
            told => told,
        }
    }
}
