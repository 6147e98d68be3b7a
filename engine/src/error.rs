//! Every error of the engine, one enum for each operation, all convertible to [`Error`].
//!
//! Each message states the outcome, the cause, and the next step. The variants are for
//! applications; strings in them are for people.
//!
//! Messages end up in logs, so they name classes, fields and indexes, but no contents of records: a
//! key is kept in a field of its error. There are two exceptions, where the error is useless
//! without the value: a value that does not fit its field is described, and a schema change that
//! makes an index unique names a duplicate key.

use quorate_schema::bytes::Malformed;
use quorate_schema::{SchemaDiff, ValueError};
use thiserror::Error;

use crate::message::{Advice, Message, Worded, Wording, in_rust};
use crate::names::did_you_mean;
use crate::released_texts::{Cause, NODE_IS_STOPPED, OVERLOADED, without_outcome};
use crate::{Handle, Index, TransactionId};

/// Why a database was not opened.
#[derive(Clone, Debug, PartialEq, Eq, Error)]
#[non_exhaustive]
pub enum OpenError {
    /// The system refused the address space for the database's memory limit.
    #[error("{}", self.worded(in_rust))]
    Memory {
        /// The system's error message.
        problem: String,
    },
    /// A parameter is out of its range.
    #[error("cannot open the database: parameter {field} {problem}")]
    InvalidParameter {
        /// The name of the field of [`DatabaseParams`](crate::DatabaseParams).
        field: &'static str,
        /// The rule that the value breaks.
        problem: &'static str,
    },
}

impl Worded for OpenError {
    fn worded(&self, wording: Wording) -> String {
        let Self::Memory { problem } = self else { return self.to_string() };
        let step = wording(Advice::LowerMemoryLimit);
        format!("cannot reserve memory for the database: {problem}. {step}")
    }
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
    /// Connections are open. The database continues to work.
    #[error("{open} connections are still open, so the database stays open: drop them first")]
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
        "cannot begin a transaction: the node is still opening or is not listening. Check its \
         status, or start its event loop"
    )]
    NotListening,
    /// The node was stopped. Its data can still be read.
    #[error(
        "cannot begin a write transaction: the node is stopped and only allows reads. Write on \
         another node, or reopen this one"
    )]
    Stopped,
    /// Transactions that were ended with [`CommitError::SnapshotEnded`] are still open, and keep
    /// too much memory. The database continues to apply commits.
    #[error("{}", self.worded(in_rust))]
    OldSnapshots,
    /// A forked child used its parent's shared or attached database.
    #[error(
        "cannot begin a transaction: the database belongs to the parent process. Attach to it in \
         this process"
    )]
    Forked,
    /// The database's default freshness could not be had.
    #[error("{}", self.worded(in_rust))]
    #[non_exhaustive]
    NotFresh {
        /// Why it was not confirmed.
        reason: String,
    },
    /// The data may be older than `max_age` allows.
    #[error("cannot confirm that the data is within max_age ({max_age_ms} ms): {reason}")]
    #[non_exhaustive]
    TooOld {
        /// The limit.
        max_age_ms: u64,
        /// Why it was not confirmed.
        reason: String,
    },
    /// A worker cannot map its owner's data. A later transaction tries again.
    #[error("cannot begin a transaction: {problem}. Raise that limit or free memory, then retry")]
    #[non_exhaustive]
    Memory {
        /// What the system refused, and the limit behind it.
        problem: String,
    },
}

impl Worded for BeginError {
    fn worded(&self, wording: Wording) -> String {
        match self {
            Self::OldSnapshots => format!(
                "cannot begin a transaction: old transactions are still open, and the old versions \
                 that they read use too much memory. End those transactions, or {}",
                wording(Advice::RaiseMemoryLimit)
            ),
            Self::NotFresh { reason } => format!(
                "cannot confirm that the data is up to date: {reason}. To use it anyway, {}",
                wording(Advice::ReadLocally)
            ),
            other => other.to_string(),
        }
    }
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
    #[error("not committed: {}. Retry the transaction", self.cause())]
    Conflict,
    /// The snapshot is older than the history that is kept to find conflicts: much was committed
    /// since the transaction began, or the data was replaced by a state snapshot or a schema
    /// change.
    #[error(
        "not committed: {}. Retry. If this recurs without schema changes, shorten the transaction \
         or reopen with a greater history_bytes (near a ulimit, raise that instead)",
        self.cause()
    )]
    SnapshotTooOld {
        /// The oldest snapshot that could still be certified.
        floor: Index,
    },
    /// The transaction needs more memory than is left. Deleting records frees memory.
    #[error("{}", self.worded(in_rust))]
    SegmentFull {
        /// The bytes that records and indexes use now.
        used_bytes: u64,
        /// The bytes that the transaction would add; 0 if old versions use the memory that it
        /// needs. `used_bytes` then includes them. `u64::MAX` if a class can have no more records.
        needed_bytes: u64,
        /// The bytes that may be used.
        allowed_bytes: u64,
    },
    /// The transaction was open for longer than it may be.
    #[error(
        "not committed: {}. Retry with a shorter transaction, or reopen with a greater \
         transaction_limit_ms",
        self.cause()
    )]
    Expired {
        /// `transaction_limit_ms`.
        limit_ms: u64,
    },
    /// The transaction was among the oldest when old versions took too much memory. Its reads fail
    /// with this error too; everything that it read before is of its snapshot.
    #[error("{}", self.worded(in_rust))]
    SnapshotEnded,
    /// The transaction is larger than one write set may be.
    #[error("not committed: {}. Split it into smaller transactions", self.cause())]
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
    #[error("not committed: {reason}")]
    NoQuorum {
        /// Why, for people.
        reason: String,
    },
    /// A database that is kept on disk could not store the transaction.
    #[error("not committed: {reason}")]
    NotStored {
        /// Why, for people.
        reason: String,
    },
    /// The transaction entered a log, and its outcome was not known in time. It may still commit.
    #[error("{}. Look up its outcome by its id before you retry", self.cause())]
    InDoubt(TransactionId),
    /// The transaction committed and is visible here, but not on every live node within the time
    /// limit, as [`Acknowledge::AllLive`](crate::Acknowledge::AllLive) asked.
    #[error("{}. Do not run it again", self.cause())]
    NotEverywhere {
        /// Its log index.
        index: Index,
        /// The live nodes that had not applied it.
        missing: Vec<u32>,
    },
    /// A caller asked for the outcome of the transaction before it had one, and the answer was that
    /// it will never commit.
    #[error("not committed: {}. Retry the transaction", self.cause())]
    Fenced(TransactionId),
    /// The node that orders the commits could not read the transaction. It entered no log.
    #[error("not committed: {}", without_outcome(reason))]
    Rejected {
        /// Why, for people.
        reason: String,
    },
    /// The node was stopped.
    #[error("not committed: {}. Retry on another node, or reopen this one", self.cause())]
    Stopped,
    /// The node does not listen yet.
    #[error("not committed: {}. Check its status, or start its event loop", self.cause())]
    NotListening,
    /// The database is a guest that was opened for reading only.
    #[error("not committed: {}. Visit the cluster or attach without read_only", self.cause())]
    ReadOnlyGuest,
    /// The database is a guest whose role does not allow the commit.
    #[error("not committed: {reason}")]
    Denied {
        /// The guest's role and the one that is needed, for people.
        reason: String,
    },
}

impl CommitError {
    /// The message without "not committed", and without the advice that it adds to a `reason`.
    #[doc(hidden)]
    pub fn cause(&self) -> String {
        match self {
            Self::Conflict => "a concurrent transaction changed data that this one used".to_owned(),
            Self::SnapshotTooOld { floor } => format!(
                "the snapshot is too old, because the schema was changed, the data was replaced, \
                 or the conflict history only starts at index {floor}"
            ),
            Self::SegmentFull { used_bytes, needed_bytes, allowed_bytes } => {
                no_memory(*used_bytes, *needed_bytes, *allowed_bytes, in_rust).cause
            }
            Self::Expired { limit_ms } => {
                format!("the transaction was open for more than {limit_ms} ms")
            }
            Self::SnapshotEnded => {
                "transaction aborted: it was among the oldest when old versions of records used \
                 too much memory"
                    .to_owned()
            }
            Self::TooLarge { bytes, limit_bytes } => {
                format!("the transaction has {bytes} bytes, and the limit is {limit_bytes}")
            }
            Self::NoQuorum { reason } | Self::NotStored { reason } | Self::Denied { reason } => {
                reason.clone()
            }
            Self::InDoubt(id) => format!(
                "outcome unknown: transaction {id} may have committed or may still commit, because \
                 the disk or the other nodes did not answer in time"
            ),
            Self::NotEverywhere { index, missing } if missing.is_empty() => {
                format!("committed at index {index}, but a guest or node may not show it yet")
            }
            Self::NotEverywhere { index, missing } => format!(
                "committed at index {index} and visible here, but node(s) {missing:?} did not \
                 apply it in time"
            ),
            Self::Fenced(id) => {
                format!("transaction {id} was cancelled by a query for its outcome")
            }
            Self::Rejected { reason } => without_outcome(reason).to_owned(),
            Self::Stopped => NODE_IS_STOPPED.to_owned(),
            Self::NotListening => "the node is still opening or is not listening".to_owned(),
            Self::ReadOnlyGuest => "this guest is read-only".to_owned(),
        }
    }

    /// True if the same transaction, run again on a new snapshot, may well commit, and running it
    /// again cannot commit it twice.
    pub fn is_retryable(&self) -> bool {
        matches!(self, CommitError::Conflict | CommitError::SnapshotTooOld { .. })
    }

    /// True for a `NoQuorum` whose cause is that too many commits wait. Nothing was written; pause
    /// before the next try.
    pub fn is_overloaded(&self) -> bool {
        matches!(self, CommitError::NoQuorum { reason } if Cause::of(reason) == Cause::Overloaded)
    }

    /// The error for which [`CommitError::is_overloaded`] is true.
    #[doc(hidden)]
    pub fn overloaded(cause: impl std::fmt::Display) -> CommitError {
        CommitError::NoQuorum { reason: format!("{OVERLOADED}{cause}") }
    }
}

impl Worded for CommitError {
    fn worded(&self, wording: Wording) -> String {
        match *self {
            Self::SegmentFull { used_bytes, needed_bytes, allowed_bytes } => {
                let why = no_memory(used_bytes, needed_bytes, allowed_bytes, wording);
                format!("not committed: {why}")
            }
            Self::SnapshotEnded => format!(
                "{}. Roll back and retry. If this recurs, shorten transactions or {}",
                self.cause(),
                wording(Advice::RaiseMemoryLimit)
            ),
            _ => self.to_string(),
        }
    }
}

/// Why an operation of a transaction failed; also everything `transact` can fail with.
///
/// An operation that failed changed nothing, and its transaction continues.
#[derive(Debug, Error)]
#[non_exhaustive]
pub enum Error {
    /// A [`Lookup`](crate::Lookup) came from a database with another dictionary.
    #[error(
        "this lookup was created by a database with a different schema. Create it again with this \
         database"
    )]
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
        "not committed after {attempts} attempts: {}. {}",
        last.cause(),
        advice_after_attempts(last)
    )]
    Exhausted {
        /// How often the function ran.
        attempts: u32,
        /// How the last attempt ended.
        last: CommitError,
    },
    /// An error of the application's own, from the function given to `transact`.
    #[error("{0}")]
    Application(#[source] Box<dyn std::error::Error + Send + Sync>),
    /// A value does not fit its field.
    #[error(transparent)]
    Value(#[from] ValueError),
    /// A committed record, or a record of this transaction, has this key already. The message
    /// leaves the key out, as it may be too sensitive for a log; applications find it here.
    #[error(
        "duplicate key in unique index {index} of class {class}. Use a different key, or update \
         the existing record"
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
    #[error("the record ({0}) does not exist or was deleted. Look it up again")]
    Gone(Handle),
    /// Add, min or max of a field that is not an integer, or part of an index.
    #[error(
        "cannot apply add, min or max to {class}.{field}: the field {why}. Read the record and \
         update it instead"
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
        "cannot apply add, min or max to {class}.{field}: the field is null. Set it to a number \
         first"
    )]
    NullAddend {
        /// The class.
        class: String,
        /// The field.
        field: String,
    },
    /// A transaction that writes replicated classes wrote a local one, or the other way round.
    #[error(
        "cannot write to class {class}: one transaction cannot write both replicated and local \
         classes. Use two transactions"
    )]
    MixedTransaction {
        /// The class refused.
        class: String,
    },
    /// A write in a read-only transaction.
    #[error("cannot write: the transaction is read-only. Begin a read-write transaction")]
    ReadOnlyTransaction,
    /// The autoid of a record that this transaction inserted, before
    /// [`Transaction::autoid`](crate::Transaction::autoid) asked for it.
    #[error(
        "{class}.{field} has no value yet: the autoid is assigned at commit. Get it from the \
         result of the commit"
    )]
    AutoidPending {
        /// The class.
        class: String,
        /// The field.
        field: String,
    },
    /// A new record cannot have its autoid before the commit, or cannot have the number given.
    #[error("cannot assign an autoid to the new {class} record: {reason}")]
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
        "this guest does not hold class {class}. Add it to the classes of the visit. If the \
         certificate lists classes, it must list this exact name too"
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
    #[error("the record is of class {found}, not {expected}")]
    WrongClass {
        /// The class asked for.
        expected: String,
        /// The class of the record.
        found: String,
    },
    /// The system refused to start the thread that calls observers.
    #[error(
        "cannot start the thread for observers: {problem}. Reduce the number of threads, then \
         retry"
    )]
    NoThread {
        /// The system's error message.
        problem: String,
    },
    /// The system refused to start a thread for `transact_async`.
    #[error(
        "cannot start a thread for the transaction: {problem}. Reduce the number of threads, then \
         retry"
    )]
    NotStarted {
        /// The system's error message.
        problem: String,
    },
    /// The operation needs an ordered index, and was given a hash index.
    #[error(
        "index {index} of class {class} is a hash index, which only finds equal keys. Use a tree \
         index"
    )]
    NotOrdered {
        /// The class.
        class: String,
        /// The hash index.
        index: String,
    },
    /// The savepoint was released or rolled over, belongs to another transaction, or was set on
    /// the other side of an attempt's bounds.
    #[error(
        "cannot use the savepoint: it no longer exists, or belongs to another transaction or \
         attempt. Use it only in the transaction and attempt that set it"
    )]
    NoSavepoint,
}

impl Error {
    /// An error of the application's own, to leave `transact` with.
    pub fn application(error: impl Into<Box<dyn std::error::Error + Send + Sync>>) -> Error {
        Error::Application(error.into())
    }

    /// True if the same transaction, run again on a new snapshot, may well succeed.
    pub fn is_retryable(&self) -> bool {
        matches!(self, Error::Commit(error) if error.is_retryable())
    }
}

impl Worded for Error {
    fn worded(&self, wording: Wording) -> String {
        match self {
            Self::Begin(error) => error.worded(wording),
            Self::Commit(error) => error.worded(wording),
            other => other.to_string(),
        }
    }
}

fn advice_after_attempts(last: &CommitError) -> &'static str {
    match last {
        CommitError::SnapshotTooOld { .. } => {
            "Shorten the transaction, or reopen with a greater history_bytes (near a ulimit, \
             raise that instead)"
        }
        _ => "Reduce contention between transactions, or increase transact_attempts",
    }
}

/// The message for a transaction without memory. If the segment has room, the system refused.
fn no_memory(used: u64, needed: u64, allowed: u64, wording: Wording) -> Message {
    if needed == crate::certify::NO_IDS {
        return Message::new("a class has the most records that it can have, about 4.29 billion")
            .advise("Delete records of that class, or store new ones in another class");
    }
    let raise = wording(Advice::RaiseMemoryLimit);
    if used > allowed && needed > 0 {
        let cause =
            format!("memory limit exceeded (records use {used} bytes, {allowed} are allowed)");
        return Message::new(cause).advise(format!(
            "Delete records, close other databases in this process if they share the default \
             limit, or {raise}"
        ));
    }
    if used > allowed {
        let cause = format!(
            "memory limit exceeded by old versions that open transactions still read ({used} bytes \
             used in total, {allowed} allowed)"
        );
        return Message::new(cause)
            .advise(format!("End long-running transactions, delete records, or {raise}"));
    }
    if used.saturating_add(needed) <= allowed {
        if needed == 0 {
            let cause = format!(
                "this process is out of memory: the operating system refused more memory ({used} \
                 of {allowed} allowed bytes are used)"
            );
            return Message::new(cause).advise(
                "Raise its limits (ulimit), use smaller transactions, or in a cluster write at \
                 another node",
            );
        }
        let cause = format!(
            "the operating system refused more memory ({used} of {allowed} allowed bytes are used, \
             {needed} more are needed)"
        );
        return Message::new(cause).advise(
            "Free memory or raise the process's limits (ulimit, cgroup, vm.overcommit_memory), in \
             a cluster on a majority of the nodes, or delete records in small batches",
        );
    }
    let step = if needed > allowed { "Store less" } else { "Delete records" };
    let cause = format!(
        "memory limit reached ({used} of {allowed} bytes are used, {needed} more are needed)"
    );
    Message::new(cause).advise(format!("{step}, or {raise}"))
}

/// Why a state snapshot was not installed. The database is as it was.
#[derive(Clone, Debug, PartialEq, Eq, Error)]
#[non_exhaustive]
pub enum ImageError {
    /// There is no memory to build it in.
    #[error(
        "not enough memory for the state snapshot beside the current data: it far exceeds \
         segment_size_bytes, or the operating system refused more. Reopen with a greater \
         segment_size_bytes, or allow this process more memory"
    )]
    Memory,
    /// The checksum is wrong: the bytes were damaged on their way.
    #[error("the state snapshot is damaged: its checksum is {found:#010x}, not {expected:#010x}")]
    Checksum {
        /// The checksum stored in the state snapshot.
        expected: u32,
        /// The checksum computed from its bytes.
        found: u32,
    },
    /// A piece arrived out of order.
    #[error(
        "received piece {found} of a state snapshot, but expected piece {expected}. Start again \
         with the first piece"
    )]
    OutOfOrder {
        /// The number of the piece that was due, from 0.
        expected: u32,
        /// The number of the piece that came.
        found: u32,
    },
    /// A piece has the right number, but belongs to another state snapshot.
    #[error(
        "piece {piece} belongs to a different state snapshot than the previous pieces. Start again \
         with the first piece"
    )]
    OtherImage {
        /// The number of the piece, from 0.
        piece: u32,
    },
    /// Some pieces of the state snapshot are still missing.
    #[error("the state snapshot is incomplete. Push all its pieces first")]
    Incomplete,
    /// The state snapshot has a different schema.
    #[error("the state snapshot has a different schema. Open the database with the same schema")]
    OtherDictionary,
    /// The state snapshot is older than the database's state.
    #[error(
        "the state snapshot is at index {image}, but the database is already at index {applied}"
    )]
    Older {
        /// The log index of the state snapshot.
        image: Index,
        /// The log index of the database.
        applied: Index,
    },
    /// The state snapshot has a format version that this release cannot read.
    #[error("the state snapshot has format version {0}, which this release cannot read")]
    Version(u32),
    /// The bytes are not a state snapshot, or are inconsistent.
    #[error(transparent)]
    Malformed(#[from] Malformed),
}

/// Why the schema of an open database was not changed.
#[derive(Clone, Debug, PartialEq, Eq, Error)]
#[non_exhaustive]
pub enum SchemaChangeError {
    /// Another change came first.
    #[error("the schema was not changed: a concurrent change came first. Retry")]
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
    #[error("the schema was not changed: {reason}")]
    Unavailable {
        /// The missing part.
        reason: String,
    },
    /// The outcome of the change is unknown.
    #[error("the schema may or may not have changed, so check it before you retry: {reason}")]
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
        "cannot apply the new schema: existing records do not fit it. Fix the changes marked with \
         `!`, or use the schema that the records last had:\n{0}"
    )]
    Refused(SchemaDiff),
    /// A new unique index would have a key twice.
    #[error(
        "cannot create unique index {index}: two records of class {class} have the key {key}. \
         Change one of them under the old schema, or declare the index without `unique`"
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
        "cannot apply the new schema: the converted records exceed segment_size_bytes, or the \
         operating system has no memory for them beside the old ones. Make a smaller change, \
         delete records, or reopen with a greater segment_size_bytes"
    )]
    Memory,
}

/// A fault that [`Database::check`](struct.Database.html#method.check) found: a defect of the
/// engine or of the memory it runs in, never of an application that uses it.
#[derive(Clone, Debug, PartialEq, Eq, Error)]
#[non_exhaustive]
pub enum Damage {
    /// An index entry names a record that does not have this key, or is not there.
    #[error(
        "index {index} of class {class} has an entry that does not match the key of record {id}"
    )]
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
    #[error("the stored total for \"{what}\" is {kept:#x}, but the computed total is {found:#x}")]
    Sum {
        /// Which sum.
        what: &'static str,
        /// As it was kept.
        kept: u128,
        /// As computed from all records.
        found: u128,
    },
    /// No fault: nothing was checked, because this worker cannot map its owner's data.
    #[error("not checked: {problem}. Raise that limit, or check in the owner")]
    #[non_exhaustive]
    NotChecked {
        /// What the system refused, and the limit behind it.
        problem: String,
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
            (CommitError::SnapshotTooOld { floor: Index(7) }, "is too old", "history_bytes"),
        ] {
            let text = error.to_string();
            let told = text.split_once(". ").expect("a cause, and then a cure");
            assert!(told.0.contains(why) && told.1.contains(what_to_do), "{text}");
        }
    }

    #[test]
    fn a_wrapped_commit_error_states_its_outcome_once() {
        let inner = CommitError::Expired { limit_ms: 5 }.to_string();
        assert_eq!(CommitError::Rejected { reason: inner.clone() }.to_string(), inner);
        assert_eq!(
            Error::Exhausted { attempts: 3, last: CommitError::Conflict }.to_string(),
            "not committed after 3 attempts: a concurrent transaction changed data that this one \
             used. Reduce contention between transactions, or increase transact_attempts"
        );
    }

    #[test]
    fn an_interface_words_the_advice_and_leaves_the_cause_alone() {
        let error = Error::from(BeginError::not_fresh(in_rust(Advice::ReadLocally)));
        assert_eq!(error.worded(in_rust), error.to_string());
        let text = error.worded(|advice| format!("{advice:?}"));
        assert!(text.ends_with("ask for local freshness. To use it anyway, ReadLocally"), "{text}");
    }

    #[test]
    fn a_lack_of_memory_names_the_parameter() {
        let text = |used_bytes, needed_bytes, allowed_bytes| {
            CommitError::SegmentFull { used_bytes, needed_bytes, allowed_bytes }.to_string()
        };
        let full = text(87_241_000, 1000, 87_241_505);
        assert!(full.ends_with("open with a greater segment_size_bytes"), "{full}");
        assert!(text(1000, 0, 500).contains("old versions"));
        assert!(text(1000, 10, 500).contains("records use 1000 bytes"));
        assert!(text(10, 10, 500).contains("the operating system refused more memory"));
        let _ = text(u64::MAX, u64::MAX, u64::MAX); // another node may say anything
    }
}
