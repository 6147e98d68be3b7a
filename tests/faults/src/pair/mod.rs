//! A pair with an arbiter, through cycles of one fault and the return from it.
//!
//! Each cycle begins while both nodes vote, commit, hold a lease and say that either may fail. The
//! nodes have the default times. The checkers need a history of limited length, so the cycles are
//! divided into runs, each with a pair and a lab of its own. Several runs go on side by side,
//! because a cycle mostly waits.

mod faults;
mod table;

use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::{Duration, Instant, SystemTime, UNIX_EPOCH};

use quorate_kit::{PATIENCE, Random, side_by_side};

use crate::cluster::{Cluster, Options, Storage};
use crate::gaps::Metronome;
use crate::health;
use crate::history::{End, now_ns};
use crate::judge::{self, CutOff};
use crate::protocol::{Flaw, Load, PairView, Work};
use crate::{Result, Trouble};
use faults::Fault;
use table::{Cycle, Outage};

pub use table::{Measured, table};

const NODES: [usize; 2] = [0, 1];

/// The most cycles of one run.
const RUN_CYCLES_MAX: usize = 25;

const LOADS: [Load; 7] = [
    Load::Registers,
    Load::Serializable,
    Load::Snapshot,
    Load::Bank,
    Load::Current,
    Load::Leased,
    Load::Own,
];

/// The first client of [`Load::Own`] has its place in [`LOADS`] as its key, so no register may.
const KEYS: u64 = LOADS.len() as u64 - 1;

/// Several labs must leave the processors mostly idle, or the times would be those of the machine.
const PAUSE_US: u64 = 8_000;

const STEP: Duration = Duration::from_millis(5);

/// What to run.
#[derive(Clone, Debug)]
pub struct Plan {
    /// Only the faults whose names contain one of these; all if there is none.
    pub faults: Vec<String>,
    /// How many cycles, in all labs together.
    pub cycles: usize,
    /// How many runs go on side by side.
    pub labs: usize,
    /// The seed of all random choices.
    pub seed: u64,
    /// Where the nodes keep their data.
    pub storage: Storage,
    /// Whether the files of good runs are kept too.
    pub keeps_files: bool,
    /// A planted flaw of the nodes.
    pub flaw: Option<Flaw>,
}

struct Stage {
    cluster: Cluster,
    random: Random,
    /// The times in which nodes must not have acknowledged a commit.
    cut_off: Vec<CutOff>,
    /// The takeovers of the processes that were killed.
    former_takeovers: usize,
    /// The faults so far, for people.
    log: Vec<String>,
}

/// Runs all cycles, and returns those of the good runs. `progress` gets the verdict on each run.
///
/// # Errors
///
/// If the plan names an unknown fault.
pub fn run(plan: &Plan, progress: impl Fn(&str) + Sync) -> Result<Vec<Measured>> {
    let faults = faults::deal(plan)?;
    let runs_each = plan.cycles.div_ceil(plan.labs * RUN_CYCLES_MAX);
    let runs: Vec<_> = faults.chunks(plan.cycles.div_ceil(plan.labs * runs_each)).collect();
    let taken = AtomicUsize::new(0);
    let measured = side_by_side(0..plan.labs, |_| {
        let mut measured = Vec::new();
        loop {
            let number = taken.fetch_add(1, Ordering::Relaxed);
            let Some(faults) = runs.get(number) else { return measured };
            let begun = Instant::now();
            let verdict = match run_one(plan, plan.seed ^ (number as u64) << 32, faults) {
                Ok((cycles, judged)) => {
                    measured.extend(cycles);
                    format!("good: {judged}")
                }
                Err(trouble) => format!("FAILED: {trouble}"),
            };
            let (cycles, seconds) = (faults.len(), begun.elapsed().as_secs_f64());
            progress(&format!("pair {number:<3} {cycles:>2} cycles {seconds:>5.1} s  {verdict}"));
        }
    });
    Ok(measured.concat())
}

/// The cycles of one pair, and how much was judged. The files of a bad run without a flaw are kept.
fn run_one(plan: &Plan, seed: u64, faults: &[Fault]) -> Result<(Vec<Measured>, String)> {
    let options = Options {
        nodes: NODES.len(),
        commit_limit_ms: 5_000,
        flaw: plan.flaw,
        clocks_apart: false,
        has_workers: false,
        is_pair: true,
        storage: plan.storage,
    };
    let mut stage = Stage {
        cluster: Cluster::start(options)?,
        random: Random::new(seed),
        cut_off: Vec::new(),
        former_takeovers: 0,
        log: Vec::new(),
    };
    match stage.play(seed, faults) {
        Ok((cycles, judged)) if plan.keeps_files => {
            Ok((cycles, format!("{judged}; {}", stage.into_evidence())))
        }
        Err(trouble) if plan.flaw.is_none() => {
            let words = stage.cluster.last_words();
            Err(Trouble::new(format!("{trouble}; {}\n{words}", stage.into_evidence())))
        }
        played => played,
    }
}

impl Stage {
    fn play(&mut self, seed: u64, faults: &[Fault]) -> Result<(Vec<Measured>, String)> {
        let loads = LOADS.to_vec();
        self.cluster.work(&Work {
            loads,
            pause_us: PAUSE_US,
            keys: KEYS,
            seed,
            sqlite: false,
            has_probe: true,
        })?;
        self.await_whole()?;
        self.await_work()?;
        let (term, metronome) = (self.cluster.term(), Metronome::start());
        let cycles = faults.iter().map(|fault| self.cycle(*fault, &metronome));
        let cycles = cycles.collect::<Result<Vec<_>>>()?;
        let history = self.cluster.finish()?;
        let mut judged = judge::judge(&history, KEYS, &self.cut_off)
            .map_err(|violation| Trouble::new(format!("VIOLATION: {violation}")))?;
        health::judge(&health::read(self.cluster.directory())?, &[])
            .map_err(|violation| Trouble::new(format!("VIOLATION: Health: {violation}")))?;
        judged.terms = self.cluster.term() - term;
        let leased = history.iter().filter(|it| it.load == Load::Leased && it.end == End::Ok);
        let judged = format!("{judged}, {} reads under a lease", leased.count());
        Ok((cycles.iter().map(|cycle| cycle.measure(&history)).collect(), judged))
    }

    fn cycle(&mut self, fault: Fault, metronome: &Metronome) -> Result<Cycle> {
        let leader = self.cluster.await_leader()?;
        let takeovers = self.takeovers();
        self.log.push(format!("{} {} (leader {leader})", time_of_day(), fault.name));
        let outage = (fault.inflict)(self, leader)?;
        let healed = Instant::now();
        self.cluster.heal()?;
        self.await_whole()?;
        let return_us = healed.elapsed().as_micros() as u64;
        self.await_work()?;
        let takeovers = self.takeovers() - takeovers;
        Ok(Cycle { fault, outage, return_us, takeovers, stall_us: metronome.take_us() })
    }

    /// Waits until both nodes are voters, and say that either may fail.
    fn await_whole(&mut self) -> Result<()> {
        let since_ns = now_ns();
        self.await_both("the pair does not become whole", |it| it.at_ns > since_ns && is_whole(it))
    }

    /// Waits until both nodes of a whole pair commit and read under a lease.
    fn await_work(&mut self) -> Result<()> {
        let since_ns = now_ns();
        self.await_both("not both nodes commit and hold a lease", |it| {
            is_whole(it) && it.committed_ns > since_ns && it.leased_ns > since_ns
        })
    }

    /// Waits until one of the candidates has committed after the fault that `inflict` begins, and
    /// says that it is alone.
    fn survive(
        &mut self,
        candidates: &[usize],
        inflict: impl FnOnce(&mut Self) -> Result<()>,
    ) -> Result<Outage> {
        let from_ns = now_ns();
        inflict(self)?;
        let in_place_ns = now_ns();
        let survivor = self.until(&format!("none of {candidates:?} goes on alone"), |views| {
            candidates.iter().copied().find(|node| {
                let PairView { committed_ns, alone, can_lose, .. } = views[*node];
                committed_ns > in_place_ns && alone == Some(*node) && can_lose == Some(0)
            })
        })?;
        Ok(Outage { survivor, from_ns, in_place_ns })
    }

    fn await_both(&mut self, lack: &str, holds: impl Fn(&PairView) -> bool) -> Result<()> {
        self.until(lack, |views| views.iter().all(&holds).then_some(()))
    }

    /// Polls until `find` finds something in the nodes' reports. `lack` is the error otherwise.
    fn until<T>(&mut self, lack: &str, find: impl Fn([PairView; 2]) -> Option<T>) -> Result<T> {
        let deadline = Instant::now() + PATIENCE;
        loop {
            let views = NODES.map(|node| self.cluster.pair_view(node));
            if let Some(found) = find(views) {
                return Ok(found);
            }
            if Instant::now() > deadline {
                return Err(Trouble::new(format!("{lack}: {views:?}")));
            }
            self.cluster.run_for(STEP)?;
        }
    }

    /// Lets a random time pass.
    fn hold(&mut self, (low_ms, high_ms): (u64, u64)) -> Result<()> {
        let time = Duration::from_millis(self.random.between(low_ms, high_ms));
        self.cluster.run_for(time)
    }

    fn kill(&mut self, node: usize) -> Result<()> {
        self.former_takeovers += self.cluster.pair_view(node).takeovers;
        self.cluster.nodes[node].kill()
    }

    /// Notes for the judge that these nodes must have committed nothing from then until now.
    fn forbid(&mut self, nodes: &[usize], from_ns: u64) {
        self.cut_off.push(CutOff { nodes: nodes.to_vec(), from_ns, to_ns: now_ns() });
    }

    fn takeovers(&self) -> usize {
        let present = NODES.map(|node| self.cluster.pair_view(node).takeovers);
        self.former_takeovers + present.iter().sum::<usize>()
    }

    fn into_evidence(self) -> String {
        format!("done: {}; files: {}", self.log.join(", "), self.cluster.keep_files().display())
    }
}

fn is_whole(view: &PairView) -> bool {
    view.voters == 2 && view.can_lose == Some(1) && view.alone.is_none() && !view.warns_of_arbiter
}

/// In UTC, as in the nodes' logs.
fn time_of_day() -> String {
    let now = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default();
    let (seconds, ms) = (now.as_secs(), now.subsec_millis());
    format!("{:02}:{:02}:{:02}.{ms:03}", seconds / 3_600 % 24, seconds / 60 % 60, seconds % 60)
}
