//! The shape of the data: DDL text to [`Dictionary`], record codec, key encoding.
//!
//! * [`Dictionary`] and its parts say which classes, fields and indexes a database has.
//! * [`Layout`], found by [`Dictionary::layout`], turns [`Value`]s into canonical record images;
//!   [`RecordRef`] reads them in place.
//! * [`Dictionary::key`] and [`Dictionary::key_from_values`] make index keys whose order as bytes
//!   is the order of their values.
//! * [`Class`], derived, makes a Rust struct a class; [`Dictionary::builder`] makes a dictionary of
//!   such structs. [`View`], derived, reads some fields of a class without a copy.
//! * [`Dictionary::edit`] makes a changed dictionary, [`Dictionary::diff`] lists the differences,
//!   and [`ClassEvolution`] converts the records.
//! * [`bytes`] reads and writes the byte forms of everything else.
//!
//! Nothing here knows storage, transactions or nodes.

pub mod bytes;
#[doc(hidden)]
pub mod calendar;
mod change;
mod class_names;
mod clustering;
mod convert;
mod ddl;
mod decimal;
mod derived;
mod dictionary;
mod error;
mod expiry;
mod fold;
mod key;
mod now;
mod plane;
#[cfg(feature = "planted-bugs")]
mod planted;
mod record;
mod suffix;
mod text_type;
pub mod typed;
mod value;

pub use bytes::Malformed;
pub use change::diff::{Effect, SchemaChange, SchemaDiff};
pub use change::editor::{EditError, Editor, NewIndex};
pub use change::evolution::ClassEvolution;
#[doc(hidden)]
pub use change::{
    applied::{LeftOut, PlanOptions, SchemaPlan},
    evolution::Gap,
    omissions::Omissions,
    renames::Renames,
};
pub use ddl::{MAX_DDL_BYTES, SchemaError, SchemaErrors, is_name_char};
#[doc(hidden)]
pub use decimal::decimal_key;
pub use decimal::{MAX_DECIMAL_DIGITS, compare_decimals};
pub use derived::{IndexForm, MAX_INDEXED_ELEMENTS};
pub use dictionary::{
    ClassDef, ClassId, Dictionary, EnumDef, EnumId, EventDef, EventKind, FieldDef, FieldId,
    IndexDef, IndexId, IndexKind, IndexPart, StructDef, StructId, Type,
};
pub use error::ValueError;
#[doc(hidden)]
pub use expiry::time_text as duration_text;
pub use expiry::{DurationError, Expires, Keep, parse_duration};
pub use fold::{fold_case, fold_char};
#[doc(hidden)]
pub use key::Wanted;
pub use key::{Key, KeyBuffer, KeyForm, KeyPart, KeyValue, KeyValues, ShortKey, prefix_end};
pub use plane::Rect;
#[doc(hidden)]
pub use plane::{Cell, Corners};
pub use quorate_schema_derive::{Class, Enum, Struct, View};
pub use record::encode::EncodedRecord;
pub use record::layout::{Layout, MAX_VARIABLE_BYTES, Patch, PatchWhat};
pub use record::read::RecordRef;
pub use record::slim::Splice;
#[doc(hidden)]
pub use record::{offsets::Offsets, part::Part};
pub use text_type::TextType;
pub use typed::{Class, DictionaryBuilder, Ref, View};
pub use value::{Reference, Value};
