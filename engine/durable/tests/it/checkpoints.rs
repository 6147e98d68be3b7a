//! Checkpoints that are damaged, truncated, ahead of the log or without room: the database survives
//! and continues.

mod proportion;

use std::thread::sleep;
use std::time::Duration;

use crate::support::{Machine, insert_sized, numbers};
use quorate_durable::{Durability, DurableError};
use quorate_engine::{Access, Acknowledge, CommitOptions, Database, Isolation};
use quorate_schema::Value;

/// Long enough for a background thread to write something small.
fn give_way() {
    sleep(Duration::from_millis(1));
}

fn fill(db: &Database, numbers: std::ops::Range<u64>, bytes: usize) {
    for number in numbers {
        insert_sized(db, number, bytes).unwrap();
        give_way();
    }
}

#[test]
fn a_checkpoint_never_holds_commits_that_the_log_may_lose() {
    let machine = Machine::default();
    let durability = Durability::every("", Duration::from_secs(3600)).checkpoint_bytes(50_000);
    let (db, log_writer) = machine.open(&durability).unwrap();
    fill(&db, 0..120, 1000);
    let cut = Machine(machine.0.clone().map(|disk| disk.copy_cut()));
    drop((db, log_writer));
    for life in 0..3 {
        let (db, _log_writer) = cut.open(&durability).unwrap();
        assert!(numbers(&db).len() > 30, "there was a checkpoint");
        insert_sized(&db, 1000 + life, 10).unwrap();
        insert_sized(&db, 2000 + life, 10).unwrap();
    }
}

/// Both checkpoints exist, and the log continues from the older one.
#[test]
fn damage_to_one_checkpoint_costs_nothing() {
    let machine = Machine::default();
    let durability = Durability::sync("").checkpoint_bytes(40_000);
    let (db, log_writer) = machine.open(&durability).unwrap();
    fill(&db, 0..200, 1000);
    drop((db, log_writer));
    let mut damaged = 0;
    for which in 1..3 {
        let mut places = Vec::new();
        machine.0[which].edit(|files| {
            for (name, bytes) in files {
                let blocks = (0..bytes.len()).step_by(4096).filter(|at| bytes[*at] != 0);
                places.extend(blocks.map(|at| (name.clone(), at)));
            }
        });
        for (name, at) in places {
            let copy = Machine(machine.0.clone().map(|disk| disk.copy()));
            copy.0[which].edit(|files| files.get_mut(&name).unwrap()[at + 100] ^= 1);
            let (db, _log_writer) = copy.open(&durability).unwrap();
            assert_eq!(numbers(&db).len(), 200, "{name} of {which} at {at}");
            damaged += 1;
        }
    }
    assert!(damaged > 10, "{damaged} places");
}

#[test]
fn the_log_stays_within_bounds() {
    const CHECKPOINT_BYTES: usize = 1 << 18;
    // About half of what each case writes, or less.
    const BOUND_BYTES: usize = 10 * CHECKPOINT_BYTES;
    let durability = Durability::sync("").checkpoint_bytes(CHECKPOINT_BYTES as u64);
    let short_lives = Machine::default();
    for life in 0..40 {
        let (db, _log_writer) = short_lives.open(&durability).unwrap();
        fill(&db, 100 * life..100 * life + 20, 10_000);
    }
    let bytes = short_lives.0[0].bytes();
    assert!(bytes < BOUND_BYTES, "after short lives the log has {bytes} bytes");

    let failing = Machine::default();
    let (db, _log_writer) = failing.open(&durability).unwrap();
    failing.0[1..].iter().for_each(|disk| disk.fail_after(Some(3)));
    fill(&db, 0..60, 10_000);
    failing.0[1..].iter().for_each(|disk| disk.fail_after(None));
    fill(&db, 60..500, 10_000);
    // On a busy machine the commits outrun the checkpoints, so they go on at a slower pace.
    let has_shrunk = (500..1000).any(|number| {
        insert_sized(&db, number, 10_000).unwrap();
        sleep(Duration::from_millis(100));
        failing.0[0].bytes() < BOUND_BYTES
    });
    assert!(has_shrunk, "after a disk failed the log has {} bytes", failing.0[0].bytes());
}

#[test]
fn a_full_disk_is_not_full_for_ever() {
    let machine = Machine::default();
    let durability = Durability::sync("").checkpoint_bytes(1 << 20); // files of 256 KiB
    let (db, _log_writer) = machine.open(&durability).unwrap();
    machine.0[0].limit_files(Some(4));
    let mut refused = 0;
    for number in 0..400 {
        while insert_sized(&db, number, 10_000).is_err() {
            refused += 1;
            assert!(refused < 100_000, "{number} is refused for ever");
            give_way();
        }
    }
    assert!(refused > 0, "never full");
    assert_eq!(numbers(&db).len(), 400);
}

#[test]
fn a_power_cut_at_the_first_opening_is_forgotten() {
    for (which, operations) in (0..3).flat_map(|which| (0..8).map(move |at| (which, at))) {
        let machine = Machine::default();
        machine.0[which].fail_after(Some(operations));
        drop(machine.open(&Durability::sync("")));
        let cut = Machine(machine.0.clone().map(|disk| disk.copy_cut()));
        cut.open(&Durability::sync("")).unwrap();
    }
}

#[test]
fn all_live_nodes_are_this_one() {
    let (db, _log_writer) = Machine::default().open(&Durability::sync("")).unwrap();
    let mut con = db.connect().unwrap();
    let tx = con.begin(Access::ReadWrite, Isolation::Snapshot).unwrap();
    let values = [("number", Value::Unsigned(1)), ("text", Value::Text("x".into()))];
    tx.insert_values("Item", &values).unwrap();
    let options = CommitOptions::default().acknowledge(Acknowledge::AllLive);
    assert_eq!(tx.commit_with(options).unwrap().applied_by, Some(vec![0]));
}

#[test]
fn an_opening_that_fails_destroys_nothing() {
    let machine = Machine::default();
    let durability = Durability::sync("").checkpoint_bytes(40_000);
    let (db, log_writer) = machine.open(&durability).unwrap();
    fill(&db, 0..200, 1000);
    drop((db, log_writer));
    let turn_all_bits = || {
        for disk in &machine.0[1..] {
            disk.edit(|files| {
                let logs = files.iter_mut().filter(|(name, _)| name.ends_with(".log"));
                logs.flat_map(|(_, bytes)| bytes).for_each(|byte| *byte = !*byte);
            });
        }
    };
    turn_all_bits();
    let opened = machine.open(&durability).map(drop);
    assert!(matches!(opened, Err(DurableError::NoCheckpoint { .. })), "{opened:?}");
    turn_all_bits();
    assert_eq!(numbers(&machine.open(&durability).unwrap().0).len(), 200);
}
