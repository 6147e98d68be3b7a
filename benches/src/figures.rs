//! The basic figures: a point read, an update transaction, and a commit on three nodes.
//!
//! One thread, the 28 298 airports of the sample data, everything in memory. The peers are the
//! choices of a program that needs no transactions across records, no other nodes and no schema: a
//! persistent map behind an atomic pointer, and the standard library's map behind a lock. They do
//! less, so they show the cost of the rest.

use std::cell::Cell;
use std::collections::BTreeMap;
use std::hint::black_box;
use std::sync::{Arc, PoisonError, RwLock};
use std::time::Duration;

use arc_swap::ArcSwap;
use imbl::OrdMap;
use quorate::{
    Access, Connection, Database, DatabaseParams, Dictionary, Isolation, Options, Transaction,
    Value,
};
use quorate_bench_report::Row;
use quorate_kit::random::{GOLDEN, Random};

use crate::local::open_cluster;
use crate::rounds::{Contestant, Effort, compare};
use crate::{AnyError, Length};

const CSV: &[u8] = include_bytes!("../../demo/data/airports.csv");

const SCHEMA: &str = "
    declare database figures;
    class Airport {
        string icao;
        string name;
        string country;
        double elevation;
        unique tree<icao> by_icao;
        unique hash<icao> by_icao_hash[30000];
    };
";

/// How many records one loading transaction inserts.
const LOAD_BATCH: usize = 500;

/// One airport, as the peers keep it.
#[derive(Clone)]
struct Airport {
    icao: String,
    name: String,
    country: String,
    elevation: f64,
}

pub(crate) fn run(length: Length) -> Result<Vec<Row>, AnyError> {
    let effort = if length.quick {
        Effort { rounds: 3, round: Duration::from_millis(10) }
    } else {
        Effort { rounds: 11, round: Duration::from_millis(300) }
    };
    let airports = airports()?;
    println!("{} airports, {} rounds of about {:?}\n", airports.len(), effort.rounds, effort.round);
    let database = Database::open("figures", Dictionary::parse(SCHEMA)?, Options::default())?;
    load(&database, &airports)?;
    let peers = Peers::new(&airports);
    let order = shuffled(&airports);
    let reads = read(effort, &database, &peers, &order)?;
    let updates = update(effort, &database, &peers, &order)?;
    Ok([reads, updates, cluster(effort, &airports, &order)?].concat())
}

/// The peers, loaded.
struct Peers {
    persistent: ArcSwap<OrdMap<String, Arc<Airport>>>,
    locked: RwLock<BTreeMap<String, Airport>>,
}

impl Peers {
    fn new(airports: &[Airport]) -> Self {
        let shared = airports.iter().map(|a| (a.icao.clone(), Arc::new(a.clone())));
        let owned = airports.iter().map(|a| (a.icao.clone(), a.clone()));
        Self {
            persistent: ArcSwap::from_pointee(shared.collect()),
            locked: RwLock::new(owned.collect()),
        }
    }
}

/// Reads one field of one record, in a read-only transaction of its own.
fn read(
    effort: Effort,
    database: &Database,
    peers: &Peers,
    order: &[String],
) -> Result<Vec<Row>, AnyError> {
    let mut connections = (database.connect()?, database.connect()?, database.connect()?);
    let long = connections.2.begin(Access::ReadOnly, Isolation::Snapshot)?;
    let [a, b, c, d, e] = [(); 5].map(|()| Keys::new(order));
    Ok(compare(
        "point read",
        effort,
        &mut [
            Contestant::new("quorate: begin, find by hash index", || {
                let transaction = begin(&mut connections.0, Access::ReadOnly);
                black_box(elevation(&transaction, "by_icao_hash", a.next()));
            }),
            Contestant::new("quorate: begin, find by tree index", || {
                let transaction = begin(&mut connections.1, Access::ReadOnly);
                black_box(elevation(&transaction, "by_icao", b.next()));
            }),
            Contestant::new("quorate: find by hash index, open transaction", || {
                black_box(elevation(&long, "by_icao_hash", c.next()));
            }),
            Contestant::new("imbl::OrdMap behind arc-swap", || {
                black_box(peers.persistent.load().get(d.next()).map(|a| a.elevation));
            }),
            Contestant::new("std BTreeMap behind RwLock", || {
                let map = peers.locked.read().unwrap_or_else(PoisonError::into_inner);
                black_box(map.get(e.next()).map(|a| a.elevation));
            }),
        ],
    ))
}

/// Changes one field of one record, in a transaction of its own.
fn update(
    effort: Effort,
    database: &Database,
    peers: &Peers,
    order: &[String],
) -> Result<Vec<Row>, AnyError> {
    let mut connections = (database.connect()?, database.connect()?);
    let [a, b, c, d] = [(); 4].map(|()| Keys::new(order));
    Ok(compare(
        "update transaction",
        effort,
        &mut [
            Contestant::new("quorate: snapshot isolation", || {
                change(&mut connections.0, Isolation::Snapshot, a.next(), a.value());
            }),
            Contestant::new("quorate: serializable", || {
                change(&mut connections.1, Isolation::Serializable, b.next(), b.value());
            }),
            Contestant::new("imbl::OrdMap, copied and swapped", || {
                let mut map = OrdMap::clone(&peers.persistent.load());
                let key = c.next();
                if let Some(airport) = map.get(key) {
                    let changed = Airport { elevation: c.value(), ..Airport::clone(airport) };
                    map.insert(key.clone(), Arc::new(changed));
                }
                peers.persistent.store(Arc::new(map));
            }),
            Contestant::new("std BTreeMap behind RwLock, in place", || {
                let mut map = peers.locked.write().unwrap_or_else(PoisonError::into_inner);
                if let Some(airport) = map.get_mut(d.next()) {
                    airport.elevation = d.value();
                }
            }),
        ],
    ))
}

/// Commits on three nodes: held by a quorum, and visible on the node it comes from.
fn cluster(effort: Effort, airports: &[Airport], order: &[String]) -> Result<Vec<Row>, AnyError> {
    let nodes = open_cluster(SCHEMA, &DatabaseParams::default())?;
    load(&nodes[0], airports)?;
    let (mut at_leader, mut at_follower) = (nodes[0].connect()?, nodes[1].connect()?);
    let [a, b] = [(); 2].map(|()| Keys::new(order));
    Ok(compare(
        "3-node commit",
        effort,
        &mut [
            Contestant::new("quorate: from the leader's node", || {
                change(&mut at_leader, Isolation::Snapshot, a.next(), a.value());
            }),
            Contestant::new("quorate: from a follower's node", || {
                change(&mut at_follower, Isolation::Snapshot, b.next(), b.value());
            }),
        ],
    ))
}

fn begin(connection: &mut Connection, access: Access) -> Transaction<'_> {
    connection.begin(access, Isolation::Snapshot).expect("the database is open")
}

fn elevation(transaction: &Transaction<'_>, index: &str, icao: &str) -> Option<Value> {
    let key = [Value::Text(icao.to_owned())];
    let found = transaction.find_record("Airport", index, &key).expect("the names are right");
    found.map(|(_, record)| record.value("elevation").expect("the name is right"))
}

fn change(connection: &mut Connection, isolation: Isolation, icao: &str, elevation: f64) {
    let key = [Value::Text(icao.to_owned())];
    connection
        .transact(isolation, |transaction| {
            if let Some((airport, _)) = transaction.find_record("Airport", "by_icao_hash", &key)? {
                transaction.update_fields(airport, &[("elevation", Value::Double(elevation))])?;
            }
            Ok(())
        })
        .expect("no other client writes");
}

fn load(database: &Database, airports: &[Airport]) -> Result<(), AnyError> {
    for batch in airports.chunks(LOAD_BATCH) {
        database.transact(Isolation::Snapshot, |transaction| {
            for airport in batch {
                let values = [
                    ("icao", Value::Text(airport.icao.clone())),
                    ("name", Value::Text(airport.name.clone())),
                    ("country", Value::Text(airport.country.clone())),
                    ("elevation", Value::Double(airport.elevation)),
                ];
                transaction.insert_values("Airport", &values)?;
            }
            Ok(())
        })?;
    }
    Ok(())
}

fn airports() -> Result<Vec<Airport>, AnyError> {
    let mut reader = csv::Reader::from_reader(CSV);
    let records = reader.records().map(|row| {
        let row = row?;
        let field = |at: usize| row[at].to_owned();
        let (icao, name, country) = (field(0), field(2), field(5));
        Ok(Airport { icao, name, country, elevation: row[6].parse()? })
    });
    records.collect()
}

/// The keys in a random order that defeats prefetching, the same in every run.
fn shuffled(airports: &[Airport]) -> Vec<String> {
    let mut keys: Vec<String> = airports.iter().map(|airport| airport.icao.clone()).collect();
    let mut random = Random::congruential(GOLDEN, 1_442_695_040_888_963_407);
    for i in (1..keys.len()).rev() {
        keys.swap(i, random.index(i + 1));
    }
    keys
}

/// The keys over and over, and a value that changes with each.
struct Keys<'a> {
    keys: &'a [String],
    at: Cell<usize>,
}

impl<'a> Keys<'a> {
    fn new(keys: &'a [String]) -> Self {
        Self { keys, at: Cell::new(0) }
    }

    fn next(&self) -> &'a String {
        let at = self.at.get();
        self.at.set(at + 1);
        &self.keys[at % self.keys.len()]
    }

    fn value(&self) -> f64 {
        self.at.get() as f64
    }
}
