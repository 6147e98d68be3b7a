//! Files written by earlier releases are read for ever: a database in a folder, a full backup and
//! an increment behind it, each with the content that it had.
//!
//! `fixtures/` has a folder for each release that changed a format. They are text, so that the
//! history of the repository shows each change: a line for each file with its length, and then its
//! bytes in hexadecimal by rows of 32, without rows of zeros. A release that changes a format adds
//! a folder: `QUORATE_FIXTURES=0.2 cargo test -p quorate-durable fixtures`. Existing folders
//! must not be rewritten, nor may `live` or the schema be changed.

use std::collections::BTreeMap;
use std::fmt::Write as _;
use std::fs;
use std::path::{Path, PathBuf};

use quorate_durable::doctor::{Verdict, examine, examine_with_key};
use quorate_durable::{Backup, Durability, backup, backup_since, open, stored_schema};
use quorate_engine::{Access, Database, DatabaseParams, Handle, Index, Isolation, Transaction};
use quorate_log::Key;
use quorate_schema::{Dictionary, Value};

const DDL: &str = "declare database fixture;
enum Colour { Red, Green = 7, None = -1 };
struct Place { double lat; nullable float height; string name; };
class Owner { string name; autoid number; unique hash<name> by_name; };
class Thing {
    boolean flag; signed<1> s1; signed<2> s2; signed<4> s4; signed<8> s8;
    unsigned<1> u1; unsigned<2> u2; unsigned<4> u4; unsigned<8> u8;
    float f; double d; char<8> short; string text; nullable binary<4> raw; blob bytes;
    date day; time clock; datetime moment; Colour colour; nullable Place place;
    ref<Owner> owner; vector<Place> places; unsigned<2> three[3]; signed<8> sum;
    unique tree<u4> by_u4; tree<colour, text desc> by_colour; hash<short> by_short;
};
local class Note { string text; list; };";

/// How many transactions there are, and how many before the full backup.
const ALL: u64 = 40;
const BEFORE_BACKUP: u64 = 25;

fn dictionary() -> Dictionary {
    Dictionary::parse(DDL).unwrap()
}

fn place(number: u64) -> Value {
    let height =
        if number.is_multiple_of(3) { Value::Null } else { Value::Float(number as f32 / 4.0) };
    Value::Struct(vec![Value::Double(-0.5 * number as f64), height, format!("p{number}").into()])
}

fn thing(number: u64, owner: Handle) -> Vec<(&'static str, Value)> {
    let (n, negative) = (number, -(number as i64));
    let raw = if n % 2 == 0 { Value::Null } else { Value::Bytes(vec![n as u8; 3]) };
    vec![
        ("flag", Value::Boolean(n % 2 == 1)),
        ("s1", Value::Signed(negative)),
        ("s2", Value::Signed(negative * 300)),
        ("s4", Value::Signed(negative * 70_000)),
        ("s8", Value::Signed(i64::MIN + n as i64)),
        ("u1", Value::Unsigned(n)),
        ("u2", Value::Unsigned(n * 300)),
        ("u4", Value::Unsigned(n * 70_000)),
        ("u8", Value::Unsigned(u64::MAX - n)),
        ("f", Value::Float(n as f32 * 0.1)),
        ("d", Value::Double(f64::MAX / (n + 1) as f64)),
        ("short", format!("s{}", n % 5).into()),
        ("text", "\u{e4}".repeat(n as usize).into()),
        ("raw", raw),
        ("bytes", Value::Bytes((0..n as u8).collect())),
        ("day", Value::Date(20_000 + n as i32)),
        ("clock", Value::Time(n * 1_000_000_007)),
        ("moment", Value::DateTime(negative * 1_000_000_007)),
        ("colour", Value::Enum([0, 7, -1][n as usize % 3])),
        ("place", if n % 4 == 0 { Value::Null } else { place(n) }),
        ("owner", Value::Ref(owner.reference())),
        ("places", Value::List((0..n % 3).map(place).collect())),
        ("three", Value::List([n, n + 1, n + 2].map(Value::Unsigned).to_vec())),
        ("sum", Value::Signed(0)),
    ]
}

/// Runs transaction `number`, counted from 1. The transactions cover every kind of change.
fn live(db: &Database, number: u64) {
    let body = |tx: &Transaction<'_>| {
        let name = format!("owner {}", number % 4);
        let found = tx.find_record("Owner", "by_name", &[name.clone().into()])?;
        let owner = match found.map(|(handle, _)| handle) {
            Some(owner) => owner,
            None => tx.insert_values("Owner", &[("name", name.into())])?,
        };
        tx.insert_values("Thing", &thing(number, owner))?;
        let earlier =
            |back: u64| tx.find_record("Thing", "by_u4", &[Value::Unsigned(back * 70_000)]);
        if let Some((handle, _)) = earlier(number.saturating_sub(3))? {
            tx.add(handle, "sum", number as i64)?;
        }
        if let Some((handle, _)) = earlier(number / 2)? {
            tx.update_fields(handle, &[("text", format!("changed at {number}").into())])?;
        }
        if number.is_multiple_of(7)
            && let Some((handle, _)) = earlier(number - 5)?
        {
            tx.delete(handle)?;
        }
        Ok(())
    };
    db.transact(Isolation::Serializable, body).unwrap();
}

/// All values of all records, by class.
fn content(db: &Database) -> BTreeMap<String, Vec<Vec<Value>>> {
    db.check().unwrap();
    let mut con = db.connect().unwrap();
    let tx = con.begin(Access::ReadOnly, Isolation::Snapshot).unwrap();
    let records = |class: &quorate_schema::ClassDef| {
        let values = |record: quorate_engine::Record<'_>| {
            class.fields.iter().map(|field| record.value(&field.name).unwrap()).collect()
        };
        tx.scan(&class.name).unwrap().map(|(_, record)| values(record)).collect()
    };
    let classes = db.dictionary().classes().iter();
    classes.map(|class| (class.name.clone(), records(class))).collect()
}

/// The expected content after this many transactions.
fn expected(transactions: u64) -> BTreeMap<String, Vec<Vec<Value>>> {
    let db = Database::open("expected", dictionary(), DatabaseParams::default()).unwrap();
    (1..=transactions).for_each(|number| live(&db, number));
    content(&db)
}

fn to_text(files: &BTreeMap<String, Vec<u8>>) -> String {
    let mut text = String::new();
    for (name, bytes) in files {
        writeln!(text, "{name} {}", bytes.len()).unwrap();
        for (row, bytes) in
            bytes.chunks(32).enumerate().filter(|(_, row)| **row != [0; 32][..row.len()])
        {
            write!(text, "  {:x} ", row * 32).unwrap();
            bytes.iter().for_each(|byte| write!(text, "{byte:02x}").unwrap());
            text.push('\n');
        }
    }
    text
}

fn from_text(text: &str) -> BTreeMap<String, Vec<u8>> {
    let mut files: BTreeMap<String, Vec<u8>> = BTreeMap::new();
    let mut name = "";
    for line in text.lines() {
        let (first, second) = line.trim().split_once(' ').unwrap();
        if !line.starts_with(' ') {
            name = first;
            files.insert(name.into(), vec![0; second.parse().unwrap()]);
            continue;
        }
        let start = usize::from_str_radix(first, 16).unwrap();
        let file = files.get_mut(name).unwrap();
        for (at, byte) in second.as_bytes().chunks(2).enumerate() {
            let byte = std::str::from_utf8(byte).unwrap();
            file[start + at] = u8::from_str_radix(byte, 16).unwrap();
        }
    }
    files
}

fn fixtures() -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/fixtures")
}

const PARTS: [&str; 3] = ["log", "checkpoint-0", "checkpoint-1"];

fn durability(folder: &Path) -> Durability {
    Durability::sync(folder).checkpoint_bytes(15_000)
}

fn files_in(folder: &Path) -> BTreeMap<String, Vec<u8>> {
    let mut files = BTreeMap::new();
    for part in PARTS {
        for file in fs::read_dir(folder.join(part)).unwrap() {
            let path = file.unwrap().path();
            let name = path.file_name().unwrap().to_str().unwrap();
            files.insert(format!("{part}/{name}"), fs::read(&path).unwrap());
        }
    }
    files
}

fn folder_of(files: &BTreeMap<String, Vec<u8>>) -> tempfile::TempDir {
    let folder = tempfile::tempdir().unwrap();
    for (name, bytes) in files.iter().filter(|(name, _)| name.contains('/')) {
        let path = folder.path().join(name);
        fs::create_dir_all(path.parent().unwrap()).unwrap();
        fs::write(path, bytes).unwrap();
    }
    folder
}

/// Not a test by itself: writes a new folder if it is told to.
#[test]
fn writer_of_fixtures() {
    let Ok(release) = std::env::var("QUORATE_FIXTURES") else { return };
    let folder = tempfile::tempdir().unwrap();
    let durability = durability(folder.path());
    let opened = open("fixture", dictionary(), DatabaseParams::default(), &durability);
    let (db, log_writer) = opened.unwrap();
    let mut files = BTreeMap::new();
    (1..=BEFORE_BACKUP).for_each(|number| live(&db, number));
    let mut bytes = Vec::new();
    backup(&db, Some(&log_writer), &mut bytes).unwrap();
    files.insert("full".to_owned(), bytes);
    (BEFORE_BACKUP + 1..=ALL).for_each(|number| live(&db, number));
    let mut bytes = Vec::new();
    backup_since(&db, &log_writer, Index(BEFORE_BACKUP), &mut bytes).unwrap();
    files.insert("increment".to_owned(), bytes);
    drop((db, log_writer));
    files.extend(files_in(folder.path()));
    assert!(files.contains_key("checkpoint-0/state") && files.contains_key("log/state"));
    let target = fixtures().join(release);
    fs::create_dir(&target).expect("a release writes its fixtures once");
    fs::write(target.join("files.txt"), to_text(&files)).unwrap();
}

#[test]
fn files_of_earlier_releases_are_read() {
    let mut releases = 0;
    for release in fs::read_dir(fixtures()).unwrap() {
        let release = release.unwrap().path();
        let files = from_text(&fs::read_to_string(release.join("files.txt")).unwrap());
        let read = |name: &str| Backup::read(&files[name][..]).unwrap();
        for index in BEFORE_BACKUP..=ALL {
            let db = Database::open("f", dictionary(), DatabaseParams::default()).unwrap();
            let chain = read("full").then(read("increment")).unwrap();
            chain.up_to(Index(index)).load(&db.applier()).unwrap();
            assert!(content(&db) == expected(index), "{release:?}: the backup at {index}");
        }
        let folder = folder_of(&files);
        assert_eq!(examine(folder.path()).unwrap().verdict, Verdict::Whole(Index(ALL)));
        for transactions in ALL..ALL + 3 {
            let durability = durability(folder.path());
            let opened = open("f", dictionary(), DatabaseParams::default(), &durability);
            let (db, _log_writer) = opened.unwrap();
            assert!(content(&db) == expected(transactions), "{release:?} after {transactions}");
            live(&db, transactions + 1);
        }
        releases += 1;
    }
    assert!(releases > 0, "there are no fixtures");
}

#[test]
fn an_encrypted_folder_is_read() {
    let stored = fixtures().with_file_name("encrypted.txt");
    let key = Key::parse(b"the fixture's passphrase").unwrap();
    let open = |folder: &Path| {
        let durability = Durability::sync(folder).checkpoint_bytes(1_000).with_key(key.clone());
        open("f", dictionary(), DatabaseParams::default(), &durability).unwrap()
    };
    if std::env::var_os("QUORATE_FIXTURES").is_some() && !stored.exists() {
        let folder = tempfile::tempdir().unwrap();
        (1..=4).for_each(|number| live(&open(folder.path()).0, number));
        fs::write(&stored, to_text(&files_in(folder.path()))).unwrap();
    }
    let folder = folder_of(&from_text(&fs::read_to_string(stored).unwrap()));
    assert_eq!(examine_with_key(folder.path(), &key).unwrap().verdict, Verdict::Whole(Index(4)));
    assert!(stored_schema(folder.path(), Some(&key)).unwrap().unwrap().contains("by_colour"));
    assert!(content(&open(folder.path()).0) == expected(4));
}
