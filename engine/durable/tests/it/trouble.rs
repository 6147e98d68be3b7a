//! Disks that are full, unreachable or out of file handles for a while: commits wait or are
//! refused, and resume without reopening. In the end acknowledged commits are present, and refused
//! ones are not.

use std::time::Duration;

use crate::support::{Machine, insert, insert_sized, numbers};
use quorate_durable::{Durability, Fate, LogWriter, Mode};
use quorate_engine::{Access, CommitError, CommitOptions, Database, Isolation, TransactionId};
use quorate_kit::disk::{Passing, Trouble};
use quorate_kit::{Random, until};
use quorate_schema::Value;

fn durability() -> Durability {
    Durability::sync("").checkpoint_bytes(40_000) // files of 64 KiB
}

/// Commits a record, and does not wait longer than that for the disk.
fn insert_within(db: &Database, number: u64, limit: Duration) -> Result<(), CommitError> {
    let mut con = db.connect().unwrap();
    let tx = con.begin(Access::ReadWrite, Isolation::Snapshot).unwrap();
    let text = Value::Text("x".repeat(number as usize * 37 % 3000));
    tx.insert_values("Item", &[("number", Value::Unsigned(number)), ("text", text)]).unwrap();
    tx.commit_with(CommitOptions::default().limit(limit)).map(drop)
}

/// Asks until the outcome is known.
fn settled(log_writer: &LogWriter, id: TransactionId) -> Fate {
    let fates = std::iter::repeat_with(|| log_writer.fate(id));
    fates.take(100).find(|fate| !matches!(fate, Fate::Open { .. })).expect("the trouble is over")
}

#[derive(Debug, Default)]
struct Counts {
    refused: u32,
    in_doubt: u32,
    troubles: u32,
}

fn in_and_out_of_trouble(seed: u64, durability: &Durability, counts: &mut Counts) {
    let (machine, mut chance) = (Machine::default(), Random::for_disk(seed));
    let (mut there, mut next) = (Vec::new(), 0);
    for _ in 0..4 {
        let (db, log_writer) = machine.open(durability).unwrap();
        assert_eq!(numbers(&db), there, "seed {seed}");
        let mut in_doubt = Vec::new();
        for _ in 0..chance.below(80) {
            if chance.below(8) == 0 {
                counts.troubles += 1;
                machine.0[chance.below(3) as usize].begin_trouble(Trouble {
                    error: Passing::ALL[chance.below(10) as usize],
                    after: chance.below(6),
                    lasts: 1 + chance.below(8),
                    chance: Random::for_disk(chance.below(1 << 30)),
                });
            }
            match insert_within(&db, next, Duration::from_millis(chance.below(4))) {
                Ok(()) => there.push(next),
                Err(CommitError::NotStored { .. }) => counts.refused += 1,
                Err(CommitError::InDoubt(id)) => in_doubt.push((next, id)),
                Err(error) => panic!("seed {seed}: {error}"),
            }
            next += 1;
        }
        machine.0.iter().for_each(|disk| disk.heal());
        insert(&db, next).unwrap_or_else(|error| panic!("seed {seed}, all is well: {error}"));
        there.push(next);
        next += 1;
        counts.in_doubt += in_doubt.len() as u32;
        for (number, id) in in_doubt {
            assert!(
                matches!(settled(&log_writer, id), Fate::Committed(_)),
                "seed {seed}: {number}"
            );
            there.push(number);
        }
        there.sort_unstable();
        assert_eq!(numbers(&db), there, "seed {seed}");
        drop((db, log_writer));
        if durability.mode == Mode::Sync {
            machine.lose_power(&mut chance);
        }
    }
}

/// Each kind of error, at each operation of a commit.
#[test]
fn a_bad_moment_is_not_noticed() {
    let room = |error: &Passing| error.is_for_want_of_room();
    for (error, after) in Passing::ALL.iter().flat_map(|error| (0..4).map(move |at| (*error, at))) {
        let machine = Machine::default();
        let (db, _log_writer) = machine.open(&durability()).unwrap();
        insert(&db, 1).unwrap();
        machine.0[0].begin_trouble(Trouble {
            error,
            after,
            lasts: 3,
            chance: Random::for_disk(after),
        });
        let mut refused = 0;
        for number in 2..6 {
            while let Err(why) = insert(&db, number) {
                assert!(room(&error) && refused < 4, "{error:?} after {after}: {why}");
                refused += 1;
            }
        }
        assert_eq!(numbers(&db), [1, 2, 3, 4, 5]);
    }
}

#[test]
fn a_refusal_quotes_the_system_error_and_leaves_the_data_as_it_was() {
    let machine = Machine::default();
    let (db, log_writer) = machine.open(&durability()).unwrap();
    insert(&db, 1).unwrap();
    assert_eq!(log_writer.trouble(), None);
    let error = Passing::Kind(std::io::ErrorKind::StorageFull);
    machine.0[0].begin_trouble(Trouble {
        error,
        after: 0,
        lasts: 1 << 20,
        chance: Random::for_disk(3),
    });
    for number in 2..6 {
        let refused = insert(&db, number).unwrap_err().to_string();
        assert!(
            refused.contains("not committed") && refused.contains("no storage space"),
            "{refused}"
        );
    }
    assert!(log_writer.trouble().unwrap().contains("no storage space"));
    assert_eq!(numbers(&db), [1]);
    machine.0[0].heal();
    insert(&db, 7).unwrap();
    assert_eq!((numbers(&db), log_writer.trouble()), (vec![1, 7], None));
}

/// A commit in doubt gets its outcome when the disk works again, even without further commits.
#[test]
fn a_commit_in_doubt_is_decided_when_the_disk_works_again() {
    let machine = Machine::default();
    let (db, log_writer) = machine.open(&durability()).unwrap();
    insert(&db, 1).unwrap();
    let error = Passing::Number(5);
    machine.0[0].begin_trouble(Trouble {
        error,
        after: 1,
        lasts: 1 << 20,
        chance: Random::for_disk(3),
    });
    let in_doubt = insert_within(&db, 2, Duration::from_millis(20));
    let Err(CommitError::InDoubt(id)) = in_doubt else { panic!("{in_doubt:?}") };
    let refused = insert_within(&db, 3, Duration::from_millis(20));
    assert!(matches!(refused, Err(CommitError::NotStored { .. })), "{refused:?}");
    let fate = log_writer.fate(id);
    assert!(matches!(&fate, Fate::Open { trouble } if trouble.contains("os error 5")), "{fate:?}");
    assert_eq!(numbers(&db), [1]);
    machine.0[0].heal();
    assert!(matches!(settled(&log_writer, id), Fate::Committed(_)));
    assert_eq!(numbers(&db), [1, 2]);
}

/// As many bytes as the log may have without a checkpoint are written again and again.
#[test]
fn a_checkpoint_without_room_is_tried_again() {
    let machine = Machine::default();
    let (db, _log_writer) = machine.open(&Durability::sync("").checkpoint_bytes(50_000)).unwrap();
    machine.0[1..].iter().for_each(|disk| disk.limit_files(Some(1)));
    (0..60).for_each(|number| insert_sized(&db, number, 1000).unwrap());
    let has_image = || machine.0[1..].iter().any(|disk| disk.names_of(".log") > 0);
    assert!(!has_image());
    machine.0[1..].iter().for_each(|disk| disk.heal());
    until(has_image); // nobody commits, and it comes all the same
}

mod slow {
    use super::*;

    #[test]
    fn commits_go_on_after_trouble_and_keep_their_word() {
        let mut counts = Counts::default();
        for seed in 0..15 {
            let every = Duration::from_millis(seed % 7);
            let durability = if seed % 3 == 0 {
                Durability::every("", every).checkpoint_bytes(40_000)
            } else {
                durability()
            };
            in_and_out_of_trouble(seed, &durability, &mut counts);
        }
        println!("{counts:?}");
        assert!(counts.refused > 50 && counts.in_doubt > 15 && counts.troubles > 150, "{counts:?}");
    }
}
