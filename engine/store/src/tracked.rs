//! A list of roots that knows which of them have changed since any version.
//!
//! Publishing brings the list of a spare version up to date, and should copy nothing else. Indexing
//! is the only way to change an item, so no caller can forget to report a change.
//!
//! Invariant: the changed items form a chain from `newest`, in which `changed` never ascends.

use std::ops::{Deref, Index, IndexMut};

/// The end of the chain.
const NONE: u32 = u32::MAX;

/// See the module.
#[derive(Debug)]
pub(crate) struct Tracked<T> {
    items: Vec<T>,
    links: Vec<Link>,
    newest: u32,
    /// The last version in which an item changed.
    changed: u64,
    /// An item that is known to have changed in this version, if any.
    noted: usize,
    /// The version that is being made; 0 while no version shows the list.
    version: u64,
    /// Earlier versions have another list.
    first_version: u64,
}

#[derive(Clone, Copy, Debug)]
struct Link {
    /// The last version in which the item changed.
    changed: u64,
    newer: u32,
    older: u32,
}

const UNCHANGED: Link = Link { changed: 0, newer: NONE, older: NONE };

impl<T> Tracked<T> {
    /// A list that versions show from `version` on.
    pub(crate) fn new(items: Vec<T>, version: u64) -> Tracked<T> {
        let links = vec![UNCHANGED; items.len()];
        Tracked {
            items,
            links,
            newest: NONE,
            changed: 0,
            noted: usize::MAX,
            version,
            first_version: version,
        }
    }

    /// Earlier versions have another list from now on.
    pub(crate) fn push(&mut self, item: T) {
        self.items.push(item);
        self.links.push(UNCHANGED);
        self.first_version = self.version;
    }

    /// Versions show this list from `version` on, instead of another one.
    pub(crate) fn adopt(&mut self, version: u64) {
        *self = Tracked::new(std::mem::take(&mut self.items), version);
    }

    #[inline]
    pub(crate) fn begin_version(&mut self, version: u64) {
        self.version = version;
        self.noted = usize::MAX;
    }

    /// True if `version` has a copy of this list, perhaps an outdated one.
    #[inline]
    pub(crate) fn is_in(&self, version: u64) -> bool {
        version >= self.first_version
    }

    /// Shows each item that changed after `version`, with its position. Gives the number of those
    /// that did not change in the version that is being made.
    #[inline(always)]
    pub(crate) fn each_changed(&self, version: u64, mut show: impl FnMut(usize, &T)) -> usize {
        debug_assert!(self.is_in(version), "version {version} has another list");
        if self.changed <= version {
            return 0;
        }
        let (mut at, mut earlier) = (self.newest as usize, 0);
        while let Some(link) = self.links.get(at).filter(|link| link.changed > version) {
            show(at, &self.items[at]);
            earlier += usize::from(link.changed < self.version);
            at = link.older as usize;
        }
        earlier
    }

    #[inline(never)]
    fn note(&mut self, at: usize) {
        let Link { changed, newer, older } = self.links[at];
        self.links[at].changed = self.version;
        (self.changed, self.noted) = (self.version, at);
        if self.newest as usize == at || changed == self.version {
            return;
        }
        if let Some(link) = self.links.get_mut(newer as usize) {
            link.older = older;
        }
        if let Some(link) = self.links.get_mut(older as usize) {
            link.newer = newer;
        }
        if let Some(link) = self.links.get_mut(self.newest as usize) {
            link.newer = at as u32;
        }
        self.links[at].newer = NONE;
        self.links[at].older = std::mem::replace(&mut self.newest, at as u32);
    }
}

impl<T> Default for Tracked<T> {
    fn default() -> Tracked<T> {
        Tracked::new(Vec::new(), 0)
    }
}

impl<T> Deref for Tracked<T> {
    type Target = [T];

    #[inline]
    fn deref(&self) -> &[T] {
        &self.items
    }
}

impl<T> Index<usize> for Tracked<T> {
    type Output = T;

    #[inline]
    fn index(&self, at: usize) -> &T {
        &self.items[at]
    }
}

impl<T> IndexMut<usize> for Tracked<T> {
    #[inline(always)]
    fn index_mut(&mut self, at: usize) -> &mut T {
        if self.noted != at {
            self.note(at);
        }
        &mut self.items[at]
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    proptest! {
        #[test]
        fn it_shows_exactly_the_items_that_differ_from_each_earlier_version(
            versions in prop::collection::vec(prop::collection::vec(0..9_usize, 0..5), 1..30),
        ) {
            let mut list = Tracked::new(vec![0; 9], 1);
            let mut copies = vec![(1, list.to_vec())];
            for (version, changes) in (2..).zip(versions) {
                list.begin_version(version);
                changes.into_iter().for_each(|at| list[at] += 1);
                for (earlier, copy) in &copies {
                    let mut shown = Vec::new();
                    list.each_changed(*earlier, |at, _| shown.push(at));
                    shown.sort_unstable();
                    let differing = (0..copy.len()).filter(|at| copy[*at] != list[*at]);
                    prop_assert_eq!(shown, Vec::from_iter(differing));
                }
                copies.push((version, list.to_vec()));
            }
        }
    }
}
