//! The records that a cursor returned in its pass through an ordered index, so that it returns no
//! record twice.
//!
//! A program may change the very field by which it walks. The record then moves ahead of the
//! cursor, where it would be met again, changed again, and so on for ever.
//!
//! As long as the transaction has not written to the index, the cursor has returned exactly the
//! entries between the start of its pass and its position. Nothing need be remembered, so such a
//! pass costs nothing extra. From the first write on, each returned record is remembered by its
//! number, in sorted runs, each at least twice as long as the next. Copies of a cursor or its
//! position share the runs.

use std::sync::Arc;

use super::overlay::{EntryKey, RecordKey};

/// The direction of a cursor's steps.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Way {
    Forward,
    Back,
}

/// The state of one pass.
#[derive(Clone, Debug)]
pub(super) struct Trail {
    way: Way,
    /// The start of the pass; None if it began at an end of the range.
    from: Option<EntryKey>,
    /// None while the transaction has not written to the index.
    met: Option<Box<Met>>,
}

/// The records returned before and since the transaction's first write to the index.
#[derive(Clone, Debug, Default)]
struct Met {
    /// The cursor's position at that first write; None if the write came before the pass.
    until: Option<EntryKey>,
    given: Given,
}

/// Records by their numbers.
#[derive(Clone, Debug, Default)]
struct Given {
    newest: Vec<u64>,
    /// Sorted, the longest first.
    runs: Vec<Arc<[u64]>>,
}

/// The most unsorted numbers; they are searched linearly.
const NEWEST_MAX: usize = 64;

impl Trail {
    /// The trail of a pass that begins at `from`, or at an end of the range.
    pub(super) fn new(way: Way, from: Option<EntryKey>, is_written: bool) -> Trail {
        Trail { way, from, met: is_written.then(Box::default) }
    }

    /// True if it remembers each returned record.
    pub(super) fn is_noting(&self) -> bool {
        self.met.is_some()
    }

    /// Call before each step from `here`, where the cursor returned a record. A change of direction
    /// begins a new pass.
    pub(super) fn go_on(&mut self, way: Way, here: &EntryKey, is_written: bool) {
        if self.way != way {
            *self = Trail::new(way, Some(here.clone()), false);
        }
        if is_written && self.met.is_none() {
            let mut met = Met { until: Some(here.clone()), given: Given::default() };
            met.given.push(here.1);
            self.met = Some(Box::new(met));
        }
    }

    /// Remembers that a record is returned, if necessary.
    pub(super) fn give(&mut self, record: RecordKey) {
        if let Some(met) = &mut self.met {
            met.given.push(record);
        }
    }

    /// True if this pass has returned a record. `before` gives the record's entry in the snapshot,
    /// if that entry was in the range.
    pub(super) fn has_given(
        &self,
        record: RecordKey,
        before: impl FnOnce() -> Option<EntryKey>,
    ) -> bool {
        let Some(met) = &self.met else { return false };
        if met.given.contains(record) {
            return true;
        }
        let Some(until) = &met.until else { return false };
        before().is_some_and(|entry| match self.way {
            Way::Forward => entry <= *until && self.from.as_ref().is_none_or(|from| *from <= entry),
            Way::Back => entry >= *until && self.from.as_ref().is_none_or(|from| *from >= entry),
        })
    }
}

impl Given {
    fn push(&mut self, record: RecordKey) {
        self.newest.push(number(record));
        if self.newest.len() < NEWEST_MAX {
            return;
        }
        let mut run = std::mem::take(&mut self.newest);
        run.sort_unstable();
        while let Some(last) = self.runs.pop_if(|last| last.len() < 2 * run.len()) {
            run.extend_from_slice(&last);
            run.sort(); // two runs in order are merged
        }
        self.runs.push(run.into());
        debug_assert!(self.runs.is_sorted_by(|a, b| a.len() >= 2 * b.len()), "too many runs");
    }

    fn contains(&self, record: RecordKey) -> bool {
        let number = number(record);
        self.newest.contains(&number)
            || self.runs.iter().any(|run| run.binary_search(&number).is_ok())
    }
}

/// Provisional numbers leave the highest bit free.
fn number(record: RecordKey) -> u64 {
    let (RecordKey::Committed(raw) | RecordKey::Provisional(raw)) = record;
    debug_assert_eq!(raw >> 63, 0, "{record:?} uses the highest bit");
    match record {
        RecordKey::Committed(id) => id,
        RecordKey::Provisional(number) => number | 1 << 63,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn returned_records_are_remembered_and_copies_are_independent() {
        let mut given = Given::default();
        let record = |number: u64| match number % 3 {
            0 => RecordKey::Provisional(number * 7919 % 5000),
            _ => RecordKey::Committed(number * 7919 % 5000),
        };
        (0..2000).for_each(|number| given.push(record(number)));
        let copy = given.clone();
        (2000..5000).for_each(|number| given.push(record(number)));
        for number in 0..5000 {
            assert!(given.contains(record(number)), "{number} was given");
            assert_eq!(copy.contains(record(number)), number < 2000, "{number}");
        }
        assert!(!given.contains(RecordKey::Committed(5000)) && given.runs.len() < 8);
    }
}
