//! A node's disk accepts no writes for a while, as the others keep committing. The node stays
//! silent, is not sent image after image, and recovers by itself when there is room.

use std::io::ErrorKind;

use crate::support::mini::{Machine, Mini};
use quorate_consensus::NodeId;
use quorate_engine::{CommitError, Outcome};
use quorate_kit::Random;
use quorate_kit::disk::{Passing, Trouble};

/// A full disk, on which files cannot even be written over; see btrfs and ZFS.
fn fill(machine: &Machine) {
    let error = Passing::Kind(ErrorKind::StorageFull);
    for disk in [&machine.log, &machine.checkpoints[0], &machine.checkpoints[1]] {
        disk.begin_trouble(Trouble {
            error,
            after: 0,
            lasts: u64::MAX,
            chance: Random::for_disk(7),
        });
    }
}

fn make_room(machine: &Machine) {
    let all = [&machine.log, &machine.checkpoints[0], &machine.checkpoints[1]];
    all.iter().for_each(|disk| disk.heal());
}

/// Three nodes that keep little of the log, and send images in many pieces.
fn formed(machines: &[Machine]) -> Mini {
    let mut mini = Mini::open_with(&[1, 1, 1], machines, true, |settings| {
        settings.log_keep_bytes = 10_000;
        settings.window_bytes = 1_000;
        settings.image_piece_bytes = 1_000;
    });
    mini.link_all();
    mini.run_until("a leader", |mini| mini.leader().is_some());
    mini.run(500);
    mini
}

/// The nodes that `node` knows to have a stuck disk; each must have a reason.
fn ill_disks(mini: &Mini, node: usize) -> Vec<usize> {
    let waiting_for = mini.nodes[node].replica.status().waiting_for;
    let ill = waiting_for.iter().filter(|(_, why)| why.contains("no storage space"));
    ill.map(|(NodeId(node), _)| *node as usize).collect()
}

/// A program that asks there hears the reason at once, and need not wait for the time limit.
fn refuses_for_want_of_room(mini: &mut Mini, node: usize) {
    let refused = mini.submit(node, "on old data");
    let refused = mini.nodes[node].completed[&refused].clone().unwrap_err();
    assert!(matches!(refused, CommitError::NoQuorum { .. }), "{refused}");
    assert!(refused.to_string().contains("no storage space"), "{refused}");
}

fn fact(number: u32) -> String {
    format!("{number} {}", "x".repeat(500))
}

/// Others commit while one node stores nothing; then it can again.
fn is_back(does_stand_still: bool) {
    let disks = [(); 3].map(|()| Machine::default());
    let mut mini = formed(&disks);
    let leader = mini.leader().unwrap();
    let (ill, other) = ((leader + 1) % 3, (leader + 2) % 3);
    mini.nodes[ill].stalled = true; // the test itself calls `store`
    if !does_stand_still {
        fill(&disks[ill]);
    }
    for number in 0..400 {
        mini.commit(other, &fact(number));
        mini.run(100);
        if !does_stand_still {
            assert!(!mini.store(ill), "the disk is full");
            refuses_for_want_of_room(&mut mini, ill);
        }
    }
    let images = |mini: &Mini| {
        let counters = |node: usize| mini.nodes[node].replica.counters();
        (counters(leader).images_sent, counters(ill).images_installed)
    };
    let (sent, installed) = images(&mini);
    assert!(sent <= 3 && installed <= 1, "in 40 s {sent} images were sent, {installed} installed");
    assert!(mini.nodes[ill].finished.is_none());
    if !does_stand_still {
        (0..3).for_each(|node| assert_eq!(ill_disks(&mini, node), [ill], "says node {node}"));
        assert!(mini.nodes[other].replica.status().ready, "the others do without it");
    }
    make_room(&disks[ill]);
    mini.nodes[ill].stalled = false;
    assert!(mini.store(ill));
    mini.run_until("it has all", |mini| mini.nodes[ill].knows(&fact(399)));
    mini.commit(ill, "here again");
    (0..3).for_each(|node| assert!(ill_disks(&mini, node).is_empty(), "says node {node}"));
    let (sent, installed) = images(&mini);
    assert!(sent <= 5 && installed <= 2, "{sent} images were sent, {installed} installed");
}

#[test]
fn a_cluster_without_room_goes_on_when_there_is_some() {
    let disks = [(); 3].map(|()| Machine::default());
    let mut mini = formed(&disks);
    let all = [0, 1, 2];
    mini.commit(0, "before");
    all.iter().for_each(|node| mini.nodes[*node].stalled = true);
    disks.iter().for_each(fill);
    let in_doubt = mini.submit(mini.leader().unwrap(), "in doubt");
    for _ in 0..300 {
        mini.run(100);
        for node in all {
            mini.store(node);
        }
    }
    assert!(all.iter().all(|node| mini.nodes[*node].finished.is_none()));
    assert!(all.iter().all(|node| mini.nodes[*node].knows("before")));
    all.iter().for_each(|node| refuses_for_want_of_room(&mut mini, *node));
    disks.iter().for_each(make_room);
    all.iter().for_each(|node| {
        mini.nodes[*node].stalled = false;
        assert!(mini.store(*node));
    });
    mini.run_until("a leader", |mini| mini.leader().is_some());
    mini.run(1_000);
    for node in all {
        mini.commit(node, &format!("after at {node}"));
    }
    mini.run(1_000);
    let has_committed = matches!(mini.outcome(0, in_doubt), Outcome::Committed(_));
    let knows = |name: &str| all.map(|node| mini.nodes[node].knows(name));
    assert_eq!((knows("in doubt"), knows("after at 2")), ([has_committed; 3], [true; 3]));
    assert_eq!(knows("on old data"), [false; 3]);
}

mod slow {
    use super::*;

    #[test]
    fn a_node_whose_disk_stands_still_gets_no_images_one_after_the_other() {
        is_back(true);
    }

    #[test]
    fn a_node_whose_disk_is_full_is_back_when_there_is_room() {
        is_back(false);
    }

    /// There is room for a part of the state that a node gets, and later for the rest.
    #[test]
    fn a_state_that_was_half_stored_is_stored_to_its_end() {
        for after in 0..40 {
            let disks = [(); 3].map(|()| Machine::default());
            let mut mini = formed(&disks);
            let leader = mini.leader().unwrap();
            let (ill, other) = ((leader + 1) % 3, (leader + 2) % 3);
            mini.nodes[ill].stalled = true;
            mini.nodes[leader].holds_reads = true; // or the leader's log would spare the state
            let mut number = 0;
            while mini.nodes[ill].replica.counters().images_installed == 0 {
                number += 1;
                mini.commit(other, &fact(number));
                mini.run(50);
                assert!(number < 400, "no state came");
            }
            for disk in &disks[ill].checkpoints {
                let error = Passing::ALL[after as usize % Passing::ALL.len()];
                disk.begin_trouble(Trouble {
                    error,
                    after,
                    lasts: 3,
                    chance: Random::for_disk(after),
                });
            }
            let tries = (1..).find(|_| mini.store(ill)).unwrap();
            assert!(tries < 9, "{tries} tries for 3 errors");
            mini.nodes[ill].stalled = false;
            mini.run_until("it has all", |mini| mini.nodes[ill].knows(&fact(number)));
            // All nodes lose their power, and the node still has everything that it acknowledged.
            drop(mini);
            for Machine { log, checkpoints: [a, b] } in &disks {
                [log, a, b].iter().for_each(|disk| disk.lose_power(&mut Random::for_disk(after)));
            }
            let mut mini = formed(&disks);
            mini.run_until("all", |mini| mini.nodes[ill].knows(&fact(number)));
        }
    }
}
