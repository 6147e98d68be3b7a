//! Changes of the schema while a database is open: alone in memory, alone on disk, in a cluster.

use std::sync::atomic::{AtomicBool, Ordering};
use std::thread;

use crate::schemas::Program;
use crate::support::disks::Disks;
use crate::support::{Cluster, DDL, add, amount, dictionary, eventually, stop};
use quorate_cluster::{Database, Durability, Options};
use quorate_engine::{EvolveError, Index, Isolation, SchemaChangeError, Transaction};
use quorate_schema::{Dictionary, Value};

const CITY: &str = "class City { string name; signed<8> people = 0; unique tree<name> by_name; };";

/// Changes the text of the schema, retrying whenever another change comes first.
fn change(db: &Database, edit: impl Fn(String) -> String) -> Result<Index, SchemaChangeError> {
    loop {
        let from = db.dictionary();
        match db.change_schema(from, &Dictionary::parse(&edit(from.to_ddl())).unwrap()) {
            Err(SchemaChangeError::Stale) => thread::yield_now(),
            changed => return changed,
        }
    }
}

/// The text with `new` in place of the class `name`, or of its placeholder.
fn with_class(text: String, name: &str, new: &str) -> String {
    let text = text.replace(&format!("local class {name} "), &format!("class {name} "));
    let Some(start) = text.find(&format!("class {name} ")) else { return text + new };
    let end = start + text[start..].find("};").unwrap() + 2;
    format!("{}{new}{}", &text[..start], &text[end..])
}

fn add_to(db: &Database, class: &str, member: &str) -> Result<Index, SchemaChangeError> {
    change(db, |mut text| {
        let start = text.find(&format!("class {class} ")).unwrap();
        text.insert_str(start + text[start..].find("};").unwrap(), member);
        text
    })
}

fn found(db: &Database, name: &str) {
    let city = [("name", Value::from(name))];
    db.transact(Isolation::Snapshot, |tx| tx.insert_values("City", &city)).unwrap();
}

fn cities(db: &Database) -> Option<u64> {
    let city = db.dictionary().class_by_name("City").filter(|class| !class.is_placeholder())?;
    Some(db.statistics().classes[city.id.0 as usize].records)
}

fn has_index(db: &Database, class: &str, index: &str) -> bool {
    db.dictionary().class_by_name(class).is_some_and(|class| class.index(index).is_some())
}

/// Every kind of change, while another thread commits through `busy`.
fn change_everything(db: &Database, busy: &Database) {
    let is_done = AtomicBool::new(false);
    let changes = || {
        for _ in 0..2 {
            change(db, |text| with_class(text, "City", CITY)).unwrap();
            assert_eq!(cities(db), Some(0));
            found(db, "Graz");
            change(db, |text| with_class(text, "City", "drop class City;")).unwrap();
            assert_eq!(cities(db), None);
        }
        change(db, |text| with_class(text, "City", CITY)).unwrap();
        found(db, "Graz");
        found(db, "Linz");
        let twice = add_to(db, "City", "unique hash<people> by_people;");
        assert!(matches!(twice, Err(SchemaChangeError::Evolve(EvolveError::NotUnique { .. }))));
        let guessed = add_to(db, "City", "string mayor;");
        assert!(matches!(guessed, Err(SchemaChangeError::Evolve(EvolveError::Refused(_)))));
        let renamed = change(db, |text| text.replace(" people ", " heads was people "));
        assert!(matches!(renamed, Err(SchemaChangeError::Unsupported { .. })), "{renamed:?}");
        for _ in 0..2 {
            change(db, |text| text.replace("signed<8> people = 0;", "drop field people;")).unwrap();
            let fields = &db.dictionary().class_by_name("City").unwrap().fields;
            assert_eq!(fields.iter().filter(|field| !field.is_placeholder()).count(), 1);
            add_to(db, "City", "signed<8> people = 0;").unwrap();
        }
        let before = db.dictionary();
        add_to(db, "Counter", "tree<amount> by_amount;").unwrap();
        assert_eq!(db.change_schema(before, before), Err(SchemaChangeError::Stale));
    };
    let added = thread::scope(|scope| {
        let adding = scope.spawn(|| {
            let mut connection = busy.connect().unwrap();
            let mut count = 0;
            while count == 0 || !is_done.load(Ordering::Relaxed) {
                count += i64::from(add(&mut connection, "busy", 1).is_ok());
            }
            count
        });
        let changed = scope.spawn(changes).join();
        is_done.store(true, Ordering::Relaxed);
        changed.unwrap();
        adding.join().unwrap()
    });
    assert_eq!(amount(busy, "busy"), Some(added), "no commit is lost in a change");
    assert_eq!(cities(db), Some(2));
    db.check().unwrap();
}

fn has_all_changes(db: &Database) -> bool {
    cities(db) == Some(2)
        && has_index(db, "City", "by_name")
        && has_index(db, "Counter", "by_amount")
}

#[test]
fn a_database_in_memory_changes_its_schema() {
    let db = Database::open("alone", dictionary(), Options::default()).unwrap();
    change_everything(&db, &db);
}

#[test]
fn changes_on_disk_outlive_older_and_newer_programs() {
    let folder = tempfile::tempdir().unwrap();
    let open = |text: &str| {
        let options = Options::default().durable(Durability::sync(folder.path()));
        Database::open("alone", Dictionary::parse(text).unwrap(), options).unwrap()
    };
    let db = open(DDL);
    change_everything(&db, &db);
    let (added, index) = (amount(&db, "busy"), db.visible_index());
    drop(db);
    let db = open(DDL);
    assert!(has_all_changes(&db), "{}", db.dictionary().to_ddl());
    assert_eq!((amount(&db, "busy"), db.visible_index()), (added, index));
    drop(db);
    let newer = with_class(DDL.into(), "Picture", "drop class Picture; class Film { date day; };");
    let db = open(&newer);
    assert!(has_all_changes(&db) && db.dictionary().class_by_name("Film").is_some());
    assert!(db.dictionary().class_by_name("Picture").is_none());
    assert!(!db.dictionary().class_by_name("City").unwrap().fields[0].nullable);
    // A program may be a copy of the schema, with the marks of its time.
    let copy = db.dictionary().to_ddl();
    add_to(&db, "Film", "tree<day> by_day;").unwrap();
    drop(db);
    assert!(has_index(&open(&copy), "Film", "by_day"));
}

#[test]
fn programs_and_changes_on_disk_keep_out_of_each_others_way() {
    let folder = tempfile::tempdir().unwrap();
    let open = |fields: &str| {
        let text = format!("declare database d; class A {{ {fields} }}; drop class City;");
        let options = Options::default().durable(Durability::sync(folder.path()));
        Database::open("alone", Dictionary::parse(&text).unwrap(), options).unwrap()
    };
    let db = open("date day; drop field note;");
    change(&db, |text| text + "class Other { date day; };").unwrap();
    change(&db, |text| text.replace("drop class City;", "") + CITY).unwrap();
    change(&db, |text| text.replace("drop field note;", "")).unwrap();
    add_to(&db, "A", "nullable string note;").unwrap();
    found(&db, "Graz");
    let declared = change(&db, |text| text.replacen("date day;", "drop field day;", 1));
    assert!(matches!(declared, Err(SchemaChangeError::Unsupported { .. })), "{declared:?}");
    drop(db);
    let db = open("date day; nullable date other; drop field note;");
    let fields = &db.dictionary().class_by_name("A").unwrap().fields;
    let names: Vec<&str> = fields.iter().map(|field| &*field.name).collect();
    assert_eq!((cities(&db), names), (Some(1), vec!["day", "other", "note"]));
}

#[test]
fn a_folder_without_a_commit_keeps_its_change() {
    let folder = tempfile::tempdir().unwrap();
    let open = || {
        let options = Options::default().durable(Durability::sync(folder.path()));
        Database::open("alone", Dictionary::parse("declare database d;").unwrap(), options).unwrap()
    };
    change(&open(), |text| text + CITY).unwrap();
    found(&open(), "Graz");
    assert_eq!(cities(&open()), Some(1));
}

#[test]
fn changes_in_a_cluster_outlive_a_restart_and_the_dropping_of_unused_indexes() {
    let disks = Disks::new(3);
    let nodes = disks.open_all(&[0, 1, 2]);
    change_everything(&nodes[1].db, &nodes[2].db);
    let declared = change(&nodes[1].db, |text| with_class(text, "Picture", "drop class Picture;"));
    assert!(matches!(declared, Err(SchemaChangeError::Unsupported { .. })), "{declared:?}");
    // The leader drops indexes that this leaves out, seconds after the last node has told it.
    let data = nodes[1].db.dictionary().as_stored().into_owned();
    assert_eq!(data.reduced_to(&[&dictionary()]), None);
    stop(nodes);
    let nodes = disks.open_all(&[0, 1, 2]);
    eventually("all have them", || nodes.iter().all(|node| has_all_changes(&node.db)));
    stop(nodes);
}

#[test]
fn every_node_hears_that_the_leader_has_no_memory_for_a_change() {
    let program = Program::with_segment(4 << 20);
    let opened = program.open_all(&[(0, DDL), (1, DDL), (2, DDL)]);
    let nodes: Vec<_> = opened.into_iter().map(Result::unwrap).collect();
    change(&nodes[0].db, |text| text + CITY).unwrap();
    let names: Vec<[Value; 1]> = (0..1000).map(|n| [format!("city {n}").into()]).collect();
    let insert = |tx: &Transaction<'_>| tx.insert_many("City", &["name"], &names).map(drop);
    nodes[0].db.transact(Isolation::Snapshot, |tx| insert(tx)).unwrap();
    let pad = format!("string pad = \"{}\";", "x".repeat(30_000));
    for node in &nodes {
        eventually("it has the cities", || cities(&node.db) == Some(1000));
        assert_eq!(add_to(&node.db, "City", &pad), Err(EvolveError::Memory.into()));
    }
    add_to(&nodes[1].db, "City", "tree<people> by_people;").unwrap();
}

#[test]
fn changes_of_several_nodes_at_once_undo_nothing() {
    let mut cluster = Cluster::start(&[1, 1, 1]);
    change(cluster.db(0), |text| text + CITY).unwrap();
    cluster.settle();
    let wanted = ["tree<people> a;", "tree<people, name> b;", "tree<name, people> c;"];
    thread::scope(|scope| {
        for (node, index) in cluster.live().zip(wanted) {
            scope.spawn(move || add_to(&node.db, "City", index).unwrap());
        }
    });
    let has_all = |db| ["a", "b", "c"].iter().all(|index| has_index(db, "City", index));
    eventually("all have all", || cluster.live().all(|node| has_all(&node.db)));

    cluster.kill(2);
    eventually("it is missed", || !cluster.db(0).cluster_status().unwrap().members[2].connected);
    eventually("two nodes can add", || add_to(cluster.db(0), "City", "date day = 0;").is_ok());
    let dropped = change(cluster.db(0), |text| with_class(text, "City", "drop class City;"));
    let Err(SchemaChangeError::Unavailable { reason }) = dropped else { panic!("{dropped:?}") };
    assert!(reason.contains("node 2 is unreachable"), "{reason}");
}
