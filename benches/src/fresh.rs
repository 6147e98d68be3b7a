//! The cost of a fresh read: beginning a local transaction, a linearizable one at the leader, and a
//! linearizable one at a follower.
//!
//! One reader at a time; rounds of the three kinds alternate, and the median of all reads counts.

use std::time::Instant;

use quorate::{Access, DatabaseParams, Freshness, Isolation};
use quorate_bench_report::Row;

use crate::local::open_cluster;
use crate::rounds::{elapsed_us, percentile};
use crate::{AnyError, Length};

const SCHEMA: &str = "declare database fresh; class A { unsigned<4> x; list; };";

pub(crate) fn run(length: Length) -> Result<Vec<Row>, AnyError> {
    let (rounds, reads) = if length.quick { (4, 50) } else { (40, 500) };
    let nodes = open_cluster(SCHEMA, &DatabaseParams::default())?;
    let (leader, follower) = (&nodes[0], &nodes[1]);
    let mut kinds = [
        ("local", follower.connect()?, Freshness::Local, Vec::new()),
        ("linearizable, at the leader", leader.connect()?, Freshness::Linearizable, Vec::new()),
        ("linearizable, at a follower", follower.connect()?, Freshness::Linearizable, Vec::new()),
    ];
    for _ in 0..rounds {
        for (_, connection, freshness, times_us) in &mut kinds {
            for _ in 0..reads {
                let start = Instant::now();
                let tx =
                    connection.begin_fresh(Access::ReadOnly, Isolation::Snapshot, *freshness)?;
                times_us.push(elapsed_us(start));
                drop(tx);
            }
        }
    }
    let rows = kinds.map(|(name, _, _, mut times_us)| {
        times_us.sort_by(f64::total_cmp);
        let p99_us = percentile(&times_us, 99.0);
        Row::new(name, "quorate", "us", times_us).with("p99_us", p99_us)
    });
    Ok(rows.into())
}
