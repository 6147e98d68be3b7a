//! A load for any server of ZooKeeper's protocol: each connection keeps a window of requests in
//! flight, and sends a new one for each reply. `benches/zookeeper/measure.py` parses its output.

use std::collections::VecDeque;
use std::io;
use std::ops::Range;
use std::time::{Duration, Instant};

use crate::AnyError;
use crate::rounds::{elapsed_us, in_threads, percentile};
use crate::zookeeper::Op::{self, Create, Delete, Get, Set};
use crate::zookeeper::{ANY_VERSION, Request, Session};

/// The znodes that a connection creates before the clock starts.
const FIRST_ZNODES: u64 = 100;

#[derive(clap::Args)]
pub(crate) struct Arguments {
    /// The servers, as HOST:PORT,...
    hosts: String,
    /// The requests.
    #[arg(value_parser = ["create", "set", "get", "mix"])]
    mode: String,
    /// How many connections.
    connections: usize,
    /// The requests in flight on each.
    window: usize,
    /// For how long.
    seconds: f64,
    /// The size of a znode's data.
    #[arg(default_value_t = 100)]
    bytes: usize,
}

pub(crate) fn run(arguments: &Arguments) -> Result<(), AnyError> {
    let Arguments { hosts, mode, connections, window, seconds, bytes } = arguments;
    let cycle: &[Op] = match mode.as_str() {
        "create" => &[Create],
        "set" => &[Set],
        "get" => &[Get],
        _ => &[Create, Get, Set, Set, Get, Get, Set, Delete, Get, Set],
    };
    let hosts = (0..*connections).zip(hosts.split(',').cycle());
    let clients = hosts.map(|(number, host)| Client::prepare(host, number, *bytes));
    let clients = clients.collect::<io::Result<Vec<_>>>()?;
    let start = Instant::now();
    let end = start + Duration::try_from_secs_f64(*seconds)?;
    let done = in_threads(clients, |mut it| Ok((it.work(cycle, *window, end)?, it.errors)))?;
    let errors: u64 = done.iter().map(|(_, errors)| errors).sum();
    let mut latencies_us: Vec<f64> = done.into_iter().flat_map(|(taken, _)| taken).collect();
    if latencies_us.is_empty() {
        return Err("no request was answered".into());
    }
    latencies_us.sort_by(f64::total_cmp);
    let [p50, p95, p99, p999, max] =
        [50.0, 95.0, 99.0, 99.9, 100.0].map(|percent| percentile(&latencies_us, percent) / 1e3);
    println!(
        "{mode:8} conns={connections} window={window} size={bytes}: {:.0} ops/s  p50={p50:.3} \
         p95={p95:.2} p99={p99:.2} p99.9={p999:.2} max={max:.1} ms  errors={errors} ({:.1}s)",
        latencies_us.len() as f64 / seconds,
        start.elapsed().as_secs_f64(),
    );
    Ok(())
}

struct Client {
    session: Session,
    /// The parent of its znodes.
    top: String,
    data: Vec<u8>,
    /// When each request in flight was sent.
    sent: VecDeque<Instant>,
    errors: u64,
}

impl Client {
    /// Connects, and creates the first znodes.
    fn prepare(host: &str, number: usize, bytes: usize) -> io::Result<Client> {
        let top = format!("/load-{:010}-{number:05}", std::process::id());
        let (session, data) = (Session::begin(host)?, vec![7; bytes]);
        let mut client =
            Client { session, top: top.clone(), data, sent: VecDeque::new(), errors: 0 };
        client.send(Create, &top)?;
        (0..FIRST_ZNODES).try_for_each(|child| client.send(Create, &format!("{top}/n{child}")))?;
        client.drain()?;
        Ok(client)
    }

    fn send(&mut self, op: Op, path: &str) -> io::Result<()> {
        let request = match op {
            Create => Request::create(path, &self.data),
            Set => Request::set(path, &self.data, ANY_VERSION),
            Delete => Request::delete(path),
            _ => Request::get(path),
        };
        self.sent.push_back(Instant::now());
        self.session.send(&request)
    }

    /// Waits for the oldest request, and returns its latency, us.
    fn receive(&mut self) -> io::Result<f64> {
        self.errors += u64::from(self.session.receive()?.error != 0);
        Ok(elapsed_us(self.sent.pop_front().expect("a request is in flight")))
    }

    fn drain(&mut self) -> io::Result<()> {
        (0..self.sent.len()).try_for_each(|_| self.receive().map(drop))
    }

    /// Repeats `cycle` until `end`, and returns the latencies.
    fn work(&mut self, cycle: &[Op], window: usize, end: Instant) -> io::Result<Vec<f64>> {
        let mut living: Range<u64> = 0..FIRST_ZNODES;
        let mut latencies = Vec::new();
        for (step, op) in (0..).zip(cycle.iter().cycle()).take_while(|_| Instant::now() < end) {
            let number = match op {
                Create => {
                    living.end += 1;
                    living.end - 1
                }
                Delete => living.next().unwrap_or_default(),
                _ => living.start + step * 37 % (living.end - living.start),
            };
            self.send(*op, &format!("{}/n{number}", self.top))?;
            if self.sent.len() >= window {
                latencies.push(self.receive()?);
            }
        }
        self.drain()?;
        Ok(latencies)
    }
}
