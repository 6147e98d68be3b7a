//! The cost of updating a small field, by the size of the value that stands beside it.
//!
//! One thread writes a database that is alone and in memory. A few records are written often, so
//! their digests are never computed; many records are written in turn, so each is hashed once.

use std::time::Duration;

use quorate::{Database, DatabaseParams, Dictionary, Handle, Isolation, Options, Value};
use quorate_bench_report::Row;

use crate::AnyError;
use crate::rounds::{Contestant, Effort, compare};

/// The name of a row, the bytes of each value, and the number of records.
const CASES: [(&str, usize, usize); 5] = [
    ("100 bytes", 100, 20),
    ("10 KB", 10_000, 20),
    ("100 KB", 100_000, 20),
    ("100 KB, 2000 records", 100_000, 2000),
    ("1 MB", 1_000_000, 20),
];

pub(crate) fn run() -> Result<Vec<Row>, AnyError> {
    let effort = Effort { rounds: 9, round: Duration::from_millis(50) };
    let mut contestants = CASES.into_iter().map(updates).collect::<Result<Vec<_>, _>>()?;
    Ok(compare("an update of 8 bytes beside a value of", effort, &mut contestants))
}

fn updates(
    (name, bytes, records): (&'static str, usize, usize),
) -> Result<Contestant<'static>, AnyError> {
    let schema = "declare database large; class Document { unsigned<8> reads; blob body; };";
    let params = DatabaseParams::default().with_segment_size_bytes(1 << 30);
    let options = Options::default().database(params);
    let mut connection = Database::open(name, Dictionary::parse(schema)?, options)?.connect()?;
    let body = [("body", Value::Bytes(vec![7; bytes]))];
    let mut handles: Vec<Handle> = Vec::new();
    for _ in 0..records {
        let (new, committed) = connection
            .transact_committed(Isolation::Snapshot, |tx| tx.insert_values("Document", &body))?;
        handles.extend(committed.resolve(new));
    }
    let mut reads = 0;
    Ok(Contestant::new(name, move || {
        reads += 1;
        let (handle, value) =
            (handles[reads % records], [("reads", Value::Unsigned(reads as u64))]);
        let updated =
            connection.transact(Isolation::Snapshot, |tx| tx.update_fields(handle, &value));
        updated.expect("the record is there");
    }))
}
