//! The admission of new incarnations.
//!
//! A node that lost its state comes back as a new member. It sends `Join`; the leader adds its new
//! identity to the configuration with rank 0, and sends it an image and then the log. When it has
//! caught up, one configuration change moves the rank from the old incarnation to the new one (a
//! joint change, by the rule of consensus). No promise of the old incarnation counts for the new
//! one, and the new one counts in no quorum before that change.
//!
//! The old incarnation is known to be gone because there is at most one link per node: a peer is
//! linked to the new incarnation only after the old link closed or fell silent.
//!
//! A joining node always gets an image, even if the leader's log reaches back far enough. It holds
//! no state, so the log would have to be whole, and one path is easier to test than two.

use quorate_consensus::{EntryIndex, Identity, Member as ConfigMember, Term, Ticks};

use super::super::message::{DeclineReason, PeerMessage, Standing};
use super::super::node::Ending;
use super::super::pair::is_stuck_peer;
use super::super::view::View;
use super::{Effect, Membership, left};

/// A joiner that needed no longer for its last round gets its rank, ms.
const SHORT_ROUND_MS: Ticks = 100;

/// An incarnation that asked to be admitted, or to get its rank.
///
/// Once it votes, commits may have to wait for all that it still lacks; in a pair they always do.
/// So it catches up in rounds, each to the commit index at which the round began.
#[derive(Debug, Default)]
pub(super) struct Joiner {
    /// The last entry of this round, and when the round began.
    round: Option<(EntryIndex, Ticks)>,
    last_round_ms: Option<Ticks>,
}

impl Joiner {
    /// True after a short round, and after one that was hardly shorter than the last: the log then
    /// grows as fast as the joiner follows, and waiting would not help.
    fn catch_up(&mut self, matched: EntryIndex, commit: EntryIndex, now: Ticks) -> bool {
        let (target, began_at) = *self.round.get_or_insert((commit, now));
        if matched < target {
            return false;
        }
        let took_ms = now - began_at;
        let is_gaining = self.last_round_ms.is_none_or(|last| 4 * took_ms <= 3 * last);
        if matched >= commit || took_ms <= SHORT_ROUND_MS || !is_gaining {
            return true;
        }
        self.round = Some((commit, now));
        self.last_round_ms = Some(took_ms);
        false
    }
}

impl Membership {
    /// A peer asks to be admitted. True if it is a joiner now.
    pub(crate) fn join_asked(
        &mut self,
        view: &View<'_>,
        from: Identity,
        out_as_of: EntryIndex,
    ) -> bool {
        // From a voter, `Join` only cancels a `Leave`.
        let is_joiner =
            self.farewell.wants_in(from, out_as_of) && view.core.config().rank_of(from) == 0;
        if is_joiner {
            self.joiners.entry(from).or_default();
        }
        is_joiner
    }

    pub(crate) fn joiners(&self) -> Vec<Identity> {
        self.joiners.keys().copied().collect()
    }

    pub(crate) fn is_joiner(&self, peer: Identity) -> bool {
        self.joiners.contains_key(&peer)
    }

    /// The leader's next step for a joiner. It makes one change of the configuration at a time.
    pub(crate) fn admit(&mut self, view: &View<'_>, joiner: Identity) -> Option<Effect> {
        let View { node, core, .. } = *view;
        if !node.is_linked(joiner) {
            self.joiners.remove(&joiner);
            return None;
        }
        if core.pending_config() {
            return None;
        }
        if node.member_list.rank(joiner.node).is_none() {
            self.joiners.remove(&joiner);
            let reason = DeclineReason::NotListed;
            return Some(Effect::Send(joiner, PeerMessage::Declined { reason }));
        }
        let config = core.config().current.clone();
        match config.iter().find(|member| member.identity == joiner) {
            None => {
                let mut members: Vec<ConfigMember> = config
                    .into_iter()
                    .filter(|member| member.identity.node != joiner.node || member.rank > 0)
                    .collect();
                members.push(ConfigMember { identity: joiner, rank: 0 });
                Some(Effect::Propose(members))
            }
            Some(member) if member.rank > 0 => {
                self.joiners.remove(&joiner);
                None
            }
            Some(_) => self.bring_up(view, joiner, config),
        }
    }

    /// A learner that asked gets the state first, then its rank.
    fn bring_up(
        &mut self,
        view: &View<'_>,
        joiner: Identity,
        config: Vec<ConfigMember>,
    ) -> Option<Effect> {
        let View { node, core, .. } = *view;
        debug_assert!(
            config.contains(&ConfigMember { identity: joiner, rank: 0 }),
            "{joiner:?} is no learner"
        );
        let holds_state = matches!(node.standing(joiner), Some(Standing::Member(..)));
        if !holds_state {
            return Some(Effect::SendImage(joiner));
        }
        let commit = core.commit();
        let matched = core.progress(joiner).map_or(EntryIndex(0), |p| p.matched);
        let has_caught_up =
            self.joiners.entry(joiner).or_default().catch_up(matched, commit, node.now);
        // A pair would only leave a stuck node behind again.
        let is_unwanted =
            is_stuck_peer(view, joiner) || node.demotion.concerns(joiner.node, node.now);
        if !has_caught_up || is_unwanted {
            return None;
        }
        let rank = node.member_list.rank(joiner.node).unwrap_or(0);
        let mut members: Vec<ConfigMember> = config.clone();
        members.retain(|member| member.identity.node != joiner.node);
        members.push(ConfigMember { identity: joiner, rank });
        members.sort_by_key(|member| member.identity);
        if members == config {
            self.joiners.remove(&joiner); // the member list gives it no rank
            return None;
        }
        Some(Effect::Propose(members))
    }

    /// A peer reports that this node is out of the configuration as of a committed entry. The
    /// message can be late: if the node's log continues after that entry and includes the node, it
    /// was admitted again, and its vote may be needed. (It gets a rank only once it holds the entry
    /// that admitted it.)
    pub(super) fn told_left(
        &mut self,
        view: &View<'_>,
        entry: EntryIndex,
        term: Term,
        out: &mut Vec<Effect>,
    ) {
        let View { node, core, .. } = *view;
        let (last, last_term) = core.last();
        if (last_term, last) > (term, entry) && core.config().contains(node.identity()) {
            return;
        }
        self.farewell.told_out = self.farewell.told_out.max(entry);
        if matches!(node.ending, Ending::Detach { .. }) {
            // A node that still holds answers asks to leave again, and is told again.
            out.extend((!view.holds_answers).then_some(Effect::End(Ok(()))));
        } else if !view.is_leading() {
            // A leader is a member, so it ignores the stale notice.
            self.farewell.out_as_of = Some(entry);
        }
    }

    /// A leader sends its log to members only, so an earlier `Left` is outdated or was overtaken on
    /// its way. If it still holds, the leader repeats it.
    pub(crate) fn leader_appended(&mut self) {
        self.farewell.out_as_of = None;
    }

    /// True while this node is out of the configuration, or lacks the rank that the member list
    /// gives it.
    pub(crate) fn wants_rank(&self, view: &View<'_>) -> bool {
        let node = view.node;
        if matches!(node.ending, Ending::Detach { .. }) {
            return false;
        }
        if self.farewell.out_as_of.is_some() {
            return true;
        }
        let wanted = node.member_list.rank(node.identity().node);
        let own = view.applied_config.current.iter().find(|m| m.identity == node.identity());
        match own {
            Some(member) => member.rank == 0 && wanted.is_some_and(|rank| rank > 0),
            None => true,
        }
    }

    pub(super) fn ask_for_rank(&mut self, view: &View<'_>, out: &mut Vec<Effect>) {
        let node = view.node;
        if self.wants_rank(view) {
            // The leader must know that this node holds the state; the earlier message may be lost.
            let standing = Standing::Member(view.genesis.clone(), node.epoch);
            out.push(Effect::Broadcast(PeerMessage::Standing(standing)));
            let is_out = !view.applied_config.contains(node.identity());
            let own = if is_out { view.applied_entry } else { EntryIndex(0) };
            let out_as_of = self.farewell.out_as_of.unwrap_or_default().max(own);
            out.push(Effect::Broadcast(PeerMessage::Join { out_as_of }));
        }
    }
}

/// True while this node's rank is below its rank in the member list, because an operator raised it
/// while the node was down. The leader raises it as soon as the node is back. (A rank that is
/// to be lowered is no reason to wait: that can need a node that is down.)
pub(crate) fn has_less_rank(view: &View<'_>) -> bool {
    let node = view.node;
    let wanted = node.member_list.rank(node.identity().node).unwrap_or(0);
    let members = &view.applied_config.current;
    let own = members.iter().find(|member| member.identity == node.identity());
    own.is_some_and(|own| own.rank > 0 && own.rank < wanted)
}

/// Notifies linked nodes that are outside the configuration. A node that was taken out while it
/// was unlinked or far behind cannot know that; once told, it asks to be admitted. A node that
/// left on purpose does not ask. Only the node itself knows which case applies, since it may
/// have asked to leave in an earlier run.
pub(super) fn tell_outsiders(view: &View<'_>, out: &mut Vec<Effect>) {
    let View { node, core, .. } = *view;
    if !view.is_leading() || !core.has_committed_in_term() {
        return;
    }
    let config = core.config();
    let is_outside = |who: Identity, standing: &Option<Standing>| {
        // A peer without a known standing may be an outsider; a newcomer ignores the message.
        matches!(standing, None | Some(Standing::Member(..)))
            && !config.contains(who)
            && !view.applied_config.contains(who)
            && node.member_list.rank(who.node).is_some()
    };
    let links = node.links.values().filter(|link| is_outside(link.identity, &link.standing));
    out.extend(links.map(|link| Effect::Send(link.identity, left(view))));
}

#[cfg(test)]
mod tests {
    use super::*;

    /// When a joiner that lacks 10 000 entries and takes 10 each ms gets its rank, and how many
    /// entries it lacks then.
    fn promoted(commits_per_ms: u64) -> (Ticks, u64) {
        let mut joiner = Joiner::default();
        let at = |now: Ticks| (EntryIndex(10 * now), EntryIndex(10_000 + commits_per_ms * now));
        let now = (0..).find(|now| joiner.catch_up(at(*now).0, at(*now).1, *now)).unwrap();
        (now, at(now).1.0.saturating_sub(at(now).0.0))
    }

    #[test]
    fn a_joiner_under_load_gets_its_rank_when_commits_need_not_wait_long_for_it() {
        assert_eq!(promoted(0), (1_000, 0));
        let (_, lacking) = promoted(5);
        assert!(lacking <= 10 * SHORT_ROUND_MS, "it lacks {lacking} entries");
    }

    #[test]
    fn a_joiner_that_cannot_gain_on_the_log_gets_its_rank_all_the_same() {
        assert_eq!(promoted(10), (2_000, 10_000));
    }
}
