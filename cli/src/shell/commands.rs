//! The dot commands of the shell.

use std::fs::File;
use std::io::{BufReader, Write as _};
use std::path::{Path, PathBuf};

use clap::{CommandFactory as _, FromArgMatches as _, Parser, ValueEnum};

use super::console::Console;
use super::file::OpenFile;
use super::options::Mode;
use super::{dump, script};
use crate::failure::Failure;
use crate::output;
use crate::terminal::Look;
use crate::transfer::datum::Datum;
use crate::transfer::export;
use crate::transfer::options::{ExportOptions, ImportOptions};

const ONLY_CLASSES: &str = "does not work on a SQLite file. Use `quorate sqlite export`, .mode csv \
                            or INSERT ... SELECT from a class, or return to the classes with .open";

/// Statements end with a semicolon and may span several lines. Tab completes words, Ctrl-R searches
/// the history, and Ctrl-C cancels a statement.
#[derive(Debug, Parser)]
#[command(multicall = true, disable_help_subcommand = true)]
#[command(help_template = "{subcommands}\n\n{about}")]
enum Command {
    /// List the tables
    #[command(name = ".tables")]
    Tables,
    /// Show the fields and indexes of all tables, or of the named ones
    #[command(name = ".schema")]
    Schema {
        tables: Vec<String>,
        /// Show CREATE statements instead of the schema language
        #[arg(long)]
        sql: bool,
    },
    /// Import a CSV or JSON file: FILE [TABLE]
    #[command(name = ".import")]
    Import(Box<ImportOptions>),
    /// Export a table as CSV or JSON: TABLE [FILE]
    #[command(name = ".export")]
    Export(ExportOptions),
    /// Print SQL that recreates all tables, or the named ones
    #[command(name = ".dump")]
    Dump {
        tables: Vec<String>,
        /// Write the dump to this new file
        #[arg(long, value_name = "FILE")]
        to: Option<PathBuf>,
        /// Replace the file if it exists
        #[arg(long, requires = "to")]
        force: bool,
    },
    /// Open the SQLite file NAME, or go back to the classes
    #[command(name = ".open")]
    Open { name: Option<String> },
    /// Run the statements of a FILE
    #[command(name = ".read")]
    Read { file: PathBuf },
    /// Print rows as table, line, csv, tsv, json or jsonl
    #[command(name = ".mode")]
    Mode { mode: Option<Mode> },
    /// Show the time of each statement: on or off
    #[command(name = ".timer")]
    Timer { state: Switch },
    /// Use a pager for long results: on or off
    #[command(name = ".pager")]
    Pager { state: Switch },
    /// Show this list, or the options of a COMMAND
    #[command(name = ".help")]
    Help { command: Option<String> },
    /// Exit the shell, as Ctrl-D does
    #[command(name = ".quit", alias = ".exit", alias = ".q")]
    Quit,
}

#[derive(Clone, Copy, Debug, PartialEq, ValueEnum)]
enum Switch {
    On,
    Off,
}

/// Runs a dot command.
pub(super) fn run(console: &mut Console<'_>, line: &str) -> Result<(), Failure> {
    let words = script::words(line).map_err(Failure::new)?;
    let parsed = parser().try_get_matches_from(&words);
    let command = match parsed.and_then(|matches| Command::from_arg_matches(&matches)) {
        Ok(command) => command,
        Err(help) if !help.use_stderr() => return print(console, &help.to_string()),
        Err(error) => return Err(Failure::new(refusal(&words[0], &error))),
    };
    match command {
        Command::Import(_) | Command::Export(_) | Command::Dump { .. }
            if console.sql.file.is_some() =>
        {
            return Err(Failure::new(format!("{} {ONLY_CLASSES}", words[0])));
        }
        Command::Open { name } => {
            console.expect_no_transaction(".open")?;
            console.sql.open(name.as_deref())?;
        }
        Command::Tables => return tables(console),
        Command::Schema { tables, sql } => return schema(console, &tables, sql),
        Command::Import(mut options) => {
            console.expect_no_transaction(".import")?;
            console.sql.opened.expect_writable()?;
            if options.file == Path::new("-") && console.has_prompt {
                return Err(Failure::new(
                    "cannot import from standard input in an interactive shell. Pass a file name",
                ));
            }
            options.file = at_home(&options.file);
            crate::transfer::commands::import_and_tell(
                &console.sql.with_records()?.database,
                &options,
                !console.has_prompt,
            )?;
        }
        Command::Export(mut options) => {
            console.expect_no_transaction(".export")?;
            options.file = options.file.as_deref().map(at_home);
            let database = &console.sql.with_records()?.database;
            export::export(database, &options)?.inspect(|told| output::note(told));
        }
        Command::Dump { tables, to, force } => {
            return dump::run(console, &tables, to.as_deref().map(at_home).as_deref(), force);
        }
        Command::Read { file } => {
            let name = file.to_string_lossy();
            let opened = File::open(at_home(&file));
            let opened = opened.map_err(|error| Failure::new(format!("{name}: {error}")))?;
            return console.run_script(&mut BufReader::new(opened), Some(&name));
        }
        Command::Mode { mode: Some(mode) } => console.mode = mode,
        Command::Mode { mode: None } => output::line(&format!("{:?}", console.mode).to_lowercase()),
        Command::Timer { state } => console.has_timer = state == Switch::On,
        Command::Pager { state } => console.has_pager = state == Switch::On,
        Command::Help { command: None } => {
            return print(console, &parser().render_help().to_string());
        }
        Command::Help { command: Some(name) } => {
            return run(console, &format!(".{} --help", name.trim_start_matches('.')));
        }
        Command::Quit => console.is_ended = true,
    }
    Ok(())
}

fn parser() -> clap::Command {
    Command::command().term_width(Look::now().width.map_or(100, |width| width.min(100)))
}

/// The first paragraph of clap's message: the rest speaks of a program's command line.
fn refusal(name: &str, error: &clap::Error) -> String {
    if error.kind() == clap::error::ErrorKind::InvalidSubcommand {
        let similar =
            error.get(clap::error::ContextKind::SuggestedSubcommand).map(ToString::to_string);
        let best = similar.as_deref().and_then(|names| names.rsplit(", ").next());
        let hint = best.map_or(String::new(), |name| format!(" (did you mean {name}?)"));
        return format!("unknown command {name}{hint}. Type .help for a list of commands");
    }
    let message = error.to_string();
    let first = message.trim_start_matches("error: ").split("\n\n").next().unwrap_or_default();
    format!("{}. See .help {name}", first.split_whitespace().collect::<Vec<_>>().join(" "))
}

fn print(console: &Console<'_>, text: &str) -> Result<(), Failure> {
    let mut screen = console.screen();
    writeln!(screen, "{}", output::shown(text.trim_end()))?;
    Ok(screen.flush()?)
}

fn schema(console: &mut Console<'_>, names: &[String], is_sql: bool) -> Result<(), Failure> {
    let (mut text, mut classes) = (String::new(), names.to_vec());
    if let Some(file) = &mut console.sql.file {
        if names.is_empty() {
            text = file.schema(None)?;
        }
        for name in std::mem::take(&mut classes) {
            match file.schema(Some(&name))?.as_str() {
                "" => classes.push(name.trim_start_matches("classes.").to_owned()),
                found => text += found,
            }
        }
        if classes.is_empty() {
            return print(console, &text);
        }
    }
    let tables = console.sql.tables(&classes)?;
    if is_sql {
        let statements =
            tables.iter().flat_map(|table| table.statements.iter().chain(&table.expiry));
        text.extend(statements.flat_map(|statement| [statement, ";\n"]));
    } else {
        text += &dump::schema(console.dictionary(), &tables);
    }
    print(console, &text)
}

fn tables(console: &mut Console<'_>) -> Result<(), Failure> {
    let survey = console.sql.survey()?;
    let tables = console.sql.tables(&[])?;
    let of_file = console.sql.file.as_mut().map(OpenFile::tables).transpose()?;
    let prefix = if of_file.is_some() { "classes." } else { "" };
    let mut printer = console.printer();
    printer.begin(&["table", "rows", "columns"].map(String::from))?;
    of_file.iter().flatten().try_for_each(|row| printer.row(row))?;
    for table in tables {
        let counted = survey.counts.iter().find(|(class, _)| *class == table.class);
        let count = Datum::Number(counted.map_or(0, |(_, records)| *records).to_string());
        let columns: Vec<&str> = table.columns.iter().map(|(name, _)| name.as_str()).collect();
        let name = Datum::Text(format!("{prefix}{}", table.name));
        printer.row(&[name, count, Datum::Text(columns.join(", "))])?;
    }
    printer.end()?;
    if of_file.is_none() && !survey.files.is_empty() {
        let files = survey.files.join(", ");
        output::note(&format!("note: use .open NAME to open one of these SQLite files: {files}"));
    }
    Ok(())
}

/// No shell of the system has seen the path, so `~/` is still in it.
fn at_home(path: &Path) -> PathBuf {
    match (path.strip_prefix("~"), std::env::home_dir()) {
        (Ok(rest), Some(home)) => home.join(rest),
        _ => path.to_owned(),
    }
}

/// The dot command for a word that users of other shells type, else the line itself.
pub(super) fn meant(line: &str) -> &str {
    match line.trim().trim_end_matches(';').to_ascii_lowercase().as_str() {
        "help" | "?" | "\\?" | "\\h" => ".help\n",
        "quit" | "exit" | "\\q" => ".quit\n",
        "show tables" | "\\d" | "\\dt" => ".tables\n",
        _ => line,
    }
}

/// The words that can follow this start of a dot command; None for the names of tables.
pub(super) fn completions(before: &str) -> Option<Vec<String>> {
    let all = Command::command();
    let name = before.split_whitespace().next()?;
    let owned = |words: &[&str]| words.iter().map(|word| (*word).to_owned()).collect();
    match name {
        "." | ".help" => {
            Some(all.get_subcommands().map(|one| one.get_name()[1..].into()).collect())
        }
        _ if before.ends_with("--") => {
            let options = all.find_subcommand(name)?.get_arguments();
            Some(options.filter_map(|option| option.get_long().map(String::from)).collect())
        }
        ".mode" => Some(owned(&["table", "line", "csv", "tsv", "json", "jsonl"])),
        ".timer" | ".pager" => Some(owned(&["on", "off"])),
        _ => None,
    }
}

/// Whether the word at the end of this start of a line is the name of a file.
pub(super) fn wants_file(before: &str) -> bool {
    let mut words: Vec<&str> = before.split_whitespace().collect();
    if !before.ends_with(' ') && words.pop().is_some_and(|word| word.starts_with("--")) {
        return false;
    }
    matches!(words[..], [".import" | ".read"] | [".export", _] | [".dump", .., "--to"])
}
