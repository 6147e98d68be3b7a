//! The tail: the leader's transactions that have a log index but are not applied yet.
//!
//! A leader certifies faster than its log commits, so an admitted transaction must count at once.
//! Only the leader has a tail. It is rebuilt from the log when the node begins to lead, and dropped
//! when the node steps down or its log is truncated.
//!
//! Invariants:
//! * entries are sorted by log index, which several may share, and all are below `next`;
//! * a point or key is in the maps exactly if an entry wrote it, with the newest such log index;
//! * the first outcome recorded for an id is final, as in `outcome`.

use std::collections::hash_map::Entry as Place;
use std::collections::{BTreeMap, HashMap, VecDeque};
use std::hash::BuildHasher;

use quorate_schema::IndexId;
use smallvec::SmallVec;

use super::ages::{self, Ages};
use super::footprint::{Footprint, KeyPrefix, RangeRead, adder_point, raise};
use super::points::Points;
use crate::outcome::Fate;
use crate::{Index, Outcome, Settled, TransactionId};

/// The leader's uncommitted part of the history. Pure; see the module for the invariants.
#[derive(Clone, Debug)]
pub struct Tail {
    next: Index,
    entries: VecDeque<(Index, Entry)>,
    /// The sum of all entries' deltas.
    byte_delta: i128,
    growth_bytes: u64,
    points: Points,
    ordered: BTreeMap<(IndexId, KeyPrefix), Index>,
    /// The outcome of each id, with the log index of the entry that settled it.
    known: foldhash::HashMap<TransactionId, (Index, Fate)>,
    /// The newest log index that added to a record, or a later one.
    last_adder: Index,
    /// The same for emptyings.
    last_emptying: Index,
    /// By origin: its highest low water mark here, and the log index of its newest entry with a
    /// mark.
    low_waters: foldhash::HashMap<u128, (u64, Index)>,
}

/// The item at one log index.
#[derive(Clone, Debug)]
enum Entry {
    Transaction(Writes),
    /// An item that has an id but changes no records.
    Note(TransactionId),
    Fence(TransactionId),
}

/// The part of a footprint that has to be taken out of the tail again.
#[derive(Clone, Debug)]
struct Writes {
    id: TransactionId,
    byte_delta: i64,
    growth_bytes: u64,
    points: SmallVec<[u64; 3]>,
    ages: Ages,
    ordered: Vec<(IndexId, KeyPrefix)>,
}

impl Tail {
    /// An empty tail. Its first transaction will get log index `next`, which follows the last entry
    /// of the leader's log.
    ///
    /// # Panics
    ///
    /// If `next` is 0, which no transaction gets.
    pub fn new(next: Index) -> Tail {
        assert!(next > Index(0), "index 0 is the empty database");
        Tail {
            next,
            entries: VecDeque::new(),
            byte_delta: 0,
            growth_bytes: 0,
            points: Points::default(),
            ordered: BTreeMap::new(),
            known: HashMap::default(),
            last_adder: Index(0),
            last_emptying: Index(0),
            low_waters: HashMap::default(),
        }
    }

    /// The log index that the next transaction will get.
    pub fn next(&self) -> Index {
        self.next
    }

    /// The newest log index in the tail, or the one before its start.
    pub fn last(&self) -> Index {
        Index(self.next.0 - 1)
    }

    /// Adds the transaction that was given `index`, which is [`Tail::next`] or, after log items
    /// without data, greater.
    ///
    /// # Panics
    ///
    /// If `index` is below [`Tail::next`].
    pub fn observe(&mut self, index: Index, footprint: &Footprint) {
        self.skip(index);
        let mut points = SmallVec::new();
        for point in footprint.written() {
            raise(self.points.entry(point).or_default(), index);
            points.push(point);
        }
        for key in &footprint.ordered {
            raise(self.ordered.entry(*key).or_default(), index);
        }
        if !footprint.adders.is_empty() {
            self.last_adder = index;
        }
        if !footprint.emptied.is_empty() {
            self.last_emptying = index;
        }
        self.commit(index, footprint.id, footprint.low_water);
        self.byte_delta += i128::from(footprint.byte_delta);
        let (id, byte_delta, ordered) = (footprint.id, footprint.byte_delta, &footprint.ordered);
        let (ages, growth_bytes) = (footprint.ages.clone(), footprint.growth_bytes);
        self.growth_bytes += growth_bytes;
        let writes =
            Writes { id, byte_delta, growth_bytes, points, ages, ordered: ordered.clone() };
        self.entries.push_back((index, Entry::Transaction(writes)));
        self.assert_invariants();
    }

    /// Adds the log item at `index`, which changes no records but has an id like a transaction's.
    /// `low_water` is the low water mark of its origin.
    ///
    /// # Panics
    ///
    /// If `index` is below [`Tail::next`].
    pub fn note(&mut self, index: Index, id: TransactionId, low_water: u64) {
        self.skip(index);
        self.commit(index, id, low_water);
        self.entries.push_back((index, Entry::Note(id)));
        self.assert_invariants();
    }

    /// Adds the fence at `index`: unless `id` has an outcome already, it can never commit.
    ///
    /// # Panics
    ///
    /// If `index` is below [`Tail::next`].
    pub fn fence(&mut self, index: Index, id: TransactionId) {
        self.skip(index);
        if self.outcome(id) == Outcome::Unknown {
            self.known.insert(id, (index, Fate::Fenced));
        }
        self.entries.push_back((index, Entry::Fence(id)));
        debug_assert_ne!(self.outcome(id), Outcome::Unknown, "the fence left {id} unsettled");
        self.assert_invariants();
    }

    /// Adds an outcome to the item at [`Tail::last`]: the request committed there, or never will.
    pub fn settles(&mut self, settled: Settled) {
        let index = self.last();
        if !settled.committed && self.outcome(settled.id) == Outcome::Unknown {
            self.known.insert(settled.id, (index, Fate::Fenced));
        }
        self.commit(index, settled.id, settled.low_water);
        self.entries.push_back((index, Entry::Note(settled.id)));
        self.assert_invariants();
    }

    fn commit(&mut self, index: Index, id: TransactionId, low_water: u64) {
        let newest = self.low_waters.entry(id.origin).or_default();
        if id.sequence >= newest.0 {
            self.known.entry(id).or_insert((index, Fate::Committed(index)));
        }
        *newest = (newest.0.max(low_water), index);
        debug_assert_ne!(self.outcome(id), Outcome::Unknown, "the item left {id} unsettled");
    }

    /// Skips `index`, a log item without data.
    ///
    /// # Panics
    ///
    /// If `index` is below [`Tail::next`].
    pub fn skip(&mut self, index: Index) {
        assert!(index >= self.next, "index {index} is given out, the next is {}", self.next);
        self.next = index.next();
    }

    /// Forgets everything up to and including `upto`: it is applied, the base has it now.
    pub fn settle(&mut self, upto: Index) {
        while self.entries.front().is_some_and(|(index, _)| *index <= upto) {
            let (index, entry) = self.entries.pop_front().expect("there is a front");
            if let Entry::Transaction(writes) = &entry {
                self.settle_writes(index, writes);
            }
            let id = entry.id();
            remove_if(&mut self.known, id, |(settled, _)| *settled == index);
            remove_if(&mut self.low_waters, id.origin, |(_, last)| *last == index);
        }
        self.assert_invariants();
    }

    /// In debug builds, panics if the ends or the sizes break an invariant of the module.
    fn assert_invariants(&self) {
        let (next, count) = (self.next, self.entries.len());
        let oldest = self.entries.front().map(|(index, _)| *index);
        let newest = self.entries.back().map(|(index, _)| *index);
        debug_assert!(oldest <= newest, "entries from {oldest:?} to {newest:?}");
        debug_assert!(newest < Some(next), "an entry at {newest:?}, but the next is {next}");
        debug_assert!(self.last_adder < next, "an adder at {}, not before {next}", self.last_adder);
        debug_assert!(self.known.len() <= count, "more outcomes than the {count} entries");
        debug_assert!(self.low_waters.len() <= count, "more origins than the {count} entries");
        if count == 0 {
            debug_assert_eq!(self.points.len(), 0, "points outlive their entries");
            debug_assert_eq!(self.ordered.len(), 0, "keys outlive their entries");
            debug_assert_eq!(self.byte_delta, 0, "a byte delta outlives its entries");
        }
    }

    fn settle_writes(&mut self, index: Index, writes: &Writes) {
        for point in &writes.points {
            remove_if(&mut self.points, *point, |last| *last == index);
        }
        for key in &writes.ordered {
            if self.ordered.get(key) == Some(&index) {
                self.ordered.remove(key);
            }
        }
        self.byte_delta -= i128::from(writes.byte_delta);
        self.growth_bytes -= writes.growth_bytes;
    }

    /// The outcome of a transaction according to the tail alone. Committed here means that it has
    /// an entry in the leader's log, which is not settled yet. The applied state takes precedence;
    /// see [`Applier::known`](crate::Applier::known).
    pub fn outcome(&self, id: TransactionId) -> Outcome {
        if self.low_waters.get(&id.origin).is_some_and(|(low_water, _)| id.sequence < *low_water) {
            return Outcome::Forgotten;
        }
        self.known.get(&id).map_or(Outcome::Unknown, |(_, fate)| (*fate).into())
    }

    /// How many fences of `origin` are in it.
    pub(crate) fn fences(&self, origin: u128) -> usize {
        let of_origin = |entry: &Entry| matches!(entry, Entry::Fence(id) if id.origin == origin);
        self.entries.iter().filter(|(_, entry)| of_origin(entry)).count()
    }

    pub(crate) fn written_after(&self, point: u64, snapshot: Index) -> bool {
        self.last_written(point).is_some_and(|last| last > snapshot)
    }

    /// The newest log index that wrote `point`.
    pub(super) fn last_written(&self, point: u64) -> Option<Index> {
        let written = self.points.get(&point).copied();
        match ages::writers_of(point) {
            Some(keys) => written.max(self.last_in_range(&keys)),
            None => written,
        }
    }

    /// Roughly the memory that its write sets will take.
    pub(crate) fn growth_bytes(&self) -> u64 {
        self.growth_bytes
    }

    /// No emptying is newer than this.
    pub(super) fn last_emptying(&self) -> Index {
        self.last_emptying
    }

    /// The newest log index that touched a record which the emptying with this age deletes.
    #[cold]
    pub(super) fn last_within(&self, emptied: u64) -> Option<Index> {
        let meets =
            |entry: &Entry| matches!(entry, Entry::Transaction(it) if it.ages.meet(emptied));
        self.entries.iter().rfind(|(_, entry)| meets(entry)).map(|(index, _)| *index)
    }

    /// The newest log index that wrote the record of `point`, or added to it.
    pub(super) fn last_touched(&self, point: u64) -> Option<Index> {
        self.last_written(point).max(self.last_written(adder_point(point)))
    }

    /// The newest log index that wrote a key in `range`.
    pub(super) fn last_in_range(&self, range: &RangeRead) -> Option<Index> {
        let bounds = (range.index, range.low)..=(range.index, range.high);
        self.ordered.range(bounds).map(|(_, last)| *last).max()
    }

    /// A copy that ignores adders.
    #[cfg(feature = "planted-bugs")]
    pub(crate) fn without_adders(&self) -> Tail {
        Tail { last_adder: Index(0), ..self.clone() }
    }

    /// True if something was added to the record of `point` after `snapshot`.
    pub(crate) fn added_after(&self, point: u64, snapshot: Index) -> bool {
        self.last_adder > snapshot && self.written_after(adder_point(point), snapshot)
    }

    pub(crate) fn range_written_after(&self, range: &RangeRead, snapshot: Index) -> bool {
        let bounds = (range.index, range.low)..=(range.index, range.high);
        self.ordered.range(bounds).any(|(_, last)| *last > snapshot)
    }

    /// By how much the entries after `applied` change the bytes used.
    pub(crate) fn byte_delta_after(&self, applied: Index) -> i128 {
        let settled = self.entries.iter().take_while(|(index, _)| *index <= applied);
        let settled: i128 = settled.map(|(_, entry)| i128::from(entry.byte_delta())).sum();
        self.byte_delta - settled
    }
}

impl Entry {
    fn id(&self) -> TransactionId {
        match self {
            Entry::Transaction(writes) => writes.id,
            Entry::Note(id) | Entry::Fence(id) => *id,
        }
    }

    fn byte_delta(&self) -> i64 {
        match self {
            Entry::Transaction(writes) => writes.byte_delta,
            Entry::Note(_) | Entry::Fence(_) => 0,
        }
    }
}

fn remove_if<K: std::hash::Hash + Eq, V, S: BuildHasher>(
    map: &mut HashMap<K, V, S>,
    key: K,
    condition: impl FnOnce(&V) -> bool,
) {
    if let Place::Occupied(place) = map.entry(key)
        && condition(place.get())
    {
        place.remove();
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::certify::key_prefix;

    fn footprint(sequence: u64, low_water: u64, point: u64, byte_delta: i64) -> Footprint {
        Footprint {
            id: TransactionId { origin: 5, sequence },
            low_water,
            points: vec![point],
            memberships: Vec::new(),
            ordered: vec![(IndexId(0), key_prefix(&[point as u8]))],
            dependencies: Vec::new(),
            adders: Vec::new(),
            ages: Ages::default(),
            emptied: Vec::new(),
            growth_bytes: 0,
            byte_delta,
        }
    }

    #[test]
    fn settled_writes_are_forgotten_unless_written_again() {
        let mut tail = Tail::new(Index(10));
        tail.observe(Index(10), &footprint(1, 1, 7, 100));
        tail.observe(Index(11), &footprint(2, 1, 8, -30));
        tail.observe(Index(12), &footprint(3, 2, 7, 5));
        assert_eq!(tail.next(), Index(13));
        assert_eq!(tail.byte_delta_after(Index(9)), 75);
        assert_eq!(tail.byte_delta_after(Index(10)), -25);
        assert_eq!(
            tail.outcome(TransactionId { origin: 5, sequence: 2 }),
            Outcome::Committed(Index(11))
        );
        tail.settle(Index(11));
        assert!(tail.written_after(7, Index(11)) && !tail.written_after(8, Index(0)));
        assert_eq!(tail.outcome(TransactionId { origin: 5, sequence: 2 }), Outcome::Unknown);
        assert_eq!(tail.outcome(TransactionId { origin: 5, sequence: 1 }), Outcome::Forgotten);
        tail.settle(Index(12));
        assert!(tail.points.is_empty() && tail.ordered.is_empty());
        assert!(tail.known.is_empty() && tail.low_waters.is_empty());
    }
}
