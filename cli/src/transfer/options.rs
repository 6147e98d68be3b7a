//! The options of imports and exports, which the subcommands and the dot commands share.

use std::path::PathBuf;

use clap::Args;
use encoding_rs::Encoding;

use super::csv::NO_SEPARATOR;
use super::dates::{self, Order};
use super::numbers::Decimal;

/// The kinds of files.
#[derive(Clone, Copy, Debug, PartialEq, Eq, clap::ValueEnum)]
pub(crate) enum Format {
    Csv,
    Json,
    #[value(alias = "ndjson")]
    Jsonl,
}

/// Which file is imported, and how it is read.
#[derive(Args, Clone, Debug)]
pub(crate) struct ImportOptions {
    /// A CSV or JSON file, or - for standard input
    pub(crate) file: PathBuf,

    /// The table, created if it is missing [default: the name of the file]
    pub(crate) table: Option<String>,

    /// The kind of file [default: as its content shows]
    #[arg(long)]
    pub(crate) format: Option<Format>,

    /// The encoding, such as utf-8, utf-16le, windows-1252 or shift_jis
    #[arg(long, value_name = "NAME", value_parser = encoding)]
    pub(crate) encoding: Option<&'static Encoding>,

    /// The character between cells, or tab, or none
    #[arg(long, value_name = "CHAR", value_parser = separator, alias = "delimiter")]
    pub(crate) separator: Option<char>,

    /// The line that has the names of the columns
    #[arg(long, value_name = "LINE", conflicts_with = "no_header")]
    pub(crate) header: Option<u64>,

    /// The first line is data, with the columns in the order of the table
    #[arg(long)]
    pub(crate) no_header: bool,

    /// The key of a JSON file's outer object that holds the rows
    #[arg(long, value_name = "KEY")]
    pub(crate) rows: Option<String>,

    /// Put a column (its name or number) into a field of another name; may be repeated
    #[arg(long, value_name = "COLUMN=FIELD", value_parser = pair)]
    pub(crate) rename: Vec<(String, String)>,

    /// Leave a column out; may be repeated
    #[arg(long, value_name = "COLUMN")]
    pub(crate) ignore: Vec<String>,

    /// Keep a column of a new table as text; may be repeated
    #[arg(long, value_name = "COLUMN")]
    pub(crate) text: Vec<String>,

    /// The decimal sign: point (1,234.5) or comma (1.234,5)
    #[arg(long, value_name = "SIGN", hide_possible_values = true)]
    pub(crate) decimal: Option<Decimal>,

    /// The order of day, month and year: dmy, mdy or ymd
    #[arg(long, value_name = "ORDER", hide_possible_values = true)]
    pub(crate) dates: Option<Order>,

    /// The offset of times that have none, such as +01:00 [default: UTC]
    #[arg(long, value_name = "OFFSET", value_parser = offset, allow_hyphen_values = true)]
    pub(crate) utc_offset: Option<i64>,

    /// A text that stands for null; may be repeated
    #[arg(long, value_name = "TEXT", allow_hyphen_values = true)]
    pub(crate) null: Vec<String>,

    /// Remove the ' that an export for spreadsheets has put before formulas
    #[arg(long)]
    pub(crate) unguard: bool,

    /// Accept rows with too few cells, and take the missing cells as empty
    #[arg(long)]
    pub(crate) fill: bool,

    /// Name and leave out the rows that do not fit, instead of stopping
    #[arg(long)]
    pub(crate) skip_bad_rows: bool,

    /// Leave out the rows that begin above this line
    #[arg(long, value_name = "LINE")]
    pub(crate) from_line: Option<u64>,

    /// Leave out the rows that begin below this line
    #[arg(long, value_name = "LINE")]
    pub(crate) to_line: Option<u64>,

    /// Keep the autoids of the file even if the table has rows
    #[arg(long)]
    pub(crate) keep_autoids: bool,

    /// Show no progress bar
    #[arg(long)]
    pub(crate) quiet: bool,
}

/// Which table is exported, and to which file.
#[derive(Args, Clone, Debug)]
pub(crate) struct ExportOptions {
    /// The table
    pub(crate) table: String,

    /// The new file [default: standard output]
    pub(crate) file: Option<PathBuf>,

    /// The kind of file [default: as the end of its name shows, else csv]
    #[arg(long)]
    pub(crate) format: Option<Format>,

    /// The character between cells, or tab [default: a comma, in .tsv a tab]
    #[arg(long, value_name = "CHAR", value_parser = separator, alias = "delimiter")]
    pub(crate) separator: Option<char>,

    /// Write for Excel: begin with a byte order mark, by which it knows UTF-8, and --guard CSV
    #[arg(long)]
    pub(crate) bom: bool,

    /// In CSV, put ' before text that a spreadsheet would run as a formula
    #[arg(long)]
    pub(crate) guard: bool,

    /// Write all text as it is, even with --bom
    #[arg(long, conflicts_with = "guard")]
    pub(crate) no_guard: bool,

    /// Replace the file if it exists
    #[arg(long)]
    pub(crate) force: bool,

    /// Show no progress bar
    #[arg(long)]
    pub(crate) quiet: bool,
}

fn encoding(name: &str) -> Result<&'static Encoding, &'static str> {
    let known = |name: &str| Encoding::for_label_no_replacement(name.as_bytes());
    (known(name).or_else(|| known(&name.replace('-', ""))))
        .ok_or("known are the encodings of web browsers, such as windows-1252 or macintosh")
}

fn separator(text: &str) -> Result<char, &'static str> {
    match text {
        "tab" | "\\t" => Ok('\t'),
        "none" => Ok(NO_SEPARATOR),
        _ => (text.parse().ok().filter(|char| !matches!(char, '"' | '\n' | '\r')))
            .ok_or("a separator is one character other than a quote, or the word tab"),
    }
}

fn pair(text: &str) -> Result<(String, String), &'static str> {
    let (column, field) = text.rsplit_once('=').ok_or("write it as COLUMN=FIELD")?;
    Ok((column.to_owned(), field.to_owned()))
}

fn offset(text: &str) -> Result<i64, &'static str> {
    dates::offset(text).ok_or("write it as +01:00 or -05:00")
}
