//! The status for people: the verdict and the problems first, then the table of the nodes.

use quorate::{ArbiterStatus, ClusterStatus, NodeHealth, NodeId, Role, StorageState};

use super::words::{ago, now_unix_ms, since, wrap};
use super::{cluster_id, log_entries, table};

pub(super) fn screen(status: &ClusterStatus, width: usize) -> String {
    let problems = status.problems().into_iter().map(|problem| format!("PROBLEM: {problem}"));
    let wrapped = |lines: Vec<String>| {
        lines.iter().map(|line| wrap(line, width)).collect::<Vec<_>>().join("\n")
    };
    let parts = [
        wrapped(heading(status)),
        wrapped(problems.chain(unencrypted(status)).collect()),
        table::figures(status, width),
        wrapped([last_backup(status)].into_iter().chain(encryption(status)).collect()),
        wrapped(reports(status).filter_map(certificates).collect()),
        table::guests(status, width),
        wrapped(reports(status).filter_map(unlisted_guests).collect()),
        wrapped(reports(status).flat_map(slowness).collect()),
        wrapped(reports(status).filter_map(lease).collect()),
        wrapped(reports(status).flat_map(workers).collect()),
        wrapped(reports(status).flat_map(statements).collect()),
        wrap(&counts(status), width),
    ];
    parts.into_iter().filter(|part| !part.is_empty()).collect::<Vec<_>>().join("\n\n")
}

fn heading(status: &ClusterStatus) -> Vec<String> {
    let (node, phase) = (status.node_id, status.phase);
    let leads = match status.leader {
        _ if status.role == Role::Leader => format!("leads in term {}", status.term),
        Some(leader) => format!("follows node {leader} in term {}", status.term),
        None => format!("knows no leader, term {}", status.term),
    };
    let mut lines = match cluster_id(status) {
        Some(id) => vec![
            format!("node {node}: {phase}, {leads}"),
            format!("cluster {id}, epoch {}", status.epoch),
        ],
        None => vec![format!("node {node}: {phase}; it belongs to no cluster yet")],
    };
    let name = status.health().map(|it| format!("database {}, ", it.name)).unwrap_or_default();
    lines.push(format!("{name}version {}", status.version));
    lines.push(format!("index {}, {} log entries in memory", status.index.0, log_entries(status)));
    let quorum = if status.quorum { "quorum" } else { "NO QUORUM" };
    let ready = if status.ready { "ready to commit" } else { "NOT READY to commit" };
    lines.push(format!("{quorum}, {ready}"));
    for (node, why) in &status.waiting_for {
        lines.push(format!("  waits for node {node}: {why}"));
    }
    lines.push(match status.can_lose() {
        None if !status.quorum => "can lose: none; this node has no quorum".to_owned(),
        None => "can lose: none; too few nodes work, so the cluster CANNOT COMMIT".to_owned(),
        Some(0) => "can lose: 0 more nodes; the next failure can stop all commits".to_owned(),
        Some(1) => "can lose: 1 more node".to_owned(),
        Some(nodes) => format!("can lose: {nodes} more nodes"),
    });
    lines.extend(status.arbiter().map(arbiter));
    if status.insecure {
        lines.push("INSECURE: only the network keeps strangers out of this node".to_owned());
    }
    lines
}

fn arbiter(arbiter: &ArbiterStatus) -> String {
    let state = match arbiter.alone {
        Some(node) => {
            let time = arbiter.alone_since_unix_ms.map(|at| since(at, now_unix_ms()));
            let time = time.map(|time| format!(" {time}")).unwrap_or_default();
            format!("node {node} is ALONE{time}; no further failure is survived")
        }
        None if arbiter.is_ready => "ready; this node continues if the other one fails".to_owned(),
        None => "NOT READY; this node cannot continue by itself".to_owned(),
    };
    match &arbiter.address {
        Some(address) => format!("arbiter {address}: {state}"),
        None => format!("arbiter: {state}"),
    }
}

/// The reports of the connected nodes.
fn reports(status: &ClusterStatus) -> impl Iterator<Item = (NodeId, &NodeHealth)> {
    let connected = status.members.iter().filter(|member| member.connected);
    connected.filter_map(|member| Some((member.info.node_id, member.health.as_ref()?)))
}

/// Slowness that delays commits is among the problems.
fn slowness((node, health): (NodeId, &NodeHealth)) -> impl Iterator<Item = String> {
    let harmless = health.slow.iter().filter(|slow| !slow.delays_commits);
    harmless.map(move |slow| format!("node {node} {slow}"))
}

/// Nothing for a node that leases have never concerned.
fn lease((node, health): (NodeId, &NodeHealth)) -> Option<String> {
    let lease = health.lease?;
    let counted = |count: u64, what: &str| (count > 0).then(|| format!("{what}: {count}"));
    let waited = format!("commits that waited for holders ({} ms in all)", lease.wait_ms);
    let parts = [
        lease.is_held.then(|| "holds a read lease".to_owned()),
        counted(lease.waits, &waited),
        counted(lease.unleased_reads, "current reads without a lease"),
        counted(lease.stale_reads, "possibly STALE reads of SQLite files"),
    ];
    let parts: Vec<_> = parts.into_iter().flatten().collect();
    (!parts.is_empty()).then(|| format!("node {node}: {}", parts.join("; ")))
}

fn last_backup(status: &ClusterStatus) -> String {
    let newest = reports(status).filter_map(|(_, health)| health.last_backup_unix_ms).max();
    let age = newest.map_or("none known".to_owned(), |at| ago(at, now_unix_ms()));
    format!("last backup: {age}")
}

/// One line if no node is encrypted, and otherwise one for each node with a disk.
fn encryption(status: &ClusterStatus) -> Vec<String> {
    let on_disk = || reports(status).filter(|(_, it)| it.storage != StorageState::Memory);
    if on_disk().all(|(_, health)| health.encrypted == Some(false)) {
        return on_disk().take(1).map(|_| "encryption at rest: off".to_owned()).collect();
    }
    let line = |(node, health): (NodeId, &NodeHealth)| {
        let state = match (health.encrypted, &health.key_fingerprint) {
            (Some(true), Some(key)) => format!("on, key {key}"),
            (Some(false), _) => "off".to_owned(),
            _ => "not reported".to_owned(),
        };
        format!("encryption of node {node}: {state}")
    };
    on_disk().map(line).collect()
}

/// Not a problem: scripts wait for `--check` between the nodes of a rolling encryption.
fn unencrypted(status: &ClusterStatus) -> impl Iterator<Item = String> {
    let nodes = |wanted| reports(status).filter(move |(_, it)| it.encrypted == Some(wanted));
    let encrypted = nodes(true).next();
    nodes(false).filter_map(move |(node, _)| {
        Some(format!(
            "WARNING: node {node} stores its data unencrypted, although node {} encrypts the same \
             data; to encrypt it, stop it, run `quorate key change`, and start it with that key",
            encrypted?.0
        ))
    })
}

/// A line and not a column, since scripts may read the table of the nodes.
fn certificates((node, health): (NodeId, &NodeHealth)) -> Option<String> {
    let find = |is_ca| health.certificates.iter().find(|it| it.is_ca == is_ca);
    let ca = find(true).map(|ca| format!("; its CA {ca}")).unwrap_or_default();
    Some(format!("certificate of node {node} {}{ca}", find(false)?))
}

fn unlisted_guests((node, health): (NodeId, &NodeHealth)) -> Option<String> {
    let more = (health.guests as usize).saturating_sub(health.guest_list.len());
    (more > 0).then(|| format!("guests of node {node} that are not listed: {more}"))
}

/// A line with all processes, and one for each that keeps an old version in memory.
fn workers((node, health): (NodeId, &NodeHealth)) -> Vec<String> {
    if health.workers == 0 {
        return Vec::new();
    }
    let mut all: Vec<_> = health.worker_list.iter().map(|it| it.process.to_string()).collect();
    let more = (health.workers as usize).saturating_sub(all.len());
    all.extend((more > 0).then(|| format!("and {more} more")));
    let old = health.worker_list.iter().filter_map(|it| {
        let index = it.oldest_snapshot.filter(|index| *index < health.index)?.0;
        let (process, behind) = (it.process, health.index.0 - index);
        Some(format!("process {process} holds the snapshot at index {index}, {behind} behind"))
    });
    let first = format!("worker processes of node {node}: {}", all.join(", "));
    [first].into_iter().chain(old).collect()
}

fn statements((node, health): (NodeId, &NodeHealth)) -> impl Iterator<Item = String> {
    let listed = health.statement_list.iter().map(move |it| {
        let [elapsed, busy] = [it.elapsed_ms, it.busy_ms].map(|ms| ms as f64 / 1e3);
        let state = if it.is_waiting { "waiting" } else { "running" };
        let time = format!("busy for {busy:.1} of {elapsed:.1} s");
        format!("statement at node {node}, {state}, {time}, from {}: {}", it.client, it.sql)
    });
    let more = (health.statements as usize).saturating_sub(health.statement_list.len());
    listed
        .chain((more > 0).then(|| format!("statements at node {node} that are not listed: {more}")))
}

fn counts(status: &ClusterStatus) -> String {
    let counts =
        status.counters.named().into_iter().chain([("callback_panics", status.callback_panics)]);
    let counts = counts.filter(|(_, count)| *count > 0);
    let words = counts.map(|(name, count)| format!("{} {count}", name.replace('_', " ")));
    words.collect::<Vec<_>>().join(", ")
}
