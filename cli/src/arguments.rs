//! The command line. The doc comments here are the text of `--help`.

use std::ffi::OsString;
use std::path::PathBuf;

use clap::builder::BoolishValueParser;
use clap::error::ErrorKind;
use clap::{Args, CommandFactory as _, FromArgMatches as _, Parser};
use clap_complete::Shell;

use crate::backup::options::{self as backup, ActionOptions};
use crate::operator::StatusOptions;
use crate::shell::{self, options as data};
use crate::{help, lock, zookeeper};

/// Quorate: an embedded, replicated, in-memory database engine.
#[derive(Debug, Parser)]
#[command(name = "quorate", version, propagate_version = true, max_term_width = 100)]
pub(crate) struct Arguments {
    /// The subcommand.
    #[command(subcommand)]
    pub(crate) subcommand: Subcommand,
}

/// The subcommands.
#[derive(Debug, clap::Subcommand)]
pub(crate) enum Subcommand {
    /// Show a cluster at work on this machine: load, a killed leader, conflicts, and a full check
    #[command(
        long_about = "Show a cluster at work on this machine.\n\n\
            Starts the nodes as processes on loopback. Each loads its share of 28 298 airports \
            into one replicated database; in mid-load the leader is killed with SIGKILL, and \
            restarted when the others have gone on. Then all nodes update and delete airports, \
            increment the same counters and move money between the same accounts. At the end \
            each node's records and indexes are compared with the acknowledged writes. Writes no \
            file, except that --stay keeps the user's secret in ~/.quorate.",
        after_help = help::DEMO,
        after_long_help = help::whole(help::DEMO, help::DEMO_MORE)
    )]
    Demo(DemoOptions),
    /// Type SQL for a running cluster, a folder, a backup or an empty database
    #[command(after_help = data::SHELL_HELP)]
    Shell(data::ShellOptions),
    /// Run SQL from arguments or standard input, for scripts
    #[command(after_help = data::QUERY_HELP)]
    Query(data::QueryOptions),
    /// Read a CSV or JSON file into a table
    #[command(after_help = data::IMPORT_HELP)]
    Import(Box<data::ImportCommand>),
    /// Write a table as CSV or JSON
    #[command(after_help = data::EXPORT_HELP)]
    Export(data::ExportCommand),
    /// Save, verify, inspect and restore backups (formerly snapshot)
    #[command(after_help = data::BACKUP_HELP)]
    Backup(data::BackupOptions),
    /// Show the status of a running cluster, as one of its nodes sees it
    #[command(after_help = help::STATUS)]
    #[command(after_long_help = help::whole(help::STATUS, help::STATUS_MORE))]
    Status(StatusOptions),
    /// List, add, remove or change the nodes of a running cluster
    #[command(after_help = help::CHANGE)]
    #[command(after_long_help = help::whole(help::CHANGE, help::MEMBER_MORE))]
    Member(MemberOptions),
    /// Form a cluster again from a survivor, after a majority of rank was lost for good
    #[command(
        long_about = "Form a cluster again from a survivor, after a majority of rank was lost for \
            good.\n\n\
            The cluster goes on from the state of this one node, in a new epoch. Transactions \
            that others acknowledged and this node does not hold are lost, and the lost nodes can \
            come back only without their state. Choose the survivor with the greatest log index \
            (see quorate status).",
        after_help = help::CHANGE,
        after_long_help = help::whole(help::CHANGE, help::RECOVER_MORE)
    )]
    Recover(RecoverOptions),
    /// Look at schema files
    Schema(SchemaOptions),
    /// Examine the folder of a closed database, and save the intact part of a damaged one
    #[command(after_help = help::DOCTOR)]
    #[command(after_long_help = help::whole(help::DOCTOR, help::DOCTOR_MORE))]
    Doctor(DoctorOptions),
    /// The former name of quorate backup
    #[command(hide = true, name = "snapshot", after_help = help::SNAPSHOT)]
    BackupAction(ActionOptions),
    /// Make the certificates of a cluster that speaks TLS
    #[command(after_help = help::CERT)]
    Cert(CertOptions),
    /// Serve ZooKeeper's clients, with ZooKeeper's own configuration file
    #[command(after_help = zookeeper::HELP)]
    Zookeeper(zookeeper::ZooKeeperOptions),
    /// Run a command while holding a lock on a server of ZooKeeper's protocol
    #[command(after_help = help::whole(lock::LOCK_HELP, lock::COMMON_HELP))]
    Lock(lock::LockOptions),
    /// Run a command as the leader of an election, or print the leader
    #[command(after_help = help::whole(lock::ELECT_HELP, lock::COMMON_HELP))]
    Elect(lock::ElectOptions),
    /// Print a script that completes this command in a shell
    #[command(after_help = help::COMPLETIONS)]
    Completions {
        /// Which shell
        shell: Shell,
    },
    /// One node of the demo; speaks JSON lines on standard input and output.
    ///
    /// Its name is unlike any other, so that clap never suggests it after a typo.
    #[command(hide = true, name = "internal-node")]
    DemoNode,
    /// The supervisor of the command of `lock` and `elect`.
    #[command(hide = true, name = "internal-warden")]
    Warden(lock::WardenOptions),
    /// The process that becomes the command of `lock` and `elect`.
    #[command(hide = true, name = "internal-launch")]
    Launch(lock::LaunchOptions),
}

/// Options of `quorate demo`.
///
/// The summary goes to standard output, progress to standard error.
#[derive(Args, Clone, Debug)]
pub(crate) struct DemoOptions {
    /// How many nodes to start, 1 to 7. With fewer than 3 none is killed: no quorum would be left
    #[arg(long, value_name = "COUNT", env = "QUORATE_DEMO_NODES", default_value_t = 3)]
    #[arg(value_parser = clap::value_parser!(u32).range(1..=7))]
    pub(crate) nodes: u32,

    /// About how long to load and change data, in seconds, 1 to 3600
    #[arg(long, value_name = "SECONDS", env = "QUORATE_DEMO_SECONDS", default_value_t = 10)]
    #[arg(value_parser = clap::value_parser!(u64).range(1..=3600))]
    pub(crate) seconds: u64,

    /// Which node to kill, instead of the leader
    #[arg(long, value_name = "NODE", env = "QUORATE_DEMO_KILL")]
    #[arg(value_parser = clap::value_parser!(u32).range(0..=6))]
    pub(crate) kill: Option<u32>,

    /// Leave the cluster running after the check, until Ctrl-C, and print commands to try
    #[arg(long, env = "QUORATE_DEMO_STAY", value_parser = BoolishValueParser::new())]
    pub(crate) stay: bool,

    /// Print one JSON object instead of the tables, and no progress
    #[arg(long, env = "QUORATE_DEMO_JSON", value_parser = BoolishValueParser::new())]
    pub(crate) json: bool,

    /// Print no progress, only the summary
    #[arg(long, env = "QUORATE_DEMO_QUIET", value_parser = BoolishValueParser::new())]
    pub(crate) quiet: bool,
}

/// How a node is reached, and how its answer is shown.
#[derive(Args, Clone, Debug)]
pub(crate) struct Reach {
    /// Print one JSON object; --help describes its fields
    #[arg(long, env = "QUORATE_JSON", value_parser = BoolishValueParser::new(), global = true)]
    pub(crate) json: bool,

    /// How long to wait for the answer, in seconds, 1 to 86400
    #[arg(long, value_name = "SECONDS", env = "QUORATE_TIMEOUT", default_value_t = 40)]
    #[arg(value_parser = clap::value_parser!(u64).range(1..=86_400), global = true)]
    pub(crate) timeout: u64,

    /// For a cluster that speaks TLS: its CA, a file in PEM
    #[arg(long, value_name = "FILE", env = "QUORATE_CA", global = true)]
    pub(crate) ca: Option<PathBuf>,

    /// The operator's certificate, made by `quorate cert operator`
    #[arg(long, value_name = "FILE", env = "QUORATE_CERT", global = true)]
    pub(crate) cert: Option<PathBuf>,

    /// The key of that certificate; the variable may hold the key itself
    #[arg(long, value_name = "FILE", env = "QUORATE_KEY", hide_env_values = true, global = true)]
    pub(crate) key: Option<PathBuf>,

    /// For a cluster that has a secret: a file with it. The variable QUORATE_SECRET may hold the
    /// secret itself
    #[arg(long, value_name = "FILE", env = "QUORATE_SECRET_FILE", global = true)]
    pub(crate) secret_file: Option<PathBuf>,
}

impl Reach {
    /// Whether all three TLS options are given, or none.
    pub(crate) fn is_complete(&self) -> bool {
        let given = [&self.ca, &self.cert, &self.key].map(Option::is_some);
        given == [true; 3] || given == [false; 3]
    }
}

/// Options of `quorate member`.
#[derive(Args, Clone, Debug)]
pub(crate) struct MemberOptions {
    /// Where a node of the cluster listens: host:port, [ipv6]:port or unix:/path
    #[arg(long, value_name = "ADDR", env = "QUORATE_NODE", global = true)]
    pub(crate) node: Option<String>,

    #[command(flatten)]
    pub(crate) reach: Reach,

    /// The subcommand.
    #[command(subcommand)]
    pub(crate) action: MemberAction,
}

/// The subcommands of `quorate member`.
#[derive(clap::Subcommand, Clone, Debug)]
pub(crate) enum MemberAction {
    /// List the nodes
    List,
    /// Add a node; it is started afterwards, under the id that is printed
    Add {
        /// Where it will listen: host:port, [ipv6]:port or unix:/path
        addr: String,
        /// Its quorum rank, which it gets when it has caught up; 0 for none
        #[arg(long, value_name = "RANK", env = "QUORATE_RANK", default_value_t = 1)]
        rank: u32,
    },
    /// Remove a node; it ends, and its id is not used again
    Remove {
        /// Its id
        id: u32,
    },
    /// Give a node another quorum rank
    Rank {
        /// Its id
        id: u32,
        /// The new rank; 0 leaves it without a vote
        new_rank: u32,
    },
    /// Tell the cluster that a node listens somewhere else, now or from its next start
    Address {
        /// Its id
        id: u32,
        /// Its new address
        addr: String,
    },
    /// Make a node the leader
    Transfer {
        /// Its id
        id: u32,
    },
}

/// Options of `quorate recover`.
#[derive(Args, Clone, Debug)]
pub(crate) struct RecoverOptions {
    /// Where the survivor listens: host:port, [ipv6]:port or unix:/path
    #[arg(long, visible_alias = "node", value_name = "ADDR", env = "QUORATE_FROM")]
    pub(crate) from: String,

    /// Do not ask for confirmation
    #[arg(long, env = "QUORATE_YES", value_parser = BoolishValueParser::new())]
    pub(crate) yes: bool,

    #[command(flatten)]
    pub(crate) reach: Reach,
}

/// Options of `quorate schema`.
#[derive(Args, Clone, Debug)]
pub(crate) struct SchemaOptions {
    /// The subcommand.
    #[command(subcommand)]
    pub(crate) action: SchemaAction,
}

/// The subcommands of `quorate schema`.
#[derive(clap::Subcommand, Clone, Debug)]
pub(crate) enum SchemaAction {
    /// Show the changes between two schemas, and whether the new one can be opened on existing data
    #[command(after_help = help::DIFF)]
    #[command(after_long_help = help::whole(help::DIFF, help::DIFF_MORE))]
    Diff {
        /// The schema that the data has; a database on disk keeps it in log/schema
        old: PathBuf,
        /// The schema it is to be opened with
        new: PathBuf,
        /// Print one JSON object; --help describes its fields
        #[arg(long, env = "QUORATE_JSON", value_parser = BoolishValueParser::new())]
        json: bool,
    },
}

/// Options of `quorate doctor`.
#[derive(Args, Clone, Debug)]
pub(crate) struct DoctorOptions {
    /// The folder of the database
    pub(crate) folder: PathBuf,

    /// If it cannot be opened, give up the transactions after the damage; damaged files are
    /// renamed and kept
    #[arg(long, env = "QUORATE_SALVAGE", value_parser = BoolishValueParser::new())]
    pub(crate) salvage: bool,

    /// Print one JSON object; --help describes its fields
    #[arg(long, env = "QUORATE_JSON", value_parser = BoolishValueParser::new())]
    pub(crate) json: bool,
}

/// Options of `quorate cert`.
#[derive(Args, Clone, Debug)]
pub(crate) struct CertOptions {
    /// The subcommand.
    #[command(subcommand)]
    pub(crate) action: CertAction,
}

/// The subcommands of `quorate cert`.
#[derive(clap::Subcommand, Clone, Debug)]
pub(crate) enum CertAction {
    /// Make a CA, which issues the others
    Ca {
        /// Where its files go; made if it is not there
        folder: PathBuf,
        /// How many days it is valid, 1 to 36500
        #[arg(long, value_name = "DAYS", env = "QUORATE_DAYS", default_value_t = 3650)]
        #[arg(value_parser = clap::value_parser!(u64).range(1..=36_500))]
        days: u64,
    },
    /// Make certificates for nodes
    Node {
        /// The folder of the CA
        folder: PathBuf,
        /// The ids of the nodes
        #[arg(required = true, value_name = "ID")]
        ids: Vec<u32>,
        /// How many days they are valid, 1 to 36500
        #[arg(long, value_name = "DAYS", env = "QUORATE_DAYS", default_value_t = 365)]
        #[arg(value_parser = clap::value_parser!(u64).range(1..=36_500))]
        days: u64,
    },
    /// Make the certificate for quorate status, member and recover
    Operator {
        /// The folder of the CA
        folder: PathBuf,
        /// How many days it is valid, 1 to 36500
        #[arg(long, value_name = "DAYS", env = "QUORATE_DAYS", default_value_t = 365)]
        #[arg(value_parser = clap::value_parser!(u64).range(1..=36_500))]
        days: u64,
    },
}

impl Arguments {
    /// The whole grammar. The derived one lacks the subcommands of `backup`.
    fn grammar() -> clap::Command {
        Self::command().mut_subcommand("backup", backup::with_actions)
    }

    /// Parses the command line. [`backup`] explains why `quorate backup` takes two attempts.
    fn parse_words(words: &[OsString]) -> Result<Self, clap::Error> {
        if words.get(1).is_some_and(|word| word == "backup")
            && let Ok(short) = Self::try_parse_from(words)
            && matches!(&short.subcommand, Subcommand::Backup(options) if shell::has_node(options))
        {
            return Ok(short);
        }
        let mut grammar = Self::grammar();
        let matches = grammar.try_get_matches_from_mut(words)?;
        if let Some(matches) = matches.subcommand_matches("backup")
            && let Some(command) = grammar.find_subcommand_mut("backup")
            && let Some(options) = backup::action(command, matches)?
        {
            return Ok(Self { subcommand: Subcommand::BackupAction(options) });
        }
        Self::from_arg_matches(&matches).map_err(|error| error.format(&mut grammar))
    }

    /// Parses the command line, and checks the rules that span several flags.
    pub(crate) fn parse_checked(
        arguments: impl IntoIterator<Item = OsString>,
    ) -> Result<Self, clap::Error> {
        let arguments = Self::parse_words(&arguments.into_iter().collect::<Vec<_>>())?;
        if let Subcommand::Demo(DemoOptions { nodes, kill: Some(kill), .. }) = arguments.subcommand
            && kill >= nodes
        {
            let message =
                format!("--kill {kill} names no node: they are numbered 0 to {}", nodes - 1);
            return Err(Self::command().error(ErrorKind::ValueValidation, message));
        }
        if let Subcommand::Demo(DemoOptions { stay: true, nodes, json, .. }) = arguments.subcommand
            && (json || nodes == 1)
        {
            let message = if json {
                "--stay prints commands for people: leave out --json"
            } else {
                "--stay needs --nodes 2 or more: a database alone listens nowhere"
            };
            return Err(Self::command().error(ErrorKind::ArgumentConflict, message));
        }
        if let Subcommand::Member(MemberOptions { node: None, .. }) = arguments.subcommand {
            let message = "say which node to ask: --node ADDR, or the variable QUORATE_NODE";
            return Err(Self::command().error(ErrorKind::MissingRequiredArgument, message));
        }
        if let Subcommand::Status(StatusOptions { reach, .. })
        | Subcommand::Member(MemberOptions { reach, .. })
        | Subcommand::Recover(RecoverOptions { reach, .. }) = &arguments.subcommand
            && !reach.is_complete()
        {
            let message = "TLS needs all three: --ca, --cert and --key, or the variables \
                           QUORATE_CA, QUORATE_CERT and QUORATE_KEY";
            return Err(Self::command().error(ErrorKind::MissingRequiredArgument, message));
        }
        Ok(arguments)
    }
}

/// The script that completes the command in a shell.
pub(crate) fn completions(shell: Shell) -> Vec<u8> {
    let all = Arguments::grammar();
    // Scripts for some shells would name the hidden commands, too.
    let shown = all.get_subcommands().filter(|command| !command.is_hide_set()).cloned();
    let mut command = clap::Command::new("quorate")
        .version(env!("CARGO_PKG_VERSION"))
        .propagate_version(true)
        .subcommands(shown);
    let mut script = Vec::new();
    clap_complete::generate(shell, &mut command, "quorate", &mut script);
    script
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The command and all below it.
    fn all(command: clap::Command) -> Vec<clap::Command> {
        let below: Vec<_> = command.get_subcommands().cloned().collect();
        std::iter::once(command).chain(below.into_iter().flat_map(all)).collect()
    }

    #[test]
    fn help_fits_any_terminal_and_no_word_is_broken() {
        let mut root = Arguments::grammar();
        root.build();
        for command in all(root).into_iter().filter(|command| !command.is_hide_set()) {
            for long in [false, true] {
                let help = |columns: usize| {
                    // The smaller counts.
                    let mut command = command.clone().max_term_width(columns).term_width(columns);
                    let help =
                        if long { command.render_long_help() } else { command.render_help() };
                    help.to_string()
                };
                let words = help(10_000);
                for columns in [70, 80, 100] {
                    let text = help(columns);
                    let widest = text.lines().map(|line| line.trim_end().chars().count()).max();
                    assert!(widest <= Some(columns), "{widest:?} columns:\n{text}");
                    assert!(text.split_whitespace().eq(words.split_whitespace()), "{text}");
                }
            }
        }
    }

    #[test]
    fn completions_name_the_commands_and_nothing_hidden() {
        for shell in [Shell::Bash, Shell::Zsh, Shell::Fish, Shell::Elvish, Shell::PowerShell] {
            let script = String::from_utf8(completions(shell)).expect("it is text");
            for name in ["status", "member", "secret-file", "completions", "elect", "no-wait"] {
                assert!(script.contains(name), "{name} in that for {shell}");
            }
            assert!(!script.contains("internal-"), "{shell}");
        }
    }

    #[test]
    fn the_command_line_is_consistent() {
        Arguments::command().debug_assert();
        Arguments::grammar().debug_assert();
    }

    fn parse(line: &str) -> Result<Subcommand, clap::Error> {
        let words = std::iter::once("quorate").chain(line.split(' '));
        Arguments::parse_checked(words.map(OsString::from)).map(|parsed| parsed.subcommand)
    }

    #[test]
    fn backup_takes_every_line_that_snapshot_takes() {
        for line in [
            "save db file --since 3",
            "save --node unix:/a --secret-file secret file",
            "save save save",
            "--memory 2 verify full more",
            "inspect full --memory=2",
            "restore full more --into copy --to 7",
        ] {
            let [new, old] = ["backup", "snapshot"].map(|name| parse(&format!("{name} {line}")));
            assert!(matches!(new, Ok(Subcommand::BackupAction(_))), "{line}: {new:?}");
            assert_eq!(format!("{new:?}"), format!("{old:?}"));
        }
    }

    #[test]
    fn the_short_form_of_backup_takes_any_file_name() {
        for file in ["shop.backup", "save", "verify", "inspect", "restore", "help"] {
            for line in ["--node unix:/a FILE", "FILE --node unix:/a", "--force FILE --node=a:1"] {
                let parsed = parse(&format!("backup {}", line.replace("FILE", file)));
                let Ok(Subcommand::Backup(options)) = parsed else { panic!("{line}: {parsed:?}") };
                assert_eq!(options.file, PathBuf::from(file));
                assert_eq!(options.force, line.contains("--force"));
            }
        }
    }

    #[test]
    fn the_two_forms_of_backup_do_not_mix() {
        for line in [
            "--node unix:/a save db file",
            "--force save db file",
            "file verify full",
            "--memory 2 --node unix:/a file",
        ] {
            let error = parse(&format!("backup {line}")).expect_err(line);
            assert_eq!(error.kind(), ErrorKind::ArgumentConflict, "{line}: {error}");
        }
    }

    #[test]
    fn help_lists_backup_with_its_subcommands_and_hides_snapshot() {
        let lists = |line: &str, name: &str| {
            let help = parse(line).expect_err("help ends the parsing").to_string();
            help.contains(&format!("\n  {name} "))
        };
        assert!(lists("--help", "backup") && !lists("--help", "snapshot"));
        for name in ["save", "verify", "inspect", "restore"] {
            assert!(lists("backup --help", name) && lists("snapshot --help", name), "{name}");
        }
    }

    #[test]
    fn every_flag_has_its_environment_variable() {
        let command = Arguments::command();
        let group = |name| command.find_subcommand(name).expect("it exists");
        let commands = ["status", "recover", "member", "doctor", "snapshot", "cert"].map(group);
        let inner =
            ["member", "schema", "snapshot", "cert"].map(|name| group(name).get_subcommands());
        for command in commands.into_iter().chain(inner.into_iter().flatten()) {
            for argument in command.get_arguments() {
                let Some(name) = argument.get_long() else { continue };
                // A variable must not turn the backup of a folder into that of a cluster.
                let is_chosen = (command.get_name(), name) == ("save", "node");
                if name == "help" || name == "version" || is_chosen {
                    continue;
                }
                let variable = argument.get_env().and_then(|v| v.to_str()).expect("has a variable");
                let name = name.to_uppercase().replace('-', "_");
                assert_eq!(variable, format!("QUORATE_{name}"));
            }
        }
    }

    #[test]
    fn every_demo_flag_has_its_environment_variable() {
        let command = Arguments::command();
        let demo = command.find_subcommand("demo").expect("the demo exists");
        for argument in demo.get_arguments().filter(|a| a.get_long() != Some("help")) {
            if argument.get_long() == Some("version") {
                continue;
            }
            let name = argument.get_long().expect("flags only").to_uppercase().replace('-', "_");
            let variable = argument.get_env().and_then(|v| v.to_str()).expect("has a variable");
            assert_eq!(variable, format!("QUORATE_DEMO_{name}"));
        }
    }
}
