//! Inserting keys into leaves that have room, mostly many at once.
//!
//! Keys behind the greatest one are appended to the last leaf without a search. Other keys go down
//! in step, so that their leaves arrive from memory together, and each then follows the children
//! that it noted. Copying a node keeps the places of its children; after entries move between nodes
//! the noted ways may be wrong, and the rest of the group searches again.

use super::node::NewKey;
use super::{
    ENTRIES_MAX, IN_STEP, INLINE_MAX, Tree, Workshop, child_of, edit, kept_by_append, node, own,
    prefetch,
};
use crate::segment::{Address, Segment};
use crate::space::Space;

/// The child taken at each inner node, a byte each, that of the root lowest.
type Way = u64;

/// The most inner nodes that a [`Way`] can pass.
const WAY_LEVELS: u32 = Way::BITS / 8;

impl Tree {
    /// [`Tree::insert`] of each key, until one is there already. Gives how many were added.
    pub(crate) fn insert_many(
        &mut self,
        space: &mut Space,
        workshop: &mut Workshop,
        entries: &[(&[u8], u32)],
    ) -> usize {
        let mut done = 0;
        while done < entries.len() {
            done += self.append(space, workshop, &entries[done..]);
            // The next key probably splits the last leaf, and the keys behind it are appended.
            let count = if self.is_appended_to { 1 } else { IN_STEP };
            let group = &entries[done..entries.len().min(done + count)];
            let added = self.insert_in_step(space, workshop, group);
            done += added;
            if added < group.len() {
                break;
            }
        }
        done
    }

    /// Adds a short key whose leaf has room. False, and nothing is added, for any other key.
    #[inline(always)]
    pub(super) fn insert_into_room(
        &mut self,
        space: &mut Space,
        workshop: &Workshop,
        key: &[u8],
        value: u32,
    ) -> bool {
        if key.len() > INLINE_MAX || !(1..=WAY_LEVELS + 1).contains(&self.levels) {
            return false;
        }
        let segment: &Segment = space.segment();
        let (mut here, mut way, mut is_last) = (node(segment, self.root), 0, true);
        for level in 0..self.levels - 1 {
            let child = child_of(here, segment, key);
            is_last &= child + 1 == here.count();
            way |= (child as Way) << (8 * level);
            here = node(segment, here.child(child));
        }
        if here.count() >= workshop.entries_max.min(ENTRIES_MAX) {
            return false;
        }
        let (rank, false) = here.rank(segment, key) else { return false };
        is_last &= rank == here.count();
        let leaf = self.own_way(space, way);
        let is_put = put(space, workshop, (leaf, rank), key, value);
        if is_put {
            self.is_appended_to = is_last;
        }
        is_put
    }

    /// Appends keys to the last leaf while they ascend and fit. Gives their number.
    fn append(
        &mut self,
        space: &mut Space,
        workshop: &Workshop,
        entries: &[(&[u8], u32)],
    ) -> usize {
        let first = entries.first().filter(|_| self.is_appended_to);
        let path = first.and_then(|(key, _)| self.descend_to_end(space.segment(), key));
        let Some(mut path) = path else { return 0 };
        self.own_path(space, &mut path);
        let (at, _) = path.steps[path.length - 1];
        let short = edit(space, at).append_heads(entries, workshop.entries_max);
        let fits = |(key, value): &&(&[u8], u32)| {
            let leaf = node(space.segment(), at);
            let (place, is_behind) = (leaf.count(), leaf.is_below(space.segment(), key));
            is_behind && put(space, workshop, (at, place), key, *value)
        };
        short + entries[short..].iter().take_while(fits).count()
    }

    /// [`Tree::insert_many`] of at most [`IN_STEP`] keys.
    fn insert_in_step(
        &mut self,
        space: &mut Space,
        workshop: &mut Workshop,
        entries: &[(&[u8], u32)],
    ) -> usize {
        let has_ways = entries.len() > 1 && (1..=WAY_LEVELS + 1).contains(&self.levels);
        let mut ways = has_ways.then(|| self.ways(space.segment(), entries));
        for (done, (key, value)) in entries.iter().enumerate() {
            if let Some(ways) = &ways {
                let at = self.own_way(space, ways[done]);
                let leaf = node(space.segment(), at);
                let (rank, is_there) = leaf.rank(space.segment(), key);
                // Only `insert` finds out whether keys at the end of a leaf are appended.
                let is_inside = rank < leaf.count();
                if !is_there && is_inside && put(space, workshop, (at, rank), key, *value) {
                    continue;
                }
            }
            ways = None;
            if !self.insert(space, workshop, key, *value) {
                return done;
            }
        }
        entries.len()
    }

    /// [`Tree::split`] of a full leaf without tails, which is not taken apart. Gives the new leaf.
    pub(super) fn split_plain(
        &mut self,
        space: &mut Space,
        workshop: &mut Workshop,
        at: Address,
        (place, is_last): (usize, bool),
        key: NewKey<'_>,
        value: u64,
    ) -> Address {
        let count = node(space.segment(), at).count() + 1;
        let half = if place + 1 == count { kept_by_append(count, is_last) } else { count / 2 };
        let half = half.max(1);
        let right = edit(space, at).split_plain(half, place, key, value);
        let (segment, divider) = (space.segment(), &mut workshop.divider);
        divider.clear();
        right.key(segment, 0, divider);
        let first_bytes = divider.len();
        node(segment, at).key(segment, half - 1, divider);
        let (first, last) = divider.split_at(first_bytes);
        let common = last.iter().zip(first).take_while(|(a, b)| a == b).count();
        divider.truncate(common + 1);
        self.nodes += 1;
        space.create(&right)
    }

    /// The ways to the leaves of these keys, which are prefetched.
    fn ways(&self, segment: &Segment, entries: &[(&[u8], u32)]) -> [Way; IN_STEP] {
        let (mut ways, mut nodes) = ([0; IN_STEP], [self.root; IN_STEP]);
        for level in 0..self.levels - 1 {
            for ((way, at), (key, _)) in ways.iter_mut().zip(&mut nodes).zip(entries) {
                let inner = node(segment, *at);
                let child = child_of(inner, segment, key);
                *way |= (child as Way) << (8 * level);
                *at = inner.child(child);
                // The upper levels stay in the cache.
                if level + 3 >= self.levels {
                    prefetch(segment, *at);
                }
            }
        }
        ways
    }

    /// Owns the nodes on a way; gives its leaf.
    #[inline(always)]
    fn own_way(&mut self, space: &mut Space, way: Way) -> Address {
        self.root = own(space, self.root);
        let mut at = self.root;
        for child in way.to_le_bytes().into_iter().take(self.levels as usize - 1) {
            let below = own(space, node(space.segment(), at).child(child.into()));
            edit(space, at).set_child(child.into(), below);
            at = below;
        }
        at
    }
}

/// Puts a key at its place in an owned leaf, if it fits there and needs no object of its own.
#[inline]
fn put(
    space: &mut Space,
    workshop: &Workshop,
    (leaf, place): (Address, usize),
    bytes: &[u8],
    value: u32,
) -> bool {
    let key = NewKey { bytes, outer: Address::NONE };
    bytes.len() <= INLINE_MAX
        && edit(space, leaf).insert(place, key, value.into(), workshop.entries_max)
}
