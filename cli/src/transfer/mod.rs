//! Import and export of CSV and JSON, for the subcommands and for the shell.
//!
//! An import reads its file several times. The first reading finds facts that no single cell has:
//! the decimal sign, the order of dates, and the types of a new table. Where the file leaves two
//! readings open, the import stops and names the option that decides; it must never choose
//! silently. Records go to the engine directly, so that every type of the schema keeps its value.

mod at_node;
pub(crate) mod commands;
mod csv;
mod dates;
pub(crate) mod datum;
pub(crate) mod export;
mod file;
mod formulas;
pub(crate) mod import;
pub(crate) mod json;
mod load;
mod numbers;
pub(crate) mod options;
mod spelling;
mod survey;
#[cfg(test)]
mod tests;
mod text;
pub(crate) mod values;

use std::time::Duration;

use indicatif::{ProgressBar, ProgressFinish, ProgressStyle};
use quorate::schema::{ClassDef, Editor, FieldDef};
use quorate::{Access, Database, Dictionary, Isolation};

use datum::Datum;

/// A record holds 64 MiB at most, and its bytes take twice that in hexadecimal.
const ROW_BYTES_MAX: usize = 160 << 20;

/// The widest sheet of Excel. A class has 4096 fields at most.
const CELLS_MAX: usize = 16_384;

/// A row of a file.
struct Row {
    /// The line at which it begins, from 1.
    line: u64,
    cells: Vec<Datum>,
}

impl Row {
    /// About the bytes that it adds to a transaction.
    fn bytes(&self) -> usize {
        self.cells.iter().map(|cell| 8 + cell.text().len()).sum()
    }
}

/// The class that a user means: SQL ignores the case of names.
pub(crate) fn class_named<'d>(dictionary: &'d Dictionary, name: &str) -> Option<&'d ClassDef> {
    let classes = || dictionary.live_classes();
    let alike = || classes().find(|class| class.name.eq_ignore_ascii_case(name));
    classes().find(|class| class.name == name).or_else(alike)
}

/// True if a unique index has only the autoid. Then any free number can be given to a new record.
fn has_autoid_index(class: &ClassDef) -> bool {
    class.indexes.iter().any(|index| {
        index.unique && matches!(&index.parts[..], [part] if Some(part.path[0]) == class.autoid)
    })
}

/// Whether a class has no records. None if it cannot be read.
pub(crate) fn is_empty(database: &Database, class: &str) -> Option<bool> {
    let mut connection = database.connect_internal().ok()?;
    let transaction = connection.begin(Access::ReadOnly, Isolation::Snapshot).ok()?;
    Some(transaction.scan(class).ok()?.next().is_none())
}

/// Changes the schema of the database.
pub(crate) fn change_schema(
    database: &Database,
    change: impl FnOnce(Editor<'_>) -> Editor<'_>,
) -> Result<(), Box<dyn std::error::Error>> {
    let from = database.dictionary();
    Ok(database.change_schema(from, &change(from.edit()).finish()?).map(drop)?)
}

/// [`class_named`], with a message that lists the tables.
pub(crate) fn table<'d>(dictionary: &'d Dictionary, name: &str) -> Result<&'d ClassDef, String> {
    let is_table = |class: &&ClassDef| !quorate_sqlite::CLASSES.contains(&class.name.as_str());
    class_named(dictionary, name).ok_or_else(|| {
        let names = dictionary.live_classes().filter(is_table).map(|class| class.name.as_str());
        format!(
            "there is no table {}. Tables in the database: {}",
            datum::cited(name),
            listed(names)
        )
    })
}

/// True if a prefix index takes the field for an IP address.
fn is_address(dictionary: &Dictionary, class: &ClassDef, field: &FieldDef) -> bool {
    class.indexes.iter().filter(|index| dictionary.is_masked(index)).any(|index| {
        let path = &index.parts[index.parts.len() - 2].path;
        matches!(path[..], [id] if class.fields[id.0 as usize].name == field.name)
    })
}

/// Some names for a message.
fn listed<'a>(names: impl Iterator<Item = &'a str>) -> String {
    let names: Vec<&str> = names.take(31).collect();
    match names.len() {
        0 => "none".to_owned(),
        1..=30 => names.join(", "),
        _ => format!("{} and more", names[..30].join(", ")),
    }
}

/// `1 row`, `2 rows`.
pub(crate) fn rows(count: u64) -> String {
    format!("{count} row{}", if count == 1 { "" } else { "s" })
}

/// A bar on standard error if that is a terminal. It disappears when it is dropped.
pub(crate) fn progress(phase: &'static str, steps: u64, is_quiet: bool) -> ProgressBar {
    if is_quiet {
        return ProgressBar::hidden();
    }
    let style = ProgressStyle::with_template("{prefix} [{wide_bar}] {percent:>3}% {eta:>3}");
    let bar = ProgressBar::new(steps.max(1))
        .with_style(style.expect("a valid template").progress_chars("=> "))
        .with_prefix(phase)
        .with_finish(ProgressFinish::AndClear);
    bar.enable_steady_tick(Duration::from_millis(200));
    bar
}
