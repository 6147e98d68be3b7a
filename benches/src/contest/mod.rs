//! Three nodes of Quorate beside three of others, all on this machine and in memory.
//!
//! A full run writes `benches/results/cluster.json` and `cluster.svg`, or `cluster-scale.json` and
//! the like. A run with `--quick` or with a selection writes nothing.

pub(crate) mod contenders;
mod distance;
mod meter;
pub(crate) mod turns;

use std::path::Path;
use std::sync::mpsc::{RecvTimeoutError, channel};
use std::time::Duration;
use std::{fs, thread};

use clap::ValueEnum as _;
use quorate_bench_report::{Row, plot, write};

use crate::clusters::load::CLIENTS_MAX;
use crate::clusters::nodes::{Nodes, Setup};
use crate::clusters::place::Place;
use crate::clusters::{Cluster, Workload};
use crate::machine::resident_mb;
use crate::{AnyError, Length, RESULTS};
use contenders::NAMES;
use turns::Plan;

/// If anything hangs, this process ends after this time, and with it all its children.
const LIMIT: Duration = Duration::from_secs(3 * 3600);

pub(crate) const CLIENTS: [u64; 4] = [1, 8, 64, CLIENTS_MAX];

/// The cluster sizes of `scale`.
const SIZES: [usize; 4] = [1, 3, 5, 7];

#[derive(clap::Args)]
pub(crate) struct Arguments {
    #[command(subcommand)]
    variant: Option<Variant>,
    /// Only these contenders.
    #[arg(long, global = true, value_delimiter = ',', value_parser = NAMES)]
    only: Option<Vec<String>>,
    /// Only these workloads.
    #[arg(long, global = true, value_delimiter = ',')]
    workload: Option<Vec<Workload>>,
    /// Only these numbers of clients.
    #[arg(long, global = true, value_delimiter = ',')]
    #[arg(value_parser = clap::value_parser!(u64).range(1..=CLIENTS_MAX))]
    clients: Option<Vec<u64>>,
    #[command(flatten)]
    length: Length,
}

#[derive(clap::Subcommand, Clone, Copy)]
enum Variant {
    /// Writes with 1, 3, 5 and 7 nodes of Quorate. They share this machine's processors, so this
    /// shows the work that each node adds, not the time that more machines would take.
    Scale,
    /// Nodes with a round trip of this many milliseconds between them. Needs root.
    Apart { ms: u32 },
}

pub(crate) fn run(arguments: Arguments) -> Result<Vec<Row>, AnyError> {
    if let Some(Variant::Apart { ms }) = arguments.variant
        && !distance::is_there()
    {
        return distance::again(ms).map(|()| Vec::new());
    }
    let (done, wait) = channel();
    thread::spawn(move || done.send(measure(arguments)));
    wait.recv_timeout(LIMIT).map_err(|error| match error {
        RecvTimeoutError::Timeout => "it took too long",
        RecvTimeoutError::Disconnected => "it panicked",
    })?
}

fn measure(arguments: Arguments) -> Result<Vec<Row>, AnyError> {
    let Arguments { variant, only, workload, clients, length } = arguments;
    let is_whole = !length.quick && only.is_none() && workload.is_none() && clients.is_none();
    let (name, all_workloads, all_clients): (_, &[Workload], &[u64]) = match variant {
        None => ("cluster".to_owned(), Workload::value_variants(), &CLIENTS),
        Some(Variant::Scale) => ("cluster-scale".to_owned(), &[Workload::Write], &[1, 64]),
        Some(Variant::Apart { ms }) => {
            let workloads = &[Workload::Write, Workload::ReadLinearizable];
            (format!("cluster-{ms}ms"), workloads, &[1, 64, CLIENTS_MAX])
        }
    };
    let (warm_up_s, rounds, turn_ms) = if length.quick { (2, 1, 300) } else { (10, 3, 1_000) };
    let plan = Plan {
        workloads: workload.unwrap_or_else(|| all_workloads.to_vec()),
        clients: clients.unwrap_or_else(|| all_clients.to_vec()),
        warm_up: Some(Duration::from_secs(warm_up_s)),
        rounds,
        turn: Duration::from_millis(turn_ms),
        moves_clients: true,
    };
    let rows = match variant {
        Some(Variant::Scale) => compare_sizes(&plan)?,
        _ => compare_contenders(&plan, &only.unwrap_or_else(|| NAMES.map(str::to_owned).into()))?,
    };
    if is_whole {
        write(Path::new(RESULTS), &name, &rows)?;
    }
    if is_whole && variant.is_none() {
        fs::write(Path::new(RESULTS).join("cluster.svg"), svg(&rows))?;
    }
    Ok(rows)
}

fn compare_sizes(plan: &Plan) -> Result<Vec<Row>, AnyError> {
    let start = |nodes| Ok(Box::new(Nodes::start(nodes, Setup::Memory)?) as Box<dyn Cluster>);
    turns::measure(plan, &mut SIZES.into_iter().map(start).collect::<Result<Vec<_>, AnyError>>()?)
}

fn compare_contenders(plan: &Plan, names: &[String]) -> Result<Vec<Row>, AnyError> {
    let place = Place::in_memory("cluster")?;
    let mut clusters: Vec<Box<dyn Cluster>> = Vec::new();
    for name in names {
        clusters.extend(contenders::start(name, &place.path().join(name))?);
    }
    let loaded_mb = mb_a_node(&clusters)?;
    let rows = turns::measure(plan, &mut clusters)?;
    for ((cluster, loaded), worked) in clusters.iter().zip(loaded_mb).zip(mb_a_node(&clusters)?) {
        let name = cluster.name();
        println!(
            "{name}: {loaded:.0} MB a node with the data, {worked:.0} after the clients' work"
        );
    }
    Ok(rows)
}

/// Memory per node of each cluster, MB. For Quorate it includes the clients, which run in the
/// nodes' processes.
fn mb_a_node(clusters: &[Box<dyn Cluster>]) -> Result<Vec<f64>, AnyError> {
    let all_processes = clusters.iter().map(|cluster| cluster.processes());
    let mean = |processes: Vec<u32>| {
        let sizes = processes.iter().map(|process| resident_mb(*process));
        Ok(sizes.sum::<Result<f64, AnyError>>()? / processes.len() as f64)
    };
    all_processes.map(mean).collect()
}

/// A panel for each workload, with one client at the leader and more clients spread.
fn svg(rows: &[Row]) -> String {
    let panel = |workload: &Workload| {
        let is_shown = |row: &&Row| {
            let from = if row.threads == 1 { "leader" } else { "spread" };
            let is_from = row.detail("from").is_some_and(|own| own == from);
            row.workload == workload.name() && is_from && row.median > 0.0
        };
        (workload.name(), rows.iter().filter(is_shown).cloned().collect())
    };
    plot::lines(&Workload::value_variants().iter().map(panel).collect::<Vec<_>>())
}
