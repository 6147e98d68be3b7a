//! Emptying a class in one operation: its results, events and memory, and its older form.

mod conflicts;

use std::ops::Range;
use std::sync::Arc;

use quorate_engine::{
    Access, CommitError, Database, DatabaseParams, Error, Interest, Isolation, Submission, Tapped,
    Transaction, WriteSet, effort_us,
};
use quorate_kit::doubles::Capture;
use quorate_kit::in_measured_process;
use quorate_schema::bytes::Writer;
use quorate_schema::{Dictionary, Value};

use crate::support::captured;

/// Enough records to be emptied in one operation.
const MANY: u64 = 1100;

const INDEXES: [&str; 3] = [
    "unique hash<k> by_k; tree<n> by_n;",
    "clustered tree<k> by_k; hash<n> by_n;",
    "unique tree<k> by_k; tree<tags> by_tag;",
];

fn ddl(indexes: &str) -> String {
    let body = format!("{{ uint8 k; int8 n; vector<uint8> tags; blob b; autoid id; {indexes} }}");
    format!(
        "declare database d; class A {body}; class B {body}; class C {body};
         local class L {body};"
    )
}

fn open(indexes: &str) -> Database {
    Database::open("d", Dictionary::parse(&ddl(indexes)).unwrap(), DatabaseParams::default())
        .unwrap()
}

fn write<R>(db: &Database, body: impl FnMut(&Transaction<'_>) -> Result<R, Error>) -> R {
    db.transact(Isolation::Serializable, body).unwrap()
}

/// Each 500th record is large enough to be hashed late.
fn insert(tx: &Transaction<'_>, class: &str, keys: Range<u64>) -> Result<(), Error> {
    let row = |k: u64| {
        let bytes = vec![7; if k.is_multiple_of(500) { 50_000 } else { 0 }];
        [k.into(), Value::List(vec![k.into(), (k + 1).into()]), Value::Bytes(bytes)]
    };
    tx.insert_many(class, &["k", "tags", "b"], keys.map(row)).map(drop)
}

fn delete_each(tx: &Transaction<'_>, class: &str, step: usize) -> Result<(), Error> {
    tx.scan(class)?.step_by(step).try_for_each(|(record, _)| tx.delete(record))
}

fn filled(indexes: &str, allows_emptyings: bool) -> (Database, Arc<Capture>) {
    let (db, path) = captured::open(&ddl(indexes), DatabaseParams::default());
    if allows_emptyings {
        path.allow_emptyings();
    }
    path.apply_to(&db);
    for (class, count) in [("A", 4), ("B", MANY), ("C", 4)] {
        write(&db, |tx| insert(tx, class, 0..count));
    }
    (db, path)
}

/// Empties B, among writes of every other kind.
fn mixed(tx: &Transaction<'_>) -> Result<(), Error> {
    for class in ["A", "B", "C"] {
        delete_each(tx, class, 2)?;
        tx.add(tx.scan(class)?.next().unwrap().0, "n", 1).or_else(|error| match error {
            Error::NotAddable { .. } => Ok(()),
            other => Err(other),
        })?;
    }
    delete_each(tx, "B", 1)?;
    insert(tx, "B", 0..3)
}

fn encoded(submission: &Submission) -> Vec<u8> {
    let mut to = Writer::new();
    submission.encode(&mut to);
    to.finish()
}

#[test]
fn newer_records_keep_their_handles_and_older_readers_their_view() {
    for (indexes, class) in INDEXES.into_iter().flat_map(|it| [(it, "A"), (it, "L")]) {
        let db = open(indexes);
        write(&db, |tx| insert(tx, class, 0..MANY));
        write(&db, |tx| delete_each(tx, class, 100));
        let (mut first, mut second) = (db.connect().unwrap(), db.connect().unwrap());
        let reader = first.begin(Access::ReadOnly, Isolation::Snapshot).unwrap();
        let tx = second.begin(Access::ReadWrite, Isolation::Snapshot).unwrap();
        delete_each(&tx, class, 1).unwrap();
        insert(&tx, class, 1..3).unwrap();
        write(&db, |tx| insert(tx, class, 2000..2020));
        let all = || {
            write(&db, |tx| {
                Ok(Vec::from_iter(tx.scan(class)?.map(|(handle, it)| (handle, it.view().values()))))
            })
        };
        let before = all();
        tx.commit().unwrap();
        db.check().unwrap();
        let (old, new): (Vec<_>, Vec<_>) = all().into_iter().partition(|it| before.contains(it));
        assert_eq!((old.len(), new.len()), (20, 2));
        assert!(new.iter().any(|it| it.1[4] == Value::Unsigned(MANY + 22)), "the autoids go on");

        let copy = open(indexes);
        copy.applier().install(&db.applier().image().bytes).unwrap();
        for db in [&db, &copy] {
            write(db, |tx| insert(tx, class, 3000..3000 + MANY));
            db.check().unwrap();
        }
        assert_eq!(db.state_hash(), copy.state_hash());
        assert_eq!(reader.scan(class).unwrap().count() as u64, MANY - 11);
        drop(reader);
        write(&db, |tx| delete_each(tx, class, 1));
        db.check().unwrap();
        assert_eq!(db.statistics().memory_bytes, 0, "{class} with {indexes}");
    }
}

#[test]
fn a_local_class_has_conflicts_in_both_orders() {
    for is_first in [true, false] {
        let db = open(INDEXES[0]);
        write(&db, |tx| insert(tx, "L", 0..MANY));
        let mut connections = [db.connect().unwrap(), db.connect().unwrap()];
        let [all, one] = connections
            .each_mut()
            .map(|it| it.begin(Access::ReadWrite, Isolation::Snapshot).unwrap());
        delete_each(&all, "L", 1).unwrap();
        one.update_fields(one.scan("L").unwrap().next().unwrap().0, &[("n", 1.into())]).unwrap();
        let (winner, loser) = if is_first { (all, one) } else { (one, all) };
        winner.commit().unwrap();
        assert_eq!(loser.commit().unwrap_err(), CommitError::Conflict);
    }
}

#[test]
fn subscribers_get_the_events_of_single_deletes_or_a_gap() {
    let events = [false, true].map(|allows_emptyings| {
        let (db, _) = filled(INDEXES[2], allows_emptyings);
        let mut all = db.subscribe(Interest::all_classes()).unwrap();
        write(&db, mixed);
        let events = std::iter::from_fn(|| all.try_next()).map(Result::unwrap);
        Vec::from_iter(
            events.map(|it| (it.position(), it.kind(), it.is_last(), it.record().view().values())),
        )
    });
    assert!(events[0].len() as u64 > MANY && events[0] == events[1]);

    let (db, _) = filled(INDEXES[0], true);
    let [mut other, mut small] =
        ["A", "B"].map(|it| db.subscribe(Interest::class(it).max_bytes(9999)).unwrap());
    write(&db, |tx| delete_each(tx, "B", 1));
    assert!(small.try_next().unwrap().is_err() && other.try_next().is_none());
}

#[test]
fn a_log_and_a_guest_with_chosen_classes_come_to_the_same_records() {
    let (db, path) = filled(INDEXES[2], true);
    let taps = ["A", "B"].map(|class| (class, db.applier().tap(usize::MAX, || {})));
    write(&db, mixed);
    let log = Vec::from_iter(path.take_all().into_iter().map(|it| it.write_set));
    let restarted = open(INDEXES[2]).applier();
    restarted.replay(&log).unwrap();
    assert_eq!(restarted.digest(&[]), db.applier().digest(&[]));

    for (class, mut tap) in taps {
        let guest = open(INDEXES[2]);
        let mut image = guest.applier().image_builder();
        tap.choose(&[class.to_owned()]);
        let (index, part) = loop {
            match tap.take() {
                Tapped::Piece(piece) => image.push(&piece).unwrap(),
                Tapped::Commit(index, part) => break (index, part),
                other => panic!("{other:?}"),
            }
        };
        assert_eq!(WriteSet::has_emptying(&part), class == "B");
        guest.applier().install_built(image).unwrap();
        guest.applier().apply_part(index, &part).unwrap();
        guest.applier().publish();
        guest.check().unwrap();
        assert_eq!(write(&guest, |tx| tx.count(class)), write(&db, |tx| tx.count(class)));
    }
}

#[test]
fn beside_an_older_node_a_guests_emptying_becomes_single_deletes() {
    for indexes in INDEXES {
        let [(node, single), (_, emptying)] = [false, true].map(|allows_emptyings| {
            let (db, path) = filled(indexes, allows_emptyings);
            path.stop_deciding();
            db.transact(Isolation::Serializable, mixed).unwrap_err();
            (db, path.take().unwrap())
        });
        assert!(WriteSet::has_emptying(&emptying.write_set));
        assert!(node.applier().try_out(&encoded(&emptying)).unwrap().write_set == single.write_set);
    }
}

#[test]
fn a_damaged_emptying_is_refused_without_a_trace() {
    let (db, path) = filled(INDEXES[0], true);
    path.stop_deciding();
    db.transact(Isolation::Serializable, |tx| delete_each(tx, "B", 1)).unwrap_err();
    let (good, applier) = (path.take().unwrap(), db.applier());
    assert!(encoded(&good).len() < 200 && effort_us(&good.write_set) > MANY / 10);
    let before = (applier.digest(&[]), db.statistics().memory_bytes);
    // From the snapshot on.
    for (at, bit) in (35..good.write_set.len()).flat_map(|at| [(at, 1), (at, 128)]) {
        let mut bytes = good.write_set.to_vec();
        bytes[at] ^= bit;
        applier.apply(applier.applied().next(), &bytes).unwrap_err();
        applier
            .try_out(&encoded(&Submission { write_set: bytes.into(), ..good.clone() }))
            .unwrap_err();
    }
    applier.try_out(&encoded(&good)).unwrap();
    applier.publish();
    db.check().unwrap();
    assert_eq!((applier.digest(&[]), db.statistics().memory_bytes), before);
}

#[test]
fn a_prepared_schema_change_does_not_bring_the_records_back() {
    let (db, _) = filled(INDEXES[0], true);
    let wider = ddl(INDEXES[0]).replace("autoid id;", "autoid id; nullable int4 more;");
    let (wider, applier) = (Arc::new(Dictionary::parse(&wider).unwrap()), db.applier());
    applier.prepare_schema_change(&wider, &|| false).unwrap();
    write(&db, mixed);
    applier.switch_schema(applier.applied().next(), &wider).unwrap();
    applier.publish();
    db.check().unwrap();
    assert_eq!(write(&db, |tx| tx.count("B")), 3);
}

#[cfg(target_os = "linux")]
mod slow {
    use quorate_kit::eventually;

    use super::*;
    use crate::small_machines::status;

    #[test]
    fn emptying_takes_little_memory_and_a_refill_uses_the_old() {
        in_measured_process(|| {
            let db = open("");
            let fill = || {
                (0..300).for_each(|at| write(&db, |tx| insert(tx, "A", at * 1000..(at + 1) * 1000)))
            };
            fill();
            let (full, mut connection) = (db.statistics(), db.connect().unwrap());
            let reader = connection.begin(Access::ReadOnly, Isolation::Snapshot).unwrap();
            let before = status("VmHWM:");
            write(&db, |tx| tx.attempt(|| delete_each(tx, "A", 1)));
            let more = status("VmHWM:").saturating_sub(before);
            assert!(more < 2 << 20, "{more} bytes");
            drop(reader);
            fill();
            let touched = db.statistics().touched_bytes;
            assert!(
                touched < full.touched_bytes / 10 * 11,
                "{touched} after {}",
                full.touched_bytes
            );
            let before = status("RssAnon:");
            write(&db, |tx| delete_each(tx, "A", 1));
            eventually("memory goes back", || status("RssAnon:") + full.memory_bytes / 2 < before);
        });
    }
}

#[test]
fn an_image_tells_whether_its_history_has_an_emptying() {
    let (db, _path) = filled(INDEXES[0], true);
    assert!(!db.applier().image_stream().has_emptying());
    write(&db, |tx| delete_each(tx, "B", 1));
    assert!(db.applier().image_stream().has_emptying());
    assert!(!db.applier().image_stream().without_history().has_emptying());
}
