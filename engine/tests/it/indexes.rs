//! Indexes of every kind over fields of every type, as programs see them.

use std::ops::Bound::{Excluded, Included, Unbounded};

use proptest::strategy::{Strategy, ValueTree};
use proptest::test_runner::TestRunner;
use quorate_engine::{Access, Cursor, Database, DatabaseParams, Handle, Isolation, Transaction};
use quorate_kit::random::{Random, spread};
use quorate_kit::values;
use quorate_schema::{Dictionary, Value};

/// All that can be part of a key, but references.
const TYPES: [&str; 16] = [
    "boolean",
    "signed<1>",
    "signed<4>",
    "signed<8>",
    "unsigned<2>",
    "unsigned<8>",
    "float",
    "double",
    "char<9>",
    "string",
    "binary<9>",
    "binary",
    "date",
    "time",
    "datetime",
    "Colour",
];

fn open(ddl: &str) -> Database {
    Database::open("x", Dictionary::parse(ddl).unwrap(), DatabaseParams::default()).unwrap()
}

#[test]
fn every_type_is_kept_found_and_in_order() {
    let indexes =
        |at: usize| format!("tree<f{at}> up{at}; tree<f{at} desc> down{at}; hash<f{at}> h{at};");
    let field = |(at, ty): (usize, &&str)| format!("nullable {ty} f{at}; {}", indexes(at));
    let fields: String = TYPES.iter().enumerate().map(field).collect();
    let db = open(&format!(
        "declare database types;
        enum Colour {{ Red = -5, Green = 3, Blue = 100 }};
        struct Pair {{ string a; nullable double b; }};
        class Any {{ {fields} blob data; vector<string> list; vector<Pair> pairs; }};"
    ));
    let (dictionary, mut runner) = (db.dictionary(), TestRunner::deterministic());
    let class = &dictionary.classes()[0];
    let row = values::record(dictionary, class);
    let rows: Vec<Vec<Value>> =
        (0..300).map(|_| row.new_tree(&mut runner).unwrap().current()).collect();
    let names: Vec<&str> = class.fields.iter().map(|field| field.name.as_str()).collect();
    for rows in rows.chunks(50) {
        db.transact(Isolation::Snapshot, |tx| tx.insert_many("Any", &names, rows)).unwrap();
    }
    db.check().unwrap();

    let mut connection = db.connect().unwrap();
    let tx = connection.begin(Access::ReadOnly, Isolation::Snapshot).unwrap();
    let mut all: Vec<Handle> = Vec::new();
    for ((handle, record), row) in tx.scan("Any").unwrap().zip(&rows) {
        assert!(values::same(&record.view().values(), row), "{record:?} instead of {row:?}");
        all.push(handle);
    }
    for (at, ty) in TYPES.iter().enumerate() {
        let mut sorted: Vec<_> = rows.iter().map(|row| &row[at]).zip(all.iter().copied()).collect();
        // Sorting is stable: equal keys stay in order of their places.
        sorted.sort_by(|(a, _), (b, _)| a.key_order(b));
        assert_eq!(walk(&tx, &format!("up{at}")), handles(&sorted), "{ty}");
        for (value, _) in &sorted {
            let first = sorted.iter().find(|(other, _)| other.key_order(value).is_eq()).unwrap();
            let found = tx.find_record("Any", &format!("h{at}"), &[(*value).clone()]).unwrap();
            assert_eq!(found.unwrap().0, first.1, "{ty} {value:?}");
        }
        sorted.sort_by_key(|(_, handle)| handle.id);
        sorted.sort_by(|(a, _), (b, _)| b.key_order(a));
        assert_eq!(walk(&tx, &format!("down{at}")), handles(&sorted), "{ty} desc");
    }
}

fn handles(sorted: &[(&Value, Handle)]) -> Vec<Handle> {
    sorted.iter().map(|(_, handle)| *handle).collect()
}

fn walk(tx: &Transaction<'_>, index: &str) -> Vec<Handle> {
    tx.cursor("Any", index).unwrap().rows().map(|(handle, _)| handle).collect()
}

/// A cursor, all that it can meet, and where it is: 0 before the first, behind the last at the end.
struct Walker<'t> {
    cursor: Cursor<'t>,
    expected: Vec<Handle>,
    at: usize,
    /// How often it came to the end.
    ends: u32,
}

impl Walker<'_> {
    fn step(&mut self, is_forward: bool) {
        let last = self.expected.len();
        self.at = if is_forward { last.min(self.at) + 1 } else { self.at.saturating_sub(1) };
        self.ends += u32::from(self.at > last);
        let found = if is_forward { self.cursor.next() } else { self.cursor.prev() };
        let expected = self.at.checked_sub(1).and_then(|at| self.expected.get(at)).copied();
        assert_eq!(found.map(|(handle, _)| handle), expected, "at {} of {last}", self.at);
        assert_eq!(self.cursor.current().map(|(handle, _)| handle), expected);
    }
}

const MOVING: &str = "
declare database moving;
class Item {
    string text;
    signed<1> group;
    tree<group desc, text> by_group;
    tree<text> by_text;
    hash<group> in_group;
};
";

fn text(random: &mut Random) -> Value {
    let beginning = ["", "https://example.org/a/long/common/beginning/", &"x".repeat(200)];
    Value::Text(format!("{}{}", beginning[random.index(3)], random.index(5000)))
}

fn values(random: &mut Random) -> [(&'static str, Value); 2] {
    [("text", text(random)), ("group", Value::Signed(random.index(5) as i64))]
}

/// One commit: some records go, some come, some get other keys.
fn change(db: &Database, all: &mut Vec<Handle>, random: &mut Random) {
    let mut connection = db.connect().unwrap();
    let tx = connection.begin(Access::ReadWrite, Isolation::Snapshot).unwrap();
    for _ in 0..10 {
        tx.delete(all.swap_remove(random.index(all.len()))).unwrap();
        tx.update_fields(all[random.index(all.len())], &values(random)).unwrap();
    }
    let new: Vec<Handle> =
        (0..10).map(|_| tx.insert_values("Item", &values(random)).unwrap()).collect();
    let committed = tx.commit().unwrap();
    all.extend(new.into_iter().map(|handle| committed.resolve(handle).unwrap()));
}

/// Cursors over everything, ranges and prefixes, with their expected records from sorting.
fn walkers<'t>(tx: &'t Transaction<'_>) -> Vec<Walker<'t>> {
    let key = |value: i64| [Value::Signed(value)];
    let cursor = |index| tx.cursor("Item", index).unwrap();
    let is_url = |text: &Value| matches!(text, Value::Text(text) if text.starts_with("https"));
    let sorted = |is_by_group: bool, is_inside: &dyn Fn(i64, &Value) -> bool| {
        let rows = tx.scan("Item").unwrap().map(|(handle, record)| {
            let Value::Signed(group) = record.value("group").unwrap() else { panic!("no number") };
            (group, record.value("text").unwrap(), handle)
        });
        let mut rows: Vec<_> = rows.filter(|(group, text, _)| is_inside(*group, text)).collect();
        rows.sort_by(|(a_group, a, _), (b_group, b, _)| {
            let by_group = if is_by_group { b_group.cmp(a_group) } else { a_group.cmp(a_group) };
            by_group.then(a.key_order(b))
        });
        rows.into_iter().map(|(.., handle)| handle).collect::<Vec<_>>()
    };
    let in_group = tx.scan("Item").unwrap();
    let in_group = in_group.filter(|(_, record)| record.value("group").unwrap() == key(3)[0]);
    let range = (Included(&key(3)[..]), Excluded(&key(1)[..]));
    let cursors = [
        (cursor("by_text"), sorted(false, &|_, _| true)),
        (cursor("by_group"), sorted(true, &|_, _| true)),
        (cursor("by_group").prefix(&key(2)).unwrap(), sorted(true, &|group, _| group == 2)),
        (
            cursor("by_group").range(range.0, range.1).unwrap(),
            sorted(true, &|group, _| (2..=3).contains(&group)),
        ),
        (
            cursor("by_group").range(Excluded(&key(1)), Unbounded).unwrap(),
            sorted(true, &|group, _| group < 1),
        ),
        (
            cursor("by_text").text_prefix(&[], "https").unwrap(),
            sorted(false, &|_, text| is_url(text)),
        ),
        (cursor("in_group").prefix(&key(3)).unwrap(), in_group.map(|(handle, _)| handle).collect()),
        (cursor("in_group").prefix(&key(9)).unwrap(), Vec::new()),
    ];
    cursors
        .into_iter()
        .map(|(cursor, expected)| Walker { cursor, expected, at: 0, ends: 0 })
        .collect()
}

#[test]
fn cursors_stay_right_in_both_directions_while_others_commit() {
    let (db, mut random) = (open(MOVING), Random::xorshift(spread(1)));
    let mut connection = db.connect().unwrap();
    let tx = connection.begin(Access::ReadWrite, Isolation::Snapshot).unwrap();
    let new: Vec<Handle> =
        (0..3000).map(|_| tx.insert_values("Item", &values(&mut random)).unwrap()).collect();
    let committed = tx.commit().unwrap();
    let mut all: Vec<Handle> =
        new.into_iter().map(|handle| committed.resolve(handle).unwrap()).collect();
    for isolation in [Isolation::Snapshot, Isolation::Serializable] {
        let tx = connection.begin(Access::ReadWrite, isolation).unwrap();
        let mut walkers = walkers(&tx);
        for round in 0..120 {
            change(&db, &mut all, &mut random);
            for walker in &mut walkers {
                // Mostly forward at first, mostly back later, so that both ends are met.
                let forward = if round < 60 { 9 } else { 1 };
                (0..100).for_each(|_| walker.step(random.index(10) < forward));
            }
        }
        assert!(walkers.iter().all(|walker| walker.ends > 0 && walker.at < 100));
    }
    db.check().unwrap();
}
