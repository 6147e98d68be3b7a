//! Rounds in which a node asks the others for their health, so that any one node can describe all.
//!
//! A round asks all connected nodes at one moment. Lags compare the log indexes of one round: log
//! indexes of different moments would make every node of a busy cluster look behind.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use quorate_consensus::{NodeId, Ticks};
use quorate_engine::Index;
use quorate_forks::locks::Mutex;
use tracing::{info, warn};

use super::Runtime;
use crate::expiry::Expiry;
use crate::health::{Latency, NodeHealth, StorageState};
use crate::params::ClusterParams;
use crate::progress::Progress;
use crate::replica::Status;
use crate::status::ClusterMember;
use crate::wall_clock::unix_ms;
use crate::wire::{Checkup, READS_KEY_SUFFIXES};

/// The time between two rounds, ms.
const ROUND_MS: Ticks = 500;

/// For this long after a link came up, a report of a node that is not ready is renewed every
/// `QUICK_MS`. Otherwise a cluster that has just formed would look ill for a whole round.
const NEW_LINK_MS: Ticks = 3_000;
const QUICK_MS: Ticks = 20;

/// A round that begins this much later than it was due shows that this process stood still, ms.
const STALL_MS: Ticks = 500;

/// The time over which commits per second are counted, ms.
const RATE_MS: Ticks = 1_000;

/// The reason given for a disk that reports no error.
const OVERDUE: &str = "a write or fsync is overdue";

/// This node's own figures, and the last answers of the others.
#[derive(Debug, Default)]
pub(super) struct Checkups {
    pub(super) latency: Latency,
    pub(super) noted: super::warnings::Noted,
    pub(super) slowness: super::slowness::Noted,
    opened_unix_ms: u64,
    /// Gets the status of each round, until `open` returns.
    progress: Option<Progress>,
    /// Set by the thread that resolves this node's names.
    pub(super) misplaced_at: Arc<Mutex<Option<String>>>,
    /// When the next round begins.
    pub(super) due_at: Ticks,
    /// When the last round began.
    began_at: Option<Ticks>,
    linked_at: Ticks,
    stuck: Option<(u64, String)>,
    /// Since when the disk has not answered, ms since the Unix epoch, once that is overdue.
    overdue_since: Option<u64>,
    /// When the applied transactions and calls were counted last, their number, and their rate.
    counted: (Ticks, u64, u64),
    /// The certificates that the log has warned of, with the days that were left then.
    warned_of: Vec<(Expiry, i64)>,
    /// The log has warned that this node is not encrypted, although another is.
    has_warned_of_plaintext: bool,
    /// The greatest log index of the last round.
    newest: Index,
    /// Includes this node, with its log index at the moment at which it asked.
    nodes: BTreeMap<NodeId, Patient>,
}

#[derive(Debug, Default)]
struct Patient {
    health: Option<NodeHealth>,
    index: Option<Index>,
    round_trip: Option<Duration>,
    slow_trips: super::slowness::SlowTrips,
    /// The time of the oldest question without an answer, or of the loss of the link.
    silent_since: Option<Ticks>,
    lag: Option<u64>,
    behind_since: Option<Ticks>,
    /// As of its last question.
    has_older_guest: bool,
}

impl Checkups {
    pub(super) fn new(params: &ClusterParams) -> Self {
        Self { opened_unix_ms: unix_ms(), progress: params.progress.clone(), ..Self::default() }
    }

    pub(super) fn note_disk(&mut self, trouble: Option<&str>) {
        let since = self.stuck.take().map_or_else(unix_ms, |(since, _)| since);
        self.stuck = trouble.map(|reason| (since, reason.to_owned()));
    }

    /// `waited`: for how long the disk has not answered, if that is overdue.
    fn note_overdue(&mut self, waited: Option<Duration>) {
        match (self.overdue_since, waited) {
            (None, Some(waited)) => {
                warn!(
                    ?waited,
                    "the disk is not responding, so this node cannot acknowledge commits. Check \
                     the disk"
                );
                self.overdue_since = Some(unix_ms().saturating_sub(waited.as_millis() as u64));
            }
            (Some(_), None) => {
                info!("the disk is responding again");
                self.overdue_since = None;
            }
            _ => {}
        }
    }

    /// Warns once a day of each certificate that is due, and at the moment of its end.
    fn note_certificates(&mut self, own: NodeId, certificates: Vec<Expiry>) {
        let due = certificates.into_iter().filter(Expiry::is_due);
        let due: Vec<_> = due.map(|it| (it, it.days_left())).collect();
        for (certificate, _) in due.iter().filter(|it| !self.warned_of.contains(it)) {
            warn!("{}", certificate.advice(&format!("node {own}")));
        }
        self.warned_of = due;
    }

    /// Begins a round, and returns for how long this process has stood still before it, if it has.
    /// That time is not the silence of other nodes.
    fn begin(&mut self, now: Ticks) -> Option<Ticks> {
        self.due_at = now + ROUND_MS;
        let stall = now.saturating_sub(self.began_at.replace(now)? + ROUND_MS);
        if stall < STALL_MS {
            return None;
        }
        for since in self.nodes.values_mut().filter_map(|patient| patient.silent_since.as_mut()) {
            *since = (*since + stall).min(now);
        }
        Some(stall)
    }

    /// The link is new, so the node may be another process, or another release.
    pub(super) fn link_came(&mut self, node: NodeId, now: Ticks) {
        self.nodes.remove(&node);
        (self.due_at, self.linked_at) = (0, now);
    }

    pub(super) fn link_went(&mut self, node: NodeId, now: Ticks) {
        let patient = self.nodes.entry(node).or_default();
        patient.silent_since.get_or_insert(now);
        patient.round_trip = None;
    }

    /// Ends a round. A node is behind if it lacks a transaction that another had a round before.
    fn settle(&mut self, now: Ticks) {
        let answered = self.nodes.values().filter(|patient| patient.silent_since.is_none());
        let newest = answered.filter_map(|patient| patient.index).max().unwrap_or_default();
        let before = std::mem::replace(&mut self.newest, newest).min(newest);
        for patient in self.nodes.values_mut() {
            let Some(index) = patient.index else { continue };
            patient.lag = Some(newest.0.saturating_sub(index.0));
            patient.behind_since = patient.behind_since.or(Some(now)).filter(|_| index < before);
        }
    }

    pub(super) fn health_of(&self, node: NodeId) -> Option<&NodeHealth> {
        self.nodes.get(&node)?.health.as_ref()
    }

    pub(super) fn round_trip(&self, node: NodeId) -> Option<Duration> {
        self.nodes.get(&node)?.round_trip
    }

    /// The round trip to a node that is distant.
    pub(super) fn distance_ms(&self, node: NodeId) -> Option<u32> {
        self.nodes.get(&node)?.slow_trips.distance_ms()
    }

    /// Fills in all that the rounds have shown of a member.
    pub(super) fn describe(&self, member: &mut ClusterMember, now: Ticks) {
        let Some(patient) = self.nodes.get(&member.info.node_id) else { return };
        let since = |time: Ticks| Duration::from_millis(now.saturating_sub(time));
        member.health.clone_from(&patient.health);
        member.round_trip = patient.round_trip;
        member.lag = patient.lag.or(patient.index.map(|_| 0));
        member.silent_for = patient.silent_since.map(since);
        member.behind_for = patient.behind_since.map(since).unwrap_or_default();
    }
}

impl Runtime {
    /// Ends the round and begins the next, if it is time.
    pub(super) fn check_up(&mut self, now: Ticks) {
        if now < self.checkups.due_at {
            return;
        }
        self.shared.excused_ms.store(self.replica.excused_ms(), Ordering::Relaxed);
        self.compare_clocks();
        self.report_progress();
        self.note_long_messages();
        self.look_at_slowness();
        self.report_memory();
        self.checkups.note_certificates(self.own, self.certificates());
        self.note_arbiters_certificate();
        self.look_at_own_certificate();
        let (asked_us, has_older) = (self.now_us(), self.guests.has_older());
        let checkups = &mut self.checkups;
        let stall = checkups.begin(now);
        checkups.note_overdue(
            self.log_writer.as_ref().and_then(|log_writer| log_writer.watch.overdue()),
        );
        checkups.nodes.retain(|node, _| matches!(self.nodes.get(node.0 as usize), Some(Some(_))));
        checkups.settle(now);
        checkups.nodes.entry(self.own).or_default().index = Some(self.replica.applied());
        let ((then, before, _), counters) = (checkups.counted, self.replica.counters());
        let applied = counters.applied + counters.calls;
        if now >= then + RATE_MS {
            let rate = (1_000 * applied.saturating_sub(before)).div_ceil(now - then);
            checkups.counted = (now, applied, rate);
        }
        let Some(transport) = &mut self.transport else { return };
        if let Some(stall) = stall {
            transport.excuse_silence(stall, now);
        }
        for node in &self.connected {
            let has_older_guest = has_older && transport.reads(*node) & READS_KEY_SUFFIXES != 0;
            let question = Checkup { asked_us, answer: None, has_older_guest, memory: None };
            if transport.send_checkup(*node, &question) {
                checkups.nodes.entry(*node).or_default().silent_since.get_or_insert(now);
            }
        }
    }

    /// Keeps a slow large entry from being taken for a stall.
    fn note_long_messages(&mut self) {
        let Some(transport) = &self.transport else { return };
        let since = self.checkups.began_at.unwrap_or(0);
        transport.arriving(since).for_each(|peer| self.replica.note_arriving(peer));
        transport.encoding().for_each(|peer| self.replica.note_encoding(peer));
    }

    /// A listener runs only after `open`, when the program may use its handle for another `open`.
    fn report_progress(&mut self) {
        self.checkups.progress.take_if(|_| !self.shared.is_parked());
        if let Some(progress) = &self.checkups.progress {
            progress.waits(self.waiting_for(), self.status());
        }
    }

    /// A node with a guest that cannot read key suffixes.
    pub(super) fn host_of_older_guest(&self) -> Option<NodeId> {
        let other = self.checkups.nodes.iter().find(|(_, patient)| patient.has_older_guest);
        self.guests.has_older().then_some(self.own).or(other.map(|(node, _)| *node))
    }

    pub(super) fn hear_checkup(&mut self, node: NodeId, checkup: Checkup) {
        let Checkup { asked_us, answer, has_older_guest, memory } = checkup;
        if let Some(report) = memory {
            return self.hear_memory(node, report);
        }
        let Some(health) = answer else {
            self.checkups.nodes.entry(node).or_default().has_older_guest = has_older_guest;
            let answer = Some(Box::new(self.health(&self.replica.status())));
            let answer = Checkup { asked_us, answer, has_older_guest: false, memory: None };
            self.transport().send_checkup(node, &answer);
            return;
        };
        let round_trip = Duration::from_micros(self.now_us().saturating_sub(asked_us));
        let now = self.now();
        let is_registering = health.arbiter.as_ref().is_some_and(|it| !it.is_ready);
        if (!health.ready || is_registering) && now < self.checkups.linked_at + NEW_LINK_MS {
            self.checkups.due_at = self.checkups.due_at.min(now + QUICK_MS);
        }
        // A backup of any node is one of the cluster, so a restart does not forget it. A time in
        // the future would hide every later one.
        if let Some(at) = health.last_backup_unix_ms.filter(|at| *at <= unix_ms()) {
            self.applier.database().note_backup(at);
        }
        let is_plain =
            self.log_writer.as_ref().is_some_and(|it| it.inspector.durability.key.is_none());
        if is_plain
            && health.encrypted == Some(true)
            && !std::mem::replace(&mut self.checkups.has_warned_of_plaintext, true)
        {
            warn!(
                "this node stores its data unencrypted, although node {node} encrypts the same \
                 data. Stop this node, run `quorate key change`, and start it with that key"
            );
        }
        let patient = self.checkups.nodes.entry(node).or_default();
        (patient.index, patient.round_trip) = (Some(health.index), Some(round_trip));
        patient.slow_trips.note(round_trip);
        (patient.health, patient.silent_since) = (Some(*health), None);
    }

    /// This node's health.
    pub(super) fn health(&self, status: &Status) -> NodeHealth {
        let overdue = self.checkups.overdue_since.map(|since| (since, OVERDUE.to_owned()));
        let storage = match self.checkups.stuck.clone().or(overdue) {
            Some((since, reason)) => StorageState::stuck(Some(since), reason),
            None if self.log_writer.is_some() => StorageState::Ok,
            None => StorageState::Memory,
        };
        let (database, members) = (self.applier.database(), status.members.iter());
        let (sync_latency, disk_free_bytes) = self
            .log_writer
            .as_ref()
            .map(|log_writer| log_writer.watch.figures())
            .unwrap_or_default();
        let mut health = NodeHealth::alone(database.name(), &self.statistics(), storage);
        health.opened_unix_ms = Some(self.checkups.opened_unix_ms);
        health.certificates = self.certificates();
        health.sync_latency = sync_latency;
        health.disk_free_bytes = disk_free_bytes;
        health.guests = self.guests.present();
        health.guest_list = self.guests.listed();
        let (_, services) = self.handlers();
        health.statement_list = services.statements();
        health.statements = health.statement_list.len() as u32;
        health.phase = status.phase;
        health.role = status.role;
        health.ready = status.ready;
        health.arbiter = status.arbiter.clone();
        if let Some(arbiter) = &mut health.arbiter {
            arbiter.address = self.asker.address().map(str::to_owned);
        }
        health.lease = Some(self.lease_status());
        health.commits_per_second = Some(self.checkups.counted.2);
        health.latency = self.checkups.latency.clone();
        health.leader_changes = self.status_log.leader_changes;
        health.misplaced_at = self.checkups.misplaced_at.lock().clone();
        health.unreachable = members.filter(|one| !one.connected).map(|one| one.node).collect();
        health.stalled = self.replica.stalled_followers();
        health.is_stalled = self.replica.is_stalled();
        health.slow = self.slowness(status);
        health.hindrance = status.leader.and_then(|leader| {
            if leader == self.own {
                return self.runner.hindrance(leader);
            }
            let health = self.checkups.health_of(leader)?;
            health.hindrance.clone().filter(|it| it.node == leader)
        });
        self.with_warnings(health)
    }

    /// The certificates that new connections use. A CA with the dates of the node's own is left
    /// out: a pinned certificate is its own CA.
    fn certificates(&self) -> Vec<Expiry> {
        let Some(valid) = self.transport.as_ref().and_then(|it| it.validity()) else {
            return Vec::new();
        };
        let own = (valid.certificate_begins_unix_s, valid.certificate_ends_unix_s);
        let ca = Some((valid.ca_begins_unix_s, valid.ca_ends_unix_s)).filter(|ca| *ca != own);
        let expiry =
            |is_ca, (begins_unix_s, ends_unix_s)| Expiry::new(is_ca, begins_unix_s, ends_unix_s);
        [expiry(false, own)].into_iter().chain(ca.map(|ca| expiry(true, ca))).collect()
    }

    fn now_us(&self) -> u64 {
        (quorate_engine::lease_clock_ns() - self.start_ns) / 1_000
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The lag of node 1 after each round, and whether it counts as behind.
    fn judged(rounds: &[(u64, u64)]) -> Vec<(u64, bool)> {
        let mut checkups = Checkups::default();
        let judge = |(now, (first, second)): (Ticks, &(u64, u64))| {
            for (node, index) in [(0, first), (1, second)] {
                checkups.nodes.entry(NodeId(node)).or_default().index = Some(Index(*index));
            }
            checkups.settle(now);
            let patient = &checkups.nodes[&NodeId(1)];
            (patient.lag.unwrap(), patient.behind_since.is_some())
        };
        (0..).zip(rounds).map(judge).collect()
    }

    #[test]
    fn the_log_warns_of_a_certificate_once_for_each_day_that_is_left() {
        let (mut checkups, log) = (Checkups::default(), quorate_kit::Log::default());
        let in_days = |days: u64| Expiry::new(false, 0, unix_ms() / 1_000 + 86_400 * days + 1_800);
        let [far, near] = [40, 3].map(in_days);
        log.of(|| {
            for certificate in [far, near, near] {
                checkups.note_certificates(NodeId(1), vec![certificate]);
            }
            assert_eq!(log.count(&["WARN"]), 1);
            checkups.warned_of[0].1 += 1; // that warning was yesterday's
            checkups.note_certificates(NodeId(1), vec![near]);
        });
        assert_eq!(log.count(&["WARN", "the certificate of node 1 expires in 3 days"]), 2);
    }

    #[test]
    fn a_stall_of_this_process_is_not_the_silence_of_another() {
        let mut checkups = Checkups::default();
        assert_eq!((checkups.begin(7_000), checkups.begin(7_600)), (None, None));
        checkups.link_went(NodeId(1), 7_600);
        assert_eq!(checkups.begin(12_100), Some(4_000));
        assert_eq!(checkups.nodes[&NodeId(1)].silent_since, Some(11_600));
    }

    #[test]
    fn a_node_of_a_busy_cluster_is_behind_only_by_a_whole_round() {
        let rounds = [(1000, 990), (2000, 1970), (3000, 1999), (3000, 2500), (4000, 3000)];
        let expected = [(10, false), (30, false), (1001, true), (500, true), (1000, false)];
        assert_eq!(judged(&rounds), expected);
    }
}
