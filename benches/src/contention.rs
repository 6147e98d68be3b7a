//! The cost of conflicts: three clients that add one to the same record, each reading it first and
//! trying again after a conflict.
//!
//! The clients are at three nodes of a cluster in memory, or at one database on disk. Each setting
//! is run with a hand-written retry loop and with `transact`. All cases take turns; the medians of
//! the rounds are printed. An attempt is *stale* if it read the same value as the attempt that lost
//! before it: it was bound to fail.

use std::sync::Barrier;
use std::time::{Duration, Instant};

use quorate::{
    Access, Connection, Database, DatabaseParams, Dictionary, Durability, Isolation, Options,
    Transaction, Value,
};
use quorate_bench_report::{Row, median};

use crate::clusters::place::Place;
use crate::local::open_cluster;
use crate::machine::processor_us;
use crate::rounds::in_threads;
use crate::{AnyError, Length};

const SCHEMA: &str = "
    declare database contention;
    class Counter { unsigned<4> id; signed<8> value; unique tree<id> by_id; };
";

const CLIENTS: usize = 3;

/// How a client tries again.
#[derive(Clone, Copy, PartialEq)]
enum Retry {
    /// It begins and commits until there is no conflict.
    Loop,
    /// `transact` does that.
    Transact,
}

/// The work of one client in one round.
#[derive(Clone, Copy, Default)]
struct Done {
    commits: u64,
    conflicts: u64,
    stale: u64,
}

/// The work of all clients in one round.
#[derive(Clone, Copy)]
struct Round {
    commits_per_s: f64,
    conflicts_per_commit: f64,
    stale_per_commit: f64,
    /// Commits of the client with the fewest, and of the one with the most, in percent of all.
    shares: [f64; 2],
    cpu_us_per_commit: f64,
}

pub(crate) fn run(length: Length) -> Result<Vec<Row>, AnyError> {
    let (rounds, time) = if length.quick { (1, 200) } else { (9, 1_000) };
    let place = Place::on_disk("contention")?;
    let cluster = open_cluster(SCHEMA, &DatabaseParams::default())?;
    let durable = Durability::sync(place.path().join("data"));
    let alone = Database::open(
        "contention",
        Dictionary::parse(SCHEMA)?,
        Options::default().durable(durable),
    )?;
    let settings = [("three nodes in memory", cluster), ("one database on disk", vec![alone; 3])];
    for (_, clients) in &settings {
        clients[0].transact(Isolation::Snapshot, |tx| {
            let fields = [("id", Value::Unsigned(1)), ("value", Value::Signed(0))];
            tx.insert_values("Counter", &fields).map(drop)
        })?;
    }
    let kinds = [("begin and commit in a loop", Retry::Loop), ("transact", Retry::Transact)];
    let cases = settings.iter().flat_map(|setting| kinds.map(|kind| (setting, kind, Vec::new())));
    let mut cases: Vec<_> = cases.collect();
    for _ in 0..rounds {
        for ((_, databases), (_, retry), done) in &mut cases {
            done.push(round(databases, *retry, Duration::from_millis(time))?);
        }
    }
    Ok(cases.iter().map(|((setting, _), (kind, _), done)| row(setting, kind, done)).collect())
}

fn row(setting: &str, kind: &'static str, rounds: &[Round]) -> Row {
    let median = |figure: fn(&Round) -> f64| median(rounds.iter().map(figure));
    Row::new(setting, kind, "commits/s", rounds.iter().map(|round| round.commits_per_s))
        .threads(CLIENTS)
        .with("conflicts_per_commit", median(|round| round.conflicts_per_commit))
        .with("stale_per_commit", median(|round| round.stale_per_commit))
        .with("least_share_percent", median(|round| round.shares[0]))
        .with("most_share_percent", median(|round| round.shares[1]))
        .with("cpu_us_per_commit", median(|round| round.cpu_us_per_commit))
}

/// Runs one round, with one client at each database.
fn round(databases: &[Database], retry: Retry, time: Duration) -> Result<Round, AnyError> {
    let connections = databases.iter().map(Database::connect).collect::<Result<Vec<_>, _>>()?;
    let together = Barrier::new(databases.len());
    let (before_us, start) = (processor_us(std::process::id())?, Instant::now());
    let done = in_threads(connections, |mut connection| {
        together.wait();
        add(&mut connection, retry, time)
    })?;
    let (cpu_us, taken) = (processor_us(std::process::id())? - before_us, start.elapsed());
    let sum = |count: fn(&Done) -> u64| done.iter().map(count).sum::<u64>() as f64;
    let commits = sum(|done| done.commits);
    let mut shares: Vec<f64> =
        done.iter().map(|done| done.commits as f64 * 100.0 / commits).collect();
    shares.sort_by(f64::total_cmp);
    Ok(Round {
        commits_per_s: commits / taken.as_secs_f64(),
        conflicts_per_commit: sum(|done| done.conflicts) / commits,
        stale_per_commit: sum(|done| done.stale) / commits,
        shares: [shares[0], shares[CLIENTS - 1]],
        cpu_us_per_commit: cpu_us / commits,
    })
}

/// Increments the counter repeatedly for `time`.
fn add(connection: &mut Connection, retry: Retry, time: Duration) -> Result<Done, AnyError> {
    let start = Instant::now();
    let mut done = Done::default();
    while start.elapsed() < time {
        let (mut attempts, mut lost_with) = (0, None);
        let mut increment = |tx: &Transaction<'_>| {
            let found = tx.find_record("Counter", "by_id", &[Value::Unsigned(1)])?;
            let (counter, record) = found.expect("it was inserted before anybody began");
            let Value::Signed(value) = record.value("value")? else { unreachable!("it is signed") };
            done.stale += u64::from(lost_with.replace(value) == Some(value));
            attempts += 1;
            tx.update_fields(counter, &[("value", Value::Signed(value + 1))])
        };
        match retry {
            Retry::Transact => connection.transact(Isolation::Snapshot, increment)?,
            Retry::Loop => loop {
                let tx = connection.begin(Access::ReadWrite, Isolation::Snapshot)?;
                increment(&tx)?;
                match tx.commit() {
                    Ok(_) => break,
                    Err(error) if error.is_retryable() => {}
                    Err(error) => return Err(error.into()),
                }
            },
        }
        done.commits += 1;
        done.conflicts += attempts - 1;
    }
    Ok(done)
}
