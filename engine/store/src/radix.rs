//! Numbers by number: a tree of 64 ways that finds the place of a number from its bits.
//!
//! The table of pages of records is one (number to address), and `numbers` holds ids in one, such
//! as the stack of free places. A node has no header that readers need, so a lookup touches one
//! line a level, and of a million entries only the last level misses the cache.
//!
//! [`Radix::remove`] frees the nodes that become empty, so a walk costs what is there now. The
//! number of levels never falls. Invariant: an absent key reads as 0, with or without a node.
//!
//! It knows no mark. The user of [`Radix::append`] keeps one, and checks it before every read.
#![allow(unsafe_code)]

use zerocopy::{FromBytes, FromZeros, IntoBytes};

use crate::mark::Word64;
use crate::rubble::{Piece, Values};
use crate::segment::{Address, Object, Segment};
use crate::space::Space;

const BITS: u32 = 6;
const WAYS: usize = 1 << BITS;

/// The numbers that can be keys: 0 up to this.
const KEY_MAX: u64 = u32::MAX as u64;

/// See the module. A copy is as good as the original until one of them changes.
#[derive(Clone, Copy, Debug, Default)]
#[repr(C)]
pub(crate) struct Radix {
    root: Address,
    levels: u32,
}

#[derive(FromBytes, IntoBytes)]
#[repr(C)]
struct Node {
    birth: u64,
    reserved: u64,
    /// Addresses of nodes, on the last level values.
    slots: [Word64; WAYS],
}

impl Object for Node {}

fn slot_of(key: u64, level: u32) -> usize {
    (key >> (level * BITS)) as usize % WAYS
}

fn node(segment: &Segment, at: Address) -> &Node {
    // SAFETY: radix nodes are made here only, and lead to radix nodes; the caller holds a frozen
    // version or the space itself, so at most `append` stores to a slot meanwhile.
    unsafe { segment.get(at) }
}

/// The value of `key` in its node of the last level; 0 if it has none.
#[inline]
pub(crate) fn value_in(segment: &Segment, at: Address, key: u64) -> u64 {
    if at.is_none() { 0 } else { node(segment, at).slots[slot_of(key, 0)].load() }
}

/// Prefetches the cache line that [`value_in`] will read.
#[inline]
pub(crate) fn prefetch_in(segment: &Segment, at: Address, key: u64) {
    segment.prefetch(at, std::mem::offset_of!(Node, slots) + 8 * slot_of(key, 0));
}

fn edit(space: &mut Space, at: Address) -> &mut Node {
    // SAFETY: as in `node`; `set` owned it before.
    unsafe { space.edit(at) }
}

/// Retires a node of a dropped tree; the objects that it leads to become pieces.
pub(crate) fn take_apart(
    space: &mut Space,
    at: Address,
    (level, values): (u32, Values),
    pieces: &mut Vec<Piece>,
) {
    let segment = space.segment();
    let slots = node(segment, at)
        .slots
        .iter()
        .map(Word64::load)
        .enumerate()
        .filter(|(_, value)| *value > 0);
    pieces.extend(slots.filter_map(|(slot, value)| {
        let at = Address(value);
        let piece = match values {
            _ if level > 0 => Piece::Radix { at, level: level - 1, values },
            Values::Pages => Piece::Page(at),
            Values::Bundles if slot % 2 == 0 => Piece::Bundle(at),
            Values::Bundles | Values::Numbers => return None,
        };
        segment.prefetch(at, 0);
        Some(piece)
    }));
    space.retire(at, Node::UNITS);
}

impl Radix {
    /// The whole tree as rubble, unless it has no nodes.
    pub(crate) fn piece(&self, values: Values) -> Option<Piece> {
        Some(Piece::Radix { at: self.root, level: self.levels.checked_sub(1)?, values })
    }

    fn holds(&self, key: u64) -> bool {
        self.levels > 0 && key >> (self.levels * BITS) == 0
    }

    /// The most bytes that this number of changes can take, if new keys are next to existing ones.
    pub(crate) fn growth_bytes(&self, changes: u64) -> u64 {
        let nodes_of = |level| changes.min(1u64 << (BITS * level));
        let copied: u64 = (0..self.levels).map(nodes_of).sum();
        // New keys fill one node after the other; the first may need a way of its own, and roots.
        let added = changes / (WAYS as u64 / 2) + 2 * u64::from(KEY_MAX.ilog2() / BITS + 1);
        copied.saturating_add(added).saturating_mul(size_of::<Node>() as u64)
    }

    /// The most bytes that this number of changes can copy, if no key is above `highest`.
    pub(crate) fn copied_bytes(&self, changes: u64, highest: u32) -> u64 {
        let nodes_of = |level| changes.min(1 + (u64::from(highest) >> (BITS * level)));
        (1..=self.levels).map(nodes_of).sum::<u64>() * size_of::<Node>() as u64
    }

    /// The value of `key`; 0 if it has none.
    #[inline]
    pub(crate) fn get(&self, segment: &Segment, key: u64) -> u64 {
        value_in(segment, self.last_node(segment, key), key)
    }

    /// The node in which the value of `key` stands, if it has one.
    #[inline]
    fn last_node(&self, segment: &Segment, key: u64) -> Address {
        if self.holds(key) { self.node_within(segment, key) } else { Address::NONE }
    }

    /// The node for [`value_in`], if `key` or a greater one was ever set.
    #[inline(always)]
    pub(crate) fn node_within(&self, segment: &Segment, key: u64) -> Address {
        debug_assert!(self.holds(key), "key {key} is beyond {} levels", self.levels);
        let mut at = self.root;
        for level in (1..self.levels).rev() {
            at = Address(node(segment, at).slots[slot_of(key, level)].load());
            if at.is_none() {
                break;
            }
        }
        at
    }

    /// Prefetches the cache line that holds the value of `key`, if it has one. Gives its node, for
    /// [`value_in`].
    #[inline]
    pub(crate) fn prefetch(&self, segment: &Segment, key: u64) -> Address {
        let at = self.last_node(segment, key);
        prefetch_in(segment, at, key);
        at
    }

    /// Gives `key` a value, 0 for none; gives the one it had.
    pub(crate) fn set(&mut self, space: &mut Space, key: u64, value: u64) -> u64 {
        self.change(space, key, |_| value)
    }

    /// [`Radix::set`] of a value that follows from the old one.
    #[inline(always)]
    pub(crate) fn change(&mut self, space: &mut Space, key: u64, new: impl Fn(u64) -> u64) -> u64 {
        self.reach(space, key);
        self.change_within(space, key, new)
    }

    /// [`Radix::set`], if `key` or a greater one was ever set.
    #[inline(always)]
    pub(crate) fn set_within(&mut self, space: &mut Space, key: u64, value: u64) -> u64 {
        self.change_within(space, key, |_| value)
    }

    #[inline(always)]
    fn change_within(&mut self, space: &mut Space, key: u64, new: impl Fn(u64) -> u64) -> u64 {
        debug_assert!(self.holds(key), "key {key} is beyond {} levels", self.levels);
        self.root = own(space, self.root);
        let mut at = self.root;
        for level in (1..self.levels).rev() {
            let slot = slot_of(key, level);
            let below = Address(edit(space, at).slots[slot].load());
            let owned = if below.is_none() { create(space) } else { own(space, below) };
            edit(space, at).slots[slot].set(owned.0);
            at = owned;
        }
        let slot = &mut edit(space, at).slots[slot_of(key, 0)];
        let old = slot.load();
        slot.set(new(old));
        old
    }

    /// Takes the value of a key that has one, and frees the nodes that have none left.
    pub(crate) fn remove(&mut self, space: &mut Space, key: u64) -> u64 {
        debug_assert!(self.holds(key), "key {key} is beyond {} levels", self.levels);
        self.root = own(space, self.root);
        remove_below(space, self.root, self.levels - 1, key)
    }

    /// [`Radix::set`] of a key above all that were ever set. As a rule it copies no node, so
    /// readers must never ask for a key above the greatest of their version: see `mark`.
    pub(crate) fn append(&mut self, space: &mut Space, key: u64, value: u64) {
        self.reach(space, key);
        let mut at = self.root;
        for level in (1..self.levels).rev() {
            let slot = slot_of(key, level);
            let mut below = Address(node(space.segment(), at).slots[slot].load());
            if below.is_none() {
                if !key.is_multiple_of(1 << (level * BITS)) {
                    // The node may have been removed, and readers may ask for its lower keys.
                    self.set_within(space, key, value);
                    return;
                }
                below = create(space);
                node(space.segment(), at).slots[slot].store(below.0);
            }
            at = below;
        }
        let slot = &node(space.segment(), at).slots[slot_of(key, 0)];
        debug_assert_eq!(slot.load(), 0, "key {key} was set before");
        slot.store(value);
    }

    /// Adds levels until `key` fits.
    #[inline]
    fn reach(&mut self, space: &mut Space, key: u64) {
        assert!(key <= KEY_MAX, "a table has no more than 2^32 places");
        while !self.holds(key) {
            let above = create(space);
            edit(space, above).slots[0].set(self.root.0);
            self.root = above;
            self.levels += 1;
        }
    }

    /// The first key from `from` on that has a value, with it.
    pub(crate) fn next_from(&self, segment: &Segment, from: u64) -> Option<(u64, u64)> {
        self.next_between(segment, from, KEY_MAX)
    }

    /// [`Radix::next_from`] that reads no slot of the keys above `last`.
    pub(crate) fn next_between(
        &self,
        segment: &Segment,
        from: u64,
        last: u64,
    ) -> Option<(u64, u64)> {
        if !self.holds(from) || from > last {
            return None;
        }
        self.next_below(segment, self.root, self.levels - 1, from, last)
    }

    fn next_below(
        &self,
        segment: &Segment,
        at: Address,
        level: u32,
        from: u64,
        last: u64,
    ) -> Option<(u64, u64)> {
        let slots = &node(segment, at).slots;
        let first = slot_of(from, level);
        let base = from >> ((level + 1) * BITS) << ((level + 1) * BITS);
        for (slot, value) in slots.iter().enumerate().skip(first) {
            let start = base | (slot as u64) << (level * BITS);
            if start > last {
                break;
            }
            let value = value.load();
            if value == 0 {
                continue;
            }
            if level == 0 {
                return Some((start, value));
            }
            let below = self.next_below(segment, Address(value), level - 1, start.max(from), last);
            if below.is_some() {
                return below;
            }
        }
        None
    }

    /// Shows the keys that [`Radix::set`] has given a value in `version` or later, and others in
    /// the same nodes. Only for the writer.
    pub(crate) fn each_set_since(
        &self,
        space: &Space,
        version: u64,
        show: &mut impl FnMut(u64, u64),
    ) {
        if let Some(level) = self.levels.checked_sub(1) {
            each_below(space, (self.root, level, 0), version, show);
        }
    }

    /// The last key up to `to` that has a value, with it.
    pub(crate) fn last_to(&self, segment: &Segment, to: u64) -> Option<(u64, u64)> {
        if self.levels == 0 {
            return None;
        }
        let last = u64::MAX >> (u64::BITS - self.levels * BITS);
        self.last_below(segment, self.root, self.levels - 1, to.min(last))
    }

    fn last_below(
        &self,
        segment: &Segment,
        at: Address,
        level: u32,
        to: u64,
    ) -> Option<(u64, u64)> {
        let slots = &node(segment, at).slots;
        let last = slot_of(to, level);
        let base = to >> ((level + 1) * BITS) << ((level + 1) * BITS);
        for slot in (0..=last).rev().filter(|slot| slots[*slot].load() > 0) {
            let start = base | (slot as u64) << (level * BITS);
            if level == 0 {
                return Some((start, slots[slot].load()));
            }
            let end = start | ((1 << (level * BITS)) - 1);
            let below =
                self.last_below(segment, Address(slots[slot].load()), level - 1, end.min(to));
            if below.is_some() {
                return below;
            }
        }
        None
    }
}

/// [`Radix::remove`] in a node that is owned.
fn remove_below(space: &mut Space, at: Address, level: u32, key: u64) -> u64 {
    let slot = slot_of(key, level);
    let value = edit(space, at).slots[slot].load();
    if level == 0 {
        edit(space, at).slots[slot].set(0);
        return value;
    }
    assert!(value != 0, "key {key} has no value");
    let below = own(space, Address(value));
    let value = remove_below(space, below, level - 1, key);
    // The nearest slots come first, as they are the most likely to be used.
    let (slots, emptied) = (&node(space.segment(), below).slots, slot_of(key, level - 1));
    let is_empty = (0..WAYS).all(|distance| slots[emptied ^ distance].load() == 0);
    if is_empty {
        space.retire(below, Node::UNITS);
    }
    edit(space, at).slots[slot].set(if is_empty { 0 } else { below.0 });
    value
}

/// [`Radix::each_set_since`] for a node, with its level and its first key.
fn each_below(
    space: &Space,
    (at, level, first): (Address, u32, u64),
    version: u64,
    show: &mut impl FnMut(u64, u64),
) {
    let Node { birth, slots, .. } = node(space.segment(), at);
    if *birth < version {
        return;
    }
    for (slot, value) in (0..).zip(slots) {
        let key = first | slot << (level * BITS);
        match (value.load(), level.checked_sub(1)) {
            (0, _) => {}
            (value, None) => show(key, value),
            (below, Some(level)) => each_below(space, (Address(below), level, key), version, show),
        }
    }
}

#[cold]
fn create(space: &mut Space) -> Address {
    space.create(&Node::new_zeroed())
}

#[inline(always)]
fn own(space: &mut Space, at: Address) -> Address {
    // SAFETY: as in `node`.
    unsafe { space.own::<Node>(at) }
}
