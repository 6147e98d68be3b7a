//! A member whose disk may have lost entries: its inputs to the core, which has the rules, and the
//! explanation while a quorum waits for that reason. Must never decide a vote.

use std::collections::BTreeSet;

use quorate_consensus::{Core, Identity, LogEnd, NodeId};

use super::super::message::Standing;
use super::super::node::{Link, Node};
use super::super::register::{Found, Record};
use super::super::view::log_end;
use super::Trust;
use crate::reason::QuorumReason;

/// The end of the newest log that a connected peer has told of.
pub(crate) fn newest_end(node: &Node) -> LogEnd {
    told_ends(node).map(|(end, _)| end).max().unwrap_or_default()
}

/// Those that no election waits for: peers without state, which cannot vote, and members whose
/// node runs as another incarnation, if their log is known to be gone.
pub(crate) fn excused(node: &Node, core: &Core) -> BTreeSet<Identity> {
    let config = core.deciding_config();
    // A voter that merely runs with an empty or damaged directory may still have its log.
    let is_gone = |member: &Identity| {
        let (running, trust, is_diskless) = match node.links.get(&member.node) {
            Some(link) => (link.identity, link.provenance.map(|it| it.trust), link.is_diskless),
            None if member.node != node.identity().node => return false,
            None => (node.identity(), Some(node.rollback.trust()), false),
        };
        let is_restored = trust == Some(Trust::Cleared);
        running != *member && (config.rank_of(*member) == 0 || is_diskless || is_restored)
    };
    let is_stateless = |link: &&Link| !matches!(link.standing, None | Some(Standing::Member(..)));
    let stateless = node.links.values().filter(is_stateless).map(|link| link.identity);
    config.identities().into_iter().filter(is_gone).chain(stateless).collect()
}

/// The connected peer with the newest log, if it is newer than this node's. A peer that is gone
/// does not count, as an operator must be able to go on without it.
pub(crate) fn peer_with_more(node: &Node, core: &Core) -> Option<NodeId> {
    let newest = told_ends(node).max().filter(|(end, _)| *end > log_end(core));
    newest.map(|(_, peer)| peer).or_else(|| unwilling_peer(node, core))
}

/// A voter that refuses this node while lost entries block the election. It has a newer log, even
/// if its release does not tell the end of that.
pub(crate) fn unwilling_peer(node: &Node, core: &Core) -> Option<NodeId> {
    Some(blocked_by(node, core).and(core.unwilling_voters().pop())?.node)
}

/// The damaged members that keep a connected quorum from electing. `None` beside a peer that
/// refuses this node without a newer log: it follows a leader, so the cluster works.
pub(crate) fn blocked_by(node: &Node, core: &Core) -> Option<Vec<Identity>> {
    let damaged = core.blocked_by()?;
    let is_led = |peer: &Identity| {
        let end = node.links.get(&peer.node).and_then(|link| link.ranks.peers_end());
        end <= Some(log_end(core)) && node.peers.reads_qualified_votes(peer.node)
    };
    (!core.unwilling_voters().iter().any(is_led)).then_some(damaged)
}

/// Whether the arbiter would let this node of a pair continue, but for the entries that it may have
/// lost. The two are then a quorum that waits.
pub(crate) fn could_claim(record: Option<&Record>, core: &Core) -> bool {
    let (Some(record), Some(own)) = (record, core.config().arbitration()) else { return false };
    let (found, me) = (record.round, core.identity());
    !core.connected_quorum()
        && core.config().rank_of(me) > 0
        && found.register == own.register
        && found.generation <= own.generation
        && found.winner.is_none_or(|winner| winner == me)
}

/// Whether this node had all the votes that it needs, but lost them with its earlier incarnation.
fn has_lost_own_quorum(node: &Node, core: &Core) -> bool {
    let (config, own) = (core.config(), node.identity());
    core.leader().is_none()
        && config.is_quorum(|who| who.node == own.node)
        && !config.is_quorum(|who| who == own)
}

/// [`QuorumReason::CommitsAtRisk`] if lost entries keep a connected quorum from electing, a node of
/// a pair from claiming, or an only voter from leading again.
pub(crate) fn commits_at_risk(node: &Node, core: &Core) -> Option<QuorumReason> {
    let own = node.identity().node;
    if let Some(damaged) = blocked_by(node, core) {
        let damaged = damaged.into_iter().map(|who| who.node).collect();
        return Some(risk(node, core, damaged, awaited_members(node, core)));
    }
    if core.bound().is_some() && could_claim(node.register.own(), core) {
        return Some(risk(node, core, vec![own], awaited_members(node, core)));
    }
    let has_other_won = match node.register.found {
        Found::Own(record) => record.round.winner.is_some_and(|winner| winner.node != own),
        Found::Later(_) => true,
        Found::Unknown | Found::Void => false,
    };
    (has_lost_own_quorum(node, core) && !has_other_won).then(|| {
        // Its log may end before others got their votes.
        let listed = node.member_list.iter().filter(|(_, listed)| listed.rank > 0);
        let absent =
            listed.map(|(id, _)| id).filter(|id| *id != own && !node.links.contains_key(id));
        let absent: Vec<NodeId> = absent.collect();
        risk(node, core, vec![own], if absent.is_empty() { vec![own] } else { absent })
    })
}

/// The same if this node would have a quorum with the peers whose disks are suspect.
pub(crate) fn commits_at_risk_in_quarantine(node: &Node, core: &Core) -> Option<QuorumReason> {
    let is_quarantined = |who: &Identity| node.rollback.is_quarantined(who.node);
    let is_here = |who| who == node.identity() || node.is_linked(who) || is_quarantined(&who);
    let damaged = core.config().identities().into_iter().filter(is_quarantined);
    let is_blocked = !core.connected_quorum() && core.config().is_quorum(is_here);
    is_blocked.then(|| {
        risk(node, core, damaged.map(|who| who.node).collect(), awaited_members(node, core))
    })
}

pub(crate) fn risk(
    node: &Node,
    core: &Core,
    damaged: Vec<NodeId>,
    missing: Vec<NodeId>,
) -> QuorumReason {
    let newest = peer_with_more(node, core).unwrap_or(node.identity().node);
    let recover_at = node.member_list.get(newest).map(|it| it.addr.clone()).unwrap_or_default();
    QuorumReason::CommitsAtRisk { damaged, missing, index: node.applier.applied(), recover_at }
}

/// The members that do not run with their data.
fn awaited_members(node: &Node, core: &Core) -> Vec<NodeId> {
    let excused = excused(node, core);
    let is_here = |who: &Identity| {
        *who == node.identity() || node.is_linked(*who) || node.rollback.is_quarantined(who.node)
    };
    let members = core.deciding_config().identities().into_iter();
    let awaited = members.filter(|who| !is_here(who) && !excused.contains(who));
    BTreeSet::from_iter(awaited.map(|who| who.node)).into_iter().collect()
}

/// The ends of the connected peers' logs. They tell them while they know no leader, and report them
/// while they or this node are suspect.
pub(crate) fn told_ends(node: &Node) -> impl Iterator<Item = (LogEnd, NodeId)> {
    let linked = node.links.iter().filter_map(|(id, link)| Some((link.ranks.peers_end()?, *id)));
    linked.chain(node.rollback.reports.iter().map(|(id, report)| (report.end, *id)))
}
