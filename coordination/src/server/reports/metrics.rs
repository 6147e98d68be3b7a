//! The keys of `mntr`, of the command `monitor` and of the port for Prometheus. A key that Quorate
//! does not measure is left out, so that no dashboard shows an invented zero.

use std::fs;

use nix::sys::resource::{Resource, getrlimit};
use quorate::{ClusterMember, ClusterStatus};
use serde_json::Value;

use super::VERSION;
use super::facts::Facts;
use crate::clients::Service;
use crate::heartbeat::Mode;

type Metrics = Vec<(&'static str, Value)>;

/// The keys that ZooKeeper gives to Prometheus as counters. The other numbers are gauges there.
const COUNTERS: [&str; 8] = [
    "bytes_received_count",
    "commit_count",
    "connection_rejected",
    "connection_request_count",
    "response_bytes",
    "snap_count",
    "tls_handshake_exceeded",
    "unsuccessful_handshake",
];

/// The numbers in Prometheus's text format. There are no facts while no server runs.
pub(super) fn for_prometheus(facts: Option<&Facts>) -> String {
    let serves = facts.is_some_and(|facts| facts.summary.service == Service::Full);
    let mut all = facts.map(metrics).unwrap_or_default();
    all.push(("quorate_serving", u8::from(serves).into()));
    let family = |(key, value): (&str, Value)| {
        let kind = if COUNTERS.contains(&key) { "counter" } else { "gauge" };
        format!("# HELP {key} {key}\n# TYPE {key} {kind}\n{key} {value}\n")
    };
    all.into_iter().filter(|(_, value)| value.is_number()).map(family).collect()
}

pub(super) fn metrics(facts: &Facts) -> Metrics {
    let (summary, statistics) = (&facts.summary, &facts.statistics);
    let mut all: Metrics = vec![
        ("version", VERSION.into()),
        ("server_state", summary.state().into()),
        ("uptime", summary.uptime_ms.into()),
        ("avg_latency", summary.average_ms().into()),
        ("max_latency", summary.traffic.max_ms.into()),
        ("min_latency", summary.traffic.min_ms.into()),
        ("packets_received", summary.traffic.received.into()),
        ("packets_sent", summary.traffic.sent().into()),
        ("num_alive_connections", summary.connections.into()),
        ("outstanding_requests", summary.outstanding.into()),
        ("znode_count", summary.totals.znodes.into()),
        ("watch_count", facts.watches.into()),
        ("ephemerals_count", summary.totals.ephemerals.into()),
        ("approximate_data_size", summary.totals.data_bytes.into()),
        ("global_sessions", summary.totals.sessions.into()),
        ("local_sessions", facts.read_only_sessions.into()),
        ("auth_failed_count", summary.failed_logins.into()),
        ("connection_request_count", summary.counts.arrived.into()),
        ("connection_rejected", summary.counts.rejected.into()),
        ("bytes_received_count", summary.counts.received_bytes.into()),
        ("response_bytes", summary.counts.sent_bytes.into()),
        ("outstanding_tls_handshake", summary.handshakes.into()),
        ("tls_handshake_exceeded", summary.counts.excess_handshakes.into()),
        ("unsuccessful_handshake", summary.counts.failed_handshakes.into()),
        ("quorate_used_bytes", statistics.used_bytes.into()),
        ("quorate_allowed_bytes", statistics.allowed_bytes.into()),
    ];
    if let Ok(open) = fs::read_dir("/dev/fd") {
        // One of them is the listing itself.
        all.push(("open_file_descriptor_count", open.skip(1).count().into()));
    }
    if let Ok((limit, _)) = getrlimit(Resource::RLIMIT_NOFILE) {
        all.push(("max_file_descriptor_count", limit.into()));
    }
    all.extend(facts.cluster.iter().flat_map(|cluster| of_cluster(cluster, summary.mode)));
    all
}

fn of_cluster(cluster: &ClusterStatus, mode: Mode) -> Metrics {
    let state = match mode {
        Mode::Leader => "leading - broadcast",
        Mode::Follower => "following - broadcast",
        Mode::Observer => "observing - broadcast",
        Mode::Standalone | Mode::CutOff => "looking - election",
    };
    let voters = cluster.members.iter().filter(|member| member.info.qrank > 0).count();
    let mut all: Metrics = vec![
        ("peer_state", state.into()),
        ("quorum_size", voters.into()),
        ("commit_count", cluster.counters.applied.into()),
        ("snap_count", cluster.counters.images_sent.into()),
        ("quorate_term", cluster.term.into()),
    ];
    if mode == Mode::Leader {
        let count = |is_meant: fn(&ClusterMember) -> bool| {
            let others = cluster.members.iter().filter(|it| it.info.node_id != cluster.node_id);
            Value::from(others.filter(|it| it.connected && is_meant(it)).count())
        };
        all.extend([
            ("learners", count(|_| true)),
            ("followers", count(|_| true)), // the name of `learners` before 3.6
            ("synced_followers", count(|it| it.joined && it.rank > 0)),
            (
                "synced_non_voting_followers",
                count(|it| it.joined && it.rank == 0 && it.info.qrank > 0),
            ),
            ("synced_observers", count(|it| it.joined && it.info.qrank == 0)),
        ]);
    }
    all
}
