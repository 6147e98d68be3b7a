//! Commits of three nodes that are on stable storage of a quorum, beside etcd and ZooKeeper.
//!
//! All clusters run at the same time, each with three processes on this machine and its data on
//! this disk. They take turns, and outside its turn a cluster only sends heartbeats. Clients wait
//! for each answer and are spread over the nodes, starting with the leader. The clients of etcd and
//! ZooKeeper speak their protocols, each over its own connection; Quorate's are threads of the
//! nodes' processes, as in real use.

use std::time::Duration;

use quorate_benches::clusters::etcd::Etcd;
use quorate_benches::clusters::load::{CLIENTS_MAX, Load};
use quorate_benches::clusters::nodes::Nodes;
use quorate_benches::clusters::place::Place;
use quorate_benches::clusters::zookeeper::ZooKeeper;
use quorate_benches::clusters::{AnyError, Cluster, Job, NODES, Workload, spread};
use serde::Serialize;

const CLIENTS: [u64; 4] = [1, 8, 64, CLIENTS_MAX];

/// One row: the median, worst and best rate of the rounds, and the latencies over all rounds.
#[derive(Debug, Serialize)]
pub(crate) struct Row {
    cluster: &'static str,
    clients: u64,
    writes_per_s: u64,
    min: u64,
    max: u64,
    p50_us: u32,
    p99_us: u32,
}

pub(crate) fn run(is_quick: bool) -> Result<Vec<Row>, AnyError> {
    let (rounds, turn) = if is_quick { (1, 300) } else { (7, 1_500) };
    let place = Place::on_disk("cluster")?;
    let mut clusters: Vec<Box<dyn Cluster>> =
        vec![Box::new(Nodes::start(NODES, Some((&place.path().join("quorate"), 256 << 20)))?)];
    match Etcd::start(&place.path().join("etcd"))? {
        Some(etcd) => clusters.push(Box::new(etcd)),
        None => println!("etcd is not there (Debian: etcd-server), so it is left out"),
    }
    match ZooKeeper::start(&place.path().join("zookeeper"))? {
        Some(zookeeper) => clusters.push(Box::new(zookeeper)),
        None => println!("ZooKeeper is not there (Debian: zookeeper), so it is left out"),
    }
    let turn = Duration::from_millis(turn);
    let mut rows = Vec::new();
    for clients in CLIENTS {
        let mut loads: Vec<Vec<Load>> = clusters.iter().map(|_| Vec::new()).collect();
        // The first round is for caches and compilers to warm up, and does not count.
        for round in 0..=rounds {
            for at in 0..clusters.len() {
                let at = (at + round) % clusters.len();
                let load = take_turn(&mut *clusters[at], clients, turn)?;
                if round > 0 {
                    loads[at].push(load);
                }
            }
        }
        for (cluster, loads) in clusters.iter().zip(loads) {
            let row = Row::new(cluster.name(), clients, loads);
            println!("{}", row.describe());
            rows.push(row);
        }
    }
    Ok(rows)
}

fn take_turn(cluster: &mut dyn Cluster, clients: u64, turn: Duration) -> Result<Load, AnyError> {
    let written = cluster.leader().and_then(|leader| {
        let clients = spread(clients, NODES, leader);
        let job = Job { workload: Workload::Write, clients, time: turn };
        cluster.drive(&job, &mut ())
    });
    written.map_err(|error| format!("{}, {clients} clients: {error}", cluster.name()).into())
}

impl Row {
    fn new(cluster: &'static str, clients: u64, loads: Vec<Load>) -> Row {
        let mut rates: Vec<u64> = loads.iter().map(|load| load.per_s as u64).collect();
        rates.sort_unstable();
        let all = Load::join(loads);
        Row {
            cluster,
            clients,
            writes_per_s: rates[rates.len() / 2],
            min: rates[0],
            max: rates[rates.len() - 1],
            p50_us: all.percentile_us(50.0) as u32,
            p99_us: all.percentile_us(99.0) as u32,
        }
    }

    fn describe(&self) -> String {
        let Row { cluster, clients, writes_per_s, min, max, p50_us, p99_us } = self;
        let [p50, p99] = [p50_us, p99_us].map(|us| f64::from(*us) / 1e3);
        format!(
            "{cluster:<10} {clients:>3} clients {writes_per_s:>7} writes/s ({min} to {max}), \
             p50 {p50:.2} ms, p99 {p99:.2} ms"
        )
    }
}
