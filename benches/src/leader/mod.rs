//! The leader's instructions for one commit, by stage, counted by callgrind.
//!
//! The leader is a child process under callgrind. Its one client updates a record a commit, with up
//! to 64 commits under way. The two followers run in this process. The kernel is not counted.

mod stages;

use std::collections::VecDeque;
use std::{fs, thread};

use quorate::{
    Access, ClusterNodeParams, ClusterParams, CommitHandle, CommitOptions, Database,
    DatabaseParams, Isolation, NodeId, Options,
};
use quorate_kit::process::bound;

use crate::AnyError;
use crate::clusters::place::node_addresses;
use crate::clusters::{NODES, records};
use stages::Costs;

/// Callgrind's output. It is kept, for other tools.
const OUTPUT: &str = "target/leader.callgrind";

const RECORDS: u64 = 10_000;

const UNDER_WAY: usize = 64;

/// Callgrind makes the leader fifty times as slow, which must not start an election.
const ELECTION_MS: u64 = 10_000;

const PATIENCE_MS: u64 = 120_000;

#[derive(clap::Args)]
pub(crate) struct Arguments {
    /// The number of counted commits.
    #[arg(default_value_t = 20_000, value_parser = clap::value_parser!(u64).range(1..))]
    commits: u64,
    /// Be the process that callgrind watches, in a cluster with these addresses.
    #[arg(long, hide = true)]
    counted: Option<String>,
}

pub(crate) fn run(Arguments { commits, counted }: &Arguments) -> Result<(), AnyError> {
    counted.as_ref().map_or_else(|| count(*commits), |addresses| lead(addresses, *commits))
}

fn count(commits: u64) -> Result<(), AnyError> {
    let addresses = node_addresses(NODES).join(",");
    let follow = |node| {
        let addresses = addresses.clone();
        thread::spawn(move || open(node, &addresses))
    };
    let followers = [1, 2].map(follow);
    fs::create_dir_all("target")?;
    let function = concat!(module_path!(), "::counted_commits");
    let ended = bound("valgrind")
        .args(["--quiet", "--tool=callgrind", "--separate-callers=100", "--compress-strings=no"])
        .arg(format!("--zero-before={function}"))
        .arg(format!("--dump-after={function}"))
        .arg(format!("--callgrind-out-file={OUTPUT}"))
        .arg(std::env::current_exe()?)
        .args(["leader", "--counted", &addresses, &commits.to_string()])
        .status()?;
    if !ended.success() {
        return Err("the counted process failed; it said why above".into());
    }
    drop(followers);
    // The first dump has the commits, and the last one the end of the process.
    fs::rename(format!("{OUTPUT}.1"), OUTPUT)?;
    let costs = Costs::parse(&fs::read_to_string(OUTPUT)?, function)?;
    println!("{}\ncallgrind's output: {OUTPUT}", costs.describe(commits));
    Ok(())
}

fn open(node: u32, addresses: &str) -> Result<Database, AnyError> {
    let nodes = addresses.split(',').map(ClusterNodeParams::new).collect();
    let mut cluster = ClusterParams::new(node, nodes)
        .with_connect(PATIENCE_MS, 20)
        .with_commit_limit(PATIENCE_MS)
        .with_conn_pool_factor(100);
    (cluster.election_timeout_ms, cluster.departed_after_ms) = (ELECTION_MS, ELECTION_MS);
    // Each commit under way counts as a connection.
    let data = DatabaseParams::default().with_max_connections(2 * UNDER_WAY as u32);
    let options = Options::default().database(data).cluster(cluster);
    let database = Database::open("bench", records::dictionary(), options)?;
    database.spawn_listener()?;
    Ok(database)
}

/// The process that callgrind watches.
fn lead(addresses: &str, commits: u64) -> Result<(), AnyError> {
    let database = open(0, addresses)?;
    let status = || database.cluster_status().ok_or("the leader has ended");
    records::load(&database, RECORDS)?;
    if status()?.leader != Some(NodeId(0)) {
        database.cluster().ok_or("no cluster")?.transfer_leadership(NodeId(0))?;
    }
    commit(&database, commits / 10)?; // keeps the growth of buffers out of the count
    let before = status()?;
    counted_commits(&database, commits)?;
    let after = status()?;
    if (after.leader, after.term) != (Some(NodeId(0)), before.term) {
        return Err("the counted node did not lead all the time; run it again".into());
    }
    let windows = after.counters.windows - before.counters.windows;
    println!("{commits} commits in {windows} windows\n");
    Ok(())
}

#[inline(never)]
fn counted_commits(database: &Database, commits: u64) -> Result<(), AnyError> {
    // Without this the call could become a jump, and callgrind would lose the function.
    std::hint::black_box(commit(database, commits))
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
