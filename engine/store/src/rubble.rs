//! Rubble: tables and indexes that were dropped, and whose objects are still to be retired.
//!
//! Dropping a large table at once would stop the writer, so only its roots are noted. Each piece
//! is then taken apart by the module that made it: the objects that it leads to become pieces, and
//! the piece itself dies, in the version that dropped the table.
//!
//! Invariant: no table leads to a piece, and each object is reached from one piece only. So a piece
//! is neither changed nor freed before it is taken apart.

use crate::segment::Address;
use crate::space::Space;
use crate::{radix, rows, tree, trie};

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
#[derive(Debug, Default)]
pub(crate) struct Rubble {
    /// Pieces by the first version that cannot see them. No list is empty.
    heaps: Vec<(u64, Vec<Piece>)>,
}

impl Rubble {
    #[inline]
    pub(crate) fn is_empty(&self) -> bool {
        self.heaps.is_empty()
    }

    pub(crate) fn heaps(&self) -> usize {
        self.heaps.len()
    }

    /// Forgets the pieces that were added since it had this many heaps.
    pub(crate) fn truncate(&mut self, heaps: usize) {
        self.heaps.truncate(heaps);
    }

    /// Adds pieces that no version from `death` on can see.
    pub(crate) fn add(&mut self, death: u64, pieces: Vec<Piece>) {
        if !pieces.is_empty() {
            self.heaps.push((death, pieces));
        }
    }

    /// Takes up to `most` pieces apart.
    pub(crate) fn clear(&mut self, space: &mut Space, most: usize) {
        for _ in 0..most {
            let Some((death, pieces)) = self.heaps.last_mut() else { return };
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
                self.heaps.pop();
            }
        }
    }
}
