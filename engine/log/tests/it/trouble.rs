//! A disk that is full, away or out of file handles for a while, at any operation: nothing that was
//! synced is lost, nothing that was refused appears, and the log goes on when the trouble is over.

use std::io::ErrorKind;
use std::sync::Arc;

use quorate_kit::Random;
use quorate_kit::disk::{Passing, Simulated, Trouble};
use quorate_log::{Entry, Log, LogError, Params};

use crate::support::{Counts, World};

/// Each kind of error at each operation: a caller that keeps retrying succeeds.
#[test]
fn retries_succeed_without_reopening() {
    for (error, after) in Passing::ALL.iter().flat_map(|error| (0..40).map(move |at| (*error, at)))
    {
        let (disk, params) =
            (Simulated::default(), Params { file_bytes: 1 << 14, ..Params::default() });
        let (mut log, _) = Log::open(Arc::new(disk.clone()), params).unwrap();
        disk.begin_trouble(Trouble { error, after, lasts: 7, chance: Random::for_disk(after) });
        for index in 1..12 {
            let mut patience = 20;
            let mut again = |error: LogError| {
                patience -= 1;
                assert!(error.passes() && patience > 0, "{error}");
                assert!(disk.is_in_trouble() || patience > 11, "it is over, and still {error}");
            };
            loop {
                match log.append(index, &[Entry { term: 1, bytes: &[7; 3000] }]) {
                    Ok(()) => break,
                    Err(error @ LogError::Unsure { .. }) => break again(error),
                    Err(error) => again(error),
                }
            }
            while let Err(error) = log.sync() {
                again(error);
            }
            disk.copy_cut(); // the power could go now
        }
        assert!(!disk.is_in_trouble());
        drop(log);
        disk.lose_power(&mut Random::for_disk(after));
        let (log, _) = Log::open(Arc::new(disk), params).unwrap();
        assert_eq!(log.range(), (1, 12), "{error:?} after {after}");
        assert!(log.entries(0).all(|entry| entry.is_ok()));
    }
}

/// A full disk does not prevent reading the log.
#[test]
fn a_log_on_a_full_disk_can_be_opened_and_read() {
    let (disk, params) =
        (Simulated::default(), Params { file_bytes: 1 << 14, ..Params::default() });
    let open = || Log::open(Arc::new(disk.clone()), params).unwrap().0;
    let mut log = open();
    for index in 1..8 {
        log.append(index, &[Entry { term: 1, bytes: &[7; 3000] }]).unwrap();
        log.sync().unwrap();
    }
    log.append(8, &[Entry { term: 1, bytes: &[7; 3000] }]).unwrap();
    drop(log); // its process was killed
    let full = Passing::Kind(ErrorKind::StorageFull);
    let trouble = Trouble { error: full, after: 0, lasts: u64::MAX, chance: Random::for_disk(1) };
    disk.begin_trouble(trouble);
    let mut log = open();
    assert_eq!(log.entries(0).filter(|entry| entry.is_ok()).count(), 8);
    let refused = log.append(9, &[Entry { term: 1, bytes: b"x" }]);
    assert!(matches!(refused, Err(LogError::Full { .. })), "{refused:?}");
    disk.heal();
    log.append(9, &[Entry { term: 1, bytes: b"x" }]).unwrap();
    log.sync().unwrap();
    disk.lose_power(&mut Random::for_disk(1));
    assert_eq!(open().range(), (1, 10));
}

#[test]
fn a_log_uses_the_room_that_is_left() {
    let files = Params { file_bytes: 1 << 20, ..Params::default() };
    let params = Params { total_bytes: Some(3 << 19), ..files };
    let (mut log, _) = Log::open(Arc::new(Simulated::default()), params).unwrap();
    let entry = [Entry { term: 1, bytes: &[7; 4000] }];
    let refused = (1..).find_map(|index| Some((index, log.append(index, &entry).err()?)));
    let (index, refused) = refused.unwrap();
    assert!(matches!(refused, LogError::Full { .. }), "{refused}");
    assert!(index > 370, "only {index} of 384 blocks were used");
}

mod slow {
    use super::*;

    #[test]
    fn a_log_goes_on_after_trouble_and_keeps_its_promises() {
        let mut all = Counts::default();
        for seed in 0..150 {
            let params =
                Params { file_bytes: 4096 * [4, 16, 64][seed as usize % 3], ..Params::default() };
            let (mut world, mut chance) = (World::new(params), Random::for_disk(seed));
            for _ in 0..400 {
                if chance.below(15) == 0 {
                    world.begin_trouble(&mut chance);
                }
                world.act(&mut chance);
            }
            world.lose_power(&mut chance);
            all.power_cuts += world.counts.power_cuts;
            all.refused += world.counts.refused;
            all.unsure += world.counts.unsure;
            all.lost_nothing += world.counts.lost_nothing;
        }
        println!("{all:?}");
        assert!(all.refused > 1_000 && all.unsure > 1_000 && all.power_cuts > 2_000, "{all:?}");
    }

    /// Batches too large to be kept in memory are read back from the system, which may have dropped
    /// them.
    #[test]
    fn a_log_that_seldom_syncs_goes_on_or_says_that_it_cannot() {
        let entry = [Entry { term: 1, bytes: &vec![7; 9 << 20] }];
        let params = Params { file_bytes: 32 << 20, ..Params::default() };
        for fails_at_sync in [false, true] {
            let disk = Simulated::default();
            let (mut log, _) = Log::open(Arc::new(disk.clone()), params).unwrap();
            // Behind this one the next file is long enough for all others.
            log.append(1, &[Entry { term: 1, bytes: &vec![7; 120 << 20] }]).unwrap();
            log.sync().unwrap();
            log.begin_anew(1, &entry).unwrap();
            log.append(2, &entry).unwrap();
            let (error, after) = (Passing::Kind(ErrorKind::TimedOut), u64::from(!fails_at_sync));
            disk.begin_trouble(Trouble { error, after, lasts: 1, chance: Random::for_disk(1) });
            if fails_at_sync {
                assert!(matches!(log.sync(), Err(LogError::Unsure { .. })));
                let lost = log.sync().unwrap_err();
                assert!(!lost.passes() && lost.to_string().contains("dropped"), "{lost}");
            } else {
                assert!(matches!(log.append(3, &entry), Err(LogError::Unsure { .. })));
                log.sync().unwrap();
                disk.lose_power(&mut Random::for_disk(1));
                assert_eq!(Log::open(Arc::new(disk), params).unwrap().0.range(), (1, 4));
            }
        }
    }
}
