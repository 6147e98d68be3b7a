//! A value as files and screens have it, and its spelling in CSV and JSON.
//!
//! Everything written here must be read back by the importer as the same value.

use std::borrow::Cow;
use std::fmt::Write as _;

use crate::output;

/// A value without a type of the schema.
#[derive(Clone, Debug, PartialEq)]
pub(crate) enum Datum {
    /// A key that a JSON object lacks.
    Missing,
    Null,
    Boolean(bool),
    /// A number in JSON's spelling, or `NaN`, `Infinity` or `-Infinity`. As text it loses no digit.
    Number(String),
    /// An exact decimal. JSON has it as a string, because most readers round a number to a double.
    Decimal(String),
    Text(String),
    /// A cell of a CSV file, which may spell a value of any type.
    Cell {
        text: String,
        is_quoted: bool,
    },
    List(Vec<Datum>),
    Object(Vec<(String, Datum)>),
}

/// The unquoted cell for null where an empty cell would leave an empty row.
pub(super) const NULL_CELL: &str = "\\N";

impl Datum {
    /// The shortest digits that read back as the same `f32` or `f64`.
    pub(crate) fn real(number: impl std::fmt::Debug) -> Datum {
        Datum::Number(format!("{number:?}").replace("inf", "Infinity"))
    }

    /// Bytes as PostgreSQL spells them: `\x00ff`.
    pub(crate) fn bytes(bytes: &[u8]) -> Datum {
        Datum::Text(format!("\\x{}", hexadecimal(bytes)))
    }

    /// The value as plain text. Null is empty, lists and objects are JSON.
    pub(crate) fn text(&self) -> Cow<'_, str> {
        match self {
            Datum::Missing | Datum::Null => "".into(),
            Datum::Number(text) | Datum::Decimal(text) => text.into(),
            Datum::Text(text) | Datum::Cell { text, .. } => text.into(),
            Datum::Boolean(_) | Datum::List(_) | Datum::Object(_) => self.json().into(),
        }
    }

    /// The value as JSON on one line.
    pub(crate) fn json(&self) -> String {
        match self {
            Datum::Missing | Datum::Null => "null".to_owned(),
            Datum::Boolean(value) => value.to_string(),
            Datum::Number(text) if text.ends_with(|c: char| c.is_ascii_digit()) => text.clone(),
            // JSON has no number for NaN and the infinities.
            Datum::Number(text)
            | Datum::Decimal(text)
            | Datum::Text(text)
            | Datum::Cell { text, .. } => output::to_json(text),
            Datum::List(items) => {
                format!("[{}]", items.iter().map(Datum::json).collect::<Vec<_>>().join(","))
            }
            Datum::Object(members) => json_object(members.iter().map(|(key, value)| (key, value))),
        }
    }
}

/// A JSON object on one line.
pub(crate) fn json_object<'a>(members: impl Iterator<Item = (&'a String, &'a Datum)>) -> String {
    let members = members.map(|(key, value)| format!("{}:{}", output::to_json(key), value.json()));
    format!("{{{}}}", members.collect::<Vec<_>>().join(","))
}

/// A row of CSV without its line end. Null is an empty cell, and empty text is `""`.
pub(crate) fn csv_row(row: &[Datum], separator: char) -> String {
    let mut line = String::new();
    let is_blank = row.iter().all(|datum| datum.text().trim().is_empty());
    for (position, datum) in row.iter().enumerate() {
        if position > 0 {
            line.push(separator);
        }
        let text = datum.text();
        if matches!(datum, Datum::Null | Datum::Missing) {
            line.push_str(if is_blank { NULL_CELL } else { "" });
        } else if needs_quotes(&text, separator) {
            write!(line, "\"{}\"", text.replace('"', "\"\"")).expect("writes to a string");
        } else {
            line.push_str(&text);
        }
    }
    line
}

/// Other separators are quoted too, so that no reader takes one of them for the file's.
fn needs_quotes(text: &str, separator: char) -> bool {
    text.is_empty()
        || text == NULL_CELL
        || text.trim() != text
        || text.contains([separator, '"', '\n', '\r', ',', ';', '\t', '|'])
}

/// Two lower-case digits for each byte.
pub(crate) fn hexadecimal(bytes: &[u8]) -> String {
    let digits = bytes.iter().flat_map(|byte| [byte >> 4, byte & 15]);
    digits.filter_map(|digit| char::from_digit(digit.into(), 16)).collect()
}

/// A user's text for a message: in quotes, escaped, and short.
pub(crate) fn cited(text: &str) -> String {
    match text.char_indices().nth(40) {
        Some((end, _)) => format!("{:?}...", &text[..end]),
        None => format!("{text:?}"),
    }
}
