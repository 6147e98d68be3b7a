//! Every way to look a key up finds the record that a scan finds, and notes the same reads.

use quorate_engine::{
    Access, CommitError, Database, DatabaseParams, Error, Handle, Isolation, Record, Transaction,
};
use quorate_kit::Random;
use quorate_schema::{Dictionary, Value, ValueError};

const INDEXES: [&str; 3] = ["by_tree", "by_hash", "by_many"];

fn open() -> Database {
    let text = "declare database d; class A { string s; signed<2> n; unsigned<4> v;
        unique tree<s, n desc> by_tree; unique hash<s, n> by_hash; tree<s, n> by_many; };";
    Database::open("d", Dictionary::parse(text).unwrap(), DatabaseParams::default()).unwrap()
}

/// Mostly short keys; some need an escape, and some are too long for the stack.
fn any_key(random: &mut Random, is_short: bool) -> (String, i16) {
    let letters = "ab".repeat(random.below(6) as usize);
    let text = match if is_short { 2 } else { random.below(6) } {
        0 => format!("{letters}\0"),
        1 => format!("{}{letters}", "c".repeat(80)),
        _ => letters,
    };
    (text, random.below(9) as i16 - 4)
}

fn values((text, number): &(String, i16)) -> [Value; 2] {
    [text.as_str().into(), (*number).into()]
}

fn scanned<'t>(tx: &'t Transaction<'_>, key: &(String, i16)) -> Option<(Handle, Record<'t>)> {
    tx.scan("A").unwrap().find(|(_, record)| record.view().values()[..2] == values(key))
}

/// Inserts a record with the key, or changes or deletes the one that has it.
fn write(tx: &Transaction<'_>, key: &(String, i16), choice: u64) {
    let [s, n] = values(key);
    match scanned(tx, key) {
        None => drop(tx.insert_values("A", &[("s", s), ("n", n)]).unwrap()),
        Some((handle, _)) if choice == 0 => tx.delete(handle).unwrap(),
        Some((handle, _)) => tx.update_fields(handle, &[("v", choice.into())]).unwrap(),
    }
}

#[test]
fn all_lookups_find_the_record_that_a_scan_finds() {
    let (db, mut random) = (open(), Random::xorshift53(27));
    let mut con = db.connect().unwrap();
    for round in 0..120 {
        let isolation = [Isolation::Snapshot, Isolation::Serializable][round % 2];
        let tx = con.begin(Access::ReadWrite, isolation).unwrap();
        for _ in 0..3 {
            let is_short = random.below(2) == 0;
            let keys: Vec<_> = (0..40).map(|_| any_key(&mut random, is_short)).collect();
            let owned: Vec<_> = keys.iter().map(values).collect();
            let expected: Vec<_> = keys.iter().map(|key| scanned(&tx, key)).collect();
            for index in INDEXES {
                let lookup = db.lookup("A", index).unwrap();
                assert_eq!(tx.look_up_many(&lookup, &owned).unwrap(), expected, "{index}");
                assert_eq!(tx.look_up_many_by(&lookup, &keys).unwrap(), expected, "{index}");
                for ((key, owned), expected) in keys.iter().zip(&owned).zip(&expected) {
                    assert_eq!(tx.look_up_by(&lookup, key).unwrap(), *expected, "{index}");
                    assert_eq!(tx.find_record("A", index, owned).unwrap(), *expected, "{index}");
                }
            }
            write(&tx, &keys[0], random.below(6));
        }
        tx.commit().unwrap();
    }
}

#[test]
fn a_serializable_lookup_conflicts_with_a_write_of_its_key() {
    for (index, is_many) in INDEXES.into_iter().flat_map(|index| [(index, false), (index, true)]) {
        let db = open();
        let (mut a, mut b) = (db.connect().unwrap(), db.connect().unwrap());
        let (lookup, key) = (db.lookup("A", index).unwrap(), ("k".to_owned(), 1));
        // The other transaction inserts the record, then changes it, then deletes it.
        for choice in [2, 1, 0] {
            let tx = a.begin(Access::ReadWrite, Isolation::Serializable).unwrap();
            match is_many {
                true => drop(tx.look_up_many_by(&lookup, &[&key]).unwrap()),
                false => drop(tx.look_up_by(&lookup, &key).unwrap()),
            }
            tx.insert_values("A", &[("s", "z".into())]).unwrap();
            let other = b.begin(Access::ReadWrite, Isolation::Snapshot).unwrap();
            write(&other, &key, choice);
            other.commit().unwrap();
            assert_eq!(tx.commit().map(drop), Err(CommitError::Conflict), "{index} {choice}");
        }
    }
}

#[test]
fn a_borrowed_key_that_does_not_fit_is_an_error() {
    let db = open();
    let (lookup, mut con) = (db.lookup("A", "by_hash").unwrap(), db.connect().unwrap());
    let tx = con.begin(Access::ReadOnly, Isolation::Snapshot).unwrap();
    let error = |found: Result<Option<_>, Error>| match found {
        Err(Error::Value(error)) => error,
        other => panic!("{other:?}"),
    };
    assert!(matches!(error(tx.look_up_by(&lookup, "a")), ValueError::WrongLength { got: 1, .. }));
    assert!(matches!(error(tx.look_up_by(&lookup, ("a", 1, 2))), ValueError::WrongLength { .. }));
    assert!(matches!(error(tx.look_up_by(&lookup, (1, 1))), ValueError::WrongType { .. }));
    assert!(matches!(error(tx.look_up_by(&lookup, ("a", 1 << 15))), ValueError::OutOfRange { .. }));
    let null = tx.look_up_by(&lookup, ("a", None::<i16>));
    assert!(matches!(error(null), ValueError::NotNullable { .. }));
    let many = tx.look_up_many_by(&lookup, &[("a", 1), ("a", 1 << 15)]);
    assert!(matches!(many, Err(Error::Value(ValueError::OutOfRange { .. }))));
}
