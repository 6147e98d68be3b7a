//! The health of one node: the figures that it gives to its application and to the other nodes.
//!
//! Nothing here decides anything. A figure that is wrong or late misleads an operator at worst.

use std::time::Duration;

use quorate_consensus::{NodeId, Role};
use quorate_engine::released_texts::{Cause, os_errors};
use quorate_engine::{Index, Remedy, Statistics, WorkerInfo};

use crate::expiry::Expiry;
use crate::phase::Phase;
use crate::problem_kind::ProblemKind;
use crate::slow::Slow;

/// The health of one node, as it reports it. Counts begin when its database is opened.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct NodeHealth {
    /// The name with which its database was opened.
    pub name: String,
    /// The version of its library.
    pub version: String,
    /// [`Phase::Member`] for a standalone database.
    pub phase: Phase,
    /// [`Role::Leader`] for a standalone database, [`Role::Follower`] for a guest.
    pub role: Role,
    /// Whether it can commit.
    pub ready: bool,
    /// The newest transaction that can be read there.
    pub index: Index,
    /// The state of its disk.
    pub storage: StorageState,
    /// The size of its records, by the formula that admits commits.
    pub used_bytes: u64,
    /// The limit of `used_bytes`. Beyond it, commits that add data fail with `SegmentFull`.
    pub allowed_bytes: u64,
    /// The memory that its records and indexes take, with old versions that are still read.
    pub memory_bytes: u64,
    /// Transactions and calls of all nodes that it applied in the last second; none for a
    /// standalone database.
    pub commits_per_second: Option<u64>,
    /// Transactions and calls of procedures of its own application that committed.
    pub commits: u64,
    /// Those that lost a conflict.
    pub conflicts: u64,
    /// Those that failed in another way. A call whose procedure returns an error is not counted,
    /// like a transaction that its application rolls back.
    pub failures: u64,
    /// How long its own commits and calls took, whatever their outcome. Empty for a standalone
    /// database.
    pub latency: Latency,
    /// The number of terms in which it has seen a leader.
    pub leader_changes: u64,
    /// The address that its application gave it, if the cluster's list has another one.
    pub misplaced_at: Option<String>,
    /// The nodes of its list to which it has no connection.
    pub unreachable: Vec<NodeId>,
    /// The thing that holds up the procedures of its leader, which may be this node.
    pub hindrance: Option<Hindrance>,
    /// When it was opened, in milliseconds since the Unix epoch. None for a standalone database,
    /// and from a node of an earlier release, which reports none of the following figures either.
    pub opened_unix_ms: Option<u64>,
    /// When the last backup that it knows of was completed, on any node of its cluster, in
    /// milliseconds since the Unix epoch.
    pub last_backup_unix_ms: Option<u64>,
    /// How long the fsync calls on its log took. Empty for a standalone database.
    pub sync_latency: Latency,
    /// The free space on the file system of its log, at most some seconds ago; none for a
    /// standalone database.
    pub disk_free_bytes: Option<u64>,
    /// Its own certificate, and that of its CA if that has other dates; empty without TLS.
    pub certificates: Vec<Expiry>,
    /// How many guests it serves.
    pub guests: u32,
    /// Its guests. A report that comes over a connection has room for about a hundred.
    pub guest_list: Vec<GuestInfo>,
    /// How many workers are attached to it. They are not among its guests.
    pub workers: u32,
    /// Its workers, those with the oldest snapshots first. A report that comes over a connection
    /// has the first hundred.
    pub worker_list: Vec<WorkerInfo>,
    /// Whether its data directory is encrypted; none without one, and from an earlier release.
    pub encrypted: Option<bool>,
    /// The [fingerprint](quorate_log::Key::fingerprint) of the key that encrypts its data
    /// directory.
    pub key_fingerprint: Option<String>,
    /// The arbiter of its pair; none if neither it nor its cluster has one.
    pub arbiter: Option<ArbiterStatus>,
    /// Its read lease and its current reads; none for a standalone database or a guest, and from an
    /// earlier release.
    pub lease: Option<LeaseStatus>,
    /// Applications get these from [`NodeHealth::problems`].
    #[doc(hidden)]
    pub warnings: Vec<Warning>,
    /// If it leads: the connected nodes that acknowledge none of its log entries.
    #[doc(hidden)]
    pub stalled: Vec<NodeId>,
    /// Its own requests, entries or commits make no progress, so it is not `ready`.
    #[doc(hidden)]
    pub is_stalled: bool,
    /// The ways in which it is slow. Those that delay commits are [problems](Self::problems).
    #[doc(hidden)]
    pub slow: Vec<Slow>,
    /// How many SQL statements it runs for clients. Only `quorate serve` runs any.
    #[doc(hidden)]
    pub statements: u32,
    /// Those statements. A report that comes over a connection has room for about ten long ones.
    #[doc(hidden)]
    pub statement_list: Vec<StatementInfo>,
}

/// An SQL statement that a node runs for a client.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct StatementInfo {
    /// The client's name and address.
    pub client: String,
    /// Its start, without values: the role monitor sees it.
    pub sql: String,
    /// It waits for its client, or for a thread to continue in.
    pub is_waiting: bool,
    /// The time since it began.
    pub elapsed_ms: u64,
    /// The part of that time in which it did not wait so.
    pub busy_ms: u64,
}

/// A pair's arbiter, as one node sees it.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct ArbiterStatus {
    /// The address that this node has for it; none for a tie-breaker, or if it lacks the setting.
    pub address: Option<String>,
    /// Whether this node would continue if the other one failed now.
    pub is_ready: bool,
    /// The node that runs without its peer. The pair cannot survive another failure meanwhile.
    pub alone: Option<NodeId>,
    /// Since when, in milliseconds since the Unix epoch, if that is known.
    pub alone_since_unix_ms: Option<u64>,
    /// Why this node cannot use the arbiter: the rest of a sentence whose subject is the node.
    pub trouble: Option<String>,
}

/// A node's read lease, and what leases and their lack have cost there. The counts include its
/// workers and guests.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct LeaseStatus {
    /// Whether it holds a read lease, so that the commits of all nodes wait for it.
    pub is_held: bool,
    /// How many of its commits and calls have waited for the holders of leases.
    pub waits: u64,
    /// The sum of those waits.
    pub wait_ms: u64,
    /// The current reads that found no lease, and so asked the leader.
    pub unleased_reads: u64,
    /// The reads of SQLite files that fell back to the local copy.
    pub stale_reads: u64,
}

/// A problem that only the node itself can see.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Warning {
    /// Its kind.
    pub kind: ProblemKind,
    /// The rest of a sentence whose subject is the node.
    pub text: String,
}

impl Warning {
    /// A warning of this kind.
    pub fn new(kind: ProblemKind, text: String) -> Self {
        Self { kind, text }
    }
}

/// A guest, as the node that serves it knows it.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct GuestInfo {
    /// The name in its certificate, or a description of its secret.
    pub name: String,
    /// The name of its role, such as "reader".
    pub role: String,
    /// The address from which it connects.
    pub address: String,
    /// The serial number of its certificate, by which it can be revoked.
    pub serial: Option<String>,
    /// When it came, in milliseconds since the Unix epoch.
    pub since_unix_ms: u64,
}

impl GuestInfo {
    #[doc(hidden)]
    pub fn new(
        name: String,
        role: String,
        address: String,
        serial: Option<String>,
        since_unix_ms: u64,
    ) -> Self {
        Self { name, role, address, serial, since_unix_ms }
    }
}

/// The state of a node's disk.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum StorageState {
    /// The node keeps nothing on disk.
    Memory,
    /// The last write succeeded.
    Ok,
    /// The disk accepts no writes for now, or a node's disk has not answered for three seconds. The
    /// node resumes automatically when the disk recovers.
    #[non_exhaustive]
    Stuck {
        /// Since when, in milliseconds since the Unix epoch; none for a standalone database.
        since_unix_ms: Option<u64>,
        /// The system's error text, such as "No space left on device (os error 28)", or "a write
        /// or sync is overdue".
        reason: String,
    },
}

impl StorageState {
    #[doc(hidden)]
    pub fn stuck(since_unix_ms: Option<u64>, reason: String) -> Self {
        Self::Stuck { since_unix_ms, reason }
    }

    /// True if the disk is stuck because it, or the user's quota, is full.
    pub fn is_full(&self) -> bool {
        use std::io::{Error, ErrorKind};
        let Self::Stuck { reason, .. } = self else { return false };
        let mut kinds = os_errors(reason).map(|code| Error::from_raw_os_error(code).kind());
        kinds.any(|kind| matches!(kind, ErrorKind::StorageFull | ErrorKind::QuotaExceeded))
    }

    /// Whether the disk is full, and its node still votes and stores remedies from its reserve.
    pub(crate) fn is_on_reserve(&self) -> bool {
        matches!(self, Self::Stuck { reason, .. } if least_remedy(reason).is_some())
    }

    /// True if it is stuck because its files were deleted.
    #[doc(hidden)]
    pub fn has_lost_files(&self) -> bool {
        matches!(self, Self::Stuck { reason, .. } if Cause::of(reason) == Cause::FilesGone)
    }
}

/// The least remedy for which a disk with this trouble has room; `None` if it stores nothing.
pub(crate) fn least_remedy(trouble: &str) -> Option<Remedy> {
    if let Cause::DiskFull(least) = Cause::of(trouble) { least } else { None }
}

/// A histogram of durations.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct Latency {
    /// How many durations lie in each bucket. The bucket `n` ends at `BOUNDS_US[n]`, inclusive; the
    /// last has no end.
    pub counts: [u64; Latency::BOUNDS_US.len() + 1],
    /// The sum of all durations.
    pub sum_us: u64,
}

impl Latency {
    /// The upper ends of the buckets. They are part of the protocol between nodes.
    pub const BOUNDS_US: [u64; 15] = [
        50, 100, 250, 500, 1_000, 2_500, 5_000, 10_000, 25_000, 50_000, 100_000, 250_000, 500_000,
        1_000_000, 5_000_000,
    ];

    #[doc(hidden)]
    pub fn note(&mut self, duration: Duration) {
        let us = u64::try_from(duration.as_micros()).unwrap_or(u64::MAX);
        self.counts[Self::BOUNDS_US.partition_point(|bound| *bound < us)] += 1;
        self.sum_us = self.sum_us.saturating_add(us);
    }
}

impl NodeHealth {
    /// The health of a standalone database. A node of a cluster replaces the figures that it has.
    #[doc(hidden)]
    pub fn alone(name: &str, statistics: &Statistics, storage: StorageState) -> Self {
        let mut worker_list = statistics.workers.clone();
        worker_list.sort_by_key(|it| (it.oldest_snapshot.is_none(), it.oldest_snapshot));
        Self {
            name: name.to_owned(),
            version: env!("CARGO_PKG_VERSION").to_owned(),
            phase: Phase::Member,
            role: Role::Leader,
            ready: !matches!(storage, StorageState::Stuck { .. }),
            index: statistics.visible_index,
            storage,
            used_bytes: statistics.used_bytes,
            allowed_bytes: statistics.allowed_bytes,
            memory_bytes: statistics.memory_bytes,
            commits_per_second: None,
            commits: statistics.commits,
            conflicts: statistics.conflicts,
            failures: statistics.failures,
            latency: Latency::default(),
            leader_changes: 0,
            misplaced_at: None,
            unreachable: Vec::new(),
            hindrance: None,
            opened_unix_ms: None,
            last_backup_unix_ms: statistics.last_backup_unix_ms,
            sync_latency: Latency::default(),
            encrypted: None,
            key_fingerprint: None,
            arbiter: None,
            lease: None,
            warnings: Vec::new(),
            disk_free_bytes: None,
            certificates: Vec::new(),
            guests: 0,
            guest_list: Vec::new(),
            workers: worker_list.len() as u32,
            worker_list,
            stalled: Vec::new(),
            is_stalled: false,
            slow: Vec::new(),
            statements: 0,
            statement_list: Vec::new(),
        }
    }
}

/// A leader's procedures have been waiting for something else than the database.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Hindrance {
    /// The leader.
    pub node: NodeId,
    /// How long they had waited at the leader's last report.
    pub waited: Duration,
    /// The thing that they wait for, in the words of the leader's application.
    pub cause: String,
}

impl std::fmt::Display for Hindrance {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        let Self { node, waited, cause } = self;
        let seconds = waited.as_secs_f64();
        write!(
            f,
            "the procedures of the leader, node {node}, have waited {seconds:.1} s for {cause}"
        )
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_duration_at_a_bound_belongs_to_the_bucket_that_ends_there() {
        let mut latency = Latency::default();
        for us in [0, 50, 51, 5_000_000, 5_000_001] {
            latency.note(Duration::from_micros(us));
        }
        assert_eq!((&latency.counts[..2], &latency.counts[14..]), (&[2, 1][..], &[1, 1][..]));
        assert_eq!(latency.sum_us, 10_000_102);
    }
}
