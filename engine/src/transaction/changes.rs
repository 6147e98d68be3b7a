//! The records of the snapshot that a transaction wrote, found by class and id.
//!
//! Most transactions write a few records, so the records are kept in a list that is searched
//! linearly. A longer list gets a hash table. Invariant: `places` is empty, or has the position of
//! every record.

use std::collections::HashMap;
use std::hash::BuildHasherDefault;

use quorate_schema::ClassId;

use super::overlay::Changed;
use crate::hashing::MultiplyHasher;

/// The longest list that is searched linearly.
const SEARCHED_MAX: usize = 8;

/// The written records of the snapshot.
#[derive(Debug, Default)]
pub(super) struct Changes {
    /// In the order of their first writes.
    list: Vec<((ClassId, u64), Changed)>,
    places: HashMap<(ClassId, u64), usize, BuildHasherDefault<MultiplyHasher>>,
}

impl Changes {
    pub(super) const fn new() -> Changes {
        Changes { list: Vec::new(), places: HashMap::with_hasher(BuildHasherDefault::new()) }
    }

    #[inline]
    pub(super) fn is_empty(&self) -> bool {
        self.list.is_empty()
    }

    pub(super) fn len(&self) -> usize {
        self.list.len()
    }

    /// In debug builds, panics if the hash table does not cover the list.
    #[inline]
    pub(super) fn assert_invariants(&self) {
        let (records, places) = (self.list.len(), self.places.len());
        debug_assert!(places == 0 || places == records, "{places} places for {records} records");
        debug_assert!(places > 0 || records <= SEARCHED_MAX, "{records} records without a table");
    }

    #[inline]
    fn position(&self, record: &(ClassId, u64)) -> Option<usize> {
        if self.places.is_empty() {
            self.list.iter().position(|(other, _)| other == record)
        } else {
            self.places.get(record).copied()
        }
    }

    pub(super) fn contains_key(&self, record: &(ClassId, u64)) -> bool {
        self.position(record).is_some()
    }

    #[inline]
    pub(super) fn get(&self, record: &(ClassId, u64)) -> Option<&Changed> {
        self.position(record).map(|at| &self.list[at].1)
    }

    #[inline]
    pub(super) fn get_mut(&mut self, record: &(ClassId, u64)) -> Option<&mut Changed> {
        self.position(record).map(|at| &mut self.list[at].1)
    }

    /// Adds a record that is not there.
    #[inline]
    pub(super) fn push(&mut self, record: (ClassId, u64), changed: Changed) {
        debug_assert!(!self.contains_key(&record), "{record:?} is in the list already");
        self.list.push((record, changed));
        if self.list.len() > SEARCHED_MAX || !self.places.is_empty() {
            let new = self.list.iter().enumerate().skip(self.places.len());
            self.places.extend(new.map(|(at, (record, _))| (*record, at)));
        }
        assert!(self.places.is_empty() || self.places.len() == self.list.len(), "a record twice");
    }

    /// Removes the record that was added last.
    pub(super) fn pop(&mut self) -> Option<((ClassId, u64), Changed)> {
        let last = self.list.pop()?;
        self.places.remove(&last.0);
        Some(last)
    }

    pub(super) fn deleted_of(&self, class: ClassId) -> usize {
        self.list.iter().filter(|((of, _), changed)| *of == class && changed.new.is_none()).count()
    }

    /// Visits all records in the order of class and id.
    #[inline]
    pub(super) fn in_order<'c>(&'c self, show: impl FnMut(&'c ((ClassId, u64), Changed))) {
        if self.list.is_sorted_by_key(|(record, _)| record) {
            return self.list.iter().for_each(show);
        }
        let number =
            |(ClassId(class), id): (ClassId, u64)| u128::from(class) << 64 | u128::from(id);
        let mut sorted: Vec<_> = self.list.iter().map(|one| (number(one.0), one)).collect();
        sorted.sort_unstable_by_key(|(number, _)| *number);
        sorted.into_iter().map(|(_, one)| one).for_each(show);
    }

    /// Empties it, and keeps the memory of a list of usual length.
    pub(super) fn clear(&mut self) {
        const KEPT: usize = 1024;
        if self.list.capacity() > KEPT {
            *self = Changes::new();
        }
        self.list.clear();
        self.places.clear();
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;

    use proptest::prelude::*;

    use super::*;

    proptest! {
        #[test]
        fn it_is_a_map(steps in prop::collection::vec((0..20, 0..2u32, 0..20u64), 0..100)) {
            let (mut changes, mut model) = (Changes::new(), BTreeMap::new());
            for ((step, class, id), creation) in steps.into_iter().zip(0..) {
                let record = (ClassId(class), id);
                match step {
                    0 => {
                        changes.clear();
                        model.clear();
                    }
                    1..6 => {
                        let newest = model.values().max().copied();
                        model.retain(|_, creation| Some(*creation) != newest);
                        prop_assert_eq!(changes.pop().map(|(_, last)| last.creation), newest);
                    }
                    _ if model.contains_key(&record) => {}
                    _ => {
                        model.insert(record, creation);
                        changes.push(record, Changed { creation, new: None, added: None });
                    }
                }
                prop_assert_eq!(changes.get(&record).map(|one| &one.creation), model.get(&record));
                let mut all = Vec::new();
                changes.in_order(|(record, changed)| all.push((record, &changed.creation)));
                prop_assert!(all.into_iter().eq(&model));
            }
        }
    }
}
