//! The status that this node gives to clients and operators, of itself and of its cluster.

use quorate_consensus::NodeId;

use super::Runtime;
use super::delivery::Delivery;
use crate::error::RejectReason;
use crate::event::NodeInfo;
use crate::status::{ClusterMember, ClusterStatus};

impl Runtime {
    /// The status of the cluster as this node sees it.
    pub(crate) fn status(&self) -> ClusterStatus {
        let (status, now) = (self.replica.status(), self.now());
        let health = self.health(&status);
        let mut waiting_for = self.replica.reasons_to_wait();
        waiting_for.extend(self.replica.peers_in_quarantine());
        let member = |member: &crate::replica::MemberStatus| {
            let transport = self.transport.as_ref();
            let mut described = ClusterMember::unknown(self.node_info(member.node)?.clone());
            described.rank = member.rank;
            described.joined = member.joined;
            described.connected = member.connected;
            described.refusal = transport.and_then(|transport| transport.refusal(member.node));
            self.checkups.describe(&mut described, now);
            if member.node == self.own {
                described.health = Some(health.clone());
            }
            Some(described)
        };
        let mut cluster = self.replica.cluster_status(&status, self.stamp);
        cluster.waiting_for = self.reasons(waiting_for).map(|it| (it.node, it.why)).collect();
        cluster.members = status.members.iter().filter_map(member).collect();
        cluster.callback_panics = self.delivery.as_ref().map_or(0, Delivery::panics);
        cluster.insecure = self.insecure;
        cluster.guests = self.guests.present();
        cluster.with_counted_readiness()
    }

    /// The refusals that stand in the way of a connection, by node. A removed node wants none.
    pub(crate) fn refusals(&self) -> Vec<(NodeId, RejectReason)> {
        let transport = self.transport.as_ref().filter(|_| self.why_removed().is_none());
        let Some(transport) = transport else { return Vec::new() };
        let refusal = |info: &NodeInfo| Some((info.node_id, transport.refusal(info.node_id)?));
        self.nodes.iter().flatten().filter_map(refusal).collect()
    }
}
