//! The JSON of `quorate status` and `quorate member list`. Keys may be added, and never change.

use std::collections::BTreeMap;

use quorate::{
    ArbiterStatus, ClusterMember, ClusterStatus, Expiry, GuestInfo, NodeHealth, NodeId, Problem,
    StatementInfo, StorageState, WorkerInfo,
};
use serde::Serialize;

use super::{cluster_id, log_entries, role};

/// The JSON object of `quorate status`; described in its `--help`.
#[derive(Debug, Serialize)]
pub(super) struct Shown<'a> {
    version: &'a str,
    node: u32,
    cluster_id: Option<String>,
    epoch: ShownEpoch,
    phase: String,
    role: &'static str,
    term: u64,
    leader: Option<u32>,
    quorum: bool,
    ready: bool,
    waiting_for: Vec<ShownWait<'a>>,
    index: u64,
    log_entries: u64,
    members: Vec<ShownNode<'a>>,
    counters: BTreeMap<&'static str, u64>,
    callback_panics: u64,
    insecure: bool,
    database: Option<&'a str>,
    can_lose: Option<u32>,
    problems: Vec<ShownProblem>,
    guests: Vec<ShownGuest<'a>>,
    arbiter: Option<ShownArbiter<'a>>,
}

#[derive(Debug, Serialize)]
struct ShownArbiter<'a> {
    address: Option<&'a str>,
    ready: bool,
    alone: Option<u32>,
    alone_since_unix_ms: Option<u64>,
    trouble: Option<&'a str>,
}

#[derive(Debug, Serialize)]
struct ShownEpoch {
    counter: u64,
    bits: String,
}

#[derive(Debug, Serialize)]
struct ShownWait<'a> {
    node: u32,
    why: &'a str,
}

/// A node of the JSON; the list of `quorate member list` too.
#[derive(Debug, Serialize)]
pub(in crate::operator) struct ShownMember<'a> {
    node: u32,
    address: &'a str,
    rank: u32,
    wanted_rank: u32,
    joined: bool,
    connected: bool,
    refusal: Option<String>,
}

/// A node of the status: its entry of the list, and its figures.
#[derive(Debug, Serialize)]
struct ShownNode<'a> {
    #[serde(flatten)]
    listed: ShownMember<'a>,
    lag: Option<u64>,
    behind_seconds: f64,
    round_trip_seconds: Option<f64>,
    silent_seconds: Option<f64>,
    health: Option<ShownHealth<'a>>,
}

#[derive(Debug, Serialize)]
struct ShownHealth<'a> {
    version: &'a str,
    phase: String,
    role: &'static str,
    ready: bool,
    index: u64,
    storage: &'static str,
    storage_since_unix_ms: Option<u64>,
    storage_error: Option<&'a str>,
    used_bytes: u64,
    allowed_bytes: u64,
    memory_bytes: u64,
    commits_per_second: Option<u64>,
    commits: u64,
    conflicts: u64,
    failures: u64,
    leader_changes: u64,
    misplaced_at: Option<&'a str>,
    unreachable: Vec<u32>,
    encrypted: Option<bool>,
    key_fingerprint: Option<&'a str>,
    disk_free_bytes: Option<u64>,
    last_backup_unix_ms: Option<u64>,
    guests: u32,
    certificates: Vec<ShownCertificate>,
    workers: u32,
    worker_list: Vec<ShownWorker>,
    arbiter: Option<ShownArbiter<'a>>,
    lease: Option<ShownLease>,
    slow: Vec<ShownSlow>,
    statements: u32,
    statement_list: Vec<ShownStatement<'a>>,
}

#[derive(Debug, Serialize)]
struct ShownSlow {
    cause: &'static str,
    seconds: f64,
    delays_commits: bool,
}

#[derive(Debug, Serialize)]
struct ShownLease {
    held: bool,
    waits: u64,
    wait_seconds: f64,
    unleased_reads: u64,
    stale_reads: u64,
}

#[derive(Debug, Serialize)]
struct ShownStatement<'a> {
    client: &'a str,
    sql: &'a str,
    waiting: bool,
    elapsed_seconds: f64,
    busy_seconds: f64,
}

#[derive(Debug, Serialize)]
struct ShownWorker {
    process: u32,
    oldest_snapshot: Option<u64>,
}

#[derive(Debug, Serialize)]
struct ShownCertificate {
    kind: &'static str,
    ends_unix_s: u64,
    days_left: i64,
}

#[derive(Debug, Serialize)]
struct ShownGuest<'a> {
    node: u32,
    name: &'a str,
    role: &'a str,
    address: &'a str,
    serial: Option<&'a str>,
    since_unix_ms: u64,
}

#[derive(Debug, Serialize)]
struct ShownProblem {
    kind: &'static str,
    node: Option<u32>,
    text: String,
}

impl<'a> From<&'a ClusterStatus> for Shown<'a> {
    fn from(status: &'a ClusterStatus) -> Self {
        let waiting = |(node, why): &'a (NodeId, String)| ShownWait { node: node.0, why };
        let problem = |it: Problem| ShownProblem {
            kind: it.kind.name(),
            node: it.node.map(|node| node.0),
            text: it.text,
        };
        Self {
            version: &status.version,
            node: status.node_id.0,
            cluster_id: cluster_id(status),
            epoch: ShownEpoch {
                counter: status.epoch.counter,
                bits: format!("{:016x}", status.epoch.bits),
            },
            phase: status.phase.to_string(),
            role: role(status.role),
            term: status.term,
            leader: status.leader.map(|leader| leader.0),
            quorum: status.quorum,
            ready: status.ready,
            waiting_for: status.waiting_for.iter().map(waiting).collect(),
            index: status.index.0,
            log_entries: log_entries(status),
            members: status.members.iter().map(node).collect(),
            counters: status.counters.named().into_iter().collect(),
            callback_panics: status.callback_panics,
            insecure: status.insecure,
            database: status.health().map(|health| health.name.as_str()),
            can_lose: status.can_lose(),
            problems: status.problems().into_iter().map(problem).collect(),
            guests: status.guest_list().into_iter().map(guest).collect(),
            arbiter: status.arbiter().map(arbiter),
        }
    }
}

/// Every member as `quorate member list` shows it.
pub(in crate::operator) fn members(status: &ClusterStatus) -> Vec<ShownMember<'_>> {
    status.members.iter().map(listed).collect()
}

fn listed(member: &ClusterMember) -> ShownMember<'_> {
    ShownMember {
        node: member.info.node_id.0,
        address: &member.info.addr,
        rank: member.rank,
        wanted_rank: member.info.qrank,
        joined: member.joined,
        connected: member.connected,
        refusal: member.refusal.map(|reason| reason.to_string()),
    }
}

fn node(member: &ClusterMember) -> ShownNode<'_> {
    ShownNode {
        listed: listed(member),
        lag: member.lag,
        behind_seconds: member.behind_for.as_secs_f64(),
        round_trip_seconds: member.round_trip.map(|time| time.as_secs_f64()),
        silent_seconds: member.silent_for.map(|time| time.as_secs_f64()),
        health: member.health.as_ref().map(health),
    }
}

fn health(health: &NodeHealth) -> ShownHealth<'_> {
    let (storage, storage_since_unix_ms, storage_error) = match &health.storage {
        StorageState::Memory => ("memory", None, None),
        StorageState::Ok => ("ok", None, None),
        stuck @ StorageState::Stuck { since_unix_ms, reason, .. } => {
            let word = if stuck.is_full() { "full" } else { "failing" };
            (word, *since_unix_ms, Some(reason.as_str()))
        }
        _ => ("unknown", None, None),
    };
    ShownHealth {
        version: &health.version,
        phase: health.phase.to_string(),
        role: role(health.role),
        ready: health.ready,
        index: health.index.0,
        storage,
        storage_since_unix_ms,
        storage_error,
        used_bytes: health.used_bytes,
        allowed_bytes: health.allowed_bytes,
        memory_bytes: health.memory_bytes,
        commits_per_second: health.commits_per_second,
        commits: health.commits,
        conflicts: health.conflicts,
        failures: health.failures,
        leader_changes: health.leader_changes,
        misplaced_at: health.misplaced_at.as_deref(),
        unreachable: health.unreachable.iter().map(|node| node.0).collect(),
        encrypted: health.encrypted,
        key_fingerprint: health.key_fingerprint.as_deref(),
        disk_free_bytes: health.disk_free_bytes,
        last_backup_unix_ms: health.last_backup_unix_ms,
        guests: health.guests,
        certificates: health.certificates.iter().map(certificate).collect(),
        workers: health.workers,
        worker_list: health.worker_list.iter().map(worker).collect(),
        arbiter: health.arbiter.as_ref().map(arbiter),
        slow: Vec::from_iter(health.slow.iter().map(|slow| ShownSlow {
            cause: slow.cause.name(),
            seconds: f64::from(slow.ms) / 1e3,
            delays_commits: slow.delays_commits,
        })),
        lease: health.lease.map(|lease| ShownLease {
            held: lease.is_held,
            waits: lease.waits,
            wait_seconds: lease.wait_ms as f64 / 1e3,
            unleased_reads: lease.unleased_reads,
            stale_reads: lease.stale_reads,
        }),
        statements: health.statements,
        statement_list: health.statement_list.iter().map(statement).collect(),
    }
}

fn statement(it: &StatementInfo) -> ShownStatement<'_> {
    ShownStatement {
        client: &it.client,
        sql: &it.sql,
        waiting: it.is_waiting,
        elapsed_seconds: it.elapsed_ms as f64 / 1e3,
        busy_seconds: it.busy_ms as f64 / 1e3,
    }
}

fn arbiter(it: &ArbiterStatus) -> ShownArbiter<'_> {
    ShownArbiter {
        address: it.address.as_deref(),
        ready: it.is_ready,
        alone: it.alone.map(|node| node.0),
        alone_since_unix_ms: it.alone_since_unix_ms,
        trouble: it.trouble.as_deref(),
    }
}

fn worker(it: &WorkerInfo) -> ShownWorker {
    ShownWorker { process: it.process, oldest_snapshot: it.oldest_snapshot.map(|index| index.0) }
}

fn certificate(it: &Expiry) -> ShownCertificate {
    ShownCertificate { kind: it.name(), ends_unix_s: it.ends_unix_s, days_left: it.days_left() }
}

fn guest((node, guest): (NodeId, &GuestInfo)) -> ShownGuest<'_> {
    ShownGuest {
        node: node.0,
        name: &guest.name,
        role: &guest.role,
        address: &guest.address,
        serial: guest.serial.as_deref(),
        since_unix_ms: guest.since_unix_ms,
    }
}
