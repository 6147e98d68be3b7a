//! The command line of `quorate sqlite`, and its help.

use std::ffi::OsString;
use std::path::PathBuf;
use std::time::Duration;

use clap::{Args, Subcommand};

use crate::source::{Node, Source};

/// The subcommands of `quorate sqlite`.
#[derive(Debug, Subcommand)]
pub(crate) enum Action {
    /// Run a program, and replicate the SQLite databases that it keeps in a folder
    #[command(after_help = RUN_HELP)]
    Run(Run),
    /// Copy a SQLite file into the database, in one transaction
    Import(Import),
    /// Copy a SQLite file out of the database, as it is at one moment
    Export(Export),
    /// List the SQLite files of the database, with their sizes in bytes
    List {
        /// Print a JSON array of objects with "name" and "bytes"
        #[arg(long)]
        json: bool,

        #[command(flatten)]
        source: Source,
    },
    /// Delete a SQLite file of the database
    Remove {
        /// Its name in the database
        name: String,

        #[command(flatten)]
        source: Source,
    },
    /// Stay beside the program of `run`
    #[command(hide = true)]
    Companion {
        /// The program's process
        process: u32,

        #[command(flatten)]
        target: Target,
    },
}

#[derive(Args, Debug)]
pub(crate) struct Run {
    /// How fresh the program's reads are [default: current with --attach, local with --node]
    #[arg(long, value_parser = ["local", "current", "linearizable"])]
    pub(super) freshness: Option<String>,

    /// Fail a read once the data may be older than this
    #[arg(long, value_name = "SECONDS", value_parser = seconds)]
    pub(super) max_age: Option<f64>,

    /// The program and its arguments
    #[arg(value_name = "PROGRAM", last = true, required = true)]
    pub(super) command: Vec<OsString>,

    #[command(flatten)]
    pub(super) target: Target,
}

/// A folder, and the database that holds its files.
#[derive(Args, Clone, Debug)]
pub(crate) struct Target {
    /// The folder whose databases are replicated, with all below it
    #[arg(long, value_name = "DIR")]
    pub(super) folder: PathBuf,

    /// A running database that this user shares on this machine, as by quorate serve --share
    #[arg(long, value_name = "NAME", conflicts_with = "node")]
    pub(super) attach: Option<String>,

    #[command(flatten)]
    pub(super) node: Node,
}

fn seconds(text: &str) -> Result<f64, &'static str> {
    let seconds = text.parse().ok().filter(|it| Duration::try_from_secs_f64(*it).is_ok());
    seconds.ok_or("give seconds, such as 5 or 0.5")
}

#[derive(Args, Debug)]
pub(crate) struct Import {
    /// The file to read; it may be in use
    pub(super) file: PathBuf,

    /// Its name in the database [default: that of FILE, without its ending]
    pub(super) name: Option<String>,

    /// Replace the database's file of that name
    #[arg(long, alias = "force")]
    pub(super) replace: bool,

    /// Show no progress bar
    #[arg(long)]
    pub(super) quiet: bool,

    #[command(flatten)]
    pub(super) source: Source,
}

#[derive(Args, Debug)]
pub(crate) struct Export {
    /// The name in the database
    pub(super) name: String,

    /// The file to write [default: NAME.sqlite]
    pub(super) file: Option<PathBuf>,

    /// Replace FILE if it exists
    #[arg(long, alias = "replace")]
    pub(super) force: bool,

    /// Show no progress bar
    #[arg(long)]
    pub(super) quiet: bool,

    #[command(flatten)]
    pub(super) source: Source,
}

const RUN_HELP: &str = "\
Examples:
  quorate sqlite run --attach shop --folder data -- datasette data/app.db
  quorate sqlite run --node 127.0.0.1:7000 --folder data -- node server.js

The command becomes the program, so signals and the exit status are the program's own. Otherwise:
  2    wrong arguments
  125  the program was not started
  126  the program cannot be run
  127  the program was not found";

pub(crate) const HELP: &str = "\
Examples:
  quorate sqlite run --attach shop --folder data -- datasette data/app.db
  quorate sqlite import --node 127.0.0.1:7000 app.sqlite
  quorate shell --node 127.0.0.1:7000 --file app
  quorate sqlite export --node 127.0.0.1:7000 app copy.sqlite

Exit status:
  0    done
  1    failed; no file was changed
  2    wrong arguments
  3    a commit is in doubt: it may still happen
  4    another writer or no quorum: the command may be run again
  130  interrupted; no file was changed";
