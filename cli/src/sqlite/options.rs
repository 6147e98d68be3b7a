//! The command line of `quorate sqlite`, and its help.

use std::ffi::OsString;
use std::path::PathBuf;
use std::time::Duration;

use clap::{Args, Subcommand};

use crate::source::{Node, Source};

/// The subcommands of `quorate sqlite`.
#[derive(Debug, Subcommand)]
pub(crate) enum Action {
    /// Run a program, and replicate the SQLite databases that it keeps in a directory
    #[command(after_help = RUN_HELP)]
    Run(Run),
    /// Print the path of the SQLite extension, which drivers in any language can load
    #[command(after_help = EXTENSION_HELP)]
    Extension,
    /// Copy a SQLite file into the database, in one transaction
    Import(Import),
    /// Copy a consistent snapshot of a SQLite file out of the database
    Export(Export),
    /// List the SQLite files of the database, with their sizes in bytes
    List {
        /// Print a JSON array of objects with "name" and "bytes"
        #[arg(long)]
        json: bool,

        #[command(flatten)]
        source: Source,
    },
    /// Delete a SQLite file from the database
    Remove {
        /// The file's name in the database, or NAME:TIME for a deleted one that `list` shows
        name: String,

        #[command(flatten)]
        source: Source,
    },
    /// Bring back a SQLite file that a program deleted under `run --allow-delete`
    Restore {
        /// The name that it had, or NAME:TIME to choose among several that `list` shows
        name: String,

        /// Delete a newer file of that name, which can be restored in turn
        #[arg(long)]
        replace: bool,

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
    /// Freshness of the program's reads [default: current with --attach, local with --node]
    #[arg(long, value_parser = ["local", "current", "strict", "linearizable"])]
    pub(super) freshness: Option<String>,

    /// Fail a read if the data may be older than this
    #[arg(long, value_name = "SECONDS", value_parser = seconds)]
    pub(super) max_age: Option<f64>,

    /// Stop the program if a plain database appears, and let locking_mode = EXCLUSIVE keep a second
    /// instance out
    #[arg(long)]
    pub(super) strict: bool,

    /// Let the program delete and rename its databases, on all nodes. `quorate sqlite restore`
    /// undoes a deletion
    #[arg(long)]
    pub(super) allow_delete: bool,

    /// Free a deleted or replaced database at once, instead of keeping it for a day
    #[arg(long, requires = "allow_delete")]
    pub(super) keep_no_copies: bool,

    /// The program and its arguments
    #[arg(value_name = "PROGRAM", last = true, required = true)]
    pub(super) command: Vec<OsString>,

    #[command(flatten)]
    pub(super) target: Target,
}

/// A folder, and the database that holds its files.
#[derive(Args, Clone, Debug)]
pub(crate) struct Target {
    /// The directory whose SQLite databases are replicated, including its subdirectories
    #[arg(long, value_name = "DIR")]
    pub(super) folder: PathBuf,

    /// A running database that the current user shares on this machine, as with `quorate serve
    /// --share`
    #[arg(long, value_name = "NAME", conflicts_with = "node")]
    pub(super) attach: Option<String>,

    #[command(flatten)]
    pub(super) node: Node,
}

fn seconds(text: &str) -> Result<f64, &'static str> {
    let seconds = text.parse().ok().filter(|it| Duration::try_from_secs_f64(*it).is_ok());
    seconds.ok_or("expected a number of seconds, such as 5 or 0.5")
}

#[derive(Args, Debug)]
pub(crate) struct Import {
    /// The file to read; it may be in use
    pub(super) file: PathBuf,

    /// The file's name in the database [default: the name of FILE without its extension]
    pub(super) name: Option<String>,

    /// Overwrite an existing file of that name in the database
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
    /// The file's name in the database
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

const EXTENSION_HELP: &str = "\
A program loads it once, on any connection. Then it can open
  file:app?vfs=quorate&node=127.0.0.1:7000

Example:
  QUORATE_EXTENSION=$(quorate sqlite extension) node server.js";

const RUN_HELP: &str = "\
Examples:
  quorate sqlite run --strict --attach shop --folder data -- datasette data/app.db
  quorate sqlite run --strict --node 127.0.0.1:7000 --folder data -- node server.js

The program replaces this process, so it receives signals directly and sets the exit status. If \
the program does not start, the exit status is:
  2    invalid arguments
  125  the setup failed
  126  the program cannot be run
  127  the program was not found";

pub(crate) const HELP: &str = "\
Examples:
  quorate sqlite run --strict --attach shop --folder data -- datasette data/app.db
  quorate sqlite import --node 127.0.0.1:7000 app.sqlite
  quorate shell --node 127.0.0.1:7000 --file app
  quorate sqlite export --node 127.0.0.1:7000 app copy.sqlite

Exit status:
  0    success
  1    the command failed; no file was changed
  2    invalid arguments
  3    a commit is in doubt: it may still take effect
  4    another writer is active, or there is no quorum: the command can be retried
  130  interrupted; no file was changed";
