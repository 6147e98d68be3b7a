//! Calls of procedures a second, with 1, 64 and 256 callers at three nodes in one process.
//!
//! Each call looks a path up in a unique tree index, and updates its record (`set`) or inserts one
//! (`create`), with 100 bytes of data. The first caller is at the leader's node. Only functions of
//! the first release are used, so that this file measures older commits too.
//!
//! `calls [--quick]`: one short round, to see that it works.
#![allow(clippy::print_stdout, reason = "a command talks to its user")]

use std::sync::Barrier;
use std::sync::atomic::{AtomicU64, Ordering};
use std::thread;
use std::time::{Duration, Instant};

use quorate::{
    CallOptions, ClusterNodeParams, ClusterParams, Database, DatabaseParams, Dictionary, Options,
    Value,
};
use quorate_benches::clusters::AnyError;
use quorate_benches::clusters::place::free_ports;

const SCHEMA: &str = "
    declare database calls;
    class Entry { string path; blob data; unique tree<path> by_path; };
";

const CALLERS_MAX: usize = 256;

/// The number of the next new record, above the numbers of the callers' own records.
static CREATED: AtomicU64 = AtomicU64::new(CALLERS_MAX as u64);

fn main() -> Result<(), AnyError> {
    let is_quick = std::env::args().any(|arg| arg == "--quick");
    let (rounds, time_ms) = if is_quick { (1, 100) } else { (5, 500) };
    let nodes = open_cluster()?;
    for (kind, creates) in [("set", false), ("create", true)] {
        for callers in [1, 64, CALLERS_MAX] {
            let round = |_| run(&nodes, callers, creates, Duration::from_millis(time_ms));
            let mut rates = (0..rounds).map(round).collect::<Result<Vec<f64>, _>>()?;
            rates.sort_by(f64::total_cmp);
            let (worst, median, best) = (rates[0], rates[rounds / 2], rates[rounds - 1]);
            println!("{kind:<6} {callers:>3} callers {median:>7.0}/s ({worst:.0} to {best:.0})");
        }
    }
    Ok(())
}

/// One round; calls a second.
fn run(nodes: &[Database], callers: usize, creates: bool, time: Duration) -> Result<f64, AnyError> {
    let together = Barrier::new(callers);
    let caller = &|own: usize| -> Result<(Instant, u64), AnyError> {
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
    };
    let done: Vec<(Instant, u64)> = thread::scope(|scope| {
        let threads: Vec<_> = (0..callers).map(|own| scope.spawn(move || caller(own))).collect();
        let done = threads.into_iter().map(|thread| thread.join().expect("it gives its errors"));
        done.collect::<Result<_, _>>()
    })?;
    let start = done.iter().map(|(start, _)| start).min().expect("there is a caller");
    Ok(done.iter().map(|(_, calls)| *calls as f64).sum::<f64>() / start.elapsed().as_secs_f64())
}

/// Three nodes, the leader first.
fn open_cluster() -> Result<Vec<Database>, AnyError> {
    let node = |port| ClusterNodeParams::new(format!("127.0.0.1:{port}"));
    let list: &Vec<_> = &free_ports(3)?.into_iter().map(node).collect();
    let mut nodes: Vec<Database> = thread::scope(|scope| {
        let opening = [0, 1, 2].map(|id| scope.spawn(move || open_node(id, list.clone())));
        let opened = opening.into_iter().map(|thread| thread.join().expect("it gives its errors"));
        opened.collect::<Result<_, _>>()
    })?;
    let leader = nodes[0].cluster_status().and_then(|status| status.leader).ok_or("no leader")?;
    nodes.swap(0, leader.0 as usize);
    Ok(nodes)
}

fn open_node(id: u32, list: Vec<ClusterNodeParams>) -> Result<Database, AnyError> {
    let mut params = DatabaseParams::default();
    (params.max_connections, params.segment_size_bytes) = (CALLERS_MAX as u32, 2 << 30);
    let options = Options::from(params).cluster(ClusterParams::new(id, list));
    let database = Database::open("calls", Dictionary::parse(SCHEMA)?, options)?;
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
    database.spawn_listener()?;
    Ok(database)
}
