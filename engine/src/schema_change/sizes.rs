//! The size of the data after a schema change, and of the work, without doing the work.
//!
//! The size of shared parts is known. The rest is estimated from a sample of each class, which for
//! a small class is all of it.

use std::borrow::Cow;

use quorate_store::{REGIONS, Reader};

use super::Preparation;
use super::plan::{Plan, Task};
use crate::elements::{self, keys_of};
use crate::keys::{entry_bytes, record_bytes};
use crate::store::{ClassView, Tallies};

/// The limits of the sample of one class.
const SAMPLE_RECORDS: u64 = 512;
const SAMPLE_BYTES: u64 = 2 << 20;

/// Converting this much by the logical formula takes a few milliseconds.
const LITTLE_BYTES: u64 = 1 << 20;

/// The size of a region under the new schema, by the logical formula.
pub(crate) fn estimated_bytes(
    plan: &Plan,
    (number, shown): (usize, Reader<'_>),
    tallies: &Tallies,
) -> u64 {
    let bytes = |task| shared_bytes(task, shown, tallies) + draft_bytes(task, shown, tallies);
    plan.tasks(number).map(bytes).sum()
}

/// True if the classes that `prepared` has not finished are small, before and after the change.
pub(crate) fn is_little_work(
    plan: &Plan,
    prepared: Option<&Preparation>,
    regions: [(Reader<'_>, &Tallies); REGIONS],
) -> bool {
    let is_left = |task: &Task<'_>| {
        let conversion = prepared.and_then(|prepared| prepared.conversion(task.class));
        task.has_work() && !conversion.is_some_and(|conversion| conversion.is_finished())
    };
    let sum = |bytes: fn(Task<'_>, Reader<'_>, &Tallies) -> u64| {
        let of_region = |(number, (shown, tallies))| {
            plan.tasks(number).filter(is_left).map(|task| bytes(task, shown, tallies)).sum::<u64>()
        };
        regions.into_iter().enumerate().map(of_region).sum::<u64>()
    };
    sum(|task, _, tallies| tallies.of(task.shared.old).bytes) <= LITTLE_BYTES
        && sum(draft_bytes) <= 2 * LITTLE_BYTES
}

/// The size of the records and indexes that a new class takes over as they are.
pub(super) fn shared_bytes(task: Task<'_>, shown: Reader<'_>, tallies: &Tallies) -> u64 {
    let view = ClassView::new(shown, task.shared.old);
    let indexes = task.shared.indexes.iter().flatten().map(|position| view.index_bytes(*position));
    let records = if task.shared.is_copied { 0 } else { records_bytes(task, view, tallies) };
    records + indexes.sum::<u64>()
}

/// The size of the old records without their index entries.
fn records_bytes(task: Task<'_>, view: ClassView<'_>, tallies: &Tallies) -> u64 {
    let positions = 0..task.evolution.old_class().indexes.len();
    tallies.of(task.shared.old).bytes - positions.map(|at| view.index_bytes(at)).sum::<u64>()
}

/// The probable size of the finished draft of a class.
fn draft_bytes(task: Task<'_>, shown: Reader<'_>, tallies: &Tallies) -> u64 {
    if !task.has_work() {
        return 0;
    }
    let view = ClassView::new(shown, task.shared.old);
    let is_small = view.records() <= SAMPLE_RECORDS;
    let stride = if is_small { 1 } else { view.next_id() / SAMPLE_RECORDS };
    // Only the growth is sampled, as it varies less than the length of records does.
    let (mut next, mut count, mut read_bytes, mut growth) = (0, 0, 0, 0);
    while read_bytes <= SAMPLE_BYTES
        && let Some((id, old)) = view.record_from(next)
    {
        let converted = task.shared.is_converted.then(|| task.evolution.image(old.image).ok());
        let image = converted.map_or(Some(Cow::Borrowed(old.image)), |new| new.map(Cow::Owned));
        if let Some(image) = image
            && elements::check(task.dictionary, task.class, &image).is_ok()
        {
            let keys =
                task.new_indexes().flat_map(|(_, index)| keys_of(task.dictionary, index, &image));
            let entries: i64 = keys.map(|key| entry_bytes(&key.bytes)).sum();
            if task.dictionary.has_element_index(task.class.id) {
                read_bytes += entries as u64; // making the keys is most of the work
            }
            growth += entries;
            growth += record_bytes(&image) - record_bytes(old.image);
            read_bytes += image.len() as u64;
        }
        (next, count, read_bytes) = (id + stride, count + 1, read_bytes + old.image.len() as u64);
    }
    let growth = i128::from(growth) * i128::from(view.records()) / i128::from(count.max(1_u64));
    let records = if task.shared.is_copied { records_bytes(task, view, tallies) } else { 0 };
    records.saturating_add_signed(growth as i64)
}
