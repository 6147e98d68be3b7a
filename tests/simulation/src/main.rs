//! The simulator's command line: many seeds, one seed again with its trace, or planted bugs.
#![allow(clippy::print_stdout, reason = "a command line's output")]

use std::collections::BTreeMap;
use std::process::ExitCode;

use clap::{ArgGroup, Parser};
use quorate_simulation::{Failure, Options, Planted, Report, run};

/// The simulated nodes allocate all the time, and the C library's allocator is slower.
#[global_allocator]
static ALLOCATOR: mimalloc::MiMalloc = mimalloc::MiMalloc;

/// The deterministic cluster simulator.
#[derive(Parser)]
#[command(name = "simulation", args_override_self = true)]
#[command(group(ArgGroup::new("job").required(true).multiple(true)))]
struct Arguments {
    /// Run this many seeds.
    #[arg(long, group = "job", value_parser = clap::value_parser!(u64).range(1..))]
    seeds: Option<u64>,
    /// The first of these seeds.
    #[arg(long, default_value_t = 1)]
    first: u64,
    /// Run this seed alone.
    #[arg(long, group = "job", value_name = "SEED")]
    replay: Option<u64>,
    /// Find every planted bug within its budget (feature planted-bugs).
    #[arg(long, group = "job")]
    planted: bool,
    /// Print the events that led to the failure of a replayed seed.
    #[arg(long)]
    trace: bool,
    /// Print only each seed's digest of all bytes that its nodes send and store.
    #[arg(long, requires = "seeds", conflicts_with_all = ["replay", "planted"])]
    digests: bool,
    /// Give the nodes disks.
    #[arg(long)]
    disks: bool,
    /// Let records expire, and wall clocks go wrong.
    #[arg(long)]
    expiry: bool,
    /// Also write and search nocase, vector, prefix and spatial indexes.
    #[arg(long)]
    indexes: bool,
    /// Give every seed current readers, and not only a third.
    #[arg(long)]
    leases: bool,
    /// Run two equal voters with an arbiter.
    #[arg(long)]
    pair: bool,
    /// Begin with nodes of older releases, and upgrade them.
    #[arg(long, conflicts_with_all = ["expiry", "indexes"])]
    upgrades: bool,
    /// Switch this planted bug on.
    #[arg(long, value_parser = |name: &str| Planted::by_name(name).ok_or("no such planted bug"))]
    bug: Option<Planted>,
}

fn main() -> ExitCode {
    let arguments = Arguments::parse();
    let Arguments { trace, disks, expiry, indexes, leases, pair, upgrades, bug, .. } = arguments;
    let options = Options { trace, disks, expiry, indexes, leases, pair, upgrades, bug };
    let Arguments { seeds, first, replay: seed, planted, digests, .. } = arguments;
    let seeds = first..first.saturating_add(seeds.unwrap_or(0));
    let good = if planted {
        find_planted()
    } else if let Some(seed) = seed {
        replay(seed, &options)
    } else if digests {
        print_digests(seeds, &options)
    } else {
        many(seeds, &options)
    };
    if good { ExitCode::SUCCESS } else { ExitCode::FAILURE }
}

fn many(seeds: std::ops::Range<u64>, options: &Options) -> bool {
    let (first, asked) = (seeds.start, seeds.end - seeds.start);
    let mut outcome = search(seeds, options);
    // Any hundred seeds can lack a rare event by chance. That is no fault if the next ones have it.
    while outcome.failures.is_empty()
        && !outcome.report.shortfalls(asked, options).is_empty()
        && outcome.report.seeds < asked + MORE_SEEDS_MAX
    {
        let next = first.wrapping_add(outcome.report.seeds) % (u64::MAX - MORE_SEEDS_STEP);
        outcome.add(search(next..next + MORE_SEEDS_STEP, options));
    }
    println!("{}", outcome.report);
    let disks = if options.disks { " --disks" } else { "" };
    let expiry = if options.expiry { " --expiry" } else { "" };
    let indexes = if options.indexes { " --indexes" } else { "" };
    let leases = if options.leases { " --leases" } else { "" };
    let pair = if options.pair { " --pair" } else { "" };
    let upgrades = if options.upgrades { " --upgrades" } else { "" };
    let bug = options.bug.map(|bug| format!(" --bug {}", bug.name())).unwrap_or_default();
    for failure in outcome.failures.iter().take(SHOWN_MAX) {
        let seed = failure.seed;
        let again =
            format!("--replay {seed} --trace{disks}{expiry}{indexes}{leases}{pair}{upgrades}{bug}");
        println!("FAILED {failure}\n       again with its trace: {again}");
    }
    if !outcome.failures.is_empty() && options.bug.is_none() {
        println!("A change of the code gets other seeds, so write a scripted test before the fix");
    }
    let shortfalls = outcome.report.shortfalls(asked, options);
    for shortfall in &shortfalls {
        println!("TOO FEW {shortfall}");
    }
    let good = outcome.failures.is_empty() && shortfalls.is_empty();
    println!("{} seeds from {first}, {} failed", outcome.report.seeds, outcome.failures.len());
    good
}

fn print_digests(seeds: std::ops::Range<u64>, options: &Options) -> bool {
    let outcome = search(seeds, options);
    outcome.digests.iter().for_each(|(seed, digest)| println!("{seed} {digest:016x}"));
    outcome.failures.iter().for_each(|failure| println!("FAILED {failure}"));
    outcome.failures.is_empty()
}

/// How many failures are told one by one.
const SHOWN_MAX: usize = 20;

/// The seeds that a run may add to reach its minimums, and how many it adds at a time.
const MORE_SEEDS_MAX: u64 = 600;
const MORE_SEEDS_STEP: u64 = 20;

#[derive(Default)]
struct Outcome {
    report: Report,
    failures: Vec<Failure>,
    digests: BTreeMap<u64, u64>,
}

impl Outcome {
    fn add(&mut self, other: Outcome) {
        self.report.add(&other.report);
        self.failures.extend(other.failures);
        self.digests.extend(other.digests);
    }
}

/// Runs the seeds on all cores: each is a world of its own.
fn search(seeds: std::ops::Range<u64>, options: &Options) -> Outcome {
    let threads = std::thread::available_parallelism().map_or(1, |count| count.get()) as u64;
    let next = std::sync::atomic::AtomicU64::new(seeds.start);
    let work = || {
        let mut outcome = Outcome::default();
        loop {
            let seed = next.fetch_add(1, std::sync::atomic::Ordering::Relaxed);
            if seed >= seeds.end {
                return outcome;
            }
            let (report, failure) = run(seed, options);
            outcome.report.add(&report);
            outcome.failures.extend(failure);
            outcome.digests.insert(seed, report.digest);
        }
    };
    std::thread::scope(|scope| {
        let workers: Vec<_> = (0..threads).map(|_| scope.spawn(work)).collect();
        let mut sum = Outcome::default();
        for worker in workers {
            sum.add(worker.join().expect("a world's panics are caught"));
        }
        sum.failures.sort_by_key(|failure| failure.seed);
        sum
    })
}

fn replay(seed: u64, options: &Options) -> bool {
    let (report, failure) = run(seed, options);
    match failure {
        Some(failure) => {
            failure.trace.iter().for_each(|line| println!("{line}"));
            println!("{report}\nFAILED {failure}");
            false
        }
        None => {
            println!("{report}\nseed {seed} held");
            true
        }
    }
}

fn find_planted() -> bool {
    let mut missed = 0;
    // Many of them are found by a panic of the code under test; its text is in the failure.
    std::panic::set_hook(Box::new(|_| {}));
    for (bug, budget) in Planted::ALL {
        let (disks, expiry, pair) = (bug.needs_disks(), bug.needs_expiry(), bug.needs_pair());
        let upgrades = bug.needs_upgrades();
        let options =
            Options { bug: Some(bug), disks, expiry, pair, upgrades, ..Options::default() };
        let found = (1..=budget).find_map(|seed| run(seed, &options).1);
        match found {
            Some(failure) => println!("found    {:26} {failure}", bug.name()),
            None => {
                missed += 1;
                println!("MISSED   {:26} in {budget} seeds", bug.name());
            }
        }
    }
    missed == 0
}
