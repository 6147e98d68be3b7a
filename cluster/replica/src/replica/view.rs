//! What the parts of a member may read of it. They change only their own state, and return
//! *effects*, which the member carries out in order.

use quorate_consensus::{Config, Core, EntryIndex, LogEnd, NodeId, Role, Term};

use super::member_list::MemberList;
use super::message::Genesis;
use super::node::Node;
use super::stalls::Stalls;

/// A member at one moment. An effect may step the core, so a view is made anew for each call.
pub(crate) struct View<'a> {
    pub(super) node: &'a Node,
    pub(super) core: &'a Core,
    pub(super) genesis: &'a Genesis,
    pub(super) stalls: &'a Stalls,
    pub(super) applied_entry: EntryIndex,
    pub(super) applied_term: Term,
    pub(super) applied_config: &'a Config,
    /// While this node leads: its term, and the member list after all changes in its log.
    pub(super) leading: Option<(Term, &'a MemberList)>,
    /// This node has held everything that was acknowledged before its process began.
    pub(super) has_arrived: bool,
    /// The digests of the nodes' states differ, and no quorum agrees on one.
    pub(super) is_disputed: bool,
    /// This node ends after the present step.
    pub(super) has_ended: bool,
    /// The log shows that every member has stopped.
    pub(super) is_cluster_stopped: bool,
    /// This process has applied the grant of a lease, so no older release can follow its log.
    pub(super) has_applied_grant: bool,
    /// An answer to a client waits for read leases.
    pub(super) holds_answers: bool,
}

impl View<'_> {
    pub(super) fn is_leading(&self) -> bool {
        self.core.role() == Role::Leader
    }

    /// True once this node has arrived, knows a leader and has applied an entry of the current
    /// term.
    pub(super) fn is_current(&self) -> bool {
        let knows_term = self.applied_term == self.core.term();
        self.has_arrived && knows_term && self.core.leader().is_some()
    }

    /// The member list that a leader's next entry follows. Other nodes know only the applied one.
    pub(super) fn newest_member_list(&self) -> &MemberList {
        self.leading.map_or(&self.node.member_list, |(_, member_list)| member_list)
    }

    /// A listed node that is, or may be, of a release without leases. It would stop at the first
    /// grant in its log, and so acknowledge nothing that follows.
    pub(super) fn node_without_leases(&self) -> Option<NodeId> {
        self.node.peer_without_leases(self.has_applied_grant)
    }
}

pub(super) fn log_end(core: &Core) -> LogEnd {
    let (last, last_term) = core.last();
    (last_term, last)
}
