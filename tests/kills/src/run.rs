//! Runs many databases, some side by side, each with its own seed, and sums up their counts.

use std::fmt;
use std::fs;
use std::ops::Range;
use std::path::{Path, PathBuf};
use std::sync::Mutex;
use std::sync::atomic::{AtomicU64, Ordering};
use std::thread;
use std::time::{Duration, Instant};

use quorate_kit::{Result, Trouble};

use crate::alone::Alone;
use crate::cluster::Cluster;
use crate::ledger::Tally;
use crate::node::Team;

/// How often a database is killed before another one begins.
const CYCLES: u64 = 50;

/// How many more databases a run gets if chance gave it too few of a wanted event.
const SPARE_TRIALS: u64 = 2;

/// The kind of database to kill.
#[derive(Clone, Copy, Debug, PartialEq, Eq, clap::ValueEnum)]
pub enum Kind {
    /// A database alone.
    Alone,
    /// The same, and then the power may go.
    Power,
    /// Databases alone that begin, are killed at one step after the other, and go on; then the
    /// power takes all that was not synced.
    Trust,
    /// Nodes of a cluster of three.
    Cluster,
    /// The same, and then the power may go.
    ClusterPower,
}

const KINDS: [Kind; 5] = [Kind::Alone, Kind::Power, Kind::Trust, Kind::Cluster, Kind::ClusterPower];

/// The most disk changes before a new database's process is killed. By then it has begun a second
/// log file.
const STEPS: u64 = 400;

/// Which kinds follow each other: all of them soon, and then those that take less time.
const MIX: [Kind; 10] = [
    Kind::Alone,
    Kind::Power,
    Kind::Cluster,
    Kind::Trust,
    Kind::ClusterPower,
    Kind::Power,
    Kind::Alone,
    Kind::Power,
    Kind::Alone,
    Kind::Power,
];

/// A database to begin with.
#[derive(Clone, Debug)]
pub struct Trial {
    /// Its kind.
    pub kind: Kind,
    /// The seed of all random choices.
    pub seed: u64,
    /// A number that is unique among the trials that run at the same time.
    pub place: u8,
    /// Another build of this program, for half of a cluster's nodes.
    pub beside: Option<PathBuf>,
    /// A mistake to make.
    #[cfg(feature = "planted-bugs")]
    pub bug: Option<crate::planted::Bug>,
}

impl fmt::Display for Kind {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.pad(match self {
            Kind::Alone => "alone",
            Kind::Power => "alone, power cuts",
            Kind::Trust => "begun, power cuts",
            Kind::Cluster => "cluster",
            Kind::ClusterPower => "cluster, power cuts",
        })
    }
}

impl Kind {
    /// True if the power goes, too.
    pub fn has_cuts(self) -> bool {
        matches!(self, Kind::Power | Kind::Trust | Kind::ClusterPower)
    }

    /// True if the power can go at any moment.
    fn is_cut_anywhere(self) -> bool {
        matches!(self, Kind::Power | Kind::ClusterPower)
    }
}

impl Trial {
    /// Kills the database `cycles` times, in an empty folder. Returns the counts and the first
    /// fault.
    pub fn run(&self, folder: &Path, cycles: u64) -> (Tally, Result<()>) {
        let at = |cycle: u64| move |trouble| Trouble::new(format!("cycle {cycle}: {trouble}"));
        match self.kind {
            Kind::Alone | Kind::Power => match Alone::new(folder, self) {
                Err(trouble) => (Tally::default(), Err(trouble)),
                Ok(mut alone) => {
                    let ran = (0..cycles).try_for_each(|cycle| alone.cycle().map_err(at(cycle)));
                    (alone.tally(), ran)
                }
            },
            Kind::Trust => self.try_steps(folder, cycles),
            Kind::Cluster | Kind::ClusterPower => match Cluster::new(folder, self) {
                Err(trouble) => (Tally::default(), Err(trouble)),
                Ok(mut cluster) => {
                    let ran = (0..cycles).try_for_each(|cycle| cluster.cycle().map_err(at(cycle)));
                    (cluster.tally(), ran)
                }
            },
        }
    }
}

impl Trial {
    /// These writers, with the trial's mistake.
    pub(crate) fn team(&self, writers: Range<u32>) -> Team {
        Team {
            writers,
            #[cfg(feature = "planted-bugs")]
            bug: self.bug,
        }
    }

    /// A new database for each step at which the first process is killed.
    fn try_steps(&self, folder: &Path, cycles: u64) -> (Tally, Result<()>) {
        let mut tally = Tally::default();
        for cycle in 0..cycles {
            // Steps from the whole range; the next seeds cover the steps between them.
            let step = (cycle * STEPS / CYCLES + self.seed) % STEPS;
            let own = folder.join(step.to_string());
            let ran = fs::create_dir(&own)
                .map_err(Trouble::doing("making a folder"))
                .and_then(|()| Alone::new(&own, self))
                .and_then(|mut alone| {
                    let ran = alone.rely(step);
                    tally += alone.tally();
                    ran
                });
            if let Err(trouble) = ran {
                return (tally, Err(Trouble::new(format!("step {step}: {trouble}"))));
            }
            // The folder is not needed any more; an error shows when its parent is removed.
            let _ = fs::remove_dir_all(own);
        }
        (tally, Ok(()))
    }
}

/// The parameters of a run.
#[derive(Clone, Debug, clap::Args)]
pub struct Plan {
    /// How often to kill.
    #[arg(long, default_value_t = 1_000)]
    pub cycles: u64,
    /// The first seed.
    #[arg(long, default_value_t = 1)]
    pub seed: u64,
    /// How many databases run side by side.
    #[arg(long, default_value_t = 2)]
    pub jobs: u8,
    /// Only this kind.
    #[arg(long)]
    pub only: Option<Kind>,
    /// Another build of this program, of an older release: half of the nodes that start in a
    /// cluster run it.
    #[arg(long)]
    pub beside: Option<PathBuf>,
    /// Where the databases are, on a real disk.
    #[arg(long, default_value = "target/kills")]
    pub folder: PathBuf,
}

/// The results of a run.
#[derive(Debug, Default)]
pub struct Report {
    rows: Vec<(Kind, Tally, Duration)>,
    /// How many of the rows were planned. Spare trials follow, and raise no demand.
    planned: usize,
    /// The faults found, each with the folder that shows it.
    pub failures: Vec<String>,
}

impl Plan {
    /// Runs all of it.
    ///
    /// # Errors
    ///
    /// If the file system fails.
    pub fn run(&self) -> Result<Report> {
        fs::create_dir_all(&self.folder).map_err(Trouble::doing("making the folder"))?;
        let folder = self.folder.canonicalize().map_err(Trouble::doing("finding the folder"))?;
        let (next, report) = (AtomicU64::new(0), Mutex::new(Report::default()));
        thread::scope(|scope| {
            for place in 0..self.jobs {
                let (next, report, folder) = (&next, &report, &folder);
                scope.spawn(move || {
                    loop {
                        let number = next.fetch_add(1, Ordering::Relaxed);
                        let cycles = self.cycles.saturating_sub(number * CYCLES).min(CYCLES);
                        if cycles == 0 {
                            break;
                        }
                        let kind = self.only.unwrap_or(MIX[number as usize % MIX.len()]);
                        let trial = self.trial(kind, number, place);
                        let start = Instant::now();
                        let (tally, failure) = run_in(folder, &trial, cycles);
                        let mut report = report.lock().expect("nobody panics with it");
                        report.rows.push((trial.kind, tally, start.elapsed()));
                        report.failures.extend(failure);
                    }
                });
            }
        });
        let mut report = report.into_inner().expect("all threads have ended");
        report.planned = report.rows.len();
        for _ in 0..SPARE_TRIALS {
            let Some(&(kind, _)) = report.lacking().first() else { break };
            let (trial, start) = (self.trial(kind, report.rows.len() as u64, 0), Instant::now());
            let (tally, failure) = run_in(&folder, &trial, CYCLES);
            report.rows.push((kind, tally, start.elapsed()));
            report.failures.extend(failure);
        }
        Ok(report)
    }

    fn trial(&self, kind: Kind, number: u64, place: u8) -> Trial {
        Trial {
            kind,
            seed: self.seed + number,
            place,
            beside: self.beside.clone(),
            #[cfg(feature = "planted-bugs")]
            bug: None,
        }
    }
}

/// Runs a trial in a folder of its own, which is kept if something was wrong.
pub(crate) fn run_in(folder: &Path, trial: &Trial, cycles: u64) -> (Tally, Option<String>) {
    let own = match tempfile::tempdir_in(folder) {
        Ok(own) => own,
        Err(error) => return (Tally::default(), Some(format!("making a folder: {error}"))),
    };
    let (tally, ran) = trial.run(own.path(), cycles);
    let Err(trouble) = ran else { return (tally, None) };
    let Trial { kind, seed, .. } = trial;
    let kept = own.keep();
    (tally, Some(format!("{kind}, seed {seed}, {trouble}; see {}", kept.display())))
}

/// An event that a run must have seen often enough to prove anything.
struct Wanted {
    what: &'static str,
    count: fn(&Tally) -> u64,
    /// The kinds for which it is counted and left to chance.
    is_for: fn(Kind) -> bool,
    /// The least count per 100 kills.
    least: u64,
}

const WANTED: &[Wanted] = &[
    Wanted {
        what: "kills before the database was open",
        count: |tally| tally.early,
        is_for: |kind| kind != Kind::Trust,
        least: 5,
    },
    Wanted {
        what: "acknowledged commits",
        count: |tally| tally.acknowledged,
        is_for: |_| true,
        least: 200,
    },
    Wanted {
        what: "power cuts that took something",
        count: |tally| tally.with_loss,
        is_for: Kind::is_cut_anywhere,
        least: 5,
    },
    Wanted {
        what: "kills in checkpoints",
        count: |tally| tally.in_checkpoints,
        is_for: Kind::is_cut_anywhere,
        least: 1,
    },
    Wanted {
        what: "files used again",
        count: |tally| tally.reused,
        is_for: Kind::is_cut_anywhere,
        least: 5,
    },
];

impl Report {
    /// The sums, by kind.
    fn sums(&self) -> impl Iterator<Item = (Kind, Tally, Duration)> + '_ {
        KINDS.into_iter().filter_map(|kind| {
            let mut sum = None::<(Kind, Tally, Duration)>;
            for (_, tally, time) in self.rows.iter().filter(|row| row.0 == kind) {
                let (_, all, spent) = sum.get_or_insert((kind, Tally::default(), Duration::ZERO));
                *all += *tally;
                *spent += *time;
            }
            sum
        })
    }

    /// The events that were too rare for the run to prove anything.
    pub fn shortages(&self) -> Vec<String> {
        self.lacking().into_iter().map(|(kind, lack)| format!("{kind}: {lack}")).collect()
    }

    fn lacking(&self) -> Vec<(Kind, String)> {
        let mut shortages = Vec::new();
        for (kind, tally, _) in self.sums() {
            let planned = self.rows[..self.planned].iter().filter(|row| row.0 == kind);
            let kills: u64 = planned.map(|row| row.1.kills).sum();
            if kills < 100 {
                continue;
            }
            for Wanted { what, count, least, .. } in WANTED.iter().filter(|w| (w.is_for)(kind)) {
                let (count, least) = (count(&tally), least * kills / 100);
                if count < least {
                    shortages.push((kind, format!("{count} {what}, at least {least} are wanted")));
                }
            }
        }
        shortages
    }
}

impl fmt::Display for Report {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        writeln!(
            f,
            "{:<20} {:>6} {:>6} {:>8} {:>8} {:>6} {:>6} {:>11} {:>7} {:>6}",
            "", "kills", "early", "acked", "unheard", "cuts", "lossy", "checkpoints", "reused", "s"
        )?;
        for (kind, tally, time) in self.sums() {
            let Tally { kills, early, acknowledged, unheard, .. } = tally;
            let Tally { cuts, with_loss, in_checkpoints, reused, .. } = tally;
            writeln!(
                f,
                "{kind:<20} {kills:>6} {early:>6} {acknowledged:>8} {unheard:>8} {cuts:>6} \
                 {with_loss:>6} {in_checkpoints:>11} {reused:>7} {:>6}",
                time.as_secs()
            )?;
        }
        Ok(())
    }
}
