//! Which blank node begins a cluster, and whether it does so alone.
//!
//! Nodes that are all alike form their cluster together, by promises (see `blank`). Otherwise one
//! node, the *founder*, begins it alone, and the others join it and get its state and its list:
//!
//! | the nodes | the founder is the lowest id among |
//! | --- | --- |
//! | some hold a backup | those; the backups must be equal |
//! | some have no application | the applications, else the other nodes |
//!
//! Each node decides once it is linked to all listed nodes and knows their [`Claim`]s. A claim
//! lasts as long as its process is blank, so all nodes come to the same founder. The founder stores
//! the beginning before it announces it, and is a member from then on, also after a restart.
//! It commits nothing as the only voter, and is not ready until the others vote, as callers expect
//! commits on a majority. Only an application that restores a backup goes on alone.
//!
//! A list with removed nodes begins a cluster only from a backup. It shows that a cluster existed,
//! which may live on in nodes that were added later.
//!
//! Nodes of earlier releases know no claims. They are told that a node with a backup is not blank,
//! and all others are. Such a node may propose a cluster then, but gets no promise from a node that
//! has a founder in view, and later joins that founder. It is a founder only with a backup, and
//! then it waits until no other node holds one.

use quorate_consensus::{Config, Identity, NodeId};
use quorate_engine::Index;

use super::message::{Claim, Standing};
use super::node::Node;

/// How a cluster begins, as one of its blank nodes sees it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Founding {
    /// A node is missing, or is not blank, or has lost its state.
    NotYet,
    /// Node 0 proposes, and all others promise.
    Together,
    /// This node begins alone.
    By(NodeId),
}

/// The backup that a node was started with.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct HeldBackup {
    pub(super) index: Index,
    pub(super) hash: u128,
    pub(super) awaits_voters: bool,
    /// Another blank node held the same backup.
    pub is_shared: bool,
    /// The node met a cluster that began with this backup.
    pub is_in_use: bool,
    /// That cluster began while this node was waiting with the backup, so it is no older one.
    pub has_seen_founding: bool,
    /// The lowest of the blank nodes that held the same backup.
    pub(super) founder: Option<Identity>,
}

impl HeldBackup {
    pub(super) fn new(index: Index, hash: u128) -> Self {
        Self {
            index,
            hash,
            awaits_voters: false,
            is_shared: false,
            is_in_use: false,
            has_seen_founding: false,
            founder: None,
        }
    }

    /// The id of a cluster that begins with this backup. Half of its bits are `random`'s, and the
    /// others name the backup, so that a node that holds it can recognize that cluster later.
    pub(super) fn cluster_id(&self, random: u128) -> u128 {
        let mark = (self.hash as u64) ^ (self.hash >> 64) as u64 ^ self.index.0;
        (random | 1) << 64 | u128::from(mark)
    }

    /// True if the cluster with this id began with this backup.
    pub(super) fn has_begun(&self, cluster_id: u128) -> bool {
        self.cluster_id(cluster_id >> 64) == cluster_id
    }
}

impl Node {
    /// The claim of this node while it is blank; none for a plain application.
    pub(super) fn claim(&self) -> Option<Claim> {
        match self.backup {
            Some(HeldBackup { index, hash, .. }) => Some(Claim::Backup { index, hash }),
            None if !self.settings.may_form || self.lists_removed() => Some(Claim::Lost),
            None if self.settings.has_program => None,
            None => Some(Claim::NoApplication { dictionary: self.applier.dictionary_digest() }),
        }
    }

    /// True if the list that this node was started with has removed nodes.
    fn lists_removed(&self) -> bool {
        self.member_list.iter().count() < self.member_list.next_id().0 as usize
    }

    /// See the module.
    pub(super) fn founding(&self) -> Founding {
        let Some(claims) = self.claims().filter(|_| !self.delays_forming) else {
            return Founding::NotYet;
        };
        let first = |is_it: &dyn Fn(NodeId, Option<Claim>) -> bool| {
            claims.iter().find(|(id, claim)| is_it(*id, *claim)).map(|(id, _)| *id)
        };
        let is_backup = |claim| matches!(claim, Some(Claim::Backup { .. }));
        if let Some(founder) = first(&|_, claim| is_backup(claim)) {
            let differs = first(&|_, claim| is_backup(claim) && claim != self.claim());
            return if differs.is_some() { Founding::NotYet } else { Founding::By(founder) };
        }
        if first(&|_, claim| claim == Some(Claim::Lost)).is_some() {
            return Founding::NotYet;
        }
        if first(&|_, claim| claim != self.claim()).is_none() {
            return Founding::Together;
        }
        let application = first(&|id, claim| claim.is_none() && self.peers.reads_claims(id));
        application
            .or_else(|| first(&|_, claim| claim.is_some()))
            .map_or(Founding::NotYet, Founding::By)
    }

    pub(super) fn await_voters(&mut self, nodes: Vec<NodeId>) {
        (self.founds_alone, self.awaited_voters) = (!nodes.is_empty(), nodes);
        self.founded_at = self.now;
    }

    /// Stops waiting for the nodes that have a rank in the `committed` configuration. Once those
    /// are a majority, a node that stays away is not waited for either. It gets some time, since a
    /// node with a backup closes its links when it meets the founder, and then comes back to join.
    pub(super) fn note_voters(&mut self, committed: &Config) {
        // An operator may have taken the ranks of all awaited nodes, and given one to another.
        if self.awaited_voters.is_empty() && !self.founds_alone || committed.is_joint() {
            return;
        }
        let votes = |id| committed.current.iter().any(|it| it.identity.node == id && it.rank > 0);
        let wanted = |id| u64::from(self.member_list.rank(id).unwrap_or(0));
        let ids = || self.member_list.iter().map(|(id, _)| id);
        let held: u64 = ids().filter(|id| votes(*id)).map(wanted).sum();
        let is_majority = 2 * held > ids().map(wanted).sum();
        let gives_up = is_majority && self.now >= self.founded_at + self.settings.departed_after_ms;
        self.awaited_voters.retain(|id| {
            wanted(*id) > 0 && !votes(*id) && (!gives_up || self.links.contains_key(id))
        });
        self.founds_alone &= !is_majority && is_only_voter(self.identity(), committed);
    }

    /// The claims of all listed nodes in the order of their ids, if all are linked and blank.
    fn claims(&self) -> Option<Vec<(NodeId, Option<Claim>)>> {
        // A node that is not listed here belongs to a cluster, even if it reports itself as blank.
        if self.links.keys().any(|id| self.member_list.get(*id).is_none()) {
            return None;
        }
        let claim = |id: NodeId| {
            if id == self.identity().node {
                return Some((id, self.claim()));
            }
            match self.links.get(&id)?.standing.as_ref()? {
                Standing::Blank => Some((id, None)),
                Standing::Claiming(claim) => Some((id, Some(*claim))),
                Standing::Member(..) | Standing::Joining { .. } => None,
            }
        };
        self.member_list.iter().map(|(id, _)| claim(id)).collect()
    }
}

pub(super) fn is_only_voter(own: Identity, config: &Config) -> bool {
    config.identities().into_iter().filter(|who| config.rank_of(*who) > 0).eq([own])
}
