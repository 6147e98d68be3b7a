//! Rust types as classes: the traits that `#[derive(Class)]`, `#[derive(Struct)]` and
//! `#[derive(Enum)]` implement.
//!
//! A derived class writes its own DDL. [`DictionaryBuilder`] collects these texts and has them
//! parsed as any other, so a dictionary from Rust types and one from a file are checked by the
//! same code and are equal if they say the same.
//!
//! Implementations of [`Field`] say which Rust type stands for which type of the dictionary. The
//! trait's parameter, one of the [`kind`]s, is chosen by an attribute where one Rust type stands
//! for several: an `i32` is a `signed<4>`, or a `date` where it has `#[class(date)]`.

mod builder;
mod fields;
mod generated;
mod view;

use std::fmt;
use std::hash::{Hash, Hasher};
use std::marker::PhantomData;

pub use self::builder::DictionaryBuilder;
pub use self::generated::{literal, next_field, read_field, value_for};
pub use self::view::{FieldView, View, place_of, read_at};
pub use crate::change::arranged::{Arrange, StructField, struct_for_data, struct_from_data};
pub use crate::record::place::FieldPlace;
use crate::{ClassDef, Dictionary, FieldId, RecordRef, Reference, Type, Value, ValueError};

/// A Rust struct that is a class of the dictionary. Derive it.
///
/// # Attributes of the struct
///
/// `#[class(..)]`, as often as wanted, with
/// * `name = "Airport"`: the name of the class, if it is not that of the struct;
/// * `was = "Aerodrome"`: the name that it had before; of several the newest comes first;
/// * `drop(note, city)`: fields that it had before, whose values are to be lost;
/// * `local`: records stay on the node that wrote them;
/// * `list`: records can be walked without an index;
/// * `expires(until)`, `expires(seen, after = "30 s")`, `keep(1000, by = number)`: rules by which
///   records are deleted;
/// * `index(unique, hash(icao))`, `index(tree(country, name desc), name = "by_country")`: an
///   index. A part is a field, or a path into structs such as `position.lat`. Without a name it is
///   called `by_` and the names of its parts, joined by `_`;
/// * `index(tree(name nocase))`, `index(hash(tags))` of a vector, `index(prefix(addr, bits))`,
///   `index(spatial(x, y))`: indexes that ignore case, or find elements, prefixes and places;
/// * `index(clustered, tree(at))`: records are kept in the order of this one index, which makes
///   scans along it faster ([`Dictionary::clustered_by`]);
/// * `crate = "path"`: where generated code finds this crate, `::quorate::schema` by default.
///
/// # Attributes of a field
///
/// `#[class(..)]` with
/// * `name = "type"`: the name of the field, if it is not that of the Rust field;
/// * `was = "kind"`: the name that it had before; of several the newest comes first;
/// * `autoid`: filled by the class's counter, on a `u64` (0 until it was committed and read
///   again) or an `Option<u64>`;
/// * `char = n` (on a `String`), `binary = n` (on a `Vec<u8>`): text or bytes with a limit;
/// * `blob` (on a `Vec<u8>`), `date` (`i32`, days since 1970-01-01), `time` (`u64`, nanoseconds
///   since midnight), `datetime` (`i64`, nanoseconds since 1970-01-01T00:00:00Z);
/// * `default = ..`: a literal, or the path of a constant or enum member.
///
/// # Types of fields
///
/// `bool`, `i8` to `i64`, `u8` to `u64`, `f32`, `f64`, `String`, `Vec<u8>` (`binary`), structs with
/// `#[derive(Struct)]`, enums with `#[derive(Enum)]`, [`Ref<T>`]; `Option` of these (`nullable`),
/// `Vec` (`vector`) and arrays of them.
///
/// # Example
///
/// ```
/// # mod quorate { pub use quorate_schema::{self as schema, *}; }
/// use quorate::{Class, Dictionary, Enum, Ref, Struct};
///
/// #[derive(Enum)]
/// # #[class(crate = "quorate_schema")]
/// enum Surface {
///     Asphalt,
///     Grass,
/// }
///
/// #[derive(Struct)]
/// # #[class(crate = "quorate_schema")]
/// struct Position {
///     lat: f64,
///     lon: f64,
/// }
///
/// #[derive(Class)]
/// #[class(list)]
/// # #[class(crate = "quorate_schema")]
/// #[class(index(unique, hash(icao)))]
/// #[class(index(tree(position.lat, icao desc), name = "by_latitude"))]
/// struct Airport {
///     #[class(autoid)]
///     id: u64,
///     #[class(char = 4)]
///     icao: String,
///     iata: Option<String>,
///     position: Position,
///     #[class(default = Surface::Grass)]
///     surface: Surface,
///     alternate: Ref<Airport>,
/// }
///
/// let derived = Dictionary::builder("airports").class::<Airport>().build().unwrap();
/// let parsed = Dictionary::parse(
///     "declare database airports;
///      enum Surface { Asphalt, Grass };
///      struct Position { double lat; double lon; };
///      class Airport {
///          autoid id;
///          char<4> icao;
///          nullable string iata;
///          Position position;
///          Surface surface = Grass;
///          ref<Airport> alternate;
///          unique hash<icao> by_icao;
///          tree<position.lat, icao desc> by_latitude;
///          list;
///      };",
/// );
/// assert_eq!(parsed, Ok(derived));
/// ```
///
/// A type that stands for none of the dictionary does not compile:
///
/// ```compile_fail,E0277
/// # mod quorate { pub use quorate_schema::{self as schema, *}; }
/// #[derive(quorate::Class)]
/// # #[class(crate = "quorate_schema")]
/// struct Airport {
///     elevation: usize,
/// }
/// ```
pub trait Class: Sized + 'static {
    /// The name of the class.
    const NAME: &'static str;
    /// The names of its fields, in order.
    const FIELDS: &'static [&'static str];
    /// The names that the class had before, the newest first.
    const WAS: &'static [&'static str] = &[];

    /// Adds the class, and the structs and enums its fields need, to a dictionary being built.
    fn definition(builder: &mut DictionaryBuilder);

    /// The values of all fields, in order.
    fn to_values(&self) -> Vec<Value>;

    /// The values of all fields for a record of `class`, whose structs may have more fields than
    /// those of the type, or another order.
    fn to_values_for(&self, class: &ClassDef, dictionary: &Dictionary) -> Vec<Value> {
        let _ = (class, dictionary);
        self.to_values()
    }

    /// The record as a Rust value. Fields are found by name, so the class may have more of them.
    fn from_record(record: &RecordRef<'_>) -> Result<Self, ValueError>;

    /// Checks that `class` has exactly the fields of this type, in the same order, so that
    /// [`Class::to_values`] are values for its records. Types are checked value by value.
    fn check(class: &ClassDef) -> Result<(), ValueError> {
        let missing = Self::FIELDS.iter().enumerate().find(|(position, name)| {
            class.fields.get(*position).is_none_or(|field| field.name != **name)
        });
        if let Some((_, name)) = missing {
            let (class, field) = (class.name.clone(), (*name).to_owned());
            return Err(ValueError::UnknownField { class, field });
        }
        if class.fields.len() != Self::FIELDS.len() {
            let (expected, got) = (class.fields.len(), Self::FIELDS.len());
            return Err(ValueError::WrongLength { place: class.name.clone(), expected, got });
        }
        Ok(())
    }

    /// Where the fields of this type stand in `class`, which may have more of them: the dictionary
    /// of a cluster can be newer than the application.
    fn places(class: &ClassDef) -> Result<Vec<FieldId>, ValueError> {
        let place = |name: &&str| {
            class.field(name).map(|(field, _)| field).ok_or_else(|| {
                let (class, field) = (class.name.clone(), (*name).to_owned());
                ValueError::UnknownField { class, field }
            })
        };
        Self::FIELDS.iter().map(place).collect()
    }
}

/// The kinds of fields that one Rust type can stand for; an attribute chooses.
pub mod kind {
    /// No attribute: the field has the type that the Rust type stands for by itself.
    #[derive(Debug)]
    pub enum Natural {}
    /// `#[class(autoid)]`
    #[derive(Debug)]
    pub enum Autoid {}
    /// `#[class(char = N)]`
    #[derive(Debug)]
    pub enum Char<const N: u32> {}
    /// `#[class(binary = N)]`
    #[derive(Debug)]
    pub enum Binary<const N: u32> {}
    /// `#[class(blob)]`
    #[derive(Debug)]
    pub enum Blob {}
    /// `#[class(date)]`
    #[derive(Debug)]
    pub enum Date {}
    /// `#[class(time)]`
    #[derive(Debug)]
    pub enum Time {}
    /// `#[class(datetime)]`
    #[derive(Debug)]
    pub enum DateTime {}
}

/// A Rust type that can be a field of kind `K`.
#[diagnostic::on_unimplemented(
    message = "`{Self}` cannot be a field of kind `{K}`",
    note = "see the documentation of `Class` for the types and attributes of fields"
)]
pub trait Field<K = kind::Natural>: Sized {
    /// How DDL declares the field; adds the structs and enums that it needs to the dictionary.
    fn shape(builder: &mut DictionaryBuilder) -> Shape;

    /// The value in the record.
    fn to_value(&self) -> Value;

    /// The value from the record; a value that does not fit is given back.
    fn from_value(value: Value) -> Result<Self, Value>;

    /// The value from an image, without a [`Value`] between. After none it is read as a `Value`.
    #[inline(always)]
    fn read_in_place(place: &FieldPlace, image: &[u8]) -> Option<Self> {
        let _ = (place, image);
        None
    }

    /// True if there are structs in it, so that the next two do something.
    const HAS_STRUCTS: bool = false;

    /// Converts a stored value of this type to the form of the application's structs.
    fn from_data(value: Value, ty: &Type, dictionary: &Dictionary) -> Value {
        let _ = (ty, dictionary);
        value
    }

    /// Converts a value with the application's structs to the form of a stored field of this type.
    fn for_data(value: Value, ty: &Type, dictionary: &Dictionary) -> Value {
        let _ = (ty, dictionary);
        value
    }
}

/// A type whose values are never null, so that `Option` of it is a nullable field.
#[diagnostic::on_unimplemented(message = "`{Self}` cannot be used in an `Option` field")]
pub trait NotNull<K = kind::Natural>: Field<K> {}

/// A type that can be an item of a vector or array.
#[diagnostic::on_unimplemented(
    message = "`{Self}` cannot be an item of a vector or array field",
    note = "items cannot be null, and cannot be arrays themselves"
)]
pub trait Item<K = kind::Natural>: Field<K> {}

/// How DDL declares a field.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Shape {
    /// True for a nullable field.
    pub nullable: bool,
    /// The type, in DDL.
    pub ty: String,
    /// The number of elements of an array.
    pub count: Option<usize>,
}

impl Shape {
    /// A field of this type, neither nullable nor an array.
    pub fn of(ty: impl Into<String>) -> Shape {
        Shape { nullable: false, ty: ty.into(), count: None }
    }
}

// `Ref` stands in this file because errors name the type of a field by its path, `typed::Ref`.
/// A reference to a record of class `T`, or to nothing.
pub struct Ref<T> {
    reference: Option<Reference>,
    class: PhantomData<fn() -> T>,
}

impl<T> Ref<T> {
    /// A reference to nothing.
    pub fn none() -> Self {
        Ref { reference: None, class: PhantomData }
    }

    /// A reference to this record, which is of class `T`.
    pub fn to(reference: Reference) -> Self {
        Ref { reference: Some(reference), class: PhantomData }
    }

    /// The record that it refers to; none if it refers to nothing.
    pub fn get(&self) -> Option<Reference> {
        self.reference
    }
}

impl<T> Clone for Ref<T> {
    fn clone(&self) -> Self {
        *self
    }
}

impl<T> Copy for Ref<T> {}

impl<T> Default for Ref<T> {
    fn default() -> Self {
        Ref::none()
    }
}

impl<T> fmt::Debug for Ref<T> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_tuple("Ref").field(&self.reference).finish()
    }
}

impl<T> PartialEq for Ref<T> {
    fn eq(&self, other: &Self) -> bool {
        self.reference == other.reference
    }
}

impl<T> Eq for Ref<T> {}

impl<T> Hash for Ref<T> {
    fn hash<H: Hasher>(&self, state: &mut H) {
        self.reference.hash(state);
    }
}

impl<T> From<Reference> for Ref<T> {
    fn from(reference: Reference) -> Self {
        Ref::to(reference)
    }
}
