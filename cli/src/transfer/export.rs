//! An export: the records of one table at one moment, as a file that the importer reads back.

use std::io::{self, BufWriter, IsTerminal as _, Write};
use std::path::Path;

use quorate::schema::ClassDef;
use quorate::{Access, Database, Isolation, Transaction};

use super::datum::{Datum, csv_row, json_object};
use super::options::{ExportOptions, Format};
use super::{formulas, progress, rows, values};
use crate::failure::Failure;
use crate::interrupt;
use crate::names;
use crate::output;
use crate::whole_file::WholeFile;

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
    let Some(path) = options.file.as_deref().filter(|path| *path != Path::new("-")) else {
        let mut out = BufWriter::new(io::stdout().lock());
        write(&transaction, class, records, options, &mut out, io::stdout().is_terminal())?;
        out.flush()?;
        return Ok(None);
    };
    let mut file = WholeFile::create(path, options.force)?;
    let count = write(&transaction, class, records, options, &mut file, false)?;
    file.keep()?;
    Ok(Some(format!("exported {} of {} to {}", rows(count), class.name, path.display())))
}

fn write(
    transaction: &Transaction<'_>,
    class: &ClassDef,
    records: u64,
    options: &ExportOptions,
    out: &mut dyn Write,
    is_shown: bool,
) -> Result<u64, Failure> {
    let ending = options.file.as_deref().and_then(Path::extension).unwrap_or_default();
    let (format, separator) = match ending.to_ascii_lowercase().to_str() {
        Some("json") => (Format::Json, ','),
        Some("jsonl" | "ndjson") => (Format::Jsonl, ','),
        Some("tsv" | "tab") => (Format::Csv, '\t'),
        _ => (Format::Csv, ','),
    };
    let shape = (options.format.unwrap_or(format), options.separator.unwrap_or(separator));
    let mut scan = transaction.scan(&class.name).map_err(Failure::new)?.fuse();
    // Only the order of the rows can tell an import which ones `TTL_count` deletes first.
    let mut sorted = Vec::new();
    if let Some(number) = class.autoid.filter(|it| transaction.dictionary().is_hidden(class, *it)) {
        sorted.extend(&mut scan);
        sorted.sort_by_key(|(_, record)| record.view().unsigned(number));
    }
    if options.bom {
        write!(out, "\u{feff}")?;
    }
    let fields = transaction.dictionary().shown_fields(class);
    let names: Vec<String> = fields.clone().map(|(_, field)| field.name.clone()).collect();
    let is_guarded = options.guard || (options.bom && !options.no_guard);
    let mut writer = Writer::begin_guarded(out, shape, &names, is_shown, is_guarded)?;
    let is_piped = options.file.as_deref().is_none_or(|path| path == Path::new("-"));
    let bar = progress("writing", records, options.quiet || is_piped);
    for (_, record) in sorted.into_iter().chain(scan) {
        interrupt::check().map_err(Failure::new)?;
        let row = fields.clone().map(|(id, _)| values::field_datum(transaction, &record, id));
        writer.row(out, &row.collect::<Vec<_>>())?;
        bar.inc(1);
    }
    Ok(writer.end(out)?)
}
