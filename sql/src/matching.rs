//! The meaning of `column MATCH value`. An index finds the rows that pass here, only faster.

use quorate::schema::{Type, fold_case};
use quorate::{Record, Value};

use crate::convert::{convert, integer, misfit};
use crate::tables::keys::read;
use crate::tables::matcher::{Matcher, Read};
use crate::tables::{Table, item_type};
use crate::{Error, ErrorKind, SqlValue, addresses};

/// A blob that begins with one of these is text under `COLLATE BINARY` or `COLLATE CASEFOLD`.
pub(crate) const EXACT_MARK: &[u8] = b"\xFF=";
pub(crate) const FOLDED_MARK: &[u8] = b"\xFF~";

/// The right side of a `MATCH`, in the terms of its column.
pub(crate) struct Sought {
    column: usize,
    pub(crate) matcher: Matcher,
    pub(crate) value: Value,
    /// Of an address: its width, and the most bits that a prefix may have.
    pub(crate) bits: Option<(u32, u32)>,
}

pub(crate) fn unfit() -> Error {
    let message = "unable to use function MATCH in the requested context: its left side must be a \
                   vector, or a column with a prefix index";
    Error::new(ErrorKind::Value, message)
}

/// The operator, where no plan has taken it.
pub(crate) fn evaluate(
    table: &Table,
    (column, bits): Read,
    left: &SqlValue<'_>,
    right: &SqlValue<'_>,
) -> Result<bool, Error> {
    let Some(sought) = Sought::new(table, column, right)? else { return Ok(false) };
    let own = convert(&table.dictionary, &table.columns[column].ty, left).map_err(|_| unfit())?;
    Ok(sought.length(&own, bits).is_some())
}

pub(crate) fn bits_of(value: &SqlValue<'_>) -> Option<u32> {
    let SqlValue::Integer(bits) = value else { return None };
    u32::try_from(*bits).ok()
}

impl Sought {
    /// None if no row can match.
    pub(crate) fn new(
        table: &Table,
        column: usize,
        given: &SqlValue<'_>,
    ) -> Result<Option<Sought>, Error> {
        let (dictionary, known) = (&table.dictionary, &table.columns[column]);
        let wrong = |why: String| misfit(&format!("MATCH on {}.{}", table.name, known.name), &why);
        let matcher = known.matcher.ok_or_else(unfit)?;
        let collated = collated(&known.ty, given);
        let (matcher, given) = collated
            .as_ref()
            .map_or((matcher, given), |(is_folded, text)| (matcher.folding(*is_folded), text));
        let found = match matcher {
            _ if *given == SqlValue::Null => None,
            Matcher::Element { .. } => {
                let value = item_type(&known.ty).and_then(|ty| convert(dictionary, ty, given).ok());
                value.map(|value| (value, None))
            }
            Matcher::Start { .. } => {
                Some((convert(dictionary, &known.ty, given).map_err(wrong)?, None))
            }
            Matcher::Address { .. } => {
                address(&known.ty, given).map_err(wrong)?.map(|(value, bits)| (value, Some(bits)))
            }
        };
        Ok(found.map(|(value, bits)| Sought { column, matcher, value, bits }))
    }

    /// The length of the row's prefix, or 0 for an element. None if the row does not match.
    pub(crate) fn length_in(&self, table: &Table, record: &Record<'_>) -> Option<usize> {
        let bits = match self.matcher {
            Matcher::Address { bits } => bits_of(&read(&table.columns[bits], record)),
            _ => None,
        };
        let column = &table.columns[self.column];
        self.length(&column.inside(&record.view().value(column.path[0])), bits)
    }

    fn length(&self, own: &Value, bits: Option<u32>) -> Option<usize> {
        fn start<T: PartialEq>(own: &[T], whole: &[T]) -> Option<usize> {
            whole.starts_with(own).then_some(own.len())
        }
        match (self.matcher, own, &self.value) {
            (Matcher::Element { is_folded }, Value::List(items), sought) => {
                let is_it = |item: &Value| match (item, sought) {
                    (Value::Text(a), Value::Text(b)) if is_folded => fold_case(a) == fold_case(b),
                    _ => !item.is_null() && item.key_order(sought).is_eq(),
                };
                items.iter().any(is_it).then_some(0)
            }
            (Matcher::Address { .. }, own, sought) => {
                let ((width, most), bits) = self.bits.zip(bits)?;
                let differing = match (own, sought) {
                    (Value::Unsigned(a), Value::Unsigned(b)) => u128::from(a ^ b),
                    (Value::Bytes(a), Value::Bytes(b)) if a.len() == b.len() => {
                        a.iter().zip(b).fold(0, |all, (a, b)| all << 8 | u128::from(a ^ b))
                    }
                    _ => return None,
                };
                let shared = differing.leading_zeros() - (u128::BITS - width);
                (bits <= shared.min(most)).then_some(bits as usize)
            }
            (Matcher::Start { is_folded: true }, Value::Text(own), Value::Text(whole)) => {
                start(fold_case(own).as_bytes(), fold_case(whole).as_bytes())
            }
            (_, Value::Text(own), Value::Text(whole)) => start(own.as_bytes(), whole.as_bytes()),
            (_, Value::Bytes(own), Value::Bytes(whole)) => start(own, whole),
            (_, Value::List(own), Value::List(whole)) => start(own, whole),
            _ => None,
        }
    }
}

/// The text behind a mark, and whether its case is ignored.
fn collated<'v>(ty: &Type, given: &'v SqlValue<'_>) -> Option<(bool, SqlValue<'v>)> {
    let (Type::Char(_) | Type::String, SqlValue::Blob(bytes)) =
        (item_type(ty).unwrap_or(ty), given)
    else {
        return None;
    };
    let text = bytes.strip_prefix(EXACT_MARK).or(bytes.strip_prefix(FOLDED_MARK))?;
    Some((bytes.starts_with(FOLDED_MARK), str::from_utf8(text).ok()?.into()))
}

/// An address with [`Sought::bits`].
type Address = (Value, (u32, u32));

/// None for an address of a family that the column cannot hold.
fn address(ty: &Type, given: &SqlValue<'_>) -> Result<Option<Address>, String> {
    let (network, number) = match given {
        SqlValue::Text(text) => (addresses::network(text), text.parse().ok()),
        SqlValue::Blob(bytes) if bytes.len() <= 16 => {
            (Some((bytes.to_vec(), 8 * bytes.len() as u32)), None)
        }
        SqlValue::Integer(number) => (None, Some(i128::from(*number))),
        _ => (None, None),
    };
    Ok(match (ty, network, number) {
        (Type::Unsigned(size), _, Some(number)) => {
            integer(ty, number).map(|value| (value, (8 * u32::from(*size), 8 * u32::from(*size))))
        }
        (Type::Unsigned(size), Some((bytes, most)), _) if bytes.len() == usize::from(*size) => {
            let number = bytes.iter().fold(0, |all, byte| all << 8 | u64::from(*byte));
            Some((Value::Unsigned(number), (8 * u32::from(*size), most)))
        }
        (Type::Unsigned(4), Some(_), _) => None,
        (Type::Binary(_), Some((bytes, most)), _) => {
            let width = 8 * bytes.len() as u32;
            Some((Value::Bytes(bytes), (width, most)))
        }
        _ => {
            let form = match ty {
                Type::Unsigned(4) => "an integer or an address, such as '192.0.2.1'",
                Type::Unsigned(_) => "an integer",
                _ => "a blob of at most 16 bytes or an address, such as '2001:db8::1'",
            };
            return Err(format!("accepts {form}, not {}", crate::convert::describe(given)));
        }
    })
}
