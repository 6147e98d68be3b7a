//! A place in an ordered index, which moves both ways.
//!
//! It belongs to one version: nothing changes under it. Invariant: `leaf` and `position` are at an
//! entry, and the steps lead from the root to that leaf; or it is nowhere.

use std::ops::Range;

use super::node::{Node, Sought};
use super::{LEVELS_MAX, Tree, child_of, node};
use crate::segment::{Address, Segment};

/// See the module.
#[derive(Clone)]
pub(crate) struct Cursor<'s> {
    segment: &'s Segment,
    tree: Tree,
    /// Each inner node from the root down, and the child in it.
    steps: [(Address, u16); LEVELS_MAX],
    /// Nowhere, if there is none.
    leaf: Option<&'s Node>,
    position: usize,
    range: Ranks,
}

/// How many entries of the leaf are below each end of the range that is walked, if that end was
/// looked for.
#[derive(Clone, Copy, Default)]
struct Ranks {
    start: Option<u16>,
    end: Option<u16>,
}

impl<'s> Cursor<'s> {
    /// A cursor that is at no entry.
    pub(crate) fn new(segment: &'s Segment, tree: Tree) -> Cursor<'s> {
        let steps = [(Address::NONE, 0); LEVELS_MAX];
        Cursor { segment, tree, steps, leaf: None, position: 0, range: Ranks::default() }
    }

    fn leaf_level(&self) -> usize {
        self.tree.levels as usize - 1
    }

    /// Moves to the first entry that is not before `key`, or, if that is `key` and not to be
    /// included, to the next one. False, and nowhere, if there is none.
    pub(crate) fn seek(&mut self, key: &[u8], is_included: bool) -> bool {
        let Some((leaf, rank, found)) = self.descend(key) else { return false };
        self.position = rank + usize::from(found && !is_included);
        self.position < leaf.count() || self.climb(true)
    }

    /// Moves to the last entry before `key`, or to `key` itself if it is there and to be included.
    /// False, and nowhere, if there is none.
    pub(crate) fn seek_back(&mut self, key: &[u8], is_included: bool) -> bool {
        let Some((_, rank, found)) = self.descend(key) else { return false };
        let end = rank + usize::from(found && is_included);
        self.position = end.saturating_sub(1);
        end > 0 || self.climb(false)
    }

    /// Moves to the first entry from `key` on, or back to the last one before it. The search begins
    /// here, so it is quicker for a key close by. False, and nowhere, if there is no such entry.
    pub(crate) fn jump(&mut self, key: &[u8], is_back: bool) -> bool {
        if self.tree.root.is_none() {
            return false;
        }
        let (segment, wanted) = (self.segment, Sought::new(key));
        let parent = self.leaf_level().checked_sub(1).filter(|_| self.leaf.is_some());
        let (from, mut here) = match (self.leaf, parent) {
            (Some(leaf), _) if leaf.surrounds(&wanted) => (self.leaf_level(), leaf),
            (_, Some(level)) if node(segment, self.steps[level].0).surrounds(&wanted) => {
                (level, node(segment, self.steps[level].0))
            }
            _ => (0, node(segment, self.tree.root)),
        };
        self.steps[0].0 = self.tree.root;
        for level in from..self.leaf_level() {
            let (rank, found) = here.rank_of(segment, &wanted);
            let child = rank - usize::from(!found);
            let at = here.child(child);
            (self.steps[level].1, self.steps[level + 1].0) = (child as u16, at);
            if here.level == 1 {
                super::prefetch(segment, at);
            }
            here = node(segment, at);
        }
        self.leaf = Some(here);
        self.range = Ranks::default();
        self.position = here.rank_of(segment, &wanted).0.wrapping_sub(usize::from(is_back));
        self.position < here.count() || self.climb(!is_back)
    }

    fn descend(&mut self, key: &[u8]) -> Option<(&'s Node, usize, bool)> {
        self.leaf = None;
        self.range = Ranks::default();
        let mut at = self.tree.root;
        if at.is_none() {
            return None;
        }
        for level in 0..self.leaf_level() {
            let inner = node(self.segment, at);
            let child = child_of(inner, self.segment, key);
            self.steps[level] = (at, child as u16);
            at = inner.child(child);
            super::prefetch(self.segment, at);
        }
        let leaf = node(self.segment, at);
        self.leaf = Some(leaf);
        let (rank, found) = leaf.rank(self.segment, key);
        Some((leaf, rank, found))
    }

    /// Moves to the first entry of all.
    pub(crate) fn first(&mut self) -> bool {
        self.enter(0, self.tree.root, true, false)
    }

    /// Moves to the last entry of all.
    pub(crate) fn last(&mut self) -> bool {
        self.enter(0, self.tree.root, false, false)
    }

    /// Goes down from `at` on its left or right side.
    fn enter(&mut self, from: usize, mut at: Address, is_left: bool, is_skimming: bool) -> bool {
        self.leaf = None;
        self.range = Ranks::default();
        if at.is_none() {
            return false;
        }
        let side = |node: &Node| if is_left { 0 } else { node.count() - 1 };
        for level in from..self.leaf_level() {
            let inner = node(self.segment, at);
            let child = side(inner);
            self.steps[level] = (at, child as u16);
            at = inner.child(child);
        }
        if !is_skimming {
            super::prefetch(self.segment, at);
        }
        let leaf = node(self.segment, at);
        (self.leaf, self.position) = (Some(leaf), side(leaf));
        true
    }

    /// Goes to the next leaf, or to the one before.
    fn climb(&mut self, is_forward: bool) -> bool {
        self.climb_or_skim(is_forward, false)
    }

    fn climb_or_skim(&mut self, is_forward: bool, is_skimming: bool) -> bool {
        for level in (0..self.leaf_level()).rev() {
            let (at, position) = self.steps[level];
            let above = node(self.segment, at);
            let next = if is_forward {
                Some(usize::from(position) + 1).filter(|next| *next < above.count())
            } else {
                usize::from(position).checked_sub(1)
            };
            if let Some(next) = next {
                self.steps[level].1 = next as u16;
                return self.enter(level + 1, above.child(next), is_forward, is_skimming);
            }
        }
        self.leaf = None;
        false
    }

    /// Moves to the next entry; false, and nowhere, behind the last.
    #[inline]
    pub(crate) fn next(&mut self) -> bool {
        self.step(false)
    }

    /// [`Cursor::next`]. `is_skimming`: only the first line of a new leaf will be read.
    #[inline]
    pub(crate) fn step(&mut self, is_skimming: bool) -> bool {
        let Some(leaf) = self.leaf else { return false };
        self.position += 1;
        self.position < leaf.count() || self.climb_or_skim(true, is_skimming)
    }

    /// Moves to the entry before; false, and nowhere, before the first.
    pub(crate) fn prev(&mut self) -> bool {
        if self.leaf.is_none() {
            return false;
        }
        match self.position.checked_sub(1) {
            Some(before) => {
                self.position = before;
                true
            }
            None => self.climb(false),
        }
    }

    /// The value here; none if it is nowhere.
    #[inline]
    pub(crate) fn value(&self) -> Option<u32> {
        self.leaf.map(|leaf| leaf.value(self.position))
    }

    /// Makes `to` the key here.
    ///
    /// # Panics
    ///
    /// If it is nowhere.
    pub(crate) fn key(&self, to: &mut Vec<u8>) {
        let leaf = self.leaf.expect("a cursor that is nowhere has no key");
        to.clear();
        leaf.key(self.segment, self.position, to);
    }

    /// [`Node::short_key`] of the entry here.
    #[inline(always)]
    pub(crate) fn short_key(&self) -> Option<(u128, usize)> {
        self.leaf?.short_key(self.segment, self.position)
    }

    /// True if the key here is less than `high`, which is looked for once in each leaf: so it must
    /// be the same until the next seek.
    ///
    /// # Panics
    ///
    /// If it is nowhere.
    #[inline]
    pub(crate) fn is_below(&mut self, high: &[u8]) -> bool {
        self.position < self.end_of_range(high)
    }

    /// The opposite of [`Cursor::is_below`], for the start of the range.
    #[inline]
    pub(crate) fn is_from(&mut self, low: &[u8]) -> bool {
        let start = self.range.start.unwrap_or_else(|| self.rank(low));
        self.range.start = Some(start);
        self.position >= start.into()
    }

    #[inline(always)]
    fn end_of_range(&mut self, high: &[u8]) -> usize {
        self.range.end.unwrap_or_else(|| self.look_for_end(high)).into()
    }

    fn look_for_end(&mut self, high: &[u8]) -> u16 {
        *self.range.end.insert(self.rank(high))
    }

    /// How many entries of the leaf are below `key`.
    fn rank(&self, key: &[u8]) -> u16 {
        let leaf = self.leaf.expect("a cursor that is nowhere has no key");
        leaf.rank(self.segment, key).0 as u16
    }

    /// The positions from here to the end of the leaf, as far as their keys are less than `high`:
    /// see [`Cursor::is_below`].
    #[inline]
    pub(crate) fn rest_of_leaf(&mut self, high: Option<&[u8]>) -> Range<usize> {
        let end = match high {
            Some(high) => self.end_of_range(high),
            None => self.leaf.map_or(0, Node::count),
        };
        self.position..end
    }

    /// Moves to a position that [`Cursor::rest_of_leaf`] gave.
    #[inline]
    pub(crate) fn stand_at(&mut self, position: usize) {
        self.position = position;
    }

    /// Prefetches the leaf behind this one; only its first line if the walk `is_skimming`.
    pub(crate) fn prefetch_next_leaf(&self, is_skimming: bool) {
        match self.before_next_leaf().next_leaf() {
            Some(next) if is_skimming => self.segment.prefetch(next, 0),
            Some(next) => super::prefetch(self.segment, next),
            None => {}
        }
    }

    /// The values that a forward walk meets from here on.
    pub(crate) fn ahead(&self) -> Ahead<'s> {
        self.prefetch_next_leaf(false);
        self.before_next_leaf()
    }

    fn before_next_leaf(&self) -> Ahead<'s> {
        let parent = self.tree.levels.checked_sub(2).map(|level| self.steps[level as usize]);
        let (above, child) = parent.unwrap_or((Address::NONE, 0));
        let above = (!above.is_none()).then(|| node(self.segment, above));
        Ahead { above, child: child.into(), leaf: self.leaf, next: self.position }
    }
}

/// The values that a walk forward meets, read before it is there.
///
/// It knows the leaves below one inner node, which is enough: behind the last of them the walk
/// makes a new look-ahead.
#[derive(Clone, Copy)]
pub(crate) struct Ahead<'s> {
    above: Option<&'s Node>,
    /// The place of the leaf in the node above.
    child: usize,
    leaf: Option<&'s Node>,
    next: usize,
}

impl<'s> Ahead<'s> {
    /// A look-ahead without values.
    pub(crate) const NOTHING: Ahead<'s> = Ahead { above: None, child: 0, leaf: None, next: 0 };

    /// The next value, if it is known here.
    #[inline]
    pub(crate) fn next(&mut self, segment: &'s Segment) -> Option<u32> {
        let leaf = self.leaf?;
        if self.next < leaf.count() {
            self.next += 1;
            return Some(leaf.value(self.next - 1));
        }
        self.next_in_other_leaf(segment)
    }

    #[inline(never)]
    fn next_in_other_leaf(&mut self, segment: &'s Segment) -> Option<u32> {
        self.child += 1;
        let above = self.above.filter(|above| self.child < above.count());
        self.leaf = above.map(|above| node(segment, above.child(self.child)));
        self.next_leaf().inspect(|next| super::prefetch(segment, *next));
        self.next = 1;
        self.leaf.map(|leaf| leaf.value(0))
    }

    fn next_leaf(&self) -> Option<Address> {
        let above = self.above.filter(|above| self.child + 1 < above.count())?;
        Some(above.child(self.child + 1))
    }
}
