//! The cost of beginning and ending a read of each freshness, at the leader, at a follower and in a
//! follower's worker. One reader, no writers; the kinds take turns.

use std::hint::black_box;
use std::time::Duration;

use quorate::{Access, AttachOptions, Database, DatabaseParams, Freshness, Isolation};
use quorate_bench_report::Row;

use crate::local::open_cluster_with;
use crate::rounds::{Contestant, Effort, compare};
use crate::{AnyError, Length};

const SCHEMA: &str = "declare database fresh; class A { unsigned<4> x; list; };";

pub(crate) fn run(length: Length) -> Result<Vec<Row>, AnyError> {
    let effort = Effort { rounds: if length.quick { 3 } else { 41 }, round: ROUND };
    let name = |id: u32| format!("bench-fresh-{}-{id}", std::process::id());
    let data = DatabaseParams::default();
    let nodes = open_cluster_with(SCHEMA, &data, |id, options| options.shared(&name(id)))?;
    let follower = nodes[1].cluster_status().ok_or("no node")?.node_id.0;
    let worker = Database::attach(&name(follower), AttachOptions::default())?;
    let places =
        [("at the leader", &nodes[0]), ("at a follower", &nodes[1]), ("in a worker", &worker)];
    let mut rows = Vec::new();
    for (place, database) in places {
        let mut kinds = [
            reader("local", database, Freshness::Local)?,
            reader("current", database, Freshness::Current)?,
            reader("linearizable", database, Freshness::Linearizable)?,
        ];
        rows.extend(compare(place, effort, &mut kinds));
    }
    Ok(rows)
}

fn reader(
    name: &'static str,
    database: &Database,
    freshness: Freshness,
) -> Result<Contestant<'static>, AnyError> {
    let mut connection = database.connect()?;
    while freshness == Freshness::Current && !connection.has_lease() {
        connection.fresh(freshness, None)?;
    }
    Ok(Contestant::new(name, move || {
        let freshness = black_box(freshness);
        let tx = connection.begin_fresh(Access::ReadOnly, Isolation::Snapshot, freshness);
        black_box(tx.expect("the cluster has a quorum").snapshot());
    }))
}

const ROUND: Duration = Duration::from_millis(10);
