//! The contenders take turns. All run the whole time, and outside its turn a contender only sends
//! heartbeats.

use quorate_benches::clusters::load::Load;
use quorate_benches::clusters::place::Place;
use quorate_benches::clusters::{AnyError, Cluster, Job, Workload, spread};

use crate::arguments::Plan;
use crate::contenders;
use crate::meter::{Usage, idle_packets_per_s, resident_mb};
use crate::results::{From, Row};

const WARM_UP_CLIENTS: u64 = 64;

pub(crate) fn run(plan: &Plan) -> Result<Vec<Row>, AnyError> {
    let place = Place::in_memory("cluster")?;
    let mut clusters: Vec<Box<dyn Cluster>> = Vec::new();
    for name in &plan.contenders {
        clusters.extend(contenders::start(name, &place.path().join(name))?);
    }
    let loaded_mb = mb_a_node(&clusters)?;
    let rows = measure(plan, &mut clusters)?;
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

/// Measures the whole plan on these clusters. A contender that fails a case has no row for it.
pub(crate) fn measure(
    plan: &Plan,
    clusters: &mut [Box<dyn Cluster>],
) -> Result<Vec<Row>, AnyError> {
    for cluster in &mut *clusters {
        warm_up(plan, &mut **cluster)?;
    }
    let idle = idle_packets_per_s()?;
    let mut rows = Vec::new();
    for workload in &plan.workloads {
        for clients in &plan.clients {
            let mut cases = cases(clusters, *workload, *clients, idle);
            take_turns(plan, clusters, &mut cases);
            for case in cases.iter().filter(|case| !case.loads.is_empty()) {
                let row = case.row(&*clusters[case.cluster]);
                println!("{}", row.describe());
                rows.push(row);
            }
        }
    }
    Ok(rows)
}

/// Java compiles only code that has run often.
fn warm_up(plan: &Plan, cluster: &mut dyn Cluster) -> Result<(), AnyError> {
    let clients = spread(WARM_UP_CLIENTS, cluster.processes().len(), cluster.leader()?);
    let job = Job { workload: Workload::Write, clients, time: plan.warm_up };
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

fn cases(clusters: &[Box<dyn Cluster>], workload: Workload, clients: u64, idle: f64) -> Vec<Case> {
    let mut cases = Vec::new();
    for (at, cluster) in clusters.iter().enumerate() {
        if !cluster.can(workload) {
            continue;
        }
        let is_ours = cluster.name().starts_with("quorate") && cluster.processes().len() > 1;
        let froms: &[From] = match (is_ours, clients) {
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

    fn row(&self, cluster: &dyn Cluster) -> Row {
        let Case { workload, clients, from, loads, usage, .. } = self;
        let case = (*workload, cluster.name(), *clients, *from);
        Row::new(case, cluster.processes().len(), loads, usage.used)
    }
}
