//! Rejoining: how long a node takes that missed many commits, and how much it slows the others.
//!
//! Three databases in this process, connected over loopback TCP. One node is either lost and opened
//! again, so that it needs the whole state, or cut off at a proxy and connected again,
//! so that it needs the log, or the state if that is shorter. While a node that is many records
//! behind catches up, one client of the leader commits at about half its full rate. The joining
//! node's proxy is paused half of the time, and the latencies of both halves are compared.
//!
//! All nodes, the client and the proxies share the machine's processors, which real nodes do not.
//! With few processors, the cost to the client is mostly that of the joining node's work.
//!
//! Then a node rejoins beside a client that commits without a pause, once with pieces of state of
//! the default size, and once with small ones.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::thread;
use std::time::{Duration, Instant};

use quorate::{
    ClusterNodeParams, ClusterParams, Connection, Database, Dictionary, Isolation, ListenerHandle,
    Options, Value,
};
use quorate_bench_report::{Row, median};
use quorate_kit::{Relay, free_addresses};

use crate::rounds::{elapsed_us, in_threads};
use crate::{AnyError, Length};

const SCHEMA: &str = "
    declare database rejoin;
    class Item { unsigned<8> number; signed<8> amount; unique tree<number> by_number; };
";

/// The most objects in a piece of state, by default.
const OBJECTS: u32 = 1_024;

#[derive(clap::Args)]
pub(crate) struct Arguments {
    /// Only the last part: a node that rejoins beside commits without a pause.
    #[arg(long)]
    beside: bool,
    #[command(flatten)]
    length: Length,
}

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

pub(crate) fn run(arguments: &Arguments) -> Result<Vec<Row>, AnyError> {
    let effort = match arguments.length.quick {
        false => Effort { missed: 200_000, behind: 3_000_000, beside: 500_000, rounds: 5 },
        true => Effort { missed: 5_000, behind: 20_000, beside: 20_000, rounds: 1 },
    };
    let mut rows = Vec::new();
    if !arguments.beside {
        rows.push(come_back(effort, Away::Lost)?);
        rows.push(come_back(effort, Away::CutOff)?);
        rows.push(cost_to_others(effort)?);
    }
    rows.extend(beside_commits(effort)?);
    Ok(rows)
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
fn come_back(effort: Effort, away: Away) -> Result<Row, AnyError> {
    let mut times_ms = Vec::new();
    let (mut bytes, mut images) = (0, 0);
    for _ in 0..effort.rounds {
        let mut nodes = Nodes::open(OBJECTS)?;
        let leader = nodes.leader()?;
        if away == Away::Lost {
            nodes.lose(2)?;
        } else {
            nodes.proxies.iter().for_each(Relay::cut);
        }
        write(&nodes.db(leader)?, effort.missed, if away == Away::Lost { 1_000 } else { 1 })?;
        let newest = nodes.db(leader)?.visible_index();
        nodes.proxies.iter().for_each(Relay::heal);
        let start = Instant::now();
        if away == Away::Lost {
            nodes.reopen(2)?;
        }
        let db = nodes.db(2)?;
        while db.visible_index() < newest || !db.cluster_status().is_some_and(|status| status.ready)
        {
            thread::sleep(Duration::from_micros(200));
        }
        times_ms.push(elapsed_us(start) / 1e3);
        bytes = db.statistics().used_bytes;
        images += db.cluster_status().map_or(0, |status| status.counters.images_installed);
        drop(db); // the last handle of a database ends its node
        nodes.close()?;
    }
    let who = if away == Away::Lost { "a node that was lost" } else { "a node that was cut off" };
    Ok(Row::new(who, "quorate", "ms", times_ms)
        .with("records", effort.missed as f64)
        .with("state_mb", bytes as f64 / 1e6)
        .with("images", images as f64))
}

/// Latencies of a client at half load while a node catches up, and while that node's proxy is
/// paused. The two alternate faster than the machine's speed drifts.
fn cost_to_others(effort: Effort) -> Result<Row, AnyError> {
    const TURN: Duration = Duration::from_millis(700);
    /// After a switch the leader still fills its send window, or the joiner works off a backlog.
    const SETTLING: Duration = Duration::from_millis(350);
    let mut nodes = Nodes::open(OBJECTS)?;
    let leader = nodes.leader()?;
    nodes.lose(2)?;
    let db = nodes.db(leader)?;
    write(&db, effort.behind, 2_000)?;
    let mut con = db.connect()?;
    let full = latencies(&mut con, Duration::ZERO, Duration::from_millis(100));
    let pause = Duration::from_secs_f64(median(full) / 1e6); // as long idle as busy
    let mut ratios = Vec::new();
    for _ in 0..effort.rounds {
        let proxies = Arc::clone(&nodes.proxies);
        let stand_still =
            |on| proxies.iter().for_each(if on { Relay::freeze } else { Relay::heal });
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
        let (commits, beside, alone) = (beside.len(), median(beside), median(alone));
        println!("p50 {alone:.0} us alone, {beside:.0} us beside a joiner ({commits} commits)");
        ratios.push(beside / alone);
    }
    drop((con, db));
    nodes.close()?;
    let row = Row::new("a commit at half load beside a joiner", "quorate", "times as long", ratios);
    Ok(row.with("records", effort.behind as f64))
}

/// How long a lost node takes to rejoin while a client of another node commits without a pause.
/// Several sizes of pieces of state take turns.
fn beside_commits(effort: Effort) -> Result<[Row; 2], AnyError> {
    let mut cases = [(OBJECTS, Vec::new()), (100, Vec::new())];
    for _ in 0..effort.rounds.min(3) {
        for (objects, taken) in &mut cases {
            let mut nodes = Nodes::open(*objects)?;
            let leader = nodes.leader()?;
            nodes.lose(2)?;
            let db = nodes.db(leader)?;
            write(&db, effort.beside, 1_000)?;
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
            taken.push((time.as_secs_f64(), commits as f64 / time.as_secs_f64()));
            drop((con, db));
            nodes.close()?;
        }
    }
    Ok(cases.map(|(objects, taken)| {
        let name = format!("beside commits, pieces of {objects} objects");
        Row::new(name, "quorate", "s", taken.iter().map(|(seconds, _)| *seconds))
            .with("records", effort.beside as f64)
            .with("commits_per_s", median(taken.iter().map(|(_, rate)| *rate)))
    }))
}

/// Commits one after another for some time, with pauses between, and how long each took, us.
fn latencies(con: &mut Connection, pause: Duration, time: Duration) -> Vec<f64> {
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
        taken.push(elapsed_us(start));
        thread::sleep(pause);
    }
    taken
}

/// Inserts records from several clients, `batch` in each transaction.
fn write(db: &Database, records: u64, batch: u64) -> Result<(), AnyError> {
    const CLIENTS: u64 = 8;
    let done = in_threads(0..CLIENTS, |client| {
        let mut con = db.connect()?;
        for first in (client * batch..records).step_by((CLIENTS * batch) as usize) {
            con.transact(Isolation::Snapshot, |tx| {
                for number in first..(first + batch).min(records) {
                    let number = ("number", Value::Unsigned(number));
                    tx.insert_values("Item", &[number, ("amount", Value::Signed(0))])?;
                }
                Ok(())
            })?;
        }
        Ok(())
    });
    done.map(drop)
}

/// Three nodes; node 2 reaches the others through proxies.
struct Nodes {
    lists: [Vec<String>; 2],
    /// The most objects in a piece of state.
    objects: u32,
    running: Vec<Option<(Database, ListenerHandle)>>,
    proxies: Arc<[Relay; 2]>,
}

impl Nodes {
    fn open(objects: u32) -> Result<Self, AnyError> {
        let addresses = free_addresses(3);
        let proxies = Arc::new([0, 1].map(|node| Relay::to(&addresses[node])));
        let seen_by_two = vec![proxies[0].addr(), proxies[1].addr(), addresses[2].clone()];
        let lists = [addresses, seen_by_two];
        let running = in_threads(0..3, |id| open(&lists, objects, id).map(Some))?;
        Ok(Self { lists, objects, running, proxies })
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
        (0..3).try_for_each(|id| if self.running[id].is_some() { self.lose(id) } else { Ok(()) })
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
