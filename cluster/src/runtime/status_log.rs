//! Logs changes in the node's consensus status: role, term, leader, members, images.
//!
//! The replica is pure and traces nothing; the runtime inspects it after each iteration and logs
//! the changes. Nothing here is logged per transaction: the levels above `debug` stay quiet while
//! all is well. Operators get a short account under the target of `audit`, developers every step.

use std::collections::BTreeMap;

use quorate_consensus::{EntryIndex, NodeId, Role, Term};
use tracing::info;

use super::audit::Peers;
use crate::counters::Counters;
use crate::replica::Replica;
use crate::rights::AUDIT;

/// The log target. Programs filter by it, so it does not follow the name of this module.
const LOG: &str = "quorate_cluster::runtime::news";

/// The status that was logged last.
#[derive(Debug, Default)]
pub(super) struct StatusLog {
    standing: Option<Standing>,
    config: EntryIndex,
    ranks: BTreeMap<u32, u32>,
    pub(super) peers: Peers,
    dictionaries: u64,
    images_sent: u64,
    images_installed: u64,
    /// The newest term whose leader is known, and how many such terms there were.
    led_term: Option<Term>,
    pub(super) leader_changes: u64,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
struct Standing {
    role: Role,
    term: Term,
    leader: Option<NodeId>,
}

impl StatusLog {
    /// Logs the changes since the last call.
    pub(super) fn log_changes(&mut self, own: NodeId, replica: &Replica) {
        let Some(core) = replica.core() else { return };
        let leader = core.leader().map(|leader| leader.node);
        let standing = Standing { role: core.role(), term: core.term(), leader };
        if leader.is_some() && self.led_term.replace(standing.term) != Some(standing.term) {
            self.leader_changes += 1;
            let (leader, term) = (leader.map(|leader| leader.0), standing.term.0);
            info!(target: AUDIT, node = own.0, leader, term, "a new leader");
        }
        if self.standing.replace(standing) != Some(standing) {
            let Standing { role, term, leader } = standing;
            let leader = leader.map(|leader| leader.0);
            let (node, term) = (own.0, term.0);
            info!(target: LOG, node, ?role, term, leader, "role, term or leader changed");
        }
        let (config_at, config) = core.committed_config();
        if self.config != config_at {
            self.config = config_at;
            let joint = config.is_joint();
            let ranks: Vec<(u32, u32)> =
                config.current.iter().map(|member| (member.identity.node.0, member.rank)).collect();
            let entry = config_at.0;
            info!(target: LOG, node = own.0, entry, joint, ?ranks, "members committed");
            let ranks = BTreeMap::from_iter(ranks.into_iter().filter(|(_, rank)| *rank > 0));
            if !joint && ranks != self.ranks {
                info!(target: AUDIT, node = own.0, ?ranks, "these ranks are in force");
                self.ranks = ranks;
            }
        }
        let Counters { images_sent, images_installed, dictionaries, .. } = replica.counters();
        if self.dictionaries != dictionaries {
            self.dictionaries = dictionaries;
            let index = replica.applied().0;
            info!(target: AUDIT, node = own.0, index, "the schema is changed");
        }
        if self.images_sent != images_sent {
            self.images_sent = images_sent;
            info!(target: AUDIT, node = own.0, "sending a state snapshot to a peer");
            info!(
                target: LOG,
                node = own.0,
                images_sent,
                "started a state transfer to another node"
            );
        }
        if self.images_installed != images_installed {
            self.images_installed = images_installed;
            let index = replica.applied().0;
            info!(target: AUDIT, node = own.0, index, "received a state snapshot");
            info!(
                target: LOG,
                node = own.0,
                images_installed,
                "replaced this node's state with a state snapshot"
            );
        }
    }
}
