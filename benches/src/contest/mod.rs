//! Three nodes of Quorate beside three of others, all on this machine and in memory.

pub(crate) mod contenders;
mod distance;
mod meter;
pub(crate) mod turns;

use std::sync::mpsc::{RecvTimeoutError, channel};
use std::thread;
use std::time::Duration;

use clap::ValueEnum as _;
use clap::builder::PossibleValuesParser;
use quorate_bench_report::Row;

use crate::clusters::load::CLIENTS_MAX;
use crate::clusters::nodes::{Nodes, Setup};
use crate::clusters::place::Place;
use crate::clusters::{Cluster, Workload};
use crate::machine::resident_mb;
use crate::{AnyError, Length};
use contenders::{NAMES, PAIRS};
use turns::Plan;

/// If anything hangs, this process ends after this time, and with it all its children.
const LIMIT: Duration = Duration::from_secs(3 * 3600);

pub(crate) const CLIENTS: [u64; 4] = [1, 8, 64, CLIENTS_MAX];

/// The time that ZooKeeper's Java gets to compile its code.
pub(crate) const WARM_UP_S: u64 = 20;

/// The cluster sizes of `scale`.
const SIZES: [usize; 4] = [1, 3, 5, 7];

#[derive(clap::Args)]
pub(crate) struct Arguments {
    #[command(subcommand)]
    variant: Option<Variant>,
    /// Only these contenders.
    #[arg(long, global = true, value_delimiter = ',')]
    #[arg(value_parser = PossibleValuesParser::new(NAMES.into_iter().chain(PAIRS)))]
    only: Option<Vec<String>>,
    /// Only these workloads.
    #[arg(long, global = true, value_delimiter = ',')]
    workload: Option<Vec<Workload>>,
    /// Only these numbers of clients.
    #[arg(long, global = true, value_delimiter = ',')]
    #[arg(value_parser = clap::value_parser!(u64).range(1..=CLIENTS_MAX))]
    clients: Option<Vec<u64>>,
    /// The rounds that count.
    #[arg(long, global = true, default_value_t = 3)]
    rounds: usize,
    /// The length of each contender's turn.
    #[arg(long, global = true, default_value_t = 1_000)]
    turn_ms: u64,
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
    let Arguments { variant, only, workload, clients, rounds, turn_ms, length } = arguments;
    let (all_workloads, all_clients): (&[Workload], &[u64]) = match variant {
        None => (Workload::value_variants(), &CLIENTS),
        Some(Variant::Scale) => (&[Workload::Write], &[1, 64]),
        Some(Variant::Apart { .. }) => {
            (&[Workload::Write, Workload::ReadLinearizable], &[1, 64, CLIENTS_MAX])
        }
    };
    let (warm_up_s, rounds, turn_ms) =
        if length.quick { (2, 1, 300) } else { (WARM_UP_S, rounds, turn_ms) };
    let plan = Plan {
        workloads: workload.unwrap_or_else(|| all_workloads.to_vec()),
        clients: clients.unwrap_or_else(|| all_clients.to_vec()),
        warm_up: Duration::from_secs(warm_up_s),
        rounds,
        turn: Duration::from_millis(turn_ms),
        moves_clients: true,
    };
    match variant {
        Some(Variant::Scale) => compare_sizes(&plan),
        _ => compare_contenders(&plan, &only.unwrap_or_else(|| NAMES.map(str::to_owned).into())),
    }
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
    for cluster in &mut clusters {
        if let Some(remark) = cluster.remark()? {
            println!("{}: {remark}", cluster.name());
        }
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
