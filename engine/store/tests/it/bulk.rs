//! The bulk writes of a region give the tables that single writes give, and are taken back alike.

use proptest::prelude::*;
use quorate_store::{IndexShape, Reader, Region, Writer};

const SHAPES: [IndexShape; 2] = [
    IndexShape { is_ordered: true, is_single: true },
    IndexShape { is_ordered: true, is_single: false },
];

type Content = (Vec<(u64, u64, Vec<u8>)>, Vec<(Vec<u8>, u64)>);

fn content(reader: Reader<'_>) -> Content {
    let record = |id| reader.record(0, id).map(|one| (id, one.creation, one.image.to_vec()));
    let records: Vec<_> = (0..reader.next_id(0)).filter_map(record).collect();
    let mut all = Vec::new();
    for position in 0..SHAPES.len() {
        let mut entries = reader.entries_of(0, position);
        let mut is_there = entries.first();
        while is_there {
            let (id, key) = (entries.id().expect("it is there"), entries.key().to_vec());
            assert!(reader.has_entry(0, position, &key, id), "a search misses {key:?}");
            all.push((key, id));
            is_there = entries.next();
        }
    }
    assert_eq!(reader.records(0), records.len() as u64);
    assert_eq!(reader.entries(0, 0) + reader.entries(0, 1), all.len() as u64);
    (records, all)
}

type Rows = Vec<(u32, usize)>;

/// Keys with the lengths of their images. A few keys come twice.
fn batches() -> impl Strategy<Value = Vec<Vec<(Vec<u8>, usize)>>> {
    let length = prop_oneof![12 => Just(40_usize), 1 => 0..400_usize];
    let rows = prop::collection::vec((0..50_000_u32, length), 1..80);
    let prefix = prop_oneof![3 => Just(0_usize), 1 => Just(10), 1 => Just(118)];
    prop::collection::vec((rows, 0..4_u32, prefix), 1..6).prop_map(|batches| {
        let batch = |(number, (mut rows, order, prefix)): (u32, (Rows, u32, usize))| {
            match order {
                0 | 1 => rows.sort_unstable(),
                2 => rows.sort_unstable_by(|a, b| b.cmp(a)),
                _ => {}
            }
            let start = if order == 0 { number << 16 } else { 0 };
            let key = |key: u32| [&vec![9; prefix][..], &(start + key).to_be_bytes()].concat();
            rows.into_iter().map(|(number, length)| (key(number), length)).collect()
        };
        (0..).zip(batches).map(batch).collect()
    })
}

fn write(region: &mut Region, rows: &[(Vec<u8>, usize)], creation: u64, is_bulk: bool) {
    assert!(region.ensure(&[(0, 2 * rows.len() as u64)], 2000 * rows.len() as u64));
    let ids: Vec<u64> = rows.iter().map(|_| region.take_place(0)).collect();
    let image = |(key, length): &(Vec<u8>, usize)| vec![key[key.len() - 1]; *length];
    let images: Vec<_> = rows.iter().map(image).zip(ids.iter().copied()).collect();
    let keys: Vec<_> = rows.iter().map(|(key, _)| key).zip(ids.iter().copied()).collect();
    if is_bulk {
        region.put_new_records(0, creation, &images);
        (0..SHAPES.len()).for_each(|at| _ = region.try_add_entries(0, at, &keys));
    } else {
        images.iter().for_each(|(image, id)| region.put_record(0, *id, creation, image));
        for at in 0..SHAPES.len() {
            _ = keys.iter().all(|(key, id)| region.try_add_entry(0, at, key, *id));
        }
    }
    // Older records change: their middle third stays, and so does mostly their length.
    for (id, (image, _)) in (1..ids[0]).step_by(3).zip(&images) {
        let old = region.reader().record(0, id).expect("nothing is removed");
        let (created, middle) = (old.creation, old.image.len() / 3..old.image.len() * 2 / 3);
        let (before, behind) = image.split_at(image.len() / 3);
        let behind = &behind[behind.len().min(middle.len())..];
        let whole = [before, &old.image[middle.clone()], behind].concat();
        if !is_bulk {
            region.put_record(0, id, created, &whole);
        } else if !region.splice_record(
            0,
            id,
            &[before, behind].concat(),
            &[(before.len(), middle)],
        ) {
            region.update_record(0, id, created, &whole);
        }
    }
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(if cfg!(miri) { 1 } else { 100 }))]

    #[test]
    fn bulk_writes_are_as_single_ones(
        batches in batches(),
        most in prop_oneof![2..6_usize, Just(63)],
    ) {
        let region = || {
            let mut region = Region::new(&[SHAPES.to_vec()], 64 << 20, 7).expect("it is small");
            region.limit_entries(most);
            region
        };
        let mut writer = Writer::new([region(), region()], ());
        for (rows, creation) in batches.iter().zip(1..) {
            let (held, before) = (writer.hold(()), content(writer.region(0).reader()));
            let bulk = writer.region_mut(0);
            bulk.begin();
            write(bulk, rows, creation, true);
            bulk.rollback();
            prop_assert_eq!(&content(bulk.reader()), &before);
            write(bulk, rows, creation, true);
            write(writer.region_mut(1), rows, creation, false);
            prop_assert_eq!(content(writer.region(0).reader()), content(writer.region(1).reader()));
            writer.publish(());
            writer.reclaim();
            prop_assert_eq!(content(held.reader(0)), before);
        }
    }
}

#[test]
fn a_run_of_hashed_keys_ends_at_a_duplicate_and_can_be_taken_back() {
    let shape = IndexShape { is_ordered: false, is_single: true };
    let mut region = Region::new(&[vec![shape]], 16 << 20, 1).unwrap();
    let has_key = Some(|image: &[u8], key: &[u8]| image == key);
    // A record is its own key. The first run is good; the others repeat an old key or a new one.
    for (ids, last_key, is_added) in
        [(1..100, 100, true), (101..200, 7, false), (101..200, 199, false)]
    {
        let mut run: Vec<_> = ids.clone().map(|id: u64| (id.to_le_bytes(), id)).collect();
        run.push((u64::to_le_bytes(last_key), ids.end));
        assert!(region.ensure(&[(0, 100)], 1600));
        region.begin();
        region.put_new_records(0, 1, &run);
        assert_eq!(region.try_add_hashed(0, 0, &run, has_key), is_added);
        if is_added {
            region.commit()
        } else {
            region.rollback()
        }
        for id in 1..=200_u64 {
            let found = region.reader().find(0, 0, &id.to_le_bytes(), |_| true);
            assert_eq!(found.map(|(id, _)| id), (id <= 100).then_some(id));
        }
    }
}
