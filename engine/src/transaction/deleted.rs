//! The records of the snapshot that a transaction deleted without another write: one bit each.
//!
//! Their index entries are not listed. The view passes over an entry whose record is deleted, and
//! the keys are made only for the write set.

use std::collections::HashMap;
use std::hash::BuildHasherDefault;
use std::ops::Range;

use quorate_schema::{ClassDef, ClassId, IndexId};

use crate::hashing::MultiplyHasher;

const WORD_BITS: u64 = u64::BITS as u64;

/// A set of records. Invariant: each class in `classes` has as many bits as it counts, and some.
#[derive(Debug, Default)]
pub(super) struct Deleted {
    /// By class, and by the id divided by [`WORD_BITS`].
    words: HashMap<(ClassId, u64), u64, BuildHasherDefault<MultiplyHasher>>,
    classes: Vec<Class>,
}

#[derive(Debug)]
struct Class {
    id: ClassId,
    /// The ids of its indexes.
    indexes: Range<u32>,
    count: usize,
}

fn bit(id: u64) -> u64 {
    1 << (id % WORD_BITS)
}

impl Deleted {
    pub(super) const fn new() -> Deleted {
        Deleted { words: HashMap::with_hasher(BuildHasherDefault::new()), classes: Vec::new() }
    }

    #[inline]
    pub(super) fn is_empty(&self) -> bool {
        self.classes.is_empty()
    }

    #[inline]
    pub(super) fn len(&self) -> usize {
        self.classes.iter().map(|class| class.count).sum()
    }

    pub(super) fn count_of(&self, class: ClassId) -> usize {
        self.classes.iter().find(|one| one.id == class).map_or(0, |class| class.count)
    }

    /// The class of an index, if some of its records are here.
    #[inline]
    pub(super) fn class_with(&self, index: IndexId) -> Option<ClassId> {
        self.classes.iter().find(|class| class.indexes.contains(&index.0)).map(|class| class.id)
    }

    #[inline]
    pub(super) fn contains(&self, class: ClassId, id: u64) -> bool {
        !self.is_empty()
            && self.words.get(&(class, id / WORD_BITS)).is_some_and(|word| word & bit(id) != 0)
    }

    /// Adds a record that is not here.
    pub(super) fn insert(&mut self, class: &ClassDef, id: u64) {
        debug_assert!(!self.contains(class.id, id), "record {id} is deleted twice");
        *self.words.entry((class.id, id / WORD_BITS)).or_default() |= bit(id);
        match self.classes.iter_mut().find(|one| one.id == class.id) {
            Some(class) => class.count += 1,
            None => {
                let first = class.indexes.first().map_or(0, |index| index.id.0);
                let indexes = first..first + class.indexes.len() as u32;
                self.classes.push(Class { id: class.id, indexes, count: 1 });
            }
        }
    }

    /// Removes a record that is here.
    pub(super) fn remove(&mut self, class: ClassId, id: u64) {
        debug_assert!(self.contains(class, id), "record {id} is not deleted");
        self.words.entry((class, id / WORD_BITS)).and_modify(|word| *word &= !bit(id));
        self.classes.retain_mut(|one| {
            one.count -= usize::from(one.id == class);
            one.count > 0
        });
    }

    /// All records, in order of class and id.
    pub(super) fn in_order(&self) -> impl Iterator<Item = (ClassId, u64)> + use<> {
        let mut words: Vec<_> = self.words.iter().map(|(place, word)| (*place, *word)).collect();
        words.sort_unstable();
        words.into_iter().flat_map(|((class, number), mut word)| {
            std::iter::from_fn(move || {
                let lowest = (word != 0).then(|| u64::from(word.trailing_zeros()))?;
                word &= word - 1;
                Some((class, number * WORD_BITS + lowest))
            })
        })
    }

    /// Empties it, and keeps the memory of a small set.
    #[inline]
    pub(super) fn clear(&mut self) {
        const KEPT_WORDS: usize = 256;
        if !self.words.is_empty() {
            self.words.clear();
            self.words.shrink_to(KEPT_WORDS);
            self.classes.clear();
        }
    }
}
