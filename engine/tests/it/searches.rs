//! Searches for prefixes, areas and neighbours, with a scan as the judge: in a snapshot, through
//! the transaction's own writes, and against other transactions.

use std::collections::BTreeSet;

use quorate_engine::{Access, Database, Error, Handle, Isolation, Matches, Record, Transaction};
use quorate_kit::Random;
use quorate_schema::{Dictionary, Rect, Value, ValueError};

const DDL: &str = "declare database searches;
class Thing {
    nullable double x0; double y0; double x1; double y1;
    unsigned<1> owner; unsigned<2> addr; binary wide; nullable unsigned<1> bits; string text;
    spatial<x0, y0> points;
    spatial<x0, y0, x1, y1> boxes;
    prefix<owner, addr, bits> routes;
    prefix<wide, bits> wide_routes;
    prefix<text nocase> folded;
    tree<owner, text, addr desc> texts;
};
class Note { unsigned<1> n; float x; double y; spatial<x, y> at; };
class Net { unsigned<4> addr; unsigned<1> bits; unique prefix<addr, bits> by_net; };";

#[derive(Clone, Debug)]
enum Query {
    Overlapping(&'static str, Rect),
    Within(&'static str, Rect),
    Containing(&'static str, Rect),
    Nearest(&'static str, [f64; 2], usize),
    /// With whether only the longest is wanted.
    Prefixes(&'static str, Vec<Value>, bool),
}

/// Makes data of one scale: the seed chooses it.
struct Maker {
    random: Random,
    centre: f64,
    steps: [f64; 2],
}

impl Maker {
    fn new(seed: u64) -> Maker {
        // Around zero; finer than floats; axes in different units; beyond floats at both ends.
        let scales = [
            (0.0, [1.0, 1.0]),
            (47.0, [3e-7, 3e-7]),
            (-5.0, [1e6, 0.1]),
            (0.0, [1e37, 1e200]),
            (0.0, [1e-46, 1e-200]),
        ];
        let (centre, steps) = scales[seed as usize % scales.len()];
        Maker { random: Random::new(seed), centre, steps }
    }

    fn rect(&mut self) -> Rect {
        let [(x0, x1), (y0, y1)] = self.steps.map(|step| {
            let low = self.random.below(100) as f64 - 50.0;
            let longest = *self.random.pick(&[2, 6, 20, 150]);
            let high = low + self.random.below(longest) as f64;
            (self.centre + low * step, self.centre + high * step)
        });
        Rect::new(x0, y0, x1, y1)
    }

    fn addr(&mut self) -> u64 {
        self.random.bits() & 0xC3A5
    }

    fn wide(&mut self) -> Value {
        let repeats = *self.random.pick(&[1, 8]);
        Value::Bytes(self.addr().to_be_bytes()[6..].repeat(repeats))
    }

    fn text(&mut self, most: u64) -> Value {
        let pieces = ["a", "A", "\0", "é", "è", "longer than a cut key"];
        let length = self.random.below(most);
        Value::Text((0..length).map(|_| *self.random.pick(&pieces)).collect())
    }

    fn thing(&mut self) -> Vec<(&'static str, Value)> {
        let (Rect { low, high, .. }, is_null) = (self.rect(), self.random.one_in(20));
        let unless_null = |value| if is_null { Value::Null } else { value };
        vec![
            ("x0", unless_null(low[0].into())),
            ("y0", low[1].into()),
            ("x1", high[0].into()),
            ("y1", high[1].into()),
            ("owner", self.random.below(2).into()),
            ("addr", self.addr().into()),
            ("wide", self.wide()),
            ("bits", unless_null(self.random.below(17).into())),
            ("text", self.text(4)),
        ]
    }

    fn query(&mut self) -> Query {
        let (index, mut area) = (*self.random.pick(&["points", "boxes"]), self.rect());
        let (point, owner) = (area.high, Value::from(self.random.below(2)));
        match self.random.below(10) {
            0 => area.low = [f64::NEG_INFINITY; 2],
            1 => area.high[0] = f64::INFINITY,
            _ => {}
        }
        let is_one = self.random.one_in(2);
        match self.random.below(9) {
            0 | 1 => Query::Overlapping(index, area),
            2 => Query::Within(index, area),
            3 => Query::Containing("boxes", area),
            4 => Query::Nearest(index, point, *self.random.pick(&[1, 1, 5, 5, 1000])),
            5 => Query::Prefixes("routes", vec![owner, self.addr().into()], is_one),
            6 => Query::Prefixes("wide_routes", vec![self.wide()], is_one),
            7 => Query::Prefixes("folded", vec![self.text(6)], is_one),
            _ => Query::Prefixes("texts", vec![owner, self.text(6)], is_one),
        }
    }

    /// Inserts, deletes or replaces a record, or widens it a little, which mostly keeps its key.
    fn write(&mut self, tx: &Transaction<'_>) -> Result<(), Error> {
        let at = self.random.index(tx.scan("Thing")?.count() + 1);
        match (tx.scan("Thing")?.nth(at), self.random.below(4)) {
            (Some((handle, _)), 0) => tx.delete(handle),
            (Some((handle, _)), 1) => tx.update_fields(handle, &self.thing()),
            (Some((handle, record)), 2) => {
                let wider = number(&record, "x1").unwrap() + 8.0 * self.steps[0];
                tx.update_fields(handle, &[("x1", wider.into())])
            }
            _ => tx.insert_values("Thing", &self.thing()).map(drop),
        }
    }

    fn database(&mut self, records: u64) -> Database {
        let ddl = DDL.replace("spatial<x0, y0>", "clustered spatial<x0, y0>");
        let dictionary = Dictionary::parse(if self.random.one_in(3) { &ddl } else { DDL }).unwrap();
        let db = Database::open("searches", dictionary, Default::default()).unwrap();
        commit(&db, |tx| {
            (0..records).try_for_each(|_| tx.insert_values("Thing", &self.thing()).map(drop))
        });
        db
    }
}

fn commit(db: &Database, write: impl FnMut(&Transaction<'_>) -> Result<(), Error>) {
    db.connect().unwrap().transact(Isolation::Snapshot, write).unwrap();
}

fn number(record: &Record<'_>, field: &str) -> Option<f64> {
    match record.value(field).unwrap() {
        Value::Double(number) => Some(number),
        Value::Unsigned(number) => Some(number as f64),
        _ => None,
    }
}

fn bits_of(value: &Value) -> String {
    match value {
        Value::Unsigned(addr) => format!("{addr:016b}"),
        Value::Bytes(bytes) => bytes.iter().map(|byte| format!("{byte:08b}")).collect(),
        other => panic!("{other:?} is no address"),
    }
}

fn prefix_length(record: &Record<'_>, index: &str, key: &[Value]) -> Option<usize> {
    let value = |field| record.value(field).unwrap();
    if key.len() == 2 && key[0] != value("owner") {
        return None;
    }
    if let (Value::Text(wanted), Value::Text(own)) = (key.last()?, value("text")) {
        let fold = |text: &str| if index == "folded" { text.to_lowercase() } else { text.into() };
        return fold(wanted).starts_with(&fold(&own)).then_some(own.len());
    }
    let own = bits_of(&value(if index == "routes" { "addr" } else { "wide" }));
    let (wanted, bits) = (bits_of(key.last()?), number(record, "bits")? as usize);
    (own.len() == wanted.len() && own[..bits] == wanted[..bits]).then_some(bits)
}

impl Query {
    /// The number by which a record is ordered in the answer, if it belongs there.
    fn rank(&self, record: &Record<'_>) -> Option<f64> {
        let rect = |index: &str| {
            let [x0, y0, x1, y1] = ["x0", "y0", "x1", "y1"].map(|field| number(record, field));
            let (x1, y1) = if index == "points" { (x0, y0) } else { (x1, y1) };
            Some(Rect::new(x0?, y0?, x1?, y1?))
        };
        match self {
            Query::Overlapping(index, area) => rect(index)?.overlaps(area).then_some(0.0),
            Query::Within(index, area) => area.contains(&rect(index)?).then_some(0.0),
            Query::Containing(index, area) => rect(index)?.contains(area).then_some(0.0),
            Query::Nearest(index, [x, y], _) => Some(rect(index)?.distance(*x, *y)),
            Query::Prefixes(index, key, _) => Some(-(prefix_length(record, index, key)? as f64)),
        }
    }

    fn limit(&self) -> usize {
        match self {
            Query::Nearest(.., limit) => *limit,
            Query::Prefixes(.., true) => 1,
            _ => usize::MAX,
        }
    }

    fn by_scan(&self, tx: &Transaction<'_>) -> Vec<f64> {
        let all = tx.scan("Thing").unwrap();
        let mut ranks: Vec<f64> = all.filter_map(|(_, record)| self.rank(&record)).collect();
        ranks.sort_by(f64::total_cmp);
        ranks.truncate(self.limit());
        ranks
    }

    fn matches<'t>(&self, tx: &'t Transaction<'_>) -> Matches<'t> {
        let search = |index| tx.search("Thing", index).unwrap();
        let matches = match self {
            Query::Overlapping(index, area) => search(index).overlapping(*area),
            Query::Within(index, area) => search(index).within(*area),
            Query::Containing(index, area) => search(index).containing(*area),
            Query::Nearest(index, [x, y], _) => search(index).nearest(*x, *y),
            Query::Prefixes(index, key, _) => search(index).prefixes_of(key),
        };
        matches.unwrap()
    }

    fn by_index(&self, tx: &Transaction<'_>) -> Vec<f64> {
        let found: Vec<_> = if let Query::Prefixes(index, key, true) = self {
            tx.search("Thing", index).unwrap().longest_prefix(key).unwrap().into_iter().collect()
        } else {
            self.matches(tx).take(self.limit()).collect()
        };
        let handles: BTreeSet<Handle> = found.iter().map(|(handle, _)| *handle).collect();
        assert_eq!(handles.len(), found.len(), "{self:?} gave a record twice");
        found.iter().map(|(_, record)| self.rank(record).expect("it matches")).collect()
    }
}

#[test]
fn a_search_finds_what_a_scan_finds() {
    for seed in 0..15 {
        let mut maker = Maker::new(seed);
        let db = maker.database([0, 40, 700][seed as usize % 3]);
        let mut con = db.connect().unwrap();
        let tx = con.begin(Access::ReadWrite, Isolation::Snapshot).unwrap();
        for step in 0..200 {
            if step >= 100 {
                maker.write(&tx).unwrap();
            }
            let query = maker.query();
            assert_eq!(query.by_index(&tx), query.by_scan(&tx), "seed {seed}: {query:?}");
        }
    }
}

#[test]
fn a_loop_that_writes_meets_each_untouched_answer_once() {
    for seed in 0..5 {
        let mut maker = Maker::new(seed);
        let db = maker.database(300);
        let mut con = db.connect().unwrap();
        for round in 0..30 {
            let tx = con.begin(Access::ReadWrite, Isolation::Snapshot).unwrap();
            (0..round % 2 * 5).for_each(|_| maker.write(&tx).unwrap());
            let (query, mut met) = (maker.query(), BTreeSet::new());
            let before: Vec<Handle> = query.matches(&tx).map(|(handle, _)| handle).collect();
            let (mut progress, mut last) = (query.matches(&tx).into_progress(), f64::MIN);
            while let Some((handle, record)) = tx.next_match(&mut progress).unwrap() {
                let rank = query.rank(&record).expect("it still matches");
                assert!(met.insert(handle) && last <= rank, "seed {seed}: {query:?}");
                assert!(progress.distance().is_none_or(|distance| distance == rank));
                last = rank;
                tx.update_fields(handle, &maker.thing()).unwrap();
                if maker.random.one_in(5) {
                    maker.write(&tx).unwrap();
                }
            }
            assert!(before.iter().all(|handle| tx.has_written(*handle)), "seed {seed}: {query:?}");
        }
    }
}

/// Lets another transaction write between a serializable search and its commit. Returns whether
/// that changed the answer, and whether the search's transaction committed.
fn race(
    db: &Database,
    query: &Query,
    write: impl FnMut(&Transaction<'_>) -> Result<(), Error>,
) -> (bool, bool) {
    let mut con = db.connect().unwrap();
    let tx = con.begin(Access::ReadWrite, Isolation::Serializable).unwrap();
    let answer = query.by_index(&tx);
    tx.insert_values("Note", &[("n", 1_u8.into())]).unwrap();
    commit(db, write);
    let is_committed = tx.commit().is_ok();
    let later = con.begin(Access::ReadOnly, Isolation::Snapshot).unwrap();
    (query.by_scan(&later) != answer, is_committed)
}

#[test]
fn only_a_longer_route_or_a_nearer_place_conflicts() {
    let db = Maker::new(0).database(0);
    let add = |addr: u16, bits: u8, at: f64| {
        let mut values = ["x0", "y0", "x1", "y1"].map(|field| (field, at.into())).to_vec();
        values.extend([("addr", addr.into()), ("bits", bits.into()), ("owner", 0_u8.into())]);
        values.extend([("wide", Value::Bytes(vec![0; 2])), ("text", "".into())]);
        move |tx: &Transaction<'_>| tx.insert_values("Thing", &values).map(drop)
    };
    commit(&db, add(0x1200, 8, 11.0));
    let route = Query::Prefixes("routes", vec![0_u8.into(), 0x1234_u16.into()], true);
    assert_eq!(race(&db, &route, add(0x1220, 12, 90.0)), (false, true));
    assert_eq!(race(&db, &route, add(0x1000, 4, 90.0)), (false, true));
    assert_eq!(race(&db, &route, add(0x1230, 12, 90.0)), (true, false));
    let place = Query::Nearest("points", [10.0, 10.0], 1);
    assert_eq!(race(&db, &place, add(0, 0, 14.0)), (false, true));
    assert_eq!(race(&db, &place, add(0, 0, 9.5)), (true, false));
}

#[test]
fn a_loop_that_inserts_where_it_searches_ends() {
    commit(&Maker::new(0).database(0), |tx| {
        let insert = || tx.insert_values("Note", &[("x", 0.1_f32.into()), ("y", 0.1.into())]);
        (0..200).try_for_each(|_| insert().map(drop))?;
        let copy = |all: Matches<'_>| all.take(1000).filter(|_| insert().is_ok()).count();
        // The double also finds the float that is nearest to it.
        assert_eq!(copy(tx.search("Note", "at")?.within(Rect::point(0.1, 0.1))?), 200);
        assert_eq!(copy(tx.search("Note", "at")?.nearest(0.0, 0.0)?), 400);
        Ok(())
    });
}

#[test]
fn each_length_of_a_route_is_found_by_a_plain_number() {
    let db = Maker::new(0).database(0);
    let route = |bits: u8| [("addr", u32::MAX.into()), ("bits", bits.into())];
    commit(&db, |tx| (0..=32).try_for_each(|bits| tx.insert_values("Net", &route(bits)).map(drop)));
    commit(&db, |tx| {
        let search = tx.search("Net", "by_net")?;
        for bits in 0..=32 {
            let (_, found) = search.longest_prefix(0xFFFF_FFFF ^ 0x8000_0000_u64 >> bits)?.unwrap();
            assert_eq!(found.value("bits")?, Value::Unsigned(bits));
            assert_eq!(search.prefixes_of((u32::MAX, bits))?.count() as u64, bits + 1);
        }
        assert!(search.longest_prefix(1_u64 << 32).is_err());
        Ok(())
    });
}

#[test]
fn rectangles_have_their_edges() {
    let rect = Rect::new(0.0, 0.0, 2.0, 1.0);
    assert!(rect.overlaps(&Rect::new(2.0, 1.0, 3.0, 3.0)) && rect.contains(&rect));
    assert!(!rect.overlaps(&Rect::point(1.0, 1.5)) && !rect.overlaps(&Rect::point(-0.5, 1.0)));
    assert!(!rect.contains(&Rect::new(0.0, 0.0, 1.0, 2.0)));
    let points = [(1.0, 0.5), (5.0, 5.0), (-3.0, 0.5), (0.0, -1e200), (-1e-200, 0.0)];
    assert_eq!(points.map(|(x, y)| rect.distance(x, y)), [0.0, 5.0, 3.0, 1e200, 1e-200]);
}

#[test]
fn a_search_that_does_not_fit_is_refused_with_the_name_of_the_index() {
    let db = Maker::new(0).database(3);
    let mut con = db.connect().unwrap();
    let tx = con.begin(Access::ReadOnly, Isolation::Snapshot).unwrap();
    let of = |index| tx.search("Thing", index).unwrap();
    for (index, refused) in [
        ("texts", of("texts").nearest(0.0, 0.0)),
        ("texts", of("texts").prefixes_of(1_u8)),
        ("points", of("points").prefixes_of(1.0)),
        ("points", of("points").nearest(f64::INFINITY, 0.0)),
        ("boxes", of("boxes").within(Rect::new(1.0, 0.0, 0.0, 0.0))),
        ("boxes", of("boxes").overlapping(Rect::point(0.0, f64::NAN))),
        ("routes", of("routes").prefixes_of(1_u8)),
        ("routes", of("routes").prefixes_of((1_u8, "10.0.0.1"))),
        ("routes", of("routes").prefixes_of((1_u8, 1_u8, 17_u8))),
        ("wide_routes", of("wide_routes").prefixes_of([0_u8; 40])),
    ] {
        let Err(Error::Value(error)) = refused else { panic!("{index}: {refused:?}") };
        assert!(ValueError::to_string(&error).contains(index), "{error}");
    }
}

mod slow {
    use super::*;

    #[test]
    fn a_serializable_search_loses_if_its_answer_has_changed() {
        let (mut changed, mut committed) = (0, 0);
        for seed in 0..60 {
            let mut maker = Maker::new(seed);
            let db = maker.database(seed % 4 * 6);
            for _ in 0..200 {
                let query = maker.query();
                let (is_changed, is_committed) = race(&db, &query, |tx| maker.write(tx));
                assert!(!(is_changed && is_committed), "seed {seed}: {query:?}");
                changed += u32::from(is_changed);
                committed += u32::from(is_committed);
            }
        }
        assert!(changed > 1000 && committed > 7000, "{changed} changed, {committed} committed");
    }
}
