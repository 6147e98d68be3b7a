//! Whether this node's write sets may carry patches: the changed bytes of a large record in place
//! of its image.
//!
//! The first release cannot read patches, and every node applies every write set. So this node
//! writes them only while each other node of the list is connected and has said in its handshake
//! that it reads them. A node that is away may come back as an older release, so it counts as one.
//!
//! An older node can still meet a patch that was written before it came. It then stops with
//! `CorruptWindow` before it applies anything of that write set. Without its old folder it gets
//! the state as an image, which holds whole records.

use std::sync::atomic::Ordering;

use super::Runtime;
use crate::wire::READS_PATCHES;

impl Runtime {
    /// Called when the node list changes, or a link goes up or down.
    pub(super) fn decide_on_patches(&self) {
        let Some(transport) = &self.transport else { return };
        let mut others = self.nodes.iter().flatten().filter(|info| info.node_id != self.own);
        let all_read = others.all(|info| transport.reads(info.node_id) & READS_PATCHES != 0);
        self.shared.all_read_patches.store(all_read, Ordering::Relaxed);
    }
}

#[cfg(test)]
#[allow(clippy::unwrap_used)]
mod tests {
    use quorate_consensus::NodeId;
    use quorate_engine::CommitPath;

    use super::super::pair::Pair;
    use super::*;

    #[test]
    fn patches_are_sent_only_while_all_nodes_are_connected_and_read_them() {
        let Pair { own: _own, mut runtime, other, _folder } = Pair::start();
        assert!(runtime.shared.may_send_patches());

        for (reads, may) in [(!READS_PATCHES, false), (READS_PATCHES, true)] {
            runtime.transport().pretend_reads(NodeId(1), reads);
            runtime.decide_on_patches();
            assert_eq!(runtime.shared.may_send_patches(), may);
        }

        drop(other);
        while !runtime.connected.is_empty() {
            runtime.turn(runtime.now() + 10).unwrap();
        }
        assert!(!runtime.shared.may_send_patches(), "it may come back as an older release");
    }
}
