//! A file to import as rows and columns, whether it is CSV or JSON.

use std::collections::{HashMap, VecDeque};

use indicatif::ProgressBar;
use quorate::message::Message;

use super::datum::{Datum, cited};
use super::options::{Format, ImportOptions};
use super::text::Input;
use super::{CELLS_MAX, Row, csv, formulas, json, progress};
use crate::interrupt;
use crate::names;
use crate::output;

/// A file whose columns are known.
pub(super) struct File<'o> {
    input: Input,
    options: &'o ImportOptions,
    kind: Kind,
    /// The header, or the keys of all objects in the order of their first use.
    pub(super) header: Vec<String>,
    /// It has tabs, and exactly the header that an export of its table has.
    pub(super) is_like_tsv_export: bool,
}

enum Kind {
    Csv(csv::Layout),
    Json { member: Option<String>, columns: HashMap<String, usize> },
}

impl<'o> File<'o> {
    /// `fields` are those of the table, if it exists.
    pub(super) fn open(
        options: &'o ImportOptions,
        fields: &[&str],
        notes: &mut Vec<String>,
    ) -> Result<File<'o>, String> {
        let input = Input::open(&options.file, options.encoding, notes)?;
        if !is_json(&input, options)? {
            let layout = csv::Layout::find(&input, options, fields, notes)?;
            let header = layout.header.clone();
            let is_like_tsv_export = layout.separator == '\t' && header == fields;
            return Ok(File {
                input,
                options,
                kind: Kind::Csv(layout),
                header,
                is_like_tsv_export,
            });
        }
        // No error, because the export of an empty table as JSON lines is empty too.
        if input.size_bytes == 0 {
            notes.push("the file is empty".to_owned());
        }
        let member = match &options.rows {
            Some(member) => Some(member.clone()),
            None if options.format == Some(Format::Jsonl) => None,
            None => wrapper(&input, options, fields, notes)?,
        };
        let (mut header, mut columns) = (Vec::new(), HashMap::new());
        let mut reader = json::Reader::new(input.text(), member.as_deref());
        let bar = progress("reading", input.size_bytes, options.quiet);
        while let Some((line, members)) = reader.next()? {
            interrupt::check()?;
            bar.set_position(reader.text.offset);
            for (key, _) in members {
                columns.entry(key).or_insert_with_key(|key| {
                    header.push(key.clone());
                    header.len() - 1
                });
            }
            if header.len() > CELLS_MAX {
                return Err(format!("line {line}: the objects have more than {CELLS_MAX} keys"));
            }
        }
        Ok(File {
            input,
            options,
            kind: Kind::Json { member, columns },
            header,
            is_like_tsv_export: false,
        })
    }

    /// Whether the programs that write such files use the decimal point.
    pub(super) fn implies_point(&self) -> bool {
        match &self.kind {
            Kind::Csv(layout) => [',', csv::NO_SEPARATOR].contains(&layout.separator),
            Kind::Json { .. } => true,
        }
    }

    /// Whether the programs that write such files use the decimal comma.
    pub(super) fn implies_comma(&self) -> bool {
        matches!(&self.kind, Kind::Csv(layout) if layout.separator == ';')
    }

    /// The place of a cell, for a message.
    pub(super) fn place(&self, line: u64, column: usize) -> String {
        match (&self.kind, self.header.get(column).filter(|name| !name.is_empty())) {
            (Kind::Json { .. }, Some(key)) => format!("line {line}, key {}", cited(key)),
            (_, Some(name)) => format!("line {line}, column {} ({})", column + 1, cited(name)),
            (_, None) => format!("line {line}, column {}", column + 1),
        }
    }

    /// The column that an option names, by its header or its number.
    pub(super) fn column(&self, name: &str) -> Result<usize, String> {
        let header: Vec<&str> = self.header.iter().map(String::as_str).collect();
        let number = name.parse::<usize>().ok().filter(|at| (1..=header.len()).contains(at));
        names::find(&header, name).or(number.map(|number| number - 1)).ok_or_else(|| {
            let all = super::listed(header.into_iter());
            format!("the file has no column {}. Its columns are: {all}", cited(name))
        })
    }

    /// One reading of all rows, with a progress bar.
    pub(super) fn rows(&self, phase: &'static str) -> Result<Rows<'_>, String> {
        let reader = match &self.kind {
            Kind::Csv(layout) => Reader::Csv(layout.rows(&self.input)?),
            Kind::Json { member, columns } => {
                Reader::Json(json::Reader::new(self.input.text(), member.as_deref()), columns)
            }
        };
        let bar = progress(phase, self.input.size_bytes, self.options.quiet);
        Ok(Rows { file: self, reader, bar, put_back: VecDeque::new(), has_ended: false })
    }

    /// Checks that the cells of a row stand under the header.
    pub(super) fn check_width(&self, row: &Row) -> Result<(), Message> {
        let named = self.header.iter().rposition(|name| !name.is_empty());
        let (width, least) = (self.header.len(), named.map_or(self.header.len(), |last| last + 1));
        let is_filled = |at: &usize| !row.cells[*at].text().trim().is_empty();
        if let Some(extra) = (width..row.cells.len()).find(is_filled) {
            let (place, cell) = (self.place(row.line, extra), cited(&row.cells[extra].text()));
            let cause = format!("{place}: {cell} is beyond the last of the {width} columns");
            let step = "Quote cells that contain the separator, or pass --skip-bad-rows";
            return Err(Message::new(cause).advise(step));
        } else if row.cells.len() < least && !self.options.fill {
            let (place, cells) = (self.place(row.line, row.cells.len()), row.cells.len());
            let cause = format!("{place}: the row has only {cells} of {least} cells");
            let step = "Pass --fill to treat the missing cells as empty, or --skip-bad-rows to \
                        skip the row";
            return Err(Message::new(cause).advise(step));
        }
        Ok(())
    }
}

/// JSON begins with `{` or `[{`. A header such as `[id],[name]` does not.
fn is_json(input: &Input, options: &ImportOptions) -> Result<bool, String> {
    if let Some(format) = options.format {
        return Ok(format != Format::Csv);
    }
    let ending = options.file.extension().map(|ending| ending.to_ascii_lowercase());
    if ending.is_some_and(|ending| ["json", "jsonl", "ndjson"].iter().any(|end| ending == *end)) {
        return Ok(true);
    }
    let (mut text, mut start) = (input.text(), String::new());
    while start.len() < 2
        && let Some(char) = text.take()?
    {
        start.extend(Some(char).filter(|char| !char.is_whitespace()));
    }
    Ok(matches!(start.as_str(), "{\"" | "{}" | "[{" | "[]" | "[["))
}

/// The key with the rows, if the file is one object such as `{"count": 2, "data": [{..}, {..}]}`.
fn wrapper(
    input: &Input,
    options: &ImportOptions,
    fields: &[&str],
    notes: &mut Vec<String>,
) -> Result<Option<String>, String> {
    let mut reader = json::Reader::new(input.text(), None);
    let Some((line, members)) = reader.next()? else { return Ok(None) };
    if reader.is_in_array() || reader.next()?.is_some() {
        return Ok(None);
    }
    let holds_rows = |(key, value): &&(String, Datum)| {
        matches!(value, Datum::List(items) if matches!(items.first(), Some(Datum::Object(_))))
            && names::find(fields, key).is_none()
    };
    match members.iter().filter(holds_rows).map(|(key, _)| key).collect::<Vec<_>>()[..] {
        [] => Ok(None),
        [key] => {
            let others = members.iter().map(|(other, _)| other.as_str()).filter(|it| *it != key);
            if !is_envelope(key, others.clone(), options, fields) {
                return Err(format!(
                    "line {line}: the object may be one row, or contain the rows in {0}. Pass \
                     --format jsonl for one row, or --rows {0} to ignore the other keys",
                    cited(key)
                ));
            }
            let mut note = format!("the rows were read from the key {}", cited(key));
            if members.len() > 1 {
                note += &format!(". Ignored keys: {}", output::shown(&super::listed(others)));
            }
            notes.push(note);
            Ok(Some(key.clone()))
        }
        [first, second, ..] => Err(format!(
            "line {line}: the rows may be in {} or {}. Choose one with --rows KEY",
            cited(first),
            cited(second)
        )),
    }
}

/// Whether an object with a list under `key` only describes that list. An order with its items is
/// a row itself, and the values of its `others` keys would be lost.
fn is_envelope<'k>(
    key: &str,
    others: impl Iterator<Item = &'k str> + Clone,
    options: &ImportOptions,
    fields: &[&str],
) -> bool {
    const LISTS: &str = "data rows records results result features value values entries";
    const ABOUT: &str = "count total totalcount size length next previous prev page pages perpage \
        pagesize limit offset cursor nextcursor hasmore links meta metadata pagination paging ok \
        success status schema version";
    let is_among = |words: &str, key: &str| words.split(' ').any(|word| word == names::key(key));
    let is_table = options.table.as_ref().is_some_and(|name| names::key(name) == names::key(key));
    let is_field = |key: &str| names::key(key) == "id" || names::find(fields, key).is_some();
    others.clone().all(|other| is_among(ABOUT, other))
        || ((is_table || is_among(LISTS, key)) && !others.clone().any(is_field))
}

/// One reading of a file.
pub(super) struct Rows<'f> {
    file: &'f File<'f>,
    reader: Reader<'f>,
    pub(super) bar: ProgressBar,
    put_back: VecDeque<Row>,
    has_ended: bool,
}

enum Reader<'f> {
    Csv(csv::Reader<'f>),
    Json(json::Reader<'f>, &'f HashMap<String, usize>),
}

impl Rows<'_> {
    /// The next row among the lines that were asked for. Cells that `--null` names are null.
    pub(super) fn next(&mut self) -> Result<Option<Row>, String> {
        if let Some(row) = self.put_back.pop_front() {
            return Ok(Some(row));
        }
        let options = self.file.options;
        while !self.has_ended
            && let Some(mut row) = self.read()?
        {
            interrupt::check()?;
            if options.to_line.is_some_and(|last| row.line > last) {
                break;
            } else if options.from_line.is_some_and(|first| row.line < first) {
                continue;
            }
            for cell in &mut row.cells {
                if options.null.iter().any(|null| *null == cell.text().trim()) {
                    *cell = Datum::Null;
                } else if let (true, Datum::Cell { text, .. }) = (options.unguard, cell)
                    && let Some(plain) = formulas::unguarded(text)
                {
                    *text = plain.to_owned();
                }
            }
            return Ok(Some(row));
        }
        self.has_ended = true;
        Ok(None)
    }

    /// Makes the rows that were read last come again.
    pub(super) fn put_back(&mut self, rows: Vec<Row>) {
        self.put_back.extend(rows);
    }

    /// The first line so far that was passed over although it may be a row of nulls.
    pub(super) fn empty_line(&self) -> Option<u64> {
        if let Reader::Csv(reader) = &self.reader { reader.empty_line } else { None }
    }

    fn read(&mut self) -> Result<Option<Row>, String> {
        let (row, offset) = match &mut self.reader {
            Reader::Csv(reader) => (reader.next()?, reader.text.offset),
            Reader::Json(reader, columns) => {
                let Some((line, members)) = reader.next()? else { return Ok(None) };
                let mut cells = vec![Datum::Missing; columns.len()];
                for (key, value) in members {
                    let column = columns.get(&key).ok_or("the file changed during the import")?;
                    cells[*column] = value;
                }
                (Some(Row { line, cells }), reader.text.offset)
            }
        };
        if offset != self.bar.position() {
            self.bar.set_position(offset);
        }
        Ok(row)
    }
}
