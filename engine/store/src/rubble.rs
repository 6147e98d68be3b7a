//! Rubble: tables and indexes that were dropped, and whose objects are still to be retired.
//!
//! Dropping a large table at once would stop the writer, so only its roots are noted, as one *heap*
//! for each of its parts. Each piece is then taken apart by the module that made it: the objects
//! that it leads to become pieces, and the piece itself dies in the version that dropped the table.
//!
//! A dead object that a reader may see takes an entry in a list, and a piece takes nothing. So a
//! heap waits for a reader once that has been found to see most of its pieces. From then on its
//! size, which was estimated when it was dropped, counts as memory of old versions.
//!
//! Invariant: no table leads to a piece, and each object is reached from one piece only. So a piece
//! is neither changed nor freed before it is taken apart.

use crate::segment::Address;
use crate::space::Space;
use crate::{radix, rows, tree, trie};

/// The effort of publishing: less work than a small change. A piece costs one unit of effort, and
/// one more for each KiB that it frees.
const TRICKLE: usize = 8;

/// The effort after which objects are freed: under a millisecond.
const SLICE: usize = 4096;

/// The effort for the version that empties a table: a few milliseconds.
const WITH_EMPTYING: usize = 1 << 14;

/// So many pieces of a heap are taken apart although a reader sees them.
const SEEN_PIECES: i64 = 1024;

/// An object with all that it leads to.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Piece {
    Radix { at: Address, level: u32, values: Values },
    Page(Address),
    Bundle(Address),
    TreeNode(Address),
    TrieNode(Address),
}

/// The meaning of the values in a radix tree.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Values {
    Numbers,
    Pages,
    /// Even keys name bundles; odd keys hold numbers.
    Bundles,
}

impl Piece {
    fn address(self) -> Address {
        let (Piece::Radix { at, .. }
        | Piece::Page(at)
        | Piece::Bundle(at)
        | Piece::TreeNode(at)
        | Piece::TrieNode(at)) = self;
        at
    }

    fn take_apart(self, space: &mut Space, pieces: &mut Vec<Piece>) {
        match self {
            Piece::Radix { at, level, values } => {
                radix::take_apart(space, at, (level, values), pieces);
            }
            Piece::Page(at) => rows::take_page_apart(space, at),
            Piece::Bundle(at) => rows::take_bundle_apart(space, at),
            Piece::TreeNode(at) => tree::take_apart(space, at, pieces),
            Piece::TrieNode(at) => trie::take_apart(space, at, pieces),
        }
    }
}

/// The roots of a dropped part of a table, with an estimate of its bytes.
pub(crate) type Part = (Vec<Piece>, u64);

/// Why tables were dropped.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Cause {
    /// The table is likely to be filled again, so the region keeps its memory.
    Emptying,
    /// The memory goes back to the system.
    SchemaChange,
}

#[derive(Clone, Debug)]
struct Heap {
    /// Never empty.
    pieces: Vec<Piece>,
    /// The first version that cannot see them.
    death: u64,
    /// The estimate, less what was taken apart.
    bytes: u64,
    cause: Cause,
    /// The newest live version before `death`, at the last look.
    reader: Option<u64>,
    /// How many more of the pieces so far that reader has seen than not, and their earliest birth.
    seen: i64,
    birth: u64,
}

impl Heap {
    fn is_waiting(&self) -> bool {
        self.seen > SEEN_PIECES
    }

    fn look_at(&mut self, live: &[u64]) {
        let reader = live[..live.partition_point(|version| *version < self.death)].last().copied();
        if std::mem::replace(&mut self.reader, reader) != reader {
            self.seen = 0;
            self.birth = self.death;
        }
    }

    /// Takes pieces apart until `effort` is used up, or the heap is gone or has to wait.
    fn take_apart(&mut self, space: &mut Space, effort: &mut usize) {
        let now = space.work_in(self.death);
        while *effort > 0
            && !self.is_waiting()
            && let Some(piece) = self.pieces.pop()
        {
            if let Some(reader) = self.reader {
                let birth = space.birth(piece.address()).max(space.floor());
                // Unseen pieces earn no more credit than the heap had at first.
                self.seen = (self.seen + if birth <= reader { 1 } else { -1 }).max(-SEEN_PIECES);
                self.birth = self.birth.min(birth);
            }
            let before = space.memory().live_bytes();
            piece.take_apart(space, &mut self.pieces);
            let bytes = before - space.memory().live_bytes();
            self.bytes = self.bytes.saturating_sub(bytes);
            *effort = effort.saturating_sub(1 + (bytes >> 10) as usize);
        }
        space.work_in(now);
        if self.pieces.is_empty() && self.cause == Cause::SchemaChange {
            space.ask_for_trim();
        }
    }
}

/// See the module.
#[derive(Clone, Debug, Default)]
pub(crate) struct Rubble {
    heaps: Vec<Heap>,
    /// True if some heap does not wait.
    has_work: bool,
    /// The bytes of the heaps that wait, and of the others.
    waiting_bytes: u64,
    dropped_bytes: u64,
    /// The effort that the next version should spend.
    due: usize,
}

impl Rubble {
    #[inline]
    pub(crate) fn is_empty(&self) -> bool {
        self.heaps.is_empty()
    }

    /// True if some pieces wait for no reader.
    #[inline]
    pub(crate) fn has_work(&self) -> bool {
        self.has_work
    }

    #[inline]
    pub(crate) fn waiting_bytes(&self) -> u64 {
        self.waiting_bytes
    }

    #[inline]
    pub(crate) fn dropped_bytes(&self) -> u64 {
        self.dropped_bytes
    }

    /// The heaps that wait, as [`Space::waiting`] lists objects.
    pub(crate) fn waiting(&self) -> impl Iterator<Item = (u64, u64, u64)> {
        let waiting = self.heaps.iter().filter(|heap| heap.is_waiting());
        waiting.filter_map(|heap| Some((heap.reader?, heap.birth, heap.bytes)))
    }

    /// Adds parts that no version from `death` on can see.
    pub(crate) fn add(&mut self, death: u64, cause: Cause, parts: Vec<Part>) {
        for (pieces, bytes) in parts.into_iter().filter(|(pieces, _)| !pieces.is_empty()) {
            let heap = Heap { pieces, death, bytes, cause, reader: None, seen: 0, birth: death };
            self.heaps.push(heap);
            if cause == Cause::Emptying {
                self.due = WITH_EMPTYING;
            }
        }
        self.count();
    }

    /// Lets the heaps go on whose readers have ended. `live` ascends.
    pub(crate) fn look_at(&mut self, live: &[u64]) {
        self.heaps.iter_mut().for_each(|heap| heap.look_at(live));
        self.count();
    }

    /// Retires a few objects for a new version. Gives the effort that is due besides.
    #[cold]
    pub(crate) fn trickle(&mut self, space: &mut Space) -> usize {
        if self.due == 0 {
            self.take_apart(space, TRICKLE);
        }
        std::mem::take(&mut self.due)
    }

    /// Spends up to this effort, and frees the objects that none of the `live` versions can see.
    /// False if all pieces have to wait.
    pub(crate) fn clear(&mut self, space: &mut Space, effort: usize, live: &[u64]) -> bool {
        let mut left = effort;
        space.free_in_slices(live, |space| {
            let spent = self.take_apart(space, left.min(SLICE));
            left -= spent;
            spent > 0
        });
        left < effort
    }

    /// Gives the effort that it has spent.
    fn take_apart(&mut self, space: &mut Space, effort: usize) -> usize {
        let mut left = effort;
        for heap in self.heaps.iter_mut().rev() {
            heap.take_apart(space, &mut left);
        }
        self.heaps.retain(|heap| !heap.pieces.is_empty());
        self.count();
        effort - left
    }

    fn count(&mut self) {
        let heaps = |is_waiting| self.heaps.iter().filter(move |it| it.is_waiting() == is_waiting);
        self.has_work = heaps(false).next().is_some();
        self.waiting_bytes = heaps(true).map(|heap| heap.bytes).sum();
        self.dropped_bytes = heaps(false).map(|heap| heap.bytes).sum();
    }
}
