//! An estimate of the work that a write set causes, made without decoding it.
//!
//! A node decides by it whether a write set may be handled in the thread that sends heartbeats. The
//! estimate only has to be right within a small factor, and no result depends on it.

use quorate_schema::bytes::{Malformed, Reader};
use smallvec::SmallVec;

use super::changes::{DELETE, PATCH};
use super::draft::OPERATION_BYTES;
use super::{WriteSet, emptying, listed_weight};

/// The time to decode, certify and apply the change of one record on an ordinary machine, us.
const RECORD_US: usize = 3;

/// The records of an emptied class that are checked and freed in a microsecond.
const EMPTIED_PER_US: usize = 8;

/// The bytes that are checked, copied and hashed in a microsecond.
const BYTES_PER_US: usize = 256;

/// The same for a write set that consists of the shortest records.
const DENSE_BYTES_PER_US: usize = 20;

/// The same for the weight of listed keys: about one short key.
const LISTED_BYTES_PER_US: usize = 16;

/// Counting the records of a longer write set would itself take too long, and counting those of a
/// shorter one is not worth it.
const COUNTED_BYTES: std::ops::Range<usize> = 4 << 10..4 << 20;

/// Version, kind, isolation, id, low water, snapshot and byte delta.
const HEADER_BYTES: usize = 3 + 24 + 3 * 8;

/// About how many microseconds it takes to decode, certify and apply this write set. Any bytes have
/// an estimate, and it takes a few milliseconds at most.
#[inline]
pub fn effort_us(write_set: &[u8]) -> u64 {
    let bytes = write_set.len();
    let counted =
        if COUNTED_BYTES.contains(&bytes) { records(write_set, |_, _| {}).ok() } else { None };
    let dense = bytes / DENSE_BYTES_PER_US;
    let of_records = counted.map_or(dense, |records| records * RECORD_US + bytes / BYTES_PER_US);
    let of_emptied = if WriteSet::has_emptying(write_set) { emptying_us(write_set) } else { 0 };
    (of_records + of_emptied + listed_weight(write_set) / LISTED_BYTES_PER_US) as u64
}

#[cold]
fn emptying_us(write_set: &[u8]) -> usize {
    let from = &mut Reader::new(write_set.get(HEADER_BYTES..).unwrap_or_default());
    emptying::skip(from).unwrap_or(0) / EMPTIED_PER_US
}

/// The classes and ids of the existing records that a write set changes. A small write set may
/// patch, add to or delete long records, and each of them is then copied or hashed.
pub(crate) fn changed_records(write_set: &[u8]) -> SmallVec<[(u32, u64); 2]> {
    let mut changed = SmallVec::new();
    if write_set.len() < COUNTED_BYTES.end {
        let _ = records(write_set, |class, id| changed.push((class, id))); // it is an estimate
    }
    changed
}

/// How many records a write set writes. `changes` gets the class and id of each existing one.
fn records(write_set: &[u8], mut changes: impl FnMut(u32, u64)) -> Result<usize, Malformed> {
    let from = &mut Reader::new(write_set);
    from.raw(HEADER_BYTES)?;
    if WriteSet::has_emptying(write_set) {
        emptying::skip(from)?;
    }
    let dependencies = from.count(8)?;
    from.raw(8 * dependencies)?;
    let changed = from.count(1)?;
    for _ in 0..changed {
        let operation = from.u8()?;
        changes(from.u32()?, from.u64()?);
        skip_change(from, operation)?;
    }
    let inserts = from.count(1)?;
    for _ in 0..inserts {
        from.u32()?;
        from.bytes()?;
    }
    let additions = from.count(1)?;
    for _ in 0..additions {
        changes(from.u32()?, from.u64()?);
        from.u64()?; // creation
        let operations = from.count(OPERATION_BYTES)?;
        from.raw(operations * OPERATION_BYTES)?;
    }
    Ok(changed + inserts + additions)
}

fn skip_change(from: &mut Reader<'_>, operation: u8) -> Result<(), Malformed> {
    from.u64()?; // creation
    if operation != DELETE {
        from.bytes()?;
    }
    if operation == PATCH {
        let kept = from.count(4)?;
        from.raw(4 * kept)?;
    }
    for _ in 0..from.count(1)? {
        from.raw(4 + 1)?; // the index, and whether the key has a null
        from.bytes()?;
    }
    Ok(())
}
