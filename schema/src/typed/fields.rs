//! The Rust types that can be fields: numbers, text, bytes, references, and `Option`, `Vec` and
//! arrays of other fields.

use super::{Class, DictionaryBuilder, Field, FieldPlace, Item, NotNull, Ref, Shape, kind};
use crate::change::arranged::items;
use crate::record::place::Stored;
use crate::{Dictionary, Reference, Type, Value};

/// Reads a value of fixed size, if the field has exactly the type `$stored`.
macro_rules! in_place {
    ($rust:ty, Boolean, $place:ident, $image:ident) => {
        $place.fixed(Stored::Boolean, $image).map(|[byte]| byte != 0)
    };
    ($rust:ty, Autoid, $place:ident, $image:ident) => {
        $place.autoid($image)
    };
    // A view needs no attribute to read an autoid as a `u64`.
    ($rust:ty, U64, $place:ident, $image:ident) => {
        $place.fixed(Stored::U64, $image).map(u64::from_le_bytes).or_else(|| $place.autoid($image))
    };
    ($rust:ty, $stored:ident, $place:ident, $image:ident) => {
        $place.fixed(Stored::$stored, $image).map(<$rust>::from_le_bytes)
    };
}

/// Implements [`Field`] for a Rust type: `$ddl` is the type in DDL, `$variant` the kind of value,
/// `$stored` the type that is read in place.
macro_rules! plain_field {
    ($rust:ty, $kind:ty, $ddl:expr, $variant:ident, $stored:ident $(, $marker:ident)*) => {
        impl Field<$kind> for $rust {
            fn shape(_: &mut DictionaryBuilder) -> Shape {
                Shape::of($ddl)
            }

            fn to_value(&self) -> Value {
                Value::$variant(self.clone().into())
            }

            fn from_value(value: Value) -> Result<Self, Value> {
                match value {
                    Value::$variant(found) => <$rust>::try_from(found).map_err(|_| value),
                    other => Err(other),
                }
            }

            #[inline(always)]
            fn read_in_place(place: &FieldPlace, image: &[u8]) -> Option<Self> {
                in_place!($rust, $stored, place, image)
            }
        }

        $(impl $marker<$kind> for $rust {})*
    };
}

plain_field!(bool, kind::Natural, "boolean", Boolean, Boolean, NotNull, Item);
plain_field!(i8, kind::Natural, "signed<1>", Signed, I8, NotNull, Item);
plain_field!(i16, kind::Natural, "signed<2>", Signed, I16, NotNull, Item);
plain_field!(i32, kind::Natural, "signed<4>", Signed, I32, NotNull, Item);
plain_field!(i64, kind::Natural, "signed<8>", Signed, I64, NotNull, Item);
// No item: `Vec<u8>` is `binary`.
plain_field!(u8, kind::Natural, "unsigned<1>", Unsigned, U8, NotNull);
plain_field!(u16, kind::Natural, "unsigned<2>", Unsigned, U16, NotNull, Item);
plain_field!(u32, kind::Natural, "unsigned<4>", Unsigned, U32, NotNull, Item);
plain_field!(u64, kind::Natural, "unsigned<8>", Unsigned, U64, NotNull, Item);
plain_field!(f32, kind::Natural, "float", Float, Float, NotNull, Item);
plain_field!(f64, kind::Natural, "double", Double, Double, NotNull, Item);
plain_field!(u64, kind::Autoid, "autoid", Unsigned, Autoid);
plain_field!(i32, kind::Date, "date", Date, Date, NotNull, Item);
plain_field!(u64, kind::Time, "time", Time, Time, NotNull, Item);
plain_field!(i64, kind::DateTime, "datetime", DateTime, DateTime, NotNull, Item);

/// Implements [`Field`] as `plain_field` does, for a type that holds its value on the heap: reading
/// moves it out of the [`Value`].
macro_rules! heap_field {
    ([$($limit:tt)*] $rust:ty, $kind:ty, $ddl:expr, $variant:ident, $read:ident) => {
        impl<$($limit)*> Field<$kind> for $rust {
            fn shape(_: &mut DictionaryBuilder) -> Shape {
                Shape::of($ddl)
            }

            fn to_value(&self) -> Value {
                Value::$variant(self.clone())
            }

            fn from_value(value: Value) -> Result<Self, Value> {
                match value {
                    Value::$variant(found) => Ok(found),
                    other => Err(other),
                }
            }

            #[inline(always)]
            fn read_in_place(place: &FieldPlace, image: &[u8]) -> Option<Self> {
                place.$read(image).map(ToOwned::to_owned)
            }
        }

        impl<$($limit)*> NotNull<$kind> for $rust {}
        impl<$($limit)*> Item<$kind> for $rust {}
    };
}

heap_field!([] String, kind::Natural, "string", Text, text);
heap_field!([const N: u32] String, kind::Char<N>, format!("char<{N}>"), Text, text);
heap_field!([] Vec<u8>, kind::Natural, "binary", Bytes, bytes);
heap_field!([const N: u32] Vec<u8>, kind::Binary<N>, format!("binary<{N}>"), Bytes, bytes);
heap_field!([] Vec<u8>, kind::Blob, "blob", Bytes, bytes);

impl Field<kind::Autoid> for Option<u64> {
    fn shape(_: &mut DictionaryBuilder) -> Shape {
        Shape::of("autoid")
    }

    fn to_value(&self) -> Value {
        self.map_or(Value::Null, Value::Unsigned)
    }

    fn from_value(value: Value) -> Result<Self, Value> {
        match value {
            Value::Null => Ok(None),
            Value::Unsigned(number) => Ok(Some(number)),
            other => Err(other),
        }
    }

    #[inline(always)]
    fn read_in_place(place: &FieldPlace, image: &[u8]) -> Option<Self> {
        place.autoid(image).map(Some)
    }
}

impl<T: Class> Field for Ref<T> {
    fn shape(_: &mut DictionaryBuilder) -> Shape {
        Shape::of(format!("ref<{}>", T::NAME))
    }

    fn to_value(&self) -> Value {
        self.reference.map_or(Value::Null, Value::Ref)
    }

    fn from_value(value: Value) -> Result<Self, Value> {
        match value {
            Value::Null => Ok(Ref::none()),
            Value::Ref(Reference { id: 0, creation: 0 }) => Ok(Ref::none()), // in a list
            Value::Ref(reference) => Ok(Ref::to(reference)),
            other => Err(other),
        }
    }
}

impl<T: Class> Item for Ref<T> {}

impl<T: NotNull<K>, K> Field<K> for Option<T> {
    fn shape(builder: &mut DictionaryBuilder) -> Shape {
        Shape { nullable: true, ..T::shape(builder) }
    }

    fn to_value(&self) -> Value {
        self.as_ref().map_or(Value::Null, T::to_value)
    }

    fn from_value(value: Value) -> Result<Self, Value> {
        match value {
            Value::Null => Ok(None),
            value => T::from_value(value).map(Some),
        }
    }

    #[inline(always)]
    fn read_in_place(place: &FieldPlace, image: &[u8]) -> Option<Self> {
        if place.is_null(image) { Some(None) } else { T::read_in_place(place, image).map(Some) }
    }

    const HAS_STRUCTS: bool = T::HAS_STRUCTS;

    fn from_data(value: Value, ty: &Type, dictionary: &Dictionary) -> Value {
        if value.is_null() { value } else { T::from_data(value, ty, dictionary) }
    }

    fn for_data(value: Value, ty: &Type, dictionary: &Dictionary) -> Value {
        if value.is_null() { value } else { T::for_data(value, ty, dictionary) }
    }
}

impl<T: Item<K>, K> Field<K> for Vec<T> {
    fn shape(builder: &mut DictionaryBuilder) -> Shape {
        Shape::of(format!("vector<{}>", T::shape(builder).ty))
    }

    fn to_value(&self) -> Value {
        Value::List(self.iter().map(T::to_value).collect())
    }

    fn from_value(value: Value) -> Result<Self, Value> {
        match value {
            Value::List(values) => values.into_iter().map(T::from_value).collect(),
            other => Err(other),
        }
    }

    const HAS_STRUCTS: bool = T::HAS_STRUCTS;

    fn from_data(value: Value, ty: &Type, dictionary: &Dictionary) -> Value {
        items(value, ty, dictionary, T::from_data)
    }

    fn for_data(value: Value, ty: &Type, dictionary: &Dictionary) -> Value {
        items(value, ty, dictionary, T::for_data)
    }
}

impl<T: Item<K>, K> NotNull<K> for Vec<T> {}
impl<T: Item<K>, K> Item<K> for Vec<T> {}

impl<T: Item<K>, K, const N: usize> Field<K> for [T; N] {
    fn shape(builder: &mut DictionaryBuilder) -> Shape {
        Shape { count: Some(N), ..T::shape(builder) }
    }

    fn to_value(&self) -> Value {
        Value::List(self.iter().map(T::to_value).collect())
    }

    fn from_value(value: Value) -> Result<Self, Value> {
        array_from_value::<T, K, N>(value)
    }

    const HAS_STRUCTS: bool = T::HAS_STRUCTS;

    fn from_data(value: Value, ty: &Type, dictionary: &Dictionary) -> Value {
        items(value, ty, dictionary, T::from_data)
    }

    fn for_data(value: Value, ty: &Type, dictionary: &Dictionary) -> Value {
        items(value, ty, dictionary, T::for_data)
    }
}

impl<T: Item<K>, K, const N: usize> NotNull<K> for [T; N] {}

impl<const N: usize> Field for [u8; N] {
    fn shape(_: &mut DictionaryBuilder) -> Shape {
        Shape { count: Some(N), ..Shape::of("unsigned<1>") }
    }

    fn to_value(&self) -> Value {
        Value::List(self.iter().map(|byte| Value::Unsigned(u64::from(*byte))).collect())
    }

    fn from_value(value: Value) -> Result<Self, Value> {
        array_from_value::<u8, kind::Natural, N>(value)
    }
}

impl<const N: usize> NotNull for [u8; N] {}

fn array_from_value<T: Field<K>, K, const N: usize>(value: Value) -> Result<[T; N], Value> {
    match value {
        Value::List(values) if values.len() == N => {
            let items: Vec<T> =
                values.into_iter().map(T::from_value).collect::<Result<_, Value>>()?;
            match items.try_into() {
                Ok(array) => Ok(array),
                Err(_) => unreachable!("there are {N} items, as was checked"),
            }
        }
        other => Err(other),
    }
}
