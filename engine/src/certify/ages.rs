//! Ages: how a transaction meets an emptying, which names none of its records.
//!
//! An emptying deletes the records of a class that were created up to some log index. So it has
//! deleted one of a transaction's records exactly if it has deleted the oldest of them. The *age*
//! of a record is a point that is no hash:
//!
//! ```text
//!   | tag 12 | class 10 | creation index 42 |
//! ```
//!
//! A transaction depends on the age of its oldest record in each class, and an emptying writes all
//! ages of its class up to its own. The history has that as one key of an index that no class has.
//! So to an older release, all this is points and keys that nobody else uses.
//!
//! A class or an index beyond these bits, like a hash that looks like an age, can cost an unneeded
//! conflict and never hides one.

use quorate_schema::{ClassId, IndexId};

use super::footprint::{RangeRead, key_prefix};
use super::history::OrderedKey;

const TAG: u64 = 0xA6E;
const CLASS_BITS: u32 = 10;
const CREATION_BITS: u32 = 42;
const CREATION_MAX: u64 = (1 << CREATION_BITS) - 1;

/// The index whose keys are the ages of emptyings.
const EMPTYINGS: IndexId = IndexId(u32::MAX);

/// A point that says that its list has ages: those of older releases do not. Nothing writes it.
pub(crate) const HAS_AGES: u64 = TAG << (CLASS_BITS + CREATION_BITS);

/// The keys of all emptyings.
pub(crate) const ANY_EMPTYING: RangeRead =
    RangeRead { index: EMPTYINGS, low: [0; 16], high: [0xFF; 16] };

/// The age of the records of a class that were created at this index.
#[inline]
pub(crate) fn age(class: ClassId, creation: u64) -> u64 {
    HAS_AGES | u64::from(class.0 % (1 << CLASS_BITS)) << CREATION_BITS | creation.min(CREATION_MAX)
}

#[inline]
pub(crate) fn is_age(point: u64) -> bool {
    point >> (CLASS_BITS + CREATION_BITS) == TAG
}

/// True if the emptying with the age `emptied` writes `point`.
pub(crate) fn is_within(point: u64, emptied: u64) -> bool {
    (emptied & !CREATION_MAX) < point && point <= emptied
}

/// The key under which the emptying with this age is remembered.
pub(crate) fn key_of(emptied: u64) -> OrderedKey {
    (EMPTYINGS, key_prefix(&emptied.to_be_bytes()))
}

/// The keys of the emptyings that write `point`, if it is an age.
#[inline]
pub(super) fn writers_of(point: u64) -> Option<RangeRead> {
    (is_age(point) && point & CREATION_MAX > 0).then(|| RangeRead {
        index: EMPTYINGS,
        low: key_of(point).1,
        high: key_of(point | CREATION_MAX).1,
    })
}

/// The age of the oldest of some records, for each of their classes.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Ages(smallvec::SmallVec<[u64; 2]>);

impl Ages {
    #[inline]
    pub(crate) fn note(&mut self, class: ClassId, creation: u64) {
        let new = age(class, creation);
        match self.0.iter_mut().rfind(|known| **known ^ new <= CREATION_MAX) {
            Some(known) => *known = new.min(*known),
            None => self.0.push(new),
        }
    }

    #[inline]
    pub(crate) fn points(&self) -> &[u64] {
        &self.0
    }

    /// True if the emptying with this age deletes one of the records.
    pub(crate) fn meet(&self, emptied: u64) -> bool {
        self.0.iter().any(|point| is_within(*point, emptied))
    }
}

/// The delete of all records that a class had in a snapshot. Newer records *survive*.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Emptying {
    pub(crate) class: ClassId,
    /// The log index of the snapshot; for a local class, its local index.
    pub(crate) as_of: u64,
    pub(crate) records: u64,
    /// What these records and their entries take, by the logical formula.
    pub(crate) bytes: u64,
}

impl Emptying {
    pub(crate) fn age(&self) -> u64 {
        age(self.class, self.as_of)
    }
}
