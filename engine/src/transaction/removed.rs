//! The entries that a transaction removed from an index of its snapshot, with runs of adjacent
//! removed entries.
//!
//! A search for the next remaining entry skips the removed entries. A program that repeatedly
//! deletes the first record of an index would skip all earlier deletions each time. So entries that
//! were skipped once are remembered as a *run*, which the next search skips in one step.
//!
//! Invariant: from the first to the last entry of a run the snapshot has only removed entries.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Bound;

use super::overlay::EntryKey;

/// The removed entries of one index.
#[derive(Clone, Debug, Default)]
pub(super) struct Removed {
    entries: BTreeSet<EntryKey>,
    /// The last entry of each run, by its first.
    runs: BTreeMap<EntryKey, EntryKey>,
}

impl Removed {
    pub(super) fn is_empty(&self) -> bool {
        self.entries.is_empty()
    }

    pub(super) fn insert(&mut self, entry: EntryKey) {
        let record = entry.1;
        let is_new = self.entries.insert(entry);
        debug_assert!(is_new, "an entry of {record:?} is removed twice");
    }

    /// Puts an entry back; false if it was not removed.
    pub(super) fn restore(&mut self, entry: &EntryKey) -> bool {
        if !self.entries.remove(entry) {
            return false;
        }
        let (first, last) = self.run_of(entry);
        if first == last {
            return true;
        }
        // The entries on each side stay a run: otherwise a program that undoes many changes would
        // skip them one by one each time.
        self.runs.remove(&first);
        let before = self.entries.range(&first..entry).next_back().cloned();
        let behind = self.entries.range(entry..=&last).next().cloned();
        self.runs.extend(before.map(|before| (first, before)));
        self.runs.extend(behind.map(|behind| (behind, last)));
        true
    }

    /// The first entry of the snapshot from `at` on, forward or back, that is not removed. `beside`
    /// finds the neighbour of an entry in that direction.
    pub(super) fn pass(
        &mut self,
        mut at: Option<EntryKey>,
        is_forward: bool,
        mut beside: impl FnMut(&EntryKey) -> Option<EntryKey>,
    ) -> Option<EntryKey> {
        while let Some(entry) = at.take_if(|entry| self.entries.contains(entry)) {
            let (first, last) = self.run_of(&entry);
            at = beside(if is_forward { &last } else { &first });
            debug_assert!(
                self.entries.contains(&first),
                "a run starts at a live entry: {:?}",
                first.1
            );
            debug_assert!(self.entries.contains(&last), "a run ends at a live entry: {:?}", last.1);
            let is_past = |next: &EntryKey| if is_forward { *next > last } else { *next < first };
            debug_assert!(at.as_ref().is_none_or(is_past), "the search does not advance");
            if let Some(next) = at.as_ref().filter(|next| self.entries.contains(next)) {
                let (next_first, next_last) = self.run_of(next);
                self.runs.remove(&first);
                self.runs.remove(&next_first);
                self.runs.insert(first.min(next_first), last.max(next_last));
            }
        }
        at
    }

    /// Both ends of the run that a removed entry is in.
    fn run_of(&self, entry: &EntryKey) -> (EntryKey, EntryKey) {
        let before = self.runs.range((Bound::Unbounded, Bound::Included(entry))).next_back();
        let run = before.filter(|(_, last)| *last >= entry).unwrap_or((entry, entry));
        (run.0.clone(), run.1.clone())
    }
}

#[cfg(test)]
mod tests {
    use super::super::overlay::RecordKey;
    use super::*;
    use crate::store::KeyBytes;

    fn entry(number: u64) -> EntryKey {
        (KeyBytes::from(&[][..]), RecordKey::Committed(number))
    }

    #[test]
    fn runs_survive_when_entries_in_them_are_restored() {
        const COUNT: u64 = 1000;
        let mut removed = Removed::default();
        (0..COUNT).for_each(|number| removed.insert(entry(number)));
        let mut steps = 0;
        let mut first_left = |removed: &mut Removed, from: u64| {
            let next = |last: &EntryKey| {
                steps += 1;
                Some(entry(last.1.committed().unwrap() + 1))
            };
            removed.pass(Some(entry(from)), true, next)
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
}
