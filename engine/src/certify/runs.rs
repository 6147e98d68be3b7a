//! Keys that were written, in runs that are sorted late.
//!
//! Every write of a key is noted, but the notes are rarely searched: only a transaction that read a
//! range and also writes needs them. So a note is appended, and sorted together with others once
//! there are many: two runs of similar length are merged, as a binary counter carries. Each note is
//! moved about a dozen times, always through sequential memory, which is much quicker than an
//! insert into a tree. Notes that arrive in order are moved once.
//!
//! Invariants: runs are sorted by key, each at least twice as long as the next; `newest` has fewer
//! than [`NEWEST_MAX`] notes.

use super::footprint::RangeRead;
use super::history::{OrderedKey, merged};
use crate::Index;

type Note = (OrderedKey, Index);

/// The most unsorted notes; they are searched linearly.
const NEWEST_MAX: usize = 64;

/// The written keys of the open history generation.
#[derive(Clone, Debug, Default)]
pub(super) struct Runs {
    newest: Vec<Note>,
    /// The longest first.
    runs: Vec<Vec<Note>>,
}

impl Runs {
    /// Starts from sorted notes with distinct keys.
    pub(super) fn from_sorted(notes: Vec<Note>) -> Runs {
        debug_assert!(super::history::ascends(&notes), "the notes are out of order");
        Runs { newest: Vec::new(), runs: vec![notes] }
    }

    /// Notes the keys of one write set. Many keys become one run, without merging copies of them.
    pub(super) fn extend(&mut self, keys: &[OrderedKey], index: Index) {
        self.newest.extend(keys.iter().map(|key| (*key, index)));
        if self.newest.len() < NEWEST_MAX {
            return;
        }
        let mut run = std::mem::replace(&mut self.newest, Vec::with_capacity(NEWEST_MAX));
        run.sort_unstable();
        dedup(&mut run);
        while let Some(last) =
            self.runs.pop_if(|last| last.len() < 2 * run.len() || is_behind(&run, last))
        {
            run = both(last, run);
        }
        self.runs.push(run);
        self.assert_invariants();
    }

    /// In debug builds, panics if the lengths break an invariant of the module.
    fn assert_invariants(&self) {
        let lengths = || self.runs.iter().map(Vec::len);
        debug_assert!(self.newest.len() < NEWEST_MAX, "{} unsorted notes", self.newest.len());
        debug_assert!(
            lengths().is_sorted_by(|a, b| *a >= 2 * b),
            "runs of {:?} notes",
            Vec::from_iter(lengths())
        );
    }

    /// True if a key in the range was written after `snapshot`.
    pub(super) fn has_after(&self, range: &RangeRead, snapshot: Index) -> bool {
        let (low, high) = ((range.index, range.low), (range.index, range.high));
        let in_run = |run: &Vec<Note>| {
            let first = run.partition_point(|(key, _)| *key < low);
            let inside = run[first..].iter().take_while(|(key, _)| *key <= high);
            inside.into_iter().any(|(_, index)| *index > snapshot)
        };
        let is_new = |(key, index): &Note| (low..=high).contains(key) && *index > snapshot;
        self.newest.iter().any(is_new) || self.runs.iter().any(in_run)
    }

    /// All keys, sorted and distinct, each with its newest log index.
    pub(super) fn into_sorted(mut self) -> Vec<Note> {
        let mut all = self.newest;
        all.sort_unstable();
        dedup(&mut all);
        while let Some(run) = self.runs.pop() {
            all = both(run, all);
        }
        all.shrink_to_fit();
        all
    }
}

/// True if `run` only has keys greater than all in `last`.
fn is_behind(run: &[Note], last: &[Note]) -> bool {
    last.last().map(|(key, _)| key) < run.first().map(|(key, _)| key)
}

/// Merges two runs. Keys that are written in ascending order extend a single run, and no note is
/// moved again.
fn both(mut older: Vec<Note>, mut newer: Vec<Note>) -> Vec<Note> {
    if !is_behind(&newer, &older) {
        return merged(&older, &newer);
    }
    older.append(&mut newer);
    older
}

/// Keeps only the newest note of each key in sorted `notes`.
fn dedup(notes: &mut Vec<Note>) {
    debug_assert!(notes.is_sorted(), "duplicates in unsorted notes would stay");
    notes.dedup_by(|next, kept| {
        let is_same = next.0 == kept.0;
        if is_same {
            kept.1 = kept.1.max(next.1);
        }
        is_same
    });
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;

    use quorate_schema::IndexId;

    use super::*;
    use crate::certify::key_prefix;

    #[test]
    fn a_written_key_is_found_however_it_was_sorted() {
        let (mut runs, mut model) = (Runs::default(), BTreeMap::new());
        let mut random = quorate_kit::Random::congruential(1, 1);
        for index in 1..5000 {
            let number = random.bits();
            let key = (IndexId((number >> 27) as u32 % 2), key_prefix(&[(number >> 7) as u8; 2]));
            runs.extend(&[key], Index(index));
            model.insert(key, Index(index));
            let low = (number >> 17) as u8;
            let range = RangeRead {
                index: IndexId(0),
                low: key_prefix(&[low]),
                high: key_prefix(&[low.saturating_add(3)]),
            };
            let snapshot = Index(index.saturating_sub(number >> 19));
            let mut inside = model.range((range.index, range.low)..=(range.index, range.high));
            let expected = inside.any(|(_, last)| *last > snapshot);
            assert_eq!(runs.has_after(&range, snapshot), expected, "at {index}");
        }
        assert!(runs.into_sorted().into_iter().eq(model));
    }
}
