//! Encrypted folders: nothing plain is stored, and nothing forged is accepted.

use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::sync::Arc;

use quorate_durable::doctor::{self, Verdict};
use quorate_durable::{Durability, DurableError, change_key, open, open_read_only, stored_schema};
use quorate_engine::{DatabaseParams, Index};
use quorate_kit::Random;
use quorate_kit::disk::Simulated;
use quorate_log::{Entry, FolderKey, Key, Log, LogError, Outside, Params, Seal};

use crate::support::{Machine, dictionary, filled, insert, numbers};

fn key(number: u8) -> Key {
    Key::from_bytes([number; 32])
}

/// Key 0 is none.
fn with(number: u8) -> Durability {
    let plain = Durability::sync("").checkpoint_bytes(1_000);
    if number == 0 { plain } else { plain.with_key(key(number)) }
}

fn files(machine: &Machine) -> [BTreeMap<String, Vec<u8>>; 3] {
    machine.copy().0.map(|disk| {
        let mut all = BTreeMap::new();
        disk.edit(|files| all = std::mem::take(files));
        all
    })
}

fn blocks(machine: &Machine) -> Vec<Vec<u8>> {
    let files = files(machine);
    let blocks = files.iter().flat_map(BTreeMap::values).flat_map(|file| file.chunks(4096));
    blocks.filter(|block| *block != [0; 4096]).map(<[u8]>::to_vec).collect()
}

/// True if a file has text of the records, or of the schema.
fn is_readable(machine: &Machine) -> bool {
    blocks(machine)
        .iter()
        .map(|block| String::from_utf8_lossy(block))
        .any(|text| text.contains("xxxxxxxxx") || text.contains("by_number"))
}

fn count(machine: &Machine, durability: &Durability) -> usize {
    numbers(&machine.open(durability).unwrap().0).len()
}

#[test]
fn power_cuts_while_writing_lose_nothing_and_show_nothing() {
    for limit in 0..60 {
        let machine = Machine::default();
        machine.0[0].fail_after(Some(limit));
        machine.0[1].fail_after(Some(limit));
        let stored = machine.open(&with(1)).map_or(0, |(db, _log_writer)| {
            (20..30).take_while(|it| insert(&db, *it).is_ok()).count()
        });
        assert!(!is_readable(&machine));
        machine.lose_power(&mut Random::for_disk(limit));
        assert!(count(&machine, &with(1)) >= stored);
    }
}

#[test]
fn a_change_of_the_key_survives_a_power_cut_at_any_point() {
    for (from, to) in [(0, 1), (1, 2), (1, 0)] {
        let (before, from, to) = (filled(&with(from), 8), with(from), with(to));
        assert!(before.0[1].names_of(".log") > 0, "there is a checkpoint");
        let change =
            |machine: &Machine| machine.disks().change_key(from.key.as_ref(), to.key.as_ref());
        for disk in 0..2 {
            for limit in 0.. {
                let machine = before.copy();
                machine.0[disk].fail_after(Some(limit));
                let is_done = change(&machine).is_ok();
                machine.lose_power(&mut Random::for_disk(limit));
                if machine.copy().disks().unlock(to.key.as_ref(), None).is_ok() {
                    assert_eq!(is_readable(&machine), to.key.is_none());
                }
                change(&machine).unwrap();
                assert_eq!(is_readable(&machine), to.key.is_none());
                let [log, a, b] = machine.0.each_ref().map(|disk| Outside::of(disk).unwrap());
                assert!(
                    log == a && a == b && machine.disks().unlock(from.key.as_ref(), None).is_err()
                );
                assert_eq!(count(&machine, &to), 8);
                if is_done {
                    break;
                }
            }
        }
    }
}

#[test]
fn each_trouble_with_a_key_has_its_name_and_changes_no_file() {
    let refusal = |machine: &Machine, number| {
        let before = files(machine);
        let error = machine.disks().unlock(with(number).key.as_ref(), None).unwrap_err();
        assert!(machine.open(&with(number)).is_err() && files(machine) == before);
        error
    };
    let (sealed, plain) = (filled(&with(1), 8), filled(&with(0), 8));
    assert!(matches!(refusal(&plain, 1), DurableError::NotEncrypted));
    for disk in 0..3 {
        let mut mixed = sealed.copy();
        mixed.0[disk] = plain.0[disk].copy();
        assert!(matches!(refusal(&mixed, 1), DurableError::NotEncrypted));
    }
    sealed.0[0].edit(|all| drop(all.insert("schema".into(), files(&plain)[0]["schema"].clone())));
    let other = "declare database d; class Other { string text; list; };";
    assert!(matches!(sealed.open_as(other, &with(1)), Err(DurableError::NoSchema)));
    sealed.0[0].edit(|files| files.get_mut("state").unwrap()[80] ^= 1);
    assert_eq!(count(&sealed, &with(1)), 8, "the second copy has the key");
    for disk in &sealed.0 {
        assert!(matches!(refusal(&sealed, 0), DurableError::KeyNeeded));
        assert!(matches!(refusal(&sealed, 2), DurableError::WrongKey));
        disk.edit(|files| files.get_mut("state").unwrap().fill(7));
    }
    assert!(matches!(refusal(&sealed, 1), DurableError::KeyLost));
}

fn body_end(batch: &[u8]) -> usize {
    56 + u32::from_le_bytes(batch[48..52].try_into().unwrap()) as usize
}

/// Edits the first file of the log, and mends the checksums of its first three batches.
fn forged(machine: &Machine, edit: impl FnOnce(&mut [u8])) -> Machine {
    let machine = machine.copy();
    machine.0[0].edit(|files| {
        let log_key = files["state"][16..24].to_vec();
        let file = files.get_mut("00000001.log").unwrap();
        edit(file);
        for (number, batch) in (0..3_u64).zip(file.chunks_mut(4096)) {
            let place = [&log_key[..], &[1, 0, 0, 0], &(number * 4096).to_le_bytes()].concat();
            for (at, covered) in [(52, 56..body_end(batch)), (4, 8..56)] {
                let sum = crc32c::crc32c_append(crc32c::crc32c(&place), &batch[covered]);
                batch[at..at + 4].copy_from_slice(&sum.to_le_bytes());
            }
        }
    });
    machine
}

#[test]
fn changes_with_mended_checksums_are_refused() {
    let durability = with(1).checkpoint_bytes(100_000);
    let machine = filled(&durability, 3);
    let is_refused = |it: &Machine| {
        matches!(it.open(&durability), Err(DurableError::Log(LogError::Damaged { .. })))
    };
    assert_eq!(count(&forged(&machine, |_| {}), &durability), 3);
    for batch in [0, 4096, 8192] {
        let end = body_end(&files(&machine)[0]["00000001.log"][batch..]);
        for at in [24, 44, 70, end - 48, end - 30, end - 20, end - 1] {
            assert!(is_refused(&forged(&machine, |file| file[batch + at] ^= 2)), "{batch} + {at}");
        }
    }
    assert!(is_refused(&forged(&machine, |file| file[..8192].rotate_left(4096))), "swapped");

    let flipped = forged(&machine, |file| file[4096 + 70] ^= 1).disks();
    let found = doctor::examine_on(&flipped.unlock(Some(&key(1)), None).unwrap()).unwrap();
    assert_eq!(found.verdict, Verdict::Salvageable(Index(1)));

    machine.0[0].edit(|files| {
        for copy in files.get_mut("state").unwrap().chunks_mut(4096) {
            copy[24] ^= 1;
            let sum = crc32c::crc32c(&copy[8..]);
            copy[4..8].copy_from_slice(&sum.to_le_bytes());
        }
    });
    assert!(is_refused(&machine), "the state");
}

#[test]
fn copies_of_a_folder_share_no_nonce() {
    let (machine, mut batches) = (filled(&with(1), 2), BTreeSet::new());
    for number in 2..5 {
        let copy = machine.copy();
        let (db, log_writer) = copy.open(&with(1)).unwrap();
        insert(&db, number).unwrap();
        drop((db, log_writer));
        batches.extend(blocks(&copy).into_iter().filter(|block| block.starts_with(b"QLB1")));
    }
    let nonces = BTreeSet::from_iter(batches.iter().map(|it| &it[body_end(it) - 48..][..32]));
    assert!(batches.len() >= 5 && nonces.len() == batches.len());
}

#[test]
fn a_converted_log_still_tells_whether_it_was_cut() {
    let seal = Seal::Keyed(FolderKey::new(None, &key(1)).unwrap());
    for is_cut in [false, true] {
        let (disk, params) =
            (Arc::new(Simulated::default()), Params { marks_end: true, ..Params::default() });
        let (mut log, _) = Log::open(disk.clone(), params).unwrap();
        (1..3).for_each(|index| log.append(index, &[Entry { term: 7, bytes: b"a" }]).unwrap());
        if is_cut {
            disk.damage_end(3, &mut Random::for_disk(0));
        }
        Log::rewrite(disk.clone(), &seal).unwrap();
        let (mut log, found) = Log::open(seal.over(disk.clone()), params).unwrap();
        assert_eq!((found.was_cut, log.range()), (is_cut, (1, 3 - u64::from(is_cut))));
        log.accept_cut().unwrap();
        assert!(!Log::open(seal.over(disk), params).unwrap().1.was_cut);
    }
}

#[test]
fn the_doctor_examines_without_the_key_and_salvages_with_it() {
    let place = tempfile::tempdir().unwrap();
    let (folder, params) = (place.path(), DatabaseParams::default);
    let (db, log_writer) =
        open("d", dictionary(), params(), &Durability::sync(folder).with_key(key(1))).unwrap();
    (0..5).for_each(|number| insert(&db, number).unwrap());
    drop((db, log_writer));
    assert_eq!(doctor::examine(folder).unwrap().verdict, Verdict::Whole(Index(5)));
    let mut bytes = fs::read(folder.join("log/00000001.log")).unwrap();
    bytes[3 * 4096 + 60] ^= 1;
    fs::write(folder.join("log/00000001.log"), bytes).unwrap();
    assert_eq!(doctor::examine(folder).unwrap().verdict, Verdict::Salvageable(Index(3)));
    assert!(matches!(change_key(folder, Some(&key(1)), None), Err(DurableError::Damaged { .. })));
    assert!(matches!(
        doctor::salvage(folder),
        Err(doctor::DoctorError::Folder(DurableError::KeyNeeded))
    ));
    doctor::salvage_with_key(folder, &key(1)).unwrap();

    let changing = Durability::sync(folder).with_key(key(2)).with_former_key(key(1));
    assert_eq!(
        numbers(&open_read_only("d", dictionary(), params(), &changing).unwrap().0),
        [0, 1, 2]
    );
    assert!(matches!(stored_schema(folder, Some(&key(2))), Err(DurableError::WrongKey)));
    drop(open("d", dictionary(), params(), &changing).unwrap());
    assert!(stored_schema(folder, Some(&key(2))).unwrap().unwrap().contains("by_number"));
    let wrapped = |log: &str| fs::read(folder.join(log).join("state")).unwrap()[68..164].to_vec();
    assert_eq!(wrapped("log.damaged-1"), wrapped("log"));

    change_key(folder, Some(&key(2)), None).unwrap();
    fs::copy(folder.join("log/state"), folder.join("log.damaged-1/state")).unwrap();
    assert!(matches!(change_key(folder, None, Some(&key(2))), Err(DurableError::PlainRemains(_))));
}

#[test]
fn key_files_mean_the_same_from_any_editor() {
    let parse = |text: &str| Key::parse(text.as_bytes()).ok();
    assert_eq!(parse(&format!("\u{feff}{}\r\n", "aB".repeat(32))), Some(key(0xAB)));
    assert_eq!(parse(" a b \n"), Key::from_passphrase(b" a b ").ok());
    assert_eq!([parse("\n"), parse(&"a".repeat(5000))], [None, None]);
    assert_eq!(format!("{:?}", key(1)), "Key(..)");
}
