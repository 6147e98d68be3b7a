//! How fast a database alone recovers: from its log only, and from a checkpoint of everything. The
//! time to just read the same files is shown as the lower bound.
//!
//! The files are in the page cache, so the figures show the speed of the database, not of the disk.
//! Opening uses one thread; its waits for a processor are left out, so that other programs do not
//! count.

use std::fs;
use std::io::Read as _;
use std::path::Path;
use std::time::Instant;

use quorate::Isolation;
use quorate_bench_report::{Row, median};

use crate::AnyError;
use crate::clusters::node;
use crate::clusters::place::Place;
use crate::clusters::records::{load, update, value};
use crate::machine::waited_ns;

pub(crate) fn run(is_quick: bool) -> Result<Vec<Row>, AnyError> {
    let (records, rounds) = if is_quick { (20_000, 1) } else { (1_000_000, 5) };
    let place = Place::on_disk("recovery")?;
    let database = node::open(Some((place.path(), u64::MAX)), None)?;
    load(&database, records)?;
    drop(database);
    let log = measure("log", records, rounds, place.path())?;
    // Each open writes one checkpoint; the log drops entries once two checkpoints cover them.
    for stamp in 0..2 {
        let database = node::open(Some((place.path(), 1)), None)?;
        let by_key = database.lookup("Record", "by_key")?;
        database.transact(Isolation::Snapshot, |tx| update(tx, &by_key, 0, &value(stamp)))?;
    }
    Ok(vec![log, measure("checkpoint", records, rounds, place.path())?])
}

fn measure(from: &str, records: u64, rounds: usize, folder: &Path) -> Result<Row, AnyError> {
    let (mut opening, mut reading, mut bytes) = (Vec::new(), Vec::new(), 0);
    for _ in 0..rounds {
        let (read, seconds) = timed(|| read_all(folder))?;
        bytes = read;
        reading.push(seconds);
        let (database, seconds) = timed(|| node::open(Some((folder, u64::MAX)), None))?;
        opening.push(seconds);
        drop(database);
    }
    let records_per_s = records as f64 / median(opening.iter().copied());
    Ok(Row::new(format!("open from the {from}"), "quorate", "s", opening)
        .with("records", records as f64)
        .with("bytes", bytes as f64)
        .with("records_per_s", records_per_s)
        .with("reading_s", median(reading)))
}

/// Runs a function in this thread. Returns its result and its seconds, without the time in which
/// the thread waited for a processor.
fn timed<T>(run: impl FnOnce() -> Result<T, AnyError>) -> Result<(T, f64), AnyError> {
    let (before_ns, start) = (waited_ns()?, Instant::now());
    let done = run()?;
    let elapsed = start.elapsed().as_secs_f64();
    Ok((done, elapsed - (waited_ns()? - before_ns) as f64 / 1e9))
}

/// Reads every file once, and returns the number of bytes.
fn read_all(folder: &Path) -> Result<u64, AnyError> {
    let (mut buffer, mut all) = (vec![0; 1 << 20], 0);
    for entry in fs::read_dir(folder)? {
        let entry = entry?;
        if entry.file_type()?.is_dir() {
            all += read_all(&entry.path())?;
            continue;
        }
        let mut file = fs::File::open(entry.path())?;
        while let length @ 1.. = file.read(&mut buffer)? {
            all += length as u64;
        }
    }
    Ok(all)
}
