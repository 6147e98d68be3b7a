//! Lost or damaged data is never mistaken for the end of the log or for another log, and never
//! causes a panic.

use std::sync::Arc;

use quorate_kit::Random;
use quorate_log::{Folder, Log, LogError, Params};

use crate::support::{grown, is_honest};

fn params(seed: u64) -> Params {
    Params { file_bytes: 4096 * [4, 16, 64][seed as usize % 3], ..Params::default() }
}

#[test]
fn damage_is_told_or_does_not_matter() {
    let (mut told, mut all) = (0, 0);
    for seed in 0..60 {
        let world = grown(seed, params(seed));
        let mut chance = Random::for_disk(seed);
        for _ in 0..40 {
            let disk = world.disk.copy();
            let what = match chance.below(9) {
                0 => disk.remove_any(&mut chance),
                3 => disk.truncate_any(&mut chance),
                1 | 2 => disk.misdirect(&mut chance),
                _ => disk.damage(&mut chance),
            };
            let honest = is_honest(&world, &disk);
            told += u64::from(honest.unwrap_or_else(|why| panic!("seed {seed}, {what}: {why}")));
            all += 1;
        }
    }
    assert!(told > all / 5 && told < all, "{told} of {all} told");
}

/// With this much damage anything may be missing; but nothing panics or hangs.
#[test]
fn any_bytes_are_a_log_or_an_error() {
    for seed in 0..100 {
        let world = grown(seed, params(seed));
        let mut chance = Random::for_disk(seed);
        for _ in 0..20 {
            for _ in 0..chance.below(6) {
                world.disk.damage(&mut chance);
                world.disk.misdirect(&mut chance);
            }
            match Log::open(Arc::new(world.disk.clone()), world.params) {
                Ok((log, _)) => drop(log.entries(0).collect::<Vec<_>>()),
                Err(LogError::Damaged { .. }) => {}
                Err(error) => panic!("{error}"),
            }
        }
    }
}

#[test]
fn a_real_folder_holds_a_log() {
    let folder = tempfile::tempdir().unwrap();
    let open = || {
        let disk = Folder::open(folder.path().join("log")).unwrap();
        let params = Params { file_bytes: 1 << 16, ..Params::default() };
        Log::open(Arc::new(disk), params).unwrap()
    };
    let entry = |number: u64| vec![number as u8; 1000];
    for round in 0..5 {
        let (mut log, recovered) = open();
        assert_eq!(recovered.state, if round == 0 { vec![] } else { vec![round as u8 - 1; 9] });
        let (first, end) = log.range();
        assert_eq!(end, 100 * round + 1);
        assert!(round < 4 || first > 100, "entries from {first} on: no file was used again");
        for (index, found) in (first..).zip(log.entries(0)) {
            assert_eq!(found.unwrap(), (index, round.min(index / 100), entry(index)), "{index}");
        }
        for index in end..end + 100 {
            let bytes = entry(index);
            let new = quorate_log::Entry { term: index / 100, bytes: &bytes };
            log.append(index, &[new]).unwrap();
        }
        log.save_state(&[round as u8; 9]).unwrap();
        log.release(end.saturating_sub(100));
        log.sync().unwrap();
        log.mark().unwrap();
    }
}

/// A node that mistook such a log for damaged would set it aside, with all its data.
#[test]
fn a_log_of_a_newer_release_is_not_damaged_and_stays_as_it_is() {
    let place = tempfile::tempdir().unwrap();
    let open = || Log::open(Arc::new(Folder::open(place.path()).unwrap()), Params::default());
    drop(open().unwrap());
    let file = place.path().join("state");
    let mut bytes = std::fs::read(&file).unwrap();
    for copy in bytes.chunks_mut(4096) {
        assert_eq!(copy[..4], *b"QLS1");
        copy[3] = b'2';
    }
    std::fs::write(&file, &bytes).unwrap();
    let refused = open().err().unwrap();
    assert!(matches!(refused, LogError::Newer), "{refused}");
    assert_eq!(std::fs::read(&file).unwrap(), bytes);
}
