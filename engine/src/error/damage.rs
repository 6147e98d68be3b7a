//! The faults that a full check of a database reports.

use thiserror::Error;

/// A fault that [`Database::check`](crate::Database::check) found: a defect of the engine or of the
/// memory it runs in, never of a program that uses it.
#[derive(Clone, Debug, PartialEq, Eq, Error)]
#[non_exhaustive]
pub enum Damage {
    /// An index entry names a record that does not have this key, or is not there.
    #[error("index {index} of class {class} holds an entry for record {id} that is not its key")]
    WrongEntry {
        /// The class.
        class: String,
        /// The index.
        index: String,
        /// The record's place in its class.
        id: u64,
    },
    /// An index has another number of entries than its class has records.
    #[error("index {index} of class {class} holds {entries} entries for {records} records")]
    EntryCount {
        /// The class.
        class: String,
        /// The index.
        index: String,
        /// How many entries the index has.
        entries: u64,
        /// How many records the class has.
        records: u64,
    },
    /// Two records have one key of a unique index.
    #[error("unique index {index} of class {class} holds a key twice, at record {id}")]
    DuplicateKey {
        /// The class.
        class: String,
        /// The index.
        index: String,
        /// The second record with the key.
        id: u64,
    },
    /// A record cannot be read, or its place is outside the class or on its free list.
    #[error("record {id} of class {class} is damaged: {problem}")]
    Record {
        /// The class.
        class: String,
        /// The record's place in its class.
        id: u64,
        /// A description of the damage.
        problem: &'static str,
    },
    /// The sum kept while applying is not the sum of the records.
    #[error("the {what} of the state is kept as {kept:#x} but is {found:#x}")]
    Sum {
        /// Which sum.
        what: &'static str,
        /// As it was kept.
        kept: u128,
        /// As computed from all records.
        found: u128,
    },
}
