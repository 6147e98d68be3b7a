//! The JSON of `/health` and `/status.json`.

use std::time::Duration;

use quorate::{
    ArbiterStatus, ClusterMember, Expiry, GuestInfo, Latency, NodeHealth, Problem, Role,
    StatementInfo, StorageState, WorkerInfo,
};
use serde_json::{Value, json};

use crate::facts::{Absence, Facts, Verdict};

/// The body of `/health`.
pub(crate) fn health(facts: &Facts) -> Value {
    let status = match facts.verdict() {
        Verdict::Ok => "ok",
        Verdict::Degraded => "degraded",
        Verdict::Down => "down",
    };
    json!({
        "status": status,
        "reason": facts.obstacle().map(|(_, words)| words),
        "database": facts.health.name,
        "node": facts.cluster.as_ref().map(|cluster| cluster.node_id.0),
        "can_lose": facts.can_lose(),
        "problems": facts.problems.iter().map(problem).collect::<Value>(),
    })
}

/// The body of both paths while there is no database.
pub(crate) fn without_database(absence: &Absence) -> Value {
    json!({
        "status": "down",
        "reason": absence.reason,
        "database": absence.identity.as_ref().map(|(name, _)| name),
        "node": absence.identity.as_ref().map(|(_, node)| node.0),
        "can_lose": null,
        "problems": absence.problems.iter().map(problem).collect::<Value>(),
    })
}

fn problem(problem: &Problem) -> Value {
    let node = problem.node.map(|node| node.0);
    json!({"kind": problem.kind.name(), "node": node, "text": problem.text})
}

/// The body of both paths while the node gives no facts.
pub(crate) fn unresponsive() -> Value {
    json!({
        "status": "unresponsive",
        "reason": "its process is running, but its database has not answered for 2 s",
        "problems": [],
    })
}

/// The body of `/status.json`: that of `/health`, and the figures.
pub(crate) fn whole(facts: &Facts) -> Value {
    let Facts { health: own, cluster, statistics, .. } = facts;
    let mut document = health(facts);
    document["taken_seconds"] = facts.taken.as_secs_f64().into();
    document["leader"] = cluster.as_ref().and_then(|it| it.leader).map(|it| it.0).into();
    document["term"] = cluster.as_ref().map(|it| it.term).into();
    document["arbiter"] = own.arbiter.as_ref().map(arbiter).into();
    document["own"] = node(own);
    document["latency"] = json!({"bounds_us": Latency::BOUNDS_US, "counts": own.latency.counts});
    document["members"] = cluster.iter().flat_map(|it| &it.members).map(member).collect();
    let classes = statistics.classes.iter().filter(|class| !class.is_placeholder);
    document["classes"] =
        classes.map(|it| json!({"name": it.name, "records": it.records})).collect();
    document
}

fn member(member: &ClusterMember) -> Value {
    let seconds = |time: Option<Duration>| time.map(|time| time.as_secs_f64());
    json!({
        "node": member.info.node_id.0,
        "address": member.info.addr,
        "rank": member.rank,
        "state": state(member),
        "lag": member.lag,
        "round_trip_seconds": seconds(member.round_trip),
        "silent_seconds": seconds(member.silent_for),
        "health": member.health.as_ref().map(node),
    })
}

pub(crate) const STATES: [&str; 3] = ["up", "silent", "down"];

/// One of [`STATES`].
pub(crate) fn state(member: &ClusterMember) -> &'static str {
    match member.connected {
        true if member.is_silent() => "silent",
        true => "up",
        false => "down",
    }
}

fn node(health: &NodeHealth) -> Value {
    let role = match health.role {
        Role::Follower => "follower",
        Role::PreCandidate | Role::Candidate => "candidate",
        Role::Leader => "leader",
    };
    let (storage, since_unix_ms) = match &health.storage {
        StorageState::Memory => ("memory", None),
        StorageState::Ok => ("ok", None),
        stuck @ StorageState::Stuck { since_unix_ms, .. } => {
            (if stuck.is_full() { "full" } else { "failing" }, *since_unix_ms)
        }
        _ => ("unknown", None),
    };
    json!({
        "version": health.version,
        "phase": health.phase.to_string(),
        "role": role,
        "index": health.index.0,
        "storage": storage,
        "storage_since_unix_ms": since_unix_ms,
        "encrypted": health.encrypted,
        "last_backup_unix_ms": health.last_backup_unix_ms,
        "used_bytes": health.used_bytes,
        "allowed_bytes": health.allowed_bytes,
        "commits_per_second": health.commits_per_second,
        "commits": health.commits,
        "conflicts": health.conflicts,
        "failures": health.failures,
        "certificates": health.certificates.iter().map(certificate).collect::<Value>(),
        "guests": health.guests,
        "guest_list": health.guest_list.iter().map(guest).collect::<Value>(),
        "workers": health.workers,
        "worker_list": health.worker_list.iter().map(worker).collect::<Value>(),
        "arbiter": health.arbiter.as_ref().map(arbiter),
        "statements": health.statements,
        "statement_list": health.statement_list.iter().map(statement).collect::<Value>(),
    })
}

/// Without the text, since this port has no password.
fn statement(it: &StatementInfo) -> Value {
    json!({
        "client": it.client,
        "waiting": it.is_waiting,
        "elapsed_seconds": it.elapsed_ms as f64 / 1e3,
        "busy_seconds": it.busy_ms as f64 / 1e3,
    })
}

fn arbiter(it: &ArbiterStatus) -> Value {
    json!({
        "address": it.address,
        "ready": it.is_ready,
        "alone": it.alone.map(|node| node.0),
        "alone_since_unix_ms": it.alone_since_unix_ms,
        "trouble": it.trouble,
    })
}

fn worker(it: &WorkerInfo) -> Value {
    json!({"process": it.process, "oldest_snapshot": it.oldest_snapshot.map(|index| index.0)})
}

fn certificate(it: &Expiry) -> Value {
    json!({"kind": it.name(), "days_left": it.days_left(), "due": it.is_due()})
}

fn guest(it: &GuestInfo) -> Value {
    let GuestInfo { name, role, address, since_unix_ms, .. } = it;
    json!({"name": name, "role": role, "address": address, "since_unix_ms": since_unix_ms})
}
