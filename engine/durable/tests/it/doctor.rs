//! The doctor agrees with opening, changes nothing when it examines, and salvages only a state that
//! the database once had.

use std::collections::BTreeMap;
use std::fs;
use std::path::Path;
use std::sync::Arc;

use crate::support::{Machine, dictionary, insert, insert_sized, numbers};
use quorate_durable::doctor::{DoctorError, Verdict, examine, examine_on, salvage, salvage_on};
use quorate_durable::{Durability, DurableError, open};
use quorate_engine::{DatabaseParams, Index};
use quorate_kit::Random;
use quorate_kit::disk::Simulated;
use quorate_log::Log;

fn durability() -> Durability {
    Durability::sync("").checkpoint_bytes(40_000)
}

/// A database that was opened several times, mostly ending in a power cut, and its numbers in order
/// of insertion.
fn grown(seed: u64) -> (Machine, Vec<u64>) {
    let (machine, mut chance, mut next) = (Machine::default(), Random::for_disk(seed), 0);
    for _ in 0..4 {
        let (db, log_writer) = machine.open(&durability()).unwrap();
        machine.0[0].fail_after(Some(40 + chance.below(300)));
        for _ in 0..chance.below(120) {
            let _ = insert_sized(&db, next, 300 + chance.below(2000) as usize);
            next += 1;
        }
        drop((db, log_writer));
        machine.lose_power(&mut chance);
    }
    let (db, _log_writer) = machine.open(&durability()).unwrap();
    (0..chance.below(20)).for_each(|more| insert(&db, next + more).unwrap());
    let numbers = numbers(&db);
    (machine, numbers)
}

fn content(disk: &Simulated) -> BTreeMap<String, Vec<u8>> {
    let mut found = BTreeMap::new();
    disk.copy().edit(|files| found = files.clone());
    found
}

#[test]
fn anything_but_a_damaged_database_is_left_alone() {
    let machine = Machine::default();
    machine.0[0].fail_after(Some(0));
    assert!(matches!(examine_on(&machine.disks()), Err(DoctorError::Log(_))), "the disk failed");
    machine.0[0].fail_after(None);
    let state = |state: &[u8]| {
        let machine = Machine::default();
        let opened = Log::open(machine.disks().log, durability().log_params());
        opened.unwrap().0.save_state(state).unwrap();
        examine_on(&machine.disks()).map(|found| found.verdict)
    };
    assert_eq!(state(b"restoring").unwrap(), Verdict::Unfinished);
    assert!(matches!(state(&[7; 59]), Err(DoctorError::OtherKind)), "a node of a cluster");
}

fn folder_with(path: &Path, numbers: u64) {
    let durability = Durability::sync(path).checkpoint_bytes(1 << 30);
    let (db, _log_writer) =
        open("d", dictionary(), DatabaseParams::default(), &durability).unwrap();
    (0..numbers).for_each(|number| insert_sized(&db, number, 100).unwrap());
}

#[test]
fn a_folder_is_salvaged_and_its_damaged_files_are_kept() {
    let folder = tempfile::tempdir().unwrap();
    let folder = folder.path();
    assert!(matches!(examine(folder), Err(DoctorError::NoDatabase(_))));
    folder_with(folder, 10);
    assert_eq!(examine(folder).unwrap().verdict, Verdict::Whole(Index(10)));
    assert_eq!(salvage(folder).unwrap().aside, Vec::<std::path::PathBuf>::new());
    let file = folder.join("log/00000001.log");
    let mut bytes = fs::read(&file).unwrap();
    bytes[6 * 4096 + 100] ^= 1; // each transaction has a block
    fs::write(&file, &bytes).unwrap();
    let durability = Durability::sync(folder);
    let open = || open("d", dictionary(), DatabaseParams::default(), &durability);
    let refused = open().map(drop).unwrap_err();
    assert!(matches!(refused, DurableError::Damaged { .. }), "{refused:?}");
    let said = refused.to_string();
    for part in ["00000001.log", "byte 24576", "up to 6 are good", "quorate doctor "] {
        assert!(said.contains(part), "{said}");
    }
    let found = examine(folder).unwrap();
    assert_eq!(found.logged, [(Index(1), Index(6)), (Index(8), Index(10))]);
    assert_eq!(found.verdict, Verdict::Salvageable(Index(6)));
    let salvaged = salvage(folder).unwrap();
    assert_eq!((salvaged.index, &salvaged.given_up[..]), (Index(6), &[(Index(8), Index(10))][..]));
    assert_eq!(fs::read(salvaged.aside[0].join("00000001.log")).unwrap(), bytes);
    let (db, _log_writer) = open().unwrap();
    assert_eq!(numbers(&db), (0..6).collect::<Vec<_>>());
    assert!(matches!(examine(folder), Err(DoctorError::Folder(_))), "it is open");
}

mod slow {
    use super::*;

    #[test]
    fn a_salvaged_state_is_one_that_the_database_had() {
        let (mut saved, mut lost, mut usable, mut unhurt) = (0, 0, 0, 0);
        for seed in 0..25 {
            let (machine, history) = grown(seed);
            let mut chance = Random::for_disk(seed);
            for _ in 0..12 {
                let copy = Machine(machine.0.clone().map(|disk| disk.copy()));
                let what = copy.0[chance.below(4).saturating_sub(1) as usize].damage(&mut chance);
                let before = copy.0.each_ref().map(content);
                let found = examine_on(&copy.disks()).unwrap();
                assert!(copy.0.each_ref().map(content) == before, "something was changed");
                let opened = Machine(copy.0.clone().map(|disk| disk.copy())).open(&durability());
                let context =
                    format!("seed {seed}, {what}: {found:?}, {:?}", opened.as_ref().err());
                let state = |index: Index| &history[..index.0 as usize];
                match (found.verdict, opened) {
                    (Verdict::Whole(index) | Verdict::Usable(index), Ok((db, _log_writer))) => {
                        assert_eq!(numbers(&db), state(index), "{context}");
                        usable += u64::from(found.verdict == Verdict::Usable(index));
                    }
                    (Verdict::Salvageable(index), Err(_)) => {
                        let new = Simulated::default();
                        copy.0[0].edit(|files| drop(files.insert("beside".into(), vec![7; 9])));
                        let salvaged = salvage_on(&copy.disks(), Arc::new(new.clone())).unwrap();
                        assert_eq!(salvaged.index, index);
                        assert_eq!(content(&new)["beside"], [7; 9]);
                        let [_, a, b] = copy.0;
                        let (db, _log_writer) = Machine([new, a, b]).open(&durability()).unwrap();
                        assert_eq!(numbers(&db), state(index), "{context}");
                        insert(&db, 1_000_000).unwrap();
                        saved += 1;
                        unhurt += u64::from(index.0 as usize == history.len());
                    }
                    (Verdict::Lost, Err(_)) => lost += 1,
                    _ => panic!("{context}"),
                }
            }
        }
        let counts = format!("{saved} saved, {unhurt} of them whole, {lost} lost, {usable} usable");
        assert!(saved > 20 && unhurt > 8 && usable > 15, "{counts}");
    }
}
