//! Counts and sizes of a database, for people and tools.

use std::sync::atomic::{AtomicU64, Ordering};

use quorate_schema::Dictionary;
use quorate_store::{Memory, Version};

use crate::store::{Root, class_in};
use crate::{CommitError, Index};

/// The contents and the activity of a database, at one moment.
///
/// Bytes are counted by the *logical formula* that commits are admitted by: a record takes
/// 64 bytes and its encoded fields, each of its index entries 48 bytes and the key.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Statistics {
    /// The visible log index.
    pub visible_index: Index,
    /// The bytes that replicated classes use.
    pub used_bytes: u64,
    /// How much they may use now, in bytes: 65 % of the memory limit. With the default limit it
    /// rises as far as records like the present ones fit into a third of the RAM.
    pub allowed_bytes: u64,
    /// The bytes that local classes use.
    pub used_local_bytes: u64,
    /// How much they may use, in bytes: 10 % of the memory limit.
    pub allowed_local_bytes: u64,
    /// The log index of the oldest open snapshot. Its data takes memory until its transaction ends.
    pub oldest_snapshot: Index,
    /// The processes that are attached to it. Empty in a worker.
    pub workers: Vec<crate::WorkerInfo>,
    /// The memory that records and indexes take, old versions included, in bytes.
    pub memory_bytes: u64,
    /// The part of that memory that is kept only for transactions on older versions.
    pub retired_bytes: u64,
    /// All memory that the database holds for its data, in bytes: `memory_bytes`, free space that
    /// was not given back, and the second copy during a schema change or a state transfer. Open
    /// transactions, the history and the log come on top.
    pub resident_bytes: u64,
    /// The peak of `memory_bytes` since the database was opened: about the most that was ever
    /// taken from the system.
    pub touched_bytes: u64,
    /// Transactions of this process that wrote and committed since it opened the database. A commit
    /// counts only if a caller waited for its outcome. Calls of procedures count here and in the
    /// next two figures, except those whose procedure returned an error. In a standalone database,
    /// calls that share a transaction count as one.
    pub commits: u64,
    /// Commits of this process refused with a conflict or an old snapshot.
    pub conflicts: u64,
    /// Commits of this process that failed in another way.
    pub failures: u64,
    /// The number of live subscriptions and observers.
    pub subscribers: u64,
    /// How often a subscriber was notified of missed events since the database was opened.
    pub lags: u64,
    /// The records that `expires` and `keep` have deleted here since the database was opened.
    pub expired: u64,
    /// For how long the most overdue record has been due, in milliseconds; 0 if none is due.
    pub expiry_lag_ms: u64,
    /// When the last known backup was completed, in milliseconds since the Unix epoch.
    pub last_backup_unix_ms: Option<u64>,
    /// By class id.
    pub classes: Vec<ClassStatistics>,
}

/// The size of one class.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct ClassStatistics {
    /// Its name.
    pub name: String,
    /// How many records it has.
    pub records: u64,
    /// Places of deleted records, which later inserts reuse.
    pub free_places: u64,
    /// True if its records stay on this node.
    pub local: bool,
    /// True if it only holds the number of a dropped class.
    pub is_placeholder: bool,
    /// In the order of the class's definition.
    pub indexes: Vec<IndexStatistics>,
}

/// The size of one index.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct IndexStatistics {
    /// Its name.
    pub name: String,
    /// How many entries it has: one for each record.
    pub entries: u64,
    /// How many nodes it has: 1 KiB each in an ordered index, half of that in a hash index.
    pub nodes: u64,
}

/// Counts since the database was opened.
#[derive(Debug, Default)]
pub(crate) struct Counters {
    commits: AtomicU64,
    conflicts: AtomicU64,
    failures: AtomicU64,
    /// 0 while none is known.
    last_backup_unix_ms: AtomicU64,
}

/// How a call of a procedure ended, as far as [`Statistics`] tell ends apart.
#[doc(hidden)]
#[derive(Clone, Copy, Debug)]
pub enum Counted {
    Commit,
    Conflict,
    Failure,
}

#[doc(hidden)]
impl crate::Database {
    /// Counts a call whose commit was not one of this database's transactions.
    pub fn count_call(&self, counted: Counted) {
        let Counters { commits, conflicts, failures, .. } = &self.shared.counters;
        let counter = match counted {
            Counted::Commit => commits,
            Counted::Conflict => conflicts,
            Counted::Failure => failures,
        };
        counter.fetch_add(1, Ordering::Relaxed);
    }

    /// Documented as `quorate::Database::note_backup`.
    pub fn note_backup(&self, unix_ms: u64) {
        self.shared.counters.last_backup_unix_ms.fetch_max(unix_ms, Ordering::Relaxed);
    }
}

impl Counters {
    pub(crate) fn count<T>(&self, result: &Result<T, CommitError>) {
        let counter = match result {
            Ok(_) => &self.commits,
            Err(error) if error.is_retryable() => &self.conflicts,
            Err(_) => &self.failures,
        };
        counter.fetch_add(1, Ordering::Relaxed);
    }

    pub(crate) fn statistics(
        &self,
        dictionary: &Dictionary,
        (allowed_bytes, allowed_local_bytes): (u64, u64),
        version: &Version<Root>,
        (memory, oldest_snapshot): (Memory, Index),
        (subscribers, lags): (u64, u64),
    ) -> Statistics {
        let root = &version.meta;
        let mut live = dictionary.live_classes().peekable();
        let classes = dictionary.classes().iter().map(|class| {
            let view = class_in(version, class);
            let indexes = class.indexes.iter().enumerate().map(|(position, index)| {
                let (entries, nodes) = (view.entries(position), view.nodes(position));
                IndexStatistics { name: index.name.clone(), entries, nodes }
            });
            ClassStatistics {
                name: class.name.clone(),
                records: view.records(),
                free_places: view.free_places(),
                local: class.local,
                is_placeholder: live.next_if(|live| live.id == class.id).is_none(),
                indexes: indexes.collect(),
            }
        });
        Statistics {
            visible_index: root.index,
            used_bytes: root.used_bytes,
            allowed_bytes,
            used_local_bytes: root.used_local_bytes,
            allowed_local_bytes,
            oldest_snapshot,
            workers: Vec::new(),
            memory_bytes: memory.used_bytes,
            retired_bytes: memory.retired_bytes.min(memory.used_bytes),
            resident_bytes: 0,
            touched_bytes: memory.touched_bytes,
            commits: self.commits.load(Ordering::Relaxed),
            conflicts: self.conflicts.load(Ordering::Relaxed),
            failures: self.failures.load(Ordering::Relaxed),
            subscribers,
            lags,
            expired: 0,
            expiry_lag_ms: 0,
            last_backup_unix_ms: Some(self.last_backup_unix_ms.load(Ordering::Relaxed))
                .filter(|unix_ms| *unix_ms > 0),
            classes: classes.collect(),
        }
    }
}
