//! Quorate beside its alternatives: the same workloads on the same records.
//!
//! The crate has the [`workloads`], the [`contenders`], each in a process of its own ([`child`]),
//! the order of their turns ([`conduct`]), and the reports ([`results`], [`table`], [`targets`],
//! [`plot`]). It must never have a setting that helps one contender and is not in its
//! documentation, or a workload that one contender is spared.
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
mod plot;
mod results;
mod table;
mod targets;
#[cfg(test)]
mod tests;
mod workloads;

use std::fs;
use std::process::ExitCode;
use std::time::Instant;

use arguments::{Arguments, HELP};

type Failure = Box<dyn std::error::Error + Send + Sync>;

fn main() -> ExitCode {
    let words: Vec<String> = std::env::args().skip(1).collect();
    let done = match words.split_first() {
        Some((first, rest)) if first == child::SERVE => child::serve(rest),
        Some((first, [])) if first == instructions::COUNTED => instructions::counted(),
        Some((first, rest)) if first == "instructions" => Arguments::parse(rest)
            .and_then(|arguments| instructions::count(arguments.folder_of_command())),
        #[cfg(all(feature = "rocksdb", feature = "sqlite"))]
        Some((first, rest)) if first == "durable" => Arguments::parse(rest)
            .and_then(|arguments| durable::compare(arguments.folder_of_command())),
        Some((first, _)) if ["help", "--help", "-h"].contains(&first.as_str()) => {
            print!("{HELP}");
            Ok(())
        }
        _ => Arguments::parse(&words).and_then(|arguments| compare(&arguments)),
    };
    match done {
        Ok(()) => ExitCode::SUCCESS,
        Err(error) => {
            println!("engine benchmark: {error}");
            ExitCode::FAILURE
        }
    }
}

fn compare(arguments: &Arguments) -> Result<(), Failure> {
    let (plan, folder, stem) = (&arguments.plan, arguments.folder(), arguments.stem());
    let start = Instant::now();
    let say = |what: &str| println!("{:>5} s  {what}", start.elapsed().as_secs());
    let place = place::Place::take()?;
    let rows = conduct::run(plan, place.folder(), &say)?.rows();
    say("done");
    let text = table::markdown(plan, &rows) + &targets::markdown(plan.records, &rows);
    println!("\n{text}");
    fs::create_dir_all(folder)?;
    let file = |ending| folder.join(stem).with_extension(ending);
    fs::write(file("json"), json_lines(&rows)?)?;
    fs::write(file("md"), format!("# Engines compared\n\n{text}"))?;
    fs::write(file("svg"), plot::svg(&rows))?;
    println!("written: {stem}.json, {stem}.md, {stem}.svg in {}", folder.display());
    Ok(())
}

/// An array with one row a line, so that a new run shows as changed lines.
fn json_lines<T: serde::Serialize>(rows: &[T]) -> Result<String, Failure> {
    let lines = rows.iter().map(serde_json::to_string).collect::<Result<Vec<_>, _>>()?;
    Ok(format!("[\n{}\n]\n", lines.join(",\n")))
}
