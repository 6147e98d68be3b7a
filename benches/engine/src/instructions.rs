//! How many instructions single operations of Quorate take, counted by callgrind.
//!
//! A count hardly depends on the machine or its load, so CI holds it to a ceiling. It
//! ignores the cost of cache misses: it finds a longer path, not a slower one. Callgrind counts
//! only inside [`counted_calls`], and writes a file whenever that returns.

use std::fs;
use std::path::Path;
use std::process::Command;

use quorate_bench_report::{Row, table, write};

use crate::Failure;
use crate::contender::Session;
use crate::contenders::quorate::{Client, Indexes, Quorate};
use crate::data::{BALANCE, Chance, Data, Value, key, value};
use crate::workloads::SCAN;

/// The first argument of the process that callgrind watches.
pub(crate) const COUNTED: &str = "counted";

const RECORDS: u64 = 10_000;

/// How often each operation is done; the figure is for one.
const TIMES: u64 = 200;

/// A ceiling, as a multiple of the stored count.
const CEILING: f64 = 1.05;

type Once = fn(&mut Client, &Data, &mut Chance);

const OPERATIONS: &[(&str, Once)] = &[
    ("read by tree index", |session, data, chance| {
        session.read(data.key(chance));
    }),
    ("read by hash index", |session, data, chance| {
        session.read_hashed(data.key(chance));
    }),
    ("read 100 in a transaction", |session, data, chance| {
        session.read_many(&[(); 100].map(|()| data.key(chance)));
    }),
    ("scan 100", |session, data, chance| {
        session.scan(data.scan_start(chance), SCAN);
    }),
    ("update", update),
    ("update 100 in a transaction", |session, data, chance| {
        session.update(&[(); 100].map(|()| record(data.key(chance))));
    }),
    ("read-modify-write of two", |session, data, chance| {
        let (from, to) = (data.key(chance), data.key(chance));
        session.transfer(from, to, 1);
    }),
    ("insert", insert),
    ("set two fields", |session, data, chance| {
        let (key, value) = record(data.key(chance));
        session.set_both(key, &value);
    }),
];

const BESIDE_OTHERS: &[(&str, Once)] =
    &[("update beside 200 classes", update), ("insert beside 200 classes", insert)];

/// Prints the counts, and stores them as the baseline.
pub(crate) fn store(results: &Path) -> Result<(), Failure> {
    Ok(write(results, "instructions", &count()?)?)
}

/// Prints the counts, and fails if one is above its ceiling.
pub(crate) fn check(results: &Path) -> Result<(), Failure> {
    let stored = fs::read_to_string(results.join("instructions.json"))?;
    let stored: Vec<serde_json::Value> = serde_json::from_str(&stored)?;
    let excess = |row: &Row| {
        let before = stored.iter().find(|stored| stored["workload"] == *row.workload);
        let before = before.and_then(|stored| stored["median"].as_f64()).unwrap_or(0.0);
        (row.median > CEILING * before)
            .then(|| format!("{} ({before} -> {})", row.workload, row.median))
    };
    let excesses: Vec<String> = count()?.iter().filter_map(excess).collect();
    if excesses.is_empty() {
        return Ok(());
    }
    let advice =
        "If that is intended, store the counts with `cargo xtask bench engine instructions`";
    Err(format!("too many instructions: {}. {advice}", excesses.join(", ")).into())
}

/// Runs this program under callgrind.
fn count() -> Result<Vec<Row>, Failure> {
    let folder = tempfile::tempdir()?;
    let output = folder.path().join("counted");
    let function = concat!(module_path!(), "::counted_calls");
    let ended = Command::new("valgrind")
        .args(["--quiet", "--tool=callgrind", "--collect-atstart=no"])
        .arg(format!("--toggle-collect={function}"))
        .arg(format!("--dump-after={function}"))
        .arg(format!("--callgrind-out-file={}", output.display()))
        .arg(std::env::current_exe()?)
        .arg(COUNTED)
        .status()
        .map_err(|error| format!("cannot start valgrind: {error}"))?;
    if !ended.success() {
        return Err("the counted process failed; it said why above".into());
    }
    let mut counts = Vec::new();
    for (number, (operation, _)) in OPERATIONS.iter().chain(BESIDE_OTHERS).enumerate() {
        let text = fs::read_to_string(format!("{}.{}", output.display(), number + 1))?;
        let total = text.lines().find_map(|line| line.strip_prefix("totals: "));
        let total: u64 = total.ok_or("callgrind wrote no total")?.trim().parse()?;
        counts.push(Row::new(*operation, "quorate", "instructions", [(total / TIMES) as f64]));
    }
    print!("{}", table::markdown(&counts));
    Ok(counts)
}

/// The process that callgrind watches: loads the records, and does each operation [`TIMES`] times.
pub(crate) fn counted() -> Result<(), Failure> {
    let data = Data::new(RECORDS, SCAN);
    for (indexes, operations) in
        [(Indexes::HashAndTree, OPERATIONS), (Indexes::BesideOthers, BESIDE_OTHERS)]
    {
        let contender = Quorate::open(RECORDS, indexes);
        let mut session = contender.connect();
        session.insert(&(0..RECORDS).map(|number| record(key(number))).collect::<Vec<_>>());
        if indexes == Indexes::BesideOthers {
            // The first commits make the spare versions, with all roots.
            (0..TIMES).for_each(|seed| update(&mut session, &data, &mut Chance::new(seed)));
        }
        for (_, once) in operations {
            let mut chance = Chance::new(0);
            once(&mut session, &data, &mut chance); // keeps one-time costs out of the count
            counted_calls(&mut session, &data, &mut chance, *once);
        }
    }
    Ok(())
}

#[inline(never)]
fn counted_calls(session: &mut Client, data: &Data, chance: &mut Chance, once: Once) {
    (0..TIMES).for_each(|_| once(session, data, chance));
}

fn update(session: &mut Client, data: &Data, chance: &mut Chance) {
    session.update(&[record(data.key(chance))]);
}

fn insert(session: &mut Client, data: &Data, chance: &mut Chance) {
    // In so few draws no random number repeats or hits a loaded record.
    session.insert(&[record(key(data.records + (chance.next() >> 1)))]);
}

fn record(key: u64) -> (u64, Value) {
    (key, value(key, BALANCE, key))
}
