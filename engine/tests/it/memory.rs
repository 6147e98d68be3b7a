//! Memory: data that fits by the formula can be committed, large values come and go, and the memory
//! of old versions is freed once they have no readers.

use quorate_engine::{
    Access, CommitError, Database, DatabaseParams, Error, Handle, Index, Isolation, Transaction,
};
use quorate_schema::{Dictionary, Value};

use crate::support::captured;

const DDL: &str = "
declare database memory;
class Blob { unsigned<4> id; blob bytes; unique tree<id> by_id; };
class Item {
    unsigned<4> a; unsigned<4> b;
    unique tree<a> t1; tree<b> t2; tree<a, b> t3; tree<b desc, a> t4;
    unique hash<a> h1; hash<b> h2; hash<a, b> h3;
};
";

const MIB: usize = 1 << 20;

fn open(segment_bytes: usize) -> Database {
    let params = DatabaseParams::default().with_segment_size_bytes(segment_bytes as u64);
    Database::open("memory", Dictionary::parse(DDL).unwrap(), params).unwrap()
}

fn blob(bytes: usize, byte: u8) -> Value {
    Value::Bytes(vec![byte; bytes])
}

fn insert(db: &Database, id: u64, bytes: usize) -> Result<Handle, Error> {
    let mut connection = db.connect().unwrap();
    let tx = connection.begin(Access::ReadWrite, Isolation::Snapshot).unwrap();
    let values = [("id", Value::Unsigned(id)), ("bytes", blob(bytes, 0))];
    let handle = tx.insert_values("Blob", &values)?;
    Ok(tx.commit()?.resolve(handle).unwrap())
}

fn update(db: &Database, handle: Handle, bytes: usize, byte: u8) -> Result<(), Error> {
    let values = [("bytes", blob(bytes, byte))];
    db.transact(Isolation::Snapshot, |tx| tx.update_fields(handle, &values))
}

#[test]
fn the_largest_value_comes_and_goes() {
    const BYTES: usize = 64 * MIB;
    let db = open(128 * MIB);
    let before = db.statistics().memory_bytes;
    let handle = insert(&db, 1, BYTES - 5).unwrap();
    // Each takes the place of the one before the last, and nothing is refused because of them.
    for byte in 2..5 {
        update(&db, handle, BYTES - 5, byte).unwrap();
        insert(&db, byte.into(), 10).unwrap();
    }
    let mut connection = db.connect().unwrap();
    let tx = connection.begin(Access::ReadOnly, Isolation::Snapshot).unwrap();
    let record = tx.record(handle).unwrap().unwrap();
    let (field, _) = record.class().field("bytes").unwrap();
    let read = record.view().bytes(field).unwrap();
    assert!(read.len() == BYTES - 5 && read.iter().all(|byte| *byte == 4));
    drop(record);
    drop(tx);
    let statistics = db.statistics();
    assert!(statistics.touched_bytes < 4 * BYTES as u64, "{}", statistics.touched_bytes);
    db.transact(Isolation::Snapshot, |tx| tx.delete(handle)).unwrap();
    let left = db.statistics().memory_bytes - before;
    assert!(left < MIB as u64, "{left} bytes are left");
    let error = insert(&db, 1, BYTES + 1).unwrap_err();
    assert!(matches!(error, Error::Value(_)), "{error}");
    db.check().unwrap();
}

#[test]
fn a_database_can_have_half_of_the_machines_memory() {
    const BLOBS: u64 = 100;
    let fill = |db: &Database| (0..BLOBS).try_for_each(|id| insert(db, id, MIB).map(drop));
    let dictionary = || Dictionary::parse(DDL).unwrap();
    let roomy = DatabaseParams::default().with_half_of_memory();
    let db = Database::open("memory", dictionary(), roomy.clone()).unwrap();
    fill(&db).unwrap();
    let used = db.statistics();
    assert!(used.allowed_bytes > 2 * used.used_bytes, "{used:?}");
    for limited in [DatabaseParams::default(), roomy.clone().with_segment_size_bytes(128 << 20)] {
        let db = Database::open("memory", dictionary(), limited).unwrap();
        assert_eq!(db.statistics().allowed_bytes, (128 << 20) / 100 * 65);
        let error = fill(&db).unwrap_err();
        assert!(error.to_string().contains("greater segment_size_bytes"), "{error}");
    }

    // Addresses that one of them reserves are not gone for the next.
    let small = "declare database small; class Thing { unsigned<4> n; };";
    let open = |_| {
        let dictionary = Dictionary::parse(small).unwrap();
        let db = Database::open("small", dictionary, roomy.clone()).unwrap();
        let n = [("n", Value::Unsigned(1))];
        db.transact(Isolation::Snapshot, |tx| tx.insert_values("Thing", &n)).unwrap();
        db
    };
    let all: Vec<Database> = (0..500).map(open).collect();
    assert!(all.iter().all(|db| db.statistics().allowed_bytes >= 83 << 20));
}

#[test]
fn values_of_all_sizes_are_kept() {
    let db = open(64 * MIB);
    let mut handle = insert(&db, 0, 0).unwrap();
    let powers = (0..22).map(|power| 1_usize << power);
    for bytes in powers.flat_map(|bytes| [bytes - 1, bytes, bytes + 1]) {
        let byte = bytes as u8;
        update(&db, handle, bytes, byte).unwrap();
        let mut connection = db.connect().unwrap();
        let tx = connection.begin(Access::ReadWrite, Isolation::Snapshot).unwrap();
        assert!(tx.record(handle).unwrap().unwrap().value("bytes").unwrap() == blob(bytes, byte));
        tx.delete(handle).unwrap();
        tx.commit().unwrap();
        handle = insert(&db, bytes as u64, bytes).unwrap();
    }
    db.check().unwrap();
}

#[test]
fn growth_is_refused_only_while_old_versions_are_read() {
    const BYTES: usize = 600_000;
    let db = open(MIB);
    let handle = insert(&db, 0, BYTES).unwrap();
    let mut connections: Vec<_> = (0..8).map(|_| db.connect().unwrap()).collect();
    let old = connections.iter_mut().zip(1..).map(|(connection, byte)| {
        let tx = connection.begin(Access::ReadOnly, Isolation::Snapshot).unwrap();
        update(&db, handle, BYTES, byte).unwrap();
        tx
    });
    let old: Vec<_> = old.collect();
    let error = insert(&db, 1, 0).unwrap_err();
    assert!(matches!(error, Error::Commit(CommitError::SegmentFull { .. })), "{error}");
    for (tx, byte) in old.iter().zip(0..) {
        let record = tx.record(handle).unwrap().unwrap();
        assert!(record.value("bytes").unwrap() == blob(BYTES, byte));
    }
    drop(old);
    insert(&db, 1, 0).unwrap();
    assert_eq!(db.statistics().retired_bytes, 0);
}

#[test]
fn one_transaction_can_fill_the_segment() {
    let db = open(8 * MIB);
    // By the formula: an image of 64 bytes or less more, seven entries of 48 with keys of 4 or 8.
    let rows = 11_000_u64;
    let row = |row: u64| [Value::Unsigned(row), Value::Unsigned(row % 100)];
    let committed = db.transact(Isolation::Snapshot, |tx| {
        tx.insert_many("Item", &["a", "b"], (0..rows).map(row)).map(|_| ())
    });
    committed.unwrap();
    let statistics = db.statistics();
    let left = statistics.allowed_bytes - statistics.used_bytes;
    assert!(left < statistics.used_bytes / 5, "{statistics:?}");
    let error = db.transact(Isolation::Snapshot, |tx| {
        tx.insert_many("Item", &["a", "b"], (rows..2 * rows).map(row)).map(|_| ())
    });
    assert!(matches!(error, Err(Error::Commit(CommitError::SegmentFull { .. }))), "{error:?}");
    db.check().unwrap();
}

#[test]
fn statistics_name_the_oldest_snapshot() {
    let ddl = "declare database old; class Thing { unsigned<4> n; };";
    let dictionary = Dictionary::parse(ddl).unwrap();
    let db = Database::open("old", dictionary, DatabaseParams::default()).unwrap();
    let insert = || {
        let n = [("n", Value::Unsigned(1))];
        db.transact(Isolation::Snapshot, |tx| tx.insert_values("Thing", &n)).unwrap();
    };
    insert();
    let mut reader = db.connect().unwrap();
    let snapshot = reader.begin(Access::ReadOnly, Isolation::Snapshot).unwrap();
    insert();
    assert_eq!(db.statistics().retired_bytes, 0, "an insert copies no page");
    let (first, _) = snapshot.scan("Thing").unwrap().next().unwrap();
    db.transact(Isolation::Snapshot, |tx| tx.delete(first)).unwrap();
    assert_eq!(db.statistics().oldest_snapshot, Index(1));
    assert!(db.statistics().retired_bytes > 0);
    snapshot.rollback();
    assert_eq!(db.statistics().oldest_snapshot, Index(3));
    assert_eq!(db.statistics().retired_bytes, 0);
}

#[test]
fn old_versions_of_large_transactions_are_freed_as_fast_as_they_arise() {
    const RECORDS: u64 = 10_000;
    let ddl = "declare database large; class Thing { unsigned<4> n; };";
    let dictionary = Dictionary::parse(ddl).unwrap();
    let db = Database::open("large", dictionary, DatabaseParams::default()).unwrap();
    let mut connection = db.connect().unwrap();
    let tx = connection.begin(Access::ReadWrite, Isolation::Snapshot).unwrap();
    let new = tx.insert_many("Thing", &["n"], (0..RECORDS).map(|n| [Value::Unsigned(n)])).unwrap();
    let committed = tx.commit().unwrap();
    let all: Vec<Handle> = new.into_iter().map(|new| committed.resolve(new).unwrap()).collect();
    let before = db.statistics().touched_bytes;
    for round in 0..30 {
        let n = [("n", Value::Unsigned(round))];
        let update =
            |tx: &Transaction<'_>| all.iter().try_for_each(|handle| tx.update_fields(*handle, &n));
        db.transact(Isolation::Snapshot, update).unwrap();
    }
    // The newest version, the previous version, and memory that is freed while the next is made.
    let after = db.statistics().touched_bytes;
    assert!(after < 5 * before, "{before} bytes became {after}");
}

#[test]
fn all_can_go_at_once_however_memory_is_scattered() {
    let db = open(4 * MIB);
    let mut connection = db.connect().unwrap();
    let (mut number, mut small) = (0, Vec::new());
    // Each size has places of its own, so these go through all the addresses there are; and between
    // two of them something small stays.
    for bytes in (0..50).map(|step| (4096.0 * 1.09_f64.powi(step)) as usize) {
        let mut large = Vec::new();
        for _ in 0..3 * MIB / 2 / bytes {
            number += 1;
            let tx = connection.begin(Access::ReadWrite, Isolation::Snapshot).unwrap();
            let values = [("id", Value::Unsigned(number)), ("bytes", blob(bytes, 0))];
            let new = tx.insert_values("Blob", &values).unwrap();
            let values = [("a", Value::Unsigned(number)), ("b", Value::Unsigned(number % 7))];
            let item = (number % 3 == 0).then(|| tx.insert_values("Item", &values).unwrap());
            let committed = tx.commit().unwrap();
            large.push(committed.resolve(new).unwrap());
            small.extend(item.map(|item| committed.resolve(item).unwrap()));
        }
        let go = |tx: &Transaction<'_>| large.iter().try_for_each(|handle| tx.delete(*handle));
        db.transact(Isolation::Snapshot, go).unwrap();
    }
    let go = |tx: &Transaction<'_>| small.iter().try_for_each(|handle| tx.delete(*handle));
    db.transact(Isolation::Snapshot, go).unwrap();
    assert_eq!(db.statistics().used_bytes, 0);
    db.check().unwrap();
}

/// The worst case of a change of a clustered record is a hundred times its size.
const CLUSTERED: &str =
    "declare database memory; class Row { unsigned<8> id; unique clustered tree<id> by_id; };";
const ROWS: u64 = 20_000;

fn load_rows(tx: &Transaction<'_>, first: u64) -> Result<(), Error> {
    tx.insert_many("Row", &["id"], (first..first + 1000).map(|id| [Value::Unsigned(id)])).map(drop)
}

/// One stays, or the class would be emptied in one operation.
fn delete_rows(tx: &Transaction<'_>) -> Result<(), Error> {
    tx.scan("Row")?.skip(1).try_for_each(|(row, _)| tx.delete(row))
}

#[test]
fn many_records_can_be_deleted_at_once_although_the_worst_case_exceeds_the_addresses() {
    let params = DatabaseParams::default().with_segment_size_bytes(4 << 20);
    let db = Database::open("memory", Dictionary::parse(CLUSTERED).unwrap(), params).unwrap();
    for first in (0..ROWS).step_by(1000) {
        db.transact(Isolation::Snapshot, |tx| load_rows(tx, first)).unwrap();
    }
    let mut connection = db.connect().unwrap();
    let reader = connection.begin(Access::ReadOnly, Isolation::Snapshot).unwrap();
    db.transact(Isolation::Snapshot, delete_rows).unwrap();
    assert_eq!(db.statistics().used_bytes, 128);
    assert_eq!(reader.scan("Row").unwrap().count() as u64, ROWS);
    db.check().unwrap();
}

#[test]
fn a_follower_with_fewer_free_addresses_than_its_leader_applies_a_large_delete() {
    let (leader, capture) = captured::open(CLUSTERED, DatabaseParams::default());
    let small = DatabaseParams::default().with_segment_size_bytes(4 << 20);
    let (follower, _) = captured::open(CLUSTERED, small);
    let replicate = |work: &dyn Fn(&Transaction<'_>) -> Result<(), Error>| {
        let in_doubt = leader.transact(Isolation::Snapshot, work);
        assert!(matches!(in_doubt, Err(Error::Commit(CommitError::InDoubt(_)))), "{in_doubt:?}");
        let write_set = capture.take().unwrap().write_set;
        for applier in [leader.applier(), follower.applier()] {
            applier.apply(applier.applied().next(), &write_set).unwrap();
            applier.publish();
        }
    };
    (0..ROWS).step_by(1000).for_each(|first| replicate(&|tx| load_rows(tx, first)));
    replicate(&delete_rows);
    assert_eq!(follower.statistics().used_bytes, 128);
    follower.check().unwrap();
}
