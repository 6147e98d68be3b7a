//! The status that this node gives to clients and operators, of itself and of its cluster.

use quorate_consensus::NodeId;

use super::Runtime;
use super::delivery::Delivery;
use crate::error::RejectReason;
use crate::event::NodeInfo;
use crate::replica::Status;
use crate::status::{ClusterMember, ClusterStatus};

impl Runtime {
    /// The status of the cluster as this node sees it.
    pub(crate) fn status(&self) -> ClusterStatus {
        let (status, now) = (self.replica.status(), self.now());
        let health = self.health(&status);
        let Status { phase, role, term, leader, quorum, members, mut waiting_for, ready, .. } =
            status;
        waiting_for.extend(self.replica.peers_set_aside());
        let log_entries = self.replica.core().map_or((0, 0), |core| {
            let (last, _) = core.last();
            (core.first().0, last.0)
        });
        let member = |member: &crate::replica::MemberStatus| {
            let transport = self.transport.as_ref();
            let mut described = ClusterMember {
                rank: member.rank,
                joined: member.joined,
                connected: member.connected,
                refusal: transport.and_then(|transport| transport.refusal(member.node)),
                ..ClusterMember::unknown(self.node_info(member.node)?.clone())
            };
            self.checkups.describe(&mut described, now);
            if member.node == self.own {
                described.health = Some(health.clone());
            }
            Some(described)
        };
        let (cluster_id, epoch) = self.stamp;
        let status = ClusterStatus {
            version: env!("CARGO_PKG_VERSION").to_string(),
            cluster_id,
            epoch,
            index: self.replica.applied(),
            node_id: self.own,
            phase,
            role,
            term: term.0,
            leader,
            quorum,
            ready,
            waiting_for: self.reasons(waiting_for),
            members: members.iter().filter_map(member).collect(),
            log_entries,
            counters: self.replica.counters(),
            callback_panics: self.delivery.as_ref().map_or(0, Delivery::panics),
            insecure: self.insecure,
            guests: self.guests.present(),
        };
        status.with_counted_readiness()
    }

    /// The refusals that stand in the way of a connection, by node.
    pub(crate) fn refusals(&self) -> Vec<(NodeId, RejectReason)> {
        let Some(transport) = &self.transport else { return Vec::new() };
        let refusal = |info: &NodeInfo| Some((info.node_id, transport.refusal(info.node_id)?));
        self.nodes.iter().flatten().filter_map(refusal).collect()
    }
}
