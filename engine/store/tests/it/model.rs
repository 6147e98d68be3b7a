//! A store against a model so simple that it is right: sorted maps, copied whole for each snapshot.
//!
//! Random changes, taken back now and then; snapshots held for random times and compared from time
//! to time, on other threads too; nodes of few entries, so that small tests split, join and grow.
//! At the end everything is removed, and no memory may be left in use.

use proptest::prelude::*;

use crate::support::{World, acts, compare};

mod slow {
    use super::*;

    proptest! {
        #![proptest_config(ProptestConfig {
            cases: 100,
            failure_persistence: None,
            ..ProptestConfig::default()
        })]

        #[test]
        fn a_store_is_its_model(
            entries_max in prop_oneof![Just(2usize), Just(4), Just(64)],
            clustered_by in prop::option::of(0..2usize),
            acts in prop::collection::vec(acts(), 1..400),
        ) {
            let mut world = World::clustered(entries_max, 64 << 20, clustered_by);
            let empty = world.writer.memory().used_bytes;
            for act in &acts {
                world.act(act);
            }
            compare(world.writer.region(0).reader(), &world.model);
            std::thread::scope(|scope| {
                for (snapshot, model) in &world.held {
                    scope.spawn(|| compare(snapshot.reader(0), model));
                }
            });
            world.held.clear();
            world.clear();
            world.writer.publish(0);
            world.writer.reclaim();
            let memory = world.writer.memory();
            prop_assert_eq!((world.refused, memory.retired_bytes), (0, 0));
            // The tables of places stay, and the last bucket and bundle.
            let most = if clustered_by.is_some() { 22_000 } else { 10_000 };
            prop_assert!(memory.used_bytes - empty <= most, "{:?} are left", memory);
        }
    }
}
