//! The command line of `quorate sqlite`, and its help.

use std::path::PathBuf;

use clap::{Args, Subcommand};

use crate::source::Source;

/// The subcommands of `quorate sqlite`.
#[derive(Debug, Subcommand)]
pub(crate) enum Action {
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

pub(crate) const HELP: &str = "\
Examples:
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
