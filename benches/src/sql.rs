//! The time of SQL on Quorate beside SQLite on its own table in memory.
//!
//! Both sides take turns in each round, so that load on the machine hits both.

use std::hint::black_box;
use std::time::Instant;

use quorate::{Database, DatabaseParams, Dictionary};
use quorate_bench_report::{Row, median};
use quorate_sql::{Session, SqlValue};
use rusqlite::Connection;

use crate::AnyError;
use crate::rounds::elapsed_us;

type Result<T> = std::result::Result<T, AnyError>;

#[derive(clap::Args)]
pub(crate) struct Arguments {
    /// The rows of the table.
    #[arg(default_value_t = 1_000_000, value_parser = clap::value_parser!(i64).range(1..))]
    rows: i64,
    /// The rounds of each measurement.
    #[arg(default_value_t = 7)]
    rounds: usize,
    /// Only measurements whose names contain this.
    #[arg(default_value = "")]
    name: String,
    /// Only this side, for profilers.
    #[arg(value_parser = ["quorate", "sqlite"])]
    side: Option<String>,
}

const TABLE: &str = "CREATE TABLE sale (id INTEGER PRIMARY KEY, code TEXT NOT NULL UNIQUE,
    shop INTEGER NOT NULL, city TEXT NOT NULL, amount REAL NOT NULL)";
const FILL: &str = "WITH RECURSIVE n(i) AS (SELECT ?1 UNION ALL SELECT i + 1 FROM n WHERE i < ?2)
    INSERT INTO sale SELECT i, 'c' || i, i * 7919 % 1000, 'city ' || (i * 31 % 97), i % 500 / 4.0
    FROM n";
const BATCH_ROWS: i64 = 50_000;

/// Name, statement, and how often it runs in a round. A parameter gets a random key.
const MEASUREMENTS: &[(&str, &str, i64)] = &[
    ("point by integer key", "SELECT city, amount FROM sale WHERE id = ?", 50_000),
    ("point by text key", "SELECT city, amount FROM sale WHERE code = 'c' || ?", 50_000),
    ("range of 100", "SELECT sum(amount) FROM sale WHERE id BETWEEN ?1 AND ?1 + 99", 2000),
    ("GROUP BY integer", "SELECT shop, count(*), sum(amount) FROM sale GROUP BY shop", 1),
    ("GROUP BY text", "SELECT city, count(*), avg(amount) FROM sale GROUP BY city", 1),
    ("GROUP BY expression", "SELECT shop / 10, sum(amount) FROM sale GROUP BY 1", 1),
    ("scan with a filter", "SELECT count(*) FROM sale WHERE amount > 100", 1),
    ("update of one row", "UPDATE sale SET amount = amount + 1 WHERE id = ?", 5000),
];

pub(crate) fn run(Arguments { rows, rounds, name, side }: &Arguments) -> Result<Vec<Row>> {
    let (mut session, sqlite) = filled(*rows)?;
    println!("{rows} rows, medians of {rounds} rounds");
    let takes_part = |own: &str| side.as_ref().is_none_or(|side| side == own);
    let mut results = Vec::new();
    for (name, sql, runs) in MEASUREMENTS.iter().filter(|one| one.0.contains(name.as_str())) {
        let keys = || (0..*runs).map(|run| run * 2_654_435_761 % rows + 1);
        let (mut ours, mut theirs) = (Vec::new(), Vec::new());
        for _ in 0..(*rounds).max(1) {
            let our_rows = takes_part("quorate")
                .then(|| timed(&mut ours, *runs, || on_quorate(&mut session, sql, keys())));
            let their_rows = takes_part("sqlite")
                .then(|| timed(&mut theirs, *runs, || on_sqlite(&sqlite, sql, keys())));
            if let (Some(a), Some(b)) = (our_rows.transpose()?, their_rows.transpose()?) {
                assert_eq!(a, b, "both sides give as many rows");
            }
        }
        let ratio = median(ours.iter().zip(&theirs).map(|(ours, theirs)| ours / theirs));
        results.push(Row::new(*name, "quorate", "us", ours).with("ratio", ratio));
        results.push(Row::new(*name, "sqlite", "us", theirs));
    }
    results.retain(|row| row.runs > 0);
    Ok(results)
}

/// Notes the time for one of the `runs` statements that `side` runs.
fn timed(times_us: &mut Vec<f64>, runs: i64, side: impl FnOnce() -> Result<u64>) -> Result<u64> {
    settle_heap();
    let start = Instant::now();
    let rows = side();
    times_us.push(elapsed_us(start) / runs as f64);
    rows
}

fn filled(rows: i64) -> Result<(Session, Connection)> {
    let params = DatabaseParams::default().with_segment_size_bytes(4 << 30);
    let database = Database::open("speed", Dictionary::parse("declare database speed;")?, params)?;
    let (mut session, sqlite) = (Session::new(&database)?, Connection::open_in_memory()?);
    session.execute(TABLE, ())?;
    sqlite.execute_batch(&format!("PRAGMA temp_store = MEMORY; {TABLE}"))?;
    for first in (1..=rows).step_by(BATCH_ROWS as usize) {
        let last = rows.min(first + BATCH_ROWS - 1);
        session.execute(FILL, &[first.into(), last.into()])?;
        sqlite.execute(FILL, [first, last])?;
    }
    Ok((session, sqlite))
}

#[inline(never)]
fn on_quorate(session: &mut Session, sql: &str, keys: impl Iterator<Item = i64>) -> Result<u64> {
    let (parameters, mut count) = (session.describe(sql)?.parameters.len(), 0);
    for key in keys {
        let key = [SqlValue::Integer(key)];
        let mut rows = session.query(sql, &key[..parameters])?;
        while let Some(row) = rows.next()? {
            row.values().for_each(|value| drop(black_box(value)));
            count += 1;
        }
    }
    Ok(count)
}

/// SQLite at its best: the statement is prepared once, and not looked up in a cache.
#[inline(never)]
fn on_sqlite(sqlite: &Connection, sql: &str, keys: impl Iterator<Item = i64>) -> Result<u64> {
    let (mut statement, mut count) = (sqlite.prepare(sql)?, 0);
    let (has_parameter, width) = (statement.parameter_count() > 0, statement.column_count());
    for key in keys {
        if has_parameter {
            statement.raw_bind_parameter(1, key)?;
        }
        let mut rows = statement.raw_query();
        while let Some(row) = rows.next()? {
            for column in 0..width {
                black_box(row.get_ref(column)?);
            }
            count += 1;
        }
    }
    Ok(count)
}

/// SQLite's sorter frees its rows in scattered order, which slows the next sort, of either side. A
/// large allocation makes glibc merge the free memory.
fn settle_heap() {
    black_box(vec![1_u8; 64 << 10]);
}
