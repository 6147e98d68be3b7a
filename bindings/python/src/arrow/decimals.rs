//! Columns of `decimal` values: from their text to Arrow's decimals, never through a double.
//!
//! Arrow has one scale for a whole column, so a column gets the most decimal places of its values.
//! If it then needs more digits than the reader's widest type has, it stays text, with a warning.

use std::borrow::Cow;
use std::str::FromStr;
use std::sync::Arc;

use arrow_array::builder::PrimitiveBuilder;
use arrow_array::cast::AsArray;
use arrow_array::types::{Decimal128Type, Decimal256Type, DecimalType};
use arrow_array::{Array, ArrayRef};
use arrow_schema::DataType;
use pyo3::prelude::*;
use quorate::schema::TextType;

use super::FITS;

/// The digits of `Decimal128`, which every reader has. Polars panics on a wider type.
pub(super) const NARROW_DIGITS: usize = Decimal128Type::MAX_PRECISION as usize;

/// The digits of `Decimal256`, which is Arrow's widest type.
pub(super) const WIDE_DIGITS: usize = Decimal256Type::MAX_PRECISION as usize;

/// Converts the pieces of one column from `LargeUtf8` to one decimal type, and returns their type.
///
/// # Errors
/// The warning, if the program's filter makes an exception of it.
pub(super) fn convert(
    py: Python<'_>,
    name: &str,
    pieces: &mut [ArrayRef],
    digits_max: usize,
) -> PyResult<DataType> {
    let cause = match py.detach(|| digits(pieces)) {
        Some((whole, scale)) if whole + scale <= NARROW_DIGITS => {
            return Ok(py.detach(|| replace::<Decimal128Type>(pieces, scale)));
        }
        Some((whole, scale)) if whole + scale <= digits_max => {
            return Ok(py.detach(|| replace::<Decimal256Type>(pieces, scale)));
        }
        Some((whole, scale)) => format!(
            "its decimals need {} digits, and only {digits_max} fit. Select it with round(), or \
             with CAST AS TEXT",
            whole + scale
        ),
        None => "it has a value that is no finite decimal. Select it with CAST".to_owned(),
    };
    let warning = format!("the column {name:?} is text in this data frame: {cause}");
    py.import("quorate._parameters")?.call_method1("warn", (warning,))?;
    Ok(DataType::LargeUtf8)
}

/// The most digits before the point and behind it; none if a text is no decimal.
fn digits(pieces: &[ArrayRef]) -> Option<(usize, usize)> {
    let mut texts = pieces.iter().flat_map(|piece| piece.as_string::<i64>()).flatten();
    texts.try_fold((0, 0), |(before, behind), text| {
        let text = without_exponent(text)?;
        let (whole, fraction) = halves(&text);
        Some((whole.trim_start_matches(['-', '0']).len().max(before), fraction.len().max(behind)))
    })
}

/// Every value must fit `T` at this scale.
fn replace<T: DecimalType<Native: FromStr>>(pieces: &mut [ArrayRef], scale: usize) -> DataType {
    let (ty, mut scaled) = (T::TYPE_CONSTRUCTOR(T::MAX_PRECISION, scale as i8), String::new());
    for piece in pieces {
        let mut all = PrimitiveBuilder::<T>::with_capacity(piece.len()).with_data_type(ty.clone());
        for text in piece.as_string::<i64>() {
            all.append_option(text.map(|text| {
                let text = without_exponent(text).expect(FITS);
                let (whole, fraction) = halves(&text);
                scaled.clear();
                scaled.extend([whole, fraction]);
                scaled.extend(std::iter::repeat_n('0', scale - fraction.len()));
                scaled.parse().ok().expect(FITS)
            }));
        }
        *piece = Arc::new(all.finish());
    }
    ty
}

/// A field has this spelling already, but an expression of SQL may give any text.
fn without_exponent(text: &str) -> Option<Cow<'_, str>> {
    let (whole, fraction) = halves(text.strip_prefix('-').unwrap_or(text));
    if !whole.is_empty() && whole.bytes().chain(fraction.bytes()).all(|it| it.is_ascii_digit()) {
        return Some(text.into());
    }
    TextType::Decimal.stored(text).map(Cow::Owned)
}

fn halves(text: &str) -> (&str, &str) {
    text.split_once('.').unwrap_or((text, ""))
}
