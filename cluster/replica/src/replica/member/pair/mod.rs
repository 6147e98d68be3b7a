//! A pair with an arbiter: when this node claims, and how the two register. The consensus core says
//! whether a claim is safe, so the times here decide only how soon a failure is survived.
//!
//! * A node **claims** when its peer is gone, silent or unable to store. Meanwhile its requests
//!   wait, as during an election.
//! * Each node tells the other which register it has read. The leader **registers** the pair, by
//!   logging a new generation, when both name the same register and the configuration does not, or
//!   when a win was left unused. When both have no arbiter, it logs that.
//! * The peer returns like any learner (`admission`).
//! * A node that is alone is **held** after a restart until it knows that the other node has not
//!   taken over meanwhile (`hold`).
//!
//! Read leases need no rule of their own. The winner has every grant in its log, and every renewal
//! needed its answer, so it waits them out as any new leader does.

mod hold;
mod status;

use quorate_consensus::{Identity, Input as CoreInput, Ticks};

use super::super::api::NEVER;
use super::super::message::{PairReport, PeerMessage};
use super::super::node::{Ending, Node};
use super::super::register::{Found, Record};
use super::{Member, ROUND_MS};
use crate::logging::info;
use crate::rights::AUDIT;
use hold::Hold;
use status::Shown;

/// How long a node that has just started waits for its peer, ms.
const START_MS: Ticks = 1_000;

/// How long two nodes that hear each other may fail to elect a leader, beyond one election, ms.
const LEADERLESS_MS: Ticks = 2_000;

/// How much later a node without a program claims than a peer that has one, ms.
const RESERVE_MS: Ticks = 100;

/// How often a pair with a leader is looked at, and how often its nodes repeat their reports, ms.
const LOOK_MS: Ticks = 200;
const REPORT_MS: Ticks = 1_000;

/// See the module.
#[derive(Debug, Default)]
pub(super) struct Pairing {
    started_at: Ticks,
    looked_at: Ticks,
    was_paired: bool,
    leaderless_since: Option<Ticks>,
    /// The peer whose link broke last, and when.
    broke: Option<(Identity, Ticks)>,
    hold: Option<Hold>,
    shown: Shown,
}

/// What a link has carried about the pair.
#[derive(Debug, Default)]
pub(in super::super) struct Exchanged {
    /// When a report or a message of consensus came last.
    heard_at: Ticks,
    heard: Option<PairReport>,
    told: Option<(PairReport, Ticks)>,
}

impl Exchanged {
    pub(in super::super) fn new(now: Ticks) -> Self {
        Self { heard_at: now, ..Self::default() }
    }
}

impl Pairing {
    pub(super) fn new(now: Ticks) -> Self {
        Self { started_at: now, ..Self::default() }
    }

    pub(super) fn link_broke(&mut self, peer: Identity, now: Ticks) {
        self.broke = Some((peer, now));
    }

    pub(super) fn is_held(&self) -> bool {
        self.hold.is_some()
    }
}

impl Member {
    /// Whether this node or its configuration has an arbiter.
    fn is_paired(&self, node: &Node) -> bool {
        node.register.is_set || self.core.config().arbiter.is_some()
    }

    /// Runs at the end of each turn.
    pub(super) fn attend_pair(&mut self, node: &mut Node) {
        if !self.is_paired(node) {
            return self.end_pairing(node);
        }
        let now = node.now;
        self.pairing.was_paired = true;
        self.pairing.looked_at = now;
        let since = self.pairing.leaderless_since.or(Some(now));
        self.pairing.leaderless_since = since.filter(|_| self.core.leader().is_none());
        node.register.note_lateness(now);
        self.look_at_hold(node);
        let claims = self.may_go_alone(node) && !node.awaits_verdict && self.misses_peer(node);
        match node.register.own().map(|record| record.round) {
            Some(record) if claims && self.core.has_won(&record) => {
                self.drive(node, CoreInput::Won { record });
            }
            _ => self.register_pair(node),
        }
        if node.register.is_idle(now) {
            let new = self.next_record(node, claims);
            if new.is_some() || self.wants_to_read(node, claims) {
                node.ask_arbiter(self.genesis.cluster_id, new);
            }
        }
        self.report_to_peer(node);
        self.show_pair(node);
    }

    /// The peers must not go on believing this node's last report.
    fn end_pairing(&mut self, node: &mut Node) {
        if std::mem::take(&mut self.pairing.was_paired) {
            info!(
                target: AUDIT,
                node = node.identity().node.0,
                "this node no longer uses an arbiter"
            );
            node.broadcast(&PeerMessage::Pair(PairReport::default()));
            self.pairing.shown = Shown::default();
            self.pairing.leaderless_since = None;
        }
    }

    pub(super) fn pair_deadline(&self, node: &Node) -> Ticks {
        if !self.is_paired(node) {
            return NEVER;
        }
        let is_calm = self.core.leader().is_some() && !node.register.is_overruling();
        self.pairing.looked_at + if is_calm { LOOK_MS } else { ROUND_MS }
    }

    /// Notes a sign of life, and the report if it is one.
    pub(super) fn hear_peer(node: &mut Node, from: Identity, report: Option<PairReport>) {
        if let Some(link) = node.links.get_mut(&from.node) {
            link.pair.heard_at = node.now;
            link.pair.heard = report.or(link.pair.heard);
        }
    }

    /// Whether this node has a quorum, given that it is or is not `connected` to one. Without its
    /// peer it has one only while it expects to win.
    pub(super) fn has_quorum_as_pair(&self, node: &Node, connected: bool) -> bool {
        if !node.register.is_set {
            return connected;
        }
        if connected && !self.has_silent_peer(node) {
            return !self.pairing.is_held();
        }
        self.core.is_going_alone() || self.could_go_alone(node)
    }

    /// The link of a peer that has fallen silent stays up for seconds.
    fn has_silent_peer(&self, node: &Node) -> bool {
        let heard_at = self.peer().and_then(|peer| heard_at(node, peer));
        self.core.leader().is_none()
            && self.core.config().arbiter.is_some()
            && heard_at.is_some_and(|at| node.now >= at + node.settings.core.election_timeout)
    }

    /// Whether the pair commits only without this peer: its disk stores nothing, or is full while
    /// this node's has room.
    pub(super) fn is_stuck_peer(&self, node: &Node, peer: Identity) -> bool {
        let is_full = |id| node.disk_reserves().any(|(full, _)| full == id);
        let lacks_room = || is_full(peer.node) && !is_full(node.identity().node);
        self.core.config().arbiter.is_some()
            && report_of(node, peer).is_some_and(|report| report.is_stuck || lacks_room())
    }

    /// The other voter, also in a change that gives or takes its rank.
    fn peer(&self) -> Option<Identity> {
        let config = self.core.config();
        let members = config.current.iter().chain(config.next.iter().flatten());
        let mut voters = members.filter(|member| member.rank > 0).map(|member| member.identity);
        voters.find(|voter| *voter != self.core.identity())
    }

    /// The peer, if the register shows that it went on alone and this node follows nobody.
    fn winner_elsewhere(&self, node: &Node) -> Option<Identity> {
        let found = node.register.own().filter(|_| self.core.leader().is_none())?.round;
        let logged = self.core.committed_config().1.arbitration();
        let is_news = logged.is_some_and(|logged| {
            logged.register == found.register && logged.generation <= found.generation
        });
        found.winner.filter(|winner| is_news && *winner != node.identity())
    }

    /// Whether this node is in a state to serve by itself, if the arbiter lets it.
    fn may_go_alone(&self, node: &Node) -> bool {
        let is_ending = match node.ending {
            Ending::No => false,
            // After an orderly stop either node shall be able to start the pair.
            Ending::Stop { .. } => self.farewell.is_complete(),
            Ending::Detach { .. } => true,
        };
        !is_ending
            && !self.is_stuck(node)
            && !self.digests.is_disputed()
            && !node.register.is_overruling()
    }

    /// Whether a claim would win, by the last answer of the arbiter.
    pub(super) fn could_go_alone(&self, node: &Node) -> bool {
        let Some(Record { round, .. }) = node.register.own() else { return false };
        let is_free = || self.core.swap_for(round, true).is_some_and(|new| new.winner.is_some());
        let is_writable = node.register.failure.is_none();
        self.may_go_alone(node) && (self.core.has_won(round) || is_writable && is_free())
    }

    fn is_stuck(&self, node: &Node) -> bool {
        let own = node.identity().node;
        self.core.is_disk_overdue() || node.disk_troubles().any(|(ill, _)| ill == own)
    }

    /// Whether the pair has been without its other node for long enough to claim.
    fn misses_peer(&self, node: &Node) -> bool {
        let Some(peer) = self.peer() else { return false };
        if self.is_stuck_peer(node, peer) {
            return true;
        }
        if self.core.leader().is_some() {
            return false;
        }
        // The peer cannot claim any more, and being heard does not show that it hears this node.
        if node.register.own().is_some_and(|record| self.core.has_won(&record.round)) {
            return true;
        }
        let Pairing { started_at, leaderless_since, broke, .. } = self.pairing;
        let election = self.core.election_time();
        let missed_at = match (heard_at(node, peer), broke) {
            (Some(heard_at), _) => {
                let in_vain_at = leaderless_since.unwrap_or(node.now) + LEADERLESS_MS;
                // Reports wait for no disk, so a slow one prolongs only the time for an election.
                (heard_at + node.settings.core.election_timeout).min(in_vain_at + election)
            }
            // A link that merely broke is back within a heartbeat.
            (None, Some((who, at))) if who == peer => at + node.settings.core.heartbeat_interval,
            (None, _) => started_at + START_MS,
        };
        let is_reserve = node.level(peer.node) > node.level(node.identity().node);
        node.now >= missed_at + if is_reserve { RESERVE_MS } else { 0 }
    }

    /// The peer's report, if this node leads a pair in which both nodes work. A new generation
    /// cannot be claimed before it is committed, so none is logged beside a peer that is failing.
    fn working_peer(&self, node: &Node) -> Option<PairReport> {
        self.core.config().pair().filter(|_| self.core.has_committed_in_term())?;
        let peer = self.peer()?;
        let answered_at = self.core.progress(peer)?.last_heard;
        let answers = node.now <= answered_at + 2 * node.settings.core.heartbeat_interval;
        report_of(node, peer).filter(|report| answers && !report.is_stuck && !self.is_stuck(node))
    }

    /// The leader brings the configuration's arbiter into line with that of both nodes.
    fn register_pair(&mut self, node: &mut Node) {
        if !self.core.has_committed_in_term() || self.core.pending_config() {
            return;
        }
        if let Some(register) = self.wanted_register(node) {
            self.drive(node, CoreInput::ProposeArbiter { register: register.into() });
        }
    }

    fn wanted_register(&self, node: &Node) -> Option<Wanted> {
        let config = self.core.config();
        let logged = config.arbitration();
        if config.sole_voter().is_some() {
            let awaits_peer = node.roster.iter().filter(|(_, listed)| listed.rank > 0).count() > 1;
            return (logged.is_some() && !awaits_peer).then_some(Wanted::NoArbiter);
        }
        let peer = self.working_peer(node)?;
        if !node.register.is_set && !peer.is_set {
            return logged.map(|_| Wanted::NoArbiter);
        }
        let found = node.register.own()?.round;
        let is_due = match logged {
            Some(logged) if logged.register == found.register => {
                logged.generation == found.generation && found.winner.is_some()
            }
            Some(_) => true,
            // An older release cannot read such a configuration.
            None => self.node_without_leases(node).is_none(),
        };
        (is_due && peer.register == Some(found.register)).then_some(Wanted::Of(found.register))
    }

    /// What to swap into the register, if anything.
    fn next_record(&self, node: &Node, claims: bool) -> Option<Record> {
        let register = &node.register;
        let fresh = Record::new(self.genesis.cluster_id, node.epoch, register.fresh_identity());
        let config = self.core.config();
        // While both voters work, no record can be ahead of their log, unless that was restored.
        let is_whole = || self.working_peer(node).is_some();
        let record = match register.found {
            Found::Unknown => return None,
            Found::Void => return Some(fresh),
            _ if register.is_overruling() => return None,
            Found::Later(_) => return is_whole().then_some(fresh),
            Found::Own(record) => record,
        };
        if let Some(round) = self.core.swap_for(&record.round, claims) {
            let now_s = register.unix_ms(node.now).and_then(|ms| u32::try_from(ms / 1000).ok());
            let since_unix_s = round.winner.and(now_s);
            return Some(Record { round, since_unix_s, is_asked: false, ..record });
        }
        let is_alone = config.sole_voter() == Some(node.identity());
        if record.is_asked && (is_alone || self.core.has_committed_in_term()) {
            return Some(Record { is_asked: false, ..record });
        }
        let is_ahead = config.arbitration().is_some_and(|logged| {
            logged.register == record.round.register && logged.generation < record.round.generation
        });
        if is_ahead && is_whole() {
            return Some(fresh);
        }
        register.is_write_due(node.now).then_some(record)
    }

    /// Besides the regular reads, a node reads often while it waits for the arbiter to return.
    fn wants_to_read(&self, node: &Node, claims: bool) -> bool {
        let waits = (claims || self.pairing.is_held()) && node.register.failure.is_some();
        waits || node.register.is_read_due(node.now)
    }

    /// Without a leader the reports are also signs of life, as no heartbeats flow.
    fn report_to_peer(&self, node: &mut Node) {
        let report = PairReport {
            is_set: node.register.is_set,
            register: node.register.own().map(|record| record.round.register),
            is_stuck: self.is_stuck(node),
        };
        let every = match self.core.leader() {
            Some(_) => REPORT_MS,
            None => node.settings.core.heartbeat_interval,
        };
        let mut untold = Vec::new();
        for link in node.links.values_mut() {
            if link.pair.told.is_none_or(|(told, at)| told != report || node.now >= at + every) {
                link.pair.told = Some((report, node.now));
                untold.push(link.identity);
            }
        }
        untold.into_iter().for_each(|peer| node.send(peer, PeerMessage::Pair(report)));
    }
}

/// The arbiter that a configuration should have.
#[derive(Clone, Copy, Debug)]
enum Wanted {
    NoArbiter,
    Of(u64),
}

impl From<Wanted> for Option<u64> {
    fn from(wanted: Wanted) -> Self {
        let Wanted::Of(register) = wanted else { return None };
        Some(register)
    }
}

fn exchanged(node: &Node, peer: Identity) -> Option<&Exchanged> {
    node.links.get(&peer.node).filter(|link| link.identity == peer).map(|link| &link.pair)
}

fn heard_at(node: &Node, peer: Identity) -> Option<Ticks> {
    Some(exchanged(node, peer)?.heard_at)
}

fn report_of(node: &Node, peer: Identity) -> Option<PairReport> {
    exchanged(node, peer)?.heard
}
