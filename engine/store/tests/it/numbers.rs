//! Large tables of equally long records under short keys: pages in runs, rows read without a
//! header, and leaves that pass entries to their neighbours. None of that may change an answer.

use std::collections::BTreeMap;
use std::ops::ControlFlow;

use quorate_store::{IndexShape, Reader, Region, Writer};

const ORDERED: IndexShape = IndexShape { is_ordered: true, is_single: true };

/// The id and the length of each record, by its key.
type Model = BTreeMap<Vec<u8>, (u64, usize)>;

fn key(id: u64) -> Vec<u8> {
    let scattered = (id ^ id << 21).wrapping_mul(0x9E37_79B9_7F4A_7C15);
    (scattered ^ scattered >> 29).wrapping_mul(0xBF58_476D_1CE4_E5B9).to_be_bytes().to_vec()
}

fn image(id: u64, length: usize) -> Vec<u8> {
    vec![id as u8; length]
}

fn writer(entries_max: usize) -> Writer<()> {
    let region = || {
        let mut region = Region::new(&[vec![ORDERED]], 256 << 20, 7).unwrap();
        region.limit_entries(entries_max);
        region
    };
    Writer::new([region(), region()], ())
}

fn insert(region: &mut Region, model: &mut Model, key: Vec<u8>, id: u64, length: usize) {
    assert!(region.ensure(&[(0, 1)], (key.len() + length) as u64));
    region.add_entry(0, 0, &key, id);
    region.put_record(0, id, id, &image(id, length));
    model.insert(key, (id, length));
}

fn compare(reader: Reader<'_>, model: &Model) {
    let mut entries = reader.entries_of(0, 0);
    assert!(entries.first());
    let mut walked = vec![entries.record()];
    let _: ControlFlow<()> = entries.each(None, |id, stored| {
        walked.push((id, stored));
        ControlFlow::Continue(())
    });
    let keys: Vec<&[u8]> = model.keys().map(Vec::as_slice).collect();
    let mut found = vec![None; keys.len()];
    reader.first_records(0, 0, &keys, &mut found);
    assert_eq!(walked.len(), model.len());
    for ((walked, found), (id, length)) in walked.into_iter().zip(found).zip(model.values()) {
        assert_eq!((walked.0, walked.1.creation), (*id, *id));
        assert_eq!(walked.1.image, image(*id, *length));
        assert_eq!((found, reader.record(0, *id)), (Some(walked), Some(walked.1)));
    }
}

/// Each of the odd lengths comes in the middle of a run, or moves a record out of its page.
#[test]
fn pages_in_runs_hold_their_records_and_are_given_back() {
    for odd in [40, 3, 60, 1000] {
        let (mut writer, mut model) = (writer(64), Model::new());
        for id in 1..5000 {
            let length = if id == 4700 { odd } else { 40 };
            insert(writer.region_mut(0), &mut model, key(id), id, length);
            if id % 1150 == 0 {
                writer.publish(());
            }
        }
        let (held, before) = (writer.hold(()), model.clone());
        let region = writer.region_mut(0);
        for (key, (id, _)) in before.iter().filter(|(_, (id, _))| id % 4 != 3) {
            assert!(region.ensure(&[(0, 1)], 8) && region.remove_entry(0, 0, key, *id));
            region.remove_record(0, *id);
            model.remove(key);
        }
        compare(region.reader(), &model);
        compare(held.reader(0), &before);
        for (key, (id, _)) in &model {
            assert!(region.ensure(&[(0, 1)], 8) && region.remove_entry(0, 0, key, *id));
            region.remove_record(0, *id);
        }
        drop(held);
        writer.publish(());
        writer.reclaim();
        // The tables of pages and runs stay, and the rest of a run that can still be used.
        let most = if odd == 60 { 7000 } else { 14_000 };
        assert!(writer.memory().used_bytes < most, "{odd}: {:?}", writer.memory());
    }
}

#[test]
fn leaves_that_pass_entries_on_keep_every_key_in_every_version() {
    for entries_max in [2, 3, 6, 64] {
        let (mut writer, mut model, mut held) = (writer(entries_max), Model::new(), Vec::new());
        for id in 1..1500 {
            // A few long keys give some leaves tails.
            let length = if id % 97 == 0 { 11 } else { 5 + id as usize % 4 };
            let key = key(id).repeat(2)[..length].to_vec();
            insert(writer.region_mut(0), &mut model, key, id, 8);
            match id % 490 {
                0 => held.push((writer.hold(()), model.clone())),
                _ => writer.publish(()),
            }
        }
        held.iter().for_each(|(held, model)| compare(held.reader(0), model));
    }
}

#[test]
fn numbers_in_random_order_fill_three_quarters_of_their_leaves() {
    const COUNT: u64 = 20_000;
    let mut writer = writer(64);
    let region = writer.region_mut(0);
    for id in 1..=COUNT {
        assert!(region.ensure(&[(0, 1)], 8));
        region.add_entry(0, 0, &key(id), id);
    }
    let nodes = region.reader().nodes(0, 0);
    assert!(nodes * 63 * 3 / 4 < COUNT, "{nodes} nodes for {COUNT} keys");
}
