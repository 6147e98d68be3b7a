//! The AdminServer's commands, with ZooKeeper's keys. Each is a function of the facts, so none can
//! change anything.

use quorate::NodeInfo;
use serde_json::{Value, json};

use super::facts::{Facts, Listed};
use super::metrics::metrics;
use super::{NOT_SERVING, VERSION};
use crate::clients::Service;
use crate::heartbeat::Mode;
use crate::options::ServerOptions;

pub(super) struct Command {
    /// The first name is the main one.
    pub(super) names: &'static [&'static str],
    body: fn(&Facts) -> Value,
}

pub(super) const COMMANDS: &[Command] = &[
    Command { names: &["configuration", "conf", "config"], body: configuration },
    Command { names: &["connections", "cons"], body: |facts| with_lists(json!({}), facts, full) },
    Command { names: &["dirs"], body: dirs },
    Command { names: &["dump"], body: dump },
    Command { names: &["environment", "env", "envi"], body: |_| environment() },
    Command { names: &["is_read_only", "isro"], body: is_read_only },
    Command { names: &["leader", "lead"], body: leader },
    Command { names: &["monitor", "mntr"], body: |facts| metrics(facts).into_iter().collect() },
    Command { names: &["ruok"], body: |_| json!({}) },
    Command { names: &["server_stats", "srvr"], body: server_stats },
    Command {
        names: &["stats", "stat"],
        body: |facts| with_lists(server_stats(facts), facts, brief),
    },
    Command { names: &["voting_view"], body: voting_view },
    Command { names: &["watch_summary", "wchs"], body: watch_summary },
    Command { names: &["watches", "wchc"], body: watches },
    Command { names: &["watches_by_path", "wchp"], body: watches_by_path },
    Command { names: &["zabstate"], body: zabstate },
];

/// A command that is one of these words needs it in the whitelist, since the AdminServer has no
/// login.
const GUARDED: [&str; 4] = ["dirs", "dump", "wchc", "wchp"];

impl Command {
    pub(super) fn is_allowed(&self, options: &ServerOptions) -> bool {
        self.names.iter().all(|name| !GUARDED.contains(name) || options.allows_word(name))
    }

    /// There are no facts while no server runs.
    pub(super) fn answer(&self, facts: Option<&Facts>) -> Value {
        let name = self.names[0];
        let body = match (name, facts) {
            ("environment", _) => environment(),
            ("zabstate", None) => json!({"voting": false, "zabstate": "election"}),
            (_, Some(facts)) if facts.summary.service != Service::None || name == "zabstate" => {
                (self.body)(facts)
            }
            _ => json!({"error": NOT_SERVING}),
        };
        merged(json!({"command": name, "error": null}), body)
    }
}

fn environment() -> Value {
    json!({"zookeeper.version": VERSION})
}

fn dirs(facts: &Facts) -> Value {
    let (checkpoint_bytes, log_bytes) = facts.source.folder_bytes();
    json!({"datadir_size": checkpoint_bytes, "logdir_size": log_bytes})
}

/// As on ZooKeeper's followers, no session has a time of expiry.
fn dump(facts: &Facts) -> Value {
    match facts.sessions() {
        Ok(sessions) => json!({
            "expiry_time_to_session_ids": {},
            "session_id_to_ephemeral_paths": sessions.ephemerals.by_session(),
            "left_out": sessions.ephemerals.left_out,
        }),
        Err(error) => json!({"error": error.to_string()}),
    }
}

fn watches(facts: &Facts) -> Value {
    let watches = facts.watch_list();
    json!({"session_id_to_watched_paths": watches.by_session(), "left_out": watches.left_out})
}

fn watches_by_path(facts: &Facts) -> Value {
    let watches = facts.watch_list();
    json!({"path_to_session_ids": watches.by_path(), "left_out": watches.left_out})
}

fn merged(mut object: Value, more: Value) -> Value {
    if let (Value::Object(object), Value::Object(more)) = (&mut object, more) {
        object.extend(more);
    }
    object
}

/// Numbers only: other settings may name files.
fn configuration(facts: &Facts) -> Value {
    let number = |(name, value): &(String, String)| {
        let mut key = String::new();
        for char in name.chars() {
            key.extend(char.is_ascii_uppercase().then_some('_'));
            key.push(char.to_ascii_lowercase());
        }
        Some((key, value.parse::<i64>().ok()?))
    };
    facts.settings.iter().filter_map(number).collect()
}

fn with_lists(object: Value, facts: &Facts, entry: fn(&Listed) -> Value) -> Value {
    let list = |is_secure| -> Value {
        facts.listed.iter().filter(|listed| listed.is_secure == is_secure).map(entry).collect()
    };
    merged(object, json!({"connections": list(false), "secure_connections": list(true)}))
}

fn brief(listed: &Listed) -> Value {
    json!({
        "remote_socket_address": listed.address.to_string(),
        "interest_ops": u8::from(listed.is_reading),
        "outstanding_requests": listed.queued,
        "packets_received": listed.traffic.received,
        "packets_sent": listed.traffic.sent(),
    })
}

fn full(listed: &Listed) -> Value {
    let (session, timeout_ms) = listed.session.unwrap_or_default();
    let more = json!({
        "session_id": session,
        "session_timeout": timeout_ms,
        "established": listed.accepted_ms,
        "last_operation": listed.operation(),
        "last_cxid": listed.last.xid,
        "last_zxid": listed.last.zxid,
        "last_response_time": listed.last.at_ms,
        "last_latency": listed.last.latency_ms,
        "min_latency": listed.traffic.min_ms,
        "avg_latency": listed.traffic.average_ms(),
        "max_latency": listed.traffic.max_ms,
    });
    merged(brief(listed), more)
}

fn is_read_only(facts: &Facts) -> Value {
    json!({"read_only": facts.summary.service == Service::ReadOnly})
}

fn server_stats(facts: &Facts) -> Value {
    let summary = &facts.summary;
    let stats = json!({
        "server_state": summary.state(),
        "uptime": summary.uptime_ms,
        "packets_sent": summary.traffic.sent(),
        "packets_received": summary.traffic.received,
        "min_latency": summary.traffic.min_ms,
        "avg_latency": summary.average_ms(),
        "max_latency": summary.traffic.max_ms,
        "outstanding_requests": summary.outstanding,
        "last_processed_zxid": summary.zxid,
        "num_alive_client_connections": summary.connections,
        "auth_failed_count": summary.failed_logins,
    });
    let znodes = summary.totals.znodes;
    merged(
        is_read_only(facts),
        json!({"version": VERSION, "server_stats": stats, "node_count": znodes}),
    )
}

fn watch_summary(facts: &Facts) -> Value {
    json!({
        "num_connections": facts.watchers,
        "num_paths": facts.watched_paths,
        "num_total_watches": facts.watches,
    })
}

/// A node's `myid` and its address for clients, from its line in `/zookeeper/config`. Without such
/// lines a node has the default id.
fn server_of<'f>(facts: &'f Facts, node: &NodeInfo) -> Option<(u64, Option<&'f str>)> {
    if facts.membership.is_empty() {
        return Some((u64::from(node.node_id.0) + 1, None));
    }
    facts.membership.lines().find_map(|line| {
        let (id, addresses) = line.strip_prefix("server.")?.split_once('=')?;
        let id = id.parse().ok()?;
        // Servers may know each other by other addresses than the list has.
        let is_meant = match facts.nodes().get(&id) {
            Some(known) => *known == node.node_id.0,
            None => addresses.strip_prefix(&node.addr).is_some_and(|rest| rest.starts_with(':')),
        };
        is_meant.then(|| (id, addresses.split(';').nth(1)))
    })
}

fn leader(facts: &Facts) -> Value {
    let Some(cluster) = &facts.cluster else {
        return json!({"error": "a standalone server has no leader"});
    };
    let mut nodes = cluster.members.iter().map(|member| &member.info);
    let leader = nodes.find(|node| Some(node.node_id) == cluster.leader);
    json!({
        "is_leader": cluster.leader == Some(cluster.node_id),
        "leader_id": leader.and_then(|node| server_of(facts, node)).map(|(id, _)| id),
        "leader_ip": leader.and_then(|node| node.addr.rsplit_once(':')).map_or("", |it| it.0),
    })
}

fn voting_view(facts: &Facts) -> Value {
    let members = facts.cluster.iter().flat_map(|cluster| &cluster.members);
    let voters = members.filter(|member| member.info.qrank > 0).filter_map(|member| {
        let (id, client_address) = server_of(facts, &member.info)?;
        let view = json!({
            "server_addresses": [member.info.addr],
            "election_addresses": [member.info.addr],
            "client_address": client_address,
            "learner_type": "participant",
        });
        Some((id.to_string(), view))
    });
    json!({"current_config": voters.collect::<Value>()})
}

fn zabstate(facts: &Facts) -> Value {
    let Some(cluster) = &facts.cluster else { return json!({"voting": false, "zabstate": ""}) };
    let own = cluster.members.iter().find(|member| member.info.node_id == cluster.node_id);
    json!({
        "myid": configuration(facts)["server_id"],
        "is_leader": facts.summary.mode == Mode::Leader,
        "voting": own.is_some_and(|own| own.rank > 0),
        "last_zxid": format!("{:#x}", facts.summary.zxid),
        "zabstate": if facts.summary.mode == Mode::CutOff { "election" } else { "broadcast" },
    })
}
