//! A standalone database keeps history for certification only while a transaction may need it.

use quorate_engine::{
    Access, CommitError, Connection, Database, DatabaseParams, Index, Isolation, Transaction,
};
use quorate_schema::Dictionary;

fn open(params: &DatabaseParams) -> Database {
    let ddl = "declare database d; class Item { unsigned<8> k; unique hash<k> by_k; };";
    Database::open("history", Dictionary::parse(ddl).unwrap(), params.clone()).unwrap()
}

fn inserting(connection: &mut Connection, key: u64) -> Transaction<'_> {
    let tx = connection.begin(Access::ReadWrite, Isolation::Snapshot).unwrap();
    tx.insert_values("Item", &[("k", key.into())]).unwrap();
    tx
}

#[test]
fn history_is_kept_only_for_open_writers() {
    check(&DatabaseParams::default());
}

pub(crate) fn check(params: &DatabaseParams) {
    let db = open(params);
    let [mut reading, mut writing, mut other] = [(); 3].map(|()| db.connect().unwrap());
    let mut insert = |key| drop(inserting(&mut other, key).commit().unwrap());
    let _reader = reading.begin(Access::ReadOnly, Isolation::Serializable).unwrap();
    insert(1);
    assert_eq!(db.applier().floor(), Index(1), "a reader never asks");
    let writer = inserting(&mut writing, 3);
    (2..5).for_each(&mut insert);
    assert!(matches!(writer.commit(), Err(CommitError::Conflict)));
    assert_eq!(db.applier().floor(), Index(1));
    insert(5);
    assert_eq!(db.applier().floor(), Index(5));
}

#[test]
fn writers_that_always_overlap_keep_a_short_history() {
    let db = open(&DatabaseParams::default());
    let [mut one, mut other] = [(); 2].map(|()| db.connect().unwrap());
    let mut first = inserting(&mut one, 0);
    for key in 1..=5000 {
        let second = inserting(&mut other, 2 * key - 1);
        first.commit().unwrap();
        first = inserting(&mut one, 2 * key);
        second.commit().unwrap();
    }
    assert_eq!(db.applier().floor(), Index(8192), "the generations before the open one are gone");
}

/// Without retries, so that a history that was forgotten too early shows as an error.
#[test]
fn no_writer_of_another_thread_finds_its_history_gone() {
    let db = open(&DatabaseParams::default());
    std::thread::scope(|scope| {
        for thread in 0..3 {
            let mut connection = db.connect().unwrap();
            scope.spawn(move || {
                for key in 0..3000 {
                    inserting(&mut connection, 3 * key + thread).commit().unwrap();
                }
            });
        }
    });
}
