//! All commits of one turn of a node are batched; `fresh_reads` tests the same for readers.

use crate::support::mini::Mini;
use quorate_cluster::replica::Input;
use quorate_engine::{Acknowledge, CommitOptions};

#[test]
fn commits_of_one_iteration_share_a_window() {
    let mut mini = Mini::start(&[1, 1, 1]);
    let leader = mini.leader().unwrap();
    let windows = |mini: &Mini| mini.nodes[leader].replica.counters().windows;
    let before = windows(&mini);
    let ids: Vec<_> = (0..5).map(|number| mini.submit(leader, &number.to_string())).collect();
    assert_eq!(windows(&mini), before, "others may come in the same turn");
    mini.settle();
    assert_eq!(windows(&mini), before + 1);
    assert!(ids.iter().all(|id| mini.nodes[leader].completed[id].is_ok()));
}

#[test]
fn a_single_node_quorum_has_committed_when_the_iteration_is_over() {
    let mut mini = Mini::start(&[1]);
    let options = CommitOptions::default().acknowledge(Acknowledge::AllLive);
    let everywhere = mini.submit_with(0, "everywhere", options);
    mini.step(0, Input::Flush);
    assert!(mini.nodes[0].completed.get(&everywhere).is_some_and(Result::is_ok));

    let last = mini.submit(0, "last");
    mini.step(0, Input::Detach);
    assert!(mini.nodes[0].completed.get(&last).is_some_and(Result::is_ok), "it came before");
}
