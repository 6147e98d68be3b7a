//! Keeping the stacks of free places short while a large table is freed.
//!
//! The objects of a table are mostly neighbours, so millions of them join into few places. Those
//! have no size that anybody asks for, and so the slab cuts from them before it uses fresh memory.

use std::collections::BinaryHeap;

use super::{CLASSES, Slab, units_of};

/// The stacks of this many places take half a MiB.
const MANY_PLACES: usize = 1 << 17;

impl Slab {
    /// Joins neighbours if the free places have become many.
    pub(crate) fn join_if_many(&mut self) {
        let places = self.places();
        let left = self.left_by_joining.unwrap_or(0).min(places);
        // Places that stay apart are sorted again only once half as many have come.
        if places > MANY_PLACES + left + left / 2 {
            self.join_in_place();
            self.left_by_joining = Some(self.places());
        }
    }

    fn places(&self) -> usize {
        self.free.iter().map(Vec::len).sum()
    }

    /// Merges the stacks from the highest address down. The old ones shrink as the new ones grow.
    fn join_in_place(&mut self) {
        let mut old = std::mem::replace(&mut self.free, vec![Vec::new(); CLASSES]);
        self.free_units = 0;
        old.iter_mut().for_each(|stack| stack.sort_unstable());
        let mut next = |class: usize| {
            if old[class].len().is_multiple_of(MANY_PLACES) {
                old[class].shrink_to_fit();
            }
            Some((old[class].pop()?, class))
        };
        let mut highest: BinaryHeap<_> = (0..CLASSES).filter_map(&mut next).collect();
        let (mut start, mut end) = (0, 0);
        while let Some((at, class)) = highest.pop() {
            highest.extend(next(class));
            if at + units_of(class) != start {
                self.put_free(start, end - start);
                end = at + units_of(class);
            }
            start = at;
        }
        self.put_free(start, end - start);
    }
}

#[cfg(test)]
#[allow(clippy::unwrap_used)]
mod tests {
    use super::*;

    #[test]
    #[cfg_attr(miri, ignore = "too many objects")]
    fn many_free_places_become_few_and_are_used_again() {
        const UNITS: u32 = 1 << 28;
        let mut slab = Slab::new(UNITS);
        slab.open(UNITS);
        let fill = |slab: &mut Slab| {
            assert!(slab.ensure(1 << 22));
            let sizes = (0..3 * MANY_PLACES as u32).map(|number| 1 + number % 7);
            Vec::from_iter(sizes.map(|units| (slab.take(units).unwrap(), units)))
        };
        let (first, mut kept) = (fill(&mut slab), Vec::new());
        let touched = slab.touched_units();
        for slice in first.chunks(4096) {
            kept.push(slice[0]);
            slab.give_all(slice[1..].iter().copied());
            slab.join_if_many();
            assert!(slab.places() < MANY_PLACES + 4096);
        }
        kept.extend(fill(&mut slab));
        assert!(slab.touched_units() < touched + touched / 10);
        kept.sort_unstable_by_key(|(at, _)| at.0);
        assert!(kept.is_sorted_by(|(a, units), (b, _)| a.0 + units <= b.0), "objects overlap");
    }
}
