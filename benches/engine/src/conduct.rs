//! The schedule of a run: the order in which the contenders run their slices.
//!
//! Contenders take turns within every round, in an order that changes from round to round, so that
//! other load on the machine affects all of them alike. The rounds of loading come first, each in
//! new processes. The cost of a held snapshot shows only once in a process, and leaves some
//! contenders slower than before. So it is the last workload of the first round's processes, and
//! the other workloads run on the processes of the last round.

use std::fs;
use std::path::Path;
use std::time::Duration;

use crate::Failure;
use crate::child::Served;
use crate::contenders::Entry;
use crate::data::Chance;
use crate::results::Samples;
use crate::table;
use crate::workloads::{Job, Order, Workload};

/// How much is measured.
#[derive(Clone)]
pub(crate) struct Plan {
    pub(crate) records: u64,
    /// Rounds of loading, at least 1.
    pub(crate) loads: u64,
    /// Rounds of each other workload.
    pub(crate) rounds: u64,
    pub(crate) slice: Duration,
    pub(crate) contenders: Vec<&'static Entry>,
    pub(crate) workloads: Vec<Workload>,
}

impl Plan {
    /// The workloads, with their numbers of threads, that follow one round of loading.
    fn after_load(&self, round: u64) -> Vec<(Workload, usize)> {
        let mut jobs = if round + 1 == self.loads { ON_LOADED.to_vec() } else { Vec::new() };
        if round == 0 {
            jobs.push((Workload::W8, 1));
        }
        jobs.retain(|(workload, _)| self.workloads.contains(workload));
        jobs
    }

    fn measures_loading(&self, entry: &Entry) -> bool {
        self.workloads.contains(&Workload::W6) && entry.does(Workload::W6)
    }
}

/// Workloads on loaded contenders with their numbers of threads: readers first, since writers
/// leave traces.
const ON_LOADED: &[(Workload, usize)] = &[
    (Workload::W1, 1),
    (Workload::W1, 2),
    (Workload::W1Hash, 1),
    (Workload::W1Hash, 2),
    (Workload::W1Many, 1),
    (Workload::W2, 1),
    (Workload::W7, 1),
    (Workload::W7, 2),
    (Workload::W3, 1),
    (Workload::W4, 1),
    (Workload::W5, 1),
    (Workload::W5, 2),
];

/// Measures everything. Files go into `folder`, and progress messages to `say`.
pub(crate) fn run(plan: &Plan, folder: &Path, say: &dyn Fn(&str)) -> Result<Samples, Failure> {
    let mut samples = Samples::default();
    for round in 0..plan.loads {
        say(&format!("loading: round {} of {}", round + 1, plan.loads));
        let jobs = plan.after_load(round);
        let mut loaded = Vec::new();
        for entry in in_turn(&plan.contenders, round) {
            let is_measured = plan.measures_loading(entry);
            if is_measured {
                drop(start(plan, entry, Order::Sorted, folder, &mut samples)?);
            }
            if jobs.iter().any(|(workload, _)| entry.does(*workload)) {
                loaded.push(start(plan, entry, Order::Random, folder, &mut samples)?);
            } else if is_measured {
                drop(start(plan, entry, Order::Random, folder, &mut samples)?);
            }
        }
        for which in jobs {
            let rounds = if which.0 == Workload::W8 { 1 } else { plan.rounds };
            workload(plan, &mut loaded, which, rounds, &mut samples, say)?;
        }
    }
    Ok(samples)
}

fn start(
    plan: &Plan,
    entry: &'static Entry,
    order: Order,
    folder: &Path,
    samples: &mut Samples,
) -> Result<Served, Failure> {
    // An earlier process with files here has ended, or holds them open.
    let own = folder.join(entry.name);
    if own.exists() {
        fs::remove_dir_all(&own)?;
    }
    fs::create_dir(&own)?;
    let (served, measures) = Served::start(entry, plan.records, order, &own)?;
    if plan.measures_loading(entry) {
        samples.add(Workload::W6, entry.name, 1, measures);
    }
    Ok(served)
}

/// All rounds of one workload.
fn workload(
    plan: &Plan,
    loaded: &mut [Served],
    (workload, threads): (Workload, usize),
    rounds: u64,
    samples: &mut Samples,
    say: &dyn Fn(&str),
) -> Result<(), Failure> {
    say(&format!("{}, threads: {threads}", table::title(workload)));
    for round in 0..rounds {
        let is_last = round + 1 == rounds;
        let job = Job { workload, threads, slice: plan.slice, seed: round, is_last };
        let mut taking_part: Vec<&mut Served> =
            loaded.iter_mut().filter(|served| served.entry.does(workload)).collect();
        shuffle(&mut taking_part, round);
        for served in taking_part {
            let measures = served.run(&job)?;
            samples.add(workload, served.entry.name, threads, measures);
        }
    }
    Ok(())
}

fn in_turn(contenders: &[&'static Entry], round: u64) -> Vec<&'static Entry> {
    let mut contenders = contenders.to_vec();
    shuffle(&mut contenders, round);
    contenders
}

fn shuffle<T>(things: &mut [T], seed: u64) {
    let mut chance = Chance::new(seed);
    for i in (1..things.len()).rev() {
        things.swap(i, chance.below(i as u64 + 1) as usize);
    }
}
