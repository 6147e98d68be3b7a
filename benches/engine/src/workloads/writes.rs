//! Workloads that change existing records: W3, W4, W5.

use std::time::Instant;

use super::pace::{rate, repeat};
use super::{BATCH, Bench, Job, Measure, OPERATIONS, P99, RECORDS};
use crate::contender::Session;
use crate::data::{BALANCE, Chance, Data, Value, value};

/// The most that one transfer moves: accounts run dry now and then.
const TRANSFER_MAX: u64 = BALANCE / 4;

/// Measures the rate first and the latencies separately, because reading the clock costs time.
pub(super) fn single(bench: &Bench<'_>, job: &Job) -> Vec<Measure> {
    let data = bench.data;
    let updates = rate(bench, job, |session, chance| {
        session.update(&[change(&data, chance)]);
    });
    let mut session = bench.contender.session(0, 1);
    let mut chance = bench.chance(job, 1);
    let mut latencies_ns = Vec::new();
    repeat(job.slice, || {
        let record = [change(&data, &mut chance)];
        let start = Instant::now();
        session.update(&record);
        latencies_ns.push(start.elapsed().as_nanos() as u64);
    });
    let at = latencies_ns.len() * 99 / 100;
    let (_, p99_ns, _) = latencies_ns.select_nth_unstable(at);
    vec![Measure::new(OPERATIONS, updates), Measure::new(P99, *p99_ns as f64 / 1e3)]
}

pub(super) fn batches(bench: &Bench<'_>, job: &Job) -> Vec<Measure> {
    let data = bench.data;
    let transactions = rate(bench, job, |session, chance| {
        let records: [_; BATCH] = std::array::from_fn(|_| change(&data, chance));
        session.update(&records);
    });
    vec![Measure::new(RECORDS, transactions * BATCH as f64)]
}

/// Moves balances between records; none may be lost or made.
pub(super) fn transfers(bench: &mut Bench<'_>, job: &Job) -> Vec<Measure> {
    let data = bench.data;
    let before = match bench.total {
        Some(total) => total,
        None => total(&mut *bench.contender.session(0, job.threads), &data),
    };
    bench.total = Some(before);
    let transfers = rate(bench, job, |session, chance| {
        let (from, to) = (data.key(chance), data.key(chance));
        if from != to {
            session.transfer(from, to, chance.below(TRANSFER_MAX));
        }
    });
    if job.is_last {
        let after = total(&mut *bench.contender.session(0, job.threads), &data);
        assert_eq!(after, before, "transfers changed the sum of all balances");
    }
    vec![Measure::new(OPERATIONS, transfers)]
}

/// The sum of all balances, in one transaction.
fn total(session: &mut dyn Session, data: &Data) -> u64 {
    let (found, total) = session.scan(0, data.records as usize);
    assert_eq!(found as u64, data.records, "records were lost or made");
    total
}

/// A new value for a random record.
pub(super) fn change(data: &Data, chance: &mut Chance) -> (u64, Value) {
    let key = data.key(chance);
    (key, value(key, BALANCE, chance.next()))
}
