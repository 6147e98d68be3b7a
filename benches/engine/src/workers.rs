//! A worker process beside its owner, beside LMDB from a second process, and beside Redis.
//!
//! This process owns the data. It and one child take turns, so that each ratio comes from turns
//! that follow each other.

use std::collections::BTreeMap;
use std::hint::black_box;
use std::io::{BufRead, BufReader, Write};
use std::os::unix::net::UnixStream;
use std::path::Path;
use std::time::{Duration, Instant};

use quorate::{AttachOptions, ClusterNodeParams, ClusterParams, Database, Options};
use quorate_bench_report::median;
use quorate_kit::PATIENCE;
use quorate_kit::process::{Process, bound};

use crate::Failure;
use crate::contender::{Contender, Session};
use crate::contenders::lmdb::Lmdb;
use crate::contenders::quorate::{Indexes, Quorate};
use crate::data::{self, BALANCE, Chance};
use crate::place::Place;

const RECORDS: u64 = 1_000_000;
const IDLE_WORKERS: usize = 16;
const ROUNDS: usize = 21;
const TURN: Duration = Duration::from_millis(100);

/// A title, a turn, and the turn that it is compared with.
const RATIOS: [(&str, &str, &str); 6] = [
    ("a worker's point reads, beside its owner's", "read", "own read"),
    ("the same, beside LMDB's from a second process", "read", "lmdb"),
    ("the same by the hash index, which LMDB lacks", "hash", "lmdb"),
    ("a worker's commits, beside SET to Redis over a Unix socket", "update", "redis"),
    ("the same, if the owner is a cluster of one node", "node", "redis"),
    ("the owner's commits with 16 idle workers, beside no sharing", "own update", "private"),
];

pub(crate) fn compare() -> Result<(), Failure> {
    let (place, name) = (Place::take()?, format!("bench-{}", std::process::id()));
    let open = |options| loaded(Quorate::open_with(RECORDS, Indexes::HashAndTree, options));
    let (private, shared) = (open(Options::default()), open(Options::default().shared(&name)));
    let nodes = quorate_kit::free_addresses(1).into_iter().map(ClusterNodeParams::new);
    let cluster = ClusterParams::new(0, nodes.collect::<Vec<_>>());
    let _node = open(Options::from(cluster).shared(&format!("{name}-node")));
    let (_lmdb, _redis) = (loaded(Lmdb::open(place.folder())), Redis::start(place.folder())?);
    let (mut workers, mut arrivals) = (Vec::new(), [Vec::new(), Vec::new()]);
    for _ in 0..IDLE_WORKERS {
        let mut command = bound(std::env::current_exe()?);
        let worker = Process::start(command.args(["worker", &name]).arg(place.folder()))?;
        for figures in &mut arrivals {
            figures.push(worker.answer(PATIENCE)?.parse::<f64>()?);
        }
        workers.push(worker);
    }
    let (mut private, mut shared) = (private.session(0, 1), shared.session(0, 1));
    let (mut rates, chance) = (BTreeMap::<&str, Vec<f64>>::new(), &mut Chance::new(1));
    let turns =
        ["own read", "read", "lmdb", "hash", "update", "redis", "node", "own update", "private"];
    for turn in (0..=ROUNDS).flat_map(|_| turns) {
        rates.entry(turn).or_default().push(match turn {
            "own read" => reads(chance, &mut *shared),
            "own update" => updates(chance, &mut *shared),
            "private" => updates(chance, &mut *private),
            _ => workers[0].ask(turn, PATIENCE)?.parse()?,
        });
    }
    println!("| {RECORDS} records, one thread | a second | the other | ratio |\n|---|---|---|---|");
    for (title, one, other) in RATIOS {
        let (one, other) = (&rates[one][1..], &rates[other][1..]); // the first round warms up
        let ratio = median(one.iter().zip(other).map(|(one, other)| one / other));
        let [one, other] = [one, other].map(|rates| median(rates.iter().copied()));
        println!("| {title} | {one:.0} | {other:.0} | {ratio:.2} |");
    }
    let [ms, mb] = arrivals.map(median);
    println!("\n| a new process | ms | private MB |\n|---|---|---|");
    println!("| attaches and reads a record | {ms:.2} | {mb:.2} |");
    Ok(())
}

/// Reports the cost of attaching, and then takes the turns that standard input names.
pub(crate) fn work(name: &str, folder: &Path) -> Result<(), Failure> {
    let attach =
        |name: &str| Database::attach(name, AttachOptions::default()).map(Quorate::attached);
    let (before, start) = (private_mb()?, Instant::now());
    let alone = attach(name)?;
    let mut alone = alone.session(0, 1);
    black_box(alone.read(data::key(0)));
    println!("{}\n{}", start.elapsed().as_secs_f64() * 1e3, private_mb()? - before);
    let (node, lmdb) = (attach(&format!("{name}-node"))?, Lmdb::open(folder));
    let (mut node, mut lmdb) = (node.session(0, 1), lmdb.session(0, 1));
    let (mut redis, chance) = (Redis::connect(folder)?, &mut Chance::new(2));
    for turn in std::io::stdin().lines() {
        let rate = match turn?.as_str() {
            "read" => reads(chance, &mut *alone),
            "hash" => rate(chance, |key| _ = black_box(alone.read_hashed(key))),
            "lmdb" => reads(chance, &mut *lmdb),
            "update" => updates(chance, &mut *alone),
            "node" => updates(chance, &mut *node),
            _ => rate(chance, |key| redis.set(&[key]).expect("Redis answers")),
        };
        println!("{rate}");
    }
    Ok(())
}

fn batches() -> impl Iterator<Item = Vec<u64>> {
    (0..RECORDS).step_by(1000).map(|first| (first..first + 1000).map(data::key).collect())
}

fn loaded<C: Contender>(contender: C) -> C {
    for keys in batches() {
        let records = keys.into_iter().map(|key| (key, data::value(key, BALANCE, 0)));
        contender.session(0, 1).insert(&records.collect::<Vec<_>>());
    }
    contender
}

fn reads(chance: &mut Chance, session: &mut dyn Session) -> f64 {
    rate(chance, |key| _ = black_box(session.read(key)))
}

fn updates(chance: &mut Chance, session: &mut dyn Session) -> f64 {
    rate(chance, |key| session.update(&[(key, data::value(key, BALANCE, 1))]))
}

fn rate(chance: &mut Chance, mut operation: impl FnMut(u64)) -> f64 {
    let (start, mut count) = (Instant::now(), 0);
    while start.elapsed() < TURN {
        (0..64).for_each(|_| operation(data::key(chance.below(RECORDS))));
        count += 64;
    }
    f64::from(count) / start.elapsed().as_secs_f64()
}

fn private_mb() -> Result<f64, Failure> {
    let status = std::fs::read_to_string("/proc/self/status")?;
    let kib = status.split("RssAnon:").nth(1).and_then(|rest| rest.split_whitespace().next());
    Ok(kib.ok_or("the system does not tell the memory")?.parse::<f64>()? * 1.024e-3)
}

/// The least that a client can do: one write and one read for each round trip.
struct Redis(BufReader<UnixStream>, Vec<u8>);

impl Redis {
    /// A server without persistence, with the same records. Debian's checker is the server under
    /// another name, and its package starts no service.
    fn start(folder: &Path) -> Result<Process, Failure> {
        std::os::unix::fs::symlink("/usr/bin/redis-check-rdb", folder.join("redis-server"))?;
        let mut command = bound(folder.join("redis-server"));
        command.args(["--port", "0", "--save", "", "--unixsocket"]);
        let server = Process::start(command.arg(folder.join("redis")).current_dir(folder))?;
        let mut redis = quorate_kit::poll(PATIENCE, || Redis::connect(folder).ok());
        let redis = redis.as_mut().ok_or("Redis does not start")?;
        batches().try_for_each(|keys| redis.set(&keys)).map(|()| server)
    }

    fn connect(folder: &Path) -> Result<Redis, Failure> {
        Ok(Redis(BufReader::new(UnixStream::connect(folder.join("redis"))?), Vec::new()))
    }

    fn set(&mut self, keys: &[u64]) -> Result<(), Failure> {
        let Redis(socket, bytes) = self;
        bytes.clear();
        for key in keys {
            bytes.extend(b"*3\r\n$3\r\nSET\r\n$8\r\n".iter().chain(&key.to_be_bytes()));
            write!(bytes, "\r\n${}\r\n", data::VALUE_BYTES)?;
            bytes.extend(data::value(*key, BALANCE, 1).iter().chain(b"\r\n"));
        }
        socket.get_mut().write_all(bytes)?;
        for _ in keys {
            bytes.clear();
            socket.read_until(b'\n', bytes)?;
            assert_eq!(bytes, b"+OK\r\n");
        }
        Ok(())
    }
}
