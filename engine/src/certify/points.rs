//! Hash maps keyed by points, which are hashes already.
//!
//! Points are derived from stored data, so an attacker could choose data with colliding points.
//! Therefore they are mixed with a secret of this process. Nothing depends on the resulting order.

use std::collections::HashMap;

use crate::Index;
use crate::hashing::RandomSeed;

/// The log index of the last write to each point.
pub(super) type Points = HashMap<u64, Index, RandomSeed>;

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
