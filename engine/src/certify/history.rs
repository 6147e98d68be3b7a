//! A closed history generation: the log index of the last write to each point and cut key, for a
//! range of log indexes.
//!
//! The base keeps its past as a list of generations, and images carry them. A snapshot of the
//! history is a list of counted references to them.

use std::sync::Arc;

use quorate_schema::IndexId;

use super::footprint::{KeyPrefix, RangeRead};
use crate::Index;

/// A cut key of an index.
pub(crate) type OrderedKey = (IndexId, KeyPrefix);

/// The writes in `start+1 ..= end`.
///
/// Invariants: points and keys are sorted and distinct; each was written inside the range.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Generation {
    pub(crate) start: Index,
    pub(crate) end: Index,
    pub(crate) points: Vec<(u64, Index)>,
    pub(crate) ordered: Vec<(OrderedKey, Index)>,
    /// The number of key writes, repeats included. The end of a generation depends on it, so a node
    /// that continues an open generation needs it.
    pub(crate) noted: u64,
}

/// All history that is kept, at one moment.
///
/// Invariants: there is at least one generation; each starts where the one before it ends.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct History {
    pub(crate) generations: Vec<Arc<Generation>>,
}

impl History {
    /// An empty history that starts at `index`.
    pub(crate) fn none(index: Index) -> History {
        History { generations: vec![Arc::new(Generation::new(index, index))] }
    }
}

impl Generation {
    pub(crate) fn new(start: Index, end: Index) -> Generation {
        Generation { start, end, points: Vec::new(), ordered: Vec::new(), noted: 0 }
    }

    /// Merges this generation with the next: each point and key once, with its newest log index.
    pub(super) fn joined(&self, newer: &Generation) -> Generation {
        debug_assert_eq!(self.end, newer.start, "generations that do not follow each other");
        Generation {
            start: self.start,
            end: newer.end,
            points: merged(&self.points, &newer.points),
            ordered: merged(&self.ordered, &newer.ordered),
            noted: self.noted.saturating_add(newer.noted),
        }
    }

    /// In debug builds, panics if an invariant is broken. Takes time linear in the generation, so
    /// call it only where a generation is built.
    pub(crate) fn assert_invariants(&self) {
        let Generation { start, end, points, ordered, noted } = self;
        let is_inside = |index: &Index| start < index && index <= end;
        debug_assert!(start <= end, "a history generation from {start} to {end}");
        debug_assert!(ascends(points), "the points after {start} are out of order");
        debug_assert!(ascends(ordered), "the keys after {start} are out of order");
        debug_assert!(points.iter().all(|(_, at)| is_inside(at)), "a point outside {start}..{end}");
        debug_assert!(ordered.iter().all(|(_, at)| is_inside(at)), "a key outside {start}..{end}");
        debug_assert!(*noted >= ordered.len() as u64, "more keys than the {noted} writes");
    }

    /// The bytes that it counts against the limit.
    pub(crate) fn bytes(&self) -> u64 {
        bytes(self.points.len() as u64, self.ordered.len() as u64)
    }

    /// True if `point` was written in it after `snapshot`.
    pub(super) fn written_after(&self, point: u64, snapshot: Index) -> bool {
        let found = self.points.binary_search_by_key(&point, |(point, _)| *point);
        found.is_ok_and(|at| self.points[at].1 > snapshot)
    }

    /// True if a key in `range` was written in it after `snapshot`.
    pub(crate) fn range_written_after(&self, range: &RangeRead, snapshot: Index) -> bool {
        let (low, high) = ((range.index, range.low), (range.index, range.high));
        let first = self.ordered.partition_point(|(key, _)| *key < low);
        let inside = self.ordered[first..].iter().take_while(|(key, _)| *key <= high);
        inside.into_iter().any(|(_, last)| *last > snapshot)
    }
}

/// Merges two sorted lists of distinct keys. For a key in both, the entry of `newer` wins.
pub(super) fn merged<K: Copy + Ord>(older: &[(K, Index)], newer: &[(K, Index)]) -> Vec<(K, Index)> {
    debug_assert!(ascends(older) && ascends(newer), "a list to be merged is out of order");
    let mut all = Vec::with_capacity(older.len() + newer.len());
    let (mut next_older, mut next_newer) = (0, 0);
    // No branch on the comparison: the processor could not predict it.
    while let (Some(old), Some(new)) = (older.get(next_older), newer.get(next_newer)) {
        let is_new = new.0 <= old.0;
        next_older += usize::from(old.0 <= new.0);
        next_newer += usize::from(is_new);
        all.push(if is_new { *new } else { *old });
    }
    all.extend_from_slice(&older[next_older..]);
    all.extend_from_slice(&newer[next_newer..]);
    all.shrink_to_fit();
    all
}

/// True if the keys are sorted and distinct.
pub(super) fn ascends<K: Ord>(list: &[(K, Index)]) -> bool {
    list.is_sorted_by(|a, b| a.0 < b.0)
}

/// The bytes that this many points and keys count against the limit.
pub(super) fn bytes(points: u64, ordered: u64) -> u64 {
    const POINT_BYTES: u64 = size_of::<(u64, Index)>() as u64;
    const KEY_BYTES: u64 = size_of::<(OrderedKey, Index)>() as u64;
    let points_bytes = POINT_BYTES.saturating_mul(points);
    let keys_bytes = KEY_BYTES.saturating_mul(ordered);
    (size_of::<Generation>() as u64).saturating_add(points_bytes).saturating_add(keys_bytes)
}
