//! Views: Rust structs that read some fields of a class, and borrow text and bytes from the record.
//!
//! Names and types are compared once, when the [`FieldPlace`]s are found. A field whose type is
//! exactly that of the Rust field is then read in place; any other goes through a [`Value`], as the
//! fields of a [`Class`](super::Class) do.

use std::fmt::Debug;

use super::generated::{field_named, not_in_program, read_value};
use super::{Field, FieldPlace, kind};
use crate::{ClassDef, Dictionary, RecordRef, Type, Value, ValueError};

/// A Rust struct that reads some or all fields of a class, in any order. Derive it, and read
/// records with the `Viewer` that a database makes for it.
///
/// The struct may have one lifetime. Its fields can be `&str`, `&[u8]` and `Option`s of them, which
/// borrow from the record, and every type that a field of a [`Class`](super::Class) can have.
///
/// # Attributes
///
/// `#[class(name = "Airport")]` on the struct names the class, if the struct is called otherwise;
/// `#[class(crate = "path")]` is that of a class. A field takes `name = ".."` and the kinds of a
/// class's fields; only `date`, `time` and `datetime` are needed for reading.
///
/// ```
/// # mod quorate { pub use quorate_schema::{self as schema, *}; }
/// #[derive(quorate::View)]
/// #[class(name = "Airport")]
/// # #[class(crate = "quorate_schema")]
/// struct Names<'r> {
///     icao: &'r str,
///     iata: Option<&'r str>,
///     #[class(date)]
///     opened: i32,
/// }
/// ```
///
/// A view declares nothing, so it takes no index, default or former name:
///
/// ```compile_fail
/// # mod quorate { pub use quorate_schema::{self as schema, *}; }
/// #[derive(quorate::View)]
/// # #[class(crate = "quorate_schema")]
/// struct Airport {
///     #[class(default = 3)]
///     runways: u32,
/// }
/// ```
pub trait View {
    /// The name of the class.
    const CLASS: &'static str;

    /// The struct with the lifetime of a record.
    type Of<'r>;

    /// Where its fields stand.
    type Places: Copy + Debug + Send + Sync;

    /// Finds its fields in `class`, and checks their types.
    fn places(dictionary: &Dictionary, class: &ClassDef) -> Result<Self::Places, ValueError>;

    /// Reads a record of the class in which `places` were found; any other may panic.
    fn read<'r>(places: &Self::Places, record: &RecordRef<'r>) -> Result<Self::Of<'r>, ValueError>;
}

/// A Rust type as which a field of kind `K` can be read: `&str`, `&[u8]`, an `Option` of them, and
/// every [`Field`].
#[diagnostic::on_unimplemented(
    message = "a field of kind `{K}` cannot be read as `{Self}`",
    note = "see the documentation of `View` for the types and attributes of fields"
)]
pub trait FieldView<K = kind::Natural> {
    /// The type with the lifetime of a record.
    type Of<'r>;

    /// False if no value of type `ty` can be read as this type.
    fn can_read(ty: &Type, dictionary: &Dictionary) -> bool;

    /// The value, if it needs neither a conversion nor an error.
    fn read_directly<'r>(place: &FieldPlace, image: &'r [u8]) -> Option<Self::Of<'r>>;

    /// The value after [`FieldView::read_directly`] gave none.
    fn read_converted<'r>(
        place: &FieldPlace,
        record: &RecordRef<'r>,
    ) -> Result<Self::Of<'r>, ValueError>;
}

impl<T: Field<K>, K> FieldView<K> for T {
    type Of<'r> = T;

    fn can_read(ty: &Type, dictionary: &Dictionary) -> bool {
        let accepts = |value| T::from_value(value).is_ok();
        match ty {
            // The program may know only some members.
            Type::Enum(id) => {
                let members = &dictionary.enums()[id.0 as usize].members;
                members.iter().any(|(_, number)| accepts(Value::Enum(*number)))
            }
            // Their zero could hold a member that it does not know, so only reading tells.
            Type::Struct(_) | Type::Array(..) => true,
            ty => accepts(dictionary.zero(ty)),
        }
    }

    #[inline(always)]
    fn read_directly(place: &FieldPlace, image: &[u8]) -> Option<T> {
        T::read_in_place(place, image)
    }

    #[inline]
    fn read_converted(place: &FieldPlace, record: &RecordRef<'_>) -> Result<T, ValueError> {
        read_value(record, place.field())
    }
}

/// Implements [`FieldView`] for a reference and for its `Option`. Nothing converts to them.
macro_rules! borrowed {
    ($([$($limit:tt)*] $rust:ty, $kind:ty, $types:pat, $read:ident;)+) => {$(
        borrowed!(@one [$($limit)*] $kind, $types, &$rust, &'r $rust,
            |place, image| place.$read(image));
        borrowed!(@one [$($limit)*] $kind, $types, Option<&$rust>, Option<&'r $rust>,
            |place, image| match place.is_null(image) {
                true => Some(None),
                false => place.$read(image).map(Some),
            });
    )+};
    (
        @one [$($limit:tt)*] $kind:ty, $types:pat, $rust:ty, $of:ty,
        |$place:ident, $image:ident| $read:expr
    ) => {
        impl<$($limit)*> FieldView<$kind> for $rust {
            type Of<'r> = $of;

            fn can_read(ty: &Type, _: &Dictionary) -> bool {
                matches!(ty, $types)
            }

            #[inline(always)]
            fn read_directly<'r>($place: &FieldPlace, $image: &'r [u8]) -> Option<Self::Of<'r>> {
                $read
            }

            #[cold]
            fn read_converted<'r>(
                place: &FieldPlace,
                record: &RecordRef<'r>,
            ) -> Result<Self::Of<'r>, ValueError> {
                let (field, expected) = (place.field(), std::any::type_name::<Self>());
                Err(not_in_program(record.class(), field, expected, &record.value(field)))
            }
        }
    };
}

borrowed! {
    [] str, kind::Natural, Type::Char(_) | Type::String, text;
    [const N: u32] str, kind::Char<N>, Type::Char(_) | Type::String, text;
    [] [u8], kind::Natural, Type::Binary(_) | Type::Blob, bytes;
    [const N: u32] [u8], kind::Binary<N>, Type::Binary(_) | Type::Blob, bytes;
    [] [u8], kind::Blob, Type::Binary(_) | Type::Blob, bytes;
}

/// Finds the field of this name, and checks that it can be read as `T`. For generated code and the
/// engine.
///
/// # Panics
///
/// If `class` is not one of `dictionary`.
pub fn place_of<T: FieldView<K>, K>(
    dictionary: &Dictionary,
    class: &ClassDef,
    name: &str,
) -> Result<FieldPlace, ValueError> {
    let id = field_named(class, name)?;
    let field = &class.fields[id.0 as usize];
    if !T::can_read(&field.ty, dictionary) {
        let (place, expected) = (format!("{}.{name}", class.name), std::any::type_name::<T>());
        let got = format!("a value of type {}", field.ty.display(dictionary));
        return Err(ValueError::NotInProgram { place, expected, got });
    }
    Ok(FieldPlace::new(dictionary.layout(class.id), id))
}

/// Reads a field of a record of the class in which `place` was found. For generated code and the
/// engine.
#[inline(always)]
pub fn read_at<'r, T: FieldView<K>, K>(
    place: &FieldPlace,
    record: &RecordRef<'r>,
) -> Result<T::Of<'r>, ValueError> {
    match T::read_directly(place, record.image()) {
        Some(value) => Ok(value),
        None => T::read_converted(place, record),
    }
}
