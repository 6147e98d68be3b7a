//! The `quorate` command as a function that takes the arguments. Both the program `quorate` and the
//! Python package call it, so their users get the same command.
//!
//! Parsing and dispatch only. Each subcommand has its own module and returns an exit status. It
//! never ends the process itself, so that its resources (child processes above all) are dropped.

mod arbiter;
mod arguments;
mod backup;
mod cert;
mod compile;
mod daemon;
mod doctor;
mod failure;
mod help;
mod inserts;
mod interrupt;
mod key;
mod lock;
mod names;
mod operator;
mod report;
mod schema;
mod serve;
mod shell;
mod sizes;
mod source;
mod sqlite;
mod statements;
mod terminal;
mod transfer;
mod whole_file;
mod zookeeper;

use std::ffi::OsString;
use std::io::{self, Write as _};

use quorate_output as output;

use arguments::{Arguments, Subcommand};

/// The exit status of a command that did its work.
const SUCCESS: u8 = 0;

/// The exit status of a command that failed, unless it has a specific status for the reason.
const FAILURE: u8 = 1;

/// Runs the command and returns the exit status that the process should end with.
///
/// `arguments` begin with the name of the program. `program` starts the command in another
/// process: a path, and arguments before those of the command.
pub fn run(arguments: impl IntoIterator<Item = OsString>, program: &[OsString]) -> u8 {
    let ended = match Arguments::parse_checked(arguments) {
        Ok(arguments) => obey(arguments.subcommand, program),
        Err(error) => {
            // Help and version come this way too, with exit code 0 and on standard output.
            let code = u8::try_from(error.exit_code()).unwrap_or(2);
            if error.print().is_ok() { code } else { 2 }
        }
    };
    let _ = io::stdout().flush(); // a Python process would not flush it at exit
    ended
}

fn obey(subcommand: Subcommand, program: &[OsString]) -> u8 {
    match subcommand {
        Subcommand::Demo(options) => {
            quorate_demo::run(&options, program, Some(&output::shell::command(program)))
        }
        Subcommand::Serve(options) => serve::run(&options, program),
        Subcommand::Arbiter(options) => arbiter::run(&options),
        Subcommand::Shell(options) => shell::shell(&options),
        Subcommand::Query(options) => shell::query(&options),
        Subcommand::Import(options) => transfer::commands::import(&options),
        Subcommand::Export(options) => transfer::commands::export(&options),
        Subcommand::Sqlite(action) => sqlite::run(&action, program),
        Subcommand::Backup(options) => backup::of_cluster(&options),
        Subcommand::Status(options) => operator::status(&options),
        Subcommand::Member(options) => operator::member(&options),
        Subcommand::Recover(options) => operator::recover(&options),
        Subcommand::Schema(options) => schema::schema(&options, program),
        Subcommand::Doctor(options) => doctor::run(&options),
        Subcommand::BackupAction(options) => backup::run(&options),
        Subcommand::Key(action) => key::run(&action),
        Subcommand::Cert(options) => cert::run(&options),
        Subcommand::Zookeeper(options) => zookeeper::run(&options),
        Subcommand::Lock(options) => lock::lock(&options, program),
        Subcommand::Elect(options) => lock::elect(&options, program),
        Subcommand::Completions { shell } => {
            output::raw(&arguments::completions(shell));
            SUCCESS
        }
        Subcommand::DemoNode => quorate_demo::run_node(),
        Subcommand::Warden(options) => lock::watch(&options, program),
        Subcommand::Launch(options) => lock::launch(&options),
    }
}
