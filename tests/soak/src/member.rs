//! One process: a node, a guest or a worker that runs writers and carries out [`Order`]s, one at a
//! time. It judges nothing, and ends with its conductor.

use std::io::{self, BufRead as _};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::thread::{self, JoinHandle};

use quorate::{
    ClusterMember, ClusterNodeParams, ClusterParams, Database, DatabaseParams, Durability,
    Freshness, GuestOptions, NodeId, Options, ProblemKind,
};
use quorate_kills::node::{Writers, say};
use quorate_kills::process::Word;
use quorate_kit::process::end_with_parent;
use quorate_kit::{Result, Trouble};
use quorate_sql::{Session, SqlValue};
use serde_json::{Value, json};

use crate::items::{self, Gauges};
use crate::protocol::{NODES, Order, Setup, Status};
#[cfg(feature = "since-7988771f")]
use crate::recent;

/// How long a node waits for the others, which may have gigabytes to read.
const CONNECT_MS: u64 = 600_000;

struct Member {
    number: usize,
    database: Database,
    gauges: Arc<Gauges>,
    /// The timed writer, and the flag that stops it.
    timed: Option<(JoinHandle<()>, Arc<AtomicBool>)>,
}

/// Runs until standard input ends.
pub(crate) fn run() -> Result<()> {
    // Older releases raise SIGPIPE when they write to a peer that has died.
    #[cfg(feature = "since-7988771f")]
    quorate_kit::sigpipe::restore_default();
    end_with_parent().map_err(Trouble::doing("binding its life"))?;
    let filter = std::env::var("QUORATE_LOG").unwrap_or_else(|_| "info".to_owned());
    tracing_subscriber::fmt().with_env_filter(filter).with_writer(io::stderr).init();
    let mut lines = io::stdin().lock().lines().map_while(io::Result::ok);
    let Some(first) = lines.next() else { return Ok(()) };
    let setup: Setup = serde_json::from_str(&first).map_err(Trouble::doing("the setup"))?;
    let (number, database) = (setup.number, open(&setup)?);
    let mut writers = Writers::new(&database, number as u32..number as u32 + 1);
    let gauges = Arc::<Gauges>::default();
    let watched = Arc::clone(&gauges);
    thread::spawn(move || watched.watch_machine());
    let mut member = Member { number, database, gauges, timed: None };
    answer(Ok(Value::Null));
    for line in lines {
        match serde_json::from_str(&line) {
            Ok(order) => answer(member.obey(order)),
            Err(_) => writers.obey(&line)?,
        }
    }
    Ok(())
}

/// All parameters are the defaults, except for the size of the data and the wait at the start.
fn open(setup: &Setup) -> Result<Database> {
    #[cfg(feature = "since-7988771f")]
    if crate::protocol::WORKERS.contains(&setup.number) {
        return recent::attach(setup.host).map_err(Trouble::doing("attaching"));
    }
    let data = DatabaseParams::default().with_segment_size_bytes(setup.segment_bytes);
    if setup.number >= NODES {
        let options = GuestOptions::default().with_database(data);
        let guest = Database::visit(&setup.addresses[setup.host], options);
        return guest.map_err(Trouble::doing("visiting"));
    }
    let nodes = setup.addresses.iter().map(ClusterNodeParams::new).collect();
    let mut cluster = ClusterParams::new(setup.number as u32, nodes);
    cluster.connect_timeout_ms = CONNECT_MS;
    if let Some(listen) = &setup.listen {
        cluster = cluster.with_listen(listen);
    }
    let disk = Durability::sync(&setup.folder);
    let options = Options::default().database(data).durable(disk).cluster(cluster);
    let dictionary = items::dictionary(setup.renames)?;
    #[cfg(feature = "since-7988771f")]
    let (dictionary, options) = recent::equip(setup, dictionary, options)?;
    let database = Database::open("kills", dictionary, options);
    let database = database.map_err(Trouble::doing("opening"))?;
    let listener = database.spawn_listener().map_err(Trouble::doing("listening"))?;
    let node = setup.number;
    thread::spawn(move || say(&Word::Wrong(format!("node {node} ended: {:?}", listener.join()))));
    Ok(database)
}

fn answer(result: Result<Value>) {
    say(&Word::Answer(json!(result.map_err(|trouble| trouble.to_string())).to_string()));
}

impl Member {
    fn obey(&mut self, order: Order) -> Result<Value> {
        match order {
            Order::Insert { keys, each } => {
                return Ok(json!(items::insert(&self.database, keys, each)?));
            }
            Order::Filling(mib) => {
                return Ok(json!(items::filling(&self.database, mib).map_err(Trouble::new)?));
            }
            Order::Count => return Ok(json!(items::count(&self.database)?)),
            Order::Meter => return Ok(json!(self.gauges.read())),
            Order::Status => return Ok(json!(self.status()?)),
            Order::Sql(statement) => {
                return Ok(json!(self.sql(&statement, Freshness::Linearizable)?));
            }
            #[cfg(feature = "since-05df981c")]
            Order::CurrentSql(query) => {
                let has_lease = self.database.connect().map_err(Trouble::new)?.has_lease();
                return Ok(json!((self.sql(&query, Freshness::Current)?, has_lease)));
            }
            #[cfg(not(feature = "since-05df981c"))]
            Order::CurrentSql(_) => return Err(Trouble::new("this release has no current reads")),
            Order::Update(items) => self.update(items)?,
            Order::ResetMeter => self.gauges.reset(),
            Order::Lead(node) => {
                let cluster = self.database.cluster().ok_or_else(no_node)?;
                cluster.transfer_leadership(NodeId(node as u32)).map_err(Trouble::new)?;
            }
            Order::DelaySyncs(ms) => quorate_syncs::delay(ms),
            #[cfg(feature = "since-7988771f")]
            Order::Recent(order) => return recent::obey(&self.database, order),
            #[cfg(not(feature = "since-7988771f"))]
            Order::Recent(_) => return Err(Trouble::new("this release is too old for that")),
        }
        Ok(Value::Null)
    }

    fn update(&mut self, items: Option<u64>) -> Result<()> {
        if let Some((thread, rests)) = self.timed.take() {
            rests.store(true, Ordering::Relaxed);
            thread.join().map_err(|_| Trouble::new("the timed writer panicked"))?;
        }
        let Some(items) = items else { return Ok(()) };
        let (database, gauges) = (self.database.clone(), Arc::clone(&self.gauges));
        let (number, rests) = (self.number, Arc::<AtomicBool>::default());
        let flag = Arc::clone(&rests);
        let thread = thread::spawn(move || {
            if let Err(trouble) = items::update(&database, (number, items), &gauges, &rests) {
                say(&Word::Wrong(format!("the timed writer of process {number}: {trouble}")));
            }
        });
        self.timed = Some((thread, flag));
        Ok(())
    }

    fn status(&self) -> Result<Status> {
        let status = self.database.cluster_status().ok_or_else(no_node)?;
        let problems = status.problems();
        let disks = problems.iter().filter(|problem| problem.kind == ProblemKind::Storage);
        let takes_part = |member: &ClusterMember| member.rank > 0 && member.health.is_some();
        Ok(Status {
            term: status.term,
            leader: status.leader.map(|node| node.0 as usize),
            is_sound: status.ready && problems.is_empty() && status.members.iter().all(takes_part),
            bad_disks: disks.filter_map(|problem| Some(problem.node?.0 as usize)).collect(),
            images_sent: status.counters.images_sent,
            images_installed: status.counters.images_installed,
        })
    }

    fn sql(&self, statement: &str, freshness: Freshness) -> Result<Option<i64>> {
        let connection = self.database.connect().map_err(Trouble::new)?;
        connection.fresh(freshness, None).map_err(Trouble::new)?;
        let mut session = Session::new(&self.database).map_err(Trouble::new)?;
        let rows = session.query(statement, ()).and_then(|rows| rows.into_vec());
        Ok(match rows.map_err(Trouble::doing(statement))?.concat().first() {
            Some(SqlValue::Integer(number)) => Some(*number),
            _ => None,
        })
    }
}

fn no_node() -> Trouble {
    Trouble::new("this process is a guest, or its node has ended")
}
