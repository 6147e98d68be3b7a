//! Each node of three dies in turn, the leader among them, and no acknowledged commit is lost.

use quorate_kit::cluster::Cluster;
use quorate_kit::counters::{add, amount};
use quorate_kit::eventually;

#[test]
fn acknowledged_commits_survive_the_death_of_each_node_in_turn() {
    let mut cluster = Cluster::start(&[1, 1, 1]);
    let rounds = [(0, 1, "tea"), (1, 2, "rum"), (2, 0, "salt")];

    for (victim, survivor, name) in rounds {
        // The victim acknowledges a commit and dies at once.
        let mut connection = cluster.db(victim).connect().unwrap();
        eventually("the victim commits", || add(&mut connection, name, 5).is_ok());
        drop(connection);
        cluster.kill(victim);
        eventually("a survivor has it", || amount(cluster.db(survivor), name) >= Some(5));

        let mut connection = cluster.db(survivor).connect().unwrap();
        eventually("two of three commit", || add(&mut connection, name, 100).is_ok());
        drop(connection);

        cluster.open_all(&[victim]);
        eventually("the victim has both", || amount(cluster.db(victim), name) >= Some(105));
        cluster.settle();
    }

    // An attempt that ended in doubt may have counted too, so the sums are lower bounds.
    for node in [0, 1, 2] {
        for (_, _, name) in rounds {
            assert!(amount(cluster.db(node), name) >= Some(105), "node {node} lost {name}");
        }
    }
    cluster.stop();
}
