//! A backup holds the database's state at its log index, despite concurrent commits. A damaged
//! backup never restores any other state.

mod histories;
mod sealed;

use std::thread;

use crate::support::{Machine, dictionary, insert, insert_sized, numbers};
use quorate_durable::{
    Backup, BackupError, Durability, DurableError, LogWriter, RestoreError, backup, backup_since,
    restore_on,
};
use quorate_engine::{Database, DatabaseParams, Index};
use quorate_kit::Random;

fn durability() -> Durability {
    Durability::sync("").checkpoint_bytes(1 << 20)
}

fn in_memory() -> Database {
    Database::open("d", dictionary(), DatabaseParams::default()).unwrap()
}

fn full(db: &Database, log_writer: Option<&LogWriter>) -> Vec<u8> {
    let mut bytes = Vec::new();
    backup(db, log_writer, &mut bytes).unwrap();
    bytes
}

fn since(db: &Database, log_writer: &LogWriter, index: u64) -> Vec<u8> {
    let mut bytes = Vec::new();
    backup_since(db, log_writer, Index(index), &mut bytes).unwrap();
    bytes
}

fn load(backup: Backup<'_>) -> Result<Database, RestoreError> {
    let db = in_memory();
    backup.load(&db.applier())?;
    db.check().unwrap();
    Ok(db)
}

impl Machine {
    fn restore(&self, backup: Backup<'_>) -> Result<Index, RestoreError> {
        restore_on("d", backup, DatabaseParams::default(), &durability(), self.disks())
    }
}

#[test]
fn a_backup_is_one_state_while_commits_go_on() {
    let db = in_memory();
    (0..500).for_each(|number| insert(&db, number).unwrap());
    thread::scope(|scope| {
        let writer = scope.spawn(|| (500..1500).for_each(|number| insert(&db, number).unwrap()));
        let mut before = Index(500);
        while !writer.is_finished() {
            let bytes = full(&db, None);
            let backup = Backup::read(&bytes[..]).unwrap();
            let index = backup.info().index;
            assert!(index >= before, "{index} after {before}");
            before = index;
            // Each transaction inserted the next number.
            assert_eq!(numbers(&load(backup).unwrap()), (0..index.0).collect::<Vec<_>>());
        }
    });
    let restored = load(Backup::read(&full(&db, None)[..]).unwrap()).unwrap();
    assert_eq!(restored.state_hash(), db.state_hash());
    insert(&restored, 1500).unwrap();
    insert(&db, 1500).unwrap();
    assert_eq!(restored.state_hash(), db.state_hash());
    assert_eq!(restored.visible_index(), Index(1501));
}

#[test]
fn increments_lead_to_every_index() {
    let machine = Machine::default();
    let (db, log_writer) = machine.open(&durability()).unwrap();
    let insert = |number: u64| insert(&db, number).unwrap();
    (0..10).for_each(insert);
    let all = full(&db, Some(&log_writer));
    (10..20).for_each(insert);
    let first = since(&db, &log_writer, 10);
    (20..30).for_each(insert);
    let second = since(&db, &log_writer, 17);
    let nothing = since(&db, &log_writer, 30);
    let read = |bytes: &'static [u8]| Backup::read(bytes).unwrap();
    let [all, first, second, nothing] = [all, first, second, nothing].map(|b| &*b.leak());
    let chain = || read(all).then(read(first)).unwrap().then(read(second)).unwrap();
    for index in 10..=30 {
        let restored = load(chain().up_to(Index(index))).unwrap();
        assert_eq!(numbers(&restored), (0..index).collect::<Vec<_>>());
    }
    let restored = load(chain().then(read(nothing)).unwrap()).unwrap();
    assert_eq!(restored.state_hash(), db.state_hash());
    for index in [9, 31] {
        let refused = load(chain().up_to(Index(index))).map(drop);
        assert!(matches!(refused, Err(RestoreError::NotThere { .. })), "{refused:?}");
    }
    let gap = read(all).then(read(second)).map(drop);
    assert!(matches!(gap, Err(RestoreError::Gap { index: Index(10), since: Index(17) })));
    assert!(matches!(load(read(first)).map(drop), Err(RestoreError::Order)));
    assert!(matches!(read(all).then(read(all)).map(drop), Err(RestoreError::Order)));
    for part in [all, first, second, nothing] {
        read(part).verify(DatabaseParams::default()).unwrap();
    }
}

/// A database that was restored to an earlier index goes on with transactions of its own. Neither
/// its increments nor those of the original are taken for the other's.
#[test]
fn increments_of_another_history_are_refused() {
    let (original, other) = (Machine::default(), Machine::default());
    let (db, log_writer) = original.open(&durability()).unwrap();
    (0..20).for_each(|number| insert(&db, number).unwrap());
    let early = full(&db, Some(&log_writer));
    (20..30).for_each(|number| insert(&db, number).unwrap());
    let late = since(&db, &log_writer, 20);
    other.restore(Backup::read(&early[..]).unwrap()).unwrap();
    let (db, log_writer) = other.open(&durability()).unwrap();
    assert_eq!(numbers(&db), (0..20).collect::<Vec<_>>());
    (20..40).for_each(|number| insert(&db, number + 1000).unwrap());
    let of_other = since(&db, &log_writer, 30);
    let chain = |end: &'static [u8]| {
        let [early, late] = [&early, &late].map(|bytes| Backup::read(&bytes[..]).unwrap());
        early.then(late).unwrap().then(Backup::read(end).unwrap()).unwrap()
    };
    let refused = load(chain(of_other.leak()).up_to(Index(35))).map(drop);
    let Err(RestoreError::Increment { number: 2, error }) = refused else { panic!("{refused:?}") };
    assert!(matches!(*error, RestoreError::OtherHistory { index: Index(30) }), "{error:?}");
    // At log index 20 its log has only the placeholder of the backup.
    let from_there = since(&db, &log_writer, 20);
    let both = |end| Backup::read(&early[..]).unwrap().then(Backup::read(end).unwrap()).unwrap();
    assert_eq!(load(both(&from_there[..])).unwrap().state_hash(), db.state_hash());
    Backup::read(&from_there[..]).unwrap().verify(DatabaseParams::default()).unwrap();
    let before = backup_since(&db, &log_writer, Index(19), Vec::new()).map(drop);
    assert!(matches!(before, Err(BackupError::TooOld { first: Index(21), .. })), "{before:?}");
}

#[test]
fn an_increment_outside_the_log_is_refused() {
    let machine = Machine::default();
    let durability = Durability::sync("").checkpoint_bytes(1 << 16);
    let (db, log_writer) = machine.open(&durability).unwrap();
    let ask = |since| backup_since(&db, &log_writer, Index(since), Vec::new()).map(drop);
    assert!(matches!(ask(1), Err(BackupError::Ahead { newest: Index(0), .. })));
    let mut number = 0;
    while !matches!(ask(0), Err(BackupError::TooOld { .. })) {
        insert_sized(&db, number, 5000).unwrap();
        number += 1;
        assert!(number < 10_000, "the log is never released");
    }
    ask(number).unwrap();
}

/// Increments are made one after the other, as nightly backups are, while the log grows and is
/// released.
#[test]
fn a_chain_of_increments_has_all_that_was_committed_meanwhile() {
    const ALL: u64 = 3000;
    let machine = Machine::default();
    let durability = Durability::sync("").checkpoint_bytes(1 << 17);
    let (db, log_writer) = machine.open(&durability).unwrap();
    let (mut chain, mut index) = (vec![full(&db, Some(&log_writer))], Index(0));
    thread::scope(|scope| {
        let db = &db;
        let writer =
            scope.spawn(move || (0..ALL).for_each(|at| insert_sized(db, at, 300).unwrap()));
        loop {
            let is_last = writer.is_finished();
            let mut bytes = Vec::new();
            match backup_since(db, &log_writer, index, &mut bytes) {
                Ok(info) => {
                    index = info.index;
                    chain.push(bytes);
                }
                Err(BackupError::TooOld { .. }) => {
                    chain = vec![full(db, Some(&log_writer))];
                    index = Backup::read(&chain[0][..]).unwrap().info().index;
                }
                Err(error) => panic!("{error}"),
            }
            if is_last {
                break;
            }
        }
    });
    (ALL..ALL + 10).for_each(|number| insert(&db, number).unwrap());
    chain.push(since(&db, &log_writer, index.0));
    let mut all = chain.iter().map(|bytes| Backup::read(&bytes[..]).unwrap());
    let first = all.next().unwrap();
    let restored = load(all.fold(first, |chain, next| chain.then(next).unwrap())).unwrap();
    assert_eq!(numbers(&restored), (0..ALL + 10).collect::<Vec<_>>());
    assert_eq!(restored.state_hash(), db.state_hash());
}

/// A forged checksum does no harm either: lengths are not trusted.
#[test]
fn a_length_of_four_gib_takes_no_memory() {
    let mut bytes = full(&in_memory(), None);
    bytes.truncate(28);
    bytes.extend_from_slice(&1_u32.to_le_bytes());
    bytes.extend_from_slice(&(200_u32 << 20).to_le_bytes());
    bytes.extend_from_slice(&[0; 4]);
    let checksum = crc32c::crc32c(&bytes);
    bytes.extend_from_slice(&checksum.to_le_bytes());
    assert!(matches!(Backup::read(&bytes[..]).map(drop), Err(RestoreError::Cut { offset: 44 })));
    bytes[32..36].copy_from_slice(&u32::MAX.to_le_bytes());
    let checksum = crc32c::crc32c(&bytes[..40]);
    bytes[40..].copy_from_slice(&checksum.to_le_bytes());
    let refused = Backup::read(&bytes[..]).map(drop);
    assert!(matches!(refused, Err(RestoreError::Damaged { offset: 28, .. })), "{refused:?}");
}

#[test]
fn a_folder_with_a_database_is_left_alone() {
    let machine = Machine::default();
    let (db, log_writer) = machine.open(&durability()).unwrap();
    insert(&db, 7).unwrap();
    let bytes = full(&db, Some(&log_writer));
    drop((db, log_writer));
    let refused = machine.restore(Backup::read(&bytes[..]).unwrap());
    assert!(matches!(refused, Err(RestoreError::NotEmpty)), "{refused:?}");
    assert_eq!(numbers(&machine.open(&durability()).unwrap().0), [7]);
}

/// The power goes off at every step. Afterwards there is nothing, or a refusal, or everything; and
/// restoring again helps.
#[test]
fn a_restore_that_does_not_end_is_not_taken_for_a_database() {
    let db = in_memory();
    (0..50).for_each(|number| insert(&db, number).unwrap());
    let bytes = full(&db, None);
    let read = || Backup::read(&bytes[..]).unwrap();
    let (mut refused, mut whole) = (0, 0);
    for (which, operations) in (0..2).flat_map(|which| (0..60).map(move |at| (which, at))) {
        let machine = Machine::default();
        machine.0[which].fail_after(Some(operations));
        let has_restored = machine.restore(read()).is_ok();
        machine.lose_power(&mut Random::for_disk(operations));
        let copy = Machine(machine.0.clone().map(|disk| disk.copy()));
        match copy.open(&durability()) {
            Ok((opened, _log_writer)) if numbers(&opened).is_empty() => {
                assert!(!has_restored, "{which}, {operations}: lost what was restored");
            }
            Ok((opened, _log_writer)) => {
                whole += 1;
                assert_eq!(opened.state_hash(), db.state_hash());
                continue;
            }
            Err(DurableError::Unfinished) => refused += 1,
            Err(error) => panic!("{which}, {operations}: {error}"),
        }
        machine.restore(read()).unwrap();
        let (opened, _log_writer) = machine.open(&durability()).unwrap();
        assert_eq!(opened.state_hash(), db.state_hash());
    }
    assert!(refused > 5 && whole > 5, "{refused} refused, {whole} whole");
}

/// A restored database exists only in its single checkpoint.
#[test]
fn damage_to_a_restored_checkpoint_is_reported() {
    let db = in_memory();
    (0..50).for_each(|number| insert(&db, number).unwrap());
    let machine = Machine::default();
    machine.restore(Backup::read(&full(&db, None)[..]).unwrap()).unwrap();
    machine.0[1].edit(|files| files.get_mut("00000001.log").unwrap()[100] ^= 1);
    let opened = machine.open(&durability()).map(drop);
    assert!(matches!(opened, Err(DurableError::NoCheckpoint { first: 50, .. })), "{opened:?}");
}

mod slow {
    use super::*;

    #[test]
    fn damaged_and_cut_backups_are_refused() {
        let machine = Machine::default();
        let (db, log_writer) = machine.open(&durability()).unwrap();
        (0..30).for_each(|number| insert_sized(&db, number, 40).unwrap());
        let all = full(&db, Some(&log_writer));
        let increment = {
            (30..60).for_each(|number| insert_sized(&db, number, 40).unwrap());
            since(&db, &log_writer, 30)
        };
        let restore = |all: &[u8], increment: &[u8]| {
            load(Backup::read(all)?.then(Backup::read(increment)?)?).map(|db| db.state_hash())
        };
        assert_eq!(restore(&all, &increment).unwrap(), db.state_hash());
        for cut in 0..all.len() {
            restore(&all[..cut], &increment).unwrap_err();
        }
        for cut in 0..increment.len() {
            restore(&all, &increment[..cut]).unwrap_err();
        }
        let mut chance = Random::for_disk(1);
        for round in 0..4000 {
            let (mut one, mut other) = (all.clone(), increment.clone());
            let changed = if round % 2 == 0 { &mut one } else { &mut other };
            let at = chance.below(changed.len() as u64) as usize;
            changed[at] ^= 1 << chance.below(8);
            restore(&one, &other).unwrap_err();
        }
    }
}
