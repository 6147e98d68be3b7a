//! How many instructions single operations of Quorate take, counted by callgrind.
//!
//! A count hardly depends on the machine or its load, so CI can compare it with the last one. It
//! ignores the cost of cache misses: it finds a longer path, not a slower one. Callgrind counts
//! only inside [`counted_calls`], and writes a file whenever that returns.

use std::fs;
use std::path::Path;
use std::process::Command;

use quorate_bench_report::{Row, table, write};

use crate::Failure;
use crate::contender::Session;
use crate::contenders;
use crate::data::{BALANCE, Chance, Data, Value, key, value};
use crate::workloads::SCAN;

/// The first argument of the process that callgrind watches.
pub(crate) const COUNTED: &str = "counted";

const RECORDS: u64 = 10_000;

/// How often each operation is done; the figure is for one.
const TIMES: u64 = 200;

type Once = fn(&mut dyn Session, &Data, &mut Chance);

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
    ("update", |session, data, chance| session.update(&[record(data.key(chance))])),
    ("update 100 in a transaction", |session, data, chance| {
        session.update(&[(); 100].map(|()| record(data.key(chance))));
    }),
    ("read-modify-write of two", |session, data, chance| {
        let (from, to) = (data.key(chance), data.key(chance));
        session.transfer(from, to, 1);
    }),
    ("insert", |session, data, chance| {
        // In so few draws no random number repeats or hits a loaded record.
        session.insert(&[record(key(data.records + (chance.next() >> 1)))]);
    }),
];

/// Runs this program under callgrind, and writes and prints the counts.
pub(crate) fn count(results: &Path) -> Result<(), Failure> {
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
    for (number, (operation, _)) in OPERATIONS.iter().enumerate() {
        let text = fs::read_to_string(format!("{}.{}", output.display(), number + 1))?;
        let total = text.lines().find_map(|line| line.strip_prefix("totals: "));
        let total: u64 = total.ok_or("callgrind wrote no total")?.trim().parse()?;
        counts.push(Row::new(*operation, "quorate", "instructions", [(total / TIMES) as f64]));
    }
    print!("{}", table::markdown(&counts));
    Ok(write(results, "instructions", &counts)?)
}

/// The process that callgrind watches: loads the records, and does each operation [`TIMES`] times.
pub(crate) fn counted() -> Result<(), Failure> {
    let data = Data::new(RECORDS, SCAN);
    let contender = (contenders::ALL[0].open)(RECORDS, Path::new(""));
    let mut session = contender.session(0, 1);
    session.insert(&(0..RECORDS).map(|number| record(key(number))).collect::<Vec<_>>());
    for (_, once) in OPERATIONS {
        let mut chance = Chance::new(0);
        once(&mut *session, &data, &mut chance); // keeps one-time costs out of the count
        counted_calls(&mut *session, &data, &mut chance, *once);
    }
    Ok(())
}

#[inline(never)]
fn counted_calls(session: &mut dyn Session, data: &Data, chance: &mut Chance, once: Once) {
    (0..TIMES).for_each(|_| once(session, data, chance));
}

fn record(key: u64) -> (u64, Value) {
    (key, value(key, BALANCE, key))
}
