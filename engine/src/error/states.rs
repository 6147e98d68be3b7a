//! The errors of replacing a whole state: installing an image, and changing the schema.

use quorate_schema::bytes::Malformed;
use quorate_schema::{SchemaDiff, ValueError};
use thiserror::Error;

use crate::Index;

/// Why an image was not installed. The database is as it was.
#[derive(Clone, Debug, PartialEq, Eq, Error)]
#[non_exhaustive]
pub enum ImageError {
    /// There is no memory to build it in.
    #[error(
        "no memory for the image beside the data there is: it is far larger than \
         segment_size_bytes, or the system gives no more; nothing was changed, open with a greater \
         segment_size_bytes, or let this process have more memory"
    )]
    Memory,
    /// The checksum is wrong: the bytes were damaged on their way.
    #[error("the image is damaged: its checksum is {found:#010x}, not {expected:#010x}")]
    Checksum {
        /// The checksum stored in the image.
        expected: u32,
        /// The checksum computed from its bytes.
        found: u32,
    },
    /// A piece arrived out of order.
    #[error(
        "piece {found} of an image came where piece {expected} was due; nothing was changed, \
         begin again with the first piece"
    )]
    OutOfOrder {
        /// The number of the piece that was due, from 0.
        expected: u32,
        /// The number of the piece that came.
        found: u32,
    },
    /// A piece came that has the right number, but belongs to another image.
    #[error(
        "piece {piece} belongs to another image than the pieces before; nothing was changed, \
         begin again with the first piece of one image"
    )]
    OtherImage {
        /// The number of the piece, from 0.
        piece: u32,
    },
    /// Not all pieces came before the image was to be installed.
    #[error("the image is not complete; nothing was changed, push all its pieces first")]
    Incomplete,
    /// The image is of another dictionary.
    #[error("the image is of another dictionary; open the database with the same one")]
    OtherDictionary,
    /// The image is older than the database's state.
    #[error("the image is at index {image}, the database already at {applied}")]
    Older {
        /// The log index of the image.
        image: Index,
        /// The log index of the database.
        applied: Index,
    },
    /// The image is of a version this program does not read.
    #[error("the image has version {0}, which this program does not read")]
    Version(u32),
    /// The bytes are no image, or one that contradicts itself.
    #[error(transparent)]
    Malformed(#[from] Malformed),
}

/// Why the schema of an open database was not changed.
#[derive(Clone, Debug, PartialEq, Eq, Error)]
#[non_exhaustive]
pub enum SchemaChangeError {
    /// Another change came first.
    #[error("the schema was changed meanwhile; nothing was changed by this call, try again")]
    Stale,
    /// The records do not fit.
    #[error(transparent)]
    Evolve(#[from] EvolveError),
    /// Such a change cannot be made here.
    #[error("the schema was not changed: {reason}")]
    Unsupported {
        /// The reason, and the remedy.
        reason: String,
    },
    /// The quorum, a node or the disk is missing for now.
    #[error("the schema cannot be changed now, and was not: {reason}")]
    Unavailable {
        /// The missing part.
        reason: String,
    },
    /// The outcome of the change is unknown.
    #[error("the schema may be changed or not, so look at it before you try again: {reason}")]
    InDoubt {
        /// Why that is not known.
        reason: String,
    },
}

/// Why records were not converted in a schema change. Nothing was changed.
#[derive(Clone, Debug, PartialEq, Eq, Error)]
#[non_exhaustive]
pub enum EvolveError {
    /// The new schema has no place for values that records hold, or may hold.
    #[error(
        "existing records do not fit the schema given; nothing was changed, mend what `!` points \
         at, or use the newest schema they had:\n{0}"
    )]
    Refused(SchemaDiff),
    /// A new unique index would have a key twice.
    #[error(
        "two records of class {class} have the key {key}, which the new index {index} wants to be \
         unique; nothing was changed, change one of them under the older schema, or declare the \
         index without `unique`"
    )]
    NotUnique {
        /// The class.
        class: String,
        /// The index.
        index: String,
        /// The values of the key.
        key: String,
    },
    /// With its new fields a record exceeds the maximum length.
    #[error("record {id} of class {class} does not fit the newer schema: {error}")]
    Record {
        /// The class.
        class: String,
        /// The place of the record.
        id: u64,
        /// The error from encoding the record.
        error: ValueError,
    },
    /// The converted records would exceed the database's limit, or the system has no memory for
    /// them beside the old ones.
    #[error(
        "no memory for the records under the new schema: they would take more than \
         segment_size_bytes allows, or than the system gives beside the old ones; nothing was \
         changed, add less, delete records, or open with a greater segment_size_bytes"
    )]
    Memory,
}
