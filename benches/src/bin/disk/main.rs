//! The cost of keeping data on disk, beside other systems, and the time to recover.
//!
//! ```text
//!   disk cluster       commits of three nodes, beside etcd and ZooKeeper
//!   disk checkpoints   commits while a checkpoint is written, beside those while none is
//!   disk recovery      opening a database, beside reading its files
//! ```
//!
//! Each part prints its figures and writes them to `benches/results`; without a name all of them
//! run. Everything is in `target`, on the disk of this project. `--quick`: fewer and shorter
//! rounds, to see that it works; these write nothing.
#![allow(clippy::print_stdout, clippy::print_stderr, reason = "a command talks to its user")]

mod checkpoints;
mod contest;
mod recovery;

use std::process::ExitCode;

use quorate_benches::clusters::{AnyError, node};
use quorate_benches::keep;
use serde::Serialize;

const USAGE: &str = "usage: disk [cluster|checkpoints|recovery]... [--quick]";

fn main() -> ExitCode {
    let args: Vec<String> = std::env::args().skip(1).collect();
    let result = match args.split_first() {
        Some((first, rest)) if first == node::COMMAND => node::run(rest),
        _ => run(&args),
    };
    match result {
        Ok(()) => ExitCode::SUCCESS,
        Err(error) => {
            eprintln!("disk: {error}");
            ExitCode::FAILURE
        }
    }
}

fn run(args: &[String]) -> Result<(), AnyError> {
    let (flags, mut parts): (Vec<&str>, Vec<&str>) =
        args.iter().map(String::as_str).partition(|arg| arg.starts_with('-'));
    if flags.iter().any(|flag| *flag != "--quick") {
        return Err(USAGE.into());
    }
    let is_quick = !flags.is_empty();
    if parts.is_empty() {
        parts = vec!["cluster", "checkpoints", "recovery"];
    }
    for part in parts {
        match part {
            "cluster" => keep_unless("durable-cluster", is_quick, &contest::run(is_quick)?)?,
            "checkpoints" => keep_unless("checkpoints", is_quick, &checkpoints::run(is_quick)?)?,
            "recovery" => keep_unless("recovery", is_quick, &recovery::run(is_quick)?)?,
            _ => return Err(USAGE.into()),
        }
    }
    Ok(())
}

/// Keeps the rows unless they come from a quick run.
fn keep_unless<Row: Serialize>(part: &str, is_quick: bool, rows: &[Row]) -> Result<(), AnyError> {
    if is_quick { Ok(()) } else { keep(part, rows) }
}

fn median(mut values: Vec<f64>) -> f64 {
    values.sort_by(f64::total_cmp);
    values[values.len() / 2]
}
