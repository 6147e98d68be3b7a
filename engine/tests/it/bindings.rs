//! The calls that exist for bindings whose objects and cursors live outside of the engine.

use quorate_engine::{Access, Database, DatabaseParams, Isolation};
use quorate_schema::{Dictionary, Value};

fn open() -> Database {
    let ddl = "declare database d; class A { autoid id; uint8 n; tree<n> by_n; };";
    Database::open("d", Dictionary::parse(ddl).unwrap(), DatabaseParams::default()).unwrap()
}

#[test]
fn an_upgrade_keeps_the_snapshot_and_loses_no_update() {
    let db = open();
    db.transact(Isolation::Snapshot, |tx| tx.insert_values("A", &[])).unwrap();
    let mut con = db.connect().unwrap();
    assert!(!con.begin(Access::ReadOnly, Isolation::Serializable).unwrap().upgrade());
    for is_overtaken in [false, true] {
        let mut tx = con.begin(Access::ReadOnly, Isolation::Snapshot).unwrap();
        let handle = tx.scan("A").unwrap().next().unwrap().0;
        if is_overtaken {
            db.transact(Isolation::Snapshot, |tx| tx.delete(handle)).unwrap();
        }
        assert!(tx.upgrade());
        assert_eq!(tx.is_newest(), !is_overtaken);
        tx.update_fields(handle, &[("n", Value::Unsigned(1))]).unwrap();
        assert_eq!(tx.commit().is_err(), is_overtaken);
    }
}

#[test]
fn early_autoids_stay_and_walks_go_on_from_a_deleted_record() {
    let db = open();
    let mut con = db.connect().unwrap();
    let tx = con.begin(Access::ReadWrite, Isolation::Snapshot).unwrap();
    let class = &tx.dictionary().classes()[0];
    assert_eq!([(); 3].map(|()| tx.take_autoid(class).unwrap()), [1, 2, 3]);
    let insert = |n| tx.insert_row(class, &[Value::Null, Value::Unsigned(n)], Some(n)).unwrap();
    let [three, two, one] = [3, 2, 1].map(insert);
    tx.delete(two).unwrap();
    let key = tx.dictionary().key_from_values(&class.indexes[0], &[Value::Unsigned(2)]).unwrap();
    let cursor = || tx.cursor("A", "by_n").unwrap().at_entry(&key, two, false);
    assert_eq!((cursor().prev().unwrap().0, cursor().next().unwrap().0), (one, three));
    let step = |is_forward| tx.scan_step(class, Some(two), is_forward).unwrap().unwrap().0;
    assert_eq!((step(false), step(true)), (three, one));
    tx.commit().unwrap();
    let tx = con.begin(Access::ReadOnly, Isolation::Snapshot).unwrap();
    let ids: Vec<_> = tx.scan("A").unwrap().map(|(_, it)| it.value("id").unwrap()).collect();
    assert_eq!(ids, [3, 1].map(Value::Unsigned));
}
