//! One byte form for each small type, shared by frames, log entries and files.
//!
//! A type implements [`Wire`] once. [`wire_struct!`] and [`wire_enum!`] derive both directions from
//! one table, so that an encoder and its decoder cannot disagree. These bytes are released formats:
//! a table may get new rows, but a tag or the order of fields must never change.

use std::sync::Arc;

use quorate_consensus::{EntryIndex, Identity, Incarnation, NodeId, Term};
use quorate_engine::{Index, TransactionId};
use quorate_schema::bytes::{Malformed, Reader, Writer};

use crate::epoch::Epoch;

/// A value with a byte form.
pub(crate) trait Wire: Sized {
    /// Appends the value's bytes.
    fn encode(&self, to: &mut impl Sink);

    /// Reads one value. The bytes are not trusted: bad input is an error, never a panic.
    fn decode(reader: &mut Reader<'_>) -> Result<Self, Malformed>;
}

/// The destination of encoded bytes: a plain [`Writer`], or a frame that shares large payloads.
pub(crate) trait Sink {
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
/// `field: check` decodes the field with the function `check` instead of [`Wire::decode`], to
/// enforce a limit, for example.
macro_rules! wire_struct {
    ($name:ty { $($field:ident $(: $check:path)?),+ $(,)? }) => {
        impl $crate::codec::Wire for $name {
            fn encode(&self, to: &mut impl $crate::codec::Sink) {
                $($crate::codec::Wire::encode(&self.$field, to);)+
            }

            fn decode(
                reader: &mut ::quorate_schema::bytes::Reader<'_>,
            ) -> Result<Self, ::quorate_schema::bytes::Malformed> {
                Ok(Self { $($field: $crate::codec::decode_field!(reader, $field $($check)?)),+ })
            }
        }
    };
}

/// Implements [`Wire`] for an enum: a tag of one byte, then the variant's fields in the order
/// listed. The literal is the error for an unknown tag; `field: check` is as in [`wire_struct!`].
///
/// A missing variant or a repeated tag does not compile.
macro_rules! wire_enum {
    ($name:ty, $unknown:literal, {
        $($tag:literal => $variant:ident
            $(($($item:ident $(: $item_check:path)?),+))?
            $({ $($field:ident $(: $check:path)?),+ })?
        ),+ $(,)?
    }) => {
        impl $crate::codec::Wire for $name {
            fn encode(&self, to: &mut impl $crate::codec::Sink) {
                match self {
                    $(Self::$variant $(($($item),+))? $({ $($field),+ })? => {
                        $crate::codec::Sink::writer(to).u8($tag);
                        $($($crate::codec::Wire::encode($item, to);)+)?
                        $($($crate::codec::Wire::encode($field, to);)+)?
                    })+
                }
            }

            #[deny(unreachable_patterns)]
            fn decode(
                reader: &mut ::quorate_schema::bytes::Reader<'_>,
            ) -> Result<Self, ::quorate_schema::bytes::Malformed> {
                Ok(match reader.u8()? {
                    $($tag => Self::$variant
                        $(($($crate::codec::decode_field!(reader, $item $($item_check)?)),+))?
                        $({ $($field: $crate::codec::decode_field!(reader, $field $($check)?)),+ })?,
                    )+
                    _ => return Err(reader.malformed($unknown)),
                })
            }
        }
    };
}

/// Decodes one field of a table, with its own function if the table names one.
macro_rules! decode_field {
    ($reader:ident, $field:ident) => {
        $crate::codec::Wire::decode($reader)?
    };
    ($reader:ident, $field:ident $check:path) => {
        $check($reader)?
    };
}

pub(crate) use {decode_field, wire_enum, wire_struct};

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

numbers!(u8, u16, u32, u64, u128);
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
            _ => Err(reader.malformed("neither yes nor no")),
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
        assert_eq!(error(&[3, 5, 2]), Err("neither yes nor no"));
    }
}
