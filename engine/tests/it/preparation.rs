//! The cost of a schema change, counted in slices and bytes, and its limits.

use std::cell::Cell;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};

use quorate_engine::{
    Access, Database, DatabaseParams, EvolveError, Isolation, SchemaChangeError, Transaction,
};
use quorate_schema::{Dictionary, Value};

const OLD: &str = "declare database d;
    class Item { unsigned<8> k; char<300> s; unique tree<k> by_k; hash<s> by_s; };
    class Few { unsigned<8> k; };
    local class Note { unsigned<8> k; char<300> s; tree<k> by_k; };";

const RECORDS: u64 = 6000;

fn filled(params: DatabaseParams) -> Database {
    let db = Database::open("d", Dictionary::parse(OLD).unwrap(), params).unwrap();
    insert(&db, "Item", 0..RECORDS);
    db
}

fn insert(db: &Database, class: &str, keys: std::ops::Range<u64>) {
    let row = |k: u64| [Value::Unsigned(k), Value::Text(format!("{k:0200}"))];
    let rows = |tx: &Transaction<'_>| tx.insert_many(class, &["k", "s"], keys.clone().map(row));
    db.transact(Isolation::Snapshot, rows).unwrap();
}

fn newer(db: &Database, text: &str) -> Arc<Dictionary> {
    let applied = db.applier().dictionary().as_stored().into_owned();
    Arc::new(
        Dictionary::parse(text).unwrap().in_words_of(&applied).numbered_like(&applied).unwrap(),
    )
}

fn with_field(field: &str) -> String {
    OLD.replacen("char<300> s;", &format!("char<300> s; {field};"), 1)
}

fn switch_schema(db: &Database, to: &Arc<Dictionary>) -> Result<(), SchemaChangeError> {
    db.applier().switch_schema_standalone(db.applier().dictionary_digest(), to).map(drop)
}

/// Prepares a change, and gives the number of its slices.
fn slices(db: &Database, to: &Arc<Dictionary>, between: impl Fn()) -> u64 {
    let count = Cell::new(0);
    let is_cancelled = || {
        between();
        count.replace(count.get() + 1) > 1000
    };
    db.applier().prepare_schema_change(to, &is_cancelled).unwrap();
    count.get()
}

#[test]
fn untouched_records_and_indexes_are_shared() {
    let changes = [
        format!("{OLD} class Other {{ date d; tree<d> by_d; }};"),
        OLD.replace("class Item", "class Thing was Item").replace("by_s", "by_text"),
        OLD.replace("char<300>", "string"),
        OLD.replace("hash<s> by_s;", ""),
        OLD.replace("Few { unsigned<8> k;", "Few { unsigned<8> k; nullable date d;"),
        OLD.replace("class Few { unsigned<8> k; };", "drop class Few;"),
    ];
    let db = filled(DatabaseParams::default());
    insert(&db, "Note", 0..RECORDS);
    let (image, mut reader) = (db.applier().image(), db.connect().unwrap());
    let before = reader.begin(Access::ReadOnly, Isolation::Snapshot).unwrap();
    for text in &changes {
        let to = newer(&db, text);
        assert!(db.applier().is_quick_to_switch(&to), "{text}");
        assert_eq!(slices(&db, &to, || ()), 1, "{text}");
    }
    let memory_bytes = db.statistics().memory_bytes;
    switch_schema(&db, &newer(&db, &changes[0])).unwrap();
    assert_eq!(db.statistics().memory_bytes, memory_bytes, "a reader keeps the old records");
    assert_eq!(before.scan("Item").unwrap().count() as u64, RECORDS);
    assert_eq!(db.applier().applied(), image.index.next());
    db.check().unwrap();
}

#[test]
fn a_dropped_class_is_freed_by_later_commits_and_not_under_its_readers() {
    let db = filled(DatabaseParams::default());
    let mut reader = db.connect().unwrap();
    let before = reader.begin(Access::ReadOnly, Isolation::Snapshot).unwrap();
    let to = "declare database d; drop class Item; class Few { unsigned<8> k; };
        class Next { unsigned<8> k; string s; };";
    assert!(db.applier().is_quick_to_switch(&newer(&db, to)));
    switch_schema(&db, &newer(&db, to)).unwrap();
    (0..100).for_each(|k| insert(&db, "Next", k..k + 1));
    for (k, (_, record)) in (0..).zip(before.cursor("Item", "by_k").unwrap().rows()) {
        assert_eq!(record.value("s").unwrap(), Value::Text(format!("{k:0200}")));
    }
    before.rollback();
    let touched_bytes = db.statistics().touched_bytes;
    (1..RECORDS / 100).for_each(|k| insert(&db, "Next", 100 * k..100 * k + 100));
    assert!(db.statistics().touched_bytes < touched_bytes * 3 / 2, "its memory is used again");
    db.check().unwrap();
}

#[test]
fn a_long_change_is_quick_once_it_is_prepared_and_while_it_is_kept() {
    let db = filled(DatabaseParams::default());
    let applier = db.applier();
    let to = newer(&db, &with_field("tree<s> in_order"));
    let other = newer(&db, &with_field("nullable date d"));
    let ends: [&dyn Fn(); 3] =
        [&|| applier.abandon_schema_change(), &|| assert!(slices(&db, &other, || ()) > 5), &|| {
            assert_eq!(applier.install(&applier.image().bytes), Ok(applier.applied()))
        }];
    for (end, k) in ends.into_iter().zip(RECORDS..) {
        assert!(!applier.is_quick_to_switch(&to));
        assert!(slices(&db, &to, || ()) > 5);
        insert(&db, "Item", k..k + 1);
        assert!(applier.is_quick_to_switch(&to) && !applier.is_quick_to_switch(&other));
        assert_eq!(slices(&db, &to, || ()), 1);
        end();
    }
    assert!(!applier.is_quick_to_switch(&to));
}

#[test]
fn a_load_cannot_outrun_the_preparation() {
    let db = filled(DatabaseParams::default());
    let (to, next) = (newer(&db, &with_field("nullable date d")), Cell::new(RECORDS));
    let load = || insert(&db, "Item", next.replace(next.get() + 1500)..next.get());
    assert!(slices(&db, &to, load) < 20);
    assert!(db.applier().is_quick_to_switch(&to));
    switch_schema(&db, &to).unwrap();
    db.check().unwrap();
}

#[test]
fn other_threads_commit_while_a_class_is_converted() {
    let db = filled(DatabaseParams::default());
    let (is_done, next) = (AtomicBool::new(false), AtomicU64::new(RECORDS));
    std::thread::scope(|scope| {
        scope.spawn(|| {
            while !is_done.load(Ordering::Relaxed) {
                let k = next.fetch_add(1, Ordering::Relaxed);
                insert(&db, "Item", k..k + 1);
            }
        });
        let to = newer(&db, &with_field("signed<4> n = 7; unique hash<k, n> by_n"));
        let switched = switch_schema(&db, &to);
        is_done.store(true, Ordering::Relaxed);
        switched.unwrap();
    });
    assert_eq!(db.statistics().classes[0].records, next.into_inner());
    db.check().unwrap();
}

#[test]
fn the_second_copy_of_a_class_takes_no_room_from_commits() {
    let old = "declare database d; class Item { string s; };";
    let params = DatabaseParams::default().with_segment_size_bytes(64 << 20);
    let db = Database::open("d", Dictionary::parse(old).unwrap(), params).unwrap();
    let rows = vec![[Value::Text("s".repeat(1000))]; 100];
    let insert = || db.transact(Isolation::Snapshot, |tx| tx.insert_many("Item", &["s"], &rows));
    while db.applier().used_bytes() < db.applier().allowed_bytes() / 100 * 97 {
        insert().unwrap();
    }
    let to = newer(&db, &old.replace("s;", "s; nullable boolean b;"));
    slices(&db, &to, || ());
    insert().unwrap();
    switch_schema(&db, &to).unwrap();
    insert().unwrap();
    assert!(db.statistics().touched_bytes > 68 << 20, "both copies fit into the segment");
}

#[test]
fn each_conversion_takes_the_memory_that_the_one_before_left() {
    let old = "declare database d; class Item { unsigned<8> k; string s; };";
    let db = Database::open("d", Dictionary::parse(old).unwrap(), DatabaseParams::default());
    let (db, mut text) = (db.unwrap(), old.to_owned());
    let rows = (0..8000).map(|_| [Value::Text("s".repeat(1500))]);
    db.transact(Isolation::Snapshot, |tx| tx.insert_many("Item", &["s"], rows.clone())).unwrap();
    for number in 0..6 {
        text = text.replace("};", &format!("string f{number} = \"{}\"; }};", "f".repeat(20)));
        switch_schema(&db, &newer(&db, &text)).unwrap();
    }
    let statistics = db.statistics();
    assert!(statistics.touched_bytes < statistics.memory_bytes * 7 / 2, "{statistics:?}");
    db.check().unwrap();
}

#[test]
fn growth_beyond_the_limit_is_foreseen_and_refused() {
    let db = filled(DatabaseParams::default().with_segment_size_bytes(16 << 20));
    let applier = db.applier();
    let with_default = |bytes| with_field(&format!("string t = \"{}\"", "t".repeat(bytes)));
    let spare_bytes = ((applier.allowed_bytes() - applier.used_bytes()) / RECORDS) as usize;
    let (fitting, large) = (with_default(spare_bytes * 3 / 4), with_default(spare_bytes));
    let (fitting, large) = (newer(&db, &fitting), newer(&db, &large));
    let before = (db.state_hash(), db.statistics().memory_bytes);
    assert!(applier.has_room_to_switch(&fitting) && !applier.has_room_to_switch(&large));
    assert_eq!(applier.prepare_schema_change(&large, &|| false), Err(EvolveError::Memory));
    assert!(switch_schema(&db, &large).is_err());
    assert_eq!((db.state_hash(), db.statistics().memory_bytes), before);
    // A change that is in the log is applied all the same.
    applier.switch_schema(applier.applied().next(), &large).unwrap();
    assert!(applier.used_bytes() > applier.allowed_bytes());
}

#[test]
fn a_record_that_would_be_too_long_refuses_the_change_while_it_exists() {
    let old = "declare database d; struct P { boolean b; }; class A { vector<P> v; };";
    let params = DatabaseParams::default();
    let db = Database::open("d", Dictionary::parse(old).unwrap(), params).unwrap();
    let more = format!("boolean b; string t = \"{}\";", "t".repeat(4000));
    let (applier, to) = (db.applier(), newer(&db, &old.replace("boolean b;", &more)));
    let set_items = |count: usize| {
        let items = [("v", Value::List(vec![Value::Struct(vec![true.into()]); count]))];
        let write = |tx: &Transaction<'_>| match tx.scan("A")?.next() {
            Some((handle, _)) => tx.update_fields(handle, &items),
            None => tx.insert_values("A", &items).map(drop),
        };
        db.transact(Isolation::Snapshot, write).unwrap();
    };
    set_items(1);
    slices(&db, &to, || ());
    set_items(17_000);
    let refused = applier.switch_schema(applier.applied().next(), &to);
    assert!(matches!(refused, Err(EvolveError::Record { id: 1, .. })), "{refused:?}");
    slices(&db, &to, || ());
    set_items(2);
    switch_schema(&db, &to).unwrap();
    db.check().unwrap();
}

#[test]
fn every_earlier_dictionary_is_found_again() {
    let db = Database::open("d", Dictionary::parse(OLD).unwrap(), DatabaseParams::default());
    let (db, mut known) = (db.unwrap(), Vec::new());
    insert(&db, "Item", 0..1);
    for round in 0..2 {
        for number in 0..70 {
            switch_schema(&db, &newer(&db, &OLD.replace("by_s", &format!("by_{number}")))).unwrap();
            let applied = Arc::clone(db.applier().dictionary());
            match round {
                0 => known.push((applied, db.lookup("Item", "by_k").unwrap())),
                _ => assert!(Arc::ptr_eq(&known[number].0, &applied), "{number} is kept twice"),
            }
        }
    }
    let mut connection = db.connect().unwrap();
    let tx = connection.begin(Access::ReadOnly, Isolation::Snapshot).unwrap();
    for (_, lookup) in &known {
        assert!(tx.look_up(lookup, &[Value::Unsigned(0)]).unwrap().is_some());
    }
}
