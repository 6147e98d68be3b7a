//! Commits between nodes that are far apart, in simulated time.

use std::collections::BTreeMap;

use crate::support::mini::Mini;

const ROUND_TRIP_MS: u64 = 100;
const COMMITTERS: u64 = 64;

/// The committers begin one after the other, and commit without a pause for a second. Returns the
/// longest time of a commit, ms.
fn longest_commit_ms(mini: &mut Mini, node: usize) -> u64 {
    let mut began = BTreeMap::new();
    let mut longest_ms = 0;
    for elapsed_ms in 0..1_000 {
        while (began.len() as u64) < COMMITTERS.min(elapsed_ms) {
            let name = format!("{} {}", mini.now(), began.len());
            began.insert(mini.submit(node, &name), mini.now());
        }
        mini.run(1);
        for (id, result) in std::mem::take(&mut mini.nodes[node].completed) {
            result.unwrap();
            longest_ms = longest_ms.max(mini.now() - began.remove(&id).unwrap());
        }
    }
    assert!(began.values().all(|at| mini.now() - at <= longest_ms), "a commit hangs");
    longest_ms
}

#[test]
fn a_commit_between_distant_nodes_does_not_wait_for_the_window_before() {
    // The number of nodes, the committers' distance in ids from the leader, and their round trips.
    for (nodes, offset, round_trips) in [(3, 0, 1), (3, 1, 1), (5, 0, 1), (5, 1, 2)] {
        let mut mini = Mini::start(&vec![1; nodes]);
        mini.delay_ms = ROUND_TRIP_MS / 2;
        let leader = mini.leader().unwrap();
        for number in 0..4 {
            mini.commit(leader, &format!("shows the distance {number}"));
        }
        mini.nodes[leader].completed.clear();
        let windows = |mini: &Mini| mini.nodes[leader].replica.counters().windows;
        let before = windows(&mini);
        let longest_ms = longest_commit_ms(&mut mini, (leader + offset) % nodes);
        let expected_ms = round_trips * ROUND_TRIP_MS + ROUND_TRIP_MS / 10;
        assert!(longest_ms <= expected_ms, "{longest_ms} ms among {nodes} nodes, at {offset}");
        assert!(windows(&mini) - before <= 160, "the commits share no windows");
    }
}
