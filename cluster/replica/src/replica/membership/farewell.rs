//! The orderly stop of a cluster, and the detaching of one node.
//!
//! A node that stops has its stop logged. While nodes stop, the leader logs a departure for each
//! member that is silent beyond the limit. When every member of the configuration has a stop or a
//! departure in the log, the cluster has ended, and every node sees that at the same entry. A node
//! then sends `Goodbye`, and ends when every other member has sent its own or has been away long
//! enough to count as gone. Until then it votes, stores and acknowledges, so that the last member
//! can also see the end in its log.
//!
//! Two kinds of incarnation are not admitted again on a stale message: one that was taken out at
//! its own request, and a voter that was taken out and left its node's place empty. Such an
//! incarnation is admitted only if it knows that it is out and still asks: it kept its state on
//! disk, was down when it was taken out, and is back. An incarnation that was taken out because
//! another incarnation of its node came or went did not ask for that, and may join again. A node
//! that asked to leave stays after all if it holds all the rank, or if the leader finds that the
//! working nodes would be no quorum without it (`guard`).

use std::collections::{BTreeMap, BTreeSet};

use quorate_consensus::{Config, EntryIndex, Identity, Member as ConfigMember, Ticks};

use super::super::message::{PeerMessage, Request};
use super::super::node::{Ending, Node};
use super::super::sample::sample;
use super::super::view::View;
use super::guard::shortfall_after_leave;
use super::{Effect, Membership, left};
use crate::error::ClusterError;
use crate::shortfall::Shortfall;

/// How long a node waits for goodbyes once the cluster has ended, ms.
const LINGER_MS: Ticks = 2_000;

/// The members that have stopped or left, and this node's own progress towards its end.
#[derive(Debug, Default)]
pub(crate) struct Farewell {
    /// Stopped or departed, in the applied log.
    in_log: BTreeSet<Identity>,
    /// Incarnations that asked to leave, and have since neither asked to join nor lost their link.
    /// A node that still wants to leave keeps repeating its request.
    leaving: BTreeSet<Identity>,
    /// Incarnations that were taken out and left their node's place empty, and at which entry. A
    /// `Join` that does not know of that entry is stale.
    gone: BTreeMap<Identity, EntryIndex>,
    /// Peers that saw the end.
    goodbyes: BTreeSet<Identity>,
    /// Since when each peer has been seen without a link.
    unlinked_since: BTreeMap<Identity, Ticks>,
    /// Every member of the configuration at some entry had ended. So the cluster ended at that
    /// entry, regardless of later configurations.
    complete: bool,
    /// When this node saw the end.
    ended_at: Option<Ticks>,
    /// Since when no peer is linked.
    alone_since: Option<Ticks>,
    /// This node was taken out of the cluster, and knows it.
    pub(super) is_removed: bool,
    /// A leader reported that this node is out of the configuration, and has not admitted it yet.
    pub(super) out_as_of: Option<EntryIndex>,
    /// The newest entry for which any peer reported that.
    pub(super) told_out: EntryIndex,
}

impl Farewell {
    pub(super) fn new(stopped: Vec<Identity>) -> Self {
        Self { in_log: stopped.into_iter().collect(), ..Self::default() }
    }

    pub(super) fn stopped(&mut self, identity: Identity) {
        self.in_log.insert(identity);
    }

    /// A member that had ended is back. If the cluster had ended, it lives again.
    pub(super) fn returned(&mut self, identity: Identity) {
        self.in_log.remove(&identity);
        (self.complete, self.ended_at) = (false, None);
    }

    pub(super) fn goodbye_from(&mut self, peer: Identity) {
        self.goodbyes.insert(peer);
    }

    pub(crate) fn has(&self, identity: Identity) -> bool {
        self.in_log.contains(&identity)
    }

    /// The configuration changed at an entry. A removed incarnation counts as gone if it was a
    /// voter or asked to leave, and its node's place is now empty. An incarnation that had no rank
    /// yet, or lost its place to another incarnation of its node, did not ask to leave and may be
    /// the one that is alive: it may ask to be admitted again.
    pub(super) fn config_changed(
        &mut self,
        before: &Config,
        (entry, config): (EntryIndex, &Config),
    ) {
        let members = config.identities();
        let has_place = |who: &Identity| members.iter().any(|member| member.node == who.node);
        let left = |who: &Identity| before.rank_of(*who) > 0 || self.leaving.contains(who);
        let left: Vec<Identity> = before.identities().into_iter().filter(left).collect();
        self.gone.retain(|who, _| !config.contains(*who)); // admitted again
        let left = left.into_iter().filter(|who| !has_place(who));
        self.gone.extend(left.map(|who| (who, entry)));
    }

    pub(super) fn wants_out(&self, identity: Identity) -> bool {
        self.is_leaving(identity) || self.gone.contains_key(&identity)
    }

    pub(super) fn is_leaving(&self, identity: Identity) -> bool {
        self.leaving.contains(&identity)
    }

    /// A peer asks to be admitted, which cancels its `Leave`. It knows that it is out as of
    /// `out_as_of`, or of no such entry (0). False if the request is stale.
    pub(super) fn wants_in(&mut self, identity: Identity, out_as_of: EntryIndex) -> bool {
        self.leaving.remove(&identity);
        if self.gone.get(&identity).is_some_and(|gone| *gone <= out_as_of) {
            self.gone.remove(&identity);
        }
        !self.gone.contains_key(&identity)
    }

    /// The stopped and departed members, for images.
    pub(crate) fn in_log(&self) -> Vec<Identity> {
        self.in_log.iter().copied().collect()
    }

    /// An image replaced a prefix of the log. A member of its configuration was admitted again, if
    /// it was ever gone. A member that had ended and is not in `stopped` has returned.
    pub(super) fn installed(&mut self, config: &Config, stopped: Vec<Identity>) {
        self.gone.retain(|who, _| !config.contains(*who));
        for returned in self.in_log.clone().into_iter().filter(|who| !stopped.contains(who)) {
            self.returned(returned);
        }
        self.in_log = stopped.into_iter().collect();
    }

    /// True once the log shows the end of the whole cluster.
    pub(crate) fn is_complete(&self) -> bool {
        self.complete
    }

    /// True while the log holds no stop or departure.
    pub(super) fn is_quiet(&self) -> bool {
        self.in_log.is_empty()
    }

    /// Forgets the silence of peers that are linked again.
    pub(super) fn note_links(&mut self, node: &Node) {
        self.unlinked_since.retain(|peer, _| !node.is_linked(*peer));
    }

    /// A link is up, if only for a moment.
    pub(super) fn linked(&mut self, peer: Identity) {
        self.unlinked_since.remove(&peer);
        self.goodbyes.remove(&peer); // the peer repeats it, unless it restarted
        self.alone_since = None;
    }

    pub(super) fn link_broke(&mut self, peer: Identity) {
        self.leaving.remove(&peer);
    }

    /// For how long no peer has been linked, ms.
    fn alone_for(&mut self, node: &Node) -> Ticks {
        if !node.links.is_empty() {
            self.alone_since = None;
            return 0;
        }
        node.now - *self.alone_since.get_or_insert(node.now)
    }

    /// For how long a peer has not been linked, ms, counted from the first check.
    pub(super) fn silent_for(&mut self, node: &Node, peer: Identity) -> Ticks {
        if node.is_linked(peer) {
            return 0;
        }
        node.now - *self.unlinked_since.entry(peer).or_insert(node.now)
    }

    pub(super) fn assert_invariants(&self, node: &Node, applied: &Config) {
        debug_assert!(!self.is_removed, "a removed node goes on");
        debug_assert!(
            self.out_as_of.is_none_or(|at| at <= self.told_out),
            "out as of {:?}, which no peer reported",
            self.out_as_of
        );
        if let Some(at) = self.ended_at {
            debug_assert!(self.complete, "said goodbye at {at}, although the cluster goes on");
            debug_assert!(
                matches!(node.ending, Ending::Stop { .. }),
                "goodbye in {:?}",
                node.ending
            );
        }
        debug_assert!(
            self.alone_since.is_none() || node.links.is_empty(),
            "linked, and counted as alone"
        );
        for &peer in sample(&self.leaving) {
            debug_assert!(
                peer == node.identity() || node.is_linked(peer),
                "unlinked {peer:?} leaves"
            );
        }
        for peer in sample(self.gone.keys()) {
            debug_assert!(!applied.contains(*peer), "member {peer:?} counts as gone");
        }
        for (peer, since) in sample(&self.unlinked_since) {
            debug_assert!(!node.is_linked(*peer), "linked {peer:?} counts as silent since {since}");
        }
    }
}

/// What else decides whether a node that was asked to end does so now.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Prospects {
    /// This node has a leader, and may commit.
    pub(crate) is_led: bool,
    /// Since when this node has no quorum or no leader.
    pub(crate) unable_since: Option<Ticks>,
    /// A peer is still receiving the state from this node, so it has not seen the end yet.
    pub(crate) is_helping: bool,
}

impl Membership {
    /// Repeats the node's request to stop, leave or return.
    pub(crate) fn say_farewell(&mut self, view: &View<'_>) -> Vec<Effect> {
        let (own, mut out) = (view.node.identity(), Vec::new());
        match view.node.ending {
            Ending::No if self.farewell.has(own) => out.push(Effect::Ask(Request::Return)),
            Ending::Stop { .. } if !self.farewell.has(own) => out.push(Effect::Ask(Request::Stop)),
            Ending::No | Ending::Stop { .. } => {}
            Ending::Detach { .. } if view.is_leading() => self.remove_member(view, own, &mut out),
            // Sent to all peers: once this node is out, it learns of no new leader.
            Ending::Detach { .. } => out.push(Effect::Broadcast(PeerMessage::Leave)),
        }
        out
    }

    /// While nodes stop, the leader declares silent members departed.
    pub(crate) fn write_off_silent(&mut self, view: &View<'_>) -> Vec<Effect> {
        if !view.is_leading() || self.farewell.is_quiet() {
            return Vec::new();
        }
        let node = view.node;
        let is_departed = |who: &Identity| {
            *who != node.identity()
                && !self.farewell.has(*who)
                && self.farewell.silent_for(node, *who) >= node.settings.departed_after_ms
        };
        let members = view.applied_config.current.iter().map(|member| member.identity);
        members.filter(is_departed).map(Effect::LogDeparture).collect()
    }

    /// The leader takes a member out of the configuration, or confirms that it is out.
    pub(super) fn remove_member(
        &mut self,
        view: &View<'_>,
        leaver: Identity,
        out: &mut Vec<Effect>,
    ) {
        let View { node, core, .. } = *view;
        // On every node, so that a later leader does not admit a node that wants to leave.
        self.joiners.remove(&leaver);
        self.farewell.leaving.insert(leaver);
        if !view.is_leading() {
            return;
        }
        let config = core.config().current.clone();
        if config.iter().all(|member| member.identity != leaver) {
            let committed = !core.pending_config() && leaver != node.identity();
            if committed {
                out.push(Effect::Send(leaver, left(view)));
            }
            return;
        }
        // Another incarnation of the leaver's node, a learner that vanished before it got its rank,
        // is no reason to stay.
        let forgotten = |identity: Identity, rank| {
            identity.node == leaver.node && rank == 0 && !node.is_linked(identity)
        };
        let mut members = config;
        members.retain(|m| m.identity != leaver && !forgotten(m.identity, m.rank));
        if members.iter().all(|member| member.rank == 0) {
            if leaver == node.identity() && members.is_empty() {
                tell_left(view, out);
                out.push(Effect::End(Ok(())));
            } else if leaver == node.identity() {
                self.stay(node, ClusterError::LastVoter, out);
            }
            return;
        }
        // The leaver asks again, and is then judged by the configuration that it would change.
        if core.pending_config() || !core.has_committed_in_term() {
            return;
        }
        match shortfall_after_leave(view, leaver) {
            None => out.push(Effect::Propose(members)),
            Some(shortfall) if leaver == node.identity() => {
                self.stay(node, ClusterError::WouldLoseQuorum(shortfall), out);
            }
            Some(shortfall) => out.push(Effect::Send(leaver, PeerMessage::Stay(shortfall))),
        }
    }

    /// The leader refuses this node's `Leave`. An earlier leader's refusal no longer counts, nor
    /// does one that the node's removal has overtaken.
    pub(super) fn told_to_stay(
        &mut self,
        view: &View<'_>,
        from: Identity,
        shortfall: Shortfall,
        out: &mut Vec<Effect>,
    ) {
        let View { node, core, .. } = *view;
        let is_current = core.leader() == Some(from) && core.config().contains(node.identity());
        if is_current && !view.has_ended && matches!(node.ending, Ending::Detach { .. }) {
            self.stay(node, ClusterError::WouldLoseQuorum(shortfall), out);
        }
    }

    /// Fails this node's detach; the node goes on as a member.
    fn stay(&mut self, node: &Node, why: ClusterError, out: &mut Vec<Effect>) {
        self.farewell.leaving.remove(&node.identity());
        // Peers may have received this node's `Leave`.
        out.push(Effect::Broadcast(PeerMessage::Join { out_as_of: EntryIndex(0) }));
        out.push(Effect::Stay(why));
    }

    /// True once this node has seen the end of the cluster. Each new link is told so.
    pub(crate) fn has_said_goodbye(&self) -> bool {
        self.farewell.ended_at.is_some()
    }

    /// Ends the node if its stop or detach has completed or timed out, and it holds no answer.
    pub(crate) fn finish(&mut self, view: &View<'_>, prospects: Prospects) -> Vec<Effect> {
        let mut out = Vec::new();
        if view.has_ended || view.holds_answers {
            return out;
        }
        match view.node.ending {
            Ending::No => {}
            Ending::Detach { deadline } => self.finish_detach(view, deadline, prospects, &mut out),
            Ending::Stop { deadline } => self.finish_stop(view, deadline, prospects, &mut out),
        }
        out
    }

    fn finish_detach(
        &mut self,
        view: &View<'_>,
        deadline: Ticks,
        prospects: Prospects,
        out: &mut Vec<Effect>,
    ) {
        let View { node, core, .. } = *view;
        let identity = node.identity();
        let holds = |half: &[ConfigMember]| half.iter().any(|m| m.identity == identity);
        let config = view.applied_config;
        let is_out = !holds(&config.current) && !config.next.as_deref().is_some_and(holds);
        // A node that was taken out while it was down may have been admitted again, in a part of
        // the log that it has yet to apply.
        let is_out = is_out
            && !core.config().contains(identity)
            && view.applied_entry > self.farewell.told_out;
        // A peer that says goodbye saw the end of the whole cluster: there is nothing left to
        // leave.
        if is_out || !self.farewell.goodbyes.is_empty() {
            tell_left(view, out);
            out.push(Effect::End(Ok(())));
        } else if node.now >= deadline {
            // A leader of an older release refuses by silence. Its quorum must survive that too.
            match shortfall_after_leave(view, identity).filter(|_| prospects.is_led) {
                Some(shortfall) => self.stay(node, ClusterError::WouldLoseQuorum(shortfall), out),
                None => out.push(Effect::End(Err(ClusterError::NoQuorum))),
            }
        }
    }

    fn finish_stop(
        &mut self,
        view: &View<'_>,
        deadline: Ticks,
        prospects: Prospects,
        out: &mut Vec<Effect>,
    ) {
        let node = view.node;
        if !self.farewell.complete {
            self.give_up_stop(view, deadline, prospects, out);
            return;
        }
        let ended_at = match self.farewell.ended_at {
            Some(ended_at) => ended_at,
            None => {
                out.push(Effect::Broadcast(PeerMessage::Goodbye));
                *self.farewell.ended_at.insert(node.now)
            }
        };
        let helping = prospects.is_helping && node.now < deadline;
        let patience = LINGER_MS.max(node.settings.departed_after_ms);
        if self.all_know(view) || node.now >= ended_at + patience && !helping {
            out.push(Effect::End(Ok(())));
        }
    }

    /// Whether every other member said goodbye, or has been away long enough to count as gone. A
    /// member that lost its link just now may need this node in order to see the end in its log.
    fn all_know(&mut self, view: &View<'_>) -> bool {
        let node = view.node;
        let away = node.settings.departed_after_ms;
        let others: Vec<Identity> =
            view.applied_config.current.iter().map(|member| member.identity).collect();
        others.into_iter().filter(|other| *other != node.identity()).all(|other| {
            self.farewell.goodbyes.contains(&other) || self.farewell.silent_for(node, other) >= away
        })
    }

    /// Ends an incomplete stop if the other nodes are gone, or unable to form a quorum.
    fn give_up_stop(
        &mut self,
        view: &View<'_>,
        deadline: Ticks,
        prospects: Prospects,
        out: &mut Vec<Effect>,
    ) {
        let View { node, core, .. } = *view;
        let alone_for = self.farewell.alone_for(node);
        if self.farewell.has(node.identity()) && alone_for >= node.settings.departed_after_ms {
            out.push(Effect::End(Ok(())));
            return;
        }
        // An election under way is no reason to give up.
        let patience = 3 * core.election_time();
        let unable = prospects.unable_since.is_some_and(|since| node.now >= since + patience);
        if node.now >= deadline && unable {
            out.push(Effect::End(Err(ClusterError::NoQuorum)));
        }
    }

    /// Checks, after an entry or an image is applied, whether the cluster has ended.
    pub(crate) fn note_end(&mut self, applied: &Config) {
        let mut members = applied.current.iter().chain(applied.next.iter().flatten());
        self.farewell.complete |= members.all(|member| self.farewell.has(member.identity));
    }
}

/// Notifies the nodes that left before this one. They may not know yet, and no node may remain
/// to tell them later.
fn tell_left(view: &View<'_>, out: &mut Vec<Effect>) {
    let config = view.applied_config;
    let halves = [Some(&config.current), config.next.as_ref()];
    let members: Vec<_> =
        halves.into_iter().flatten().flatten().map(|member| member.identity).collect();
    let linked: Vec<_> = view.node.links.values().map(|link| link.identity).collect();
    for peer in linked.into_iter().filter(|peer| !members.contains(peer)) {
        out.push(Effect::Send(peer, left(view)));
    }
}

#[cfg(test)]
mod tests {
    use quorate_consensus::{Incarnation, NodeId};

    use super::*;

    fn of(ranks: &[(u32, u32)]) -> Config {
        let member = |&(node, rank)| {
            let identity = Identity { node: NodeId(node), incarnation: Incarnation(1) };
            ConfigMember { identity, rank }
        };
        Config::of(ranks.iter().map(member).collect())
    }

    #[test]
    fn a_node_that_left_may_join_once_an_image_shows_it_readmitted() {
        let (all, without) = (of(&[(0, 2), (1, 1)]), of(&[(1, 1)]));
        let leaver = all.current[0].identity;
        let mut farewell = Farewell::default();
        farewell.config_changed(&all, (EntryIndex(28), &without));
        assert!(!farewell.wants_in(leaver, EntryIndex(0)), "that was said before it left");

        farewell.installed(&without, Vec::new());
        assert!(!farewell.wants_in(leaver, EntryIndex(0)), "it is still gone");
        farewell.installed(&of(&[(0, 0), (1, 1)]), Vec::new());
        assert!(farewell.wants_in(leaver, EntryIndex(0)));
    }

    #[test]
    fn a_cluster_that_ended_lives_again_if_an_image_lacks_a_members_stop() {
        let config = of(&[(0, 1), (1, 1)]);
        let all = config.identities();
        let ended = || Farewell { complete: true, ended_at: Some(5), ..Farewell::new(all.clone()) };
        let mut farewell = ended();
        farewell.installed(&config, all.clone());
        assert!(farewell.complete && farewell.ended_at.is_some(), "nobody returned");
        farewell.installed(&config, all[..1].to_vec());
        assert!(!farewell.complete && farewell.ended_at.is_none());
        assert!(farewell.has(all[0]) && !farewell.has(all[1]));
    }
}
