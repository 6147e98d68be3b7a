//! The ids of transactions and records, and the modes of a transaction.
//!
//! Only plain values live here; the modules that use them give them their meaning.

use std::fmt;

use quorate_schema::{ClassId, Reference};

/// A log index: the position of a transaction in the total order of all replicated transactions. It
/// rises from one transaction to the next, from 1.
///
/// Numbers may be skipped: in a cluster, restarts of nodes, queries for an outcome, membership
/// changes and schema changes take log indexes too, and after a `recover` the count jumps far
/// ahead. So the difference of two log indexes is not the number of transactions between them.
///
/// It also serves as a time: a snapshot is identified by its log index. 0 is the empty database.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Index(pub u64);

impl Index {
    /// The next log index.
    #[must_use]
    pub fn next(self) -> Index {
        Index(self.0 + 1)
    }
}

impl fmt::Display for Index {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.fmt(f)
    }
}

/// The permanent id of one attempt to commit.
///
/// `origin` identifies the process that ran the transaction, and is opaque here. `sequence` counts
/// up from 1, and also numbers the origin's other requests to a cluster.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct TransactionId {
    /// The process that ran the transaction.
    pub origin: u128,
    /// Its number at that origin, from 1.
    pub sequence: u64,
}

impl fmt::Display for TransactionId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:032x}:{}", self.origin, self.sequence)
    }
}

/// Identifies a record by its class, its place in the class, and its creation index.
///
/// The creation index detects a reused place: a handle of a deleted record finds nothing, never
/// another record. A handle from [`Transaction::insert`](crate::Transaction::insert) is
/// *provisional* and valid inside its transaction only;
/// [`Committed::resolve`](crate::Committed::resolve) gives the permanent handle.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Handle {
    /// The class of the record.
    pub class: ClassId,
    /// Its place in the class, or its provisional number.
    pub id: u64,
    /// The log index that created it, or [`Reference::PROVISIONAL`].
    pub creation: u64,
}

impl Handle {
    /// The reference that names no record in a list. A `ref` field uses null for that, but a list
    /// item cannot be null, so a null written there is stored as this value. Places and log indexes
    /// count from 1, so looking it up never finds a record.
    pub const NOTHING: Reference = Reference { id: 0, creation: 0 };

    /// The handle of the record of `class` that a `ref` field names.
    pub fn from_reference(class: ClassId, reference: Reference) -> Handle {
        Handle { class, id: reference.id, creation: reference.creation }
    }

    /// The value that a `ref` field stores to name this record.
    pub fn reference(&self) -> Reference {
        Reference { id: self.id, creation: self.creation }
    }

    /// True while the record is known only to the transaction that inserted it.
    pub fn is_provisional(&self) -> bool {
        self.creation == Reference::PROVISIONAL
    }
}

impl fmt::Display for Handle {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        if self.is_provisional() {
            write!(f, "class {} provisional record {}", self.class.0, self.id)
        } else {
            write!(f, "class {} record {} of index {}", self.class.0, self.id, self.creation)
        }
    }
}

/// Whether a transaction may write.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum Access {
    /// Reads only; its commit cannot fail.
    ReadOnly,
    /// Reads and writes.
    ReadWrite,
}

/// The isolation level of a transaction that writes.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash)]
pub enum Isolation {
    /// Snapshot isolation: if two concurrent transactions write the same record or the same unique
    /// key, the later commit fails with a conflict. A commit also fails if it makes a reference to
    /// a record that a concurrent commit has already updated or deleted. In the opposite order both
    /// commit, and the reference dangles like any other reference to a deleted record. Write skew
    /// is possible.
    #[default]
    Snapshot,
    /// Strict serializability: a commit also fails if anything the transaction read has changed
    /// since its snapshot. The absence of records in a range and keys that were found free count as
    /// reads. A transaction that wrote nothing counts as read-only, and sees a consistent prefix.
    Serializable,
}
