//! The demo: a cluster of processes on this machine that loads real data, loses its leader, runs
//! conflicting transactions, and is then checked write by write.
//!
//! It is `quorate demo`, and also the program `quorate-demo`. That program is a newcomer's first
//! build, so this crate must not use SQL or anything else above the crate `quorate`.
//!
//! ```text
//!   conductor (this process)              node processes (`internal-node`)
//!   ------------------------   commands   ------------------------------------
//!   phases, model, judgement  --------->  node: command loop
//!   figures, summary          <---------  work: load, changes; dump: records and indexes
//!                              reports    (the database itself, over loopback TCP)
//! ```
//!
//! The conductor never opens a database. It judges by the nodes' reports: the operations that they
//! announced and their outcomes (`model`), and the records they hold at the end (`verify`).

mod conductor;
mod data;
mod dump;
mod figures;
mod model;
mod node;
mod options;
mod processes;
mod progress;
mod protocol;
mod reporter;
mod stay;
mod summary;
mod verify;
mod work;

use std::collections::BTreeMap;
use std::ffi::OsString;
use std::io;
use std::sync::Arc;
use std::sync::atomic::AtomicBool;

use quorate_output as output;
use signal_hook::consts::{SIGHUP, SIGINT, SIGTERM};

use conductor::{Conductor, DemoError};
use progress::Progress;
use summary::{NodeSummary, Summary};
use verify::Verdict;

pub use node::run as run_node;
pub use options::DemoOptions;

const SUCCESS: u8 = 0;

const FAILURE: u8 = 1;

/// The status that shells give to a command that SIGINT ended.
const INTERRUPTED: u8 = 130;

/// Runs the demo, prints the summary, and returns the exit status.
///
/// `program` starts a process that calls [`run_node`] when it gets the argument `internal-node`.
/// `command` is what the user types for the `quorate` command, if the caller is that command.
pub fn run(options: &DemoOptions, program: &[OsString], command: Option<&str>) -> u8 {
    let interrupted = match catch_signals() {
        Ok(interrupted) => interrupted,
        Err(error) => {
            output::note(&format!("quorate: cannot install signal handlers: {error}"));
            return FAILURE;
        }
    };
    let progress = Progress::new(options.quiet || options.json);
    let mut conductor = Conductor::new(options, program, &interrupted, &progress);
    let mut summary = Summary { version: env!("CARGO_PKG_VERSION"), ..Summary::default() };
    let result = conduct(&mut conductor, &mut summary);
    fill(&mut summary, &conductor);
    progress.finish();
    let code = match &result {
        Err(DemoError::Interrupted) => INTERRUPTED,
        Ok(()) if summary.checks.iter().all(|check| check.ok) => SUCCESS,
        _ => FAILURE,
    };
    summary.ok = code == SUCCESS;
    summary.error = result.err().map(|error| error.to_string());
    // Dropping the conductor ends the processes.
    let staying = (options.stay && summary.ok).then_some(conductor);
    output::line(&if options.json { summary.to_json() } else { summary.to_text() });
    staying.map_or(code, |mut conductor| conductor.stay(command))
}

/// Runs all phases. After an error, the summary and the conductor hold the results so far.
fn conduct(conductor: &mut Conductor<'_>, summary: &mut Summary) -> Result<(), DemoError> {
    conductor.open()?;
    conductor.setup()?;
    conductor.begin_load();
    summary.failover_skipped = conductor.failover_skipped();
    if summary.failover_skipped.is_none() {
        summary.failover = Some(conductor.failover()?);
    }
    conductor.finish_load()?;
    conductor.change()?;
    conductor.settle()?;
    let verdicts = conductor.check()?;
    summary.records = verdicts.first().map(|v| v.records.clone()).unwrap_or_default();
    summary.nodes = node_summaries(conductor, &verdicts);
    if conductor.options.stay { Ok(()) } else { conductor.stop() }
}

fn fill(summary: &mut Summary, conductor: &Conductor<'_>) {
    let counts = conductor.model.counts();
    summary.commits = counts.acknowledged;
    summary.in_doubt = counts.in_doubt;
    summary.refused = counts.refused;
    summary.elapsed_s = conductor.elapsed().as_secs_f64();
    if summary.nodes.is_empty() {
        summary.nodes = node_summaries(conductor, &[]);
    }
    summary.commits_per_second = summary.nodes.iter().map(|node| node.commits_per_second).sum();
    if let Some(failover) = &mut summary.failover {
        let gaps = summary.nodes.iter().filter_map(|node| node.failover_gap_ms);
        failover.gap_ms = gaps.reduce(f64::max);
    }
    if let Some((index, hash)) = conductor.nodes.first().and_then(|node| node.reached.clone()) {
        (summary.index, summary.state_hash) = (index, Some(hash));
    }
    summary.checks.clone_from(&conductor.checks);
}

fn node_summaries(conductor: &Conductor<'_>, verdicts: &[Verdict]) -> Vec<NodeSummary> {
    let records = |verdict: &Verdict| BTreeMap::values(&verdict.records).sum();
    (0..)
        .zip(&conductor.nodes)
        .map(|(node, view)| NodeSummary {
            node,
            restarted: view.restarted,
            commits: view.figures.commits(),
            commits_per_second: view.figures.commits_per_second(),
            p50_us: view.figures.latency_us(0.50),
            p99_us: view.figures.latency_us(0.99),
            retries: view.figures.retries,
            failover_gap_ms: conductor.failover_gap_ms(node),
            records: verdicts.get(node as usize).map_or(0, records),
            state_hash: view.reached.as_ref().map(|(_, hash)| hash.clone()),
        })
        .collect()
}

/// A flag that is set by SIGINT (Ctrl-C), SIGTERM and SIGHUP.
fn catch_signals() -> io::Result<Arc<AtomicBool>> {
    let flag = Arc::new(AtomicBool::new(false));
    for signal in [SIGINT, SIGTERM, SIGHUP] {
        signal_hook::flag::register(signal, Arc::clone(&flag))?;
    }
    Ok(flag)
}
