//! An older program never reads another field at a position that it knows, unless it asks for that.

use crate::support::{DDL, Machine, insert, numbers, schema_file};
use quorate_durable::{Durability, DurableError};
use quorate_engine::{Access, Isolation};
use quorate_schema::{FieldId, Value};

fn schema(item: &str, place: &str) -> String {
    format!(
        "declare database d; struct Place {{ {place} }};
         class Item {{ {item} unique tree<number> by_number; }}; class Shop {{ Place at; }};"
    )
}

const ITEM: &str = "unsigned<8> number; string text;";
const PLACE: &str = "double lat; double lon;";

/// A machine with one record, which was opened with these schemas in turn.
fn upgraded(older: &str, newer: &str) -> Machine {
    let machine = Machine::default();
    let (db, log_writer) = machine.open_as(older, &Durability::sync("")).unwrap();
    insert(&db, 5).unwrap();
    drop((db, log_writer));
    drop(machine.open_as(newer, &Durability::sync("")).unwrap());
    machine
}

#[test]
fn a_moved_field_is_refused_unless_the_program_reads_by_name() {
    let older = schema(ITEM, PLACE);
    for (item, place, told) in [
        ("int4 n = 7; unsigned<8> number; string text;", PLACE, "Item.n before Item.number"),
        ("unsigned<8> number; int4 n = 7; string text;", PLACE, "Item.n before Item.text"),
        ("string text; unsigned<8> number; int4 n = 7;", PLACE, "Item.text before Item.number"),
        (ITEM, "double lat; int4 n = 7; double lon;", "Place.n before Place.lon"),
    ] {
        let machine = upgraded(&older, &schema(item, place));
        let before = schema_file(&machine);
        let refused = machine.open_as(&older, &Durability::sync("")).map(drop).unwrap_err();
        assert!(matches!(refused, DurableError::FieldMoved { .. }), "{refused}");
        let text = refused.to_string();
        assert!(text.contains(told) && text.contains("fields_by_name"), "{text}");
        assert_eq!(schema_file(&machine), before);
        let by_name = Durability::sync("").fields_by_name();
        assert_eq!(numbers(&machine.open_as(&older, &by_name).unwrap().0), [5]);
    }
}

#[test]
fn appended_and_renamed_fields_and_new_classes_move_nothing() {
    let item = "unsigned<8> number; string title was text; int4 n = 7; hash<n> by_n;";
    let newer = schema(item, "double lat; double lon; int4 n = 7;")
        .replace("class Item", "class First { string text; }; class Item");
    let older = schema(ITEM, PLACE);
    let (db, _log_writer) =
        upgraded(&older, &newer).open_as(&older, &Durability::sync("")).unwrap();
    assert_eq!(numbers(&db), [5]);
}

#[test]
fn moving_the_new_field_to_the_end_restores_the_positions() {
    let first_value = |machine: &Machine, durability: Durability| {
        let (db, _log_writer) = machine.open(&durability).unwrap();
        let mut con = db.connect().unwrap();
        let tx = con.begin(Access::ReadOnly, Isolation::Snapshot).unwrap();
        let (_, record) = tx.scan("Item").unwrap().next().unwrap();
        record.field(FieldId(0)).unwrap()
    };
    let machine = upgraded(DDL, &schema(&format!("int4 n = 7; {ITEM}"), PLACE));
    assert_eq!(first_value(&machine, Durability::sync("").fields_by_name()), Value::Signed(7));
    let appended = schema(&format!("{ITEM} int4 n = 7;"), PLACE);
    drop(machine.open_as(&appended, &Durability::sync("")).unwrap());
    assert_eq!(first_value(&machine, Durability::sync("")), Value::Unsigned(5));
}
