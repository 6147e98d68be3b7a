//! The command: explores the setups, one per thread, and prints the result of each.
#![allow(clippy::print_stdout, reason = "a command talks to its user")]

use std::process::ExitCode;
use std::sync::Mutex;
use std::sync::atomic::{AtomicUsize, Ordering};

use clap::Parser;
use clap::builder::PossibleValuesParser;
use quorate_model::{DAMAGES, Damage, Exploration, SETUPS, Setup, Size, explore, explore_damage};

/// Explores every order of events of small clusters within the bounds of the setups. Exits with 0
/// if every setup was explored completely, met all that it should meet, and broke no rule.
#[derive(Parser)]
#[command(name = "quorate-model", args_override_self = true)]
struct Options {
    /// Only these setups; without a name, the small ones.
    #[arg(value_parser = PossibleValuesParser::new(all().map(Chosen::name)))]
    setups: Vec<String>,
    /// The large setups too.
    #[arg(long)]
    full: bool,
    /// The most steps of one setup.
    #[arg(long, value_name = "STEPS")]
    limit: Option<usize>,
    /// How many setups are explored at a time.
    #[arg(long, default_value_t = std::thread::available_parallelism().map_or(1, usize::from))]
    threads: usize,
}

/// A setup of either model.
#[derive(Clone, Copy)]
enum Chosen {
    Messages(&'static Setup),
    Disks(&'static Damage),
}

impl Chosen {
    fn name(self) -> &'static str {
        match self {
            Self::Messages(setup) => setup.name,
            Self::Disks(setup) => setup.name,
        }
    }

    fn size(self) -> Size {
        match self {
            Self::Messages(setup) => setup.size,
            Self::Disks(setup) => setup.size,
        }
    }

    fn explore(self, limit: Option<usize>) -> Exploration {
        match self {
            Self::Messages(setup) => explore(setup, limit),
            Self::Disks(setup) => explore_damage(setup, limit),
        }
    }
}

fn all() -> impl Iterator<Item = Chosen> {
    SETUPS.iter().map(Chosen::Messages).chain(DAMAGES.iter().map(Chosen::Disks))
}

fn main() -> ExitCode {
    if run(&Options::parse()) { ExitCode::SUCCESS } else { ExitCode::FAILURE }
}

/// Whether all went well.
fn run(options: &Options) -> bool {
    let is_chosen = |setup: &Chosen| match options.setups.as_slice() {
        [] => options.full || setup.size() == Size::Small,
        names => names.iter().any(|name| name == setup.name()),
    };
    let setups: Vec<Chosen> = all().filter(is_chosen).collect();
    println!("setup             states       steps  depth  seconds  result");
    let next = AtomicUsize::new(0);
    let all_well = Mutex::new(true);
    std::thread::scope(|scope| {
        for _ in 0..options.threads.max(1) {
            scope.spawn(|| {
                while let Some(setup) = setups.get(next.fetch_add(1, Ordering::Relaxed)) {
                    let exploration = setup.explore(options.limit);
                    let mut all_well = all_well.lock().expect("no thread panics while it prints");
                    *all_well &= report(setup.name(), &exploration);
                }
            });
        }
    });
    all_well.into_inner().expect("no thread panics while it prints")
}

fn report(name: &str, exploration: &Exploration) -> bool {
    let Exploration { states, steps, depth, time, found, missed, events, is_complete } =
        exploration;
    let is_well = found.is_empty() && missed.is_empty() && *is_complete;
    let result = match (is_well, found.is_empty()) {
        (true, _) => "all hold",
        (false, false) => "BROKEN",
        (false, true) => "INCOMPLETE",
    };
    let seconds = time.as_secs_f64();
    println!("{name:<13} {states:>10}  {steps:>10}  {depth:>5}  {seconds:>7.1}  {result}");
    let seen = events.iter().filter(|(_, count)| *count > 0);
    let seen: Vec<_> = seen.map(|(event, count)| format!("{event:?} {count}")).collect();
    println!("    {}", seen.join(", "));
    if !missed.is_empty() {
        println!("    not met: {missed:?}");
    }
    for broken in found {
        println!("    broken: {}\n{}", broken.wrong.rule(), broken.path);
    }
    is_well
}
