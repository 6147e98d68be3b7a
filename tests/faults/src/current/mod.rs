//! Current reads under faults: each must see every commit that was acknowledged before it began.
//!
//! Three nodes have a worker each, and all six processes read and write. A million reads are too
//! many for a history, so each reader judges its own by the `board`. Every fault begins while all
//! processes read under a lease, so a cluster that always asks its leader does not pass.

mod board;
pub(crate) mod clients;
mod faults;
mod waits;

use std::time::{Duration, Instant};
use std::{fmt, fs, io};

use quorate_kit::{PATIENCE, Random};

use crate::cluster::{Cluster, Options, Storage};
use crate::gaps::Metronome;
use crate::history::now_ns;
use crate::protocol::Flaw;
use crate::{Result, Trouble};
use board::{Board, Reads};
use faults::Fault;
use waits::Period;

pub use waits::{Wait, table};

const NODES: usize = 3;

/// The nodes, and then their workers.
const PROCESSES: usize = 2 * NODES;
const EVERYONE: [usize; PROCESSES] = [0, 1, 2, 3, 4, 5];

/// The faults are repeated until this many reads under a lease were judged.
const LEASED_MIN: u64 = 1_000_000;

/// A run that needs more faults for its reads has seen too little.
const FAULTS_MAX: usize = 10 * faults::ALL.len();

/// The file in which readers describe their stale reads, one a line.
const STALE_FILE: &str = "stale";

/// Longer than a reader's pause.
const STEP: Duration = Duration::from_millis(10);

/// How a run ended that could be judged.
#[derive(Debug)]
pub enum Verdict {
    /// No read was stale.
    Good(Judged),
    /// The first stale reads, for people.
    Stale(String),
}

/// How much was judged and found good.
#[derive(Debug)]
pub struct Judged {
    reads: Reads,
    commits: u64,
    terms: u64,
    /// One for each fault.
    pub waits: Vec<Wait>,
}

struct Stage {
    cluster: Cluster,
    board: Board,
    random: Random,
    metronome: Metronome,
    periods: Vec<Period>,
    /// The faults so far, for people.
    log: Vec<String>,
}

/// Runs all faults on one cluster, and stops after the first with a stale read. With
/// [`Flaw::StaleReads`] the readers ask for local freshness only. The files of a bad run without a
/// flaw are kept.
///
/// # Errors
///
/// If a process fails, makes no progress or gets no lease, and no read was stale.
pub fn run(seed: u64, flaw: Option<Flaw>) -> Result<Verdict> {
    let options = Options {
        nodes: NODES,
        commit_limit_ms: 5_000,
        flaw,
        clocks_apart: false,
        has_workers: true,
        is_pair: false,
        storage: Storage::Memory,
    };
    let cluster = Cluster::start(options)?;
    let mut stage = Stage {
        board: Board::create(cluster.directory())?,
        cluster,
        random: Random::new(seed),
        metronome: Metronome::start(),
        periods: Vec::new(),
        log: Vec::new(),
    };
    let played = stage.play();
    let stale = stage.stale_reads()?;
    match played {
        Ok(judged) if stale.is_empty() => Ok(Verdict::Good(judged)),
        Err(trouble) if stale.is_empty() => {
            Err(Trouble::new(format!("{trouble}; {}", stage.into_evidence(flaw))))
        }
        _ => Ok(Verdict::Stale(stale + &stage.into_evidence(flaw))),
    }
}

/// The number of a node's worker among the processes.
pub(crate) fn worker_of(node: usize) -> usize {
    NODES + node
}

fn name_of(process: usize) -> String {
    let kind = if process < NODES { "node" } else { "the worker of node" };
    format!("{kind} {}", process % NODES)
}

impl Stage {
    fn play(&mut self) -> Result<Judged> {
        self.cluster.read_current()?;
        self.recover()?;
        let term = self.cluster.term();
        for (done, fault) in faults::ALL.iter().cycle().enumerate() {
            let leased = self.reads(&EVERYONE)?.leased;
            if done >= faults::ALL.len() && leased >= LEASED_MIN {
                break;
            }
            if done == FAULTS_MAX {
                return Err(Trouble::new(format!("saw too little: {leased} reads under a lease")));
            }
            self.inflict(fault)?;
        }
        let history = self.cluster.history()?;
        Ok(Judged {
            reads: self.reads(&EVERYONE)?,
            commits: self.board.commits()?.iter().map(|commit| commit.count).sum(),
            terms: self.cluster.term() - term,
            waits: self.periods.iter().map(|period| period.measure(&history)).collect(),
        })
    }

    fn inflict(&mut self, fault: &Fault) -> Result<()> {
        let leader = self.cluster.await_leader()?;
        let follower = *self.random.pick(&faults::others(leader));
        let victim = if fault.hits_leader { leader } else { follower };
        self.metronome.take_us();
        let from_ns = now_ns();
        self.log.push(format!("{} ({victim}) at {from_ns} ns", fault.name));
        (fault.inflict)(self, victim)?;
        self.cluster.heal()?;
        self.recover()?;
        let (to_ns, stall_us) = (now_ns(), self.metronome.take_us());
        self.periods.push(Period { fault: fault.name, victim, from_ns, to_ns, stall_us });
        Ok(())
    }

    fn recover(&mut self) -> Result<()> {
        self.await_commits(&EVERYONE)?;
        self.await_leases(&EVERYONE)
    }

    /// Waits until each of these processes has acknowledged a commit that began after this call.
    fn await_commits(&mut self, processes: &[usize]) -> Result<()> {
        let before = self.board.commits()?;
        for &process in processes {
            self.until(&format!("{} commits nothing", name_of(process)), |stage| {
                Ok(stage.board.commits()?[process].count > before[process].count + 1)
            })?;
        }
        Ok(())
    }

    /// Waits until all these processes read under a lease within one step.
    fn await_leases(&mut self, processes: &[usize]) -> Result<()> {
        let mut last = vec![u64::MAX; processes.len()];
        self.until("not all processes get a lease", |stage| {
            let mut all_have = true;
            for (process, last) in processes.iter().zip(&mut last) {
                let leased = stage.reads(&[*process])?.leased;
                all_have &= leased > std::mem::replace(last, leased);
            }
            Ok(all_have)
        })
    }

    /// Polls until `holds` is true, or a read was stale. `lack` is the error if it never is.
    fn until(
        &mut self,
        lack: &str,
        mut holds: impl FnMut(&mut Self) -> Result<bool>,
    ) -> Result<()> {
        let deadline = Instant::now() + PATIENCE;
        while self.stale_reads()?.is_empty() {
            if holds(self)? {
                return Ok(());
            }
            if Instant::now() > deadline {
                return Err(Trouble::new(lack));
            }
            self.cluster.run_for(STEP)?;
        }
        Err(Trouble::new("a read was stale"))
    }

    fn reads(&self, processes: &[usize]) -> Result<Reads> {
        let each = processes.iter().map(|process| self.board.reads(*process));
        Ok(Reads::sum(each.collect::<Result<Vec<_>>>()?.as_flattened()))
    }

    fn stale_reads(&self) -> Result<String> {
        match fs::read_to_string(self.cluster.directory().join(STALE_FILE)) {
            // No reader has started yet.
            Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(String::new()),
            read => read.map_err(Trouble::doing("reading the list of stale reads")),
        }
    }

    fn into_evidence(self, flaw: Option<Flaw>) -> String {
        let (words, log) = (self.cluster.last_words(), self.log.join(", "));
        let files = match flaw {
            None => format!("files: {}", self.cluster.keep_files().display()),
            Some(flaw) => format!("the nodes have the flaw {flaw:?}"),
        };
        format!("done: {log}; {files}\n{words}")
    }
}

impl fmt::Display for Judged {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { reads: Reads { all, leased }, commits, terms, waits } = self;
        let faults = waits.len();
        write!(f, "{all} reads, {leased} under a lease; {commits} commits, ")?;
        write!(f, "{faults} faults, {terms} terms")
    }
}
