//! Cost follows the present: not the records that a table once had, nor the number of its readers.

use std::collections::{BTreeMap, BTreeSet};

use proptest::prelude::*;
use quorate_store::{IndexShape, Reader, Region, Writer};

const ORDERED: IndexShape = IndexShape { is_ordered: true, is_single: true };

/// The version in which each record was written, which is also its creation.
type Model = BTreeMap<u64, u64>;

fn writer(is_clustered: bool) -> Writer<()> {
    let region = || Region::new(&[vec![ORDERED]], 256 << 20, 1).unwrap();
    let mut first = region();
    if is_clustered {
        first.cluster(0, 0);
    }
    Writer::new([first, region()], ())
}

fn put(region: &mut Region, model: &mut Model, id: u64) {
    assert!(region.ensure(&[(0, 1)], 16));
    if model.insert(id, region.version()).is_none() {
        region.add_entry(0, 0, &id.to_be_bytes(), id);
    }
    region.put_record(0, id, region.version(), &id.to_be_bytes());
}

fn remove(region: &mut Region, model: &mut Model, id: u64) {
    if model.remove(&id).is_some() {
        assert!(region.ensure(&[(0, 1)], 16));
        assert!(region.remove_entry(0, 0, &id.to_be_bytes(), id));
        region.remove_record(0, id);
    }
}

fn walked(reader: Reader<'_>) -> Model {
    let next = |(id, _): &(u64, _)| reader.record_from(0, id + 1);
    let all = std::iter::successors(reader.record_from(0, 0), next);
    all.map(|(id, record)| (id, record.creation)).collect()
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(if cfg!(miri) { 1 } else { 48 }))]

    /// Ranges of ids fill and empty whole nodes of the table of pages, on two of its levels.
    #[test]
    fn versions_keep_their_records_and_later_writes_are_found(
        is_clustered: bool,
        steps in prop::collection::vec((0..5_u8, 0..700_u64, 1..400_u64), 1..30),
    ) {
        const NEAR_A_BORDER: u64 = 16_000;
        let (mut writer, mut model) = (writer(is_clustered), Model::new());
        let (mut held, mut end) = (Vec::new(), NEAR_A_BORDER);
        for (what, back, count) in steps {
            let region = writer.region_mut(0);
            let start = end - back;
            match what {
                0 => (end..end + count).for_each(|id| put(region, &mut model, id)),
                1 => put(region, &mut model, start),
                2 => (start..end).for_each(|id| remove(region, &mut model, id)),
                3 => (start..start + count).for_each(|id| remove(region, &mut model, id)),
                _ => held.push((writer.hold(()), model.clone(), writer.region(0).version())),
            }
            end = model.keys().last().map_or(end, |last| end.max(last + 1));
            writer.publish(());
            writer.reclaim();
        }
        prop_assert_eq!(walked(writer.region(0).reader()), model.clone());
        for (version, then, next) in held {
            let reader = version.reader(0);
            let agrees = |id| reader.record(0, id).is_some() == then.contains_key(&id);
            prop_assert!((0..end).all(agrees));
            prop_assert_eq!(walked(reader), then);
            let mut shown = BTreeSet::new();
            writer.region(0).each_written_since(0, next, |id, _| assert!(shown.insert(id)));
            let written = Vec::from_iter(model.iter().filter(|it| *it.1 >= next).map(|it| *it.0));
            prop_assert!(written.iter().all(|id| shown.contains(id)), "{written:?} in {shown:?}");
        }
    }
}

#[test]
#[cfg(not(miri))]
fn a_drained_table_has_the_nodes_of_its_last_records_only() {
    const PEAK: u64 = 100_000;
    let (mut writer, mut model) = (writer(false), Model::new());
    (1..=PEAK).for_each(|id| put(writer.region_mut(0), &mut model, id));
    writer.publish(());
    let version = writer.region(0).version();
    put(writer.region_mut(0), &mut model, 77);
    let mut shown = 0;
    writer.region(0).each_written_since(0, version, |_, _| shown += 1);
    assert!(shown <= 8, "{shown} records are shown for one write");
    (1..PEAK - 10).for_each(|id| remove(writer.region_mut(0), &mut model, id));
    writer.publish(());
    writer.reclaim();
    let bytes = writer.memory().used_bytes;
    assert!(bytes < 16 << 10, "ten records take {bytes} bytes");
}

#[test]
#[cfg(not(miri))]
fn many_readers_make_reclaims_rare() {
    const READERS: u64 = 990;
    const COMMITS: u64 = 5000;
    let (mut writer, mut model) = (writer(false), Model::new());
    let mut commit = |writer: &mut Writer<()>, number: u64| {
        put(writer.region_mut(0), &mut model, 1 + number % 500);
        writer.publish(());
    };
    let mut readers = Vec::new();
    for number in 0..READERS {
        commit(&mut writer, number);
        readers.push(writer.versions().session().hold());
    }
    let has_reclaimed = |number: &u64| {
        let before = writer.live_versions();
        commit(&mut writer, *number);
        writer.live_versions() <= before
    };
    let reclaims = (0..COMMITS).filter(has_reclaimed).count();
    assert!((1..50).contains(&reclaims), "{reclaims} reclaims in {COMMITS} commits");
}
