//! A broken link between a member and the leader: a third node that reaches both takes the lead.
//!
//! ```text
//!   stranded member --Transfer to you--> bridge --Transfer to me--> leader --TimeoutNow--> bridge
//! ```
//!
//! A member is *stranded* if it has reached a quorum and no leader for a while. It asks its peers
//! in turn. A peer that follows a leader then asks for the lead, as an operator would. Nodes of
//! earlier releases ignore the first message and obey the second.
//!
//! A follower that is stalled (`stalls`) asks in the same way. If it is stalled under the next
//! leader too, the fault is its own, and it asks no more. If it is a quorum by itself and has
//! nobody to ask, it asks for the lead.
//!
//! Each change of leader stops commits for a moment, and in some networks no node reaches all
//! others. So these rules keep the lead from going round:
//!
//! * A bridge that reaches all members, and is not slow, acts at once. No member is stranded when
//!   it leads.
//! * Any other bridge lets such a node go first. Unless it reaches all members, it tries only once
//!   with the same set of links.
//! * A slow bridge hands the lead to no faster node for ten minutes, since that would probably
//!   strand a member again.
//! * The pause between two tries of a node doubles, until no member has asked it for a minute.

use std::collections::BTreeSet;

use quorate_consensus::{Identity, Term, Ticks};
use quorate_planted::plant;

use super::super::message::PeerMessage;
use super::super::node::{Ending, Node};
use super::Member;
use crate::slow::SLOW_MS;

/// A member is stranded after this long, ms. Elections and new connections usually take less.
const STRANDED_MS: Ticks = 1_500;

/// The time between two requests of a stranded member, ms.
const ASK_EVERY_MS: Ticks = 500;

/// A bridge must have followed its leader for this long, ms. The stranded member may not have heard
/// of a newer leader yet.
const SETTLED_MS: Ticks = 1_000;

/// The first and the longest pause between two tries, ms.
const PAUSE_MS: Ticks = 5_000;
const PAUSE_MAX_MS: Ticks = 600_000;

/// A bridge forgets its tries when no member has asked it for this long, ms.
const QUIET_MS: Ticks = 60_000;

/// A slow bridge keeps the lead for this long, ms.
const KEPT_MS: Ticks = 600_000;

/// See the module.
#[derive(Debug, Default)]
pub(super) struct Bridge {
    /// For how long this node has reached a quorum and no leader, as of its last look.
    leaderless_ms: Option<Ticks>,
    looked_at: Ticks,
    /// The term in which it last asked for the lead, and when, if it was slow then.
    slow_try: Option<(Term, Ticks)>,
    /// The peer that it asked last, and when.
    asked: Option<(Identity, Ticks)>,
    /// The term in which it knows a leader, and since when.
    led_since: Option<(Term, Ticks)>,
    /// The first leader under which it was stalled, and when it was last stalled under any.
    failed_leader: Option<Identity>,
    stalled_at: Ticks,
    requests: Option<Requests>,
}

/// The requests of stranded members since the last quiet minute.
#[derive(Debug, Default)]
struct Requests {
    first_at: Ticks,
    last_at: Ticks,
    /// No try is made before this time.
    next_try_at: Ticks,
    pause_ms: Ticks,
    /// The members that this node reached at its last try.
    tried_with: BTreeSet<Identity>,
}

impl Member {
    /// Whether this node has reached a quorum and no leader for longer than elections take.
    pub(super) fn is_stranded(&self) -> bool {
        self.bridge.leaderless_ms.is_some_and(|ms| ms >= STRANDED_MS)
    }

    /// Runs after each iteration: a stranded member asks the next of its peers to take the lead.
    pub(super) fn look_for_bridge(&mut self, node: &mut Node) {
        let (now, term, has_leader) = (node.now, self.core.term(), self.core.leader().is_some());
        let bridge = &mut self.bridge;
        let led_since = bridge.led_since.filter(|(led, _)| *led == term);
        bridge.led_since = has_leader.then(|| led_since.unwrap_or((term, now)));
        let is_leaderless = !has_leader && self.core.connected_quorum();
        // A longer gap is a pause of this process, in which it could not have heard of a leader.
        let passed_ms = (now - std::mem::replace(&mut bridge.looked_at, now)).min(ASK_EVERY_MS);
        let leaderless_ms = bridge.leaderless_ms.map_or(0, |ms| ms + passed_ms);
        bridge.leaderless_ms = is_leaderless.then_some(leaderless_ms);
        let is_due = bridge.asked.is_none_or(|(_, at)| now >= at + ASK_EVERY_MS);
        if !is_due || node.ending != Ending::No {
            return;
        }
        let request = if self.is_stranded() {
            self.next_voter(node, None).map(|peer| (peer, peer))
        } else {
            self.leader_that_stalls(node).and_then(|leader| self.way_around(node, leader))
        };
        if let Some((peer, successor)) = request {
            self.bridge.asked = Some((peer, now));
            node.send(peer, PeerMessage::Transfer { to: successor.node });
        }
    }

    /// The linked voter whose turn it is to be asked.
    fn next_voter(&self, node: &Node, except: Option<Identity>) -> Option<Identity> {
        let mut voters = self.linked_members(node);
        voters.retain(|peer| Some(*peer) != except && self.core.config().rank_of(*peer) > 0);
        let next = voters.iter().find(|it| self.bridge.asked.is_none_or(|(last, _)| **it > last));
        next.or(voters.first()).copied()
    }

    /// The leader, if this follower is stalled and another leader may help.
    fn leader_that_stalls(&self, node: &Node) -> Option<Identity> {
        let leader = self.core.leader().filter(|_| !self.is_leading())?;
        self.view(node).own_stall()?;
        plant!(node.settings, StalledNodeKeepsLeader, return None);
        // A new leader would have to begin an image again.
        let is_catching_up = !self.has_arrived() || self.transfers.is_receiving();
        (self.has_settled_leader(node) && !is_catching_up).then_some(leader)
    }

    /// The peer that a stalled follower asks, and the node that should lead instead of `failed`.
    fn way_around(&mut self, node: &Node, failed: Identity) -> Option<(Identity, Identity)> {
        let bridge = &mut self.bridge;
        bridge.failed_leader.take_if(|_| node.now >= bridge.stalled_at + QUIET_MS);
        bridge.stalled_at = node.now;
        if *bridge.failed_leader.get_or_insert(failed) != failed {
            return None;
        }
        let own = node.identity();
        match self.next_voter(node, Some(failed)) {
            Some(peer) => Some((peer, peer)),
            None => self.core.config().is_quorum(|who| who == own).then_some((failed, own)),
        }
    }

    /// A stranded member asks this node to take the lead.
    pub(super) fn asked_to_lead(&mut self, node: &mut Node, from: Identity) {
        let (now, own, config) = (node.now, node.identity(), self.core.config());
        let leader = self.core.leader().filter(|leader| ![own, from].contains(leader));
        let Some(leader) = leader.filter(|_| config.contains(from)) else { return };
        let (members, reached) = (config.identities().len(), self.linked_members(node));
        let is_fit = self.is_fit_to_lead(node);
        let recent = self.bridge.requests.take().filter(|it| now < it.last_at + QUIET_MS);
        let first = || Requests { first_at: now, ..Requests::default() };
        let requests = self.bridge.requests.insert(recent.unwrap_or_else(first));
        requests.last_at = now;
        // By then the stranded member has asked every peer twice.
        let has_waited = now >= requests.first_at + 2 * ASK_EVERY_MS * members as Ticks;
        let reaches_all = reached.len() + 1 == members;
        let is_slow = node.slowness.delay_ms() >= SLOW_MS;
        let is_its_turn = has_waited || reaches_all && !is_slow;
        let may_help = is_its_turn && (reaches_all || reached != requests.tried_with);
        if is_fit && may_help && now >= requests.next_try_at {
            requests.pause_ms = (2 * requests.pause_ms).clamp(PAUSE_MS, PAUSE_MAX_MS);
            (requests.next_try_at, requests.tried_with) = (now + requests.pause_ms, reached);
            self.bridge.slow_try = is_slow.then_some((self.core.term(), now));
            node.send(leader, PeerMessage::Transfer { to: own.node });
        }
    }

    /// Whether this node was slow already when it asked for its present term, not long ago.
    pub(super) fn is_slow_bridge(&self, node: &Node) -> bool {
        let Some((asked_in, asked_at)) = self.bridge.slow_try else { return false };
        self.core.term().0 == asked_in.0 + 1 && node.now < asked_at + KEPT_MS
    }

    fn has_settled_leader(&self, node: &Node) -> bool {
        let is_settled = |(term, since)| term == self.core.term() && node.now >= since + SETTLED_MS;
        self.bridge.led_since.is_some_and(is_settled)
    }

    fn is_fit_to_lead(&self, node: &Node) -> bool {
        self.has_settled_leader(node)
            && self.core.may_campaign()
            && !self.core.is_reserve(node.identity())
            && self.may_commit(node)
            && self.view(node).is_current()
            && node.disk_trouble.is_none()
            && node.ending == Ending::No
    }

    fn linked_members(&self, node: &Node) -> BTreeSet<Identity> {
        self.core.config().identities().into_iter().filter(|who| node.is_linked(*who)).collect()
    }
}
