//! One byte form for each small type, shared by frames, log entries and files.
//!
//! A type implements [`Wire`] once. `wire_struct!` and `wire_enum!` derive both directions from
//! one table, so that an encoder and its decoder cannot disagree. These bytes are released formats:
//! a table may get new rows, but a tag or the order of fields must never change.

use std::sync::Arc;

use quorate_consensus::{EntryIndex, Identity, Incarnation, NodeId, Term};
use quorate_engine::{Index, TransactionId};
use quorate_schema::bytes::{Malformed, Reader, Writer};

use crate::epoch::Epoch;

/// A value with a byte form.
pub trait Wire: Sized {
    /// Appends the value's bytes.
    fn encode(&self, to: &mut impl Sink);

    /// Reads one value. The bytes are not trusted: bad input is an error, never a panic.
    fn decode(reader: &mut Reader<'_>) -> Result<Self, Malformed>;
}

/// The destination of encoded bytes: a plain [`Writer`], or a frame that shares large payloads.
pub trait Sink {
    /// The writer for the next bytes.
    fn writer(&mut self) -> &mut Writer;

    /// Appends a length and `bytes`. A sink may keep a reference instead of a copy.
    fn shared(&mut self, bytes: &Arc<[u8]>) {
        self.writer().bytes(bytes);
    }
}

impl Sink for Writer {
    fn writer(&mut self) -> &mut Writer {
        self
    }
}

/// Implements [`Wire`] for a struct: its fields, in the order listed.
///
/// A field that does not simply use [`Wire`] names its functions. `field: check` decodes with
/// `check(reader)`, to enforce a limit, for example. `field: (write, read)` also encodes with
/// `write(&field, writer)`.
macro_rules! wire_struct {
    ($name:ty { $($field:ident $(: $own:tt)?),+ $(,)? }) => {
        impl $crate::codec::Wire for $name {
            fn encode(&self, to: &mut impl $crate::codec::Sink) {
                $($crate::codec::encode_field!(to, &self.$field $(, $own)?);)+
            }

            fn decode(
                reader: &mut ::quorate_schema::bytes::Reader<'_>,
            ) -> Result<Self, ::quorate_schema::bytes::Malformed> {
                Ok(Self { $($field: $crate::codec::decode_field!(reader $(, $own)?)),+ })
            }
        }
    };
}

/// Implements [`Wire`] for an enum: a tag of one byte, then the variant's fields in the order
/// listed. The literal is the error for an unknown tag. Fields are listed as in [`wire_struct!`].
///
/// A missing variant or a repeated tag does not compile.
macro_rules! wire_enum {
    ($name:ty, $unknown:literal, {
        $($tag:literal => $variant:ident
            $(($($item:ident $(: $item_own:tt)?),+))?
            $({ $($field:ident $(: $own:tt)?),+ })?
        ),+ $(,)?
    }) => {
        $crate::codec::wire_cases!($name, $unknown, {
            $($tag ($($($item $(: $item_own)?),+)? $($($field $(: $own)?),+)?)
                => [Self::$variant $(($($item),+))? $({ $($field),+ })?],)+
        });
    };
}

/// The general form of [`wire_enum!`], for tags that do not match variants one to one.
///
/// A row has a tag, the fields in their order on the wire, and in brackets the value, which serves
/// both as a pattern and as an expression. Rows after `else` map values that have no tag of their
/// own to values that have one.
macro_rules! wire_cases {
    ($name:ty, $unknown:literal, {
        $($tag:literal ($($field:ident $(: $own:tt)?),*) => [$($value:tt)+]),+ $(,)?
    } $(else { $($other:pat => $instead:expr),+ $(,)? })?) => {
        impl $crate::codec::Wire for $name {
            fn encode(&self, to: &mut impl $crate::codec::Sink) {
                match self {
                    $($($value)+ => {
                        $crate::codec::Sink::writer(to).u8($tag);
                        $($crate::codec::encode_field!(to, $field $(, $own)?);)*
                    })+
                    $($($other => $crate::codec::Wire::encode(&$instead, to),)+)?
                }
            }

            #[deny(unreachable_patterns)]
            fn decode(
                reader: &mut ::quorate_schema::bytes::Reader<'_>,
            ) -> Result<Self, ::quorate_schema::bytes::Malformed> {
                match reader.u8()? {
                    $($tag => {
                        $(let $field = $crate::codec::decode_field!(reader $(, $own)?);)*
                        Ok($($value)+)
                    })+
                    _ => Err(reader.malformed($unknown)),
                }
            }
        }
    };
}

/// Encodes one field of a table.
macro_rules! encode_field {
    ($to:ident, $value:expr $(, $check:ident)?) => {
        $crate::codec::Wire::encode($value, $to)
    };
    ($to:ident, $value:expr, ($write:path, $read:path)) => {
        $write($value, $crate::codec::Sink::writer($to))
    };
}

/// Decodes one field of a table.
macro_rules! decode_field {
    ($reader:ident) => {
        $crate::codec::Wire::decode($reader)?
    };
    ($reader:ident, $check:ident) => {
        $check($reader)?
    };
    ($reader:ident, ($write:path, $read:path)) => {
        $read($reader)?
    };
}

pub(crate) use {decode_field, encode_field, wire_cases, wire_enum, wire_struct};

/// Little-endian numbers. The methods of [`Writer`] and [`Reader`] are named after the types.
macro_rules! numbers {
    ($($number:ident),+) => {$(
        impl Wire for $number {
            fn encode(&self, to: &mut impl Sink) {
                to.writer().$number(*self);
            }

            fn decode(reader: &mut Reader<'_>) -> Result<Self, Malformed> {
                reader.$number()
            }
        }
    )+};
}

/// Types that wrap one number, and have the bytes of that number.
macro_rules! newtypes {
    ($($name:ident),+) => {$(
        impl Wire for $name {
            fn encode(&self, to: &mut impl Sink) {
                self.0.encode(to);
            }

            fn decode(reader: &mut Reader<'_>) -> Result<Self, Malformed> {
                Wire::decode(reader).map(Self)
            }
        }
    )+};
}

numbers!(u8, u16, u32, u64, u128, i64);
newtypes!(NodeId, Incarnation, Term, EntryIndex, Index);
wire_struct!(Epoch { counter, bits });
wire_struct!(Identity { node, incarnation });
wire_struct!(TransactionId { origin, sequence });

impl Wire for bool {
    fn encode(&self, to: &mut impl Sink) {
        u8::from(*self).encode(to);
    }

    fn decode(reader: &mut Reader<'_>) -> Result<Self, Malformed> {
        match reader.u8()? {
            0 => Ok(false),
            1 => Ok(true),
            _ => Err(reader.malformed("invalid boolean")),
        }
    }
}

/// Any UTF-8. Text that has a limit, or is shown to people, needs a decoder of its own.
impl Wire for String {
    fn encode(&self, to: &mut impl Sink) {
        to.writer().str(self);
    }

    fn decode(reader: &mut Reader<'_>) -> Result<Self, Malformed> {
        reader.str().map(str::to_owned)
    }
}

impl Wire for Arc<[u8]> {
    fn encode(&self, to: &mut impl Sink) {
        to.shared(self);
    }

    fn decode(reader: &mut Reader<'_>) -> Result<Self, Malformed> {
        reader.bytes().map(Arc::from)
    }
}

/// A flag, then the value if there is one.
impl<T: Wire> Wire for Option<T> {
    fn encode(&self, to: &mut impl Sink) {
        self.is_some().encode(to);
        if let Some(value) = self {
            value.encode(to);
        }
    }

    fn decode(reader: &mut Reader<'_>) -> Result<Self, Malformed> {
        decode_option(reader, T::decode)
    }
}

/// Reads an `Option` whose value is decoded by `some`.
pub(crate) fn decode_option<'a, T>(
    reader: &mut Reader<'a>,
    some: impl FnOnce(&mut Reader<'a>) -> Result<T, Malformed>,
) -> Result<Option<T>, Malformed> {
    bool::decode(reader)?.then(|| some(reader)).transpose()
}

impl<A: Wire, B: Wire> Wire for (A, B) {
    fn encode(&self, to: &mut impl Sink) {
        self.0.encode(to);
        self.1.encode(to);
    }

    fn decode(reader: &mut Reader<'_>) -> Result<Self, Malformed> {
        Ok((A::decode(reader)?, B::decode(reader)?))
    }
}

/// A count of four bytes, then the items. Only the input's length limits the count; a list with a
/// limit of its own is decoded by `decode_list`.
impl<T: Wire> Wire for Vec<T> {
    fn encode(&self, to: &mut impl Sink) {
        u32::try_from(self.len()).unwrap_or(u32::MAX).encode(to);
        self.iter().for_each(|item| item.encode(to));
    }

    fn decode(reader: &mut Reader<'_>) -> Result<Self, Malformed> {
        (0..reader.count(1)?).map(|_| T::decode(reader)).collect()
    }
}

/// Reads a list of at most `max` items; `too_many` is the error for a longer list. The vector grows
/// as items are decoded, so a false count allocates nothing.
pub(crate) fn decode_list<'a, T>(
    reader: &mut Reader<'a>,
    max: usize,
    too_many: &'static str,
    mut item: impl FnMut(&mut Reader<'a>) -> Result<T, Malformed>,
) -> Result<Vec<T>, Malformed> {
    let count = reader.count(1)?;
    if count > max {
        return Err(reader.malformed(too_many));
    }
    (0..count).map(|_| item(reader)).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[derive(Debug, PartialEq)]
    enum Shape {
        Unit,
        Tuple(u8, Option<u16>),
        Named { first: bool, second: u8 },
    }

    wire_enum!(Shape, "no such shape", {
        1 => Unit,
        7 => Tuple(small: below_ten, maybe),
        3 => Named { second: below_ten, first },
    });

    fn below_ten(reader: &mut Reader<'_>) -> Result<u8, Malformed> {
        Some(reader.u8()?).filter(|number| *number < 10).ok_or(reader.malformed("too large"))
    }

    #[track_caller]
    fn assert_bytes<T: Wire + PartialEq + std::fmt::Debug>(value: T, bytes: &[u8]) {
        let mut writer = Writer::new();
        value.encode(&mut writer);
        assert_eq!(writer.as_slice(), bytes);
        assert_eq!(T::decode(&mut Reader::new(bytes)), Ok(value));
        for length in 0..bytes.len() {
            assert!(T::decode(&mut Reader::new(&bytes[..length])).is_err(), "cut at {length}");
        }
    }

    #[test]
    fn small_types_keep_their_released_bytes() {
        let (one, two) = (1u64.to_le_bytes(), 2u64.to_le_bytes());
        let three = 3u128.to_le_bytes();
        assert_bytes(Epoch { counter: 1, bits: 2 }, &[one, two].concat());
        assert_bytes(Identity::new(4, 3), &[&[4, 0, 0, 0], &three[..]].concat());
        assert_bytes(TransactionId { origin: 3, sequence: 2 }, &[&three[..], &two].concat());
        assert_bytes("ab".to_owned(), b"\x02\0\0\0ab");
        assert_bytes(Arc::<[u8]>::from([9]), &[1, 0, 0, 0, 9]);
        assert_bytes(vec![(8u8, true), (9, false)], &[2, 0, 0, 0, 8, 1, 9, 0]);
    }

    #[test]
    fn a_table_sets_the_tags_the_order_of_fields_and_their_checks() {
        assert_bytes(Shape::Unit, &[1]);
        assert_bytes(Shape::Tuple(9, None), &[7, 9, 0]);
        assert_bytes(Shape::Tuple(9, Some(0x0102)), &[7, 9, 1, 2, 1]);
        assert_bytes(Shape::Named { first: true, second: 5 }, &[3, 5, 1]);
        let error = |bytes| Shape::decode(&mut Reader::new(bytes)).map_err(|error| error.what);
        assert_eq!(error(&[2]), Err("no such shape"));
        assert_eq!(error(&[7, 10, 0]), Err("too large"));
        assert_eq!(error(&[3, 10, 0]), Err("too large"));
        assert_eq!(error(&[3, 5, 2]), Err("invalid boolean"));
    }
}
