//! The certifier's history is kept only while a transaction or a submission may need it.

use crate::support::{Machine, insert};
use quorate_durable::Durability;
use quorate_engine::{Access, CommitError, CommitOptions, Isolation};
use quorate_schema::Value;

#[test]
fn history_is_forgotten_between_transactions_and_kept_for_an_open_one() {
    let (db, _log_writer) = Machine::default().open(&Durability::sync("")).unwrap();
    // The log writer can be quicker than the end of the transaction that it stores.
    let is_forgotten = |number| {
        insert(&db, number).unwrap();
        db.applier().floor() == db.visible_index()
    };
    assert!((1_000..11_000).any(is_forgotten));

    let mut connection = db.connect().unwrap();
    for (theirs, outcome) in [(1, Ok(())), (2, Err(CommitError::Conflict))] {
        let tx = connection.begin(Access::ReadWrite, Isolation::Snapshot).unwrap();
        let own = if outcome.is_ok() { 100 } else { theirs };
        tx.insert_values("Item", &[("number", Value::Unsigned(own))]).unwrap();
        insert(&db, theirs).unwrap();
        assert_eq!(tx.commit().map(drop), outcome);
    }
}

#[test]
fn history_is_kept_for_submissions_whose_transactions_have_ended() {
    let (db, _log_writer) = Machine::default().open(&Durability::sync("")).unwrap();
    let mut connection = db.connect().unwrap();
    for round in 0..200_u64 {
        let mut submit = |number: u64| {
            let tx = connection.begin(Access::ReadWrite, Isolation::Snapshot).unwrap();
            tx.insert_values("Item", &[("number", Value::Unsigned(4 * round + number))]).unwrap();
            tx.commit_async(CommitOptions::default()).unwrap()
        };
        let under_way: Vec<_> = (0..4).map(&mut submit).collect();
        under_way.into_iter().for_each(|commit| drop(commit.wait().unwrap()));
    }
}
