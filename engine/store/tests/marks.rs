//! Inserts above the mark beside a reader, in every order and with every value that a weakly
//! ordered processor may show it (loom). `cargo xtask store loom` runs it.
//!
//! The real tables are used. Loom sees their memory through `src/shadow.rs`, in units of 16 bytes,
//! so a row here is exactly one unit.
#![cfg(loom)]
#![allow(clippy::unwrap_used)]

use std::mem::ManuallyDrop;
use std::sync::{Arc, Mutex};

use loom::thread;
use quorate_store::{IndexShape, Region, Slot, Version, Writer};

/// Each version has the ids of its records.
type Ids = Vec<u64>;

/// The ids of the first version, and those of the inserts.
type Case = (&'static [u64], &'static [u64]);

const INTO_A_SHARED_PAGE: Case = (&[1], &[2, 3]);
const INTO_A_NEW_PAGE: Case = (&[1, 2, 3], &[4, 5]);
const UNDER_A_NEW_NODE: Case = (&[256], &[512]);
const BELOW_THE_MARK: Case = (&[1, 3], &[2]);

/// All entries have one hash, so a reader meets each new one.
const KEY: &[u8] = b"key";

fn insert(writer: &mut Writer<Ids>, ids: &mut Ids, id: u64) {
    let region = writer.region_mut(0);
    assert!(region.ensure(&[(0, 1)], 8));
    region.put_record(0, id, id, &[id as u8; 4]);
    region.add_entry(0, 0, KEY, id);
    ids.push(id);
    ids.sort_unstable();
}

fn start((first, _): Case, prepare: fn(&mut Region)) -> (Writer<Ids>, Ids) {
    let shape = IndexShape { is_ordered: false, is_single: true };
    let region = || Region::new(&[vec![shape]], 1 << 20, 1).unwrap();
    let (mut writer, mut ids) = (Writer::new([region(), region()], Ids::new()), Ids::new());
    prepare(writer.region_mut(0));
    first.iter().for_each(|id| insert(&mut writer, &mut ids, *id));
    writer.publish(ids.clone());
    (writer, ids)
}

/// The ways to read. Each is a model of its own, as their loads would multiply.
const READS: [fn(&Version<Ids>, u64); 6] = [
    |version, new| {
        for id in [version.meta[0], new] {
            let image = version.reader(0).record(0, id).map(|found| found.image.to_vec());
            assert_eq!(image, version.meta.contains(&id).then(|| vec![id as u8; 4]));
        }
    },
    |version, new| {
        let found = version.reader(0).record_from(0, new).map(|(id, _)| id);
        assert_eq!(found, version.meta.iter().copied().find(|id| *id >= new));
    },
    |version, _| {
        let found = version.reader(0).record_up_to(0, u64::MAX).unwrap();
        assert_eq!(found.1.creation, *version.meta.last().unwrap());
    },
    |version, _| {
        let (mut walk, last) = (version.reader(0).by_place(0), *version.meta.last().unwrap());
        assert_eq!(walk.after(last - 1).unwrap().1.creation, last);
        assert_eq!(walk.after(last), None);
    },
    |version, _| {
        let mut found: Ids = version.reader(0).ids(0, 0, KEY).collect();
        found.sort_unstable();
        assert_eq!(found, version.meta);
    },
    |version, _| {
        let (id, found) = version.reader(0).find(0, 0, KEY, |_| true).unwrap();
        assert!(version.meta.contains(&id) && found.creation == id);
    },
];

/// The unoptimised store needs more stack than loom gives a thread.
fn spawn(work: impl FnOnce() + Send + 'static) -> thread::JoinHandle<()> {
    thread::Builder::new().stack_size(1 << 16).spawn(work).unwrap()
}

fn check(model: impl Fn() + Copy + Sync + Send + 'static) {
    let mut builder = loom::model::Builder::new();
    builder.preemption_bound = Some(2);
    builder.check(move || spawn(model).join().unwrap());
}

fn beside_a_thread(case: Case, prepare: fn(&mut Region)) {
    for read in READS {
        check(move || {
            let (mut writer, mut ids) = start(case, prepare);
            let mut session = writer.versions().session();
            let reader = spawn(move || read(&session.pin(), case.1[0]));
            for id in case.1 {
                insert(&mut writer, &mut ids, *id);
                writer.publish(ids.clone());
            }
            reader.join().unwrap();
        });
    }
}

/// A worker learns of a version only by the word on the board. Loom does not see the lock, so
/// nothing else orders its reads with the owner's writes.
fn beside_a_worker(case: Case, prepare: fn(&mut Region)) {
    for read in READS {
        check(move || {
            let (mut writer, mut ids) = start(case, prepare);
            let blocks = Arc::new(Mutex::new(vec![Arc::new(writer.hold(ids.clone()))]));
            let slots: Arc<[Slot<()>; 2]> = Arc::default();
            slots[0].set_word(2);
            let seen = (Arc::clone(&slots), Arc::clone(&blocks));
            let worker = spawn(move || {
                // If the owner fails, loom unwinds this thread outside of the model. Dropping a
                // version there would abort the test.
                let seen = ManuallyDrop::new(seen);
                let word = seen.0[1].pin_word(&seen.0[0]);
                let version = ManuallyDrop::new(Arc::clone(&seen.1.lock().unwrap()[word / 2 - 1]));
                read(&version, case.1[0]);
                drop((ManuallyDrop::into_inner(version), ManuallyDrop::into_inner(seen)));
            });
            for (id, block) in case.1.iter().zip(2..) {
                insert(&mut writer, &mut ids, *id);
                let version = Arc::new(writer.hold(ids.clone()));
                blocks.lock().unwrap().push(version);
                slots[0].set_word(2 * block);
            }
            worker.join().unwrap();
        });
    }
}

#[test]
fn a_reader_sees_exactly_its_version() {
    for case in [INTO_A_SHARED_PAGE, INTO_A_NEW_PAGE, UNDER_A_NEW_NODE, BELOW_THE_MARK] {
        beside_a_thread(case, |_| {});
    }
}

#[test]
fn a_worker_sees_exactly_its_version() {
    for case in [INTO_A_SHARED_PAGE, INTO_A_NEW_PAGE, UNDER_A_NEW_NODE, BELOW_THE_MARK] {
        beside_a_worker(case, |_| {});
    }
}

#[cfg(feature = "planted-bugs")]
mod planted {
    use quorate_store::Bug;

    use super::*;

    #[test]
    #[should_panic(expected = "Causality violation")]
    fn a_row_above_the_mark_is_a_race() {
        beside_a_thread(INTO_A_SHARED_PAGE, |region| region.plant(Bug::RowMarkIgnored));
    }

    #[test]
    #[should_panic(expected = "Causality violation")]
    fn a_row_above_the_mark_is_a_race_in_a_worker() {
        beside_a_worker(INTO_A_SHARED_PAGE, |region| region.plant(Bug::RowMarkIgnored));
    }

    #[test]
    #[should_panic(expected = "left == right")]
    fn an_entry_above_the_mark_is_a_wrong_answer() {
        beside_a_worker(INTO_A_SHARED_PAGE, |region| region.plant(Bug::TrieMarkIgnored));
    }

    #[test]
    #[should_panic(expected = "Causality violation")]
    fn a_write_below_the_mark_is_a_race() {
        beside_a_thread(BELOW_THE_MARK, |region| region.plant(Bug::ReusedInPlace));
    }
}
