//! Memory of clustered tables: changes take no more than was promised, and bundles are tight. The
//! answers of such tables are compared in `model`.

use std::ops::ControlFlow;

use quorate_store::{IndexShape, Region};

use crate::support::{Act, Change, World, acts_of, compare};

fn scattered(at: usize) -> Vec<u8> {
    (at as u32).wrapping_mul(0x9E37_79B1).to_be_bytes().to_vec()
}

#[test]
fn a_region_of_any_size_refuses_a_change_or_makes_it() {
    let (mut refused, mut made) = (0, 0);
    for (seed, bytes) in (50_000..900_000).step_by(17_001).enumerate() {
        let mut world = World::clustered([2, 4, 64][seed % 3], bytes, Some(seed % 2));
        acts_of(seed as u64, 150).iter().for_each(|act| world.act(act));
        compare(world.writer.region(0).reader(), &world.model);
        (refused, made) = (refused + world.refused, made + world.changes);
    }
    assert!(refused > 300 && made > 300, "{refused} refused, {made} made");
}

/// The allocator compares each change with its promise. With 31 rows a bundle few bundles are
/// tight, with more all are.
#[test]
fn large_changes_that_move_and_grow_rows_take_no_more_than_was_promised() {
    for (entries_max, first, later) in [(31, 0, 478), (31, 478, 0), (64, 100, 100), (4, 9, 600)] {
        let mut world = World::clustered(entries_max, 256 << 20, Some(1));
        let insert = |at| Change::Insert { key: scattered(at), bytes: first };
        world.act(&Act::Change((0..1200).map(insert).collect()));
        for (round, count) in [1, 30, 300, 1200, 2, 150].into_iter().enumerate() {
            world.act(&Act::Publish);
            let key = |at: usize| scattered(at + 5000 * round);
            let update = |at| Change::Update { which: at * 7, key: key(at), bytes: later };
            world.act(&Act::Change((0..count).map(update).collect()));
        }
        world.act(&Act::Publish);
        world.act(&Act::Change((0..1100).map(|which| Change::Remove { which }).collect()));
        assert_eq!(world.refused, 0);
        compare(world.writer.region(0).reader(), &world.model);
    }
}

#[test]
fn records_take_little_more_than_they_are_long_also_after_most_are_gone() {
    const COUNT: usize = 6000;
    let shape = IndexShape { is_ordered: true, is_single: true };
    let mut region = Region::new(&[vec![shape]], 256 << 20, 7).unwrap();
    region.cluster(0, 0);
    let bytes_each = |region: &Region| region.memory().used_bytes / region.reader().records(0);
    for id in 1..=COUNT {
        assert!(region.ensure(&[(0, 1)], 116));
        region.add_entry(0, 0, &scattered(id), id as u64);
        region.put_record(0, id as u64, 1, &[7; 112]);
    }
    assert!(bytes_each(&region) <= 162, "{} bytes a record", bytes_each(&region));
    for id in (1..=COUNT).filter(|id| id % 10 != 0) {
        assert!(region.ensure(&[(0, 1)], 4));
        assert!(region.remove_entry(0, 0, &scattered(id), id as u64));
        region.remove_record(0, id as u64);
    }
    assert!(bytes_each(&region) <= 240, "{} bytes a record", bytes_each(&region));
    assert_eq!(region.reader().misplaced(0, 0), None);
}

/// The region is too small to promise tight bundles.
#[test]
fn a_large_load_in_key_order_fits_a_small_region_and_fills_its_bundles() {
    const COUNT: u64 = 4000;
    let shape = IndexShape { is_ordered: true, is_single: true };
    let mut region = Region::new(&[vec![shape]], 64 << 20, 7).unwrap();
    region.cluster(0, 0);
    assert!(region.ensure(&[(0, COUNT)], COUNT * 408));
    for id in 1..=COUNT {
        region.add_entry(0, 0, &id.to_be_bytes(), id);
        region.put_record(0, id, 1, &[7; 400]);
    }
    let bytes_each = region.memory().used_bytes / COUNT;
    assert!(bytes_each < 560, "{bytes_each} bytes a record");
    assert_eq!(region.reader().misplaced(0, 0), None);
}

/// A walk that just followed the rows would meet a record without an entry, or miss an entry.
#[test]
fn a_walk_follows_the_entries_where_they_differ_from_the_rows() {
    for has_two_entries in [false, true] {
        let shape = IndexShape { is_ordered: true, is_single: true };
        let mut region = Region::new(&[vec![shape]], 16 << 20, 7).unwrap();
        region.cluster(0, 0);
        assert!(region.ensure(&[(0, 10)], 100));
        for id in 1..=5 {
            region.add_entry(0, 0, &[id], id.into());
            region.put_record(0, id.into(), 1, &[id]);
        }
        if has_two_entries {
            region.add_entry(0, 0, &[9], 3);
        } else {
            assert!(region.remove_entry(0, 0, &[3], 3));
        }
        let (mut entries, mut met) = (region.reader().entries_of(0, 0), Vec::new());
        assert!(entries.first());
        let _: ControlFlow<()> = entries.each(None, |_, record| {
            met.push(record.image[0]);
            ControlFlow::Continue(())
        });
        assert_eq!(met, if has_two_entries { &[2, 3, 4, 5, 3][..] } else { &[2, 4, 5] });
    }
}
