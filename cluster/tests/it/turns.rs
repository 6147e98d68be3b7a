//! All commits of one turn of a node are batched; `fresh_reads` tests the same for readers.

use std::sync::mpsc::channel;

use crate::support::mini::{Mini, has_entries, others};
use quorate_cluster::replica::{Input, Output};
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

#[test]
fn a_follower_without_requests_offers_its_acknowledgement_before_it_applies() {
    for (has_request, is_taken) in [(false, true), (false, false), (true, true)] {
        let mut mini = Mini::start(&[1, 1, 1]);
        let leader = mini.leader().unwrap();
        let [follower, _] = others(leader);
        let before = mini.commit(follower, "before");
        let (hold, held) = channel();
        mini.hold(move |_, to, message| {
            to == follower && has_entries(message) && hold.send(message.clone()).is_ok()
        });
        mini.submit(if has_request { follower } else { leader }, "fact");
        mini.settle();
        let (from, message) = (mini.nodes[leader].identity, held.try_recv().unwrap());
        let (now, node) = (mini.now(), &mut mini.nodes[follower]);
        let (append, mut outputs, mut offers) = (Input::Receive { from, message }, vec![], vec![]);
        node.replica.step_sending_early(now, append, &mut outputs, &mut |to, _| {
            offers.push((to, node.database.visible_index()));
            is_taken
        });
        assert!(node.database.visible_index() > before);
        assert_eq!(offers, if has_request { vec![] } else { vec![(from, before)] });
        let is_left = outputs
            .iter()
            .any(|it| matches!(it, Output::Send { message, .. } if message.is_acknowledgement()));
        assert_eq!(is_left, has_request || !is_taken, "it is sent exactly once");
    }
}
