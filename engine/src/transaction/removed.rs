//! The entries of its snapshot that a transaction no longer sees in one index, and the gaps that
//! they leave.
//!
//! An entry is gone if it is listed here, or if its record is [deleted](super::deleted). A search
//! for the next remaining entry passes over those. A program that repeatedly deletes the first
//! record of an index would pass all earlier deletions each time. So the entries that were passed
//! once are remembered as a *gap*, which the next search passes in one step.
//!
//! Invariants: both ends of a gap are entries of the snapshot, and all entries between them are
//! gone; gaps share no more than an end.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Bound;

use super::overlay::{EntryKey, RecordKey};

/// The removed entries of one index.
#[derive(Clone, Debug, Default)]
pub(super) struct Removed {
    entries: BTreeSet<EntryKey>,
    /// The upper end of each gap, by its lower end.
    gaps: BTreeMap<EntryKey, EntryKey>,
}

impl Removed {
    /// True if no entry is listed.
    pub(super) fn is_empty(&self) -> bool {
        self.entries.is_empty()
    }

    pub(super) fn has_gaps(&self) -> bool {
        !self.gaps.is_empty()
    }

    pub(super) fn insert(&mut self, entry: EntryKey) {
        let record = entry.1;
        let is_new = self.entries.insert(entry);
        debug_assert!(is_new, "an entry of {record:?} is removed twice");
    }

    /// Puts a listed entry back; false if it is not listed.
    pub(super) fn restore(&mut self, entry: &EntryKey) -> bool {
        let was_removed = self.entries.remove(entry);
        if was_removed {
            self.split_gap(entry);
        }
        was_removed
    }

    /// Notes that an entry is visible again. The entries on each side stay a gap: otherwise a
    /// program that undoes many changes would pass them one by one each time.
    pub(super) fn split_gap(&mut self, entry: &EntryKey) {
        if let Some((_, high)) = self.gaps.range_mut(..entry).next_back()
            && *high > *entry
        {
            let end = std::mem::replace(high, entry.clone());
            self.gaps.insert(entry.clone(), end);
        }
    }

    /// The first entry of the snapshot from `at` on, forward or back, that is not gone. `beside`
    /// finds the neighbour of an entry in that direction. A gap may lead beyond the entries that
    /// `beside` gives.
    pub(super) fn pass(
        &mut self,
        mut at: EntryKey,
        is_forward: bool,
        is_deleted: impl Fn(RecordKey) -> bool,
        mut beside: impl FnMut(&EntryKey) -> Option<EntryKey>,
    ) -> Option<EntryKey> {
        let (mut start, mut is_wide) = (None, false);
        let is_found = loop {
            if !is_deleted(at.1) && !self.entries.contains(&at) {
                break true;
            }
            let gap = self.take_gap(&at, is_forward);
            let is_long_step = gap.is_some() || start.is_some();
            let step = gap.or_else(|| beside(&at).map(|next| (at.clone(), next)));
            let Some((near, far)) = step else { break false };
            debug_assert!(if is_forward { far > at } else { far < at }, "the search stands still");
            start.get_or_insert(near);
            is_wide |= is_long_step;
            at = far;
        };
        if let Some(start) = start.filter(|_| is_wide) {
            let (low, high) = if is_forward { (start, at.clone()) } else { (at.clone(), start) };
            self.gaps.insert(low, high);
        }
        is_found.then_some(at)
    }

    /// Removes the gap that leads on from an entry, and returns its near and its far end.
    fn take_gap(&mut self, at: &EntryKey, is_forward: bool) -> Option<(EntryKey, EntryKey)> {
        let up_to = if is_forward { Bound::Included(at) } else { Bound::Excluded(at) };
        let (low, high) = self.gaps.range((Bound::Unbounded, up_to)).next_back()?;
        let leads_on = if is_forward { high > at } else { high >= at };
        let low = leads_on.then(|| low.clone())?;
        let high = self.gaps.remove(&low)?;
        Some(if is_forward { (low, high) } else { (high, low) })
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;
    use crate::store::KeyBytes;

    fn entry(number: u64) -> EntryKey {
        (KeyBytes::from(&[][..]), RecordKey::Committed(number))
    }

    fn number(entry: &EntryKey) -> u64 {
        entry.1.committed().unwrap()
    }

    #[test]
    fn gaps_survive_when_entries_in_them_are_restored() {
        const COUNT: u64 = 1000;
        let mut removed = Removed::default();
        (0..COUNT).for_each(|number| removed.insert(entry(number)));
        let mut steps = 0;
        let mut first_left = |removed: &mut Removed, from: u64| {
            let next = |last: &EntryKey| {
                steps += 1;
                Some(entry(number(last) + 1))
            };
            removed.pass(entry(from), true, |_| false, next)
        };
        assert_eq!(first_left(&mut removed, 0), Some(entry(COUNT)));
        // From the front, from the end, and in the middle.
        let all = (0..300).chain((700..COUNT).rev()).chain((300..500).map(|n| 800 - n));
        for number in all {
            assert!(removed.restore(&entry(number)) && !removed.restore(&entry(number)));
            assert_eq!(first_left(&mut removed, number), Some(entry(number)));
            let is_left = |number: &u64| !removed.entries.contains(&entry(*number));
            let left = (number + 1..=COUNT).find(is_left);
            assert_eq!(first_left(&mut removed, number + 1), left.map(entry));
        }
        assert!(steps < 3 * COUNT, "{steps} steps");
    }

    proptest! {
        #[test]
        fn a_search_finds_the_next_remaining_entry(
            steps in prop::collection::vec((0..10, 0..16u64), 0..300),
        ) {
            let (mut removed, mut deleted) = (Removed::default(), BTreeSet::new());
            for (step, at) in steps {
                let is_gone =
                    |at: &u64| deleted.contains(at) || removed.entries.contains(&entry(*at));
                let (is_free, is_forward) = (!is_gone(&at), step % 2 == 0);
                let expected = match is_forward {
                    true => (at..16).find(|at| !is_gone(at)),
                    false => (0..=at).rfind(|at| !is_gone(at)),
                };
                let beside = |last: &EntryKey| {
                    let next = number(last).checked_add_signed(if is_forward { 1 } else { -1 });
                    next.filter(|next| *next < 16).map(entry)
                };
                match step {
                    0..2 if is_free => removed.insert(entry(at)),
                    2..5 if is_free => drop(deleted.insert(at)),
                    5 if deleted.remove(&at) => removed.split_gap(&entry(at)),
                    5 => drop(removed.restore(&entry(at))),
                    _ => {
                        let is_deleted = |it: RecordKey| deleted.contains(&it.committed().unwrap());
                        let found = removed.pass(entry(at), is_forward, is_deleted, beside);
                        prop_assert_eq!(found, expected.map(entry));
                    }
                }
            }
        }
    }
}
