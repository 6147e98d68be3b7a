//! The leader's verdict on a transaction, and the reason that the loser's node is told.

use quorate_consensus::Ticks;
use quorate_engine::{
    Applier, DecodedWriteSet, Outcome, Refusal, Reservations, Submission, Tail, TransactionId,
};
use quorate_schema::bytes::{Malformed, Reader};

use super::message::RefusalReason;

/// Why a transaction does not enter the log.
#[derive(Clone, Copy, Debug)]
pub(super) enum Loss {
    /// A copy of it is there already, and the log decides its outcome.
    Duplicate,
    Refused(RefusalReason),
}

/// Decodes and certifies the submission of transaction `id`.
pub(super) fn of_transaction(
    applier: &Applier,
    tail: &Tail,
    (reservations, now): (&mut Reservations, Ticks),
    id: TransactionId,
    bytes: &[u8],
) -> Result<(Submission, DecodedWriteSet), Loss> {
    let (submission, decoded) = read(applier, tail, id, bytes)?;
    let asked = (&submission, &decoded);
    let certified = applier.certify_decoded(tail, asked, reservations, now);
    certified.map_err(|refusal| loss(applier, tail, asked, refusal))?;
    Ok((submission, decoded))
}

/// Decodes the submission of transaction `id` under the applied dictionary.
pub(super) fn read(
    applier: &Applier,
    tail: &Tail,
    id: TransactionId,
    bytes: &[u8],
) -> Result<(Submission, DecodedWriteSet), Loss> {
    match decode(applier, bytes) {
        Ok((submission, _)) if submission.id != id => Err(Loss::Refused(RefusalReason::Malformed)),
        Ok(read) => Ok(read),
        // The first copy is in the log, before a schema change.
        Err(_) if applier.known(tail, id) != Outcome::Unknown => Err(Loss::Duplicate),
        Err(_) => Err(Loss::Refused(unreadable(applier, bytes))),
    }
}

/// What the certifier's refusal of this submission means for its node.
pub(super) fn loss(
    applier: &Applier,
    tail: &Tail,
    asked: (&Submission, &DecodedWriteSet),
    refusal: Refusal,
) -> Loss {
    match refusal {
        Refusal::Known(_) => Loss::Duplicate,
        Refusal::Conflict => Loss::Refused(match applier.rival_of_decoded(tail, asked) {
            Some(to) => RefusalReason::Lost { to },
            None => RefusalReason::Reserved { next: tail.next() },
        }),
        refusal => Loss::Refused(reason(refusal)),
    }
}

/// The work of [`of_transaction`] and of applying the winner, us.
pub(super) fn effort_us(submission: &[u8]) -> u64 {
    let from = &mut Reader::new(submission);
    let write_set = from.bytes().unwrap_or_default();
    effort_of(write_set, from.remaining())
}

/// The same for a write set with reads of this size.
pub(super) fn effort_of(write_set: &[u8], reads_bytes: usize) -> u64 {
    /// The bytes of reads that are decoded and looked up in a microsecond.
    const READ_BYTES_PER_US: usize = 64;
    quorate_engine::effort_us(write_set) + (reads_bytes / READ_BYTES_PER_US) as u64
}

fn decode(applier: &Applier, bytes: &[u8]) -> Result<(Submission, DecodedWriteSet), Malformed> {
    let mut reader = Reader::new(bytes);
    let read = applier.decode_submission(&mut reader)?;
    reader.finish()?;
    Ok(read)
}

/// A write set of an older schema cannot be read any more: its transaction must begin again.
fn unreadable(applier: &Applier, bytes: &[u8]) -> RefusalReason {
    let floor = applier.floor();
    let snapshot = Submission::peek_snapshot(&mut Reader::new(bytes));
    match snapshot {
        Ok(snapshot) if snapshot < floor => RefusalReason::SnapshotTooOld { floor: floor.0 },
        _ => RefusalReason::Malformed,
    }
}

pub(super) fn reason(refusal: Refusal) -> RefusalReason {
    match refusal {
        Refusal::SnapshotTooOld { floor } => RefusalReason::SnapshotTooOld { floor: floor.0 },
        Refusal::SegmentFull { used_bytes, needed_bytes, allowed_bytes } => {
            RefusalReason::SegmentFull { used_bytes, needed_bytes, allowed_bytes }
        }
        Refusal::DiskFull => RefusalReason::DISK_FULL,
        _ => RefusalReason::Conflict,
    }
}
