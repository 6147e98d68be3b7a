//! A node's instructions for one commit, by stage, counted by callgrind.
//!
//! Node 0 is a child process under callgrind, and the other two nodes run in this process. One
//! client at the leader updates a record a commit. There are three cases: node 0 leads with up to
//! 64 commits under way, it leads with one, and it follows with one. The kernel is not counted.

mod stages;

use std::collections::VecDeque;
use std::time::{Duration, Instant};
use std::{fs, io, thread};

use quorate::{
    Access, ClusterNodeParams, ClusterParams, CommitHandle, CommitOptions, Database,
    DatabaseParams, Isolation, NodeId, Options,
};
use quorate_kit::process::{Process, bound};

use crate::AnyError;
use crate::clusters::place::node_addresses;
use crate::clusters::{NODES, records};
use stages::Costs;

/// Callgrind's output. It is kept for other tools, with the number of each count appended.
const OUTPUT: &str = "target/leader.callgrind";

/// The function whose calls are counted.
const COUNTED: &str = concat!(module_path!(), "::counted");

const RECORDS: u64 = 10_000;

const UNDER_WAY: usize = 64;

const LONE_COMMITS: u64 = 1_000;

/// The pause after a lone commit. Nodes busy-poll only between closer commits, and the count would
/// then depend on the time. A follower under callgrind also needs it to take each commit singly.
const PAUSE: Duration = Duration::from_millis(5);

/// Callgrind makes the leader fifty times as slow, which must not start an election.
const ELECTION_MS: u64 = 10_000;

/// Rare heartbeats keep the work of timers small.
const HEARTBEAT_MS: u64 = 2_000;

const PATIENCE_MS: u64 = 120_000;

#[derive(clap::Args)]
pub(crate) struct Arguments {
    /// The number of commits that are counted with 64 under way.
    #[arg(default_value_t = 20_000, value_parser = clap::value_parser!(u64).range(1..))]
    commits: u64,
    /// Be the process that callgrind watches, in a cluster with these addresses.
    #[arg(long, hide = true)]
    counted: Option<String>,
}

pub(crate) fn run(Arguments { commits, counted }: &Arguments) -> Result<(), AnyError> {
    counted.as_ref().map_or_else(|| count(*commits), |addresses| be_counted(addresses, *commits))
}

fn count(commits: u64) -> Result<(), AnyError> {
    let addresses = node_addresses(NODES).join(",");
    let follow = |node| {
        let addresses = addresses.clone();
        thread::spawn(move || open(node, &addresses))
    };
    let followers = [1, 2].map(follow);
    fs::create_dir_all("target")?;
    let mut child = Process::start(
        bound("valgrind")
            .args(["--quiet", "--tool=callgrind", "--separate-callers=100"])
            .arg("--compress-strings=no")
            .arg(format!("--zero-before={COUNTED}"))
            .arg(format!("--dump-after={COUNTED}"))
            .arg(format!("--callgrind-out-file={OUTPUT}"))
            .arg(std::env::current_exe()?)
            .args(["leader", "--counted", &addresses, &commits.to_string()]),
    )?;
    let windows = child.answer(Duration::MAX)?;
    let [second, _third] = followers.map(|opening| opening.join().expect("it does not panic"));
    let second = second?;
    lead(&second, NodeId(1), || {
        commit_singly(&second, LONE_COMMITS / 10)?;
        child.ask("count", Duration::from_millis(PATIENCE_MS))?;
        commit_singly(&second, LONE_COMMITS)
    })?;
    child.wait()?;
    let costs = |count: u32| -> Result<Costs, AnyError> {
        Costs::parse(&fs::read_to_string(format!("{OUTPUT}.{count}"))?, COUNTED)
    };
    println!("{commits} commits in {windows} windows\n");
    println!("instructions for a lone commit");
    for (role, count) in [("leader, with its client", 2), ("follower", 4)] {
        let (busy, idle) = (costs(count)?.total(), costs(count + 1)?.total());
        println!("{:>9}  {role}", busy.saturating_sub(idle) / LONE_COMMITS);
    }
    println!("{}\ncallgrind's output: {OUTPUT}.1 to .5", costs(1)?.describe(commits));
    Ok(())
}

fn open(node: u32, addresses: &str) -> Result<Database, AnyError> {
    let nodes = addresses.split(',').map(ClusterNodeParams::new).collect();
    let mut cluster = ClusterParams::new(node, nodes)
        .with_connect(PATIENCE_MS, 20)
        .with_commit_limit(PATIENCE_MS)
        .with_conn_pool_factor(100);
    (cluster.election_timeout_ms, cluster.departed_after_ms) = (ELECTION_MS, ELECTION_MS);
    cluster.heartbeat_ms = HEARTBEAT_MS;
    // Each commit under way counts as a connection.
    let data = DatabaseParams::default().with_max_connections(2 * UNDER_WAY as u32);
    let options = Options::default().database(data).cluster(cluster);
    let database = Database::open("bench", records::dictionary(), options)?;
    database.spawn_listener()?;
    Ok(database)
}

/// The process that callgrind watches.
fn be_counted(addresses: &str, commits: u64) -> Result<(), AnyError> {
    let database = open(0, addresses)?;
    let windows = || database.cluster_status().map_or(0, |status| status.counters.windows);
    records::load(&database, RECORDS)?;
    let windows = lead(&database, NodeId(0), || {
        commit(&database, commits / 10)?; // keeps the growth of buffers out of the count
        let before = windows();
        counted(&|| commit(&database, commits))?;
        let windows = windows() - before;
        commit_singly(&database, LONE_COMMITS / 10)?;
        counted_beside_idle(&|| commit_singly(&database, LONE_COMMITS))?;
        Ok(windows)
    })?;
    println!("{windows}");
    // The parent sends a line once it leads, and closes the pipe after its commits.
    let wait_for_parent = || Ok(io::stdin().read_line(&mut String::new()).map(drop)?);
    wait_for_parent()?;
    counted_beside_idle(&|| {
        println!("counting");
        wait_for_parent()
    })
}

/// Runs `work` while `node`, which has this database, is the leader.
fn lead<T>(
    database: &Database,
    node: NodeId,
    work: impl FnOnce() -> Result<T, AnyError>,
) -> Result<T, AnyError> {
    let status = || database.cluster_status().ok_or("the leader has ended");
    if status()?.leader != Some(node) {
        database.cluster().ok_or("no cluster")?.transfer_leadership(node)?;
    }
    let (before, result, after) = (status()?, work()?, status()?);
    if (after.leader, after.term) != (Some(node), before.term) {
        return Err("the leader changed during the count; run it again".into());
    }
    Ok(result)
}

/// Counts `work`, and then an idle time of the same length, which has only the work of timers.
fn counted_beside_idle(work: &dyn Fn() -> Result<(), AnyError>) -> Result<(), AnyError> {
    let start = Instant::now();
    counted(work)?;
    let time = start.elapsed();
    counted(&|| {
        thread::sleep(time);
        Ok(())
    })
}

#[inline(never)]
fn counted(work: &dyn Fn() -> Result<(), AnyError>) -> Result<(), AnyError> {
    // Without this the call could become a jump, and callgrind would lose the function.
    std::hint::black_box(work())
}

fn commit_singly(database: &Database, commits: u64) -> Result<(), AnyError> {
    let (mut connection, by_key) = (database.connect()?, database.lookup("Record", "by_key")?);
    let first = database.visible_index().0;
    for stamp in first..first + commits {
        let tx = connection.begin(Access::ReadWrite, Isolation::Snapshot)?;
        records::update(&tx, &by_key, stamp % RECORDS, &records::value(RECORDS + stamp))?;
        tx.commit()?;
        thread::sleep(PAUSE);
    }
    Ok(())
}

fn commit(database: &Database, commits: u64) -> Result<(), AnyError> {
    let (mut connection, by_key) = (database.connect()?, database.lookup("Record", "by_key")?);
    let first = database.visible_index().0;
    let mut under_way: VecDeque<CommitHandle> = VecDeque::new();
    for stamp in first..first + commits {
        if under_way.len() == UNDER_WAY {
            under_way.pop_front().expect("it is full").wait()?;
        }
        let tx = connection.begin(Access::ReadWrite, Isolation::Snapshot)?;
        records::update(&tx, &by_key, stamp % RECORDS, &records::value(RECORDS + stamp))?;
        under_way.push_back(tx.commit_async(CommitOptions::default())?);
    }
    Ok(under_way.into_iter().try_for_each(|commit| commit.wait().map(drop))?)
}
