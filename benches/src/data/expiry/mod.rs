//! Expiry beside Redis, alone and on three nodes: a burst of deadlines, and a steady flow of them.
//!
//! Nobody reads the records, since Redis would then delete them on the way.

mod ours;
mod redis;

use std::sync::atomic::{AtomicBool, Ordering::Relaxed};
use std::thread;
use std::time::{Duration, Instant, UNIX_EPOCH};

use quorate_bench_report::Row;

use crate::clusters::NODES;
use crate::rounds::{elapsed_us, percentile};
use crate::{AnyError, Length};

type Outcome<T> = Result<T, AnyError>;
type Call<T> = Box<dyn FnMut() -> Outcome<T> + Send>;

const VALUE: [u8; 32] = [7; 32];
const BATCH: u64 = 1000;
/// How long the other commits are timed before a burst.
const BEFORE_MS: u64 = 1000;
/// A store that is later than this has failed.
const LATE_MAX: Duration = Duration::from_secs(60);

/// Deadlines are milliseconds since 1970.
trait Store {
    /// Stores records, each an id with its deadline.
    fn insert(&mut self, records: &[(u64, u64)]) -> Outcome<()>;
    /// True if no node has a record with a deadline.
    fn is_empty(&mut self) -> Outcome<bool>;
    /// Each call updates a record without a deadline.
    fn writer(&self) -> Outcome<Call<()>>;
    /// Each call waits for the next expiry at the leader, and gives the record's deadline.
    fn subscriber(&self) -> Outcome<Call<u64>>;
}

pub(super) fn run(length: Length) -> Outcome<Vec<Row>> {
    let (records, steady_ms) = if length.quick { (50_000, 300) } else { (1_000_000, 2000) };
    let mut rows = Vec::new();
    for nodes in [1, NODES] {
        let mut measure = |name, store: &mut dyn Store| -> Outcome<()> {
            for row in [burst(name, store, records)?, steady(name, store, steady_ms)?] {
                let row = row.with("nodes", nodes as f64);
                println!("{row}");
                rows.push(row);
            }
            Ok(())
        };
        measure("quorate", &mut ours::Nodes::open(nodes)?)?;
        match redis::Servers::start(nodes)? {
            Some(mut servers) => measure("redis", &mut servers)?,
            None => println!("Redis is left out: it is not installed"),
        }
    }
    Ok(rows)
}

fn now_ms() -> f64 {
    UNIX_EPOCH.elapsed().unwrap_or_default().as_secs_f64() * 1e3
}

fn sleep_until(ms: u64) {
    thread::sleep(Duration::from_millis(ms.saturating_sub(now_ms() as u64)));
}

fn wait_until_empty(store: &mut dyn Store, due_ms: u64) -> Outcome<()> {
    sleep_until(due_ms);
    quorate_kit::retry(LATE_MAX, Duration::from_millis(10), || {
        if store.is_empty()? { Ok(()) } else { Err("the records do not expire".into()) }
    })
}

/// Gives the milliseconds that it took.
fn load(store: &mut dyn Store, records: u64, deadline: impl Fn(u64) -> u64) -> Outcome<u64> {
    let start = Instant::now();
    for first in (0..records).step_by(BATCH as usize) {
        let ids = first..records.min(first + BATCH);
        store.insert(&ids.map(|id| (id, deadline(id))).collect::<Vec<_>>())?;
    }
    Ok(start.elapsed().as_millis() as u64)
}

/// Loads records that are due within one second, and gives its start. That must be chosen before
/// the load and lie behind it, so a small load estimates the time.
fn load_burst(store: &mut dyn Store, records: u64) -> Outcome<u64> {
    let mut due_ms = now_ms() as u64 + 400;
    let mut load_ms = 20 * load(store, records / 20, |_| due_ms)?;
    for _ in 0..3 {
        wait_until_empty(store, due_ms)?;
        due_ms = now_ms() as u64 + load_ms * 3 / 2 + BEFORE_MS;
        load_ms = load(store, records, |id| due_ms + id * 1000 / records)?;
        if now_ms() as u64 + BEFORE_MS <= due_ms {
            return Ok(due_ms);
        }
    }
    Err("the records were due before they were loaded; the machine is too busy".into())
}

/// The sorted times of commits. The pause leaves the processors to the store.
fn commit_times_us(write: &mut Call<()>, is_over: impl Fn() -> bool) -> Outcome<Vec<f64>> {
    let mut times = Vec::new();
    while times.is_empty() || !is_over() {
        let start = Instant::now();
        write()?;
        times.push(elapsed_us(start));
        thread::sleep(Duration::from_micros(200));
    }
    times.sort_by(f64::total_cmp);
    Ok(times)
}

fn burst(name: &'static str, store: &mut dyn Store, records: u64) -> Outcome<Row> {
    let (mut write, due_ms) = (store.writer()?, load_burst(store, records)?);
    sleep_until(due_ms - BEFORE_MS);
    let before = commit_times_us(&mut write, || now_ms() as u64 >= due_ms)?;
    let is_over = AtomicBool::new(false);
    let (meanwhile, gone_ms) = thread::scope(|scope| {
        let writer = scope.spawn(|| commit_times_us(&mut write, || is_over.load(Relaxed)));
        let gone_ms = wait_until_empty(store, due_ms + 1000).map(|()| now_ms() - due_ms as f64);
        is_over.store(true, Relaxed);
        (writer.join(), gone_ms)
    });
    let meanwhile = meanwhile.map_err(|_| "the writer panicked")??;
    Ok(Row::new("burst", name, "ms", [gone_ms?])
        .with("p99_before_us", percentile(&before, 99.0))
        .with("p99_meanwhile_us", percentile(&meanwhile, 99.0))
        .with("longest_us", percentile(&meanwhile, 100.0)))
}

/// Ten records arrive in each millisecond, and live for half a second.
fn steady(name: &'static str, store: &mut dyn Store, length_ms: u64) -> Outcome<Row> {
    let (mut next, start_ms) = (store.subscriber()?, now_ms() as u64);
    let subscriber = thread::spawn(move || -> Outcome<Vec<f64>> {
        (0..length_ms * 10).map(|_| next().map(|due_ms| now_ms() - due_ms as f64)).collect()
    });
    for ms in 0..length_ms {
        sleep_until(start_ms + ms);
        let due_ms = now_ms() as u64 + 500;
        store.insert(&(0..10).map(|at| (ms * 10 + at, due_ms)).collect::<Vec<_>>())?;
    }
    let mut late_ms = subscriber.join().map_err(|_| "the subscriber panicked")??;
    late_ms.sort_by(f64::total_cmp);
    let p99_ms = percentile(&late_ms, 99.0);
    Ok(Row::new("steady", name, "ms", late_ms).with("p99_ms", p99_ms))
}
