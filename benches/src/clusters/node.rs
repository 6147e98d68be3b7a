//! One node of a Quorate cluster: a program with threads that commit, like any program that embeds
//! the database.

use std::collections::VecDeque;
use std::hint::black_box;
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicU64, Ordering};
use std::thread;
use std::time::{Duration, Instant};

use hdrhistogram::Histogram;
use quorate::{
    Access, ClusterNodeParams, ClusterParams, CommitHandle, CommitOptions, Connection, Database,
    DatabaseParams, Durability, Freshness, Isolation, Lookup, Options, TlsParams, Transaction,
};
use quorate_kit::process::end_with_parent;

use super::Workload;
use super::load::{CLIENTS_MAX, Client, RECORDS_EACH, drive, latencies};
use super::orders::obey;
use super::records::{VALUE_BYTES, dictionary, load, read, successor, update};
use crate::AnyError;

/// The kind of clients that wait for each commit.
pub(crate) const BLOCKING: &str = "blocking";

/// The kind of clients that have many commits under way.
pub(crate) const PIPELINED: &str = "pipelined";

/// The kind of clients that wait for each commit, and read under leases.
pub(crate) const CURRENT: &str = "current";

/// The time between two reads of the thread that keeps a node's lease.
const PROBE_PAUSE: Duration = Duration::from_millis(5);

/// How long a cluster may take to form, ms.
const FORM_MS: u64 = 60_000;

/// How many commits a pipelined client has under way, if it has enough records.
const UNDER_WAY: usize = 64;

/// A thread that waits for each commit.
pub(crate) struct Blocking {
    connection: Connection,
    by_key: Lookup,
    /// How it reads every acknowledged write.
    freshness: Freshness,
}

impl Blocking {
    /// Connects to a database with the bench's records.
    pub(crate) fn connect(database: &Database) -> Result<Blocking, AnyError> {
        let by_key = database.lookup("Record", "by_key")?;
        Ok(Blocking { connection: database.connect()?, by_key, freshness: Freshness::Linearizable })
    }

    fn read(&mut self, record: u64, freshness: Freshness) -> Result<(), AnyError> {
        let access = (Access::ReadOnly, Isolation::Snapshot);
        let tx = self.connection.begin_fresh(access.0, access.1, freshness)?;
        black_box(read(&tx, &self.by_key, record)?);
        Ok(())
    }
}

/// Performs one operation of a writing workload in a transaction.
fn write(
    tx: &Transaction<'_>,
    by_key: &Lookup,
    workload: Workload,
    records: &[u64],
    value: &[u8; VALUE_BYTES],
) -> Result<(), quorate::Error> {
    if workload == Workload::Rmw {
        let found = read(tx, by_key, records[0])?;
        return update(tx, by_key, records[0], &successor(&found));
    }
    records.iter().try_for_each(|record| update(tx, by_key, *record, value))
}

impl Client for Blocking {
    fn perform(
        &mut self,
        workload: Workload,
        records: &[u64],
        value: &[u8; VALUE_BYTES],
    ) -> Result<(), AnyError> {
        match workload {
            Workload::ReadLinearizable => self.read(records[0], self.freshness),
            Workload::ReadLocal => self.read(records[0], Freshness::Local),
            _ => {
                let Blocking { connection, by_key, .. } = self;
                let write = |tx: &Transaction<'_>| write(tx, by_key, workload, records, value);
                Ok(connection.transact(Isolation::Snapshot, write)?)
            }
        }
    }
}

/// A thread that has many commits under way. It waits for the oldest when there are enough.
struct Pipelined {
    client: Blocking,
    under_way: VecDeque<(Instant, CommitHandle)>,
    taken_ns: Histogram<u64>,
}

impl Pipelined {
    fn wait_for_oldest(&mut self) -> Result<(), AnyError> {
        if let Some((begun, commit)) = self.under_way.pop_front() {
            commit.wait()?;
            self.taken_ns.saturating_record(begun.elapsed().as_nanos() as u64);
        }
        Ok(())
    }
}

impl Client for Pipelined {
    fn perform(
        &mut self,
        workload: Workload,
        records: &[u64],
        value: &[u8; VALUE_BYTES],
    ) -> Result<(), AnyError> {
        // It must not come back to a record whose last commit is still under way.
        let most = UNDER_WAY.min(RECORDS_EACH as usize / records.len() - 1);
        while self.under_way.len() >= most {
            self.wait_for_oldest()?;
        }
        let begun = Instant::now();
        let Blocking { connection, by_key, .. } = &mut self.client;
        let tx = connection.begin(Access::ReadWrite, Isolation::Snapshot)?;
        write(&tx, by_key, workload, records, value)?;
        self.under_way.push_back((begun, tx.commit_async(CommitOptions::default())?));
        Ok(())
    }

    fn settle(&mut self) -> Result<Option<Histogram<u64>>, AnyError> {
        while !self.under_way.is_empty() {
            self.wait_for_oldest()?;
        }
        Ok(Some(std::mem::replace(&mut self.taken_ns, latencies())))
    }
}

/// Opens a database, alone or as a node of a cluster. `disk` is its folder and the bytes of log
/// between checkpoints, or `None` for a database in memory.
pub(crate) fn open(
    disk: Option<(&Path, u64)>,
    cluster: Option<(u32, &[String])>,
) -> Result<Database, AnyError> {
    open_with(disk, cluster, None, None)
}

fn open_with(
    disk: Option<(&Path, u64)>,
    cluster: Option<(u32, &[String])>,
    tls: Option<TlsParams>,
    arbiter: Option<&str>,
) -> Result<Database, AnyError> {
    // Each commit under way counts as a connection.
    let commits = CLIENTS_MAX as u32 * UNDER_WAY as u32;
    let params = DatabaseParams::default()
        .with_max_connections(commits + 8)
        .with_segment_size_bytes(4 << 30);
    let mut options = Options::default().database(params);
    if let Some((folder, checkpoint_bytes)) = disk {
        options = options.durable(Durability::sync(folder).checkpoint_bytes(checkpoint_bytes));
    }
    if let Some((node, addresses)) = cluster {
        let nodes = addresses.iter().map(ClusterNodeParams::new).collect();
        let cluster = ClusterParams::new(node, nodes).with_connect(FORM_MS, 20).with_insecure(true);
        let mut cluster = cluster.with_conn_pool_factor(100);
        if let Some(tls) = tls {
            cluster = cluster.with_tls(tls);
        }
        if let Some(arbiter) = arbiter {
            cluster = cluster.with_arbiter(arbiter);
        }
        options = options.cluster(cluster);
    }
    Ok(Database::open("bench", dictionary(), options)?)
}

#[derive(clap::Args)]
pub(crate) struct Arguments {
    node: u32,
    #[arg(value_delimiter = ',', required = true)]
    addresses: Vec<String>,
    /// The folder of a node on disk.
    #[arg(long, requires = "checkpoint_bytes")]
    folder: Option<PathBuf>,
    #[arg(long)]
    checkpoint_bytes: Option<u64>,
    /// The node's certificate, its key and the CA's certificate.
    #[arg(long, num_args = 3)]
    tls: Option<Vec<PathBuf>>,
    /// Keep a read lease.
    #[arg(long)]
    current: bool,
    /// The address of a pair's arbiter.
    #[arg(long)]
    arbiter: Option<String>,
}

/// The current reads of [`probe`] since its first lease, and those that had to ask the leader.
static PROBES: AtomicU64 = AtomicU64::new(0);
static MISSES: AtomicU64 = AtomicU64::new(0);

/// Keeps the node's lease until the process ends.
fn probe(connection: &Connection) {
    loop {
        let has_lease = connection.has_lease();
        if has_lease || PROBES.load(Ordering::Relaxed) > 0 {
            PROBES.fetch_add(1, Ordering::Relaxed);
            MISSES.fetch_add(u64::from(!has_lease), Ordering::Relaxed);
        }
        thread::sleep(PROBE_PAUSE);
    }
}

/// A node's answer to `margin`.
pub(crate) fn margin(voters: usize, can_lose: Option<u32>) -> String {
    can_lose.map_or_else(|| "no quorum".to_owned(), |it| format!("{voters} voters, can lose {it}"))
}

pub(crate) fn run(arguments: &Arguments) -> Result<(), AnyError> {
    end_with_parent()?;
    let Arguments { node, addresses, folder, checkpoint_bytes, tls, current, arbiter } = arguments;
    let disk = folder.as_deref().zip(*checkpoint_bytes);
    let tls = tls.as_ref().map(|files| TlsParams::new(&files[0], &files[1], &files[2]));
    let database = open_with(disk, Some((*node, addresses)), tls, arbiter.as_deref())?;
    let listener = database.spawn_listener()?;
    if *current {
        let connection = database.connect()?;
        thread::spawn(move || probe(&connection));
    }
    obey(
        |order, meter| {
            let connect = |_| {
                let mut client = Blocking::connect(&database)?;
                if order.kind == CURRENT {
                    client.freshness = Freshness::Current;
                }
                if order.kind != PIPELINED {
                    return Ok(Box::new(client) as Box<dyn Client>);
                }
                let (under_way, taken_ns) = (VecDeque::new(), latencies());
                Ok(Box::new(Pipelined { client, under_way, taken_ns }) as _)
            };
            drive((order.workload, order.time), &order.clients, RECORDS_EACH, meter, connect)
        },
        |words| match words {
            ["leader"] => {
                let leader = database.cluster_status().and_then(|status| status.leader);
                Ok(leader.map_or_else(String::new, |leader| leader.0.to_string()))
            }
            ["margin"] => {
                let status = database.cluster_status().ok_or("no node")?;
                let voters = status.members.iter().filter(|member| member.rank > 0).count();
                Ok(margin(voters, status.can_lose()))
            }
            ["probes"] => {
                let [misses, all] = [&MISSES, &PROBES].map(|count| count.load(Ordering::Relaxed));
                Ok(format!("{misses} of {all}"))
            }
            ["load", records] => {
                load(&database, records.parse()?)?;
                Ok(String::new())
            }
            _ => Err(format!("unknown: {words:?}").into()),
        },
    )?;
    drop(database);
    if !*current {
        listener.join()?; // else the probe keeps the node open
    }
    Ok(())
}
