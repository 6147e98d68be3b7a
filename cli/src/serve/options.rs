//! The arguments of `quorate serve`. Its flags come from the table of keys.

use std::path::PathBuf;

use clap::{Arg, ArgAction, ArgMatches, Command, ValueHint};
use quorate_server::{FILE_VARIABLE, KEYS, Key};

/// Marks a node of a try. The completions of some shells would show even a hidden flag.
pub(super) const CHILD_VARIABLE: &str = "QUORATE_INTERNAL_CHILD";

pub(crate) const HELP: &str = "\
Examples:
  quorate serve                    one node at 127.0.0.1:7000
  quorate serve --nodes 3          a local test cluster of three nodes
  quorate serve /etc/quorate/node.toml

Each setting can be a key in the file (backup_folder = \"...\"), an environment variable \
(QUORATE_SERVE_BACKUP_FOLDER) or an option. An option overrides a variable, and a variable \
overrides the file. SIGHUP reloads certificates, secrets, arbiter and statement_timeout.

Exit status:
  0    stopped by SIGTERM or SIGINT, or --check found no errors
  1    the node could not start, or failed
  2    invalid arguments or settings; nothing was changed
  3    the node can no longer take part in its cluster with this data directory";

/// Options of `quorate serve`.
#[derive(clap::Args, Clone, Debug)]
pub(crate) struct ServeOptions {
    /// The settings file (TOML). All machines can use the same file
    #[arg(value_name = "FILE", env = FILE_VARIABLE)]
    pub(super) file: Option<String>,

    /// Check the settings and the files that they refer to, print a report, and exit
    #[arg(long)]
    pub(super) check: bool,

    /// Runs as a node of a try: reports to standard output, and ends with standard input.
    #[arg(skip = std::env::var_os(CHILD_VARIABLE).is_some())]
    pub(super) internal_child: bool,

    #[command(flatten)]
    pub(super) flags: Flags,
}

impl ServeOptions {
    pub(super) fn file(&self) -> Option<PathBuf> {
        self.file.as_ref().filter(|file| !file.is_empty()).map(PathBuf::from)
    }

    /// The flags and the file, as arguments for another process.
    pub(super) fn words(&self) -> Vec<String> {
        let flags = self.flags.0.iter().map(|(key, value)| format!("--{}={value}", key.flag()));
        flags.chain(self.file.iter().flat_map(|file| ["--".to_owned(), file.clone()])).collect()
    }
}

/// The settings that are given as flags.
#[derive(Clone, Debug)]
pub(super) struct Flags(pub(super) Vec<(&'static Key, String)>);

impl clap::Args for Flags {
    fn augment_args(command: Command) -> Command {
        command.args(KEYS.iter().map(|key| flag(key)))
    }

    fn augment_args_for_update(command: Command) -> Command {
        Self::augment_args(command)
    }
}

impl clap::FromArgMatches for Flags {
    fn from_arg_matches(matches: &ArgMatches) -> Result<Self, clap::Error> {
        let given = |key: &&'static Key| Some((*key, matches.get_one::<String>(key.name)?.clone()));
        Ok(Self(KEYS.iter().filter_map(given).collect()))
    }

    fn update_from_arg_matches(&mut self, matches: &ArgMatches) -> Result<(), clap::Error> {
        Self::from_arg_matches(matches).map(|flags| self.0.extend(flags.0))
    }
}

pub(crate) fn flag(key: &'static Key) -> Arg {
    let flag = Arg::new(key.name).long(&*key.flag().leak()).value_name(key.placeholder);
    let flag = flag.action(ArgAction::Set).help(key.flag_help()).help_heading(key.topic());
    match key.placeholder {
        _ if key.is_switch() => {
            flag.num_args(0..=1).require_equals(true).default_missing_value("true")
        }
        "FILE" => flag.value_hint(ValueHint::FilePath),
        "FOLDER" => flag.value_hint(ValueHint::DirPath),
        _ => flag,
    }
}
