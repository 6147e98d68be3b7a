//! Many tables that grow above their marks, while threads and workers read earlier versions.

use std::collections::{BTreeMap, VecDeque};
use std::sync::{Arc, mpsc};

use quorate_store::{HeldSnapshot, IndexShape, Mirror, Reader, Reading, Region, Writer};

const TABLES: usize = 12;

/// For each table, the creation of each record. Its key and its image follow from that.
type Model = [BTreeMap<u64, u64>; TABLES];

/// The first table has regular pages. The others have rows of all lengths, and long records.
fn image_of(table: usize, creation: u64) -> Vec<u8> {
    vec![creation as u8; if table == 0 { 20 } else { [3, 20, 20, 200, 300][creation as usize % 5] }]
}

fn new_writer(is_shared: bool) -> Writer<u64> {
    let shapes = vec![vec![IndexShape { is_ordered: false, is_single: true }]; TABLES];
    let new = if is_shared { Region::shared } else { Region::new };
    Writer::new([(); 2].map(|()| new(&shapes, 16 << 20, 5).unwrap()), 0)
}

fn insert(region: &mut Region, table: usize, creation: u64) -> u64 {
    let id = region.take_place(table);
    region.put_record(table, id, creation, &image_of(table, creation));
    region.add_entry(table, 0, &creation.to_le_bytes(), id);
    id
}

/// Mostly inserts. Deletes of the newest records free pages that older nodes still name.
fn change(region: &mut Region, model: &mut Model, number: u64) {
    let random = (number.wrapping_mul(0x9E37_79B9_7F4A_7C15) >> 32) as usize;
    let table = (random / 8 % (2 * TABLES)).saturating_sub(TABLES);
    assert!(region.ensure(&[(table, 1)], 400));
    match random % 8 {
        0 => {
            let Some((id, creation)) = model[table].pop_last() else { return };
            assert!(region.remove_entry(table, 0, &creation.to_le_bytes(), id));
            region.remove_record(table, id);
            region.push_free(table, id);
        }
        1 => {
            region.begin();
            insert(region, table, number);
            region.rollback();
        }
        _ => _ = model[table].insert(insert(region, table, number), number),
    }
}

/// Also asks for the ids and keys that only later versions have.
fn compare(reader: Reader<'_>, model: &Model, number: u64) {
    for (table, records) in model.iter().enumerate() {
        let mut walk = reader.by_place(table);
        for id in 1..reader.next_id(table) + 40 {
            let found = reader.record(table, id).map(|found| found.image.to_vec());
            assert_eq!(found, records.get(&id).map(|creation| image_of(table, *creation)));
            let (next, last) = (records.range(id..).next(), records.range(..=id).next_back());
            assert_eq!(walk.after(id - 1).map(|it| it.0), next.map(|it| *it.0));
            assert_eq!(reader.record_from(table, id).map(|it| it.0), next.map(|it| *it.0));
            assert_eq!(reader.record_up_to(table, id).map(|it| it.0), last.map(|it| *it.0));
        }
        let later = (number + 1..number + 80).map(|creation| (None, creation));
        for (id, creation) in records.iter().map(|(id, it)| (Some(*id), *it)).chain(later) {
            let key = creation.to_le_bytes();
            assert_eq!(reader.ids(table, 0, &key).next(), id);
            assert_eq!(reader.find(table, 0, &key, |_| true).map(|it| it.0), id);
        }
    }
}

/// A thread reads each version while the next ones are written, and again when they are there.
fn race(mut writer: Writer<u64>, session: impl Fn() -> Reading<u64>) {
    let (send, versions) = mpsc::sync_channel::<(HeldSnapshot<u64>, Model)>(0);
    let reader = std::thread::spawn(move || {
        let mut held = VecDeque::new();
        for version in versions {
            held.push_front(version);
            held.truncate(2);
            held.iter().for_each(|(it, model)| compare(it.reader(0), model, it.meta));
        }
    });
    let mut model = Model::default();
    for number in 1..2500 {
        change(writer.region_mut(0), &mut model, number);
        writer.publish(number);
        if number % 37 == 0 {
            send.send((session().hold(), model.clone())).expect("the reader found a fault");
        }
    }
    drop(send);
    reader.join().expect("the reader found a fault");
}

fn race_a_thread(prepare: impl Fn(&mut Region)) {
    let mut writer = new_writer(false);
    prepare(writer.region_mut(0));
    let versions = Arc::clone(writer.versions());
    race(writer, || versions.session());
}

fn race_a_worker(prepare: impl Fn(&mut Region)) {
    let mut writer = new_writer(true);
    prepare(writer.region_mut(0));
    writer.share(|number| [*number; 6], &[], 1).unwrap();
    let mirror = Arc::new(Mirror::new(|words, _| words[0]).unwrap());
    mirror.follow(writer.admit(1, mirror.files().unwrap()).unwrap().0).unwrap();
    race(writer, || mirror.session());
}

#[test]
fn a_thread_sees_nothing_of_later_inserts() {
    race_a_thread(|_| {});
}

#[test]
fn a_worker_sees_nothing_of_later_inserts() {
    race_a_worker(|_| {});
}

#[test]
#[cfg(feature = "planted-bugs")]
fn threads_and_workers_notice_if_the_mark_is_ignored() {
    use quorate_store::Bug::{ReusedInPlace, RowMarkIgnored, TrieMarkIgnored};
    for bug in [RowMarkIgnored, TrieMarkIgnored, ReusedInPlace] {
        let plant = move |region: &mut Region| region.plant(bug);
        assert!(std::panic::catch_unwind(|| race_a_thread(plant)).is_err(), "{bug:?}");
        assert!(std::panic::catch_unwind(|| race_a_worker(plant)).is_err(), "{bug:?}");
    }
}

#[test]
fn inserts_above_the_mark_copy_nothing() {
    let mut writer = new_writer(false);
    let mut held = Vec::new();
    for number in 1..60 {
        assert!(writer.region_mut(0).ensure(&[(0, 1)], 400));
        insert(writer.region_mut(0), 0, number);
        // The first page has no record 0, so the second does not begin at its full size.
        held.extend((number > 8).then(|| writer.hold(number)));
    }
    assert_eq!(writer.memory().retired_bytes, 0);
}

#[test]
fn inserts_that_retire_nothing_keep_few_copies_of_many_roots() {
    let mut writer = new_writer(false);
    for number in 1..200 {
        assert!(writer.region_mut(0).ensure(&[(0, 1)], 400));
        insert(writer.region_mut(0), 0, number);
        writer.publish(number);
        assert!(writer.live_versions() <= 6, "{} versions", writer.live_versions());
    }
}
