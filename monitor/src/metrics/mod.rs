//! The metrics. Their names are a promise to dashboards; `docs/operating/monitoring.md` lists each
//! of them.

mod resources;
mod text;

use quorate::{ClusterMember, ClusterStatus, NodeId, Phase, ProblemKind, Role, StorageState};

pub(crate) use self::text::{Format, Text};
use crate::document::{STATES, state};
use crate::facts::{Absence, Facts};

/// These kinds are served with a count of 0 too, so that a graph of them has no gaps.
const KINDS: [ProblemKind; 18] = [
    ProblemKind::NoQuorum,
    ProblemKind::Storage,
    ProblemKind::WrongAddress,
    ProblemKind::Down,
    ProblemKind::Silent,
    ProblemKind::NotReady,
    ProblemKind::Unreachable,
    ProblemKind::Lagging,
    ProblemKind::Memory,
    ProblemKind::Procedures,
    ProblemKind::Certificate,
    ProblemKind::Restart,
    ProblemKind::SetAside,
    ProblemKind::Clock,
    ProblemKind::Backup,
    ProblemKind::Alone,
    ProblemKind::Arbiter,
    ProblemKind::Slow,
];

/// The body of `/metrics`. Without facts it only says that the node does not answer.
pub(crate) fn exposition(facts: Option<&Facts>, format: Format) -> String {
    let mut text = Text::new(format);
    responsive(&mut text, facts.is_some());
    if let Some(facts) = facts {
        condition(&mut text, facts);
        commits(&mut text, facts);
        memory(&mut text, facts);
        resources::backup(&mut text, &facts.health);
        if let Some(cluster) = &facts.cluster {
            consensus(&mut text, facts, cluster);
            peers(&mut text, cluster);
            pair(&mut text, cluster);
            lease(&mut text, &facts.health);
            let help = "The duration of this node's commits and calls.";
            text.histogram("commit_latency_seconds", help, &facts.health.latency);
            resources::node(&mut text, &facts.health);
        }
    }
    resources::process(&mut text);
    text.finish()
}

/// The body of `/metrics` while there is no database.
pub(crate) fn without_database(absence: &Absence, format: Format) -> String {
    let mut text = Text::new(format);
    responsive(&mut text, true);
    if let Some((name, node)) = &absence.identity {
        build_info(&mut text, env!("CARGO_PKG_VERSION"), name, Some(*node));
    }
    writable(&mut text, Some("starting"));
    quorum(&mut text, None);
    if let Some(health) = &absence.health {
        resources::node(&mut text, health);
    }
    resources::process(&mut text);
    text.finish()
}

fn responsive(text: &mut Text, is_responsive: bool) {
    text.gauge("responsive", "Whether the database answered within 2 s.").flag(is_responsive);
}

fn build_info(text: &mut Text, version: &str, name: &str, node: Option<NodeId>) {
    let node = node.map(|node| node.to_string()).unwrap_or_default();
    text.gauge("build_info", "The version, the database's name and the node's id.");
    text.sample("", &[("version", version), ("database", name), ("node", &node)], 1);
}

fn writable(text: &mut Text, obstacle: Option<&str>) {
    text.gauge("writable", "Whether this node can commit; if not, the label says why.");
    text.labelled("reason", obstacle.unwrap_or_default(), u8::from(obstacle.is_none()));
}

fn quorum(text: &mut Text, can_lose: Option<u32>) {
    text.gauge("has_quorum", "Whether the working nodes that this node reaches are a quorum.");
    text.flag(can_lose.is_some());
    text.gauge("can_lose", "How many more nodes may fail; -1 without a quorum.");
    text.value(can_lose.map_or(-1, i64::from));
}

fn condition(text: &mut Text, facts: &Facts) {
    let health = &facts.health;
    build_info(text, &health.version, &health.name, facts.cluster.as_ref().map(|it| it.node_id));
    writable(text, facts.obstacle().map(|(name, _)| name));
    text.gauge("problems", "The problems that this node sees on all nodes.");
    let mut kinds: Vec<_> = facts.problems.iter().map(|it| it.kind).chain(KINDS).collect();
    kinds.sort_unstable();
    kinds.dedup();
    for kind in kinds {
        let count = facts.problems.iter().filter(|problem| problem.kind == kind).count();
        text.labelled("kind", kind.name(), count);
    }
    text.gauge("storage_stuck", "Whether this node cannot write to its disk, for any reason.");
    text.flag(matches!(health.storage, StorageState::Stuck { .. }));
    text.gauge("storage_full", "Whether this node's disk or quota is full.");
    text.flag(health.storage.is_full());
}

fn commits(text: &mut Text, facts: &Facts) {
    let Facts { health, statistics, .. } = facts;
    text.gauge("index", "The newest transaction that can be read here.").value(health.index.0);
    text.counter("commits_total", "Commits and calls made on this node, by outcome.");
    text.labelled("result", "ok", health.commits).labelled("result", "conflict", health.conflicts);
    if let Some(cluster) = &facts.cluster {
        text.labelled("result", "quorum_lost", cluster.counters.no_quorum);
        text.labelled("result", "timeout", cluster.counters.in_doubt);
    }
    text.counter("commit_failures_total", "Commits and calls that failed, except by a conflict.");
    text.value(health.failures);
    text.gauge("oldest_snapshot_lag_seq", "Transactions since the oldest snapshot that is read.");
    text.value(statistics.visible_index.0.saturating_sub(statistics.oldest_snapshot.0));
    text.gauge("subscribers", "Subscriptions and observers.").value(statistics.subscribers);
    text.counter("subscriber_lags_total", "Times that a subscriber missed changes.");
    text.value(statistics.lags);
}

fn lease(text: &mut Text, health: &quorate::NodeHealth) {
    let lease = health.lease.unwrap_or_default();
    text.gauge("read_lease_held", "Whether all commits wait for this node's read lease.");
    text.flag(lease.is_held);
    text.counter("lease_waits_total", "Commits and calls here that waited for lease holders.");
    text.value(lease.waits);
    text.counter("lease_wait_seconds_total", "The time that they waited.");
    text.value(lease.wait_ms as f64 / 1e3);
    text.counter(
        "unleased_reads_total",
        "Current reads that found no lease, and asked the leader.",
    );
    text.value(lease.unleased_reads);
    text.counter("stale_reads_total", "Reads of SQLite files that fell back to the local copy.");
    text.value(lease.stale_reads);
}

fn memory(text: &mut Text, facts: &Facts) {
    let statistics = &facts.statistics;
    text.gauge("memory_bytes", "The size of the records, as it counts against the limit.");
    text.labelled("pool", "replicated", statistics.used_bytes);
    text.labelled("pool", "local", statistics.used_local_bytes);
    text.gauge("memory_limit_bytes", "The size from which commits that add data fail.");
    text.labelled("pool", "replicated", statistics.allowed_bytes);
    text.labelled("pool", "local", statistics.allowed_local_bytes);
    text.gauge("memory_allocated_bytes", "The memory of records, indexes and old versions.");
    text.value(statistics.memory_bytes);
    text.gauge("memory_retired_bytes", "The memory that only old snapshots still need.");
    text.value(statistics.retired_bytes);
    text.gauge("memory_resident_bytes", "All memory for the data, with free space and copies.");
    text.value(statistics.resident_bytes);
    text.counter("expired_records_total", "Records deleted by expires and keep rules.");
    text.value(statistics.expired);
    text.gauge("expiry_lag_seconds", "For how long the most overdue record has been due.");
    text.value(statistics.expiry_lag_ms as f64 / 1e3);
    text.gauge("records", "Records of each class.");
    for class in statistics.classes.iter().filter(|class| !class.is_placeholder) {
        text.labelled("class", &class.name, class.records);
    }
}

fn consensus(text: &mut Text, facts: &Facts, cluster: &ClusterStatus) {
    let has_ended = cluster.phase == Phase::Ended;
    text.gauge("has_ended", "Whether this node has left its cluster.").flag(has_ended);
    quorum(text, facts.can_lose());
    text.gauge("has_leader", "Whether this node knows a leader.");
    text.flag(cluster.leader.is_some() && !has_ended);
    text.gauge("is_leader", "Whether this node is the leader.");
    text.flag(cluster.role == Role::Leader && !has_ended);
    text.gauge("term", "This node's term.").value(cluster.term);
    text.counter("leader_changes_total", "Times that this node saw a leader begin a term.");
    text.value(facts.health.leader_changes);
    text.gauge("members", "The nodes of the cluster, by state.");
    for name in STATES {
        text.labelled("state", name, cluster.members.iter().filter(|it| state(it) == name).count());
    }
    text.counter("events_total", "The counters of quorate status.");
    let panics = [("callback_panics", cluster.callback_panics)];
    for (name, count) in cluster.counters.named().into_iter().chain(panics) {
        text.labelled("event", name, count);
    }
}

/// These have samples only with an arbiter.
fn pair(text: &mut Text, cluster: &ClusterStatus) {
    let arbiter = cluster.arbiter();
    text.gauge("pair_arbiter_ready", "Whether this node would continue if its peer failed.");
    text.known(arbiter.map(|it| u8::from(it.is_ready)));
    text.gauge("pair_alone", "Whether a node of the pair runs without its peer.");
    if let Some(arbiter) = arbiter {
        for node in cluster.members.iter().map(|member| member.info.node_id) {
            text.labelled("peer", &node.to_string(), u8::from(arbiter.alone == Some(node)));
        }
    }
    text.gauge("pair_alone_since_timestamp_seconds", "Since when one node runs without its peer.");
    text.known(arbiter.and_then(|it| it.alone_since_unix_ms).map(|unix_ms| unix_ms as f64 / 1e3));
}

fn peers(text: &mut Text, cluster: &ClusterStatus) {
    let each = |text: &mut Text, value: fn(&ClusterMember) -> Option<f64>| {
        for member in &cluster.members {
            if let Some(value) = value(member) {
                text.labelled("peer", &member.info.node_id.to_string(), value);
            }
        }
    };
    fn answering(member: &ClusterMember) -> Option<&ClusterMember> {
        (state(member) == "up").then_some(member)
    }
    text.gauge("peer_up", "Whether a node is connected to this node and answers.");
    each(text, |it| Some(answering(it).map_or(0.0, |_| 1.0)));
    text.gauge("peer_rtt_seconds", "The last round trip to a node that answers.");
    each(text, |it| Some(answering(it)?.round_trip?.as_secs_f64()));
    text.gauge("replication_lag_seq", "Transactions that a node lacks.");
    each(text, |it| Some(answering(it)?.lag? as f64));
    text.gauge("replication_lag_seconds", "For how long a node has not caught up.");
    each(text, |it| Some(answering(it)?.behind_for.as_secs_f64()));
}
