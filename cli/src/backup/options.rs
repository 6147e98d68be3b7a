//! The command line of `quorate backup`.
//!
//! The command has two forms: a subcommand (`backup verify FILE`), and the short form for a running
//! cluster (`backup --node ADDR FILE`). `quorate snapshot` is the former name of the first form.
//!
//! Clap would take a FILE named `save` for the subcommand, so the short form is tried first, with a
//! grammar that has no subcommands. It cannot match a complete line of the other form, because
//! every subcommand needs at least one more word.

use std::path::PathBuf;

use clap::error::ErrorKind;
use clap::parser::ValueSource;
use clap::{ArgMatches, Args, Command, FromArgMatches as _};

use crate::key::KeyFile;
use crate::source::Node;

const USAGE: &str = "quorate backup <COMMAND>\n       \
    quorate backup [OPTIONS] --node <ADDR> <FILE>\n       \
    quorate backup [OPTIONS] --attach <NAME> <FILE>";

/// The options that name a running database.
const RUNNING: [&str; 2] = ["node", "attach"];

/// Options of the short form of `quorate backup`, for a running cluster.
#[derive(Args, Clone, Debug)]
pub(crate) struct BackupOptions {
    /// The backup file to write, or - for standard output. Only the file's owner can read it
    pub(crate) file: PathBuf,

    /// Back up a running database that the current user shares on this machine
    #[arg(long, value_name = "NAME", conflicts_with = "node")]
    pub(crate) attach: Option<String>,

    /// Replace the file if it exists
    #[arg(long)]
    pub(crate) force: bool,

    /// Fail if the backup might lack commits, for example because the node has no quorum
    #[arg(long)]
    pub(crate) require_quorum: bool,

    #[command(flatten)]
    pub(crate) key: KeyFile,

    #[command(flatten)]
    pub(crate) node: Node,
}

/// Options of the subcommands of `quorate backup`.
#[derive(Args, Clone, Debug)]
pub(crate) struct ActionOptions {
    /// Memory limit for the data that a subcommand loads, in GiB: 1 to 32, or up to 1024GiB
    #[arg(long, value_name = "GIB", env = "QUORATE_MEMORY", default_value_t = 32, global = true)]
    #[arg(value_parser = crate::sizes::gibibytes)]
    pub(crate) memory: u64,

    /// The subcommand.
    #[command(subcommand)]
    pub(crate) action: Action,
}

/// The subcommands of `quorate backup`.
#[derive(clap::Subcommand, Clone, Debug)]
pub(crate) enum Action {
    /// Back up a closed database, or a running cluster with --node
    #[command(allow_missing_positional = true)]
    Save {
        /// The data directory of the database
        #[arg(required_unless_present_any = RUNNING, conflicts_with_all = RUNNING)]
        folder: Option<PathBuf>,
        /// The backup file to write; it must not exist
        file: PathBuf,
        /// Write an incremental backup of the transactions after this log index, where an earlier
        /// backup ended
        #[arg(long, value_name = "INDEX", env = "QUORATE_SINCE", conflicts_with_all = RUNNING)]
        since: Option<u64>,
        /// From the data directory of a stopped node: end the backup with this log index, which
        /// `quorate backup inspect FOLDER` helps to find
        #[arg(long, value_name = "INDEX", conflicts_with_all = RUNNING)]
        to: Option<u64>,
        /// Back up a running database that the current user shares on this machine
        #[arg(long, value_name = "NAME", conflicts_with = "node")]
        attach: Option<String>,
        #[command(flatten)]
        key: KeyFile,
        #[command(flatten)]
        cluster: Node,
    },
    /// Read backups as a restore would, and check every record and index
    Verify {
        /// A full backup followed by its increments in order, or a single increment
        #[arg(required = true)]
        files: Vec<PathBuf>,
        #[command(flatten)]
        keys: Keys,
    },
    /// Show the header and the schema of a backup, or the commits in a stopped node's log
    Inspect {
        /// The backup file, or the node's data directory
        file: PathBuf,
        #[command(flatten)]
        key: KeyFile,
    },
    /// Create a standalone database from backups. For a cluster, see `quorate serve --restore`
    Restore {
        /// A full backup followed by its increments in order
        #[arg(required = true)]
        files: Vec<PathBuf>,
        /// An empty data directory for the new database
        #[arg(long, value_name = "FOLDER", env = "QUORATE_INTO")]
        into: PathBuf,
        /// Restore the state at this log index instead of the latest state
        #[arg(long, value_name = "INDEX", env = "QUORATE_TO")]
        to: Option<u64>,
        #[command(flatten)]
        keys: Keys,
    },
}

#[derive(Args, Clone, Debug)]
pub(crate) struct Keys {
    #[command(flatten)]
    pub(crate) key: KeyFile,

    /// Key file for backups that were written before the key was changed
    #[arg(long, value_name = "FILE")]
    pub(crate) former_key_file: Option<PathBuf>,
}

/// Adds the subcommands to the grammar of the short form.
pub(crate) fn with_actions(short: Command) -> Command {
    // The derived code replaces the summary with the doc comment of the struct.
    let about = short.get_about().cloned().unwrap_or_default();
    ActionOptions::augment_args(short.next_help_heading(None))
        .about(about)
        .override_usage(USAGE)
        .subcommand_required(false)
        .subcommand_negates_reqs(true)
}

/// The subcommand in the `matches` of the grammar `backup`, or `None` for the short form.
///
/// An option of the other form is an error: ignoring it could back up the wrong database.
pub(crate) fn action(
    backup: &mut Command,
    matches: &ArgMatches,
) -> Result<Option<ActionOptions>, clap::Error> {
    let action = matches.subcommand_name();
    let misplaced = backup.get_arguments().find(|argument| {
        let id = argument.get_id().as_str();
        let is_typed = matches.ids().any(|present| present == id)
            && matches.value_source(id) == Some(ValueSource::CommandLine);
        // Only the options of the subcommands are global.
        is_typed && argument.is_global_set() != action.is_some()
    });
    let message = match (misplaced, action) {
        (None, None) => return Ok(None),
        (None, Some(_)) => return ActionOptions::from_arg_matches(matches).map(Some),
        (Some(argument), None) => format!("'{argument}' needs a subcommand"),
        (Some(argument), Some(action)) => format!("'{argument}' cannot be used before '{action}'"),
    };
    Err(backup.error(ErrorKind::ArgumentConflict, message))
}

pub(crate) const BACKUP_HELP: &str = "\
Examples:
  quorate backup --node 127.0.0.1:7000 shop.backup
  quorate backup --node 127.0.0.1:7000 - | gzip > shop.backup.gz
  quorate backup save data/shop shop.backup
  quorate backup restore shop.backup --into data/copy

A cluster keeps working during a backup. `quorate shell FILE` opens a backup read-only, and \
`quorate serve --restore FILE` starts a new cluster from one.

Exit status:
  0    success; a saved backup is complete and on disk
  1    the command failed, or the backup is damaged; no backup was created or changed
  2    invalid arguments
  4    no quorum, with --require-quorum
  130  interrupted";
