//! How a database is opened.

use crate::room::{LEAST_BYTES, MOST_BYTES};
use crate::{MemoryBudget, OpenError};

/// The parameters of one database, to be changed field by field from [`DatabaseParams::default`].
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct DatabaseParams {
    /// Memory for records and indexes, in bytes; default 128 MiB, from 64 KiB to 1 TiB. With
    /// [`DatabaseParams::with_half_of_memory`] it is ignored.
    ///
    /// Replicated classes may fill 65 % of it and local ones another 10 %, counted by a fixed
    /// formula (see [`Statistics`](crate::Statistics), which has the limits in force); the rest is
    /// room for old versions that running transactions still read. All nodes of a cluster should
    /// set the same size, or none: the leader's decides.
    pub segment_size_bytes: u64,
    /// The machine's memory limits the segment, not `segment_size_bytes`.
    pub(crate) takes_half_of_memory: bool,
    /// The data stands in memory that workers can map.
    pub(crate) is_shared: bool,
    /// The data may grow far beyond the segment's first size.
    pub(crate) may_grow: bool,
    /// Memory for the history that finds conflicts, in bytes; at least 64 KiB. The default is
    /// 64 MiB, or a sixteenth of the memory in a machine or container with less than 1 GiB.
    ///
    /// It holds which records the newest transactions wrote: some 50 to 100 bytes for each. In a
    /// database of up to some 100 000 records, a record that is written repeatedly counts a few
    /// times at most, so a small database takes much less than this. A transaction that began
    /// before the oldest remembered transaction fails with `SnapshotTooOld`. A standalone database
    /// keeps the history of replicated classes only while a read-write transaction is open that may
    /// need it.
    ///
    /// Replicated and local classes each have a history of this size. In addition there may be an
    /// open history generation (a sixteenth, or the writes of 64 transactions), and briefly an
    /// eighth while older generations are joined. In a cluster the leader's value decides.
    pub history_bytes: u64,
    /// How many connections may be open at once; default 10, at least 1.
    pub max_connections: u32,
    /// How long a transaction may be open and still commit its writes, in milliseconds; default 60
    /// 000, 0 for no limit.
    ///
    /// An open transaction holds the memory of its snapshot, and a longer transaction is more
    /// likely to conflict. A transaction that wrote nothing always commits. A transaction that is
    /// too old to commit gets [`CommitError::Expired`](crate::CommitError::Expired) at its next
    /// write.
    pub transaction_limit_ms: u64,
    /// How often `transact` runs its function at most before it gives up; default 100, at least 1.
    pub transact_attempts: u32,
    /// A mistake to make on purpose, to prove that tests find it.
    #[cfg(feature = "planted-bugs")]
    pub bug: Option<crate::Bug>,
}

impl Default for DatabaseParams {
    fn default() -> Self {
        DatabaseParams {
            segment_size_bytes: LEAST_BYTES,
            takes_half_of_memory: false,
            is_shared: false,
            may_grow: false,
            history_bytes: MemoryBudget::of_machine().buffer_bytes(),
            max_connections: 10,
            transaction_limit_ms: 60_000,
            transact_attempts: 100,
            #[cfg(feature = "planted-bugs")]
            bug: None,
        }
    }
}

/// The smallest history: a few hundred transactions.
const HISTORY_MIN_BYTES: u64 = 64 << 10;
/// The smallest segment: a few hundred small records.
const SEGMENT_MIN_BYTES: u64 = 64 << 10;
/// The largest history, far from any overflow of the sums of sizes.
const HISTORY_MAX_BYTES: u64 = 64 << 40;

impl DatabaseParams {
    /// The same parameters with another memory limit, in bytes.
    #[must_use]
    pub fn with_segment_size_bytes(mut self, segment_size_bytes: u64) -> Self {
        self.segment_size_bytes = segment_size_bytes;
        self.takes_half_of_memory = false;
        self
    }

    /// Lets the database grow until it has half of the memory of the machine or container, or
    /// 1 TiB, instead of to a size that the application sets.
    ///
    /// Records of any size may then fill a third of the memory, up to 665 GiB by the formula.
    ///
    /// The databases of a process that use this share that half, and each gets at least 128 MiB. In
    /// a cluster they admit as much data as the smallest node can hold. Python's `open` does this
    /// by default.
    ///
    /// ```
    /// # mod quorate { pub use {quorate_engine::*, quorate_schema::*}; }
    /// use quorate::{Database, DatabaseParams, Dictionary};
    ///
    /// let dictionary = Dictionary::parse("declare database d; class A { signed<4> x; list; };")?;
    /// let params = DatabaseParams::default().with_half_of_memory();
    /// let db = Database::open("d", dictionary, params)?;
    /// assert!(db.statistics().allowed_bytes >= 83 << 20);
    /// # Ok::<(), Box<dyn std::error::Error>>(())
    /// ```
    #[must_use]
    pub fn with_half_of_memory(mut self) -> Self {
        self.takes_half_of_memory = true;
        self
    }

    /// The memory of the machine or container, in bytes; none if the system does not tell.
    /// [`DatabaseParams::with_half_of_memory`] gives a database half of it.
    pub fn machine_memory_bytes() -> Option<u64> {
        quorate_store::memory_bytes()
    }

    /// The lower of `ulimit -d` and `ulimit -v` in bytes, if `segment_size_bytes` is beyond it.
    #[doc(hidden)]
    pub fn exceeded_ulimit_bytes(&self) -> Option<u64> {
        let ulimit_bytes = quorate_forks::limits::limit_bytes()?;
        let is_exceeded = !self.takes_half_of_memory && self.segment_size_bytes > ulimit_bytes;
        is_exceeded.then_some(ulimit_bytes)
    }

    /// The same parameters with another size of the history, in bytes.
    #[must_use]
    pub fn with_history_bytes(mut self, history_bytes: u64) -> Self {
        self.history_bytes = history_bytes;
        self
    }

    /// The same parameters with another limit of connections.
    #[must_use]
    pub fn with_max_connections(mut self, max_connections: u32) -> Self {
        self.max_connections = max_connections;
        self
    }

    /// The same parameters with another limit of how long a transaction may be open, milliseconds.
    #[must_use]
    pub fn with_transaction_limit_ms(mut self, transaction_limit_ms: u64) -> Self {
        self.transaction_limit_ms = transaction_limit_ms;
        self
    }

    /// The same parameters with another limit of attempts of `transact`.
    #[must_use]
    pub fn with_transact_attempts(mut self, transact_attempts: u32) -> Self {
        self.transact_attempts = transact_attempts;
        self
    }

    /// Set by `quorate::Options::shared`.
    #[doc(hidden)]
    #[must_use]
    pub fn with_shared_memory(mut self, is_shared: bool) -> Self {
        self.is_shared = is_shared;
        self
    }

    /// Prepares for [`Database::grow_segment`](crate::Database::grow_segment) up to the machine's
    /// memory, here or in the process that leads. Addresses are taken only when they are needed.
    #[doc(hidden)]
    #[must_use]
    pub fn with_growth(mut self) -> Self {
        self.may_grow = true;
        self
    }

    /// Checks every field; the error names the invalid field.
    pub(crate) fn validate(&self) -> Result<(), OpenError> {
        let wrong = |field, problem| Err(OpenError::InvalidParameter { field, problem });
        if !(SEGMENT_MIN_BYTES..=MOST_BYTES).contains(&self.segment_size_bytes) {
            return wrong("segment_size_bytes", "must be from 64 KiB to 1 TiB");
        }
        if !(HISTORY_MIN_BYTES..=HISTORY_MAX_BYTES).contains(&self.history_bytes) {
            return wrong("history_bytes", "must be from 64 KiB to 64 TiB");
        }
        if self.max_connections == 0 {
            return wrong("max_connections", "must be at least 1");
        }
        if self.transact_attempts == 0 {
            return wrong("transact_attempts", "must be at least 1");
        }
        Ok(())
    }
}
