//! The test kit's clusters and counters, and the helpers that only this crate's tests need.

#![allow(dead_code, unreachable_pub, unused_imports, reason = "the tests over MPI use only a part")]
#![allow(clippy::unwrap_used)]

pub mod disks;
pub mod mini;
pub mod scenarios;
pub mod site;

use quorate_cluster::{Counters, Database, Options};
use quorate_engine::Isolation;
pub use quorate_kit::cluster::{Cluster, Node, Tweak, node_list, params, stop};
pub use quorate_kit::counters::{DDL, add, amount, dictionary, open, text, try_add};
pub use quorate_kit::{PATIENCE, Relay, eventually, free_addresses, side_by_side};
use quorate_schema::Value;

/// Opens these nodes side by side, each with the options for its id.
pub fn open_all<O: Into<Options>>(
    ids: impl IntoIterator<Item = u32>,
    options: impl Fn(u32) -> O,
) -> Vec<Node> {
    side_by_side(ids.into_iter().map(|id| options(id).into()), |options| open(options).unwrap())
}

/// Three nodes, of which the last reaches the others through relays.
pub fn behind_relays(ranks: [u32; 3], tweak: Tweak) -> (Vec<Node>, [Relay; 2]) {
    let addresses = free_addresses(3);
    let relays = [Relay::to(&addresses[0]), Relay::to(&addresses[1])];
    let seen_by_two = vec![relays[0].addr(), relays[1].addr(), addresses[2].clone()];
    let list = |id| if id == 2 { &seen_by_two } else { &addresses };
    (open_all(0..3, |id| tweak(params(list(id), &ranks, id))), relays)
}

/// The counts of a node's events.
pub fn counters(db: &Database) -> Counters {
    db.cluster_status().unwrap().counters
}

/// Adds 1 to a counter on every live node, and so checks that all commit.
pub fn add_everywhere(cluster: &Cluster, name: &str) {
    for node in cluster.live() {
        add(&mut node.db.connect().unwrap(), name, 1).unwrap();
    }
}

/// Inserts a picture of this size.
pub fn put_picture(db: &Database, number: u32, bytes: usize) {
    let fields =
        [("number", Value::Unsigned(number.into())), ("bytes", Value::Bytes(vec![7; bytes]))];
    db.transact(Isolation::Snapshot, |tx| tx.insert_values("Picture", &fields)).unwrap();
}

/// Adds 1 to the counter `shared` on this node, `times` times.
pub fn add_times(node: &Node, times: i64) {
    let mut con = node.db.connect().unwrap();
    (0..times).for_each(|_| add(&mut con, "shared", 1).unwrap());
}

/// Waits until the counter `shared` has this sum on all these nodes.
pub fn all_have(nodes: &[Node], sum: i64) {
    eventually("all have all", || nodes.iter().all(|node| amount(&node.db, "shared") == Some(sum)));
}
