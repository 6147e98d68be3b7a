//! Indexes that end with the record's integer key: their order, and whom their readers meet.

use std::ops::Bound::{Excluded, Included};

use quorate_engine::{
    Access, CommitError, Cursor, Database, DatabaseParams, Handle, Isolation, Transaction,
};
use quorate_kit::Random;
use quorate_schema::{Dictionary, Value};

/// Longer than the keys that certification compares.
const WAITING: &str = "waiting for a worker";

fn open(key: &str, index: &str) -> Database {
    let ddl = format!(
        "declare database d; class Note {{ int4 n; }};
         class Job {{ {key} id; string state; nullable int8 rank; unique hash<id> key; {index}; }};"
    );
    Database::open("d", Dictionary::parse(&ddl).unwrap(), DatabaseParams::default()).unwrap()
}

/// Without an id, its autoid is pending.
fn put(tx: &Transaction<'_>, id: Option<u64>, state: &str, rank: u64) -> Handle {
    let values = [("state", state.into()), ("rank", rank.into()), ("id", id.unwrap_or(0).into())];
    let inserted = match (id, tx.dictionary().classes()[1].autoid) {
        (None, _) => tx.insert_values("Job", &values[..2]),
        (Some(id), Some(_)) => tx.insert_with_autoid("Job", id, &values[..2]),
        (Some(_), None) => tx.insert_values("Job", &values),
    };
    inserted.unwrap()
}

fn add(db: &Database, id: Option<u64>, state: &str, rank: u64) -> Handle {
    let mut connection = db.connect().unwrap();
    let tx = connection.begin(Access::ReadWrite, Isolation::Snapshot).unwrap();
    let handle = put(&tx, id, state, rank);
    tx.commit().unwrap().resolve(handle).unwrap()
}

fn waiting<'t>(tx: &'t Transaction<'_>) -> Cursor<'t> {
    tx.cursor("Job", "i").unwrap().prefix(&[WAITING.into()]).unwrap()
}

/// Whether a serializable reader loses to a write. It must if its answer has changed.
fn conflicts<A: PartialEq, W>(
    db: &Database,
    read: impl Fn(&Transaction<'_>) -> A,
    write: impl FnOnce() -> W,
) -> bool {
    let mut connection = db.connect().unwrap();
    let tx = connection.begin(Access::ReadWrite, Isolation::Serializable).unwrap();
    let before = read(&tx);
    tx.insert_values("Note", &[]).unwrap();
    write();
    let is_refused = matches!(tx.commit(), Err(CommitError::Conflict));
    let after = read(&connection.begin(Access::ReadOnly, Isolation::Snapshot).unwrap());
    assert!(is_refused || before == after, "a phantom went unnoticed");
    is_refused
}

#[test]
fn equal_values_are_in_the_order_of_the_key_which_only_sql_may_name() {
    for index in ["tree<state> i then id", "clustered tree<state desc> i then id"] {
        let db = open("int2", index);
        let [third, first, second] = [30, 10, 20].map(|id| add(&db, Some(id), WAITING, 0));
        let handles = |cursor: Cursor<'_>| Vec::from_iter(cursor.rows().map(|row| row.0));
        let key: [Value; 2] = [WAITING.into(), 20.into()];
        let mut connection = db.connect().unwrap();
        let tx = connection.begin(Access::ReadWrite, Isolation::Snapshot).unwrap();
        assert_eq!(handles(waiting(&tx)), [first, second, third]);
        assert!(waiting(&tx).prefix(&key).is_err() && tx.find_record("Job", "i", &key).is_err());
        assert_eq!(handles(waiting(&tx).with_suffix().prefix(&key).unwrap()), [second]);
        let mut cursor = waiting(&tx);
        assert_eq!(cursor.skip(2), 2);
        tx.update_fields(second, &[("id", (-1).into())]).unwrap();
        assert_eq!(cursor.current().unwrap().0, second);
        drop(cursor);
        assert_eq!(tx.find_record("Job", "i", &key[..1]).unwrap().unwrap().0, second);
        tx.commit().unwrap();
        db.check().unwrap();
    }
}

#[test]
fn a_claim_meets_only_the_jobs_before_its_own() {
    for index in ["tree<state> i then id", "tree<state, rank> i then id"] {
        for key in ["int8", "autoid"] {
            let db = open(key, index);
            let append = |id| add(&db, (key != "autoid").then_some(id), WAITING, 5);
            let first = |tx: &Transaction<'_>| waiting(tx).first().map(|row| row.0);
            let last = |tx: &Transaction<'_>| waiting(tx).last().map(|row| row.0);
            add(&db, Some(10), "done", 5);
            assert!(conflicts(&db, first, || append(11)));
            assert!(!conflicts(&db, first, || append(12)), "{key} {index}");
            assert!(!conflicts(&db, first, || add(&db, Some(13), WAITING, 6)));
            assert!(!conflicts(&db, first, || add(&db, Some(1), "done", 5)));
            assert!(conflicts(&db, first, || add(&db, Some(2), WAITING, 5)));
            assert!(!conflicts(&db, last, || add(&db, Some(3), WAITING, 6)));
            assert!(conflicts(&db, last, || add(&db, (key != "autoid").then_some(14), WAITING, 6)));
        }
    }
}

#[test]
fn a_step_back_among_new_records_is_the_same_after_they_get_their_numbers() {
    let db = open("autoid", "tree<state> i then id");
    let mut connection = db.connect().unwrap();
    let tx = connection.begin(Access::ReadWrite, Isolation::Snapshot).unwrap();
    let [first, _, third] = [(); 3].map(|()| put(&tx, None, WAITING, 0));
    let mut cursor = waiting(&tx);
    cursor.skip(2);
    tx.autoid(third).unwrap();
    assert_eq!(cursor.prev().unwrap().0, first);
}

#[test]
fn a_bound_above_the_counter_meets_pending_autoids() {
    let db = open("autoid", "tree<state> i then id");
    add(&db, None, WAITING, 0);
    for (below, is_met) in [(2, false), (4, true), (100, true)] {
        let read = |tx: &Transaction<'_>| {
            let key: [Value; 2] = [WAITING.into(), Value::Unsigned(below)];
            let range = waiting(tx).with_suffix().range(Included(&key[..1]), Excluded(&key));
            range.unwrap().rows().count()
        };
        assert_eq!(conflicts(&db, read, || add(&db, None, WAITING, 0)), is_met, "{below}");
    }
}

#[test]
fn a_long_scan_meets_a_phantom_anywhere() {
    let db = open("autoid", "tree<rank> i then id");
    (0..400).for_each(|rank| _ = add(&db, None, WAITING, rank));
    for rank in [0, 84, 85, 86, 300, 390] {
        let read = |tx: &Transaction<'_>| tx.cursor("Job", "i").unwrap().rows().nth(350).unwrap().0;
        assert_eq!(conflicts(&db, read, || add(&db, None, WAITING, rank)), rank < 350);
    }
}

#[test]
fn no_range_misses_a_phantom() {
    let states = ["", "a\0", WAITING, "waiting for a worker, again"];
    let mut random = Random::xorshift53(1);
    for parts in ["state, rank", "state desc, rank desc", "rank, state"].repeat(10) {
        let db = open("autoid", &format!("tree<{parts}> i then id"));
        add(&db, Some(250), "done", 0);
        for round in 0..60 {
            let (state, rank) = (*random.pick(&states), 254 + random.below(3));
            let bounds = [(); 2].map(|()| {
                let state = if random.one_in(4) { *random.pick(&states) } else { state };
                let rank = if random.one_in(2) { 254 + random.below(3) } else { rank };
                let mut key: Vec<Value> = vec![state.into(), rank.into()];
                key.rotate_left(parts.starts_with("rank").into());
                key.push((200 + random.below(100)).into());
                key.truncate(1 + random.below(4) as usize);
                if random.one_in(3) { Excluded(key) } else { Included(key) }
            });
            let (is_backward, more) = (random.one_in(2), random.below(3));
            let read = |tx: &Transaction<'_>| {
                let [low, high] = bounds.each_ref().map(|it| it.as_ref().map(|key| &key[..]));
                let all = tx.cursor("Job", "i").unwrap();
                let mut cursor = all.with_suffix().range(low, high).unwrap();
                let mut rows = vec![if is_backward { cursor.last() } else { cursor.first() }];
                rows.extend(
                    (0..more).map(|_| if is_backward { cursor.prev() } else { cursor.next() }),
                );
                Vec::from_iter(rows.into_iter().flatten().map(|row| row.0))
            };
            let id = random.one_in(2).then_some(189 + round * 7 % 60);
            conflicts(&db, read, || add(&db, id, state, rank));
        }
    }
}

#[test]
fn a_loop_meets_each_new_record_once_while_they_get_their_numbers() {
    for deletes in [false, true] {
        let db = open("autoid", "tree<state> i then id");
        let mut connection = db.connect().unwrap();
        let tx = connection.begin(Access::ReadWrite, Isolation::Snapshot).unwrap();
        let new = ["a", "a", "a", "b"].map(|state| put(&tx, None, state, 0));
        let (mut cursor, mut met) = (tx.cursor("Job", "i").unwrap(), Vec::new());
        while let Some((handle, _)) = cursor.next() {
            tx.give_autoids("Job").unwrap();
            assert_eq!(cursor.current().unwrap().0, handle);
            met.push(handle);
            if deletes {
                tx.delete(handle).unwrap();
            }
        }
        assert_eq!(met, new);
    }
}
