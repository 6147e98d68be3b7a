//! Memory: a promise of `ensure` holds in a region of any size, a refusal changes nothing, and
//! nodes are filled.
//!
//! With debug assertions the allocator counts the memory taken against each promise, so every test
//! of the store fails if a change takes more than was promised, also where there is plenty.

use quorate_store::{IndexShape, Region};

use crate::support::{Act, Change, World, acts_of, compare};

const ORDERED: IndexShape = IndexShape { is_ordered: true, is_single: true };

/// As many full nodes as possible split, while an older version needs all of them.
#[test]
fn large_changes_take_no_more_than_was_promised() {
    let scattered = |at: usize| (at as u32).wrapping_mul(0x9E37_79B1).to_be_bytes();
    for length in [4, 119] {
        let key = |start: u8, at: usize| [&[start][..], &scattered(at), &vec![1; length]].concat();
        let mut world = World::new(64, 256 << 20);
        let insert = |at| Change::Insert { key: key(2, at), bytes: 20 };
        world.act(&Act::Change((0..4000).map(insert).collect()));
        for (round, count) in [1, 2, 30, 300, 1, 1500, 20, 150, 2, 3000].into_iter().enumerate() {
            world.act(&Act::Publish);
            let update = |at| Change::Update { which: at * 7, key: key(2, at + round), bytes: 20 };
            world.act(&Act::Change((0..count).map(update).collect()));
        }
        assert_eq!(world.refused, 0);
        compare(world.writer.region(0).reader(), &world.model);
    }
}

fn filled(keys: impl IntoIterator<Item = Vec<u8>>) -> Region {
    let mut region = Region::new(&[vec![ORDERED]], 256 << 20, 7).unwrap();
    for (id, key) in keys.into_iter().enumerate() {
        assert!(region.ensure(&[(0, 1)], key.len() as u64));
        region.add_entry(0, 0, &key, id as u64 + 1);
    }
    region
}

/// Newest first within each group: a key is the last of one node and before all of the next.
#[test]
fn nodes_are_filled_in_any_order_of_keys() {
    let key = |group: u32, number: u32| [group.to_be_bytes(), number.to_be_bytes()].concat();
    const COUNT: u32 = 6300;
    let ascending = (0..COUNT).map(|number| key(0, number));
    let descending = (0..COUNT).rev().map(|number| key(0, number));
    let between = (0..63).chain([COUNT + 63]).chain((63..COUNT).rev()).map(|number| key(0, number));
    let pairs = (0..COUNT).map(|at| key(u32::MAX - at / 2, at));
    let groups = (0..COUNT).map(|at| key(at % 9, u32::MAX - at));
    let long = (0..COUNT).map(|at| key(u32::MAX - at, 0).repeat(1 + at as usize % 14));
    let nodes = |region: Region| region.reader().nodes(0, 0);
    assert!(nodes(filled(ascending)) <= 105, "appending leaves full nodes");
    for (what, keys) in [
        ("descending", descending.collect::<Vec<_>>()),
        ("between", between.collect()),
        ("pairs", pairs.collect()),
        ("groups", groups.collect()),
    ] {
        let nodes = nodes(filled(keys));
        assert!(nodes <= u64::from(COUNT) / 20, "{what}: {nodes} nodes for {COUNT} keys");
    }
    let nodes = nodes(filled(long));
    assert!(nodes <= u64::from(COUNT) / 3, "long keys: {nodes} nodes for {COUNT}");
}

/// The divider of two nodes is as long as the common prefix of the keys beside it, however short
/// the key that caused the split.
#[test]
fn long_keys_that_differ_at_their_end() {
    const COUNT: u32 = 200;
    let long = |at: u32| [&vec![5; 300_000][..], &at.to_be_bytes()].concat();
    let mut region = filled(std::iter::once(vec![3]).chain((0..COUNT).map(long)));
    // Short keys on both sides.
    for at in 0..COUNT {
        let short = [if at % 2 == 0 { 4 } else { 6 }, at as u8];
        assert!(region.ensure(&[(0, 1)], 2));
        region.add_entry(0, 0, &short, u64::from(1000 + at));
    }
    // A removal may join nodes, taken back it divides them again.
    for at in 0..COUNT {
        let (key, id) = (long(at), u64::from(at) + 2);
        assert!(region.ensure(&[(0, 1)], key.len() as u64));
        region.begin();
        assert!(region.remove_entry(0, 0, &key, id));
        region.rollback();
        assert!(region.ensure(&[(0, 1)], key.len() as u64));
        assert!(region.remove_entry(0, 0, &key, id));
    }
    assert_eq!(region.reader().entries(0, 0), u64::from(COUNT) + 1);
}

/// The bytes per record that a table with records of these lengths takes.
fn bytes_of(lengths: impl IntoIterator<Item = (u64, usize)>) -> u64 {
    let mut region = Region::new(&[vec![]], 256 << 20, 7).unwrap();
    for (id, length) in lengths {
        assert!(region.ensure(&[(0, 1)], length as u64));
        region.begin();
        region.put_record(0, id, 1, &vec![1; length]);
        region.commit();
    }
    region.memory().used_bytes / region.reader().records(0)
}

/// Memory depends on the present records, not on earlier ones or on their order.
#[test]
fn records_take_little_more_than_they_are_long() {
    const COUNT: u64 = 20_000;
    let all = |length: usize| (1..=COUNT).map(move |id| (id, length));
    let one_in_four = |at: u64| (1..=COUNT).map(move |id| (id, if id % 4 == at { 244 } else { 8 }));
    for (what, lengths, most) in [
        ("short ones", all(8).collect::<Vec<_>>(), 26),
        ("long ones", all(244).collect(), 265),
        ("short ones that were long", all(244).chain(all(8)).collect(), 30),
        ("every fourth place", (1..COUNT).map(|at| (4 * at, 200)).collect(), 250),
        ("the first of each page long", one_in_four(0).collect(), 110),
        ("the last of each page long", one_in_four(3).collect(), 110),
    ] {
        let bytes = bytes_of(lengths);
        assert!(bytes <= most, "{what}: {bytes} bytes a record, {most} would do");
    }
}

/// The promise for a short record does not grow because the table has a long one.
#[test]
fn many_short_records_fit_beside_a_long_one() {
    let mut region = Region::new(&[vec![]], 1 << 30, 7).unwrap();
    assert!(region.ensure(&[(0, 1)], 244));
    region.put_record(0, 1, 1, &[1; 244]);
    assert!(region.ensure(&[(0, 500_000)], 8 * 500_000));
}

/// A page has rows as long as its longest record, so all that are much longer than the others stand
/// elsewhere, however they came.
#[test]
fn short_records_do_not_take_as_much_as_their_neighbours() {
    let images = [200, 100, 10, 10].map(|length| vec![7; length]);
    for at_once in [images.len(), 1] {
        let mut region = Region::new(&[Vec::new()], 1 << 20, 0).unwrap();
        for (number, images) in images.chunks(at_once).enumerate() {
            assert!(region.ensure(&[(0, images.len() as u64)], 1000));
            region.begin();
            for (place, image) in images.iter().enumerate() {
                region.put_record(0, (4 + number * at_once + place) as u64, 1, image);
            }
            region.commit();
        }
        let used = region.memory().used_bytes;
        assert!(used < 1056, "{used} bytes for 320, {at_once} at once");
    }
}

/// One record that gets shorter can leave its page with three that are too long for it.
#[test]
fn a_small_change_has_the_memory_to_move_its_neighbours_out() {
    let mut region = Region::new(&[Vec::new()], 1 << 20, 0).unwrap();
    let mut put = |id, length: usize| {
        assert!(region.ensure(&[(0, 1)], length as u64));
        region.begin();
        region.put_record(0, id, 1, &vec![7; length]);
        region.commit();
        region.memory().used_bytes
    };
    let before = [(4, 244), (5, 158), (6, 128), (7, 28)].map(|(id, length)| put(id, length))[3];
    let after = put(7, 1);
    assert!(after < before, "{after} bytes, {before} before");
}

mod slow {
    use super::*;

    /// The memory ends at another allocation for each size. It comes back with the snapshots.
    #[test]
    fn a_region_of_any_size_refuses_a_change_or_makes_it() {
        const STEP: usize = 2032;
        let (mut refused, mut changes_after) = (0, 0);
        for (seed, bytes) in (0..400_000).step_by(STEP).enumerate() {
            let entries_max = [2, 4, 64][seed % 3];
            let mut world = World::new(entries_max, bytes as u64);
            for act in acts_of(seed as u64, 150) {
                let before = (world.refused, world.changes);
                world.act(&act);
                if world.refused == before.0 {
                    changes_after += u64::from(before.0 > 0 && world.changes > before.1);
                    continue;
                }
                compare(world.writer.region(0).reader(), &world.model);
                world.held.iter().for_each(|(held, model)| compare(held.reader(0), model));
                world.held.clear();
                world.writer.publish(0);
                world.writer.reclaim();
                assert_eq!(world.writer.memory().retired_bytes, 0);
            }
            refused += world.refused;
        }
        assert!(
            refused > 500 && changes_after > 500,
            "{refused} refused, {changes_after} after one"
        );
    }
}
