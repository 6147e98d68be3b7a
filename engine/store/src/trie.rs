//! Ids by hash: a trie over the bits of a 32-bit hash, with buckets of up to 62 entries.
//!
//! ```text
//!   hash = | 5 bits | 5 bits | 5 bits | 5 bits | 5 bits | 5 bits | 2 |      whole in the bucket
//!             inner node: 32 ways, no search
//! ```
//!
//! A bucket may serve a whole group of ways of its inner node; when it is full the group is halved,
//! and where it serves one way only an inner node takes its place. So buckets are on average more
//! than two thirds full: 12 bytes for an entry.
//!
//! A bucket is eight lines of the cache. An entry stands in the line that the last three bits of
//! its hash name, or where that is full in one of the next ones: a lookup mostly waits for one.
//!
//! An entry with a new highest id is added to its bucket in place: see `mark`.
//!
//! The trie knows hashes and ids, not keys: the caller compares the record. At its maximum depth a
//! full bucket refuses; hashes are keyed at random, so that needs 63 keys equal in 30 bits that no
//! user can choose. The caller keeps refused entries elsewhere.
//!
//! Invariants: the ways a bucket serves are neighbours, a power of two of them, and start at a
//! multiple of their number; all its entries belong there; all lines from an entry's own one up to
//! that in which it stands are full.
#![allow(unsafe_code)]

use std::hint::select_unpredictable;

use zerocopy::{FromBytes, FromZeros, Immutable, IntoBytes};

use crate::mark::{Word32, Word64};
use crate::rubble::Piece;
use crate::segment::{Address, Object, Segment};
use crate::space::Space;

/// Few, so that inner nodes have not many more ways than buckets, and all stay in the cache.
const BITS: u32 = 5;
const WAYS: usize = 1 << BITS;

/// Inner nodes on one way: 30 bits.
const LEVELS: u32 = 6;

/// The entries that fit into 512 bytes.
pub(crate) const BUCKET_MAX: usize = 62;

/// See the module. A copy is as good as the original until one of them changes.
#[derive(Clone, Copy, Debug, Default)]
#[repr(C)]
pub(crate) struct Trie {
    root: Address,
    /// How many inner nodes and buckets there are.
    nodes: u32,
    /// The highest id that it ever had.
    mark: u32,
}

#[derive(FromBytes, IntoBytes, Immutable)]
#[repr(C)]
struct Inner {
    birth: u64,
    /// A bit for each way that leads to a bucket; the others lead to inner nodes.
    buckets: u32,
    reserved: u32,
    /// The addresses in two parts, since whole words would nearly double the node.
    highs: [u8; WAYS],
    lows: [u32; WAYS],
}

#[derive(FromBytes, IntoBytes)]
#[repr(C)]
pub(crate) struct Bucket {
    birth: u64,
    count: Word32,
    /// How often the 32 ways of its inner node were halved for it: it serves 32 >> depth.
    depth: u32,
    entries: [Word64; BUCKET_MAX],
}

/// A hash and an id in one word. A reader that saw only half of a new entry could take it for an
/// older one with the same hash.
#[derive(Clone, Copy)]
struct Entry(u64);

impl Entry {
    #[inline]
    fn new(hash: u32, id: u32) -> Entry {
        Entry(u64::from(id) << 32 | u64::from(hash))
    }

    #[inline]
    fn at(word: &Word64) -> Entry {
        Entry(word.load())
    }

    #[inline]
    fn hash(self) -> u32 {
        self.0 as u32
    }

    #[inline]
    fn id(self) -> u32 {
        (self.0 >> 32) as u32
    }

    #[inline]
    fn is_none(self) -> bool {
        self.0 == 0
    }

    /// True if it is an entry, and a version with this mark has it.
    #[inline]
    fn is_up_to(self, mark: u32) -> bool {
        self.id().wrapping_sub(1) < mark
    }
}

/// Entries in a line of the cache, where the header takes the place of two.
const LINE: usize = 8;
const HEADER: usize = 2;
const LINES: usize = (BUCKET_MAX + HEADER) / LINE;

impl Object for Inner {}
impl Object for Bucket {}

const _: () = assert!(size_of::<Bucket>() == 512);

#[inline]
fn inner(segment: &Segment, at: Address) -> &Inner {
    // SAFETY: the root and ways without their bit in `buckets` lead to inner nodes; the caller
    // holds a frozen version or the space itself, so nothing changes meanwhile.
    unsafe { segment.get(at) }
}

#[inline]
fn bucket(segment: &Segment, at: Address) -> &Bucket {
    // SAFETY: ways with their bit in `buckets` lead to buckets. The caller holds a frozen version
    // or the space itself, so at most `push` stores to its words meanwhile.
    unsafe { segment.get(at) }
}

fn edit_inner(space: &mut Space, at: Address) -> &mut Inner {
    // SAFETY: see `inner`; it was made or owned in this version.
    unsafe { space.edit(at) }
}

fn edit_bucket(space: &mut Space, at: Address) -> &mut Bucket {
    // SAFETY: see `bucket`; it was made or owned in this version.
    unsafe { space.edit(at) }
}

#[inline]
fn way_of(hash: u32, level: u32) -> usize {
    (hash >> (u32::BITS - (level + 1) * BITS)) as usize % WAYS
}

/// The ways that a bucket at `way` serves.
fn group(way: usize, depth: u32) -> std::ops::Range<usize> {
    let ways = WAYS >> depth;
    let first = way / ways * ways;
    first..first + ways
}

fn mask(ways: &std::ops::Range<usize>) -> u32 {
    (u32::MAX >> (WAYS - ways.len())) << ways.start
}

impl Inner {
    /// All ways lead to one bucket.
    fn all(bucket: Address) -> Inner {
        let (low, high) = bucket.parts();
        Inner { birth: 0, buckets: u32::MAX, reserved: 0, highs: [high; WAYS], lows: [low; WAYS] }
    }

    #[inline]
    fn below(&self, way: usize) -> Address {
        Address::joined(self.lows[way], self.highs[way])
    }

    fn set_below(&mut self, way: usize, to: Address) {
        (self.lows[way], self.highs[way]) = to.parts();
    }

    fn is_bucket(&self, way: usize) -> bool {
        self.buckets >> way & 1 == 1
    }

    fn lead(&mut self, ways: std::ops::Range<usize>, to: Address) {
        self.buckets |= mask(&ways);
        let (low, high) = to.parts();
        self.lows[ways.clone()].fill(low);
        self.highs[ways].fill(high);
    }
}

/// The places of a line, by its number modulo the number of lines.
#[inline]
fn places(line: usize) -> std::ops::Range<usize> {
    let end = (line % LINES + 1) * LINE - HEADER;
    end.saturating_sub(LINE)..end
}

/// The line in which an entry stands if there is room: the trie divides by the other end of the
/// hash.
#[inline]
fn home(hash: u32) -> usize {
    hash as usize % LINES
}

impl Bucket {
    #[inline]
    fn count(&self) -> usize {
        self.count.load() as usize
    }

    /// Adds an entry; there is room for it. The bucket is owned, or the id is above the mark.
    #[inline]
    fn push(&self, hash: u32, id: u32) {
        debug_assert!(id != 0, "0 is no id");
        let count = self.count();
        assert!(count < BUCKET_MAX, "a bucket that is full is halved");
        let mut at = places(home(hash)).start;
        while !Entry::at(&self.entries[at]).is_none() {
            at = if at + 1 == BUCKET_MAX { 0 } else { at + 1 };
        }
        self.entries[at].store(Entry::new(hash, id).0);
        self.count.store(count as u32 + 1);
    }

    /// The id that [`Candidates`] gives first.
    #[inline(always)]
    fn first(&self, hash: u32, mark: u32) -> Option<u32> {
        // Which place has the hash cannot be predicted, so the line is read without a branch. The
        // first line is shorter: it repeats two of its places rather than touch the next line.
        let end = (home(hash) + 1) * LINE - HEADER;
        let (low, high) = (end.saturating_sub(LINE), end - (LINE - HEADER));
        let line = self.entries[low..low + HEADER].iter().chain(&self.entries[high..end - 1]);
        let pick = |other, entry: Entry| select_unpredictable(entry.hash() == hash, entry, other);
        let found = line.rev().map(Entry::at).fold(Entry::at(&self.entries[end - 1]), pick);
        if found.hash() == hash && found.is_up_to(mark) {
            return Some(found.id());
        }
        // No entry of the line has the hash, and its last place is empty, so none has overflowed.
        if found.is_none() && hash != 0 {
            return None;
        }
        self.first_anywhere(hash, mark)
    }

    #[inline(never)]
    fn first_anywhere(&self, hash: u32, mark: u32) -> Option<u32> {
        Candidates::new(Some(self), hash, mark).next()
    }

    fn entries(&self) -> impl Iterator<Item = Entry> + '_ {
        self.entries.iter().map(Entry::at).filter(|entry| !entry.is_none())
    }

    /// Takes the entry at a place away.
    fn remove(&mut self, at: usize) {
        let line = places((at + HEADER) / LINE);
        let was_full = !self.entries[line].iter().map(Entry::at).any(Entry::is_none);
        self.entries[at].set(0);
        self.count.set(self.count.load() - 1);
        if was_full {
            // Entries that found no room here stand farther on, where no search would look any
            // more.
            [*self] = self.spread(|_| 0);
        }
    }

    /// Buckets like this one, each with the entries for which `choose` gives its position.
    #[inline]
    fn spread<const N: usize>(&self, choose: impl Fn(Entry) -> usize) -> [Bucket; N] {
        let mut buckets = <[Bucket; N]>::new_zeroed();
        // The used places of each line, so that no entry has to search for an empty one.
        let mut used = [std::array::from_fn::<_, LINES, _>(|line| LINE - places(line).len()); N];
        for entry in self.entries() {
            let (which, mut line) = (choose(entry), home(entry.hash()));
            while used[which][line] == LINE {
                line = (line + 1) % LINES;
            }
            buckets[which].entries[line * LINE + used[which][line] - HEADER].set(entry.0);
            used[which][line] += 1;
        }
        for (bucket, used) in buckets.iter_mut().zip(used) {
            (bucket.birth, bucket.depth) = (self.birth, self.depth);
            bucket.count.set((used.iter().sum::<usize>() - HEADER) as u32);
        }
        buckets
    }
}

/// The ids of one hash; few, and mostly one.
#[derive(Clone, Copy)]
pub(crate) struct Candidates<'s> {
    bucket: Option<&'s Bucket>,
    hash: u32,
    mark: u32,
    /// The line to look at next, and how many there may be yet.
    next_line: usize,
    lines_left: usize,
    /// A bit for each place of the previous line that has the hash and was not returned yet.
    found: u32,
}

impl<'s> Candidates<'s> {
    fn new(bucket: Option<&'s Bucket>, hash: u32, mark: u32) -> Candidates<'s> {
        Candidates { bucket, hash, mark, next_line: home(hash), lines_left: LINES, found: 0 }
    }

    /// The next place with the hash, and the id there.
    #[inline]
    fn next_place(&mut self) -> Option<(usize, u32)> {
        let bucket = self.bucket?;
        while self.found == 0 {
            if self.lines_left == 0 {
                return None;
            }
            let mut is_full = true;
            let line = bucket.entries[places(self.next_line)].iter().map(Entry::at);
            for (bit, entry) in line.enumerate() {
                let is_it = (entry.hash() == self.hash) & entry.is_up_to(self.mark);
                self.found |= u32::from(is_it) << bit;
                is_full &= !entry.is_none();
            }
            self.next_line += 1;
            self.lines_left = if is_full { self.lines_left - 1 } else { 0 };
        }
        let place = places(self.next_line - 1).start + self.found.trailing_zeros() as usize;
        self.found &= self.found - 1;
        Some((place, Entry::at(&bucket.entries[place]).id()))
    }
}

impl Iterator for Candidates<'_> {
    type Item = u32;

    #[inline]
    fn next(&mut self) -> Option<u32> {
        self.next_place().map(|(_, id)| id)
    }
}

/// Retires an inner node of a dropped trie with its buckets; the inner nodes below become pieces.
pub(crate) fn take_apart(space: &mut Space, at: Address, pieces: &mut Vec<Piece>) {
    let node = inner(space.segment(), at);
    let (buckets, ways) = (node.buckets, std::array::from_fn::<_, WAYS, _>(|way| node.below(way)));
    for (way, below) in ways.iter().enumerate() {
        if buckets >> way & 1 == 0 {
            pieces.push(Piece::TrieNode(*below));
        } else if way == 0 || ways[way - 1] != *below {
            space.retire(*below, Bucket::UNITS);
        }
    }
    space.retire(at, Inner::UNITS);
}

impl Trie {
    /// About its memory: most of its nodes are buckets.
    pub(crate) fn bytes(&self) -> u64 {
        u64::from(self.nodes) * size_of::<Bucket>() as u64
    }

    /// The whole trie as rubble, unless it has no nodes.
    pub(crate) fn piece(&self) -> Option<Piece> {
        (!self.root.is_none()).then_some(Piece::TrieNode(self.root))
    }

    /// The ids that may be those of `hash`.
    #[inline]
    pub(crate) fn candidates<'s>(&self, segment: &'s Segment, hash: u32) -> Candidates<'s> {
        let bucket = self.bucket_of(segment, hash).map(|at| bucket(segment, at));
        Candidates::new(bucket, hash, self.mark)
    }

    /// The first of [`Trie::candidates`].
    #[inline]
    pub(crate) fn first(&self, segment: &Segment, hash: u32) -> Option<u32> {
        bucket(segment, self.bucket_of(segment, hash)?).first(hash, self.mark)
    }

    /// The first id that may be that of each hash, all at once: the processor waits for the memory
    /// of several together.
    pub(crate) fn first_of(
        &self,
        segment: &Segment,
        hashes: impl Iterator<Item = u32> + Clone,
        mut found: impl FnMut(usize, Option<u32>),
    ) {
        const AT_ONCE: usize = 16;
        let mut hashes = hashes.enumerate();
        loop {
            let mut buckets = [(0, 0, None); AT_ONCE];
            let mut count = 0;
            for (to, (place, hash)) in buckets.iter_mut().zip(hashes.by_ref()) {
                let bucket = self.bucket_of(segment, hash);
                if let Some(at) = bucket {
                    segment.prefetch(at, 64 * home(hash));
                }
                *to = (place, hash, bucket);
                count += 1;
            }
            for (place, hash, at) in &buckets[..count] {
                found(*place, at.and_then(|at| bucket(segment, at).first(*hash, self.mark)));
            }
            if count < AT_ONCE {
                return;
            }
        }
    }

    #[inline]
    fn bucket_of(&self, segment: &Segment, hash: u32) -> Option<Address> {
        let mut at = self.root;
        if at.is_none() {
            return None;
        }
        let mut level = 0;
        loop {
            let (node, way) = (inner(segment, at), way_of(hash, level));
            at = node.below(way);
            if node.is_bucket(way) {
                return Some(at);
            }
            level += 1;
        }
    }

    /// Prefetches the lines that adding `hash` reads first: its own, and the bucket's header.
    #[inline]
    pub(crate) fn prefetch(&self, segment: &Segment, hash: u32) {
        if let Some(at) = self.bucket_of(segment, hash) {
            segment.prefetch(at, 0);
            segment.prefetch(at, 64 * home(hash));
        }
    }

    /// Adds an entry, which must not be there; false if its bucket is full at the maximum depth.
    #[inline(always)]
    pub(crate) fn insert(&mut self, space: &mut Space, hash: u32, id: u32, most: usize) -> bool {
        if id > self.mark {
            self.mark = id;
            let found = self.bucket_of(space.segment(), hash).map(|at| bucket(space.segment(), at));
            if let Some(bucket) = found.filter(|bucket| bucket.count() < most.min(BUCKET_MAX))
                && space.writes_in_place()
            {
                bucket.push(hash, id);
                return true;
            }
        }
        self.insert_in_copy(space, hash, id, most)
    }

    /// Lets its readers take all entries.
    #[cfg(feature = "planted-bugs")]
    pub(crate) fn ignore_mark(&mut self) {
        self.mark = u32::MAX;
    }

    #[inline(never)]
    fn insert_in_copy(&mut self, space: &mut Space, hash: u32, id: u32, most: usize) -> bool {
        if self.root.is_none() {
            let bucket = space.create(&Bucket::new_zeroed());
            let root = Inner::all(bucket);
            self.root = space.create(&root);
            self.nodes = 2;
        }
        let (way, mut level, mut at) = self.own_way(space, hash);
        let mut node = way[level as usize];
        loop {
            let way = way_of(hash, level);
            let (count, depth) = {
                let bucket = bucket(space.segment(), at);
                (bucket.count(), bucket.depth)
            };
            if count < most.min(BUCKET_MAX) {
                edit_bucket(space, at).push(hash, id);
                return true;
            }
            if depth < BITS {
                at = halve(space, node, way, at, level);
                self.nodes += 1;
            } else if level + 1 < LEVELS {
                // The bucket serves one way: an inner node with it for all ways takes its place.
                edit_bucket(space, at).depth = 0;
                let below = Inner::all(at);
                let below = space.create(&below);
                self.nodes += 1;
                let above = edit_inner(space, node);
                above.set_below(way, below);
                above.buckets &= !(1 << way);
                (node, level) = (below, level + 1);
            } else {
                return false;
            }
        }
    }

    /// Takes an entry away; false if it is not there.
    pub(crate) fn remove(&mut self, space: &mut Space, hash: u32, id: u32) -> bool {
        let mut candidates = self.candidates(space.segment(), hash);
        let places = std::iter::from_fn(|| candidates.next_place());
        let Some((place, _)) = places.into_iter().find(|(_, found)| *found == id) else {
            return false;
        };
        let (inner_nodes, level, at) = self.own_way(space, hash);
        edit_bucket(space, at).remove(place);
        // A bucket that serves all ways of its inner node takes the place of that.
        for level in (0..=level).rev() {
            let node = inner_nodes[level as usize];
            self.nodes -= join(space, node, way_of(hash, level), at);
            if level == 0 || edit_bucket(space, at).depth > 0 {
                break;
            }
            edit_bucket(space, at).depth = BITS;
            space.retire(node, Inner::UNITS);
            self.nodes -= 1;
            let way = way_of(hash, level - 1);
            edit_inner(space, inner_nodes[level as usize - 1]).lead(way..way + 1, at);
        }
        true
    }

    /// Owns the nodes on the way of `hash`: gives the inner ones, the level of the last, and the
    /// bucket.
    fn own_way(
        &mut self,
        space: &mut Space,
        hash: u32,
    ) -> ([Address; LEVELS as usize], u32, Address) {
        // SAFETY: see `inner`.
        self.root = unsafe { space.own::<Inner>(self.root) };
        let (mut node, mut level) = (self.root, 0);
        let mut nodes = [Address::NONE; LEVELS as usize];
        loop {
            nodes[level as usize] = node;
            let way = way_of(hash, level);
            let above = inner(space.segment(), node);
            let below = above.below(way);
            if above.is_bucket(way) {
                // SAFETY: see `bucket`.
                let owned = unsafe { space.own::<Bucket>(below) };
                if owned != below {
                    let depth = bucket(space.segment(), owned).depth;
                    edit_inner(space, node).lead(group(way, depth), owned);
                }
                return (nodes, level, owned);
            }
            // SAFETY: see `inner`.
            let owned = unsafe { space.own::<Inner>(below) };
            edit_inner(space, node).set_below(way, owned);
            (node, level) = (owned, level + 1);
        }
    }

    /// How many nodes it has, half a KiB each at most.
    pub(crate) fn nodes(&self) -> u32 {
        self.nodes
    }

    /// The bytes that this number of changes can take, if a bucket has at most `most` entries.
    /// Hashes are random, so buckets are not split more often than this allows for.
    pub(crate) fn growth_bytes(&self, changes: u64, most: usize) -> u64 {
        let copied = u64::from(self.nodes).min(changes.saturating_mul(u64::from(LEVELS) + 1));
        let split = changes.saturating_mul(4) / most.clamp(1, 16) as u64;
        copied.saturating_add(split).saturating_add(32).saturating_mul(size_of::<Bucket>() as u64)
    }
}

/// Halves the ways that the full bucket `at` serves; gives the bucket for `way`.
fn halve(space: &mut Space, node: Address, way: usize, at: Address, level: u32) -> Address {
    let full = edit_bucket(space, at);
    let ways = group(way, full.depth);
    let middle = ways.start + ways.len() / 2;
    full.depth += 1;
    let [low, high] = full.spread(|entry| usize::from(way_of(entry.hash(), level) >= middle));
    *full = low;
    let high = space.create(&high);
    edit_inner(space, node).lead(middle..ways.end, high);
    if way < middle { at } else { high }
}

/// Joins a bucket that shrank with the one that was split off it, as often as both together fill
/// less than half a bucket. Gives how many buckets that spared.
fn join(space: &mut Space, node: Address, way: usize, at: Address) -> u32 {
    for spared in 0.. {
        let (count, depth) = {
            let bucket = bucket(space.segment(), at);
            (bucket.count(), bucket.depth)
        };
        if depth == 0 {
            return spared;
        }
        let ways = group(way, depth);
        let other_way = ways.start ^ ways.len();
        let above = inner(space.segment(), node);
        let other = above.below(other_way);
        if !above.is_bucket(other_way) {
            return spared;
        }
        let sibling = bucket(space.segment(), other);
        if sibling.depth != depth || sibling.count() + count > BUCKET_MAX / 2 {
            return spared;
        }
        let moved: Vec<Entry> = sibling.entries().collect();
        space.retire(other, Bucket::UNITS);
        let joined = edit_bucket(space, at);
        joined.depth -= 1;
        moved.into_iter().for_each(|entry| joined.push(entry.hash(), entry.id()));
        edit_inner(space, node).lead(group(way, depth - 1), at);
    }
    unreachable!("a bucket serves at most all ways")
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    proptest! {
        /// An entry is found exactly as long as it is there, whichever entries displaced it.
        #[test]
        fn a_bucket_finds_its_entries(
            steps in prop::collection::vec((any::<bool>(), 0..16_u32, 1..99_u32), 1..300),
            mark in 0..150_u32,
        ) {
            let mut bucket = Bucket::new_zeroed();
            let mut model: Vec<(u32, u32)> = Vec::new();
            for (is_new, hash, id) in steps {
                // Half of all belong to two lines, so that these are full most of the time.
                let hash = if hash < 8 { hash % 2 } else { hash };
                let here = model.iter().position(|entry| *entry == (hash, id));
                if is_new && here.is_none() && model.len() < BUCKET_MAX {
                    bucket.push(hash, id);
                    model.push((hash, id));
                } else if let Some(here) = here {
                    let mut candidates = Candidates::new(Some(&bucket), hash, u32::MAX);
                    let mut places = std::iter::from_fn(|| candidates.next_place());
                    let place = places.find(|(_, found)| *found == id);
                    let (place, _) = place.expect("it is there");
                    bucket.remove(place);
                    model.swap_remove(here);
                }
                prop_assert_eq!(bucket.count(), model.len());
                for hash in 0..16 {
                    let mut found: Vec<u32> = Candidates::new(Some(&bucket), hash, mark).collect();
                    prop_assert_eq!(bucket.first(hash, mark), found.first().copied());
                    let ids = model.iter().filter(|entry| entry.0 == hash).map(|entry| entry.1);
                    let mut expected: Vec<u32> = ids.filter(|id| *id <= mark).collect();
                    found.sort_unstable();
                    expected.sort_unstable();
                    prop_assert_eq!(found, expected);
                }
            }
        }
    }
}
