//! A pair with an arbiter: when this node claims, and how the two register. The consensus core says
//! whether a claim is safe, so the times here decide only how soon a failure is survived.
//!
//! * A node **claims** when its peer is gone, silent, stalled (`stalls`) or unable to store, or
//!   needs a state transfer. Meanwhile its requests wait, as during an election.
//! * A stall does not show which machine is at fault. So a node first **probes** the arbiter with
//!   large packets. If they fail, a leader claims late, and a follower not at all.
//! * A claim is **tentative** until its node has read it, and the peer takes it over if it stays
//!   so. Beside an older release a node claims in one step, as that release does.
//! * Each node tells the other which register it has read. The leader **registers** the pair, by
//!   logging a new generation, when both name the same register and the configuration does not, or
//!   when a win was left unused. When both have no arbiter, it logs that.
//! * The peer returns like any learner (`membership`).
//! * A node that is alone is **held** after a restart until it knows that the other node has not
//!   taken over meanwhile (`hold`).
//! * Once the cluster is no pair any more, any node **closes** the record. Otherwise a node that is
//!   restored to a time before that could still claim. The change itself never waits for this.
//!
//! Read leases need no rule of their own. The winner has every grant in its log, and every renewal
//! needed its answer, so it waits them out as any new leader does.

mod hold;
mod status;

use quorate_consensus::{Content, Core, Identity, Input as CoreInput, Ticks};
use quorate_planted::plant;

use super::api::Probe;
use super::member::ROUND_MS;
use super::message::PairReport;
use super::node::{Ending, Node};
use super::register::{Found, Record};
use super::view::View;
use crate::logging::info;
use crate::rights::AUDIT;
use hold::Hold;
use status::Shown;

pub(super) use status::is_registering;

/// How long a node that has just started waits for its peer, ms.
const START_MS: Ticks = 1_000;

/// How much later a node without an application claims than a peer that has one, ms.
const RESERVE_MS: Ticks = 100;

/// How long a tentative claim of the peer is left alone, ms. Each step needs a round trip to the
/// arbiter, so if both nodes hear it, this keeps them from replacing each other's marks in turn.
const TAKE_OVER_MS: Ticks = 200;

/// How much later than its leader a stalled follower claims, ms. The leader has the newer log.
const FOLLOWER_MS: Ticks = 300;

/// How long a stalled leader leaves the claim to its peer if its own probe fails, ms. The fault may
/// be in the arbiter's network, so it must claim in the end.
const SICK_MS: Ticks = 5_000;

/// A node that has got its vote back claims for no stall within this time, ms. Its old requests
/// have waited since before its return, and the leader has yet to answer their new copies.
const RETURNED_MS: Ticks = 1_500;

/// How often a pair with a leader is looked at, and how often its nodes repeat their reports, ms.
const LOOK_MS: Ticks = 200;
const REPORT_MS: Ticks = 1_000;

/// See the module.
#[derive(Debug, Default)]
pub(crate) struct Pairing {
    started_at: Ticks,
    looked_at: Ticks,
    was_paired: bool,
    /// When this node was last seen without a vote.
    voteless_at: Option<Ticks>,
    /// The peer whose link broke last, and when.
    broke: Option<(Identity, Ticks)>,
    /// This node has written a tentative claim since it began to miss its peer. An older mark does
    /// not show that it still hears the arbiter.
    has_marked: bool,
    hold: Option<Hold>,
    shown: Shown,
}

/// What a pair asks its member to do at the end of an iteration.
#[derive(Debug)]
pub(super) enum Effect {
    /// Read the arbiter's register, or swap this record into it.
    AskArbiter(Option<Record>),
    /// Read it with large packets.
    ProbeArbiter,
    /// Send this report, and note that in the link.
    Report(Identity, PairReport),
}

/// What a link has carried about the pair.
#[derive(Debug, Default)]
pub(super) struct Exchanged {
    /// When a report or a message of consensus came last.
    heard_at: Ticks,
    heard: Option<PairReport>,
    told: Option<(PairReport, Ticks)>,
}

impl Exchanged {
    pub(super) fn new(now: Ticks) -> Self {
        Self { heard_at: now, ..Self::default() }
    }

    /// Notes that the peer is alive, and its report if it has sent one.
    pub(super) fn note_heard(&mut self, report: Option<PairReport>, now: Ticks) {
        self.heard_at = now;
        self.heard = report.or(self.heard);
    }

    pub(super) fn note_told(&mut self, report: PairReport, now: Ticks) {
        self.told = Some((report, now));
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

    /// Notes the time, at the end of each iteration.
    pub(super) fn look(&mut self, view: &View<'_>) {
        self.was_paired = true;
        self.looked_at = view.node.now;
        if view.core.config().rank_of(view.core.identity()) == 0 {
            self.voteless_at = Some(view.node.now);
        }
    }

    /// Whether this node wants to continue without its peer.
    pub(super) fn claims(&self, view: &View<'_>) -> bool {
        may_go_alone(view) && !view.node.awaits_verdict && self.misses_peer(view)
    }

    /// What is to be sent once the core has had the [`next_input`].
    pub(super) fn settle(&mut self, view: &View<'_>, claims: bool) -> Vec<Effect> {
        let mut out = Vec::new();
        self.has_marked &= claims;
        if view.node.register.is_idle(view.node.now) {
            let new = next_record(view, claims, self.has_marked);
            let own = Some(view.node.identity().node);
            self.has_marked |= claims && new.is_some_and(|new| new.claimant == own);
            if new.is_none() && !claims && wants_probe(view) {
                out.push(Effect::ProbeArbiter);
            } else if new.is_some() || self.wants_to_read(view, claims) {
                out.push(Effect::AskArbiter(new));
            }
        }
        report_to_peer(view, &mut out);
        self.show(view);
        out
    }

    /// For a node without an arbiter. If it had one until now, all peers must get this report, or
    /// they would go on believing the last one.
    pub(super) fn end(&mut self, node: &Node) -> Option<PairReport> {
        if !std::mem::take(&mut self.was_paired) {
            return None;
        }
        info!(target: AUDIT, node = node.identity().node.0, "this node no longer uses an arbiter");
        self.shown = Shown::default();
        Some(PairReport::default())
    }

    pub(super) fn deadline(&self, view: &View<'_>) -> Ticks {
        let is_calm = view.core.leader().is_some() && !view.node.register.is_overruling();
        self.looked_at + if is_calm { LOOK_MS } else { ROUND_MS }
    }

    /// Whether a node with an arbiter has a quorum, given that it is or is not `connected` to one.
    /// Without its peer it has one only while it expects to win.
    pub(super) fn has_quorum(&self, view: &View<'_>, connected: bool) -> bool {
        if connected && !has_silent_peer(view) {
            return !self.is_held();
        }
        view.core.is_going_alone() || could_go_alone(view)
    }

    /// Whether the pair has been without its other node for long enough to claim.
    fn misses_peer(&self, view: &View<'_>) -> bool {
        let View { node, core, .. } = *view;
        let Some(peer) = peer(view) else { return false };
        // Nothing would be committed until the peer has the whole state, or a long log.
        let is_far_behind =
            core.progress(peer).is_some_and(|it| it.needs_image || it.next < core.first());
        let has_just_returned = self.voteless_at.is_some_and(|at| node.now < at + RETURNED_MS);
        let is_stalled = !has_just_returned && claims_for_stall(view, peer);
        if is_far_behind || is_stuck_peer(view, peer) || is_stalled {
            return true;
        }
        // A win is used even if the peer is back. Otherwise the pair would need a new generation,
        // which neither node could claim until both have stored it.
        if node.register.own().is_some_and(|record| core.has_won(&record.round)) {
            return true;
        }
        if core.leader().is_some() {
            return false;
        }
        let Pairing { started_at, broke, .. } = *self;
        let missed_at = match (heard_at(node, peer), broke) {
            (Some(heard_at), _) => heard_at + node.settings.core.election_timeout,
            // A link that merely broke is back within a heartbeat.
            (None, Some((who, at))) if who == peer => at + node.settings.core.heartbeat_interval,
            (None, _) => started_at + START_MS,
        };
        let is_reserve = node.level(peer.node) > node.level(node.identity().node);
        node.now >= missed_at + if is_reserve { RESERVE_MS } else { 0 }
    }

    /// Besides the regular reads, a node reads often while it waits for the arbiter to return.
    fn wants_to_read(&self, view: &View<'_>, claims: bool) -> bool {
        let node = view.node;
        let waits = (claims || self.is_held()) && node.register.failure.is_some();
        waits || node.register.is_read_due(node.now)
    }
}

/// Whether this node or its configuration has an arbiter.
pub(super) fn is_paired(node: &Node, core: &Core) -> bool {
    node.register.is_set || core.config().arbiter.is_some()
}

/// A win at the arbiter. Or, at the leader, a change that brings the configuration's arbiter into
/// line with that of both nodes.
pub(super) fn next_input(view: &View<'_>, claims: bool) -> Option<CoreInput> {
    let View { node, core, .. } = *view;
    match node.register.own().map(|record| record.round) {
        Some(record) if claims && core.has_won(&record) => Some(CoreInput::Won { record }),
        _ if !core.has_committed_in_term() || core.pending_config() => None,
        _ => Some(CoreInput::ProposeArbiter { register: wanted_register(view)?.into() }),
    }
}

/// Whether the pair is stalled, and this node's machine does not seem to be the cause.
fn claims_for_stall(view: &View<'_>, peer: Identity) -> bool {
    let Some(stalled_ms) = view.stalled_with(peer) else { return false };
    let is_follower = view.core.leader() == Some(peer);
    plant!(view.node.settings, SickNodeClaims, return !is_follower);
    // A candidate whose disk hangs waits in vain too, and may notice that before it is overdue.
    if view.core.waited() >= view.core.election_time() {
        return false;
    }
    // A follower of an older release never claims for a stall, so waiting for it would be in vain.
    if !is_follower && !view.node.peers.watches_own_progress(peer.node) {
        return true;
    }
    match view.node.register.probe_within(view.node.now, stalled_ms) {
        Some(Probe::Passed) => !is_follower || stalled_ms >= FOLLOWER_MS,
        Some(Probe::Unsupported) => !is_follower,
        Some(Probe::Failed) | None => !is_follower && stalled_ms >= SICK_MS,
    }
}

fn wants_probe(view: &View<'_>) -> bool {
    let register = &view.node.register;
    let stalled_ms = peer(view).and_then(|peer| view.stalled_with(peer));
    let probe = stalled_ms.map(|stalled_ms| register.probe_within(view.node.now, stalled_ms));
    matches!(probe, Some(None | Some(Probe::Failed))) && view.core.config().arbiter.is_some()
}

/// The link of a peer that has fallen silent stays up for seconds.
fn has_silent_peer(view: &View<'_>) -> bool {
    let View { node, core, .. } = *view;
    let heard_at = peer(view).and_then(|peer| heard_at(node, peer));
    core.leader().is_none()
        && core.config().arbiter.is_some()
        && heard_at.is_some_and(|at| node.now >= at + node.settings.core.election_timeout)
}

/// Whether the pair commits only without this peer: its disk stores nothing, or is full while
/// this node's has room.
pub(super) fn is_stuck_peer(view: &View<'_>, peer: Identity) -> bool {
    let View { node, core, .. } = *view;
    let is_full = |id| node.disk_reserves().any(|(full, _)| full == id);
    let lacks_room = || is_full(peer.node) && !is_full(node.identity().node);
    core.config().arbiter.is_some()
        && report_of(node, peer).is_some_and(|report| report.is_stuck || lacks_room())
}

/// Whether the only voter is not meant to stay so. Otherwise an operator has ended the pair.
fn awaits_peer(view: &View<'_>) -> bool {
    view.newest_member_list().iter().filter(|(_, listed)| listed.rank > 0).count() > 1
}

/// The other voter, also in a change that gives or takes its rank.
fn peer(view: &View<'_>) -> Option<Identity> {
    let config = view.core.config();
    let members = config.current.iter().chain(config.next.iter().flatten());
    let mut voters = members.filter(|member| member.rank > 0).map(|member| member.identity);
    voters.find(|voter| *voter != view.core.identity())
}

/// The peer, if the register shows that it went on alone and this node follows nobody.
fn winner_elsewhere(view: &View<'_>) -> Option<Identity> {
    let View { node, core, .. } = *view;
    let found = node.register.own().filter(|_| core.leader().is_none())?.round;
    let logged = core.committed_config().1.arbitration();
    let is_news = logged.is_some_and(|logged| {
        logged.register == found.register && logged.generation <= found.generation
    });
    found.winner.filter(|winner| is_news && *winner != node.identity())
}

/// Whether this node is in a state to serve by itself, if the arbiter lets it.
fn may_go_alone(view: &View<'_>) -> bool {
    let is_ending = match view.node.ending {
        Ending::No => false,
        // After an orderly stop either node shall be able to start the pair.
        Ending::Stop { .. } => view.is_cluster_stopped,
        Ending::Detach { .. } => true,
    };
    let is_revoked = view.node.is_revoked;
    plant!(view.node.settings, RevokedNodeClaims, is_revoked = false);
    !is_ending
        && !is_revoked
        && !is_stuck(view)
        && !view.is_disputed
        && !view.node.register.is_overruling()
}

/// Whether a claim would win, by the last answer of the arbiter.
pub(super) fn could_go_alone(view: &View<'_>) -> bool {
    let View { node, core, .. } = *view;
    let Some(Record { round, .. }) = node.register.own() else { return false };
    let is_free = || core.swap_for(round, true).is_some_and(|new| new.winner.is_some());
    let is_writable = node.register.failure.is_none();
    may_go_alone(view) && (core.has_won(round) || is_writable && is_free())
}

fn is_stuck(view: &View<'_>) -> bool {
    let View { node, core, .. } = *view;
    let own = node.identity().node;
    core.is_disk_overdue() || node.disk_troubles().any(|(ill, _)| ill == own)
}

/// The peer's report, if this node leads a pair in which both nodes work. A new generation
/// cannot be claimed before it is committed, so none is logged beside a peer that is failing.
fn working_peer(view: &View<'_>) -> Option<PairReport> {
    let View { node, core, .. } = *view;
    core.config().pair().filter(|_| core.has_committed_in_term())?;
    let peer = peer(view)?;
    let answered_at = core.progress(peer)?.last_heard;
    let answers = node.now <= answered_at + 2 * node.settings.core.heartbeat_interval;
    report_of(node, peer).filter(|report| answers && !report.is_stuck && !is_stuck(view))
}

fn wanted_register(view: &View<'_>) -> Option<Wanted> {
    let View { node, core, .. } = *view;
    let config = core.config();
    let logged = config.arbitration();
    if config.sole_voter().is_some() {
        return (logged.is_some() && !awaits_peer(view)).then_some(Wanted::NoArbiter);
    }
    let peer = working_peer(view)?;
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
        None => view.node_without_leases().is_none(),
    };
    (is_due && peer.register == Some(found.register)).then_some(Wanted::Of(found.register))
}

/// What to swap into the register, if anything.
fn next_record(view: &View<'_>, claims: bool, has_marked: bool) -> Option<Record> {
    let View { node, core, .. } = *view;
    let register = &node.register;
    let fresh = Record::new(view.genesis.cluster_id, node.epoch, register.fresh_identity());
    let config = core.config();
    // While both voters work, no record can be ahead of their log, unless that was restored.
    let is_whole = || working_peer(view).is_some();
    let record = match register.found {
        Found::Unknown => return None,
        Found::Void => return Some(fresh),
        _ if register.is_overruling() => return None,
        Found::Later(_) => return is_whole().then_some(fresh),
        Found::Own(record) => record,
    };
    let is_peers_mark = record.claimant.is_some_and(|it| it != node.identity().node);
    if claims && is_peers_mark && node.now < register.changed_at + TAKE_OVER_MS {
        return None;
    }
    if let Some(Content { round, claimant }) = next_content(view, &record, claims, has_marked) {
        let now_s = register.unix_ms(node.now).and_then(|ms| u32::try_from(ms / 1000).ok());
        let is_same_round = round == record.round;
        let since_unix_s =
            if is_same_round { record.since_unix_s } else { round.winner.and(now_s) };
        let is_closed = record.is_closed && is_same_round;
        let is_asked = false;
        return Some(Record { round, claimant, since_unix_s, is_asked, is_closed, ..record });
    }
    let is_alone = config.sole_voter() == Some(node.identity());
    if record.is_asked && (is_alone || core.has_committed_in_term()) {
        return Some(Record { is_asked: false, ..record });
    }
    if let Some(closed) = closed_record(view, record) {
        return Some(closed);
    }
    let is_ahead = config.arbitration().is_some_and(|logged| {
        logged.register == record.round.register && logged.generation < record.round.generation
    });
    if is_ahead && is_whole() {
        return Some(fresh);
    }
    register.is_write_due(node.now).then_some(Record { claimant: None, ..record })
}

/// The closed record, if `found` is still that of a pair which has ended.
///
/// Its generation is the applied entry. That is committed, so it is behind every later generation.
/// And it is ahead of every log in which the pair still exists, which `hold` takes for a rollback.
fn closed_record(view: &View<'_>, found: Record) -> Option<Record> {
    let applied = (view.applied_term, view.applied_entry);
    let has_ended = [view.applied_config, view.core.config()]
        .iter()
        .all(|config| config.arbiter.is_none() && config.pair().is_none());
    let was_armed = found.round.generation != Default::default();
    let is_open = was_armed && !found.is_closed && found.round.generation < applied;
    // Any change of an asked record refuses `recover`, and only a working node may do that.
    (has_ended && is_open && !found.is_asked).then(|| found.closed_at(applied))
}

/// The next step of this node's claim, or else the content that its configuration calls for.
fn next_content(
    view: &View<'_>,
    found: &Record,
    claims: bool,
    has_marked: bool,
) -> Option<Content> {
    let View { node, core, .. } = *view;
    if core.config().sole_voter().is_some() && !awaits_peer(view) {
        return None;
    }
    let is_tentative = peer(view).is_some_and(|peer| node.peers.knows_tentative_claims(peer.node));
    plant!(node.settings, TentativeClaimBesideOlderNode, is_tentative = true);
    let content = if claims && is_tentative {
        let claimant = found.claimant.filter(|it| has_marked || *it != node.identity().node);
        core.tentative_swap_for(&Content { round: found.round, claimant })
    } else {
        core.swap_for(&found.round, claims).map(|round| Content { round, claimant: None })
    };
    // A record that is ahead of its winner's disk must prove a rollback (`evidence`). So a new
    // generation waits until its entry is stored.
    content.filter(|new| new.round == found.round || new.round.generation.1 <= core.durable())
}

/// Without a leader the reports are also signs of life, as no heartbeats flow.
fn report_to_peer(view: &View<'_>, out: &mut Vec<Effect>) {
    let View { node, core, .. } = *view;
    let report = PairReport {
        is_set: node.register.is_set,
        register: node.register.own().map(|record| record.round.register),
        is_stuck: is_stuck(view),
    };
    let every = match core.leader() {
        Some(_) => REPORT_MS,
        None => node.settings.core.heartbeat_interval,
    };
    for link in node.links.values() {
        if link.pair.told.is_none_or(|(told, at)| told != report || node.now >= at + every) {
            out.push(Effect::Report(link.identity, report));
        }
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
