//! The keys and ranges of an index with a suffix, such as `tree<state> by_state then id`.
//!
//! A cut key would mostly lose its suffix. So each key is also written under ids that no index has.
//! A *group* is the keys with equal declared parts, and the *leading* parts are all but their last.
//!
//! | id | key | for reads of |
//! | --- | --- | --- |
//! | the index's | the declared parts, cut | whole groups |
//! | with [`SUFFIXES`] | their hash, and the suffix | a part of a group |
//! | with [`LAST_PARTS`] | a hash of long leading parts, the last part | whole groups with those |
//!
//! A range has a partial group at each end at most. So the reader of the first job in a queue does
//! not meet the jobs that are appended, and no reader meets a group that it has not looked at.
//!
//! A pending autoid is written as the greatest number. Its real number is at least the counter in
//! the reader's snapshot, so a read that reaches that counter extends to the end of its group.

use std::ops::{Bound, RangeInclusive};

use quorate_schema::{Dictionary, IndexDef, IndexId, KeyBuffer, prefix_end};
use xxhash_rust::xxh3::xxh3_64;

use super::footprint::{Footprint, KeyPrefix, ReadSet, key_prefix};

/// A read set with this many ranges notes only whole groups. Their ranges merge into one, whereas
/// a long scan would leave a range for each group.
const EXACT_RANGES_MAX: usize = 256;

/// Bits that the id of no index has.
const SUFFIXES: u32 = 1 << 31;
const LAST_PARTS: u32 = 1 << 30;

/// Longer leading parts are hashed to this length. That leaves room for a number with a null mark.
const LEADING_BYTES: usize = 7;

/// Splits a key behind its leading parts, if they are long.
fn split_long<'k>(
    (dictionary, index): (&Dictionary, &IndexDef),
    key: &'k [u8],
) -> Option<(&'k [u8], &'k [u8])> {
    dictionary.split_leading(index, key).filter(|(leading, _)| leading.len() > LEADING_BYTES)
}

fn last_part_key(leading: &[u8], last: &[u8]) -> KeyBuffer {
    let hash = xxh3_64(leading).to_be_bytes();
    // One byte beyond a prefix shows that the key is cut.
    hash[..LEADING_BYTES].iter().chain(last).copied().take(size_of::<KeyPrefix>() + 1).collect()
}

fn suffix_key(group: &[u8], suffix: u64) -> KeyPrefix {
    (u128::from(xxh3_64(group)) << 64 | u128::from(suffix)).to_be_bytes()
}

/// The bytes of a suffix, filled with zeros, as a number of the same order.
fn number(suffix: &[u8]) -> u64 {
    (u128::from_be_bytes(key_prefix(suffix)) >> 64) as u64
}

impl Footprint {
    /// Adds a key that is given or taken.
    #[inline(never)]
    pub(crate) fn add_suffixed(&mut self, dictionary: &Dictionary, index: &IndexDef, key: &[u8]) {
        let (group, suffix) = dictionary.split_key(index, key);
        self.ordered.push((index.id, key_prefix(group)));
        self.ordered.push((IndexId(index.id.0 | SUFFIXES), suffix_key(group, number(suffix))));
        if let Some((leading, last)) = split_long((dictionary, index), group) {
            let key = key_prefix(&last_part_key(leading, last));
            self.ordered.push((IndexId(index.id.0 | LAST_PARTS), key));
        }
    }
}

impl ReadSet {
    /// As [`ReadSet::keys`]. `next_autoid` is the snapshot's counter, if the suffix is an autoid.
    #[inline(never)]
    pub(crate) fn suffixed_keys(
        &mut self,
        (dictionary, index): (&Dictionary, &IndexDef),
        (low, high): (&[u8], Bound<&[u8]>),
        next_autoid: Option<u64>,
    ) {
        let (first_group, from) = dictionary.split_key(index, low);
        let (last_group, to) = match high {
            Bound::Excluded(key) if key <= low => return,
            Bound::Included(key) | Bound::Excluded(key) => dictionary.split_key(index, key),
            Bound::Unbounded => Default::default(),
        };
        if self.ranges.len() >= EXACT_RANGES_MAX {
            let high = if to.is_empty() { high } else { Bound::Included(last_group) };
            return self.keys(index.id, first_group, high);
        }
        let mut groups_end = high;
        if !to.is_empty() {
            let is_one_group = first_group == last_group;
            let least = if is_one_group { number(from) } else { 0 };
            let is_excluded = matches!(high, Bound::Excluded(_));
            if let Some(most) = number(to).checked_sub(is_excluded.into()) {
                let has_pending = next_autoid.is_some_and(|next| most >= next);
                let most = if has_pending { u64::MAX } else { most };
                self.part_of_group(index, last_group, least..=most);
            }
            if is_one_group {
                return;
            }
            groups_end = Bound::Excluded(last_group);
        }
        if from.is_empty() {
            return self.groups((dictionary, index), low, groups_end);
        }
        self.part_of_group(index, first_group, number(from)..=u64::MAX);
        // Cut to 16 bytes, an empty range behind the first group could cover that group.
        if let Some(next) = prefix_end(first_group)
            && groups_end != Bound::Excluded(&next[..])
        {
            self.groups((dictionary, index), &next, groups_end);
        }
    }

    fn groups(
        &mut self,
        of @ (_, index): (&Dictionary, &IndexDef),
        low: &[u8],
        high: Bound<&[u8]>,
    ) {
        let Some((leading, from)) = split_long(of, low) else {
            return self.keys(index.id, low, high);
        };
        let to = match high {
            Bound::Included(key) | Bound::Excluded(key) if key.starts_with(leading) => {
                high.map(|key| last_part_key(leading, &key[leading.len()..]))
            }
            Bound::Excluded(key) if prefix_end(leading).is_some_and(|end| end == key) => {
                Bound::Included(last_part_key(leading, &[0xFF; size_of::<KeyPrefix>()]))
            }
            _ => return self.keys(index.id, low, high),
        };
        let (from, to) = (last_part_key(leading, from), to.as_ref().map(|key| &key[..]));
        self.keys(IndexId(index.id.0 | LAST_PARTS), &from, to);
    }

    fn part_of_group(&mut self, index: &IndexDef, group: &[u8], suffixes: RangeInclusive<u64>) {
        if !suffixes.is_empty() {
            let (least, most) = suffixes.into_inner();
            self.range(
                IndexId(index.id.0 | SUFFIXES),
                suffix_key(group, least),
                suffix_key(group, most),
            );
        }
    }
}
