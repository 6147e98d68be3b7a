//! The check of an operator's request against the quorum that it leaves.
//!
//! The leader decides. Only its links matter for commits, and it takes requests one after the
//! other, so each check counts the changes that were accepted before it.
//!
//! The check protects against mistakes, and safety never depends on it: a node can fail right after
//! it, and consensus itself refuses a configuration that is out of reach.

use quorate_consensus::{Identity, Member as ConfigMember, NodeId, Ticks};
use quorate_planted::plant;

use super::super::member_list::{MemberList, MemberListChange, MemberListError};
use super::super::message::RefusalReason;
use super::super::view::View;
use crate::shortfall::{Shortfall, Voter, with_full_disks};
use crate::tolerance::SILENT_FROM;

/// Checks a change that leads from the member list `before`, which has all logged changes, to
/// `after`.
pub(crate) fn check_change(
    view: &View<'_>,
    change: &MemberListChange,
    (before, after): (&MemberList, &MemberList),
) -> Result<(), RefusalReason> {
    let node = view.node;
    let (MemberListChange::Remove { node: about } | MemberListChange::SetRank { node: about, .. }) =
        *change
    else {
        return Ok(());
    };
    let voters = voters(view);
    plant!(node.settings, DownNodeCounted, return Ok(()));
    let is_left = |voter: &Voter| listed(after, *voter).rank > 0;
    if voters.iter().any(|voter| voter.node == about) && !voters.iter().any(is_left) {
        return Err(RefusalReason::MemberList(MemberListError::NoRank));
    }
    // A higher rank for an absent node waits for that node, and the quorum stays meanwhile.
    let is_raised = |voter: &Voter| listed(after, *voter).rank > voter.rank;
    let is_absent = about != node.identity().node && !node.links.contains_key(&about);
    if is_absent && voters.iter().any(|voter| voter.node == about && is_raised(voter)) {
        return Ok(());
    }
    shortfall(&voters, about, before, |voter| listed(after, voter))
        .map_or(Ok(()), |shortfall| Err(RefusalReason::Quorum(shortfall)))
}

/// The shortfall if `leaver` is taken out of the configuration now.
pub(super) fn shortfall_after_leave(view: &View<'_>, leaver: Identity) -> Option<Shortfall> {
    if view.core.config().rank_of(leaver) == 0 {
        return None;
    }
    let member_list = view.newest_member_list();
    let without = |voter: Voter| Voter {
        rank: if voter.node == leaver.node { 0 } else { voter.rank },
        ..voter
    };
    let voters = voters(view);
    // The leaver goes at once, so the rest must be a quorum before logged changes apply too.
    Shortfall::of(voters.iter().copied().map(without)).or_else(|| {
        shortfall(&voters, leaver.node, member_list, |it| without(listed(member_list, it)))
    })
}

/// The voters of the newest configuration; of a joint one, those of its new half.
fn voters(view: &View<'_>) -> Vec<Voter> {
    let View { node, core, .. } = *view;
    let config = core.config();
    let members = config.next.as_ref().unwrap_or(&config.current);
    let voter = |&ConfigMember { identity, rank }| {
        let is_full = node.disk_reserves().any(|(full, _)| full == identity.node);
        (Voter { node: identity.node, rank, works: works(view, identity) }, is_full)
    };
    with_full_disks(members.iter().filter(|member| member.rank > 0).map(voter).collect())
}

/// As in the status: it is connected, answers, gets its entries, and can write to its disk.
fn works(view: &View<'_>, who: Identity) -> bool {
    let View { node, core, .. } = *view;
    let patience = (SILENT_FROM.as_millis() as Ticks).max(core.election_time());
    let answers = || core.progress(who).is_none_or(|it| node.now < it.last_heard + patience);
    (who == node.identity() || node.is_linked(who) && answers())
        && !view.is_stalled_follower(who)
        && node.disk_troubles().all(|(ill, _)| ill != who.node)
}

/// The voter with the rank that a member list gives it.
fn listed(member_list: &MemberList, voter: Voter) -> Voter {
    Voter { rank: member_list.rank(voter.node).unwrap_or(0), ..voter }
}

/// The shortfall once the logged changes in `before` and a request about one node are in force.
fn shortfall(
    voters: &[Voter],
    about: NodeId,
    before: &MemberList,
    after: impl Fn(Voter) -> Voter,
) -> Option<Shortfall> {
    let count = |rank: &dyn Fn(Voter) -> Voter| Shortfall::of(voters.iter().copied().map(rank));
    let together = count(&after)?;
    if count(&|voter| listed(before, voter)).is_none() {
        return Some(together);
    }
    // An earlier change waits for an absent node, and must not hold up one that can do without it.
    count(&|voter| if voter.node == about { after(voter) } else { voter })
}
