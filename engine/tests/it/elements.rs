//! Indexes with derived keys: refusals, cursors under writes, savepoints and long vectors.
//! `any_schema` and `any_change` hold such indexes against their models too.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;
use std::sync::Arc;

use quorate_engine::{
    Access, CommitError, Database, DatabaseParams, Error, EvolveError, Handle, Isolation, Record,
    Transaction, effort_us,
};
use quorate_kit::Random;
use quorate_schema::{Dictionary, Value, ValueError};

use crate::support::captured;

fn ddl(indexes: &str) -> String {
    format!(
        "declare database d; class A {{ vector<unsigned<4>> tags; string name; double x; double y;
         unsigned<4> addr; unsigned<1> bits; signed<8> count; autoid id; {indexes} }};"
    )
}

fn open(indexes: &str) -> Database {
    Database::open("d", Dictionary::parse(&ddl(indexes)).unwrap(), DatabaseParams::default())
        .unwrap()
}

fn tags(all: impl IntoIterator<Item = u64>) -> [(&'static str, Value); 1] {
    [("tags", Value::List(all.into_iter().map(Value::Unsigned).collect()))]
}

fn tags_of(record: &Record<'_>) -> BTreeSet<u64> {
    let Ok(Value::List(all)) = record.value("tags") else { panic!("no list") };
    all.iter()
        .map(|tag| if let Value::Unsigned(tag) = tag { *tag } else { panic!("{tag:?}") })
        .collect()
}

fn write<R>(db: &Database, body: impl FnMut(&Transaction<'_>) -> Result<R, Error>) -> R {
    db.transact(Isolation::Serializable, body).unwrap()
}

fn first(tx: &Transaction<'_>) -> Handle {
    tx.scan("A").unwrap().next().unwrap().0
}

/// The entries of an index on the tags, by a plain scan.
fn scanned(tx: &Transaction<'_>) -> BTreeSet<(u64, Handle)> {
    let records = tx.scan("A").unwrap();
    records
        .flat_map(|(handle, it)| tags_of(&it).into_iter().map(move |tag| (tag, handle)))
        .collect()
}

fn some_tags(random: &mut Random) -> [(&'static str, Value); 1] {
    tags((0..random.below(5)).map(|_| random.below(24)))
}

/// An index, and fields of which it refuses the first.
fn refusals() -> [(&'static str, Vec<(&'static str, Value)>); 4] {
    let [many] = tags(0..4096);
    [
        ("hash<tags> i;", tags(0..4097).into()),
        ("tree<name, tags> i;", vec![("name", "n".repeat(4097).into()), many]),
        ("spatial<x, y> i;", vec![("y", f64::NAN.into())]),
        ("prefix<addr, bits> i;", vec![("bits", 33_u8.into())]),
    ]
}

fn names(error: &ValueError, field: &str) -> bool {
    matches!(error, ValueError::NotIndexable { place, .. } if *place == format!("A.{field}"))
}

#[test]
fn every_write_refuses_what_an_index_cannot_take() {
    for (index, bad) in refusals() {
        let db = open(index);
        write(&db, |tx| tx.insert_values("A", &tags([1])));
        write(&db, |tx| {
            let (fields, row): (Vec<_>, Vec<_>) = bad.iter().cloned().unzip();
            let old = tx.record(first(tx))?.unwrap();
            let good: Vec<_> = fields.iter().map(|field| old.value(field).unwrap()).collect();
            for refused in [
                tx.insert_values("A", &bad).err(),
                tx.insert_many("A", &fields, [&good, &row, &good]).err(),
                tx.update_fields(first(tx), &bad).err(),
                tx.update_together(&[(first(tx), &bad)]).err(),
                tx.insert_with_autoid("A", 1 << 40, &bad).err(),
            ] {
                assert!(
                    matches!(&refused, Some(Error::Value(it)) if names(it, bad[0].0)),
                    "{refused:?}"
                );
            }
            assert_eq!(tx.writes(), 1, "only the row before the refused one");
            Ok(())
        });
        db.check().unwrap();
    }
}

#[test]
fn a_record_refuses_a_new_index_until_it_is_mended() {
    for (index, bad) in refusals() {
        let (db, to) = (open(""), Arc::new(Dictionary::parse(&ddl(index)).unwrap()));
        let applier = db.applier();
        write(&db, |tx| tx.insert_values("A", &tags([1, 2])));
        applier.prepare_schema_change(&to, &|| false).unwrap();
        write(&db, |tx| tx.update_fields(first(tx), &bad));
        let (next, before) = (applier.applied().next(), db.state_hash());
        let refused = applier.switch_schema(next, &to).unwrap_err();
        assert!(matches!(&refused, EvolveError::Record { error, .. } if names(error, bad[0].0)));
        assert_eq!(
            open(index).applier().evolve(&applier.image_stream(), next).err(),
            Some(refused)
        );
        assert_eq!(db.state_hash(), before);
        applier.prepare_schema_change(&to, &|| false).unwrap();
        write(&db, |tx| tx.delete(first(tx)).and_then(|()| tx.insert_values("A", &tags([3, 4]))));
        applier.switch_schema(applier.applied().next(), &to).unwrap();
        applier.publish();
        db.check().unwrap();
    }
}

#[test]
fn a_write_set_with_such_a_record_is_refused() {
    for (index, bad) in refusals() {
        let (source, capture) = captured::open(&ddl(""), DatabaseParams::default());
        capture.apply_to(&source);
        write(&source, |tx| tx.insert_values("A", &bad));
        let refused = open(index).applier().decode(&capture.take().unwrap().write_set).unwrap_err();
        assert_eq!(refused.what, "a record that cannot be indexed");
    }
}

#[test]
fn a_hash_of_the_same_field_does_not_stand_in_for_a_nocase_tree() {
    write(&open("unique hash<name> exact; unique tree<name nocase> folded;"), |tx| {
        let twice = tx.insert_many("A", &["name"], [["a".into()], ["A".into()]]);
        assert!(matches!(twice, Err(Error::UniqueViolation { .. })), "{twice:?}");
        Ok(())
    });
}

#[test]
fn a_search_for_an_element_conflicts_only_with_writes_of_it() {
    for index in ["tree", "hash", "unique tree", "unique hash"] {
        let db = open(&format!("{index}<tags> i;"));
        write(&db, |tx| tx.insert_values("A", &tags([1, 9])));
        for (gained, expected) in [(4, None), (5, Some(CommitError::Conflict))] {
            let mut con = db.connect().unwrap();
            let tx = con.begin(Access::ReadWrite, Isolation::Serializable).unwrap();
            assert!(tx.find_record("A", "i", &[5_u32.into()]).unwrap().is_none());
            tx.insert_values("A", &[]).unwrap();
            write(&db, |tx| tx.update_fields(first(tx), &tags([1, gained, 9])));
            assert_eq!(tx.commit().err(), expected, "{index}");
        }
    }
}

fn some_write(tx: &Transaction<'_>, random: &mut Random) -> Result<(), Error> {
    let all: Vec<_> = tx.scan("A")?.map(|(handle, it)| (handle, tags(tags_of(&it)))).collect();
    if all.len() < 3 {
        return tx.insert_values("A", &some_tags(random)).map(drop);
    }
    let (a, b) = (random.pick(&all), random.pick(&all));
    match random.below(8) {
        0 => tx.insert_values("A", &some_tags(random)).map(drop),
        1 => tx.delete(a.0),
        2 => tx.add(a.0, "count", 1),
        3 => tx.autoid(a.0).map(drop),
        4 => tx.update_fields(a.0, &[("name", "long enough to be kept".repeat(200).into())]),
        5 => tx.update_together(&[(a.0, &b.1), (b.0, *random.pick(&[&a.1, &b.1]))]),
        _ => tx.update_fields(a.0, &some_tags(random)),
    }
}

#[test]
fn indexes_follow_all_writes_and_rollbacks() {
    for (seed, index) in (1..).zip(["tree", "hash", "unique tree", "unique hash"]) {
        let db = open(&format!("{index}<tags> i; unique tree<id, tags> j; clustered tree<id> k;"));
        let random = &mut Random::xorshift53(seed);
        for _ in 0..30 {
            write(&db, |tx| {
                let mut mark = (tx.savepoint(), scanned(tx));
                for _ in 0..12 {
                    let done = some_write(tx, random);
                    assert!(
                        matches!(done, Ok(()) | Err(Error::UniqueViolation { .. })),
                        "{done:?}"
                    );
                    if random.one_in(3) {
                        mark = (tx.savepoint(), scanned(tx));
                    } else if random.one_in(4) {
                        tx.rollback_to(&mark.0)?;
                        assert_eq!(scanned(tx), mark.1);
                    }
                }
                let mut found = Vec::new();
                for tag in 0..24_u64 {
                    found.extend(
                        tx.cursor("A", "i")?
                            .prefix(&[tag.into()])?
                            .rows()
                            .map(|(handle, _)| (tag, handle)),
                    );
                }
                assert_eq!(found, Vec::from_iter(scanned(tx)), "{index}");
                assert_eq!(tx.cursor("A", "j")?.rows().count(), found.len());
                Ok(())
            });
            db.check().unwrap();
        }
    }
}

/// Walks in both directions while it writes, and compares each step with a scan.
fn walk_and_write(tx: &Transaction<'_>, random: &mut Random) -> Result<(), Error> {
    let snapshot = scanned(tx);
    (0..random.below(2) * 4).try_for_each(|_| some_write(tx, random))?;
    let (mut cursor, mut here, mut is_forward) =
        (tx.cursor("A", "i")?, None::<(u64, Handle)>, true);
    // For each record of this pass, all entries at the time of its first return.
    let mut met = BTreeMap::new();
    loop {
        let now = scanned(tx);
        if let Some((_, record)) = here.filter(|_| random.one_in(10)) {
            (is_forward, met) = (!is_forward, BTreeMap::from([(record, now.clone())]));
        }
        let mut due = now.iter().copied().filter(|entry| {
            snapshot.contains(entry) || met.get(&entry.1).is_none_or(|then| then.contains(entry))
        });
        let (found, expected) = match is_forward {
            true => (cursor.next(), due.find(|entry| Some(*entry) > here)),
            false => (cursor.prev(), due.rfind(|entry| Some(*entry) < here)),
        };
        assert_eq!(found.map(|it| it.0), expected.map(|it| it.1), "after {here:?}");
        let Some((_, record)) = expected else { return Ok(()) };
        here = expected;
        met.entry(record).or_insert(now);
        match random.below(6) {
            0 => tx.update_fields(record, &some_tags(random))?,
            1 => some_write(tx, random)?,
            2 => cursor = tx.cursor("A", "i")?.at(&cursor.position()),
            _ => {}
        }
    }
}

#[test]
fn a_cursor_skips_only_the_elements_that_a_record_gained_after_its_return() {
    let (db, random) = (open("tree<tags> i;"), &mut Random::xorshift53(1));
    for isolation in [Isolation::Snapshot, Isolation::Serializable].repeat(100) {
        db.transact(isolation, |tx| walk_and_write(tx, random)).unwrap();
    }
}

#[test]
fn a_long_vector_costs_its_elements_once_and_an_update_only_the_changed_ones() {
    let ddl = ddl("unique hash<tags> i; tree<tags> j;");
    let (db, capture) = captured::open(&ddl, DatabaseParams::default());
    capture.apply_to(&db);
    let rows = (0..8).map(|row| tags(row << 20..(row << 20) + 4096).map(|field| field.1));
    write(&db, |tx| tx.insert_many("A", &["tags"], rows.clone()));
    assert!(effort_us(&capture.take().unwrap().write_set) > 8 * 4096);
    assert_eq!(db.statistics().classes[0].indexes[0].entries, 8 * 4096);
    let keys_written = |new: Range<u64>| {
        write(&db, |tx| tx.update_fields(first(tx), &tags(new.clone().rev())));
        db.applier().decode(&capture.take().unwrap().write_set).unwrap().footprint().ordered.len()
    };
    assert_eq!([0..4096, 1..4097].map(keys_written), [0, 2]);
    let mut image = db.applier().image_stream().without_history();
    assert!(std::iter::from_fn(|| image.next_piece(1000, usize::MAX)).count() >= 8);
}

#[test]
fn keys_count_towards_the_size_of_a_commit() {
    let (db, [(_, many)]) = (open("tree<name, tags> i;"), tags(0..200));
    let rows = vec![["n".repeat(70_000).into(), many]; 10];
    let refused =
        db.transact(Isolation::Snapshot, |tx| tx.insert_many("A", &["name", "tags"], &rows));
    assert!(matches!(refused, Err(Error::Commit(CommitError::TooLarge { .. }))), "{refused:?}");
}

#[test]
fn entries_fill_a_segment_and_one_commit_empties_it() {
    let params = DatabaseParams::default().with_segment_size_bytes(2 << 20);
    let db =
        Database::open("d", Dictionary::parse(&ddl("tree<tags> i;")).unwrap(), params).unwrap();
    let insert =
        |_| db.transact(Isolation::Snapshot, |tx| tx.insert_values("A", &tags(0..4096))).err();
    let refused = (0..8).find_map(insert);
    assert!(matches!(refused, Some(Error::Commit(CommitError::SegmentFull { .. }))), "{refused:?}");
    write(&db, |tx| tx.scan("A")?.try_for_each(|(handle, _)| tx.delete(handle)));
    assert_eq!(db.statistics().used_bytes, 0);
}
