//! One disk of three takes nothing. Its node goes on committing, up to a bound in bytes.

use quorate_cluster::replica::{Input, PeerMessage};
use quorate_engine::CommitError;
use quorate_kit::Random;

use super::machines;
use crate::support::mini::{Machine, Mini, ready};

fn formed(machines: &[Machine]) -> Mini {
    let mut mini = Mini::open_with(&[1, 1, 1], machines, true, |settings| {
        settings.core.max_unstored_bytes = 200_000;
        settings.core.max_in_flight = 4;
        // Later runs take the origins that follow an incarnation.
        settings.identity.incarnation.0 *= 1_000;
    });
    mini.link_all();
    mini.commit_when_ready("before");
    mini
}

#[test]
fn all_nodes_commit_at_once_while_any_one_disk_takes_nothing() {
    for (place, trouble) in [(0, None), (1, None), (0, Some("full")), (1, Some("full"))] {
        let disks = machines(3);
        let mut mini = formed(&disks);
        let ill = (mini.leader().unwrap() + place) % 3;
        mini.nodes[ill].stalled = true;
        mini.step(ill, Input::DiskTrouble(trouble.map(str::to_owned)));
        mini.commit(ill, "first");
        mini.run(100);
        for number in 0..150 {
            let began = mini.now();
            mini.commit(number % 3, &number.to_string());
            assert!(mini.now() <= began + 2, "commit {number} took {} ms", mini.now() - began);
            mini.run(30);
        }
        assert_ne!(mini.leader(), Some(ill));
        drop(mini);
        disks.iter().for_each(|machine| machine.log.lose_power(&mut Random::for_disk(1)));
        let mini = formed_again(&disks);
        assert!(mini.nodes.iter().all(|node| node.knows("149")));
    }
}

#[test]
fn commits_go_on_if_the_end_of_a_trouble_is_overtaken_by_its_report() {
    let mut mini = Mini::start(&[1, 1]);
    let leader = mini.leader().unwrap();
    let (ill, full) = (1 - leader, Some("full".to_owned()));
    for trouble in [full.clone(), None] {
        mini.step(ill, Input::DiskTrouble(trouble));
        mini.settle();
    }
    let (from, message) = (mini.nodes[ill].identity, PeerMessage::DiskTrouble(full));
    mini.step(leader, Input::Receive { from, message });
    assert!(!mini.nodes[leader].replica.status().waiting_for.is_empty());
    mini.run(1_500);
    assert_eq!(mini.nodes[leader].replica.status().waiting_for, []);
    mini.commit(leader, "after");
}

fn formed_again(machines: &[Machine]) -> Mini {
    let mut mini = Mini::open(&[1, 1, 1], machines, true);
    mini.link_all();
    mini.commit_when_ready("after");
    mini
}

#[test]
fn a_node_that_is_too_far_ahead_of_its_disk_refuses_until_the_disk_is_back() {
    let disks = machines(3);
    let mut mini = formed(&disks);
    let leader = mini.leader().unwrap();
    let ill = (leader + 1) % 3;
    mini.nodes[ill].stalled = true;
    for number in 0..1_500 {
        mini.commit(leader, &format!("{number} {}", "x".repeat(200)));
        mini.run(10);
    }
    assert!(mini.nodes[ill].queue.len() < 400, "{} writes wait", mini.nodes[ill].queue.len());
    let refused = mini.submit(ill, "on old data");
    let refused = mini.nodes[ill].completed[&refused].clone().unwrap_err();
    assert!(matches!(refused, CommitError::NoQuorum { .. }), "{refused}");
    assert!(refused.to_string().contains("overdue"), "{refused}");
    mini.nodes[ill].stalled = false;
    assert!(mini.store(ill));
    mini.run_until("it is back", |mini| ready(mini, ill));
    mini.run(500);
    mini.commit(ill, "here again");
}

#[test]
fn a_commit_outlasts_a_stall_of_all_disks() {
    let disks = machines(3);
    let mut mini = formed(&disks);
    let term = mini.nodes[0].replica.status().term;
    mini.nodes.iter_mut().for_each(|node| node.stalled = true);
    let mut waiting = Vec::new();
    for node in 0..3 {
        waiting.push(mini.submit(node, &node.to_string()));
        mini.run(1_500);
    }
    for (node, id) in mini.nodes.iter().zip(&waiting) {
        assert!(!node.completed.contains_key(id));
    }
    for node in 0..3 {
        mini.nodes[node].stalled = false;
        assert!(mini.store(node));
    }
    mini.run(100);
    for (node, id) in mini.nodes.iter().zip(waiting) {
        assert!(node.completed[&id].is_ok());
        assert_eq!(node.replica.status().term, term);
    }
}
