//! Every error of the engine, one enum for each operation, all convertible to [`Error`].
//!
//! Each message states the failure, the state of the data, and the next step. The variants are for
//! programs; strings in them are for people.
//!
//! Messages end up in logs, so they name classes, fields and indexes, but no contents of records: a
//! key is kept in a field of its error. There are two exceptions, where the error is useless
//! without the value: a value that does not fit its field is described, and a schema change that
//! makes an index unique names a duplicate key.

use quorate_schema::bytes::Malformed;
use quorate_schema::{SchemaDiff, ValueError};
use thiserror::Error;

use crate::names::did_you_mean;
use crate::{Handle, Index, TransactionId};

/// Why a database was not opened.
#[derive(Clone, Debug, PartialEq, Eq, Error)]
#[non_exhaustive]
pub enum OpenError {
    /// The system refused the address space for the segment.
    #[error("no memory for the segment: {problem}; open the database with a smaller one")]
    Memory {
        /// The system's error message.
        problem: String,
    },
    /// A parameter is out of its range.
    #[error("parameter {field} {problem}; nothing was opened")]
    InvalidParameter {
        /// The name of the field of [`DatabaseParams`](crate::DatabaseParams).
        field: &'static str,
        /// The rule that the value breaks.
        problem: &'static str,
    },
}

/// Why no connection was made.
#[derive(Clone, Debug, PartialEq, Eq, Error)]
#[non_exhaustive]
pub enum ConnectError {
    /// As many connections as allowed are open.
    #[error(
        "all {limit} connections are in use; drop one, or open the database with a greater \
         max_connections"
    )]
    ConnectionLimit {
        /// `max_connections`.
        limit: u32,
    },
    /// The database was closed.
    #[error("the database is closed; open it again")]
    Closed,
}

/// Why a database was not closed.
#[derive(Clone, Debug, PartialEq, Eq, Error)]
#[non_exhaustive]
pub enum CloseError {
    /// Connections are open. The database goes on working.
    #[error("{open} connections are still open; drop them first, the database goes on working")]
    ConnectionsOpen {
        /// The number of open connections.
        open: u32,
    },
}

/// Why no transaction was begun.
#[derive(Clone, Debug, PartialEq, Eq, Error)]
#[non_exhaustive]
pub enum BeginError {
    /// The database was closed.
    #[error("the database is closed; open it again")]
    Closed,
    /// The node does not listen yet, so nothing could be committed.
    #[error(
        "nothing was begun, as the node is still opening or is not listening; see its status, or \
         start its listener"
    )]
    NotListening,
    /// The node was stopped. Its data can still be read.
    #[error(
        "the node is stopped; nothing was begun, read from it with a read-only transaction, and \
         write on another node or after opening this one again"
    )]
    Stopped,
    /// Transactions that were ended with [`CommitError::SnapshotEnded`] are still open, and keep
    /// too much memory. The database goes on applying commits.
    #[error(
        "old transactions are still open here, and the old versions that they read take too much \
         memory; nothing was begun, end those transactions, or open the database with a greater \
         segment_size_bytes"
    )]
    OldSnapshots,
    /// A forked child used its parent's shared or attached database.
    #[error("the database belongs to the parent process; nothing was begun, attach to it here")]
    Forked,
    /// The database's default freshness could not be had.
    #[error(
        "nothing was begun, as the data may lack commits: {reason}; try again, or ask for local \
         freshness"
    )]
    #[non_exhaustive]
    NotFresh {
        /// Why it was not confirmed.
        reason: String,
    },
    /// The data may be older than `max_age` allows.
    #[error(
        "nothing was begun, as the data may be older than max_age ({max_age_ms} ms): {reason}; try \
         again when its node is back in a quorum"
    )]
    #[non_exhaustive]
    TooOld {
        /// The limit.
        max_age_ms: u64,
        /// Why it was not confirmed.
        reason: String,
    },
}

impl BeginError {
    /// For the cluster, which decides this.
    #[doc(hidden)]
    pub fn not_fresh(reason: String) -> Self {
        Self::NotFresh { reason }
    }

    /// For the cluster, which decides this.
    #[doc(hidden)]
    pub fn too_old(max_age_ms: u64, reason: String) -> Self {
        Self::TooOld { max_age_ms, reason }
    }
}

/// Why a transaction did not commit.
///
/// Unless it says otherwise, nothing of the transaction is in the database, now or later.
#[derive(Clone, Debug, PartialEq, Eq, Error)]
#[non_exhaustive]
pub enum CommitError {
    /// A concurrent transaction committed first. A transaction that begins after this error sees
    /// that commit, so an immediate retry is useful. (The commit may stay invisible for longer only
    /// if the cluster cannot commit now, or the commit's time limit has passed.)
    #[error("a concurrent transaction wrote what this one used; nothing was written, run it again")]
    Conflict,
    /// The snapshot is older than the history that is kept to find conflicts: much was committed
    /// since the transaction began, or the data was replaced by an image or a schema change.
    #[error(
        "since the transaction began, others committed more than is remembered to find conflicts \
         (from index {floor} on), or the data was replaced; nothing was written, run it \
         again, and if that happens often do less in it or open the database with a greater \
         history_bytes"
    )]
    SnapshotTooOld {
        /// The oldest snapshot that could still be certified.
        floor: Index,
    },
    /// The transaction needs more memory than is left. Deleting makes room.
    #[error("{}", no_memory(*used_bytes, *needed_bytes, *allowed_bytes))]
    SegmentFull {
        /// The bytes that records and indexes use now.
        used_bytes: u64,
        /// The bytes that the transaction would add; 0 if old versions are in its way, which
        /// `used_bytes` then includes.
        needed_bytes: u64,
        /// The bytes that may be used.
        allowed_bytes: u64,
    },
    /// The transaction was open for longer than it may be.
    #[error(
        "the transaction was open for more than {limit_ms} ms; nothing was written, do it quicker \
         on a new snapshot, or open the database with a greater transaction_limit_ms"
    )]
    Expired {
        /// `transaction_limit_ms`.
        limit_ms: u64,
    },
    /// The transaction was among the oldest when old versions took too much memory. Its reads fail
    /// with this error too; everything that it read before is of its snapshot.
    #[error(
        "the transaction was ended: it was among the oldest, and the old versions that they read \
         took too much memory; nothing was written, roll it back and begin another one, and end \
         transactions sooner or open the database with a greater segment_size_bytes"
    )]
    SnapshotEnded,
    /// The transaction is larger than one write set may be.
    #[error(
        "the transaction takes {bytes} bytes, more than {limit_bytes}; nothing was written, split \
         it into smaller ones"
    )]
    TooLarge {
        /// Its size, in bytes.
        bytes: u64,
        /// The limit, in bytes.
        limit_bytes: u64,
    },
    /// The cluster cannot order commits now; the transaction was refused before it entered any log
    /// and will not commit.
    ///
    /// Overload is reported in this way too; see [`CommitError::is_overloaded`].
    #[error("{}", no_quorum(reason))]
    NoQuorum {
        /// Why, for people.
        reason: String,
    },
    /// A database that is kept on disk could not store the transaction.
    #[error("not stored: {reason}; the transaction is nowhere and will not commit")]
    NotStored {
        /// Why, for people.
        reason: String,
    },
    /// The transaction entered a log, and its outcome was not known in time. It may still commit.
    #[error(
        "transaction {0} entered a log and its outcome is not known, as the disk or the other \
         nodes did not answer in time; it may have committed or commit yet, so ask for its outcome \
         by its id before running it again"
    )]
    InDoubt(TransactionId),
    /// The transaction committed and is visible here, but not on every live node within the time
    /// limit, as [`Acknowledge::AllLive`](crate::Acknowledge::AllLive) asked.
    #[error(
        "committed at index {index}{}; do not run it again",
        match &missing[..] {
            [] => ", but a guest or node may not show it yet".to_owned(),
            _ => format!(" and visible here, but node(s) {missing:?} had not applied it in time"),
        }
    )]
    NotEverywhere {
        /// Its log index.
        index: Index,
        /// The live nodes that had not applied it.
        missing: Vec<u32>,
    },
    /// A caller asked for the outcome of the transaction before it had one, and the answer was that
    /// it will never commit.
    #[error("{0} was given up by a query for its outcome; nothing was written, run it again")]
    Fenced(TransactionId),
    /// The node that orders the commits could not read the transaction. It entered no log.
    #[error("{reason}; nothing was written, run the same version on all nodes")]
    Rejected {
        /// Why, for people.
        reason: String,
    },
    /// The node was stopped.
    #[error(
        "the node is stopped; nothing was written, run the transaction on another node or after \
         opening this one again"
    )]
    Stopped,
    /// The node does not listen yet.
    #[error(
        "nothing was written, as the node is still opening or is not listening; see its status, or \
         start its listener"
    )]
    NotListening,
    /// The database is a guest that was opened for reading only.
    #[error(
        "this guest is read-only; nothing was written, visit the cluster without read_only, or \
         attach without it"
    )]
    ReadOnlyGuest,
    /// The database is a guest whose role does not allow the commit.
    #[error("nothing was written: {reason}")]
    Denied {
        /// The guest's role and the one that is needed, for people.
        reason: String,
    },
}

impl CommitError {
    /// True if the same transaction, run again on a new snapshot, may well commit, and running it
    /// again cannot commit it twice.
    pub fn is_retryable(&self) -> bool {
        matches!(self, CommitError::Conflict | CommitError::SnapshotTooOld { .. })
    }

    /// True for a `NoQuorum` whose cause is that too many commits wait. Nothing was written; pause
    /// before the next try.
    pub fn is_overloaded(&self) -> bool {
        matches!(self, CommitError::NoQuorum { reason } if reason.starts_with(OVERLOADED))
    }

    /// The error for which [`CommitError::is_overloaded`] is true.
    #[doc(hidden)]
    pub fn overloaded(cause: impl std::fmt::Display) -> CommitError {
        CommitError::NoQuorum { reason: format!("{OVERLOADED}{cause}") }
    }
}

/// Why an operation of a transaction failed; also everything `transact` can fail with.
///
/// An operation that failed changed nothing, and its transaction goes on.
#[derive(Debug, Error)]
#[non_exhaustive]
pub enum Error {
    /// A [`Lookup`](crate::Lookup) came from a database with another dictionary.
    #[error("this lookup was made by a database with another dictionary; make it with this one")]
    OtherLookup,
    /// The transaction could not be begun.
    #[error(transparent)]
    Begin(#[from] BeginError),
    /// The transaction could not be committed.
    #[error(transparent)]
    Commit(#[from] CommitError),
    /// No connection could be made.
    #[error(transparent)]
    Connect(#[from] ConnectError),
    /// `transact` gave up.
    #[error(
        "gave up after {attempts} attempts, the last one ended with: {last}; raise \
         transact_attempts, or let transactions that run at the same time use less of the same"
    )]
    Exhausted {
        /// How often the function ran.
        attempts: u32,
        /// How the last attempt ended.
        last: CommitError,
    },
    /// An error of the program's own, from the function given to `transact`.
    #[error("{0}")]
    Application(#[source] Box<dyn std::error::Error + Send + Sync>),
    /// A value does not fit its field.
    #[error(transparent)]
    Value(#[from] ValueError),
    /// A committed record, or a record of this transaction, has this key already. The message
    /// leaves the key out, as it may be too sensitive for a log; programs find it here.
    #[error(
        "index {index} of class {class} has this key already; nothing was written, take another \
         key or update the record that has this one"
    )]
    UniqueViolation {
        /// The class.
        class: String,
        /// The unique index.
        index: String,
        /// The key, in readable form; long text and bytes are shown by their length only.
        key: String,
    },
    /// The record does not exist in the transaction's view.
    #[error("the record ({0}) does not exist (any more); nothing was written, look it up again")]
    Gone(Handle),
    /// Add, min or max of a field that is no integer, or part of an index.
    #[error(
        "{class}.{field} {why}, so it cannot be added to; nothing was written, read the record \
         and update it"
    )]
    NotAddable {
        /// The class.
        class: String,
        /// The field.
        field: String,
        /// Why not.
        why: &'static str,
    },
    /// Add, min or max of a field that is null.
    #[error(
        "{class}.{field} is null, so it cannot be added to; nothing was written, update it to a \
         number first"
    )]
    NullAddend {
        /// The class.
        class: String,
        /// The field.
        field: String,
    },
    /// A transaction that writes replicated classes wrote a local one, or the other way round.
    #[error(
        "a transaction writes either replicated or local classes, and {class} is of the other \
         kind; nothing was written, use two transactions"
    )]
    MixedTransaction {
        /// The class refused.
        class: String,
    },
    /// A write in a read-only transaction.
    #[error("the transaction is read-only; nothing was written, begin one for reading and writing")]
    ReadOnlyTransaction,
    /// The autoid of a record that this transaction inserted, before
    /// [`Transaction::autoid`](crate::Transaction::autoid) asked for it.
    #[error("{class}.{field} is given out at commit; ask the commit for it")]
    AutoidPending {
        /// The class.
        class: String,
        /// The field.
        field: String,
    },
    /// A new record cannot have its autoid before the commit, or cannot have the number given.
    #[error("the new {class} did not get its autoid, and the transaction goes on: {reason}")]
    AutoidRefused {
        /// The class.
        class: String,
        /// Why, and the next step.
        reason: String,
    },
    /// The dictionary has no such class.
    #[error("there is no class {name}{}", did_you_mean(hint.as_deref()))]
    UnknownClass {
        /// The name given.
        name: String,
        /// A class with a similar name.
        hint: Option<String>,
    },
    /// The database is a guest that holds other classes only.
    #[error(
        "this guest does not hold class {class}; visit the cluster with it among the classes, \
         and with a certificate that lists it in this spelling, if it lists classes"
    )]
    NotChosen {
        /// The class.
        class: String,
    },
    /// The class has no such field.
    #[error("class {class} has no field {name}{}", did_you_mean(hint.as_deref()))]
    UnknownField {
        /// The class.
        class: String,
        /// The name given.
        name: String,
        /// A field with a similar name.
        hint: Option<String>,
    },
    /// The class has no such index.
    #[error("class {class} has no index {name}{}", did_you_mean(hint.as_deref()))]
    UnknownIndex {
        /// The class.
        class: String,
        /// The name given.
        name: String,
        /// An index with a similar name.
        hint: Option<String>,
    },
    /// The record is of another class than the type it was to be read or written as.
    #[error("the record is of class {found}, not {expected}; nothing was written")]
    WrongClass {
        /// The class asked for.
        expected: String,
        /// The class of the record.
        found: String,
    },
    /// The system refused to start the thread that calls observers.
    #[error("no thread for observers: {problem}; nothing is observed, end other threads first")]
    NoThread {
        /// The system's error message.
        problem: String,
    },
    /// The system refused to start a thread for `transact_async`.
    #[error("no thread for the transaction: {problem}; nothing was begun, end other threads first")]
    NotStarted {
        /// The system's error message.
        problem: String,
    },
    /// The operation needs an ordered index, and was given a hash index.
    #[error("index {index} of class {class} is a hash index: it finds equal keys only, use a tree")]
    NotOrdered {
        /// The class.
        class: String,
        /// The hash index.
        index: String,
    },
    /// The savepoint was released or rolled over, belongs to another transaction, or was set on
    /// the other side of an attempt's bounds.
    #[error(
        "the savepoint is gone, or belongs to another transaction or attempt; nothing was taken \
         back, use a savepoint only in the transaction and attempt that set it"
    )]
    NoSavepoint,
}

impl Error {
    /// An error of the program's own, to leave `transact` with.
    pub fn application(error: impl Into<Box<dyn std::error::Error + Send + Sync>>) -> Error {
        Error::Application(error.into())
    }

    /// True if the same transaction, run again on a new snapshot, may well succeed.
    pub fn is_retryable(&self) -> bool {
        matches!(self, Error::Commit(error) if error.is_retryable())
    }
}

/// Marks overload in a reason. Guests of older releases read no other variant, and show this text.
const OVERLOADED: &str = "the database is overloaded: ";

fn no_quorum(reason: &str) -> String {
    if reason.starts_with(OVERLOADED) {
        return format!("not committed, because {reason}");
    }
    format!(
        "no quorum: {reason}; the transaction entered no log and will not commit, run it again \
         once there is a quorum"
    )
}

/// The message for a transaction without memory. If the segment has room, the system refused.
fn no_memory(used: u64, needed: u64, allowed: u64) -> String {
    if used > allowed && needed > 0 {
        return format!(
            "the segment is full: the records take {used} bytes, more than the {allowed} that this \
             database may have; nothing was written, delete records, close other databases of \
             this process if they share the default size, or open with a greater segment_size_bytes"
        );
    }
    if used > allowed {
        return format!(
            "the segment is full: with old versions that transactions still read {used} bytes are \
             taken, and there may be {allowed}; nothing was written, end transactions that are \
             open for long, delete records, or open with a greater segment_size_bytes"
        );
    }
    if used.saturating_add(needed) <= allowed {
        return format!(
            "the system gives no more memory: {used} bytes are used and {needed} more are needed, \
             and there may be {allowed}; nothing was written, end other programs, let this \
             one have more (ulimit, vm.overcommit_memory), or delete records"
        );
    }
    format!(
        "the segment is full: {used} of {allowed} bytes are used and {needed} more are needed; \
         nothing was written, delete records or open with a greater segment_size_bytes"
    )
}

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
    /// The database is a guest whose role does not allow schema changes.
    #[error("the schema was not changed: {reason}")]
    Denied {
        /// The guest's role and the one that is needed, for people.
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
    /// With its new fields a record exceeds the maximum length, or a new index cannot take it.
    #[error("record {id} of class {class} does not fit the newer schema: {error}")]
    Record {
        /// The class.
        class: String,
        /// The place of the record.
        id: u64,
        /// The error from encoding the record or its keys.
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

/// A fault that [`Database::check`](struct.Database.html#method.check) found: a defect of the
/// engine or of the memory it runs in, never of a program that uses it.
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
    /// An index has another number of entries than the records of its class have keys.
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

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_commit_error_states_its_cause_and_a_remedy() {
        let id = TransactionId { origin: 1, sequence: 2 };
        for (error, why, what_to_do) in [
            (CommitError::InDoubt(id), "disk or the other nodes did not answer", "its outcome by"),
            (CommitError::SnapshotTooOld { floor: Index(7) }, "committed more", "history_bytes"),
        ] {
            let text = error.to_string();
            let told = text.split_once(';').expect("a cause, and then a cure");
            assert!(told.0.contains(why) && told.1.contains(what_to_do), "{text}");
        }
    }

    #[test]
    fn a_lack_of_memory_names_the_parameter() {
        let text = |used_bytes, needed_bytes, allowed_bytes| {
            CommitError::SegmentFull { used_bytes, needed_bytes, allowed_bytes }.to_string()
        };
        let full = text(87_241_000, 1000, 87_241_505);
        assert!(full.ends_with("open with a greater segment_size_bytes"), "{full}");
        assert!(text(1000, 0, 500).contains("old versions"));
        assert!(text(1000, 10, 500).contains("the records take 1000 bytes"));
        assert!(text(10, 10, 500).contains("the system gives no more memory"));
        let _ = text(u64::MAX, u64::MAX, u64::MAX); // another node may say anything
    }
}
