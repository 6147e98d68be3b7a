//! An ordered map for keys that mostly arrive in order and leave in order, as sequences do.
//!
//! It is a sorted ring buffer. At its ends every operation takes a few instructions, where a B-tree
//! takes hundreds. Elsewhere it takes a binary search, and a change moves the entries up to the
//! nearer end.

use std::collections::VecDeque;

/// A ring that has become empty keeps the memory of this many entries at most.
const KEPT_ENTRIES: usize = 4096;

/// See the module.
///
/// Invariant: the keys ascend strictly.
#[derive(Clone, Debug)]
pub struct Ring<K, V = ()> {
    entries: VecDeque<(K, V)>,
}

impl<K, V> Default for Ring<K, V> {
    fn default() -> Self {
        Ring { entries: VecDeque::new() }
    }
}

impl<K: Copy + Ord, V> Ring<K, V> {
    /// The position of the key, or the position where it belongs.
    #[inline]
    fn find(&self, key: K) -> Result<usize, usize> {
        let length = self.entries.len();
        match self.entries.back() {
            None => Err(0),
            Some((last, _)) if *last < key => Err(length),
            Some((last, _)) if *last == key => Ok(length - 1),
            Some(_) if self.entries[0].0 == key => Ok(0),
            Some(_) => self.entries.binary_search_by_key(&key, |(key, _)| *key),
        }
    }

    /// The number of entries.
    pub fn len(&self) -> usize {
        self.entries.len()
    }

    /// True without entries.
    pub fn is_empty(&self) -> bool {
        self.entries.is_empty()
    }

    /// The least key.
    pub fn first(&self) -> Option<K> {
        self.entries.front().map(|(key, _)| *key)
    }

    /// True if the key is there.
    pub fn contains(&self, key: K) -> bool {
        self.find(key).is_ok()
    }

    /// The value of the key.
    #[inline]
    pub fn get(&self, key: K) -> Option<&V> {
        Some(&self.entries[self.find(key).ok()?].1)
    }

    /// The value of the key, to change it.
    #[inline]
    pub fn get_mut(&mut self, key: K) -> Option<&mut V> {
        let position = self.find(key).ok()?;
        Some(&mut self.entries[position].1)
    }

    /// Adds an entry. False, and nothing changes, if the key is there already.
    #[inline]
    pub fn insert(&mut self, key: K, value: V) -> bool {
        match self.find(key) {
            Ok(_) => return false,
            Err(end) if end == self.entries.len() => self.entries.push_back((key, value)),
            Err(position) => self.entries.insert(position, (key, value)),
        }
        true
    }

    /// Removes the key, and returns its value.
    #[inline]
    pub fn remove(&mut self, key: K) -> Option<V> {
        let entry = match self.find(key).ok()? {
            0 => self.pop_first(),
            position => self.entries.remove(position),
        };
        entry.map(|(_, value)| value)
    }

    /// Removes the entry with the least key.
    #[inline]
    pub fn pop_first(&mut self) -> Option<(K, V)> {
        let first = self.entries.pop_front();
        if self.entries.capacity() > KEPT_ENTRIES.max(4 * self.entries.len()) {
            self.entries.shrink_to(2 * self.entries.len());
        }
        first
    }

    /// All entries, in order.
    pub fn iter(&self) -> impl DoubleEndedIterator<Item = (K, &V)> {
        self.entries.iter().map(|(key, value)| (*key, value))
    }

    /// The entries from this key on, in order.
    pub fn iter_from(&self, key: K) -> impl Iterator<Item = (K, &V)> {
        let (Ok(start) | Err(start)) = self.find(key);
        self.entries.range(start..).map(|(key, value)| (*key, value))
    }

    /// All entries in order, to change their values.
    pub fn iter_mut(&mut self) -> impl Iterator<Item = (K, &mut V)> {
        self.entries.iter_mut().map(|(key, value)| (*key, value))
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;

    use super::*;

    #[test]
    fn a_ring_behaves_as_an_ordered_map() {
        let (mut ring, mut model) = (Ring::default(), BTreeMap::new());
        let mut random = quorate_kit::Random::congruential(1, 1);
        for step in 0..20_000_u64 {
            let bits = random.bits();
            let key = step / 50 + (bits >> 7) % 12;
            match bits >> 28 {
                0 => assert_eq!(ring.pop_first(), model.pop_first()),
                1..=3 => assert_eq!(ring.remove(key), model.remove(&key)),
                _ => assert_eq!(ring.insert(key, step), *model.entry(key).or_insert(step) == step),
            }
            assert_eq!(ring.get(key + 1), model.get(&(key + 1)));
            assert!(ring.iter().eq(model.iter().map(|(key, value)| (*key, value))));
            assert!(ring.iter_from(key).eq(model.range(key..).map(|(key, value)| (*key, value))));
        }
    }

    #[test]
    fn the_memory_of_a_burst_is_given_back() {
        let mut ring = Ring::default();
        assert!((0..100_000).all(|key| ring.insert(key, ())));
        while ring.pop_first().is_some() {}
        assert!(ring.entries.capacity() <= KEPT_ENTRIES);
    }
}
