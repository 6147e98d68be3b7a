//! Hash maps keyed by points, which are hashes already.
//!
//! Points are derived from stored data, so an attacker could choose data with colliding points.
//! Therefore they are mixed with a secret of this process. Nothing depends on the resulting order.

use std::collections::HashMap;
use std::hash::{BuildHasher, Hasher, RandomState};

use crate::Index;

/// The log index of the last write to each point.
pub(super) type Points = HashMap<u64, Index, Mixed>;

/// The entries in order of their points. Points are spread evenly, so their first bits tell their
/// places almost exactly, and little is left to compare.
pub(super) fn sorted(points: &Points) -> Vec<(u64, Index)> {
    /// More buckets would not fit into the processor's cache.
    const BITS_MAX: u32 = 14;
    let bits = points.len().max(2).ilog2().min(BITS_MAX);
    let bucket = |point: u64| (point >> (u64::BITS - bits)) as usize;
    let mut next = vec![0; 1 << bits];
    points.keys().for_each(|point| next[bucket(*point)] += 1);
    next.iter_mut().fold(0, |start, count| start + std::mem::replace(count, start));
    let mut all = vec![(0, Index(0)); points.len()];
    for (point, index) in points {
        let place = &mut next[bucket(*point)];
        all[*place] = (*point, *index);
        *place += 1;
    }
    next.into_iter().fold(0, |start, end| {
        all[start..end].sort_unstable_by_key(|(point, _)| *point);
        end
    });
    all
}

/// A hasher that mixes a point with the secret.
#[derive(Clone, Copy, Debug)]
pub(super) struct Mixed(u64);

impl Default for Mixed {
    fn default() -> Mixed {
        Mixed(RandomState::new().hash_one(0))
    }
}

impl BuildHasher for Mixed {
    type Hasher = Mixed;

    fn build_hasher(&self) -> Mixed {
        *self
    }
}

impl Hasher for Mixed {
    fn finish(&self) -> u64 {
        self.0
    }

    fn write(&mut self, bytes: &[u8]) {
        bytes.iter().for_each(|byte| self.write_u64((*byte).into()));
    }

    /// Folds both halves of a product, so that every input bit affects every bit of the hash.
    #[inline]
    fn write_u64(&mut self, number: u64) {
        let product = u128::from(self.0 ^ number) * 0x9E37_79B9_7F4A_7C15;
        self.0 = (product >> 64) as u64 ^ product as u64;
    }
}
