//! The cost of conflicts: three clients that add one to the same record, each reading it first and
//! trying again after a conflict.
//!
//! The clients are at three nodes of a cluster in memory, or at one database on disk. Each setting
//! is run with a hand-written retry loop and with `transact`. All cases take turns; the medians of
//! the rounds are printed. An attempt is *stale* if it read the same value as the attempt that lost
//! before it: it was bound to fail.
//!
//! `contention [--quick]`: one short round, to see that it works.
#![allow(clippy::print_stdout, reason = "a command talks to its user")]

use std::fs;
use std::sync::Barrier;
use std::thread;
use std::time::{Duration, Instant};

use quorate::{
    Access, ClusterNodeParams, ClusterParams, Connection, Database, Dictionary, Durability,
    Isolation, Options, Transaction, Value,
};
use quorate_benches::clusters::AnyError;
use quorate_benches::clusters::place::{Place, free_ports};

const SCHEMA: &str = "
    declare database contention;
    class Counter { unsigned<4> id; signed<8> value; unique tree<id> by_id; };
";

const CLIENTS: usize = 3;

/// The kernel's unit of processor time, the same on all machines.
const TICK_US: f64 = 10_000.0;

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

fn main() -> Result<(), AnyError> {
    let is_quick = std::env::args().any(|arg| arg == "--quick");
    let (rounds, time) = if is_quick { (1, 200) } else { (9, 1_000) };
    let place = Place::on_disk("contention")?;
    let cluster = open_cluster()?;
    let durable = Durability::sync(place.path().join("data"));
    let alone = Database::open("contention", dictionary()?, Options::default().durable(durable))?;
    let settings = [("three nodes in memory", cluster), ("one database on disk", vec![alone; 3])];
    for (_, clients) in &settings {
        clients[0].transact(Isolation::Snapshot, |tx| {
            let fields = [("id", Value::Unsigned(1)), ("value", Value::Signed(0))];
            tx.insert_values("Counter", &fields).map(drop)
        })?;
    }
    let kinds = [("begin and commit in a loop", Retry::Loop), ("transact", Retry::Transact)];
    let mut done = vec![Vec::new(); settings.len() * kinds.len()];
    for _ in 0..rounds {
        let mut places = done.iter_mut();
        for (_, databases) in &settings {
            for (_, retry) in kinds {
                let place = places.next().expect("one for each");
                place.push(run(databases, retry, Duration::from_millis(time))?);
            }
        }
    }
    let mut done = done.iter();
    for (setting, _) in &settings {
        println!("{setting}");
        for (kind, _) in kinds {
            describe(kind, done.next().expect("one for each"));
        }
    }
    Ok(())
}

fn describe(kind: &str, rounds: &[Round]) {
    let median = |figure: fn(&Round) -> f64| {
        let mut figures: Vec<f64> = rounds.iter().map(figure).collect();
        figures.sort_by(f64::total_cmp);
        figures[figures.len() / 2]
    };
    println!(
        "  {kind:<27} {:>6.0} commits/s, {:>5.2} conflicts a commit, {:>5.2} attempts were stale; \
         clients have {:.0} to {:.0} % of the commits; {:.0} us of processor time a commit",
        median(|round| round.commits_per_s),
        median(|round| round.conflicts_per_commit),
        median(|round| round.stale_per_commit),
        median(|round| round.shares[0]),
        median(|round| round.shares[1]),
        median(|round| round.cpu_us_per_commit),
    );
}

/// Runs one round, with one client at each database.
fn run(databases: &[Database], retry: Retry, time: Duration) -> Result<Round, AnyError> {
    let together = Barrier::new(databases.len() + 1);
    let client = |database: &Database| {
        let connection = database.connect();
        together.wait();
        add(&mut connection?, retry, time)
    };
    let client = &client;
    let (done, cpu_us, taken) = thread::scope(|scope| {
        let clients: Vec<_> =
            databases.iter().map(|database| scope.spawn(move || client(database))).collect();
        together.wait();
        let (before_us, start) = (processor_us()?, Instant::now());
        let done = clients.into_iter().map(|client| client.join().expect("it gives its errors"));
        let done = done.collect::<Result<Vec<Done>, AnyError>>()?;
        Ok::<_, AnyError>((done, processor_us()? - before_us, start.elapsed()))
    })?;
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

/// Processor time of this process so far, its own and the kernel's for it.
fn processor_us() -> Result<f64, AnyError> {
    let stat = fs::read_to_string("/proc/self/stat")?;
    // The name, in brackets, may contain anything; the times are the 12th and 13th field after it.
    let (_, rest) = stat.rsplit_once(')').ok_or("the kernel names no process")?;
    let times = rest.split_ascii_whitespace().skip(11).take(2).map(str::parse::<u64>);
    Ok(times.sum::<Result<u64, _>>()? as f64 * TICK_US)
}

fn dictionary() -> Result<Dictionary, AnyError> {
    Ok(Dictionary::parse(SCHEMA)?)
}

/// Three nodes, which all listen.
fn open_cluster() -> Result<Vec<Database>, AnyError> {
    let ports = free_ports(CLIENTS)?;
    let nodes: Vec<_> =
        ports.iter().map(|port| ClusterNodeParams::new(format!("127.0.0.1:{port}"))).collect();
    let open = |id: usize| {
        let options = Options::default().cluster(ClusterParams::new(id as u32, nodes.clone()));
        let database = Database::open("contention", dictionary()?, options)?;
        database.spawn_listener()?;
        Ok(database)
    };
    let open = &open;
    thread::scope(|scope| {
        let opening: Vec<_> = (0..CLIENTS).map(|id| scope.spawn(move || open(id))).collect();
        opening.into_iter().map(|opened| opened.join().expect("it gives its errors")).collect()
    })
}
