//! The entries that a transaction put into one index, sorted only when a cursor needs their order.
//!
//! Most transactions never walk an index that they write, and ask it for exact keys at most. So an
//! entry that comes out of order waits in a list, which gets a hash table at the first look-up.
//!
//! Invariants: each entry is in `sorted` or in `waiting`; `places` covers the first `places.len()`
//! entries of `waiting`. An entry is hashed once and sorted once at most, so no order of calls
//! takes quadratic time.

use std::collections::HashMap;
use std::hash::BuildHasherDefault;
use std::ops::{Bound, RangeBounds};

use super::ascending::Ascending;
use super::overlay::{EntryKey, RecordKey};
use crate::hashing::{MultiplyHasher, hash};
use crate::store::KeyBytes;

/// A transaction's own entries in one index.
#[derive(Debug, Default)]
pub(super) struct Added {
    sorted: Ascending<EntryKey, ()>,
    waiting: Vec<EntryKey>,
    /// Positions in `waiting`, by the hash of the key.
    places: HashMap<u64, usize, BuildHasherDefault<MultiplyHasher>>,
}

impl Added {
    pub(super) fn is_empty(&self) -> bool {
        self.sorted.is_empty() && self.waiting.is_empty()
    }

    /// Adds an entry that is not there.
    pub(super) fn insert(&mut self, entry: EntryKey) {
        let is_behind = |run: &[(EntryKey, ())]| run.last().is_none_or(|last| last.0 < entry);
        if self.waiting.is_empty() && self.sorted.as_run().is_some_and(is_behind) {
            let is_new = self.sorted.insert(entry, ());
            debug_assert!(is_new, "a record is twice under one key");
        } else {
            self.waiting.push(entry);
        }
    }

    /// False if the entry is not there.
    pub(super) fn remove(&mut self, entry: &EntryKey) -> bool {
        // A rollback takes the newest entries first.
        if self.waiting.pop_if(|last| last == entry).is_some() {
            if self.places.len() > self.waiting.len() {
                self.places.remove(&hash(&entry.0));
            }
            debug_assert!(self.places.len() <= self.waiting.len(), "a place outlives its entry");
            return true;
        }
        if self.waiting_with(&entry.0) == Some(entry.1) {
            self.in_order();
        }
        self.sorted.remove(entry).is_some()
    }

    /// The first record from `from` on that has exactly this key.
    pub(super) fn first_with(&mut self, key: &[u8], from: Bound<RecordKey>) -> Option<RecordKey> {
        let wanted = (from, Bound::Unbounded);
        let waiting = self.waiting_with(key).filter(|record| wanted.contains(record));
        let next = match (self.sorted.as_run(), from) {
            // A run can be searched without a copy of the key.
            (Some(run), Bound::Unbounded) => {
                let is_before = |(entry, ()): &(EntryKey, ())| *entry.0 < *key;
                let run = if run.last().is_some_and(is_before) { &[] } else { run };
                run.get(run.partition_point(is_before)).map(|(entry, ())| entry)
            }
            _ => {
                let low = match from {
                    Bound::Unbounded => Bound::Included((KeyBytes::from(key), RecordKey::MIN)),
                    from => from.map(|from| (KeyBytes::from(key), from)),
                };
                self.sorted.from(&low).next().map(|(entry, ())| entry)
            }
        };
        let sorted = next.filter(|entry| *entry.0 == *key).map(|entry| entry.1);
        sorted.into_iter().chain(waiting).min()
    }

    /// All entries, sorted.
    pub(super) fn in_order(&mut self) -> &Ascending<EntryKey, ()> {
        if !self.waiting.is_empty() {
            self.places = HashMap::default(); // clearing would cost its capacity each time
            self.waiting.sort_unstable();
            for entry in self.waiting.drain(..) {
                assert!(self.sorted.insert(entry, ()), "a record is twice under one key");
            }
        }
        &self.sorted
    }

    /// The waiting record with this key. The table has one place for each hash, so two entries with
    /// the same hash make all entries sorted.
    fn waiting_with(&mut self, key: &[u8]) -> Option<RecordKey> {
        if self.waiting.is_empty() {
            return None;
        }
        for place in self.places.len()..self.waiting.len() {
            if self.places.insert(hash(&self.waiting[place].0), place).is_some() {
                self.in_order();
                return None;
            }
        }
        debug_assert_eq!(self.places.len(), self.waiting.len(), "a waiting entry is not hashed");
        let (found, record) = &self.waiting[*self.places.get(&hash(key))?];
        (**found == *key).then_some(*record)
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use proptest::prelude::*;

    use super::*;

    /// Short and long keys.
    fn entry(key: u8, record: u64) -> EntryKey {
        (KeyBytes::from(&vec![key; usize::from(key)][..]), RecordKey::Provisional(record))
    }

    proptest! {
        #[test]
        fn it_is_a_set(steps in prop::collection::vec((0..20, 0..30u8, 0..3u64), 0..200)) {
            let (mut added, mut model) = (Added::default(), BTreeSet::new());
            let mut newest = Vec::new();
            for (step, key, record) in steps {
                let entry = entry(key, record);
                match step {
                    0..8 if model.insert(entry.clone()) => {
                        newest.push(entry.clone());
                        added.insert(entry);
                    }
                    0..10 => prop_assert_eq!(added.remove(&entry), model.remove(&entry)),
                    10..13 => {
                        let entry = newest.pop().unwrap_or(entry);
                        prop_assert_eq!(added.remove(&entry), model.remove(&entry));
                    }
                    13 => prop_assert!(added.in_order().iter().map(|one| one.0).eq(&model)),
                    _ => {
                        let (key, at) = entry;
                        for from in [Bound::Unbounded, Bound::Included(at), Bound::Excluded(at)] {
                            let mut all = model.iter().filter(|e| e.0 == key).map(|e| e.1);
                            let first = all.find(|one| (from, Bound::Unbounded).contains(one));
                            prop_assert_eq!(added.first_with(&key, from), first);
                        }
                    }
                }
                prop_assert_eq!(added.is_empty(), model.is_empty());
            }
        }
    }

    #[test]
    fn look_ups_between_inserts_sort_nothing() {
        let mut added = Added::default();
        for entry in (0..200).rev().map(|key| entry(key, 0)) {
            assert_eq!(added.first_with(&entry.0, Bound::Unbounded), None);
            added.insert(entry.clone());
            assert_eq!(added.first_with(&entry.0, Bound::Unbounded), Some(entry.1));
        }
        assert_eq!(added.sorted.len(), 1);
    }
}
