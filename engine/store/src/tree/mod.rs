//! An ordered index: a B+tree from byte strings to numbers, copied where it changes.
//!
//! `memcmp` is the only order there is. Nodes know neither parent nor siblings, so a change copies
//! the nodes on one way from the root and no others; a cursor keeps its way down. Each key is there
//! once; an index that has equal keys for several records appends their ids.
//!
//! Nodes are split in the middle, but close to the end where entries are appended; a node less than
//! a quarter full is joined with a neighbour if both fit into one. A full leaf of short keys first
//! tries to pass entries to a neighbour (`share`).
//!
//! Invariant: all leaves are on level 0, and no node but the root of an empty tree is without
//! entries.
#![allow(unsafe_code)]

mod bulk;
mod cursor;
mod node;
mod share;

use quorate_planted::plant;

pub(crate) use cursor::{Ahead, Cursor};
pub(crate) use node::{ENTRIES_MAX, Scratch};
use node::{INLINE_MAX, NewKey, Node};

use crate::rubble::Piece;
use crate::segment::{Address, Object, Segment};
use crate::space::Space;

/// More levels than any tree has: nodes split into halves of at least two entries.
const LEVELS_MAX: usize = 32;

/// A node with less than this many bytes in use looks for a neighbour to join.
const SPARSE_BYTES: usize = 256;

/// How many keys are looked for at once.
const IN_STEP: usize = 8;

/// Joined nodes have room left, so that they are not split again by the next entry.
const JOINED_BYTES: usize = 768;

/// See the module. A copy is as good as the original until one of them changes.
#[derive(Clone, Copy, Debug, Default)]
#[repr(C)]
pub(crate) struct Tree {
    root: Address,
    levels: u32,
    nodes: u32,
    /// The newest key is the greatest: so is the next one, if they come in their order.
    is_appended_to: bool,
    /// Bytes of the keys that have objects of their own, and the most that one of them had.
    long_bytes: u64,
    longest_bytes: u64,
}

/// The buffers in which the writer takes nodes apart, and the most entries of a node, which tests
/// set low.
#[derive(Debug)]
pub(crate) struct Workshop {
    scratch: Scratch,
    /// The key that divides the two halves of a node.
    divider: Vec<u8>,
    pub(crate) entries_max: usize,
}

impl Default for Workshop {
    fn default() -> Workshop {
        Workshop { scratch: Scratch::default(), divider: Vec::new(), entries_max: ENTRIES_MAX }
    }
}

fn node(segment: &Segment, at: Address) -> &Node {
    // SAFETY: the root and the values of inner nodes are addresses of nodes; the caller holds a
    // frozen version or the space itself, so nothing changes meanwhile.
    unsafe { segment.get(at) }
}

fn edit(space: &mut Space, at: Address) -> &mut Node {
    // SAFETY: as in `node`; it was made or owned in this version.
    unsafe { space.edit(at) }
}

#[inline(always)]
fn own(space: &mut Space, at: Address) -> Address {
    // SAFETY: as in `node`.
    unsafe { space.own::<Node>(at) }
}

/// The header of a long key's object: its birth and its length.
const KEY_HEADER_BYTES: usize = 16;

/// The bytes of a long key.
fn key_object(segment: &Segment, at: Address) -> &[u8] {
    // SAFETY: entries lead to objects made by `new_key`, as long as their header says, and at rest
    // as the node is.
    let length = unsafe { segment.bytes(at, 8, 8) }.try_into().expect("eight bytes");
    let length = u64::from_ne_bytes(length) as usize;
    // SAFETY: as above.
    unsafe { segment.bytes(at, KEY_HEADER_BYTES, length) }
}

fn new_key<'k>(space: &mut Space, bytes: &'k [u8]) -> NewKey<'k> {
    let outer = if bytes.len() > INLINE_MAX {
        let mut header = [0; KEY_HEADER_BYTES];
        header[8..].copy_from_slice(&(bytes.len() as u64).to_ne_bytes());
        space.create_from([&header, bytes])
    } else {
        Address::NONE
    };
    NewKey { bytes, outer }
}

fn retire_key(space: &mut Space, outer: Address) {
    if !outer.is_none() {
        let bytes = KEY_HEADER_BYTES + key_object(space.segment(), outer).len();
        space.retire(outer, bytes.div_ceil(crate::segment::UNIT_BYTES) as u32);
    }
}

/// The way from the root to a leaf: each node, and the entry in it.
struct Path {
    steps: [(Address, usize); LEVELS_MAX],
    length: usize,
}

impl Path {
    fn push(&mut self, at: Address, position: usize) {
        self.steps[self.length] = (at, position);
        self.length += 1;
    }

    /// How many nodes from the root on are the last of their level.
    fn last_nodes(&self, segment: &Segment) -> usize {
        let is_last = |(at, child): &&(Address, usize)| child + 1 == node(segment, *at).count();
        1 + self.steps[..self.length - 1].iter().take_while(is_last).count()
    }
}

/// Prefetches a whole node, since a search would otherwise wait for one line after another.
#[inline]
fn prefetch(segment: &Segment, at: Address) {
    (0..16).for_each(|line| segment.prefetch(at, 64 * line));
}

/// The child of an inner node that holds `key`.
#[inline]
fn child_of(node: &Node, segment: &Segment, key: &[u8]) -> usize {
    let (rank, found) = node.rank(segment, key);
    if found { rank } else { rank - 1 }
}

/// Retires a node of a dropped tree with its long keys; its children become pieces.
pub(crate) fn take_apart(space: &mut Space, at: Address, pieces: &mut Vec<Piece>) {
    for entry in 0..node(space.segment(), at).count() {
        let node = node(space.segment(), at);
        if node.level > 0 {
            pieces.push(Piece::TreeNode(node.child(entry)));
        }
        let outer = node.outer_at(entry);
        retire_key(space, outer);
    }
    space.retire(at, Node::UNITS);
}

impl Tree {
    /// The whole tree as rubble, unless it has no nodes.
    pub(crate) fn piece(&self) -> Option<Piece> {
        (!self.is_empty()).then_some(Piece::TreeNode(self.root))
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.root.is_none()
    }

    /// How many nodes it has, 1 KiB each.
    pub(crate) fn nodes(&self) -> u32 {
        self.nodes
    }

    /// The memory of its nodes and long keys.
    pub(crate) fn bytes(&self) -> u64 {
        u64::from(self.nodes) * size_of::<Node>() as u64 + self.long_bytes
    }

    /// The most bytes that this number of changes can take, besides their keys, if a node has at
    /// most `entries_max` entries.
    pub(crate) fn growth_bytes(&self, changes: u64, entries_max: usize) -> u64 {
        let (levels, nodes) = (u64::from(self.levels) + 1, u64::from(self.nodes));
        let copied = nodes.min(changes.saturating_mul(levels));
        // Large entries fill a node with seven, a quarter of which at least stays when it divides.
        let split = changes.saturating_mul(4) / entries_max.clamp(1, 8) as u64;
        let node_bytes = size_of::<Node>() as u64;
        let nodes = copied.saturating_add(split).saturating_add(levels + 2);
        // A split may fall between two old long keys, and its divider is then as long as they are.
        // Each key can cause that once, and once more in a rollback.
        let dividers = changes.saturating_mul(self.longest_bytes).min(self.long_bytes);
        nodes.saturating_mul(node_bytes).saturating_add(dividers.saturating_mul(2))
    }

    /// The part of [`Tree::growth_bytes`] for one change that grows with the tree.
    #[inline]
    pub(crate) fn way_bytes(&self) -> u64 {
        2 * (u64::from(self.levels) * size_of::<Node>() as u64 + self.longest_bytes)
    }

    /// Notes a key that has an object of its own.
    fn count_long(&mut self, key: &[u8]) {
        if key.len() > INLINE_MAX {
            self.long_bytes += key.len() as u64;
            self.longest_bytes = self.longest_bytes.max(key.len() as u64);
        }
    }

    /// The value of `key`.
    #[inline]
    pub(crate) fn get(&self, segment: &Segment, key: &[u8]) -> Option<u32> {
        let mut at = self.root;
        if at.is_none() {
            return None;
        }
        for _ in 1..self.levels {
            let inner = node(segment, at);
            at = inner.child(child_of(inner, segment, key));
            prefetch(segment, at);
        }
        let leaf = node(segment, at);
        let (rank, found) = leaf.rank(segment, key);
        found.then(|| leaf.value(rank))
    }

    /// [`Tree::get`] for many keys, in step.
    pub(crate) fn get_many(
        &self,
        segment: &Segment,
        keys: &[&[u8]],
        mut found: impl FnMut(usize, Option<u32>),
    ) {
        if self.root.is_none() {
            return (0..keys.len()).for_each(|at| found(at, None));
        }
        for (group, keys) in keys.chunks(IN_STEP).enumerate() {
            let leaves = self.leaves(segment, keys);
            for (place, (at, key)) in leaves.iter().zip(keys).enumerate() {
                let leaf = node(segment, *at);
                let (rank, is_there) = leaf.rank(segment, key);
                found(group * IN_STEP + place, is_there.then(|| leaf.value(rank)));
            }
        }
    }

    /// Prefetches the leaves that hold these keys, or would hold them.
    pub(crate) fn prefetch_many(&self, segment: &Segment, keys: &[&[u8]]) {
        if !self.root.is_none() {
            keys.chunks(IN_STEP).for_each(|keys| {
                self.leaves(segment, keys);
            });
        }
    }

    /// The leaves of up to [`IN_STEP`] keys in a tree that is not empty, prefetched. While one node
    /// is loaded from memory, others are searched.
    fn leaves(&self, segment: &Segment, keys: &[&[u8]]) -> [Address; IN_STEP] {
        let mut at = [self.root; IN_STEP];
        for _ in 1..self.levels {
            for (at, key) in at.iter_mut().zip(keys) {
                let inner = node(segment, *at);
                *at = inner.child(child_of(inner, segment, key));
                prefetch(segment, *at);
            }
        }
        at
    }

    fn descend(&self, segment: &Segment, key: &[u8]) -> (Path, bool) {
        let mut path = Path { steps: [(Address::NONE, 0); LEVELS_MAX], length: 0 };
        let mut at = self.root;
        for _ in 1..self.levels {
            let inner = node(segment, at);
            let child = child_of(inner, segment, key);
            path.push(at, child);
            at = inner.child(child);
        }
        let (rank, found) = node(segment, at).rank(segment, key);
        path.push(at, rank);
        (path, found)
    }

    /// The way to the end, if `key` belongs there.
    fn descend_to_end(&self, segment: &Segment, key: &[u8]) -> Option<Path> {
        let mut path = Path { steps: [(Address::NONE, 0); LEVELS_MAX], length: 0 };
        let mut at = self.root;
        for _ in 1..self.levels {
            let inner = node(segment, at);
            let child = inner.count() - 1;
            path.push(at, child);
            at = inner.child(child);
        }
        let leaf = node(segment, at);
        path.push(at, leaf.count());
        leaf.is_below(segment, key).then_some(path)
    }

    fn own_path(&mut self, space: &mut Space, path: &mut Path) {
        let mut above: Option<(Address, usize)> = None;
        for (at, position) in &mut path.steps[..path.length] {
            let owned = own(space, *at);
            if owned != *at {
                match above {
                    Some((above, child)) => edit(space, above).set_child(child, owned),
                    None => self.root = owned,
                }
                *at = owned;
            }
            above = Some((owned, *position));
        }
    }

    /// Adds a key; false, and nothing changes, if it is there.
    pub(crate) fn insert(
        &mut self,
        space: &mut Space,
        workshop: &mut Workshop,
        key: &[u8],
        value: u32,
    ) -> bool {
        self.insert_into_room(space, workshop, key, value)
            || self.insert_on_path(space, workshop, key, value)
    }

    /// [`Tree::insert`] that can move entries between nodes, and so notes the whole path.
    #[inline(never)]
    fn insert_on_path(
        &mut self,
        space: &mut Space,
        workshop: &mut Workshop,
        key: &[u8],
        value: u32,
    ) -> bool {
        if self.root.is_none() {
            self.root = space.create(&Node::new(0));
            (self.levels, self.nodes) = (1, 1);
        }
        let end = self.is_appended_to.then(|| self.descend_to_end(space.segment(), key));
        let mut path = match end.flatten() {
            Some(path) => path,
            None => {
                let (path, found) = self.descend(space.segment(), key);
                if found {
                    return false;
                }
                path
            }
        };
        self.own_path(space, &mut path);
        if !self.is_appended_to && share::share(space, &path, workshop.entries_max) {
            return self.insert(space, workshop, key, value);
        }
        self.count_long(key);
        let last_nodes = path.last_nodes(space.segment());
        let (leaf, rank) = path.steps[path.length - 1];
        self.is_appended_to =
            last_nodes == path.length && rank == node(space.segment(), leaf).count();
        let mut value = u64::from(value);
        let mut divider = std::mem::take(&mut workshop.divider);
        divider.clear();
        divider.extend_from_slice(key);
        let mut outer = new_key(space, key).outer;
        for (level, (at, position)) in path.steps[..path.length].iter().rev().enumerate() {
            let place = position + usize::from(level > 0);
            let new = NewKey { bytes: &divider, outer };
            if edit(space, *at).insert(place, new, value, workshop.entries_max) {
                workshop.divider = divider;
                return true;
            }
            let is_last = path.length - level <= last_nodes;
            match self.split(space, workshop, *at, (place, is_last), new, value) {
                Some((right, right_outer)) => {
                    std::mem::swap(&mut divider, &mut workshop.divider);
                    (value, outer) = (right.0, right_outer);
                }
                None => {
                    workshop.divider = divider;
                    return true;
                }
            }
        }
        self.grow(space, NewKey { bytes: &divider, outer }, value);
        workshop.divider = divider;
        true
    }

    /// Puts a root above two halves of the old one.
    fn grow(&mut self, space: &mut Space, key: NewKey<'_>, right: u64) {
        let mut root = Node::new(self.levels as u8);
        let left = NewKey { bytes: &[], outer: Address::NONE };
        let both = root.insert(0, left, self.root.0, 2) && root.insert(1, key, right, 2);
        assert!(both, "two entries fit into an empty node");
        self.root = space.create(&root);
        self.levels += 1;
        self.nodes += 1;
        assert!((self.levels as usize) < LEVELS_MAX, "a tree of {} levels", self.levels);
    }

    /// Makes room in a node for one more entry, and adds it at `place`; `is_last` says whether the
    /// node is the last of its level. If that takes a second node, gives it, the object of its key
    /// if that has one, and leaves the key in `workshop.divider`.
    fn split(
        &mut self,
        space: &mut Space,
        workshop: &mut Workshop,
        at: Address,
        (place, is_last): (usize, bool),
        key: NewKey<'_>,
        value: u64,
    ) -> Option<(Address, Address)> {
        let is_plain = node(space.segment(), at).is_plain_with(key);
        plant!(space, EntryLost, is_plain = false);
        if is_plain {
            let right = self.split_plain(space, workshop, at, (place, is_last), key, value);
            return Some((right, Address::NONE));
        }
        let Workshop { scratch, divider, entries_max } = workshop;
        scratch.clear();
        let full = node(space.segment(), at);
        let level = full.level;
        full.unpack(space.segment(), scratch);
        scratch.insert(place, key, value);
        let count = scratch.len();
        if scratch.fits(0..count, level, *entries_max) {
            edit(space, at).pack(scratch, 0..count);
            return None;
        }
        let half = dividing_point(scratch, (place, is_last), level, *entries_max);
        edit(space, at).pack(scratch, 0..half);
        let mut right = Node::new(level);
        let moved = half..count;
        plant!(space, EntryLost, moved = half + usize::from(count - half > 1)..count);
        right.pack(scratch, moved);
        self.nodes += 1;
        divider.clear();
        let outer = if level > 0 {
            // The key goes up: in the new node, it would be that of the first child.
            divider.extend_from_slice(scratch.key(half));
            scratch.outer(half)
        } else {
            // As few bytes as tell both halves apart.
            let (last, first) = (scratch.key(half - 1), scratch.key(half));
            let common = last.iter().zip(first).take_while(|(a, b)| a == b).count();
            divider.extend_from_slice(&first[..=common]);
            new_key(space, divider).outer
        };
        Some((space.create(&right), outer))
    }

    /// Takes a key away; gives its value.
    pub(crate) fn remove(
        &mut self,
        space: &mut Space,
        workshop: &mut Workshop,
        key: &[u8],
    ) -> Option<u32> {
        if self.root.is_none() {
            return None;
        }
        let (mut path, found) = self.descend(space.segment(), key);
        if !found {
            return None;
        }
        self.own_path(space, &mut path);
        let (leaf, position) = path.steps[path.length - 1];
        let (value, outer) = edit(space, leaf).remove(position);
        if !outer.is_none() {
            self.long_bytes -= key.len() as u64;
            retire_key(space, outer);
        }
        for level in (1..path.length).rev() {
            let ((above, child), (at, _)) = (path.steps[level - 1], path.steps[level]);
            if node(space.segment(), at).count() == 0 {
                let outer = self.drop_child(space, above, child);
                retire_key(space, outer);
            } else if !self.join(space, workshop, above, child) {
                break;
            }
        }
        self.shrink(space);
        Some(value)
    }

    /// Frees a child that is not needed any more; gives the object of the key that goes with it.
    fn drop_child(&mut self, space: &mut Space, above: Address, child: usize) -> Address {
        let at = node(space.segment(), above).child(child);
        space.retire(at, Node::UNITS);
        self.nodes -= 1;
        edit(space, above).remove_child(child)
    }

    /// Joins a sparse child with a neighbour; false if nothing changed above.
    fn join(
        &mut self,
        space: &mut Space,
        workshop: &mut Workshop,
        above: Address,
        child: usize,
    ) -> bool {
        let segment = space.segment();
        let parent = node(segment, above);
        let fill = |child: usize| node(segment, parent.child(child)).fill_bytes();
        if fill(child) >= SPARSE_BYTES || parent.count() < 2 {
            return false;
        }
        let left = if child + 1 < parent.count() { child } else { child - 1 };
        if fill(left) + fill(left + 1) > JOINED_BYTES {
            return false;
        }
        let (first, second) = (parent.child(left), parent.child(left + 1));
        let Workshop { scratch, divider, entries_max } = workshop;
        scratch.clear();
        let level = node(segment, first).level;
        node(segment, first).unpack(segment, scratch);
        let middle = scratch.len();
        node(segment, second).unpack(segment, scratch);
        if level > 0 {
            // The first child of the second node gets the key that both were divided by.
            divider.clear();
            parent.key(segment, left + 1, divider);
            let outer = parent.outer_at(left + 1);
            scratch.set_key(middle, NewKey { bytes: divider, outer });
        }
        let most = (*entries_max * 3 / 4).max(2);
        if !scratch.fits(0..scratch.len(), level, most) {
            return false;
        }
        let joined = own(space, first);
        edit(space, above).set_child(left, joined);
        edit(space, joined).pack(scratch, 0..scratch.len());
        let outer = self.drop_child(space, above, left + 1);
        if level == 0 {
            retire_key(space, outer);
        }
        true
    }

    /// A root with one child is not needed, and neither is an empty one.
    fn shrink(&mut self, space: &mut Space) {
        loop {
            let root = node(space.segment(), self.root);
            let next = match (root.count(), root.level) {
                (0, _) => Address::NONE,
                (1, 1..) => root.child(0),
                _ => return,
            };
            space.retire(self.root, Node::UNITS);
            self.root = next;
            self.levels -= 1;
            self.nodes -= 1;
            if next.is_none() {
                *self = Tree::default();
                return;
            }
        }
    }
}

/// How many of `count` entries stay in their node if the last one is new. More appends will follow,
/// so the node stays full. Inside of the tree some entries go along: else keys in descending order
/// would get a node each.
fn kept_by_append(count: usize, is_last: bool) -> usize {
    count.saturating_sub(if is_last { 1 } else { (count / 8).max(2) })
}

/// Where to divide entries that do not fit into one node, if the one at `place` is new and the node
/// may be the last of its level.
fn dividing_point(
    scratch: &Scratch,
    (place, is_last): (usize, bool),
    level: u8,
    most: usize,
) -> usize {
    let count = scratch.len();
    let fits = |half: &usize| {
        (1..count).contains(half)
            && scratch.fits(0..*half, level, most)
            && scratch.fits(*half..count, level, most)
    };
    let appended = if place + 1 == count { kept_by_append(count, is_last)..count } else { 0..0 };
    // If keys differ much in length, or one shares no prefix with the others, the middle is wrong.
    let others = [count / 2, count / 3, count - count / 3, 1, count - 1];
    let found = appended.chain(others).chain(1..count).find(fits);
    found.expect("the entries of one node and one more fit into two")
}
