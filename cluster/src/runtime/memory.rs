//! How much memory the nodes of a cluster have.
//!
//! The leader admits commits that add data, and the other nodes must hold that data. So each node
//! announces how large its segment may become, and a leader whose program gave no size uses the
//! smallest. Nodes of releases that do not announce it count with the default of those releases.
//!
//! A node without a vote does not count: the cluster goes on without it, and a program that joins
//! to read must not stop the others from writing. Nor does a node count that was never connected
//! since this node started: its size is unknown.

use super::Runtime;
use crate::event::NodeInfo;

impl Runtime {
    /// Called when the node list changes, or a node connects and announces its segment size.
    pub(super) fn compare_memory(&self) {
        let Some(transport) = &self.transport else { return };
        if self.is_engine_away() {
            return; // called again when it is back
        }
        let counts = |info: &&NodeInfo| info.qrank > 0 && info.node_id != self.own;
        let voters = self.nodes.iter().flatten().filter(counts);
        let sizes = voters.filter_map(|info| transport.segment_bytes(info.node_id));
        self.applier.meet_segments(sizes.collect());
    }
}
