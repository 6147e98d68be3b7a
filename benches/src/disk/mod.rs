//! The cost of keeping data on disk, beside other systems, and the time to recover.
//!
//! Each part prints its figures and writes them to `benches/results`, unless the run is a quick
//! one. All data is in `target`, on the disk of this project.

mod checkpoints;
mod recovery;

use std::path::Path;
use std::time::Duration;

use clap::ValueEnum;
use quorate_bench_report::{Row, table, write};

use crate::clusters::nodes::{Nodes, Setup};
use crate::clusters::place::Place;
use crate::clusters::{Cluster, NODES, Workload};
use crate::contest::turns::{self, Plan};
use crate::contest::{CLIENTS, contenders};
use crate::{AnyError, Length, RESULTS};

#[derive(clap::Args)]
pub(crate) struct Arguments {
    /// Only these parts.
    #[arg(default_values = ["cluster", "checkpoints", "recovery"])]
    parts: Vec<Part>,
    #[command(flatten)]
    length: Length,
}

#[derive(Clone, Copy, ValueEnum)]
enum Part {
    /// Commits of three nodes, beside etcd and ZooKeeper.
    Cluster,
    /// Commits while a checkpoint is written, beside those while none is.
    Checkpoints,
    /// Opening a database, beside reading its files.
    Recovery,
}

pub(crate) fn run(Arguments { parts, length }: Arguments) -> Result<(), AnyError> {
    for part in parts {
        let (name, rows) = match part {
            Part::Cluster => ("durable-cluster", cluster(length.quick)?),
            Part::Checkpoints => ("checkpoints", checkpoints::run(length.quick)?),
            Part::Recovery => ("recovery", recovery::run(length.quick)?),
        };
        println!("{}", table::markdown(&rows));
        if !length.quick {
            write(Path::new(RESULTS), name, &rows)?;
        }
    }
    Ok(())
}

/// Commits that are on stable storage of a quorum. Clients wait for each answer and are spread over
/// the nodes, starting with the leader.
fn cluster(is_quick: bool) -> Result<Vec<Row>, AnyError> {
    let place = Place::on_disk("cluster")?;
    let ours = Nodes::start(NODES, Setup::Disk(&place.path().join("quorate"), 256 << 20))?;
    let mut clusters: Vec<Box<dyn Cluster>> = vec![Box::new(ours)];
    for name in ["etcd", "zookeeper"] {
        clusters.extend(contenders::start(name, &place.path().join(name))?);
    }
    let (rounds, turn_ms) = if is_quick { (1, 300) } else { (7, 1_500) };
    let plan = Plan {
        workloads: vec![Workload::Write],
        clients: CLIENTS.to_vec(),
        warm_up: None,
        rounds,
        turn: Duration::from_millis(turn_ms),
        moves_clients: false,
    };
    let rows = turns::measure(&plan, &mut clusters)?;
    if rows.iter().map(|row| row.runs).sum::<usize>() < rounds * CLIENTS.len() * clusters.len() {
        return Err("a contender failed in one of its turns; its error is printed above".into());
    }
    Ok(rows)
}
