//! Drafts and new lists of tables: versions see neither early nor late, and no object is lost.

use std::panic::{AssertUnwindSafe, catch_unwind};

use quorate_store::{Assembly, IndexShape, Origin, Reader, Region, Writer};

const SHAPES: [IndexShape; 3] = [
    IndexShape { is_ordered: true, is_single: true },
    IndexShape { is_ordered: false, is_single: true },
    IndexShape { is_ordered: false, is_single: false },
];

/// Enough for pages in runs.
const RECORDS: u64 = if cfg!(miri) { 40 } else { 4500 };

fn writer() -> Writer<()> {
    let region = || Region::new(&[Vec::new()], 256 << 20, 1).unwrap();
    Writer::new([region(), region()], ())
}

/// Serves as image and as key. With `has_long`, some need objects of their own.
fn bytes(id: u64, has_long: bool) -> Vec<u8> {
    let length = if has_long && id.is_multiple_of(7) { 600 } else { 8 };
    id.wrapping_mul(0x9E37_79B9_7F4A_7C15).to_be_bytes().repeat(length / 8)
}

/// Fills the first draft, and publishes now and then.
fn fill(writer: &mut Writer<()>, clustered_by: Option<usize>, has_long: bool) {
    writer.region_mut(0).with_drafts(|drafts| drafts.add(&SHAPES, clustered_by));
    for id in 1..=RECORDS {
        writer.region_mut(0).with_drafts(|drafts| {
            let bytes = bytes(id, has_long);
            assert!(drafts.ensure(0, 1, 8 * bytes.len() as u64));
            assert!((0..SHAPES.len()).all(|at| drafts.try_add_entry(0, at, &bytes, id)));
            drafts.put_record(0, id, 1, &bytes);
        });
        if id.is_multiple_of(16) {
            writer.publish(());
        }
    }
}

fn all_of(origin: Origin) -> Assembly {
    let indexes = (0..SHAPES.len()).map(|position| (origin, position)).collect();
    Assembly { places: origin, records: origin, indexes }
}

fn expect_all(reader: Reader<'_>, has_long: bool) {
    for id in 1..=RECORDS {
        let bytes = bytes(id, has_long);
        assert_eq!(reader.record(0, id).unwrap().image, bytes);
        assert!((0..SHAPES.len()).all(|position| reader.has_entry(0, position, &bytes, id)));
    }
}

#[test]
fn a_draft_is_shown_from_its_assembly_on_and_freed_after_its_last_reader() {
    for (clustered_by, has_long) in [(None, false), (None, true), (Some(0), true)] {
        let mut writer = writer();
        fill(&mut writer, clustered_by, has_long);
        assert_eq!((writer.memory().used_bytes, writer.memory().retired_bytes), (0, 0));
        let before = writer.hold(());
        writer.region_mut(0).assemble(&[all_of(Origin::Draft(0))], &[]);
        let shown = writer.hold(());
        writer.region_mut(0).assemble(&[], &[]);
        while writer.memory().dropped_bytes > 0 {
            writer.publish(());
        }
        fill(&mut writer, None, !has_long);
        assert_eq!(before.reader(0).records(0), 0);
        expect_all(shown.reader(0), has_long);
        drop((before, shown));
        writer.region_mut(0).drop_drafts();
        writer.clear_rubble(usize::MAX);
        assert_eq!(writer.memory().used_bytes, 0, "{clustered_by:?}, {has_long}");
    }
}

#[test]
fn a_wrong_assembly_changes_nothing() {
    let mut writer = writer();
    fill(&mut writer, Some(0), false);
    let whole = all_of(Origin::Draft(0));
    let twice = vec![whole.clone(), whole.clone()];
    let without_index = vec![Assembly { indexes: Vec::new(), ..whole.clone() }];
    let without_records = vec![Assembly { records: Origin::Shown(0), ..whole.clone() }];
    for wrong in [twice, without_index, without_records, vec![all_of(Origin::Draft(1))]] {
        assert!(
            catch_unwind(AssertUnwindSafe(|| writer.region_mut(0).assemble(&wrong, &[]))).is_err()
        );
    }
    writer.region_mut(0).assemble(&[whole], &[]);
    expect_all(writer.hold(()).reader(0), false);
}

/// The dropped pages are too many to be joined at once, and each is too small for a new page.
#[test]
#[cfg(not(miri))]
fn a_large_draft_takes_the_memory_of_a_dropped_table() {
    const MANY: u64 = 320_000;
    let mut writer = writer();
    for (round, length) in [(1, 100), (2, 112)] {
        let image = |id: u64| (id * round).to_be_bytes().repeat(length / 8);
        writer.region_mut(0).with_drafts(|drafts| drafts.add(&[], None));
        for id in 1..=MANY {
            writer.region_mut(0).with_drafts(|drafts| {
                assert!(drafts.ensure(0, 1, length as u64));
                drafts.put_record(0, id, 1, &image(id));
            });
        }
        writer
            .region_mut(0)
            .assemble(&[Assembly { indexes: vec![], ..all_of(Origin::Draft(0)) }], &[]);
        let (reader, memory) = (writer.region(0).reader(), writer.memory());
        assert!((1..=MANY).all(|id| reader.record(0, id).unwrap().image == image(id)));
        assert!(memory.touched_bytes < memory.used_bytes * 3 / 2, "{memory:?}");
        writer.region_mut(0).assemble(&[], &[]);
        writer.publish(());
        writer.clear_rubble(usize::MAX);
        assert_eq!(writer.memory().used_bytes, 0);
    }
}
