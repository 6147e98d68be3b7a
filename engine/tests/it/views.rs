//! A transaction's view while it writes, through open cursors and lookups of many keys, against
//! rows that are sorted again for each step. A transaction with a stale read does not commit,
//! however it read.

use std::cmp::Ordering;
use std::collections::{BTreeMap, BTreeSet};
use std::ops::Bound::Included;

use quorate_engine::{
    Access, CommitError, Cursor, Database, DatabaseParams, Error, Handle, Isolation, Record,
    Transaction,
};
use quorate_kit::Random;
use quorate_schema::{Dictionary, Value};

const DDL: &str = "
declare database views;
class Item {
    unsigned<2> a;
    nullable unsigned<1> b;
    string c;
    signed<4> n;
    unique hash<a> hash_one;
    unique tree<a desc> tree_one;
    unique hash<b> hash_null;
    unique tree<b> tree_null;
    hash<c> hash_many;
    tree<c> tree_many;
    tree<c desc, b> both;
};
class Other { signed<4> n; };
";

const FIELDS: [&str; 4] = ["a", "b", "c", "n"];

struct Index {
    name: &'static str,
    /// Positions of the fields, each with whether it descends.
    parts: &'static [(usize, bool)],
    is_ordered: bool,
    is_unique: bool,
}

const fn index(
    name: &'static str,
    parts: &'static [(usize, bool)],
    is_ordered: bool,
    is_unique: bool,
) -> Index {
    Index { name, parts, is_ordered, is_unique }
}

static INDEXES: [Index; 7] = [
    index("hash_one", &[(0, false)], false, true),
    index("tree_one", &[(0, true)], true, true),
    index("hash_null", &[(1, false)], false, true),
    index("tree_null", &[(1, false)], true, true),
    index("hash_many", &[(2, false)], false, false),
    index("tree_many", &[(2, false)], true, false),
    index("both", &[(2, true), (1, false)], true, false),
];

type Row = Vec<Value>;
/// Provisional ones come last.
type Place = (bool, u64);
type View = BTreeMap<Place, (Handle, Row)>;
type Entry = (Vec<Value>, Place);

fn place(handle: Handle) -> Place {
    (handle.is_provisional(), handle.id)
}

fn read((handle, record): (Handle, Record<'_>)) -> (Handle, Row) {
    (handle, record.view().values())
}

fn scan(tx: &Transaction<'_>) -> View {
    tx.scan("Item").unwrap().map(|found| (place(found.0), read(found))).collect()
}

fn random_row(random: &mut Random) -> Row {
    let texts = ["", "a", "ab", "b", "longer than what is kept in place"].map(str::to_owned);
    let c = if random.one_in(8) { "x".repeat(200) } else { random.pick(&texts).clone() };
    let b = if random.one_in(2) { Value::Null } else { Value::Unsigned(random.below(90)) };
    let n = Value::Signed(random.below(100) as i64);
    vec![Value::Unsigned(random.below(250)), b, Value::Text(c), n]
}

impl Index {
    fn key(&self, row: &Row) -> Vec<Value> {
        self.parts.iter().map(|(field, _)| row[*field].clone()).collect()
    }

    /// The order of keys; a shorter key is compared as a prefix.
    fn order(&self, a: &[Value], b: &[Value]) -> Ordering {
        let parts = a.iter().zip(b).zip(self.parts);
        let mut orders = parts.map(
            |((a, b), (_, is_descending))| {
                if *is_descending { b.key_order(a) } else { a.key_order(b) }
            },
        );
        orders.find(|order| order.is_ne()).unwrap_or(Ordering::Equal)
    }

    fn order_entries(&self, a: &Entry, b: &Entry) -> Ordering {
        self.order(&a.0, &b.0).then(a.1.cmp(&b.1))
    }
}

/// A cursor that stays open while the transaction writes, and where it should be.
struct Walker<'t> {
    cursor: Cursor<'t>,
    index: &'static Index,
    /// The first and the last key of its range, or beginnings of them.
    range: Option<(Vec<Value>, Vec<Value>)>,
    at: At,
    is_forward: bool,
    /// The records returned in this pass: they are not met again, wherever they are by now.
    given: BTreeSet<Place>,
}

#[derive(Clone, Debug, PartialEq)]
enum At {
    Start,
    Entry(Entry),
    End,
}

impl<'t> Walker<'t> {
    fn new(tx: &'t Transaction<'_>, random: &mut Random) -> Walker<'t> {
        let index = &INDEXES[random.below(7) as usize];
        let mut cursor = tx.cursor("Item", index.name).unwrap();
        let mut range = None;
        let mut key = index.key(&random_row(random));
        if random.one_in(3) && index.is_ordered {
            let other = index.key(&random_row(random));
            cursor = cursor.range(Included(&key), Included(&other[..1])).unwrap();
            range = Some((key, other[..1].to_vec()));
        } else if random.one_in(2) {
            key.truncate(if index.is_ordered { 1 } else { key.len() });
            cursor = cursor.prefix(&key).unwrap();
            range = Some((key.clone(), key));
        }
        let (at, given) = (At::Start, BTreeSet::new());
        Walker { cursor, index, range, at, is_forward: true, given }
    }

    /// All that it can meet, in order.
    fn entries(&self, view: &View) -> Vec<Entry> {
        let index = self.index;
        let is_inside = |key: &Vec<Value>| {
            self.range.as_ref().is_none_or(|(low, high)| {
                index.order(key, low).is_ge() && index.order(key, high).is_le()
            })
        };
        let rows = view.iter().map(|(place, (_, row))| (index.key(row), *place));
        let mut entries: Vec<Entry> = rows.filter(|(key, _)| is_inside(key)).collect();
        if !index.is_ordered {
            entries.iter_mut().for_each(|entry| entry.0.clear());
        }
        entries.sort_by(|a, b| index.order_entries(a, b));
        entries
    }

    /// The entries left in this pass. After a change of direction, only the current record counts
    /// as returned.
    fn left(&mut self, view: &View, is_forward: bool, is_anew: bool) -> Vec<Entry> {
        if is_anew || self.is_forward != is_forward {
            self.given.clear();
            if let (At::Entry(entry), false) = (&self.at, is_anew) {
                self.given.insert(entry.1);
            }
        }
        self.is_forward = is_forward;
        let entries = self.entries(view).into_iter();
        entries.filter(|(_, place)| !self.given.contains(place)).collect()
    }

    fn step(&mut self, view: &View, random: &mut Random) {
        let (index, choice) = (self.index, random.below(20));
        let is_forward = matches!(choice, 0 | 3..=11) || choice == 2 && index.is_ordered;
        let is_anew = choice < 2
            || choice == 2 && index.is_ordered
            || self.at == if is_forward { At::Start } else { At::End };
        let entries = self.left(view, is_forward, is_anew);
        let up_to = |entry| entries.partition_point(|e| index.order_entries(e, entry).is_le());
        let before = |entry| entries.partition_point(|e| index.order_entries(e, entry).is_lt());
        let last = entries.len().checked_sub(1);
        let (found, expected) = match choice {
            0 => (self.cursor.first(), Some(0)),
            1 => (self.cursor.last(), last),
            2 if index.is_ordered => {
                let key = &index.key(&random_row(random))[..1];
                let at = entries.partition_point(|entry| index.order(&entry.0, key).is_lt());
                (self.cursor.seek(key).unwrap(), Some(at))
            }
            3..=11 => {
                let at = match &self.at {
                    At::Start => 0,
                    At::Entry(entry) => up_to(entry),
                    At::End => entries.len(),
                };
                (self.cursor.next(), Some(at))
            }
            _ => {
                let at = match &self.at {
                    At::Start => None,
                    At::Entry(entry) => before(entry).checked_sub(1),
                    At::End => last,
                };
                (self.cursor.prev(), at)
            }
        };
        let expected = expected.and_then(|at| entries.get(at));
        let otherwise = if is_forward { At::End } else { At::Start };
        self.at = expected.cloned().map_or(otherwise, At::Entry);
        self.given.extend(expected.map(|(_, place)| *place));
        let row = expected.map(|(_, place)| view[place].clone());
        assert_eq!(found.map(read), row, "{} {:?}", index.name, self.range);
        self.stay(view);
    }

    fn stay(&self, view: &View) {
        let entries = self.entries(view);
        let expected = match &self.at {
            At::Entry(entry) if entries.contains(entry) => Some(view[&entry.1].clone()),
            _ => None,
        };
        assert_eq!(self.cursor.current().map(read), expected, "{}", self.index.name);
    }
}

/// True if another row has a key that a unique index cannot have twice.
fn is_taken(view: &View, row: &Row, except: Option<Place>) -> bool {
    let clashes = |index: &Index, other: &Row| {
        let key = index.key(row);
        index.is_unique && key[0] != Value::Null && key == index.key(other)
    };
    let others = view.iter().filter(|(place, _)| Some(**place) != except);
    others.into_iter().any(|(_, (_, row))| INDEXES.iter().any(|index| clashes(index, row)))
}

fn write(tx: &Transaction<'_>, view: &mut View, random: &mut Random) {
    let places: Vec<Place> = view.keys().copied().collect();
    let target = random.pick(&places);
    let handle = view[target].0;
    match random.below(8) {
        0 | 1 => insert(tx, view, random),
        2 | 3 => {
            tx.delete(handle).unwrap();
            view.remove(target);
        }
        4 => {
            tx.add(handle, "n", 1).unwrap();
            let row = &mut view.get_mut(target).unwrap().1;
            let Value::Signed(n) = row[3] else { panic!("no number") };
            row[3] = Value::Signed(n + 1);
        }
        _ => {
            let (mut row, new) = (view[target].1.clone(), random_row(random));
            // Mostly one field, which may be in no index.
            let fields: Vec<usize> = match random.below(6) {
                field @ 0..4 => vec![field as usize],
                _ => vec![0, 1, 2, 3],
            };
            fields.iter().for_each(|field| row[*field] = new[*field].clone());
            let changes = fields.iter().map(|field| (FIELDS[*field], new[*field].clone()));
            let updated = tx.update_fields(handle, &changes.collect::<Vec<_>>());
            if is_taken(view, &row, Some(*target)) {
                assert!(matches!(updated, Err(Error::UniqueViolation { .. })), "{updated:?}");
                return;
            }
            updated.unwrap();
            view.insert(*target, (handle, row));
        }
    }
}

/// Inserts many rows at once; the rows before the first duplicate key must be there.
fn insert(tx: &Transaction<'_>, view: &mut View, random: &mut Random) {
    let rows: Vec<Row> = (0..=random.below(20)).map(|_| random_row(random)).collect();
    let inserted = tx.insert_many("Item", &FIELDS, &rows);
    let found = scan(tx);
    let mut new = found.into_iter().filter(|(place, _)| !view.contains_key(place));
    let new: Vec<(Place, (Handle, Row))> = new.by_ref().collect();
    let mut count = 0;
    for (row, (place, found)) in rows.iter().zip(&new) {
        assert!(!is_taken(view, row, None), "it was refused {inserted:?}");
        assert_eq!(*row, found.1);
        view.insert(*place, found.clone());
        count += 1;
    }
    assert_eq!(count, new.len());
    match inserted {
        Ok(handles) => assert!(handles.iter().eq(new.iter().map(|(_, (handle, _))| handle))),
        Err(Error::UniqueViolation { .. }) => assert!(is_taken(view, &rows[count], None)),
        Err(error) => panic!("{error}"),
    }
}

fn find_many(tx: &Transaction<'_>, view: &View, random: &mut Random) {
    let index = random.pick(&INDEXES);
    let row = |random: &mut Random| {
        let rows: Vec<&Row> = view.values().map(|(_, row)| row).collect();
        if random.one_in(2) { random_row(random) } else { (*random.pick(&rows)).clone() }
    };
    let mut keys: Vec<Vec<Value>> =
        (0..random.below(40)).map(|_| index.key(&row(random))).collect();
    keys.extend(keys.clone().into_iter().take(3));
    let found = tx.find_many("Item", index.name, &keys).unwrap();
    let expected = keys.iter().map(|key| {
        let with_key = view.values().find(|(_, row)| index.key(row) == *key);
        with_key.cloned()
    });
    let found: Vec<_> = found.into_iter().map(|found| found.map(read)).collect();
    assert_eq!(found, expected.collect::<Vec<_>>(), "{}", index.name);
}

fn open() -> Database {
    Database::open("views", Dictionary::parse(DDL).unwrap(), DatabaseParams::default()).unwrap()
}

/// Reads something that depends on nothing but `seed` and the data.
fn look(tx: &Transaction<'_>, seed: u64) -> Vec<Option<(Handle, Row)>> {
    let random = &mut Random::xorshift53(seed);
    let index = random.pick(&INDEXES);
    let keys: Vec<_> = (0..3).map(|_| index.key(&random_row(random))).collect();
    let mut cursor = match random.below(4) {
        0 => {
            let found = tx.find_many("Item", index.name, &keys).unwrap();
            return found.into_iter().map(|found| found.map(read)).collect();
        }
        1 => return vec![tx.find_record("Item", index.name, &keys[0]).unwrap().map(read)],
        2 => tx.cursor("Item", index.name).unwrap(),
        _ => tx.cursor("Item", index.name).unwrap().prefix(&keys[0]).unwrap(),
    };
    let is_forward = random.one_in(2);
    let mut found = vec![if is_forward { cursor.first() } else { cursor.last() }.map(read)];
    for _ in 0..random.below(4) {
        found.push(if is_forward { cursor.next() } else { cursor.prev() }.map(read));
    }
    found
}

#[test]
fn a_lookup_of_another_dictionary_is_refused() {
    let ddl = "declare database views; class Item { unsigned<2> a; unique tree<a> by_a; };";
    let other = Dictionary::parse(ddl).unwrap();
    let other = Database::open("other", other, DatabaseParams::default()).unwrap();
    let ddl = ddl.replace("unique", "");
    let db = Dictionary::parse(&ddl).unwrap();
    let db = Database::open("this", db, DatabaseParams::default()).unwrap();
    let mut connection = db.connect().unwrap();
    let tx = connection.begin(Access::ReadOnly, Isolation::Snapshot).unwrap();
    let lookup = other.lookup("Item", "by_a").unwrap();
    let found = tx.look_up_many(&lookup, &[[Value::Unsigned(1)]]);
    assert!(matches!(found, Err(Error::OtherLookup)), "{found:?}");
}

mod slow {
    use super::*;

    #[test]
    fn own_writes_are_seen_by_open_cursors_and_lookups() {
        for seed in 1..=60 {
            let (db, mut random) = (open(), Random::xorshift53(seed));
            let mut connection = db.connect().unwrap();
            for round in 0..12 {
                let isolation =
                    if random.one_in(3) { Isolation::Serializable } else { Isolation::Snapshot };
                let tx = connection.begin(Access::ReadWrite, isolation).unwrap();
                let mut view = scan(&tx);
                while view.len() < 60 {
                    insert(&tx, &mut view, &mut random);
                }
                let mut walkers: Vec<_> = (0..8).map(|_| Walker::new(&tx, &mut random)).collect();
                for _ in 0..if round == 0 { 0 } else { 60 } {
                    match random.below(12) {
                        0 => write(&tx, &mut view, &mut random),
                        1 => find_many(&tx, &view, &mut random),
                        _ => {
                            let at = random.below(8) as usize;
                            walkers[at].step(&view, &mut random);
                        }
                    }
                }
                walkers.iter().for_each(|walker| walker.stay(&view));
                drop(walkers);
                let committed = tx.commit().unwrap();
                let resolved = view.into_values().map(|(handle, row)| {
                    let handle = committed.resolve(handle).unwrap();
                    (place(handle), (handle, row))
                });
                let resolved: View = resolved.collect();
                let tx = connection.begin(Access::ReadOnly, Isolation::Snapshot).unwrap();
                assert_eq!(scan(&tx), resolved);
                db.check().unwrap();
            }
        }
    }

    #[test]
    fn a_transaction_with_a_stale_read_does_not_commit() {
        let (db, mut random) = (open(), Random::xorshift53(1));
        let (mut first, mut second) = (db.connect().unwrap(), db.connect().unwrap());
        let (mut refused, mut committed) = (0, 0);
        for _ in 0..3000 {
            let seed = random.below(1 << 40);
            let tx = first.begin(Access::ReadWrite, Isolation::Serializable).unwrap();
            let other = || tx.insert_values("Other", &[]).unwrap();
            let is_first = random.one_in(2);
            is_first.then(other);
            let before = look(&tx, seed);
            (!is_first).then(other);
            let writer = second.begin(Access::ReadWrite, Isolation::Snapshot).unwrap();
            let mut view = scan(&writer);
            for _ in 0..6 {
                if view.len() < 60 {
                    insert(&writer, &mut view, &mut random);
                } else {
                    write(&writer, &mut view, &mut random);
                }
            }
            writer.commit().unwrap();
            let reader = second.begin(Access::ReadOnly, Isolation::Snapshot).unwrap();
            let is_otherwise = look(&reader, seed) != before;
            match tx.commit() {
                Ok(_) => {
                    assert!(!is_otherwise, "{before:?} was read with {seed}");
                    committed += 1;
                }
                Err(CommitError::Conflict) => refused += u64::from(is_otherwise),
                Err(error) => panic!("{error}"),
            }
        }
        assert!(refused > 200 && committed > 500, "{refused} {committed}");
    }
}
