//! Rows as a table that fits the terminal, or as one line for each field.
//!
//! The first rows decide the widths and the rest streams, so memory does not grow with the result.
//! A number is never cut, and no character of a value may steer the terminal.

use std::io::{self, Write};

use unicode_width::UnicodeWidthStr as _;

use crate::terminal::{BOLD, DIM, Look, front, wrapped};
use crate::transfer::datum::Datum;
use crate::transfer::rows;

const SAMPLE_ROWS: usize = 1000;
const SAMPLE_BYTES: usize = 4 << 20;

/// Text is cut down to this width before columns are hidden.
const TEXT_WIDTH_MIN: usize = 12;

/// Without a terminal nothing is cut, and one long value widens its column this far at most.
const PADDING_MAX: usize = 120;

/// The width of ` | ` between columns.
const GAP: usize = 3;

/// A table that is being printed.
pub(super) struct Table {
    look: Look,
    names: Vec<String>,
    is_vertical: bool,
    sample: Vec<Vec<Cell>>,
    sample_bytes: usize,
    /// The columns that are shown, once the header is printed.
    columns: Vec<Column>,
    count: u64,
    has_cut: bool,
}

struct Cell {
    text: String,
    is_number: bool,
    is_null: bool,
}

struct Column {
    width: usize,
    /// It may shrink this far.
    least: usize,
    is_number: bool,
}

impl Table {
    pub(super) fn new(names: &[String], look: Look, is_vertical: bool) -> Table {
        let names = names.iter().map(|name| escaped(name)).collect();
        let (sample, columns) = (Vec::new(), Vec::new());
        Table {
            look,
            names,
            is_vertical,
            sample,
            sample_bytes: 0,
            columns,
            count: 0,
            has_cut: false,
        }
    }

    pub(super) fn row(&mut self, out: &mut dyn Write, row: &[Datum]) -> io::Result<()> {
        self.count += 1;
        let cells: Vec<Cell> = row.iter().map(Cell::of).collect();
        if self.is_vertical {
            return self.record(out, &cells);
        } else if !self.columns.is_empty() {
            return self.line(out, &cells);
        }
        self.sample_bytes += cells.iter().map(|cell| cell.text.len() + 32).sum::<usize>();
        self.sample.push(cells);
        if self.sample.len() >= SAMPLE_ROWS || self.sample_bytes >= SAMPLE_BYTES {
            self.begin(out)?;
        }
        Ok(())
    }

    pub(super) fn end(mut self, out: &mut dyn Write) -> io::Result<()> {
        if self.columns.is_empty() && !self.is_vertical {
            let natural = total(&self.measured());
            if self.count == 1 && self.look.width.is_some_and(|width| natural > width) {
                return self.record(out, &self.sample[0]);
            }
            self.begin(out)?;
        }
        let Some(width) = self.look.width else { return Ok(()) };
        let mut footer = rows(self.count);
        let hidden = if self.is_vertical { &[] } else { &self.names[self.columns.len()..] };
        if !hidden.is_empty() {
            footer += &format!("; no room for {}", hidden.join(", "));
        }
        if self.has_cut || !hidden.is_empty() {
            footer += "; .mode line shows everything";
        }
        wrapped(&footer, width)
            .iter()
            .try_for_each(|line| writeln!(out, "{}", self.look.paint(DIM, line)))
    }

    fn measured(&self) -> Vec<Column> {
        let column = |(at, name): (usize, &String)| {
            let cells = || self.sample.iter().map(|row| &row[at]);
            let width = cells().map(|cell| cell.text.width()).fold(name.width().max(1), usize::max);
            let numbers = cells().filter(|cell| cell.is_number).map(|cell| cell.text.width());
            let least = numbers.fold(width.min(TEXT_WIDTH_MIN), usize::max);
            let is_number =
                cells().any(|c| c.is_number) && cells().all(|c| c.is_number || c.is_null);
            Column { width, least, is_number }
        };
        self.names.iter().enumerate().map(column).collect()
    }

    /// Fixes the widths, and prints the header and the rows so far.
    fn begin(&mut self, out: &mut dyn Write) -> io::Result<()> {
        self.columns = self.measured();
        match self.look.width {
            Some(width) => fit(&mut self.columns, width),
            None => self.columns.iter_mut().for_each(|c| c.width = c.width.min(PADDING_MAX)),
        }
        let name = |name: &String| Cell { text: name.clone(), is_number: false, is_null: false };
        let header = self.joined(&self.names.iter().map(name).collect::<Vec<_>>());
        writeln!(out, "{}", self.look.paint(BOLD, &header))?;
        let rules: Vec<String> = self.columns.iter().map(|c| "─".repeat(c.width)).collect();
        writeln!(out, "{}", rules.join("─┼─"))?;
        std::mem::take(&mut self.sample).iter().try_for_each(|row| self.line(out, row))
    }

    fn line(&mut self, out: &mut dyn Write, cells: &[Cell]) -> io::Result<()> {
        writeln!(out, "{}", self.joined(cells))
    }

    fn joined(&mut self, cells: &[Cell]) -> String {
        let mut parts = Vec::new();
        for (at, cell) in cells.iter().enumerate().take(self.columns.len()) {
            // A row behind the sample may be wider, and takes the room that is left.
            let spare = self.look.width.map_or(0, |all| all.saturating_sub(total(&self.columns)));
            let is_last = at + 1 == self.columns.len();
            let column = &mut self.columns[at];
            column.width = cell.text.width().clamp(column.width, column.width + spare);
            let mut text = cell.text.clone();
            if text.width() > column.width && !cell.is_number && self.look.width.is_some() {
                text = format!("{}…", front(&text, column.width - 1));
                self.has_cut = true;
            }
            let padding = " ".repeat(column.width.saturating_sub(text.width()));
            let text = if cell.is_null { self.look.paint(DIM, &text) } else { text };
            parts.push(match column.is_number {
                true => padding + &text,
                false if is_last => text,
                false => text + &padding,
            });
        }
        parts.join(" │ ")
    }

    /// Prints one row with a line for each field, and nothing cut.
    fn record(&self, out: &mut dyn Write, cells: &[Cell]) -> io::Result<()> {
        if self.count > 1 {
            writeln!(out)?;
        }
        let widest = self.names.iter().map(|name| name.width()).max().unwrap_or(0);
        let left = self.look.width.map_or(widest, |width| widest.min(width / 2).max(1));
        let right = self.look.width.map_or(usize::MAX, |width| width.saturating_sub(left + GAP));
        for (name, cell) in self.names.iter().zip(cells) {
            let (names, values) = (wrapped(name, left), wrapped(&cell.text, right));
            for at in 0..names.len().max(values.len()) {
                let [name, value] = [&names, &values].map(|all| all.get(at).copied().unwrap_or(""));
                let padding = " ".repeat(left.saturating_sub(name.width()));
                let value = self.look.paint(if cell.is_null { DIM } else { "" }, value);
                writeln!(out, "{padding}{} │ {value}", self.look.paint(BOLD, name))?;
            }
        }
        Ok(())
    }
}

impl Cell {
    fn of(datum: &Datum) -> Cell {
        let is_null = *datum == Datum::Null;
        let text = if is_null { "NULL".to_owned() } else { escaped(&datum.text()) };
        Cell { text, is_number: matches!(datum, Datum::Number(_)), is_null }
    }
}

/// Text on one line, each character with a known width.
pub(super) fn escaped(text: &str) -> String {
    quorate::printable(text).replace('\t', "\\t")
}

fn total(columns: &[Column]) -> usize {
    columns.iter().map(|column| column.width + GAP).sum::<usize>().saturating_sub(GAP)
}

/// Hides the last columns until the others can fit, then narrows the widest ones.
fn fit(columns: &mut Vec<Column>, width: usize) {
    let mut needed = 0;
    let fitting = columns.iter().take_while(|column| {
        needed += column.least + GAP;
        needed <= width + GAP
    });
    let fitting = fitting.count().max(1);
    columns.truncate(fitting);
    columns.iter_mut().for_each(|column| column.width = column.width.min(width.max(1)));
    while total(columns) > width {
        let narrowable = columns.iter_mut().filter(|column| column.width > column.least);
        let Some(widest) = narrowable.max_by_key(|column| column.width) else { break };
        widest.width -= 1;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn printed(rows: &[Vec<Datum>], width: Option<usize>) -> String {
        let names = ["id", "name", "remark"].map(String::from);
        let (mut table, mut out) =
            (Table::new(&names, Look { width, has_colour: false }, false), vec![]);
        rows.iter().for_each(|row| table.row(&mut out, row).expect("memory takes it"));
        table.end(&mut out).expect("memory takes it");
        String::from_utf8(out).expect("it is text")
    }

    fn row(id: u64, name: &str) -> Vec<Datum> {
        vec![Datum::Number(id.to_string()), Datum::Text(name.into()), Datum::Null]
    }

    #[test]
    fn wide_characters_line_up_and_controls_are_escaped() {
        let expected = "id │ name        │ remark\n───┼─────────────┼───────\n \
                        1 │ 東京        │ NULL\n20 │ \\u{1b}[2J\\n │ NULL\n";
        assert_eq!(printed(&[row(1, "東京"), row(20, "\x1b[2J\n")], None), expected);
    }

    #[test]
    fn no_line_is_wider_than_the_terminal_and_omissions_are_named() {
        let long = "東京 ❤\u{fe0f} international ".repeat(9);
        for width in 12..90 {
            for rows in [&[row(123_456, &long)][..], &[row(123_456, &long), row(2, "x")]] {
                let text = printed(rows, Some(width));
                assert!(text.lines().all(|line| line.width() <= width), "{width}:\n{text}");
                assert!(text.contains("remark"), "{text}");
                assert_eq!(text.contains("everything"), rows.len() > 1, "{text}");
            }
        }
    }

    #[test]
    fn a_long_result_is_printed_before_its_end() {
        let look = Look { width: Some(80), has_colour: false };
        let mut table = Table::new(&["a", "b", "c"].map(String::from), look, false);
        let mut out = Vec::new();
        (0..1500).for_each(|id| table.row(&mut out, &row(id, "x")).expect("memory takes it"));
        assert!(table.sample.is_empty() && out.ends_with("1499 │ x │ NULL\n".as_bytes()));
    }
}
