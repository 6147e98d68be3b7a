//! Autoids before the commit, autoids that the program gives, and unique keys that change places.

use std::collections::{BTreeMap, BTreeSet};

use quorate_engine::{
    Access, CommitError, Database, DatabaseParams, Error, Handle, Interest, Isolation, Transaction,
};
use quorate_kit::Random;
use quorate_schema::{Dictionary, Value};

const DDL: &str = "
declare database autoids;
class Team { autoid id; uint8 tag; unique tree<id> by_id; tree<tag, id desc> by_tag; };
class Hashed { autoid id; uint8 tag; unique hash<id> by_id; };
class Bare { autoid id; uint8 tag; };
local class Note { autoid id; uint8 tag; unique hash<id> by_id; };
class Seat { uint8 row; string name; unique tree<row> by_row; unique hash<name> by_name; };
";

fn open() -> Database {
    Database::open("autoids", Dictionary::parse(DDL).unwrap(), DatabaseParams::default()).unwrap()
}

fn insert(tx: &Transaction<'_>, class: &str, tag: u64) -> Handle {
    tx.insert_values(class, &[("tag", Value::Unsigned(tag))]).unwrap()
}

fn ask(tx: &Transaction<'_>, handle: Handle) -> u64 {
    tx.autoid(handle).unwrap().unwrap()
}

/// Two unsigned fields of each record: the second by the first.
fn pairs(db: &Database, class: &str, (key, value): (&str, &str)) -> BTreeMap<u64, u64> {
    db.check().unwrap();
    let mut connection = db.connect().unwrap();
    let tx = connection.begin(Access::ReadOnly, Isolation::Snapshot).unwrap();
    let pair = |(_, record): (_, quorate_engine::Record<'_>)| match (
        record.value(key).unwrap(),
        record.value(value).unwrap(),
    ) {
        (Value::Unsigned(key), Value::Unsigned(value)) => (key, value),
        other => panic!("{other:?}"),
    };
    tx.scan(class).unwrap().map(pair).collect()
}

fn ids(db: &Database, class: &str) -> Vec<u64> {
    pairs(db, class, ("tag", "id")).into_values().collect()
}

#[test]
fn one_writer_gets_one_two_three_whether_it_asks_or_not() {
    for class in ["Team", "Hashed", "Bare", "Note"] {
        let (db, mut random, mut tags) = (open(), Random::xorshift53(1), 1..);
        let mut connection = db.connect().unwrap();
        for _ in 0..300 {
            let (tx, before) = (
                connection.begin(Access::ReadWrite, Isolation::Serializable).unwrap(),
                tags.clone(),
            );
            for tag in tags.by_ref().take(1 + random.below(4) as usize) {
                let new = insert(&tx, class, tag);
                if !random.one_in(3) {
                    assert_eq!(ask(&tx, new), tag, "{class}");
                }
            }
            if random.one_in(5) { tags = before } else { drop(tx.commit().unwrap()) }
        }
        assert_eq!(ids(&db, class), (1..tags.start).collect::<Vec<_>>(), "{class}");
    }
}

#[test]
fn a_program_that_never_asks_makes_no_reservation() {
    let db = open();
    for tag in 1..=5 {
        db.transact(Isolation::Snapshot, |tx| Ok(insert(tx, "Team", tag))).unwrap();
    }
    assert_eq!((db.visible_index().0, ids(&db, "Team")), (5, vec![1, 2, 3, 4, 5]));
}

#[test]
fn a_busy_writer_reserves_seldom_and_subscribers_see_only_records() {
    let db = open();
    let mut events = db.subscribe(Interest::class("Team")).unwrap();
    db.transact(Isolation::Snapshot, |tx| {
        (1..=900).for_each(|tag| assert_eq!(ask(tx, insert(tx, "Team", tag)), tag));
        Ok(())
    })
    .unwrap();
    assert!(db.visible_index().0 < 450, "{} commits", db.visible_index());
    assert_eq!(std::iter::from_fn(|| events.try_next()).map(Result::unwrap).count(), 900);
}

#[test]
fn an_index_finds_a_new_record_by_its_number_also_after_a_rollback_to_a_savepoint() {
    let db = open();
    let mut connection = db.connect().unwrap();
    let tx = connection.begin(Access::ReadWrite, Isolation::Snapshot).unwrap();
    let [first, gone, third] = [1, 2, 3].map(|tag| insert(&tx, "Team", tag));
    let savepoint = tx.savepoint();
    tx.delete(gone).unwrap();
    assert_eq!(ask(&tx, third), 2);
    for _ in 0..2 {
        tx.rollback_to(&savepoint).unwrap();
    }
    tx.give_autoids("Team").unwrap();
    let found = |id| tx.find_record("Team", "by_id", &[Value::Unsigned(id)]).unwrap().unwrap().0;
    assert_eq!([1, 2, 3].map(found), [first, third, gone]);
    assert_eq!(tx.commit().unwrap().autoid(third), Some(2));
}

#[test]
fn given_numbers_are_kept_or_refused_and_later_ones_are_greater() {
    let db = open();
    let give = |class, autoid, tag| {
        let tag = [("tag", Value::Unsigned(tag))];
        db.transact(Isolation::Snapshot, |tx| tx.insert_with_autoid(class, autoid, &tag))
    };
    for class in ["Team", "Bare"] {
        give(class, 70, 1).unwrap();
        db.transact(Isolation::Snapshot, |tx| Ok(insert(tx, class, 2))).unwrap();
        for autoid in [0, 1 << 63, u64::MAX] {
            assert!(matches!(give(class, autoid, 9), Err(Error::AutoidRefused { .. })));
        }
    }
    assert!(matches!(give("Team", 70, 9), Err(Error::UniqueViolation { .. })));
    assert!(matches!(give("Bare", 70, 9), Err(Error::AutoidRefused { .. })));
    assert!(matches!(give("Seat", 70, 9), Err(Error::AutoidRefused { .. })));
    give("Team", 5, 3).unwrap();
    give("Team", i64::MAX as u64, 4).unwrap();
    db.transact(Isolation::Snapshot, |tx| tx.autoid(insert(tx, "Team", 5))).unwrap();
    assert_eq!(ids(&db, "Team"), [70, 71, 5, (1 << 63) - 1, 1 << 63]);
    assert_eq!(ids(&db, "Bare"), [70, 71]);
}

/// A few random writes. Returns the tags of the new records, with the numbers that it has learned.
fn write(
    tx: &Transaction<'_>,
    (class, near): (&str, u64),
    random: &mut Random,
    tags: &mut std::ops::RangeFrom<u64>,
) -> Vec<(u64, Option<u64>)> {
    let mut new: Vec<(u64, Handle, Option<u64>)> = Vec::new();
    for tag in tags.take(1 + random.below(3) as usize) {
        if random.one_in(4) {
            let autoid = near.saturating_sub(4) + 1 + random.below(12);
            match tx.insert_with_autoid(class, autoid, &[("tag", Value::Unsigned(tag))]) {
                Ok(handle) => new.push((tag, handle, Some(autoid))),
                Err(Error::UniqueViolation { .. } | Error::AutoidRefused { .. }) => {}
                Err(error) => panic!("{error}"),
            }
            continue;
        }
        new.push((tag, insert(tx, class, tag), None));
        let (savepoint, chosen) = (tx.savepoint(), random.below(new.len() as u64) as usize);
        if random.one_in(2) {
            let autoid = ask(tx, new[chosen].1);
            assert_eq!(*new[chosen].2.get_or_insert(autoid), autoid);
        }
        if random.one_in(2) {
            tx.rollback_to(&savepoint).unwrap();
        }
    }
    new.into_iter().map(|(tag, _, autoid)| (tag, autoid)).collect()
}

#[test]
fn concurrent_transactions_keep_their_numbers_and_never_share_one() {
    let mut conflicts = 0;
    for (seed, class) in (0..80).zip(["Team", "Hashed", "Bare", "Note"].into_iter().cycle()) {
        let (db, mut random, mut tags) = (open(), Random::xorshift53(seed), 1..);
        let mut connections = [(); 3].map(|()| db.connect().unwrap());
        let mut committed = BTreeMap::new();
        for _ in 0..25 {
            let near = ids(&db, class).into_iter().max().unwrap_or(0);
            let begun = connections.iter_mut().map(|connection| {
                let tx = connection.begin(Access::ReadWrite, Isolation::Snapshot).unwrap();
                let new = write(&tx, (class, near), &mut random, &mut tags);
                (tx, new)
            });
            let mut open: Vec<_> = begun.collect();
            while !open.is_empty() {
                let (tx, mut new) = open.swap_remove(random.below(open.len() as u64) as usize);
                new.extend(write(&tx, (class, near), &mut random, &mut tags));
                match (!random.one_in(6)).then(|| tx.commit()) {
                    Some(Ok(_)) => committed.extend(new),
                    Some(Err(CommitError::Conflict)) => conflicts += 1,
                    Some(Err(error)) => panic!("seed {seed}: {error}"),
                    None => {}
                }
            }
        }
        let stored = pairs(&db, class, ("tag", "id"));
        assert!(stored.keys().eq(committed.keys()), "seed {seed}");
        assert!(committed.iter().all(|(tag, id)| id.is_none_or(|id| stored[tag] == id)), "{seed}");
        assert_eq!(stored.values().collect::<BTreeSet<_>>().len(), stored.len(), "seed {seed}");
    }
    assert!(conflicts > 0, "no given number met another");
}

#[test]
fn unique_keys_change_places_together_or_not_at_all() {
    let db = open();
    let seat =
        |row: u64| [("row", Value::Unsigned(row)), ("name", row.to_string().as_str().into())];
    let fill = |tx: &Transaction<'_>| {
        (1..=2).try_for_each(|row| tx.insert_values("Seat", &seat(row)).map(drop))
    };
    db.transact(Isolation::Snapshot, fill).unwrap();
    let mut connection = db.connect().unwrap();
    let tx = connection.begin(Access::ReadWrite, Isolation::Serializable).unwrap();
    tx.insert_values("Seat", &seat(3)).unwrap();
    let seats: Vec<Handle> = tx.scan("Seat").unwrap().map(|(handle, _)| handle).collect();
    let moves = |rows: &[u64]| {
        seats.iter().zip(rows).map(|(at, row)| (*at, seat(*row))).collect::<Vec<_>>()
    };
    let holder = |row: u64| {
        let by_row = tx.find_record("Seat", "by_row", &[seat(row)[0].1.clone()]).unwrap().unwrap();
        let by_name = tx.find_record("Seat", "by_name", &[seat(row)[1].1.clone()]).unwrap();
        assert_eq!(by_name.unwrap().0, by_row.0);
        by_row.0
    };
    for rows in [&[2, 3][..], &[4, 4], &[2, 1, 1]] {
        assert!(matches!(tx.update_together(&moves(rows)), Err(Error::UniqueViolation { .. })));
        assert_eq!([1, 2, 3].map(holder)[..], seats, "{rows:?} left a trace");
    }
    tx.update_together(&moves(&[2, 3, 1])).unwrap();
    assert_eq!([2, 3, 1].map(holder)[..], seats);
    tx.commit().unwrap();
    db.check().unwrap();
}

#[test]
fn the_number_of_a_record_that_its_transaction_deleted_is_not_given_again() {
    let db = open();
    let ticket = || {
        let taken = db.transact(Isolation::Snapshot, |tx| {
            let team = insert(tx, "Team", 0);
            let number = ask(tx, team);
            tx.delete(team).map(|_| number)
        });
        taken.unwrap()
    };
    assert_eq!([ticket(), ticket(), ticket()], [1, 2, 3]);
}
