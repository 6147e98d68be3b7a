//! The command line of the fault tests. The program starts itself with `node` and `relay`.
#![allow(clippy::print_stdout, clippy::print_stderr, reason = "a command talks to its user")]

use std::process::ExitCode;
use std::time::{Duration, Instant};

use clap::{Parser, Subcommand};
use quorate_faults::cluster::Storage;
use quorate_faults::current::{self, Verdict};
use quorate_faults::protocol::Flaw;
use quorate_faults::scenarios::{self, Run, Scenario};
use quorate_faults::{Trouble, gaps, history, lab, node, pair, relay};
use quorate_kit::skip;

/// Real node processes on networks of their own, under real faults. Needs root.
#[derive(Parser)]
#[command(name = "quorate-faults")]
struct Arguments {
    #[command(subcommand)]
    command: Command,
}

#[derive(Subcommand)]
enum Command {
    /// Measure write gaps after faults and compare them with the targets.
    Gaps {
        /// How often each fault is tried.
        #[arg(long, default_value_t = 10)]
        repeats: usize,
        /// How many nodes.
        #[arg(long, default_value_t = 3)]
        nodes: usize,
        /// Clients on each node.
        #[arg(long, default_value_t = 2)]
        clients: usize,
        /// How long a client pauses after each commit, microseconds.
        #[arg(long, default_value_t = 1_000)]
        pause_us: u64,
    },
    /// Run scenarios, each on clusters of 3 and some on 5 nodes, and judge the clients' history.
    Run {
        /// Only these.
        scenarios: Vec<String>,
        /// The seed of all random choices.
        #[arg(long, default_value_t = 1)]
        seed: u64,
        /// How many minutes of a random mix follow, with one seed after the other.
        #[arg(long, default_value_t = 0)]
        minutes: u64,
        /// Only clusters of this many nodes.
        #[arg(long)]
        nodes: Option<usize>,
        /// A fault of the nodes themselves, which must be found.
        #[arg(long)]
        flaw: Option<Flaw>,
        /// The clients work on a SQLite file, and not on classes.
        #[arg(long, conflicts_with = "flaw")]
        sqlite: bool,
    },
    /// Judge a million current reads under faults, and measure how long commits wait for leases.
    Current {
        /// The seed of all random choices.
        #[arg(long, default_value_t = 1)]
        seed: u64,
        /// How many clusters are tried, with one seed after the other.
        #[arg(long, default_value_t = 1, value_parser = clap::value_parser!(u64).range(1..))]
        repeats: u64,
    },
    /// Judge a pair with an arbiter through kills and cuts, and measure how soon a node goes on.
    Pair(PairArguments),
    /// Run nodes that break promises: each must be found, by the judge of that promise.
    Prove,
    /// Name the scenarios.
    List,
    /// One node, worker or arbiter, driven over standard input.
    #[command(hide = true)]
    Node,
    /// Print the monotonic clock.
    #[command(hide = true)]
    Clock,
    /// A relay between two interfaces.
    #[command(hide = true)]
    Relay { one: String, other: String, delay_us: u64 },
}

#[derive(clap::Args)]
struct PairArguments {
    /// Only the faults whose names contain one of these.
    faults: Vec<String>,
    /// How many faults, each followed by the pair's return.
    #[arg(long, default_value_t = 18, value_parser = clap::value_parser!(u32).range(1..))]
    cycles: u32,
    /// How many pairs run side by side.
    #[arg(long, default_value_t = 4, value_parser = clap::value_parser!(u32).range(1..=64))]
    labs: u32,
    /// The seed of all random choices.
    #[arg(long, default_value_t = 1)]
    seed: u64,
    /// The nodes have no disks.
    #[arg(long)]
    memory: bool,
    /// Keep the files of good runs too.
    #[arg(long)]
    keep: bool,
    /// A fault of the nodes themselves, which must be found.
    #[arg(long)]
    flaw: Option<Flaw>,
}

fn main() -> ExitCode {
    let command = Arguments::parse().command;
    match command {
        Command::Node => return quorate_harness::node::run::<node::Clients>(),
        Command::Relay { one, other, delay_us } => {
            return relay::run(&one, &other, Duration::from_micros(delay_us));
        }
        Command::Clock => {
            println!("{}", history::now_ns());
            return ExitCode::SUCCESS;
        }
        Command::List => {
            for Scenario { name, what, .. } in scenarios::ALL {
                println!("{name:<14} {what}");
            }
            return ExitCode::SUCCESS;
        }
        Command::Gaps { .. }
        | Command::Run { .. }
        | Command::Current { .. }
        | Command::Pair(_)
        | Command::Prove => {}
    }
    if let Some(why) = lab::unavailable() {
        println!("SKIPPED, nothing was tested: {why}");
        skip(&why);
        return ExitCode::SUCCESS;
    }
    let result = match command {
        Command::Gaps { repeats, nodes, clients, pause_us } => {
            let progress = |line: &str| println!("{line}");
            gaps::measure(nodes, repeats, clients, pause_us, progress).map(|rows| {
                let (table, met) = gaps::table(&rows);
                print!("\n{table}");
                met
            })
        }
        Command::Run { scenarios, seed, minutes, nodes, flaw, sqlite } => {
            let run = Run { nodes: 3, seed, mix: MIX, flaw, sqlite };
            select(&scenarios).map(|selected| {
                let named = run_all(&selected, nodes, run);
                named & mix_for(Duration::from_secs(60 * minutes), nodes, run)
            })
        }
        Command::Current { seed, repeats } => Ok(read_current(seed, repeats)),
        Command::Pair(arguments) => run_pairs(arguments),
        Command::Prove => Ok(prove() & prove_current()),
        Command::Node | Command::Relay { .. } | Command::Clock | Command::List => {
            unreachable!("returned above")
        }
    };
    match result {
        Ok(true) => ExitCode::SUCCESS,
        Ok(false) => ExitCode::FAILURE,
        Err(trouble) => {
            eprintln!("quorate-faults: {trouble}");
            ExitCode::FAILURE
        }
    }
}

fn select(names: &[String]) -> Result<Vec<&'static Scenario>, Trouble> {
    if names.is_empty() {
        return Ok(scenarios::ALL.iter().collect());
    }
    let by_name = |name: &String| {
        let found = scenarios::ALL.iter().find(|scenario| scenario.name == name);
        found.ok_or_else(|| Trouble::new(format!("no scenario `{name}`; `list` names them")))
    };
    names.iter().map(by_name).collect()
}

/// True if all are good.
fn run_all(selected: &[&'static Scenario], only: Option<usize>, run: Run) -> bool {
    let mut good = true;
    for scenario in selected {
        for nodes in scenario.sizes.iter().filter(|size| only.is_none_or(|only| only == **size)) {
            let run = Run { nodes: *nodes, ..run };
            good &= run_one(scenario, &run);
        }
    }
    good
}

/// Random mixes with one seed after the other until the time is over.
fn mix_for(time: Duration, only: Option<usize>, run: Run) -> bool {
    let until = Instant::now() + time;
    let mix = scenarios::ALL.iter().find(|scenario| scenario.name == "mix").expect("is there");
    let mut good = true;
    for seed in run.seed.. {
        if Instant::now() >= until {
            break;
        }
        let nodes = only.unwrap_or(if seed % 3 == 0 { 5 } else { 3 });
        good &= run_one(mix, &Run { nodes, seed, mix: 3 * MIX, ..run });
    }
    good
}

/// True if every flaw is found by the judge that is there for it.
fn prove() -> bool {
    let mut all_found = true;
    for (flaw, name, judge) in scenarios::FLAWS {
        let scenario = scenarios::ALL.iter().find(|it| it.name == *name).expect("is there");
        let run = Run { nodes: 3, seed: 1, mix: MIX, flaw: Some(*flaw), sqlite: false };
        let result = scenario.run(&run);
        let noticed = match &result {
            Ok(Err(violation)) => violation.broken.iter().map(|(judge, _)| *judge).collect(),
            Ok(Ok(_)) | Err(_) => Vec::new(),
        };
        let found = noticed.contains(judge);
        all_found &= found;
        let verdict = if found { "found" } else { "NOT FOUND" };
        println!("{flaw:?}: {verdict} by {judge:?}; noticed by {noticed:?}");
        if let Err(trouble) = result {
            println!("{trouble}");
        }
    }
    all_found
}

/// True if the judge of current reads refuses local ones.
fn prove_current() -> bool {
    let (found, why) = match current::run(1, Some(Flaw::StaleReads)) {
        Ok(Verdict::Stale(reads)) => (true, reads.lines().next().unwrap_or_default().to_owned()),
        Ok(Verdict::Good(judged)) => (false, judged.to_string()),
        Err(trouble) => (false, trouble.to_string()),
    };
    println!("local reads as current ones: {}; {why}", if found { "found" } else { "NOT FOUND" });
    found
}

/// True if all runs are good.
fn read_current(first_seed: u64, repeats: u64) -> bool {
    let (mut good, mut waits) = (true, Vec::new());
    for seed in (0..repeats).map(|repeat| first_seed.wrapping_add(repeat)) {
        let begun = Instant::now();
        let result = current::run(seed, None);
        let seconds = begun.elapsed().as_secs_f64();
        let head = format!("current       3 nodes, seed {seed:<4} {seconds:>5.1} s");
        good &= matches!(result, Ok(Verdict::Good(_)));
        match result {
            Ok(Verdict::Good(judged)) => {
                println!("{head}  good: {judged}");
                waits.extend(judged.waits);
            }
            Ok(Verdict::Stale(reads)) => println!("{head}  VIOLATION: stale reads\n{reads}"),
            Err(trouble) => println!("{head}  FAILED: {trouble}"),
        }
    }
    if !waits.is_empty() {
        print!("\n{}", current::table(&waits));
    }
    good
}

/// True if all runs are good.
fn run_pairs(arguments: PairArguments) -> Result<bool, Trouble> {
    let PairArguments { faults, cycles, labs, seed, memory, keep, flaw } = arguments;
    let storage = if memory { Storage::Memory } else { Storage::Disk };
    let (cycles, labs) = (cycles as usize, labs as usize);
    let plan = pair::Plan { faults, cycles, labs, seed, storage, keeps_files: keep, flaw };
    let measured = pair::run(&plan, |line| println!("{line}"))?;
    print!("\n{}", pair::table(&measured));
    println!("{} of {cycles} cycles were judged good", measured.len());
    Ok(measured.len() == cycles)
}

fn run_one(scenario: &Scenario, run: &Run) -> bool {
    if let Some(why) = scenario.unavailable() {
        println!("{:<13} SKIPPED: {why}", scenario.name);
        skip(&format!("scenario {}: {why}", scenario.name));
        return true;
    }
    let begun = Instant::now();
    let result = scenario.run(run);
    let seconds = begun.elapsed().as_secs_f64();
    let head =
        format!("{:<13} {} nodes, seed {:<4} {seconds:>5.1} s", scenario.name, run.nodes, run.seed);
    match result {
        Ok(Ok(judged)) => {
            println!("{head}  good: {judged}");
            true
        }
        Ok(Err(violation)) => {
            println!("{head}  VIOLATION: {violation}");
            false
        }
        Err(trouble) => {
            println!("{head}  FAILED: {trouble}");
            false
        }
    }
}

/// How long faults are mixed in one run.
const MIX: Duration = Duration::from_secs(10);
