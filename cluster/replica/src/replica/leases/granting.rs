//! The leader's side: it logs grants, renews leases, logs the end of those that have run out, and
//! tells the other nodes how far all holders have applied the log.
//!
//! A new leader does not know when its predecessors last renewed a lease. But each renewal needed a
//! quorum's answers, so none began after the new leader's election, nor after the last moment at
//! which some member of any quorum followed an earlier leader. The followers report that moment,
//! so the time of the election counts towards the wait.
//!
//! A holder that keeps commits waiting loses its lease (`delays`). Long work counts against nobody.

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
use super::delays::{Delays, ROUND_TRIP_MAX_MS};
use super::{Effect, Leases};
use crate::logging::{debug, warn};

/// A holder is late if it applies a commit this much after the leader, ms, beside twice the time
/// of a commit. Busy machines cause shorter delays.
const LATE_MS: Ticks = 20;

/// The leader's log, as far as it decides which items about leases may be added.
pub(crate) struct LogState {
    /// The log index of the newest item.
    pub(crate) last: Index,
    /// An item may follow it now.
    pub(crate) is_open: bool,
    /// A quorum can store a grant without the reserves of its disks.
    pub(crate) has_room: bool,
    /// The leader certifies or applies a large item.
    pub(crate) has_long_work: bool,
}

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
    /// A lack of disk space did.
    lacked_room: bool,
    /// The log index of this leader's newest grant or end.
    logged: Index,
    /// The newest log index that may belong to long work.
    long_work: Index,
    /// A holder is late if it applies a commit this much after the leader.
    late_ms: Ticks,
}

#[derive(Debug, Default)]
struct Grant {
    renewed_at: Option<Ticks>,
    /// When its end was last logged. It is never renewed after that.
    ended_at: Option<Ticks>,
    /// The question that renewed it last.
    question: Option<u64>,
    /// There was long work, and the holder has not been renewed beyond it.
    is_excused: bool,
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
    delays: Delays,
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

    /// A node says how far it has applied, which may answer a probe.
    pub(super) fn hear_applied(&mut self, from: Identity, applied: Index, now: Ticks) {
        let peer = self.peers.get_mut(&from.node).filter(|peer| peer.holder.identity == from);
        let Some(peer) = peer else { return };
        if peer.delays.end_probe(applied, self.late_ms, now) {
            self.requests.insert(peer.holder);
        } else if peer.delays.take_warning() {
            warn_of_distance(from.node);
        }
    }

    pub(super) fn link_broke(&mut self, peer: Identity) {
        self.peers.get_mut(&peer.node).into_iter().for_each(|it| it.delays.forget_probe());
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

    fn delays_of(&mut self, holder: Holder) -> Option<&mut Delays> {
        let peer = self.peers.get_mut(&holder.identity.node)?;
        (peer.holder == holder).then_some(&mut peer.delays)
    }

    /// True if the holder acknowledges nothing, whatever it may still ask for.
    fn is_stalled(&self, view: &View<'_>, holder: Holder) -> bool {
        view.stall_of(holder.identity) > ROUND_TRIP_MAX_MS + self.late_ms
    }

    /// True if the grant's end is to be logged now. Bars a holder that has kept commits waiting.
    fn ends(&mut self, node: &Node, (index, holder): (Index, Holder), is_released: bool) -> bool {
        let is_due = self.end_at(index) <= node.now;
        let lags =
            holder != node.holder() && self.applied_by(node, holder) < node.applier.applied();
        let grant = self.grants.entry(index).or_default();
        let is_first = grant.ended_at.is_none();
        if !(is_due || is_released && is_first) {
            return false;
        }
        grant.ended_at = Some(node.now);
        if is_first && (grant.is_slow || lags && !is_released && !grant.is_excused) {
            warn_of_end(holder, grant.is_slow);
            self.delays_of(holder).into_iter().for_each(|delays| delays.bar(node.now));
        }
        true
    }

    /// True if the process is to get its grant now. It may have to answer a probe first.
    fn admits(&mut self, view: &View<'_>, holder: Holder, out: &mut Vec<Effect>) -> bool {
        let node = view.node;
        if holder.identity == node.identity() {
            return true;
        }
        let is_stalled = self.is_stalled(view, holder);
        let delays = &mut self.peer(holder).delays;
        if is_stalled || delays.is_barred(node.now) {
            return false;
        }
        if delays.take_quick_probe(node.now) {
            delays.forget_lag();
            return true;
        }
        let index = node.applier.applied();
        if delays.begin_probe(index, node.now) {
            out.push(Effect::Probe(holder.identity, index));
        }
        false
    }

    /// Says once why requests are refused.
    fn note_obstacles(&mut self, older: Option<NodeId>, has_room: bool) {
        if std::mem::replace(&mut self.older, older) != older {
            older.into_iter().for_each(warn_of_older);
        }
        if !std::mem::replace(&mut self.lacked_room, !has_room) && !has_room {
            warn!(
                "current reads need a round trip, because too few nodes have disk space to log a \
                 read lease. Free some space or enlarge their disks"
            );
        }
    }
}

impl Peer {
    fn new(holder: Holder) -> Self {
        let (applied, told) = (Index(0), Index(0));
        Self { holder, applied, waits_for: None, told, delays: Delays::default() }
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
            lacked_room: false,
            logged: Index(0),
            long_work: Index(0),
            late_ms: LATE_MS,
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
    pub(crate) fn renew(
        &mut self,
        view: &View<'_>,
        holder: Holder,
        question: u64,
    ) -> Option<Index> {
        let View { node, core, .. } = *view;
        // An entry of an earlier term that is not applied yet may end the grant.
        let knows_log = view.applied_term == core.term();
        let index = self.holders.grant_of(holder)?;
        if !knows_log || view.node_without_leases().is_some() {
            return None;
        }
        let granting = self.granting.as_mut().filter(|it| !it.is_stalled(view, holder))?;
        let is_past_work = granting.applied_by(node, holder) >= granting.long_work;
        let grant = granting.grants.entry(index).or_default();
        // A holder that repeats its question has not heard the answer, and may hear nothing.
        if grant.ended_at.is_some() || grant.is_slow || grant.question == Some(question) {
            return None;
        }
        grant.question = Some(question);
        grant.is_excused &= !is_past_work;
        grant.renewed_at = Some(node.now);
        plant!(node.settings, RenewalNotNoted, grant.renewed_at = None);
        self.followed.note(core.term(), node.now);
        Some(index)
    }

    /// The grants and ends that are due, which the leader must log now.
    pub(crate) fn items_to_log(
        &mut self,
        view: &View<'_>,
        log: &LogState,
        out: &mut Vec<Effect>,
    ) -> Vec<Item<'static>> {
        let (node, older) = (view.node, view.node_without_leases());
        let mut items = Vec::new();
        let Some(granting) = &mut self.granting else {
            return items;
        };
        if log.has_long_work {
            granting.long_work = log.last.next(); // an item that is being certified comes next
            for (index, _) in self.holders.iter() {
                granting.grants.entry(index).or_default().is_excused = true;
            }
        }
        let mut requests = std::mem::take(&mut granting.requests); // they are repeated
        if !requests.is_empty() {
            granting.note_obstacles(older, log.has_room);
        }
        // While the disks store nothing, repeated items would pile up in the log.
        if !log.is_open || granting.logged.min(log.last) > node.applier.applied() {
            return items;
        }
        for (index, holder) in self.holders.iter() {
            requests.remove(&holder);
            if granting.ends(node, (index, holder), self.released.contains(&index)) {
                items.push(Item::LeaseEnded(index));
            }
        }
        let may_grant = older.is_none() && !view.is_disputed && log.has_room;
        for holder in requests.into_iter().filter(|_| may_grant) {
            if granting.admits(view, holder, out) {
                debug!(node = holder.identity.node.0, "granting a read lease");
                items.push(Item::LeaseGranted(holder));
            }
        }
        granting.logged =
            if items.is_empty() { Index(0) } else { Index(log.last.0 + items.len() as u64) };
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
        granting.late_ms = late_ms;
        let own = node.applier.applied();
        let mut covered = if self.may_have_unknown(node.now) { Index(0) } else { own };
        for (index, holder) in self.others(node) {
            let applied = granting.applied_by(node, holder);
            covered = covered.min(applied);
            let is_excused = granting.grants.get(&index).is_some_and(|grant| grant.is_excused);
            let Some(delays) = granting.delays_of(holder) else { continue };
            if is_excused {
                delays.forget_lag();
            } else if delays.time_lag((own, applied), late_ms, node.now)
                && !std::mem::replace(&mut granting.grants.entry(index).or_default().is_slow, true)
            {
                // If the holder hears that, commits need not wait until its lease has run out.
                out.push(Effect::Send(holder.identity, LeaseMessage::Released { grant: index }));
            }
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

fn warn_of_distance(node: NodeId) {
    warn!(
        node = node.0,
        "a node gets no read lease, because it follows the leader too slowly, so its current reads \
         need a round trip. Check its load and its network, or set read_leases to false on it"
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
