//! The one measure of a peer's progress: for how long this node has waited for it in vain. A pair's
//! takeover, the renewal of leases and the status all use it. Only liveness rests on it.
//!
//! A leader waits for a follower that lacks entries, and a node without a leader waits for all
//! voters. The time counts while the peer is connected. Only an acknowledgement of further entries
//! ends the wait. Heartbeats, new connections and elections do not, since a broken link can have
//! all of those and carry no entry.
//!
//! A peer that reports work on its entries is *excused*: a long entry or an image is arriving, or
//! its own disk or engine is behind. The excuse ends with the link, as those bytes are lost then.
//!
//! [`own`] measures in the same way what this node itself is owed.

mod own;

use std::collections::BTreeMap;

use quorate_consensus::{Core, EntryIndex, Identity, NodeId, Role, Ticks};
use quorate_planted::plant;

use super::node::Node;
use super::view::View;
use super::{Replica, Stage};
use own::OwnWaits;

pub(super) use own::{Stall, is_disk_hung};

/// A peer is stalled after this long without progress, beyond the time of one election, ms. That
/// is three of the intervals in which the runtime looks for arriving bytes.
const STALL_MS: Ticks = 1_500;

/// See the module. Bounded by the number of members.
#[derive(Debug, Default)]
pub(crate) struct Stalls {
    waits: BTreeMap<Identity, Wait>,
    own: OwnWaits,
    looked_at: Ticks,
    /// For how long this node has led without a break.
    led_ms: Ticks,
    /// Until then this node leaves the lead to others, because its entries did not reach them.
    stands_back_until: Option<Ticks>,
}

#[derive(Clone, Copy, Debug, Default)]
struct Wait {
    /// The newest entry that the peer had acknowledged at the last look.
    held: EntryIndex,
    /// The time since its last acknowledgement; `None` while it owes none.
    waited_ms: Option<Ticks>,
    excused_ms: Ticks,
    /// For how long this node has led, in whichever terms, since the wait began or was excused.
    led_ms: Ticks,
}

impl Stalls {
    /// Counts the time since the last look. True if this node begins or ends to stand back.
    pub(super) fn look(&mut self, node: &Node, core: &Core) -> bool {
        // Ticks come with each heartbeat, so a longer gap is a pause of this process.
        let most_ms = 2 * node.settings.core.heartbeat_interval.max(super::member::ROUND_MS);
        let passed_ms = (node.now - std::mem::replace(&mut self.looked_at, node.now)).min(most_ms);
        self.led_ms = if core.role() == Role::Leader { self.led_ms + passed_ms } else { 0 };
        let mut peers = core.config().identities();
        peers.retain(|peer| *peer != core.identity() && !follows(core));
        self.waits.retain(|peer, _| peers.contains(peer));
        for peer in peers {
            let linked_ms = if node.is_linked(peer) { passed_ms } else { 0 };
            self.waits.entry(peer).or_default().count(node, core, peer, linked_ms);
        }
        self.own.count(node, core, passed_ms);
        let was_standing_back = self.stands_back();
        self.stands_back_until.take_if(|until| node.now >= *until || follows(core));
        if self.is_in_the_way(node, core) {
            self.stands_back_until = Some(node.now + 2 * limit_ms(core));
            // Its next term is a new try, which the followers need time to answer.
            self.waits.values_mut().for_each(|wait| wait.led_ms = 0);
        }
        was_standing_back != self.stands_back()
    }

    /// A follower gets no tick while heartbeats come, so it also looks after other inputs.
    pub(super) fn is_look_due(&self, now: Ticks) -> bool {
        now >= self.looked_at + super::member::ROUND_MS
    }

    pub(super) fn takes_turn_to_ask(&mut self, now: Ticks) -> bool {
        self.own.takes_turn_to_ask(now)
    }

    pub(super) fn note_receipt(&mut self) {
        self.own.note_receipt();
    }

    /// A long request of this node has yet to leave.
    pub(super) fn excuse_requests(&mut self) {
        self.own.excuse_requests();
    }

    /// A long message of the leader is arriving.
    pub(super) fn excuse_entries(&mut self) {
        self.own.excuse_entries();
    }

    pub(super) fn stands_back(&self) -> bool {
        self.stands_back_until.is_some()
    }

    pub(super) fn excuse(&mut self, peer: Identity) {
        if let Some(wait) = self.waits.get_mut(&peer) {
            (wait.excused_ms, wait.led_ms) = (wait.waited_ms.unwrap_or(0), 0);
        }
    }

    pub(super) fn link_broke(&mut self, core: &Core, peer: Identity) {
        self.waits.entry(peer).and_modify(|wait| wait.excused_ms = 0);
        if core.leader() == Some(peer) {
            self.own.link_to_leader_broke();
        }
    }

    fn of(&self, core: &Core, peer: Identity) -> Ticks {
        let Some(wait) = self.waits.get(&peer).filter(|_| !follows(core)) else { return 0 };
        if core.progress(peer).is_some_and(|it| it.held > wait.held || it.held >= core.durable()) {
            return 0;
        }
        wait.waited_ms.unwrap_or(0).saturating_sub(wait.excused_ms)
    }

    fn is_stalled(&self, node: &Node, core: &Core, peer: Identity) -> bool {
        plant!(node.settings, HeartbeatsAreProgress, return false);
        // An older release reports no arriving bytes, so its slow entry would look like a stall.
        let can_tell = core.leader().is_none() || node.peers.tells_progress(peer.node);
        can_tell && self.of(core, peer) >= limit_ms(core)
    }

    /// The wait for a slow election must not count against a follower that is about to answer.
    fn is_stalled_follower(&self, node: &Node, core: &Core, peer: Identity) -> bool {
        let led_ms = self.waits.get(&peer).map_or(0, |wait| wait.led_ms).max(self.led_ms);
        led_ms >= STALL_MS && core.role() == Role::Leader && self.is_stalled(node, core, peer)
    }

    /// Whether this node leads, and its entries are neither committed nor on their way to that.
    fn is_stalled_leader(&self, node: &Node, core: &Core) -> bool {
        plant!(node.settings, StuckLeaderIsHealthy, return false);
        let stores = |who: Identity| match who == core.identity() {
            true => !is_disk_hung(core),
            false => !node.has_hung_disk(who.node) && !self.is_stalled_follower(node, core, who),
        };
        self.own.lacks_commits() && !core.config().is_quorum(stores)
    }

    /// Whether this node leads, its entries reach no quorum, and the others are one without it.
    /// Its heartbeats would keep them from electing a leader for ever.
    fn is_in_the_way(&self, node: &Node, core: &Core) -> bool {
        // Only this node could send an image, so it must not break that off.
        let needs_image = |who| core.progress(who).is_some_and(|it| it.needs_image);
        let is_reached = |who| !self.is_stalled_follower(node, core, who) || needs_image(who);
        !core.config().is_quorum(is_reached) && core.config().is_quorum(|who| node.is_linked(who))
    }
}

impl Wait {
    fn count(&mut self, node: &Node, core: &Core, peer: Identity, passed_ms: Ticks) {
        let progress = core.progress(peer);
        // A new link or term begins with 0, which says nothing about the peer.
        let held = progress.map(|it| it.held).filter(|held| held.0 > 0).unwrap_or(self.held);
        let is_owed = match progress {
            Some(progress) => progress.held < core.durable(),
            None => core.config().rank_of(peer) > 0,
        };
        let awaits_image = progress.is_some_and(|it| it.needs_image) && node.applier.is_lent();
        if held > self.held || !is_owed || awaits_image {
            *self = Wait { waited_ms: is_owed.then_some(0), ..Wait::default() };
        } else {
            self.led_ms += if core.role() == Role::Leader { passed_ms } else { 0 };
            self.waited_ms = Some(self.waited_ms.map_or(0, |waited_ms| waited_ms + passed_ms));
        }
        self.held = held;
    }
}

impl View<'_> {
    /// For how long this node has waited for the peer without progress, ms; 0 at a follower.
    pub(super) fn stall_of(&self, peer: Identity) -> Ticks {
        self.stalls.of(self.core, peer)
    }

    /// Whether that is so long that the peer counts as failed.
    pub(super) fn is_stalled(&self, peer: Identity) -> bool {
        self.stalls.is_stalled(self.node, self.core, peer)
    }

    /// The same, but only at a leader that has given the peer time to answer.
    pub(super) fn is_stalled_follower(&self, peer: Identity) -> bool {
        self.stalls.is_stalled_follower(self.node, self.core, peer)
    }

    /// For how long the peer has counted as stalled, or this node with the peer as its leader, ms.
    pub(super) fn stalled_with(&self, peer: Identity) -> Option<Ticks> {
        let waited_ms = match self.core.leader() {
            Some(leader) if leader == peer => self.stalls.own.of_follower(self.node, leader)?.1,
            _ if self.is_stalled(peer) => self.stall_of(peer),
            _ => return None,
        };
        waited_ms.checked_sub(limit_ms(self.core))
    }

    /// What this node has waited for so long, without any progress, that it is not ready.
    pub(super) fn own_stall(&self) -> Option<Stall> {
        let leader = self.core.leader()?;
        if !follows(self.core) {
            return self.stalls.is_stalled_leader(self.node, self.core).then_some(Stall::Commits);
        }
        let (stall, waited_ms) = self.stalls.own.of_follower(self.node, leader)?;
        (waited_ms >= limit_ms(self.core)).then_some(stall)
    }
}

impl Replica {
    /// A long message from this peer is not complete, and more of it has arrived or been decoded.
    pub fn note_arriving(&mut self, peer: Identity) {
        if let Some(link) = self.node.links.get_mut(&peer.node).filter(|it| it.identity == peer) {
            link.is_arriving = true;
        }
        if let Stage::Member(member) = &mut self.stage {
            member.note_arriving(peer);
        }
    }

    /// A long message to this peer has yet to leave, because it is being encoded here.
    pub fn note_encoding(&mut self, peer: Identity) {
        if let Stage::Member(member) = &mut self.stage {
            member.note_encoding(&mut self.node, peer);
        }
    }

    /// True if this node is not ready because its requests, entries or commits make no progress.
    pub fn is_stalled(&self) -> bool {
        self.stage.member().is_some_and(|it| it.view(&self.node).own_stall().is_some())
    }

    /// For how long this node has lacked entries that it knows to be committed, at most, ms.
    pub fn lag_ms(&self) -> Ticks {
        plant!(self.node.settings, LagNotCounted, return 0);
        self.stage.member().map_or(0, |member| member.lag_ms(self.node.now))
    }

    /// The connected voters that acknowledge no entries, if this node leads.
    pub fn stalled_followers(&self) -> Vec<NodeId> {
        let Some(view) = self.stage.member().map(|it| it.view(&self.node)) else { return vec![] };
        let linked = self.node.links.values().map(|link| link.identity);
        let voters = linked.filter(|peer| view.core.config().rank_of(*peer) > 0);
        voters.filter(|peer| view.is_stalled_follower(*peer)).map(|peer| peer.node).collect()
    }
}

fn limit_ms(core: &Core) -> Ticks {
    STALL_MS + core.election_time()
}

fn follows(core: &Core) -> bool {
    core.leader().is_some_and(|leader| leader != core.identity())
}
