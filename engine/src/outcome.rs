//! Exactly once: which transactions of which origin are in the replicated state, and which never
//! will be.
//!
//! An origin that does not learn the outcome of its commit may ask or submit again. So the state
//! itself remembers, for each origin, the sequences that committed and their log indexes. It
//! forgets the sequences below the origin's *low water mark*, which every write set carries: the
//! origin knows their outcomes. Another program that asks about such a sequence gets
//! [`Outcome::Forgotten`].
//!
//! A *fence* is a log item that settles a transaction with an unknown outcome: if the transaction
//! has not committed before the fence, it never will, because the leader finds the fence here. The
//! first outcome in the log counts: a fence after the commit changes nothing, and neither does a
//! second fence.
//!
//! Invariants:
//! * no remembered sequence is below its origin's low water mark;
//! * the outcome of a sequence never changes, until it is forgotten;
//! * at most [`ORIGINS_MAX`] origins are remembered; the origin with the oldest last commit or
//!   fence is forgotten first. Like everything here, that is a function of the log alone.

use std::collections::BTreeMap;

use crate::{Index, Ring, TransactionId};

/// How many origins are remembered. Each start of a diskless node adds one. We assume fewer than
/// 1024 starts with commits between the first try and the repeat of one transaction.
pub(crate) const ORIGINS_MAX: usize = 1024;

/// The most fences of one origin that a leader admits until the origin's low water mark passes some
/// of them; 24 bytes each.
pub(crate) const FENCES_MAX: usize = 4096;

/// The outcome of a transaction, as far as the replicated state knows.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Outcome {
    /// It committed at this log index.
    Committed(Index),
    /// It did not commit and never will: a fence for it is in the log.
    NotCommitted,
    /// Its own node has learned the outcome, and a later commit of that node allowed the other
    /// nodes to forget it.
    Forgotten,
    /// It has not committed up to now. It may still be in progress.
    Unknown,
}

/// A request of an origin that one log item settled, together with others.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Settled {
    /// The request.
    pub id: TransactionId,
    /// Sequences of its origin below this are settled.
    pub low_water: u64,
    /// Whether it committed, or never will.
    pub committed: bool,
}

/// The outcomes of all origins. See the module for the invariants.
#[derive(Clone, Debug, Default)]
pub(crate) struct ExactlyOnce {
    pub(crate) origins: BTreeMap<u128, Origin>,
}

/// The remembered outcomes of one origin.
#[derive(Clone, Debug, Default)]
pub(crate) struct Origin {
    pub(crate) low_water: u64,
    /// The log index of its newest commit or fence.
    pub(crate) last: Index,
    fates: Ring<u64, Fate>,
    /// How many of the outcomes are fences.
    fences: usize,
}

/// The outcome of a transaction that the log has settled.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Fate {
    Committed(Index),
    Fenced,
}

impl From<Fate> for Outcome {
    fn from(fate: Fate) -> Outcome {
        match fate {
            Fate::Committed(index) => Outcome::Committed(index),
            Fate::Fenced => Outcome::NotCommitted,
        }
    }
}

impl Fate {
    /// Encodes it as one number: no transaction has log index 0, so that stands for a fence.
    pub(crate) fn to_number(self) -> u64 {
        match self {
            Fate::Committed(index) => index.0,
            Fate::Fenced => 0,
        }
    }

    pub(crate) fn from_number(number: u64) -> Fate {
        if number == 0 { Fate::Fenced } else { Fate::Committed(Index(number)) }
    }
}

impl Origin {
    pub(crate) fn new(low_water: u64, last: Index) -> Origin {
        Origin { low_water, last, ..Origin::default() }
    }

    /// In debug builds, panics if the oldest or the newest outcome breaks an invariant.
    pub(crate) fn assert_invariants(&self) {
        if !cfg!(debug_assertions) {
            return;
        }
        let Origin { low_water, last, fates, fences } = self;
        debug_assert!(*fences <= fates.len(), "{fences} fences in {} outcomes", fates.len());
        if let Some(oldest) = fates.first() {
            debug_assert!(oldest >= *low_water, "{oldest} is remembered below {low_water}");
        }
        if let Some((_, Fate::Committed(index))) = fates.iter().next_back() {
            debug_assert!(
                index <= last,
                "a commit at {index}, after the origin's newest item {last}"
            );
        }
    }

    /// By sequence.
    pub(crate) fn fates(&self) -> &Ring<u64, Fate> {
        &self.fates
    }

    /// Remembers the outcome of a sequence that has none yet.
    pub(crate) fn remember(&mut self, sequence: u64, fate: Fate) {
        debug_assert!(sequence >= self.low_water, "{sequence} is below {}", self.low_water);
        debug_assert!(fate != Fate::Committed(Index(0)), "{sequence} would be stored as a fence");
        let is_new = self.fates.insert(sequence, fate);
        debug_assert!(is_new, "the outcome of {sequence} never changes");
        self.fences += usize::from(fate == Fate::Fenced);
    }
}

impl ExactlyOnce {
    pub(crate) fn outcome(&self, id: TransactionId) -> Outcome {
        let Some(origin) = self.origins.get(&id.origin) else { return Outcome::Unknown };
        if id.sequence < origin.low_water {
            return Outcome::Forgotten;
        }
        origin.fates.get(id.sequence).map_or(Outcome::Unknown, |fate| (*fate).into())
    }

    /// Panics if the table exceeds its bound. Each origin is checked when it changes.
    pub(crate) fn assert_invariants(&self) {
        assert!(self.origins.len() <= ORIGINS_MAX, "{} origins are remembered", self.origins.len());
    }

    /// Whether `id` committed at `index`, which is applied; none if that is forgotten.
    pub(crate) fn committed_at(&self, id: TransactionId, index: Index) -> Option<bool> {
        match self.outcome(id) {
            Outcome::Committed(at) => Some(at == index),
            Outcome::NotCommitted => Some(false),
            Outcome::Forgotten => None,
            Outcome::Unknown if self.origins.contains_key(&id.origin) => Some(false),
            Outcome::Unknown => {
                // A full table has kept only the most recently used origins.
                let oldest = self.origins.values().map(|origin| origin.last).min();
                let may_be_forgotten = self.origins.len() >= ORIGINS_MAX && Some(index) < oldest;
                (!may_be_forgotten).then_some(false)
            }
        }
    }

    /// The transaction that committed at `index`; none if there was none, or it is forgotten.
    pub(crate) fn transaction_at(&self, index: Index) -> Option<TransactionId> {
        self.origins.iter().find_map(|(origin, known)| {
            let found = known.fates.iter().find(|(_, fate)| **fate == Fate::Committed(index));
            found.map(|(sequence, _)| TransactionId { origin: *origin, sequence })
        })
    }

    /// How many fences of `origin` are remembered.
    pub(crate) fn fences(&self, origin: u128) -> usize {
        self.origins.get(&origin).map_or(0, |origin| origin.fences)
    }

    /// Remembers that `id` committed at `index`, unless it has an outcome, and forgets the
    /// sequences below `low_water`.
    pub(crate) fn observe(&mut self, id: TransactionId, low_water: u64, index: Index) {
        let origin = self.settle(id, Fate::Committed(index), index);
        origin.low_water = origin.low_water.max(low_water);
        while origin.fates.first().is_some_and(|sequence| sequence < origin.low_water) {
            origin.fences -=
                usize::from(matches!(origin.fates.pop_first(), Some((_, Fate::Fenced))));
        }
        origin.assert_invariants();
    }

    /// Remembers the outcome that the item at `index` gives a request, as `observe` and `fence` do.
    pub(crate) fn settle_at(&mut self, settled: Settled, index: Index) {
        if !settled.committed {
            self.fence(settled.id, index);
        }
        self.observe(settled.id, settled.low_water, index);
    }

    /// Remembers that `id` never commits, unless it has an outcome. `index` is the fence's.
    pub(crate) fn fence(&mut self, id: TransactionId, index: Index) {
        self.settle(id, Fate::Fenced, index);
    }

    fn settle(&mut self, id: TransactionId, fate: Fate, index: Index) -> &mut Origin {
        if self.origins.len() >= ORIGINS_MAX && !self.origins.contains_key(&id.origin) {
            let oldest = self.origins.iter().min_by_key(|(_, origin)| origin.last);
            let oldest = *oldest.expect("the table is full, so it is not empty").0;
            self.origins.remove(&oldest);
        }
        let origin = self.origins.entry(id.origin).or_default();
        debug_assert!(index >= origin.last, "an item at {index}, after one at {}", origin.last);
        origin.last = index;
        if id.sequence >= origin.low_water && !origin.fates.contains(id.sequence) {
            origin.remember(id.sequence, fate);
        }
        origin.assert_invariants();
        origin
    }

    /// The number of rows in the table: origins and their outcomes.
    pub(crate) fn len(&self) -> u64 {
        self.origins.values().map(|origin| 1 + origin.fates.len() as u64).sum()
    }
}

#[cfg(test)]
#[allow(clippy::unwrap_used)]
mod tests {
    use super::*;

    fn id(origin: u128, sequence: u64) -> TransactionId {
        TransactionId { origin, sequence }
    }

    #[test]
    fn commits_are_remembered_until_low_water_passes_them() {
        let mut table = ExactlyOnce::default();
        table.observe(id(7, 1), 1, Index(10));
        table.observe(id(7, 2), 1, Index(11));
        assert_eq!(table.outcome(id(7, 1)), Outcome::Committed(Index(10)));
        assert_eq!(table.outcome(id(7, 3)), Outcome::Unknown);
        assert_eq!(table.outcome(id(8, 1)), Outcome::Unknown);
        table.observe(id(7, 3), 2, Index(12));
        assert_eq!(table.outcome(id(7, 1)), Outcome::Forgotten);
        assert_eq!(table.outcome(id(7, 2)), Outcome::Committed(Index(11)));
    }

    #[test]
    fn the_first_outcome_in_the_log_counts() {
        let mut table = ExactlyOnce::default();
        table.observe(id(7, 1), 0, Index(10));
        table.fence(id(7, 1), Index(11));
        table.fence(id(7, 2), Index(12));
        table.observe(id(7, 2), 0, Index(13));
        assert_eq!(table.outcome(id(7, 1)), Outcome::Committed(Index(10)));
        assert_eq!(table.outcome(id(7, 2)), Outcome::NotCommitted);
        assert_eq!(table.fences(7), 1);
        table.observe(id(7, 4), 3, Index(14));
        assert_eq!(table.outcome(id(7, 2)), Outcome::Forgotten);
        table.fence(id(7, 2), Index(15));
        assert_eq!(table.outcome(id(7, 2)), Outcome::Forgotten);
        assert_eq!(table.fences(7), 0);
    }

    #[test]
    fn the_oldest_origin_is_forgotten_when_there_are_too_many() {
        let mut table = ExactlyOnce::default();
        for origin in 0..ORIGINS_MAX as u64 {
            table.observe(id(origin.into(), 1), 0, Index(origin + 1));
        }
        table.observe(id(0, 2), 0, Index(5000));
        table.observe(id(9999, 1), 0, Index(5001));
        assert_eq!(table.origins.len(), ORIGINS_MAX);
        assert_eq!(table.outcome(id(1, 1)), Outcome::Unknown);
        assert_eq!(table.outcome(id(0, 1)), Outcome::Committed(Index(1)));
        assert_eq!(table.committed_at(id(1, 1), Index(2)), None);
        assert_eq!(table.committed_at(id(1, 1), Index(4000)), Some(false));
    }

    #[test]
    fn the_commit_at_a_log_index_is_known_until_it_is_forgotten() {
        let mut table = ExactlyOnce::default();
        table.observe(id(7, 1), 1, Index(10));
        table.observe(id(8, 1), 1, Index(11));
        table.fence(id(8, 2), Index(12));
        assert_eq!(table.transaction_at(Index(10)), Some(id(7, 1)));
        assert_eq!(table.transaction_at(Index(12)), None);
        assert_eq!(table.committed_at(id(7, 1), Index(10)), Some(true));
        assert_eq!(table.committed_at(id(7, 1), Index(11)), Some(false));
        assert_eq!(table.committed_at(id(7, 2), Index(11)), Some(false));
        assert_eq!(table.committed_at(id(8, 2), Index(12)), Some(false));
        assert_eq!(table.committed_at(id(9, 1), Index(11)), Some(false));
        table.observe(id(7, 3), 3, Index(13));
        assert_eq!(table.committed_at(id(7, 1), Index(10)), None);
        assert_eq!(table.transaction_at(Index(10)), None);
    }
}
