//! The workloads, as jobs for one contender, with checks of the contender's answers.
//!
//! A job is one slice of one workload. Scheduling the slices and reporting the figures belong to
//! other modules.

mod load;
mod memory;
mod mixed;
mod pace;
mod reads;
mod snapshot;
mod stopwatch;
mod writes;

use std::path::PathBuf;
use std::time::Duration;

use serde::{Deserialize, Serialize};

pub(crate) use load::{Order, load};

use crate::contender::Contender;
use crate::data::{Chance, Data};

/// How many records a scan reads.
pub(crate) const SCAN: usize = 100;

/// How many records one transaction of the batched workloads reads or writes.
const BATCH: usize = 100;

/// Units, as they stand in the results.
pub(crate) const OPERATIONS: &str = "ops/s";
pub(crate) const RECORDS: &str = "records/s";
pub(crate) const SORTED: &str = "records/s in key order";
pub(crate) const P99: &str = "us at p99";
pub(crate) const FOOTPRINT: &str = "bytes/record";
pub(crate) const HELD: &str = "with/without snapshot";
pub(crate) const GROWTH: &str = "bytes/update under snapshot";
pub(crate) const REUSE: &str = "growth, second/first snapshot";

/// A workload. The numbers are the names on the command line and in the results.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub(crate) enum Workload {
    /// Point reads by an ordered index, a transaction each.
    W1,
    /// The same by a hash index.
    #[serde(rename = "W1-hash")]
    W1Hash,
    /// 100 point reads in a transaction.
    #[serde(rename = "W1-many")]
    W1Many,
    /// Scans of 100 records.
    W2,
    /// Updates of one record, a transaction each.
    W3,
    /// Updates of 100 records in a transaction.
    W4,
    /// Read-modify-write of two records, a transaction each.
    W5,
    /// Loading.
    W6,
    /// 95 % point reads, 5 % updates.
    W7,
    /// Updates while a snapshot is held.
    W8,
}

impl Workload {
    /// All, with the names that they have on the command line and in the results.
    pub(crate) const NAMED: [(&str, Workload); 10] = [
        ("W1", Workload::W1),
        ("W1-hash", Workload::W1Hash),
        ("W1-many", Workload::W1Many),
        ("W2", Workload::W2),
        ("W3", Workload::W3),
        ("W4", Workload::W4),
        ("W5", Workload::W5),
        ("W6", Workload::W6),
        ("W7", Workload::W7),
        ("W8", Workload::W8),
    ];
}

/// One slice of a workload.
#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
pub(crate) struct Job {
    pub(crate) workload: Workload,
    /// 1 or 2.
    pub(crate) threads: usize,
    pub(crate) slice: Duration,
    /// Chooses the keys.
    pub(crate) seed: u64,
    /// The last slice of this workload: run the checks that are too slow for every slice.
    pub(crate) is_last: bool,
}

/// One figure.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) struct Measure {
    pub(crate) unit: String,
    pub(crate) value: f64,
}

impl Measure {
    fn new(unit: &str, value: f64) -> Measure {
        Measure { unit: unit.to_owned(), value }
    }
}

/// A loaded contender and the known facts about its state.
pub(crate) struct Bench<'c> {
    contender: &'c dyn Contender,
    data: Data,
    /// Where its files are, if they are memory it uses.
    files: Option<PathBuf>,
    /// The sum of all balances, while only transfers change them.
    total: Option<u64>,
}

impl<'c> Bench<'c> {
    pub(crate) fn new(contender: &'c dyn Contender, data: Data, files: Option<PathBuf>) -> Self {
        Bench { contender, data, files, total: None }
    }

    /// Runs one slice. Panics if the contender gives a wrong answer.
    pub(crate) fn run(&mut self, job: &Job) -> Vec<Measure> {
        if !matches!(job.workload, Workload::W5) {
            self.total = None;
        }
        match job.workload {
            Workload::W1 => reads::points(self, job),
            Workload::W1Hash => reads::hashed(self, job),
            Workload::W1Many => reads::many(self, job),
            Workload::W2 => reads::scans(self, job),
            Workload::W3 => writes::single(self, job),
            Workload::W4 => writes::batches(self, job),
            Workload::W5 => writes::transfers(self, job),
            Workload::W6 => unreachable!("loading comes before every job"),
            Workload::W7 => mixed::reads_and_updates(self, job),
            Workload::W8 => snapshot::updates(self, job),
        }
    }

    fn chance(&self, job: &Job, thread: usize) -> Chance {
        Chance::new(job.seed ^ ((thread as u64) << 32))
    }
}
