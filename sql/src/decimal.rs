//! Exact arithmetic on `decimal` columns, as functions that `typing` puts in place of SQLite's.
//!
//! A decimal is text. Within an expression it is a fraction, so `round(total / 3, 2)` rounds once.
//! [`EXACT`] makes text of the result, and refuses one whose digits do not end.

use quorate::schema::{TextType, compare_decimals};
use rusqlite::functions::{Aggregate, Context, FunctionFlags, WindowAggregate};
use rusqlite::types::{Value, ValueRef};
use rusqlite::{Connection, Error, Result};

/// The collation that compares by value.
pub(crate) const COLLATION: &str = "decimal";

/// The function that gives the stored spelling of any number.
pub(crate) const EXACT: &str = "quorate_decimal";

/// A double keeps any number of so many digits.
const REAL_DIGITS: usize = 15;

/// The decimal that a real was written as. None if it has so many digits that it was rounded.
pub(crate) fn of_real(number: f64) -> Option<String> {
    let text = number.to_string();
    let digits = text.trim_matches(['-', '0', '.']).bytes().filter(u8::is_ascii_digit);
    TextType::Decimal.stored(&text).filter(|_| digits.count() <= REAL_DIGITS)
}

type Unary = fn(Fraction) -> Option<Fraction>;
type Binary = fn(Fraction, Fraction) -> Option<Fraction>;

/// By the names of SQLite's functions, and by words for its operators.
const UNARY: &[(&str, Unary)] = &[
    ("abs", |it| Some(Fraction { above: it.above.checked_abs()?, ..it })),
    ("negate", Fraction::negated),
    ("round", |it| it.rounded(0)),
    ("floor", |it| Some(Fraction::whole(it.above.div_euclid(it.below)))),
    ("ceil", Fraction::ceiling),
    ("ceiling", Fraction::ceiling),
    ("trunc", |it| Some(Fraction::whole(it.above / it.below))),
];
const BINARY: &[(&str, Binary)] = &[
    ("add", Fraction::plus),
    ("subtract", |a, b| a.plus(b.negated()?)),
    ("multiply", Fraction::times),
    ("divide", Fraction::over),
    ("remainder", Fraction::remainder),
    ("mod", Fraction::remainder),
    ("round", |a, b| a.rounded((b.above / b.below).max(0).try_into().ok()?)),
];
const SUMS: &[(&str, Sum)] = &[("sum", Sum::Plain), ("total", Sum::Total), ("avg", Sum::Mean)];

const TOO_LONG: &str = "a decimal would have more than 38 digits in this calculation. Round it \
    earlier, or calculate in the application";
const ENDLESS: &str = "a decimal result has no exact form. Round it, as in round(total / 3, 2)";
const INEXACT: &str = "a decimal cannot be calculated with a REAL, which is not exact. Write \
    `COLLATE decimal` after the REAL, or CAST the decimal AS REAL";

/// The name of the exact form of a function or operator, if it has one.
pub(crate) fn function(name: &str) -> Option<String> {
    let names = UNARY.iter().map(|it| it.0).chain(BINARY.iter().map(|it| it.0));
    names.chain(SUMS.iter().map(|it| it.0)).any(|it| it == name).then(|| format!("{EXACT}_{name}"))
}

pub(crate) fn add(connection: &Connection, flags: FunctionFlags) -> Result<()> {
    let named = |name| function(name).expect("it is listed");
    connection.create_collation(COLLATION, compare_decimals)?;
    connection.create_scalar_function(EXACT, 1, flags, |call| exact(call.get_raw(0)))?;
    for &(name, apply) in UNARY {
        connection.create_scalar_function(&*named(name), 1, flags, move |call| {
            operand(call, 0)?.map(|it| packed(apply(it))).transpose()
        })?;
    }
    for &(name, apply) in BINARY {
        let divides = matches!(name, "divide" | "remainder" | "mod");
        connection.create_scalar_function(&*named(name), 2, flags, move |call| {
            // As in SQLite, a division by zero gives NULL.
            let both =
                operand(call, 0)?.zip(operand(call, 1)?.filter(|it| !divides || it.above != 0));
            both.map(|(a, b)| packed(apply(a, b))).transpose()
        })?;
    }
    SUMS.iter().try_for_each(|(name, sum)| {
        connection.create_window_function(&*named(name), 1, flags, *sum)
    })
}

fn refusal(text: impl Into<String>) -> Error {
    Error::UserFunctionError(text.into().into())
}

fn exact(value: ValueRef<'_>) -> Result<Option<String>> {
    let text = match value {
        ValueRef::Null => return Ok(None),
        ValueRef::Integer(number) => return Ok(Some(number.to_string())),
        ValueRef::Real(number) => of_real(number).ok_or_else(|| refusal(INEXACT))?.into(),
        ValueRef::Text(text) => String::from_utf8_lossy(text),
        ValueRef::Blob(bytes) => match Fraction::unpack(bytes) {
            Some(fraction) => return fraction.to_text().map(Some),
            None => return Err(refusal("a blob is not a decimal")),
        },
    };
    let wrong =
        || refusal(format!("{} is not a decimal", crate::convert::describe(&(&*text).into())));
    TextType::Decimal.stored(&text).map(Some).ok_or_else(wrong)
}

fn operand(call: &Context<'_>, at: usize) -> Result<Option<Fraction>> {
    let value = call.get_raw(at);
    let quick = match value {
        ValueRef::Integer(number) => Some(Fraction::whole(number.into())),
        ValueRef::Real(_) => return Err(refusal(INEXACT)),
        ValueRef::Text(text) => Fraction::parse(text),
        ValueRef::Blob(bytes) => Fraction::unpack(bytes),
        ValueRef::Null => None,
    };
    let slowly = |text: String| Fraction::parse(text.as_bytes()).ok_or_else(|| refusal(TOO_LONG));
    if quick.is_some() { Ok(quick) } else { exact(value)?.map(slowly).transpose() }
}

fn packed(result: Option<Fraction>) -> Result<Value> {
    let Fraction { above, below, places } = result.ok_or_else(|| refusal(TOO_LONG))?;
    Ok(Value::Blob([&above.to_le_bytes()[..], &below.to_le_bytes(), &[places]].concat()))
}

/// Invariant: `below` is positive. A method returns none if a number would overflow.
#[derive(Clone, Copy)]
struct Fraction {
    above: i128,
    below: i128,
    /// It is shown with at least so many decimal places.
    places: u8,
}

impl Fraction {
    fn whole(above: i128) -> Fraction {
        Fraction { above, below: 1, places: 0 }
    }

    /// Reads the stored spelling.
    fn parse(text: &[u8]) -> Option<Fraction> {
        let digits = text.strip_prefix(b"-").unwrap_or(text);
        let point = digits.iter().position(|it| *it == b'.').unwrap_or(digits.len());
        let (whole, fraction) = (&digits[..point], digits.get(point + 1..).unwrap_or_default());
        whole.first()?;
        let size = whole.iter().chain(fraction).try_fold(0_i128, |size, digit| {
            size.checked_mul(10)?.checked_add(char::from(*digit).to_digit(10)?.into())
        })?;
        let (above, places) =
            (if digits.len() < text.len() { -size } else { size }, fraction.len().try_into().ok()?);
        Some(Fraction { above, below: power(places)?, places })
    }

    fn unpack(bytes: &[u8]) -> Option<Fraction> {
        let (above, rest) = bytes.split_first_chunk()?;
        let (below, &[places]) = rest.split_first_chunk()? else { return None };
        let (above, below) = (i128::from_le_bytes(*above), i128::from_le_bytes(*below));
        (below > 0).then_some(Fraction { above, below, places })
    }

    fn negated(self) -> Option<Fraction> {
        Some(Fraction { above: self.above.checked_neg()?, ..self })
    }

    fn ceiling(self) -> Option<Fraction> {
        Fraction::whole(self.above.checked_neg()?.div_euclid(self.below)).negated()
    }

    fn plus(self, other: Fraction) -> Option<Fraction> {
        let places = self.places.max(other.places);
        if self.below == other.below {
            return Some(Fraction { above: self.above.checked_add(other.above)?, places, ..self });
        }
        let below = (self.below / divisor(self.below, other.below)).checked_mul(other.below)?;
        let [a, b] = [self, other].map(|it| it.above.checked_mul(below / it.below));
        Some(Fraction { above: a?.checked_add(b?)?, below, places })
    }

    fn times(self, other: Fraction) -> Option<Fraction> {
        let (a, b) = (divisor(self.above, other.below), divisor(other.above, self.below));
        Some(Fraction {
            above: (self.above / a).checked_mul(other.above / b)?,
            below: (self.below / b).checked_mul(other.below / a)?,
            places: self.places.saturating_add(other.places),
        })
    }

    /// `other` is not zero.
    fn over(self, other: Fraction) -> Option<Fraction> {
        let (above, below) = (other.below * other.above.signum(), other.above.checked_abs()?);
        let quotient = self.times(Fraction { above, below, places: 0 })?;
        Some(Fraction { places: self.places.saturating_sub(other.places), ..quotient })
    }

    fn remainder(self, other: Fraction) -> Option<Fraction> {
        let quotient = self.over(other)?;
        self.plus(other.times(Fraction::whole(quotient.above / quotient.below))?.negated()?)
    }

    /// A half goes away from zero, as in SQLite and PostgreSQL.
    fn rounded(self, places: u8) -> Option<Fraction> {
        let Fraction { above, below, .. } = self.times(Fraction::whole(power(places)?))?;
        let rest = (above % below).abs();
        let above =
            (above / below).checked_add(if rest >= below - rest { above.signum() } else { 0 })?;
        Some(Fraction { above, below: power(places)?, places })
    }

    fn to_text(self) -> Result<String> {
        let common = divisor(self.above, self.below);
        let (above, below) = (self.above / common, self.below / common);
        let mut powers = (self.places..).map_while(|places| Some((places, power(places)?)));
        let Some((places, power)) = powers.find(|(_, power)| power % below == 0) else {
            let mut rest = below >> below.trailing_zeros();
            while rest % 5 == 0 {
                rest /= 5;
            }
            return Err(refusal(if rest == 1 { TOO_LONG } else { ENDLESS }));
        };
        let digits = above.checked_mul(power / below).ok_or_else(|| refusal(TOO_LONG))?;
        Ok(TextType::Decimal.stored(&format!("{digits}e-{places}")).expect("it is a number"))
    }
}

fn power(places: u8) -> Option<i128> {
    10_i128.checked_pow(places.into())
}

/// The greatest common divisor. `positive` keeps it above zero.
fn divisor(any: i128, positive: i128) -> i128 {
    let (mut a, mut b) = (positive, any % positive);
    while b != 0 {
        (a, b) = (b, a % b);
    }
    a.abs()
}

#[derive(Clone, Copy)]
enum Sum {
    Plain,
    /// Zero in place of NULL.
    Total,
    Mean,
}

/// The sum, and the number of its terms.
type Summed = (Fraction, i64);

impl Sum {
    fn count(call: &Context<'_>, (sum, terms): &mut Summed, sign: i64) -> Result<()> {
        let Some(term) = operand(call, 0)? else { return Ok(()) };
        let next = if sign < 0 { term.negated() } else { Some(term) }.and_then(|it| sum.plus(it));
        (*sum, *terms) = (next.ok_or_else(|| refusal(TOO_LONG))?, *terms + sign);
        Ok(())
    }

    fn result(self, summed: Option<Summed>) -> Result<Value> {
        match (self, summed.filter(|(_, terms)| *terms > 0)) {
            (Sum::Total, None) => packed(Some(Fraction::whole(0))),
            (_, None) => Ok(Value::Null),
            (Sum::Mean, Some((sum, terms))) => packed(sum.over(Fraction::whole(terms.into()))),
            (_, Some((sum, _))) => packed(Some(sum)),
        }
    }
}

impl Aggregate<Summed, Value> for Sum {
    fn init(&self, _: &mut Context<'_>) -> Result<Summed> {
        Ok((Fraction::whole(0), 0))
    }

    fn step(&self, call: &mut Context<'_>, summed: &mut Summed) -> Result<()> {
        Sum::count(call, summed, 1)
    }

    fn finalize(&self, _: &mut Context<'_>, summed: Option<Summed>) -> Result<Value> {
        self.result(summed)
    }
}

impl WindowAggregate<Summed, Value> for Sum {
    fn value(&self, summed: Option<&mut Summed>) -> Result<Value> {
        self.result(summed.copied())
    }

    fn inverse(&self, call: &mut Context<'_>, summed: &mut Summed) -> Result<()> {
        Sum::count(call, summed, -1)
    }
}
