//! Columns that were declared `NUMERIC` or `DECIMAL`.
//!
//! Such a column is a `double`, and an event `numeric__NAME` in its class tells it from a `REAL`
//! one. Nodes that do not know the mark keep it and see a `double`. As in SQLite, a whole number
//! reads as an integer. A number that a `double` would round is refused.

use quorate::schema::{ClassDef, Type};
use quorate::{Dictionary, Value};

use crate::SqlValue;

const MARK: &str = "numeric__";
/// A class has at most 256 events, and each index and added column takes one.
const MARKS_MAX: usize = 160;
/// The longest name of the schema language.
const NAME_BYTES_MAX: usize = 255;

/// True for a SQL type that promises to keep whole numbers.
pub(crate) fn is_declared(declared: &str) -> bool {
    let name = declared.split(|c: char| !c.is_ascii_alphabetic()).next().unwrap_or_default();
    ["NUMERIC", "DECIMAL"].iter().any(|known| known.eq_ignore_ascii_case(name))
}

/// True if this `double` field of the class was declared `NUMERIC` or `DECIMAL`.
pub fn is_marked(class: &ClassDef, field: &str) -> bool {
    class.events.iter().any(|event| event.name.strip_prefix(MARK) == Some(field))
}

/// The marks that one change of the schema adds to a class.
pub(crate) struct Marks {
    room: usize,
    pub(crate) lines: Vec<String>,
    /// The columns that get none, and so are plain `REAL` ones.
    left_out: Vec<String>,
}

impl Marks {
    /// For a class that exists, or a new one.
    pub(crate) fn new(class: Option<&ClassDef>) -> Marks {
        // A program's schema replaces the events of its own classes each time that it is opened.
        let is_of_sql = |class: &ClassDef| class.events.iter().any(|event| event.name == "kept__");
        let room = match class {
            None => MARKS_MAX,
            Some(class) if is_of_sql(class) => MARKS_MAX.saturating_sub(class.events.len()),
            Some(_) => 0,
        };
        Marks { room, lines: Vec::new(), left_out: Vec::new() }
    }

    pub(crate) fn add(&mut self, field: &str) {
        match self.lines.len() < self.room && MARK.len() + field.len() <= NAME_BYTES_MAX {
            true => self.lines.push(format!("event <new> {MARK}{field};")),
            false => self.left_out.push(field.to_owned()),
        }
    }

    pub(crate) fn warnings(&self, table: &str) -> Vec<String> {
        let warning = |column: &String| {
            format!(
                "{table}.{column} becomes REAL, not NUMERIC, and rounds numbers to about 15 \
                 digits; declare it INTEGER or TEXT if they must be exact"
            )
        };
        self.left_out.iter().map(warning).collect()
    }
}

/// The dictionary without the marks of dropped columns, which a new column must not inherit. None
/// if it has no such marks.
pub(crate) fn without_stale_marks(dictionary: &Dictionary) -> Option<Dictionary> {
    let (text, mut class) = (dictionary.to_ddl(), None);
    let is_kept = |line: &&str| {
        if let Some(head) = line.trim_start_matches("local ").strip_prefix("class ") {
            class = head.split(' ').next().and_then(|name| dictionary.class_by_name(name));
        }
        let event = line.trim().strip_prefix("event <new> ");
        let field = event.and_then(|name| name.strip_prefix(MARK)?.strip_suffix(';'));
        field.zip(class).is_none_or(|(field, class)| {
            class.field(field).is_some_and(|(_, field)| field.ty == Type::Double)
        })
    };
    let kept: Vec<&str> = text.lines().filter(is_kept).collect();
    if kept.len() == text.lines().count() { None } else { Dictionary::parse(&kept.join("\n")).ok() }
}

/// A value of such a column as SQL reads it.
#[inline]
pub(crate) fn read(value: SqlValue<'_>) -> SqlValue<'_> {
    match value {
        SqlValue::Real(number) if number.fract() == 0.0 && number.abs() < 2_f64.powi(63) => {
            SqlValue::Integer(number as i64)
        }
        value => value,
    }
}

/// Refuses a value for a `NUMERIC` column if its conversion has rounded it.
///
/// # Errors
///
/// A sentence without its subject, which is the column.
pub fn expect_exact(given: &SqlValue<'_>, converted: &Value) -> Result<(), String> {
    let Value::Double(number) = *converted else { return Ok(()) };
    let shown = match given {
        SqlValue::Integer(whole) if i128::from(*whole) != number as i128 => whole.to_string(),
        SqlValue::Text(text) if !is_same(text.trim_ascii(), number) => {
            text.trim_ascii().chars().take(48).collect()
        }
        _ => return Ok(()),
    };
    Err(format!(
        "keeps about 15 digits and would round {shown} to {number:?}, so declare it INTEGER or \
         TEXT, or round the number"
    ))
}

/// True if the number, printed with as many digits as the text has, gives the digits of the text.
fn is_same(text: &str, number: f64) -> bool {
    /// No double has more digits.
    const DIGITS_MAX: usize = 767;
    if let Ok(whole) = text.parse::<i64>() {
        return i128::from(whole) == number as i128;
    }
    let digits = |text: &str| {
        let mantissa = text.split(['e', 'E']).next().unwrap_or_default();
        let digits: String = mantissa.chars().filter(char::is_ascii_digit).collect();
        digits.trim_matches('0').to_owned()
    };
    let given = digits(text);
    let decimals = given.len().clamp(1, DIGITS_MAX) - 1;
    given == digits(&format!("{number:e}")) || given == digits(&format!("{number:.decimals$e}"))
}
