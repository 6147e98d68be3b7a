//! `quorate status`: all nodes of a cluster and their problems, as one node sees them.

mod json;
mod screen;
mod table;
mod words;

use std::io::{self, IsTerminal as _};
use std::time::Duration;
use std::{env, thread};

use clap::builder::BoolishValueParser;
use quorate::{AdminClient, ClusterStatus, Role};

use self::json::Shown;
pub(super) use self::json::members;
pub(super) use self::table::listed as table;
use super::{Failure, NOT_READY, Reach, ask_status, connect, to_json};
use crate::{SUCCESS, output};

/// With `--check`: the node can commit, and the cluster is not whole.
const DEGRADED: u8 = 5;

/// `--watch` must not show an old screen for long while the node hangs.
const WATCH_TIMEOUT_S: u64 = 3;

const JSON_HELP: &str = "\
Print one JSON object. In addition to the keys listed at the end of this help, it has:
  database  the database's name
  can_lose  how many more nodes may fail; null without a quorum
  problems  for each problem: kind, node, text
  guests    for each guest: node, name, role, address, serial, since_unix_ms
  arbiter   null, or: address, ready, alone (a node's id), alone_since_unix_ms, trouble
Each entry of members also has lag (in transactions), behind_seconds, round_trip_seconds, \
silent_seconds and health. health is null or that node's last report: version, phase, role, ready, \
index, storage (ok, memory, full or failing), storage_since_unix_ms, storage_error, used_bytes, \
allowed_bytes, memory_bytes, commits_per_second, commits, conflicts, failures, leader_changes, \
misplaced_at (the node's own address, if the member list has a different one), unreachable (the \
nodes that it cannot reach), encrypted (null without a disk, or for an earlier release), \
key_fingerprint, disk_free_bytes, last_backup_unix_ms, guests (a count), certificates (for each: \
kind, which is node or ca, ends_unix_s and days_left), workers (a count), worker_list (for each: \
process and oldest_snapshot), arbiter, lease (held, waits, wait_seconds, unleased_reads and \
stale_reads), slow (for each: cause, which is disk, pauses or distant_leader, seconds and \
delays_commits), statements (a count) and statement_list (for each: client, \
sql without its values, waiting, elapsed_seconds and busy_seconds).";

/// Options of `quorate status`.
#[derive(clap::Args, Clone, Debug)]
#[command(mut_arg("json", |json| json.long_help(JSON_HELP)))]
pub(crate) struct StatusOptions {
    /// Address of any node: host:port, [ipv6]:port or unix:/path. Several addresses, separated by
    /// commas, are tried in order
    #[arg(long, value_name = "ADDR", env = "QUORATE_NODE")]
    node: String,

    /// Exit with status 5 if the node can commit but any node has a problem, or the cluster
    /// survives fewer failures than it is built for
    #[arg(long, env = "QUORATE_CHECK", value_parser = BoolishValueParser::new())]
    check: bool,

    /// Refresh the status until Ctrl-C
    #[arg(long, env = "QUORATE_WATCH", value_parser = BoolishValueParser::new())]
    watch: bool,

    /// Refresh interval of --watch, in seconds, 1 to 3600
    #[arg(long, value_name = "SECONDS", env = "QUORATE_INTERVAL", default_value_t = 1)]
    #[arg(value_parser = clap::value_parser!(u64).range(1..=3600))]
    interval: u64,

    #[command(flatten)]
    pub(crate) reach: Reach,
}

/// Runs `quorate status`.
pub(crate) fn status(options: &StatusOptions) -> u8 {
    if options.watch {
        return watch(options);
    }
    let status = match ask(&mut None, &options.node, &options.reach) {
        Ok(status) => status,
        Err(failure) => return failure.show(options.reach.json),
    };
    output::line(&text(&status, options.reach.json));
    match status.ready {
        false => NOT_READY,
        true if options.check && !status.problems().is_empty() => DEGRADED,
        true if options.check && status.can_lose() < Some(status.built_to_lose()) => {
            output::note(&format!(
                "quorate status: the check failed: the cluster is built to lose {} of its nodes, \
                 and cannot yet. Retry in a few seconds",
                status.built_to_lose()
            ));
            DEGRADED
        }
        true => SUCCESS,
    }
}

/// Ends only when the output's reader has gone. A node that is away is asked again.
fn watch(options: &StatusOptions) -> u8 {
    let mut reach = options.reach.clone();
    reach.timeout = reach.timeout.min(WATCH_TIMEOUT_S);
    let redraws = !reach.json && io::stdout().is_terminal();
    let mut client = None;
    loop {
        let mut shown = match ask(&mut client, &options.node, &reach) {
            Ok(status) => text(&status, reach.json),
            Err(failure) if reach.json => to_json(&failure),
            Err(failure) => words::wrap(&format!("NO ANSWER: {}", failure.error), width()),
        };
        if !reach.json {
            let (time, pause) = (words::clock(words::now_unix_ms()), options.interval);
            shown = format!("{time}, every {pause} s; Ctrl-C ends\n{shown}\n");
        }
        if redraws {
            // Erasing each line as it is written again does not flicker, as a cleared screen does.
            let lines = output::shown(&shown).replace('\n', "\n\x1b[2K");
            output::raw(format!("\x1b[H\x1b[2K{lines}\x1b[J").as_bytes());
        } else if !output::try_line(&shown) {
            return SUCCESS;
        }
        thread::sleep(Duration::from_secs(options.interval));
    }
}

/// Keeps the connection in `client` for the next question, unless it has failed.
fn ask(
    client: &mut Option<AdminClient>,
    node: &str,
    reach: &Reach,
) -> Result<ClusterStatus, Failure> {
    // The node may have closed a connection that was idle, which is no failure of the node.
    if let Some(status) = client.as_mut().and_then(|client| ask_status(client).ok()) {
        return Ok(status);
    }
    *client = None;
    let mut fresh = connect(node, reach)?;
    let status = ask_status(&mut fresh)?;
    *client = Some(fresh);
    Ok(status)
}

fn text(status: &ClusterStatus, is_json: bool) -> String {
    if is_json { to_json(&Shown::from(status)) } else { screen::screen(status, width()) }
}

/// The columns that a line may take. A pipe has no limit, so that `grep` finds whole lines.
fn width() -> usize {
    let given = env::var("COLUMNS").ok().and_then(|columns| columns.parse().ok());
    let width = given.or_else(|| comfy_table::Table::new().width());
    width.filter(|width| *width > 0).map_or(usize::MAX, usize::from)
}

fn cluster_id(status: &ClusterStatus) -> Option<String> {
    (status.cluster_id != 0).then(|| format!("{:032x}", status.cluster_id))
}

fn log_entries(status: &ClusterStatus) -> u64 {
    let (first, last) = status.log_entries;
    if last == 0 { 0 } else { (last + 1).saturating_sub(first) }
}

fn role(role: Role) -> &'static str {
    match role {
        Role::Follower => "follower",
        Role::PreCandidate | Role::Candidate => "candidate",
        Role::Leader => "leader",
    }
}
