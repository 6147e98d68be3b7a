//! A database on a simulated disk: acknowledged commits survive a power cut at any moment. They
//! also survive the killing of a real process.

use std::time::Duration;

use crate::support::{Machine, dictionary, insert, numbers};
use quorate_durable::{Durability, DurableError, open};
use quorate_engine::{CommitError, DatabaseParams, EvolveError};
use quorate_kit::Random;
use quorate_schema::Dictionary;

/// Power cuts while commits go on; gives how many, and how many checkpoints there were in the end.
fn cut_again_and_again(durability: &Durability) -> (u32, u64) {
    let (mut cuts, mut checkpoints) = (0, 0);
    for seed in 0..40 {
        let (machine, mut chance) = (Machine::default(), Random::for_disk(seed));
        let (mut acknowledged, mut in_doubt, mut next) = (Vec::new(), Vec::new(), 1);
        for _ in 0..12 {
            let (db, log_writer) = machine.open(durability).unwrap();
            db.check().unwrap();
            let found = numbers(&db);
            let is_there = |number: &u64| found.binary_search(number).is_ok();
            assert!(
                acknowledged.iter().all(is_there),
                "seed {seed}: {acknowledged:?} in {found:?}"
            );
            let known = |number: &u64| acknowledged.contains(number) || in_doubt.contains(number);
            assert!(found.iter().all(known), "seed {seed}: an uncommitted number in {found:?}");
            acknowledged = found;
            let limit = chance.below(200);
            let which = chance.below(3) as usize;
            machine.0[which].fail_after(Some(limit));
            for _ in 0..chance.below(60) {
                match insert(&db, next) {
                    Ok(()) => acknowledged.push(next),
                    Err(_) => in_doubt.push(next),
                }
                next += 1;
            }
            drop((db, log_writer));
            machine.lose_power(&mut chance);
            cuts += 1;
        }
        checkpoints += u64::from(machine.0[1].names_of(".log") > 0);
    }
    (cuts, checkpoints)
}

#[cfg(feature = "planted-bugs")]
#[test]
fn a_planted_early_answer_is_found() {
    let mut durability = Durability::sync("").checkpoint_bytes(40_000);
    durability.bug = Some(quorate_durable::Bug::AnsweredEarly);
    assert!(std::panic::catch_unwind(|| cut_again_and_again(&durability)).is_err());
}

#[test]
fn a_disk_that_fails_ends_the_writing_and_not_the_reading() {
    let durability = Durability::sync("").checkpoint_bytes(40_000);
    for operations in 0..12 {
        let machine = Machine::default();
        let (db, log_writer) = machine.open(&durability).unwrap();
        insert(&db, 1).unwrap();
        machine.0[0].fail_after(Some(operations));
        let failed = (2..20).find_map(|number| Some((number, insert(&db, number).err()?)));
        let (failed, why) = failed.expect("the disk fails");
        let refused = format!("{:?}", insert(&db, 20));
        assert!(refused.contains("NotStored"), "after {operations}: {refused}");
        let there: Vec<u64> = (1..failed).collect();
        assert_eq!(numbers(&db), there);
        drop(log_writer);
        assert_eq!(numbers(&db), there);
        // A refused commit is absent; a commit in doubt may be present.
        machine.0[0].heal();
        let (db, _log_writer) = machine.open(&durability).unwrap();
        let may_be_there =
            format!("{why:?}").contains("InDoubt") && numbers(&db).len() > there.len();
        let found = numbers(&db).len() as u64;
        assert_eq!(found, failed - 1 + u64::from(may_be_there), "after {operations}: {why}");
    }
}

#[test]
fn a_real_folder_keeps_a_database() {
    let folder = tempfile::tempdir().unwrap();
    let durability = Durability::sync(folder.path().join("db")).checkpoint_bytes(1 << 16);
    for round in 0..4 {
        let (db, log_writer) =
            open("d", dictionary(), DatabaseParams::default(), &durability).unwrap();
        assert_eq!(numbers(&db), (0..100 * round).collect::<Vec<_>>());
        let again = open("d", dictionary(), DatabaseParams::default(), &durability);
        assert!(matches!(again, Err(DurableError::Folder { .. })), "two have one folder");
        std::thread::scope(|scope| {
            for thread in 0..4 {
                let db = &db;
                scope.spawn(move || {
                    (0..25).for_each(|at| insert(db, 100 * round + 4 * at + thread).unwrap());
                });
            }
        });
        drop(log_writer);
    }
    let other = Dictionary::parse("declare database d; class Other { string text; list; };");
    let other = open("d", other.unwrap(), DatabaseParams::default(), &durability);
    assert!(matches!(other, Err(DurableError::Evolve(EvolveError::Refused(_)))), "{other:?}");
}

const WORKER: &str = "QUORATE_TEST_FOLDER";

/// Not a test by itself: the next test runs and kills it.
#[test]
fn worker() {
    let Ok(folder) = std::env::var(WORKER) else { return };
    let durability = Durability::every(folder, Duration::from_millis(20)).checkpoint_bytes(1 << 17);
    let (db, _log_writer) =
        open("d", dictionary(), DatabaseParams::default(), &durability).unwrap();
    let first = numbers(&db).last().map_or(0, |last| last + 1);
    for number in first..=u64::MAX {
        insert(&db, number).unwrap();
        println!("stored {number}");
    }
}

#[test]
fn a_refusal_says_that_nothing_was_written() {
    let error = CommitError::NotStored { reason: "the disk is full".into() };
    assert!(error.to_string().contains("not committed") && !error.is_retryable());
}

mod slow {
    use super::*;

    #[test]
    fn acknowledged_commits_survive_power_cuts() {
        let (cuts, checkpoints) =
            cut_again_and_again(&Durability::sync("").checkpoint_bytes(40_000));
        assert!(cuts == 480 && checkpoints > 20, "{cuts} cuts, {checkpoints} checkpoints");
    }

    #[test]
    fn a_killed_process_loses_nothing() {
        use std::io::{BufRead as _, BufReader};
        use std::process::{Command, Stdio};
        let folder = tempfile::tempdir().unwrap();
        let mut newest = None;
        for round in 0..15 {
            let mut process = Command::new(std::env::current_exe().unwrap())
                .args(["--exact", "power::worker", "--nocapture"])
                .env(WORKER, folder.path())
                .stdout(Stdio::piped())
                .spawn()
                .unwrap();
            let lines = BufReader::new(process.stdout.take().unwrap()).lines();
            let stored = |line: std::io::Result<String>| {
                line.unwrap()
                    .rsplit_once("stored ")
                    .map(|(_, number)| number.parse::<u64>().unwrap())
            };
            let mut stored = lines.filter_map(stored);
            newest = stored.by_ref().take(100 + 70 * round).last().max(newest);
            process.kill().unwrap();
            newest = stored.last().max(newest); // the lines printed before it died
            process.wait().unwrap();
        }
        let durability = Durability::sync(folder.path());
        let (db, _log_writer) =
            open("d", dictionary(), DatabaseParams::default(), &durability).unwrap();
        let found = numbers(&db);
        assert!(found.last() >= newest.as_ref() && newest > Some(5_000), "{newest:?}");
        assert_eq!(found, (0..found.len() as u64).collect::<Vec<_>>(), "none is missing");
    }
}
