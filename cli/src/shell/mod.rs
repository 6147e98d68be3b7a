//! The commands that run SQL: `shell` and `query`.
//!
//! Each opens a database (`target`): a guest of a cluster, a folder, a backup, or an empty one. A
//! node of `quorate serve` runs the statements itself (`at_node`), and its guest copies the records
//! only for a command that needs them. Results go to standard output and nothing else does, so that
//! a pipe gets data only.

mod at_node;
mod autoids;
mod commands;
mod console;
mod dump;
mod editor;
mod file;
pub(crate) mod options;
mod screen;
mod script;
mod statement;
mod table;
mod target;

use std::io::{self, IsTerminal as _};
use std::io::{BufRead as _, Read as _};

use crate::failure::{Failure, USAGE, status};
use crate::output;
use crate::source::Source;
use crate::terminal::fitted;
use console::Console;
use options::{Printing, QueryOptions, ShellOptions};
use target::Target;

/// Runs `quorate shell`.
pub(crate) fn shell(options: &ShellOptions) -> u8 {
    let db = options.path.clone().or(options.source.db.clone());
    let source = Source { db, ..options.source.clone() };
    let file = options.file.as_deref();
    if !io::stdin().is_terminal() {
        return status(script(&source, file, &options.printing, &[]));
    }
    let conversed = Target::open(&source, file).and_then(|target| {
        let mut console = Console::new(&target, &options.printing, true)?;
        console.sql.open(file)?;
        let banner = format!("{} Type .help for help.", target.opened.description);
        output::note(&fitted(&banner));
        // The history would keep the values of an encrypted database as plain text.
        let status = editor::converse(&mut console, source.key.path().is_none());
        if console.is_in_transaction() {
            output::note("note: the open transaction was rolled back");
        }
        Ok(status)
    });
    conversed.unwrap_or_else(|failure| failure.show())
}

/// Runs `quorate query`.
pub(crate) fn query(options: &QueryOptions) -> u8 {
    if options.sql.is_empty() && io::stdin().is_terminal() {
        output::note(
            "error: no SQL statement specified. Pass one as an argument, or use `quorate shell`",
        );
        return USAGE;
    }
    status(script(&options.source, options.file.as_deref(), &options.printing, &options.sql))
}

/// A new database gets the name in the first line of a dump. No schema is this long.
const FIRST_LINE_BYTES_MAX: u64 = 64 << 20;

fn script(
    source: &Source,
    file: Option<&str>,
    printing: &Printing,
    arguments: &[String],
) -> Result<(), Failure> {
    let is_piped = arguments.is_empty() || arguments == ["-"];
    let (mut input, mut first) = (io::BufReader::new(io::stdin()), Vec::new());
    if is_piped && source.db.as_ref().is_some_and(|db| !db.is_file() && !db.join("log").exists()) {
        input.by_ref().take(FIRST_LINE_BYTES_MAX).read_until(b'\n', &mut first)?;
    }
    let line = String::from_utf8_lossy(&first);
    let new_name = line
        .trim_start_matches('\u{feff}')
        .strip_prefix(dump::DECLARATION)
        .and_then(dump::name_in)
        .map(str::to_owned);
    let target = Target::open(&Source { new_name, ..source.clone() }, file)?;
    let mut console = Console::new(&target, printing, false)?;
    console.sql.open(file)?;
    let mut done = Ok(());
    if is_piped {
        done = console.run_script(&mut first.chain(input), Some("standard input"));
    } else {
        for argument in arguments {
            done = done.and_then(|()| console.run_script(&mut argument.as_bytes(), None));
        }
    }
    match done {
        _ if !console.is_in_transaction() => done,
        Ok(()) => {
            Err(Failure::new("the transaction was rolled back: BEGIN has no matching COMMIT"))
        }
        Err(failure) => {
            let message = format!("{}\nThe open transaction was rolled back.", failure.message);
            Err(Failure { message, is_closed_pipe: false, ..failure })
        }
    }
}
