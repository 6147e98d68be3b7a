//! W6: loading an empty contender, and the memory that the records take.

use std::path::Path;
use std::time::Duration;

use super::stopwatch::Stopwatch;
use super::{FOOTPRINT, Measure, RECORDS, SORTED, memory};
use crate::contender::Contender;
use crate::data::{BALANCE, Data, Value, key, value};

/// How many records one transaction inserts.
const TRANSACTION: usize = 1_000;

/// The key order in which the records are loaded.
#[derive(Clone, Copy, Debug, PartialEq, Eq, clap::ValueEnum)]
pub(crate) enum Order {
    Random,
    Sorted,
}

/// Opens a contender and loads all records into it. The files in `files` count as its memory,
/// besides the process's own.
pub(crate) fn load(
    open: impl FnOnce() -> Box<dyn Contender>,
    data: &Data,
    order: Order,
    files: Option<&Path>,
) -> (Box<dyn Contender>, Vec<Measure>) {
    let mut keys: Vec<u64> = (0..data.records).map(key).collect();
    if order == Order::Sorted {
        keys.sort_unstable();
    }
    let before = memory::bytes(files);
    let contender = open();
    let mut records: Vec<(u64, Value)> = Vec::with_capacity(TRANSACTION);
    let mut time = Duration::ZERO;
    let mut session = contender.session(0, 1);
    for keys in keys.chunks(TRANSACTION) {
        records.clear();
        records.extend(keys.iter().map(|key| (*key, value(*key, BALANCE, 0))));
        let start = Stopwatch::start();
        match order {
            Order::Random => session.insert(&records),
            Order::Sorted => session.append(&records),
        }
        time += start.elapsed();
    }
    drop(session);
    contender.settle();
    let used = memory::bytes(files).saturating_sub(before);
    let (rate, footprint) =
        (data.records as f64 / time.as_secs_f64(), used as f64 / data.records as f64);
    let measures = match order {
        Order::Random => vec![Measure::new(RECORDS, rate), Measure::new(FOOTPRINT, footprint)],
        Order::Sorted => vec![Measure::new(SORTED, rate)],
    };
    (contender, measures)
}
