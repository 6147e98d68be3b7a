//! How much a checkpoint slows down concurrent commits, in a database alone and in a cluster.
//!
//! Clients commit without a pause, to records all over the database. Checkpoints are so frequent
//! that one is being written about half of the time. The commit rate during a checkpoint is
//! compared with the rate right before and after it; the median of all checkpoints counts. In the
//! cluster this process is the node with all clients, and a checkpoint of any node counts: the
//! nodes' logs grow alike, so they write their checkpoints at about the same time, on the same
//! processors and the same disk.

use std::thread;
use std::time::{Duration, Instant};

use quorate::Database;
use quorate_bench_report::{Row, median};

use crate::AnyError;
use crate::clusters::load::drive;
use crate::clusters::node::{self, Blocking};
use crate::clusters::nodes::{Nodes, Setup};
use crate::clusters::place::Place;
use crate::clusters::records::load;
use crate::clusters::{Cluster as _, NODES, Workload};
use crate::machine;

/// The number of clients, and the bytes of log between two checkpoints, alone and in a cluster. The
/// intervals are long enough to leave time without a checkpoint.
const CASES: [(u64, u64, u64); 2] = [(8, 4 << 20, 1 << 20), (64, 12 << 20, 6 << 20)];

pub(crate) fn run(is_quick: bool) -> Result<Vec<Row>, AnyError> {
    let (records, seconds) = if is_quick { (20_000, 4) } else { (100_000, 40) };
    let time = Duration::from_secs(seconds);
    let mut rows = Vec::new();
    for (clients, alone, together) in CASES {
        let (alone, together) = (alone * seconds / 40, together * seconds / 40);
        let place = Place::on_disk("alone")?;
        let database = node::open(Some((place.path(), alone)), None)?;
        load(&database, records)?;
        rows.push(watch("alone", &database, (clients, records), time, &[std::process::id()])?);
        drop(database);

        let place = Place::on_disk("together")?;
        let (others, addresses) =
            Nodes::begin(NODES, Setup::Disk(place.path(), together), 1..NODES)?;
        let folder = place.path().join("0");
        let database = node::open(Some((&folder, together)), Some((0, &addresses)))?;
        let listener = database.spawn_listener()?;
        load(&database, records)?;
        let processes = [others.processes(), vec![std::process::id()]].concat();
        rows.push(watch("cluster", &database, (clients, records), time, &processes)?);
        drop((others, database));
        let _ = listener.join(); // the others are gone, and with them its quorum
    }
    Ok(rows)
}

/// A time in which a checkpoint was written, or none was.
#[derive(Clone, Copy, Debug, Default)]
struct Phase {
    is_beside: bool,
    commits: u64,
    seconds: f64,
}

impl Phase {
    fn pace(&self) -> f64 {
        self.commits as f64 / self.seconds
    }
}

/// Lets clients commit, and looks whether any of these processes writes a checkpoint.
fn watch(
    name: &'static str,
    database: &Database,
    (clients, records): (u64, u64),
    time: Duration,
    processes: &[u32],
) -> Result<Row, AnyError> {
    let numbers: Vec<u64> = (0..clients).collect();
    let phases = thread::scope(|scope| {
        let driving = scope.spawn(|| {
            let connect = |_| Ok(Box::new(Blocking::connect(database)?) as _);
            drive((Workload::Write, time), &numbers, records / clients, &mut (), connect)
        });
        let mut phases = vec![Phase::default()];
        let (mut at, mut commits) = (Instant::now(), database.visible_index().0);
        while !driving.is_finished() {
            thread::sleep(Duration::from_millis(5));
            let is_beside = is_checkpoint_written(processes)?;
            if phases.last().is_some_and(|phase| phase.is_beside != is_beside) {
                phases.push(Phase { is_beside, ..Phase::default() });
            }
            let (now, index) = (Instant::now(), database.visible_index().0);
            let phase = phases.last_mut().expect("there is one from the start on");
            phase.seconds += (now - at).as_secs_f64();
            phase.commits += index - commits;
            (at, commits) = (now, index);
        }
        driving.join().expect("it gives its errors")?;
        Ok::<_, AnyError>(phases)
    })?;
    row(name, (clients, records), &phases)
}

/// The rate beside each checkpoint, as a share of the rate around it.
fn row(
    database: &'static str,
    (clients, records): (u64, u64),
    phases: &[Phase],
) -> Result<Row, AnyError> {
    // The first and the last phase are incomplete.
    let whole = &phases[1..phases.len().max(2) - 1];
    let around = whole.windows(3).filter(|phases| phases[1].is_beside);
    let paces: Vec<(f64, f64)> = around
        .map(|phases| {
            let [before, beside, after] = [phases[0], phases[1], phases[2]];
            let commits = (before.commits + after.commits) as f64;
            (beside.pace(), commits / (before.seconds + after.seconds))
        })
        .collect();
    if paces.is_empty() {
        return Err(format!("{database}: no checkpoint was written in time").into());
    }
    let shares = paces.iter().map(|(beside, without)| beside / without);
    Ok(Row::new("write beside a checkpoint", database, "of the rate without", shares)
        .threads(clients as usize)
        .with("records", records as f64)
        .with("beside_per_s", median(paces.iter().map(|(beside, _)| *beside)))
        .with("without_per_s", median(paces.iter().map(|(_, without)| *without))))
}

/// A checkpoint is written by a thread of its own, which is found by its name.
fn is_checkpoint_written(processes: &[u32]) -> Result<bool, AnyError> {
    for process in processes {
        if machine::threads(*process)?.iter().any(|(_, name)| name.starts_with("quorate-checkp")) {
            return Ok(true);
        }
    }
    Ok(false)
}
