//! What a scrape of `/metrics` each second costs the leader of three nodes.
//!
//! Periods with and without scrapes take turns, so that other work on the machine falls on both
//! alike.

use std::io::{Read as _, Write as _};
use std::net::{SocketAddr, TcpStream};
use std::thread;
use std::time::{Duration, Instant};

use quorate::{Database, DatabaseParams, Isolation};
use quorate_bench_report::Row;
use quorate_monitor::{MonitorOptions, serve};

use crate::local::open_cluster;
use crate::rounds::{elapsed_us, percentile};
use crate::{AnyError, machine};

type Outcome<T> = Result<T, AnyError>;

const SCHEMA: &str = "declare database cost; class A { unsigned<4> x; list; };";

const SECOND: Duration = Duration::from_secs(1);

#[derive(clap::Args)]
pub(crate) struct Arguments {
    /// The time for each of the five cases.
    #[arg(default_value_t = 20, value_parser = clap::value_parser!(u32).range(1..))]
    seconds: u32,
}

pub(crate) fn run(&Arguments { seconds }: &Arguments) -> Outcome<Vec<Row>> {
    let nodes = open_cluster(SCHEMA, &DatabaseParams::default())?;
    let monitor = serve(&nodes[0], "127.0.0.1:0", MonitorOptions::default())?;
    println!("one scrape has {} bytes", scrape(monitor.address())?);
    processor_time(monitor.address(), seconds)?;
    commit_times(&nodes[0], monitor.address(), seconds)
}

fn scrape(address: SocketAddr) -> Outcome<usize> {
    let mut stream = TcpStream::connect(address)?;
    stream.write_all(b"GET /metrics HTTP/1.1\r\nHost: localhost\r\n\r\n")?;
    Ok(stream.read_to_end(&mut Vec::new())?)
}

/// The processor time in seconds of the monitor's threads, and of the nodes' listeners.
fn thread_times() -> Outcome<[f64; 2]> {
    let mut times = [0.0; 2];
    for (thread, name) in machine::threads(std::process::id())? {
        let place = match name.as_str() {
            "quorate-monitor" | "quorate-sampler" => 0,
            "quorate-listene" => 1, // Linux keeps 15 bytes of a name
            _ => continue,
        };
        times[place] += machine::running_ns(std::process::id(), thread)? as f64 / 1e9;
    }
    Ok(times)
}

fn processor_time(address: SocketAddr, seconds: u32) -> Outcome<()> {
    // A listener's part of one scrape a second is lost in the noise of its other work, so it is
    // taken from eight. They are far enough apart that each asks the node anew.
    const SCRAPES: [u32; 3] = [0, 1, 8];
    let mut used = [[0.0; 2]; 3];
    for turn in 0..3 * seconds as usize {
        let (before, start, scrapes) = (thread_times()?, Instant::now(), SCRAPES[turn % 3]);
        for _ in 0..scrapes {
            scrape(address)?;
            thread::sleep(SECOND / 9);
        }
        thread::sleep(SECOND.saturating_sub(start.elapsed()));
        let whole = start.elapsed().as_secs_f64() * f64::from(seconds);
        for (place, after) in thread_times()?.into_iter().enumerate() {
            used[turn % 3][place] += 100.0 * (after - before[place]) / whole;
        }
    }
    println!("scrapes a second   monitor  three listeners");
    for (scrapes, [monitor, listeners]) in SCRAPES.into_iter().zip(used) {
        println!("{scrapes:>16}  {monitor:.4} %  {listeners:.4} %");
    }
    let cost = used[1][0] + (used[2][1] - used[0][1]).max(0.0) / 8.0;
    println!("with one scrape a second: {cost:.4} % of a processor; the target is 0.1 %");
    Ok(())
}

fn commit_times(database: &Database, address: SocketAddr, seconds: u32) -> Outcome<Vec<Row>> {
    let mut connection = database.connect()?;
    let mut times = [Vec::new(), Vec::new()];
    for turn in 0..2 * seconds as usize {
        let scraper = thread::spawn(move || {
            thread::sleep(SECOND / 2);
            if turn % 2 == 1 { scrape(address) } else { Ok(0) }
        });
        let start = Instant::now();
        while start.elapsed() < SECOND {
            let begun = Instant::now();
            connection.transact(Isolation::Snapshot, |transaction| {
                transaction.insert_values("A", &[("x", 1_u32.into())])
            })?;
            times[turn % 2].push(elapsed_us(begun));
        }
        scraper.join().map_err(|_| "the scraper panicked")??;
    }
    let row = |(name, mut times_us): (&str, Vec<f64>)| {
        times_us.sort_by(f64::total_cmp);
        Row::new(name, "quorate", "us", times_us.iter().copied())
            .with("p99_us", percentile(&times_us, 99.0))
            .with("p999_us", percentile(&times_us, 99.9))
            .with("p9999_us", percentile(&times_us, 99.99))
            .with("commits_per_s", times_us.len() as f64 / f64::from(seconds))
    };
    Ok(["commit, no scrapes", "commit, a scrape a second"]
        .into_iter()
        .zip(times)
        .map(row)
        .collect())
}
