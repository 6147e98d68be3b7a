//! Calls of procedures a second, with 1, 64 and 256 callers at three nodes in one process.
//!
//! Each call looks a path up in a unique tree index, and updates its record (`set`) or inserts one
//! (`create`), with 100 bytes of data. The first caller is at the leader's node.

use std::sync::Barrier;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::{Duration, Instant};

use quorate::{CallOptions, Database, DatabaseParams, Value};
use quorate_bench_report::Row;

use crate::local::open_cluster;
use crate::rounds::in_threads;
use crate::{AnyError, Length};

const SCHEMA: &str = "
    declare database calls;
    class Entry { string path; blob data; unique tree<path> by_path; };
";

const CALLERS_MAX: usize = 256;

/// The number of the next new record, above the numbers of the callers' own records.
static CREATED: AtomicU64 = AtomicU64::new(CALLERS_MAX as u64);

pub(crate) fn run(length: Length) -> Result<Vec<Row>, AnyError> {
    let (rounds, time_ms) = if length.quick { (1, 100) } else { (5, 500) };
    let data = DatabaseParams::default().with_max_connections(CALLERS_MAX as u32);
    let nodes = open_cluster(SCHEMA, &data.with_segment_size_bytes(2 << 30))?;
    nodes.iter().try_for_each(register)?;
    let mut rows = Vec::new();
    for (kind, creates) in [("set", false), ("create", true)] {
        for callers in [1, 64, CALLERS_MAX] {
            let round = |_| round(&nodes, callers, creates, Duration::from_millis(time_ms));
            let rates = (0..rounds).map(round).collect::<Result<Vec<f64>, _>>()?;
            rows.push(Row::new(kind, "quorate", "calls/s", rates).threads(callers));
        }
    }
    Ok(rows)
}

/// One round; calls a second.
fn round(
    nodes: &[Database],
    callers: usize,
    creates: bool,
    time: Duration,
) -> Result<f64, AnyError> {
    let together = Barrier::new(callers);
    let done: Vec<(Instant, u64)> = in_threads(0..callers, |own| {
        together.wait();
        let mut connection = nodes[own % nodes.len()].connect()?;
        let (start, mut calls) = (Instant::now(), 0);
        while start.elapsed() < time {
            let number = if creates { CREATED.fetch_add(1, Ordering::Relaxed) } else { own as u64 };
            let path = format!("/bench/{own:03}/entry-{number:012}");
            connection.call("put", path.as_bytes(), CallOptions::default())?;
            calls += 1;
        }
        Ok((start, calls))
    })?;
    let start = done.iter().map(|(start, _)| start).min().expect("there is a caller");
    Ok(done.iter().map(|(_, calls)| *calls as f64).sum::<f64>() / start.elapsed().as_secs_f64())
}

fn register(database: &Database) -> Result<(), AnyError> {
    let by_path = database.lookup("Entry", "by_path")?;
    database.register("put", move |tx, args, _| {
        let path = Value::Text(String::from_utf8_lossy(args).into_owned());
        let data = ("data", Value::Bytes(vec![7; 100]));
        match tx.look_up(&by_path, std::slice::from_ref(&path))? {
            Some((handle, _)) => tx.update_fields(handle, &[data])?,
            None => tx.insert_values("Entry", &[("path", path), data]).map(drop)?,
        }
        Ok(Vec::new())
    });
    Ok(())
}
