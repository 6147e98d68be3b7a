//! Misuse of a store by safe code must not reach the data of readers.

use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

use quorate_store::{HeldSnapshot, Publisher, Region, Writer};

const IMAGE: &[u8] = b"as it was when it was published";

fn region() -> Region {
    Region::new(&[vec![]], 1 << 20, 7).unwrap()
}

fn filled() -> Region {
    let mut region = region();
    assert!(region.ensure(&[(0, 1)], 100));
    region.put_record(0, 1, 1, IMAGE);
    region
}

/// A writer some versions on, and a snapshot of the last one.
fn writer_at(version: usize) -> (Writer<()>, HeldSnapshot<()>) {
    let mut writer = Writer::new([filled(), filled()], ());
    (1..version).for_each(|_| writer.publish(()));
    let snapshot = writer.versions().session().hold();
    (writer, snapshot)
}

/// Removes the record and tries every way to free it, ignoring panics.
fn wreck(writer: &mut Writer<()>) {
    for _ in 0..3 {
        let _ = catch_unwind(AssertUnwindSafe(|| {
            writer.region_mut(0).put_record(0, 1, 2, &[0xEE; 31]);
            writer.publish(());
        }));
        let _ = catch_unwind(AssertUnwindSafe(|| writer.reclaim()));
    }
}

fn is_whole(snapshot: &HeldSnapshot<()>) {
    assert_eq!(snapshot.reader(0).record(0, 1).unwrap().image, IMAGE);
}

/// Snapshots may still see it, and the writer would take it for new.
#[test]
fn a_region_that_was_replaced_cannot_come_back() {
    let (mut writer, snapshot) = writer_at(3);
    let old = writer.replace(0, region());
    let replaced = catch_unwind(AssertUnwindSafe(|| writer.replace(0, old)));
    wreck(&mut writer);
    is_whole(&snapshot);
    assert!(replaced.is_err());
}

/// Each writer knows its own snapshots only.
#[test]
fn regions_exchanged_between_writers_are_noticed() {
    let (mut one, snapshot_of_one) = writer_at(3);
    let (mut other, snapshot_of_other) = writer_at(9);
    std::mem::swap(one.region_mut(0), other.region_mut(0));
    wreck(&mut one);
    wreck(&mut other);
    is_whole(&snapshot_of_one);
    is_whole(&snapshot_of_other);
    assert!(catch_unwind(AssertUnwindSafe(|| one.publish(()))).is_err());
}

#[test]
fn a_version_whose_end_panics_ends_once() {
    struct Ending(usize, Arc<[AtomicUsize; 4]>);
    impl Drop for Ending {
        fn drop(&mut self) {
            self.1[self.0].fetch_add(1, Ordering::Relaxed);
            assert!(self.0 != 1, "on purpose");
        }
    }
    let ends: Arc<[AtomicUsize; 4]> = Arc::default();
    let mut head = Publisher::start(1, Ending(0, Arc::clone(&ends)));
    (1..4).for_each(|at| head.publish(at as u64 + 1, Ending(at, Arc::clone(&ends))));
    assert!(catch_unwind(AssertUnwindSafe(|| head.reclaim())).is_err());
    drop(head);
    assert!(ends.iter().all(|count| count.load(Ordering::Relaxed) == 1), "{ends:?}");
}
