//! A member that lacks the memory to apply a committed item.
//!
//! Nothing of the item is applied. The member publishes the items before it, pauses its engine as
//! for a job (see `work`), and tries again. Meanwhile it serves reads of the older state.
//! It refuses its own writes: it could not see them commit, nor retry them after a conflict.

use quorate_consensus::Ticks;
use quorate_engine::CommitError;

use super::super::node::Node;
use super::Member;
use crate::logging::{info, warn};
use crate::problems::OUT_OF_MEMORY;

/// A pause is as long as the shortage so far, within these bounds, ms.
const PAUSE_MS: (Ticks, Ticks) = (10, 2_000);

/// After this long the member reports its shortage, and does not lead, ms. A shorter one often
/// ends because publishing has freed old versions.
const LASTING_MS: Ticks = 500;

/// See the module.
#[derive(Debug)]
pub(super) struct Shortage {
    since: Ticks,
    /// The error for its own writes, once the shortage has lasted.
    lasting: Option<CommitError>,
}

impl Member {
    /// The next item has found no memory.
    #[cold]
    pub(super) fn wait_for_memory(&mut self, node: &mut Node) {
        let shortage =
            self.work.shortage.get_or_insert(Shortage { since: node.now, lasting: None });
        let waited_ms = node.now.saturating_sub(shortage.since);
        if waited_ms >= LASTING_MS && shortage.lasting.is_none() {
            shortage.lasting = Some(node.applier.out_of_memory());
            warn!(index = node.applier.applied().next().0, "this node {OUT_OF_MEMORY}");
        }
        node.applier.pause(node.now, waited_ms.clamp(PAUSE_MS.0, PAUSE_MS.1));
    }

    /// An item is applied.
    pub(super) fn end_shortage(&mut self) {
        if self.work.shortage.take().is_some_and(|shortage| shortage.lasting.is_some()) {
            info!("this node has memory again, and catches up");
        }
    }

    pub(in super::super) fn is_out_of_memory(&self) -> bool {
        self.work.shortage.as_ref().is_some_and(|shortage| shortage.lasting.is_some())
    }

    /// The refusal of an own write, if this follower is out of memory.
    #[inline]
    pub(super) fn lack_of_memory(&self) -> Option<CommitError> {
        self.work.shortage.as_ref().filter(|_| !self.is_leading())?.lasting.clone()
    }
}
