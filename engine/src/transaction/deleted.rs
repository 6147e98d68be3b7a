//! The records of the snapshot that a transaction deleted without another write: one bit each.
//!
//! Their index entries are not listed. The view passes over an entry whose record is deleted, and
//! the keys are made only for the write set.

use std::collections::HashMap;
use std::hash::BuildHasherDefault;
use std::ops::Range;

use quorate_schema::{ClassDef, ClassId, IndexId};
use smallvec::SmallVec;

use crate::hashing::MultiplyHasher;

const WORD_BITS: u64 = u64::BITS as u64;

/// With fewer words in a block, the hash table would be several times as large as its bits.
const BLOCK_WORDS: usize = 4;
const BLOCK_BITS: u64 = BLOCK_WORDS as u64 * WORD_BITS;

/// A set of records. Invariant: each class in `classes` has as many bits as it counts, and some.
#[derive(Debug, Default)]
pub(super) struct Deleted {
    /// By class, and by the id divided by [`BLOCK_BITS`].
    blocks: HashMap<(ClassId, u64), [u64; BLOCK_WORDS], BuildHasherDefault<MultiplyHasher>>,
    classes: Vec<Class>,
}

#[derive(Debug)]
struct Class {
    id: ClassId,
    /// The ids of its indexes.
    indexes: Range<u32>,
    count: usize,
    /// The length of its records; none once a record was taken back.
    image_bytes: Option<u64>,
}

fn bit(id: u64) -> u64 {
    1 << (id % WORD_BITS)
}

fn word(id: u64) -> usize {
    (id % BLOCK_BITS / WORD_BITS) as usize
}

/// The ids of a word with this number.
fn ids_of((number, mut word): (u64, u64)) -> impl Iterator<Item = u64> {
    std::iter::from_fn(move || {
        let lowest = (word != 0).then(|| u64::from(word.trailing_zeros()))?;
        word &= word - 1;
        Some(number * WORD_BITS + lowest)
    })
}

/// Ids in words with their numbers. Those of a scan take two bits for each place.
#[derive(Debug, Default)]
pub(super) struct Ids(SmallVec<[(u64, u64); 2]>);

impl Ids {
    pub(super) fn push(&mut self, id: u64) {
        match self.0.last_mut() {
            Some((number, word)) if *number == id / WORD_BITS => *word |= bit(id),
            _ => self.0.push((id / WORD_BITS, bit(id))),
        }
    }

    pub(super) fn iter(&self) -> impl Iterator<Item = u64> {
        self.0.iter().copied().flat_map(ids_of)
    }
}

impl Deleted {
    pub(super) const fn new() -> Deleted {
        Deleted { blocks: HashMap::with_hasher(BuildHasherDefault::new()), classes: Vec::new() }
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

    /// The length of the records of a class, if it is known and they are so many.
    pub(super) fn image_bytes_of(&self, class: ClassId, records: u64) -> Option<u64> {
        self.classes.iter().find(|one| one.id == class && one.count as u64 == records)?.image_bytes
    }

    /// The class of an index, if some of its records are here.
    #[inline]
    pub(super) fn class_with(&self, index: IndexId) -> Option<ClassId> {
        self.classes.iter().find(|class| class.indexes.contains(&index.0)).map(|class| class.id)
    }

    #[inline]
    pub(super) fn contains(&self, class: ClassId, id: u64) -> bool {
        !self.is_empty()
            && self
                .blocks
                .get(&(class, id / BLOCK_BITS))
                .is_some_and(|it| it[word(id)] & bit(id) != 0)
    }

    /// Adds a record of this length that is not here.
    pub(super) fn insert(&mut self, class: &ClassDef, id: u64, image_bytes: u64) {
        debug_assert!(!self.contains(class.id, id), "record {id} is deleted twice");
        self.blocks.entry((class.id, id / BLOCK_BITS)).or_default()[word(id)] |= bit(id);
        match self.classes.iter_mut().find(|one| one.id == class.id) {
            Some(class) => {
                class.count += 1;
                class.image_bytes = class.image_bytes.map(|bytes| bytes + image_bytes);
            }
            None => {
                let first = class.indexes.first().map_or(0, |index| index.id.0);
                let indexes = first..first + class.indexes.len() as u32;
                let image_bytes = Some(image_bytes);
                self.classes.push(Class { id: class.id, indexes, count: 1, image_bytes });
            }
        }
    }

    /// Removes a record that is here.
    pub(super) fn remove(&mut self, class: ClassId, id: u64) {
        debug_assert!(self.contains(class, id), "record {id} is not deleted");
        self.blocks.entry((class, id / BLOCK_BITS)).and_modify(|it| it[word(id)] &= !bit(id));
        self.classes.retain_mut(|one| {
            one.count -= usize::from(one.id == class);
            one.image_bytes.take_if(|_| one.id == class);
            one.count > 0
        });
    }

    /// All records but those of the `emptied` classes, in order of class and id.
    pub(super) fn in_order(
        &self,
        emptied: &[ClassId],
    ) -> impl Iterator<Item = (ClassId, u64)> + use<> {
        let mut words = Vec::new();
        for ((class, number), block) in self.blocks.iter().filter(|it| !emptied.contains(&it.0.0)) {
            let numbered = (number * BLOCK_WORDS as u64..).zip(*block);
            words.extend(numbered.filter(|(_, word)| *word != 0).map(|word| (*class, word)));
        }
        words.sort_unstable();
        words.into_iter().flat_map(|(class, word)| ids_of(word).map(move |id| (class, id)))
    }

    /// Empties it, and keeps the memory of a small set.
    #[inline]
    pub(super) fn clear(&mut self) {
        const KEPT_BLOCKS: usize = 256;
        if !self.blocks.is_empty() {
            self.blocks.clear();
            self.blocks.shrink_to(KEPT_BLOCKS);
            self.classes.clear();
        }
    }
}
