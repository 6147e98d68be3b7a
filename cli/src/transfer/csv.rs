//! Rows of a CSV file, its separator and its header.
//!
//! The `csv` crate does not tell `""` from an empty cell, which is how empty text differs from
//! null, and it lets an unclosed quote swallow the rest of the file. So the rows are parsed here.

use super::datum::{Datum, NULL_CELL, cited};
use super::options::ImportOptions;
use super::text::{Input, Text};
use super::{CELLS_MAX, ROW_BYTES_MAX, Row, dates, numbers, values};
use crate::names;

/// The separator of a file with one column: a character that Unicode never assigns.
pub(super) const NO_SEPARATOR: char = '\u{ffff}';

/// Separator and header are found in so many rows.
const SAMPLE_ROWS: usize = 100;

/// The sample keeps about so many bytes of each cell, which is more than any name has.
const SAMPLE_CELL_BYTES: usize = 4096;

/// How a CSV file is arranged.
pub(super) struct Layout {
    pub(super) separator: char,
    /// The names of the columns; empty names where there is no header.
    pub(super) header: Vec<String>,
    /// The line at which the header begins, or the first row if there is no header.
    line: u64,
    has_header: bool,
    has_quoting: bool,
    /// Whether spaces around cells are padding, as they are in the header.
    is_padded: bool,
}

impl Layout {
    /// Finds the layout. `fields` are those of the table, if it exists.
    pub(super) fn find(
        input: &Input,
        options: &ImportOptions,
        fields: &[&str],
        notes: &mut Vec<String>,
    ) -> Result<Layout, String> {
        let (declared, first) = preamble(input)?;
        let start = options.header.unwrap_or(first);
        let separators = match options.separator.or(declared) {
            Some(separator) => vec![separator],
            None => vec![',', ';', '\t', '|'],
        };
        let samples = separators.iter().map(|&by| Sample::take(input, start, by, fields));
        let sample = best(samples.collect::<Result<_, _>>()?)?;
        if !sample.has_quoting {
            notes.push(
                "some quotes do not enclose a whole cell, so all quotes were kept as text"
                    .to_owned(),
            );
        }
        let is_told = options.header.is_some() || options.no_header;
        let Some(row) = (if is_told { sample.rows.first() } else { sample.header()? }) else {
            return Err(sample.error.unwrap_or_else(|| "the file has no rows".to_owned()));
        };
        if !is_told && sample.rows[0].line < row.line {
            notes.push(format!(
                "line {} was used as the header, and the lines above it were skipped. Pass \
                 --header LINE to choose another line",
                row.line
            ));
        }
        let is_padded = !options.no_header && is_padded(row);
        let name = |cell: &Datum| if options.no_header { "".into() } else { cell.text().into() };
        let is_single = row.cells.len() == 1 && separators.len() > 1;
        Ok(Layout {
            separator: if is_single { NO_SEPARATOR } else { sample.separator },
            header: row.cells.iter().map(name).map(|name: String| name.trim().into()).collect(),
            line: row.line,
            has_header: !options.no_header,
            has_quoting: sample.has_quoting,
            is_padded,
        })
    }

    /// The rows below the header.
    pub(super) fn rows<'a>(&self, input: &'a Input) -> Result<Reader<'a>, String> {
        let mut reader = Reader::at(input, self.line, self.separator)?;
        reader.has_quoting = self.has_quoting;
        if self.has_header {
            reader.next()?;
        }
        reader.is_padded = self.is_padded;
        Ok(reader)
    }
}

/// Whether the quotes in a file with tabs are plain text. TSV has no quoting, but spreadsheets use
/// that of CSV. So a file has none if it breaks those rules while each line is a whole row.
fn has_bare_quotes(input: &Input, line: u64) -> Result<bool, String> {
    let mut plain = Reader { has_quoting: false, cell_bytes: 8, ..Reader::at(input, line, '\t')? };
    let (mut width, mut has_quote) = (None, false);
    loop {
        match plain.next() {
            Ok(Some(Row { cells, .. }))
                if cells.len() > 1 && *width.get_or_insert(cells.len()) == cells.len() =>
            {
                has_quote |= cells.iter().any(|cell| cell.text().trim_start().starts_with('"'));
            }
            Ok(None) if has_quote => break,
            _ => return Ok(false),
        }
    }
    let mut quoted = Reader { cell_bytes: 8, ..Reader::at(input, line, '\t')? };
    Ok(std::iter::from_fn(|| quoted.next().transpose()).any(|row| row.is_err()))
}

/// Whether a space follows every separator. One stray space says nothing about other cells.
fn is_padded(row: &Row) -> bool {
    let plain = row.cells.iter().skip(1).filter_map(|cell| match cell {
        Datum::Cell { text, is_quoted: false } if !text.is_empty() => Some(text),
        _ => None,
    });
    plain.clone().next().is_some() && plain.clone().all(|text| text.starts_with([' ', '\t']))
}

fn filled(row: &Row) -> usize {
    row.cells.iter().filter(|cell| !cell.text().trim().is_empty()).count()
}

fn is_data(cell: &Datum) -> bool {
    let text = cell.text();
    numbers::is_number(text.trim()) || dates::is_date(text.trim())
}

/// The separator that Excel's `sep=;` declares, and the first line behind that.
fn preamble(input: &Input) -> Result<(Option<char>, u64), String> {
    let line = input.text().take_line(64)?;
    let line = line.trim_matches('"');
    let declared = line.get(..4).filter(|start| start.eq_ignore_ascii_case("sep="));
    let separator = declared.and_then(|_| line[4..].chars().next());
    let separator = separator.filter(|char| !char.is_alphanumeric());
    Ok((separator, if separator.is_some() { 2 } else { 1 }))
}

/// The first rows as one separator splits them.
struct Sample {
    has_quoting: bool,
    separator: char,
    rows: Vec<Row>,
    /// The reason why there are no more rows.
    error: Option<String>,
    /// The commonest number of cells above 1, and how many rows have it.
    width: usize,
    agreeing: usize,
    /// How many fields of the table a row names at most, and the first such row.
    named: (usize, usize),
}

impl Sample {
    fn take(input: &Input, line: u64, separator: char, fields: &[&str]) -> Result<Sample, String> {
        let mut reader = Reader::at(input, line, separator)?;
        reader.has_quoting = separator != '\t' || !has_bare_quotes(input, line)?;
        reader.cell_bytes = SAMPLE_CELL_BYTES;
        let (mut rows, mut error) = (Vec::new(), None);
        while rows.len() < SAMPLE_ROWS && (rows.len() < 2 || reader.text.offset < 1 << 20) {
            match reader.next() {
                Ok(Some(row)) => rows.push(row),
                Ok(None) => break,
                Err(problem) => {
                    error = Some(problem);
                    break;
                }
            }
        }
        let count = |width| rows.iter().filter(|row| row.cells.len() == width).count();
        let widths = rows.iter().rev().map(|row| row.cells.len()).filter(|width| *width > 1);
        let width = widths.max_by_key(|width| count(*width)).unwrap_or(1);
        let agreeing = if width > 1 { count(width) } else { 0 };
        let keys: std::collections::HashSet<_> = fields.iter().map(|f| names::key(f)).collect();
        let known = |row: &Row| {
            let named = row.cells.iter().map(|cell| names::key(&cell.text()));
            named.filter(|key| keys.contains(key)).collect::<std::collections::HashSet<_>>().len()
        };
        let named = rows.iter().map(known).zip(0..rows.len()).rev().max_by_key(|(known, _)| *known);
        Ok(Sample {
            has_quoting: reader.has_quoting,
            separator,
            error,
            width,
            agreeing,
            named: named.unwrap_or((0, 0)),
            rows,
        })
    }

    /// The row that names the table's fields, else the first row that is no title or comment.
    fn header(&self) -> Result<Option<&Row>, String> {
        let (known, position) = self.named;
        if known > 0 && (position == 0 || 2 * known > self.width) {
            return self.below_titles(position, true).map(Some);
        }
        let width = if 2 * self.agreeing >= self.rows.len() { self.width } else { 1 };
        let is_header = |row: &Row| {
            let is_full = row.cells.len() == width && filled(row) + 1 >= width && width < 3;
            let is_comment = row.cells.len() != width && row.cells[0].text().starts_with('#');
            (is_full || 2 * filled(row) > width) && !is_comment
        };
        let position = self.rows.iter().position(is_header).unwrap_or(0);
        let Some(row) = self.rows.get(position) else { return Ok(None) };
        let line = row.line;
        if width == 2 && line == self.rows[0].line + 1 && self.rows[0].cells.len() == 1 {
            return Err(format!(
                "line {} may be a title or the header of a single column. Pass --header {line} for \
                 a title, or --separator none for a single column",
                line - 1
            ));
        }
        match row.cells.iter().position(is_data) {
            None => self.below_titles(position, false).map(Some),
            Some(column) => Err(format!(
                "line {line}, column {}: {} looks like data, not a column name. Pass --no-header, \
                 or --header LINE with the line of the column names",
                column + 1,
                cited(&row.cells[column].text())
            )),
        }
    }

    /// The row at `position` as the header, if the file shows that the rows above it are no data.
    fn below_titles(&self, position: usize, names_fields: bool) -> Result<&Row, String> {
        let (above, header) = (&self.rows[..position], &self.rows[position]);
        let is_comment = |row: &Row| row.cells[0].text().starts_with('#');
        let Some(last) = above.last().filter(|_| !above.iter().all(is_comment)) else {
            return Ok(header);
        };
        let is_set_off = last.line + 1 < header.line;
        let is_narrower = above.iter().all(|row| is_comment(row) || filled(row) < filled(header));
        // A word above a column of numbers or dates is a name.
        let heads_data = |at: usize| {
            let cells = self.rows[position + 1..].iter().filter_map(|row| row.cells.get(at));
            let mut cells = cells.filter(|cell| {
                let text = cell.text();
                !text.trim().is_empty() && !values::means_null(text.trim())
            });
            let is_named = !header.cells[at].text().trim().is_empty();
            is_named && cells.next().is_some_and(is_data) && cells.all(is_data)
        };
        let is_clear = if names_fields {
            is_narrower || is_set_off
        } else if is_padded(header) && above.iter().all(|row| row.cells.len() == 1) {
            false // `Smith, John` among the values of a single column
        } else {
            // Several lines above an empty one may be a header and its first rows.
            let is_one_line = above.iter().filter(|row| !is_comment(row)).count() == 1;
            let is_apart = is_set_off && above.len() < self.rows.len() - position;
            (is_apart && is_one_line)
                || ((is_narrower || is_apart) && (0..header.cells.len()).any(heads_data))
        };
        if is_clear {
            return Ok(header);
        }
        let (first, line) = (above[0].line, header.line);
        Err(format!(
            "line {first} or line {line} may be the header. Pass --header {first} to keep all \
             rows, or --header {line} to skip the lines above it"
        ))
    }
}

fn best(mut samples: Vec<Sample>) -> Result<Sample, String> {
    let score = |sample: &Sample| (sample.named.0, sample.agreeing);
    samples.sort_by_key(|sample| std::cmp::Reverse((score(sample), sample.rows.len())));
    if let [first, second, ..] = &samples[..]
        && score(first) == score(second)
        && first.named.0 == 0
        && first.agreeing > 0
    {
        return Err(format!(
            "line {}: the separator may be {:?} or {:?}. Choose one with --separator",
            first.rows[0].line, first.separator, second.separator
        ));
    }
    Ok(samples.swap_remove(0))
}

/// Reads rows, and passes over those without content.
pub(super) struct Reader<'a> {
    pub(super) text: Text<'a>,
    separator: char,
    is_padded: bool,
    row_bytes: usize,
    has_quoting: bool,
    /// A cell is cut once it has so many bytes.
    cell_bytes: usize,
    /// The first line that was passed over although it may be a row of nulls.
    pub(super) empty_line: Option<u64>,
}

impl<'a> Reader<'a> {
    fn at(input: &'a Input, line: u64, separator: char) -> Result<Reader<'a>, String> {
        let mut text = input.text();
        while text.line < line && text.peek()?.is_some() {
            text.take_line(0)?;
        }
        Ok(Reader {
            text,
            separator,
            is_padded: false,
            row_bytes: 0,
            has_quoting: true,
            cell_bytes: usize::MAX,
            empty_line: None,
        })
    }

    pub(super) fn next(&mut self) -> Result<Option<Row>, String> {
        let mut empty_line = None;
        while self.text.peek()?.is_some() {
            let mut row = Row { line: self.text.line, cells: Vec::new() };
            self.row_bytes = 0;
            loop {
                row.cells.push(self.cell()?);
                if row.cells.len() > CELLS_MAX {
                    return Err(self.text.here(&format!("a row has more than {CELLS_MAX} cells")));
                } else if !self.text.skip(self.separator)? {
                    break;
                }
            }
            self.text.take_line(0)?;
            // DOS ends a file with Ctrl-Z.
            let is_blank = |cell: &Datum| match cell {
                Datum::Cell { text, is_quoted: false } => matches!(text.trim(), "" | "\x1a"),
                _ => false,
            };
            if !row.cells.iter().all(is_blank) {
                self.empty_line = self.empty_line.or(empty_line);
                return Ok(Some(row));
            } else if row.cells.len() > 1 || self.separator == NO_SEPARATOR {
                empty_line = empty_line.or(Some(row.line));
            }
        }
        Ok(None)
    }

    fn cell(&mut self) -> Result<Datum, String> {
        let (mut text, mut is_blank) = (String::new(), true);
        while let Some(char) = self.text.peek()? {
            if char == self.separator || char == '\n' || char == '\r' {
                break;
            } else if char == '"' && is_blank && self.has_quoting {
                return self.quoted();
            }
            self.text.take()?;
            is_blank &= char == ' ';
            self.push(&mut text, char, (!is_blank).then_some(self.separator))?;
        }
        if text == NULL_CELL {
            return Ok(Datum::Null);
        } else if self.is_padded {
            text = text.trim().to_owned();
        }
        Ok(Datum::Cell { text, is_quoted: false })
    }

    fn quoted(&mut self) -> Result<Datum, String> {
        let (line, column) = (self.text.line, self.text.column);
        let opened = |problem: &str| format!("line {line}, character {column}: {problem}");
        self.text.take()?;
        let mut text = String::new();
        loop {
            match self.text.take()? {
                None => return Err(opened("this quote is never closed")),
                Some('"') if !self.text.skip('"')? => break,
                Some(char) => {
                    self.push(&mut text, char, Some('"')).map_err(|_| opened(TOO_LONG))?;
                }
            }
        }
        loop {
            match self.text.peek()? {
                None | Some('\n' | '\r') => break,
                Some(char) if char == self.separator => break,
                Some(' ' | '\t') => _ = self.text.take()?,
                Some(char) => {
                    return Err(self.text.here(&format!(
                        "unexpected {char:?} after the quoted cell that begins in line {line}. \
                         Double each quote inside a cell (\"\")"
                    )));
                }
            }
        }
        Ok(Datum::Cell { text, is_quoted: true })
    }

    /// Adds a character to a cell, and with a `stop` also the plain characters behind it.
    fn push(&mut self, text: &mut String, char: char, stop: Option<char>) -> Result<(), String> {
        let run = stop.map_or("", |stop| self.text.take_run([stop; 2]));
        self.row_bytes += char.len_utf8() + run.len();
        if text.len() < self.cell_bytes {
            text.push(char);
            text.push_str(run);
        }
        if self.row_bytes > ROW_BYTES_MAX { Err(self.text.here(TOO_LONG)) } else { Ok(()) }
    }
}

const TOO_LONG: &str = "the row exceeds the maximum record size. Check for a missing closing quote";
