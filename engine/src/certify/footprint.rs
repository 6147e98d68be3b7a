//! The data that one transaction touched, as the certifier sees it: points, cut keys, ranges.
//!
//! Only values live here. Footprints are derived from write sets by `write_set`, read sets are
//! gathered by transactions and travel beside the write set, never into the log.

use std::ops::Bound;

use quorate_schema::IndexId;
use quorate_schema::bytes::{Malformed, Reader, Writer};

use super::ages::{Ages, Emptying, HAS_AGES};
use crate::{Index, TransactionId};

/// The first bytes of a key, filled with zeros. The order of prefixes follows that of keys,
/// though different keys may have equal ones.
pub(crate) type KeyPrefix = [u8; 16];

/// Cuts a key to its prefix.
pub(crate) fn key_prefix(key: &[u8]) -> KeyPrefix {
    let mut prefix = [0; 16];
    let length = key.len().min(16);
    prefix[..length].copy_from_slice(&key[..length]);
    prefix
}

/// The greatest prefix a key within `high` can have; none if there is no such key.
///
/// An excluded bound that is not cut excludes its own prefix as well: keys are prefix-free, so no
/// smaller key equals the bound after padding with zeros.
fn key_prefix_up_to(high: Bound<&[u8]>) -> Option<KeyPrefix> {
    match high {
        Bound::Unbounded => Some([0xFF; 16]),
        Bound::Excluded(key) if key.len() <= 16 => {
            let before = u128::from_be_bytes(key_prefix(key)).checked_sub(1)?;
            Some(before.to_be_bytes())
        }
        Bound::Included(key) | Bound::Excluded(key) => Some(key_prefix(key)),
    }
}

/// The points and keys that one write set touches. See the table in the module `certify`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Footprint {
    /// The id of the transaction.
    pub id: TransactionId,
    /// Sequences of its origin below this are settled.
    pub low_water: u64,
    /// Written and checked: records updated and deleted, unique keys given and taken.
    pub points: Vec<u64>,
    /// Written, not checked: membership of classes.
    pub memberships: Vec<u64>,
    /// Written, not checked: cut keys of all indexes.
    pub ordered: Vec<(IndexId, [u8; 16])>,
    /// Checked, not written: targets of new references.
    pub dependencies: Vec<u64>,
    /// Added to: records with integers that are changed without being read. Checked against earlier
    /// writers, and remembered for later writers and readers.
    pub adders: Vec<u64>,
    /// How many bytes records and indexes grow by, by the logical formula.
    pub byte_delta: i64,
    /// Checked against emptyings: the records updated, deleted and added to.
    pub(crate) ages: Ages,
    pub(crate) emptied: Vec<Emptying>,
    /// Roughly the memory that it takes while readers keep what it replaces.
    pub(crate) growth_bytes: u64,
}

impl Footprint {
    /// The footprint of a transaction that writes nothing.
    pub(crate) fn nothing(id: TransactionId, low_water: u64) -> Footprint {
        Footprint {
            id,
            low_water,
            points: Vec::new(),
            memberships: Vec::new(),
            ordered: Vec::new(),
            dependencies: Vec::new(),
            adders: Vec::new(),
            ages: Ages::default(),
            emptied: Vec::new(),
            growth_bytes: 0,
            byte_delta: 0,
        }
    }

    /// All points that count as written.
    pub(crate) fn written(&self) -> impl Iterator<Item = u64> + '_ {
        let adders = self.adders.iter().map(|point| adder_point(*point));
        self.points.iter().chain(&self.memberships).copied().chain(adders)
    }
}

/// The point that an adder writes in place of the record's own point.
pub(crate) fn adder_point(record_point: u64) -> u64 {
    record_point ^ 0x9E37_79B9_7F4A_7C15
}

/// A range of keys of one index that was read: both ends cut, both included.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct RangeRead {
    pub(crate) index: IndexId,
    pub(crate) low: KeyPrefix,
    pub(crate) high: KeyPrefix,
}

impl RangeRead {
    /// Widens this range by another one that touches it. False if that one is apart.
    #[inline]
    fn absorb(&mut self, other: &RangeRead) -> bool {
        let touches = self.index == other.index && other.low <= self.high && self.low <= other.high;
        if touches {
            self.low = self.low.min(other.low);
            self.high = self.high.max(other.high);
        }
        touches
    }
}

/// The reads of a serializable transaction; empty for snapshot isolation.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ReadSet {
    pub(crate) points: Vec<u64>,
    pub(crate) ranges: Vec<RangeRead>,
    /// The lists had no memory to grow, and lack some reads. So any later commit is a conflict.
    pub(crate) is_everything: bool,
}

/// The shortest encoding of one range, in bytes.
const RANGE_BYTES: usize = 4 + 16 + 16;
/// Room for a few records with their keys and ages.
const FIRST_POINTS: usize = 16;
/// From so many points or ranges on, a read set looks for repetitions before it grows.
const LARGE_READS: usize = 1 << 16;
/// The encoding of `is_everything`. It ends before it starts, so a release before 0.4 refuses the
/// transaction, rather than certify it without its reads.
const EVERYTHING: RangeRead =
    RangeRead { index: IndexId(u32::MAX), low: [0xFF; 16], high: [0; 16] };

impl ReadSet {
    pub(crate) const NONE: ReadSet =
        ReadSet { points: Vec::new(), ranges: Vec::new(), is_everything: false };

    /// True if nothing was read.
    pub fn is_empty(&self) -> bool {
        self.points.is_empty() && self.ranges.is_empty()
    }

    /// The size of its encoding, in bytes.
    pub fn encoded_bytes(&self) -> usize {
        8 + 8 * self.points.len() + RANGE_BYTES * self.encoded_ranges()
    }

    fn encoded_ranges(&self) -> usize {
        self.ranges.len() + usize::from(self.is_everything)
    }

    pub(crate) fn point(&mut self, point: u64) {
        if self.points.last() != Some(&point) {
            if self.points.capacity() == 0 {
                self.points = Vec::with_capacity(FIRST_POINTS);
            } else if self.points.len() == self.points.capacity()
                && self.points.len() >= LARGE_READS
            {
                self.make_room();
            }
            self.points.push(point);
        }
    }

    /// Completes the reads with the ages of the records that were found.
    #[inline]
    pub(crate) fn add_ages(&mut self, found: &Ages) {
        if !self.is_empty() {
            // Doubling a large list for these few could abort the process.
            if self.points.len() >= LARGE_READS {
                self.make_room_for(found.points().len() + 1, 0);
            }
            found.points().iter().for_each(|age| self.points.push(*age));
            self.points.push(HAS_AGES);
        }
    }

    /// A join reads the same records again and again. So a large set drops its repetitions before
    /// it grows, and its memory is bounded by the data that was read.
    #[cold]
    fn make_room(&mut self) {
        self.normalise();
        // Doubling keeps the time of the sorts in proportion to the reads.
        self.make_room_for(self.points.len(), self.ranges.len());
    }

    /// Reserves memory for more points and ranges, or gives the reads up.
    #[cold]
    fn make_room_for(&mut self, points: usize, ranges: usize) {
        let has_room = !self.is_everything
            && self.points.try_reserve_exact(points).is_ok()
            && self.ranges.try_reserve_exact(ranges).is_ok()
            && heap_has(0);
        if !has_room {
            self.give_up();
        }
    }

    #[cold]
    fn give_up(&mut self) {
        *self = ReadSet { points: vec![HAS_AGES], is_everything: true, ..ReadSet::NONE };
    }

    /// Gives the reads up if their copies on the way to the certifier may not fit.
    #[inline]
    pub(crate) fn prepare_to_travel(&mut self) {
        const COPIES: usize = 3;
        let is_large = self.points.len() + self.ranges.len() >= LARGE_READS;
        if is_large && !heap_has(COPIES * self.encoded_bytes()) {
            self.give_up();
        }
    }

    /// Adds the keys from `low`, itself included, up to `high`.
    #[inline]
    pub(crate) fn keys(&mut self, index: IndexId, low: &[u8], high: Bound<&[u8]>) {
        let low = key_prefix(low);
        // A range that ends before it starts can hold no key.
        if let Some(high) = key_prefix_up_to(high).filter(|high| low <= *high) {
            self.range(index, low, high);
        }
    }

    /// Adds a range. A range that touches the previous range widens it, so that a cursor's steps
    /// become one range.
    pub(crate) fn range(&mut self, index: IndexId, low: KeyPrefix, high: KeyPrefix) {
        if self.ranges.len() == self.ranges.capacity() && self.ranges.len() >= LARGE_READS {
            self.make_room();
        }
        debug_assert!(low <= high, "a range of {index:?} ends before it starts");
        let range = RangeRead { index, low, high };
        if !self.ranges.last_mut().is_some_and(|last| last.absorb(&range)) {
            self.ranges.push(range);
        }
    }

    /// Sorts and merges the reads into their canonical form, with the fewest points and ranges.
    #[inline]
    pub(crate) fn normalise(&mut self) {
        if !self.is_empty() {
            self.sort_and_merge();
        }
    }

    fn sort_and_merge(&mut self) {
        self.points.sort_unstable();
        self.points.dedup();
        // In place, since a second list might find no memory.
        self.ranges.sort_unstable();
        self.ranges.dedup_by(|next, kept| kept.absorb(next));
        let is_before = |a: &&RangeRead, b: &&RangeRead| (a.index, a.high) < (b.index, b.low);
        debug_assert!(self.ranges.iter().is_sorted_by(is_before), "merged ranges overlap");
    }

    /// Appends its wire form.
    pub fn encode(&self, to: &mut Writer) {
        let start = to.len();
        to.u32(u32::try_from(self.points.len()).expect("limited by MAX_READS_BYTES"));
        self.points.iter().for_each(|point| to.u64(*point));
        to.u32(u32::try_from(self.encoded_ranges()).expect("limited by MAX_READS_BYTES"));
        for range in self.ranges.iter().chain(self.is_everything.then_some(&EVERYTHING)) {
            to.u32(range.index.0);
            to.raw(&range.low);
            to.raw(&range.high);
        }
        debug_assert_eq!(to.len() - start, self.encoded_bytes(), "the predicted size is wrong");
    }

    /// Decodes the output of [`ReadSet::encode`]. Never panics. Unknown indexes are harmless here,
    /// as nothing is ever written to them.
    pub fn decode(from: &mut Reader<'_>) -> Result<ReadSet, Malformed> {
        let mut reads = ReadSet::default();
        let points = from.count(8)?;
        if reads.points.try_reserve_exact(points).is_ok() {
            for _ in 0..points {
                reads.points.push(from.u64()?);
            }
        } else {
            from.raw(8 * points)?;
            reads.give_up();
        }
        let ranges = from.count(RANGE_BYTES)?;
        let has_room = reads.ranges.try_reserve_exact(ranges).is_ok();
        for _ in 0..ranges {
            let index = IndexId(from.u32()?);
            let low = key_prefix(from.raw(16)?);
            let high = key_prefix(from.raw(16)?);
            let range = RangeRead { index, low, high };
            if low <= high && has_room {
                reads.ranges.push(range);
            } else if low <= high || range == EVERYTHING {
                reads.is_everything = true;
            } else {
                return Err(from.malformed("a range read that ends before it starts"));
            }
        }
        Ok(reads)
    }
}

/// True if the allocator would give `bytes`, and still have some for the small allocations of the
/// process, whose failure aborts it.
#[cold]
fn heap_has(bytes: usize) -> bool {
    const SPARE_BYTES: usize = 2 << 20;
    let mut trial = Vec::<u8>::new();
    let has_them = trial.try_reserve_exact(bytes + SPARE_BYTES).is_ok();
    std::hint::black_box(trial); // or the compiler would remove the allocation
    has_them
}

/// Records a write at `index` in `last`.
pub(crate) fn raise(last: &mut Index, index: Index) {
    *last = (*last).max(index);
}

#[cfg(test)]
#[allow(clippy::unwrap_used)]
mod tests {
    use super::*;

    #[test]
    fn reads_that_were_given_up_arrive_as_such() {
        let mut reads = ReadSet::default();
        reads.give_up();
        let mut writer = Writer::new();
        reads.encode(&mut writer);
        assert_eq!(writer.len(), reads.encoded_bytes());
        assert_eq!(ReadSet::decode(&mut Reader::new(&writer.finish())).unwrap(), reads);
    }

    #[test]
    fn prefixes_are_ordered_as_keys_are() {
        let keys: [&[u8]; 5] = [b"", b"a", b"ab", b"abcdefghijklmnopq", b"b"];
        for pair in keys.windows(2) {
            assert!(key_prefix(pair[0]) <= key_prefix(pair[1]), "{pair:?}");
        }
    }

    #[test]
    fn a_bound_is_cut_to_the_safe_side() {
        let excluded = |key| key_prefix_up_to(Bound::Excluded(key));
        assert_eq!(excluded(b""), None);
        assert!(excluded(b"b").is_some_and(|high| high < key_prefix(b"b")));
        assert!(excluded(b"b").is_some_and(|high| high >= key_prefix(b"azzzzzzzzzzzzzzzzz")));
        let long = b"0123456789abcdef!";
        assert_eq!(excluded(long), Some(key_prefix(long)));
        assert_eq!(key_prefix_up_to(Bound::Included(b"b")), Some(key_prefix(b"b")));
        assert_eq!(key_prefix_up_to(Bound::Unbounded), Some([0xFF; 16]));
    }

    #[test]
    fn touching_ranges_become_one() {
        let mut reads = ReadSet::default();
        let at = |byte| key_prefix(&[byte]);
        reads.range(IndexId(0), at(3), at(4));
        reads.range(IndexId(0), at(4), at(6));
        reads.range(IndexId(0), at(9), at(9));
        reads.range(IndexId(1), at(4), at(6));
        reads.range(IndexId(0), at(1), at(3));
        reads.normalise();
        let expected = [(0, 1, 6), (0, 9, 9), (1, 4, 6)];
        let expected = expected.map(|(index, low, high)| RangeRead {
            index: IndexId(index),
            low: at(low),
            high: at(high),
        });
        assert_eq!(reads.ranges, expected);
    }

    #[test]
    fn repeated_reads_take_no_more_memory() {
        let mut reads = ReadSet::default();
        for step in 0..300_000_u64 {
            reads.point(step % 1000);
            let key = key_prefix(&[(step % 100) as u8]);
            reads.range(IndexId(0), key, key);
        }
        assert!(reads.points.len().max(reads.ranges.len()) <= 1 << 17);
        reads.normalise();
        assert_eq!((reads.points.len(), reads.ranges.len()), (1000, 100));
    }

    #[test]
    fn a_read_set_survives_its_encoding() {
        let mut reads = ReadSet::default();
        reads.point(7);
        reads.point(9);
        reads.range(IndexId(3), [1; 16], [2; 16]);
        let mut writer = Writer::new();
        reads.encode(&mut writer);
        let bytes = writer.finish();
        assert_eq!(bytes.len(), reads.encoded_bytes());
        assert_eq!(ReadSet::decode(&mut Reader::new(&bytes)).unwrap(), reads);
        for cut in 0..bytes.len() {
            assert!(ReadSet::decode(&mut Reader::new(&bytes[..cut])).is_err(), "cut at {cut}");
        }
    }
}
