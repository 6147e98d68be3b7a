//! An ordered map that is cheap to fill in order, as records are often loaded.
//!
//! The entries that came in order form one run. An insert or removal in the middle of the run moves
//! the later entries to a tree.
//!
//! Invariant: all keys of `run` are below all keys of `rest`, so `run` followed by `rest` is
//! sorted. An entry moves from the run to the tree at most once, and never back: so every call
//! takes amortised logarithmic time in any order.

use std::collections::BTreeMap;
use std::ops::Bound;

/// A sorted vector, followed by a tree.
#[derive(Clone, Debug)]
pub(super) struct Ascending<K, V> {
    run: Vec<(K, V)>,
    rest: BTreeMap<K, V>,
}

impl<K, V> Default for Ascending<K, V> {
    fn default() -> Self {
        Self::new()
    }
}

impl<K, V> Ascending<K, V> {
    pub(super) const fn new() -> Self {
        Self { run: Vec::new(), rest: BTreeMap::new() }
    }

    pub(super) fn len(&self) -> usize {
        self.run.len() + self.rest.len()
    }

    pub(super) fn is_empty(&self) -> bool {
        self.run.is_empty() && self.rest.is_empty()
    }

    /// False if it never had an entry.
    pub(super) fn has_memory(&self) -> bool {
        self.run.capacity() > 0
    }

    /// All entries, if they came in order.
    pub(super) fn as_run(&self) -> Option<&[(K, V)]> {
        self.rest.is_empty().then_some(&self.run)
    }

    /// All entries, in order.
    pub(super) fn iter(&self) -> impl Iterator<Item = (&K, &V)> {
        self.run.iter().map(|(key, value)| (key, value)).chain(&self.rest)
    }
}

impl<K: Ord, V> Ascending<K, V> {
    /// False if the key is there already; then nothing changes.
    pub(super) fn insert(&mut self, key: K, value: V) -> bool {
        if self.rest.first_key_value().is_some_and(|(first, _)| *first <= key) {
            if self.rest.contains_key(&key) {
                return false;
            }
            self.rest.insert(key, value);
            return true;
        }
        if self.run.last().is_some_and(|(last, _)| *last >= key) {
            let Err(place) = self.find(&key) else { return false };
            self.rest.extend(self.run.drain(place..));
        }
        self.run.push((key, value));
        self.assert_invariants();
        true
    }

    pub(super) fn remove(&mut self, key: &K) -> Option<V> {
        let Ok(place) = self.find(key) else { return self.rest.remove(key) };
        self.rest.extend(self.run.drain(place + 1..));
        self.run.pop().map(|(_, value)| value)
    }

    pub(super) fn get(&self, key: &K) -> Option<&V> {
        self.find(key).map_or_else(|_| self.rest.get(key), |place| Some(&self.run[place].1))
    }

    pub(super) fn get_mut(&mut self, key: &K) -> Option<&mut V> {
        match self.find(key) {
            Ok(place) => Some(&mut self.run[place].1),
            Err(_) => self.rest.get_mut(key),
        }
    }

    /// The entries in `low..`, in order.
    pub(super) fn from<'m>(&'m self, low: &Bound<K>) -> impl Iterator<Item = (&'m K, &'m V)> {
        let is_before = |(key, _): &(K, V)| match low {
            Bound::Included(low) => key < low,
            Bound::Excluded(low) => key <= low,
            Bound::Unbounded => false,
        };
        // A caller that fills the map in order searches past its end before each insert.
        let place = match self.run.last() {
            Some(last) if is_before(last) => self.run.len(),
            _ => self.run.partition_point(is_before),
        };
        let run = self.run[place..].iter().map(|(key, value)| (key, value));
        run.chain(self.rest.range((low.as_ref(), Bound::Unbounded)))
    }

    /// The entries in `..high`, in descending order.
    pub(super) fn up_to<'m>(&'m self, high: &Bound<K>) -> impl Iterator<Item = (&'m K, &'m V)> {
        let place = self.run.partition_point(|(key, _)| match high {
            Bound::Included(high) => key <= high,
            Bound::Excluded(high) => key < high,
            Bound::Unbounded => true,
        });
        let run = self.run[..place].iter().rev().map(|(key, value)| (key, value));
        self.rest.range((Bound::Unbounded, high.as_ref())).rev().chain(run)
    }

    /// In debug builds, panics if the end of the run is out of order.
    fn assert_invariants(&self) {
        if !cfg!(debug_assertions) {
            return;
        }
        if let Some([before, last]) = self.run.last_chunk() {
            debug_assert!(before.0 < last.0, "the run is out of order");
        }
        if let Some((last, first)) = self.run.last().zip(self.rest.first_key_value()) {
            debug_assert!(last.0 < *first.0, "the run overlaps the tree");
        }
    }

    fn find(&self, key: &K) -> Result<usize, usize> {
        self.run.binary_search_by(|(other, _)| other.cmp(key))
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    #[derive(Clone, Debug)]
    enum Step {
        /// Inserts a key above the greatest key.
        Append,
        Insert(u8),
        Remove(u8),
    }

    fn step() -> impl Strategy<Value = Step> {
        prop_oneof![
            3 => Just(Step::Append),
            1 => any::<u8>().prop_map(Step::Insert),
            1 => any::<u8>().prop_map(Step::Remove),
        ]
    }

    proptest! {
        #[test]
        fn it_is_a_map(steps in prop::collection::vec(step(), 0..120), bound in any::<u8>()) {
            let (mut map, mut model) = (Ascending::new(), BTreeMap::new());
            for (value, step) in steps.into_iter().enumerate() {
                match step {
                    Step::Append => {
                        let key = model.last_key_value().map_or(0, |(key, _)| key + 1);
                        prop_assert!(map.insert(key, value));
                        model.insert(key, value);
                    }
                    Step::Insert(key) => {
                        let is_new = !model.contains_key(&u32::from(key));
                        prop_assert_eq!(map.insert(key.into(), value), is_new);
                        model.entry(key.into()).or_insert(value);
                    }
                    Step::Remove(key) => {
                        prop_assert_eq!(map.remove(&key.into()), model.remove(&key.into()));
                    }
                }
                prop_assert!(map.iter().eq(&model));
            }
            prop_assert_eq!((map.len(), map.is_empty()), (model.len(), model.is_empty()));
            let key = u32::from(bound);
            prop_assert_eq!(map.get(&key), model.get(&key));
            prop_assert_eq!(map.get_mut(&key), model.get_mut(&key));
            for bound in [Bound::Included(key), Bound::Excluded(key), Bound::Unbounded] {
                prop_assert!(map.from(&bound).eq(model.range((bound, Bound::Unbounded))));
                prop_assert!(map.up_to(&bound).eq(model.range((Bound::Unbounded, bound)).rev()));
            }
        }
    }
}
