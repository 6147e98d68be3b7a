//! Checkpoints come in proportion to the data, unless the program set an interval.

use std::path::Path;
use std::sync::Arc;

use crate::support::{dictionary, insert_sized};
use quorate_durable::{Durability, LogWriter, Schedule, backup, backup_since, doctor, open};
use quorate_engine::{Database, DatabaseParams, Index, Isolation};
use quorate_kit::disk::Simulated;
use quorate_log::{Log, Params};
use quorate_schema::Value;

const MIB: u64 = 1 << 20;

fn opened(durability: &Durability) -> (Database, LogWriter) {
    open("d", dictionary(), DatabaseParams::default().with_segment_size_bytes(1 << 30), durability)
        .unwrap()
}

/// The log indexes of the checkpoints of a closed database.
fn checkpoints(folder: &Path) -> Vec<Index> {
    let found = doctor::examine(folder).unwrap().checkpoints;
    found.iter().filter_map(|checkpoint| checkpoint.index).collect()
}

/// Replaces the only record by another of 64 KiB, this many times.
fn churn(db: &Database, times: u64) {
    let mut con = db.connect().unwrap();
    for number in 0..times {
        let text = Value::Text("x".repeat(64 << 10));
        let values = [("number", Value::Unsigned(number)), ("text", text)];
        let replace = |tx: &quorate_engine::Transaction<'_>| {
            let old = tx.cursor("Item", "by_number")?.rows().next().map(|(handle, _)| handle);
            old.map_or(Ok(()), |old| tx.delete(old))?;
            tx.insert_values("Item", &values).map(drop)
        };
        con.transact(Isolation::Snapshot, |tx| replace(tx)).unwrap();
    }
}

/// Opens the database, changes it this many times, and closes it.
fn live(durability: &Durability, times: u64) {
    let (db, _log_writer) = opened(durability);
    churn(&db, times);
}

#[test]
fn an_interval_that_the_program_set_stays_as_it_is() {
    let mut assigned = Durability::sync("");
    assigned.checkpoint_bytes = 100 * MIB;
    for mut durability in [Durability::sync("").checkpoint_bytes(256 * MIB), assigned] {
        let folder = tempfile::tempdir().unwrap();
        durability.folder = folder.path().into();
        live(&durability, 80);
        assert_eq!(checkpoints(folder.path()), []);
    }
}

#[test]
fn the_log_reaches_back_to_a_backup_in_later_lives_too() {
    let folder = tempfile::tempdir().unwrap();
    let durability = Durability::sync(folder.path());
    let (db, log_writer) = opened(&durability);
    churn(&db, 1);
    let since = backup(&db, Some(&log_writer), std::io::sink()).unwrap().index;
    drop((db, log_writer));
    (0..3).for_each(|_| live(&durability, 72));
    let (db, log_writer) = opened(&durability);
    assert_eq!(backup_since(&db, &log_writer, since, std::io::sink()).unwrap().index, Index(217));
}

/// A schedule for a database in memory, whose newest checkpoint has this length.
fn following(disk: &Simulated, length: u64) -> (Database, Schedule) {
    let db = Database::open("d", dictionary(), DatabaseParams::default()).unwrap();
    let log = Log::open(Arc::new(disk.clone()), Params::default()).unwrap().0;
    let mut schedule = Schedule::new(256 * MIB);
    schedule.follow(&db.applier(), &log, [length; 2], 0);
    (db, schedule)
}

/// How many writes of this size make a checkpoint due.
fn writes_until_due(schedule: &mut Schedule, bytes: u64) -> u64 {
    let mut is_due = |_: &u64| {
        schedule.grown(bytes);
        schedule.tick();
        schedule.is_due()
    };
    (1..).find(&mut is_due).unwrap()
}

#[test]
fn the_interval_is_the_length_of_the_last_checkpoint_and_counts_whole_blocks() {
    let (_db, mut schedule) = following(&Simulated::default(), 0);
    assert_eq!(writes_until_due(&mut schedule, MIB), 4);
    schedule.begun();
    assert_eq!(writes_until_due(&mut schedule, 50), 4096);
    schedule.begun();
    schedule.written(4000 * MIB);
    assert_eq!(writes_until_due(&mut schedule, 100 * MIB), 40);
}

#[test]
fn a_postponed_checkpoint_is_due_when_the_load_has_calmed_down() {
    let (db, mut schedule) = following(&Simulated::default(), 0);
    for number in 0..20 {
        insert_sized(&db, number, 1 << 20).unwrap();
        schedule.grown(MIB);
        schedule.tick();
        assert!(!schedule.is_due(), "after {number} MiB");
    }
    assert!(schedule.is_due_at_end());
    (0..5).for_each(|_| schedule.tick());
    assert!(schedule.is_due());
}

#[test]
fn the_log_stays_short_on_a_disk_that_is_short_of_room() {
    let disk = Simulated::default();
    let (_db, mut schedule) = following(&disk, 4000 * MIB);
    disk.report_free_bytes(900 * MIB);
    assert_eq!(writes_until_due(&mut schedule, MIB - 1), 256);
    schedule.begun();
    disk.report_free_bytes(9000 * MIB);
    assert_eq!(writes_until_due(&mut schedule, MIB - 1), 4000);
}

mod slow {
    use super::*;

    #[test]
    fn a_load_is_written_as_one_checkpoint_when_the_database_closes() {
        let folder = tempfile::tempdir().unwrap();
        let durability = Durability::sync(folder.path());
        let (db, log_writer) = opened(&durability);
        (0..260).for_each(|number| insert_sized(&db, number, 1 << 20).unwrap());
        let hash = db.state_hash();
        drop((db, log_writer));
        assert_eq!(checkpoints(folder.path()), [Index(260)]);
        assert_eq!(opened(&durability).0.state_hash(), hash);

        // A long checkpoint is not read before it is loaded. Its damage is found then.
        let files = std::fs::read_dir(folder.path().join("checkpoint-0")).unwrap();
        let file = files.map(|file| file.unwrap().path()).find(|it| it.ends_with("00000005.log"));
        let mut bytes = std::fs::read(file.as_ref().unwrap()).unwrap();
        bytes[100_000] ^= 1;
        std::fs::write(file.unwrap(), bytes).unwrap();
        assert_eq!(opened(&durability).0.state_hash(), hash);
    }
}
