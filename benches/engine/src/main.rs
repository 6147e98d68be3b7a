//! Quorate beside its alternatives: the same workloads on the same records.
//!
//! The crate has the [`workloads`], the [`contenders`], each in a process of its own ([`child`]),
//! the order of their turns ([`conduct`]), and the reports ([`results`], [`table`], [`targets`]).
//! It must never have a setting that helps one contender and is not in its documentation, or a
//! workload that one contender is spared.
#![allow(clippy::print_stdout, reason = "a command talks to its user")]

mod arguments;
mod child;
mod conduct;
mod contender;
mod contenders;
mod data;
#[cfg(all(feature = "rocksdb", feature = "sqlite"))]
mod durable;
mod instructions;
mod place;
mod results;
mod table;
mod targets;
#[cfg(test)]
mod tests;
#[cfg(feature = "lmdb")]
mod workers;
mod workloads;

use std::process::ExitCode;
use std::time::Instant;

use clap::Parser as _;

use arguments::{Arguments, Command};

type Failure = Box<dyn std::error::Error + Send + Sync>;

fn main() -> ExitCode {
    // The counted process parses nothing: the parser's allocations could change malloc's counts.
    let is_counted = std::env::args().nth(1).is_some_and(|first| first == instructions::COUNTED);
    let done = if is_counted { instructions::counted() } else { run(&Arguments::parse()) };
    match done {
        Ok(()) => ExitCode::SUCCESS,
        Err(error) => {
            println!("engine benchmark: {error}");
            ExitCode::FAILURE
        }
    }
}

fn run(arguments: &Arguments) -> Result<(), Failure> {
    match &arguments.command {
        None => compare(arguments),
        Some(Command::Instructions { check: false }) => instructions::store(arguments.folder()),
        Some(Command::Instructions { check: true }) => instructions::check(arguments.folder()),
        #[cfg(all(feature = "rocksdb", feature = "sqlite"))]
        Some(Command::Durable) => durable::compare(arguments.folder()),
        #[cfg(not(all(feature = "rocksdb", feature = "sqlite")))]
        Some(Command::Durable) => Err("`durable` needs the features rocksdb and sqlite".into()),
        #[cfg(feature = "lmdb")]
        Some(Command::Workers) => workers::compare(),
        #[cfg(feature = "lmdb")]
        Some(Command::Worker { name, folder }) => workers::work(name, folder),
        Some(Command::Serve { entry, records, order, folder }) => {
            child::serve(entry, *records, *order, folder)
        }
    }
}

fn compare(arguments: &Arguments) -> Result<(), Failure> {
    let (plan, folder) = (&arguments.plan(), arguments.folder());
    let start = Instant::now();
    let say = |what: &str| println!("{:>5} s  {what}", start.elapsed().as_secs());
    let place = place::Place::take()?;
    let rows = conduct::run(plan, place.folder(), &say)?.rows();
    say("done");
    let text = table::markdown(plan, &rows) + &targets::markdown(plan.records, &rows);
    println!("\n{text}");
    quorate_bench_report::write(folder, "engine", &rows)?;
    println!("written: engine.json in {}", folder.display());
    Ok(())
}
