//! Committers that write the log themselves.

use std::thread;
use std::time::Duration;

use quorate_durable::Durability;
use quorate_engine::{Access, CommitOptions, Database, Isolation};
use quorate_kit::disk::{Passing, Trouble};
use quorate_kit::{Log, Random};

use crate::support::{Machine, insert_sized, numbers};

/// The first write fails, and the thread that has tried it says so. The log writer tries again.
fn is_tried_here(commit: impl Fn(&Database)) -> bool {
    let (machine, log) = (Machine::default(), Log::default());
    let (db, _log_writer) = machine.open(&Durability::sync("")).unwrap();
    let error = Passing::ALL.into_iter().find(|error| !error.is_for_want_of_room()).unwrap();
    machine.0[0].begin_trouble(Trouble { error, after: 0, lasts: 3, chance: Random::for_disk(1) });
    log.of(|| commit(&db));
    assert_eq!(numbers(&db), [1]);
    log.text().contains("commits are delayed or rejected")
}

#[test]
fn a_committer_stores_a_small_commit_and_leaves_a_large_one_to_the_log_writer() {
    assert!((0..1000).any(|_| is_tried_here(|db| insert_sized(db, 1, 10).unwrap())));
    assert!(!is_tried_here(|db| insert_sized(db, 1, 300_000).unwrap()));
}

#[test]
fn commits_keep_their_order_and_survive_whoever_stores_them() {
    commit_in_threads(Durability::sync(""));
    commit_in_threads(Durability::every("", Duration::from_millis(1)));
}

fn commit_in_threads(durability: Durability) {
    let (machine, durability) = (Machine::default(), durability.checkpoint_bytes(40_000));
    let (db, log_writer) = machine.open(&durability).unwrap();
    let write = |first: u64| {
        let (mut con, mut earlier) = (db.connect().unwrap(), None);
        for number in first..first + 500 {
            let tx = con.begin(Access::ReadWrite, Isolation::Snapshot).unwrap();
            tx.insert_values("Item", &[("number", number.into())]).unwrap();
            match earlier.take() {
                None => earlier = Some(tx.commit_async(CommitOptions::default()).unwrap()),
                Some(earlier) => {
                    assert!(tx.commit().unwrap().index > earlier.wait().unwrap().index)
                }
            }
        }
    };
    thread::scope(|scope| (0..4).for_each(|part| drop(scope.spawn(move || write(part * 500)))));
    drop((db, log_writer));
    machine.lose_power(&mut Random::for_disk(1));
    assert_eq!(numbers(&machine.open(&durability).unwrap().0), Vec::from_iter(0..2000));
}

#[test]
fn a_wait_with_a_limit_never_runs_a_sync() {
    let commit = |db: &Database| {
        let (mut con, mut options) = (db.connect().unwrap(), CommitOptions::default());
        let tx = con.begin(Access::ReadWrite, Isolation::Snapshot).unwrap();
        tx.insert_values("Item", &[("number", 1_u64.into())]).unwrap();
        options.is_awaited = true;
        assert!(tx.commit_async(options).unwrap().is_done_within(Duration::from_secs(60)));
    };
    assert!(!(0..5).any(|_| is_tried_here(commit)));
}
