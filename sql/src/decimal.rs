//! Exact arithmetic, as functions that `typing` puts in place of SQLite's operators.
//!
//! A decimal is text. Within a calculation it may be a fraction, which is a blob. One of the
//! [endings](Ending) makes text of that.

mod number;

use quorate::schema::{TextType, compare_decimals};
use rusqlite::functions::{Aggregate, Context, FunctionFlags, WindowAggregate};
use rusqlite::types::{ToSqlOutput, Value, ValueRef};
use rusqlite::{Connection, Error, Result};

use number::Number;

/// The collation that compares by value.
pub(crate) const COLLATION: &str = "decimal";

/// A double keeps any number of so many digits.
const REAL_DIGITS: usize = 15;

const TOO_LONG: &str = "a decimal would have more than 1000 digits before or after its point in \
    this calculation. Round it earlier";
const INEXACT: &str = "a decimal cannot be calculated with a REAL, which is not exact. Write \
    `COLLATE decimal` after the REAL, or CAST the decimal AS REAL";

/// How a function takes the operands that are no decimals.
#[derive(Clone, Copy, PartialEq)]
pub(crate) enum Mode {
    /// It refuses a real, and text that is no number.
    Strict,
    /// It refuses nothing that SQLite's operator takes. Two integers divide as integers, and a real
    /// counts as a decimal if it has at most [`REAL_DIGITS`] digits.
    Lenient,
}

/// The last step of a calculation.
#[derive(Clone, Copy, PartialEq)]
pub(crate) enum Ending {
    /// Returns the stored spelling of any number, and refuses other values and long reals.
    Strict,
    /// As `Strict`, but passes other values on.
    Lenient,
    /// As `Lenient`, but an integer gets a space in front. So it can be compared as text, and is
    /// still an integer for a later division.
    Comparable,
    /// Makes text only of a fraction.
    Value,
}

impl Ending {
    pub(crate) fn function(self) -> &'static str {
        match self {
            Ending::Strict => "quorate_decimal",
            Ending::Lenient => "quorate_number_text",
            Ending::Comparable => "quorate_number_key",
            Ending::Value => "quorate_number",
        }
    }

    fn apply(self, value: ValueRef<'_>) -> Result<ToSqlOutput<'static>> {
        let text = match (value, self) {
            (ValueRef::Null, _) => None,
            (ValueRef::Blob(bytes), _) => {
                Number::unpack(bytes).map(|it| stored(&it)).transpose()?
            }
            (_, Ending::Value) => None,
            (ValueRef::Integer(number), Ending::Comparable) => Some(format!(" {number}")),
            (ValueRef::Text([b' ', ..]), Ending::Comparable) => None,
            (ValueRef::Integer(number), _) => Some(number.to_string()),
            (ValueRef::Real(number), Ending::Strict) => of_real(number),
            (ValueRef::Real(number), _) => TextType::Decimal.stored(&number.to_string()),
            (ValueRef::Text(text), _) => TextType::Decimal.stored(&String::from_utf8_lossy(text)),
        };
        match text {
            Some(text) => Ok(text.into()),
            None if self == Ending::Strict && value != ValueRef::Null => Err(no_decimal(value)),
            None => Ok(ToSqlOutput::Arg(0)),
        }
    }
}

/// What SQL would have made of an operand. A result is of the later kind of its operands.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Kind {
    Integer,
    Decimal,
    Real,
}

type Operand = (Number, Kind);
type Unary = fn(Number) -> Number;
type Binary = fn(Number, Number) -> Option<Number>;
type OnReals = fn(f64, f64) -> f64;

/// By the names of SQLite's functions, and by words for its operators.
const UNARY: &[(&str, Unary)] = &[
    ("abs", Number::absolute),
    ("negate", Number::negated),
    ("round", |it| it.rounded(0).expect("no places are within the limit")),
    ("floor", Number::floor),
    ("ceil", Number::ceiling),
    ("ceiling", Number::ceiling),
    ("trunc", |it| it.truncated()),
];
const BINARY: &[(&str, Binary, Option<OnReals>)] = &[
    ("add", Number::plus, Some(|a, b| a + b)),
    ("subtract", |a, b| a.plus(b.negated()), Some(|a, b| a - b)),
    ("multiply", Number::times, Some(|a, b| a * b)),
    ("divide", Number::over, Some(|a, b| a / b)),
    ("remainder", Number::remainder, None),
    ("mod", Number::remainder, None),
    ("round", |a, b| a.rounded(b.to_integer()?), None),
];
const SUMS: &[(&str, Total)] =
    &[("sum", Total::Sum), ("total", Total::OrZero), ("avg", Total::Mean)];

/// SQLite's functions of these names make a real of an integer.
pub(crate) fn makes_fraction(name: &str) -> bool {
    matches!(name, "round" | "mod" | "total" | "avg")
}

/// True if SQLite's function of this name has an exact form.
pub(crate) fn has_function(name: &str) -> bool {
    matches!(name, "abs" | "floor" | "ceil" | "ceiling" | "trunc" | "sum") || makes_fraction(name)
}

/// The name of the exact form of a function or operator.
pub(crate) fn function(name: &str, mode: Mode) -> String {
    format!("quorate_{}_{name}", if mode == Mode::Strict { "decimal" } else { "number" })
}

/// The decimal that a real was written as. None if it has so many digits that it was rounded.
pub(crate) fn of_real(number: f64) -> Option<String> {
    let text = number.to_string();
    let digits = text.trim_matches(['-', '0', '.']).bytes().filter(u8::is_ascii_digit);
    TextType::Decimal.stored(&text).filter(|_| digits.count() <= REAL_DIGITS)
}

pub(crate) fn add(connection: &Connection, flags: FunctionFlags) -> Result<()> {
    connection.create_collation(COLLATION, compare_decimals)?;
    for ending in [Ending::Strict, Ending::Lenient, Ending::Comparable, Ending::Value] {
        let apply = move |call: &Context<'_>| ending.apply(call.get_raw(0));
        connection.create_scalar_function(ending.function(), 1, flags, apply)?;
    }
    for mode in [Mode::Strict, Mode::Lenient] {
        let named = |name| function(name, mode);
        for &(name, apply) in UNARY {
            connection.create_scalar_function(&*named(name), 1, flags, move |call| {
                let Some((number, kind)) = operand(call, 0, mode)? else { return Ok(Value::Null) };
                result(Some(apply(number)), kind.max(least_kind(name)))
            })?;
        }
        for operation in BINARY {
            let apply = move |call: &Context<'_>| binary(call, operation, mode);
            connection.create_scalar_function(&*named(operation.0), 2, flags, apply)?;
        }
        for &(name, total) in SUMS {
            connection.create_window_function(&*named(name), 1, flags, Sum { total, mode })?;
        }
    }
    Ok(())
}

fn least_kind(name: &str) -> Kind {
    if makes_fraction(name) { Kind::Decimal } else { Kind::Integer }
}

fn binary(
    call: &Context<'_>,
    &(name, apply, on_reals): &(&str, Binary, Option<OnReals>),
    mode: Mode,
) -> Result<Value> {
    let Some((a, b)) = operand(call, 0, mode)?.zip(operand(call, 1, mode)?) else {
        return Ok(Value::Null);
    };
    // As in SQLite, a division by zero gives NULL.
    if b.0.is_zero() && matches!(name, "divide" | "remainder" | "mod") {
        return Ok(Value::Null);
    }
    match (a.1.max(b.1), on_reals) {
        (Kind::Real, Some(apply)) => Ok(Value::Real(apply(to_real(&a.0)?, to_real(&b.0)?))),
        (kind, _) => result(apply(a.0, b.0), kind.max(least_kind(name))),
    }
}

fn refusal(text: impl Into<String>) -> Error {
    Error::UserFunctionError(text.into().into())
}

fn no_decimal(value: ValueRef<'_>) -> Error {
    refusal(match value {
        ValueRef::Text(text) if Number::parse(text).is_some() => TOO_LONG.to_owned(),
        ValueRef::Text(text) => {
            let text = String::from_utf8_lossy(text);
            format!("{} is not a decimal", crate::convert::describe(&(&*text).into()))
        }
        ValueRef::Real(_) => INEXACT.to_owned(),
        _ => "a blob is not a decimal".to_owned(),
    })
}

fn stored(number: &Number) -> Result<String> {
    let text = number.to_text().and_then(|text| TextType::Decimal.stored(&text));
    text.ok_or_else(|| refusal(TOO_LONG))
}

fn to_real(number: &Number) -> Result<f64> {
    number.to_text().and_then(|text| text.parse().ok()).ok_or_else(|| refusal(TOO_LONG))
}

/// Reads any spelling of a number.
fn parse(text: &[u8]) -> Option<Number> {
    let respelled = || TextType::Decimal.stored(str::from_utf8(text).ok()?);
    Number::parse(text).or_else(|| Number::parse(respelled()?.as_bytes()))
}

fn operand(call: &Context<'_>, at: usize, mode: Mode) -> Result<Option<Operand>> {
    let value = call.get_raw(at);
    let exact = match value {
        ValueRef::Null => return Ok(None),
        _ if mode == Mode::Lenient => return Ok(Some(lenient_operand(value))),
        ValueRef::Integer(number) => Some(Number::whole(number)),
        ValueRef::Real(_) => None,
        ValueRef::Text(text) => parse(text),
        ValueRef::Blob(bytes) => Number::unpack(bytes),
    };
    exact.map(|number| Some((number, Kind::Decimal))).ok_or_else(|| no_decimal(value))
}

fn lenient_operand(value: ValueRef<'_>) -> Operand {
    /// No double has more digits before its point, so this stands for infinity.
    const BEYOND_DOUBLES: &str = "1e400";
    /// SQLite reads as much of a text as is a number. No double needs more than this.
    const PREFIX_BYTES_MAX: usize = 32;
    let text = match value {
        ValueRef::Null => &[][..],
        ValueRef::Integer(number) => return (Number::whole(number), Kind::Integer),
        ValueRef::Real(real) => {
            let text = real.to_string().replace("inf", BEYOND_DOUBLES);
            let number = parse(text.as_bytes()).expect("SQLite has no NaN");
            return (number, if of_real(real).is_some() { Kind::Decimal } else { Kind::Real });
        }
        ValueRef::Text(text) => match parse(text).filter(|_| !text.starts_with(b" ")) {
            Some(number) => return (number, Kind::Decimal),
            None => text,
        },
        ValueRef::Blob(bytes) => match Number::unpack(bytes) {
            Some(number) => return (number, Kind::Decimal),
            None => bytes,
        },
    };
    let mut prefixes = (1..=text.len().min(PREFIX_BYTES_MAX)).rev().map(|length| &text[..length]);
    let Some((number, prefix)) = prefixes.find_map(|it| Some((parse(it)?, it))) else {
        return (Number::whole(0), Kind::Integer);
    };
    let is_whole = !prefix.iter().any(|byte| b".eE".contains(byte));
    (number, if is_whole { Kind::Integer } else { Kind::Decimal })
}

fn result(number: Option<Number>, kind: Kind) -> Result<Value> {
    let number = number.ok_or_else(|| refusal(TOO_LONG))?;
    Ok(match (kind, (kind == Kind::Integer).then(|| number.to_integer()).flatten()) {
        (_, Some(whole)) => Value::Integer(whole),
        (Kind::Real, _) => Value::Real(to_real(&number)?),
        _ if number.is_plain() => Value::Text(number.to_text().ok_or_else(|| refusal(TOO_LONG))?),
        _ => Value::Blob(number.pack()),
    })
}

#[derive(Clone, Copy)]
enum Total {
    Sum,
    /// Zero in place of NULL.
    OrZero,
    Mean,
}

#[derive(Clone, Copy)]
struct Sum {
    total: Total,
    mode: Mode,
}

#[derive(Clone)]
struct Summed {
    sum: Number,
    kind: Kind,
    terms: i64,
}

impl Sum {
    fn count(self, call: &Context<'_>, summed: &mut Summed, sign: i64) -> Result<()> {
        let Some((term, kind)) = operand(call, 0, self.mode)? else { return Ok(()) };
        let sum = std::mem::replace(&mut summed.sum, Number::whole(0));
        let sum = sum.plus(if sign < 0 { term.negated() } else { term });
        summed.sum = sum.ok_or_else(|| refusal(TOO_LONG))?;
        summed.kind = summed.kind.max(kind);
        summed.terms += sign;
        Ok(())
    }

    fn result(self, summed: Option<Summed>) -> Result<Value> {
        match (self.total, summed.filter(|it| it.terms > 0)) {
            (Total::OrZero, None) => result(Some(Number::whole(0)), Kind::Decimal),
            (_, None) => Ok(Value::Null),
            (Total::Sum, Some(it)) => result(Some(it.sum), it.kind),
            (Total::OrZero, Some(it)) => result(Some(it.sum), it.kind.max(Kind::Decimal)),
            (Total::Mean, Some(it)) => {
                result(it.sum.over(Number::whole(it.terms)), it.kind.max(Kind::Decimal))
            }
        }
    }
}

impl Aggregate<Summed, Value> for Sum {
    fn init(&self, _: &mut Context<'_>) -> Result<Summed> {
        Ok(Summed { sum: Number::whole(0), kind: Kind::Integer, terms: 0 })
    }

    fn step(&self, call: &mut Context<'_>, summed: &mut Summed) -> Result<()> {
        self.count(call, summed, 1)
    }

    fn finalize(&self, _: &mut Context<'_>, summed: Option<Summed>) -> Result<Value> {
        self.result(summed)
    }
}

impl WindowAggregate<Summed, Value> for Sum {
    fn value(&self, summed: Option<&mut Summed>) -> Result<Value> {
        self.result(summed.cloned())
    }

    fn inverse(&self, call: &mut Context<'_>, summed: &mut Summed) -> Result<()> {
        self.count(call, summed, -1)
    }
}
