//! Power cuts at any moment, writes torn in any way: synced entries survive, and the log comes back
//! only in a state that it once had.

use std::sync::Arc;

use quorate_kit::Random;
use quorate_kit::disk::Simulated;
use quorate_log::{Entry, Log, Params};

use crate::support::{Counts, World, keeps_what_it_found};

fn run(seed: u64, params: Params, acts: u64) -> Counts {
    let (mut world, mut chance) = (World::new(params), Random::for_disk(seed));
    let files = [None, Some(3), Some(5)][chance.below(3) as usize];
    world.disk.limit_files(files);
    (0..acts).for_each(|_| world.act(&mut chance));
    world.lose_power(&mut chance);
    world.counts
}

#[test]
fn a_log_that_was_cut_off_while_it_began_begins_again() {
    for (operations, seed) in (0..8).flat_map(|operations| (0..20).map(move |s| (operations, s))) {
        let disk = Simulated::default();
        disk.fail_after(Some(operations));
        drop(Log::open(Arc::new(disk.clone()), Params::default()));
        disk.lose_power(&mut Random::for_disk(seed));
        Log::open(Arc::new(disk), Params::default()).unwrap();
    }
}

/// The system's cache keeps showing data that it could not write.
#[test]
fn after_a_failed_sync_recovered_batches_are_written_again() {
    let disk = Simulated::default();
    let params = Params { file_bytes: 1 << 14, ..Params::default() };
    let open = || Log::open(Arc::new(disk.clone()), params).unwrap().0;
    let append = |log: &mut Log, index| log.append(index, &[Entry { term: 1, bytes: b"x" }]);
    let mut log = open();
    append(&mut log, 1).unwrap();
    disk.fail_sync();
    assert!(log.sync().is_err());
    let mut log = open();
    assert_eq!(log.range(), (1, 2), "nothing was lost yet");
    append(&mut log, 2).unwrap();
    log.sync().unwrap();
    disk.lose_power(&mut Random::for_disk(1));
    assert_eq!(open().range(), (1, 3));
}

#[test]
fn writes_of_a_killed_process_are_stored_by_the_next() {
    assert!(keeps_what_it_found(Params { file_bytes: 1 << 14, ..Params::default() }));
}

mod slow {
    use super::*;

    #[test]
    fn synced_entries_survive_and_nothing_else_appears() {
        let mut all = Counts::default();
        for seed in 0..400 {
            let file_bytes = 4096 * [4, 16, 64][seed as usize % 3];
            let params = Params { file_bytes, marks_end: seed % 2 == 1, ..Params::default() };
            let counts = run(seed, params, 400);
            all.power_cuts += counts.power_cuts;
            all.cut_short += counts.cut_short;
            all.replaced += counts.replaced;
            all.full += counts.full;
            all.lost_nothing += counts.lost_nothing;
        }
        println!("{all:?}");
        assert!(all.power_cuts > 5_000 && all.cut_short > 500 && all.replaced > 1_000, "{all:?}");
        assert!(all.full > 100 && all.lost_nothing > 1_000, "{all:?}");
    }
}
