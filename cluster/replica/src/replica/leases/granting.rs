//! The leader's side: it logs grants, renews leases, logs the end of those that have run out, and
//! tells the other nodes how far all holders have applied the log.
//!
//! A new leader does not know when its predecessors last renewed a lease. But each renewal needed a
//! quorum's answers, so none began after the new leader's election, nor after the last moment at
//! which some member of any quorum followed an earlier leader. The followers report that moment,
//! so the time of the election counts towards the wait.
//!
//! A holder that keeps commits waiting is not renewed, and gets no lease for a time that doubles.
//! That only affects speed: its readers ask the leader instead.

use std::collections::{BTreeMap, BTreeSet};

use quorate_consensus::{Config, Identity, NodeId, Term, Ticks};
use quorate_engine::Index;
use quorate_planted::plant;

use super::super::api::NEVER;
use super::super::holders::{Holder, Holders, LEASE_WAIT_MS};
use super::super::message::LeaseMessage;
use super::super::node::Node;
use super::super::view::View;
use super::super::window::Item;
use super::{Effect, Leases};
use crate::logging::{debug, warn};

/// A holder is late if it applies a commit this much after the leader, ms, beside twice the time
/// of a commit. Busy machines cause shorter delays.
const LATE_MS: Ticks = 20;

/// One delay counts as this long at most, so that a single pause of either node is forgiven.
const DELAY_MAX_MS: Ticks = 150;

/// A holder is slow once its delays add up to this.
const SLOW_MS: Ticks = 250;

/// One millisecond of delay is forgiven for this many that pass.
const FORGIVEN_EVERY_MS: Ticks = 20;

/// The first and the longest time for which a holder that was slow or silent gets no lease, ms.
const BAR_MIN_MS: Ticks = 500;
const BAR_MAX_MS: Ticks = 32_000;

/// The state of one term. Bounded by the number of nodes.
#[derive(Debug)]
pub(super) struct Granting {
    term: Term,
    /// The configuration that elected this leader.
    config: Config,
    /// When each member last followed an earlier leader.
    followed: BTreeMap<Identity, Ticks>,
    /// No renewal by an earlier leader began after this.
    inherited_at: Ticks,
    grants: BTreeMap<Index, Grant>,
    peers: BTreeMap<NodeId, Peer>,
    /// The processes that have asked for a lease in this iteration, and have none.
    requests: BTreeSet<Holder>,
    /// The node that kept the last request from being granted.
    older: Option<NodeId>,
}

#[derive(Debug, Default)]
struct Grant {
    renewed_at: Option<Ticks>,
    /// When its end was last logged. It is never renewed after that.
    ended_at: Option<Ticks>,
    /// A log index that the leader has applied and the holder has not, and since when.
    lag: Option<(Index, Ticks)>,
    /// The delays that are not forgiven, as of `counted_at`.
    delays_ms: Ticks,
    counted_at: Ticks,
    is_slow: bool,
}

/// The newest process of a node.
#[derive(Debug)]
struct Peer {
    holder: Holder,
    applied: Index,
    /// Its answers wait for this log index.
    waits_for: Option<Index>,
    /// How far it was told that all is covered.
    told: Index,
    /// It gets no new grant before this.
    barred_until: Ticks,
    bar_ms: Ticks,
}

impl Granting {
    pub(super) fn is_idle(&self) -> bool {
        self.requests.is_empty() && self.peers.values().all(|peer| peer.waits_for.is_none())
    }

    /// A grant of this leader is applied.
    pub(super) fn begin(&mut self, grant: Index, now: Ticks) {
        self.grants.entry(grant).or_default().renewed_at = Some(now);
    }

    pub(super) fn keep_only(&mut self, holders: &Holders) {
        self.grants.retain(|grant, _| holders.get(*grant).is_some());
    }

    pub(super) fn hear(&mut self, holder: Holder, applied: Index, is_waiting: bool) {
        let peer = self.peer(holder);
        if is_waiting {
            if applied <= peer.applied {
                peer.told = Index(0); // it repeats itself, so the answer may have been lost
            }
            peer.waits_for = peer.waits_for.max(Some(applied));
        }
        peer.applied = peer.applied.max(applied);
    }

    pub(super) fn note_followed(&mut self, member: Identity, term: Term, at: Ticks) {
        if term != self.term || !self.config.contains(member) {
            return;
        }
        self.followed.insert(member, at);
        let is_bound = |bound: &Ticks| {
            self.config.is_quorum(|who| self.followed.get(&who).is_some_and(|at| at <= bound))
        };
        let bounds = self.followed.values().copied().filter(is_bound);
        self.inherited_at = bounds.fold(self.inherited_at, Ticks::min);
    }

    pub(super) fn next_end(&self, holders: &Holders) -> Ticks {
        holders.iter().map(|(grant, _)| self.end_at(grant)).min().unwrap_or(NEVER)
    }

    /// When the end of a grant is to be logged: once it has run out, and again if that was lost.
    fn end_at(&self, grant: Index) -> Ticks {
        let known = self.grants.get(&grant).and_then(|it| it.ended_at.or(it.renewed_at));
        known.unwrap_or(self.inherited_at) + LEASE_WAIT_MS
    }

    fn peer(&mut self, holder: Holder) -> &mut Peer {
        let peer = self.peers.entry(holder.identity.node).or_insert_with(|| Peer::new(holder));
        if peer.holder != holder {
            *peer = Peer::new(holder);
        }
        peer
    }

    fn applied_by(&self, _node: &Node, holder: Holder) -> Index {
        let peer = self.peers.get(&holder.identity.node);
        plant!(_node.settings, RestartedHolderCounts, {
            return peer.map_or(Index(0), |peer| peer.applied);
        });
        peer.filter(|peer| peer.holder == holder).map_or(Index(0), |peer| peer.applied)
    }
}

impl Peer {
    fn new(holder: Holder) -> Self {
        let (applied, told) = (Index(0), Index(0));
        Self { holder, applied, waits_for: None, told, barred_until: 0, bar_ms: 0 }
    }

    fn bar(&mut self, now: Ticks) {
        let is_repeated = now < self.barred_until + 2 * BAR_MAX_MS;
        let doubled = if is_repeated { 2 * self.bar_ms } else { 0 };
        self.bar_ms = doubled.clamp(BAR_MIN_MS, BAR_MAX_MS);
        self.barred_until = now + self.bar_ms;
    }
}

impl Grant {
    /// Times how long the holder takes to follow the leader, for one commit at a time.
    fn time_lag(&mut self, own: Index, holders: Index, late_ms: Ticks, now: Ticks) {
        if let Some((_, since)) = self.lag.take_if(|(index, _)| *index <= holders)
            && now - since > late_ms
        {
            let forgiven = (now - self.counted_at) / FORGIVEN_EVERY_MS;
            let delay = (now - since).min(DELAY_MAX_MS);
            self.delays_ms = self.delays_ms.saturating_sub(forgiven) + delay;
            self.counted_at = now;
            self.is_slow |= self.delays_ms >= SLOW_MS;
        }
        if self.lag.is_none() && holders < own {
            self.lag = Some((own, now));
        }
    }
}

impl Leases {
    /// This node begins or stops to lead.
    pub(crate) fn role_changed(&mut self, view: &View<'_>) {
        let View { node, core, .. } = *view;
        let term = core.term();
        if !view.is_leading() {
            self.granting = None;
            return;
        }
        if self.granting.as_ref().is_some_and(|granting| granting.term == term) {
            return;
        }
        let inherited_at = node.now;
        plant!(node.settings, NewLeaderIgnoresLeases, inherited_at = 0);
        let granting = self.granting.insert(Granting {
            term,
            config: core.config().clone(),
            followed: BTreeMap::new(),
            inherited_at,
            grants: BTreeMap::new(),
            peers: BTreeMap::new(),
            requests: BTreeSet::new(),
            older: None,
        });
        granting.note_followed(node.identity(), term, self.followed.before(term));
        self.followed.note(term, node.now);
    }

    /// A question asks for a lease. Its process gets a grant unless it has one.
    pub(crate) fn asked(&mut self, holder: Holder) {
        if let Some(granting) = &mut self.granting
            && self.holders.grant_of(holder).is_none()
        {
            granting.requests.insert(holder);
        }
    }

    /// A quorum has confirmed the question of a holder. Returns its grant, if that is renewed.
    pub(crate) fn renew(&mut self, view: &View<'_>, holder: Holder) -> Option<Index> {
        let View { node, core, .. } = *view;
        // An entry of an earlier term that is not applied yet may end the grant.
        let knows_log = view.applied_term == core.term();
        let index = self.holders.grant_of(holder)?;
        if !knows_log || view.node_without_leases().is_some() {
            return None;
        }
        let grant = self.granting.as_mut()?.grants.entry(index).or_default();
        if grant.ended_at.is_some() || grant.is_slow {
            return None;
        }
        grant.renewed_at = Some(node.now);
        plant!(node.settings, RenewalNotNoted, grant.renewed_at = None);
        self.followed.note(core.term(), node.now);
        Some(index)
    }

    /// The grants and ends that are due, which the leader must log now.
    pub(crate) fn items_to_log(&mut self, view: &View<'_>, may_log: bool) -> Vec<Item<'static>> {
        let node = view.node;
        let mut items = Vec::new();
        let older = view.node_without_leases();
        let may_grant = older.is_none() && !view.is_disputed;
        let Some(granting) = &mut self.granting else {
            return items;
        };
        let requests = std::mem::take(&mut granting.requests); // they are repeated
        if !requests.is_empty() && std::mem::replace(&mut granting.older, older) != older {
            older.into_iter().for_each(warn_of_older);
        }
        if !may_log {
            return items;
        }
        for (index, holder) in self.holders.iter() {
            let is_released = self.released.contains(&index);
            let is_due = granting.end_at(index) <= node.now;
            let grant = granting.grants.entry(index).or_default();
            let is_first = grant.ended_at.is_none();
            if !(is_due || is_released && is_first) {
                continue;
            }
            grant.ended_at = Some(node.now);
            if is_first && !is_released {
                warn_of_end(holder, grant.is_slow);
                let peer = granting.peers.get_mut(&holder.identity.node);
                peer.filter(|peer| peer.holder == holder)
                    .into_iter()
                    .for_each(|it| it.bar(node.now));
            }
            items.push(Item::LeaseEnded(index));
        }
        for holder in requests.into_iter().filter(|_| may_grant) {
            let peer = granting.peer(holder);
            if peer.barred_until <= node.now {
                peer.barred_until = node.now + LEASE_WAIT_MS; // the grant is on its way
                debug!(node = holder.identity.node.0, "granting a read lease");
                items.push(Item::LeaseGranted(holder));
            }
        }
        items
    }

    /// Works out how far all holders have applied the log, and tells the nodes that wait for that.
    pub(super) fn cover_for_all(
        &mut self,
        node: &Node,
        commit_ms: Option<Ticks>,
        out: &mut Vec<Effect>,
    ) {
        let (Some(mut granting), Some(commit_ms)) = (self.granting.take(), commit_ms) else {
            return;
        };
        let late_ms = LATE_MS + 2 * commit_ms;
        let own = node.applier.applied();
        let mut covered = if self.may_have_unknown(node.now) { Index(0) } else { own };
        for (index, holder) in self.others(node) {
            let applied = granting.applied_by(node, holder);
            covered = covered.min(applied);
            granting.grants.entry(index).or_default().time_lag(own, applied, late_ms, node.now);
        }
        let covered = covered.max(self.covered);
        self.covered = covered;
        for peer in granting.peers.values_mut() {
            if peer.waits_for.is_some() && peer.told < covered {
                peer.told = covered;
                let word = LeaseMessage::Covered { index: covered };
                out.push(Effect::Send(peer.holder.identity, word));
            }
            peer.waits_for.take_if(|index| *index <= covered);
        }
        self.granting = Some(granting);
    }
}

fn warn_of_older(node: NodeId) {
    warn!(
        node = node.0,
        "current reads need a round trip, because a node runs an older release or has not \
         connected yet. Start or upgrade that node"
    );
}

fn warn_of_end(holder: Holder, is_slow: bool) {
    let node = holder.identity.node.0;
    if is_slow {
        warn!(
            node,
            "revoked the read lease of a node that delayed commits, so its current reads now need \
             a round trip. Check its load and its network"
        );
    } else {
        warn!(node, "a node's read lease expired, which delayed commits by up to 400 ms");
    }
}
