//! Each class's share of the sums in the root, so that a class can leave them without being read.
//!
//! Invariant: the tallies of a region add up to the root's bytes and, for replicated classes, to
//! its digest.

use quorate_schema::ClassId;

use crate::certify::Emptying;

/// The share of one class.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct Tally {
    /// Its records and index entries, by the logical formula.
    pub(crate) bytes: u64,
    /// Its records and free places.
    pub(crate) digest: u128,
}

/// The tallies of a region, by class id.
#[derive(Debug, Default)]
pub(crate) struct Tallies(Vec<Tally>);

impl Tallies {
    pub(crate) fn of(&self, class: ClassId) -> Tally {
        self.0.get(class.0 as usize).copied().unwrap_or_default()
    }

    #[inline]
    pub(crate) fn add(&mut self, class: ClassId, bytes: i64, digest: u128) {
        let at = class.0 as usize;
        if at >= self.0.len() {
            self.0.resize(at + 1, Tally::default());
        }
        let tally = &mut self.0[at];
        tally.bytes = tally.bytes.wrapping_add_signed(bytes);
        tally.digest = tally.digest.wrapping_add(digest);
    }

    /// Takes the digests of emptied classes away, and gives their sum.
    #[cold]
    pub(crate) fn take_digests(&mut self, emptied: &[Emptying]) -> u128 {
        let take = |it: &Emptying| std::mem::take(&mut self.0[it.class.0 as usize].digest);
        emptied.iter().map(take).fold(0, u128::wrapping_add)
    }

    /// Notes a class that was built after all the others, given the sums over all of them.
    pub(crate) fn add_rest(&mut self, class: ClassId, bytes: u64, digest: u128) {
        let others = self.total();
        let bytes = bytes.wrapping_sub(others.bytes) as i64;
        self.add(class, bytes, digest.wrapping_sub(others.digest));
    }

    pub(crate) fn total(&self) -> Tally {
        self.0.iter().fold(Tally::default(), |sum, tally| Tally {
            bytes: sum.bytes.wrapping_add(tally.bytes),
            digest: sum.digest.wrapping_add(tally.digest),
        })
    }
}
