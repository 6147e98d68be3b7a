//! Accessors and viewers read the fields that they name, under any dictionary, or say why not.

use std::sync::Arc;

use quorate_engine::{
    Access, Accessor, Database, DatabaseParams, Error, Isolation, Record, Transaction, Viewer,
};
use quorate_schema::typed::kind;
use quorate_schema::{Dictionary, Enum, Value, ValueError, View};

const OLD: &str = "declare database d; enum Size { Small, Large };
    class Item { autoid id; string name; nullable binary data; signed<2> count; Size size;
        date day; list; };
    class Other { string name; list; };";

/// Every field is at another position, and one is wider.
const NEW: &str = "declare database d; enum Size { Small, Large };
    class Item { nullable string note; date day; signed<8> count; nullable binary data; Size size;
        string name; autoid id; list; };
    class Other { string name; list; };";

#[derive(Debug, Enum, PartialEq)]
#[class(crate = "quorate_schema")]
enum Size {
    Small,
    Large,
}

#[derive(Debug, PartialEq, View)]
#[class(crate = "quorate_schema", name = "Item")]
struct Borrowed<'r> {
    size: Size,
    #[class(name = "name")]
    title: &'r str,
    data: Option<&'r [u8]>,
    count: i16,
    #[class(date)]
    day: i32,
}

const TEA: Borrowed<'_> =
    Borrowed { size: Size::Large, title: "tea", data: None, count: -3, day: 9 };

#[derive(Debug, View)]
#[class(crate = "quorate_schema")]
struct Item {
    id: u64,
}

fn insert_tea(tx: &Transaction<'_>) -> Result<(), Error> {
    let (size, day) = (("size", Value::Enum(1)), ("day", Value::Date(9)));
    tx.insert_values("Item", &[("name", "tea".into()), ("count", (-3).into()), size, day])?;
    tx.insert_values("Other", &[("name", "other".into())]).map(drop)
}

fn open(text: &str) -> Database {
    Database::open("d", Dictionary::parse(text).unwrap(), DatabaseParams::default()).unwrap()
}

fn first<'t>(tx: &'t Transaction<'_>, class: &str) -> Record<'t> {
    tx.scan(class).unwrap().next().unwrap().1
}

#[test]
fn fields_are_read_under_the_dictionary_of_each_record() {
    let db = open(OLD);
    let (mut a, mut b) = (db.connect().unwrap(), db.connect().unwrap());
    a.transact(Isolation::Snapshot, insert_tea).unwrap();
    let readers = || {
        let name: Accessor<&str> = db.accessor("Item", "name").unwrap();
        let count: Accessor<i16> = db.accessor("Item", "count").unwrap();
        let day: Accessor<i32, kind::Date> = db.accessor("Item", "day").unwrap();
        (name, count, day, db.viewer::<Borrowed<'_>>().unwrap(), db.viewer::<Item>().unwrap())
    };
    let (older, before) = (readers(), a.begin(Access::ReadOnly, Isolation::Snapshot).unwrap());
    let applier = db.applier();
    let newer = Dictionary::parse(NEW).unwrap().numbered_like(applier.dictionary()).unwrap();
    applier.switch_schema(applier.applied().next(), &Arc::new(newer)).unwrap();
    applier.publish();
    let after = b.begin(Access::ReadOnly, Isolation::Snapshot).unwrap();
    for (name, count, day, borrowed, item) in [older.clone(), readers()] {
        for tx in [&before, &after] {
            let (record, other) = (first(tx, "Item"), first(tx, "Other"));
            assert_eq!(name.read(&record).unwrap(), "tea");
            assert_eq!((count.read(&record).unwrap(), day.read(&record).unwrap()), (-3, 9));
            assert_eq!(borrowed.read(&record).unwrap(), TEA);
            assert_eq!(item.read(&record).unwrap().id, 1);
            assert!(matches!(name.read(&other), Err(Error::WrongClass { .. })));
            assert!(matches!(borrowed.read(&other), Err(Error::WrongClass { .. })));
        }
    }
    let note: Accessor<Option<&str>> = db.accessor("Item", "note").unwrap();
    assert_eq!(note.read(&first(&after, "Item")).unwrap(), None);
    assert!(matches!(note.read(&first(&before, "Item")), Err(Error::UnknownField { .. })));
}

#[test]
fn own_records_are_read_and_values_that_do_not_fit_are_errors() {
    let db = open(OLD);
    let mut con = db.connect().unwrap();
    let tx = con.begin(Access::ReadWrite, Isolation::Snapshot).unwrap();
    insert_tea(&tx).unwrap();
    let record = first(&tx, "Item");
    assert_eq!(db.viewer::<Borrowed<'_>>().unwrap().read(&record).unwrap(), TEA);
    let (id, item): (Accessor<u64>, Viewer<Item>) =
        (db.accessor("Item", "id").unwrap(), db.viewer().unwrap());
    assert!(matches!(id.read(&record), Err(Error::AutoidPending { .. })));
    assert!(matches!(item.read(&record), Err(Error::AutoidPending { .. })));
    let data: Accessor<&[u8]> = db.accessor("Item", "data").unwrap();
    assert!(matches!(data.read(&record), Err(Error::Value(ValueError::NotInProgram { .. }))));
}

#[test]
fn wrong_names_and_types_are_refused_before_any_record_is_read() {
    let db = open("declare database d; class Item { string id; string name; list; };");
    let number = |class, field| db.accessor::<u64, kind::Natural>(class, field).unwrap_err();
    assert!(matches!(number("Iten", "id"), Error::UnknownClass { hint: Some(_), .. }));
    assert!(matches!(number("Item", "nane"), Error::UnknownField { hint: Some(_), .. }));
    let message = number("Item", "name").to_string();
    assert!(
        message.starts_with("Item.name holds a value of type string, which cannot be read as u64")
    );
    assert!(matches!(db.viewer::<Item>(), Err(Error::Value(ValueError::NotInProgram { .. }))));
    let missing = db.viewer::<Borrowed<'_>>();
    assert!(matches!(missing, Err(Error::Value(ValueError::UnknownField { .. }))));
}
