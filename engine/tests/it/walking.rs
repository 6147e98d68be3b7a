//! Loops that change the records they walk over: each record is met once, for any kind of index,
//! direction of the cursor and number of records.

use std::collections::BTreeMap;
use std::ops::{Bound, ControlFlow};

use quorate_engine::{
    Access, Cursor, Database, DatabaseParams, Error, Handle, Isolation, Position, Record,
    Transaction,
};
use quorate_schema::{Dictionary, Value};

const DDL: &str = "
declare database walking;
class Item {
    unsigned<4> id;
    signed<8> n;
    unique tree<id> by_id;
    unique tree<n, id> one_up;
    unique tree<n desc, id> one_down;
    tree<n> many_up;
    tree<n desc> many_down;
    hash<n> of_many;
    unique hash<n, id> of_one;
    list;
};
";

const INDEXES: [&str; 7] =
    ["by_id", "one_up", "one_down", "many_up", "many_down", "of_many", "of_one"];

/// Fewer than a cursor reads ahead, and many more.
const COUNTS: [u32; 3] = [3, 70, 200];

/// How programs go over records.
#[derive(Clone, Copy, Debug)]
enum Way {
    Forward,
    Back,
    Rows,
    /// Some at a time, each time by a new cursor where the last one stood. The records are changed
    /// when all of them are read.
    Pages,
    PagesBack,
}

const WAYS: [Way; 5] = [Way::Forward, Way::Back, Way::Rows, Way::Pages, Way::PagesBack];

const PAGE: usize = 64;

fn insert(tx: &Transaction<'_>, ids: std::ops::Range<u32>) {
    // Many have the same number, and they are not in the order of their places.
    let row = |id: u32| [id.into(), i64::from(id * 7919 % 50).into()];
    tx.insert_many("Item", &["id", "n"], ids.map(row)).unwrap();
}

fn open(count: u32) -> Database {
    let dictionary = Dictionary::parse(DDL).unwrap();
    let db = Database::open("walking", dictionary, DatabaseParams::default()).unwrap();
    let mut con = db.connect().unwrap();
    let tx = con.begin(Access::ReadWrite, Isolation::Snapshot).unwrap();
    insert(&tx, 0..count);
    tx.commit().unwrap();
    drop(con);
    db
}

fn id(record: &Record<'_>) -> u64 {
    let Value::Unsigned(id) = record.value("id").unwrap() else { panic!("a number") };
    id
}

/// Goes over all records and changes each; counts how often each was met.
fn walk(
    tx: &Transaction<'_>,
    index: &str,
    way: Way,
    change: impl Fn(Handle, u64) -> Result<(), Error>,
) -> BTreeMap<u64, u32> {
    let mut met = BTreeMap::new();
    let mut meet = |handle: Handle, id: u64| {
        *met.entry(id).or_default() += 1;
        assert!(met[&id] < 3, "{index} {way:?}: {id} is met again and again");
        change(handle, id).unwrap();
    };
    let open = || tx.cursor("Item", index).unwrap();
    match way {
        Way::Rows => open().rows().for_each(|(handle, record)| meet(handle, id(&record))),
        Way::Forward => {
            let mut cursor = open();
            while let Some((handle, record)) = cursor.next() {
                meet(handle, id(&record));
            }
        }
        Way::Back => {
            let mut cursor = open();
            let mut found = cursor.last();
            while let Some((handle, record)) = found {
                meet(handle, id(&record));
                found = cursor.prev();
            }
        }
        Way::Pages | Way::PagesBack => {
            let mut at: Option<Position> = None;
            let step = |cursor: &mut Cursor<'_>, is_first: bool| {
                let found = match way {
                    Way::Pages => cursor.next(),
                    _ if is_first => cursor.last(),
                    _ => cursor.prev(),
                };
                found.map(|(handle, record)| (handle, id(&record)))
            };
            loop {
                let mut cursor = at.as_ref().map_or_else(open, |at| open().at(at));
                let is_first = at.is_none();
                let steps = (0..PAGE).map_while(|at| step(&mut cursor, is_first && at == 0));
                let page: Vec<(Handle, u64)> = steps.collect();
                at = Some(cursor.position());
                page.iter().for_each(|(handle, id)| meet(*handle, *id));
                if page.len() < PAGE {
                    break;
                }
            }
        }
    }
    met
}

/// Walks in each way over each index, once in a transaction that has written to it before and once
/// in one that has not.
fn walk_all(change: impl Fn(&Transaction<'_>, Handle, u64) -> Result<(), Error>) {
    for count in COUNTS {
        let db = open(count);
        let mut con = db.connect().unwrap();
        for isolation in [Isolation::Snapshot, Isolation::Serializable] {
            for (index, way) in INDEXES.iter().flat_map(|index| WAYS.map(|way| (*index, way))) {
                for new in [0, count / 2] {
                    let tx = con.begin(Access::ReadWrite, isolation).unwrap();
                    insert(&tx, count..count + new);
                    let met = walk(&tx, index, way, |handle, id| change(&tx, handle, id));
                    let once = (0..u64::from(count + new)).map(|id| (id, 1));
                    assert!(met.into_iter().eq(once), "{index} {way:?} over {count} and {new}");
                }
            }
        }
    }
}

fn number(tx: &Transaction<'_>, handle: Handle) -> i64 {
    let record = tx.record(handle).unwrap().unwrap();
    let Value::Signed(n) = record.value("n").unwrap() else { panic!("a number") };
    n
}

#[test]
fn a_record_that_a_loop_changes_again_and_again_is_met_once() {
    for count in COUNTS {
        let db = open(count);
        let mut con = db.connect().unwrap();
        for (index, way) in INDEXES.iter().flat_map(|index| WAYS.map(|way| (*index, way))) {
            let tx = con.begin(Access::ReadWrite, Isolation::Snapshot).unwrap();
            let (bank, _) = tx.find_record("Item", "by_id", &[1_u32.into()]).unwrap().unwrap();
            let by = if matches!(way, Way::Back | Way::PagesBack) { -10 } else { 10 };
            let by = if index.ends_with("down") { -by } else { by };
            let change = |handle: Handle| {
                tx.update_fields(handle, &[("n", (number(&tx, handle) + by).into())])
            };
            let met = walk(&tx, index, way, |handle, _| change(handle).and_then(|()| change(bank)));
            let once = (0..u64::from(count)).map(|id| (id, 1));
            assert!(met.into_iter().eq(once), "{index} {way:?} over {count}");
        }
    }
}

#[test]
fn a_loop_may_delete_the_records_it_meets() {
    for count in COUNTS {
        let db = open(count);
        let mut con = db.connect().unwrap();
        for (index, way) in INDEXES.iter().flat_map(|index| WAYS.map(|way| (*index, way))) {
            let tx = con.begin(Access::ReadWrite, Isolation::Snapshot).unwrap();
            let met = walk(&tx, index, way, |handle, _| tx.delete(handle));
            assert_eq!(met.len(), count as usize, "{index} {way:?}");
            assert_eq!(tx.scan("Item").unwrap().count(), 0);
        }
        let tx = con.begin(Access::ReadWrite, Isolation::Snapshot).unwrap();
        tx.scan("Item").unwrap().for_each(|(handle, _)| tx.delete(handle).unwrap());
        assert_eq!(tx.scan("Item").unwrap().count(), 0);
    }
}

#[test]
fn a_cursor_meets_records_moved_or_inserted_ahead_but_not_behind() {
    let db = open(0);
    let mut con = db.connect().unwrap();
    let tx = con.begin(Access::ReadWrite, Isolation::Snapshot).unwrap();
    let insert = |tx: &Transaction<'_>, n: i64| {
        tx.insert_values("Item", &[("id", (n as u32).into()), ("n", n.into())]).unwrap()
    };
    let numbers = [10, 20, 30, 40, 50].map(|n| insert(&tx, n));
    let committed = tx.commit().unwrap();
    let [_, twenty, thirty, forty, fifty] = numbers.map(|new| committed.resolve(new).unwrap());
    let tx = con.begin(Access::ReadWrite, Isolation::Snapshot).unwrap();
    let mut cursor = tx.cursor("Item", "many_up").unwrap();
    let mut next = || cursor.next().map(|(_, record)| id(&record));
    let set = |handle, n: i64| tx.update_fields(handle, &[("n", n.into())]).unwrap();
    assert_eq!([next(), next()], [Some(10), Some(20)]);
    set(thirty, 5); // behind
    set(forty, 60); // further ahead
    set(twenty, 55); // given already
    insert(&tx, 25);
    assert_eq!([next(), next()], [Some(25), Some(50)]);
    set(thirty, 70); // ahead again, and not given so far
    set(fifty, 80);
    assert_eq!([next(), next(), next(), next()], [Some(40), Some(30), None, None]);
    // Going back from the end begins a new pass.
    let found: Vec<u64> = std::iter::from_fn(|| cursor.prev().map(|(_, row)| id(&row))).collect();
    assert_eq!(found, [50, 30, 40, 20, 25, 10]);
}

/// The closure begins to write at some record, or never; it breaks now and then.
#[test]
fn each_shows_the_records_that_next_gives_and_stops_where_next_would_be() {
    let db = open(200);
    let mut con = db.connect().unwrap();
    let mut run = |isolation, index: &str, from: u64, is_each: bool| {
        let tx = con.begin(Access::ReadWrite, isolation).unwrap();
        let high = Bound::Excluded(&[Value::from(if index == "many_up" { 45 } else { 4 })][..]);
        let mut cursor = tx.cursor("Item", index).unwrap().range(Bound::Unbounded, high).unwrap();
        let handles: Vec<Handle> = cursor.clone().rows().map(|(handle, _)| handle).collect();
        let (mut met, mut stops) = (Vec::new(), Vec::new());
        let mut see = |handle: Handle, record: Record<'_>| {
            met.push((handle, record.view().values()));
            let count = met.len() as u64;
            if let Some(other) = handles.get(met.len() + 30).filter(|_| count >= from) {
                // First a field of another index, then the field of this one.
                let field =
                    if count < from + 40 { ("id", 1000 + count) } else { ("n", count % 50) };
                tx.update_fields(*other, &[(field.0, field.1.into())]).unwrap();
            }
            if count.is_multiple_of(67) {
                ControlFlow::Break(())
            } else {
                ControlFlow::Continue(())
            }
        };
        for round in 0..5 {
            let low = [Value::from(if index == "many_up" { 3 } else { 47 })];
            let flow = match (is_each, round) {
                (true, 0) => cursor.each_from(&low, &mut see).unwrap(),
                (true, _) => cursor.each(&mut see),
                (false, _) => {
                    let first = if round == 0 { cursor.seek(&low).unwrap() } else { cursor.next() };
                    let mut all = first.into_iter().chain(std::iter::from_fn(|| cursor.next()));
                    all.try_for_each(|(handle, record)| see(handle, record))
                }
            };
            let handle = |found: Option<(Handle, Record<'_>)>| found.map(|(handle, _)| handle);
            stops.push((flow, handle(cursor.current()), handle(cursor.clone().prev())));
        }
        assert!(met.len() > 100, "{} records were met", met.len());
        (met, stops)
    };
    for isolation in [Isolation::Snapshot, Isolation::Serializable] {
        for (index, from) in ["many_up", "one_down"]
            .into_iter()
            .flat_map(|index| [1, 2, 20, 67, 68, 1000].map(|from| (index, from)))
        {
            let expected = run(isolation, index, from, false);
            assert_eq!(run(isolation, index, from, true), expected, "{index} from {from}");
        }
    }
}

#[test]
fn a_loop_can_skip_its_own_inserts() {
    let db = open(70);
    let mut con = db.connect().unwrap();
    let tx = con.begin(Access::ReadWrite, Isolation::Snapshot).unwrap();
    insert(&tx, 70..100);
    let (began, mut met) = (tx.next_id(), 0);
    let mut cursor = tx.cursor("Item", "many_up").unwrap();
    while let Some((handle, record)) = cursor.next() {
        if handle.is_provisional() && handle.id >= began {
            continue;
        }
        assert_eq!(tx.has_written(handle), id(&record) >= 70);
        met += 1;
        insert(&tx, 100 + met..101 + met);
        tx.update_fields(handle, &[("n", 1000_i64.into())]).unwrap();
        assert!(tx.has_written(handle));
    }
    assert_eq!(met, 100);
}

#[test]
fn a_count_conflicts_with_inserts_and_deletes_and_a_sample_with_nothing() {
    for (is_counted, change) in [true, false].into_iter().flat_map(|it| [(it, 0), (it, 1), (it, 2)])
    {
        let db = open(3);
        let (mut one, mut other) = (db.connect().unwrap(), db.connect().unwrap());
        let tx = one.begin(Access::ReadWrite, Isolation::Serializable).unwrap();
        insert(&tx, 10..11);
        let sample = || tx.sample(&tx.dictionary().classes()[0], 9).unwrap().1.len() as u64;
        assert_eq!(if is_counted { tx.count("Item").unwrap() } else { sample() }, 4);
        let rival = other.begin(Access::ReadWrite, Isolation::Snapshot).unwrap();
        let first = rival.scan("Item").unwrap().next().unwrap().0;
        match change {
            0 => rival.update_fields(first, &[("n", 99.into())]).unwrap(),
            1 => rival.delete(first).unwrap(),
            _ => insert(&rival, 20..21),
        }
        rival.commit().unwrap();
        assert_eq!(tx.commit().is_err(), is_counted && change > 0);
    }
}

#[test]
fn a_sample_is_spread_over_old_and_new_records_and_over_periods() {
    let db = open(4000);
    let mut con = db.connect().unwrap();
    let tx = con.begin(Access::ReadWrite, Isolation::Snapshot).unwrap();
    insert(&tx, 4000..8000);
    let (count, sample) = tx.sample(&tx.dictionary().classes()[0], 400).unwrap();
    let ids: Vec<u64> = sample.iter().map(id).collect();
    assert!(count == 8000 && ids.len() == 400 && ids.is_sorted_by(|a, b| a < b));
    for part in 0..4 {
        assert_eq!(ids.iter().filter(|id| *id / 2000 == part).count(), 100);
        assert!(ids.iter().filter(|id| *id % 4 == part).count() > 70);
    }
}

mod slow {
    use super::*;

    #[test]
    fn a_loop_may_raise_or_lower_the_key_that_it_walks_by() {
        for by in [10, -10, 1_000_000] {
            walk_all(|tx, handle, _| {
                tx.update_fields(handle, &[("n", (number(tx, handle) + by).into())])
            });
        }
    }
}
