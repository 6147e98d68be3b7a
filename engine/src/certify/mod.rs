//! Certification: decides from a transaction's reads and writes whether it may enter the log at the
//! next log index.
//!
//! The rule is *first committer wins*. A transaction that ran on snapshot s is refused if anything
//! it depends on was written at a log index after s:
//!
//! ```text
//!   log:   1 2 3 4 5 6 | 7 8 9 | <- next
//!          [   base    ] [tail ]       base: applied, kept in generations above the floor
//!            ^ snapshot = 2            tail: in the leader's log, not applied yet
//!          looks at everything written in 3..=9
//! ```
//!
//! A transaction depends on *points* (64-bit hashes of a record, of a key of a unique index, of the
//! membership of a class) and, if serializable, on *ranges* of index keys, cut to 16 bytes. A
//! collision of hashes or of cut keys costs an unneeded conflict and never hides one. `suffixes`
//! has the keys of an index that ends with the record's integer key.
//!
//! | | is checked against | is remembered as written |
//! | --- | --- | --- |
//! | records updated and deleted, unique keys given and taken | yes, and for adders | yes |
//! | records added to | yes | as adders |
//! | targets of new references | yes | no |
//! | keys of all indexes given and taken, cut | no | yes, as ordered |
//! | membership of classes inserted to or deleted from | no | yes |
//! | points and ranges read, if serializable | yes, points for adders too | no |
//!
//! A record thus has two points. An update or delete writes the record's own point; an addition to
//! its integers writes the *adder* point. Adders are checked against writers, and writers and
//! readers against both. Adders are not checked against each other, since they can be applied in
//! any order.
//!
//! An emptying stands for the deletes of all records of a class: see `ages`. The base does not know
//! the classes of its points, so the writer asks it about each record (`writer::emptying`).
//!
//! Architecture invariant: this module is pure and must compile without `store`. A decision is a
//! function of the log up to the end of the tail and of the configured budget. So a new leader
//! decides as the old one would have.

pub(crate) mod ages;
mod base;
mod footprint;
mod history;
mod points;
mod reservations;
mod runs;
mod suffixes;
mod tail;
mod turns;

pub(crate) use ages::{Ages, Emptying};
pub(crate) use base::{BOUNDARY, Base};
pub use footprint::{Footprint, ReadSet};
pub(crate) use footprint::{RangeRead, key_prefix};
pub(crate) use history::{Generation, History};
pub(crate) use reservations::RESERVE_ATTEMPTS;
pub use reservations::Reservations;
pub use tail::Tail;
pub(crate) use turns::ASKS_FOR_TURN;
pub use turns::Turns;

use thiserror::Error;

use crate::released_texts::DISK_IS_FULL;
use crate::{CommitError, Index, Isolation, Outcome};

/// Why a transaction may not enter the log. A refused submission leaves no trace.
#[derive(Clone, Debug, PartialEq, Eq, Error)]
#[non_exhaustive]
pub enum Refusal {
    /// Something it depends on was written after its snapshot.
    #[error("something it depends on was written after its snapshot")]
    Conflict,
    /// Its snapshot is older than the history kept.
    #[error("its snapshot is older than the history kept, which starts at index {floor}")]
    SnapshotTooOld {
        /// The oldest snapshot that can be certified.
        floor: Index,
    },
    /// Its snapshot is newer than the end of the log: its origin has a different history.
    #[error("its snapshot {snapshot} is newer than the log, which ends at index {last}")]
    SnapshotTooNew {
        /// The snapshot it claims.
        snapshot: Index,
        /// The newest log index.
        last: Index,
    },
    /// It needs more memory than is left.
    #[error("{used_bytes} of {allowed_bytes} bytes are used and {needed_bytes} more are needed")]
    SegmentFull {
        /// The bytes in use, including the tail.
        used_bytes: u64,
        /// The bytes that the transaction would add.
        needed_bytes: u64,
        /// The bytes that may be used.
        allowed_bytes: u64,
    },
    /// The room that is left on disk is reserved for remedies.
    #[error("{DISK_IS_FULL}")]
    DiskFull,
    /// A transaction with its id is in the log already, or settled: this is a repeat, and the
    /// first answer counts.
    #[error("a transaction with its id entered the log before: {0:?}")]
    Known(Outcome),
}

impl Refusal {
    /// The error the transaction's program sees, if this node ran it.
    ///
    /// [`Refusal::Known`] and [`Refusal::SnapshotTooNew`] cannot happen to a transaction certified
    /// where it ran, and read as a conflict.
    pub fn into_commit_error(self) -> CommitError {
        match self {
            Refusal::SnapshotTooOld { floor } => CommitError::SnapshotTooOld { floor },
            Refusal::SegmentFull { used_bytes, needed_bytes, allowed_bytes } => {
                CommitError::SegmentFull { used_bytes, needed_bytes, allowed_bytes }
            }
            Refusal::DiskFull => CommitError::NotStored { reason: DISK_IS_FULL.to_owned() },
            Refusal::Conflict | Refusal::SnapshotTooNew { .. } | Refusal::Known(_) => {
                CommitError::Conflict
            }
        }
    }
}

/// In place of the needed bytes of [`CommitError::SegmentFull`]: a class has no more ids.
pub(crate) const NO_IDS: u64 = u64::MAX;

impl Refusal {
    /// The refusal for memory that the system does not give. Its figures fit into the limit, which
    /// is how [`CommitError::SegmentFull`] tells that cause.
    pub(crate) fn by_system(used_bytes: u64, bytes: u64, allowed_bytes: u64) -> Refusal {
        let needed_bytes = bytes.min(allowed_bytes.checked_sub(used_bytes).unwrap_or(bytes));
        Refusal::SegmentFull { used_bytes, needed_bytes, allowed_bytes }
    }
}

/// How much memory is used and may be used, in bytes by the logical formula.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Budget {
    pub(crate) used_bytes: u64,
    pub(crate) allowed_bytes: u64,
}

/// The transaction to be certified.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Request<'a> {
    pub(crate) snapshot: Index,
    pub(crate) isolation: Isolation,
    pub(crate) footprint: &'a Footprint,
    pub(crate) reads: &'a ReadSet,
}

/// Decides whether `request` may follow everything in `base` and `tail`.
pub(crate) fn certify(
    base: &Base,
    tail: &Tail,
    request: Request<'_>,
    budget: Budget,
) -> Result<(), Refusal> {
    let last = base.last().max(tail.last());
    if request.snapshot > last {
        return Err(Refusal::SnapshotTooNew { snapshot: request.snapshot, last });
    }
    check_reads(base, tail, request.snapshot, request.isolation, request.reads)?;
    let footprint = request.footprint;
    let snapshot = request.snapshot;
    let written =
        |point: &u64| base.written_after(*point, snapshot) || tail.written_after(*point, snapshot);
    let added =
        |point: &u64| base.added_after(*point, snapshot) || tail.added_after(*point, snapshot);
    if footprint.points.iter().any(|point| written(point) || added(point))
        || footprint.dependencies.iter().any(written)
        || footprint.adders.iter().any(written)
        || base.last_emptying().max(tail.last_emptying()) > snapshot
            && footprint.ages.points().iter().any(written)
        || footprint.emptied.iter().any(|it| tail.last_within(it.age()) > Some(snapshot))
    {
        return Err(Refusal::Conflict);
    }
    check_budget(base, tail, footprint.byte_delta, budget)
}

/// Refuses a transaction of an older release that may have used a record of a later emptying.
#[inline]
pub(crate) fn check_without_ages(
    base: &Base,
    tail: &Tail,
    request: Request<'_>,
) -> Result<(), Refusal> {
    let Request { snapshot, footprint: Footprint { dependencies, .. }, reads, .. } = request;
    let is_in_doubt = base.last_emptying().max(tail.last_emptying()) > snapshot
        && snapshot >= base.floor()
        && (!reads.is_empty() && !reads.points.contains(&ages::HAS_AGES)
            || !dependencies.is_empty() && !dependencies.contains(&ages::HAS_AGES))
        && (base.range_written_after(&ages::ANY_EMPTYING, snapshot)
            || tail.range_written_after(&ages::ANY_EMPTYING, snapshot));
    if is_in_doubt { Err(Refusal::Conflict) } else { Ok(()) }
}

/// The newest log index in `tail` that conflicts with `request`, if any.
pub(crate) fn rival(tail: &Tail, request: Request<'_>) -> Option<Index> {
    let Request { snapshot, isolation, footprint, reads } = request;
    let touched = |point: &u64| tail.last_touched(*point);
    let written = |point: &u64| tail.last_written(*point);
    let mut newest = footprint.points.iter().map(touched).max().flatten();
    newest = newest.max(footprint.dependencies.iter().map(written).max().flatten());
    newest = newest.max(footprint.adders.iter().map(written).max().flatten());
    newest = newest.max(footprint.ages.points().iter().map(written).max().flatten());
    newest = newest.max(footprint.emptied.iter().filter_map(|it| tail.last_within(it.age())).max());
    if isolation == Isolation::Serializable {
        newest = newest.max(reads.points.iter().map(touched).max().flatten());
        let ranges = reads.ranges.iter().map(|range| tail.last_in_range(range));
        newest = newest.max(ranges.max().flatten());
    }
    debug_assert!(newest <= Some(tail.last()), "a rival at {newest:?}, after the tail");
    newest.filter(|index| *index > snapshot)
}

/// Certifies the reads alone: the snapshot is not below the floor and, if the transaction is
/// serializable, nothing it read was written since.
pub(crate) fn check_reads(
    base: &Base,
    tail: &Tail,
    snapshot: Index,
    isolation: Isolation,
    reads: &ReadSet,
) -> Result<(), Refusal> {
    if snapshot < base.floor() {
        return Err(Refusal::SnapshotTooOld { floor: base.floor() });
    }
    if isolation == Isolation::Snapshot {
        return Ok(());
    }
    let written =
        |point: &u64| base.written_after(*point, snapshot) || tail.written_after(*point, snapshot);
    let added =
        |point: &u64| base.added_after(*point, snapshot) || tail.added_after(*point, snapshot);
    let range_written = |range: &RangeRead| {
        base.range_written_after(range, snapshot) || tail.range_written_after(range, snapshot)
    };
    if reads.points.iter().any(|point| written(point) || added(point))
        || reads.ranges.iter().any(range_written)
        || reads.is_everything && snapshot < base.last().max(tail.last())
    {
        return Err(Refusal::Conflict);
    }
    Ok(())
}

/// A transaction that shrinks is always admitted: deleting must work when the segment is full.
pub(crate) fn check_budget(
    base: &Base,
    tail: &Tail,
    byte_delta: i64,
    budget: Budget,
) -> Result<(), Refusal> {
    if byte_delta <= 0 {
        return Ok(());
    }
    let pending = i128::from(budget.used_bytes) + tail.byte_delta_after(base.last());
    if pending + i128::from(byte_delta) <= i128::from(budget.allowed_bytes) {
        return Ok(());
    }
    Err(Refusal::SegmentFull {
        used_bytes: u64::try_from(pending).unwrap_or(0),
        needed_bytes: byte_delta.unsigned_abs(),
        allowed_bytes: budget.allowed_bytes,
    })
}
