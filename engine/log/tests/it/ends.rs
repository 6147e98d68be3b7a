//! With end marks, every loss of synced batches is reported, and an intact log never is.

use std::sync::Arc;

use quorate_kit::Random;
use quorate_kit::disk::{END_DAMAGES, Simulated};
use quorate_log::{Entry, Log, LogError, Params};

fn open(disk: &Simulated, marks_end: bool) -> Result<(Log, bool), LogError> {
    let params = Params { file_bytes: 1 << 15, marks_end, ..Params::default() };
    Log::open(Arc::new(disk.clone()), params).map(|(log, found)| (log, found.was_cut))
}

fn append(log: &mut Log, bytes: u64) -> Result<(), LogError> {
    let end = log.range().1;
    log.append(end, &[Entry { term: 1, bytes: &vec![7; bytes as usize] }])?;
    log.release(end.saturating_sub(4)); // so that files are used again
    log.sync()
}

#[test]
fn any_damage_to_the_newest_synced_batch_is_reported_until_it_is_accepted() {
    let (disk, mut chance, mut cuts) = (Simulated::default(), Random::for_disk(1), 0);
    let (mut log, _) = open(&disk, true).unwrap();
    for _ in 0..60 {
        let most = [100, 100, 10_000, 40_000][chance.below(4) as usize];
        append(&mut log, chance.below(most)).unwrap();
        assert!(!open(&disk.copy_cut(), true).unwrap().1, "an intact log");
        for way in 0..END_DAMAGES {
            let copy = disk.copy();
            let what = copy.damage_end(way, &mut chance).unwrap();
            match open(&copy, true) {
                Err(LogError::Damaged { .. }) => continue,
                opened => assert!(opened.unwrap().1, "{what}"),
            }
            let (mut cut, was_cut) = open(&copy, true).unwrap();
            assert!(was_cut && cut.range().1 < log.range().1, "{what}, opened again");
            if way % 2 == 0 { cut.accept_cut() } else { append(&mut cut, 1) }.unwrap();
            assert!(!open(&copy.copy_cut(), true).unwrap().1, "{what}, accepted");
            cuts += 1;
        }
    }
    assert!(cuts > 250, "{cuts}");
}

#[test]
fn a_lost_write_is_named_only_if_no_later_one_can_be_lost() {
    let (disk, mut chance, mut named) = (Simulated::default(), Random::for_disk(2), 0);
    let params =
        Params { file_bytes: 1 << 15, marks_end: true, cuts_last_write: true, ..Params::default() };
    let (mut log, _) = Log::open(Arc::new(disk.clone()), params).unwrap();
    for round in 0..60 {
        append(&mut log, 1 + chance.below(10_000)).unwrap();
        let is_marked = round % 3 == 0;
        if is_marked {
            log.mark().unwrap();
        }
        for way in 0..END_DAMAGES {
            let copy = disk.copy();
            let what = copy.damage_end(way, &mut chance).unwrap();
            let lost = Log::open(Arc::new(copy), params).ok().and_then(|(_, found)| found.lost);
            assert!(way != 1 || lost.is_some(), "a whole header is not used: {what}");
            let Some(lost) = lost else { continue };
            let expected = (log.range().1 - 1, Some(1), is_marked);
            assert_eq!((lost.last, lost.last_term, lost.was_synced), expected, "{what}");
            named += 1;
        }
    }
    assert!(named >= 60, "{named}");
}

/// The end mark after a short write is on the disk before that write begins.
#[test]
fn a_power_cut_in_a_short_write_leaves_no_doubt_about_later_ones() {
    let params = Params { marks_end: true, ..Params::default() };
    let (mut chance, mut torn) = (Random::for_disk(3), 0);
    for synced in (1..9).cycle().take(200) {
        let disk = Simulated::default();
        let (mut log, _) = Log::open(Arc::new(disk.clone()), params).unwrap();
        (0..synced).for_each(|_| append(&mut log, 6_000).unwrap());
        log.append(synced + 1, &[Entry { term: 2, bytes: &[8; 6_000] }]).unwrap();
        disk.lose_power(&mut chance);
        let has_header = |file: &Vec<u8>| {
            let header = file.get(synced as usize * 8_192..).unwrap_or_default();
            header.starts_with(b"QLB1") && header[56..64] == 2_u64.to_le_bytes()
        };
        let mut is_readable = false;
        disk.edit(|files| is_readable = files.values().any(has_header));
        let (_, found) = Log::open(Arc::new(disk), params).unwrap();
        if found.was_cut && is_readable {
            assert_eq!(found.lost.map(|lost| lost.last), Some(synced + 1));
            torn += 1;
        }
    }
    assert!(torn >= 10, "{torn}");
}

/// A kill between two writes, also of a change of files, tears nothing.
#[test]
fn a_log_that_stops_between_batches_is_not_cut() {
    let disk = Simulated::default();
    let (mut log, _) = open(&disk, true).unwrap();
    (0..8).for_each(|_| append(&mut log, 1).unwrap());
    disk.limit_files(Some(0));
    assert!(matches!(append(&mut log, 1), Err(LogError::Full { .. })), "the file is full");
    assert!(!open(&disk.copy(), true).unwrap().1);
}

#[test]
fn a_log_can_change_between_releases_with_and_without_end_marks() {
    let disk = Simulated::default();
    for round in 0..12 {
        let marks_end = round % 2 == 1;
        let (mut log, was_cut) = open(&disk, marks_end).unwrap();
        assert!(!was_cut && log.range().1 == round + 1, "round {round}");
        log.save_state(b"a start").unwrap();
        append(&mut log, 1).unwrap();
        let copy = disk.copy();
        copy.damage_end(3, &mut Random::for_disk(round)).unwrap();
        assert_eq!(open(&copy, true).unwrap().1, marks_end, "a zeroed batch in round {round}");
    }
}

#[test]
fn without_end_marks_a_damaged_header_is_still_reported() {
    let (disk, mut chance) = (Simulated::default(), Random::for_disk(2));
    let (mut log, _) = open(&disk, false).unwrap();
    for _ in 0..100 {
        append(&mut log, 1 + chance.below(6_000)).unwrap();
        assert!(!open(&disk.copy(), false).unwrap().1, "an intact log");
        for way in 0..3 {
            let copy = disk.copy();
            let what = copy.damage_end(way, &mut chance).unwrap();
            assert!(open(&copy, false).unwrap().1, "{what}");
        }
    }
}
