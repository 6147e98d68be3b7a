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

    /// The table, created if it is missing [default: the file's name]
    pub(crate) table: Option<String>,

    /// The file format [default: detected from the content]
    #[arg(long)]
    pub(crate) format: Option<Format>,

    /// The encoding, such as utf-8, utf-16le, windows-1252 or shift_jis
    #[arg(long, value_name = "NAME", value_parser = encoding)]
    pub(crate) encoding: Option<&'static Encoding>,

    /// The cell separator: a character, tab or none
    #[arg(long, value_name = "CHAR", value_parser = separator, alias = "delimiter")]
    pub(crate) separator: Option<char>,

    /// The line with the column names
    #[arg(long, value_name = "LINE", conflicts_with = "no_header")]
    pub(crate) header: Option<u64>,

    /// Treat the first line as data. The columns must be in the table's order
    #[arg(long)]
    pub(crate) no_header: bool,

    /// The key of the outer JSON object that contains the rows
    #[arg(long, value_name = "KEY")]
    pub(crate) rows: Option<String>,

    /// Import a column (by name or number) into a field with another name; may be repeated
    #[arg(long, value_name = "COLUMN=FIELD", value_parser = pair)]
    pub(crate) rename: Vec<(String, String)>,

    /// Skip a column; may be repeated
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

    /// The UTC offset for times without one, such as +01:00 [default: UTC]
    #[arg(long, value_name = "OFFSET", value_parser = offset, allow_hyphen_values = true)]
    pub(crate) utc_offset: Option<i64>,

    /// Text to read as null; may be repeated
    #[arg(long, value_name = "TEXT", allow_hyphen_values = true)]
    pub(crate) null: Vec<String>,

    /// Remove the ' that `quorate export --guard` puts before formulas
    #[arg(long)]
    pub(crate) unguard: bool,

    /// Accept rows with too few cells, and treat the missing cells as empty
    #[arg(long)]
    pub(crate) fill: bool,

    /// Report and skip invalid rows instead of stopping
    #[arg(long)]
    pub(crate) skip_bad_rows: bool,

    /// Skip the rows that begin before this line
    #[arg(long, value_name = "LINE")]
    pub(crate) from_line: Option<u64>,

    /// Skip the rows that begin after this line
    #[arg(long, value_name = "LINE")]
    pub(crate) to_line: Option<u64>,

    /// Keep the file's autoids even if the table already has rows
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

    /// The file to write [default: standard output]
    pub(crate) file: Option<PathBuf>,

    /// The file format [default: from the file's extension, otherwise csv]
    #[arg(long)]
    pub(crate) format: Option<Format>,

    /// The cell separator: a character or tab [default: a comma, or a tab for .tsv]
    #[arg(long, value_name = "CHAR", value_parser = separator, alias = "delimiter")]
    pub(crate) separator: Option<char>,

    /// Write for Excel: start with a UTF-8 byte order mark. For CSV, this implies --guard
    #[arg(long)]
    pub(crate) bom: bool,

    /// In CSV, put ' before text that a spreadsheet would run as a formula
    #[arg(long)]
    pub(crate) guard: bool,

    /// Write all text unchanged, even with --bom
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
    (known(name).or_else(|| known(&name.replace('-', "")))).ok_or(
        "unknown encoding. Use a name that web browsers accept, such as windows-1252 or macintosh",
    )
}

fn separator(text: &str) -> Result<char, &'static str> {
    match text {
        "tab" | "\\t" => Ok('\t'),
        "none" => Ok(NO_SEPARATOR),
        _ => (text.parse().ok().filter(|char| !matches!(char, '"' | '\n' | '\r')))
            .ok_or("expected one character other than a quote, or the word tab"),
    }
}

fn pair(text: &str) -> Result<(String, String), &'static str> {
    let (column, field) = text.rsplit_once('=').ok_or("expected COLUMN=FIELD")?;
    Ok((column.to_owned(), field.to_owned()))
}

fn offset(text: &str) -> Result<i64, &'static str> {
    dates::offset(text).ok_or("expected an offset such as +01:00 or -05:00")
}
