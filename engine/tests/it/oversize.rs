//! A transaction that can no longer commit for its size is refused while it writes.

use quorate_engine::{
    Access, CommitError, Database, DatabaseParams, Error, Handle, Isolation, MAX_WRITE_SET_BYTES,
    Transaction,
};
use quorate_schema::{Dictionary, Value};

const DDL: &str = "
declare database oversize;
class Item { unsigned<8> id; signed<8> count; blob bytes; unique tree<id> by_id; };
local class Note { unsigned<8> id; blob bytes; unique tree<id> by_id; };
";

const MIB: u64 = 1 << 20;

fn open(segment_bytes: u64) -> Database {
    let params = DatabaseParams::default().with_segment_size_bytes(segment_bytes).with_growth();
    Database::open("oversize", Dictionary::parse(DDL).unwrap(), params).unwrap()
}

fn blob(bytes: u64) -> Value {
    Value::Bytes(vec![7; bytes as usize])
}

fn insert(tx: &Transaction<'_>, class: &str, id: u64, bytes: u64) -> Result<Handle, Error> {
    tx.insert_values(class, &[("id", Value::Unsigned(id)), ("bytes", blob(bytes))])
}

fn is_full<T>(result: &Result<T, Error>) -> bool {
    matches!(result, Err(Error::Commit(CommitError::SegmentFull { .. })))
}

#[test]
fn a_loop_of_inserts_ends_soon_after_the_commit_has_become_impossible() {
    let db = open(2 * MIB);
    let statistics = db.statistics();
    let limits = [("Item", statistics.allowed_bytes), ("Note", statistics.allowed_local_bytes)];
    for ((class, allowed_bytes), bytes) in limits.into_iter().flat_map(|it| [(it, 0), (it, 5000)]) {
        let mut connection = db.connect().unwrap();
        let tx = connection.begin(Access::ReadWrite, Isolation::Snapshot).unwrap();
        let most = 3 * allowed_bytes / 2 / (64 + bytes);
        let count = (0..most).find(|id| is_full(&insert(&tx, class, *id, bytes)));
        assert_eq!(Some(tx.writes() as u64), count, "{class} of {bytes} bytes");
        assert!(is_full(&tx.commit().map_err(Error::from)), "it was refused too early");
    }
}

#[test]
fn many_rows_at_once_and_updates_that_grow_are_refused_too() {
    let db = open(2 * MIB);
    let rows = || (0..).map(|id| [Value::Unsigned(id)]);
    let endless = db.transact(Isolation::Snapshot, |tx| tx.insert_many("Item", &["id"], rows()));
    assert!(is_full(&endless));
    db.transact(Isolation::Snapshot, |tx| tx.insert_many("Item", &["id"], rows().take(1000)))
        .unwrap();
    let mut grown = 0;
    let growing = db.transact(Isolation::Snapshot, |tx| {
        tx.scan("Item")?.try_for_each(|(item, _)| {
            grown += 1;
            tx.update_fields(item, &[("bytes", blob(100_000))])
        })
    });
    assert!(is_full(&growing) && grown < 20, "{grown} records grew");
}

#[test]
fn writes_that_were_replaced_or_taken_back_do_not_count() {
    let db = open(2 * MIB);
    let old = db.transact(Isolation::Snapshot, |tx| insert(tx, "Item", 0, MIB).map(drop));
    old.unwrap();
    let done = db.transact(Isolation::Snapshot, |tx| {
        let (old, _) = tx.scan("Item")?.next().unwrap();
        let own = insert(tx, "Item", 1, 0)?;
        for round in 1..20 {
            let savepoint = tx.savepoint();
            tx.update_fields(old, &[("bytes", blob(MIB - round))])?;
            tx.update_fields(own, &[("bytes", blob(MIB))])?;
            assert!(is_full(&insert(tx, "Item", 2, 0)));
            tx.delete(old)?;
            let new = insert(tx, "Item", 2, MIB)?;
            tx.delete(own)?;
            tx.update_fields(new, &[("bytes", blob(MIB / 2))])?;
            tx.rollback_to(&savepoint)?;
            tx.delete(insert(tx, "Item", 3, MIB)?)?;
        }
        // The new record fits only without the old one.
        insert(tx, "Item", 4, MIB)?;
        insert(tx, "Item", 5, 0)?;
        tx.delete(old)
    });
    done.unwrap();
    db.check().unwrap();
}

#[test]
fn a_large_database_refuses_a_transaction_that_no_write_set_can_hold() {
    let mut connection = open(16 << 30).connect().unwrap();
    let tx = connection.begin(Access::ReadWrite, Isolation::Snapshot).unwrap();
    let most = 2 + MAX_WRITE_SET_BYTES as u64 / MIB;
    let refused = (0..most).try_for_each(|id| insert(&tx, "Item", id, MIB).map(drop));
    assert!(matches!(refused, Err(Error::Commit(CommitError::TooLarge { .. }))), "{refused:?}");
}

#[test]
fn additions_do_not_count_as_images_and_a_mixed_transaction_keeps_its_error() {
    let db = open(1 << 30);
    for ids in [0..20_000, 20_000..40_000] {
        let fill = |tx: &Transaction<'_>| {
            ids.clone().try_for_each(|id| insert(tx, "Item", id, 4000).map(drop))
        };
        db.transact(Isolation::Snapshot, fill).unwrap();
    }
    let done = db.transact(Isolation::Snapshot, |tx| {
        tx.scan("Item")?.try_for_each(|(item, _)| tx.add(item, "count", 1))?;
        assert!(matches!(insert(tx, "Note", 0, 0), Err(Error::MixedTransaction { .. })));
        insert(tx, "Item", 40_000, 0)
    });
    done.unwrap();
}

#[test]
fn the_limit_follows_a_segment_that_has_grown() {
    // A small database moves when its data comes, and a larger one at once.
    [MIB, 5 * MIB].into_iter().for_each(|bytes| grow_beside_a_reader(&open(bytes)));
}

fn grow_beside_a_reader(db: &Database) {
    let fill =
        |tx: &Transaction<'_>| (0..80).try_for_each(|id| insert(tx, "Item", id, MIB).map(drop));
    assert!(is_full(&db.transact(Isolation::Snapshot, fill)));
    db.transact(Isolation::Snapshot, |tx| insert(tx, "Item", 100, 1000)).unwrap();
    let mut connection = db.connect().unwrap();
    let before = connection.begin(Access::ReadOnly, Isolation::Snapshot).unwrap();
    db.grow_segment(|_| 128 * MIB).unwrap();
    db.transact(Isolation::Snapshot, fill).unwrap();
    let seen: Vec<Value> =
        before.scan("Item").unwrap().map(|(_, item)| item.value("bytes").unwrap()).collect();
    assert_eq!(seen, [blob(1000)]);
    db.check().unwrap();
}
