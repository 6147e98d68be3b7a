//! A node of the tree: up to 63 entries in the order of their keys, in 1 KiB.
//!
//! ```text
//!   | header | entry | entry | entry | ... free ... | tails of long keys | common prefix |
//!     16 B     16 B                                 ^ heap              1024 - prefix
//! ```
//!
//! The common prefix of a node's keys is stored once, at its end. The next eight bytes of a key are
//! the entry's *head*, a number that compares as the bytes do. The remaining bytes, the *tail*, are
//! compared only between equal heads. So a key of up to eight bytes behind the prefix needs no more
//! than its entry, and a search looks for a number in an array. A key longer than [`INLINE_MAX`]
//! bytes is stored whole in an object of its own, so that a node always has room for many entries.
//!
//! In an inner node an entry's value is the address of a child, and its key the least that is found
//! there. The first entry's key is less than all and is not kept.
//!
//! Invariants: keys ascend strictly; equal heads and a length of at most eight mean equal keys.

use std::cmp::Ordering;
use std::hint::select_unpredictable;
use std::ops::Range;

use zerocopy::{FromBytes, Immutable, IntoBytes};

use super::key_object;
use crate::segment::{Address, Object, Segment};

const NODE_BYTES: usize = 1024;
const ENTRY_BYTES: usize = 16;

/// How many entries fit if no key has a tail.
pub(crate) const ENTRIES_MAX: usize = NODE_BYTES / ENTRY_BYTES - 1;

/// The longest key that stands in its node.
pub(super) const INLINE_MAX: usize = 120;

const HEAD_BYTES: usize = 8;
const PREFIX_MAX: usize = 96;

/// In place of a length: the tail is the address of an object.
const OUTER: u8 = u8::MAX;

/// See the module.
#[derive(FromBytes, IntoBytes, Immutable)]
#[repr(C)]
pub(super) struct Node {
    birth: u64,
    count: u16,
    /// 0 for a leaf.
    pub(super) level: u8,
    prefix: u8,
    /// Where the tails start, in bytes of the node.
    heap: u16,
    /// Bytes between the tails that no entry has any more.
    holes: u16,
    entries: [Entry; ENTRIES_MAX],
}

#[derive(Clone, Copy, Debug, FromBytes, IntoBytes, Immutable)]
#[repr(C)]
struct Entry {
    head: u64,
    /// From the lowest bit on: its value, its [length](Entry::length) and its [tail](Entry::tail).
    rest: u64,
}

const NO_ENTRY: Entry = Entry { head: 0, rest: 0 };

const VALUE_MASK: u64 = (1 << Address::BITS) - 1;

impl Entry {
    #[inline(always)]
    fn new(head: u64, value: u64, length: u8, tail: u16) -> Entry {
        debug_assert!(value <= VALUE_MASK, "the value {value} is too high");
        let above = u64::from(tail) << u8::BITS | u64::from(length);
        Entry { head, rest: above << Address::BITS | value }
    }

    #[inline(always)]
    fn value(&self) -> u64 {
        self.rest & VALUE_MASK
    }

    #[inline(always)]
    fn set_value(&mut self, value: u64) {
        self.rest = self.rest & !VALUE_MASK | value;
    }

    /// The length of the key without the common prefix, or [`OUTER`].
    #[inline(always)]
    fn length(&self) -> u8 {
        (self.rest >> Address::BITS) as u8
    }

    /// Where its tail stands, in bytes of the node, if it has one.
    #[inline(always)]
    fn tail(&self) -> u16 {
        (self.rest >> (Address::BITS + u8::BITS)) as u16
    }
}

impl Object for Node {}

const _: () = assert!(size_of::<Node>() == NODE_BYTES && size_of::<Entry>() == ENTRY_BYTES);

/// A key on its way into a node: its bytes, and the object that holds them if they are many.
#[derive(Clone, Copy)]
pub(super) struct NewKey<'k> {
    pub(super) bytes: &'k [u8],
    pub(super) outer: Address,
}

impl NewKey<'_> {
    /// Bytes that the tail takes in a node with such a common prefix.
    fn tail_bytes(&self, prefix: usize) -> usize {
        if self.outer.is_none() {
            (self.bytes.len() - prefix).saturating_sub(HEAD_BYTES)
        } else {
            size_of::<Address>()
        }
    }
}

/// A key with its first 16 bytes as a number, from which shifts give its head in most nodes.
pub(super) struct Sought<'k> {
    bytes: &'k [u8],
    start: u128,
}

impl Sought<'_> {
    #[inline(always)]
    pub(super) fn new(bytes: &[u8]) -> Sought<'_> {
        let second = head_of(bytes.get(HEAD_BYTES..).unwrap_or_default());
        Sought { bytes, start: u128::from(head_of(bytes)) << 64 | u128::from(second) }
    }
}

/// The first eight bytes as a big-endian number, filled up with zeros. Two loads that overlap are
/// cheaper than a copy of unknown length.
#[inline(always)]
fn head_of(rest: &[u8]) -> u64 {
    if let Some(head) = rest.first_chunk() {
        return u64::from_be_bytes(*head);
    }
    let length = rest.len();
    if let (Some(first), Some(last)) = (rest.first_chunk(), rest.last_chunk()) {
        let (first, last) = (u32::from_be_bytes(*first), u32::from_be_bytes(*last));
        return u64::from(first) << 32 | u64::from(last) << (64 - 8 * length);
    }
    let byte = |at: usize| u64::from(rest[at]) << (56 - 8 * at);
    if length == 0 { 0 } else { byte(0) | byte(length / 2) | byte(length - 1) }
}

/// The order of bytes. Keys mostly differ in their first word or two, sooner than a call of
/// `memcmp` has begun to compare.
#[inline(always)]
fn compare(mut a: &[u8], mut b: &[u8]) -> Ordering {
    for _ in 0..4 {
        let (head_a, head_b) = (head_of(a), head_of(b));
        if head_a != head_b {
            return head_a.cmp(&head_b);
        }
        if a.len() <= HEAD_BYTES || b.len() <= HEAD_BYTES {
            return a.len().cmp(&b.len());
        }
        (a, b) = (&a[HEAD_BYTES..], &b[HEAD_BYTES..]);
    }
    a.cmp(b)
}

/// The order of two keys with equal heads, given their parts behind the common prefix: their
/// lengths, and their tails if both have more than the head.
#[inline(always)]
fn order(a: (usize, &[u8]), b: (usize, &[u8])) -> Ordering {
    if a.1.is_empty() || b.1.is_empty() { a.0.cmp(&b.0) } else { compare(a.1, b.1) }
}

impl Node {
    pub(super) fn new(level: u8) -> Node {
        Node {
            birth: 0,
            count: 0,
            level,
            prefix: 0,
            heap: NODE_BYTES as u16,
            holes: 0,
            entries: [NO_ENTRY; ENTRIES_MAX],
        }
    }

    #[inline]
    pub(super) fn count(&self) -> usize {
        usize::from(self.count).min(ENTRIES_MAX)
    }

    #[inline]
    pub(super) fn value(&self, at: usize) -> u32 {
        self.entries[at].rest as u32
    }

    #[inline]
    pub(super) fn child(&self, at: usize) -> Address {
        Address(self.entries[at].value())
    }

    /// The object of an entry's key, if that is long.
    pub(super) fn outer_at(&self, at: usize) -> Address {
        self.outer(&self.entries[at])
    }

    pub(super) fn set_child(&mut self, at: usize, child: Address) {
        self.entries[at].set_value(child.0);
    }

    /// The first entry that has a key.
    #[inline]
    fn first(&self) -> usize {
        usize::from(self.level > 0)
    }

    #[inline]
    fn prefix(&self) -> &[u8] {
        &self.as_bytes()[NODE_BYTES - usize::from(self.prefix)..]
    }

    /// The length of an entry's key without the prefix, and its tail.
    #[inline(always)]
    fn rest<'s>(&'s self, segment: &'s Segment, entry: &Entry) -> (usize, &'s [u8]) {
        match entry.length() {
            OUTER => {
                let key = key_object(segment, self.outer(entry));
                let rest = &key[usize::from(self.prefix)..];
                (rest.len(), rest.get(HEAD_BYTES..).unwrap_or_default())
            }
            length if usize::from(length) <= HEAD_BYTES => (length.into(), &[]),
            length => {
                let tail = usize::from(entry.tail());
                let bytes = usize::from(length) - HEAD_BYTES;
                (length.into(), &self.as_bytes()[tail..tail + bytes])
            }
        }
    }

    fn outer(&self, entry: &Entry) -> Address {
        if entry.length() != OUTER {
            return Address::NONE;
        }
        let tail = usize::from(entry.tail());
        let bytes = self.as_bytes()[tail..tail + size_of::<Address>()].try_into();
        Address(u64::from_ne_bytes(bytes.expect("eight bytes")))
    }

    /// How many entries are before `key`, and whether the next one is `key`.
    #[inline(always)]
    pub(super) fn rank(&self, segment: &Segment, key: &[u8]) -> (usize, bool) {
        if self.prefix > 0 || key.len() > HEAD_BYTES {
            return self.rank_long(segment, key);
        }
        let head = head_of(key);
        let low = self.below(head);
        match self.entries[..self.count()].get(low) {
            Some(same) if same.head == head && usize::from(same.length()) == key.len() => {
                (low, true)
            }
            Some(same) if same.head == head => self.rank_long(segment, key),
            _ => (low, false),
        }
    }

    /// The head of a key here, if the common prefix is short and the key has it.
    #[inline(always)]
    fn head_for(&self, key: &Sought<'_>) -> Option<u64> {
        let prefix = usize::from(self.prefix);
        if prefix >= HEAD_BYTES.min(key.bytes.len()) {
            return None;
        }
        let own = u64::from_be_bytes(*self.as_bytes().last_chunk()?) & ((1 << (8 * prefix)) - 1);
        let shifted = key.start >> (64 - 8 * prefix);
        ((shifted >> 64) as u64 == own).then_some(shifted as u64)
    }

    /// True if the heads alone show that there are entries on both sides of a key.
    #[inline(always)]
    pub(super) fn surrounds(&self, key: &Sought<'_>) -> bool {
        match (self.head_for(key), &self.entries[self.first()..self.count()]) {
            (Some(head), [first, .., last]) => first.head < head && head < last.head,
            _ => false,
        }
    }

    /// [`Node::rank`], quicker for a key that is not there.
    #[inline(always)]
    pub(super) fn rank_of(&self, segment: &Segment, key: &Sought<'_>) -> (usize, bool) {
        if let Some(head) = self.head_for(key) {
            let low = self.below(head);
            if self.entries[..self.count()].get(low).is_none_or(|next| next.head != head) {
                return (low, false);
            }
        }
        self.rank_long(segment, key.bytes)
    }

    /// How many entries have a head less than `head`, with the one that has no key.
    ///
    /// No branch depends on a head, so the processor can go on to the next lookup while this one
    /// waits for memory. A node that is half full, as most are, takes three rounds, each of loads
    /// that do not wait for each other.
    #[inline(always)]
    fn below(&self, head: u64) -> usize {
        const HALF: usize = ENTRIES_MAX / 2;
        let count = self.count();
        if count <= HALF {
            let low = self.entries[..count].partition_point(|entry| entry.head < head);
            // The entry without a key has the head 0, so only the head 0 stops before it.
            return low.max(self.first().min(count));
        }
        let is_less = |at: usize| usize::from(self.entries[at].head < head);
        // The answer is among the first 32 places or the last 32, which may overlap.
        let half = select_unpredictable(is_less(HALF) == 1, count - HALF, 0);
        let eighth = half + 8 * (is_less(half + 7) + is_less(half + 15) + is_less(half + 23));
        let last = &self.entries[eighth..eighth + 7];
        let low = last.iter().fold(eighth, |low, entry| low + usize::from(entry.head < head));
        low.max(self.first())
    }

    /// [`Node::rank`] of any key in any node.
    #[inline(never)]
    fn rank_long(&self, segment: &Segment, key: &[u8]) -> (usize, bool) {
        let (prefix, count) = (self.prefix(), self.count());
        let (start, rest) = key.split_at(prefix.len().min(key.len()));
        if !prefix.is_empty() {
            match compare(start, prefix) {
                Ordering::Less => return (self.first().min(count), false),
                Ordering::Greater => return (count, false),
                Ordering::Equal => {}
            }
        }
        let head = head_of(rest);
        let wanted = (rest.len(), rest.get(HEAD_BYTES..).unwrap_or_default());
        let mut low = self.below(head);
        let has_head = |at: usize| at < count && self.entries[at].head == head;
        if !has_head(low) {
            return (low, false);
        }
        let mut high = match head.checked_add(1) {
            _ if !has_head(low + 1) => low + 1,
            Some(next) => self.below(next),
            None => count,
        };
        while low < high {
            let middle = low.midpoint(high);
            match order(self.rest(segment, &self.entries[middle]), wanted) {
                Ordering::Less => low = middle + 1,
                Ordering::Equal => return (middle, true),
                Ordering::Greater => high = middle,
            }
        }
        (low, false)
    }

    /// True if `key` is greater than every key in this leaf.
    pub(super) fn is_below(&self, segment: &Segment, key: &[u8]) -> bool {
        let Some(last) = self.entries[..self.count()].last() else { return true };
        let Some(rest) = key.strip_prefix(self.prefix()) else { return key > self.prefix() };
        let wanted = || (rest.len(), rest.get(HEAD_BYTES..).unwrap_or_default());
        match head_of(rest).cmp(&last.head) {
            Ordering::Equal => order(wanted(), self.rest(segment, last)) == Ordering::Greater,
            unequal => unequal == Ordering::Greater,
        }
    }

    /// Appends the key of an entry to `to`.
    pub(super) fn key(&self, segment: &Segment, at: usize, to: &mut Vec<u8>) {
        let entry = &self.entries[at];
        let (length, tail) = self.rest(segment, entry);
        to.extend_from_slice(self.prefix());
        to.extend_from_slice(&entry.head.to_be_bytes()[..length.min(HEAD_BYTES)]);
        to.extend_from_slice(tail);
    }

    /// The key of an entry as the start of a big-endian number, with its length, if it is shorter
    /// than that number. Shifts are cheaper than three copies of unknown length.
    #[inline(always)]
    pub(super) fn short_key(&self, segment: &Segment, at: usize) -> Option<(u128, usize)> {
        let (entry, prefix) = (&self.entries[at], usize::from(self.prefix));
        let length = Some(prefix + usize::from(entry.length())).filter(|length| *length < 16)?;
        let rest = u128::from(entry.head) << 64 | u128::from(head_of(self.rest(segment, entry).1));
        let end = u128::from_be_bytes(*self.as_bytes().last_chunk()?);
        Some((end << 8 << (120 - 8 * prefix) | rest >> (8 * prefix), length))
    }

    /// Puts an entry in its place, if there is room for it as the node is.
    pub(super) fn insert(&mut self, at: usize, key: NewKey<'_>, value: u64, most: usize) -> bool {
        let count = self.count();
        let Some(rest) = key.bytes.strip_prefix(self.prefix()) else { return false };
        let tail_bytes = key.tail_bytes(usize::from(self.prefix));
        let end = ENTRY_BYTES * (count + 2) + tail_bytes;
        if count >= most.min(ENTRIES_MAX) || usize::from(self.heap) < end {
            return false;
        }
        self.entries.copy_within(at..count, at + 1);
        self.entries[at] = self.entry(rest, key.outer, value);
        self.count += 1;
        true
    }

    /// An entry for a key without the prefix; writes its tail.
    fn entry(&mut self, rest: &[u8], outer: Address, value: u64) -> Entry {
        let outer_bytes = outer.0.to_ne_bytes();
        let (length, tail) = match outer {
            Address::NONE => (rest.len() as u8, rest.get(HEAD_BYTES..).unwrap_or_default()),
            _ => (OUTER, &outer_bytes[..]),
        };
        self.heap -= tail.len() as u16;
        let start = usize::from(self.heap);
        self.as_mut_bytes()[start..start + tail.len()].copy_from_slice(tail);
        Entry::new(head_of(rest), value, length, self.heap)
    }

    /// Takes an entry away; gives its value, and the object of its key if it has one.
    pub(super) fn remove(&mut self, at: usize) -> (u32, Address) {
        let (count, entry) = (self.count(), self.entries[at]);
        let outer = self.outer(&entry);
        self.holes += match entry.length() {
            OUTER => size_of::<Address>() as u16,
            length => length.saturating_sub(HEAD_BYTES as u8).into(),
        };
        self.entries.copy_within(at + 1..count, at);
        self.count -= 1;
        (entry.rest as u32, outer)
    }

    /// Takes a child away; gives the object of the key that goes with it, if there is one.
    pub(super) fn remove_child(&mut self, at: usize) -> Address {
        debug_assert!(self.level > 0, "a leaf has no children");
        if at == 0 && self.count() > 1 {
            self.set_child(0, self.child(1));
            return self.remove(1).1;
        }
        self.remove(at).1
    }

    /// Bytes in use, without the header.
    pub(super) fn fill_bytes(&self) -> usize {
        let tails = NODE_BYTES - usize::from(self.heap) - usize::from(self.holes);
        ENTRY_BYTES * self.count() + tails
    }

    /// Appends all entries.
    pub(super) fn unpack(&self, segment: &Segment, to: &mut Scratch) {
        for at in 0..self.count() {
            let start = to.bytes.len();
            if at >= self.first() {
                self.key(segment, at, &mut to.bytes);
            }
            let outer = self.outer(&self.entries[at]);
            let key = start..to.bytes.len();
            to.items.push(Item { key, outer, value: self.entries[at].value() });
        }
    }

    /// Becomes a node of these entries, which must fit.
    pub(super) fn pack(&mut self, scratch: &Scratch, items: Range<usize>) {
        let prefix = scratch.common_prefix(items.clone(), self.first());
        self.count = 0;
        self.holes = 0;
        self.prefix = prefix.len() as u8;
        self.heap = (NODE_BYTES - prefix.len()) as u16;
        let start = usize::from(self.heap);
        self.as_mut_bytes()[start..].copy_from_slice(prefix);
        for at in items.clone() {
            let (item, place) = (&scratch.items[at], at - items.start);
            self.entries[place] = if place < self.first() {
                Entry::new(0, item.value, 0, 0)
            } else {
                self.entry(&scratch.key(at)[prefix.len()..], item.outer, item.value)
            };
            self.count += 1;
        }
        let end = ENTRY_BYTES * (self.count() + 1);
        assert!(end <= usize::from(self.heap), "entries were written over by their tails");
    }

    /// True if the node has neither a common prefix nor tails.
    pub(super) fn has_heads_only(&self) -> bool {
        usize::from(self.heap) == NODE_BYTES
    }

    /// The key of an entry in a node of heads only, and its length.
    pub(super) fn head_key(&self, at: usize) -> ([u8; HEAD_BYTES], usize) {
        (self.entries[at].head.to_be_bytes(), self.entries[at].length().into())
    }

    /// Moves entries between this leaf and the next one, until this leaf has `count`. Both
    /// must have heads only: such entries mean the same in any leaf, so they move as they are.
    pub(super) fn even_out(&mut self, right: &mut Node, count: usize) {
        let (before, behind) = (self.count(), right.count());
        if count < before {
            right.entries.copy_within(..behind, before - count);
            right.entries[..before - count].copy_from_slice(&self.entries[count..before]);
        } else {
            self.entries[before..count].copy_from_slice(&right.entries[..count - before]);
            right.entries.copy_within(count - before..behind, 0);
        }
        (self.count, right.count) = (count as u16, (before + behind - count) as u16);
    }

    /// Appends short keys to a leaf of heads only, while their heads ascend and it has fewer than
    /// `most` entries. Gives their number.
    pub(super) fn append_heads(&mut self, keys: &[(&[u8], u32)], most: usize) -> usize {
        let count = self.count();
        let last = count.checked_sub(1).filter(|_| self.has_heads_only());
        let Some(mut last) = last.map(|last| self.entries[last].head) else { return 0 };
        let mut added = 0;
        for (entry, (key, value)) in
            self.entries[count..most.clamp(count, ENTRIES_MAX)].iter_mut().zip(keys)
        {
            let head = head_of(key);
            if key.len() > HEAD_BYTES || head <= last {
                break;
            }
            *entry = Entry::new(head, (*value).into(), key.len() as u8, self.heap);
            (last, added) = (head, added + 1);
        }
        self.count += added as u16;
        added
    }

    /// True if this is a leaf without tails, and `key` would need none in it.
    pub(super) fn is_plain_with(&self, key: NewKey<'_>) -> bool {
        let prefix = self.prefix();
        self.level == 0
            && usize::from(self.heap) == NODE_BYTES - prefix.len()
            && key.outer.is_none()
            && key.bytes.strip_prefix(prefix).is_some_and(|rest| rest.len() <= HEAD_BYTES)
    }

    /// Adds the key at `place`, keeps the first `half` entries, and gives a leaf with the others.
    /// [`Node::is_plain_with`] must hold.
    pub(super) fn split_plain(
        &mut self,
        half: usize,
        place: usize,
        key: NewKey<'_>,
        value: u64,
    ) -> Node {
        let (count, heap) = (self.count(), usize::from(self.heap));
        let kept = half - usize::from(place < half);
        let mut right = Node::new(0);
        right.entries[..count - kept].copy_from_slice(&self.entries[kept..count]);
        right.as_mut_bytes()[heap..].copy_from_slice(self.prefix());
        (right.count, right.prefix, right.heap) = ((count - kept) as u16, self.prefix, self.heap);
        self.count = kept as u16;
        let is_added = match place.checked_sub(half) {
            Some(place) => right.insert(place, key, value, usize::MAX),
            None => self.insert(place, key, value, usize::MAX),
        };
        assert!(is_added, "no room at {place} after {count} entries were divided at {half}");
        right
    }
}

/// Entries outside of a node, on their way into one or two others.
#[derive(Debug, Default)]
pub(crate) struct Scratch {
    bytes: Vec<u8>,
    items: Vec<Item>,
}

#[derive(Clone, Debug)]
struct Item {
    /// In the scratch's bytes.
    key: Range<usize>,
    outer: Address,
    value: u64,
}

impl Scratch {
    pub(super) fn clear(&mut self) {
        self.bytes.clear();
        self.items.clear();
    }

    pub(super) fn len(&self) -> usize {
        self.items.len()
    }

    pub(super) fn key(&self, at: usize) -> &[u8] {
        &self.bytes[self.items[at].key.clone()]
    }

    pub(super) fn outer(&self, at: usize) -> Address {
        self.items[at].outer
    }

    pub(super) fn insert(&mut self, at: usize, key: NewKey<'_>, value: u64) {
        let start = self.bytes.len();
        self.bytes.extend_from_slice(key.bytes);
        let (outer, key) = (key.outer, start..self.bytes.len());
        self.items.insert(at, Item { key, outer, value });
    }

    /// Gives an entry another key: the first of an inner node had none.
    pub(super) fn set_key(&mut self, at: usize, key: NewKey<'_>) {
        let start = self.bytes.len();
        self.bytes.extend_from_slice(key.bytes);
        self.items[at].key = start..self.bytes.len();
        self.items[at].outer = key.outer;
    }

    /// The common prefix of these entries' keys, if it saves space. The first entry of an inner
    /// node has no key and does not count.
    fn common_prefix(&self, items: Range<usize>, first: usize) -> &[u8] {
        let keyed = items.start + first..items.end;
        if keyed.clone().all(|at| self.items[at].key.len() <= HEAD_BYTES) {
            return &[];
        }
        let (low, high) = (self.key(keyed.start), self.key(keyed.end - 1));
        let most = low.len().min(high.len()).min(PREFIX_MAX);
        let length = (0..most).find(|at| low[*at] != high[*at]).unwrap_or(most);
        &low[..length]
    }

    /// Bytes that a node of these entries needs, without its header.
    pub(super) fn packed_bytes(&self, items: Range<usize>, level: u8) -> usize {
        let first = usize::from(level > 0);
        let prefix = self.common_prefix(items.clone(), first).len();
        let tail_bytes = |at: usize| {
            let key = NewKey { bytes: self.key(at), outer: self.outer(at) };
            key.tail_bytes(prefix)
        };
        let tails: usize = (items.start + first..items.end).map(tail_bytes).sum();
        prefix + ENTRY_BYTES * items.len() + tails
    }

    /// True if one node can hold these entries.
    pub(super) fn fits(&self, items: Range<usize>, level: u8, most: usize) -> bool {
        items.len() <= most.min(ENTRIES_MAX)
            && self.packed_bytes(items, level) <= NODE_BYTES - ENTRY_BYTES
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    /// Keys of few different bytes, so that many are equal in their heads or but for zeros.
    fn key() -> impl Strategy<Value = Vec<u8>> {
        let bytes = |most| prop::collection::vec(prop::sample::select(&[0, 1, 0xFF][..]), 0..most);
        let start = prop_oneof![Just(vec![]), Just(vec![0xFF; 8]), Just(vec![1; 45])];
        prop_oneof![bytes(9), (start, bytes(12)).prop_map(|(start, end)| [start, end].concat())]
    }

    proptest! {
        #[test]
        fn a_node_ranks_a_key_as_a_sorted_list_does(
            keys in prop::collection::btree_set(key(), 1..90),
            others in prop::collection::vec(key(), 20),
            (level, longest) in (0..2_u8, prop::sample::select(&[8, 12, 99][..])),
            prefix in prop::collection::vec(0..2_u8, 0..20),
        ) {
            let prefix = if longest == 8 { &[][..] } else { &prefix };
            let with_prefix = |key: &Vec<u8>| [prefix, key].concat();
            let keys = keys.iter().filter(|key| key.len() <= longest);
            let keys: Vec<Vec<u8>> = keys.map(with_prefix).collect();
            let mut scratch = Scratch::default();
            for (at, bytes) in keys.iter().enumerate() {
                scratch.insert(at, NewKey { bytes, outer: Address::NONE }, 1);
            }
            let fits = |count: &usize| scratch.fits(0..*count, level, ENTRIES_MAX);
            let Some(count) = (1..=keys.len()).rfind(fits) else { return Ok(()) };
            let mut node = Node::new(level);
            node.pack(&scratch, 0..count);
            let segment = Segment::reserve(1 << 16, false).expect("few addresses");
            let first = node.first();
            let near = others.iter().map(with_prefix);
            for key in keys.iter().chain(&others).cloned().chain(near) {
                let expected = match keys[first..count].binary_search(&key) {
                    Ok(at) => (first + at, true),
                    Err(at) => (first + at, false),
                };
                prop_assert_eq!(node.rank(&segment, &key), expected, "{:?}", key);
            }
        }
    }
}
