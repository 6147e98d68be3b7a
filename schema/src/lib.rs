//! The shape of the data: DDL text to [`Dictionary`], record codec, key encoding.
//!
//! * [`Dictionary`] and its parts say which classes, fields and indexes a database has.
//! * [`Layout`], found by [`Dictionary::layout`], turns [`Value`]s into canonical record images;
//!   [`RecordRef`] reads them in place.
//! * [`Dictionary::key`] and [`Dictionary::key_from_values`] make index keys whose order as bytes
//!   is the order of their values.
//! * [`Class`], derived, makes a Rust struct a class; [`Dictionary::builder`] makes a dictionary of
//!   such structs. [`View`], derived, reads some fields of a class without a copy.
//! * [`Dictionary::diff`] lists the differences that a schema change makes; [`ClassEvolution`]
//!   converts the records.
//! * [`bytes`] reads and writes the byte forms of everything else.
//!
//! Nothing here knows storage, transactions or nodes.

mod arranged;
mod branch;
pub mod bytes;
mod changed;
mod clustering;
mod convert;
mod ddl;
mod dictionary;
mod diff;
mod encode;
mod error;
mod evolution;
mod indexes;
mod item;
mod joint;
mod kept;
mod key;
mod layout;
mod past;
mod place;
mod plain;
mod record;
mod reduced;
mod slim;
pub mod typed;
mod value;
mod words;

pub use bytes::Malformed;
pub use ddl::{MAX_DDL_BYTES, SchemaError, SchemaErrors, is_name_char};
pub use dictionary::{
    ClassDef, ClassId, Dictionary, EnumDef, EnumId, EventDef, EventKind, FieldDef, FieldId,
    IndexDef, IndexId, IndexKind, IndexPart, StructDef, StructId, Type,
};
pub use diff::{Effect, SchemaChange, SchemaDiff};
pub use encode::EncodedRecord;
pub use error::ValueError;
pub use evolution::ClassEvolution;
pub use key::{Key, KeyBuffer, KeyForm, KeyPart, KeyValue, KeyValues, ShortKey, prefix_end};
pub use layout::{Layout, MAX_VARIABLE_BYTES, Patch, PatchWhat};
pub use quorate_schema_derive::{Class, Enum, Struct, View};
pub use record::RecordRef;
pub use slim::Splice;
pub use typed::{Class, DictionaryBuilder, Ref, View};
pub use value::{Reference, Value};
