//! The math functions and `REGEXP`.
//!
//! SQLite has the former only with a compiler flag, which a crate cannot set for its users.

use std::borrow::Cow;
use std::f64::consts::{LN_2, PI};

use regex_lite::RegexBuilder;
use rusqlite::functions::{Context, FunctionFlags};
use rusqlite::types::{Value, ValueRef};
use rusqlite::{Connection, Error, Result};

use crate::convert::real_number;

/// The length of a pattern, as for `LIKE`, and its size when it is compiled.
const PATTERN_BYTES_MAX: usize = 50_000;
const COMPILED_BYTES_MAX: usize = 256 << 10;
/// Matching takes memory for each group in each state.
const GROUPS_MAX: usize = 100;
/// Far above this, Rust's `acosh` and `asinh` overflow.
const HUGE: f64 = 1e100;

type Unary = fn(f64) -> f64;
type Binary = fn(f64, f64) -> f64;

/// These leave an integer as it is.
const ROUNDING: &[(&str, Unary)] =
    &[("ceil", f64::ceil), ("ceiling", f64::ceil), ("floor", f64::floor), ("trunc", f64::trunc)];
const UNARY: &[(&str, Unary)] = &[
    ("acos", f64::acos),
    ("acosh", |x| if x > HUGE { x.ln() + LN_2 } else { x.acosh() }),
    ("asin", f64::asin),
    ("asinh", |x| if x.abs() > HUGE { (x.abs().ln() + LN_2).copysign(x) } else { x.asinh() }),
    ("atan", f64::atan),
    ("atanh", f64::atanh),
    ("cos", f64::cos),
    ("cosh", f64::cosh),
    ("degrees", f64::to_degrees),
    ("exp", f64::exp),
    ("ln", |x| positive(x).ln()),
    ("log", |x| positive(x).log10()),
    ("log10", |x| positive(x).log10()),
    ("log2", |x| positive(x).log2()),
    ("radians", f64::to_radians),
    ("sin", f64::sin),
    ("sinh", f64::sinh),
    ("sqrt", f64::sqrt),
    ("tan", f64::tan),
    ("tanh", f64::tanh),
];
const BINARY: &[(&str, Binary)] = &[
    ("atan2", f64::atan2),
    ("log", |base, x| if base == 1.0 { f64::NAN } else { positive(x).log(positive(base)) }),
    ("mod", |x, y| x % y),
    ("pow", f64::powf),
    ("power", f64::powf),
];

pub(crate) fn add(connection: &Connection) -> Result<()> {
    let flags = FunctionFlags::SQLITE_UTF8
        | FunctionFlags::SQLITE_DETERMINISTIC
        | FunctionFlags::SQLITE_INNOCUOUS;
    for &(name, round) in ROUNDING {
        connection.create_scalar_function(name, 1, flags, move |call| {
            Ok(integer(call).map_or_else(|| real(call, 0).map(round).into(), Value::Integer))
        })?;
    }
    for &(name, apply) in UNARY {
        connection.create_scalar_function(name, 1, flags, move |it| Ok(real(it, 0).map(apply)))?;
    }
    for &(name, apply) in BINARY {
        connection.create_scalar_function(name, 2, flags, move |call| {
            Ok(real(call, 0).zip(real(call, 1)).map(|(x, y)| apply(x, y)))
        })?;
    }
    crate::addresses::add_functions(connection, flags)?;
    crate::decimal::add(connection, flags)?;
    connection.create_scalar_function("pi", 0, flags, |_| Ok(PI))?;
    connection.create_scalar_function("regexp", 2, flags, regexp)
}

/// SQLite turns NaN into NULL.
fn positive(number: f64) -> f64 {
    if number > 0.0 { number } else { f64::NAN }
}

fn integer(call: &Context<'_>) -> Option<i64> {
    match call.get_raw(0) {
        ValueRef::Integer(number) => Some(number),
        other => other.as_str().ok()?.trim_ascii().parse().ok(),
    }
}

fn real(call: &Context<'_>, at: usize) -> Option<f64> {
    match call.get_raw(at) {
        ValueRef::Integer(number) => Some(number as f64),
        ValueRef::Real(number) => Some(number),
        other => real_number(&other.as_str().ok()?.into()),
    }
}

fn text(value: ValueRef<'_>) -> Option<Cow<'_, str>> {
    match value {
        ValueRef::Null => None,
        ValueRef::Integer(number) => Some(number.to_string().into()),
        ValueRef::Real(number) => Some(format!("{number:?}").into()),
        ValueRef::Text(bytes) | ValueRef::Blob(bytes) => Some(String::from_utf8_lossy(bytes)),
    }
}

fn regexp(call: &Context<'_>) -> Result<Option<bool>> {
    let wrong = |why: &dyn std::fmt::Display| {
        Error::UserFunctionError(format!("REGEXP cannot use its pattern: {why}").into())
    };
    let compile = |pattern: Cow<'_, str>| {
        if pattern.len() > PATTERN_BYTES_MAX {
            return Err(wrong(&format!("it has more than {PATTERN_BYTES_MAX} bytes")));
        }
        match RegexBuilder::new(&pattern).size_limit(COMPILED_BYTES_MAX).build() {
            Ok(regex) if regex.captures_len() > GROUPS_MAX + 1 => {
                Err(wrong(&format!("it has more than {GROUPS_MAX} groups; write them as (?:...)")))
            }
            built => built.map_err(|why| wrong(&why)),
        }
    };
    let regex = call.get_or_create_aux(0, |pattern| text(pattern).map(compile).transpose())?;
    Ok(Option::as_ref(&regex).zip(text(call.get_raw(1))).map(|(regex, text)| regex.is_match(&text)))
}
