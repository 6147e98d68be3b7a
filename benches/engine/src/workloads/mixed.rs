//! W7: mostly reads, some updates, on every thread.

use std::hint::black_box;

use super::pace::rate;
use super::writes::change;
use super::{Bench, Job, Measure, OPERATIONS};

/// On average, one in this many operations is an update.
const UPDATE_EVERY: u64 = 20;

pub(super) fn reads_and_updates(bench: &Bench<'_>, job: &Job) -> Vec<Measure> {
    let data = bench.data;
    let operations = rate(bench, job, |session, chance| {
        if chance.below(UPDATE_EVERY) == 0 {
            session.update(&[change(&data, chance)]);
        } else {
            black_box(session.read(data.key(chance)));
        }
    });
    vec![Measure::new(OPERATIONS, operations)]
}
