//! `quorate import` and `quorate export`: their command lines, and the way from there to the work.

use clap::Args;
use quorate::Database;

use super::at_node::AtNode;
use super::export::{export_at_node, order_of};
use super::import::Imported;
use super::options::{ExportOptions, ImportOptions};
use crate::failure::{Failure, status};
use crate::inserts::is_streamed;
use crate::source::{self, Source, unnamed};
use crate::terminal::fitted;
use crate::{interrupt, output};

/// Options of `quorate import`.
#[derive(Args, Clone, Debug)]
pub(crate) struct ImportCommand {
    #[command(flatten)]
    options: ImportOptions,

    #[command(flatten)]
    source: Source,
}

/// Options of `quorate export`.
#[derive(Args, Clone, Debug)]
pub(crate) struct ExportCommand {
    #[command(flatten)]
    options: ExportOptions,

    #[command(flatten)]
    source: Source,
}

/// Runs `quorate import`.
pub(crate) fn import(ImportCommand { options, source }: &ImportCommand) -> u8 {
    if !source::is_named(source) {
        return unnamed("--db FOLDER, --attach NAME or --node ADDR");
    }
    // A slip in the name of the file must not leave a new folder behind.
    if let Some(error) = options.file.metadata().err().filter(|_| options.file.as_os_str() != "-") {
        return Failure::new(format!("{}: {error}", options.file.display())).show();
    }
    if let Err(failure) = source::expect_no_sqlite(&options.file) {
        return failure.show();
    }
    status(run_import(source, options))
}

/// Of a cluster, no more than the table of the import is fetched, unless it may refer to others.
fn run_import(source: &Source, options: &ImportOptions) -> Result<(), Failure> {
    let run = |database: &Database, node: Option<&AtNode<'_>>| {
        interrupt::catch(false);
        tell(&super::import::import(database, node, options)?, false);
        Ok(())
    };
    source.expect_no_idle_key()?;
    let mut source = source.clone();
    let is_guest = source.db.is_none() && source.attach.is_none() && !source.read_only;
    if is_guest && let Some(address) = source::address(&source.node) {
        let guest = source.node.guest_options()?;
        let visit = |options| Database::visit(&address, options).map_err(Failure::new);
        let empty = visit(guest.clone().with_classes([""; 0]))?;
        source::catch_up(&empty); // without a quorum the import fails later, and says why
        let dictionary = empty.dictionary();
        let table = super::import::table_name(dictionary, options).unwrap_or_default();
        let is_alone = dictionary.class_by_name(&table).map(|it| is_streamed(dictionary, it));
        let is_remote = source.schema.is_none() && source.classes.is_empty();
        if is_remote
            && is_alone != Some(false)
            && let Some(node) = AtNode::of(&empty, &source.node, false)
        {
            return run(&empty, Some(&node));
        }
        drop(empty);
        match is_alone {
            None => return run(&visit(guest.with_coming_class(&table))?, None),
            Some(true) => source.classes.push(table),
            Some(false) => {}
        }
    }
    let opened = source::open(&source)?;
    opened.expect_writable()?;
    run(&opened.database, None)
}

/// Of a cluster, no more than the table of the export is fetched, unless it may refer to others.
fn run_export(source: &Source, options: &ExportOptions) -> Result<Option<String>, Failure> {
    source.expect_no_idle_key()?;
    let mut source = Source { read_only: true, ..source.clone() };
    let is_local = source.db.is_some() || source.attach.is_some() || source.schema.is_some();
    if !is_local
        && source.classes.is_empty()
        && let Some(address) = source::address(&source.node)
    {
        let guest = source.node.guest_options()?.with_read_only(true).with_classes([""; 0]);
        let empty = Database::visit(&address, guest).map_err(Failure::new)?;
        let lag = source::catch_up(&empty);
        let warn = || lag.iter().for_each(|why| source::warn_of_lag(why));
        let dictionary = empty.dictionary();
        let class = super::table(dictionary, &options.table);
        let class = class.inspect_err(|_| warn()).map_err(Failure::new)?;
        if is_streamed(dictionary, class) {
            if order_of(dictionary, class).is_none()
                && let Some(node) = AtNode::of(&empty, &source.node, true)
            {
                warn();
                interrupt::catch(false);
                return export_at_node(&empty, &node, &class.name, options);
            }
            source.classes.push(class.name.clone());
        }
    }
    let database = source::open(&source)?.database;
    interrupt::catch(false);
    super::export::export(&database, options)
}

/// Among the results of a script the summary is `aside`, on standard error.
pub(crate) fn import_and_tell(
    database: &Database,
    options: &ImportOptions,
    aside: bool,
) -> Result<(), Failure> {
    tell(&super::import::import(database, None, options)?, aside);
    Ok(())
}

fn tell(imported: &Imported, aside: bool) {
    imported.notes.iter().for_each(|note| output::note(&fitted(&format!("note: {note}"))));
    let summary = fitted(&imported.summary);
    if aside { output::note(&summary) } else { output::line(&summary) }
}

/// Runs `quorate export`.
pub(crate) fn export(ExportCommand { options, source }: &ExportCommand) -> u8 {
    if !source::is_named(source) {
        return unnamed("--db PATH, --attach NAME or --node ADDR");
    }
    status(run_export(source, options).map(|told| told.iter().for_each(|it| output::line(it))))
}

pub(crate) const IMPORT_HELP: &str = "\
Examples:
  quorate import --db data/shop items.csv
  quorate import --node 127.0.0.1:7000 new.jsonl Item

The encoding, separator, header, decimal sign and date order are detected from the file. If the \
file is ambiguous, the import stops and reports the line, the column and the option to pass. Up to \
10000 rows or 8 MiB are imported in one transaction. If a larger import fails, the error says \
which rows were written.

Exit status:
  0    success
  1    nothing or only a part was imported
  2    invalid arguments
  3    a commit is in doubt: it may still take effect
  130  interrupted";

pub(crate) const EXPORT_HELP: &str = "\
Examples:
  quorate export --db data/shop Item items.csv
  quorate export --node 127.0.0.1:7000 Item --format jsonl

The file is a consistent snapshot of the table, and `quorate import` can read it back. To export \
the result of a query, use `quorate query` with --csv or --json.

Exit status:
  0    success
  1    the export failed; no file was created or changed
  2    invalid arguments
  130  interrupted";
