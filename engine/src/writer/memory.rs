//! The memory for one write set.
//!
//! A write set gets its worst case beforehand if that is cheap, and then it cannot fail. Otherwise
//! it is applied as an *attempt* of the store, which takes what it uses, and leaves no trace if the
//! memory runs out. Such a write set is admitted to a log after a *trial*: an attempt that is
//! abandoned at its end. The region keeps that memory.

use quorate_schema::bytes::Malformed;
use quorate_schema::{ClassId, Dictionary, Key};
use smallvec::SmallVec;

use super::Writer;
use crate::certify::NO_IDS;
use crate::store::{REPLICATED, Step};
use crate::write_set::WriteSet;
use crate::{Refusal, Tail};

/// Deletes copy what they change, so other write sets leave this much memory for them.
const FOR_DELETES_BYTES: u64 = 512 << 10;

impl Writer {
    /// Makes sure that a write set will find its memory when it is applied after those of `tail`.
    #[inline]
    pub(crate) fn secure_memory(
        &mut self,
        dictionary: &Dictionary,
        tail: &Tail,
        write_set: &WriteSet<'_>,
    ) -> Result<(), Refusal> {
        // Each insert in the tail has at least one byte.
        self.expect_ids(REPLICATED, write_set, tail.growth_bytes())?;
        let headroom_bytes = headroom_bytes(write_set) + tail.growth_bytes();
        if self.ensure_worst_case(REPLICATED, write_set, headroom_bytes) {
            return Ok(());
        }
        // A write set whose snapshot is in the tail need not fit the applied state.
        self.trial(dictionary, write_set, headroom_bytes).map(drop)
    }

    /// Refuses inserts for which their class may have no ids, after `others` more inserts.
    #[inline(always)]
    fn expect_ids(
        &self,
        region: usize,
        write_set: &WriteSet<'_>,
        others: u64,
    ) -> Result<(), Refusal> {
        #[cfg(test)]
        let others = others + tests::IMAGINED_RECORDS.get();
        let wanted = write_set.inserts.len() as u64 + others;
        let has_ids =
            |ClassId(class)| self.store.region(region).places_left(class as usize) >= wanted;
        if write_set.inserts.chunk_by(|a, b| a.class == b.class).all(|run| has_ids(run[0].class)) {
            return Ok(());
        }
        let (used_bytes, allowed_bytes) = (self.root.used_bytes, self.allowed_bytes());
        Err(Refusal::SegmentFull { used_bytes, needed_bytes: NO_IDS, allowed_bytes })
    }

    /// Applies a write set and takes it back.
    pub(super) fn trial(
        &mut self,
        dictionary: &Dictionary,
        write_set: &WriteSet<'_>,
        headroom_bytes: u64,
    ) -> Result<Result<(), Malformed>, Refusal> {
        self.or_refuse(REPLICATED, write_set, |writer| {
            let _for_history = reserve_heap(dictionary, write_set)?;
            let emptied = writer.look_at_emptied(REPLICATED, write_set);
            writer.prepare_region(REPLICATED, write_set, headroom_bytes);
            let region = writer.store.region_mut(REPLICATED);
            let mut step = Step::new(region, dictionary, writer.root.index.next().0);
            step.large = Some(&writer.large);
            step.emptied = &emptied;
            step.headroom_bytes = headroom_bytes;
            step.try_out(write_set)
        })
    }

    /// Repeats `apply` while it lacks memory and some can be freed. Then the write set is refused.
    #[inline(always)]
    pub(crate) fn or_refuse<T>(
        &mut self,
        region: usize,
        write_set: &WriteSet<'_>,
        mut apply: impl FnMut(&mut Writer) -> Result<T, Malformed>,
    ) -> Result<Result<T, Malformed>, Refusal> {
        self.expect_ids(region, write_set, 0)?;
        loop {
            match apply(self) {
                Err(error) if error.is_no_memory() => self.free_memory(region, write_set)?,
                applied => return Ok(applied),
            }
        }
    }

    /// The same for a logged write set. It cannot be refused, so old readers end for it.
    #[inline(always)]
    pub(crate) fn insist<T>(
        &mut self,
        write_set: &WriteSet<'_>,
        mut apply: impl FnMut(&mut Writer) -> Result<T, Malformed>,
    ) -> Result<T, Malformed> {
        for _ in 0..2 {
            match self.or_refuse(REPLICATED, write_set, &mut apply) {
                Ok(applied) => return applied,
                Err(_) => self.make_way_for(write_set),
            }
        }
        Err(Malformed::NO_MEMORY)
    }

    #[cold]
    fn make_way_for(&mut self, write_set: &WriteSet<'_>) {
        self.end_all_readers();
        // Its leader may have a far greater limit, and so more addresses.
        let (region, reserved_bytes) =
            (self.store.region_mut(REPLICATED), self.room.reserved_bytes());
        if region.memory().used_bytes <= reserved_bytes / 2 {
            region.raise_limit(
                reserved_bytes.saturating_add(write_set.growth_bytes().saturating_mul(2)),
            );
        }
    }

    /// Frees some memory that no transaction needs. If there is none, the write set is refused.
    #[cold]
    fn free_memory(&mut self, region: usize, write_set: &WriteSet<'_>) -> Result<(), Refusal> {
        let before = self.store.memory().used_bytes;
        self.store.reclaim();
        if self.store.memory().used_bytes < before
            || self.free_hidden_tables()
            || self.taps.release_images()
        {
            return Ok(());
        }
        // The write set was admitted, so the segment has room: the system refused the memory.
        let (used_bytes, allowed_bytes) = match region {
            REPLICATED => (self.root.used_bytes, self.allowed_bytes()),
            _ => (self.root.used_local_bytes, self.room.allowed_local_bytes()),
        };
        Err(Refusal::by_system(used_bytes, write_set.growth_bytes(), allowed_bytes))
    }

    /// Secures the worst case of a write set, or else begins an attempt. A [`Step`] must follow.
    #[inline(always)]
    pub(super) fn prepare_region(
        &mut self,
        region: usize,
        write_set: &WriteSet<'_>,
        headroom_bytes: u64,
    ) {
        if !self.ensure_worst_case(region, write_set, headroom_bytes) {
            self.store.begin_attempt(region);
        }
    }

    fn ensure_worst_case(
        &mut self,
        region: usize,
        write_set: &WriteSet<'_>,
        headroom_bytes: u64,
    ) -> bool {
        // Most write sets have one short record, which needs no list of tables.
        match one_record(write_set) {
            // Only an attempt can take an emptying back.
            _ if !write_set.emptied.is_empty() => false,
            Some((ClassId(class), bytes)) if bytes <= SHORT_BYTES => {
                let region = self.store.region_mut(region);
                region.ensure_cheaply(&[(class as usize, 1)], (bytes, 0), headroom_bytes)
            }
            _ => self.ensure_any_worst_case(region, write_set, headroom_bytes),
        }
    }

    #[inline(never)]
    fn ensure_any_worst_case(
        &mut self,
        region: usize,
        write_set: &WriteSet<'_>,
        headroom_bytes: u64,
    ) -> bool {
        let reader = self.store.region(region).reader();
        let old_bytes = |ClassId(class), id: u64| {
            reader.record(class as usize, id).map_or(0, |old| old.image.len() as u64)
        };
        let mut bytes = known_bytes(write_set);
        let mut changes: SmallVec<[(usize, u64); 4]> = SmallVec::new();
        // An addition and a patch rewrite the whole record.
        let mut rest = write_set.changes.iter();
        while let Some(change) = rest.next() {
            bytes += if change.is_patch() { old_bytes(change.class, change.id) } else { 0 };
            let mut records = 1;
            rest.take_plain(|next, _| {
                records += usize::from(next.class == change.class);
                next.class == change.class
            });
            count(&mut changes, change.class, records);
        }
        for addition in write_set.additions.iter() {
            bytes += old_bytes(addition.class, addition.id);
            count(&mut changes, addition.class, 1);
        }
        for run in write_set.inserts.chunk_by(|a, b| a.class == b.class) {
            bytes += run.iter().map(|insert| key_bytes(&insert.added)).sum::<u64>();
            count(&mut changes, run[0].class, run.len());
        }
        let more =
            write_set.listed.as_ref().map_or(0, |it| it.growth_bytes(self.store.region(region)));
        if bytes > SHORT_BYTES {
            // A large write set frees dropped tables faster than publishing does, to reuse them.
            self.store.clear_rubble((bytes / 128) as usize);
        }
        self.store.region_mut(region).ensure_cheaply(&changes, (bytes, more), headroom_bytes)
    }
}

/// The memory that a write set must leave if it can still be refused.
#[inline(always)]
pub(super) fn headroom_bytes(write_set: &WriteSet<'_>) -> u64 {
    if write_set.byte_delta < 0 { 0 } else { FOR_DELETES_BYTES }
}

/// Takes about as much of the heap as the footprint of a large write set needs, or its part of the
/// history. Those are ordinary collections, which abort the process if they cannot grow.
#[inline(always)]
pub(crate) fn reserve_heap(
    dictionary: &Dictionary,
    write_set: &WriteSet<'_>,
) -> Result<Vec<u8>, Malformed> {
    /// A shorter write set makes do with the memory that a region leaves to the process.
    const LARGE_BYTES: u64 = 128 << 10;
    if write_set.encoded_bytes < LARGE_BYTES {
        Ok(Vec::new())
    } else {
        reserve_points(dictionary, write_set)
    }
}

#[cold]
fn reserve_points(dictionary: &Dictionary, write_set: &WriteSet<'_>) -> Result<Vec<u8>, Malformed> {
    const POINT_BYTES: usize = 48;
    let classes = dictionary.classes();
    let new_keys = write_set.inserts.iter().map(|it| classes[it.class.0 as usize].indexes.len());
    let keys = write_set.changes.totals.removed_keys
        + write_set.listed.as_ref().map_or(0, |listed| listed.entry_count())
        + new_keys.sum::<usize>();
    // A key with a suffix is remembered in up to three forms.
    let forms = if dictionary.has_key_suffixes() { 3 } else { 1 };
    let points = write_set.operation_count() + forms * keys;
    let mut reserve = Vec::new();
    reserve.try_reserve_exact(points * POINT_BYTES).map_err(|_| Malformed::NO_MEMORY)?;
    Ok(std::hint::black_box(reserve)) // or the compiler would remove the allocation
}

/// A write set up to this length frees no dropped tables before it is applied.
const SHORT_BYTES: u64 = 4096;

/// The bytes that a write set may store, without old images and the keys that its inserts have.
#[inline(always)]
fn known_bytes(write_set: &WriteSet<'_>) -> u64 {
    let key_bytes = write_set.unmade_key_bytes + write_set.changes.totals.new_key_bytes as u64;
    write_set.encoded_bytes + 2 * key_bytes
}

/// Long keys are stored outside the tree nodes, and may be stored again as separators.
#[inline(always)]
fn key_bytes(keys: &[Key]) -> u64 {
    keys.iter().map(|key| 2 * key.bytes.len() as u64).sum()
}

/// The class and the bytes to store, if a write set has one record and needs no old image.
#[inline(always)]
fn one_record(write_set: &WriteSet<'_>) -> Option<(ClassId, u64)> {
    let WriteSet { changes, inserts, additions, listed, .. } = write_set;
    if changes.totals.has_patches || !additions.is_empty() || listed.is_some() {
        return None;
    }
    match (changes.len(), &**inserts) {
        (1, []) => Some((changes.first_class()?, known_bytes(write_set))),
        (0, [insert]) => Some((insert.class, known_bytes(write_set) + key_bytes(&insert.added))),
        _ => None,
    }
}

/// Adds to the number of records that a write set changes in the table of a class.
#[inline(always)]
fn count(tables: &mut SmallVec<[(usize, u64); 4]>, ClassId(class): ClassId, records: usize) {
    match tables.iter_mut().rfind(|(table, _)| *table == class as usize) {
        Some((_, count)) => *count += records as u64,
        None => tables.push((class as usize, records as u64)),
    }
}

#[cfg(test)]
#[allow(clippy::unwrap_used)]
mod tests {
    use std::cell::Cell;

    use super::*;
    use crate::{Access, CommitError, Database, DatabaseParams, Isolation};

    thread_local! {
        /// Records that count against the ids of each class, since no test can make billions.
        pub(super) static IMAGINED_RECORDS: Cell<u64> = const { Cell::new(0) };
    }

    #[test]
    fn a_class_takes_records_up_to_its_last_id_and_again_after_a_delete() {
        const LEFT: u64 = 300;
        let ddl = "declare database d; class T { int8 k; unique hash<k> by_k; tree<k> sorted; };";
        let dictionary = Dictionary::parse(ddl).unwrap();
        let db = Database::open("last_ids", dictionary, DatabaseParams::default()).unwrap();
        // An emptied table gives out its highest ids first.
        let end = u64::from(u32::MAX);
        let first = end - LEFT;
        db.shared.writer.lock().store.region_mut(REPLICATED).set_places(0, end, end - 1);
        IMAGINED_RECORDS.set(first - 1);
        let mut connection = db.connect().unwrap();
        let mut change = |key: i64, is_insert| {
            let transaction = connection.begin(Access::ReadWrite, Isolation::Snapshot).unwrap();
            if is_insert {
                transaction
                    .insert_values("T", &[("k", quorate_schema::Value::Signed(key))])
                    .unwrap();
            } else {
                let handles = Vec::from_iter(transaction.scan("T").unwrap().map(|(it, _)| it));
                assert_eq!((handles.len() as u64, handles[0].id), (LEFT, first));
                transaction.delete(handles[key as usize]).unwrap();
            }
            transaction.commit().map(drop)
        };
        (0..LEFT as i64).for_each(|key| change(key, true).unwrap());
        let refusal = change(-1, true).unwrap_err();
        assert!(matches!(refusal, CommitError::SegmentFull { .. }), "{refusal:?}");
        assert!(refusal.to_string().contains("the most records"), "{refusal}");
        change(7, false).unwrap();
        change(-1, true).unwrap();
        change(-2, true).unwrap_err();
    }
}
