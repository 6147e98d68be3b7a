//! The first reading of a file: the type of each column, its decimal sign and its order of dates.
//!
//! A cell such as `1,5` or `13/1/2024` has one reading and decides for its column. A cell such as
//! `1,234` or `1/2/2024` has two. If no cell of its column decides, the other columns do; if they
//! do not either, the user must.

use quorate::schema::{MAX_VARIABLE_BYTES, Type};

use super::dates::{self, Order, Reading};
use super::datum::{Datum, cited};
use super::file::File;
use super::numbers::{self, Decimal};
use super::options::ImportOptions;
use super::spelling::{Spellings, Subject};
use super::values::{Style, means_null};
use super::{Row, formulas};

/// A cell that a message cites: its line, and its text in quotes.
pub(super) type Witness = Option<(u64, String)>;

pub(super) fn witness(witness: &mut Witness, line: u64, text: &str) {
    witness.get_or_insert_with(|| (line, cited(text)));
}

/// No number or date is longer, so a longer cell is text without a closer look.
const SPELLING_BYTES_MAX: usize = 2000;

/// The evidence for one of two readings.
#[derive(Default)]
struct Choice {
    /// For each reading, the first cell that has no other.
    only: [Witness; 2],
    /// The first cell with two readings that differ.
    open: Witness,
}

impl Choice {
    fn see<T: PartialEq>(&mut self, readings: &[Option<T>; 2], line: u64, text: &str) {
        match readings {
            [Some(_), None] => witness(&mut self.only[0], line, text),
            [None, Some(_)] => witness(&mut self.only[1], line, text),
            [first, second] if first != second => witness(&mut self.open, line, text),
            _ => {}
        }
    }

    /// The reading that all of these choices allow, if exactly one has evidence.
    fn common<'a>(choices: impl Iterator<Item = &'a Choice> + Clone) -> Option<usize> {
        match [0, 1].map(|reading| choices.clone().any(|choice| choice.only[reading].is_some())) {
            [true, false] => Some(0),
            [false, true] => Some(1),
            _ => None,
        }
    }

    /// The first cell with two readings, if no cell of the column decides.
    fn borrowed(&self) -> Option<&(u64, String)> {
        self.open.as_ref().filter(|_| self.only == [None, None])
    }

    /// The reading of the column, or the line and the words for the reason why there is none.
    fn decide(&self, others: Option<usize>) -> Result<usize, (u64, String)> {
        match (&self.only, &self.open) {
            ([Some(a), Some(b)], _) => {
                let (first, second) = (a.min(b), a.max(b));
                let (line, text) = first;
                Err((
                    second.0,
                    format!("{} has a different format from {text} in line {line}", second.1),
                ))
            }
            ([Some(_), None], _) => Ok(0),
            ([None, Some(_)], _) => Ok(1),
            (_, Some((line, text))) => others.ok_or((*line, format!("{text} is ambiguous"))),
            (_, None) => Ok(0),
        }
    }
}

#[derive(Clone, Copy, PartialEq)]
enum Kind {
    Boolean,
    Number,
    Date,
    Time,
    Text,
}

const KINDS: [Kind; 5] = [Kind::Boolean, Kind::Number, Kind::Date, Kind::Time, Kind::Text];

/// The findings about one column.
#[derive(Default)]
pub(super) struct Column {
    /// The type of its field, if the table exists or the user chose text.
    pub(super) known: Option<Type>,
    subject: Subject,
    /// For each kind: how many cells have it, and the first of them.
    kinds: [(u64, Witness); 5],
    null_word: Witness,
    /// The first text with an apostrophe before a formula.
    guarded: Witness,
    spellings: Spellings,
    decimal: Choice,
    order: Choice,
    /// Under each decimal sign: whether a number is no integer.
    has_fraction: [bool; 2],
    has_digits: bool,
    has_open_comma: bool,
    /// The first integer that a double would round.
    long: Witness,
    has_time: bool,
    /// The first date that a `datetime` cannot hold.
    far: Witness,
    /// The first time of day without an offset from UTC.
    local: Witness,
}

impl Column {
    pub(super) fn new(header: &str) -> Column {
        Column { subject: Subject::of(header), ..Column::default() }
    }

    /// The first cell with content.
    pub(super) fn first(&self) -> Option<&(u64, String)> {
        self.kinds.iter().filter_map(|(_, first)| first.as_ref()).chain(&self.null_word).min()
    }

    fn see(&mut self, datum: &Datum, line: u64, options: &ImportOptions) {
        let text = datum.text();
        let text = text.trim();
        let is_new = self.known.is_none();
        if matches!(datum, Datum::Cell { .. }) && formulas::unguarded(text).is_some() {
            witness(&mut self.guarded, line, text);
        }
        let kind = match (datum, &self.known) {
            _ if text.is_empty() => return,
            _ if text.len() > SPELLING_BYTES_MAX => Kind::Text,
            (_, Some(Type::String | Type::Char(_) | Type::Enum(_) | Type::Ref(_))) => Kind::Text,
            _ if means_null(text) => return witness(&mut self.null_word, line, text),
            (Datum::Number(_), _) => self.see_number(text, line, Some(Decimal::Point), false),
            (Datum::Boolean(_), _) => Kind::Boolean,
            (Datum::List(_) | Datum::Object(_), _) => Kind::Text,
            // JSON has numbers of its own, so its texts stay texts.
            (Datum::Text(_), None) => self.see_date(text, line, options),
            _ if ["true", "false"].iter().any(|word| text.eq_ignore_ascii_case(word)) => {
                Kind::Boolean
            }
            (_, Some(Type::Date | Type::DateTime)) => self.see_date(text, line, options),
            _ => match self.see_number(text, line, options.decimal, is_new) {
                Kind::Text if is_new => self.see_date(text, line, options),
                kind => kind,
            },
        };
        let (count, first) = &mut self.kinds[kind as usize];
        *count += 1;
        witness(first, line, text);
    }

    fn see_number(&mut self, text: &str, line: u64, sign: Option<Decimal>, is_new: bool) -> Kind {
        let readings = [Decimal::Point, Decimal::Comma]
            .map(|either| numbers::plain(text, sign.unwrap_or(either)));
        let Some(plain) = readings.iter().flatten().next() else { return Kind::Text };
        let is_integer =
            |plain: &str| plain.trim_start_matches('-').bytes().all(|b| b.is_ascii_digit());
        let fits = match is_integer(plain) {
            true => plain.parse::<i64>().is_ok(),
            false => numbers::fits_double(plain),
        };
        let is_word = !text.contains(|char: char| char.is_ascii_digit());
        if self.known.is_none() && ((!fits && !is_word) || (is_new && numbers::is_code(text))) {
            return Kind::Text;
        }
        if is_integer(plain) && !numbers::fits_double(plain) {
            witness(&mut self.long, line, text);
        }
        if is_new && sign.is_none() && !is_word {
            self.spellings.see(text, line);
        }
        for (has_fraction, plain) in self.has_fraction.iter_mut().zip(&readings) {
            *has_fraction |= plain.as_ref().is_some_and(|plain| !is_integer(plain));
        }
        self.has_digits |= !is_word;
        self.has_open_comma |= text.contains(',');
        self.decimal.see(&readings, line, text);
        Kind::Number
    }

    fn see_date(&mut self, text: &str, line: u64, options: &ImportOptions) -> Kind {
        let is_digits = text.bytes().all(|byte| byte.is_ascii_digit());
        if !text.contains(|char: char| char.is_ascii_digit()) || is_digits {
            return Kind::Text;
        }
        if self.known.is_none() && options.dates.is_none() && dates::is_code(text) {
            return Kind::Text;
        }
        let readings = [Order::Dmy, Order::Mdy].map(|either| {
            let (order, is_chosen) = (options.dates.unwrap_or(either), options.dates.is_some());
            dates::moment(text, Reading { order, is_chosen })
        });
        let Some(moment) = readings.iter().flatten().next() else {
            let is_time = text.matches(':').count() == 2 && dates::time(text).is_some();
            return if is_time { Kind::Time } else { Kind::Text };
        };
        self.has_time |= moment.time_ns.is_some();
        if moment.time_ns.is_some() && moment.offset_s.is_none() {
            witness(&mut self.local, line, text);
        }
        if moment.utc_ns(0).is_none() {
            witness(&mut self.far, line, text);
        }
        self.order.see(&readings, line, text);
        Kind::Date
    }

    /// The bytes that a cell takes at least among the texts and bytes of a record.
    fn bytes(&self, datum: &Datum) -> usize {
        match self.known {
            None | Some(Type::String) => datum.text().len(),
            Some(Type::Blob | Type::Binary(None)) => {
                datum.text().trim().len().saturating_sub(2) / 2
            }
            Some(_) => 0,
        }
    }

    /// The kind of the column, and for a text column the cell that keeps it from another kind.
    fn kind(&self) -> (Kind, Witness) {
        match &self.known {
            Some(Type::Signed(_) | Type::Unsigned(_) | Type::Float | Type::Double) => {
                return (Kind::Number, None);
            }
            Some(Type::Date | Type::DateTime) => return (Kind::Date, None),
            Some(Type::Boolean | Type::Time) => return (Kind::Time, None),
            Some(_) => return (Kind::Text, None),
            None => {}
        }
        let count = |kind: &Kind| self.kinds[*kind as usize].0;
        let most = KINDS.into_iter().rev().max_by_key(count).filter(|kind| count(kind) > 0);
        let Some(most) = most.filter(|kind| *kind != Kind::Text) else { return (Kind::Text, None) };
        let others = KINDS.iter().filter(|kind| **kind != most);
        match others.filter_map(|kind| self.kinds[*kind as usize].1.clone()).min() {
            Some(first) => (Kind::Text, Some(first)),
            None if most == Kind::Number && !self.has_digits => (Kind::Text, None),
            None if self.long.is_some() && self.has_fraction.contains(&true) => {
                (Kind::Text, self.long.clone())
            }
            None if self.far.is_some() && self.has_time => (Kind::Text, self.far.clone()),
            None => match self.spellings.meaningful(self.subject) {
                None => (most, None),
                cell => (Kind::Text, cell),
            },
        }
    }
}

/// The size of a file's rows.
#[derive(Clone, Copy, Default)]
pub(super) struct Size {
    pub(super) rows: u64,
    /// As [`Row::bytes`] counts them.
    pub(super) bytes: usize,
}

/// Reads all rows into the findings about the columns.
pub(super) fn read(
    file: &File<'_>,
    columns: &mut [Option<Column>],
    options: &ImportOptions,
    notes: &mut Vec<String>,
) -> Result<Size, String> {
    let (mut rows, mut size, mut last) = (file.rows("reading")?, Size::default(), None);
    while let Some(row) = rows.next()? {
        size = Size { rows: size.rows + 1, bytes: size.bytes + row.bytes() };
        let width = file.check_width(&row).map_err(String::from);
        match width.and_then(|()| check_size(file, columns, &row)) {
            Err(_) if options.skip_bad_rows => continue,
            checked => checked?,
        }
        for (column, datum) in columns.iter_mut().zip(&row.cells) {
            column.iter_mut().for_each(|column| column.see(datum, row.line, options));
        }
        last = Some(row);
    }
    notes.extend(rows.empty_line().map(|line| {
        format!(
            "empty rows were skipped, the first in line {line}. To import a row of nulls, write \
             \\N in one of its cells"
        )
    }));
    match last.filter(|_| size.rows > 1 && options.to_line.is_none()).as_ref().and_then(total) {
        Some(message) => Err(message),
        None => Ok(size),
    }
}

fn check_size(file: &File<'_>, columns: &[Option<Column>], row: &Row) -> Result<(), String> {
    let sizes = columns.iter().zip(&row.cells);
    let sizes = sizes.map(|(column, datum)| column.as_ref().map_or(0, |it| it.bytes(datum)));
    let bytes: usize = sizes.clone().sum();
    if bytes <= MAX_VARIABLE_BYTES {
        return Ok(());
    }
    let largest = sizes.enumerate().max_by_key(|(_, bytes)| *bytes).map_or(0, |(at, _)| at);
    Err(format!(
        "{}: the row has {bytes} bytes, and a record holds at most {MAX_VARIABLE_BYTES}. Skip the \
         column with --ignore {}, or the row with --skip-bad-rows",
        file.place(row.line, largest),
        largest + 1
    ))
}

/// A message if the last row of a sheet is the sum of the others.
fn total(row: &Row) -> Option<String> {
    let mut filled = row.cells.iter().filter(|cell| !cell.text().trim().is_empty());
    let Some(Datum::Cell { text, .. }) = filled.next() else { return None };
    let word = text.trim().trim_end_matches(':').to_lowercase();
    let is_total = ["total", "totals", "grand total", "sum", "summe", "gesamt"].contains(&&*word);
    is_total.then(|| {
        let (line, above, text) = (row.line, row.line - 1, cited(text));
        format!(
            "line {line}: {text} looks like a total of the rows above. Pass --to-line {above} to \
             skip it, or --to-line {line} to import it"
        )
    })
}

/// For each column its style, and its type in a new table.
pub(super) fn conclude(
    file: &File<'_>,
    columns: &[Option<Column>],
    options: &ImportOptions,
    notes: &mut Vec<String>,
) -> Result<Vec<Option<(Style, Type)>>, String> {
    let of = |kind| columns.iter().flatten().filter(move |column| column.kind().0 == kind);
    let common_sign = Choice::common(of(Kind::Number).map(|column| &column.decimal));
    let common_order = Choice::common(of(Kind::Date).map(|column| &column.order));
    let mut conclude = |at: usize, column: &Column| {
        let (kind, obstacle) = column.kind();
        let or_text =
            if column.known.is_none() { ", or import the column as text with --text" } else { "" };
        let stop = |(line, why), ask| format!("{}: {why}. {ask}{or_text}", file.place(line, at));
        let (mut sign, mut order, mut assumed, mut borrowed) = (0, 0, None, None);
        if kind == Kind::Number {
            // An export writes a point only for a field that holds fractions.
            let is_exported =
                file.is_like_tsv_export && matches!(column.known, Some(Type::Float | Type::Double));
            let has_point = file.implies_point() || is_exported;
            let implied = (has_point && !column.has_open_comma).then_some(0);
            let is_open = common_sign.is_none() && column.decimal.only == [None, None];
            assumed = column.decimal.open.as_ref().filter(|_| is_open);
            let ask = "Pass --decimal point (1,234.5) or --decimal comma (1.234,5)";
            sign = column.decimal.decide(common_sign.or(implied)).map_err(|why| stop(why, ask))?;
            let is_as_written = sign == 0 && !column.has_open_comma;
            borrowed = column.decimal.borrowed().filter(|_| !is_as_written);
            // Sheets have semicolons between their cells because their numbers have commas.
            let is_usual = file.implies_comma() && common_sign == Some(1);
            if let Some((line, text)) = column.spellings.unclear().filter(|_| !is_usual) {
                let why = format!("{text} may be a number, a list or a code");
                return Err(stop((*line, why), ask));
            }
        } else if kind == Kind::Date {
            let ask = "Pass --dates dmy (day first) or --dates mdy (month first)";
            order = column.order.decide(common_order).map_err(|why| stop(why, ask))?;
            borrowed = column.order.borrowed();
        }
        let guarded = column.guarded.as_ref().filter(|_| !options.unguard);
        let is_local = kind == Kind::Date && column.known != Some(Type::Date);
        let local = column.local.as_ref().filter(|_| is_local && options.utc_offset.is_none());
        for (cell, what) in [
            (obstacle.as_ref(), "makes this a text column"),
            (
                column.null_word.as_ref().filter(|_| kind != Kind::Text),
                "was read as a missing value",
            ),
            (
                assumed,
                "was read with a decimal point. Pass --decimal comma if the point separates \
                 thousands",
            ),
            (borrowed, "is ambiguous, and was read in the format of the other columns"),
            (guarded, "keeps its apostrophe. Pass --unguard to remove apostrophes before formulas"),
            (local, "has no UTC offset and was read as UTC. Pass --utc-offset to change that"),
        ] {
            notes.extend(
                cell.map(|(line, text)| format!("{}: {text} {what}", file.place(*line, at))),
            );
        }
        let style = Style {
            decimal: options.decimal.unwrap_or([Decimal::Point, Decimal::Comma][sign]),
            dates: Reading {
                order: options.dates.unwrap_or([Order::Dmy, Order::Mdy][order]),
                is_chosen: options.dates.is_some(),
            },
            offset_s: options.utc_offset.unwrap_or(0),
        };
        Ok::<_, String>((style, new_type(kind, column.has_fraction[sign], column.has_time)))
    };
    let all = columns.iter().enumerate();
    all.map(|(at, column)| column.as_ref().map(|column| conclude(at, column)).transpose()).collect()
}

fn new_type(kind: Kind, has_fraction: bool, has_time: bool) -> Type {
    match kind {
        Kind::Boolean => Type::Boolean,
        Kind::Number if has_fraction => Type::Double,
        Kind::Number => Type::Signed(8),
        Kind::Date if has_time => Type::DateTime,
        Kind::Date => Type::Date,
        Kind::Time => Type::Time,
        Kind::Text => Type::String,
    }
}
