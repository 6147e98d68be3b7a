//! The entries that may have been added to a tree since an earlier version.
//!
//! A change copies all nodes on its path. So a node that is no younger than the earlier version's
//! root was in that version too, with all that is below it.

use super::{Tree, child_of, node};
use crate::segment::{Address, Segment};

impl Tree {
    /// No node of the tree was born later.
    pub(crate) fn birth(&self, segment: &Segment) -> u64 {
        if self.root.is_none() { 0 } else { node(segment, self.root).birth() }
    }

    /// Visits the values from `low` up to before `high` in the leaves born after `birth`. Returns
    /// false as soon as `visit` does.
    pub(crate) fn each_newer(
        &self,
        segment: &Segment,
        birth: u64,
        (low, high): (&[u8], Option<&[u8]>),
        visit: &mut dyn FnMut(u32) -> bool,
    ) -> bool {
        self.root.is_none() || Walk { segment, birth, visit }.below(self.root, Some(low), high)
    }
}

struct Walk<'w> {
    segment: &'w Segment,
    birth: u64,
    visit: &'w mut dyn FnMut(u32) -> bool,
}

impl Walk<'_> {
    fn below(&mut self, at: Address, low: Option<&[u8]>, high: Option<&[u8]>) -> bool {
        let (segment, here) = (self.segment, node(self.segment, at));
        if here.birth() <= self.birth {
            return true;
        }
        if here.level == 0 {
            let rank = |key| here.rank(segment, key).0;
            let mut entries = low.map_or(0, rank)..high.map_or(here.count(), rank);
            return entries.all(|entry| (self.visit)(here.value(entry)));
        }
        let child = |key| child_of(here, segment, key);
        let (first, last) = (low.map_or(0, child), high.map_or(here.count() - 1, child));
        (first..=last).all(|entry| {
            let (low, high) = (low.filter(|_| entry == first), high.filter(|_| entry == last));
            self.below(Address(here.value(entry)), low, high)
        })
    }
}
