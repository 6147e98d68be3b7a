//! The command line. Each subcommand has its options in its own module. The doc comments here and
//! there are the text of `--help`.

use std::ffi::OsString;

use clap::error::ErrorKind;
use clap::{CommandFactory as _, FromArgMatches as _, Parser};
use clap_complete::Shell;
use quorate_demo::DemoOptions;

use crate::backup::has_node;
use crate::backup::options::{self as backup, ActionOptions};
use crate::cert::{CertAction, CertOptions};
use crate::doctor::DoctorOptions;
use crate::operator::{MemberOptions, RecoverOptions, RevokeOptions, StatusOptions};
use crate::schema::SchemaOptions;
use crate::shell::options as data;
use crate::transfer::commands as transfer;
use crate::{arbiter, help, key, lock, serve, sqlite, zookeeper};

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
    Demo(DemoOptions),
    /// Run a cluster node, or a local test cluster
    #[command(after_help = serve::HELP)]
    Serve(serve::ServeOptions),
    /// Run an arbiter, which decides which node of a pair continues when they are disconnected
    #[command(after_help = arbiter::HELP)]
    Arbiter(arbiter::ArbiterOptions),
    /// Open a SQL shell on a running cluster, a data directory, a backup or an empty database
    #[command(after_help = data::SHELL_HELP)]
    Shell(data::ShellOptions),
    /// Run SQL from arguments or standard input, for scripts
    #[command(after_help = data::QUERY_HELP)]
    Query(data::QueryOptions),
    /// Import a CSV or JSON file into a table
    #[command(after_help = transfer::IMPORT_HELP)]
    Import(Box<transfer::ImportCommand>),
    /// Export a table as CSV or JSON
    #[command(after_help = transfer::EXPORT_HELP)]
    Export(transfer::ExportCommand),
    /// Run a program on replicated SQLite files; import, export, list and remove them
    #[command(subcommand, after_help = sqlite::options::HELP)]
    Sqlite(sqlite::options::Action),
    /// Save, verify, inspect and restore backups (formerly snapshot)
    #[command(after_help = backup::BACKUP_HELP)]
    Backup(backup::BackupOptions),
    /// Show the status of a running cluster, as one of its nodes sees it
    #[command(after_help = help::STATUS)]
    #[command(after_long_help = help::whole(help::STATUS, help::STATUS_MORE))]
    Status(StatusOptions),
    /// List, add, remove or change the nodes of a running cluster
    #[command(after_help = help::CHANGE)]
    #[command(after_long_help = help::whole(help::CHANGE, help::MEMBER_MORE))]
    Member(MemberOptions),
    /// Rebuild a cluster from a surviving node, after a majority of votes is permanently lost
    #[command(
        long_about = "Rebuild a cluster from a surviving node, after a majority of votes is \
                      permanently lost.\n\n\
                      The cluster continues from this node's state, in a new epoch. Transactions \
                      that other nodes acknowledged and this node does not have are lost. The \
                      other nodes lose their state when they rejoin. Choose the survivor with the \
                      highest log index (see `quorate status`).",
        after_help = help::CHANGE,
        after_long_help = help::whole(help::CHANGE, help::RECOVER_MORE)
    )]
    Recover(RecoverOptions),
    /// Apply or compare schemas, or generate C, C++ or Python code from one
    Schema(SchemaOptions),
    /// Check the data directory of a closed database, and salvage a damaged one
    #[command(after_help = help::DOCTOR)]
    #[command(after_long_help = help::whole(help::DOCTOR, help::DOCTOR_MORE))]
    Doctor(DoctorOptions),
    /// The former name of quorate backup
    #[command(hide = true, name = "snapshot", after_help = help::SNAPSHOT)]
    BackupAction(ActionOptions),
    /// Generate encryption keys, and encrypt or decrypt a data directory
    #[command(subcommand, after_help = key::HELP)]
    Key(key::Action),
    /// Create, renew and revoke the TLS certificates of a cluster
    #[command(after_help = help::CERT)]
    Cert(CertOptions),
    /// Run a ZooKeeper-compatible server from ZooKeeper's own configuration file
    #[command(after_help = zookeeper::HELP)]
    Zookeeper(zookeeper::ZooKeeperOptions),
    /// Run a command while holding a lock on a ZooKeeper-compatible server
    #[command(after_help = help::whole(lock::LOCK_HELP, lock::COMMON_HELP))]
    Lock(lock::LockOptions),
    /// Run a command as the leader of an election, or print the leader
    #[command(after_help = help::whole(lock::ELECT_HELP, lock::COMMON_HELP))]
    Elect(lock::ElectOptions),
    /// Print a shell completion script
    #[command(after_help = help::COMPLETIONS)]
    Completions {
        /// The shell to print the script for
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

impl Arguments {
    /// The whole grammar. The derived one lacks the subcommands of `backup`.
    fn grammar() -> clap::Command {
        Self::command().mut_subcommand("backup", backup::with_actions)
    }

    /// Parses the command line. [`backup`] explains why `quorate backup` takes two attempts.
    fn parse_words(words: &[OsString]) -> Result<Self, clap::Error> {
        if words.get(1).is_some_and(|word| word == "backup")
            && let Ok(short) = Self::try_parse_from(words)
            && matches!(&short.subcommand, Subcommand::Backup(options) if has_node(options))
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
        if let Subcommand::Demo(options) = &arguments.subcommand {
            options.check().map_err(|error| error.format(&mut Self::command()))?;
        }
        if let Subcommand::Member(MemberOptions { node: None, .. }) = arguments.subcommand {
            let message = "no node specified. Pass --node ADDR or set QUORATE_NODE";
            return Err(Self::command().error(ErrorKind::MissingRequiredArgument, message));
        }
        if let Subcommand::Status(StatusOptions { reach, .. })
        | Subcommand::Member(MemberOptions { reach, .. })
        | Subcommand::Cert(CertOptions {
            action:
                CertAction::Revoke(RevokeOptions { reach, .. })
                | CertAction::Reinstate(RevokeOptions { reach, .. }),
        })
        | Subcommand::Recover(RecoverOptions { reach, .. }) = &arguments.subcommand
            && !reach.is_complete()
        {
            let message = "incomplete TLS options. Pass all of --ca, --cert and --key, or set \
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
    use std::path::PathBuf;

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
                // Nor may the one that is set for `restore --to` shorten a backup.
                let is_chosen =
                    matches!((command.get_name(), name), ("save", "node" | "attach" | "to"));
                // Nor may one decide who gets or loses which rights, or force a refused change.
                let is_right = ["role", "classes", "user", "force"].contains(&name);
                // Nor change the code that a build generates.
                let is_built = command.get_name() == "compile";
                // It has the options of `query`, and a variable must not make it do nothing.
                let is_chosen = is_chosen || command.get_name() == "apply";
                // QUORATE_KEY_FILE names a key of TLS.
                if name.ends_with("key-file") {
                    continue;
                }
                if name == "help" || name == "version" || is_chosen || is_right || is_built {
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
