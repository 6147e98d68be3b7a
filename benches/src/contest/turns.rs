//! The contenders take turns. All run the whole time, and outside its turn a contender only sends
//! heartbeats.

use std::time::Duration;

use quorate_bench_report::Row;

use super::contenders::PAIRS;
use super::meter::{Usage, idle_packets_per_s};
use crate::AnyError;
use crate::clusters::load::Load;
use crate::clusters::{Cluster, Job, Workload, spread};

const WARM_UP_CLIENTS: u64 = 64;

/// The cases of a run, and their durations.
pub(crate) struct Plan {
    pub(crate) workloads: Vec<Workload>,
    pub(crate) clients: Vec<u64>,
    /// How long ZooKeeper writes before anything is measured. The others get a tenth of it.
    pub(crate) warm_up: Duration,
    pub(crate) rounds: usize,
    /// How long a contender has its turn in each round.
    pub(crate) turn: Duration,
    /// True if our clients are also measured all at the leader and all at a follower.
    pub(crate) moves_clients: bool,
}

/// Where the clients are.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum From {
    /// Evenly over the nodes. Redis and the bare loop take writes at the first node only.
    Spread,
    Leader,
    Follower,
}

/// Measures the whole plan on these clusters. A contender that fails a case has no row for it.
pub(crate) fn measure(
    plan: &Plan,
    clusters: &mut [Box<dyn Cluster>],
) -> Result<Vec<Row>, AnyError> {
    clusters.iter_mut().try_for_each(|cluster| warm_up(&mut **cluster, plan.warm_up))?;
    let idle = idle_packets_per_s()?;
    let mut rows = Vec::new();
    for workload in &plan.workloads {
        for clients in &plan.clients {
            let mut cases = cases(plan, clusters, *workload, *clients, idle);
            take_turns(plan, clusters, &mut cases);
            for case in cases.iter().filter(|case| !case.loads.is_empty()) {
                let row = case.row(&*clusters[case.cluster]);
                println!("{row}");
                rows.push(row);
            }
        }
    }
    Ok(rows)
}

/// Java compiles only code that has run often.
fn warm_up(cluster: &mut dyn Cluster, time: Duration) -> Result<(), AnyError> {
    let clients = spread(WARM_UP_CLIENTS, cluster.processes().len(), cluster.leader()?);
    let time = if cluster.name() == "zookeeper" { time } else { time / 10 };
    let job = Job { workload: Workload::Write, clients, time };
    cluster.drive(&job, &mut ()).map(drop)
}

/// One row of the results while it is measured.
struct Case {
    cluster: usize,
    workload: Workload,
    clients: u64,
    from: From,
    loads: Vec<Load>,
    usage: Usage,
}

fn cases(
    plan: &Plan,
    clusters: &[Box<dyn Cluster>],
    workload: Workload,
    clients: u64,
    idle: f64,
) -> Vec<Case> {
    let mut cases = Vec::new();
    for (at, cluster) in clusters.iter().enumerate() {
        if !cluster.can(workload) {
            continue;
        }
        let is_ours = matches!(cluster.name(), "quorate" | "quorate-current")
            && cluster.processes().len() > 1
            || PAIRS.contains(&cluster.name());
        let froms: &[From] = match (is_ours && plan.moves_clients, clients) {
            (true, 1) => &[From::Leader, From::Follower],
            (true, _) => &[From::Spread, From::Leader, From::Follower],
            (false, 1) => &[From::Leader],
            (false, _) => &[From::Spread],
        };
        cases.extend(froms.iter().map(|from| {
            let usage = Usage::of(cluster.processes(), idle);
            Case { cluster: at, workload, clients, from: *from, loads: Vec::new(), usage }
        }));
    }
    cases
}

fn take_turns(plan: &Plan, clusters: &mut [Box<dyn Cluster>], cases: &mut [Case]) {
    // The first round is for caches and compilers to warm up, and does not count.
    for round in 0..=plan.rounds {
        for at in 0..cases.len() {
            let case = &mut cases[(at + round) % cases.len()];
            let cluster = &mut *clusters[case.cluster];
            match case.take_turn(plan, cluster, round > 0) {
                Ok(load) => case.loads.extend(load),
                Err(error) => {
                    let (name, workload) = (cluster.name(), case.workload.name());
                    println!("{name}, {workload}, {} clients: {error}", case.clients);
                }
            }
        }
    }
}

impl Case {
    fn take_turn(
        &mut self,
        plan: &Plan,
        cluster: &mut dyn Cluster,
        counts: bool,
    ) -> Result<Option<Load>, AnyError> {
        let leader = cluster.leader()?;
        let nodes = cluster.processes().len();
        let mut clients = spread(self.clients, nodes, leader);
        if self.from != From::Spread {
            let node = if self.from == From::Leader { leader } else { (leader + 1) % nodes };
            let all = clients.concat();
            clients = vec![Vec::new(); nodes];
            clients[node] = all;
        }
        let job = Job { workload: self.workload, clients, time: plan.turn };
        if !counts {
            cluster.drive(&job, &mut ())?;
            return Ok(None);
        }
        Ok(Some(cluster.drive(&job, &mut self.usage)?))
    }

    /// The rate of each round, and the latency and cost of one operation over all rounds.
    fn row(&self, cluster: &dyn Cluster) -> Row {
        let (all, used) = (Load::join(self.loads.iter().cloned()), self.usage.used);
        let operations = all.latencies_ns.len() as f64;
        let rates = self.loads.iter().map(|load| load.per_s);
        Row::new(self.workload.name(), cluster.name(), "ops/s", rates)
            .threads(self.clients as usize)
            .with("nodes", cluster.processes().len() as f64)
            .labelled("from", &format!("{:?}", self.from).to_lowercase())
            .with("p50_us", all.percentile_us(50.0))
            .with("p99_us", all.percentile_us(99.0))
            .with("p999_us", all.percentile_us(99.9))
            .with("cpu_us_per_op", used.cpu_us / operations)
            .with("busiest_thread_us_per_op", used.busiest_us / operations)
            .with("packets_per_op", used.packets / operations)
            .with("bytes_per_op", used.bytes / operations)
    }
}
