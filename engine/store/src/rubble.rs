//! Rubble: tables and indexes that were dropped, and whose objects are still to be retired.
//!
//! Dropping a large table at once would stop the writer, so only its roots are noted. Each piece
//! is then taken apart by the module that made it: the objects that it leads to become pieces, and
//! the piece itself dies, in the version that dropped the table.
//!
//! A dead object that a reader may see takes an entry in a list, and a piece takes nothing. So a
//! large heap waits for its readers. Only as far as the region grows meanwhile is it taken apart,
//! which shows the memory that these readers really keep.
//!
//! Invariant: no table leads to a piece, and each object is reached from one piece only. So a piece
//! is neither changed nor freed before it is taken apart.

use crate::segment::Address;
use crate::space::Space;
use crate::{radix, rows, tree, trie};

/// The pieces that publishing takes apart: less work than a small change.
const TRICKLE: usize = 8;

/// The pieces that are taken apart before their objects are freed: under a millisecond.
const SLICE: usize = 4096;

/// The pieces that go with the version that empties a table: some tens of milliseconds.
const WITH_EMPTYING: usize = 1 << 20;

/// The pieces that are taken apart although readers may see them, and the growth for each further.
const FIRST_CREDIT: u64 = 1 << 14;
const BYTES_PER_CREDIT: u64 = 64;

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

/// See the module.
#[derive(Clone, Debug, Default)]
pub(crate) struct Rubble {
    /// Pieces by the first version that cannot see them. No list is empty.
    heaps: Vec<(u64, Vec<Piece>)>,
    /// How many pieces that readers may see were taken apart since the last heap came.
    spent: u64,
    /// The memory in use at the first look at these heaps, and the most since.
    used_bytes: Option<(u64, u64)>,
    /// The pieces that the next version should clear.
    due: usize,
}

impl Rubble {
    #[inline]
    pub(crate) fn is_empty(&self) -> bool {
        self.heaps.is_empty()
    }

    /// Adds pieces that no version from `death` on can see.
    pub(crate) fn add(&mut self, death: u64, pieces: Vec<Piece>) {
        if !pieces.is_empty() {
            self.heaps.push((death, pieces));
            (self.spent, self.used_bytes) = (0, None);
        }
    }

    /// Makes publishing free the heaps about as soon as it frees deleted records.
    pub(crate) fn hurry(&mut self) {
        self.due = WITH_EMPTYING;
    }

    /// Retires a few objects for a new version. Gives how many more are due.
    #[cold]
    pub(crate) fn trickle(&mut self, space: &mut Space, live: &[u64]) -> usize {
        self.take_apart(space, TRICKLE, live);
        let due = self.due;
        self.due = due.min(SLICE);
        // Only `clear` joins the free places.
        due.max(space.version().is_multiple_of(SLICE as u64).into())
    }

    /// Takes up to `most` pieces apart, and frees the objects that none of the `live` versions can
    /// see. False if all pieces have to wait.
    pub(crate) fn clear(&mut self, space: &mut Space, most: usize, live: &[u64]) -> bool {
        let mut left = most;
        let mut before = (self.spent, space.memory().retired_bytes);
        space.free_in_slices(live, |space| {
            let retired_bytes = space.memory().retired_bytes;
            if retired_bytes <= before.1 {
                self.spent = before.0; // the readers are older than the last slice's objects
            }
            before = (self.spent, retired_bytes);
            let taken = self.take_apart(space, left.min(SLICE), live);
            left -= taken;
            taken > 0
        });
        left < most
    }

    /// How many pieces that readers may see can be taken apart in all.
    fn credit(&mut self, space: &Space) -> u64 {
        let now = space.memory().used_bytes;
        let (first, most) = self.used_bytes.get_or_insert((now, now));
        *most = now.max(*most);
        FIRST_CREDIT + (*most - *first) / BYTES_PER_CREDIT
    }

    /// Gives the number of pieces that it took apart. `live` may be outdated.
    fn take_apart(&mut self, space: &mut Space, most: usize, live: &[u64]) -> usize {
        let (credit, oldest) = (self.credit(space), live.first().copied().unwrap_or(0));
        for taken in 0..most {
            let unseen = self.heaps.iter().position(|(death, _)| *death <= oldest);
            let newest = self.heaps.len().checked_sub(1).filter(|_| self.spent < credit);
            let Some(heap) = unseen.or(newest) else { return taken };
            self.spent += u64::from(unseen.is_none());
            let (death, pieces) = &mut self.heaps[heap];
            let piece = pieces.pop().expect("no list is empty");
            let now = space.work_in(*death);
            match piece {
                Piece::Radix { at, level, values } => {
                    radix::take_apart(space, at, (level, values), pieces);
                }
                Piece::Page(at) => rows::take_page_apart(space, at),
                Piece::Bundle(at) => rows::take_bundle_apart(space, at),
                Piece::TreeNode(at) => tree::take_apart(space, at, pieces),
                Piece::TrieNode(at) => trie::take_apart(space, at, pieces),
            }
            space.work_in(now);
            if pieces.is_empty() {
                self.heaps.remove(heap);
                if self.heaps.is_empty() {
                    self.due = 0;
                }
            }
        }
        most
    }
}
