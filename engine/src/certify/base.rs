//! The base: the log index of the last write to each point and cut key, for all applied write sets
//! above the floor.
//!
//! It is kept in *history generations*. The newest is open; it is closed at a multiple of
//! [`BOUNDARY`] log indexes, when it spans [`GENERATION_TRANSACTIONS`] or takes its share of the
//! limit in bytes. Closing it drops the oldest generations while all closed ones together exceed
//! the limit. The floor is the start of the oldest generation kept.
//!
//! ```text
//!   |     joined     | joined | closed | open ...|
//!   ^ floor                            ^ closed at a multiple of 64     ^ last
//! ```
//!
//! Older generations are *joined*: two of similar size become one, as a binary counter carries, up
//! to a size that is still quick to merge. A point that is written repeatedly is then kept once or
//! twice, so a database of some hundred thousand records has a small history, however long its log.
//!
//! All of that is a function of the log and the limit: closing, joining and dropping depend on log
//! indexes and on the amount written, never on time or on queries. A node that loaded an image has
//! the same generations, and closes, joins and drops at the same log indexes. So all nodes with the
//! same limit forget the same writes at the same log index, and only dropping moves the floor.
//!
//! A recent transaction is checked against the newest one or two generations only. Therefore the
//! newest closed generation is not joined yet, and stays small.
//!
//! The open generation cannot close between two boundaries, and 64 very large write sets could fill
//! the machine. So before it takes another one it forgets its oldest writes, and with them all
//! closed generations, if it exceeds its part of the memory budget. If a `ulimit` denies the memory
//! for its next step, the history forgets everything, since a failed allocation would end the
//! process. Only these two rules depend on the node.
//!
//! Invariants:
//! * each generation starts where the previous one ends, and the open one ends at `last`;
//! * starts are multiples of [`BOUNDARY`], except the first start after a schema change, a replay
//!   of the log, such a burst, or a lack of memory;
//! * every write in `floor+1 ..= last` is in a generation;
//! * the newest closed generation is kept regardless of its size, so a snapshot that is at most
//!   [`BOUNDARY`] transactions old can be certified, unless one of those two rules applied.

use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;

use super::ages;
use super::footprint::{Footprint, RangeRead, adder_point, raise};
use super::history::{self, Generation, History};
use super::points::{Points, sorted};
use super::runs::Runs;
use crate::{Index, MemoryBudget};

/// History generations end at multiples of this log index. Small, so that big write sets do not
/// make a generation far greater than its share.
pub(crate) const BOUNDARY: u64 = 64;
/// A generation that spans this many log indexes is closed: sorting it takes well below 1 ms.
const GENERATION_TRANSACTIONS: u64 = 4096;
/// A generation that takes this part of the limit is closed.
const GENERATION_SHARE: u64 = 16;
/// A joined generation takes at most this part of the limit, as it is dropped as a whole.
const JOINED_SHARE: u64 = 8;
/// The size limit of a joined generation: joining blocks commits for a few milliseconds.
const JOINED_MAX_BYTES: u64 = 8 << 20;
/// The bytes of a generation that are sorted in a microsecond.
const SORTED_BYTES_PER_US: u64 = 500;
/// The free memory is looked at whenever the open generation has grown by this much.
const STEP_BYTES: u64 = 256 << 10;

/// The history of the applied write sets. See the module for the invariants.
#[derive(Clone, Debug)]
pub(crate) struct Base {
    limit_bytes: u64,
    /// The limit of the open generation, beside its newest write set.
    burst_bytes: u64,
    /// See [`MemoryBudget::is_denied`].
    is_denied: fn(u64) -> bool,
    /// The size of the open generation beyond which the free memory is looked at again.
    next_look_bytes: u64,
    last: Index,
    /// Oldest first.
    closed: VecDeque<Arc<Generation>>,
    /// The total size of `closed`.
    closed_bytes: u64,
    open: Open,
    /// A closed copy of `open`, from [`Base::sort_history`] until the next log index.
    sorted: Option<Arc<Generation>>,
    /// No adder is newer than this. Most databases have no adders, and skip the search for them.
    last_adder: Index,
    /// The same for emptyings.
    last_emptying: Index,
}

/// The newest generation: everything written after `start`.
#[derive(Clone, Debug, Default)]
struct Open {
    start: Index,
    points: Points,
    ordered: Runs,
    /// See [`Generation::noted`].
    noted: u64,
}

impl Base {
    /// The history of an empty database, to be kept within about `limit_bytes`.
    pub(crate) fn new(limit_bytes: u64) -> Base {
        Base {
            limit_bytes,
            burst_bytes: u64::MAX,
            is_denied: |_| false,
            next_look_bytes: STEP_BYTES,
            last: Index(0),
            closed: VecDeque::new(),
            closed_bytes: 0,
            open: Open::default(),
            sorted: None,
            last_adder: Index(0),
            last_emptying: Index(0),
        }
    }

    /// The same base, which keeps to `budget` even during a burst of very large write sets.
    pub(crate) fn within(self, budget: MemoryBudget) -> Base {
        let burst_bytes = budget.history_burst_bytes().max(self.limit_bytes);
        Base { burst_bytes, is_denied: MemoryBudget::is_denied, ..self }
    }

    /// An empty base with the limits of this base.
    fn emptied(&self) -> Base {
        let Base { limit_bytes, burst_bytes, is_denied, .. } = *self;
        Base { burst_bytes, is_denied, ..Base::new(limit_bytes) }
    }

    /// A base that continues `history`, with the limits of this base.
    pub(crate) fn restored(&self, history: History) -> Base {
        let mut base = self.emptied();
        for generation in history.generations {
            base.last = generation.end;
            base.closed_bytes += generation.bytes();
            base.closed.push_back(generation);
        }
        let newest = base.closed.pop_back().expect("a history has at least one generation");
        base.closed_bytes -= newest.bytes();
        base.open = Open::from(Arc::unwrap_or_clone(newest));
        base.last_adder = base.last; // unknown, so always search for adders
        base.last_emptying = base.last;
        base
    }

    /// Panics if an invariant of the module is broken. Takes time linear in the generations.
    pub(crate) fn assert_invariants(&self) {
        let (floor, last) = (self.floor(), self.last);
        let is_placed = |start: Index| start == floor || start.0.is_multiple_of(BOUNDARY);
        let (mut end, mut bytes) = (floor, 0);
        for generation in &self.closed {
            assert_eq!(generation.start, end, "a hole in the history");
            assert!(is_placed(end), "a history generation starts at {end}, off a boundary");
            (end, bytes) = (generation.end, bytes + generation.bytes());
        }
        assert_eq!(self.open.start, end, "a hole before the open history generation");
        assert!(is_placed(end), "the open history generation starts at {end}, off a boundary");
        assert!(floor <= end && end <= last, "{floor}, {end} and {last} are out of order");
        assert_eq!(self.closed_bytes, bytes, "the size of the closed generations is wrong");
        assert!(self.last_adder <= last, "an adder at {}, after {last}", self.last_adder);
    }

    /// The kept history, in the form images carry. Copies the open generation, shares the rest.
    pub(crate) fn history(&self) -> History {
        let mut generations: Vec<_> = self.closed.iter().map(Arc::clone).collect();
        generations.push(self.sorted.clone().unwrap_or_else(|| self.sorted_copy()));
        History { generations }
    }

    fn sorted_copy(&self) -> Arc<Generation> {
        let Open { start, points, ordered, noted } = &self.open;
        let (start, end, noted) = (*start, self.last, *noted);
        let (points, ordered) = (sorted(points), ordered.clone().into_sorted());
        Arc::new(Generation { start, end, points, ordered, noted })
    }

    /// Does the long part of [`Base::history`] in advance.
    pub(crate) fn sort_history(&mut self) {
        self.sorted = Some(self.sorted_copy());
    }

    /// About how long it takes to sort the open generation, or to move it in memory, us.
    pub(crate) fn upkeep_us(&self) -> u64 {
        self.open.bytes() / SORTED_BYTES_PER_US
    }

    /// The newest log index observed.
    pub(crate) fn last(&self) -> Index {
        self.last
    }

    /// The oldest snapshot that can still be certified.
    pub(crate) fn floor(&self) -> Index {
        self.closed.front().map_or(self.open.start, |oldest| oldest.start)
    }

    /// Adds the footprint of the transaction at `index`, the one after [`Base::last`].
    pub(crate) fn observe(&mut self, index: Index, footprint: &Footprint) {
        if self.open.bytes() > self.next_look_bytes {
            self.look_at_memory();
        }
        self.advance(index);
        if self.open.bytes() > self.burst_bytes {
            self.make_room_for(footprint);
        }
        if !footprint.adders.is_empty() {
            self.last_adder = index;
        }
        if !footprint.emptied.is_empty() {
            self.last_emptying = index;
        }
        self.open.points.reserve(footprint.points.len());
        for point in footprint.written() {
            raise(self.open.points.entry(point).or_default(), index);
        }
        self.open.noted = self.open.noted.saturating_add(footprint.ordered.len() as u64);
        self.open.ordered.extend(&footprint.ordered, index);
    }

    /// Forgets everything if the memory is denied that the next step may need. Forgetting refuses
    /// open transactions, so it waits until the process would otherwise end.
    #[cold]
    fn look_at_memory(&mut self) {
        /// A hash table that doubles takes this much for each entry that it had room for.
        const DOUBLED_BYTES_PER_POINT: u64 = 39;
        let (count, capacity) = (self.open.points.len(), self.open.points.capacity());
        let may_double = history::bytes((capacity - count) as u64, 0) < STEP_BYTES;
        let table_bytes = if may_double { capacity as u64 * DOUBLED_BYTES_PER_POINT } else { 0 };
        // Closing makes a copy of the generation.
        if (self.is_denied)(table_bytes.max(self.open.bytes()) + 2 * STEP_BYTES) {
            self.restart(self.last);
        }
        self.next_look_bytes = self.open.bytes() + STEP_BYTES;
    }

    /// Shrinks the open generation to half of its limit, unless the write set is small: all small
    /// ones up to the next boundary add another half at most.
    #[cold]
    fn make_room_for(&mut self, footprint: &Footprint) {
        let bytes =
            history::bytes(footprint.written().count() as u64, footprint.ordered.len() as u64);
        if bytes <= self.burst_bytes / (2 * BOUNDARY) {
            return;
        }
        let mut open = std::mem::take(&mut self.open).close(self.last);
        let mut written: BTreeMap<Index, (u64, u64)> = BTreeMap::new();
        open.points.iter().for_each(|(_, index)| written.entry(*index).or_default().0 += 1);
        open.ordered.iter().for_each(|(_, index)| written.entry(*index).or_default().1 += 1);
        let (mut points, mut keys) = (0, 0);
        let too_many = written.into_iter().rev().find(|(_, more)| {
            (points, keys) = (points + more.0, keys + more.1);
            history::bytes(points, keys) > self.burst_bytes / 2
        });
        if let Some((floor, _)) = too_many {
            open.points.retain(|(_, index)| *index > floor);
            open.ordered.retain(|(_, index)| *index > floor);
            open.ordered.shrink_to_fit();
            (open.start, self.closed, self.closed_bytes) = (floor, VecDeque::new(), 0);
        }
        open.noted = open.ordered.len() as u64;
        self.open = Open::from(open);
    }

    /// Advances to `index` without a write.
    pub(crate) fn advance(&mut self, index: Index) {
        assert_eq!(index, self.last.next(), "observed out of order, after {}", self.last);
        self.sorted = None;
        let span = self.last.0 - self.open.start.0;
        if self.last.0.is_multiple_of(BOUNDARY)
            && span > 0
            && (span >= GENERATION_TRANSACTIONS
                || self.open.bytes() >= self.limit_bytes / GENERATION_SHARE)
        {
            self.close();
        }
        self.last = index;
    }

    /// Closes the open generation at `last` and drops the generations that exceed the limit.
    fn close(&mut self) {
        self.join();
        let start = self.last;
        let full = std::mem::replace(&mut self.open, Open { start, ..Open::default() });
        let full = full.close(self.last);
        self.closed_bytes += full.bytes();
        self.closed.push_back(Arc::new(full));
        debug_assert!(start.0.is_multiple_of(BOUNDARY), "a history generation ends at {start}");
        while self.closed_bytes > self.limit_bytes && self.closed.len() > 1 {
            let dropped = self.closed.pop_front().expect("there is more than one");
            self.closed_bytes -= dropped.bytes();
        }
        self.next_look_bytes = 0;
    }

    /// Joins the newest closed generations, until each is at least twice as large as the next or as
    /// large as it may be.
    fn join(&mut self) {
        let most = JOINED_MAX_BYTES.min(self.limit_bytes / JOINED_SHARE);
        while let Some([older, newer]) = self.closed.make_contiguous().last_chunk() {
            let (older_bytes, newer_bytes) = (older.bytes(), newer.bytes());
            let bytes = older_bytes + newer_bytes;
            if older_bytes >= 2 * newer_bytes || bytes > most {
                return;
            }
            let joined = older.joined(newer);
            debug_assert!(joined.bytes() <= bytes, "joining {bytes} bytes made them grow");
            self.closed_bytes = self.closed_bytes - bytes + joined.bytes();
            self.closed.truncate(self.closed.len() - 2);
            self.closed.push_back(Arc::new(joined));
        }
    }

    /// Forgets everything and continues after `index`. Older snapshots can no longer be certified.
    pub(crate) fn restart(&mut self, index: Index) {
        assert!(index >= self.last, "a restart at {index}, before {}", self.last);
        if !(self.closed.is_empty() && self.open.points.is_empty() && self.open.noted == 0) {
            *self = self.emptied();
        }
        self.sorted = None;
        (self.last, self.open.start, self.last_adder) = (index, index, Index(0));
    }

    /// Drops the closed generations that no snapshot from `oldest` on needs. Only for a standalone
    /// database: in a cluster the floor must depend on the log only.
    pub(crate) fn forget_before(&mut self, oldest: Index) {
        debug_assert!(oldest <= self.last, "a snapshot at {oldest}, after {}", self.last);
        while let Some(over) = self.closed.front().filter(|generation| generation.end <= oldest) {
            self.closed_bytes -= over.bytes();
            self.closed.pop_front();
        }
    }

    /// True if `point` was written after `snapshot`, which is not below the floor.
    pub(crate) fn written_after(&self, point: u64, snapshot: Index) -> bool {
        debug_assert!(snapshot >= self.floor(), "{snapshot} is below the floor {}", self.floor());
        self.open.points.get(&point).is_some_and(|last| *last > snapshot)
            || self.after(snapshot).any(|generation| generation.written_after(point, snapshot))
            || self.last_emptying > snapshot
                && ages::writers_of(point)
                    .is_some_and(|keys| self.range_written_after(&keys, snapshot))
    }

    /// No emptying is newer than this.
    pub(super) fn last_emptying(&self) -> Index {
        self.last_emptying
    }

    /// A copy that ignores adders.
    #[cfg(feature = "planted-bugs")]
    pub(crate) fn without_adders(&self) -> Base {
        Base { last_adder: Index(0), ..self.clone() }
    }

    /// True if something was added to the record of `point` after `snapshot`.
    pub(crate) fn added_after(&self, point: u64, snapshot: Index) -> bool {
        self.last_adder > snapshot && self.written_after(adder_point(point), snapshot)
    }

    /// True if a key in `range` was written after `snapshot`.
    pub(crate) fn range_written_after(&self, range: &RangeRead, snapshot: Index) -> bool {
        debug_assert!(snapshot >= self.floor(), "{snapshot} is below the floor {}", self.floor());
        debug_assert!(range.low <= range.high, "{range:?} ends before it starts");
        self.open.ordered.has_after(range, snapshot)
            || self.after(snapshot).any(|old| old.range_written_after(range, snapshot))
    }

    /// The closed generations that may hold writes after `snapshot`, newest first.
    fn after(&self, snapshot: Index) -> impl Iterator<Item = &Generation> {
        let newest_first = self.closed.iter().rev().map(|generation| &**generation);
        newest_first.take_while(move |generation| generation.end > snapshot)
    }
}

impl From<Generation> for Open {
    fn from(Generation { start, points, ordered, noted, .. }: Generation) -> Open {
        let (points, ordered) = (points.into_iter().collect(), Runs::from_sorted(ordered));
        Open { start, points, ordered, noted }
    }
}

impl Open {
    fn bytes(&self) -> u64 {
        history::bytes(self.points.len() as u64, self.noted)
    }

    fn close(self, end: Index) -> Generation {
        let points = sorted(&self.points);
        let ordered = self.ordered.into_sorted();
        let closed = Generation { start: self.start, end, points, ordered, noted: self.noted };
        closed.assert_invariants();
        closed
    }
}

#[cfg(test)]
#[allow(clippy::unwrap_used)]
mod tests {
    use std::collections::HashMap;

    use super::*;
    use crate::TransactionId;
    use crate::certify::key_prefix;
    use quorate_kit::Random;
    use quorate_schema::IndexId;

    fn footprint(points: &[u64]) -> Footprint {
        Footprint {
            id: TransactionId { origin: 0, sequence: 1 },
            low_water: 0,
            points: points.to_vec(),
            memberships: Vec::new(),
            ordered: points.iter().map(|p| (IndexId(1), key_prefix(&p.to_be_bytes()))).collect(),
            dependencies: Vec::new(),
            adders: Vec::new(),
            ages: crate::certify::Ages::default(),
            emptied: Vec::new(),
            growth_bytes: 0,
            byte_delta: 0,
        }
    }

    fn range(low: u64, high: u64) -> RangeRead {
        RangeRead {
            index: IndexId(1),
            low: key_prefix(&low.to_be_bytes()),
            high: key_prefix(&high.to_be_bytes()),
        }
    }

    #[test]
    fn a_write_is_seen_by_older_snapshots_only() {
        let mut base = Base::new(1 << 20);
        base.observe(Index(1), &footprint(&[7]));
        base.observe(Index(2), &footprint(&[8]));
        assert!(base.written_after(7, Index(0)));
        assert!(!base.written_after(7, Index(1)));
        assert!(base.written_after(8, Index(1)));
        assert!(base.range_written_after(&range(0, 100), Index(1)));
        assert!(!base.range_written_after(&range(0, 7), Index(1)));
        assert!(!base.range_written_after(&range(0, 100), Index(2)));
    }

    /// Runs a log of writes of very different sizes. One base sees the whole log; others start from
    /// its history on the way. All must be equal and correct at each step.
    fn run(seed: u64, limit_bytes: u64, length: u64) -> (Base, u64) {
        let mut chance = Random::congruential(seed, 1);
        let mut base = Base::new(limit_bytes);
        let mut joined: Option<Base> = None;
        let mut last_written: HashMap<u64, Index> = HashMap::new();
        let mut dropped = 0;
        for number in 1..=length {
            let index = Index(number);
            let count = [0, 1, 1, 1, 2, 2, 3, 300][chance.below(8) as usize];
            let points: Vec<u64> = (0..count).map(|_| chance.below(5000)).collect();
            let floor = base.floor();
            for base in [Some(&mut base), joined.as_mut()].into_iter().flatten() {
                match count {
                    0 => base.advance(index),
                    _ => base.observe(index, &footprint(&points)),
                }
            }
            last_written.extend(points.iter().map(|point| (*point, index)));
            assert!(base.floor() >= floor && base.floor().0.is_multiple_of(BOUNDARY));
            dropped += u64::from(base.floor() > floor);
            assert!(base.closed_bytes <= limit_bytes || base.closed.len() == 1);
            let sum: u64 = base.closed.iter().map(|old| old.bytes()).sum();
            assert_eq!(base.closed_bytes, sum, "the sum is wrong at {index}");
            let snapshot = Index(floor.0.max(number.saturating_sub(chance.below(2000))));
            if snapshot < base.floor() {
                continue;
            }
            let point = chance.below(5000);
            let is_new = last_written.get(&point).is_some_and(|last| *last > snapshot);
            assert_eq!(base.written_after(point, snapshot), is_new, "{point} after {snapshot}");
            let own = range(point, point);
            assert_eq!(
                base.range_written_after(&own, snapshot),
                is_new,
                "{point} after {snapshot}"
            );
            if let Some(joined) = &joined {
                assert_eq!(joined.floor(), base.floor(), "another floor at {index}");
                assert_eq!(joined.written_after(point, snapshot), is_new);
                assert_eq!(joined.range_written_after(&own, snapshot), is_new);
                assert_eq!(joined.closed_bytes, base.closed_bytes);
            }
            if chance.below(700) == 0 {
                joined = Some(Base::new(limit_bytes).restored(base.history()));
            }
        }
        let joined = joined.expect("once in 700 over thousands");
        assert!(joined.history() == base.history(), "a node that joined has another history");
        (base, dropped)
    }

    #[test]
    fn within_its_limit_nothing_is_forgotten() {
        let (base, dropped) = run(1, 1 << 30, 3 * GENERATION_TRANSACTIONS);
        assert_eq!((base.floor(), dropped), (Index(0), 0));
        assert_eq!(base.closed.len(), 2, "generations are closed by their number, too");
    }

    #[test]
    fn a_point_written_repeatedly_is_kept_once() {
        let mut base = Base::new(1 << 20);
        let mut chance = Random::congruential(1, 1);
        let once = history::bytes(1000, 1000);
        for number in 1..=60 * GENERATION_TRANSACTIONS {
            base.observe(Index(number), &footprint(&[chance.below(1000)]));
            assert!(base.closed_bytes <= 4 * once, "{} bytes at {number}", base.closed_bytes);
        }
        assert_eq!(base.floor(), Index(0), "something was forgotten");
    }

    #[test]
    fn a_burst_of_large_write_sets_keeps_to_the_budget_and_hides_no_conflict() {
        const EACH: u64 = 500;
        let (burst_bytes, each_bytes) = (100_000, history::bytes(EACH, EACH));
        let mut base = Base { burst_bytes, ..Base::new(burst_bytes) };
        for number in 1..=3 * BOUNDARY {
            let many: Vec<u64> = (number * EACH..(number + 1) * EACH).collect();
            base.observe(Index(number), &footprint(&many));
            base.assert_invariants();
            assert!(base.open.bytes() <= burst_bytes + each_bytes, "at {number}");
            assert!(base.floor().0 <= number.saturating_sub(3), "floor {}", base.floor());
            let joined = base.restored(base.history());
            for index in base.floor().0 + 1..=number {
                let (point, before) = (index * EACH + 7, Index(index - 1));
                assert!(base.written_after(point, before) && joined.written_after(point, before));
                assert!(base.range_written_after(&range(point, point), before));
                assert!(!base.written_after(point, Index(index)));
            }
        }
    }

    #[test]
    fn only_denied_memory_makes_it_forget_and_no_conflict_is_hidden() {
        const EACH: u64 = 500;
        let mut base = Base::new(64 << 20);
        for number in 1..=4 * BOUNDARY {
            let is_short = number > 2 * BOUNDARY;
            base.is_denied = if is_short { |_| true } else { |_| false };
            let many: Vec<u64> = (number * EACH..(number + 1) * EACH).collect();
            base.observe(Index(number), &footprint(&many));
            base.assert_invariants();
            let oldest = (base.floor().0 + 1) * EACH;
            assert!(base.written_after(oldest, base.floor()));
            assert!(base.range_written_after(&range(oldest, oldest), base.floor()));
            assert!(is_short || base.floor() == Index(0), "floor {}", base.floor());
            let bytes = base.closed_bytes + base.open.bytes();
            assert!(number < 3 * BOUNDARY || bytes <= 2 * STEP_BYTES, "{bytes} at {number}");
        }
    }

    #[test]
    fn a_burst_on_the_same_keys_moves_no_floor() {
        let mut base = Base { burst_bytes: 100_000, ..Base::new(100_000) };
        let many: Vec<u64> = (0..500).collect();
        (1..BOUNDARY).for_each(|number| base.observe(Index(number), &footprint(&many)));
        assert_eq!(base.floor(), Index(0));
    }

    #[test]
    fn the_newest_past_is_kept_however_big_it_is() {
        let mut base = Base::new(1000);
        let many: Vec<u64> = (0..1000).collect();
        for number in 1..=10 * BOUNDARY {
            base.observe(Index(number), &footprint(&many));
            assert!(number - base.floor().0 >= BOUNDARY.min(number), "floor {}", base.floor());
            assert!(number - base.floor().0 <= 2 * BOUNDARY, "floor {}", base.floor());
        }
    }

    mod slow {
        use super::*;

        #[test]
        fn history_is_right_above_the_floor_and_the_same_on_a_node_that_joined() {
            let dropped: u64 = (1..=8).map(|seed| run(seed, 100 << 10, 6000).1).sum();
            assert!(dropped > 200, "the floor moved {dropped} times only");
        }
    }
}
