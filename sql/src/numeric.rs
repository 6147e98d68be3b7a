//! Columns that were declared `NUMERIC` or `DECIMAL`.
//!
//! Such a column is a `double<numeric>`: a `double` with a mark. Nodes that do not know the mark
//! keep it and see a `double`. As in SQLite, a whole number reads as an integer. A number that a
//! `double` would round is refused.

use quorate::Value;
use quorate::message::Message;
use quorate::schema::{ClassDef, TextType};

use crate::SqlValue;

/// A class has at most 256 events, and each index and added column takes one.
const MARKS_MAX: usize = 160;

/// True for a SQL type that promises to keep whole numbers.
pub(crate) fn is_declared(declared: &str) -> bool {
    let name = declared.split(|c: char| !c.is_ascii_alphabetic()).next().unwrap_or_default();
    ["NUMERIC", "DECIMAL"].iter().any(|known| known.eq_ignore_ascii_case(name))
}

/// See [`Marks::fields`].
pub(crate) type Marked = Vec<(String, Option<TextType>)>;

/// The marks that one change of the schema adds to a class.
pub(crate) struct Marks {
    room: usize,
    /// The fields that get one: that of a `uuid` or `decimal`, or else that of a `NUMERIC`.
    pub(crate) fields: Marked,
    /// The columns that get none, and so are plain `REAL` ones.
    left_out: Vec<String>,
    /// The columns whose type only looks like that of a `uuid` or `decimal`, each with that type.
    look_alike: Vec<(String, TextType)>,
}

impl Marks {
    /// For a class that exists, or a new one.
    pub(crate) fn new(class: Option<&ClassDef>) -> Marks {
        // A program's schema replaces the events of its own classes each time that it is opened.
        let room = match class {
            None => MARKS_MAX,
            Some(class) if class.keeps("") => MARKS_MAX.saturating_sub(class.events.len()),
            Some(_) => 0,
        };
        Marks { room, fields: Vec::new(), left_out: Vec::new(), look_alike: Vec::new() }
    }

    pub(crate) fn add(&mut self, field: &str) {
        match self.fields.len() < self.room {
            true => self.fields.push((field.to_owned(), None)),
            false => self.left_out.push(field.to_owned()),
        }
    }

    /// Marks a field if it was declared `UUID_TEXT` or `DECIMAL_TEXT`.
    pub(crate) fn add_text_type(&mut self, field: &str, declared: &str) {
        let text_type = crate::declared_text_type(declared);
        self.fields.extend(text_type.map(|it| (field.to_owned(), Some(it))));
        // Released versions made plain text of `DECIMAL_TEXT(10,2)`, and programs may store any.
        let name = declared.split(['(', ' ']).next().filter(|_| text_type.is_none());
        self.look_alike
            .extend(name.and_then(crate::declared_text_type).map(|it| (field.to_owned(), it)));
    }

    pub(crate) fn warnings(&self, table: &str) -> Vec<String> {
        let warning = |column: &String| {
            format!(
                "{table}.{column} becomes REAL, not NUMERIC, and rounds numbers to about 15 \
                 digits. Declare it INTEGER or TEXT if they must be exact"
            )
        };
        let is_text = |(column, text_type): &(String, TextType)| {
            let name = crate::convert::text_type_name(*text_type);
            format!(
                "{table}.{column} becomes plain TEXT, which is neither checked nor compared by \
                 value, because its type has a size. Declare it {name} alone"
            )
        };
        self.left_out.iter().map(warning).chain(self.look_alike.iter().map(is_text)).collect()
    }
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
pub fn expect_exact(given: &SqlValue<'_>, converted: &Value) -> Result<(), Message> {
    let Value::Double(number) = *converted else { return Ok(()) };
    let shown = match given {
        SqlValue::Integer(whole) if i128::from(*whole) != number as i128 => whole.to_string(),
        SqlValue::Text(text) if !is_same(text.trim_ascii(), number) => {
            text.trim_ascii().chars().take(48).collect()
        }
        _ => return Ok(()),
    };
    let cause = format!("keeps about 15 digits and would round {shown} to {number:?}");
    Err(Message::new(cause).advise("Declare it INTEGER or TEXT, or round the number"))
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
