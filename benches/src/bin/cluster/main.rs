//! Three nodes of Quorate beside three of others, all on this machine and in memory.
//!
//! ```text
//!   cluster [--quick] [--only NAME,...] [--workload NAME,...] [--clients N,...]
//!   cluster scale      writes with 1, 3, 5 and 7 nodes of Quorate
//!   cluster apart MS   nodes with that round trip between them
//! ```
//!
//! A full run prints a table and writes `benches/results/cluster.json` and `cluster.svg`, or
//! `cluster-scale.json` and the like. A run with `--quick` (one short round) or with a selection
//! writes nothing.
#![allow(clippy::print_stdout, clippy::print_stderr, reason = "a command talks to its user")]

mod arguments;
mod contenders;
mod contest;
mod distance;
mod meter;
mod plot;
mod results;
mod scale;

use std::process::ExitCode;
use std::sync::mpsc::{RecvTimeoutError, channel};
use std::thread;
use std::time::Duration;

use arguments::Plan;
use quorate_benches::clusters::{AnyError, bare, node};
use quorate_benches::keep;

/// If anything hangs, this process ends after this time, and with it all its children.
const LIMIT: Duration = Duration::from_secs(3 * 3600);

fn main() -> ExitCode {
    let args: Vec<String> = std::env::args().skip(1).collect();
    let result = match args.split_first() {
        Some((first, rest)) if first == node::COMMAND => node::run(rest),
        Some((first, rest)) if first == bare::COMMAND => bare::run(rest),
        _ => run_bounded(&args),
    };
    match result {
        Ok(()) => ExitCode::SUCCESS,
        Err(error) => {
            eprintln!("cluster: {error}");
            ExitCode::FAILURE
        }
    }
}

fn run_bounded(args: &[String]) -> Result<(), AnyError> {
    let plan = Plan::parse(args)?;
    if let Some(ms) = plan.apart_ms
        && !distance::is_there()
    {
        return distance::again(ms, args);
    }
    let (done, wait) = channel();
    thread::spawn(move || done.send(run(&plan)));
    wait.recv_timeout(LIMIT).map_err(|error| match error {
        RecvTimeoutError::Timeout => "it took too long",
        RecvTimeoutError::Disconnected => "it panicked",
    })?
}

fn run(plan: &Plan) -> Result<(), AnyError> {
    if plan.is_scale {
        return scale::run(plan);
    }
    let rows = contest::run(plan)?;
    println!("{}", results::table(&rows));
    match plan.apart_ms {
        _ if !plan.is_whole => Ok(()),
        Some(ms) => keep(&format!("cluster-{ms}ms"), &rows),
        None => {
            keep("cluster", &rows)?;
            Ok(std::fs::write("benches/results/cluster.svg", plot::svg(&rows))?)
        }
    }
}
