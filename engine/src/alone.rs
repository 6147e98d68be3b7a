//! The built-in commit path: one node alone, certify and apply under one lock.
//!
//! The pipeline is the same as in a cluster, but without a tail: a certified write set is applied
//! and published before the next is certified. So a transaction is settled before the next one gets
//! an id, no transaction is submitted twice, and the sequence in its id is its log index.

use std::sync::atomic::Ordering;

use quorate_forks::locks::MutexGuard;
use quorate_schema::Dictionary;

use crate::database::Shared;
use crate::open_writers::OpenWriter;
use crate::store::{Given, REPLICATED};
use crate::transaction::Pinned;
use crate::write_set::WriteSet;
use crate::writer::Writer;
use crate::{Index, Outcome, ReadSet, Refusal, TransactionId};

/// The writer's lock, if the committer has taken it ahead.
pub(crate) type Locked<'s> = Option<MutexGuard<'s, Writer>>;

/// The origin of all transactions of a standalone database.
pub(crate) const ORIGIN: u128 = 0;

/// The outcome of a transaction, given that the log is known up to `visible`.
pub(crate) fn outcome(id: TransactionId, visible: Index) -> Outcome {
    let is_there = id.origin == ORIGIN && (1..=visible.0).contains(&id.sequence);
    if is_there { Outcome::Committed(Index(id.sequence)) } else { Outcome::Unknown }
}

/// Gives a local transaction's write set its id, then certifies, applies and publishes it. Reads of
/// local classes are certified with the rest. The transaction's snapshot, which belongs to
/// `dictionary`, is released after certification, so that publishing can free its memory.
///
/// The footprint is made only if another commit came since the snapshot, or another transaction is
/// open that may conflict with this one.
#[inline(always)]
pub(crate) fn commit(
    shared: &Shared,
    dictionary: &Dictionary,
    write_set: &mut WriteSet<'_>,
    (reads, local_reads): (&ReadSet, &ReadSet),
    (snapshot, open_writer): (Pinned<'_>, Option<OpenWriter<'_>>),
    locked: Locked<'_>,
) -> Result<(Index, TransactionId, Vec<Given>), Refusal> {
    debug_assert!(write_set.is_own, "a foreign write set would get a second id");
    debug_assert_eq!(write_set.snapshot, snapshot.meta.index, "another snapshot is pinned");
    debug_assert!(open_writer.is_some(), "the transaction's history may be forgotten");
    let read = &snapshot.meta;
    let footprint_of = |set: &WriteSet<'_>| set.footprint_in(dictionary, shared.key_points);
    // Computed before the lock is taken, so that other writers need not wait for it. Only a small
    // commit has the lock already.
    let is_overtaken = shared.visible.load(Ordering::Relaxed) != read.index.0;
    let mut footprint = is_overtaken.then(|| footprint_of(write_set));
    let mut writer = locked.unwrap_or_else(|| shared.writer.lock());
    writer.expect_dictionary(read)?;
    let index = writer.root().index.next();
    let id = TransactionId { origin: ORIGIN, sequence: index.0 };
    (write_set.id, write_set.low_water) = (id, id.sequence);
    if !local_reads.is_empty() {
        writer.check_local_reads(read, local_reads)?;
    }
    let verdict = if writer.root().index == write_set.snapshot {
        writer.expect_room(write_set.byte_delta)
    } else {
        let footprint = footprint.get_or_insert_with(|| footprint_of(write_set));
        writer.decide_at_once(write_set.snapshot, write_set.isolation, footprint, reads)
    };
    let verdict = verdict.or_else(|refusal| writer.try_reserve(refusal, None, write_set));
    shared.expiry.review(verdict, &writer.sweeps, (write_set.snapshot, write_set, reads))?;
    drop((snapshot, open_writer));
    let given = writer
        .or_refuse(REPLICATED, write_set, |it| it.apply_unobserved(dictionary, index, write_set))?
        .expect("a write set that was certified under this lock fits the state");
    shared.publish(&mut writer);
    if !shared.forget_history(&mut writer, || true) {
        writer.observe_alone(&footprint.unwrap_or_else(|| footprint_of(write_set)));
    }
    Ok((index, id, given))
}
