//! Very many records under one key: an operation takes time for the records it touches, not for all
//! records with the key. Otherwise these tests run for hours.

use quorate_engine::{Access, Database, DatabaseParams, Handle, Isolation, Transaction};
use quorate_kit::Random;
use quorate_schema::{Dictionary, Value};

const RECORDS: u64 = 100_000;

const DDL: &str = "
declare database duplicates;
class Item {
    string k;
    nullable string s;
    tree<k> ordered;
    hash<k> hashed;
    unique tree<s> ordered_nulls;
    unique hash<s> hashed_nulls;
};
";

/// Each index with the key that all records have in it.
fn indexes() -> [(&'static str, Value); 4] {
    let key = Value::Text("key".to_owned());
    let null = Value::Null;
    [
        ("ordered", key.clone()),
        ("hashed", key),
        ("ordered_nulls", null.clone()),
        ("hashed_nulls", null),
    ]
}

fn open() -> Database {
    Database::open("x", Dictionary::parse(DDL).unwrap(), DatabaseParams::default()).unwrap()
}

/// All records, and a database of only them, in order of their places.
fn filled() -> (Database, Vec<Handle>) {
    let db = open();
    let mut connection = db.connect().unwrap();
    let mut all = Vec::new();
    while (all.len() as u64) < RECORDS {
        let tx = connection.begin(Access::ReadWrite, Isolation::Snapshot).unwrap();
        let values = [("k", Value::Text("key".to_owned()))];
        let new: Vec<Handle> =
            (0..RECORDS / 20).map(|_| tx.insert_values("Item", &values).unwrap()).collect();
        let committed = tx.commit().unwrap();
        all.extend(new.into_iter().map(|handle| committed.resolve(handle).unwrap()));
    }
    drop(connection);
    (db, all)
}

fn walk(tx: &Transaction<'_>, all: &[Handle]) {
    for (index, key) in indexes() {
        let key = [key];
        let mut cursor = tx.cursor("Item", index).unwrap().prefix(&key).unwrap();
        assert!(all.iter().all(|handle| cursor.next().unwrap().0 == *handle), "{index}");
        assert!(cursor.next().is_none());
        assert!(all.iter().rev().all(|handle| cursor.prev().unwrap().0 == *handle), "{index}");
        assert!(cursor.prev().is_none());
        let found = tx.find_record("Item", index, &key).unwrap();
        assert_eq!(found.map(|(handle, _)| handle), all.first().copied());
    }
}

#[test]
fn they_come_and_go_in_one_transaction() {
    let db = open();
    db.transact(Isolation::Snapshot, |tx| {
        let values = [("k", Value::Text("key".to_owned()))];
        let new = (0..RECORDS).map(|_| tx.insert_values("Item", &values));
        let new: Vec<Handle> = new.collect::<Result<_, _>>()?;
        new.into_iter().try_for_each(|handle| tx.delete(handle))
    })
    .unwrap();
    assert_eq!(db.statistics().used_bytes, 0);
}

mod slow {
    use super::*;

    #[test]
    fn they_are_walked_and_found() {
        let (db, mut all) = filled();
        let mut connection = db.connect().unwrap();
        let tx = connection.begin(Access::ReadOnly, Isolation::Snapshot).unwrap();
        walk(&tx, &all);
        drop(tx);
        // With own writes in the way, and everything noted that is read.
        let tx = connection.begin(Access::ReadWrite, Isolation::Serializable).unwrap();
        all.push(tx.insert_values("Item", &[("k", Value::Text("key".to_owned()))]).unwrap());
        walk(&tx, &all);
    }

    #[test]
    fn they_are_deleted_in_any_order() {
        let (db, mut all) = filled();
        let mut random = Random::xorshift53(1);
        for last in (1..all.len()).rev() {
            all.swap(last, random.below(last as u64 + 1) as usize);
        }
        let (some, others) = all.split_at(all.len() / 2);
        for handles in some.chunks(500) {
            db.transact(Isolation::Snapshot, |tx| {
                handles.iter().try_for_each(|item| tx.delete(*item))
            })
            .unwrap();
        }
        db.check().unwrap();
        assert_eq!(db.statistics().classes[0].records, others.len() as u64);
        // Deletes the first remaining record until there is none, in one transaction.
        for (index, key) in indexes() {
            let key = [key];
            let mut connection = db.connect().unwrap();
            let tx = connection.begin(Access::ReadWrite, Isolation::Snapshot).unwrap();
            let mut deleted = 0;
            while let Some((handle, _)) = tx.find_record("Item", index, &key).unwrap() {
                tx.delete(handle).unwrap();
                deleted += 1;
            }
            assert_eq!(deleted, others.len());
            if index == "hashed_nulls" {
                tx.commit().unwrap();
            }
        }
        assert_eq!(db.statistics().used_bytes, 0);
        db.check().unwrap();
    }
}
