//! The example of `tests/README.md`.

use quorate_kit::cluster::Cluster;
use quorate_kit::counters::{add, amount};
use quorate_kit::eventually;

#[test]
fn a_node_that_was_away_catches_up() {
    let mut cluster = Cluster::start(&[1, 1, 1]); // three nodes with one vote each
    cluster.kill(2);

    // The commit may meet an election, so it is repeated until it succeeds.
    let mut connection = cluster.db(0).connect().unwrap();
    eventually("two of three commit", || add(&mut connection, "tea", 5).is_ok());

    cluster.open_all(&[2]);
    eventually("the third has it", || amount(cluster.db(2), "tea") >= Some(5));
    cluster.settle(); // all nodes have the same state
    cluster.stop();
}
