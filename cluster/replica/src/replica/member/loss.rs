//! Tells the consensus core what `rollback` has found out about lost entries.

use std::collections::BTreeSet;

use quorate_consensus::{Identity, Input as CoreInput, LogEnd};

use super::super::node::Node;
use super::super::rollback::loss;
use super::Member;

impl Member {
    pub(in super::super) fn log_was_cut(&mut self, from: LogEnd) {
        self.core.may_have_had(from);
    }

    pub(in super::super) fn disk_was_restored(&mut self, node: &mut Node, forgotten: CoreInput) {
        self.core.keep_newest(node.rollback.reports());
        self.drive(node, forgotten);
    }

    pub(in super::super) fn accept_loss(&mut self, node: &Node) {
        self.core.accept_loss(loss::newest_end(node));
    }

    pub(super) fn told_diskless(node: &mut Node, from: Identity) {
        node.links.entry(from.node).and_modify(|link| link.is_diskless = true);
    }

    /// Runs before each tick, so that a campaign sees the present links.
    pub(super) fn excuse_voters(&mut self, node: &Node) {
        let excused = if self.core.leader().is_none() {
            loss::excused(node, &self.core)
        } else {
            BTreeSet::new()
        };
        self.core.excuse_voters(excused);
    }
}
