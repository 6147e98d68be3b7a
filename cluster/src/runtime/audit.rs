//! The lines about leaders, peers, members, states and schemas that operators see by default.
//!
//! Must never log for a transaction, nor anything while the cluster stays as it is.

use std::collections::BTreeMap;

use quorate_consensus::{Identity, NodeId};
use tracing::info;

use super::Runtime;
use crate::event::ClusterEvent;
use crate::replica::Provenance;
use crate::rights::AUDIT;

/// The process that each peer was at its last link. The limit on node ids bounds it.
#[derive(Debug, Default)]
pub(super) struct Peers(BTreeMap<NodeId, (Identity, Option<u32>)>);

impl Peers {
    /// Logs a new link, and whether the same process is at its other end.
    pub(super) fn link_up(&mut self, own: NodeId, peer: Identity, provenance: Option<Provenance>) {
        let tag = provenance.map(|provenance| provenance.tag);
        let what = match self.0.insert(peer.node, (peer, tag)) {
            None => "a peer is connected",
            Some((before, _)) if before != peer => "a peer reconnected without its earlier data",
            Some((_, before)) if before != tag => "a peer reconnected after a restart",
            Some(_) => "a peer reconnected",
        };
        info!(target: AUDIT, node = own.0, peer = peer.node.0, "{what}");
    }
}

impl Runtime {
    /// Logs an event, if it is one that operators look for and that has no warning.
    pub(super) fn audit(&self, event: &ClusterEvent) {
        let (node, about) = (self.own.0, event.node().map(|node| node.0));
        match event {
            ClusterEvent::Formed => info!(target: AUDIT, node, "a new cluster is formed"),
            ClusterEvent::Joining => info!(target: AUDIT, node, "requesting the cluster's state"),
            ClusterEvent::Disconnected(_) => {
                info!(target: AUDIT, node, peer = about, "a peer disconnected")
            }
            ClusterEvent::QuorumGained(_) => info!(target: AUDIT, node, "a quorum is connected"),
            ClusterEvent::RosterChanged { rank: None, .. } => {
                info!(target: AUDIT, node, member = about, "a member is removed from the list");
            }
            ClusterEvent::RosterChanged { node: id, rank } => {
                let addr = self.node_info(*id).map(|info| info.addr.as_str());
                info!(
                    target: AUDIT,
                    node,
                    member = about,
                    rank,
                    addr,
                    "a member was added or changed"
                );
            }
            ClusterEvent::EpochChanged(epoch) => {
                info!(target: AUDIT, node, %epoch, "the cluster was formed again by recover");
            }
            _ => {}
        }
    }
}
