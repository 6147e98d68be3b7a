//! The command line of the kill tests. The program starts itself with `node`.
#![allow(clippy::print_stdout, clippy::print_stderr, reason = "a command talks to its user")]

use std::process::ExitCode;

use clap::{Parser, Subcommand};
use quorate_kills::node::Writers;
use quorate_kills::run::Plan;
use quorate_kit::Result;

/// Kills and power cuts for databases on a real disk.
#[derive(Parser)]
#[command(name = "quorate-kills")]
struct Arguments {
    #[command(subcommand)]
    command: Command,
}

#[derive(Subcommand)]
enum Command {
    /// Kill again and again: every acknowledged commit must survive.
    Run(Plan),
    /// Run databases with a mistake each, which must be found.
    #[cfg(feature = "planted-bugs")]
    Prove(quorate_kills::planted::Proof),
    /// One process, driven over standard input.
    #[command(hide = true)]
    Node,
}

fn main() -> ExitCode {
    let result = match Arguments::parse().command {
        Command::Node => return quorate_harness::node::run::<Writers>(),
        Command::Run(plan) => run(&plan),
        #[cfg(feature = "planted-bugs")]
        Command::Prove(proof) => proof.run(|line| println!("{line}")),
    };
    match result {
        Ok(true) => ExitCode::SUCCESS,
        Ok(false) => ExitCode::FAILURE,
        Err(trouble) => {
            eprintln!("quorate-kills: {trouble}");
            ExitCode::FAILURE
        }
    }
}

fn run(plan: &Plan) -> Result<bool> {
    let report = plan.run()?;
    print!("{report}");
    let shortages = report.shortages();
    for line in report.failures.iter().chain(&shortages) {
        println!("FAILED: {line}");
    }
    Ok(report.failures.is_empty() && shortages.is_empty())
}
