//! Schema changes that rename or drop classes and fields, in a standalone database on disk.

use crate::support::{DDL, Machine, filled, insert, numbers, schema_file};
use quorate_durable::{Backup, Durability, LogWriter, backup, backup_since, restore_on};
use quorate_engine::{Access, Database, DatabaseParams, Index, Isolation};
use quorate_kit::Random;
use quorate_schema::{Dictionary, Value};

const RENAMED: &str = "declare database d;
    class Ware was Item { unsigned<8> id was number; string text; unique tree<id> by_id; };";

/// `text` is dropped, and its name is used again.
const DROPPED: &str = "declare database d;
    class Ware was Item { unsigned<8> id was number; drop field text; signed<4> text = 7;
        unique tree<id> by_id; };";

fn durability() -> Durability {
    Durability::sync("").checkpoint_bytes(30_000)
}

/// The ids that the newer program finds, and the text of the last record.
fn wares(db: &Database) -> (Vec<Value>, Value) {
    let mut con = db.connect().unwrap();
    let tx = con.begin(Access::ReadOnly, Isolation::Snapshot).unwrap();
    let rows = tx.cursor("Ware", "by_id").unwrap().rows();
    let all: Vec<_> = rows
        .map(|(_, record)| (record.value("id").unwrap(), record.value("text").unwrap()))
        .collect();
    let last = all.last().unwrap().1.clone();
    (all.into_iter().map(|(id, _)| id).collect(), last)
}

fn insert_ware(db: &Database, id: u64) {
    let mut con = db.connect().unwrap();
    let insert = |tx: &quorate_engine::Transaction<'_>| {
        tx.insert_values("Ware", &[("id", Value::Unsigned(id))]).map(drop)
    };
    con.transact(Isolation::Snapshot, insert).unwrap();
}

fn ids(count: u64) -> Vec<Value> {
    (0..count).map(Value::Unsigned).collect()
}

#[test]
fn a_rename_changes_no_data_and_programs_take_turns() {
    let machine = filled(&durability(), 50);
    let (before, mut next) = (schema_file(&machine), 50);
    for _ in 0..3 {
        let (db, log_writer) = machine.open_as(RENAMED, &durability()).unwrap();
        db.check().unwrap();
        assert_eq!(
            db.dictionary().to_ddl(),
            Dictionary::parse(RENAMED).unwrap().to_ddl().replace("by_id;", "by_id was by_number;")
        );
        assert_eq!(wares(&db).0, ids(next));
        insert_ware(&db, next);
        drop((db, log_writer));
        let file = schema_file(&machine);
        assert!(file.contains("unsigned<8> id was number;"), "the names are kept: {file}");
        // The description of the stored data is unchanged, for older versions of the library too.
        let stored = |file: &str| Dictionary::parse(file).unwrap().as_stored().into_owned();
        assert_eq!(stored(&file), stored(&before));
        let since = |file: &str| file.split_once(", checksum").unwrap().0.to_owned();
        assert_eq!(since(&file), since(&before), "no record was written anew");

        let (db, _log_writer) = machine.open(&durability()).unwrap();
        assert_eq!(numbers(&db), (0..=next).collect::<Vec<_>>());
        insert(&db, next + 1).unwrap();
        next += 2;
    }
}

#[test]
fn a_field_is_dropped_once_and_its_name_is_free() {
    let machine = filled(&durability(), 50);
    for life in 0..3 {
        let (db, _log_writer) = machine.open_as(DROPPED, &durability()).unwrap();
        db.check().unwrap();
        assert_eq!(wares(&db), (ids(50 + life), Value::Signed(7)));
        insert_ware(&db, 50 + life);
    }
    let refused = machine.open(&durability()).map(drop).unwrap_err().to_string();
    assert!(refused.contains("signed<4> text"), "{refused}");
    // In a new database the same schema means the same.
    let machine = Machine::default();
    for life in 0..2 {
        let (db, _log_writer) = machine.open_as(DROPPED, &durability()).unwrap();
        insert_ware(&db, life);
        assert_eq!(wares(&db), (ids(life + 1), Value::Signed(7)));
    }
}

/// The values that a release's program finds in its own field, which it then sets in all records.
fn use_release(machine: &Machine, fields: &str, own: &str, new: i64) -> Vec<Value> {
    let text = format!("declare database d; class A {{ list; {fields} }};");
    let (db, _log_writer) = machine.open_as(&text, &durability().fields_by_name()).unwrap();
    db.check().unwrap();
    let mut con = db.connect().unwrap();
    let work = |tx: &quorate_engine::Transaction<'_>| {
        let mut found = Vec::new();
        for (handle, record) in tx.scan("A")? {
            found.push(record.value(own)?);
            tx.update_fields(handle, &[(own, Value::Signed(new))])?;
        }
        tx.insert_values("A", &[(own, Value::Signed(new))])?;
        Ok::<_, quorate_engine::Error>(found)
    };
    con.transact(Isolation::Snapshot, work).unwrap()
}

#[test]
fn a_release_that_dropped_and_added_can_be_taken_back() {
    let (old, new) = ("signed<4> old = 0;", "drop field old; signed<4> new = 0;");
    let newest = "drop field old; drop field new; signed<4> newest = 0;";
    let machine = Machine::default();
    let signed =
        |values: &[i64]| values.iter().map(|value| Value::Signed(*value)).collect::<Vec<_>>();
    assert_eq!(use_release(&machine, old, "old", 1), []);
    assert_eq!(use_release(&machine, new, "new", 2), signed(&[0]));
    // Dropped fields are gone, and added ones stay.
    assert_eq!(use_release(&machine, old, "old", 3), signed(&[0, 0]));
    assert_eq!(use_release(&machine, new, "new", 4), signed(&[2, 2, 0]));
    assert_eq!(use_release(&machine, newest, "newest", 5), signed(&[0, 0, 0, 0]));
    assert_eq!(use_release(&machine, old, "old", 6), signed(&[0; 5]));
    assert_eq!(use_release(&machine, new, "new", 7), signed(&[0; 6]));
    assert_eq!(use_release(&machine, newest, "newest", 8), signed(&[5, 5, 5, 5, 5, 0, 0]));
    // A name that is used again means to each program its own field.
    let again = "drop field old; drop field new; drop field newest; signed<8> old = 9;";
    assert_eq!(use_release(&machine, again, "old", 10), signed(&[9; 8]));
    assert_eq!(use_release(&machine, old, "old", 11), signed(&[0; 9]));
    assert_eq!(use_release(&machine, again, "old", 12)[..9], signed(&[10; 9]));
    assert_eq!(use_release(&machine, newest, "newest", 13), signed(&[0; 11]));
    // A schema that never opened this folder may be a mistaken edit.
    let text = "declare database d; class A { list; signed<4> odd = 0; };";
    let refused = machine.open_as(text, &durability()).map(drop).unwrap_err().to_string();
    assert!(refused.contains("drop field newest"), "{refused}");
}

/// Lets the power go at each operation of each disk while a field is dropped.
#[test]
fn a_power_cut_drops_all_or_nothing() {
    let machine = filled(&durability(), 60);
    let (mut before, mut after) = (0, 0);
    for which in 0..3 {
        let mut open = 0;
        for operation in 0.. {
            let cut = machine.copy();
            cut.0[which].fail_after(Some(operation));
            let is_open = cut.open_as(DROPPED, &durability()).is_ok();
            cut.lose_power(&mut Random::for_disk(operation));
            let has_text = schema_file(&cut).contains("string text");
            *(if has_text { &mut before } else { &mut after }) += 1;
            assert!(!(has_text && is_open), "disk {which}, operation {operation}");
            if has_text {
                let (db, _log_writer) = cut.copy().open(&durability()).unwrap();
                assert_eq!(numbers(&db).len(), 60);
            }
            let (db, _log_writer) = cut.open_as(DROPPED, &durability()).unwrap();
            db.check().unwrap();
            assert_eq!(wares(&db), (ids(60), Value::Signed(7)));
            open += u32::from(is_open);
            if open > 12 {
                break;
            }
        }
    }
    assert!(before > 20 && after > 36, "{before} cuts before the switch, {after} behind it");
}

#[test]
fn backups_and_increments_go_on_behind_a_rename() {
    let machine = filled(&durability(), 20);
    let (db, log_writer) = machine.open(&durability()).unwrap();
    let (mut full, mut more) = (Vec::new(), Vec::new());
    let info = backup(&db, Some(&log_writer), &mut full).unwrap();
    drop((db, log_writer));
    let (db, log_writer): (Database, LogWriter) = machine.open_as(RENAMED, &durability()).unwrap();
    insert_ware(&db, 20);
    backup_since(&db, &log_writer, info.index, &mut more).unwrap();
    let mut renamed = Vec::new();
    backup(&db, Some(&log_writer), &mut renamed).unwrap();

    let both = Backup::read(&full[..]).unwrap().then(Backup::read(&more[..]).unwrap()).unwrap();
    let restored = Machine::default();
    let params = DatabaseParams::default;
    let index = restore_on("d", both, params(), &durability(), restored.disks()).unwrap();
    assert_eq!(index, Index(21));
    for (text, is_renamed) in [(DDL, false), (RENAMED, true)] {
        let (db, _log_writer) = restored.open_as(text, &durability()).unwrap();
        assert_eq!(if is_renamed { wares(&db).0.len() } else { numbers(&db).len() }, 21);
    }
    // In memory it has the names of the program that made it.
    let renamed = Backup::read(&renamed[..]).unwrap();
    let copy = Database::open("d", renamed.dictionary().clone(), params()).unwrap();
    renamed.load(&copy.applier()).unwrap();
    assert_eq!(wares(&copy).0, ids(21));
}
