//! A schema change while the database is in use: a reader keeps its dictionary, an older writer is
//! refused, and no class, index or record is mistaken for another.

use std::collections::BTreeMap;
use std::sync::Arc;

use quorate_engine::{
    Access, CommitError, Connection, Database, DatabaseParams, Error, EventKind, EvolveError,
    Handle, Index, Interest, Isolation, Lookup, Transaction,
};
use quorate_kit::Random;
use quorate_schema::{Class, Dictionary, Value};

const OLD: &str = "declare database d;
    class Item { unsigned<4> k; string s = \"old\"; unique tree<k> by_k; tree<s> by_s; };
    local class Note { string text; unsigned<2> n; unique hash<n> by_n; };
    local class Scrap { string text; };";

/// Other places for all, wider keys, an index less and two more; one local class has lost a field.
const NEW: &str = "declare database d;
    local class Scrap { unsigned<4> size; };
    class Extra { string text; list; };
    local class Note { nullable date seen; string text; unsigned<2> n; unique hash<n> by_n; };
    class Item { signed<2> more = 7; unsigned<8> k; string s = \"new\"; tree<more, k> by_more;
        unique tree<k> by_k; };";

fn open(text: &str) -> Database {
    Database::open("d", Dictionary::parse(text).unwrap(), DatabaseParams::default()).unwrap()
}

/// Applies a schema change, as a cluster does.
fn switch_schema(db: &Database, text: &str) -> Result<(), EvolveError> {
    let applier = db.applier();
    let newer = Dictionary::parse(text).unwrap().numbered_like(applier.dictionary()).unwrap();
    applier.switch_schema(applier.applied().next(), &Arc::new(newer))?;
    applier.publish();
    Ok(())
}

fn insert(db: &Database, class: &str, values: &[(&str, Value)]) -> Handle {
    let mut con = db.connect().unwrap();
    let insert = |tx: &Transaction<'_>| tx.insert_values(class, values);
    let (handle, committed) = con.transact_committed(Isolation::Snapshot, insert).unwrap();
    committed.resolve(handle).unwrap()
}

fn item(k: u64) -> [(&'static str, Value); 1] {
    [("k", Value::Unsigned(k))]
}

#[test]
fn transactions_go_on_with_the_dictionary_of_their_snapshot() {
    let db = open(OLD);
    let one = insert(&db, "Item", &item(1));
    let (mut a, mut b) = (db.connect().unwrap(), db.connect().unwrap());
    let before = a.begin(Access::ReadOnly, Isolation::Snapshot).unwrap();
    let mut cursor = before.cursor("Item", "by_s").unwrap();
    let (by_k, by_s) = (db.lookup("Item", "by_k").unwrap(), db.lookup("Item", "by_s").unwrap());
    switch_schema(&db, NEW).unwrap();
    assert_eq!(db.visible_index(), Index(2));
    db.check().unwrap();

    assert_eq!(cursor.next().unwrap().1.value("s").unwrap(), Value::Text("old".into()));
    assert!(before.record(one).unwrap().unwrap().value("more").is_err());
    let after = b.begin(Access::ReadOnly, Isolation::Snapshot).unwrap();
    assert_eq!(after.record(one).unwrap().unwrap().value("more").unwrap(), Value::Signed(7));
    for tx in [&before, &after] {
        assert_eq!(tx.look_up(&by_k, &[Value::Unsigned(1)]).unwrap().unwrap().0, one);
    }
    // A lookup from the newer dictionary is found by its names in the older dictionary too.
    let newer = db.lookup("Item", "by_k").unwrap();
    assert_eq!(before.look_up(&newer, &[Value::Unsigned(1)]).unwrap().unwrap().0, one);
    assert!(before.cursor_of(&by_s).unwrap().next().is_some());
    assert!(matches!(after.cursor_of(&by_s), Err(Error::OtherLookup)), "its index is gone");
    let gone = after.look_up_many(&by_s, &[[Value::Text("old".into())]]);
    assert!(matches!(gone, Err(Error::OtherLookup)));
}

#[test]
fn a_writer_from_before_a_schema_change_must_retry() {
    let db = open(OLD);
    insert(&db, "Note", &[("text", "a".into()), ("n", 1_u16.into())]);
    let [mut a, mut b, mut c, mut d] = [(); 4].map(|()| db.connect().unwrap());
    let begin = |con| Connection::begin(con, Access::ReadWrite, Isolation::Serializable).unwrap();
    let (replicated, local, mixed, reader) =
        (begin(&mut a), begin(&mut b), begin(&mut c), begin(&mut d));
    replicated.insert_values("Item", &item(1)).unwrap();
    local.insert_values("Note", &[("n", 2_u16.into())]).unwrap();
    assert!(mixed.find_record("Note", "by_n", &[1_u16.into()]).unwrap().is_some());
    mixed.insert_values("Item", &item(2)).unwrap();
    switch_schema(&db, NEW).unwrap();
    let too_old = Err(CommitError::SnapshotTooOld { floor: db.visible_index() });
    for refused in [replicated, local, mixed] {
        assert_eq!(refused.commit().map(drop), too_old);
    }
    reader.commit().unwrap();
    insert(&db, "Item", &[("k", Value::Unsigned(1 << 40)), ("more", Value::Signed(-1))]);
    insert(&db, "Note", &[("seen", Value::Date(3)), ("n", 2_u16.into())]);
    db.check().unwrap();
}

#[test]
fn local_records_stay_if_they_fit() {
    let db = open(OLD);
    let note = insert(&db, "Note", &[("text", "a".into()), ("n", 1_u16.into())]);
    let scrap = insert(&db, "Scrap", &[("text", "b".into())]);
    switch_schema(&db, NEW).unwrap();
    let mut con = db.connect().unwrap();
    let tx = con.begin(Access::ReadOnly, Isolation::Snapshot).unwrap();
    assert_eq!(tx.record(note).unwrap().unwrap().value("text").unwrap(), "a".into());
    assert_eq!(tx.find_record("Note", "by_n", &[1_u16.into()]).unwrap().unwrap().0, note);
    assert!(tx.record(scrap).unwrap().is_none(), "it has lost a field, so its class began anew");
    assert_eq!(tx.scan("Scrap").unwrap().count(), 0);
    tx.rollback();
    // A key that must be unique now, and is not on this node: no reason for others to refuse.
    insert(&db, "Note", &[("text", "a".into()), ("n", 2_u16.into())]);
    switch_schema(&db, &NEW.replace("date seen;", "date seen; unique tree<text> by_text;"))
        .unwrap();
    let tx = con.begin(Access::ReadOnly, Isolation::Snapshot).unwrap();
    assert_eq!(tx.scan("Note").unwrap().count(), 0);
    db.check().unwrap();
}

#[test]
fn a_refused_schema_change_changes_nothing() {
    let db = open(OLD);
    insert(&db, "Item", &[("k", Value::Unsigned(1))]);
    insert(&db, "Item", &[("k", Value::Unsigned(2))]);
    let before = (db.state_hash(), db.visible_index(), db.dictionary().to_ddl());
    let twice = OLD.replace("tree<s>", "unique tree<s>");
    assert!(matches!(switch_schema(&db, &twice), Err(EvolveError::NotUnique { .. })));
    let dropped = OLD.replace("string s = \"old\";", "").replace("tree<s> by_s;", "");
    assert!(matches!(switch_schema(&db, &dropped), Err(EvolveError::Refused(_))));
    assert_eq!((db.state_hash(), db.visible_index(), db.dictionary().to_ddl()), before);
}

#[test]
fn subscribers_continue_after_a_schema_change_that_moves_their_class() {
    let db = open(OLD);
    let interest = Interest::class("Item").and(Interest::class("Note").updates_of(&["text"]));
    let mut heard = db.subscribe(interest.ignoring_conversions()).unwrap();
    let one = insert(&db, "Item", &item(1));
    let mut copying = db.subscribe(Interest::class("Item")).unwrap();
    switch_schema(&db, NEW).unwrap();
    assert!(copying.try_next().unwrap().is_err(), "its copies of records lack the new field");
    let two = insert(&db, "Item", &item(2));
    let [event, next] = [(); 2].map(|()| heard.try_next().unwrap().unwrap());
    assert_eq!((next.kind(), next.handle()), (EventKind::Inserted, two));
    assert_eq!(next.record().value("more").unwrap(), Value::Signed(7));
    assert_eq!((event.handle(), event.record().value("k").unwrap()), (one, Value::Unsigned(1)));
    assert!(event.record().value("more").is_err(), "it is still of the older one");
}

#[test]
fn subscribers_resynchronise_after_the_drop_of_their_field() {
    let db = open(OLD);
    let mut heard = db.subscribe(Interest::class("Item").inserts().updates_of(&["s"])).unwrap();
    insert(&db, "Item", &item(1));
    let dropped = OLD.replace("string s = \"old\";", "drop field s;").replace("tree<s> by_s;", "");
    switch_schema(&db, &dropped).unwrap();
    assert!(heard.try_next().unwrap().is_ok(), "what was queued comes first");
    let lagged = heard.try_next().unwrap().unwrap_err();
    assert_eq!((lagged.from, lagged.to), (Index(2), Index(2)));
    assert_eq!(lagged.resynchronise().scan("Item").unwrap().count(), 1);
    let two = insert(&db, "Item", &item(2));
    assert_eq!(heard.try_next().unwrap().unwrap().handle(), two);
}

#[derive(Class, Debug, PartialEq)]
#[class(crate = "quorate_schema")]
struct Item {
    k: u32,
    s: String,
}

/// The program of a node that runs on, or starts again as it was.
#[test]
fn derived_types_of_an_older_program_work_on() {
    let db = open(OLD);
    switch_schema(&db, &NEW.replace("unsigned<8> k", "unsigned<4> k")).unwrap();
    let inserted = Item { k: 5, s: "five".into() };
    let (mut handle, key) = (None, [Value::Unsigned(5)]);
    db.transact(Isolation::Snapshot, |tx| {
        handle = Some(tx.insert(&inserted)?);
        assert_eq!(tx.find::<Item>("by_k", &key)?.unwrap().1, inserted);
        Ok(())
    })
    .unwrap();
    db.transact(Isolation::Snapshot, |tx| {
        let (handle, mut item) = tx.find::<Item>("by_k", &key)?.unwrap();
        tx.update_fields(handle, &[("more", Value::Signed(9))])?;
        item.s = "cinque".into();
        tx.update(handle, &item)?;
        let record = tx.record(handle)?.unwrap();
        assert_eq!(record.value("more")?, Value::Signed(9), "a field that the type lacks stays");
        assert_eq!(record.value("s")?, "cinque".into());
        Ok(())
    })
    .unwrap();
}

/// A schema, and its expected records.
#[derive(Clone, Default)]
struct Model {
    /// In the order of the newest schema: name and default.
    fields: Vec<(String, u64)>,
    /// Which of them have an index.
    indexed: Vec<String>,
    others: usize,
    records: BTreeMap<Handle, BTreeMap<String, u64>>,
}

impl Model {
    fn ddl(&self) -> String {
        let field = |(name, default): &(String, u64)| format!("unsigned<8> {name} = {default}; ");
        let fields: String = self.fields.iter().map(field).collect();
        let index = |name: &String| format!("tree<{name}> by_{name}; ");
        let indexes: String = self.indexed.iter().map(index).collect();
        let others = (0..self.others).rev().map(|n| format!("class Other{n} {{ date d; }};"));
        let others: String = others.collect();
        format!("declare database d; {others} class Item {{ {fields}{indexes}list; }};")
    }

    /// Another field, index or class somewhere, or an index less.
    fn evolve(&mut self, random: &mut Random) {
        match random.below(4) {
            0 => {
                let at = random.below(self.fields.len() as u64 + 1) as usize;
                let (name, default) = (format!("f{}", self.fields.len()), random.below(9));
                self.fields.insert(at, (name.clone(), default));
                for record in self.records.values_mut() {
                    record.insert(name.clone(), default);
                }
            }
            1 if !self.indexed.is_empty() => {
                self.indexed.swap_remove(random.below(self.indexed.len() as u64) as usize);
            }
            1 | 2 => {
                let name = &random.pick(&self.fields).0;
                if !self.indexed.contains(name) {
                    self.indexed.insert(0, name.clone());
                }
            }
            _ => self.others += 1,
        }
    }

    fn is_seen_by(&self, tx: &Transaction<'_>, lookups: &[(String, Lookup)]) {
        assert_eq!(tx.scan("Item").unwrap().count(), self.records.len());
        for (handle, fields) in &self.records {
            let record = tx.record(*handle).unwrap().unwrap();
            for (name, value) in fields {
                assert_eq!(record.value(name).unwrap(), Value::Unsigned(*value));
            }
            assert_eq!(record.view().values().len(), fields.len());
        }
        for (name, lookup) in lookups {
            let Some((_, fields)) = self.records.first_key_value() else { return };
            if !self.indexed.contains(name) {
                assert!(matches!(tx.cursor_of(lookup), Err(Error::OtherLookup)));
                continue;
            }
            let is_equal = |other: &&BTreeMap<String, u64>| other[name] == fields[name];
            let equal = self.records.values().filter(is_equal).count();
            let cursor = tx.cursor_of(lookup).unwrap();
            let found = cursor.prefix(&[Value::Unsigned(fields[name])]).unwrap().rows().count();
            assert_eq!(found, equal, "{name}");
        }
    }
}

/// Any sequence of schema changes between any writes: each reader sees its own snapshot, with
/// lookups and handles from any other time, and an installed image has the same state.
#[test]
fn readers_of_all_times_see_their_snapshots() {
    for seed in 0..30 {
        let random = &mut Random::xorshift53(seed);
        let mut model = Model { fields: vec![("f0".into(), 1)], ..Model::default() };
        let db = open(&model.ddl());
        let mut connections: Vec<Connection> = (0..8).map(|_| db.connect().unwrap()).collect();
        let mut idle: Vec<&mut Connection> = connections.iter_mut().collect();
        let (mut readers, mut lookups) = (Vec::new(), Vec::new());
        for _ in 0..120 {
            match random.below(12) {
                0..7 => write(&db, &mut model, random),
                7 | 8 => {
                    model.evolve(random);
                    switch_schema(&db, &model.ddl()).unwrap();
                    for name in &model.indexed {
                        let lookup = db.lookup("Item", &format!("by_{name}")).unwrap();
                        lookups.push((name.clone(), lookup));
                    }
                }
                9 => {
                    let Some(con) = idle.pop() else { continue };
                    let tx = con.begin(Access::ReadOnly, Isolation::Snapshot).unwrap();
                    readers.push((tx, model.clone()));
                }
                _ if !readers.is_empty() => {
                    let (tx, model) = random.pick(&readers);
                    model.is_seen_by(tx, &lookups);
                }
                _ => {}
            }
        }
        db.check().unwrap();
        readers.iter().for_each(|(tx, model)| model.is_seen_by(tx, &lookups));
        let copy = open("declare database d; class Item { date d; };");
        let mut image = db.applier().image_stream();
        let mut builder = copy.applier().image_builder_of(Arc::clone(db.applier().dictionary()));
        while let Some(piece) = image.next_piece(usize::MAX, 500) {
            builder.push(&piece).unwrap();
        }
        copy.applier().adopt_built(builder).unwrap();
        copy.check().unwrap();
        assert_eq!(copy.state_hash(), db.state_hash());
        let mut con = copy.connect().unwrap();
        model.is_seen_by(&con.begin(Access::ReadOnly, Isolation::Snapshot).unwrap(), &[]);
    }
}

/// Inserts, changes or deletes a record.
fn write(db: &Database, model: &mut Model, random: &mut Random) {
    let handles: Vec<Handle> = model.records.keys().copied().collect();
    let (name, _) = random.pick(&model.fields).clone();
    let value = random.below(9);
    if handles.is_empty() || random.one_in(2) {
        let handle = insert(db, "Item", &[(&name, Value::Unsigned(value))]);
        let mut record: BTreeMap<String, u64> = model.fields.iter().cloned().collect();
        record.insert(name, value);
        model.records.insert(handle, record);
        return;
    }
    let handle = *random.pick(&handles);
    let is_deleted = random.one_in(3);
    db.transact(Isolation::Serializable, |tx| match is_deleted {
        true => tx.delete(handle),
        false => tx.update_fields(handle, &[(&name, Value::Unsigned(value))]),
    })
    .unwrap();
    if is_deleted {
        model.records.remove(&handle);
    } else if let Some(record) = model.records.get_mut(&handle) {
        record.insert(name, value);
    }
}
