//! Closed-loop clients: each begins its next operation as soon as it is answered.

use std::sync::{Barrier, OnceLock};
use std::thread;
use std::time::{Duration, Instant, SystemTime, UNIX_EPOCH};

use hdrhistogram::Histogram;

use super::records::{VALUE_BYTES, value};
use super::{Job, Workload};
use crate::AnyError;

/// The most clients there are at a time.
pub(crate) const CLIENTS_MAX: u64 = 256;

/// Each client has its own records, because the bench measures replication and storage, not
/// conflicts.
pub(crate) const RECORDS_EACH: u64 = 400;

/// The step between the records that a client uses: a prime, so that it visits all of them.
const STRIDE: u64 = 7919;

/// How many records all clients have.
pub(crate) const RECORDS: u64 = CLIENTS_MAX * RECORDS_EACH;

/// One client of a database.
pub(crate) trait Client: Send {
    /// Performs the workload's operation once on these existing records; a write gives them the
    /// value. Returns when the operation is done as the workload promises.
    fn perform(
        &mut self,
        workload: Workload,
        records: &[u64],
        value: &[u8; VALUE_BYTES],
    ) -> Result<(), AnyError>;

    /// For a client with several operations under way: waits for all of them, and returns the
    /// latencies since the last call, ns.
    fn settle(&mut self) -> Result<Option<Histogram<u64>>, AnyError> {
        Ok(None)
    }
}

/// Counts the resources that are used while clients work.
pub(crate) trait Meter {
    /// Called when all clients are connected and have done one operation; they wait until it
    /// returns.
    fn begin(&mut self) -> Result<(), AnyError>;

    /// Called when all clients are done and still connected.
    fn end(&mut self) -> Result<(), AnyError>;
}

/// Counts nothing.
impl Meter for () {
    fn begin(&mut self) -> Result<(), AnyError> {
        Ok(())
    }

    fn end(&mut self) -> Result<(), AnyError> {
        Ok(())
    }
}

/// The work of the clients in one turn.
#[derive(Clone, Debug)]
pub(crate) struct Load {
    /// Operations a second, of all clients.
    pub(crate) per_s: f64,
    /// How long each took, ns.
    pub(crate) latencies_ns: Histogram<u64>,
}

impl Load {
    /// Merges the loads of clients that ran at the same time.
    pub(crate) fn join(loads: impl IntoIterator<Item = Load>) -> Load {
        loads.into_iter().fold(Load { per_s: 0.0, latencies_ns: latencies() }, |mut all, load| {
            all.per_s += load.per_s;
            all.latencies_ns += load.latencies_ns;
            all
        })
    }

    /// The latency at this percentile, us.
    pub(crate) fn percentile_us(&self, percent: f64) -> f64 {
        self.latencies_ns.value_at_quantile(percent / 100.0) as f64 / 1e3
    }
}

/// The longest latency that is recorded, ns; longer ones are clamped to it.
const LATENCY_MAX_NS: u64 = 60_000_000_000;

/// An empty histogram of latencies, accurate to one percent.
pub(crate) fn latencies() -> Histogram<u64> {
    Histogram::new_with_max(LATENCY_MAX_NS, 2).expect("two digits are allowed")
}

/// Lets clients work, each on `records_each` records of its own; `connect` returns the client with
/// a given number. Each client does one operation before the clock starts.
pub(crate) fn drive<'w>(
    (workload, time): (Workload, Duration),
    clients: &[u64],
    records_each: u64,
    meter: &mut dyn Meter,
    connect: impl Fn(u64) -> Result<Box<dyn Client + 'w>, AnyError> + Sync,
) -> Result<Load, AnyError> {
    let (ready, go) = (Barrier::new(clients.len() + 1), Barrier::new(clients.len() + 1));
    // Each turn writes new values, because a server may skip a write that changes nothing.
    let now_ns = SystemTime::now().duration_since(UNIX_EPOCH)?.as_nanos() as u64;
    let start = OnceLock::<Instant>::new();
    let run = |number: u64| {
        let first = number * records_each;
        let mut records = [0; 10];
        let mut perform = |client: &mut dyn Client, stamp: u64| {
            let records = &mut records[..workload.records()];
            for (at, record) in (stamp * records.len() as u64..).zip(records.iter_mut()) {
                *record = first + at * STRIDE % records_each;
            }
            client.perform(workload.operation(number + stamp), records, &value(now_ns + stamp))
        };
        let begun = connect(number).and_then(|mut client| {
            perform(&mut *client, 0)?;
            client.settle()?;
            Ok(client)
        });
        ready.wait(); // even after an error, because the others wait for this client
        go.wait();
        let mut client = begun?;
        let start = start.get().expect("set before the word to go");
        let (mut taken, mut last, mut done) = (latencies(), start.elapsed(), 0);
        while last < time {
            done += 1;
            perform(&mut *client, done)?;
            let now = start.elapsed();
            taken.saturating_record((now - last).as_nanos() as u64);
            last = now;
        }
        if let Some(own) = client.settle()? {
            (taken, last) = (own, start.elapsed());
        }
        Ok((client, taken, last))
    };
    thread::scope(|scope| {
        let threads: Vec<_> = clients.iter().map(|client| scope.spawn(|| run(*client))).collect();
        ready.wait();
        let begun = meter.begin();
        start.set(Instant::now()).expect("only set here");
        go.wait();
        let done = threads.into_iter().map(|thread| thread.join().expect("it gives its errors"));
        let done = done.collect::<Result<Vec<_>, AnyError>>();
        begun?;
        let done = done?;
        meter.end()?;
        // When threads share processors, some begin late and others end early, so the rate is taken
        // over the time of all together.
        let time = done.iter().map(|(_, _, last)| *last).max().unwrap_or_default();
        let mut latencies_ns = latencies();
        done.iter().for_each(|(_, taken, _)| latencies_ns += taken);
        Ok(Load { per_s: latencies_ns.len() as f64 / time.as_secs_f64(), latencies_ns })
    })
}

/// [`drive`] with the clients of each node; `connect` returns a client of the given node.
pub(crate) fn drive_nodes<'w>(
    job: &Job,
    meter: &mut dyn Meter,
    connect: impl Fn(usize) -> Result<Box<dyn Client + 'w>, AnyError> + Sync,
) -> Result<Load, AnyError> {
    let node_of = |client: u64| job.clients.iter().position(|all| all.contains(&client));
    drive((job.workload, job.time), &job.clients.concat(), RECORDS_EACH, meter, |client| {
        connect(node_of(client).expect("each client has its node"))
    })
}
