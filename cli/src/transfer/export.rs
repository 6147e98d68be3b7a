//! An export: the records of one table at one moment, as a file that the importer reads back.

use std::io::{self, BufWriter, IsTerminal as _, Read as _, Seek as _, StdoutLock, Write};
use std::path::Path;

use indicatif::ProgressBar;
use quorate::schema::{ClassDef, FieldId, RecordRef};
use quorate::{Access, Database, Dictionary, Isolation, Transaction};
use tempfile::SpooledTempFile;

use super::at_node::{AtNode, Trouble};
use super::datum::{Datum, csv_row, json_object};
use super::options::{ExportOptions, Format};
use super::{formulas, progress, rows, values};
use crate::failure::Failure;
use crate::interrupt;
use crate::names;
use crate::output;
use crate::whole_file::WholeFile;

/// Output that waits for the end of its export moves to a temporary file beyond this size.
const KEPT_BYTES: usize = 32 << 20;

/// Writes rows as CSV or JSON, each as it comes.
pub(crate) struct Writer {
    format: Format,
    separator: char,
    names: Vec<String>,
    /// CSV for a terminal has its control characters escaped.
    is_shown: bool,
    /// CSV for a spreadsheet has no text that runs as a formula.
    is_guarded: bool,
    count: u64,
}

impl Writer {
    pub(crate) fn begin(
        out: &mut dyn Write,
        shape: (Format, char),
        names: &[String],
        is_shown: bool,
    ) -> io::Result<Writer> {
        Writer::begin_guarded(out, shape, names, is_shown, false)
    }

    fn begin_guarded(
        out: &mut dyn Write,
        (format, separator): (Format, char),
        names: &[String],
        is_shown: bool,
        is_guarded: bool,
    ) -> io::Result<Writer> {
        let keys = names::distinct(names.iter().cloned());
        let writer = Writer { format, separator, names: keys, is_shown, is_guarded, count: 0 };
        if format == Format::Csv {
            writer.csv(out, &names.iter().cloned().map(Datum::Text).collect::<Vec<_>>())?;
        }
        Ok(writer)
    }

    pub(crate) fn row(&mut self, out: &mut dyn Write, row: &[Datum]) -> io::Result<()> {
        self.count += 1;
        let object = || json_object(self.names.iter().zip(row));
        match self.format {
            Format::Csv => self.csv(out, row),
            Format::Json => {
                write!(out, "{}{}", if self.count == 1 { "[" } else { ",\n " }, object())
            }
            Format::Jsonl => writeln!(out, "{}", object()),
        }
    }

    pub(crate) fn end(self, out: &mut dyn Write) -> io::Result<u64> {
        if self.format == Format::Json {
            writeln!(out, "{}]", if self.count == 0 { "[" } else { "" })?;
        }
        Ok(self.count)
    }

    fn csv(&self, out: &mut dyn Write, row: &[Datum]) -> io::Result<()> {
        let guard = |datum: &Datum| match datum {
            Datum::Text(text) => Datum::Text(formulas::guarded(text).unwrap_or(text.clone())),
            other => other.clone(),
        };
        let guarded: Option<Vec<_>> = self.is_guarded.then(|| row.iter().map(guard).collect());
        let line = csv_row(guarded.as_deref().unwrap_or(row), self.separator);
        writeln!(out, "{}", if self.is_shown { output::shown(&line) } else { line })
    }
}

/// Exports a table. Gives a line for the user if it went to a file.
pub(crate) fn export(
    database: &Database,
    options: &ExportOptions,
) -> Result<Option<String>, Failure> {
    let mut connection = database.connect().map_err(Failure::new)?;
    let transaction =
        connection.begin(Access::ReadOnly, Isolation::Snapshot).map_err(Failure::new)?;
    let class = super::table(transaction.dictionary(), &options.table).map_err(Failure::new)?;
    let statistics = database.statistics();
    let records = statistics.classes.get(class.id.0 as usize).map_or(0, |class| class.records);
    let mut scan = transaction.scan(&class.name).map_err(Failure::new)?.fuse();
    let mut sorted = Vec::new();
    if let Some(number) = order_of(transaction.dictionary(), class) {
        sorted.extend(&mut scan);
        sorted.sort_by_key(|(_, record)| record.view().unsigned(number));
    }
    let mut export = Export::begin((&transaction, class), records, options, false)?;
    sorted.into_iter().chain(scan).try_for_each(|(_, record)| export.record(record.view()))?;
    export.end()
}

/// As [`export`], for a database that holds only the schema.
pub(super) fn export_at_node(
    database: &Database,
    node: &AtNode<'_>,
    table: &str,
    options: &ExportOptions,
) -> Result<Option<String>, Failure> {
    let records = node.count(table)?.unwrap_or(0);
    let mut connection = database.connect().map_err(Failure::new)?;
    let mut scans = 0;
    let exported = node.persist(table, || {
        let transaction =
            connection.begin(Access::ReadOnly, Isolation::Snapshot).map_err(Failure::new)?;
        let dictionary = transaction.dictionary();
        let class = super::table(dictionary, table).map_err(Failure::new)?;
        if order_of(dictionary, class).is_some() {
            return Err(Trouble::NeedsCopy("its rows must be sorted".to_owned()));
        }
        let mut export = Export::begin((&transaction, class), records, options, true)?;
        let take = |image: &[u8]| export.record(RecordRef::new(dictionary, class, image));
        node.scan((dictionary, class), &mut scans, take)
            .map_err(|trouble| export.blame(trouble))?;
        Ok(export.end()?)
    })?;
    exported.or_else(|copy| export(copy, options))
}

/// The field by which rows are sorted: only their order can tell an import which ones `TTL_count`
/// deletes first.
pub(super) fn order_of(dictionary: &Dictionary, class: &ClassDef) -> Option<FieldId> {
    class.autoid.filter(|field| dictionary.is_hidden(class, *field))
}

/// An export that is being written.
struct Export<'a, 't> {
    transaction: &'a Transaction<'t>,
    class: &'t ClassDef,
    fields: Vec<FieldId>,
    path: Option<&'a Path>,
    out: Out,
    writer: Writer,
    bar: ProgressBar,
    has_failed_to_write: bool,
}

enum Out {
    File(WholeFile),
    Printed(BufWriter<StdoutLock<'static>>),
    /// For the standard output, if the export may have to begin again.
    Kept(BufWriter<SpooledTempFile>),
}

impl<'a, 't> Export<'a, 't> {
    fn begin(
        (transaction, class): (&'a Transaction<'t>, &'t ClassDef),
        records: u64,
        options: &'a ExportOptions,
        may_begin_again: bool,
    ) -> Result<Self, Failure> {
        let path = options.file.as_deref().filter(|path| *path != Path::new("-"));
        let mut out = match path {
            Some(path) => Out::File(WholeFile::create(path, options.force)?),
            None if may_begin_again => Out::Kept(BufWriter::new(SpooledTempFile::new(KEPT_BYTES))),
            None => Out::Printed(BufWriter::new(io::stdout().lock())),
        };
        let ending = path.and_then(Path::extension).unwrap_or_default();
        let (format, separator) = match ending.to_ascii_lowercase().to_str() {
            Some("json") => (Format::Json, ','),
            Some("jsonl" | "ndjson") => (Format::Jsonl, ','),
            Some("tsv" | "tab") => (Format::Csv, '\t'),
            _ => (Format::Csv, ','),
        };
        let shape = (options.format.unwrap_or(format), options.separator.unwrap_or(separator));
        if options.bom {
            write!(out.writer(), "\u{feff}")?;
        }
        let shown = transaction.dictionary().shown_fields(class);
        let (fields, names): (_, Vec<_>) = shown.map(|(id, it)| (id, it.name.clone())).unzip();
        let is_shown = path.is_none() && io::stdout().is_terminal();
        let is_guarded = options.guard || (options.bom && !options.no_guard);
        let writer = Writer::begin_guarded(out.writer(), shape, &names, is_shown, is_guarded)?;
        let bar = progress("writing", records, options.quiet || path.is_none());
        Ok(Export {
            transaction,
            class,
            fields,
            path,
            out,
            writer,
            bar,
            has_failed_to_write: false,
        })
    }

    fn record(&mut self, record: RecordRef<'_>) -> Result<(), Failure> {
        interrupt::check().map_err(Failure::new)?;
        let row = self.fields.iter().map(|id| values::field_datum(self.transaction, record, *id));
        let written = self.writer.row(self.out.writer(), &row.collect::<Vec<_>>());
        self.has_failed_to_write = written.is_err();
        self.bar.inc(1);
        Ok(written?)
    }

    /// With a copy, the standard output needs no temporary file.
    fn blame(&self, trouble: Trouble) -> Trouble {
        match (trouble, &self.out) {
            (Trouble::Failed(failure), Out::Kept(_)) if self.has_failed_to_write => {
                Trouble::NeedsCopy(format!("the temporary directory failed ({})", failure.message))
            }
            (trouble, _) => trouble,
        }
    }

    fn end(mut self) -> Result<Option<String>, Failure> {
        let count = self.writer.end(self.out.writer())?;
        match self.out {
            Out::File(file) => file.keep()?,
            Out::Printed(mut out) => out.flush()?,
            Out::Kept(kept) => print(kept.into_inner().map_err(io::Error::from)?)?,
        }
        let told = |path: &Path| {
            format!("exported {} of {} to {}", rows(count), self.class.name, path.display())
        };
        Ok(self.path.map(told))
    }
}

impl Out {
    fn writer(&mut self) -> &mut dyn Write {
        match self {
            Out::File(file) => file,
            Out::Printed(out) => out,
            Out::Kept(kept) => kept,
        }
    }
}

fn print(mut kept: SpooledTempFile) -> Result<(), Failure> {
    kept.rewind()?;
    let mut out = io::stdout().lock();
    while io::copy(&mut (&mut kept).take(1 << 16), &mut out)? > 0 {
        interrupt::check().map_err(Failure::new)?;
    }
    Ok(out.flush()?)
}
