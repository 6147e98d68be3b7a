//! The commands that work on data: `shell`, `query`, `import`, `export` and `backup`.
//!
//! Each opens a database (`source`): a guest of a cluster, a folder, a backup, or an empty one.
//! From there on all kinds are treated alike. Results go to standard output and nothing else does,
//! so that a pipe gets data only.

mod autoids;
mod commands;
mod console;
mod dump;
mod editor;
pub(crate) mod interrupt;
pub(crate) mod options;
pub(crate) mod screen;
mod script;
mod source;
mod statement;
mod table;

use std::io::{self, IsTerminal as _};

use quorate::Database;

use crate::failure::Failure;
use crate::transfer::options::ImportOptions;
use crate::whole_file::WholeFile;
use crate::{SUCCESS, backup, output, transfer};
use console::Console;
use options::{
    BackupOptions, ExportCommand, ImportCommand, Printing, QueryOptions, ShellOptions, Source,
};

/// The exit status for wrong arguments, as clap has it.
const USAGE: u8 = 2;

/// Runs `quorate shell`.
pub(crate) fn shell(options: &ShellOptions) -> u8 {
    let db = options.path.clone().or(options.source.db.clone());
    let source = Source { db, ..options.source.clone() };
    if !io::stdin().is_terminal() {
        return status(script(&source, &options.printing, &[]));
    }
    let conversed = source::open(&source).and_then(|opened| {
        let mut console = Console::new(&opened, &options.printing, true)?;
        let banner = format!("{} Type .help for help.", opened.description);
        output::note(&screen::fitted(&banner));
        let status = editor::converse(&mut console);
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
        output::note("error: give a statement, or use quorate shell to type several");
        return USAGE;
    }
    status(script(&options.source, &options.printing, &options.sql))
}

fn script(source: &Source, printing: &Printing, arguments: &[String]) -> Result<(), Failure> {
    let opened = source::open(source)?;
    let mut console = Console::new(&opened, printing, false)?;
    let mut done = Ok(());
    if arguments.is_empty() || arguments == ["-"] {
        done = console.run_script(&mut io::BufReader::new(io::stdin()), Some("standard input"));
    } else {
        for argument in arguments {
            done = done.and_then(|()| console.run_script(&mut argument.as_bytes(), None));
        }
    }
    match done {
        _ if !console.is_in_transaction() => done,
        Ok(()) => Err(Failure::new("BEGIN has no COMMIT; the transaction was rolled back")),
        Err(failure) => {
            let message = format!("{}\nThe open transaction was rolled back.", failure.message);
            Err(Failure { message, is_closed_pipe: false, ..failure })
        }
    }
}

/// Runs `quorate import`.
pub(crate) fn import(ImportCommand { options, source }: &ImportCommand) -> u8 {
    if !source::is_named(source) {
        return unnamed("--db FOLDER or --node ADDR");
    }
    // A slip in the name of the file must not leave a new folder behind.
    if let Some(error) = options.file.metadata().err().filter(|_| options.file.as_os_str() != "-") {
        return Failure::new(format!("{}: {error}", options.file.display())).show();
    }
    status(source::open(source).and_then(|opened| {
        opened.expect_writable()?;
        interrupt::catch(false);
        import_and_tell(&opened.database, options, false)
    }))
}

/// Among the results of a script the summary is `aside`, on standard error.
fn import_and_tell(
    database: &Database,
    options: &ImportOptions,
    aside: bool,
) -> Result<(), Failure> {
    let imported = transfer::import::import(database, options)?;
    imported.notes.iter().for_each(|note| output::note(&screen::fitted(&format!("note: {note}"))));
    let summary = screen::fitted(&imported.summary);
    if aside {
        output::note(&summary)
    } else {
        output::line(&summary)
    }
    Ok(())
}

/// Runs `quorate export`.
pub(crate) fn export(ExportCommand { options, source }: &ExportCommand) -> u8 {
    if !source::is_named(source) {
        return unnamed("--db PATH or --node ADDR");
    }
    status(source::open(&Source { read_only: true, ..source.clone() }).and_then(|opened| {
        interrupt::catch(false);
        transfer::export::export(&opened.database, options)?.inspect(|told| output::line(told));
        Ok(())
    }))
}

/// Whether `--node` or its environment variable names a node.
pub(crate) fn has_node(options: &BackupOptions) -> bool {
    source::address(&options.node).is_some()
}

/// Runs `quorate backup --node`.
pub(crate) fn backup(options: &BackupOptions) -> u8 {
    let Some(address) = source::address(&options.node) else { return unnamed("--node ADDR") };
    let save = || {
        // Tried first, so that a wrong name is told before all data is fetched.
        drop(WholeFile::create(&options.file, options.force)?);
        let database = source::visit(&address, &options.node, &[], true)?;
        interrupt::catch(false);
        let mut file = WholeFile::create(&options.file, options.force)?;
        let info = database.backup(&mut file).map_err(|error| {
            Failure::new(format!("{} was not written: {error}", options.file.display()))
        })?;
        file.keep()?;
        output::line(&backup::told(&info));
        Ok(())
    };
    status(save())
}

fn unnamed(options: &str) -> u8 {
    output::note(&format!("error: name the database: {options}, or the variable QUORATE_NODE"));
    USAGE
}

fn status(done: Result<(), Failure>) -> u8 {
    done.map_or_else(|failure| failure.show(), |()| SUCCESS)
}
