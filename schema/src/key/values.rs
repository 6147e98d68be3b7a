//! Keys as a program holds them: numbers, borrowed text and bytes, and tuples of them.
//!
//! A [`Value`] owns its text, so a lookup by a `&str` would copy it only to encode it. A
//! [`KeyPart`] means the same as the `Value` of the same name, and borrows.

use std::borrow::Cow;

use crate::{Reference, Value};

/// The value of one part of a key, borrowed.
#[derive(Clone, Copy, Debug, PartialEq)]
#[non_exhaustive]
pub enum KeyPart<'a> {
    /// [`Value::Null`]
    Null,
    /// [`Value::Boolean`]
    Boolean(bool),
    /// [`Value::Signed`]
    Signed(i64),
    /// [`Value::Unsigned`]
    Unsigned(u64),
    /// [`Value::Float`]
    Float(f32),
    /// [`Value::Double`]
    Double(f64),
    /// [`Value::Text`]
    Text(&'a str),
    /// [`Value::Bytes`]
    Bytes(&'a [u8]),
    /// [`Value::Ref`]
    Ref(&'a Reference),
    /// Any value: dates, times and enum members have no other form.
    Value(&'a Value),
}

impl<'a> KeyPart<'a> {
    /// True for null, in either form.
    pub fn is_null(&self) -> bool {
        matches!(self, KeyPart::Null | KeyPart::Value(Value::Null))
    }

    /// The same as a value. Only text and bytes are copied.
    pub(crate) fn to_value(self) -> Cow<'a, Value> {
        Cow::Owned(match self {
            KeyPart::Null => Value::Null,
            KeyPart::Boolean(value) => value.into(),
            KeyPart::Signed(number) => number.into(),
            KeyPart::Unsigned(number) => number.into(),
            KeyPart::Float(number) => number.into(),
            KeyPart::Double(number) => number.into(),
            KeyPart::Text(text) => text.into(),
            KeyPart::Bytes(bytes) => bytes.into(),
            KeyPart::Ref(reference) => (*reference).into(),
            KeyPart::Value(value) => return Cow::Borrowed(value),
        })
    }
}

/// A Rust value that can be one part of a key: a number, `bool`, text, bytes, a [`Reference`], a
/// [`Value`], or an `Option` of them, where `None` is null.
#[diagnostic::on_unimplemented(
    message = "`{Self}` cannot be a part of a key",
    note = "pass a date, a time or an enum member as a `Value`"
)]
pub trait KeyValue {
    /// The part, without a copy.
    fn key_part(&self) -> KeyPart<'_>;
}

/// The values of all parts of a key: one [`KeyValue`], a tuple of up to eight, or a slice, array or
/// `Vec` of [`Value`]s.
#[diagnostic::on_unimplemented(
    message = "`{Self}` cannot be a key",
    note = "a key is a number, text, bytes or a `Value`, a tuple of them, or a slice of `Value`s"
)]
pub trait KeyValues {
    /// How many parts there are.
    fn key_length(&self) -> usize;

    /// The part at a position below [`KeyValues::key_length`].
    fn key_part_at(&self, position: usize) -> KeyPart<'_>;
}

/// Implements both traits for the types of a key with one part.
macro_rules! single {
    ($([$($generics:tt)*] $($rust:ty),+ => |$value:ident| $part:expr;)+) => {
        $(single!(@each [$($generics)*] $($rust),+ => |$value| $part);)+
    };
    (@each $generics:tt $($rust:ty),+ => |$value:ident| $part:expr) => {
        $(single!(@one $generics $rust => |$value| $part);)+
    };
    (@one [$($generics:tt)*] $rust:ty => |$value:ident| $part:expr) => {
        impl<$($generics)*> KeyValue for $rust {
            #[inline]
            fn key_part(&self) -> KeyPart<'_> {
                let $value = self;
                $part
            }
        }

        impl<$($generics)*> KeyValues for $rust {
            #[inline]
            fn key_length(&self) -> usize {
                1
            }

            #[inline]
            fn key_part_at(&self, _: usize) -> KeyPart<'_> {
                self.key_part()
            }
        }
    };
}

single! {
    [] bool => |value| KeyPart::Boolean(*value);
    [] i8, i16, i32 => |number| KeyPart::Signed(i64::from(*number));
    [] i64 => |number| KeyPart::Signed(*number);
    [] u8, u16, u32 => |number| KeyPart::Unsigned(u64::from(*number));
    [] u64 => |number| KeyPart::Unsigned(*number);
    [] f32 => |number| KeyPart::Float(*number);
    [] f64 => |number| KeyPart::Double(*number);
    [] str, String => |text| KeyPart::Text(text);
    [] [u8], Vec<u8> => |bytes| KeyPart::Bytes(bytes);
    [const N: usize] [u8; N] => |bytes| KeyPart::Bytes(bytes);
    [] Reference => |reference| KeyPart::Ref(reference);
    [T: KeyValue] Option<T> => |value| value.as_ref().map_or(KeyPart::Null, T::key_part);
    [] Value => |value| match value {
        Value::Unsigned(number) => KeyPart::Unsigned(*number),
        Value::Signed(number) => KeyPart::Signed(*number),
        Value::Text(text) => KeyPart::Text(text),
        Value::Bytes(bytes) => KeyPart::Bytes(bytes),
        other => KeyPart::Value(other),
    };
}

impl<T: KeyValue + ?Sized> KeyValue for &T {
    #[inline]
    fn key_part(&self) -> KeyPart<'_> {
        T::key_part(self)
    }
}

impl<T: KeyValues + ?Sized> KeyValues for &T {
    #[inline]
    fn key_length(&self) -> usize {
        T::key_length(self)
    }

    #[inline]
    fn key_part_at(&self, position: usize) -> KeyPart<'_> {
        T::key_part_at(self, position)
    }
}

macro_rules! lists {
    ($([$($generics:tt)*] $rust:ty;)+) => {$(
        impl<$($generics)*> KeyValues for $rust {
            #[inline]
            fn key_length(&self) -> usize {
                self.len()
            }

            #[inline]
            fn key_part_at(&self, position: usize) -> KeyPart<'_> {
                self[position].key_part()
            }
        }
    )+};
}

lists! {
    [] [Value];
    [] Vec<Value>;
    [const N: usize] [Value; N];
}

macro_rules! tuples {
    ($($length:literal: $($name:ident $at:tt),+;)+) => {$(
        impl<$($name: KeyValue),+> KeyValues for ($($name,)+) {
            #[inline]
            fn key_length(&self) -> usize {
                $length
            }

            #[inline]
            fn key_part_at(&self, position: usize) -> KeyPart<'_> {
                match position {
                    $($at => self.$at.key_part(),)+
                    _ => panic!("a key of {} parts has no part {position}", $length),
                }
            }
        }
    )+};
}

tuples! {
    1: A 0;
    2: A 0, B 1;
    3: A 0, B 1, C 2;
    4: A 0, B 1, C 2, D 3;
    5: A 0, B 1, C 2, D 3, E 4;
    6: A 0, B 1, C 2, D 3, E 4, F 5;
    7: A 0, B 1, C 2, D 3, E 4, F 5, G 6;
    8: A 0, B 1, C 2, D 3, E 4, F 5, G 6, H 7;
}
