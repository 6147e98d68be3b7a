//! A zone of the pool: free memory as one bit for each unit, so that neighbours join by themselves.
//!
//! A *run* is a range of free units. A binary tree over chunks of the bitmap knows the longest run
//! below each of its nodes, and the runs at both ends. So the lowest run of any length is found in
//! logarithmic time. (Address-ordered first fit: Wilson et al., IWMM 1995, "Dynamic storage
//! allocation: a survey and critical review".)
//!
//! A zone takes 1 % of the memory that it covers, and nothing before its first use. It never
//! touches that memory, and knows no size class.
//!
//! Invariants: the tree is right for every chunk that is not in `stale`; a released page is free.

use std::ops::Range;

const WORD_UNITS: u32 = u64::BITS;

/// 32 KiB of memory.
const CHUNK_UNITS: u32 = 32 * WORD_UNITS;

/// The list of stale chunks never grows beyond this.
const STALE_MAX: usize = 1024;

/// See the module.
#[derive(Debug, Default)]
pub(super) struct Zone {
    /// The pool has not looked at it since its last change.
    pub(super) is_changed: bool,
    /// A bit for each unit of the chunks that it covers.
    free: Vec<u64>,
    /// The root is at 1, and the second half has the chunks.
    tree: Vec<Runs>,
    stale: Vec<u32>,
    /// A bit for each page whose memory went back to the system.
    released: Vec<u64>,
    released_pages: u64,
    page_units: u32,
}

/// The lengths of the runs in a part of the bitmap.
#[derive(Clone, Copy, Debug, Default)]
struct Runs {
    first: u32,
    longest: u32,
    last: u32,
}

impl Runs {
    /// The runs of two neighbours that have `units` each.
    fn joined(low: Runs, high: Runs, units: u32) -> Runs {
        Runs {
            first: if low.first == units { units + high.first } else { low.first },
            longest: low.longest.max(high.longest).max(low.last + high.first),
            last: if high.last == units { units + low.last } else { high.last },
        }
    }
}

impl Zone {
    /// The free units that have no memory.
    #[inline]
    pub(super) fn released_units(&self) -> u64 {
        self.released_pages * u64::from(self.page_units)
    }

    /// The memory of its own lists.
    pub(super) fn own_bytes(&self) -> usize {
        size_of_val(&*self.free) + size_of_val(&*self.tree) + size_of_val(&*self.released)
    }

    /// Makes room to note the first `units`. False if the allocator refuses.
    #[inline]
    pub(super) fn covers(&mut self, units: u32) -> bool {
        u64::from(units) <= self.covered_units() || self.cover(units)
    }

    /// Takes a range of unused units that it [covers](Zone::covers).
    #[inline]
    pub(super) fn add(&mut self, range: Range<u32>) {
        for (word, mask) in masks(range.clone()) {
            debug_assert_eq!(self.free[word] & mask, 0, "a part of {range:?} is freed twice");
            self.free[word] |= mask;
        }
        self.note_stale(range);
    }

    /// Gives out a range of free units.
    pub(super) fn remove(&mut self, range: Range<u32>) {
        for (word, mask) in masks(range.clone()) {
            debug_assert_eq!(self.free[word] & mask, mask, "a part of {range:?} is not free");
            self.free[word] &= !mask;
        }
        if self.released_pages > 0 && !range.is_empty() {
            let pages = range.start / self.page_units..range.end.div_ceil(self.page_units);
            for (word, mask) in masks(pages) {
                let Some(word) = self.released.get_mut(word) else { break };
                self.released_pages -= u64::from((*word & mask).count_ones());
                *word &= !mask;
            }
        }
        self.note_stale(range);
    }

    /// The length of the longest run.
    #[inline]
    pub(super) fn longest(&mut self) -> u32 {
        if !self.stale.is_empty() {
            self.refresh();
        }
        self.tree.get(1).map_or(0, |root| root.longest)
    }

    /// The lowest unit from which `units` are free.
    pub(super) fn find(&mut self, units: u32) -> Option<u32> {
        if self.longest() < units {
            return None;
        }
        let leaves = self.tree.len() / 2;
        let (mut node, mut start) = (1, 0);
        while node < leaves {
            let half = self.units_below(2 * node);
            let (low, high) = (self.tree[2 * node], self.tree[2 * node + 1]);
            if low.longest >= units {
                node *= 2;
            } else if low.last + high.first >= units {
                return Some(start + half - low.last);
            } else {
                node = 2 * node + 1;
                start += half;
            }
        }
        let mut runs = self.runs_in(start..start.saturating_add(CHUNK_UNITS));
        Some(runs.find(|run| run.len() >= units as usize).expect("the tree names it").start)
    }

    /// The first run within a range, cut off at its ends.
    pub(super) fn run_in(&self, range: Range<u32>) -> Option<Range<u32>> {
        let end = u64::from(range.end).min(self.covered_units()) as u32;
        let start = self.first(true, range.start..end)?;
        Some(start..self.first(false, start..end).unwrap_or(end))
    }

    /// Offers the ranges of these pages that are free and still have their memory. `release` says
    /// whether the system took that.
    pub(super) fn release(
        &mut self,
        pages: Range<u32>,
        page_units: u32,
        mut release: impl FnMut(Range<u32>) -> bool,
    ) {
        self.page_units = page_units;
        if !lengthen(&mut self.released, pages.end.div_ceil(u64::BITS) as usize) {
            return;
        }
        let mut page = pages.start;
        while page < pages.end {
            let end = (page..pages.end).find(|it| !self.can_release(*it)).unwrap_or(pages.end);
            if page < end && release(page * page_units..end * page_units) {
                masks(page..end).for_each(|(word, mask)| self.released[word] |= mask);
                self.released_pages += u64::from(end - page);
            }
            page = end + 1;
        }
    }

    /// All pages have memory again, because the segment was copied.
    pub(super) fn forget_releases(&mut self) {
        self.released.clear();
        self.released_pages = 0;
    }

    fn can_release(&self, page: u32) -> bool {
        let units = page * self.page_units..(page + 1) * self.page_units;
        self.released[(page / u64::BITS) as usize] >> (page % u64::BITS) & 1 == 0
            && u64::from(units.end) <= self.covered_units()
            && self.first(false, units).is_none()
    }

    pub(super) fn covered_units(&self) -> u64 {
        self.free.len() as u64 * u64::from(WORD_UNITS)
    }

    /// How many units a node of the tree stands for; it must not be the root.
    fn units_below(&self, node: usize) -> u32 {
        CHUNK_UNITS << ((self.tree.len() / 2).ilog2() - node.ilog2())
    }

    /// The first unit of a covered range that is free, or the first that is not.
    fn first(&self, is_free: bool, range: Range<u32>) -> Option<u32> {
        masks(range).find_map(|(word, mask)| {
            let bits = if is_free { self.free[word] } else { !self.free[word] } & mask;
            (bits != 0).then(|| word as u32 * WORD_UNITS + bits.trailing_zeros())
        })
    }

    fn runs_in(&self, mut range: Range<u32>) -> impl Iterator<Item = Range<u32>> {
        std::iter::from_fn(move || self.run_in(range.clone()).inspect(|run| range.start = run.end))
    }

    #[cold]
    fn cover(&mut self, units: u32) -> bool {
        let chunks = units.div_ceil(CHUNK_UNITS) as usize;
        let (old_leaves, leaves) = (self.tree.len() / 2, chunks.next_power_of_two());
        if leaves > old_leaves {
            let mut tree = Vec::new();
            if !lengthen(&mut tree, 2 * leaves) {
                return false;
            }
            tree[leaves..][..old_leaves].copy_from_slice(&self.tree[old_leaves..]);
            self.tree = tree;
            (1..leaves).rev().for_each(|node| self.join_children(node));
        }
        lengthen(&mut self.free, chunks * (CHUNK_UNITS / WORD_UNITS) as usize)
    }

    #[inline]
    fn note_stale(&mut self, range: Range<u32>) {
        if range.is_empty() {
            return;
        }
        for chunk in range.start / CHUNK_UNITS..range.end.div_ceil(CHUNK_UNITS) {
            if self.stale.last() != Some(&chunk) {
                if self.stale.len() == STALE_MAX {
                    self.refresh();
                }
                self.stale.push(chunk);
            }
        }
    }

    /// Brings the tree up to date, level by level.
    #[inline(never)]
    fn refresh(&mut self) {
        let mut nodes = std::mem::take(&mut self.stale);
        nodes.sort_unstable();
        nodes.dedup();
        let leaves = self.tree.len() / 2;
        for node in &mut nodes {
            self.tree[leaves + *node as usize] = self.runs_of_chunk(*node);
            *node += leaves as u32;
        }
        for _ in 0..leaves.ilog2() {
            nodes.iter_mut().for_each(|node| *node /= 2);
            nodes.dedup();
            nodes.iter().for_each(|node| self.join_children(*node as usize));
        }
        nodes.clear();
        self.stale = nodes;
    }

    fn join_children(&mut self, node: usize) {
        let (low, high) = (self.tree[2 * node], self.tree[2 * node + 1]);
        self.tree[node] = Runs::joined(low, high, self.units_below(2 * node));
    }

    fn runs_of_chunk(&self, chunk: u32) -> Runs {
        let start = chunk * CHUNK_UNITS;
        let mut runs = Runs::default();
        for run in self.runs_in(start..start.saturating_add(CHUNK_UNITS)) {
            let units = run.end - run.start;
            runs.longest = runs.longest.max(units);
            if run.start == start {
                runs.first = units;
            }
            if run.end - start == CHUNK_UNITS {
                runs.last = units;
            }
        }
        runs
    }
}

/// The words of a bitmap that have bits of a range, each with those bits.
#[inline]
fn masks(Range { start, end }: Range<u32>) -> impl Iterator<Item = (usize, u64)> {
    let words = if start < end { start / u64::BITS..end.div_ceil(u64::BITS) } else { 0..0 };
    words.map(move |word| {
        let base = word * u64::BITS;
        let low = u64::MAX << start.saturating_sub(base);
        let high = u64::MAX >> u64::BITS.saturating_sub(end - base);
        (word as usize, low & high)
    })
}

/// Appends zeros up to a length. False if the allocator refuses.
fn lengthen<T: Clone + Default>(list: &mut Vec<T>, length: usize) -> bool {
    if length > list.capacity() {
        // An eighth more keeps the time for copies in proportion to the length.
        let wanted = length.max(list.len() + list.len() / 8);
        if list.try_reserve_exact(wanted - list.len()).is_err() {
            return false;
        }
    }
    list.resize(length.max(list.len()), T::default());
    true
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    const UNITS: u32 = 5 * CHUNK_UNITS + 100;
    const PAGE_UNITS: u32 = 256;

    fn length() -> impl Strategy<Value = u32> {
        prop_oneof![1..10_u32, 1..300_u32, 1..3 * CHUNK_UNITS]
    }

    proptest! {
        #[test]
        #[cfg_attr(miri, ignore = "the model is slow")]
        fn it_finds_the_lowest_run_and_releases_only_free_pages(
            steps in prop::collection::vec((0..5_u8, 1..UNITS, length()), 1..60),
        ) {
            let mut pool = Zone::default();
            let mut is_free = vec![false; UNITS as usize];
            let mut is_released = [false; (UNITS / PAGE_UNITS + 1) as usize];
            for (what, start, units) in steps {
                if what < 2 {
                    let wanted = start..UNITS.min(start + units);
                    let end = wanted.clone().find(|at| is_free[*at as usize]).unwrap_or(wanted.end);
                    prop_assert!(pool.covers(end));
                    pool.add(start..end);
                    is_free[start as usize..end as usize].fill(true);
                } else if what == 2 {
                    pool.release(0..UNITS / PAGE_UNITS, PAGE_UNITS, |range| {
                        assert!(range.clone().all(|at| is_free[at as usize]), "{range:?} is used");
                        for page in range.start / PAGE_UNITS..range.end / PAGE_UNITS {
                            assert!(!std::mem::replace(&mut is_released[page as usize], true));
                        }
                        true
                    });
                    let (pages, _) = is_free.as_chunks::<{ PAGE_UNITS as usize }>();
                    for (page, units) in pages.iter().enumerate() {
                        prop_assert_eq!(is_released[page], !units.contains(&false));
                    }
                } else {
                    let mut run = 0;
                    let last = is_free.iter().position(|is_free| {
                        run = if *is_free { run + 1 } else { 0 };
                        run == units
                    });
                    let expected = last.map(|last| last as u32 + 1 - units);
                    prop_assert_eq!(pool.find(units), expected);
                    for at in expected.into_iter().flat_map(|start| start..start + units) {
                        is_free[at as usize] = false;
                        is_released[(at / PAGE_UNITS) as usize] = false;
                    }
                    expected.inspect(|start| pool.remove(*start..start + units));
                }
                let count = |flags: &[bool]| flags.iter().filter(|it| **it).count() as u64;
                prop_assert_eq!(pool.released_units(), count(&is_released) * u64::from(PAGE_UNITS));
            }
        }
    }
}
