//! The check before one node's data becomes the cluster's without a quorum's consent: by `recover`,
//! or because the node is an old copy of an only voter. Must never change anything.
//!
//! | evidence | against `recover` | against a copy |
//! | --- | --- | --- |
//! | a node has a quorum | [`objection`] | its leader replaces the copy (`rollback`) |
//! | a node has a newer log | [`objection`] | it refuses its vote (`rollback`) |
//! | a node is starting | [`objection`] | it is asked once it has started (`rollback`) |
//! | the arbiter | a working node clears a mark (`register`) | [`is_outdated`] |
//!
//! A record that is merely ahead does not count against `recover`. The arbiter has no data, and a
//! lost winner is what `recover` is for.

use quorate_consensus::{Body, Core};
use quorate_engine::Index;
use quorate_planted::plant;

use super::register::Record;
use super::rollback::loss;
use super::view::{View, log_end};
use super::{Replica, Stage};
use crate::position::{NodePosition, Objection, Survey};

impl Replica {
    /// This node's answer to a node or an operator that is about to `recover`.
    pub fn position(&self) -> NodePosition {
        let (node, member) = (&self.node, self.stage.member());
        NodePosition {
            cluster_id: member.map_or(0, |member| member.genesis().cluster_id),
            epoch: node.epoch,
            node: self.node_id(),
            // A suspect cannot use its quorum, even if its own rank alone is one.
            has_quorum: !node.rollback.is_suspect()
                && member.is_some_and(|member| {
                    member.may_commit(node)
                        && member.lack_by_newer_ranks(node).is_none()
                        && !member.lacks_answers(node)
                }),
            listed: node.member_list.iter().map(|(id, _)| id).collect(),
            committed: self.applied(),
            newest: member.map(|member| newest_index(member.core()).max(self.applied())),
            log_end: member.map(|member| log_end(member.core())),
        }
    }

    /// Takes the answers of the nodes that the driver could reach. Call it before each `recover`.
    pub fn note_survey(&mut self, survey: Survey) {
        self.survey = survey;
    }
}

/// What the nodes in reach have against `recover` on this one.
pub(super) fn objection(replica: &Replica) -> Option<Objection> {
    plant!(replica.node.settings, RecoveryIgnoresEvidence, return None);
    let Stage::Member(member) = &replica.stage else { return None };
    let (node, own, asked) = (&replica.node, replica.position(), &replica.survey.positions);
    // A connected peer may have given no answer, as over MPI or from an earlier release.
    let told = loss::told_ends(node)
        .filter(|(end, peer)| !asked.iter().any(|it| it.node == *peer && it.log_end >= Some(*end)))
        .map(|(end, node)| NodePosition {
            node,
            has_quorum: false,
            newest: None,
            log_end: Some(end),
            ..own.clone()
        });
    let positions = told.chain(asked.iter().cloned()).collect();
    let others = Survey { positions, starting: replica.survey.starting.clone() };
    others.objection(&own).or_else(|| {
        let peer = loss::unwilling_peer(node, member.core())?;
        Some(Objection::MoreData { peer, after: own.committed, newest: None })
    })
}

/// Whether the record shows that the pair has got beyond the log of this only voter.
pub(super) fn is_outdated(view: &View<'_>, record: &Record) -> bool {
    let View { node, core, .. } = *view;
    if record.round.generation <= log_end(core) {
        return false;
    }
    if record.round.winner != Some(node.identity()) {
        return true;
    }
    plant!(node.settings, CopyOfWinnerLeads, return false);
    // A node stores a generation before it claims it (`pair`), so this one has lost entries.
    if core.bound().is_none() {
        return true;
    }
    // It knows that, and so the election compares the logs. A copy must first meet its peer, since
    // its configuration may not name that node.
    let has_rank = |id| node.member_list.rank(id).is_some_and(|rank| rank > 0);
    node.rollback.was_restored() && !loss::told_ends(node).any(|(_, peer)| has_rank(peer))
}

/// The newest transaction in the entries that the core holds.
pub(super) fn newest_index(core: &Core) -> Index {
    let ends = core.entries_from(core.first()).map(|entry| match entry.body {
        Body::Window { first_index, count, .. } => first_index + u64::from(count) - 1,
        _ => 0,
    });
    Index(ends.max().unwrap_or(0))
}
