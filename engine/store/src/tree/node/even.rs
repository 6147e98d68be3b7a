//! Moving entries between neighbouring leaves whose keys need no more than their entries.
//!
//! Such entries mean the same in any leaf, so they move as they are. Leaves with a common prefix or
//! with tails must never be treated so.

use super::{HEAD_BYTES, NODE_BYTES, Node};

impl Node {
    /// True if the node has neither a common prefix nor tails.
    pub(in crate::tree) fn has_heads_only(&self) -> bool {
        usize::from(self.heap) == NODE_BYTES
    }

    /// The key of an entry in a node of heads only, and its length.
    pub(in crate::tree) fn head_key(&self, at: usize) -> ([u8; HEAD_BYTES], usize) {
        (self.entries[at].head.to_be_bytes(), self.entries[at].length.into())
    }

    /// Moves entries between this leaf and the next one, until this leaf has `count`.
    pub(in crate::tree) fn even_out(&mut self, right: &mut Node, count: usize) {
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
}
