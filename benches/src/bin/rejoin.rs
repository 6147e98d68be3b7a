//! Rejoining: how long a node takes that missed many commits, and how much it slows the others.
//!
//! Three databases in this process, connected over loopback TCP. One node is either lost and opened
//! again, so that it needs the whole state, or cut off at a proxy (a `Wire`) and connected again,
//! so that it needs the log, or the state if that is shorter. While a node that is many records
//! behind catches up, one client of the leader commits at about half its full rate. The joining
//! node's proxy is paused half of the time, and the latencies of both halves are compared.
//!
//! All nodes, the client and the proxies share the machine's processors, which real nodes do not.
//! With few processors, the cost to the client is mostly that of the joining node's work.
//!
//! Then a node rejoins beside a client that commits without a pause, once with pieces of state of
//! the default size, and once with small ones.
//!
//! `rejoin [--quick] [--beside]`: `--quick` uses fewer records, to see that it works; `--beside`
//! runs the last part only.
#![allow(clippy::print_stdout, reason = "a command talks to its user")]

use std::error::Error;
use std::io::{Read, Write};
use std::net::{Ipv4Addr, Shutdown, TcpListener, TcpStream};
use std::process::ExitCode;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, PoisonError};
use std::thread;
use std::time::{Duration, Instant};

use quorate::{
    ClusterNodeParams, ClusterParams, Connection, Database, Dictionary, Isolation, ListenerHandle,
    Options, Value,
};

const SCHEMA: &str = "
    declare database rejoin;
    class Item { unsigned<8> number; signed<8> amount; unique tree<number> by_number; };
";

type AnyError = Box<dyn Error + Send + Sync>;

/// How much is measured.
#[derive(Clone, Copy)]
struct Effort {
    /// Records written while a node is away.
    missed: u64,
    /// Records a node is behind while a client commits.
    behind: u64,
    /// Records that a node must fetch beside a client that commits without a pause.
    beside: u64,
    rounds: usize,
}

fn main() -> ExitCode {
    let args: Vec<String> = std::env::args().skip(1).collect();
    let has = |flag: &str| args.iter().any(|arg| arg == flag);
    if !args.iter().all(|arg| ["--quick", "--beside"].contains(&arg.as_str())) {
        println!("usage: rejoin [--quick] [--beside]");
        return ExitCode::from(2);
    }
    let effort = match has("--quick") {
        false => Effort { missed: 200_000, behind: 3_000_000, beside: 500_000, rounds: 5 },
        true => Effort { missed: 5_000, behind: 20_000, beside: 20_000, rounds: 1 },
    };
    let run = || {
        if !has("--beside") {
            come_back(effort, Away::Lost)?;
            come_back(effort, Away::CutOff)?;
            cost_to_others(effort)?;
        }
        beside_commits(effort)
    };
    match run() {
        Ok(()) => ExitCode::SUCCESS,
        Err(error) => {
            println!("rejoin: {error}");
            ExitCode::FAILURE
        }
    }
}

/// How a node was away.
#[derive(Clone, Copy, PartialEq)]
enum Away {
    /// The node was restarted and has no data.
    Lost,
    /// The node kept running, and has the data from before the cut.
    CutOff,
}

/// How long a node takes from the first attempt to reach it until it has its rank again and all the
/// records that it missed.
fn come_back(effort: Effort, away: Away) -> Result<(), AnyError> {
    let mut times = Vec::new();
    let (mut bytes, mut images) = (0, 0);
    for _ in 0..effort.rounds {
        let mut nodes = Nodes::open()?;
        let leader = nodes.leader()?;
        if away == Away::Lost {
            nodes.lose(2)?;
        } else {
            nodes.wires.iter().for_each(Wire::cut);
        }
        write(&nodes.db(leader)?, 0..effort.missed, if away == Away::Lost { 1_000 } else { 1 })?;
        let newest = nodes.db(leader)?.visible_index();
        nodes.wires.iter().for_each(Wire::heal);
        let start = Instant::now();
        if away == Away::Lost {
            nodes.reopen(2)?;
        }
        let db = nodes.db(2)?;
        while db.visible_index() < newest || !db.cluster_status().is_some_and(|status| status.ready)
        {
            thread::sleep(Duration::from_micros(200));
        }
        times.push(start.elapsed());
        bytes = db.statistics().used_bytes;
        images += db.cluster_status().map_or(0, |status| status.counters.images_installed);
        drop(db); // the last handle of a database ends its node
        nodes.close()?;
    }
    times.sort_unstable();
    let who = if away == Away::Lost { "a node that was lost" } else { "a node that was cut off" };
    println!(
        "{} missed records, {who}: {:.0} ms  ({:.0} to {:.0}); they are {:.1} MB, {images} of {} \
         times by image",
        effort.missed,
        ms(times[times.len() / 2]),
        ms(times[0]),
        ms(times[times.len() - 1]),
        bytes as f64 / 1e6,
        effort.rounds,
    );
    Ok(())
}

/// Latencies of a client at half load while a node catches up, and while that node's proxy is
/// paused. The two alternate faster than the machine's speed drifts.
fn cost_to_others(effort: Effort) -> Result<(), AnyError> {
    const TURN: Duration = Duration::from_millis(700);
    /// After a switch the leader still fills its send window, or the joiner works off a backlog.
    const SETTLING: Duration = Duration::from_millis(350);
    let mut nodes = Nodes::open()?;
    let leader = nodes.leader()?;
    nodes.lose(2)?;
    let db = nodes.db(leader)?;
    write(&db, 0..effort.behind, 2_000)?;
    let mut con = db.connect()?;
    let full = latencies(&mut con, Duration::ZERO, Duration::from_millis(100));
    let pause = median(&full); // as long idle as busy
    let mut ratios = Vec::new();
    for _ in 0..effort.rounds {
        let wires: Vec<_> = nodes.wires.iter().map(|wire| Arc::clone(&wire.stands_still)).collect();
        let stand_still = |on| wires.iter().for_each(|wire| wire.store(on, Ordering::SeqCst));
        let (joined, [beside, alone]) = thread::scope(|scope| {
            let joiner = scope.spawn(|| nodes.reopen(2));
            let mut taken = [Vec::new(), Vec::new()];
            while !joiner.is_finished() {
                for (taken, still) in taken.iter_mut().zip([false, true]) {
                    stand_still(still);
                    latencies(&mut con, pause, SETTLING);
                    taken.extend(latencies(&mut con, pause, TURN));
                }
            }
            stand_still(false);
            (joiner.join(), taken)
        });
        joined.map_err(|_| "a thread panicked")??;
        nodes.lose(2)?;
        let ratio = median(&beside).as_secs_f64() / median(&alone).as_secs_f64();
        println!(
            "  p50 {:.0} us alone, {:.0} us beside a joiner ({} commits): x{ratio:.2}",
            us(median(&alone)),
            us(median(&beside)),
            beside.len(),
        );
        ratios.push(ratio);
    }
    ratios.sort_by(f64::total_cmp);
    println!(
        "a joiner {} records behind makes commits at half load take x{:.2} at the median",
        effort.behind,
        ratios[ratios.len() / 2]
    );
    drop((con, db));
    nodes.close()
}

/// How long a lost node takes to rejoin while a client of another node commits without a pause.
/// Several sizes of pieces of state take turns.
fn beside_commits(effort: Effort) -> Result<(), AnyError> {
    const OBJECTS: [u32; 2] = [1_024, 100];
    let mut taken = [Vec::new(), Vec::new()];
    for _ in 0..effort.rounds.min(3) {
        for (objects, taken) in OBJECTS.into_iter().zip(&mut taken) {
            let mut nodes = Nodes::open_with(objects)?;
            let leader = nodes.leader()?;
            nodes.lose(2)?;
            let db = nodes.db(leader)?;
            write(&db, 0..effort.beside, 1_000)?;
            let mut con = db.connect()?;
            let is_back = AtomicBool::new(false);
            let (time, commits) = thread::scope(|scope| {
                let client = scope.spawn(|| {
                    let mut commits = 0;
                    while !is_back.load(Ordering::SeqCst) {
                        let time = Duration::from_millis(20);
                        commits += latencies(&mut con, Duration::ZERO, time).len();
                    }
                    commits
                });
                let start = Instant::now();
                let reopened = nodes.reopen(2);
                let time = start.elapsed();
                is_back.store(true, Ordering::SeqCst);
                let commits = client.join().map_err(|_| "a thread panicked")?;
                reopened.map(|()| (time, commits))
            })?;
            taken.push((time, commits as f64 / time.as_secs_f64()));
            drop((con, db));
            nodes.close()?;
        }
    }
    for (objects, mut taken) in OBJECTS.into_iter().zip(taken) {
        taken.sort_by_key(|(time, _)| *time);
        let (time, commits_per_s) = taken[taken.len() / 2];
        println!(
            "{} records in pieces of {objects} objects, beside {commits_per_s:.0} commits/s: \
             {:.1} s",
            effort.beside,
            time.as_secs_f64(),
        );
    }
    Ok(())
}

/// Commits one after another for some time, with pauses between, and how long each took.
fn latencies(con: &mut Connection, pause: Duration, time: Duration) -> Vec<Duration> {
    let end = Instant::now() + time;
    let mut taken = Vec::new();
    while Instant::now() < end {
        let start = Instant::now();
        let number = Value::Unsigned(taken.len() as u64 % 1_000);
        con.transact(Isolation::Snapshot, |tx| {
            if let Some((item, _)) =
                tx.find_record("Item", "by_number", std::slice::from_ref(&number))?
            {
                tx.update_fields(item, &[("amount", Value::Signed(1))])?;
            }
            Ok(())
        })
        .expect("two of three nodes are there");
        taken.push(start.elapsed());
        thread::sleep(pause);
    }
    taken
}

/// Inserts records from several clients, `batch` in each transaction.
fn write(db: &Database, numbers: std::ops::Range<u64>, batch: u64) -> Result<(), AnyError> {
    const CLIENTS: u64 = 8;
    thread::scope(|scope| {
        let client = |client: u64| {
            let numbers = numbers.clone();
            move || -> Result<(), AnyError> {
                let mut con = db.connect()?;
                let mut first = numbers.start + client * batch;
                while first < numbers.end {
                    con.transact(Isolation::Snapshot, |tx| {
                        for number in first..(first + batch).min(numbers.end) {
                            let number = ("number", Value::Unsigned(number));
                            tx.insert_values("Item", &[number, ("amount", Value::Signed(0))])?;
                        }
                        Ok(())
                    })?;
                    first += CLIENTS * batch;
                }
                Ok(())
            }
        };
        let clients: Vec<_> = (0..CLIENTS).map(|number| scope.spawn(client(number))).collect();
        clients.into_iter().try_for_each(|c| c.join().map_err(|_| "a thread panicked")?)
    })
}

/// Three nodes; node 2 reaches the others through proxies.
struct Nodes {
    lists: [Vec<String>; 2],
    /// The most objects in a piece of state.
    objects: u32,
    running: Vec<Option<(Database, ListenerHandle)>>,
    wires: Vec<Wire>,
}

impl Nodes {
    fn open() -> Result<Self, AnyError> {
        Self::open_with(1_024)
    }

    fn open_with(objects: u32) -> Result<Self, AnyError> {
        let held = (0..3)
            .map(|_| TcpListener::bind((Ipv4Addr::LOCALHOST, 0)))
            .collect::<Result<Vec<_>, _>>()?;
        let addresses = held
            .iter()
            .map(|listener| Ok(listener.local_addr()?.to_string()))
            .collect::<Result<Vec<_>, std::io::Error>>()?;
        drop(held);
        let wires = addresses[..2].iter().map(|a| Wire::to(a)).collect::<Result<Vec<_>, _>>()?;
        let mut seen_by_two: Vec<String> = wires.iter().map(|wire| wire.addr.clone()).collect();
        seen_by_two.push(addresses[2].clone());
        let lists = [addresses, seen_by_two];
        let opened = thread::scope(|scope| {
            let lists = &lists;
            let opening: Vec<_> =
                (0..3).map(|id| scope.spawn(move || open(lists, objects, id))).collect();
            let opened = opening.into_iter().map(|o| o.join().map_err(|_| "a thread panicked")?);
            opened.collect::<Result<Vec<_>, AnyError>>()
        })?;
        Ok(Self { lists, objects, running: opened.into_iter().map(Some).collect(), wires })
    }

    fn db(&self, id: usize) -> Result<Database, AnyError> {
        let node = self.running[id].as_ref().ok_or("the node is lost")?;
        Ok(node.0.clone())
    }

    /// The leader if it is node 0 or 1, which stay; otherwise node 0.
    fn leader(&self) -> Result<usize, AnyError> {
        let leader = self.db(0)?.cluster_status().and_then(|status| status.leader);
        Ok(leader.map_or(0, |leader| leader.0 as usize % 2))
    }

    fn lose(&mut self, id: usize) -> Result<(), AnyError> {
        let (db, listener) = self.running[id].take().ok_or("the node is lost already")?;
        drop(db);
        let _ = listener.join(); // the error only says that the database is gone
        Ok(())
    }

    fn reopen(&mut self, id: usize) -> Result<(), AnyError> {
        self.running[id] = Some(open(&self.lists, self.objects, id as u32)?);
        Ok(())
    }

    fn close(mut self) -> Result<(), AnyError> {
        (0..3)
            .filter(|id| self.running[*id].is_some())
            .collect::<Vec<_>>()
            .into_iter()
            .try_for_each(|id| self.lose(id))
    }
}

fn open(
    lists: &[Vec<String>; 2],
    objects: u32,
    id: u32,
) -> Result<(Database, ListenerHandle), AnyError> {
    let nodes = lists[usize::from(id == 2)].iter().map(ClusterNodeParams::new).collect();
    let params = ClusterParams::new(id, nodes).with_connect(120_000, 20);
    let params = params.with_sync_msg_objects(objects);
    let roomy = quorate::DatabaseParams::default().with_segment_size_bytes(8 << 30);
    let options = Options::default().cluster(params).database(roomy);
    let database = Database::open("rejoin", Dictionary::parse(SCHEMA)?, options)?;
    let listener = database.spawn_listener()?;
    Ok((database, listener))
}

/// A TCP proxy that can be cut or paused.
struct Wire {
    addr: String,
    /// While this is set, the proxy holds all bytes back and loses none.
    stands_still: Arc<AtomicBool>,
    state: Arc<Mutex<(bool, Vec<TcpStream>)>>,
}

impl Wire {
    fn to(target: &str) -> Result<Self, AnyError> {
        let listener = TcpListener::bind((Ipv4Addr::LOCALHOST, 0))?;
        let addr = listener.local_addr()?.to_string();
        let state = Arc::new(Mutex::new((true, Vec::new())));
        let (shared, target) = (Arc::clone(&state), target.to_string());
        let stands_still = Arc::new(AtomicBool::new(false));
        let still = Arc::clone(&stands_still);
        thread::spawn(move || {
            for from in listener.incoming().map_while(Result::ok) {
                let Ok(to) = TcpStream::connect(&target) else { continue };
                // Disable Nagle's algorithm as nodes do, or its delay would be measured.
                let _ = from.set_nodelay(true).and(to.set_nodelay(true));
                let mut state = shared.lock().unwrap_or_else(PoisonError::into_inner);
                if !state.0 {
                    continue;
                }
                for (one, other) in [(&from, &to), (&to, &from)] {
                    let (Ok(one), Ok(other)) = (one.try_clone(), other.try_clone()) else { return };
                    let still = Arc::clone(&still);
                    thread::spawn(move || carry(one, other, &still));
                }
                state.1.extend([from, to]);
            }
        });
        Ok(Self { addr, stands_still, state })
    }

    fn cut(&self) {
        let mut state = self.state.lock().unwrap_or_else(PoisonError::into_inner);
        state.0 = false;
        for stream in state.1.drain(..) {
            let _ = stream.shutdown(Shutdown::Both); // it may be closed already
        }
    }

    fn heal(&self) {
        self.state.lock().unwrap_or_else(PoisonError::into_inner).0 = true;
    }
}

fn carry(mut from: TcpStream, mut to: TcpStream, stands_still: &AtomicBool) {
    let mut bytes = vec![0; 1 << 18];
    while let Ok(length @ 1..) = from.read(&mut bytes) {
        while stands_still.load(Ordering::SeqCst) {
            thread::sleep(Duration::from_millis(1));
        }
        if to.write_all(&bytes[..length]).is_err() {
            break;
        }
    }
    let _ = from.shutdown(Shutdown::Both);
    let _ = to.shutdown(Shutdown::Both);
}

fn median(times: &[Duration]) -> Duration {
    let mut times = times.to_vec();
    times.sort_unstable();
    times.get(times.len() / 2).copied().unwrap_or_default()
}

fn ms(time: Duration) -> f64 {
    time.as_secs_f64() * 1e3
}

fn us(time: Duration) -> f64 {
    time.as_secs_f64() * 1e6
}
