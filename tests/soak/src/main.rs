//! Three real processes on disk, with default parameters and much data, under steady commits.
//!
//! ```text
//!   soak, stalls, upgrade      choose events, and judge or print their outcomes
//!   event, schema, watch       one event, and the measurements around it
//!   cluster                    the processes, their load and their judge
//!   ---- protocol: the workload's commands, through quorate-harness ----
//!   node, items                one process's workload: its writers, and SQL
//!   recent                     its workers, SQLite file, expiry and keys
//! ```
//!
//! The checked writers, the ledger of their commits and its judge are those of the kill tests. This
//! crate is also compiled against released libraries. So it calls only functions that ba5ed12 has,
//! except behind a feature `since-COMMIT`, which is off for the releases before that commit.
#![allow(clippy::print_stdout, clippy::print_stderr, reason = "a command talks to its user")]

mod cluster;
mod event;
mod items;
mod node;
mod protocol;
#[cfg(feature = "since-7988771f")]
mod recent;
mod schema;
mod soak;
mod stalls;
mod upgrade;
mod watch;

use std::process::ExitCode;

use clap::{Parser, Subcommand};

/// Clusters with much data, slow disks and schema changes.
#[derive(Parser)]
#[command(name = "quorate-soak")]
struct Arguments {
    #[command(subcommand)]
    command: Command,
}

#[derive(Subcommand)]
enum Command {
    /// Run all events: no commit is lost, no node ends, no election lacks a cause.
    Run(soak::Plan),
    /// Measure how much each event holds up commits.
    Stalls(stalls::Plan),
    /// Replace the nodes of a released version one by one, under writes.
    Upgrade(upgrade::Plan),
    /// One process, driven over standard input.
    #[command(hide = true)]
    Node,
    /// Prints whether the library has workers, SQLite files, expiry and encryption.
    #[command(hide = true)]
    IsRecent,
    /// Prints whether the library has current reads and their leases.
    #[command(hide = true)]
    HasLeases,
}

fn main() -> ExitCode {
    let result = match Arguments::parse().command {
        Command::Run(plan) => plan.run(),
        Command::Stalls(plan) => plan.run(),
        Command::Upgrade(plan) => plan.run(),
        Command::IsRecent => {
            print!("{}", cfg!(feature = "since-7988771f"));
            Ok(())
        }
        Command::HasLeases => {
            print!("{}", cfg!(feature = "since-05df981c"));
            Ok(())
        }
        Command::Node => return quorate_harness::node::run::<node::Soak>(),
    };
    match result {
        Ok(()) => ExitCode::SUCCESS,
        Err(trouble) => {
            eprintln!("FAILED: {trouble}");
            ExitCode::FAILURE
        }
    }
}
