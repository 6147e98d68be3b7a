//! Replaying a log: the write sets that `replay` refuses, and the history that it forgets. The
//! schedules of `model.rs` check that it gives the same state as applying one by one.

use std::sync::Arc;

use crate::support::captured;
use quorate_engine::{
    Access, CommitError, Database, DatabaseParams, Index, Isolation, Refusal, Submission, Tail,
    TransactionId,
};
use quorate_kit::doubles::Capture;
use quorate_schema::Value;

const DDL: &str = "declare database again;
    class Thing { unsigned<4> number; unique tree<number> by_number; };";

/// The submission of a transaction that inserts a thing with this number.
fn submission(database: &Database, capture: &Capture, number: u64) -> Submission {
    capture.set_next_id(TransactionId { origin: 7, sequence: number }, 0);
    let mut connection = database.connect().unwrap();
    let tx = connection.begin(Access::ReadWrite, Isolation::Snapshot).unwrap();
    tx.insert_values("Thing", &[("number", Value::Unsigned(number))]).unwrap();
    assert!(matches!(tx.commit(), Err(CommitError::InDoubt(_))));
    capture.take().unwrap()
}

fn log(length: u64) -> Vec<Arc<[u8]>> {
    let (database, capture) = captured::open(DDL, DatabaseParams::default());
    (1..=length).map(|number| submission(&database, &capture, number).write_set).collect()
}

#[test]
fn a_transaction_from_before_a_replay_cannot_commit() {
    let (database, capture) = captured::open(DDL, DatabaseParams::default());
    let applier = database.applier();
    let early = submission(&database, &capture, 1000);
    applier.replay(&log(100)).unwrap();
    applier.publish();
    let tail = Tail::new(applier.applied().next());
    let refused = applier.certify(&tail, &early).unwrap_err();
    assert!(matches!(refused, Refusal::SnapshotTooOld { .. }), "{refused:?}");

    let late = submission(&database, &capture, 1001);
    applier.certify(&tail, &late).unwrap();
    applier.apply(Index(101), &late.write_set).unwrap();
    let known = applier.certify(&Tail::new(Index(102)), &late).unwrap_err();
    assert!(matches!(known, Refusal::Known(_)), "{known:?}");
}

#[test]
fn write_sets_before_a_malformed_one_are_applied() {
    let good = log(20);
    let cut: Arc<[u8]> = good[10][..good[10].len() - 1].into();
    for (bad, wrong) in [(cut, "cut off"), (Arc::clone(&good[3]), "applied before")] {
        let (database, _) = captured::open(DDL, DatabaseParams::default());
        let applier = database.applier();
        let mut log = good.clone();
        log[10] = bad;
        applier.replay(&log).expect_err(wrong);
        assert_eq!(applier.applied(), Index(10), "{wrong}");
        applier.replay(&good[10..]).unwrap();
        applier.publish();
        assert_eq!(applier.applied(), Index(20), "{wrong}");
        database.check().unwrap();
    }
}

/// The log is long enough for its end to pass through the other threads.
#[test]
fn a_long_log_is_replayed_up_to_its_first_malformed_write_set() {
    let good: Vec<Vec<u8>> = log(4000).iter().map(|write_set| write_set.to_vec()).collect();
    let cut = good[3500][..good[3500].len() - 1].to_vec();
    for (bad, wrong) in [(cut, "cut off"), (good[3].clone(), "applied before")] {
        let (database, _) = captured::open(DDL, DatabaseParams::default());
        let applier = database.applier();
        let mut log = good.clone();
        log[3500] = bad;
        applier.replay_all(log.into_iter()).expect_err(wrong);
        assert_eq!(applier.applied(), Index(3500), "{wrong}");
        applier.replay_all(good[3500..].iter().cloned()).unwrap();
        applier.publish();
        assert_eq!(applier.applied(), Index(4000), "{wrong}");
        database.check().unwrap();
    }
}
